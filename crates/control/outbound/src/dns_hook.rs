//! Creates the DNS records with which the swarm proves to a certificate authority that it has a name. A server of the user changes them:
//! it gets the requests of lego's provider `httpreq`.

use std::time::Duration;

use reqwest::Client;
use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use serde_json::json;
use skep_node::AuthorityError;

use super::alerts::with_causes;
use crate::dns_record::{await_record, follow_aliases};

/// Time limit for a request. Many servers pass it on to the interface of a DNS provider.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(45);
/// Time limit until all name servers have the record. Then, the authority decides.
const VISIBLE: Duration = Duration::from_secs(120);

/// Returns the name of the record (RFC 8555, 8.4). A wildcard has the same one as the name without its star.
fn record_name(name: &str) -> String {
    format!("_acme-challenge.{}", name.strip_prefix("*.").unwrap_or(name))
}

/// Creates the record for a host name. Returns when the name servers have it.
pub(super) async fn create(hook: &str, name: &str, value: &str) -> Result<(), AuthorityError> {
    // An alias delegates the record to a zone that the hook can change.
    let record = follow_aliases(&record_name(name)).await;
    request(hook, "present", &record, value).await?;
    await_record(&record, value, VISIBLE).await;
    Ok(())
}

/// Removes the record of a host name.
pub(super) async fn remove(hook: &str, name: &str, value: &str) -> Result<(), AuthorityError> {
    request(hook, "cleanup", &follow_aliases(&record_name(name)).await, value).await
}

async fn request(hook: &str, action: &str, record: &str, value: &str) -> Result<(), AuthorityError> {
    let failed = |why: String| AuthorityError::Unavailable(format!("the DNS hook cannot be used: {why}"));
    // The address can contain a password.
    let broken = |error: reqwest::Error| failed(with_causes(&error.without_url()));
    let client = Client::builder().redirect(Policy::none()).timeout(REQUEST_TIMEOUT).build().map_err(broken)?;
    let body = json!({"fqdn": format!("{record}."), "value": value}).to_string();
    let request = client.post(format!("{}/{action}", hook.trim_end_matches('/'))).header(CONTENT_TYPE, "application/json");
    let status = request.body(body).send().await.map_err(broken)?.status();
    if status.is_success() {
        return Ok(());
    }
    // The body could repeat the address.
    Err(failed(format!("it answers /{action} for {record} with {status}: see its log")))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Sends a request to a server with this response. Returns the result and the request.
    async fn ask(status: &str) -> (Result<(), AuthorityError>, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
        let hook = format!("http://user:secret@{}/dns/", listener.local_addr().expect("an address"));
        let server = async {
            let (mut stream, _) = listener.accept().await.expect("a client");
            let mut received = Vec::new();
            while !received.ends_with(b"}") {
                assert!(stream.read_buf(&mut received).await.expect("a request") > 0);
            }
            let response = format!("HTTP/1.1 {status}\r\nContent-Length: 7\r\nConnection: close\r\n\r\n/dns/ ?");
            stream.write_all(response.as_bytes()).await.expect("written");
            String::from_utf8(received).expect("text").to_lowercase()
        };
        let record = record_name("*.example.com");
        tokio::join!(request(&hook, "cleanup", &record, "proof"), server)
    }

    #[tokio::test]
    async fn hook_gets_the_requests_of_lego() {
        skep_tls::install_provider();
        let (result, request) = ask("200 OK").await;
        assert_eq!(result, Ok(()));
        assert!(request.starts_with("post /dns/cleanup http/1.1\r\n"), "{request}");
        assert!(request.contains("authorization: basic ") && request.contains("content-type: application/json"), "{request}");
        assert!(request.ends_with(r#"{"fqdn":"_acme-challenge.example.com.","value":"proof"}"#), "{request}");
        let Err(AuthorityError::Unavailable(why)) = ask("500 Internal Server Error").await.0 else { panic!("accepted") };
        let expected = "it answers /cleanup for _acme-challenge.example.com with 500 Internal Server Error: see its log";
        assert_eq!(why, format!("the DNS hook cannot be used: {expected}"), "the body can repeat a token in the path");
        // A server that has just ended.
        let address = TcpListener::bind("127.0.0.1:0").await.expect("bound").local_addr().expect("an address");
        let result = super::request(&format!("http://user:secret@{address}"), "cleanup", "a.test", "x").await;
        let Err(AuthorityError::Unavailable(why)) = result else { panic!("accepted") };
        assert!(why.contains("refused") && !why.contains("secret"), "{why}");
    }
}
