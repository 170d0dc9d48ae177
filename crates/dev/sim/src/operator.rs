//! Simulates users, who call the managers like the API does. Acknowledged changes are recorded and compared with later
//! reads. An error means that the outcome is unknown.

use std::sync::Arc;
use std::time::Duration;

use skep_manager::Manager;
use skep_types::NodeId;
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::object::{Node, NodeState, Service, TaskState, TaskStatus};
use skep_types::spec::*;
use skep_wire::ControlCall;
use tokio::time::Instant;

use crate::check::Invariant;
use crate::clock::ZONE;
use crate::executor::SHORT_JOB;
use crate::rng::Rng;
use crate::schedule::Operation;
use crate::world::World;

/// Maximum numbers of services and networks, low enough to cause conflicts.
const MAX_SERVICES: usize = 12;
const MAX_NETWORKS: usize = 4;
/// How long users try both sides of a network partition, and their timeout.
const BOTH_SIDES: Duration = Duration::from_secs(5);
const PATIENCE: Duration = Duration::from_millis(500);
/// Minimum and maximum number of managers, so that the swarm survives.
const MANAGERS: std::ops::RangeInclusive<usize> = 3..=7;
/// More observers would only slow the simulation down.
const MAX_OBSERVERS: usize = 3;

fn of<T>(all: &[T], which: u64) -> Option<&T> {
    // The remainder is smaller than the length, so the cast is safe.
    (!all.is_empty()).then(|| &all[(which % all.len() as u64) as usize])
}

