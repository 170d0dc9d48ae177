//! Services as the managers store them: their specs, allocated resources and current state.

use serde::{Deserialize, Serialize};

use crate::backup::BackupSchedule;
use crate::moving::VolumeMove;
use crate::object::{Meta, TaskState};
use crate::protection::SwarmProtection;
use crate::scale::ScaleStatus;
use crate::schedule::JobSchedule;
use crate::spec::{PortConfig, ServiceMode, ServiceSpec};
use crate::standby::{Failover, Standby};
use crate::{Ipv4Net, NetworkId, NodeId, ServiceId, Time};

/// State of a service update, named as in Docker's API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpdateState {
    /// `updating`
    Updating,
    /// `paused`
    Paused,
    /// `completed`
    Completed,
    /// `rollback_started`
    RollbackStarted,
    /// `rollback_paused`
    RollbackPaused,
    /// `rollback_completed`
    RollbackCompleted,
}

impl UpdateState {
    /// Returns true while tasks are being replaced.
    #[must_use]
    pub fn is_under_way(self) -> bool {
        matches!(self, Self::Updating | Self::RollbackStarted)
    }

    /// Name in Docker's API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Updating => "updating",
            Self::Paused => "paused",
            Self::Completed => "completed",
            Self::RollbackStarted => "rollback_started",
            Self::RollbackPaused => "rollback_paused",
            Self::RollbackCompleted => "rollback_completed",
        }
    }
}

/// Progress of the last service update.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateStatus {
    /// Current state.
    pub state: UpdateState,
    /// Start time.
    pub started_at: Time,
    /// End time. `None` while the update is in progress.
    #[serde(default)]
    pub completed_at: Option<Time>,
    /// Description for users.
    pub message: String,
    /// Number of slots that had to be replaced when the update started. The failure ratio is relative to this number. 0
    /// if unknown.
    #[serde(default)]
    pub slots: u64,
}

/// Progress of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct JobStatus {
    /// Number of earlier runs: every update starts a new iteration. Tasks of other iterations do not count towards
    /// completion.
    pub iteration: u64,
    /// Start time of the current iteration.
    pub last_execution: Time,
}

/// A virtual IP address of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VirtualIp {
    /// Network of the address.
    pub network: NetworkId,
    /// The address with the prefix length of the network's subnet.
    pub addr: Ipv4Net,
}

/// A service with its allocated resources and current state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    /// Id of the service.
    pub id: ServiceId,
    /// Version and timestamps.
    pub meta: Meta,
    /// Spec from the operator.
    pub spec: ServiceSpec,
    /// Revision of the parts of the spec that tasks depend on (`spec.task` and `spec.endpoint`). It is raised only if
    /// tasks must be replaced.
    pub revision: u64,
    /// Spec before the last update, for a rollback.
    #[serde(default)]
    pub previous_spec: Option<Box<ServiceSpec>>,
    /// Published ports. Port numbers that the spec left open are filled in.
    #[serde(default)]
    pub ports: Vec<PortConfig>,
    /// Virtual IP addresses, one per network. Empty in `dnsrr` mode.
    #[serde(default)]
    pub vips: Vec<VirtualIp>,
    /// Progress of the last update.
    #[serde(default)]
    pub update_status: Option<UpdateStatus>,
    /// Job state. `None` for services that are not jobs.
    #[serde(default)]
    pub job: Option<JobStatus>,
    /// Schedule of a job. `None` if the job runs at each update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Box<JobSchedule>>,
    /// State of autoscaling. `None` if a user sets the number of tasks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scale: Option<Box<ScaleStatus>>,
    /// Has no effect. Without it, each stored service would have an unknown field, which `state::codec` keeps at a higher cost.
    #[serde(default)]
    pub returns_to_volumes: bool,
    /// Nodes with the volumes of slots that have no task, because the number of tasks was reduced. The number of entries is limited.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volume_nodes: Vec<(u64, NodeId)>,
    /// Time at which a user requested that the tasks are spread over the nodes again. `None` when that is done.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebalance: Option<Time>,
    /// The standbys and backups that the settings of the swarm give it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protection: Option<Box<SwarmProtection>>,
    /// State of the scheduled backups. `None` if it makes none, for example because another service backs up its volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Box<BackupSchedule>>,
    /// The standbys of its [sets](crate::volume_set). This field and the next two are filled in answers to clients. The tables have them
    /// only while a manager runs the previous release, and decisions read the sets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub standbys: Vec<Standby>,
    /// The failovers of its sets, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failovers: Vec<Failover>,
    /// The latest move of its sets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_move: Option<Box<VolumeMove>>,
}

impl Service {
    /// Creates a service without allocated resources. The first iteration of a job starts at `now`.
    #[must_use]
    pub fn new(id: ServiceId, spec: ServiceSpec, now: Time) -> Self {
        let job = spec.mode.is_job().then_some(JobStatus { iteration: 0, last_execution: now });
        Self {
            id,
            meta: Meta::default(),
            spec,
            revision: 1,
            previous_spec: None,
            ports: vec![],
            vips: vec![],
            update_status: None,
            job,
            schedule: None,
            scale: None,
            returns_to_volumes: true,
            volume_nodes: Vec::new(),
            rebalance: None,
            volume_move: None,
            protection: None,
            backup: None,
            standbys: Vec::new(),
            failovers: Vec::new(),
        }
    }

    /// True if it has any of the fields that belong to its sets.
    #[must_use]
    pub fn has_set_state(&self) -> bool {
        !self.standbys.is_empty() || !self.failovers.is_empty() || self.volume_move.is_some()
    }

    /// Returns the service without the fields that belong to its sets.
    #[must_use]
    pub fn without_set_state(self) -> Self {
        Self { standbys: Vec::new(), failovers: Vec::new(), volume_move: None, ..self }
    }

    /// Returns the current iteration of a job. `None` for services that are not jobs.
    #[must_use]
    pub fn iteration(&self) -> Option<u64> {
        self.job.as_ref().map(|j| j.iteration)
    }

    /// True while the service has no tasks because it has no work. The next client starts it.
    #[must_use]
    pub fn is_asleep(&self) -> bool {
        self.scale.as_ref().is_some_and(|scale| scale.is_asleep)
    }

    /// Returns the desired state of active tasks: `running`, or `complete` for jobs.
    #[must_use]
    pub fn desired_state(&self) -> TaskState {
        match self.spec.mode {
            ServiceMode::Replicated { .. } | ServiceMode::Global => TaskState::Running,
            ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob => TaskState::Complete,
        }
    }
}
