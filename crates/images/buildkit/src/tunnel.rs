//! Raw connections inside gRPC streams: sessions that a client opens on its existing connection, and SSH agents.

use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::{Status, Streaming};

use crate::message::BytesMessage;
use crate::session::ClientSession;

/// Size of the buffer in each direction, and max size of a message.
const BUFFER: usize = 32 << 10;
/// Max messages that wait for the connection.
const QUEUE: usize = 4;

/// Call that connects to an SSH agent.
const FORWARD_AGENT: &str = "/moby.sshforward.v1.SSH/ForwardAgent";

/// Opens a connection to an SSH agent of the client. Errors close the connection.
pub(crate) fn forward_agent(session: ClientSession, id: &str) -> DuplexStream {
    let (near, far) = tokio::io::duplex(BUFFER);
    let mut metadata = MetadataMap::new();
    if let Ok(id) = AsciiMetadataValue::try_from(id) {
        metadata.insert("buildkit.ssh.id", id);
    }
    tokio::spawn(async move {
        let (read, mut write) = tokio::io::split(far);
        let (messages, outgoing) = mpsc::channel(QUEUE);
        // The agent responds only after it has received a request, so start sending before there is a response.
        tokio::spawn(send(read, messages, |message| message));
        match session.stream(FORWARD_AGENT, metadata, ReceiverStream::new(outgoing)).await {
            Ok(incoming) => receive(incoming, write).await,
            Err(e) => {
                tracing::debug!(error = %e.message(), "connection to an SSH agent failed");
                let _ = write.shutdown().await;
            }
        }
    });
    near
}

/// Returns the connection inside a stream of the client, and the messages for the opposite direction.
pub(crate) fn open(incoming: Streaming<BytesMessage>) -> (DuplexStream, ReceiverStream<Result<BytesMessage, Status>>) {
    let (near, far) = tokio::io::duplex(BUFFER);
    let (read, write) = tokio::io::split(far);
    let (messages, outgoing) = mpsc::channel(QUEUE);
    tokio::spawn(send(read, messages, Ok));
    tokio::spawn(receive(incoming, write));
    (near, ReceiverStream::new(outgoing))
}

/// Sends everything that is written to a connection, until it closes.
async fn send<T>(mut from: ReadHalf<DuplexStream>, to: mpsc::Sender<T>, convert: fn(BytesMessage) -> T) {
    loop {
        let mut data = vec![0; BUFFER];
        match from.read(&mut data).await {
            Ok(count) if count > 0 => data.truncate(count),
            _ => return,
        }
        if to.send(convert(BytesMessage { data })).await.is_err() {
            return;
        }
    }
}

/// Writes the received messages to a connection, and closes it after the last one.
async fn receive(mut from: Streaming<BytesMessage>, mut to: WriteHalf<DuplexStream>) {
    while let Ok(Some(message)) = from.message().await {
        if to.write_all(&message.data).await.is_err() {
            return;
        }
    }
    // The other half may already be gone.
    let _ = to.shutdown().await;
}
