//! Tests of scheduled jobs: missed and overlapping runs, wrong clocks, pauses and dependencies. The names are those of the scenarios in
//! which users of other schedulers lost runs or got too many.

use skep_options::ServiceOptions;
use skep_types::schedule::{JobSchedule, RunCause, RunOutcome};
use skep_units::date;

use super::*;
use crate::schedule::{revise, with_zone};

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;

fn at(text: &str) -> Time {
    Time(i64::try_from(date::parse(text).unwrap()).unwrap())
}

/// Formats a time of 2026-11: `02 03:00`.
fn short(time: Time) -> String {
    time.rfc3339()[8..16].replace('T', " ")
}

fn spec(name: &str, labels: &[(&str, &str)]) -> ServiceSpec {
    let labels = labels.iter().map(|(key, value)| (format!("skep.schedule{key}"), (*value).to_owned())).collect();
    let mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 };
    ServiceSpec { name: name.into(), mode, labels, ..ServiceSpec::default() }
}

impl Testbed {
    /// Returns a cluster at noon of 1 November 2026.
    fn at_noon() -> Self {
        let mut w = Self::new(2);
        w.now = at("2026-11-01T12:00:00Z");
        w
    }

    /// Creates or updates a service like the manager does.
    fn put(&mut self, id: u128, spec: ServiceSpec) -> Result<(), String> {
        let id = ServiceId(id);
        let old = self.store.service(id).cloned();
        let mut service = old.as_deref().cloned().unwrap_or_else(|| Service::new(id, spec.clone(), self.now));
        let is_forced = old.as_ref().is_some_and(|old| old.spec.task.force_update != spec.task.force_update);
        service.spec = spec;
        if let Some(job) = service.job.as_mut().filter(|_| old.is_some()) {
            job.iteration += 1;
        }
        revise(
            &self.store,
            ServiceOptions::parse(&service.spec).schedule?.as_ref(),
            old.as_deref(),
            &mut service,
            vec![],
            is_forced,
            self.now,
        )?;
        let mut ops = Vec::new();
        if old.as_ref().is_none_or(|old| old.spec.task != service.spec.task) {
            service.revision += u64::from(old.is_some());
            let spec = Arc::new(service.spec.task.clone());
            ops.push(Op::PutRevision { service: id, revision: service.revision, spec });
        }
        ops.push(Op::PutService(Box::new(service)));
        self.write(ops);
        Ok(())
    }

    fn job_of(&mut self, labels: &[(&str, &str)]) {
        self.put(S.0, spec("job", labels)).unwrap();
    }

    fn change(&mut self, id: u128, f: impl FnOnce(&mut ServiceSpec)) {
        let mut spec = self.store.service(ServiceId(id)).unwrap().spec.clone();
        f(&mut spec);
        self.put(id, spec).unwrap();
    }

    fn schedule(&self, id: u128) -> &JobSchedule {
        self.store.service(ServiceId(id)).unwrap().schedule.as_deref().unwrap()
    }

    /// Returns the due time and the outcome of each recorded run.
    fn runs(&self, id: u128) -> Vec<(String, RunOutcome)> {
        self.schedule(id).runs.iter().map(|run| (short(run.due), run.outcome)).collect()
    }

    /// Returns the start times of the recorded runs.
    fn starts(&self, id: u128) -> Vec<String> {
        self.schedule(id).runs.iter().filter_map(|run| run.started).map(short).collect()
    }

    /// Lets time pass. Each task ends after `takes` seconds, in the state that `end` returns for its service.
    fn live_until(&mut self, until: Time, takes: i64, end: impl Fn(ServiceId) -> TaskState) {
        let after = Duration::from_secs(takes.unsigned_abs());
        loop {
            self.settle();
            let running: Vec<Arc<Task>> =
                self.store.tasks().filter(|t| t.is_desired() && t.status.state == TaskState::Running).cloned().collect();
            let ends = |task: &Arc<Task>| task.running_since.unwrap().after(after);
            if let Some(task) = running.iter().find(|task| ends(task) <= self.now) {
                self.report(task, end(task.service));
                continue;
            }
            match running.iter().map(ends).chain(self.wake).min().filter(|next| *next <= until) {
                Some(next) => self.now = next.max(Time(self.now.0 + 1)),
                None => break,
            }
        }
        self.now = until;
        self.settle();
    }

