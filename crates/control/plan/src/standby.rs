//! Keeps a copy of each set of volumes on a second node, and lets that node take over when the first one fails.
//!
//! The leader sends [`orders`] to the nodes, and gives their reports to [`crate::sets::reconcile`]. Everything that a new leader needs is
//! in the tables, and nodes can get each order several times.

mod directory;
mod ends;
pub(crate) mod former;
mod handover;
mod journal;
mod late;
mod manual;
mod step;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use skep_options::standby::{MAX_AGE, fails_over, span};
use skep_options::volume::slot_volumes;
use skep_state::{ObjectKey, Op, Store, Transaction, VolumeChanges};
use skep_types::object::{Node, NodeState, Service, SlotKey, Task, VolumeHome};
use skep_types::spec::{Availability, ServiceSpec};
use skep_types::standby::{CopyAge, Failover, MAX_DUTIES, Standby, StandbyDuty, StandbyOrders, StandbyReport, StandbyStep};
use skep_types::volume_record::VolumeRecord;
use skep_types::volume_set::VolumeSet;
use skep_types::{MoveId, NodeId, Time, backup};
use skep_units::text::brief;

use crate::constraint::fits_all;
use crate::moving::{add_change, desired_task, image_order, in_progress, installed};
use crate::placement::{can_run, lack_of_room, lasting_refusal, unfit_user};
use crate::protection::has_previous_manager;
use crate::sets::{self, Source, Users, policy};
use crate::slot;
use crate::volume::{self, Ties, User, is_returning};
pub(crate) use directory::{expected_return, is_in_use as uses_directory};
pub use ends::add_ends;
pub(crate) use handover::holds;
pub use journal::{JournalRestart, awaited_restart, has_journals, is_switching, wants_journal};
pub(crate) use journal::{needs_consent, restart_for, shortened};
pub(crate) use manual::cause as manual_cause;
pub use manual::{for_nodes, may_keep, set_manual};
pub use step::{PrimaryState, StandbyFacts, StandbyVerdict, judge_standby};

/// Max failovers that a set remembers.
const MAX_FAILOVERS: usize = 32;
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
    for (set, standby) in store.standbys() {
        let users = Users::of(store, set);
        let Some(policy) = policy::resolve(store, set, &users) else { continue };
        let addr = store.node(standby.node).and_then(|node| node.dial_addr());
        for (node, is_primary) in [(standby.primary, true), (standby.node, false)] {
            let left_at = if is_primary || standby.is_manual { None } else { directory::left_at(store, standby) };
            let service = users.first().map(|user| &user.service.spec.name).or(policy.services.first());
            let (standby, service, times) = (for_nodes(standby), service.cloned().unwrap_or_default(), policy.settings.times);
            let former = former::of_set(store, set, standby.primary).filter(|(_, keeper)| *keeper == node);
            let journal_group = journal::group(store, &users, &policy, &standby);
            all.entry(node).or_default().duties.push(StandbyDuty {
                standby,
                service,
                is_primary,
                addr,
                times,
                left_at,
                continues: former.map(|(id, _)| id),
                journal_group,
            });
        }
        let image = users.first().and_then(|user| image_order(store, &user.service, standby.node));
        all.entry(standby.node).or_default().images.extend(image.map(|image| (standby.id, image)));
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
            && report.is_some_and(|report| {
                report.version == standby.version
                    && !report.needs_decision()
                    && report.error.is_none()
                    && (node != standby.node
                        || (&report.changed, report.has_changes) == (&standby.changed, standby.has_changes))
                    && (node != standby.primary || report.periodic == standby.periodic)
            })
    };
    let all = || store.standbys().map(|(_, standby)| standby);
    let is_working = |standby: &Standby| standby.step == StandbyStep::Current && standby.error.is_none();
    // Further reports are those of standbys that have ended.
    reports.values().map(Vec::len).sum::<usize>() == 2 * all().count()
        && all().all(|standby| is_working(standby) && confirms(standby.primary, standby) && confirms(standby.node, standby))
}

