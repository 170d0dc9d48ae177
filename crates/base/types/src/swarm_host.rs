//! Containers of the swarm socket. Each is the only task of a hidden job, which lasts until the container is removed.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::container::TASK_LABEL;
use crate::object::{Service, Task};
use crate::spec::{Labels, PortConfig, Resources, ServiceSpec};
use crate::{ServiceId, TaskId};

/// Start of the stored name of a container's job. Users cannot give a service a name with a dot.
const CONTAINER: &str = "container.";
/// Start of the stored name of a carrier. No name of a container begins with a dot.
const CARRIER: &str = "container..";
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

/// The kind of an entry in the table of services.
///
/// The stored name encodes it, because that is the only part which tasks share with their service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServiceKind<'a> {
    /// A service of users.
    Service,
    /// The hidden job of the container with this name.
    Container(&'a str),
    /// A hidden job without a container, which stores the move of a volume that no service uses.
    Carrier,
}

impl<'a> ServiceKind<'a> {
    fn of(stored: &'a str) -> Self {
        match stored.strip_prefix(CONTAINER) {
            None => Self::Service,
            Some(_) if stored.starts_with(CARRIER) => Self::Carrier,
            Some(name) => Self::Container(name),
        }
    }
}

/// Returns the stored name for the job of a container. Those of all hidden jobs follow that for the empty name, without a gap.
#[must_use]
pub fn job_name(container: &str) -> String {
    format!("{CONTAINER}{container}")
}

/// Returns the stored name of a carrier.
#[must_use]
pub fn carrier_name(id: ServiceId) -> String {
    format!("{CARRIER}{id}")
}

impl ServiceSpec {
    /// True for the job of a container, and for a carrier.
    #[must_use]
    pub fn is_hidden(&self) -> bool {
        ServiceKind::of(&self.name) != ServiceKind::Service
    }
}

impl Service {
    /// Returns its kind.
    #[must_use]
    pub fn kind(&self) -> ServiceKind<'_> {
        ServiceKind::of(&self.spec.name)
    }

    /// See [`ServiceSpec::is_hidden`].
    #[must_use]
    pub fn is_hidden(&self) -> bool {
        self.spec.is_hidden()
    }

    /// True for [`ServiceKind::Carrier`].
    #[must_use]
    pub fn is_carrier(&self) -> bool {
        self.kind() == ServiceKind::Carrier
    }
}

impl Task {
    /// True for the task of a container's job.
    #[must_use]
    pub fn is_container(&self) -> bool {
        matches!(ServiceKind::of(&self.service_name), ServiceKind::Container(_))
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
        assert_eq!(ServiceKind::of(&job_name("a.b")), ServiceKind::Container("a.b"));
        assert_eq!(ServiceKind::of(&carrier_name(ServiceId(1))), ServiceKind::Carrier);
        assert_eq!(["container", "container_web"].map(ServiceKind::of), [ServiceKind::Service; 2]);
    }
}
