//! `up --preview --with-data`: the volumes of a preview start as copies of those of its stack.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};
use skep_compose::{Project, Stack};
use skep_own_api::backups::BackupBody;
use skep_own_api::data::{DataReport, Verdict, VolumeData};
use skep_own_api::volumes::SwarmVolume;
use skep_types::volume::anonymous_name;

use super::mounts::mounts;
use super::{address, preview, text};
use crate::app::{App, Failure};
use crate::commands::stack::plan::NAMESPACE;
use crate::commands::volume::backup::{local_time, through_managers};
use crate::output::{print, warn};

/// Returns the name of a copy. No preview without data has such a volume, so it never gets the files by accident.
fn copy_of(preview: &str, volume: &str) -> String {
    format!("{preview}_copy.{volume}")
}

/// Returns the volumes whose copies the services of a preview have.
pub(super) fn copied(preview: &str, services: &[Value]) -> BTreeSet<String> {
    let (start, all) = (copy_of(preview, ""), services.iter().flat_map(|service| mounts(&service["Spec"])));
    all.filter_map(|mount| Some(text(&mount["Source"]).strip_prefix(&start)?.to_owned())).collect()
}

/// Returns the volumes that these services mount.
pub(super) async fn volumes_of(app: &App, services: &[Value]) -> Result<Vec<SwarmVolume>, Failure> {
    let is_listed = |name: &String| services.iter().any(|service| service["Spec"]["Name"] == **name);
    let mut volumes: Vec<SwarmVolume> = app.unversioned().get_as("/skep/v1/swarm-volumes").await?;
    volumes.retain(|volume| volume.services.iter().any(is_listed));
    Ok(volumes)
}

/// The stack whose data a preview gets.
pub(super) struct Original<'a> {
    name: &'a str,
    services: Vec<Value>,
    /// Its volumes, each with whether it has backups.
    volumes: BTreeMap<String, bool>,
    /// The names that the files give them, by their keys.
    names: BTreeMap<String, String>,
    /// The paths that the files of both stacks name.
    paths: BTreeSet<PathBuf>,
}

impl<'a> Original<'a> {
    /// Call this before `project` is rewritten for the preview.
    pub(super) async fn read(app: &App, name: &'a str, project: &Project) -> Result<Self, Failure> {
        let services = address::services(app.client().await?, name).await?;
        let own = volumes_of(app, &services).await?.into_iter();
        let volumes: BTreeMap<_, _> = own.map(|volume| (volume.name, volume.backup.is_some())).collect();
        if !volumes.values().any(|is_saved| *is_saved) {
            return Err(Failure::new(format!("copy the data of {name}: none of its volumes has a backup: see skep protect")));
        }
        Ok(Self { name, services, volumes, names: project.volume_names(name), paths: project.common_paths() })
    }

    /// Gives the services of a preview the copies. Returns the originals that the `selected` ones need.
    pub(super) fn mount_copies(&self, stack: &mut Stack, selected: &BTreeSet<String>) -> BTreeSet<String> {
        let (mut originals, mut empty, preview) = (BTreeSet::new(), BTreeSet::new(), stack.name.clone());
        for service in &mut stack.services {
            let name = skep_compose::swarm_name(self.name, &service.key);
            let running = self.services.iter().find(|service| service["Spec"]["Name"] == *name).unwrap_or(&Value::Null);
            let theirs = Vec::from_iter(mounts(&running["Spec"]).filter(|mount| mount["Type"] == "volume"));
            let mut own = Vec::from_iter(mounts(&service.body).cloned());
            // The volumes that an image declares are not in the files.
            let is_declared = |mount: &&&Value| {
                let declared = anonymous_name(&name, text(&mount["Target"]), true);
                text(&mount["Source"]).starts_with(&declared) && own.iter().all(|own| own["Target"] != mount["Target"])
            };
            let declared = Vec::from_iter(theirs.iter().filter(is_declared).map(|mount| json!({"Target": mount["Target"]})));
            own.extend(declared);
            for mount in &mut own {
                let Some((volume, subpath)) = self.original(mount, &theirs, &preview) else { continue };
                let volume = skep_explain::slot_volume(volume, text(&running["ID"]), &name, 1);
                let Some(is_saved) = self.volumes.get(&volume) else { continue };
                if *is_saved {
                    let options = json!({"Labels": {(NAMESPACE): preview}, "NoCopy": true, "Subpath": subpath});
                    let (source, is_read_only) = (copy_of(&preview, &volume), mount["ReadOnly"] == true);
                    *mount = json!({"Type": "volume", "Source": source, "Target": mount["Target"], "ReadOnly": is_read_only, "VolumeOptions": options});
                }
                if *is_saved { &mut originals } else { &mut empty }.extend(selected.contains(&service.name).then_some(volume));
            }
            own.retain(|mount| mount["Type"].is_string());
            if !own.is_empty() {
                service.body["TaskTemplate"]["ContainerSpec"]["Mounts"] = Value::Array(own);
            }
        }
        empty.iter().for_each(|volume| warn(&format!("WARNING: {volume} has no backup, so {preview} does not get its files")));
        originals
    }

