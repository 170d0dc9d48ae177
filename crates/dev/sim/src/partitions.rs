//! Partitions of the data path, in one direction or in both, while the heartbeats continue. The agents probe each other.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use skep_agent::Underlay;
use skep_options::encryption::ENCRYPTION;
use skep_state::Store;
use skep_types::TaskId;
use skep_types::control::ControlRequest;
use skep_types::object::{NodeState, TaskState};
use skep_types::spec::{PortConfig, Protocol, PublishMode, ServiceMode, ServiceSpec};
use skep_types::sync::lock;
use skep_types::underlay::{FloatingClaim, HostNetwork, Probe, ProbeRound, TunnelStage};
use tokio::time::{Instant, sleep};

use crate::alerts::call;
use crate::check::planes_are_complete;
use crate::rng::Rng;
use crate::run::{apply_event, form, simulated};
use crate::schedule::{Event, Size};
use crate::world::World;

const HOSTS: usize = 6;
const MANAGERS: usize = 3;
/// Time after which no node sends requests into a partition.
const AVOIDED: Duration = Duration::from_secs(10);
/// Time after which the managers have acted, or have returned to the state without a fault.
const SETTLED: Duration = Duration::from_secs(40);

/// The network between the hosts, as one of them uses it.
pub(crate) struct SimUnderlay {
    pub(crate) world: Arc<World>,
    pub(crate) host: usize,
    pub(crate) answered: Mutex<Vec<Probe>>,
}

fn exchanges(world: &World, from: usize, to: usize) -> bool {
    world.can_talk(from, to) && !world.net.drops_data(from, to) && !world.net.drops_data(to, from)
}

#[async_trait]
impl Underlay for SimUnderlay {
    fn probe(&self, round: &ProbeRound) -> Result<Vec<Probe>, String> {
        let world = &self.world;
        let has_tunnel =
            |host: usize| world.hosts[host].executor.plane().is_some_and(|plane| plane.underlay.path.tunnel.is_some());
        let is_answered = |probe: &&Probe| {
            world
                .host_of(probe.node)
                .is_some_and(|to| exchanges(world, self.host, to) && (!probe.uses_tunnel || has_tunnel(to)))
        };
        Ok(std::mem::replace(&mut lock(&self.answered), round.probes.iter().filter(is_answered).copied().collect()))
    }

    async fn float(&self, _: FloatingClaim) -> Result<(), String> {
        Err("the simulator has no links".to_owned())
    }

    async fn network(&self) -> Result<HostNetwork, String> {
        Ok(HostNetwork::default())
    }

    fn interfaces(&self) -> Vec<(String, Ipv4Addr)> {
        Vec::new()
    }
}

fn store(world: &World) -> Result<Arc<Store>, String> {
    Ok(world.leader().ok_or("there is no leader")?.store())
}

/// Returns the running tasks with their hosts.
fn tasks(world: &World) -> Result<BTreeSet<(TaskId, usize)>, String> {
    let store = store(world)?;
    let running = store.tasks_from(TaskId(0)).filter(|task| task.is_desired() && task.status.state == TaskState::Running);
    Ok(running.filter_map(|task| Some((task.id, world.host_of(task.node?)?))).collect())
}

/// Checks that a host sends requests only to tasks that it reaches, if there are such tasks, and that it has backends at all.
fn check_backends(world: &World) -> Result<(), String> {
    for from in (0..HOSTS).filter(|host| world.hosts[*host].is_up()) {
        let plane = world.hosts[from].executor.plane().unwrap_or_default();
        let hosts: BTreeSet<usize> = plane.ingress_backends().filter_map(|backend| world.host_of(backend.node)).collect();
        let reached = hosts.iter().filter(|to| **to == from || exchanges(world, from, **to)).count();
        if hosts.is_empty() || (reached > 0 && reached < hosts.len()) {
            return Err(format!("host {from} sends requests to {hosts:?}, of which it reaches {reached}"));
        }
    }
    Ok(())
}

/// Returns the hosts for which the managers name a problem.
fn troubled(world: &World) -> Result<BTreeSet<usize>, String> {
    let store = store(world)?;
    let nodes = store.nodes().filter(|node| skep_plan::underlay::problem(&store, node).is_some());
    Ok(nodes.filter_map(|node| world.host_of(node.id)).collect())
}

fn expect<T: PartialEq + std::fmt::Debug>(what: &str, found: T, expected: T) -> Result<(), String> {
    if found == expected { Ok(()) } else { Err(format!("{what}: {found:?} instead of {expected:?}")) }
}

/// Begins a fault, checks its effects, and ends it.
async fn partition(world: &Arc<World>, rng: &mut Rng) -> Result<(), String> {
    let before = tasks(world)?;
    let one = rng.below(HOSTS);
    let other = (one + 1 + rng.below(HOSTS - 1)) % HOSTS;
    let others = || (0..HOSTS).filter(|host| *host != one);
    let kind = rng.below(5);
    let dropped: Vec<[usize; 2]> = match kind {
        0 => vec![[one, other]],
        1 => others().map(|from| [from, one]).collect(),
        2 => others().map(|to| [one, to]).collect(),
        3 => (0..HOSTS).flat_map(|from| (0..from).map(move |to| [from, to])).collect(),
        _ => Vec::new(),
    };
    dropped.iter().for_each(|[from, to]| world.net.drop_data(*from, *to));
    let lost = (0..MANAGERS).filter(|manager| dropped.is_empty() && *manager != one % MANAGERS);
    lost.clone().for_each(|manager| apply_event(world, &Event::PowerOff(manager)));
    sleep(AVOIDED).await;
    check_backends(world)?;
    sleep(SETTLED).await;
    check_backends(world)?;
    match kind {
        0 | 3 => {
            expect("tasks", tasks(world)?, before)?;
            expect("reported hosts", troubled(world)?, dropped.iter().flatten().copied().collect())?;
        }
        1 | 2 => {
            let after = tasks(world)?;
            expect("number of tasks on other hosts", after.iter().filter(|task| task.1 != one).count(), before.len())?;
            expect("stopped tasks of other hosts", before.difference(&after).filter(|task| task.1 != one).count(), 0)?;
            expect("reported hosts", troubled(world)?, [one].into())?;
        }
        _ => {}
    }
    world.net.repair();
    lost.for_each(|manager| apply_event(world, &Event::Start(manager)));
    sleep(SETTLED).await;
    planes_are_complete(world)?;
    expect("reported hosts after the fault", troubled(world)?, BTreeSet::new())
}

