//! Opens the ports on loopback addresses on one node, and forwards them through the routing mesh. Their services then need no tie.

use std::net::IpAddr;

use skep_options::volume::has_many_tasks;
use skep_state::ServiceTag;
use skep_types::NodeId;
use skep_types::spec::{EndpointMode, PortConfig, PublishMode, ServiceSpec};
use skep_types::stack::LOOPBACK_LABEL;
use skep_types::stack_plan::{PlacementCause, StackService};

use super::directories::needs_protection;
use super::host::{has_constraints, needs_host};
use super::{NodeFinder, names_node};
use crate::protection::has_previous_manager;

/// True for a port on a loopback address of the task's node.
pub(super) fn is_local(port: &PortConfig) -> bool {
    port.mode == PublishMode::Host && port.host_ip.is_some_and(|address| address.is_loopback())
}

fn has_local_port(spec: &ServiceSpec) -> bool {
    spec.endpoint.ports.iter().any(is_local)
}

impl NodeFinder<'_> {
    /// Forwards the ports that permit it. They stay on the node that has them, and new ones join the other users of a host.
    pub(super) fn forward_loopback(&mut self, services: &mut [StackService]) {
        // A manager of the previous release would open them on all nodes.
        if self.store.ingress().is_none() || has_previous_manager(self.store) {
            return;
        }
        let (forwarded, others): (Vec<_>, Vec<_>) = services.iter().partition(|one| self.can_forward(&one.spec, services));
        let placed: Vec<_> = others.into_iter().filter(|one| needs_host(&one.spec) && has_constraints(one)).collect();
        let chosen = if placed.is_empty() { None } else { self.choose(&placed) };
        let common = services.iter().find_map(|one| self.deployed_host(&one.spec)).or(chosen).unwrap_or(self.facts.manager);
        let names: Vec<String> = forwarded.into_iter().map(|one| one.spec.name.clone()).collect();
        for StackService { spec, .. } in services.iter_mut().filter(|one| names.contains(&one.spec.name)) {
            let node = self.deployed_host(spec).unwrap_or(common);
            spec.endpoint.ports.iter_mut().filter(|port| is_local(port)).for_each(|port| port.mode = PublishMode::Ingress);
            spec.labels.insert(LOOPBACK_LABEL.to_owned(), node.to_string());
            self.plan.placements.push((spec.name.clone(), PlacementCause::Loopback(self.hostname(node))));
        }
    }

    fn can_forward(&self, spec: &ServiceSpec, services: &[StackService]) -> bool {
        if !has_local_port(spec) || spec.mode.is_global() || names_node(spec) || spec.endpoint.mode == EndpointMode::Dnsrr {
            return false;
        }
        // The change replaces the tasks, and several of them may have clients on each of their nodes.
        let old = self.store.service_by_name(&spec.name).filter(|old| has_local_port(&old.spec));
        if old.is_some_and(|old| has_many_tasks(&old.spec) || !needs_protection(self.store, [spec].into_iter())) {
            return false;
        }
        // The routing mesh has each number once, and cannot be limited to an IPv6 address.
        let is_unique = |port: &PortConfig| {
            let planned = services.iter().flat_map(|one| &one.spec.endpoint.ports);
            let mut deployed = self.store.services_with(ServiceTag::Port(port.protocol, port.published));
            planned.filter(|other| (other.protocol, other.published) == (port.protocol, port.published)).count() == 1
                && deployed.all(|other| other.spec.name == spec.name)
        };
        let mut ports = spec.endpoint.ports.iter().filter(|port| is_local(port));
        ports.all(|port| matches!(port.host_ip, Some(IpAddr::V4(_))) && (port.published == 0 || is_unique(port)))
    }

    /// Returns the node through which a deployed service communicates, unless that has left the swarm.
    fn deployed_host(&self, spec: &ServiceSpec) -> Option<NodeId> {
        let old = self.store.service_by_name(&spec.name)?;
        let node = match old.spec.loopback_node() {
            Some(node) => node,
            None if has_local_port(&old.spec) || needs_host(&old.spec) => {
                old.spec.task.placement.tie().or_else(|| self.running_on(old).pop())?
            }
            None => return None,
        };
        self.store.node(node).map(|node| node.id)
    }
}
