//! The leader's planner: turns a snapshot of the tables into one transaction that creates, addresses and places tasks.
//!
//! Deadlines are stored in the objects, so a new leader can continue where the old one stopped. Planning an already
//! planned state yields no transaction. The cost of an event depends on what it changed, not on the size of the
//! cluster: lookups use the store's indexes, and only a new spec causes a scan of a whole service. This crate never
//! reads a clock, never generates an id itself, and keeps no state between two calls.
//!
//! # Example
//!
//! A new service `web` with three replicas and a published port, in a swarm of two nodes. The plan is one transaction:
//!
//! ```text
//! PutNode  host1  ingress address 10.0.0.3
//! PutNode  host2  ingress address 10.0.0.4
//! PutTask  web.1  Assigned to host1, 10.0.0.5, desired state Running
//! PutTask  web.2  Assigned to host2, 10.0.0.6, desired state Running
//! PutTask  web.3  Assigned to host1, 10.0.0.7, desired state Running
//! ```

#![deny(unsafe_code)]

pub mod alerts;
pub mod allocate;
pub mod backups;
pub mod certificates;
pub mod constraint;
mod container;
pub mod copies;
mod create;
mod cut_off;
pub mod deploy;
mod dirty;
mod draft;
mod drain;
pub mod expiry;
mod forecast;
mod global;
mod group;
mod job;
mod layer;
pub mod moving;
mod node_down;
mod placement;
pub mod proofs;
pub mod protection;
mod reaper;
pub mod rebalance;
pub mod recovery;
mod replicated;
mod restart;
mod rolling_update;
pub mod scale;
pub mod schedule;
pub mod sets;
mod slot;
pub mod stack;
pub mod standby;
pub mod status;
pub mod transfers;
pub mod underlay;
pub mod volume;
mod weight;

use std::collections::BTreeSet;

pub use placement::{Needs, Occupants, by_reason, lack_of_room};
use skep_state::{Store, Transaction};
use skep_types::load::LoadReadings;
use skep_types::object::{NodeState, Service, SlotKey, Task};
use skep_types::spec::ServiceMode;
use skep_types::{NodeId, ServiceId, Time};

pub use dirty::Dirty;
use draft::Draft;
pub use forecast::{Baseline, forecast, idle_slots, standbys_of};
pub use restart::{MOVING, should_restart};
pub use rolling_update::{endpoints_compatible, needs_no_update, next_revision};

/// An object that must be planned again at a certain time, even without an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Due {
    /// A slot of a service.
    Slot(ServiceId, SlotKey),
    /// A node.
    Node(NodeId),
    /// A job whose next run is due.
    Run(ServiceId),
    /// A service whose number of tasks follows their load.
    Load(ServiceId),
    /// A service whose tasks can move to another node from then on.
    Rebalance(ServiceId),
}

/// Result of one planning pass.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Plan {
    /// The transaction to propose; `None` if nothing has to change.
    pub transaction: Option<Transaction>,
    /// The earliest time in `due`.
    pub wake_at: Option<Time>,
    /// Objects to plan again, each with its time.
    pub due: Vec<(Time, Due)>,
    /// Work that did not fit into `transaction` and must be planned as soon as it is applied.
    pub rest: Dirty,
}

