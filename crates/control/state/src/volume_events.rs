//! Events for the timeline: moves, restores, standbys that take over, and tasks that start without the newest files of a volume.

use std::sync::Arc;

use skep_types::container::Event;
use skep_types::moving::MoveStep;
use skep_types::object::Task;
use skep_types::standby::Failover;
use skep_types::volume_set::VolumeSet;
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

    /// Returns the services in whose timelines the events of a set appear, each with its name and a slot. A set without users has the
    /// name of its first volume.
    fn shown_with(&self, set: &VolumeSet) -> Vec<(ServiceId, String, u64)> {
        let mut users = self.users_of_set(set);
        users.dedup_by_key(|(service, _)| service.id);
        if users.is_empty() {
            return vec![(ServiceId(0), set.volumes.first().cloned().unwrap_or_default(), 0)];
        }
        users.into_iter().map(|(service, slot)| (service.id, service.spec.name.clone(), slot)).collect()
    }

    /// Returns the event for a move or restore that has just ended.
    fn move_event(&self, old: &[&VolumeSet], new: &VolumeSet, time: Time) -> Option<(ServiceId, Event)> {
        let state = new.volume_move.as_ref().filter(|state| state.step.is_final())?;
        if old
            .iter()
            .filter_map(|old| old.volume_move.as_ref())
            .any(|before| (before.id, before.step) == (state.id, state.step))
        {
            return None;
        }
        let users = self.shown_with(new);
        let (service, name, _) = users.iter().find(|(id, ..)| Some(*id) == state.service).or(users.first())?;
        let attributes = [
            ("name", name.clone()),
            ("volumes", state.volumes.join(",")),
            ("from", self.node_name(state.from)),
            ("to", self.node_name(state.to)),
        ];
        let (id, mut event) = event(*service, if state.restore.is_some() { "restore" } else { "move" }, attributes, time);
        if state.step == MoveStep::Cancelled {
            event.action.push_str("_fail");
            let error = state.error.as_deref().unwrap_or("it was cancelled");
            event.attributes.insert("error".to_owned(), error.chars().take(MAX_ERROR).collect());
        }
        let backups = state.restore.iter().flat_map(|restore| &restore.backups);
        event.attributes.extend(backups.map(|backup| backup.time).min().map(|time| ("backup".to_owned(), time.rfc3339())));
        Some((id, event))
    }

    /// Returns the events for a failover that has just happened.
    fn failover_events(&self, old: &[&VolumeSet], new: &VolumeSet, time: Time) -> Vec<(ServiceId, Event)> {
        let is_known = |failover: &Failover| old.iter().flat_map(|old| &old.failovers).any(|known| known.id == failover.id);
        let Some(failover) = new.failovers.last().filter(|last| !is_known(last)) else { return Vec::new() };
        let of = |(service, name, slot): (ServiceId, String, u64)| {
            let attributes = [
                ("name", name),
                ("slot", slot.to_string()),
                ("from", self.node_name(failover.from)),
                ("to", self.node_name(failover.to)),
                ("missing", format!("{}s", failover.lost().as_millis().div_ceil(1000))),
            ];
            event(service, "failover", attributes, time)
        };
        self.shown_with(new).into_iter().map(of).collect()
    }

    /// Returns the events for one of the changes of a transaction that was proposed at `time`.
    pub(crate) fn volume_events(&self, change: &Change, all: &[Change], time: Time) -> Vec<(ServiceId, Event)> {
        match change {
            Change::Set { new: Some(new), .. } => {
                // Volumes take their history along when they change their set.
                let old: Vec<&VolumeSet> = all
                    .iter()
                    .filter_map(|change| if let Change::Set { old, .. } = change { old.as_deref() } else { None })
                    .collect();
                self.failover_events(&old, new, time).into_iter().chain(self.move_event(&old, new, time)).collect()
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
