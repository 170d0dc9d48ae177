//! Simulated processor time. All tasks of a simulated host pass through its [`Gate`], which can stop them for a while or make each
//! of their steps take time. Timers expire meanwhile, so the code observes a late clock, as on an overloaded host.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep};

use crate::sync::lock;

tokio::task_local! {
    static GATE: Arc<Gate>;
}

/// Delays below the resolution of timers are only added up.
const RESOLUTION: Duration = Duration::from_millis(1);

#[derive(Debug)]
struct State {
    /// No task runs before this time.
    stalled_until: Instant,
    /// The processor is busy until this time.
    free_at: Instant,
    /// Processor time of each step.
    step: Duration,
}

/// The processor of a simulated host.
#[derive(Debug)]
pub struct Gate(Mutex<State>);

impl Gate {
    /// Creates an idle processor.
    #[must_use]
    pub fn new() -> Arc<Self> {
        let now = Instant::now();
        Arc::new(Self(Mutex::new(State { stalled_until: now, free_at: now, step: Duration::ZERO })))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }

    /// Stops all tasks for this time.
    pub fn stall(&self, time: Duration) {
        let mut s = self.lock();
        s.stalled_until = s.stalled_until.max(Instant::now() + time);
    }

    /// Sets the processor time of each step of a task.
    pub fn slow(&self, step: Duration) {
        let mut s = self.lock();
        s.step = step;
        if step.is_zero() {
            s.free_at = Instant::now();
        }
    }

    /// Uses processor time if the host is slow.
    pub fn work(&self, time: Duration) {
        let mut s = self.lock();
        if !s.step.is_zero() {
            s.free_at = s.free_at.max(Instant::now()) + time;
        }
    }

    /// Waits while all tasks are stopped. For code that does not pass through the gate.
    pub async fn opened(&self) {
        loop {
            let until = self.lock().stalled_until;
            if until <= Instant::now() {
                return;
            }
            tokio::time::sleep_until(until).await;
        }
    }

    /// Reserves time for a step. Returns the time at which it may run, unless that is now.
    fn reserve(&self) -> Option<Instant> {
        let now = Instant::now();
        let mut s = self.lock();
        let free_at = s.free_at.max(now);
        s.free_at = free_at + s.step;
        let at = free_at.max(s.stalled_until);
        (at >= now + RESOLUTION).then_some(at)
    }

    /// Runs a future, and everything that it starts with [`spawn`], on this processor.
    pub fn run<F: Future>(self: &Arc<Self>, future: F) -> impl Future<Output = F::Output> + use<F> {
        GATE.scope(Arc::clone(self), Gated { gate: Arc::clone(self), turn: None, future: Box::pin(future) })
    }
}

/// A future whose steps pass through a gate.
struct Gated<F> {
    gate: Arc<Gate>,
    turn: Option<Pin<Box<Sleep>>>,
    future: Pin<Box<F>>,
}

impl<F: Future> Future for Gated<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = &mut *self;
        if this.turn.is_none() {
            this.turn = this.gate.reserve().map(|at| Box::pin(tokio::time::sleep_until(at)));
        }
        while let Some(turn) = &mut this.turn {
            ready!(turn.as_mut().poll(cx));
            // The host may have been stopped in the meantime.
            let until = this.gate.lock().stalled_until;
            this.turn = (until > Instant::now()).then(|| Box::pin(tokio::time::sleep_until(until)));
        }
        this.future.as_mut().poll(cx)
    }
}

/// Starts a task on the same simulated host as the current one, if there is one.
pub fn spawn<F>(future: F) -> tokio::task::JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    // As a trait object, so that tokio's code for tasks is compiled for each result type instead of twice for each future.
    let future: Pin<Box<dyn Future<Output = F::Output> + Send>> = Box::pin(future);
    match GATE.try_with(Arc::clone) {
        Ok(gate) => tokio::spawn(gate.run(future)),
        Err(_) => tokio::spawn(future),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stalled_host_sees_late_timers_and_busy_host_delays_its_tasks() {
        let (gate, begin) = (Gate::new(), Instant::now());
        let sleeps = || async {
            let nested = spawn(async { tokio::time::sleep(Duration::from_millis(100)).await });
            nested.await.ok();
            begin.elapsed().as_millis()
        };
        gate.stall(Duration::from_secs(2));
        assert!(gate.run(sleeps()).await >= 2100);
        assert!(sleeps().await < 2300, "other hosts are not affected");
        gate.slow(Duration::from_micros(10));
        gate.work(Duration::from_secs(5));
        assert!(gate.run(sleeps()).await >= 7000);
    }
}
