//! The contract between `engine`, which runs containers, and `linux`, which calls the kernel.
//!
//! ```text
//!   engine ──► Runtime, NetHost ◄── linux
//!     │                               │ starts
//!     ├────── shim, logfiles ──────► shim of each container
//!     └────── reach ───────────────► helper for the files of containers and builds
//! ```
//!
//! The engine calls the kernel through two traits: [`runtime::Runtime`] for containers and [`net::NetHost`] for networks. The
//! shims and the helper are separate processes. [`shim`] and [`reach`] define the messages that they exchange with the daemon, and
//! [`logfiles`] defines how shim and daemon share a container's log. [`resources`] has the limits of containers.
//!
//! A shim outlives the daemon that started it, also during an upgrade. Serialized names therefore never change.

#![forbid(unsafe_code)]

pub mod logfiles;
pub mod net;
pub mod reach;
pub mod resources;
pub mod runtime;
pub mod shim;
