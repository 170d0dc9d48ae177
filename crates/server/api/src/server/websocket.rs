//! WebSockets (RFC 6455), through which browsers attach to containers. A WebSocket is converted to a plain byte stream: messages of the
//! client are its input, and its output is sent in binary messages.

use std::time::Duration;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Request, StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use skep_engine_api::AgentConnection;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf};
use tokio::sync::mpsc;

use super::authorize::ClientIdentity;
use super::hijack::Opening;
use super::origin;
use crate::error::{ApiError, Handled};

/// Text that RFC 6455 adds to the client's key.
const KEY_SUFFIX: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// Max payload of a frame from a client in bytes. Keys and pasted text are much shorter.
const MAX_PAYLOAD: u64 = 1 << 20;
/// Max bytes of output in one message.
const CHUNK: usize = 32 << 10;
/// Max answers to pings that are buffered for a client.
const QUEUE: usize = 4;

/// Frame types.
pub(crate) const BINARY: u8 = 2;
pub(crate) const CLOSE: u8 = 8;
pub(crate) const PING: u8 = 9;
pub(crate) const PONG: u8 = 10;
/// Close status of a connection that ended normally.
pub(crate) const NORMAL_CLOSURE: u16 = 1000;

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
    let headers = request.headers();
    let key = text(headers, header::SEC_WEBSOCKET_KEY).to_owned();
    let is_websocket = text(headers, header::UPGRADE).eq_ignore_ascii_case("websocket");
    if key.is_empty() || !is_websocket || text(headers, header::SEC_WEBSOCKET_VERSION) != "13" {
        return Err(ApiError::invalid("this call needs a WebSocket: the request has no valid handshake of version 13"));
    }
    let own = [
        (header::CONNECTION, "Upgrade".to_owned()),
        (header::UPGRADE, "websocket".to_owned()),
        (header::SEC_WEBSOCKET_ACCEPT, accepted_key(&key)),
    ];
    let mut response = (StatusCode::SWITCHING_PROTOCOLS, own).into_response();
    // Browsers close the connection if none of their protocols is selected. All of them may carry bytes.
    if let Some(protocol) =
        text(headers, header::SEC_WEBSOCKET_PROTOCOL).split(',').map(str::trim).find(|name| !name.is_empty())
        && let Ok(value) = HeaderValue::from_str(protocol)
    {
        response.headers_mut().insert(header::SEC_WEBSOCKET_PROTOCOL, value);
    }
    Ok((response, hyper::upgrade::on(request)))
}

fn text(headers: &HeaderMap, name: HeaderName) -> &str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Returns the value with which a server proves that it understood the handshake.
fn accepted_key(key: &str) -> String {
    STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, format!("{key}{KEY_SUFFIX}").as_bytes()))
}

/// Starts a task that converts between a WebSocket and the returned stream until one of them ends.
pub(crate) fn plain_stream(socket: impl AgentConnection + 'static) -> DuplexStream {
    let (near, far) = tokio::io::duplex(CHUNK);
    tokio::spawn(async move {
        let (mut from_client, mut to_client) = tokio::io::split(socket);
        let (mut output, mut input) = tokio::io::split(near);
        let (pongs, mut answers) = mpsc::channel(QUEUE);
        let reading = async {
            loop {
                let (kind, payload) = read_frame(&mut from_client).await?;
                match kind {
                    0..=BINARY => input.write_all(&payload).await?,
                    CLOSE => return Ok(()),
                    // Fails only when this task ends.
                    PING => drop(pongs.send(frame(PONG, &payload)).await),
                    _ => {}
                }
            }
        };
        let writing = async {
            let mut chunk = vec![0; CHUNK];
            loop {
                tokio::select! {
                    Some(pong) = answers.recv() => to_client.write_all(&pong).await?,
                    read = output.read(&mut chunk) => match read? {
                        0 => return Ok(()),
                        n => to_client.write_all(&frame(BINARY, &chunk[..n])).await?,
                    },
                }
            }
        };
        let _: std::io::Result<()> = tokio::select! {
            done = reading => done,
            done = writing => done,
        };
        // The client may have disconnected.
        let _ = to_client.write_all(&frame(CLOSE, &NORMAL_CLOSURE.to_be_bytes())).await;
        let _ = to_client.shutdown().await;
    });
    far
}

/// Reads a frame of a client. Returns its type and the payload without the mask.
pub(crate) async fn read_frame(client: &mut (impl AsyncRead + Unpin)) -> std::io::Result<(u8, Vec<u8>)> {
    let (kind, length) = (client.read_u8().await?, client.read_u8().await?);
    let size = match length & 0x7f {
        126 => u64::from(client.read_u16().await?),
        127 => client.read_u64().await?,
        short => u64::from(short),
    };
    if size > MAX_PAYLOAD || length & 0x80 == 0 {
        return Err(std::io::ErrorKind::InvalidData.into());
    }
    let mut mask = [0; 4];
    client.read_exact(&mut mask).await?;
    let mut payload = vec![0; usize::try_from(size).unwrap_or_default()];
    client.read_exact(&mut payload).await?;
    payload.iter_mut().zip(mask.iter().cycle()).for_each(|(byte, mask)| *byte ^= mask);
    Ok((kind & 0x0f, payload))
}

/// Encodes a message in a single frame.
pub(crate) fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
    let mut out = vec![0x80 | kind];
    match (u8::try_from(payload.len()), u16::try_from(payload.len())) {
        (Ok(size @ ..126), _) => out.push(size),
        (_, Ok(size)) => {
            out.push(126);
            out.extend(size.to_be_bytes());
        }
        _ => {
            out.push(127);
            out.extend((payload.len() as u64).to_be_bytes());
        }
    }
    out.extend_from_slice(payload);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handshake_has_the_answer_of_the_rfc() {
        assert_eq!(accepted_key("dGhlIHNhbXBsZSBub25jZQ=="), "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
        let mut plain = Request::new(Body::empty());
        assert!(accept(&mut plain).is_err());
    }

    #[test]
    fn page_of_another_site_opens_no_websocket() {
        let opens = |origin: &str| {
            let request = Request::builder()
                .header(header::HOST, "127.0.0.1:2375")
                .header(header::ORIGIN, origin)
                .header(header::UPGRADE, "websocket")
                .header(header::SEC_WEBSOCKET_VERSION, "13")
                .header(header::SEC_WEBSOCKET_KEY, "dGhlIHNhbXBsZSBub25jZQ==");
            handshake(&mut request.body(Body::empty()).expect("a request")).is_ok()
        };
        assert!(opens("http://127.0.0.1:2375"));
        assert!(!opens("https://evil.example"));
    }

    #[test]
    fn frames_have_the_shortest_size() {
        assert_eq!(frame(BINARY, b"ab"), b"\x82\x02ab");
        assert_eq!(frame(BINARY, &[0; 126])[..4], [0x82, 126, 0, 126]);
        assert_eq!(frame(BINARY, &[0; 1 << 16])[..10], [0x82, 127, 0, 0, 0, 0, 0, 1, 0, 0]);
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
        client.write_all(&masked(PING, b"?")).await.expect("sent");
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
