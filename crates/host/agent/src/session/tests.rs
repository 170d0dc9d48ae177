//! Sessions with a manager that records heartbeats, on hosts that are slow.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::sync::Mutex;

use async_trait::async_trait;
use skep_types::TaskId;
use skep_types::control::Assignment;
use skep_types::dataplane::DataPlane;
use skep_types::file::StoredFile;
use skep_types::host::{LogOptions, LogRecord};
use skep_types::logs::LogMessage;
use skep_types::object::{ContainerStatus, TaskStatus};
use skep_types::spec::Availability;
use skep_wire::SystemClock;
use tokio_stream::wrappers::ReceiverStream;

use super::*;
use crate::{Agent, AgentConfig, ContainerEvent, ExecError, Executor, FileStore, ObservedState, ObservedTask, Started, Uplink};

/// A manager that answers each heartbeat.
struct Manager {
    heartbeat: Duration,
    /// Managers that it sends to the agent, if any.
    managers: Vec<(NodeId, String)>,
    /// Way to the agent of the last session.
    agent: watch::Sender<Option<mpsc::Sender<ManagerMessage>>>,
    /// Time of the welcome, then of each heartbeat.
    heartbeats: watch::Sender<Vec<Instant>>,
    descriptions: watch::Sender<Vec<NodeDescription>>,
    /// The task of each status that it has received. It acknowledges none.
    reported: watch::Sender<Vec<TaskId>>,
}

impl Manager {
    fn new(heartbeat: Duration, managers: Vec<(NodeId, String)>) -> Arc<Self> {
        Arc::new(Self {
            heartbeat,
            managers,
            agent: watch::channel(None).0,
            heartbeats: watch::channel(Vec::new()).0,
            descriptions: watch::channel(Vec::new()).0,
            reported: watch::channel(Vec::new()).0,
        })
    }
}

/// An address at which no manager answers.
const GONE: &str = "gone";

struct Connection(Arc<Manager>);

#[async_trait]
impl Uplink for Connection {
    async fn session(
        &self,
        addr: &str,
        mut outgoing: mpsc::Receiver<AgentMessage>,
        _: Duration,
    ) -> Result<SessionStream, WireError> {
        if addr == GONE {
            return Err(WireError::Connect { addr: addr.to_owned(), cause: "no route to host".into() });
        }
        let (tx, rx) = mpsc::channel(OUT);
        let manager = self.0.clone();
        manager.agent.send_replace(Some(tx.clone()));
        tokio::spawn(async move {
            while let Some(message) = outgoing.recv().await {
                let answers = match message {
                    AgentMessage::Hello { description, .. } => {
                        manager.descriptions.send_modify(|all| all.push(description));
                        manager.heartbeats.send_modify(|all| all.push(Instant::now()));
                        vec![
                            ManagerMessage::Welcome { heartbeat: manager.heartbeat, images: true },
                            ManagerMessage::Managers(manager.managers.clone()),
                            ManagerMessage::Complete { assignments: Vec::new() },
                        ]
                    }
                    AgentMessage::Description(description) => {
                        manager.descriptions.send_modify(|all| all.push(description));
                        Vec::new()
                    }
                    AgentMessage::Heartbeat => {
                        manager.heartbeats.send_modify(|all| all.push(Instant::now()));
                        vec![ManagerMessage::Heartbeat]
                    }
                    AgentMessage::Statuses { reports, .. } => {
                        manager.reported.send_modify(|all| all.extend(reports.iter().map(|report| report.task)));
                        Vec::new()
                    }
                    _ => Vec::new(),
                };
                for answer in answers {
                    if tx.send(answer).await.is_err() {
                        return;
                    }
                }
            }
        });
        Ok(Box::pin(ReceiverStream::new(rx).map(Ok)))
    }

    async fn logs(&self, addr: &str, _: mpsc::Receiver<LogMessage>) -> Result<(), WireError> {
        Err(WireError::Connect { addr: addr.to_owned(), cause: "no test reads logs".into() })
    }
}

/// A host whose executor needs this long for each call.
struct SlowHost {
    delay: Duration,
    calls: Mutex<u64>,
    /// Containers that are running.
    containers: watch::Sender<Vec<TaskId>>,
}

