//! The file server on real mounts, with a standby in the same process.

#![allow(clippy::unwrap_used)]

mod durable;
mod history;
mod model;
mod pair;
