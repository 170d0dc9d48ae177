//! Hidden jobs of the swarm socket. Each gets one task and never a second one, so no container runs twice. The job ends with its task.
//!
//! A drained node keeps these tasks, like its other standalone containers: they could not continue elsewhere.

use std::time::Duration;

use skep_state::{ObjectKey, Op};
use skep_types::object::{Service, Task, TaskState};

use crate::create::{TaskSlot, create};
use crate::draft::Draft;
use crate::moving::carrier;
use crate::{is_node_lost, remove_service};

/// Time after which a job without a container is deleted, because the manager that wanted to create it has probably failed. It allows for the
/// transfer of a large image.
const CREATION: Duration = Duration::from_secs(30 * 60);

/// Creates the task of a new job, or deletes a job whose task is over.
pub(crate) fn run(draft: &mut Draft<'_>, job: &Service) {
    if !job.is_carrier() && draft.tables.tasks_of_service(job.id).next().is_none() {
        create(draft, job, TaskSlot::Number(0), job.desired_state(), None);
    }
    let has_ended = match draft.tables.tasks_of_service(job.id).next() {
        Some(task) => is_over(draft, task),
        None => job.is_carrier() && carrier::is_over(job, draft.now),
    };
    if has_ended {
        draft.put(ObjectKey::Service(job.id), &Op::DeleteService(job.id));
        remove_service(draft, job.id);
    }
}

/// The periodic scan finds abandoned jobs, so they need no deadline. `node_down` wakes the planner for `replace_at`.
fn is_over(draft: &Draft<'_>, task: &Task) -> bool {
    let may_return = |id| draft.tables.node(id).is_some_and(|node| node.replace_at > Some(draft.now));
    let is_lost = task.node.is_some_and(|node| is_node_lost(&draft.tables, node) && !may_return(node));
    let is_abandoned = task.status.state < TaskState::Ready && draft.now.since(task.meta.created_at) >= CREATION;
    task.status.state.is_terminal() || !task.is_desired() || is_lost || is_abandoned
}
