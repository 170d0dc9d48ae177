//! `up --preview --with-data`: the volumes of a preview start as copies of those of its stack.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use skep_compose::Stack;
use skep_own_api::backups::BackupBody;
use skep_own_api::volumes::SwarmVolume;
use skep_types::volume::anonymous_name;

use super::mounts::mounts;
use super::{address, preview, text};
use crate::app::{App, Failure};
use crate::commands::stack::plan::NAMESPACE;
use crate::commands::volume::backup::{local_time, through_managers};
use crate::output::human::unsigned_size;
use crate::output::print;

/// Label of the services of a preview with data.
pub(super) const LABEL: &str = "com.skep.up.data";

/// Returns the name of a copy. No preview without data has such a volume, so it never gets the files by accident.
fn copy_of(preview: &str, volume: &str) -> String {
    format!("{preview}_copy.{volume}")
}

/// Returns the volumes whose copies the services of a preview have.
pub(super) fn copied(preview: &str, services: &[Value]) -> BTreeSet<String> {
    let (start, all) = (copy_of(preview, ""), services.iter().flat_map(|service| mounts(&service["Spec"])));
    all.filter_map(|mount| Some(text(&mount["Source"]).strip_prefix(&start)?.to_owned())).collect()
}

/// The stack whose data a preview gets.
pub(super) struct Original<'a> {
    name: &'a str,
    services: Vec<Value>,
    /// Its volumes that have backups.
    saved: BTreeSet<String>,
}

impl<'a> Original<'a> {
    pub(super) async fn read(app: &App, name: &'a str) -> Result<Self, Failure> {
        let services = address::services(app.client().await?, name).await?;
        let volumes: Vec<SwarmVolume> = app.unversioned().get_as("/skep/v1/swarm-volumes").await?;
        let is_own =
            |volume: &SwarmVolume| services.iter().any(|one| volume.services.iter().any(|name| one["Spec"]["Name"] == **name));
        let saved =
            volumes.into_iter().filter(|volume| volume.backup.is_some() && is_own(volume)).map(|volume| volume.name).collect();
        Ok(Self { name, services, saved })
    }

    /// Returns the mounts of a service's volumes, with the names that these have in its first task.
    fn mounts(&self, name: &str) -> Vec<Value> {
        let Some(service) = self.services.iter().find(|service| service["Spec"]["Name"] == name) else { return Vec::new() };
        let mut own = Vec::from_iter(mounts(&service["Spec"]).filter(|mount| mount["Type"] == "volume").cloned());
        for mount in &mut own {
            mount["Source"] = json!(skep_explain::slot_volume(text(&mount["Source"]), text(&service["ID"]), name, 1));
        }
        own.retain(|mount| self.saved.contains(text(&mount["Source"])));
        own
    }

    /// Gives the services of a preview the copies, and returns the originals for each service. `paths` are the directories that both stacks name.
    pub(super) fn mount_copies(
        &self,
        stack: &mut Stack,
        paths: &BTreeSet<PathBuf>,
        project: &Path,
    ) -> Result<BTreeSet<(String, String)>, Failure> {
        let (mut originals, preview) = (BTreeSet::new(), stack.name.clone());
        for service in &mut stack.services {
            let name = skep_compose::swarm_name(self.name, &service.key);
            let (theirs, mut own) = (self.mounts(&name), Vec::from_iter(mounts(&service.body).cloned()));
            // The volumes that an image declares are not in the files.
            let is_declared = |mount: &&Value| {
                let declared = anonymous_name(&name, text(&mount["Target"]), true);
                text(&mount["Source"]).starts_with(&declared) && own.iter().all(|own| own["Target"] != mount["Target"])
            };
            let declared = Vec::from_iter(
                theirs.iter().filter(is_declared).map(|mount| json!({"Type": "volume", "Target": mount["Target"]})),
            );
            own.extend(declared);
            for mount in &mut own {
                let Some((volume, subpath)) =
                    self.original(mount, &theirs, &preview, |path| paths.contains(path) && !project.starts_with(path))
                else {
                    continue;
                };
                let options = json!({"Labels": {(NAMESPACE): preview}, "NoCopy": true, "Subpath": subpath});
                let (source, is_read_only) = (copy_of(&preview, &volume), mount["ReadOnly"] == true);
                *mount = json!({"Type": "volume", "Source": source, "Target": mount["Target"], "ReadOnly": is_read_only, "VolumeOptions": options});
                originals.insert((service.name.clone(), volume));
            }
            if !own.is_empty() {
                service.body["TaskTemplate"]["ContainerSpec"]["Mounts"] = Value::Array(own);
            }
        }
        if originals.is_empty() {
            let name = self.name;
            return Err(Failure::new(format!(
                "copy the data of {name}: none of the volumes in these files has a backup: see skep why {name}"
            )));
        }
        Ok(originals)
    }

    /// Returns the volume and the path in it that a mount of a preview stands for. A volume with a new key stays empty, also at an old place.
    fn original(
        &self,
        mount: &Value,
        theirs: &[Value],
        preview: &str,
        is_data: impl Fn(&Path) -> bool,
    ) -> Option<(String, String)> {
        let subpath = |mount: &Value| text(&mount["VolumeOptions"]["Subpath"]).to_owned();
        let source = text(&mount["Source"]);
        let same_key = source.strip_prefix(preview).map(|key| format!("{}{key}", self.name));
        if let Some(volume) = same_key.filter(|name| mount["Type"] == "volume" && self.saved.contains(name)) {
            return Some((volume, subpath(mount)));
        }
        let other = theirs.iter().find(|other| other["Target"] == mount["Target"])?;
        let has_no_key =
            source.is_empty() || source.contains("{{") || !text(&other["Source"]).starts_with(&format!("{}_", self.name));
        let is_same =
            if mount["Type"] == "bind" { is_data(Path::new(source)) } else { mount["Type"] == "volume" && has_no_key };
        is_same.then(|| (text(&other["Source"]).to_owned(), subpath(other)))
    }
}

/// Creates the copies of volumes with their files at a time, in seconds since 1970. What an ended preview has left is removed first.
pub(super) async fn copy(app: &App, stack: &str, volumes: BTreeSet<String>, until: u64, is_new: bool) -> Result<(), Failure> {
    if is_new {
        preview::remove_volumes(app, stack).await?;
    }
    let mut open = BTreeMap::from_iter(volumes.into_iter().map(|name| (name.clone(), copy_of(stack, &name))));
    while let Some(first) = open.keys().next().cloned() {
        let body = BackupBody { copies: open.clone(), preview: stack.to_owned(), until: Some(until), ..BackupBody::default() };
        let done = through_managers(app, &first, "copy", &body).await?;
        for backup in &done.backups {
            let (time, size) = (local_time(&backup.time), unsigned_size(backup.size.unwrap_or(0)));
            print(&format!("{stack} has the files of {} from {time} ({size}), on {}\n", backup.volume, done.hostname))?;
        }
        open.retain(|name, _| *name != first && done.backups.iter().all(|backup| backup.volume != *name));
    }
    Ok(())
}
