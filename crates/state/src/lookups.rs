//! Finds nodes and services by their properties, and counts tasks, without a loop over a table.

use std::net::Ipv4Addr;
use std::sync::Arc;

use skep_options::hosts::traefik;
use skep_types::history::STACK_LABEL;
use skep_types::object::{Node, Service, Task, TaskState};
use skep_types::spec::{Availability, Protocol, Role};
use skep_types::wireguard::PublicKey;
use skep_types::{NetworkId, NodeId, ServiceId};

use crate::Store;

/// A property by which nodes are found.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeTag {
    /// The node is a manager, or is being promoted or demoted.
    Manager,
    /// Its address.
    Address(Ipv4Addr),
    /// Its host name or the name in its spec, in lower case.
    Name(String),
    /// Its key for encrypted networks.
    Key(PublicKey),
    /// The object format of its release. A node that is still joining has none.
    Format(u32),
    /// It has to renew its certificate.
    Renewing,
    /// Its availability is `drain`.
    Drained,
    /// It reports a part in a standby.
    Standbys,
}

impl NodeTag {
    pub(crate) fn of(node: &Node) -> impl Iterator<Item = Self> {
        let host = &node.description;
        let is_manager = node.role != Role::Worker || node.spec.role != Role::Worker || node.manager.is_some();
        let tags = [
            is_manager.then_some(Self::Manager),
            node.addr.map(Self::Address),
            Some(Self::Name(host.hostname.to_lowercase())),
            node.spec.name.as_ref().map(|name| Self::Name(name.to_lowercase())),
            host.wireguard.map(Self::Key),
            (!host.engine_version.is_empty()).then_some(Self::Format(host.form)),
            node.renew.then_some(Self::Renewing),
            (node.spec.availability == Availability::Drain).then_some(Self::Drained),
            host.has_standbys.then_some(Self::Standbys),
        ];
        tags.into_iter().flatten()
    }
}

/// A property by which services are found.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ServiceTag {
    /// The service has a task on each node.
    Global,
    /// It is a job that runs after other jobs.
    Follower,
    /// Its tasks move to nodes that have fewer of them.
    Rebalanced,
    /// Its volumes move to another node.
    Moving,
    /// It has or needs standbys.
    Standbys,
    /// It has scheduled backups.
    Backups,
    /// Its number of tasks follows the load.
    Scaled,
    /// It belongs to a preview.
    Expiring,
    /// It has labels of Traefik, or had them in its previous spec.
    Traefik,
    /// The name of its stack.
    Stack(String),
    /// The digest by which it refers to its image.
    Digest(String),
    /// A port that it publishes, in either mode.
    Port(Protocol, u16),
    /// A network that its spec names, or on which it has a virtual address.
    Network(NetworkId),
}

impl ServiceTag {
    pub(crate) fn of(service: &Service) -> impl Iterator<Item = Self> {
        let (spec, labels) = (&service.spec, &service.spec.labels);
        let mut specs = std::iter::once(spec).chain(service.previous_spec.as_deref());
        let tags = [
            spec.mode.is_global().then_some(Self::Global),
            skep_options::follows_jobs(labels).then_some(Self::Follower),
            (skep_options::rebalances(labels) || service.rebalance.is_some()).then_some(Self::Rebalanced),
            service.volume_move.as_ref().is_some_and(|volumes| !volumes.is_confirmed).then_some(Self::Moving),
            (skep_options::standby::is_requested(labels) || !service.standbys.is_empty()).then_some(Self::Standbys),
            service.backup.is_some().then_some(Self::Backups),
            service.scale.is_some().then_some(Self::Scaled),
            labels.contains_key(skep_options::EXPIRES).then_some(Self::Expiring),
            specs.any(|spec| traefik::has_labels(&spec.labels)).then_some(Self::Traefik),
            labels.get(STACK_LABEL).filter(|name| !name.is_empty()).cloned().map(Self::Stack),
            spec.task.container.image.split_once('@').map(|(_, digest)| Self::Digest(digest.to_owned())),
        ];
        let ports = service.ports.iter().map(|port| Self::Port(port.protocol, port.published));
        let networks =
            spec.task.networks.iter().map(|network| network.target).chain(service.vips.iter().map(|vip| vip.network));
        tags.into_iter().flatten().chain(ports).chain(networks.map(Self::Network))
    }
}

/// The properties by which tasks are counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TaskClass {
    /// The service, which may have been removed.
    pub service: ServiceId,
    /// The run of a job.
    pub iteration: Option<u64>,
    /// The observed state.
    pub state: TaskState,
    /// True if the tasks should be running.
    pub is_desired: bool,
}

impl TaskClass {
    pub(crate) fn of(task: &Task) -> Self {
        Self { service: task.service, iteration: task.iteration, state: task.status.state, is_desired: task.is_desired() }
    }
}

impl Store {
    /// The nodes with a property, ordered by id.
    pub fn nodes_with(&self, tag: NodeTag) -> impl Iterator<Item = &Arc<Node>> {
        let range = (tag.clone(), NodeId(0))..=(tag, NodeId(u128::MAX));
        self.index.node_tags.range(range).filter_map(|(_, id)| self.nodes.get(id))
    }

    /// The nodes with [`NodeTag::Manager`].
    pub fn managers(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes_with(NodeTag::Manager)
    }

    /// The nodes whose release has an earlier object format, oldest first.
    pub fn nodes_before(&self, format: u32) -> impl Iterator<Item = &Arc<Node>> {
        let range = (NodeTag::Format(0), NodeId(0))..(NodeTag::Format(format), NodeId(0));
        self.index.node_tags.range(range).filter_map(|(_, id)| self.nodes.get(id))
    }

    /// The services with a property, ordered by id.
    pub fn services_with(&self, tag: ServiceTag) -> impl Iterator<Item = &Arc<Service>> {
        let range = (tag.clone(), ServiceId(0))..=(tag, ServiceId(u128::MAX));
        self.index.service_tags.range(range).filter_map(|(_, id)| self.services.get(id))
    }

    /// The number of tasks in each class that has any, ordered by service.
    pub fn task_counts(&self) -> impl Iterator<Item = (TaskClass, u64)> {
        self.index.task_counts.iter().map(|(class, count)| (*class, *count))
    }

    /// Like [`Store::task_counts`], for one service.
    pub fn task_counts_of(&self, service: ServiceId) -> impl Iterator<Item = (TaskClass, u64)> {
        let counts = self.index.task_counts.range(TaskClass { service, ..TaskClass::default() }..);
        counts.map(|(class, count)| (*class, *count)).take_while(move |(class, _)| class.service == service)
    }
}
