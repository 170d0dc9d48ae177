//! `/skep/v1/swarm-backups/{name}/…`: backups of a volume that a node reads for the managers. The client needs no key for scheduled ones.

use std::time::Duration;

use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use skep_engine_api::{BackupTarget, S3Access};
use skep_own_api::backups::{Backup, BackupBody, BackupFile, BackupWork, VolumeUser};
use skep_types::Time;
use skep_types::backoff::Backoff;
use skep_types::backup::BackupAccess;
use skep_types::control::{Code, ControlError, ControlRequest, ControlResponse};
use skep_types::moving::OrderState;
use skep_types::restore::{BackupAnswer, BackupGoal, BackupRequest, RestoreSource};
use skep_types::stored_backup::{CopyOrder, ListedFile, Reading, StoredBackup};
use tokio::time::Instant;

use super::request::typed;
use super::volume_backups::{origin, shown, target, until};
use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::swarm::cluster::unexpected;
use crate::swarm::nodes;

/// First and longest interval between two queries. A list takes milliseconds, a check can take hours.
const POLL: Backoff = Backoff { first: Duration::from_millis(10), max: Duration::from_millis(100) };
/// Max paths of a restore. Each is compared with each restored file.
const MAX_PATHS: usize = 100;
/// Time for which the managers or the node may be unable to answer, for example during an election.
const PATIENCE: Duration = Duration::from_secs(30);

pub(super) fn access(body: &BackupBody) -> BackupAccess {
    let BackupTarget { key, former_keys, s3, .. } = target(body);
    let S3Access { endpoint, region, id, secret, token, ca_bundle } = s3;
    BackupAccess { key, former_keys, endpoint, region, id, secret, token, ca_bundle, swarm: None }
}

pub(super) fn stored(backup: &StoredBackup) -> Backup {
    Backup {
        volume: backup.volume.clone(),
        time: backup.time.rfc3339(),
        origin: backup.origin.to_string(),
        size: Some(backup.size),
        sent: backup.sent,
        ..Backup::default()
    }
}

fn file(ListedFile { name, is_directory, size, modified }: ListedFile) -> BackupFile {
    BackupFile { name, is_directory, size, modified: modified.rfc3339() }
}

fn source(body: &BackupBody) -> Handled<Option<RestoreSource>> {
    let kept = body.kept.clone();
    let location = body.target.clone();
    let access = Box::new(access(body));
    match (kept.is_empty(), location.is_empty()) {
        (true, true) => Ok(None),
        (true, false) => Ok(Some(RestoreSource::Target { location, access })),
        (false, true) => Ok(Some(RestoreSource::Kept(kept))),
        (false, false) => Err(ApiError::invalid("Kept and Target exclude each other")),
    }
}

/// Reads the backups that `choose` has returned.
pub(super) fn chosen(backups: &[Backup]) -> Handled<Vec<StoredBackup>> {
    let read = |backup: &Backup| {
        Some(StoredBackup {
            volume: Some(backup.volume.clone()).filter(|name| !name.is_empty())?,
            time: Time(skep_units::date::parse(&backup.time)?.try_into().ok()?),
            origin: backup.origin.parse().ok()?,
            size: backup.size?,
            ..StoredBackup::default()
        })
    };
    let all = backups.iter().map(read).collect::<Option<_>>();
    all.ok_or_else(|| ApiError::invalid("each of Backups needs Volume, Time, Origin and Size"))
}

