//! Scheduled backups of services. Everything that a decision depends on is in the tables, so a new leader neither repeats nor forgets
//! a backup.
//!
//! ```text
//!            due             a node has the files,              complete
//! (waiting) ─────► due ─────────────────────────► attempt ─────────────────► last backup
//!                   ▲        and the target is free   │
//!                   └─ later ◄─ up to three times ────┴─ failed ──► failure, until the next due time
//! ```
//!
//! [`pending`] finds the services for which there is something to decide, [`advance`] decides, and [`finish`] records the result of an
//! attempt. A service can have several backups: one for each volume. One attempt makes those of a group ([`sources`]).

mod history;
mod makers;
mod named;
mod records;
mod request;
mod sources;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use skep_options::backup::{BACKUP, Backup, TO};
use skep_options::calendar::offset_at;
use skep_state::{ServiceTag, Store};
use skep_types::backup::{BackupAttempt, BackupCheck, BackupFailure, BackupItem, BackupSchedule, LastBackup};
use skep_types::history::{COMPOSE_LABEL, STACK_LABEL};
use skep_types::object::{Node, NodeState, Service, SlotKey, Task, TaskState};
use skep_types::schedule::{NextRun, OffsetChange};
use skep_types::spec::{Availability, ServiceMode};
use skep_types::stored_backup::{BackupInfo, StoredBackup};
use skep_types::{MoveId, ServiceId, Time};
use skep_units::text::brief;

use crate::proofs::due_after_backup;
use crate::{moving, slot, volume};
pub use history::{HistoryGroup, histories, history_obstacle, is_lost, keeps_history, with_reports};
pub(crate) use makers::is_maker;
pub use named::{TargetContent, names_in};
pub use records::{expected, note_in_records};
pub use request::{Requested, request};
pub use sources::is_left_out;
pub use sources::{Source, held_with, sources};

/// Attempts for each due time.
const MAX_ATTEMPTS: u32 = 3;
/// Delays after the first and the second failure. A server that restarts is back in this time.
const RETRY: [Duration; 2] = [Duration::from_secs(60), Duration::from_secs(600)];
/// Max backups in the whole swarm at the same time. Others wait.
const MAX_ATTEMPTS_AT_ONCE: usize = 32;
/// A plan from further in the future was made with a wrong clock. The clocks of managers differ by at most 50 minutes.
const WRONG_CLOCK: Duration = Duration::from_secs(3600);
/// Time after its start in which a task may still create its files. A database does not start from a backup of that state, and its health
/// check may already pass.
const SETTLING: Duration = Duration::from_secs(300);
/// Time until the first backup of a new service that `skep up` has not deployed. No client has asked its user whether a backup should be
/// restored first, which would no longer be the latest one.
const TIME_TO_RESTORE: Duration = Duration::from_secs(3600);
/// Max length of an error in characters.
const MAX_ERROR: usize = 300;
/// Start of the warning after a check that has found no backup.
const UNREADABLE: &str = "a check could not read it";

/// The result of an attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupResult {
    /// The backups are in the target.
    Complete(Vec<StoredBackup>),
    /// It failed. Another attempt may succeed.
    Failed(String),
    /// It failed, and another attempt would fail as well.
    Impossible(String),
}

/// Calculates the next due time. `decided` is the last one that was decided: if the clock of the previous leader was fast, it must not
/// count twice.
fn plan_next(state: &mut BackupSchedule, settings: &Backup, decided: Option<Time>, now: Time) {
    let from = decided.filter(|at| *at <= now.after(WRONG_CLOCK)).map_or(now, |at| at.max(now));
    state.planned_at = now;
    state.next = settings.next(&state.zone, from);
}

