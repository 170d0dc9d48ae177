//! The versions of a stack, from the entries of `/skep/v1/stacks/{name}/history`, and the deploy that restores one.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::{Map, Value};
use skep_options::{EXPIRES, SCHEDULE, SCHEDULE_AFTER};
use skep_own_api::deploy::{DeployBody, DeployState, ServiceBody};
use skep_own_api::history::HistoryEntry;

use crate::{is_job, text};

/// A deploy, with the state of the stack after it.
#[derive(Debug, Clone, PartialEq)]
pub struct StackVersion {
    /// Identifies the deploy as long as it is listed.
    pub id: String,
    /// Position, counted from the oldest deploy that is known. It becomes smaller when that one leaves the list.
    pub number: u64,
    /// Time of the deploy.
    pub created: String,
    /// `None` if a client has changed the services one by one.
    pub state: Option<DeployState>,
    /// Names of the services that the deploy changed.
    pub changed: Vec<String>,
    /// Specs of the services by name. Null if the service existed, but its spec is no longer known.
    pub services: Map<String, Value>,
}

/// Computes the state after each deploy. Both lists begin with the newest deploy.
#[must_use]
pub fn versions(listed: &[HistoryEntry]) -> Vec<StackVersion> {
    let mut state = Map::new();
    // The first known change shows whether the service existed before.
    for service in listed.iter().flat_map(|deploy| &deploy.services) {
        match service.change.as_str() {
            "created" => state.remove(&service.name),
            _ => state.insert(service.name.clone(), Value::Null),
        };
    }
    let mut versions = Vec::new();
    for deploy in listed.iter().rev() {
        for service in deploy.services.iter().filter(|service| !service.reverted) {
            match service.change.as_str() {
                "removed" => state.remove(&service.name),
                _ => state.insert(service.name.clone(), service.spec.clone()),
            };
        }
        let mut changed: Vec<String> = deploy.services.iter().map(|service| service.name.clone()).collect();
        changed.sort();
        versions.push(StackVersion {
            id: deploy.id.clone(),
            number: deploy.number,
            created: deploy.time.clone(),
            state: DeployState::deserialize(Value::from(deploy.state.as_str())).ok(),
            changed,
            services: state.clone(),
        });
    }
    versions.reverse();
    versions
}

/// Returns the deploy with the given number or ID, or else the last one before the newest that has not failed.
fn select<'a>(deploys: &'a [StackVersion], stack: &str, requested: &str) -> Result<&'a StackVersion, String> {
    if requested.is_empty() {
        let none = || format!("stack {stack} has no deploy before the current one; see `stack history {stack}`");
        return deploys.iter().skip(1).find(|deploy| deploy.state != Some(DeployState::Failed)).ok_or_else(none);
    }
    let none = || format!("stack {stack} has no deploy {requested:?}; see `stack history {stack}`");
    deploys.iter().find(|d| d.id == requested || d.number.to_string() == requested).ok_or_else(none)
}

/// Returns the last deploy before one that has failed, if the newest deploys only took that one back. `rolled_back` are the services
/// whose latest update was a rollback.
fn before_failure<'a>(deploys: &'a [StackVersion], rolled_back: &BTreeSet<&str>) -> Option<&'a StackVersion> {
    let mut returned: BTreeSet<&str> = BTreeSet::new();
    for deploy in deploys {
        let is_return = |name: &String| rolled_back.contains(name.as_str()) && !returned.contains(name.as_str());
        if deploy.state.is_some() || !deploy.changed.iter().all(is_return) {
            break;
        }
        returned.extend(deploy.changed.iter().map(String::as_str));
    }
    // The newest change of each of them is its return, and the one before has failed.
    let failed = |name: &&str| {
        let changes = deploys.iter().enumerate().filter(|(_, deploy)| deploy.changed.iter().any(|changed| changed == name));
        changes.map(|(position, _)| position).nth(1)
    };
    deploys.get(returned.iter().filter_map(failed).max()? + 1)
}

/// The deploy that restores an earlier version.
#[derive(Debug)]
pub struct Rollback {
    /// Number of that version.
    pub number: u64,
    /// Services that are not restored, each with the reason.
    pub warnings: Vec<String>,
    /// Protections and files that services lose.
    pub risks: Vec<String>,
    /// The request.
    pub body: DeployBody,
}

