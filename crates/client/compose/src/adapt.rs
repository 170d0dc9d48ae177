//! Gives the keys of a project the effect that they have in Docker Compose, by rewriting them to keys that work in a swarm. A key whose
//! effect a swarm cannot provide is an error. `convert::settings` has the keys that need no rewriting.

mod addresses;
mod braces;
mod groups;
mod labels;
mod networks;
mod overlays;
mod pre_start;
mod refused;
mod volumes;

use std::collections::BTreeSet;

use crate::dependencies::{self, Condition};
use crate::load::Project;
use crate::node::{Map, Value, YamlNode};
use crate::report::{FileErrors, ProblemReport};
use crate::stack::PullPolicy;
use crate::volumes::SELINUX;
use crate::yaml::Budget;
pub use braces::{BRACES_LABEL, escape_braces};
pub(crate) use groups::{NAMESPACES, lender};
pub(crate) use pre_start::{IMAGE_OF, IS_STEP};

impl Project {
    /// Rewrites a project of [`crate::load_as_compose`] for the stack with this name.
    ///
    /// # Errors
    /// Returns each key that would not have its effect, with a remedy.
    pub fn adapt(&mut self, stack: &str) -> Result<(), FileErrors> {
        let mut report = ProblemReport::default();
        self.warnings.retain(|warning| warning.key != SELINUX);
        for warning in self.warnings.iter().filter(|warning| warning.key == "volumes") {
            let text = warning.text.replace("is ignored", "is not valid");
            report.error(&warning.position, format!("{}: {text}: remove it", warning.path));
        }
        refused::check_size(&self.root)?;
        let mut budget = Budget::new();
        refused::check(&self.root, &mut report);
        groups::resolve_containers(&mut self.root, &mut report);
        let graph = dependencies::graph(&self.root, &mut report);
        let stages = dependencies::stages(&graph, &mut report);
        let completed = graph.values().flatten().filter(|one| one.condition == Condition::Completed);
        let completed: BTreeSet<&String> = completed.map(|one| &one.service).collect();
        for (key, service) in self.root.services_mut() {
            if completed.contains(key) {
                run_once(key, service, &mut report);
            }
        }
        labels::adapt(&mut self.root, stack, &mut report);
        addresses::adapt(&mut self.root, &mut report);
        networks::adapt(&mut self.root, &mut budget, &mut report);
        overlays::adapt(&mut self.root, &mut report);
        volumes::adapt(&mut self.root, stack, &stages, &mut budget, &mut report);
        pre_start::adapt(&mut self.root, &mut budget, &mut report);
        groups::adapt(&mut self.root, &mut report);
        braces::adapt(&mut self.root);
        self.warnings.extend(report.finish()?);
        Ok(())
    }

    /// Replaces the `pull_policy` of all services.
    pub fn set_pull_policy(&mut self, policy: &str) {
        for (_, service) in self.root.services_mut() {
            service.set("pull_policy", YamlNode::text(&service.at, policy));
        }
    }
}

/// Returns the mapping below a key, which is created if necessary.
fn section<'a>(node: &'a mut YamlNode, key: &str) -> &'a mut YamlNode {
    node.child(key, Value::Map(Map::new()))
}

/// Returns a string field, or an empty text.
fn text<'a>(node: &'a YamlNode, key: &str) -> &'a str {
    node.get(key).and_then(YamlNode::str).unwrap_or_default()
}

/// Returns `deploy.mode` in lower case, or an empty text.
fn mode(service: &YamlNode) -> String {
    service.get("deploy").map(|deploy| text(deploy, "mode").to_ascii_lowercase()).unwrap_or_default()
}

/// Makes a job of a service whose end others wait for.
fn run_once(key: &str, service: &mut YamlNode, report: &mut ProblemReport) {
    let at = service.at.clone();
    if service.get("restart").is_none() {
        service.set("restart", YamlNode::text(&at, "no"));
    }
    if let Some(restart) = service.get("restart").filter(|restart| matches!(restart.str(), Some("always" | "unless-stopped"))) {
        let cause = "the service would never end, but another one waits for its completion";
        report.error(&restart.at, format!("services.{key}.restart: {cause}: write \"no\" or on-failure"));
    }
    let job = match mode(service).as_str() {
        "" | "replicated" => "replicated-job",
        "global" => "global-job",
        _ => return,
    };
    let deploy = section(service, "deploy");
    deploy.set("mode", YamlNode::text(&at, job));
    // A migration often shares these with its application, through an anchor. Jobs have no updates.
    deploy.take("update_config");
    deploy.take("rollback_config");
}

/// Returns the policy of a service. [`refused`] has rejected invalid values.
pub(crate) fn pull_policy(service: &YamlNode) -> PullPolicy {
    PullPolicy::parse(text(service, "pull_policy")).unwrap_or(PullPolicy::Missing)
}
