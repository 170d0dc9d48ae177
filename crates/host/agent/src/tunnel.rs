//! Tunnels from managers to this host. The executor decides which calls a tunnel allows.

use std::sync::Arc;
use std::time::Duration;

use skep_types::tunnel::{TunnelMessage, TunnelRequest};
use tokio::sync::mpsc;

use crate::agent::AgentState;

/// Max tunnels at the same time, one per client.
pub(crate) const CLIENTS: usize = 64;
/// Max messages buffered for the manager. When the buffer is full, the sender waits.
const OUT: usize = 4;
/// Timeout for connecting to the manager that requested the tunnel.
const CONNECT: Duration = Duration::from_secs(5);

/// Opens the requested tunnel in the background.
pub(crate) fn serve(inner: &Arc<AgentState>, ask: TunnelRequest) {
    let Ok(slot) = inner.tunnels.clone().try_acquire_owned() else {
        tracing::warn!(task = %ask.task, "agent: tunnel rejected: too many clients");
        return;
    };
    let inner = inner.clone();
    inner.runtime.clone().spawn(async move {
        let (out, outgoing) = mpsc::channel(OUT);
        // Cannot fail: the channel is empty.
        let _ = out.send(TunnelMessage::Begin { ask: ask.id }).await;
        match inner.config.uplink.tunnel(&ask.manager, outgoing, CONNECT).await {
            Ok(incoming) => {
                // The slot stays occupied until the stream closes, even if an exec took over the connection and the
                // executor returned.
                let io = skep_wire::tunnel::stream(incoming, out, slot);
                let served = match ask.network {
                    true => inner.config.executor.network(io).await,
                    false if ask.containers => inner.config.executor.containers(io).await,
                    false => inner.config.executor.tunnel(ask.task, io).await,
                };
                if let Err(e) = served {
                    tracing::debug!(task = %ask.task, error = %e.message, "agent: tunnel failed");
                }
            }
            Err(e) => {
                tracing::debug!(manager = ask.manager, error = %e, "agent: cannot connect to the manager that requested a tunnel")
            }
        }
    });
}
