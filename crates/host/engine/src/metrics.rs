//! Measures operations of the engine for monitoring systems.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use skep_types::metrics::{Durations, EngineMeasurements};

use crate::lock;

/// Measured operations on containers.
const CONTAINER_ACTIONS: [&str; 5] = ["changes", "commit", "create", "delete", "start"];
/// Measured operations on networks.
const NETWORK_ACTIONS: [&str; 2] = ["allocate", "connect"];

/// Measurements since the daemon started.
#[derive(Debug)]
pub struct Metrics(Mutex<EngineMeasurements>);

impl Default for Metrics {
    /// Returns an entry for each operation, so that graphs start at zero instead of with the first operation.
    fn default() -> Self {
        let containers = CONTAINER_ACTIONS.map(|action| (action, Durations::default())).into();
        let networks = NETWORK_ACTIONS.map(|action| (action, Durations::default())).into();
        Self(Mutex::new(EngineMeasurements { containers, networks, ..EngineMeasurements::default() }))
    }
}

impl Metrics {
    /// Measures an operation on a container, which Docker calls `action`.
    pub async fn container<T>(&self, action: &'static str, work: impl Future<Output = T>) -> T {
        let began = Instant::now();
        let done = work.await;
        self.add_container(action, began.elapsed());
        done
    }

    /// Records the duration of an operation on a container.
    pub(crate) fn add_container(&self, action: &'static str, took: Duration) {
        lock(&self.0).containers.entry(action).or_default().add(took);
    }

    /// Measures an operation on a network.
    pub(crate) async fn network<T>(&self, action: &'static str, work: impl Future<Output = T>) -> T {
        let began = Instant::now();
        let done = work.await;
        lock(&self.0).networks.entry(action).or_default().add(began.elapsed());
        done
    }

    /// Counts a health check.
    pub(crate) fn checked(&self, has_failed: bool) {
        let mut all = lock(&self.0);
        all.checks += 1;
        all.failed_checks += u64::from(has_failed);
    }

    /// Returns all measurements.
    #[must_use]
    pub fn all(&self) -> EngineMeasurements {
        lock(&self.0).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_are_listed_before_the_first_one() {
        let metrics = Metrics::default();
        let counts = || metrics.all().containers.into_iter().map(|(action, all)| (action, all.total)).collect::<Vec<_>>();
        assert_eq!(counts(), [("changes", 0), ("commit", 0), ("create", 0), ("delete", 0), ("start", 0)]);
        metrics.add_container("start", Duration::from_millis(5));
        assert_eq!(counts()[4], ("start", 1));
    }
}
