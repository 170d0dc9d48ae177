//! Updates a node object on the leader when its session begins: stores its description and marks it as ready. A removed
//! node is never added again, and a node whose release is too old is refused.

use std::net::Ipv4Addr;

use skep_types::control::{Code, ControlError};
use skep_types::migrations::outdated_notice;
use skep_types::object::{Node, NodeDescription, NodeState};
use skep_wire::{ControlAnswer, Registration};

use super::claims::correct;
use super::duplicates::check_session;
use super::limits::limit_description;
use crate::shared::Shared;

/// Returns the source of a session if a router has put it there.
fn foreign_source(source: Ipv4Addr, claimed: Option<Ipv4Addr>, description: &NodeDescription) -> Option<Ipv4Addr> {
    let own = &description.network.addresses;
    let is_own = source.is_loopback() || claimed == Some(source) || own.iter().any(|own| own.addr == source);
    (!is_own && !own.is_empty()).then_some(source)
}

/// Stores the reason for the refusal of an outdated node as its status, because the agent of such a release shows none.
async fn refuse(shared: &Shared, node: &Node, hostname: &str) -> ControlError {
    let message = format!("{hostname} is refused, because it {}", outdated_notice());
    if node.message != message {
        tracing::warn!(node = %node.id, "session: {message}");
        // The agent retries, so a failed write is repeated.
        let _ = shared.edit_node(node.id, |node| node.message.clone_from(&message)).await;
    }
    ControlError::new(Code::FailedPrecondition, message)
}

pub(crate) async fn register(shared: &Shared, r: &Registration) -> ControlAnswer {
    // The returned index must cover everything that any manager has sent to this agent before.
    if !shared.barrier.pass(async { shared.raft.read_barrier().await.is_ok() }).await {
        return ControlAnswer::Error(shared.no_leader());
    }
    let store = shared.store();
    let Some(node) = store.node(r.node) else {
        // The leader's tables are complete, so the node was removed.
        return ControlAnswer::Removed;
    };
    if let Err(refusal) = check_session(shared, node, r).await {
        return ControlAnswer::Error(refusal);
    }
    let mut description = r.description.clone();
    limit_description(&mut description);
    if description.is_outdated() {
        return ControlAnswer::Error(refuse(shared, node, &description.hostname).await);
    }
    let message = correct(&store, node, &mut description, shared.known_nodes.contains(r.node));
    drop(store);
    shared.heard.note(r.node);
    let written = shared
        .edit_node(r.node, |n| {
            n.description.clone_from(&description);
            n.addr = r.addr.or(n.addr);
            (n.state, n.busy, n.replace_at) = (NodeState::Ready, false, None);
            if r.source.is_some() || !n.message.starts_with(Node::CLONED) {
                n.message.clone_from(&message);
            }
            if let Some(source) = r.source {
                n.underlay.seen_at = foreign_source(source, r.addr, &description);
            }
        })
        .await;
    match written {
        Ok(()) => shared.noted(),
        Err(e) => ControlAnswer::Error(e.into_control()),
    }
}
