//! `/skep/v1/volumes/{name}/backup` and `/skep/v1/backups…`: backups of this host's volumes.

use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use serde_json::{Value, json};
use skep_engine_api::{BackupInfo, BackupTarget, RestoreOrder, S3Access};
use skep_types::{OriginId, Secret, Time};

use crate::ApiState;
use crate::body::{JsonBody, progress};
use crate::error::{ApiError, Handled};
use crate::fields::JsonFields;
use crate::schema::BACKUP;

pub(crate) fn target(fields: &mut JsonFields) -> Handled<BackupTarget> {
    let mut s3 = fields.object("S3")?;
    let s3 = S3Access {
        endpoint: s3.get("Endpoint")?,
        region: s3.get("Region")?,
        id: s3.get("ID")?,
        secret: s3.get::<Secret>("Secret")?,
        token: s3.get::<Secret>("Token")?,
        ca_bundle: s3.get("CABundle")?,
    };
    Ok(BackupTarget { location: fields.get("Target")?, key: fields.get("Key")?, former_keys: fields.get("FormerKeys")?, s3 })
}

pub(crate) async fn back_up(State(app): State<ApiState>, Path(name): Path<String>, body: JsonBody) -> Handled {
    let mut fields = body.fields(&BACKUP)?;
    let keep: String = fields.get("Keep")?;
    Ok(progress(app.volumes.back_up(&name, target(&mut fields)?, &keep).await?))
}

pub(crate) async fn list(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let mut fields = body.fields(&BACKUP)?;
    let volume: String = fields.get("Volume")?;
    let found = app.volumes.backups(&volume, target(&mut fields)?).await?;
    Ok(Json(found.iter().map(shown).collect::<Vec<_>>()).into_response())
}

pub(crate) async fn check(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let mut fields = body.fields(&BACKUP)?;
    let volume: String = fields.get("Volume")?;
    let found = app.volumes.check_backups(&volume, target(&mut fields)?).await?;
    Ok(Json(found.iter().map(shown).collect::<Vec<_>>()).into_response())
}

pub(crate) fn shown(backup: &BackupInfo) -> Value {
    json!({
        "Volume": backup.volume, "Time": backup.time.rfc3339(), "Host": backup.host, "Files": backup.files, "Size": backup.size,
        "Sent": backup.sent, "Damaged": backup.is_damaged, "Origin": backup.origin, "Group": backup.group, "Damage": backup.damage,
        "LostFiles": backup.lost_files,
    })
}

pub(crate) fn until(fields: &mut JsonFields) -> Handled<Option<Time>> {
    Ok(fields.option::<u64>("Until")?.map(Time::from_unix_seconds))
}

pub(crate) fn origin(fields: &mut JsonFields) -> Handled<Option<OriginId>> {
    let wrong = |text: &str| ApiError::invalid(format!("invalid origin {text:?}: use one that skep volume backups lists"));
    fields.option::<String>("Origin")?.map(|text| text.parse().map_err(|_| wrong(&text))).transpose()
}

pub(crate) async fn restore(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let mut fields = body.fields(&BACKUP)?;
    let (until, origin) = (until(&mut fields)?, origin(&mut fields)?);
    let (volume, directory, kept) = (fields.get("Volume")?, fields.get("Directory")?, fields.get("Kept")?);
    let order = RestoreOrder { volume, directory, until, origin, kept, target: target(&mut fields)? };
    Ok(progress(app.volumes.restore(order).await?))
}
