//! A restore is a move whose files come from backups. Its target may be the holder, and the holder may be lost.
//!
//! ```text
//! Copying ─► Stopping ─► LastPass ─► Switched ─► Done
//!    └──────────┴───────────┴─► Cancelled: the services continue with their previous files
//! ```
//!
//! The services keep running while the target downloads the backups. In [`Reports`], the source is that download.

use std::time::Duration;

use skep_state::Store;
use skep_types::moving::{MoveStep, OrderState, VolumeAction, VolumeMove, VolumeReport};
use skep_types::object::{NodeState, Task, TaskState};
use skep_types::restore::Restore;
use skep_types::spec::Availability;
use skep_types::stamp::ClaimedFiles;
use skep_types::volume_record::VolumeRecord;
use skep_types::{MoveId, NodeId, ServiceId, Time};

use super::{MAX_CONFIRMATION, Reports, Verdict, failure, is_complete, recorded, service, uses};
use crate::constraint::{fits_all, repinned};
use crate::placement::{lack_of_room, unfit_user};
use crate::volume::{Ties, User, is_held};

/// Max time for putting the files in place, while the services do not run. It takes longer only if the daemon has restarted and must
/// download them again.
const MAX_INSTALLATION: Duration = Duration::from_secs(60);
/// Max time for which a restore waits for its services to start. Afterwards, another backup can be restored.
const MAX_START: Duration = Duration::from_secs(60);

/// Returns the first state of a restore for a slot, from the holder to the node that gets the files.
#[must_use]
pub fn begin(id: MoveId, user: (ServiceId, u64), (from, to): (NodeId, NodeId), restore: Restore, now: Time) -> VolumeMove {
    let volumes = restore.backups.iter().map(|backup| backup.volume.clone()).collect();
    let size = Some(restore.backups.iter().fold(0, |sum, backup| backup.size.saturating_add(sum)));
    VolumeMove { size, restore: Some(Box::new(restore)), ..VolumeMove::new(id, volumes, Some(user), (from, to), now) }
}

/// Returns the order for the target that follows the download.
#[must_use]
pub fn target_order(state: &VolumeMove, reports: &Reports) -> Option<VolumeAction> {
    match state.step {
        MoveStep::LastPass if is_confirmed_download(state, reports.source.as_ref()) => Some(VolumeAction::Install),
        MoveStep::Cancelled if must_discard(state) => Some(VolumeAction::Discard),
        MoveStep::Cancelled | MoveStep::Done => Some(VolumeAction::Release),
        _ => None,
    }
}

/// True if the target has downloaded the backups that the user has confirmed. Retention may have deleted them since.
fn is_confirmed_download(state: &VolumeMove, report: Option<&VolumeReport>) -> bool {
    let wanted = state.restore.iter().flat_map(|restore| &restore.backups).map(|backup| (&backup.volume, backup.time));
    let found = report.iter().flat_map(|report| &report.backups).map(|backup| (&backup.volume, backup.time));
    is_complete(report) && wanted.eq(found)
}

/// Returns the record that a volume gets from a restore.
pub(super) fn record(state: &VolumeMove, old: &VolumeRecord, now: Time) -> Option<VolumeRecord> {
    let backup = state.restore.as_ref()?.backups.iter().find(|backup| backup.volume == old.claim.name)?;
    let origin = backup.origin.restored(old.claim.files.origin(), state.id);
    Some(old.next(state.to, ClaimedFiles::Installed { id: state.id, origin }, now))
}

/// Returns the part of a move for its next step.
pub(super) fn enter(restore: &Restore, step: MoveStep) -> Restore {
    Restore {
        source: restore.source.clone().filter(|_| step < MoveStep::Switched),
        backups: restore.backups.clone(),
        may_be_installed: restore.may_be_installed || step == MoveStep::LastPass,
    }
}

/// True if the target of a cancelled restore may have to return to its previous files.
fn must_discard(state: &VolumeMove) -> bool {
    let is_cancelled = state.step == MoveStep::Cancelled && !state.has_switched && !state.is_confirmed;
    is_cancelled && state.restore.as_ref().is_some_and(|restore| restore.may_be_installed)
}

/// True while the holder returns to its previous files after a cancellation. A task would get a mixture of both. A holder that is lost
/// starts no task, and its users need the remedies for that.
#[must_use]
pub fn is_rolling_back(store: &Store, state: &VolumeMove) -> bool {
    must_discard(state) && state.from == state.to && !is_lost(store, state.to)
}

fn is_lost(store: &Store, node: NodeId) -> bool {
    store.node(node).is_none_or(|node| node.state == NodeState::Down)
}

/// Returns the reason why the users of volumes cannot continue on a node. The holder needs to accept no tasks: a user may restore its
/// files during its maintenance.
#[must_use]
pub fn unsuitable(store: &Store, ties: &Ties, (from, to): (NodeId, NodeId), repin: bool) -> Option<String> {
    let host = store.node_name(to);
    let Some(target) = store.node(to).filter(|_| !is_lost(store, to)) else { return Some(format!("{host} is down")) };
    if from == to {
        return None;
    }
    if !target.accepts_tasks() {
        return Some(format!("{host} accepts no tasks"));
    }
    let excluded = |user: &User| {
        let constraints = &user.service.spec.task.placement.constraints;
        let moved = store.node(from).map(|source| repinned(constraints, source, target));
        let (service, constraint) = (&user.service.spec.name, user.excludes(target)?);
        match moved.is_some_and(|moved| fits_all(&moved, target)) {
            true if repin => None,
            true => {
                Some(format!("{service} is bound by {constraint}: add --repin to bind it to {host}, and change the stack file"))
            }
            false => Some(format!(
                "{service} cannot run on {host} because of its constraint {constraint}. To remove it: skep service update \
                 --constraint-rm '{constraint}' {service}"
            )),
        }
    };
    ties.users.iter().find_map(excluded)
}

