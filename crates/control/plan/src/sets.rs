//! Keeps the table of volume sets in line with the services. No write to a service touches a set, so none can lose its standby or its move.
//!
//! The leader gives each of [`all`] to [`reconcile`]. That derives the policy, lets the standby take its next step, and regroups the
//! volumes before a standby begins.

mod members;
pub mod migrations;
pub(crate) mod policy;
mod users;

use std::sync::Arc;
use std::time::Duration;

use skep_options::volume::slot_volumes;
use skep_state::{Store, Transaction};
use skep_types::object::Service;
use skep_types::volume_set::VolumeSet;
use skep_types::{SetId, Time};

use crate::protection::has_previous_manager;
use crate::standby::{self, StandbyReports};
pub use members::unused_on;
pub(crate) use members::{Source, members, sources};
pub use users::Users;

/// Time for which clients can read the result of a move whose set is no longer needed.
const RESULT: Duration = Duration::from_secs(60);

/// Returns the stored sets, and new ones for the slots that request a standby and have none.
#[must_use]
pub fn all(store: &Store) -> Vec<Arc<VolumeSet>> {
    let missing = |service: &Arc<Service>| {
        let new = |slot| {
            let own = store.own_files(service, slot);
            let is_stored = store.sets_of_slot(service, slot).iter().any(|set| set.slot == own);
            (!is_stored)
                .then(|| Arc::new(VolumeSet { volumes: slot_volumes(service, slot), slot: own, ..VolumeSet::default() }))
        };
        standby::slots(store, service).into_iter().filter_map(new).collect::<Vec<_>>()
    };
    store.sets().cloned().chain(store.with_standbys().flat_map(missing)).collect()
}

/// True until a user has removed the files of a set.
fn has_files(store: &Store, set: &VolumeSet, users: &Users) -> bool {
    match set.slot {
        Some((id, slot)) => store.service(id).is_some_and(|service| store.own_files(service, slot).is_some()),
        None => set.volumes.iter().any(|name| store.volume(name).is_some()) || !users.is_idle(),
    }
}

/// Returns the transaction that brings one of [`all`] a step further. `None` if nothing changes.
#[must_use]
pub fn reconcile(
    store: &Store,
    known: &VolumeSet,
    reports: &StandbyReports,
    now: Time,
    ids: &mut dyn FnMut() -> u128,
) -> Option<Transaction> {
    let is_taken = |name: &String| store.sets_with(name).any(|other| other.slot == known.slot);
    let is_new = known.id == SetId(0) && !known.volumes.iter().any(is_taken);
    let old = if is_new { known } else { store.set(known.id)? };
    let users = Users::of(store, old);
    let has_files = has_files(store, old, &users);
    let mut set = VolumeSet { policy: policy::resolve(store, old, &users).filter(|_policy| has_files), ..old.clone() };
    let mut transaction = Transaction::new(now, Vec::new(), Vec::new());
    if set.standby.is_some() {
        // The next standby begins with the next decision, which sees the new holder.
        standby::advance(store, &mut set, &users, reports, &mut transaction);
    } else if set.policy.is_some() {
        let sources = sources(store, &set, &users);
        if set.id == SetId(0) {
            sources.first()?;
            set.id = SetId(ids());
        }
        if let Some(first) = sources.first()
            && members::regroup(store, &mut set, first, &mut transaction, ids)
        {
            set.standby = standby::begin(store, &set, now, ids);
        }
    }
    let is_mixed = has_previous_manager(store);
    // The previous release stores no policy.
    let is_same = if is_mixed { set.standby == old.standby } else { set == *old };
    let has_history = has_files && (set.volume_move.is_some() || !set.failovers.is_empty());
    let has_result = set.volume_move.as_ref().is_some_and(|state| !state.is_confirmed || now.since(state.since) < RESULT);
    if set.policy.is_some() || has_history || has_result || is_mixed {
        if is_same {
            return None;
        }
        transaction.put_set(set);
    } else {
        transaction.delete_set(store.set(set.id)?);
    }
    Some(transaction)
}
