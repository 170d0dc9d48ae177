//! Runs tasks with an engine that exists only in memory.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use skep_engine_api::Result as ApiResult;
use skep_types::answers::{Answer, Patience, PortAnswers, Probe, ProbeRequest};
use skep_types::attach::HeldAddress;
use skep_types::container::CreateContainer;
use skep_types::control::NodeLocalNetwork;
use skep_types::dataplane::{OverlayView, SharedPart};
use skep_types::file::Bytes;
use skep_types::health::Health;
use skep_types::image::ImagePin;
use skep_types::stamp::{Admission, NodeVolume, NodeVolumes, VolumeClaim};
use skep_types::wireguard::PublicKey;
use skep_types::{Ipv4Net, NodeId};
use tokio::task::JoinSet;

use super::description::MOST_ADDRESSES;
use super::*;
use crate::fixtures::{assignment, network, port};

/// Time that the host needs to create or start a container.
const WORK: Duration = Duration::from_secs(1);

/// A host in memory.
#[derive(Default)]
struct Host {
    containers: Mutex<BTreeMap<String, (ContainerInfo, watch::Sender<Phase>)>>,
    /// Errors that the next calls of `create` and `start` return.
    errors: Mutex<Vec<ControlError>>,
    /// Containers that are being created, and the most at the same time.
    creating: AtomicUsize,
    most: AtomicUsize,
    /// The local images, and those that were pulled.
    images: Mutex<Vec<String>>,
    pulled: Mutex<Vec<String>>,
    no_registry: AtomicBool,
    has_client: AtomicBool,
    answers: Mutex<PortAnswers>,
}

fn missing() -> ControlError {
    ControlError::new(Code::NotFound, "No such container")
}

impl Host {
    /// Changes the state of a task's container.
    fn change(&self, task: TaskId, change: impl FnOnce(&mut ContainerInfo, &mut Phase)) {
        let mut containers = self.containers.lock().unwrap();
        let found = containers.values_mut().find(|(info, _)| info.config.labels[TASK_LABEL] == task.to_string());
        let (info, phase) = found.expect("the task has a container");
        phase.send_modify(|phase| change(info, phase));
    }

    fn error(&self) -> ApiResult<()> {
        self.errors.lock().unwrap().pop().map_or(Ok(()), Err)
    }
}

#[async_trait]
impl TaskEngine for Host {
    async fn probe(&self, _: &str, _: &ProbeRequest) -> ApiResult<PortAnswers> {
        Ok(self.answers.lock().unwrap().clone())
    }
    fn node(&self) -> NodeDescription {
        NodeDescription { hostname: "alpha".to_owned(), ..NodeDescription::default() }
    }
    async fn wireguard_key(&self) -> ApiResult<PublicKey> {
        Err(ControlError::new(Code::Internal, "the kernel has no WireGuard"))
    }
    fn has_ipv6(&self) -> bool {
        true
    }
    async fn devices(&self) -> Option<skep_types::devices::NodeDevices> {
        None
    }
    async fn run(&self, _: &str, _: skep_types::exec::ExecConfig) -> ApiResult<(i32, String)> {
        Err(missing())
    }
    async fn volumes(&self) -> Option<NodeVolumes> {
        Some(NodeVolumes::default())
    }
    fn admit_volume(&self, claim: &VolumeClaim) -> ApiResult<()> {
        match claim.admit(&NodeVolume::default()) {
            Admission::Refused => Err(ControlError::new(Code::FailedPrecondition, "other files")),
            _ => Ok(()),
        }
    }
    fn claim_volume(&self, claim: &VolumeClaim) -> ApiResult<()> {
        self.admit_volume(claim)
    }
    fn containers(&self) -> Vec<ContainerInfo> {
        self.containers.lock().unwrap().values().map(|(info, _)| info.clone()).collect()
    }
    fn labelled(&self, key: &str, value: &str) -> Option<ContainerInfo> {
        self.containers().into_iter().find(|info| info.config.labels.get(key).is_some_and(|v| v == value))
    }
    async fn create(&self, request: CreateContainer, _: &[NodeLocalNetwork]) -> ApiResult<String> {
        self.most.fetch_max(self.creating.fetch_add(1, Ordering::Relaxed) + 1, Ordering::Relaxed);
        tokio::time::sleep(WORK).await;
        self.creating.fetch_sub(1, Ordering::Relaxed);
        self.error()?;
        // An ID that ends with that of its task would be one of the swarm socket.
        let id = format!("{}-id", request.name);
        let info = ContainerInfo { id: id.clone(), config: request.config, ..ContainerInfo::default() };
        self.containers.lock().unwrap().insert(id.clone(), (info, watch::Sender::default()));
        Ok(id)
    }
    async fn start(&self, container: &str, _: &[Bytes]) -> ApiResult<()> {
        self.error()?;
        let mut containers = self.containers.lock().unwrap();
        let (info, phase) = containers.get_mut(container).ok_or_else(missing)?;
        (info.state, info.pid) = (ContainerState::Running, 42);
        phase.send_modify(|phase| phase.state = ContainerState::Running);
        Ok(())
    }
    async fn inherit_layer(&self, _: &str, predecessor: &str) -> ApiResult<()> {
        match self.containers.lock().unwrap()[predecessor].0.state {
            ContainerState::Running => Err(ControlError::new(Code::Conflict, "it is still running")),
            _ => Ok(()),
        }
    }
    async fn resume(&self, _: &str) -> ApiResult<()> {
        Ok(())
    }
    async fn stop(&self, container: &str, _: i64) -> ApiResult<()> {
        if self.containers.lock().unwrap().contains_key(container) { Ok(()) } else { Err(missing()) }
    }
    async fn remove(&self, container: &str) -> ApiResult<()> {
        self.containers.lock().unwrap().remove(container).map(drop).ok_or_else(missing)
    }
    fn has_waiting_client(&self, _: &str) -> bool {
        self.has_client.load(Ordering::Relaxed)
    }
    fn watch(&self, container: &str) -> ApiResult<watch::Receiver<Phase>> {
        self.containers.lock().unwrap().get(container).map(|(_, phase)| phase.subscribe()).ok_or_else(missing)
    }
    async fn connected_ports(&self) -> Vec<u16> {
        std::future::pending().await
    }

