//! Derives sets from the standbys, moves and failovers that releases up to 0.3.0 have stored with services; see [`skep_types::migrations`].
//!
//! The rows follow the services until the first transaction writes a set. From then on they are stored, and services have none of that.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use skep_options::volume::slot_volumes;
use skep_types::moving::VolumeMove;
use skep_types::object::{Meta, Service};
use skep_types::volume_set::VolumeSet;
use skep_types::{MoveId, SetId};

use super::{Sets, recency};
use crate::{Change, Store};

/// The rows that are being derived.
struct Derived<'a> {
    store: &'a Store,
    sets: Sets,
}

impl Derived<'_> {
    /// Adds a part of a service to the first set with one of its volumes that `has_room`, or else to a new one.
    fn add(
        &mut self,
        (service, slot, id): (&Service, u64, MoveId),
        volumes: &[String],
        has_room: fn(&VolumeSet) -> bool,
        edit: impl FnOnce(&mut VolumeSet),
    ) {
        let slot = self.store.own_files(service, slot);
        let with = |name: &String| self.sets.with_name(name).find(|set| set.slot == slot);
        let found = volumes.iter().filter_map(with).find(|set| has_room(set)).or_else(|| self.sets.rows.get(&SetId(id.0)));
        let mut set = found.map_or_else(|| VolumeSet { id: SetId(id.0), slot, ..VolumeSet::default() }, |set| (**set).clone());
        set.volumes.extend(volumes.iter().filter(|name| with(name).is_none()).cloned());
        set.meta = Meta { version: set.meta.version.max(service.meta.version), ..Meta::default() };
        edit(&mut set);
        self.sets.replace(set.id, Some(Arc::new(set)));
    }
}

fn derive(store: &Store) -> Sets {
    let services: Vec<&Arc<Service>> = store.services().filter(|service| service.has_set_state()).collect();
    let mut derived = Derived { store, sets: Sets::default() };
    for service in &services {
        for standby in &service.standbys {
            let edit = |set: &mut VolumeSet| set.standby = Some(standby.clone());
            derived.add((service, standby.slot, standby.id), &standby.volumes, |set| set.standby.is_none(), edit);
        }
    }
    let mut moves: Vec<_> = services.iter().filter_map(|service| Some((service, service.volume_move.as_deref()?))).collect();
    moves.sort_by_key(|(_, state)| Reverse(recency(state)));
    for (service, state) in moves {
        let edit = |set: &mut VolumeSet| set.volume_move = Some(VolumeMove { service: Some(service.id), ..state.clone() });
        derived.add((service, state.slot, state.id), &state.volumes, |set| set.volume_move.is_none(), edit);
    }
    for service in &services {
        for failover in &service.failovers {
            // Each user has a record of it, but only one notes that the return has failed.
            let edit = |set: &mut VolumeSet| match set.failovers.iter_mut().find(|known| known.id == failover.id) {
                Some(known) => known.stays |= failover.stays,
                None => set.failovers.insert(set.failovers.partition_point(|known| known.at <= failover.at), failover.clone()),
            };
            let volumes = Vec::from_iter(slot_volumes(service, failover.slot));
            derived.add((service, failover.slot, failover.id), &volumes, |_set| true, edit);
        }
    }
    derived.sets
}

impl Store {
    /// Derives the rows again, unless they are stored. Returns their changes.
    pub(crate) fn derive_sets(&mut self) -> Vec<Change> {
        if self.sets.are_stored {
            return Vec::new();
        }
        let new = derive(self);
        let old = std::mem::replace(&mut self.sets, new);
        let ids: BTreeSet<SetId> = old.rows.keys().chain(self.sets.rows.keys()).copied().collect();
        let pairs = ids.into_iter().map(|id| (old.rows.get(&id).cloned(), self.sets.rows.get(&id).cloned()));
        pairs.filter(|(old, new)| old != new).map(|(old, new)| Change::Set { old, new }).collect()
    }

    /// Lets the rows follow the changes of a transaction, and adds their own.
    pub(crate) fn follow_services(&mut self, changes: &mut Vec<Change>) {
        let concerns = |change: &Change| match change {
            Change::Service { old, new, .. } => old.iter().chain(new).any(|service| service.has_set_state()),
            _ => false,
        };
        if changes.iter().any(concerns) {
            changes.extend(self.derive_sets());
        }
    }

    /// Makes the derived rows the stored ones. No version changes, because no fact does.
    pub(crate) fn store_sets(&mut self) {
        if self.sets.are_stored {
            return;
        }
        // Managers have last derived them at different times, and all must store the same ones.
        self.derive_sets();
        self.sets.are_stored = true;
        let former: Vec<Arc<Service>> = self.services().filter(|service| service.has_set_state()).cloned().collect();
        for service in former {
            self.services.insert(service.id, Arc::new(Service::clone(&service).without_set_state()));
        }
    }
}
