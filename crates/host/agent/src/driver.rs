//! Runs one task: takes each step from the task's state machine, performs it through the executor, then stores and
//! reports the result.
//!
//! A state is stored before its step is performed, so that no step is repeated after a crash. Once a task has ended,
//! only its container is removed.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use skep_task::{Machine, Outcome, Step};
use skep_types::clock::Clock;
use skep_types::control::Assignment;
use skep_types::mask::Mask;
use skep_types::object::{TaskState, TaskStatus};
use skep_types::spec::ContainerSpec;
use skep_types::{NetworkId, TaskId};
use tokio::sync::watch;

use crate::files::AgentFiles;
use crate::plane::Plane;
use crate::reporter::Reporter;
use crate::stored::TaskFiles;
use crate::{ContainerEvent, ExecError, Executor, Started};

/// Delay before a failed step is repeated.
const RETRY: Duration = Duration::from_secs(1);
/// Max time for connected clients to send their requests. Some never do. Docker waits this long before each stop.
const REQUESTS: Duration = Duration::from_secs(2);

/// Requested state of the task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DesiredTask {
    Desired(TaskState),
    /// The task no longer exists: stop and remove its container.
    Remove,
}

pub(crate) struct Driver {
    pub(crate) executor: Arc<dyn Executor>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) files: AgentFiles,
    pub(crate) reporter: Arc<Reporter>,
    pub(crate) plane: Plane,
    pub(crate) stored: TaskFiles,
    pub(crate) assignment: Assignment,
    pub(crate) target: watch::Receiver<DesiredTask>,
}

fn failed(e: ExecError) -> Outcome {
    Outcome::Failed { temporary: e.temporary, message: e.message }
}

/// Returns the task's addresses.
pub(crate) fn addresses(a: &Assignment) -> BTreeSet<(NetworkId, Ipv4Addr)> {
    a.networks.iter().map(|n| (n.id, n.addr.addr)).collect()
}

/// True if the task no longer accepts requests: it has ended or its health check has failed.
pub(crate) fn is_out_of_service(status: &TaskStatus) -> bool {
    status.state.is_terminal() || status.draining
}

/// Waits for the last requests to tasks that have left the load balancers.
pub(crate) async fn wait_for_requests(executor: &dyn Executor, tasks: &[TaskId]) {
    let all = async {
        for task in tasks {
            executor.wait_for_requests(*task).await;
        }
    };
    // At the limit, the tasks stop anyway.
    let _ = tokio::time::timeout(REQUESTS, all).await;
}

/// True if the next state follows without any work. The current one is then neither stored nor reported.
fn is_passing(machine: &Machine) -> bool {
    machine.next() == Step::Advance
}

/// Starts a task's container with its secrets and configs.
async fn start(executor: &dyn Executor, assignment: &Assignment, stored: &TaskFiles) -> Result<Started, ExecError> {
    let files = stored.wait(assignment.task.id, &assignment.spec.container.files).await?;
    executor.start(assignment, &files).await
}

fn ended(turn: ContainerEvent) -> Outcome {
    match turn {
        ContainerEvent::Healthy => Outcome::Done,
        ContainerEvent::Unhealthy => Outcome::Unhealthy,
        ContainerEvent::Ended(exit) => Outcome::Exited { code: exit.code, error: exit.error },
        ContainerEvent::Interrupted { code } => Outcome::Interrupted { code },
    }
}

impl Driver {
    pub(crate) async fn run(mut self) {
        let mut m = Machine::new(&self.assignment.task);
        // A new task is stored here and not in the session, because heartbeats must not wait for the disk.
        if !is_passing(&m) && self.files.tasks_status(self.assignment.task.id).as_ref() != Some(&self.assignment.task.status) {
            self.files.put_task(&self.assignment);
        }
        loop {
            let target = *self.target.borrow_and_update();
            match target {
                DesiredTask::Desired(d) => m.desire(d),
                DesiredTask::Remove => {
                    self.remove().await;
                    return;
                }
            }
            let step = m.next();
            match step {
                Step::Hold | Step::Finished => {
                    if self.target.changed().await.is_err() {
                        return;
                    }
                }
                Step::Advance => {
                    m.advance(self.clock.now());
                    self.note(&m);
                }
                _ => {
                    let Some(outcome) = self.act(step, &mut m).await else { continue };
                    let before = m.status().clone();
                    let again = m.outcome(step, self.masked(outcome), self.clock.now());
                    if *m.status() != before {
                        self.note(&m);
                    }
                    if again {
                        tokio::select! {
                            biased;
                            () = tokio::time::sleep(RETRY) => {}
                            c = self.target.changed() => if c.is_err() { return },
                        }
                    }
                }
            }
        }
    }

