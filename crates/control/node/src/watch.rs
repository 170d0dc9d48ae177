//! Handles the agent's events and renews the certificate before it expires. A failed renewal is always retried.

use std::mem::discriminant;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use skep_agent::{Agent, AgentEvent};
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

/// Identifies the agent that has sent an event, without keeping it alive.
struct Source(tokio::sync::watch::Receiver<bool>);

impl Source {
    fn of(agent: &Agent) -> Self {
        Self(agent.connected())
    }

    fn is(&self, agent: &Agent) -> bool {
        self.0.same_channel(&agent.connected())
    }
}

/// Handles events of this host's manager until it stops.
pub(crate) fn manager(shared: &Arc<NodeContext>, manager: &Arc<Manager>) {
    lock::follow(shared, manager);
    role::watch_removal(shared, manager);
    resume::watch_failure(shared, manager);
}

/// Handles the agent's events until the agent stops.
pub(crate) fn agent(shared: &Arc<NodeContext>, agent: &Agent, mut events: mpsc::Receiver<AgentEvent>) {
    let weak = Arc::downgrade(shared);
    let source = Source::of(agent);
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
                if let Err(error) = take(&shared, &source, event.clone()).await {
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

async fn take(shared: &Arc<NodeContext>, source: &Source, event: AgentEvent) -> Result<(), ControlError> {
    let mut slot = shared.running.lock().await;
    // The agent may have been replaced while its event waited. The managers tell the new one what still holds.
    let Some(r) = slot.as_mut().filter(|r| source.is(&r.agent)) else { return Ok(()) };
    match event {
        AgentEvent::RoleChanged(_) => {
            drop(slot);
            role::change(shared).await;
        }
        AgentEvent::Roots(pem) => role::trust(shared, r, pem)?,
        AgentEvent::Managers(_) => {
            // The event for a later list may have been dropped.
            r.disk.managers = r.agent.managers();
            shared.set_view(|v| v.managers.clone_from(&r.disk.managers));
            shared.files.save(&r.disk).map_err(|e| internal("write swarm state", e))?;
        }
        AgentEvent::Removed => {
            drop(slot);
            tracing::warn!("swarm: this node was removed from the swarm");
            shared.set_view(|v| {
                v.state = LocalState::Error;
                v.error = "this node was removed from the swarm; leave it to join another one".into();
            });
            // The managers have rescheduled its tasks and do not request their removal.
            leave::clean_host(shared).await?;
        }
        AgentEvent::Duplicate(original) => {
            drop(slot);
            crate::identity::refuse(shared, &original).await?;
        }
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
    use super::{AgentEvent, Source, take};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn late_events_of_a_former_agent_change_nothing() {
        let a = Machine::new("a").await;
        let other = Machine::new("b").await;
        a.init().await;
        other.init().await;
        let shared = &a.node.shared;
        let root = async |machine: &Machine| machine.node.shared.running.lock().await.as_ref().unwrap().keys.root().to_owned();
        let managers = a.node.info().managers;
        let trusted = root(&a).await;
        let former = Source::of(&other.node.shared.running.lock().await.as_ref().unwrap().agent);
        let events = [
            AgentEvent::Managers(vec![(managers[0].0, "127.0.0.9:2377".to_owned())]),
            AgentEvent::Roots(trusted.clone() + &root(&other).await),
            AgentEvent::Removed,
            AgentEvent::Duplicate("b".to_owned()),
        ];
        for event in events {
            take(shared, &former, event).await.unwrap();
        }
        assert_eq!((a.node.info().error, root(&a).await), (String::new(), trusted));
        assert_eq!(a.node.info().managers, managers);
        assert_eq!(shared.files.load().unwrap().unwrap().managers, managers);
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
