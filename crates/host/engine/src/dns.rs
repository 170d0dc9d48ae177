//! DNS resolver of a container. Names of services, tasks and containers are resolved from records in memory, all others
//! by upstream servers.
//!
//! The sockets are in the container's namespace, but the daemon serves them. The network manager replaces the records
//! when they change.

mod answer;
mod forward;
#[doc(hidden)]
pub mod fuzz;
mod host;
mod serve;
mod stack;
mod table;

pub use forward::{SocketOpener, Upstream};
pub use host::host_dns;
pub(crate) use host::{reachable_servers, read_dns};
pub use serve::{DnsSockets, Resolver};
pub use stack::StackMember;
pub use table::{DnsTable, NetNames};