/// Sets the state of a service that was created or has a new spec. `zone` contains the changes of its time zone.
/// `store` has the service as it was before an update.
pub fn revise(
    store: &Store,
    settings: Option<&Backup>,
    old: Option<&Service>,
    service: &mut Service,
    zone: Vec<OffsetChange>,
    now: Time,
) {
    let Some(settings) = settings.filter(|settings| is_maker(store, service, settings)) else {
        service.backup = None;
        return;
    };
    let known = old.and_then(|old| Some((store.options(old.id).backup()?, old.backup.as_deref()?.clone())));
    // The state for another target is dropped, which also ends its attempts.
    let known = known.filter(|(known, _)| (&known.to, &known.dump) == (&settings.to, &settings.dump));
    let is_new = known.is_none();
    let has_changed = known.as_ref().is_none_or(|(known, _)| *known != settings);
    let mut state = known.map(|(_, state)| state).unwrap_or_default();
    if has_changed || state.zone != zone || state.next.is_none() {
        state.zone = zone;
        plan_next(&mut state, settings, None, now);
        for item in state.items.values_mut() {
            let last = item.last.map_or(now, |last| last.at);
            // A shorter period applies from now on, and does not extend the time that was left.
            let granted = settings.overdue(&state.zone, now).into_iter().chain(item.overdue_at).min();
            item.overdue_at = settings.overdue(&state.zone, last).map(|at| at.max(granted.unwrap_or(at)));
            item.is_overdue = false;
            // The new settings may be the remedy for a failure.
            item.retry_at = None;
        }
    }
    if is_new {
        records::inherit(store, service, settings, &mut state, now);
    }
    if !history::allows_history(settings) {
        state.items.values_mut().for_each(|item| (item.history, item.history_failure) = (None, None));
        state.unmounted.clear();
    }
    if !service.spec.mode.is_stopped() {
        state.items.values_mut().for_each(|item| item.unchanged = None);
    }
    service.backup = Some(Box::new(state));
}

/// Sets the state of a service whose settings change without a request. Decisions have no database of time zones, so the leader adds the
/// changes of another zone afterwards: see [`without_zone`].
pub(crate) fn follow(store: &Store, settings: Option<&Backup>, updated: &Service, service: &mut Service, now: Time) {
    let has_same_zone = store.options(updated.id).backup().and_then(Backup::zone) == settings.and_then(Backup::zone);
    let zone = match &updated.backup {
        Some(state) if has_same_zone => state.zone.clone(),
        _ => Vec::new(),
    };
    revise(store, settings, Some(updated), service, zone, now);
}

/// Returns the services whose labels name a time zone that their state lacks.
#[must_use]
pub fn without_zone(store: &Store) -> Vec<ServiceId> {
    let lacks_zone = |service: &&Arc<Service>| {
        service.backup.as_ref().is_some_and(|state| state.zone.is_empty())
            && store.options(service.id).backup().and_then(Backup::zone).is_some()
    };
    store.services_with(ServiceTag::Backups).filter(lacks_zone).map(|service| service.id).collect()
}

/// Replaces the changes of a service's time zone. Returns `None` if they are the same.
#[must_use]
pub fn with_zone(service: &Service, settings: &Backup, zone: Vec<OffsetChange>, now: Time) -> Option<Service> {
    let old = service.backup.as_deref().filter(|state| state.zone != zone)?;
    let mut state = BackupSchedule { zone, ..old.clone() };
    if old.next.is_some_and(|next| next.at > now) {
        plan_next(&mut state, settings, None, now);
    }
    Some(Service { backup: Some(Box::new(state)), ..service.clone() })
}

/// True for a backup that can begin unless its target or its node is busy.
fn waits(item: &BackupItem, now: Time) -> bool {
    // A time that is too far ahead comes from a wrong clock.
    let is_delayed = item.retry_at.is_some_and(|at| at > now && at <= now.after(RETRY[1]));
    item.due.is_some() && item.attempt.is_none() && !is_delayed
}

/// True if a user has stopped a service whose backups need its container. Nothing is wrong with them until it runs again.
pub(crate) fn rests(store: &Store, service: &Service) -> bool {
    service.spec.mode.is_stopped()
        && !service.is_asleep()
        && store.options(service.id).backup().is_some_and(|settings| settings.dump.is_some())
}