    async fn loads(&self) -> ApiResult<Vec<(TaskId, TaskLoad)>> {
        Ok(Vec::new())
    }
    async fn logs(&self, _: &str, _: LogOptions) -> ApiResult<mpsc::Receiver<LogRecord>> {
        let (sender, receiver) = mpsc::channel(1);
        let (stderr, time, line, attrs) = Default::default();
        sender.try_send(LogRecord { stderr, time, line, attrs }).unwrap();
        Ok(receiver)
    }
    async fn set_dataplane(&self, _: NodeId, _: Ipv4Addr, _: DataPlane) -> ApiResult<()> {
        Ok(())
    }
    async fn dataplane(&self) -> Option<DataPlane> {
        None
    }
    async fn task_addresses(&self) -> BTreeMap<Ipv4Addr, Ipv4Addr> {
        BTreeMap::new()
    }
    async fn leave_networks(&self) -> ApiResult<()> {
        Ok(())
    }
    async fn tidy_networks(&self) {}
    async fn evict(&self, _: &HeldAddress, _: &ControlError) {}
}

#[async_trait]
impl TaskImages for Host {
    async fn borrow(&self, _: &str) -> ApiResult<bool> {
        Ok(false)
    }
    fn has(&self, reference: &str) -> bool {
        self.images.lock().unwrap().iter().any(|image| image == reference)
    }
    async fn pull(&self, reference: &str, _: RegistryAuth) -> ApiResult<()> {
        self.pulled.lock().unwrap().push(reference.to_owned());
        if self.no_registry.load(Ordering::Relaxed) {
            return Err(ControlError::new(Code::Internal, "connection refused"));
        }
        Ok(())
    }
    async fn obtain(&self, pin: &ImagePin, reference: &str, _: RegistryAuth) -> ApiResult<()> {
        if self.no_registry.load(Ordering::Relaxed) {
            return Err(ControlError::new(Code::Unavailable, "the only node with the image is down"));
        }
        self.pulled.lock().unwrap().push(format!("{reference} {}", pin.id));
        Ok(())
    }
}

fn runner() -> (Arc<Host>, Arc<TaskRunner>) {
    let host = Arc::new(Host::default());
    let (engine, images) = (Arc::clone(&host) as _, Arc::clone(&host) as _);
    let addresses6 = |max| vec![Ipv6Addr::LOCALHOST; max];
    (host, Arc::new(TaskRunner::new(engine, images, Arc::default(), Handle::current(), addresses6, Default::default())))
}

