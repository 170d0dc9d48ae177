//! The owner of one container: a task that carries out the steps which [`Lifecycle`] decides, one after the other.
//!
//! The task lives from the creation of the container, or the start of the daemon, until the container is removed. API calls, the
//! swarm's agent and the shutdown of the host send requests to it and wait for the result. A caller that goes away, for example
//! because its client disconnects, cancels nothing.

use std::io::ErrorKind;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use skep_host_api::shim::Exit;
use skep_types::backoff::Backoff;
use skep_types::container::ContainerState;
use skep_types::file::Bytes;
use skep_types::swarm_host::is_swarm_container;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::launch::CreatedContainer;
use super::lifecycle::{
    Ending, FoundProcess, Intent, Lifecycle, LifecycleRejection, LifecycleStep, ProcessState, Request, SIGKILL, restarts,
};
use super::start_error::StartError;
use super::{Container, ContainerRecord};
use crate::Engine;
use crate::adopt::find_process;
use crate::error::{Code, EngineError, Result, conflict, internal, not_found};
use crate::shim_client::ShimConnection;

/// Requests that are buffered while a step is carried out. When the buffer is full, further callers wait.
const QUEUE: usize = 16;
/// Callers get an error if the process still exists after this number of SIGKILLs, which takes 30 s.
const MAX_KILLS: u32 = 4;
/// Delay before another attempt of an automatic start, by the restart policy or with the daemon, and thereby between two messages in the
/// log. It doubles with each failure of any kind: a full disk, a port in use, or a network that is not available yet.
const RETRY: Backoff = Backoff { first: Duration::from_millis(250), max: Duration::from_secs(60) };

/// A request to the owner of a container.
#[derive(Debug)]
pub(super) enum DriverOperation {
    /// Change the state. `files` are the contents of a task's secrets and configs, for a start.
    Change { request: Request, files: Vec<Bytes> },
    /// Send a signal that does not have to end the container.
    Signal(i32),
}

/// An operation and the channel for its result.
#[derive(Debug)]
pub(crate) struct DriverCall {
    operation: DriverOperation,
    result: oneshot::Sender<Result<()>>,
}

pub(super) fn queue() -> (mpsc::Sender<DriverCall>, mpsc::Receiver<DriverCall>) {
    mpsc::channel(QUEUE)
}

/// Delay before a container's task continues after a panic, in case the same step panics again.
const PANIC_DELAY: Duration = Duration::from_secs(1);

/// The event that a caller waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AwaitedEvent {
    Started,
    Stopped,
    Removed,
}

#[derive(Debug)]
struct Waiter {
    event: AwaitedEvent,
    result: oneshot::Sender<Result<()>>,
}

/// The task's state.
pub(crate) struct ContainerDriver {
    engine: Arc<Engine>,
    container: Arc<Container>,
    calls: mpsc::Receiver<DriverCall>,
    lifecycle: Lifecycle,
    /// Fixed point for the times of `lifecycle`.
    epoch: Instant,
    /// Completes when the running process has ended.
    exit: Option<BoxFuture<'static, Exit>>,
    /// Exit status that has not been recorded yet.
    ended: Option<Exit>,
    /// Resources of a created container until its program runs.
    created: Option<CreatedContainer>,
    /// Contents of secrets and configs for the next start.
    files: Vec<Bytes>,
    /// Report the next start as a restart.
    restarting: bool,
    kills: u32,
    /// The delays of its volumes, as far as they have postponed SIGKILL or were before the stop signal.
    delays: Vec<Duration>,
    /// Delay before the next attempt of an automatic start. `None` if a client has requested the start: its failure is final.
    retry: Option<Duration>,
    /// Callers that wait for a result. Each is a client connection or a task, so their number is limited elsewhere.
    waiters: Vec<Waiter>,
}

impl ContainerDriver {
    /// Takes over a container. `found` is the state of its process; `connection` leads to its shim, if there is one.
    pub(crate) fn new(
        engine: &Arc<Engine>,
        container: &Arc<Container>,
        calls: mpsc::Receiver<DriverCall>,
        (found, connection): (FoundProcess, Option<ShimConnection>),
    ) -> Self {
        let epoch = Instant::now();
        let record = container.record();
        let lifecycle = Lifecycle::recover(record.info.state, record.intent, found, Duration::ZERO);
        let mut driver = Self {
            engine: Arc::clone(engine),
            container: Arc::clone(container),
            calls,
            lifecycle,
            epoch,
            exit: None,
            ended: None,
            created: None,
            files: Vec::new(),
            restarting: false,
            kills: 0,
            delays: Vec::new(),
            // A start that the record demands has no client that waits for its result.
            retry: Some(RETRY.first),
            waiters: Vec::new(),
        };
        if let (ProcessState::Running, Some(connection)) = (driver.lifecycle.process(), connection) {
            tracing::info!(container = %container.id, pid = record.info.pid, "running container adopted");
            engine.note_pause(container);
            driver.watch(connection);
        }
        driver
    }

