//! Keeps a copy of each task's volumes on a second node, and lets that node take over when the first one fails.
//!
//! The leader sends [`orders`] to the nodes, and gives their reports to [`advance`]. Everything that a new leader needs is in the
//! tables, and nodes can get each order several times.

mod directory;
mod ends;
mod late;
mod manual;
mod sharing;
mod step;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use skep_options::standby::{MAX_AGE, fails_over, span};
use skep_state::{ObjectKey, Op, Store, Transaction, VolumeChanges};
use skep_types::object::{Node, NodeState, Service, SlotKey, Task, TaskState, VolumeHome};
use skep_types::spec::{Availability, ServiceSpec};
use skep_types::standby::{CopyAge, Failover, Standby, StandbyDuty, StandbyOrders, StandbyReport, StandbyStep};
use skep_types::volume_record::VolumeRecord;
use skep_types::{MoveId, NodeId, Time, backup};
use skep_units::text::brief;

use crate::moving::{desired_task, image_order, in_progress, installed, name, slot_volumes};
use crate::placement::{can_run, lack_of_room, lasting_refusal, unfit_user};
use crate::volume::{self, Ties, User, is_returning};
use crate::{needs_no_update, slot};
pub use ends::add_ends;
pub use manual::{for_nodes, may_keep, set_manual};
use sharing::passed_on;
pub(crate) use sharing::{Fitness, fitness, other_users, shared};
pub use step::{PrimaryState, StandbyFacts, StandbyVerdict, judge_standby};

/// Time after which a standby that is down is replaced. A reboot takes less, and a new standby needs all files.
const REPLACE_AFTER: Duration = Duration::from_secs(600);
/// Time for which a primary whose daemon has stopped is awaited. Its task is frozen, and the standby has every write.
const RESTART: Duration = Duration::from_secs(10);
/// Max length of an error in characters.
const MAX_ERROR: usize = 300;

/// The latest reports of the nodes that answer.
pub type StandbyReports = BTreeMap<NodeId, Vec<StandbyReport>>;

/// Returns the orders for each node that has a part in a standby.
#[must_use]
pub fn orders(store: &Store) -> BTreeMap<NodeId, StandbyOrders> {
    let mut all: BTreeMap<NodeId, StandbyOrders> = BTreeMap::new();
    for service in store.with_standbys() {
        for standby in &service.standbys {
            let Some(settings) = sharing::settings(store, service, standby) else { continue };
            let addr = store.node(standby.node).and_then(|node| node.dial_addr());
            for (node, is_primary) in [(standby.primary, true), (standby.node, false)] {
                let left_at = if is_primary || standby.is_manual { None } else { directory::left_at(store, standby) };
                let (standby, service) = (for_nodes(standby), service.spec.name.clone());
                all.entry(node).or_default().duties.push(StandbyDuty {
                    standby,
                    service,
                    is_primary,
                    addr,
                    times: settings.times,
                    left_at,
                });
            }
            all.entry(standby.node)
                .or_default()
                .images
                .extend(image_order(store, service, standby.node).map(|image| (standby.id, image)));
        }
    }
    all
}

/// True if all standbys are current, and both of their nodes confirm that without a request. Until the tables or the reports change, the
/// nodes need no orders, and no decision is urgent.
#[must_use]
pub fn is_calm(store: &Store, reports: &StandbyReports) -> bool {
    let confirms = |node: NodeId, standby: &Standby| {
        let report = reports.get(&node).and_then(|all| all.iter().find(|report| report.id == standby.id));
        store.node(node).is_some_and(|node| node.state == NodeState::Ready)
            && report
                .is_some_and(|report| report.version == standby.version && report.request.is_none() && report.error.is_none())
    };
    let all = || store.with_standbys().flat_map(|service| &service.standbys);
    let is_working = |standby: &Standby| standby.step == StandbyStep::Current && standby.error.is_none();
    // Further reports are those of standbys that have ended.
    reports.values().map(Vec::len).sum::<usize>() == 2 * all().count()
        && all().all(|standby| is_working(standby) && confirms(standby.primary, standby) && confirms(standby.node, standby))
}

