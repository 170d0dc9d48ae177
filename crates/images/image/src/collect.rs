//! Deletes blobs and layers that nothing uses any more.
//!
//! Content is in use if an image, a cached result or a [`Lease`] refers to it. An operation leases content before it looks
//! for it or adds it. What it has found or added then stays until an image refers to it.
//!
//! Content disappears by a rename into the directory of temporary files, which is emptied at each start. A killed daemon
//! therefore never leaves a part of a layer under the layer's name.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use skep_types::sync::lock;

use crate::error::Result;
use crate::files::{remove, take_out};
use crate::index::StoredImage;
use crate::indexes::StoredIndex;
use crate::store::ImageStore;

/// Number of leases by digest.
pub(crate) type Leases = Mutex<BTreeMap<String, usize>>;

/// Keeps blobs and layers from being deleted.
#[derive(Debug)]
pub(crate) struct Lease {
    store: Arc<ImageStore>,
    held: Mutex<BTreeSet<String>>,
}

impl Lease {
    /// Holds the blob and the layer with this digest, whether or not they exist yet.
    pub(crate) fn hold(&self, digest: &str) {
        let mut held = lock(&self.held);
        if held.insert(digest.to_owned()) {
            *lock(&self.store.leases).entry(digest.to_owned()).or_default() += 1;
        }
    }

    pub(crate) fn store(&self) -> &Arc<ImageStore> {
        &self.store
    }

    /// Records that a blob or layer got its final name, so that it is written to disk.
    pub(crate) fn written(&self, digest: &str) {
        lock(&self.store.fresh).insert(digest.to_owned());
    }

    /// Holds the whole content of an image.
    pub(crate) fn hold_image(&self, id: &str, image: &StoredImage) {
        let layers = image.layers.iter().flat_map(|layer| [&layer.blob, &layer.diff_id]);
        layers.map(String::as_str).chain([id, image.manifest.as_str()]).for_each(|digest| self.hold(digest));
        image.index.iter().flat_map(StoredIndex::blobs).for_each(|digest| self.hold(digest));
    }

    /// Ends the lease and deletes what nothing uses any more. Returns when the files are deleted.
    pub(crate) fn end(self) {
        delete(&self.release());
    }

    /// Like [`Lease::end`], for a lease that threads may still use. In that case, the last of them ends it.
    pub(crate) fn end_shared(lease: Arc<Self>) {
        Arc::into_inner(lease).into_iter().for_each(Self::end);
    }

    /// Like [`Lease::end_shared`], without blocking.
    pub(crate) async fn end_soon(lease: Arc<Self>) {
        // If the thread panics, the next start deletes the files.
        let _ = tokio::task::spawn_blocking(move || Self::end_shared(lease)).await;
    }

    /// Returns the files that have to be deleted.
    fn release(&self) -> Vec<PathBuf> {
        let held = std::mem::take(&mut *lock(&self.held));
        {
            let mut leases = lock(&self.store.leases);
            for digest in &held {
                match leases.get_mut(digest) {
                    Some(count) if *count > 1 => *count -= 1,
                    _ => {
                        leases.remove(digest);
                    }
                }
            }
        }
        self.store.retire(&held).1
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let files = self.release();
        if files.is_empty() {
            return;
        }
        // A layer can have many files, and this thread may have to serve requests.
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(move || delete(&files))),
            Err(_) => delete(&files),
        }
    }
}

/// Deletes files and directories.
fn delete(files: &[PathBuf]) {
    for path in files {
        if let Err(error) = remove(path) {
            tracing::warn!(path = %path.display(), %error, "unused image data was not deleted; the next start deletes it");
        }
    }
}

impl ImageStore {
    /// Starts an operation that uses content to which no image may refer.
    pub(crate) fn lease(self: &Arc<Self>) -> Lease {
        Lease { store: Arc::clone(self), held: Mutex::default() }
    }

    /// Finds an image and leases all of its content.
    ///
    /// # Errors
    /// No image matches.
    pub(crate) fn lease_image(self: &Arc<Self>, text: &str) -> Result<(Lease, String, StoredImage)> {
        let (lease, (id, image)) = (self.lease(), self.image(text)?);
        lease.hold_image(&id, &image);
        // An image that was removed in the meantime may have lost its content.
        self.image(&id)?;
        Ok((lease, id, image))
    }

    /// Deletes everything that nothing uses, and returns the digests of the deleted layers.
    ///
    /// # Errors
    /// The store's directories cannot be read.
    pub(crate) fn collect(&self) -> Result<Vec<String>> {
        let all = self.blobs.list()?.into_iter().chain(self.layers.list()?).collect();
        let (mut layers, files) = self.retire(&all);
        delete(&files);
        layers.sort();
        Ok(layers)
    }

    /// Deletes those of the given blobs and layers that nothing uses.
    pub(crate) fn discard(&self, digests: &BTreeSet<String>) {
        delete(&self.retire(digests).1);
    }

    /// Takes unused content out of the store. Returns the digests of the layers among it, and the files to delete.
    pub(crate) fn retire(&self, candidates: &BTreeSet<String>) -> (Vec<String>, Vec<PathBuf>) {
        let (mut layers, mut files) = (Vec::new(), Vec::new());
        if candidates.is_empty() {
            return (layers, files);
        }
        // New leases wait until everything is renamed. They then see what is left.
        let leases = lock(&self.leases);
        let (index, (cached_blobs, cached_layers)) = (self.stored_index(), self.cache.content());
        let (blobs, unpacked) = (index.blobs(), index.layers());
        for digest in candidates.iter().filter(|digest| !leases.contains_key(*digest)) {
            if !blobs.contains(digest.as_str()) && !cached_blobs.contains(digest) {
                files.extend(self.blobs.path(digest).ok().and_then(|path| take_out(&path, self.blobs.scratch())));
            }
            if !unpacked.contains(digest.as_str()) && !cached_layers.contains(digest) {
                let taken = self.layers.home(digest).ok().and_then(|path| take_out(&path, self.blobs.scratch()));
                layers.extend(taken.is_some().then(|| digest.clone()));
                files.extend(taken);
            }
        }
        (layers, files)
    }
}
