//! Stamps identify the files of a volume. A name does not: each node can have other files under it, or an empty directory.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::directory::{HostDirectory, MAX_DIRECTORIES, MAX_PATH};
use crate::{MoveId, OriginId};

/// Max volumes that a node reports, and max records of one node. Both lists are written to the managers' log with each change of the
/// node, and an entry takes about 150 bytes.
pub const MAX_VOLUMES: usize = 1000;

/// Max length of a volume's name, which is that of a directory.
const MAX_NAME: usize = 255;

/// Identifies the files of a volume on a node. Volumes of earlier releases have the default value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Stamp {
    /// Drawn when the empty directory is created. Moves, standbys and backups keep it; for restores, see [`OriginId::restored`].
    pub origin: OriginId,
    /// Raised whenever the swarm continues with other files. 0 for files that no swarm has recorded.
    pub generation: u64,
}

/// The files that a task needs in one of its volumes. A node starts no task with other ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeClaim {
    /// Name of the volume, without placeholders.
    pub name: String,
    /// The generation that the files get.
    pub generation: u64,
    /// The files.
    pub files: ClaimedFiles,
}

/// Describes the files of a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClaimedFiles {
    /// The files that the node has, or else an empty directory.
    Any,
    /// The files that have or had this stamp.
    Stamped(Stamp),
    /// The files that a move, a standby or a restore has put in place.
    Installed {
        /// The move, standby or restore.
        id: MoveId,
        /// The origin that they get.
        origin: OriginId,
    },
}

/// The files that a node has under the name of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct VolumeFiles {
    /// Their stamp.
    pub stamp: Stamp,
    /// The move, standby or restore that has put them in place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub installed: Option<MoveId>,
}

/// A node's knowledge about the name of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeVolume {
    /// The present files. `None` if there is no such volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<VolumeFiles>,
    /// The directory is empty. Only checked for files that no swarm has recorded.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_empty: bool,
    /// The options of the volume place its files outside of Skep's directory, so they cannot move.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_options: bool,
    /// The disk with the files fails. The other fields may then be wrong.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_failed: bool,
    /// Earlier files that a user has removed, or replaced by a backup. This distinguishes them from files that were lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub discarded: Option<VolumeFiles>,
}

impl NodeVolume {
    /// True for files that are no earlier copy of those with this origin. They must not be replaced without a user's consent.
    #[must_use]
    pub fn is_unrelated(&self, origin: Option<OriginId>) -> bool {
        // Files that were received get their stamp with the first task that uses them.
        let is_copy = |files: VolumeFiles| {
            origin.is_none_or(|origin| origin == files.stamp.origin)
                || (files.installed.is_some() && files.stamp.generation == 0)
        };
        self.has_options || (!self.is_empty && !self.files.is_none_or(is_copy))
    }
}

/// The named volumes on the disks of a node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeVolumes {
    /// The volumes by name, at most [`MAX_VOLUMES`].
    pub by_name: BTreeMap<String, NodeVolume>,
    /// The node has more volumes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_more: bool,
    /// The volumes whose files are in a directory of the user, at most [`MAX_DIRECTORIES`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub directories: BTreeMap<String, HostDirectory>,
    /// The named volumes that belong to the swarm socket, also those that are not on a disk. At most [`MAX_VOLUMES`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub of_socket: BTreeSet<String>,
}

impl NodeVolumes {
    /// Drops what exceeds the limits. A node that no longer fits into the managers' log could not be changed or drained.
    pub fn limit(&mut self) {
        let mut count = 0;
        self.by_name.retain(|name, _| {
            count += usize::from(name.len() <= MAX_NAME);
            name.len() <= MAX_NAME && count <= MAX_VOLUMES
        });
        self.has_more |= count > MAX_VOLUMES;
        let all = std::mem::take(&mut self.directories).into_iter();
        let valid = all.filter(|(name, directory)| self.by_name.contains_key(name) && directory.path.len() <= MAX_PATH);
        self.directories = valid.take(MAX_DIRECTORIES).collect();
        let all = std::mem::take(&mut self.of_socket).into_iter();
        self.of_socket = all.filter(|name| name.len() <= MAX_NAME).take(MAX_VOLUMES).collect();
    }

    /// Returns what the node has under a name. `None` if that is not known.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<NodeVolume> {
        self.by_name.get(name).copied().or_else(|| (!self.has_more).then(NodeVolume::default))
    }
}

/// The result of comparing a claim with the files of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// The node has the files, or may create them. Before the task starts, they get the generation of the claim, and this origin if
    /// there is one.
    Granted(Option<OriginId>),
    /// A user has removed or replaced the files. The task starts with those that the node has now, as for [`ClaimedFiles::Any`].
    Discarded,
    /// The node has other files, none, or none that it can use.
    Refused,
}

impl VolumeClaim {
    /// Decides whether a task may start with the files of a node.
    #[must_use]
    pub fn admit(&self, volume: &NodeVolume) -> Admission {
        let is_claimed = |files: VolumeFiles| match self.files {
            ClaimedFiles::Any => true,
            ClaimedFiles::Stamped(stamp) => {
                stamp.origin == files.stamp.origin && (stamp.generation..=self.generation).contains(&files.stamp.generation)
            }
            ClaimedFiles::Installed { id, .. } => files.installed == Some(id),
        };
        match self.files {
            _ if volume.has_failed => Admission::Refused,
            ClaimedFiles::Any => Admission::Granted(None),
            _ if volume.files.is_some_and(is_claimed) => Admission::Granted(self.files.origin()),
            _ if volume.discarded.is_some_and(is_claimed) => Admission::Discarded,
            _ => Admission::Refused,
        }
    }
}

