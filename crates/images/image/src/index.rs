//! Index of the images and their names: one JSON file that is replaced atomically.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use skep_archive::record;

use crate::durable::Unsynced;
use crate::error::{ImageError, Result};
use crate::files::{rename, write_record};
use crate::indexes::StoredIndex;
use skep_types::Time;
use skep_types::reference::{Reference, familiar, valid_digest};

/// Layer of an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LayerDigests {
    /// Digest of the blob as registries store it.
    pub(crate) blob: String,
    /// Digest of the uncompressed archive.
    pub(crate) diff_id: String,
}

/// An image; its ID is the digest of its configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredImage {
    /// Digest of the manifest, which came from a registry or was created for a loaded archive.
    pub(crate) manifest: String,
    /// Media type of the manifest.
    pub(crate) media_type: String,
    /// Layers, bottom first.
    pub(crate) layers: Vec<LayerDigests>,
    /// The index with which the image arrived last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) index: Option<StoredIndex>,
}

/// All images and their names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Index {
    /// Images by ID.
    pub(crate) images: BTreeMap<String, StoredImage>,
    /// Image IDs by full tag (`registry/repository:tag`).
    pub(crate) tags: BTreeMap<String, String>,
    /// Image IDs by full digest reference (`registry/repository@sha256:…`).
    pub(crate) digests: BTreeMap<String, String>,
    /// Digest references in `digests` that no registry has, as far as this host knows.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) unpublished: BTreeSet<String>,
    /// Images that were fetched from other nodes, by ID, with the time at which a task or a copy last needed them. They are removed when
    /// nothing needs them any more.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) fetched: BTreeMap<String, Time>,
    /// IDs of the builds that `skep up` has deployed. They are removed when they have neither a tag nor a version of a stack.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) deployed: BTreeSet<String>,
    /// IDs of the images that the administrator has loaded or imported from archives, except for sent files.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) loaded: BTreeSet<String>,
    /// Images with the same names for other platforms: by full tag, the ID of the image and the digest of the index from which
    /// it was pulled.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) variants: BTreeMap<String, BTreeMap<String, String>>,
    /// Images that were removed while containers use their layers, by ID.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) removed: BTreeMap<String, StoredImage>,
    /// Time at which each image last got a name, by ID.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) tagged_at: BTreeMap<String, Time>,
    /// Names of the administrator that another owner has removed from its view: the ID of the image, by the name with the owner's prefix.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) hidden: BTreeMap<String, String>,
    /// Content that may be lost if the host loses power.
    #[serde(default, skip_serializing_if = "Unsynced::is_empty")]
    pub(crate) unsynced: Unsynced,
}

/// True for images that a name selects first: those that this host can run.
pub(crate) type Prefer<'a> = &'a dyn Fn(&str) -> bool;

/// Returns the image that gets a name when another one loses it.
fn heir<'a>(mut ids: impl Iterator<Item = &'a String> + Clone, prefer: Prefer<'_>) -> Option<String> {
    ids.clone().find(|id| prefer(id)).or_else(|| ids.next()).cloned()
}

/// Returns the paths of the index's copy, and of its previous version. Only the latter is certain to be on disk after a power failure.
fn copies(path: &Path) -> [PathBuf; 2] {
    [record::copy_of(path), path.with_extension("old")]
}

