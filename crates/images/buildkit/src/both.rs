//! A client that has sent its files with the request, and offers everything else on its session.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use skep_build::{BuildClient, BuildFailure, ContextSelection, FileSink};
use skep_engine_api::AgentConnection;
use skep_types::host::RegistryAuth;
use tokio::sync::watch;

/// The two parts of the client.
pub(crate) struct Both {
    pub(crate) files: Arc<dyn BuildClient>,
    pub(crate) session: Arc<dyn BuildClient>,
    /// Credentials of the request by registry. They are complete before the client opens its session.
    pub(crate) credentials: BTreeMap<String, RegistryAuth>,
}

#[async_trait]
impl BuildClient for Both {
    async fn read(&self, context: &str, path: &str) -> Result<Option<Vec<u8>>, BuildFailure> {
        self.files.read(context, path).await
    }

    async fn fetch(
        &self,
        context: &str,
        selection: &ContextSelection,
        to: &Path,
        received: &watch::Sender<u64>,
    ) -> Result<(), BuildFailure> {
        self.files.fetch(context, selection, to, received).await
    }

    async fn secret(&self, id: &str) -> Result<Option<Vec<u8>>, BuildFailure> {
        self.session.secret(id).await
    }

    async fn ssh(&self, id: &str) -> Result<Option<Box<dyn AgentConnection>>, BuildFailure> {
        self.session.ssh(id).await
    }

    async fn credentials(&self, registry: &str) -> Result<RegistryAuth, BuildFailure> {
        match self.credentials.get(registry) {
            Some(given) => Ok(given.clone()),
            None => self.session.credentials(registry).await,
        }
    }

    async fn send(&self, from: &Path, to: FileSink, output: usize) -> Result<(), BuildFailure> {
        self.session.send(from, to, output).await
    }
}
