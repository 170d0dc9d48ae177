//! Groups and containers of the swarm socket while hosts lose their power, nodes are drained and leaders change: each member ends beside its
//! main task, and no container gets a second task.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use skep_state::Store;
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::object::{Task, TaskState};
use skep_types::spec::{Availability, HostSettings, ServiceMode, ServiceSpec, UpdateConfig, UpdateOrder};
use skep_types::swarm_host::JobChange;
use skep_types::{ServiceId, TaskId};
use tokio::time::Instant;

use crate::alerts::{call, change_leader};
use crate::check::converged;
use crate::rng::Rng;
use crate::run::{apply_event, form, simulated};
use crate::schedule::{Event, Size};
use crate::world::World;

const SIZE: (usize, usize) = (3, 6);
const MAIN: &str = "app";
/// The second member joins the network namespace of the main task.
const MEMBERS: [&str; 2] = ["agent", "proxy"];
const STEPS: u64 = 14;
/// Max time until the swarm has converged after the last step.
const LIMIT: Duration = Duration::from_secs(300);

fn spec(name: &str, rng: &mut Rng) -> ServiceSpec {
    let order = if rng.chance(500) { UpdateOrder::StartFirst } else { UpdateOrder::StopFirst };
    let update = Some(UpdateConfig { order, ..UpdateConfig::default() });
    let mut spec =
        ServiceSpec { name: name.to_owned(), mode: ServiceMode::Replicated { replicas: 3 }, update, ..ServiceSpec::default() };
    "sim:1".clone_into(&mut spec.task.container.image);
    if name != MAIN {
        spec.labels.insert(skep_options::GROUP.to_owned(), MAIN.to_owned());
    }
    if name == MEMBERS[1] {
        let mut settings = HostSettings::default();
        settings.host.network_mode = format!("service:{MAIN}");
        spec.task.container.settings = Some(Box::new(settings));
    }
    spec
}

/// Changes a service. A refusal is no error: the planner may have changed the service meanwhile.
async fn update(world: &World, name: &str, change: impl FnOnce(&mut ServiceSpec)) {
    let Some(leader) = world.leader() else { return };
    let Some(service) = leader.store().service_by_name(name).cloned() else { return };
    let mut spec = Box::new(service.spec.clone());
    change(&mut spec);
    let (target, version) = (service.id.to_string(), service.meta.version);
    let _ = leader.call(ControlRequest::UpdateService { target, version, spec, rollback: false }).await;
}