fn plane(networks: &[NetworkId]) -> DataPlane {
    let (subnet, gateway) = (Ipv4Net::new([10, 0, 1, 0].into(), 24), [10, 0, 1, 1].into());
    let (name, vni, internal, encrypted, mtu, pairing) = Default::default();
    let (endpoints, services, more_subnets) = Default::default();
    let view = OverlayView {
        id: NetworkId(0),
        name,
        vni,
        subnet,
        gateway,
        more_subnets,
        internal,
        encrypted,
        mtu,
        endpoints,
        services,
        pairing,
    };
    let networks = networks.iter().map(|id| SharedPart::new(OverlayView { id: *id, ..view.clone() })).collect();
    DataPlane { node: Some(NodeId(5)), addr: Some([192, 0, 2, 1].into()), networks, ..DataPlane::default() }
}

#[tokio::test(start_paused = true)]
async fn repeated_calls_use_the_same_container() {
    let (host, runner) = runner();
    let given = assignment(1);
    let first = runner.prepare(&given).await.expect("created");
    assert_eq!(runner.prepare(&given).await.expect("found"), first);
    let started = runner.start(&given, &[]).await.expect("started");
    assert_eq!((started.container.id, started.container.pid), (first.id, 42));
    runner.start(&given, &[]).await.expect("already running");
    runner.remove(given.task.id).await.expect("removed");
    runner.remove(given.task.id).await.expect("already removed");
    runner.shutdown(given.task.id).await.expect("there is nothing to stop");
    assert!(host.containers().is_empty());
    assert!(!runner.start(&given, &[]).await.expect_err("the container is gone").temporary);
}

#[tokio::test(start_paused = true)]
async fn task_waits_for_the_layer_of_its_predecessor_if_that_is_on_its_node() {
    let (host, runner) = runner();
    let mut tasks = [1, 2, 3].map(assignment);
    (tasks[0].task.inherits, tasks[1].task.inherits) = (Some(tasks[2].task.id), Some(tasks[0].task.id));
    let [first, heir, _] = &tasks;
    for task in [first, heir] {
        runner.prepare(task).await.expect("created");
    }
    runner.start(first, &[]).await.expect("started");
    assert!(runner.start(heir, &[]).await.expect_err("both would write to one layer").temporary);
    host.change(first.task.id, |info, _| info.state = ContainerState::Exited);
    runner.start(heir, &[]).await.expect("started");
}

#[tokio::test(start_paused = true)]
async fn few_containers_are_created_at_once() {
    let (host, runner) = runner();
    let mut tasks = JoinSet::new();
    for number in 1..=100 {
        let runner = Arc::clone(&runner);
        tasks.spawn(async move { runner.prepare(&assignment(number)).await });
    }
    assert!(tasks.join_all().await.iter().all(Result::is_ok));
    let processors = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    assert_eq!(host.most.load(Ordering::Relaxed), (2 * processors).min(100));
}

#[tokio::test(start_paused = true)]
async fn creation_continues_without_its_caller_and_delays_the_removal() {
    let (host, runner) = runner();
    let given = assignment(1);
    tokio::time::timeout(WORK / 2, runner.prepare(&given)).await.expect_err("the agent has lost interest");
    assert_eq!(host.creating.load(Ordering::Relaxed), 1);
    runner.remove(given.task.id).await.expect("removed");
    assert_eq!(host.creating.load(Ordering::Relaxed), 0);
    assert!(host.containers().is_empty());
}

#[tokio::test(start_paused = true)]
async fn task_waits_for_its_networks() {
    let (_, runner) = runner();
    let (front, back) = (NetworkId(8), NetworkId(9));
    let mut given = assignment(1);
    given.networks = vec![network(front, false), network(back, false), network(NetworkId(7), true)];
    runner.set_dataplane(plane(&[front])).await.expect("applied");
    let error = runner.prepare(&given).await.expect_err("a network is missing");
    assert!(error.temporary && error.message.contains("networks"), "{error}");
    let (prepared, applied) = tokio::join!(runner.prepare(&given), runner.set_dataplane(plane(&[front, back])));
    applied.expect("applied");
    prepared.expect("the ingress network is not an interface of the container");
    runner.set_dataplane(DataPlane::default()).await.expect("the host leaves the swarm");
    given.task.id = TaskId(2);
    assert!(runner.prepare(&given).await.expect_err("the networks are gone").temporary);
}

