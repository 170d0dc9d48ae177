//! The working copy of the tables for one plan, in which later steps see earlier decisions. Never proposes an unchanged
//! object.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use skep_state::{NodeTag, ObjectKey, Op, Rejection, Store, Transaction};
use skep_types::object::{Network, Service, SlotKey, Task};
use skep_types::spec::TaskSpec;
use skep_types::{Ipv4Net, NetworkId, NodeId, ServiceId, TaskId, Time};

use crate::{Dirty, Due, Plan};
use crate::{drain, weight};

/// Estimated size limit of one plan, which keeps the transaction below the log's limit of 1.5 MiB. The remaining work
/// is planned immediately afterwards.
const MAX_BYTES: usize = 1 << 20;
/// Minimum share of a service in bytes, enough for a few hundred tasks. Smaller shares would be wasteful, because
/// planning a service again scans all of its tasks. One plan therefore serves at least four large services.
const MIN_SHARE: usize = 256 << 10;

pub(crate) struct Draft<'a> {
    before: &'a Store,
    /// The tables including all decisions of this plan.
    pub(crate) tables: Store,
    pub(crate) now: Time,
    ids: &'a mut dyn FnMut() -> u128,
    /// The last 64 bits of the ids of all tasks created by this plan: see [`TaskId`].
    id_suffix: Option<u64>,
    written: BTreeSet<ObjectKey>,
    /// Objects that a decision depends on without changing them.
    depends_on: BTreeSet<ObjectKey>,
    revisions: Vec<Op>,
    due: Vec<(Time, Due)>,
    /// Estimated size of the transaction in bytes.
    bytes: usize,
    /// Value of `bytes` at which the current service has used up its share.
    share: usize,
    /// Work that did not fit into this plan.
    pub(crate) rest: Dirty,
    /// For each network, the address to continue the search from. All addresses searched before it are in use.
    cursors: BTreeMap<NetworkId, Ipv4Addr>,
    /// Services that may have tasks to move away from nodes drained with `skep.drain=update`.
    pub(crate) moving: BTreeSet<ServiceId>,
    /// Planned slots in which several tasks should be running.
    pub(crate) overlapping: BTreeSet<(ServiceId, SlotKey)>,
    /// Nodes drained with `skep.drain=update`; computed on first use.
    drained_in_order: Option<Vec<NodeId>>,
}

impl<'a> Draft<'a> {
    pub(crate) fn new(before: &'a Store, now: Time, ids: &'a mut dyn FnMut() -> u128) -> Self {
        Self {
            before,
            tables: before.draft(),
            now,
            ids,
            id_suffix: None,
            written: BTreeSet::new(),
            depends_on: BTreeSet::new(),
            revisions: Vec::new(),
            due: Vec::new(),
            bytes: 0,
            share: MAX_BYTES,
            rest: Dirty::default(),
            cursors: BTreeMap::new(),
            moving: BTreeSet::new(),
            overlapping: BTreeSet::new(),
            drained_in_order: None,
        }
    }

