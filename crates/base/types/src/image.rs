//! Images that no registry has. The nodes of a swarm get them from each other.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::file::Bytes;
use crate::object::{Node, Service};
use crate::spec::{Mount, MountKind, TaskSpec};
use crate::{NodeId, Time};

/// Max images in a node's report. A report must not delay the heartbeats that share its connection: it takes about 100 KB.
pub const MAX_REPORTED: usize = 500;

/// The IDs of the images that share a name, by architecture as images have it: `amd64`, `arm64`.
pub type PlatformImages = BTreeMap<String, String>;

/// The image of a service that no registry has. It stays the same if its tag moves to another build.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImagePin {
    /// ID of the image: the digest of its configuration, from which the content of all layers follows.
    pub id: String,
    /// A node that had the image when the service got it.
    pub node: NodeId,
    /// Time at which the image got its name there.
    #[serde(default)]
    pub named: Time,
    /// All images of the name, including `id`. Empty if it has only one platform.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub platforms: PlatformImages,
}

impl ImagePin {
    /// Name of the images that are mounted by their ID, on the nodes that fetch them.
    pub const MOUNTED: &str = "skep-files";

    /// Returns an image for one platform.
    #[must_use]
    pub fn new(id: String, node: NodeId, named: Time) -> Self {
        Self { id, node, named, platforms: PlatformImages::new() }
    }

    /// Returns the IDs of its images. They identify a build, whichever node has named it.
    #[must_use]
    pub fn ids(&self) -> Vec<&String> {
        if self.platforms.is_empty() { vec![&self.id] } else { self.platforms.values().collect() }
    }

    /// Returns the image of a mount that names it by its ID, such as the files that `skep up` has sent. No registry can provide it.
    #[must_use]
    pub fn of_mount(mount: &Mount) -> Option<Self> {
        let is_id = mount.kind == MountKind::Image && mount.source.starts_with("sha256:");
        // The reports of the nodes show which of them have it.
        is_id.then(|| Self::new(mount.source.clone(), NodeId(0), Time::default()))
    }
}

impl TaskSpec {
    /// Returns the images that a task needs and that no registry has, each with its name.
    pub fn pins(&self) -> impl Iterator<Item = (ImagePin, &str)> {
        let own = self.image_pin.iter().flat_map(move |pin| pin.ids().into_iter().map(move |id| self.one_image(pin, id)));
        own.chain(self.container.mounts.iter().filter_map(ImagePin::of_mount).map(|pin| (pin, ImagePin::MOUNTED)))
    }

    /// Returns one image of the pin with its name. The digest of several platforms is that of their index, so it is left out.
    fn one_image(&self, pin: &ImagePin, id: &str) -> (ImagePin, &str) {
        let full = self.container.image.as_str();
        let name = if pin.platforms.is_empty() { full } else { full.split_once('@').map_or(full, |(name, _)| name) };
        (ImagePin::new(id.to_owned(), pin.node, pin.named), name)
    }

    /// Returns the spec as a node gets it: with the one image for its platform.
    #[must_use]
    pub fn for_node(&self, node: Option<&Node>) -> Self {
        let mut spec = self.clone();
        if let Some(pin) = self.image_pin.as_ref().filter(|pin| !pin.platforms.is_empty()) {
            let own = node.and_then(|node| pin.platforms.get(skep_units::architecture(&node.description.architecture)));
            let (pin, name) = self.one_image(pin, own.unwrap_or(&pin.id));
            (spec.image_pin, spec.container.image) = (Some(pin), name.to_owned());
        }
        spec
    }
}

impl Service {
    /// Returns the images of the current spec, and those of the previous one for a rollback, as in [`TaskSpec::pins`].
    pub fn pins(&self) -> impl Iterator<Item = (ImagePin, &str)> {
        std::iter::once(&self.spec).chain(self.previous_spec.as_deref()).flat_map(|spec| spec.task.pins())
    }
}

/// The IDs of the images without a registry that services, deploys and the histories of stacks name.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NeededImages {
    /// All of them.
    pub all: std::collections::BTreeSet<String>,
    /// The images that `skep up` has deployed.
    pub deployed: std::collections::BTreeSet<String>,
}

/// An image that a node has and that no registry has, as far as the node knows.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HeldImage {
    /// ID of the image.
    pub id: String,
    /// Full names with a tag or with the digest of the manifest: `docker.io/library/api:1`.
    pub names: Vec<String>,
    /// Time at which the image last got a name.
    #[serde(default)]
    pub named: Time,
    /// Size of the image's files in bytes.
    #[serde(default)]
    pub size: u64,
    /// The images of those of its names that have several platforms.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub platforms: BTreeMap<String, PlatformImages>,
}

impl HeldImage {
    /// True if `target` is the image's ID or one of its full names.
    #[must_use]
    pub fn is(&self, target: &str) -> bool {
        self.id == target || self.names.iter().any(|name| name == target)
    }
}

