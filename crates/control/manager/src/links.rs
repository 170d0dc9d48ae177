//! Connections to other managers, and the time of the last message from each. The connections are behind a trait, so
//! that the simulator can replace the network. There is at most one connection per manager and kind.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use skep_raft::{MemberAddress, MessageKind, Transport, TransportError};
use skep_types::NodeId;
use skep_types::gossip::PORT;
use skep_types::moving::{VolumeOrder, VolumeReport};
use skep_types::sync::lock;
use skep_wire::{ControlAnswer, ControlCall, ManagerClient, Payload, RaftMessage, Tls, WireError};
use tokio::runtime::Handle;
use tokio::time::Instant;

/// Maximum number of entries; more than any swarm has managers. Beyond it, all entries are dropped.
const MAX_ENTRIES: usize = 64;

/// The error text for raft messages from a member that was permanently removed.
pub(crate) const REMOVED: &str = "this manager was removed from the swarm";

/// Converts the error text with which a manager rejected a raft message.
#[must_use]
pub fn raft_error(addr: String, cause: String) -> TransportError {
    if cause == REMOVED { TransportError::Removed { addr } } else { TransportError::Refused { addr, cause } }
}

/// A connection to the volumes of a node.
#[async_trait]
pub trait VolumeOrders: Send + Sync + 'static {
    /// Sends an order, or queries its state.
    ///
    /// # Errors
    /// [`WireError`] if the node does not answer before the timeout `within`, or rejects the order.
    async fn order(&self, order: VolumeOrder, within: Duration) -> Result<VolumeReport, WireError>;
}

#[async_trait]
impl VolumeOrders for skep_wire::VolumeClient {
    async fn order(&self, order: VolumeOrder, within: Duration) -> Result<VolumeReport, WireError> {
        skep_wire::VolumeClient::order(self, order, within).await
    }
}

/// A shared connection to the volumes of a node.
pub type VolumeClient = Arc<dyn VolumeOrders>;

/// Connections to other managers.
#[async_trait]
pub trait Links: Send + Sync + 'static {
    /// Sends a raft message. The caller sets the timeout.
    ///
    /// # Errors
    /// [`TransportError`] if there is no answer.
    async fn raft(&self, target: &MemberAddress, message: RaftMessage) -> Result<Vec<u8>, TransportError>;

    /// Calls the manager at `addr`.
    ///
    /// # Errors
    /// [`WireError`] if there is no answer before the timeout `within`.
    async fn control(&self, addr: &str, call: ControlCall, within: Duration) -> Result<ControlAnswer, WireError>;

    /// Returns a client for the volumes of a node. `None` if these connections do not support that.
    ///
    /// # Errors
    /// [`WireError`] if the address is invalid.
    fn volumes(&self, node: NodeId, addr: Ipv4Addr) -> Result<Option<VolumeClient>, WireError> {
        let _ = (node, addr);
        Ok(None)
    }
}

/// TLS connections that are kept open.
pub struct TlsLinks {
    tls: Tls,
    /// Runtime of the connections. Callers can belong to another one, whose threads are busy.
    runtime: Option<Handle>,
    open: Mutex<BTreeMap<(String, String), ManagerClient>>,
}

impl TlsLinks {
    /// Creates connections that use these certificates. They belong to the current runtime.
    #[must_use]
    pub fn new(tls: Tls) -> Self {
        Self { tls, runtime: Handle::try_current().ok(), open: Mutex::default() }
    }

    /// Returns the connection to a manager. With an empty node id, any manager at the address is accepted.
    fn get(&self, addr: &str, node_id: &str) -> Result<ManagerClient, WireError> {
        let key = (addr.to_owned(), node_id.to_owned());
        let mut open = lock(&self.open);
        if let Some(c) = open.get(&key) {
            return Ok(c.clone());
        }
        let _context = self.runtime.as_ref().map(Handle::enter);
        let c = ManagerClient::new(addr, node_id.parse().ok(), &self.tls)?;
        if open.len() >= MAX_ENTRIES {
            open.clear();
        }
        open.insert(key, c.clone());
        Ok(c)
    }
}

#[async_trait]
impl Links for TlsLinks {
    async fn raft(&self, target: &MemberAddress, message: RaftMessage) -> Result<Vec<u8>, TransportError> {
        let fail = |e: WireError| match e {
            WireError::Denied { addr, message } | WireError::Failed { addr, message } => raft_error(addr, message),
            e => TransportError::Unreachable { addr: target.addr.clone(), cause: e.to_string() },
        };
        let client = self.get(&target.addr, &target.node_id).map_err(fail)?;
        client.raft(message).await.map_err(fail)
    }

    async fn control(&self, addr: &str, call: ControlCall, within: Duration) -> Result<ControlAnswer, WireError> {
        self.get(addr, "")?.control(call, within).await
    }

    fn volumes(&self, node: NodeId, addr: Ipv4Addr) -> Result<Option<VolumeClient>, WireError> {
        let _context = self.runtime.as_ref().map(Handle::enter);
        let client = skep_wire::VolumeClient::new(&SocketAddr::from((addr, PORT)).to_string(), node, &self.tls)?;
        Ok(Some(Arc::new(client)))
    }
}

/// The time of the last message from each member, by raft id.
#[derive(Debug, Default)]
pub(crate) struct Contacts(Mutex<BTreeMap<u64, Instant>>);

impl Contacts {
    /// Records a message from a member.
    pub(crate) fn heard(&self, raft_id: u64) {
        let mut all = lock(&self.0);
        if all.len() >= MAX_ENTRIES {
            all.clear();
        }
        all.insert(raft_id, Instant::now());
    }

    /// The time of the last message from a member, if any.
    pub(crate) fn last(&self, raft_id: u64) -> Option<Instant> {
        lock(&self.0).get(&raft_id).copied()
    }
}

/// Sends raft's messages over [`Links`].
pub(crate) struct RaftLinks {
    pub(crate) links: Arc<dyn Links>,
    pub(crate) contacts: Arc<Contacts>,
    /// The raft id of this member.
    pub(crate) from: u64,
}

#[async_trait]
impl Transport for RaftLinks {
    async fn call(&self, target: &MemberAddress, kind: MessageKind, bytes: Vec<u8>) -> Result<Vec<u8>, TransportError> {
        let message = RaftMessage { kind: kind.code(), from: self.from, target: target.id, bytes: Payload(bytes) };
        let answer = self.links.raft(target, message).await?;
        self.contacts.heard(target.id);
        Ok(answer)
    }
}