    fn live(&mut self, seconds: i64, takes: i64) {
        self.live_until(Time(self.now.0 + seconds * SECOND), takes, |_| TaskState::Complete);
    }

    /// No manager runs for a while. The next leader only has the tables.
    fn outage(&mut self, seconds: i64) {
        self.now = Time(self.now.0 + seconds * SECOND);
        self.dirty = Dirty::all();
        self.due.clear();
    }
}

use RunOutcome::{Failed, Missed, Running, Skipped, Stopped, Succeeded};

fn run(due: &str, outcome: RunOutcome) -> (String, RunOutcome) {
    (due.to_owned(), outcome)
}

/// Scenario C1.
#[test]
fn creation_and_update_do_not_run_a_scheduled_job() {
    let mut w = Testbed::at_noon();
    w.job_of(&[("", "0 3 * * *")]);
    w.live(HOUR, 60);
    w.change(S.0, |s| s.task.container.image = "two".into());
    w.live(14 * HOUR - 1, 60);
    assert_eq!((w.store.tasks().count(), w.schedule(S.0).runs.len()), (0, 0));
    w.live(1, 60);
    assert_eq!(w.running().len(), 1);
    w.live(DAY, 720);
    assert_eq!(w.runs(S.0), [run("02 03:00", Succeeded), run("03 03:00", Running)]);
    let first = &w.schedule(S.0).runs[0];
    assert_eq!(first.ended.unwrap().since(first.started.unwrap()).as_secs(), 720);
}

#[test]
fn forced_update_runs_a_scheduled_job_at_once() {
    let mut w = Testbed::at_noon();
    w.job_of(&[("", "0 3 * * *")]);
    w.change(S.0, |s| s.task.force_update += 1);
    w.live(HOUR, 60);
    assert_eq!(w.runs(S.0), [run("01 12:00", Succeeded)]);
    assert_eq!(w.schedule(S.0).runs[0].cause, RunCause::Request);
    assert_eq!(w.schedule(S.0).next.unwrap().at, at("2026-11-02T03:00:00Z"));
}

#[test]
fn job_gets_and_loses_its_schedule() {
    let mut w = Testbed::at_noon();
    w.put(S.0, spec("job", &[])).unwrap();
    w.settle();
    assert_eq!(w.running().len(), 1, "a job without a schedule runs at once");
    w.change(S.0, |s| s.labels = spec("", &[("", "0 3 * * *")]).labels);
    w.live(HOUR, 600);
    assert_eq!(w.runs(S.0), [run("01 12:00", Succeeded)], "the present run continues");
    w.change(S.0, |s| s.labels.clear());
    w.settle();
    assert_eq!((w.running().len(), w.store.service(S).unwrap().schedule.is_none()), (1, true));
}

/// Scenario C7.
#[test]
fn missed_run_starts_late_within_its_limit() {
    for (late, expected) in [(None, Running), (Some("1h"), Missed), (Some("0"), Missed), (Some("6h"), Running)] {
        let mut w = Testbed::at_noon();
        let late = late.map(|late| (".late", late));
        w.job_of(&[("", "0 3 * * *")].into_iter().chain(late).collect::<Vec<_>>());
        w.live(14 * HOUR, 60);
        w.outage(4 * HOUR);
        w.settle();
        assert_eq!(w.runs(S.0), [run("02 03:00", expected)], "{late:?}");
    }
}

/// Scenario C8.
#[test]
fn many_missed_runs_become_one() {
    let mut w = Testbed::at_noon();
    w.job_of(&[("", "* * * * *")]);
    w.live(90, 1);
    assert_eq!(w.starts(S.0), ["01 12:01"]);
    w.outage(2 * HOUR);
    w.live(60, 1);
    assert_eq!(w.starts(S.0), ["01 12:01", "01 14:01", "01 14:02"], "then every minute again");
    let missed = w.schedule(S.0).runs[1].clone();
    assert_eq!(
        (short(missed.due), short(missed.until.unwrap()), missed.outcome),
        ("01 12:02".into(), "01 14:00".into(), Missed)
    );
}

