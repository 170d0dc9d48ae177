//! Volumes of plugins. A plugin creates and removes its volumes, and mounts them for each container that starts.
//!
//! A mount is recorded before the plugin is called, and the record is deleted after the plugin has unmounted it. A
//! periodic task removes the mounts that remain after a crash or while a plugin is unavailable.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use skep_host_api::shim::MOUNT_FAILED;
use skep_types::container::VolumeInfo;
use tokio::time::MissedTickBehavior;

use super::{Container, ContainerRecord};
use crate::Engine;
use crate::error::{Result, internal, not_found};
use crate::plugin::PluginFault;
use crate::volumes::{PluginMount, VolumeParameters, check_name, name_conflict};

/// Label of volumes that were created without a name, as in Docker.
const ANONYMOUS: &str = "com.docker.volume.anonymous";
/// Interval at which unused mounts are removed.
const SWEEP_PERIOD: Duration = Duration::from_secs(10);
/// After this many refusals to unmount, the plugin is assumed to have lost the mount, for example because it was
/// restarted.
const MAX_REFUSALS: u32 = 30;

impl Engine {
    /// Creates a volume, or returns the existing one with the same name.
    ///
    /// # Errors
    /// 400 for an invalid name or option, 404 if the driver does not exist, 409 if the existing volume has another
    /// driver or other options, 500.
    #[boxed]
    pub async fn create_volume(&self, mut new: VolumeParameters) -> Result<VolumeInfo> {
        if new.anonymous {
            new.labels.insert(ANONYMOUS.to_owned(), String::new());
        }
        let existing = self.volumes.get(&new.name).ok();
        let driver = match (&existing, new.driver.as_str()) {
            (Some(existing), "") => existing.driver().to_owned(),
            (None, "") => "local".to_owned(),
            (_, named) => named.to_owned(),
        };
        let (info, created) = if driver == "local" {
            self.volumes.create(VolumeParameters { driver, ..new })?
        } else {
            self.create_plugin_volume(driver, new, existing).await?
        };
        if created {
            let attributes = [("driver".to_owned(), info.driver().to_owned())];
            self.events.emit("volume", "create", &info.name, attributes);
        }
        Ok(info)
    }

    async fn create_plugin_volume(
        &self,
        driver: String,
        new: VolumeParameters,
        existing: Option<VolumeInfo>,
    ) -> Result<(VolumeInfo, bool)> {
        let VolumeParameters { name, labels, anonymous, options, .. } = new;
        check_name(&name)?;
        if let Some(existing) = existing.filter(|e| e.driver() != driver) {
            return Err(name_conflict(&existing));
        }
        let _guard = self.volumes.starting(&name).await;
        let fail = |e: PluginFault| e.error(&format!("create {name}"));
        // The plugin may know the volume already, for example from another host. It is then used unchanged.
        let found = self.plugins.volume(&driver, &name).await.map_err(fail)?;
        if found.is_none() {
            self.plugins.create_volume(&driver, &name, &options).await.map_err(fail)?;
        }
        let global = self.plugins.is_global(&driver).await;
        let status = found.as_ref().map(|f| f.status.clone()).unwrap_or_default();
        let mountpoint = found.as_ref().map(|f| f.mountpoint.clone()).unwrap_or_default();
        let created = crate::now();
        let stamp = skep_types::stamp::Stamp::default();
        let info =
            VolumeInfo { name: name.clone(), mountpoint, created, labels, anonymous, options, driver, global, status, stamp };
        Ok((self.volumes.adopt(info)?, found.is_none()))
    }

    /// Returns a volume with the current mount point and status from its driver.
    ///
    /// # Errors
    /// 404, or 500 if the plugin does not respond.
    #[boxed]
    pub async fn volume(&self, name: &str) -> Result<VolumeInfo> {
        match self.volumes.get(name) {
            Ok(info) if info.driver() == "local" => Ok(info),
            Ok(info) => {
                let found = self.plugins.volume(info.driver(), name).await.map_err(|e| e.error(&format!("get {name}")))?;
                let found = found.ok_or_else(|| {
                    not_found(format!("get {name}: no such volume: its driver {} has lost it", info.driver()))
                })?;
                Ok(VolumeInfo { mountpoint: found.mountpoint, status: found.status, ..info })
            }
            Err(missing) => {
                for driver in self.plugins.volume_drivers() {
                    // Skip plugins that do not respond: the volume cannot be inspected without them.
                    if let Ok(Some(found)) = self.plugins.volume(&driver, name).await {
                        let (mountpoint, status) = (found.mountpoint, found.status);
                        return Ok(VolumeInfo { name: name.to_owned(), mountpoint, status, driver, ..VolumeInfo::default() });
                    }
                }
                Err(missing)
            }
        }
    }

