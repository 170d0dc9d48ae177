//! Creates tasks of a service's current revision, including their network addresses. Assigns a node only to tasks of
//! global services.

use skep_options::hosts;
use skep_state::ObjectKey;
use skep_types::object::{Service, SlotKey, Task, TaskState, TaskStatus};
use skep_types::spec::PublishMode;
use skep_types::{NodeId, TaskId, Time};

use crate::draft::Draft;
use crate::{allocate, layer, moving, volume};

/// The slot of a task: numbered for replicated services, a node for global services.
#[derive(Debug, Clone, Copy)]
pub(crate) enum TaskSlot {
    Number(u64),
    Node(NodeId),
}

impl TaskSlot {
    /// Returns the slot of an existing task.
    pub(crate) fn of(t: &Task) -> Self {
        match t.node {
            Some(n) if t.pinned => Self::Node(n),
            _ => Self::Number(t.slot),
        }
    }

    /// Converts a slot key of this service.
    pub(crate) fn at(service: &Service, key: SlotKey) -> Self {
        if service.spec.mode.is_global() {
            Self::Node(NodeId(key.0))
        } else {
            // Numbered slots use only the lower 64 bits of the key.
            Self::Number(key.0 as u64)
        }
    }
}

/// Creates a task. With the desired state `Ready` the task is held back until it is released, but at least until
/// `not_before`.
pub(crate) fn create(
    draft: &mut Draft<'_>,
    service: &Service,
    slot: TaskSlot,
    desired: TaskState,
    not_before: Option<Time>,
) -> Option<TaskId> {
    let spec = draft.tables.revision(service.id, service.revision).cloned()?;
    let ingress = hosts::joins_ingress(&service.spec, &service.ports);
    let mut task = Task::new(draft.new_id(), service.id, &service.spec.name);
    match slot {
        TaskSlot::Number(n) => task.slot = n,
        TaskSlot::Node(n) => {
            task.node = Some(n);
            task.pinned = true;
        }
    }
    task.iteration = service.iteration();
    task.revision = service.revision;
    task.desired = desired;
    task.not_before = not_before;
    task.inherits = layer::predecessor(&draft.tables, &spec, &task);
    if !task.pinned {
        task.home = volume::home(draft, service, &task).map(Box::new);
        if volume::is_in_use(&draft.tables, &task) || moving::holds(&draft.tables, &task) {
            // `restart::release` lets the task start when the previous one has stopped.
            task.desired = desired.min(TaskState::Ready);
        }
    }
    task.host_ports = service.ports.iter().filter(|p| p.mode == PublishMode::Host).cloned().collect();
    task.status = TaskStatus {
        timestamp: draft.now,
        state: TaskState::Pending,
        message: "pending task scheduling".into(),
        ..TaskStatus::default()
    };
    if let Err(e) = allocate::task(draft, ingress, &spec, &mut task) {
        task.status.state = TaskState::New;
        task.status.message = "created".into();
        task.status.err = Some(e.to_string());
    }
    draft.depend_on(ObjectKey::Service(service.id));
    let id = task.id;
    draft.put_task(task).then_some(id)
}
