//! The image store: lookup, names and mount directories.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::SystemTime;

use skep_dockerfile::Platform;
use skep_engine_api::SwarmImages;
use skep_types::clock;
use skep_types::host::{ImageInfo, ManifestInfo};
use skep_types::image::HeldImage;
use skep_types::program::is_program;
use skep_types::sync::lock;
use tokio::sync::watch;

use crate::blobs::Blobs;
use crate::cache::Cache;
use crate::collect::Leases;
use crate::config::{ImageConfig, ImageManifest};
use crate::durable::boot;
use crate::error::{ImageError, Result};
use crate::index::{Index, LayerDigests, StoredImage, familiar_full, full_tag};
use crate::indexes::StoredIndex;
use crate::layers::LayerStore;
use crate::owner::ImageOwner;
use crate::platform::{is_native, rank};
use crate::registry::{Clients, RegistryOptions, Uploads};
use crate::resolve::ResolvedImages;
use crate::sharing::Sharing;
use skep_types::reference::Reference;

/// Names that cannot be repositories, because `sha256:abc` would be both a tag and the start of an ID.
const DIGEST_ALGORITHMS: [&str; 3] = ["sha256", "sha384", "sha512"];

/// Images of one host, as the administrator or another owner sees them.
#[derive(Debug)]
pub struct ImageStore {
    content: Arc<StoreContent>,
    /// `None` for the administrator.
    pub(crate) owner: Option<ImageOwner>,
    /// The stored index, and the view that the owner has of it.
    view: Mutex<Option<(Arc<Index>, Arc<Index>)>>,
}

impl std::ops::Deref for ImageStore {
    type Target = StoreContent;

    fn deref(&self) -> &StoreContent {
        &self.content
    }
}

/// The part of a store that all owners share.
#[derive(Debug)]
pub struct StoreContent {
    pub(crate) blobs: Blobs,
    pub(crate) layers: LayerStore,
    options: Mutex<Arc<RegistryOptions>>,
    pub(crate) root: PathBuf,
    /// For threads that outlive a call.
    pub(crate) me: Weak<ImageStore>,
    pub(crate) cache: Cache,
    /// Content that running operations use.
    pub(crate) leases: Leases,
    /// Digests of blobs and layers that may not be on disk yet.
    pub(crate) fresh: Mutex<BTreeSet<String>>,
    /// A thread is writing them to disk.
    pub(crate) syncing: AtomicBool,
    /// ID of the running kernel.
    pub(crate) boot: String,
    index: Mutex<Arc<Index>>,
    pub(crate) index_file: PathBuf,
    /// Held by a call that changes the index, until the new index is on disk.
    changing: Mutex<()>,
    /// Held while an image is compressed for other nodes.
    pub(crate) packing: Mutex<()>,
    /// Held while the file of an incomplete layer changes.
    pub(crate) arriving: Mutex<()>,
    /// The images of `index` that no registry has.
    held: watch::Sender<Arc<Vec<HeldImage>>>,
    /// The other nodes of the swarm. Set after the store has been opened.
    pub(crate) nodes: OnceLock<Arc<dyn SwarmImages>>,
    /// Images on other nodes for which a client got a digest.
    pub(crate) resolved: ResolvedImages,
    pub(crate) uploads: Uploads,
    /// Images that other nodes read while they are being pulled.
    pub(crate) sharing: Sharing,
    /// Created when a registry is first needed, because that reads the host's certificates.
    clients: Mutex<Option<Arc<Clients>>>,
}

/// Returns the size of an image's files in bytes.
fn files_of(image: &StoredImage, layers: &LayerStore) -> u64 {
    image.layers.iter().map(|layer| layers.size(&layer.diff_id)).sum()
}

