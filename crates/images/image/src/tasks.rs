//! Images for the containers and tasks of this host.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use skep_engine_api::{Archive, ContainerImages, Result, SwarmImages, TaskImages};
use skep_types::clock;
use skep_types::control::{Code, ControlError};
use skep_types::host::{ImageInfo, RegistryAuth};
use skep_types::image::{ImageDocuments, ImagePin, LayerRequest, NeededImages};
use skep_types::program::is_program;
use skep_types::reference::Reference;
use skep_types::sync::lock;
use tokio::sync::mpsc;

use crate::error::ImageError;
use crate::registry::RegistryOptions;
use crate::store::ImageStore;

/// Time for which tasks reuse the failure of a registry that did not answer. Without it, every task of a service would
/// wait for the timeout if the registry is not reachable. Requests of users always try again.
const FAILURE_REUSED: Duration = Duration::from_secs(30);

/// The images of this host, as containers and tasks use them.
#[derive(Debug)]
pub struct HostImages {
    store: Arc<ImageStore>,
    /// Last failures of registries that did not answer, by [`scope`]: time and error. Only tasks use them.
    unreachable: Mutex<BTreeMap<String, (Instant, String)>>,
    /// Running pulls for tasks, by image name or ID. The tasks of a service request the same image at the same time.
    pulls: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>,
}

/// Returns what a pull of an image represents if its registry does not answer: all images of the registry, or only the same image if
/// there are mirrors. They may have other images.
fn scope(options: &RegistryOptions, image: &Reference) -> String {
    if options.mirrors_of(&image.registry).is_empty() { image.registry.clone() } else { image.to_string() }
}

/// Adds the next step to the error of a pull if the image may exist only on the user's computer: its name has no registry and no digest.
fn with_advice(error: String, image: &Reference) -> String {
    if image.registry != "docker.io" || image.digest.is_some() {
        return error;
    }
    format!("{error}; if the image is only on your computer, run 'skep image send {image}' there and deploy again")
}

impl HostImages {
    /// Uses the images of a store.
    #[must_use]
    pub fn new(store: Arc<ImageStore>) -> Self {
        Self { store, unreachable: Mutex::default(), pulls: Mutex::default() }
    }

    /// Sets the other nodes of the swarm. Until then, images that no registry has cannot be fetched.
    pub fn connect(&self, nodes: Arc<dyn SwarmImages>) {
        // Cannot fail: it is set only once.
        let _ = self.store.nodes.set(nodes);
    }

    /// Returns the manifest and the configuration of an image for another node.
    ///
    /// # Errors
    /// The store has no such image.
    pub async fn documents(&self, id: &str) -> Result<ImageDocuments> {
        Ok(self.store.documents(id).await?)
    }

    /// Returns the rest of a layer for another node.
    ///
    /// # Errors
    /// The store has no such image, or the image has no such layer.
    pub async fn layer(&self, request: LayerRequest) -> Result<Archive> {
        Ok(self.store.send_layer(request).await?)
    }

    /// Gets an image that no registry has from another node, unless this host has it. `reference` is the service's name for it.
    ///
    /// # Errors
    /// [`Code::Unavailable`] if a later attempt may succeed.
    pub async fn keep(&self, pin: &ImagePin, reference: &str) -> Result<()> {
        let turn = self.turn(&pin.id);
        let _turn = turn.lock().await;
        self.store.obtain(pin, reference).await
    }

    /// Puts an image that no registry has into a directory. This host gets it from another node first, if necessary.
    ///
    /// # Errors
    /// No node has the image, or the disk reports an error.
    pub async fn export(&self, pin: &ImagePin, reference: &str, directory: &Path) -> Result<()> {
        self.keep(pin, reference).await?;
        self.export_own(&pin.id, reference, directory).await
    }

    /// Like [`export`](Self::export), for the image that a registry has under a digest.
    ///
    /// # Errors
    /// No node has the image, or the disk is almost full or reports an error.
    pub async fn export_pulled(&self, reference: &str, directory: &Path) -> Result<()> {
        if self.id_of(reference).is_none() {
            self.keep_pulled(reference).await?;
        }
        self.export_own(&self.store.get(reference)?.id, reference, directory).await
    }

