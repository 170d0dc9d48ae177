//! The invariants of the control plane that the simulator checks.

/// An invariant. Every violation quotes its [`description`](Self::description).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Invariant {
    /// Managers agree on the leader and on the log.
    Consensus,
    /// Acknowledged changes are kept, and updates are linearizable.
    Durability,
    /// The swarm reaches the desired state after faults.
    Convergence,
    /// Tasks move forward through their states.
    TaskStates,
    /// Addresses, ports and identifiers have one owner.
    UniqueAllocation,
    /// Tasks run only on suitable nodes.
    Placement,
    /// Updates and drains respect their parallelism.
    UpdateLimits,
    /// A manager can restart from its disk after any crash.
    Recovery,
    /// The task history does not grow without limit.
    BoundedHistory,
    /// Living nodes are not replaced.
    Liveness,
    /// A lying worker affects only its own tasks.
    Containment,
    /// Scheduled jobs run exactly once for each due time.
    Schedules,
    /// The number of tasks follows the load within its limits.
    Autoscaling,
    /// Tasks start with the newest files of their volumes.
    NewestFiles,
    /// Only one copy of a volume is written to.
    OneWriter,
    /// A loss is no larger than reported.
    ReportedLoss,
    /// Planned actions lose no rows.
    PlannedActions,
    /// Backups have the newest files, and outlast those of other files.
    Backups,
    /// Volumes keep their standby and their backups.
    KeptProtection,
    /// The status of data is not better than the truth.
    TrueStatus,
    /// A task that waits for its volumes has advice that helps.
    Advice,
    /// Differences lead to the complete data plane.
    DataPlanes,
}

impl Invariant {
    /// The condition that must always hold.
    #[must_use]
    pub fn description(self) -> &'static str {
        match self {
            Self::Consensus => {
                "A term has at most one leader. The term and the applied index of a manager never decrease. Managers apply the \
                 same log entries and have the same tables afterwards."
            }
            Self::Durability => {
                "No acknowledged create, update or delete is lost. Of several updates from the same version only one is accepted."
            }
            Self::Convergence => {
                "Without faults, the actual state converges to the desired state within a bounded time: each slot has exactly one \
                 running task, and there are no orphaned tasks or containers."
            }
            Self::TaskStates => {
                "A task's state only moves forward. Each transition is made only by the component that owns it, and a node reports \
                 only on its own tasks."
            }
            Self::UniqueAllocation => {
                "No address, virtual address, VXLAN network identifier or published port is allocated twice."
            }
            Self::Placement => {
                "No node is assigned more than its resources or its maximum number of replicas allow, or a task whose constraints \
                 exclude it. No task starts while an earlier one of its slot can use the same volume."
            }
            Self::UpdateLimits => {
                "An update, or a drain in update order, stops no more tasks at once than its parallelism allows."
            }
            Self::Recovery => "A manager can be started again after a crash at any point.",
            Self::Schedules => {
                "Each due time of a job starts at most one iteration, and is recorded as run, skipped or missed exactly once."
            }
            Self::Autoscaling => {
                "The number of tasks of an autoscaled service is within its limits. Without readings, no task is removed."
            }
            Self::NewestFiles => {
                "A task of a protected volume starts only with the newest files, unless a user has accepted the loss."
            }
            Self::OneWriter => "No container writes to one copy of a volume while the swarm continues with another one.",
            Self::ReportedLoss => "Each start with empty or older files is reported. A failover loses no more than it reports.",
            Self::PlannedActions => "A drain, reboot, deploy or stop of a daemon loses no acknowledged write.",
            Self::Backups => {
                "A backup contains the newest files of its time. Retention never deletes a backup in favour of one with another origin."
            }
            Self::KeptProtection => {
                "A volume with files keeps its standby and its backups, unless a request has named that loss."
            }
            Self::TrueStatus => "What the status says about a copy or a backup is never better than the truth.",
            Self::Advice => "Without faults, a task runs, or it waits and `skep why` names a command that lets it run.",
            Self::Containment => {
                "Whatever a worker reports or sends, the tasks, images and volumes of other nodes stay as they are."
            }
            Self::DataPlanes => {
                "Edits fit the data plane that was sent before them, and go only to agents that support them. Without faults, each host \
                 has the data plane that follows from the tables."
            }
            Self::BoundedHistory => "The history of each slot is bounded.",
            Self::Liveness => {
                "A connected host that never stalls for more than 2 s is never down, however busy it is. A leader never marks its own \
                 node as down. If most nodes are lost, they are replaced one at a time."
            }
        }
    }
}
