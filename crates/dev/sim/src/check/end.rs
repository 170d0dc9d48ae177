//! Checks at the end of a simulation, when all faults are over: every desired task is running exactly once, and nothing else is
//! running.

use std::collections::{BTreeMap, BTreeSet};

use skep_types::object::{Node, NodeState, Service, SlotKey, Task, TaskState};
use skep_types::reason::Wait;
use skep_types::spec::{Availability, Role, ServiceMode};
use skep_types::{NodeId, TaskId};

use crate::world::World;

/// Returns an error that describes the first difference from the desired state.
pub(crate) fn converged(world: &World) -> Result<(), String> {
    let leader = world.leader().ok_or("there is no leader")?;
    let store = leader.store();
    let managers: BTreeSet<&str> = store.nodes().filter_map(|n| n.manager.as_ref().map(|m| m.addr.as_str())).collect();
    let is_unreachable = |h: &crate::host::Host| h.is_lost(&managers);
    let is_lost = |n: NodeId| world.hosts.iter().any(|h| h.node() == Some(n) && is_unreachable(h));
    for n in store.nodes() {
        if is_lost(n.id) {
            continue;
        }
        let votes = leader.members().iter().any(|m| m.voter && m.peer.node_id == n.id.to_string());
        if n.spec.role != n.role || (n.role == Role::Manager) != n.manager.is_some() || votes != n.is_voter() {
            return Err(format!("node {} is still changing its role", n.id));
        }
        let host = world.hosts.iter().find(|h| h.node() == Some(n.id) && !h.is_removed());
        if host.is_some_and(|h| h.is_up()) && n.state != NodeState::Ready {
            return Err(format!("node {} of host {:?} is {:?}", n.id, host.map(|h| &h.addr), n.state));
        }
        let manages = host.is_some_and(|h| h.manager().is_some());
        if host.is_some() && manages != (n.role == Role::Manager) {
            return Err(format!("host {:?} does not match its role {:?}", host.map(|h| &h.addr), n.role));
        }
    }
    for (i, h) in world.hosts.iter().enumerate().filter(|(_, h)| !is_unreachable(h)) {
        if let Some(m) = h.manager() {
            let (a, b) = (m.store().applied(), store.applied());
            if a != b {
                let (mine, leaders) = (m.members(), leader.members());
                return Err(format!(
                    "host {i} has applied {a}, the leader {b}; members to it {mine:?}, to the leader {leaders:?}; its node {:?}",
                    h.node().and_then(|n| store.node(n)).map(|n| (n.role, n.spec.role, n.manager.clone(), n.state))
                ));
            }
        }
    }
    let is_reachable = |n: NodeId| store.node(n).is_some() && !is_lost(n);
    let mut running: BTreeSet<TaskId> = BTreeSet::new();
    for s in store.services() {
        if has_no_room(&store, s) {
            let runs = |t: &&std::sync::Arc<skep_types::object::Task>| t.is_desired() && t.status.state == TaskState::Running;
            running.extend(store.tasks_of_service(s.id).filter(runs).map(|t| t.id));
            continue;
        }
        if s.update_status.as_ref().is_some_and(|u| u.state.is_under_way()) {
            let tasks: Vec<String> = store
                .tasks_of_service(s.id)
                .filter(|t| t.desired <= TaskState::Running)
                .map(|t| {
                    format!("slot {} revision {} {:?}/{:?} {:?}", t.slot, t.revision, t.status.state, t.desired, t.status.err)
                })
                .collect();
            return Err(format!(
                "service {} is still being updated to revision {}: {:?} {tasks:?}",
                s.spec.name, s.revision, s.update_status
            ));
        }
        let mut slots: BTreeMap<SlotKey, u64> = BTreeMap::new();
        for t in store.tasks_of_service(s.id) {
            if !t.is_desired() && !t.status.state.is_terminal() && t.node.is_some_and(is_reachable) {
                return Err(format!("task {} of {} has not ended yet", t.id, s.spec.name));
            }
            if t.is_desired() && t.status.state == TaskState::Running {
                running.insert(t.id);
                *slots.entry(t.slot_key()).or_default() += 1;
                let ok = t
                    .node
                    .and_then(|n| store.node(n))
                    .is_some_and(|n| n.state == NodeState::Ready && n.spec.availability != Availability::Drain);
                if !ok {
                    let node = t.node.and_then(|n| store.node(n)).map(|n| (n.id, n.state, n.spec.availability, &n.spec.labels));
                    let slot: Vec<_> = store
                        .tasks_of_slot(s.id, t.slot_key())
                        .map(|t| (t.id, t.status.state, t.desired, t.revision, t.takes_over, t.node, &t.status.err))
                        .collect();
                    return Err(format!(
                        "task {} runs on an unsuitable node: {node:?}; in its slot {slot:?}; {:?}, revision {}, update {:?} by {:?}",
                        t.id, s.spec.mode, s.revision, s.update_status, s.spec.update
                    ));
                }
            }
        }
        if slots.values().any(|n| *n != 1) || !has_desired_tasks(&store, s, &slots) {
            let waiting = store.tasks_of_service(s.id).find(|t| t.is_desired() && t.status.state < TaskState::Running);
            let why = waiting.map(|t| {
                let node = t.node.and_then(|n| store.node(n)).map(|n| (n.id, n.state));
                format!("{:?}, desired {:?}, on {node:?}, {:?}", t.status.state, t.desired, t.status.err)
            });
            let others = store.tasks_of_service(s.id).filter(|t| !slots.contains_key(&t.slot_key()));
            let others: Vec<_> =
                others.map(|t| (t.slot_key(), t.status.state, t.desired, t.revision, t.status.timestamp)).collect();
            let doubled = store.tasks_of_service(s.id).filter(|t| slots.get(&t.slot_key()).is_some_and(|n| *n != 1));
            let doubled = doubled.map(|t| (t.slot_key(), t.status.state, t.desired, t.revision, t.update, t.meta.created_at));
            let doubled: Vec<_> = doubled.collect();
            let idle = |n: &&std::sync::Arc<Node>| n.accepts_tasks() && !slots.contains_key(&SlotKey::node(n.id));
            let nodes: Vec<_> = store.nodes().filter(idle).map(|n| (n.id, n.role, n.meta, n.addr, n.ingress_addr)).collect();
            return Err(format!(
                "service {} ({:?}) has {} running slots; a waiting task: {why:?}; revision {}, update {:?}; other slots: {others:?}; nodes without a task: {nodes:?}; slots with several tasks: {doubled:?}",
                s.spec.name,
                s.spec.mode,
                slots.len(),
                s.revision,
                s.update_status,
            ));
        }
    }
    let gone = store.tasks().find(|t| store.service(t.service).is_none() && t.node.is_some_and(is_reachable));
    if let Some(t) = gone {
        return Err(format!("task {} of a removed service still exists", t.id));
    }
    let mut found: BTreeSet<TaskId> = BTreeSet::new();
    for (i, h) in world.hosts.iter().enumerate().filter(|(_, h)| !is_unreachable(h)) {
        for t in h.executor.running() {
            if !running.contains(&t) {
                return Err(format!("host {i} runs a container of task {t}, which should not be running"));
            }
            if !found.insert(t) {
                return Err(format!("task {t} runs on two hosts"));
            }
        }
        if let Some(t) = h.executor.all().into_iter().find(|t| store.task(*t).is_none()) {
            return Err(format!("host {i} keeps a container of task {t}, which does not exist"));
        }
    }
    match running.difference(&found).next() {
        Some(t) => Err(format!("task {t} is running according to the tables, but has no container")),
        None => Ok(()),
    }
}

