//! The cluster's tables.
//!
//! A [`Store`] is a value, and cloning it is an O(1) snapshot. [`Store::apply`] is a deterministic function of the
//! store and a [`Transaction`], so managers that apply the same log have identical tables. This crate never reads a
//! clock, generates random numbers or performs I/O.
//!
//! # Example
//!
//! Log entries, their transactions and the results. The last two are based on the versions that entry 1 wrote:
//!
//! ```text
//! 1  create web with port 80   1 change
//! 2  create api with port 80   port '80' is already in use by service 'web' (0000000000000000000000001) as an ingress port
//! 3  create api with port 81   1 change
//! 4  update web as of entry 1  1 change
//! 5  delete web as of entry 1  update out of sequence
//! ```

#![deny(unsafe_code)]

mod apply;
mod backup_events;
mod codec;
mod dump;
mod events;
mod index;
mod lookups;
mod sets;
mod stack_events;
mod stacks;
mod store;
mod table;
mod timeline;
mod transaction;
mod volume_events;
mod volumes;

pub use codec::{Unknown, Unreadable, encode_backup, encode_specs, encode_stack, encoded_size};
pub use dump::{Dump, RestoreError};
pub use events::{ROLLED_BACK, event_of};
pub use index::{AddressOwner, NodeReservations};
pub use lookups::{NodeTag, ServiceTag, TaskClass};
pub use store::Store;
pub use transaction::{Change, ObjectKey, Op, Rejection, Transaction};
pub use volumes::{VolumeChanges, keep_lost_volumes};
