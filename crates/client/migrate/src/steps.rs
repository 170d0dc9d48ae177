//! Migrates objects one after another and compares each result with the original.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Write};
use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use skep_cli::app::Failure;
use skep_cli::client::{Client, escape, query};
use skep_cli::output::human::short_id;
use skep_cli::output::warn;

use super::inventory::{Inventory, container_name, text};
use super::layer::{LayerChanges, LayerSink, Own, WritableLayer, extract};
use super::plan::{ImportItem, ImportKind, ImportObstacle, ImportPlan, Status, UNFINISHED};
use super::source::Docker;
use super::tree::DirectoryContent;
use super::volumes::{self, Volume, blocking};
use super::{copy, images, objects, secrets};

/// Both engines.
pub(super) struct Steps {
    pub(super) docker: Docker,
    pub(super) skep: Client,
    /// Read the secrets that containers on this host use.
    pub(super) with_secrets: bool,
}

impl Steps {
    /// Reads both daemons.
    pub(super) async fn read(&self) -> Result<(Inventory, Inventory), Failure> {
        let mut docker = self.docker.inventory().await?;
        let skep = Inventory::read(&self.skep).await?;
        docker.secret_places = self.with_secrets.then(secrets::places);
        if let Docker::Running(client) = &self.docker {
            images::unify(&mut docker, &skep, (client, &self.skep)).await?;
        }
        Ok((docker, skep))
    }

    /// Compares the files of the volumes and containers that exist in both engines.
    pub(super) async fn compare_files(&self, plan: &mut ImportPlan, skep: &Inventory) -> Result<(), Failure> {
        let has_files =
            |item: &ImportItem| item.status == Status::Equal && matches!(item.kind, ImportKind::Volume | ImportKind::Container);
        if plan.items.iter().any(has_files) {
            warn("Comparing the files of volumes and containers that Skep has already");
        }
        let mut absent = BTreeSet::new();
        for item in &mut plan.items {
            let is_equal = item.status == Status::Equal;
            let difference = match item.kind {
                ImportKind::Volume if objects::has_own_files(&item.original) => {
                    let docker = PathBuf::from(text(&item.original["Mountpoint"]));
                    let existing = skep.volumes.iter().find(|volume| volume["Name"] == item.name.as_str());
                    let skep_path = existing.map(|volume| PathBuf::from(text(&volume["Mountpoint"])));
                    let volume = Volume { name: item.name.clone(), docker, skep: skep_path.unwrap_or_default() };
                    if !volume.docker.exists() {
                        // Otherwise, an earlier run has moved the files.
                        if item.status == Status::Missing {
                            absent.insert(item.name.clone());
                        }
                        continue;
                    }
                    if !is_equal {
                        continue;
                    }
                    if volumes::is_unfilled(&volume.skep)
                        && !volumes::is_unfilled(&volume.docker)
                        && !was_used(&item.name, skep)
                    {
                        item.status = Status::Missing;
                        continue;
                    }
                    volume.compare().await?
                }
                ImportKind::Container if is_equal => self.compare_layers(&item.original, &item.name).await?,
                _ => None,
            };
            if let Some(difference) = difference {
                item.status = Status::Different(difference);
            }
        }
        plan.items.retain(|item| item.kind != ImportKind::Volume || !absent.contains(&item.name));
        let reason = "Docker does not have its files any more";
        plan.obstacles.extend(absent.into_iter().map(|name| ImportObstacle::new(format!("volume {name}"), reason)));
        Ok(())
    }

    async fn compare_layers(&self, original: &Value, name: &str) -> Result<Option<String>, Failure> {
        let copy = self.skep.call("GET", &format!("/containers/{}/json", escape(name)), None).await?;
        self.compare_layer(original, &copy, None).await
    }