    /// True if the plan, or the share of the current service, is full.
    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= self.share.min(MAX_BYTES)
    }

    /// Starts the share of the next service. The remaining space is divided evenly among `count` services.
    pub(crate) fn begin_share(&mut self, count: usize) {
        self.share = self.bytes + (MAX_BYTES.saturating_sub(self.bytes) / count.max(1)).max(MIN_SHARE);
    }

    /// Ends the current share early, so that failed tasks are replaced while large services fill one plan after the other.
    pub(crate) fn leave_room(&mut self) {
        self.share = self.share.min(MAX_BYTES - MAX_BYTES / 8);
    }

    /// Removes the limit of the current share. Only the limit of the whole plan remains.
    pub(crate) fn end_shares(&mut self) {
        self.share = MAX_BYTES;
    }

    /// True if the plan already writes this task, so that changing it again adds no bytes.
    pub(crate) fn writes_task(&self, t: TaskId) -> bool {
        self.written.contains(&ObjectKey::Task(t))
    }

    /// True if the plan has room for a change of this task. Otherwise, the next plan continues with its service.
    pub(crate) fn takes(&mut self, task: &Task) -> bool {
        let has_room = !self.is_full() || self.writes_task(task.id);
        if !has_room {
            self.rest.services.insert(task.service);
        }
        has_room
    }

    /// Allocates the lowest free address of a network.
    pub(crate) fn address(&mut self, n: &Network) -> Option<Ipv4Net> {
        let found = self.tables.free_address(n, self.cursors.get(&n.id).copied())?;
        self.cursors.insert(n.id, found.addr);
        Some(found)
    }

    /// Nodes drained with `skep.drain=update`. No step of a plan changes this list.
    pub(crate) fn nodes_drained_in_order(&mut self) -> Vec<NodeId> {
        self.drained_in_order
            .get_or_insert_with(|| drain::nodes_drained_in_order(self.tables.nodes_with(NodeTag::Drained)))
            .clone()
    }

    /// Creates the id of a new task: 64 random bits followed by 64 bits shared by all tasks of this plan.
    pub(crate) fn new_id(&mut self) -> TaskId {
        let drawn = (self.ids)();
        let family = *self.id_suffix.get_or_insert(drawn as u64);
        let own = (drawn >> 64) as u64 ^ drawn as u64;
        TaskId(u128::from(own) << 64 | u128::from(family))
    }

    /// Schedules the slot to be planned again at `at`.
    pub(crate) fn wake_slot(&mut self, at: Time, service: ServiceId, slot: SlotKey) {
        self.due.push((at, Due::Slot(service, slot)));
    }

    /// Schedules any object to be planned again at `at`.
    pub(crate) fn wake(&mut self, at: Time, what: Due) {
        self.due.push((at, what));
    }

    pub(crate) fn depend_on(&mut self, key: ObjectKey) {
        if self.depends_on.insert(key) {
            self.bytes += weight::READ;
        }
    }

    /// Adds an operation to the plan. Returns false and drops the operation if it conflicts with the tables.
    pub(crate) fn put(&mut self, key: ObjectKey, op: &Op) -> bool {
        self.try_put(key, op).is_ok()
    }

    /// Adds an operation to the plan, or returns its conflict with the tables.
    pub(crate) fn try_put(&mut self, key: ObjectKey, op: &Op) -> Result<(), Rejection> {
        self.tables.stage(op, self.now)?;
        if self.written.insert(key) {
            self.bytes += weight::of(op);
        }
        Ok(())
    }

    pub(crate) fn put_task(&mut self, t: Task) -> bool {
        self.put(ObjectKey::Task(t.id), &Op::PutTask(Box::new(t)))
    }

    pub(crate) fn delete_task(&mut self, id: TaskId) {
        self.put(ObjectKey::Task(id), &Op::DeleteTask(id));
    }

    pub(crate) fn put_service(&mut self, s: Service) -> bool {
        self.put(ObjectKey::Service(s.id), &Op::PutService(Box::new(s)))
    }

    /// Changes an existing task.
    pub(crate) fn edit(&mut self, id: TaskId, f: impl FnOnce(&mut Task)) {
        if let Some(old) = self.tables.task(id) {
            let mut t = (**old).clone();
            f(&mut t);
            if t != **old {
                self.put_task(t);
            }
        }
    }

    pub(crate) fn put_revision(&mut self, service: ServiceId, revision: u64, spec: Arc<TaskSpec>) {
        let op = Op::PutRevision { service, revision, spec };
        self.bytes += weight::of(&op);
        if self.tables.stage(&op, self.now).is_ok() {
            self.revisions.push(op);
        }
    }

    pub(crate) fn delete_revision(&mut self, service: ServiceId, revision: u64) {
        // A concurrent rollback may have made this revision the current one. Deleting it would leave the service
        // without a task spec.
        self.depend_on(ObjectKey::Service(service));
        let op = Op::DeleteRevision { service, revision };
        if self.tables.stage(&op, self.now).is_ok() {
            self.revisions.push(op);
        }
    }

    /// Builds the transaction, which contains the final value of every changed object.
    pub(crate) fn finish(self) -> Plan {
        let mut reads = Vec::new();
        // Revisions are created before the tasks that use them and deleted after them.
        let (forgotten, mut ops): (Vec<_>, Vec<_>) =
            self.revisions.into_iter().partition(|op| matches!(op, Op::DeleteRevision { .. }));
        let mut deletes = Vec::new();
        let mut services = Vec::new();
        let mut rest = Vec::new();
        for key in &self.written {
            let ObjectKey::Task(id) = key else {
                reads.push((*key, self.before.version(*key)));
                match key {
                    ObjectKey::Node(id) => rest.extend(self.tables.node(*id).map(|n| Op::PutNode(Box::new((**n).clone())))),
                    ObjectKey::Service(id) => services.push(match self.tables.service(*id) {
                        Some(service) => Op::PutService(Box::new((**service).clone())),
                        None => Op::DeleteService(*id),
                    }),
                    ObjectKey::Cluster => rest.extend(self.tables.cluster().map(|c| Op::PutCluster(Box::new((**c).clone())))),
                    // Planning never writes networks, secrets, configs or sets. Revisions are collected separately.
                    ObjectKey::Set(_)
                    | ObjectKey::Network(_)
                    | ObjectKey::Revision(..)
                    | ObjectKey::Task(_)
                    | ObjectKey::File(_) => {}
                }
                continue;
            };
            // Each task is looked up only once, because lookups dominate the cost with a million tasks.
            let (old, new) = (self.before.task(*id), self.tables.task(*id));
            if old.is_none() && new.is_none() {
                continue;
            }
            reads.push((*key, old.map(|t| t.meta.version).unwrap_or_default()));
            match new {
                None => deletes.push(Op::DeleteTask(*id)),
                Some(new) if old != Some(new) => rest.push(Op::PutTask(Box::new((**new).clone()))),
                Some(_) => {}
            }
        }
        // Operations that free names and addresses come first: deleted tasks, ended tasks, then services and everything
        // else.
        rest.sort_by_key(|op| match op {
            Op::PutTask(t) => u8::from(!t.status.state.is_terminal()),
            _ => 0,
        });
        ops.extend(deletes);
        ops.extend(services);
        ops.extend(rest);
        ops.extend(forgotten);
        let wake_at = self.due.iter().map(|(at, _)| *at).min();
        let mut plan = Plan { transaction: None, wake_at, due: self.due, rest: self.rest };
        if !ops.is_empty() {
            reads.extend(self.depends_on.difference(&self.written).map(|k| (*k, self.before.version(*k))));
            // A step of a move or a failover changes what the tasks of its volumes may do. Derived sets have the versions of services.
            let sets = |(key, _): &(ObjectKey, _)| match key {
                ObjectKey::Service(id) if self.before.has_stored_sets() => {
                    Some(self.before.sets_of_service(self.before.service(*id)?))
                }
                _ => None,
            };
            let sets: Vec<_> =
                reads.iter().filter_map(sets).flatten().map(|(_, set)| (ObjectKey::Set(set.id), set.meta.version)).collect();
            reads.extend(sets);
            plan.transaction = Some(Transaction::new(self.now, reads, ops));
        }
        plan
    }
}
