//! The next steps of the restore of a stack. No service runs with a part of the files.
//!
//! ```text
//! Stopping ─► Restoring ─► Switching ─► Completing ─► Starting
//!                 │            └────────────┴─► failed: the stack stays stopped
//!                 └─► Undoing ─► Starting, with the previous files and specs
//!                        └─► failed: the stack stays stopped
//! ```
//!
//! The leader works on the [`current`] volumes, and gives each result to [`record`].

use std::sync::Arc;
use std::time::Duration;

use skep_options::SCALE_MAX;
use skep_state::Store;
use skep_types::deploy::{Deploy, DeployState, DeployStep, StepState};
use skep_types::moving::{MoveStep, VolumeMove};
use skep_types::object::{Node, NodeState, Service};
use skep_types::operation::{Operation, RestoreAttempt, RestoreStage, StackRestore, VolumeRestore};
use skep_types::spec::ServiceSpec;
use skep_types::stack::STOPPED_LABEL;
use skep_types::volume::on_node;
use skep_types::{MoveId, NodeId, Time};
use skep_units::text::brief;

use super::operation::{apply_all, is_stopping, start};
use super::{MAX_ERROR, ServiceWrite, ServiceWriter};
use crate::constraint::{bound_to, fits_all};
use crate::lack_of_room;
use crate::moving::require_binds;
use crate::stack::{started, stopped, volumes_of};
use crate::volume::{is_held, tied};

/// Attempts for the same volumes. One fails whenever their node is down for some seconds.
const MAX_ATTEMPTS: usize = 3;
/// Time between two attempts.
const RETRY: Duration = Duration::from_secs(5);
/// Time for which their node is down before another one gets the files. That cannot be taken back, so a restart of a daemon is awaited.
const RELOCATION: Duration = Duration::from_secs(15);
/// Time for which it is awaited if no other node can get them. That is enough for a reboot.
const RETURN: Duration = Duration::from_secs(120);

/// The result of the leader's work on the [`current`] volumes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The backups are chosen, so an attempt can begin.
    Prepared(VolumeRestore, RestoreAttempt),
    /// The volume has no backups.
    NoBackups,
    /// The volumes have their files. Their node keeps the replaced ones, if any, under this ID.
    Restored(Option<MoveId>),
    /// They keep their files, for this reason.
    Failed(String),
}

/// Returns the restore of a deploy and the volumes that need the leader's work.
#[must_use]
pub fn current(deploy: &Deploy) -> Option<(&StackRestore, &VolumeRestore)> {
    let Some(Operation::Restore(state)) = &deploy.operation else { return None };
    let has_work = matches!(state.stage, RestoreStage::Restoring | RestoreStage::Completing | RestoreStage::Undoing);
    if has_work && !deploy.record.state.is_final() { Some((state, state.open.first()?)) } else { None }
}

/// True if the work on the current volumes must end. The return to the previous files cannot be cancelled.
#[must_use]
pub fn is_cancelled(deploy: &Deploy, state: &StackRestore) -> bool {
    deploy.is_cancelled && state.stage != RestoreStage::Undoing
}