/// Plans everything marked in `dirty`. `readings` are the load of the tasks, and `ids` returns random bits for new ids.
#[must_use]
pub fn plan(store: &Store, dirty: &Dirty, readings: &LoadReadings, now: Time, ids: &mut dyn FnMut() -> u128) -> Plan {
    let mut draft = Draft::new(store, now, ids);
    let mut nodes: BTreeSet<NodeId> = dirty.nodes.clone();
    let (mut services, mut slots) = (dirty.services.clone(), dirty.slots.clone());
    if dirty.all || dirty.scans_nodes {
        nodes.extend(store.nodes().map(|n| n.id));
        nodes.extend(store.nodes_with_tasks());
    }
    if dirty.all {
        services.extend(store.services().map(|s| s.id));
        services.extend(store.services_with_tasks(ServiceId(0), usize::MAX));
    }
    for service in &dirty.loads {
        if scale::run(&mut draft, *service, readings) {
            services.insert(*service);
        }
    }
    let nodes: Vec<NodeId> = nodes.into_iter().collect();
    if !dirty.all {
        for n in &dirty.nodes {
            let affected = volume::disputed_by(store, *n).into_iter().chain([*n]);
            slots.extend(affected.flat_map(|node| store.tasks_of_node(node)).map(|t| (t.service, t.slot_key())));
            slots.extend(store.globals().map(|s| (s, SlotKey::node(*n))));
        }
    }
    allocate::ingress_addresses(&mut draft, &nodes);
    node_down::run(&mut draft, &nodes);
    for node in &nodes {
        volume::follow_return(&mut draft, *node);
        volume::follow_reports(&mut draft, *node);
    }
    group::mark(store, &mut services, &mut slots);
    slots.retain(|(s, _)| !services.contains(s));
    // Give every service a share of the transaction, so that a large service does not delay the others.
    let by_slot: BTreeSet<ServiceId> = slots.iter().map(|(s, _)| *s).collect();
    let mut remaining = services.len() + by_slot.len();
    // Members get the slots of their main service, so it comes first.
    let (members, others): (Vec<&ServiceId>, Vec<_>) =
        services.iter().partition(|id| store.service(**id).is_some_and(|s| group::main_of(store, s).is_some()));
    for s in others.into_iter().chain(members) {
        draft.begin_share(remaining);
        if !slots.is_empty() {
            draft.leave_room();
        }
        remaining -= 1;
        plan_service(&mut draft, *s);
    }
    for s in &by_slot {
        draft.begin_share(remaining);
        remaining -= 1;
        // The number of tasks that a replicated job still needs depends on all of its slots, so planning one slot plans
        // the whole job.
        let job = store.service(*s).is_some_and(|s| matches!(s.spec.mode, ServiceMode::ReplicatedJob { .. }));
        let keys = slots.range((*s, SlotKey(0))..=(*s, SlotKey(u128::MAX)));
        for (_, key) in keys.take(if job { 1 } else { usize::MAX }) {
            plan_slot(&mut draft, *s, *key);
        }
        schedule::finish(&mut draft, *s);
        rolling_update::run(&mut draft, *s, false);
        drain::run(&mut draft, *s);
        reaper::forget_revisions(&mut draft, *s);
    }
    draft.end_shares();
    services.extend(by_slot);
    // A node may have returned.
    let others: BTreeSet<ServiceId> =
        if nodes.is_empty() { BTreeSet::new() } else { store.rebalanced().chain(cut_off::services(store)).collect() };
    for s in others.iter().filter(|s| !services.contains(s)).chain(&services) {
        rebalance::run(&mut draft, *s);
    }
    placement::run(&mut draft, dirty, &services);
    draft.finish()
}

/// Reconciles all slots of a service with its spec.
fn plan_service(draft: &mut Draft<'_>, id: ServiceId) {
    if draft.is_full() {
        draft.rest.services.insert(id);
        return;
    }
    let Some(service) = draft.tables.service(id).cloned() else {
        remove_service(draft, id);
        return;
    };
    if service.is_hidden() {
        return container::run(draft, &service);
    }
    let service = schedule::start(draft, service);
    let service = group::follow_scale(draft, service);
    scale::wake(draft, &service);
    volume::adopt_stopped(draft, &service);
    match service.spec.mode {
        ServiceMode::Replicated { replicas } => replicated::run(draft, &service, replicas),
        ServiceMode::Global => global::run(draft, &service),
        ServiceMode::ReplicatedJob { max_concurrent, total_completions } => {
            job::run(draft, &service, max_concurrent, total_completions);
        }
        ServiceMode::GlobalJob => global::run(draft, &service),
    }
    schedule::finish(draft, id);
    rolling_update::run(draft, id, true);
    drain::run(draft, id);
    reaper::forget_revisions(draft, id);
}

