//! Keeps replaced tasks of a server as spares, without requests, until the first new task has run for the monitor period. If the new
//! version crashes in that time, the old one serves again without a start.

use std::sync::Arc;

use skep_types::Time;
use skep_types::object::{Service, SlotKey, Task, TaskState};
use skep_types::spec::ServiceMode;

use super::{EVER, NOT_YET, Update};
use crate::draft::Draft;

fn runs(task: &Task) -> bool {
    task.is_desired() && task.status.state == TaskState::Running && !task.status.draining
}

impl Update {
    /// Returns the time until which replaced tasks stay. `None` if they stop now.
    pub(super) fn spares_until(&self, draft: &Draft<'_>, service: &Service) -> Option<Time> {
        crate::deploy::probe_of(&draft.tables, service)?;
        let mut running = draft.tables.desired_tasks(service.id, service.revision, EVER..=Time(NOT_YET.0 - 1));
        let until = running.find(|task| self.created(task))?.running_since?.after(self.config.monitor);
        (draft.now < until && matches!(service.spec.mode, ServiceMode::Replicated { .. })).then_some(until)
    }
}

/// True if a task of the current revision serves in the place of this one.
fn is_replaced(draft: &Draft<'_>, service: &Service, task: &Task) -> bool {
    let mut slot = draft.tables.tasks_of_slot(service.id, task.slot_key());
    task.revision != service.revision && slot.any(|other| other.revision == service.revision && runs(other))
}

/// Makes a spare of an old task.
pub(super) fn keep(draft: &mut Draft<'_>, service: &Service, task: &Task, until: Time) {
    let is_spare = is_replaced(draft, service, task);
    draft.edit(task.id, |task| task.is_spare = is_spare);
    draft.wake_slot(until, service.id, task.slot_key());
}

/// Lets the spare of a slot serve again if its replacement has failed or was rolled back.
pub(crate) fn recall(draft: &mut Draft<'_>, service: &Service, key: SlotKey) {
    let is_needed = |task: &&Arc<Task>| task.is_spare && task.is_desired() && !is_replaced(draft, service, task);
    for id in draft.tables.tasks_of_slot(service.id, key).filter(is_needed).map(|task| task.id).collect::<Vec<_>>() {
        draft.edit(id, |task| task.is_spare = false);
    }
}
