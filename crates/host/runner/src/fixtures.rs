//! Assignments for tests.

use skep_types::control::{AssignedNetwork, Assignment};
use skep_types::spec::{ContainerSpec, PortConfig, Protocol, PublishMode, TaskSpec};
use skep_types::task::Task;
use skep_types::{Ipv4Net, NetworkId, NodeId, ServiceId, TaskId};

/// Returns task `number` of the service `web` on node 5, without networks and ports.
pub(crate) fn assignment(number: u128) -> Assignment {
    let mut task = Task::new(TaskId(number), ServiceId(1), "web");
    (task.slot, task.node) = (2, Some(NodeId(5)));
    let container = ContainerSpec { image: "nginx".to_owned(), ..ContainerSpec::default() };
    let spec = TaskSpec { container, ..TaskSpec::default() };
    let (ports, networks, each_host, service_labels) = Default::default();
    Assignment {
        task,
        spec,
        ports,
        networks,
        each_host,
        service_labels,
        trial: None,
        probe: None,
        has_run: false,
        is_server: false,
        has_journal: false,
    }
}

/// Returns an overlay network on which the task has the address 10.0.1.7.
pub(crate) fn network(id: NetworkId, ingress: bool) -> AssignedNetwork {
    let addr = Ipv4Net::new([10, 0, 1, 7].into(), 24);
    AssignedNetwork { id, name: "front".to_owned(), addr, ingress, internal: false, aliases: vec!["www".to_owned()] }
}

/// Returns a published TCP port.
pub(crate) fn port(target: u16, published: u16, mode: PublishMode) -> PortConfig {
    PortConfig { name: String::new(), protocol: Protocol::Tcp, target, published, mode, host_ip: None }
}
