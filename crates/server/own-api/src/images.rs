//! `swarm/images`, `images/…` and `uploads/…`: images without a registry.

use serde::{Deserialize, Serialize};

/// An image of the swarm. It has a registry, or a builder and copies.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListedImage {
    /// Names with tags.
    pub names: Vec<String>,
    /// Empty if it is unknown.
    pub digest: String,
    /// Bytes, if a manager has the number.
    pub size: Option<u64>,
    /// As images have it: `arm64`. Only if it shares a name with the images of other platforms.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub architecture: Option<String>,
    /// Nodes that have it.
    pub nodes: Vec<ImageNode>,
    /// Its registry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registry: Option<String>,
    /// Its origin.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub builder: Option<Builder>,
    /// Copies that protect it from the loss of a node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copies: Option<Copies>,
}

/// A node with an image.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ImageNode {
    /// Name of the node.
    pub hostname: String,
    /// False if the node is down.
    pub ready: bool,
}

/// The node on which an image has got its name.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Builder {
    /// Empty if the node is unknown.
    pub hostname: String,
    /// Seconds since 1970.
    pub time: i64,
}

/// Numbers of copies of an image.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Copies {
    /// Present number.
    pub kept: usize,
    /// 0 if no service needs the image.
    pub wanted: usize,
}

/// A layer that a host lacks.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct MissingLayer {
    /// Digest of the uncompressed layer.
    #[serde(rename = "DiffID")]
    pub diff_id: String,
    /// Uncompressed bytes that have arrived.
    pub offset: u64,
}

/// An image that was fetched or uploaded.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StoredImage {
    /// `sha256:…`.
    #[serde(rename = "ID")]
    pub id: String,
}

/// An image that was built for one platform of a name.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct PlatformImage {
    /// As images have it: `arm64`.
    pub architecture: String,
    /// `sha256:…`.
    #[serde(rename = "ID")]
    pub id: String,
    /// ID of the manager that has built it, unless this host has.
    pub node: Option<String>,
}

/// The images that a name is to stand for.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct PlatformsBody {
    /// One for each architecture.
    pub images: Vec<PlatformImage>,
}