/// Executes an operation through the manager `m`. Does nothing if the operation is not possible at the moment.
pub(crate) async fn operate(world: Arc<World>, m: Arc<Manager>, op: Operation) {
    let check = world.check.clone();
    let store = m.store();
    let services: Vec<Arc<Service>> = store.services().cloned().collect();
    match op {
        Operation::Read => {
            let expected = check.history.expected();
            if let Ok(ControlResponse::Services(found)) = m.call(ControlRequest::ListServices).await {
                check.check(Invariant::Durability, expected.seen(found.iter().map(|s| &**s), &check.history.expected()));
            }
        }
        Operation::Create { number, dice } => {
            if services.len() >= MAX_SERVICES {
                return;
            }
            let spec = Box::new(spec(&store, number, dice));
            if let Ok(ControlResponse::ServiceCreated { id }) = m.call(ControlRequest::CreateService { spec }).await {
                check.history.created(id);
            }
        }
        Operation::Scale(which, dice) => {
            update(&world, &m, of(&services, which), |s| match &mut s.mode {
                ServiceMode::Replicated { replicas } => *replicas = dice % 20,
                ServiceMode::ReplicatedJob { total_completions, .. } => *total_completions = dice % 20,
                ServiceMode::Global | ServiceMode::GlobalJob => s.task.force_update += 1,
            })
            .await;
        }
        Operation::Update(which, dice) => {
            update(&world, &m, of(&services, which), |s| {
                let is_short = s.task.container.image.starts_with(SHORT_JOB);
                s.task.container.image =
                    if is_short { format!("{SHORT_JOB}{}", dice % 40) } else { format!("sim:{}", dice % 1000) };
            })
            .await;
        }
        Operation::Reschedule(which, dice) => {
            let jobs: Vec<Arc<Service>> = services.into_iter().filter(|s| s.schedule.is_some()).collect();
            let change = |s: &mut ServiceSpec| {
                s.labels.retain(|key, _| !key.starts_with("skep.schedule"));
                s.labels.extend(schedule_of(&mut Rng::new(dice)));
                if dice.is_multiple_of(3) {
                    s.labels.insert("skep.schedule.pause".into(), "true".into());
                }
            };
            update(&world, &m, of(&jobs, which), change).await;
        }
        Operation::RunNow(which) => {
            let jobs: Vec<Arc<Service>> = services.into_iter().filter(|s| s.schedule.is_some()).collect();
            update(&world, &m, of(&jobs, which), |s| s.task.force_update += 1).await;
        }
        Operation::Autoscale(which, dice) => {
            let replicated = services.into_iter().filter(|s| matches!(s.spec.mode, ServiceMode::Replicated { .. }));
            let change = |s: &mut ServiceSpec| {
                s.labels.retain(|key, _| !key.starts_with("skep.scale."));
                if !dice.is_multiple_of(4) {
                    s.labels.extend(limits(&mut Rng::new(dice)));
                }
            };
            update(&world, &m, of(&replicated.collect::<Vec<_>>(), which), change).await;
        }
        Operation::RollBack(which) => {
            let Some(s) = of(&services, which) else { return };
            let (target, version) = (s.id.to_string(), s.meta.version);
            let call = ControlRequest::UpdateService { target, version, spec: Box::new(s.spec.clone()), rollback: true };
            if m.call(call).await.is_ok() {
                check.check(Invariant::Durability, check.history.updated(s.id, version));
            }
        }
        Operation::Remove(which) => {
            let Some(s) = of(&services, which) else { return };
            check.history.removing(s.id);
            if m.call(ControlRequest::RemoveService { target: s.id.to_string() }).await.is_ok() {
                check.history.removed(s.id);
            }
        }
        Operation::CreateNetwork(dice) => {
            if store.networks().count() > MAX_NETWORKS {
                return;
            }
            let spec = NetworkSpec {
                name: format!("net{}", dice % 100),
                labels: Labels::new(),
                // Some networks are small, so that their addresses run out.
                subnet: dice.is_multiple_of(3).then(|| skep_types::Ipv4Net::new([172, 16, (dice >> 8) as u8, 0].into(), 27)),
                ipv6: dice.is_multiple_of(5),
                ..NetworkSpec::default()
            };
            let _ = m.call(ControlRequest::CreateNetwork { spec }).await;
        }
        Operation::RemoveNetwork(which) => {
            let all: Vec<_> = store.networks().filter(|n| !n.spec.ingress).cloned().collect();
            let Some(n) = of(&all, which) else { return };
            let _ = m.call(ControlRequest::RemoveNetwork { target: n.id.to_string() }).await;
        }
        Operation::Availability(which, dice) => {
            let a = match dice % 5 {
                0 => Availability::Drain,
                1 => Availability::Pause,
                _ => Availability::Active,
            };
            let drain = if dice / 5 % 2 == 0 { "update" } else { "at-once" };
            let change = |s: &mut NodeSpec| {
                s.availability = a;
                s.labels.insert("skep.drain".into(), drain.into());
            };
            change_node(&m, which, |_| true, change).await;
        }
        Operation::Promote(which) => {
            if voters(&store) < *MANAGERS.end() {
                let promote = |s: &mut NodeSpec| (s.role, s.observer) = (Role::Manager, false);
                change_node(&m, which, |n| !n.spec.is_voter() && n.state == NodeState::Ready, promote).await;
            }
        }
        Operation::Observe(which) => {
            if store.managers().filter(|n| n.spec.is_observer()).count() < MAX_OBSERVERS {
                change_node(&m, which, |n| is_spare(&store, n), |s| (s.role, s.observer) = (Role::Manager, true)).await;
            }
        }
        Operation::Demote(which) => {
            change_node(&m, which, |n| n.spec.role == Role::Manager && is_spare(&store, n), |s| s.role = Role::Worker).await;
        }
        Operation::DemoteAndPromote(which, ms) => {
            let all: Vec<_> =
                store.managers().filter(|n| n.spec.role == Role::Manager && is_spare(&store, n)).cloned().collect();
            let Some(n) = of(&all, which) else { return };
            change_node(&m, 0, |o| o.id == n.id, |s| s.role = Role::Worker).await;
            tokio::time::sleep(Duration::from_millis(ms)).await;
            change_node(&m, 0, |o| o.id == n.id, |s| (s.role, s.observer) = (Role::Manager, n.spec.observer)).await;
        }
        Operation::RemoveNode(which) => {
            let all: Vec<_> =
                store.nodes().filter(|n| n.role == Role::Worker && n.spec.role == Role::Worker).cloned().collect();
            let Some(n) = of(&all, which) else { return };
            let _ = m.call(ControlRequest::RemoveNode { target: n.id.to_string(), force: true }).await;
        }
    }
}

