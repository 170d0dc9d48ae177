//! Passes requests to the reader of a connection in random pieces, and compares its output.

use std::collections::VecDeque;
use std::task::Waker;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::server::framing;

/// Delivers bytes in pieces, with a pause after each.
struct Pieces {
    all: VecDeque<Vec<u8>>,
    is_pause: bool,
}

impl AsyncRead for Pieces {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.is_pause = !self.is_pause;
        if self.is_pause {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if let Some(mut piece) = self.all.pop_front() {
            pour(&mut piece, buf);
            if !piece.is_empty() {
                self.all.push_front(piece);
            }
        }
        Poll::Ready(Ok(()))
    }
}

/// Splits bytes into pieces. The sizes are used in turn.
fn split(bytes: &[u8], sizes: &[usize]) -> Pieces {
    let (mut all, mut rest) = (VecDeque::new(), bytes);
    for size in sizes.iter().cycle() {
        if rest.is_empty() {
            break;
        }
        let (piece, more) = rest.split_at((*size).min(rest.len()));
        all.push_back(piece.to_vec());
        rest = more;
    }
    Pieces { all, is_pause: false }
}

/// Returns everything that a connection passes on. Upgrades have the given outcomes.
fn read(pieces: Pieces, room: usize, mut outcomes: VecDeque<bool>) -> Vec<u8> {
    let mut requests = Requests::new(pieces);
    let upgrade = requests.upgrade();
    let (mut out, mut chunk) = (Vec::new(), vec![0; room]);
    let mut cx = Context::from_waker(Waker::noop());
    loop {
        let mut buf = ReadBuf::new(&mut chunk);
        match Pin::new(&mut requests).poll_read(&mut cx, &mut buf) {
            Poll::Ready(done) => {
                done.expect("no error");
                if buf.filled().is_empty() {
                    return out;
                }
                out.extend_from_slice(buf.filled());
            }
            // Like the service, which has received the complete request.
            Poll::Pending if requests.framing.is_waiting() => {
                if let Some(outcome) = outcomes.pop_front() {
                    upgrade.decide(outcome);
                }
            }
            Poll::Pending => {}
        }
    }
}

/// A request as it is sent and as it is passed on.
type Sample = (Vec<u8>, Vec<u8>);

fn query() -> impl Strategy<Value = (String, String)> {
    let parameter = prop_oneof![
        "[a-z][a-zA-Z]{0,9}=[a-zA-Z0-9%?/]{0,20}".prop_map(|text| (text, true)),
        "[A-Z][a-zA-Z]{0,9}=[a-zA-Z0-9%?/]{0,400}".prop_map(|text| (text, false)),
    ];
    vec(parameter, 0..6).prop_map(|all| {
        let mut kept = String::from("?");
        for (number, (text, is_kept)) in all.iter().enumerate() {
            if *is_kept {
                kept += text;
                kept += if number + 1 < all.len() { "&" } else { "" };
            }
        }
        let sent: Vec<&str> = all.iter().map(|(text, _)| text.as_str()).collect();
        (format!("?{}", sent.join("&")), kept)
    })
}

/// Bodies that look like requests.
fn body() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![vec(any::<u8>(), 0..300), Just(b"POST /x?A=b&c=d HTTP/1.1\r\n\r\n".to_vec())]
}

fn request() -> impl Strategy<Value = Sample> {
    let framed = (body(), 0..3, 1..40_usize).prop_map(|(body, kind, size)| match kind {
        0 => (String::new(), Vec::new()),
        1 => (format!("CONTENT-length:  {}\r\n", body.len()), body),
        _ => {
            let chunk = |part: &[u8]| [format!("{:X};a=b\r\n", part.len()).as_bytes(), part, b"\r\n"].concat();
            let chunks = body.chunks(size).flat_map(chunk).chain(*b"0\r\nX-Trailer: a\r\n\r\n").collect();
            ("Transfer-Encoding: gzip, Chunked\r\n".to_owned(), chunks)
        }
    });
    (query(), framed, "(\r\n)?", "(X-A: [ -~]{0,300}\r\n){0,3}").prop_map(|((sent, kept), (length, body), before, headers)| {
        let make = |query: &str| {
            let head = format!("{before}POST /v1.44/services/a/update{query} HTTP/1.1\r\nHost: d\r\n{headers}{length}\r\n");
            [head.as_bytes(), &body].concat()
        };
        (make(&sent), make(&kept))
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn only_parameters_that_no_route_reads_are_removed(
        requests in vec(request(), 1..5), sizes in vec(1..700_usize, 1..8), room in 1..900_usize, raw in body(),
    ) {
        let (sent, kept): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
        let upgrade = b"POST /exec/a/start?A=b HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: 2\r\n\r\n{}";
        let passed = b"POST /exec/a/start? HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: 2\r\n\r\n{}";
        // The first upgrade is refused, and the requests go on. After the second one, nothing changes.
        let all = [upgrade, &sent.concat()[..], upgrade, &raw].concat();
        let expected = [passed, &kept.concat()[..], passed, &raw].concat();
        let out = read(split(&all, &sizes), room, [false, true].into());
        prop_assert_eq!(String::from_utf8_lossy(&out), String::from_utf8_lossy(&expected));
    }
}

#[tokio::test]
async fn http2_is_recognised_by_its_first_bytes() {
    for (text, is_http2) in [("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\nA?B=c", true), ("PRIME / HTTP/1.1\r\n\r\n", false), ("P", false)]
    {
        for size in [1, 3, 100] {
            let mut requests = Requests::new(split(text.as_bytes(), &[size]));
            assert_eq!(requests.speaks_http2().await.expect("readable"), is_http2, "{text}");
            let mut rest = String::new();
            requests.read_to_string(&mut rest).await.expect("readable");
            assert_eq!(rest, text);
        }
    }
}

#[test]
fn large_updates_pass_and_larger_heads_are_marked() {
    let next = "GET /_ping HTTP/1.1\r\n\r\n";
    let passed = |query: &str, header: &str| {
        let text = format!("POST /a?{query} HTTP/1.1\r\nX-A: {header}\r\nContent-Length: 2\r\n\r\n{{}}{next}");
        let out = String::from_utf8(read(split(text.as_bytes(), &[8_000]), 9_000, VecDeque::new())).expect("text");
        let rest = out.strip_suffix(next).expect("the next request is complete");
        let marker = format!("{}: ", framing::REFUSED);
        rest.split_once(&marker).map(|(_, status)| status[..3].to_owned()).unwrap_or_default()
    };
    let long = |size: usize| "x".repeat(size);
    assert_eq!(passed(&format!("version=1&Spec={}", long(1 << 20)), "a"), "");
    assert_eq!(passed(&format!("version=1&Spec={}", long(2 << 20)), "a"), "431");
    assert_eq!(passed(&format!("filters={}", long(70_000)), "a"), "414");
    assert_eq!((passed("a", &long(300_000)), passed("a", &long(5 << 20))), (String::new(), "431".to_owned()));
}