/// A node that has an image, or had it when it was last reachable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageHolder {
    /// ID of the node.
    pub node: NodeId,
    /// Host name of the node.
    pub hostname: String,
    /// Address at which other nodes reach it.
    pub addr: Option<Ipv4Addr>,
    /// True if the node is ready.
    pub ready: bool,
    /// The image. Its names are empty if the node has not reported it since the leader was elected.
    pub image: HeldImage,
    /// Right of this host to read the image there. Managers need none.
    #[serde(skip)]
    pub ticket: Option<Arc<ImageTicket>>,
}

impl ImageHolder {
    /// Returns the image that a service gets for one of its full names.
    #[must_use]
    pub fn pin(&self, name: &str) -> ImagePin {
        let platforms = self.image.platforms.get(name).cloned().unwrap_or_default();
        ImagePin { platforms, ..ImagePin::new(self.image.id.clone(), self.node, self.image.named) }
    }
}

/// Right of a node to read an image of other nodes, signed by a manager.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageTicket {
    /// The node that may read the image.
    pub node: NodeId,
    /// ID of the image, or the digest under which a registry has it.
    pub image: String,
    /// End of the ticket.
    pub until: Time,
    /// Certificate of the manager (PEM).
    pub chain: String,
    /// Signature of the other fields.
    pub signature: Bytes,
}

/// An image of the swarm: one that no registry has, or one of a service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SwarmImage {
    /// ID of the image. Empty if it is from a registry.
    #[serde(default)]
    pub id: String,
    /// Names with a tag, in short form: `api:1`. Without any, the image is known by its digest only.
    #[serde(default)]
    pub names: Vec<String>,
    /// Digest of the manifest or index. Empty if it is not known: images without a registry get it when a service first uses them.
    #[serde(default)]
    pub digest: String,
    /// Size of the image's files in bytes. `None` if no manager knows it.
    #[serde(default)]
    pub size: Option<u64>,
    /// Host names of the nodes that have the image, and whether they are ready.
    #[serde(default)]
    pub nodes: Vec<(String, bool)>,
    /// Origin of the image.
    #[serde(default)]
    pub source: ImageSource,
    /// As images have it: `arm64`. Only if the image shares a name with those of other platforms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub architecture: Option<String>,
}

/// Origin of an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImageSource {
    /// A registry has the image.
    Registry(String),
    /// Only nodes of the swarm have the image.
    Swarm {
        /// Host name of the node on which it was built or loaded. Empty if no node knows it.
        builder: String,
        /// Time at which it last got a name there.
        named: Time,
        /// Number of managers that keep a copy, and of those that have to. Both are 0 if no service needs the image.
        copies: (usize, usize),
    },
}

impl Default for ImageSource {
    fn default() -> Self {
        Self::Registry(String::new())
    }
}

/// Manifest and configuration of an image.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ImageDocuments {
    /// The manifest. Its layers are compressed, so a registry gets the same manifest when the image is pushed.
    pub manifest: Bytes,
    /// Media type of the manifest.
    pub media_type: String,
    /// The configuration.
    pub config: Bytes,
    /// The index that lists the manifest, if the image was requested by the digest of an index.
    #[serde(default)]
    pub index: Bytes,
}

/// Request for the rest of a layer.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LayerRequest {
    /// ID of the image, or the digest under which a registry has it.
    pub image: String,
    /// Digest of the layer in the image's manifest.
    pub layer: String,
    /// Number of bytes that the receiver already has.
    #[serde(default)]
    pub offset: u64,
    /// Right to read the image. Managers need none.
    #[serde(default)]
    pub ticket: Option<Arc<ImageTicket>>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::{Availability, Role};

    #[test]
    fn node_gets_the_image_of_its_platform_and_copies_get_all() {
        let mut spec = TaskSpec::default();
        spec.container.image = "web:1@sha256:index".to_owned();
        spec.image_pin = Some(ImagePin::new("x".to_owned(), NodeId(1), Time(1)));
        let images = |spec: &TaskSpec| Vec::from_iter(spec.pins().map(|(pin, name)| format!("{} {name}", pin.id)));
        let on = |spec: &TaskSpec, architecture: &str| {
            let mut node = Node::new(NodeId(2), Role::Worker, Availability::Active);
            architecture.clone_into(&mut node.description.architecture);
            images(&spec.for_node(Some(&node)))
        };
        assert_eq!(on(&spec, "aarch64"), ["x web:1@sha256:index"]);
        let platforms = [("amd64", "x"), ("arm64", "a")].map(|(name, id)| (name.to_owned(), id.to_owned()));
        spec.image_pin.as_mut().unwrap().platforms = platforms.into();
        assert_eq!(images(&spec), ["x web:1", "a web:1"]);
        assert_eq!([on(&spec, "aarch64"), on(&spec, "x86_64")], [["a web:1"], ["x web:1"]]);
    }
}
