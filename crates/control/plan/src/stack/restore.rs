//! Plans the restore of a stack: the version that belongs to the backups, and the effects that the user must accept.
//! [`crate::deploy::restore`] carries it out.

use std::collections::BTreeSet;
use std::time::Duration;

use skep_state::Store;
use skep_types::Time;
use skep_types::deploy::DeployState;
use skep_types::history::STACK_LABEL;
use skep_types::moving::{MoveStep, VolumeMove};
use skep_types::object::{Service, TaskState};
use skep_types::operation::{Operation, StackRestore, VolumeRestore};
use skep_types::spec::ServiceSpec;
use skep_types::stack::{Stack, StackVersion};
use skep_types::stack_plan::{Notice, Question, RestoreEffect, RestoreGoal, StackPlan};
use skep_types::stored_backup::StoredBackup;
use skep_types::volume::on_node;

use super::{plan_version, stop};
use crate::backups::history_obstacle;
use crate::deploy::runs_at_each_update;
use crate::protection::has_previous_manager;
use crate::volume::{self, tied};

/// Backups that are further apart are not of one night.
const APART: Duration = Duration::from_secs(3600);

/// Returns the volumes of a stack's services. Those with a record come first, because they decide the node of the others.
#[must_use]
pub fn volumes_of(store: &Store, stack: &str) -> Vec<String> {
    let names: BTreeSet<String> = store.services_of_stack(stack).flat_map(|service| store.all_volume_names(service)).collect();
    let mut names = Vec::from_iter(names);
    names.sort_by_key(|name| store.volume(name).is_none());
    names
}

/// Gives a volume without a record a node on which its services can run, beside the volumes that are restored `earlier`.
pub fn place<'a>(store: &Store, restore: &mut VolumeRestore, mut earlier: impl Iterator<Item = &'a VolumeRestore>) {
    if store.volume(&restore.volume).is_some() {
        return;
    }
    let ties = tied(store, [restore.volume.clone()]);
    let beside = earlier.find(|other| ties.volumes.contains(&other.volume)).and_then(|other| store.node(other.node));
    let mut suitable = store.node(restore.node).into_iter().chain(store.nodes().filter(|node| node.accepts_tasks()));
    if let Some(node) = beside.or_else(|| suitable.find(|node| ties.fit(node))) {
        restore.node = node.id;
        node.name().clone_into(&mut restore.host);
    }
}

pub(super) fn plan(store: &Store, stack: &str, goal: &RestoreGoal, plan: &mut StackPlan) -> Result<(), String> {
    if store.services_of_stack(stack).next().is_none() {
        return Err(format!(
            "nothing found in stack: {stack}. To bring back a removed one: skep recover --replace --at TIME {stack}"
        ));
    }
    if has_previous_manager(store) {
        return Err(format!(
            "restore stack {stack}: a manager has the previous release: upgrade all managers, or use skep volume restore"
        ));
    }
    let own = volumes_of(store, stack);
    let mut chosen: Vec<VolumeRestore> = own.iter().filter_map(|name| goal.found.get(name)?.clone().ok()?).collect();
    check_choice(stack, goal, &own, &chosen)?;
    let failed = || goal.found.iter().filter_map(|(name, found)| Some((name, found.as_ref().err()?)));
    // A volume that a later deploy has added gets its first backup at once, so the oldest one has the time of the data.
    let time = match (times(store, &deciding(store, &chosen, goal.selection.until)), goal.selection.until, failed().next()) {
        (Some((oldest, _)), ..) => oldest,
        (None, Some(until), Some(_)) => until,
        (None, None, Some((_, error))) => return Err(error.clone()),
        (None, _, None) => {
            return Err(format!("restore stack {stack}: none of its volumes has scheduled backups: see skep protect"));
        }
    };
    add_version(store, stack, &goal.history, time, plan)?;
    if let Some((_, error)) = failed().find(|(name, _)| stays_mounted(store, plan, name)) {
        return Err(error.clone());
    }
    chosen.retain(|restore| restore.backups.iter().any(|backup| stays_mounted(store, plan, &backup.volume)));
    let without = goal.found.iter().filter(|(name, found)| **found == Ok(None) && stays_mounted(store, plan, name));
    let without_backups: Vec<String> = without.map(|(name, _)| name.clone()).collect();
    let mut effects: Vec<_> = without_backups.iter().map(|name| (name.clone(), RestoreEffect::KeepsFiles)).collect();
    // A user who has named a time sees those of the files beside it. That of a deploy has a fraction.
    let deploy = goal.selection.until.filter(|until| until.is_exact() && *until < Time::LATEST);
    let earlier = chosen.iter().flat_map(|restore| &restore.backups).filter(|backup| Some(backup.time) < deploy);
    effects.extend(earlier.map(|backup| (backup.volume.clone(), RestoreEffect::LacksHistory)));
    let own_files = |backup: &StoredBackup| {
        let holder = store.node(history_obstacle(store, &backup.volume).and(store.volume(&backup.volume))?.holder)?;
        Some((backup.volume.clone(), RestoreEffect::OwnFiles(holder.directory(&backup.volume)?.path.clone())))
    };
    effects.extend(chosen.iter().flat_map(|restore| &restore.backups).filter_map(own_files));
    effects.extend(effects_of_times(store, stack, &goal.history, &chosen));
    effects.extend(chosen.iter().flat_map(|restore| effects_on_users(store, stack, &own, restore)));
    plan.questions.splice(0..0, effects.into_iter().map(|(name, effect)| (name, Question::Restore(effect))));
    let restore = StackRestore { selection: goal.selection.clone(), without_backups, open: chosen, ..StackRestore::default() };
    plan.operation = Some(Operation::Restore(Box::new(restore)));
    Ok(())
}

