//! The server: accepts connections, performs the TLS handshake and checks whether the caller's certificate allows the
//! call.

use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use skep_pki::Identity;
use skep_types::control::{CertificateRequest, ControlError, IssuedCertificate};
use skep_types::session::{AgentMessage, ManagerMessage};
use skep_types::spec::Role;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_rustls::TlsAcceptor;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

use crate::conn::{Conn, OnReceived, PeerInfo};
use crate::images::ImageHandler;
use crate::journal::JOURNAL_PROTOCOL;
use crate::message::{
    CertificateAnswer, ControlAnswer, ControlCall, Empty, Gossip, LogMessage, Payload, RaftAnswer, RaftMessage, RootAnswer,
    TunnelMessage,
};
use crate::volumes::VolumeHandler;
use crate::{HANDSHAKE_TIMEOUT, KeepAlive, MAX_GOSSIP, MAX_MESSAGE, PATIENT, PATIENT_PROTOCOL, SERVED, Tls};

/// Generated gRPC code.
#[allow(missing_docs, unreachable_pub, clippy::all, unused)]
pub(crate) mod rpc {
    include!(concat!(env!("OUT_DIR"), "/skep.Ca.rs"));
    include!(concat!(env!("OUT_DIR"), "/skep.Raft.rs"));
    include!(concat!(env!("OUT_DIR"), "/skep.Control.rs"));
    include!(concat!(env!("OUT_DIR"), "/skep.Dispatcher.rs"));
    include!(concat!(env!("OUT_DIR"), "/skep.Gossip.rs"));
    include!(concat!(env!("OUT_DIR"), "/skep.Images.rs"));
    include!(concat!(env!("OUT_DIR"), "/skep.Volumes.rs"));
}

/// Max concurrent handshakes: the agents of a lost manager arrive together. Further connections wait in the kernel's queue.
const HANDSHAKES: usize = 4096;
/// Max accepted connections that wait for the HTTP server, which takes them immediately.
const ACCEPTED: usize = 16;
/// Max messages buffered for a tunnel. When the buffer is full, the sender waits.
const TUNNEL_OUT: usize = 4;
/// Max messages buffered for an agent. When the buffer is full, the session waits.
const SESSION_OUT: usize = 16;

/// Handles the calls to a manager. The caller's identity has been verified.
#[async_trait]
pub trait Handler: Send + Sync + 'static {
    /// Returns the swarm's root certificate and the current time.
    async fn root(&self) -> RootAnswer;
    /// Issues the first certificate of a joining node.
    async fn issue(&self, request: CertificateRequest) -> Result<IssuedCertificate, ControlError>;
    /// Renews the certificate of a node.
    async fn renew(&self, who: Identity, csr: String) -> Result<IssuedCertificate, ControlError>;
    /// Handles a raft message from another manager.
    async fn raft(&self, who: Identity, message: RaftMessage) -> Result<Vec<u8>, String>;
    /// Handles a call from another manager.
    async fn control(&self, who: Identity, call: ControlCall) -> ControlAnswer;
    /// Called when a connection of a node has delivered data, at most several times a second.
    fn received(&self, who: Identity) {
        let _ = who;
    }
    /// Runs an agent's session until this returns.
    async fn session(&self, who: Identity, peer: SocketAddr, incoming: AgentStream, out: mpsc::Sender<ManagerMessage>);
    /// Receives requested logs from an agent until this returns.
    async fn logs(&self, who: Identity, incoming: LogStream);
    /// Receives a requested tunnel from an agent. It closes when `out` is dropped.
    async fn tunnel(&self, who: Identity, incoming: TunnelStream, out: mpsc::Sender<TunnelMessage>) {
        // By default, tunnels are closed immediately.
        drop((who, incoming, out));
    }
}

/// Handles messages from other nodes. The sender's identity has been verified.
pub trait GossipHandler: Send + Sync + 'static {
    /// Handles a node's report about its tasks.
    fn receive(&self, sender: Identity, gossip: Gossip);
}

