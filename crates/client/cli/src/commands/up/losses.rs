//! Warns if a deploy has made a service depend on a single host, or lets it run without the encryption that its swarm needs.

use std::collections::BTreeSet;

use skep_compose::Stack;
use skep_own_api::swarm::{Encryption, Failures, LossProblem, Status};

use crate::app::App;
use crate::output::warn;

/// Returns what the swarm would lose with each host. `None` if the daemon cannot say, which must not prevent a deploy.
pub(super) async fn read(app: &App) -> Option<Failures> {
    app.unversioned().get_as("/skep/v1/swarm/failures").await.ok()
}

/// Warns about the services of a stack that had no problem in `known`.
pub(super) async fn warn_about_new(app: &App, stack: &Stack, known: &Failures) {
    let Some(current) = read(app).await else { return };
    for line in new_problems(known, &current, |name| stack.services.iter().any(|service| service.name == name)) {
        warn(&line);
    }
}

/// Warns while the nodes need encryption and do not have it. A failed request must not fail the deploy.
pub(super) async fn warn_about_plain_traffic(app: &App) {
    let status = app.unversioned().get_as::<Status>("/skep/v1/swarm/status").await;
    if status.is_ok_and(|status| status.encryption == Some(Encryption::Starting)) {
        warn(
            "WARNING: the traffic between the nodes is not encrypted yet. If that lasts, skep why names the node that it waits for",
        );
    }
}

/// Returns the problems of services, with their host. Images are left out, because their copies follow a moment after the deploy.
fn problems(failures: &Failures) -> Vec<(&str, &LossProblem)> {
    let mut all = Vec::new();
    for node in &failures.nodes {
        let of_node = node.problems.iter();
        let lasting = of_node.filter(|problem| matches!(problem.kind.as_str(), "data" | "waits"));
        all.extend(lasting.map(|problem| (node.hostname.as_str(), problem)));
    }
    all
}

/// Returns a line for each service that `is_own` accepts and that has its first problem.
fn new_problems(known: &Failures, current: &Failures, is_own: impl Fn(&str) -> bool) -> Vec<String> {
    // With one host, the answer is obvious.
    if current.nodes.len() < 2 {
        return Vec::new();
    }
    let mut seen: BTreeSet<&str> = problems(known).into_iter().map(|(_, problem)| problem.service.as_str()).collect();
    let mut lines = Vec::new();
    for (host, problem) in problems(current) {
        let service = problem.service.as_str();
        if is_own(service) && seen.insert(service) {
            lines.push(format!("WARNING: if {host} fails, {}", problem.text));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::commands::tests::sample;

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
        assert_eq!(
            new_problems(&sample(&known), &sample(&current), |name| name != "foreign"),
            ["WARNING: if a fails, db waits"]
        );
        assert!(new_problems(&sample(&known), &sample(&json!({"Nodes": [first]})), |_| true).is_empty());
    }
}
