//! Simulated containers. Creating them takes time; they can start, exit and survive their daemon, but not a power loss.
//! A task never starts twice.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use skep_agent::{ContainerEvent, EntryConfig, ExecError, Executor, ObservedState, ObservedTask, Started, TaskExit};
use skep_raft::gate::Gate;
use skep_types::control::Assignment;
use skep_types::dataplane::DataPlane;
use skep_types::entry::EntryView;
use skep_types::file::StoredFile;
use skep_types::host::{LogOptions, LogRecord};
use skep_types::load::TaskLoad;
use skep_types::object::{ContainerStatus, NodeDescription};
use skep_types::sync::lock;
use skep_types::{ServiceId, TaskId};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::clock::true_time;
use crate::demand::Demand;
use crate::disks::{Disk, Disks};
use crate::rng::Rng;

#[derive(Debug, Clone)]
struct Container {
    /// `None` for containers of another swarm.
    service: Option<ServiceId>,
    state: ObservedState,
    changed: watch::Sender<u64>,
}

#[derive(Debug)]
struct Inner {
    containers: BTreeMap<TaskId, Container>,
    rng: Rng,
    /// Probability per thousand that preparing a task fails.
    failures: u64,
    /// The agent gets no readings of the load.
    is_silent: bool,
    /// Time that the agent needs for reading the load.
    reading_age: Duration,
    has_full_disk: bool,
    /// Time that each write to the disk takes.
    disk_delay: Duration,
    /// The routes that the entry uses.
    routes: Option<EntryView>,
    /// The last data plane. It is on disk, so it survives a power loss.
    plane: Option<DataPlane>,
}

/// Processor time for starting a task on a slow host.
const START_WORK: Duration = Duration::from_millis(150);

/// Time for which a start waits for a lease.
const LEASE_WAIT: Duration = Duration::from_secs(10);

/// Start of the images whose containers exit successfully after the number of seconds that follows.
pub(crate) const SHORT_JOB: &str = "job:";
/// The image whose containers fail after a second.
pub(crate) const CRASHING: &str = "crash:1";

/// The containers of one host.
#[derive(Debug, Clone)]
pub(crate) struct SimExecutor {
    host: usize,
    start: Instant,
    disks: Arc<Disks>,
    inner: Arc<Mutex<Inner>>,
    /// Held during changes of the host's network, as in the real engine.
    network: Arc<tokio::sync::Mutex<()>>,
    gate: Arc<Gate>,
    demand: Arc<Demand>,
}

/// The resources of every simulated host.
pub(crate) const NANO_CPUS: u64 = 4_000_000_000;
pub(crate) const MEMORY: u64 = 8 << 30;

fn permanent(message: String) -> ExecError {
    ExecError { temporary: false, message }
}

fn no_such(task: TaskId) -> ExecError {
    ExecError { temporary: false, message: format!("No such container: {task}") }
}

impl SimExecutor {
    /// Returns the data plane that was applied last.
    pub(crate) fn plane(&self) -> Option<DataPlane> {
        self.lock().plane.clone()
    }

    pub(crate) fn routes(&self) -> Option<EntryView> {
        self.lock().routes.clone()
    }

    pub(crate) fn set_disk_delay(&self, delay: Duration) {
        self.lock().disk_delay = delay;
    }

    /// Waits for a write to a slow disk.
    async fn sync(&self) {
        let delay = self.lock().disk_delay;
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
    }

    pub(crate) fn new(host: usize, start: Instant, rng: Rng, gate: Arc<Gate>, demand: Arc<Demand>, disks: Arc<Disks>) -> Self {
        let inner = Inner {
            containers: BTreeMap::new(),
            rng,
            failures: 0,
            is_silent: false,
            reading_age: Duration::ZERO,
            has_full_disk: false,
            disk_delay: Duration::ZERO,
            routes: None,
            plane: None,
        };
        Self { host, start, disks, inner: Arc::new(Mutex::new(inner)), network: Arc::default(), gate, demand }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        lock(&self.inner)
    }

    /// Works on the volumes of this host.
    pub(crate) fn with_disk<T>(&self, work: impl FnOnce(&mut Disk) -> T) -> T {
        let disk = &mut self.disks.lock().hosts[self.host];
        let result = work(disk);
        disk.announce();
        result
    }

