//! `GET /skep/v1/swarm/failures`: what the swarm would lose if one of its nodes failed. Nothing is written.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use serde_json::Value;
use skep_json::json;
use skep_types::control::{ControlRequest, NodeView};
use skep_types::forecast::ForecastRequest;
use skep_types::object::NodeState;
use skep_units::SharedSort;

use crate::error::Handled;
use crate::{ApiState, forecast, nodes, services};

/// Max nodes whose failure is simulated, managers first. The time of a simulation grows with the tasks of its node.
const MAX_NODES: usize = 100;

pub(crate) async fn failures(State(app): State<ApiState>) -> Handled {
    let all = nodes::fetch(&app, ControlRequest::ListNodes).await?;
    let mut ready: Vec<&NodeView> = all.iter().filter(|view| view.node.state == NodeState::Ready).collect();
    ready.shared_sort_by_key(|view| view.node.manager.is_none());
    let unchecked = ready.len().saturating_sub(MAX_NODES);
    ready.truncate(MAX_NODES);
    let requests = ready.iter().map(|view| ForecastRequest::LoseNode { node: view.node.id.to_string() }).collect();
    let effects = app.cluster.forecast(requests).await?;
    let found = services::fetch(&app, ControlRequest::ListServices).await?;
    let found: Vec<Value> = found.iter().map(|service| services::shown(service, &[], false)).collect();
    let templates = forecast::templates(&found);
    let mut forecasts = BTreeMap::new();
    for (view, effects) in ready.iter().zip(&effects) {
        let mut shown = forecast::shown(effects);
        forecast::add_volumes(&mut shown, &templates);
        forecasts.insert(view.node.id.to_string(), shown);
    }
    let nodes: Vec<Value> = all.iter().map(nodes::shown).collect();
    let losses = skep_explain::failures(&nodes, &found, &forecasts);
    let rows: Vec<Value> = losses.iter().map(skep_explain::NodeLoss::json).collect();
    Ok(Json(json!({"Nodes": rows, "Unchecked": unchecked})).into_response())
}
