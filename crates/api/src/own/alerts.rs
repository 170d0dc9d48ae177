//! `/skep/v1/alerts`: the webhook for problems of the swarm. Its address may contain a secret, so responses only name the server.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use serde_json::{Value, json};
use skep_types::Secret;
use skep_types::alert::{AlertFormat, AlertRequest, Alerts, KnownProblem};
use skep_types::control::{ControlRequest, ControlResponse};

use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::schema::ALERTS;
use crate::swarm::cluster::unexpected;

fn shown(alerts: &Alerts) -> Value {
    let problem = |known: &KnownProblem| {
        let (kind, id) = known.subject.parts();
        json!({
            "Kind": kind, "ID": id, "Text": known.text, "Since": known.since.rfc3339(), "Reported": known.is_reported,
            "GoneSince": known.gone_at.map(skep_types::Time::rfc3339),
        })
    };
    json!({
        // The managers only return the server of the address.
        "Server": alerts.webhook.as_ref().map(|webhook| &webhook.url.0),
        "Format": alerts.webhook.as_ref().map(|webhook| webhook.format.as_str()),
        "Delay": alerts.webhook.as_ref().map(|webhook| u64::try_from(webhook.delay.as_nanos()).unwrap_or(u64::MAX)),
        "DeliveredAt": alerts.delivered_at.map(skep_types::Time::rfc3339),
        "Pending": alerts.message.as_ref().map(|message| json!({
            "Time": message.time.rfc3339(), "Attempts": message.attempts, "NextAttempt": message.next_attempt.rfc3339(), "Error": message.error,
        })),
        "Problems": alerts.problems.iter().map(problem).collect::<Vec<_>>(),
    })
}

async fn request(app: &ApiState, request: AlertRequest) -> Handled {
    match app.cluster.call(ControlRequest::Alerts(request)).await? {
        ControlResponse::Alerts(alerts) => Ok(Json(shown(&alerts)).into_response()),
        other => Err(unexpected(&other)),
    }
}

pub(crate) async fn get(State(app): State<ApiState>) -> Handled {
    request(&app, AlertRequest::Get).await
}

pub(crate) async fn configure(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let mut fields = body.fields(&ALERTS)?;
    let url = fields.option::<String>("Url")?.map(Secret);
    let format = match fields.get::<String>("Format")?.as_str() {
        "" => None,
        name => Some(format(name)?),
    };
    let delay = Some(fields.number("Delay")?).filter(|nanoseconds| *nanoseconds != 0).map(Duration::from_nanos);
    request(&app, AlertRequest::Configure { url, format, delay }).await
}

fn format(name: &str) -> Handled<AlertFormat> {
    let names = || AlertFormat::ALL.map(AlertFormat::as_str).join(", ");
    let invalid = || ApiError::invalid(format!("invalid format of alerts {name:?}: must be one of {}", names()));
    AlertFormat::ALL.into_iter().find(|format| format.as_str() == name).ok_or_else(invalid)
}

pub(crate) async fn test(State(app): State<ApiState>) -> Handled {
    request(&app, AlertRequest::Test).await
}
