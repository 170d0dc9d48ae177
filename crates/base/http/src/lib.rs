//! The daemon's HTTP client for plugins, log servers, object stores and small documents. Registries have their own client in `image`.

#![forbid(unsafe_code)]

pub mod aws;
mod client;
mod fetch;
mod status;
pub mod tls;

pub use client::{HttpClient, HttpResponse, LIMIT, Url};
pub use fetch::fetch;
pub use status::status;