impl Index {
    /// Reads the index. Returns `None` if the file is damaged, or if only its copies are left.
    pub(crate) fn load(path: &Path) -> Result<Option<Self>> {
        match fs::read(path) {
            Ok(bytes) => Ok(serde_json::from_slice(&bytes).ok().inspect(|_| record::refresh_copy(path, &bytes))),
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                Ok((!copies(path).iter().any(|copy| copy.exists())).then(Self::default))
            }
            Err(e) => Err(ImageError::io("read", path.display(), e)),
        }
    }

    /// Returns the latest intact copy of the index.
    pub(crate) fn load_copy(path: &Path) -> Option<Self> {
        copies(path).iter().find_map(|copy| serde_json::from_slice(&fs::read(copy).ok()?).ok())
    }

    /// Writes the index and its copy, and keeps the previous version.
    pub(crate) fn save(&self, path: &Path) -> Result<()> {
        let (tmp, [_, old]) = (path.with_extension("tmp"), copies(path));
        let replace = |bytes: &[u8]| -> io::Result<()> {
            let mut file = File::create(&tmp)?;
            file.write_all(bytes)?;
            file.sync_all()?;
            // Both can fail because the file does not exist yet. Without the copy, only names would be lost.
            let _ = fs::remove_file(&old);
            let _ = fs::hard_link(path, &old);
            rename(&tmp, path)?;
            // Without this sync, a crash could bring the old file back.
            path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
        };
        write_record(path, self, replace)
    }

    /// Finds an image by name, full ID or unique ID prefix and returns its ID.
    pub(crate) fn find(&self, text: &str) -> Result<String> {
        let unknown = |shown: String| ImageError::NoSuchImage(shown);
        if self.images.contains_key(text) {
            return Ok(text.to_owned());
        }
        // After a push, buildx reports the digest of the manifest as the ID.
        if valid_digest(text)
            && let Some(id) = self.with_digest(text).filter(|id| !self.is_sent(id))
        {
            return Ok(id.clone());
        }
        let hex = text.strip_prefix("sha256:").unwrap_or(text);
        let parsed = Reference::parse(text);
        if let Ok(name) = &parsed {
            let name = name.clone().with_default_tag();
            if let Some(id) = self.named(&name).or_else(|| self.loaded(&name)).filter(|id| !self.is_sent(id)) {
                return Ok(id.clone());
            }
        }
        if !hex.is_empty() && hex.bytes().all(|b| b.is_ascii_hexdigit()) {
            let prefix = format!("sha256:{hex}");
            let mut fits = self.images.keys().filter(|id| id.starts_with(&prefix) && !self.is_sent(id));
            match (fits.next(), fits.next()) {
                (Some(id), None) => return Ok(id.clone()),
                (Some(_), Some(_)) => return Err(unknown(format!("{text} (ambiguous)"))),
                _ => {}
            }
            if text.len() >= 64 {
                return Err(unknown(text.to_owned()));
            }
        }
        Err(unknown(parsed?.with_default_tag().to_string()))
    }

    /// Finds an image by its ID, or by the digest of a manifest or index under which a registry has it.
    pub(crate) fn with_digest(&self, digest: &str) -> Option<&String> {
        let named = || self.digests.iter().find(|(full, _)| full.split_once('@').is_some_and(|(_, own)| own == digest));
        self.images.get_key_value(digest).map(|(id, _)| id).or_else(|| named().map(|(_, id)| id))
    }

    /// Returns the name by which a text selects an image, or `None` if it selects one by ID.
    pub(crate) fn name_in(&self, text: &str) -> Option<Reference> {
        let name = Reference::parse(text).ok()?.with_default_tag();
        (!self.images.contains_key(text) && self.named(&name).is_some()).then_some(name)
    }

    fn named(&self, name: &Reference) -> Option<&String> {
        if let Some(digest) = &name.digest {
            return self.digests.get(&format!("{}@{digest}", name.name()));
        }
        self.tags.get(&format!("{}:{}", name.name(), name.tag.as_deref()?))
    }

    /// Finds an image by its manifest or index if it has a tag in the repository. Images from archives have no digest references.
    fn loaded(&self, name: &Reference) -> Option<&String> {
        let (digest, repository) = (name.digest.as_ref()?, name.name());
        let is_in = |full: &String| full.rsplit_once(':').is_some_and(|(name, _)| name == repository);
        let ids = self.tags.iter().filter(|(full, _)| is_in(full)).map(|(_, id)| id);
        let has_it = |image: &StoredImage| {
            image.manifest == *digest || image.index.as_ref().is_some_and(|index| index.digest == *digest)
        };
        ids.into_iter().find(|id| self.images.get(*id).is_some_and(has_it))
    }

    /// Returns the names of an image in short form: tags and digest references.
    pub(crate) fn names(&self, id: &str) -> (Vec<String>, Vec<String>) {
        let of = |map: &BTreeMap<String, String>| map.iter().filter(|(_, v)| *v == id).map(|(k, _)| familiar_full(k)).collect();
        let (mut tags, digests): (Vec<String>, Vec<String>) = (of(&self.tags), of(&self.digests));
        let variant = |(tag, ids): &(&String, &BTreeMap<String, String>)| ids.contains_key(id) && self.tags.contains_key(*tag);
        tags.extend(self.variants.iter().filter(variant).map(|(tag, _)| familiar_full(tag)));
        (tags, digests)
    }

    /// Gives an image a tag. `pulled` is the digest of the index or manifest from which the image was pulled. Images that were
    /// pulled from the same index for other platforms keep the tag as variants.
    pub(crate) fn tag(&mut self, name: &Reference, id: &str, pulled: Option<&str>) {
        let full = full_tag(name);
        // From now on, it belongs to the user.
        self.fetched.remove(id);
        let before = self.tags.insert(full.clone(), id.to_owned()).filter(|before| before != id);
        let mut variants = self.variants.remove(&full).unwrap_or_default();
        if let Some(top) = pulled {
            let same = |before: &String| self.digests.get(&format!("{}@{top}", name.name())) == Some(before);
            variants.extend(before.filter(same).map(|before| (before, top.to_owned())));
        }
        variants.retain(|other, top| other != id && Some(top.as_str()) == pulled);
        if !variants.is_empty() {
            self.variants.insert(full, variants);
        }
    }

    /// Returns the images with a tag: the one that the tag selects, then those for other platforms.
    pub(crate) fn tagged(&self, full: &str) -> Vec<String> {
        let others = self.variants.get(full).into_iter().flat_map(BTreeMap::keys);
        self.tags.get(full).into_iter().chain(others).cloned().collect()
    }

    /// Takes a tag from one image. If the tag selected this image, it now selects one for another platform, if there is one.
    pub(crate) fn untag(&mut self, full: &str, id: &str, prefer: Prefer<'_>) {
        let mut others = self.variants.remove(full).unwrap_or_default();
        others.remove(id);
        if self.tags.get(full).is_some_and(|selected| selected == id) {
            match heir(others.keys(), prefer) {
                Some(next) => {
                    others.remove(&next);
                    self.tags.insert(full.to_owned(), next);
                }
                None => {
                    self.tags.remove(full);
                }
            }
        }
        if !others.is_empty() {
            self.variants.insert(full.to_owned(), others);
        }
    }

    /// Removes an image and its names. Images for other platforms keep the names.
    pub(crate) fn forget(&mut self, id: &str, prefer: Prefer<'_>) {
        let of_image = |(_, selected): &(&String, &String)| *selected == id;
        let digests: Vec<String> = self.digests.iter().filter(of_image).map(|(full, _)| full.clone()).collect();
        for full in digests {
            // Images that were pulled from the same index.
            let (repository, top) = full.split_once('@').unwrap_or_default();
            let tags = self.variants.iter().filter(|(tag, _)| tag.rsplit_once(':').is_some_and(|(name, _)| name == repository));
            let others = tags.flat_map(|(_, ids)| ids).filter(|(other, pulled)| *other != id && *pulled == top);
            match heir(others.map(|(other, _)| other), prefer) {
                Some(next) => self.digests.insert(full, next),
                None => self.digests.remove(&full),
            };
        }
        let tags: Vec<String> = self.tags.keys().filter(|full| self.tagged(full).iter().any(|i| i == id)).cloned().collect();
        tags.iter().for_each(|full| self.untag(full, id, prefer));
        self.images.remove(id);
        self.tagged_at.remove(id);
        self.deployed.remove(id);
        self.loaded.remove(id);
        self.fetched.remove(id);
    }

    /// Returns the digests of all blobs in use.
    pub(crate) fn blobs(&self) -> BTreeSet<&str> {
        let mut out = BTreeSet::new();
        for (id, image) in &self.images {
            out.insert(id.as_str());
            out.insert(image.manifest.as_str());
            out.extend(image.layers.iter().map(|l| l.blob.as_str()));
            out.extend(image.index.iter().flat_map(StoredIndex::blobs));
        }
        // The index from which an image was pulled.
        out.extend(self.digests.keys().filter_map(|full| full.split_once('@')).map(|(_, digest)| digest));
        // Containers need only the unpacked layers, unless these are damaged.
        out.extend(self.removed.values().flat_map(|i| &i.layers).map(|l| l.blob.as_str()));
        out
    }

    /// True if an image has this blob as the layer with this uncompressed digest.
    pub(crate) fn has_layer(&self, blob: &str, diff_id: &str) -> bool {
        self.images.values().flat_map(|image| &image.layers).any(|layer| layer.blob == blob && layer.diff_id == diff_id)
    }

    /// Returns the digests of all unpacked layers in use.
    pub(crate) fn layers(&self) -> BTreeSet<&str> {
        self.images.values().chain(self.removed.values()).flat_map(|i| &i.layers).map(|l| l.diff_id.as_str()).collect()
    }
}

