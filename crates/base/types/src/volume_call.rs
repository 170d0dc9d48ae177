//! Calls between two nodes about volumes. A node answers only if a manager has ordered the work, and no call returns files of a volume.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::file::Bytes;
use crate::journal::JournalMark;
use crate::standby::LeaseAnswer;
use crate::{JournalId, MoveId};

/// Max size of a piece in bytes. Messages between nodes have at most 4 MiB.
pub const MAX_PIECE: usize = 1 << 20;

/// A call for a standby or a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeCall {
    /// Id of the standby or backup.
    pub id: MoveId,
    /// The request.
    pub request: VolumeRequest,
}

/// A request of a primary to its standby, of a node that makes a backup, or of one that removes volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeRequest {
    /// Renew the lease. Only a primary of 0.3.0 sends this.
    Heartbeat,
    /// Grant the last lease of a daemon that stops, which is longer.
    Farewell,
    /// Renew the leases of these standbys, instead of that of the call.
    Heartbeats(Vec<MoveId>),
    /// Sent in place of heartbeats by a daemon that stops, and needs no more lease.
    Release,
    /// Return a piece of the list of a copy's files with their hashes. The next pass is based on this list.
    List {
        /// Name of the volume.
        volume: String,
        /// Min size of the blocks in bytes.
        block: u64,
        /// Position of the piece in bytes.
        offset: u64,
    },
    /// Store the records of a new journal when they arrive. They count after a commit that names it.
    OpenJournal(JournalId),
    /// Add some of the names that the files have at the start of the new journal.
    JournalNames(JournalId, Bytes),
    /// Use the passes since the last commit. Together, they give the files of a single moment.
    Commit {
        /// Time since this moment.
        age: Duration,
        /// Digests of the volumes, in the order of [`crate::standby::Standby::volumes`]. Those of a journal have one only in its first
        /// commit.
        digests: Vec<[u8; 32]>,
        /// The version for which the standby refused the lease, if the lease had ended before this moment.
        is_last_of: Option<u64>,
        /// The answer to [`Release`](Self::Release), if the primary had given up its lease before this moment.
        #[serde(default)]
        released: Option<Duration>,
        /// The journal that continues the copy, with a position that it had reached at this moment.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        journal: Option<JournalMark>,
    },
    /// Access the objects of a backup.
    Storage(StorageRequest),
    /// For a manager: return the volumes of the caller without which services would not start.
    Needed,
}

/// Response to a call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeAnswer {
    /// Response to a request for a single lease.
    Lease(LeaseAnswer),
    /// Response to [`VolumeRequest::Heartbeats`]. It lacks the standbys that the node does not keep for the caller.
    Leases(BTreeMap<MoveId, LeaseAnswer>),
    /// Response to [`VolumeRequest::Release`]: the time of the last grant, on the clock of the standby.
    Released(Duration),
    /// A piece of a list or of an object, with at most [`MAX_PIECE`] bytes.
    Piece(Bytes),
    /// Names of objects.
    Names(Vec<String>),
    /// Names of volumes, each with that of a service.
    Needed(BTreeMap<String, Option<String>>),
    /// The request was carried out.
    Done,
    /// The object does not exist.
    Missing,
    /// The disk has no room for the object.
    Full,
}

/// A request about the encrypted objects of a backup. Names are paths that begin with the name of the backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StorageRequest {
    /// Return a piece of a part of an object.
    Read {
        /// Name of the object.
        name: String,
        /// Start of the part. `None` for the last bytes.
        start: Option<u64>,
        /// Length of the part. `None` for the whole object.
        length: Option<u64>,
        /// Position of the piece in the part.
        offset: u64,
    },
    /// Add a piece to the next object.
    Append {
        /// Position of the piece.
        offset: u64,
        /// Its content.
        bytes: Bytes,
    },
    /// Store the pieces as an object.
    Write {
        /// Name of the object.
        name: String,
        /// Its length.
        length: u64,
    },
    /// Return the names below a path.
    List(String),
    /// Delete an object.
    Delete(String),
    /// Delete what interrupted writers have left below a path.
    Clean(String),
}
