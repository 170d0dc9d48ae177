//! A database whose host loses its power, while the swarm also loses its leader.

use std::time::Duration;

use skep_manager::Manager;
use skep_types::NodeId;
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::object::TaskState;
use skep_types::spec::{Mount, ServiceMode, ServiceSpec, TaskSpec};
use tokio::time::Instant;

use crate::run::{apply_event, form, simulated};
use crate::schedule::{Event, Size};
use crate::world::World;

/// Maximum time until the database runs again.
const LIMIT: Duration = Duration::from_secs(600);

/// The end of a simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DatabaseOutcome {
    /// The database runs on the same node as before, with its files.
    pub has_files: bool,
    /// Time without the database.
    pub downtime: Duration,
}

/// Simulates a database whose host has no power for `away`. `wait` is its label `skep.volume.wait`, if it has one. The leader is lost,
/// too, so another manager decides when the wait ends.
///
/// # Errors
/// A description of the operation that failed.
///
/// # Panics
/// If the runtime cannot be created.
pub fn database_after_power_loss(seed: u64, away: Duration, wait: Option<&str>) -> Result<DatabaseOutcome, String> {
    simulated(seed, async {
        let size = Size { managers: 3, hosts: 6, ..Size::default() };
        let world = World::new(seed, size, Instant::now());
        form(&world, size).await?;
        let leader = world.leader().ok_or("there is no leader")?;
        let mut task = TaskSpec::default();
        task.container.image = "sim:1".into();
        task.container.mounts = vec![Mount { source: "pg".into(), target: "/data".into(), ..Mount::default() }];
        task.placement.constraints = vec!["node.role==worker".into()];
        let mode = ServiceMode::Replicated { replicas: 1 };
        let labels = wait.into_iter().map(|wait| (skep_options::VOLUME_WAIT.into(), wait.into())).collect();
        let spec = Box::new(ServiceSpec { name: "db".into(), labels, mode, task, ..ServiceSpec::default() });
        let created = leader.call(ControlRequest::CreateService { spec }).await.map_err(|e| e.message)?;
        let ControlResponse::ServiceCreated { .. } = created else { return Err(format!("unexpected answer: {created:?}")) };
        let home = runs_on(&world).await?;
        let lost = (0..size.hosts).find(|i| world.hosts[*i].node() == Some(home)).ok_or("the node has no host")?;
        apply_event(&world, &Event::PowerOff(lost));
        let begin = Instant::now();
        tokio::time::sleep(Duration::from_secs(5 + seed % 20)).await;
        let leader = world.leading_host().ok_or("there is no leader")?;
        apply_event(&world, &Event::PowerOff(leader));
        let returning = world.clone();
        tokio::spawn(async move {
            tokio::time::sleep_until(begin + away).await;
            apply_event(&returning, &Event::Start(lost));
        });
        // The task on the lost node was replaced after three seconds.
        let node = runs_on(&world).await?;
        let outcome = DatabaseOutcome { has_files: node == home, downtime: begin.elapsed() };
        world.hosts.iter().for_each(|h| h.kill(true));
        match world.check.violation() {
            Some(violation) => Err(violation.to_string()),
            None => Ok(outcome),
        }
    })
}

/// Waits until the database runs, and returns its node.
async fn runs_on(world: &World) -> Result<NodeId, String> {
    let end = Instant::now() + LIMIT;
    while Instant::now() < end {
        if let Some(node) = world.leader().and_then(|manager| node(&manager)) {
            return Ok(node);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Err("the database does not run".into())
}

fn node(manager: &Manager) -> Option<NodeId> {
    manager.store().tasks().find(|t| t.is_desired() && t.status.state == TaskState::Running)?.node
}
