//! Runs builds: ready steps in parallel, with a cache, mounts and the client's files.
//!
//! A build has two phases, because BuildKit's clients look at the plan before they let it run:
//!
//! ```text
//!   Order + Client ──plan──► Planned ──run──► Built
//! ```
//!
//! Both phases report to a channel of [`BuildProgress`](skep_engine_api::BuildProgress). Dropping the future of a phase cancels it.
//!
//! ```text
//!   classic API ──► BuildService ─┐             ┌──► image: layers, cache, registries
//!                                 ├──► Builder ─┤
//!   BuildKit ─────► buildkit ─────┘             └──► BuildEngine: programs and files ◄── engine
//! ```
//!
//! [`Builder`] does not know how a client speaks to the daemon. Each API has its own [`BuildClient`], which provides the files of the client.

#![forbid(unsafe_code)]

mod address;
mod agent;
mod builder;
mod cache;
mod caches;
mod classic;
mod client;
mod collect;
mod contexts;
mod copy;
mod examine;
mod export;
pub mod fuzz;
mod gather;
mod git;
mod images;
mod key;
mod limits;
mod order;
mod outputs;
mod outside;
mod program;
mod provenance;
mod remote;
mod report;
mod run;
mod scratch;
mod service;
mod shared;
mod workshop;

pub use address::GitAddress;
pub use builder::{Builder, PlannedBuild};
pub use classic::DOCKERFILE_FOLDER;
pub use client::{BuildClient, ContextSelection, FileSink};
pub use collect::PruneRule;
pub use examine::unbuilt_target;
pub use gather::{CopyPiece, Gathered, PieceOrigin};
pub use order::{BuildFailure, BuildResultUse, Built, Order, Push};
pub use outside::CacheOptions;
pub use provenance::ProvenanceOptions;
pub use report::{Reporter, warn};
pub use scratch::Scratch;
pub use service::{BuildService, NewBuild, read_order};
pub use skep_image::emulated_platforms;