#[tokio::test(start_paused = true)]
async fn local_image_is_used_if_the_registry_is_not_reachable() {
    let (host, runner) = runner();
    host.no_registry.store(true, Ordering::Relaxed);
    let error = runner.prepare(&assignment(1)).await.expect_err("no image");
    assert_eq!((error.temporary, error.message.as_str()), (false, "connection refused"));
    *host.images.lock().unwrap() = vec!["nginx".to_owned(), "nginx@sha256:1".to_owned()];
    runner.prepare(&assignment(1)).await.expect("the host has the image");
    host.pulled.lock().unwrap().clear();
    let mut pinned = assignment(2);
    pinned.spec.container.image = "nginx@sha256:1".to_owned();
    runner.prepare(&pinned).await.expect("created");
    assert!(host.pulled.lock().unwrap().is_empty(), "a digest always means the same image");
}

#[tokio::test(start_paused = true)]
async fn task_gets_the_image_of_its_service_from_other_nodes() {
    let (host, runner) = runner();
    let mut given = assignment(1);
    given.spec.image_pin = Some(ImagePin::new("sha256:1".to_owned(), NodeId(1), skep_types::Time(1)));
    host.no_registry.store(true, Ordering::Relaxed);
    let error = runner.prepare(&given).await.expect_err("no node answers");
    assert_eq!((error.temporary, error.message.as_str()), (true, "the only node with the image is down"));
    host.no_registry.store(false, Ordering::Relaxed);
    // A local image with the same name may be another build.
    *host.images.lock().unwrap() = vec!["nginx".to_owned()];
    runner.prepare(&given).await.expect("created");
    assert_eq!(*host.pulled.lock().unwrap(), ["nginx sha256:1"]);
}

#[tokio::test(start_paused = true)]
async fn only_temporary_errors_are_retried() {
    let (host, runner) = runner();
    let given = assignment(1);
    for (code, temporary) in [(Code::Unavailable, true), (Code::InvalidArgument, false), (Code::Conflict, false)] {
        host.errors.lock().unwrap().push(ControlError::new(code, "no"));
        assert_eq!(runner.prepare(&given).await.expect_err("refused").temporary, temporary, "{code:?}");
    }
    runner.prepare(&given).await.expect("created");
    host.errors.lock().unwrap().push(ControlError::new(Code::Internal, "no such program"));
    let error = runner.start(&given, &[]).await.expect_err("refused");
    assert_eq!(error, ExecError { temporary: false, message: "no such program".to_owned() });
}

#[tokio::test(start_paused = true)]
async fn wait_reports_failed_health_checks_and_the_end() {
    let (host, runner) = runner();
    let given = assignment(1);
    let task = given.task.id;
    runner.prepare(&given).await.expect("created");
    runner.start(&given, &[]).await.expect("started");
    let health = |status| {
        host.change(task, |info, phase| {
            (phase.health, info.health) = (Some(status), Some(Health { status, ..Health::default() }));
        });
    };
    health(HealthStatus::Starting);
    let (turn, ()) = tokio::join!(runner.healthy(&given), async { health(HealthStatus::Healthy) });
    assert_eq!(turn, Ok(ContainerEvent::Healthy));
    let (turn, ()) = tokio::join!(runner.wait(task), async { health(HealthStatus::Unhealthy) });
    assert_eq!(turn, Ok(ContainerEvent::Unhealthy));
    host.change(task, |_, phase| (phase.state, phase.exit_code, phase.oom) = (ContainerState::Exited, 137, true));
    assert_eq!(runner.wait(task).await, Ok(ContainerEvent::Ended(TaskExit { code: 137, error: None, oom: true })));
}

#[tokio::test(start_paused = true)]
async fn errors_in_the_place_of_a_stopped_task_do_not_wait_for_the_health_check() {
    for (interrupts, status, fails) in [(true, 500, true), (true, 503, false), (false, 500, false)] {
        let (host, runner) = runner();
        let mut given = assignment(1);
        let patience = Patience { errors: Duration::from_millis(500), start: WORK };
        given.probe =
            Some(Box::new(Probe { host: String::new(), before: vec![(80, Answer::Status(200))], patience, interrupts }));
        runner.prepare(&given).await.expect("created");
        runner.start(&given, &[]).await.expect("started");
        host.change(given.task.id, |_, phase| phase.health = Some(HealthStatus::Starting));
        host.answers.lock().unwrap().insert(80, Answer::Status(status));
        let result = tokio::time::timeout(if fails { WORK } else { 100 * WORK }, runner.healthy(&given)).await;
        assert_eq!(result.ok().map(|turn| turn.is_err()), fails.then_some(true), "{interrupts} {status}");
    }
}

