//! While a manager runs 0.3.0, stores the state of sets in services. That manager cannot read a set, and may become the leader.
//! The tables derive the sets again; see [`skep_types::migrations`].

use std::collections::BTreeMap;

use skep_state::{ObjectKey, Op, Rejection, Store, Transaction};
use skep_types::ServiceId;
use skep_types::moving::VolumeMove;
use skep_types::object::Service;
use skep_types::standby::{Failover, Standby};
use skep_types::volume_set::VolumeSet;

use super::Users;

/// True for a hidden job without a container, with which 0.3.0 has stored the move of a volume without users.
pub(crate) fn is_carrier(job: &Service) -> bool {
    job.spec.container_name().is_some_and(|name| name.starts_with('.'))
}

/// The next state of the services that a transaction writes.
struct Services<'a> {
    store: &'a Store,
    changed: BTreeMap<ServiceId, Service>,
}

impl Services<'_> {
    fn edit(&mut self, id: ServiceId) -> Result<&mut Service, Rejection> {
        let stored = self.store.service(id).ok_or(Rejection::Stale { key: ObjectKey::Service(id) })?;
        Ok(self.changed.entry(id).or_insert_with(|| Service::clone(stored)))
    }

    /// Applies the differences between two states of a set.
    fn follow(&mut self, old: &VolumeSet, new: &VolumeSet) -> Result<(), Rejection> {
        let (store, users) = (self.store, Users::of(self.store, new));
        let ended = old.standby.as_ref().filter(|_standby| old.standby != new.standby).map(|standby| standby.id);
        let replaced = old.volume_move.as_ref().filter(|_state| old.volume_move != new.volume_move).map(|state| state.id);
        for service in store.services() {
            if service.standbys.iter().any(|standby| Some(standby.id) == ended) {
                self.edit(service.id)?.standbys.retain(|standby| Some(standby.id) != ended);
            }
            if service.volume_move.as_ref().is_some_and(|state| Some(state.id) == replaced) {
                self.edit(service.id)?.volume_move = None;
            }
        }
        let without_user = || Rejection::Stale { key: ObjectKey::Set(new.id) };
        if let Some(standby) = new.standby.clone().filter(|_standby| old.standby != new.standby) {
            let user = users.first().ok_or_else(without_user)?;
            self.edit(user.service.id)?.standbys.push(Standby { slot: user.slot, ..standby });
        }
        if let Some(state) = new.volume_move.clone().filter(|_state| old.volume_move != new.volume_move) {
            let service = self.edit(state.service.ok_or_else(without_user)?)?;
            service.volume_move = Some(Box::new(VolumeMove { service: None, ..state }));
        }
        for user in users.all().filter(|_user| old.failovers != new.failovers) {
            let failovers = &mut self.edit(user.service.id)?.failovers;
            failovers.retain(|own| old.failovers.iter().chain(&new.failovers).all(|known| known.id != own.id));
            failovers.extend(new.failovers.iter().map(|failover| Failover { slot: user.slot, ..failover.clone() }));
        }
        Ok(())
    }
}

/// Replaces the writes of sets in a transaction by writes of services.
///
/// # Errors
/// [`Rejection::Stale`] if a set or its service has changed since the decision.
pub fn for_previous(store: &Store, mut transaction: Transaction) -> Result<Transaction, Rejection> {
    let mut sets =
        transaction.reads.extract_if(.., |(key, _)| matches!(key, ObjectKey::Set(_))).collect::<Vec<_>>().into_iter();
    if let Some((key, _)) = sets.find(|(key, version)| store.version(*key) != *version) {
        return Err(Rejection::Stale { key });
    }
    let (mut services, mut written) = (Services { store, changed: BTreeMap::new() }, Vec::new());
    for op in std::mem::take(&mut transaction.ops) {
        match op {
            Op::PutService(service) => drop(services.changed.insert(service.id, *service)),
            Op::PutSet(set) => written.push(*set),
            Op::DeleteSet(id) => written.push(VolumeSet { id, ..VolumeSet::default() }),
            other => transaction.ops.push(other),
        }
    }
    for new in &written {
        services.follow(store.set(new.id).map_or(&VolumeSet::default(), |old| old), new)?;
    }
    for (id, service) in services.changed {
        transaction.reads.push((ObjectKey::Service(id), store.version(ObjectKey::Service(id))));
        transaction.ops.push(Op::PutService(Box::new(service)));
    }
    Ok(transaction)
}
