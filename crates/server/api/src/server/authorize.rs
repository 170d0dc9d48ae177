//! Lets authorization plugins decide about requests and responses, with Docker's protocol.
//!
//! A plugin sees the whole JSON body that the daemon reads afterwards. A request whose body cannot be shown to it is rejected,
//! and so is every request while a plugin does not answer.
//!
//! Raw connections (`attach`, `exec`, `/session`, `/grpc`) and other streams are requested like any call, so plugins decide about the
//! request and about the start of the response. They do not see what is sent afterwards.

use async_trait::async_trait;
use axum::body::Body;
use axum::http::{HeaderMap, Method, Request};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::body::Body as _;
use serde_json::{Map, Value, json};
use skep_types::control::Code;

use super::origin;
use super::origin::ConnectionOrigin;
use crate::ApiResult;
use crate::body::{is_json, read_json};
use crate::error::{ApiError, Handled};

/// Max size of a response body that plugins see. Longer responses and streams are sent without it, as in Docker.
const MAX_RESPONSE: u64 = 1 << 20;
/// The plugins' call for requests.
const ASK: &str = "AuthZPlugin.AuthZReq";
/// Headers with passwords, which plugins do not see.
const SECRET_HEADERS: [&str; 3] = ["authorization", "x-registry-auth", "x-registry-config"];

/// The plugins that decide about requests.
#[async_trait]
pub trait AuthorizationPlugins: Send + Sync + 'static {
    /// Returns the names of the plugins in the order in which they are called.
    fn plugins(&self) -> Vec<String>;
    /// Sends a request to a plugin. `call` is the name of the call in Docker's protocol.
    ///
    /// # Errors
    /// 403 with Docker's text if the plugin denies the request, and 500 if it does not answer.
    async fn ask(&self, plugin: &str, call: &str, question: &Value) -> ApiResult<()>;
}

impl ConnectionOrigin {
    /// True if everyone who reaches the socket may use the API.
    pub(crate) fn is_open(self) -> bool {
        matches!(self, Self::Tcp | Self::Tls)
    }

    pub(crate) fn is_encrypted(self) -> bool {
        matches!(self, Self::Tls | Self::Certificate)
    }
}

/// Identity of a client. Each request has it as an extension, so that calls on behalf of the client can keep it.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClientIdentity {
    pub(crate) way: ConnectionOrigin,
    /// Common name of the certificate, or ID of the session of the web page. Empty if unknown.
    pub(crate) user: String,
    /// How the user was authenticated: `TLS`, or the role of the session.
    pub(crate) method: &'static str,
    /// The certificates in PEM format.
    pub(crate) certificates: Vec<String>,
    /// ID of the only container that the connection can use, if it is restricted to one.
    pub(crate) container: Option<String>,
}

impl ClientIdentity {
    /// Returns the identity of clients that connect with TCP and without TLS.
    pub(crate) fn tcp() -> Self {
        Self { way: ConnectionOrigin::Tcp, ..Self::default() }
    }

    /// Returns the client that has sent a request.
    pub(crate) fn of(request: &Request<Body>) -> Self {
        // Every connection adds the identity. A client without one gets the fewest rights.
        request.extensions().get::<Self>().cloned().unwrap_or_else(Self::tcp)
    }

    /// Returns the ID of the session of the web page, or an empty text.
    pub(crate) fn session(&self) -> &str {
        if self.way == ConnectionOrigin::Page { &self.user } else { "" }
    }
}

/// The plugins that have allowed a request, and the data that they received about it.
pub(crate) struct Review {
    plugins: Vec<String>,
    question: Map<String, Value>,
}

/// Returns the headers with Go's spelling of their names.
fn headers(headers: &HeaderMap) -> Value {
    let spelled = |name: &str| {
        let words = name.split('-').map(|word| {
            let (first, rest) = word.split_at(word.len().min(1));
            first.to_ascii_uppercase() + rest
        });
        words.collect::<Vec<_>>().join("-")
    };
    let shown = headers.iter().filter(|(name, _)| !SECRET_HEADERS.contains(&name.as_str()));
    shown.map(|(name, value)| (spelled(name.as_str()), Value::from(String::from_utf8_lossy(value.as_bytes())))).collect()
}

