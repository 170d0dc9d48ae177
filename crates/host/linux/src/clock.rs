//! The clock that the daemon and the shims share for leases.

use std::time::Duration;

/// Returns the time since the host has booted, including the time in which it was suspended. It never jumps.
#[allow(unsafe_code)]
#[must_use]
pub fn uptime() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the kernel writes to the structure, which outlives the call. Each supported kernel has this clock.
    unsafe { libc::clock_gettime(libc::CLOCK_BOOTTIME, &raw mut time) };
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0))
}
