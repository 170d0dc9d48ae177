//! Services without work: their last tasks are removed after a while, and new work starts them again.

use skep_options::hosts;
use skep_options::scale::{Metric, Scale};
use skep_types::Time;
use skep_types::load::LoadReadings;
use skep_types::object::Service;
use skep_types::scale::{ScaleChange, ScaleStatus};
use skep_types::spec::{Protocol, PublishMode};
use skep_units::duration;

use super::judge::{INTERVAL, Measured};

/// The work of a service at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Work {
    /// A client has connected since the last evaluation, or its request waits for a task.
    is_requested: bool,
    /// Connections are open, the service's own number is above zero, or one of them is not known.
    is_busy: bool,
    /// The service's own number is known, and above zero.
    is_waiting: bool,
}

impl Work {
    /// Reads the work of a service with this number of tasks. `loads` are its loads by each metric.
    pub(super) fn read(
        service: &Service,
        settings: &Scale,
        loads: &[Measured; Metric::ALL.len()],
        number: Option<f64>,
        (readings, replicas, now): (&LoadReadings, u64, Time),
    ) -> Self {
        let mut ports =
            service.ports.iter().filter(|p| p.protocol == Protocol::Tcp && p.mode == PublishMode::Ingress).peekable();
        let connections = loads[Metric::Connections as usize];
        // The entries for host names connect to the tasks, too.
        let has_clients = ports.peek().is_some() || hosts::has_host(&service.spec);
        let has_connections = has_clients && (connections.tasks < replicas || connections.total > 0.0);
        let has_number = settings.source.is_some() && number != Some(0.0);
        let is_recent = |at: Option<Time>| at.is_some_and(|at| now.since(at) < INTERVAL);
        Self {
            is_requested: ports.any(|p| is_recent(readings.connected(p.published)))
                || is_recent(readings.requested(service.id)),
            is_busy: has_connections || has_number,
            is_waiting: number.is_some_and(|number| number > 0.0),
        }
    }
}

/// Removes all tasks of a service that has had no work for the configured time. `next` is the result of the other rules.
pub(super) fn rest(
    settings: &Scale,
    replicas: u64,
    next: (ScaleStatus, u64),
    work: Work,
    needs_tasks: bool,
    now: Time,
) -> (ScaleStatus, u64) {
    let (mut status, number) = next;
    let Some(idle) = settings.idle.filter(|_| !settings.is_watching && !needs_tasks && !work.is_busy && !work.is_requested)
    else {
        status.idle_since = None;
        return (status, number);
    };
    // The clock of the previous leader may have been fast.
    let since = (*status.idle_since.get_or_insert(now)).min(now);
    // An evaluation is never exactly on time.
    if now.since(since) + INTERVAL / 2 < idle {
        return (status, number);
    }
    let cause = format!("no work for {}", duration::format(i64::try_from(idle.as_nanos()).unwrap_or(i64::MAX)));
    (status.countdown, status.note, status.idle_since, status.is_asleep) = (None, None, None, true);
    status.record(ScaleChange { at: now, from: replicas, to: 0, cause });
    (status, 0)
}

/// Starts a service without tasks if there is new work.
pub(super) fn wake(status: &ScaleStatus, work: Work, now: Time) -> (ScaleStatus, u64) {
    let cause = match work {
        Work { is_requested: true, .. } => "a client connects",
        Work { is_waiting: true, .. } => "work is waiting",
        _ => return (status.clone(), 0),
    };
    let mut status = ScaleStatus { is_asleep: false, ..status.clone() };
    status.record(ScaleChange { at: now, from: 0, to: 1, cause: cause.to_owned() });
    (status, 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const BUSY: Work = Work { is_requested: false, is_busy: true, is_waiting: false };
    const REQUESTED: Work = Work { is_requested: true, is_busy: false, is_waiting: false };

    #[test]
    fn service_sleeps_after_a_time_without_work() {
        let idle = Some(4 * INTERVAL);
        let hold = Duration::from_secs(300);
        let settings = Scale { min: 0, max: 3, targets: vec![], source: None, idle, hold, is_watching: false };
        let steps = |work: &[Work], is_updating| {
            let (mut status, mut number, mut now) = (ScaleStatus::new(hold), 2, Time(1_000_000_000_000));
            for work in work {
                now = now.after(INTERVAL);
                (status, number) = rest(&settings, 2, (status, 2), *work, is_updating, now);
            }
            (number, status.is_asleep)
        };
        let quiet = Work::default();
        assert_eq!(steps(&[quiet; 4], false), (2, false));
        assert_eq!(steps(&[quiet; 5], false), (0, true));
        assert_eq!(steps(&[quiet; 50], true), (2, false), "during an update");
        for work in [BUSY, REQUESTED] {
            assert_eq!(steps(&[quiet, quiet, quiet, quiet, work, quiet, quiet, quiet, quiet], false), (2, false), "{work:?}");
        }
    }

    #[test]
    fn new_work_starts_a_task() {
        let asleep = ScaleStatus { is_asleep: true, ..ScaleStatus::default() };
        let waiting = Work { is_waiting: true, is_busy: true, is_requested: false };
        for (work, number) in [(Work::default(), 0), (BUSY, 0), (REQUESTED, 1), (waiting, 1)] {
            let (status, started) = wake(&asleep, work, Time(1));
            assert_eq!((started, status.is_asleep), (number, number == 0), "{work:?}");
        }
    }
}