/// Reads the body of a request that contains JSON, and puts it back.
async fn read_body(request: Request<Body>) -> Handled<(Request<Body>, Option<String>)> {
    if !is_json(request.headers()) || request.body().is_end_stream() {
        return Ok((request, None));
    }
    let (parts, body) = request.into_parts();
    let unseen = |failure: ApiError| {
        let text = format!("authorization plugins could not inspect the request: {}", failure.0.message);
        ApiError::new(Code::PermissionDenied, text)
    };
    let bytes = read_json(body).await.map_err(unseen)?;
    let encoded = STANDARD.encode(&bytes);
    Ok((Request::from_parts(parts, Body::from(bytes)), Some(encoded)))
}

async fn ask_all(authorizer: &dyn AuthorizationPlugins, plugins: &[String], call: &str, question: &Value) -> Handled<()> {
    for plugin in plugins {
        authorizer.ask(plugin, call, question).await?;
    }
    Ok(())
}

/// Fails if there are plugins. For calls that reach containers on other nodes.
pub(crate) fn refuse_other_nodes(authorizer: &dyn AuthorizationPlugins) -> Handled<()> {
    if authorizer.plugins().is_empty() {
        return Ok(());
    }
    let text = "authorization plugins cannot inspect calls to other nodes: run the command on the node itself";
    Err(ApiError::new(Code::PermissionDenied, text))
}

/// Returns the path that plugins see. On a connection for one container, clients may use any name for it.
fn seen_path(path: &str, container: Option<&str>) -> String {
    let Some(container) = container else { return path.to_owned() };
    let mut parts: Vec<&str> = path.split('/').collect();
    if let Some(name) = parts.iter().position(|part| *part == "containers").and_then(|at| parts.get_mut(at + 1)) {
        *name = container;
    }
    parts.join("/")
}

/// Returns the path of the `POST` that has the same effect as a `GET`. Browsers can open WebSockets only with `GET`, but a user who may
/// only read must not write to a process.
fn same_as_post(method: &Method, path: &str) -> Option<String> {
    let container = path.strip_suffix("/attach/ws").filter(|_| *method == Method::GET)?;
    Some(format!("{container}/attach"))
}

/// Identifies the sender of a request, and asks the plugins whether it may be executed. `path` is the path that the client has
/// requested, with the version, and `route` is the part that selects the call. Returns the request with its body, and `None` if
/// there are no plugins.
pub(crate) async fn request(
    authorizer: &dyn AuthorizationPlugins,
    peer: &ClientIdentity,
    (path, route): (&str, &str),
    mut request: Request<Body>,
) -> Handled<(Request<Body>, Option<Review>)> {
    origin::check_request(request.method(), request.uri(), request.headers(), peer.way)?;
    request.extensions_mut().insert(peer.clone());
    let plugins = authorizer.plugins();
    if plugins.is_empty() {
        return Ok((request, None));
    }
    if route.starts_with("/skep/") && route.ends_with("/tunnel") {
        refuse_other_nodes(authorizer)?;
    }
    // The body of `docker login` is a password.
    let (request, body) = if route == "/auth" { (request, None) } else { read_body(request).await? };
    let mut question = Map::new();
    if !peer.user.is_empty() {
        question.insert("User".to_owned(), json!(peer.user));
        question.insert("UserAuthNMethod".to_owned(), json!(peer.method));
    }
    if !peer.certificates.is_empty() {
        // Docker sends the PEM text as bytes, which JSON contains in base64.
        let encoded: Vec<String> = peer.certificates.iter().map(|pem| STANDARD.encode(pem)).collect();
        question.insert("RequestPeerCertificates".to_owned(), json!(encoded));
    }
    let path = seen_path(path, peer.container.as_deref());
    let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
    question.insert("RequestMethod".to_owned(), json!(request.method().as_str()));
    question.insert("RequestUri".to_owned(), json!(path.clone() + &query));
    question.insert("RequestHeaders".to_owned(), headers(request.headers()));
    if let Some(body) = body {
        question.insert("RequestBody".to_owned(), json!(body));
    }
    let review = Review { plugins, question };
    ask_all(authorizer, &review.plugins, ASK, &Value::Object(review.question.clone())).await?;
    if let Some(path) = same_as_post(request.method(), &path) {
        let mut question = review.question.clone();
        question.insert("RequestMethod".to_owned(), json!("POST"));
        question.insert("RequestUri".to_owned(), json!(path + &query));
        ask_all(authorizer, &review.plugins, ASK, &Value::Object(question)).await?;
    }
    Ok((request, Some(review)))
}

