//! `POST /skep/v1/forecast`: what a change would do to the tasks, as the managers' planner computes it. Nothing is written.
//!
//! | Body | Change |
//! |---|---|
//! | `{"Node": "ID", "Availability": "drain"}` | availability of a node: `active`, `pause` or `drain`; with `"Returns": true`, tasks with volumes wait for the node |
//! | `{"Node": "ID", "Remove": true}` | removal of a node |
//! | `{"Service": "ID", "Spec": {…}}` | the spec of a service, as for `/services/ID/update` |
//! | `{"Service": "ID", "Replicas": 9}` | scale of a replicated service |
//! | `{"Service": "ID", "Remove": true}` | removal of a service |
//! | `{"Node": "ID", "Lose": true}` | failure of a node |
//! | `{"Changes": [{"Spec": {…}}, {"Service": "ID", "Spec": {…}}, {"Service": "ID", "Remove": true}]}` | several services at once. The tasks of new services have `Name` instead of `Service` |
//!
//! If tasks leave a node, `Volumes` lists the volumes of each task whose files stay there. A task that waits for its volumes has
//! `MoveTo` if they can move to another node.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use serde_json::{Value, json};
use skep_types::ServiceId;
use skep_types::control::ControlRequest;
use skep_types::forecast::{ForecastOutcome, ForecastRequest, ServiceChange, TaskForecast};
use skep_types::spec::Availability;

use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::schema::Schema;
use crate::swarm::services;

static FORECAST: Schema =
    Schema { supported: "Availability Changes Lose Node Remove Replicas Returns Service Spec", objects: &[], unsupported: "" };
static CHANGE: Schema = Schema { supported: "Remove Service Spec", objects: &[], unsupported: "" };

pub(crate) async fn forecast(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let request = read(&app, body).await?;
    let leaves_node = matches!(
        request,
        ForecastRequest::SetAvailability { .. } | ForecastRequest::RemoveNode { .. } | ForecastRequest::LoseNode { .. }
    );
    let created = created(&request);
    let mut effects = app.cluster.forecast(vec![request]).await?;
    let mut out = shown(&effects.pop().unwrap_or_default());
    if leaves_node {
        let services = services::fetch(&app, ControlRequest::ListServices).await?;
        let services: Vec<Value> = services.iter().map(|service| services::shown(service, &[], false)).collect();
        add_volumes(&mut out, &templates(&services));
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
fn name_created(forecast: &mut Value, created: &BTreeMap<String, String>) {
    for row in forecast.as_object_mut().into_iter().flatten().flat_map(|(_, rows)| rows.as_array_mut()).flatten() {
        if let Some(name) = row["Service"].as_str().and_then(|id| created.get(id)) {
            row["Name"] = json!(name);
            row["Service"] = Value::Null;
        }
    }
}

/// Returns the task templates of services by ID.
pub(crate) fn templates(services: &[Value]) -> BTreeMap<String, Value> {
    let one =
        |service: &Value| (service["ID"].as_str().unwrap_or_default().to_owned(), service["Spec"]["TaskTemplate"].clone());
    services.iter().map(one).collect()
}

/// For each task that moves to another node, lists the volumes whose files stay on the old one. `templates` contains the task
/// templates of the services by ID.
pub(crate) fn add_volumes(forecast: &mut Value, templates: &BTreeMap<String, Value>) {
    for row in forecast["Moves"].as_array_mut().into_iter().flatten().filter(|row| row["From"] != row["To"]) {
        let template = row["Service"].as_str().and_then(|id| templates.get(id));
        let volumes = template.map(skep_explain::local_volumes).unwrap_or_default();
        if !volumes.is_empty() {
            row["Volumes"] = json!(volumes);
        }
    }
}

async fn read(app: &ApiState, body: JsonBody) -> Handled<ForecastRequest> {
    let mut fields = body.fields(&FORECAST)?;
    if let Some(changes) = fields.option::<Vec<Value>>("Changes")? {
        return changes_of_services(app, changes).await;
    }
    let lose: bool = fields.get("Lose")?;
    let (node, service): (String, String) = (fields.get("Node")?, fields.get("Service")?);
    let availability = match fields.get::<String>("Availability")?.as_str() {
        "" => None,
        text => {
            let invalid = || ApiError::invalid(format!("invalid Availability {text:?}: must be active, pause or drain"));
            Some(Availability::named(text).ok_or_else(invalid)?)
        }
    };
    let (remove, returns): (bool, bool) = (fields.get("Remove")?, fields.get("Returns")?);
    let (spec, replicas): (Option<Value>, Option<u64>) = (fields.option("Spec")?, fields.option("Replicas")?);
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
async fn changes_of_services(app: &ApiState, changes: Vec<Value>) -> Handled<ForecastRequest> {
    let mut read = Vec::new();
    // IDs of services are random, so small numbers are free.
    for (number, change) in (1..).zip(changes) {
        let mut fields = JsonBody::from(change).fields(&CHANGE)?;
        let (service, remove): (String, bool) = (fields.get("Service")?, fields.get("Remove")?);
        let spec = match fields.option::<Value>("Spec")? {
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
pub(crate) fn shown(effects: &[TaskForecast]) -> Value {
    let mut out = json!({"Moves": [], "Starts": [], "Stops": [], "Waits": []});
    for effect in effects {
        let mut row = json!({"Service": effect.service, "Slot": effect.slot});
        let kind = match (&effect.from, &effect.outcome) {
            (Some(from), ForecastOutcome::Runs(to)) => {
                row["From"] = json!(from);
                row["To"] = json!(to);
                "Moves"
            }
            (None, ForecastOutcome::Runs(to)) => {
                row["To"] = json!(to);
                "Starts"
            }
            (from, ForecastOutcome::Stops) => {
                row["From"] = json!(from);
                "Stops"
            }
            (_, ForecastOutcome::Waits(reason)) => {
                row["Reason"] = json!(reason);
                if let Some(node) = effect.move_to {
                    (row["From"], row["MoveTo"]) = (json!(effect.from), json!(node));
                }
                "Waits"
            }
        };
        if let Some(rows) = out[kind].as_array_mut() {
            rows.push(row);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use skep_types::NodeId;

    use super::*;

    #[test]
    fn tasks_that_leave_their_volumes_are_marked() {
        let mut out = json!({"Moves": [
            {"Service": "db", "From": "a", "To": "b"}, {"Service": "db", "From": "a", "To": "a"}, {"Service": "web", "From": "a", "To": "b"},
        ]});
        let template = json!({"ContainerSpec": {"Mounts": [{"Type": "volume", "Source": "pg", "Target": "/data"}]}});
        add_volumes(&mut out, &[("db".to_owned(), template), ("web".to_owned(), json!({}))].into());
        let volumes = [0, 1, 2].map(|row| out["Moves"][row]["Volumes"].clone());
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
        };
        let out = shown(&[
            effect(1, Some(1), ForecastOutcome::Runs(NodeId(2))),
            effect(2, None, ForecastOutcome::Runs(NodeId(2))),
            effect(3, Some(1), ForecastOutcome::Stops),
            effect(4, Some(1), ForecastOutcome::Waits("w1: drained".to_owned())),
        ]);
        let slots = ["Moves", "Starts", "Stops", "Waits"].map(|kind| out[kind][0]["Slot"].as_u64());
        assert_eq!(slots, [Some(1), Some(2), Some(3), Some(4)]);
        assert_eq!((&out["Moves"][0]["To"], &out["Waits"][0]["Reason"]), (&json!(NodeId(2)), &json!("w1: drained")));
    }
}
