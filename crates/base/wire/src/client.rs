//! Calls to a manager. They are never retried here: only the caller knows whether a call can be repeated.

use std::error::Error as _;
use std::pin::Pin;
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use skep_pki::{CA_NAME, JoinToken};
use skep_types::NodeId;
use skep_types::control::{CertificateRequest, ControlError, IssuedCertificate};
use skep_types::pace::Pace;
use skep_types::session::{AgentMessage, ManagerMessage};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::connect::{TlsSource, channel};
use crate::message::{ControlAnswer, ControlCall, Empty, Gossip, LogMessage, RaftMessage, RootAnswer, TunnelMessage};
use crate::server::rpc::{
    ca_client::CaClient, control_client::ControlClient, dispatcher_client::DispatcherClient, gossip_client::GossipClient,
    raft_client::RaftClient,
};
use crate::{CONNECT_TIMEOUT, HANDSHAKE_TIMEOUT, MAX_MESSAGE, Tls, TunnelStream, WireError, tls};

/// Timeout of a request for a certificate. Each one has a connection of its own.
const JOIN_TIMEOUT: Duration = CONNECT_TIMEOUT.saturating_add(HANDSHAKE_TIMEOUT);

/// A client for one manager. Clones share the connection.
#[derive(Debug, Clone)]
pub struct ManagerClient {
    addr: String,
    channel: Channel,
}

/// Formats a status and its causes without repetitions. Failed connections repeat the same text and contain a
/// meaningless "transport error".
fn chain(s: &Status) -> String {
    let mut all = vec![s.message().to_owned()];
    let mut source = s.source();
    while let Some(e) = source {
        let text = e.to_string();
        if !all.iter().any(|known| known.contains(&text)) {
            all.push(text);
        }
        source = e.source();
    }
    if all.len() > 1 {
        all.retain(|text| text != "transport error");
    }
    all.join(": ")
}

pub(crate) fn failure(addr: &str, s: &Status) -> WireError {
    let addr = addr.to_owned();
    let cause = chain(s);
    match s.code() {
        Code::PermissionDenied | Code::Unauthenticated => WireError::Denied { addr, message: s.message().to_owned() },
        Code::Unavailable | Code::Unknown | Code::Cancelled => WireError::Connect { addr, cause },
        _ => WireError::Failed { addr, message: cause },
    }
}

