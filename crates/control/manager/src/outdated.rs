//! Messages and refusals for nodes whose release is too old for this swarm.

use skep_state::Store;
use skep_types::NodeId;
use skep_types::control::{Code, ControlError};
use skep_types::migrations::outdated_notice;
use skep_types::object::{Node, NodeState, Service};
use skep_types::spec::{Availability, NodeSpec, Role};

use crate::error::rpc;

/// Returns the status message of an outdated node.
pub(crate) fn message(node: &Node) -> Option<String> {
    node.description.is_outdated().then(|| format!("it gets no tasks or changes, because it {}", outdated_notice()))
}

/// Refuses the changes that an outdated node cannot follow. A drain would cut its tasks off from requests, but not stop them.
pub(crate) fn check_update(store: &Store, node: &Node, spec: &NodeSpec) -> Result<(), ControlError> {
    if !node.description.is_outdated() {
        return Ok(());
    }
    let runs_tasks = node.state == NodeState::Ready && store.tasks_of_node(node.id).any(|task| task.is_desired());
    let change = if node.spec.role == Role::Worker && spec.role == Role::Manager {
        "promoted"
    } else if node.spec.availability != Availability::Drain && spec.availability == Availability::Drain && runs_tasks {
        "drained"
    } else {
        return Ok(());
    };
    let name = &node.description.hostname;
    Err(rpc(Code::FailedPrecondition, format!("node {name} cannot be {change}, because it {}", outdated_notice())))
}

/// Refuses a change that ends all tasks of a service while an outdated node runs one of them. That task would keep running, and its
/// replacement would wait for its volumes.
pub(crate) fn check_tasks_can_end(store: &Store, service: &Service) -> Result<(), ControlError> {
    let mut nodes =
        store.tasks_of_service(service.id).filter(|task| task.is_desired()).filter_map(|task| store.node(task.node?));
    let Some(node) = nodes.find(|node| node.state == NodeState::Ready && node.description.is_outdated()) else { return Ok(()) };
    let cause = format!("node {} {}", node.description.hostname, outdated_notice());
    Err(rpc(Code::FailedPrecondition, format!("the tasks of service {} cannot be stopped, because {cause}", service.spec.name)))
}

/// Names an outdated manager in the error of a call to the leader. Such a leader does not answer calls that it cannot read.
pub(crate) fn explain(store: &Store, own: NodeId, error: ControlError) -> ControlError {
    let mut others = store.managers().filter(|node| node.id != own && node.state != NodeState::Down);
    let Some(node) = others.find(|node| node.description.is_outdated()) else { return error };
    let name = &node.description.hostname;
    ControlError::new(error.code, format!("{}\nBy its last report, manager {name} {}", error.message, outdated_notice()))
        .because(error.reason())
}

#[cfg(test)]
mod tests {
    use skep_state::{Op, Transaction};
    use skep_types::Time;

    use super::*;

    #[test]
    fn failed_call_names_another_manager_that_is_outdated() {
        let mut node = Node::new(NodeId(1), Role::Manager, Availability::Active);
        node.description.hostname = "old".into();
        node.description.engine_version = "0.1.0".into();
        let mut store = Store::default();
        store.apply(1, &Transaction::new(Time(1), vec![], vec![Op::PutNode(Box::new(node))])).expect("applied");
        let text = |own| explain(&store, NodeId(own), ControlError::new(Code::Unavailable, "no answer")).message;
        assert!(text(2).contains("manager old runs a release before"), "{}", text(2));
        assert_eq!(text(1), "no answer");
    }
}
