//! Passes a permitted request to a task, and its response to the client.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Body;
use hyper::header::{ACCEPT, CONNECTION, EXPECT, HOST, HeaderValue, RETRY_AFTER, SET_COOKIE, UPGRADE};
use hyper::http::uri::PathAndQuery;
use hyper::upgrade::OnUpgrade;
use hyper::{HeaderMap, Method, Response, StatusCode, Uri, Version};
use hyper_util::rt::TokioIo;
use skep_types::entry::BackendProtocol;
use tokio::sync::watch;

use crate::body::{Download, ResponseBody};
use crate::client::ClientConnection;
use crate::headers::{Origin, items, remove_of_connection, rewrite_request};
use crate::malformed::with_query;
use crate::proxy::{Answer, text};
use crate::repeat::ATTEMPTS;
use crate::serving::{Serving, Site};
use crate::shares::RequestShare;
use crate::stall::STALL_LIMIT;
use crate::tasks::{BusyTask, Task};
use crate::upload::{ClientRequest, UploadState};
use crate::{path, sticky};

/// Max wait for the body of an HTTP/2 request with `Expect`. Clients that have a timer send their body after 1 to 3 s.
const EXPECT_LIMIT: Duration = Duration::from_secs(5);

/// The client's side of a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Downstream<'a> {
    pub(crate) connection: &'a Arc<ClientConnection>,
    pub(crate) share: &'a Arc<RequestShare>,
}

/// Headers for the task that replace those of the client, as an extension of the request.
#[derive(Debug, Clone)]
pub(crate) struct AddedHeaders(pub(crate) HeaderMap);

/// Sends the request to a task. If the task cannot have processed it, another task gets it.
pub(crate) async fn forward(
    serving: &Serving,
    site: &Site,
    downstream: Downstream<'_>,
    origin: Origin<'_>,
    mut request: ClientRequest,
) -> Answer {
    if let Some(refusal) = prepare_body(&mut request, site.protocol).await {
        return refusal;
    }
    let (protocol, client_side) = upgrade(&mut request, site.protocol).unzip();
    let is_repeatable = request.method().is_idempotent() && request.body().is_empty() && protocol.is_none();
    rewrite_request(request.headers_mut(), origin, protocol);
    // Only now, because a client could remove them by naming them in `Connection`.
    if let Some(AddedHeaders(added)) = request.extensions_mut().remove() {
        request.headers_mut().extend(added);
    }
    if let Err(e) = set_target(&mut request, site.protocol, origin) {
        return text(StatusCode::BAD_REQUEST, &format!("The address is invalid: {e}"));
    }
    let wanted = if site.rules.sticky { sticky::wanted(request.headers()) } else { Vec::new() };
    let limit = site.rules.timeout.map(Duration::from_millis).filter(|_| !is_event_stream(request.headers()));
    let upload = request.body().state();
    let mut expired = pin!(expire(limit, upload.clone()));
    let mut tried = Vec::new();
    loop {
        // All tasks may have been replaced during the sign-in or the previous attempt.
        let latest = serving.latest(site).filter(|latest| latest.has_tasks());
        let site = latest.as_deref().unwrap_or(site);
        let same = site.same(&wanted);
        let Some(task) = same.or_else(|| site.choose(|| serving.random(), &tried)) else { return no_task() };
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
                let mut response = respond(response, busy, downstream, client_side);
                response.headers_mut().extend(cookie.map(|cookie| (SET_COOKIE, cookie)));
                return answered_by(response, task);
            }
            Err(error) => error,
        };
        if let Some(refusal) = upload.as_ref().and_then(|state| failed_upload(*state.borrow())) {
            return answered_by(refusal, task);
        }
        tried.push(task.key);
        if !error.attempt.permits_another() || tried.len() >= ATTEMPTS {
            return answered_by(text(StatusCode::BAD_GATEWAY, &format!("The service did not answer: {}.", error.cause)), task);
        }
    }
}

/// Waits for the start of the body if the next step depends on it. Returns the answer if it does not arrive.
async fn prepare_body(request: &mut ClientRequest, protocol: BackendProtocol) -> Option<Answer> {
    if request.body().is_empty() {
        return None;
    }
    if protocol == BackendProtocol::H2c {
        request.body_mut().permit_stream();
    }
    // hyper sends status 100 only with HTTP/1.1. After 417, clients repeat the request without the header (RFC 9110, 10.1.1).
    if request.version() == Version::HTTP_2 && request.headers().contains_key(EXPECT) {
        let Ok(begun) = tokio::time::timeout(EXPECT_LIMIT, request.body_mut().begin()).await else {
            return Some(text(StatusCode::EXPECTATION_FAILED, "Send the request without the header Expect, or with HTTP/1.1."));
        };
        return begun.err().and_then(failed_upload);
    }
    // Such a body is usually empty, and many servers reject chunks with these methods.
    let is_doubtful = matches!(*request.method(), Method::GET | Method::HEAD) && request.body().size_hint().exact().is_none();
    if is_doubtful && protocol == BackendProtocol::Http {
        return request.body_mut().begin().await.err().and_then(failed_upload);
    }
    None
}

