//! Images that no registry has, as far as this host knows: which of them the swarm can use, and under which names.
//!
//! ```text
//!   built or loaded here ──pack──► compressed layers, digest reference ──► other nodes, or a registry
//! ```
//!
//! A digest reference usually comes from a registry. [`Index::unpublished`] lists those that do not.

use std::collections::BTreeMap;
use std::sync::Arc;

use skep_types::clock;
use skep_types::image::{HeldImage, ImagePin, MAX_REPORTED, PlatformImages};
use skep_types::reference::Reference;
use skep_types::sync::lock;

use crate::clean::REQUESTED;
use crate::collect::Lease;
use crate::config::Document;
use crate::digest::digest_of;
use crate::error::{ImageError, Result};
use crate::index::{Index, StoredImage};
use crate::store::ImageStore;

/// Start of the full names of images without a registry in their name.
const HUB: &str = "docker.io/";

/// Returns the repository of a full name with a tag.
fn repository(full: &str) -> &str {
    full.rsplit_once(':').map_or(full, |(name, _)| name)
}

/// True if a document is the manifest with this digest, and belongs to the image with this ID.
pub(crate) fn proves(document: &[u8], digest: &str, id: &str) -> bool {
    digest_of(document) == digest
        && matches!(serde_json::from_slice(document), Ok(Document::Manifest(manifest)) if manifest.config.digest == id)
}

impl Index {
    /// Returns the images of a repository that were pulled from a registry or pushed to it.
    fn published(&self, repository: &str) -> impl Iterator<Item = &String> {
        let start = format!("{repository}@");
        let own = self.digests.range(start.clone()..).take_while(move |(full, _)| full.starts_with(&start));
        own.filter(|(full, _)| !self.unpublished.contains(*full)).map(|(_, id)| id)
    }

    /// True if an image of this repository was pulled from a registry or pushed to it.
    pub(crate) fn is_published(&self, repository: &str) -> bool {
        self.published(repository).next().is_some()
    }

    /// True if an image with this name is here and was not pulled from the registry or pushed to it, although others of the repository
    /// may have been.
    pub(crate) fn is_new(&self, full: &str) -> bool {
        self.tags.get(full).is_some_and(|id| !self.published(repository(full)).any(|other| other == id))
    }

    /// Returns the image with a tag that exists only on this host: its name has no registry, and its repository is not published.
    pub(crate) fn only_here(&self, full: &str) -> Option<&String> {
        let id = self.tags.get(full)?;
        (full.starts_with(HUB) && !self.is_published(repository(full))).then_some(id)
    }

    /// Gives an image a digest reference, unless a registry has it under this name.
    pub(crate) fn refer(&mut self, repository: &str, digest: &str, id: &str) {
        let full = format!("{repository}@{digest}");
        if self.digests.get(&full).is_none_or(|known| known != id) {
            self.unpublished.insert(full.clone());
            self.digests.insert(full, id.to_owned());
        }
    }

    /// Records that a registry has an image under this digest reference.
    pub(crate) fn publish(&mut self, full: String, id: String) {
        self.unpublished.remove(&full);
        self.digests.insert(full, id);
    }

    /// Returns the images that no registry has, those with the latest tags first. `size` returns the size of an image, and
    /// `platforms` the images of a name.
    pub(crate) fn held(
        &self,
        size: impl Fn(&str, &StoredImage) -> u64,
        platforms: impl Fn(&str) -> PlatformImages,
    ) -> Vec<HeldImage> {
        let mut found: BTreeMap<&String, Vec<String>> = BTreeMap::new();
        let tags = self.tags.keys().filter_map(|full| Some((full, self.only_here(full)?)));
        let digests = self.unpublished.iter().filter_map(|full| Some((full, self.digests.get(full)?)));
        // The files that a key has sent have no digest reference until a node requests them, for which it must find them.
        let start = format!("{HUB}library/{}:", ImagePin::MOUNTED);
        let sent =
            self.tags.iter().filter(|(full, _)| !full.starts_with(HUB) && crate::owner::original(full).starts_with(&start));
        for (full, id) in tags.chain(digests).chain(sent) {
            found.entry(id).or_default().push(full.clone());
        }
        let image = |(id, names): (&String, Vec<String>)| HeldImage {
            id: id.clone(),
            names,
            named: self.tagged_at.get(id).copied().unwrap_or_default(),
            ..HeldImage::default()
        };
        let mut held: Vec<HeldImage> = found.into_iter().map(image).collect();
        // Each build leaves an image without a tag. These must not displace a name that a service may still use.
        held.sort_by_key(|image| (image.names.iter().all(|name| name.contains('@')), std::cmp::Reverse(image.named)));
        held.truncate(MAX_REPORTED);
        for image in &mut held {
            image.size = self.images.get(&image.id).map_or(0, |stored| size(&image.id, stored));
            let of_names = image.names.iter().map(|name| (name.clone(), platforms(name)));
            image.platforms = of_names.filter(|(_, ids)| !ids.is_empty()).collect();
        }
        held
    }
}

