//! One fault in an idle swarm, at a moment that generated schedules rarely hit.

use std::sync::Arc;
use std::time::Duration;

use skep_types::control::ControlRequest;
use skep_types::object::NodeState;
use skep_types::spec::NetworkSpec;
use tokio::time::Instant;

use crate::run::{CONVERGE, form, kill, simulated};
use crate::schedule::Size;
use crate::world::World;

/// Forms a swarm, runs a scenario in it, and stops its hosts.
pub(crate) fn in_swarm<T>(
    seed: u64,
    size: Size,
    scenario: impl AsyncFnOnce(&Arc<World>) -> Result<T, String>,
) -> Result<T, String> {
    simulated(seed, async {
        let world = World::new(seed, size, Instant::now());
        form(&world, size).await?;
        let result = scenario(&world).await;
        world.hosts.iter().for_each(|h| h.kill(true));
        result
    })
}

/// Measures how long a write takes that starts when the leader's host is cut off, through another manager of three.
///
/// # Errors
/// A description of the operation that failed.
///
/// # Panics
/// If the runtime cannot be created.
pub fn write_after_leader_loss(seed: u64) -> Result<Duration, String> {
    let size = Size { managers: 3, hosts: 3, ..Size::default() };
    in_swarm(seed, size, async |world| {
        // The leader is lost at any point between two of its heartbeats.
        tokio::time::sleep(Duration::from_millis(5_000 + seed * 37 % 250)).await;
        let leader = world.leading_host().ok_or("there is no leader")?;
        let other = world.hosts[(leader + 1) % size.hosts].manager().ok_or("a manager is not running")?;
        world.isolate(leader, true);
        let begin = Instant::now();
        let spec = NetworkSpec { name: "after".into(), ..NetworkSpec::default() };
        other.call(ControlRequest::CreateNetwork { spec }).await.map_err(|e| e.message)?;
        Ok(begin.elapsed())
    })
}

/// Creates a network through the leader while one of three managers is off and the other one stalls for this time.
///
/// # Errors
/// A description of the operation that failed.
///
/// # Panics
/// If the runtime cannot be created.
pub fn write_during_stall(seed: u64, name: &str, stall: Duration) -> Result<(), String> {
    let size = Size { managers: 3, hosts: 3, ..Size::default() };
    in_swarm(seed, size, async |world| {
        let leader = world.leading_host().ok_or("there is no leader")?;
        kill(world, (leader + 1) % size.hosts, true);
        tokio::time::sleep(Duration::from_millis(5_000 + seed * 37 % 250)).await;
        world.hosts[(leader + 2) % size.hosts].gate.stall(stall);
        let spec = NetworkSpec { name: name.into(), ..NetworkSpec::default() };
        let answer = world.leader().ok_or("there is no leader")?.call(ControlRequest::CreateNetwork { spec }).await;
        answer.map(drop).map_err(|e| e.message)
    })
}

/// Measures how long a node is ready after its host has lost power in an idle swarm. The host is a worker or a manager.
///
/// # Errors
/// A description of the operation that failed.
///
/// # Panics
/// If the runtime cannot be created.
pub fn down_after_power_loss(seed: u64) -> Result<Duration, String> {
    let size = Size { managers: 3, hosts: 4, ..Size::default() };
    in_swarm(seed, size, async |world| {
        // The host is lost at any point between two of its heartbeats.
        tokio::time::sleep(Duration::from_millis(30_000 + seed * 37 % 500)).await;
        let leader = world.leading_host().ok_or("there is no leader")?;
        let lost = if seed.is_multiple_of(2) { 3 } else { (leader + 1) % size.managers };
        let (leader, node) =
            (world.leader().ok_or("there is no leader")?, world.hosts[lost].node().ok_or("the host is no node")?);
        kill(world, lost, true);
        let begin = Instant::now();
        let is_down = || leader.store().node(node).is_some_and(|n| n.state == NodeState::Down);
        while !is_down() {
            if begin.elapsed() > CONVERGE {
                return Err("the node is never down".into());
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Ok(begin.elapsed())
    })
}

/// Creates a network through a follower. The leader loses power this long after the call has begun.
///
/// # Errors
/// A description of the operation that failed.
///
/// # Panics
/// If the runtime cannot be created.
pub fn write_before_leader_loss(seed: u64, head_start: Duration) -> Result<(), String> {
    let size = Size { managers: 3, hosts: 3, ..Size::default() };
    in_swarm(seed, size, async |world| {
        tokio::time::sleep(Duration::from_secs(2)).await;
        let leader = world.leading_host().ok_or("there is no leader")?;
        let other = world.hosts[(leader + 1) % size.hosts].manager().ok_or("a manager is not running")?;
        let loss = async {
            tokio::time::sleep(head_start).await;
            kill(world, leader, true);
        };
        let spec = NetworkSpec { name: "new".into(), ..NetworkSpec::default() };
        let answer = tokio::join!(other.call(ControlRequest::CreateNetwork { spec }), loss).0;
        answer.map(drop).map_err(|e| e.message)
    })
}

/// Pauses all hosts, like virtual machines on one server. The only manager continues a second before the workers.
///
/// # Errors
/// A node was down or overloaded afterwards.
///
/// # Panics
/// If the runtime cannot be created.
pub fn pause_of_all_hosts(seed: u64, pause: Duration) -> Result<(), String> {
    let size = Size { managers: 1, hosts: 3, ..Size::default() };
    in_swarm(seed, size, async |world| {
        // A new leader is more patient.
        tokio::time::sleep(Duration::from_secs(30)).await;
        let leader = world.leader().ok_or("there is no leader")?;
        world.hosts[0].gate.stall(pause);
        world.hosts[1..].iter().for_each(|h| h.gate.stall(pause + Duration::from_secs(1)));
        let begin = Instant::now();
        while begin.elapsed() < 2 * pause {
            if let Some(node) = leader.store().nodes().find(|n| n.state != NodeState::Ready || n.busy) {
                return Err(format!("after {:?}, a node is {:?} (overloaded: {})", begin.elapsed(), node.state, node.busy));
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    })
}
