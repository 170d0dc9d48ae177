//! Converts changes of the tables to Docker's events.

use std::collections::BTreeMap;

use skep_types::Time;
use skep_types::container::Event;
use skep_types::file::StoredFile;
use skep_types::object::{Meta, Node, NodeDescription, Service};
use skep_types::spec::ServiceMode;

use crate::Change;

/// Start of the message of an update that the planner rolls back.
pub const ROLLED_BACK: &str = "update rolled back";

type Attributes = BTreeMap<String, String>;

/// Returns the event for a change in a transaction that was proposed at `time`. `None` if clients do not need to know the change.
#[must_use]
pub fn event_of(c: &Change, time: Time) -> Option<Event> {
    match c {
        Change::Cluster { .. } | Change::Task { .. } | Change::Site { .. } | Change::Set { .. } => None,
        Change::Service { old, new, .. } if new.iter().chain(old).any(|service| service.is_hidden()) => None,
        // Clients never see the certificates of host names.
        Change::File { old, new, .. } if new.iter().chain(old).any(|file| file.is_managed()) => None,
        Change::Node { id, old, new } => {
            if let (Some(old), Some(new)) = (old, new)
                && (old.attached != new.attached || has_other_volumes_only(old, new))
            {
                // Only containers or volumes on this node have changed, not the node itself.
                return None;
            }
            let name = |n: &Node| n.name().to_owned();
            Some(event("node", id, (old.as_deref(), new.as_deref()), |n| (n.meta, name(n)), node, time))
        }
        Change::Service { id, old, new } => {
            if let (Some(old), Some(new)) = (old, new)
                && (old.schedule != new.schedule
                    || old.scale != new.scale
                    || old.rebalance != new.rebalance
                    || old.volume_move != new.volume_move
                    || old.standbys != new.standbys
                    || old.backup != new.backup)
                && (&old.spec, &old.update_status) == (&new.spec, &new.update_status)
            {
                // A run of a job has started or ended, autoscaling has evaluated the load, or tasks or volumes are moved,
                // copied or backed up. The service itself is the same.
                return None;
            }
            let known = |s: &Service| (s.meta, s.spec.name.clone());
            Some(event("service", id, (old.as_deref(), new.as_deref()), known, service, time))
        }
        Change::Network { id, old, new } => {
            let known = |n: &skep_types::object::Network| (n.meta, n.spec.name.clone());
            Some(event("network", id, (old.as_deref(), new.as_deref()), known, |_, _, _| {}, time))
        }
        Change::File { id, old, new } => {
            let kind = new.iter().chain(old).next().map(|f| f.spec.kind.as_str())?;
            let known = |f: &StoredFile| (f.meta, f.spec.name.clone());
            Some(event(kind, id, (old.as_deref(), new.as_deref()), known, |_, _, _| {}, time))
        }
    }
}

/// True if the volumes of a node have changed, and nothing that clients see.
fn has_other_volumes_only(old: &Node, new: &Node) -> bool {
    let visible = |node: &Node| {
        let description = NodeDescription { volumes: None, ..node.description.clone() };
        Node { meta: Meta::default(), volumes: BTreeMap::new(), description, ..node.clone() }
    };
    (old.volumes != new.volumes || old.description.volumes != new.description.volumes) && visible(old) == visible(new)
}

/// Creates the event for a changed object. `differs` adds the attributes of an update.
fn event<T>(
    kind: &str,
    id: &impl ToString,
    (old, new): (Option<&T>, Option<&T>),
    known: impl Fn(&T) -> (Meta, String),
    differs: impl Fn(&T, &T, &mut Attributes),
    removed_at: Time,
) -> Event {
    let (meta, name) = new.or(old).map(known).unwrap_or_default();
    let mut attributes = Attributes::from([("name".to_owned(), name)]);
    let (action, time) = match (old, new) {
        (_, None) => ("remove", removed_at),
        (None, Some(_)) => ("create", meta.created_at),
        (Some(old), Some(new)) => {
            differs(old, new, &mut attributes);
            ("update", meta.updated_at)
        }
    };
    Event { kind: kind.to_owned(), action: action.to_owned(), id: id.to_string(), attributes, time, swarm: true }
}

/// Adds the old and the new value of a field, if they differ.
fn note(a: &mut Attributes, key: &str, old: &str, new: &str) {
    if old != new {
        a.insert(format!("{key}.old"), old.to_owned());
        a.insert(format!("{key}.new"), new.to_owned());
    }
}

