//! `/containers/…`.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use bytes::Bytes;
use futures_util::StreamExt;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::{Value, json};
use skep_engine_api::{AttachOptions, WaitCondition};
use skep_types::clock;
use skep_types::container::ContainerInfo;
use skep_types::control::Code;
use skep_types::host::{ImageInfo, LogOptions};
use skep_types::program::is_program;
use skep_types::resources;
use tokio_stream::wrappers::ReceiverStream;

use super::container_filters::ContainerFilters;
use super::detach::DetachKeys;
use super::exec::ResizeQuery;
use super::image_json::platform_descriptor;
use super::inspect_json::{add_old_fields, detail, row};
use super::{create_checks, create_json, health_json};
use crate::array_text::ArrayText;
use crate::body::{JsonBody, no_content};
use crate::error::{ApiError, Handled, PlainText, for_client, status};
use crate::query::{QueryFields, truth, unless_empty};
use crate::server::hijack::{FrameSource, Hijack, Opening, ProcessStreams, carry, frame};
use crate::server::websocket;
use crate::version::ApiVersion;
use crate::{ApiState, schema, time};

#[derive(Deserialize)]
pub(crate) struct ListQuery {
    all: Option<String>,
    #[serde(default, deserialize_with = "unless_empty")]
    limit: Option<i64>,
    size: Option<String>,
    filters: Option<String>,
}

pub(crate) async fn list(
    State(app): State<ApiState>,
    Extension(version): Extension<ApiVersion>,
    QueryFields(query): QueryFields<ListQuery>,
) -> Handled {
    let (all, images) = (app.containers.list().await?, app.images.list().await);
    let filters = ContainerFilters::parse(query.filters.as_deref(), &all, &images)?;
    let limit = query.limit.filter(|l| *l > 0).and_then(|l| usize::try_from(l).ok());
    let stopped = truth(query.all.as_ref()) || limit.is_some() || filters.include_stopped();
    let matching = all.iter().filter(|c| stopped || c.pid != 0).filter(|c| filters.matches(c));
    let mut rows = ArrayText::default();
    for container in matching.take(limit.unwrap_or(usize::MAX)) {
        let mut row = row(container, &images);
        if version >= ApiVersion(1, 48)
            && let Some(image) = images.iter().find(|image| image.id == container.image_id)
        {
            row["ImageManifestDescriptor"] = platform_descriptor(image);
        }
        if version >= ApiVersion(1, 52) {
            row["Health"] = health_json::summary(container.health.as_ref());
        }
        if truth(query.size.as_ref()) {
            add_size(&app, &images, container, &mut row).await?;
        }
        rows.push(row);
    }
    Ok(crate::body::array(rows))
}

/// Adds the size of a container's own files, and the size together with its image.
pub(crate) async fn add_size(app: &ApiState, images: &[ImageInfo], container: &ContainerInfo, out: &mut Value) -> Handled<()> {
    let own = app.containers.size(&container.id).await?;
    let image = images.iter().find(|i| i.id == container.image_id).map_or(0, |i| i.size);
    out["SizeRw"] = json!(own);
    out["SizeRootFs"] = json!(own + image);
    Ok(())
}

#[derive(Deserialize)]
pub(crate) struct CreateQuery {
    name: Option<String>,
    platform: Option<String>,
}

pub(crate) async fn create(
    State(app): State<ApiState>,
    Extension(version): Extension<ApiVersion>,
    QueryFields(query): QueryFields<CreateQuery>,
    body: JsonBody,
) -> Handled {
    let body = body.fields(&schema::CONTAINER_CREATE)?;
    let unbound = create_checks::ports_without_binding(&body, version);
    let mut request = create_json::read(body, version)?;
    request.name = query.name.unwrap_or_default();
    if is_program(&request.config.image) {
        // Clients pull only what they can parse.
        app.images.fetch(&request.config.image).await?;
    }
    if let Some(platform) = query.platform.filter(|p| !p.is_empty()) {
        let image = app.images.get(&request.config.image).await?;
        if let Err(other) = create_checks::platform(&request.config.image, &image, &platform) {
            // The name may have images for further platforms.
            request.image_id = Some(app.images.get_for(&request.config.image, &platform).await.map_err(|_| other)?.id);
        }
    }
    let host = app.host.info();
    let has_apparmor = host.security.iter().any(|option| option == "name=apparmor");
    let support = host.limits;
    create_checks::reservation(&request.host, &support)?;
    let mut warnings = resources::fit(&mut request.host, &support).map_err(ApiError::invalid)?;
    if request.host.selinux.iter().any(|o| o != "disable") {
        warnings.push("SELinux is not enabled on this host: --security-opt label= has no effect");
    }
    if !has_apparmor && !matches!(request.host.runtime.apparmor.as_str(), "" | "unconfined") {
        warnings.push("AppArmor is not enabled on this host: --security-opt apparmor= has no effect");
    }
    warnings.extend(create_checks::discarded(&request.host, version));
    warnings.extend(unbound.as_deref());
    let id = app.containers.create(request).await?;
    Ok((StatusCode::CREATED, Json(json!({"Id": id, "Warnings": warnings}))).into_response())
}