impl SlowHost {
    fn new(delay: Duration) -> Arc<Self> {
        Arc::new(Self { delay, calls: Mutex::default(), containers: watch::channel(vec![TaskId(7)]).0 })
    }
}

fn unused<T>() -> Result<T, ExecError> {
    Err(ExecError { temporary: false, message: "no test starts tasks".to_owned() })
}

#[async_trait]
impl Executor for SlowHost {
    async fn describe(&self) -> NodeDescription {
        tokio::time::sleep(self.delay).await;
        let mut calls = self.calls.lock().unwrap();
        *calls += 1;
        NodeDescription { memory: *calls, ..NodeDescription::default() }
    }

    async fn set_dataplane(&self, _: DataPlane) -> Result<(), ExecError> {
        Ok(())
    }

    async fn dataplane(&self) -> Option<DataPlane> {
        None
    }

    async fn prepare(&self, _: &Assignment) -> Result<ContainerStatus, ExecError> {
        unused()
    }

    async fn start(&self, _: &Assignment, _: &[Arc<StoredFile>]) -> Result<Started, ExecError> {
        unused()
    }

    async fn healthy(&self, _: &Assignment) -> Result<ContainerEvent, ExecError> {
        unused()
    }

    async fn wait(&self, _: TaskId) -> Result<ContainerEvent, ExecError> {
        unused()
    }

    async fn shutdown(&self, _: TaskId) -> Result<(), ExecError> {
        tokio::time::sleep(self.delay).await;
        Ok(())
    }

    async fn remove(&self, task: TaskId) -> Result<(), ExecError> {
        self.containers.send_modify(|all| all.retain(|t| *t != task));
        Ok(())
    }

    async fn logs(&self, _: TaskId, _: LogOptions) -> Result<mpsc::Receiver<LogRecord>, ExecError> {
        unused()
    }

    async fn observe(&self) -> Vec<ObservedTask> {
        tokio::time::sleep(self.delay).await;
        let containers = self.containers.borrow().clone();
        let container = ContainerStatus::default;
        containers.iter().map(|t| ObservedTask { task: *t, container: container(), state: ObservedState::Running }).collect()
    }
}

/// A disk on which each write takes until `manager` has received two more heartbeats.
struct SlowDisk {
    manager: Arc<Manager>,
    written: watch::Sender<BTreeMap<String, bool>>,
}

impl FileStore for SlowDisk {
    fn put(&self, name: &str, _: &[u8], _: bool) -> std::io::Result<()> {
        let known = self.manager.heartbeats.borrow().len();
        let end = std::time::Instant::now() + Duration::from_secs(10);
        let arrived = || self.manager.heartbeats.borrow().len() >= known + 2;
        while !arrived() && std::time::Instant::now() < end {
            std::thread::sleep(Duration::from_millis(1));
        }
        self.written.send_modify(|all| _ = all.insert(name.to_owned(), arrived()));
        Ok(())
    }

    fn get(&self, _: &str) -> std::io::Result<Option<Vec<u8>>> {
        Ok(None)
    }

    fn delete(&self, _: &str) -> std::io::Result<()> {
        Ok(())
    }

    fn list(&self, _: &str) -> Vec<String> {
        Vec::new()
    }
}

async fn start(manager: &Arc<Manager>, host: &Arc<SlowHost>, written: &watch::Sender<BTreeMap<String, bool>>) -> Agent {
    let config = AgentConfig {
        host: Default::default(),
        node: NodeId(1),
        memory: Arc::new(SlowDisk { manager: manager.clone(), written: written.clone() }),
        uplink: Arc::new(Connection(manager.clone())),
        clock: Arc::new(SystemClock),
        managers: Vec::new(),
        own_manager: Some("m".to_owned()),
        addr: None,
        availability: Availability::Active,
        executor: host.clone(),
        pace: Pace::FASTEST,
    };
    Agent::start(config).await.0
}

