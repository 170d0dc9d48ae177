//! Moves the volumes of a task to another node, together with the task and all others that are tied to it. The state of a move is stored
//! with the set of its volumes.
//!
//! ```text
//! Copying ─► Preparing ─► Stopping ─► LastPass ─► Switched ─► Done
//!    └───────────┴────────────┴───────────┴─► Cancelled: the task runs on the source again
//! ```
//!
//! The leader sends [`source_order`] and [`target_order`] to the two nodes, and gives their reports to [`judge`]. [`change`]
//! turns the result into a transaction. Everything that a new leader needs is in the tables, and nodes can get each order several
//! times.
//!
//! A move never returns to its source after the switch. The task on the target has no lease yet, and the managers cannot tell a host
//! without power from one that is cut off and keeps writing. So the move [stalls](stall), and a user chooses the files.

pub mod restore;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use skep_options::volume::slot_volumes;
use skep_state::{ObjectKey, Op, Store, Transaction, VolumeChanges};
use skep_types::moving::{ImageOrder, MoveStep, OrderState, PassGoal, VolumeAction, VolumeMove, VolumeReport};
use skep_types::object::{Node, NodeState, Service, SlotKey, Task, TaskState, VolumeHome};
use skep_types::path::is_system;
use skep_types::spec::{MountKind, ServiceSpec};
use skep_types::stamp::{ClaimedFiles, VolumeClaim};
use skep_types::volume_record::{Remedy, VolumeRecord};
use skep_types::volume_set::VolumeSet;
use skep_types::{MoveId, NodeId, ServiceId, SetId, Time};

use crate::constraint::{fits_all, repinned};
use crate::protection::has_previous_manager;
use crate::volume::{self, Location, Ties, User, is_held};
use crate::{group, lack_of_room, standby};

/// Max duration of the last pass. Meanwhile, the service does not run.
pub const MAX_LAST_PASS: Duration = Duration::from_secs(30);
/// Time after the switch in which the report of the target may still lack the files.
const REPORT_DELAY: Duration = Duration::from_secs(30);
/// Number of failures in one step after which a move is cancelled.
const MAX_FAILURES: u32 = 3;
/// Time for the nodes to confirm the end of a move. Afterwards, the source has deleted its copy anyway.
const MAX_CONFIRMATION: Duration = Duration::from_secs(86_400);

/// The latest reports about a move. `None` stands for a node that did not answer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reports {
    /// Report of the source.
    pub source: Option<VolumeReport>,
    /// Report of the target.
    pub target: Option<VolumeReport>,
    /// Result of the service's command. `None` as long as it has not run.
    pub command: Option<Result<(), String>>,
}

/// Decision about a move.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Nothing changes.
    Wait,
    /// The next step begins.
    Enter(MoveStep),
    /// The step failed and is repeated.
    Repeat(String),
    /// The move is cancelled for this reason.
    Cancel(String),
    /// Both nodes have confirmed the end.
    Confirm,
}

/// Returns the order for the source. `target` is the latest report of the target, which must accept the files first.
#[must_use]
pub fn source_order(store: &Store, state: &VolumeMove, reports: &Reports) -> Option<VolumeAction> {
    let addr = || store.node(state.to)?.dial_addr();
    let send = |goal| Some(VolumeAction::Send { to: state.to, addr: addr()?, goal });
    match state.step {
        MoveStep::Copying => reports.target.as_ref().and_then(|_| send(PassGoal::Copy)),
        MoveStep::Preparing => reports.command.as_ref().and_then(|_| send(PassGoal::Command)),
        MoveStep::Stopping | MoveStep::Switched => None,
        MoveStep::LastPass => send(PassGoal::Last),
        // The files may have returned while the source did not answer.
        MoveStep::Done if state.volumes.iter().all(|name| !is_held(store, name, state.from)) => Some(VolumeAction::Retire),
        MoveStep::Done | MoveStep::Cancelled => Some(VolumeAction::Release),
    }
}