impl Rollback {
    /// Plans the return of the `current` services to the deploy with the number or ID `target`, or else to the previous one. With `prunes`,
    /// later services are removed.
    ///
    /// # Errors
    /// There is no such deploy, it has failed, or it is no longer known completely.
    pub fn plan(stack: &str, versions: &[StackVersion], current: &[Value], target: &str, prunes: bool) -> Result<Self, String> {
        let current: BTreeMap<&str, &Value> = current.iter().map(|service| (text(service, "/Spec/Name"), service)).collect();
        let rolled_back = current.iter().filter(|(_, service)| text(service, "/UpdateStatus/State").starts_with("rollback_"));
        let version = match before_failure(versions, &rolled_back.map(|(name, _)| *name).collect()) {
            Some(version) if target.is_empty() && version.state != Some(DeployState::Failed) => version,
            _ => select(versions, stack, target)?,
        };
        if matches!(version.state, Some(DeployState::Reverting | DeployState::Failed)) {
            return Err(format!(
                "deploy {target} of stack {stack} has failed: choose another one from `stack history {stack}`"
            ));
        }
        let (mut body, mut warnings) = (DeployBody::default(), Vec::new());
        for name in current.keys().filter(|name| !version.services.contains_key(**name)) {
            if prunes {
                body.remove.push((*name).to_owned());
            } else {
                warnings.push(format!(
                    "service {name} was added later and stays: `stack rollback --prune` or `service rm` removes it"
                ));
            }
        }
        // The services of `skep up` belong to one version, and its jobs are migrations.
        let is_managed = versions.iter().any(|version| version.state.is_some());
        for (name, spec) in &version.services {
            let service = current.get(name.as_str());
            let known = if spec.is_null() { service.map_or(spec, |service| &service["Spec"]) } else { spec };
            if is_managed && runs_at_each_update(known) {
                if service.is_none_or(|service| service["Spec"] != *spec) {
                    warnings.push(format!("job {name} does not run again, and its changes to data are not undone"));
                }
            } else if !spec.is_null() {
                let spec = service.map_or_else(|| spec.clone(), |service| restored(spec, service));
                body.services.push(ServiceBody { name: name.clone(), spec: Some(spec), ..ServiceBody::default() });
            } else if is_managed {
                return Err(format!(
                    "stack {stack} cannot return to deploy {}: the settings of {name} at that time are no longer known. Choose a later \
                     deploy, or run `skep up` with the files of that version",
                    version.number
                ));
            } else {
                warnings.push(format!("service {name} is not changed, because its settings at that time are no longer known"));
            }
        }
        let risks = if is_managed { risks(&body, &current) } else { Vec::new() };
        Ok(Self { number: version.number, warnings, risks, body })
    }
}

fn risks(body: &DeployBody, current: &BTreeMap<&str, &Value>) -> Vec<String> {
    let changes =
        body.services.iter().filter_map(|one| Some((&one.name, &current.get(one.name.as_str())?["Spec"], one.spec.as_ref()?)));
    changes
        .flat_map(|(name, old, new)| crate::losses(old, new).into_iter().map(move |loss| format!("{name}: {loss}")))
        .collect()
}

fn runs_at_each_update(spec: &Value) -> bool {
    is_job(spec) && [SCHEDULE, SCHEDULE_AFTER].iter().all(|label| spec["Labels"][label].is_null())
}