    async fn export_own(&self, id: &str, reference: &str, directory: &Path) -> Result<()> {
        let store = Arc::clone(&self.store);
        let ([own, reference], directory) = ([id, reference].map(str::to_owned), directory.to_owned());
        let exported = tokio::task::spawn_blocking(move || store.export(&own, &reference, &directory)).await;
        Ok(exported.unwrap_or_else(|e| Err(ImageError::io("export", id, std::io::Error::other(e))))?)
    }

    /// Loads an image if [`export_pulled`](Self::export_pulled) has put it into a directory. Returns false otherwise.
    ///
    /// # Errors
    /// The disk reports an error.
    pub async fn import_pulled(&self, reference: &str, directory: &Path) -> Result<bool> {
        let turn = self.turn(reference);
        let _turn = turn.lock().await;
        Ok(self.store.import_pulled(reference, directory).await?)
    }

    /// Loads an image if [`export`](Self::export) has put it into a directory.
    ///
    /// # Errors
    /// Its files are damaged, or the disk reports an error.
    pub async fn import(&self, pin: &ImagePin, reference: &str, build: &[&str], directory: &Path) -> Result<()> {
        let turn = self.turn(&pin.id);
        let _turn = turn.lock().await;
        self.store.import_exported(pin, reference, build, directory).await
    }

    /// Returns the ID of the image with this digest reference, if this host has it.
    #[must_use]
    pub fn id_of(&self, reference: &str) -> Option<String> {
        self.store.get(reference).ok().map(|image| image.id)
    }

    /// Gets a copy of a registry's image from another node. It is removed when nothing needs it. Returns false if no node has the image, or
    /// if the disk is almost full: the registry usually has it, too.
    ///
    /// # Errors
    /// The transfer has failed.
    pub async fn keep_pulled(&self, reference: &str) -> Result<bool> {
        let turn = self.turn(reference);
        let _turn = turn.lock().await;
        let known: BTreeSet<String> = self.store.index().images.keys().cloned().collect();
        if self.store.is_almost_full() || !self.store.stand_in(reference).await? {
            return Ok(false);
        }
        // A user may have the same image under another name.
        if let Some(id) = self.id_of(reference).filter(|id| !known.contains(id)) {
            self.store.change(|index| Ok(index.fetched.insert(id, clock::now())))?;
        }
        Ok(true)
    }

    /// True if this host has everything that other nodes need for the image of a service.
    #[must_use]
    pub fn has_copy(&self, pin: &ImagePin, reference: &str) -> bool {
        self.store.has_proven(&pin.id, reference.split_once('@').map(|(_, digest)| digest))
    }

    /// Removes images that were fetched from other nodes and that nothing has needed for a day. `used` are the IDs of those in use.
    ///
    /// # Errors
    /// The disk does not accept writes.
    pub async fn clean(&self, used: BTreeSet<String>) -> Result<Vec<String>> {
        let store = Arc::clone(&self.store);
        let cleaned = tokio::task::spawn_blocking(move || store.clean(&used, clock::now())).await;
        Ok(cleaned.unwrap_or_else(|e| Err(ImageError::io("remove", "unused images", std::io::Error::other(e))))?)
    }

    /// Removes the builds and sent files of stacks that no version needs any more. `used` are the IDs of the images of containers.
    ///
    /// # Errors
    /// The disk does not accept writes.
    pub async fn clean_stacks(&self, used: BTreeSet<String>, swarm: NeededImages) -> Result<Vec<String>> {
        let store = Arc::clone(&self.store);
        let cleaned = tokio::task::spawn_blocking(move || store.clean_stacks(&used, &swarm, clock::now())).await;
        Ok(cleaned.unwrap_or_else(|e| Err(ImageError::io("remove", "old builds", std::io::Error::other(e))))?)
    }

    async fn pull_from_registry(&self, reference: &str, auth: &RegistryAuth) -> std::result::Result<(), ImageError> {
        // The receiver is dropped, because no client follows the progress.
        let (progress, _) = mpsc::channel(1);
        let found = self.store.find(reference, None, auth).await?;
        self.store.pull_found(found.shared(), &progress).await.map(drop)
    }

    /// True if the registry has sent the image of a service for its digest.
    fn is_pulled(&self, pin: &ImagePin, reference: &str) -> bool {
        self.store.get(reference).is_ok_and(|image| image.id == pin.id)
    }

    /// Returns the turn for fetching an image. Calls for the same image wait for each other.
    fn turn(&self, image: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut pulls = lock(&self.pulls);
        pulls.retain(|_, turn| Arc::strong_count(turn) > 1);
        Arc::clone(pulls.entry(image.to_owned()).or_default())
    }
}