/// Fails if an origin has had no effect on the choice, or a backup that the user has seen is gone.
fn check_choice(stack: &str, goal: &RestoreGoal, own: &[String], chosen: &[VolumeRestore]) -> Result<(), String> {
    let backup_of = |volume: &str| chosen.iter().flat_map(|restore| &restore.backups).find(|backup| backup.volume == volume);
    for (volume, origin) in &goal.selection.origins {
        if !own.contains(volume) {
            return Err(format!("--origin names {volume}, which is not a volume of {stack}: correct the name"));
        }
        if let Some(Err(error)) = goal.found.get(volume) {
            return Err(error.clone());
        }
        if backup_of(volume).is_some_and(|backup| backup.origin != *origin) {
            return Err(format!(
                "the backups of {volume} are chosen together with those of another volume: restore it with skep volume restore \
                 --alone --origin {origin} {volume}"
            ));
        }
    }
    match goal.shown.iter().find(|shown| backup_of(&shown.volume).is_none_or(|backup| backup.time != shown.time)) {
        Some(shown) => Err(format!(
            "restore stack {stack}: the backup of {} in the plan is no longer available: repeat the command",
            shown.volume
        )),
        None => Ok(()),
    }
}

/// Returns the backups from which the version follows. If a history reaches the requested time, files that cannot have one must not take
/// the version back further: most are settings. The plan still warns about them.
fn deciding(store: &Store, chosen: &[VolumeRestore], until: Option<Time>) -> Vec<VolumeRestore> {
    let reaches = |backup: &StoredBackup| backup.time.is_exact() && until.is_some_and(|until| backup.time >= until);
    let mut deciding = chosen.to_vec();
    if chosen.iter().flat_map(|restore| &restore.backups).any(reaches) {
        for restore in &mut deciding {
            restore.backups.retain(|backup| !history_obstacle(store, &backup.volume).is_some_and(|cause| cause.is_static()));
        }
    }
    deciding
}

/// Returns the times of the oldest and the newest backup. That of a volume that no task has used since is of any later time, too.
fn times(store: &Store, chosen: &[VolumeRestore]) -> Option<(Time, Time)> {
    let is_unchanged = |name: &str| {
        let users = volume::users(store, name);
        let mut items = users.iter().filter_map(|user| user.service.backup.as_ref()?.items.get(name));
        items.any(|item| item.unchanged.is_some() && item.due.is_none())
    };
    let backups = || chosen.iter().flat_map(|restore| &restore.backups);
    let newest = StoredBackup::time_of(backups())?;
    let oldest = backups().filter(|backup| !is_unchanged(&backup.volume)).map(|backup| backup.time).min();
    Some((oldest.unwrap_or(newest), newest))
}

fn is_after(event: Time, backup: Time) -> bool {
    event > backup.last_instant()
}

/// Returns the end of the last run of a job such as a migration, or else its start.
fn last_run(store: &Store, job: &Service) -> Option<Time> {
    let own = store.tasks_of_service(job.id).filter(|task| task.iteration == job.iteration());
    let ends = own.filter(|task| task.status.state == TaskState::Complete).map(|task| task.status.timestamp);
    ends.chain(job.job.map(|job| job.last_execution)).max().filter(|_time| runs_at_each_update(&job.spec))
}

/// True if a restore takes back work of a job. It has not run since.
fn undoes(backups: &[StoredBackup], last_run: Time) -> bool {
    StoredBackup::time_of(backups).is_some_and(|time| is_after(last_run, time))
}