async fn set_availability(world: &World, host: usize, availability: Availability) -> Result<(), String> {
    let target = world.hosts[host].node().ok_or("the host has no node")?.to_string();
    let end = Instant::now() + LIMIT;
    while Instant::now() < end {
        let ControlResponse::Nodes(views) = call(world, ControlRequest::GetNode { target: target.clone() }).await? else {
            break;
        };
        let node = &views.first().ok_or("the node is missing")?.node;
        let spec = skep_types::spec::NodeSpec { availability, ..node.spec.clone() };
        let request = ControlRequest::UpdateNode { target: target.clone(), version: node.meta.version, spec };
        if let Some(leader) = world.leader()
            && leader.call(request).await.is_ok()
        {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Err(format!("node {target} cannot be changed"))
}

async fn step(world: &Arc<World>, number: u64, rng: &mut Rng) -> Result<(), String> {
    let worker = SIZE.0 + rng.below(SIZE.1 - SIZE.0);
    let pause = Duration::from_millis(rng.range(0..12_000));
    match rng.range(0..6) {
        0 => {
            apply_event(world, &Event::PowerOff(worker));
            tokio::time::sleep(pause).await;
            apply_event(world, &Event::Start(worker));
        }
        1 => {
            set_availability(world, worker, Availability::Drain).await?;
            tokio::time::sleep(pause).await;
            set_availability(world, worker, Availability::Active).await?;
        }
        2 => drop(change_leader(world, number).await),
        3 => {
            let replicas = rng.range(1..6);
            update(world, MAIN, |spec| spec.mode = ServiceMode::Replicated { replicas }).await;
        }
        _ => {
            let name = [MAIN, MEMBERS[0], MEMBERS[1]][rng.below(3)];
            update(world, name, |spec| spec.task.container.image = format!("sim:{}", number + 2)).await;
        }
    }
    let mut container = ServiceSpec { name: format!("c{number}"), ..ServiceSpec::default() };
    "sim:1".clone_into(&mut container.task.container.image);
    call(world, ControlRequest::ChangeJob(ServiceId(u128::from(number) + 1), JobChange::Create(Box::new(container)))).await?;
    tokio::time::sleep(Duration::from_millis(rng.range(0..8_000))).await;
    Ok(())
}

/// Notes the task of each container until the simulation ends. Returns when one has got another task.
async fn second_task(world: &World) -> String {
    let mut first: BTreeMap<ServiceId, TaskId> = BTreeMap::new();
    loop {
        for task in world.leader().iter().flat_map(|leader| leader.store().tasks().cloned().collect::<Vec<_>>()) {
            if task.is_container() && *first.entry(task.service).or_insert(task.id) != task.id {
                return format!("{} has a second task", task.service_name);
            }
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

fn check_members(store: &Store) -> Result<(), String> {
    let running = |name: &str| -> BTreeMap<u64, Arc<Task>> {
        let tasks = store.service_by_name(name).into_iter().flat_map(|service| store.tasks_of_service(service.id));
        let tasks = tasks.filter(|task| task.is_desired() && task.status.state == TaskState::Running);
        tasks.map(|task| (task.slot, Arc::clone(task))).collect()
    };
    let main = running(MAIN);
    for name in MEMBERS {
        let members = running(name);
        let is_beside = |(slot, task): (&u64, &Arc<Task>)| {
            let joins: Vec<String> = (name == MEMBERS[1]).then(|| task.container_name()).into_iter().collect();
            members.get(slot).is_some_and(|member| member.node == task.node && *member.joins == *joins)
        };
        if main.is_empty() || members.len() != main.len() || !main.iter().all(is_beside) {
            return Err(format!("{name} does not run beside {MAIN}: {members:?}, {main:?}"));
        }
    }
    Ok(())
}

async fn run(world: &Arc<World>, seed: u64) -> Result<(), String> {
    let mut rng = Rng::new(seed);
    for name in [MAIN, MEMBERS[0], MEMBERS[1]] {
        call(world, ControlRequest::CreateService { spec: Box::new(spec(name, &mut rng)) }).await?;
    }
    for number in 0..STEPS {
        step(world, number, &mut rng).await?;
    }
    let store = world.leader().ok_or("there is no leader")?.store();
    if store.container_jobs().next().is_none() {
        return Err("no container has stayed".to_owned());
    }
    // The check of convergence then also finds containers that their nodes have kept.
    for job in store.container_jobs() {
        if let Some(leader) = world.leader() {
            let _ = leader.call(ControlRequest::RemoveService { target: job.id.to_string() }).await;
        }
    }
    let end = Instant::now() + LIMIT;
    loop {
        let result = converged(world).and_then(|()| check_members(&world.leader().ok_or("there is no leader")?.store()));
        if result.is_ok() || Instant::now() > end {
            return result;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Simulates a group and containers of the swarm socket under faults and changes.
///
/// # Errors
/// A description of a member without its main task, or of a container that ran twice or stayed.
///
/// # Panics
/// If the runtime cannot be created.
pub fn groups_and_containers_under_faults(seed: u64) -> Result<(), String> {
    simulated(seed, async {
        let size = Size { managers: SIZE.0, hosts: SIZE.1, ..Size::default() };
        let world = World::new(seed, size, Instant::now());
        form(&world, size).await?;
        let result = tokio::select! {
            biased;
            problem = second_task(&world) => Err(problem),
            result = run(&world, seed) => result,
        };
        let violation = world.check.violation();
        world.hosts.iter().for_each(|host| host.kill(true));
        violation.map_or(result, |violation| Err(violation.to_string()))
    })
}