    /// Returns all volumes, ordered by name, and a warning for each plugin that does not respond.
    #[boxed]
    pub async fn all_volumes(&self) -> (Vec<VolumeInfo>, Vec<String>) {
        let (mut all, mut warnings) = (self.volumes.list(), Vec::new());
        let asked = self.plugins.volume_drivers().into_iter().map(|driver| {
            let plugins = Arc::clone(&self.plugins);
            // Query all plugins at the same time, so that slow ones do not add up.
            tokio::spawn(async move { (plugins.volumes(&driver).await, driver) })
        });
        for answer in asked.collect::<Vec<_>>() {
            match answer.await {
                Ok((Ok(found), driver)) => {
                    for t in found {
                        let is_known = |v: &VolumeInfo| v.name == t.name && v.driver() == driver;
                        match all.iter_mut().find(|v| is_known(v)) {
                            Some(known) => known.mountpoint = t.mountpoint,
                            None => all.push(VolumeInfo {
                                name: t.name,
                                mountpoint: t.mountpoint,
                                driver: driver.clone(),
                                ..VolumeInfo::default()
                            }),
                        }
                    }
                }
                Ok((Err(why), _)) => warnings.push(why.text().to_owned()),
                // The task can only fail by a panic.
                Err(e) => warnings.push(e.to_string()),
            }
        }
        all.sort_by(|a, b| a.name.cmp(&b.name));
        (all, warnings)
    }

    /// Removes a volume. `users` are the IDs of the containers that use it. With `force`, the record of a volume is
    /// removed even if its plugin does not respond.
    ///
    /// # Errors
    /// 404, 409 if the volume is in use, 500 when the disk or the plugin reports an error.
    #[boxed]
    pub async fn remove_volume(&self, name: &str, force: bool, users: &[String]) -> Result<()> {
        let known = self.volumes.get(name).ok();
        let driver = match &known {
            Some(info) => info.driver().to_owned(),
            None => self.volume(name).await.map(|v| v.driver).unwrap_or_default(),
        };
        if matches!(driver.as_str(), "" | "local") {
            return self.remove_known(name, force, users, "local");
        }
        if !users.is_empty() {
            return self.remove_known(name, force, users, &driver);
        }
        // A mount of the last container may not have been released yet.
        for (_, mount) in self.volumes.plugin_mounts().into_iter().filter(|(n, _)| n == name) {
            self.unmount(name, &mount).await;
        }
        let guard = self.volumes.starting(name).await;
        match self.plugins.remove_volume(&driver, name).await {
            Ok(()) => {}
            Err(PluginFault::Missing(_) | PluginFault::Broken(_)) if force => {}
            Err(e) => return Err(e.error(&format!("remove {name}"))),
        }
        drop(guard);
        if known.is_some() { self.remove_known(name, force, users, &driver) } else { Ok(()) }
    }

    fn remove_known(&self, name: &str, force: bool, users: &[String], driver: &str) -> Result<()> {
        self.volumes.remove(name, force, users)?;
        self.events.emit("volume", "destroy", name, [("driver".to_owned(), driver.to_owned())]);
        Ok(())
    }

