//! Replicates a log of byte strings among the managers.
//!
//! This crate wraps the consensus library. A caller proposes bytes; all members apply the same bytes in the same order, and the
//! proposer receives the result. The log is stored in its own format. The crate does not interpret the bytes and must not
//! depend on the crates that do (state, planning, engine).

#![deny(unsafe_code)]

mod changes;
mod config;
mod dir_storage;
mod error;
mod facade;
pub mod gate;
mod handover;
mod incoming;
mod keys;
mod leadership;
mod log;
mod machine;
mod members;
mod monitor;
mod network;
mod open;
mod probe;
pub mod repair;
mod rotation;
mod runtime;
pub mod sim_disk;
mod snapshot_file;
mod snapshots;
mod storage;
mod sync;
mod timer;
mod turns;
mod views;

pub use config::{MAX_PROPOSAL_BYTES, RaftConfig};
pub use dir_storage::DirStorage;
pub use error::{HandleError, OpenError, ProposeError, TransportError};
pub use facade::Raft;
pub use gate::spawn;
pub use keys::{KeyId, KeyRing, LogKey};
pub use log::LogError;
pub use machine::{SnapshotFn, StateMachine};
pub use members::{Leadership, Member, MemberAddress, RaftMetrics};
pub use monitor::DiskHealth;
pub use network::{MessageKind, Transport};
pub use runtime::seed_this_thread;
pub use storage::{Storage, StorageFile};
pub use turns::Turns;
