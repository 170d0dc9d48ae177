//! Starts work in the background. tokio's own functions compile its whole machinery again for each type of future or closure, about 10 KB
//! for each call in the source. These functions erase the type, for the price of one allocation.

#![forbid(unsafe_code)]

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::task::{JoinError, JoinHandle};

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
pub fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> BlockingWork<T> {
    BlockingWork(start(Box::new(move || Box::new(work()))), PhantomData)
}

type AnyResult = Box<dyn Any + Send>;

/// Without type parameters, it is compiled once for all crates.
fn start(work: Box<dyn FnOnce() -> AnyResult + Send>) -> JoinHandle<AnyResult> {
    tokio::task::spawn_blocking(work)
}

/// The future result of [`blocking`]. The work continues if this value is dropped.
#[derive(Debug)]
pub struct BlockingWork<T>(JoinHandle<AnyResult>, PhantomData<fn() -> T>);

impl<T: 'static> Future for BlockingWork<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(cx).map_ok(|result| match result.downcast() {
            Ok(result) => *result,
            Err(_) => unreachable!("`blocking` has boxed a value of this type"),
        })
    }
}

#[cfg(test)]
mod tests {
    #[tokio::test]
    async fn blocking_work_returns_its_result_or_its_panic() {
        assert_eq!(super::blocking(|| "done").await.unwrap(), "done");
        let boxed: super::AnyResult = Box::new(7);
        assert!(super::blocking(|| boxed).await.unwrap().is::<i32>());
        assert!(super::blocking::<()>(|| panic!("failed")).await.unwrap_err().is_panic());
    }
}
