//! Rights of viewers of the web page: calls that only read, and responses without passwords.

use axum::Json;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{MatchedPath, Request};
use axum::http::{Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures_util::TryStreamExt;
use hyper::body::Body as _;
use serde_json::Value;
use skep_options::{SCALE_VALUE, VOLUME_BEFORE, backup};
use skep_types::control::Code;
use skep_types::mask::{HIDDEN, program, shown_value, without_credentials};

use crate::error::ApiError;

/// Starts of the labels of Skep and Docker, which the page needs. The others are settings of other programs, like variables.
const OWN_LABELS: [&str; 3] = ["skep.", "com.skep.", "com.docker."];
/// Labels whose value is a command.
const COMMAND_LABELS: [&str; 4] = [backup::DUMP, backup::LOCK, VOLUME_BEFORE, SCALE_VALUE];
/// The attributes in events of containers and images that are not labels.
const ATTRIBUTES: [&str; 7] = ["name", "oldName", "image", "exitCode", "signal", "execID", "execDuration"];
/// Max size of a response whose values are hidden. Lists of 10,000 tasks have 20 MB.
const MAX_JSON: usize = 128 << 20;

/// How a response is returned to a viewer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ViewerContent {
    /// Unchanged. Streams, and responses that never contain settings of containers.
    Unchanged,
    /// JSON in which the values of environment variables and similar settings are hidden.
    Hidden,
    /// A stream of events, in which commands and labels are hidden.
    Events,
}
use ViewerContent::{Events, Hidden, Unchanged};

