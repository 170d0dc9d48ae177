//! Measures how long the programs on a mount have waited for its standby. That time does not count when they must stop.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_linux::file_server::uptime;
use skep_types::sync::lock;

/// A stopwatch that runs while there is a [`Waiting`].
#[derive(Debug, Default)]
pub(crate) struct Delay(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    waiting: usize,
    total: Duration,
    /// Time up to which `total` is complete.
    counted: Duration,
}

impl State {
    fn count(&mut self, now: Duration) -> &mut Self {
        if self.waiting > 0 {
            self.total += now.saturating_sub(self.counted);
        }
        self.counted = now;
        self
    }
}

/// One reason for programs to wait.
#[derive(Debug)]
pub(crate) struct Waiting(Arc<Delay>);

impl Delay {
    pub(crate) fn begin(self: &Arc<Self>) -> Waiting {
        lock(&self.0).count(uptime()).waiting += 1;
        Waiting(Arc::clone(self))
    }

    pub(crate) fn total(&self) -> Duration {
        lock(&self.0).count(uptime()).total
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        lock(&self.0.0).count(uptime()).waiting -= 1;
    }
}
