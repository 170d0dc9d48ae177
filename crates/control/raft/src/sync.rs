//! Locks that outlive a panic. This crate depends on no type of the swarm, so it cannot use the same function of `skep_types`.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex even if it is poisoned. Every change under these locks is applied completely or not at all.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
