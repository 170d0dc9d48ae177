//! Writes new content to disk in the background.
//!
//! An operation ends when its content is complete, not when the disk has it: that could take many seconds if other programs
//! also write. Until then, the index lists the content as unsynced, together with the ID of the running kernel. If the host
//! loses power in between, the next kernel has another ID. The store then checks these blobs, and unpacks these layers again.
//! An image that is incomplete is removed.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::Builder;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use skep_types::sync::lock;

use crate::error::Result;
use crate::files::remove;
use crate::index::{LayerDigests, StoredImage};
use crate::store::ImageStore;

/// Delay before new content is written to disk. The kernel itself writes most of it within 30 seconds, without slowing other
/// programs down. Content that is deleted before is never written.
const DELAY: Duration = Duration::from_secs(60);

/// Content that may not be on disk yet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Unsynced {
    /// ID of the kernel that has the content in memory.
    pub(crate) boot: String,
    /// Digests of blobs and layers.
    pub(crate) digests: BTreeSet<String>,
}

impl Unsynced {
    pub(crate) fn is_empty(&self) -> bool {
        self.digests.is_empty()
    }
}

/// Returns an ID that changes whenever the host starts.
pub(crate) fn boot() -> String {
    // Without /proc, content is never checked, as in Docker.
    skep_types::clock::boot_id().unwrap_or_default()
}

/// Writes all data of a file system to disk.
fn sync(dir: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(File::open(dir)?)?)
}

impl ImageStore {
    /// Returns the content that may not be on disk yet.
    pub(crate) fn unsynced(&self) -> Unsynced {
        let digests = lock(&self.fresh).clone();
        let boot = if digests.is_empty() { String::new() } else { self.boot.clone() };
        Unsynced { boot, digests }
    }

    /// Starts a thread that writes new content to disk, unless one is running.
    pub(crate) fn sync_later(&self) {
        if lock(&self.fresh).is_empty() || self.syncing.swap(true, Ordering::AcqRel) {
            return;
        }
        let (store, root) = (self.me.clone(), self.root.clone());
        let work = move || {
            loop {
                std::thread::sleep(DELAY);
                let Some(written) = store.upgrade().map(|store| lock(&store.fresh).clone()) else { return };
                let synced = sync(&root);
                // A store that was closed in the meantime leaves the rest to the next start.
                let Some(store) = store.upgrade() else { return };
                match synced {
                    Ok(()) => store.synced(&written),
                    Err(error) => tracing::warn!(%error, "new image data was not written to disk"),
                }
                store.syncing.store(false, Ordering::Release);
                // Content that has arrived in the meantime has not started another thread.
                if lock(&store.fresh).is_subset(&written) || store.syncing.swap(true, Ordering::AcqRel) {
                    return;
                }
            }
        };
        if let Err(error) = Builder::new().name("image-sync".to_owned()).spawn(work) {
            self.syncing.store(false, Ordering::Release);
            tracing::warn!(%error, "new image data is written to disk later");
        }
    }

    /// Records that content is on disk.
    fn synced(&self, written: &BTreeSet<String>) {
        lock(&self.fresh).retain(|digest| !written.contains(digest));
        let recorded = self.cache.synced(written).and_then(|()| self.change(|_| Ok(())));
        if let Err(error) = recorded {
            tracing::warn!(error = %error.chain(), "the state of new image data was not recorded");
        }
    }

    /// Checks content that was not on disk yet when the last daemon ended.
    pub(crate) fn recover(self: &Arc<Self>) -> Result<()> {
        let index = self.index();
        let Unsynced { boot, digests } = &index.unsynced;
        if digests.is_empty() {
            return Ok(());
        }
        if *boot == self.boot {
            // The kernel still has everything.
            lock(&self.fresh).extend(digests.iter().cloned());
            self.sync_later();
            return Ok(());
        }
        for digest in digests {
            if !self.blobs.is_intact(digest) {
                let _ = self.blobs.path(digest).map(|path| remove(&path));
            }
            // The files of a layer cannot be checked.
            let _ = self.layers.home(digest).map(|path| remove(&path));
        }
        let lease = self.lease();
        let has = |digest: &str| self.blobs.has(digest);
        // Does nothing for layers whose directories are there.
        let unpack = |layer: &LayerDigests| {
            has(&layer.blob) && self.layers.add(&self.blobs, &layer.blob, Some(&layer.diff_id), &lease).is_ok()
        };
        let is_whole = |id: &str, image: &StoredImage| has(id) && has(&image.manifest) && image.layers.iter().all(unpack);
        let is_lost = |id: &str, image: &StoredImage| {
            let layers = image.layers.iter().flat_map(|layer| [&layer.blob, &layer.diff_id]);
            let mut all = layers.map(String::as_str).chain([id, image.manifest.as_str()]);
            all.any(|digest| digests.contains(digest)) && !is_whole(id, image)
        };
        let damaged: Vec<&String> = index.images.iter().filter(|(id, image)| is_lost(id, image)).map(|(id, _)| id).collect();
        for id in &damaged {
            let names = index.names(id).0.join(" ");
            tracing::warn!(%id, names, "the image was not on disk yet when the host went down; pull, load or build it again");
        }
        // Containers may need them. Without its blob, a layer is lost.
        for layer in index.removed.values().flat_map(|image| &image.layers) {
            unpack(layer);
        }
        self.cache.retain(&|blob, diff_id| self.blobs.has(blob) && self.layers.has(diff_id))?;
        let recorded = self.change(|index| {
            damaged.iter().for_each(|id| index.forget(id, &|other| self.is_native(other)));
            Ok(())
        });
        lease.end();
        recorded
    }
}
