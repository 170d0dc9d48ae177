//! Responses of a task with HTTP/1.1, as the client gets them.

use hyper::header::{CONTENT_LENGTH, SET_COOKIE};

use super::connections::{Between, GET, read_until, rest, write};
use super::harness::read_head;
use super::*;

const CHUNKED: &str = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";

/// The result of a request.
#[derive(Debug)]
struct Received {
    head: hyper::http::response::Parts,
    /// `None` if the body was cut.
    body: Option<String>,
    trailers: hyper::HeaderMap,
}

/// Answers a request with a text, and closes the connection.
async fn receive(method: Method, version: Version, response: &str) -> Received {
    let ((task, listener), mut entry) = (TestTask::manual().await, Entry::start().await);
    entry.certificate(1, "a.test");
    entry.route("a.test", "/", &[&task]);
    let response = response.to_owned();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        read_head(&mut stream).await;
        // The entry closes the connection after an invalid start.
        let _ = stream.write_all(response.as_bytes()).await;
    });
    let mut client = Client::connect(&entry, "a.test", version).await;
    let (head, body) = client.open(request(method, "https://a.test/", "")).await.into_parts();
    let collected = body.collect().await.ok();
    let trailers = collected.as_ref().and_then(|all| all.trailers().cloned()).unwrap_or_default();
    Received { head, body: collected.map(|all| String::from_utf8(all.to_bytes().to_vec()).unwrap()), trailers }
}

#[tokio::test]
async fn end_of_the_body_follows_the_headers() {
    for (response, body) in [
        ("1.1 200\nContent-Length: 2\n\nok", "ok"),
        ("1.1 200 OK\r\nContent-Length: 2, 2\r\nContent-Length: 2\r\n\r\nok", "ok"),
        ("1.1 200 OK\r\nContent-Length: 1\r\n\r\nok", "o"),
        ("1.0 200 OK\r\nContent-Length: 2\r\n\r\nok", "ok"),
        ("1.1 200 OK\r\n\r\nok", "ok"),
        ("1.1 200 OK\r\nTransfer-Encoding: identity\r\n\r\nok", "ok"),
        ("1.1 200 OK\r\nTransfer-Encoding: Chunked\r\n\r\n1;a=b\r\no\r\n1\r\nk\r\n0\r\n\r\n", "ok"),
        ("1.1 200 OK\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n", "ok"),
        ("1.1 304 Not Modified\r\n\r\n", ""),
        ("1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\n\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", "ok"),
    ] {
        for version in [Version::HTTP_11, Version::HTTP_2] {
            let got = receive(Method::GET, version, &format!("HTTP/{response}")).await;
            assert_eq!(got.body.as_deref(), Some(body), "{response:?} {version:?}");
        }
    }
    let got = receive(Method::HEAD, Version::HTTP_2, "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n").await;
    assert!(got.head.headers[CONTENT_LENGTH] == "9" && got.body.as_deref() == Some(""), "{got:?}");
}

#[tokio::test]
async fn client_gets_all_headers_but_no_false_length_or_trailer() {
    let receive = async |response: &str| receive(Method::GET, Version::HTTP_2, response).await;
    let got =
        receive("HTTP/1.1 404 X\r\nSet-Cookie: a\r\nEmpty:\r\nSet-Cookie: ü\r\nContent-Length: 0\r\nContent-Length: 0\r\n\r\n")
            .await;
    assert_eq!(got.head.headers.get_all(SET_COOKIE).iter().collect::<Vec<_>>(), ["a", "ü"]);
    assert!(got.head.headers["empty"].is_empty() && got.head.headers.get_all(CONTENT_LENGTH).iter().count() < 2, "{got:?}");
    let got = receive("HTTP/1.1 204 No Content\r\nContent-Length: 5\r\n\r\n").await;
    assert!(got.head.status == StatusCode::NO_CONTENT && !got.head.headers.contains_key(CONTENT_LENGTH), "{got:?}");
    let got = receive(&format!("{CHUNKED}2\r\nok\r\n0\r\nConnection: close\r\nGrpc-Status: 0\r\n\r\n")).await;
    assert!(got.body.as_deref() == Some("ok") && got.trailers.keys().eq(["grpc-status"]), "{got:?}");
}

