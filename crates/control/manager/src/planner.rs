//! Runs the planner when something has changed or is due, and scans all services periodically. Events only wake it up.
//! There is never more than one plan in progress.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use skep_plan::{Dirty, Due, Plan, plan};
use skep_types::{ServiceId, Time};
use tokio::time::Instant;

use crate::error::WriteError;
use crate::leader;
use crate::liveness::HEARTBEAT;
use crate::shared::Shared;

/// Name of the loop in the metrics.
pub(crate) const NAME: &str = "planner";
/// Interval of the periodic scan, which finds changes that no event has reported.
const FULL_PASS: Duration = Duration::from_secs(10);
/// Max services in one slice of the scan.
const SLICE: usize = 50;
/// Delay between two slices. A million tasks are then scanned in about two minutes, with a few percent of a core.
const PAUSE: Duration = Duration::from_millis(250);
/// Delay after a plan without effect. Each plan takes a snapshot, so that the writes meanwhile copy parts of the tables.
const GATHER: Duration = Duration::from_millis(2);
/// Delay after a write that failed for a reason other than a conflict.
const RETRY: Duration = Duration::from_millis(200);
/// If more deadlines than this are pending, they are replaced by a full scan at the first of them.
const MAX_DUE: usize = 200_000;

/// Pending deadlines. They are derived from the tables, so a new leader's first plan restores them.
#[derive(Default)]
struct Waiting {
    due: BTreeSet<(Time, Due)>,
    all_at: Option<Time>,
}

impl Waiting {
    fn add(&mut self, due: Vec<(Time, Due)>) {
        self.due.extend(due);
        if self.due.len() > MAX_DUE {
            let first = self.due.first().map(|(at, _)| *at);
            self.all_at = self.all_at.into_iter().chain(first).min();
            self.due.clear();
        }
    }

    fn next(&self) -> Option<Time> {
        self.due.first().map(|(at, _)| *at).into_iter().chain(self.all_at).min()
    }

    fn take(&mut self, now: Time, dirty: &mut Dirty) {
        while let Some((at, what)) = self.due.pop_first() {
            if at > now {
                self.due.insert((at, what));
                break;
            }
            dirty.due(what);
        }
        if self.all_at.is_some_and(|at| at <= now) {
            self.all_at = None;
            dirty.merge(Dirty::all());
        }
    }
}

pub(crate) async fn run(shared: &Arc<Shared>) {
    let mut waiting = Waiting::default();
    let mut next_slice = Instant::now() + FULL_PASS;
    let mut from = ServiceId(0);
    loop {
        let mut dirty = shared.tables.take_dirty();
        waiting.take(shared.clock.now(), &mut dirty);
        if dirty.is_empty() {
            // The clock may jump, so never sleep longer than one scan interval.
            let due = waiting.next().map_or(FULL_PASS, |w| w.since(shared.clock.now()).min(FULL_PASS));
            let until = (Instant::now() + due).min(next_slice);
            tokio::select! {
                biased;
                () = shared.tables.planner.notified() => continue,
                () = tokio::time::sleep_until(until) => {}
            }
            if Instant::now() < next_slice {
                continue;
            }
            let (slice, next) = Dirty::slice(&shared.store(), from, SLICE);
            from = next.unwrap_or(ServiceId(0));
            next_slice =
                if next.is_some() { Instant::now() + PAUSE } else { shared.last_turn(Instant::now() + FULL_PASS, HEARTBEAT) };
            dirty = slice;
        }
        let dirty = Arc::new(dirty);
        match step(shared, dirty.clone()).await {
            Ok(p) => {
                waiting.add(p.due);
                shared.tables.more_dirty(p.rest);
            }
            Err(e) => {
                // Restore the work that was not planned.
                let mut dirty = Arc::unwrap_or_clone(dirty);
                dirty.all |= !matches!(e, WriteError::Rejected(_));
                shared.tables.more_dirty(dirty);
                if matches!(e, WriteError::Rejected(_)) {
                    tracing::debug!(error = %e, "planner: the tables have changed; planning again");
                } else {
                    tracing::warn!(error = %e, "planner: write failed");
                    // The transaction may still be committed later. A new plan must not conflict with it, so wait until
                    // a later log entry is applied.
                    tokio::time::sleep(RETRY).await;
                    while shared.write_ops(vec![]).await.is_err() {
                        tokio::time::sleep(RETRY).await;
                    }
                }
            }
        }
    }
}

async fn step(shared: &Arc<Shared>, dirty: Arc<Dirty>) -> Result<Plan, WriteError> {
    let _turn = shared.planning.lock().await;
    let store = shared.store();
    let now = shared.clock.now();
    let clock = shared.clock.clone();
    let readings = shared.loads.readings();
    let work = move || plan(&store, &dirty, &readings, now, &mut || clock.new_id());
    let mut p = leader::compute(shared, NAME, work).await.map_err(|e| WriteError::Encode(format!("planner failed: {e}")))?;
    if let Some(t) = p.transaction.take() {
        shared.write(t).await?;
    } else {
        tokio::time::sleep(GATHER).await;
    }
    Ok(p)
}
