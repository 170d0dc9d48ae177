//! Refuses a second machine with the identity of a node, such as a copy of a virtual machine.
//!
//! It looks like a host that has rebooted with another name or address, except that the heartbeats of the first machine continue.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Mutex;
use std::time::Duration;

use skep_types::NodeId;
use skep_types::control::{Code, ControlError};
use skep_types::object::{Node, NodeState};
use skep_types::sync::lock;
use skep_wire::Registration;
use tokio::time::Instant;

use crate::error::rpc;
use crate::shared::Shared;

/// A machine counts as running for this time after a heartbeat.
const ALIVE: Duration = Duration::from_secs(2);
/// Two machines that run together for this time are certainly two. It exceeds the time that a new leader grants silent nodes.
const CERTAIN: Duration = Duration::from_secs(5);

/// The attempts of a second machine.
#[derive(Debug, Clone, Copy)]
struct Attempts {
    first: Instant,
    last: Instant,
}

/// The nodes for which a second machine has asked within [`CERTAIN`].
#[derive(Debug, Default)]
pub(crate) struct Rivals(Mutex<BTreeMap<NodeId, Attempts>>);

impl Rivals {
    /// Records an attempt. Returns true if they have continued for `limit`.
    fn persists(&self, node: NodeId, limit: Duration, now: Instant) -> bool {
        let mut all = lock(&self.0);
        all.retain(|_, attempts| now - attempts.last < limit);
        let attempts = all.entry(node).or_insert(Attempts { first: now, last: now });
        attempts.last = now;
        now - attempts.first >= limit
    }
}

fn is_running(shared: &Shared, node: &Node) -> bool {
    let heard = shared.last_heard(node.id);
    node.state == NodeState::Ready && heard.is_some_and(|at| at.elapsed() < shared.pace().stretch(ALIVE))
}

/// The key of the tunnel is drawn at each boot.
fn is_other_machine(node: &Node, new: &Registration) -> bool {
    let old = &node.description;
    let has_moved = new.addr != node.addr || new.description.network.addresses != old.network.addresses;
    old.wireguard.is_some()
        && new.description.wireguard != old.wireguard
        && (has_moved || new.description.hostname != old.hostname)
}

/// Checks the start of a session.
///
/// # Errors
/// [`Code::Unavailable`] while another machine may run as this node, and [`Code::AlreadyExists`] when that is certain.
pub(super) async fn check_session(shared: &Shared, node: &Node, new: &Registration) -> Result<(), ControlError> {
    let Some(source) = new.source else { return Ok(()) };
    if !is_other_machine(node, new) || !is_running(shared, node) {
        return Ok(());
    }
    let at = node.addr.map(|addr| format!(" at {addr}")).unwrap_or_default();
    let original = format!("{}{at}", node.description.hostname);
    if !shared.rivals.persists(node.id, shared.pace().stretch(CERTAIN), Instant::now()) {
        return Err(rpc(Code::Unavailable, format!("{original} still runs as this node")));
    }
    let message = format!(
        "{}: {} at {source}. To make that machine a new node, give it its own host name, and run `skep swarm leave --force` and `skep swarm join` on it",
        Node::CLONED,
        new.description.hostname
    );
    if node.message != message {
        tracing::warn!(node = %node.id, hostname = node.description.hostname, "session: {message}");
        // The refusal does not depend on its report.
        let _ = shared.edit_node(node.id, |node| node.message.clone_from(&message)).await;
    }
    Err(ControlError::new(Code::AlreadyExists, original))
}

/// True if a request to move a manager to `addr` does not come from the machine that runs as its node.
pub(crate) fn is_foreign_address(shared: &Shared, node: &Node, addr: Ipv4Addr) -> bool {
    let host = &node.description.network;
    let is_known = !host.addresses.is_empty() && !host.is_translated;
    is_known && is_running(shared, node) && node.addr != Some(addr) && host.addresses.iter().all(|own| own.addr != addr)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_attempts_without_a_pause_prove_a_second_machine() {
        let rivals = Rivals::default();
        let begin = Instant::now();
        let at = |seconds| rivals.persists(NodeId(1), CERTAIN, begin + Duration::from_secs(seconds));
        assert_eq!([0, 2, 60, 62, 64, 66].map(at), [false, false, false, false, false, true]);
    }
}
