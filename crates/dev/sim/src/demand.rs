//! The simulated load of the services. Users request an amount of work that changes with time, and the running tasks share it. Services can
//! also follow numbers from URLs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use skep_manager::ScaleSources;
use skep_types::load::TaskLoad;
use skep_types::sync::lock;
use skep_types::{ServiceId, TaskId};
use tokio::io::DuplexStream;
use tokio::time::Instant;

use crate::rng::Rng;

/// The demand for a service changes after this number of seconds.
const PERIOD: u64 = 90;
/// Max demand for a service, in hundredths of a CPU.
const MAX_DEMAND: u64 = 800;

#[derive(Debug, Default)]
struct Inner {
    running: BTreeMap<ServiceId, BTreeSet<TaskId>>,
    /// Time of the last reading of each service.
    read: BTreeMap<ServiceId, Instant>,
    /// Time of the last number from each URL.
    numbers: BTreeMap<String, Instant>,
    /// From this time on, the demand is steady.
    steady: Option<Instant>,
}

/// The demand for all services.
#[derive(Debug)]
pub(crate) struct Demand {
    start: Instant,
    seed: u64,
    inner: Mutex<Inner>,
}

impl Demand {
    pub(crate) fn new(start: Instant, seed: u64) -> Self {
        Self { start, seed, inner: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        lock(&self.inner)
    }

    /// Records that a task works, or has ended.
    pub(crate) fn set_running(&self, service: ServiceId, task: TaskId, is_running: bool) {
        let mut inner = self.lock();
        let tasks = inner.running.entry(service).or_default();
        if is_running {
            tasks.insert(task)
        } else {
            tasks.remove(&task)
        };
    }

    /// Keeps the demand as it is.
    pub(crate) fn settle(&self) {
        self.lock().steady.get_or_insert_with(Instant::now);
    }

    /// Returns the demand for a service in CPUs.
    pub(crate) fn cores(&self, service: ServiceId) -> f32 {
        let time = self.lock().steady.unwrap_or_else(Instant::now);
        let period = time.duration_since(self.start).as_secs() / PERIOD;
        // Half of the bits of an id are enough for different services.
        Rng::new(self.seed ^ service.0 as u64 ^ period.wrapping_mul(0x9e37)).range(0..MAX_DEMAND) as f32 / 100.0
    }

    /// Returns the load of a running task, with some noise.
    pub(crate) fn load(&self, service: ServiceId, rng: &mut Rng) -> TaskLoad {
        let demand = self.cores(service);
        let mut inner = self.lock();
        inner.read.insert(service, Instant::now());
        let count = inner.running.get(&service).map_or(1, BTreeSet::len).max(1);
        let noise = 0.99 + rng.range(0..20) as f32 / 1000.0;
        TaskLoad { cores: demand / count as f32 * noise, ..TaskLoad::default() }
    }

    /// Returns the time since a URL has returned its last number. `None` if it never did.
    pub(crate) fn number_age(&self, url: &str) -> Option<Duration> {
        self.lock().numbers.get(url).map(Instant::elapsed)
    }

    /// Returns the time since the last reading of a service. `None` if there was none.
    pub(crate) fn age(&self, service: ServiceId) -> Option<Duration> {
        self.lock().read.get(&service).map(Instant::elapsed)
    }
}

#[async_trait]
impl ScaleSources for Demand {
    async fn get(&self, url: &str, _: usize) -> Result<Vec<u8>, String> {
        let mut inner = self.lock();
        let now = Instant::now();
        let seconds = inner.steady.unwrap_or(now).duration_since(self.start).as_secs();
        let seed = url.bytes().fold(self.seed, |seed, byte| seed.rotate_left(8) ^ u64::from(byte));
        // Servers fail for some minutes, until all faults are over.
        if inner.steady.is_none() && Rng::new(seed ^ (seconds / PERIOD + 1)).chance(200) {
            return Err("simulated failure".to_owned());
        }
        inner.numbers.insert(url.to_owned(), now);
        Ok(Rng::new(seed ^ (seconds / PERIOD).wrapping_mul(0x9e37)).range(0..MAX_DEMAND).to_string().into_bytes())
    }

    async fn run(&self, _: [DuplexStream; 2], _: &str, _: usize) -> Result<Vec<u8>, String> {
        Err("simulated tasks run no commands".to_owned())
    }
}
