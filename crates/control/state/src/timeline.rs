//! The timeline of the swarm: the latest changes of services, stacks and nodes, and the latest failures of tasks. Each manager derives it from the
//! transactions, so it needs no entries in the log, and every manager has it.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use skep_types::ServiceId;
use skep_types::container::Event;
use skep_types::object::{Task, TaskState};

use crate::backup_events::backup_events;
use crate::events::event_of;
use crate::stack_events::key_events;
use crate::{Change, Store, Transaction};

/// Max changes that are kept: several weeks of a busy swarm. An event takes about 250 bytes.
const MAX_CHANGES: usize = 1000;
/// Max failures that are kept. They have their own limit, so that they never displace changes.
const MAX_FAILURES: usize = 1000;
/// Max failures of one service. A service that crashes all the time must not displace the failures of others.
const MAX_OF_SERVICE: usize = 20;
/// Max length of an error in characters.
pub(crate) const MAX_ERROR: usize = 300;

/// Index of the transaction, and the number of the event in it.
type Position = (u64, u32);

/// An event and its position.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecordedEvent {
    index: u64,
    number: u32,
    /// The service, if a task has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    failed: Option<ServiceId>,
    pub(crate) event: Event,
}

/// The latest events. Clones share their data.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Timeline {
    changes: OrdMap<Position, Arc<RecordedEvent>>,
    failures: OrdMap<Position, Arc<RecordedEvent>>,
    /// The failures by service.
    by_service: OrdSet<(ServiceId, Position)>,
}

impl Timeline {
    /// Returns the events after a transaction, oldest first.
    pub(crate) fn since(&self, index: u64) -> Vec<Arc<RecordedEvent>> {
        let after = (index.saturating_add(1), 0)..;
        let all = self.changes.range(after.clone()).chain(self.failures.range(after));
        let mut found: Vec<_> = all.map(|(_, event)| event.clone()).collect();
        found.sort_unstable_by_key(|event| (event.index, event.number));
        found
    }

    fn add(&mut self, event: Arc<RecordedEvent>) {
        let position = (event.index, event.number);
        let Some(service) = event.failed else {
            self.changes.insert(position, event);
            if self.changes.len() > MAX_CHANGES
                && let Some(oldest) = self.changes.keys().next().copied()
            {
                self.changes.remove(&oldest);
            }
            return;
        };
        self.failures.insert(position, event);
        self.by_service.insert((service, position));
        let own = || self.by_service.range((service, (0, 0))..=(service, (u64::MAX, u32::MAX)));
        let oldest = if own().count() > MAX_OF_SERVICE {
            own().next().map(|(_, position)| *position)
        } else if self.failures.len() > MAX_FAILURES {
            self.failures.keys().next().copied()
        } else {
            None
        };
        if let Some(oldest) = oldest
            && let Some(service) = self.failures.remove(&oldest).and_then(|event| event.failed)
        {
            self.by_service.remove(&(service, oldest));
        }
    }
}

impl FromIterator<Arc<RecordedEvent>> for Timeline {
    fn from_iter<I: IntoIterator<Item = Arc<RecordedEvent>>>(events: I) -> Self {
        let mut timeline = Self::default();
        events.into_iter().for_each(|event| timeline.add(event));
        timeline
    }
}

impl Store {
    /// Returns the timeline after a transaction, oldest event first.
    #[must_use]
    pub fn timeline(&self, after: u64) -> Vec<Event> {
        self.timeline.since(after).iter().map(|recorded| recorded.event.clone()).collect()
    }

    /// Adds the changes of a transaction to the timeline, followed by the events of the deploys that it has `ended`.
    pub(crate) fn record(&mut self, index: u64, changes: &[Change], transaction: &Transaction, ended: Vec<Event>) {
        let mut number = 0;
        for change in changes {
            let (failed, mut event) = match change {
                Change::Task { old, new: Some(task), .. } if has_failed(old.as_deref(), task) => {
                    (Some(task.service), self.failure(task, transaction))
                }
                _ if is_significant(change) => match event_of(change, transaction.time) {
                    Some(event) => (None, event),
                    None => continue,
                },
                _ => continue,
            };
            if failed.is_none() && !transaction.client.is_empty() {
                event.attributes.insert("client".to_owned(), transaction.client.clone());
            }
            self.timeline.add(Arc::new(RecordedEvent { index, number, failed, event }));
            number += 1;
        }
        let of =
            |change| [backup_events(change, transaction.time), self.volume_events(change, changes, transaction.time)].concat();
        let of_volumes: Vec<_> = changes.iter().flat_map(of).map(|(service, event)| (Some(service), event)).collect();
        let keys = changes.iter().flat_map(|change| match change {
            Change::Cluster { old: Some(old), new } => {
                key_events(&old.stack_keys, &new.stack_keys, &transaction.client, transaction.time)
            }
            _ => Vec::new(),
        });
        for (failed, event) in of_volumes.into_iter().chain(keys.chain(ended).map(|event| (None, event))) {
            self.timeline.add(Arc::new(RecordedEvent { index, number, failed, event }));
            number += 1;
        }
    }

