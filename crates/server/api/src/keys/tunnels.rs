//! Tunnels of a key to other nodes. A node gives a manager more rights than a key has, so the manager reads each request.

use axum::body::Body;
use axum::extract::{Path, Query, Request, State};
use axum::http::{HeaderValue, Method, StatusCode, Uri, header};
use axum::response::IntoResponse;
use axum::{Extension, Router};
use hyper::client::conn::http1::handshake;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use skep_types::control::Code;
use skep_types::volume::PREVIEW_LABEL;
use tokio::io::DuplexStream;

use super::backend::KeyBackend;
use super::denied;
use super::routes::{Key, refuse};
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::server::authorize::ClientIdentity;
use crate::server::hijack::{Hijack, relay};
use crate::server::listen::serve_connection;
use crate::version::ApiVersion;
use crate::{ApiState, SwarmBackend};

/// Calls on the container of a task, and on its execs. `top` is missing, because its options can show the processes of the host.
const CALLS: [&str; 12] =
    ["json", "logs", "stats", "changes", "archive", "exec", "attach", "resize", "wait", "kill", "probe", "start"];
/// Max size of the settings of an exec. The kernel accepts 2 MiB of arguments and variables.
const MAX_EXEC: usize = 4 << 20;

/// Sends a request to another node, and connects both sides if it upgrades the connection.
async fn forward(far: DuplexStream, mut request: Request) -> Handled {
    let failed = |error: hyper::Error| ApiError::new(Code::Unavailable, format!("the node does not answer: {error}"));
    // The node allows some calls only without a version.
    let is_versioned = ["/containers/", "/exec/"].iter().any(|start| request.uri().path().starts_with(start));
    if let Some(ApiVersion(major, minor)) = request.extensions().get::<ApiVersion>().filter(|_version| is_versioned) {
        let uri = format!("/v{major}.{minor}{}", request.uri()).parse::<Uri>();
        *request.uri_mut() = uri.map_err(|error| ApiError::invalid(format!("invalid path: {error}")))?;
    }
    let near = hyper::upgrade::on(&mut request);
    let (mut sender, connection) = handshake(TokioIo::new(far)).await.map_err(failed)?;
    tokio::spawn(connection.with_upgrades());
    let mut response = sender.send_request(request).await.map_err(failed)?;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let far = hyper::upgrade::on(&mut response);
        tokio::spawn(async move {
            if let Ok((near, far)) = tokio::try_join!(near, far) {
                // An error means that one side has closed.
                let _ = relay(Box::new(TokioIo::new(near)), TokioIo::new(far)).await;
            }
        });
    }
    Ok(response.map(Body::new).into_response())
}

/// Refuses a privileged exec. The node gets the text of the value that was checked.
async fn checked_exec(request: Request) -> Handled<Request> {
    let (mut parts, body) = request.into_parts();
    let settings = JsonBody::read(Request::from_parts(parts.clone(), body), MAX_EXEC).await?.into_value();
    let mut fields = settings.as_object().into_iter().flatten();
    if fields.any(|(name, value)| name.eq_ignore_ascii_case("Privileged") && !matches!(value, Value::Null | Value::Bool(false)))
    {
        return Err(denied("this key cannot use an exec with --privileged: it needs an administrator".to_owned()));
    }
    parts.headers.remove(header::CONTENT_LENGTH);
    parts.headers.remove(header::TRANSFER_ENCODING);
    parts.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Ok(Request::from_parts(parts, Body::from(settings.to_string())))
}

async fn to_task(key: &KeyBackend, task: &str, request: Request) -> Handled {
    let path = request.uri().path().to_owned();
    let request = match path.split('/').skip(1).collect::<Vec<_>>()[..] {
        ["containers", _, "exec"] => checked_exec(request).await?,
        ["_ping"] | ["skep", "v1", "containers", _, "ports", _] => request,
        ["containers" | "exec", _, call] | ["skep", "v1", "containers", _, call] if CALLS.contains(&call) => request,
        _ => return Err(refuse(request.method().clone(), request.uri().clone()).await),
    };
    forward(key.tunnel(task).await?, request).await
}

/// Returns the preview whose volumes a request lists or removes. `None` for any other request.
fn preview_of(method: &Method, uri: &Uri) -> Option<String> {
    let Query(query) = Query::<Vec<(String, String)>>::try_from_uri(uri).ok()?;
    let [(name, value)] = &query[..] else { return None };
    match (method.as_str(), uri.path(), name.as_str()) {
        ("DELETE", "/skep/v1/preview-volumes", "stack") => Some(value.clone()),
        ("GET", "/skep/v1/volumes", "filters") => {
            let filters: Value = serde_json::from_str(value).ok()?;
            let label = filters["label"].as_object()?.keys().next()?;
            let stack = label.strip_prefix(PREVIEW_LABEL)?.strip_prefix('=')?;
            (filters == json!({"label": {label: true}})).then(|| stack.to_owned())
        }
        _ => None,
    }
}

async fn to_node(key: &KeyBackend, node: &str, request: Request) -> Handled {
    match preview_of(request.method(), request.uri()) {
        Some(stack) => key.check_stack(&stack)?,
        None if request.uri().path() == "/_ping" => {}
        None => return Err(refuse(request.method().clone(), request.uri().clone()).await),
    }
    forward(key.network_tunnel(node).await?, request).await
}

fn serve(app: ApiState, mut request: Request, router: Router) -> Handled {
    let hijack = Hijack::for_tunnel(&mut request)?;
    let client = ClientIdentity::of(&request);
    let (response, opening) = hijack.accept(true);
    tokio::spawn(async move {
        if let Some(connection) = opening.await {
            serve_connection(connection, router, app, client).await;
        }
    });
    Ok(response)
}

pub(super) async fn task(
    State(app): State<ApiState>,
    Extension(key): Key,
    Path(task): Path<String>,
    request: Request,
) -> Handled {
    // Clients expect the errors of a tunnel here.
    key.tunnel(&task).await?;
    serve(app, request, Router::new().fallback(async move |request| to_task(&key, &task, request).await))
}

pub(super) async fn node(
    State(app): State<ApiState>,
    Extension(key): Key,
    Path(node): Path<String>,
    request: Request,
) -> Handled {
    serve(app, request, Router::new().fallback(async move |request| to_node(&key, &node, request).await))
}
