//! HTTP requests to one repository of a registry: authentication, waiting when the registry is busy, and errors in
//! Docker's words.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime};

use reqwest::header::{HeaderMap, RETRY_AFTER, USER_AGENT};
use reqwest::{Client, RequestBuilder, Response, StatusCode};
use serde_json::Value;
use skep_types::host::RegistryAuth;
use skep_types::reference::Reference;
use skep_types::sync::lock;

use super::auth::{Challenge, token};
use super::connect::{Clients, RegistryTimeout, causes};
use super::{MAX_DOCUMENT, RegistryOptions};
use crate::error::{ImageError, Result};

/// Longest `Retry-After` that is honoured. Docker Hub's rate limit lasts for hours, so the client gets the error
/// instead.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(30);
/// Max number of times that a request waits for a busy registry.
const MAX_WAITS: u32 = 3;
/// Max number of times that a document is requested again because the connection broke, and the pause before it.
const MAX_REPEATS: u32 = 3;
const REPEAT_PAUSE: Duration = Duration::from_millis(250);
/// Max time for a whole document. The largest ones take seconds on a slow connection.
const DOCUMENT_TIMEOUT: Duration = Duration::from_secs(120);
/// Max time without progress of an upload. Some registries check a large blob for minutes before they answer.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(300);
/// Start of the error for too many requests, as in Docker.
pub(crate) const LIMITED: &str = "toomanyrequests";
/// Host of Docker Hub's registry, which images without a registry come from.
pub(super) const HUB: &str = "registry-1.docker.io";

impl Clients {
    /// Returns the endpoints of an image in the order in which they are tried: mirrors, then the registry itself. A mirror
    /// must answer soon.
    pub(super) async fn endpoints(
        &self,
        options: &RegistryOptions,
        name: &Reference,
        auth: &RegistryAuth,
        patience: RegistryTimeout,
    ) -> Result<Vec<RepositoryClient>> {
        let mut out = Vec::new();
        for mirror in options.mirrors_of(&name.registry) {
            let (scheme, host) = mirror.split_once("://").unwrap_or(("", mirror.as_str()));
            let host = host.trim_end_matches('/');
            let (client, found) = self.route(options, host, RegistryTimeout::Short).await?;
            out.push(RepositoryClient::mirror(
                client,
                (if scheme.is_empty() { found } else { scheme }, host),
                name,
                &auth.client,
            ));
        }
        out.push(self.registry(options, name, auth, Access::Pull, patience).await?);
        Ok(out)
    }

    /// Returns the registry itself.
    pub(super) async fn registry(
        &self,
        options: &RegistryOptions,
        name: &Reference,
        auth: &RegistryAuth,
        access: Access,
        patience: RegistryTimeout,
    ) -> Result<RepositoryClient> {
        let host = host(&name.registry);
        let (client, scheme) = self.route(options, host, patience).await?;
        Ok(RepositoryClient::new(client, (scheme, host), name, auth, access))
    }
}

/// Returns the host that serves a registry.
pub(super) fn host(registry: &str) -> &str {
    if registry == "docker.io" { HUB } else { registry }
}

/// Returns the name under which registries know this program, and the client that asked it.
pub(super) fn user_agent(auth: &RegistryAuth) -> String {
    let own = concat!("skep/", env!("CARGO_PKG_VERSION"));
    if auth.client.is_empty() {
        return own.to_owned();
    }
    let mut client = String::new();
    // Docker's form: the characters that structure a user agent are escaped. Others would make the header invalid.
    for c in auth.client.chars().filter(|c| matches!(c, ' '..='~')) {
        client.extend(matches!(c, ';' | '(' | ')' | '\\').then_some('\\').into_iter().chain([c]));
    }
    format!("{own} UpstreamClient({client})")
}

/// Access to a repository for which a token is requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Pull,
    Push,
}

/// Authentication of requests.
#[derive(Debug, Clone)]
enum Authorization {
    Basic,
    Bearer(String),
}

