//! Tests with real connections over loopback: clients, the entry and tasks.

mod connections;
mod forward_auth;
mod harness;
mod http2;
mod limits;
mod multiplexing;
mod process;
mod proxies;
mod responses;
mod rules;
mod sleeping;
mod spellings;
mod streams;
mod upgrade;

use http_body_util::BodyExt;
use hyper::header::{CONNECTION, LOCATION, UPGRADE};
use hyper::{Method, Request, StatusCode, Version};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::tests::harness::{Behaviour, Client, Entry, TestTask, get, request};

/// Scenario H11.
#[tokio::test]
async fn requests_reach_the_task_over_http1_and_http2() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    entry.certificate(1, "app.test");
    entry.route("app.test", "/", &[&task]);
    for version in [Version::HTTP_11, Version::HTTP_2] {
        let mut client = Client::connect(&entry, "app.test", version).await;
        let mut sent = request(Method::POST, "https://app.test/path?x=1", "some text");
        sent.headers_mut().insert("x-forwarded-for", "10.0.0.1".parse().unwrap());
        let (status, body) = client.send(sent).await;
        assert_eq!(status, StatusCode::OK);
        let expected = "one POST /path?x=1 host=app.test for=127.0.0.1 proto=https body=some text";
        assert_eq!(body, expected, "{version:?}");
        assert_eq!(client.send(get("https://app.test/")).await.0, StatusCode::OK, "the connection can be used again");
    }
}

#[tokio::test]
async fn routes_and_certificates_change_while_connections_stay() {
    let (one, two) = (TestTask::start("one", Behaviour::Echo).await, TestTask::start("two", Behaviour::Echo).await);
    let mut entry = Entry::start().await;
    entry.certificate(1, "a.test");
    entry.route("a.test", "/", &[&one]);
    let mut client = Client::connect(&entry, "a.test", Version::HTTP_2).await;
    assert!(client.send(get("https://a.test/")).await.1.starts_with("one "));
    assert!(Client::try_connect(&entry, "b.test", Version::HTTP_2).await.is_err(), "there is no certificate yet");
    entry.certificate(2, "b.test");
    entry.clear();
    entry.route("a.test", "/", &[&two]);
    entry.route("a.test", "/empty", &[]);
    assert!(client.send(get("https://a.test/")).await.1.starts_with("two "), "the removed task gets no new requests");
    assert_eq!(client.send(get("https://a.test/empty")).await.0, StatusCode::SERVICE_UNAVAILABLE);
    let mut other = Client::connect(&entry, "b.test", Version::HTTP_11).await;
    let (status, text) = other.send(get("https://b.test/x")).await;
    assert!(status == StatusCode::NOT_FOUND && text.contains("No service has the address b.test/x."), "{text}");
}

#[tokio::test]
async fn responses_are_counted_for_as_long_as_their_service_exists() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    entry.route("a.test", "/", &[&task]);
    let mut client = Client::plain(&entry).await;
    client.send(get("http://a.test/")).await;
    entry.route("b.test", "/", &[]);
    for host in ["a.test", "b.test", "unknown.test"] {
        client.send(get(&format!("http://{host}/"))).await;
    }
    entry.certificate(1, "a.test");
    client.send(get("http://a.test/")).await;
    assert_eq!(entry.server.serving.response_counts(), [("web".to_owned(), [0, 2, 1, 0, 1])].into());
    entry.clear();
    assert!(entry.server.serving.response_counts().is_empty());
}

#[tokio::test]
async fn running_response_continues_after_its_task_was_removed() {
    let task = TestTask::start("one", Behaviour::Stream).await;
    let mut entry = Entry::start().await;
    entry.route("a.test", "/", &[&task]);
    let mut client = Client::plain(&entry).await;
    let mut response = client.open(get("http://a.test/")).await;
    assert_eq!(harness::next_piece(&mut response).await.as_deref(), Some("first"), "nothing is buffered");
    entry.clear();
    task.proceed();
    assert_eq!(harness::next_piece(&mut response).await.as_deref(), Some("last"));
    assert_eq!(harness::next_piece(&mut response).await, None);
}

