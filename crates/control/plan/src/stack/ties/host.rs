//! Keeps the services on one node that communicate through their host: its loopback addresses, its network or its sockets.

use std::net::IpAddr;
use std::path::Path;

use skep_options::GROUP;
use skep_options::standby::COPIES;
use skep_options::volume::has_many_tasks;
use skep_state::NodeTag;
use skep_types::NodeId;
use skep_types::path::{is_engine_socket, is_runtime, is_socket};
use skep_types::spec::{MountKind, PortConfig, Role, ServiceSpec};
use skep_types::stack_plan::{Notice, PlacementCause, StackService};

use super::loopback::is_local;
use super::users::{companions, local_volumes};
use super::{NodeFinder, add_tie, keys};
use crate::constraint::admits;
use crate::stack::defaults::uses_host_network;
use crate::volume::is_held;

/// The constraint for users of the engine's socket.
const ON_MANAGERS: &str = "node.role==manager";

/// Names the way in which a service communicates through its host, unless the files have prepared it for several.
pub(crate) fn host_need(spec: &ServiceSpec) -> Option<String> {
    let named = |port: &PortConfig| Some(format!("the port {}:{}", port.host_ip?, port.published));
    let is_shared = |path: &&Path| (is_runtime(path) || is_socket(path)) && !is_engine_socket(path);
    let need = uses_host_network(spec)
        .then(|| "the network".to_owned())
        .or_else(|| spec.endpoint.ports.iter().filter(|port| is_local(port)).find_map(named))
        .or_else(|| bound_paths(spec).find(is_shared).map(|path| path.display().to_string()));
    need.filter(|_need| !is_for_swarm(spec))
}

pub(super) fn needs_host(spec: &ServiceSpec) -> bool {
    host_need(spec).is_some()
}

fn bound_paths(spec: &ServiceSpec) -> impl Iterator<Item = &Path> {
    spec.task.container.mounts.iter().filter(|mount| mount.kind == MountKind::Bind).map(|mount| Path::new(&mount.source))
}

pub(super) fn uses_engine(spec: &ServiceSpec) -> bool {
    bound_paths(spec).any(is_engine_socket)
}

/// True if the files have settings that only make sense with several nodes.
fn is_for_swarm(spec: &ServiceSpec) -> bool {
    spec.mode.is_global()
        || has_many_tasks(spec)
        || spec.labels.contains_key(COPIES)
        || spec.task.resources.reserve_nano_cpus > 0
}

pub(super) fn has_constraints(service: &&StackService) -> bool {
    !service.spec.task.placement.constraints.is_empty()
}

