//! The leader's loop. While this manager is the leader and has caught up, it runs all leader tasks. When it loses
//! leadership, they are cancelled; decisions are not kept in memory, so nothing is lost. Never runs the tasks of two
//! terms at once.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use skep_types::backoff::Backoff;
use tokio::task::JoinError;
use tokio::time::Instant;

use crate::shared::Shared;
use crate::{
    alerts, backups, certificates, deploys, expiry, file_copies, histories, ingress, liveness, moving, planner, proofs,
    records, recovery, roles, rotation, scale_sources, standby, underlay, zones,
};

/// First and maximum delay after a failed barrier. For about a millisecond after an election, the new leader does not
/// accept entries yet.
const RETRY: Backoff = Backoff { first: Duration::from_millis(2), max: Duration::from_millis(50) };
/// A leader that receives no answers from a quorum for this long pauses its tasks.
const QUORUM_TIMEOUT: Duration = Duration::from_millis(1000);

pub(crate) async fn run(shared: Arc<Shared>) {
    let mut leadership = shared.raft.leadership();
    let mut stop = shared.stop.subscribe();
    let mut pause = RETRY.first;
    loop {
        let term = tokio::select! {
            biased;
            l = leadership.wait_for(|l| l.is_leader) => match l {
                Ok(l) => l.term,
                Err(_) => return,
            },
            _ = stop.wait_for(|stopped| *stopped) => return,
        };
        // The tables must contain everything that was committed before any decision is made, including entries that
        // this manager proposed without learning their outcome. A new log entry guarantees that; a read barrier would
        // not.
        if let Err(e) = shared.write_ops(vec![]).await {
            tracing::debug!(error = %e, "leader: not caught up yet");
            tokio::time::sleep(pause).await;
            pause = RETRY.after(pause);
            continue;
        }
        pause = RETRY.first;
        tracing::info!(term, "this manager is now the leader");
        liveness::begin(&shared);
        shared.tables.all_dirty();
        shared.leading.send_replace(Some(term));
        if let Some(o) = &shared.config.observer {
            o.leads(term);
        }
        tokio::select! {
            biased;
            () = run_loops(&shared) => {}
            () = quorum_lost(&shared) => tracing::warn!(term, "the quorum is lost; pausing leader tasks"),
            _ = leadership.wait_for(|l| !l.is_leader || l.term != term) => {}
            _ = stop.wait_for(|stopped| *stopped) => {}
        }
        shared.leading.send_replace(None);
        tracing::info!(term, "this manager is no longer the leader");
        if *stop.borrow() {
            return;
        }
    }
}

/// Runs the loops of a leader and measures their steps. An event wakes only the loops that wait for it.
async fn run_loops(shared: &Arc<Shared>) {
    let loops = [
        (planner::NAME, planner::run(shared).boxed()),
        ("liveness", liveness::run(shared).boxed()),
        ("roles", roles::run(shared).boxed()),
        ("rotation", rotation::run(shared).boxed()),
        ("ingress", ingress::run(shared).boxed()),
        ("underlay", underlay::run(shared).boxed()),
        ("address_hook", underlay::call_hook(shared).boxed()),
        ("zones", zones::run(shared).boxed()),
        (alerts::NAME, alerts::run(shared).boxed()),
        ("certificates", certificates::run(shared).boxed()),
        ("scale_sources", scale_sources::run(shared).boxed()),
        ("records", records::run(shared).boxed()),
        ("moving", moving::run(shared).boxed()),
        ("backups", backups::run(shared).boxed()),
        ("histories", histories::run(shared).boxed()),
        ("proofs", proofs::run(shared).boxed()),
        (recovery::NAME, recovery::run(shared).boxed()),
        ("standby", standby::run(shared).boxed()),
        ("deploys", deploys::run(shared).boxed()),
        ("deploy_answers", deploys::watch_addresses(shared).boxed()),
        ("stack_restores", deploys::restore_volumes(shared).boxed()),
        ("file_copies", file_copies::run(shared).boxed()),
        ("expiry", expiry::run(shared).boxed()),
    ];
    let mut running = FuturesUnordered::new();
    for (name, mut work) in loops {
        running.push(std::future::poll_fn(move |context| shared.measurements.step(name, || work.poll_unpin(context))));
    }
    while running.next().await.is_some() {}
}

/// Runs a long step of the loop `name` on another thread, where it delays no heartbeat.
pub(crate) async fn compute<T: Send + 'static>(
    shared: &Arc<Shared>,
    name: &'static str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    if shared.clock.is_simulated() {
        return Ok(work());
    }
    let shared = shared.clone();
    tokio::task::spawn_blocking(move || shared.measurements.step(name, work)).await
}

/// Waits until this leader has had no quorum for a while. If it is cut off or its disk is stuck, it may be the last to
/// learn about a new leader.
async fn quorum_lost(shared: &Shared) {
    let mut until = Instant::now();
    loop {
        if let Some(new) = shared.raft.quorum_until() {
            until = new;
        }
        // Only the current state counts: a busy host may have delayed this manager for longer than the limit.
        if until.elapsed() >= QUORUM_TIMEOUT {
            return;
        }
        // The limit cannot expire earlier. Until then, this manager wakes up for other work anyway.
        let soon = Instant::now() + QUORUM_TIMEOUT / 10;
        let turn = shared.last_turn(until, QUORUM_TIMEOUT);
        tokio::time::sleep_until(if turn > soon { turn } else { until.max(soon) }).await;
    }
}
