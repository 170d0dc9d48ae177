//! Helpers that the routes for swarm objects share.

use axum::Json;
use axum::extract::Path;
use serde_json::json;
use skep_types::control::{Code, ControlResponse};
use skep_types::object::Version;

use crate::error::{ApiError, Handled};

/// Returns an empty list: Skep does not manage plugins.
pub(crate) async fn no_plugins() -> Json<serde_json::Value> {
    Json(json!([]))
}

/// Returns 404 for every plugin.
pub(crate) async fn no_plugin(Path(name): Path<String>) -> ApiError {
    // `docker plugin install` begins with this request.
    if name == "privileges" {
        return ApiError::unbuilt("installing plugins");
    }
    ApiError::new(Code::NotFound, format!("plugin \"{}\" not found", name.trim_end_matches("/json")))
}

/// Parses `?version=` of an update. Errors have the text of Go's number parser.
pub(crate) fn version(text: Option<&String>, what: &str) -> Handled<Version> {
    let text = text.map(String::as_str).unwrap_or_default();
    text.parse().map(Version).map_err(|e: std::num::ParseIntError| {
        let why = if *e.kind() == std::num::IntErrorKind::PosOverflow { "value out of range" } else { "invalid syntax" };
        ApiError::invalid(format!("invalid {what} version '{text}': strconv.ParseUint: parsing {text:?}: {why}"))
    })
}

/// Reports a response of the wrong kind. Only a manager of another version can send one.
pub(crate) fn unexpected(response: &ControlResponse) -> ApiError {
    let mut text = format!("{response:?}");
    text.truncate(text.char_indices().nth(60).map_or(text.len(), |(at, _)| at));
    ApiError::new(Code::Internal, format!("unexpected response from the manager: {text}"))
}
