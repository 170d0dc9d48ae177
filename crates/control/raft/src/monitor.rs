//! Monitors the disk of a running member, and limits the size of its log.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::config::{Inner, TypeConfig};
use crate::facade::peer;
use crate::log::{DiskStatus, WeakLog};
use crate::network::Directory;
use crate::snapshots::Snapshots;
use crate::sync::lock;
use crate::{Leadership, MemberAddress, RaftConfig, handover};

/// Interval of the checks while data is written. They are cheap, and a stalled disk is noticed soon enough.
const TICK: Duration = Duration::from_millis(100);
/// Interval without writes. Only the end of a snapshot can then change anything, and the log that it replaces can wait.
const IDLE: Duration = Duration::from_secs(5);

/// Time limit for an attempt to transfer leadership away from a member with a stalled disk.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(3);

/// Minimum time between two transfers because of a stalled disk. If the disks of all members stall, as with virtual
/// machines on one host, leadership would otherwise move on at every check until the disks recover.
const HANDOVER_INTERVAL: Duration = Duration::from_secs(60);

/// The log may grow to this multiple of the snapshot. So its memory follows the size of the swarm, and snapshots add a quarter to the writes.
const LOG_PER_SNAPSHOT: u64 = 4;
/// A smaller log is not worth a snapshot. A manager that starts keeps about three times the size of its log in memory.
const SMALL_LOG: u64 = 1 << 20;

/// State of a member's disk.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum DiskHealth {
    /// The disk accepts writes.
    #[default]
    Ok,
    /// Writes have been failing or blocked for at least a second. Acknowledged data is safe, and writes are retried
    /// until they succeed.
    Stalled {
        /// Start of the problem.
        since: Instant,
        /// Last error, or a note that the disk is too slow.
        cause: String,
    },
}

/// Background task that monitors a member.
pub(crate) struct Monitor {
    pub(crate) raft: Inner,
    pub(crate) log: WeakLog,
    pub(crate) snapshots: Weak<Snapshots>,
    pub(crate) disk: Arc<DiskStatus>,
    pub(crate) health: watch::Sender<DiskHealth>,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) directory: Directory,
    pub(crate) config: RaftConfig,
    pub(crate) snapshot_every: Arc<AtomicU64>,
}

impl Monitor {
    /// Runs until all senders of `alive` are dropped.
    pub(crate) async fn run(self, mut alive: watch::Receiver<()>) {
        let mut server = self.raft.server_metrics();
        let mut next = Instant::now();
        let mut noted = BTreeMap::new();
        loop {
            self.update_health();
            self.follow_members(&server.borrow_watched(), &mut noted);
            self.limit_log().await;
            let stalled = *self.health.borrow() != DiskHealth::Ok;
            if stalled && self.leadership.borrow().is_leader && Instant::now() >= next && handover::is_overtaken(&self.raft) {
                // The other members can continue without this disk.
                let over = handover::to_best(&self.raft, &self.config, &self.leadership, HANDOVER_TIMEOUT);
                tokio::select! {
                    biased;
                    _ = alive.changed() => return,
                    led = over => {
                        next = Instant::now() + if led { HANDOVER_INTERVAL } else { HANDOVER_TIMEOUT };
                        tracing::warn!(success = led, "raft: leadership transfer because of a stalled disk");
                    }
                }
            }
            tokio::select! {
                biased;
                _ = alive.changed() => return,
                // Fails only if the consensus library has stopped. The state of the disk is still reported then.
                Ok(()) = server.changed() => {}
                () = self.pause() => {}
            }
        }
    }

    /// Waits until the next check. An idle member does not wake up its host several times a second.
    async fn pause(&self) {
        if self.disk.is_idle() && *self.health.borrow() == DiskHealth::Ok {
            // After a timeout, the check is due as well.
            let _ = tokio::time::timeout(IDLE, self.disk.written()).await;
        }
        tokio::time::sleep(TICK).await;
    }

    /// Updates the addresses of the members, which existing connections use as well. `noted` has the members of the last update.
    fn follow_members(&self, m: &RaftServerMetrics<TypeConfig>, noted: &mut BTreeMap<u64, MemberAddress>) {
        let now: BTreeMap<_, _> = m.membership_config.nodes().map(|(&id, n)| (id, peer(id, n))).collect();
        let mut directory = lock(&self.directory);
        directory.retain(|id, _| now.contains_key(id));
        // An address that is only being tried stays: the change of another member may need it for its quorum.
        directory
            .extend(now.iter().filter(|(id, stored)| noted.get(id) != Some(stored)).map(|(id, stored)| (*id, stored.clone())));
        *noted = now;
    }

    /// Starts a snapshot or purges log entries if the log is too long or too large.
    async fn limit_log(&self) {
        let (applied, snapshot) = {
            let rx = self.raft.metrics();
            let m = rx.borrow_watched();
            (m.last_applied.map(|l| l.index), m.snapshot.map(|l| l.index))
        };
        // The triggers below fail only if the consensus library has stopped.
        let entries = applied.unwrap_or(0).saturating_sub(snapshot.unwrap_or(0));
        let many = entries >= self.snapshot_every.load(Ordering::Relaxed);
        let size = self.snapshots.upgrade().and_then(|snapshots| snapshots.current()).map_or(0, |file| file.size());
        let limit = (LOG_PER_SNAPSHOT * size).max(SMALL_LOG).min(self.config.snapshot_bytes);
        if applied > snapshot && (many || self.log.exceeds(snapshot, limit)) {
            drop(self.raft.trigger().snapshot().await);
        }
        if let Some(upto) =
            self.log.excess(self.config.snapshot_bytes).and_then(|_| self.log.excess(self.config.snapshot_bytes / 2))
            && let Some(s) = snapshot
        {
            drop(self.raft.trigger().purge_log(upto.min(s)).await);
        }
    }

    /// Publishes changes of the disk's state.
    fn update_health(&self) {
        let now = match self.disk.stalled() {
            Some((since, cause)) => {
                DiskHealth::Stalled { since, cause: cause.unwrap_or_else(|| "the disk is too slow".into()) }
            }
            _ => DiskHealth::Ok,
        };
        self.health.send_if_modified(|old| {
            let changed = *old != now;
            if changed {
                match &now {
                    DiskHealth::Ok => tracing::info!("raft: disk writes succeed again"),
                    DiskHealth::Stalled { cause, .. } => tracing::warn!(cause, "raft: disk writes are stalled"),
                }
                *old = now;
            }
            changed
        });
    }
}
