//! Ends the wait of `up` for services that do not start. A new service has no previous version to return to, and the swarm replaces its
//! tasks without limit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::mounts::mounts;
use super::{address, text};
use crate::app::Failure;
use crate::client::{Client, query};
use crate::commands::stack::plan::NAMESPACE;
use crate::progress::{self, state};

/// Time for which a service may fail, unless its monitor period is longer. Many programs exit until their database is ready.
const PATIENCE: Duration = Duration::from_secs(30);
/// Interval between two queries.
const POLL: Duration = Duration::from_secs(1);

/// State of a service's start.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Start {
    /// All tasks run, or the job is complete.
    Running,
    /// All tasks have succeeded, and are not restarted.
    Ended,
    /// Tasks are being prepared, started or updated.
    Pending,
    /// A slot has no task that makes progress, for this reason.
    Blocked(String),
}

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

    fn is_job(&self) -> bool {
        super::plan::is_job(&self.service["Spec"])
    }

    /// True if a task has ended without success. Only some services are expected to exit.
    fn has_failed(&self, task: &Value) -> bool {
        let restart = text(&self.service["Spec"]["TaskTemplate"]["RestartPolicy"]["Condition"]);
        match state_of(task) {
            "failed" | "rejected" => true,
            "complete" => !self.is_job() && !matches!(restart, "none" | "on-failure"),
            _ => false,
        }
    }

    fn latest_failure(&self) -> Option<&Value> {
        self.tasks.iter().filter(|task| self.has_failed(task)).max_by_key(|task| text(&task["Status"]["Timestamp"]))
    }

    /// Describes the tasks that have failed.
    fn failures(&self) -> Option<String> {
        let cause = self.latest_failure()?["Status"]["Err"].as_str().filter(|error| !error.is_empty());
        let cause = cause.unwrap_or("the program exited with code 0");
        Some(match self.tasks.iter().filter(|task| self.has_failed(task)).count() {
            1 => format!("its task ended: {cause}"),
            count => format!("{count} tasks ended: {cause}"),
        })
    }

    fn start(&self) -> Start {
        let is_updating = matches!(text(&self.service["UpdateStatus"]["State"]), "updating" | "rollback_started");
        let has_converged = state::state(&self.service, &self.tasks, &[], false, 0).converged;
        // A deploy does not start a job with a schedule.
        if self.service["Schedule"].is_object() || has_converged && !is_updating {
            return Start::Running;
        }
        if self.tasks.is_empty() && !is_updating {
            return Start::Blocked("it has no task: no node meets its constraints".to_owned());
        }
        let mut slots: BTreeMap<(u64, &str), Vec<&Value>> = BTreeMap::new();
        for task in &self.tasks {
            let slot = task["Slot"].as_u64().unwrap_or(0);
            slots.entry((slot, if slot == 0 { text(&task["NodeID"]) } else { "" })).or_default().push(task);
        }
        let mut has_ended = !is_updating && !self.is_job();
        for tasks in slots.values() {
            let is_current = |task: &&&Value| {
                matches!(text(&task["DesiredState"]), "running" | "complete")
                    && !matches!(state_of(task), "complete" | "shutdown" | "failed" | "rejected" | "orphaned")
            };
            let current = tasks.iter().find(is_current);
            let has_succeeded = tasks.iter().any(|task| state_of(task) == "complete" && !self.has_failed(task));
            let error = current.filter(|task| state_of(task) != "running").map_or("", |task| text(&task["Status"]["Err"]));
            if !error.is_empty() {
                return Start::Blocked(error.to_owned());
            }
            if current.is_none() && !has_succeeded && tasks.iter().any(|task| self.has_failed(task)) {
                return Start::Blocked(self.failures().unwrap_or_default());
            }
            has_ended &= current.is_none() && has_succeeded;
        }
        if has_ended { Start::Ended } else { Start::Pending }
    }
}

/// Follows the services of a stack over time. Times are counted from the start of the wait.
#[derive(Debug, Default)]
struct Watch {
    /// Last time at which a service without any failure was still starting. The others may depend on it.
    progressed: Duration,
    /// Last time at which an awaited service was starting or blocked.
    unsettled: Duration,
    /// ID of each service's latest failed task at the previous query.
    failures: BTreeMap<String, Value>,
}

