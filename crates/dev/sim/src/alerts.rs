//! Alerts while the leader changes all the time: each lasting problem causes one message, and one when it is over.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use skep_manager::AlertSender;
use skep_types::alert::{AlertFailure, AlertMessage, AlertRequest, AlertSubject, Webhook};
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::spec::{RestartPolicy, ServiceMode, ServiceSpec, TaskSpec};
use skep_types::sync::lock;
use tokio::time::Instant;

use crate::executor::CRASHING;
use crate::run::{form, kill, simulated, start};
use crate::schedule::{Event, Size};
use crate::world::World;

/// Time until a request arrives at the webhook, and the same for its response.
const LATENCY: Duration = Duration::from_millis(150);
/// Time for which a problem must last.
const DELAY: Duration = Duration::from_secs(20);
/// Time for which the problems last, and for which the simulation continues afterwards.
const PHASE: Duration = Duration::from_secs(100);

/// The server to which alerts are sent. It is reachable from every host.
#[derive(Debug, Default)]
pub(crate) struct Inbox(Mutex<Vec<AlertMessage>>);

impl Inbox {
    fn lock(&self) -> MutexGuard<'_, Vec<AlertMessage>> {
        lock(&self.0)
    }
}

/// Sends alerts from one host until its daemon is killed.
pub(crate) struct SimAlerts {
    pub(crate) world: Arc<World>,
    pub(crate) host: usize,
    pub(crate) incarnation: u64,
}

#[async_trait]
impl AlertSender for SimAlerts {
    async fn send(&self, _: &Webhook, message: &AlertMessage) -> Result<(), AlertFailure> {
        let is_alive = || self.world.hosts[self.host].incarnation() == self.incarnation;
        tokio::time::sleep(LATENCY).await;
        if is_alive() {
            self.world.inbox.lock().push(message.clone());
        }
        tokio::time::sleep(LATENCY).await;
        if is_alive() { Ok(()) } else { std::future::pending().await }
    }

    async fn publish(&self, _: &str, _: &[std::net::Ipv4Addr]) -> Result<(), String> {
        Err("the simulator has no address hook".to_owned())
    }
}

