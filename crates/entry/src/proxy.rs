//! Answers a request: with a response of a task, or with a short text if there is none.

use std::borrow::Cow;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::{ACCEPT, CONNECTION, CONTENT_TYPE, HOST, HeaderValue, LOCATION, RETRY_AFTER, SET_COOKIE, UPGRADE};
use hyper::http::uri::PathAndQuery;
use hyper::upgrade::OnUpgrade;
use hyper::{HeaderMap, Method, Request, Response, StatusCode, Uri, Version};
use hyper_util::rt::TokioIo;
use skep_types::entry::{BackendProtocol, CHALLENGE};
use tokio::io::AsyncReadExt;
use tokio::sync::oneshot;

use crate::body::{ClientRequest, Download, RequestBody, ResponseBody};
use crate::client::{ClientConnection, CurrentRequest};
use crate::headers::{Origin, remove_of_connection, rewrite_request};
use crate::repeat::ATTEMPTS;
use crate::requests::CurrentLine;
use crate::routes::host_name;
use crate::rules::check_address;
use crate::serving::{Configuration, Serving, Site};
use crate::tasks::{BusyTask, Task};
use crate::timer::SpareTimer;
use crate::trusted::RequestClient;
use crate::{sticky, wake};

/// Response for a client.
pub(crate) type Answer = Response<ResponseBody>;

