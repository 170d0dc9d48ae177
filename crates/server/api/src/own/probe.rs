//! `POST /skep/v1/containers/{id}/probe`: the ports on which a container listens, and their answers.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::Method;
use axum::response::IntoResponse;
use serde::Deserialize;
use serde_json::json;
use skep_types::answers::{PortAnswers, ProbeRequest};
use tokio::io::DuplexStream;

use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::swarm::remote::RemoteApi;

/// Sends an HTTP request to the ports on which a container of this host listens.
///
/// - Request: [`ProbeRequest`]
/// - Response: [`PortAnswers`], by TCP port. Ports that got no request have `"Missing"`
pub(crate) async fn answer(State(app): State<ApiState>, Path(id): Path<String>, body: JsonBody) -> Handled {
    let request =
        ProbeRequest::deserialize(body.value()).map_err(|e| ApiError::invalid(format!("probe container {id}: {e}")))?;
    Ok(Json(app.containers.probe(&id, &request).await?).into_response())
}

/// Probes the container of a task on any node. The connection serves the API of that container.
///
/// # Errors
/// Returns the reason.
pub async fn probe_task(connection: DuplexStream, request: &ProbeRequest) -> Result<PortAnswers, String> {
    let plain = |error: ApiError| error.plain().to_owned();
    let mut api = RemoteApi::new(connection).await.map_err(plain)?;
    let answers = api.call(Method::POST, "/skep/v1/containers/task/probe", &json!(request)).await.map_err(plain)?;
    serde_json::from_value(answers).map_err(|e| e.to_string())
}
