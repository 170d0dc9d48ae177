//! Starts work in the background. tokio's own functions compile its whole machinery again for each type of future or closure, about 10 KB
//! for each call in the source. These functions erase the type, for the price of one allocation.

#![forbid(unsafe_code)]

use std::pin::Pin;

use tokio::task::JoinHandle;

/// Runs a future on the current runtime, like [`tokio::spawn`].
///
/// # Panics
/// Outside of a runtime.
pub fn future<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let work: Pin<Box<dyn Future<Output = T> + Send>> = Box::pin(work);
    tokio::spawn(work)
}

/// Runs a function on a thread that may block, like [`tokio::task::spawn_blocking`].
///
/// # Panics
/// Outside of a runtime.
pub fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    tokio::task::spawn_blocking(work)
}
