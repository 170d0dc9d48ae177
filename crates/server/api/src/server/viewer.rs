//! Rights of viewers of the web page: calls that only read, and responses without passwords.

use axum::Json;
use axum::body::{Body, to_bytes};
use axum::extract::{MatchedPath, Request};
use axum::http::{Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use hyper::body::Body as _;
use serde_json::Value;
use skep_types::control::Code;

use crate::error::ApiError;

/// Replaces hidden values.
const HIDDEN: &str = "•••";
/// Max size of a response whose values are hidden. Lists of 10,000 tasks have 20 MB.
const MAX_JSON: usize = 128 << 20;

/// How a response is returned to a viewer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ViewerContent {
    /// Unchanged. Streams, and responses that never contain settings of containers.
    Unchanged,
    /// JSON in which the values of environment variables and similar settings are hidden.
    Hidden,
}
use ViewerContent::{Hidden, Unchanged};

/// The calls that viewers may make. All others are refused, including those that are added later.
const CALLS: &[(Method, &str, ViewerContent)] = &[
    (Method::GET, "/_ping", Unchanged),
    (Method::GET, "/version", Unchanged),
    (Method::GET, "/info", Unchanged),
    (Method::GET, "/events", Unchanged),
    (Method::GET, "/containers/json", Hidden),
    (Method::GET, "/containers/{id}/json", Hidden),
    (Method::GET, "/containers/{id}/logs", Unchanged),
    (Method::GET, "/containers/{id}/stats", Unchanged),
    (Method::GET, "/system/df", Hidden),
    (Method::GET, "/images/json", Hidden),
    // `/images/NAME/json` only, see `content`.
    (Method::GET, "/images/{*name}", Hidden),
    (Method::GET, "/volumes", Hidden),
    (Method::GET, "/volumes/{name}", Hidden),
    (Method::GET, "/networks", Hidden),
    (Method::GET, "/networks/{id}", Hidden),
    (Method::GET, "/nodes", Hidden),
    (Method::GET, "/nodes/{id}", Hidden),
    (Method::GET, "/services", Hidden),
    (Method::GET, "/services/{id}", Hidden),
    (Method::GET, "/services/{id}/logs", Unchanged),
    (Method::GET, "/tasks", Hidden),
    (Method::GET, "/tasks/{id}", Hidden),
    (Method::GET, "/tasks/{id}/logs", Unchanged),
    (Method::GET, "/secrets", Hidden),
    (Method::GET, "/secrets/{id}", Hidden),
    (Method::GET, "/configs", Hidden),
    (Method::GET, "/configs/{id}", Hidden),
    (Method::GET, "/skep/v1/swarm/status", Unchanged),
    (Method::GET, "/skep/v1/swarm/failures", Unchanged),
    // Rows for lists, which have no settings of containers.
    (Method::GET, "/skep/v1/watch/all", Unchanged),
    (Method::GET, "/skep/v1/watch", Unchanged),
    (Method::GET, "/skep/v1/why/{target}", Hidden),
    (Method::GET, "/skep/v1/logs", Unchanged),
    (Method::GET, "/skep/v1/events", Unchanged),
    (Method::GET, "/skep/v1/timeline", Unchanged),
    (Method::GET, "/skep/v1/services/{id}/scale-history", Unchanged),
    (Method::GET, "/skep/v1/load", Hidden),
    (Method::GET, "/skep/v1/load/services", Hidden),
    (Method::GET, "/skep/v1/recovery", Unchanged),
    (Method::GET, "/skep/v1/stacks", Hidden),
    (Method::GET, "/skep/v1/stacks/{name}/deploy", Unchanged),
    (Method::GET, "/skep/v1/stacks/{name}/history", Hidden),
    // Writes nothing.
    (Method::POST, "/skep/v1/forecast", Hidden),
];

/// Returns how the response of a call is returned, or `None` if viewers may not make it. `route` is the route's pattern.
fn content(method: &Method, route: &str, path: &str) -> Option<ViewerContent> {
    // The pattern also covers the history, whose commands contain variables, and the export of images.
    if route == "/images/{*name}" && !path.ends_with("/json") {
        return None;
    }
    let is_method = |allowed: &Method| allowed == method || (*allowed == Method::GET && *method == Method::HEAD);
    CALLS.iter().find(|(allowed, pattern, _)| is_method(allowed) && *pattern == route).map(|(_, _, content)| *content)
}

/// True for options that can contain a password: options of mounts (`o`), and those of log drivers and plugins.
fn is_sensitive(option: &str) -> bool {
    const WORDS: [&str; 6] = ["password", "passwd", "secret", "token", "credential", "key"];
    let option = option.to_ascii_lowercase();
    option == "o" || WORDS.iter().any(|word| option.contains(word))
}

/// Hides the value of a variable in the form `NAME=VALUE`.
fn hide_variable(variable: &mut Value) {
    if let Some((name, _)) = variable.as_str().and_then(|text| text.split_once('=')) {
        *variable = Value::from(format!("{name}={HIDDEN}"));
    }
}