impl ImageStore {
    /// Compresses the layers of an image, as for a push, and gives it a digest reference in each of its repositories. The result
    /// has the digest under which a registry will have the image. Blocks until the layers are compressed.
    pub(crate) fn pack(self: &Arc<Self>, text: &str) -> Result<(Lease, String, StoredImage)> {
        // Several nodes request a new image at the same time.
        let _turn = lock(&self.packing);
        let (lease, id, image) = self.lease_image(text)?;
        let packed = self.compressed(&id, image, &lease)?;
        self.change(|index| {
            let tags = index.tags.iter().filter(|(_, other)| **other == id);
            let repositories: Vec<String> = tags.map(|(full, _)| repository(full).to_owned()).collect();
            repositories.iter().for_each(|repository| index.refer(repository, &packed.manifest, &id));
            Ok(())
        })?;
        Ok((lease, id, packed))
    }

    /// True if this host has an image, and the manifest that proves that it has the digest in a reference. A reference without a digest
    /// needs no proof.
    pub(crate) fn has_proven(&self, id: &str, digest: Option<&str>) -> bool {
        let is_proven = |digest| self.blobs.read(digest).is_ok_and(|manifest| proves(&manifest, digest, id));
        self.index().images.contains_key(id) && digest.is_none_or(is_proven)
    }

    /// Gives an image that a service needs now the digest reference of the service. Without a digest, the image gets that of its
    /// manifest. Its tag may belong to another build by now.
    pub(crate) fn name_for_service(&self, id: &str, reference: &str) -> Result<()> {
        let name = Reference::parse(reference)?;
        self.change(|index| {
            let image = index.images.get(id).ok_or_else(|| ImageError::NoSuchImage(id.to_owned()))?;
            let digest = name.digest.clone().unwrap_or_else(|| image.manifest.clone());
            index.refer(&name.name(), &digest, id);
            index.needed(id, clock::now(), REQUESTED);
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const API: &str = "docker.io/library/api";

    fn index(tags: &[(&str, &str)]) -> Index {
        let tags = tags.iter().map(|(full, id)| ((*full).to_owned(), (*id).to_owned())).collect();
        Index { tags, ..Index::default() }
    }

    #[test]
    fn tags_of_published_repositories_are_not_local() {
        let (one, two) = (format!("{API}:1"), format!("{API}:2"));
        let mut index = index(&[(&one, "a"), (&two, "b"), ("docker.io/library/apis:1", "c"), ("registry:5000/api:1", "d")]);
        index.refer(API, "sha256:1", "a");
        assert_eq!(index.only_here(&one).map(String::as_str), Some("a"));
        assert_eq!(index.only_here("registry:5000/api:1"), None, "its registry decides");
        index.publish(format!("{API}@sha256:2"), "b".to_owned());
        assert_eq!((index.only_here(&one), index.only_here(&two)), (None, None));
        assert!(index.is_new(&one) && !index.is_new(&two));
        assert_eq!(index.only_here("docker.io/library/apis:1").map(String::as_str), Some("c"));
    }

    #[test]
    fn held_images_keep_their_digest_when_the_tag_moves() {
        let mut index = index(&[(&format!("{API}:1"), "old")]);
        index.refer(API, "sha256:1", "old");
        index.tag(&Reference::parse("api:1").expect("valid"), "new", None);
        let held = |index: &Index| {
            let held = index.held(|_, _| 0, |_| PlatformImages::new());
            held.into_iter().map(|image| format!("{} {}", image.id, image.names.join(" "))).collect::<Vec<_>>()
        };
        assert_eq!(held(&index), [format!("new {API}:1"), format!("old {API}@sha256:1")]);
        // A push makes the reference a published one.
        index.publish(format!("{API}@sha256:1"), "old".to_owned());
        assert_eq!(held(&index), Vec::<String>::new());
        index.refer(API, "sha256:1", "old");
        assert!(index.unpublished.is_empty(), "the registry still has it");
    }

    #[test]
    fn only_the_files_of_a_key_are_held_by_their_tag() {
        let [files, build] = ["skep-files:web", "web:1"].map(|name| format!("stack-shop.invalid/docker.io/library/{name}"));
        let held = index(&[(&files, "files"), (&build, "build")]).held(|_, _| 0, |_| PlatformImages::new());
        assert_eq!(Vec::from_iter(held.iter().map(|image| &image.id)), ["files"]);
    }

    #[test]
    fn old_tag_is_reported_before_many_newer_images_without_one() {
        let mut index = Index::default();
        index.tags.insert("docker.io/library/blog:1".to_owned(), "blog".to_owned());
        for id in (0..=MAX_REPORTED).map(|n| n.to_string()) {
            index.refer("docker.io/library/shop", &id, &id);
            index.tagged_at.insert(id, clock::now());
        }
        assert_eq!(index.held(|_, _| 0, |_| PlatformImages::new())[0].id, "blog");
    }
}