/// Parses a name that an image is to get.
pub(crate) fn tag_of(name: &str) -> Result<Reference> {
    if let Some((repository, _)) = name.split_once(':')
        && DIGEST_ALGORITHMS.contains(&repository)
    {
        let why = "refusing to create an ambiguous tag using digest algorithm as name";
        return Err(ImageError::Rejected(why.to_owned()));
    }
    if is_program(name) {
        return Err(ImageError::Rejected(format!("{name} stands for a program without an image: choose another name")));
    }
    let name = Reference::parse(name)?;
    if name.digest.is_some() {
        return Err(ImageError::Rejected("refusing to create a tag with a digest reference".to_owned()));
    }
    Ok(name)
}

impl ImageStore {
    /// Opens the store in `<data-root>/image` and deletes content that no image uses.
    ///
    /// # Errors
    /// A directory cannot be created, or the index cannot be read.
    pub fn open(data_root: &Path, options: RegistryOptions) -> Result<Arc<Self>> {
        skep_tls::install_provider();
        let (root, boot) = (data_root.join("image"), boot());
        let blobs = Blobs::open(&root)?;
        let layers = LayerStore::open(&root)?;
        let index_file = root.join("images.json");
        let known = Index::load(&index_file)?;
        let is_damaged = known.is_none();
        let known = known.unwrap_or_default();
        let held =
            watch::Sender::new(Arc::new(known.held(|_, image| files_of(image, &layers), |name| known.platforms(name, &blobs))));
        let index = Mutex::new(Arc::new(known));
        let options = Mutex::new(Arc::new(options));
        let cache = Cache::open(&root, &boot);
        let content = |me: &Weak<Self>| StoreContent {
            blobs,
            layers,
            options,
            root,
            me: me.clone(),
            cache,
            leases: Leases::default(),
            fresh: Mutex::default(),
            syncing: AtomicBool::new(false),
            boot,
            index,
            index_file,
            changing: Mutex::default(),
            packing: Mutex::default(),
            arriving: Mutex::default(),
            held,
            nodes: OnceLock::new(),
            resolved: ResolvedImages::default(),
            uploads: Uploads::default(),
            sharing: Sharing::default(),
            clients: Mutex::default(),
        };
        let store = Arc::new_cyclic(|me| Self { content: Arc::new(content(me)), owner: None, view: Mutex::default() });
        if is_damaged {
            store.rebuild_index()?;
        }
        store.recover()?;
        store.check_blobs();
        store.collect()?;
        store.delete_abandoned_layers(SystemTime::now());
        Ok(store)
    }

    /// Returns the same images for another owner, whose names and cached steps mean nothing to others.
    #[must_use]
    pub fn for_owner(&self, owner: ImageOwner) -> Arc<Self> {
        Arc::new(Self { content: Arc::clone(&self.content), owner: Some(owner), view: Mutex::default() })
    }

    /// Changes the options for registries. Operations that have already started keep the old ones.
    pub fn set_options(&self, options: RegistryOptions) {
        *lock(&self.options) = Arc::new(options);
    }

    /// Returns the options for registries.
    pub(crate) fn options(&self) -> Arc<RegistryOptions> {
        Arc::clone(&lock(&self.options))
    }

    /// Returns the HTTP clients for registries.
    pub(crate) fn clients(&self) -> Result<Arc<Clients>> {
        let mut kept = lock(&self.clients);
        match &*kept {
            Some(clients) if clients.is_current() => Ok(Arc::clone(clients)),
            _ => Ok(Arc::clone(kept.insert(Arc::new(Clients::new()?)))),
        }
    }

    /// Returns the current index with the images and names of all owners.
    pub(crate) fn stored_index(&self) -> Arc<Index> {
        Arc::clone(&lock(&self.index))
    }

    /// Returns the current index, as the owner sees it.
    pub(crate) fn index(&self) -> Arc<Index> {
        let stored = self.stored_index();
        let Some(owner) = &self.owner else { return stored };
        let mut view = lock(&self.view);
        view.take_if(|(known, _)| !Arc::ptr_eq(known, &stored));
        Arc::clone(&view.get_or_insert_with(|| (Arc::clone(&stored), Arc::new(owner.view(&stored)))).1)
    }

