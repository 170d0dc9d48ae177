//! Keeps a copy of each task's volumes on a second node, and lets that node take over when the first one fails.
//!
//! The leader sends [`orders`] to the nodes, and gives their reports to [`advance`]. Everything that a new leader needs is in the
//! tables, and nodes can get each order several times.

mod settings;
mod step;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::moving::MoveStep;
use skep_types::object::{Node, NodeState, Service, SlotKey, Task, TaskState, VolumeHome};
use skep_types::spec::Availability;
use skep_types::standby::{
    CopyAge, FORMAT, Failover, MAX_AGE, Standby, StandbyDuty, StandbyOrders, StandbyReport, StandbyStep, is_requested,
};
use skep_types::{MoveId, NodeId, Time};

use crate::constraint::fits_all;
use crate::moving::{desired_task, image_order, name};
use crate::schedule::can_run;
use crate::volume::is_returning;
pub use settings::{StandbySettings, span};
pub use step::{PrimaryState, StandbyFacts, StandbyVerdict, judge_standby};

/// Time after which a standby that is down is replaced. A reboot takes less, and a new standby needs all files.
const REPLACE_AFTER: Duration = Duration::from_secs(600);
/// Time for which a primary whose daemon has stopped is awaited. Its task is frozen, and the standby has every write.
const RESTART: Duration = Duration::from_secs(10);
/// Max failovers that a service remembers. A former primary needs its entry when it returns.
const MAX_FAILOVERS: usize = 32;
/// Max length of an error in characters.
const MAX_ERROR: usize = 300;

/// The latest reports of the nodes that answer.
pub type StandbyReports = BTreeMap<NodeId, Vec<StandbyReport>>;

/// Returns the orders for each node that has a part in a standby.
#[must_use]
pub fn orders(store: &Store) -> BTreeMap<NodeId, StandbyOrders> {
    let mut all: BTreeMap<NodeId, StandbyOrders> = BTreeMap::new();
    for service in store.with_standbys() {
        let Ok(Some(settings)) = StandbySettings::read(&service.spec) else { continue };
        for standby in &service.standbys {
            let addr = store.node(standby.node).and_then(|node| node.addr);
            for (node, is_primary) in [(standby.primary, true), (standby.node, false)] {
                let (standby, service) = (standby.clone(), service.spec.name.clone());
                all.entry(node).or_default().duties.push(StandbyDuty {
                    standby,
                    service,
                    is_primary,
                    addr,
                    times: settings.times,
                });
            }
            all.entry(standby.node).or_default().images.extend(image_order(store, service).map(|image| (standby.id, image)));
        }
    }
    all
}

/// Adds the end of the reported standbys that are not in the tables. Only a leader with the newest tables may send this.
pub fn add_ends(store: &Store, reports: &[StandbyReport], orders: &mut StandbyOrders) {
    for id in reports.iter().map(|report| report.id) {
        if store.with_standbys().flat_map(|service| &service.standbys).any(|standby| standby.id == id) {
            continue;
        }
        match store.services().flat_map(|service| &service.failovers).any(|failover| failover.id == id) {
            true => orders.replaced.push(id),
            false => orders.ended.push(id),
        }
    }
}

/// Returns the state of a standby's primary.
#[must_use]
pub fn primary_state(store: &Store, standby: &Standby, now: Time) -> PrimaryState {
    match store.node(standby.primary) {
        None => PrimaryState::Lost,
        Some(node) if node.state == NodeState::Ready => PrimaryState::Ready,
        Some(node) if node.state == NodeState::Unknown || is_returning(node) => PrimaryState::Away,
        Some(node)
            if node.replace_at > Some(now) && (node.description.stop.is_none() || now.since(node.state_since) < RESTART) =>
        {
            PrimaryState::Away
        }
        Some(_) => PrimaryState::Lost,
    }
}

/// True if a node could run a task now.
#[must_use]
pub fn could_run(store: &Store, task: &Task, node: &Node) -> bool {
    node.accepts_tasks() && node.description.form >= FORMAT && can_run(store, task, node)
}

