//! The tables as raft's state machine. The result of `apply` depends only on the log.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use skep_plan::Dirty;
use skep_raft::{SnapshotFn, StateMachine};
use skep_state::{Change, Dump, ObjectKey, Rejection, Store, Transaction};
use skep_types::object::{Service, Version};
use skep_types::spec::{ServiceMode, ServiceSpec};
use skep_types::sync::lock;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::Observer;
use crate::events::EventPublisher;
use crate::topics::Topics;

/// If more objects than this need planning, planning everything is cheaper.
const MAX_DIRTY: usize = 10_000;
/// The limit grows by this number for each node, because planning everything then costs more, too.
const DIRTY_PER_NODE: usize = 20;
/// A larger transaction is applied to a copy of the tables. Otherwise, all their readers would block for milliseconds.
const MAX_OPS_IN_PLACE: usize = 64;

/// The result of applying a log entry.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum AppliedEntry {
    Done,
    Refused(Rejection),
    Unreadable(String),
}

/// Number of changes that are kept for slow watchers. A watcher that is further behind restarts from a snapshot.
const RING_CHANGES: usize = 20_000;
/// Max age of these changes. They hold former versions of objects, which would take tens of megabytes even in a small swarm.
const RING_AGE: Duration = Duration::from_secs(300);

/// The most recent changes, oldest first, each with the index and the time of its transaction.
#[derive(Debug, Default)]
struct RecentChanges {
    transactions: VecDeque<(u64, Instant, Arc<Vec<Change>>)>,
    changes: usize,
    /// Changes up to this index have been dropped.
    forgotten: u64,
}

impl RecentChanges {
    fn push(&mut self, index: u64, changes: Vec<Change>) {
        self.changes += changes.len();
        self.transactions.push_back((index, Instant::now(), Arc::new(changes)));
        while (self.changes > RING_CHANGES || self.transactions.front().is_some_and(|(_, at, _)| at.elapsed() > RING_AGE))
            && let Some((index, _, old)) = self.transactions.pop_front()
        {
            self.changes -= old.len();
            self.forgotten = index;
        }
    }

    /// Returns the kept transactions after this index.
    fn after(&self, index: u64) -> Vec<Arc<Vec<Change>>> {
        let from = self.transactions.partition_point(|(own, ..)| *own <= index);
        self.transactions.range(from..).map(|(.., changes)| changes.clone()).collect()
    }

    fn clear(&mut self, index: u64) {
        *self = Self { forgotten: index, ..Self::default() };
    }
}

/// Changes since a watcher's last call.
pub enum TableUpdate {
    /// The changes, grouped by transaction.
    Changes(Vec<Arc<Vec<Change>>>),
    /// The watcher was too far behind, or the tables were replaced by a snapshot, so any object may have changed.
    Restart,
}

/// Follows the tables. Returns every change once and in order, or [`TableUpdate::Restart`].
pub struct Watcher {
    seen: u64,
    changed: watch::Receiver<u64>,
}