/// Scenario C9.
#[test]
fn overlapping_runs_follow_the_policy() {
    let run_for = |overlap: &str, hours: i64| {
        let mut w = Testbed::at_noon();
        w.now = at("2026-11-01T00:30:00Z");
        w.job_of(&[("", "0 * * * *"), (".overlap", overlap)]);
        w.live(hours * HOUR, 90 * 60);
        w
    };
    let skip = run_for("skip", 5);
    assert_eq!(skip.starts(S.0), ["01 01:00", "01 03:00", "01 05:00"]);
    assert_eq!(skip.runs(S.0)[1], run("01 02:00", Skipped));
    let wait = run_for("wait", 4);
    assert_eq!(wait.starts(S.0), ["01 01:00", "01 02:30", "01 04:00"]);
    assert_eq!(wait.runs(S.0)[1], run("01 02:00", Succeeded));
    let replace = run_for("replace", 3);
    assert_eq!(replace.runs(S.0), [run("01 01:00", Stopped), run("01 02:00", Stopped), run("01 03:00", Running)]);
    let stopped = &replace.schedule(S.0).runs[0];
    assert_eq!(stopped.ended.unwrap().since(stopped.started.unwrap()).as_secs(), 3600);
    assert_eq!(replace.running().len(), 1);
    assert_eq!(run_for("replace", 4).runs(S.0)[2], run("01 03:00", Failed));
}

/// The new task must not run next to the old one, which may take a while to stop.
#[test]
fn replacing_run_waits_until_the_old_task_has_stopped() {
    for mode in [ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 }, ServiceMode::GlobalJob] {
        let mut w = Testbed::at_noon();
        w.put(S.0, ServiceSpec { mode: mode.clone(), ..spec("job", &[("", "0 * * * *"), (".overlap", "replace")]) }).unwrap();
        w.live(HOUR, 2 * HOUR);
        let old = w.running();
        w.now = Time(w.now.0 + HOUR * SECOND);
        w.plan();
        let new: Vec<_> = w.store.tasks_of_service(S).filter(|t| t.is_desired()).cloned().collect();
        assert_eq!(new.len(), old.len(), "{mode:?}");
        assert!(new.iter().all(|t| t.desired == TaskState::Ready), "{mode:?}: {new:?}");
        old.iter().for_each(|t| w.report(t, TaskState::Shutdown));
        w.plan();
        assert!(w.store.tasks_of_service(S).filter(|t| t.is_desired()).all(|t| t.desired == TaskState::Complete), "{mode:?}");
    }
}

/// Scenario C10: the clocks of two leaders differ by 40 seconds.
#[test]
fn new_leader_with_another_clock_does_not_repeat_a_run() {
    // The leader changes shortly before the run is due, while it is active, or after its end.
    let moments = [-60, -39, -1, 0, 1, 39, 60];
    for (difference, moment) in [-40, 40].into_iter().flat_map(|difference| moments.map(|moment| (difference, moment))) {
        let mut w = Testbed::at_noon();
        w.job_of(&[("", "0 3 * * *")]);
        w.live(15 * HOUR + moment, 5);
        w.outage(difference);
        w.live(HOUR, 5);
        assert_eq!(w.runs(S.0), [run("02 03:00", Succeeded)], "{difference} {moment}");
        // A changed schedule is calculated with the new clock.
        w.now = at("2026-11-02T02:59:30Z");
        w.change(S.0, |s| drop(s.labels.insert("skep.schedule.late".into(), "1h".into())));
        assert_eq!(w.schedule(S.0).next.unwrap().at, at("2026-11-03T03:00:00Z"));
    }
}

/// Scenario C11.
#[test]
fn spread_distributes_jobs_evenly() {
    let mut starts = Vec::new();
    for n in 0..200 {
        let mut w = Testbed::at_noon();
        let spec = spec(&format!("backup{n}"), &[("", "0 0 * * *"), (".spread", "10m")]);
        w.put(S.0, spec).unwrap();
        let first = w.schedule(S.0).next.unwrap().at;
        starts.push(first.0 / SECOND % DAY);
        if n == 0 {
            w.live(2 * DAY, 1);
            assert_eq!(w.schedule(S.0).next.unwrap().at, Time(first.0 + 2 * DAY * SECOND), "the same second every day");
        }
    }
    assert!(starts.iter().all(|start| (0..600).contains(start)));
    let most = (0..600).map(|from| starts.iter().filter(|start| (from..from + 10).contains(*start)).count()).max();
    assert!(most <= Some(12), "{most:?} in ten seconds");
}

