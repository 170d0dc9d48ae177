//! The objects of the swarm that an explanation refers to.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use skep_plan::status::{DataStatus, ServiceStatus};
use skep_types::control::{NodeView, TaskView};
use skep_types::object::{Node, Service};
use skep_types::volume_record::VolumeRecord;
use skep_types::{NodeId, Time};

/// The objects of the swarm that an explanation refers to.
#[derive(Debug, Clone)]
pub struct Swarm<'a> {
    pub(crate) views: &'a [NodeView],
    by_id: BTreeMap<NodeId, &'a Node>,
    pub(crate) data: &'a DataStatus,
    pub(crate) now: Time,
    /// The tasks of other services that hold ports or generic resources of nodes. Needed only if a task waits for a node.
    pub occupants: &'a [TaskView],
    /// The records of volumes whose holders were removed.
    pub lost_volumes: &'a [VolumeRecord],
}

impl<'a> Swarm<'a> {
    /// Returns a swarm without occupants and lost volumes.
    #[must_use]
    pub fn new(nodes: &'a [NodeView], data: &'a DataStatus, now: Time) -> Self {
        let by_id = nodes.iter().map(|view| (view.node.id, &*view.node)).collect();
        Self { views: nodes, by_id, data, now, occupants: &[], lost_volumes: &[] }
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = &'a Node> + Clone + use<'a> {
        self.views.iter().map(|view| &*view.node)
    }

    pub(crate) fn node(&self, id: NodeId) -> Option<&'a Node> {
        self.by_id.get(&id).copied()
    }

    /// Returns the name of a node, or its ID if it was removed. Empty for no node.
    pub(crate) fn name(&self, id: impl Into<Option<NodeId>>) -> String {
        let name = |id: NodeId| self.node(id).map_or_else(|| id.to_string(), |node| node.name().to_owned());
        id.into().map(name).unwrap_or_default()
    }

    /// Returns the managers' status of a service's data.
    pub(crate) fn status(&self, service: &Service) -> &'a ServiceStatus {
        static WITHOUT_DATA: LazyLock<ServiceStatus> = LazyLock::new(ServiceStatus::default);
        self.data.services.get(&service.id).unwrap_or(&WITHOUT_DATA)
    }
}
