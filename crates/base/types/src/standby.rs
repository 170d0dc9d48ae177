//! Standbys: copies of a task's volumes on a second node, which takes over when the first one fails. The state in the tables, and
//! the managers' orders.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::journal::PeriodicCause;
use crate::moving::ImageOrder;
use crate::{MoveId, NodeId, Time};

/// Max standbys in which a node has a part. Each needs memory for the hashes of its blocks, and the kernel runs at most 64 programs that
/// watch disks.
pub const MAX_DUTIES: usize = 60;

/// State of a standby.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StandbyStep {
    /// The primary may run without a lease, so the standby does not take over automatically.
    Outdated,
    /// The standby has a complete copy. Unless it [is manual](Standby::is_manual), the primary runs only with its lease.
    Current,
    /// The standby grants no lease, and waits for the end of the last one.
    TakingOver,
    /// The standby turns its copy into volumes.
    Installing,
}

impl StandbyStep {
    /// Name in the API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Outdated => "outdated",
            Self::Current => "current",
            Self::TakingOver => "taking-over",
            Self::Installing => "installing",
        }
    }
}

/// The standby of a set of volumes. Its nodes never change: another node gets a standby with another id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standby {
    /// Identifies the standby in orders and passes.
    pub id: MoveId,
    /// The slot with which it is [shown](crate::object::Service::standbys).
    pub slot: u64,
    /// Names of the volumes, without placeholders.
    pub volumes: Vec<String>,
    /// The node that runs the task.
    pub primary: NodeId,
    /// The node with the copy.
    pub node: NodeId,
    /// Raised with each step. A request of a node counts only for the version that it names.
    pub version: u64,
    /// Current step.
    pub step: StandbyStep,
    /// Start of the step.
    pub since: Time,
    /// The reason why the copy is not updated, or not used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// A file that a user has changed in a directory of the node with the copy. The volumes return there only after a failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed: Option<String>,
    /// An age above its interval that the copy has exceeded. It still takes over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub late: Option<Duration>,
    /// A user has ordered the takeover, and accepts a copy of this age.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_age: Option<Duration>,
    /// No service could continue on the node with the copy. The primary needs no lease, so the standby takes over only when a user orders that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_manual: bool,
    /// All tasks had ended before the step began. If it is current, the copy has their last changes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_idle: bool,
    /// Start of a planned handover. The tasks on the primary stop, and their successors wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub handover: Option<Time>,
    /// The volumes whose sync calls wait for the node with the copy. Empty while the standby is outdated.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub synchronous: Vec<String>,
    /// The volumes that should have a journal, and cannot.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub periodic: BTreeMap<String, PeriodicCause>,
    /// A periodic copy has differed from the one before it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_changes: bool,
}

impl Standby {
    /// Returns a standby without a copy.
    #[must_use]
    pub fn new(id: MoveId, volumes: Vec<String>, primary: NodeId, node: NodeId, since: Time) -> Self {
        Self {
            id,
            slot: 1,
            volumes,
            primary,
            node,
            version: 1,
            step: StandbyStep::Outdated,
            since,
            error: None,
            changed: None,
            late: None,
            accepted_age: None,
            is_manual: false,
            is_idle: false,
            handover: None,
            synchronous: Vec::new(),
            periodic: BTreeMap::new(),
            has_changes: false,
        }
    }

    /// True if the copy has every write whose sync call has returned.
    #[must_use]
    pub fn is_in_sync(&self) -> bool {
        !self.synchronous.is_empty() && self.volumes.iter().all(|name| self.synchronous.contains(name))
    }

    /// Returns the volumes in which a takeover from a lost primary could lose commits, although they should have a journal.
    pub fn at_risk(&self) -> impl Iterator<Item = (&String, &PeriodicCause)> {
        self.periodic.iter().filter(|(_, cause)| self.has_changes || !cause.is_static())
    }
}

/// A standby that has taken over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failover {
    /// Id of the standby.
    pub id: MoveId,
    /// The slot with which it is [shown](crate::object::Service::failovers).
    pub slot: u64,
    /// The former primary.
    pub from: NodeId,
    /// The former standby.
    pub to: NodeId,
    /// Time of the failover.
    pub at: Time,
    /// The copy at this time.
    pub copy: CopyAge,
    /// The files have failed to return to their directory since. Another attempt would interrupt the task again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stays: bool,
    /// The volumes that have kept every write whose sync call had returned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub synchronous: Vec<String>,
    /// The other volumes, if there are some of both kinds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub periodic: Vec<String>,
}

impl Failover {
    /// Returns the max time whose commits are missing.
    #[must_use]
    pub fn lost(&self) -> Duration {
        if !self.synchronous.is_empty() && self.periodic.is_empty() { Duration::ZERO } else { self.copy.missing }
    }

