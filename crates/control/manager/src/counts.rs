//! Numbers for monitoring systems: objects of the swarm, the state of its services, and durations on this manager.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use skep_state::Store;
use skep_types::control::StatusReport;
use skep_types::file::FileKind;
use skep_types::metrics::{JobRuns, ManagerDurations, ServiceCounts, SwarmCounts};
use skep_types::object::{Service, TaskState};
use skep_types::schedule::{JobSchedule, RunOutcome};
use skep_types::spec::ServiceMode;
use skep_types::sync::lock;
use skep_types::{ServiceId, Time};
use tokio::time::Instant;

use crate::Manager;

/// Durations since this manager started.
#[derive(Debug, Default)]
pub(crate) struct Measurements(Mutex<ManagerDurations>);

impl Measurements {
    fn with(&self, change: impl FnOnce(&mut ManagerDurations)) {
        // Durations remain usable after a panic.
        change(&mut lock(&self.0));
    }

    /// Records the duration of a transaction.
    pub(crate) fn transaction(&self, took: Duration) {
        self.with(|all| all.transactions.add(took));
    }

    /// Runs a step of one of the leader's loops, and records its duration.
    pub(crate) fn step<T>(&self, name: &'static str, work: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let result = work();
        let took = began.elapsed();
        self.with(|all| all.loops.entry(name).or_default().add(took));
        result
    }

    /// Records the time from creation to start for tasks that have just started.
    pub(crate) fn started(&self, created: &[Time], now: Time) {
        self.with(|all| created.iter().for_each(|created| all.scheduling.add(now.since(*created))));
    }
}

/// Returns the times of creation of the tasks that reports show as running for the first time. `store` is from before the reports.
pub(crate) fn starting<'a>(store: &Store, reports: impl Iterator<Item = &'a StatusReport>) -> Vec<Time> {
    let tasks = reports.filter(|report| report.status.state == TaskState::Running).filter_map(|report| store.task(report.task));
    tasks.filter(|task| task.running_since.is_none()).map(|task| task.meta.created_at).collect()
}

fn runs(schedule: &JobSchedule) -> JobRuns {
    let success = |run: &&skep_types::schedule::Run| run.outcome == RunOutcome::Succeeded;
    let last = schedule.runs.iter().rev().find(|run| run.outcome != RunOutcome::Running);
    JobRuns {
        successes: schedule.successes,
        last_success: schedule.runs.iter().filter(success).filter_map(|run| run.ended).max(),
        last_outcome: last.map(|run| run.outcome.as_str()),
    }
}

fn service(store: &Store, service: &Service, (running, desired): (u64, u64)) -> ServiceCounts {
    let wanted = match service.spec.mode {
        ServiceMode::Replicated { replicas } => Some(replicas),
        ServiceMode::Global => Some(desired),
        ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob => None,
    };
    ServiceCounts {
        name: service.spec.name.clone(),
        replicas: wanted.map(|wanted| (wanted, running)),
        // Also while autoscaling only watches.
        limits: store.options(service.id).scale().map(|settings| (settings.min, settings.max)),
        update: service.update_status.as_ref().map(|update| update.state.as_str()),
        runs: service.schedule.as_deref().map(runs),
    }
}

/// Counts the objects in the tables.
fn counts(store: &Store, is_leader: bool) -> SwarmCounts {
    let mut counts = SwarmCounts {
        is_leader,
        services: store.visible_services().count() as u64,
        networks: store.networks().count() as u64,
        secrets: store.files(FileKind::Secret).count() as u64,
        configs: store.files(FileKind::Config).count() as u64,
        ..SwarmCounts::default()
    };
    for node in store.nodes() {
        *counts.nodes.entry(node.state.as_str()).or_default() += 1;
    }
    let mut tasks: BTreeMap<ServiceId, (u64, u64)> = BTreeMap::new();
    for (class, count) in store.task_counts() {
        *counts.tasks.entry(class.state.as_str()).or_default() += count;
        if class.is_desired && !class.state.is_terminal() {
            let (running, desired) = tasks.entry(class.service).or_default();
            if class.state == TaskState::Running {
                *running += count;
            }
            *desired += count;
        }
    }
    if is_leader {
        let tasks = |id: ServiceId| tasks.get(&id).copied().unwrap_or_default();
        counts.by_service = store.visible_services().map(|s| service(store, s, tasks(s.id))).collect();
    }
    counts
}