#[derive(Deserialize)]
pub(crate) struct InspectQuery {
    size: Option<String>,
}

pub(crate) async fn inspect(
    State(app): State<ApiState>,
    Extension(version): Extension<ApiVersion>,
    Path(id): Path<String>,
    QueryFields(query): QueryFields<InspectQuery>,
) -> Handled {
    let info = app.containers.get(&id).await?;
    let mut out = detail(&info);
    add_old_fields(&mut out, &info, version);
    // Missing if the image was removed.
    if version >= ApiVersion(1, 48)
        && !is_program(&info.image_id)
        && let Ok(image) = app.images.get(&info.image_id).await
    {
        out["ImageManifestDescriptor"] = platform_descriptor(&image);
    }
    if truth(query.size.as_ref()) {
        add_size(&app, &app.images.list().await, &info, &mut out).await?;
    }
    Ok(Json(out).into_response())
}

#[derive(Deserialize)]
pub(crate) struct StartQuery {
    #[serde(default, deserialize_with = "unless_empty")]
    checkpoint: Option<String>,
}

pub(crate) async fn start(
    State(app): State<ApiState>,
    Path(id): Path<String>,
    QueryFields(query): QueryFields<StartQuery>,
    headers: HeaderMap,
) -> Handled {
    // Some clients send `{}` or `null`. Docker takes a longer body for settings.
    let length = headers.get(header::CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
    if length > Some(7) {
        let text = "starting container with non-empty request body was deprecated since API v1.22 and removed in v1.24";
        return Err(ApiError::invalid(text));
    }
    if let Some(checkpoint) = query.checkpoint {
        return Err(ApiError::unbuilt(format!("starting container {id} from the checkpoint {checkpoint}")));
    }
    app.containers.start(&id).await?;
    Ok(no_content())
}

#[derive(Deserialize)]
pub(crate) struct StopQuery {
    #[serde(default, deserialize_with = "unless_empty")]
    t: Option<i64>,
    #[serde(default, deserialize_with = "unless_empty")]
    signal: Option<String>,
}

pub(crate) async fn stop(
    State(app): State<ApiState>,
    Path(id): Path<String>,
    QueryFields(query): QueryFields<StopQuery>,
) -> Handled {
    app.containers.stop(&id, query.t, query.signal.as_deref()).await?;
    Ok(no_content())
}

pub(crate) async fn restart(
    State(app): State<ApiState>,
    Path(id): Path<String>,
    QueryFields(query): QueryFields<StopQuery>,
) -> Handled {
    app.containers.restart(&id, query.t, query.signal.as_deref()).await?;
    Ok(no_content())
}

pub(crate) async fn kill(
    State(app): State<ApiState>,
    Path(id): Path<String>,
    QueryFields(query): QueryFields<StopQuery>,
) -> Handled {
    app.containers.kill(&id, query.signal.as_deref()).await?;
    Ok(no_content())
}

#[derive(Deserialize)]
pub(crate) struct RemoveQuery {
    v: Option<String>,
    force: Option<String>,
    link: Option<String>,
}

pub(crate) async fn remove(
    State(app): State<ApiState>,
    Path(id): Path<String>,
    QueryFields(query): QueryFields<RemoveQuery>,
) -> Handled {
    if truth(query.link.as_ref()) {
        app.containers.remove_link(&id).await?;
        return Ok(no_content());
    }
    app.containers.remove(&id, truth(query.force.as_ref()), truth(query.v.as_ref())).await?;
    Ok(no_content())
}

/// Checkpoints are not supported, but an invalid ID is reported first, as in Docker.
pub(crate) async fn checkpoint(Path(id): Path<String>, body: JsonBody) -> Handled {
    let name: String = body.fields(&schema::CHECKPOINT)?.get("CheckpointID")?;
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
    if !name.starts_with(|c: char| c.is_ascii_alphanumeric()) || !name.chars().all(is_allowed) {
        let text = format!("Invalid checkpoint ID ({name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed");
        return Err(ApiError::invalid(text));
    }
    Err(ApiError::unbuilt(format!("a checkpoint of container {id}")))
}

#[derive(Deserialize)]
pub(crate) struct WaitQuery {
    condition: Option<String>,
}

pub(crate) async fn wait(
    State(app): State<ApiState>,
    Path(id): Path<String>,
    QueryFields(query): QueryFields<WaitQuery>,
) -> Handled {
    let condition = match query.condition.as_deref().unwrap_or_default() {
        "" | "not-running" => WaitCondition::NotRunning,
        "next-exit" => WaitCondition::NextExit,
        "removed" => WaitCondition::Removed,
        other => return Err(ApiError::invalid(format!("invalid condition: {other:?}"))),
    };
    let waited = app.containers.wait(&id, condition).await?;
    // Send the response headers immediately: clients start the container only after the wait has been registered.
    let stream = futures_util::stream::once(async move {
        let done = waited.await;
        let error = if done.error.is_empty() { serde_json::Value::Null } else { json!({"Message": for_client(&done.error)}) };
        let mut answer = json!({"StatusCode": done.code});
        if !error.is_null() {
            answer["Error"] = error;
        }
        Ok::<_, std::convert::Infallible>(Bytes::from(format!("{answer}\n")))
    });
    Ok(([(header::CONTENT_TYPE, "application/json")], Body::from_stream(stream)).into_response())
}

pub(crate) async fn resize(
    State(app): State<ApiState>,
    Path(id): Path<String>,
    QueryFields(query): QueryFields<ResizeQuery>,
) -> Handled {
    let (height, width) = query.size()?;
    app.containers.resize(&id, height, width).await?;
    Ok(StatusCode::OK.into_response())
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AttachQuery {
    detach_keys: Option<String>,
    logs: Option<String>,
    stream: Option<String>,
    stdin: Option<String>,
    stdout: Option<String>,
    stderr: Option<String>,
}

pub(crate) async fn attach(
    State(app): State<ApiState>,
    Path(id): Path<String>,
    QueryFields(query): QueryFields<AttachQuery>,
    request: Request,
) -> Response {
    match connect(app, &id, query, request).await {
        Ok(response) => response,
        // Clients expect a raw stream, and do not parse JSON.
        Err(failure) => {
            let mut response = (status(failure.0.code), format!("{}\r\n", for_client(&failure.0.message))).into_response();
            response.extensions_mut().insert(PlainText);
            response
        }
    }
}

async fn connect(app: ApiState, id: &str, query: AttachQuery, mut request: Request) -> Handled {
    let (info, session) = open_streams(&app, id, &query).await?;
    let hijack = Hijack::new(&mut request);
    let (response, opening) = hijack.with_input(request.into_body()).accept(session.is_raw);
    serve_streams(app, info, session, opening);
    Ok(response)
}

/// Attaches through a WebSocket. Clients before API 1.42 always get all streams.
pub(crate) async fn attach_websocket(
    State(app): State<ApiState>,
    Extension(version): Extension<ApiVersion>,
    Path(id): Path<String>,
    QueryFields(mut query): QueryFields<AttachQuery>,
    mut request: Request,
) -> Handled {
    if version < ApiVersion(1, 42) {
        let all = || Some("1".to_owned());
        (query.stdin, query.stdout, query.stderr) = (all(), all(), all());
    }
    // As in Docker, a missing container is reported first. A rejected handshake must not attach to it.
    app.containers.get(&id).await?;
    let (response, opening) = websocket::accept(&mut request)?;
    let (info, session) = open_streams(&app, &id, &query).await?;
    // WebSocket messages do not need Docker's framing.
    serve_streams(app, info, ProcessStreams { is_raw: true, ..session }, opening);
    Ok(response)
}

/// Attaches to the streams that a client has selected.
async fn open_streams(app: &ApiState, id: &str, query: &AttachQuery) -> Handled<(ContainerInfo, ProcessStreams)> {
    let detach_keys = DetachKeys::parse(query.detach_keys.as_deref().unwrap_or_default())?;
    let info = app.containers.get(id).await?;
    if info.paused {
        let text = format!("container {id} is paused, unpause the container before attach");
        return Err(ApiError::new(Code::Conflict, text));
    }
    let stream = truth(query.stream.as_ref());
    let stdout = truth(query.stdout.as_ref());
    let stderr = truth(query.stderr.as_ref());
    let stdin = stream && truth(query.stdin.as_ref()) && info.config.open_stdin;
    let stdio = match stream {
        true => Some(app.containers.attach(&info.id, AttachOptions { stdin, stdout, stderr }).await?),
        false => None,
    };
    let history = match truth(query.logs.as_ref()) {
        true => {
            // Later output arrives through the attached streams.
            let until = Some(clock::now().rfc3339());
            Some(app.containers.logs(&info.id, LogOptions { stdout, stderr, until, ..LogOptions::default() }).await?)
        }
        false => None,
    };
    let tty = info.config.tty;
    let keeps_input_open = !info.config.stdin_once;
    let detach_keys = tty.then_some(detach_keys);
    let session = ProcessStreams {
        stdio,
        history,
        is_raw: tty,
        has_input: stdin,
        has_stdout: stdout,
        has_stderr: stderr,
        keeps_input_open,
        detach_keys,
    };
    Ok((info, session))
}

/// Serves an attached client as soon as its connection is available.
fn serve_streams(app: ApiState, info: ContainerInfo, session: ProcessStreams, opening: Opening) {
    tokio::spawn(async move {
        if let Some(connection) = opening.await
            && carry(connection, session).await
        {
            // Fails if the container was removed.
            let _ = app.containers.detached(&info.id).await;
        }
    });
}

#[derive(Deserialize)]
pub(crate) struct LogsQuery {
    pub(crate) stdout: Option<String>,
    pub(crate) stderr: Option<String>,
    pub(crate) follow: Option<String>,
    pub(crate) timestamps: Option<String>,
    pub(crate) details: Option<String>,
    pub(crate) since: Option<String>,
    pub(crate) until: Option<String>,
    pub(crate) tail: Option<String>,
}

impl LogsQuery {
    /// Returns the options of the request. `tail` reads the number of lines, of which `None` means all.
    pub(crate) fn options(&self, tail: impl FnOnce(&str) -> Handled<Option<usize>>) -> Handled<LogOptions> {
        let stdout = truth(self.stdout.as_ref());
        let stderr = truth(self.stderr.as_ref());
        if !stdout && !stderr {
            return Err(ApiError::invalid("must specify at least one of 'stdout' or 'stderr'"));
        }
        let tail = match self.tail.as_deref().unwrap_or("all") {
            "" | "all" => None,
            text => tail(text)?,
        };
        let since = log_time(self.since.as_ref())?;
        let until = log_time(self.until.as_ref())?;
        Ok(LogOptions { stdout, stderr, follow: truth(self.follow.as_ref()), since, until, tail })
    }
}

/// Parses `since` or `until` into the form of [`LogOptions`].
pub(crate) fn log_time(text: Option<&String>) -> Handled<Option<String>> {
    Ok(time::bound(text)?.map(|t| t.rfc3339()))
}

pub(crate) async fn logs(
    State(app): State<ApiState>,
    Extension(version): Extension<ApiVersion>,
    Path(id): Path<String>,
    QueryFields(query): QueryFields<LogsQuery>,
) -> Handled {
    // Anything but a positive number means all lines, as in Docker.
    let options = query.options(|tail| Ok(tail.parse().ok()))?;
    let info = app.containers.get(&id).await?;
    let timestamps = truth(query.timestamps.as_ref());
    let details = truth(query.details.as_ref());
    let receiver = app.containers.logs(&info.id, options).await?;
    let tty = info.config.tty;
    // True while a line of standard output, or of standard error, continues in the next record.
    let mut continues = [false; 2];
    let stream = ReceiverStream::new(receiver).map(move |record| {
        let mut line = String::new();
        let is_start = !std::mem::replace(&mut continues[usize::from(record.stderr)], record.continues());
        if is_start && timestamps {
            line += &record.time;
            line.push(' ');
        }
        if is_start && details {
            line += &attributes(&record.attrs).join(",");
            line.push(' ');
        }
        line += &record.line;
        Ok::<_, std::convert::Infallible>(Bytes::from(frame(FrameSource::of(record.stderr), tty, line.as_bytes())))
    });
    Ok(([(header::CONTENT_TYPE, version.stream_type(tty))], Body::from_stream(stream)).into_response())
}

/// Returns the attributes of a log record in the form `key=value`.
pub(crate) fn attributes(attrs: &BTreeMap<String, String>) -> Vec<String> {
    attrs.iter().map(|(key, value)| format!("{}={}", escape(key), escape(value))).collect()
}

/// Encodes a log attribute as in a URL query, as Docker does.
fn escape(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string().replace("%20", "+")
}
