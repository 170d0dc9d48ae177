//! The table of volumes: the records that are stored with the nodes, the files that nodes report, and the services that mount them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdSet;
use skep_options::shares_volumes;
use skep_options::volume::{recorded_names, slot_volumes};
use skep_types::object::{Cluster, Node, Service, Task, Version};
use skep_types::spec::ContainerSpec;
use skep_types::stamp::{MAX_VOLUMES, NodeVolume};
use skep_types::volume_record::{LostHolder, MAX_SLOT, RecordedBackup, VolumeRecord};
use skep_types::{NodeId, ServiceId, Time};

use crate::{ObjectKey, Op, Store, Transaction};

/// Max records of removed nodes. They are written with each change of the cluster object.
const MAX_LOST: usize = 500;

/// Returns the ids that an index lists under a name. `bounds` are the lowest and the highest id.
pub(crate) fn under<'a, T: Ord + Copy>(
    index: &'a OrdSet<(String, T)>,
    name: &str,
    bounds: (T, T),
) -> impl Iterator<Item = T> + use<'a, T> {
    index.range((name.to_owned(), bounds.0)..=(name.to_owned(), bounds.1)).map(|(_, id)| *id)
}

const NODES: (NodeId, NodeId) = (NodeId(0), NodeId(u128::MAX));
const SERVICES: (ServiceId, ServiceId) = (ServiceId(0), ServiceId(u128::MAX));

impl Store {
    /// Returns the record of a volume. Its holder may have been removed from the swarm.
    #[must_use]
    pub fn volume(&self, name: &str) -> Option<&VolumeRecord> {
        let held = under(&self.index.holders, name, NODES).find_map(|id| self.nodes.get(&id)?.volumes.get(name));
        held.or_else(|| self.lost_volumes().iter().find(|record| record.claim.name == name))
    }

    /// Returns the latest scheduled backup of a volume with a record.
    #[must_use]
    pub fn recorded_backup(&self, name: &str) -> Option<&RecordedBackup> {
        let holder = self.volume(name)?.holder;
        self.node(holder).map(|node| &node.backups).or_else(|| Some(&self.lost_holder(holder)?.backups))?.get(name)
    }

    /// The records of all volumes.
    pub fn volumes(&self) -> impl Iterator<Item = &VolumeRecord> {
        let held = self.index.holders.iter().filter_map(|(name, id)| self.nodes.get(id)?.volumes.get(name));
        held.chain(self.lost_volumes())
    }

    /// Returns a holder of volumes that was removed from the swarm.
    #[must_use]
    pub fn lost_holder(&self, id: NodeId) -> Option<&LostHolder> {
        self.cluster.as_ref()?.lost_holders.get(&id)
    }

    fn lost_volumes(&self) -> &[VolumeRecord] {
        self.cluster.as_ref().map_or(&[], |cluster| &cluster.lost_volumes)
    }

    /// The nodes that have or had files under the name of a volume, each with its report.
    pub fn nodes_with_volume<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a Arc<Node>, NodeVolume)> {
        let nodes = under(&self.index.reported_volumes, name, NODES).filter_map(|id| self.nodes.get(&id));
        nodes.filter_map(move |node| Some((node, node.volume(name)?)))
    }

    /// True if any service is a member of a group.
    #[must_use]
    pub fn has_groups(&self) -> bool {
        !self.index.members.is_empty()
    }

    /// The services that are tied to the one with this name as members of its group. It need not exist.
    pub fn members<'a>(&'a self, main: &str) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
        let ids = self.has_groups().then(|| under(&self.index.members, main, SERVICES));
        ids.into_iter().flatten().filter_map(|id| self.services.get(&id))
    }

    /// The tasks of [`Store::services_near_volume`].
    pub fn tasks_near_volume<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        let services: BTreeSet<ServiceId> = self.services_near_volume(name).map(|service| service.id).collect();
        services.into_iter().flat_map(move |id| self.tasks_of_service(id))
    }

    /// The services that may mount a volume: those with its name, and those with placeholders in a name.
    pub fn services_near_volume<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
        let ids = under(&self.index.mounts, name, SERVICES).chain(under(&self.index.mounts, "", SERVICES));
        ids.filter_map(|id| self.services.get(&id))
    }

    /// Returns the volumes of a container in a slot to which records apply. Some may have no record yet.
    #[must_use]
    pub fn names_in(&self, service: &Service, container: &ContainerSpec, slot: u64) -> BTreeSet<String> {
        let mut names = recorded_names(service, container, slot);
        names.retain(|name| self.volume(name).is_none_or(|record| !record.apart.contains(&service.id)));
        names
    }

    /// Like [`Store::names_in`], for the next task of a slot.
    #[must_use]
    pub fn volume_names(&self, service: &Service, slot: u64) -> BTreeSet<String> {
        self.names_in(service, &service.spec.task.container, slot)
    }

    /// Like [`Store::volume_names`], for all [`Store::volume_slots`] of a service.
    #[must_use]
    pub fn all_volume_names(&self, service: &Service) -> BTreeSet<String> {
        self.volume_slots(service).into_iter().flat_map(|slot| self.volume_names(service, slot)).collect()
    }

    /// Returns the slot if it has its own files under one of its names, to which no record applies.
    #[must_use]
    pub fn own_files(&self, service: &Service, slot: u64) -> Option<(ServiceId, u64)> {
        (self.volume_names(service, slot) != slot_volumes(service, slot)).then_some((service.id, slot))
    }

    /// Returns the slots of a service that have or may get a task, those with a task that should be running first.
    #[must_use]
    pub fn volume_slots(&self, service: &Service) -> Vec<u64> {
        let mut seen = BTreeSet::new();
        let tasks = self.tasks_of_service(service.id).take_while(|task| !task.pinned && task.slot <= MAX_SLOT);
        let desired = tasks.filter(|task| task.is_desired()).map(|task| task.slot);
        let next = if service.spec.mode.is_job() { 0..=0 } else { 1..=service.spec.mode.replicas().clamp(1, MAX_SLOT) };
        desired
            .chain(next)
            .chain(service.volume_nodes.iter().map(|(slot, _)| *slot))
            .filter(|slot| seen.insert(*slot))
            .collect()
    }

    /// Returns the slots that mount the recorded files of a volume, except for one service.
    #[must_use]
    pub fn volume_users(&self, name: &str, except: Option<ServiceId>) -> Vec<(&Arc<Service>, u64)> {
        let services: BTreeMap<ServiceId, &Arc<Service>> =
            self.services_near_volume(name).filter(|service| Some(service.id) != except).map(|s| (s.id, s)).collect();
        let mut users = Vec::new();
        for service in services.into_values() {
            let max = if shares_volumes(&service.spec.labels) { usize::MAX } else { 1 };
            let slots = self.volume_slots(service).into_iter().filter(|slot| self.volume_names(service, *slot).contains(name));
            users.extend(slots.take(max).map(|slot| (service, slot)));
        }
        users
    }
}

