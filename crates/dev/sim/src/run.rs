//! Runs one simulation. Its seed and its schedule are the only inputs.

use std::sync::Arc;
use std::time::Duration;

use skep_types::spec::Role;
use tokio::time::Instant;

use crate::check::{Invariant, Violation, check_healthy, converged, planes_are_complete};
use crate::schedule::{Event, STEP, Schedule, Size};
use crate::world::World;
use crate::{operator, schedule};

/// Maximum time until the swarm has converged after the last fault.
pub(crate) const CONVERGE: Duration = Duration::from_secs(240);
/// Maximum interval between two checks while waiting for the next event.
const LOOK: Duration = Duration::from_millis(500);

/// Errors of a simulated disk that is full, faulty or without power. Any other error at a start means corrupted data.
const DISK_ERRORS: [&str; 3] = ["Input/output error", "storage is full", "lost its power"];

/// The result of a simulation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// Simulated seconds.
    pub seconds: u64,
    /// Number of transactions that were applied and checked.
    pub transactions: u64,
    /// A digest of all transactions. Identical runs have the same digest.
    pub trace: u64,
    /// The first violation, if any.
    pub violation: Option<Violation>,
}

/// Simulates the schedule that is generated from the seed.
#[must_use]
pub fn simulate(seed: u64, size: Size) -> Report {
    run(seed, size, &schedule::generate(seed, size))
}

/// Simulates a schedule. Everything else depends on the seed.
///
/// # Panics
/// If the runtime cannot be created.
#[must_use]
pub fn run(seed: u64, size: Size, events: &Schedule) -> Report {
    simulated(seed, simulation(seed, size, events))
}

/// Runs a future with simulated time. All randomness depends on the seed.
pub(crate) fn simulated<T>(seed: u64, work: impl Future<Output = T>) -> T {
    skep_raft::seed_this_thread(seed ^ 0x5eed);
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_time().start_paused(true);
    // Tokio wakes the waiters of a value in random order. Without this flag only the faults are reproducible, not every
    // step.
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    #[allow(clippy::expect_used)] // There is nothing to simulate without a runtime.
    let runtime = builder.build().expect("runtime");
    runtime.block_on(work)
}

async fn simulation(seed: u64, size: Size, events: &Schedule) -> Report {
    let start = Instant::now();
    let world = World::new(seed, size, start);
    let check = world.check.clone();
    if let Err(e) = form(&world, size).await {
        check.broken(Invariant::Convergence, format!("the swarm could not be formed: {e}"));
    }
    let begin = Instant::now();
    for (at, event) in events {
        let at = begin + Duration::from_millis(*at);
        while Instant::now() < at && check.violation().is_none() {
            tokio::time::sleep_until((Instant::now() + LOOK).min(at)).await;
            check.check(Invariant::Convergence, check_healthy(&world));
        }
        if check.violation().is_some() {
            break;
        }
        apply_event(&world, event);
    }
    if check.violation().is_none() {
        settle(&world).await;
    }
    // The hosts and the world reference each other. Stop everything, so that nothing outlives the simulation.
    world.hosts.iter().for_each(|h| h.kill(true));
    let (transactions, trace) = check.summary();
    Report { seconds: start.elapsed().as_secs(), transactions, trace, violation: check.violation() }
}

