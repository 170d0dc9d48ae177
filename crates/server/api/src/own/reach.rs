//! Files of containers: `/containers/{id}/{archive,changes,export}` and `/commit`.

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_engine_api::{Archive, CopyOptions, NewImage};
use skep_types::container::PathStat;
use skep_types::usage::FilesystemChangeKind;
use tokio_stream::wrappers::ReceiverStream;

use crate::ApiState;
use crate::body::{JsonBody, upload};
use crate::error::{ApiError, Handled};
use crate::host::create_json;
use crate::query::{QueryFields, truth};
use crate::schema::COMMIT;

/// Response header with the metadata of the requested path.
const PATH_STAT: HeaderName = HeaderName::from_static("x-docker-container-path-stat");

/// Converts a file mode to Go's `FileMode`, which has its own bits for file types.
fn go_mode(mode: u32) -> u32 {
    let kind = match mode & 0o170_000 {
        0o040_000 => 1 << 31,
        0o120_000 => 1 << 27,
        0o060_000 => 1 << 26,
        0o020_000 => (1 << 26) | (1 << 21),
        0o010_000 => 1 << 25,
        0o140_000 => 1 << 24,
        _ => 0,
    };
    let set = |bit: u32, go: u32| if mode & bit != 0 { 1 << go } else { 0 };
    (mode & 0o777) | kind | set(0o4000, 23) | set(0o2000, 22) | set(0o1000, 20)
}

fn stat_header(stat: &PathStat) -> HeaderMap {
    let text = json!({
        "name": stat.name, "size": stat.size, "mode": go_mode(stat.mode), "mtime": stat.mtime.rfc3339(), "linkTarget": stat.link,
    });
    let mut headers = HeaderMap::new();
    // Base64 is always a valid header value.
    if let Ok(value) = HeaderValue::from_str(&STANDARD.encode(text.to_string())) {
        headers.insert(PATH_STAT, value);
    }
    headers
}

#[derive(Deserialize)]
pub(crate) struct PathQuery {
    path: Option<String>,
    #[serde(rename = "noOverwriteDirNonDir")]
    keep_kinds: Option<String>,
    #[serde(rename = "copyUIDGID")]
    to_user: Option<String>,
}

pub(crate) async fn stat(
    State(app): State<ApiState>,
    Path(id): Path<String>,
    QueryFields(query): QueryFields<PathQuery>,
) -> Handled {
    let stat = app.containers.path_stat(&id, query.path.as_deref().unwrap_or_default()).await?;
    Ok(stat_header(&stat).into_response())
}

pub(crate) async fn copy_out(
    State(app): State<ApiState>,
    Path(id): Path<String>,
    QueryFields(query): QueryFields<PathQuery>,
) -> Handled {
    let (stat, archive) = app.containers.copy_out(&id, query.path.as_deref().unwrap_or_default()).await?;
    Ok((stat_header(&stat), tar(archive, "application/x-tar")).into_response())
}

/// Returns an archive as the response body. The connection breaks off if the archive is incomplete.
fn tar(archive: Archive, kind: &'static str) -> Response {
    ([(header::CONTENT_TYPE, kind)], Body::from_stream(ReceiverStream::new(archive))).into_response()
}

pub(crate) async fn copy_in(
    State(app): State<ApiState>,
    Path(id): Path<String>,
    QueryFields(query): QueryFields<PathQuery>,
    body: Body,
) -> Handled {
    let options = CopyOptions { keep_kinds: truth(query.keep_kinds.as_ref()), to_user: truth(query.to_user.as_ref()) };
    let path = query.path.as_deref().unwrap_or_default();
    app.containers.copy_in(&id, path, options, upload(body)).await?;
    Ok(StatusCode::OK.into_response())
}

pub(crate) async fn changes(State(app): State<ApiState>, Path(id): Path<String>) -> Handled {
    let kind = |k: FilesystemChangeKind| match k {
        FilesystemChangeKind::Modified => 0,
        FilesystemChangeKind::Added => 1,
        FilesystemChangeKind::Deleted => 2,
    };
    let changes = app.containers.changes(&id).await?;
    let rows: Vec<Value> = changes.iter().map(|c| json!({"Path": c.path, "Kind": kind(c.kind)})).collect();
    // Docker returns null if there are no changes.
    Ok(Json(if rows.is_empty() { Value::Null } else { Value::Array(rows) }).into_response())
}

pub(crate) async fn export(State(app): State<ApiState>, Path(id): Path<String>) -> Handled {
    Ok(tar(app.containers.export(&id).await?, "application/octet-stream"))
}

/// Handles `POST /commit`. `changes` can be repeated; each value contains Dockerfile instructions.
pub(crate) async fn commit(State(app): State<ApiState>, Query(query): Query<Vec<(String, String)>>, body: JsonBody) -> Handled {
    let mut body = body.fields(&COMMIT)?;
    let on_build: Vec<String> = body.get("OnBuild")?;
    let config = create_json::config(body)?;
    let all = |key: &str| query.iter().filter(|(k, v)| k == key && !v.is_empty()).map(|(_, v)| v.clone()).collect::<Vec<_>>();
    let one = |key: &str| all(key).pop().unwrap_or_default();
    let container = one("container");
    if container.is_empty() {
        return Err(ApiError::invalid("no container specified: add the parameter \"container\""));
    }
    let reference = match (one("repo"), one("tag")) {
        (repo, tag) if tag.is_empty() => repo,
        (repo, tag) => format!("{repo}:{tag}"),
    };
    let given = all("changes");
    let given = given.iter().flat_map(|c| c.lines()).filter(|l| !l.trim().is_empty()).map(str::to_owned);
    let changes = on_build.iter().map(|instruction| format!("ONBUILD {instruction}")).chain(given).collect();
    let author = one("author");
    let comment = one("comment");
    let pause = query.iter().find(|(k, _)| k == "pause");
    let pause = pause.is_none_or(|(_, v)| truth(Some(v)));
    let (container, layer) = app.containers.layer(&container, pause).await?;
    let id = app.images.commit(NewImage { container, config, reference, changes, author, comment }, layer).await?;
    Ok((StatusCode::CREATED, Json(json!({"Id": id}))).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn go_mode_maps_types_and_special_bits() {
        for (kernel, go) in [
            (0o100_644, 0o644),
            (0o040_755, (1 << 31) | 0o755),
            (0o120_777, (1 << 27) | 0o777),
            (0o041_777, (1 << 31) | (1 << 20) | 0o777),
            (0o104_755, (1 << 23) | 0o755),
            (0o020_620, (1 << 26) | (1 << 21) | 0o620),
        ] {
            assert_eq!(go_mode(kernel), go, "{kernel:o}");
        }
    }
}
