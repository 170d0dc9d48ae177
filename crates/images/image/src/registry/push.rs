//! Pushes an image: the configuration, layers that the registry lacks, and the manifest, whose bytes never change after the
//! first push. A name with all images of an index is pushed with that index.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use reqwest::StatusCode;
use reqwest::header::CONTENT_TYPE;
use skep_dockerfile::Platform;
use skep_types::host::{Progress, RegistryAuth};
use skep_types::reference::Reference;
use skep_types::sync::lock;
use tokio::sync::mpsc;

use super::client::{Access, RepositoryClient};
use super::connect::RegistryTimeout;
use super::fetch::pause;
use super::report;
use crate::archive::descriptor;
use crate::collect::Lease;
use crate::config::{Descriptor, Document, ImageManifest, OCI_INDEX};
use crate::error::{ImageError, Result};
use crate::index::{StoredImage, full_tag};
use crate::store::ImageStore;

/// Number of layers that are uploaded in parallel by default, as in Docker.
const PARALLEL: usize = 5;
/// Number of attempts for each layer and for the manifest, as in Docker.
const ATTEMPTS: u32 = 5;

/// Running uploads by repository and digest. Two pushes of the same layer at the same time would disturb each other in some
/// registries, so the second one waits and then finds the layer.
pub(crate) type Uploads = Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>;

/// Where the layers of an image go.
struct PushTarget<'a> {
    session: &'a RepositoryClient,
    progress: &'a mpsc::Sender<Progress>,
}

impl PushTarget<'_> {
    /// Repeats a part of a push that fails because of the registry or the connection.
    async fn repeat<'a, T>(&self, digest: &str, part: impl Fn() -> BoxFuture<'a, Result<T>>) -> Result<T> {
        let mut attempt = 1;
        loop {
            match part().await {
                Err(error) if attempt < ATTEMPTS && error.is_passing() => {
                    let delay = pause(attempt);
                    tracing::debug!(%digest, attempt, error = %error.chain(), "part of a push failed; trying again");
                    let seconds = delay.as_secs().max(1);
                    let text = format!("Retrying in {seconds} second{}", if seconds == 1 { "" } else { "s" });
                    report(self.progress, digest, &text, None).await;
                    tokio::time::sleep(delay).await;
                    attempt += 1;
                }
                done => return done,
            }
        }
    }
}