/// Asks the plugins whether a client may see a response. Returns the response, or the plugin's refusal.
pub(crate) async fn response(authorizer: &dyn AuthorizationPlugins, review: Review, response: Response) -> Response {
    let mut question = review.question.clone();
    question.insert("ResponseStatusCode".to_owned(), json!(response.status().as_u16()));
    question.insert("ResponseHeaders".to_owned(), headers(response.headers()));
    let is_short = response.body().size_hint().exact().is_some_and(|size| size <= MAX_RESPONSE);
    let response = if is_short && question["RequestMethod"] != Method::HEAD.as_str() && is_json(response.headers()) {
        let (parts, body) = response.into_parts();
        // The body is in memory already, so reading it cannot fail.
        let bytes = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
        question.insert("ResponseBody".to_owned(), json!(STANDARD.encode(&bytes)));
        Response::from_parts(parts, Body::from(bytes))
    } else {
        response
    };
    match ask_all(authorizer, &review.plugins, "AuthZPlugin.AuthZRes", &Value::Object(question)).await {
        Ok(()) => response,
        Err(refusal) => refusal.into_response(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    /// A plugin that allows only `GET`, and records the questions.
    #[derive(Default)]
    struct Reader(Mutex<Vec<Value>>);

    #[async_trait]
    impl AuthorizationPlugins for Reader {
        fn plugins(&self) -> Vec<String> {
            vec!["reader".to_owned()]
        }

        async fn ask(&self, _: &str, _: &str, question: &Value) -> ApiResult<()> {
            self.0.lock().expect("unlocked").push(question.clone());
            let refused = || skep_types::control::ControlError::new(Code::PermissionDenied, "only reading");
            if question["RequestMethod"] == "GET" { Ok(()) } else { Err(refused()) }
        }
    }

    impl Reader {
        async fn allows(&self, peer: &ClientIdentity, method: Method, path: &str) -> bool {
            let asked =
                Request::builder().method(method).uri(format!("{path}?stdin=1")).body(Body::empty()).expect("a request");
            request(self, peer, (path, path), asked).await.is_ok()
        }

        fn last(&self) -> Value {
            self.0.lock().expect("unlocked").last().cloned().unwrap_or_default()
        }
    }

    #[tokio::test]
    async fn plugins_see_the_client() {
        let (reader, pem) = (Reader::default(), "-----BEGIN CERTIFICATE-----\n".to_owned());
        let certificates = vec![pem.clone()];
        let peer = ClientIdentity {
            way: ConnectionOrigin::Certificate,
            user: "ann".into(),
            method: "TLS",
            certificates,
            container: None,
        };
        assert!(reader.allows(&peer, Method::GET, "/v1.43/info").await);
        let asked = reader.last();
        assert_eq!((&asked["User"], &asked["UserAuthNMethod"]), (&json!("ann"), &json!("TLS")));
        assert_eq!(asked["RequestPeerCertificates"], json!([STANDARD.encode(pem)]));
        assert!(reader.allows(&ClientIdentity::default(), Method::GET, "/info").await);
        assert!(reader.last().get("User").is_none());
    }

    #[tokio::test]
    async fn who_may_only_read_cannot_write_to_a_process() {
        let reader = Reader::default();
        assert!(reader.allows(&ClientIdentity::default(), Method::GET, "/containers/web/logs").await);
        assert!(!reader.allows(&ClientIdentity::default(), Method::GET, "/v1.43/containers/web/attach/ws").await);
        assert_eq!(reader.last()["RequestUri"], "/v1.43/containers/web/attach?stdin=1");
        assert!(!reader.allows(&ClientIdentity::default(), Method::POST, "/containers/web/exec").await);
    }

    #[tokio::test]
    async fn plugins_see_the_container_behind_a_tunnel() {
        let (reader, peer) =
            (Reader::default(), ClientIdentity { container: Some("abc".to_owned()), ..ClientIdentity::default() });
        assert!(!reader.allows(&peer, Method::POST, "/containers/any/exec").await);
        assert_eq!(reader.last()["RequestUri"], "/containers/abc/exec?stdin=1");
        assert!(!reader.allows(&peer, Method::POST, "/skep/v1/tasks/web.1/tunnel").await);
    }
}