/// Returns the volumes for the next attempt, with another node if theirs is lost. `None` until that attempt is due.
///
/// # Errors
/// If their node is lost, and no other one can take its place.
pub fn next_attempt(
    store: &Store,
    state: &StackRestore,
    volumes: &VolumeRestore,
    now: Time,
) -> Result<Option<VolumeRestore>, String> {
    if state.failures.last().is_some_and(|failed| now.since(*failed) < RETRY) {
        return Ok(None);
    }
    let away = match store.node(volumes.node) {
        Some(node) if node.state == NodeState::Down => now.since(node.state_since),
        Some(node) => return Ok((node.state == NodeState::Ready).then(|| volumes.clone())),
        // The node is chosen together with the backups.
        None if volumes.node == NodeId::default() => return Ok(Some(volumes.clone())),
        None => Duration::MAX,
    };
    let ties = tied(store, [volumes.volume.clone()]);
    let is_beside = |node: &Node| state.done.iter().any(|done| done.node == node.id && ties.volumes.contains(&done.volume));
    // The user has not agreed to a change of constraints.
    let others = store.ranked().filter_map(|(_, id)| store.node(id));
    let others = others.filter(|node| node.accepts_tasks() && node.has_working_disks(&ties.volumes) && ties.fit(node));
    let rank =
        |node: &&Arc<Node>| (!is_beside(node), lack_of_room(store, &ties.users, node).is_some(), node.description.disk());
    let host = &volumes.host;
    match (others.min_by_key(rank), state.stage) {
        (Some(node), RestoreStage::Restoring | RestoreStage::Completing) => {
            let moved = VolumeRestore { node: node.id, host: node.name().to_owned(), is_holder: false, ..volumes.clone() };
            Ok((away >= RELOCATION).then_some(moved))
        }
        _ if away < RETURN => Ok(None),
        (_, RestoreStage::Undoing) => Err(format!("{host}, which has the previous files, is down")),
        _ => {
            Err(format!("{host} is down, and no other node suits its services: repeat the command to bind them to another one"))
        }
    }
}

/// Returns the result of an attempt that has begun, from the latest move of its volumes. `None` while that is in progress.
#[must_use]
pub fn judge(volumes: &VolumeRestore, latest: &VolumeMove) -> Option<Outcome> {
    if latest.restore.as_ref().is_none_or(|restore| restore.backups != volumes.backups) {
        return Some(Outcome::Failed("another client has moved or restored it".to_owned()));
    }
    match latest.step {
        MoveStep::Done => Some(Outcome::Restored(Some(latest.id))),
        MoveStep::Cancelled => Some(Outcome::Failed(latest.error.clone().unwrap_or_default())),
        _ => None,
    }
}

/// Stores the result of the work on the [`current`] volumes.
pub fn record(deploy: &mut Deploy, outcome: Outcome, now: Time) {
    let Some(Operation::Restore(state)) = &mut deploy.operation else { return };
    if state.open.is_empty() {
        return;
    }
    let is_undoing = state.stage == RestoreStage::Undoing;
    state.attempt = None;
    let note = match outcome {
        Outcome::Prepared(volumes, attempt) => {
            let verb = if is_undoing { "Returning to the previous files of" } else { "Restoring" };
            let note = format!("{verb} {} on {}", names(&volumes), volumes.host);
            state.open[0] = volumes;
            state.attempt = Some(attempt);
            note
        }
        Outcome::NoBackups => {
            state.failures.clear();
            format!("WARNING: {} has no backups, and keeps its files", state.open.remove(0).volume)
        }
        Outcome::Restored(replaced) => {
            state.failures.clear();
            let volumes = VolumeRestore { replaced, ..state.open.remove(0) };
            state.open.retain(|other| volumes.backups.iter().all(|backup| backup.volume != other.volume));
            state.done.retain(|other| other.volume != volumes.volume);
            let result = if is_undoing { "Returned to the previous files" } else { "Restored" };
            let note = format!("{result}: {}", names(&volumes));
            if !is_undoing {
                state.done.push(volumes);
            }
            note
        }
        Outcome::Failed(cause) => {
            state.failures.push(now);
            let error = brief(&format!("{}: {cause}", state.open[0].volume), MAX_ERROR);
            if state.failures.len() >= MAX_ATTEMPTS {
                return state.errors.push(error);
            }
            format!("WARNING: attempt {} of {MAX_ATTEMPTS} has failed: {error}", state.failures.len())
        }
    };
    deploy.notes.push(note);
}

fn names(volumes: &VolumeRestore) -> String {
    volumes.backups.iter().map(|backup| backup.volume.as_str()).collect::<Vec<_>>().join(", ")
}

