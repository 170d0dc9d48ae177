//! Derives the pace of heartbeats and the preferred managers from the tables, and passes them on to the agents.

use std::sync::Arc;

use skep_state::Store;
use skep_types::Feature;
use skep_types::object::NodeDescription;
use skep_types::pace::{HEARTBEAT, Pace};
use skep_types::session::{ManagerMessage, SessionAdvice};
use tokio::time::Instant;

use crate::control::require_managers;
use crate::shared::Shared;

/// Returns the pace of a swarm. A manager of an earlier release may become the leader, and would take slower nodes for dead.
pub(crate) fn of(store: &Store) -> Pace {
    match require_managers(store, Feature::LargeSwarms) {
        Ok(()) => Pace::for_nodes(store.node_counts().1),
        Err(_) => Pace::FASTEST,
    }
}

impl Shared {
    /// Returns the pace at the last call of [`Shared::update_advice`].
    pub(crate) fn pace(&self) -> Pace {
        self.advice.borrow().pace
    }

    /// Computes the advice once for all sessions.
    pub(crate) fn update_advice(&self) {
        let store = self.store();
        let observers = store.managers().filter(|node| node.spec.is_observer() && node.manager.is_some());
        let advice = SessionAdvice { pace: of(&store), observers: observers.map(|node| node.id).collect() };
        if advice != **self.advice.borrow() {
            self.advice.send_replace(Arc::new(advice));
        }
    }
}

/// The heartbeats of one session.
pub(crate) struct Heartbeats {
    /// The pace that the agent has received.
    pub(crate) pace: Pace,
    /// Agents of earlier releases keep the fastest pace.
    supports_advice: bool,
    sent: Option<Arc<SessionAdvice>>,
}

impl Heartbeats {
    pub(crate) fn new(shared: &Shared, node: &NodeDescription) -> Self {
        let supports_advice = node.supports(Feature::LargeSwarms);
        Self { pace: if supports_advice { shared.pace() } else { Pace::FASTEST }, supports_advice, sent: None }
    }

    /// Returns the advice if the agent does not have it yet.
    pub(crate) fn advice(&mut self, shared: &Shared) -> Option<ManagerMessage> {
        let advice = shared.advice.borrow();
        if !self.supports_advice || self.sent.as_ref() == Some(&*advice) {
            return None;
        }
        self.pace = advice.pace;
        self.sent = Some(Arc::clone(&advice));
        self.sent.clone().map(ManagerMessage::Advice)
    }

    /// Returns the time of the next heartbeat. In a small swarm, all sessions and the answers of their agents share a wake-up of this
    /// manager. In a large one, such a burst would delay its other work.
    pub(crate) fn next(&self, shared: &Shared) -> Instant {
        if self.pace == Pace::FASTEST {
            return shared.next_turn(HEARTBEAT);
        }
        Instant::now() + self.pace.period().mul_f64(1.0 - shared.clock.fraction() / 10.0)
    }
}
