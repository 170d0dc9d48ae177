//! Sends the requests by which deploys are judged, while this host's manager is the leader.

use std::net::Ipv4Addr;

use async_trait::async_trait;
use skep_node::Prober;
use skep_types::answers::{Answer, PortAnswers, ProbeRequest, StackAddress};
use tokio::io::DuplexStream;

/// The network of this host.
pub(super) struct HttpProber;

#[async_trait]
impl Prober for HttpProber {
    async fn visit(&self, node: Ipv4Addr, address: &StackAddress) -> Answer {
        skep_api::visit(node, address).await
    }

    async fn probe(&self, connection: DuplexStream, request: &ProbeRequest) -> Result<PortAnswers, String> {
        skep_api::probe_task(connection, request).await
    }
}