/// Makes all steps that are possible now. Returns the final state at the end.
pub(super) fn advance(
    deploy: &mut Deploy,
    state: &mut StackRestore,
    writer: &mut dyn ServiceWriter,
    now: Time,
) -> Option<DeployState> {
    loop {
        let has_failed = is_cancelled(deploy, state) || state.failures.len() >= MAX_ATTEMPTS;
        state.stage = match state.stage {
            // Its files may be in place already.
            _ if state.attempt.is_some() => return None,
            RestoreStage::Stopping | RestoreStage::Restoring if has_failed => {
                if state.done.iter().any(|volumes| !volumes.is_holder || volumes.replaced.is_none()) {
                    return Some(stay_stopped(&deploy.stack, state));
                }
                let undo = |volumes: &VolumeRestore| VolumeRestore { backups: Vec::new(), ..volumes.clone() };
                state.open = state.done.iter().map(undo).collect();
                state.failures.clear();
                deploy.notes.push(format!("Taking back the restore of {}", deploy.stack));
                RestoreStage::Undoing
            }
            RestoreStage::Stopping => match stop_services(deploy, state, writer) {
                Ok(true) if !is_stopping(writer.tables(), &deploy.stack) => RestoreStage::Restoring,
                Ok(_) => return None,
                Err(error) => {
                    state.errors.push(error);
                    state.open.clear();
                    RestoreStage::Undoing
                }
            },
            RestoreStage::Starting => {
                let result = start_services(deploy, state, writer, now)?;
                return Some(if state.errors.is_empty() { result } else { DeployState::Failed });
            }
            _ if has_failed => return Some(stay_stopped(&deploy.stack, state)),
            RestoreStage::Restoring | RestoreStage::Completing | RestoreStage::Undoing if !state.open.is_empty() => {
                return None;
            }
            RestoreStage::Restoring | RestoreStage::Completing if !lost(writer.tables(), state).is_empty() => {
                state.open = lost(writer.tables(), state);
                return None;
            }
            RestoreStage::Restoring => {
                stop_steps(&mut deploy.steps, writer.tables());
                RestoreStage::Switching
            }
            RestoreStage::Switching => {
                if !apply_all(&mut deploy.steps, writer, now) {
                    return None;
                }
                if deploy.steps.iter().any(|step| !step.error.is_empty()) {
                    return Some(stay_stopped(&deploy.stack, state));
                }
                state.open = returning(writer.tables(), deploy, state);
                // The volumes of stopped services may get further backups.
                state.selection.until.get_or_insert(deploy.record.started);
                RestoreStage::Completing
            }
            RestoreStage::Completing | RestoreStage::Undoing => {
                if state.stage == RestoreStage::Undoing {
                    state.errors.push(format!("Nothing was restored: {} keeps its files and its version", deploy.stack));
                }
                let services = writer.tables().services_of_stack(&deploy.stack).map(|service| &service.spec);
                let starts =
                    |spec: &&ServiceSpec| state.stage == RestoreStage::Completing || state.stopped.contains(&spec.name);
                let starting = services.filter(starts).filter(|spec| !super::runs_at_each_update(spec));
                deploy.steps =
                    starting.map(|spec| DeployStep { service: spec.name.clone(), ..DeployStep::default() }).collect();
                RestoreStage::Starting
            }
        };
    }
}

/// Returns the restored volumes whose node was lost since.
fn lost(store: &Store, state: &StackRestore) -> Vec<VolumeRestore> {
    let is_lost = |volumes: &&VolumeRestore| store.node(volumes.node).is_none_or(|node| node.state == NodeState::Down);
    // A second restore replaces restored files, so the previous ones cannot return.
    let reopened = |volumes: &VolumeRestore| VolumeRestore { is_holder: false, ..volumes.clone() };
    state.done.iter().filter(is_lost).map(reopened).collect()
}

