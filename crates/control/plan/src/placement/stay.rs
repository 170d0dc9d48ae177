//! Keeps a task on the node with the [writable layer](crate::layer) that it inherits. It does not wait for that node.

use std::sync::Arc;

use skep_types::object::{Task, TaskState};

use super::filter::Group;
use super::{Pools, Ranking, assign_counted};
use crate::draft::Draft;

/// Assigns tasks to the nodes of their predecessors. Returns those that may run on any node.
pub(super) fn place(draft: &mut Draft<'_>, group: &Group, mut tasks: Vec<Arc<Task>>, pools: &mut Pools) -> Vec<Arc<Task>> {
    if tasks.iter().all(|task| task.inherits.is_none()) {
        return tasks;
    }
    // A program often crashes until its database is up. That is no fault of the node, and must not cost its files.
    let avoided = Ranking::counting(draft, group, &[TaskState::Rejected]).failures;
    tasks.retain(|task| {
        let store = &draft.tables;
        let Some(node) = task.inherits.and_then(|id| store.node(store.task(id)?.node?)).cloned() else { return true };
        // A full disk still has the files.
        let is_avoided = avoided.contains_key(&node.id) || !node.has_working_disks([]);
        if is_avoided || !node.accepts_tasks() || group.first_failing(store, &node).is_some() {
            return true;
        }
        if draft.takes(task) {
            assign_counted(draft, group, task, &node, pools);
        }
        false
    });
    tasks
}
