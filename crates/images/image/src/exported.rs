//! Images in a directory, for backups. Each blob is a file, so images share their layers there, too.
//!
//! ```text
//! sha256-HEX            a blob
//! sha256-HEX.manifest   the digest of the manifest of the image with this ID
//! sha256-HEX.id         the ID of the image that has this digest in its name
//! ```

use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use skep_engine_api::{Archive, PlatformBuild, SwarmImages};
use skep_types::NodeId;
use skep_types::control::ControlError;
use skep_types::image::{HeldImage, ImageDocuments, ImageHolder, ImagePin, LayerRequest};
use skep_types::reference::{Reference, valid_digest};
use tokio::sync::mpsc;

use crate::error::{ImageError, Result};
use crate::send::{WAITING, send};
use crate::store::ImageStore;

/// A directory with images. It stands in for a node, so its content gets the same checks.
#[derive(Debug)]
struct Exported(PathBuf);

impl Exported {
    fn path(&self, digest: &str, suffix: &str) -> Result<PathBuf> {
        if !valid_digest(digest) {
            return Err(ImageError::BlobUnknown(digest.to_owned()));
        }
        Ok(self.0.join(digest.replace(':', "-") + suffix))
    }

    fn manifest(&self, id: &str) -> Result<PathBuf> {
        self.path(id, ".manifest")
    }

    fn read(&self, digest: &str) -> Result<Vec<u8>> {
        fs::read(self.path(digest, "")?).map_err(|e| ImageError::io("read", digest, e))
    }
}

impl ImageStore {
    /// Puts an image into a directory, with the manifest that has the digest in its name. Blocks.
    pub(crate) fn export(self: &Arc<Self>, id: &str, reference: &str, directory: &Path) -> Result<()> {
        let exported = Exported(directory.to_owned());
        let (_lease, id, image) = self.pack(id)?;
        let named = Reference::parse(reference)?.digest;
        let layers = image.layers.iter().map(|layer| &layer.blob);
        for digest in layers.chain([&id, &image.manifest]).chain(&named) {
            let from = self.blobs.path(digest)?;
            let to = exported.path(digest, "")?;
            if !to.exists() {
                let linked = fs::hard_link(&from, &to).or_else(|_| fs::copy(&from, &to).map(drop));
                linked.map_err(|e| ImageError::io("export", digest, e))?;
            }
        }
        let note = |path, text: &str| fs::write(path, text).map_err(|e| ImageError::io("export", &id, e));
        named.iter().try_for_each(|digest| note(exported.path(digest, ".id")?, &id))?;
        note(exported.manifest(&id)?, &image.manifest)
    }

    /// Loads the image that a registry has under a digest. Returns false unless the directory has it.
    pub(crate) async fn import_pulled(self: &Arc<Self>, reference: &str, directory: &Path) -> Result<bool> {
        self.stand_in_from(Some(&(Arc::new(Exported(directory.to_owned())) as _)), reference).await
    }

    /// Loads an image if the directory has it. It gets its tag unless another image has that. `build` are the IDs of all platforms of its
    /// build, which share the tag.
    pub(crate) async fn import_exported(
        self: &Arc<Self>,
        pin: &ImagePin,
        reference: &str,
        build: &[&str],
        directory: &Path,
    ) -> std::result::Result<(), ControlError> {
        let exported = Exported(directory.to_owned());
        if !exported.manifest(&pin.id)?.exists() {
            return Ok(());
        }
        self.obtain_from(Some(&(Arc::new(exported) as _)), pin, reference).await?;
        let name = Reference::parse(reference).map_err(ImageError::from)?;
        let is_tagged = name.tag.is_some() || name.digest.is_none();
        if !is_tagged || reference == ImagePin::MOUNTED {
            return Ok(());
        }
        let tag = Reference { digest: None, ..name }.to_string();
        match self.get(&tag) {
            Err(_) => Ok(self.tag(&pin.id, &tag)?),
            Ok(tagged) if build.len() > 1 && build.contains(&tagged.id.as_str()) => {
                let present = build.iter().filter_map(|id| self.get(id).ok());
                let builds = present.map(|image| PlatformBuild { architecture: image.architecture, id: image.id, node: None });
                if let Err(error) = self.set_platforms(&tag, builds.collect()).await {
                    // The services name their images by ID, so the recovery goes on.
                    tracing::warn!(tag, %error, "recovery: the tag has only one platform until the next build");
                }
                Ok(())
            }
            Ok(_) => Ok(()),
        }
    }
}

#[async_trait]
impl SwarmImages for Exported {
    async fn find(&self, _: &str, _: Option<NodeId>) -> skep_engine_api::Result<Vec<ImageHolder>> {
        let hostname = "the backup".to_owned();
        Ok(vec![ImageHolder { node: NodeId(0), hostname, addr: None, ready: true, image: HeldImage::default(), ticket: None }])
    }

    async fn sources(&self, image: &str, failed: &[NodeId]) -> skep_engine_api::Result<Vec<ImageHolder>> {
        if failed.is_empty() { self.find(image, None).await } else { Ok(Vec::new()) }
    }

    async fn documents(&self, _: &ImageHolder, image: &str) -> skep_engine_api::Result<ImageDocuments> {
        let own = self.read(image)?.into();
        let named = fs::read_to_string(self.path(image, ".id")?).ok();
        let id = named.as_deref().unwrap_or(image);
        let mut documents = ImageDocuments::default();
        if let Ok(digest) = fs::read_to_string(self.manifest(id)?) {
            (documents.manifest, documents.config) = (self.read(&digest)?.into(), self.read(id)?.into());
        }
        if named.is_some() || documents.config.0.is_empty() {
            // It is the digest in a name.
            documents.index = own;
        }
        Ok(documents)
    }

    async fn layer(&self, _: &ImageHolder, request: LayerRequest) -> skep_engine_api::Result<Archive> {
        let open = |path| -> io::Result<File> {
            let mut file = File::open(path)?;
            file.seek(SeekFrom::Start(request.offset)).map(|_| file)
        };
        let file = open(self.path(&request.layer, "")?).map_err(|e| ImageError::io("read", &request.layer, e))?;
        let (sender, receiver) = mpsc::channel(WAITING);
        // The receiver reports a layer that is incomplete.
        tokio::spawn(async move { drop(send(Box::new(file), &sender).await) });
        Ok(receiver)
    }
}
