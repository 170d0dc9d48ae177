//! Handles the agent's events and renews the certificate before it expires. A failed renewal is always retried.

use std::mem::discriminant;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use skep_agent::AgentEvent;
use skep_manager::Manager;
use skep_types::control::{ControlError, LocalState};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::error::{expired, internal};
use crate::node::NodeContext;
use crate::{leave, lock, resume, role};

/// Max interval between two checks of the certificate, because the system clock may be changed.
const LOOK: Duration = Duration::from_secs(60);
/// Min interval between two checks.
const LEAST: Duration = Duration::from_millis(100);
/// Delay before an event is handled again that could not be stored.
const DISK_RETRY: Duration = Duration::from_secs(10);

/// State of the certificate renewal.
#[derive(Debug, Default)]
struct Renewal {
    /// True if the managers requested a renewal.
    asked: bool,
    failures: u32,
    not_before: Option<Instant>,
}

impl Renewal {
    /// Returns the time until the next check.
    fn pause(&self, due: SystemTime) -> Duration {
        let left = due.duration_since(SystemTime::now()).unwrap_or_default();
        let left = if self.asked { Duration::ZERO } else { left };
        let blocked = self.not_before.map(|t| t.saturating_duration_since(Instant::now())).unwrap_or_default();
        left.max(blocked).clamp(LEAST, LOOK)
    }

    fn is_due(&self, due: SystemTime) -> bool {
        (self.asked || due <= SystemTime::now()) && self.not_before.is_none_or(|t| t <= Instant::now())
    }

    fn done(&mut self, result: Result<(), ControlError>) {
        match result {
            Ok(()) => *self = Self::default(),
            Err(e) => {
                self.failures += 1;
                let pause = skep_pki::renew_pause(self.failures);
                self.not_before = Some(Instant::now() + pause);
                tracing::warn!(error = %e, retry_in = ?pause, "swarm: cannot renew the certificate, retrying");
            }
        }
    }
}

/// Handles events of this host's manager until it stops.
pub(crate) fn manager(shared: &Arc<NodeContext>, manager: &Arc<Manager>) {
    lock::follow(shared, manager);
    role::watch_removal(shared, manager);
    resume::watch_failure(shared, manager);
}

/// Handles the agent's events until the agent stops.
pub(crate) fn agent(shared: &Arc<NodeContext>, mut events: mpsc::Receiver<AgentEvent>) {
    let weak = Arc::downgrade(shared);
    tokio::spawn(async move {
        let mut renewal = Renewal::default();
        let mut pause = LEAST;
        // The latest event of each kind that has not been handled. The managers do not repeat it.
        let mut open: Vec<AgentEvent> = Vec::new();
        loop {
            let event = tokio::select! {
                biased;
                e = events.recv() => match e {
                    Some(e) => Some(e),
                    None => return,
                },
                () = tokio::time::sleep(pause) => None,
            };
            let Some(shared) = weak.upgrade() else { return };
            match event {
                None => {}
                Some(AgentEvent::Renew) => renewal.asked = true,
                Some(e) => {
                    open.retain(|earlier| discriminant(earlier) != discriminant(&e));
                    open.push(e);
                }
            }
            for event in std::mem::take(&mut open) {
                if let Err(error) = take(&shared, event.clone()).await {
                    tracing::warn!(%error, "swarm: cannot apply a change of the managers, retrying");
                    open.push(event);
                }
            }
            let Some(due) = role::due(&shared).await else { return };
            if renewal.is_due(due) {
                renewal.done(role::renew_at(&shared, None).await);
            }
            let Some(due) = role::due(&shared).await else { return };
            show_expiry(&shared).await;
            pause = renewal.pause(due).min(if open.is_empty() { LOOK } else { DISK_RETRY });
        }
    });
}

/// Reports an expired certificate. Only the operator can replace it.
async fn show_expiry(shared: &Arc<NodeContext>) {
    let slot = shared.running.lock().await;
    let Some(r) = slot.as_ref() else { return };
    if resume::has_expired(r.keys.chain()) && !shared.view().expired {
        tracing::error!("swarm: the certificate of this host has expired");
        shared.set_view(|v| {
            v.state = LocalState::Error;
            v.error = expired(r.disk.role);
            v.expired = true;
        });
    }
}

async fn take(shared: &Arc<NodeContext>, event: AgentEvent) -> Result<(), ControlError> {
    match event {
        AgentEvent::RoleChanged(_) => role::change(shared).await,
        AgentEvent::Roots(pem) => role::trust(shared, pem).await?,
        AgentEvent::Managers(_) => {
            let mut slot = shared.running.lock().await;
            if let Some(r) = slot.as_mut() {
                // The event may be from an agent that was replaced while it waited for the lock.
                r.disk.managers = r.agent.managers();
                shared.set_view(|v| v.managers.clone_from(&r.disk.managers));
                shared.files.save(&r.disk).map_err(|e| internal("write swarm state", e))?;
            }
        }
        AgentEvent::Removed => {
            tracing::warn!("swarm: this node was removed from the swarm");
            shared.set_view(|v| {
                v.state = LocalState::Error;
                v.error = "this node was removed from the swarm; leave it to join another one".into();
            });
            // The managers have rescheduled its tasks and do not request their removal.
            leave::clean_host(shared).await?;
        }
        AgentEvent::Duplicate(original) => crate::identity::refuse(shared, &original).await?,
        AgentEvent::Renew => {}
    }
    Ok(())
}

#[cfg(test)]
#[path = "../tests/it/testbed.rs"]
#[macro_use]
mod testbed;

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::{Duration, Instant};

    use super::testbed::{Machine, allow_slow_restarts, create, nodes, spread, three, web};
    use super::{AgentEvent, take};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn late_list_of_a_former_agent_does_not_replace_the_managers() {
        let a = Machine::new("a").await;
        a.init().await;
        let managers = a.node.info().managers;
        let former = vec![(managers[0].0, "127.0.0.9:2377".to_owned())];
        take(&a.node.shared, AgentEvent::Managers(former)).await.unwrap();
        assert_eq!(a.node.info().managers, managers);
        assert_eq!(a.node.shared.files.load().unwrap().unwrap().managers, managers);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn manager_restarts_after_raft_failure() {
        let all = three().await;
        allow_slow_restarts(&all[0]).await;
        create(&all[0], web(3)).await.unwrap();
        until!("3 replicas", spread(&all) == [1, 1, 1]);
        let manager = all[1].node.manager().unwrap();
        // Stop the manager without its node, which then restarts it.
        manager.stop().await;
        drop(manager);
        until!(
            "the manager is reachable",
            nodes(&all[0]).await.iter().filter(|n| n.health.is_some_and(|h| h.reachable)).count() == 3
        );
        until!("the manager answers", all[1].node.call(skep_types::control::ControlRequest::ListNodes).await.is_ok());
        assert_eq!(spread(&all), [1, 1, 1]);
        assert!(all[1].host.starts.lock().unwrap().values().all(|n| *n == 1), "a container was restarted");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn manager_restarts_after_a_long_request_to_the_former_one() {
        let all = three().await;
        // Like a request, this reference keeps the log locked.
        let manager = all[1].node.manager().unwrap();
        manager.stop().await;
        until!("a failed attempt", all[1].node.info().error.contains("in use"));
        drop(manager);
        until!("the manager answers", all[1].node.call(skep_types::control::ControlRequest::ListNodes).await.is_ok());
        assert_eq!(all[1].node.info().error, "");
    }
}
