//! Requests whose spelling differs from their meaning, and what the task gets.

use skep_types::entry::Rules;

use super::connections::{Between, OK, read_until, rest, write};
use super::*;

/// Sends a request through a new entry. Returns what the task gets, up to `end`.
async fn forwarded(request: &str, end: &str) -> String {
    let mut between = Between::start().await;
    write(&mut between.client, request).await;
    read_until(&mut between.listener.accept().await.unwrap().0, end).await
}

#[tokio::test]
async fn rules_apply_to_every_spelling_of_a_path() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    entry.certificate(1, "a.test");
    let closed = Rules { allow: vec!["192.0.2.0/24".parse().unwrap()], ..Rules::default() };
    for (host, path) in [("a.test", "/"), ("a.test", "/api"), ("a.test", "/apis"), ("a.test", "/v;1"), ("b.test", "/public")] {
        entry.route(host, path, &[&task]);
    }
    for path in ["/admin", "/@me", "/old//form"] {
        entry.route_with("a.test", path, &[&task], closed.clone());
    }
    for version in [Version::HTTP_11, Version::HTTP_2] {
        let mut client = Client::connect(&entry, "a.test", version).await;
        for (status, addresses) in [
            (403, "a.test//admin/ a.test/./admin/ a.test/x/../admin/ a.test/%61dmin/ a.test/x/%2e%2e/admin/ a.test/old//form"),
            (
                400,
                "a.test/x/..%2fadmin/ a.test/admin%2Findex.html a.test/ADMIN a.test/admin;x/ a.test/x/..;/admin a.test/%40me",
            ),
            (400, "a.test/x\\..\\admin a.test/admin%5cx a.test/admin%00 a.test/admin%2f..%2fx a.test/x/..%2fAdmin;x"),
            (400, "b.test/public/..%2fsecret b.test/public/..;/secret a.test/api/..%2fsecret a.test/api/..%2fapis"),
            (404, "b.test/public/../secret"),
        ] {
            for address in addresses.split(' ') {
                assert_eq!(client.send(get(&format!("https://{address}"))).await.0, status, "{address} {version:?}");
            }
        }
        for (given, expected) in [
            ("/x/.././/%7Ey?a=//../%61", "/~y?a=//../%61"),
            ("/api/group%2Fproject;v=1", "/api/group%2Fproject;v=1"),
            ("/API/x", "/API/x"),
            ("/v;1/x", "/v;1/x"),
            ("/%%36%31dmin", "/%2561dmin"),
        ] {
            let (_, text) = client.send(get(&format!("https://a.test{given}"))).await;
            assert!(text.starts_with(&format!("one GET {expected} ")), "{given}: {text}");
        }
    }
}

#[tokio::test]
async fn framing_of_a_request_follows_its_body() {
    let chunked = "Transfer-Encoding: chunked\r\n\r\n";
    for (method, sent, expected) in [
        ("POST", "Content-Length: 002\r\n\r\nok".to_owned(), "Content-Length: 2\r\n"),
        ("POST", "Content-Length: 2\r\nConnection: content-length\r\n\r\nok".to_owned(), "Content-Length: 2\r\n"),
        ("POST", format!("{chunked}2\r\nok\r\n0\r\n\r\n"), "Transfer-Encoding: chunked\r\n"),
        ("GET", format!("{chunked}2\r\nok\r\n0\r\n\r\n"), "Transfer-Encoding: chunked\r\n"),
    ] {
        let got = forwarded(&format!("{method} / HTTP/1.1\r\nHost: a.test\r\n{sent}"), "ok").await;
        assert!(got.contains(expected), "{got}");
    }
    let got = forwarded(&format!("GET / HTTP/1.1\r\nHost: a.test\r\n{chunked}0\r\n\r\n"), "\r\n\r\n").await;
    assert!(!got.contains("chunked"), "{got}");
}

