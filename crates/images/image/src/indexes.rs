//! Indexes: the documents that list the images of a name for several platforms. A registry knows such a name by the digest of its index.
//!
//! Each image only notes its index. Whether the store has all of its content is found out when it is needed, so no removal or
//! replacement of an image has to know about indexes.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use skep_dockerfile::Platform;
use skep_types::clock;
use skep_types::reference::Reference;

use crate::archive::descriptor;
use crate::config::{Descriptor, Index, OCI_INDEX};
use crate::error::{ImageError, Result};
use crate::index::{StoredImage, full_tag};
use crate::store::ImageStore;

/// The index of an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredIndex {
    pub(crate) digest: String,
    /// The blobs of its attestations, with their manifests.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) attached: BTreeSet<String>,
}

impl StoredIndex {
    pub(crate) fn new(digest: &str) -> Self {
        Self { digest: digest.to_owned(), attached: BTreeSet::new() }
    }

    pub(crate) fn blobs(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.digest).chain(&self.attached).map(String::as_str)
    }
}

impl ImageStore {
    /// Returns the index that lists exactly these images, if the store has everything that it refers to.
    pub(crate) fn whole_index<'a>(&self, images: &'a [(String, StoredImage)]) -> Option<(Descriptor, &'a StoredIndex)> {
        let own: BTreeSet<&String> = images.iter().map(|(_, image)| &image.manifest).collect();
        images.iter().filter_map(|(_, image)| image.index.as_ref()).find_map(|stored| {
            let bytes = self.blobs.read(&stored.digest).ok()?;
            let index: Index = serde_json::from_slice(&bytes).ok()?;
            let listed = index.manifests.iter().map(|entry| &entry.digest).filter(|digest| !stored.attached.contains(*digest));
            let is_whole = listed.collect::<BTreeSet<_>>() == own && stored.blobs().all(|digest| self.blobs.has(digest));
            let media_type = if index.media_type.is_empty() { OCI_INDEX } else { &index.media_type };
            is_whole.then(|| (descriptor(media_type, stored.digest.clone(), bytes.len() as u64), stored))
        })
    }

    /// Returns the platforms of the images in an index. Empty if the store has no index with this digest.
    pub(crate) fn platforms_in(&self, digest: &str) -> Vec<Platform> {
        let index = self.blobs.read(digest).ok().and_then(|bytes| serde_json::from_slice::<Index>(&bytes).ok());
        let entries = index.into_iter().flat_map(|index| index.manifests);
        entries.filter(|entry| !entry.is_attestation()).filter_map(|entry| entry.platform).collect()
    }

    /// True if an image was pulled from an index that also lists other platforms.
    pub(crate) fn has_siblings(&self, id: &str) -> bool {
        let index = self.index();
        let mut digests = index.digests.iter().filter(|(_, other)| *other == id).filter_map(|(full, _)| full.split_once('@'));
        digests.any(|(_, digest)| self.platforms_in(digest).len() > 1)
    }

    /// Returns a new index of images.
    pub(crate) fn new_index(&self, images: &[(String, StoredImage)]) -> Result<Vec<u8>> {
        let mut manifests = Vec::new();
        for (id, image) in images {
            let entry = descriptor(&image.media_type, image.manifest.clone(), self.blobs.size(&image.manifest));
            manifests.push(Descriptor { platform: Some(self.config(id)?.platform()), ..entry });
        }
        let index = Index { schema_version: 2, media_type: OCI_INDEX.to_owned(), manifests };
        serde_json::to_vec(&index).map_err(|e| ImageError::invalid("index", e))
    }

    /// Stores the images of the index `top` in one change, each with all names. The names select the first image.
    pub(crate) fn keep_images(&self, images: &[(String, StoredImage)], top: &str, names: &[Reference]) -> Result<()> {
        let [(first, _), others @ ..] = images else { return Ok(()) };
        self.change(|index| {
            // The index needs these manifests, also for images that the store has with others.
            index.images.extend(images.iter().cloned());
            for name in names.iter().filter(|name| name.tag.is_some()) {
                index.tag(name, first, None);
                if !others.is_empty() {
                    index.variants.insert(full_tag(name), others.iter().map(|(id, _)| (id.clone(), top.to_owned())).collect());
                }
                index.tagged_at.extend(images.iter().map(|(id, _)| (id.clone(), clock::now())));
            }
            Ok(())
        })
    }

    /// Records the index of images.
    pub(crate) fn note_index(&self, ids: &[String], stored: &StoredIndex) -> Result<()> {
        self.change(|index| {
            let images = index.images.iter_mut().filter(|(id, _)| ids.contains(id));
            images.for_each(|(_, image)| image.index = Some(stored.clone()));
            Ok(())
        })
    }
}