/// Returns the order for the target.
#[must_use]
pub fn target_order(store: &Store, state: &VolumeMove, reports: &Reports) -> Option<VolumeAction> {
    let receive = || {
        let image =
            Box::new(service(store, state).map_or(Some(ImageOrder::default()), |own| image_order(store, own, state.to))?);
        Some(VolumeAction::Receive { from: state.from, max_bytes: state.free, image })
    };
    match state.step {
        MoveStep::LastPass if is_complete(reports.source.as_ref()) => Some(VolumeAction::Install),
        MoveStep::Copying | MoveStep::Preparing | MoveStep::LastPass => receive(),
        MoveStep::Stopping | MoveStep::Switched => None,
        MoveStep::Done => Some(VolumeAction::Release),
        MoveStep::Cancelled if state.has_switched => Some(VolumeAction::Release),
        MoveStep::Cancelled => Some(VolumeAction::Discard),
    }
}

/// Returns the image that the next task of a service needs on a node.
pub(crate) fn image_order(store: &Store, service: &Service, node: NodeId) -> Option<ImageOrder> {
    let spec = store.revision(service.id, service.revision)?.for_node(store.node(node).map(|node| &**node));
    Some(ImageOrder { image: spec.container.image, pin: spec.image_pin, registry_auth: spec.registry_auth })
}

fn is_complete(report: Option<&VolumeReport>) -> bool {
    report.is_some_and(|report| report.state == OrderState::Complete)
}

/// Returns the service whose task a move awaits, unless it was removed.
#[must_use]
pub fn service<'a>(store: &'a Store, state: &VolumeMove) -> Option<&'a Arc<Service>> {
    store.service(state.service?)
}

/// Returns the set that stores a move of some volumes. `user` is the slot whose task it awaits.
fn set_for(store: &Store, id: MoveId, user: Option<(ServiceId, u64)>, volumes: &[String]) -> VolumeSet {
    let slot = user.and_then(|(id, slot)| store.own_files(store.service(id)?, slot));
    let stored = volumes.iter().flat_map(|name| store.sets_with(name)).find(|set| set.slot == slot);
    let new = || VolumeSet { id: SetId(id.0), volumes: volumes.iter().cloned().collect(), slot, ..VolumeSet::default() };
    stored.map_or_else(new, |set| VolumeSet::clone(set))
}

/// Returns the move that must switch before another one of these volumes can begin.
#[must_use]
pub fn blocking<'a>(store: &'a Store, user: Option<(ServiceId, u64)>, volumes: &[String]) -> Option<&'a VolumeMove> {
    let home = set_for(store, MoveId(0), user, volumes).id;
    // The previous release stores one move for each service.
    let has_user = |state: &VolumeMove| {
        user.is_some_and(|(id, slot)| state.service == Some(id) && (state.slot == slot || has_previous_manager(store)))
    };
    let own = store.moves().find(|(set, state)| state.step < MoveStep::Switched && (set.id == home || has_user(state)));
    own.map(|(_, state)| state).or_else(|| volumes.iter().find_map(|name| in_progress(store, name)))
}

/// Returns the transaction that stores a new move or restore.
#[must_use]
pub fn begin(store: &Store, state: VolumeMove, now: Time) -> Transaction {
    let set = set_for(store, state.id, state.service.map(|id| (id, state.slot)), &state.volumes);
    let keys = state.service.map(ObjectKey::Service).into_iter().chain([ObjectKey::Node(state.from)]);
    let mut transaction = Transaction::new(now, keys.map(|key| (key, store.version(key))).collect(), Vec::new());
    transaction.put_set(VolumeSet { volume_move: Some(state), ..set });
    transaction
}

/// Returns the volumes of a move that have records. Tasks with their own files under a shared name move without them.
fn recorded(store: &Store, state: &VolumeMove) -> Ties {
    let own = service(store, state).map(|service| store.volume_names(service, state.slot));
    let applies = |name: &&String| own.as_ref().is_none_or(|own| own.contains(*name)) && store.volume(name).is_some();
    volume::tied(store, state.volumes.iter().filter(applies).cloned())
}

/// Returns the records that a move writes when it switches.
fn switched(store: &Store, state: &VolumeMove, now: Time) -> Vec<VolumeRecord> {
    let ties = recorded(store, state);
    let records = state.volumes.iter().filter(|name| ties.volumes.contains(*name)).filter_map(|name| store.volume(name));
    let moved = records
        .filter(|record| record.holder == state.from)
        .map(|record| restore::record(state, record, now).unwrap_or_else(|| installed(store, record, state.id, state.to, now)));
    moved.chain(state.volumes.iter().filter_map(|name| replaced(store, state, store.volume(name)?, now))).collect()
}

