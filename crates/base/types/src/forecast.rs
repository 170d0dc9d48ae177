//! Forecasts: a change of the swarm that is only simulated, and what would happen to each task.

use crate::spec::{Availability, ServiceSpec};
use crate::{NodeId, ServiceId};

/// A change to simulate. A target is a full id, an exact name or a unique prefix of an id.
#[derive(Debug, Clone, PartialEq)]
pub enum ForecastRequest {
    /// Change the availability of a node.
    SetAvailability {
        /// The node.
        node: String,
        /// Its new availability.
        availability: Availability,
        /// The node will return, so tasks with volumes wait for it (`skep.drain=return`).
        returns: bool,
    },
    /// Remove a node from the swarm.
    RemoveNode {
        /// The node.
        node: String,
    },
    /// A node fails. It remains a part of the swarm.
    LoseNode {
        /// The node.
        node: String,
    },
    /// Change the spec of a service.
    UpdateService {
        /// The service.
        service: String,
        /// Complete new spec.
        spec: Box<ServiceSpec>,
    },
    /// Change the number of tasks of a replicated service.
    ScaleService {
        /// The service.
        service: String,
        /// New number of tasks.
        replicas: u64,
    },
    /// Remove a service.
    RemoveService {
        /// The service.
        service: String,
    },
    /// Change several services, such as those of a stack.
    ChangeServices(Vec<ServiceChange>),
}

/// A change of one service among several.
#[derive(Debug, Clone, PartialEq)]
pub enum ServiceChange {
    /// Create a service.
    Create {
        /// An id by which the caller finds the tasks of this service in the forecast.
        id: ServiceId,
        /// Its spec.
        spec: Box<ServiceSpec>,
    },
    /// Change the spec of a service.
    Update {
        /// The service.
        service: String,
        /// Complete new spec.
        spec: Box<ServiceSpec>,
    },
    /// Remove a service.
    Remove {
        /// The service.
        service: String,
    },
}

/// Final state of a task, or of the one that replaces it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ForecastOutcome {
    /// It runs on this node.
    Runs(NodeId),
    /// It stops and is not replaced.
    Stops,
    /// It waits, because no node can run it. The text names the nodes and what they lack.
    Waits(String),
    /// The slot has no task on the drained node, only the files of these volumes.
    Idle(Vec<String>),
    /// The volumes of the slot on the drained node have or should have a standby. Its task has another effect, which holds until the takeover.
    Standby {
        /// The node with the copy, if there is one.
        node: Option<NodeId>,
        /// Names of the volumes.
        volumes: Vec<String>,
        /// The reason why it does not take over.
        obstacle: Option<String>,
    },
}

/// The effect of a change on one slot of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskForecast {
    /// The service.
    pub service: ServiceId,
    /// Number of the slot. 0 for global services.
    pub slot: u64,
    /// Current node of the task, or of the files of an idle slot. `None` if the slot has no task, or if it waits.
    pub from: Option<NodeId>,
    /// Result of the change.
    pub outcome: ForecastOutcome,
    /// For a task that waits for its volumes: a node to which they can move.
    pub move_to: Option<NodeId>,
    /// The managers make that move without a command.
    pub follows: bool,
    /// The task waits for the files of its volumes.
    pub needs_files: bool,
    /// A standby provides the files of all its volumes.
    pub fails_over: bool,
}
