//! Passes the standby of shared volumes on. One of their services stores it for all, and the others must not lose it when that one stops or
//! is removed.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::ServiceId;
use skep_types::object::Service;
use skep_types::standby::Standby;

use crate::standby::{self, Fitness, fitness};
use crate::volume::User;

/// The next state of the services that take something over.
#[derive(Debug, Default)]
pub struct Heirs(BTreeMap<ServiceId, Service>);

impl Heirs {
    /// Returns the heirs of a service that is removed.
    #[must_use]
    pub fn of_removed(store: &Store, old: &Service) -> Self {
        let mut heirs = Self::default();
        for standby in &old.standbys {
            heirs.take_standby(store, old, standby, Fitness::None);
        }
        heirs
    }

    fn current<'a>(&'a self, user: &'a User) -> &'a Service {
        self.0.get(&user.service.id).unwrap_or(&user.service)
    }

    /// Gives a standby of `old` to the fittest other user, if that exceeds `present`. Returns false if there is none.
    pub(crate) fn take_standby(&mut self, store: &Store, old: &Service, standby: &Standby, present: Fitness) -> bool {
        let rank = |user: &User| fitness(store, &user.service, user.slot);
        let can_store =
            |user: &User| rank(user) > present && self.current(user).standbys.iter().all(|own| own.slot != user.slot);
        let users = standby::other_users(store, old, standby).into_iter().filter(can_store);
        let Some(user) = users.min_by_key(|user| Reverse(rank(user))) else { return false };
        let heir = self.0.entry(user.service.id).or_insert_with(|| Service::clone(&user.service));
        heir.standbys.push(Standby { slot: user.slot, ..standby.clone() });
        true
    }

    /// Adds their changes to a transaction. It fails if one of them is removed at the same time.
    pub fn add_to(self, transaction: &mut Transaction) {
        self.0.into_values().for_each(|heir| add_change(transaction, heir));
    }
}

/// Adds the next state of a service to a transaction, which then fails if the service changes before it.
pub(crate) fn add_change(transaction: &mut Transaction, service: Service) {
    transaction.reads.push((ObjectKey::Service(service.id), service.meta.version));
    transaction.ops.push(Op::PutService(Box::new(service)));
}
