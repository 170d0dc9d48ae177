//! Reads the deploys that the first release stored in configs; see [`skep_types::migrations`].

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Map, Value};
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::file::{FileKind, StoredFile};
use skep_types::history::{ChangeKind, STACK_LABEL, StackChange};
use skep_types::spec::ServiceSpec;
use skep_types::stack::{FIRST_DEPLOY_LABEL, StackVersion};
use skep_types::{ServiceId, Time};

use crate::ApiState;
use crate::error::Handled;
use crate::swarm::cluster::unexpected;
use crate::swarm::services::{self, KnownNetworks};

/// A change of a service in Docker's JSON.
#[derive(Debug)]
struct ServiceChange {
    time: Time,
    name: String,
    kind: ChangeKind,
    spec: Value,
}

/// A deploy that an older release has stored in a config: the request bodies of all services of the Compose file.
pub(super) struct StoredDeploy {
    number: u64,
    time: Time,
    services: Map<String, Value>,
}

impl StoredDeploy {
    fn read(file: &StoredFile, stack: &str) -> Option<Self> {
        let labels = &file.spec.labels;
        let number =
            labels.get(FIRST_DEPLOY_LABEL).filter(|_| labels.get(STACK_LABEL).is_some_and(|s| s == stack))?.parse().ok()?;
        let mut data: Value = serde_json::from_slice(&file.spec.data.0).ok()?;
        let Value::Object(services) = data["Services"].take() else { return None };
        Some(Self { number, time: file.meta.created_at, services })
    }
}

/// Returns all configs, among which the records are.
pub(super) async fn configs(app: &ApiState) -> Handled<Vec<Arc<StoredFile>>> {
    match app.cluster.call(ControlRequest::ListFiles { kind: FileKind::Config }).await? {
        ControlResponse::Files(files) => Ok(files),
        other => Err(unexpected(&other)),
    }
}

/// Returns the records of a stack, oldest first.
pub(super) fn records(configs: &[Arc<StoredFile>], stack: &str) -> Vec<StoredDeploy> {
    let mut records: Vec<StoredDeploy> = configs.iter().filter_map(|file| StoredDeploy::read(file, stack)).collect();
    records.sort_by_key(|record| record.number);
    records
}

/// Returns the changes that only the records contain.
pub(super) async fn changes(app: &ApiState, stack: &str, records: &[StoredDeploy]) -> Handled<Vec<StackChange>> {
    if records.is_empty() {
        return Ok(Vec::new());
    }
    let known = match app.cluster.call(ControlRequest::GetStackHistory { stack: stack.to_owned() }).await? {
        ControlResponse::StackHistory(changes) => changes,
        other => return Err(unexpected(&other)),
    };
    let known: Vec<(&str, Time)> = known.iter().map(|change| (change.spec.name.as_str(), change.time)).collect();
    let networks = KnownNetworks::read(app).await?;
    // The network may have been removed since.
    let find = |name: &str| networks.find(name).or_else(|error| name.parse().map_err(|_| error));
    let typed = |ServiceChange { time, name, kind, spec }| {
        let spec = Box::new(ServiceSpec { name, ..services::read_with(spec.into(), find)? });
        Ok(StackChange { service: ServiceId(0), time, kind, spec, deploy: None })
    };
    older_changes(records, &known).into_iter().map(typed).collect()
}

/// Gives versions the numbers of their records. The others are counted from there.
pub(super) fn renumber(versions: &mut [StackVersion], records: &[StoredDeploy]) {
    if records.is_empty() {
        return;
    }
    let ends: Vec<Option<Time>> = versions.iter().skip(1).map(|next| Some(next.started)).chain([None]).collect();
    let mut last = 0;
    for (version, end) in versions.iter_mut().zip(ends) {
        // A deploy was stored after its changes.
        let is_own = |record: &&StoredDeploy| record.time >= version.started && end.is_none_or(|end| record.time < end);
        last = records.iter().filter(is_own).map(|record| record.number).fold(last + 1, u64::max);
        version.number = last;
    }
}

