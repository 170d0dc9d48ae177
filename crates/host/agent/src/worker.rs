//! All tasks of this host. Each task has at most one driver.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use skep_types::clock::Clock;
use skep_types::control::{Assignment, KnownTask, newer};
use skep_types::file::StoredFile;
use skep_types::object::TaskState;
use skep_types::spec::{ContainerSpec, PortConfig};
use skep_types::{FileId, TaskId};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::driver::{DesiredTask, Driver, addresses, is_out_of_service};
use crate::files::AgentFiles;
use crate::plane::Plane;
use crate::reporter::Reporter;
use crate::stored::TaskFiles;
use crate::{Executor, ObservedState};

struct TaskHandle {
    target: watch::Sender<DesiredTask>,
    join: JoinHandle<()>,
}

pub(crate) struct Worker {
    /// Runtime for the tasks. The session, which owns this value, may have another one.
    runtime: Handle,
    executor: Arc<dyn Executor>,
    clock: Arc<dyn Clock>,
    files: AgentFiles,
    pub(crate) reporter: Arc<Reporter>,
    pub(crate) plane: Plane,
    pub(crate) stored: TaskFiles,
    tasks: BTreeMap<TaskId, TaskHandle>,
    /// Latest desired state and ports of each task as sent by the managers. Complete once [`Self::complete`] has run.
    sent: BTreeMap<TaskId, (TaskState, Vec<PortConfig>)>,
    complete: bool,
    /// Tasks that had a container but no assignment when the agent started, which happens if its directory was lost.
    unassigned: Vec<TaskId>,
}

impl Drop for Worker {
    /// Aborts the drivers. The containers keep running.
    fn drop(&mut self) {
        self.tasks.values().for_each(|r| r.join.abort());
    }
}

impl Worker {
    /// Starts the worker and resumes the tasks that were assigned before a restart.
    pub(crate) async fn start(executor: Arc<dyn Executor>, clock: Arc<dyn Clock>, files: AgentFiles) -> Self {
        let stored = TaskFiles::default();
        let plane = Plane::start(executor.clone(), stored.clone()).await;
        let mut w = Self {
            runtime: Handle::current(),
            executor: executor.clone(),
            clock,
            files: files.clone(),
            reporter: Arc::default(),
            plane,
            stored,
            tasks: BTreeMap::new(),
            sent: BTreeMap::new(),
            complete: false,
            unassigned: Vec::new(),
        };
        let observed: BTreeMap<TaskId, _> = executor.observe().await.into_iter().map(|o| (o.task, o)).collect();
        let all = files.tasks();
        // An ended task that the managers know about no longer owns its address.
        let held: BTreeSet<_> = all.iter().filter(|a| !is_out_of_service(&a.task.status)).flat_map(addresses).collect();
        for mut a in all {
            let status = &mut a.task.status;
            if let Some(o) = observed.get(&a.task.id)
                && status.state == TaskState::Starting
                && !matches!(o.state, ObservedState::Created | ObservedState::Starting)
            {
                // The container was started just before the restart, before the state was stored. It must not be
                // started again.
                status.state = TaskState::Running;
                status.message = "started".into();
                status.container = Some(o.container.clone());
            }
            // Statuses that were not acknowledged before the restart are reported again.
            w.reporter.put(a.task.id, &a.task.status);
            if is_out_of_service(&a.task.status) {
                w.plane.ended(a.task.id, addresses(&a).difference(&held).copied().collect());
            }
            w.spawn(a);
        }
        w.unassigned = observed.into_keys().filter(|task| !w.tasks.contains_key(task)).collect();
        w
    }

    fn spawn(&mut self, a: Assignment) {
        let (target, rx) = watch::channel(DesiredTask::Desired(a.task.desired));
        let id = a.task.id;
        let driver = Driver {
            executor: self.executor.clone(),
            clock: self.clock.clone(),
            files: self.files.clone(),
            reporter: self.reporter.clone(),
            plane: self.plane.clone(),
            stored: self.stored.clone(),
            assignment: a,
            target: rx,
        };
        self.tasks.insert(id, TaskHandle { target, join: self.runtime.spawn(driver.run()) });
    }

    pub(crate) fn put_file(&self, file: Arc<StoredFile>) {
        self.executor.write_copy(&file);
        self.stored.put(file);
    }

    pub(crate) fn forget_files(&self, ids: &[FileId]) {
        self.stored.forget(ids);
        self.executor.retain_copies(&self.stored.all());
    }

    /// Replaces all assignments. Tasks that are not in the list are removed.
    pub(crate) fn complete(&mut self, all: Vec<Assignment>) {
        let assigned: BTreeSet<TaskId> = all.iter().map(|a| a.task.id).collect();
        let gone: Vec<TaskId> = self.tasks.keys().filter(|t| !assigned.contains(t)).copied().collect();
        self.remove(&gone);
        self.sent.clear();
        self.complete = true;
        // The files of all tasks have arrived, so other copies are those of an earlier daemon.
        self.forget_files(&[]);
        for task in std::mem::take(&mut self.unassigned) {
            if !assigned.contains(&task) {
                self.remove_unknown(task);
            }
        }
        self.put(all);
    }

    /// Adds or updates assignments.
    pub(crate) fn put(&mut self, all: Vec<Assignment>) {
        for a in all {
            self.sent.insert(a.task.id, (a.task.desired, a.ports.clone()));
            match self.tasks.get(&a.task.id) {
                Some(r) if !r.join.is_finished() => {
                    let desired = a.task.desired;
                    r.target.send_if_modified(|g| match g {
                        DesiredTask::Desired(d) if *d < desired => {
                            *g = DesiredTask::Desired(desired);
                            true
                        }
                        _ => false,
                    });
                }
                _ => self.spawn(a),
            }
        }
        // Only the drivers of removed tasks end.
        if self.tasks.len() > self.sent.len() {
            self.tasks.retain(|_, r| !r.join.is_finished());
        }
    }

    /// Removes tasks that no longer exist in the swarm.
    pub(crate) fn remove(&mut self, ids: &[TaskId]) {
        for id in ids {
            self.sent.remove(id);
            if let Some(r) = self.tasks.get(id) {
                r.target.send_replace(DesiredTask::Remove);
            }
        }
    }

    /// Returns the assignments that the manager does not need to send again.
    pub(crate) fn known(&self) -> Vec<KnownTask> {
        if !self.complete {
            return Vec::new();
        }
        let known = |(task, (desired, ports)): (&TaskId, &(TaskState, Vec<PortConfig>))| {
            let state = self.files.tasks_status(*task)?.state;
            Some(KnownTask { task: *task, desired: *desired, state, ports: ports.clone() })
        };
        self.sent.iter().filter_map(known).collect()
    }

    /// Never gives up, as for known tasks: the container may still use a volume or a port.
    fn remove_unknown(&self, id: TaskId) {
        let executor = self.executor.clone();
        self.runtime.spawn(async move {
            let remove = async || {
                executor.shutdown(id).await?;
                executor.remove(id).await
            };
            while let Err(e) = remove().await {
                tracing::warn!(task = %id, error = %e, "agent: cannot remove the container of an unknown task, retrying");
                tokio::time::sleep(ContainerSpec::GRACE).await;
            }
        });
    }

    /// Reports a task's status again if the managers have an older one, for example because the leader failed before it
    /// was committed.
    pub(crate) fn compare(&self, all: &[Assignment]) {
        for a in all {
            let mine = self.files.tasks_status(a.task.id);
            if let Some(s) = mine.filter(|s| newer(s, &a.task.status)) {
                self.reporter.put(a.task.id, &s);
            }
        }
    }
}