/// Messages from the other end of a tunnel. Ends when that end closes or the connection fails.
pub type TunnelStream = std::pin::Pin<Box<dyn tokio_stream::Stream<Item = TunnelMessage> + Send>>;

/// Messages from an agent. Ends when the agent closes the session or the connection fails.
pub type AgentStream = std::pin::Pin<Box<dyn tokio_stream::Stream<Item = AgentMessage> + Send>>;

/// Log messages from an agent. Ends after the last one or when the connection fails.
pub type LogStream = std::pin::Pin<Box<dyn tokio_stream::Stream<Item = LogMessage> + Send>>;

/// A running server. Dropping it stops the server and closes its connections.
#[derive(Debug)]
pub struct Server {
    stop: watch::Sender<bool>,
    addr: SocketAddr,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop.send_replace(true);
    }
}

impl Server {
    /// Serves the calls to a manager until dropped.
    ///
    /// # Errors
    /// Fails if the listener has no address.
    pub fn start(listener: TcpListener, tls: Tls, handler: Arc<dyn Handler>) -> std::io::Result<Self> {
        let noted = Arc::clone(&handler);
        Self::open(listener, tls, &routes(ManagerService(handler)), Arc::new(move |who| noted.received(who)), None)
    }

    /// Serves the calls of other nodes until dropped: their reports, requests for images, and volumes that move to this host.
    ///
    /// # Errors
    /// Fails if the listener has no address.
    pub fn start_peer(
        listener: TcpListener,
        tls: Tls,
        gossip: Arc<dyn GossipHandler>,
        images: Arc<dyn ImageHandler>,
        volumes: Arc<dyn VolumeHandler>,
    ) -> std::io::Result<Self> {
        let gossip = rpc::gossip_server::GossipServer::new(GossipService(gossip)).max_decoding_message_size(MAX_GOSSIP);
        let routes = Routes::new(gossip).add_service(crate::images::service(images));
        let routes = routes.add_service(crate::volumes::service(Arc::clone(&volumes)));
        Self::open(listener, tls, &routes, Arc::new(|_| {}), Some(volumes))
    }

    fn open(
        listener: TcpListener,
        tls: Tls,
        routes: &Routes,
        received: OnReceived,
        journals: Option<Arc<dyn VolumeHandler>>,
    ) -> std::io::Result<Self> {
        let addr = listener.local_addr()?;
        let (stop, stopped) = watch::channel(false);
        let serve = |alive| serve(routes.clone(), alive, stopped.clone());
        let targets = Targets { quick: serve(SERVED), patient: serve(PATIENT), journals };
        tokio::spawn(accept(listener, tls, targets, received, stopped));
        Ok(Self { stop, addr })
    }

    /// Returns the listen address.
    #[must_use]
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }
}

/// Channel for connections that are passed to the HTTP server.
type ConnectionSender = mpsc::Sender<Result<Conn, std::io::Error>>;

/// Targets for new connections, selected by their ALPN protocol.
#[derive(Clone)]
struct Targets {
    quick: ConnectionSender,
    patient: ConnectionSender,
    journals: Option<Arc<dyn VolumeHandler>>,
}

/// Returns the routes of a manager's services.
fn routes(service: ManagerService) -> Routes {
    let ca = rpc::ca_server::CaServer::new(service.clone());
    let raft = rpc::raft_server::RaftServer::new(service.clone())
        .max_decoding_message_size(MAX_MESSAGE)
        .max_encoding_message_size(MAX_MESSAGE);
    let control = rpc::control_server::ControlServer::new(service.clone())
        .max_decoding_message_size(MAX_MESSAGE)
        .max_encoding_message_size(MAX_MESSAGE);
    let dispatcher = rpc::dispatcher_server::DispatcherServer::new(service)
        .max_decoding_message_size(MAX_MESSAGE)
        .max_encoding_message_size(MAX_MESSAGE);
    Routes::new(ca).add_service(raft).add_service(control).add_service(dispatcher)
}

