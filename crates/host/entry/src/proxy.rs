//! Answers a request: finds its route, applies the rules of the route, and passes it to [`forward`] unless one of them answers it.

use std::borrow::Cow;
use std::sync::Arc;

use hyper::body::{Body, Incoming};
use hyper::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, HOST, HeaderValue, RETRY_AFTER};
use hyper::{HeaderMap, Method, Request, Response, StatusCode, Uri, Version};
use skep_types::entry::{CHALLENGE, HEALTH, PathMatch};
use skep_types::hosts::is_local_name;

use crate::body::ResponseBody;
use crate::client::{ClientConnection, CurrentRequest};
use crate::forward::{Downstream, forward};
use crate::headers::Origin;
use crate::requests::CurrentLine;
use crate::routes::host_name;
use crate::rules::check_address;
use crate::serving::{Configuration, Serving, Site};
use crate::trusted::{RequestClient, is_in};
use crate::upload::{ClientRequest, RequestBody};
use crate::{forward_auth, malformed, path, redirect, wake};

/// Response for a client.
pub(crate) type Answer = Response<ResponseBody>;

/// Answers a request of a client.
pub(crate) async fn answer(serving: &Serving, connection: &Arc<ClientConnection>, request: Request<Incoming>) -> Answer {
    let current = CurrentRequest::begin(connection);
    let (is_http2, is_head) = (request.version() == Version::HTTP_2, request.method() == Method::HEAD);
    let configuration = serving.current();
    let client =
        RequestClient::find(connection.client, connection.is_encrypted, &configuration.trusted_proxies, request.headers());
    let share = serving.shares.request(client.address, is_in(&configuration.trusted_proxies, client.address));
    let mut request = request.map(|body| RequestBody::new(body, is_http2, share.clone()));
    let checked = match current.fault() {
        Some(fault) => Err((StatusCode::BAD_REQUEST, fault.to_string())),
        None => malformed::check(&mut request),
    };
    let line = CurrentLine::begin(serving, client.address, &request, configuration.logs_successes);
    let mut response = match (checked, &share) {
        (Err((status, message)), _) => text(status, &message),
        (Ok(()), None) => too_many_requests(),
        (Ok(()), Some(share)) => route(serving, &configuration, Downstream { connection, share }, &client, request).await,
    };
    line.end(&response);
    if !is_http2 && current.is_last() {
        // After a fault, the next request may begin at another position than the client claims.
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    if is_head {
        remove_body(&mut response);
    }
    response.map(|body| body.during(current, share))
}

/// Replaces the body by its length. hyper does this only for HTTP/1.1.
fn remove_body(response: &mut Answer) {
    if let Some(length) = response.body().size_hint().exact().filter(|length| *length > 0) {
        response.headers_mut().entry(CONTENT_LENGTH).or_insert_with(|| length.into());
    }
    response.body_mut().clear();
}

fn too_many_requests() -> Answer {
    let message = "Your address has too many requests at the same time. If it is that of a proxy or load balancer, the operator can \
        add it with skep entry set --trusted-proxies.";
    let mut response = text(StatusCode::TOO_MANY_REQUESTS, message);
    response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("5"));
    response
}

/// Answers a well-formed request with a normalized path.
async fn route(
    serving: &Serving,
    current: &Configuration,
    downstream: Downstream<'_>,
    client: &RequestClient,
    mut request: ClientRequest,
) -> Answer {
    // Certificate authorities must get their answer whatever else is configured for the host name.
    if let Some(answer) = challenge(current, downstream.connection, request.uri()) {
        return answer;
    }
    // Load balancers ask without a host name of a service.
    if request.uri().path() == HEALTH {
        return match current.view.is_withdrawn {
            true => text(StatusCode::SERVICE_UNAVAILABLE, "This node is drained, or does not reach the others."),
            false => text(StatusCode::OK, "This node accepts visitors."),
        };
    }
    let Some(authority) = authority(&request) else {
        return text(StatusCode::BAD_REQUEST, "The request needs exactly one valid host name.");
    };
    let host = host_name(&authority).unwrap_or_default();
    let path = request.uri().path();
    let Some(site) = current.routes.find(&host, path) else {
        return not_found(&host, path);
    };
    if path::is_ambiguous(&current.routes, &host, path, site) {
        site.count(StatusCode::BAD_REQUEST);
        let message = "The path is ambiguous: its letter case, escapes, semicolons or backslashes can lead to another route.";
        return text(StatusCode::BAD_REQUEST, message);
    }
    let origin = Origin {
        client: client.address,
        proxies: &client.proxies,
        first_host: client.host.as_deref(),
        scheme: if client.is_encrypted || site.rules.claims_https { "https" } else { "http" },
        host: &authority,
        prefix: Some(site.path.as_str()).filter(|path| site.rules.strip && *path != "/"),
        user: None,
    };
    let user = match admit(serving, current, site, client, downstream, origin, &mut request).await {
        Ok(user) => user,
        Err(refusal) => {
            // Counted errors of the server are reported as a fault of the tasks.
            if !(refusal.status().is_server_error() && needs_https(site, client, &host)) {
                site.count(refusal.status());
            }
            return *refusal;
        }
    };
    let origin = Origin { user: user.as_deref(), ..origin };
    // Only permitted requests start a service.
    let started = if site.has_tasks() { None } else { Box::pin(wake::started(serving, site)).await };
    let answer = forward(serving, started.as_ref().unwrap_or(site), downstream, origin, request).await;
    site.count(answer.status());
    answer
}

