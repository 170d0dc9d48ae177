//! Calls on images and their registries.

use std::collections::BTreeMap;
use std::path::PathBuf;

use async_trait::async_trait;
use skep_types::Time;
use skep_types::container::{ContainerConfig, ContainerInfo};
use skep_types::host::{ImageInfo, Progress, RegistryAuth, Removed};
use tokio::sync::mpsc;

use crate::{Archive, Result, Upload};

/// Images. `reference` is a name with a tag or digest, or an ID.
#[async_trait]
pub trait Images: Send + Sync + 'static {
    /// Returns all images.
    async fn list(&self) -> Vec<ImageInfo>;
    /// Returns an image.
    async fn get(&self, reference: &str) -> Result<ImageInfo>;
    /// Returns an image for a platform such as `linux/arm64`.
    async fn get_for(&self, reference: &str, platform: &str) -> Result<ImageInfo>;
    /// Returns the build steps of an image, newest first.
    async fn history(&self, reference: &str) -> Result<Vec<ImageStep>>;
    /// Returns the size of each layer in bytes, by digest.
    async fn layer_sizes(&self) -> BTreeMap<String, u64>;
    /// Adds a tag to an image.
    async fn tag(&self, source: &str, target: &str) -> Result<()>;
    /// Removes a tag or an image. A name can stand for images for several platforms: only those with the IDs in `only` lose it, or all
    /// if that is empty.
    async fn remove(&self, reference: &str, only: &[String], force: bool) -> Result<Vec<Removed>>;

    /// Pulls images.
    async fn pull(&self, transfer: Transfer) -> Result<mpsc::Receiver<Progress>>;
    /// Gets an image that no registry has from another node of the swarm, or the archive of a program. Returns its ID.
    async fn fetch(&self, reference: &str) -> Result<String>;
    /// Pushes images.
    async fn push(&self, transfer: Transfer) -> Result<mpsc::Receiver<Progress>>;
    /// Checks credentials with a registry. Returns a token that replaces the password from now on, or an empty text.
    async fn login(&self, server: &str, auth: RegistryAuth) -> Result<String>;
    /// Returns the digest and the platforms of an image in its registry.
    async fn distribution(&self, reference: &str, auth: RegistryAuth) -> Result<Distribution>;
    /// Returns the same for the image of this host, whatever a registry has under its name.
    async fn describe_own(&self, reference: &str) -> Result<Distribution>;
    /// Lets a name stand for one image for each platform. Gets those from their nodes that this host lacks.
    async fn set_platforms(&self, reference: &str, images: Vec<PlatformBuild>) -> Result<()>;

    /// Loads images from an archive. With platforms, fails if the archive has no image for them.
    async fn load(&self, archive: Upload, platforms: &[String]) -> Result<mpsc::Receiver<Progress>>;
    /// Returns images as one archive, for some platforms or, without any, for all that a name has. Fails before writing anything if
    /// one of them does not exist.
    async fn save(&self, references: Vec<String>, platforms: &[String]) -> Result<Archive>;
    /// Returns the layers that this host lacks for an image with this configuration and name.
    async fn missing_layers(&self, config: Vec<u8>, name: &str) -> Result<Vec<MissingLayer>>;
    /// Stores a piece of a missing layer.
    async fn append_layer(&self, piece: LayerPiece) -> Result<()>;
    /// Creates an image whose missing layers have arrived, and returns its ID.
    async fn complete(&self, config: Vec<u8>, name: &str) -> Result<String>;
    /// Creates an image from a container and its writable layer, and returns the image's ID.
    async fn commit(&self, image: NewImage, layer: Archive) -> Result<String>;
    /// Creates an image from a root file system and returns its ID.
    async fn import(&self, archive: Upload, import: ImportParameters) -> Result<String>;
    /// Downloads a file, such as an archive to import.
    async fn download(&self, url: &str) -> Result<Upload>;
}