/// Returns the generation of a volume's files if no task can change them until the service starts or is scaled up. Tasks of other services
/// may come and go unnoticed, so they always can.
fn idle_generation(store: &Store, service: &Service, name: &str, source: &Source) -> Option<u64> {
    let users = volume::users(store, name);
    let has_ended = |task: &Arc<Task>| task.status.state.is_terminal();
    let is_removed = |user: &volume::User| {
        !slot::numbers(store, service).contains(&user.slot)
            && store.tasks_of_slot(service.id, SlotKey::number(user.slot)).all(has_ended)
    };
    let is_unused = match service.spec.mode {
        ref mode if mode.is_stopped() => store.tasks_of_service(service.id).all(has_ended),
        ServiceMode::Replicated { .. } => source.task.is_none() && !users.is_empty() && users.iter().all(is_removed),
        _ => false,
    };
    let is_idle = is_unused && users.iter().all(|user| user.service.id == service.id);
    is_idle.then(|| source.claim.as_ref().map_or(0, |claim| claim.generation))
}

/// True if a task may change files that count as unchanged since their last backup.
fn has_woken(store: &Store, service: &Service, state: &BackupSchedule) -> bool {
    let mut unchanged = state.items.iter().filter(|(_, item)| item.unchanged.is_some()).peekable();
    if service.spec.mode.is_stopped() || unchanged.peek().is_none() {
        return false;
    }
    let sources = store.options(service.id).backup().map(|settings| sources(store, service, settings)).unwrap_or_default();
    unchanged.any(|(name, _)| sources.get(name).and_then(|source| idle_generation(store, service, name, source)).is_none())
}

/// True if a container of the service may be using the files of a source.
#[must_use]
pub fn has_container(source: &Source) -> bool {
    source.task.as_deref().is_some_and(|task: &Task| task.node.is_some() && task.node == source.node)
}

/// True if a service has backups through the settings of the swarm. These promise one from the start.
fn is_protected(service: &Service) -> bool {
    [BACKUP, TO].iter().any(|label| service.given(label).is_some())
}

/// Returns the time at which a first backup is repeated, because its task had just started.
fn repeat_at(store: &Store, service: &Service, settings: &Backup, name: &str, began: Time) -> Option<Time> {
    let items = &service.backup.as_ref().filter(|_| is_protected(service))?.items;
    if items.get(name)?.last.is_some() {
        return None;
    }
    // The clock of the task's node may be wrong.
    let started = sources(store, service, settings).remove(name)?.task?.status.timestamp.min(began);
    Some(started.after(SETTLING)).filter(|at| *at > began)
}

/// True if the first backup of a volume is due now, because there are files.
fn awaits_first(store: &Store, service: &Service, state: &BackupSchedule, now: Time) -> bool {
    let created = service.meta.created_at;
    let is_due = service.spec.task.container.labels.contains_key(COMPOSE_LABEL)
        || created.unix_seconds() <= crate::recovery::named_at(store)
        || now.since(created) >= TIME_TO_RESTORE;
    let Some(settings) = store.options(service.id).backup().filter(|_| is_due && is_protected(service)) else { return false };
    let has_files: &[_] =
        if service.spec.mode.is_job() { &[TaskState::Complete, TaskState::Failed] } else { &[TaskState::Running] };
    let sources = sources(store, service, settings);
    // No task starts on such a node, so its files are complete.
    let is_closed = |node: &Arc<Node>| node.spec.availability != Availability::Active;
    let is_parked =
        |source: &Source| source.node.and_then(|id| store.node(id)).is_some_and(is_closed) && !has_container(source);
    sources.keys().any(|name| !state.items.contains_key(name))
        && (service.spec.mode.is_stopped()
            || store.tasks_of_service(service.id).any(|task| has_files.contains(&task.status.state))
            || (settings.dump.is_none() && sources.values().all(is_parked)))
}

