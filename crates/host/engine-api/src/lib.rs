//! The contract between those who use containers, images, builds, volumes and networks, and those who own them.
//!
//! The crate that owns the objects implements the traits, and the binary passes the implementations to their users. So no user waits for
//! an implementation to compile:
//!
//! ```text
//!   api ─────► Containers, Execs, Volumes, Networks, Events, Host ◄── engine
//!              Images ◄────────────────────────────────────────────── image
//!              VolumeData ◄────────────────────────────────────────── volume-data
//!              Builds, BuildKit ◄──────────────────────────────────── build, buildkit
//!   runner ──► TaskEngine ◄────────────────────────────────────────── engine
//!              TaskImages ◄────────────────────────────────────────── image
//!   build ───► BuildEngine ◄───────────────────────────────────────── engine
//!   image ───► EventPublisher ◄────────────────────────────────────── engine
//!              SwarmImages ◄───────────────────────────────────────── node, through the binary
//!   engine ──► ContainerImages ◄───────────────────────────────────── image
//!              OverlayAttachments ◄────────────────────────────────── runner
//! ```
//!
//! The calls of the API are asynchronous, identify objects by name or ID, and exchange plain data and channels. An implementation can
//! therefore forward them to another host, for example to offer the containers of a whole swarm behind one socket.
//!
//! To add a call of the API, add a method to the trait of its object, implement it where the object lives (for example in
//! `crates/host/engine/src/api/`), and use it in a handler of `crates/server/api`. Nothing else has to change.

#![forbid(unsafe_code)]

mod attachments;
mod buildkit;
mod builds;
mod containers;
mod credentials;
mod execs;
mod host;
mod images;
mod networks;
mod nodes;
mod settings;
mod steps;
mod tasks;
mod transfers;
mod volumes;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::time::Duration;

use skep_types::container::Event;
use skep_types::control::ControlError;
use tokio::io::AsyncRead;
use tokio::sync::{broadcast, mpsc};

pub use attachments::OverlayAttachments;
pub use buildkit::{AgentConnection, BuildKit, BuildMessage, BuildOutput};
pub use builds::{BuildEvent, BuildInstruction, BuildOrder, BuildProgress, Builds, CacheFilter, CacheKind, CacheRecord};
pub use containers::{AttachOptions, ContainerCount, Containers, CopyOptions, ExitFuture, WaitCondition, Waited};
pub use credentials::{decode_auth, decode_auths};
pub use execs::Execs;
pub use host::{Host, HostInfo};
pub use images::{
    ContainerImages, Distribution, ImageRules, ImageStep, Images, ImportParameters, LayerPiece, MAX_LAYER_PIECE, MissingLayer,
    NewImage, PlatformBuild, Transfer,
};
pub use networks::Networks;
pub use nodes::{SwarmImages, SwarmVolumes, VolumeLink};
pub use settings::{merge_with_container, merge_with_image};
pub use steps::{BuildEngine, StepEnd, StepProgram};
pub use tasks::{Phase, TaskEngine, TaskImages};
pub use transfers::TransferPool;
pub use volumes::{BackupInfo, BackupTarget, NewVolume, RestoreOrder, S3Access, VolumeData, Volumes};

/// Result of a call. The error has a class and a text for the client.
pub type Result<T> = std::result::Result<T, ControlError>;

/// A request body that is read while it arrives.
pub type Upload = Pin<Box<dyn AsyncRead + Send>>;

/// An archive as a stream of chunks. If the archive is incomplete, the last item is an error.
pub type Archive = mpsc::Receiver<std::io::Result<Vec<u8>>>;

/// Standard streams of an attached process. The output ends with the process; dropping the streams detaches.
#[derive(Debug)]
pub struct Stdio {
    /// Input for the process. `None` closes its standard input.
    pub input: mpsc::Sender<Option<Vec<u8>>>,
    /// Output of the process. The flag is true for standard error.
    pub output: mpsc::Receiver<(bool, Vec<u8>)>,
}

/// The events of all objects.
pub trait Events: Send + Sync + 'static {
    /// Returns past events and a receiver for new ones.
    fn subscribe(&self) -> (Vec<Event>, broadcast::Receiver<Event>);

    /// Publishes the event of a removal of unused objects: their kind and the bytes that became free.
    fn pruned(&self, kind: &str, reclaimed: u64);
}

/// Publishes events of images and builds.
pub trait EventPublisher: Send + Sync + 'static {
    /// Publishes an event of an object of this host, with the current time.
    fn emit(&self, kind: &str, action: &str, id: &str, attributes: BTreeMap<String, String>);

    /// Publishes the event of a container from which an image was created, and records how long that took. `reference` is the name of
    /// the image and may be empty.
    fn committed(&self, container: &str, image: &str, reference: &str, comment: &str, took: Duration);
}