impl Watch {
    /// Returns `None` while the wait continues. Afterwards, returns a line for each awaited service that does not start.
    fn decide(&mut self, stack: &[ServiceTasks], awaited: &[String], now: Duration) -> Option<Vec<String>> {
        let (mut blocked, mut has_ended, mut monitor) = (Vec::new(), false, Duration::ZERO);
        for service in stack {
            let failure = service.latest_failure().map_or(Value::Null, |task| task["ID"].clone());
            let previous = self.failures.insert(service.name().to_owned(), failure.clone());
            let mut start = service.start();
            // Without a delay between restarts, the next task is already there.
            if previous.is_some_and(|previous| previous != failure)
                && let Some(failures) = service.failures()
            {
                start = Start::Blocked(failures);
            }
            let is_awaited = awaited.iter().any(|name| name == service.name());
            // A job of an earlier deploy may run for hours.
            if start == Start::Pending && failure.is_null() && (is_awaited || !service.is_job()) {
                self.progressed = now;
            }
            if !is_awaited {
                continue;
            }
            monitor = monitor.max(progress::monitor(&service.service));
            match start {
                Start::Running => {}
                Start::Ended => has_ended = true,
                Start::Pending => self.unsettled = now,
                Start::Blocked(reason) => {
                    self.unsettled = now;
                    blocked.push(format!("{} does not start: {reason}", service.name()));
                }
            }
        }
        let gives_up = !blocked.is_empty() && now >= self.progressed + PATIENCE.max(monitor);
        // The progress of a service that has ended would wait for a running task.
        let is_done = has_ended && now >= self.unsettled + monitor;
        (gives_up || is_done).then_some(blocked)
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

    /// Returns the spec of a service that runs, has ended with success, or is about to.
    pub(super) fn working(&self, name: &str) -> Option<&Value> {
        self.find(name).filter(|one| !matches!(one.start(), Start::Blocked(_))).map(|one| &one.service["Spec"])
    }

    /// True if a service should run or end, but has not done so yet.
    pub(super) fn is_unfinished(&self, name: &str) -> bool {
        self.find(name).is_some_and(|one| matches!(one.start(), Start::Pending | Start::Blocked(_)))
    }

    /// True if a service has failed, and the swarm does not try again.
    pub(super) fn has_given_up(&self, name: &str) -> bool {
        let is_over = |task: &Value| matches!(state_of(task), "complete" | "shutdown" | "failed" | "rejected" | "orphaned");
        let gives_up = |one: &ServiceTasks| {
            let policy = &one.service["Spec"]["TaskTemplate"]["RestartPolicy"];
            policy["Condition"] == "none" || policy["MaxAttempts"].as_u64().is_some_and(|max| max > 0)
        };
        self.find(name).is_some_and(|one| {
            gives_up(one)
                && one.latest_failure().is_some()
                && one.tasks.iter().all(is_over)
                && matches!(one.start(), Start::Blocked(_))
        })
    }

    /// True if a container of a service has started, or if it needs none.
    pub(super) fn has_started(&self, name: &str) -> bool {
        // A task with a health check is still starting when its container runs.
        let has_container = |task: &Value| matches!(state_of(task), "starting" | "running" | "complete" | "failed");
        self.find(name).is_some_and(|one| one.start() == Start::Running || one.tasks.iter().any(has_container))
    }

    /// Returns the nodes on which a service runs.
    pub(super) fn nodes(&self, name: &str) -> BTreeSet<String> {
        let tasks = self.find(name).into_iter().flat_map(|one| &one.tasks);
        tasks.filter(|task| state_of(task) == "running").map(|task| text(&task["NodeID"]).to_owned()).collect()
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

/// Returns when there is no point in waiting longer for the tasks of these services. Never returns if all of them run.
pub(super) async fn watch(client: &Client, stack: &str, awaited: &[String], program: &str) -> Result<(), Failure> {
    let (begin, mut watch) = (Instant::now(), Watch::default());
    loop {
        tokio::time::sleep(POLL).await;
        // The progress of the services reports errors of the daemon.
        let Ok(services) = fetch(client, stack).await else { continue };
        match watch.decide(&services, awaited, begin.elapsed()) {
            None => {}
            Some(blocked) if blocked.is_empty() => return Ok(()),
            Some(blocked) => {
                let next = format!("For details: {program} why");
                return Err(Failure::new(format!("{}\n{next}", blocked.join("\n"))));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a service with one slot. Each task has a desired state, a state and an error.
    fn service(name: &str, restart: &str, tasks: &[(&str, &str, &str)]) -> ServiceTasks {
        let template = json!({"RestartPolicy": {"Condition": restart}});
        let service = json!({"Spec": {"Name": name, "Mode": {"Replicated": {"Replicas": 1}}, "TaskTemplate": template}});
        let task = |(id, (desired, state, error)): (usize, &(&str, &str, &str))| {
            let status = json!({"State": state, "Err": error, "Timestamp": format!("{id:03}")});
            json!({"ID": id, "Slot": 1, "DesiredState": desired, "Status": status})
        };
        ServiceTasks { service, tasks: tasks.iter().enumerate().map(task).collect() }
    }

    const FAILED: (&str, &str, &str) = ("shutdown", "failed", "exit (1)");
    const COMPLETE: (&str, &str, &str) = ("shutdown", "complete", "");
    const DELAYED: (&str, &str, &str) = ("ready", "ready", "");
    const STARTING: (&str, &str, &str) = ("running", "starting", "");
    const RUNNING: (&str, &str, &str) = ("running", "running", "");

    /// Returns the second and the result of the end of the wait for `web`, if it comes within five minutes.
    fn end(stack: impl Fn(usize) -> Vec<ServiceTasks>) -> Option<(usize, String)> {
        let mut watch = Watch::default();
        (1..300).find_map(|second| {
            let lines = watch.decide(&stack(second), &["web".to_owned()], Duration::from_secs(second as u64))?;
            Some((second, lines.concat()))
        })
    }

    #[test]
    fn service_without_progress_ends_the_wait_with_its_reason() {
        for (restart, tasks, reason) in [
            ("any", vec![FAILED, FAILED, FAILED, DELAYED], "3 tasks ended: exit (1)"),
            ("none", vec![FAILED], "its task ended: exit (1)"),
            ("any", vec![COMPLETE, DELAYED], "its task ended: the program exited with code 0"),
            ("any", vec![("running", "pending", "no suitable node")], "no suitable node"),
            ("any", vec![], "it has no task: no node meets its constraints"),
        ] {
            assert_eq!(end(|_| vec![service("web", restart, &tasks)]), Some((30, format!("web does not start: {reason}"))));
        }
        let at_once = |second: usize| vec![service("web", "any", &[vec![FAILED; second / 4], vec![RUNNING]].concat())];
        assert_eq!(end(at_once), Some((32, "web does not start: 8 tasks ended: exit (1)".to_owned())));
    }

    #[test]
    fn slow_starts_have_no_time_limit() {
        for tasks in [vec![STARTING], vec![FAILED, STARTING], vec![FAILED, RUNNING], vec![DELAYED]] {
            assert_eq!(end(|_| vec![service("web", "any", &tasks)]), None, "{tasks:?}");
        }
    }

    #[test]
    fn time_begins_when_the_other_services_run_and_the_monitor_period_extends_it() {
        let web = || service("web", "any", &[FAILED, DELAYED]);
        let with_database = |second| vec![web(), service("db", "any", &[if second <= 100 { STARTING } else { RUNNING }])];
        assert_eq!(end(with_database).map(|(second, _)| second), Some(130));
        let patient = |_| {
            let mut web = web();
            web.service["Spec"]["UpdateConfig"] = json!({"Monitor": 90_000_000_000_u64});
            vec![web]
        };
        assert_eq!(end(patient).map(|(second, _)| second), Some(90));
    }

    #[test]
    fn task_that_succeeds_and_is_not_restarted_is_no_failure() {
        assert_eq!(end(|_| vec![service("web", "on-failure", &[FAILED, COMPLETE])]), Some((5, String::new())));
    }
}
