//! `/skep/v1/stacks/{name}/history`: the deploys of a stack. Docker's clients deploy a stack with one call for each service, so
//! changes that are close in time count as one deploy, unless they belong to a deploy of the managers.

mod migrations;

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use serde_json::{Value, json};
use skep_own_api::history::{ChangedService, HistoryEntry};
use skep_types::Time;
use skep_types::control::{Code, ControlRequest, ControlResponse};
use skep_types::deploy::{DeployRecord, DeployState};
use skep_types::file::FileKind;
use skep_types::history::{ChangeKind, StackChange};

use self::migrations::{StoredDeploy, older_changes};
use crate::ApiState;
use crate::error::{ApiError, Handled};
use crate::swarm::cluster::unexpected;
use crate::swarm::settings_json::OwnFields;
use crate::swarm::spec_write;

/// Max time between two changes of a deploy. Docker's client asks the registry for the digest of each image in between.
const GAP: Duration = Duration::from_secs(30);

/// A change of a service.
#[derive(Debug, Clone, PartialEq)]
struct ServiceChange {
    time: Time,
    /// Empty if it is not known.
    id: String,
    name: String,
    kind: ChangeKind,
    /// The spec after the change. For a removal, the last spec.
    spec: Value,
    deploy: Option<DeployRecord>,
}

impl From<StackChange> for ServiceChange {
    fn from(change: StackChange) -> Self {
        let spec = spec_write::service(&change.spec, false);
        Self {
            time: change.time,
            id: change.service.to_string(),
            name: change.spec.name,
            kind: change.kind,
            spec,
            deploy: change.deploy,
        }
    }
}

/// Groups changes into deploys, oldest first. A deploy of a client changes each service only once.
fn deploys(mut changes: Vec<ServiceChange>) -> Vec<Vec<ServiceChange>> {
    // A service that gets another mode is removed and created at the same time.
    changes.sort_by_cached_key(|change| (change.time, change.name.clone(), change.kind != ChangeKind::Removed));
    let mut deploys: Vec<Vec<ServiceChange>> = Vec::new();
    for change in changes {
        let continues = |deploy: &[ServiceChange]| {
            let Some(last) = deploy.last().filter(|last| last.deploy == change.deploy) else { return false };
            last.deploy.is_some() || change.time.since(last.time) <= GAP && deploy.iter().all(|other| other.name != change.name)
        };
        match deploys.last_mut() {
            Some(deploy) if continues(deploy) => deploy.push(change),
            _ => deploys.push(vec![change]),
        }
    }
    deploys
}

/// Returns the number of each deploy. Deploys keep the numbers that an older release gave them; the others are counted from there.
fn numbers(deploys: &[Vec<ServiceChange>], records: &[StoredDeploy]) -> Vec<u64> {
    let start = |deploy: &Vec<ServiceChange>| deploy.first().map(|change| change.time);
    let mut last = 0;
    let number = |(position, deploy): (usize, &Vec<ServiceChange>)| {
        // Older releases stored a deploy after its changes.
        let next = deploys.get(position + 1).and_then(start);
        let is_own = |r: &&StoredDeploy| Some(r.time) >= start(deploy) && next.is_none_or(|next| r.time < next);
        last = records.iter().filter(is_own).map(|r| r.number).fold(last + 1, u64::max);
        last
    };
    deploys.iter().enumerate().map(number).collect()
}

/// Adds an empty `HostConfig` to the specs of services that had one of Skep's own fields at some time. Clients send these specs
/// for a rollback, and an update without the field would keep the current settings.
fn mark_complete(changes: &mut [ServiceChange]) {
    let names: BTreeSet<String> = changes.iter().filter(|c| OwnFields::of(&c.spec).any()).map(|c| c.name.clone()).collect();
    for change in changes.iter_mut().filter(|change| names.contains(&change.name)) {
        if let Some(container) = change.spec.pointer_mut("/TaskTemplate/ContainerSpec").and_then(Value::as_object_mut) {
            container.entry("HostConfig").or_insert_with(|| json!({}));
        }
    }
}

/// Returns the deploys, newest first.
fn list(changes: Vec<StackChange>, records: &[StoredDeploy]) -> Vec<HistoryEntry> {
    let mut changes: Vec<ServiceChange> = changes.into_iter().map(ServiceChange::from).collect();
    changes.extend(older_changes(records, &changes));
    mark_complete(&mut changes);
    let deploys = deploys(changes);
    let numbers = numbers(&deploys, records);
    deploys.iter().zip(numbers).rev().map(|(deploy, number)| shown(deploy, number)).collect()
}

