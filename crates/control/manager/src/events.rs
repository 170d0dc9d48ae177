//! Publishes Docker's events for changes of the tables. Each manager publishes the changes of its own tables. Changes from before
//! its start are skipped, because a restart applies the log again.

use std::collections::BTreeMap;

use skep_state::{Change, event_of};
use skep_types::Time;
use skep_types::container::Event;
use skep_types::object::Node;
use tokio::sync::broadcast;

/// Publishes events.
pub(crate) struct EventPublisher {
    pub(crate) out: broadcast::Sender<Event>,
    /// The start time of this manager.
    pub(crate) since: Time,
}

impl EventPublisher {
    /// Publishes the changes of a transaction that was proposed at `time`.
    pub(crate) fn publish(&self, changes: &[Change], time: Time) {
        if time < self.since {
            return;
        }
        for event in changes.iter().filter_map(|c| event_of(c, time)) {
            // There may be no subscriber.
            let _ = self.out.send(event);
        }
    }
}

/// The state of a manager as shown by `docker node ls`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ManagerState {
    pub(crate) leader: bool,
    pub(crate) reachable: bool,
}

/// Creates the event for a manager whose state has changed.
pub(crate) fn manager_event(n: &Node, old: ManagerState, new: ManagerState, time: Time) -> Event {
    let name = n.name().to_owned();
    let mut attributes = BTreeMap::from([("name".to_owned(), name)]);
    let word = |s: ManagerState| if s.reachable { "reachable" } else { "unreachable" };
    for (key, old, new) in
        [("leader", old.leader.to_string(), new.leader.to_string()), ("reachability", word(old).into(), word(new).into())]
    {
        if old != new {
            attributes.insert(format!("{key}.old"), old);
            attributes.insert(format!("{key}.new"), new);
        }
    }
    Event { kind: "node".to_owned(), action: "update".to_owned(), id: n.id.to_string(), attributes, time, swarm: true }
}