/// Returns the best node for a new standby: one without other parts of the service, with few standbys and few tasks.
fn choose(store: &Store, task: &Task, primary: NodeId, own: &[Standby]) -> Option<NodeId> {
    let mut copies: BTreeMap<NodeId, usize> = BTreeMap::new();
    let others = store.with_standbys().filter(|service| service.id != task.service).flat_map(|service| &service.standbys);
    others.chain(own).for_each(|standby| *copies.entry(standby.node).or_default() += 1);
    let is_suitable = |node: &&Arc<Node>| {
        node.id != primary && node.addr.is_some() && !node.description.has_full_disk && could_run(store, task, node)
    };
    let rank =
        |id: &NodeId| (store.live_on(task.service, *id), copies.get(id).copied().unwrap_or(0), store.load(*id).tasks, *id);
    store.nodes().filter(is_suitable).map(|node| node.id).min_by_key(rank)
}

/// True if the files of a slot are being copied to another node, which does not use them yet.
fn is_moving(service: &Service, slot: u64) -> bool {
    service.volume_move.as_deref().is_some_and(|state| state.slot == slot && state.step < MoveStep::Switched)
}

/// True if a standby is no longer needed, or should be on another node.
fn is_obsolete(store: &Store, service: &Service, standby: &Standby, now: Time) -> bool {
    if standby.slot > service.spec.mode.replicas() || standby.volumes != settings::volumes(service, standby.slot) {
        return true;
    }
    let Some(node) = store.node(standby.node) else { return true };
    let Some(task) = desired_task(store, service, standby.slot).filter(|_| !is_moving(service, standby.slot)) else {
        return false;
    };
    if task.node.is_some_and(|node| node != standby.primary) {
        // The task uses other files.
        return true;
    }
    let is_unsuitable = (node.state != NodeState::Ready && now.since(node.state_since) > REPLACE_AFTER)
        || (node.spec.availability == Availability::Drain && !is_returning(node))
        || !fits_all(&service.spec.task.placement.constraints, node);
    // The copy stays as long as no other one can be made.
    is_unsuitable
        && primary_state(store, standby, now) == PrimaryState::Ready
        && choose(store, task, standby.primary, &service.standbys).is_some_and(|other| other != standby.node)
}

/// Returns a new standby for a slot whose task runs.
fn begin(store: &Store, service: &Service, slot: u64, now: Time, ids: &mut dyn FnMut() -> u128) -> Option<Standby> {
    let runs = |task: &&Arc<Task>| task.status.state == TaskState::Running && task.revision == service.revision;
    let task = desired_task(store, service, slot).filter(runs)?;
    let primary = store.node(task.node?).filter(|node| node.state == NodeState::Ready && node.description.form >= FORMAT)?.id;
    let node = choose(store, task, primary, &service.standbys)?;
    let (id, volumes, step) = (MoveId(ids()), settings::volumes(service, slot), StandbyStep::Outdated);
    Some(Standby { id, slot, volumes, primary, node, version: 1, step, since: now, error: None, accepted_age: None })
}

/// Begins a step.
pub fn enter(standby: &mut Standby, step: StandbyStep, now: Time) {
    if step != standby.step {
        standby.since = now;
    }
    (standby.step, standby.version, standby.accepted_age) = (step, standby.version + 1, None);
}

/// Returns the error that the nodes report. Without a report of both, the known one may still apply.
fn reported_error(store: &Store, standby: &Standby, facts: &StandbyFacts<'_>) -> Option<String> {
    let reports = [(standby.primary, facts.of_primary), (standby.node, facts.of_standby)];
    let error =
        reports.iter().find_map(|(node, report)| Some(format!("{}: {}", name(store, *node), (*report)?.error.as_ref()?)));
    match error {
        Some(error) => Some(error.chars().take(MAX_ERROR).collect()),
        None if facts.of_primary.is_none() || facts.of_standby.is_none() => standby.error.clone(),
        None => None,
    }
}