    /// Lets the plugins mount the volumes of a starting container, and stores the mount points in its record.
    pub(super) async fn mount_plugin_volumes(&self, container: &Container, record: &mut ContainerRecord) -> Result<()> {
        let names: BTreeSet<(String, String)> = record
            .info
            .mounts
            .iter()
            .filter(|m| m.kind == "volume" && !m.driver.is_empty())
            .map(|m| (m.name.clone(), m.driver.clone()))
            .collect();
        for (name, driver) in names {
            let mount = PluginMount { id: crate::random_hex::<32>()?, container: container.id.clone(), refusals: 0 };
            let _guard = self.volumes.starting(&name).await;
            // The volume may have been removed while the container was stopped.
            self.volumes.get(&name)?;
            self.volumes.change_plugin_mounts(&name, |all| all.push(mount.clone()))?;
            let mounted = self.plugins.mount_volume(&driver, &name, &mount.id).await;
            let at = mounted.map_err(|e| e.error(&format!("{MOUNT_FAILED}'{name}'")))?;
            let source = at.display().to_string();
            if !at.exists() {
                let why = format!("its driver {driver} mounted it at {source}, which is not there on this host");
                return Err(internal(&format!("{MOUNT_FAILED}'{name}'"), why));
            }
            for m in record.info.mounts.iter_mut().filter(|m| m.kind == "volume" && m.name == name) {
                m.source.clone_from(&source);
            }
            let wants = |target: &&String| record.info.mounts.iter().any(|m| m.name == name && m.destination == **target);
            let targets: Vec<String> = record.driven_copies.iter().filter(wants).cloned().collect();
            record.copy_up.extend(targets.into_iter().map(|target| (at.clone(), target)));
        }
        Ok(())
    }

    /// Starts a task that lets the plugins unmount the volumes of an ended container.
    pub(crate) fn unmount_plugin_volumes(self: &Arc<Self>, container: &str) {
        let mounts: Vec<_> = self.volumes.plugin_mounts().into_iter().filter(|(_, h)| h.container == container).collect();
        if mounts.is_empty() {
            return;
        }
        let engine = Arc::clone(self);
        tokio::spawn(async move {
            for (name, mount) in mounts {
                engine.unmount(&name, &mount).await;
            }
        });
    }

    /// Asks a plugin to unmount a volume. If this fails, the periodic task tries again.
    async fn unmount(&self, name: &str, mount: &PluginMount) {
        let _guard = self.volumes.starting(name).await;
        let Ok(volume) = self.volumes.get(name) else { return };
        // Another task has already unmounted it.
        if !self.volumes.plugin_mounts().iter().any(|(n, h)| n == name && h.id == mount.id) {
            return;
        }
        let (driver, container) = (volume.driver(), &mount.container);
        let released = match self.plugins.unmount_volume(driver, name, &mount.id).await {
            Ok(()) => true,
            Err(PluginFault::Refused(why) | PluginFault::Unknown(why)) if mount.refusals >= MAX_REFUSALS => {
                tracing::warn!(volume = name, %container, why, "volume plugin does not know the mount; removing its record");
                true
            }
            Err(e) => {
                if mount.refusals == 0 {
                    tracing::warn!(volume = name, %container, why = e.text(), "volume plugin cannot unmount the volume; will retry");
                }
                let refused = matches!(e, PluginFault::Refused(_) | PluginFault::Unknown(_));
                let count = |all: &mut Vec<PluginMount>| {
                    all.iter_mut().filter(|h| h.id == mount.id).for_each(|h| h.refusals += u32::from(refused));
                };
                // If the count cannot be stored, the next attempt counts again.
                let _ = self.volumes.change_plugin_mounts(name, count);
                false
            }
        };
        if released && let Err(e) = self.volumes.change_plugin_mounts(name, |all| all.retain(|h| h.id != mount.id)) {
            tracing::warn!(volume = name, error = %e, "record of a released volume mount could not be removed");
        }
    }

    /// Periodically unmounts plugin volumes that no running container uses. They remain if the daemon or the plugin was
    /// unavailable when the container ended.
    pub(crate) async fn sweep_mounts(engine: Weak<Self>) {
        let mut tick = tokio::time::interval(SWEEP_PERIOD);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tick.tick().await;
            let Some(engine) = engine.upgrade() else { return };
            let mut seen = BTreeSet::new();
            // A running container uses the newest mount of each volume.
            for (name, mount) in engine.volumes.plugin_mounts().into_iter().rev() {
                let last = seen.insert((name.clone(), mount.container.clone()));
                // The lock is taken while a container starts or stops. Its mounts are checked in the next round.
                let is_used = engine.find(&mount.container).is_ok_and(|c| match c.ops.try_lock() {
                    Ok(_) => last && c.is_running(),
                    Err(_) => true,
                });
                if !is_used {
                    engine.unmount(&name, &mount).await;
                }
            }
        }
    }
}
