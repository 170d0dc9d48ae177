//! Tests with an authority whose responses each test chooses.

#![allow(clippy::unwrap_used)]
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Value, json};
use skep_types::Time;
use skep_types::site::AccountBinding;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::*;

/// Status, further headers and body of a response.
type Reply = (u16, &'static str, Value);
/// Returns the response to a path and a payload. `None` stands for that of an authority without problems.
type Script = fn(&str, &Value) -> Option<Reply>;

struct Mock {
    base: String,
    script: Script,
    /// Path and payload of each request.
    requests: Mutex<Vec<(String, Value)>>,
}

fn decode(field: &Value) -> Value {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(field.as_str().unwrap_or_default()).unwrap()).unwrap_or_default()
}

fn problem(status: u16, headers: &'static str, kind: &str, detail: &str) -> Option<Reply> {
    Some((status, headers, json!({"type": format!("urn:ietf:params:acme:error:{kind}"), "detail": detail, "status": status})))
}

fn order(status: &str) -> Value {
    json!({"status": status, "authorizations": [], "finalize": "BASE/finalize"})
}

impl Mock {
    /// Starts an authority, and returns settings with an account there.
    async fn start(script: Script) -> (Arc<Self>, Issuer) {
        skep_tls::install_provider();
        let (root, key) = skep_pki::self_signed(&["127.0.0.1".to_owned()], SystemTime::now()).unwrap();
        let (chain, key) = (skep_pki::certificates(&root).unwrap(), PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap());
        let config = ServerConfig::builder_with_provider(skep_tls::provider()).with_safe_default_protocol_versions().unwrap();
        let tls = TlsAcceptor::from(Arc::new(config.with_no_client_auth().with_single_cert(chain, key).unwrap()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mock =
            Arc::new(Self { base: format!("https://{}", listener.local_addr().unwrap()), script, requests: Mutex::default() });
        let server = Arc::clone(&mock);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                server.serve(&tls, stream).await.unwrap();
            }
        });
        let mut issuer = Issuer { url: format!("{}/dir", mock.base), root, ..Issuer::default() };
        issuer.account = Acme.create_account(&issuer).await.unwrap_or_default();
        (mock, issuer)
    }

    async fn serve(&self, tls: &TlsAcceptor, stream: TcpStream) -> std::io::Result<()> {
        let mut stream = BufReader::new(tls.accept(stream).await?);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await? > 0 {}
        let length =
            head.lines().find_map(|line| line.strip_prefix("content-length: ")).map_or(0, |length| length.parse().unwrap());
        let mut body = vec![0; length];
        stream.read_exact(&mut body).await?;
        let payload = decode(&serde_json::from_slice::<Value>(&body).unwrap_or_default()["payload"]);
        let path = head.split(' ').nth(1).unwrap();
        let (status, headers, body) = (self.script)(path, &payload).unwrap_or_else(|| Self::usual(path, &payload));
        self.requests.lock().unwrap().push((path.to_owned(), payload));
        let body = if head.starts_with("HEAD") { String::new() } else { body.to_string().replace("BASE", &self.base) };
        let fixed =
            format!("Replay-Nonce: n\r\nLocation: {}/1\r\nConnection: close\r\nContent-Length: {}", self.base, body.len());
        stream.write_all(format!("HTTP/1.1 {status} X\r\n{headers}{fixed}\r\n\r\n{body}").as_bytes()).await?;
        stream.flush().await
    }

    fn usual(path: &str, payload: &Value) -> Reply {
        let mut body = order("pending");
        body["replaces"] = payload["replaces"].clone();
        if path == "/dir" {
            body = json!({"newNonce": "BASE/nonce", "newAccount": "BASE/account", "newOrder": "BASE/order", "renewalInfo": "BASE/ari"});
        }
        (200, "", body)
    }

    /// Returns a field of each request to a path.
    fn sent(&self, path: &str, field: &str) -> Vec<Value> {
        self.requests.lock().unwrap().iter().filter(|(to, _)| to == path).map(|(_, payload)| payload[field].clone()).collect()
    }

    async fn finish(&self, issuer: &Issuer) -> Result<Option<String>> {
        Acme.finish(issuer, "a.test", &SiteOrder { url: format!("{}/1", self.base), ..SiteOrder::default() }).await
    }
}

/// Returns the error of a renewal, and the number of its orders.
async fn order_error(script: Script) -> (AuthorityError, usize) {
    let (mock, issuer) = Mock::start(script).await;
    (Acme.order(&issuer, "a.test", false, Some("a.b")).await.unwrap_err(), mock.sent("/order", "replaces").len())
}

