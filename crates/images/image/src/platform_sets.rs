//! Names that stand for an image for each of several platforms, and that no registry has. A service names them by the digest of an index, but
//! nodes only ever fetch single images: the managers choose one for each node.

use std::collections::BTreeMap;
use std::sync::Arc;

use skep_engine_api::{Distribution, PlatformBuild};
use skep_types::clock;
use skep_types::control::{Code, ControlError};
use skep_types::image::{ImageDocuments, ImagePin, PlatformImages};
use skep_types::reference::Reference;

use crate::archive::descriptor;
use crate::blobs::Blobs;
use crate::config::{self, Descriptor, ImageConfig, OCI_INDEX};
use crate::digest::digest_of;
use crate::error::{ImageError, Result};
use crate::executables::foreign_program;
use crate::index::{Index, full_tag};
use crate::resolve::full_name;
use crate::store::ImageStore;

/// Max platforms of a name, as in a build.
const MAX_PLATFORMS: usize = 32;

fn read_config(bytes: &[u8]) -> Result<ImageConfig> {
    serde_json::from_slice(bytes).map_err(|e| ImageError::invalid("configuration", e))
}

/// Describes one image by its manifest, and several by their index.
pub(crate) fn describe(images: Vec<ImageDocuments>) -> Result<Distribution> {
    let mut found = Distribution::default();
    let mut manifests = Vec::new();
    for ImageDocuments { manifest, media_type, config, .. } in images {
        let config = read_config(&config.0)?;
        let entry = descriptor(&media_type, digest_of(&manifest.0), manifest.0.len() as u64);
        manifests.push(Descriptor { platform: Some(config.platform()), ..entry });
        found.volumes.get_or_insert_with(|| config.volumes());
        found.platforms.push((config.os, config.architecture));
        (found.manifest, found.media_type) = (manifest.0.to_vec(), media_type);
    }
    if manifests.len() > 1 {
        found.media_type = OCI_INDEX.to_owned();
        let index = config::Index { schema_version: 2, media_type: OCI_INDEX.to_owned(), manifests };
        found.manifest = serde_json::to_vec(&index).map_err(|e| ImageError::invalid("index", e))?;
    }
    Ok(Distribution { digest: digest_of(&found.manifest), size: found.manifest.len() as u64, ..found })
}

impl Index {
    /// Returns the images of a full tag or digest reference. Empty if it has only one architecture.
    pub(crate) fn platforms(&self, full: &str, blobs: &Blobs) -> PlatformImages {
        let Some(others) = self.variants.get(full) else { return PlatformImages::new() };
        // Of two images for an architecture, the one that the name selects stays.
        let ids = others.keys().chain(self.tags.get(full).or_else(|| self.digests.get(full)));
        let entry = |id: &String| Some((read_config(&blobs.read(id).ok()?).ok()?.architecture, id.clone()));
        let all: PlatformImages = ids.filter(|id| self.images.contains_key(*id)).filter_map(entry).collect();
        if all.len() > 1 { all } else { PlatformImages::new() }
    }
}

impl ImageStore {
    /// Describes the images of this host with a name, and lets the digest of the result stand for them.
    pub(crate) async fn describe_own(self: &Arc<Self>, name: &Reference) -> Result<Distribution> {
        let index = self.index();
        let selected = index.find(&name.to_string())?;
        let platforms = index.platforms(&full_name(name), &self.blobs);
        if platforms.is_empty() {
            return describe(vec![self.documents(&selected).await?]);
        }
        let mut images = Vec::new();
        for id in platforms.values() {
            images.push(self.documents(id).await?);
        }
        let manifests = Vec::from_iter(images.iter().map(|image| digest_of(&image.manifest.0)));
        let found = describe(images)?;
        let lease = self.lease();
        self.blobs.put(&found.manifest, &lease)?;
        self.change(|index| {
            // Only images with such a name are reported, and stay when the tag moves on.
            platforms.values().zip(&manifests).for_each(|(id, digest)| index.refer(&name.name(), digest, id));
            let full = format!("{}@{}", name.name(), found.digest);
            if !index.digests.contains_key(&full) || index.unpublished.contains(&full) {
                index.refer(&name.name(), &found.digest, &selected);
                let others = platforms.values().filter(|id| **id != selected).map(|id| (id.clone(), found.digest.clone()));
                index.variants.insert(full, others.collect());
            }
            Ok(())
        })?;
        lease.end();
        Ok(found)
    }

