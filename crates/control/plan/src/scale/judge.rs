//! The rule that determines the number of tasks from their load. It is the one of Kubernetes' horizontal pod autoscaler, with a delay that
//! learns: if removed tasks are soon needed again, the next reduction takes twice as long.

use std::cmp::Ordering;
use std::time::Duration;

use skep_options::scale::{Metric, Scale, Target};
use skep_types::Time;
use skep_types::scale::{Countdown, ScaleChange, ScaleNote, ScaleStatus};

/// Time between two evaluations.
pub const INTERVAL: Duration = Duration::from_secs(15);
/// Relative difference between load and target that is ignored.
pub(super) const TOLERANCE: f64 = 0.1;
/// Evaluations are a few milliseconds late, and rounding errors must not add a task.
const ROUNDING: f64 = 1e-6;
/// Number of tasks that one evaluation may add to any service. Larger services may double.
const MAX_STEP: u64 = 4;
/// Max factor by which the countdown grows.
const MAX_PATIENCE: u32 = 8;
/// A countdown that was extended becomes shorter again after this time without another mistake. Many loads repeat every day.
const CALM: Duration = Duration::from_secs(24 * 3600);
/// After a longer time without readings, the countdown starts again. A new leader has its first readings sooner.
const MAX_GAP: Duration = Duration::from_secs(60);

/// The load of a service at one moment.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Reading {
    /// Desired number of tasks.
    pub replicas: u64,
    /// An update or a rollback is in progress.
    pub is_updating: bool,
    /// The load by each target in the settings.
    pub loads: Vec<Measured>,
    /// Reason why the service's own source has returned no number.
    pub source_error: String,
}

/// The load of a service by one metric.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Measured {
    /// Sum over the tasks that have a reading, or a number for the whole service.
    pub total: f64,
    /// Number of these tasks. 0 without any reading.
    pub tasks: u64,
}

impl Measured {
    /// Returns the average load of a task.
    #[must_use]
    pub fn average(self) -> f64 {
        self.total / self.tasks as f64
    }
}

impl FromIterator<f64> for Measured {
    fn from_iter<I: IntoIterator<Item = f64>>(loads: I) -> Self {
        loads.into_iter().fold(Self::default(), |sum, load| Self { total: sum.total + load, tasks: sum.tasks + 1 })
    }
}

/// The number of tasks that a metric requires.
struct Demand {
    wanted: u64,
    /// The measurement.
    cause: String,
}

/// Applies the formula to one metric. Returns `None` without any reading.
fn demand(target: &Target, replicas: u64, load: Measured) -> Option<Demand> {
    if load.tasks == 0 {
        return None;
    }
    let count = load.tasks as f64;
    let all = (replicas as f64).max(count);
    let (sum, value) = (load.total, target.value);
    let is_low = load.average() < value;
    // A task without a reading might be idle, or need its whole share. Assume whatever changes the number least.
    let sum = if is_low { sum + (all - count) * value } else { sum };
    let ratio = sum / all / value;
    let is_reversed = is_low != (ratio < 1.0);
    let wanted = if (ratio - 1.0).abs() <= TOLERANCE + ROUNDING || is_reversed {
        replicas
    } else {
        // Readings are finite and not negative. The cast limits numbers that are too large.
        (sum / value - ROUNDING).ceil() as u64
    };
    Some(Demand { wanted, cause: describe(target, load) })
}

/// Returns the highest demand of all metrics, and the first metric without readings.
fn highest(settings: &Scale, replicas: u64, reading: &Reading) -> (Option<Demand>, Option<Metric>) {
    let (mut top, mut missing) = (None::<Demand>, None);
    for (i, target) in settings.targets.iter().enumerate() {
        match demand(target, replicas, reading.loads.get(i).copied().unwrap_or_default()) {
            Some(demand) if top.as_ref().is_none_or(|top| demand.wanted > top.wanted) => top = Some(demand),
            Some(_) => {}
            None => missing = missing.or(Some(target.metric)),
        }
    }
    (top, missing)
}

/// Returns the demand to show. A number that differs by a tenth is not written again, because the load is never quite steady.
fn steady(old: Option<&ScaleNote>, wanted: u64, cause: &str) -> (u64, String) {
    match old {
        Some(ScaleNote::Limited { wanted: old, cause } | ScaleNote::Watching { wanted: old, cause })
            if old.abs_diff(wanted) <= old / 10 =>
        {
            (*old, cause.clone())
        }
        _ => (wanted, cause.to_owned()),
    }
}