#[tokio::test]
async fn retry_after_is_passed_on_in_both_of_its_forms() {
    let limited =
        order_error(|path, _| problem(429, "Retry-After: 122400\r\n", "rateLimited", "too many").filter(|_| path == "/order"));
    let why = "the certificate authority rejects the request: too many".to_owned();
    assert_eq!(limited.await, (AuthorityError::Postponed(why, Duration::from_secs(34 * 3600)), 1));
    const DATES: &str = "Date: Sun, 06 Nov 1994 08:00:00 GMT\r\nRetry-After: Sun, 06 Nov 1994 08:10:00 GMT\r\n";
    let paused = order_error(|path, _| (path == "/order").then(|| (503, DATES, json!("<html>"))));
    let why = "the certificate authority cannot be used: status 503 Service Unavailable".to_owned();
    assert_eq!(paused.await, (AuthorityError::Paused(why, Duration::from_secs(600)), 1));
    let (_, issuer) = Mock::start(|_, _| Some((503, "Retry-After: 7\r\n", Value::Null))).await;
    assert!(matches!(Acme.create_account(&issuer).await, Err(AuthorityError::Paused(..))), "also for the directory");
    let (mock, issuer) = Mock::start(|path, _| (path == "/1").then(|| (200, "Retry-After: 90\r\n", order("processing")))).await;
    assert!(matches!(mock.finish(&issuer).await, Err(AuthorityError::Postponed(_, wait)) if wait.as_secs() == 90));
}

#[tokio::test]
async fn unknown_account_is_reported_as_lost() {
    let lost = order_error(|path, _| problem(400, "", "accountDoesNotExist", "not found").filter(|_| path == "/order")).await;
    assert!(matches!(lost, (AuthorityError::AccountLost(_), 1)), "{lost:?}");
}

#[tokio::test]
async fn renewal_names_the_former_certificate_unless_the_authority_refuses_it() {
    let (mock, issuer) =
        Mock::start(|_, payload| problem(409, "", "alreadyReplaced", "replaced").filter(|_| payload["replaces"] == "b.old"))
            .await;
    Acme.order(&issuer, "a.test", false, Some("a.new")).await.unwrap();
    Acme.order(&issuer, "a.test", false, Some("b.old")).await.unwrap();
    assert_eq!(mock.sent("/order", "replaces"), [json!("a.new"), json!("b.old"), Value::Null]);
}

#[tokio::test]
async fn renewal_information_is_read_and_an_invalid_one_is_an_error() {
    let (_, issuer) = Mock::start(|path, _| {
        let window = |start, end| json!({"suggestedWindow": {"start": start, "end": end}});
        match path {
            "/ari/a.good" => Some((200, "Retry-After: 60\r\n", window("1970-01-01T00:00:01Z", "1970-01-01T01:00:02.0+01:00"))),
            "/ari/a.reversed" => Some((200, "", window("1970-01-02T00:00:00Z", "1970-01-01T00:00:00Z"))),
            "/ari/a.unknown" => problem(404, "", "malformed", "unknown"),
            _ => None,
        }
    })
    .await;
    let window = Some((Time::from_unix_seconds(1), Time::from_unix_seconds(2)));
    assert_eq!(Acme.inquire(&issuer, "a.good").await, Ok(RenewalAdvice { window, retry_after: Some(Duration::from_secs(60)) }));
    for id in ["a.reversed", "a.unknown", "a.other"] {
        assert!(matches!(Acme.inquire(&issuer, id).await, Err(AuthorityError::Rejected(_))), "{id}");
    }
    let (_, without) = Mock::start(|path, _| (path == "/dir").then(|| (200, "", json!({})))).await;
    assert_eq!(Acme.inquire(&without, "a.good").await, Ok(RenewalAdvice::default()));
}

#[tokio::test]
async fn failed_finalization_shows_the_error_of_the_order() {
    let (mock, issuer) = Mock::start(|path, _| {
        let mut invalid = order("invalid");
        invalid["error"] = json!({"detail": "CAA forbids it", "status": 500});
        (path == "/1").then_some((200, "", invalid))
    })
    .await;
    assert_eq!(mock.finish(&issuer).await, Err(rejected("CAA forbids it")));
}

#[tokio::test]
async fn account_is_bound_without_sending_the_key() {
    let (mock, mut issuer) = Mock::start(|path, payload| {
        problem(403, "", "externalAccountRequired", "no")
            .filter(|_| path == "/account" && payload["externalAccountBinding"].is_null())
    })
    .await;
    assert!(Acme.create_account(&issuer).await.unwrap_err().reason().contains("--eab-key-id and --eab-key-file"));
    issuer.binding = Some(AccountBinding { id: "k1".to_owned(), key: Secret("c2VjcmV0".to_owned()) });
    Acme.create_account(&issuer).await.unwrap();
    let binding = mock.sent("/account", "externalAccountBinding").pop().unwrap();
    assert_eq!(decode(&binding["protected"])["kid"], "k1");
    assert!(!binding.to_string().contains("c2VjcmV0"));
}
