//! `/skep/v1/recovery`: the backup of the stacks, and the steps of `skep recover`.

use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use skep_options::protect::Settings;
use skep_own_api::recovery::{MissingVolume, RecoveryBody, RecoveryReport, RecoveryView};
use skep_types::control::Code;
use skep_types::recovery::{Difference, RecoveredVolume, RecoveryPlan, RecoveryRequest, RecoveryStatus, RecoveryStep};

use super::request::typed;
use super::swarm_backups::{access, stored};
use super::volume_backups::{origin, parse_origin, until};
use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};

/// Returns the state of the backup of the stacks, which `skep recover` reads.
///
/// - Response: [`RecoveryReport`]
pub(crate) async fn status(State(app): State<ApiState>) -> Handled {
    let RecoveryStatus { target, state, is_current } = app.cluster.recovery_status().await?;
    let cluster = app.cluster.info().await.cluster;
    let report = RecoveryReport {
        is_protected: Settings::of(cluster.as_ref().map(|cluster| &cluster.spec.labels)).is_some(),
        target,
        time: state.stacks.map(|last| last.at.rfc3339()),
        is_current,
        error: state.failure.map(|(_, failure)| failure.text),
        is_rehearsal: state.rehearses.is_some(),
    };
    Ok(Json(report).into_response())
}

/// Carries out one step of `skep recover`. The step `plan` chooses the backups and writes nothing, `objects` brings back the
/// images and the objects that services need, `volume` restores a volume with those of its group, `stack` starts a deploy of
/// the missing services of a stack, and `replace` ends a rehearsal.
///
/// - Request: [`RecoveryBody`]
/// - Response: [`RecoveryView`] when the step is done. `stack` does not wait for its deploy
pub(crate) async fn step(State(app): State<ApiState>, Path(step): Path<String>, body: JsonBody) -> Handled {
    let RecoveryBody { source, stacks_key, stacks, volume_origins, replace, name } = typed(body)?;
    let step = match (step.as_str(), name.is_empty()) {
        ("plan", true) => RecoveryStep::Plan,
        ("objects", true) => RecoveryStep::Objects,
        ("volume", false) => RecoveryStep::Volume(name),
        ("stack", false) => RecoveryStep::Stack(name),
        ("replace", true) => RecoveryStep::Replace,
        ("plan" | "objects" | "volume" | "stack" | "replace", _) => {
            return Err(ApiError::invalid("recover: the steps volume and stack need Name, and the others have none"));
        }
        _ => return Err(ApiError::new(Code::NotFound, "page not found")),
    };
    let request = RecoveryRequest {
        volume_origins: volume_origins
            .into_iter()
            .map(|(volume, text)| Ok((volume, parse_origin(&text)?)))
            .collect::<Handled<_>>()?,
        access: access(&source),
        stacks_key: stacks_key.into(),
        origin: origin(&source)?,
        until: until(&source),
        target: source.target,
        stacks: stacks.into_iter().collect(),
        replaces: replace,
        step,
    };
    let plan =
        app.cluster.recover(&request).await.map_err(|e| ApiError::new(Code::Conflict, format!("recover: {}", e.plain())))?;
    Ok(Json(view(plan)).into_response())
}

fn view(plan: RecoveryPlan) -> RecoveryView {
    let volume = |(name, RecoveredVolume { hostname, directory, backup, .. })| MissingVolume {
        name,
        hostname,
        directory,
        backup: backup.as_ref().map(stored),
    };
    let stacks = plan.stacks.into_iter().map(|(name, missing)| (name, missing.into_iter().map(|one| one.spec.name).collect()));
    let stopped = plan.differences.iter().filter(|(_, difference)| matches!(difference, Difference::Stopped(_)));
    RecoveryView {
        stopped: stopped.map(|(name, _)| name.clone()).collect(),
        backup: stored(&plan.backup),
        stacks: stacks.collect(),
        volumes: plan.volumes.into_iter().map(volume).collect(),
        warnings: plan
            .differences
            .iter()
            .map(|(name, difference)| skep_explain::recovery::difference(name, difference))
            .collect(),
    }
}
