//! The image store with archives and a real registry.

#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

mod archives;
mod login;
mod registry;