/// Answers a request of a client.
pub(crate) async fn answer(serving: &Serving, connection: &Arc<ClientConnection>, request: ClientRequest) -> Answer {
    let current = CurrentRequest::begin(connection);
    let is_http1 = request.version() < Version::HTTP_2;
    let configuration = serving.current();
    let client =
        RequestClient::find(connection.client, connection.is_encrypted, &configuration.trusted_proxies, request.headers());
    let line = CurrentLine::begin(serving, client.address, &request, configuration.logs_successes);
    let mut response = route(serving, &configuration, connection, &client, request).await;
    line.end(&response);
    if is_http1 && connection.is_last_request() {
        // After an ambiguous one, the next request may begin at another position than the client claims.
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response.map(|body| body.during(current))
}

async fn route(
    serving: &Serving,
    current: &Configuration,
    connection: &Arc<ClientConnection>,
    client: &RequestClient,
    request: ClientRequest,
) -> Answer {
    if connection.is_ambiguous() {
        return text(StatusCode::BAD_REQUEST, "The request has both Content-Length and Transfer-Encoding.");
    }
    // Certificate authorities must get their answer whatever else is configured for the host name.
    if let Some(answer) = challenge(current, connection, request.uri()) {
        return answer;
    }
    if request.method() == Method::CONNECT {
        return text(StatusCode::METHOD_NOT_ALLOWED, "This server is no proxy for other servers.");
    }
    let Some(authority) = authority(&request) else {
        return text(StatusCode::BAD_REQUEST, "The request needs exactly one valid host name.");
    };
    let host = host_name(&authority).unwrap_or_default();
    let path = request.uri().path();
    let Some(site) = current.routes.find(&host, path) else {
        return text(StatusCode::NOT_FOUND, &format!("No service has the address {host}{}.", shown(path)));
    };
    let user = match admit(serving, current, site, client, &host, &request).await {
        Ok(user) => user,
        Err(refusal) => {
            site.count(refusal.status());
            return *refusal;
        }
    };
    let origin = Origin {
        client: client.address,
        proxies: &client.proxies,
        first_host: client.host.as_deref(),
        scheme: if client.is_encrypted { "https" } else { "http" },
        host: &authority,
        prefix: Some(site.path.as_str()).filter(|path| site.rules.strip && *path != "/"),
        user: user.as_deref(),
    };
    // Only permitted requests start a service.
    let started = if site.has_tasks() { None } else { Box::pin(wake::started(serving, site, &host, path)).await };
    let answer = forward(serving, started.as_ref().unwrap_or(site), connection, origin, request).await;
    site.count(answer.status());
    answer
}

/// Applies the rules of a service. Returns the user of the request, or the answer that it gets instead of that of a task.
async fn admit(
    serving: &Serving,
    current: &Configuration,
    site: &Site,
    client: &RequestClient,
    host: &str,
    request: &Request<RequestBody>,
) -> Result<Option<String>, Box<Answer>> {
    if let Some(refusal) = check_address(&site.rules, client.address) {
        return Err(Box::new(refusal));
    }
    if !client.is_encrypted && site.redirects && current.certificates.find(host).is_some() {
        return Err(Box::new(redirect(host, request.uri())));
    }
    if let Some(page) = current.files.pause(&site.rules) {
        return Err(Box::new(page));
    }
    sign_in(serving, current, site, client, host, request.headers()).await
}

/// Returns the user of the request if the service has users, or an answer for those without permission.
async fn sign_in(
    serving: &Serving,
    current: &Configuration,
    site: &Site,
    client: &RequestClient,
    host: &str,
    headers: &HeaderMap,
) -> Result<Option<String>, Box<Answer>> {
    let unavailable = |why| Err(Box::new(text(StatusCode::SERVICE_UNAVAILABLE, why)));
    let Some(users) = current.files.users(&site.rules) else { return Ok(None) };
    if !client.is_encrypted && site.redirects {
        return unavailable("There is no certificate yet, so a password would not be protected.");
    }
    let Some(users) = users else { return unavailable("The list of users has not arrived yet.") };
    Box::pin(serving.sign_in.user(users, headers, host)).await.map(Some)
}

/// Returns the answer to a certificate authority. Tokens of other programs are passed on to their service.
fn challenge(current: &Configuration, connection: &ClientConnection, uri: &Uri) -> Option<Answer> {
    let token = uri.path().strip_prefix(CHALLENGE).filter(|_| !connection.is_encrypted)?;
    Some(Response::new(ResponseBody::text(current.answers.get(token)?.clone())))
}

/// Returns the host name and port that the client requests, as it wrote them.
fn authority(request: &Request<RequestBody>) -> Option<String> {
    let mut hosts = request.headers().get_all(HOST).iter();
    let (host, another) = (hosts.next(), hosts.next());
    // The address has precedence (RFC 9112, 3.2.2). HTTP/2 always has it there.
    let given = match request.uri().authority() {
        Some(authority) => authority.as_str(),
        None => host?.to_str().ok()?,
    };
    (another.is_none() && host_name(given).is_some()).then(|| given.to_owned())
}

fn redirect(host: &str, uri: &Uri) -> Answer {
    let path = uri.path_and_query().map_or("/", PathAndQuery::as_str);
    let target = format!("https://{host}{path}");
    let mut response = text(StatusCode::PERMANENT_REDIRECT, &target);
    // Both parts come from a valid request.
    if let Ok(target) = HeaderValue::try_from(target) {
        response.headers_mut().insert(LOCATION, target);
    }
    response
}

/// Sends the request to a task. If the task cannot have processed it, another task gets it.
async fn forward(
    serving: &Serving,
    site: &Site,
    connection: &Arc<ClientConnection>,
    origin: Origin<'_>,
    mut request: ClientRequest,
) -> Answer {
    let upgrade = upgrade(&mut request, site.protocol);
    let (protocol, client_side) = upgrade.unzip();
    let has_upgrade = protocol.is_some();
    rewrite_request(request.headers_mut(), origin, &connection.origin, protocol);
    if let Err(e) = set_target(&mut request, site.protocol, origin) {
        return text(StatusCode::BAD_REQUEST, &format!("The address is invalid: {e}"));
    }
    let wanted = if site.rules.sticky { sticky::wanted(request.headers()) } else { Vec::new() };
    let limit = site.rules.timeout.map(Duration::from_millis).filter(|_| !is_event_stream(request.headers()));
    let mut expired = pin!(expire(&connection.timer, limit, limit.and_then(|_| request.body_mut().end())));
    let is_repeatable = request.method().is_idempotent() && request.body().is_empty() && !has_upgrade;
    let mut tried = Vec::new();
    loop {
        let same = site.same(&wanted);
        let Some(task) = same.or_else(|| site.choose(|| serving.random(), &tried)) else {
            let mut response = text(StatusCode::SERVICE_UNAVAILABLE, "The service has no running task at the moment.");
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("5"));
            return response;
        };
        let busy = BusyTask::begin(task);
        let sent = tokio::select! {
            biased;
            // After a failure, another idle connection may have been closed as well.
            sent = task.send(&mut request, is_repeatable, !tried.is_empty()) => sent,
            () = expired.as_mut() => return answered_by(late(limit), task),
        };
        let error = match sent {
            Ok(response) => {
                let cookie = if site.rules.sticky && same.is_none() { cookie(site, task, origin) } else { None };
                let mut response = respond(response, busy, connection, client_side);
                response.headers_mut().extend(cookie.map(|cookie| (SET_COOKIE, cookie)));
                return answered_by(response, task);
            }
            Err(error) => error,
        };
        tried.push(task.key);
        if !error.attempt.permits_another() || tried.len() >= ATTEMPTS {
            return answered_by(text(StatusCode::BAD_GATEWAY, &format!("The service did not answer: {}.", error.cause)), task);
        }
    }
}

/// Records in a response which task got the request.
fn answered_by(mut response: Answer, task: &Task) -> Answer {
    response.body_mut().task = task.key.1;
    response
}

fn late(limit: Option<Duration>) -> Answer {
    let limit = limit.unwrap_or_default();
    text(StatusCode::GATEWAY_TIMEOUT, &format!("The service did not begin its response within {limit:?}."))
}

/// Returns the cookie with which the client gets the same task again.
fn cookie(site: &Site, task: &Task, origin: Origin<'_>) -> Option<HeaderValue> {
    // Browsers would not replace a secure cookie through a connection without encryption.
    sticky::cookie(task.key.1?, &site.path, origin.scheme == "https" && site.redirects)
}

