//! The histories of volumes: which node sends which changes, and when a history needs another backup.
//!
//! A restore reads a backup and the changes after it. So a backup is due when no history continues the last one, and when reading the
//! changes would take longer than reading the files.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use skep_options::backup::Backup;
use skep_state::{ServiceTag, Store};
use skep_types::backoff::Backoff;
use skep_types::backup::{BackupFailure, BackupItem, BackupSchedule, NODE};
use skep_types::journal::PeriodicCause;
use skep_types::object::{NodeState, Service};
use skep_types::stored_backup::StoredBackup;
use skep_types::volume_history::{History, HistoryReport, WINDOW};
use skep_types::{NodeId, Time};
use skep_units::text::brief;

use super::makers::partners;
use super::{MAX_ERROR, RETRY, sources};
use crate::standby::{has_journals, shortened, wants_journal};
use crate::volume;

/// Least time after the start of a backup before the next one: for a history that has ended, and for one that has grown.
const PAUSE: (Duration, Duration) = (Duration::from_secs(10), Duration::from_mins(15));
/// Age from which a history shows that its backup has helped. Until then, each attempt doubles the pause.
const LASTING: Duration = Duration::from_mins(5);
/// Number of such attempts from which users hear about it.
const REPORTED_ATTEMPTS: u32 = 4;
/// Bytes of changes that never need another backup.
const FEW: u64 = 256 << 20;

/// Volumes whose changes a node sends to the target of their backups.
#[derive(Debug, Clone, PartialEq)]
pub struct HistoryGroup {
    /// The service with the schedule.
    pub service: Arc<Service>,
    /// The volumes, which are restored together.
    pub volumes: BTreeSet<String>,
    /// The history continues while no container runs.
    pub keeps_mounts: bool,
    /// Their tasks ask for mounts.
    wants_journal: bool,
    /// The last time at which one of them has got another holder or other files.
    replaced_at: Time,
}

/// A database that needs a lock would not start from the moments of a history.
pub(super) fn allows_history(settings: &Backup) -> bool {
    settings.dump.is_none() && settings.lock.is_none() && !settings.to.starts_with(NODE)
}

/// True if the mounted volumes of a service have a history in its target. They have only one, which the oldest schedule gets.
#[must_use]
pub fn keeps_history(store: &Store, service: &Service) -> bool {
    let can = |service: &Service| service.backup.is_some() && store.options(service.id).backup().is_some_and(allows_history);
    let is_older = |other: &Service| (other.meta.created_at, other.id) < (service.meta.created_at, service.id);
    can(service) && !partners(store, service).iter().any(|other| can(other) && is_older(other))
}

/// True if the files of a volume are gone, or their holder. A user who names no time then wants the latest files, and otherwise earlier ones.
#[must_use]
pub fn is_lost(store: &Store, volume: &str) -> bool {
    let Some(record) = store.volume(volume) else {
        return volume::users(store, volume).is_empty()
            && store.nodes_with_volume(volume).all(|(_, found)| found.files.is_none());
    };
    store.node(record.holder).is_none_or(|node| node.state == NodeState::Down) || volume::is_missing(store, record)
}

/// Returns the reason why a volume lacks the mount for its history. A task that is newer than the report may have brought it.
#[must_use]
pub fn history_obstacle(store: &Store, volume: &str) -> Option<PeriodicCause> {
    let users = volume::users(store, volume);
    let (cause, since) = users.iter().find_map(|user| user.service.backup.as_ref()?.unmounted.get(volume))?;
    let has_old_task = users.iter().any(|user| user.tasks(store).any(|task| task.meta.created_at <= *since));
    (*cause != PeriodicCause::AwaitsRestart || has_old_task).then(|| cause.clone())
}

/// Returns a state that has only the history of a volume after a new backup.
pub(super) fn after_backup(item: &BackupItem, backup: &StoredBackup) -> BackupItem {
    let continued = |new: History| {
        // Otherwise some changes may have gone to another target.
        let earlier = item.history.filter(|old| old.mark.id == new.mark.id).map_or(backup.time, |old| old.since);
        History { since: new.since.max(earlier), ..new }
    };
    let (history_attempts, history_failure) = (item.history_attempts, item.history_failure.clone());
    BackupItem { history: backup.history.map(continued), history_attempts, history_failure, ..BackupItem::default() }
}

