//! Warns if a deploy has made a service depend on a single host.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_compose::Stack;

use super::text;
use crate::app::App;
use crate::output::warn;

/// Returns what the swarm would lose with each host. `None` if the daemon cannot say, which must not prevent a deploy.
pub(super) async fn read(app: &App) -> Option<Value> {
    app.unversioned().call("GET", "/skep/v1/swarm/failures", None).await.ok()
}

/// Warns about the services of a stack that had no problem in `known`.
pub(super) async fn warn_about_new(app: &App, stack: &Stack, known: &Value) {
    let Some(current) = read(app).await else { return };
    for line in new_problems(known, &current, |name| stack.services.iter().any(|service| service.name == name)) {
        warn(&line);
    }
}

/// Returns the problems of services, with their host. Images are left out, because their copies follow a moment after the deploy.
fn problems(failures: &Value) -> Vec<(&str, &Value)> {
    let mut all = Vec::new();
    for node in failures["Nodes"].as_array().into_iter().flatten() {
        let of_node = node["Problems"].as_array().into_iter().flatten();
        let lasting = of_node.filter(|problem| matches!(text(&problem["Kind"]), "data" | "waits"));
        all.extend(lasting.map(|problem| (text(&node["Hostname"]), problem)));
    }
    all
}

/// Returns a line for each service that `is_own` accepts and that has its first problem.
fn new_problems(known: &Value, current: &Value, is_own: impl Fn(&str) -> bool) -> Vec<String> {
    // With one host, the answer is obvious.
    if current["Nodes"].as_array().is_none_or(|nodes| nodes.len() < 2) {
        return Vec::new();
    }
    let mut seen: BTreeSet<&str> = problems(known).into_iter().map(|(_, problem)| text(&problem["Service"])).collect();
    let mut lines = Vec::new();
    for (host, problem) in problems(current) {
        let service = text(&problem["Service"]);
        if is_own(service) && seen.insert(service) {
            lines.push(format!("WARNING: if {host} fails, {}", text(&problem["Text"])));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_service_is_named_once_and_only_when_its_problem_is_new() {
        let node = |host: &str, problems: &[(&str, &str)]| {
            let problem =
                |(kind, name): &(&str, &str)| json!({"Kind": *kind, "Service": *name, "Text": format!("{name} {kind}")});
            json!({"Hostname": host, "Problems": problems.iter().map(problem).collect::<Vec<_>>()})
        };
        let known = json!({"Nodes": [node("a", &[("waits", "old")]), node("b", &[])]});
        let first = node("a", &[("quorum", ""), ("image", "web"), ("waits", "db"), ("waits", "foreign")]);
        let current = json!({"Nodes": [first.clone(), node("b", &[("waits", "old"), ("waits", "db")])]});
        assert_eq!(new_problems(&known, &current, |name| name != "foreign"), ["WARNING: if a fails, db waits"]);
        assert!(new_problems(&known, &json!({"Nodes": [first]}), |_| true).is_empty());
    }
}
