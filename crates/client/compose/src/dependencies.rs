//! The order of services: `depends_on`, and the order of builds that follows from it.

use std::collections::BTreeMap;

use skep_options::GROUP;

use crate::adapt::{NAMESPACES, lender};
use crate::node::{Value, YamlNode};
use crate::report::{ProblemReport, SourcePosition};

/// State that a service must reach before those that depend on it start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// Its container has started.
    Started,
    /// Its tasks run, and have passed their health check.
    Healthy,
    /// It has ended with exit code 0.
    Completed,
}

/// An entry of `depends_on`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dependency {
    /// The other service.
    pub service: String,
    /// State that it must reach.
    pub condition: Condition,
    /// A deploy that changes it restarts the dependent service.
    pub restarts: bool,
    /// It must exist.
    pub(crate) is_required: bool,
    pub(crate) position: SourcePosition,
}

impl Dependency {
    pub(crate) fn started(service: &str, position: &SourcePosition) -> Self {
        let (service, position) = (service.to_owned(), position.clone());
        Self { service, condition: Condition::Started, restarts: false, is_required: true, position }
    }
}

/// Returns the dependencies of a service, by their keys. `links`, `volumes_from`, shared namespaces and a group imply one each.
pub(crate) fn of(service: &YamlNode) -> Vec<Dependency> {
    let flag = |node: &YamlNode, key: &str, value: bool| matches!(node.get(key), Some(YamlNode { value: Value::Bool(set), .. }) if *set == value);
    let mut all = Vec::new();
    for (name, entry) in service.get("depends_on").into_iter().flat_map(YamlNode::entries) {
        let condition = match entry.node.get("condition").and_then(YamlNode::str) {
            Some("service_healthy") => Condition::Healthy,
            Some("service_completed_successfully") => Condition::Completed,
            _ => Condition::Started,
        };
        let restarts = flag(&entry.node, "restart", true);
        let is_required = !flag(&entry.node, "required", false);
        all.push(Dependency { condition, restarts, is_required, ..Dependency::started(name, &entry.key_at) });
    }
    for item in ["depends_on", "links", "volumes_from"].into_iter().flat_map(|key| service.list(key)) {
        let name = item.str().unwrap_or_default().split(':').next().unwrap_or_default();
        if all.iter().all(|known| known.service != name) {
            all.push(Dependency::started(name, &item.at));
        }
    }
    let lenders =
        NAMESPACES.into_iter().filter_map(|key| Some(Dependency::started(lender(service, key)?, &service.get(key)?.at)));
    // The main service may belong to another stack.
    let label = service.get("deploy").and_then(|deploy| deploy.get("labels")?.get(GROUP));
    let main = label.and_then(|label| Some(Dependency { is_required: false, ..Dependency::started(label.str()?, &label.at) }));
    for one in lenders.chain(main) {
        if all.iter().all(|known| known.service != one.service) {
            all.push(one);
        }
    }
    all
}

/// Returns the dependencies of all services, without optional ones that do not exist. Reports the others that do not exist.
pub(crate) fn graph(root: &YamlNode, report: &mut ProblemReport) -> BTreeMap<String, Vec<Dependency>> {
    let Some(services) = root.get("services") else { return BTreeMap::new() };
    let mut graph = BTreeMap::new();
    for (key, entry) in services.entries() {
        let (known, unknown): (Vec<_>, Vec<_>) =
            of(&entry.node).into_iter().partition(|one| services.get(&one.service).is_some());
        for Dependency { service, position, .. } in unknown.into_iter().filter(|one| one.is_required) {
            let remedy = "define it, or activate its profile with --profile";
            report.error(&position, format!("service {key:?} depends on undefined service {service:?}: {remedy}"));
        }
        graph.insert(key.clone(), known);
    }
    graph
}

/// Returns the stage of each service: 0 without dependencies, otherwise one more than the highest of these. Reports a cycle.
pub(crate) fn stages(graph: &BTreeMap<String, Vec<Dependency>>, report: &mut ProblemReport) -> BTreeMap<String, usize> {
    let mut dependents: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut open: BTreeMap<&str, usize> = BTreeMap::new();
    for (key, dependencies) in graph {
        open.insert(key, dependencies.len());
        dependencies.iter().for_each(|one| dependents.entry(&one.service).or_default().push(key));
    }
    let mut stages = BTreeMap::new();
    let mut ready: Vec<&str> = open.iter().filter(|(_, count)| **count == 0).map(|(key, _)| *key).collect();
    let mut stage = 0;
    while !ready.is_empty() {
        for key in std::mem::take(&mut ready) {
            stages.insert(key.to_owned(), stage);
            for dependent in dependents.remove(key).unwrap_or_default() {
                let count = open.entry(dependent).or_default();
                *count -= 1;
                if *count == 0 {
                    ready.push(dependent);
                }
            }
        }
        stage += 1;
    }
    report_cycle(graph, &stages, report);
    stages
}

/// Each service without a stage depends on another one, so following them leads into a cycle.
fn report_cycle(graph: &BTreeMap<String, Vec<Dependency>>, stages: &BTreeMap<String, usize>, report: &mut ProblemReport) {
    let Some(first) = graph.keys().find(|key| !stages.contains_key(*key)) else { return };
    let next = |key: &str| graph.get(key)?.iter().find(|one| !stages.contains_key(&one.service));
    let mut path = vec![first.as_str()];
    while let Some(dependency) = path.last().and_then(|last| next(last)) {
        let start = path.iter().position(|key| *key == dependency.service);
        path.push(&dependency.service);
        if let Some(start) = start {
            let cycle = path[start..].join(" -> ");
            return report
                .error(&dependency.position, format!("dependency cycle detected: {cycle}: remove one of these dependencies"));
        }
    }
}
