//! Checks every decision of a leader that a node is down.

use skep_state::{Change, Store};
use skep_types::object::{Node, NodeState};

/// Message of nodes that are down because of their silence.
const SILENT: &str = "heartbeat failure";

fn is_lost(node: &Node) -> bool {
    node.state == NodeState::Down && node.message == SILENT
}

/// Checks the nodes that a transaction marks as down. `leader` is the leader's host. `has_failures` is true if any host or
/// connection fails or has failed recently; otherwise no node may be down.
pub(super) fn lost_nodes(
    changes: &[Change],
    store: &Store,
    leader: Option<usize>,
    has_failures: impl Fn() -> bool,
) -> Result<(), String> {
    let mut at_once = Vec::new();
    for change in changes {
        let Change::Node { old: Some(old), new: Some(new), .. } = change else { continue };
        if is_lost(old) || !is_lost(new) {
            continue;
        }
        let host = &new.description.hostname;
        if leader.is_some_and(|leader| *host == format!("host{leader}")) {
            return Err(format!("the leader marked its own node as down: {host}"));
        }
        if !has_failures() {
            return Err(format!("{host} is down, although all hosts run and are connected"));
        }
        if new.replace_at.is_none() && store.tasks_of_node(new.id).any(|t| t.is_desired()) {
            at_once.push(host.clone());
        }
    }
    let down = store.nodes().filter(|n| is_lost(n)).count();
    if down * 2 > store.nodes().count() && at_once.len() > 1 {
        return Err(format!("{down} nodes are down, and the tasks of several are replaced at once: {}", at_once.join(", ")));
    }
    Ok(())
}
