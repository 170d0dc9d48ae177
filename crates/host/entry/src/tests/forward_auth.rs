//! Requests that another service must permit, and other rules that replace those of Traefik.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{LOCATION, SET_COOKIE};
use hyper::{Method, Request, StatusCode, Version};
use skep_types::entry::{AuthService, HostRedirect, NO_FILE, PathMatch, Rules};
use skep_types::hosts::{ForwardAuth, HostPath};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Mutex;

use super::harness::{Behaviour, Client, Entry, TestTask, get, request};

const PERMITTED: &str =
    "HTTP/1.1 200 OK\r\nRemote-User: anna\r\nX-Forwarded-User: anna\r\nX-Other: no\r\nContent-Length: 0\r\n\r\n";

/// A task that gives the same answer to each request, and records everything that it receives.
struct Recorder {
    task: TestTask,
    received: Arc<Mutex<String>>,
}

impl Recorder {
    async fn start(answer: impl Into<String>) -> Self {
        let ((task, listener), received) = (TestTask::manual().await, Arc::<Mutex<String>>::default());
        let (answer, shared) = (answer.into().replacen("\r\n", "\r\nConnection: close\r\n", 1), Arc::clone(&received));
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut text = String::new();
                while !text.ends_with("\r\n\r\n") || text.contains("chunked") && !text.contains("\r\n0\r\n") {
                    text.push(char::from(stream.read_u8().await.unwrap()).to_ascii_lowercase());
                }
                shared.lock().await.push_str(&text);
                // The entry does not read the rest of an answer that is too long.
                let _ = stream.write_all(answer.as_bytes()).await;
            }
        });
        Self { task, received }
    }

    async fn take(&self) -> String {
        std::mem::take(&mut *self.received.lock().await)
    }
}

/// Returns the rules as the managers send them.
fn rules(change: impl FnOnce(&mut AuthService)) -> Rules {
    let identity = ["remote-groups", "remote-user", "x-forwarded-user"].map(str::to_owned).to_vec();
    let request = ForwardAuth {
        name: "auth".to_owned(),
        port: Some(9091),
        path: "/verify?a=b".to_owned(),
        request_headers: Vec::new(),
        response_headers: [&identity[..], &["authorization".to_owned()]].concat(),
        trusts_proxies: true,
        max_answer: 500,
    };
    let mut auth = AuthService { route: Some(HostPath { host: "auth.test".to_owned(), path: "/".to_owned() }), request };
    change(&mut auth);
    // `pause` is as managers of 0.3.0 send it.
    Rules { forward: Some(Box::new(auth)), identity, pause: Some(NO_FILE), ..Rules::default() }
}

async fn protected(auth: &[&TestTask], app: &TestTask, rules: Rules) -> Entry {
    let mut entry = Entry::start().await;
    entry.certificate(1, "a.test");
    entry.route("auth.test", "/", auth);
    entry.route_with("a.test", "/", &[app], rules);
    entry
}

async fn send(entry: &Entry, request: Request<Full<Bytes>>) -> (StatusCode, String) {
    Client::connect(entry, "a.test", Version::HTTP_2).await.send(request).await
}

/// Sends a request through a trusted proxy that has received it with HTTPS.
async fn through_proxy(entry: &mut Entry, start: &str, rest: &str) -> String {
    entry.trust_clients();
    let proxy = "X-Forwarded-Proto: https\r\nX-Forwarded-For: 203.0.113.9\r\nX-Forwarded-Host: open.test";
    entry.raw(&format!("{start} HTTP/1.1\r\nHost: A.test.\r\nConnection: close\r\n{proxy}\r\n{rest}")).await
}

#[track_caller]
fn assert_lines(text: &str, lines: &[&str]) {
    for line in lines {
        assert_eq!(text.lines().filter(|other| other == line).count(), 1, "{line} in {text}");
    }
}