/// While the leader's host is cut off, reads there and writes on the other side. A read that succeeds must return
/// everything that was written before it started.
pub(crate) async fn use_both_sides(world: Arc<World>, cut: usize) {
    let end = Instant::now() + BOTH_SIDES;
    let reads = async {
        while Instant::now() < end {
            if let Some(m) = world.hosts[cut].manager() {
                let _ = tokio::time::timeout(PATIENCE, operate(world.clone(), m, Operation::Read)).await;
            }
            tokio::time::sleep(PATIENCE / 10).await;
        }
    };
    let writes = async {
        while Instant::now() < end {
            let others = world.hosts.iter().enumerate().filter(|(i, _)| *i != cut);
            if let Some(m) = others.filter_map(|(_, h)| h.manager()).next() {
                let first = m.store().services().next().cloned();
                let _ = tokio::time::timeout(PATIENCE, update(&world, &m, first.as_ref(), |_| {})).await;
            }
            tokio::time::sleep(PATIENCE / 10).await;
        }
    };
    tokio::join!(reads, writes);
}

async fn update(world: &World, m: &Manager, s: Option<&Arc<Service>>, f: impl FnOnce(&mut ServiceSpec)) {
    let Some(s) = s else { return };
    let mut spec = s.spec.clone();
    f(&mut spec);
    let stamp = world.check.history.stamp(&mut spec);
    let (target, version) = (s.id.to_string(), s.meta.version);
    let call = ControlRequest::UpdateService { target, version, spec: Box::new(spec), rollback: false };
    match m.call(call).await {
        Ok(_) => world.check.check(Invariant::Durability, world.check.history.updated(s.id, version)),
        Err(e) if e.message.contains("update out of sequence") => {
            world.check.check(Invariant::Durability, world.check.history.rejected(&stamp));
        }
        Err(_) => {}
    }
}

async fn change_node(m: &Manager, which: u64, may: impl Fn(&Node) -> bool, f: impl FnOnce(&mut NodeSpec)) {
    let store = m.store();
    let all: Vec<_> = store.nodes().filter(|n| may(n)).cloned().collect();
    let Some(n) = of(&all, which) else { return };
    let mut spec = n.spec.clone();
    f(&mut spec);
    let _ = m.call(ControlRequest::UpdateNode { target: n.id.to_string(), version: n.meta.version, spec }).await;
}

fn voters(store: &skep_state::Store) -> usize {
    store.managers().filter(|n| n.spec.is_voter()).count()
}

/// True if the swarm has enough voters without this node.
fn is_spare(store: &skep_state::Store, node: &Node) -> bool {
    !node.spec.is_voter() || voters(store) > *MANAGERS.start()
}

