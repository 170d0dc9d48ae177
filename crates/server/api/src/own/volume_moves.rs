//! `/skep/v1/volumes/{name}/move`: volumes that move to another node with their task.

use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use skep_own_api::volumes::{MoveBody, MoveStatus};
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::moving::{MoveRequest, MoveView, VolumeMove};

use super::request::typed;
use crate::ApiState;
use crate::body::JsonBody;
use crate::error::Handled;
use crate::swarm::cluster::unexpected;
use crate::swarm::nodes;

/// Describes a move.
pub(crate) fn shown(state: &VolumeMove) -> MoveStatus {
    MoveStatus {
        id: state.id.to_string(),
        is_restore: state.restore.is_some(),
        volumes: state.volumes.clone(),
        from: state.from.to_string(),
        to: state.to.to_string(),
        size: state.size,
        step: state.step.as_str().to_owned(),
        since: state.since.rfc3339(),
        error: state.error.clone(),
        ..MoveStatus::default()
    }
}

async fn call(app: &ApiState, request: MoveRequest) -> Handled {
    match app.cluster.call(ControlRequest::MoveVolume(request)).await? {
        ControlResponse::VolumeMove(view) => {
            let MoveView { state, service, service_name, sent, is_idle } = *view;
            let out = MoveStatus {
                service_id: service.to_string(),
                service: service_name,
                sent: Some(sent),
                is_idle,
                ..shown(&state)
            };
            Ok(Json(out).into_response())
        }
        other => Err(unexpected(&other)),
    }
}

/// Returns the latest move or restore of a volume.
///
/// - Response: [`MoveStatus`]
pub(crate) async fn get(State(app): State<ApiState>, Path(volume): Path<String>) -> Handled {
    call(&app, MoveRequest::Get { volume }).await
}

/// Starts to move a volume to another node, with its tasks.
///
/// - Request: [`MoveBody`]
/// - Response: [`MoveStatus`]
pub(crate) async fn begin(State(app): State<ApiState>, Path(volume): Path<String>, body: JsonBody) -> Handled {
    let MoveBody { node, from, replace, repin } = typed(body)?;
    let node = nodes::own(&app, node).await;
    let from = if from.is_empty() { from } else { nodes::own(&app, from).await };
    call(&app, MoveRequest::Begin { volume, node, from, replace, repin }).await
}

/// Cancels the move of a volume.
///
/// - Response: [`MoveStatus`]
pub(crate) async fn cancel(State(app): State<ApiState>, Path(volume): Path<String>) -> Handled {
    call(&app, MoveRequest::Cancel { volume }).await
}
