//! The state of autoscaling as JSON, and replays. Docker has no such field; its clients ignore it.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use serde_json::{Value, json};
use skep_options::SCALE;
use skep_own_api::scale::{ReplicaChange, Trial, Usage};
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::object::Service;
use skep_types::scale::{ScaleChange, ScaleNote, ScaleStatus, ScaleTrial, ScaleUsage};
use skep_types::spec::{ServiceMode, ServiceSpec};

use super::cluster::unexpected;
use crate::ApiState;
use crate::error::Handled;
use crate::query::QueryFields;

fn note(note: &ScaleNote) -> Value {
    match note {
        ScaleNote::Limited { wanted, cause } => json!({"Reason": "limited", "Replicas": wanted, "Cause": cause}),
        ScaleNote::NoReadings { since, metric, cause } => {
            json!({"Reason": "no-readings", "Since": since.rfc3339(), "Metric": metric, "Cause": cause})
        }
        ScaleNote::Updating => json!({"Reason": "updating"}),
        ScaleNote::Watching { wanted, cause } => json!({"Reason": "watching", "Replicas": wanted, "Cause": cause}),
    }
}

fn changes(changes: &[ScaleChange]) -> Vec<ReplicaChange> {
    let change = |ScaleChange { at, from, to, cause }| ReplicaChange { at: at.rfc3339(), from, to, cause };
    changes.iter().cloned().map(change).collect()
}

pub(crate) fn status(status: &ScaleStatus) -> Value {
    let changes = changes(&status.changes);
    // Like all durations of the API, in nanoseconds.
    let mut out = json!({"Hold": u64::try_from(status.hold.as_nanos()).unwrap_or(u64::MAX), "Changes": changes});
    if status.is_asleep {
        out["Asleep"] = json!(true);
    }
    if status.adjusted_at.is_some() {
        out["HoldExtended"] = json!(true);
    }
    if let Some(next) = &status.countdown {
        let at = next.since.after(status.hold).rfc3339();
        out["Reduction"] = json!({"Since": next.since.rfc3339(), "At": at, "Replicas": next.most, "Cause": next.cause});
    }
    if let Some(reason) = &status.note {
        out["Note"] = note(reason);
    }
    out
}

fn usage(usage: &ScaleUsage) -> Usage {
    Usage {
        min: usage.min,
        max: usage.max,
        task_seconds: usage.task_time.as_secs(),
        seconds_above_target: usage.above_target.as_secs(),
    }
}

fn trial(trial: &ScaleTrial) -> Trial {
    Trial {
        since: trial.since.rfc3339(),
        until: trial.until.rfc3339(),
        changes: changes(&trial.changes),
        number_of_changes: trial.number_of_changes,
        simulated: usage(&trial.simulated),
        real: usage(&trial.real),
    }
}

/// Replays the recorded load of a service with other settings of autoscaling.
///
/// - Query: each parameter is the end of a label that begins with `skep.scale.`, such as `cpu=60%25`
/// - Response: [`Trial`]
pub(crate) async fn replay(
    State(app): State<ApiState>,
    Path(target): Path<String>,
    QueryFields(settings): QueryFields<BTreeMap<String, String>>,
) -> Handled {
    let labels = settings.into_iter().map(|(name, value)| (format!("{SCALE}{name}"), value)).collect();
    match app.cluster.call(ControlRequest::TryScale { target, labels }).await? {
        ControlResponse::ScaleTrial(found) => Ok(Json(trial(&found)).into_response()),
        other => Err(unexpected(&other)),
    }
}

/// Returns the recorded load that autoscaling follows.
///
/// - Response: `{Start, Step, Replicas, Targets: [{Metric, Target, Averages}]}`. The arrays `Replicas` and `Averages`, the
///   average of the tasks, have a value every `Step` seconds from `Start`, in seconds since 1970
pub(crate) async fn history(State(app): State<ApiState>, Path(target): Path<String>) -> Handled {
    let found = match app.cluster.call(ControlRequest::GetScaleHistory { target }).await? {
        ControlResponse::ScaleHistory(found) => found,
        other => return Err(unexpected(&other)),
    };
    let targets: Vec<Value> =
        found.targets.iter().map(|of| json!({"Metric": of.metric, "Target": of.target, "Averages": of.averages})).collect();
    let (start, step) = (found.start.unix_seconds(), found.step.as_secs());
    Ok(Json(json!({"Start": start, "Step": step, "Replicas": found.replicas, "Targets": targets})).into_response())
}

/// Returns a warning if load determines the number of tasks instead of the submitted spec.
pub(crate) fn notice(requested: &ServiceSpec, service: &Service) -> Option<String> {
    let (ServiceMode::Replicated { replicas: requested }, ServiceMode::Replicated { replicas }) =
        (&requested.mode, &service.spec.mode)
    else {
        return None;
    };
    // A deploy applies the requested number later.
    service.scale.as_ref()?;
    let name = &service.spec.name;
    // The default number of a new service is 1, whatever its minimum.
    let is_default = *requested == 1 && service.previous_spec.is_none();
    (requested != replicas && !is_default).then(|| {
        format!(
            "{name} has {replicas} replicas, not {requested}: its load determines the number (skep.scale.max). To prepare for more \
             load, raise the minimum: skep service update --scale MIN..MAX {name}"
        )
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use skep_types::scale::Countdown;
    use skep_types::{ServiceId, Time};

    use super::*;

    #[test]
    fn state_contains_the_next_reduction() {
        let mut state = ScaleStatus::new(Duration::from_secs(60));
        state.countdown = Some(Countdown { since: Time(1_000_000_000), most: 3, cause: "cpu 35 % of 70 %".into() });
        state.record(ScaleChange { at: Time(1_000_000_000), from: 2, to: 6, cause: "cpu 200 % of 70 %".into() });
        let shown = status(&state);
        let (since, at) = ("1970-01-01T00:00:01.000000000Z", "1970-01-01T00:01:01.000000000Z");
        assert_eq!(shown["Reduction"], json!({"Since": since, "At": at, "Replicas": 3, "Cause": "cpu 35 % of 70 %"}));
        assert_eq!(shown["Changes"], json!([{"At": since, "From": 2, "To": 6, "Cause": "cpu 200 % of 70 %"}]));
        assert_eq!(shown["Hold"], 60_000_000_000_u64);
    }

    #[test]
    fn ignored_number_causes_a_warning() {
        let spec =
            |replicas| ServiceSpec { name: "web".into(), mode: ServiceMode::Replicated { replicas }, ..ServiceSpec::default() };
        let mut service = Service::new(ServiceId(1), spec(7), Time(1));
        assert_eq!(notice(&spec(2), &service), None, "no load determines the number");
        service.scale = Some(Box::default());
        assert_eq!(notice(&spec(7), &service), None);
        let text = notice(&spec(2), &service).unwrap_or_default();
        assert!(text.starts_with("web has 7 replicas, not 2: its load determines the number"), "{text}");
    }
}
