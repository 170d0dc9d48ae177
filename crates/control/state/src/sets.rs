//! The table of volume sets: writes, and queries by volume and by service.

mod migrations;

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use skep_options::volume::slot_volumes;
use skep_types::moving::{MoveStep, VolumeMove};
use skep_types::object::Service;
use skep_types::standby::{Failover, Standby};
use skep_types::volume::on_node;
use skep_types::volume_set::VolumeSet;
use skep_types::{MoveId, SetId};

use crate::volumes::under;
use crate::{ObjectKey, Op, Rejection, Store, Transaction};

/// The rows with their indexes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Sets {
    pub(crate) rows: OrdMap<SetId, Arc<VolumeSet>>,
    by_volume: OrdSet<(String, SetId)>,
    with_open_move: OrdSet<SetId>,
    /// A transaction has written a row. Until then, the rows are derived from the services; see [`migrations`].
    pub(crate) are_stored: bool,
}

impl Sets {
    /// Writes or deletes a row. Returns the previous one.
    pub(crate) fn replace(&mut self, id: SetId, new: Option<Arc<VolumeSet>>) -> Option<Arc<VolumeSet>> {
        let old = self.rows.remove(&id);
        self.with_open_move.remove(&id);
        for name in old.iter().flat_map(|old| &old.volumes) {
            self.by_volume.remove(&(name.clone(), id));
        }
        if let Some(set) = new {
            self.by_volume.extend(set.volumes.iter().map(|name| (name.clone(), id)));
            self.with_open_move.extend(set.open_move().map(|_state| id));
            self.rows.insert(id, set);
        }
        old
    }

    fn with_name<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Arc<VolumeSet>> + use<'a> {
        under(&self.by_volume, name, (SetId(0), SetId(u128::MAX))).filter_map(|id| self.rows.get(&id))
    }

    /// Rejects a row with a volume of another one. Its proposer has not seen that row.
    pub(crate) fn check(&self, set: &VolumeSet) -> Result<(), Rejection> {
        let mut others = set.volumes.iter().flat_map(|name| self.with_name(name));
        match others.find(|other| other.id != set.id && other.slot == set.slot) {
            Some(other) => Err(Rejection::Stale { key: ObjectKey::Set(other.id) }),
            None => Ok(()),
        }
    }
}

impl Store {
    /// Returns a set.
    #[must_use]
    pub fn set(&self, id: SetId) -> Option<&Arc<VolumeSet>> {
        self.sets.rows.get(&id)
    }

    /// All sets, ordered by id.
    pub fn sets(&self) -> impl Iterator<Item = &Arc<VolumeSet>> {
        self.sets.rows.values()
    }

    /// True since the log contains sets, which the previous release cannot read.
    #[must_use]
    pub fn has_stored_sets(&self) -> bool {
        self.sets.are_stored
    }