/// Scenario C12.
#[test]
fn paused_schedule_misses_nothing() {
    let mut w = Testbed::at_noon();
    w.job_of(&[("", "0 3 * * *"), (".pause", "true")]);
    w.live(21 * DAY, 1);
    w.change(S.0, |s| drop(s.labels.remove("skep.schedule.pause")));
    w.live(DAY, 1);
    assert_eq!(w.runs(S.0), [run("23 03:00", Succeeded)]);
}

/// Scenario C13.
#[test]
fn clock_a_year_ahead_causes_at_most_one_run() {
    let mut w = Testbed::at_noon();
    w.job_of(&[("", "0 3 * * *")]);
    w.live(DAY, 1);
    let now = w.now;
    w.outage(365 * DAY);
    w.live(60, 1);
    w.now = now;
    w.dirty = Dirty::all();
    w.live(2 * DAY, 1);
    let due: Vec<String> =
        w.schedule(S.0).runs.iter().filter(|r| r.started.is_some()).map(|r| r.due.rfc3339()[..10].to_owned()).collect();
    assert_eq!(due, ["2026-11-02", "2027-11-02", "2026-11-03", "2026-11-04"]);
}

/// Scenario C14.
#[test]
fn job_runs_once_after_all_its_dependencies() {
    let mut w = Testbed::at_noon();
    w.put(1, spec("export", &[("", "0 1 * * *")])).unwrap();
    w.put(2, spec("import", &[("", "0 5 * * *")])).unwrap();
    w.put(3, spec("report", &[(".after", "export, import")])).unwrap();
    w.live(15 * HOUR, 600);
    w.outage(0);
    w.live(21 * HOUR, 600);
    assert_eq!(w.starts(3), ["02 05:10"]);
    assert_eq!(w.schedule(3).runs[0].cause, RunCause::Dependencies);
    w.live(DAY, 600);
    assert_eq!(w.starts(3), ["02 05:10", "03 05:10"]);
}

/// Scenario C15.
#[test]
fn last_job_of_a_diamond_waits_for_both_sides() {
    let mut w = Testbed::at_noon();
    let once = |spec: ServiceSpec| {
        let restart = RestartPolicy { condition: RestartCondition::None, ..RestartPolicy::default() };
        ServiceSpec { task: TaskSpec { restart: Some(restart), ..TaskSpec::default() }, ..spec }
    };
    w.put(1, spec("first", &[("", "0 1 * * *")])).unwrap();
    w.put(2, spec("left", &[(".after", "first")])).unwrap();
    w.put(3, once(spec("right", &[(".after", "first")]))).unwrap();
    w.put(4, spec("last", &[(".after", "left,right")])).unwrap();
    let fails = |id: ServiceId| if id == ServiceId(3) { TaskState::Failed } else { TaskState::Complete };
    w.live_until(at("2026-11-02T12:00:00Z"), 600, fails);
    assert_eq!((w.runs(2), w.runs(3)), (vec![run("02 01:10", Succeeded)], vec![run("02 01:10", Failed)]));
    assert!(w.runs(4).is_empty());
    w.live(DAY, 600);
    assert_eq!(w.starts(4), ["03 01:20"]);
}

/// With the default restart policy, a task that always fails is restarted without end.
#[test]
fn failed_run_is_not_repeated_by_default() {
    let mut w = Testbed::at_noon();
    w.job_of(&[("", "0 * * * *")]);
    w.live_until(at("2026-11-01T13:30:00Z"), 1, |_| TaskState::Failed);
    assert_eq!((w.runs(S.0), w.store.tasks().count()), (vec![run("01 13:00", Failed)], 1));
    w.live(HOUR, 1);
    assert_eq!(w.runs(S.0)[1], run("01 14:00", Succeeded));
}