#[tokio::test]
async fn invalid_responses_name_their_cause() {
    let ok = |headers: &str| format!("HTTP/1.1 200 OK\r\n{headers}\r\n");
    for (text, cause) in [
        ("SSH-2.0-OpenSSH".to_owned(), "Check the labels skep.host.port"),
        ("HTTP/1.1 2000 OK\r\n\r\n".to_owned(), "status"),
        (ok("A b: c\r\n"), "invalid HTTP header"),
        (ok("Content-Length: 1\r\nContent-Length: 2\r\n"), "content-length"),
        (ok("Content-Length: x\r\nContent-Length: 2\r\n"), "content-length"),
        (ok("Content-Length: +1\r\n"), "content-length"),
        (ok("Content-Length: 99999999999999999999\r\n"), "content-length"),
        (ok(&"A: b\r\n".repeat(257)), "more than 256 headers"),
        (ok(&format!("A: {}\r\n", "b".repeat(600 << 10))), "512 KiB"),
        (CHUNKED.replace("1.1", "1.0"), "transfer-encoding"),
        (ok("Transfer-Encoding: gzip, chunked\r\n"), "other than chunked"),
        (ok("Transfer-Encoding: chunked, gzip\r\n"), "other than chunked"),
        (ok("Transfer-Encoding: chunked, identity\r\n"), "other than chunked"),
        (ok("Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n"), "other than chunked"),
        ("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n".to_owned(), "without a request"),
    ] {
        let got = receive(Method::GET, Version::HTTP_11, &text).await;
        assert!(got.head.status == StatusCode::BAD_GATEWAY && got.body.as_ref().unwrap().contains(cause), "{cause}: {got:?}");
    }
}

#[tokio::test]
async fn invalid_chunks_do_not_look_complete() {
    let long = format!("0\r\nA: {}\r\n\r\n", "b".repeat(17 << 10));
    for chunks in ["\r\n\r\n", "10000000000000000\r\n", "1\r\nok\r\n0\r\n\r\n", &long] {
        let mut between = Between::start().await;
        let mut task = between.on_new_connection(GET).await;
        write(&mut task, &format!("{CHUNKED}2\r\nok\r\n")).await;
        read_until(&mut between.client, "ok\r\n").await;
        write(&mut task, chunks).await;
        assert!(!rest(&mut between.client).await.contains("0\r\n"), "{chunks:.20?}");
    }
}

#[tokio::test]
async fn connection_is_not_used_again_after_a_doubtful_response() {
    for response in [
        "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: x, Close\r\n\r\nok",
        "HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nok",
        "HTTP/1.1 200 OK\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n",
        "HTTP/1.1 204 No Content\r\nContent-Length: 5\r\n\r\n",
    ] {
        let mut between = Between::start().await;
        let mut task = between.on_new_connection(GET).await;
        write(&mut task, response).await;
        read_until(&mut between.client, "\r\n\r\n").await;
        between.on_new_connection(GET).await;
        assert_eq!(rest(&mut task).await, "", "{response:?}");
    }
}

#[tokio::test]
async fn task_can_reject_an_upload_and_close_its_connection() {
    let mut between = Between::start().await;
    let mut task = between.on_new_connection("PUT / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 9999999\r\n\r\nfirst").await;
    // Closing with unread bytes resets the connection.
    task.peek(&mut [0]).await.unwrap();
    write(&mut between.client, "more").await;
    write(&mut task, "HTTP/1.1 413 Too Large\r\nContent-Length: 2\r\n\r\nno").await;
    drop(task);
    assert!(read_until(&mut between.client, "\r\n\r\n").await.starts_with("HTTP/1.1 413 "));
}

#[tokio::test]
async fn stream_that_a_task_resets_does_not_look_complete() {
    let ((task, listener), mut entry) = (TestTask::manual().await, Entry::start().await);
    entry.route_h2c("a.test", &task);
    let mut client = tokio::net::TcpStream::connect(entry.plain).await.unwrap();
    write(&mut client, "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n").await;
    let mut connection = h2::server::handshake(listener.accept().await.unwrap().0).await.unwrap();
    let (_, mut reply) = connection.accept().await.unwrap().unwrap();
    tokio::spawn(async move { connection.accept().await.is_some() });
    let mut body = reply.send_response(hyper::Response::new(()), false).unwrap();
    body.send_data("ok".into(), false).unwrap();
    read_until(&mut client, "ok\r\n").await;
    body.send_reset(h2::Reason::NO_ERROR);
    assert_eq!(rest(&mut client).await, "");
}
