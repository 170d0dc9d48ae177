//! WebSockets (RFC 6455), through which browsers attach to containers. A WebSocket is converted to a plain byte stream: messages of the
//! client are its input, and its output is sent in binary messages.

use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::{HeaderValue, Request, header};
use axum::response::Response;
use futures_util::{SinkExt, StreamExt};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use skep_engine_api::AgentConnection;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::server::create_response_with_body;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{self, Message};

use super::authorize::ClientIdentity;
use super::hijack::Opening;
use super::origin;
use crate::error::{ApiError, Handled};

/// Max bytes of a client's message. Keys and pasted text are much shorter.
const MAX_MESSAGE: usize = 1 << 20;
/// Max bytes of output in one message.
const CHUNK: usize = 32 << 10;
/// Bytes that are read from a client at once. Most clients send only keys, and the library's default is 128 KiB for each connection.
const READ_BUFFER: usize = 4 << 10;

/// Interval of the lines by which a stream of JSON lines shows that the connection still exists.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(15);
/// Time after which a page that reads nothing is disconnected, for example on a sleeping computer.
pub(crate) const STALLED: Duration = Duration::from_secs(60);

/// Waits until the page closes the connection. For routes that ignore messages from the page.
pub(crate) async fn closed(mut read: ReadHalf<Box<dyn AgentConnection>>) {
    let mut message = [0; 64];
    while matches!(read.read(&mut message).await, Ok(1..)) {}
}

/// Accepts the handshake. Returns the response and the stream, which is available after the response has been returned.
pub(crate) fn accept(request: &mut Request<Body>) -> Handled<(Response, Opening)> {
    let (response, upgrade) = handshake(request)?;
    let opening =
        async move { upgrade.await.ok().map(|io| Box::new(plain_stream(TokioIo::new(io))) as Box<dyn AgentConnection>) };
    Ok((response, Box::pin(opening)))
}

/// Checks the handshake, and that no page of another site has sent it. Returns the response and the upgrade, which completes after the
/// response has been returned. `cargo xtask house` refuses other places that accept WebSockets.
pub(crate) fn handshake(request: &mut Request<Body>) -> Handled<(Response, OnUpgrade)> {
    origin::check_websocket(request.headers(), ClientIdentity::of(request).way)?;
    let mut response = create_response_with_body(request, Body::empty).map_err(|e| {
        ApiError::invalid(format!("this call needs a WebSocket: the request has no valid handshake of version 13: {e}"))
    })?;
    let offered =
        request.headers().get(header::SEC_WEBSOCKET_PROTOCOL).and_then(|value| value.to_str().ok()).unwrap_or_default();
    // Browsers close the connection if none of their protocols is selected. All of them may carry bytes.
    if let Some(protocol) = offered.split(',').map(str::trim).find(|name| !name.is_empty())
        && let Ok(value) = HeaderValue::from_str(protocol)
    {
        response.headers_mut().insert(header::SEC_WEBSOCKET_PROTOCOL, value);
    }
    Ok((response, hyper::upgrade::on(request)))
}

/// Starts the protocol on a connection whose handshake is complete. The library answers pings while the socket is read.
pub(super) async fn open<S: AgentConnection>(connection: S) -> WebSocketStream<S> {
    let config = WebSocketConfig::default()
        .max_frame_size(Some(MAX_MESSAGE))
        .max_message_size(Some(MAX_MESSAGE))
        .read_buffer_size(READ_BUFFER)
        // Otherwise, the answers to a client that sends pings and reads nothing have no limit.
        .max_write_buffer_size(MAX_MESSAGE);
    WebSocketStream::from_raw_socket(connection, Role::Server, Some(config)).await
}

/// Ends a WebSocket. Errors are ignored, because the client may have disconnected.
pub(super) async fn close(mut socket: WebSocketStream<impl AgentConnection>) {
    let _ = socket.close(Some(CloseFrame { code: CloseCode::Normal, reason: "".into() })).await;
    // If the client has closed first, the answer is still in the buffer.
    let _ = socket.flush().await;
    let _ = socket.get_mut().shutdown().await;
}

