//! Runs the tasks of a swarm as containers.
//!
//! ```text
//!   agent ──► Executor ◄── runner ──► TaskEngine, TaskImages ◄── engine, image
//! ```
//!
//! The agent decides about the next step of each task. [`TaskRunner`] performs it: it pulls the image, converts the task into a
//! container with Docker's swarm labels, starts it, and reports how it ends. The containers are the only state. A new daemon finds
//! the tasks of its predecessor by their labels.

#![forbid(unsafe_code)]

mod arriving;
mod attached;
mod attachments;
mod container;
mod copies;
mod creations;
mod entry;
mod executor;
mod expand;
#[cfg(test)]
mod fixtures;
mod hooks;
mod hostname;
mod lenders;
mod listening;
mod logs;
mod probe;
mod starts;
mod unhealthy;

pub use attachments::{AgentAttachments, evict_lost};
pub use entry::{HostEntry, HostEntryInput};
pub use executor::{DiskState, NodeSettings, TaskRunner, TunnelApi};
