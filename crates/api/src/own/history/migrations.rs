//! Reads the deploys that the first release stored in configs; see [`skep_types::migrations`].

use std::collections::BTreeMap;

use serde_json::{Map, Value};
use skep_types::Time;
use skep_types::file::StoredFile;
use skep_types::history::{ChangeKind, STACK_LABEL};

use super::ServiceChange;

/// Label of the configs in which `skep stack deploy` of older releases stored its deploys. Its value is the number of the deploy.
pub(super) const DEPLOY: &str = "com.skep.stack.deploy";

/// A deploy that an older release has stored in a config: the request bodies of all services of the Compose file.
pub(super) struct StoredDeploy {
    pub(super) number: u64,
    pub(super) time: Time,
    pub(super) services: Map<String, Value>,
}

impl StoredDeploy {
    pub(super) fn read(file: &StoredFile, stack: &str) -> Option<Self> {
        let labels = &file.spec.labels;
        let number = labels.get(DEPLOY).filter(|_| labels.get(STACK_LABEL).is_some_and(|s| s == stack))?.parse().ok()?;
        let mut data: Value = serde_json::from_slice(&file.spec.data.0).ok()?;
        let Value::Object(services) = data["Services"].take() else { return None };
        Some(Self { number, time: file.meta.created_at, services })
    }
}

/// Returns the changes that only the records of older releases contain. `known` are those that the managers have recorded, without
/// gaps since the first one of each service.
pub(super) fn older_changes(records: &[StoredDeploy], known: &[ServiceChange]) -> Vec<ServiceChange> {
    let change = |time, name: &str, kind, spec: &Value| ServiceChange {
        time,
        id: String::new(),
        name: name.to_owned(),
        kind,
        spec: spec.clone(),
        deploy: None,
    };
    let first = records.first().map(|record| record.number);
    let changes_before = |record: &StoredDeploy| record.number > 1 && Some(record.number) == first;
    let mut changes = Vec::new();
    let mut state: BTreeMap<&str, &Value> = BTreeMap::new();
    for record in records {
        let mut add = |name: &str, kind, spec: &Value| changes.push(change(record.time, name, kind, spec));
        let is_known = |name: &str| known.iter().any(|change| change.name == name && change.time <= record.time);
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
    let is_gone = |name: &str| known.iter().all(|change| change.name != name);
    changes.extend(
        state.into_iter().filter(|(name, _)| is_gone(name)).map(|(name, spec)| change(end, name, ChangeKind::Removed, spec)),
    );
    changes
}
