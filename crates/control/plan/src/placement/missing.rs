//! Explains why a task finds no node: names the nodes, and what each of them lacks. The shorter text in the task's status is Docker's.

use std::collections::BTreeMap;

use skep_state::Store;
use skep_types::object::{Node, NodeState, Service, Task, TaskState};
use skep_types::reason::Wait;
use skep_types::spec::Availability;
use skep_types::volume_record::Remedy;

use super::filter::{Group, NO_NODE};

/// Max lines for a task. More do not help an operator, and a swarm may have thousands of nodes.
const MAX_LINES: usize = 8;
/// Max nodes named in a line.
const MAX_NODES: usize = 5;

/// Combines nodes that lack the same resources: returns texts such as `w1, w2 and 4 more: needs 2.5 CPUs, 2 of 2 not reserved`.
pub fn by_reason<'a>(nodes: impl IntoIterator<Item = (&'a str, Vec<String>)>) -> Vec<String> {
    let mut groups: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (node, reasons) in nodes.into_iter().filter(|(_, reasons)| !reasons.is_empty()) {
        groups.entry(reasons.join("; ")).or_default().push(node);
    }
    // The caller's order is that of random ids, so sort by name, with w2 before w10.
    for nodes in groups.values_mut() {
        nodes.sort_unstable_by_key(|&node| (node.trim_end_matches(|c: char| c.is_ascii_digit()), node.len(), node));
    }
    let mut groups: Vec<_> = groups.into_iter().collect();
    groups.sort_by(|(_, a), (_, b)| b.len().cmp(&a.len()).then_with(|| a.cmp(b)));
    let rest: usize = groups.iter().skip(MAX_LINES).map(|(_, nodes)| nodes.len()).sum();
    let lines = groups.iter().take(MAX_LINES).map(|(reason, nodes)| format!("{}: {reason}", list(nodes)));
    lines.chain((rest > 0).then(|| format!("and {rest} more nodes for other reasons"))).collect()
}

fn list(nodes: &[&str]) -> String {
    let named = nodes.iter().take(MAX_NODES).copied().collect::<Vec<_>>().join(", ");
    match nodes.len().saturating_sub(MAX_NODES) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// Returns a text such as `w3: drained; w1, w2: does not meet node.labels.disk==ssd: not set`.
pub(crate) fn missing(store: &Store, task: &Task) -> String {
    let known = || task.status.err.clone().unwrap_or_else(|| NO_NODE.to_owned());
    if task.status.waits_for().is_some_and(Wait::is_for_volumes) {
        return match task.remedies() {
            [Remedy::Follow { node, .. }] => format!("{}: the files move to {} first", known(), store.node_name(*node)),
            _ => known(),
        };
    }
    // Without an address, the task is not scheduled at all.
    let Some(group) = Group::of(store, task.service, task.revision).filter(|_| task.status.state >= TaskState::Pending) else {
        return known();
    };
    let nodes: Vec<_> =
        if task.pinned { task.node.and_then(|id| store.node(id)).into_iter().collect() } else { store.nodes().collect() };
    let lines = by_reason(nodes.into_iter().map(|node| {
        let reasons = refusal(node).map_or_else(|| group.lacks(store, node), |reason| vec![reason.to_owned()]);
        (node.name(), reasons)
    }));
    if lines.is_empty() { known() } else { lines.join("; ") }
}

/// Returns what prevents a node from running the next task of a service. Leaves out what passes within seconds: a node that is busy, or
/// that a new leader has not heard yet.
pub(crate) fn lasting_refusal(store: &Store, service: &Service, node: &Node) -> Vec<String> {
    let refusal = if node.state == NodeState::Unknown { closure(node) } else { refusal(node) };
    let lacks = || {
        let group = Group::with_ports(store, service.id, service.revision, &service.ports);
        group.map(|group| group.lacks(store, node)).unwrap_or_default()
    };
    refusal.map_or_else(lacks, |text| vec![text.to_owned()])
}

/// Returns the reason why a node accepts no tasks at all.
fn refusal(node: &Node) -> Option<&'static str> {
    if node.state == NodeState::Ready { closure(node) } else { Some(node.state.as_str()) }
}

/// The same, if a user has closed it.
fn closure(node: &Node) -> Option<&'static str> {
    match node.spec.availability {
        Availability::Active => None,
        Availability::Pause => Some("paused"),
        Availability::Drain => Some("drained"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_named_in_the_same_order_every_time() {
        let drained = |name| (name, vec!["drained".to_owned()]);
        for nodes in [["w10", "m1", "w2"], ["w2", "w10", "m1"]] {
            assert_eq!(by_reason(nodes.map(drained)), ["m1, w2, w10: drained"]);
        }
    }
}
