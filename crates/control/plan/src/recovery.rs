//! The backup of a swarm's stacks, and their way back.
//!
//! ```text
//! tables ─► save ─► SwarmBackup ─► target ─► choose ─► plan ─► objects ─► volumes ─► deploys ─► replacement
//!                                                             └──────── a rehearsal ─────────┘
//! ```
//!
//! A new swarm is a rehearsal until its last step, so a recovery that is interrupted writes nothing to the target.

mod confine;
mod empty;
mod nodes;
mod objects;
mod restore;
mod save;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::hash::Hasher;

use skep_options::protect::{SINCE, Settings, Target};
use skep_state::Store;
use skep_types::digest::Fnv;
use skep_types::recovery::RecoveryState;
use skep_types::stored_backup::BackupInfo;
use skep_types::{ClusterId, OriginId, Time};

pub use self::confine::confined;
pub use self::empty::stop_empty;
pub use self::objects::write;
pub use self::restore::plan;
pub use self::save::{images, is_deploying, save};

/// Returns the state of a swarm's own backup.
#[must_use]
pub fn state(store: &Store) -> RecoveryState {
    store.cluster().and_then(|cluster| cluster.recovery.as_deref()).cloned().unwrap_or_default()
}

/// True if a swarm runs the stacks of another one, and must not act in its place.
#[must_use]
pub fn is_rehearsal(store: &Store) -> bool {
    store.cluster().and_then(|cluster| cluster.recovery.as_ref()).is_some_and(|state| state.rehearses.is_some())
}

/// True for a rehearsal that a user has requested. Nothing in it may connect to other systems.
#[must_use]
pub fn is_trial(store: &Store) -> bool {
    store.cluster().is_some_and(|cluster| cluster.is_trial())
}

/// True while stacks of another swarm are coming back.
#[must_use]
pub fn is_recovering(store: &Store) -> bool {
    store
        .cluster()
        .and_then(|cluster| cluster.recovery.as_ref())
        .is_some_and(|state| state.rehearses.or(state.unfinished).is_some())
}

/// Returns the target of a swarm's backups.
#[must_use]
pub fn target(store: &Store) -> Option<Target<'_>> {
    Settings::of(store.cluster().map(|cluster| &cluster.spec.labels))?.target
}

/// Returns the time at which a user has last named that target, in seconds since 1970.
pub(crate) fn named_at(store: &Store) -> i64 {
    store.cluster().and_then(|cluster| cluster.spec.labels.get(SINCE)?.parse().ok()).unwrap_or(0)
}

/// Returns a digest that changes whenever a user names a target.
#[must_use]
pub fn target_digest(store: &Store) -> u64 {
    let mut digest = Fnv::default();
    digest.write(format!("{} {}", target(store).map_or("", |target| target.to), named_at(store)).as_bytes());
    digest.finish()
}

/// True if a swarm has written its stacks to its target since a user has named that.
#[must_use]
pub fn has_stacks(store: &Store) -> bool {
    state(store).stacks.is_some_and(|written| written.target == target_digest(store))
}

/// Returns the origin of the backups that a swarm makes of its stacks.
#[must_use]
pub fn origin(store: &Store) -> OriginId {
    state(store).origin.or(store.cluster().map(|cluster| OriginId(cluster.id.0 & !OriginId::SUCCESSION))).unwrap_or_default()
}

/// Returns the origin for a swarm that replaces another one.
fn successor(replaced: OriginId, own: ClusterId) -> OriginId {
    let number = ((replaced.0 & OriginId::SUCCESSION) + (1 << 48)).min(OriginId::SUCCESSION);
    OriginId(replaced.0 >> 64 << 64 | number | own.0 & ((1 << 48) - 1))
}

/// Chooses the swarm to bring back from the backups of stacks in a target, oldest first: the only one, or the last of several that have
/// replaced each other.
///
/// # Errors
/// The newest backup of each swarm, if the user must choose.
pub fn choose<'a>(store: &Store, backups: &'a [BackupInfo], until: Option<Time>) -> Result<OriginId, Vec<&'a BackupInfo>> {
    let candidates = || backups.iter().filter(|backup| !backup.is_damaged && until.is_none_or(|until| backup.time <= until));
    let mut newest: BTreeMap<OriginId, &BackupInfo> = candidates().map(|backup| (backup.origin, backup)).collect();
    // The swarm's own backups lack the stacks that have not come back yet.
    let begun = state(store).rehearses.or(state(store).unfinished.filter(|_origin| until.is_none()));
    if let Some(begun) = begun.filter(|origin| newest.contains_key(origin)) {
        return Ok(begun);
    }
    // A user may have protected the new swarm first.
    let own = origin(store);
    if newest.keys().any(|other| !other.is_related(own)) {
        newest.remove(&own);
    }
    let last = candidates().rfind(|backup| newest.contains_key(&backup.origin)).ok_or_else(Vec::new)?;
    let since = candidates().find(|backup| backup.origin == last.origin).map_or(last.time, |first| first.time);
    let is_replaced =
        |other: &BackupInfo| other.origin.is_related(last.origin) && !other.origin.succeeds(last.origin) && other.time <= since;
    if newest.values().all(|other| other.origin == last.origin || is_replaced(other)) {
        Ok(last.origin)
    } else {
        Err(newest.into_values().collect())
    }
}
