//! Passes the protection of shared volumes on. One of their services stores the standby and makes the backups for all, and the others
//! must not lose these when it stops or is removed.

use std::collections::BTreeMap;

use skep_options::ServiceOptions;
use skep_options::backup::{BACKUP, first_label};
use skep_options::protect::{add, has_added};
use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::history::STACK_LABEL;
use skep_types::object::Service;
use skep_types::standby::Standby;
use skep_types::{ServiceId, Time};

use crate::volume::{self, User};
use crate::{backups, standby};

/// The next state of the services that take something over.
#[derive(Debug, Default)]
pub struct Heirs(BTreeMap<ServiceId, Service>);

impl Heirs {
    /// Returns the heirs of the standbys of a service that is about to be removed.
    #[must_use]
    pub fn of_standbys(store: &Store, old: &Service) -> Self {
        let mut heirs = Self::default();
        for standby in &old.standbys {
            heirs.take_standby(store, old, standby);
        }
        heirs
    }

    /// The same, also for its backups. A deploy does not need this: its plan assigns them.
    #[must_use]
    pub fn of_removed(store: &Store, old: &Service, now: Time) -> Self {
        let mut heirs = Self::of_standbys(store, old);
        let ties = volume::tied(store, volume::slots(store, old).into_iter().flat_map(|slot| volume::names(store, old, slot)));
        // Backups that the labels of a service request are its own matter.
        let is_of_swarm = |service: &&Service| {
            let mut labels = service.spec.labels.keys().filter(|label| label.starts_with(BACKUP));
            service.backup.is_some() && labels.all(|label| has_added(&service.spec.labels, label))
        };
        let others = ties.users.iter().map(|user| &*user.service).filter(|service| service.id != old.id);
        let Some(model) = [old].into_iter().chain(others).find(is_of_swarm) else { return heirs };
        // The remaining services may no longer be tied to each other.
        let mut after = store.clone();
        if after.stage(&Op::DeleteService(old.id), now).is_ok() {
            ties.volumes.iter().for_each(|name| heirs.take_backups(&after, model, name, now));
        }
        heirs
    }

    fn current<'a>(&'a self, user: &'a User) -> &'a Service {
        self.0.get(&user.service.id).unwrap_or(&user.service)
    }

    /// Gives a standby of `old` to another service that relies on it and has a task. Returns false if there is none.
    pub(crate) fn take_standby(&mut self, store: &Store, old: &Service, standby: &Standby) -> bool {
        let can_store = |user: &User| {
            store.options(user.service.id).standby().is_some()
                && standby::needs_node(store, &user.service, user.slot)
                && self.current(user).standbys.iter().all(|own| own.slot != user.slot)
        };
        let Some(user) = standby::other_users(store, old, standby).into_iter().find(can_store) else { return false };
        let heir = self.0.entry(user.service.id).or_insert_with(|| Service::clone(&user.service));
        heir.standbys.push(Standby { slot: user.slot, ..standby.clone() });
        true
    }

    /// Gives a user of a volume the backups of `model` in the same stack, unless a tied service has labels for backups.
    fn take_backups(&mut self, store: &Store, model: &Service, volume: &str, now: Time) {
        let users = volume::users(store, volume);
        let tied = volume::tied(store, [volume.to_owned()]).users;
        if tied.iter().any(|user| first_label(&self.current(user).spec.labels).is_some()) {
            return;
        }
        let with_backups = |user: &User| {
            let mut heir = self.current(user).clone();
            let labels = model.spec.labels.iter().filter(|(label, _)| label.starts_with(BACKUP));
            labels.for_each(|(label, value)| add(&mut heir.spec.labels, label, value));
            let settings = ServiceOptions::parse(&heir.spec).backup.ok()??;
            backups::revise(store, Some(&settings), None, &mut heir, model.backup.as_ref()?.zone.clone(), now);
            Some(heir)
        };
        let is_sibling = |user: &&User| {
            user.service.spec.labels.get(STACK_LABEL) == model.spec.labels.get(STACK_LABEL) && !user.service.spec.mode.is_job()
        };
        let heir = users.iter().filter(is_sibling).filter_map(with_backups).min_by(|a, b| a.spec.name.cmp(&b.spec.name));
        self.0.extend(heir.map(|heir| (heir.id, heir)));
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