/// Decides on the number of tasks. Returns the new state and the number, which is always within the limits of the settings.
#[must_use]
pub fn judge(settings: &Scale, status: &ScaleStatus, reading: &Reading, now: Time) -> (ScaleStatus, u64) {
    // Other rules decide whether no task is needed.
    let min = settings.min.max(1);
    let replicas = if settings.is_watching { reading.replicas } else { reading.replicas.clamp(min, settings.max) };
    let mut next = resume(settings, status, replicas, now);
    let (top, missing) = highest(settings, replicas, reading);
    let is_known = top.is_some();
    let Demand { wanted, cause } = top.unwrap_or(Demand { wanted: replicas, cause: String::new() });
    let permitted = wanted.clamp(min, settings.max);
    if settings.is_watching || is_known && permitted >= replicas {
        next.countdown = None;
    }
    if let Some(metric) = missing.filter(|_| permitted <= replicas) {
        let cause = if metric == Metric::Value { reading.source_error.clone() } else { String::new() };
        next.note = Some(no_readings(status, metric, cause, now));
        return (next, replicas);
    }
    let shown = || steady(status.note.as_ref(), if settings.is_watching { permitted } else { wanted }, &cause);
    if settings.is_watching {
        let (wanted, cause) = shown();
        next.note = (permitted != replicas).then_some(ScaleNote::Watching { wanted, cause });
        return (next, replicas);
    }
    if wanted > settings.max {
        let (wanted, cause) = shown();
        next.note = Some(ScaleNote::Limited { wanted, cause });
    }
    match permitted.cmp(&replicas) {
        Ordering::Equal => (next, replicas),
        Ordering::Greater => {
            learn(&mut next, settings, now);
            let number = permitted.min((2 * replicas).max(replicas + MAX_STEP));
            change(next, (replicas, number), cause, now)
        }
        Ordering::Less if reading.is_updating => {
            (next.countdown, next.note) = (None, Some(ScaleNote::Updating));
            (next, replicas)
        }
        Ordering::Less => match count_down(&mut next, permitted, &cause, now) {
            None => (next, replicas),
            Some(Countdown { most, cause, .. }) => {
                next.reduced_at = Some(now);
                change(next, (replicas, most), cause, now)
            }
        },
    }
}

/// Returns the state at the start of an evaluation.
fn resume(settings: &Scale, status: &ScaleStatus, replicas: u64, now: Time) -> ScaleStatus {
    let mut next = ScaleStatus { note: None, ..status.clone() };
    adjust_hold(&mut next, settings, now);
    let was_blind = match &status.note {
        Some(ScaleNote::NoReadings { since, .. }) => now.since(*since) > MAX_GAP,
        _ => false,
    };
    // The number may have been changed in the meantime.
    next.countdown.take_if(|countdown| was_blind || countdown.most >= replicas);
    if let Some(countdown) = &mut next.countdown {
        // The clock of the previous leader may have been fast.
        countdown.since = countdown.since.min(now);
    }
    next
}

/// Explains that a metric has no readings.
fn no_readings(status: &ScaleStatus, metric: Metric, cause: String, now: Time) -> ScaleNote {
    let since = match &status.note {
        Some(ScaleNote::NoReadings { since, .. }) => *since.min(&now),
        _ => now,
    };
    ScaleNote::NoReadings { since, metric: metric.as_str().to_owned(), cause }
}

/// Changes the number of tasks.
fn change(mut status: ScaleStatus, (from, to): (u64, u64), cause: String, at: Time) -> (ScaleStatus, u64) {
    status.record(ScaleChange { at, from, to, cause });
    (status, to)
}

/// Remembers the highest number of tasks that is needed during the countdown. Returns the countdown when it has ended.
fn count_down(status: &mut ScaleStatus, wanted: u64, cause: &str, now: Time) -> Option<Countdown> {
    let countdown = status.countdown.get_or_insert_with(|| Countdown { since: now, most: wanted, cause: cause.to_owned() });
    if wanted > countdown.most {
        (countdown.most, countdown.cause) = (wanted, cause.to_owned());
    }
    // An evaluation is never exactly on time.
    let is_over = now.since(countdown.since) + INTERVAL / 2 >= status.hold;
    if is_over { status.countdown.take() } else { None }
}

/// Extends the countdown if tasks are needed again soon after others were removed.
fn learn(status: &mut ScaleStatus, settings: &Scale, now: Time) {
    let Some(reduced_at) = status.reduced_at.take() else { return };
    if now.since(reduced_at) <= status.hold.saturating_mul(2) {
        status.hold = status.hold.saturating_mul(2).min(settings.hold.saturating_mul(MAX_PATIENCE));
        status.adjusted_at = Some(now);
    }
}

/// Keeps the countdown within its limits, which a user may have changed, and shortens it after a long calm period.
fn adjust_hold(status: &mut ScaleStatus, settings: &Scale, now: Time) {
    status.hold = status.hold.clamp(settings.hold, settings.hold.saturating_mul(MAX_PATIENCE));
    if status.adjusted_at.is_some_and(|at| now.since(at) >= CALM) {
        status.hold = (status.hold / 2).max(settings.hold);
        status.adjusted_at = Some(now);
    }
    if status.hold == settings.hold {
        status.adjusted_at = None;
    }
}

/// A mebibyte.
const MIB: f64 = 1_048_576.0;

/// Describes a measured load: `cpu 96 % of 70 %`.
fn describe(target: &Target, load: Measured) -> String {
    let (name, average) = (target.metric.as_str(), load.average());
    match (target.whole, target.metric) {
        (Some(whole), _) => format!("{name} {:.0} % of {:.0} %", average / whole * 100.0, target.value / whole * 100.0),
        (None, Metric::Cpu) => format!("{name} {average:.2} of {:.2} cores", target.value),
        (None, Metric::Memory) => format!("{name} {:.0} of {:.0} MiB", average / MIB, target.value / MIB),
        (None, Metric::Connections) => format!("{average:.0} {name} per task, target {:.0}", target.value),
        (None, Metric::Accepts) => format!("{average:.1} new connections per second and task, target {:.1}", target.value),
        (None, Metric::Value) => format!("value {}, {} per task", short(load.total), short(target.value)),
    }
}

/// Formats a number with at most two decimal places.
fn short(number: f64) -> String {
    let text = format!("{number:.2}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_above_the_target_are_not_described_as_a_part_of_it() {
        let target = Target { metric: Metric::Connections, value: 5.0, whole: None };
        assert_eq!(describe(&target, Measured { total: 36.0, tasks: 2 }), "18 connections per task, target 5");
    }
}
