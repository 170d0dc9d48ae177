//! Events for the timeline: moves, restores, standbys that take over, and tasks that start without the newest files of a volume.

use std::sync::Arc;

use skep_types::container::Event;
use skep_types::moving::MoveStep;
use skep_types::object::{Service, Task};
use skep_types::standby::Failover;
use skep_types::{NodeId, ServiceId, Time};

use crate::timeline::MAX_ERROR;
use crate::{Change, Store};

fn event<const N: usize>(service: ServiceId, action: &str, attributes: [(&str, String); N], time: Time) -> (ServiceId, Event) {
    let attributes = attributes.map(|(key, value)| (key.to_owned(), value)).into();
    let (kind, action) = ("service".to_owned(), action.to_owned());
    (service, Event { kind, action, id: service.to_string(), attributes, time, swarm: true })
}

impl Store {
    /// Returns the name of a node for users, or its id if it was removed.
    #[must_use]
    pub fn node_name(&self, id: NodeId) -> String {
        let node = self.node(id);
        let former = || self.lost_holder(id).map_or_else(|| id.to_string(), |holder| holder.name.clone());
        node.map_or_else(former, |node| node.name().to_owned())
    }

    /// Returns the event for a move or restore that has just ended.
    fn move_event(&self, old: &Service, new: &Service, time: Time) -> Option<(ServiceId, Event)> {
        let state = new.volume_move.as_deref().filter(|state| state.step.is_final())?;
        if old.volume_move.as_deref().is_some_and(|before| (before.id, before.step) == (state.id, state.step)) {
            return None;
        }
        let attributes = [
            ("name", new.spec.name.clone()),
            ("volumes", state.volumes.join(",")),
            ("from", self.node_name(state.from)),
            ("to", self.node_name(state.to)),
        ];
        let (id, mut event) = event(new.id, if state.restore.is_some() { "restore" } else { "move" }, attributes, time);
        if state.step == MoveStep::Cancelled {
            event.action.push_str("_fail");
            let error = state.error.as_deref().unwrap_or("it was cancelled");
            event.attributes.insert("error".to_owned(), error.chars().take(MAX_ERROR).collect());
        }
        let backups = state.restore.iter().flat_map(|restore| &restore.backups);
        event.attributes.extend(backups.map(|backup| backup.time).min().map(|time| ("backup".to_owned(), time.rfc3339())));
        Some((id, event))
    }

    /// Returns the events for a change of the tables in a transaction that was proposed at `time`.
    pub(crate) fn volume_events(&self, change: &Change, time: Time) -> Vec<(ServiceId, Event)> {
        match change {
            Change::Service { old: Some(old), new: Some(new), .. } => {
                let of = |failover: &Failover| {
                    let attributes = [
                        ("name", new.spec.name.clone()),
                        ("slot", failover.slot.to_string()),
                        ("from", self.node_name(failover.from)),
                        ("to", self.node_name(failover.to)),
                        ("missing", format!("{}s", failover.copy.missing.as_millis().div_ceil(1000))),
                    ];
                    event(new.id, "failover", attributes, time)
                };
                let failovers = new.failovers.iter().filter(|failover| !old.failovers.contains(failover)).map(of);
                failovers.chain(self.move_event(old, new, time)).collect()
            }
            Change::Task { old, new: Some(task), .. } => {
                let loss = |task: &Arc<Task>| task.volumes.as_ref()?.loss.clone();
                let (Some(left), Some(node), None) = (loss(task), task.node, old.as_ref().and_then(loss)) else {
                    return Vec::new();
                };
                let attributes = [
                    ("name", task.service_name.to_string()),
                    ("slot", task.slot.to_string()),
                    ("volume", left.volume),
                    ("from", self.node_name(left.node)),
                    ("to", self.node_name(node)),
                    ("accepted", left.is_accepted.to_string()),
                ];
                vec![event(task.service, "other-files", attributes, time)]
            }
            _ => Vec::new(),
        }
    }
}