fn shown(deploy: &[ServiceChange], number: u64) -> HistoryEntry {
    let record = deploy.first().and_then(|change| change.deploy);
    let has_failed = record.is_some_and(|record| matches!(record.state, DeployState::Reverting | DeployState::Failed));
    let service = |(first, last): (&ServiceChange, &ServiceChange)| {
        let is_reverted = has_failed && first.time != last.time;
        let change = if is_reverted { first } else { last };
        let kind = match change.kind {
            ChangeKind::Created => "created",
            ChangeKind::Updated => "updated",
            ChangeKind::Removed => "removed",
        };
        ChangedService {
            id: change.id.clone(),
            name: change.name.clone(),
            change: kind.to_owned(),
            spec: change.spec.clone(),
            reverted: is_reverted,
        }
    };
    let mut services: Vec<(&ServiceChange, &ServiceChange)> = Vec::new();
    for change in deploy {
        match services.iter_mut().find(|(first, _)| first.name == change.name) {
            Some((_, last)) => *last = change,
            None => services.push((change, change)),
        }
    }
    let time = record.map(|record| record.started).or(deploy.first().map(|change| change.time)).unwrap_or_default();
    // Two deploys cannot begin at the same nanosecond, because all changes pass through one log.
    HistoryEntry {
        time: time.rfc3339(),
        id: time.0.to_string(),
        number,
        state: json!(record.map(|record| record.state)).as_str().unwrap_or_default().to_owned(),
        services: services.into_iter().map(service).collect(),
    }
}

pub(crate) async fn history(State(app): State<ApiState>, Path(stack): Path<String>) -> Handled {
    Ok(Json(entries(&app, &stack).await?).into_response())
}

/// Returns the deploys of a stack, newest first.
pub(super) async fn entries(app: &ApiState, stack: &str) -> Handled<Vec<HistoryEntry>> {
    let changes = match app.cluster.call(ControlRequest::GetStackHistory { stack: stack.to_owned() }).await? {
        ControlResponse::StackHistory(changes) => changes,
        other => return Err(unexpected(&other)),
    };
    let configs = match app.cluster.call(ControlRequest::ListFiles { kind: FileKind::Config }).await? {
        ControlResponse::Files(files) => files,
        other => return Err(unexpected(&other)),
    };
    let mut records: Vec<StoredDeploy> = configs.iter().filter_map(|file| StoredDeploy::read(file, stack)).collect();
    records.sort_by_key(|record| record.number);
    let deploys = list(changes, &records);
    if deploys.is_empty() {
        return Err(ApiError::new(Code::NotFound, format!("nothing found in stack: {stack}")));
    }
    Ok(deploys)
}

#[cfg(test)]
mod tests {
    use super::*;

    use ChangeKind::{Created, Removed, Updated};

    fn change(seconds: i64, name: &str, kind: ChangeKind) -> ServiceChange {
        let spec = json!({"Name": name, "Labels": {"changed": seconds.to_string()}});
        ServiceChange {
            time: Time(seconds * 1_000_000_000),
            id: name.to_owned(),
            name: name.to_owned(),
            kind,
            spec,
            deploy: None,
        }
    }

    #[test]
    fn changes_close_in_time_are_one_deploy() {
        let all = vec![
            change(100, "b", Created),
            change(70, "a", Created),
            // Each service changes once in a deploy, so this is the next one.
            change(105, "a", Updated),
            change(110, "b", Removed),
            change(141, "c", Created),
        ];
        let found: Vec<String> = deploys(all).iter().map(|d| d.iter().map(|c| c.name.as_str()).collect()).collect();
        assert_eq!(found, ["ab", "ab", "c"]);
    }

