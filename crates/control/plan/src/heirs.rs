//! Passes the protection of shared volumes on. One of their services stores the standby and makes the backups for all, and the others
//! must not lose these when it stops, changes its volumes or is removed.

use std::collections::BTreeMap;
use std::sync::Arc;

use skep_options::ServiceOptions;
use skep_options::backup::volumes;
use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::history::STACK_LABEL;
use skep_types::object::Service;
use skep_types::spec::ServiceSpec;
use skep_types::stack_plan::StackService;
use skep_types::standby::Standby;
use skep_types::{ServiceId, Time};

use crate::volume::{self, User};
use crate::{backups, stack, standby};

/// The next state of the services that take something over.
#[derive(Debug, Default)]
pub struct Heirs(BTreeMap<ServiceId, Service>);

impl Heirs {
    /// Returns the heirs of the standbys of a service that a deploy removes. Its plan has assigned the labels.
    #[must_use]
    pub fn of_standbys(store: &Store, old: &Service) -> Self {
        Self::default().with_standbys(store, old)
    }

    /// Returns the heirs of a service that a user removes.
    #[must_use]
    pub fn of_removed(store: &Store, old: &Service, now: Time) -> Self {
        let heirs = if volume::has_volumes(old) { Self::of_labels(store, old, None, now) } else { Self::default() };
        heirs.with_standbys(store, old)
    }

    /// Returns the heirs of a service that a user updates, and completes its new spec. An earlier spec may lack labels that it has inherited.
    #[must_use]
    pub fn of_updated(store: &Store, old: &Service, new: &mut ServiceSpec, is_rollback: bool, now: Time) -> Self {
        match is_rollback || !volumes(&old.spec.task.container).eq(volumes(&new.task.container)) {
            true => Self::of_labels(store, old, Some(new), now),
            false => Self::default(),
        }
    }

    /// Gives the stack of `old` the labels that the next deploy would add, if it has the spec `new` or is removed.
    fn of_labels(store: &Store, old: &Service, new: Option<&mut ServiceSpec>, now: Time) -> Self {
        let Some(stack) = old.spec.labels.get(STACK_LABEL) else { return Self::default() };
        let rest: Vec<&Arc<Service>> = store.services_of_stack(stack).filter(|service| service.id != old.id).collect();
        let specs = rest.iter().map(|service| &service.spec).chain(new.as_deref());
        let mut planned: Vec<_> = specs.map(|spec| StackService { spec: spec.clone(), ..StackService::default() }).collect();
        stack::protect_again(store, &mut planned);
        if let Some(new) = new
            && let Some(completed) = planned.last().and_then(|planned| stack::completed(new, &planned.spec))
        {
            *new = completed;
        }
        let heirs = rest.iter().zip(&planned).filter_map(|(service, planned)| with_labels(store, service, &planned.spec, now));
        Self(heirs.map(|heir| (heir.id, heir)).collect())
    }

    fn with_standbys(mut self, store: &Store, old: &Service) -> Self {
        for standby in &old.standbys {
            self.take_standby(store, old, standby);
        }
        self
    }

    fn current<'a>(&'a self, user: &'a User) -> &'a Service {
        self.0.get(&user.service.id).unwrap_or(&user.service)
    }

    /// Gives a standby of `old` to another service that relies on it and has a task. Returns false if there is none.
    pub(crate) fn take_standby(&mut self, store: &Store, old: &Service, standby: &Standby) -> bool {
        let can_store = |user: &User| {
            ServiceOptions::parse(&self.current(user).spec).standby().is_some()
                && standby::needs_node(store, &user.service, user.slot)
                && self.current(user).standbys.iter().all(|own| own.slot != user.slot)
        };
        let Some(user) = standby::other_users(store, old, standby).into_iter().find(can_store) else { return false };
        let heir = self.0.entry(user.service.id).or_insert_with(|| Service::clone(&user.service));
        heir.standbys.push(Standby { slot: user.slot, ..standby.clone() });
        true
    }

    /// Adds their changes to a transaction. It fails if one of them is removed at the same time.
    pub fn add_to(self, transaction: &mut Transaction) {
        self.0.into_values().for_each(|heir| add_change(transaction, heir));
    }
}

/// Returns a service with the planned labels that it lacks, if there are any.
fn with_labels(store: &Store, service: &Service, planned: &ServiceSpec, now: Time) -> Option<Service> {
    let mut heir = Service { spec: stack::completed(&service.spec, planned)?, ..service.clone() };
    if heir.backup.is_none() {
        let settings = ServiceOptions::parse(&heir.spec).backup.ok()?;
        // The leader adds the time zone.
        backups::revise(store, settings.as_ref(), None, &mut heir, Vec::new(), now);
    }
    Some(heir)
}

/// Adds the next state of a service to a transaction, which then fails if the service changes before it.
pub(crate) fn add_change(transaction: &mut Transaction, service: Service) {
    transaction.reads.push((ObjectKey::Service(service.id), service.meta.version));
    transaction.ops.push(Op::PutService(Box::new(service)));
}
