//! Stamps identify the files of a volume. A name does not: each node can have other files under it, or an empty directory.

use serde::{Deserialize, Serialize};

use crate::{MoveId, OriginId};

/// Identifies the files of a volume on a node. Volumes of earlier releases have the default value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Stamp {
    /// Drawn when the empty directory is created. Moves, standbys, backups and restores keep it.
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
    /// Those that the node has, or else an empty directory.
    Any,
    /// Those that have or had this stamp.
    Stamped(Stamp),
    /// Those that a move, a standby or a restore has put in place.
    Installed {
        /// The move, standby or restore.
        id: MoveId,
        /// The origin that they get.
        origin: OriginId,
    },
}
