//! Standbys with several users: the slots and services that share its volumes or a group. Any one of them stores it, so that choice must
//! have no effect on the others.

use std::collections::BTreeSet;

use skep_options::standby::{FREEZE, MAX_AGE, StandbySettings};
use skep_state::{Store, Transaction};
use skep_types::Time;
use skep_types::object::Service;
use skep_types::standby::{CopyTimes, Failover, Standby};

use super::{manual, needs_node};
use crate::heirs::{Heirs, add_change};
use crate::moving::slot_volumes;
use crate::volume::{self, User};

/// Max failovers that a service remembers.
const MAX_FAILOVERS: usize = 32;

/// Returns the standby that another service or slot keeps for the volumes of a slot. Two of them would grant leases for the same files.
pub(crate) fn shared<'a>(store: &'a Store, service: &'a Service, slot: u64) -> Option<&'a Standby> {
    let names = volume::names(store, service, slot);
    let ties = volume::tied(store, names.iter().cloned());
    let holder = |name: &String| store.volume(name).map(|record| record.holder);
    // A waiting service can tie volumes on several nodes. Each of these nodes needs its own standby.
    let home = names.iter().find_map(holder);
    let is_beside =
        |name: &String| ties.volumes.contains(name) && home.zip(holder(name)).is_none_or(|(home, other)| home == other);
    let others =
        ties.users.iter().filter(|user| user.service.id != service.id).filter_map(|user| store.service(user.service.id));
    let own = service.standbys.iter().filter(|standby| standby.slot != slot);
    others
        .flat_map(|other| &other.standbys)
        .chain(own)
        .find(|standby| standby.volumes.iter().any(|name| names.contains(name) || is_beside(name)))
}

/// Gives the standby of a removed slot to a remaining one with the same volumes, which would otherwise be unprotected until a new copy is
/// complete.
pub(super) fn passed_on(service: &Service, standby: &Standby, slots: &BTreeSet<u64>) -> Standby {
    let has_same = |slot: &&u64| slot_volumes(service, **slot) == slot_volumes(service, standby.slot);
    let slot = slots.get(&standby.slot).or_else(|| slots.iter().find(has_same));
    Standby { slot: slot.copied().unwrap_or(standby.slot), ..standby.clone() }
}

/// True if a standby has volumes of services that are no longer tied to its slot. They get their own standby only after its end.
pub(super) fn keeps_others_waiting(store: &Store, service: &Service, standby: &Standby) -> bool {
    let own = slot_volumes(service, standby.slot);
    let mut further = standby.volumes.iter().filter(|name| !own.contains(*name)).peekable();
    if further.peek().is_none() {
        return false;
    }
    let ties = volume::tied(store, volume::names(store, service, standby.slot));
    further.any(|name| !ties.volumes.contains(name) && !volume::users(store, name).is_empty())
}

/// Returns one slot of each other service with volumes in a standby.
pub(crate) fn other_users(store: &Store, service: &Service, standby: &Standby) -> Vec<User> {
    let mut users: Vec<User> =
        standby.volumes.iter().flat_map(|name| volume::other_users(store, name, Some(service.id))).collect();
    users.sort_by_key(|user| (user.service.id, user.slot));
    users.dedup_by_key(|user| user.service.id);
    users
}

/// Ranks the users that could store a standby. Those that can fail over come first, because the standby follows its service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fitness {
    /// The service requests no standby.
    None,
    /// The slot has no task.
    Idle,
    /// The service needs its node.
    Tied,
    /// The slot can fail over.
    Free,
}

pub(crate) fn fitness(store: &Store, service: &Service, slot: u64) -> Fitness {
    match store.options(service.id).standby() {
        None => Fitness::None,
        Some(_) if !needs_node(store, service, slot) => Fitness::Idle,
        Some(_) if service.tie().is_some() => Fitness::Tied,
        Some(_) => Fitness::Free,
    }
}

/// Returns the transaction that gives the standbys of a service to users that are more fit. `None` if there are none.
pub(super) fn hand_on(store: &Store, service: &Service, slots: &BTreeSet<u64>, now: Time) -> Option<Transaction> {
    let mut heirs = Heirs::default();
    let stays = |standby: &&Standby| {
        let own = fitness(store, service, passed_on(service, standby, slots).slot);
        own == Fitness::Free || !heirs.take_standby(store, service, standby, own)
    };
    let standbys: Vec<Standby> = service.standbys.iter().filter(stays).cloned().collect();
    if standbys.len() == service.standbys.len() {
        return None;
    }
    let mut transaction = Transaction::new(now, Vec::new(), Vec::new());
    add_change(&mut transaction, Service { standbys, ..service.clone() });
    heirs.add_to(&mut transaction);
    Some(transaction)
}

/// Returns the settings that suit all users of a standby: the shortest interval, so that none loses more than it was told, and the lowest
/// limits among those that have the label. `None` if the service that stores it no longer requests one.
pub(super) fn settings(store: &Store, service: &Service, standby: &Standby) -> Option<StandbySettings> {
    let of = |service: &Service| {
        let lacks = |label| !service.spec.labels.contains_key(label);
        Some((*store.options(service.id).standby()?, lacks(FREEZE), lacks(MAX_AGE)))
    };
    let mut all = vec![of(service)?];
    all.extend(other_users(store, service, standby).iter().filter_map(|user| of(&user.service)));
    let interval = all.iter().map(|(one, ..)| one.times.interval).min()?;
    let (frozen, ..) = all.iter().min_by_key(|(one, is_default, _)| (*is_default, one.times.freeze))?;
    let (aged, ..) = all.iter().min_by_key(|(one, _, is_default)| (*is_default, one.max_age))?;
    Some(StandbySettings { times: CopyTimes { interval, ..frozen.times }, max_age: aged.max_age })
}

/// Records a failover with each user of its standby, because all of them have lost the same changes. After that of a manual standby, their
/// ties follow the files. The caller stores `service`.
pub(super) fn note_failover(
    store: &Store,
    service: &mut Service,
    standby: &Standby,
    failover: &Failover,
    transaction: &mut Transaction,
) {
    let note = |service: &mut Service, slot: u64, transaction: &mut Transaction| {
        if standby.is_manual {
            transaction.ops.extend(store.node(standby.node).and_then(|node| manual::tie_to(service, node)));
        }
        // A planned failover must not hide an earlier loss.
        let has_only_loss = |old: &Failover| failover.copy.missing.is_zero() && !old.copy.missing.is_zero();
        service.failovers.retain(|old| (old.slot, old.from) != (slot, failover.from) || has_only_loss(old));
        service.failovers.push(Failover { slot, ..failover.clone() });
        service.failovers.drain(..service.failovers.len().saturating_sub(MAX_FAILOVERS));
    };
    note(service, standby.slot, transaction);
    for user in other_users(store, service, standby) {
        let mut other = Service::clone(&user.service);
        note(&mut other, user.slot, transaction);
        add_change(transaction, other);
    }
}
