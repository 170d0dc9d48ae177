//! Restricted views of the Engine API for clients on other nodes: the calls for one task's container, read access to a
//! node's network, load, volumes and events, and the calls that remove, back up and restore its volumes, and builds.
//!
//! Any container name in a path refers to the task's container. Calls that could affect other containers, or the task
//! itself, are rejected.

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{Method, Uri};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use skep_types::control::Code;
use tokio::io::DuplexStream;

use super::authorize::ClientIdentity;
use super::listen::serve_connection;
use crate::ApiState;
use crate::error::ApiError;

/// Allowed calls on the container.
const CONTAINER_CALLS: [(Method, &str); 13] = [
    (Method::GET, "json"),
    (Method::GET, "logs"),
    (Method::GET, "top"),
    (Method::GET, "stats"),
    (Method::GET, "changes"),
    (Method::GET, "archive"),
    (Method::HEAD, "archive"),
    (Method::PUT, "archive"),
    (Method::POST, "exec"),
    (Method::POST, "attach"),
    (Method::POST, "resize"),
    (Method::POST, "wait"),
    // `docker attach` forwards signals.
    (Method::POST, "kill"),
];
/// Allowed calls on the container's execs.
const EXEC_CALLS: [(Method, &str); 3] = [(Method::POST, "start"), (Method::POST, "resize"), (Method::GET, "json")];

/// Calls that only read the state of a node.
const NODE_READS: [&str; 10] = [
    "/_ping",
    "/version",
    "/info",
    "/events",
    "/skep/v1/network/dump",
    "/skep/v1/network/doctor",
    "/skep/v1/load/now",
    "/skep/v1/load/recorded",
    "/skep/v1/volumes",
    "/skep/v1/kept-volumes",
];

/// Serves the API of one container to another node, on a connection until it closes.
pub async fn serve_container(app: ApiState, container: String, io: DuplexStream) {
    serve_container_to(ClientIdentity::default(), app, container, io).await;
}

/// Serves the API of one container to a client, on whose behalf another route makes the calls. Authorization plugins see the client.
pub(crate) async fn serve_container_to(client: ClientIdentity, app: ApiState, container: String, io: DuplexStream) {
    let scope = (app.clone(), container.clone());
    // The layer must wrap the inner router: it changes the path before the routes are matched.
    let scoped = Router::new().fallback_service(app.router()).layer(from_fn_with_state(scope, redirect_to_container));
    serve_connection(io, scoped, app, ClientIdentity { container: Some(container), ..client }).await;
}

/// Serves the calls that read a node's network, load, volumes and events to another node, on a connection until it closes.
pub async fn serve_network(app: ApiState, io: DuplexStream) {
    serve_network_to(ClientIdentity::default(), app, io).await;
}

/// Serves the same calls to a client, on whose behalf another route makes them. Authorization plugins see the client.
pub(crate) async fn serve_network_to(client: ClientIdentity, app: ApiState, io: DuplexStream) {
    let scoped = Router::new().fallback_service(app.router()).layer(from_fn(allow_node_calls));
    serve_connection(io, scoped, app, client).await;
}

/// True if a call only reads the description, the events, the load, the volumes or the network's state of a node, or is one of the
/// commands for volumes or builds. Only managers get this connection, and their tasks can reach the same files.
fn is_node_call(method: &Method, path: &str) -> bool {
    let parts: Vec<&str> = path.split('/').skip(1).collect();
    let is_for_volumes = matches!(
        (method.as_str(), &parts[..]),
        ("GET" | "DELETE", ["volumes", _])
            | ("GET", ["skep", "v1", "paths"])
            | ("DELETE", ["skep", "v1", "preview-volumes"] | ["skep", "v1", "kept-volumes", _, _])
            | ("POST", ["skep", "v1", "volumes", _, "backup"] | ["skep", "v1", "backups"] | ["skep", "v1", "backups", _])
    );
    let is_for_builds =
        matches!((method.as_str(), &parts[..]), ("POST", ["skep", "v1", "build"]) | ("GET", ["images", _, .., "json"]));
    is_for_volumes || is_for_builds || method == Method::GET && NODE_READS.contains(&path)
}

async fn allow_node_calls(request: Request, next: Next) -> Response {
    if is_node_call(request.method(), request.uri().path()) {
        return next.run(request).await;
    }
    let text = format!(
        "{} {} is not allowed: this connection is only for the events, the load, the volumes, the builds and the network state of the node",
        request.method(),
        request.uri().path()
    );
    ApiError::new(Code::PermissionDenied, text).into_response()
}