    /// The sets with a volume of this name: that of its record, and those of slots with their own files.
    pub fn sets_with<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Arc<VolumeSet>> + use<'a> {
        self.sets.with_name(name)
    }

    /// Returns the set of a volume's recorded files.
    #[must_use]
    pub fn set_of(&self, name: &str) -> Option<&Arc<VolumeSet>> {
        self.sets_with(name).find(|set| set.slot.is_none())
    }

    /// Returns the sets with the files of a slot. They are several until the managers have joined them.
    #[must_use]
    pub fn sets_of_slot(&self, service: &Service, slot: u64) -> Vec<&Arc<VolumeSet>> {
        let (recorded, mut seen) = (self.volume_names(service, slot), BTreeSet::new());
        let of = |name: String| {
            let is_recorded = recorded.contains(&name);
            self.sets_with(&name).filter(move |set| set.slot.map_or(is_recorded, |owner| owner == (service.id, slot)))
        };
        slot_volumes(service, slot).into_iter().flat_map(of).filter(|set| seen.insert(set.id)).collect()
    }

    /// Returns the sets with the files of a service, each with its first slot.
    #[must_use]
    pub fn sets_of_service(&self, service: &Service) -> Vec<(u64, &Arc<VolumeSet>)> {
        if self.sets.rows.is_empty() || on_node(&service.spec.task.container).next().is_none() {
            return Vec::new();
        }
        let of = |slot| self.sets_of_slot(service, slot).into_iter().map(move |set| (slot, set));
        let mut seen = BTreeSet::new();
        self.volume_slots(service).into_iter().flat_map(of).filter(|(_, set)| seen.insert(set.id)).collect()
    }

    /// Returns the slots that mount the files of a set, ordered by service.
    #[must_use]
    pub fn users_of_set(&self, set: &VolumeSet) -> Vec<(&Arc<Service>, u64)> {
        if let Some((id, slot)) = set.slot {
            return self.service(id).map(|service| (service, slot)).into_iter().collect();
        }
        let mut users: Vec<_> = set.volumes.iter().flat_map(|name| self.volume_users(name, None)).collect();
        let mut seen = BTreeSet::new();
        users.retain(|(service, slot)| seen.insert((service.id, *slot)));
        users.sort_by_key(|(service, _)| service.id);
        users
    }

    /// All standbys, with their sets.
    pub fn standbys(&self) -> impl Iterator<Item = (&Arc<VolumeSet>, &Standby)> {
        self.sets().filter_map(|set| Some((set, set.standby.as_ref()?)))
    }

    /// The moves that the two nodes have not completed, with their sets.
    pub fn moves(&self) -> impl Iterator<Item = (&Arc<VolumeSet>, &VolumeMove)> {
        self.sets.with_open_move.iter().filter_map(|id| self.set(*id)).filter_map(|set| Some((set, set.open_move()?)))
    }

    /// Returns one of [`Store::moves`].
    #[must_use]
    pub fn open_move(&self, id: MoveId) -> Option<(&Arc<VolumeSet>, &VolumeMove)> {
        self.moves().find(|(_, state)| state.id == id)
    }

    /// Returns the latest move or restore of a volume, with its set.
    #[must_use]
    pub fn latest_move(&self, volume: &str) -> Option<(&Arc<VolumeSet>, &VolumeMove)> {
        let all = self.sets().filter_map(|set| Some((set, set.volume_move.as_ref()?)));
        all.filter(|(_, state)| state.volumes.iter().any(|name| name == volume)).max_by_key(|(_, state)| recency(state))
    }

    /// Returns a service for clients, with the state of its volumes.
    #[must_use]
    pub fn shown(&self, service: &Arc<Service>) -> Arc<Service> {
        let sets = self.sets_of_service(service);
        if sets.is_empty() {
            return Arc::clone(service);
        }
        let standbys = sets.iter().filter_map(|(slot, set)| Some(Standby { slot: *slot, ..set.standby.clone()? })).collect();
        let mut failovers: Vec<Failover> = sets
            .iter()
            .flat_map(|(slot, set)| set.failovers.iter().map(|one| Failover { slot: *slot, ..one.clone() }))
            .collect();
        failovers.sort_by_key(|failover| failover.at);
        let latest = sets.iter().filter_map(|(_, set)| set.volume_move.as_ref()).max_by_key(|state| recency(state));
        Arc::new(Service { standbys, failovers, volume_move: latest.cloned().map(Box::new), ..Service::clone(service) })
    }
}

fn recency(state: &VolumeMove) -> impl Ord + use<> {
    (state.step < MoveStep::Done, state.since)
}

impl Transaction {
    /// Adds the next state of a set. The transaction fails if the set has changed since it had the version in this state.
    pub fn put_set(&mut self, set: VolumeSet) {
        self.reads.push((ObjectKey::Set(set.id), set.meta.version));
        // The order matters if volumes change their set.
        match self.ops.iter_mut().find(|op| matches!(op, Op::PutSet(earlier) if earlier.id == set.id)) {
            Some(earlier) => *earlier = Op::PutSet(Box::new(set)),
            None => self.ops.push(Op::PutSet(Box::new(set))),
        }
    }

    /// Adds the removal of a set.
    pub fn delete_set(&mut self, set: &VolumeSet) {
        self.reads.push((ObjectKey::Set(set.id), set.meta.version));
        self.ops.push(Op::DeleteSet(set.id));
    }

    /// Returns a set with the changes of this transaction.
    #[must_use]
    pub fn changed_set(&self, set: &VolumeSet) -> VolumeSet {
        let written = self.ops.iter().find_map(|op| match op {
            Op::PutSet(written) if written.id == set.id => Some(&**written),
            _ => None,
        });
        written.unwrap_or(set).clone()
    }

    /// True if it writes or deletes a set.
    #[must_use]
    pub fn writes_sets(&self) -> bool {
        self.ops.iter().any(|op| matches!(op, Op::PutSet(_) | Op::DeleteSet(_)))
    }
}
