//! `POST /skep/v1/forecast`: what a change would do to the tasks, as the managers' planner computes it. Nothing is written.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use skep_own_api::forecast::{ChangeBody, Forecast, ForecastBody, StoppedTask, TaskEffect};
use skep_types::ServiceId;
use skep_types::control::ControlRequest;
use skep_types::forecast::{ForecastOutcome, ForecastRequest, ServiceChange, TaskForecast};
use skep_types::object::Service;
use skep_types::spec::Availability;
use skep_types::volume::on_node;

use super::request::typed;
use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::swarm::services;

/// Reports what a change would do to the tasks. It writes nothing. Nodes and services in the response are IDs.
///
/// - Request: [`ForecastBody`]
/// - Response: [`Forecast`]
pub(crate) async fn forecast(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let request = read(&app, body).await?;
    let leaves_node = matches!(
        request,
        ForecastRequest::SetAvailability { .. } | ForecastRequest::RemoveNode { .. } | ForecastRequest::LoseNode { .. }
    );
    let is_drain = matches!(request, ForecastRequest::SetAvailability { availability: Availability::Drain, .. });
    let created = created(&request);
    let mut effects = app.cluster.forecast(vec![request]).await?;
    let mut out = shown(&effects.pop().unwrap_or_default());
    if is_drain {
        out.standbys.get_or_insert_default();
    }
    if leaves_node {
        let services = services::fetch(&app, ControlRequest::ListServices).await?;
        add_volumes(&mut out, &volumes_by_service(&services));
    }
    name_created(&mut out, &created);
    Ok(Json(out).into_response())
}

/// Returns the names of the services that a change creates, by their IDs in the forecast.
fn created(request: &ForecastRequest) -> BTreeMap<String, String> {
    let ForecastRequest::ChangeServices(changes) = request else { return BTreeMap::new() };
    let one = |change: &ServiceChange| match change {
        ServiceChange::Create { id, spec } => Some((id.to_string(), spec.name.clone())),
        ServiceChange::Update { .. } | ServiceChange::Remove { .. } => None,
    };
    changes.iter().filter_map(one).collect()
}

/// Replaces the IDs of services that do not exist yet by their names.
fn name_created(forecast: &mut Forecast, created: &BTreeMap<String, String>) {
    for row in [&mut forecast.moves, &mut forecast.starts, &mut forecast.waits].into_iter().flatten() {
        if let Some(name) = created.get(row.service_id()) {
            row.name = Some(name.clone());
            row.service = None;
        }
    }
}

/// Returns the volumes whose files are on one node, by the ID of their service.
pub(crate) fn volumes_by_service(services: &[Arc<Service>]) -> BTreeMap<String, Vec<String>> {
    let of = |service: &Arc<Service>| {
        let mut seen = BTreeSet::new();
        let names = on_node(&service.spec.task.container).filter(|name| seen.insert(*name));
        (service.id.to_string(), names.map(str::to_owned).collect())
    };
    services.iter().map(of).collect()
}

/// For each task that moves to another node, lists the volumes whose files stay on the old one.
pub(crate) fn add_volumes(forecast: &mut Forecast, by_service: &BTreeMap<String, Vec<String>>) {
    for row in forecast.moves.iter_mut().filter(|row| row.from != row.to && !row.fails_over) {
        row.volumes = by_service.get(row.service_id()).cloned().unwrap_or_default();
    }
}

async fn read(app: &ApiState, body: JsonBody) -> Handled<ForecastRequest> {
    let ForecastBody { node, availability, returns, lose, service, spec, replicas, remove, changes } = typed(body)?;
    if let Some(changes) = changes {
        return changes_of_services(app, changes).await;
    }
    let availability = match availability.as_str() {
        "" => None,
        text => {
            let invalid = || ApiError::invalid(format!("invalid Availability {text:?}: must be active, pause or drain"));
            Some(Availability::named(text).ok_or_else(invalid)?)
        }
    };
    let is_node = !node.is_empty() && service.is_empty();
    let is_service = node.is_empty() && !service.is_empty();
    if lose {
        let is_alone = is_node && availability.is_none() && !remove && spec.is_none() && replicas.is_none();
        return if is_alone { Ok(ForecastRequest::LoseNode { node }) } else { Err(unclear()) };
    }
    match (availability, remove, spec, replicas) {
        (Some(availability), false, None, None) if is_node => {
            Ok(ForecastRequest::SetAvailability { node, availability, returns })
        }
        (None, true, None, None) if is_node => Ok(ForecastRequest::RemoveNode { node }),
        (None, true, None, None) if is_service => Ok(ForecastRequest::RemoveService { service }),
        (None, false, None, Some(replicas)) if is_service => Ok(ForecastRequest::ScaleService { service, replicas }),
        (None, false, Some(spec), None) if is_service => {
            let spec = Box::new(services::read_update(app, &service, spec.into()).await?);
            Ok(ForecastRequest::UpdateService { service, spec })
        }
        _ => Err(unclear()),
    }
}

