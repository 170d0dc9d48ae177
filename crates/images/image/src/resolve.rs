//! Finds the digest of an image for the service that will use it: on this host, on other managers of the swarm, or in a registry.
//! The leader returns no workers for a name.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use skep_engine_api::Distribution;
use skep_types::file::Bytes;
use skep_types::host::RegistryAuth;
use skep_types::image::{ImageDocuments, ImageHolder, ImagePin};
use skep_types::reference::Reference;
use skep_types::sync::lock;
use skep_types::{NodeId, Time};

use crate::error::{ImageError, Result};
use crate::index::{Index, full_tag};
use crate::platform_sets::describe;
use crate::receive::verify;
use crate::store::ImageStore;

/// Images on other nodes, by full digest reference. Clients create their service within milliseconds after they got the digest.
pub(crate) type ResolvedImages = Mutex<BTreeMap<String, ImagePin>>;

/// Max entries of [`ResolvedImages`]: more than clients create services at the same time. Beyond it, all are dropped, and the leader finds
/// the images in the reports of the nodes.
const MAX_RESOLVED: usize = 64;

fn full_digest(name: &Reference, digest: &str) -> String {
    format!("{}@{digest}", name.name())
}

/// Returns the name as nodes report it.
pub(crate) fn full_name(name: &Reference) -> String {
    name.digest.as_ref().map_or_else(|| full_tag(name), |digest| full_digest(name, digest))
}

/// Returns the image with a name that no registry has, as far as this host knows.
fn unpublished<'a>(index: &'a Index, name: &Reference) -> Option<&'a String> {
    match &name.digest {
        Some(digest) => index.unpublished.get(&full_digest(name, digest)).and_then(|full| index.digests.get(full)),
        None => index.only_here(&full_tag(name)),
    }
}

/// True if only a registry can have the image with this name.
fn belongs_to_registry(index: &Index, name: &Reference) -> bool {
    match &name.digest {
        Some(digest) => {
            let full = full_digest(name, digest);
            index.digests.contains_key(&full) && !index.unpublished.contains(&full)
        }
        None => name.registry != "docker.io" || index.is_published(&name.name()),
    }
}

impl ImageStore {
    /// Describes the manifest that a service gets for a reference. A tag that exists only in the swarm takes precedence over the registry.
    pub(crate) async fn resolve(self: &Arc<Self>, reference: &str, auth: &RegistryAuth) -> Result<Distribution> {
        let name = Reference::parse(reference)?.with_default_tag();
        if let Some(found) = self.resolve_in_swarm(&name).await? {
            return Ok(found);
        }
        let error = match self.remote(reference, auth).await {
            Ok(found) => return Ok(found),
            Err(error) => error,
        };
        if !self.is_unpushed(&name, &error) || self.elsewhere(&name).await.is_none() {
            return Err(error);
        }
        // Built here under the name of a registry, and not pushed yet.
        self.describe_own(&name).await.or(Err(error))
    }

    /// True if the registry does not have an image because it has not been pushed yet.
    fn is_unpushed(&self, name: &Reference, error: &ImageError) -> bool {
        let index = self.index();
        let is_missing = match error {
            ImageError::ManifestUnknown(_) | ImageError::DigestUnknown(_) => true,
            // The registry may only hide the repository from this user.
            ImageError::PullDenied(_) => !index.is_published(&name.name()),
            _ => false,
        };
        is_missing && name.digest.is_none() && index.is_new(&full_tag(name))
    }

    /// Returns the images with a name on other managers. `None` if this host is in no swarm whose nodes can get images from each other: then
    /// a service must not refer to an image by a digest that only this host knows.
    async fn elsewhere(&self, name: &Reference) -> Option<Vec<ImageHolder>> {
        let nodes = self.nodes.get()?;
        // They report the names of the administrator.
        if self.owner.as_ref().is_some_and(|owner| owner.sees_only_loaded) {
            return Some(Vec::new());
        }
        nodes.find(&full_name(name), None).await.ok()
    }