/// Connection to one repository of a registry or mirror.
#[derive(Debug)]
pub(crate) struct RepositoryClient {
    client: Client,
    /// `https://HOST/v2/REPOSITORY`
    base: String,
    host: String,
    pub(super) name: Reference,
    auth: RegistryAuth,
    access: Access,
    authorization: Mutex<Option<Authorization>>,
    /// Another repository of the registry that must also be readable.
    source: String,
    /// Another endpoint can be tried after this one.
    is_mirror: bool,
    /// The mirror did not answer. It is not tried again during this operation.
    is_down: AtomicBool,
    /// Number of bytes of uploads that were sent.
    moved: Arc<AtomicU64>,
}

/// Waits for a result as long as bytes move. Returns `None` if none has moved for the given time.
async fn while_moving<T>(moved: &AtomicU64, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
    let mut work = std::pin::pin!(work);
    let mut seen = moved.load(Ordering::Relaxed);
    loop {
        tokio::select! {
            biased;
            done = &mut work => return Some(done),
            () = tokio::time::sleep(limit) => {
                let now = moved.load(Ordering::Relaxed);
                if now == seen {
                    return None;
                }
                seen = now;
            }
        }
    }
}

impl RepositoryClient {
    /// Connects to a repository at a scheme and host.
    pub(super) fn new(
        client: Client,
        (scheme, host): (&str, &str),
        name: &Reference,
        auth: &RegistryAuth,
        access: Access,
    ) -> Self {
        let token = Some(auth.registry_token.clone()).filter(|token| !token.is_empty());
        Self {
            client,
            base: format!("{scheme}://{host}/v2/{}", name.repository),
            host: host.to_owned(),
            name: name.clone(),
            auth: auth.clone(),
            access,
            authorization: Mutex::new(token.map(Authorization::Bearer)),
            source: String::new(),
            is_mirror: false,
            is_down: AtomicBool::new(false),
            moved: Arc::default(),
        }
    }

    /// Connects to a mirror. Mirrors never receive credentials of the registry.
    pub(super) fn mirror(client: Client, at: (&str, &str), name: &Reference, user: &str) -> Self {
        let auth = RegistryAuth { client: user.to_owned(), ..RegistryAuth::default() };
        Self { is_mirror: true, ..Self::new(client, at, name, &auth, Access::Pull) }
    }

    /// Returns the same connection, with access to another repository of the registry.
    pub(super) fn with_source(&self, repository: &str) -> Self {
        let token = Some(self.auth.registry_token.clone()).filter(|token| !token.is_empty());
        Self {
            client: self.client.clone(),
            base: self.base.clone(),
            host: self.host.clone(),
            name: self.name.clone(),
            auth: self.auth.clone(),
            access: self.access,
            authorization: Mutex::new(token.map(Authorization::Bearer)),
            source: repository.to_owned(),
            is_mirror: self.is_mirror,
            is_down: AtomicBool::new(false),
            moved: Arc::clone(&self.moved),
        }
    }

    pub(super) fn url(&self, path: &str) -> String {
        format!("{}/{path}", self.base)
    }

