//! Mounts the volumes of a container before it starts, if they should have a journal, and removes the mounts that nothing needs.
//!
//! Programs above and below a mount have different caches and locks, which corrupts databases. So a volume is mounted only while no
//! container uses it, and stays mounted while any does.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use skep_types::container::{ContainerInfo, MountPoint};
use skep_types::journal::{JOURNAL_LABEL, PeriodicCause};

use super::Container;
use crate::Engine;
use crate::error::{Result, conflict, internal};
use crate::leases::{POLL, START_WAIT};

/// Interval for checking the mounts that no standby looks at.
const CHECK: Duration = Duration::from_secs(2);

/// Locked while a volume is mounted or unmounted. Each container that is starting with the volume has a copy of the content.
type Turn = tokio::sync::Mutex<Arc<()>>;

/// The volumes with which containers are starting.
#[derive(Debug, Default)]
pub(crate) struct VolumeTurns(Mutex<BTreeMap<String, Weak<Turn>>>);

impl VolumeTurns {
    fn of(&self, volume: &str) -> Arc<Turn> {
        let mut all = crate::lock(&self.0);
        all.retain(|_, turn| turn.strong_count() > 0);
        let turn = all.get(volume).and_then(Weak::upgrade).unwrap_or_default();
        all.insert(volume.to_owned(), Arc::downgrade(&turn));
        turn
    }
}