/// Records a failover, and gives the task of the slot its new home. The planner then starts it there.
fn switch(store: &Store, service: &mut Service, standby: &Standby, copy: CopyAge, transaction: &mut Transaction) {
    let (slot, from, to, now) = (standby.slot, standby.primary, standby.node, transaction.time);
    service.failovers.retain(|failover| (failover.slot, failover.from) != (slot, from));
    service.failovers.push(Failover { id: standby.id, slot, from, to, at: now, copy });
    service.failovers.drain(..service.failovers.len().saturating_sub(MAX_FAILOVERS));
    service.volume_nodes.iter_mut().filter(|(other, _)| *other == slot).for_each(|(_, node)| *node = to);
    for task in store.tasks_of_slot(service.id, SlotKey::number(slot)).filter(|task| task.is_desired()) {
        let home = VolumeHome { node: to, since: now, left: Some((from, now)), is_chosen: true };
        transaction.reads.push((ObjectKey::Task(task.id), task.meta.version));
        transaction.ops.push(Op::PutTask(Box::new(Task { home: Some(Box::new(home)), ..(**task).clone() })));
    }
}

/// Returns the transaction that brings the standbys of a service one step further. `None` if nothing changes.
#[must_use]
pub fn advance(
    store: &Store,
    service: &Service,
    reports: &StandbyReports,
    now: Time,
    ids: &mut dyn FnMut() -> u128,
) -> Option<Transaction> {
    let mut transaction = Transaction::new(now, vec![(ObjectKey::Service(service.id), service.meta.version)], Vec::new());
    let mut next = Service { standbys: Vec::new(), ..service.clone() };
    // The labels were valid when they were written.
    if let Ok(Some(settings)) = StandbySettings::read(&service.spec) {
        for old in service.standbys.iter().filter(|standby| !is_obsolete(store, service, standby, now)) {
            let report = |node| reports.get(&node).and_then(|all| all.iter().find(|report| report.id == old.id));
            let task = desired_task(store, service, old.slot).filter(|_| !is_moving(service, old.slot));
            let facts = StandbyFacts {
                primary: primary_state(store, old, now),
                can_run: task.zip(store.node(old.node)).is_some_and(|(task, node)| could_run(store, task, node)),
                of_primary: report(old.primary),
                of_standby: report(old.node),
                max_age: settings.max_age,
            };
            let mut standby = Standby { error: reported_error(store, old, &facts), ..old.clone() };
            match judge_standby(old, &facts) {
                StandbyVerdict::Stay => {}
                StandbyVerdict::TooOld => {
                    let limit = old.accepted_age.map_or_else(|| format!("{} ({MAX_AGE})", span(settings.max_age)), span);
                    standby.error = Some(format!("its copy is older than {limit}"));
                }
                StandbyVerdict::Enter(step) => enter(&mut standby, step, now),
                StandbyVerdict::Switch(copy) => {
                    switch(store, &mut next, old, copy, &mut transaction);
                    continue;
                }
                StandbyVerdict::End => continue,
            }
            next.standbys.push(standby);
        }
        // A slot whose standby has just ended gets the next one with the next decision, which sees the new home of its task.
        for slot in (1..=service.spec.mode.replicas()).filter(|slot| service.standbys.iter().all(|old| old.slot != *slot)) {
            let new = begin(store, &next, slot, now, ids);
            next.standbys.extend(new);
        }
    }
    if next.standbys == service.standbys {
        return None;
    }
    transaction.ops.push(Op::PutService(Box::new(next)));
    Some(transaction)
}

/// Returns the reason why a task of the service would not survive the loss of its node, for alerts. A first copy that is still being made
/// is no problem.
pub(crate) fn problem(store: &Store, service: &Service) -> Option<(Option<Time>, String)> {
    if !is_requested(&service.spec.labels) {
        return None;
    }
    let text = (1..=service.spec.mode.replicas()).find_map(|slot| {
        let Some(standby) = service.standbys.iter().find(|standby| standby.slot == slot) else {
            let task = desired_task(store, service, slot).filter(|task| task.status.state == TaskState::Running)?;
            return Some(format!("{} has no standby: no other node can run it", task.name()));
        };
        let node = name(store, standby.node);
        match &standby.error {
            Some(error) => Some(format!("the standby on {node} is not up to date: {error}")),
            None if standby.step == StandbyStep::Outdated && standby.version > 1 => {
                Some(format!("the standby on {node} is not up to date"))
            }
            None => None,
        }
    })?;
    Some((None, text))
}
