//! States what each node lacks for a task that waits for one. The checks are those of the managers.

use std::sync::Arc;

use skep_plan::constraint::fits_all;
use skep_plan::{Needs, Occupants, by_reason};
use skep_types::control::{NodeTasks, NodeView, TaskView};
use skep_types::object::{Node, NodeState, Service, Task, TaskState};
use skep_types::spec::{Availability, GenericResource, PortConfig, Protocol, PublishMode, TaskSpec};

use crate::Swarm;
use crate::many::grouped;

/// If constraints exclude more nodes, these are only counted. They would hide the nodes that lack only room.
const MAX_EXCLUDED: usize = 5;

pub(crate) fn is_open(node: &Node) -> bool {
    node.state == NodeState::Ready && node.spec.availability == Availability::Active
}

/// Returns a line for each shortcoming, with the nodes that have it. `own` are the tasks of the service.
pub(crate) fn shortcomings(waits: &TaskView, service: &Service, own: &[TaskView], swarm: &Swarm<'_>) -> Vec<String> {
    let spec = waits.spec.clone().unwrap_or_else(|| Arc::new(service.spec.task.clone()));
    let needs = Needs::new(Arc::clone(&spec), host_ports(&service.ports).collect());
    // The task of a global service belongs to one node.
    let nodes = swarm.views.iter().filter(|view| is_open(&view.node) && waits.task.node.is_none_or(|own| own == view.node.id));
    let others = swarm.occupants.iter().filter(|view| view.task.service != service.id);
    let by_node = grouped(&Vec::from_iter(others.chain(own).cloned()), |task| task.node);
    let (mut shown, mut excluded): (Vec<&NodeView>, Vec<_>) =
        nodes.partition(|view| fits_all(&spec.placement.constraints, &view.node));
    if shown.is_empty() || excluded.len() <= MAX_EXCLUDED {
        shown.append(&mut excluded);
    }
    let lacks = shown.iter().map(|view| {
        let on_node = by_node.get(&Some(view.node.id)).into_iter().flatten().map(|view| &*view.task);
        let is_placed = |task: &&Task| task.status.state > TaskState::Pending && !task.status.state.is_terminal();
        let here = Tasks { sums: view.tasks, placed: on_node.filter(is_placed).collect(), waits: &waits.task };
        (view.node.name(), needs.lacks(&view.node, &here))
    });
    let others = (!excluded.is_empty()).then(|| format!("{} other nodes do not meet the constraints", excluded.len()));
    by_reason(lacks).into_iter().chain(others).map(|line| format!("    {line}")).collect()
}

/// True if a node meets the constraints of a task, and allows its program.
#[must_use]
pub fn permits(spec: &TaskSpec, node: &Node) -> bool {
    node.description.program_refusal(&spec.container).is_none() && fits_all(&spec.placement.constraints, node)
}

/// Returns the ports that are published on the nodes of the tasks.
fn host_ports(ports: &[PortConfig]) -> impl Iterator<Item = (Protocol, u16)> {
    ports.iter().filter(|port| port.mode == PublishMode::Host && port.published > 0).map(|port| (port.protocol, port.published))
}

/// Returns the next step if a service is a host program that all nodes refuse.
pub(crate) fn refused_program(service: &Service, swarm: &Swarm<'_>) -> Option<String> {
    let container = &service.spec.task.container;
    let (user, program) = container.host_program()?;
    let user = if user.is_empty() { "root" } else { user };
    swarm.nodes().all(|node| node.description.program_refusal(container).is_some()).then(|| {
        format!(
            "  no node allows host programs such as {program} for {user}: list both under host-programs in a node's daemon.json"
        )
    })
}

/// The tasks that occupy a node.
struct Tasks<'a> {
    sums: NodeTasks,
    placed: Vec<&'a Task>,
    /// The task that waits for a node.
    waits: &'a Task,
}

impl Tasks<'_> {
    fn on_port(&self, protocol: Protocol, port: u16) -> Option<&Task> {
        self.placed.iter().copied().find(|task| host_ports(&task.status.ports).any(|used| used == (protocol, port)))
    }
}

