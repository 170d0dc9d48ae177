//! The managers' records of volumes: which node has the files that tasks must use. A record belongs to its volume, and outlives the
//! services that mount it.
//!
//! Records are stored with their nodes, because the previous release keeps unknown fields of a node but cannot read a new table.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::object::Service;
use crate::options::{SCALE_MAX, volume_wait};
use crate::spec::{ContainerSpec, ServiceMode, ServiceSpec};
use crate::stamp::{ClaimedFiles, VolumeClaim};
use crate::template::{TemplateContext, expand};
use crate::volume::on_node;
use crate::{NodeId, ServiceId, Time};

/// Object format of nodes that report their volumes and check claims; see [`crate::object::OBJECT_FORMAT`].
pub const FORMAT: u32 = 12;

/// Highest slot whose volumes have records. Services with more tasks hardly keep data of their own.
pub const MAX_SLOT: u64 = 100;

/// The record of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeRecord {
    /// The name, the generation, and the files that tasks must find.
    pub claim: VolumeClaim,
    /// The only node on which tasks may use the volume.
    pub holder: NodeId,
    /// Start of the generation.
    pub since: Time,
    /// Services that have their own files under this name on other nodes, as with Docker. The record does not apply to them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub apart: BTreeSet<ServiceId>,
}

impl VolumeRecord {
    /// Returns the record after the swarm has decided to continue with other files.
    #[must_use]
    pub fn next(&self, holder: NodeId, files: ClaimedFiles, now: Time) -> Self {
        let claim = VolumeClaim { name: self.claim.name.clone(), generation: self.claim.generation.saturating_add(1), files };
        Self { claim, holder, since: now, apart: self.apart.clone() }
    }
}

/// The managers' knowledge about the volumes of a task.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TaskVolumes {
    /// The files that the node must have. Set together with the node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub claims: Vec<VolumeClaim>,
    /// The ways to end the wait of a task without a node, best first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remedies: Vec<Remedy>,
    /// The task starts without the newest files of a volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<FilesLeft>,
}

/// The newest files of a volume, which a task does not get.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilesLeft {
    /// Name of the volume.
    pub volume: String,
    /// The node that has or had them.
    pub node: NodeId,
    /// The label of the service says that its files do not matter.
    #[serde(default)]
    pub is_accepted: bool,
}

/// A command that ends the wait of a task for its volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Remedy {
    /// None is needed: the managers move the files to this node, because constraints exclude their holder.
    Follow {
        /// Name of the volume.
        volume: String,
        /// The target.
        node: NodeId,
    },
    /// Let a node accept tasks again.
    Activate(NodeId),
    /// Move the files to a node.
    Move {
        /// Name of the volume.
        volume: String,
        /// The target.
        node: NodeId,
        /// The target has other files, which are put aside.
        replace: bool,
    },
    /// Continue with the copy of a standby, whatever its age.
    UseStandby {
        /// Name of the volume.
        volume: String,
        /// The node with the copy.
        node: NodeId,
    },
    /// Continue with the latest backup.
    Restore {
        /// Name of the volume.
        volume: String,
        /// The node that gets the files.
        node: NodeId,
    },
    /// Continue with the files that a node has.
    Use {
        /// Name of the volume.
        volume: String,
        /// The node.
        node: NodeId,
        /// The node lacks this volume or one that is tied to it, which then starts empty.
        empty: bool,
    },
    /// Remove a constraint that separates a service from its files.
    RemoveConstraint {
        /// Name of the service.
        service: String,
        /// The constraint.
        constraint: String,
    },
}

/// True if the tasks of a service never start without their files.
#[must_use]
pub fn is_protected(service: &Service) -> bool {
    volume_wait(&service.spec.labels).is_none()
}

/// Returns the name of a volume for a slot. `place` stands for all values that depend on the node or the task.
#[must_use]
pub fn slot_name(spec: &ServiceSpec, service_id: &str, name: &str, slot: u64, place: &str) -> Option<String> {
    if !name.contains("{{") {
        return Some(name.to_owned());
    }
    let context = TemplateContext {
        service_id: service_id.to_owned(),
        service_name: spec.name.clone(),
        service_labels: spec.labels.clone(),
        task_slot: slot.to_string(),
        node_id: place.to_owned(),
        node_hostname: place.to_owned(),
        architecture: place.to_owned(),
        os: place.to_owned(),
        task_id: place.to_owned(),
        task_name: place.to_owned(),
    };
    expand(name, &context).ok()
}

/// Returns the highest number of tasks that a service can have at a time. `None` if it has one on each node.
#[must_use]
pub fn max_tasks(spec: &ServiceSpec) -> Option<u64> {
    match spec.mode {
        ServiceMode::Replicated { replicas } => {
            Some(spec.labels.get(SCALE_MAX).and_then(|max| max.trim().parse().ok()).unwrap_or(replicas).max(replicas))
        }
        ServiceMode::ReplicatedJob { max_concurrent, total_completions } => Some(max_concurrent.min(total_completions)),
        ServiceMode::Global | ServiceMode::GlobalJob => None,
    }
}

/// Returns the names of the volumes with records for a task in a slot. Names under which several tasks have their own files on their own
/// nodes have no record, and neither have names that depend on the node or the task.
#[must_use]
pub fn recorded_names(service: &Service, container: &ContainerSpec, slot: u64) -> BTreeSet<String> {
    let Some(tasks) = max_tasks(&service.spec) else { return BTreeSet::new() };
    let recorded = |name: &str| {
        if !name.contains("{{") {
            return (tasks <= 1).then(|| name.to_owned());
        }
        if slot > MAX_SLOT {
            return None;
        }
        let id = service.id.to_string();
        let of = |slot, place| slot_name(&service.spec, &id, name, slot, place);
        let own = of(slot, "a")?;
        let is_own = tasks <= 1 || of(slot + 1, "a")? != own;
        (is_own && of(slot, "b")? == own).then_some(own)
    };
    on_node(container).filter_map(recorded).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::Mount;

    #[test]
    fn names_that_many_tasks_share_have_no_record() {
        let names = |mode, slot| {
            let mut spec = ServiceSpec { name: "db".to_owned(), mode, ..ServiceSpec::default() };
            let sources = ["pg", "slot-{{.Task.Slot}}", "{{.Service.Name}}", "on-{{.Node.Hostname}}", "{{.Task.ID}}", ""];
            spec.task.container.mounts = sources.map(|source| Mount { source: source.to_owned(), ..Mount::default() }).into();
            let service = Service::new(ServiceId(1), spec, Time(1));
            recorded_names(&service, &service.spec.task.container, slot).into_iter().collect::<Vec<_>>()
        };
        assert_eq!(names(ServiceMode::Replicated { replicas: 1 }, 2), ["db", "pg", "slot-2"]);
        assert_eq!(names(ServiceMode::Replicated { replicas: 2 }, 2), ["slot-2"]);
        assert_eq!(names(ServiceMode::Replicated { replicas: 200 }, MAX_SLOT + 1), [""; 0]);
        assert_eq!(names(ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 3 }, 0), ["db", "pg", "slot-0"]);
        assert_eq!(names(ServiceMode::Global, 0), [""; 0]);
    }
}
