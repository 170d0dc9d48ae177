//! Brings files of this computer to the swarm: those that travel with each deploy, and the first files of volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use skep_compose::{Stack, StackService};
use skep_types::stack::{FILL_PREFIX, FILL_ROOT};

use super::mounts::{MountNeeds, ProjectVolume, mounts, mounts_mut};
use super::pack::{PackedFiles, Packer};
use super::production::LiveFiles;
use super::start::DeployedServices;
use super::{paths, text};
use crate::app::{App, Failure};
use crate::client::{Client, ClientError, escape, query};
use crate::commands::image::pull;
use crate::output::print;
use crate::platform;

/// Label of a service with the digest of its sent files.
pub(super) const DIGEST: &str = "com.skep.up.files";
/// Label of a service with the name and a digest of each sent path, as JSON: `[["./nginx.conf","1fcc7e0865e7"]]`. The subpath of a mount
/// is the position in this list. The web page names the changed files with it.
pub(super) const SOURCES: &str = "com.skep.up.sources";
/// Start of the labels of a service with the fingerprint of a directory, as a deploy has last seen it. The name of its volume follows.
const SEEN: &str = "com.skep.up.seen.";
/// Stands for the fingerprint of a directory that is too large, or cannot be read.
const UNKNOWN: &str = "unknown";
/// Time for the managers to learn of a new volume. Nodes report their volumes at least every 20 s.
const REPORT_LIMIT: Duration = Duration::from_secs(60);
/// Interval at which the managers are asked again.
const POLL: Duration = Duration::from_millis(200);

/// Files that the manager must get before the services change.
#[derive(Default)]
pub(super) struct Uploads {
    /// Images, each with its tag.
    images: Vec<(String, Arc<PackedFiles>)>,
    /// New volumes, each with its files.
    volumes: Vec<(String, PackedFiles)>,
    /// Questions about files that stay on this computer, each with the name of a service.
    pub(super) questions: Vec<(String, String)>,
}

/// True if the daemon has the same directory as this computer.
pub(super) async fn is_on_node(app: &App, directory: &Path) -> Result<bool, Failure> {
    if !cfg!(target_os = "linux") {
        return Ok(false);
    }
    let Ok(meta) = std::fs::metadata(directory) else { return Ok(false) };
    let found = paths::describe(app, &directory.to_string_lossy()).await?;
    Ok(platform::is_same_file(&meta, &found))
}

impl Uploads {
    /// Packs the files, and completes the mounts that use them. Changes nothing in the swarm.
    pub(super) async fn pack(
        app: &App,
        stack: &mut Stack,
        needs: &MountNeeds,
        deployed: &DeployedServices,
        live: &LiveFiles,
        is_preview: bool,
    ) -> Result<Self, Failure> {
        let mut uploads = Self::default();
        // Services often share their mounts through an anchor.
        let mut by_paths: BTreeMap<&[PathBuf], Arc<PackedFiles>> = BTreeMap::new();
        for service in &mut stack.services {
            // Only a computer that has files in the directory can say more.
            let labels = deployed.spec(&service.name).and_then(|spec| spec["Labels"].as_object());
            for (label, value) in labels.into_iter().flatten().filter(|(label, _)| label.starts_with(SEEN)) {
                service.body["Labels"][label] = value.clone();
            }
            let Some(paths) = needs.sent.get(&service.name) else { continue };
            let packed =
                by_paths.get(&paths[..]).cloned().map_or_else(|| pack_paths(paths, live).map(Arc::new), Ok).map_err(|e| {
                    let remedy = "correct the path, or copy the files into the image";
                    Failure::new(format!(
                        "{}: service {}: send {e}: {remedy}. Nothing was changed",
                        service.position, service.key
                    ))
                })?;
            by_paths.insert(paths, Arc::clone(&packed));
            // A service that does not run may lack the image.
            let same = deployed.working(&service.name).filter(|spec| spec["Labels"][DIGEST] == packed.digest.as_str());
            let known = same.and_then(|spec| mounts(spec).find(|mount| is_sent(mount)));
            set_source(service, known.map_or(&packed.id, |mount| text(&mount["Source"])), &packed.digest);
            // A service of an earlier release stays up to date. It gets the label with the next change of its files.
            let lacks_label =
                |spec: &Value| spec["Labels"][DIGEST] == packed.digest.as_str() && spec["Labels"][SOURCES].is_null();
            if !deployed.spec(&service.name).is_some_and(lacks_label) {
                let sources: Vec<_> = paths.iter().map(|path| needs.names.get(path)).zip(&packed.parts).collect();
                service.body["Labels"][SOURCES] = json!(json!(sources).to_string());
            }
            if known.is_none() {
                uploads.images.push((tag(&service.name), packed));
            }
        }
        for (name, volume) in &needs.volumes {
            let packed = pack_volume(volume, live);
            let fingerprint = match &packed {
                Ok(packed) => packed.as_ref().and_then(|packed| packed.fingerprint.clone()),
                Err(_) => Some(UNKNOWN.to_owned()),
            };
            let name = &match &fingerprint {
                // The data of a preview can start again, so it always gets the files of its branch.
                Some(fingerprint) if is_preview => rename(stack, name, format!("{name}-{fingerprint}")),
                _ => name.clone(),
            };
            let exists = !paths::volume_nodes(app, name).await?.is_empty() && !is_unfinished(app.client().await?, name).await?;
            if let Some(fingerprint) = fingerprint.filter(|_| !is_preview) {
                let label = format!("{SEEN}{name}");
                let has_seen = |spec: &Value| spec["Labels"][&label] == fingerprint.as_str();
                let is_known = !exists || deployed.names().filter_map(|name| deployed.spec(name)).any(has_seen);
                for service in
                    stack.services.iter_mut().filter(|one| mounts(&one.body).any(|mount| text(&mount["Source"]) == name))
                {
                    service.body["Labels"][&label] = json!(fingerprint);
                    uploads.questions.extend((!is_known).then(|| (service.name.clone(), unsent(&volume.shown, name))));
                }
            }
            if exists {
                continue;
            }
            let packed = packed.map_err(|e| {
                let remedy = "run skep up on a node that has the directory, or use a named volume";
                Failure::new(format!("fill the volume {name}: {e}: {remedy}. Nothing was changed"))
            })?;
            uploads.volumes.extend(packed.map(|packed| (name.clone(), packed)));
        }
        Ok(uploads)
    }

