//! Connections to the managers, as a trait that simulations implement. Implementations do not retry.

use std::time::Duration;

use async_trait::async_trait;
use skep_types::gossip::Gossip;
use skep_types::logs::LogMessage;
use skep_types::object::TlsInfo;
use skep_types::session::AgentMessage;
use skep_types::tunnel::TunnelMessage;
use skep_types::{NodeId, Time};
use skep_wire::{HANDSHAKE_TIMEOUT, ManagerClient, SessionStream, Tls, TunnelStream, WireError};
use tokio::sync::mpsc;

/// Connects an agent to managers and other nodes.
#[async_trait]
pub trait Uplink: Send + Sync + 'static {
    /// Opens a session with the manager at `addr` (`ip:port`). Messages from `outgoing` are sent to it. `period` is the expected
    /// time between heartbeats.
    ///
    /// # Errors
    /// Returns [`WireError`] if the manager rejects the session or is not reachable.
    async fn session(
        &self,
        addr: &str,
        outgoing: mpsc::Receiver<AgentMessage>,
        period: Duration,
    ) -> Result<SessionStream, WireError>;

    /// Sends logs to the manager at `addr`, which requested them. Returns when the manager has received all of them or
    /// disconnects.
    ///
    /// # Errors
    /// Returns [`WireError`] if the manager is not reachable or the connection fails.
    async fn logs(&self, addr: &str, messages: mpsc::Receiver<LogMessage>) -> Result<(), WireError>;

    /// Opens a tunnel to the manager at `addr`, which requested it. Messages from `outgoing` are sent to it.
    ///
    /// # Errors
    /// Returns [`WireError`] if the manager rejects the tunnel or is not reachable within `within`.
    async fn tunnel(
        &self,
        addr: &str,
        outgoing: mpsc::Receiver<TunnelMessage>,
        within: Duration,
    ) -> Result<TunnelStream, WireError> {
        drop((outgoing, within));
        Err(WireError::Connect { addr: addr.to_owned(), cause: "this network does not support tunnels".into() })
    }

    /// Sends a report to the node at `addr` (`ip:port`). Used while no manager is reachable.
    ///
    /// # Errors
    /// Returns [`WireError`] if the node is not reachable within `within` or has another ID.
    async fn gossip(&self, addr: &str, node: NodeId, gossip: Gossip, within: Duration) -> Result<(), WireError> {
        drop((node, gossip, within));
        Err(WireError::Connect { addr: addr.to_owned(), cause: "this network does not support gossip".into() })
    }

    /// Returns the trusted root, the issuer of this node's certificate and its validity, for the node's description.
    fn tls(&self) -> Option<(TlsInfo, (Time, Time))> {
        None
    }
}

/// Connections over TLS. Each session uses the node's current certificate.
pub struct TlsUplink(pub Tls);

#[async_trait]
impl Uplink for TlsUplink {
    async fn session(
        &self,
        addr: &str,
        outgoing: mpsc::Receiver<AgentMessage>,
        period: Duration,
    ) -> Result<SessionStream, WireError> {
        ManagerClient::for_session(addr, &self.0, period.into())?.session(outgoing, HANDSHAKE_TIMEOUT).await
    }

    async fn logs(&self, addr: &str, messages: mpsc::Receiver<LogMessage>) -> Result<(), WireError> {
        ManagerClient::patient(addr, &self.0)?.logs(messages).await
    }

    async fn tunnel(
        &self,
        addr: &str,
        outgoing: mpsc::Receiver<TunnelMessage>,
        within: Duration,
    ) -> Result<TunnelStream, WireError> {
        ManagerClient::patient(addr, &self.0)?.tunnel(outgoing, within).await
    }

    async fn gossip(&self, addr: &str, node: NodeId, gossip: Gossip, within: Duration) -> Result<(), WireError> {
        ManagerClient::new(addr, Some(node), &self.0)?.gossip(gossip, within).await
    }

    fn tls(&self) -> Option<(TlsInfo, (Time, Time))> {
        Some(self.0.info())
    }
}
