//! Forward auth: asks another service whether a request is permitted. Only a complete answer with a status from 200 to 299 permits it.

use std::future::poll_fn;
use std::time::Duration;

use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, COOKIE, HeaderName, HeaderValue, RETRY_AFTER};
use hyper::http::response::Parts;
use hyper::http::uri::PathAndQuery;
use hyper::{HeaderMap, Request, Response, StatusCode, Uri};
use skep_types::entry::AuthService;
use skep_types::hosts::ForwardAuth;

use crate::body::ResponseBody;
use crate::forward::{AddedHeaders, Downstream, forward};
use crate::headers::{Origin, meaning, remove_of_connection};
use crate::proxy::{Answer, text};
use crate::routes::host_name;
use crate::serving::{Configuration, Serving};
use crate::upload::{ClientRequest, RequestBody};
use crate::{path, wake};

/// Max time for the whole answer, as in Traefik. It includes the start of a service that sleeps.
const LIMIT: Duration = Duration::from_secs(30);

const FORWARDED_METHOD: HeaderName = HeaderName::from_static("x-forwarded-method");
const FORWARDED_URI: HeaderName = HeaderName::from_static("x-forwarded-uri");

fn remove_if(headers: &mut HeaderMap, is_unwanted: impl Fn(&HeaderName) -> bool) {
    for name in headers.keys().filter(|name| is_unwanted(name)).cloned().collect::<Vec<_>>() {
        headers.remove(name);
    }
}

/// True if a server may take a header for one in the list.
fn is_listed(names: &[String], name: &HeaderName) -> bool {
    let meant = meaning(name.as_str());
    names.iter().any(|listed| meaning(listed) == meant)
}

/// Removes the headers in which a client claims to be a user.
pub(crate) fn remove_identity(request: &mut ClientRequest, names: &[String]) {
    if !names.is_empty() {
        remove_if(request.headers_mut(), |name| is_listed(names, name));
        request.body_mut().withhold_trailers();
    }
}

/// Asks for permission. If it is given, the request gets the headers that name its user.
///
/// # Errors
/// Returns the answer for the client: that of the service, or a text if there is none.
pub(crate) async fn authorize(
    serving: &Serving,
    current: &Configuration,
    auth: &AuthService,
    downstream: Downstream<'_>,
    origin: Origin<'_>,
    request: &mut ClientRequest,
) -> Result<(), Box<Answer>> {
    // The service may have rules for paths, which it would apply to another one than the task does.
    if path::readings("/", request.uri().path()).iter().any(|reading| reading.split('/').any(|segment| segment == "..")) {
        return Err(Box::new(text(StatusCode::BAD_REQUEST, "The path is ambiguous: it contains a hidden \"..\".")));
    }
    let question =
        question(&auth.request, request).ok_or_else(|| failure(StatusCode::BAD_GATEWAY, "has an invalid address"))?;
    let asked = tokio::time::timeout(LIMIT, ask(serving, current, auth, downstream, origin, question)).await;
    let (head, body) =
        asked.map_err(|_| failure(StatusCode::GATEWAY_TIMEOUT, &format!("did not answer within {LIMIT:?}")))??;
    if !head.status.is_success() {
        return Err(Box::new(Response::from_parts(head, ResponseBody::text(body))));
    }
    let names = &auth.request.response_headers;
    // Credentials were needed for the question, but the task gets only those of the answer.
    remove_if(request.headers_mut(), |name| is_listed(names, name));
    let identity = head.headers.iter().filter(|(name, _)| names.iter().any(|listed| listed == name.as_str()));
    request.extensions_mut().insert(AddedHeaders(identity.map(|(name, value)| (name.clone(), value.clone())).collect()));
    Ok(())
}

fn failure(status: StatusCode, cause: &str) -> Box<Answer> {
    let mut answer = text(status, &format!("The service that checks users {cause}."));
    answer.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("5"));
    Box::new(answer)
}

/// Returns the request for the service. It describes that of the client, without its body.
fn question(auth: &ForwardAuth, request: &ClientRequest) -> Option<ClientRequest> {
    let mut question = Request::new(RequestBody::default());
    *question.uri_mut() = Uri::from(auth.path.parse::<PathAndQuery>().ok()?);
    let headers = question.headers_mut();
    headers.clone_from(request.headers());
    remove_of_connection(headers);
    remove_if(headers, |name| {
        // Authelia prefers nginx's `X-Original-URL` to the headers below.
        let describes_request = name == CONTENT_LENGTH || meaning(name.as_str()).starts_with("x-original-");
        let is_selected = auth.request_headers.is_empty() || auth.request_headers.iter().any(|listed| listed == name.as_str());
        let is_identity = name != AUTHORIZATION && name != COOKIE && is_listed(&auth.response_headers, name);
        describes_request || is_identity || !is_selected
    });
    let uri = request.uri().path_and_query().map_or("/", PathAndQuery::as_str);
    let (method, uri) = (HeaderValue::from_str(request.method().as_str()).ok()?, HeaderValue::from_str(uri).ok()?);
    let added = [(FORWARDED_METHOD, method), (FORWARDED_URI, uri)];
    question.extensions_mut().insert(AddedHeaders(added.into_iter().collect()));
    Some(question)
}

/// Returns the host name by which the route was chosen, with the port of the request.
fn routed_host(authority: &str) -> String {
    let port = authority.rsplit_once(':').map(|(_, port)| port).filter(|port| port.parse::<u16>().is_ok());
    let name = host_name(authority).unwrap_or_default();
    port.map_or_else(|| name.to_string(), |port| format!("{name}:{port}"))
}

async fn ask(
    serving: &Serving,
    current: &Configuration,
    auth: &AuthService,
    downstream: Downstream<'_>,
    origin: Origin<'_>,
    question: ClientRequest,
) -> Result<(Parts, Vec<u8>), Box<Answer>> {
    let missing = || failure(StatusCode::SERVICE_UNAVAILABLE, "was not found. The operator gets the reason from skep entry ls");
    let route = auth.route.as_ref().ok_or_else(missing)?;
    let site = current.routes.find(&route.host, &route.path).ok_or_else(missing)?;
    let started = wake::started(serving, site).await;
    let site = started.as_ref().unwrap_or(site);
    if !site.has_tasks() {
        return Err(failure(StatusCode::SERVICE_UNAVAILABLE, "has no running task at the moment"));
    }
    let (client, proxies) = match origin.proxies.last() {
        Some(proxy) if !auth.request.trusts_proxies => (*proxy, &[][..]),
        _ => (origin.client, origin.proxies),
    };
    // The service chooses its rules by this name, so not even a trusted proxy can replace it.
    let (host, authority) = (routed_host(origin.host), auth.request.authority());
    let origin = Origin { client, proxies, first_host: Some(&host), host: &authority, prefix: None, user: None, ..origin };
    let (head, mut body) = forward(serving, site, downstream, origin, question).await.into_parts();
    let mut content = Vec::new();
    while let Some(frame) = poll_fn(|cx| body.poll_next(cx)).await {
        let frame = frame.map_err(|_| failure(StatusCode::BAD_GATEWAY, "sent an incomplete answer"))?;
        let data = frame.into_data().unwrap_or_default();
        let max = auth.request.max_answer;
        if (content.len() + data.len()) as u64 > max {
            return Err(failure(StatusCode::BAD_GATEWAY, &format!("sent an answer of more than {max} bytes")));
        }
        content.extend_from_slice(&data);
    }
    Ok((head, content))
}
