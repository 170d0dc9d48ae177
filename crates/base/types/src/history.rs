//! The latest changes of services that belong to a stack. They are recorded until a [version](crate::stack) of the stack contains them.

use serde::{Deserialize, Serialize};

use crate::deploy::DeployRecord;
use crate::file::Bytes;
use crate::spec::ServiceSpec;
use crate::{ServiceId, Time};

/// The label that Docker's clients give to the objects of a stack. Its value is the name of the stack.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";
/// The label of containers that expect the behaviour of Docker Compose, not that of Docker's stacks. `skep up` sets it.
pub const COMPOSE_LABEL: &str = "com.skep.compose";

/// The latest changes of a service's spec.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceHistory {
    /// Id of the service.
    pub id: ServiceId,
    /// Name of the service.
    pub name: String,
    /// Name of the stack.
    pub stack: String,
    /// The changes, oldest first. Their number and size are limited.
    pub changes: Vec<RecordedChange>,
    /// The spec after each change. For a removal, the last spec. They are compressed together, because they differ little.
    pub specs: Bytes,
}

/// A change without its spec.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedChange {
    /// Time of the change.
    pub time: Time,
    /// Kind of the change.
    pub kind: ChangeKind,
    /// Only the number of replicas changed.
    #[serde(default)]
    pub scaled: bool,
}

/// Kind of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeKind {
    /// The service was created.
    Created,
    /// The service got another spec.
    Updated,
    /// The service was removed.
    Removed,
}

/// A change of a service in a stack, for clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackChange {
    /// Id of the service.
    pub service: ServiceId,
    /// Time of the change.
    pub time: Time,
    /// Kind of the change.
    pub kind: ChangeKind,
    /// The spec after the change. For a removal, the last spec.
    pub spec: Box<ServiceSpec>,
    /// The deploy of the managers that was in progress.
    #[serde(default)]
    pub deploy: Option<DeployRecord>,
}
