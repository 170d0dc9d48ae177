//! Serves the API to other nodes that call the containers of tasks on this host.

use std::sync::Arc;

use async_trait::async_trait;
use skep_api::ApiState;
use skep_runner::TunnelApi;
use skep_swarm_host::NodeServer;
use tokio::io::DuplexStream;

/// The API of this host.
pub(crate) struct Tunnels(pub(crate) ApiState, pub(crate) Arc<NodeServer>);

#[async_trait]
impl TunnelApi for Tunnels {
    async fn container(&self, id: String, io: DuplexStream) {
        skep_api::serve_container(self.0.clone(), id, io).await;
    }

    async fn containers(&self, io: DuplexStream) {
        Arc::clone(&self.1).serve(io).await;
    }

    async fn network(&self, io: DuplexStream) {
        skep_api::serve_network(self.0.clone(), io).await;
    }
}