fn node(old: &Node, new: &Node, a: &mut Attributes) {
    note(a, "availability", old.spec.availability.as_str(), new.spec.availability.as_str());
    note(a, "role", old.role_name(), new.role_name());
    note(a, "state", old.state.as_str(), new.state.as_str());
    note(a, "disk", old.description.disk().as_str(), new.description.disk().as_str());
    let network = |node: &Node| if node.underlay.is_cut_off { "cut-off" } else { "ok" };
    note(a, "network", network(old), network(new));
}

fn service(old: &Service, new: &Service, a: &mut Attributes) {
    note(a, "image", &old.spec.task.container.image, &new.spec.task.container.image);
    if let (ServiceMode::Replicated { replicas: before }, ServiceMode::Replicated { replicas: now }) =
        (&old.spec.mode, &new.spec.mode)
    {
        note(a, "replicas", &before.to_string(), &now.to_string());
    }
    // Autoscaling gives the measurement that has caused the change.
    let last = |s: &Service| s.scale.as_ref().and_then(|scale| scale.changes.last().cloned());
    if let Some(change) = last(new).filter(|change| last(old).as_ref() != Some(change)) {
        a.insert("cause".to_owned(), change.cause);
    }
    // The planner names the failure in its message. A user who requests a rollback knows about it.
    let failure =
        |s: &Service| s.update_status.as_ref().filter(|u| u.message.starts_with(ROLLED_BACK)).map(|u| u.message.clone());
    if let Some(message) = failure(new).filter(|message| failure(old).as_ref() != Some(message)) {
        a.insert("rollback".to_owned(), message);
    }
    let state = |s: &Service| s.update_status.as_ref().map(|u| u.state.as_str());
    match (state(old), state(new)) {
        (None, Some(now)) => _ = a.insert("updatestate.new".to_owned(), now.to_owned()),
        (Some(before), Some(now)) => note(a, "updatestate", before, now),
        (_, None) => {}
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use skep_types::object::{NodeState, UpdateState, UpdateStatus};
    use skep_types::spec::{Availability, Role, ServiceSpec};
    use skep_types::{NodeId, ServiceId};
    use std::sync::Arc;

    fn text(c: &Change) -> String {
        let e = event_of(c, Time(9)).unwrap();
        let all: Vec<String> = e.attributes.iter().map(|(k, v)| format!("{k}={v}")).collect();
        format!("{} {} {} {}", e.time.0, e.kind, e.action, all.join(", "))
    }

    #[test]
    fn node_update_event_contains_changed_fields() {
        let mut old = Node::new(NodeId(1), Role::Worker, Availability::Active);
        old.description.hostname = "one".into();
        old.meta.updated_at = Time(4);
        let mut new = old.clone();
        new.spec.availability = Availability::Drain;
        new.state = NodeState::Ready;
        let id = old.id;
        let change = |old, new| Change::Node { id, old, new };
        let (old, new) = (Arc::new(old), Arc::new(new));
        assert_eq!(text(&change(None, Some(old.clone()))), "0 node create name=one");
        let all = "availability.new=drain, availability.old=active, name=one, state.new=ready, state.old=unknown";
        assert_eq!(text(&change(Some(old.clone()), Some(new))), format!("4 node update {all}"));
        assert_eq!(text(&change(Some(old), None)), "9 node remove name=one");
    }

    #[test]
    fn service_update_event_contains_image_replicas_and_state() {
        let spec = ServiceSpec { name: "web".into(), mode: ServiceMode::Replicated { replicas: 2 }, ..ServiceSpec::default() };
        let old = Service::new(ServiceId(1), spec, Time(1));
        let mut new = old.clone();
        new.spec.mode = ServiceMode::Replicated { replicas: 3 };
        new.spec.task.container.image = "b".into();
        let status = |state| UpdateStatus { state, started_at: Time(1), completed_at: None, message: String::new(), slots: 0 };
        new.update_status = Some(status(UpdateState::RollbackStarted));
        let mut done = new.clone();
        done.update_status = Some(status(UpdateState::RollbackCompleted));
        let change = |old: &Service, new: &Service| {
            text(&Change::Service { id: ServiceId(1), old: Some(Arc::new(old.clone())), new: Some(Arc::new(new.clone())) })
        };
        let all = "image.new=b, image.old=, name=web, replicas.new=3, replicas.old=2, updatestate.new=rollback_started";
        assert_eq!(change(&old, &new), format!("0 service update {all}"));
        let all = "name=web, updatestate.new=rollback_completed, updatestate.old=rollback_started";
        assert_eq!(change(&new, &done), format!("0 service update {all}"));
    }
}
