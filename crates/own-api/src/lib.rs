//! Responses of Skep's own API, `/skep/v1/…`, as the daemon writes them and the commands read them.
//!
//! Client and daemon can be of different releases, so fields are only added, as an `Option` or with `#[serde(default)]`. Times are texts in
//! RFC 3339 unless a field names another form.

#![forbid(unsafe_code)]

pub mod access;
pub mod alerts;
pub mod images;
pub mod load;