#[tokio::test]
async fn request_on_a_closed_idle_connection_is_repeated() {
    // Each of these tasks closes its connection when a second request arrives.
    let one = TestTask::start("one", Behaviour::CloseSecond).await;
    let two = TestTask::beside(&one, "two", Behaviour::CloseSecond).await;
    let mut entry = Entry::start().await;
    entry.route("a.test", "/", &[&one, &two]);
    entry.route("single.test", "/", &[&one]);
    let mut client = Client::plain(&entry).await;
    for _ in 0..20 {
        for host in ["a.test", "single.test"] {
            assert_eq!(client.send(get(&format!("http://{host}/"))).await.0, StatusCode::OK);
        }
    }
    assert!(one.closed() + two.closed() > 0, "connections were used again");
}

#[tokio::test]
async fn failed_requests_are_not_repeated_if_a_task_may_have_processed_them() {
    let task = TestTask::start("one", Behaviour::CloseFirst).await;
    let mut entry = Entry::start().await;
    entry.route("a.test", "/", &[&task]);
    let mut client = Client::plain(&entry).await;
    let (status, text) = client.send(get("http://a.test/")).await;
    assert!(status == StatusCode::BAD_GATEWAY && text.contains("The service did not answer"), "{text}");
    assert_eq!(task.closed(), 1);
}

#[tokio::test]
async fn refused_connection_leads_to_another_task() {
    let gone = TestTask::refusing().await;
    let good = TestTask::beside(&gone, "good", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    entry.route("a.test", "/", &[&gone, &good]);
    let mut client = Client::plain(&entry).await;
    for _ in 0..10 {
        let (status, text) = client.send(request(Method::POST, "http://a.test/", "kept")).await;
        assert!(status == StatusCode::OK && text.ends_with("body=kept"), "{text}");
    }
}

#[tokio::test]
async fn websockets_are_connected_to_the_task() {
    let task = TestTask::start("one", Behaviour::Upgrade).await;
    let mut entry = Entry::start().await;
    entry.certificate(1, "a.test");
    entry.route("a.test", "/", &[&task]);
    let mut client = Client::connect(&entry, "a.test", Version::HTTP_11).await;
    let mut sent = get("https://a.test/chat");
    sent.headers_mut().insert(CONNECTION, "keep-alive, Upgrade".parse().unwrap());
    sent.headers_mut().insert(UPGRADE, "websocket".parse().unwrap());
    let response = client.open(sent).await;
    assert_eq!(response.status(), StatusCode::SWITCHING_PROTOCOLS);
    assert_eq!(response.headers()[UPGRADE], "websocket");
    let mut stream = hyper_util::rt::TokioIo::new(hyper::upgrade::on(response).await.unwrap());
    entry.clear();
    for text in [&b"hello"[..], b"GET / HTTP/1.1\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n"] {
        stream.write_all(text).await.unwrap();
        let mut answer = vec![0; text.len()];
        stream.read_exact(&mut answer).await.unwrap();
        assert_eq!(answer, text);
    }
}

#[tokio::test]
async fn grpc_uses_http2_without_encryption() {
    let task = TestTask::start("one", Behaviour::EchoHttp2).await;
    let mut entry = Entry::start().await;
    entry.certificate(1, "a.test");
    entry.route_h2c("a.test", &task);
    let mut client = Client::connect(&entry, "a.test", Version::HTTP_2).await;
    for _ in 0..3 {
        let (status, text) = client.send(request(Method::POST, "https://a.test/service/Call", "x")).await;
        assert!(status == StatusCode::OK && text.starts_with("one POST /service/Call ") && text.ends_with("body=x"), "{text}");
    }
}

#[tokio::test]
async fn plain_requests_are_redirected_once_there_is_a_certificate() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    entry.route("a.test", "/", &[&task]);
    entry.answer("token", "proof");
    let mut client = Client::plain(&entry).await;
    assert!(client.send(get("http://a.test/")).await.1.contains("proto=http "));
    entry.certificate(1, "a.test");
    let response = client.open(get("http://A.test:80/x?y=1")).await;
    assert_eq!(response.status(), StatusCode::PERMANENT_REDIRECT);
    assert_eq!(response.headers()[LOCATION], "https://a.test/x?y=1");
    // The connection can be used again only after the whole response has been read.
    response.into_body().collect().await.unwrap();
    // The authority gets its answer for any name, and other tokens are redirected.
    for host in ["a.test", "new.test"] {
        let sent = get(&format!("http://{host}/.well-known/acme-challenge/token"));
        assert_eq!(client.send(sent).await, (StatusCode::OK, "proof".to_owned()));
    }
    let (status, _) = client.send(get("http://a.test/.well-known/acme-challenge/other")).await;
    assert_eq!(status, StatusCode::PERMANENT_REDIRECT);
}