/// Collects changes of records, and turns them into writes of the objects that contain them.
#[derive(Debug)]
pub struct VolumeChanges<'a> {
    store: &'a Store,
    nodes: BTreeMap<NodeId, Node>,
    cluster: Option<Cluster>,
}

impl<'a> VolumeChanges<'a> {
    /// Begins without changes.
    #[must_use]
    pub fn new(store: &'a Store) -> Self {
        Self { store, nodes: BTreeMap::new(), cluster: None }
    }

    fn node(&mut self, id: NodeId) -> Option<&mut Node> {
        let stored = self.store.node(id)?;
        Some(self.nodes.entry(id).or_insert_with(|| Node::clone(stored)))
    }

    /// Writes a record. Returns false and changes nothing if its holder does not exist, or has [`MAX_VOLUMES`] others.
    pub fn put(&mut self, record: VolumeRecord) -> bool {
        let name = record.claim.name.clone();
        let holder = self.nodes.get(&record.holder).or_else(|| self.store.node(record.holder).map(|node| &**node));
        if holder.is_none_or(|holder| holder.volumes.len() >= MAX_VOLUMES && !holder.volumes.contains_key(&name)) {
            return false;
        }
        let backup = self.store.recorded_backup(&name).cloned();
        self.remove(&name);
        let Some(holder) = self.node(record.holder) else { return false };
        holder.backups.remove(&name);
        holder.backups.extend(backup.map(|backup| (name.clone(), backup)));
        holder.volumes.insert(name, record);
        true
    }

    /// Notes the latest backup of a volume, if its holder is in the swarm.
    pub fn note_backup(&mut self, record: &VolumeRecord, backup: RecordedBackup) {
        if let Some(holder) = self.node(record.holder) {
            holder.backups.insert(record.claim.name.clone(), backup);
        }
    }

    /// Deletes a record.
    pub fn remove(&mut self, name: &str) {
        let Some(holder) = self.store.volume(name).map(|record| record.holder) else { return };
        if let Some(node) = self.node(holder) {
            node.volumes.remove(name);
            node.backups.remove(name);
        } else if let Some(stored) = self.store.cluster() {
            let cluster = self.cluster.get_or_insert_with(|| Cluster::clone(stored));
            cluster.lost_volumes.retain(|record| record.claim.name != name);
            cluster.lost_holders.entry(holder).and_modify(|lost| drop(lost.backups.remove(name)));
        }
    }

    /// Returns the writes, each with its object and the version on which it is based.
    #[must_use]
    pub fn into_writes(mut self) -> Vec<(ObjectKey, Version, Op)> {
        // Version 0.2.0 leaves the backups of the records that it removes.
        for node in self.nodes.values_mut() {
            node.backups.retain(|name, _| node.volumes.contains_key(name));
        }
        let nodes =
            self.nodes.into_values().map(|node| (ObjectKey::Node(node.id), node.meta.version, Op::PutNode(node.into())));
        let cluster = self.cluster.map(|cluster| (ObjectKey::Cluster, cluster.meta.version, Op::PutCluster(cluster.into())));
        nodes.chain(cluster).collect()
    }

    /// Adds the writes to a transaction that writes none of their objects.
    pub fn add_to(self, transaction: &mut Transaction) {
        for (key, version, op) in self.into_writes() {
            transaction.reads.push((key, version));
            transaction.ops.push(op);
        }
    }
}

/// Keeps the records of a node that is being removed. Without them, tasks would start with older files of other nodes.
pub fn keep_lost_volumes(cluster: &mut Cluster, node: &Node, now: Time) {
    cluster.lost_volumes.extend(node.volumes.values().cloned());
    cluster.lost_volumes.drain(..cluster.lost_volumes.len().saturating_sub(MAX_LOST));
    let name = node.name().to_owned();
    let since = if node.has_left() { node.state_since } else { now };
    cluster.lost_holders.insert(node.id, LostHolder { name, since, backups: node.backups.clone() });
    let holders: BTreeSet<NodeId> = cluster.lost_volumes.iter().map(|record| record.holder).collect();
    cluster.lost_holders.retain(|id, _| holders.contains(id));
    let names: BTreeSet<&String> = cluster.lost_volumes.iter().map(|record| &record.claim.name).collect();
    cluster.lost_holders.values_mut().for_each(|lost| lost.backups.retain(|name, _| names.contains(name)));
}