/// Starts an HTTP server that closes silent connections after the time in `alive`.
fn serve(routes: Routes, alive: KeepAlive, mut until: watch::Receiver<bool>) -> ConnectionSender {
    let (tx, rx) = mpsc::channel(ACCEPTED);
    let router = tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(alive.interval))
        .http2_keepalive_timeout(Some(alive.timeout))
        .initial_stream_window_size(4 * 1024 * 1024)
        .initial_connection_window_size(16 * 1024 * 1024)
        .add_routes(routes);
    tokio::spawn(async move {
        let end = async move {
            // An error means that the server was dropped, which has the same effect.
            let _ = until.wait_for(|s| *s).await;
        };
        if let Err(e) = router.serve_with_incoming_shutdown(ReceiverStream::new(rx), end).await {
            tracing::warn!(error = %e, "wire: server ended");
        }
    });
    tx
}

async fn accept(listener: TcpListener, tls: Tls, targets: Targets, received: OnReceived, mut stop: watch::Receiver<bool>) {
    let slots = Arc::new(Semaphore::new(HANDSHAKES));
    loop {
        let Ok(slot) = slots.clone().acquire_owned().await else { return };
        let accepted = tokio::select! {
            a = listener.accept() => a,
            _ = stop.wait_for(|s| *s) => return,
        };
        let (tcp, remote) = match accepted {
            Ok(a) => a,
            Err(e) => {
                tracing::warn!(error = %e, "wire: accepting a connection failed");
                // Probably out of file descriptors: avoid a busy loop.
                tokio::time::sleep(std::time::Duration::from_millis(50)).await;
                continue;
            }
        };
        let tls = tls.clone();
        let targets = targets.clone();
        let received = received.clone();
        let stop = stop.clone();
        tokio::spawn(async move {
            if let Err(e) = handshake(tcp, remote, &tls, targets, received, stop).await {
                tracing::debug!(%remote, error = %e, "wire: handshake failed");
            }
            drop(slot);
        });
    }
}

/// Performs the handshake, and passes the connection to its target.
async fn handshake(
    tcp: TcpStream,
    remote: SocketAddr,
    tls: &Tls,
    targets: Targets,
    received: OnReceived,
    stop: watch::Receiver<bool>,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    tcp.set_nodelay(true)?;
    let acceptor = TlsAcceptor::from(tls.state().server.clone());
    let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(tcp)).await??;
    let identity = match stream.get_ref().1.peer_certificates().and_then(|c| c.first()) {
        Some(cert) => Some(skep_pki::identity(cert)?),
        None => None,
    };
    let target = match stream.get_ref().1.alpn_protocol() {
        Some(JOURNAL_PROTOCOL) => {
            let (handler, caller) = targets.journals.zip(identity).ok_or("only nodes send journals, and only to this port")?;
            let (tcp, tls) = stream.into_inner();
            handler.journals(caller, crate::journal::stream(tcp.into_std()?, tls.into())?);
            return Ok(());
        }
        Some(PATIENT_PROTOCOL) => targets.patient,
        _ => targets.quick,
    };
    // Sending fails if the server has stopped in the meantime.
    drop(target.send(Ok(Conn::new(stream, PeerInfo { remote, identity }, received, stop))).await);
    Ok(())
}

#[derive(Clone)]
struct ManagerService(Arc<dyn Handler>);

#[derive(Clone)]
struct GossipService(Arc<dyn GossipHandler>);

#[async_trait]
impl rpc::gossip_server::Gossip for GossipService {
    async fn tell(&self, r: Request<Gossip>) -> Result<Response<Empty>, Status> {
        let who = node(&r)?;
        self.0.receive(who, r.into_inner());
        Ok(Response::new(Empty {}))
    }
}

fn peer<T>(r: &Request<T>) -> Result<PeerInfo, Status> {
    r.extensions().get::<PeerInfo>().copied().ok_or_else(|| Status::internal("connection without peer information"))
}

