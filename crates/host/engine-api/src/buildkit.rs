//! BuildKit's API, which `docker buildx` and Compose use on raw connections.

use async_trait::async_trait;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;

use crate::{BuildOrder, Result, Upload};

/// A raw connection to a client.
pub trait AgentConnection: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> AgentConnection for T {}

/// Serves clients that speak BuildKit's protocol. The first two calls end when the client closes the connection.
#[async_trait]
pub trait BuildKit: Send + Sync + 'static {
    /// Answers the client's calls on a connection (`POST /grpc`).
    async fn serve(&self, connection: Box<dyn AgentConnection>);
    /// Uses a connection to call the client, for its files and secrets (`POST /session`). `methods` lists the calls that the
    /// client answers.
    async fn session(&self, id: String, methods: Vec<String>, connection: Box<dyn AgentConnection>);
    /// Starts a build whose client reads the progress over HTTP (`POST /build?version=2`). Secrets and credentials come from the client's
    /// session, if `session` is not empty. The files come from there, too, or from the archive `context`. Dropping the receiver cancels
    /// the build.
    async fn build(
        &self,
        order: BuildOrder,
        output: BuildOutput,
        session: String,
        context: Upload,
    ) -> Result<mpsc::Receiver<BuildMessage>>;
}

/// Use of a build's result.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum BuildOutput {
    /// An image on this host.
    #[default]
    Image,
    /// Files that are sent to the client's session.
    Files,
    /// An archive that is sent to the client's session.
    Archive,
}

/// A message to a client that reads the progress of its build over HTTP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BuildMessage {
    /// Progress in BuildKit's binary format.
    Progress(Vec<u8>),
    /// The image is complete. Contains its ID.
    Built(String),
    /// The build has failed. Contains the text for the client.
    Failed(String),
}