impl ImageStore {
    /// Pushes an image under its name and returns the digest of its manifest.
    ///
    /// # Errors
    /// The image does not exist, or the registry denies the push.
    pub fn push<'a>(
        self: &'a Arc<Self>,
        reference: &'a str,
        auth: &'a RegistryAuth,
        progress: &'a mpsc::Sender<Progress>,
    ) -> BoxFuture<'a, Result<String>> {
        self.push_for(reference, None, auth, progress)
    }

    /// Like [`ImageStore::push`], for one of the images that have the name for different platforms.
    ///
    /// # Errors
    /// As for [`ImageStore::push`], or the image is for another platform.
    pub fn push_for<'a>(
        self: &'a Arc<Self>,
        reference: &'a str,
        platform: Option<&'a Platform>,
        auth: &'a RegistryAuth,
        progress: &'a mpsc::Sender<Progress>,
    ) -> BoxFuture<'a, Result<String>> {
        Box::pin(async move {
            let name = Reference::parse(reference)?.with_default_tag();
            let missing = || ImageError::NotLocal(name.familiar_name());
            let ids = match platform {
                Some(platform) => vec![self.get_for(reference, platform)?.id],
                None if name.digest.is_some() => vec![name.to_string()],
                None => self.index().tagged(&full_tag(&name)),
            };
            // An image that is removed meanwhile is still pushed completely.
            let lease = Arc::new(self.lease());
            let mut images = Vec::new();
            for id in &ids {
                let (_own, id, image) = self.lease_image(id).map_err(|_| missing())?;
                lease.hold_image(&id, &image);
                images.push((id, image));
            }
            let wants_all = platform.is_none() && name.digest.is_none();
            let whole = if wants_all { self.whole_index(&images).map(|(top, _)| top) } else { None };
            let chosen = if whole.is_some() { images.iter().min_by_key(|(id, _)| self.rank(id)) } else { images.first() };
            let (id, image) = chosen.cloned().ok_or_else(missing)?;
            report(progress, "", &format!("The push refers to repository [{}]", name.name()), None).await;
            // The builds of `skep up` have no index, so none of their platforms is missing.
            let is_own_set = self.index().variants.get(&full_tag(&name)).is_some_and(|all| all.values().all(String::is_empty));
            let top = match whole {
                Some(top) => top,
                None if is_own_set && images.len() > 1 => self.compressed_index(images, &lease).await?,
                None => {
                    if images.len() > 1 || (wants_all && self.has_siblings(&id)) {
                        let own = self.config(&id)?.platform();
                        let text = format!(
                            "WARNING: only {own} is pushed, because this host lacks other platforms of the image: pull them first"
                        );
                        report(progress, "", &text, None).await;
                    }
                    let image = self.compressed_soon(&id, image, &lease).await?;
                    descriptor(&image.media_type, image.manifest.clone(), self.blobs.size(&image.manifest))
                }
            };
            self.push_content(&name, &top, &id, auth, progress).await?;
            Ok(top.digest)
        })
    }

    async fn compressed_soon(self: &Arc<Self>, id: &str, image: StoredImage, lease: &Arc<Lease>) -> Result<StoredImage> {
        let (store, id, lease) = (Arc::clone(self), id.to_owned(), Arc::clone(lease));
        let compressed = tokio::task::spawn_blocking(move || store.compressed(&id, image, &lease)).await;
        compressed.map_err(|e| ImageError::io("compress", "layers", io::Error::other(e)))?
    }

    /// Compresses images, and stores a new index of them for the time of the lease.
    async fn compressed_index(
        self: &Arc<Self>,
        mut images: Vec<(String, StoredImage)>,
        lease: &Arc<Lease>,
    ) -> Result<Descriptor> {
        for (id, image) in &mut images {
            *image = self.compressed_soon(id, image.clone(), lease).await?;
        }
        let bytes = self.new_index(&images)?;
        Ok(descriptor(OCI_INDEX, self.blobs.put(&bytes, lease)?, bytes.len() as u64))
    }

    /// Pushes a manifest or an index with all that it refers to. The caller has leased it. The image `id` gets the digest reference, if the
    /// store has it.
    pub(crate) async fn push_content(
        &self,
        name: &Reference,
        top: &Descriptor,
        id: &str,
        auth: &RegistryAuth,
        progress: &mpsc::Sender<Progress>,
    ) -> Result<()> {
        let session = self.clients()?.registry(&self.options(), name, auth, Access::Push, RegistryTimeout::Upload).await?;
        let target = PushTarget { session: &session, progress };
        let invalid = |e| ImageError::invalid("manifest", e);
        let bytes = Bytes::from(self.blobs.read(&top.digest)?);
        match serde_json::from_slice(&bytes).map_err(invalid)? {
            Document::Manifest(manifest) => self.push_blobs(&target, &manifest).await?,
            Document::Index(index) => {
                for entry in &index.manifests {
                    let bytes = Bytes::from(self.blobs.read(&entry.digest)?);
                    self.push_blobs(&target, &serde_json::from_slice(&bytes).map_err(invalid)?).await?;
                    target.repeat("", || send_manifest(&session, &entry.digest, &entry.media_type, &bytes).boxed()).await?;
                }
            }
        }
        let tag = name.identifier();
        target.repeat("", || send_manifest(&session, tag, &top.media_type, &bytes).boxed()).await?;
        report(progress, "", &format!("{tag}: digest: {} size: {}", top.digest, top.size), None).await;
        self.change(|index| {
            if index.images.contains_key(id) {
                index.publish(format!("{}@{}", name.name(), top.digest), id.to_owned());
            }
            Ok(())
        })
    }

    /// Pushes the configuration and the layers of an image.
    async fn push_blobs(&self, target: &PushTarget<'_>, manifest: &ImageManifest) -> Result<()> {
        for layer in &manifest.layers {
            report(target.progress, &layer.digest, "Preparing", None).await;
        }
        // The first request gets a token for all others.
        self.push_blob(target, &manifest.config, false).await?;
        let (mut known, mut work) = (BTreeSet::new(), Vec::new());
        // An image can have the same layer twice.
        for layer in manifest.layers.iter().filter(|layer| known.insert(&layer.digest)) {
            work.push(self.push_blob(target, layer, true).boxed());
        }
        let parallel = self.options().uploads.unwrap_or(PARALLEL).max(1);
        stream::iter(work).buffer_unordered(parallel).try_collect::<Vec<()>>().await.map(drop)
    }

    /// Pushes a blob, unless another push of it is running or the registry has it.
    async fn push_blob(&self, target: &PushTarget<'_>, blob: &Descriptor, is_layer: bool) -> Result<()> {
        let turn = {
            let key = format!("{}@{}", target.session.name.name(), blob.digest);
            let mut uploads = lock(&self.uploads);
            uploads.retain(|_, turn| Arc::strong_count(turn) > 1);
            Arc::clone(uploads.entry(key).or_default())
        };
        let _turn = turn.lock().await;
        let outcome = target.repeat(&blob.digest, || self.push_once(target, blob, is_layer).boxed()).await?;
        if is_layer {
            report(target.progress, &blob.digest, &outcome, None).await;
        }
        Ok(())
    }

    /// Makes one attempt to push a blob. Returns the outcome in Docker's words.
    async fn push_once(&self, target: &PushTarget<'_>, blob: &Descriptor, is_layer: bool) -> Result<String> {
        let session = target.session;
        let url = session.url(&format!("blobs/{}", blob.digest));
        let response = session.send("look up blob in", |client| Ok(client.head(&url))).await?;
        if response.status() != StatusCode::NOT_FOUND {
            session.expect_success("look up blob in", response).await?;
            return Ok("Layer already exists".to_owned());
        }
        let mut started = None;
        if let Some(source) = self.source(&session.name, &blob.digest).filter(|_| is_layer) {
            // Needs a token for both repositories. If the registry refuses, the layer is uploaded.
            match session.with_source(&source).mount(&blob.digest, &source).await {
                Ok(None) => return Ok(format!("Mounted from {source}")),
                Ok(upload) => started = upload,
                Err(error) => tracing::debug!(%source, error = %error.chain(), "layer was not taken from another repository"),
            }
        }
        let progress = is_layer.then_some(target.progress);
        session.upload(&self.blobs.path(&blob.digest)?, blob, started, progress).await?;
        Ok("Pushed".to_owned())
    }

    /// Returns another repository of the same registry that has a blob, because an image with it was pulled from there or pushed to
    /// it. Prefers repositories of the same group, to which users more often have access.
    fn source(&self, name: &Reference, blob: &str) -> Option<String> {
        let index = self.index();
        let prefix = format!("{}/", name.registry);
        let published = index.digests.iter().filter(|(full, _)| !index.unpublished.contains(*full));
        let known = published.filter_map(|(full, id)| {
            let (repository, _) = full.strip_prefix(&prefix)?.split_once('@')?;
            let has_blob = || index.images.get(id).is_some_and(|image| image.layers.iter().any(|layer| layer.blob == blob));
            (repository != name.repository && has_blob()).then_some(repository)
        });
        let shared = |other: &&str| other.split('/').zip(name.repository.split('/')).take_while(|(a, b)| a == b).count();
        known.max_by_key(shared).map(str::to_owned)
    }
}

async fn send_manifest(session: &RepositoryClient, identifier: &str, media_type: &str, bytes: &Bytes) -> Result<()> {
    let url = session.url(&format!("manifests/{identifier}"));
    let request = |client: &reqwest::Client| Ok(client.put(&url).header(CONTENT_TYPE, media_type).body(bytes.clone()));
    let response = session.send("send manifest to", request).await?;
    session.expect_success("send manifest to", response).await.map(drop)
}
