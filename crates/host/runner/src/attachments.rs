//! Connects the engine to the attachments of the agent, which requests addresses on overlay networks from the managers.

use std::sync::Arc;

use async_trait::async_trait;
use skep_agent::Attachments;
use skep_engine_api::{OverlayAttachments, Result, TaskEngine};
use skep_types::NetworkId;
use skep_types::attach::{AttachmentRequest, HeldAddress};

/// The agent's attachments for use by the engine.
#[derive(Debug, Clone)]
pub struct AgentAttachments(pub Arc<Attachments>);

#[async_trait]
impl OverlayAttachments for AgentAttachments {
    async fn hold(&self, desired: AttachmentRequest) -> Result<HeldAddress> {
        self.0.hold(desired).await
    }

    fn release(&self, container: &str, network: Option<NetworkId>) {
        self.0.release(container, network);
    }

    fn adopt(&self, held: &[HeldAddress]) {
        self.0.adopt(held);
    }
}

/// Disconnects containers from networks whose attachment they have lost. Never returns.
pub async fn evict_lost(attachments: Arc<Attachments>, engine: Arc<dyn TaskEngine>) {
    loop {
        let (held, why) = attachments.lost().await;
        engine.evict(&held, &why).await;
    }
}