#[test]
fn failing_run_does_not_block_the_next_one() {
    let mut w = Testbed::at_noon();
    w.job_of(&[("", "0 * * * *")]);
    w.change(S.0, |spec| spec.task.restart = Some(RestartPolicy::default()));
    w.live_until(at("2026-11-01T13:30:00Z"), 1, |_| TaskState::Failed);
    assert_eq!(w.runs(S.0), [run("01 13:00", Running)]);
    w.live_until(at("2026-11-01T14:00:30Z"), 1, |_| TaskState::Failed);
    assert_eq!(w.runs(S.0), [run("01 13:00", Failed), run("01 14:00", Running)]);
    w.live(HOUR / 2, 1);
    assert_eq!(w.runs(S.0)[1], run("01 14:00", Succeeded));
}

#[test]
fn global_job_runs_on_all_nodes_at_its_time_only() {
    let mut w = Testbed::at_noon();
    w.put(S.0, ServiceSpec { mode: ServiceMode::GlobalJob, ..spec("job", &[("", "0 * * * *")]) }).unwrap();
    w.live(HOUR, 60);
    assert_eq!(w.running().len(), 2);
    w.live(HOUR / 2, 60);
    assert_eq!(w.runs(S.0), [run("01 13:00", Succeeded)]);
    w.node(3, |_| {});
    w.live(60, 60);
    assert_eq!(w.running().len(), 0, "a new node waits for the next run");
    w.live(HOUR / 2 - 60, 60);
    assert_eq!(w.running().len(), 3);
}

#[test]
fn new_rules_of_a_time_zone_move_the_next_run() {
    let mut w = Testbed::at_noon();
    w.job_of(&[("", "0 3 * * *")]);
    let old = w.store.service(S).unwrap().clone();
    let east = vec![skep_types::schedule::OffsetChange { at: Time(0), offset: 3600 }];
    let new = with_zone(&old, w.store.options(old.id).schedule().unwrap(), east.clone(), w.now).unwrap();
    let next = new.schedule.as_ref().unwrap().next.unwrap();
    assert_eq!((next.at, next.offset), (at("2026-11-02T02:00:00Z"), 3600));
    assert_eq!(with_zone(&new, w.store.options(new.id).schedule().unwrap(), east, w.now), None);
}

/// Scenario C16, and other labels.
#[test]
fn invalid_labels_are_rejected_with_the_correct_setting() {
    let mut w = Testbed::at_noon();
    w.put(1, spec("export", &[("", "@daily")])).unwrap();
    w.put(2, spec("plain", &[])).unwrap();
    let cases: &[(&[(&str, &str)], &str)] = &[
        (&[("", "0 0 30 2 *")], "label skep.schedule=0 0 30 2 *: this date never occurs"),
        (&[("", "61 * * * *")], "invalid minute 61"),
        (
            &[("", "@daily"), (".overlap", "queue")],
            "label skep.schedule.overlap=queue: the value must be skip, wait or replace",
        ),
        (&[("", "@daily"), (".late", "soon")], "label skep.schedule.late=soon: the value must be a duration"),
        (&[("", "@daily"), (".pause", "maybe")], "the value must be true or false"),
        (&[("", "@daily"), (".after", "export")], "not both"),
        (&[(".zone", "UTC")], "has no effect without skep.schedule"),
        (&[(".after", "export"), (".spread", "5m")], "label skep.schedule.spread has no effect with skep.schedule.after"),
        (&[(".after", "export,,")], "names of jobs, separated by commas"),
        (&[(".after", "exprt")], "service exprt not found"),
        (&[(".after", "plain")], "service plain has no schedule"),
        (&[(".after", "job")], "job would wait for itself"),
    ];
    for (labels, part) in cases {
        let error = w.put(S.0, spec("job", labels)).expect_err(part);
        assert!(error.contains(part), "{error}");
    }
    let service = ServiceSpec { mode: ServiceMode::Global, ..spec("web", &[("", "@daily")]) };
    assert!(ServiceOptions::parse(&service).schedule.unwrap_err().contains("set the mode to replicated-job or global-job"));
}