/// Applies the rules of a route, and is the only place that does. Returns the user of the request, or the answer that it gets instead of that of a task.
async fn admit(
    serving: &Serving,
    current: &Configuration,
    site: &Site,
    client: &RequestClient,
    downstream: Downstream<'_>,
    origin: Origin<'_>,
    request: &mut ClientRequest,
) -> Result<Option<String>, Box<Answer>> {
    let host = &*host_name(origin.host).unwrap_or_default();
    if let Some(refusal) = check_address(&site.rules, client.address) {
        return Err(Box::new(refusal));
    }
    if let Some(redirect) = redirect::find(current, site, client.is_encrypted, host, request) {
        return Err(Box::new(redirect));
    }
    if let Some(page) = current.files.pause(&site.rules) {
        return Err(Box::new(page));
    }
    // With a certificate, the request has been redirected.
    if needs_https(site, client, host) {
        let message = "There is no certificate yet, so this site cannot be served safely. The operator finds the cause with skep \
            entry ls, or permits plain HTTP with the label skep.host.plain=allow.";
        return Err(Box::new(text(StatusCode::SERVICE_UNAVAILABLE, message)));
    }
    let user = sign_in(serving, current, site, client, host, request.headers()).await?;
    // Without the prefix `/api`, the path `/apiadmin` would be that of a route for `/api/admin`.
    if origin.prefix.is_some_and(|prefix| !PathMatch::Segments.includes(prefix, request.uri().path())) {
        return Err(Box::new(not_found(host, request.uri().path())));
    }
    forward_auth::remove_identity(request, &site.rules.identity);
    if let Some(auth) = &site.rules.forward {
        Box::pin(forward_auth::authorize(serving, current, auth, downstream, origin, request)).await?;
    }
    Ok(user)
}

/// True if a request is not encrypted, and its route does not permit that. A local name needs HTTPS only for passwords.
fn needs_https(site: &Site, client: &RequestClient, host: &str) -> bool {
    let has_login = site.rules.auth.is_some() || site.rules.forward.is_some();
    !client.is_encrypted && site.redirects && (has_login || !is_local_name(host))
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
    let Some(users) = current.files.users(&site.rules) else { return Ok(None) };
    let Some(users) = users else {
        return Err(Box::new(text(StatusCode::SERVICE_UNAVAILABLE, "The list of users has not arrived yet.")));
    };
    let turn = serving.shares.password_turn(client.address);
    Box::pin(serving.sign_in.user(users, headers, host, &turn)).await.map(Some)
}

/// Returns the answer to a certificate authority. Tokens of other programs are passed on to their service.
fn challenge(current: &Configuration, connection: &ClientConnection, uri: &Uri) -> Option<Answer> {
    let token = uri.path().strip_prefix(CHALLENGE).filter(|_| !connection.is_encrypted)?;
    Some(Response::new(ResponseBody::text(current.answers.get(token)?.clone())))
}

/// Returns the host name and port that the client requests, as it wrote them.
fn authority(request: &ClientRequest) -> Option<String> {
    let mut hosts = request.headers().get_all(HOST).iter();
    let (host, another) = (hosts.next(), hosts.next());
    // The address has precedence (RFC 9112, 3.2.2). HTTP/2 always has it there.
    let given = match request.uri().authority() {
        Some(authority) => authority.as_str(),
        None => host?.to_str().ok()?,
    };
    (another.is_none() && host_name(given).is_some()).then(|| given.to_owned())
}

fn not_found(host: &str, path: &str) -> Answer {
    text(StatusCode::NOT_FOUND, &format!("No service has the address {host}{}.", shown(path)))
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