    async fn resolve_in_swarm(self: &Arc<Self>, name: &Reference) -> Result<Option<Distribution>> {
        let index = self.index();
        if belongs_to_registry(&index, name) {
            return Ok(None);
        }
        let Some(others) = self.elsewhere(name).await else { return Ok(None) };
        let Some(id) = unpublished(&index, name).cloned() else {
            let newest = others.into_iter().max_by_key(|holder| (holder.image.named, holder.ready));
            return match newest {
                Some(holder) => self.resolve_at(name, holder).await.map(Some),
                None => Ok(None),
            };
        };
        let named = index.tagged_at.get(&id).copied().unwrap_or_default();
        let full = full_name(name);
        let own = self.pin_of(&index, &full, &id, NodeId(0));
        // Another manager may have built one platform of this name, or have added others to it.
        let differs = |holder: &ImageHolder| holder.pin(&full).ids().iter().any(|id| !own.ids().contains(id));
        // A digest has the same content everywhere.
        let others = others.into_iter().filter(|holder| name.digest.is_none() && differs(holder));
        match others.max_by_key(|holder| (holder.image.named, holder.ready)) {
            Some(other) if other.image.named > named => {
                warn(name, ("this node", named), (other.hostname.as_str(), other.image.named));
                self.resolve_at(name, other).await.map(Some)
            }
            older => {
                if let Some(older) = older {
                    warn(name, (older.hostname.as_str(), older.image.named), ("this node", named));
                }
                self.describe_own(name).await.map(Some)
            }
        }
    }

    async fn resolve_at(&self, name: &Reference, holder: ImageHolder) -> Result<Distribution> {
        // Never asks the registry instead: it may have another image with this name.
        let failed = |cause: String| ImageError::registry("find", name, cause);
        let nodes = self.nodes.get().ok_or_else(|| failed("this host is in no swarm".to_owned()))?;
        let pin = holder.pin(&full_name(name));
        let mut images = Vec::new();
        for id in pin.ids() {
            let documents = nodes.documents(&holder, id).await;
            let documents = documents.map_err(|e| failed(format!("it is on {}: {}", holder.hostname, e.message)))?;
            images.push(verify(id, documents).map_err(|e| failed(format!("{}: {}", holder.hostname, e.chain())))?.documents);
        }
        let found = describe(images)?;
        if let Some(digest) = name.digest.as_ref().filter(|digest| **digest != found.digest) {
            return Err(failed(format!("the manifest on {} does not have the digest {digest}", holder.hostname)));
        }
        let mut resolved = lock(&self.resolved);
        if resolved.len() >= MAX_RESOLVED {
            resolved.clear();
        }
        resolved.insert(full_digest(name, &found.digest), pin);
        Ok(found)
    }

    /// Returns the image that a service gets for a reference if no registry has it, as far as this host knows. `node` is this host.
    #[must_use]
    pub fn pin(&self, reference: &str, node: NodeId) -> Option<ImagePin> {
        let name = Reference::parse(reference).ok()?.with_default_tag();
        let index = self.index();
        // A digest stands for the same content, whichever owner has the name.
        let of_owner = || {
            let wanted = full_digest(&name, name.digest.as_ref()?);
            let stored = index.unpublished.iter().find(|stored| crate::owner::original(stored) == wanted)?;
            Some((stored.clone(), index.digests.get(stored)?))
        };
        if let Some((full, id)) = unpublished(&index, &name).map(|id| (full_name(&name), id)).or_else(of_owner) {
            return Some(self.pin_of(&index, &full, id, node));
        }
        let digest = name.digest.as_ref()?;
        lock(&self.resolved).get(&full_digest(&name, digest)).cloned()
    }

    fn pin_of(&self, index: &Index, full: &str, id: &str, node: NodeId) -> ImagePin {
        let named = index.tagged_at.get(id).copied().unwrap_or_default();
        ImagePin { platforms: index.platforms(full, &self.blobs), ..ImagePin::new(id.to_owned(), node, named) }
    }

    /// Returns the manifest and the configuration of an image, whose layers are compressed before.
    pub(crate) async fn documents(self: &Arc<Self>, image: &str) -> Result<ImageDocuments> {
        let (store, text) = (Arc::clone(self), image.to_owned());
        let read = move || -> Result<ImageDocuments> {
            let index = store.index();
            if let Some(id) = index.with_digest(&text).filter(|id| **id != text) {
                return store.published_documents(&text, id);
            }
            let (lease, id, image) = store.pack(&text)?;
            let manifest = store.blobs.read(&image.manifest)?.into();
            let config = store.blobs.read(&id)?.into();
            lease.end();
            Ok(ImageDocuments { manifest, media_type: image.media_type, config, index: Bytes::default() })
        };
        let read = tokio::task::spawn_blocking(read).await;
        read.unwrap_or_else(|e| Err(ImageError::io("compress", image, io::Error::other(e))))
    }
}

fn warn(name: &Reference, older: (&str, Time), newer: (&str, Time)) {
    tracing::warn!(
        "{name} was built on {} ({}) and on {} ({}): using the one from {}",
        older.0,
        older.1.rfc3339(),
        newer.0,
        newer.1.rfc3339(),
        newer.0
    );
}
