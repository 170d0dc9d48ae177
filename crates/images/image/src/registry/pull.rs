//! Pulls an image: manifest, configuration and layers, which are unpacked while they are downloaded.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_recursion::async_recursion as boxed;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use skep_dockerfile::Platform;
use skep_engine_api::Distribution;
use skep_types::Time;
use skep_types::host::{ImageInfo, Progress, RegistryAuth};
use skep_types::reference::Reference;
use tokio::sync::mpsc;

use super::client::RepositoryClient;
use super::connect::RegistryTimeout;
use super::fetch::fetch;
use super::manifest::RawManifest;
use super::{MAX_DOCUMENT, report};
use crate::collect::Lease;
use crate::config::{Descriptor, Document, ImageManifest};
use crate::error::{ImageError, Result};
use crate::indexes::StoredIndex;
use crate::keep::ImageLayer;
use crate::neighbours::Neighbours;
use crate::platform::choose;
use crate::store::ImageStore;

/// Default number of layers that are downloaded in parallel, as in Docker. More are no faster on one connection to the
/// Internet.
const PARALLEL: usize = 3;
/// Max number of layers of an image, the limit of overlay mounts.
pub(crate) const MAX_LAYERS: usize = 500;

/// An image that was found in a registry and can now be pulled.
#[derive(Debug)]
pub struct PendingPull {
    name: Reference,
    endpoints: Vec<RepositoryClient>,
    /// Digest to which the reference refers: that of the index if there is one, else that of the manifest.
    digest: String,
    /// `None` if the store already has the image.
    manifest: Option<RawManifest>,
    /// Requested platform; `None` means that of this host.
    platform: Option<Platform>,
    /// Other nodes of the swarm send or receive the image at the same time.
    is_shared: bool,
    /// The user may push or save the image again, so its index should be complete.
    wants_attestations: bool,
    /// An image for another platform does not take the name from one that this host can run.
    is_base: bool,
}

/// The places from which the layers of an image can be downloaded.
#[derive(Debug)]
pub(crate) struct RemoteImage(Vec<RepositoryClient>);

impl PendingPull {
    /// Gets large layers from other nodes of the swarm, and passes them on. Only images with a digest are the same everywhere.
    pub(crate) fn shared(self) -> Self {
        Self { is_shared: self.name.digest.is_some(), ..self }
    }

    /// For the base image of a build. Containers keep getting the image of their own platform under its name.
    #[must_use]
    pub fn for_build(self) -> Self {
        Self { is_base: true, ..self }
    }

    /// Also gets the attestations of an index, if the store then has all of its platforms.
    pub(crate) fn with_attestations(self) -> Self {
        Self { wants_attestations: true, ..self }
    }
}

/// Returns a receiver of progress that no client sees.
fn quiet() -> mpsc::Sender<Progress> {
    mpsc::channel(1).0
}

/// Fetches a manifest from the first endpoint that has it: by digest, or the one to which the image refers.
async fn fetch_manifest(endpoints: &[RepositoryClient], name: &Reference, digest: Option<&str>) -> Result<RawManifest> {
    let mut last = None;
    for session in endpoints.iter().filter(|session| !session.is_down()) {
        match session.manifest(digest).await {
            Ok(manifest) => return Ok(manifest),
            Err(error) => last = Some(error),
        }
    }
    Err(last.unwrap_or_else(|| ImageError::ManifestUnknown(name.to_string())))
}

/// Returns the manifest of the image for a platform. `top` is a manifest, or an index of them.
async fn for_platform(
    endpoints: &[RepositoryClient],
    name: &Reference,
    top: &RawManifest,
    requested: Option<&Platform>,
) -> Result<(RawManifest, ImageManifest)> {
    let index = match top.parse()? {
        Document::Manifest(manifest) => return Ok((top.clone(), manifest)),
        Document::Index(index) => index,
    };
    let entry = choose(&index.manifests, requested).ok_or_else(|| ImageError::no_platform(requested))?;
    let raw = fetch_manifest(endpoints, name, Some(&entry.digest)).await?;
    match raw.parse()? {
        Document::Manifest(manifest) => Ok((raw, manifest)),
        Document::Index(_) => Err(ImageError::invalid("manifest", "an index refers to another index")),
    }
}