/// Reconciles a single slot of a service.
fn plan_slot(draft: &mut Draft<'_>, id: ServiceId, key: SlotKey) {
    if draft.is_full() {
        draft.rest.slots.insert((id, key));
        return;
    }
    let Some(service) = draft.tables.service(id).cloned() else {
        remove_slot(draft, id, key);
        return;
    };
    if service.is_hidden() {
        return container::run(draft, &service);
    }
    match service.spec.mode {
        ServiceMode::Replicated { .. } => {
            let before = slot::read_slot(&draft.tables, id, key);
            // The most frequent event: a task has started, and nothing follows from it.
            if !volume::has_volumes(&service)
                && restart::is_settled(draft, &service, &before)
                && !rolling_update::is_ended(&service, &before)
            {
                return;
            }
            maintain_slot(draft, &service, key, &before);
            let s = slot::read_slot(&draft.tables, id, key);
            // Other slots may already provide enough replicas: count them in the next pass. When a slot has lost its last task, the
            // record of a volume may also pass to a remaining replica.
            if (!s.tasks.is_empty() || volume::has_volumes(&service)) && !replicated::is_filled(draft, &service, &s) {
                draft.rest.services.insert(id);
            }
        }
        ServiceMode::ReplicatedJob { max_concurrent, total_completions } => {
            job::run(draft, &service, max_concurrent, total_completions);
        }
        ServiceMode::Global | ServiceMode::GlobalJob => global::plan_node(draft, &service, NodeId(key.0)),
    }
    if !service.spec.mode.is_job() && rolling_update::is_ended(&service, &slot::read_slot(&draft.tables, id, key)) {
        // The slot still holds a task of an old revision. Planning the whole service starts an update for it.
        draft.rest.services.insert(id);
    }
}

/// Maintains one numbered slot: replaces dead tasks, releases replacements that are due, and deletes old task objects.
fn maintain_slot(draft: &mut Draft<'_>, service: &Service, key: SlotKey, slot: &slot::Slot) {
    let adopted = volume::adopt(draft, service, key).then(|| slot::read_slot(&draft.tables, service.id, key));
    let slot = adopted.as_ref().unwrap_or(slot);
    if slot.tasks.iter().any(|task| task.is_spare) {
        rolling_update::spare::recall(draft, service, key);
    }
    if restart::is_settled(draft, service, slot) {
        return;
    }
    if !service.spec.mode.is_job() && rolling_update::keep_newest(draft, service, key) {
        let slot = slot::read_slot(&draft.tables, service.id, key);
        restart::replace_dead(draft, service, &slot);
    } else {
        restart::replace_dead(draft, service, slot);
    }
    restart::release(draft, service, key);
    drain::note(draft, service, slot);
    if slot.desired_tasks().nth(1).is_some() {
        draft.overlapping.insert((service.id, key));
    }
    reaper::run(draft, service.id, key);
}

/// Marks all tasks of a deleted service for removal.
fn remove_service(draft: &mut Draft<'_>, id: ServiceId) {
    let keys: BTreeSet<SlotKey> = draft.tables.tasks_of_service(id).map(|t| t.slot_key()).collect();
    for key in keys {
        if draft.is_full() {
            draft.rest.services.insert(id);
            return;
        }
        remove_slot(draft, id, key);
    }
    reaper::forget_revisions(draft, id);
}

/// Marks all tasks in a slot for removal.
fn remove_slot(draft: &mut Draft<'_>, id: ServiceId, key: SlotKey) {
    let all: Vec<_> = draft.tables.tasks_of_slot(id, key).map(|t| t.id).collect();
    for t in all {
        draft.edit(t, |t| t.desired = skep_types::object::TaskState::Remove);
    }
    reaper::run(draft, id, key);
}

/// True if the node is down or was deleted, so that its tasks must run elsewhere.
fn is_node_lost(store: &Store, node: NodeId) -> bool {
    store.node(node).is_none_or(|n| n.state == NodeState::Down)
}

/// True if no container of this task can be running, as far as the managers know.
fn has_stopped(store: &Store, task: &Task) -> bool {
    task.status.state.is_terminal() || task.node.is_none_or(|n| is_node_lost(store, n))
}

#[cfg(test)]
mod tests;
