//! This host's membership in a swarm: no member, a worker, or a manager that also runs an agent.
//!
//! Covers init, join, leave, role changes, certificate renewal and the restart from the state on disk. The crate
//! connects `agent`, `manager` and `wire`. It makes no decisions about tasks.

#![deny(unsafe_code)]

#[cfg(test)]
extern crate self as skep_node;

mod address;
mod backup;
mod error;
mod files;
mod follow;
mod identity;
mod images;
mod join;
mod keys;
mod leave;
mod local;
mod lock;
mod node;
mod renew;
mod repair;
mod resume;
mod role;
mod running;
mod runtime;
mod volumes;
mod watch;

pub use node::{ManagerExtensions, SwarmNode};
pub use skep_agent::Underlay;
/// Functions of the daemon that managers use.
pub use skep_manager::{
    AlertSender, AuthorityError, CertificateAuthority, Misdirected, PlacedOrder, Prober, RenewalAdvice, ScaleSources,
    SecretDrivers, SwarmBackups, SwarmTarget,
};
pub use volumes::NodeVolumeLink;