    /// Compares the files of two containers. If a directory is given, copies them there first.
    async fn compare_layer(&self, original: &Value, copy: &Value, into: Option<PathBuf>) -> Result<Option<String>, Failure> {
        let client = match &self.docker {
            // Files change while a container runs, so the copy must be compared.
            Docker::Running(client) if original["State"]["Running"] == true => {
                return self.compare_exports(client, original, copy, into).await;
            }
            Docker::Running(client) => Some(client),
            Docker::Stopped(_) => None,
        };
        let compared = match (Own::of(original), Own::of(copy)) {
            (Some(docker), Some(skep)) => {
                let into = into.clone();
                let compare = move || {
                    if let Some(into) = into {
                        copy::copy_files(&docker.upper, &into, DirectoryContent::Layer)?;
                    }
                    Ok(WritableLayer::compare(&docker.read()?, &skep.read()?))
                };
                tokio::task::spawn_blocking(compare).await.map_err(|e| Failure::new(e.to_string()))?
            }
            _ => Err(io::Error::new(ErrorKind::Unsupported, "the directory with its files is missing")),
        };
        match (compared, client) {
            (Err(e), Some(client)) if e.kind() == ErrorKind::Unsupported => {
                self.compare_exports(client, original, copy, into).await
            }
            (compared, _) => compared.map_err(|e| Failure::new(e.to_string())),
        }
    }

    /// Like [`Self::compare_layer`], but through the API of both engines.
    async fn compare_exports(
        &self,
        client: &Client,
        original: &Value,
        copy: &Value,
        into: Option<PathBuf>,
    ) -> Result<Option<String>, Failure> {
        let docker = layer(client, original, into).await?;
        Ok(WritableLayer::compare(&docker, &layer(&self.skep, copy, None).await?))
    }

    /// Migrates all images at once. Returns a description of each problem.
    pub(super) async fn migrate_images(&self, items: &[&ImportItem], skep: &Inventory) -> Vec<String> {
        images::migrate(items, skep, &self.docker, &self.skep).await
    }

    /// Creates one object and compares it with the original. `docker` contains Docker's current objects.
    pub(super) async fn migrate(&self, item: &ImportItem, docker: &Inventory, skep: &Inventory) -> Result<(), Failure> {
        let create = async |path: &str, body: &Value| self.skep.call("POST", path, Some(body)).await;
        match item.kind {
            // Images were migrated together.
            ImportKind::Image => {}
            ImportKind::Network => drop(create("/networks/create", &item.body).await?),
            ImportKind::Config => drop(create("/configs/create", &item.body).await?),
            ImportKind::Secret => {
                let places = docker.secret_places.as_ref().and_then(|places| places.get(text(&item.original["ID"])));
                // A process may have ended since.
                let data = places.into_iter().flatten().find_map(|place| place.read().ok());
                let data = data.ok_or_else(|| Failure::new("no container on this host uses it any more"))?;
                let mut body = item.body.clone();
                body["Data"] = STANDARD.encode(data).into();
                create("/secrets/create", &body).await?;
            }
            // Their files are copied later.
            ImportKind::Volume => {}
            ImportKind::Container => {
                let original = docker.containers.iter().find(|container| container["Id"] == item.original["Id"]);
                let original = original.ok_or_else(|| Failure::new("Docker does not have it any more"))?;
                self.migrate_container(item, original, skep).await?;
            }
            ImportKind::Service => {
                let mut spec = item.body.clone();
                objects::with_ids(&mut spec, skep);
                create("/services/create", &spec).await?;
            }
        }
        Ok(())
    }

    /// Creates a volume and returns the directories of its files, if they are stored in the volume itself.
    pub(super) async fn create_volume(&self, item: &ImportItem) -> Result<Option<Volume>, Failure> {
        let created = self.skep.call("POST", "/volumes/create", Some(&item.body)).await?;
        let [docker, skep] = [&item.original, &created].map(|volume| PathBuf::from(text(&volume["Mountpoint"])));
        Ok(objects::has_own_files(&item.original).then(|| Volume { name: item.name.clone(), docker, skep }))
    }

