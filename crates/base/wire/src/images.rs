//! Images on their way between nodes: the service on the port for calls of other nodes, and its client.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use async_trait::async_trait;
use skep_pki::Identity;
use skep_types::NodeId;
use skep_types::control::{Code, ControlError};
use skep_types::image::{ImageDocuments, LayerRequest};
use tokio_stream::{Stream, StreamExt};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::client::{failure, in_time};
use crate::connect::{TlsSource, channel};
use crate::message::{FindImages, ImageHolders, ImageRequest, Payload};
use crate::server::node;
use crate::server::rpc::images_client::ImagesClient;
use crate::server::rpc::images_server::{Images, ImagesServer};
use crate::{MAX_MESSAGE, Tls, WireError};

/// The rest of a layer in pieces. If it is incomplete, the last item is an error.
pub type LayerStream = Pin<Box<dyn Stream<Item = io::Result<Vec<u8>>> + Send>>;

/// Handles requests for images. The caller's identity has been verified, but not its rights.
#[async_trait]
pub trait ImageHandler: Send + Sync + 'static {
    /// Returns the nodes that have an image. Only managers know them.
    async fn find(&self, caller: Identity, request: FindImages) -> Result<ImageHolders, ControlError>;
    /// Returns the manifest and the configuration of an image of this host.
    async fn documents(&self, caller: Identity, request: ImageRequest) -> Result<ImageDocuments, ControlError>;
    /// Returns the rest of a layer of an image of this host.
    async fn layer(&self, caller: Identity, request: LayerRequest) -> Result<LayerStream, ControlError>;
}

struct ImageService(Arc<dyn ImageHandler>);

/// Returns the service for a server.
pub(crate) fn service(handler: Arc<dyn ImageHandler>) -> ImagesServer<impl Images> {
    ImagesServer::new(ImageService(handler)).max_encoding_message_size(MAX_MESSAGE)
}

pub(crate) fn refused(error: ControlError) -> Status {
    match error.code {
        Code::PermissionDenied => Status::permission_denied(error.message),
        _ => Status::failed_precondition(error.message),
    }
}

#[async_trait]
impl Images for ImageService {
    type LayerStream = Pin<Box<dyn Stream<Item = Result<Payload, Status>> + Send>>;

    async fn find(&self, request: Request<FindImages>) -> Result<Response<ImageHolders>, Status> {
        self.0.find(node(&request)?, request.into_inner()).await.map(Response::new).map_err(refused)
    }

    async fn documents(&self, request: Request<ImageRequest>) -> Result<Response<ImageDocuments>, Status> {
        self.0.documents(node(&request)?, request.into_inner()).await.map(Response::new).map_err(refused)
    }

    async fn layer(&self, request: Request<LayerRequest>) -> Result<Response<Self::LayerStream>, Status> {
        let pieces = self.0.layer(node(&request)?, request.into_inner()).await.map_err(refused)?;
        Ok(Response::new(Box::pin(pieces.map(|piece| piece.map(Payload).map_err(|e| Status::aborted(e.to_string()))))))
    }
}

/// A client for the images of one node.
#[derive(Debug, Clone)]
pub struct ImageClient {
    addr: String,
    channel: Channel,
}

impl ImageClient {
    /// Creates a client for the node at `addr` (`ip:port`), which must have that node's certificate.
    ///
    /// # Errors
    /// Returns [`WireError::Connect`] if the address is invalid. The connection is opened by the first call.
    pub fn new(addr: &str, node: NodeId, tls: &Tls) -> Result<Self, WireError> {
        // Answers to pings queue behind the data of a layer.
        Ok(Self { addr: addr.to_owned(), channel: channel(addr, &node.to_string(), TlsSource::Patient(tls.clone()))? })
    }

    fn client(&self) -> ImagesClient<Channel> {
        ImagesClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE)
    }

    /// Asks a manager for the nodes that have an image.
    ///
    /// # Errors
    /// Returns [`WireError`] if the manager does not answer within `after`, or rejects the request.
    #[boxed]
    pub async fn find(&self, request: FindImages, after: Duration) -> Result<ImageHolders, WireError> {
        in_time(&self.addr, after, self.client().find(request)).await
    }

    /// Returns the manifest and the configuration of an image.
    ///
    /// # Errors
    /// Returns [`WireError`] if the node does not answer within `after`, or rejects the request.
    #[boxed]
    pub async fn documents(&self, request: ImageRequest, after: Duration) -> Result<ImageDocuments, WireError> {
        in_time(&self.addr, after, self.client().documents(request)).await
    }

    /// Returns the rest of a layer.
    ///
    /// # Errors
    /// Returns [`WireError`] if the node does not begin to send within `after`, or rejects the request.
    #[boxed]
    pub async fn layer(&self, request: LayerRequest, after: Duration) -> Result<LayerStream, WireError> {
        let pieces = in_time(&self.addr, after, self.client().layer(request)).await?;
        // The connection must live as long as the stream.
        let kept = self.clone();
        let piece = move |piece: Result<Payload, Status>| {
            piece.map(|payload| payload.0).map_err(|status| io::Error::other(failure(&kept.addr, &status)))
        };
        let rest: LayerStream = Box::pin(pieces.map(piece));
        Ok(rest)
    }
}