/// Returns the histories of each node that has any, or may have had some.
#[must_use]
pub fn histories(store: &Store) -> BTreeMap<NodeId, Vec<HistoryGroup>> {
    let holders = store.nodes().filter(|node| !node.backups.is_empty());
    let mut all: BTreeMap<_, Vec<_>> = holders.map(|node| (node.id, Vec::new())).collect();
    for service in store.services_with(ServiceTag::Backups) {
        let Some(settings) = store.options(service.id).backup().filter(|_settings| keeps_history(store, service)) else {
            continue;
        };
        let groups = sources(store, service, settings).into_values().filter_map(|source| Some((source.node?, source.group)));
        let keeps_mounts = !service.spec.mode.is_stopped() || service.is_asleep();
        for (node, volumes) in groups.collect::<BTreeSet<_>>() {
            let replaced_at =
                volumes.iter().filter_map(|name| store.volume(name)).map(|record| record.since).max().unwrap_or_default();
            let (wants_journal, service) = (wants_journal(store, service), Arc::clone(service));
            all.entry(node).or_default().push(HistoryGroup { service, volumes, keeps_mounts, wants_journal, replaced_at });
        }
    }
    all.retain(|node, _| store.node(*node).is_some_and(|node| has_journals(node)));
    all
}

/// Adds the report of its node to the state of a volume. Returns whether that needs a backup.
fn note(item: &mut BackupItem, report: &HistoryReport, now: Time) -> bool {
    item.history.take_if(|history| report.end.is_none_or(|end| end.id != history.mark.id));
    let age = item.last.map_or(Duration::ZERO, |last| now.since(last.at));
    if item.history.is_some() && item.failure.is_none() && item.due.is_none() && age >= LASTING {
        item.history_attempts = 0;
    }
    let keeps_ending = item.history.is_none() && report.can_record && item.history_attempts >= REPORTED_ATTEMPTS;
    let ended = keeps_ending.then(|| BackupFailure {
        at: now,
        text: "its history keeps ending: volume-fs.log in the exec root of its node has the cause".to_owned(),
    });
    // The first time stays, because the node forgets it, and each change is a write to the log.
    let first = item.history_failure.as_ref().map(|failure| failure.at);
    let failure = |new: BackupFailure| BackupFailure { at: first.unwrap_or(new.at), text: brief(&new.text, MAX_ERROR) };
    item.history_failure = report.failure.clone().or(ended).map(failure);
    // Each attempt freezes the containers.
    let pause = |first| Backoff { first, max: WINDOW }.nth(item.history_attempts);
    let may_try = item.failure.as_ref().is_none_or(|failure| now.since(failure.at) >= pause(RETRY[1]));
    let Some(last) = item.last.filter(|_last| may_try) else { return false };
    match item.history.zip(report.end) {
        Some((history, end)) => end.position.saturating_sub(history.mark.position) > last.size.max(FEW) && age >= PAUSE.1,
        None => report.can_record && age >= pause(PAUSE.0),
    }
}

/// Returns a service with the reports about one of its groups. `None` if nothing changes.
#[must_use]
pub fn with_reports(
    service: &Service,
    asked: &HistoryGroup,
    reports: &BTreeMap<String, HistoryReport>,
    now: Time,
) -> Option<Service> {
    let (old, known) = (service.backup.as_deref()?, asked.service.backup.as_deref()?);
    let mut state = old.clone();
    for name in &asked.volumes {
        let cause =
            reports.get(name).and_then(|report| report.obstacle.clone()).filter(|_cause| asked.wants_journal).map(shortened);
        let earlier = state.unmounted.remove(name).filter(|(earlier, _)| Some(earlier) == cause.as_ref());
        state.unmounted.extend(earlier.or(cause.map(|cause| (cause, now))).map(|found| (name.clone(), found)));
    }
    // Otherwise the reports may be older than a backup.
    let is_settled = |name: &String| {
        let item = old.items.get(name);
        item == known.items.get(name) && item.is_none_or(|item| item.attempt.is_none())
    };
    if asked.volumes.iter().all(is_settled) {
        note_group(&mut state, asked, reports, now);
    }
    (state != *old).then(|| Service { backup: Some(Box::new(state)), ..service.clone() })
}

fn note_group(state: &mut BackupSchedule, asked: &HistoryGroup, reports: &BTreeMap<String, HistoryReport>, now: Time) {
    let mut own = Vec::from_iter(state.items.iter_mut().filter(|(name, _)| asked.volumes.contains(*name)));
    let count = |items: &[(&String, &mut BackupItem)]| items.iter().filter(|(_, item)| item.history.is_some()).count();
    let (mut is_needed, before) = (false, count(&own));
    for (name, item) in &mut own {
        // A failover, move, restore or stop explains the end of a history.
        let is_explained = !asked.keeps_mounts || item.last.is_some_and(|last| last.at < asked.replaced_at);
        if is_explained && item.failure.is_none() && item.due.is_none() {
            item.history_attempts = 0;
        }
        is_needed |= reports.get(*name).is_some_and(|report| note(item, report, now));
    }
    // A group is restored only as far as each of its histories leads.
    is_needed |= (1..before).contains(&count(&own));
    for (_, item) in own.into_iter().filter(|(_, item)| is_needed && item.due.is_none()) {
        (item.due, item.failures, item.retry_at) = (Some(now), 0, None);
        item.history_attempts = item.history_attempts.saturating_add(1);
    }
}
