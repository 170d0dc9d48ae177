//! Volumes on their way to another node: the service on the port for calls of other nodes, and its client. Managers send orders,
//! and the source sends the files. No call returns files.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use async_trait::async_trait;
use skep_pki::Identity;
use skep_types::NodeId;
use skep_types::control::ControlError;
use skep_types::journal::JournalStream;
use skep_types::moving::PassHeader;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use crate::client::{failure, in_time};
use crate::connect::{TlsSource, channel};
use crate::images::refused;
use crate::message::{PassAnswer, PassPart, Payload, VolumeAnswer, VolumeCall, VolumeOrder, VolumeReport};
use crate::server::rpc::volumes_client::VolumesClient;
use crate::server::rpc::volumes_server::{Volumes, VolumesServer};
use crate::server::{manager, node};
use crate::{Tls, WireError};

/// The bytes of a pass. Ends early if the connection is lost.
pub type PassStream = Pin<Box<dyn Stream<Item = Vec<u8>> + Send>>;

/// Handles calls about volumes that move. The caller's identity has been verified.
#[async_trait]
pub trait VolumeHandler: Send + Sync + 'static {
    /// Follows an order of a manager, or returns its state.
    async fn order(&self, caller: Identity, order: VolumeOrder) -> Result<VolumeReport, ControlError>;
    /// Receives a pass of another node. The caller's rights have not been checked. Returns the digest of the copy, or `None` if
    /// the source has to send all files again.
    async fn pass(&self, caller: Identity, header: PassHeader, bytes: PassStream) -> Result<Option<Vec<u8>>, ControlError>;
    /// Answers a call for a standby or a backup. The caller's rights have not been checked.
    async fn call(&self, caller: Identity, call: VolumeCall) -> Result<VolumeAnswer, ControlError>;
    /// Takes over a connection with journals. The caller's rights have not been checked.
    fn journals(&self, caller: Identity, stream: Box<dyn JournalStream>);
}

struct VolumeService(Arc<dyn VolumeHandler>);

/// Returns the service for a server.
pub(crate) fn service(handler: Arc<dyn VolumeHandler>) -> VolumesServer<impl Volumes> {
    // The default limit of 4 MiB is sufficient: a part has at most 256 KiB.
    VolumesServer::new(VolumeService(handler))
}

#[async_trait]
impl Volumes for VolumeService {
    async fn order(&self, request: Request<VolumeOrder>) -> Result<Response<VolumeReport>, Status> {
        self.0.order(manager(&request)?, request.into_inner()).await.map(Response::new).map_err(refused)
    }

    async fn pass(&self, request: Request<Streaming<PassPart>>) -> Result<Response<PassAnswer>, Status> {
        let caller = node(&request)?;
        let mut parts = request.into_inner();
        let first = parts.message().await?.unwrap_or_default();
        let header = first.header.ok_or_else(|| Status::invalid_argument("a pass without a header"))?;
        let rest = parts.map_while(|part| part.ok().map(|part| part.bytes.0));
        let bytes: PassStream = Box::pin(tokio_stream::once(first.bytes.0).chain(rest));
        let digest = self.0.pass(caller, header, bytes).await.map_err(refused)?;
        Ok(Response::new(PassAnswer(digest.map(Payload))))
    }

    async fn call(&self, request: Request<VolumeCall>) -> Result<Response<VolumeAnswer>, Status> {
        self.0.call(node(&request)?, request.into_inner()).await.map(Response::new).map_err(refused)
    }
}

/// A client for the volumes of one node.
#[derive(Debug, Clone)]
pub struct VolumeClient {
    addr: String,
    channel: Channel,
}

impl VolumeClient {
    /// Creates a client for the node at `addr` (`ip:port`), which must have that node's certificate.
    ///
    /// # Errors
    /// Returns [`WireError::Connect`] if the address is invalid. The connection is opened by the first call.
    pub fn new(addr: &str, node: NodeId, tls: &Tls) -> Result<Self, WireError> {
        // Answers to pings queue behind the data of a pass.
        Ok(Self { addr: addr.to_owned(), channel: channel(addr, &node.to_string(), TlsSource::Patient(tls.clone()))? })
    }

    /// Creates a client for heartbeats. Its connection carries no files, and is replaced soon after a failure.
    ///
    /// # Errors
    /// Those of [`new`](Self::new).
    pub fn for_heartbeats(addr: &str, node: NodeId, tls: &Tls) -> Result<Self, WireError> {
        Ok(Self { addr: addr.to_owned(), channel: channel(addr, &node.to_string(), TlsSource::Node(tls.clone()))? })
    }

    /// Sends a call for a standby or a backup. The node may have to read all of its files first, so there is no time limit.
    ///
    /// # Errors
    /// Returns [`WireError`] if the connection is lost, or the node rejects the call.
    #[boxed]
    pub async fn call(&self, call: VolumeCall) -> Result<VolumeAnswer, WireError> {
        let answer = VolumesClient::new(self.channel.clone()).call(call).await;
        answer.map(Response::into_inner).map_err(|status| failure(&self.addr, &status))
    }

    /// Sends an order of this manager, or queries its state.
    ///
    /// # Errors
    /// Returns [`WireError`] if the node does not answer within `after`, or rejects the order.
    #[boxed]
    pub async fn order(&self, order: VolumeOrder, after: Duration) -> Result<VolumeReport, WireError> {
        in_time(&self.addr, after, VolumesClient::new(self.channel.clone()).order(order)).await
    }

    /// Sends a pass. Returns the digest of the copy, or `None` if the receiver needs all files again.
    ///
    /// # Errors
    /// Returns [`WireError`] if the connection is lost, or the node rejects the pass.
    #[boxed]
    pub async fn pass(&self, header: PassHeader, bytes: mpsc::Receiver<Vec<u8>>) -> Result<Option<Vec<u8>>, WireError> {
        let first = PassPart { header: Some(header), bytes: Payload::default() };
        let rest = ReceiverStream::new(bytes).map(|bytes| PassPart { header: None, bytes: Payload(bytes) });
        let answer = VolumesClient::new(self.channel.clone()).pass(tokio_stream::once(first).chain(rest)).await;
        answer.map(|answer| answer.into_inner().0.map(|digest| digest.0)).map_err(|status| failure(&self.addr, &status))
    }
}