    /// Changes the index, first on disk and then in memory.
    pub(crate) fn change<T>(&self, work: impl FnOnce(&mut Index) -> Result<T>) -> Result<T> {
        let _turn = lock(&self.changing);
        let current = self.stored_index();
        let seen = self.index();
        let mut next = Index::clone(&seen);
        let out = work(&mut next)?;
        if let Some(owner) = &self.owner {
            next = owner.merge(&current, &seen, next);
        }
        next.drop_outdated_hiding();
        next.unsynced = self.unsynced();
        next.unpublished.retain(|full| next.digests.contains_key(full));
        next.variants.retain(|full, _| !full.contains('@') || next.digests.contains_key(full));
        if next != *current {
            next.save(&self.index_file)?;
            let before = Arc::clone(&self.held.borrow());
            // The size of an image never changes, and this runs after each change of the index.
            let known = |id: &str| before.iter().find(|image| image.id == id && image.size > 0).map(|image| image.size);
            let size = |id: &str, image: &_| known(id).unwrap_or_else(|| files_of(image, &self.layers));
            let held = next.held(size, |name| next.platforms(name, &self.blobs));
            *lock(&self.index) = Arc::new(next);
            self.held.send_if_modified(|known| {
                let is_new = **known != held;
                if is_new {
                    *known = Arc::new(held);
                }
                is_new
            });
            self.sync_later();
        }
        Ok(out)
    }

    /// Returns the images that no registry has, and their later changes.
    #[must_use]
    pub fn held(&self) -> watch::Receiver<Arc<Vec<HeldImage>>> {
        self.held.subscribe()
    }

    /// Returns the number of images.
    #[must_use]
    pub fn count(&self) -> usize {
        self.index().images.len()
    }

    /// Returns the size of each layer's files in bytes, by digest.
    #[must_use]
    pub fn layer_sizes(&self) -> BTreeMap<String, u64> {
        self.index().layers().into_iter().map(|diff_id| (diff_id.to_owned(), self.layers.size(diff_id))).collect()
    }

    /// Returns all images.
    #[must_use]
    pub fn list(&self) -> Vec<ImageInfo> {
        let index = self.index();
        index.images.keys().filter(|id| !index.is_sent(id)).filter_map(|id| self.info(id).ok()).collect()
    }

    /// Finds an image by name, ID or ID prefix.
    ///
    /// # Errors
    /// No image or several images match, or the name is malformed.
    pub fn get(&self, text: &str) -> Result<ImageInfo> {
        let id = self.index().find(text)?;
        self.info(&id)
    }

    /// Like [`ImageStore::get`], for an image that must be for a platform. Finds images that were pulled for several platforms.
    ///
    /// # Errors
    /// As for [`ImageStore::get`], or all images with this name are for other platforms.
    pub fn get_for(&self, text: &str, platform: &Platform) -> Result<ImageInfo> {
        let index = self.index();
        let variants = Reference::parse(text).ok().and_then(|name| index.variants.get(&full_tag(&name.with_default_tag())));
        let found = index.find(text);
        let candidates = found.iter().chain(variants.into_iter().flat_map(BTreeMap::keys));
        let fits = |id: &&String| self.config(id).is_ok_and(|config| platform.accepts(&config.platform()));
        if let Some(id) = candidates.into_iter().find(fits) {
            return self.info(id);
        }
        let other = self.config(&found?)?.platform().to_string();
        Err(ImageError::OtherPlatform { name: text.to_owned(), found: other, requested: platform.to_string() })
    }