fn obstacle(store: &Store, state: &VolumeMove) -> Option<String> {
    let ties = recorded(store, state);
    if let Some((volume, service)) =
        state.volumes.iter().find(|volume| !ties.volumes.contains(*volume)).zip(service(store, state))
    {
        return Some(format!("{} no longer uses the volume {volume}", service.spec.name));
    }
    if let Some(volume) = state.volumes.iter().find(|volume| !is_held(store, volume, state.from)) {
        return Some(format!("the swarm has continued with other files of {volume} meanwhile"));
    }
    unsuitable(store, &ties, (state.from, state.to), state.repin)
}

/// Returns the reason why running services must not be stopped for a restore on another node. Without a running one, nothing gets worse.
#[must_use]
pub fn needless_stop(store: &Store, ties: &Ties, (from, to): (NodeId, NodeId)) -> Option<String> {
    let runs = ties.users.iter().flat_map(|user| user.tasks(store)).any(|task| task.status.state == TaskState::Running);
    if from == to || !runs || is_lost(store, from) {
        return None;
    }
    let lack = lack_of_room(store, &ties.users, store.node(to)?)?;
    Some(format!("{lack}: make room there, or choose another node"))
}

/// Returns the reason why the users of volumes would wait on another node: a volume without backups cannot follow them.
#[must_use]
pub fn left_behind(store: &Store, ties: &Ties, (from, to): (NodeId, NodeId)) -> Option<String> {
    if from == to || is_lost(store, from) {
        return None;
    }
    let volume = ties.held_by(store, from).into_iter().find(|volume| crate::backups::is_left_out(store, volume))?;
    let host = store.node_name(from);
    Some(format!("{volume} has no backups, and would stay on {host}: restore without --node, and then use skep volume move"))
}

/// True if no task uses the files of the holder any more. The next tasks may be prepared on the same node, but they are held.
fn has_stopped(store: &Store, state: &VolumeMove) -> bool {
    let may_run = |task: &Task| task.desired > TaskState::Ready && !task.status.state.is_terminal();
    !store.tasks_of_node(state.from).any(|task| uses(task, state) && may_run(task))
}

/// True if the services have started with the restored files, or cannot because another volume of theirs is elsewhere, or because the
/// node is drained or does not suit them.
fn has_started(store: &Store, state: &VolumeMove) -> bool {
    let ties = recorded(store, state);
    let is_elsewhere = |name: &String| store.volume(name).is_some_and(|record| record.holder != state.to);
    let services = ties.users.iter().filter(|user| !user.service.spec.mode.is_job());
    ties.volumes.iter().any(is_elsewhere)
        || store
            .node(state.to)
            .is_some_and(|node| node.spec.availability == Availability::Drain || unfit_user(store, &ties.users, node).is_some())
        || services.flat_map(|user| user.tasks(store)).all(|task| task.running_since.is_some())
}

/// Decides how a restore continues.
pub(super) fn judge(store: &Store, state: &VolumeMove, reports: &Reports, now: Time) -> Verdict {
    let age = now.since(state.since);
    match state.step {
        MoveStep::Done | MoveStep::Cancelled => {
            let is_over = is_complete(reports.target.as_ref()) || (age > MAX_CONFIRMATION && !must_discard(state));
            return if is_over { Verdict::Confirm } else { Verdict::Wait };
        }
        MoveStep::Switched if age > MAX_START || has_started(store, state) => return Verdict::Enter(MoveStep::Done),
        MoveStep::Switched => return Verdict::Wait,
        _ => {}
    }
    if let Some(reason) = obstacle(store, state) {
        return Verdict::Cancel(reason);
    }
    let host = store.node_name(state.to);
    for report in [&reports.source, &reports.target].into_iter().flatten() {
        match &report.state {
            OrderState::Impossible(text) => return Verdict::Cancel(format!("{host}: {text}")),
            OrderState::Failed(text) => return failure(state, format!("{host}: {text}")),
            OrderState::Working | OrderState::Complete => {}
        }
    }
    let download = reports.source.as_ref();
    match state.step {
        _ if is_complete(download) && !is_confirmed_download(state, download) => {
            Verdict::Cancel("the chosen backup was deleted meanwhile".to_owned())
        }
        MoveStep::Copying if is_complete(download) => needless_stop(store, &recorded(store, state), (state.from, state.to))
            .map_or(Verdict::Enter(MoveStep::Stopping), Verdict::Cancel),
        // A lost holder cannot report that. Whatever its tasks still write, the user has given up these files.
        MoveStep::Stopping if is_lost(store, state.from) || has_stopped(store, state) => Verdict::Enter(MoveStep::LastPass),
        MoveStep::LastPass if is_complete(reports.target.as_ref()) => Verdict::Enter(MoveStep::Switched),
        MoveStep::LastPass if age > MAX_INSTALLATION => {
            Verdict::Cancel(format!("{host} has not put the files in place within {} s", MAX_INSTALLATION.as_secs()))
        }
        _ => Verdict::Wait,
    }
}
