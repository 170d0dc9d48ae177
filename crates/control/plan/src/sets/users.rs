//! The slots that mount the volumes of a set, ordered by what they need from its standby.

use std::cmp::Reverse;
use std::sync::Arc;

use skep_state::Store;
use skep_types::object::SlotKey;
use skep_types::standby::Standby;
use skep_types::volume_set::VolumeSet;

use crate::slot;
use crate::standby::needs_node;
use crate::volume::User;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    /// The service requests no standby.
    None,
    /// A user has stopped the slot, and its tasks have ended.
    Stopped,
    /// The slot has no task that should be running.
    Taskless,
    /// The service needs its node.
    Tied,
    /// The slot can fail over.
    Failover,
}

fn need(store: &Store, User { service, slot }: &User) -> Need {
    let has_ended = || store.tasks_of_slot(service.id, SlotKey::number(*slot)).all(|task| task.status.state.is_terminal());
    if store.options(service.id).standby().is_none() {
        Need::None
    } else if needs_node(store, service, *slot) {
        if service.tie().is_some() { Need::Tied } else { Need::Failover }
    } else if has_ended() && !slot::numbers(store, service).contains(slot) {
        Need::Stopped
    } else {
        Need::Taskless
    }
}

/// The users of a set, the greatest need first.
#[derive(Debug, Default)]
pub struct Users(Vec<(Need, User)>);

impl Users {
    /// Returns the users of a set.
    #[must_use]
    pub fn of(store: &Store, set: &VolumeSet) -> Self {
        let users = store.users_of_set(set).into_iter().map(|(service, slot)| User { service: Arc::clone(service), slot });
        let mut all: Vec<_> = users.map(|user| (need(store, &user), user)).collect();
        all.sort_by_key(|(need, _)| Reverse(*need));
        Self(all)
    }

    /// Returns the users of a standby's set.
    #[must_use]
    pub fn of_standby(store: &Store, standby: &Standby) -> Self {
        let mut sets = standby.volumes.iter().flat_map(|name| store.sets_with(name));
        let set = sets.find(|set| set.standby.as_ref().is_some_and(|own| own.id == standby.id));
        set.map(|set| Self::of(store, set)).unwrap_or_default()
    }

    fn from(&self, least: Need) -> impl Iterator<Item = &User> + Clone {
        self.0.iter().take_while(move |(need, _)| *need >= least).map(|(_, user)| user)
    }

    /// All users.
    pub fn all(&self) -> impl Iterator<Item = &User> + Clone {
        self.from(Need::None)
    }

    /// The users that request a standby.
    pub fn requesting(&self) -> impl Iterator<Item = &User> + Clone {
        self.from(Need::Stopped)
    }

    /// Those of them that are not stopped.
    pub fn active(&self) -> impl Iterator<Item = &User> + Clone {
        self.from(Need::Taskless)
    }

    /// True if all users that request a standby are stopped, or there is none.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.active().next().is_none()
    }

    /// The user that a standby must suit, and whose image its node fetches.
    #[must_use]
    pub fn first(&self) -> Option<&User> {
        self.requesting().next()
    }
}