impl Occupants for Tasks<'_> {
    fn reserved(&self) -> (u64, u64) {
        (self.sums.nano_cpus, self.sums.memory)
    }

    fn generic(&self) -> impl Iterator<Item = &GenericResource> {
        self.placed.iter().flat_map(|task| &task.generic)
    }

    fn uses_port(&self, protocol: Protocol, port: u16) -> bool {
        self.on_port(protocol, port).is_some()
    }

    fn port_user(&self, protocol: Protocol, port: u16) -> String {
        self.on_port(protocol, port).map(Task::name).unwrap_or_default()
    }

    fn same_service(&self) -> u64 {
        self.placed.iter().filter(|task| task.service == self.waits.service).count() as u64
    }
}

#[cfg(test)]
mod tests {
    use skep_types::Time;
    use skep_types::spec::Mount;

    use super::*;
    use crate::testing::{labels, node_with, service, swarm, task, views};

    fn node(name: &str, gib: u64, all: &[(&str, &str)]) -> NodeView {
        node_with(name, |node| {
            node.spec.labels = labels(all);
            let host = &mut node.description;
            (host.os, host.architecture, host.nano_cpus, host.memory) =
                ("linux".into(), "x86_64".into(), 2_000_000_000, gib << 30);
        })
    }

    fn lines(service: &Service, nodes: &[NodeView], occupants: &[TaskView]) -> Vec<String> {
        let own = views(service, &[task(service, 1, "", TaskState::Pending)]);
        let mut swarm = swarm(nodes, Time(1));
        swarm.occupants = occupants;
        shortcomings(&own[0], service, &own, &swarm)
    }

    #[test]
    fn nodes_are_named_with_what_they_lack() {
        let mut nodes = [node("a", 4, &[]), node("b", 4, &[("disk", "hdd")]), node("c", 4, &[("disk", "ssd")])];
        nodes[2].tasks.memory = 3 << 30;
        let mut web = service("web", 1);
        web.spec.task.resources.reserve_memory = 3 << 30;
        web.spec.task.placement.constraints = vec!["node.labels.disk == ssd".to_owned()];
        let expected = [
            "    a: does not meet node.labels.disk == ssd: not set",
            "    b: does not meet node.labels.disk == ssd: it is hdd",
            "    c: needs 3 GiB of memory, 1 GiB of 4 GiB not reserved",
        ];
        assert_eq!(lines(&web, &nodes, &[]), expected);

        let many: Vec<_> = (0..20).map(|i| node(&format!("a{i}"), 4, &[("disk", &i.to_string())])).chain(nodes).collect();
        assert_eq!(lines(&web, &many, &[]), [expected[2], "    22 other nodes do not meet the constraints"]);
    }

    #[test]
    fn many_nodes_are_summarized() {
        let nodes: Vec<_> = (0..9).map(|i| node(&format!("n{i}"), 1, &[])).collect();
        let mut web = service("web", 1);
        web.spec.task.resources.reserve_nano_cpus = 2_500_000_000;
        assert_eq!(lines(&web, &nodes, &[]), ["    n0, n1, n2, n3, n4 and 4 more: needs 2.5 CPUs, 2 of 2 not reserved"]);
    }

    #[test]
    fn ports_platforms_and_drivers_are_compared() {
        let (protocol, mode) = (Protocol::Tcp, PublishMode::Host);
        let ports = vec![PortConfig { name: String::new(), protocol, target: 80, published: 80, mode, host_ip: None }];
        let proxy = service("proxy", 1);
        let mut other = task(&proxy, 1, "a", TaskState::Running);
        other.status.ports.clone_from(&ports);
        let mut web = Service { ports, ..service("web", 1) };
        web.spec.task.placement.platforms = vec![("linux".to_owned(), "arm64".to_owned())];
        web.spec.task.placement.max_replicas = 1;
        web.spec.task.container.mounts = vec![Mount { volume_driver: Some("nfs".to_owned()), ..Mount::default() }];
        let expected =
            "    a: has no volume driver nfs; the image does not support linux/amd64; port 80/tcp is used by proxy.1";
        assert_eq!(lines(&web, &[node("a", 1, &[])], &views(&proxy, &[other])), [expected]);
    }
}