/// Returns the next record of a volume whose recorded files a move replaces, because the service had its own under this name.
fn replaced(store: &Store, state: &VolumeMove, record: &VolumeRecord, now: Time) -> Option<VolumeRecord> {
    if state.restore.is_some() || record.holder != state.to {
        return None;
    }
    let service = service(store, state)?;
    let apart = record.apart.iter().copied().filter(|id| *id != service.id).collect();
    // The origin is that of the files on the source.
    let claim = VolumeClaim { files: ClaimedFiles::Any, ..record.claim.clone() };
    Some(installed(store, &VolumeRecord { claim, holder: state.from, apart, ..record.clone() }, state.id, state.to, now))
}

/// Returns the record of a volume after a move or a standby has put its files in place on another node.
pub(crate) fn installed(store: &Store, record: &VolumeRecord, id: MoveId, node: NodeId, now: Time) -> VolumeRecord {
    let reported = || Some(store.node(record.holder)?.volume(&record.claim.name)?.files?.stamp.origin);
    let origin = record.claim.files.origin().or_else(reported).unwrap_or_default();
    record.next(node, ClaimedFiles::Installed { id, origin }, now)
}

/// Returns the open moves whose step fits.
fn moves(store: &Store, fits: fn(MoveStep) -> bool) -> impl Iterator<Item = &VolumeMove> {
    store.moves().map(|(_, state)| state).filter(move |state| fits(state.step))
}

/// Returns the record that a volume gets if its users are held for a move.
pub(crate) fn arriving(store: &Store, record: &VolumeRecord) -> Option<VolumeRecord> {
    let name = &record.claim.name;
    let concerns = |state: &VolumeMove| [state.from, state.to].contains(&record.holder) && state.volumes.contains(name);
    let moves = moves(store, MoveStep::holds_task).filter(|state| concerns(state));
    moves.flat_map(|state| switched(store, state, state.since)).find(|next| next.claim.name == *name)
}

/// True if a node gives up its files of a volume, because they move or have just moved.
pub(crate) fn retires(store: &Store, volume: &str, node: NodeId) -> bool {
    let mut all = moves(store, |step| step != MoveStep::Cancelled);
    all.any(|state| state.restore.is_none() && state.from == node && state.volumes.iter().any(|name| name == volume))
}

/// Returns the move of a volume from or to its holder that has not switched yet.
#[must_use]
pub fn in_progress<'a>(store: &'a Store, volume: &str) -> Option<&'a VolumeMove> {
    let is_it = |state: &VolumeMove| state.volumes.iter().any(|name| name == volume);
    let is_from_holder = |state: &VolumeMove| store.volume(volume).is_none_or(|record| record.holder == state.from);
    moves(store, |step| step < MoveStep::Switched).find(|state| is_it(state) && is_from_holder(state))
}

/// Returns the source of a move that has brought a volume to this node, where no task has been seen running yet.
pub(crate) fn just_left(store: &Store, volume: &str, holder: NodeId) -> Option<NodeId> {
    let is_it =
        |state: &VolumeMove| state.restore.is_none() && state.to == holder && state.volumes.iter().any(|name| name == volume);
    moves(store, |step| step == MoveStep::Switched).find(|state| is_it(state)).map(|state| state.from)
}

/// True if the managers have tried to move these volumes from their holder, and a user has not changed their service since. They try
/// only once, because each attempt copies all files.
pub(crate) fn has_failed(store: &Store, volumes: &BTreeSet<String>) -> bool {
    let latest = volumes.iter().flat_map(|name| store.sets_with(name)).filter_map(|set| set.volume_move.as_ref());
    latest.filter(|state| state.is_automatic && state.step == MoveStep::Cancelled).any(|state| {
        let mut tasks =
            service(store, state).into_iter().flat_map(|own| User { service: Arc::clone(own), slot: state.slot }.tasks(store));
        state.volumes.iter().any(|name| is_held(store, name, state.from))
            && tasks.any(|task| task.meta.created_at <= state.since)
    })
}

/// Returns the moves that the managers must begin, because constraints exclude the holder: a volume, and the target.
#[must_use]
pub fn wanted(store: &Store) -> BTreeMap<String, NodeId> {
    let has_volumes = |(id, _): &(ServiceId, u64)| {
        store.service(*id).is_some_and(|service| volume::has_volumes(service) || group::is_grouped(store, service))
    };
    let groups = store.unplaced_groups(None).into_iter().filter(has_volumes);
    let follows = |task: &Arc<Task>| match task.remedies() {
        [Remedy::Follow { volume, node }] if in_progress(store, volume).is_none() => Some((volume.clone(), *node)),
        _ => None,
    };
    groups.flat_map(|(service, revision)| store.unplaced_of(service, revision)).filter_map(follows).collect()
}