    /// Returns the volume and the path in it that a mount of a preview stands for. A volume with a new key stays empty, even at the same mount path.
    fn original<'b>(&'b self, mount: &Value, theirs: &[&'b Value], preview: &str) -> Option<(&'b str, String)> {
        let subpath = |mount: &Value| text(&mount["VolumeOptions"]["Subpath"]).to_owned();
        let source = text(&mount["Source"]);
        if mount["Type"] == "volume" {
            return Some((self.names.get(source.strip_prefix(preview)?.strip_prefix('_')?)?, subpath(mount)));
        }
        let other = theirs.iter().find(|other| other["Target"] == mount["Target"])?;
        let is_same = mount["Type"].is_null() || mount["Type"] == "bind" && self.paths.contains(Path::new(source));
        is_same.then(|| (text(&other["Source"]), subpath(other)))
    }
}

/// The copies that a deploy must create first.
pub(super) struct Copies {
    pub(super) volumes: BTreeSet<String>,
    /// The time of their files in seconds since 1970, unless they are the present ones.
    pub(super) at: Option<u64>,
    /// The preview has no services yet.
    pub(super) is_new: bool,
}

impl Copies {
    /// Returns a time at which the target has the present files. Volumes on several nodes are copied one after the other.
    async fn present(&self, app: &App) -> Result<u64, Failure> {
        let data: DataReport = app.unversioned().get_as("/skep/v1/swarm/data").await?;
        let lacks_history = |volume: &&VolumeData| volume.backup.as_ref().is_some_and(|backup| backup.history_since.is_none());
        let volumes = data.volumes.iter().filter(|volume| self.volumes.contains(&volume.name)).filter(lacks_history);
        back_up(app, volumes).await?;
        let now = Duration::from_nanos(u64::try_from(preview::now(app).await?).unwrap_or(0));
        tokio::time::sleep(Duration::from_secs(now.as_secs() + 1).saturating_sub(now)).await;
        Ok(now.as_secs() + 1)
    }

    /// Creates them. What an ended preview has left is removed first.
    pub(super) async fn create(&self, app: &App, stack: &str) -> Result<(), Failure> {
        if self.is_new {
            preview::remove_volumes(app, stack).await?;
        }
        let until = if self.at.is_some() || self.volumes.is_empty() { self.at } else { Some(self.present(app).await?) };
        let mut open = BTreeMap::from_iter(self.volumes.iter().map(|name| (name.clone(), copy_of(stack, name))));
        while let Some(first) = open.keys().next().cloned() {
            let body = BackupBody { copies: open.clone(), preview: stack.to_owned(), until, ..BackupBody::default() };
            let done = through_managers(app, &first, "copy", &body).await?;
            for backup in &done.backups {
                print(&format!(
                    "{stack} has the files of {} from {}, on {}\n",
                    backup.volume,
                    local_time(&backup.time),
                    done.hostname
                ))?;
            }
            open.retain(|name, _| *name != first && done.backups.iter().all(|backup| backup.volume != *name));
        }
        Ok(())
    }
}

/// Backs up these volumes now, skipping those whose node is down. One backup can cover several volumes.
pub(super) async fn back_up(app: &App, volumes: impl Iterator<Item = &VolumeData>) -> Result<(), Failure> {
    let mut done = BTreeSet::new();
    for VolumeData { name, verdict, backup, .. } in volumes {
        let can = *verdict != Verdict::Lost && backup.as_ref().is_some_and(|backup| backup.is_scheduled && !backup.is_dump);
        if can && !done.contains(name) {
            let made = through_managers(app, name, "make", &BackupBody::default()).await?.backups;
            done.extend(made.into_iter().map(|backup| backup.volume));
        }
    }
    Ok(())
}