/// Returns the labels of a random schedule with frequent runs.
fn schedule_of(rng: &mut Rng) -> Labels {
    let times = match rng.range(0..4) {
        0 => "* * * * *".to_owned(),
        1 => "*/2 0-23 * * *".to_owned(),
        _ => format!("every {}s", rng.range(10..60)),
    };
    let overlap = ["skip", "wait", "replace"][rng.below(3)];
    let mut labels = [("skep.schedule", times), ("skep.schedule.overlap", overlap.to_owned())].to_vec();
    if rng.chance(500) {
        labels.push(("skep.schedule.zone", ZONE.to_owned()));
    }
    if rng.chance(300) {
        labels.push(("skep.schedule.spread", format!("{}s", rng.range(1..20))));
    }
    if rng.chance(300) {
        labels.push(("skep.schedule.late", format!("{}s", rng.range(0..60))));
    }
    labels.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

/// Returns the labels of autoscaling with random limits and a short delay.
fn limits(rng: &mut Rng) -> Labels {
    let min = rng.range(1..4);
    let max = min + rng.range(0..12);
    let tenths = rng.range(3..40);
    let hold = rng.range(15..90);
    let mut labels = [("min", min.to_string()), ("max", max.to_string()), ("hold", format!("{hold}s"))].to_vec();
    let follows_number = rng.chance(300);
    if follows_number {
        labels.push(("value", format!("http://queue{}/length", rng.range(0..4))));
        labels.push(("each", rng.range(20..200).to_string()));
    }
    if !follows_number || rng.chance(500) {
        labels.push(("cpu", format!("{}.{}", tenths / 10, tenths % 10)));
    }
    if rng.chance(100) {
        labels.push(("mode", "watch".to_owned()));
    }
    labels.into_iter().map(|(key, value)| (format!("skep.scale.{key}"), value)).collect()
}

fn spec(store: &skep_state::Store, number: u64, dice: u64) -> ServiceSpec {
    let mut rng = Rng::new(dice);
    let mut task = TaskSpec::default();
    task.container.image = "sim:1".into();
    task.restart = Some(RestartPolicy { delay: Duration::from_millis(rng.range(0..5_000)), ..RestartPolicy::default() });
    if rng.chance(400) {
        task.networks = store
            .networks()
            .filter(|n| !n.spec.ingress)
            .take(1 + rng.below(2))
            .map(|n| NetworkAttachmentSpec { target: n.id, aliases: vec![], driver_opts: Labels::new() })
            .collect();
    }
    if rng.chance(300) {
        task.resources.reserve_nano_cpus = rng.range(1..4) * 250_000_000;
    }
    if rng.chance(200) {
        task.placement.max_replicas = rng.range(1..4);
    }
    if rng.chance(150) {
        task.placement.constraints = vec!["node.role==worker".into()];
    }
    let port = |target| PortConfig {
        name: String::new(),
        protocol: Protocol::Tcp,
        target,
        published: 0,
        mode: PublishMode::Ingress,
        host_ip: None,
    };
    let ports = if rng.chance(500) { vec![port(80)] } else { vec![] };
    let order = if rng.chance(400) { UpdateOrder::StartFirst } else { UpdateOrder::StopFirst };
    let config = |rng: &mut Rng| UpdateConfig {
        parallelism: rng.range(0..4),
        delay: Duration::from_millis(rng.range(0..3_000)),
        failure_action: match rng.range(0..3) {
            0 => FailureAction::Continue,
            1 => FailureAction::Rollback,
            _ => FailureAction::Pause,
        },
        monitor: Duration::from_millis(rng.range(0..5_000)),
        max_failure_ratio: 0.2,
        order,
    };
    let update = Some(config(&mut rng));
    let rollback = Some(UpdateConfig { failure_action: FailureAction::Pause, ..config(&mut rng) });
    let mode = match rng.range(0..10) {
        0 | 1 => ServiceMode::Global,
        2 => ServiceMode::ReplicatedJob { max_concurrent: rng.range(1..5), total_completions: rng.range(0..10) },
        3 => ServiceMode::GlobalJob,
        _ => ServiceMode::Replicated { replicas: rng.range(0..15) },
    };
    // Jobs have no update settings.
    let (update, rollback) = if mode.is_job() { (None, None) } else { (update, rollback) };
    let mut labels = Labels::new();
    for (option, longest) in [("skep.restart.backoff", 20), ("skep.update.deadline", 30)] {
        if rng.chance(200) {
            labels.insert(option.into(), format!("{}s", rng.range(5..longest)));
        }
    }
    if matches!(mode, ServiceMode::Replicated { .. }) && rng.chance(300) {
        labels.insert("skep.rebalance".into(), "on".into());
    }
    if matches!(mode, ServiceMode::Replicated { .. }) && rng.chance(300) {
        labels.extend(limits(&mut rng));
    }
    if mode.is_job() && rng.chance(600) {
        labels.extend(schedule_of(&mut rng));
        task.container.image = format!("{SHORT_JOB}{}", rng.range(1..40));
    }
    if rng.chance(250) {
        task.container.mounts = vec![Mount { source: "data".into(), target: "/data".into(), ..Mount::default() }];
        // The default would delay the convergence at the end.
        labels.insert("skep.volume.wait".into(), format!("{}s", rng.range(0..20)));
    }
    ServiceSpec {
        name: format!("service{number}"),
        labels,
        mode,
        task,
        update,
        rollback,
        endpoint: EndpointSpec { mode: EndpointMode::Vip, ports },
        traefik: Vec::new(),
        omitted: Default::default(),
    }
}

/// Reports failures of tasks that belong to other nodes.
pub(crate) async fn forge_reports(world: Arc<World>, m: Arc<Manager>, forger: NodeId) {
    let store = m.store();
    let status = TaskStatus { state: TaskState::Failed, message: "forged".into(), ..TaskStatus::default() };
    let others = store.tasks().filter(|t| t.node.is_some_and(|n| n != forger)).take(5);
    let reports = others.map(|t| (forger, skep_types::control::StatusReport { task: t.id, status: status.clone() })).collect();
    if let Some((_, leader)) =
        world.hosts.iter().enumerate().find_map(|(i, h)| Some((i, h.manager().filter(|m| m.is_leading())?)))
    {
        let who = skep_pki::Identity { node: forger, role: Role::Manager, cluster: skep_types::ClusterId(4711) };
        let _ = leader.handler().control(who, ControlCall::Statuses { reports }).await;
    }
}
