//! WebSockets whose text and binary messages have different meanings, such as terminals: binary messages are input and output, and
//! text messages are JSON. Routes that only exchange bytes use [`super::websocket::accept`].

use std::io::ErrorKind;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use axum::response::Response;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;

use super::websocket::{BINARY, CLOSE, NORMAL_CLOSURE, PING, PONG, frame, handshake, read_frame};
use crate::error::Handled;

/// Max messages that are buffered in each direction. When a buffer is full, the sender waits.
const QUEUE: usize = 8;
/// Frame type of text.
const TEXT: u8 = 1;
/// Interval of the pings to the browser. Without them, a connection to a sleeping computer would stay open for hours.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// Time without any frame, pongs included, after which the browser is considered gone.
const SILENCE: Duration = Duration::from_secs(90);

/// A message in either direction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Message {
    /// JSON.
    Text(String),
    /// Bytes.
    Binary(Vec<u8>),
}

/// The two directions of a WebSocket. Both end when the browser disconnects. Dropping `outgoing` closes the connection.
pub(crate) struct Messages {
    pub(crate) incoming: mpsc::Receiver<Message>,
    pub(crate) outgoing: mpsc::Sender<Message>,
}

impl Messages {
    /// Sends JSON as a text message. The browser may have disconnected, which the next read reports.
    pub(crate) async fn send_json(&self, value: &Value) {
        let _ = self.outgoing.send(Message::Text(value.to_string())).await;
    }
}

/// Accepts the handshake. The messages are available after the response has been returned.
pub(crate) fn accept(
    request: &mut Request<Body>,
) -> Handled<(Response, impl Future<Output = Option<Messages>> + Send + 'static)> {
    let (response, upgrade) = handshake(request)?;
    Ok((response, async move { upgrade.await.ok().map(|io| start(TokioIo::new(io))) }))
}

pub(crate) fn start(socket: impl AsyncRead + AsyncWrite + Send + 'static) -> Messages {
    let (received, incoming) = mpsc::channel(QUEUE);
    let (outgoing, sent) = mpsc::channel(QUEUE);
    tokio::spawn(carry(socket, received, sent));
    Messages { incoming, outgoing }
}

/// Carries messages between a socket and a session until one of them ends.
async fn carry(
    socket: impl AsyncRead + AsyncWrite + Send + 'static,
    received: mpsc::Sender<Message>,
    sent: mpsc::Receiver<Message>,
) {
    let (from_client, mut to_client) = tokio::io::split(socket);
    let (pongs, answers) = mpsc::channel(QUEUE);
    // An error means that the browser has disconnected or sent an invalid message.
    tokio::select! {
        _ = read(from_client, received, pongs) => {}
        _ = write(&mut to_client, sent, answers) => {}
    }
    let _ = to_client.write_all(&frame(CLOSE, &NORMAL_CLOSURE.to_be_bytes())).await;
    let _ = to_client.shutdown().await;
}

async fn read(
    mut client: impl AsyncRead + Unpin,
    received: mpsc::Sender<Message>,
    pongs: mpsc::Sender<Vec<u8>>,
) -> std::io::Result<()> {
    let mut is_text = false;
    loop {
        let (kind, payload) = tokio::time::timeout(SILENCE, read_frame(&mut client)).await??;
        match kind {
            // 0 continues the previous message. Its parts are passed on separately.
            0..=BINARY => {
                is_text = if kind == 0 { is_text } else { kind == TEXT };
                let message = if is_text {
                    Message::Text(String::from_utf8(payload).map_err(|_| ErrorKind::InvalidData)?)
                } else {
                    Message::Binary(payload)
                };
                if received.send(message).await.is_err() {
                    // The session no longer reads, but it may still send.
                    std::future::pending::<()>().await;
                }
            }
            CLOSE => return Ok(()),
            // Fails only when the connection ends.
            PING => drop(pongs.send(frame(PONG, &payload)).await),
            _ => {}
        }
    }
}

async fn write(
    client: &mut (impl AsyncWrite + Unpin),
    mut sent: mpsc::Receiver<Message>,
    mut answers: mpsc::Receiver<Vec<u8>>,
) -> std::io::Result<()> {
    let mut pings = tokio::time::interval(PING_INTERVAL);
    loop {
        let next = tokio::select! {
            Some(pong) = answers.recv() => pong,
            _ = pings.tick() => frame(PING, &[]),
            message = sent.recv() => match message {
                None => return Ok(()),
                Some(Message::Text(text)) => frame(TEXT, text.as_bytes()),
                Some(Message::Binary(bytes)) => frame(BINARY, &bytes),
            },
        };
        client.write_all(&next).await?;
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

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
        assert_eq!(messages.incoming.recv().await, Some(Message::Binary(b"ls".to_vec())));
        assert_eq!(messages.incoming.recv().await, Some(Message::Text("{}".to_owned())));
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