    /// Drops the files that no service of the stack mounts.
    pub(super) fn keep_for(&mut self, stack: &Stack) {
        let mut sources: BTreeSet<&str> =
            stack.services.iter().flat_map(|one| mounts(&one.body)).map(|mount| text(&mount["Source"])).collect();
        // Equal files are sent once.
        self.images.retain(|(_, packed)| sources.remove(packed.id.as_str()));
        self.volumes.retain(|(name, _)| sources.contains(name.as_str()));
    }

    /// Returns the volumes that will get their files on the manager.
    pub(super) fn new_volumes(&self) -> BTreeSet<String> {
        self.volumes.iter().map(|(name, _)| name.clone()).collect()
    }

    pub(super) async fn send(&self, app: &App, stack: &Stack) -> Result<(), Failure> {
        for (tag, packed) in &self.images {
            load(app, tag, packed).await.map_err(|e| Failure::new(format!("send the files for {tag}: {}", e.message)))?;
        }
        for (name, packed) in &self.volumes {
            print(&format!("Filling volume {name}\n"))?;
            let users = stack.services.iter().flat_map(|service| mounts(&service.body));
            let labels =
                users.filter(|mount| mount["Source"] == name.as_str()).map(|mount| &mount["VolumeOptions"]["Labels"]).next();
            fill(app, name, labels, packed)
                .await
                .map_err(|e| Failure::new(format!("fill the volume {name}: {}", e.message)))?;
        }
        Ok(())
    }
}

fn unsent(directory: &str, volume: &str) -> String {
    format!(
        "{directory} may have changes that its volume {volume} lacks, and a deploy does not overwrite files that tasks can write. If they \
         only read them, give the mounts :ro, and each deploy sends them. Otherwise, copy the changes with skep service cp"
    )
}

/// Gives a volume another name in all mounts, and returns it.
fn rename(stack: &mut Stack, old: &str, new: String) -> String {
    for mount in stack.services.iter_mut().flat_map(|one| mounts_mut(&mut one.body)).filter(|mount| mount["Source"] == old) {
        mount["Source"] = json!(new);
    }
    new
}

pub(super) fn is_sent(mount: &Value) -> bool {
    mount["Type"] == "image" && text(&mount["Source"]).starts_with("sha256:")
}

fn set_source(service: &mut StackService, image: &str, digest: &str) {
    service.body["Labels"][DIGEST] = json!(digest);
    for mount in mounts_mut(&mut service.body).filter(|mount| mount["Type"] == "image" && mount["Source"].is_null()) {
        mount["Source"] = json!(image);
    }
}