    fn info(&self, id: &str) -> Result<ImageInfo> {
        let config = self.config(id)?;
        let (repo_tags, repo_digests) = self.index().names(id);
        let size = config.rootfs.diff_ids.iter().map(|diff_id| self.layers.size(diff_id)).sum();
        let index = self.index();
        let manifest = index.images.get(id).map(|image| {
            let blobs = image.layers.iter().map(|layer| layer.blob.as_str()).chain([id, image.manifest.as_str()]);
            ManifestInfo {
                digest: image.manifest.clone(),
                media_type: image.media_type.clone(),
                size: self.blobs.size(&image.manifest),
                content: blobs.collect::<BTreeSet<_>>().into_iter().map(|digest| self.blobs.size(digest)).sum(),
            }
        });
        let manifest = manifest.unwrap_or_default();
        let tagged = index.tagged_at.get(id).copied().unwrap_or_else(|| self.blobs.modified(id));
        let mut info = ImageInfo { id: id.to_owned(), repo_tags, repo_digests, size, manifest, tagged, ..config.info() };
        if !self.index().images.contains_key(&info.parent) {
            info.parent.clear();
        }
        Ok(info)
    }

    pub(crate) fn config(&self, id: &str) -> Result<ImageConfig> {
        let bytes = self.blobs.read(id)?;
        serde_json::from_slice(&bytes).map_err(|e| ImageError::invalid(format!("configuration of image {id}"), e))
    }

    pub(crate) fn image(&self, text: &str) -> Result<(String, StoredImage)> {
        let index = self.index();
        let id = index.find(text)?;
        let image = index.images.get(&id).cloned().ok_or_else(|| ImageError::NoSuchImage(text.to_owned()))?;
        Ok((id, image))
    }

    /// True if this host can run an image.
    pub(crate) fn is_native(&self, id: &str) -> bool {
        self.config(id).is_ok_and(|config| is_native(&config.platform()))
    }

    /// Returns how well this host can run an image. Less is better.
    pub(crate) fn rank(&self, id: &str) -> usize {
        self.config(id).ok().and_then(|config| rank(&config.platform())).unwrap_or(usize::MAX)
    }

    /// Returns the tags of a repository on this host, as full names.
    ///
    /// # Errors
    /// The name is malformed, or the repository has no tag.
    pub fn local_tags(&self, repository: &str) -> Result<Vec<String>> {
        let name = Reference::parse(repository)?;
        let prefix = format!("{}:", name.name());
        let index = self.index();
        let of = |full: &&String| full.strip_prefix(&prefix).is_some_and(|tag| !tag.contains('/'));
        let tags: Vec<String> = index.tags.keys().filter(of).map(|full| familiar_full(full)).collect();
        if tags.is_empty() { Err(ImageError::NotLocal(name.familiar_name())) } else { Ok(tags) }
    }

    /// Returns the unpacked layers of an image, top first, for overlay's `lowerdir`. A layer that occurs twice is
    /// listed only at its upper position: overlayfs rejects duplicates, and the upper one hides the lower one.
    ///
    /// # Errors
    /// No image matches, or a layer is missing.
    pub fn mount_plan(self: &Arc<Self>, text: &str) -> Result<Vec<PathBuf>> {
        let (_, image) = self.image(text)?;
        let mut out = Vec::new();
        for layer in image.layers.iter().rev() {
            let path = self.layers.path(&layer.diff_id)?;
            if !path.exists() {
                // The directory is missing, but the blob still exists: unpack it again.
                self.layers.add(&self.blobs, &layer.blob, Some(&layer.diff_id), &self.lease())?;
            }
            if !out.contains(&path) {
                out.push(path);
            }
        }
        if out.is_empty() {
            out.push(self.layers.empty());
        }
        Ok(out)
    }

    /// Adds a name to an image.
    ///
    /// # Errors
    /// No image matches, or the name is malformed or contains a digest.
    pub fn tag(&self, source: &str, target: &str) -> Result<()> {
        let target = tag_of(target)?;
        self.change(|index| {
            let id = index.find(source)?;
            // A name stands for all of its platforms.
            let source = Reference::parse(source).map(|source| full_tag(&source.with_default_tag())).unwrap_or_default();
            let variants = index.variants.get(&source).filter(|_| index.tags.get(&source) == Some(&id)).cloned();
            index.tag(&target, &id, None);
            index.tagged_at.insert(id, clock::now());
            index.variants.extend(variants.map(|variants| (full_tag(&target), variants)));
            Ok(())
        })
    }

