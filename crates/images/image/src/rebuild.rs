//! Restores the index of the images after its file was damaged: from a copy of the file, and from the manifests in
//! the store.
//!
//! Without this, the daemon could not start, and all containers would stay unmanaged.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs;

use crate::config::{Document, ImageConfig, ImageManifest, OCI_MANIFEST};
use crate::error::{ImageError, Result};
use crate::index::{Index, LayerDigests, StoredImage};
use crate::store::ImageStore;

/// Max size of a manifest in bytes, as for those from registries.
const MAX_MANIFEST: u64 = 8 << 20;

impl ImageStore {
    /// Replaces a damaged index. Images that the copy does not list have no names afterwards.
    ///
    /// # Errors
    /// The directories of the store cannot be read, or the new index cannot be written.
    pub(crate) fn rebuild_index(&self) -> Result<()> {
        let file = &self.index_file;
        let damaged = file.with_extension("damaged");
        // Otherwise, the next change would replace the previous version by the damaged one.
        if file.exists() {
            fs::rename(file, &damaged).map_err(|e| ImageError::io("rename", file.display(), e))?;
        }
        let mut known = Index::load_copy(file).unwrap_or_default();
        let has = |digest: &str| self.blobs.has(digest);
        let is_whole = |(id, image): (&String, &StoredImage)| {
            has(id) && has(&image.manifest) && image.layers.iter().all(|layer| has(&layer.blob))
        };
        let gone: Vec<String> = known.images.iter().filter(|entry| !is_whole(*entry)).map(|(id, _)| id.clone()).collect();
        gone.iter().for_each(|id| known.forget(id, &|other| self.is_native(other)));
        let mut nameless = 0;
        for (id, image) in self.manifests()? {
            if let Entry::Vacant(entry) = known.images.entry(id) {
                entry.insert(image);
                nameless += 1;
            }
        }
        tracing::error!(
            images = known.images.len(),
            nameless,
            file = %file.display(),
            "the list of images was damaged and has been restored; 'docker image ls' shows images without a name, which \
             'docker tag' can name again"
        );
        self.change(|index| {
            *index = known;
            Ok(())
        })
    }

    /// Logs the images whose configuration, manifest or archives are missing or have another size, and deletes such files, so that a pull
    /// replaces them. Reading all layers would delay the start by minutes.
    pub(crate) fn check_blobs(&self) {
        let index = self.index();
        for (id, image) in &index.images {
            let manifest =
                self.blobs.read(&image.manifest).ok().and_then(|bytes| serde_json::from_slice::<ImageManifest>(&bytes).ok());
            let layers = manifest.iter().flat_map(|manifest| &manifest.layers);
            let odd = layers.filter(|layer| self.blobs.size(&layer.digest) != layer.size).map(|layer| &layer.digest);
            // Without the manifest, the sizes of the layers are unknown.
            let unknown = if manifest.is_none() { image.layers.as_slice() } else { &[] };
            let odd = odd.chain(unknown.iter().map(|layer| &layer.blob));
            for digest in odd.chain([id, &image.manifest]).filter(|digest| !self.blobs.is_intact(digest)) {
                let Ok(file) = self.blobs.path(digest) else { continue };
                let names = index.names(id).0.join(" ");
                tracing::error!(%id, names, file = %file.display(), "a file of the image is damaged or missing: pull, load or build the image again");
                // An error of reading may pass, and this may be the only copy.
                if self.blobs.matches(digest) == Some(false)
                    && let Err(error) = fs::remove_file(&file)
                {
                    tracing::error!(file = %file.display(), %error, "a damaged file was not removed: remove it first");
                }
            }
        }
    }

    /// Returns the images whose manifests and layers are in the store, by ID.
    fn manifests(&self) -> Result<BTreeMap<String, StoredImage>> {
        let small = self.blobs.list()?.into_iter().filter(|digest| self.blobs.size(digest) <= MAX_MANIFEST);
        Ok(small.filter_map(|digest| self.described_by(digest)).collect())
    }

    /// Returns the image that a blob describes if it is a manifest and the store has the image.
    fn described_by(&self, digest: String) -> Option<(String, StoredImage)> {
        let Document::Manifest(manifest) = serde_json::from_slice(&self.blobs.read(&digest).ok()?).ok()? else { return None };
        let config: ImageConfig = self.config(&manifest.config.digest).ok()?;
        let diff_ids = config.rootfs.diff_ids;
        if diff_ids.len() != manifest.layers.len() || !manifest.layers.iter().all(|layer| self.blobs.has(&layer.digest)) {
            return None;
        }
        let layers =
            manifest.layers.into_iter().zip(diff_ids).map(|(layer, diff_id)| LayerDigests { blob: layer.digest, diff_id });
        let media_type = Some(manifest.media_type).filter(|text| !text.is_empty()).unwrap_or_else(|| OCI_MANIFEST.to_owned());
        Some((manifest.config.digest, StoredImage { manifest: digest, media_type, layers: layers.collect(), index: None }))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::registry::RegistryOptions;

    #[test]
    fn damaged_index_is_restored() {
        let dir = tempfile::tempdir().expect("a directory");
        let open = || ImageStore::open(dir.path(), RegistryOptions::default()).expect("opened");
        let file = dir.path().join("image/images.json");
        let store = open();
        let make = |label: &str| {
            let config = json!({"architecture": "amd64", "os": "linux", "config": {"Labels": {"a": label}}}).to_string();
            store.assemble(config.as_bytes(), &[], &[format!("{label}:1")]).expect("made")
        };
        let (first, second) = (make("first"), make("second"));
        drop(store);
        for has_previous in [true, false] {
            let bytes = fs::read(&file).expect("there");
            fs::write(&file, &bytes[..bytes.len() / 2]).expect("cut");
            if !has_previous {
                fs::remove_file(file.with_extension("old")).expect("removed");
            }
            fs::remove_file(file.with_extension("copy")).expect("removed");
            let store = open();
            assert_eq!(store.get("first:1").is_ok(), has_previous);
            assert_eq!(store.list().iter().filter(|image| [&first, &second].contains(&&image.id)).count(), 2);
            store.tag(&second, "again:1").expect("tagged");
        }
        assert_eq!(open().get("again:1").expect("there").id, second);
    }
}
