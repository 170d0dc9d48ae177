//! Global services and jobs: one task on each suitable node. Never keeps a task on a drained node or in a stopped stack, and
//! never creates one on a node that accepts no tasks.

use std::collections::BTreeSet;

use skep_types::NodeId;
use skep_types::object::{NodeState, Service, SlotKey, TaskState};
use skep_types::spec::Availability;

use crate::constraint::{admits, preselect};
use crate::create::{TaskSlot, create};
use crate::draft::Draft;
use crate::slot::{Slot, ended_on_its_own, read_slot};
use crate::stack::is_stopped;
use crate::{job, reaper, restart, rolling_update, schedule};

/// Reconciles every node that has a task, or may need one.
pub(crate) fn run(draft: &mut Draft<'_>, service: &Service) {
    let mut nodes: BTreeSet<NodeId> = preselect(&draft.tables, &service.spec.task).map(|n| n.id).collect();
    nodes.extend(draft.tables.tasks_of_service(service.id).map(|t| NodeId(t.slot_key().0)));
    for n in nodes {
        if draft.is_full() {
            draft.rest.services.insert(service.id);
            return;
        }
        plan_node(draft, service, n);
    }
}

/// Reconciles one node, which may have been deleted.
pub(crate) fn plan_node(draft: &mut Draft<'_>, service: &Service, id: NodeId) {
    let key = SlotKey::node(id);
    let node = draft.tables.node(id).cloned();
    let unfit = node.as_ref().is_some_and(|n| !admits(&service.spec.task, n));
    let may_stay = !unfit
        && !is_stopped(&service.spec)
        && node.as_ref().is_some_and(|n| n.state != NodeState::Down && n.spec.availability != Availability::Drain);
    let accepts_tasks = node.as_ref().is_some_and(|n| n.accepts_tasks());
    job::end_old_iterations(draft, service, key);
    if !service.spec.mode.is_job() {
        rolling_update::keep_newest(draft, service, key);
    }
    let s = read_slot(&draft.tables, service.id, key);
    if node.is_none() {
        // Do not keep a history for deleted nodes.
        for t in &s.tasks {
            draft.edit(t.id, |t| t.desired = TaskState::Remove);
        }
    } else if !may_stay || !accepts_tasks {
        // A paused or unreachable node keeps its live tasks. No task is replaced or held back for it.
        let lives = |t: &skep_types::object::Task| t.status.state >= TaskState::Assigned && !t.status.state.is_terminal();
        for t in s.desired_tasks().filter(|t| !may_stay || !lives(t)) {
            if service.spec.mode.is_job() && t.status.state == TaskState::Complete {
                continue;
            }
            restart::give_up(draft, service, t, unfit.then_some(restart::UNFIT));
        }
    } else {
        restart::replace_dead(draft, service, &s);
        let s = read_slot(&draft.tables, service.id, key);
        if s.desired_tasks().next().is_none() && schedule::is_open(service) && is_free(draft, service, &s) {
            // Wait for the previous task to stop, if there is one. Jobs with a schedule also wait for a run that they replace.
            let waits = !s.tasks.is_empty() || (s.has_removed && service.schedule.is_some());
            let desired = if waits { TaskState::Ready } else { service.desired_state() };
            create(draft, service, TaskSlot::Node(id), desired, None);
        }
    }
    restart::release(draft, service, key);
    reaper::run(draft, service.id, key);
}

/// Whether a node without a live task may get a new one. False if its last task ended and the policy forbids a restart.
fn is_free(draft: &Draft<'_>, service: &Service, slot: &Slot) -> bool {
    let newest = slot.newest().filter(|t| t.iteration == service.iteration());
    newest.filter(|t| ended_on_its_own(t)).is_none_or(|t| restart::allowed(&restart::policy(draft, service, t), slot, t))
}