    /// Creates the event for a task that has failed.
    fn failure(&self, task: &Task, transaction: &Transaction) -> Event {
        let mut attributes =
            BTreeMap::from([("name".to_owned(), task.name()), ("service".to_owned(), task.service_name.to_string())]);
        if let Some(node) = task.node.and_then(|id| self.nodes.get(&id)) {
            attributes.insert("node".to_owned(), node.name().to_owned());
        }
        if let Some(container) = task.status.container.as_ref().filter(|container| container.exit_code != 0) {
            attributes.insert("exitCode".to_owned(), container.exit_code.to_string());
        }
        let error = task.status.err.as_deref().unwrap_or(&task.status.message);
        attributes.insert("error".to_owned(), error.chars().take(MAX_ERROR).collect());
        let action = if task.status.state == TaskState::Rejected { "reject" } else { "fail" };
        let (kind, id) = ("task".to_owned(), task.id.to_string());
        Event { kind, action: action.to_owned(), id, attributes, time: transaction.time, swarm: true }
    }
}

/// True if a task has just failed although it should be running.
fn has_failed(old: Option<&Task>, new: &Task) -> bool {
    let is_failure = |task: &Task| matches!(task.status.state, TaskState::Failed | TaskState::Rejected);
    is_failure(new) && new.is_desired() && !new.is_container() && !old.is_some_and(is_failure)
}

