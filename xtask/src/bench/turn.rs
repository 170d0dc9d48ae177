//! Makes benchmarks take turns: two at once would measure each other, and some create hosts with the same names.

use std::fs::{File, TryLockError};

/// Held while a benchmark runs; the next one waits until it is released.
#[derive(Debug)]
pub(crate) struct Turn {
    /// The kernel releases the lock with the file, also when this process is killed.
    _file: File,
}

impl Turn {
    /// Waits for the lock.
    pub(crate) fn take() -> Result<Self, String> {
        let path = std::env::temp_dir().join("skep-bench.lock");
        let fail = |e: std::io::Error| format!("lock {}: {e}", path.display());
        let file = File::options().create(true).append(true).open(&path).map_err(fail)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                println!("another benchmark runs on this machine: waiting for it to end ({})", path.display());
                file.lock().map_err(fail)?;
            }
            Err(TryLockError::Error(e)) => return Err(fail(e)),
        }
        Ok(Self { _file: file })
    }
}