impl Manager {
    /// Returns the number of objects in the swarm, and measurements of this manager.
    #[must_use]
    pub fn counts(&self) -> SwarmCounts {
        let durations = lock(&self.shared.measurements.0).clone();
        SwarmCounts { durations, ..counts(&self.shared.store(), self.is_leader()) }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use skep_state::{Op, Transaction};
    use skep_types::TaskId;
    use skep_types::object::Task;
    use skep_types::schedule::{Run, RunCause};
    use skep_types::spec::ServiceSpec;

    use super::*;

    fn run(due: i64, outcome: RunOutcome) -> Run {
        let ended = (outcome != RunOutcome::Running).then_some(Time(due + 1));
        Run {
            due: Time(due),
            until: None,
            cause: RunCause::Schedule,
            iteration: None,
            started: Some(Time(due)),
            ended,
            outcome,
        }
    }

    /// A service with a running, a starting and an ended task.
    fn tables() -> Store {
        let mode = ServiceMode::Replicated { replicas: 3 };
        let labels =
            [("skep.scale.max", "7"), ("skep.scale.cpu", "0.5")].map(|(key, value)| (key.to_owned(), value.to_owned()));
        let spec = ServiceSpec { name: "web".to_owned(), mode, labels: labels.into(), ..ServiceSpec::default() };
        let web = Service::new(ServiceId(1), spec, Time(1));
        let task = |id, state| {
            let mut task = Task::new(TaskId(id), ServiceId(1), "web");
            task.status.state = state;
            Op::PutTask(Box::new(task))
        };
        let tasks = [task(1, TaskState::Running), task(2, TaskState::Starting), task(3, TaskState::Failed)];
        let ops = [Op::PutService(Box::new(web))].into_iter().chain(tasks).collect();
        let mut store = Store::default();
        store.apply(1, &Transaction::new(Time(1), vec![], ops)).unwrap();
        store
    }

    #[test]
    fn services_are_counted_by_the_leader_only() {
        let all = counts(&tables(), true);
        assert_eq!((all.services, all.tasks["running"], all.tasks["failed"]), (1, 1, 1));
        assert_eq!((all.by_service[0].name.as_str(), all.by_service[0].replicas), ("web", Some((3, 1))));
        assert_eq!(all.by_service[0].limits, Some((1, 7)));
        assert_eq!(counts(&tables(), false).by_service, []);
    }

    #[test]
    fn runs_of_a_job_end_with_the_latest_result() {
        let outcomes = [RunOutcome::Succeeded, RunOutcome::Failed, RunOutcome::Running];
        let schedule = JobSchedule {
            successes: 20,
            runs: outcomes.into_iter().zip([10, 20, 30]).map(|(outcome, due)| run(due, outcome)).collect(),
            ..JobSchedule::default()
        };
        assert_eq!(runs(&schedule), JobRuns { successes: 20, last_success: Some(Time(11)), last_outcome: Some("failed") });
    }

    #[test]
    fn start_of_a_task_is_measured_once() {
        let (store, measured) = (tables(), Measurements::default());
        let report = |task, state| {
            let mut report = StatusReport { task: TaskId(task), status: store.task(TaskId(task)).unwrap().status.clone() };
            report.status.state = state;
            report
        };
        measured.started(
            &starting(&store, [report(2, TaskState::Running), report(3, TaskState::Failed)].iter()),
            Time(3_000_000_001),
        );
        let scheduling = measured.0.lock().unwrap().scheduling;
        assert_eq!((scheduling.total, scheduling.seconds), (1, 3.0));
    }
}