/// Whether the number of running tasks is correct for the mode of the service.
fn has_desired_tasks(store: &skep_state::Store, s: &Service, running: &BTreeMap<SlotKey, u64>) -> bool {
    // Slots of the current iteration that are complete.
    let tasks = || store.tasks_of_service(s.id).filter(|t| t.iteration == s.iteration());
    let complete: BTreeSet<SlotKey> = tasks().filter(|t| t.status.state == TaskState::Complete).map(|t| t.slot_key()).collect();
    let done = complete.len() as u64;
    let fits = |n: &Node| {
        n.accepts_tasks()
            && s.spec.task.placement.constraints.iter().all(|c| c != "node.role==worker" || n.role == Role::Worker)
    };
    if s.schedule.as_ref().is_some_and(|schedule| schedule.active().is_none()) {
        return running.is_empty();
    }
    match s.spec.mode {
        ServiceMode::Replicated { replicas } => running.len() as u64 == replicas,
        ServiceMode::ReplicatedJob { max_concurrent, total_completions } => {
            running.len() as u64 == max_concurrent.min(total_completions.saturating_sub(done))
        }
        ServiceMode::Global | ServiceMode::GlobalJob => store.nodes().filter(|n| fits(n)).all(|n| {
            let key = SlotKey::node(n.id);
            running.contains_key(&key) || (s.iteration().is_some() && complete.contains(&key))
        }),
    }
}

/// Whether tasks of a service cannot be scheduled and show the reason: the network is full, or the limits of the spec
/// do not permit it.
fn has_no_room(store: &skep_state::Store, s: &skep_types::object::Service) -> bool {
    let limited = s.spec.task.placement.max_replicas > 0
        || s.spec.task.resources.reserve_nano_cpus > 0
        || store.nodes().all(|n| !n.accepts_tasks())
        || (!s.spec.task.placement.constraints.is_empty()
            && store.nodes().all(|n| !n.accepts_tasks() || n.role == Role::Manager));
    store.tasks_of_service(s.id).any(|t| {
        let waits = t.is_desired() && t.status.state <= TaskState::Pending;
        let says = |text| t.status.err.as_ref().is_some_and(|e| e.starts_with(text));
        let placeless = says("no suitable node") || says("insufficient resources") || says("max replicas") || says("waiting ");
        // The previous task keeps serving with its volumes on a paused node. Its replacement waits until the node accepts tasks.
        let is_paused = |node: NodeId| store.node(node).is_some_and(|node| node.spec.availability == Availability::Pause);
        let serves = |other: &std::sync::Arc<Task>| {
            other.is_desired() && other.status.state == TaskState::Running && other.node.is_some_and(is_paused)
        };
        let keeps_volumes =
            || t.status.waits_for().is_some_and(Wait::is_for_volumes) && store.tasks_of_slot(s.id, t.slot_key()).any(serves);
        waits && (says("could not find an available IP") || (limited && placeless) || keeps_volumes())
    })
}
