//! Clients that violate HTTP/2 (RFC 9113). Each gets an error, with the code of the standard or the general one: hyper does not
//! distinguish all of them.

use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use super::*;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
// Types of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const PRIORITY: u8 = 2;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PUSH_PROMISE: u8 = 5;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;
// Flags.
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;
// Error codes.
const PROTOCOL_ERROR: u8 = 1;
const FLOW_CONTROL_ERROR: u8 = 3;
const STREAM_CLOSED: u8 = 5;
const FRAME_SIZE_ERROR: u8 = 6;
const COMPRESSION_ERROR: u8 = 9;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Encodes headers without compression (RFC 7541, 6.2.2).
fn block(headers: &[(&str, &str)]) -> Vec<u8> {
    let text = |text: &str| [&[u8::try_from(text.len()).unwrap()], text.as_bytes()].concat();
    headers.iter().flat_map(|(name, value)| [vec![0], text(name), text(value)].concat()).collect()
}

/// Returns the headers of a valid request, and more of them.
fn with(more: &[(&str, &str)]) -> Vec<u8> {
    let request = [(":method", "GET"), (":scheme", "https"), (":path", "/"), (":authority", "a.test")];
    block(&[&request[..], more].concat())
}

async fn open(entry: &Entry) -> TlsStream<TcpStream> {
    let mut stream = entry.tls("a.test", Version::HTTP_2).await.unwrap();
    stream.write_all(&[PREFACE, &frame(SETTINGS, 0, 0, &[])].concat()).await.unwrap();
    stream
}

/// Returns the next frame: its type, flags and content. `None` if the connection ends.
async fn next(stream: &mut TlsStream<TcpStream>) -> Option<(u8, u8, Vec<u8>)> {
    let mut head = [0; 9];
    stream.read_exact(&mut head).await.ok()?;
    let mut payload = vec![0; usize::from(head[0]) << 16 | usize::from(head[1]) << 8 | usize::from(head[2])];
    stream.read_exact(&mut payload).await.ok()?;
    Some((head[3], head[4], payload))
}

/// Returns the code of the first error that the client gets.
async fn error(stream: &mut TlsStream<TcpStream>) -> Option<u8> {
    loop {
        match next(stream).await? {
            (RST_STREAM, _, code) => return code.get(3).copied(),
            (GOAWAY, _, content) => return content.get(7).copied(),
            _ => {}
        }
    }
}

/// Scenario H14, for HTTP/2.
#[tokio::test]
async fn violations_end_the_stream_or_the_connection() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    entry.certificate(1, "a.test");
    entry.route("a.test", "/", &[&task]);
    let request = |headers: &[u8]| frame(HEADERS, END_STREAM | END_HEADERS, 1, headers);
    let open_request = |more: &[(&str, &str)]| frame(HEADERS, END_HEADERS, 1, &with(more));
    let post =
        block(&[(":method", "POST"), (":scheme", "https"), (":path", "/"), (":authority", "a.test"), ("content-length", "1")]);
    let mut differences = Vec::new();
    for (name, sent, expected) in [
        ("data on no stream", frame(DATA, 0, 0, b"x"), PROTOCOL_ERROR),
        ("data before headers", frame(DATA, 0, 1, b"x"), PROTOCOL_ERROR),
        ("headers on no stream", frame(HEADERS, END_HEADERS, 0, &with(&[])), PROTOCOL_ERROR),
        ("a stream of the server", frame(HEADERS, END_HEADERS, 2, &with(&[])), PROTOCOL_ERROR),
        ("settings on a stream", frame(SETTINGS, 0, 1, &[]), PROTOCOL_ERROR),
        ("settings of a wrong length", frame(SETTINGS, 0, 0, &[0; 5]), FRAME_SIZE_ERROR),
        ("an invalid window in settings", frame(SETTINGS, 0, 0, &[0, 4, 0xff, 0xff, 0xff, 0xff]), FLOW_CONTROL_ERROR),
        ("an invalid frame size in settings", frame(SETTINGS, 0, 0, &[0, 5, 0, 0, 0, 1]), PROTOCOL_ERROR),
        ("a ping of a wrong length", frame(PING, 0, 0, &[0; 7]), FRAME_SIZE_ERROR),
        ("a ping on a stream", frame(PING, 0, 1, &[0; 8]), PROTOCOL_ERROR),
        ("a priority of a wrong length", frame(PRIORITY, 0, 1, &[0; 4]), FRAME_SIZE_ERROR),
        ("a reset before headers", frame(RST_STREAM, 0, 1, &[0; 4]), PROTOCOL_ERROR),
        ("a promise of the client", frame(PUSH_PROMISE, END_HEADERS, 1, &[0, 0, 0, 2]), PROTOCOL_ERROR),
        ("an empty window update", frame(WINDOW_UPDATE, 0, 0, &[0; 4]), PROTOCOL_ERROR),
        ("too large a window", frame(WINDOW_UPDATE, 0, 0, &[0x7f, 0xff, 0xff, 0xff]), FLOW_CONTROL_ERROR),
        ("a continuation of nothing", frame(CONTINUATION, END_HEADERS, 1, &with(&[])), PROTOCOL_ERROR),
        ("too large a frame", frame(DATA, 0, 1, &[0; 16_385]), FRAME_SIZE_ERROR),
        ("unreadable headers", request(&[0xff, 0xff, 0xff, 0xff, 0xff]), COMPRESSION_ERROR),
        ("an upper case name", request(&with(&[("X-Name", "x")])), PROTOCOL_ERROR),
        ("a quote in a name", request(&with(&[("a\"b", "c")])), PROTOCOL_ERROR),
        ("an unknown pseudo-header", request(&with(&[(":name", "x")])), PROTOCOL_ERROR),
        ("a late pseudo-header", request(&block(&[("x", "y"), (":method", "GET"), (":path", "/")])), PROTOCOL_ERROR),
        ("a header of HTTP/1.1", request(&with(&[("connection", "keep-alive")])), PROTOCOL_ERROR),
        ("another value of TE", request(&with(&[("te", "gzip")])), PROTOCOL_ERROR),
        ("headers between headers", [frame(HEADERS, 0, 1, &with(&[])), frame(PING, 0, 0, &[0; 8])].concat(), PROTOCOL_ERROR),
        (
            "more data than announced",
            [frame(HEADERS, END_HEADERS, 1, &post), frame(DATA, END_STREAM, 1, b"xy")].concat(),
            PROTOCOL_ERROR,
        ),
        ("data after the end", [request(&with(&[])), frame(DATA, END_STREAM, 1, b"x")].concat(), STREAM_CLOSED),
        (
            "trailers that do not end",
            [open_request(&[]), frame(HEADERS, END_HEADERS, 1, &block(&[("x", "y")]))].concat(),
            PROTOCOL_ERROR,
        ),
    ] {
        let mut stream = open(&entry).await;
        stream.write_all(&sent).await.unwrap();
        match error(&mut stream).await {
            Some(code) if code == expected || code == PROTOCOL_ERROR => {}
            code => differences.push(format!("{name}: {code:?} instead of {expected}")),
        }
    }
    assert!(differences.is_empty(), "{differences:#?}");
    let mut stream = entry.tls("a.test", Version::HTTP_2).await.unwrap();
    stream.write_all(b"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n").await.unwrap();
    assert!(matches!(error(&mut stream).await, None | Some(PROTOCOL_ERROR)), "the connection ends");
}

