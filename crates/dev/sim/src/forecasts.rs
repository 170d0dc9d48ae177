//! Takes the forecast for the loss of a node in a generated swarm, cuts the power of that node, and compares.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use skep_options::{GROUP, VOLUME_WAIT, standby};
use skep_state::Store;
use skep_types::NodeId;
use skep_types::control::ControlRequest;
use skep_types::forecast::{ForecastOutcome, ForecastRequest, TaskForecast};
use skep_types::object::{Task, TaskState};
use skep_types::spec::{Mount, ServiceMode, ServiceSpec};

use crate::executor::NANO_CPUS;
use crate::failover::in_swarm;
use crate::rng::Rng;
use crate::run::kill;
use crate::schedule::Size;
use crate::world::World;

/// Time for all starts, copies, failovers and limited waits.
const SETTLE: Duration = Duration::from_secs(70);

/// The result for a task of the lost node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fate {
    Runs,
    RunsWithoutFiles,
    Waits,
}

fn service(rng: &mut Rng, earlier: &[ServiceSpec], nodes: &[NodeId]) -> ServiceSpec {
    let name = format!("s{}", earlier.len());
    let mut spec = ServiceSpec { name: name.clone(), mode: ServiceMode::Replicated { replicas: 1 }, ..ServiceSpec::default() };
    spec.task.container.image = "sim:0".into();
    let own = vec![Mount { source: name, target: "/data".into(), ..Mount::default() }];
    let singles: Vec<_> = earlier.iter().filter(|other| other.mode == spec.mode && !other.labels.contains_key(GROUP)).collect();
    let other = singles.get(rng.below(singles.len().max(1)));
    let (mounts, labels) = match (rng.below(10), other) {
        (0..=2, _) => (own, vec![(standby::COPIES, "2"), (standby::INTERVAL, "10s")]),
        (3, _) => (own, vec![(VOLUME_WAIT, "forever")]),
        (4, _) => (own, vec![(VOLUME_WAIT, "20s")]),
        (5 | 6, Some(other)) => (other.task.container.mounts.clone(), vec![(VOLUME_WAIT, "forever")]),
        (7, Some(other)) => (Vec::new(), vec![(GROUP, other.name.as_str())]),
        _ => {
            spec.mode = ServiceMode::Replicated { replicas: rng.range(1..5) };
            spec.task.placement.max_replicas = rng.range(0..3);
            (Vec::new(), Vec::new())
        }
    };
    spec.task.container.mounts = mounts;
    spec.labels.extend(labels.into_iter().map(|(key, value)| (key.into(), value.into())));
    if rng.chance(300) {
        spec.task.resources.reserve_nano_cpus = rng.range(1..4) * NANO_CPUS / 4;
    }
    if rng.chance(250) && !spec.labels.contains_key(GROUP) {
        let operator = if rng.chance(300) { "==" } else { "!=" };
        spec.task.placement.constraints = vec![format!("node.id{operator}{}", nodes[rng.below(nodes.len())])];
    }
    spec
}

fn runs(task: &&Arc<Task>) -> bool {
    task.is_desired() && task.status.state == TaskState::Running
}

/// Returns the identities of the files that a task has on its host.
fn files(world: &World, task: &Task) -> Option<Vec<u64>> {
    let host = world.host_of(task.node?)?;
    let disk = &world.disks.lock().hosts[host];
    disk.containers.get(&task.id)?.volumes.iter().map(|name| Some(disk.volumes.get(name)?.files.birth)).collect()
}

fn expected(effects: &[TaskForecast], task: &Task, has_files: bool) -> Option<Fate> {
    let effect = effects.iter().find(|effect| (effect.service, effect.slot) == (task.service, task.slot))?;
    Some(match effect.outcome {
        ForecastOutcome::Runs(_) if has_files && !effect.fails_over => Fate::RunsWithoutFiles,
        ForecastOutcome::Runs(_) => Fate::Runs,
        // The forecast says that the managers move its files first.
        ForecastOutcome::Waits(_) if effect.follows => Fate::Runs,
        ForecastOutcome::Waits(_) | ForecastOutcome::Stops | ForecastOutcome::Idle(_) | ForecastOutcome::Standby { .. } => {
            Fate::Waits
        }
    })
}

fn observed(world: &World, store: &Store, old: &Task, before: &[u64]) -> Fate {
    match store.tasks_of_slot(old.service, old.slot_key()).find(runs) {
        Some(new) if files(world, new).unwrap_or_default() == before => Fate::Runs,
        Some(_) => Fate::RunsWithoutFiles,
        None => Fate::Waits,
    }
}

async fn serve_standbys(world: Arc<World>) {
    loop {
        tokio::time::sleep(skep_task::lease::HEARTBEAT).await;
        (0..world.hosts.len()).filter(|host| world.hosts[*host].is_up()).for_each(|host| crate::disks::work(&world, host));
    }
}

/// Returns the number of tasks that a standby has saved, as forecast.
///
/// # Errors
/// The differences between the forecast and the failure.
///
/// # Panics
/// If the runtime cannot be created.
pub fn forecast_against_failure(seed: u64) -> Result<usize, String> {
    let mut rng = Rng::new(seed);
    let size = Size { managers: 3, hosts: 3 + rng.below(2), ..Size::default() };
    in_swarm(seed, size, async |world| {
        tokio::spawn(serve_standbys(Arc::clone(world)));
        let leader = || world.leader().ok_or("there is no leader");
        let nodes: Vec<NodeId> = world.hosts.iter().filter_map(|host| host.node()).collect();
        let mut specs = Vec::new();
        for _ in 0..rng.range(3..9) {
            let spec = service(&mut rng, &specs, &nodes);
            specs.push(spec.clone());
            leader()?.call(ControlRequest::CreateService { spec: Box::new(spec) }).await.map_err(|error| error.message)?;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        tokio::time::sleep(SETTLE / 2).await;

        let lost = rng.below(size.hosts);
        let request = ForecastRequest::LoseNode { node: nodes[lost].to_string() };
        let effects = leader()?.forecast(vec![request]).await.map_err(|error| error.message)?.concat();
        let before = leader()?.store();
        let tasks = before.tasks().filter(runs).filter(|task| task.node == Some(nodes[lost]));
        let tasks: Vec<_> = tasks.map(|task| (task, files(world, task).unwrap_or_default())).collect();
        kill(world, lost, true);
        tokio::time::sleep(SETTLE).await;

        let after = leader()?.store();
        // The tasks of one service are interchangeable.
        let mut surplus: BTreeMap<_, i32> = BTreeMap::new();
        for (task, files) in &tasks {
            let name = before.service(task.service).map(|service| service.spec.name.as_str());
            *surplus.entry((name, expected(&effects, task, !files.is_empty()))).or_default() += 1;
            *surplus.entry((name, Some(observed(world, &after, task, files)))).or_default() -= 1;
        }
        surplus.retain(|_, count| *count != 0);
        if surplus.is_empty() {
            return Ok(effects.iter().filter(|effect| effect.fails_over).count());
        }
        let waits: Vec<_> =
            after.tasks().filter(|task| task.is_desired()).filter_map(|task| task.status.err.as_ref()).collect();
        let outcomes: Vec<_> = effects.iter().map(|effect| &effect.outcome).collect();
        Err(format!("seed {seed}: forecast minus failure: {surplus:?}; forecast: {outcomes:?}; waiting: {waits:?}"))
    })
}