    /// Lets a created container use its volumes, as soon as it has a lease if it needs one.
    async fn mount(&self, a: &Assignment) -> Result<(), ExecError> {
        self.with_disk(|disk| disk.claim(a.task.claims())).map_err(permanent)?;
        let limit = Instant::now() + LEASE_WAIT;
        while self.state(a.task.id) == Some(ObservedState::Created)
            && !self.with_disk(|disk| disk.start(a, true_time(self.start)))
        {
            if Instant::now() >= limit {
                return Err(permanent("its volume has a standby that may have taken over".into()));
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    async fn takes(&self, ms: std::ops::Range<u64>) {
        let ms = self.lock().rng.range(ms);
        tokio::time::sleep(Duration::from_millis(ms)).await;
        self.gate.opened().await;
    }

    /// Ends all containers after a power loss.
    pub(crate) fn power_off(&self) {
        for (task, c) in std::mem::take(&mut self.lock().containers) {
            c.changed.send_modify(|n| *n += 1);
            self.note_end(task, &c);
        }
    }

    /// The load of a container that has ended moves to the others.
    fn note_end(&self, task: TaskId, container: &Container) {
        self.with_disk(|disk| disk.containers.remove(&task));
        if let Some(service) = container.service {
            self.demand.set_running(service, task, false);
        }
    }

    pub(crate) fn set_silent(&self, is_silent: bool) {
        self.lock().is_silent = is_silent;
    }

    pub(crate) fn set_reading_age(&self, age: Duration) {
        self.lock().reading_age = age;
    }

    pub(crate) fn set_full_disk(&self, is_full: bool) {
        self.lock().has_full_disk = is_full;
    }

    pub(crate) fn set_failures(&self, per_mille: u64) {
        self.lock().failures = per_mille;
    }

    pub(crate) fn running(&self) -> Vec<TaskId> {
        self.lock().containers.iter().filter(|(_, c)| c.state == ObservedState::Running).map(|(t, _)| *t).collect()
    }

    /// All containers, including ended ones.
    pub(crate) fn all(&self) -> Vec<TaskId> {
        self.lock().containers.keys().copied().collect()
    }

    /// The state of every container.
    pub(crate) fn states(&self) -> Vec<(TaskId, ObservedState)> {
        self.lock().containers.iter().map(|(t, c)| (*t, c.state)).collect()
    }

    /// The state of a task's container, if it exists.
    pub(crate) fn state(&self, task: TaskId) -> Option<ObservedState> {
        self.lock().containers.get(&task).map(|c| c.state)
    }

    /// Adds a running container with an unknown task id, for example from another swarm.
    pub(crate) fn add_unknown(&self, task: TaskId) {
        let stranger = Container { service: None, state: ObservedState::Running, changed: watch::channel(0).0 };
        self.lock().containers.insert(task, stranger);
    }

    /// Ends one of the running containers.
    pub(crate) fn exit_one(&self, which: u64, code: i32) {
        let running = self.running();
        if running.is_empty() {
            return;
        }
        // The remainder is smaller than the length, so the cast is safe.
        let task = running[(which % running.len() as u64) as usize];
        self.end(task, code);
    }

    pub(crate) fn end(&self, task: TaskId, code: i32) {
        if let Some(c) = self.lock().containers.get_mut(&task) {
            c.state = ObservedState::Exited { code };
            c.changed.send_modify(|n| *n += 1);
            self.note_end(task, c);
        }
    }

    fn read_loads(&self) -> Vec<(TaskId, TaskLoad)> {
        let mut inner = self.lock();
        if inner.is_silent {
            return Vec::new();
        }
        let running = inner.containers.iter().filter(|(_, c)| c.state == ObservedState::Running);
        let running: Vec<(TaskId, ServiceId)> = running.filter_map(|(task, c)| Some((*task, c.service?))).collect();
        running.into_iter().map(|(task, service)| (task, self.demand.load(service, &mut inner.rng))).collect()
    }

    fn status(task: TaskId) -> ContainerStatus {
        ContainerStatus { id: format!("{task}{task}"), pid: 1, ..ContainerStatus::default() }
    }
}

#[async_trait]
impl Executor for SimExecutor {
    async fn describe(&self) -> NodeDescription {
        let _network = self.network.lock().await;
        NodeDescription {
            hostname: format!("host{}", self.host),
            os: "linux".into(),
            architecture: "x86_64".into(),
            nano_cpus: NANO_CPUS,
            memory: MEMORY,
            engine_version: "sim".into(),
            form: skep_types::object::OBJECT_FORMAT,
            volumes: self.with_disk(|disk| disk.report()),
            has_full_disk: self.with_disk(|disk| disk.is_full()) || self.lock().has_full_disk,
            disk_error: if self.with_disk(|disk| disk.is_noticed) { "Input/output error".into() } else { String::new() },
            has_standbys: self.with_disk(|disk| disk.has_standbys()),
            ..NodeDescription::default()
        }
    }

    async fn set_dataplane(&self, plane: DataPlane) -> Result<(), ExecError> {
        let _network = self.network.lock().await;
        self.takes(1..5).await;
        self.sync().await;
        let mut inner = self.lock();
        inner.plane = (plane != DataPlane::default()).then_some(plane);
        // As in the engine, the kernel has the change even if it cannot be stored.
        if inner.has_full_disk && inner.plane.is_some() {
            return Err(ExecError { temporary: true, message: "No space left on device".to_owned() });
        }
        Ok(())
    }

    async fn set_entry(&self, config: Option<EntryConfig>) {
        // The engine reads the addresses of its tasks behind other work on the networks.
        self.sync().await;
        self.lock().routes = config.map(|config| config.view);
    }

    async fn dataplane(&self) -> Option<DataPlane> {
        self.plane()
    }

    async fn prepare(&self, a: &Assignment) -> Result<ContainerStatus, ExecError> {
        let _network = self.network.lock().await;
        self.gate.work(START_WORK);
        self.takes(20..400).await;
        let mut inner = self.lock();
        let failures = inner.failures;
        if inner.rng.chance(failures) {
            let temporary = inner.rng.chance(500);
            return Err(ExecError { temporary, message: "No such image: sim".into() });
        }
        self.with_disk(|disk| disk.prepare(a)).map_err(permanent)?;
        let service = Some(a.task.service);
        let fresh = || Container { service, state: ObservedState::Created, changed: watch::channel(0).0 };
        inner.containers.entry(a.task.id).or_insert_with(fresh);
        Ok(Self::status(a.task.id))
    }

    async fn start(&self, a: &Assignment, _: &[Arc<StoredFile>]) -> Result<Started, ExecError> {
        let task = a.task.id;
        self.takes(5..100).await;
        self.mount(a).await?;
        let mut inner = self.lock();
        let c = inner.containers.get_mut(&task).ok_or_else(|| no_such(task))?;
        if c.state == ObservedState::Created {
            c.state = ObservedState::Running;
            c.changed.send_modify(|n| *n += 1);
            self.demand.set_running(a.task.service, task, true);
            let image = &a.spec.container.image;
            let code = i32::from(image == CRASHING);
            let seconds = image.strip_prefix(SHORT_JOB).and_then(|n| n.parse().ok()).or((code != 0).then_some(1));
            if let Some(seconds) = seconds {
                let host = self.clone();
                tokio::spawn(async move {
                    tokio::time::sleep(Duration::from_secs(seconds)).await;
                    if host.state(task) == Some(ObservedState::Running) {
                        host.end(task, code);
                    }
                });
            }
        }
        Ok(Started { container: Self::status(task), ports: vec![] })
    }

    async fn logs(&self, task: TaskId, _: LogOptions) -> Result<mpsc::Receiver<LogRecord>, ExecError> {
        Err(ExecError { temporary: false, message: format!("logs are not simulated (task {task})") })
    }

    async fn healthy(&self, assignment: &Assignment) -> Result<ContainerEvent, ExecError> {
        let task = assignment.task.id;
        let inner = self.lock();
        Ok(match inner.containers.get(&task).ok_or_else(|| no_such(task))?.state {
            ObservedState::Exited { code } => ContainerEvent::Ended(TaskExit { code, ..TaskExit::default() }),
            // Simulated containers have no health checks.
            _ => ContainerEvent::Healthy,
        })
    }

    async fn wait(&self, task: TaskId) -> Result<ContainerEvent, ExecError> {
        loop {
            let (state, mut changed) = {
                let inner = self.lock();
                let c = inner.containers.get(&task).ok_or_else(|| no_such(task))?;
                (c.state, c.changed.subscribe())
            };
            if let ObservedState::Exited { code } = state {
                return Ok(ContainerEvent::Ended(TaskExit { code, ..TaskExit::default() }));
            }
            if changed.changed().await.is_err() {
                return Err(no_such(task));
            }
        }
    }

    async fn shutdown(&self, task: TaskId) -> Result<(), ExecError> {
        self.takes(10..300).await;
        let running = self.lock().containers.get(&task).is_some_and(|c| c.state == ObservedState::Running);
        if running {
            self.end(task, 143);
        }
        Ok(())
    }

    async fn remove(&self, task: TaskId) -> Result<(), ExecError> {
        self.takes(1..20).await;
        self.lock().containers.remove(&task);
        self.with_disk(|disk| disk.containers.remove(&task));
        Ok(())
    }

    async fn loads(&self) -> Vec<(TaskId, TaskLoad)> {
        let (begin, loads) = (Instant::now(), self.read_loads());
        while begin.elapsed() < self.lock().reading_age {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        loads
    }

    async fn observe(&self) -> Vec<ObservedTask> {
        let of = |(t, c): (&TaskId, &Container)| ObservedTask { task: *t, container: Self::status(*t), state: c.state };
        self.lock().containers.iter().map(of).collect()
    }
}