    pub(super) fn moved(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.moved)
    }

    pub(super) fn is_down(&self) -> bool {
        self.is_down.load(Ordering::Relaxed)
    }

    fn authorization(&self) -> MutexGuard<'_, Option<Authorization>> {
        lock(&self.authorization)
    }

    /// Requests a document, again if the connection breaks. Returns it with the headers of the response.
    pub(super) async fn document(
        &self,
        operation: &'static str,
        build: impl Fn(&Client) -> Result<RequestBuilder>,
    ) -> Result<(HeaderMap, Vec<u8>)> {
        let (mut repeats, begin) = (0, Instant::now());
        loop {
            let response = self.send(operation, &build).await?;
            let response = self.expect_success(operation, response).await?;
            let headers = response.headers().clone();
            match body(response).await {
                Err(ImageError::Registry { .. }) if repeats < MAX_REPEATS && begin.elapsed() < DOCUMENT_TIMEOUT => {
                    repeats += 1;
                    tokio::time::sleep(REPEAT_PAUSE * repeats).await;
                }
                read => return Ok((headers, read?)),
            }
        }
    }

    /// Sends a request that `build` creates, and returns the response whatever its status. The request is created again
    /// after authentication and after waiting for a busy registry. Requests that change nothing are repeated if the connection
    /// breaks.
    pub(super) async fn send(
        &self,
        operation: &'static str,
        build: impl Fn(&Client) -> Result<RequestBuilder>,
    ) -> Result<Response> {
        let (mut authenticated, mut waits, mut repeats) = (false, 0, 0);
        loop {
            let request = match self.authorization().clone() {
                None => build(&self.client)?,
                Some(Authorization::Basic) => build(&self.client)?.basic_auth(&self.auth.username, Some(&self.auth.password)),
                Some(Authorization::Bearer(token)) => build(&self.client)?.bearer_auth(token),
            };
            let sent = request.header(USER_AGENT, user_agent(&self.auth)).send();
            let sent = match self.access {
                Access::Pull => sent.await,
                Access::Push => match while_moving(&self.moved, UPLOAD_TIMEOUT, sent).await {
                    Some(sent) => sent,
                    None => return Err(ImageError::registry(operation, &self.name, Unreachable::silent(&self.host))),
                },
            };
            let response = match sent {
                Ok(response) => response,
                Err(e) if self.access == Access::Pull && is_broken(&e) && repeats < MAX_REPEATS => {
                    repeats += 1;
                    tokio::time::sleep(REPEAT_PAUSE * repeats).await;
                    continue;
                }
                Err(e) => return Err(self.unreachable(operation, e)),
            };
            match response.status() {
                StatusCode::UNAUTHORIZED if !authenticated => {
                    authenticated = true;
                    let Some(challenge) = Challenge::choose(response.headers()) else { return Ok(response) };
                    if !self.authenticate(challenge).await? {
                        return Ok(response);
                    }
                }
                StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE if !self.is_mirror && waits < MAX_WAITS => {
                    let Some(delay) = retry_after(response.headers()).filter(|d| *d <= MAX_RETRY_AFTER) else {
                        return Ok(response);
                    };
                    tracing::debug!(registry = %self.host, ?delay, "registry is busy; waiting as requested");
                    waits += 1;
                    tokio::time::sleep(delay).await;
                }
                _ => return Ok(response),
            }
        }
    }

    /// Answers a challenge. Returns false if there are no credentials for it.
    async fn authenticate(&self, challenge: Challenge) -> Result<bool> {
        let authorization = match challenge {
            Challenge::Basic if self.auth.username.is_empty() => return Ok(false),
            Challenge::Basic => Authorization::Basic,
            Challenge::Bearer { realm, service, scope } => {
                let actions = if self.access == Access::Push { "pull,push" } else { "pull" };
                let own = format!("repository:{}:{actions}", self.name.repository);
                let source = if self.source.is_empty() { String::new() } else { format!("repository:{}:pull", self.source) };
                // Some registries use another name for the repository in their challenge.
                let more = [scope.as_str(), source.as_str()].into_iter().filter(|s| !s.is_empty() && *s != own);
                let scopes: Vec<&str> = std::iter::once(own.as_str()).chain(more).collect();
                Authorization::Bearer(
                    token(&self.client, (realm.as_str(), service.as_str()), &scopes, &self.auth).await?.access,
                )
            }
        };
        *self.authorization() = Some(authorization);
        Ok(true)
    }

    /// Returns the response if it reports success, else the registry's error.
    pub(super) async fn expect_success(&self, operation: &'static str, response: Response) -> Result<Response> {
        if response.status().is_success() { Ok(response) } else { Err(self.rejection(operation, response).await) }
    }

    /// Converts an error response to Docker's text for it.
    async fn rejection(&self, operation: &'static str, response: Response) -> ImageError {
        let status = response.status();
        let errors = errors(response).await;
        let has = |codes: &[&str]| errors.iter().any(|(code, _)| codes.contains(&code.as_str()));
        let unknown = || match &self.name.digest {
            Some(_) => ImageError::DigestUnknown(self.name.to_string()),
            None => ImageError::ManifestUnknown(self.name.to_string()),
        };
        let denied = || match self.access {
            Access::Pull => ImageError::PullDenied(self.name.familiar_name()),
            Access::Push => ImageError::PushDenied(self.name.familiar_name()),
        };
        match status {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => denied(),
            _ if has(&["NAME_UNKNOWN", "DENIED", "UNAUTHORIZED"]) => denied(),
            StatusCode::NOT_FOUND => unknown(),
            _ => {
                let message = errors.into_iter().map(|(_, message)| message).collect::<Vec<_>>().join("; ");
                let prefix = if status == StatusCode::TOO_MANY_REQUESTS { LIMITED } else { "unexpected status" };
                let cause = format!("{prefix}: {status}{}{message}", if message.is_empty() { "" } else { ": " });
                ImageError::registry(operation, &self.name, cause)
            }
        }
    }

    /// Returns the error for an endpoint that does not answer.
    pub(super) fn unreachable(&self, operation: &'static str, error: reqwest::Error) -> ImageError {
        if self.is_mirror && (error.is_connect() || error.is_timeout()) {
            self.is_down.store(true, Ordering::Relaxed);
        }
        ImageError::registry(operation, &self.name, explain(&self.host, &error))
    }
}