/// Returns the task that should be running in a slot.
#[must_use]
pub fn desired_task<'a>(store: &'a Store, service: &Service, slot: u64) -> Option<&'a Arc<Task>> {
    let tasks = store.tasks_of_slot(service.id, SlotKey::number(slot)).filter(|task| task.is_desired());
    tasks.max_by_key(|task| (task.meta.created_at, task.id))
}

/// Returns a slot and all others that move with its volumes.
#[must_use]
pub fn moved_users(store: &Store, service: &Arc<Service>, slot: u64) -> Vec<User> {
    let users = volume::tied(store, store.volume_names(service, slot)).users;
    if users.is_empty() { volume::with_group(store, User { service: Arc::clone(service), slot }) } else { users }
}

/// Stops the tasks, unless other ones have taken their room on the target during the copy.
fn stop_or_cancel(store: &Store, state: &VolumeMove) -> Verdict {
    let lack = service(store, state)
        .zip(store.node(state.to))
        .and_then(|(service, target)| lack_of_room(store, &moved_users(store, service, state.slot), target));
    lack.map_or(Verdict::Enter(MoveStep::Stopping), Verdict::Cancel)
}

/// Returns the reason why a move cannot continue.
fn obstacle(store: &Store, state: &VolumeMove) -> Option<String> {
    let (from, to) = (store.node_name(state.from), store.node_name(state.to));
    let ties = recorded(store, state);
    let service = service(store, state);
    if let Some(service) = service {
        let own = slot_volumes(service, state.slot);
        if let Some(volume) = state.volumes.iter().find(|volume| !own.contains(*volume) && !ties.volumes.contains(*volume)) {
            return Some(format!("{} no longer uses the volume {volume}", service.spec.name));
        }
    }
    // Without its service, only the records show which files count.
    let is_orphan = service.is_none() && !state.volumes.iter().all(|name| is_held(store, name, state.from));
    if is_orphan || (!ties.volumes.is_empty() && ties.held_by(store, state.from).is_empty()) {
        return Some(format!("the swarm no longer uses the files on {from}"));
    }
    if let Some(volume) = ties.held_by(store, state.from).into_iter().find(|volume| !state.volumes.contains(volume)) {
        return Some(format!("a service has begun to use {volume} together with these volumes: move them again"));
    }
    let runs = |user: &User| user.service.is_hidden() && user.tasks(store).any(|task| task.node == Some(state.from));
    if ties.users.iter().any(runs) {
        return Some("a container of the swarm socket has begun to use the files".to_owned());
    }
    let Some(target) = store.node(state.to).filter(|node| node.accepts_tasks()) else {
        return Some(format!("{to} no longer accepts tasks"));
    };
    for user in service.into_iter().chain(ties.users.iter().map(|user| &user.service)) {
        let constraints = &user.spec.task.placement.constraints;
        let moved = store.node(state.from).filter(|_| state.repin).map(|source| repinned(constraints, source, target));
        if !fits_all(moved.as_ref().unwrap_or(constraints), target) {
            return Some(format!("the constraints of {} exclude {to}", user.spec.name));
        }
    }
    if store.node(state.from).is_none_or(|node: &Arc<Node>| node.state == NodeState::Down) {
        return Some(format!("{from} is down"));
    }
    // A record keeps the files in place, with or without a task.
    let service = service.filter(|_service| ties.volumes.is_empty())?;
    let Some(task) = desired_task(store, service, state.slot) else {
        return Some(format!("{}.{} was removed", service.spec.name, state.slot));
    };
    let place = task.node.or(task.home.as_ref().map(|home| home.node));
    (!state.step.holds_task() && place != Some(state.from)).then(|| format!("{} no longer runs on {from}", task.name()))
}

/// True if a task is in the slot of a move, or claims one of its volumes.
fn uses(task: &Task, state: &VolumeMove) -> bool {
    (Some(task.service), task.slot) == (state.service, state.slot)
        || task.claims().iter().any(|c| state.volumes.contains(&c.name))
}