    #[test]
    fn failed_deploy_of_the_managers_is_one_entry_with_the_specs_that_it_tried() {
        let deploy = Some(DeployRecord { started: Time(7), ended: None, state: DeployState::Failed });
        let managed =
            [(2, "job"), (100, "web"), (200, "web")].map(|(at, name)| ServiceChange { deploy, ..change(at, name, Updated) });
        let all = deploys([&[change(1, "web", Created)], &managed[..], &[change(201, "db", Updated)]].concat());
        assert_eq!(all.iter().map(Vec::len).collect::<Vec<_>>(), [1, 3, 1]);
        let entry = json!(shown(&all[1], 2));
        let [job, web] = [0, 1].map(|position| &entry["Services"][position]);
        assert_eq!(json!([entry["ID"], entry["State"], job["Reverted"], web["Reverted"]]), json!(["7", "failed", false, true]));
        assert_eq!(web["Spec"], managed[1].spec);
    }

    /// A record as older releases stored it, with the value of a label for each service.
    fn record(number: u64, seconds: i64, services: &[(&str, &str)]) -> StoredDeploy {
        let spec = |name: &str, value: &str| json!({"Name": name, "Labels": {"changed": value}});
        let services = services.iter().map(|(name, value)| ((*name).to_owned(), spec(name, value))).collect();
        StoredDeploy { number, time: Time(seconds * 1_000_000_000), services }
    }

    #[test]
    fn records_of_older_releases_complete_the_history() {
        let records = [
            record(3, 101, &[("a", "100"), ("b", "1"), ("old", "1")]),
            record(4, 201, &[("a", "100"), ("b", "200")]),
            record(5, 301, &[("a", "100"), ("b", "300")]),
        ];
        // `a` has never changed. The managers know `b` since its last update before they began to record.
        let mut all = vec![change(100, "a", Created), change(300, "b", Updated), change(400, "b", Updated)];
        let older = older_changes(&records, &all);
        let found: Vec<_> = older.iter().map(|c| (c.time.0 / 1_000_000_000, c.name.as_str(), c.kind)).collect();
        assert_eq!(found, [(101, "b", Updated), (101, "old", Updated), (201, "old", Removed), (201, "b", Updated)]);
        assert_eq!(older[3].spec, records[1].services["b"]);
        all.extend(older);
        assert_eq!(numbers(&deploys(all), &records), [3, 4, 5, 6]);
    }

    #[test]
    fn service_that_no_manager_knows_was_removed() {
        let found: Vec<_> = older_changes(&[record(1, 100, &[("a", "1")])], &[]).iter().map(|c| c.kind).collect();
        assert_eq!(found, [Created, Removed]);
    }

    #[test]
    fn configs_of_users_are_no_records() {
        use super::migrations::DEPLOY;
        use skep_types::FileId;
        use skep_types::file::{FileSpec, StoredFile};
        use skep_types::history::STACK_LABEL;
        let file = |labels: &[(&str, &str)], data: &str| {
            let labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
            let (name, data) = ("shop.deploy.7".to_owned(), data.as_bytes().to_vec().into());
            let spec = FileSpec { name, kind: FileKind::Config, labels, data, template: false, driver: None };
            StoredFile { id: FileId(1), meta: Default::default(), spec }
        };
        let (of_shop, data) = ([(STACK_LABEL, "shop"), (DEPLOY, "7")], r#"{"Changed":["a"],"Services":{"a":{}}}"#);
        let read = |file: &StoredFile| StoredDeploy::read(file, "shop").map(|r| (r.number, r.services.len()));
        assert_eq!(read(&file(&of_shop, data)), Some((7, 1)));
        for (labels, data) in [
            (&of_shop[..1], data),
            (&of_shop[1..], data),
            (&[(STACK_LABEL, "other"), (DEPLOY, "7")], data),
            (&[(STACK_LABEL, "shop"), (DEPLOY, "x")], data),
            (&of_shop, "listen 80"),
            (&of_shop, "{}"),
        ] {
            assert_eq!(read(&file(labels, data)), None, "{labels:?} {data}");
        }
    }

    #[test]
    fn earlier_spec_removes_later_settings() {
        let with = |name: &str, container: Value| ServiceChange {
            spec: json!({"TaskTemplate": {"ContainerSpec": container}}),
            ..change(1, name, Updated)
        };
        let mut all = [with("a", json!({})), with("a", json!({"HostConfig": {"Privileged": true}})), with("b", json!({}))];
        mark_complete(&mut all);
        let settings = all.map(|change| change.spec["TaskTemplate"]["ContainerSpec"]["HostConfig"].clone());
        assert_eq!(settings, [json!({}), json!({"Privileged": true}), Value::Null]);
    }
}