#[tokio::test]
async fn public_name_without_a_certificate_is_served_only_if_plain_http_is_allowed() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    entry.route("example.com", "/", &[&task]);
    entry.answer("token", "proof");
    let mut client = Client::plain(&entry).await;
    let (status, text) = client.send(get("http://example.com/")).await;
    assert!(status == StatusCode::SERVICE_UNAVAILABLE && text.contains("skep.host.plain=allow"), "{text}");
    assert_eq!(client.send(get("http://example.com/.well-known/acme-challenge/token")).await.1, "proof");
    let mut allowed = harness::route("example.com", "/", &[&task], skep_types::entry::BackendProtocol::Http);
    allowed.redirects = false;
    entry.put(allowed);
    assert_eq!(client.send(get("http://example.com/")).await.0, StatusCode::OK);
}

/// Scenario H14, for HTTP/1.1.
#[tokio::test]
async fn ambiguous_and_invalid_requests_get_status_400() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    entry.route("a.test", "/", &[&task]);
    for headers in [
        "Host: a.test\r\nContent-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        "Host: a.test\r\nTransfer-Encoding: chunked\r\nContent-Length: 4\r\n\r\n0\r\n\r\n",
        "Host: a.test\r\nContent-Length: 4\r\nContent-Length: 5\r\n\r\nabcde",
        "Host: a.test\r\nHost: b.test\r\n\r\n",
        "Host: a test\r\n\r\n",
        "\r\n",
    ] {
        let answer = entry.raw(&format!("POST / HTTP/1.1\r\nConnection: close\r\n{headers}")).await;
        assert!(answer.starts_with("HTTP/1.1 400 "), "{headers:?}: {answer}");
    }
    let large = format!("GET / HTTP/1.1\r\nHost: a.test\r\nX-Large: {}\r\n\r\n", "x".repeat(65_600));
    assert!(entry.raw(&large).await.starts_with("HTTP/1.1 431 "));
    assert_eq!(task.requests(), 0);
    let answer = entry.raw("GET / HTTP/1.0\r\nHost: a.test\r\n\r\n").await;
    assert!(answer.contains("one GET / host=a.test"), "{answer}");
    let answer = entry.raw("CONNECT a.test:443 HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n").await;
    assert!(answer.starts_with("HTTP/1.1 405 "), "{answer}");
}

#[tokio::test]
async fn large_body_is_passed_on_in_both_directions() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    entry.certificate(1, "a.test");
    entry.route("a.test", "/", &[&task]);
    let large = "0123456789abcdef".repeat(200_000);
    for version in [Version::HTTP_11, Version::HTTP_2] {
        let mut client = Client::connect(&entry, "a.test", version).await;
        let sent: Request<_> = request(Method::PUT, "https://a.test/", large.clone());
        let (_, text) = client.send(sent).await;
        assert!(text.ends_with(&large), "{version:?}: {} bytes", text.len());
    }
}
