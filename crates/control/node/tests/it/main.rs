//! Nodes with real sockets and logs.

#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

mod former;
mod keys;
mod outdated;
mod quorum;
mod repair;
mod swarm;
mod testbed;
