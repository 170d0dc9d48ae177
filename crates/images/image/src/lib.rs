//! Image store of one host: pulls and pushes images, loads archives and unpacks layers for overlay mounts.
//!
//! [`ImageStore`] is the entry point. Images arrive from registries and archives, or are made on this host from layers.
//! Input is never trusted: every blob is hashed while it is written, its size is limited to the declared one, and no entry
//! of a layer can leave its directory. [`LocalImages`] offers the store to the Engine API, [`HostImages`] to containers and tasks.

#![forbid(unsafe_code)]

mod api;
mod archive;
mod arrival;
mod attestation;
mod blobs;
mod builder;
mod bundle;
mod cache;
mod chunks;
mod clean;
mod collect;
mod commit;
mod compress;
mod config;
mod damage;
mod digest;
mod durable;
mod emulators;
mod error;
mod executables;
mod exported;
mod files;
mod history;
mod import;
mod index;
mod indexes;
mod intake;
mod keep;
mod layers;
mod layout;
mod neighbours;
mod outage;
mod outside_cache;
mod owner;
mod pace;
mod platform;
mod platform_sets;
mod program;
mod rebuild;
mod receive;
mod registry;
mod remove;
mod resolve;
mod send;
mod sharing;
mod stacks;
mod store;
mod tasks;
mod unpublished;

pub use api::LocalImages;
pub use attestation::{Attestation, package_url};
pub use builder::ImageBuilder;
pub use bundle::{Bundler, ImageBundle, ImageParts};
pub use cache::{CachedResult, Pruned};
pub use chunks::Chunks;
pub use commit::Commit;
pub use emulators::emulated_platforms;
pub use error::ImageError;
pub use keep::ImageLayer;
pub use outside_cache::{BlobSource, OutsideCache, StepLayers, describe_steps};
pub use owner::ImageOwner;
pub use pace::UploadLimit;
pub use platform::{host_platform, parse_platform};
pub use registry::{PendingPull, RegistryOptions, RemoteFile};
pub use skep_dockerfile::Platform;
pub use skep_types::reference::{InvalidReference, Reference};
pub use store::{ImageStore, StoreContent};
pub use tasks::HostImages;