/// Returns the services with a backup to decide about. Those that have waited longest come first, and those of a stack follow
/// each other, so that their files are close in time.
#[must_use]
pub fn pending(store: &Store, now: Time) -> Vec<ServiceId> {
    if crate::recovery::is_rehearsal(store) {
        return Vec::new();
    }
    let of = |service: &Arc<Service>| {
        let state = service.backup.as_deref()?;
        let next = state.next.map(|next| next.at).filter(|at| *at <= now || state.planned_at > now.after(WRONG_CLOCK));
        let waiting = state.items.values().filter(|item| waits(item, now)).filter_map(|item| item.due);
        let becomes_overdue = |item: &&BackupItem| !item.is_overdue && item.overdue_at.is_some_and(|at| at <= now);
        let overdue = state.items.values().filter(becomes_overdue).filter_map(|item| item.overdue_at);
        let is_urgent = has_woken(store, service, state) || awaits_first(store, service, state, now);
        let since = waiting.chain(next).chain(overdue).chain(is_urgent.then_some(now)).min()?;
        Some((since, service.spec.labels.get(STACK_LABEL).cloned(), service.id))
    };
    let mut found: Vec<_> = store.services_with(ServiceTag::Backups).filter_map(of).collect();
    found.sort_unstable();
    found.into_iter().map(|(.., id)| id).collect()
}

/// Returns the attempts of all services: the service, the name of the backup, and the attempt.
pub fn attempts(store: &Store) -> impl Iterator<Item = (&Arc<Service>, &String, BackupAttempt)> {
    store.services_with(ServiceTag::Backups).flat_map(|service| {
        let items = service.backup.as_deref().into_iter().flat_map(|state| &state.items);
        items.filter_map(move |(name, item)| Some((service, name, item.attempt?)))
    })
}

/// Notes due times and old backups, and begins the next attempt. Returns the service with these changes, or `None` if there are none.
/// `ids` returns random bits for the id of an order.
#[must_use]
pub fn advance(store: &Store, service: &Service, now: Time, ids: &mut dyn FnMut() -> u128) -> Option<Service> {
    let old = service.backup.as_deref()?;
    let settings = store.options(service.id).backup()?;
    let mut state = old.clone();
    let sources = sources(store, service, settings);
    for (name, item) in &mut state.items {
        let idle = sources.get(name).and_then(|source| idle_generation(store, service, name, source));
        item.unchanged = item.unchanged.filter(|generation| idle == Some(*generation));
    }
    if awaits_first(store, service, &state, now) {
        // Volumes are restored together, so the others get one too.
        for name in sources.keys() {
            state.items.entry(name.clone()).or_default().due.get_or_insert(now);
        }
    }
    note_due(&mut state, settings, &sources, now);
    for item in state.items.values_mut().filter(|_| !rests(store, service)) {
        item.is_overdue |= item.overdue_at.is_some_and(|at| at <= now);
    }
    let (mut count, mut is_free) = (0, true);
    for (other, _, _) in attempts(store) {
        count += 1;
        is_free &= store.options(other.id).backup().is_none_or(|other| other.to != settings.to);
    }
    if is_free && count < MAX_ATTEMPTS_AT_ONCE {
        begin(store, service, &mut state, &sources, now, ids);
    }
    (state != *old).then(|| Service { backup: Some(Box::new(state)), ..service.clone() })
}

/// True if the task that creates a volume has not started yet.
fn is_before_first_task(source: &Source) -> bool {
    source.claim.as_ref().is_some_and(|claim| claim.files.origin().is_none())
        && source.task.as_ref().is_some_and(|task| task.status.state < TaskState::Running)
}

/// Begins the attempt that has waited longest, if its node can make it.
fn begin(
    store: &Store,
    service: &Service,
    state: &mut BackupSchedule,
    sources: &BTreeMap<String, Source>,
    now: Time,
    ids: &mut dyn FnMut() -> u128,
) {
    let can_begin = |(name, item): (&String, &BackupItem)| {
        let (name, source) = sources.get_key_value(name).filter(|_| waits(item, now))?;
        let node = store.node(source.node?).filter(|node| node.state == NodeState::Ready)?;
        // Retention could delete the backup that is being restored.
        let is_free = !source.group.iter().any(|name| is_being_replaced(store, name)) && !is_before_first_task(source);
        (is_free && volume::first_disputed(store, &source.group).is_none()).then_some((
            (item.failures, item.due),
            name,
            source,
            node,
        ))
    };
    let Some((_, name, source, node)) = state.items.iter().filter_map(can_begin).min_by_key(|ready| ready.0) else { return };
    let together: Vec<String> = source.group.iter().filter(|other| *other != name).cloned().collect();
    for (name, source) in together.iter().chain([name]).filter_map(|name| sources.get_key_value(name)) {
        state.items.entry(name.clone()).or_default().unchanged = idle_generation(store, service, name, source);
    }
    let attempt = BackupAttempt { id: MoveId(ids()), node: node.id, since: now, is_unlocked: !has_container(source) };
    state.items.entry(name.clone()).and_modify(|item| (item.attempt, item.together) = (Some(attempt), together));
}