impl Watcher {
    /// Waits for a change.
    pub async fn changed(&mut self) {
        // The sender lives as long as the manager, so without it there are no more changes.
        if self.changed.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Returns the changes since the last call, and the tables including all of them.
    pub fn take(&mut self, tables: &Tables) -> (TableUpdate, Arc<Store>) {
        self.changed.mark_unchanged();
        let store = lock(&tables.store);
        let ring = lock(&tables.ring);
        let news = if self.seen < ring.forgotten { TableUpdate::Restart } else { TableUpdate::Changes(ring.after(self.seen)) };
        self.seen = store.applied();
        (news, store.clone())
    }
}

/// The tables and their subscribers. Public for benchmarks.
pub struct Tables {
    /// Shared with all readers. The next change copies shared data at most once, regardless of the number of readers.
    store: Mutex<Arc<Store>>,
    /// Only changed while `store` is locked.
    ring: Mutex<RecentChanges>,
    changed: watch::Sender<u64>,
    observer: Option<Arc<dyn Observer>>,
    publisher: Option<EventPublisher>,
    dirty: Mutex<Dirty>,
    pub(crate) planner: Notify,
    pub(crate) topics: Topics,
}

/// Whether no user has changed the spec of a service in between. Load changes the number of tasks at any time, but never from or to 0.
fn is_same_request(old: &Service, new: &Service) -> bool {
    match (&old.spec.mode, &new.spec.mode) {
        (ServiceMode::Replicated { replicas: 1.. }, ServiceMode::Replicated { replicas: 1.. }) if new.scale.is_some() => {
            ServiceSpec { mode: old.spec.mode.clone(), ..new.spec.clone() } == old.spec
        }
        _ => old.spec == new.spec,
    }
}

/// Whether `changes` contain all changes of an object after `version`, and none of them changes its spec.
fn only_state_changed<'a>(changes: impl Iterator<Item = &'a Change>, key: ObjectKey, version: Version) -> bool {
    // Returns the object's version until then, if its spec is the same afterwards.
    let before = |change: &Change| match (key, change) {
        (ObjectKey::Cluster, Change::Cluster { old: Some(old), new }) => {
            Some((old.spec == new.spec).then_some(old.meta.version))
        }
        (ObjectKey::Node(id), Change::Node { id: changed, old, new }) if id == *changed => {
            Some(old.as_ref().zip(new.as_ref()).filter(|(old, new)| old.spec == new.spec).map(|(old, _)| old.meta.version))
        }
        (ObjectKey::Service(id), Change::Service { id: changed, old, new }) if id == *changed => {
            Some(old.as_ref().zip(new.as_ref()).filter(|(old, new)| is_same_request(old, new)).map(|(old, _)| old.meta.version))
        }
        _ => None,
    };
    let mut versions = changes.filter_map(before);
    versions.next() == Some(Some(version)) && versions.all(|version| version.is_some())
}

impl Default for Tables {
    fn default() -> Self {
        Self::new(None, None)
    }
}

impl Tables {
    pub(crate) fn new(observer: Option<Arc<dyn Observer>>, publisher: Option<EventPublisher>) -> Self {
        Self {
            observer,
            publisher,
            store: Mutex::default(),
            ring: Mutex::default(),
            changed: watch::channel(0).0,
            dirty: Mutex::new(Dirty::all()),
            planner: Notify::new(),
            topics: Topics::default(),
        }
    }

    /// Returns a snapshot of the tables.
    pub(crate) fn snapshot(&self) -> Arc<Store> {
        lock(&self.store).clone()
    }

    /// The index of the last applied log entry.
    pub(crate) fn applied(&self) -> u64 {
        lock(&self.store).applied()
    }

