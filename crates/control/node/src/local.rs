//! The agent's session with the manager of the same host. It needs no connection: heartbeats through TLS would take most of the
//! processor time of an idle manager.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use async_trait::async_trait;
use skep_agent::{TlsUplink, Uplink};
use skep_types::Time;
use skep_types::gossip::Gossip;
use skep_types::logs::LogMessage;
use skep_types::object::TlsInfo;
use skep_types::session::AgentMessage;
use skep_types::sync::lock;
use skep_types::tunnel::TunnelMessage;
use skep_wire::{Handler, SessionStream, TunnelStream, WireError};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

/// Max messages that wait for the agent, which may be busy with an earlier one. A connection has buffers of some MiB.
const WAITING: usize = 256;

/// The manager of this host, as long as it accepts sessions.
pub(crate) struct LocalManager {
    addr: SocketAddr,
    handler: Arc<dyn Handler>,
    /// Runtime of the manager. The agent has its own runtime, whose thread must not wait for the manager's work.
    runtime: Handle,
}

/// Reference to the manager of this host, if there is one.
#[derive(Default)]
pub(crate) struct LocalSlot(Mutex<Weak<LocalManager>>);

impl LocalSlot {
    fn lock(&self) -> MutexGuard<'_, Weak<LocalManager>> {
        // The value is replaced as a whole.
        lock(&self.0)
    }

    /// Accepts sessions for the manager at `addr` (`ip:port`) until the returned value is dropped. Returns `None` if the address
    /// is not numeric; the agent then connects to it.
    pub(crate) fn serve(&self, addr: &str, handler: Arc<dyn Handler>) -> Option<Arc<LocalManager>> {
        let manager = Arc::new(LocalManager { addr: addr.parse().ok()?, handler, runtime: Handle::current() });
        *self.lock() = Arc::downgrade(&manager);
        Some(manager)
    }
}

/// Connections of this host's agent.
pub(crate) struct HostUplink {
    pub(crate) remote: TlsUplink,
    pub(crate) local: Arc<LocalSlot>,
}

#[async_trait]
impl Uplink for HostUplink {
    async fn session(
        &self,
        addr: &str,
        outgoing: mpsc::Receiver<AgentMessage>,
        period: Duration,
    ) -> Result<SessionStream, WireError> {
        let local = self.local.lock().upgrade().filter(|manager| addr.parse() == Ok(manager.addr));
        let Some(manager) = local else { return self.remote.session(addr, outgoing, period).await };
        // A connection would also have the role of the current certificate.
        let identity = self.remote.0.identity();
        let peer = manager.addr;
        let handler = Arc::clone(&manager.handler);
        let (sender, incoming) = mpsc::channel(WAITING);
        manager.runtime.spawn(async move {
            handler.session(identity, peer, Box::pin(ReceiverStream::new(outgoing)), sender).await;
        });
        Ok(Box::pin(ReceiverStream::new(incoming).map(Ok)))
    }

    async fn logs(&self, addr: &str, messages: mpsc::Receiver<LogMessage>) -> Result<(), WireError> {
        self.remote.logs(addr, messages).await
    }

    async fn tunnel(
        &self,
        addr: &str,
        outgoing: mpsc::Receiver<TunnelMessage>,
        within: Duration,
    ) -> Result<TunnelStream, WireError> {
        self.remote.tunnel(addr, outgoing, within).await
    }

    async fn gossip(&self, addr: &str, node: skep_types::NodeId, gossip: Gossip, within: Duration) -> Result<(), WireError> {
        self.remote.gossip(addr, node, gossip, within).await
    }

    fn tls(&self) -> Option<(TlsInfo, (Time, Time))> {
        self.remote.tls()
    }
}
