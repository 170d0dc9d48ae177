//! `/skep/v1/stacks` and `/skep/v1/stacks/{name}/history`: the versions of stacks.

mod migrations;

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::json;
use skep_own_api::history::{ChangedService, HistoryEntry, ListedStack};
use skep_types::ServiceId;
use skep_types::control::{Code, ControlRequest};
use skep_types::deploy::DeployRequest;
use skep_types::file::StoredFile;
use skep_types::history::{ChangeKind, STACK_LABEL};
use skep_types::reason::Reason;
use skep_types::stack::{Stack, StackVersion, VersionChange};

use super::deploys;
use crate::ApiState;
use crate::error::{ApiError, Handled};
use crate::keys::earlier::is_of_key;
use crate::swarm::{services, spec_write};

/// Max stacks that are read at the same time. On a follower, each waits for the leader.
const PARALLEL: usize = 16;

/// Lists the stacks that have services, each with its current version and its latest deploy.
///
/// - Response: an array of [`ListedStack`]
pub(crate) async fn list(State(app): State<ApiState>) -> Handled {
    let all = services::fetch(&app, ControlRequest::ListServices).await?;
    let names: BTreeSet<String> = all.iter().filter_map(|service| service.spec.labels.get(STACK_LABEL).cloned()).collect();
    let configs = migrations::configs(&app).await?;
    let stacks = stream::iter(names).map(|name| listed(&app, name, &configs)).buffered(PARALLEL);
    Ok(Json(stacks.try_collect::<Vec<_>>().await?).into_response())
}

async fn listed(app: &ApiState, name: String, configs: &[Arc<StoredFile>]) -> Handled<ListedStack> {
    let stack = read(app, &name, configs).await?;
    let mut errors = Vec::new();
    if let Some(failed) = stack.latest().filter(|latest| latest.has_failed()) {
        match deploys::call(app, name.clone(), DeployRequest::Get).await {
            Ok(deploy) if deploy.record.started == failed.started => errors = deploys::shown(&deploy).errors,
            Err(error) if error.0.reason() != Some(Reason::NoDeploy) => return Err(error),
            // `skep protect` has followed, or the stack was removed meanwhile.
            Ok(_) | Err(_) => {}
        }
    }
    Ok(ListedStack { name, current: stack.current().map(brief), latest: stack.latest().map(brief), errors })
}

/// Lists the deploys of a stack.
///
/// - Response: an array of [`HistoryEntry`], newest first
pub(crate) async fn history(State(app): State<ApiState>, Path(stack): Path<String>) -> Handled {
    // Only the administrator's sockets manage keys.
    let is_key = app.keys.is_none();
    let entry = |version| HistoryEntry { is_of_other_owner: is_of_key(version) != is_key, ..shown(version) };
    let entries: Vec<HistoryEntry> = versions(&app, &stack).await?.versions.iter().rev().map(entry).collect();
    Ok(Json(entries).into_response())
}

/// Returns the versions of a stack. Fails if it has none.
pub(super) async fn versions(app: &ApiState, name: &str) -> Handled<Stack> {
    let stack = any_versions(app, name).await?;
    if stack.versions.is_empty() {
        return Err(ApiError::new(Code::NotFound, format!("nothing found in stack: {name}")));
    }
    Ok(stack)
}

/// Returns the versions of a stack, which may have none.
pub(super) async fn any_versions(app: &ApiState, name: &str) -> Handled<Stack> {
    read(app, name, &migrations::configs(app).await?).await
}

async fn read(app: &ApiState, name: &str, configs: &[Arc<StoredFile>]) -> Handled<Stack> {
    let records = migrations::records(configs, name);
    let mut stack = app.cluster.stack_versions(name, migrations::changes(app, name, &records).await?).await?;
    migrations::renumber(&mut stack.versions, &records);
    Ok(stack)
}

fn shown(version: &StackVersion) -> HistoryEntry {
    let service = |change: &VersionChange| ChangedService {
        id: if change.service == ServiceId(0) { String::new() } else { change.service.to_string() },
        name: change.spec.name.clone(),
        change: match change.kind {
            ChangeKind::Created => "created",
            ChangeKind::Updated => "updated",
            ChangeKind::Removed => "removed",
        }
        .to_owned(),
        spec: spec_write::service(&change.spec, false),
        reverted: change.is_reverted,
        inherited: change.is_inherited,
    };
    HistoryEntry { services: version.changes.iter().map(service).collect(), ..brief(version) }
}

/// Returns a version without its services.
fn brief(version: &StackVersion) -> HistoryEntry {
    HistoryEntry {
        time: version.started.rfc3339(),
        id: version.started.0.to_string(),
        number: version.number,
        state: json!(version.state).as_str().unwrap_or_default().to_owned(),
        author: version.author.clone(),
        commit: version.commit.clone(),
        restores: version.restores,
        is_of_other_owner: false,
        services: Vec::new(),
    }
}
