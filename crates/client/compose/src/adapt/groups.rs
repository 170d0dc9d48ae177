//! Services that share a namespace, or have the label `skep.group`: they become members of the group of one main service.

use std::collections::{BTreeMap, BTreeSet};

use skep_options::GROUP;

use super::{mode, section, text};
use crate::node::{Value, YamlNode};
use crate::report::ProblemReport;

/// Keys whose value can be `service:NAME`.
pub(crate) const NAMESPACES: [&str; 3] = ["network_mode", "pid", "ipc"];
/// Keys that only the owner of a network can have.
const OF_NETWORK: [&str; 5] = ["dns", "extra_hosts", "hostname", "networks", "ports"];

/// Returns the service whose namespace this one joins with a key.
pub(crate) fn lender<'a>(service: &'a YamlNode, key: &str) -> Option<&'a str> {
    text(service, key).strip_prefix("service:")
}

/// Replaces `container:NAME` by the service with this `container_name`, and reports keys that contradict a shared network.
pub(super) fn resolve_containers(root: &mut YamlNode, report: &mut ProblemReport) {
    let named = root.services_mut().filter_map(|(key, service)| Some((service.get("container_name")?.scalar()?, key.clone())));
    let named: BTreeMap<String, String> = named.collect();
    for (name, service) in root.services_mut() {
        for key in NAMESPACES {
            let Some(node) = service.get_mut(key) else { continue };
            let Some(container) = node.str().and_then(|mode| mode.strip_prefix("container:")) else { continue };
            match named.get(container) {
                Some(other) => node.value = Value::Str(format!("service:{other}")),
                None => {
                    let remedy = "add it to this file, and write service:NAME";
                    report.error(
                        &node.at,
                        format!("services.{name}.{key}: no service has the container_name {container}: {remedy}"),
                    );
                }
            }
        }
        let Some(owner) = lender(service, "network_mode") else { continue };
        for (key, entry) in service.entries().filter(|(key, _)| OF_NETWORK.contains(&key.as_str())) {
            if !entry.node.items().is_empty() || entry.node.entries().next().is_some() || !text(service, key).is_empty() {
                report.error(
                    &entry.key_at,
                    format!("services.{name}.{key}: the service uses the network of {owner}: move the key there"),
                );
            }
        }
    }
}

pub(super) fn adapt(root: &mut YamlNode, report: &mut ProblemReport) {
    let mut parents: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut lent = Vec::new();
    for (name, service) in root.services_mut() {
        let label = service.get_mut("deploy").and_then(|deploy| deploy.get_mut("labels")?.take(GROUP)?.scalar());
        let own: Vec<_> = NAMESPACES.into_iter().filter_map(|key| Some((lender(service, key)?.to_owned(), key))).collect();
        parents.insert(
            name.clone(),
            own.iter().map(|(other, _)| other.clone()).chain(label).filter(|other| other != name).collect(),
        );
        lent.extend(own);
    }
    let Some(services) = root.get_mut("services") else { return };
    for (name, key) in lent {
        services.get_mut(&name).into_iter().for_each(|service| lend(&name, service, key, report));
    }
    for name in parents.keys().filter(|name| !parents[*name].is_empty()) {
        let Some(mut member) = services.get(name).cloned() else { continue };
        let at = member.at.clone();
        match mains(&parents, name)[..] {
            [main] => {
                section(section(&mut member, "deploy"), "labels").set(GROUP, YamlNode::text(&at, main));
                if let Some(Err(cause)) = services.get_mut(main).map(|main| join(main, &mut member)) {
                    report.error(&at, format!("services.{name} runs beside {main}, {cause}"));
                }
                services.get_mut(name).into_iter().for_each(|service| service.clone_from(&member));
            }
            [one, other, ..] => {
                report.error(
                    &at,
                    format!("services.{name} runs beside {one} and {other}: give {other} the label {GROUP}: {one}"),
                );
            }
            [] => {
                report.error(&at, format!("services.{name}: all services of its group name another one: choose a main service"))
            }
        }
    }
}

/// Returns the services that a member follows, directly or through others, and that follow none.
fn mains<'a>(parents: &'a BTreeMap<String, Vec<String>>, member: &'a str) -> Vec<&'a str> {
    let (mut open, mut seen) = (vec![member], BTreeSet::new());
    while let Some(name) = open.pop() {
        if seen.insert(name) {
            open.extend(parents.get(name).into_iter().flatten().map(String::as_str));
        }
    }
    seen.into_iter().filter(|name| parents.get(*name).is_none_or(Vec::is_empty)).collect()
}

/// Prepares a service whose namespace others join with a key.
fn lend(name: &str, service: &mut YamlNode, key: &str, report: &mut ProblemReport) {
    let at = service.at.clone();
    match (key, text(service, "ipc")) {
        ("ipc", "") => service.set("ipc", YamlNode::text(&at, "shareable")),
        ("ipc", "private" | "none") => {
            report.error(&at, format!("services.{name}.ipc: another service joins it: write shareable"))
        }
        _ => {}
    }
    // With start-first, the old task would get requests after the others have left its namespace.
    let update = section(section(service, "deploy"), "update_config");
    if update.get("order").is_none() {
        update.set("order", YamlNode::text(&at, "stop-first"));
    }
}

fn replicas(service: &YamlNode) -> Option<&YamlNode> {
    service.get("deploy").and_then(|deploy| deploy.get("replicas")).or_else(|| service.get("scale"))
}

/// Gives a member the number of tasks of its main service, and that service the constraints of the member.
fn join(main: &mut YamlNode, member: &mut YamlNode) -> Result<(), &'static str> {
    let at = member.at.clone();
    match (mode(main).as_str(), mode(member).as_str()) {
        ("replicated-job" | "global-job", _) => return Err("which is a job: choose a service that keeps running"),
        (_, "replicated-job") | ("global", "global" | "global-job") => {}
        ("global", "") => section(member, "deploy").set("mode", YamlNode::text(&at, "global")),
        ("global", _) | (_, "global" | "global-job") => return Err("which has another mode: remove deploy.mode"),
        _ => {
            let number = replicas(main).cloned().unwrap_or_else(|| YamlNode::new(&at, Value::Int(1)));
            if replicas(member).is_some_and(|own| !own.same(&number)) {
                return Err("and has as many replicas: set their number only there");
            }
            section(member, "deploy").set("replicas", number);
        }
    }
    if mode(member).starts_with("global") {
        for constraint in placement(main).list("constraints") {
            placement(member).push("constraints", constraint.clone());
        }
        return Ok(());
    }
    // A deploy changes the main service first. Its task could neither know new constraints of a member, nor meet outdated ones.
    for constraint in placement(member).take("constraints").iter().flat_map(YamlNode::items) {
        if placement(main).list("constraints").iter().all(|known| !known.same(constraint)) {
            placement(main).push("constraints", constraint.clone());
        }
    }
    Ok(())
}

fn placement(service: &mut YamlNode) -> &mut YamlNode {
    section(section(service, "deploy"), "placement")
}