/// True if no task uses the files of the source any more.
fn has_stopped(store: &Store, state: &VolumeMove) -> bool {
    !store.tasks_of_node(state.from).any(|task| uses(task, state) && !task.status.state.is_terminal())
}

/// Returns the task of a move's slot that is prepared on the target during the last pass. A task that waited before the move is only
/// assigned after it, and a service that is stopped has none.
fn next_task<'a>(store: &'a Store, state: &VolumeMove) -> Option<&'a Arc<Task>> {
    let is_prepared = |task: &&Arc<Task>| task.desired == TaskState::Ready || task.node.is_some();
    desired_task(store, service(store, state)?, state.slot)
        .filter(|task| is_prepared(task) && task.status.state != TaskState::Complete)
}

/// Decides how a move continues.
#[must_use]
pub fn judge(store: &Store, state: &VolumeMove, reports: &Reports, now: Time) -> Verdict {
    if state.restore.is_some() {
        return restore::judge(store, state, reports, now);
    }
    let both = is_complete(reports.source.as_ref()) && is_complete(reports.target.as_ref());
    let age = now.since(state.since);
    match state.step {
        MoveStep::Done | MoveStep::Cancelled => {
            let is_over = both || age > MAX_CONFIRMATION;
            return if is_over { Verdict::Confirm } else { Verdict::Wait };
        }
        MoveStep::Switched => {
            let Some(service) = service(store, state) else { return Verdict::Enter(MoveStep::Done) };
            // Until then, an operator can return to the files of the source.
            let runs = |task: &Arc<Task>| task.node == Some(state.to) && task.running_since.is_some();
            let next = desired_task(store, service, state.slot).filter(|_| !service.spec.mode.is_job());
            // The task cannot run before a user has moved its other volumes, too.
            let is_split =
                |task: &Task| matches!(volume::locate(store, task, &volume::names_of(store, task)), Location::Split(_));
            // Nor does it start if the target has lost those that were there before.
            let is_lost = |name: &String| {
                !state.volumes.contains(name) && store.volume(name).is_some_and(|record| volume::is_missing(store, record))
            };
            let has_lost = || store.volume_names(service, state.slot).iter().any(is_lost);
            let is_over = next.is_none_or(|task| runs(task) || (task.node.is_none() && is_split(task)) || has_lost());
            return match stall(store, state, service, age) {
                _ if is_over => Verdict::Enter(MoveStep::Done),
                _ if next.is_some_and(|task| task.running_since.is_some()) => {
                    Verdict::Cancel("the task has continued with other files".to_owned())
                }
                error if error == state.error => Verdict::Wait,
                Some(error) => Verdict::Repeat(error),
                None => Verdict::Enter(MoveStep::Switched),
            };
        }
        _ => {}
    }
    if let Some(reason) = obstacle(store, state) {
        return Verdict::Cancel(reason);
    }
    for (report, node) in [(&reports.source, state.from), (&reports.target, state.to)] {
        match report.as_ref().map(|report| &report.state) {
            Some(OrderState::Impossible(text)) => return Verdict::Cancel(format!("{}: {text}", store.node_name(node))),
            Some(OrderState::Failed(text)) => return failure(state, format!("{}: {text}", store.node_name(node))),
            _ => {}
        }
    }
    match state.step {
        MoveStep::Copying if both => Verdict::Enter(MoveStep::Preparing),
        MoveStep::Preparing => match &reports.command {
            Some(Err(text)) => Verdict::Cancel(format!("the command of skep.volume.before failed: {text}")),
            Some(Ok(())) if both => stop_or_cancel(store, state),
            _ => Verdict::Wait,
        },
        MoveStep::Stopping if has_stopped(store, state) => Verdict::Enter(MoveStep::LastPass),
        MoveStep::LastPass => {
            let next = next_task(store, state);
            let is_there = next.is_none_or(|task| task.node == Some(state.to) && !task.status.state.is_terminal());
            match (both, is_there) {
                (true, true) => Verdict::Enter(MoveStep::Switched),
                _ if age <= MAX_LAST_PASS => Verdict::Wait,
                (false, _) => Verdict::Cancel(format!("the last pass took longer than {} s", MAX_LAST_PASS.as_secs())),
                (true, false) => {
                    let cause = next.and_then(|task| task.status.err.clone()).unwrap_or_else(|| "it has no room".to_owned());
                    Verdict::Cancel(format!("{} cannot run the task: {cause}", store.node_name(state.to)))
                }
            }
        }
        _ => Verdict::Wait,
    }
}