/// Keeps a volume mounted or unmounted, until its container counts as running.
#[derive(Debug)]
pub(super) struct VolumeUse(#[allow(dead_code, reason = "only counted")] (Arc<Turn>, Arc<()>));

async fn blocking(work: impl FnOnce() -> std::io::Result<()> + Send + 'static) -> std::io::Result<()> {
    tokio::task::spawn_blocking(work).await?
}

impl Engine {
    /// Prepares the volumes of a container that starts.
    ///
    /// # Errors
    /// 409 if the sync calls of a volume must wait for a standby, and no journal can have its changes.
    pub(super) async fn mount_journals(
        self: &Arc<Self>,
        container: &Container,
        info: &ContainerInfo,
    ) -> Result<Vec<VolumeUse>> {
        let (mut uses, mut uncopyable, mounts) = (Vec::new(), Vec::new(), &self.volumes.mounts);
        for name in super::volumes::names(&info.mounts) {
            let Some(volume) = self.volumes.get(name).ok().filter(|volume| volume.is_plain() && !volume.anonymous) else {
                continue;
            };
            let (turn, path) = (self.volume_turns.of(name), PathBuf::from(volume.mountpoint));
            let starts = turn.lock().await;
            let is_wanted = info.config.labels.contains_key(JOURNAL_LABEL) || mounts.is_kept(name);
            if mounts.state(name).is_some() {
                // Its server may have died.
                mounts.refresh().await;
            }
            if is_wanted && mounts.files(&path).mounted().is_none() {
                let is_used = Arc::strong_count(&starts) > 1 || !self.writers(&[name.to_owned()]).is_empty();
                let cause = match self.volumes.unmountable(name) {
                    Some(cause) => Some(cause),
                    // The first of these containers knows the cause.
                    None if is_used => self
                        .volumes
                        .periodic_cause(name)
                        .or(Some(PeriodicCause::MountFailed("another container was using it".into()))),
                    None => self.mount_volume(name, path, info.ids.is_some()).await.err().map(PeriodicCause::MountFailed),
                };
                mounts.note_obstacle(name, cause.clone());
                if cause.is_some() {
                    self.give_up_journal(name).await?;
                }
            } else if self.volumes.hidden_mount(name).is_some() {
                self.give_up_journal(name).await?;
                uncopyable.push(name.to_owned());
            }
            uses.push(VolumeUse((Arc::clone(&turn), Arc::clone(&starts))));
        }
        if !uses.is_empty() {
            container.note(|record| record.uncopyable = uncopyable);
        }
        Ok(uses)
    }

    /// Fails if a copy of a volume would have other files than its containers. Copies call this before and after they read.
    ///
    /// # Errors
    /// 409.
    pub fn require_copyable(&self, name: &str) -> Result<()> {
        self.volumes.require_own_directory(name)?;
        let in_container = || {
            let mut records = self.writers(&[name.to_owned()]).into_iter().map(|container| container.record());
            let user = records.find(|record| record.uncopyable.iter().any(|volume| volume == name))?.info.name;
            let user = user.trim_start_matches('/');
            Some(format!("the container {user} still has a file system that was mounted in volume {name}: restart it"))
        };
        self.volumes.hidden_mount(name).or_else(in_container).map_or(Ok(()), |text| Err(conflict(text)))
    }

    /// Waits until no standby counts on the journal of a volume, which would miss the changes of a container.
    async fn give_up_journal(&self, name: &str) -> Result<()> {
        let (mounts, volume, limit) = (Arc::clone(&self.volumes.mounts), name.to_owned(), self.runtime.uptime() + START_WAIT);
        blocking(move || mounts.end_journal(&volume))
            .await
            .map_err(|e| internal(&format!("end the journal of volume {name}"), e))?;
        while self.volumes.mounts.is_required(name) {
            if self.runtime.uptime() >= limit {
                return Err(conflict(format!("volume {name} has lost its journal: it can start when a manager knows that")));
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// Returns the mounts for which `sync` in a container waits. A privileged one may need the only seccomp listener for itself.
    pub(super) fn synced_mounts(&self, info: &ContainerInfo) -> Vec<PathBuf> {
        let is_mounted = |name: &&str| !info.host.privileged && self.volumes.mounts.state(name).is_some();
        let volumes = super::volumes::names(&info.mounts).into_iter().filter(is_mounted);
        volumes.filter_map(|name| Some(self.volumes.get(name).ok()?.mountpoint.into())).collect()
    }

    /// Returns for each mounted volume of a container how long its programs have waited for standbys. It may be a second old.
    pub(super) fn volume_delays(&self, info: &ContainerInfo) -> Vec<Duration> {
        let delay = |name| Some(self.volumes.mounts.state(name)?.delay);
        super::volumes::names(&info.mounts).into_iter().filter_map(delay).collect()
    }

    /// Names a running container that reaches the files of a volume through another of its mounts. It sees no later mount or unmount.
    fn bystander(&self, name: &str, must_write: bool) -> Option<String> {
        let path = PathBuf::from(self.volumes.get(name).ok()?.mountpoint);
        // Tools for monitoring mount all of the data root, and use no volume in it.
        let is_above = |source: &Path| self.volumes.directory_path(name).is_some() && path.starts_with(source);
        let reaches = |mount: &MountPoint| {
            let source = Path::new(&mount.source);
            (mount.rw || !must_write) && source.is_absolute() && (source.starts_with(&path) || is_above(source))
        };
        let mut running = self.containers().into_iter().filter(|container| container.has_started()).map(|one| one.info());
        running.find(|other| other.mounts.iter().any(reaches)).map(|other| other.name.trim_start_matches('/').to_owned())
    }

    async fn mount_volume(&self, name: &str, path: PathBuf, needs_id_maps: bool) -> std::result::Result<(), String> {
        if let Some(other) = self.bystander(name, true) {
            return Err(format!("the container {other} could already write to its directory"));
        }
        let (mounts, volume) = (Arc::clone(&self.volumes.mounts), name.to_owned());
        blocking(move || mounts.mount(&volume, &path, needs_id_maps)).await.map_err(|error| {
            tracing::warn!(volume = name, %error, "volumes: a volume cannot be mounted, so it has no journal");
            error.to_string()
        })
    }

    /// Removes the mounts of the volumes that neither a container nor a standby needs.
    pub async fn unmount_unused(&self) {
        self.remove_mounts(false).await;
    }

    /// Removes the mounts that no container uses, because the host goes down.
    pub async fn unmount_all(&self) {
        self.remove_mounts(true).await;
    }

    async fn remove_mounts(&self, even_kept: bool) {
        for name in self.volumes.mounts.removable(even_kept) {
            let (turn, mounts) = (self.volume_turns.of(&name), Arc::clone(&self.volumes.mounts));
            let Ok(starts) = turn.try_lock() else { continue };
            let is_unused = self.writers(std::slice::from_ref(&name)).is_empty() && self.bystander(&name, false).is_none();
            if Arc::strong_count(&starts) == 1 && is_unused {
                // While a program of the host uses it, each check tries again.
                let _ = blocking(move || mounts.unmount(&name, false)).await;
            }
        }
    }

    /// Keeps the mounts in order, until the engine is dropped.
    pub(crate) async fn watch_mounts(engine: Weak<Self>) {
        let mut is_upgraded = false;
        while let Some(engine) = engine.upgrade() {
            let mounts = Arc::clone(&engine.volumes.mounts);
            mounts.refresh().await;
            for (path, time) in mounts.take_lost() {
                engine.kill_users(&path, time).await;
            }
            if !is_upgraded {
                let upgraded =
                    blocking(move || mounts.upgrade()).await.map_err(|e| internal("upgrade the server of the mounts", e));
                is_upgraded = upgraded.inspect_err(|error| tracing::warn!("{error}; trying again")).is_ok();
            }
            engine.unmount_unused().await;
            drop(engine);
            tokio::time::sleep(CHECK).await;
        }
    }

    /// Kills the containers that have a mount without a server. Their restart gives them the files again.
    async fn kill_users(self: &Arc<Self>, path: &Path, before: skep_types::Time) {
        let is_inside = |mount: &MountPoint| Path::new(&mount.source).starts_with(path);
        for container in self.containers().iter().filter(|container| container.has_started()) {
            let info = container.info();
            if info.started_at < before && info.mounts.iter().any(is_inside) {
                tracing::warn!(container = info.name, "volumes: killing a container whose mount has lost its server");
                self.kill_processes(container).await;
            }
        }
    }
}