/// True if a connection broke before the response.
fn is_broken(error: &reqwest::Error) -> bool {
    error.is_request() && !error.is_connect() && !error.is_timeout() && !error.is_redirect()
}

/// A registry that cannot be reached, with the reason and the next step.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(crate) struct Unreachable {
    text: String,
    /// The reason in a few words, for places where long texts are cut off.
    pub(crate) brief: String,
    /// The registry did not answer at all.
    pub(crate) is_silent: bool,
}

impl Unreachable {
    /// Returns the error for a registry that no longer answers.
    fn silent(host: &str) -> Self {
        let text = format!("{host} did not answer in time; check the network, or try again later");
        Self { text, brief: format!("no answer from {host}"), is_silent: true }
    }
}

/// Explains a failed request in Docker's words.
pub(super) fn explain(host: &str, error: &reqwest::Error) -> Unreachable {
    let all: Vec<String> = causes(error).collect();
    let has = |text: &str| all.iter().any(|cause| cause.contains(text));
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    let (brief, why) = if has("InvalidContentType") {
        let hint = format!("add \"insecure-registries\": [{host:?}] to /etc/docker/daemon.json and restart the daemon");
        let text = "http: server gave HTTP response to HTTPS client";
        ("no TLS at", format!("{text}; to use this registry without TLS, {hint}"))
    } else if has("UnknownIssuer") || has("CaUsedAsEndEntity") {
        let hint = format!("copy the certificate of its authority to /etc/docker/certs.d/{host}/ca.crt");
        let text = "tls: failed to verify certificate: x509: certificate signed by unknown authority";
        (
            "unknown certificate at",
            format!("{text}; install ca-certificates if this host lacks it, or, if you trust this registry, {hint}"),
        )
    } else if has("dns error") || has("failed to lookup address") {
        let hint = "check the name of the registry, and DNS on this host";
        ("no such host", format!("dial tcp: lookup {name}: no such host; {hint}"))
    } else if error.is_redirect() {
        ("too many redirects at", "stopped after 10 redirects".to_owned())
    } else if error.is_timeout() {
        ("no answer from", "the registry did not answer in time; check the network, or try again later".to_owned())
    } else {
        // The first texts only state that the request failed. Errors of the system end with their number.
        let last = all.last().map(String::as_str).unwrap_or_default();
        let cause = last.split_once(" (os error").map_or_else(|| last.to_owned(), |(text, _)| text.to_lowercase());
        let why = if error.is_connect() { format!("dial tcp {host}: connect: {cause}") } else { cause };
        (if has("refused") { "connection refused by" } else { "no connection to" }, why)
    };
    let url = error.url().map_or_else(|| host.to_owned(), ToString::to_string);
    let is_silent = error.is_connect() || error.is_timeout();
    Unreachable { text: format!("Get {url:?}: {why}"), brief: format!("{brief} {host}"), is_silent }
}