    /// Records an exit that the previous daemon did not see, removes what it left behind, and decides whether the container starts
    /// with the daemon. If it does and needs nothing that may be missing yet, returns the future result.
    pub(crate) async fn recover(&mut self) -> Option<oneshot::Receiver<Result<()>>> {
        loop {
            match self.lifecycle.next(self.now()) {
                LifecycleStep::Finish => self.finish().await,
                LifecycleStep::Clear => self.clear().await,
                _ => break,
            }
        }
        let record = self.container.record();
        if self.lifecycle.process() == ProcessState::Absent
            && self.lifecycle.intent() == Some(Intent::Start)
            && !record.files.is_empty()
        {
            // The daemon no longer has the task's secrets and configs. The swarm's agent starts the container again.
            self.lifecycle.finished(None, Duration::ZERO);
        }
        // While this host was down, the managers may have given up a container of the swarm socket, and its client may have replaced it.
        let may_start = !is_swarm_container(&record.info.id, &record.info.config.labels);
        if !may_start && self.lifecycle.process() == ProcessState::Absent && self.lifecycle.intent() == Some(Intent::Start) {
            self.change(Request::Stop(Ending::KILL), Vec::new(), oneshot::channel().0);
            self.container.is_held_back.store(true, Ordering::Relaxed);
        }
        if self.lifecycle.process() != ProcessState::Absent || self.lifecycle.intent().is_some() {
            return None;
        }
        let (result, answer) = oneshot::channel();
        if record.info.state == ContainerState::Exited && record.info.host.auto_remove {
            self.change(Request::Remove { force: true, volumes: true }, Vec::new(), result);
        } else if may_start && starts_with_daemon(&record) {
            self.change(Request::Start, Vec::new(), result);
            return (!self.engine.has_external_dependency(&self.container).await).then_some(answer);
        } else {
            self.container.is_held_back.fetch_or(starts_with_daemon(&record), Ordering::Relaxed);
            self.engine.release_addresses(&self.container);
        }
        None
    }

    /// Runs the task. After a panic, it continues with the actual state of the container.
    pub(crate) fn spawn(self) {
        let mut driver = self;
        tokio::spawn(async move {
            while AssertUnwindSafe(driver.run()).catch_unwind().await.is_err() {
                tracing::error!(container = %driver.container.id, "container task panicked; continuing with the container's actual state");
                for waiter in driver.waiters.drain(..) {
                    let _ = waiter
                        .result
                        .send(Err(internal("change the state of the container", "internal error; see the daemon's log")));
                }
                tokio::time::sleep(PANIC_DELAY).await;
                let found = find_process(&driver.engine.runtime, &driver.container).await;
                driver = Self::new(&driver.engine, &driver.container, driver.calls, found);
            }
        });
    }

    fn now(&self) -> Duration {
        self.epoch.elapsed()
    }

    /// Carries out steps until the container has been removed. The steps are boxed, because most containers wait most of the time, and
    /// the task would otherwise keep the memory for the largest step.
    async fn run(&mut self) {
        loop {
            let step = self.lifecycle.next(self.now());
            match step {
                LifecycleStep::Wait(until) => self.wait(until).await,
                LifecycleStep::Create => Box::pin(self.create()).await,
                LifecycleStep::Run => Box::pin(self.run_program()).await,
                LifecycleStep::Signal(signal) => {
                    self.delays = self.engine.volume_delays(&self.container.info());
                    // A process that cannot be reached gets SIGKILL when its time is over.
                    let _ = Box::pin(self.engine.signal(&self.container, signal)).await;
                    self.lifecycle.signalled(step, self.now());
                }
                LifecycleStep::Kill => Box::pin(self.kill()).await,
                LifecycleStep::Finish => Box::pin(self.finish()).await,
                LifecycleStep::Clear => Box::pin(self.clear()).await,
                LifecycleStep::Delete => {
                    if Box::pin(self.delete()).await {
                        return;
                    }
                }
            }
        }
    }

