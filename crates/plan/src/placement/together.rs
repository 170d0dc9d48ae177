//! Puts the new volumes of a Compose file on one node. Without standbys, the application stops when any node with one of them fails.

use std::sync::Arc;

use skep_state::{ServiceTag, Store};
use skep_types::history::{COMPOSE_LABEL, STACK_LABEL};
use skep_types::object::{Node, Service, Task};
use skep_types::spec::ServiceMode;

use super::filter::Group;
use super::{Pools, assign_counted};
use crate::draft::Draft;
use crate::volume;

/// True if a service cannot run without the node of this task.
fn needs_its_node(store: &Store, service: &Service, task: &Task) -> bool {
    service.spec.task.container.labels.contains_key(COMPOSE_LABEL)
        && service.spec.mode == ServiceMode::Replicated { replicas: 1 }
        && !skep_options::standby::is_requested(&service.spec.labels)
        && !volume::names_of(store, task).is_empty()
}

/// Returns a node on which the stack of a new task depends already.
fn node_of_stack(store: &Store, group: &Group, task: &Task) -> Option<Arc<Node>> {
    let service = store.service(task.service).filter(|service| needs_its_node(store, service, task))?;
    // That node may have rejected the first task.
    if group.has_preferences() || store.tasks_of_service(service.id).any(|other| other.status.state.is_terminal()) {
        return None;
    }
    let others = store.services_with(ServiceTag::Stack(service.spec.labels.get(STACK_LABEL)?.clone()));
    let tasks = others.filter_map(|other| {
        store.tasks_of_service(other.id).find(|task| task.is_desired()).filter(|task| needs_its_node(store, other, task))
    });
    let mut nodes = tasks.filter_map(|task| store.node(task.node?));
    nodes.find(|node| node.accepts_tasks() && group.first_failing(store, node).is_none()).cloned()
}

/// Assigns a task whose volumes do not exist yet. Returns the tasks that may run on any node.
pub(super) fn place(draft: &mut Draft<'_>, group: &Group, tasks: Vec<Arc<Task>>, pools: &mut Pools) -> Vec<Arc<Task>> {
    if let [task] = &tasks[..]
        && let Some(node) = node_of_stack(&draft.tables, group, task)
        && draft.takes(task)
    {
        assign_counted(draft, group, task, &node, pools);
        return Vec::new();
    }
    tasks
}
