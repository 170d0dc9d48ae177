//! Containers of the swarm socket. Each is the only task of a hidden job, which lasts until the container is removed.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::container::TASK_LABEL;
use crate::object::{Service, Task};
use crate::spec::{Labels, PortConfig, Resources, ServiceSpec};
use crate::{ServiceId, TaskId};

/// Start of the stored name of a container's job. Users cannot give a service a name with a dot.
const CONTAINER: &str = "container.";
/// Label of the volumes and networks that were created through a swarm socket.
pub const OWNER_LABEL: &str = "com.skep.swarm-host";
/// Name of the overlay network that clients know as `bridge`. Only networks with [`OWNER_LABEL`] can have a dot in their name.
pub const DEFAULT_NETWORK: &str = "swarm-socket.bridge";
/// Time for which a node that is down keeps its containers. Calls on them wait that long, and clients give up after about a minute.
pub const NODE_GRACE: Duration = Duration::from_secs(30);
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
        /// The ports of the spec with new choices from their ranges. Empty if the spec stays.
        #[serde(default)]
        ports: Vec<PortConfig>,
    },
    /// Change the reservations.
    Reserve(Resources),
}

/// Returns the stored name for the job of a container. Those of all hidden jobs follow that for the empty name, without a gap.
#[must_use]
pub fn job_name(container: &str) -> String {
    format!("{CONTAINER}{container}")
}

impl ServiceSpec {
    /// Returns the name of the container if this is its hidden job. The stored name has it, because that is the only part which tasks
    /// share with their service.
    #[must_use]
    pub fn container_name(&self) -> Option<&str> {
        self.name.strip_prefix(CONTAINER)
    }

    /// True for the job of a container.
    #[must_use]
    pub fn is_hidden(&self) -> bool {
        self.container_name().is_some()
    }
}

impl Service {
    /// See [`ServiceSpec::is_hidden`].
    #[must_use]
    pub fn is_hidden(&self) -> bool {
        self.spec.is_hidden()
    }
}

impl Task {
    /// True for the task of a container's job.
    #[must_use]
    pub fn is_container(&self) -> bool {
        self.service_name.starts_with(CONTAINER)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_names_keep_their_kind() {
        let named = |name: &str| ServiceSpec { name: name.to_owned(), ..ServiceSpec::default() };
        assert_eq!(named(&job_name("a.b")).container_name(), Some("a.b"));
        assert_eq!(["container", "container_web"].map(|name| named(name).is_hidden()), [false; 2]);
    }
}