fn unclear() -> ApiError {
    ApiError::invalid(
        "a forecast needs one change: Node with Availability, Remove or Lose, Service with Spec, Replicas or Remove, or Changes",
    )
}

/// Reads the changes of several services.
async fn changes_of_services(app: &ApiState, changes: Vec<ChangeBody>) -> Handled<ForecastRequest> {
    let mut read = Vec::new();
    // IDs of services are random, so small numbers are free.
    for (number, ChangeBody { service, spec, remove }) in (1..).zip(changes) {
        let spec = match spec {
            Some(spec) if service.is_empty() => Some(Box::new(services::read(app, spec.into()).await?)),
            Some(spec) => Some(Box::new(services::read_update(app, &service, spec.into()).await?)),
            None => None,
        };
        read.push(match spec {
            Some(spec) if service.is_empty() && !remove => ServiceChange::Create { id: ServiceId(number), spec },
            Some(spec) if !remove => ServiceChange::Update { service, spec },
            None if remove && !service.is_empty() => ServiceChange::Remove { service },
            _ => return Err(ApiError::invalid("each of Changes needs Spec, Service and Spec, or Service and Remove")),
        });
    }
    Ok(ForecastRequest::ChangeServices(read))
}

/// Groups the effects by their kind.
pub(crate) fn shown(effects: &[TaskForecast]) -> Forecast {
    let mut out = Forecast::default();
    for effect in effects {
        let from = effect.from.map(|node| node.to_string());
        let row = TaskEffect { service: Some(effect.service.to_string()), slot: effect.slot, ..TaskEffect::default() };
        match &effect.outcome {
            ForecastOutcome::Runs(to) => {
                let rows = if from.is_some() { &mut out.moves } else { &mut out.starts };
                rows.push(TaskEffect { from, to: Some(to.to_string()), fails_over: effect.fails_over, ..row });
            }
            ForecastOutcome::Stops => {
                out.stops.push(StoppedTask { service: effect.service.to_string(), slot: effect.slot, from })
            }
            ForecastOutcome::Idle(volumes) => out.idle.push(TaskEffect {
                from,
                volumes: volumes.clone(),
                move_to: effect.move_to.map(|node| node.to_string()),
                needs_files: effect.needs_files,
                fails_over: effect.fails_over,
                ..row
            }),
            ForecastOutcome::Standby { node, volumes, obstacle } => out.standbys.get_or_insert_default().push(TaskEffect {
                from,
                to: node.map(|node| node.to_string()),
                volumes: volumes.clone(),
                reason: obstacle.clone(),
                fails_over: effect.fails_over,
                ..row
            }),
            ForecastOutcome::Waits(reason) => {
                let move_to = effect.move_to.map(|node| node.to_string());
                out.waits.push(TaskEffect {
                    reason: Some(reason.clone()),
                    from: effect.move_to.and(from),
                    move_to,
                    follows: effect.follows,
                    needs_files: effect.needs_files,
                    ..row
                });
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use skep_types::NodeId;

    use super::*;

    #[test]
    fn tasks_that_leave_their_volumes_are_marked() {
        let out = json!({"Moves": [
            {"Service": "db", "From": "a", "To": "b"}, {"Service": "db", "From": "a", "To": "a"}, {"Service": "web", "From": "a", "To": "b"},
        ]});
        let mut out: Forecast = serde_json::from_value(out).unwrap();
        add_volumes(&mut out, &[("db".to_owned(), vec!["pg".to_owned()]), ("web".to_owned(), Vec::new())].into());
        let volumes = [0, 1, 2].map(|row| json!(out)["Moves"][row]["Volumes"].clone());
        assert_eq!(volumes, [json!(["pg"]), Value::Null, Value::Null]);
    }

    #[test]
    fn effects_are_grouped_by_kind() {
        let effect = |slot, from: Option<u128>, outcome| TaskForecast {
            service: ServiceId(1),
            slot,
            from: from.map(NodeId),
            outcome,
            move_to: None,
            follows: false,
            needs_files: false,
            fails_over: false,
        };
        let out = shown(&[
            effect(1, Some(1), ForecastOutcome::Runs(NodeId(2))),
            effect(2, None, ForecastOutcome::Runs(NodeId(2))),
            effect(3, Some(1), ForecastOutcome::Stops),
            effect(4, Some(1), ForecastOutcome::Waits("w1: drained".to_owned())),
        ]);
        let out = json!(out);
        let slots = ["Moves", "Starts", "Stops", "Waits"].map(|kind| out[kind][0]["Slot"].as_u64());
        assert_eq!(slots, [Some(1), Some(2), Some(3), Some(4)]);
        assert_eq!((&out["Moves"][0]["To"], &out["Waits"][0]["Reason"]), (&json!(NodeId(2)), &json!("w1: drained")));
    }
}
