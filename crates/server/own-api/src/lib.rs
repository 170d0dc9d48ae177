//! Requests and responses of Skep's own API, `/skep/v1/…`, for the daemon and the commands. Responses that only the web page reads have
//! their types there.
//!
//! Client and daemon can be of different releases, so fields are only added, as an `Option` or with `#[serde(default)]`. Times are texts in
//! RFC 3339 unless a field names another form. Types with secrets lack `Debug`.
//!
//! Users read the first paragraph of each doc comment: `cargo xtask tables` copies it to `docs/reference/api.md`.

#![forbid(unsafe_code)]

pub mod access;
pub mod alerts;
pub mod backups;
pub mod build;
pub mod data;
pub mod deploy;
pub mod entry;
pub mod forecast;
pub mod history;
pub mod images;
pub mod load;
pub mod network;
pub mod plan;
pub mod recovery;
pub mod scale;
pub mod swarm;
pub mod volumes;
pub mod why;
