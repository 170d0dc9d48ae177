//! Events for the timeline: standbys that take over, and tasks that start without the newest files of a volume.

use std::sync::Arc;

use skep_types::container::Event;
use skep_types::object::Task;
use skep_types::standby::Failover;
use skep_types::{NodeId, ServiceId, Time};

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
                new.failovers.iter().filter(|failover| !old.failovers.contains(failover)).map(of).collect()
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
