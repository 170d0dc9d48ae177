//! The snapshots of a member: the current one, one that is being written, and one that is being received. A snapshot is
//! never replaced by an older one.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use crate::config::SnapshotMeta;
use crate::keys::{KeyId, KeyRing, LogKey};
use crate::machine::SnapshotFn;
use crate::snapshot_file::{self, SnapshotFile, SnapshotWriter};
use crate::storage::{background, blocking};
use crate::sync::lock;
use crate::{LogError, Storage};

/// The current snapshot.
pub(crate) const CURRENT: &str = "snapshot";
/// Snapshot that this member is writing.
const BUILDING: &str = "snapshot.building";
/// Snapshot that is being received from the leader.
pub(crate) const INCOMING: &str = "snapshot.incoming";
/// Current snapshot while it is being re-encrypted with a new key.
const RESEALED: &str = "snapshot.resealed";
/// Prefix of old snapshots that are kept in addition to the current one. The index of their last entry follows.
const OLD: &str = "snapshot.old-";
/// Delay before a failed attempt to write a snapshot is repeated.
const BACK_OFF: Duration = Duration::from_secs(1);

/// Shared reference to a snapshot file.
pub(crate) type Handle = Arc<SnapshotFile>;

struct State {
    keys: KeyRing,
    current: Option<Handle>,
    /// Time at which the current snapshot was written or received. `None` if it is from an earlier run.
    taken: Option<Instant>,
}

/// Manages the snapshot files of a member.
pub(crate) struct Snapshots {
    pub(crate) storage: Arc<dyn Storage>,
    state: Mutex<State>,
    /// Number of old snapshots to keep.
    keep: AtomicUsize,
    /// Held from choosing the key of a new snapshot until that snapshot is the current one.
    building: tokio::sync::Mutex<()>,
    /// Held while a file replaces the current snapshot.
    installing: tokio::sync::Mutex<()>,
    stop: watch::Receiver<bool>,
    /// Keeps the directory locked while a snapshot may still be written.
    _lock: Arc<dyn Send + Sync>,
}

/// Returns true if the snapshot is at least as recent as `meta`.
fn covers(h: &SnapshotFile, meta: &SnapshotMeta) -> bool {
    h.meta.last_log_id >= meta.last_log_id
}

impl Snapshots {
    /// Opens the current snapshot and removes incomplete files from before a crash.
    pub(crate) async fn open(
        storage: Arc<dyn Storage>,
        keys: KeyRing,
        stop: watch::Receiver<bool>,
        lock: Arc<dyn Send + Sync>,
    ) -> Result<Arc<Self>, LogError> {
        let (s, k) = (storage.clone(), keys.clone());
        let opened = blocking(&storage, move || {
            for name in [BUILDING, INCOMING, RESEALED] {
                match s.remove(name) {
                    Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
                    _ => {}
                }
            }
            Ok(SnapshotFile::open(&s, CURRENT, &k))
        })
        .await;
        let current = opened.map_err(|source| LogError::Io { op: "open", path: storage.locate(CURRENT), source })??;
        let state = State { keys, current: current.map(Arc::new), taken: None };
        Ok(Arc::new(Self {
            storage,
            state: Mutex::new(state),
            keep: AtomicUsize::new(0),
            building: tokio::sync::Mutex::default(),
            installing: tokio::sync::Mutex::default(),
            stop,
            _lock: lock,
        }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Fields are only replaced completely, so they are still valid after a panic.
        lock(&self.state)
    }

    /// Returns the current snapshot.
    pub(crate) fn current(&self) -> Option<Handle> {
        self.state().current.clone()
    }

    /// Returns the age of the current snapshot. `None` if it is from an earlier run.
    pub(crate) fn age(&self) -> Option<Duration> {
        self.state().taken.map(|t| t.elapsed())
    }

    /// Sets the number of old snapshots to keep. Surplus ones are removed when the next snapshot is written.
    pub(crate) fn set_keep(&self, old: usize) {
        self.keep.store(old, Ordering::Relaxed);
    }

    /// Removes all old snapshots except the newest `keep`.
    fn prune(&self, keep: usize) -> io::Result<()> {
        let mut old: Vec<String> = self.storage.list("")?.into_iter().filter(|n| n.starts_with(OLD)).collect();
        // Indexes have leading zeros, so the names are in order.
        old.sort_unstable();
        let surplus = old.len().saturating_sub(keep);
        old.iter().take(surplus).try_for_each(|name| self.storage.remove(name))
    }

    /// Removes old snapshots that need another key than `key`, because that key will be deleted.
    fn prune_others(&self, key: KeyId) -> io::Result<()> {
        let old = self.storage.list("")?.into_iter().filter(|n| n.starts_with(OLD));
        for name in old {
            if snapshot_file::sealed_by(&*self.storage, &name)? != Some(key) {
                self.storage.remove(&name)?;
            }
        }
        self.storage.sync_dir("")
    }

    pub(crate) fn keys(&self) -> KeyRing {
        self.state().keys.clone()
    }

    /// Writes a snapshot with the output of `make` and makes it the current one. Retries until the disk accepts it.
    pub(crate) async fn build(self: &Arc<Self>, meta: SnapshotMeta, make: Arc<SnapshotFn>) -> io::Result<Handle> {
        let mut stop = self.stop.clone();
        let mut is_logged = false;
        loop {
            let (me, m, make) = (self.clone(), meta.clone(), make.clone());
            let building = self.building.lock().await;
            let key = self.keys().current;
            let written = background(&self.storage, move || {
                let mut w = SnapshotWriter::create(&*me.storage, BUILDING, &key, &m)?;
                make(&mut w)?;
                w.finish()
            })
            .await;
            let r = match written {
                Ok(()) => self.adopt(BUILDING, &meta).await,
                Err(e) => Err(e),
            };
            drop(building);
            let e = match r {
                Ok(h) => return Ok(h),
                Err(e) => e,
            };
            if self.storage.is_dead() {
                return Err(e);
            }
            if !std::mem::replace(&mut is_logged, true) {
                tracing::warn!(error = %e, "raft: writing a snapshot failed; retrying");
            }
            // Remove the incomplete file, because the log may need the space.
            let me = self.clone();
            drop(blocking(&self.storage, move || me.storage.remove(BUILDING)).await);
            tokio::select! {
                biased;
                _ = stop.wait_for(|s| *s) => return Err(e),
                () = tokio::time::sleep(BACK_OFF) => {}
            }
        }
    }

    /// Makes a complete file the current snapshot, unless the current one is newer. Returns the current snapshot.
    async fn adopt(self: &Arc<Self>, from: &'static str, meta: &SnapshotMeta) -> io::Result<Handle> {
        let _turn = self.installing.lock().await;
        let before = self.current();
        if let Some(newer) = before.as_ref().filter(|h| covers(h, meta)) {
            return Ok(newer.clone());
        }
        let before = before.and_then(|h| h.meta.last_log_id).map(|l| format!("{OLD}{:020}", l.index));
        let (me, keys) = (self.clone(), self.keys());
        let h = blocking(&self.storage, move || {
            let keep = me.keep.load(Ordering::Relaxed);
            if let (Some(old), true) = (before, keep > 0) {
                me.storage.link(CURRENT, &old)?;
            }
            me.prune(keep)?;
            me.storage.rename(from, CURRENT)?;
            me.storage.sync_dir("")?;
            SnapshotFile::open(&me.storage, CURRENT, &keys).map_err(io::Error::other)
        })
        .await?;
        let h = Arc::new(h.ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?);
        let mut state = self.state();
        state.current = Some(h.clone());
        state.taken = Some(Instant::now());
        Ok(h)
    }

    /// Opens the received snapshot.
    pub(crate) async fn received(self: &Arc<Self>) -> io::Result<Handle> {
        let (me, keys) = (self.clone(), self.keys());
        let h = blocking(&self.storage, move || SnapshotFile::open(&me.storage, INCOMING, &keys).map_err(io::Error::other));
        h.await?.map(Arc::new).ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))
    }