/// Sends a request until a manager has executed it.
pub(crate) async fn call(world: &World, request: ControlRequest) -> Result<ControlResponse, String> {
    let end = Instant::now() + PHASE;
    loop {
        let error = match world.leader() {
            Some(manager) => match manager.call(request.clone()).await {
                Ok(response) => return Ok(response),
                Err(e) => e.message,
            },
            None => "there is no leader".to_owned(),
        };
        if Instant::now() > end {
            return Err(error);
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

fn service(image: &str) -> Box<ServiceSpec> {
    let mut task = TaskSpec::default();
    task.container.image = image.to_owned();
    task.restart = Some(RestartPolicy { delay: Duration::from_secs(1), ..RestartPolicy::default() });
    Box::new(ServiceSpec { name: "web".into(), mode: ServiceMode::Replicated { replicas: 1 }, task, ..ServiceSpec::default() })
}

/// Records a fault, so that no check takes its consequences for errors.
fn note(world: &World, event: &Event) {
    world.check.healthy.note(event, world.hosts.len());
}

/// Changes the leader every few seconds: it transfers its leadership, is cut off, or its daemon is killed.
pub(crate) async fn change_leaders(world: &Arc<World>, seed: u64) {
    let end = Instant::now() + PHASE;
    let mut turn = seed;
    while Instant::now() < end {
        tokio::time::sleep(Duration::from_millis(6_000 + turn * 1_717 % 5_000)).await;
        turn += u64::from(change_leader(world, turn).await);
    }
}

/// Changes the leader in the way that `turn` selects. Returns false if there is none.
pub(crate) async fn change_leader(world: &Arc<World>, turn: u64) -> bool {
    let Some(leader) = world.leading_host() else { return false };
    match (turn % 3, world.hosts[leader].manager()) {
        (0, Some(manager)) => manager.hand_over().await,
        (1, _) => {
            note(world, &Event::Isolate(leader, true));
            world.isolate(leader, true);
            tokio::time::sleep(Duration::from_secs(4)).await;
            world.isolate(leader, false);
            note(world, &Event::Isolate(leader, false));
        }
        _ => {
            note(world, &Event::Kill(leader));
            kill(world, leader, false);
            tokio::time::sleep(Duration::from_secs(3)).await;
            start(world, leader);
            note(world, &Event::Start(leader));
        }
    }
    true
}

/// Returns the messages about each object in their order: `+` for a new problem, and `-` for its end. A leader that is killed at the moment at
/// which it has sent a message cannot store this. The message is then repeated with the same number.
fn stories(messages: &[AlertMessage]) -> Result<BTreeMap<AlertSubject, String>, String> {
    let mut by_number = BTreeMap::new();
    for message in messages {
        let first = by_number.entry(message.number).or_insert_with(|| message.lines.clone());
        if *first != message.lines {
            return Err(format!("two messages have the number {}: {first:?} and {:?}", message.number, message.lines));
        }
    }
    let mut stories: BTreeMap<AlertSubject, String> = BTreeMap::new();
    for line in by_number.into_values().flatten() {
        stories.entry(line.subject).or_default().push(if line.ended.is_some() { '-' } else { '+' });
    }
    Ok(stories)
}

/// Simulates a lost node, a full disk and a crashing service while the leader changes.
///
/// # Errors
/// A description of the wrong messages.
///
/// # Panics
/// If the runtime cannot be created.
pub fn alerts_with_changing_leaders(seed: u64) -> Result<(), String> {
    simulated(seed, async {
        let size = Size { managers: 3, hosts: 5, ..Size::default() };
        let world = World::new(seed, size, Instant::now());
        form(&world, size).await?;
        let url = Some("https://sim.example/secret".to_owned().into());
        let settings = AlertRequest::Configure { url, format: None, delay: Some(DELAY) };
        call(&world, ControlRequest::Alerts(settings)).await?;
        call(&world, ControlRequest::CreateService { spec: service(CRASHING) }).await?;
        let (full, lost) = (3, 4);
        world.hosts[full].executor.set_full_disk(true);
        note(&world, &Event::PowerOff(lost));
        kill(&world, lost, true);
        change_leaders(&world, seed).await;
        let begun = stories(&world.inbox.lock())?;
        world.hosts[full].executor.set_full_disk(false);
        start(&world, lost);
        note(&world, &Event::Start(lost));
        let service_id = match call(&world, ControlRequest::GetService { target: "web".into() }).await? {
            ControlResponse::Services(found) => found.first().map(|s| (s.id, s.meta.version)),
            _ => None,
        };
        let (id, version) = service_id.ok_or("the service is missing")?;
        let (target, spec) = (id.to_string(), service("sim:1"));
        call(&world, ControlRequest::UpdateService { target, version, spec, rollback: false }).await?;
        change_leaders(&world, seed + 1).await;
        tokio::time::sleep(PHASE).await;
        let node = |i: usize| world.hosts[i].node().unwrap_or_default();
        let subjects = [AlertSubject::Node(node(lost)), AlertSubject::Disk(node(full)), AlertSubject::Service(id)];
        let expected = |story: &str| subjects.iter().map(|subject| (*subject, story.to_owned())).collect::<BTreeMap<_, _>>();
        let ended = stories(&world.inbox.lock())?;
        let violation = world.check.violation();
        world.hosts.iter().for_each(|h| h.kill(true));
        if let Some(violation) = violation {
            return Err(format!("{violation:?}"));
        }
        if begun != expected("+") || ended != expected("+-") {
            return Err(format!("first {begun:?}, at the end {ended:?}, instead of {:?}", expected("+-")));
        }
        Ok(())
    })
}