pub(crate) async fn in_time<T>(
    addr: &str,
    after: Duration,
    f: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, WireError> {
    match tokio::time::timeout(after, f).await {
        Ok(Ok(r)) => Ok(r.into_inner()),
        Ok(Err(s)) => Err(failure(addr, &s)),
        Err(_) => Err(WireError::Timeout { addr: addr.to_owned(), after }),
    }
}

impl ManagerClient {
    /// Creates a client for the manager at `addr` (`host:port`). With `node`, the manager must have that node's
    /// certificate.
    ///
    /// # Errors
    /// Returns [`WireError::Connect`] if the address is invalid. The connection is opened by the first call.
    pub fn new(addr: &str, node: Option<NodeId>, tls: &Tls) -> Result<Self, WireError> {
        let name = node.map_or_else(|| CA_NAME.to_owned(), |n| n.to_string());
        Ok(Self { addr: addr.to_owned(), channel: channel(addr, &name, TlsSource::Node(tls.clone()))? })
    }

    /// Creates a client for a session whose heartbeats have this pace.
    ///
    /// # Errors
    /// See [`ManagerClient::new`].
    pub fn for_session(addr: &str, tls: &Tls, pace: Pace) -> Result<Self, WireError> {
        Ok(Self { addr: addr.to_owned(), channel: channel(addr, CA_NAME, TlsSource::Session(tls.clone(), pace))? })
    }

    /// Creates a client for logs and tunnels, whose connections have longer timeouts.
    ///
    /// # Errors
    /// See [`ManagerClient::new`].
    pub fn patient(addr: &str, tls: &Tls) -> Result<Self, WireError> {
        Ok(Self { addr: addr.to_owned(), channel: channel(addr, CA_NAME, TlsSource::Patient(tls.clone()))? })
    }

    /// Returns the manager's address.
    #[must_use]
    pub fn addr(&self) -> &str {
        &self.addr
    }

    /// Sends a request to the leader.
    ///
    /// # Errors
    /// Returns [`WireError`] if there is no response.
    #[boxed]
    pub async fn control(&self, call: ControlCall, after: Duration) -> Result<ControlAnswer, WireError> {
        let mut c = ControlClient::new(self.channel.clone())
            .max_decoding_message_size(MAX_MESSAGE)
            .max_encoding_message_size(MAX_MESSAGE);
        in_time(&self.addr, after, c.call(call)).await
    }

    /// Sends a raft message. The caller sets the timeout.
    ///
    /// # Errors
    /// Returns [`WireError`] if there is no response.
    #[boxed]
    pub async fn raft(&self, message: RaftMessage) -> Result<Vec<u8>, WireError> {
        let mut c =
            RaftClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE).max_encoding_message_size(MAX_MESSAGE);
        Ok(c.call(message).await.map_err(|s| failure(&self.addr, &s))?.into_inner().bytes.0)
    }

    /// Renews this node's certificate.
    ///
    /// # Errors
    /// Returns [`WireError`] if there is no response. The inner error is the manager's.
    #[boxed]
    pub async fn renew(&self, request: CertificateRequest) -> Result<Result<IssuedCertificate, ControlError>, WireError> {
        let mut c = CaClient::new(self.channel.clone());
        Ok(in_time(&self.addr, JOIN_TIMEOUT, c.renew(request)).await?.0)
    }

    /// Sends a report to another node.
    ///
    /// # Errors
    /// Returns [`WireError`] if the node is not reachable within `after` or does not belong to this swarm.
    #[boxed]
    pub async fn gossip(&self, gossip: Gossip, after: Duration) -> Result<(), WireError> {
        in_time(&self.addr, after, GossipClient::new(self.channel.clone()).tell(gossip)).await.map(drop)
    }

    /// Sends logs to the manager that requested them. Returns when the manager has received all of them or stops
    /// reading.
    ///
    /// # Errors
    /// Returns [`WireError`] if the manager is not reachable or the connection fails.
    #[boxed]
    pub async fn logs(&self, messages: mpsc::Receiver<LogMessage>) -> Result<(), WireError> {
        let mut c = DispatcherClient::new(self.channel.clone()).max_encoding_message_size(MAX_MESSAGE);
        c.logs(ReceiverStream::new(messages)).await.map(drop).map_err(|s| failure(&self.addr, &s))
    }

    /// Opens a tunnel to the manager that requested it. Messages from `outgoing` are sent to it; its messages arrive in
    /// the returned stream.
    ///
    /// # Errors
    /// Returns [`WireError`] if the manager rejects the tunnel or is not reachable within `after`.
    #[boxed]
    pub async fn tunnel(&self, outgoing: mpsc::Receiver<TunnelMessage>, after: Duration) -> Result<TunnelStream, WireError> {
        let mut c = DispatcherClient::new(self.channel.clone())
            .max_decoding_message_size(MAX_MESSAGE)
            .max_encoding_message_size(MAX_MESSAGE);
        let stream = in_time(&self.addr, after, c.tunnel(ReceiverStream::new(outgoing))).await?;
        // The connection must live as long as the stream.
        let kept = self.clone();
        let whole = move |m: Result<TunnelMessage, Status>| {
            m.inspect_err(|e| tracing::debug!(manager = kept.addr, error = %e, "wire: tunnel failed")).ok()
        };
        let whole: TunnelStream = Box::pin(stream.map_while(whole));
        Ok(whole)
    }

    /// Opens an agent's session. Messages from `outgoing` are sent to the manager; its messages arrive in the returned
    /// stream.
    ///
    /// # Errors
    /// Returns [`WireError`] if the manager rejects the session or is not reachable within `after`.
    #[boxed]
    pub async fn session(&self, outgoing: mpsc::Receiver<AgentMessage>, after: Duration) -> Result<SessionStream, WireError> {
        let mut c = DispatcherClient::new(self.channel.clone())
            .max_decoding_message_size(MAX_MESSAGE)
            .max_encoding_message_size(MAX_MESSAGE);
        let stream = in_time(&self.addr, after, c.session(ReceiverStream::new(outgoing))).await?;
        // The connection must live as long as the stream.
        let (addr, kept) = (self.addr.clone(), self.clone());
        let said: SessionStream = Box::pin(stream.map(move |m| {
            let _ = &kept;
            m.map_err(|s| failure(&addr, &s))
        }));
        Ok(said)
    }
}

/// Messages from the manager. Ends when the manager closes the session; the last item is an error if the connection
/// failed.
pub type SessionStream = Pin<Box<dyn tokio_stream::Stream<Item = Result<ManagerMessage, WireError>> + Send>>;

/// Fetches the root certificate and the current time from the manager at `addr` and checks the certificate against the
/// token. The server itself cannot be verified yet.
///
/// # Errors
/// Returns [`WireError::Pki`] with the text `remote CA does not match fingerprint` for a wrong certificate, or another
/// [`WireError`] if there is no response.
#[boxed]
pub async fn fetch_root(addr: &str, token: &JoinToken) -> Result<RootAnswer, WireError> {
    let mut c = CaClient::new(channel(addr, CA_NAME, TlsSource::Fixed(tls::unverified()?))?);
    let root = in_time(addr, JOIN_TIMEOUT, c.root(Empty {})).await?;
    token.check_root(&root.pem)?;
    Ok(root)
}

/// Requests the first certificate of a node from a manager, which is verified with `root_pem`.
///
/// # Errors
/// Returns [`WireError`] if there is no response. The inner error is the manager's.
#[boxed]
pub async fn request_certificate(
    addr: &str,
    root_pem: &str,
    request: CertificateRequest,
) -> Result<Result<IssuedCertificate, ControlError>, WireError> {
    let mut c = CaClient::new(channel(addr, CA_NAME, TlsSource::Fixed(tls::joiner(root_pem)?))?);
    Ok(in_time(addr, JOIN_TIMEOUT, c.issue(request)).await?.0)
}