    /// Makes a received snapshot the current one. Retries until the disk accepts it.
    pub(crate) async fn install(self: &Arc<Self>, h: &Handle) -> io::Result<()> {
        if h.name == CURRENT {
            return Ok(());
        }
        let mut stop = self.stop.clone();
        loop {
            let e = match self.adopt(h.name, &h.meta).await {
                Ok(_) => return Ok(()),
                Err(e) => e,
            };
            if self.storage.is_dead() {
                return Err(e);
            }
            tracing::warn!(error = %e, "raft: installing a received snapshot failed; retrying");
            tokio::select! {
                biased;
                _ = stop.wait_for(|s| *s) => return Err(e),
                () = tokio::time::sleep(BACK_OFF) => {}
            }
        }
    }

    /// Encrypts future snapshots with `key`, and re-encrypts the current one.
    pub(crate) async fn rekey(self: &Arc<Self>, key: LogKey) -> io::Result<()> {
        {
            let mut state = self.state();
            if state.keys.current.id() != key.id() {
                let old = std::mem::replace(&mut state.keys.current, key.clone());
                state.keys.older.push(old);
            }
        }
        // A snapshot that was begun with the old key must not become the current one after the caller has deleted that key.
        drop(self.building.lock().await);
        let _turn = self.installing.lock().await;
        let (me, keys) = (self.clone(), self.keys());
        let Some(old) = self.current().filter(|h| h.key() != key.id()) else {
            // The current snapshot already uses the new key. Old snapshots may be left from before a crash.
            return blocking(&self.storage, move || me.prune_others(key.id())).await;
        };
        let h = blocking(&self.storage, move || {
            let mut w = SnapshotWriter::create(&*me.storage, RESEALED, &key, &old.meta)?;
            io::copy(&mut old.reader(), &mut w)?;
            w.finish()?;
            me.storage.rename(RESEALED, CURRENT)?;
            me.prune_others(keys.current.id())?;
            SnapshotFile::open(&me.storage, CURRENT, &keys).map_err(io::Error::other)
        })
        .await?;
        self.state().current = h.map(Arc::new);
        Ok(())
    }

    /// Removes old keys that are no longer needed.
    pub(crate) fn forget_keys(&self, needed: impl Fn(&LogKey) -> bool) {
        self.state().keys.older.retain(needed);
    }
}