    /// Lets a tag stand for these images. Changes no tag if one of them is not for its platform.
    pub(crate) async fn set_platforms(
        self: &Arc<Self>,
        reference: &str,
        builds: Vec<PlatformBuild>,
    ) -> std::result::Result<(), ControlError> {
        let invalid =
            |cause: String| ControlError::new(Code::InvalidArgument, format!("name the images of {reference}: {cause}"));
        let name = Reference::parse(reference).map_err(ImageError::from)?.with_default_tag();
        let by_architecture: BTreeMap<_, _> = builds.iter().map(|build| (&build.architecture, build)).collect();
        if name.digest.is_some() || !(1..=MAX_PLATFORMS).contains(&builds.len()) || by_architecture.len() < builds.len() {
            return Err(invalid(format!("use a tag, and one image for each of up to {MAX_PLATFORMS} architectures")));
        }
        let mut ids = Vec::new();
        for PlatformBuild { architecture, id, node } in &builds {
            if let Some(node) = node {
                // An owner could read any build whose ID it knows.
                if self.owner.is_some() {
                    return Err(ControlError::new(
                        Code::PermissionDenied,
                        "only the administrator gets images from other nodes",
                    ));
                }
                self.obtain(&ImagePin::new(id.clone(), *node, clock::now()), reference).await?;
            }
            let id = self.index().find(id)?;
            let config = self.config(&id)?;
            if config.architecture != *architecture {
                return Err(invalid(format!("the one for {architecture} is an image for {}", config.architecture)));
            }
            if let Some((program, own)) = foreign_program(&self.mount_plan(&id)?, &config.config, architecture) {
                return Err(invalid(format!("in the one for {architecture}, {program} is a program for {own}")));
            }
            ids.push(id);
        }
        ids.sort_by_key(|id| self.rank(id));
        // The build for the next platform takes the tag, and an owner sees no image without a name.
        let mut references = Vec::new();
        if self.owner.is_some() {
            for id in &ids {
                references.push((digest_of(&self.documents(id).await?.manifest.0), id));
            }
        }
        Ok(self.change(|index| {
            references.iter().for_each(|(digest, id)| index.refer(&name.name(), digest, id));
            for id in ids.iter().rev() {
                index.tag(&name, &index.find(id)?, None);
                index.tagged_at.insert(id.clone(), clock::now());
            }
            // No registry has an index of them.
            let others: BTreeMap<_, _> = ids.iter().skip(1).map(|id| (id.clone(), String::new())).collect();
            index.variants.extend((!others.is_empty()).then(|| (full_tag(&name), others)));
            Ok(())
        })?)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_types::NodeId;

    use super::*;
    use crate::bundle::Bundler;
    use crate::{ImageOwner, ImageParts, RegistryOptions};

    /// Stores an image without layers.
    fn build(store: &Arc<ImageStore>, architecture: &str, author: &str) -> PlatformBuild {
        build_as(store, architecture, author, &format!("{author}:{architecture}"))
    }

    fn build_as(store: &Arc<ImageStore>, architecture: &str, author: &str, tag: &str) -> PlatformBuild {
        let config = json!({"os": "linux", "architecture": architecture, "author": author}).to_string().into_bytes();
        let bundle = Bundler::new(store).images(&[ImageParts { config, layers: Vec::new(), attestation: None }]).unwrap();
        bundle.keep(&[tag.to_owned()]).unwrap();
        PlatformBuild { architecture: architecture.to_owned(), id: bundle.id().to_owned(), node: None }
    }

    #[tokio::test]
    async fn digest_keeps_its_images_when_one_platform_is_built_again() {
        let dir = tempfile::tempdir().unwrap();
        let admin = ImageStore::open(dir.path(), RegistryOptions::default()).unwrap();
        let key = admin.for_owner(ImageOwner { name: "key".into(), sees_only_loaded: true, may_use_loopback: false });
        for (store, author) in [(&admin, "admin"), (&key, "key")] {
            let amd64 = build(store, "amd64", author);
            let mut versions = Vec::new();
            for arm64 in ["old", "new"].map(|version| build(store, "arm64", &format!("{author}-{version}"))) {
                store.set_platforms("web:1", vec![arm64.clone(), amd64.clone()]).await.unwrap();
                let found = store.describe_own(&Reference::parse("web:1").unwrap()).await.unwrap();
                versions.push((format!("web:1@{}", found.digest), arm64.id));
            }
            for (reference, arm64) in versions {
                assert_eq!(admin.pin(&reference, NodeId(1)).unwrap().ids(), [&amd64.id, &arm64], "{author}");
            }
        }
    }

    #[tokio::test]
    async fn owner_keeps_the_platforms_whose_tag_the_next_build_takes() {
        let dir = tempfile::tempdir().unwrap();
        let admin = ImageStore::open(dir.path(), RegistryOptions::default()).unwrap();
        let key = admin.for_owner(ImageOwner { name: "key".into(), sees_only_loaded: true, may_use_loopback: false });
        let mut builds = Vec::new();
        for architecture in ["amd64", "arm64", "386"] {
            builds.push(build_as(&key, architecture, "key", "web:1"));
            key.set_platforms("web:1", builds.clone()).await.unwrap();
        }
        assert_eq!(key.describe_own(&Reference::parse("web:1").unwrap()).await.unwrap().platforms.len(), 3);
    }

    #[tokio::test]
    async fn name_gets_no_image_of_another_platform_or_owner() {
        let dir = tempfile::tempdir().unwrap();
        let admin = ImageStore::open(dir.path(), RegistryOptions::default()).unwrap();
        let key = admin.for_owner(ImageOwner { name: "key".into(), sees_only_loaded: true, may_use_loopback: false });
        let own = build(&admin, "amd64", "admin");
        for (store, images, code) in [
            (&admin, vec![], Code::InvalidArgument),
            (&admin, vec![own.clone(), own.clone()], Code::InvalidArgument),
            (&admin, vec![PlatformBuild { architecture: "arm64".to_owned(), ..own.clone() }], Code::InvalidArgument),
            (&key, vec![own.clone()], Code::NotFound),
            (&key, vec![PlatformBuild { node: Some(NodeId(1)), ..own.clone() }], Code::PermissionDenied),
        ] {
            assert_eq!(store.set_platforms("web:1", images).await.map_err(|error| error.code), Err(code));
            assert!(store.get("web:1").is_err());
        }
    }

    #[tokio::test]
    async fn restored_platforms_share_their_tag_again() {
        let dir = tempfile::tempdir().unwrap();
        let [old, new] =
            ["old", "new"].map(|name| ImageStore::open(&dir.path().join(name), RegistryOptions::default()).unwrap());
        let builds = Vec::from(["386", "amd64"].map(|architecture| build(&old, architecture, "admin")));
        let ids = Vec::from_iter(builds.iter().map(|build| build.id.as_str()));
        old.set_platforms("web:1", builds.clone()).await.unwrap();
        for id in &ids {
            old.export(id, "web:1", dir.path()).unwrap();
            let pin = ImagePin::new((*id).to_owned(), NodeId(1), clock::now());
            new.import_exported(&pin, "web:1", &ids, dir.path()).await.unwrap();
        }
        let name = Reference::parse("web:1").unwrap();
        assert_eq!(new.describe_own(&name).await.unwrap().digest, old.describe_own(&name).await.unwrap().digest);
    }
}
