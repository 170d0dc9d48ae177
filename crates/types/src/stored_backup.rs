//! Backups in a target, as the managers and nodes exchange them: the order to download some, and the report about each.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::backup::BackupAccess;
use crate::{NodeId, OriginId, Time};

/// Object format of nodes that back up several volumes at one moment, and know [`FetchOrder`].
pub const FORMAT: u32 = 12;

/// An order to download the backups of the order's volumes. All are of one time: the newest that each of them has.
///
/// A daemon that restarts forgets the files, so `Install` fails. The order must then be repeated with the reported time and origins,
/// because some of the volumes may be installed already.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FetchOrder {
    /// Absolute path of a directory, `s3://BUCKET/PREFIX` or `node:NAME`.
    pub from: String,
    /// The node that `from` names, with its address. It needs the order `KeepBackup` with the same id first, even if it is the node
    /// that fetches.
    #[serde(default)]
    pub node: Option<(NodeId, Ipv4Addr)>,
    /// Keys for the target.
    pub access: BackupAccess,
    /// Later backups are ignored.
    #[serde(default)]
    pub until: Option<Time>,
    /// By volume: backups of other origins are ignored.
    #[serde(default)]
    pub origins: BTreeMap<String, OriginId>,
    /// By volume: the origin that is preferred if there are several, and neither `until` nor `origins` chooses. The default is that of
    /// the node's own volume. If it has no backups, the order fails with a list of the origins.
    #[serde(default)]
    pub preferred: BTreeMap<String, OriginId>,
}

/// A backup that a node has made or downloaded.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct StoredBackup {
    /// Name of the volume.
    pub volume: String,
    /// Time of its files, in whole seconds.
    pub time: Time,
    /// Origin of its files.
    pub origin: OriginId,
    /// Size of all files in bytes.
    pub size: u64,
    /// Bytes that were sent to the target for it.
    pub sent: u64,
    /// Number of packs of earlier backups that were found damaged while this one was made. It does not need them.
    #[serde(default)]
    pub damaged_packs: u64,
}