    async fn wait(&mut self, until: Option<Duration>) {
        let Self { exit, calls, epoch, .. } = self;
        let exited = async {
            match exit {
                Some(exit) => exit.await,
                None => std::future::pending().await,
            }
        };
        let due = async {
            match until {
                Some(until) => tokio::time::sleep_until(*epoch + until).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            // Requests must not treat a process as running that has already ended.
            biased;
            exit = exited => {
                self.exit = None;
                self.ended = Some(exit);
                self.lifecycle.ended();
            }
            // The container holds a sender, so the channel stays open.
            Some(call) = calls.recv() => Box::pin(self.accept(call)).await,
            () = due => {}
        }
    }

    async fn accept(&mut self, DriverCall { operation, result }: DriverCall) {
        match operation {
            DriverOperation::Change { request, files } => {
                if self.lifecycle.intent() != Some(Intent::Start) {
                    self.retry = None;
                }
                self.change(request, files, result);
            }
            DriverOperation::Signal(signal) => {
                let sent = if self.lifecycle.process() == ProcessState::Running {
                    self.engine.kill_with(&self.container, signal).await
                } else {
                    Err(conflict(format!("container {} is not running", self.container.id)))
                };
                // The caller may have gone away.
                let _ = result.send(sent);
            }
        }
    }

    /// Accepts or rejects a request. An accepted one is recorded before anything is done.
    fn change(&mut self, request: Request, files: Vec<Bytes>, result: oneshot::Sender<Result<()>>) {
        self.container.is_held_back.store(false, Ordering::Relaxed);
        let before = self.lifecycle.clone();
        let accepted = match request {
            _ if self.container.info().state == ContainerState::Dead && !matches!(request, Request::Remove { .. }) => {
                Err(self.rejection(request, LifecycleRejection::BeingRemoved))
            }
            Request::Start if self.container.info().paused => {
                Err(conflict("cannot start a paused container, try unpause instead"))
            }
            _ => self.lifecycle.request(request, self.now()).map_err(|r| self.rejection(request, r)),
        };
        let accepted = accepted.and_then(|()| match self.record_request(request) {
            // A full disk must not keep a container from being stopped, nor from being started again when there is space.
            Err(e) if matches!(request, Request::Stop(_) | Request::Remove { .. }) || self.retry.is_some() => {
                tracing::error!(container = %self.container.id, error = %e, "request could not be recorded");
                Ok(())
            }
            recorded => recorded,
        });
        if let Err(e) = accepted {
            self.lifecycle = before;
            let intent = self.lifecycle.intent();
            let _ = self.container.note(|r| r.intent = intent);
            let _ = result.send(Err(e));
            return;
        }
        let event = match request {
            Request::Start | Request::Restart(_) => {
                self.files = files;
                self.restarting |= request != Request::Start;
                AwaitedEvent::Started
            }
            Request::Stop(_) => AwaitedEvent::Stopped,
            Request::Remove { .. } => AwaitedEvent::Removed,
        };
        self.waiters.retain(|w| !w.result.is_closed());
        self.waiters.push(Waiter { event, result });
        if event == AwaitedEvent::Stopped && self.lifecycle.process() == ProcessState::Absent {
            // Only a scheduled start was cancelled.
            self.engine.release_addresses(&self.container);
            self.answer_stopped();
        }
    }

    fn record_request(&self, request: Request) -> Result<()> {
        let intent = self.lifecycle.intent();
        let runs = self.lifecycle.process() == ProcessState::Running;
        let closing = self.engine.closing.load(Ordering::Relaxed);
        // A start or restart that is lost in a power failure needs no record, because its process is also lost.
        let durable = matches!(request, Request::Stop(_) | Request::Remove { .. });
        self.container.update(durable, |r| {
            r.intent = intent;
            match request {
                Request::Start | Request::Restart(_) => {
                    r.stopped_by_user = false;
                    r.info.restart_count = 0;
                }
                Request::Stop(_) | Request::Remove { .. } => r.stopped_by_user |= !closing,
            }
            if let (Request::Remove { .. }, false) = (request, runs) {
                r.info.state = ContainerState::Removing;
            } else if r.info.state == ContainerState::Restarting {
                r.info.state = ContainerState::Exited;
            }
        })
    }

    /// Returns Docker's error for a rejected request.
    fn rejection(&self, request: Request, rejection: LifecycleRejection) -> EngineError {
        let (id, name) = (&self.container.id, self.container.info().name);
        match (request, rejection) {
            (Request::Remove { .. }, LifecycleRejection::Running) if self.container.is_paused() => {
                conflict(format!("cannot remove container \"/{name}\": container is paused and must be unpaused first"))
            }
            (Request::Remove { .. }, LifecycleRejection::Running | LifecycleRejection::Restarting) => {
                let state = if rejection == LifecycleRejection::Running { "running" } else { "restarting" };
                conflict(format!(
                    "cannot remove container \"/{name}\": container is {state}: stop the container before removing or force remove"
                ))
            }
            (_, LifecycleRejection::BeingRemoved) => conflict(format!("container {id} is being removed and cannot be started")),
            (_, LifecycleRejection::NotRunning) => EngineError::new(Code::NotModified, "container already stopped"),
            (_, LifecycleRejection::Running | LifecycleRejection::Restarting) => {
                EngineError::new(Code::NotModified, "container already started")
            }
        }
    }

    async fn create(&mut self) {
        match self.engine.create_process(&self.container, &self.files).await {
            Ok(created) => {
                self.created = Some(created);
                self.lifecycle.created();
            }
            Err(e) => self.start_failed(e).await,
        }
    }

    async fn run_program(&mut self) {
        match self.engine.run_process(&self.container, self.created.as_mut()).await {
            Ok(connection) => {
                self.created = None;
                self.files = Vec::new();
                self.retry = None;
                self.lifecycle.started();
                self.watch(connection);
                self.engine.publish_connected(&self.container.record()).await;
                self.engine.container_event(&self.container, "start", []);
                if std::mem::take(&mut self.restarting) {
                    self.engine.container_event(&self.container, "restart", []);
                }
                self.answer(AwaitedEvent::Started, || Ok(()));
            }
            Err(e) => self.start_failed(e).await,
        }
    }

    /// Follows the running process.
    fn watch(&mut self, connection: ShimConnection) {
        self.kills = 0;
        self.exit = Some(Box::pin(Arc::clone(&self.engine).follow(Arc::clone(&self.container), connection)));
        self.engine.watch_health(&self.container);
    }

    async fn start_failed(&mut self, StartError { error, exit_code }: StartError) {
        self.engine.clear(&self.container).await;
        self.container.drop_pending();
        let id = &self.container.id;
        let before = self.container.info();
        let restart_count = before.restart_count + u32::from(before.state == ContainerState::Restarting);
        let is_repeated =
            !self.engine.closing.load(Ordering::Relaxed) && restarts(&before.host.restart, exit_code, restart_count);
        let retry = self.retry.filter(|_| is_repeated);
        if let Some(delay) = retry {
            tracing::warn!(container = %id, %error, "container could not be started automatically; trying again in {delay:?}");
        } else if self.retry.is_some() {
            tracing::warn!(container = %id, %error, "container could not be started automatically");
        }
        self.retry = retry.map(|delay| RETRY.after(delay));
        self.lifecycle.start_failed(retry.map(|delay| self.now() + delay), before.host.auto_remove);
        let intent = self.lifecycle.intent();
        let stored = self.container.update(false, |r| {
            r.intent = intent;
            r.info.state = match retry {
                Some(_) => ContainerState::Restarting,
                None if r.info.started_at.0 == 0 => ContainerState::Created,
                None => ContainerState::Exited,
            };
            r.info.restart_count = restart_count;
            r.info.error.clone_from(&error.message);
            r.info.exit_code = exit_code;
            r.info.pid = 0;
            r.sandbox = None;
        });
        if let Err(e) = stored {
            tracing::error!(container = %id, error = %e, "failed container start could not be recorded");
        }
        self.created = None;
        self.files = Vec::new();
        self.restarting = false;
        self.container.count_exit();
        self.answer(AwaitedEvent::Started, || Err(error.clone()));
    }

    async fn kill(&mut self) {
        let before = std::mem::replace(&mut self.delays, self.engine.volume_delays(&self.container.info()));
        let delay = self.delays.iter().zip(before).map(|(total, before)| total.saturating_sub(before)).max();
        // Without a lease, neither its standby nor a manager answers, so more time would not help.
        self.lifecycle.postpone_kill(delay.filter(|_delay| !self.engine.is_fenced(&self.container)).unwrap_or_default());
        if self.lifecycle.next(self.now()) != LifecycleStep::Kill {
            return;
        }
        self.kills += 1;
        let sent = self.engine.signal(&self.container, SIGKILL).await;
        // Any other error may mean that the process has just ended. The shim must then be able to record the exit code.
        if sent.is_err_and(|e| e.kind() == ErrorKind::TimedOut || self.kills > 1) {
            self.engine.kill_processes(&self.container).await;
        }
        self.lifecycle.signalled(LifecycleStep::Kill, self.now());
        if self.kills == MAX_KILLS {
            let operation = format!("kill container {}", self.container.id);
            let error = || Err(internal(&operation, "its process still exists after SIGKILL; it may be waiting for a device"));
            self.answer(AwaitedEvent::Stopped, error);
            self.answer(AwaitedEvent::Removed, error);
        }
    }

    /// Records the exit, releases the network, and applies the restart policy.
    async fn finish(&mut self) {
        let exit = self.ended.take().unwrap_or_else(|| super::exit::found_exit(&self.container));
        self.exit = None;
        let before = self.container.record();
        let restart = !before.stopped_by_user
            && !self.engine.closing.load(Ordering::Relaxed)
            && restarts(&before.info.host.restart, exit.code, before.info.restart_count);
        let by_user = self.lifecycle.intent();
        let intent = self.lifecycle.intent_after_exit(restart, before.info.host.auto_remove);
        let state = match (by_user, intent) {
            (None, Some(Intent::Start)) => ContainerState::Restarting,
            (_, Some(Intent::Remove { .. })) => ContainerState::Removing,
            _ => ContainerState::Exited,
        };
        let delay = self.engine.record_exit(&self.container, exit, state, intent).await;
        let delay = if state == ContainerState::Restarting { delay } else { Duration::ZERO };
        self.retry = (state == ContainerState::Restarting).then_some(RETRY.first);
        self.lifecycle.finished(intent, self.now() + delay);
        if matches!(by_user, Some(Intent::Stop(ending) | Intent::Restart(ending)) if ending.signal != SIGKILL) {
            self.engine.container_event(&self.container, "stop", []);
        }
        self.answer_stopped();
    }

    async fn clear(&mut self) {
        self.engine.clear(&self.container).await;
        self.lifecycle.cleared();
    }

    /// Deletes the container. Returns false if a part of it remains; it can then be removed again.
    async fn delete(&mut self) -> bool {
        let volumes = matches!(self.lifecycle.intent(), Some(Intent::Remove { volumes: true }));
        let (deleted, result) = self.engine.delete(&self.container, volumes).await;
        if !deleted {
            self.lifecycle.finished(None, Duration::ZERO);
        }
        self.answer(AwaitedEvent::Removed, || result.clone());
        self.answer_stopped();
        deleted
    }

    /// Answers the callers that wait for the container to stop, and those whose start was cancelled by a later request.
    fn answer_stopped(&mut self) {
        self.answer(AwaitedEvent::Stopped, || Ok(()));
        if self.lifecycle.intent() != Some(Intent::Start) {
            self.restarting = false;
            let text = format!("container {} was stopped by another request before it was started", self.container.id);
            self.answer(AwaitedEvent::Started, || Err(conflict(text.clone())));
        }
    }

    fn answer(&mut self, event: AwaitedEvent, result: impl Fn() -> Result<()>) {
        for waiter in self.waiters.extract_if(.., |w| w.event == event) {
            // The caller may have gone away.
            let _ = waiter.result.send(result());
        }
    }
}

/// True if a stopped container starts together with the daemon. `always` does so even after `docker stop`; with other policies, the
/// container must have ended because the host went down.
fn starts_with_daemon(record: &ContainerRecord) -> bool {
    let (info, policy) = (&record.info, &record.info.host.restart);
    info.state == ContainerState::Exited
        && (policy.name == "always" || !record.stopped_by_user && restarts(policy, info.exit_code, info.restart_count))
}

impl Engine {
    /// Starts a container of the swarm socket if it would have started with the daemon.
    pub(crate) async fn resume(self: &Arc<Self>, target: &str) -> Result<()> {
        if self.find(target)?.is_held_back.swap(false, Ordering::Relaxed) { self.start(target).await } else { Ok(()) }
    }

    /// True if the container needs an overlay network, a volume plugin or another container, which may not be available yet.
    async fn has_external_dependency(&self, container: &Container) -> bool {
        let info = container.info();
        Self::depends_on_container(&info.host)
            || info.mounts.iter().any(|m| !m.driver.is_empty())
            || self.uses_remote_network(container).await
    }

    /// Sends an operation to the owner of a container and waits for the result.
    pub(super) async fn call(&self, container: &Container, operation: DriverOperation) -> Result<()> {
        // The task ends only after it has removed the container.
        let removed = || not_found(format!("No such container: {}", container.id));
        let (result, answer) = oneshot::channel();
        container.calls.send(DriverCall { operation, result }).await.map_err(|_| removed())?;
        answer.await.map_err(|_| removed())?
    }

    pub(super) async fn change(&self, container: &Container, request: Request) -> Result<()> {
        self.call(container, DriverOperation::Change { request, files: Vec::new() }).await
    }
}
