//! Copies of the files in volumes: backups, moves to other nodes, and standbys. [`crate::volumes`] owns the volumes themselves.

pub(crate) mod backups;
pub mod moving;
pub mod standby;
mod writes;

pub use backups::trees;
