//! Clusters with simulated and real disks.

#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

mod changes;
mod cluster;
mod crash;
mod disk;
mod golden;
mod kit;
mod linear;
mod snapshots;
