//! Rules of services, with requests over loopback.

use hyper::header::{AUTHORIZATION, CONTENT_TYPE, COOKIE, HeaderName, HeaderValue, SET_COOKIE, WWW_AUTHENTICATE};
use skep_types::FileId;
use skep_types::entry::Rules;

use super::*;

/// User `anna` with the password `secret`, made with `crypt` of libxcrypt.
const USERS: &str = "anna:$2y$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW";

fn with(uri: &str, name: HeaderName, value: &str) -> Request<http_body_util::Full<bytes::Bytes>> {
    let mut request = get(uri);
    request.headers_mut().insert(name, HeaderValue::try_from(value).unwrap());
    request
}

#[tokio::test]
async fn path_is_removed_before_the_request_reaches_the_task() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    entry.route_with("a.test", "/api", &[&task], Rules { strip: true, ..Rules::default() });
    let mut client = Client::plain(&entry).await;
    for (path, expected) in
        [("/api", "/"), ("/api/", "/"), ("/api?x=/api", "/?x=/api"), ("/api/api/y", "/api/y"), ("/api//z", "/z")]
    {
        let (status, text) = client.send(get(&format!("http://a.test{path}"))).await;
        assert!(status == StatusCode::OK && text.starts_with(&format!("one GET {expected} ")), "{path}: {text}");
    }
}

#[tokio::test]
async fn cookie_leads_to_the_same_task_until_it_stops() {
    let one = TestTask::start("one", Behaviour::Echo).await;
    let two = TestTask::beside(&one, "two", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    entry.certificate(1, "a.test");
    let rules = Rules { sticky: true, ..Rules::default() };
    entry.route_with("a.test", "/", &[&one, &two], rules.clone());
    let mut client = Client::connect(&entry, "a.test", Version::HTTP_2).await;
    let response = client.open(get("https://a.test/")).await;
    let set = response.headers()[SET_COOKIE].to_str().unwrap().to_owned();
    assert!(set.starts_with("skep-task=") && set.ends_with("; Path=/; HttpOnly; Secure"), "{set}");
    let cookie = set.split(';').next().unwrap();
    let text = String::from_utf8(response.into_body().collect().await.unwrap().to_bytes().to_vec()).unwrap();
    let (same, other) = if text.starts_with("one ") { ("one ", &two) } else { ("two ", &one) };
    for _ in 0..10 {
        let response = client.open(with("https://a.test/", COOKIE, &format!("x=y; {cookie}"))).await;
        assert!(!response.headers().contains_key(SET_COOKIE));
        let body = response.into_body().collect().await.unwrap().to_bytes();
        assert!(body.starts_with(same.as_bytes()), "{body:?}");
    }
    // The task stops: the client gets another one, and its cookie.
    entry.clear();
    entry.route_with("a.test", "/", &[other], rules);
    let response = client.open(with("https://a.test/", COOKIE, cookie)).await;
    assert_eq!(response.status(), StatusCode::OK);
    let new = response.headers()[SET_COOKIE].to_str().unwrap();
    assert!(new.starts_with("skep-task=") && !new.starts_with(cookie), "{new}");
}

#[tokio::test]
async fn silent_task_ends_in_a_timeout() {
    let task = TestTask::start("one", Behaviour::Silent).await;
    let mut entry = Entry::start().await;
    entry.route_with("a.test", "/", &[&task], Rules { timeout: Some(50), ..Rules::default() });
    let mut client = Client::plain(&entry).await;
    for sent in [get("http://a.test/"), request(Method::POST, "http://a.test/", "text")] {
        let (status, text) = client.send(sent).await;
        assert!(status == StatusCode::GATEWAY_TIMEOUT && text.contains("did not begin its response within 50ms"), "{text}");
    }
}

#[tokio::test]
async fn users_sign_in_with_their_password() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    let rules = Rules { auth: Some(FileId(7)), ..Rules::default() };
    entry.route_with("a.test", "/", &[&task], rules.clone());
    let mut plain = Client::plain(&entry).await;
    let (status, text) = plain.send(get("http://a.test/")).await;
    assert!(status == StatusCode::SERVICE_UNAVAILABLE && text.contains("There is no certificate yet"), "{text}");
    entry.certificate(1, "a.test");
    let mut client = Client::connect(&entry, "a.test", Version::HTTP_2).await;
    let (status, text) = client.send(get("https://a.test/")).await;
    assert!(status == StatusCode::SERVICE_UNAVAILABLE && text.contains("has not arrived"), "{text}");
    entry.file(7, USERS);
    entry.clear();
    entry.route_with("a.test", "/", &[&task], rules);
    let response = client.open(get("https://a.test/")).await;
    assert_eq!(response.status(), StatusCode::UNAUTHORIZED);
    assert_eq!(response.headers()[WWW_AUTHENTICATE], "Basic realm=\"a.test\", charset=\"UTF-8\"");
    // anna:wrong, eve:secret and anna:secret. The last one is known when it is used again.
    for (value, expected) in [
        ("Basic YW5uYTp3cm9uZw==", StatusCode::UNAUTHORIZED),
        ("Basic ZXZlOnNlY3JldA==", StatusCode::UNAUTHORIZED),
        ("Basic YW5uYTpzZWNyZXQ=", StatusCode::OK),
        ("Basic YW5uYTpzZWNyZXQ=", StatusCode::OK),
        ("Basic YW5uYTp3cm9uZw==", StatusCode::UNAUTHORIZED),
    ] {
        assert_eq!(client.send(with("https://a.test/", AUTHORIZATION, value)).await.0, expected, "{value}");
    }
    assert_eq!(task.requests(), 2);
}

#[tokio::test]
async fn certificate_authority_gets_its_answer_despite_all_rules() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    entry.answer("token", "proof");
    entry.file(7, USERS);
    entry.file(8, "\n<h1>Back soon</h1>");
    let none = Rules { allow: vec!["192.0.2.0/24".parse().unwrap()], ..Rules::default() };
    let all = Rules { auth: Some(FileId(7)), pause: Some(FileId(8)), ..none.clone() };
    entry.route_with("a.test", "/", &[&task], all);
    entry.route_with("b.test", "/", &[&task], Rules { allow: Vec::new(), pause: Some(FileId(8)), ..none });
    let mut client = Client::plain(&entry).await;
    for host in ["a.test", "b.test"] {
        let sent = get(&format!("http://{host}/.well-known/acme-challenge/token"));
        assert_eq!(client.send(sent).await, (StatusCode::OK, "proof".to_owned()));
    }
    let (status, text) = client.send(get("http://a.test/")).await;
    assert!(status == StatusCode::FORBIDDEN && text.contains("Your address 127.0.0.1 has no access."), "{text}");
    let response = client.open(get("http://b.test/")).await;
    assert_eq!(
        (response.status(), &response.headers()[CONTENT_TYPE]),
        (StatusCode::SERVICE_UNAVAILABLE, &HeaderValue::from_static("text/html; charset=utf-8"))
    );
    assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), "\n<h1>Back soon</h1>");
    assert_eq!(task.requests(), 0);
}