/// Returns the error of a move whose task cannot start after the switch. If the target is lost, it names the way back to the source.
fn stall(store: &Store, state: &VolumeMove, service: &Arc<Service>, age: Duration) -> Option<String> {
    let is_lost = |name: &String| store.volume(name).is_some_and(|record| volume::is_missing(store, record));
    let (from, to, volume) = (store.node_name(state.from), store.node_name(state.to), state.volumes.first()?);
    let why = format!("skep why {} names the commands", service.spec.name);
    let (cause, caution) = match store.node(state.to) {
        None => ("was removed", "Make sure that it is off"),
        Some(node) if node.state == NodeState::Down => ("is down", "Wait for it, or make sure that it is off"),
        Some(_) if age > REPORT_DELAY && state.volumes.iter().any(is_lost) => ("has lost the files", "Check its disk"),
        Some(_) if desired_task(store, service, state.slot)?.remedies().is_empty() => return None,
        Some(_) => return Some(format!("{volume} has moved to {to}, but its task cannot start there: {why}")),
    };
    let users = moved_users(store, service, state.slot);
    let can_return = |node: &Arc<Node>| node.accepts_tasks() && users.iter().all(|user| user.excludes(node).is_none());
    let command = if store.node(state.from).is_some_and(can_return) { format!("skep volume use {volume} {from}") } else { why };
    Some(format!(
        "{volume} has moved to {to}, which {cause}. {caution}, and continue with the files that {from} had when the task stopped: \
         {command}"
    ))
}

/// True if the move of a volume has [stalled](stall).
pub(crate) fn has_stalled(store: &Store, volume: &str) -> bool {
    let mut all = moves(store, |step| step == MoveStep::Switched);
    all.any(|state| state.error.is_some() && state.volumes.iter().any(|name| name == volume))
}

fn failure(state: &VolumeMove, text: String) -> Verdict {
    if state.failures + 1 < MAX_FAILURES { Verdict::Repeat(text) } else { Verdict::Cancel(text) }
}

/// Binds a service that is bound to the node `from` to `to` instead.
fn repin(store: &Store, service: &mut Service, (from, to): (NodeId, NodeId), is_restore: bool) -> Option<Op> {
    let (from, to) = (store.node(from)?, store.node(to)?);
    let edit = |spec: &mut ServiceSpec| {
        let moved = repinned(&spec.task.placement.constraints, from, to);
        if is_restore && moved != spec.task.placement.constraints {
            require_binds(spec);
        }
        spec.task.placement.constraints = moved;
    };
    Some(revise(service, edit))
}

/// Adds the next state of a service to a transaction, which then fails if the service changes before it.
pub(crate) fn add_change(transaction: &mut Transaction, service: Service) {
    transaction.reads.push((ObjectKey::Service(service.id), service.meta.version));
    transaction.ops.push(Op::PutService(Box::new(service)));
}

/// Keeps the next node of a service from creating its bind mounts empty. They have neither a copy nor backups.
pub(crate) fn require_binds(spec: &mut ServiceSpec) {
    let binds = spec.task.container.mounts.iter_mut().filter(|mount| mount.kind == MountKind::Bind);
    binds.filter(|mount| !is_system(mount.source.as_ref())).for_each(|mount| mount.bind.create_source = false);
}

/// Changes the spec of a service, also for a rollback. Its revision stays the same, so the planner replaces no other task.
pub(crate) fn revise(service: &mut Service, edit: impl Fn(&mut ServiceSpec)) -> Op {
    edit(&mut service.spec);
    service.previous_spec.as_deref_mut().into_iter().for_each(edit);
    let spec = Arc::new(service.spec.task.clone());
    Op::PutRevision { service: service.id, revision: service.revision, spec }
}