/// Has a node work on the backups of a volume, on behalf of the managers. Scheduled backups need no key. `work` is `list`,
/// `check`, `prune`, `choose` (report the backups that a restore would use), `to-volume` (restore a volume that no container
/// uses), `to-directory`, `files` (list a directory), `paths` (restore single files), `restore` (replace the files of services),
/// `make` (a manual backup with the settings of the scheduled ones), `copy` (restore into new volumes of a preview) or `prove`.
///
/// - Request: [`BackupBody`]; `{}` for `make` and `prove`
/// - Response: [`BackupWork`] when the node has done the work. `restore` answers at once, and continues as a move
pub(crate) async fn handle(
    State(app): State<ApiState>,
    Path((volume, work)): Path<(String, String)>,
    body: JsonBody,
) -> Handled {
    let body: BackupBody = typed(body)?;
    let read = |reading| BackupGoal::Read(reading, None);
    let goal = match work.as_str() {
        "list" => read(Reading::List),
        "check" => read(Reading::Check),
        "prune" => read(Reading::Prune),
        "choose" => read(Reading::Choose),
        "to-volume" => read(Reading::ToVolume),
        "to-directory" => read(Reading::ToDirectory(body.directory.clone())),
        "files" => read(Reading::Files(body.paths.first().cloned().unwrap_or_default())),
        "paths" => read(Reading::Paths {
            paths: body.paths.clone(),
            directory: Some(body.directory.clone()).filter(|path| !path.is_empty()),
        }),
        "copy" => read(Reading::Copy(CopyOrder { names: body.copies.clone(), preview: body.preview.clone(), is_proof: false })),
        "make" => BackupGoal::Make(None),
        "prove" if body == BackupBody::default() => BackupGoal::Prove(None),
        "prove" => {
            return Err(ApiError::invalid(format!("prove {volume}: it takes the last scheduled backups: send no fields")));
        }
        "restore" => BackupGoal::Restore(chosen(&body.backups)?),
        _ => return Err(ApiError::new(Code::NotFound, "page not found")),
    };
    if [body.copies.is_empty(), body.preview.is_empty()] != [work != "copy"; 2] {
        return Err(ApiError::invalid("copy needs Copies and Preview, and no other work takes them"));
    }
    let most_paths =
        [("files", 1), ("paths", MAX_PATHS)].into_iter().find(|(name, _)| *name == work).map_or(0, |(_, most)| most);
    if body.paths.len() > most_paths {
        return Err(ApiError::invalid(format!("{work} takes at most {most_paths} paths: name fewer, such as their directory")));
    }
    let request = BackupRequest {
        volume,
        node: nodes::own(&app, body.node.clone()).await,
        source: source(&body)?,
        // The times of chosen backups are more exact than seconds.
        until: StoredBackup::time_of(&chosen(&body.backups)?).filter(|_time| work == "to-volume").or(until(&body)),
        origin: origin(&body)?,
        is_alone: body.alone,
        repin: body.repin,
        goal,
    };
    let BackupAnswer { id, node, host, users, report, proofs, .. } = complete(&app, request).await?;
    let out = BackupWork {
        id: id.to_string(),
        node_id: node.to_string(),
        hostname: host,
        services: users.into_iter().map(|(name, has_task)| VolumeUser { name, has_task }).collect(),
        backups: report.listed.iter().map(shown).chain(report.backups.iter().map(stored)).collect(),
        files: report.files.into_iter().map(file).collect(),
        proofs: proofs.iter().map(|(volume, proof)| (volume.clone(), skep_explain::data::proof(proof))).collect(),
        omitted: report.omitted,
    };
    Ok(Json(out).into_response())
}

async fn call(app: &ApiState, request: &BackupRequest) -> Handled<BackupAnswer> {
    match app.cluster.call(ControlRequest::Backups(Box::new(request.clone()))).await? {
        ControlResponse::Backups(answer) => Ok(*answer),
        other => Err(unexpected(&other)),
    }
}

/// Lets the node forget its work when the client has its result, or has disconnected.
struct Release(ApiState, BackupRequest);

impl Drop for Release {
    fn drop(&mut self) {
        let (app, request) = (self.0.clone(), self.1.clone());
        tokio::spawn(async move {
            if let Err(error) = call(&app, &request).await {
                tracing::debug!(error = error.plain(), "backups: the node forgets its order only after an hour");
            }
        });
    }
}

/// Repeats a request until the work of the node has ended.
async fn complete(app: &ApiState, mut request: BackupRequest) -> Handled<BackupAnswer> {
    let mut answer = call(app, &request).await?;
    let _release = match &mut request.goal {
        BackupGoal::Read(_, id) => {
            (*id, request.node) = (Some(answer.id), answer.node.to_string());
            Some(Release(app.clone(), BackupRequest { goal: BackupGoal::Release(answer.id), ..request.clone() }))
        }
        BackupGoal::Make(_) | BackupGoal::Prove(_) => None,
        BackupGoal::Release(_) | BackupGoal::Restore(_) => return Ok(answer),
    };
    let (mut interval, mut answered) = (POLL.first, Instant::now());
    loop {
        match answer.report.state {
            OrderState::Complete => return Ok(answer),
            OrderState::Failed(text) | OrderState::Impossible(text) => {
                return Err(ControlError::new(Code::Conflict, text).because(answer.report.reason).into());
            }
            OrderState::Working => tokio::time::sleep(interval).await,
        }
        if let BackupGoal::Make(mark) | BackupGoal::Prove(mark) = &mut request.goal {
            *mark = answer.mark;
        }
        interval = POLL.after(interval);
        match call(app, &request).await {
            Ok(next) => (answer, answered) = (next, Instant::now()),
            Err(error) if error.0.code == Code::Unavailable && answered.elapsed() < PATIENCE => {}
            Err(error) => return Err(error),
        }
    }
}
