//! Leaving a swarm. Errors while removing the swarm's containers are returned.

use std::sync::Arc;

use skep_types::control::{Code, ControlError, LocalState};
use skep_types::dataplane::DataPlane;
use skep_types::spec::Role;

use crate::error::{internal, locked_leave, not_in_swarm};
use crate::node::{MembershipView, NodeContext};

/// Returns Docker's error for a manager that leaves without `--force`.
fn refusal(shared: &NodeContext) -> ControlError {
    let mut text = String::from("You are attempting to leave the swarm on a node that is participating as a manager. ");
    let view = shared.view();
    let mut members = view.manager.as_ref().map(|m| m.members()).unwrap_or_default();
    if members.iter().any(|m| !m.voter && m.peer.node_id.parse().ok() == view.node) {
        text += "It has no vote, so the quorum is not affected. Demote it first, or use `--force` to ignore this message.";
        return ControlError::new(Code::Unavailable, text);
    }
    members.retain(|m| m.voter);
    let leader = members.iter().any(|m| m.leader);
    if leader {
        let all = members.len();
        let reachable = members.iter().filter(|m| m.reachable).count();
        if all <= 1 {
            text += "Removing the last manager erases all current state of the swarm. Use `--force` to ignore this message. ";
            return ControlError::new(Code::Unavailable, text);
        }
        // The remaining managers must be a majority of all current ones.
        if reachable.saturating_sub(1) < all / 2 + 1 {
            text += &format!(
                "Removing this node leaves {} managers out of {all}. Without a Raft quorum your swarm will be inaccessible. ",
                reachable.saturating_sub(1)
            );
        }
    } else {
        text += "Doing so may lose the consensus of your cluster. ";
    }
    text += "The only way to restore a swarm that has lost consensus is to reinitialize it with `--force-new-cluster`. Use `--force` to suppress this message.";
    ControlError::new(Code::Unavailable, text)
}

pub(crate) async fn leave(shared: &Arc<NodeContext>, force: bool) -> Result<(), ControlError> {
    let mut slot = shared.running.lock().await;
    let view = shared.view();
    if slot.is_none() && view.state == LocalState::Inactive {
        return Err(not_in_swarm());
    }
    if view.state == LocalState::Locked && !force {
        return Err(locked_leave());
    }
    if view.role == Role::Manager && view.manager.is_some() && !force {
        return Err(refusal(shared));
    }
    // The files of a clone or of a removed node must not reach a standby.
    let is_member = slot.is_some() && view.state == LocalState::Active;
    let volumes = shared.executor.volumes().filter(|_volumes| is_member);
    if let Some(volumes) = &volumes {
        volumes.step_down().await;
    }
    if let Some(r) = slot.take() {
        r.agent.leave().await;
        shared.set_view(|v| v.manager = None);
        if let Some(m) = r.manager {
            m.stop().await;
        }
    }
    if shared.files.load().is_ok_and(|disk| disk.is_some_and(|disk| !disk.refusal.is_empty())) {
        crate::identity::forget(shared)?;
    }
    // The files are removed first, so that after a crash the host is no longer in a swarm.
    shared.files.wipe().map_err(|e| internal("empty swarm directory", e))?;
    shared.set_view(|v| *v = MembershipView::default());
    let errors = remove_tasks(shared).await;
    if let Some(volumes) = volumes {
        volumes.hand_over().await;
    }
    remove_networks(shared, errors).await
}

/// Removes all containers of tasks and the swarm's networks. Continues after errors and returns all of them.
pub(crate) async fn clean_host(shared: &Arc<NodeContext>) -> Result<(), ControlError> {
    remove_networks(shared, remove_tasks(shared).await).await
}

/// Returns the errors.
async fn remove_tasks(shared: &Arc<NodeContext>) -> Vec<String> {
    let mut stops = tokio::task::JoinSet::new();
    for o in shared.executor.observe().await {
        let executor = shared.executor.clone();
        stops.spawn(async move {
            executor.shutdown(o.task).await?;
            executor.remove(o.task).await
        });
    }
    let mut errors = Vec::new();
    while let Some(r) = stops.join_next().await {
        match r {
            Ok(Ok(())) => {}
            Ok(Err(e)) => errors.push(e.to_string()),
            Err(e) => errors.push(e.to_string()),
        }
    }
    errors
}

/// Also ends the standbys. Fails with the earlier `errors`, too.
async fn remove_networks(shared: &NodeContext, mut errors: Vec<String>) -> Result<(), ControlError> {
    if let Err(e) = shared.executor.set_dataplane(DataPlane::default()).await {
        errors.push(e.to_string());
    }
    if errors.is_empty() { Ok(()) } else { Err(internal("clean up after leaving", errors.join("; "))) }
}
