//! Generated sequences of actions around a database with two volumes. Features that work alone lose data in combination, so a seed
//! combines them. After each action, the database has to run with every acknowledged row, or with a loss that Skep reports or a user has
//! accepted. If it waits, the user follows the advice of `skep why`, which has to help.

mod actions;
mod ledger;
mod outages;
mod promises;
mod settle;
mod situation;
mod user;

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::time::Instant;

pub use actions::{Action, Database, Outage, Setup, Step, Target, Then, generate};
pub use ledger::Counts;

use crate::check::{Invariant, Violation};
use crate::disks;
use crate::run::{form, simulated};
use crate::schedule::Size;
use crate::world::World;
use ledger::Ledger;
use promises::Promises;
use situation::Situation;
use skep_types::sync::lock;
use user::User;

/// Name of the service.
const DATABASE: &str = "db";
/// Its volumes.
const VOLUMES: [&str; 2] = ["tables", "wal"];
/// The label of a database that waits for a reboot.
const REBOOT_WAIT: &str = "2m";
/// Interval between two rows of a container, and between two heartbeats of a primary.
const TICK: Duration = skep_task::lease::HEARTBEAT;

/// The result of a sequence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// Simulated seconds.
    pub seconds: u64,
    /// Number of steps that have begun.
    pub steps: usize,
    /// The numbers of events.
    pub counts: Counts,
    /// The first violation, if any.
    pub violation: Option<Violation>,
}

/// The swarm and its rows.
#[derive(Clone)]
struct Scene {
    world: Arc<World>,
    ledger: Arc<Mutex<Ledger>>,
}

impl Scene {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        lock(&self.ledger)
    }

    /// Upgrades all hosts together, and gives them time to report their volumes.
    async fn upgrade(&self) {
        for host in &self.world.hosts {
            host.executor.with_disk(|disk| {
                disk.is_earlier_release = false;
                disk.announce();
            });
        }
        tokio::time::sleep(Duration::from_secs(5)).await;
    }

    /// Lets the containers write and the daemons work on their standbys, until the simulation ends.
    async fn tick(self) {
        let (world, mut situation, mut promises) = (&self.world, Situation::default(), Promises::default());
        loop {
            tokio::time::sleep(TICK).await;
            if let Some(leader) = world.leader() {
                situation.log(&leader.store());
            }
            let mut ledger = self.ledger();
            let observed = world.leader().map_or(Ok(()), |leader| {
                ledger.observe(world, &leader.store()).and_then(|()| promises.check(world, &leader.store(), ledger.calm_from()))
            });
            let checked = observed.and_then(|()| {
                let mut all = world.disks.lock();
                ledger.check_backups(&all).and_then(|()| ledger.tick(&mut all, world.now()))
            });
            if let Err((invariant, what)) = checked {
                world.check.broken(invariant, what);
            }
            (0..world.hosts.len()).filter(|host| world.hosts[*host].is_up()).for_each(|host| disks::work(world, host));
        }
    }
}

/// Simulates a sequence. Everything else depends on the seed.
///
/// # Panics
/// If the runtime cannot be created.
#[must_use]
pub fn run(seed: u64, setup: Setup, steps: &[Step]) -> Outcome {
    simulated(seed, async {
        let start = Instant::now();
        let size = Size { managers: setup.managers, hosts: setup.hosts, ..Size::default() };
        let scene = Scene { world: World::new(seed, size, start), ledger: Arc::default() };
        let check = &scene.world.check;
        for worker in &scene.world.hosts[setup.managers..] {
            worker.executor.with_disk(|disk| disk.is_earlier_release = setup.database == Database::OfEarlierRelease);
        }
        tokio::spawn(scene.clone().tick());
        let mut user = User::new(scene.clone(), setup.database, seed);
        let formed = async {
            form(&scene.world, size).await?;
            user.begin().await
        };
        check.check(Invariant::Convergence, formed.await);
        user.settle(Then::Wait).await;
        if setup.database == Database::OfEarlierRelease {
            scene.upgrade().await;
        }
        if setup.database == Database::InDirectory {
            scene.world.hosts[scene.host(Target::Holder)].executor.with_disk(|disk| disk.adopt(VOLUMES[0]));
        }
        let mut begun = 0;
        for Step { action, then, .. } in steps.iter().take_while(|_| check.violation().is_none()) {
            begun += 1;
            tracing::info!(?action, ?then, "sim");
            user.act(*action).await;
            // The next action may undo this one before the next tick.
            if let Some(leader) = scene.world.leader()
                && let Err((invariant, what)) = scene.ledger().observe(&scene.world, &leader.store())
            {
                check.broken(invariant, what);
            }
            user.settle(*then).await;
        }
        if check.violation().is_none() {
            user.finish().await;
        }
        scene.world.hosts.iter().for_each(|host| host.kill(true));
        let counts = scene.ledger().counts;
        Outcome { seconds: start.elapsed().as_secs(), steps: begun, counts, violation: check.violation() }
    })
}

/// Leaves out steps as long as the same invariant is broken. Returns the remaining ones with their violation.
#[must_use]
pub fn reduce(seed: u64, setup: Setup, mut steps: Vec<Step>, mut violation: Violation) -> (Vec<Step>, Violation) {
    let mut size = steps.len().div_ceil(2);
    while size > 0 {
        let (mut at, before) = (0, steps.len());
        while at < steps.len() {
            let mut fewer = steps.clone();
            fewer.drain(at..steps.len().min(at + size));
            let outcome = run(seed, setup, &fewer);
            match outcome.violation.filter(|found| found.invariant == violation.invariant) {
                Some(found) => {
                    fewer.truncate(outcome.steps);
                    (steps, violation) = (fewer, found);
                }
                None => at += size,
            }
        }
        if size > 1 || steps.len() == before {
            size /= 2;
        }
    }
    (steps, violation)
}
