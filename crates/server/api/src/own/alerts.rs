//! `/skep/v1/alerts`: the webhook for problems of the swarm. Its address may contain a secret, so responses only name the server.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use skep_own_api::alerts::{AlertSettings, AlertStatus, PendingAlert, Problem};
use skep_types::Secret;
use skep_types::alert::{AlertFormat, AlertRequest, Alerts, KnownProblem};
use skep_types::control::{ControlRequest, ControlResponse};

use super::request::typed;
use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::fields::unsigned;
use crate::swarm::cluster::unexpected;

fn shown(alerts: &Alerts) -> AlertStatus {
    let problem = |known: &KnownProblem| {
        let (kind, id) = known.subject.parts();
        Problem {
            kind: kind.to_owned(),
            id,
            text: known.text.clone(),
            since: known.since.rfc3339(),
            reported: known.is_reported,
            gone_since: known.gone_at.map(skep_types::Time::rfc3339),
        }
    };
    let webhook = alerts.webhook.as_ref();
    AlertStatus {
        // The managers only return the server of the address.
        server: webhook.map(|webhook| webhook.url.0.clone()),
        format: webhook.map(|webhook| webhook.format.as_str().to_owned()),
        delay: webhook.map(|webhook| crate::time::nanos(webhook.delay)),
        delivered_at: alerts.delivered_at.map(skep_types::Time::rfc3339),
        pending: alerts.message.as_ref().map(|message| PendingAlert {
            time: message.time.rfc3339(),
            attempts: message.attempts,
            next_attempt: message.next_attempt.rfc3339(),
            error: message.error.clone(),
        }),
        problems: alerts.problems.iter().map(problem).collect(),
    }
}

async fn request(app: &ApiState, request: AlertRequest) -> Handled {
    match app.cluster.call(ControlRequest::Alerts(request)).await? {
        ControlResponse::Alerts(alerts) => Ok(Json(shown(&alerts)).into_response()),
        other => Err(unexpected(&other)),
    }
}

/// Returns the settings of alerts and the current problems.
///
/// - Response: [`AlertStatus`]
pub(crate) async fn get(State(app): State<ApiState>) -> Handled {
    request(&app, AlertRequest::Get).await
}

/// Changes the settings of alerts.
///
/// - Request: [`AlertSettings`]
/// - Response: [`AlertStatus`]
pub(crate) async fn configure(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let body: AlertSettings = typed(body)?;
    let url = body.url.map(Secret);
    let format = match body.format.as_deref().unwrap_or_default() {
        "" => None,
        name => Some(format(name)?),
    };
    let delay =
        Some(unsigned(body.delay.unwrap_or(0), || "Delay")?).filter(|nanoseconds| *nanoseconds != 0).map(Duration::from_nanos);
    request(&app, AlertRequest::Configure { url, format, delay }).await
}

fn format(name: &str) -> Handled<AlertFormat> {
    let names = || AlertFormat::ALL.map(AlertFormat::as_str).join(", ");
    let invalid = || ApiError::invalid(format!("invalid format of alerts {name:?}: must be one of {}", names()));
    AlertFormat::ALL.into_iter().find(|format| format.as_str() == name).ok_or_else(invalid)
}

/// Sends a test message to the webhook.
///
/// - Response: [`AlertStatus`], after the message was delivered
pub(crate) async fn test(State(app): State<ApiState>) -> Handled {
    request(&app, AlertRequest::Test).await
}