/// True for changes that explain the state of the swarm to a user. The managers write objects more often.
fn is_significant(change: &Change) -> bool {
    match change {
        // A new node has no name yet. It gets one when it is ready for the first time.
        Change::Node { old: Some(old), new: Some(new), .. } => {
            (old.state, old.role_name(), old.spec.availability, old.description.disk().as_str())
                != (new.state, new.role_name(), new.spec.availability, new.description.disk().as_str())
                || old.underlay.is_cut_off != new.underlay.is_cut_off
        }
        Change::Node { new, .. } => new.is_none(),
        Change::Service { old: Some(old), new: Some(new), .. } => {
            let update = |service: &skep_types::object::Service| service.update_status.as_ref().map(|update| update.state);
            update(old) != update(new) || old.spec != new.spec
        }
        Change::Service { .. } => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use skep_types::moving::{MoveStep, VolumeMove};
    use skep_types::object::{Node, NodeState, Service};
    use skep_types::restore::Restore;
    use skep_types::spec::{Availability, Role, ServiceMode, ServiceSpec};
    use skep_types::volume_set::VolumeSet;
    use skep_types::{MoveId, NodeId, TaskId, Time};

    use super::*;
    use crate::{Dump, Op};

    fn write(store: &mut Store, client: &str, ops: Vec<Op>) {
        let index = store.applied() + 1;
        let time = Time(i64::try_from(index).unwrap());
        store.apply(index, &Transaction { client: client.into(), ..Transaction::new(time, vec![], ops) }).unwrap();
    }

    fn node(state: NodeState) -> Op {
        let mut node = Node::new(NodeId(1), Role::Worker, Availability::Active);
        node.description.hostname = "w1".into();
        Op::PutNode(Box::new(Node { state, ..node }))
    }

    fn service(id: u128, replicas: u64) -> Op {
        let spec = ServiceSpec { name: format!("s{id}"), mode: ServiceMode::Replicated { replicas }, ..ServiceSpec::default() };
        Op::PutService(Box::new(Service::new(ServiceId(id), spec, Time(1))))
    }

    fn failure(store: &mut Store, service: u128) {
        let id = TaskId(u128::from(store.applied()) + 1);
        let mut task = Task { node: Some(NodeId(1)), slot: 2, ..Task::new(id, ServiceId(service), &format!("s{service}")) };
        write(store, "", vec![Op::PutTask(Box::new(task.clone()))]);
        (task.status.state, task.status.err) = (TaskState::Failed, Some("exit 3".into()));
        write(store, "", vec![Op::PutTask(Box::new(task.clone()))]);
        // The planner stops a task after its failure, which is no second failure.
        task.desired = TaskState::Shutdown;
        write(store, "", vec![Op::PutTask(Box::new(task))]);
    }

    fn lines(store: &Store) -> Vec<String> {
        let line = |event: Event| {
            let all: Vec<String> = event.attributes.iter().map(|(key, value)| format!("{key}={value}")).collect();
            format!("{} {} {} {}", event.time.0, event.kind, event.action, all.join(" "))
        };
        store.timeline(0).into_iter().map(line).collect()
    }

    #[test]
    fn deploys_failures_and_lost_nodes_are_recorded() {
        let mut store = Store::default();
        write(&mut store, "", vec![node(NodeState::Ready)]);
        write(&mut store, "ann@m1", vec![service(7, 1)]);
        write(&mut store, "", vec![service(7, 1), node(NodeState::Ready)]);
        write(&mut store, "ann@m1", vec![service(7, 2)]);
        failure(&mut store, 7);
        write(&mut store, "", vec![node(NodeState::Down)]);
        write(&mut store, "", vec![Op::DeleteService(ServiceId(7))]);
        let expected = [
            "2 service create client=ann@m1 name=s7",
            "4 service update client=ann@m1 name=s7 replicas.new=2 replicas.old=1",
            "6 task fail error=exit 3 name=s7.2 node=w1 service=s7",
            "8 node update name=w1 state.new=down state.old=ready",
            "9 service remove name=s7",
        ];
        assert_eq!(lines(&store), expected);
        assert_eq!(store.timeline(6).len(), 2);
        let copy = Store::restore(Dump::read(&mut &*store.dump().to_vec().unwrap()).unwrap()).unwrap();
        assert!(copy.is_same(&store) && lines(&copy) == expected);
    }

    #[test]
    fn node_that_is_cut_off_is_recorded() {
        let mut store = Store::default();
        write(&mut store, "", vec![node(NodeState::Ready)]);
        let mut cut = Node::clone(store.node(NodeId(1)).unwrap());
        cut.underlay.is_cut_off = true;
        write(&mut store, "", vec![Op::PutNode(Box::new(cut))]);
        assert_eq!(lines(&store), ["2 node update name=w1 network.new=cut-off network.old=ok"]);
    }

    #[test]
    fn failures_of_one_service_displace_nothing_else() {
        let mut store = Store::default();
        write(&mut store, "", vec![service(1, 1)]);
        failure(&mut store, 2);
        for _ in 0..MAX_FAILURES + 10 {
            failure(&mut store, 1);
        }
        let count = |store: &Store, text: &str| lines(store).iter().filter(|line| line.contains(text)).count();
        assert_eq!(["service create", "service=s1", "service=s2"].map(|text| count(&store, text)), [1, MAX_OF_SERVICE, 1]);
        for id in 3..MAX_FAILURES as u128 + 13 {
            failure(&mut store, id);
        }
        assert_eq!((count(&store, "service create"), count(&store, "task fail")), (1, MAX_FAILURES));
        assert_eq!(store.timeline.by_service.len(), MAX_FAILURES);
        for replicas in 2..MAX_CHANGES as u64 + 20 {
            write(&mut store, "", vec![service(1, replicas)]);
        }
        assert_eq!((count(&store, "service update"), count(&store, "task fail")), (MAX_CHANGES, MAX_FAILURES));
    }

    #[test]
    fn end_of_each_move_and_restore_is_recorded_once() {
        let mut store = Store::default();
        write(&mut store, "", vec![node(NodeState::Ready), service(7, 1)]);
        let restore = Box::new(Restore { source: None, backups: Vec::new(), may_be_installed: false });
        let states = [
            (1, MoveStep::Copying, None, false),
            (1, MoveStep::Done, None, false),
            (1, MoveStep::Done, None, true),
            (2, MoveStep::Cancelled, Some(restore.clone()), false),
            (3, MoveStep::Done, Some(restore), false),
        ];
        for (id, step, restore, is_confirmed) in states {
            let user = Some((ServiceId(7), 1));
            let state = VolumeMove::new(MoveId(id), vec!["a".into(), "b".into()], user, (NodeId(1), NodeId(1)), Time(1));
            let volume_move = Some(VolumeMove { step, restore, is_confirmed, error: Some("full".into()), ..state });
            write(&mut store, "", vec![Op::PutSet(Box::new(VolumeSet { slot: user, volume_move, ..VolumeSet::default() }))]);
        }
        let expected = [
            "3 service move from=w1 name=s7 to=w1 volumes=a,b",
            "5 service restore_fail error=full from=w1 name=s7 to=w1 volumes=a,b",
            "6 service restore from=w1 name=s7 to=w1 volumes=a,b",
        ];
        assert_eq!(lines(&store)[1..], expected);
    }
}