/// Returns the transaction for a verdict. `None` if nothing changes.
///
/// When the task stops, and when a move is cancelled after that, the task gets another home. The planner then replaces it there.
#[must_use]
pub fn change(store: &Store, set: &VolumeSet, verdict: Verdict, now: Time) -> Option<Transaction> {
    let state = set.volume_move.as_ref()?;
    let mut next = state.clone();
    let step = match verdict {
        Verdict::Wait => return None,
        Verdict::Confirm => {
            next.is_confirmed = true;
            state.step
        }
        Verdict::Repeat(text) => {
            next.failures += 1;
            next.error = Some(text);
            state.step
        }
        Verdict::Cancel(reason) => {
            next.error = Some(reason);
            MoveStep::Cancelled
        }
        Verdict::Enter(step) => {
            next.error = None;
            step
        }
    };
    if step != state.step {
        (next.step, next.since, next.failures) = (step, now, 0);
        next.has_switched |= step == MoveStep::Switched;
        if step == MoveStep::Stopping {
            next.former_standby = standby::former::of_move(store, set, state, now);
        }
        next.restore = state.restore.as_ref().map(|restore| Box::new(restore::enter(restore, step)));
    }
    let home = |node| VolumeHome { is_chosen: true, ..VolumeHome::new(node, now) };
    let edit = |task: &Arc<Task>| -> Option<VolumeHome> {
        match step {
            _ if step == state.step => None,
            MoveStep::Stopping => Some(home(state.to)),
            MoveStep::Cancelled if state.step.holds_task() => Some(home(state.from)),
            // The files on the source are no alternative for users.
            MoveStep::Switched if state.restore.is_none() => {
                task.home.as_deref().map(|home| VolumeHome { left: None, ..*home })
            }
            _ => None,
        }
    };
    let read = state.service.map(ObjectKey::Service).map(|key| (key, store.version(key)));
    let mut transaction = Transaction::new(now, Vec::from_iter(read), Vec::new());
    transaction.put_set(VolumeSet { volume_move: Some(next), ..set.clone() });
    let pins = match step {
        _ if !state.repin || step == state.step => None,
        MoveStep::Stopping => Some((state.from, state.to)),
        MoveStep::Cancelled if state.step.holds_task() => Some((state.to, state.from)),
        _ => None,
    };
    if let Some((from, to)) = pins {
        let users = recorded(store, state).users;
        let all = users.iter().map(|user| &user.service).chain(service(store, state));
        for old in all.map(|service| (service.id, service)).collect::<BTreeMap<_, _>>().into_values() {
            let mut service = Service::clone(old);
            transaction.ops.extend(repin(store, &mut service, (from, to), state.restore.is_some()));
            add_change(&mut transaction, service);
        }
    }
    if step == MoveStep::Switched && step != state.step {
        let mut records = VolumeChanges::new(store);
        for record in switched(store, state, now) {
            records.put(record);
        }
        records.add_to(&mut transaction);
        if state.from == state.to {
            // A restore on the holder keeps the primary, but the copy of its standby has the replaced files.
            standby::end(store, &state.volumes, &mut transaction);
        }
    }
    if let Some((task, home)) = next_task(store, state).and_then(|task| Some((task, edit(task)?))) {
        transaction.reads.push((ObjectKey::Task(task.id), task.meta.version));
        transaction.ops.push(Op::PutTask(Box::new(Task { home: Some(Box::new(home)), ..(**task).clone() })));
    }
    Some(transaction)
}

/// True if a task is part of a move whose step fits, or of a restore that is being rolled back.
fn concerns(store: &Store, task: &Task, fits: fn(MoveStep) -> bool) -> bool {
    let rolling_back = moves(store, MoveStep::is_final).filter(|state| restore::is_rolling_back(store, state));
    moves(store, fits).chain(rolling_back).any(|state| {
        let holder = if state.step == MoveStep::Switched { state.to } else { state.from };
        let is_moved = |name: &String| state.volumes.contains(name) && is_held(store, name, holder);
        (Some(task.service), task.slot_key()) == (state.service, SlotKey::number(state.slot))
            || (volume::names_of(store, task).iter().any(is_moved) && !recorded(store, state).volumes.is_empty())
    })
}

/// True if a task may not start, because its files are between two nodes.
pub(crate) fn holds(store: &Store, task: &Task) -> bool {
    concerns(store, task, MoveStep::holds_task)
}

/// True for the steps in which the next task belongs on the target.
fn is_arriving(step: MoveStep) -> bool {
    step.holds_task() || step == MoveStep::Switched
}

/// True if a task may run on the target of a move only.
pub(crate) fn binds(store: &Store, task: &Task) -> bool {
    concerns(store, task, is_arriving)
}

/// True if a move is about to install the files of a volume, or has just done so.
pub(crate) fn brings(store: &Store, name: &str) -> bool {
    moves(store, is_arriving).any(|state| state.volumes.iter().any(|moved| moved == name))
}
