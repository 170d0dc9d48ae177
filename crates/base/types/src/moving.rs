//! Volumes that move to another node together with their task: the state of a move, and the managers' orders for the two nodes.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::backup::BackupOrder;
use crate::image::ImagePin;
use crate::standby::{StandbyOrders, StandbyReport};
use crate::stored_backup::{BackupInfo, FetchOrder, ListedFile, Reading, StoredBackup};
use crate::volume_history::{HistoryOrder, HistoryReport};
use crate::{MoveId, NodeId, ServiceId, Time};

/// Step of a move. Until [`MoveStep::Switched`], only the files of the source count, and from then on only those of the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum MoveStep {
    /// The files are copied while the task runs.
    Copying,
    /// The command of the service runs, then the files that it has changed are copied.
    Preparing,
    /// The task stops.
    Stopping,
    /// The last changes are copied.
    LastPass,
    /// The next task may start on the target.
    Switched,
    /// The next task has run on the target.
    Done,
    /// The task runs on the source again.
    Cancelled,
}

impl MoveStep {
    /// Name in the API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Copying => "copying",
            Self::Preparing => "preparing",
            Self::Stopping => "stopping",
            Self::LastPass => "last-pass",
            Self::Switched => "switched",
            Self::Done => "done",
            Self::Cancelled => "cancelled",
        }
    }

    /// True if no further step follows.
    #[must_use]
    pub fn is_final(self) -> bool {
        matches!(self, Self::Done | Self::Cancelled)
    }

    /// True while neither the task on the source nor the one on the target may run.
    #[must_use]
    pub fn holds_task(self) -> bool {
        matches!(self, Self::Stopping | Self::LastPass)
    }
}

/// The move of volumes to another node. A set keeps its latest one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeMove {
    /// Identifies the move in orders for nodes.
    pub id: MoveId,
    /// Names of the volumes.
    pub volumes: Vec<String>,
    /// The service whose task the move awaits on the target. The move continues if it is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceId>,
    /// Slot of that task.
    pub slot: u64,
    /// The source.
    pub from: NodeId,
    /// The target.
    pub to: NodeId,
    /// Size of the files in bytes when the move began. `None` if measuring it takes too long.
    #[serde(default)]
    pub size: Option<u64>,
    /// Free space of the target in bytes when the move began.
    #[serde(default)]
    pub free: u64,
    /// Current step.
    pub step: MoveStep,
    /// Start of the step.
    pub since: Time,
    /// Number of failures in this step.
    #[serde(default)]
    pub failures: u32,
    /// The last failure. For a cancelled move, the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The target has been allowed to use the files. They stay there even if the task returns to the source.
    #[serde(default)]
    pub has_switched: bool,
    /// Both nodes have confirmed the end of the move.
    #[serde(default)]
    pub is_confirmed: bool,
    /// The constraints that bind the service to the source bind it to the target from [`MoveStep::Stopping`] on.
    #[serde(default)]
    pub repin: bool,
    /// The managers have begun the move, because constraints exclude the source.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_automatic: bool,
    /// The standby of the source's files, with its node, if the source keeps them. The next one continues with its copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_standby: Option<(MoveId, NodeId)>,
    /// The files come from backups and not from the source, which is then the previous holder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<Box<crate::restore::Restore>>,
}

impl VolumeMove {
    /// Returns the first state of a move that a user has requested. The sizes are not known yet.
    #[must_use]
    pub fn new(
        id: MoveId,
        volumes: Vec<String>,
        user: Option<(ServiceId, u64)>,
        (from, to): (NodeId, NodeId),
        now: Time,
    ) -> Self {
        Self {
            id,
            volumes,
            service: user.map(|(service, _)| service),
            slot: user.map_or(0, |(_, slot)| slot),
            from,
            to,
            size: None,
            free: 0,
            step: MoveStep::Copying,
            since: now,
            failures: 0,
            error: None,
            has_switched: false,
            is_confirmed: false,
            repin: false,
            is_automatic: false,
            former_standby: None,
            restore: None,
        }
    }
}

/// An order of the managers for a node: part of a move, or a backup. Nodes can get the same order several times.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeOrder {
    /// The move or backup.
    pub id: MoveId,
    /// Names of the volumes.
    pub volumes: Vec<String>,
    /// The work.
    pub action: VolumeAction,
}

/// Work of a node for a move or a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeAction {
    /// Describe the volumes and the free space.
    Inspect,
    /// Use the directory with this path, as it is, for the only volume. A missing one is created.
    Adopt(String),
    /// Read the small file with this path, for tasks on other nodes.
    ReadFile(String),
    /// For the target: accept the files from this node, and get the image of the task.
    Receive {
        /// The source.
        from: NodeId,
        /// Max size of a pass in bytes.
        max_bytes: u64,
        /// The image.
        image: Box<ImageOrder>,
    },
    /// For the source: send the files.
    Send {
        /// The target.
        to: NodeId,
        /// Address of the target.
        addr: Ipv4Addr,
        /// Which passes to make.
        goal: PassGoal,
    },
    /// For the target: use the received files as the volumes.
    Install,
    /// For the target after a cancellation: delete the received files, and use the previous ones.
    Discard,
    /// For the source after the switch: keep the files for a day, without the volumes.
    Retire,
    /// Forget the move, or cancel the backup. The volumes stay as they are.
    Release,
    /// Make a backup of each volume, all of one moment.
    BackUp(Box<BackupOrder>),
    /// Download a backup of each volume as received files. When that is complete, `Install`, `Discard` and `Release` apply to them.
    Fetch(Box<FetchOrder>),
    /// Read the backups that such an order selects.
    Read(Box<FetchOrder>, Reading),
    /// Let another node read and write the objects of the volumes' backups.
    KeepBackup {
        /// The node that makes or fetches the backups.
        from: NodeId,
        /// Name of the service.
        service: String,
    },
    /// Follow the orders for all standbys of the node. They name their own ids and volumes.
    Standbys(Box<StandbyOrders>),
    /// Keep exactly these histories. They name their own volumes.
    Histories(Vec<HistoryOrder>),
    /// Send the changes of the volumes to their target now.
    FlushHistory,
    /// Remove the volumes of the preview with this stack. The work goes on while a container has one.
    EndPreview(String),
}