/// Returns the standby of a volume's recorded files.
#[must_use]
pub fn of_volume<'a>(store: &'a Store, volume: &str) -> Option<&'a Standby> {
    // A service on another node may have its own files under the same name.
    let holder = store.volume(volume).map(|record| record.holder);
    let is_it = |standby: &&Standby| {
        standby.volumes.iter().any(|name| name == volume) && holder.is_none_or(|holder| holder == standby.primary)
    };
    store.sets_with(volume).filter_map(|set| set.standby.as_ref()).find(is_it)
}

/// Returns the records of a standby's volumes that its primary holds.
fn records<'a>(store: &'a Store, standby: &'a Standby) -> impl Iterator<Item = &'a VolumeRecord> {
    standby.volumes.iter().filter_map(|name| store.volume(name)).filter(|record| record.holder == standby.primary)
}

/// True if the primary reports that it has lost files.
fn has_lost_files(store: &Store, standby: &Standby) -> bool {
    let is_lost = |record: &VolumeRecord| volume::is_missing(store, record) && !directory::is_in_use(store, record);
    let is_used = |record: &VolumeRecord| !store.volume_users(&record.claim.name, None).is_empty();
    // Files that no service needs any more are not worth the latest changes of the others.
    records(store, standby).filter(|record| is_lost(record)).any(|lost| is_used(lost) || !records(store, standby).any(is_used))
}

/// Names a service that relies on a standby, but could not run on its node. A drain must not take shared
/// volumes along for some of their services. After a loss, some running services are better than none.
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
    let all = store.standbys().map(|(_, standby)| standby);
    let own = all.filter(|standby| [standby.primary, standby.node].contains(&node));
    own.map(|standby| StandbyReport { id: standby.id, error: Some(error.clone()), ..StandbyReport::default() }).collect()
}