/// Starts a task that converts between a WebSocket and the returned stream until one of them ends.
fn plain_stream(connection: impl AgentConnection + 'static) -> DuplexStream {
    let (near, far) = tokio::io::duplex(CHUNK);
    tokio::spawn(async move {
        let mut socket = open(connection).await;
        let (mut to_client, mut from_client) = (&mut socket).split();
        let (mut output, mut input) = tokio::io::split(near);
        let reading = async {
            loop {
                match from_client.next().await.transpose()? {
                    Some(message @ (Message::Text(_) | Message::Binary(_))) => input.write_all(&message.into_data()).await?,
                    Some(Message::Close(_)) | None => return Ok(()),
                    Some(_) => {}
                }
            }
        };
        let writing = async {
            let mut chunk = vec![0; CHUNK];
            while let n @ 1.. = output.read(&mut chunk).await? {
                to_client.send(Message::Binary(Bytes::copy_from_slice(&chunk[..n]))).await?;
            }
            Ok(())
        };
        let _: tungstenite::Result<()> = tokio::select! {
            done = reading => done,
            done = writing => done,
        };
        drop((to_client, from_client));
        close(socket).await;
    });
    far
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(origin: &str) -> Request<Body> {
        let request = Request::builder()
            .header(header::HOST, "127.0.0.1:2375")
            .header(header::ORIGIN, origin)
            .header(header::CONNECTION, "keep-alive, Upgrade")
            .header(header::UPGRADE, "websocket")
            .header(header::SEC_WEBSOCKET_VERSION, "13")
            .header(header::SEC_WEBSOCKET_PROTOCOL, "skep, other")
            .header(header::SEC_WEBSOCKET_KEY, "dGhlIHNhbXBsZSBub25jZQ==");
        request.body(Body::empty()).expect("a request")
    }

    #[test]
    fn handshake_has_the_answer_of_the_rfc() {
        let Ok((response, _)) = handshake(&mut request("http://127.0.0.1:2375")) else { panic!("refused") };
        assert_eq!(response.headers()["sec-websocket-accept"], "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
        assert_eq!(response.headers()["sec-websocket-protocol"], "skep");
        let mut plain = Request::new(Body::empty());
        assert!(accept(&mut plain).is_err());
    }

    #[test]
    fn page_of_another_site_opens_no_websocket() {
        assert!(handshake(&mut request("http://127.0.0.1:2375")).is_ok());
        assert!(handshake(&mut request("https://evil.example")).is_err());
    }

    #[tokio::test]
    async fn message_above_the_limit_ends_the_stream() {
        for (size, expected) in [(MAX_MESSAGE, MAX_MESSAGE), (MAX_MESSAGE + 1, 0)] {
            let (client, server) = tokio::io::duplex(2 * MAX_MESSAGE);
            let mut client = WebSocketStream::from_raw_socket(client, Role::Client, None).await;
            client.send(Message::binary(vec![0; size])).await.expect("sent");
            client.close(None).await.expect("closed");
            assert_eq!(plain_stream(server).read_to_end(&mut Vec::new()).await.expect("ended"), expected);
            assert!(client.next().await.expect("an answer").expect("a message").is_close());
        }
    }

    #[tokio::test]
    async fn unread_pongs_have_a_limit() {
        let (mut client, server) = tokio::io::duplex(CHUNK);
        let stream = plain_stream(server);
        let ping = [&[0x89, 0x80 | 125][..], &[0; 4 + 125]].concat();
        client.write_all(&ping.repeat(2 * MAX_MESSAGE / ping.len())).await.expect("sent");
        drop(stream);
        let received = client.read_to_end(&mut Vec::new()).await.expect("closed");
        assert!(received < MAX_MESSAGE + 4 * CHUNK, "{received} bytes were buffered");
    }

    #[tokio::test]
    async fn messages_become_a_byte_stream() {
        let (mut client, server) = tokio::io::duplex(CHUNK);
        let mut stream = plain_stream(server);
        let masked = |kind: u8, text: &[u8]| {
            let size = u8::try_from(text.len()).expect("short");
            let payload = text.iter().zip([1, 2, 3, 4].iter().cycle()).map(|(byte, mask)| byte ^ mask);
            [0x80 | kind, 0x80 | size, 1, 2, 3, 4].into_iter().chain(payload).collect::<Vec<u8>>()
        };
        client.write_all(&masked(1, b"hello")).await.expect("sent");
        let mut input = [0; 5];
        stream.read_exact(&mut input).await.expect("received");
        assert_eq!(&input, b"hello");
        client.write_all(&masked(9, b"?")).await.expect("sent");
        let mut pong = [0; 3];
        client.read_exact(&mut pong).await.expect("answered");
        assert_eq!(&pong, b"\x8a\x01?");
        stream.write_all(b"bye").await.expect("sent");
        stream.shutdown().await.expect("closed");
        let mut rest = Vec::new();
        client.read_to_end(&mut rest).await.expect("closed");
        assert_eq!(rest, b"\x82\x03bye\x88\x02\x03\xe8");
    }
}
