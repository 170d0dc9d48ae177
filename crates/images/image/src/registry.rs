//! Registries: pulls and pushes images, and checks credentials. Blobs are streamed and never held in memory.

use std::collections::BTreeSet;
use std::path::PathBuf;

use skep_types::host::Progress;
use tokio::sync::mpsc;

use crate::index::short;

mod auth;
mod client;
mod connect;
mod download;
mod fetch;
mod login;
mod manifest;
mod outside;
mod pull;
mod push;
#[cfg(test)]
mod tests;
mod upload;

pub(crate) use client::{LIMITED, Unreachable};
pub(crate) use connect::{Clients, RegistryTimeout};
pub use download::RemoteFile;
pub(crate) use fetch::BlobTransfer;
pub use pull::PendingPull;
pub(crate) use pull::{MAX_LAYERS, RemoteImage};
pub(crate) use push::Uploads;

/// Max size in bytes of a manifest, configuration or other document. Real ones are much smaller.
pub(crate) const MAX_DOCUMENT: usize = 8 << 20;

/// Options for access to registries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegistryOptions {
    /// Registries that may use plain HTTP or an unknown certificate, in addition to those on the loopback interface:
    /// `host[:port]`, or a range of addresses such as `10.0.0.0/8`.
    pub insecure: BTreeSet<String>,
    /// Mirrors that are tried before `docker.io`, in order: `host[:port]`, with the prefix `http://` for plain HTTP.
    pub mirrors: Vec<String>,
    /// Directory with certificates for registries, in subdirectories named `host[:port]`.
    pub certificates: PathBuf,
    /// Number of layers of an image that are downloaded in parallel. `None` means Docker's default.
    pub downloads: Option<usize>,
    /// Number of layers of an image that are uploaded in parallel. `None` means Docker's default.
    pub uploads: Option<usize>,
    /// Number of attempts in a row that may yield no data of a layer. `None` means Docker's default.
    pub attempts: Option<u32>,
}

impl RegistryOptions {
    /// Returns the mirrors of a registry. As in Docker, only Docker Hub has some.
    pub(crate) fn mirrors_of(&self, registry: &str) -> &[String] {
        if registry == "docker.io" { &self.mirrors } else { &[] }
    }
}

impl Default for RegistryOptions {
    fn default() -> Self {
        let certificates = "/etc/docker/certs.d".into();
        Self { insecure: BTreeSet::new(), mirrors: Vec::new(), certificates, downloads: None, uploads: None, attempts: None }
    }
}

/// Sends a progress report. The receiver may be gone.
async fn report(progress: &mpsc::Sender<Progress>, digest: &str, status: &str, bytes: Option<(u64, u64)>) {
    let id = if digest.contains(':') { short(digest) } else { digest.to_owned() };
    let step = Progress { id, status: status.to_owned(), bytes, ..Progress::default() };
    let _ = progress.send(step).await;
}
