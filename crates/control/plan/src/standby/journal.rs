//! Decides which standbys get a journal, and what follows for those whose volumes cannot have one.

use skep_options::standby::fails_over;
use skep_state::Store;
use skep_types::NodeId;
use skep_types::history::STACK_LABEL;
use skep_types::journal::PeriodicCause;
use skep_types::object::{Service, Task, TaskState};
use skep_types::standby::{CopyMode, Standby, StandbyReport, StandbyStep};
use skep_types::volume_set::{CopyPolicy, VolumeSet};
use skep_units::text::brief;

use crate::sets::Users;
use crate::volume;

/// The first object format whose nodes have journals.
const FORMAT: u32 = 22;

/// True if the release of a node has journals.
#[must_use]
pub fn has_journals(node: &skep_types::object::Node) -> bool {
    node.description.form >= FORMAT
}

/// True if the volumes of a service's tasks are mounted. That happens before they have a standby, which would otherwise need a restart.
#[must_use]
pub fn wants_journal(store: &Store, service: &Service) -> bool {
    let is_wanted = |set: &VolumeSet| set.policy.as_ref().is_some_and(|policy| policy.settings.mode != CopyMode::Periodic);
    store.options(service.id).standby().is_some_and(|settings| settings.mode != CopyMode::Periodic)
        || store.sets_of_service(service).into_iter().any(|(_, set)| is_wanted(set))
}

/// The containers that must stop, so that a volume is without any for a moment, and can be mounted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum JournalRestart {
    /// The only task that uses it.
    Task,
    /// Several tasks at once.
    Users,
}

pub(crate) fn restart_for(store: &Store, volume: &str) -> JournalRestart {
    let tasks = volume::users(store, volume).iter().map(|user| user.tasks(store).count()).sum::<usize>();
    if tasks > 1 { JournalRestart::Users } else { JournalRestart::Task }
}

fn standbys<'a>(store: &'a Store, service: &Service) -> impl Iterator<Item = &'a Standby> + use<'a> {
    let all = store.sets_of_service(service).into_iter().filter_map(|(_, set)| set.standby.as_ref());
    all.filter(|standby| !standby.is_manual)
}

/// Returns the restart that gives the volumes of a service their journal.
#[must_use]
pub fn awaited_restart(store: &Store, service: &Service) -> Option<JournalRestart> {
    // The report about the history may arrive before the first one of a new standby.
    let has_report = standbys(store, service).any(|standby| standby.step != skep_types::standby::StandbyStep::Outdated);
    let waits = |name: &String| crate::backups::history_obstacle(store, name) == Some(PeriodicCause::AwaitsRestart);
    let mut names = if has_report || service.spec.mode.is_job() { Default::default() } else { store.all_volume_names(service) };
    names.retain(waits);
    let all = standbys(store, service).flat_map(|standby| &standby.periodic);
    names.extend(all.filter(|(_, cause)| **cause == PeriodicCause::AwaitsRestart).map(|(volume, _)| volume.clone()));
    names.iter().map(|volume| restart_for(store, volume)).max()
}

/// True if a task of a service is about to continue on its standby.
#[must_use]
pub fn is_switching(store: &Store, service: &Service) -> bool {
    let takes_over = |standby: &Standby| {
        let has_begun = standby.handover.is_some() || matches!(standby.step, StandbyStep::TakingOver | StandbyStep::Installing);
        standby.error.is_none() && (has_begun || super::hands_over(store, standby))
    };
    let arrives = |task: &Task| task.is_desired() && task.status.state < TaskState::Running && task.left_files().is_some();
    fails_over(service)
        && (standbys(store, service).any(takes_over) || store.tasks_of_service(service.id).any(|task| arrives(task)))
}

fn stack(users: &Users) -> Option<&String> {
    users.first()?.service.spec.labels.get(STACK_LABEL)
}

/// Returns the group of a standby's journal: the volumes of a stack keep the order of their changes. `None` if it gets no journal.
pub(super) fn group(store: &Store, users: &Users, policy: &CopyPolicy, standby: &Standby) -> Option<String> {
    let own = [standby.primary, standby.node].into_iter().filter_map(|node| store.node(node));
    // An older leader would not store which volumes are in sync.
    let is_supported = own.chain(store.managers()).all(|node| has_journals(node));
    (is_supported && policy.settings.mode != CopyMode::Periodic)
        .then(|| stack(users).cloned().unwrap_or_else(|| standby.id.to_string()))
}

/// Returns the nodes with the standbys of the other volumes that a stack has on a primary. Only on the same node are all copies from one
/// moment.
pub(super) fn nodes_of_stack(store: &Store, set: &VolumeSet, primary: NodeId) -> Vec<NodeId> {
    let users = Users::of(store, set);
    let Some(own) = stack(&users) else { return Vec::new() };
    let others = store.standbys().filter(|(other, standby)| other.id != set.id && standby.primary == primary);
    others.filter(|(other, _)| stack(&Users::of(store, other)) == Some(own)).map(|(_, standby)| standby.node).collect()
}

/// True if a takeover from a lost primary could lose commits, and no user has accepted that.
pub(crate) fn needs_consent(store: &Store, standby: &Standby) -> bool {
    let is_strict = |set: &VolumeSet| set.policy.as_ref().is_some_and(|policy| policy.settings.mode == CopyMode::Journal);
    let is_own = |set: &VolumeSet| set.standby.as_ref().is_some_and(|own| own.id == standby.id);
    standby.at_risk().any(|(name, _)| store.sets_with(name).any(|set| is_own(set) && is_strict(set)))
}

/// Limits the text of a node before it is stored.
pub(crate) fn shortened(cause: PeriodicCause) -> PeriodicCause {
    match cause {
        PeriodicCause::MountFailed(text) => PeriodicCause::MountFailed(brief(&text, super::MAX_ERROR)),
        other => other,
    }
}

/// Adds what the nodes report about the volumes without a journal.
pub(super) fn with_kinds(
    mut standby: Standby,
    of_primary: Option<&StandbyReport>,
    of_standby: Option<&StandbyReport>,
) -> Standby {
    let is_real = |report: &&StandbyReport| report.version > 0;
    // The tasks of a takeover have stopped, which must not hide why the copy may lack commits.
    if let Some(report) = of_primary.filter(is_real).filter(|_report| standby.step != StandbyStep::TakingOver) {
        let own = report.periodic.iter().filter(|(name, _)| standby.volumes.contains(name));
        standby.periodic = own.map(|(name, cause)| (name.clone(), shortened(cause.clone()))).collect();
    }
    standby.has_changes = of_standby.filter(is_real).map_or(standby.has_changes, |report| report.has_changes);
    standby
}
