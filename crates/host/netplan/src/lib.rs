//! Plans the network of a node.
//!
//! The inputs ([`facts::Facts`]) are the data plane from the managers and this node's bridges and containers. The result is the
//! desired state of each network namespace, which [`diff::diff`] turns into ordered steps. This crate is pure: it has no I/O,
//! clock, randomness or hash maps. Crate `linux` applies the steps to the kernel.
//!
//! # Example
//!
//! A container that publishes its port 80 as port 8080 starts on a host with the bridge `docker0`. The new facts lead to two steps in the
//! namespace of the host:
//!
//! ```text
//! AddLink  veth1, port of docker0
//! Nft      skep, set hostany: tcp . 8080 : 172.17.0.2 . 80
//! ```

#![forbid(unsafe_code)]

pub mod arrival;
pub mod diff;
pub mod doctor;
pub mod drift;
#[cfg(test)]
mod example;
pub mod facts;
pub mod host;
pub mod instance;
pub mod nft;
pub mod overlay;
mod planner;
pub mod report;
pub mod sandbox;
pub mod state;
pub mod version;

pub use diff::{NetworkStep, absorb, diff};
pub use instance::Instance;
pub use planner::Planner;
pub use state::{Mac, NetnsState, Ns};