/// Hides values of environment variables, sensitive options, and the data of configs. `name` is the name of the value's field,
/// and `is_option` is set for fields of options.
fn hide(name: &str, is_option: bool, value: &mut Value) {
    match value {
        Value::Array(variables) if name == "Env" => variables.iter_mut().for_each(hide_variable),
        Value::Array(all) => all.iter_mut().for_each(|value| hide("", false, value)),
        Value::Object(fields) => {
            let are_options = matches!(name, "Options" | "DriverOpts" | "Config");
            for (name, value) in fields {
                hide(name, are_options, value);
            }
        }
        Value::String(text) if name == "Data" => text.clear(),
        Value::String(text) if is_option && is_sensitive(name) => HIDDEN.clone_into(text),
        _ => {}
    }
}

/// Hides the values in a JSON response. Other responses are withheld, because they cannot be checked.
async fn hidden(response: Response) -> Response {
    let is_json = response.headers().get(header::CONTENT_TYPE).is_some_and(|v| v.as_bytes().starts_with(b"application/json"));
    if response.body().size_hint().exact() == Some(0) || response.status() == StatusCode::NOT_MODIFIED {
        return response;
    }
    let withheld = || ApiError::new(Code::Internal, "the response could not be checked for passwords").into_response();
    if !is_json || response.headers().contains_key(header::CONTENT_ENCODING) {
        return withheld();
    }
    let (status, body) = (response.status(), response.into_body());
    let value = to_bytes(body, MAX_JSON).await.ok().and_then(|bytes| serde_json::from_slice::<Value>(&bytes).ok());
    let Some(mut value) = value else { return withheld() };
    hide("", false, &mut value);
    (status, Json(value)).into_response()
}

/// Rejects calls that viewers may not make, and hides passwords in the responses to all others.
pub(crate) async fn guard(request: Request<Body>, next: Next) -> Response {
    let route = request.extensions().get::<MatchedPath>().map(|route| route.as_str().to_owned()).unwrap_or_default();
    match content(request.method(), &route, request.uri().path()) {
        Some(Unchanged) => next.run(request).await,
        Some(Hidden) => hidden(next.run(request).await).await,
        None => {
            let text = format!("viewers cannot use {} {}: ask for a link with the role admin", request.method(), route);
            ApiError::new(Code::PermissionDenied, text).into_response()
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the patterns of all routes, from the source of the router.
    fn routes() -> Vec<String> {
        let source = include_str!("../router.rs");
        let routes = source.split(".route(\"").skip(1).filter_map(|rest| rest.split('"').next()).map(str::to_owned);
        let files =
            ["/secrets", "/configs"].iter().flat_map(|k| ["", "/create", "/{id}", "/{id}/update"].map(|r| format!("{k}{r}")));
        routes.chain(files).collect()
    }

    #[test]
    fn viewers_have_only_the_listed_calls_of_each_route() {
        let routes = routes();
        assert!(routes.len() > 80, "{routes:?}");
        for (_, route, _) in CALLS {
            assert!(routes.iter().any(|r| r == route), "{route} does not exist");
        }
        let methods = [Method::GET, Method::HEAD, Method::POST, Method::PUT, Method::DELETE];
        let mut refused_reads: Vec<&str> = Vec::new();
        for route in &routes {
            for method in &methods {
                let allowed = content(method, route, &format!("{route}/json")).is_some();
                let reads = matches!(*method, Method::GET | Method::HEAD);
                assert!(!allowed || reads || route == "/skep/v1/forecast", "viewers may {method} {route}");
            }
            if content(&Method::GET, route, &format!("{route}/json")).is_none() {
                refused_reads.push(route);
            }
        }
        // Each of these reveals a secret or the content of a container, or opens a process.
        for route in [
            "/swarm",
            "/swarm/unlockkey",
            "/skep/v1/swarm/backup",
            "/skep/v1/shell/{target}",
            "/containers/{id}/archive",
            "/containers/{id}/export",
            "/containers/{id}/attach/ws",
            "/images/get",
        ] {
            assert!(refused_reads.contains(&route), "{route}");
        }
        assert_eq!(content(&Method::GET, "/images/{*name}", "/images/web/get"), None);
        assert_eq!(content(&Method::GET, "/images/{*name}", "/images/web/history"), None);
        assert_eq!(content(&Method::GET, "/a/new/route", "/a/new/route"), None);
    }

    #[test]
    fn passwords_are_hidden() {
        let mut value = json!([{
            "Spec": {"TaskTemplate": {"ContainerSpec": {"Env": ["A=secret", "B"], "Image": "web"}}, "Data": "c2VjcmV0"},
            "Config": {"Env": ["C=secret=x"], "Hostname": "h"},
            "LogConfig": {"Type": "splunk", "Config": {"splunk-token": "secret", "splunk-url": "u"}},
            "Options": {"type": "cifs", "o": "password=secret"},
        }]);
        hide("", false, &mut value);
        let text = value.to_string();
        assert!(!text.contains("secret") && !text.contains("c2VjcmV0"), "{text}");
        for shown in ["\"A=•••\"", "\"C=•••\"", "\"Image\":\"web\"", "\"splunk-url\":\"u\"", "\"cifs\"", "\"Hostname\":\"h\""]
        {
            assert!(text.contains(shown), "{shown}: {text}");
        }
    }
}