#[tokio::test]
async fn only_the_auth_service_names_the_user() {
    let (auth, app) = (Recorder::start(PERMITTED).await, Recorder::start("HTTP/1.1 204 No Content\r\n\r\n").await);
    let mut entry = protected(&[&auth.task], &app.task, rules(|_| {})).await;
    let claims = "Remote-User: eve\r\nRemote_Groups: eve\r\nremote.user: eve\r\nX-Forwarded-User: eve\r\nConnection: remote-user\r\n\
                  X-Forwarded-Uri: /eve\r\nX-Forwarded-Method: eve\r\nCookie: id=1\r\nAuthorization: Bearer token\r\n\
                  Trailer: Remote-Groups\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nbody\r\n0\r\nRemote-Groups: eve\r\n\r\n";
    let answer = through_proxy(&mut entry, "POST //x/../page?q=1", &format!("X-Original-URL: /public\r\n{claims}")).await;
    assert!(answer.starts_with("HTTP/1.1 204"), "{answer}");
    let (question, passed) = (auth.take().await, app.take().await);
    assert_lines(&question, &["get /verify?a=b http/1.1", "host: auth:9091", "cookie: id=1", "authorization: bearer token"]);
    assert_lines(&question, &["x-forwarded-method: post", "x-forwarded-uri: /page?q=1", "x-forwarded-host: a.test"]);
    assert_lines(&question, &["x-forwarded-proto: https", "x-forwarded-for: 203.0.113.9, 127.0.0.1"]);
    assert!(["eve", "/public", "body"].iter().all(|text| !question.contains(text)), "{question}");
    assert_lines(&passed, &["post /page?q=1 http/1.1", "remote-user: anna", "x-forwarded-user: anna", "cookie: id=1", "body"]);
    assert!(["eve", "x-other", "token"].iter().all(|text| !passed.contains(text)), "{passed}");
}

#[tokio::test]
async fn open_route_of_the_same_service_passes_no_identity() {
    let (mut entry, app) = (Entry::start().await, Recorder::start("HTTP/1.1 204 No Content\r\n\r\n").await);
    entry.route_with("a.test", "/", &[&app.task], Rules { identity: vec!["remote-user".to_owned()], ..Rules::default() });
    through_proxy(&mut entry, "GET /", "Remote-User: eve\r\nAccept: a\r\n\r\n").await;
    let passed = app.take().await;
    assert!(passed.contains("accept: a") && !passed.contains("eve"), "{passed}");
}

#[tokio::test]
async fn question_has_only_the_selected_headers_and_addresses() {
    let (auth, app) = (Recorder::start(PERMITTED).await, TestTask::start("app", Behaviour::Echo).await);
    let rules = rules(|auth| (auth.request.request_headers, auth.request.trusts_proxies) = (vec!["cookie".to_owned()], false));
    let mut entry = protected(&[&auth.task], &app, rules).await;
    through_proxy(&mut entry, "GET /", "Cookie: id=1\r\nAuthorization: Bearer token\r\n\r\n").await;
    let question = auth.take().await;
    assert_lines(&question, &["cookie: id=1", "x-forwarded-for: 127.0.0.1", "x-forwarded-uri: /"]);
    assert!(!question.contains("token") && !question.contains("203.0.113.9"), "{question}");
}

#[tokio::test]
async fn client_gets_the_refusal_of_the_auth_service() {
    let refusal = "HTTP/1.1 302 Found\r\nLocation: https://auth.test/\r\nSet-Cookie: a=b\r\nContent-Length: 7\r\n\r\nsign in";
    let (auth, app) = (Recorder::start(refusal).await, TestTask::start("app", Behaviour::Echo).await);
    let entry = protected(&[&auth.task], &app, rules(|_| {})).await;
    let response = Client::connect(&entry, "a.test", Version::HTTP_11).await.open(get("https://a.test/")).await;
    assert!(response.headers()[LOCATION] == "https://auth.test/" && response.headers()[SET_COOKIE] == "a=b", "{response:?}");
    assert_eq!(send(&entry, get("https://a.test/")).await, (StatusCode::FOUND, "sign in".to_owned()));
    assert_eq!(app.requests(), 0);
}

#[tokio::test]
async fn request_is_refused_without_a_complete_permission() {
    let app = TestTask::start("app", Behaviour::Echo).await;
    let refuses = async |entry: Entry, path: &str, status: u16, expected: &str| {
        let (found, text) = send(&entry, get(&format!("https://a.test{path}"))).await;
        assert!(found == status && text.contains(expected), "{text}");
    };
    for (answer, expected) in [
        (format!("HTTP/1.1 200 OK\r\n\r\n{}", "x".repeat(501)), "more than 500 bytes"),
        ("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nshort".to_owned(), "an incomplete answer"),
        ("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n".to_owned(), "without a request"),
        ("SSH-2.0\r\n".to_owned(), "did not answer"),
    ] {
        let auth = Recorder::start(answer).await;
        refuses(protected(&[&auth.task], &app, rules(|_| {})).await, "/", 502, expected).await;
    }
    refuses(protected(&[&TestTask::refusing().await], &app, rules(|_| {})).await, "/", 502, "did not answer").await;
    refuses(protected(&[], &app, rules(|_| {})).await, "/", 503, "has no running task").await;
    let auth = Recorder::start(PERMITTED).await;
    refuses(protected(&[&auth.task], &app, rules(|auth| auth.route = None)).await, "/", 503, "was not found").await;
    refuses(protected(&[&auth.task], &app, rules(|_| {})).await, "/public/..%2fadmin", 400, "ambiguous").await;
    // Without forward auth, a missing page closes the route.
    refuses(protected(&[&auth.task], &app, Rules { forward: None, ..rules(|_| {}) }).await, "/", 503, "paused").await;

    let mut uncertified = Entry::start().await;
    uncertified.route("auth.test", "/", &[&auth.task]);
    uncertified.route_with("a.test", "/", &[&app], rules(|_| {}));
    let (status, text) = Client::plain(&uncertified).await.send(get("http://a.test/")).await;
    assert!(status == 503 && text.contains("no certificate yet"), "{text}");
    assert_eq!(app.requests(), 0);
}