impl ContainerImages for HostImages {
    fn image(&self, reference: &str) -> Result<ImageInfo> {
        Ok(self.store.runnable(reference)?)
    }

    fn count(&self) -> usize {
        self.store.count()
    }

    fn lower(&self, id: &str) -> Result<Vec<PathBuf>> {
        Ok(self.store.mount_plan(id)?)
    }
}

#[async_trait]
impl TaskImages for HostImages {
    fn has(&self, reference: &str) -> bool {
        self.store.runnable(reference).is_ok()
    }

    async fn pull(&self, reference: &str, auth: RegistryAuth) -> Result<()> {
        let turn = self.turn(reference);
        let _turn = turn.lock().await;
        if is_program(reference) {
            return Ok(self.store.fetch_program(reference).await.map(drop)?);
        }
        let name = Reference::parse(reference).map_err(ImageError::from)?.with_default_tag();
        let scope = scope(&self.store.options(), &name);
        lock(&self.unreachable).retain(|_, (since, _)| since.elapsed() < FAILURE_REUSED);
        let earlier = lock(&self.unreachable).get(&scope).map(|(_, error)| error.clone());
        let error = match earlier {
            // The same text as before, so that lists of errors can combine them.
            Some(error) => error,
            None => match self.pull_from_registry(reference, &auth).await {
                Ok(()) => return Ok(()),
                Err(error @ (ImageError::PullDenied(_) | ImageError::ManifestUnknown(_))) => {
                    return Err(ControlError::new(Code::Internal, with_advice(error.brief(), &name)));
                }
                Err(error) if !error.is_unreachable() => return Err(ControlError::new(Code::Internal, error.brief())),
                Err(error) => {
                    lock(&self.unreachable).insert(scope, (Instant::now(), error.brief()));
                    error.brief()
                }
            },
        };
        match self.store.stand_in(reference).await {
            Ok(true) => {
                tracing::info!(image = reference, "images: the registry does not answer; another node sent the image");
                Ok(())
            }
            Ok(false) => Err(ControlError::new(Code::Internal, with_advice(error, &name))),
            Err(other) => Err(ControlError::new(Code::Internal, format!("{error}; from another node: {}", other.brief()))),
        }
    }

    async fn borrow(&self, reference: &str) -> Result<bool> {
        let turn = self.turn(reference);
        let _turn = turn.lock().await;
        Ok(self.has(reference) || self.store.stand_in(reference).await?)
    }

    async fn obtain(&self, pin: &ImagePin, reference: &str, auth: RegistryAuth) -> Result<()> {
        let Err(error) = self.keep(pin, reference).await else { return Ok(()) };
        // The image may have been pushed after the service was created. With a digest, the registry cannot have another one.
        let may_be_pushed = Reference::parse(reference).is_ok_and(|name| name.digest.is_some() && name.registry != "docker.io");
        if error.code == Code::Unavailable
            && may_be_pushed
            && self.pull(reference, auth).await.is_ok()
            && self.is_pulled(pin, reference)
        {
            return Ok(());
        }
        Err(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_images_without_registry_and_digest_may_be_on_the_laptop() {
        let advice = |image: &str| with_advice("denied".to_owned(), &Reference::parse(image).expect(image).with_default_tag());
        assert!(advice("api").contains("run 'skep image send api:latest'"), "{}", advice("api"));
        assert_eq!([advice("quay.io/api:1"), advice(&format!("api@sha256:{}", "0".repeat(64)))], ["denied", "denied"]);
    }

    #[test]
    fn a_silent_registry_does_not_affect_other_images_of_its_mirrors() {
        let scope = |mirrors: &[&str], image: &str| {
            let mirrors = mirrors.iter().map(|&mirror| mirror.to_owned()).collect();
            scope(&RegistryOptions { mirrors, ..RegistryOptions::default() }, &Reference::parse(image).expect(image))
        };
        assert_eq!(scope(&[], "nginx:1"), scope(&[], "redis:7"));
        assert_ne!(scope(&["mirror:5000"], "nginx:1"), scope(&["mirror:5000"], "nginx:2"));
        assert_eq!(
            scope(&["mirror:5000"], "quay.io/a:1"),
            scope(&["mirror:5000"], "quay.io/b:1"),
            "mirrors serve Docker Hub only"
        );
    }
}
