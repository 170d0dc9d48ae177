//! The managers' records of volumes: which node has the files that tasks must use. A record belongs to its volume, and outlives the
//! services that mount it.
//!
//! Records are stored with their nodes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::backup::LastBackup;
use crate::spec::ServiceSpec;
use crate::stamp::{ClaimedFiles, VolumeClaim};
use crate::template::{TemplateContext, expand};
use crate::{NodeId, ServiceId, Time};

/// Highest slot whose volumes have records. Services with more tasks hardly keep data of their own.
pub const MAX_SLOT: u64 = 100;

/// Max former holders in a record. A node has up to 1,000 records in one object.
const MAX_LEFT: usize = 16;

/// The record of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeRecord {
    /// The name, the generation, and the files that tasks must find.
    pub claim: VolumeClaim,
    /// The only node on which tasks may use the volume.
    pub holder: NodeId,
    /// Start of the generation.
    pub since: Time,
    /// Services that have their own files under this name on other nodes, as with Docker. The record does not apply to them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub apart: BTreeSet<ServiceId>,
    /// The record comes from a backup of the swarm, and the volume may have moved since. Tasks and backups wait for a user's choice.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unconfirmed: bool,
    /// The times at which the volume has left its last holders.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub left: BTreeMap<NodeId, Time>,
}

/// The latest scheduled backup of each volume of a holder, by any service.
pub type RecordedBackups = BTreeMap<String, RecordedBackup>;

/// A holder of volumes that was removed from the swarm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostHolder {
    /// Name of the node.
    pub name: String,
    /// Time at which it left, or else was removed.
    pub since: Time,
    /// The backups of its volumes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub backups: RecordedBackups,
}

/// A backup of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedBackup {
    /// Its target, as in the label `skep.backup.to`.
    pub to: String,
    /// Its time and size.
    pub last: LastBackup,
}

impl VolumeRecord {
    /// Returns a record that applies to all services.
    #[must_use]
    pub fn new(claim: VolumeClaim, holder: NodeId, since: Time) -> Self {
        Self { claim, holder, since, apart: BTreeSet::new(), is_unconfirmed: false, left: BTreeMap::new() }
    }

    /// Returns the time since which the files of another node than the holder are no longer the current ones, or a later time.
    #[must_use]
    pub fn left_at(&self, node: NodeId) -> Time {
        self.left.get(&node).copied().unwrap_or(self.since)
    }

    /// Returns the record after the swarm has decided to continue with other files.
    #[must_use]
    pub fn next(&self, holder: NodeId, files: ClaimedFiles, now: Time) -> Self {
        let claim = VolumeClaim { name: self.claim.name.clone(), generation: self.claim.generation.saturating_add(1), files };
        Self { apart: self.apart.clone(), left: self.left_for(holder, now), ..Self::new(claim, holder, now) }
    }

    /// Returns [`left`](Self::left) for the record that follows this one.
    #[must_use]
    pub fn left_for(&self, holder: NodeId, now: Time) -> BTreeMap<NodeId, Time> {
        let mut left = self.left.clone();
        left.insert(self.holder, now);
        left.remove(&holder);
        let oldest = left.iter().min_by_key(|(_, time)| **time).map(|(node, _)| *node).filter(|_node| left.len() > MAX_LEFT);
        left.retain(|node, _| Some(*node) != oldest);
        left
    }
}

/// The managers' knowledge about the volumes of a task.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TaskVolumes {
    /// The files that the node must have. Set together with the node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub claims: Vec<VolumeClaim>,
    /// The ways to end the wait of a task without a node, best first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remedies: Vec<Remedy>,
    /// The task starts without the newest files of a volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<FilesLeft>,
}

/// The newest files of a volume, which a task does not get.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilesLeft {
    /// Name of the volume.
    pub volume: String,
    /// The node that has or had them.
    pub node: NodeId,
    /// The label of the service says that its files do not matter.
    #[serde(default)]
    pub is_accepted: bool,
}

/// A command that ends the wait of a task for its volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Remedy {
    /// None is needed: the managers move the files to this node, because constraints exclude their holder.
    Follow {
        /// Name of the volume.
        volume: String,
        /// The target.
        node: NodeId,
    },
    /// Let a node accept tasks again.
    Activate(NodeId),
    /// Move the files to a node.
    Move {
        /// Name of the volume.
        volume: String,
        /// The target.
        node: NodeId,
        /// The target has other files, which are put aside.
        replace: bool,
    },
    /// Continue with the copy of a standby, whatever its age.
    UseStandby {
        /// Name of the volume.
        volume: String,
        /// The node with the copy.
        node: NodeId,
    },
    /// Continue with the latest backup.
    Restore {
        /// Name of the volume.
        volume: String,
        /// The node that gets the files.
        node: NodeId,
    },
    /// Continue with the files that a node has.
    Use {
        /// Name of the volume.
        volume: String,
        /// The node.
        node: NodeId,
        /// The node lacks this volume or one that is tied to it, which then starts empty.
        empty: bool,
        /// As far as the managers know, no node has newer files.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_newest: bool,
    },
    /// Remove a constraint that separates a service from its files.
    RemoveConstraint {
        /// Name of the service.
        service: String,
        /// The constraint.
        constraint: String,
    },
}

/// Returns the slots of a service with `replicas` tasks: those that are `filled`, and the lowest free ones for the missing tasks. They need
/// not be `1..=replicas`, because scaling down can leave gaps.
#[must_use]
pub fn slot_numbers(replicas: u64, filled: impl IntoIterator<Item = u64>) -> BTreeSet<u64> {
    let mut slots: BTreeSet<u64> = filled.into_iter().collect();
    for free in 1..=replicas {
        if (slots.len() as u64) < replicas {
            slots.insert(free);
        }
    }
    slots
}

/// Returns the name of a volume for a slot. `place` stands for all values that depend on the node or the task.
#[must_use]
pub fn slot_name(spec: &ServiceSpec, service_id: &str, name: &str, slot: u64, place: &str) -> Option<String> {
    if !name.contains("{{") {
        return Some(name.to_owned());
    }
    let context = TemplateContext {
        service_id: service_id.to_owned(),
        service_name: spec.name.clone(),
        service_labels: spec.labels.clone(),
        task_slot: slot.to_string(),
        node_id: place.to_owned(),
        node_hostname: place.to_owned(),
        architecture: place.to_owned(),
        os: place.to_owned(),
        task_id: place.to_owned(),
        task_name: place.to_owned(),
    };
    expand(name, &context).ok()
}
