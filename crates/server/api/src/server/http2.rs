//! Clients that speak HTTP/2 without an upgrade. Like with dockerd, one connection can carry requests of the API and calls of BuildKit's
//! services.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::{HeaderMap, Request, Version, header};
use axum::response::{IntoResponse, Response};
use hyper::body::Incoming;
use hyper::client::conn::http2 as client;
use hyper::server::conn::http2 as server;
use hyper_util::rt::{TokioExecutor, TokioIo};
use skep_engine_api::AgentConnection;
use skep_types::control::Code;
use tokio::sync::OnceCell;

use super::authorize::{self, ClientIdentity};
use super::listen::answer;
use crate::ApiState;
use crate::error::{ApiError, Handled};

/// Max concurrent requests on a connection. A build needs fewer than ten at a time.
const MAX_REQUESTS: u32 = 200;
/// Max size of the headers of a request in bytes, as with HTTP/1. Clients send the passwords of all registries in one header.
const MAX_HEADERS: u32 = 400 << 10;
/// Size of the buffer in front of BuildKit's services in bytes, in each direction.
const BUFFER: usize = 64 << 10;

/// BuildKit's services, for the calls on one connection.
struct Services {
    app: ApiState,
    peer: Arc<ClientIdentity>,
    /// Set by the first call.
    opened: OnceCell<client::SendRequest<Body>>,
}

impl Services {
    async fn open(&self) -> Handled<client::SendRequest<Body>> {
        // Plugins review it like the call with which other clients open such a connection.
        let call = Request::post("/grpc").body(Body::empty()).unwrap_or_default();
        authorize::request(&*self.app.authorizer, &self.peer, ("/grpc", "/grpc"), call).await?;
        let (near, far) = tokio::io::duplex(BUFFER);
        let app = self.app.clone();
        tokio::spawn(async move { app.buildkit.serve(Box::new(far)).await });
        let opened = client::handshake(TokioExecutor::new(), TokioIo::new(near)).await;
        let (requests, connection) = opened.map_err(|e| closed(&e))?;
        // Ends with the client's connection, which has the only sender.
        tokio::spawn(connection);
        Ok(requests)
    }

    async fn call(&self, request: Request<Incoming>) -> Handled {
        let mut requests = self.opened.get_or_try_init(|| self.open()).await?.clone();
        let response = requests.send_request(request.map(Body::new)).await.map_err(|e| closed(&e))?;
        Ok(response.map(Body::new))
    }
}

fn closed(error: &hyper::Error) -> ApiError {
    ApiError::new(Code::Internal, format!("the daemon has ended the connection to its builder: {error}"))
}

/// True for a call of a gRPC service.
fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Serves a connection until it closes.
pub(crate) async fn serve<I: AgentConnection + 'static>(io: I, router: Router, app: ApiState, peer: ClientIdentity) {
    let peer = Arc::new(peer);
    let services = Arc::new(Services { app: app.clone(), peer: Arc::clone(&peer), opened: OnceCell::new() });
    let service = hyper::service::service_fn(move |request: Request<Incoming>| {
        let (router, app, peer, services) = (router.clone(), app.clone(), Arc::clone(&peer), Arc::clone(&services));
        async move {
            let mut response: Response = if is_grpc(request.headers()) {
                services.call(request).await.unwrap_or_else(IntoResponse::into_response)
            } else {
                answer(router, app, &peer, request).await
            };
            // Responses that end with the connection have another version, which does not matter here.
            *response.version_mut() = Version::HTTP_2;
            Ok::<_, Infallible>(response)
        }
    });
    let mut server = server::Builder::new(TokioExecutor::new());
    server.max_concurrent_streams(MAX_REQUESTS).max_header_list_size(MAX_HEADERS);
    if let Err(e) = server.serve_connection(TokioIo::new(io), service).await {
        tracing::debug!(error = %e, "connection ended");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use axum::http::StatusCode;

    use super::*;
    use crate::server::listen::serve_client;
    use crate::test_app::{Daemon, app};

    /// Sends a request on a connection that begins with HTTP/2.
    async fn send(daemon: &Arc<Daemon>, request: Request<Body>) -> Option<StatusCode> {
        let (near, far) = tokio::io::duplex(BUFFER);
        let app = app(daemon);
        tokio::spawn(serve_client(far, app.router(), app, ClientIdentity::default()));
        let (mut requests, connection) = client::handshake(TokioExecutor::new(), TokioIo::new(near)).await.expect("opened");
        tokio::spawn(connection);
        requests.send_request(request).await.ok().map(|response| response.status())
    }

    #[tokio::test]
    async fn plugins_decide_about_calls_of_buildkit() {
        for (denied, is_served) in [(None, true), (Some("/containers"), true), (Some("/grpc"), false)] {
            let daemon = Arc::new(Daemon { denied, ..Daemon::default() });
            let call = Request::post("http://d/moby.buildkit.v1.Control/Info").header("Content-Type", "application/grpc");
            let status = send(&daemon, call.body(Body::empty()).expect("valid")).await;
            assert_eq!(daemon.is_building.load(Ordering::Relaxed), is_served, "{denied:?}");
            assert_eq!(status == Some(StatusCode::FORBIDDEN), !is_served, "{denied:?}: {status:?}");
        }
    }

    #[tokio::test]
    async fn requests_of_the_api_need_no_upgrade() {
        let daemon = Arc::new(Daemon { denied: Some("/containers"), ..Daemon::default() });
        for (path, status) in
            [("_ping", StatusCode::OK), ("v1.44/nothing", StatusCode::NOT_FOUND), ("containers/json", StatusCode::FORBIDDEN)]
        {
            let request = Request::get(format!("http://d/{path}")).body(Body::empty()).expect("valid");
            assert_eq!(send(&daemon, request).await, Some(status), "{path}");
        }
        assert!(!daemon.is_building.load(Ordering::Relaxed));
    }
}
