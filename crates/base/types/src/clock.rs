//! Source of the current time and of random numbers. It is a trait so that simulations can derive both from one seed.
//! The pure crates must not use it; they get times and ids as arguments.

use std::time::{SystemTime, UNIX_EPOCH};

use crate::Time;

/// Reads the clock of the system. Code that receives a [`Clock`] must use that one.
#[must_use]
pub fn now() -> Time {
    Time::default().after(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// Clock and random number generator of a host.
pub trait Clock: Send + Sync + std::fmt::Debug + 'static {
    /// Returns the current time of day. It may jump forwards and backwards, so it is not suitable for measuring
    /// durations.
    fn now(&self) -> Time;

    /// Fills the buffer with cryptographically secure random bytes.
    fn fill(&self, bytes: &mut [u8]);

    /// Returns true if time is simulated. Work must then stay on the current thread.
    fn is_simulated(&self) -> bool {
        false
    }
}

impl dyn Clock {
    /// Returns random bytes.
    #[must_use]
    pub fn random<const N: usize>(&self) -> [u8; N] {
        let mut out = [0; N];
        self.fill(&mut out);
        out
    }

    /// Returns the value of a new id.
    #[must_use]
    pub fn new_id(&self) -> u128 {
        u128::from_le_bytes(self.random())
    }

    /// Returns a random number from 0 (inclusive) to 1 (exclusive).
    #[must_use]
    pub fn fraction(&self) -> f64 {
        f64::from(u32::from_le_bytes(self.random())) / (f64::from(u32::MAX) + 1.0)
    }
}

/// Returns a text that is new after each boot of this host.
#[must_use]
pub fn boot_id() -> Option<String> {
    Some(std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?.trim().to_owned())
}
