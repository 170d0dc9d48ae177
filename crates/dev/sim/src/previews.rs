//! Previews while the leader changes and the clocks jump: they end neither early nor never.

use std::time::Duration;

use skep_options::EXPIRES;
use skep_types::Time;
use skep_types::clock::Clock;
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::file::{FileKind, FileSpec};
use skep_types::history::STACK_LABEL;
use skep_types::spec::{Labels, ServiceMode, ServiceSpec, TaskSpec};
use tokio::time::Instant;

use crate::alerts::{call, change_leaders};
use crate::run::{form, simulated};
use crate::schedule::{Event, Size};
use crate::world::World;

/// Number of previews, each with a service and a secret.
const PREVIEWS: usize = 5;
/// Time after which they end.
const LIFETIME: Duration = Duration::from_secs(15 * 60);
/// How far all clocks jump ahead, and for how long.
const JUMP: (Duration, Duration) = (Duration::from_secs(3600), Duration::from_secs(5 * 60));
/// Time in which ended previews disappear, from their end on.
const REMOVAL: Duration = Duration::from_secs(11 * 60);

fn labels(stack: usize, end: Time) -> Labels {
    [(STACK_LABEL.to_owned(), format!("shop-pr-{stack}")), (EXPIRES.to_owned(), end.rfc3339())].into()
}

async fn create(world: &World, number: usize, end: Time) -> Result<(), String> {
    let labels = labels(number, end);
    let (kind, data) = (FileKind::Secret, b"x".to_vec().into());
    let spec = FileSpec { kind, name: format!("pw{number}"), labels: labels.clone(), data, template: false, driver: None };
    call(world, ControlRequest::CreateFile { spec: Box::new(spec) }).await?;
    let mut task = TaskSpec::default();
    task.container.image = "sim:1".to_owned();
    let name = format!("web{number}");
    let mode = ServiceMode::Replicated { replicas: 1 };
    let spec = Box::new(ServiceSpec { name, labels, mode, task, ..ServiceSpec::default() });
    call(world, ControlRequest::CreateService { spec }).await.map(drop)
}

/// Returns the number of services and secrets.
async fn count(world: &World) -> Result<(usize, usize), String> {
    let services = match call(world, ControlRequest::ListServices).await? {
        ControlResponse::Services(all) => all.len(),
        other => return Err(format!("unexpected response {other:?}")),
    };
    match call(world, ControlRequest::ListFiles { kind: FileKind::Secret }).await? {
        ControlResponse::Files(all) => Ok((services, all.len())),
        other => Err(format!("unexpected response {other:?}")),
    }
}

fn set_clocks(world: &World, ahead: Duration) {
    let milliseconds = i64::try_from(ahead.as_millis()).unwrap_or(i64::MAX);
    for (index, host) in world.hosts.iter().enumerate() {
        world.check.healthy.note(&Event::Skew(index, milliseconds), world.hosts.len());
        host.clock.set_skew(milliseconds);
    }
}

/// Simulates previews while the leader changes and the clocks jump.
///
/// # Errors
/// A description of previews that ended early, or stayed.
///
/// # Panics
/// If the runtime cannot be created.
pub fn previews_with_changing_leaders(seed: u64) -> Result<(), String> {
    simulated(seed, async {
        let size = Size { managers: 3, hosts: 3, ..Size::default() };
        let world = World::new(seed, size, Instant::now());
        form(&world, size).await?;
        let end = Instant::now() + LIFETIME;
        let end_time = world.hosts[0].clock.now().after(LIFETIME);
        for number in 0..PREVIEWS {
            create(&world, number, end_time).await?;
        }
        change_leaders(&world, seed).await;
        set_clocks(&world, JUMP.0);
        tokio::time::sleep(JUMP.1).await;
        set_clocks(&world, Duration::ZERO);
        tokio::time::sleep_until(end).await;
        let before = count(&world).await?;
        tokio::time::sleep_until(end + REMOVAL).await;
        let after = count(&world).await?;
        let violation = world.check.violation();
        world.hosts.iter().for_each(|h| h.kill(true));
        match violation {
            Some(violation) => Err(format!("{violation:?}")),
            None if (before, after) == ((PREVIEWS, PREVIEWS), (0, 0)) => Ok(()),
            None => Err(format!("services and secrets: {before:?} before the end, {after:?} after it")),
        }
    })
}
