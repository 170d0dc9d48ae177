//! Opens a member and starts its background tasks. They must all end when the last handle is dropped.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use openraft::async_runtime::WatchReceiver;
use openraft::{Config, SnapshotPolicy};
use tokio::sync::watch;

use crate::config::Inner;
use crate::leadership;
use crate::log::{DiskStatus, LogStore};
use crate::machine::StateMachineAdapter;
use crate::monitor::{DiskHealth, Monitor};
use crate::network::Factory;
use crate::probe::Prober;
use crate::snapshots::{CURRENT, Snapshots};
use crate::storage::blocking;
use crate::timer::{LeaderContact, Timer};
use crate::{KeyRing, LogError, OpenError, Raft, RaftConfig, StateMachine, Storage, Transport, spawn};

/// Maximum time to wait for the lock of the files. If this process is just closing them, the lock is free within
/// milliseconds.
const LOCK_WAIT: Duration = Duration::from_secs(5);

impl Raft {
    /// Opens and starts a member with its files in `storage`, which are created if necessary. A member without a log
    /// waits for [`Raft::initialize`], or until a leader adds it. New data is encrypted with `keys.current`; older keys
    /// are only needed to read existing files.
    ///
    /// # Errors
    /// Returns [`OpenError`] if the files are damaged, in use or not writable, or if one of their keys is missing.
    #[boxed]
    pub async fn open(
        config: RaftConfig,
        storage: Arc<dyn Storage>,
        keys: KeyRing,
        network: Arc<dyn Transport>,
        machine: Arc<dyn StateMachine>,
    ) -> Result<Self, OpenError> {
        let lock = lock(&storage).await?;
        let disk = Arc::new(DiskStatus::new());
        let log = LogStore::open(&storage, &keys, config.segment_bytes, disk.clone(), lock.clone()).await?;
        let snapshots = Snapshots::open(storage.clone(), keys, disk.stopping(), lock).await?;
        if log.purged() > snapshots.current().and_then(|s| s.meta.last_log_id).map(|l| l.index) {
            // The missing log entries were contained in the snapshot.
            return Err(LogError::Gone { path: storage.locate(CURRENT) }.into());
        }
        let ms = |d: Duration| d.as_millis() as u64;
        let settings = Config {
            cluster_name: "swarm".into(),
            heartbeat_interval: ms(config.heartbeat),
            election_timeout_min: ms(config.election_min),
            election_timeout_max: ms(config.election_max),
            // Time limit for transferring one part of a snapshot, and for its final installation.
            install_snapshot_timeout: 30_000,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(config.snapshot_every),
            // Entries to keep after a snapshot, so that slightly slower followers do not need a snapshot.
            max_in_snapshot_log_to_keep: 500,
            // `Timer` sends the heartbeats.
            enable_tick: false,
            enable_pre_vote: Some(true),
            // A leader sends entries before they are on its own disk. After a power failure, it may have lost entries
            // that other members have. If it continued in the same term, it would reuse their indexes.
            enable_leader_restore: Some(false),
            // Without this option, the leader can never synchronize such a member, and panics in builds with
            // assertions.
            allow_log_reversion: Some(config.older_disks),
            ..Config::default()
        };
        let settings = settings.validate().map_err(|e| OpenError::Start(e.to_string()))?;
        let machine = StateMachineAdapter::new(machine, snapshots.clone());
        let (removed_tx, removed) = watch::channel(false);
        let removed_tx = Arc::new(removed_tx);
        let directory = Arc::new(Mutex::new(BTreeMap::new()));
        let factory =
            Factory { transport: network.clone(), storage, directory: directory.clone(), removed: removed_tx.clone() };
        let weak = log.weak();
        let raft = Inner::new(config.id, Arc::new(settings), factory, log, machine)
            .await
            .map_err(|e| OpenError::Start(e.to_string()))?;
        let voters: Vec<u64> = raft.metrics().borrow_watched().membership_config.voter_ids().collect();
        if voters == [config.id] {
            // No other member can be elected, so there is no reason to wait for the election timeout.
            raft.trigger().elect(false).await.map_err(|e| OpenError::Start(e.to_string()))?;
        }
        let seen_leader = Arc::new(watch::channel(None).0);
        let first = leadership::of(&raft.metrics().borrow_watched());
        let (tx, leadership) = watch::channel(first);
        spawn(leadership::follow(raft.clone(), tx, seen_leader.subscribe()));
        let (alive, gone) = watch::channel(());
        let contact = LeaderContact::default();
        let timer = Timer { raft: raft.clone(), leader: contact.clone(), removed: removed.clone(), config: config.clone() };
        spawn(timer.run(gone.clone()));
        let prober = Prober {
            raft: raft.clone(),
            leader: contact.clone(),
            transport: network,
            removed: removed_tx,
            config: config.clone(),
        };
        spawn(prober.run(gone.clone()));
        let snapshot_every = Arc::new(AtomicU64::new(u64::MAX));
        let (health_tx, health) = watch::channel(DiskHealth::Ok);
        let monitor = Monitor {
            raft: raft.clone(),
            log: weak.clone(),
            snapshots: Arc::downgrade(&snapshots),
            disk: disk.clone(),
            health: health_tx,
            leadership: leadership.clone(),
            directory: directory.clone(),
            config: config.clone(),
            snapshot_every: snapshot_every.clone(),
        };
        spawn(monitor.run(gone));
        let _alive = Arc::new(alive);
        Ok(Self {
            raft,
            config,
            leadership,
            seen_leader,
            contact,
            incoming: Arc::default(),
            snapshots,
            log: weak,
            disk,
            health,
            removed,
            snapshot_every,
            directory,
            _alive,
        })
    }
}

/// Creates and locks the directory. Waits if the lock is still held.
async fn lock(storage: &Arc<dyn Storage>) -> Result<Arc<dyn Send + Sync>, LogError> {
    let fail = |op: &'static str| {
        let path = storage.locate("");
        move |source| LogError::Io { op, path, source }
    };
    let end = tokio::time::Instant::now() + LOCK_WAIT;
    loop {
        let s = storage.clone();
        let taken = blocking(storage, move || {
            s.create_dir("")?;
            s.lock()
        })
        .await;
        match taken {
            Ok(guard) => return Ok(Arc::from(guard)),
            Err(e) if e.kind() != io::ErrorKind::WouldBlock => return Err(fail("lock")(e)),
            Err(_) if tokio::time::Instant::now() >= end => {
                return Err(fail("lock")(io::Error::other("in use by another process")));
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
        }
    }
}