/// Sends a request, and returns the encoded headers of the response.
async fn answer(stream: &mut TlsStream<TcpStream>, headers: &[u8]) -> Vec<u8> {
    stream.write_all(&frame(HEADERS, END_STREAM | END_HEADERS, 1, headers)).await.unwrap();
    loop {
        match next(stream).await.expect("an answer") {
            (HEADERS, _, answer) => return answer,
            (kind @ (RST_STREAM | GOAWAY), ..) => panic!("an error: {kind}"),
            _ => {}
        }
    }
}

/// Returns a connection on which a request was answered, without the memory of its client.
pub(super) async fn after_a_request(entry: &Entry) -> TcpStream {
    let mut stream = open(entry).await;
    answer(&mut stream, &with(&[])).await;
    stream.into_inner().0
}

#[tokio::test]
async fn malformed_requests_get_status_400() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    entry.certificate(1, "a.test");
    entry.route("a.test", "/", &[&task]);
    let of_path = |path| block(&[(":method", "GET"), (":scheme", "https"), (":path", path), (":authority", "a.test")]);
    let without_path = block(&[(":method", "GET"), (":scheme", "https")]);
    for headers in [without_path, of_path("?a"), of_path("*"), with(&[("a", " b")]), with(&[("a", "b\t")])] {
        let answer = answer(&mut open(&entry).await, &headers).await;
        // Number of the status in the table of common headers (RFC 7541, appendix A).
        assert_eq!((answer.first(), task.requests()), (Some(&(0x80 | 12)), 0), "{}", headers.escape_ascii());
    }
}

#[tokio::test]
async fn unknown_frames_are_ignored_and_pings_are_answered() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    entry.certificate(1, "a.test");
    entry.route("a.test", "/", &[&task]);
    let mut stream = open(&entry).await;
    let sent =
        [frame(0xf0, 0xff, 0, b"x"), frame(PING, 0, 0, b"12345678"), frame(HEADERS, END_STREAM | END_HEADERS, 1, &with(&[]))];
    stream.write_all(&sent.concat()).await.unwrap();
    let (mut is_alive, mut body) = (false, Vec::new());
    while !(is_alive && body.starts_with(b"one GET / host=a.test ")) {
        match next(&mut stream).await.expect("the connection stays open") {
            (PING, ACK, content) => is_alive = content == b"12345678",
            (DATA, _, content) => body.extend(content),
            (kind @ (RST_STREAM | GOAWAY), ..) => panic!("an error: {kind}"),
            _ => {}
        }
    }
}

#[tokio::test]
async fn client_that_offers_only_http_1_0_is_served() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    entry.certificate(1, "a.test");
    entry.route("a.test", "/", &[&task]);
    let mut stream = entry.tls("a.test", Version::HTTP_10).await.unwrap();
    stream.write_all(b"GET / HTTP/1.0\r\nHost: a.test\r\n\r\n").await.unwrap();
    let mut status = [0; 12];
    stream.read_exact(&mut status).await.unwrap();
    assert_eq!(&status, b"HTTP/1.0 200");
}