/// Returns when a response should have begun: the time runs from the end of the request's body. Never returns without a limit.
async fn expire(timer: &SpareTimer, limit: Option<Duration>, end: Option<oneshot::Receiver<Infallible>>) {
    let Some(limit) = limit else { return std::future::pending().await };
    if let Some(end) = end {
        // The sender is dropped at the end of the body.
        let _ = end.await;
    }
    timer.sleep(limit).await;
}

/// True if the client wants server-sent events. Many programs begin their response with the first event, whenever that is.
fn is_event_stream(headers: &HeaderMap) -> bool {
    headers.get_all(ACCEPT).iter().any(|value| value.to_str().is_ok_and(|value| value.contains("text/event-stream")))
}

/// Returns the protocol to which an HTTP/1.1 client wants to switch, such as `websocket`, with its side of the connection.
fn upgrade(request: &mut Request<RequestBody>, protocol: BackendProtocol) -> Option<(HeaderValue, OnUpgrade)> {
    if request.version() != Version::HTTP_11 || protocol != BackendProtocol::Http {
        return None;
    }
    // Clients offer `h2c` on every connection. It would hide all further requests from the entry.
    let wanted = request.headers().get(UPGRADE).filter(|value| !value.as_bytes().eq_ignore_ascii_case(b"h2c"))?.clone();
    let names = request.headers().get_all(CONNECTION).iter().filter_map(|value| value.to_str().ok());
    let is_asked = names.flat_map(|names| names.split(',')).any(|name| name.trim().eq_ignore_ascii_case("upgrade"));
    is_asked.then(|| (wanted, hyper::upgrade::on(request)))
}

/// Sets the version and the address for the task's protocol.
fn set_target(
    request: &mut Request<RequestBody>,
    protocol: BackendProtocol,
    origin: Origin<'_>,
) -> Result<(), hyper::http::Error> {
    let mut path = request.uri().path_and_query().cloned().unwrap_or_else(|| PathAndQuery::from_static("/"));
    if let Some(rest) = origin.prefix.and_then(|prefix| path.as_str().strip_prefix(prefix)) {
        let slash = if rest.starts_with('/') { "" } else { "/" };
        path = format!("{slash}{rest}").parse()?;
    }
    if protocol == BackendProtocol::H2c {
        // The address contains the host name. nginx rejects a request that has it twice.
        request.headers_mut().remove(HOST);
    }
    (*request.version_mut(), *request.uri_mut()) = match protocol {
        BackendProtocol::Http => (Version::HTTP_11, Uri::from(path)),
        BackendProtocol::H2c => {
            (Version::HTTP_2, Uri::builder().path_and_query(path).scheme("http").authority(origin.host).build()?)
        }
    };
    Ok(())
}

/// Passes the response of a task on, or connects both sides if they switch to another protocol.
fn respond(
    mut response: Response<Download>,
    busy: BusyTask,
    connection: &Arc<ClientConnection>,
    client_side: Option<OnUpgrade>,
) -> Answer {
    // The version belongs to the connection of the task.
    *response.version_mut() = Version::HTTP_11;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        remove_of_connection(response.headers_mut());
        return response.map(|body| ResponseBody::of_task(body, busy));
    }
    let (head, body) = response.into_parts();
    let (Some(client_side), Download::Http1(link)) = (client_side, body) else {
        return text(StatusCode::BAD_GATEWAY, "The service switched to another protocol without a request.");
    };
    connection.set_upgraded();
    let connection = Arc::clone(connection);
    tokio::spawn(async move {
        let (first, stream) = link.into_upgraded();
        let mut task = tokio::io::join(first.as_ref().chain(stream.clone()), stream);
        // Either side may disappear at any time.
        if let Ok(client) = client_side.await {
            let _ = tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut task).await;
        }
        drop((connection, busy));
    });
    Response::from_parts(head, ResponseBody::text(""))
}

/// Returns a short text for people.
pub(crate) fn text(status: StatusCode, message: &str) -> Answer {
    let mut response = Response::new(ResponseBody::text(format!("{status}\n\n{message}\n")));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

/// Shortens a path for a text.
fn shown(path: &str) -> Cow<'_, str> {
    match path.char_indices().nth(100) {
        Some((end, _)) => Cow::Owned(format!("{}…", &path[..end])),
        None => Cow::Borrowed(path),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn timeout_begins_at_the_end_of_the_upload() {
        let (limit, timer) = (Duration::from_secs(60), SpareTimer::default());
        let (upload, end) = oneshot::channel();
        let mut expired = pin!(expire(&timer, Some(limit), Some(end)));
        assert!(tokio::time::timeout(limit * 60, expired.as_mut()).await.is_err(), "the upload continues");
        drop(upload);
        let begin = tokio::time::Instant::now();
        expired.await;
        assert_eq!(begin.elapsed(), limit);
        assert!(tokio::time::timeout(limit * 60, expire(&timer, None, None)).await.is_err());
    }
}