/// The calls that viewers may make. All others are refused, including those that are added later.
const CALLS: &[(Method, &str, ViewerContent)] = &[
    (Method::GET, "/_ping", Unchanged),
    (Method::GET, "/version", Unchanged),
    (Method::GET, "/info", Unchanged),
    (Method::GET, "/events", Events),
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
    // The labels of nodes are for placement.
    (Method::GET, "/nodes", Unchanged),
    (Method::GET, "/nodes/{id}", Unchanged),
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
    (Method::GET, "/skep/v1/swarm/data", Hidden),
    (Method::GET, "/skep/v1/swarm/failures", Unchanged),
    // Rows for lists, which have no settings of containers.
    (Method::GET, "/skep/v1/watch/all", Unchanged),
    (Method::GET, "/skep/v1/watch", Unchanged),
    (Method::GET, "/skep/v1/why", Hidden),
    (Method::GET, "/skep/v1/why/{target}", Hidden),
    (Method::GET, "/skep/v1/logs", Unchanged),
    (Method::GET, "/skep/v1/events", Events),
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

/// Hides the value of a variable in the form `NAME=VALUE`.
fn hide_variable(variable: &mut Value) {
    if let Some((name, _)) = variable.as_str().and_then(|text| text.split_once('=')) {
        *variable = Value::from(format!("{name}={HIDDEN}"));
    }
}

/// Returns the program of a command line, and a mark if it has arguments.
fn shown_command(line: &str) -> String {
    match program(line) {
        name if name == line.trim() || name == HIDDEN => name.to_owned(),
        name => format!("{name} {HIDDEN}"),
    }
}

fn shown_label(name: &str, value: &str) -> String {
    if value.is_empty() {
        String::new()
    } else if COMMAND_LABELS.contains(&name) {
        shown_command(value)
    } else if OWN_LABELS.iter().any(|start| name.starts_with(start)) {
        without_credentials(value)
    } else {
        HIDDEN.to_owned()
    }
}

/// Keeps the first words of a command, of which the last one is the program, and hides the others.
fn hide_arguments(words: &mut Vec<Value>, kept: usize) {
    if words.len() > kept {
        words.truncate(kept);
        words.push(HIDDEN.into());
    }
    for word in words {
        *word = shown_command(word.as_str().unwrap_or_default()).into();
    }
}

/// Returns a text for viewers. `name` is the name of its field, and `parent` that of the object with the field.
fn shown_text(parent: &str, name: &str, text: &str) -> String {
    match (parent, name) {
        _ if text.is_empty() => String::new(),
        ("Labels", _) => shown_label(name, text),
        (_, "Data") => String::new(),
        // The options of a mount, and the texts of a container that no agent has masked.
        ("Options" | "DriverOpts", "o") | ("Log", "Output") | ("State", "Error") => HIDDEN.to_owned(),
        ("Options" | "DriverOpts" | "Config", _) => shown_value(name, text),
        (_, "Command") => shown_command(text),
        _ => without_credentials(text),
    }
}

/// Hides values of variables and labels, arguments of commands, sensitive options, and the data of configs. `name` is the name of
/// the value's field, and `parent` that of the object with the field.
fn hide(parent: &str, name: &str, value: &mut Value) {
    match value {
        Value::Array(all) => match name {
            "Env" => all.iter_mut().for_each(hide_variable),
            // With an entry point, even the first word is an argument.
            "Args" | "Cmd" => hide_arguments(all, 0),
            "Command" | "Entrypoint" => hide_arguments(all, 1),
            "Test" => hide_arguments(all, 2),
            _ => all.iter_mut().for_each(|value| hide(parent, name, value)),
        },
        Value::Object(fields) => {
            // A container whose command is one word with spaces has all of it as its path.
            if fields.contains_key("Args")
                && let Some(Value::String(path)) = fields.get_mut("Path")
            {
                *path = shown_command(path);
            }
            for (field, value) in fields {
                hide(name, field, value);
            }
        }
        Value::String(text) => *text = shown_text(parent, name, text),
        _ => {}
    }
}

/// Hides the labels in the event of a container or an image, and the arguments of an exec, such as a health check.
fn hide_event(event: &mut Value) {
    if event["Type"] != "container" && event["Type"] != "image" {
        return;
    }
    for field in ["Action", "status"] {
        if let Some(Value::String(action)) = event.get_mut(field)
            && let Some((kind, command)) = action.split_once(": ").filter(|(kind, _)| kind.starts_with("exec_"))
        {
            *action = format!("{kind}: {}", shown_command(command));
        }
    }
    let attributes = event.pointer_mut("/Actor/Attributes").and_then(Value::as_object_mut);
    for (name, value) in attributes.into_iter().flatten().filter(|(name, _)| !ATTRIBUTES.contains(&name.as_str())) {
        *value = shown_label(name, value.as_str().unwrap_or_default()).into();
    }
}

/// Hides the values in a stream of events. Each part of the body is one event; any other part is withheld.
fn hidden_events(response: Response) -> Response {
    if !response.status().is_success() {
        return response;
    }
    let shown = |part: Bytes| {
        let Ok(mut event) = serde_json::from_slice::<Value>(&part) else { return Bytes::new() };
        hide_event(&mut event);
        Bytes::from(format!("{event}\r\n"))
    };
    response.map(|body| Body::from_stream(body.into_data_stream().map_ok(shown)))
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
    hide("", "", &mut value);
    (status, Json(value)).into_response()
}

/// Rejects calls that viewers may not make, and hides passwords in the responses to all others.
pub(crate) async fn guard(request: Request<Body>, next: Next) -> Response {
    let route = request.extensions().get::<MatchedPath>().map(|route| route.as_str().to_owned()).unwrap_or_default();
    match content(request.method(), &route, request.uri().path()) {
        Some(Unchanged) => next.run(request).await,
        Some(Hidden) => hidden(next.run(request).await).await,
        Some(Events) => hidden_events(next.run(request).await),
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
        hide("", "", &mut value);
        let text = value.to_string();
        assert!(!text.contains("secret") && !text.contains("c2VjcmV0"), "{text}");
        for shown in ["\"A=•••\"", "\"C=•••\"", "\"Image\":\"web\"", "\"splunk-url\":\"u\"", "\"cifs\"", "\"Hostname\":\"h\""]
        {
            assert!(text.contains(shown), "{shown}: {text}");
        }
    }

    #[test]
    fn arguments_and_labels_of_other_programs_are_hidden() {
        let labels = json!({"skep.host": "a.test", "skep.backup.dump": "dump -pcanary", "traefik.auth.users": "a:canary"});
        let mut value = json!([{
            "Spec": {"Labels": labels, "Command": ["sh", "-c", "x canary"], "Args": ["canary"]},
            "Config": {"Cmd": ["canary"], "Entrypoint": ["a canary"], "Healthcheck": {"Test": ["CMD-SHELL", "cli -a canary"]}},
            "Path": "a canary", "Args": [], "Command": "redis --requirepass canary",
            "State": {"Error": "exec: canary", "Health": {"Log": [{"Output": "canary"}]}},
            "LogDriver": {"Options": {"url": "https://me:canary@logs.test"}},
        }]);
        hide("", "", &mut value);
        assert!(!value.to_string().contains("canary"), "{value}");
        assert_eq!(value[0]["Spec"]["Labels"]["skep.host"], "a.test");
        assert_eq!(value[0]["Spec"]["Command"], json!(["sh", "•••"]));
        assert_eq!(value[0]["Config"]["Healthcheck"]["Test"], json!(["CMD-SHELL", "cli •••"]));

        let action = "exec_start: cli -a canary";
        let actor = json!({"Attributes": {"name": "web", "other": "canary"}});
        let mut event = json!({"Type": "container", "Action": action, "status": action, "Actor": actor});
        hide_event(&mut event);
        assert!(!event.to_string().contains("canary"), "{event}");
        assert_eq!((&event["Action"], &event["Actor"]["Attributes"]["name"]), (&json!("exec_start: cli •••"), &json!("web")));
    }
}
