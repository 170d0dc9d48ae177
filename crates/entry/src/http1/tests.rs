//! Tests of the messages, without connections.

use hyper::HeaderMap;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::head::{MAX_HEAD, MAX_HEADERS};
use super::upload::Encoder;
use super::*;

/// A response as the client would get it.
#[derive(Debug, Default, PartialEq, Eq)]
struct Received {
    status: u16,
    headers: Vec<String>,
    body: Vec<u8>,
    trailers: Vec<String>,
    is_complete: bool,
    is_reusable: bool,
}

fn lines(headers: &HeaderMap) -> Vec<String> {
    headers.iter().map(|(name, value)| format!("{name}: {}", value.as_bytes().escape_ascii())).collect()
}

/// Reads a response that arrives in pieces of this size.
fn receive(bytes: &[u8], size: usize, is_head: bool) -> io::Result<Received> {
    let (mut reader, mut input, mut decoder) = (HeadReader::new(is_head), BytesMut::new(), None);
    let mut received = Received::default();
    for piece in bytes.chunks(size) {
        input.extend_from_slice(piece);
        if decoder.is_none()
            && let Some(head) = reader.read(&mut input, &mut HeaderMap::new())?
        {
            received.status = head.response.status().as_u16();
            (received.headers, received.is_reusable, decoder) =
                (lines(head.response.headers()), head.is_reusable, Some(head.body));
        }
        let Some(decoder) = &mut decoder else { continue };
        while let Some(frame) = decoder.next(&mut input)? {
            received.body.extend(frame.data_ref().into_iter().flatten());
            received.trailers.extend(frame.trailers_ref().into_iter().flat_map(lines));
        }
    }
    received.is_complete = decoder == Some(Decoder::Done);
    received.is_reusable &= received.is_complete && input.is_empty();
    Ok(received)
}

/// Reads a response, with the same result for all sizes of pieces.
fn read(text: &str) -> Result<Received, String> {
    let [whole, others @ ..] =
        [usize::MAX, 1, 2, 7].map(|size| receive(text.as_bytes(), size, false).map_err(|e| e.to_string()));
    assert!(others.iter().all(|other| *other == whole), "{text:?}: {whole:?}, {others:?}");
    whole
}

const CHUNKED: &str = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";

