//! `pre_start`: each step becomes a job that waits for the previous one, and the service waits for the last.

use skep_options::{USERNS, VOLUME_WAIT};
use skep_types::spec::NetworkAttachmentSpec;

use super::section;
use crate::node::{Value, YamlNode, mapping};
use crate::report::ProblemReport;
use crate::yaml::Budget;

/// Key of a step that names the service whose image it gets, which may still have to be built. It is not valid in files.
pub(crate) const IMAGE_OF: &str = "(image of)";
/// Key that marks a step, which gets the volumes of the first slot, as in Compose.
pub(crate) const IS_STEP: &str = "(step)";
/// Keys that a step gets from its service.
const INHERITED: [&str; 16] = [
    "configs",
    "depends_on",
    "dns",
    "dns_opt",
    "dns_search",
    "environment",
    "extra_hosts",
    "links",
    "network_mode",
    "networks",
    "platform",
    "pull_policy",
    "secrets",
    "userns_mode",
    "volumes",
    "working_dir",
];
/// Labels of the service that decide which files a step finds, and how it is confined.
const LABELS: [&str; 3] = [USERNS, VOLUME_WAIT, "com.skep.shared-paths"];

pub(super) fn adapt(root: &mut YamlNode, budget: &mut Budget, report: &mut ProblemReport) {
    let Some(services) = root.get_mut("services") else { return };
    for key in services.entries().map(|(key, _)| key.clone()).collect::<Vec<_>>() {
        let Some(steps) = services.get_mut(&key).and_then(|service| service.take("pre_start")) else { continue };
        for (number, step) in (1..).zip(steps.items()) {
            let (name, at) = (format!("{key}-pre-start-{number}"), &step.at);
            if services.get(&name).is_some() {
                report.error(at, format!("services.{key}.pre_start: the step needs the name {name}: rename that service"));
            }
            if let Some(YamlNode { value: Value::Bool(true), at, .. }) = step.get("per_replica") {
                let remedy = "remove it to run the step once, or run the command in the entrypoint";
                report.error(at, format!("services.{key}.pre_start: per_replica is not supported: {remedy}"));
            }
            let Some(service) = services.get_mut(&key) else { continue };
            let job = job(&key, service, step);
            if !budget.allows(&job, report) {
                return;
            }
            section(section(service, "depends_on"), &name)
                .set("condition", YamlNode::text(at, "service_completed_successfully"));
            services.set(&name, job);
        }
    }
}

fn copy(from: &YamlNode, keys: &[&str], to: &mut YamlNode) {
    for (key, entry) in from.entries().filter(|(key, _)| keys.contains(&key.as_str())) {
        to.set(key, entry.node.clone());
    }
}

fn job(key: &str, service: &YamlNode, step: &YamlNode) -> YamlNode {
    let (at, mut job) = (&step.at, mapping(&step.at, []));
    copy(service, &INHERITED, &mut job);
    if step.get("image").is_none() {
        copy(service, &["image", "user"], &mut job);
        job.set(IMAGE_OF, YamlNode::text(at, key));
    }
    copy(step, &["command", "image", "privileged", "user", "working_dir"], &mut job);
    for (name, entry) in step.get("environment").into_iter().flat_map(YamlNode::entries) {
        section(&mut job, "environment").set(name, entry.node.clone());
    }
    // Requests for the service must not reach a step.
    for (_, network) in job.get_mut("networks").and_then(YamlNode::map_mut).into_iter().flatten() {
        network.node.take("aliases");
        network.node.get_mut("driver_opts").and_then(|options| options.take(NetworkAttachmentSpec::ADDRESS));
    }
    job.set(IS_STEP, YamlNode::new(at, Value::Bool(true)));
    job.set("restart", YamlNode::text(at, "no"));
    section(&mut job, "healthcheck").set("disable", YamlNode::new(at, Value::Bool(true)));
    let deploy = section(&mut job, "deploy");
    deploy.set(
        "mode",
        YamlNode::text(at, if super::mode(service).starts_with("global") { "global-job" } else { "replicated-job" }),
    );
    if let Some(own) = service.get("deploy") {
        copy(own, &["placement"], deploy);
        own.get("labels").into_iter().for_each(|labels| copy(labels, &LABELS, section(deploy, "labels")));
    }
    job
}