pub(crate) async fn form(world: &Arc<World>, size: Size) -> Result<(), String> {
    let end = Instant::now() + CONVERGE;
    world.hosts[0].found(world).await?;
    for i in 1..size.hosts {
        let role = if i < size.managers { Role::Manager } else { Role::Worker };
        // Retry, because only one member can join at a time.
        while let Err(e) = world.hosts[i].join(world, 0, role).await {
            if Instant::now() > end {
                return Err(e.message);
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
    loop {
        let joined = world.leader().is_some_and(|l| {
            let s = l.store();
            s.nodes().filter(|n| n.state == skep_types::object::NodeState::Ready).count() == size.hosts
                && s.nodes().filter(|n| n.manager.is_some()).count() == size.managers
        });
        if joined {
            return Ok(());
        }
        if Instant::now() > end {
            return Err("not all hosts are ready".into());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

pub(crate) fn apply_event(world: &Arc<World>, event: &Event) {
    tracing::debug!(?event, "sim");
    world.check.healthy.note(event, world.hosts.len());
    let host = |i: usize| &world.hosts[i];
    match event.clone() {
        Event::Operate(which, op) => {
            if let Some((_, m)) = world.some_manager(which) {
                tokio::spawn(operator::operate(world.clone(), m, op));
            }
        }
        Event::Kill(i) => kill(world, i, false),
        Event::PowerOff(i) => kill(world, i, true),
        Event::Start(i) => start(world, i),
        Event::Cut(a, b, cut) => world.net.cut(a, b, cut),
        Event::Isolate(i, cut) => {
            if cut && host(i).manager().is_some_and(|m| m.is_leading()) {
                tokio::spawn(operator::use_both_sides(world.clone(), i));
            }
            world.isolate(i, cut);
        }
        Event::Network(delay, loss, double) => world.net.set_quality(delay, loss, double),
        Event::Delay(i, ms) => world.net.hold(i, ms),
        Event::Stall(i, ms) => host(i).gate.stall(Duration::from_millis(ms)),
        Event::Slow(i, factor) => host(i).gate.slow(STEP * factor),
        Event::SlowDisk(i, ms) => host(i).slow_disk(Duration::from_millis(ms)),
        Event::FullDisk(i, full) => host(i).fill_disk(full),
        Event::FailSync(i) => host(i).disk().fail_syncs(1),
        Event::Skew(i, ms) => host(i).clock.set_skew(ms),
        Event::Exit(i, which, code) => host(i).executor.exit_one(which, code),
        Event::Silent(i, is_silent) => host(i).executor.set_silent(is_silent),
        Event::OldReadings(seconds) => {
            world.hosts.iter().for_each(|h| h.executor.set_reading_age(Duration::from_secs(seconds)));
        }
        Event::Failures(per_mille) => world.hosts.iter().for_each(|h| h.executor.set_failures(per_mille)),
        Event::Destroy(i) => {
            kill(world, i, true);
            host(i).destroy();
        }
        Event::UnknownContainer(i, number) => {
            // A running agent knows all containers of tasks, because it creates them.
            if host(i).node().is_some() && !host(i).is_removed() && !host(i).is_up() {
                host(i).executor.add_unknown(skep_types::TaskId(u128::from(number)));
            }
        }
        Event::ForgedReport(i) => {
            if let (Some(node), Some((_, m))) = (host(i).node(), world.some_manager(0)) {
                tokio::spawn(operator::forge_reports(world.clone(), m, node));
            }
        }
    }
}

pub(crate) fn kill(world: &Arc<World>, i: usize, power: bool) {
    world.check.restarted(i);
    world.hosts[i].kill(power);
}

pub(crate) fn start(world: &Arc<World>, i: usize) {
    let world = world.clone();
    tokio::spawn(async move {
        // If a faulty disk stops the daemon, it is restarted, as by its systemd unit.
        while let Err(e) = world.hosts[i].start(&world).await {
            if e.contains("killed") {
                return;
            }
            if !DISK_ERRORS.iter().any(|d| e.contains(d)) {
                world.check.broken(Invariant::Recovery, format!("host {i} cannot start again: {e}"));
                return;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    });
}

/// Ends all faults and waits until the swarm has converged.
async fn settle(world: &Arc<World>) {
    world.net.repair();
    world.demand.settle();
    for (i, h) in world.hosts.iter().enumerate() {
        h.fill_disk(false);
        h.slow_disk(Duration::ZERO);
        h.clock.set_skew(0);
        h.gate.slow(Duration::ZERO);
        h.executor.set_failures(0);
        h.executor.set_silent(false);
        h.executor.set_reading_age(Duration::ZERO);
        if !h.is_up() {
            start(world, i);
        }
    }
    let end = Instant::now() + CONVERGE;
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        if world.check.violation().is_some() {
            return;
        }
        let tasks = converged(world).map_err(|why| (Invariant::Convergence, why));
        match tasks.and_then(|()| planes_are_complete(world).map_err(|why| (Invariant::DataPlanes, why))) {
            Ok(()) => break,
            Err((invariant, why)) if Instant::now() > end => {
                world.check.broken(invariant, format!("not converged within {} s: {why}", CONVERGE.as_secs()));
                return;
            }
            Err(_) => {}
        }
    }
    if let Some(l) = world.leader() {
        let store = l.store();
        let expected = world.check.history.expected();
        world.check.check(Invariant::Durability, expected.seen(store.services().map(|s| &**s), &expected));
        world.check.whole(&store);
    }
}
