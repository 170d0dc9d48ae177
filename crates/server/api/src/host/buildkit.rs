//! BuildKit's protocol: raw connections (`POST /grpc`, `POST /session`), and builds of old clients (`POST /build?version=2`).

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Request};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::StreamExt;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_engine_api::{BuildMessage, BuildOrder, BuildOutput};
use tokio_stream::wrappers::ReceiverStream;

use crate::ApiState;
use crate::body::{json_lines, upload};
use crate::error::{ApiError, Handled, for_client};
use crate::own::drain::{SharedBody, drain_after};
use crate::server::hijack::Hijack;

/// Value of the parameter `remote` if the client has the files.
const CLIENT_SESSION: &str = "client-session";
/// Value of the parameter `remote` if the client sends an archive with another request.
const UPLOAD_REQUEST: &str = "upload-request";

/// Opens a connection on which the client calls the daemon.
pub(crate) async fn grpc(State(app): State<ApiState>, mut request: Request<Body>) -> Handled {
    let (response, opening) = Hijack::new(&mut request).accept_http2()?;
    tokio::spawn(async move {
        // Without a connection, the client has already gone.
        if let Some(connection) = opening.await {
            app.buildkit.serve(connection).await;
        }
    });
    Ok(response)
}

/// Opens a connection on which the daemon calls the client.
pub(crate) async fn session(State(app): State<ApiState>, mut request: Request<Body>) -> Handled {
    if let Some(protocol) = values(request.headers(), "Upgrade").into_iter().find(|protocol| protocol != "h2c") {
        return Err(ApiError::invalid(format!("protocol {protocol} not supported")));
    }
    let id = values(request.headers(), "X-Docker-Expose-Session-Uuid").pop().unwrap_or_default();
    let methods = values(request.headers(), "X-Docker-Expose-Session-Grpc-Method");
    let (response, opening) = Hijack::new(&mut request).accept_http2()?;
    tokio::spawn(async move {
        if let Some(connection) = opening.await {
            app.buildkit.session(id, methods, connection).await;
        }
    });
    Ok(response)
}

fn values(headers: &HeaderMap, name: &str) -> Vec<String> {
    headers.get_all(name).iter().filter_map(|v| v.to_str().ok()).map(str::to_owned).collect()
}

/// Options of a build with BuildKit's progress.
pub(crate) struct ProgressOptions {
    /// ID of the client's session, for secrets and credentials. Empty if there is none.
    pub(crate) session: String,
    /// Uses of the result.
    pub(crate) outputs: Vec<Exporter>,
    /// Returns only the ID of the image.
    pub(crate) quiet: bool,
}

/// A use of a build's result. The client handles the attributes of files itself.
#[derive(Deserialize)]
pub(crate) struct Exporter {
    #[serde(rename = "Type")]
    kind: String,
}

/// Returns the output of a build.
fn output(outputs: &[Exporter]) -> Handled<BuildOutput> {
    match outputs {
        [] => Ok(BuildOutput::Image),
        [only] => match only.kind.as_str() {
            "moby" | "image" => Ok(BuildOutput::Image),
            "local" => Ok(BuildOutput::Files),
            "tar" => Ok(BuildOutput::Archive),
            other => Err(ApiError::unbuilt(format!("the build output {other}"))),
        },
        _ => Err(ApiError::unbuilt("a build with several outputs")),
    }
}

/// Builds an image and returns the progress in BuildKit's format, as JSON lines.
pub(crate) async fn build(app: &ApiState, mut order: BuildOrder, options: ProgressOptions, body: Body) -> Handled {
    let output = output(&options.outputs)?;
    match order.remote.as_str() {
        CLIENT_SESSION => {
            order.remote.clear();
            order.files_in_session = !options.session.is_empty();
        }
        UPLOAD_REQUEST => {
            return Err(ApiError::unbuilt_with("a build context from standard input without buildx", "set DOCKER_BUILDKIT=0"));
        }
        _ => {}
    }
    let body = SharedBody::new(body);
    let building = app.buildkit.build(order, output, options.session, upload(Body::new(body.clone()))).await?;
    let messages = ReceiverStream::new(drain_after(building, body));
    Ok(json_lines(messages.filter_map(move |message| std::future::ready(line(message, options.quiet)))))
}

fn line(message: BuildMessage, quiet: bool) -> Option<Value> {
    match message {
        // Docker's client 20.10 does not read the progress of a quiet build, and hangs if it gets any.
        BuildMessage::Progress(_) if quiet => None,
        BuildMessage::Progress(data) => Some(json!({"id": "moby.buildkit.trace", "aux": STANDARD.encode(data)})),
        BuildMessage::Built(image) if image.is_empty() => None,
        BuildMessage::Built(image) if quiet => Some(json!({"stream": format!("{image}\n")})),
        BuildMessage::Built(image) => Some(json!({"id": "moby.image.id", "aux": {"ID": image}})),
        BuildMessage::Failed(text) => {
            let text = for_client(&text);
            Some(json!({"errorDetail": {"message": text}, "error": text}))
        }
    }
}
