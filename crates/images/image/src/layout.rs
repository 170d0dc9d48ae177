//! OCI layouts in image archives. Unlike Docker's older format, they contain the original manifests, and images for several
//! platforms under one name.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::sync::Arc;

use skep_dockerfile::Platform;
use skep_types::reference::Reference;

use crate::archive::{BLOBS, SavedImage, descriptor, header};
use crate::collect::Lease;
use crate::config::{Descriptor, Document, ImageConfig, ImageManifest, Index, OCI_INDEX, OCI_MANIFEST};
use crate::digest::digest_of;
use crate::error::{ImageError, Result};
use crate::index::{LayerDigests, StoredImage, familiar_full};
use crate::indexes::StoredIndex;
use crate::layers::LayerStore;
use crate::platform::choose;
use crate::store::ImageStore;

/// Annotations with the name of an image: in full, and for other tools.
const FULL_NAME: &str = "io.containerd.image.name";
const REF_NAME: &str = "org.opencontainers.image.ref.name";

fn blob_path(digest: &str) -> String {
    format!("{BLOBS}{}", digest.trim_start_matches("sha256:"))
}

/// Returns the name of an entry.
fn name_of(entry: &Descriptor) -> Option<Reference> {
    let text = [FULL_NAME, REF_NAME].iter().find_map(|key| entry.annotations.get(*key))?;
    Reference::parse(text).ok().map(Reference::with_default_tag)
}

/// Returns the annotations for a name.
fn annotations(name: &str) -> BTreeMap<String, String> {
    let Ok(name) = Reference::parse(name) else { return BTreeMap::new() };
    let tag = name.tag.clone().unwrap_or_default();
    [(FULL_NAME.to_owned(), format!("{}:{tag}", name.name())), (REF_NAME.to_owned(), tag)].into()
}

/// True if an image for this platform is selected. An empty list selects all platforms.
pub(crate) fn is_selected(platforms: &[Platform], own: &Platform) -> bool {
    platforms.is_empty() || platforms.iter().any(|requested| requested.accepts(own))
}

/// Selection of images for an archive: those of a name, the usual one first, or an image without a name.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SelectedImages {
    pub(crate) name: Option<String>,
    pub(crate) images: Vec<(String, StoredImage)>,
}

/// A file of an archive.
fn append(archive: &mut tar::Builder<impl Write>, path: &str, bytes: &[u8]) -> io::Result<()> {
    archive.append_data(&mut header(bytes.len() as u64), path, bytes)
}

impl ImageStore {
    /// True if a layout describes all images that an archive contains in Docker's older format.
    pub(crate) fn is_complete(&self, layout: &Index, saved: &[SavedImage]) -> bool {
        let names: BTreeSet<String> = layout.manifests.iter().filter_map(name_of).map(|name| name.to_string()).collect();
        let named = |tag: &String| Reference::parse(tag).is_ok_and(|tag| names.contains(&tag.with_default_tag().to_string()));
        let has_names = saved.iter().flat_map(|image| image.repo_tags.iter().flatten()).all(named);
        has_names && !layout.manifests.is_empty() && layout.manifests.iter().all(|entry| self.blobs.has(&entry.digest))
    }

    /// Adds the images of an entry that are for the platforms. Returns their name, or the ID of an image without one.
    pub(crate) fn load_entry(&self, entry: &Descriptor, platforms: &[Platform], lease: &Lease) -> Result<Option<String>> {
        let name = name_of(entry);
        let (manifests, stored) = match self.parse_blob(&entry.digest, "manifest", lease)? {
            Document::Manifest(manifest) => (vec![(entry.digest.clone(), manifest)], None),
            Document::Index(index) => {
                let stored = StoredIndex { digest: entry.digest.clone(), attached: self.attached_blobs(&index, lease)? };
                (self.index_manifests(index, lease)?, Some(stored))
            }
        };
        let mut ids = Vec::new();
        let mut images = Vec::new();
        for (digest, manifest) in manifests {
            let config: ImageConfig = self.parse_blob(&manifest.config.digest, "configuration", lease)?;
            if !is_selected(platforms, &config.platform()) {
                continue;
            }
            let layers = self.load_layers(&manifest, &config, lease)?;
            let media_type = if manifest.media_type.is_empty() { OCI_MANIFEST } else { manifest.media_type.as_str() };
            if stored.is_none() {
                ids.push(self.adopt(&manifest, &digest, media_type, name.as_slice(), None)?);
                continue;
            }
            // An index needs its own manifest, also for an image that the store has with another one.
            let index = self.stored_index();
            if index.images.get(&manifest.config.digest).is_some_and(|known| known.manifest != digest) {
                for layer in layers.iter().filter(|layer| !index.has_layer(&layer.blob, &layer.diff_id)) {
                    LayerStore::check(&self.blobs, &layer.blob, &layer.diff_id)?;
                }
            }
            let image = StoredImage { manifest: digest, media_type: media_type.to_owned(), layers, index: stored.clone() };
            ids.push(manifest.config.digest.clone());
            images.push((manifest.config.digest, image));
        }
        if !images.is_empty() {
            self.keep_images(&images, &entry.digest, name.as_slice())?;
        }
        Ok(ids.into_iter().next().map(|id| name.map_or(id, |name| name.to_string())))
    }