impl NodeFinder<'_> {
    /// Ties a service to the node on whose address it publishes a port. On another one, the port would not answer.
    pub(super) fn follow_addresses(&mut self, services: &mut [StackService]) {
        for service in services.iter_mut().filter(|service| !service.spec.mode.is_global() && !has_many_tasks(&service.spec)) {
            let owner = |port: &PortConfig| match port.host_ip? {
                IpAddr::V4(address) if !address.is_loopback() => self.store.nodes_with(NodeTag::Address(address)).next(),
                _ => None,
            };
            if let Some(node) = service.spec.endpoint.ports.iter().find_map(owner)
                && admits(&service.spec.task, node)
                && add_tie(&mut service.spec, node.id)
            {
                self.plan.placements.push((service.spec.name.clone(), PlacementCause::Host(node.description.hostname.clone())));
            }
        }
    }

    pub(super) fn share_host(&mut self, services: &mut [StackService]) {
        let members: Vec<&StackService> = services.iter().filter(|service| needs_host(&service.spec)).collect();
        let runs_untied = |service: &&StackService| {
            let old = self.store.service_by_name(&service.spec.name);
            old.is_some_and(|old| needs_host(&old.spec) && old.spec.task.placement.tie().is_none())
        };
        if members.iter().all(has_constraints) || members.iter().all(runs_untied) {
            return;
        }
        let with_ports = services.iter().find_map(|service| service.spec.loopback_node());
        let Some(node) = self.host_of(&members, with_ports) else {
            return self.plan.notices.push((members[0].spec.name.clone(), Notice::NoCommonHost(keys(&members))));
        };
        let is_free = !members.iter().any(has_constraints);
        for spec in services.iter_mut().map(|service| &mut service.spec).filter(|spec| needs_host(spec)) {
            // After a takeover by the standby of one service, another tie would move files back.
            let node = self.tie_of_files(spec).filter(|_own| is_free).unwrap_or(node);
            if add_tie(spec, node) {
                let cause = PlacementCause::Host(self.hostname(node));
                self.plan.placements.push((spec.name.clone(), cause));
            }
        }
    }

    /// Keeps the users of the engine's socket on managers, unless they or their volumes belong to a worker. Each node has that socket,
    /// but only a manager's shows the swarm.
    pub(super) fn prefer_managers(&mut self, services: &mut [StackService]) {
        let is_worker = |node: NodeId| self.store.node(node).is_some_and(|node| node.role != Role::Manager);
        let belongs = |service: &StackService| {
            let all = companions(services, service);
            let running = self.store.service_by_name(&service.spec.name).map(|old| self.running_on(old)).unwrap_or_default();
            let volumes = all.iter().flat_map(|one| local_volumes(&one.spec));
            let mut nodes = volumes.flat_map(|name| self.volume_nodes(name)).chain(running);
            !nodes.any(is_worker) && self.store.managers().any(|node| self.fits(&all, node.id))
        };
        let is_free = |service: &&StackService| {
            !has_constraints(service) && !is_for_swarm(&service.spec) && !service.spec.labels.contains_key(GROUP)
        };
        let had_constraint = |service: &StackService| {
            let old = self.store.service_by_name(&service.spec.name);
            old.is_some_and(|old| old.spec.task.placement.constraints == [ON_MANAGERS])
        };
        let users = services.iter().filter(|service| uses_engine(&service.spec)).filter(is_free);
        let names: Vec<String> = users
            .filter(|service| had_constraint(service) || belongs(service))
            .map(|service| service.spec.name.clone())
            .collect();
        for service in services.iter_mut().filter(|service| names.contains(&service.spec.name)) {
            service.spec.task.placement.constraints.push(ON_MANAGERS.to_owned());
            self.plan.placements.push((service.spec.name.clone(), PlacementCause::Managers));
        }
    }

    /// Returns the node to which a deployed service is tied, if that holds a volume of it.
    fn tie_of_files(&self, spec: &ServiceSpec) -> Option<NodeId> {
        let node = self.store.service_by_name(&spec.name)?.spec.task.placement.tie()?;
        local_volumes(spec).any(|name| is_held(self.store, name, node)).then_some(node)
    }

    /// Prefers the node that the services have, then that with the stack's ports on loopback, then that of their volumes, then the manager.
    fn host_of(&self, members: &[&StackService], with_ports: Option<NodeId>) -> Option<NodeId> {
        let any_tie = || members.iter().find_map(|one| self.store.service_by_name(&one.spec.name)?.spec.task.placement.tie());
        let tie = members.iter().find_map(|one| self.tie_of_files(&one.spec)).or_else(any_tie);
        let is_away = tie.and_then(|node| self.store.node(node)).is_some_and(|node| !node.accepts_tasks());
        if is_away && !members.iter().any(has_constraints) {
            return tie;
        }
        let volumes = members.iter().flat_map(|service| local_volumes(&service.spec));
        let mut candidates = tie
            .into_iter()
            .chain(with_ports)
            .chain(volumes.flat_map(|name| self.volume_nodes(name)))
            .chain([self.facts.manager]);
        candidates.find(|node| self.fits(members, *node)).or_else(|| self.choose(members))
    }
}
