//! `/skep/v1/volumes/{name}/move`: volumes that move to another node with their task.

use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use serde_json::{Value, json};
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::moving::{MoveRequest, MoveView, VolumeMove};

use crate::ApiState;
use crate::body::JsonBody;
use crate::error::Handled;
use crate::schema::VOLUME_MOVE;
use crate::swarm::cluster::unexpected;
use crate::swarm::nodes;

/// Describes a move.
pub(crate) fn shown(state: &VolumeMove) -> Value {
    json!({
        "Volumes": state.volumes, "From": state.from, "To": state.to, "Size": state.size, "Step": state.step.as_str(),
        "Since": state.since.rfc3339(), "Error": state.error, "ID": state.id, "IsRestore": state.restore.is_some(),
    })
}

async fn call(app: &ApiState, request: MoveRequest) -> Handled {
    match app.cluster.call(ControlRequest::MoveVolume(request)).await? {
        ControlResponse::VolumeMove(view) => {
            let MoveView { state, service, service_name, sent } = *view;
            let mut out = shown(&state);
            (out["ServiceID"], out["Service"], out["Sent"]) = (json!(service), json!(service_name), json!(sent));
            Ok(Json(out).into_response())
        }
        other => Err(unexpected(&other)),
    }
}

pub(crate) async fn get(State(app): State<ApiState>, Path(volume): Path<String>) -> Handled {
    call(&app, MoveRequest::Get { volume }).await
}

pub(crate) async fn begin(State(app): State<ApiState>, Path(volume): Path<String>, body: JsonBody) -> Handled {
    let mut fields = body.fields(&VOLUME_MOVE)?;
    let node = nodes::own(&app, fields.get("Node")?).await;
    let from: String = fields.get("From")?;
    let from = if from.is_empty() { from } else { nodes::own(&app, from).await };
    let (replace, repin) = (fields.get("Replace")?, fields.get("Repin")?);
    call(&app, MoveRequest::Begin { volume, node, from, replace, repin }).await
}

pub(crate) async fn cancel(State(app): State<ApiState>, Path(volume): Path<String>) -> Handled {
    call(&app, MoveRequest::Cancel { volume }).await
}