/// `known` are the services and times of the changes that the managers have recorded, without gaps since the first one of each service.
fn older_changes(records: &[StoredDeploy], known: &[(&str, Time)]) -> Vec<ServiceChange> {
    let change = |time, name: &str, kind, spec: &Value| ServiceChange { time, name: name.to_owned(), kind, spec: spec.clone() };
    let first = records.first().map(|record| record.number);
    let changes_before = |record: &StoredDeploy| record.number > 1 && Some(record.number) == first;
    let mut changes = Vec::new();
    let mut state: BTreeMap<&str, &Value> = BTreeMap::new();
    for record in records {
        let mut add = |name: &str, kind, spec: &Value| changes.push(change(record.time, name, kind, spec));
        let is_known = |name: &str| known.iter().any(|(other, time)| *other == name && *time <= record.time);
        state.retain(|name, spec| {
            let is_gone = !record.services.contains_key(*name) && !is_known(name);
            if is_gone {
                add(name, ChangeKind::Removed, spec);
            }
            !is_gone
        });
        for (name, spec) in record.services.iter().filter(|(name, _)| !is_known(name)) {
            match state.insert(name, spec) {
                Some(old) if old == spec => {}
                Some(_) => add(name, ChangeKind::Updated, spec),
                // Records before the oldest remaining one have been removed.
                None if changes_before(record) => add(name, ChangeKind::Updated, spec),
                None => add(name, ChangeKind::Created, spec),
            }
        }
    }
    // Services that the managers have never known were removed after the last record, at an unknown time.
    let end = Time(records.last().map_or(0, |record| record.time.0 + 1));
    let is_gone = |name: &str| known.iter().all(|(other, _)| *other != name);
    changes.extend(
        state.into_iter().filter(|(name, _)| is_gone(name)).map(|(name, spec)| change(end, name, ChangeKind::Removed, spec)),
    );
    changes
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_types::FileId;
    use skep_types::file::FileSpec;

    use super::*;

    use ChangeKind::{Created, Removed, Updated};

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
        let known = [("a", 100), ("b", 300), ("b", 400)].map(|(name, seconds)| (name, Time(seconds * 1_000_000_000)));
        let older = older_changes(&records, &known);
        let found: Vec<_> = older.iter().map(|c| (c.time.0 / 1_000_000_000, c.name.as_str(), c.kind)).collect();
        assert_eq!(found, [(101, "b", Updated), (101, "old", Updated), (201, "old", Removed), (201, "b", Updated)]);
        assert_eq!(older[3].spec, records[1].services["b"]);
        let version = |seconds: i64| StackVersion { started: Time(seconds * 1_000_000_000), ..StackVersion::default() };
        let mut versions = [100, 201, 300, 400].map(version);
        renumber(&mut versions, &records);
        assert_eq!(versions.map(|version| version.number), [3, 4, 5, 6]);
    }

    #[test]
    fn service_that_no_manager_knows_was_removed() {
        let found: Vec<_> = older_changes(&[record(1, 100, &[("a", "1")])], &[]).iter().map(|c| c.kind).collect();
        assert_eq!(found, [Created, Removed]);
    }

    #[test]
    fn configs_of_users_are_no_records() {
        let file = |labels: &[(&str, &str)], data: &str| {
            let labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
            let (name, data) = ("shop.deploy.7".to_owned(), data.as_bytes().to_vec().into());
            let spec = FileSpec { name, kind: FileKind::Config, labels, data, template: false, driver: None };
            StoredFile { id: FileId(1), meta: Default::default(), spec }
        };
        let (of_shop, data) = ([(STACK_LABEL, "shop"), (FIRST_DEPLOY_LABEL, "7")], r#"{"Changed":["a"],"Services":{"a":{}}}"#);
        let read = |file: &StoredFile| StoredDeploy::read(file, "shop").map(|r| (r.number, r.services.len()));
        assert_eq!(read(&file(&of_shop, data)), Some((7, 1)));
        for (labels, data) in [
            (&of_shop[..1], data),
            (&of_shop[1..], data),
            (&[(STACK_LABEL, "other"), (FIRST_DEPLOY_LABEL, "7")], data),
            (&[(STACK_LABEL, "shop"), (FIRST_DEPLOY_LABEL, "x")], data),
            (&of_shop, "listen 80"),
            (&of_shop, "{}"),
        ] {
            assert_eq!(read(&file(labels, data)), None, "{labels:?} {data}");
        }
    }
}