/// Returns the answer for an upload that has failed because of the client.
fn failed_upload(state: UploadState) -> Option<Answer> {
    match state {
        UploadState::Running | UploadState::Complete => None,
        UploadState::Broken => Some(text(StatusCode::BAD_REQUEST, "The body of the request is invalid or incomplete.")),
        UploadState::Stalled => {
            Some(text(StatusCode::REQUEST_TIMEOUT, &format!("The body of the request has paused for {STALL_LIMIT:?}.")))
        }
    }
}

fn no_task() -> Answer {
    let mut response = text(StatusCode::SERVICE_UNAVAILABLE, "The service has no running task at the moment.");
    response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("5"));
    response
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
async fn expire(limit: Option<Duration>, upload: Option<watch::Receiver<UploadState>>) {
    let Some(limit) = limit else { return std::future::pending().await };
    if let Some(mut upload) = upload {
        // An error means that the body was dropped.
        let _ = upload.wait_for(|state| *state != UploadState::Running).await;
    }
    tokio::time::sleep(limit).await;
}

/// True if the client wants server-sent events. Many programs begin their response with the first event, whenever that is.
fn is_event_stream(headers: &HeaderMap) -> bool {
    headers.get_all(ACCEPT).iter().any(|value| value.to_str().is_ok_and(|value| value.contains("text/event-stream")))
}

/// True if a protocol in `Upgrade` carries further requests, which the entry would not see. Clients offer `h2c` on every connection.
fn hides_requests(protocol: &[u8]) -> bool {
    let name = protocol.split(|byte| !byte.is_ascii_alphanumeric()).next().unwrap_or_default();
    ["h2c", "h2", "http", "tls"].iter().any(|hiding| name.eq_ignore_ascii_case(hiding.as_bytes()))
}

/// Returns the protocols to which an HTTP/1.1 client wants to switch, such as `websocket`, with its side of the connection.
fn upgrade(request: &mut ClientRequest, protocol: BackendProtocol) -> Option<(HeaderValue, OnUpgrade)> {
    let is_asked = items(request.headers(), CONNECTION).any(|name| name.eq_ignore_ascii_case(b"upgrade"));
    if !is_asked || request.version() != Version::HTTP_11 || protocol != BackendProtocol::Http {
        return None;
    }
    let wanted: Vec<&[u8]> = items(request.headers(), UPGRADE).filter(|protocol| !hides_requests(protocol)).collect();
    let wanted = HeaderValue::from_bytes(&wanted.join(&b", "[..])).ok().filter(|wanted| !wanted.is_empty())?;
    Some((wanted, hyper::upgrade::on(request)))
}

/// Sets the version and the address for the task's protocol.
fn set_target(request: &mut ClientRequest, protocol: BackendProtocol, origin: Origin<'_>) -> Result<(), hyper::http::Error> {
    let uri = request.uri();
    let target = match origin.prefix.and_then(|prefix| uri.path().strip_prefix(prefix)) {
        Some(rest) => with_query(&path::normalize(&format!("/{rest}")), uri)?,
        None => uri.path_and_query().cloned().unwrap_or_else(|| PathAndQuery::from_static("/")),
    };
    if protocol == BackendProtocol::H2c {
        // The address contains the host name. nginx rejects a request that has it twice.
        request.headers_mut().remove(HOST);
    }
    (*request.version_mut(), *request.uri_mut()) = match protocol {
        BackendProtocol::Http => (Version::HTTP_11, Uri::from(target)),
        BackendProtocol::H2c => {
            (Version::HTTP_2, Uri::builder().path_and_query(target).scheme("http").authority(origin.host).build()?)
        }
    };
    Ok(())
}

/// Passes the response of a task on, or connects both sides if they switch to another protocol.
fn respond(
    mut response: Response<Download>,
    busy: BusyTask,
    downstream: Downstream<'_>,
    client_side: Option<OnUpgrade>,
) -> Answer {
    // The version belongs to the connection of the task.
    *response.version_mut() = Version::HTTP_11;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        remove_of_connection(response.headers_mut());
        return response.map(|body| ResponseBody::of_task(body, busy));
    }
    let is_hiding = items(response.headers(), UPGRADE).any(hides_requests);
    let (Some(client_side), false) = (client_side, is_hiding) else {
        return text(StatusCode::BAD_GATEWAY, "The service switched to another protocol without a request.");
    };
    let task_side = hyper::upgrade::on(&mut response);
    let (head, download) = response.into_parts();
    let (connection, share) = (Arc::clone(downstream.connection), Arc::clone(downstream.share));
    connection.activity().set_upgraded();
    tokio::spawn(async move {
        let tunnel = async {
            // Either side may disappear at any time.
            if let Ok((client, task)) = tokio::try_join!(client_side, task_side) {
                let _ = tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(task)).await;
            }
        };
        connection.activity().unless_evicted(tunnel).await;
        drop((download, busy, share));
    });
    Response::from_parts(head, ResponseBody::default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn timeout_begins_at_the_end_of_the_upload() {
        let limit = Duration::from_secs(60);
        let (upload, state) = watch::channel(UploadState::Running);
        let mut expired = pin!(expire(Some(limit), Some(state)));
        assert!(tokio::time::timeout(limit * 60, expired.as_mut()).await.is_err(), "the upload continues");
        upload.send_replace(UploadState::Complete);
        let begin = tokio::time::Instant::now();
        expired.await;
        assert_eq!(begin.elapsed(), limit);
        assert!(tokio::time::timeout(limit * 60, expire(None, None)).await.is_err());
    }
}