/// True if the latest move of a stack's volume was a restore that has taken back work of a job.
pub(super) fn is_undone(store: &Store, job: &Service) -> bool {
    let Some((ran, stack)) = last_run(store, job).zip(job.spec.labels.get(STACK_LABEL)) else { return false };
    let has_undone = |state: &VolumeMove| {
        state.step == MoveStep::Done
            && ran < state.since
            && state.restore.as_ref().is_some_and(|done| undoes(&done.backups, ran))
    };
    volumes_of(store, stack).iter().filter_map(|name| store.set_of(name)?.volume_move.as_ref()).any(has_undone)
}

/// Returns the version that was running at the time of a backup, if it is still listed.
fn version_at(history: &Stack, time: Time) -> Option<&StackVersion> {
    history.versions.iter().rfind(|version| version.state != Some(DeployState::Failed) && !is_after(version.started, time))
}

/// Adds the services of the version at a time, or else the present ones.
fn add_version(store: &Store, stack: &str, history: &Stack, time: Time, plan: &mut StackPlan) -> Result<(), String> {
    let version = version_at(history, time);
    if let Some(version) = version.filter(|version| Some(*version) != version_at(history, Time(i64::MAX))) {
        plan_version(store, stack, history, &version.number.to_string(), true, plan)?;
        // Its changes are undone with the files.
        plan.notices.retain(|(_, notice)| !matches!(notice, Notice::Migration));
        if plan.has_services() {
            let mut effects = vec![(stack.to_owned(), RestoreEffect::Returns(version.number, version.started))];
            effects.extend(plan.removals.iter().map(|name| (name.clone(), RestoreEffect::Removed)));
            for service in &plan.services {
                let name = &service.spec.name;
                let Some(old) = &service.old else {
                    effects.push((name.clone(), RestoreEffect::ComesBack));
                    continue;
                };
                let returning = on_node(&service.spec.task.container).filter(|volume| !mounts(&old.spec, volume));
                effects.extend(returning.map(|volume| (name.clone(), RestoreEffect::MountsAgain(volume.to_owned()))));
            }
            plan.questions.splice(0..0, effects.into_iter().map(|(name, effect)| (name, Question::Restore(effect))));
            return Ok(());
        }
    }
    *plan = StackPlan::default();
    stop::add_services(store, stack, plan, |_| None);
    if version.is_none() {
        plan.questions.push((stack.to_owned(), Question::Restore(RestoreEffect::UnknownVersion)));
    }
    Ok(())
}

fn mounts(spec: &ServiceSpec, volume: &str) -> bool {
    on_node(&spec.task.container).any(|name| name == volume)
}

/// False for a volume that the plan takes from all of its services.
fn stays_mounted(store: &Store, plan: &StackPlan, volume: &str) -> bool {
    let keeps = |old: &ServiceSpec| match plan.services.iter().find(|service| service.spec.name == old.name) {
        // The name in a spec may have placeholders.
        Some(service) => mounts(&service.spec, volume) || !mounts(old, volume),
        None => !plan.removals.contains(&old.name),
    };
    volume::users(store, volume).iter().any(|user| keeps(&user.service.spec))
        || plan.services.iter().any(|service| mounts(&service.spec, volume))
}

fn effects_of_times(store: &Store, stack: &str, history: &Stack, chosen: &[VolumeRestore]) -> Vec<(String, RestoreEffect)> {
    let Some((oldest, newest)) = times(store, chosen) else { return Vec::new() };
    let mut effects = Vec::new();
    if version_at(history, oldest) != version_at(history, newest) {
        effects.push((stack.to_owned(), RestoreEffect::OtherVersions));
    } else if newest.since(oldest) > APART {
        effects.push((stack.to_owned(), RestoreEffect::Apart));
    }
    for service in store.services_of_stack(stack) {
        if last_run(store, service).is_some_and(|ran| chosen.iter().any(|restore| undoes(&restore.backups, ran))) {
            effects.push((service.spec.name.clone(), RestoreEffect::UndoesMigration));
        }
    }
    effects
}

fn effects_on_users(store: &Store, stack: &str, own: &[String], restore: &VolumeRestore) -> Vec<(String, RestoreEffect)> {
    let foreign = restore.backups.iter().filter(|backup| !own.contains(&backup.volume));
    let mut effects: Vec<_> = foreign.map(|backup| (backup.volume.clone(), RestoreEffect::ForeignVolume)).collect();
    let mut users = tied(store, [restore.volume.clone()]).users;
    users.dedup_by_key(|user| user.service.id);
    for user in users {
        let spec = &user.service.spec;
        if spec.labels.get(STACK_LABEL).is_none_or(|name| name != stack) {
            effects.push((spec.name.clone(), RestoreEffect::ForeignService));
        }
        if !restore.is_holder && store.node(restore.node).is_some_and(|node| user.excludes(node).is_some()) {
            effects.push((spec.name.clone(), RestoreEffect::Rebound(restore.host.clone())));
        }
    }
    effects
}