impl ImageStore {
    /// Looks an image up in its registry. Without a platform, it is chosen for this host.
    ///
    /// # Errors
    /// Docker's errors for requests that the registry denies.
    #[boxed]
    pub async fn find(&self, reference: &str, platform: Option<&Platform>, auth: &RegistryAuth) -> Result<PendingPull> {
        let name = Reference::parse(reference)?.with_default_tag();
        let endpoints = self.clients()?.endpoints(&self.options(), &name, auth, RegistryTimeout::Normal).await?;
        self.find_at(name, platform, endpoints).await
    }

    /// Returns the tags of a repository.
    ///
    /// # Errors
    /// Docker's errors for requests that the registry denies.
    #[boxed]
    pub async fn tags(&self, repository: &str, auth: &RegistryAuth) -> Result<Vec<String>> {
        let name = Reference::parse(repository)?;
        let endpoints = self.clients()?.endpoints(&self.options(), &name, auth, RegistryTimeout::Normal).await?;
        let mut last = None;
        for session in &endpoints {
            match session.tags().await {
                Ok(tags) => return Ok(tags),
                Err(error) => last = Some(error),
            }
        }
        Err(last.unwrap_or_else(|| ImageError::ManifestUnknown(name.to_string())))
    }

    /// Looks an image up at the given endpoints.
    pub(super) async fn find_at(
        &self,
        name: Reference,
        platform: Option<&Platform>,
        endpoints: Vec<RepositoryClient>,
    ) -> Result<PendingPull> {
        let mut last = None;
        for session in &endpoints {
            match self.find_by(session, platform).await {
                Ok((digest, manifest)) => {
                    return Ok(PendingPull {
                        name,
                        endpoints,
                        digest,
                        manifest,
                        platform: platform.cloned(),
                        is_shared: false,
                        wants_attestations: false,
                        is_base: false,
                    });
                }
                Err(error) => last = Some(error),
            }
        }
        Err(last.unwrap_or_else(|| ImageError::ManifestUnknown(name.to_string())))
    }

    /// Returns the digest to which an image refers at an endpoint, and its manifest unless the store has the image.
    async fn find_by(&self, session: &RepositoryClient, platform: Option<&Platform>) -> Result<(String, Option<RawManifest>)> {
        let digest = match &session.name.digest {
            Some(digest) => Some(digest.clone()),
            None => session.find_digest().await?,
        };
        match digest {
            Some(digest) if self.has_digest(&session.name, &digest, platform) => Ok((digest, None)),
            digest => {
                let manifest = session.manifest(digest.as_deref()).await?;
                Ok((manifest.digest.clone(), Some(manifest)))
            }
        }
    }

