//! The writable layer of a task. Compose restarts the same container, so a task of `skep up` continues with the files of the one
//! that it replaces. An update starts with a new layer, as in Compose, and so does another node.

use skep_state::Store;
use skep_types::TaskId;
use skep_types::history::COMPOSE_LABEL;
use skep_types::object::{Task, TaskState};
use skep_types::spec::TaskSpec;

use crate::slot::read_slot;

/// Returns the value of [`Task::inherits`] for a new task with this spec.
pub(crate) fn predecessor(store: &Store, spec: &TaskSpec, new: &Task) -> Option<TaskId> {
    if !spec.container.labels.contains_key(COMPOSE_LABEL) {
        return None;
    }
    let slot = read_slot(store, new.service, new.slot_key());
    // The clocks of successive leaders can differ, but an heir is always later than its predecessor.
    let last = slot.tasks.iter().rev().find(|task| slot.tasks.iter().all(|other| other.inherits != Some(task.id)))?;
    if last.is_desired() || (last.revision, last.iteration) != (new.revision, new.iteration) {
        return None;
    }
    if has_begun(last) { Some(last.id) } else { last.inherits }
}

/// True if the node has come to the start of a task, which first takes the layer.
fn has_begun(task: &Task) -> bool {
    task.running_since.is_some()
        || matches!(task.status.state, TaskState::Starting | TaskState::Running | TaskState::Complete | TaskState::Failed)
}

/// Returns the task whose container may still have the layer that this task or its replacement needs.
pub(crate) fn awaited(task: &Task) -> Option<TaskId> {
    let has_taken = has_begun(task) && task.status.state != TaskState::Starting;
    if has_taken { None } else { task.inherits }
}