    /// Unpacks the layers of an image.
    fn load_layers(&self, manifest: &ImageManifest, config: &ImageConfig, lease: &Lease) -> Result<Vec<LayerDigests>> {
        if config.rootfs.diff_ids.len() != manifest.layers.len() {
            return Err(ImageError::invalid("archive", "configuration and manifest name different layers"));
        }
        let load = |(layer, diff_id): (&Descriptor, &String)| {
            lease.hold(&layer.digest);
            self.layers.add(&self.blobs, &layer.digest, Some(diff_id), lease)?;
            Ok(LayerDigests { blob: layer.digest.clone(), diff_id: diff_id.clone() })
        };
        manifest.layers.iter().zip(&config.rootfs.diff_ids).map(load).collect()
    }

    /// Returns the files of the attestations that an archive contains completely.
    fn attached_blobs(&self, index: &Index, lease: &Lease) -> Result<BTreeSet<String>> {
        let mut attached = BTreeSet::new();
        for attestation in index.manifests.iter().filter(|entry| entry.is_attestation() && self.blobs.has(&entry.digest)) {
            let manifest: ImageManifest = self.parse_blob(&attestation.digest, "attestation", lease)?;
            if manifest.blobs().all(|blob| self.blobs.has(&blob.digest)) {
                attached.extend(manifest.blobs().chain([attestation]).map(|blob| blob.digest.clone()));
            }
        }
        Ok(attached)
    }

    /// Returns the manifests of an index, that for this host first.
    fn index_manifests(&self, mut index: Index, lease: &Lease) -> Result<Vec<(String, ImageManifest)>> {
        // An archive may contain only some of the platforms.
        index.manifests.retain(|m| !m.is_attestation() && self.blobs.has(&m.digest));
        let usual = choose(&index.manifests, None).map(|m| m.digest.clone());
        index.manifests.sort_by_key(|m| Some(&m.digest) != usual.as_ref());
        let mut all = Vec::new();
        for found in &index.manifests {
            let manifest: ImageManifest = self.parse_blob(&found.digest, "manifest", lease)?;
            let is_whole = self.blobs.has(&manifest.config.digest) && manifest.layers.iter().all(|l| self.blobs.has(&l.digest));
            if is_whole {
                all.push((found.digest.clone(), manifest));
            }
        }
        Ok(all)
    }

