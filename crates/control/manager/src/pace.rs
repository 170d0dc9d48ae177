//! Derives the pace of heartbeats and the preferred managers from the tables, and passes them on to the agents.

use std::sync::Arc;

use skep_state::Store;
use skep_types::pace::{HEARTBEAT, Pace};
use skep_types::session::{ManagerMessage, SessionAdvice};
use tokio::time::Instant;

use crate::shared::Shared;

/// Returns the pace of a swarm.
pub(crate) fn of(store: &Store) -> Pace {
    Pace::for_nodes(store.node_counts().1)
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
    sent: Option<Arc<SessionAdvice>>,
}

impl Heartbeats {
    pub(crate) fn new(shared: &Shared) -> Self {
        Self { pace: shared.pace(), sent: None }
    }

    /// Returns the advice if the agent does not have it yet.
    pub(crate) fn advice(&mut self, shared: &Shared) -> Option<ManagerMessage> {
        let advice = shared.advice.borrow();
        if self.sent.as_ref() == Some(&*advice) {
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