/// Returns the tag for the files of a service or volume. Each deploy moves it, so that old files can be removed.
fn tag(owner: &str) -> String {
    format!("skep-files:{owner}")
}

fn pack_paths(paths: &[PathBuf], live: &LiveFiles) -> std::io::Result<PackedFiles> {
    let mut packer = Packer::new();
    for (number, path) in paths.iter().enumerate() {
        packer.add(path, Path::new(&number.to_string()), live)?;
    }
    packer.finish()
}

/// Returns `None` if the volume can start empty, on any node.
fn pack_volume(volume: &ProjectVolume, live: &LiveFiles) -> std::io::Result<Option<PackedFiles>> {
    let (root, mut packer) = (Path::new(FILL_ROOT), Packer::new());
    if volume.directory.try_exists()? {
        packer.add(&volume.directory, root, live)?;
    } else if volume.parts.is_empty() {
        return Ok(None);
    }
    let is_packed = |part: &Path| volume.directory.join(part).canonicalize().is_ok_and(|path| !live.contains(&path));
    for part in volume.parts.iter().filter(|part| !is_packed(part)) {
        packer.add_directory(&root.join(part))?;
    }
    let packed = packer.finish()?;
    // The first entry is the directory itself.
    Ok((!volume.parts.is_empty() || packed.entries > 1).then_some(packed))
}

async fn load(app: &App, tag: &str, packed: &PackedFiles) -> Result<(), Failure> {
    let archive = packed.archive(tag).map_err(|e| Failure::new(e.to_string()))?;
    pull::load(app.client().await?, std::io::Cursor::new(archive)).await
}

/// Returns the name of the container that fills a volume. As long as it exists, the volume is incomplete.
fn helper(volume: &str) -> String {
    format!("{FILL_PREFIX}{volume}")
}

/// True if an earlier command has begun to fill a volume, and has not finished.
async fn is_unfinished(client: &Client, volume: &str) -> Result<bool, Failure> {
    match client.call("GET", &format!("/containers/{}/json", helper(volume)), None).await {
        Err(ClientError::Refused { status: 404, .. }) => Ok(false),
        result => Ok(result.map(|_| true)?),
    }
}

/// Removes an incomplete volume. The daemon refuses this if another container has used it since.
async fn discard_unfinished(client: &Client, volume: &str) -> Result<(), Failure> {
    if is_unfinished(client, volume).await? {
        client.call("DELETE", &format!("/containers/{}", helper(volume)), None).await?;
        client.call("DELETE", &format!("/volumes/{}", escape(volume)), None).await?;
    }
    Ok(())
}

/// Creates a volume with files on the manager, and waits until the planner can find it.
async fn fill(app: &App, name: &str, labels: Option<&Value>, packed: &PackedFiles) -> Result<(), Failure> {
    let (client, tag, helper) = (app.client().await?, tag(name), helper(name));
    discard_unfinished(client, name).await?;
    // Only a container can receive files, and it needs an image. It never starts.
    let mut empty = Packer::new();
    // Each volume has another image, because a concurrent deploy could not remove a shared one.
    let added = [FILL_ROOT, &helper].into_iter().try_for_each(|directory| empty.add_directory(Path::new(directory)));
    let empty = added.and_then(|()| empty.finish()).map_err(|e| Failure::new(e.to_string()))?;
    load(app, &tag, &empty).await?;
    let mount =
        json!({"Type": "volume", "Source": name, "Target": format!("/{FILL_ROOT}"), "VolumeOptions": {"Labels": labels}});
    let body = json!({"Image": tag, "Cmd": ["none"], "HostConfig": {"NetworkMode": "none", "Mounts": [mount]}});
    client.call("POST", &query("/containers/create", &[("name", &helper)]), Some(&body)).await?;
    let files = std::io::Cursor::new(packed.layer.clone());
    client.upload_from("PUT", &query(&format!("/containers/{helper}/archive"), &[("path", "/")]), files).await?;
    client.call("DELETE", &format!("/containers/{helper}"), None).await?;
    client.call("DELETE", &format!("/images/{}", escape(&tag)), None).await?;
    let reported = async {
        while paths::volume_nodes(app, name).await?.is_empty() {
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    };
    let late = |_| Failure::new("the node has not reported it to the managers: check skep node ls, and run skep up again");
    tokio::time::timeout(REPORT_LIMIT, reported).await.map_err(late)?
}