/// Returns the standby of a volume's recorded files, with the service that stores it.
#[must_use]
pub fn of_volume<'a>(store: &'a Store, volume: &str) -> Option<(&'a Arc<Service>, &'a Standby)> {
    // A service on another node may have its own files under the same name.
    let holder = store.volume(volume).map(|record| record.holder);
    let is_it = |standby: &&Standby| {
        standby.volumes.iter().any(|name| name == volume) && holder.is_none_or(|holder| holder == standby.primary)
    };
    store.with_standbys().find_map(|service| Some((service, service.standbys.iter().find(is_it)?)))
}

/// Returns the records of a standby's volumes that its primary holds.
fn records<'a>(store: &'a Store, standby: &'a Standby) -> impl Iterator<Item = &'a VolumeRecord> {
    standby.volumes.iter().filter_map(|name| store.volume(name)).filter(|record| record.holder == standby.primary)
}

/// True if the primary reports that it has lost files.
fn has_lost_files(store: &Store, standby: &Standby) -> bool {
    records(store, standby).any(|record| volume::is_missing(store, record) && !directory::is_in_use(store, record))
}

/// Names a service that relies on a standby, but could not run on its node. Any of the services of shared volumes may store the standby, so
/// a drain must not take the files along for that one alone. After a loss, some running services are better than none.
pub(crate) fn left_behind(store: &Store, standby: &Standby) -> Option<String> {
    let mut users = volume::tied(store, standby.volumes.iter().cloned()).users;
    users.retain(|user| fails_over(&user.service));
    unfit_user(store, &users, store.node(standby.node)?)
}

/// True if the tasks must leave a primary that is ready. An outdated one would get no order to stop them.
fn is_leaving(store: &Store, standby: &Standby, primary: &Node) -> bool {
    let Some(node) = store.node(standby.node) else { return false };
    let ties = volume::tied(store, standby.volumes.iter().cloned());
    let is_drained = primary.spec.availability == Availability::Drain && !is_returning(primary);
    let is_excluded = |user: &User| user.excludes(primary).is_some() && user.tasks(store).any(|task| task.node.is_none());
    let is_stranded = |user: &User| {
        primary.underlay.is_cut_off && !node.underlay.is_cut_off && user.tasks(store).any(|task| !task.networks.is_empty())
    };
    let must_leave = |user: &User| is_excluded(user) || is_stranded(user);
    let has_begun = matches!(standby.step, StandbyStep::TakingOver | StandbyStep::Installing);
    let follows_drain = is_drained && (has_begun || left_behind(store, standby).is_none());
    follows_drain || (ties.fit(node) && ties.users.iter().any(must_leave))
}

/// Returns the reports that stand for those of a node that is ready, but has not answered its orders for some time.
#[must_use]
pub fn unanswered(store: &Store, node: NodeId) -> Vec<StandbyReport> {
    let port = skep_types::gossip::PORT;
    let error = format!("the leader does not reach its TCP port {port}, which can freeze the task: run skep network doctor");
    let all = store.with_standbys().flat_map(|service| &service.standbys);
    let own = all.filter(|standby| [standby.primary, standby.node].contains(&node));
    own.map(|standby| StandbyReport { id: standby.id, error: Some(error.clone()), ..StandbyReport::default() }).collect()
}

/// Returns the state of a primary with this report. One that neither its peers nor the leader reach cannot hand over its last changes.
fn reported_state(store: &Store, standby: &Standby, report: Option<&StandbyReport>, now: Time) -> PrimaryState {
    let is_cut_off = store.node(standby.primary).is_some_and(|node| node.underlay.is_cut_off);
    // Versions begin with 1, so only `unanswered` and a node that cannot follow its order give none.
    let is_silent = report.is_some_and(|report| report.version == 0);
    match primary_state(store, standby, now) {
        PrimaryState::Leaving if is_cut_off && is_silent => PrimaryState::Lost,
        state => state,
    }
}

