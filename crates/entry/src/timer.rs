//! A timer that the requests of a connection use one after the other. Moving a timer to a later time is one atomic write, while a new
//! one takes the runtime's lock twice, and often a system call.

use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, Sleep};

/// The timer of an earlier request, if no other request has taken it.
#[derive(Debug, Default)]
pub(crate) struct SpareTimer(Mutex<Option<Pin<Box<Sleep>>>>);

/// Returns a timer when the wait ends or is cancelled.
struct Borrowed<'a> {
    owner: &'a SpareTimer,
    timer: Option<Pin<Box<Sleep>>>,
}

impl Drop for Borrowed<'_> {
    fn drop(&mut self) {
        *self.owner.lock() = self.timer.take();
    }
}

impl SpareTimer {
    fn lock(&self) -> MutexGuard<'_, Option<Pin<Box<Sleep>>>> {
        // The value is only replaced as a whole.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for a time. Several requests can wait at once.
    pub(crate) async fn sleep(&self, time: Duration) {
        let Some(end) = Instant::now().checked_add(time) else { return std::future::pending().await };
        let mut borrowed = Borrowed { owner: self, timer: self.lock().take() };
        if let Some(timer) = &mut borrowed.timer {
            timer.as_mut().reset(end);
        }
        borrowed.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(end))).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_wait_has_its_own_time() {
        let timer = SpareTimer::default();
        let waited = async |seconds| {
            let begin = Instant::now();
            timer.sleep(Duration::from_secs(seconds)).await;
            begin.elapsed().as_secs()
        };
        for seconds in [60, 5, 90] {
            assert!(tokio::time::timeout(Duration::from_secs(1), waited(30)).await.is_err());
            assert_eq!(waited(seconds).await, seconds, "after a cancelled wait");
        }
        assert_eq!(tokio::join!(waited(7), waited(3)), (7, 3));
        assert!(tokio::time::timeout(Duration::from_secs(3600), waited(u64::MAX)).await.is_err());
    }
}
