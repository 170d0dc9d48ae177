//! The agent: runs the tasks that the managers assign to this host and reports their state.
//!
//! Assignments are stored on disk, so tasks keep running without managers and after a restart. The agent drives one
//! state machine per task through an [`Executor`]. It does not decide what runs, and it accesses the host only through
//! the executor.

#![deny(unsafe_code)]

mod agent;
mod attachments;
mod choice;
mod description;
mod driver;
mod entry;
mod executor;
mod files;
mod gossip;
mod lag;
mod load;
mod logs;
mod plane;
mod reporter;
mod session;
mod stored;
mod tunnel;
mod underlay;
mod uplink;
mod worker;

pub use agent::{Agent, AgentConfig, AgentEvent, GossipReceiver};
pub use attachments::Attachments;
pub use entry::EntryConfig;
pub use executor::{
    ContainerEvent, ExecError, Executor, MovingVolumes, ObservedState, ObservedTask, SharedImages, Started, TaskExit,
};
pub use files::{DirMemory, FileStore};
pub use underlay::{HostFacts, Underlay};
pub use uplink::{TlsUplink, Uplink};