/// Returns the state of a standby's primary.
#[must_use]
pub fn primary_state(store: &Store, standby: &Standby, now: Time) -> PrimaryState {
    match store.node(standby.primary) {
        None => PrimaryState::Lost,
        Some(node) if node.state == NodeState::Ready && has_lost_files(store, standby) => PrimaryState::Lost,
        Some(node) if node.state == NodeState::Ready && is_leaving(store, standby, node) => PrimaryState::Leaving,
        Some(node) if node.state == NodeState::Ready && directory::returns(store, standby, now) => PrimaryState::Leaving,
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

/// True if a standby takes over from a primary that is ready.
pub(crate) fn hands_over(store: &Store, standby: &Standby) -> bool {
    store.node(standby.primary).is_some_and(|primary| takes_over_from(store, standby, primary))
}

/// The same for a state of the primary that need not be in the tables.
pub(crate) fn takes_over_from(store: &Store, standby: &Standby, primary: &Node) -> bool {
    let service = store.with_standbys().find(|service| service.standbys.contains(standby));
    let can_run = service.is_some_and(|service| can_take_over(store, service, standby));
    let is_working = standby.step != StandbyStep::Outdated && standby.error.is_none();
    can_run && is_working && is_leaving(store, standby, primary)
}

/// True if a node could run the next task of a service now. For a tied service, a user decides whether the node has what it needs.
#[must_use]
pub fn could_run(store: &Store, service: &Service, node: &Node) -> bool {
    node.accepts_tasks() && if service.tie().is_some() { may_keep(service, node) } else { can_run(store, service, node) }
}

/// True for the slot that the next client of a sleeping service starts. Its files must be ready by then.
fn sleeps(service: &Service, slot: u64) -> bool {
    slot == 1 && service.is_asleep()
}

/// True if a slot has a task, or gets one with the next client.
pub(crate) fn needs_node(store: &Store, service: &Service, slot: u64) -> bool {
    desired_task(store, service, slot).is_some() || sleeps(service, slot)
}

/// Returns the reason why the slot of a standby does not continue on the node with the copy. Leaves out what passes within seconds.
pub(crate) fn obstacle(store: &Store, service: &Service, standby: &Standby) -> Option<String> {
    if is_moving(store, standby) {
        return Some("the volumes are being moved".to_owned());
    }
    if let Some(cause) = manual::cause(store, service, standby) {
        return Some(cause);
    }
    if !needs_node(store, service, standby.slot) {
        return Some(format!("{} has no task", service.spec.name));
    }
    let Some(node) = store.node(standby.node) else { return Some("its node was removed".to_owned()) };
    let reasons = lasting_refusal(store, service, node);
    (!reasons.is_empty()).then(|| format!("{}: {}", node.name(), reasons.join(", ")))
}

/// True if the slot of a standby needs a node, and could run on the one with the copy now.
fn can_take_over(store: &Store, service: &Service, standby: &Standby) -> bool {
    store.node(standby.node).is_some_and(|node| node.accepts_tasks()) && obstacle(store, service, standby).is_none()
}

/// True if the managers have no quorum without a node. A primary that loses its standby needs them to continue, so the loss of such a
/// standby would stop a healthy database.
#[must_use]
pub fn ends_quorum(store: &Store, node: &Node) -> bool {
    node.is_voter() && store.managers().filter(|other| other.is_voter()).nth(2).is_none()
}

/// Returns the volumes of a slot and the others on its node that are tied to them, with all users.
fn volumes(store: &Store, service: &Service, slot: u64, primary: NodeId) -> (Vec<String>, Ties) {
    let ties = volume::tied(store, volume::names(store, service, slot));
    let mut names = slot_volumes(service, slot);
    // A volume whose first task has not run yet does not exist.
    let can_be_copied = |name: &String| {
        let volume = store.node(primary).and_then(|node| node.volume(name));
        volume.is_none_or(|volume| volume.files.is_some() && !volume.has_options)
    };
    names.extend(ties.held_by(store, primary).into_iter().filter(can_be_copied));
    (names.into_iter().collect(), ties)
}

/// True if a node keeps the backups of these volumes. After a failover to it, they would fail.
pub(crate) fn keeps_backups(ties: &Ties, node: &Node) -> bool {
    ties.users.iter().any(|user| is_keeper(&user.service.spec, node))
}

/// True if a node is the target of a service's backups.
pub(crate) fn is_keeper(spec: &ServiceSpec, node: &Node) -> bool {
    let name = spec.labels.get(skep_options::backup::TO).and_then(|to| to.trim().strip_prefix(backup::NODE));
    name.is_some_and(|name| {
        name == node.description.hostname || node.spec.name.as_deref() == Some(name) || name == node.id.to_string()
    })
}

/// True if other services have their files on a node under one of these names. A failover to it would replace them.
fn holds_any(store: &Store, node: NodeId, volumes: &[String]) -> bool {
    volumes.iter().any(|name| volume::is_held(store, name, node))
}

/// Returns the best node for a new standby: the one to which the volumes return, or one whose loss leaves a quorum, that suits all users of the volumes, that does not keep their
/// backups, and that has few other parts of the service, standbys and tasks.
fn choose(store: &Store, service: &Service, slot: u64, primary: NodeId) -> Option<NodeId> {
    let mut copies: BTreeMap<NodeId, usize> = BTreeMap::new();
    let others = store.with_standbys().filter(|other| other.id != service.id).flat_map(|other| &other.standbys);
    others.chain(&service.standbys).for_each(|standby| *copies.entry(standby.node).or_default() += 1);
    let (names, ties) = volumes(store, service, slot, primary);
    let home = directory::home(store, &names, primary).map(|node| node.id);
    let is_suitable = |node: &&Arc<Node>| {
        node.id != primary
            && node.addr.is_some()
            && node.description.disk().is_writable()
            && node.has_working_disks(&names)
            && could_run(store, service, node)
            && !holds_any(store, node.id, &names)
            && !names.iter().any(|name| volume::has_unrelated_files(store, node, name))
    };
    let rank = |node: &&Arc<Node>| {
        let load = (store.live_on(service.id, node.id), copies.get(&node.id).copied().unwrap_or(0), store.load(node.id).tasks);
        let is_home = home == Some(node.id) && ties.fit(node);
        (
            node.underlay.is_cut_off,
            !is_home,
            ends_quorum(store, node),
            !ties.fit(node),
            node.description.disk(),
            lack_of_room(store, &ties.users, node).is_some(),
            directory::is_slow(node, &names),
            keeps_backups(&ties, node),
            load,
            node.id,
        )
    };
    store.nodes().filter(is_suitable).min_by_key(rank).map(|node| node.id)
}

/// True if the files of a standby's primary are being copied to another node, which does not use them yet.
pub(crate) fn is_moving(store: &Store, standby: &Standby) -> bool {
    standby.volumes.iter().any(|name| in_progress(store, name).is_some_and(|(_, state)| state.from == standby.primary))
}

/// Returns the slots of a service that get standbys. A stopped service keeps those that it had.
pub(crate) fn slots(store: &Store, service: &Service) -> BTreeSet<u64> {
    if manual::is_parked(store, service) {
        service.standbys.iter().map(|standby| standby.slot).chain([1]).collect()
    } else {
        slot::numbers(store, service)
    }
}

/// True if a standby is no longer needed, or should be on another node. `slots` are those of the service.
fn is_obsolete(store: &Store, service: &Service, slots: &BTreeSet<u64>, standby: &Standby, now: Time) -> bool {
    let own = slot_volumes(service, standby.slot);
    let is_elsewhere = |name: &String| store.volume(name).is_some_and(|record| record.holder != standby.primary);
    if !slots.contains(&standby.slot)
        || own.iter().any(|name| !standby.volumes.contains(name))
        || volume::names(store, service, standby.slot).iter().any(is_elsewhere)
        || holds_any(store, standby.node, &standby.volumes)
        || (sharing::keeps_others_waiting(store, service, standby) && primary_state(store, standby, now) == PrimaryState::Ready)
    {
        return true;
    }
    let Some(node) = store.node(standby.node) else { return true };
    if is_moving(store, standby) {
        return false;
    }
    let (task, is_parked) = (desired_task(store, service, standby.slot), manual::is_parked(store, service));
    // The task uses other files, or a user has removed them.
    if task.and_then(|task| task.node).is_some_and(|node| node != standby.primary)
        || (is_parked && own.iter().any(|name| store.volume(name).is_none()))
    {
        return true;
    }
    // The copy stays as long as no other one can be made.
    let has_source = match task {
        Some(task) => task.status.state == TaskState::Running,
        None => is_parked && manual::holder(store, service, standby.slot).is_some(),
    };
    if primary_state(store, standby, now) != PrimaryState::Ready || !has_source {
        return false;
    }
    let (names, ties) = volumes(store, service, standby.slot, standby.primary);
    if standby.volumes != names {
        return true;
    }
    let is_unsuitable = (node.state != NodeState::Ready && now.since(node.state_since) > REPLACE_AFTER)
        || (node.spec.availability == Availability::Drain && !is_returning(node))
        || !may_keep(service, node)
        || !node.description.disk().is_writable()
        || !node.has_working_disks(&standby.volumes)
        || standby.volumes.iter().any(|name| volume::has_unrelated_files(store, node, name));
    let other = || choose(store, service, standby.slot, standby.primary).filter(|other| *other != standby.node);
    let keeps_quorum = |other: NodeId| store.node(other).is_some_and(|other| !ends_quorum(store, other));
    let home = directory::home(store, &standby.volumes, standby.primary);
    let home = home.filter(|home| ties.fit(home));
    let has_returned = home.is_some_and(|home| now.since(home.state_since) >= directory::SETTLING && other() == Some(home.id));
    let suits_all = |other: NodeId| store.node(other).is_some_and(|other| ties.fit(other));
    (is_unsuitable && other().is_some())
        || (!ties.fit(node) && other().is_some_and(suits_all))
        || (ends_quorum(store, node) && other().is_some_and(keeps_quorum))
        || has_returned
}

/// Returns a new standby for a slot whose task runs, or whose service is stopped.
fn begin(store: &Store, service: &Service, slot: u64, now: Time, ids: &mut dyn FnMut() -> u128) -> Option<Standby> {
    let is_current = |task: &Task| task.revision == service.revision || needs_no_update(store, task);
    let runs =
        |task: &&Arc<Task>| task.status.state == TaskState::Running && is_current(task) && !volume::is_displaced(store, task);
    let primary = if manual::is_parked(store, service) {
        manual::holder(store, service, slot)?
    } else {
        desired_task(store, service, slot).filter(runs)?.node?
    };
    let primary = store.node(primary).filter(|node| node.state == NodeState::Ready)?.id;
    if shared(store, service, slot).is_some() {
        return None;
    }
    let volumes = volumes(store, service, slot, primary).0;
    // It may be stored with a service that is no longer tied to this one. Two takeovers would replace each other's files.
    let others = store.with_standbys().filter(|other| other.id != service.id).flat_map(|other| &other.standbys);
    if others.filter(|other| other.primary == primary).any(|other| other.volumes.iter().any(|name| volumes.contains(name))) {
        return None;
    }
    let node = choose(store, service, slot, primary)?;
    let id = MoveId(ids());
    let step = StandbyStep::Outdated;
    let standby = Standby {
        id,
        slot,
        volumes,
        primary,
        node,
        version: 1,
        step,
        since: now,
        error: None,
        late: None,
        accepted_age: None,
        is_manual: false,
    };
    Some(Standby { is_manual: manual::cause(store, service, &standby).is_some(), ..standby })
}

/// Ends the standbys of some volumes whose files are replaced. A failover would bring the replaced ones back. Returns true if there were
/// any.
pub fn end(service: &mut Service, volumes: &[String]) -> bool {
    let before = service.standbys.len();
    service.standbys.retain(|standby| !standby.volumes.iter().any(|name| volumes.contains(name)));
    service.standbys.len() < before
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
        Some(error) => Some(brief(&error, MAX_ERROR)),
        None if facts.of_primary.is_none() || facts.of_standby.is_none() => standby.error.clone(),
        None => late::is_too_old(standby, facts).then(|| format!("its copy is older than {} ({MAX_AGE})", span(facts.max_age))),
    }
}

/// Records a failover, and makes the standby the holder of the volumes. The planner then starts all of their users there.
fn switch(store: &Store, service: &mut Service, standby: &Standby, copy: CopyAge, transaction: &mut Transaction) {
    let slot = standby.slot;
    let from = standby.primary;
    let to = standby.node;
    let now = transaction.time;
    let failover = Failover { id: standby.id, slot, from, to, at: now, copy, stays: false };
    sharing::note_failover(store, service, standby, &failover, transaction);
    service.volume_nodes.iter_mut().filter(|(other, _)| *other == slot).for_each(|(_, node)| *node = to);
    let mut changes = VolumeChanges::new(store);
    for record in records(store, standby) {
        changes.put(installed(store, record, standby.id, to, now));
    }
    changes.add_to(transaction);
    for task in store.tasks_of_slot(service.id, SlotKey::number(slot)).filter(|task| task.is_desired()) {
        let home = VolumeHome { left: Some((from, now)), is_chosen: true, ..VolumeHome::new(to, now) };
        transaction.reads.push((ObjectKey::Task(task.id), task.meta.version));
        transaction.ops.push(Op::PutTask(Box::new(Task { home: Some(Box::new(home)), ..(**task).clone() })));
    }
}

/// Returns the next failover from a node that is down, if its standby works as expected, with the volumes that it saves. For forecasts.
pub(crate) fn expected_failover(store: &Store, now: Time) -> Option<(Transaction, Vec<String>)> {
    let mut all = store.with_standbys().flat_map(|service| service.standbys.iter().map(move |standby| (service, standby)));
    let (service, standby) = all.find(|(service, standby)| {
        standby.step == StandbyStep::Current
            && standby.error.is_none()
            && store.node(standby.primary).is_some_and(|node| node.state == NodeState::Down)
            && !is_obsolete(store, service, &slot::numbers(store, service), standby, now)
            && can_take_over(store, service, standby)
    })?;
    let mut next = Service::clone(service);
    next.standbys.retain(|other| other.id != standby.id);
    let mut transaction = Transaction::new(now, Vec::new(), Vec::new());
    switch(store, &mut next, standby, CopyAge::default(), &mut transaction);
    for op in &mut transaction.ops {
        if let Op::PutNode(node) = op
            && node.id == standby.node
        {
            // Its last report precedes the failover, and lacks the files.
            node.description.volumes = None;
        }
    }
    transaction.ops.push(Op::PutService(Box::new(next)));
    Some((transaction, standby.volumes.clone()))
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
    let slots = slots(store, service);
    if let Some(transaction) = sharing::hand_on(store, service, &slots, now) {
        return Some(transaction);
    }
    let mut transaction = Transaction::new(now, vec![(ObjectKey::Service(service.id), service.meta.version)], Vec::new());
    let mut next = Service { standbys: Vec::new(), ..service.clone() };
    if store.options(service.id).standby().is_some() {
        let all: Vec<Standby> = service.standbys.iter().map(|standby| passed_on(service, standby, &slots)).collect();
        for old in all.iter().filter(|standby| !is_obsolete(store, service, &slots, standby, now)) {
            let Some(settings) = sharing::settings(store, service, old) else { continue };
            let report = |node| reports.get(&node).and_then(|all| all.iter().find(|report| report.id == old.id));
            let facts = StandbyFacts {
                primary: reported_state(store, old, report(old.primary), now),
                can_run: can_take_over(store, service, old),
                is_manual: manual::cause(store, service, old).is_some(),
                elapsed: now.since(old.since),
                is_down: store.node(old.node).is_none_or(|node| node.state == NodeState::Down),
                // A primary without its files has nothing to continue with, so it must not prevent the takeover.
                of_primary: report(old.primary).filter(|_| !has_lost_files(store, old)),
                of_standby: report(old.node),
                max_age: settings.max_age,
            };
            if late::needs_more_room(store, service, old, &facts) {
                continue;
            }
            let late = late::age(old, &facts, settings.times.interval);
            let mut standby = Standby { error: reported_error(store, old, &facts), late, ..old.clone() };
            let verdict = judge_standby(old, &facts);
            let is_given_up =
                matches!(verdict, StandbyVerdict::End | StandbyVerdict::Enter(StandbyStep::Current | StandbyStep::Outdated));
            if is_given_up && matches!(old.step, StandbyStep::TakingOver | StandbyStep::Installing) {
                directory::note_failure(store, &mut next, old);
            }
            match verdict {
                StandbyVerdict::Stay => {}
                StandbyVerdict::AwaitsBoot => {
                    let primary = name(store, old.primary);
                    standby.error = Some(format!("it has just started, and waits {} for {primary}", span(step::COMMON_START)));
                }
                StandbyVerdict::TooOld => {
                    let limit = old.accepted_age.map_or_else(|| format!("{} ({MAX_AGE})", span(settings.max_age)), span);
                    standby.error = Some(format!("its copy is older than {limit}"));
                }
                StandbyVerdict::Enter(step) => enter(&mut standby, step, now),
                // Each switch writes both nodes, so the next one follows in its own transaction.
                StandbyVerdict::Switch(_) if next.failovers != service.failovers => {}
                StandbyVerdict::Switch(copy) => {
                    switch(store, &mut next, old, copy, &mut transaction);
                    continue;
                }
                StandbyVerdict::End => continue,
            }
            set_manual(&mut standby, facts.is_manual);
            next.standbys.push(standby);
        }
        // A slot whose standby has just ended gets the next one with the next decision, which sees the new home of its task.
        for slot in slots.into_iter().filter(|slot| all.iter().all(|old| old.slot != *slot)) {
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
