//! Hidden jobs of the swarm socket. Each gets one task and never a second one, so no container runs twice. The job ends with its task.
//!
//! A drained node keeps these tasks, like its other standalone containers: they could not continue elsewhere. For the same
//! reason, a node that is down keeps them for [`NODE_GRACE`].

use std::time::Duration;

use skep_state::{ObjectKey, Op};
use skep_types::Time;
use skep_types::object::{NodeState, Service, Task, TaskState};
use skep_types::swarm_host::NODE_GRACE;

use crate::create::{TaskSlot, create};
use crate::draft::Draft;
use crate::sets::migrations::is_carrier;
use crate::{Due, is_node_lost, remove_service};

/// Time after which a job without a container is deleted, because the manager that wanted to create it has probably failed. It allows for the
/// transfer of a large image.
const CREATION: Duration = Duration::from_secs(30 * 60);

/// Creates the task of a new job, or deletes a job whose task is over.
pub(crate) fn run(draft: &mut Draft<'_>, job: &Service) {
    if !is_carrier(job) && draft.tables.tasks_of_service(job.id).next().is_none() {
        create(draft, job, TaskSlot::Number(0), job.desired_state(), None);
    }
    let task = draft.tables.tasks_of_service(job.id).next().cloned();
    let has_ended = match task {
        Some(task) => is_over(draft, &task),
        None => is_carrier(job) && job.volume_move.as_ref().is_none_or(|state| state.is_confirmed),
    };
    if has_ended {
        draft.put(ObjectKey::Service(job.id), &Op::DeleteService(job.id));
        remove_service(draft, job.id);
    }
}

/// Returns the time until which the node of a task may return, if it is down.
fn end_of_grace(draft: &Draft<'_>, task: &Task) -> Option<Time> {
    let node = draft.tables.node(task.node?).filter(|node| node.state == NodeState::Down)?;
    Some(node.state_since.after(NODE_GRACE)).max(node.replace_at)
}

/// The periodic scan finds abandoned jobs, so they need no deadline.
fn is_over(draft: &mut Draft<'_>, task: &Task) -> bool {
    let grace = end_of_grace(draft, task).filter(|end| *end > draft.now);
    if let Some((end, node)) = grace.zip(task.node) {
        draft.wake(end, Due::Node(node));
    }
    let is_lost = grace.is_none() && task.node.is_some_and(|node| is_node_lost(&draft.tables, node));
    let is_abandoned = task.status.state < TaskState::Ready && draft.now.since(task.meta.created_at) >= CREATION;
    task.status.state.is_terminal() || !task.is_desired() || is_lost || is_abandoned
}