#[tokio::test(start_paused = true)]
async fn slow_executor_does_not_delay_heartbeats() {
    let (manager, host) = (Manager::new(HEARTBEAT, Vec::new()), SlowHost::new(Duration::from_secs(10)));
    let agent = start(&manager, &host, &watch::channel(BTreeMap::new()).0).await;
    // Each description differs from the one before and reaches the manager.
    let mut descriptions = manager.descriptions.subscribe();
    descriptions.wait_for(|all| all.len() == 4).await.unwrap();
    assert!(host.containers.borrow().is_empty(), "the container without a task is removed");
    let heartbeats = manager.heartbeats.borrow().clone();
    let longest = heartbeats.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap();
    assert!(longest <= HEARTBEAT.mul_f64(1.0 + 2.0 * JITTER), "a heartbeat was {longest:?} late");
    assert!(heartbeats.len() > 100, "{} heartbeats", heartbeats.len());
    drop(agent);
}

#[tokio::test(start_paused = true)]
async fn own_manager_is_tried_when_the_list_and_the_operator_name_other_addresses() {
    let manager = Manager::new(HEARTBEAT, vec![(NodeId(1), GONE.to_owned())]);
    let agent = start(&manager, &SlowHost::new(Duration::ZERO), &watch::channel(BTreeMap::new()).0).await;
    manager.heartbeats.subscribe().wait_for(|all| all.len() == 2).await.unwrap();
    assert_eq!(agent.managers(), manager.managers);
    agent.add_manager(GONE.to_owned());
    let mut sessions = manager.agent.subscribe();
    agent.reconnect();
    tokio::time::timeout(Duration::from_secs(600), sessions.changed()).await.expect("no new session").unwrap();
}

#[tokio::test(start_paused = true)]
async fn heartbeats_answer_those_of_the_manager_and_continue_without_them() {
    let manager = Manager::new(HEARTBEAT, Vec::new());
    let host = SlowHost::new(Duration::ZERO);
    let agent = start(&manager, &host, &watch::channel(BTreeMap::new()).0).await;
    let mut heartbeats = manager.heartbeats.subscribe();
    heartbeats.wait_for(|all| all.len() == 2).await.unwrap();
    let to_agent = manager.agent.borrow().clone().unwrap();
    let mut sent = Vec::new();
    // Managers keep the period only on average.
    for pause in [300, 512, 448, 512, 512] {
        tokio::time::sleep(Duration::from_millis(pause)).await;
        sent.push(Instant::now());
        for _ in 0..3 {
            to_agent.send(ManagerMessage::Heartbeat).await.unwrap();
        }
    }
    let all = heartbeats.wait_for(|all| all.len() == 3 + sent.len()).await.unwrap().clone();
    assert_eq!(all[2..2 + sent.len()], sent);
    assert_eq!(all[2 + sent.len()] - sent[sent.len() - 1], HEARTBEAT.mul_f64(ANSWER_WITHIN));
    drop(agent);
}

#[tokio::test(start_paused = true)]
async fn unacknowledged_status_is_reported_in_the_next_session() {
    let manager = Manager::new(HEARTBEAT, Vec::new());
    let host = SlowHost::new(Duration::ZERO);
    let agent = start(&manager, &host, &watch::channel(BTreeMap::new()).0).await;
    manager.heartbeats.subscribe().wait_for(|all| all.len() > 3).await.unwrap();
    let mut reported = manager.reported.subscribe();
    agent.reporter.put(TaskId(1), &TaskStatus::default());
    reported.wait_for(|all| all == &[TaskId(1)]).await.unwrap();
    agent.reconnect();
    let again = tokio::time::timeout(100 * HEARTBEAT, reported.wait_for(|all| all == &[TaskId(1); 2])).await;
    assert!(again.is_ok(), "the managers never learn the status");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_disk_does_not_delay_heartbeats() {
    let managers = vec![(NodeId(1), "m".to_owned()), (NodeId(2), "n".to_owned())];
    let (manager, host) = (Manager::new(Duration::from_millis(5), managers), SlowHost::new(Duration::ZERO));
    let written = watch::channel(BTreeMap::new()).0;
    let agent = start(&manager, &host, &written).await;
    let mut writes = written.subscribe();
    let write = writes.wait_for(|all| !all.is_empty()).await.unwrap().clone();
    assert_eq!(write, [("managers.json".to_owned(), true)].into(), "heartbeats arrived during the write");
    drop(agent);
}
