//! `docker commit`: creates an image from a container's image and the container's changes.

use std::io;
use std::sync::Arc;

use serde_json::json;
use skep_dockerfile::{Healthcheck, RunConfig};
use skep_types::container::ContainerConfig;

use crate::config::now;
use crate::error::{ImageError, Result};
use crate::store::ImageStore;

/// Parameters of a new image, apart from the container's changes.
#[derive(Debug, Clone, Default)]
pub struct Commit {
    /// ID of the container's image.
    pub parent: String,
    /// Configuration of the container.
    pub config: ContainerConfig,
    /// Name of the new image; may be empty.
    pub reference: String,
    /// Dockerfile instructions, as for [`ImageStore::import`].
    pub changes: Vec<String>,
    /// Author of the image.
    pub author: String,
    /// Commit message.
    pub comment: String,
}

/// Converts a container's configuration to that of an image.
fn run_config(config: &ContainerConfig) -> RunConfig {
    let set = |keys: &[String]| keys.iter().map(|k| (k.clone(), Default::default())).collect();
    RunConfig {
        user: config.user.clone(),
        exposed_ports: set(&config.exposed_ports),
        env: config.env.clone(),
        entrypoint: config.entrypoint.clone().unwrap_or_default(),
        cmd: config.cmd.clone(),
        volumes: set(&config.volumes),
        working_dir: config.working_dir.clone(),
        labels: config.labels.clone(),
        stop_signal: config.stop_signal.clone(),
        healthcheck: config.health.as_ref().map(Healthcheck::from),
        on_build: Vec::new(),
        shell: config.shell.clone(),
    }
}

impl ImageStore {
    /// Creates an image from a container's image and the archive of its writable layer. Returns the image ID.
    ///
    /// # Errors
    /// The container's image does not exist, the archive is damaged, or a change is malformed.
    pub async fn commit(self: &Arc<Self>, commit: Commit, mut layer: impl io::Read + Send + 'static) -> Result<String> {
        let mut run = run_config(&commit.config);
        if run.shell.is_empty() {
            // Containers of older releases do not have the shell of their image.
            run.shell = self.config(&self.image(&commit.parent)?.0)?.config.shell;
        }
        run.change(&commit.changes)?;
        let store = Arc::clone(self);
        // The thread continues even if the client disconnects.
        let done = tokio::task::spawn_blocking(move || store.put_commit(&commit, run, &mut layer)).await;
        done.map_err(|e| ImageError::io("commit", "layer", io::Error::other(e)))?
    }

    fn put_commit(self: &Arc<Self>, commit: &Commit, run: RunConfig, layer: &mut (dyn io::Read + Send)) -> Result<String> {
        // The parent's layers are pushed in the form in which they were pulled.
        let layers = self.layers_of(&commit.parent)?;
        let (parent, _) = self.image(&commit.parent)?;
        let created = now();
        let mut config = self.config(&parent)?;
        config.history.push(json!({
            "created": created, "created_by": run.cmd.join(" "), "author": commit.author, "comment": commit.comment,
        }));
        config.created = created;
        config.parent = parent;
        config.author.clone_from(&commit.author);
        config.config = run;
        self.add_layer(layers, layer, &config, &commit.reference)
    }
}