/// Limits for clients that share the images of this host with the services of its swarm. Each method returns the reason of a refusal.
pub trait ImageRules: Send + Sync + 'static {
    /// Checks that the image with this ID may be removed.
    fn check_removal(&self, id: &str) -> Result<()>;
    /// Checks the settings for the containers of a build.
    fn check_build(&self, settings: &skep_types::container::HostConfig) -> Result<()>;
}

/// The images of this host, for the containers that are created from them or mount them.
pub trait ContainerImages: Send + Sync + 'static {
    /// Finds an image by reference or ID. Fails with 404 and Docker's text, or with 400 for a malformed reference.
    fn image(&self, reference: &str) -> Result<ImageInfo>;
    /// Returns the number of images.
    fn count(&self) -> usize;
    /// Returns the directories of an image's unpacked layers, topmost first. Fails with 404, or with 500 if a layer is damaged.
    fn lower(&self, id: &str) -> Result<Vec<PathBuf>>;
}

/// Images to pull from a registry, or to push to it.
#[derive(Debug, Clone, Default)]
pub struct Transfer {
    /// Name with a tag or digest. Without them, all tags are meant.
    pub reference: String,
    /// Platform such as `linux/arm64`. Empty means that of the host, or any when pushing.
    pub platform: String,
    /// Credentials.
    pub auth: RegistryAuth,
}

/// Max size of a [`LayerPiece`] in bytes, compressed or not. A piece is kept in memory.
pub const MAX_LAYER_PIECE: usize = 8 << 20;

/// A layer that a client has to send.
#[derive(Debug, Clone)]
pub struct MissingLayer {
    /// Digest of its uncompressed archive.
    pub diff_id: String,
    /// Number of bytes of this archive that have already arrived.
    pub offset: u64,
}

/// A part of a layer's uncompressed archive.
#[derive(Debug, Clone)]
pub struct LayerPiece {
    /// Digest of the whole archive.
    pub diff_id: String,
    /// Position of the part in the archive.
    pub offset: u64,
    /// The part.
    pub bytes: Vec<u8>,
    /// True if `bytes` were compressed for the transfer.
    pub is_compressed: bool,
}

/// An image to create from a container.
#[derive(Debug, Clone, Default)]
pub struct NewImage {
    /// The container.
    pub container: ContainerInfo,
    /// Settings that replace those of the container.
    pub config: ContainerConfig,
    /// Name of the image; may be empty.
    pub reference: String,
    /// Dockerfile instructions to apply.
    pub changes: Vec<String>,
    /// Author of the image.
    pub author: String,
    /// Comment on the change.
    pub comment: String,
}

/// An image to create from a root file system.
#[derive(Debug, Clone, Default)]
pub struct ImportParameters {
    /// Name of the image; may be empty.
    pub reference: String,
    /// Dockerfile instructions to apply.
    pub changes: Vec<String>,
    /// Comment on the change.
    pub comment: String,
    /// Platform such as `linux/arm64`. Empty means that of the host.
    pub platform: String,
}

/// A build step of an image.
#[derive(Debug, Clone, Default)]
pub struct ImageStep {
    /// Time of the step.
    pub created: Time,
    /// Instruction that was run.
    pub created_by: String,
    /// Comment on the step.
    pub comment: String,
    /// Size of the layer in bytes; 0 if the step created none.
    pub size: u64,
}

/// An image that was built for a platform.
#[derive(Debug, Clone)]
pub struct PlatformBuild {
    /// As images have it: `arm64`.
    pub architecture: String,
    /// ID of the image.
    pub id: String,
    /// The node that has built it. `None` for this host.
    pub node: Option<skep_types::NodeId>,
}

/// Information about an image in a registry.
#[derive(Debug, Clone, Default)]
pub struct Distribution {
    /// Paths that the image declares as volumes. `None` for an index, whose images each have their own.
    pub volumes: Option<Vec<String>>,
    /// Media type of the manifest.
    pub media_type: String,
    /// Digest of the manifest, `sha256:…`.
    pub digest: String,
    /// Size of the manifest in bytes.
    pub size: u64,
    /// Platforms as (operating system, architecture).
    pub platforms: Vec<(String, String)>,
    /// The manifest or index, as the registry sent it.
    pub manifest: Vec<u8>,
}
