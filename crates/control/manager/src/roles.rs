//! Applies role changes: promotes and demotes nodes, adds or removes them as raft members, and gives or takes their
//! votes. The last manager with a vote is never removed.

use std::sync::Arc;
use std::time::Duration;

use skep_raft::Member;
use skep_state::Change;
use skep_types::NodeId;
use skep_types::object::Node;
use skep_types::spec::Role;

use crate::error::WriteError;
use crate::quorum::remains_without;
use crate::shared::Shared;
use crate::tables::{TableUpdate, Watcher};

/// Interval for retries without an event, for example if removing a member failed without a quorum.
const RETRY: Duration = Duration::from_secs(1);

pub(crate) async fn run(shared: &Arc<Shared>) {
    let mut watcher = shared.tables.follow();
    loop {
        let (_, store) = watcher.take(&shared.tables);
        for n in store.managers().filter(|n| n.spec.role != n.role) {
            let done = match n.spec.role {
                Role::Manager => set_role(shared, n.id, Role::Manager).await,
                Role::Worker => demote(shared, n.id).await,
            };
            if let Err(e) = done {
                tracing::warn!(node = %n.id, error = %e, "roles: cannot change role yet");
            }
        }
        for node in store.managers() {
            if let Err(e) = adjust_vote(shared, node.id).await {
                tracing::warn!(node = %node.id, error = %e, "roles: cannot change vote yet");
            }
        }
        remove_obsolete_members(shared).await;
        if let Err(e) = retire_missing_members(shared).await {
            tracing::warn!(error = %e, "roles: cannot retire missing members");
        }
        tokio::select! {
            biased;
            () = other_nodes(shared, &mut watcher) => {}
            () = tokio::time::sleep_until(shared.next_turn(RETRY)) => {}
        }
    }
}

/// Takes the vote of an observer, or gives one to a former observer.
async fn adjust_vote(shared: &Shared, id: NodeId) -> Result<(), WriteError> {
    let _one_at_a_time = shared.membership.lock().await;
    let Some(node) = shared.store().node(id).filter(|node| node.spec.role == Role::Manager).cloned() else { return Ok(()) };
    let members = shared.raft.members();
    let raft_id = node.manager.as_ref().map(|status| status.raft_id);
    let Some(member) = members.iter().find(|member| Some(member.peer.id) == raft_id) else { return Ok(()) };
    match (member.voter, node.spec.is_voter()) {
        (false, true) if member.reachable => shared.raft.set_vote(member.peer.id, true).await?,
        // Another manager may have failed since the request.
        (true, false) if !remains_without(&members, id) => {}
        (true, false) if id == shared.config.node => step_down(shared).await?,
        (true, false) => shared.raft.set_vote(member.peer.id, false).await?,
        _ => {}
    }
    Ok(())
}

/// Transfers the leadership, so that the next leader can take the vote of this manager.
async fn step_down(shared: &Shared) -> Result<(), WriteError> {
    let members = shared.raft.members();
    let keeps_vote =
        |m: &&Member| m.peer.node_id.parse().is_ok_and(|id| shared.store().node(id).is_some_and(|n| n.spec.is_voter()));
    let successor = members.iter().filter(|m| m.voter && m.reachable && m.peer.id != shared.config.raft_id).find(keeps_vote);
    if let Some(m) = successor {
        shared.raft.transfer_leader(m.peer.id).await?;
        tokio::time::sleep(RETRY).await;
    }
    Ok(())
}

/// Waits until a present or future manager changes. Most changes concern tasks and workers.
async fn other_nodes(shared: &Shared, watcher: &mut Watcher) {
    loop {
        watcher.changed().await;
        let manages = |node: &Arc<Node>| node.role == Role::Manager || node.spec.role == Role::Manager;
        let of_node = |c: &Change| matches!(c, Change::Node { old, new, .. } if old.iter().chain(new).any(manages));
        match watcher.take(&shared.tables).0 {
            TableUpdate::Changes(all) if !all.iter().flat_map(|c| c.iter()).any(of_node) => {}
            _ => return,
        }
    }
}

/// Removes members whose nodes were removed from the swarm or are not managers.
async fn remove_obsolete_members(shared: &Shared) {
    let _one_at_a_time = shared.membership.lock().await;
    let store = shared.store();
    for m in shared.raft.members() {
        let node = m.peer.node_id.parse::<NodeId>().ok().and_then(|id| store.node(id));
        if node.is_none_or(|n| n.role != Role::Manager)
            && m.peer.id != shared.config.raft_id
            && let Err(e) = shared.raft.remove(m.peer.id).await
        {
            tracing::warn!(node = m.peer.node_id, error = %e, "roles: cannot remove member yet");
        }
    }
}

/// Returns the managers in the tables whose raft ids are not members.
fn missing_members(shared: &Shared) -> Vec<(NodeId, u64)> {
    let members = shared.raft.members();
    let known = |raft_id| members.iter().any(|m| m.peer.id == raft_id);
    let store = shared.store();
    store.managers().filter_map(|n| Some((n.id, n.manager.as_ref()?.raft_id))).filter(|(_, raft_id)| !known(*raft_id)).collect()
}

/// A manager can be promoted again after it was removed from raft, but before its role changed or the leader recorded
/// the removal. It must then join again. For that, its old raft id is retired, and the node is notified.
async fn retire_missing_members(shared: &Arc<Shared>) -> Result<(), WriteError> {
    let _one_at_a_time = shared.membership.lock().await;
    let before = missing_members(shared);
    if before.is_empty() {
        return Ok(());
    }
    // The reported membership may be slightly outdated, so check again.
    tokio::time::sleep(RETRY).await;
    let now = missing_members(shared);
    for (node, raft_id) in before.into_iter().filter(|l| now.contains(l)) {
        tracing::info!(%node, "roles: the node is no longer a raft member and will join again");
        shared
            .edit_node(node, |n| {
                if n.manager.as_ref().is_some_and(|m| m.raft_id == raft_id) {
                    n.manager = None;
                    n.retired_raft_id = raft_id;
                }
            })
            .await?;
    }
    Ok(())
}

async fn demote(shared: &Arc<Shared>, node: NodeId) -> Result<(), WriteError> {
    let _one_at_a_time = shared.membership.lock().await;
    if shared.store().node(node).is_none_or(|n| n.spec.role != Role::Worker) {
        // The node was promoted again in the meantime.
        return Ok(());
    }
    let members = shared.raft.members();
    let id = node.to_string();
    if node == shared.config.node {
        return step_down(shared).await;
    }
    for m in members.iter().filter(|m| m.peer.node_id == id) {
        shared.raft.remove(m.peer.id).await?;
    }
    set_role(shared, node, Role::Worker).await
}

async fn set_role(shared: &Arc<Shared>, node: NodeId, role: Role) -> Result<(), WriteError> {
    shared
        .edit_node(node, |n| {
            if n.role != role && n.spec.role == role {
                n.role = role;
                if role == Role::Worker {
                    n.spec.observer = false;
                    n.retired_raft_id = n.manager.take().map_or(n.retired_raft_id, |m| m.raft_id);
                }
            }
        })
        .await
}