#[test]
fn end_of_the_body_follows_the_headers() {
    for (rest, body, is_complete, is_reusable) in [
        ("1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", "ok", true, true),
        ("1.1 200\nContent-Length: 2\n\nok", "ok", true, true),
        ("1.1 200 OK\r\nContent-Length: 2, 2\r\nContent-Length: 2\r\n\r\nok", "ok", true, true),
        ("1.1 200 OK\r\nContent-Length: 3\r\n\r\nok", "ok", false, false),
        ("1.1 200 OK\r\nContent-Length: 1\r\n\r\nok", "o", true, false),
        ("1.1 200 OK\r\nContent-Length: 2\r\nConnection: x, Close\r\n\r\nok", "ok", true, false),
        ("1.0 200 OK\r\nContent-Length: 2\r\n\r\nok", "ok", true, false),
        ("1.0 200 OK\r\nContent-Length: 2\r\nConnection: Keep-Alive\r\n\r\nok", "ok", true, true),
        ("1.1 200 OK\r\n\r\nok", "ok", false, false),
        ("1.1 200 OK\r\nTransfer-Encoding: chunked, gzip\r\n\r\nok", "ok", false, false),
        ("1.1 200 OK\r\nTransfer-Encoding: Chunked\r\n\r\n1;a=b\r\no\r\n1\r\nk\r\n0\r\n\r\n", "ok", true, true),
        ("1.1 200 OK\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n", "ok", true, false),
        ("1.1 204 No Content\r\n\r\n", "", true, true),
        ("1.1 304 Not Modified\r\nContent-Length: 9\r\n\r\n", "", true, true),
        ("1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n", "", true, false),
        (
            "1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\n\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok",
            "ok",
            true,
            true,
        ),
    ] {
        let got = read(&format!("HTTP/{rest}")).unwrap();
        assert_eq!((&got.body[..], got.is_complete, got.is_reusable), (body.as_bytes(), is_complete, is_reusable), "{rest:?}");
    }
    let head = receive(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n", 5, true).unwrap();
    assert!(head.is_reusable && head.headers == ["content-length: 9"], "{head:?}");
}

#[test]
fn client_gets_all_headers_but_no_second_length() {
    let got =
        read("HTTP/1.1 404 X\r\nSet-Cookie: a\r\nEmpty:\r\nSet-Cookie: ü\r\nContent-Length: 0\r\nContent-Length: 0\r\n\r\n");
    assert_eq!(got.unwrap().headers, ["set-cookie: a", "set-cookie: \\xc3\\xbc", "empty: ", "content-length: 0"]);
    let got =
        read("HTTP/1.1 200 OK\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\nGrpc-Status: 0\r\n\r\n").unwrap();
    assert!(got.headers.is_empty() && got.trailers == ["grpc-status: 0"] && got.is_complete, "{got:?}");
}

#[test]
fn invalid_responses_name_their_cause() {
    let ok = |headers: &str| format!("HTTP/1.1 200 OK\r\n{headers}\r\n");
    for (text, cause) in [
        ("SSH-2.0-OpenSSH".to_owned(), "Check the labels skep.host.port"),
        ("HTTP/1.1 2000 OK\r\n\r\n".to_owned(), "invalid response status"),
        (ok("A b: c\r\n"), "invalid header name"),
        (ok("Content-Length: 1\r\nContent-Length: 2\r\n"), "Content-Length"),
        (ok("Content-Length: x\r\nContent-Length: 2\r\n"), "Content-Length"),
        (ok("Content-Length: +1\r\n"), "Content-Length"),
        (ok("Content-Length: 99999999999999999999\r\n"), "Content-Length"),
        (ok(&"A: b\r\n".repeat(MAX_HEADERS + 1)), "more than 256 headers"),
        (ok(&format!("A: {}\r\n", "b".repeat(MAX_HEAD))), "more than 512 KiB"),
        (CHUNKED.replace("1.1", "1.0"), "HTTP/1.0"),
        (format!("{CHUNKED}\r\n\r\n"), "no valid size"),
        (format!("{CHUNKED}10000000000000000\r\n"), "no valid size"),
        (format!("{CHUNKED}1;{}", "x".repeat(5000)), "no valid size"),
        (format!("{CHUNKED}1\r\nok\r\n"), "longer than its size"),
        (format!("{CHUNKED}0\r\nA: {}", "b".repeat(17 << 10)), "more than 16 KiB"),
    ] {
        let error = read(&text).unwrap_err();
        assert!(error.contains(cause), "{cause}: {error}");
    }
}

/// Returns the text of a request whose body has these frames.
fn write(method: Method, length: Option<u64>, frames: Vec<Frame<Bytes>>) -> io::Result<String> {
    let request = Request::builder().method(method).uri("/a?b").header("x", "1").header("transfer-encoding", "gzip");
    let (request, mut output) = (request.body(()).unwrap(), Vec::new());
    let mut encoder = Encoder::begin(&request, length, &mut output);
    for frame in frames.into_iter().map(Some).chain([None]) {
        encoder.write(frame, &mut output)?;
    }
    let text = String::from_utf8(output).unwrap();
    Ok(text.split_once(" /a?b HTTP/1.1\r\nx: 1\r\n").unwrap().1.to_owned())
}

fn data(pieces: &[&'static str]) -> Vec<Frame<Bytes>> {
    pieces.iter().map(|piece| Frame::data(Bytes::from(*piece))).collect()
}

#[test]
fn framing_of_a_request_follows_its_body() {
    let chunks = "transfer-encoding: chunked\r\n\r\n1\r\no\r\n1\r\nk\r\n0\r\n\r\n";
    for (method, length, pieces, expected) in [
        (Method::GET, Some(0), &[][..], "\r\n"),
        (Method::POST, Some(2), &["o", "", "k"], "content-length: 2\r\n\r\nok"),
        (Method::POST, None, &["o", "", "k"], chunks),
        (Method::GET, None, &["", "o", "k"], chunks),
        (Method::GET, None, &[""], "\r\n"),
    ] {
        assert_eq!(write(method, length, data(pieces)).unwrap(), expected);
    }
    for length in [0, 1, 3] {
        assert!(write(Method::POST, Some(length), data(&["ok"])).is_err(), "{length}");
    }
    let (request, mut output) = (Request::post("/").header("content-length", "7").body(()).unwrap(), Vec::new());
    Encoder::begin(&request, Some(0), &mut output);
    assert_eq!(output, b"POST / HTTP/1.1\r\ncontent-length: 0\r\n\r\n");
}

#[test]
fn trailers_cannot_forge_the_origin() {
    let names = ["x-forwarded-for", "checksum", "host", "content-length"];
    let trailers = names.into_iter().map(|name| (name.parse().unwrap(), "1".parse().unwrap())).collect();
    let text = write(Method::PUT, None, vec![Frame::trailers(trailers)]).unwrap();
    assert_eq!(text, "transfer-encoding: chunked\r\n\r\n0\r\nchecksum: 1\r\n\r\n");
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn chunks_arrive_unchanged(pieces in prop::collection::vec("[0a\r\n]{0,20}", 0..8), size in 1..40_usize) {
        let frames = pieces.iter().map(|piece| Frame::data(Bytes::from(piece.clone()))).collect();
        let text = format!("HTTP/1.1 200 OK\r\n{}", write(Method::POST, None, frames).unwrap());
        let got = receive(text.as_bytes(), size, false).unwrap();
        prop_assert!(got.is_reusable);
        prop_assert_eq!(got.body, pieces.concat().into_bytes());
    }

    #[test]
    fn damaged_responses_are_read_the_same_in_pieces(changes in prop::collection::vec((0..100_usize, "[\r\n:, 0f\0]{0,2}"), 1..4)) {
        let mut text = format!("{CHUNKED}2\r\nok\r\nb;x\r\n0123456789a\r\n0\r\nA: b\r\n\r\n");
        for (position, new) in changes {
            let position = position % text.len();
            text.replace_range(position..=position, &new);
        }
        prop_assert_eq!(receive(text.as_bytes(), 1, false).ok(), receive(text.as_bytes(), usize::MAX, false).ok());
    }
}