/// Returns the delay that a busy registry requests, as a number of seconds or as a date.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?;
    if let Ok(seconds) = text.trim().parse() {
        return Some(Duration::from_secs(seconds));
    }
    let until = httpdate::parse_http_date(text).ok()?;
    Some(until.duration_since(SystemTime::now()).unwrap_or_default())
}

/// Reads the body of a response. Fails if it is larger than any document of a registry.
pub(super) async fn body(mut response: Response) -> Result<Vec<u8>> {
    let url = response.url().to_string();
    let read = async {
        let mut out = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|e| ImageError::registry("read", &url, e))? {
            out.extend_from_slice(&chunk);
            if out.len() > MAX_DOCUMENT {
                return Err(ImageError::invalid("response", format!("{url} sent more than {MAX_DOCUMENT} bytes")));
            }
        }
        Ok(out)
    };
    let too_slow = || format!("the document was not complete after {} s", DOCUMENT_TIMEOUT.as_secs());
    tokio::time::timeout(DOCUMENT_TIMEOUT, read).await.unwrap_or_else(|_| Err(ImageError::registry("read", &url, too_slow())))
}

/// Returns code and message of each error in a response.
async fn errors(response: Response) -> Vec<(String, String)> {
    // Without a readable body, the status remains.
    let document: Value = serde_json::from_slice(&body(response).await.unwrap_or_default()).unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let list = document["errors"].as_array().map(Vec::as_slice).unwrap_or_default();
    let mut found: Vec<(String, String)> = list.iter().map(|e| (text(&e["code"]), text(&e["message"]))).collect();
    // Docker Hub's token server uses the second field, and others the third.
    found.extend(
        ["details", "message", "error_description"]
            .iter()
            .filter_map(|key| Some((String::new(), document[*key].as_str()?.to_owned()))),
    );
    found
}

/// Returns the messages of an error response in one line.
pub(super) async fn registry_message(response: Response) -> String {
    errors(response).await.into_iter().map(|(_, message)| message).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn uploads_may_last_as_long_as_bytes_move() {
        let (moved, limit) = (AtomicU64::new(0), Duration::from_millis(40));
        let upload = async {
            for _ in 0..8 {
                tokio::time::sleep(limit / 2).await;
                moved.fetch_add(1, Ordering::Relaxed);
            }
        };
        assert!(while_moving(&moved, limit, upload).await.is_some());
        assert!(while_moving(&moved, limit, std::future::pending::<()>()).await.is_none());
    }

    #[test]
    fn user_agent_names_the_client_in_dockers_form() {
        let agent = |client: &str| user_agent(&RegistryAuth { client: client.to_owned(), ..RegistryAuth::default() });
        assert!(agent("").starts_with("skep/") && !agent("").contains(' '));
        let named = agent("Docker-Client/28.2.2 (linux)\n");
        assert!(named.ends_with(r" UpstreamClient(Docker-Client/28.2.2 \(linux\))"), "{named}");
    }

    #[test]
    fn retry_after_is_a_delay_or_a_date() {
        let delay = |text: &str| retry_after(&HeaderMap::from_iter([(RETRY_AFTER, text.parse().expect("a header"))]));
        assert_eq!(delay("7"), Some(Duration::from_secs(7)));
        assert_eq!(delay("Sun, 06 Nov 1994 08:49:37 GMT"), Some(Duration::ZERO));
        let later = httpdate::fmt_http_date(SystemTime::now() + Duration::from_secs(90));
        assert!(delay(&later).is_some_and(|d| d > Duration::from_secs(80)));
        assert_eq!(delay("soon"), None);
    }
}