    /// Removes the secrets of the task from an error. All errors pass here before they reach lists, the timeline and alerts.
    fn masked(&self, mut outcome: Outcome) -> Outcome {
        if let Outcome::Failed { message: text, .. } | Outcome::Exited { error: Some(text), .. } = &mut outcome {
            let Assignment { task, spec, .. } = &self.assignment;
            let secrets = self.stored.secrets(task.id, &spec.container.files);
            *text = Mask::of_task(&task.service_name, spec, secrets.iter().map(|file| &file.spec.data.0[..])).apply(text);
        }
        outcome
    }

    /// Performs a step. Returns `None` if the desired state changes in the meantime.
    async fn act(&mut self, step: Step, m: &mut Machine) -> Option<Outcome> {
        let id = self.assignment.task.id;
        let executor = self.executor.clone();
        // A member of a group gets requests at the addresses of the task whose namespace it joins.
        let has_addresses = !self.assignment.networks.is_empty() || !self.assignment.task.joins.is_empty();
        let is_reachable = self.assignment.task.status.state >= TaskState::Running && has_addresses;
        if step == Step::Shutdown {
            if is_reachable {
                // The managers announced the change to all nodes before they requested the stop.
                self.plane.wait_until_drained(0).await;
                wait_for_requests(&*executor, &[id]).await;
            }
            // A new desired state does not interrupt this step: it can only be removal, which follows the stop anyway.
            return Some(match self.stop().await {
                Ok(()) => Outcome::Done,
                Err(e) => failed(e),
            });
        }
        if step == Step::GiveUp {
            if is_reachable {
                // The managers learn about it from the status report. Without managers, the other nodes are informed
                // directly.
                self.plane.wait_until_drained(self.plane.last_request()).await;
                self.plane.wait_until_announced(&addresses(&self.assignment)).await;
            }
            let stopped = match self.stop().await {
                Ok(()) => executor.wait(id).await,
                Err(e) => Err(e),
            };
            return Some(stopped.map_or_else(failed, ended));
        }
        let mut target = self.target.clone();
        let target_changed = async move {
            // Releasing a task that is being prepared does not interrupt the preparation.
            let _ = target.wait_for(|g| !matches!(g, DesiredTask::Desired(d) if *d <= TaskState::Complete)).await;
        };
        let work = async {
            let (assignment, plane) = (&self.assignment, &self.plane);
            match step {
                Step::Prepare => {
                    plane.wait_until_applied().await;
                    match executor.prepare(assignment).await {
                        Ok(c) => {
                            m.set_container(c);
                            Outcome::Done
                        }
                        Err(e) => failed(e),
                    }
                }
                Step::Start => match start(&*executor, assignment, &self.stored).await {
                    Ok(s) => {
                        m.set_container(s.container);
                        m.set_ports(s.ports);
                        executor.healthy(assignment).await
                    }
                    Err(e) => Err(e),
                }
                .map_or_else(failed, ended),
                _ => self.watch(m).await,
            }
        };
        tokio::select! {
            biased;
            o = work => Some(o),
            () = target_changed => None,
        }
    }

    /// Waits until the container ends or becomes unhealthy. Until then, reports whether it is busy.
    async fn watch(&mut self, machine: &mut Machine) -> Outcome {
        let (id, executor) = (self.assignment.task.id, self.executor.clone());
        let mut end = executor.wait(id);
        loop {
            let next = !machine.status().is_busy();
            tokio::select! {
                biased;
                event = &mut end => return event.map_or_else(failed, ended),
                () = executor.wait_until_busy_is(id, next), if self.assignment.spec.can_be_busy => machine.set_busy(next),
            }
            self.note(machine);
        }
    }

    async fn stop(&self) -> Result<(), ExecError> {
        let grace = self.assignment.spec.container.grace();
        self.executor.before_stop(&self.assignment, grace.max(ContainerSpec::GRACE)).await;
        self.executor.shutdown(self.assignment.task.id).await
    }

    fn note(&mut self, machine: &Machine) {
        if is_passing(machine) {
            return;
        }
        let status = machine.status();
        self.assignment.task.status = status.clone();
        if let DesiredTask::Desired(d) = *self.target.borrow() {
            self.assignment.task.desired = d;
        }
        self.files.put_task(&self.assignment);
        self.reporter.put(self.assignment.task.id, status);
        if is_out_of_service(status) {
            self.plane.ended(self.assignment.task.id, addresses(&self.assignment));
        }
    }

    async fn remove(&self) {
        let id = self.assignment.task.id;
        loop {
            let stopped = match self.assignment.task.status.state.is_terminal() {
                true => Ok(()),
                false => self.stop().await,
            };
            match stopped {
                Ok(()) => match self.executor.remove(id).await {
                    Ok(()) => break,
                    Err(e) => tracing::warn!(task = %id, error = %e, "agent: cannot remove the container, retrying"),
                },
                Err(e) => tracing::warn!(task = %id, error = %e, "agent: cannot stop the container, retrying"),
            }
            tokio::time::sleep(RETRY).await;
        }
        self.files.delete_task(id);
        self.reporter.forget(id);
        self.plane.forget(id);
    }
}