/// True while a restore, or the end of a move, can replace the files of a volume.
#[must_use]
pub fn is_being_replaced(store: &Store, volume: &str) -> bool {
    let mut states = store.moves().map(|(_, state)| state);
    moving::in_progress(store, volume).is_some_and(|state| state.restore.is_some() || state.step.holds_task())
        || states.any(|state| moving::restore::is_rolling_back(store, state) && state.volumes.iter().any(|name| name == volume))
}

/// If a due time has come, all backups of the service are due. After an outage, one backup replaces all that were missed.
fn note_due(state: &mut BackupSchedule, settings: &Backup, sources: &BTreeMap<String, Source>, now: Time) {
    if state.planned_at > now.after(WRONG_CLOCK) {
        return plan_next(state, settings, None, now);
    }
    let Some(next) = state.next.filter(|next| next.at <= now) else { return };
    let due = settings.latest(&state.zone, now).map_or(next.at, |latest| latest.max(next.at));
    if !sources.is_empty() {
        // Volumes that the service no longer uses.
        state.items.retain(|name, item| sources.contains_key(name) || item.attempt.is_some());
        state.unmounted.retain(|name, _| sources.contains_key(name));
    }
    for (name, source) in sources {
        let is_current = |name: &String| {
            let item = state.items.get(name).filter(|item| item.unchanged.is_some() && item.due.is_none());
            item.and_then(|item| item.last).is_some_and(|last| Some(last.node) == source.node)
        };
        let is_current = source.group.iter().all(is_current);
        let item = state.items.entry(name.clone()).or_default();
        if is_current {
            (item.overdue_at, item.is_overdue) = (settings.overdue(&state.zone, due), false);
        } else if item.due.is_none() {
            (item.due, item.failures, item.retry_at) = (Some(due), 0, None);
        }
        if item.last.is_none() && item.overdue_at.is_none() {
            item.overdue_at = settings.overdue(&state.zone, due);
        }
    }
    plan_next(state, settings, Some(due), now);
}

/// Records the result of an attempt. Returns `None` if the attempt is no longer of interest.
#[must_use]
pub fn finish(store: &Store, service: &Service, id: MoveId, result: &BackupResult, now: Time) -> Option<Service> {
    let mut state = service.backup.clone()?;
    let settings = store.options(service.id).backup()?;
    let (name, item) = state.items.iter_mut().find(|(_, item)| item.attempt.is_some_and(|attempt| attempt.id == id))?;
    let attempt = item.attempt.take()?;
    let failures = item.failures + 1;
    let mut names = std::mem::take(&mut item.together);
    names.push(name.clone());
    let is_replaced = |name: &String| {
        is_being_replaced(store, name)
            || store.volume(name).is_some_and(|record| record.since > attempt.since && record.since <= now)
    };
    if matches!(result, BackupResult::Failed(_)) && names.iter().any(is_replaced) {
        // Nothing is wrong with the backups, and the new files have no history until the next attempt.
        state.items.iter_mut().filter(|(name, _)| names.contains(name)).for_each(|(_, item)| item.unchanged = None);
        return Some(Service { backup: Some(state), ..service.clone() });
    }
    if matches!(result, BackupResult::Complete(_))
        && let Some(at) = repeat_at(store, service, settings, name, attempt.since)
        && state.next.is_none_or(|next| at < next.at)
    {
        state.next = Some(NextRun { at, offset: offset_at(&state.zone, at) });
    }
    let overdue_at = settings.overdue(&state.zone, attempt.since);
    for (name, item) in state.items.iter_mut().filter(|(name, _)| names.contains(name)) {
        let (text, is_final) = match result {
            BackupResult::Complete(backups) => match backups.iter().find(|backup| backup.volume == *name) {
                Some(backup) => {
                    let last = Some(LastBackup { at: attempt.since, node: attempt.node, size: backup.size, sent: backup.sent });
                    let (unchanged, warning) = (item.unchanged, warning(backup));
                    // New damage makes the result of a check obsolete.
                    let check = if backup.damaged_packs == 0 { item.check } else { None };
                    let proof_due = due_after_backup(item, backup.size, now).filter(|_due| settings.dump.is_none());
                    let proof = item.proof.clone();
                    *item = BackupItem {
                        last,
                        overdue_at,
                        unchanged,
                        warning,
                        check,
                        proof,
                        proof_due,
                        ..history::after_backup(item, backup)
                    };
                    continue;
                }
                None => ("its node has not reported it", false),
            },
            BackupResult::Failed(text) => (text.as_str(), false),
            BackupResult::Impossible(text) => (text.as_str(), true),
        };
        (item.failures, item.unchanged) = (failures, None);
        item.failure = Some(BackupFailure { at: now, text: brief(text, MAX_ERROR) });
        item.retry_at = RETRY.get(failures as usize - 1).map(|delay| now.after(*delay));
        if is_final || failures >= MAX_ATTEMPTS {
            (item.due, item.retry_at, item.is_manual) = (None, None, false);
        }
    }
    Some(Service { backup: Some(state), ..service.clone() })
}