/// Returns an earlier spec with the values that a rollback keeps: it restarts no unchanged service, and shortens no preview.
fn restored(earlier: &Value, service: &Value) -> Value {
    let mut spec = earlier.clone();
    for (object, field) in [("TaskTemplate", "ForceUpdate"), ("Labels", EXPIRES)] {
        if let (Some(value), Some(Value::Object(fields))) = (service["Spec"][object].get(field), spec.get_mut(object)) {
            fields.insert(field.to_owned(), value.clone());
        }
    }
    spec
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn versions(listed: &[Value]) -> Vec<StackVersion> {
        super::versions(&Vec::deserialize(json!(listed)).unwrap())
    }

    /// Returns a deploy as the API lists it. Each service is given as name, change and image.
    fn listed(number: u64, services: &[[&str; 3]]) -> Value {
        let service = |[name, change, image]: &[&str; 3]| json!({"Name": name, "Change": change, "Spec": {"Image": image}});
        let services: Vec<Value> = services.iter().map(service).collect();
        json!({"ID": format!("1700{number}"), "Number": number, "Time": "2020-01-01T00:00:00Z", "Services": services})
    }

    #[test]
    fn state_after_each_deploy_follows_from_changes() {
        let all = versions(&[
            listed(4, &[["web", "updated", "2"], ["old", "removed", "1"]]),
            listed(3, &[["db", "updated", "5"]]),
            listed(2, &[["web", "created", "1"]]),
        ]);
        let image = |deploy: &StackVersion| {
            let one = |(name, spec): (&String, &Value)| format!("{name}:{}", text(spec, "/Image"));
            deploy.services.iter().map(one).collect::<Vec<_>>().join(" ")
        };
        let states: Vec<_> = all.iter().map(|d| (d.number, image(d))).collect();
        let expected = [(4, "db:5 web:2"), (3, "db:5 old: web:1"), (2, "db: old: web:1")];
        assert_eq!(states, expected.map(|(number, state)| (number, state.to_owned())));
        assert_eq!(all[0].changed, ["old", "web"]);
    }

    #[test]
    fn rollback_defaults_to_previous_deploy() {
        let all = versions(&[5, 4, 2].map(|number| listed(number, &[])));
        assert_eq!(select(&all, "app", "").unwrap().number, 4);
        assert_eq!(select(&all, "app", "2").unwrap().number, 2);
        assert_eq!(select(&all, "app", "17005").unwrap().number, 5);
        for (few, number) in [(&all[..1], ""), (&all[..], "3"), (&all[..], "x"), (&all[..0], "1")] {
            assert!(select(few, "app", number).unwrap_err().contains("stack app has no deploy"));
        }
    }

    #[test]
    fn rollback_skips_a_deploy_that_was_taken_back() {
        let change =
            |number, names: &[&str]| listed(number, &names.iter().map(|name| [*name, "updated", ""]).collect::<Vec<_>>());
        let target = |all: &[Value], rolled_back: &[&str]| {
            before_failure(&versions(all), &rolled_back.iter().copied().collect()).map(|deploy| deploy.number)
        };
        let [good, bad] = [1, 2].map(|number| change(number, &["web", "worker"]));
        assert_eq!(target(&[change(3, &["web"]), bad.clone(), good.clone()], &["web"]), Some(1));
        let both = [change(4, &["worker"]), change(3, &["web"]), bad.clone(), good.clone()];
        assert_eq!(target(&both, &["web", "worker"]), Some(1));
        assert_eq!(target(&[change(4, &["db"]), change(3, &["web"]), bad.clone(), good.clone()], &["web"]), None);
        assert_eq!(target(&[bad, good], &[]), None);
    }

    #[test]
    fn rollback_mixes_no_versions_and_names_later_services() {
        let mut all =
            [listed(2, &[["web", "updated", "2"], ["worker", "updated", "2"]]), listed(1, &[["web", "updated", "1"]])];
        all[0]["State"] = json!("succeeded");
        let plan = |target| Rollback::plan("app", &versions(&all), &[json!({"Spec": {"Name": "new"}})], target, false);
        assert!(plan("1").unwrap_err().contains("settings of worker at that time are no longer known"));
        assert!(plan("2").unwrap().warnings.concat().starts_with("service new was added later"));
    }

    #[test]
    fn rollback_skips_failed_deploys_and_runs_no_job_again() {
        let mut all = ["4", "3", "2", "1"]
            .map(|image| listed(image.parse().unwrap(), &[["web", "updated", image], ["job", "updated", image]]));
        for (deploy, state) in all.iter_mut().zip(["succeeded", "failed", "failed", "succeeded"]) {
            deploy["State"] = json!(state);
            deploy["Services"][0]["Reverted"] = json!(state == "failed");
            deploy["Services"][1]["Spec"]["Mode"] = json!({"ReplicatedJob": {}});
        }
        for known in [&all[..], &all[1..]] {
            let rollback = Rollback::plan("app", &versions(known), &[], "", false).unwrap();
            assert_eq!((rollback.number, rollback.warnings.len()), (1, 1));
            assert_eq!(
                rollback.body.services.iter().map(|one| one.spec.clone()).collect::<Vec<_>>(),
                [Some(json!({"Image": "1"}))]
            );
        }
        assert_eq!(versions(&all)[1].services["web"]["Image"], "1");
        assert!(Rollback::plan("app", &versions(&all), &[], "3", false).unwrap_err().contains("has failed"));
    }
}
