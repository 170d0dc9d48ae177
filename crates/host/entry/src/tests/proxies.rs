//! Clients behind proxies and load balancers.

use skep_types::entry::Rules;
use tokio::net::TcpStream;

use super::*;

fn from(host: &str, name: &'static str, value: &str) -> Request<http_body_util::Full<bytes::Bytes>> {
    let mut request = get(&format!("http://{host}/"));
    request.headers_mut().insert(name, value.parse().unwrap());
    request
}

#[tokio::test]
async fn rules_apply_to_the_client_of_a_trusted_proxy() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    let allow = vec!["203.0.113.0/24".parse().unwrap()];
    entry.route_with("a.test", "/", &[&task], Rules { allow, ..Rules::default() });
    let mut client = Client::plain(&entry).await;
    let (status, text) = client.send(from("a.test", "x-forwarded-for", "203.0.113.9")).await;
    assert!(
        status == StatusCode::FORBIDDEN && text.contains("Your address 127.0.0.1 "),
        "this client is not a trusted proxy: {text}"
    );
    entry.trust_clients();
    let (status, text) = client.send(from("a.test", "x-forwarded-for", "6.6.6.6, 203.0.113.9")).await;
    assert!(status == StatusCode::OK && text.contains(" for=203.0.113.9, 127.0.0.1 "), "{text}");
    let (status, text) = client.send(from("a.test", "x-forwarded-for", "203.0.113.9, 6.6.6.6")).await;
    assert!(status == StatusCode::FORBIDDEN && text.contains("Your address 6.6.6.6 "), "{text}");
}

#[tokio::test]
async fn requests_that_a_proxy_has_decrypted_are_not_redirected() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    entry.certificate(1, "a.test");
    entry.route("a.test", "/", &[&task]);
    let mut client = Client::plain(&entry).await;
    assert_eq!(client.send(from("a.test", "x-forwarded-proto", "https")).await.0, StatusCode::PERMANENT_REDIRECT);
    entry.trust_clients();
    let (status, text) = client.send(from("a.test", "x-forwarded-proto", "https")).await;
    assert!(status == StatusCode::OK && text.contains(" proto=https "), "{text}");
    assert_eq!(client.send(from("a.test", "x-forwarded-proto", "http")).await.0, StatusCode::PERMANENT_REDIRECT);
}

#[tokio::test]
async fn load_balancers_name_their_client_with_the_proxy_protocol() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let mut entry = Entry::start().await;
    entry.route("a.test", "/", &[&task]);
    let header = b"PROXY TCP4 203.0.113.9 192.0.2.11 50000 80\r\n";
    let answer = entry.raw(&format!("{}GET / HTTP/1.1\r\nHost: a.test\r\n\r\n", String::from_utf8_lossy(header))).await;
    assert!(answer.starts_with("HTTP/1.1 400 "), "this client is not a trusted proxy: {answer}");
    entry.trust_clients();
    let mut stream = TcpStream::connect(entry.plain).await.unwrap();
    stream.write_all(header).await.unwrap();
    let mut client = Client::http1(stream).await;
    for _ in 0..2 {
        // The client of a load balancer is no proxy.
        let (_, text) = client.send(from("a.test", "x-forwarded-for", "6.6.6.6")).await;
        assert!(text.contains(" for=203.0.113.9 "), "{text}");
    }
    assert_eq!(entry.raw("PROXY TCP4 x\r\nGET / HTTP/1.1\r\nHost: a.test\r\n\r\n").await, "");
}
