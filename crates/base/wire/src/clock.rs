//! The clock and random numbers of a real host. Code that receives a [`Clock`] must use that one.

use skep_types::Time;
use skep_types::clock::Clock;

/// The system clock and the kernel's random numbers.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Time {
        skep_types::clock::now()
    }

    /// IDs and tokens require randomness, so this blocks until the kernel provides it.
    fn fill(&self, bytes: &mut [u8]) {
        while let Err(e) = getrandom::fill(bytes) {
            tracing::error!(error = %e, "no randomness from the kernel");
            std::thread::sleep(std::time::Duration::from_millis(100));
        }
    }
}
