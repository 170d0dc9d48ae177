//! Finds nodes and services by their properties, and counts tasks, without a loop over a table.

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::sync::Arc;

use skep_options::hosts::{self, traefik};
use skep_types::file::StoredFile;
use skep_types::history::STACK_LABEL;
use skep_types::object::{Network, Node, Service, Task, TaskState};
use skep_types::spec::{Availability, Protocol, Role};
use skep_types::wireguard::PublicKey;
use skep_types::{FileId, NetworkId, NodeId, ServiceId};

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
    /// The key of a label of the node or of its engine, and the value in lower case.
    Label(String, String),
    /// Its key for encrypted networks.
    Key(PublicKey),
    /// The key of its host.
    Host(skep_types::underlay::HostKey),
    /// Most of its peers do not reach it.
    CutOff,
    /// Its disk is full, or fails.
    Unwritable,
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
            host.host_key.map(Self::Host),
            node.underlay.is_cut_off.then_some(Self::CutOff),
            (!host.disk().is_writable()).then_some(Self::Unwritable),
            node.renew.then_some(Self::Renewing),
            (node.spec.availability == Availability::Drain).then_some(Self::Drained),
            host.has_standbys.then_some(Self::Standbys),
        ];
        let labels = node.spec.labels.iter().chain(&host.engine_labels);
        tags.into_iter().flatten().chain(labels.map(|(key, value)| Self::Label(key.clone(), value.to_lowercase())))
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
    /// It requests standbys.
    Standbys,
    /// It has scheduled backups.
    Backups,
    /// Its number of tasks follows the load.
    Scaled,
    /// It belongs to a preview.
    Expiring,
    /// It reads files of one node on any node.
    CopiedFiles,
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
    /// A secret or config that its containers get.
    File(FileId),
    /// The name of a secret or config in its labels, or in those of its previous spec.
    FileName(String),
}

impl ServiceTag {
    pub(crate) fn of(service: &Service) -> impl Iterator<Item = Self> {
        let (spec, labels) = (&service.spec, &service.spec.labels);
        let specs = std::iter::once(spec).chain(service.previous_spec.as_deref());
        let tags = [
            spec.mode.is_global().then_some(Self::Global),
            spec.task.container.copied_files().next().map(|_file| Self::CopiedFiles),
            skep_options::follows_jobs(labels).then_some(Self::Follower),
            (skep_options::rebalances(labels) || service.rebalance.is_some()).then_some(Self::Rebalanced),
            skep_options::standby::is_wanted(service).then_some(Self::Standbys),
            service.backup.is_some().then_some(Self::Backups),
            service.scale.is_some().then_some(Self::Scaled),
            labels.contains_key(skep_options::EXPIRES).then_some(Self::Expiring),
            specs.clone().any(|spec| traefik::has_labels(&spec.labels)).then_some(Self::Traefik),
            labels.get(STACK_LABEL).filter(|name| !name.is_empty()).cloned().map(Self::Stack),
            spec.task.container.image.split_once('@').map(|(_, digest)| Self::Digest(digest.to_owned())),
        ];
        let ports = service.ports.iter().map(|port| Self::Port(port.protocol, port.published));
        let networks =
            spec.task.networks.iter().map(|network| network.target).chain(service.vips.iter().map(|vip| vip.network));
        let files = spec.task.container.files.iter().map(|file| Self::File(file.id));
        let names = specs.flat_map(hosts::used_files).map(|(_, name)| name).chain(skep_options::backup::used_secret(service));
        let files = files.chain(names.map(|name| Self::FileName(name.to_owned())));
        tags.into_iter().flatten().chain(ports).chain(networks.map(Self::Network)).chain(files)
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

    /// The services with a property, ordered by id.
    pub fn services_with(&self, tag: ServiceTag) -> impl Iterator<Item = &Arc<Service>> {
        let range = (tag.clone(), ServiceId(0))..=(tag, ServiceId(u128::MAX));
        self.index.service_tags.range(range).filter_map(|(_, id)| self.services.get(id))
    }

    /// The services that may need a secret or config. A service can appear twice.
    pub fn services_naming(&self, file: &StoredFile) -> impl Iterator<Item = &Arc<Service>> {
        self.services_with(ServiceTag::File(file.id)).chain(self.services_with(ServiceTag::FileName(file.spec.name.clone())))
    }

    /// The nodes with ids in a range.
    pub fn nodes_in(&self, ids: RangeInclusive<u128>) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes.range(NodeId(*ids.start())..=NodeId(*ids.end())).map(|(_, node)| node)
    }

    /// The services with ids in a range.
    pub fn services_in(&self, ids: RangeInclusive<u128>) -> impl Iterator<Item = &Arc<Service>> {
        self.services.range(ServiceId(*ids.start())..=ServiceId(*ids.end())).map(|(_, service)| service)
    }

    /// The networks with ids in a range.
    pub fn networks_in(&self, ids: RangeInclusive<u128>) -> impl Iterator<Item = &Arc<Network>> {
        self.networks.range(NetworkId(*ids.start())..=NetworkId(*ids.end())).map(|(_, network)| network)
    }

    /// The secrets and configs with ids in a range.
    pub fn files_in(&self, ids: RangeInclusive<u128>) -> impl Iterator<Item = &Arc<StoredFile>> {
        self.files.range(FileId(*ids.start())..=FileId(*ids.end())).map(|(_, file)| file)
    }

    /// The tasks with ids in a range. Compares all ids, because tasks have another order, and a further index would slow down each start.
    pub fn tasks_in(&self, ids: RangeInclusive<u128>) -> impl Iterator<Item = &Arc<Task>> {
        // The braces copy the field, which is not aligned.
        self.tasks.iter().filter(move |(id, _)| ids.contains(&{ id.0 })).map(|(_, task)| task)
    }

    /// The removed services that still have tasks.
    pub fn removed_services(&self) -> impl Iterator<Item = ServiceId> {
        self.services_with_tasks(ServiceId(0), usize::MAX).into_iter().filter(|id| self.service(*id).is_none())
    }

    /// The number of tasks on a node that run, and should do so. Tasks of jobs do not count.
    #[must_use]
    pub fn running_on(&self, node: NodeId) -> u64 {
        self.index.running.get(&node).copied().unwrap_or(0)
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