pub(crate) fn node<T>(r: &Request<T>) -> Result<Identity, Status> {
    peer(r)?.identity.ok_or_else(|| Status::unauthenticated("a certificate of the swarm is required"))
}

pub(crate) fn manager<T>(r: &Request<T>) -> Result<Identity, Status> {
    let who = node(r)?;
    if who.role == Role::Manager {
        Ok(who)
    } else {
        Err(Status::permission_denied("Permission denied: unauthorized peer role: rpc error: only managers may do this"))
    }
}

#[async_trait]
impl rpc::ca_server::Ca for ManagerService {
    async fn root(&self, _: Request<Empty>) -> Result<Response<RootAnswer>, Status> {
        Ok(Response::new(self.0.root().await))
    }

    async fn issue(&self, r: Request<CertificateRequest>) -> Result<Response<CertificateAnswer>, Status> {
        Ok(Response::new(CertificateAnswer(self.0.issue(r.into_inner()).await)))
    }

    async fn renew(&self, r: Request<CertificateRequest>) -> Result<Response<CertificateAnswer>, Status> {
        let who = node(&r)?;
        Ok(Response::new(CertificateAnswer(self.0.renew(who, r.into_inner().csr).await)))
    }
}

#[async_trait]
impl rpc::raft_server::Raft for ManagerService {
    async fn call(&self, r: Request<RaftMessage>) -> Result<Response<RaftAnswer>, Status> {
        let who = manager(&r)?;
        let bytes = self.0.raft(who, r.into_inner()).await.map_err(Status::failed_precondition)?;
        Ok(Response::new(RaftAnswer { bytes: Payload(bytes) }))
    }
}

#[async_trait]
impl rpc::control_server::Control for ManagerService {
    async fn call(&self, r: Request<ControlCall>) -> Result<Response<ControlAnswer>, Status> {
        let who = manager(&r)?;
        Ok(Response::new(self.0.control(who, r.into_inner()).await))
    }
}

type Tunnelled = std::pin::Pin<Box<dyn tokio_stream::Stream<Item = Result<TunnelMessage, Status>> + Send>>;
type Outgoing = std::pin::Pin<Box<dyn tokio_stream::Stream<Item = Result<ManagerMessage, Status>> + Send>>;

#[async_trait]
impl rpc::dispatcher_server::Dispatcher for ManagerService {
    type SessionStream = Outgoing;
    type TunnelStream = Tunnelled;

    async fn tunnel(&self, r: Request<Streaming<TunnelMessage>>) -> Result<Response<Tunnelled>, Status> {
        let who = node(&r)?;
        let (tx, rx) = mpsc::channel(TUNNEL_OUT);
        let handler = self.0.clone();
        let whole =
            |m: Result<TunnelMessage, Status>| m.inspect_err(|e| tracing::debug!(error = %e, "wire: tunnel failed")).ok();
        let incoming: TunnelStream = Box::pin(r.into_inner().map_while(whole));
        tokio::spawn(async move { handler.tunnel(who, incoming, tx).await });
        Ok(Response::new(Box::pin(ReceiverStream::new(rx).map(Ok))))
    }

    async fn session(&self, r: Request<Streaming<AgentMessage>>) -> Result<Response<Outgoing>, Status> {
        let (who, peer) = (node(&r)?, peer(&r)?);
        let (tx, rx) = mpsc::channel(SESSION_OUT);
        let handler = self.0.clone();
        let incoming: AgentStream = Box::pin(r.into_inner().map_while(Result::ok));
        tokio::spawn(async move { handler.session(who, peer.remote, incoming, tx).await });
        Ok(Response::new(Box::pin(ReceiverStream::new(rx).map(Ok))))
    }

    async fn logs(&self, r: Request<Streaming<LogMessage>>) -> Result<Response<Empty>, Status> {
        let who = node(&r)?;
        self.0.logs(who, Box::pin(r.into_inner().map_while(Result::ok))).await;
        Ok(Response::new(Empty {}))
    }
}
