//! Reads the numbers that autoscaled services follow, while this host's manager is the leader.

use async_trait::async_trait;
use skep_node::ScaleSources;
use tokio::io::DuplexStream;

/// The network and the containers of this host.
pub(super) struct SourceReader;

#[async_trait]
impl ScaleSources for SourceReader {
    async fn get(&self, url: &str, max_bytes: usize) -> Result<Vec<u8>, String> {
        skep_http::fetch(url, max_bytes).await.map(Vec::from)
    }

    async fn run(&self, connections: [DuplexStream; 2], command: &str, max_bytes: usize) -> Result<Vec<u8>, String> {
        skep_api::run_command(connections, command, max_bytes).await
    }
}
