//! The services of a stack at the start of a deploy.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::mounts::mounts;
use super::{address, text};
use crate::app::Failure;
use crate::client::{Client, query};
use crate::commands::stack::plan::NAMESPACE;
use crate::progress::state;

/// A service with the tasks of its current spec.
#[derive(Debug)]
struct ServiceTasks {
    service: Value,
    tasks: Vec<Value>,
}

fn state_of(task: &Value) -> &str {
    text(&task["Status"]["State"])
}

impl ServiceTasks {
    fn name(&self) -> &str {
        text(&self.service["Spec"]["Name"])
    }

    /// True if all tasks run, or have ended for good with success.
    fn is_settled(&self) -> bool {
        let is_updating = matches!(text(&self.service["UpdateStatus"]["State"]), "updating" | "rollback_started");
        let has_converged = state::state(&self.service, &self.tasks, &[], false, 0).converged;
        // A deploy does not start a job with a schedule.
        self.service["Schedule"].is_object() || !is_updating && (has_converged || self.has_succeeded())
    }

    /// True if each slot has succeeded, and is not restarted.
    fn has_succeeded(&self) -> bool {
        let is_over = |task: &Value| matches!(state_of(task), "complete" | "shutdown" | "failed" | "rejected" | "orphaned");
        if self.tasks.is_empty() || self.service["Schedule"].is_object() || !self.tasks.iter().all(is_over) {
            return false;
        }
        let is_global = super::mounts::is_global(&self.service["Spec"]);
        let slot = |task: &Value| task[if is_global { "NodeID" } else { "Slot" }].to_string();
        let complete: BTreeSet<String> = self.tasks.iter().filter(|task| state_of(task) == "complete").map(slot).collect();
        let may_end = crate::objects::is_job(&self.service["Spec"]) || crate::objects::accepts_success(&self.service["Spec"]);
        may_end && self.tasks.iter().all(|task| complete.contains(&slot(task)))
    }
}

async fn fetch(client: &Client, stack: &str) -> Result<Vec<ServiceTasks>, Failure> {
    let services = address::services(client, stack).await?;
    let filters = json!({"_up-to-date": {"true": true}, "label": {(format!("{NAMESPACE}={stack}")): true}});
    let tasks = client.call("GET", &query("/tasks", &[("filters", &filters.to_string())]), None).await?;
    let with_tasks = |service: Value| {
        let is_own = |task: &&Value| task["ServiceID"] == service["ID"];
        let tasks = tasks.as_array().into_iter().flatten().filter(is_own).cloned().collect();
        ServiceTasks { service, tasks }
    };
    Ok(services.into_iter().map(with_tasks).collect())
}

/// The services of a stack, with the tasks of their current specs.
#[derive(Debug)]
pub(super) struct DeployedServices(Vec<ServiceTasks>);

impl DeployedServices {
    pub(super) async fn read(client: &Client, stack: &str) -> Result<Self, Failure> {
        fetch(client, stack).await.map(Self)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(ServiceTasks::name)
    }

    /// Returns the services as the API shows them.
    pub(super) fn services(&self) -> Vec<Value> {
        self.0.iter().map(|one| one.service.clone()).collect()
    }

    fn find(&self, name: &str) -> Option<&ServiceTasks> {
        self.0.iter().find(|one| one.name() == name)
    }

    /// Returns a service as the API shows it.
    pub(super) fn service(&self, name: &str) -> Option<&Value> {
        self.find(name).map(|one| &one.service)
    }

    pub(super) fn spec(&self, name: &str) -> Option<&Value> {
        self.service(name).map(|service| &service["Spec"])
    }

    /// True if a service runs, or has done its work.
    pub(super) fn is_settled(&self, name: &str) -> bool {
        self.find(name).is_some_and(ServiceTasks::is_settled)
    }

    /// Returns the spec of a service that runs, or has done its work.
    pub(super) fn working(&self, name: &str) -> Option<&Value> {
        self.spec(name).filter(|_| self.is_settled(name))
    }

    /// Returns the jobs without a schedule that have a failed task, and have not done their work.
    pub(super) fn failed_jobs(&self) -> impl Iterator<Item = &str> {
        let unfinished = self.0.iter().filter(|one| crate::objects::is_job(&one.service["Spec"]) && !one.is_settled());
        unfinished
            .filter(|one| one.tasks.iter().any(|task| matches!(state_of(task), "failed" | "rejected")))
            .map(ServiceTasks::name)
    }

    /// Returns the ID of a running task of a service.
    pub(super) fn running_task(&self, name: &str) -> Option<String> {
        self.find(name)?.tasks.iter().find(|task| state_of(task) == "running").map(|task| text(&task["ID"]).to_owned())
    }

    /// Returns the services and paths in containers that have read-only copies of the project's files.
    pub(super) fn copies(&self) -> BTreeSet<(String, String)> {
        let mut all = BTreeSet::new();
        for one in &self.0 {
            let sent = mounts(&one.service["Spec"]).filter(|mount| super::send::is_sent(mount));
            all.extend(sent.map(|mount| (one.name().to_owned(), text(&mount["Target"]).to_owned())));
        }
        all
    }

    /// Returns the sources of bind mounts, except for those of services that their nodes have only rejected. The value is true if
    /// the nodes create the path.
    pub(super) fn binds_in_use(&self) -> BTreeMap<String, bool> {
        let was_accepted = |task: &Value| matches!(state_of(task), "starting" | "running" | "complete" | "failed" | "shutdown");
        let is_rejected = |one: &ServiceTasks| {
            one.tasks.iter().any(|task| state_of(task) == "rejected") && !one.tasks.iter().any(was_accepted)
        };
        let all = self.0.iter().filter(|one| !is_rejected(one)).flat_map(|one| mounts(&one.service["Spec"]));
        all.filter(|mount| mount["Type"] == "bind")
            .map(|mount| (text(&mount["Source"]).to_owned(), mount["BindOptions"]["CreateMountpoint"] == true))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_has_failed_until_an_attempt_succeeds() {
        let has_failed = |states: &[&str]| {
            let service = json!({"Spec": {"Name": "job", "Mode": {"ReplicatedJob": {}}}});
            let tasks = states.iter().map(|state| json!({"Slot": 0, "Status": {"State": state}})).collect();
            DeployedServices(vec![ServiceTasks { service, tasks }]).failed_jobs().count() == 1
        };
        assert!(has_failed(&["failed", "ready"]));
        assert!(!has_failed(&["failed", "complete"]) && !has_failed(&["running"]));
    }
}
