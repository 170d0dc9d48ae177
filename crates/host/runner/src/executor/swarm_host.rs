//! Tasks that stand for containers of the swarm socket. Such a task runs as long as its container exists; clients start and stop the container.
//!
//! The settings are not in the assignment. They arrive as an order from the manager that serves the client. Only the task carries out the order,
//! so no container exists without a task that removes it.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use skep_agent::{ContainerEvent, ExecError, TaskExit};
use skep_engine_api::Phase;
use skep_types::TaskId;
use skep_types::container::{CreateContainer, TASK_LABEL};
use skep_types::control::{Assignment, Code, ControlError};
use skep_types::dataplane::DataPlane;
use skep_types::object::ContainerStatus;
use skep_types::swarm_host::container_id;
use skep_types::sync::lock;
use tokio::sync::{Notify, oneshot, watch};

use super::{TaskRunner, permanent};

/// Time for which a task waits for its order. The manager sends it as soon as the task has a node, unless that manager has failed.
const ORDER_WAIT: Duration = Duration::from_secs(20);

type Order = (CreateContainer, oneshot::Sender<Result<(), ControlError>>);

/// Orders that wait for their tasks: one for each open call of a manager.
#[derive(Default)]
pub(super) struct Orders {
    waiting: Mutex<BTreeMap<TaskId, Order>>,
    added: Notify,
}

impl Orders {
    fn add(&self, task: TaskId, order: Order) {
        let mut waiting = lock(&self.waiting);
        waiting.retain(|_, (_, answer)| !answer.is_closed());
        waiting.insert(task, order);
        self.added.notify_waiters();
    }

    async fn take(&self, task: TaskId) -> Order {
        loop {
            let added = self.added.notified();
            if let Some(order) = lock(&self.waiting).remove(&task).filter(|(_, answer)| !answer.is_closed()) {
                return order;
            }
            added.await;
        }
    }
}

impl TaskRunner {
    /// Lets the task of a hidden job create its container. Waits for the task if it has not arrived yet.
    ///
    /// # Errors
    /// Returns the error of the engine, or the reason why the image or a volume is not available.
    pub async fn order(&self, task: TaskId, request: CreateContainer) -> Result<(), ControlError> {
        let (answer, answered) = oneshot::channel();
        self.orders.add(task, (request, answer));
        answered.await.map_err(|_| ControlError::new(Code::Conflict, "the container was removed during its creation"))?
    }

    /// Applies the restart policy of a container after a start of the daemon. A manager must have confirmed that its job exists.
    ///
    /// # Errors
    /// Returns the error of the start.
    pub async fn resume(&self, container: &str) -> Result<(), ControlError> {
        self.engine.resume(container).await
    }

    /// Waits until this host has applied a data plane that meets a condition.
    pub async fn wait_for_plane(&self, is_met: impl Fn(&DataPlane) -> bool) {
        let mut applied = self.networks.subscribe();
        while !self.engine.dataplane().await.is_some_and(|plane| is_met(&plane)) && applied.changed().await.is_ok() {}
    }

    pub(super) async fn prepare_ordered(&self, assignment: &Assignment) -> Result<ContainerStatus, ExecError> {
        let has_image = assignment.spec.image_pin.as_ref().is_some_and(|pin| self.images.has(&pin.id));
        let fetched = if has_image { Ok(()) } else { self.fetch(assignment).await };
        if let Some(error) = fetched.as_ref().err().filter(|error| error.temporary) {
            return Err(error.clone());
        }
        let order = tokio::time::timeout(ORDER_WAIT, self.orders.take(assignment.task.id)).await;
        let (request, answer) = order.map_err(|_| permanent("no manager has sent the settings of the container".to_owned()))?;
        let created = match fetched {
            Ok(()) => self.create_ordered(assignment, request).await,
            Err(error) => Err(ControlError::new(Code::Internal, error.message)),
        };
        // If the manager has failed, the container stays: clients may have seen it through another one.
        let _ = answer.send(created.clone());
        created.map_err(|error| permanent(error.message))?;
        Ok(ContainerStatus { id: container_id(&assignment.task), ..ContainerStatus::default() })
    }

    async fn create_ordered(&self, assignment: &Assignment, mut request: CreateContainer) -> Result<(), ControlError> {
        let task = &assignment.task;
        request.id = Some(container_id(task));
        request.image_id = assignment.spec.image_pin.as_ref().map(|pin| pin.id.clone());
        request.config.labels.insert(TASK_LABEL.to_owned(), task.id.to_string());
        request.ingress_address = assignment.networks.iter().find(|network| network.ingress).map(|network| network.addr.addr);
        request.ingress_ports = assignment.ports.iter().map(|port| (port.protocol, port.target)).collect();
        task.claims().iter().try_for_each(|claim| self.engine.admit_volume(claim))?;
        self.create(assignment, request).await?;
        task.claims().iter().try_for_each(|claim| self.engine.claim_volume(claim))
    }
}

/// Waits until a container is removed, which completes its task.
pub(super) async fn removal(mut phases: watch::Receiver<Phase>) -> ContainerEvent {
    // An error also means that the container is gone.
    let _ = phases.wait_for(|phase| phase.removed).await;
    ContainerEvent::Ended(TaskExit::default())
}