#[tokio::test]
async fn silent_auth_service_ends_the_request() {
    let ((auth, listener), app) = (TestTask::manual().await, TestTask::start("app", Behaviour::Echo).await);
    let entry = protected(&[&auth], &app, rules(|_| {})).await;
    let silent = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        super::harness::read_head(&mut stream).await;
        tokio::time::pause();
        tokio::time::advance(std::time::Duration::from_secs(31)).await;
        tokio::time::resume();
        stream
    };
    let ((status, text), _stream) = tokio::join!(send(&entry, get("https://a.test/")), silent);
    assert!(status == 504 && text.contains("checks users did not answer within 30s"), "{text}");
    assert_eq!(app.requests(), 0);
}

#[tokio::test]
async fn other_host_name_is_redirected_with_its_path() {
    let (mut entry, app) = (Entry::start().await, TestTask::start("app", Behaviour::Echo).await);
    let to = |is_permanent| {
        let redirect = HostRedirect { host: "a.test".to_owned(), is_permanent, to_https: false };
        Rules { redirect: Some(redirect), pause: Some(NO_FILE), ..Rules::default() }
    };
    entry.route_with("www.a.test", "/", &[&app], to(true));
    entry.route_with("*.test", "/", &[&app], to(false));
    let ask = async |entry: &Entry, method: Method, uri: &str| {
        let response = Client::plain(entry).await.open(request(method, uri, "")).await;
        format!("{} {}", response.status().as_u16(), response.headers()[LOCATION].to_str().unwrap())
    };
    assert_eq!(ask(&entry, Method::GET, "http://www.a.test/x?y=1").await, "301 http://a.test/x?y=1");
    entry.certificate(1, "a.test");
    assert_eq!(ask(&entry, Method::POST, "http://www.a.test//b.test").await, "308 https://a.test/b.test");
    assert_eq!(ask(&entry, Method::GET, "http://b.test/").await, "302 https://a.test/");
    assert_eq!(ask(&entry, Method::POST, "http://b.test/").await, "307 https://a.test/");
    assert_eq!(app.requests(), 0);
    assert_eq!(send(&entry, get("https://a.test/")).await.0, StatusCode::OK, "the wildcard includes the target");
}

#[tokio::test]
async fn prefixes_of_traefik_are_compared_as_text() {
    let (mut entry, app) = (Entry::start().await, TestTask::start("app", Behaviour::Echo).await);
    let office = Rules { allow: vec!["192.0.2.0/24".parse().unwrap()], ..Rules::default() };
    entry.route_with("a.test", "/", &[&app], Rules { claims_https: true, ..Rules::default() });
    entry.route_with("a.test", "/wp-login", &[&app], Rules { path_match: PathMatch::Text, ..office.clone() });
    entry.route_with("a.test", "/api", &[&app], Rules { path_match: PathMatch::Text, strip: true, ..Rules::default() });
    entry.route_with("a.test", "/api/admin", &[&app], office.clone());
    entry.route_with("b.test", "/", &[&app], office);
    entry.route_with("b.test", "/open", &[&app], Rules { path_match: PathMatch::Below, ..Rules::default() });
    let mut client = Client::plain(&entry).await;
    for (address, expected) in [
        ("a.test/wp-login.php", 403),
        ("a.test/WP-login.php", 400),
        ("a.test/wp-log", 200),
        ("a.test/api/x", 200),
        ("a.test/API/x", 200),
        // Without its prefix, this path would be that of the protected route.
        ("a.test/apiadmin", 404),
        ("b.test/open/", 200),
        ("b.test/open", 403),
    ] {
        assert_eq!(client.send(get(&format!("http://{address}"))).await.0, expected, "{address}");
    }
    assert!(client.send(get("http://a.test/")).await.1.contains("proto=https"));
}