/// Clients create the services of a stack in any order.
#[test]
fn jobs_of_a_stack_find_each_other_without_prefix() {
    let mut w = Testbed::at_noon();
    let in_stack = |name: &str, labels: &[(&str, &str)]| {
        let mut spec = spec(&format!("shop_{name}"), labels);
        spec.labels.insert("com.docker.stack.namespace".into(), "shop".into());
        spec
    };
    w.put(3, in_stack("report", &[(".after", "export")])).unwrap();
    w.put(1, in_stack("export", &[("", "0 1 * * *")])).unwrap();
    w.live(DAY, 600);
    assert_eq!(w.starts(3), ["02 01:10"]);
    let cycle = w.put(1, in_stack("export", &[(".after", "report")])).unwrap_err();
    assert!(cycle.contains("shop_export would wait for itself, because of shop_report"), "{cycle}");
}

#[test]
fn update_replaces_a_task_that_has_not_started() {
    for mode in [ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 }, ServiceMode::GlobalJob] {
        let mut w = Testbed::at_noon();
        let mut job = ServiceSpec { mode: mode.clone(), ..spec("job", &[("", "0 * * * *")]) };
        job.task.resources.reserve_nano_cpus = 64_000_000_000;
        w.put(S.0, job).unwrap();
        w.live(2 * HOUR + 60, 600);
        assert_eq!((w.runs(S.0), w.running().len()), (vec![run("01 13:00", Running), run("01 14:00", Skipped)], 0));
        w.change(S.0, |s| s.task.resources.reserve_nano_cpus = 0);
        w.live(60, 600);
        let started: Vec<TaskId> = w.running().iter().map(|task| task.id).collect();
        assert!(!started.is_empty(), "{mode:?}");
        w.change(S.0, |s| s.task.container.image = "two".into());
        w.live(60, 600);
        assert_eq!(w.running().iter().map(|task| task.id).collect::<Vec<_>>(), started, "running tasks stay");
        w.live(600, 600);
        assert_eq!(w.runs(S.0)[0], run("01 13:00", Succeeded), "{mode:?}");
    }
}

#[test]
fn update_replaces_a_task_that_waits_for_its_restart() {
    let mut w = Testbed::at_noon();
    let mut job = spec("job", &[("", "0 * * * *")]);
    job.task.restart = Some(RestartPolicy { delay: Duration::from_secs(1800), max_attempts: 1, ..RestartPolicy::default() });
    w.put(S.0, job).unwrap();
    w.live_until(at("2026-11-01T13:05:00Z"), 60, |_| TaskState::Failed);
    w.change(S.0, |s| s.task.container.image = "corrected".into());
    w.settle();
    assert_eq!(w.running().iter().map(|task| task.revision).collect::<Vec<_>>(), [2]);
    w.live(120, 60);
    assert_eq!(w.runs(S.0), [run("01 13:00", Succeeded)]);
}

#[test]
fn run_that_hangs_is_a_problem() {
    let mut w = Testbed::at_noon();
    w.job_of(&[("", "0 * * * *")]);
    let problems = |w: &Testbed| alerts::problems(&w.store, &Default::default(), w.now);
    w.live(2 * HOUR, DAY);
    assert_eq!(problems(&w), [], "one skipped run");
    w.live(HOUR, DAY);
    let found = problems(&w).remove(0);
    assert_eq!(found.text, "service job: its run does not end, so later runs are skipped");
    assert_eq!(found.since, Some(at("2026-11-01T14:00:00Z")));
    w.change(S.0, |s| s.task.force_update += 1);
    w.live(60, DAY);
    assert_eq!(problems(&w), []);
}

#[test]
fn run_that_exceeds_its_time_limit_is_stopped_and_has_failed() {
    for mode in [ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 2 }, ServiceMode::GlobalJob] {
        let mut w = Testbed::at_noon();
        w.put(S.0, ServiceSpec { mode, ..spec("job", &[("", "0 * * * *"), (".timeout", "10m")]) }).unwrap();
        w.live(HOUR + 599, DAY);
        assert!(!w.running().is_empty());
        w.live(2, DAY);
        assert!(w.running().is_empty());
        assert!(crate::alerts::problems(&w.store, &Default::default(), w.now)[0].text.ends_with("exceeded its time limit"));
        w.live(HOUR, 60);
        assert_eq!(w.runs(S.0), [run("01 13:00", Failed), run("01 14:00", Succeeded)]);
    }
}
