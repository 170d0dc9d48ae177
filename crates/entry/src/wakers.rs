//! Lets a task poll only those of its parts that were woken. If the parts wake each other, the runtime is not involved.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Wake, Waker};

/// Bit of the state that is set while the task runs. The others stand for its parts.
const RUNNING: u8 = 1 << 7;

/// The woken parts of one task of the runtime.
#[derive(Debug)]
pub(crate) struct WokenParts {
    state: AtomicU8,
    task: Waker,
}

struct PartWaker {
    parts: Arc<WokenParts>,
    part: u8,
}

impl Wake for PartWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.parts.wake(self.part);
    }
}

impl WokenParts {
    /// Returns the state of the calling task, in which all parts are woken.
    pub(crate) async fn of_current_task() -> Arc<Self> {
        let task = std::future::poll_fn(|cx| std::task::Poll::Ready(cx.waker().clone())).await;
        Arc::new(Self { state: AtomicU8::new(!RUNNING), task })
    }

    /// Returns the waker of a part, which is one of the seven lower bits.
    pub(crate) fn waker(self: &Arc<Self>, part: u8) -> Waker {
        Waker::from(Arc::new(PartWaker { parts: Arc::clone(self), part }))
    }

    pub(crate) fn wake(&self, parts: u8) {
        // Otherwise the task runs, or has been woken already.
        if self.state.fetch_or(parts, Ordering::AcqRel) == 0 {
            self.task.wake_by_ref();
        }
    }

    /// Returns the parts that the task must poll now. After `None`, it may wait.
    pub(crate) fn take(&self) -> Option<u8> {
        let next = |state: u8| Some(if state & !RUNNING == 0 { 0 } else { RUNNING });
        let (Ok(state) | Err(state)) = self.state.fetch_update(Ordering::AcqRel, Ordering::Acquire, next);
        Some(state & !RUNNING).filter(|parts| *parts != 0)
    }

    /// Lets other tasks run before the next call of [`Self::take`].
    pub(crate) fn pause(&self) {
        self.task.wake_by_ref();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[derive(Default)]
    struct Counter(AtomicUsize);

    impl Wake for Counter {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn task_is_woken_only_while_it_waits() {
        let counter = Arc::<Counter>::default();
        let parts = Arc::new(WokenParts { state: AtomicU8::new(0), task: Waker::from(Arc::clone(&counter)) });
        let (first, second, count) = (parts.waker(1), parts.waker(2), || counter.0.load(Ordering::Relaxed));
        first.wake_by_ref();
        second.wake_by_ref();
        assert_eq!((count(), parts.take()), (1, Some(3)));
        second.wake_by_ref();
        assert_eq!((parts.take(), parts.take(), count()), (Some(2), None, 1));
        first.wake();
        assert_eq!((count(), parts.take()), (2, Some(1)));
    }
}