    /// Records that an image came from an archive. The marks of other owners than the administrator are not stored.
    pub(crate) fn note_loaded(&self, id: &str) -> Result<()> {
        self.change(|index| {
            index.loaded.insert(id.to_owned());
            Ok(())
        })
    }

    /// Adds a complete image and its names to the index. `pulled` is the digest of the index or manifest from which it was
    /// pulled.
    pub(crate) fn adopt(
        &self,
        manifest: &ImageManifest,
        manifest_digest: &str,
        media_type: &str,
        names: &[Reference],
        pulled: Option<&str>,
    ) -> Result<String> {
        let id = manifest.config.digest.clone();
        let config = self.config(&id)?;
        let pairs = manifest.layers.iter().zip(&config.rootfs.diff_ids);
        let layers = pairs.map(|(l, d)| LayerDigests { blob: l.digest.clone(), diff_id: d.clone() }).collect();
        let mut image =
            StoredImage { manifest: manifest_digest.to_owned(), media_type: media_type.to_owned(), layers, index: None };
        self.change(|index| {
            let known = index.images.get(&id).and_then(|known| known.index.clone());
            image.index = match pulled.filter(|top| *top != manifest_digest) {
                Some(top) if known.as_ref().is_none_or(|known| known.digest != top) => Some(StoredIndex::new(top)),
                _ => known,
            };
            // A pulled manifest replaces one that was created for an archive. The reverse happens only if blobs are missing.
            if pulled.is_some() || index.images.get(&id).is_none_or(|known| !self.has_blobs(&id, known)) {
                index.images.insert(id.clone(), image);
            }
            for name in names {
                if name.tag.is_some() {
                    index.tag(name, &id, pulled);
                    index.tagged_at.insert(id.clone(), clock::now());
                }
                if let Some(digest) = pulled {
                    index.publish(format!("{}@{digest}", name.name()), id.clone());
                }
            }
            Ok(id.clone())
        })
    }

    /// True if a digest reference belongs to a complete image for this platform, or to one that this host would choose.
    pub(crate) fn has_digest(&self, name: &Reference, digest: &str, platform: Option<&Platform>) -> bool {
        let index = self.index();
        let Some(id) = index.digests.get(&format!("{}@{digest}", name.name())) else { return false };
        if index.images.get(id).is_some_and(|image| !self.has_blobs(id, image)) {
            return false;
        }
        let found = self.config(id).map(|config| config.platform()).unwrap_or_default();
        match platform {
            Some(requested) => requested.accepts(&found),
            None if is_native(&found) => {
                !self.platforms_in(digest).iter().filter_map(rank).any(|other| Some(other) < rank(&found))
            }
            // Without an index, there is no choice.
            None => index.images.get(id).is_some_and(|image| image.manifest == digest),
        }
    }

    /// Gives an image a name under which only [`ImageStore::get_for`] finds it. An older image for the same platform loses the
    /// name. `pulled` is the digest of the index or manifest from which the image was pulled.
    pub(crate) fn name_variant(&self, id: &str, name: &Reference, pulled: &str) -> Result<()> {
        let platform = self.config(id)?.platform();
        self.change(|index| {
            let variants = index.variants.entry(full_tag(name)).or_default();
            variants.retain(|other, _| self.config(other).is_ok_and(|config| config.platform() != platform));
            variants.insert(id.to_owned(), pulled.to_owned());
            Ok(())
        })
    }

    /// Names the image to which a digest reference belongs, and returns its ID.
    pub(crate) fn name_known(&self, name: &Reference, digest: &str) -> Result<String> {
        self.change(|index| {
            let full = format!("{}@{digest}", name.name());
            let id = index.digests.get(&full).cloned().ok_or_else(|| ImageError::NoSuchImage(name.to_string()))?;
            // The registry has just confirmed it.
            index.unpublished.remove(&full);
            if name.tag.is_some() {
                index.tag(name, &id, Some(digest));
            }
            Ok(id)
        })
    }
}