/// Returns the path that a call is redirected to, or `None` if the call is not allowed. `owns` is true for execs of the
/// container.
fn redirect(method: &Method, path: &str, container: &str, owns: impl Fn(&str) -> bool) -> Option<String> {
    let parts: Vec<&str> = path.trim_start_matches('/').split('/').collect();
    let allowed = |calls: &[(Method, &str)], call: &str| calls.iter().any(|(m, c)| m == method && *c == call);
    match parts.as_slice() {
        ["_ping"] => Some(path.to_owned()),
        ["containers", _, call] if allowed(&CONTAINER_CALLS, call) => Some(format!("/containers/{container}/{call}")),
        ["skep", "v1", "containers", _, "probe"] => Some(format!("/skep/v1/containers/{container}/probe")),
        ["skep", "v1", "containers", _, "ports", port] => Some(format!("/skep/v1/containers/{container}/ports/{port}")),
        ["exec", id, call] if allowed(&EXEC_CALLS, call) && owns(id) => Some(path.to_owned()),
        _ => None,
    }
}

async fn redirect_to_container(
    State((app, container)): State<(ApiState, String)>,
    mut request: Request,
    next: Next,
) -> Response {
    let owner = match request.uri().path().trim_start_matches('/').split('/').collect::<Vec<_>>()[..] {
        ["exec", id, _] => app.execs.get(id).await.map(|e| e.container).unwrap_or_default(),
        _ => String::new(),
    };
    let Some(path) = redirect(request.method(), request.uri().path(), &container, |_| owner == container) else {
        let text = format!("{} {} is not allowed for the container of a task", request.method(), request.uri().path());
        return ApiError::new(Code::PermissionDenied, text).into_response();
    };
    let target = request.uri().query().map_or_else(|| path.clone(), |query| format!("{path}?{query}"));
    match target.parse::<Uri>() {
        Ok(uri) => *request.uri_mut() = uri,
        Err(e) => return ApiError::invalid(format!("invalid path: {e}")).into_response(),
    }
    next.run(request).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_scope_allows_only_calls_on_its_container() {
        let to = |method: Method, path: &str| redirect(&method, path, "abc", |id| id == "own");
        assert_eq!(to(Method::POST, "/containers/other/exec").as_deref(), Some("/containers/abc/exec"));
        assert_eq!(to(Method::POST, "/containers/other/wait").as_deref(), Some("/containers/abc/wait"));
        assert_eq!(to(Method::PUT, "/containers/web.1/archive").as_deref(), Some("/containers/abc/archive"));
        assert_eq!(to(Method::GET, "/containers/other/changes").as_deref(), Some("/containers/abc/changes"));
        assert_eq!(to(Method::POST, "/exec/own/start").as_deref(), Some("/exec/own/start"));
        for (method, path) in [
            (Method::POST, "/exec/other/start"),
            (Method::POST, "/containers/abc/stop"),
            (Method::POST, "/containers/create"),
            (Method::DELETE, "/containers/abc"),
            (Method::GET, "/containers/json"),
            (Method::GET, "/containers/abc/../other/json"),
            (Method::GET, "/swarm"),
            (Method::GET, "/containers/abc/export"),
            (Method::POST, "/skep/v1/tasks/x/tunnel"),
        ] {
            assert_eq!(to(method.clone(), path), None, "{method} {path}");
        }
        assert!(
            is_node_call(&Method::GET, "/skep/v1/network/doctor")
                && is_node_call(&Method::DELETE, "/skep/v1/preview-volumes")
                && !is_node_call(&Method::DELETE, "/skep/v1/volumes")
                && !is_node_call(&Method::POST, "/skep/v1/network/doctor")
        );
        assert!(is_node_call(&Method::DELETE, "/volumes/pg") && is_node_call(&Method::POST, "/skep/v1/backups/restore"));
        for path in ["/volumes/create", "/volumes/prune", "/skep/v1/volumes/pg/move", "/skep/v1/swarm/restore"] {
            assert!(!is_node_call(&Method::POST, path), "{path}");
        }
        assert!(!is_node_call(&Method::GET, "/networks") && !is_node_call(&Method::GET, "/v1.43/containers/json"));
    }
}