    /// True if it may have lost more than a power cut of a single server would.
    #[must_use]
    pub fn may_have_lost(&self) -> bool {
        !self.lost().is_zero()
    }
}

/// Age and size of a complete copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct CopyAge {
    /// Time since the primary had these files.
    pub age: Duration,
    /// Max time for which the primary has run after that. Zero only if the copy is known to contain every write.
    pub missing: Duration,
    /// Bytes in its files. `None` if the node has not read them since its start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
}

/// The times of a service's copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyTimes {
    /// See [`INTERVAL`].
    pub interval: Duration,
    /// See [`FREEZE`].
    pub freeze: Duration,
    /// No user has chosen `freeze`, so the primary permits more if no copy succeeds with it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub can_grow: bool,
}

/// The settings of a standby.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbySettings {
    /// The times of the copies.
    pub times: CopyTimes,
    /// Max age of a copy with which a standby takes over automatically.
    pub max_age: Duration,
    /// The kind of the copies.
    #[serde(default)]
    pub mode: CopyMode,
}

/// The kind of copies that a service requests. Later ones promise more.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CopyMode {
    /// Only periodic copies.
    Periodic,
    /// Journals. A user accepts what the volumes that cannot have one lose in a failover.
    PreferJournal,
    /// Journals. A standby that could lack commits takes over only on request.
    #[default]
    Journal,
}

/// The part of one node in a standby.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyDuty {
    /// The state in the tables.
    pub standby: Standby,
    /// Name of the service.
    pub service: String,
    /// True for the primary.
    pub is_primary: bool,
    /// Address of the node with the copy.
    pub addr: Option<Ipv4Addr>,
    /// The times of the copies.
    pub times: CopyTimes,
    /// Time at which the volumes have left this node, if they are to return to their directories on it.
    #[serde(default)]
    pub left_at: Option<Time>,
    /// A standby that has ended on this node, and whose copy no one needs. Only the differences to it must travel.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continues: Option<MoveId>,
    /// Set if mounted volumes get a journal. The journals of one group share a connection, which keeps the order of their changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub journal_group: Option<String>,
}

/// The leader's orders for a node. A standby that is missing here does not end: the order may come from a former leader.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct StandbyOrders {
    /// The standbys in which the node has a part.
    pub duties: Vec<StandbyDuty>,
    /// The images of the tasks that the node may take over, by the id of the standby.
    pub images: Vec<(MoveId, ImageOrder)>,
    /// Standbys that have ended.
    pub ended: Vec<MoveId>,
    /// Standbys that have ended, and whose primaries no longer have the files in use. Their containers must not continue.
    pub replaced: Vec<MoveId>,
}

/// A change of a standby's step that one of its nodes requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepRequest {
    /// The primary gets no lease, or the standby has no complete copy.
    MarkOutdated,
    /// The primary has sent a copy, and runs only with a lease from now on.
    MarkCurrent,
    /// The last lease has ended.
    TakeOver,
    /// The copy is used as the volumes.
    Switch,
}

/// The state of a standby on one of its nodes.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct StandbyReport {
    /// Id of the standby.
    pub id: MoveId,
    /// The newest version that the node knows.
    pub version: u64,
    /// The request for this version.
    pub request: Option<StepRequest>,
    /// The complete copy on this node.
    pub copy: Option<CopyAge>,
    /// For the node with the copy: the time since the start of its daemon, as long as it has not heard from the primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unheard: Option<Duration>,
    /// For the primary: its volumes, while it has no lease. Their containers are frozen.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub frozen: Vec<String>,
    /// For the primary: its host is about to shut down or leave, and waits for a planned handover.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_leaving: bool,
    /// For the node with the copy: the last pass did not fit on its disk.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_space: bool,
    /// For the node with the copy: see [`Standby::changed`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed: Option<String>,
    /// For the primary: the volumes whose sync calls wait if the standby is current.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub synchronous: Vec<String>,
    /// For the primary: see [`Standby::periodic`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub periodic: BTreeMap<String, PeriodicCause>,
    /// For the node with the copy: see [`Standby::has_changes`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_changes: bool,
    /// The reason why the node cannot do its work.
    pub error: Option<String>,
}

impl StandbyReport {
    /// True if the node waits for the leader.
    #[must_use]
    pub fn needs_decision(&self) -> bool {
        self.request.is_some() || self.is_leaving
    }
}

/// Response to a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseAnswer {
    /// The primary may run for the duration of a lease, counted from when it sent the heartbeat.
    Granted,
    /// The standby takes over, in this version.
    Refused(u64),
}

/// The copy of a volume on a standby, for lists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StandbyVolume {
    /// Name of the volume.
    pub name: String,
    /// Name of the service.
    pub service: String,
    /// Directory with the files.
    pub path: std::path::PathBuf,
    /// Time of the files. `None` until the first copy is complete.
    pub time: Option<Time>,
}