    /// Returns what a text selects for an archive. A repository without a tag selects all of its tags.
    ///
    /// # Errors
    /// No image matches, or there is none for one of the platforms.
    fn selected(&self, text: &str, platforms: &[Platform]) -> Result<Vec<SelectedImages>> {
        let index = self.index();
        let platform_of = |id: &String| -> Result<Platform> {
            let config = self.config(id);
            if let (Err(_), Some(image)) = (&config, index.images.get(id)) {
                self.check_image(text, id, image)?;
            }
            Ok(config?.platform())
        };
        let select = |name: Option<String>, ids: Vec<String>| {
            let own: Vec<Platform> = ids.iter().map(platform_of).collect::<Result<_>>()?;
            if let Some(requested) = platforms.iter().find(|requested| !own.iter().any(|own| requested.accepts(own))) {
                let name = text.to_owned();
                let found = own.first().map(ToString::to_string).unwrap_or_default();
                return Err(ImageError::OtherPlatform { name, found, requested: requested.to_string() });
            }
            let chosen = ids.into_iter().zip(&own).filter(|(_, own)| is_selected(platforms, own));
            let image = |(id, _): (String, &Platform)| {
                let image = index.images.get(&id).cloned().ok_or_else(|| ImageError::NoSuchImage(text.to_owned()))?;
                Ok((id, image))
            };
            Ok(SelectedImages { name, images: chosen.map(image).collect::<Result<_>>()? })
        };
        let tag = |full: &String| select(Some(familiar_full(full)), index.tagged(full));
        if let Ok(name) = Reference::parse(text)
            && name.tag.is_none()
            && name.digest.is_none()
        {
            let repository = format!("{}:", name.name());
            let is_own = |full: &&String| full.strip_prefix(&repository).is_some_and(|tag| !tag.contains('/'));
            let all: Vec<SelectedImages> = index.tags.keys().filter(is_own).map(tag).collect::<Result<_>>()?;
            if !all.is_empty() {
                return Ok(all);
            }
        }
        match index.name_in(text).filter(|name| name.digest.is_none()) {
            Some(name) => Ok(vec![tag(&crate::index::full_tag(&name))?]),
            None => Ok(vec![select(None, vec![index.find(text)?])?]),
        }
    }

    /// Returns the images that a text selects for [`ImageStore::save`], each with its ID.
    ///
    /// # Errors
    /// No image matches, or there is none for one of the platforms.
    pub(crate) fn selected_images(&self, text: &str, platforms: &[Platform]) -> Result<Vec<(String, StoredImage)>> {
        Ok(self.selected(text, platforms)?.into_iter().flat_map(|one| one.images).collect())
    }

    /// Like [`ImageStore::save_for`], with all platforms.
    ///
    /// # Errors
    /// As for [`ImageStore::save_for`].
    pub fn save(self: &Arc<Self>, references: &[String], out: impl Write) -> Result<()> {
        self.save_for(references, &[], out)
    }

    /// Writes images in the format of `docker save`, which is also an OCI layout. A name without a tag selects all tags of its
    /// repository. Without platforms, all that a name has are written.
    ///
    /// # Errors
    /// An image does not exist, or the writer fails.
    pub fn save_for(self: &Arc<Self>, references: &[String], platforms: &[Platform], out: impl Write) -> Result<()> {
        // An image that is removed meanwhile is still written completely.
        let lease = self.lease();
        let mut groups: Vec<SelectedImages> = Vec::new();
        for text in references {
            for group in self.selected(text, platforms)? {
                for (id, image) in &group.images {
                    lease.hold_image(id, image);
                    self.image(id)?;
                }
                if !groups.contains(&group) {
                    groups.push(group);
                }
            }
        }
        let named: BTreeSet<String> = groups
            .iter()
            .filter(|group| group.name.is_some())
            .flat_map(|group| &group.images)
            .map(|(id, _)| id.clone())
            .collect();
        groups.retain(|group| group.name.is_some() || !group.images.iter().any(|(id, _)| named.contains(id)));

        self.write_archive(&groups, out)
    }