/// Lets no host connect to one that still reaches all of them. `choose` gets the leader, and returns that host.
async fn close(world: &World, choose: impl Fn(usize) -> usize) -> Result<(), String> {
    let leader = || world.hosts.iter().position(|host| host.manager().is_some_and(|manager| manager.is_leading()));
    let closed = choose(leader().ok_or("there is no leader")?);
    let of_others = || Ok::<_, String>(BTreeSet::from_iter(tasks(world)?.into_iter().filter(|task| task.1 != closed)));
    let before = of_others()?;
    world.net.close(closed);
    sleep(AVOIDED).await;
    expect("the closed host leads", leader() == Some(closed), false)?;
    sleep(SETTLED).await;
    let down: BTreeSet<usize> =
        store(world)?.nodes().filter(|node| node.state == NodeState::Down).filter_map(|node| world.host_of(node.id)).collect();
    expect("other hosts that are down", &down - &BTreeSet::from([closed]), BTreeSet::new())?;
    expect("stopped tasks of other hosts", before.difference(&of_others()?).count(), 0)?;
    world.net.repair();
    sleep(SETTLED).await;
    Ok(())
}

/// Changes the setting, and checks for some time that the hosts are at most one stage apart. Returns the last stage.
async fn encrypt(world: &World, setting: &str) -> Result<TunnelStage, String> {
    let cluster = store(world)?.cluster().cloned().ok_or("there is no swarm")?;
    let mut spec = cluster.spec.clone();
    spec.labels.insert(ENCRYPTION.to_owned(), setting.to_owned());
    let version = cluster.meta.version;
    call(
        world,
        ControlRequest::UpdateCluster { version, spec, rotate_worker: false, rotate_manager: false, rotate_unlock: false },
    )
    .await?;
    let end = Instant::now() + SETTLED;
    while Instant::now() < end {
        let stages: BTreeSet<u8> =
            world.hosts.iter().filter_map(|host| Some(host.executor.plane()?.underlay.stage as u8)).collect();
        if stages.last().zip(stages.first()).is_some_and(|(last, first)| last - first > 1) {
            return Err(format!("the hosts have the stages {stages:?}"));
        }
        sleep(Duration::from_millis(20)).await;
    }
    Ok(store(world)?.cluster().ok_or("there is no swarm")?.tunnel.stage)
}

async fn scenario(world: &Arc<World>, size: Size, mut rng: Rng) -> Result<(), String> {
    form(world, size).await?;
    let mode = ServiceMode::Replicated { replicas: 2 * HOSTS as u64 };
    let mut spec = Box::new(ServiceSpec { name: "web".to_owned(), mode, ..ServiceSpec::default() });
    "sim:1".clone_into(&mut spec.task.container.image);
    let mode = PublishMode::Ingress;
    spec.endpoint.ports.push(PortConfig {
        name: String::new(),
        protocol: Protocol::Tcp,
        target: 80,
        published: 80,
        mode,
        host_ip: None,
    });
    call(world, ControlRequest::CreateService { spec }).await?;
    sleep(SETTLED).await;
    for _ in 0..3 {
        partition(world, &mut rng).await?;
    }
    close(world, |leader| leader).await?;
    close(world, |leader| (leader + 1) % MANAGERS).await?;
    close(world, |_| HOSTS - 1).await?;
    world.net.drop_data(0, HOSTS - 1);
    expect("stage while a path is closed", encrypt(world, "always").await?, TunnelStage::Prepared)?;
    world.net.repair();
    expect("stage", encrypt(world, "always").await?, TunnelStage::Required)?;
    partition(world, &mut rng).await?;
    expect("stage with the setting auto", encrypt(world, "auto").await?, TunnelStage::Required)?;
    expect("stage with the setting never", encrypt(world, "never").await?, TunnelStage::Off)
}

/// Simulates a service with a published port during partitions of the data path, and the switch to encryption.
///
/// # Errors
/// Describes requests that go into a partition, a partition without a report, or tasks that move without need.
///
/// # Panics
/// If the runtime cannot be created.
pub fn service_during_partitions(seed: u64) -> Result<(), String> {
    simulated(seed, async {
        let size = Size { managers: MANAGERS, hosts: HOSTS, ..Size::default() };
        let world = World::new(seed, size, Instant::now());
        world.net.enable_probes();
        let result = scenario(&world, size, Rng::new(seed)).await;
        let violation = world.check.violation();
        world.hosts.iter().for_each(|host| host.kill(true));
        violation.map_or(result, |violation| Err(format!("{violation:?}")))
    })
}
