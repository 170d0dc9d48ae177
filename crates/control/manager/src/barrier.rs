//! Lets concurrent requests share one read barrier. Each barrier costs a round of heartbeats, and raft combines only those writes into
//! one append that have no barrier between them.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Mutex;

/// Runs one barrier at a time.
#[derive(Debug, Default)]
pub(crate) struct SharedBarrier {
    /// Number of barriers that have begun.
    begun: AtomicU64,
    /// Number and result of the last complete barrier. Locked while the next one runs.
    last: Mutex<(u64, bool)>,
}

impl SharedBarrier {
    /// Returns the result of a barrier that began after this call: `own`, or that of another caller. An earlier one could miss a write
    /// of a new leader.
    pub(crate) async fn pass(&self, own: impl Future<Output = bool>) -> bool {
        let before = self.begun.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        if last.0 <= before {
            let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
            *last = (number, own.await);
        }
        last.1
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn callers_share_the_next_barrier_and_never_the_running_one() {
        let (barrier, (end, ended)) = (SharedBarrier::default(), oneshot::channel());
        let (first, second, third, ()) = tokio::join!(
            barrier.pass(async { ended.await.unwrap() }),
            barrier.pass(ready(false)),
            barrier.pass(async { unreachable!("the second barrier covers this call") }),
            async { end.send(true).unwrap() },
        );
        assert_eq!([first, second, third], [true, false, false]);
        assert!(barrier.pass(ready(true)).await);
    }

    #[tokio::test]
    async fn cancelled_barrier_counts_for_no_caller() {
        let barrier = SharedBarrier::default();
        assert!(barrier.pass(ready(true)).await);
        assert_eq!(barrier.pass(pending()).now_or_never(), None);
        assert!(!barrier.pass(ready(false)).await);
    }
}