    /// Notifies of every change of the tables.
    pub(crate) fn watch(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// Follows the tables from now on.
    #[must_use]
    pub fn follow(&self) -> Watcher {
        let changed = self.changed.subscribe();
        Watcher { seen: lock(&self.store).applied(), changed }
    }

    /// Returns all changes after the log entry `index`, and the tables including them.
    pub(crate) fn changes_since(&self, index: u64) -> (TableUpdate, Arc<Store>) {
        let mut watcher = Watcher { seen: index, changed: self.changed.subscribe() };
        let (update, store) = watcher.take(self);
        // The caller has followed another manager that is ahead of this one.
        if index > store.applied() { (TableUpdate::Restart, store) } else { (update, store) }
    }

    /// Whether an operator may replace an object that has changed since it was read with `version`. The managers also write the state of
    /// an object, such as the progress of an update. Only a changed spec must not be overwritten.
    pub(crate) fn has_same_spec(&self, key: ObjectKey, version: Version) -> bool {
        // The version may be older than all kept changes. It is enough that the first of them replaces it.
        let recent = lock(&self.ring).after(version.0);
        only_state_changed(recent.iter().flat_map(|all| all.iter()), key, version)
    }

    /// Waits until the entry at `index` is applied on this manager.
    pub(crate) async fn reached(&self, index: u64) {
        let mut changed = self.changed.subscribe();
        // The sender lives as long as `self`.
        let _ = changed.wait_for(|applied| *applied >= index).await;
    }

    /// Takes the objects that need planning.
    pub(crate) fn take_dirty(&self) -> Dirty {
        std::mem::take(&mut *lock(&self.dirty))
    }

    /// Marks more objects for planning.
    pub(crate) fn more_dirty(&self, more: Dirty) {
        lock(&self.dirty).merge(more);
    }

    /// Marks everything for planning.
    pub(crate) fn all_dirty(&self) {
        *lock(&self.dirty) = Dirty::all();
        self.planner.notify_one();
    }
}

impl StateMachine for Tables {
    fn apply(&self, index: u64, bytes: &[u8]) -> Vec<u8> {
        let transaction = match &self.observer {
            Some(observer) => observer.decode(index, bytes),
            None => Transaction::decode(bytes).map(Arc::new),
        };
        let applied = match transaction {
            Err(e) => AppliedEntry::Unreadable(e.to_string()),
            Ok(t) => {
                // Declared before the lock, so that the previous tables are freed after its release.
                let mut copy = (t.ops.len() > MAX_OPS_IN_PLACE).then(|| Tables::snapshot(self));
                let outcome = copy.as_mut().map(|copy| Arc::make_mut(copy).apply(index, &t));
                let mut store = lock(&self.store);
                if let Some(copy) = &mut copy {
                    std::mem::swap(&mut *store, copy);
                }
                let outcome = outcome.unwrap_or_else(|| Arc::make_mut(&mut store).apply(index, &t));
                if let Some(o) = &self.observer {
                    o.applied(index, bytes, &t, outcome.as_deref(), &store);
                }
                match outcome {
                    Err(e) => AppliedEntry::Refused(e),
                    Ok(changes) => {
                        let mut d = lock(&self.dirty);
                        changes.iter().for_each(|c| d.note(c));
                        let nodes = if d.all { 0 } else { store.node_counts().1 };
                        if d.len() > MAX_DIRTY + DIRTY_PER_NODE * nodes {
                            *d = Dirty::all();
                        }
                        if !d.is_empty() {
                            self.planner.notify_one();
                        }
                        drop(d);
                        self.topics.publish(&t);
                        if let Some(publisher) = &self.publisher {
                            publisher.publish(&changes, t.time);
                        }
                        if !changes.is_empty() {
                            lock(&self.ring).push(index, changes);
                        }
                        AppliedEntry::Done
                    }
                }
            }
        };
        self.changed.send_replace(index);
        // Serializing this small enum cannot fail. An empty answer would be reported as unreadable.
        skep_msgpack::to_vec(&applied).unwrap_or_default()
    }

    fn snapshot(&self) -> SnapshotFn {
        let store = Tables::snapshot(self);
        Box::new(move |out| store.dump().write(out))
    }

