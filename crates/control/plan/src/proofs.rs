//! Decides when backups must prove that they restore, what such a proof runs, and what its result means.
//!
//! ```text
//! backup ──► due ──► copies of the volumes ──► deploy of the stack skep-proof ──► result for each volume ──► removal
//! ```
//!
//! Only the due time and the result are in the tables. A new leader removes what is left of a proof, and begins it again.

mod services;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use skep_state::{ServiceTag, Store};
use skep_types::backup::BackupItem;
use skep_types::history::STACK_LABEL;
use skep_types::object::Service;
use skep_types::proof::{Proof, ProofOutcome, STACK};
use skep_types::spec::Labels;
use skep_types::volume::PREVIEW_LABEL;
use skep_types::{ServiceId, Time};
use skep_units::text::brief;

pub use self::services::{Trial, labels};
use crate::backups::sources;
use crate::standby::has_journals;

/// Time from a first backup to its proof. A new database gets a second one within this time.
const FIRST: Duration = Duration::from_mins(10);
/// The same after a proof that has not passed, so that frequent backups do not keep a node busy.
const AGAIN: Duration = Duration::from_hours(1);
/// Least age of a proof at which a backup gets the next one: less than a day, so that each nightly backup does.
const PERIOD: Duration = Duration::from_hours(20);
/// Each of these many bytes adds a day to that, up to a month.
const LARGE: (u64, u64) = (50 << 30, 30);
/// Time after its due time from which a missing proof is a problem.
const LATE: Duration = Duration::from_hours(6);
/// Max characters of a cause.
const MAX_CAUSE: usize = 500;

/// Returns the due time of the proof after a backup of this size.
pub(crate) fn due_after_backup(item: &BackupItem, size: u64, now: Time) -> Option<Time> {
    let period = PERIOD + Duration::from_hours(24 * (size / LARGE.0).min(LARGE.1));
    let due = match &item.proof {
        None => Some(now.after(FIRST)),
        Some(proof) if !proof.outcome.has_passed() => Some(now.after(FIRST).max(proof.at.after(AGAIN))),
        Some(proof) => (now.since(proof.at) >= period).then_some(now),
    };
    item.proof_due.or(due)
}

/// True if the proof of a volume should have ended long ago.
pub(crate) fn is_late(item: &BackupItem, now: Time) -> bool {
    item.proof_due.is_some_and(|due| now.since(due) > LATE)
}

/// Returns the reason why the swarm can run no copies of real data.
#[must_use]
pub fn obstacle(store: &Store) -> Option<String> {
    let old = store.nodes().find(|node| !has_journals(node))?;
    Some(format!("{} has the previous release, which would let a copy connect to other systems: upgrade it", old.name()))
}

/// Returns the earliest due time of a proof, with a service that makes its backups.
#[must_use]
pub fn next(store: &Store) -> Option<(Time, ServiceId)> {
    let due = |service: &Arc<Service>| {
        let due = service.backup.as_ref()?.items.values().filter_map(|item| item.proof_due).min()?;
        // The volumes of a stack are backed up one after the other, and one proof covers them all.
        let mut items =
            members(store, service).into_iter().flat_map(|member| &member.backup).flat_map(|state| state.items.values());
        let waits = items.any(|item| item.due.is_some() && item.failure.is_none());
        Some((if waits { due.after(FIRST) } else { due }, service.id))
    };
    store.services_with(ServiceTag::Backups).filter_map(due).min().filter(|_due| obstacle(store).is_none())
}

/// True for the labels of an object that a proof has created. A user's stack may have the same name.
#[must_use]
pub fn is_of_proof(labels: &Labels) -> bool {
    labels.get(PREVIEW_LABEL).is_some_and(|name| name == STACK)
}

/// Returns the services that are proved together with one: its stack.
#[must_use]
pub fn members<'a>(store: &'a Store, service: &'a Arc<Service>) -> Vec<&'a Arc<Service>> {
    service.spec.labels.get(STACK_LABEL).map_or_else(|| vec![service], |stack| store.services_of_stack(stack).collect())
}

/// Returns the volumes of some services that have a backup, each with the name of its copy.
#[must_use]
pub fn copies(store: &Store, members: &[&Arc<Service>]) -> BTreeMap<String, String> {
    let of = |service: &&Arc<Service>| {
        let settings = store.options(service.id).backup().filter(|settings| settings.dump.is_none())?;
        let items = &service.backup.as_ref()?.items;
        let names = sources(store, service, settings).into_keys();
        Some(Vec::from_iter(names.filter(|name| items.get(name).is_some_and(|item| item.last.is_some()))))
    };
    members.iter().filter_map(of).flatten().map(|name| (name.clone(), services::copy_of(&name))).collect()
}

/// Returns a service with the results of a proof that began `at`. `None` if nothing changes.
#[must_use]
pub fn with_results(service: &Service, results: &BTreeMap<String, ProofOutcome>, at: Time) -> Option<Service> {
    let mut next = service.clone();
    for (name, item) in &mut next.backup.as_mut()?.items {
        let mut outcome = results.get(name).cloned();
        if let Some(ProofOutcome::Restored(cause) | ProofOutcome::Skipped(cause) | ProofOutcome::Failed(cause)) = &mut outcome {
            *cause = brief(cause, MAX_CAUSE);
        }
        let has_last = outcome.is_some() && item.last.is_some_and(|last| last.at <= at);
        item.proof_due.take_if(|due| *due <= at || has_last);
        if let Some(outcome) = outcome {
            // An election or a busy node may have been the cause.
            let is_skipped = |outcome: &ProofOutcome| matches!(outcome, ProofOutcome::Skipped(_));
            if is_skipped(&outcome) && !item.proof.as_ref().is_some_and(|proof| is_skipped(&proof.outcome)) {
                item.proof_due.get_or_insert(at.after(AGAIN));
            }
            // Otherwise, a stopped service would get no further backup.
            item.unchanged.take_if(|_generation| !outcome.has_passed());
            item.proof = Some(Proof { at, outcome });
        }
    }
    (next != *service).then_some(next)
}