#[tokio::test]
async fn trailers_cannot_forge_the_origin() {
    let trailers = "x-forwarded-for: 1\r\nchecksum: 1\r\nx.real.ip: 1\r\n";
    let head = "PUT / HTTP/1.1\r\nHost: a.test\r\nTrailer: x-forwarded-for, checksum, x.real.ip\r\nTransfer-Encoding: chunked";
    let got = forwarded(&format!("{head}\r\n\r\n2\r\nok\r\n0\r\n{trailers}\r\n"), ": 1\r\n\r\n").await;
    assert!(got.ends_with("ok\r\n0\r\nchecksum: 1\r\n\r\n"), "{got}");
    // This task returns the body with its trailers.
    let task = TestTask::start("one", Behaviour::EchoStream).await;
    let mut entry = Entry::start().await;
    entry.certificate(1, "a.test");
    entry.route_h2c("a.test", &task);
    let (mut sender, connection) = h2::client::handshake(entry.tls("a.test", Version::HTTP_2).await.unwrap()).await.unwrap();
    tokio::spawn(connection);
    let (response, mut upload) = sender.send_request(Request::put("https://a.test/").body(()).unwrap(), false).unwrap();
    let names = ["x-forwarded-user", "checksum", "authorization"];
    upload.send_trailers(names.into_iter().map(|name| (name.parse().unwrap(), "1".parse().unwrap())).collect()).unwrap();
    let trailers = response.await.unwrap().into_body().trailers().await.unwrap().unwrap();
    assert!(trailers.keys().eq(["checksum"]), "{trailers:?}");
}

#[tokio::test]
async fn body_that_a_task_may_not_read_ends_its_connection() {
    for method in ["GET", "DELETE", "OPTIONS"] {
        let mut between = Between::start().await;
        write(&mut between.client, &format!("{method} / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 4\r\n\r\nbody")).await;
        let (mut task, _) = between.listener.accept().await.unwrap();
        assert!(read_until(&mut task, "body").await.contains("connection: close\r\n"), "{method}");
        write(&mut task, OK).await;
        assert_eq!(rest(&mut task).await, "");
    }
}

#[tokio::test]
async fn protocols_that_hide_requests_are_not_offered() {
    for (offered, expected) in
        [("h2c, x", Some("x")), ("websocket,H2C", Some("websocket")), ("h2c-14, HTTP/2.0, TLS/1.2", None)]
    {
        let sent = format!("GET / HTTP/1.1\r\nHost: a.test\r\nConnection: upgrade\r\nUpgrade: {offered}\r\n\r\n");
        let got = forwarded(&sent, "\r\n\r\n").await;
        assert_eq!(got.lines().find_map(|line| line.strip_prefix("Upgrade: ")), expected, "{got}");
    }
}

#[tokio::test]
async fn names_of_headers_keep_their_case() {
    let mut between = Between::start().await;
    write(&mut between.client, "GET http://a.test?x=1 HTTP/1.1\r\nHost: a.test\r\nSOAPAction: a\r\n\r\n").await;
    let (mut task, _) = between.listener.accept().await.unwrap();
    let got = read_until(&mut task, "\r\n\r\n").await;
    assert!(got.starts_with("GET /?x=1 HTTP/1.1\r\n") && got.contains("\r\nSOAPAction: a\r\n"), "{got}");
    write(&mut task, "HTTP/1.1 204 No Content\r\nX-CSRF-TOKEN: b\r\n\r\n").await;
    assert!(read_until(&mut between.client, "\r\n\r\n").await.contains("\r\nX-CSRF-TOKEN: b\r\n"));
}

#[tokio::test]
async fn faults_of_clients_are_explained_and_no_error_of_the_service() {
    let task = TestTask::start("one", Behaviour::Silent).await;
    let mut entry = Entry::start().await;
    entry.route("a.test", "/", &[&task]);
    let zeros = format!("Content-Length: {}1\r\n\r\nx", "0".repeat(60));
    for (target, more, status, text) in [
        ("/", "Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n", 501, "is chunked"),
        ("/", "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 501, "is chunked"),
        ("/", "Transfer-Encoding: chunked\r\n\r\n0x3\r\nabc\r\n0\r\n\r\n", 400, "invalid chunk"),
        ("/", "Transfer-Encoding: chunked\r\n\r\n1\r\nabc", 400, "invalid or incomplete"),
        ("/", &zeros, 400, "invalid Content-Length"),
        ("/q?up{job=\"web\"}", "\r\n", 400, "character \". Write it as %22."),
        ("/<", "\r\n", 400, "character <. Write it as %3C."),
        ("*", "\r\n", 400, "begin with a slash"),
    ] {
        let answer = entry.raw(&format!("POST {target} HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n{more}")).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")) && answer.contains(text), "{more:?}: {answer}");
    }
    assert_eq!(entry.server.serving.response_counts()["web"][4], 0);
    let both = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n";
    let answers = entry.raw(&format!("GET / HTTP/1.1\r\nHost: b.test\r\n\r\n{both}")).await;
    assert!(answers.starts_with("HTTP/1.1 404 ") && answers.contains("HTTP/1.1 400 "), "{answers}");
}
