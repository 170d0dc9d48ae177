//! The scheduler's filters, and the tasks that are placed together. Order and texts of the filters are Docker's.

use std::collections::BTreeMap;
use std::sync::Arc;

use skep_state::Store;
use skep_types::object::{Node, Task};
use skep_types::spec::{GenericResource, Labels, PortConfig, Protocol, PublishMode};
use skep_types::{NodeId, ServiceId};

use super::beside;
use super::needs::{Needs, Occupants};
use crate::constraint::{admits, preselect};

/// Beginning of the message of a task that all nodes have rejected.
pub(super) const NO_NODE: &str = "no suitable node";

/// The scheduler's filters, in Docker's order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Filter {
    Ready,
    Resource,
    Plugin,
    HostProgram,
    Device,
    Constraint,
    Platform,
    HostPort,
    MaxReplicas,
    Members,
}

impl Filter {
    pub(super) fn explain(self, n: usize) -> String {
        let nodes = if n == 1 { "1 node".to_owned() } else { format!("{n} nodes") };
        match self {
            Self::Ready => format!("{nodes} not available for new tasks"),
            Self::Resource => format!("insufficient resources on {nodes}"),
            Self::Plugin => format!("missing plugin on {nodes}"),
            Self::HostProgram => format!("host program not allowed on {nodes}"),
            Self::Device => format!("missing device on {nodes}"),
            Self::Members => format!("the other services of its group do not fit on {nodes}"),
            Self::Constraint => format!("scheduling constraints not satisfied on {nodes}"),
            Self::Platform => format!("unsupported platform on {nodes}"),
            Self::HostPort => format!("host-mode port already in use on {nodes}"),
            Self::MaxReplicas => "max replicas per node limit exceed".to_owned(),
        }
    }
}

/// Builds the message for a task that found no node from the number of nodes that each filter rejected.
pub(super) fn explanation(refused: &BTreeMap<Filter, usize>) -> String {
    if refused.is_empty() {
        return NO_NODE.into();
    }
    let mut all: Vec<_> = refused.iter().collect();
    all.sort_by_key(|(f, n)| (std::cmp::Reverse(**n), **f));
    let texts: Vec<_> = all.into_iter().map(|(f, n)| f.explain(*n)).collect();
    format!("{NO_NODE} ({})", texts.join("; "))
}

/// The tasks of one service revision, with their common requirements.
pub(super) struct Group {
    pub(super) service: ServiceId,
    pub(super) revision: u64,
    pub(super) needs: Needs,
    /// The services that need room beside each of these tasks.
    pub(super) members: Vec<Group>,
    preferences: Vec<Preference>,
}

/// A label over whose values the tasks are spread.
enum Preference {
    Node(String),
    Engine(String),
}

impl Group {
    /// Returns `None` if the revision no longer exists.
    pub(super) fn of(store: &Store, service: ServiceId, revision: u64) -> Option<Self> {
        let ports = store.unplaced_of(service, revision).next().map(|t| t.host_ports.clone()).unwrap_or_default();
        Self::with_ports(store, service, revision, &ports)
    }

    /// Returns the group of tasks with these ports in host mode. `None` if the revision no longer exists.
    pub(super) fn with_ports(store: &Store, service: ServiceId, revision: u64, ports: &[PortConfig]) -> Option<Self> {
        let mut group = Self::alone(store, service, revision, ports)?;
        if let Some(main) = store.service(service).filter(|main| !main.spec.mode.is_global()) {
            let members = store.members(&main.spec.name).filter(|member| !member.spec.mode.is_job());
            group.members =
                members.filter_map(|member| Self::alone(store, member.id, member.revision, &member.ports)).collect();
        }
        Some(group)
    }

