//! The schedule of a job as JSON. Docker has no such field; its clients ignore it.

use serde_json::{Value, json};
use skep_types::object::Service;
use skep_types::schedule::{JobSchedule, NextRun, Run, RunOutcome};
use skep_units::date::split;

/// Formats the local time in the zone of the schedule: `2027-03-28T03:00:00+02:00`.
pub(crate) fn local(next: &NextRun) -> String {
    let (date, time, _) = split((next.at.0 + i64::from(next.offset) * 1_000_000_000).into());
    let minutes = next.offset.abs() / 60;
    format!("{date}T{time}{}{:02}:{:02}", if next.offset < 0 { '-' } else { '+' }, minutes / 60, minutes % 60)
}

fn run(run: &Run) -> Value {
    let mut out = json!({"DueAt": run.due.rfc3339(), "Reason": run.cause.as_str(), "Outcome": run.outcome.as_str()});
    let times = [("Until", run.until), ("StartedAt", run.started), ("EndedAt", run.ended)];
    for (key, time) in times.into_iter().filter_map(|(key, time)| Some((key, time?))) {
        out[key] = json!(time.rfc3339());
    }
    if let Some(iteration) = run.iteration {
        out["JobIteration"] = json!({"Index": iteration});
    }
    out
}

pub(crate) fn schedule(schedule: &JobSchedule) -> Value {
    let mut out = json!({"Runs": schedule.runs.iter().map(run).collect::<Vec<_>>()});
    if let Some(next) = &schedule.next {
        out["NextRun"] = json!(local(next));
    }
    if let Some(due) = schedule.waiting {
        out["WaitingRun"] = json!(due.rfc3339());
    }
    if let Some(since) = schedule.stuck_since() {
        out["StuckSince"] = json!(since.rfc3339());
    }
    out
}

/// Ends the wait of Docker's client for a scheduled job. That client waits until the tasks of a job are complete, unless the status of an
/// update tells it to stop. Jobs have no updates, so the field is free.
pub(crate) fn end_wait(service: &Service, shown: &mut Value) {
    if service.schedule.is_none() {
        return;
    }
    let (state, message) = match skep_explain::requested_run(service) {
        Some(RunOutcome::Running | RunOutcome::Succeeded) => return,
        Some(outcome) => ("paused", format!("the run of the job has {}", outcome.as_str())),
        None => ("completed", "the job runs on its schedule".to_owned()),
    };
    shown["UpdateStatus"] = json!({"State": state, "Message": message});
}

#[cfg(test)]
mod tests {
    use skep_explain::schedule_notice as notice;
    use skep_types::schedule::RunCause;
    use skep_types::spec::{ServiceMode, ServiceSpec};
    use skep_types::{ServiceId, Time};

    use super::*;

    #[test]
    fn schedule_is_shown_in_local_time() {
        let due = Time(1_806_195_600_000_000_000);
        let missed = Run {
            due: Time(1_000_000_000),
            until: None,
            cause: RunCause::Schedule,
            iteration: None,
            started: None,
            ended: None,
            outcome: RunOutcome::Missed,
        };
        let state = JobSchedule { next: Some(NextRun { at: due, offset: 7200 }), runs: vec![missed], ..Default::default() };
        let shown = schedule(&state);
        assert_eq!(shown["NextRun"], "2027-03-28T03:00:00+02:00");
        let run = json!({"DueAt": "1970-01-01T00:00:01.000000000Z", "Reason": "schedule", "Outcome": "missed"});
        assert_eq!(shown["Runs"], json!([run]));
        assert_eq!(local(&NextRun { at: Time(0), offset: -12_600 }), "1969-12-31T20:30:00-03:30");

        let spec = ServiceSpec { name: "backup".into(), mode: ServiceMode::GlobalJob, ..ServiceSpec::default() };
        let mut service = Service::new(ServiceId(1), spec, Time(1));
        assert_eq!(notice(&service, Time(1)), None);
        service.schedule = Some(Box::new(state));
        let text = notice(&service, Time(due.0 - 7_200_000_000_000)).unwrap_or_default();
        assert_eq!(text, "backup: next run at 03:00 UTC, in 2 hours");
    }

    #[test]
    fn pause_is_confirmed_during_a_run() {
        let (cause, outcome) = (RunCause::Schedule, RunOutcome::Running);
        let run = Run { due: Time(1), until: None, cause, iteration: None, started: Some(Time(1)), ended: None, outcome };
        let spec = ServiceSpec { name: "backup".into(), mode: ServiceMode::GlobalJob, ..ServiceSpec::default() };
        let mut service = Service::new(ServiceId(1), spec, Time(1));
        service.schedule = Some(Box::new(JobSchedule { runs: vec![run], ..Default::default() }));
        assert_eq!(notice(&service, Time(2)), None);
        service.spec.labels.insert("skep.schedule.pause".to_owned(), "true".to_owned());
        let text = notice(&service, Time(2)).unwrap_or_default();
        assert!(text.starts_with("backup: the schedule is paused"), "{text}");
    }
}