    /// Creates a container. It gets its name when it is complete, so that an interrupted run can be repeated.
    async fn migrate_container(&self, item: &ImportItem, original: &Value, skep: &Inventory) -> Result<(), Failure> {
        let id = text(&original["Id"]);
        let unfinished = format!("{UNFINISHED}{}", short_id(id));
        if skep.containers.iter().any(|container| container_name(container) == unfinished) {
            self.skep.call("DELETE", &format!("/containers/{unfinished}?force=1"), None).await?;
        }
        let mut body = item.body.clone();
        body["Image"] = images::reference(&self.skep, text(&body["Image"]), text(&original["Image"])).await.into();
        let created = self.skep.call("POST", &query("/containers/create", &[("name", &unfinished)]), Some(&body)).await?;
        let path = format!("/containers/{}", text(&created["Id"]));
        let filled = async {
            let copy = self.skep.call("GET", &format!("{path}/json"), None).await?;
            let upper = PathBuf::from(text(&copy["GraphDriver"]["Data"]["UpperDir"]));
            if let Some(difference) = self.compare_layer(original, &copy, Some(upper)).await? {
                return Err(Failure::new(format!("the copy differs: {difference}")));
            }
            self.skep.call("POST", &query(&format!("{path}/rename"), &[("name", &item.name)]), None).await?;
            Ok(())
        };
        let filled = filled.await;
        if filled.is_err() {
            // Report the first error. If this removal fails, the next run removes the container.
            let _ = self.skep.call("DELETE", &format!("{path}?force=1"), None).await;
        }
        filled
    }

    /// Starts a container.
    pub(super) async fn start(&self, name: &str) -> Result<(), Failure> {
        self.skep.call("POST", &format!("/containers/{}/start", escape(name)), None).await?;
        Ok(())
    }
}

/// True if a container of Skep has run with the volume, and may have deleted its files.
fn was_used(volume: &str, skep: &Inventory) -> bool {
    let started = skep.containers.iter().filter(|container| !text(&container["State"]["StartedAt"]).starts_with("0001-"));
    let mounts = started.flat_map(|container| container["Mounts"].as_array().into_iter().flatten());
    mounts.into_iter().any(|mount| mount["Name"] == volume)
}

/// Reads the writable layer of a container, and unpacks it into a directory if one is given.
async fn layer(client: &Client, container: &Value, into: Option<PathBuf>) -> Result<WritableLayer, Failure> {
    let path = format!("/containers/{}", text(&container["Id"]));
    let mut changes = match Own::of(container) {
        Some(own) => blocking(move || own.changes()).await?,
        None => LayerChanges::read(&client.call("GET", &format!("{path}/changes"), None).await?, container),
    };
    loop {
        if changes.is_empty() {
            return Ok(WritableLayer::default());
        }
        let layer = read_layer(client, &path, &changes, into.clone()).await?;
        if !layer.complete(&mut changes) {
            return Ok(layer);
        }
    }
}

async fn read_layer(
    client: &Client,
    path: &str,
    changes: &LayerChanges,
    into: Option<PathBuf>,
) -> Result<WritableLayer, Failure> {
    let failed = |e: io::Error| Failure::new(format!("copy the container's files: {e}"));
    let mut stream = client.open("GET", &format!("{path}/export"), &[]).await?;
    let (export, writer) = io::pipe().map_err(failed)?;
    let (out, unpacked) = match into {
        None => (LayerSink::Nothing, None),
        Some(directory) => {
            let (archive, out) = io::pipe().map_err(failed)?;
            let unpack = move || {
                let mut archive = archive;
                let done = skep_archive::unpack(&mut archive, &directory);
                // The archive ends with blocks that are not needed, but their writer must not fail.
                io::copy(&mut archive, &mut io::sink()).and(done)
            };
            (LayerSink::Pipe(out), Some(tokio::task::spawn_blocking(unpack)))
        }
    };
    let changes = changes.clone();
    let extracted = tokio::task::spawn_blocking(move || extract(export, &changes, out));
    let mut open = Some(writer);
    while let (Some(mut writer), Some(chunk)) = (open.take(), stream.next().await?) {
        // A failed write means that the thread above has stopped. Its result is the error.
        open = tokio::task::spawn_blocking(move || writer.write_all(&chunk).map(|()| writer)).await.ok().and_then(Result::ok);
    }
    let layer = extracted.await.map_err(|e| Failure::new(e.to_string()))?;
    if let Some(unpacked) = unpacked {
        unpacked.await.map_err(|e| Failure::new(e.to_string()))?.map_err(failed)?;
    }
    layer.map_err(failed)
}
