//! Volumes that stay together on one node, with their standby, their move and their failovers. A set outlives the services that mount its
//! volumes, so no write to a service takes any of that away.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::moving::VolumeMove;
use crate::object::Meta;
use crate::standby::{Failover, Standby, StandbySettings};
use crate::{ServiceId, SetId};

/// A row of the table of sets. The records of its volumes name their holder.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct VolumeSet {
    /// Id of the set.
    pub id: SetId,
    /// Version and timestamps.
    pub meta: Meta,
    /// Names of the volumes, without placeholders.
    pub volumes: BTreeSet<String>,
    /// The slot that has its own files under these names. `None` for the files of the records, which are in at most one set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slot: Option<(ServiceId, u64)>,
    /// The latest request for a standby. It stays when the last user goes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<CopyPolicy>,
    /// The copy on a second node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<Standby>,
    /// The latest move or restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_move: Option<VolumeMove>,
    /// The standbys that have taken over, oldest first. The number of entries is limited.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failovers: Vec<Failover>,
}

/// The request for the standby of a set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyPolicy {
    /// The settings that suit all of `services`.
    pub settings: StandbySettings,
    /// Names of the services that have made the request.
    pub services: BTreeSet<String>,
    /// The constraints of the first of them, except those that name its node. They still decide which nodes may have a copy.
    pub constraints: Vec<String>,
    /// Only the settings of the swarm have made it, and no label.
    pub is_given: bool,
}

impl VolumeSet {
    /// Returns its move until both nodes have confirmed the end.
    #[must_use]
    pub fn open_move(&self) -> Option<&VolumeMove> {
        self.volume_move.as_ref().filter(|state| !state.is_confirmed)
    }
}