/// Returns the state of a primary with this report. One that neither its peers nor the leader reach cannot hand over its last changes.
fn reported_state(store: &Store, standby: &Standby, report: Option<&StandbyReport>, now: Time) -> PrimaryState {
    let Some(node) = store.node(standby.primary) else { return PrimaryState::Lost };
    // Versions begin with 1, so only `unanswered` and a node that cannot follow its order give none.
    let is_silent = report.is_some_and(|report| report.version == 0);
    let steps_down = report.is_some_and(|report| report.is_leaving) && !is_returning(node) && !ends_quorum(store, node);
    match primary_state(store, standby, now) {
        PrimaryState::Leaving if node.underlay.is_cut_off && is_silent => PrimaryState::Lost,
        PrimaryState::Ready if steps_down => PrimaryState::Leaving,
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
    let users = Users::of_standby(store, standby);
    let is_working = standby.step != StandbyStep::Outdated && standby.error.is_none();
    is_working && can_take_over(store, &users, standby) && is_leaving(store, standby, primary)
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

/// True if a node could take over a set at a user's request: one of its services could run there, or it has none.
#[must_use]
pub fn could_continue(store: &Store, users: &Users, node: &Node) -> bool {
    match users.first() {
        Some(_) => users.requesting().any(|user| could_run(store, &user.service, node)),
        None => node.accepts_tasks(),
    }
}

/// Returns the reason why a slot does not continue on the node with the copy, even if the standby is not manual. Leaves out what passes
/// within seconds.
pub(crate) fn obstacle(store: &Store, service: &Service, slot: u64, standby: &Standby) -> Option<String> {
    if is_moving(store, standby) {
        return Some("the volumes are being moved".to_owned());
    }
    if !needs_node(store, service, slot) {
        return Some(format!("{} has no task", service.spec.name));
    }
    let Some(node) = store.node(standby.node) else { return Some("its node was removed".to_owned()) };
    let reasons = lasting_refusal(store, service, node);
    (!reasons.is_empty()).then(|| format!("{}: {}", node.name(), reasons.join(", ")))
}

/// True if a standby needs no request, and one of its users could run on the node with the copy now.
fn can_take_over(store: &Store, users: &Users, standby: &Standby) -> bool {
    store.node(standby.node).is_some_and(|node| node.accepts_tasks())
        && manual::cause(store, users, standby, None).is_none()
        && users.active().any(|user| obstacle(store, &user.service, user.slot, standby).is_none())
}

/// True if the managers have no quorum without a node. A primary that loses its standby needs them to continue, so the loss of such a
/// standby would stop a healthy database.
#[must_use]
pub fn ends_quorum(store: &Store, node: &Node) -> bool {
    node.is_voter() && store.managers().filter(|other| other.is_voter()).nth(2).is_none()
}

/// Returns the members of a set that a standby would copy from a source, with all users.
fn volumes(store: &Store, set: &VolumeSet, source: &Source<'_>) -> (Vec<String>, Ties) {
    let (names, ties) = sets::members(store, set, source);
    let own = source.running().map(|user| slot_volumes(&user.service, user.slot)).unwrap_or_default();
    // A volume whose first task has not run yet does not exist.
    let can_be_copied = |name: &String| {
        let volume = store.node(source.node).and_then(|node| node.volume(name));
        own.contains(name) || volume.is_none_or(|volume| volume.files.is_some() && !volume.has_options)
    };
    (names.into_iter().filter(can_be_copied).collect(), ties)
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
fn choose(store: &Store, set: &VolumeSet, source: &Source<'_>) -> Option<NodeId> {
    let mut copies: BTreeMap<NodeId, usize> = BTreeMap::new();
    store.standbys().for_each(|(_, standby)| *copies.entry(standby.node).or_default() += 1);
    let ((names, ties), primary) = (volumes(store, set, source), source.node);
    let service = source.user.map(|user| &*user.service);
    let constraints = set.policy.as_ref().map_or(&[][..], |policy| &policy.constraints);
    let home = directory::home(store, &names, primary).map(|node| node.id);
    let is_suitable = |node: &&Arc<Node>| {
        node.id != primary
            && node.addr.is_some()
            && node.description.disk().is_writable()
            && node.has_working_disks(&names)
            && service
                .map_or_else(|| node.accepts_tasks() && fits_all(constraints, node), |service| could_run(store, service, node))
            && !holds_any(store, node.id, &names)
            && !names.iter().any(|name| volume::has_unrelated_files(store, node, name))
    };
    let of_stack = journal::nodes_of_stack(store, set, source.node);
    let former = former::of_set(store, set, primary).map(|(_, node)| node);
    let rank = |node: &&Arc<Node>| {
        let own = service.map(|service| store.live_on(service.id, node.id));
        let load = (own, copies.get(&node.id).copied().unwrap_or(0), store.load(node.id).tasks);
        let is_home = home == Some(node.id) && ties.fit(node);
        (
            node.underlay.is_cut_off,
            !is_home,
            ends_quorum(store, node),
            !ties.fit(node),
            node.description.disk(),
            lack_of_room(store, &ties.users, node).is_some(),
            directory::is_slow(node, &names),
            !of_stack.contains(&node.id),
            keeps_backups(&ties, node),
            (former != Some(node.id), load),
            node.id,
        )
    };
    store.nodes().filter(is_suitable).min_by_key(rank).map(|node| node.id)
}

/// True if the files of a standby's primary are being copied to another node, which does not use them yet.
pub(crate) fn is_moving(store: &Store, standby: &Standby) -> bool {
    standby.volumes.iter().any(|name| in_progress(store, name).is_some_and(|state| state.from == standby.primary))
}

/// Returns the slots of a service that get standbys. Those that a user has stopped also keep the ones that they had.
pub(crate) fn slots(store: &Store, service: &Service) -> BTreeSet<u64> {
    let slots = slot::numbers(store, service);
    if slots.is_empty() { [1].into() } else { slots }
}

/// True if a standby no longer has the files that the swarm uses.
pub(crate) fn is_void(store: &Store, set: &VolumeSet, users: &Users, standby: &Standby) -> bool {
    let is_elsewhere = |name: &String| store.volume(name).is_some_and(|record| record.holder != standby.primary);
    let has_left = |user: &User| {
        desired_task(store, &user.service, user.slot).and_then(|task| task.node).is_some_and(|node| node != standby.primary)
    };
    let has_records = set.slot.is_none() && standby.volumes.iter().any(|name| store.volume(name).is_some());
    holds_any(store, standby.node, &standby.volumes)
        || match has_records {
            true => standby.volumes.iter().any(is_elsewhere),
            false => !is_moving(store, standby) && users.active().any(has_left),
        }
}

/// True if a node would refuse a standby, and another one should keep its place there. Those of volumes in use come first.
fn must_give_way(store: &Store, users: &Users, standby: &Standby) -> bool {
    let others = || store.standbys().map(|(_, other)| other).filter(|other| other.id != standby.id);
    let is_full = |node: NodeId| others().filter(|other| [other.primary, other.node].contains(&node)).count() >= MAX_DUTIES;
    users.is_idle() && (is_full(standby.primary) || is_full(standby.node))
}

/// True if a standby is void, or a better one can begin. It stays as long as no other copy can be made.
fn is_obsolete(store: &Store, set: &VolumeSet, users: &Users, standby: &Standby, now: Time) -> bool {
    let Some(node) = store.node(standby.node).filter(|_node| !is_void(store, set, users, standby)) else { return true };
    if is_moving(store, standby) || primary_state(store, standby, now) != PrimaryState::Ready {
        return false;
    }
    let sources = sets::sources(store, set, users);
    let Some(source) = sources.first() else { return false };
    let (names, ties) = volumes(store, set, source);
    if standby.volumes != names || must_give_way(store, users, standby) {
        return true;
    }
    let is_unsuitable = (node.state != NodeState::Ready && now.since(node.state_since) > REPLACE_AFTER)
        || (node.spec.availability == Availability::Drain && !is_returning(node))
        || source.user.is_some_and(|user| !may_keep(&user.service, node))
        || !node.description.disk().is_writable()
        || !node.has_working_disks(&standby.volumes)
        || standby.volumes.iter().any(|name| volume::has_unrelated_files(store, node, name));
    let other = || choose(store, set, source).filter(|other| *other != standby.node);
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

/// Returns a new standby for a set that has its members.
pub(crate) fn begin(store: &Store, set: &VolumeSet, now: Time, ids: &mut dyn FnMut() -> u128) -> Option<Standby> {
    let users = Users::of(store, set);
    let sources = sets::sources(store, set, &users);
    let (source, node) = sources.iter().find_map(|source| Some((source, choose(store, set, source)?)))?;
    let (volumes, primary) = (volumes(store, set, source).0, source.node);
    // A slot with its own files can also mount recorded ones. Two takeovers would replace each other's files.
    let others = volumes.iter().flat_map(|name| store.sets_with(name)).filter(|other| other.id != set.id);
    if volumes.is_empty() || others.flat_map(|other| &other.standby).any(|other| other.primary == primary) {
        return None;
    }
    let slot = source.user.map_or(0, |user| user.slot);
    let standby = Standby { slot, ..Standby::new(MoveId(ids()), volumes, primary, node, now) };
    if is_void(store, set, &users, &standby) || must_give_way(store, &users, &standby) {
        return None;
    }
    let is_manual = manual::cause(store, &users, &standby, None).is_some();
    let is_idle = manual::is_idle(store, &users, &standby);
    // The previous release would let a manual standby take over.
    (!is_manual || !has_previous_manager(store)).then_some(Standby { is_manual, is_idle, ..standby })
}

/// Ends the standbys of some volumes whose files are replaced. A failover would bring the replaced ones back.
pub fn end<'a>(store: &Store, volumes: impl IntoIterator<Item = &'a String>, transaction: &mut Transaction) {
    for name in volumes {
        let has_them = |set: &&Arc<VolumeSet>| {
            set.standby.as_ref().is_some_and(|standby| set.slot.is_none() || volume::is_held(store, name, standby.primary))
        };
        for set in store.sets_with(name).filter(has_them) {
            transaction.put_set(VolumeSet { standby: None, ..transaction.changed_set(set) });
        }
    }
}

/// Begins a step.
pub fn enter(standby: &mut Standby, step: StandbyStep, now: Time) {
    if step != standby.step {
        standby.since = now;
    }
    if step == StandbyStep::Outdated {
        standby.synchronous.clear();
    }
    (standby.step, standby.version, standby.accepted_age) = (step, standby.version + 1, None);
}

/// Returns the error that the nodes report. Without a report of both, the known one may still apply.
fn reported_error(store: &Store, standby: &Standby, facts: &StandbyFacts<'_>) -> Option<String> {
    let reports = [(standby.primary, facts.of_primary), (standby.node, facts.of_standby)];
    let error =
        reports.iter().find_map(|(node, report)| Some(format!("{}: {}", store.node_name(*node), (*report)?.error.as_ref()?)));
    match error {
        Some(error) => Some(brief(&error, MAX_ERROR)),
        None if facts.of_primary.is_none() || facts.of_standby.is_none() => standby.error.clone(),
        None => late::is_too_old(standby, facts).then(|| format!("its copy is older than {} ({MAX_AGE})", span(facts.max_age))),
    }
}

/// Records a failover, and makes the standby the holder of the volumes. The planner then starts all of their users there.
fn switch(store: &Store, set: &mut VolumeSet, users: &Users, standby: &Standby, copy: CopyAge, transaction: &mut Transaction) {
    let (from, to, now) = (standby.primary, standby.node, transaction.time);
    // A planned failover must not hide an earlier loss.
    let synchronous = standby.synchronous.clone();
    let periodic =
        standby.volumes.iter().filter(|name| !synchronous.is_empty() && !synchronous.contains(name)).cloned().collect();
    let failover =
        Failover { id: standby.id, slot: standby.slot, from, to, at: now, copy, stays: false, synchronous, periodic };
    set.failovers.retain(|old| old.from != from || (!failover.may_have_lost() && old.may_have_lost()));
    set.failovers.push(failover);
    set.failovers.drain(..set.failovers.len().saturating_sub(MAX_FAILOVERS));
    let mut changes = VolumeChanges::new(store);
    for record in records(store, standby) {
        changes.put(installed(store, record, standby.id, to, now));
    }
    changes.add_to(transaction);
    // The records lead all tasks there. A home works even without records, so only a user whose volumes all move gets one.
    let has_all = |user: &&User| slot_volumes(&user.service, user.slot).iter().all(|name| standby.volumes.contains(name));
    let first = users.requesting().find(has_all);
    let services: BTreeMap<_, _> = users.all().map(|user| (user.service.id, &user.service)).collect();
    for old in services.into_values() {
        let mut service = Service::clone(old);
        if standby.is_manual {
            transaction.ops.extend(store.node(to).and_then(|node| manual::tie_to(&mut service, node)));
        }
        let own = first.filter(|user| user.service.id == old.id).map(|user| user.slot);
        service.volume_nodes.iter_mut().filter(|(slot, _)| Some(*slot) == own).for_each(|(_, node)| *node = to);
        if service != **old {
            add_change(transaction, service);
        }
    }
    let tasks = first.into_iter().flat_map(|user| store.tasks_of_slot(user.service.id, SlotKey::number(user.slot)));
    for task in tasks.filter(|task| task.is_desired()) {
        let home = VolumeHome { left: Some((from, now)), is_chosen: true, ..VolumeHome::new(to, now) };
        transaction.reads.push((ObjectKey::Task(task.id), task.meta.version));
        transaction.ops.push(Op::PutTask(Box::new(Task { home: Some(Box::new(home)), ..(**task).clone() })));
    }
}

/// True if a standby takes over as soon as its primary fails or must be left.
pub(crate) fn is_prepared(store: &Store, set: &VolumeSet, standby: &Standby) -> bool {
    let users = Users::of(store, set);
    standby.step != StandbyStep::Outdated
        && standby.error.is_none()
        && !standby.is_manual
        && !is_void(store, set, &users, standby)
        && can_take_over(store, &users, standby)
}

/// Returns the result of a takeover that works as expected. For forecasts.
pub(crate) fn expected_takeover(store: &Store, set: &VolumeSet, standby: &Standby, now: Time) -> Transaction {
    let mut next = VolumeSet { standby: None, ..set.clone() };
    let mut transaction = Transaction::new(now, Vec::new(), Vec::new());
    switch(store, &mut next, &Users::of(store, set), standby, CopyAge::default(), &mut transaction);
    for op in &mut transaction.ops {
        if let Op::PutNode(node) = op
            && node.id == standby.node
        {
            // Its last report precedes the failover, and lacks the files.
            node.description.volumes = None;
        }
    }
    transaction.put_set(next);
    transaction
}

/// Brings the standby of a set one step further, or ends it. The changes of other objects are added to the transaction.
pub(crate) fn advance(
    store: &Store,
    set: &mut VolumeSet,
    users: &Users,
    reports: &StandbyReports,
    transaction: &mut Transaction,
) {
    let now = transaction.time;
    let Some((old, settings)) = &set.standby.take().zip(set.policy.as_ref().map(|policy| policy.settings)) else { return };
    let is_manual = manual::cause(store, users, old, None).is_some();
    if is_obsolete(store, set, users, old, now) || (is_manual && has_previous_manager(store)) {
        return;
    }
    let report = |node| reports.get(&node).and_then(|all| all.iter().find(|report| report.id == old.id));
    // The report that makes a standby current must already prevent its return.
    let changed = report(old.node).map_or(&old.changed, |report| &report.changed).as_ref().map(|path| brief(path, MAX_ERROR));
    let old = &journal::with_kinds(Standby { changed, ..old.clone() }, report(old.primary), report(old.node));
    let primary = reported_state(store, old, report(old.primary), now);
    let facts = StandbyFacts {
        primary,
        has_tasks: primary == PrimaryState::Leaving && handover::has_tasks(store, old, now),
        can_run: can_take_over(store, users, old),
        is_manual,
        elapsed: now.since(old.since),
        is_down: store.node(old.node).is_none_or(|node| node.state == NodeState::Down),
        // A primary without its files has nothing to continue with, so it must not prevent the takeover.
        of_primary: report(old.primary).filter(|_| !has_lost_files(store, old)),
        of_standby: report(old.node),
        max_age: settings.max_age,
        needs_consent: needs_consent(store, old),
    };
    if late::needs_more_room(store, set, users, old, &facts) {
        return;
    }
    let late = late::age(old, &facts, settings.times.interval);
    let error = directory::loss(store, old, now).or_else(|| reported_error(store, old, &facts));
    let mut standby = Standby { error, late, ..old.clone() };
    let verdict = judge_standby(old, &facts);
    let is_given_up =
        matches!(verdict, StandbyVerdict::End | StandbyVerdict::Enter(StandbyStep::Current | StandbyStep::Outdated));
    if is_given_up && (old.handover.is_some() || matches!(old.step, StandbyStep::TakingOver | StandbyStep::Installing)) {
        directory::note_failure(store, set, old);
    }
    match verdict {
        StandbyVerdict::Stay => {}
        StandbyVerdict::AwaitsBoot => {
            let primary = store.node_name(old.primary);
            standby.error = Some(format!("it has just started, and waits {} for {primary}", span(step::COMMON_START)));
        }
        StandbyVerdict::TooOld => {
            let limit = old.accepted_age.map_or_else(|| format!("{} ({MAX_AGE})", span(settings.max_age)), span);
            standby.error = Some(format!("its copy is older than {limit}"));
        }
        StandbyVerdict::NeedsConsent => standby.error = Some("its copy may lack commits".to_owned()),
        StandbyVerdict::Enter(step) => enter(&mut standby, step, now),
        StandbyVerdict::Promised(synchronous) => {
            enter(&mut standby, StandbyStep::Current, now);
            standby.synchronous = synchronous;
        }
        StandbyVerdict::Switch(copy) => return switch(store, set, users, old, copy, transaction),
        StandbyVerdict::End => return,
    }
    let is_idle = manual::is_idle(store, users, old);
    let has_copy =
        matches!((old.step, standby.step), (_, StandbyStep::Current) | (StandbyStep::Current, StandbyStep::Outdated));
    if is_idle && !old.is_idle && has_copy {
        // The primary sends a copy for each new version, and only one from after this step counts.
        enter(&mut standby, StandbyStep::Outdated, now);
        standby.is_idle = true;
    }
    standby.is_idle &= is_idle;
    set_manual(&mut standby, is_manual);
    standby.handover = handover::start(&standby, &facts, now);
    set.standby = Some(standby);
}