    /// The same without the members of its service.
    pub(super) fn alone(store: &Store, service: ServiceId, revision: u64, ports: &[PortConfig]) -> Option<Self> {
        let spec = store.revision(service, revision)?.clone();
        let host_ports = ports.iter().filter(|placement| placement.mode == PublishMode::Host && placement.published != 0);
        let preferences = spec.placement.preferences.iter().filter_map(|s| {
            // Other spread descriptors are ignored, as in Docker.
            let node = s.strip_prefix("node.labels.").map(|k| Preference::Node(k.to_owned()));
            node.or_else(|| s.strip_prefix("engine.labels.").map(|k| Preference::Engine(k.to_owned())))
        });
        let preferences = preferences.collect();
        let needs = Needs::new(spec, host_ports.map(|placement| (placement.protocol, placement.published)).collect());
        Some(Self { service, revision, needs, members: Vec::new(), preferences })
    }

    pub(super) fn with_members(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(&self.members)
    }

    pub(super) fn meets_constraints(&self, node: &Node) -> bool {
        self.with_members().all(|one| admits(&one.needs.spec, node))
    }

    /// Returns at least the nodes that meet the constraints.
    pub(super) fn preselect<'a>(&self, store: &'a Store) -> impl Iterator<Item = &'a Arc<Node>> + use<'a> {
        preselect(store, &self.needs.spec)
    }

    pub(super) fn has_preferences(&self) -> bool {
        !self.preferences.is_empty()
    }

    /// Returns the values of the node's labels that tasks are spread over. A missing label counts as an empty value.
    pub(super) fn branch<'a>(&self, n: &'a Node) -> Vec<&'a str> {
        let value = |l: &'a Labels, k: &str| l.get(k).map_or("", String::as_str);
        let of = |p: &Preference| match p {
            Preference::Node(k) => value(&n.spec.labels, k),
            Preference::Engine(k) => value(&n.description.engine_labels, k),
        };
        self.preferences.iter().map(of).collect()
    }

    /// Returns the first filter that rejects a node. The caller has checked that the node accepts tasks.
    pub(super) fn first_failing(&self, store: &Store, node: &Node) -> Option<Filter> {
        let own = self.needs.first_failing(node, &self.occupants(store, node));
        own.or_else(|| (!beside::lacks(store, self, node).is_empty()).then_some(Filter::Members))
    }

    /// Returns the generic resources that a task of this group gets on a node.
    pub(super) fn claim(&self, store: &Store, node: &Node) -> Vec<GenericResource> {
        self.needs.claim(node, &self.occupants(store, node))
    }

    /// Returns everything that prevents a node from running a task of this group.
    pub(super) fn lacks(&self, store: &Store, node: &Node) -> Vec<String> {
        [self.needs.lacks(node, &self.occupants(store, node)), beside::lacks(store, self, node)].concat()
    }

    pub(super) fn occupants<'a>(&self, store: &'a Store, node: &Node) -> Stored<'a> {
        Stored { store, node: node.id, service: self.service }
    }
}

/// The tasks on a node according to the tables.
pub(super) struct Stored<'a> {
    store: &'a Store,
    node: NodeId,
    service: ServiceId,
}

impl Occupants for Stored<'_> {
    fn reserved(&self) -> (u64, u64) {
        let load = self.store.load(self.node);
        (load.nano_cpus, load.memory)
    }

    fn generic(&self) -> impl Iterator<Item = &GenericResource> {
        self.store.tasks_of_node(self.node).filter(|t| !t.status.state.is_terminal()).flat_map(|t| &t.generic)
    }

    fn uses_port(&self, protocol: Protocol, port: u16) -> bool {
        self.store.host_port_user(self.node, protocol, port).is_some()
    }

    fn port_user(&self, protocol: Protocol, port: u16) -> String {
        let task = self.store.host_port_user(self.node, protocol, port).and_then(|id| self.store.task(id));
        let name = |task: &Arc<Task>| {
            let service = self.store.service(task.service).map_or_else(|| task.service.to_string(), |s| s.spec.name.clone());
            if task.slot == 0 { format!("{service}.{}", self.node) } else { format!("{service}.{}", task.slot) }
        };
        task.map(name).unwrap_or_default()
    }

    fn same_service(&self) -> u64 {
        self.store.live_on(self.service, self.node).into()
    }
}