    /// Writes images that the caller has leased.
    pub(crate) fn write_archive(&self, groups: &[SelectedImages], out: impl Write) -> Result<()> {
        let failed = |e: io::Error| ImageError::io("write", "archive", e);
        let (mut archive, mut written) = (tar::Builder::new(out), BTreeSet::new());
        for SelectedImages { images, .. } in groups {
            let own = images
                .iter()
                .flat_map(|(id, image)| [id, &image.manifest].into_iter().chain(image.layers.iter().map(|layer| &layer.blob)));
            for digest in
                own.map(String::as_str).chain(self.whole_index(images).into_iter().flat_map(|(_, index)| index.blobs()))
            {
                if written.insert(digest) {
                    let mut header = header(self.blobs.size(digest));
                    archive.append_data(&mut header, blob_path(digest), self.blobs.open_blob(digest)?).map_err(failed)?;
                }
            }
        }
        let mut layout = Index { schema_version: 2, media_type: OCI_INDEX.to_owned(), manifests: Vec::new() };
        // Older versions of Docker read this format, which has one platform for each name.
        let mut older: BTreeMap<&str, SavedImage> = BTreeMap::new();
        for SelectedImages { name, images } in groups {
            let entry = match (self.whole_index(images), &images[..]) {
                (Some((top, _)), _) => top,
                (None, []) => continue,
                (None, [(_, only)]) => descriptor(&only.media_type, only.manifest.clone(), self.blobs.size(&only.manifest)),
                (None, _) => {
                    let bytes = self.new_index(images)?;
                    let digest = digest_of(&bytes);
                    append(&mut archive, &blob_path(&digest), &bytes).map_err(failed)?;
                    descriptor(OCI_INDEX, digest, bytes.len() as u64)
                }
            };
            let annotations = name.as_deref().map(annotations).unwrap_or_default();
            layout.manifests.push(Descriptor { annotations, ..entry });
            if let Some((id, image)) = images.first() {
                let layers = image.layers.iter().map(|layer| blob_path(&layer.blob)).collect();
                let new = || SavedImage { config: blob_path(id), repo_tags: Some(Vec::new()), layers };
                older.entry(id.as_str()).or_insert_with(new).repo_tags.get_or_insert_default().extend(name.clone());
            }
        }
        let documents = [
            ("index.json", serde_json::to_vec(&layout)),
            ("manifest.json", serde_json::to_vec(&older.values().collect::<Vec<_>>())),
            ("oci-layout", Ok(br#"{"imageLayoutVersion":"1.0.0"}"#.to_vec())),
        ];
        for (path, bytes) in documents {
            append(&mut archive, path, &bytes.map_err(|e| failed(e.into()))?).map_err(failed)?;
        }
        archive.into_inner().and_then(|mut out| out.flush()).map_err(failed)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::platform::parse_platform;
    use crate::registry::RegistryOptions;

    #[test]
    fn archive_has_all_platforms_of_a_name_or_the_chosen_ones() {
        let dir = tempfile::tempdir().expect("a directory");
        let open = |name: &str| ImageStore::open(&dir.path().join(name), RegistryOptions::default()).expect("opened");
        let (here, name) = (open("here"), Reference::parse("app:1").expect("valid"));
        let make = |platform: &str, names: &[String]| {
            let Platform { os, architecture, .. } = parse_platform(platform).expect("valid");
            let config = json!({"architecture": architecture, "os": os, "config": {}}).to_string();
            here.assemble(config.as_bytes(), &[], names).expect("made")
        };
        let usual = make("linux/amd64", &["app:1".to_owned()]);
        let others = ["linux/arm64", "linux/s390x"].map(|platform| make(platform, &[]));
        others.iter().for_each(|id| here.name_variant(id, &name, "sha256:index").expect("named"));
        let copy = |to: &str, saved: &[&str], loaded: &[&str]| {
            let parse = |all: &[&str]| all.iter().map(|platform| parse_platform(platform).expect("valid")).collect::<Vec<_>>();
            let (mut archive, there) = (Vec::new(), open(to));
            here.save_for(&["app".to_owned()], &parse(saved), &mut archive).expect("saved");
            let names = there.load_for(archive.as_slice(), &parse(loaded)).expect("loaded");
            assert_eq!(names, ["app:1"], "{to}");
            let found = there.index().tagged("docker.io/library/app:1");
            (there, found.into_iter().collect::<BTreeSet<_>>())
        };
        let ids = |all: &[&String]| all.iter().map(|id| (*id).clone()).collect::<BTreeSet<_>>();
        let (there, all) = copy("all", &[], &[]);
        assert_eq!(all, ids(&[&usual, &others[0], &others[1]]));
        assert_eq!(there.get("app:1").expect("there").id, usual);
        // The manifest is the original one, so the image is also found by its digest.
        let manifest = here.get("app:1").expect("there").manifest.digest;
        assert_eq!(there.get(&format!("app@{manifest}")).expect("there").id, usual);
        assert_eq!(copy("two", &["linux/arm64", "linux/s390x"], &[]).1, ids(&[&others[0], &others[1]]));
        assert_eq!(copy("one", &[], &["linux/arm64"]).1, ids(&[&others[0]]));
        let missing = here.save_for(&["app:1".to_owned()], &[parse_platform("linux/arm/v7").expect("valid")], Vec::new());
        assert!(missing.expect_err("missing").to_string().contains("does not match the specified platform (linux/arm/v7)"));
    }
}
