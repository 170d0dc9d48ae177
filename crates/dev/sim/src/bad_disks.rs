//! A deploy while one manager's disk is full and a worker's is slow.

use std::sync::Arc;
use std::time::Duration;

use skep_types::control::ControlRequest;
use skep_types::spec::{ServiceMode, ServiceSpec, TaskSpec};
use tokio::time::{Instant, sleep};

use crate::alerts::call;
use crate::check::planes_are_complete;
use crate::host::Host;
use crate::run::{form, simulated};
use crate::schedule::Size;
use crate::world::World;

/// Time for the tasks to start, and for the nodes to report their lag.
const SETTLING: Duration = Duration::from_secs(60);

/// Simulates the deploy.
///
/// # Errors
/// A description of old routes, stale tables or a wrong report.
///
/// # Panics
/// If the runtime cannot be created.
pub fn deploy_with_bad_disks(seed: u64) -> Result<(), String> {
    simulated(seed, async {
        let size = Size { managers: 3, hosts: 5, ..Size::default() };
        let world = World::new(seed, size, Instant::now());
        form(&world, size).await?;
        let follower = &world.hosts[(world.leading_host().ok_or("there is no leader")? + 1) % size.managers];
        let full = [follower, &world.hosts[3]];
        full.iter().for_each(|host| host.fill_disk(true));
        world.hosts[4].slow_disk(Duration::from_secs(3));
        let mut task = TaskSpec::default();
        task.container.image = "sim:1".to_owned();
        let labels =
            [("skep.host", "shop.test"), ("skep.host.port", "80")].map(|(key, value)| (key.to_owned(), value.to_owned()));
        let mode = ServiceMode::Replicated { replicas: 2 };
        let spec =
            Box::new(ServiceSpec { name: "shop".to_owned(), labels: labels.into(), mode, task, ..ServiceSpec::default() });
        call(&world, ControlRequest::CreateService { spec }).await?;
        sleep(SETTLING).await;
        planes_are_complete(&world)?;
        check_reads(&world, follower).await?;
        let lagging =
            || world.leader().map(|leader| leader.store().nodes().filter(|node| !node.description.warning.is_empty()).count());
        let during = lagging();
        full.iter().for_each(|host| host.fill_disk(false));
        sleep(SETTLING).await;
        match (during, lagging()) {
            (Some(2), Some(0)) => Ok(()),
            other => Err(format!("nodes that report a lag with full disks, and afterwards: {other:?}")),
        }
    })
}

/// Checks that a manager whose disk is full returns current tables or an error.
async fn check_reads(world: &Arc<World>, follower: &Host) -> Result<(), String> {
    let manager = follower.manager().ok_or("the follower has stopped")?;
    // It follows from memory until 512 writes wait for its disk.
    for name in (0..600).map(|number| format!("idle{number}")) {
        let mut spec = Box::new(ServiceSpec { name, mode: ServiceMode::Replicated { replicas: 0 }, ..ServiceSpec::default() });
        spec.task.container.image = "sim:1".to_owned();
        call(world, ControlRequest::CreateService { spec }).await?;
        sleep(Duration::from_millis(200)).await;
    }
    if manager.store().service_by_name("idle599").is_some() {
        return Err("the manager with the full disk is not behind".to_owned());
    }
    match manager.current_store().await {
        Ok(_) => Err("the manager with the full disk returns stale tables".to_owned()),
        Err(_) => Ok(()),
    }
}
