//! Works on several packs at once, each in a thread of its own, and returns the results in order.

use std::collections::VecDeque;
use std::io;
use std::thread::JoinHandle;

/// Least and most packs at once. Each needs up to 32 MiB, and one may be waiting for the target while another is compressed.
const AT_ONCE: (usize, usize) = (2, 6);

/// The work in progress. Dropping it waits for its end, so that nothing is written after the lock is gone.
pub(crate) struct Uploads<T>(VecDeque<JoinHandle<io::Result<T>>>);

impl<T> Uploads<T> {
    pub(crate) fn new() -> Self {
        Self(VecDeque::new())
    }

    /// Waits for the oldest work. `None` if there is none.
    pub(crate) fn next(&mut self) -> Option<io::Result<T>> {
        Some(self.0.pop_front()?.join().unwrap_or_else(|_| Err(io::Error::other("the work on a pack has failed"))))
    }

    /// Like [`next`](Self::next), but only if further work would be too much.
    pub(crate) fn make_room(&mut self) -> Option<io::Result<T>> {
        let limit = std::thread::available_parallelism().map_or(1, usize::from).clamp(AT_ONCE.0, AT_ONCE.1);
        if self.0.len() >= limit { self.next() } else { None }
    }

    /// Waits for all work, and ignores its results.
    pub(crate) fn abandon(&mut self) {
        while self.next().is_some() {}
    }
}

impl<T: Send + 'static> Uploads<T> {
    pub(crate) fn begin(&mut self, work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<()> {
        self.0.push_back(std::thread::Builder::new().name("backup".to_owned()).spawn(work)?);
        Ok(())
    }
}

impl<T> Drop for Uploads<T> {
    fn drop(&mut self) {
        self.abandon();
    }
}