#[tokio::test(start_paused = true)]
async fn task_that_ends_before_it_listens_has_ended() {
    let (host, runner) = runner();
    let mut given = assignment(1);
    given.ports = vec![port(80, 0, PublishMode::Ingress)];
    runner.prepare(&given).await.expect("created");
    runner.start(&given, &[]).await.expect("started");
    // No process has this ID, so nothing listens.
    host.change(given.task.id, |info, _| info.pid = i32::MAX);
    let end = async { host.change(given.task.id, |_, phase| phase.state = ContainerState::Exited) };
    let (turn, ()) = tokio::join!(runner.healthy(&given), end);
    assert_eq!(turn, Ok(ContainerEvent::Ended(TaskExit::default())));
}

#[tokio::test(start_paused = true)]
async fn followed_log_waits_for_the_container() {
    let (_, runner) = runner();
    let given = assignment(1);
    let mut none = runner.logs(given.task.id, LogOptions::default()).await.expect("a log");
    assert!(none.recv().await.is_none(), "the task has no container yet");
    let options = LogOptions { follow: true, ..LogOptions::default() };
    let mut records = runner.logs(given.task.id, options).await.expect("a log");
    assert!(tokio::time::timeout(WORK, records.recv()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn new_daemon_finds_the_tasks_of_its_predecessor() {
    let (host, runner) = runner();
    for number in 1..=3 {
        runner.prepare(&assignment(number)).await.expect("created");
    }
    host.change(TaskId(2), |info, _| info.state = ContainerState::Running);
    host.change(TaskId(3), |info, _| (info.state, info.exit_code) = (ContainerState::Exited, 1));
    let plain = ContainerInfo { id: "plain".to_owned(), ..ContainerInfo::default() };
    host.containers.lock().unwrap().insert(plain.id.clone(), (plain, watch::Sender::default()));
    let mut observed: Vec<_> = runner.observe().await.into_iter().map(|o| (o.task, o.state)).collect();
    observed.sort_by_key(|(task, _)| task.0);
    let states = [ObservedState::Created, ObservedState::Running, ObservedState::Exited { code: 1 }];
    assert_eq!(observed, [1, 2, 3].map(TaskId).into_iter().zip(states).collect::<Vec<_>>());
}

#[tokio::test]
async fn description_contains_the_current_settings() {
    let (_, runner) = runner();
    assert!(runner.describe().await.engine_labels.is_empty());
    let labels = BTreeMap::from([("zone".to_owned(), "a".to_owned())]);
    runner.configure(NodeSettings { labels: labels.clone(), generic: Vec::new() });
    let described = runner.describe().await;
    assert_eq!((described.hostname.as_str(), described.engine_labels), ("alpha", labels));
    assert_eq!((described.wireguard, described.ipv6.map(|all| all.len())), (None, Some(MOST_ADDRESSES)));
}

#[tokio::test(start_paused = true)]
async fn task_is_neither_created_nor_started_without_its_files() {
    let (host, runner) = runner();
    let claiming = |files| {
        let mut given = assignment(1);
        given.task.desired = TaskState::Ready;
        given.task.volumes.get_or_insert_default().claims = vec![VolumeClaim { name: "pg".to_owned(), generation: 2, files }];
        given
    };
    let refused = runner.prepare(&claiming(ClaimedFiles::Stamped(Default::default()))).await.expect_err("no files");
    assert!(!refused.temporary && host.containers().is_empty(), "{refused:?}");
    // The files of a move arrive while the task is held.
    let moving = claiming(ClaimedFiles::Installed { id: Default::default(), origin: Default::default() });
    runner.prepare(&moving).await.expect("created");
    assert!(runner.start(&moving, &[]).await.is_err_and(|refused| refused.message == "other files"));
}

#[tokio::test(start_paused = true)]
async fn task_of_service_run_starts_only_with_its_client() {
    let (host, runner) = runner();
    let mut given = assignment(1);
    given.spec.container.labels.insert(skep_types::container::ATTACHED_LABEL.to_owned(), String::new());
    runner.prepare(&given).await.expect("created");
    let error = runner.start(&given, &[]).await.expect_err("no client");
    assert!(!error.temporary && error.message.contains("has not attached"), "{error:?}");
    assert_eq!(host.containers()[0].state, ContainerState::Created);
    host.has_client.store(true, Ordering::Relaxed);
    runner.start(&given, &[]).await.expect("started");
}