    /// Pulls an image for this host's platform and names it.
    ///
    /// # Errors
    /// Docker's errors for requests that the registry denies; content that does not match its digest.
    pub fn pull<'a>(
        self: &'a Arc<Self>,
        reference: &'a str,
        auth: &'a RegistryAuth,
        progress: &'a mpsc::Sender<Progress>,
    ) -> BoxFuture<'a, Result<ImageInfo>> {
        Box::pin(async move { self.pull_found(self.find(reference, None, auth).await?, progress).await })
    }

    /// Pulls an image that [`ImageStore::find`] has found.
    ///
    /// # Errors
    /// As for [`ImageStore::pull`].
    pub fn pull_found<'a>(
        self: &'a Arc<Self>,
        found: PendingPull,
        progress: &'a mpsc::Sender<Progress>,
    ) -> BoxFuture<'a, Result<ImageInfo>> {
        Box::pin(async move {
            let name = &found.name;
            report(progress, name.identifier(), &format!("Pulling from {}", name.repository), None).await;
            let (id, known) = match &found.manifest {
                None => (self.name_known(name, &found.digest)?, true),
                Some(top) => {
                    let lease = Arc::new(self.lease());
                    let pulled = self.pull_manifest(&found, top, &lease, progress).await;
                    Lease::end_soon(lease).await;
                    pulled?
                }
            };
            if found.wants_attestations
                && let Err(error) = self.fetch_attestations(&found, &id).await
            {
                report(progress, "", &format!("WARNING: the attestations of the image are missing: {}", error.chain()), None)
                    .await;
            }
            report(progress, "", &format!("Digest: {}", found.digest), None).await;
            let outcome = if known { "Image is up to date for" } else { "Downloaded newer image for" };
            report(progress, "", &format!("Status: {outcome} {name}"), None).await;
            let image = self.get(&id)?;
            let own =
                Platform { architecture: image.architecture.clone(), os: image.os.clone(), variant: image.variant.clone() };
            if let Some(requested) = found.platform.as_ref().filter(|requested| !requested.accepts(&own)) {
                let name = name.to_string();
                let found = own.to_string();
                let requested = requested.to_string();
                report(progress, "", &format!("WARNING: {}", ImageError::OtherPlatform { name, found, requested }), None).await;
            }
            Ok(image)
        })
    }

    /// Pulls the image of a manifest or index. Returns its ID, and whether the store already had it.
    async fn pull_manifest(
        self: &Arc<Self>,
        found: &PendingPull,
        top: &RawManifest,
        lease: &Arc<Lease>,
        progress: &mpsc::Sender<Progress>,
    ) -> Result<(String, bool)> {
        let (raw, manifest) = for_platform(&found.endpoints, &found.name, top, found.platform.as_ref()).await?;
        if manifest.layers.len() > MAX_LAYERS {
            return Err(ImageError::invalid("manifest", format!("the image has more than {MAX_LAYERS} layers")));
        }
        let known = self.get(&manifest.config.digest).is_ok();
        // Until the index has the image.
        let _shared = found.is_shared.then(|| self.share(&found.digest, &manifest));
        let others = if found.is_shared { self.neighbours(&found.digest, &manifest) } else { None };
        self.fetch_image((&found.endpoints, others.as_ref()), &manifest, lease, progress).await?;
        self.blobs.put(&raw.bytes, lease)?;
        // An index proves to other nodes that the image belongs to its digest.
        self.blobs.put(&top.bytes, lease)?;
        let is_better = |id: String| self.rank(&id) < self.rank(&manifest.config.digest);
        let is_variant = found.is_base && self.index().find(&found.name.to_string()).is_ok_and(is_better);
        let names = if is_variant { &[] } else { std::slice::from_ref(&found.name) };
        let id = self.adopt(&manifest, &raw.digest, &raw.media_type, names, Some(&found.digest))?;
        if is_variant && found.name.digest.is_none() {
            self.name_variant(&id, &found.name, &found.digest)?;
        }
        Ok((id, known))
    }

    async fn fetch_attestations(self: &Arc<Self>, found: &PendingPull, id: &str) -> Result<()> {
        let lease = Arc::new(self.lease());
        lease.hold(&found.digest);
        // Earlier releases did not keep each index.
        let top = self.blobs.read(&found.digest).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let Some(Document::Index(index)) = top else { return Ok(()) };
        let (attestations, entries): (Vec<_>, Vec<_>) = index.manifests.iter().partition(|entry| entry.is_attestation());
        let stored = self.index();
        let find = |entry: &&Descriptor| stored.images.iter().find(|(_, image)| image.manifest == entry.digest);
        let images: Option<Vec<_>> =
            entries.iter().map(|entry| find(entry).map(|(id, image)| (id.clone(), image.clone()))).collect();
        if images.is_none_or(|images| self.whole_index(&images).is_some()) {
            return Ok(());
        }
        let mut attached = BTreeSet::new();
        for entry in attestations {
            let raw = fetch_manifest(&found.endpoints, &found.name, Some(&entry.digest)).await?;
            let Document::Manifest(manifest) = raw.parse()? else { continue };
            if attached.len() + manifest.layers.len() > MAX_LAYERS {
                return Err(ImageError::invalid("index", format!("its attestations have more than {MAX_LAYERS} parts")));
            }
            for blob in manifest.blobs() {
                fetch((&found.endpoints, None), blob, false, &lease, &quiet()).await?;
                attached.insert(blob.digest.clone());
            }
            attached.insert(self.blobs.put(&raw.bytes, &lease)?);
        }
        self.note_index(&[id.to_owned()], &StoredIndex { digest: found.digest.clone(), attached })
    }

    async fn fetch_image(
        self: &Arc<Self>,
        from: (&[RepositoryClient], Option<&Neighbours>),
        manifest: &ImageManifest,
        lease: &Arc<Lease>,
        progress: &mpsc::Sender<Progress>,
    ) -> Result<()> {
        self.fetch_config(from.0, &manifest.config, lease).await?;
        let config = self.config(&manifest.config.digest)?;
        if config.rootfs.diff_ids.len() != manifest.layers.len() {
            let why = format!("its configuration ({}) and its manifest name different layers", manifest.config.media_type);
            return Err(ImageError::invalid("image", why));
        }
        for layer in &manifest.layers {
            report(progress, &layer.digest, "Pulling fs layer", None).await;
        }
        // Boxed in a loop: a closure over borrowed pairs would keep the whole call from being `Send`.
        let mut work = Vec::with_capacity(manifest.layers.len());
        for (layer, diff_id) in manifest.layers.iter().zip(&config.rootfs.diff_ids) {
            work.push(self.fetch_layer(from, layer, diff_id, lease, progress).boxed());
        }
        let parallel = self.options().downloads.unwrap_or(PARALLEL).max(1);
        stream::iter(work).buffer_unordered(parallel).try_collect::<Vec<()>>().await?;
        Ok(())
    }

    /// Downloads the configuration of an image, unless the store has it. The download is not reported.
    async fn fetch_config(&self, endpoints: &[RepositoryClient], config: &Descriptor, lease: &Arc<Lease>) -> Result<()> {
        if config.size > MAX_DOCUMENT as u64 {
            return Err(ImageError::invalid("configuration", format!("it has {} bytes, max {MAX_DOCUMENT}", config.size)));
        }
        lease.hold(&config.digest);
        if self.blobs.has(&config.digest) {
            return Ok(());
        }
        fetch((endpoints, None), config, false, lease, &quiet()).await.map(drop)
    }

    async fn fetch_layer(
        self: &Arc<Self>,
        from: (&[RepositoryClient], Option<&Neighbours>),
        layer: &Descriptor,
        diff_id: &str,
        lease: &Arc<Lease>,
        progress: &mpsc::Sender<Progress>,
    ) -> Result<()> {
        lease.hold(&layer.digest);
        lease.hold(diff_id);
        let has_blob = self.blobs.has(&layer.digest);
        let is_unpacked = self.layers.has(diff_id);
        // Other nodes get the blob. The registry of another owner may have other bytes in the place of a layer that is here.
        let needs_check = is_unpacked && self.owner.is_some() && !self.stored_index().has_layer(&layer.digest, diff_id);
        if has_blob && is_unpacked && !needs_check {
            report(progress, &layer.digest, "Already exists", None).await;
            return Ok(());
        }
        if !has_blob {
            fetch(from, layer, !is_unpacked, lease, progress).await?;
        }
        report(progress, &layer.digest, "Download complete", None).await;
        report(progress, &layer.digest, "Extracting", Some((layer.size, layer.size))).await;
        let store = self.clone();
        let blob = layer.digest.clone();
        let expected = diff_id.to_owned();
        // The thread continues even if this call is cancelled, so it has a part in the lease.
        let lease = Arc::clone(lease);
        // Does nothing if the layer was unpacked on the way.
        let work = move || {
            store.layers.add(&store.blobs, &blob, Some(&expected), &lease)?;
            if needs_check { crate::layers::LayerStore::check(&store.blobs, &blob, &expected) } else { Ok(()) }
        };
        let unpacked = tokio::task::spawn_blocking(work).await;
        unpacked.map_err(|e| ImageError::io("unpack layer", &layer.digest, std::io::Error::other(e)))??;
        report(progress, &layer.digest, "Pull complete", None).await;
        Ok(())
    }

    /// Describes the manifest to which a reference currently refers in its registry. Fails after a short time if the
    /// registry is not reachable.
    ///
    /// # Errors
    /// Docker's errors for requests that the registry denies.
    pub fn remote<'a>(self: &'a Arc<Self>, reference: &'a str, auth: &'a RegistryAuth) -> BoxFuture<'a, Result<Distribution>> {
        Box::pin(async move {
            let name = Reference::parse(reference)?.with_default_tag();
            let endpoints = self.clients()?.endpoints(&self.options(), &name, auth, RegistryTimeout::Short).await?;
            let manifest = fetch_manifest(&endpoints, &name, None).await?;
            let mut volumes = None;
            let platforms: Vec<Platform> = match manifest.parse()? {
                Document::Index(index) => index.manifests.into_iter().filter_map(|m| m.platform).collect(),
                Document::Manifest(manifest) => {
                    let lease = Arc::new(self.lease());
                    let fetched = self.fetch_config(&endpoints, &manifest.config, &lease).await;
                    let config = fetched.and_then(|()| self.config(&manifest.config.digest));
                    Lease::end_soon(lease).await;
                    let config = config?;
                    volumes = Some(config.volumes());
                    vec![Platform { architecture: config.architecture, os: config.os, variant: config.variant }]
                }
            };
            // Attestations have the platform "unknown".
            let known = platforms.into_iter().filter(|p| p.os != "unknown").map(|p| (p.os, p.architecture)).collect();
            let RawManifest { bytes, digest, media_type } = manifest;
            Ok(Distribution { digest, media_type, size: bytes.len() as u64, platforms: known, manifest: bytes, volumes })
        })
    }

    /// Returns the ID and the configuration of an image in its registry. Fails after a short time if the registry is not reachable.
    ///
    /// # Errors
    /// Docker's errors for requests that the registry denies.
    pub fn remote_config<'a>(
        self: &'a Arc<Self>,
        reference: &'a str,
        platform: Option<&'a Platform>,
        auth: &'a RegistryAuth,
    ) -> BoxFuture<'a, Result<(String, Vec<u8>)>> {
        Box::pin(async move {
            let (_, manifest, config) = self.remote_image(reference, platform, auth, RegistryTimeout::Short).await?;
            Ok((manifest.config.digest, config))
        })
    }

    /// Returns the manifest and the configuration of an image, and the source for [`ImageStore::remote_layer`].
    pub(crate) async fn remote_image(
        self: &Arc<Self>,
        reference: &str,
        platform: Option<&Platform>,
        auth: &RegistryAuth,
        patience: RegistryTimeout,
    ) -> Result<(RemoteImage, ImageManifest, Vec<u8>)> {
        let name = Reference::parse(reference)?.with_default_tag();
        let endpoints = self.clients()?.endpoints(&self.options(), &name, auth, patience).await?;
        let top = fetch_manifest(&endpoints, &name, None).await?;
        let (_, manifest) = for_platform(&endpoints, &name, &top, platform).await?;
        let lease = Arc::new(self.lease());
        let fetched = self.fetch_config(&endpoints, &manifest.config, &lease).await;
        let config = fetched.and_then(|()| self.blobs.read(&manifest.config.digest));
        Lease::end_soon(lease).await;
        Ok((RemoteImage(endpoints), manifest, config?))
    }

    /// Downloads and unpacks a single layer.
    pub(crate) async fn remote_layer(
        self: &Arc<Self>,
        image: &RemoteImage,
        blob: &Descriptor,
        diff_id: &str,
        progress: &mpsc::Sender<Progress>,
    ) -> Result<ImageLayer> {
        let lease = Arc::new(self.lease());
        self.fetch_layer((&image.0, None), blob, diff_id, &lease, progress).await?;
        let size = self.layers.size(diff_id);
        Ok(ImageLayer { diff_id: diff_id.to_owned(), blob: blob.digest.clone(), size, created: Time::default(), lease })
    }

    /// Returns the digest of the manifest or index to which a reference currently refers in its registry.
    ///
    /// # Errors
    /// As for [`ImageStore::remote`].
    #[boxed]
    pub async fn resolve_digest(&self, reference: &str, auth: &RegistryAuth) -> Result<String> {
        Ok(self.find(reference, None, auth).await?.digest)
    }
}