impl ClaimedFiles {
    /// Returns the origin of the files. `None` until their node has reported it.
    #[must_use]
    pub fn origin(self) -> Option<OriginId> {
        match self {
            Self::Any => None,
            Self::Stamped(Stamp { origin, .. }) | Self::Installed { origin, .. } => Some(origin),
        }
    }
}

impl OriginId {
    /// The bits of a swarm's origin that count the swarms before it. Times cannot give that order: a replaced swarm may get power again.
    pub const SUCCESSION: u128 = 0xffff << 48;

    /// True if the swarm with this origin has replaced another one, directly or not.
    #[must_use]
    pub fn succeeds(self, other: Self) -> bool {
        self.is_related(other) && self.0 & Self::SUCCESSION > other.0 & Self::SUCCESSION
    }

    /// Returns the origin for restored files that do not continue those in use. Their backups then displace none of this origin, which
    /// may belong to another swarm. The upper half stays, and shows that they have not started empty.
    #[must_use]
    pub fn branch(self, restore: MoveId) -> Self {
        Self(self.0 ^ (restore.0 & u128::from(u64::MAX) | 1))
    }

    /// True if the files of both origins come from the same empty directory.
    #[must_use]
    pub fn is_related(self, other: Self) -> bool {
        self.0 >> 64 == other.0 >> 64
    }

    /// Returns the origin that files get from a backup with this one. `present` is that of the files which they replace.
    #[must_use]
    pub fn restored(self, present: Option<Self>, restore: MoveId) -> Self {
        match present {
            Some(present) if present.is_related(self) => present,
            _ => self.branch(restore),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(origin: u128, generation: u64) -> Option<VolumeFiles> {
        Some(VolumeFiles { stamp: Stamp { origin: OriginId(origin), generation }, installed: None })
    }

    fn admit(claimed: ClaimedFiles, files: Option<VolumeFiles>, discarded: Option<VolumeFiles>) -> Admission {
        let claim = VolumeClaim { name: "pg".to_owned(), generation: 4, files: claimed };
        claim.admit(&NodeVolume { files, discarded, ..NodeVolume::default() })
    }

    #[test]
    fn only_the_claimed_files_are_admitted() {
        let stamped = ClaimedFiles::Stamped(Stamp { origin: OriginId(7), generation: 3 });
        for generation in [3, 4] {
            assert_eq!(admit(stamped, files(7, generation), None), Admission::Granted(Some(OriginId(7))));
        }
        for other in [None, files(7, 2), files(7, 5), files(8, 3), files(0, 0)] {
            assert_eq!(admit(stamped, other, None), Admission::Refused, "{other:?}");
            assert_eq!(admit(stamped, other, files(7, 2)), Admission::Refused, "{other:?}");
            assert_eq!(admit(stamped, other, files(7, 4)), Admission::Discarded, "{other:?}");
            assert_eq!(admit(ClaimedFiles::Any, other, None), Admission::Granted(None));
        }
    }

    #[test]
    fn files_on_a_failed_disk_are_neither_admitted_nor_taken_for_removed() {
        let stamped = ClaimedFiles::Stamped(Stamp { origin: OriginId(7), generation: 4 });
        for (claimed, present) in [(stamped, files(7, 4)), (stamped, None), (ClaimedFiles::Any, None)] {
            let claim = VolumeClaim { name: "pg".to_owned(), generation: 4, files: claimed };
            let volume = NodeVolume { files: present, discarded: files(7, 4), has_failed: true, ..NodeVolume::default() };
            assert_eq!(claim.admit(&volume), Admission::Refused);
        }
    }

    #[test]
    fn report_above_the_limits_is_cut() {
        let names = (0..=MAX_VOLUMES).map(|number| format!("v{number:04}")).chain(["a".repeat(MAX_NAME + 1)]);
        let mut report =
            NodeVolumes { by_name: names.map(|name| (name, NodeVolume::default())).collect(), ..NodeVolumes::default() };
        report.limit();
        assert_eq!((report.by_name.len(), report.get("v0000").is_some(), report.get("v1000")), (MAX_VOLUMES, true, None));
    }

    #[test]
    fn moved_files_are_admitted_whatever_stamp_their_directory_had() {
        let moved = ClaimedFiles::Installed { id: MoveId(1), origin: OriginId(7) };
        let by = |id| files(9, 1).map(|files| VolumeFiles { installed: Some(MoveId(id)), ..files });
        assert_eq!(admit(moved, by(1), None), Admission::Granted(Some(OriginId(7))));
        assert_eq!([by(2), files(7, 3)].map(|other| admit(moved, other, None)), [Admission::Refused; 2]);
    }

    #[test]
    fn restore_continues_only_the_backups_of_the_files_in_use() {
        let production = OriginId(7 << 64 | 3);
        let empty = OriginId(8 << 64);
        assert_eq!(production.restored(Some(production), MoveId(4)), production);
        for present in [None, Some(empty)] {
            let rehearsal = production.restored(present, MoveId(4));
            assert!(rehearsal != production && rehearsal.is_related(production) && !rehearsal.is_related(empty));
            assert_eq!(production.restored(Some(rehearsal), MoveId(6)), rehearsal);
        }
    }
}
