//! Limits how many tasks are created and started at once, and how often the network follows the managers meanwhile.
//!
//! Each of these steps needs the network's lock several times. Without limits, a large deployment makes hundreds of threads wait for it,
//! and everything else on the host waits behind them.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::Instant;

/// Number of tasks that start at the same time, for each processor. One of them waits for the kernel or the disk while another
/// one computes. More would only wait for each other.
const PER_PROCESSOR: usize = 2;
/// Time after which a task no longer counts. It then waits for another component, such as a plugin or a network filesystem, and
/// must not keep others from starting.
const LONGEST: Duration = Duration::from_secs(10);
/// Minimum time between two data planes while tasks wait for their turn. Each task that starts changes the data plane of all
/// hosts, and one pass applies any number of changes.
const PLANES: Duration = Duration::from_millis(200);

pub(crate) struct Starts {
    slots: Arc<Semaphore>,
    /// Number of tasks that wait for their turn.
    waiting: watch::Sender<usize>,
    /// Time of the last data plane.
    plane: watch::Sender<Option<Instant>>,
}

/// Permission to perform a part of a task's start.
pub(crate) struct StartTurn {
    _slot: Option<OwnedSemaphorePermit>,
}

impl StartTurn {
    pub(crate) async fn run<T>(self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        match tokio::time::timeout(LONGEST, work.as_mut()).await {
            Ok(done) => done,
            Err(_) => {
                drop(self);
                work.await
            }
        }
    }
}

/// Counts a task that waits, until it is dropped.
struct WaitingStart<'a>(&'a Starts);

impl Drop for WaitingStart<'_> {
    fn drop(&mut self) {
        self.0.waiting.send_modify(|n| *n -= 1);
    }
}

impl Default for Starts {
    fn default() -> Self {
        let processors = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        Self::new(PER_PROCESSOR * processors)
    }
}

impl Starts {
    fn new(slots: usize) -> Self {
        Self { slots: Arc::new(Semaphore::new(slots)), waiting: watch::channel(0).0, plane: watch::channel(None).0 }
    }

    /// Waits until it is the caller's turn.
    pub(crate) async fn turn(&self) -> StartTurn {
        if let Ok(slot) = Arc::clone(&self.slots).try_acquire_owned() {
            return StartTurn { _slot: Some(slot) };
        }
        self.waiting.send_modify(|n| *n += 1);
        let _waiting = WaitingStart(self);
        // The semaphore is never closed.
        StartTurn { _slot: Arc::clone(&self.slots).acquire_owned().await.ok() }
    }

    /// Waits until the next data plane may be applied.
    pub(crate) async fn wait_for_plane(&self) {
        let Some(next) = self.plane.borrow().map(|last| last + PLANES) else { return };
        let mut waiting = self.waiting.subscribe();
        // Returns at once if no task is waiting, also after the time limit.
        let _ = tokio::time::timeout_at(next, waiting.wait_for(|n| *n == 0)).await;
    }

    /// Records that a data plane was applied.
    pub(crate) fn plane_applied(&self) {
        self.plane.send_replace(Some(Instant::now()));
    }
}

#[cfg(test)]
mod tests {
    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn few_tasks_start_at_once() {
        let (starts, begin) = (Arc::new(Starts::new(3)), Instant::now());
        let mut tasks = JoinSet::new();
        for _ in 0..20 {
            let starts = Arc::clone(&starts);
            tasks.spawn(async move { starts.turn().await.run(tokio::time::sleep(Duration::from_millis(100))).await });
        }
        tasks.join_all().await;
        assert_eq!(begin.elapsed(), Duration::from_millis(700), "three at once");
    }

    #[tokio::test(start_paused = true)]
    async fn hanging_task_does_not_keep_others_from_starting() {
        let starts = Starts::new(1);
        let hanging = tokio::spawn(starts.turn().await.run(std::future::pending::<()>()));
        starts.turn().await.run(async {}).await;
        assert!(!hanging.is_finished());
    }

    #[tokio::test(start_paused = true)]
    async fn data_planes_wait_only_while_tasks_do() {
        let starts = Starts::new(1);
        let begin = Instant::now();
        starts.wait_for_plane().await;
        starts.plane_applied();
        starts.wait_for_plane().await;
        assert_eq!(begin.elapsed(), Duration::ZERO, "a single start is not delayed");
        let task = async || starts.turn().await.run(tokio::time::sleep(Duration::from_millis(150))).await;
        let planes = async {
            tokio::task::yield_now().await;
            starts.wait_for_plane().await;
            let bulk = begin.elapsed();
            starts.plane_applied();
            starts.wait_for_plane().await;
            (bulk, begin.elapsed())
        };
        let ((bulk, last), ..) = tokio::join!(planes, task(), task(), task());
        assert_eq!(bulk, PLANES, "tasks are waiting");
        assert_eq!(last, Duration::from_millis(300), "the last task has begun");
    }
}
