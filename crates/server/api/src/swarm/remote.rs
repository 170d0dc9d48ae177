//! A client for the API of another node, or of a single container, on a connection that a tunnel provides.

use std::time::Duration;

use axum::body::Body;
use axum::http::{Method, Request, StatusCode, header};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use skep_engine_api::AgentConnection;
use skep_types::control::Code;
use tokio::io::DuplexStream;

use crate::error::{ApiError, Handled};

/// Max size of a response. The load figures of a node with a thousand tasks are smaller.
const MAX_RESPONSE: usize = 64 << 20;
/// Time for a response. The other node may be busy, but all calls are short.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A connection to the API of another node.
pub(crate) struct RemoteApi(SendRequest<Body>);

fn failed(what: &str, e: impl std::fmt::Display) -> ApiError {
    ApiError::new(Code::Unavailable, format!("{what}: the task's node does not answer: {e}"))
}

impl RemoteApi {
    /// Starts HTTP on a connection.
    pub(crate) async fn new(io: DuplexStream) -> Handled<Self> {
        let (sender, connection) = handshake(TokioIo::new(io)).await.map_err(|e| failed("connect", e))?;
        // An error also fails the call that waits for a response.
        tokio::spawn(connection.with_upgrades());
        Ok(Self(sender))
    }

    async fn send(
        &mut self,
        method: Method,
        path: &str,
        body: &Value,
        upgrade: bool,
    ) -> Handled<axum::http::Response<hyper::body::Incoming>> {
        let what = format!("{method} {path}");
        let mut request = Request::builder().method(method).uri(path).header(header::HOST, "skep");
        if upgrade {
            request = request.header(header::CONNECTION, "Upgrade").header(header::UPGRADE, "tcp");
        }
        let body = match body {
            Value::Null => Body::empty(),
            body => {
                request = request.header(header::CONTENT_TYPE, "application/json");
                Body::from(body.to_string())
            }
        };
        let request = request.body(body).map_err(|e| ApiError::invalid(format!("{what}: {e}")))?;
        let response = tokio::time::timeout(TIMEOUT, self.0.send_request(request)).await;
        response.map_err(|e| failed(&what, e))?.map_err(|e| failed(&what, e))
    }

    /// Sends a request and returns the JSON of the response. An empty response counts as null.
    pub(crate) async fn call(&mut self, method: Method, path: &str, body: &Value) -> Handled<Value> {
        let response = self.send(method, path, body, false).await?;
        let status = response.status();
        let read = axum::body::to_bytes(Body::new(response.into_body()), MAX_RESPONSE);
        let bytes = tokio::time::timeout(TIMEOUT, read).await.map_err(|e| failed(path, e))?.map_err(|e| failed(path, e))?;
        let value: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        if status.is_success() {
            return Ok(value);
        }
        Err(refusal(status, &value))
    }

    /// Sends a request and returns the body of the response, which may be endless. The connection closes with it.
    pub(crate) async fn stream(mut self, path: &str) -> Handled<hyper::body::Incoming> {
        let response = self.send(Method::GET, path, &Value::Null, false).await?;
        let status = response.status();
        if status.is_success() {
            return Ok(response.into_body());
        }
        let bytes = axum::body::to_bytes(Body::new(response.into_body()), MAX_RESPONSE).await.unwrap_or_default();
        Err(refusal(status, &serde_json::from_slice(&bytes).unwrap_or_default()))
    }

    /// Sends a request that turns the connection into a raw stream.
    pub(crate) async fn upgrade(mut self, path: &str, body: &Value) -> Handled<Box<dyn AgentConnection>> {
        let response = self.send(Method::POST, path, body, true).await?;
        let status = response.status();
        if status != StatusCode::SWITCHING_PROTOCOLS {
            let bytes = axum::body::to_bytes(Body::new(response.into_body()), MAX_RESPONSE).await.unwrap_or_default();
            return Err(refusal(status, &serde_json::from_slice(&bytes).unwrap_or_default()));
        }
        let upgraded = hyper::upgrade::on(response).await.map_err(|e| failed(path, e))?;
        Ok(Box::new(TokioIo::new(upgraded)))
    }
}

/// Converts an error response back into the error.
fn refusal(status: StatusCode, body: &Value) -> ApiError {
    let code = match status {
        StatusCode::BAD_REQUEST => Code::InvalidArgument,
        StatusCode::NOT_FOUND => Code::NotFound,
        StatusCode::CONFLICT => Code::Conflict,
        StatusCode::FORBIDDEN => Code::PermissionDenied,
        StatusCode::SERVICE_UNAVAILABLE => Code::Unavailable,
        _ => Code::Unknown,
    };
    ApiError::new(code, body["message"].as_str().map_or_else(|| format!("the node answered {status}"), str::to_owned))
}
