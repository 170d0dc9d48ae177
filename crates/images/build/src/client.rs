//! The [`BuildClient`] trait: the functions that a build needs from its client's machine.

use std::path::Path;

use async_trait::async_trait;
use skep_engine_api::{AgentConnection, Upload};
use skep_types::host::RegistryAuth;
use tokio::sync::watch;

use crate::order::BuildFailure;

/// Files that a build needs from a context.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ContextSelection {
    /// Patterns of the files to send; empty means all files.
    pub included: Vec<String>,
    /// Patterns of `.dockerignore`, in order. A later pattern overrides an earlier one, and `!` includes files again.
    pub excluded: Vec<String>,
    /// Paths whose symbolic links are followed, because an instruction names them.
    pub followed: Vec<String>,
}

/// Receives the files of a build's result (`--output type=local`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileSink {
    /// A directory of the client.
    Directory,
    /// One archive.
    Archive,
    /// The result is a single file, which the client stores as it is.
    File,
}

fn no_directories(directory: &str) -> BuildFailure {
    BuildFailure::invalid(format!(
        "this client cannot keep a cache in the directory {directory}: use a registry, or docker buildx"
    ))
}

/// The client's side of a build.
#[async_trait]
pub trait BuildClient: Send + Sync + 'static {
    /// Returns a file of a context, or `None` if it does not exist. Used for the Dockerfile and `.dockerignore`. The main context
    /// has an empty name.
    async fn read(&self, context: &str, path: &str) -> Result<Option<Vec<u8>>, BuildFailure>;
    /// Stores files of a context in an empty directory. `received` gets the number of bytes, if the client sends them only
    /// now.
    async fn fetch(
        &self,
        context: &str,
        selection: &ContextSelection,
        to: &Path,
        received: &watch::Sender<u64>,
    ) -> Result<(), BuildFailure>;
    /// Returns a secret, or `None` if the client does not have it.
    async fn secret(&self, id: &str) -> Result<Option<Vec<u8>>, BuildFailure>;
    /// Opens a connection to an SSH agent, or returns `None` if the client does not offer it.
    async fn ssh(&self, id: &str) -> Result<Option<Box<dyn AgentConnection>>, BuildFailure>;
    /// Returns the credentials for a registry. They are empty for anonymous access.
    async fn credentials(&self, registry: &str) -> Result<RegistryAuth, BuildFailure>;
    /// Sends the files of a directory to the client. `output` is the position of the output in the client's list.
    async fn send(&self, from: &Path, to: FileSink, output: usize) -> Result<(), BuildFailure>;
    /// Opens a file in a directory of the client that has a cache.
    async fn open_blob(&self, directory: &str, _digest: &str) -> Result<Upload, BuildFailure> {
        Err(no_directories(directory))
    }
    /// Stores a file in such a directory.
    async fn store_blob(&self, directory: &str, _digest: &str, _from: &Path) -> Result<(), BuildFailure> {
        Err(no_directories(directory))
    }
    /// Applies the client's source policies to an address, such as `docker-image://docker.io/library/alpine:3` or
    /// `https://example.org/a.tar`. Returns the address to use instead, if a policy replaces it.
    ///
    /// # Errors
    /// A policy forbids the source.
    async fn permit(&self, _source: &str) -> Result<Option<String>, BuildFailure> {
        Ok(None)
    }
}
