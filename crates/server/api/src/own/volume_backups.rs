//! `/skep/v1/volumes/{name}/backup` and `/skep/v1/backups…`: backups of this host's volumes.

use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use skep_engine_api::{BackupInfo, BackupTarget, RestoreOrder, S3Access};
use skep_own_api::backups::{Backup, BackupBody, ObjectStore};
use skep_types::{OriginId, Secret, Time};

use super::request::typed;
use crate::ApiState;
use crate::body::{JsonBody, progress};
use crate::error::{ApiError, Handled};

pub(crate) fn target(body: &BackupBody) -> BackupTarget {
    let ObjectStore { endpoint, region, id, secret, token, ca_bundle } = body.s3.clone().unwrap_or_default();
    BackupTarget {
        location: body.target.clone(),
        key: Secret(body.key.clone()),
        former_keys: body.former_keys.iter().cloned().map(Secret).collect(),
        s3: S3Access { endpoint, region, id, secret: Secret(secret), token: Secret(token), ca_bundle },
        swarm: None,
    }
}

/// Backs up a volume of this host. Disconnecting cancels the backup.
///
/// - Request: [`BackupBody`]
/// - Response: progress as JSON lines, as for `POST /images/create`. The last line has the status `done`, with the sent bytes
///   and the size, or an error
pub(crate) async fn back_up(State(app): State<ApiState>, Path(name): Path<String>, body: JsonBody) -> Handled {
    let body: BackupBody = typed(body)?;
    Ok(progress(app.volume_data.back_up(&name, target(&body), &body.keep).await?))
}

/// Lists the backups in a target, which this host reads.
///
/// - Request: [`BackupBody`]
/// - Response: an array of [`Backup`], oldest first
pub(crate) async fn list(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let body: BackupBody = typed(body)?;
    let found = app.volume_data.backups(&body.volume, target(&body)).await?;
    Ok(Json(found.iter().map(shown).collect::<Vec<_>>()).into_response())
}

/// Reads all data of the backups in a target, and reports any damage.
///
/// - Request: [`BackupBody`]
/// - Response: an array of [`Backup`], oldest first
pub(crate) async fn check(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let body: BackupBody = typed(body)?;
    let found = app.volume_data.check_backups(&body.volume, target(&body)).await?;
    Ok(Json(found.iter().map(shown).collect::<Vec<_>>()).into_response())
}

pub(crate) fn shown(backup: &BackupInfo) -> Backup {
    Backup {
        volume: backup.volume.clone(),
        time: backup.time.rfc3339(),
        origin: backup.origin.to_string(),
        size: Some(backup.size),
        sent: backup.sent,
        history_until: backup.history_until.map(Time::rfc3339),
        host: Some(backup.host.clone()),
        files: Some(backup.files),
        group: Some(backup.group.clone()),
        damaged: Some(backup.is_damaged),
        damage: Some(backup.damage.clone()),
        lost_files: Some(backup.lost_files.clone()),
    }
}

pub(crate) fn until(body: &BackupBody) -> Option<Time> {
    body.until.map(Time::from_unix_seconds)
}

pub(crate) fn origin(body: &BackupBody) -> Handled<Option<OriginId>> {
    body.origin.as_deref().map(parse_origin).transpose()
}

pub(super) fn parse_origin(text: &str) -> Handled<OriginId> {
    text.parse().map_err(|_| ApiError::invalid(format!("invalid origin {text:?}: use one that skep volume backups lists")))
}

fn order(body: JsonBody) -> Handled<RestoreOrder> {
    let body: BackupBody = typed(body)?;
    Ok(RestoreOrder {
        target: target(&body),
        until: until(&body),
        origin: origin(&body)?,
        volume: body.volume,
        directory: body.directory,
        kept: body.kept,
        source: body.source,
    })
}

/// Deletes the backups that `Until` and `Origin` select, and data that no other backup needs.
///
/// - Request: [`BackupBody`]
/// - Response: an array of [`Backup`] with the remaining ones
pub(crate) async fn prune(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let left = app.volume_data.prune_backups(order(body)?).await?;
    Ok(Json(left.iter().map(shown).collect::<Vec<_>>()).into_response())
}

/// Restores a backup into a volume or directory of this host.
///
/// - Request: [`BackupBody`]
/// - Response: progress as JSON lines, as for `POST /images/create`
pub(crate) async fn restore(State(app): State<ApiState>, body: JsonBody) -> Handled {
    Ok(progress(app.volume_data.restore(order(body)?).await?))
}
