//! Copies of the files in volumes: backups, moves to other nodes, and standbys.
//!
//! `skep-engine` owns the volumes themselves, and keeps containers from running without the lease of their standby. This crate reads and
//! replaces their files, as users and managers order.

#![forbid(unsafe_code)]

mod api;
mod backups;
mod histories;
pub mod moving;
pub mod standby;

pub use api::LocalVolumeData;
pub use backups::trees;