/// Returns what a user should know about a complete backup.
fn warning(backup: &StoredBackup) -> Option<String> {
    let text = match (backup.damaged_packs, backup.errors.as_str()) {
        (0, "") => return None,
        (0, errors) => format!("its command has printed: {errors}"),
        (packs, _) => format!(
            "the target has lost or changed {packs} of the packs of earlier backups: skep volume backups --check {}",
            backup.volume
        ),
    };
    Some(brief(&text, 2 * MAX_ERROR))
}

/// Returns the service after a user's check has read the backups of a volume. `None` if nothing changes.
#[must_use]
pub fn after_check(service: &Service, volume: &str, checked: &[BackupInfo]) -> Option<Service> {
    let latest = checked.iter().filter(|backup| backup.volume == volume).max_by_key(|backup| backup.time)?;
    let mut next = service.clone();
    let item = next.backup.as_mut()?.items.get_mut(volume)?;
    let is_found = item.last?.at.unix_seconds() <= latest.time.unix_seconds();
    if !is_found || latest.is_damaged || !latest.damage.is_empty() {
        let result = if is_found { "found it damaged" } else { "not found it" };
        item.warning = Some(format!("a check has {result}: skep volume backups {volume}"));
        item.has_failed_check = true;
        // Otherwise, a stopped service would get no further backup.
        item.unchanged = None;
    } else if std::mem::take(&mut item.has_failed_check) {
        item.warning = None;
    }
    (next != *service).then_some(next)
}

/// Returns the service with the result of a check. `None` if the check has read no backup of the volume.
#[must_use]
pub fn with_check(service: &Service, volume: &str, checked: &[BackupInfo], now: Time) -> Option<Service> {
    let own = || checked.iter().filter(|backup| backup.volume == volume);
    own().next()?;
    let damaged = own().filter(|backup| backup.is_damaged || !backup.damage.is_empty()).count() as u64;
    let mut next = after_check(service, volume, checked).unwrap_or_else(|| service.clone());
    let item = next.backup.as_mut()?.items.get_mut(volume)?;
    // Release 0.2.0 has stored only the text.
    item.warning.take_if(|warning| warning.starts_with(UNREADABLE));
    item.check = Some(BackupCheck { at: now, backups: own().count() as u64, damaged });
    Some(next)
}

/// Returns the service after a check has failed, or has found an empty target. `None` if no backup should be there.
#[must_use]
pub fn after_failed_check(service: &Service, volume: &str, cause: &str) -> Option<Service> {
    let mut next = service.clone();
    let item = next.backup.as_mut()?.items.get_mut(volume).filter(|item| item.last.is_some())?;
    item.warning = Some(brief(&format!("{UNREADABLE}: {cause}"), MAX_ERROR));
    (item.unchanged, item.check, item.has_failed_check) = (None, None, true);
    Some(next)
}