/// Shortens `docker.io/library/x:y` to `x:y`.
pub(crate) fn familiar_full(full: &str) -> String {
    let split = full.find('@').or_else(|| full.rfind(':')).unwrap_or(full.len());
    let (name, rest) = full.split_at(split);
    format!("{}{rest}", familiar(name))
}

/// Returns the full form of a reference with its tag.
pub(crate) fn full_tag(reference: &Reference) -> String {
    format!("{}:{}", reference.name(), reference.tag.as_deref().unwrap_or("latest"))
}

/// Returns the first twelve digits of a digest.
pub(crate) fn short(digest: &str) -> String {
    digest.trim_start_matches("sha256:").chars().take(12).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn platforms_of_one_index_share_a_tag() {
        let name = Reference::parse("app:1").expect("valid");
        let mut index = Index::default();
        let mut pull = |id: &str, top: &str| {
            index.tag(&name, id, Some(top));
            index.digests.insert(format!("{}@{top}", name.name()), id.to_owned());
            let variants = index.variants.values().flat_map(BTreeMap::keys).cloned().collect::<Vec<_>>().join(" ");
            (index.tags["docker.io/library/app:1"].clone(), variants)
        };
        let expect = |id: &str, variants: &str| (id.to_owned(), variants.to_owned());
        assert_eq!(pull("amd64", "v1"), expect("amd64", ""));
        assert_eq!(pull("arm64", "v1"), expect("arm64", "amd64"));
        assert_eq!(pull("s390x", "v1"), expect("s390x", "amd64 arm64"));
        assert_eq!(pull("amd64", "v1"), expect("amd64", "arm64 s390x"));
        assert_eq!(pull("new", "v2"), expect("new", ""), "images of an older release lose the tag");
        assert_eq!(index.names("new").0, ["app:1"]);
        index.tag(&name, "other", None);
        index.forget("other", &|_| true);
        assert_eq!((index.tags.len(), index.variants.len()), (0, 0));
    }

    #[test]
    fn names_of_a_removed_platform_pass_to_the_others() {
        let name = Reference::parse("app:1").expect("valid");
        let (tag, top) = ("docker.io/library/app:1", "docker.io/library/app@v1");
        let mut index = Index::default();
        for id in ["arm64", "s390x", "amd64"] {
            index.tag(&name, id, Some("v1"));
            index.digests.insert(top.to_owned(), id.to_owned());
        }
        let native = |id: &str| id == "amd64";
        index.forget("s390x", &native);
        assert_eq!((index.tagged(tag), index.digests[top].as_str()), (vec!["amd64".to_owned(), "arm64".to_owned()], "amd64"));
        index.tag(&name, "arm64", Some("v1"));
        index.digests.insert(top.to_owned(), "arm64".to_owned());
        index.untag(tag, "arm64", &native);
        assert_eq!(index.tagged(tag), ["amd64"]);
        index.forget("amd64", &native);
        assert_eq!((index.tags.len(), index.variants.len()), (0, 0));
    }
}
