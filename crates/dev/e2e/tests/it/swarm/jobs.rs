//! Scheduled jobs, controlled with the stock `docker` client.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::Value;
use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};
use skep_testkit::{images, skip};

use crate::swarm::needs;

/// Returns the recorded runs of a job, oldest first.
fn runs(bed: &Testbed, host: &str, job: &str) -> Vec<Value> {
    let service = bed.api(host, "GET", &format!("/services/{job}"), None).unwrap_or_default();
    service.pointer("/Schedule/Runs").and_then(Value::as_array).cloned().unwrap_or_default()
}

fn text<'a>(run: &'a Value, key: &str) -> &'a str {
    run[key].as_str().unwrap_or_default()
}

/// Returns a time of the API in seconds since 1970.
fn seconds(time: &str) -> Option<i64> {
    skep_cli::output::time::parse(time).and_then(|at| i64::try_from(at / 1_000_000_000).ok())
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

#[test]
fn scheduled_job_runs_on_time_although_the_leader_dies() {
    needs!();
    let Some(busybox) = images::busybox() else { return skip("needs the static busybox") };
    let bed = Testbed::swarm_with_defaults(3, 3);
    bed.load(images::archive(&busybox, "busybox:latest"));
    let create = "service create -d --name tick --mode replicated-job --label";
    let create: Vec<&str> = create.split(' ').chain(["skep.schedule=every 5s", "busybox", "true"]).collect();
    let _ = bed.docker("manager", &create).ok();
    let succeeded = |host: &str, after: &str| {
        wait("a successful run", || {
            let runs = runs(&bed, host, "tick");
            let fits = |run: &Value| text(run, "Outcome") == "succeeded" && text(run, "DueAt") > after;
            that(runs.iter().any(fits), format!("{runs:?}"))
        });
    };
    succeeded("manager", "");

    // The leader dies just before a run is due that would soon be too late.
    let create = "service create -d --name backup --mode replicated-job --label skep.schedule.late=20s --label";
    let create: Vec<&str> = create.split(' ').chain(["skep.schedule=every 30s", "busybox", "true"]).collect();
    let _ = bed.docker("manager", &create).ok();
    // Leaves some time for finding the leader.
    let due = (now().as_secs() + 5).next_multiple_of(30);
    let leader = wait("a leader", || bed.leader("manager"));
    let other = ["manager", "worker1", "worker2"].into_iter().find(|host| !leader.contains(host)).unwrap_or("manager");
    let last = runs(&bed, other, "tick").last().map(|run| text(run, "DueAt").to_owned()).unwrap_or_default();
    wait("the moment before the run", || that(now() + Duration::from_millis(500) >= Duration::from_secs(due), "too early"));
    bed.power_off(&leader);
    wait("a single run for the due time", || {
        let runs = runs(&bed, other, "backup");
        let of_time: Vec<&Value> = runs.iter().filter(|run| seconds(text(run, "DueAt")) == i64::try_from(due).ok()).collect();
        that(matches!(of_time[..], [run] if text(run, "Outcome") == "succeeded"), format!("{due}: {runs:?}"))
    });
    succeeded(other, &last);
    // Each due time counts exactly once, also those around the change of the leader.
    let runs = runs(&bed, other, "tick");
    for pair in runs.windows(2) {
        let end = pair[0]["Until"].as_str().unwrap_or(text(&pair[0], "DueAt"));
        assert_eq!(seconds(text(&pair[1], "DueAt")), seconds(end).map(|end| end + 5), "{runs:?}");
    }

    let shown = bed.skep(other, &["service", "runs", "tick"]).ok();
    assert!(shown.starts_with("DUE ") && shown.contains("succeeded") && shown.contains("tick: next run at "), "{shown}");
    // After a run of more than 5 s, the last one is a skipped one.
    wait("a success as the last result", || {
        let why = bed.skep(other, &["why", "tick"]).ok();
        assert!(why.contains("tick: next run at "), "{why}");
        that(why.contains("and succeeded"), why)
    });
    let paused = bed.docker(other, &["service", "update", "-d", "--label-add", "skep.schedule.pause=true", "tick"]);
    assert!(paused.code == 0 && paused.err.contains("the schedule is paused"), "{}{}", paused.out, paused.err);
    let _ = bed.docker(other, &["service", "rm", "tick", "backup"]).ok();
}

#[test]
fn flags_give_a_job_its_schedule() {
    needs!();
    let bed = Testbed::swarm(1, 1);
    let create = |args: &[&str]| {
        let command = ["service", "create", "--no-resolve-image", "--name", "backup"];
        bed.skep("manager", &[&command[..], args, &["busybox"]].concat())
    };
    create(&["--schedule", "0 3 * * *"]).fails("only jobs can have a schedule: set the mode to replicated-job or global-job");
    let job = |args: &[&str]| create(&[&["--mode", "replicated-job"][..], args].concat());
    job(&["--schedule", "61 * * * *"]).fails("label skep.schedule=61 * * * *: invalid minute 61");
    job(&["--schedule", "@daily", "--zone", "Europe/Berln"]).fails("unknown time zone: did you mean Europe/Berlin?");
    job(&["--after", "exprt"]).fails("service exprt not found");
    // The command does not wait until three o'clock.
    let made = job(&["--schedule", "0 3 * * *", "--zone", "Europe/Berlin", "--overlap", "wait"]);
    assert!(made.code == 0 && made.err.contains("03:00 Europe/Berlin"), "{}{}", made.out, made.err);
    let labels = bed.docker("manager", &["service", "inspect", "-f", "{{json .Spec.Labels}}", "backup"]).ok();
    assert!(labels.contains(r#""skep.schedule.overlap":"wait""#), "{labels}");
    assert_eq!(bed.docker("manager", &["service", "ps", "-q", "backup"]).ok(), "");
}

#[test]
fn clients_wait_only_for_runs_that_they_start_and_report_failures() {
    needs!();
    let Some(busybox) = images::busybox() else { return skip("needs the static busybox") };
    let bed = Testbed::swarm(1, 1);
    bed.load(images::archive(&busybox, "busybox:latest"));
    let skep = |line: &str| bed.skep("manager", &line.split(' ').collect::<Vec<_>>());
    let create = "service create --no-resolve-image --mode replicated-job --restart-condition none --name";
    skep(&format!("{create} once busybox false")).fails("job once has failed, and is not restarted: task: non-zero exit (1)");

    // The notice is left out during a run, and a frequent job may already have begun one.
    let made = bed.d("manager", &format!("{create} yearly --label skep.schedule=@yearly busybox false"));
    assert!(made.code == 0 && made.err.contains("yearly: next run "), "{}{}", made.out, made.err);
    assert!(made.err.contains(" at 00:00 UTC, in "), "{}", made.err);
    bed.d("manager", "service update --force yearly").fails("the run of the job has failed");
    skep("service update --force yearly").fails("job yearly has failed");
    let _ = bed.d("manager", "service update --args true yearly").ok();
    assert_eq!(runs(&bed, "manager", "yearly").len(), 2);
    let forced = bed.d("manager", "service update --force yearly").ok();
    assert!(forced.contains("job complete"), "{forced}");
    assert_eq!(bed.docker("manager", &["service", "inspect", "-f", "{{json .UpdateStatus}}", "yearly"]).ok(), "null");
}
