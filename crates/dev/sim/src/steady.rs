//! Autoscaling with a steady demand, after a time in which the demand and the leader have changed: the number of tasks matches the formula, and
//! stays as it is.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use skep_options::{SCALE_CPU, SCALE_HOLD, SCALE_MAX, SCALE_MIN};
use skep_types::ServiceId;
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::object::Service;
use skep_types::spec::{Labels, ServiceMode, ServiceSpec, TaskSpec};
use tokio::time::Instant;

use crate::alerts::{call, change_leaders};
use crate::run::{form, simulated};
use crate::schedule::Size;
use crate::world::World;

const SERVICES: u64 = 5;
/// How long fewer tasks must be sufficient. Autoscaling may extend it to eight times as much.
const HOLD: Duration = Duration::from_secs(15);
/// Time until the number of tasks has reached its final value: new tasks have no readings for 30 s, and the delay may be long.
const REACTION: Duration = Duration::from_secs(300);
/// Max number of tasks.
const MAX: u64 = 4;

/// Returns a service with a target for the CPU usage of a task in thousandths of a core.
fn spec(name: &str, target: u64) -> Box<ServiceSpec> {
    let mut task = TaskSpec::default();
    task.container.image = "sim:1".into();
    // Targets reach twice the highest demand. Without such a limit, managers take them for mistyped percentages.
    task.resources.limit_nano_cpus = 16_000_000_000;
    let cpu = format!("{}.{:03}", target / 1000, target % 1000);
    let labels = [
        (SCALE_MIN, "1".to_owned()),
        (SCALE_MAX, MAX.to_string()),
        (SCALE_HOLD, format!("{}s", HOLD.as_secs())),
        (SCALE_CPU, cpu),
    ];
    let labels: Labels = labels.into_iter().map(|(label, value)| (label.to_owned(), value)).collect();
    let mode = ServiceMode::Replicated { replicas: 1 };
    Box::new(ServiceSpec { name: name.to_owned(), labels, mode, task, ..ServiceSpec::default() })
}

async fn services(world: &World) -> Result<Vec<Arc<Service>>, String> {
    match call(world, ControlRequest::ListServices).await? {
        ControlResponse::Services(all) => Ok(all),
        other => Err(format!("unexpected response {other:?}")),
    }
}

/// Changes the target of a service so that its demand needs `tasks` tasks. The demand is half a task below that number, so that its noise has no
/// effect.
async fn aim(world: &World, id: ServiceId, tasks: u64) -> Result<(), String> {
    // In thousandths of a core. The demand is below 8 CPUs.
    let target = (f64::from(world.demand.cores(id)) * 1000.0 / (tasks as f64 - 0.5)) as u64;
    let end = Instant::now() + REACTION;
    loop {
        let services = services(world).await?;
        let service = services.iter().find(|service| service.id == id).ok_or("a service is missing")?;
        let (target_id, version) = (id.to_string(), service.meta.version);
        let spec = spec(&service.spec.name, target.max(1));
        let update = ControlRequest::UpdateService { target: target_id, version, spec, rollback: false };
        let leader = world.leader().ok_or("there is no leader")?;
        match leader.call(update).await {
            Ok(_) => return Ok(()),
            // Autoscaling has changed the service in the meantime.
            Err(e) if Instant::now() > end => return Err(e.message),
            Err(_) => tokio::time::sleep(Duration::from_secs(1)).await,
        }
    }
}

async fn simulation(world: &Arc<World>, seed: u64) -> Result<(), String> {
    for number in 0..SERVICES {
        call(world, ControlRequest::CreateService { spec: spec(&format!("web{number}"), 700) }).await?;
    }
    change_leaders(world, seed).await;
    world.demand.settle();
    let mut expected: BTreeMap<ServiceId, u64> = BTreeMap::new();
    // The last service would need more tasks than it may have. Without demand, one task is left.
    for (service, tasks) in services(world).await?.iter().zip(1..) {
        aim(world, service.id, tasks).await?;
        let has_demand = world.demand.cores(service.id) > 0.0;
        expected.insert(service.id, if has_demand { tasks.min(MAX) } else { 1 });
    }
    tokio::time::sleep(REACTION).await;
    let mut is_first = true;
    let end = Instant::now() + 3 * 8 * HOLD;
    while Instant::now() < end {
        for service in services(world).await? {
            let number = service.spec.mode.replicas();
            let expected = expected.get(&service.id).copied().unwrap_or_default();
            if number != expected {
                let (name, demand) = (&service.spec.name, world.demand.cores(service.id));
                return Err(format!("{name} has {number} tasks, not {expected}, for {demand} CPUs: {:?}", service.scale));
            }
        }
        // A new leader changes nothing.
        if let Some(leader) = world.leader().filter(|_| std::mem::take(&mut is_first)) {
            leader.hand_over().await;
        }
        tokio::time::sleep(Duration::from_secs(5)).await;
    }
    Ok(())
}

/// Simulates services whose demand becomes steady.
///
/// # Errors
/// A description of a service with a wrong number of tasks.
///
/// # Panics
/// If the runtime cannot be created.
pub fn numbers_under_steady_load(seed: u64) -> Result<(), String> {
    simulated(seed, async {
        let size = Size { managers: 3, hosts: 5, seconds: 0, ..Size::default() };
        let world = World::new(seed, size, Instant::now());
        form(&world, size).await?;
        let result = simulation(&world, seed).await;
        let violation = world.check.violation();
        world.hosts.iter().for_each(|host| host.kill(true));
        violation.map_or(result, |violation| Err(violation.to_string()))
    })
}
