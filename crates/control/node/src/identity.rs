//! The key by which a host is the same node when it joins again, and the refusal of its clones.

use std::sync::Arc;

use skep_types::certificate::ReturningHost;
use skep_types::control::{ControlError, LocalState};
use skep_types::underlay::HostKey;

use crate::error::internal;
use crate::leave::clean_host;
use crate::node::NodeContext;

/// Returns the key (PEM), unless it is missing or damaged.
pub(crate) fn stored(shared: &NodeContext) -> Option<String> {
    shared.files.host_key().ok().filter(|pem| skep_pki::host_key(pem).is_ok())
}

/// Returns the digest of this host's key, if it has one.
pub(crate) fn existing(shared: &NodeContext) -> Option<HostKey> {
    skep_pki::host_key(&stored(shared)?).ok()
}

/// Returns the digest of this host's key. The first call draws it. A host without one works, but joins again as a new node.
pub(crate) fn key(shared: &NodeContext) -> Option<HostKey> {
    existing(shared).or_else(|| {
        let drawn = skep_pki::key_pair().map_err(std::io::Error::other).and_then(|(pem, _)| shared.files.save_host_key(&pem));
        drawn.inspect_err(|error| tracing::warn!(%error, "swarm: cannot store the key of this host")).ok()?;
        existing(shared)
    })
}

/// Returns the proof for a signing request, if this host has been a node before.
pub(crate) async fn proof(shared: &NodeContext, csr: &str) -> Result<Option<ReturningHost>, ControlError> {
    let Some(pem) = stored(shared) else { return Ok(None) };
    let proof = skep_pki::prove_host(&pem, csr).map_err(|e| internal("sign with the key of this host", e))?;
    Ok(Some(ReturningHost { proof, hostname: shared.executor.describe().await.hostname }))
}

/// Gives up a key that another machine may have, too.
pub(crate) fn forget(shared: &NodeContext) -> Result<(), ControlError> {
    shared.files.remove_host_key().map_err(|e| internal("remove the key of this host", e))
}

/// Stops this host's part of the swarm, because `original` runs as the same node. It stays stopped after a restart: otherwise it would
/// take over the node, with old files, as soon as the original is off.
pub(crate) async fn refuse(shared: &Arc<NodeContext>, original: &str) -> Result<(), ControlError> {
    let mut slot = shared.running.lock().await;
    let Some(running) = slot.as_mut() else { return Ok(()) };
    let refusal = format!(
        "this machine is a clone: {original} runs as the same node. To make it a new node, give it its own host name, and run `skep swarm leave --force` and `skep \
         swarm join`. If this is the original, switch off the other machine and run `skep swarm renew`"
    );
    tracing::error!("swarm: {refusal}");
    running.disk.refusal.clone_from(&refusal);
    let saved = shared.files.save(&running.disk).map_err(|e| internal("write swarm state", e));
    shared.set_view(|view| {
        view.state = LocalState::Error;
        view.error = refusal;
        view.manager = None;
    });
    if let Some(running) = slot.take() {
        running.stop().await;
    }
    clean_host(shared).await.and(saved)
}
