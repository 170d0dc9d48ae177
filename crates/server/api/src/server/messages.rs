//! WebSockets whose text and binary messages have different meanings, such as terminals: binary messages are input and output, and
//! text messages are JSON. Routes that only exchange bytes use [`super::websocket::accept`].

use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::Request;
use axum::response::Response;
use futures_util::{Sink, SinkExt, Stream, StreamExt};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use skep_engine_api::AgentConnection;
use tokio::sync::mpsc;
use tokio_tungstenite::tungstenite;
pub(crate) use tokio_tungstenite::tungstenite::Message;

use super::websocket::{close, handshake, open};
use crate::error::Handled;

/// Max messages that are buffered in each direction. When a buffer is full, the sender waits.
const QUEUE: usize = 8;
/// Interval of the pings to the browser. Without them, a connection to a sleeping computer would stay open for hours.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// Time without any message, pongs included, after which the browser is considered gone.
const SILENCE: Duration = Duration::from_secs(90);

/// The two directions of a WebSocket. Both end when the browser disconnects. Dropping `outgoing` closes the connection.
pub(crate) struct Messages {
    pub(crate) incoming: mpsc::Receiver<Message>,
    pub(crate) outgoing: mpsc::Sender<Message>,
}

impl Messages {
    /// Sends JSON as a text message. The browser may have disconnected, which the next read reports.
    pub(crate) async fn send_json(&self, value: &Value) {
        let _ = self.outgoing.send(Message::text(value.to_string())).await;
    }
}

/// Accepts the handshake. The messages are available after the response has been returned.
pub(crate) fn accept(
    request: &mut Request<Body>,
) -> Handled<(Response, impl Future<Output = Option<Messages>> + Send + 'static)> {
    let (response, upgrade) = handshake(request)?;
    Ok((response, async move { upgrade.await.ok().map(|io| start(TokioIo::new(io))) }))
}

fn start(connection: impl AgentConnection + 'static) -> Messages {
    let (received, incoming) = mpsc::channel(QUEUE);
    let (outgoing, sent) = mpsc::channel(QUEUE);
    tokio::spawn(carry(connection, received, sent));
    Messages { incoming, outgoing }
}

/// Carries messages between a socket and a session until one of them ends.
async fn carry(connection: impl AgentConnection, received: mpsc::Sender<Message>, sent: mpsc::Receiver<Message>) {
    let mut socket = open(connection).await;
    let (to_client, from_client) = (&mut socket).split();
    tokio::select! {
        () = read(from_client, received) => {}
        () = write(to_client, sent) => {}
    }
    close(socket).await;
}

/// Returns when the browser disconnects, is silent or sends an invalid message.
async fn read(mut client: impl Stream<Item = tungstenite::Result<Message>> + Unpin, received: mpsc::Sender<Message>) {
    while let Ok(Some(Ok(message))) = tokio::time::timeout(SILENCE, client.next()).await
        && !message.is_close()
    {
        if (message.is_text() || message.is_binary()) && received.send(message).await.is_err() {
            // The session no longer reads, but it may still send.
            std::future::pending::<()>().await;
        }
    }
}

/// Returns when the session ends or the browser disconnects.
async fn write(mut client: impl Sink<Message> + Unpin, mut sent: mpsc::Receiver<Message>) {
    let mut pings = tokio::time::interval(PING_INTERVAL);
    loop {
        let next = tokio::select! {
            _ = pings.tick() => Some(Message::Ping(Bytes::new())),
            message = sent.recv() => message,
        };
        let Some(message) = next else { return };
        if client.send(message).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Frame types.
    const TEXT: u8 = 1;
    const BINARY: u8 = 2;

    /// A frame with the mask 0, which leaves the payload as it is.
    fn masked(kind: u8, text: &[u8]) -> Vec<u8> {
        let size = u8::try_from(text.len()).expect("short");
        [&[0x80 | kind, 0x80 | size, 0, 0, 0, 0], text].concat()
    }

    #[tokio::test]
    async fn text_and_binary_messages_are_distinguished() {
        let (mut client, server) = tokio::io::duplex(1 << 10);
        let mut messages = start(server);
        client.write_all(&[masked(BINARY, b"ls"), masked(TEXT, b"{}")].concat()).await.expect("sent");
        assert_eq!(messages.incoming.recv().await, Some(Message::binary(b"ls".to_vec())));
        assert_eq!(messages.incoming.recv().await, Some(Message::text("{}")));
        messages.send_json(&serde_json::json!({"ExitCode": 0})).await;
        drop(messages);
        let mut rest = Vec::new();
        client.read_to_end(&mut rest).await.expect("closed");
        let text = String::from_utf8_lossy(&rest);
        assert!(text.contains("\u{e}{\"ExitCode\":0}"), "{text:?}");
    }

    #[tokio::test]
    async fn messages_end_when_the_browser_disconnects() {
        let (client, server) = tokio::io::duplex(1 << 10);
        let mut messages = start(server);
        drop(client);
        assert_eq!(messages.incoming.recv().await, None);
        messages.outgoing.closed().await;
    }
}
