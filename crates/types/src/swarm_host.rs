//! Containers of the swarm socket. Each is the only task of a hidden job, which lasts until the container is removed.

use serde::{Deserialize, Serialize};

use crate::container::TASK_LABEL;
use crate::object::{Service, Task};
use crate::spec::{Labels, Resources, ServiceSpec};
use crate::{ServiceId, TaskId};

/// Start of the names of hidden jobs, before the name of the container. Users cannot give a service a name with a dot.
pub const JOB_PREFIX: &str = "container.";
/// Start of the name of a carrier. No name of a container begins with a dot.
pub const CARRIER_PREFIX: &str = "container..";
/// Label of the volumes and networks that were created through a swarm socket.
pub const OWNER_LABEL: &str = "com.skep.swarm-host";
/// Name of the socket as an owner of images.
pub const IMAGE_OWNER: &str = "swarm-socket";
/// Attribute of the event of an image, with the name of its owner. Those of the administrator have none.
pub const OWNER_ATTRIBUTE: &str = "com.skep.owner";

/// A change of a hidden job. Each can be repeated.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum JobChange {
    /// Create the job. The name in the spec is that of the container; the leader chooses one if it is empty.
    Create(Box<ServiceSpec>),
    /// Change the name of the container.
    Rename(String),
    /// Publish the ports of the spec.
    Publish {
        /// Jobs of stopped containers, which give up their ports.
        stopped: Vec<ServiceId>,
    },
    /// Change the reservations.
    Reserve(Resources),
}

impl Service {
    /// True for the hidden job of a container.
    #[must_use]
    pub fn is_container(&self) -> bool {
        self.spec.name.starts_with(JOB_PREFIX)
    }

    /// True for a hidden job without a container, which stores the move of a volume that no service uses.
    #[must_use]
    pub fn is_carrier(&self) -> bool {
        self.spec.name.starts_with(CARRIER_PREFIX)
    }
}

impl Task {
    /// True for the task of a hidden job.
    #[must_use]
    pub fn is_container(&self) -> bool {
        self.service_name.starts_with(JOB_PREFIX)
    }
}

/// Returns the ID of the container for the task of a hidden job. Each prefix of it leads to the job without a further index.
#[must_use]
pub fn container_id(task: &Task) -> String {
    format!("{:032x}{:032x}", { task.service.0 }, { task.id.0 })
}

/// True if a container belongs to a hidden job. Labels cannot fake this, because other containers have random IDs.
#[must_use]
pub fn is_swarm_container(id: &str, labels: &Labels) -> bool {
    let task = labels.get(TASK_LABEL).and_then(|text| text.parse::<TaskId>().ok());
    task.is_some_and(|task| id.get(32..).is_some_and(|end| u128::from_str_radix(end, 16) == Ok(task.0)))
}