fn stay_stopped(stack: &str, state: &mut StackRestore) -> DeployState {
    let restored = state.done.iter().map(names).collect::<Vec<_>>().join(", ");
    let files = if restored.is_empty() { String::new() } else { format!(", because only these are restored: {restored}") };
    state.errors.push(format!("{stack} stays stopped{files}. Repeat the command, or run skep stack start {stack}"));
    DeployState::Failed
}

/// Returns false if some services must wait for the next transaction.
fn stop_services(deploy: &mut Deploy, state: &mut StackRestore, writer: &mut dyn ServiceWriter) -> Result<bool, String> {
    if deploy.notes.is_empty() {
        deploy.notes.push(format!("Stopping {}", deploy.stack));
    }
    let services = writer.tables().services_of_stack(&deploy.stack);
    for spec in services.filter_map(|service| stopped(&service.spec, service.is_asleep())).collect::<Vec<_>>() {
        if writer.is_full() {
            return Ok(false);
        }
        writer.write(ServiceWrite::Update(&spec)).map_err(|cause| format!("{} cannot be stopped: {cause}", spec.name))?;
        state.stopped.push(spec.name);
    }
    Ok(true)
}

/// Returns the final state when the services of the steps run or have failed. The steps have no specs, which may not fit into the log.
fn start_services(
    deploy: &mut Deploy,
    state: &mut StackRestore,
    writer: &mut dyn ServiceWriter,
    now: Time,
) -> Option<DeployState> {
    for step in deploy.steps.iter_mut().filter(|step| step.state == StepState::Waiting) {
        let Some(spec) = writer.tables().service_by_name(&step.service).and_then(|service| started(&service.spec)) else {
            continue;
        };
        if writer.is_full() {
            return None;
        }
        if let Err(cause) = writer.write(ServiceWrite::Update(&spec)) {
            state.errors.push(format!("{} cannot be started: {cause}", spec.name));
            step.state = StepState::Done;
        }
    }
    start(deploy, writer, now)
}

/// Lets the steps give their services the specs of the version, without starting them.
fn stop_steps(steps: &mut [DeployStep], store: &Store) {
    for step in steps {
        let Some(mut spec) = step.spec.as_deref().cloned() else { continue };
        let present = store.service_by_name(&spec.name).map(|service| &**service);
        follow_files(store, present, &mut spec);
        // The plan has kept the number 0 of a sleeping service.
        let was_running = present.is_some_and(|service| service.spec.labels.contains_key(STOPPED_LABEL));
        let is_asleep = was_running && spec.labels.contains_key(SCALE_MAX);
        step.spec = Some(stopped(&spec, is_asleep).unwrap_or(spec).into());
    }
}

/// Binds a service that an earlier version has bound to a node to the one with its files. Without files, it leaves only a lost node.
fn follow_files(store: &Store, present: Option<&Service>, spec: &mut ServiceSpec) {
    let Some(constraint) = spec.task.placement.pin() else { return };
    let up = || store.nodes().filter(|node| node.state != NodeState::Down);
    let named = |constraint: &String| up().find(|node| fits_all(std::slice::from_ref(constraint), node));
    let holder = on_node(&spec.task.container).find_map(|name| up().find(|node| is_held(store, name, node.id)));
    if let Some(node) = holder.or_else(|| named(constraint)).or_else(|| named(present?.spec.task.placement.pin()?)) {
        if !fits_all(&spec.task.placement.constraints, node) {
            require_binds(spec);
        }
        spec.task.placement.constraints = bound_to(&spec.task.placement.constraints, node);
    }
}

/// Returns the volumes that the version has brought back.
fn returning(store: &Store, deploy: &Deploy, state: &StackRestore) -> Vec<VolumeRestore> {
    let mut names = volumes_of(store, &deploy.stack);
    let is_restored = |name: &String| state.done.iter().flat_map(|volumes| &volumes.backups).any(|one| one.volume == *name);
    names.retain(|name| !is_restored(name) && !state.without_backups.contains(name));
    names.into_iter().map(|volume| VolumeRestore { volume, ..VolumeRestore::default() }).collect()
}