    fn restore(&self, bytes: &mut dyn std::io::Read) -> Result<(), String> {
        let dump = Dump::read(bytes).map_err(|e| e.to_string())?;
        let store = Store::restore(dump).map_err(|e| e.to_string())?;
        let index = store.applied();
        let mut current = lock(&self.store);
        *current = Arc::new(store);
        if let Some(o) = &self.observer {
            o.restored(&current);
        }
        lock(&self.ring).clear(index);
        drop(current);
        self.changed.send_replace(index);
        self.topics.publish_all();
        self.all_dirty();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use skep_state::Op;
    use skep_types::attach::HeldAddresses;
    use skep_types::object::{Meta, Node, NodeDescription, NodeState, Service};
    use skep_types::spec::*;
    use skep_types::{NodeId, ServiceId, Time};

    /// All types in the log and in snapshots must survive serialization.
    #[test]
    fn snapshot_restores_all_objects() {
        let node = Node {
            id: NodeId(u128::MAX),
            meta: Meta::default(),
            spec: NodeSpec::default(),
            role: Role::Manager,
            description: NodeDescription::default(),
            state: NodeState::Ready,
            message: "m".into(),
            addr: Some("10.1.2.3".parse().unwrap()),
            ingress_addr: None,
            manager: None,
            retired_raft_id: 0,
            renew: false,
            attached: HeldAddresses::default(),
            state_since: Time::default(),
            busy: true,
            replace_at: Some(Time(7)),
            backups: Default::default(),
            underlay: Default::default(),
            volumes: Default::default(),
        };
        let update = UpdateConfig { max_failure_ratio: 0.25, ..UpdateConfig::default() };
        let spec = ServiceSpec {
            name: "web".into(),
            labels: [("a".to_owned(), "b".to_owned())].into(),
            mode: ServiceMode::Replicated { replicas: 3 },
            task: TaskSpec { restart: Some(RestartPolicy::default()), ..TaskSpec::default() },
            update: Some(update),
            ..ServiceSpec::default()
        };
        let service =
            Service { previous_spec: Some(Box::new(spec.clone())), revision: 2, ..Service::new(ServiceId(9), spec, Time(5)) };
        let ops = vec![Op::PutNode(Box::new(node)), Op::PutService(Box::new(service))];
        let bytes = skep_msgpack::to_vec(&Transaction::new(Time(5), vec![], ops)).unwrap();
        let a = Tables::new(None, None);
        let answer: AppliedEntry = skep_msgpack::from_slice(&a.apply(7, &bytes)).unwrap();
        assert!(matches!(answer, AppliedEntry::Done));
        let b = Tables::new(None, None);
        let mut bytes = Vec::new();
        StateMachine::snapshot(&a)(&mut bytes).unwrap();
        b.restore(&mut &bytes[..]).unwrap();
        let (a, b) = (Tables::snapshot(&a), Tables::snapshot(&b));
        assert_eq!(a.applied(), b.applied());
        assert_eq!(a.nodes().collect::<Vec<_>>(), b.nodes().collect::<Vec<_>>());
        assert_eq!(a.services().collect::<Vec<_>>(), b.services().collect::<Vec<_>>());
        assert!(b.service_by_name("web").is_some());
        assert!(Tables::new(None, None).restore(&mut &b"nonsense"[..]).is_err());
        let answer: AppliedEntry = skep_msgpack::from_slice(&Tables::new(None, None).apply(1, b"nonsense")).unwrap();
        assert!(matches!(answer, AppliedEntry::Unreadable(_)));
    }

    #[test]
    fn only_changes_of_a_spec_conflict_with_an_update() {
        let tables = Tables::default();
        let spec = ServiceSpec { name: "web".into(), mode: ServiceMode::Global, ..ServiceSpec::default() };
        let service = Service::new(ServiceId(1), spec, Time(1));
        let key = ObjectKey::Service(service.id);
        let write = |index, service: &Service| {
            let t = Transaction::new(Time(1), vec![], vec![Op::PutService(Box::new(service.clone()))]);
            let _ = tables.apply(index, &skep_msgpack::to_vec(&t).unwrap());
        };
        write(5, &service);
        assert!(!tables.has_same_spec(key, Version(4)), "the service did not exist");
        write(6, &Service { revision: 2, ..service.clone() });
        write(7, &Service { revision: 3, ..service.clone() });
        for (read, expected) in [(4, false), (5, true), (6, true)] {
            assert_eq!(tables.has_same_spec(key, Version(read)), expected, "{read}");
        }
        let mut changed = service.clone();
        changed.spec.task.force_update = 1;
        write(8, &changed);
        write(9, &service);
        for (read, expected) in [(5, false), (7, false), (8, false)] {
            assert_eq!(tables.has_same_spec(key, Version(read)), expected, "{read}");
        }
        // Too many other changes since then.
        lock(&tables.ring).clear(9);
        write(10, &service);
        assert!(!tables.has_same_spec(key, Version(8)) && tables.has_same_spec(key, Version(9)));
    }

    #[tokio::test(start_paused = true)]
    async fn old_changes_are_dropped() {
        let mut ring = RecentChanges::default();
        for index in 1..=4 {
            ring.push(index, Vec::new());
            tokio::time::advance(RING_AGE * 2 / 3).await;
        }
        assert_eq!((ring.forgotten, ring.after(0).len()), (2, 2));
    }
}