/// Which passes the source has to make. Each goal includes the previous ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PassGoal {
    /// Until they no longer get shorter.
    Copy,
    /// One more after the service's command.
    Command,
    /// The last one, when no container uses the volumes.
    Last,
}

/// The image that a task needs on the target.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ImageOrder {
    /// Name of the image.
    pub image: String,
    /// The image, if no registry has it.
    #[serde(default)]
    pub pin: Option<ImagePin>,
    /// Credentials for the registry, encoded as in the service.
    #[serde(default)]
    pub registry_auth: Option<String>,
}

/// State of an order.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum OrderState {
    /// The node works on it.
    #[default]
    Working,
    /// It is complete.
    Complete,
    /// It failed. Another attempt may succeed.
    Failed(String),
    /// It failed, and another attempt would fail as well.
    Impossible(String),
}

/// Response of a node to an order.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct VolumeReport {
    /// State of the order.
    pub state: OrderState,
    /// Cause of a failure, if it is one that code handles.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<crate::reason::Reason>,
    /// Number of bytes that the source has sent in the current pass, that were fetched so far, or that were sent for a complete backup.
    #[serde(default)]
    pub sent: u64,
    /// Size of the files in a complete backup, in bytes.
    #[serde(default)]
    pub size: u64,
    /// Free space for volumes in bytes.
    #[serde(default)]
    pub free: u64,
    /// The requested volumes that exist. Only for [`VolumeAction::Inspect`].
    #[serde(default)]
    pub volumes: Vec<FoundVolume>,
    /// The backup of each volume, when [`VolumeAction::BackUp`] or [`VolumeAction::Fetch`] is complete. `size` and `sent` are their sums.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<StoredBackup>,
    /// The newest backups in the target, oldest first. Only for a [`Reading`] that lists them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listed: Vec<BackupInfo>,
    /// The first entries. Only for [`Reading::Files`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<ListedFile>,
    /// Number of older backups, or of further entries.
    #[serde(default)]
    pub omitted: u64,
    /// The standbys in which the node has a part. Only for [`VolumeAction::Standbys`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub standbys: Vec<StandbyReport>,
    /// By volume. Only for [`VolumeAction::Histories`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub histories: BTreeMap<String, HistoryReport>,
    /// The directory of the volume. Only for [`VolumeAction::Adopt`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory: Option<crate::directory::DirectoryId>,
    /// The file. Only for [`VolumeAction::ReadFile`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<crate::file_copy::FileContent>,
}

impl From<OrderState> for VolumeReport {
    fn from(state: OrderState) -> Self {
        Self { state, ..Self::default() }
    }
}

/// A volume of a node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FoundVolume {
    /// Name of the volume.
    pub name: String,
    /// Size of its files in bytes. `None` if measuring it takes too long.
    pub size: Option<u64>,
    /// True if its files are in a directory of Skep. Otherwise, options of the volume name another place.
    pub is_plain: bool,
    /// Names of the running containers that use it.
    #[serde(default)]
    pub users: Vec<String>,
}

/// Header of a pass from one node to another.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PassHeader {
    /// The move or standby.
    pub id: MoveId,
    /// Name of the volume.
    pub volume: String,
    /// No container of the source uses the volume.
    pub is_last: bool,
    /// The labels of the volume, in the last pass of a move.
    #[serde(default, skip_serializing_if = "crate::spec::Labels::is_empty")]
    pub labels: crate::spec::Labels,
}

/// A request about moves of volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveRequest {
    /// Move a volume with its task.
    Begin {
        /// Name of the volume.
        volume: String,
        /// The target.
        node: String,
        /// The source. Empty if only one node has the volume in use.
        #[serde(default)]
        from: String,
        /// Put a volume of the target with the same name aside.
        #[serde(default)]
        replace: bool,
        /// Bind the service to the target if a constraint binds it to the source.
        #[serde(default)]
        repin: bool,
    },
    /// Get the latest move of a volume.
    Get {
        /// Name of the volume.
        volume: String,
    },
    /// Cancel the move of a volume.
    Cancel {
        /// Name of the volume.
        volume: String,
    },
}

/// A move with its progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveView {
    /// The move.
    pub state: VolumeMove,
    /// Id of the service. 0 without one.
    pub service: ServiceId,
    /// Name of the service. Empty without one.
    pub service_name: String,
    /// Number of bytes that the source has sent in the current pass.
    #[serde(default)]
    pub sent: u64,
    /// The move stops and starts no task: the service is stopped, sleeps or is a job.
    #[serde(default)]
    pub is_idle: bool,
}
