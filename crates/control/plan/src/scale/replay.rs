//! Replays recorded load with other settings, to show what autoscaling would have done. The tasks share the load of their service evenly, so
//! the load of a task follows from their number.

use std::collections::VecDeque;
use std::time::Duration;

use skep_options::scale::{Metric, Scale, Target};
use skep_types::Time;
use skep_types::scale::{ScaleHistory, ScaleStatus, ScaleTrial, ScaleUsage, TargetHistory};

use super::judge::{INTERVAL, Measured, Reading, TOLERANCE, judge};

/// Period of a sample. Shorter ones would need more memory: a day takes 45 KB for each service.
const STEP: Duration = Duration::from_secs(60);
/// Recorded time.
const MAX_AGE: Duration = Duration::from_secs(24 * 3600);
/// Max changes in a result, the latest ones.
const MAX_CHANGES: usize = 50;

/// The average load of a service during one step.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Sample {
    at: Time,
    /// Number of tasks at the end.
    replicas: u32,
    /// Number of readings.
    readings: u16,
    /// Load of the whole service, in the order of [`Metric::ALL`]. Not a number without readings, because an option takes twice the space.
    loads: [f32; Metric::ALL.len()],
}

/// The load of a service during the last day.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct LoadRecord(VecDeque<Sample>);

impl LoadRecord {
    /// Adds the load at one moment, by each of [`Metric::ALL`].
    pub fn add(&mut self, replicas: u64, loads: [Measured; Metric::ALL.len()], now: Time) {
        // Far above the number of tasks that a swarm can run.
        let replicas = u32::try_from(replicas).unwrap_or(u32::MAX);
        // Tasks without a reading are assumed to have the same load as the others.
        let whole = |load: Measured| {
            if load.tasks == 0 { f32::NAN } else { (load.average() * (u64::from(replicas).max(load.tasks)) as f64) as f32 }
        };
        let loads = loads.map(whole);
        match self.0.back_mut().filter(|last| last.at <= now && now.since(last.at) < STEP) {
            Some(last) => {
                last.readings = last.readings.saturating_add(1);
                last.replicas = replicas;
                for (mean, load) in last.loads.iter_mut().zip(loads).filter(|(_, load)| !load.is_nan()) {
                    *mean = if mean.is_nan() { load } else { *mean + (load - *mean) / f32::from(last.readings) };
                }
            }
            None => {
                // The clock of this manager was ahead.
                self.0.retain(|sample| sample.at < now && now.since(sample.at) < MAX_AGE);
                self.0.push_back(Sample { at: now, replicas, readings: 1, loads });
            }
        }
    }

    /// Returns the load for some targets in even steps. The last step is `now`.
    #[must_use]
    pub fn history(&self, targets: &[Target], now: Time) -> ScaleHistory {
        let age = self.0.front().map_or(Duration::ZERO, |first| now.since(first.at)).min(MAX_AGE);
        let steps = u32::try_from(age.as_secs() / STEP.as_secs()).unwrap_or(0);
        let start = Time(now.0 - i64::try_from((STEP * steps).as_nanos()).unwrap_or(0));
        // A sample begins with the first reading after the previous one has ended, so it can last longer than a step.
        let sample_at = |time: Time| {
            let latest = self.0.partition_point(|sample| sample.at <= time).checked_sub(1)?;
            self.0.get(latest).filter(|sample| time.since(sample.at) < STEP + INTERVAL * 2)
        };
        let samples: Vec<Option<&Sample>> = (0..=steps).map(|step| sample_at(start.after(STEP * step))).collect();
        let of = |target: &Target| {
            let loads = samples.iter().map(|sample| sample.map(|sample| sample.load(target.metric, sample.replicas.into())));
            let averages = loads.map(|load| load.filter(|load| load.tasks > 0).map(Measured::average)).collect();
            TargetHistory { metric: target.metric.as_str().to_owned(), target: target.value, averages }
        };
        let replicas = samples.iter().map(|sample| sample.map(|sample| sample.replicas)).collect();
        ScaleHistory { start, step: STEP, replicas, targets: targets.iter().map(of).collect() }
    }

    /// Time of the last load. `None` if nothing was recorded.
    #[must_use]
    pub fn last(&self) -> Option<Time> {
        self.0.back().map(|sample| sample.at)
    }
}

impl Sample {
    fn load(&self, metric: Metric, tasks: u64) -> Measured {
        let load = f64::from(self.loads[metric as usize]);
        if load.is_nan() { Measured::default() } else { Measured { total: load, tasks } }
    }

    /// Adds this step to the usage with a number of tasks.
    fn count(&self, usage: &mut ScaleUsage, settings: &Scale, tasks: u64) {
        let is_first = usage.task_time.is_zero();
        usage.min = if is_first { tasks } else { usage.min.min(tasks) };
        usage.max = usage.max.max(tasks);
        // Far below the limit, also for a million tasks.
        usage.task_time += STEP.saturating_mul(u32::try_from(tasks).unwrap_or(u32::MAX));
        let is_above = settings.targets.iter().any(|target| {
            let load = self.load(target.metric, tasks);
            load.tasks > 0 && load.average() > target.value * (1.0 + TOLERANCE)
        });
        if is_above {
            usage.above_target += STEP;
        }
    }
}

/// Returns what autoscaling would have done with these settings.
///
/// # Errors
/// Returns the reason if nothing is known about the load.
pub fn replay(settings: &Scale, record: &LoadRecord) -> Result<ScaleTrial, String> {
    let settings = Scale { is_watching: false, ..settings.clone() };
    // A stopped service has no load.
    let samples: Vec<&Sample> = record.0.iter().filter(|sample| sample.replicas > 0).collect();
    let (Some(first), Some(last)) = (samples.first(), samples.last()) else {
        return Err("no load was recorded yet: try again in a minute".to_owned());
    };
    for target in &settings.targets {
        if samples.iter().all(|sample| sample.load(target.metric, 1).tasks == 0) {
            let name = target.metric.as_str();
            return Err(format!("no reading of {name} was recorded yet: tasks have one after 30 seconds"));
        }
    }
    let mut trial = ScaleTrial { since: first.at, until: last.at.after(STEP), ..ScaleTrial::default() };
    let mut status = ScaleStatus::new(settings.hold);
    let mut replicas = u64::from(first.replicas).clamp(settings.min.max(1), settings.max);
    let steps = u32::try_from(STEP.as_secs() / INTERVAL.as_secs()).unwrap_or(1);
    for sample in samples {
        for step in 0..steps {
            let loads = settings.targets.iter().map(|target| sample.load(target.metric, replicas)).collect();
            let reading = Reading { replicas, loads, ..Reading::default() };
            let (next, number) = judge(&settings, &status, &reading, sample.at.after(INTERVAL * step));
            if number != replicas {
                trial.changes.extend(next.changes.last().cloned());
                trial.number_of_changes += 1;
            }
            (status, replicas) = (next, number);
        }
        sample.count(&mut trial.simulated, &settings, replicas);
        sample.count(&mut trial.real, &settings, sample.replicas.into());
    }
    let surplus = trial.changes.len().saturating_sub(MAX_CHANGES);
    trial.changes.drain(..surplus);
    Ok(trial)
}

#[cfg(test)]
mod tests {
    use skep_options::scale::Target;

    use super::*;

    const HOUR: usize = 3600 / 15;

    fn settings(cores: f64) -> Scale {
        let targets = vec![Target { metric: Metric::Cpu, value: cores, whole: None }];
        Scale { min: 1, max: 10, targets, source: None, idle: None, hold: 5 * STEP, is_watching: true }
    }

    /// Records the load of four tasks, of which two have readings, every 15 seconds.
    fn record(cores: impl IntoIterator<Item = f64>) -> LoadRecord {
        let mut record = LoadRecord::default();
        for (cores, step) in cores.into_iter().zip(0_u32..) {
            let mut loads = [Measured::default(); Metric::ALL.len()];
            loads[0] = Measured { total: cores / 2.0, tasks: 2 };
            record.add(4, loads, Time(1_000_000_000_000).after(INTERVAL * step));
        }
        record
    }

    #[test]
    fn history_has_averages_in_even_steps_and_gaps_without_tasks() {
        let time = |seconds: i64| Time(seconds * 1_000_000_000);
        let mut record = LoadRecord::default();
        for (seconds, tasks) in [(0, 2), (70, 4), (300, 1)] {
            record.add(tasks, [Measured { total: 8.0, tasks }; Metric::ALL.len()], time(seconds));
        }
        let targets = [Target { metric: Metric::Connections, value: 3.0, whole: None }];
        let history = record.history(&targets, time(305));
        assert_eq!((history.start, history.replicas), (time(5), vec![Some(2), Some(2), Some(4), None, None, Some(1)]));
        assert_eq!(history.targets[0].averages, [Some(4.0), Some(4.0), Some(2.0), None, None, Some(8.0)]);
        assert_eq!(record.history(&targets, time(1_000_000)).replicas, [None; 1441]);
    }

    #[test]
    fn replay_shows_changes_and_their_cost() {
        // One hour with a load of 2 cores, then one with 6.
        let record = record([[2.0; HOUR], [6.0; HOUR]].concat());
        let trial = replay(&settings(1.0), &record).expect("recorded");
        let numbers: Vec<_> = trial.changes.iter().map(|change| (change.from, change.to)).collect();
        assert_eq!((numbers, trial.number_of_changes), (vec![(4, 2), (2, 6)], 2));
        assert_eq!((trial.simulated.min, trial.simulated.max, trial.real.min, trial.real.max), (2, 6, 4, 4));
        assert_eq!(trial.until.since(trial.since), 120 * STEP);
        assert_eq!(trial.real.task_time, 8 * 60 * STEP);
        assert_eq!((trial.real.above_target, trial.simulated.above_target), (60 * STEP, Duration::ZERO));
        assert_eq!(trial.changes[1].cause, "cpu 3.00 of 1.00 cores");
    }

    #[test]
    fn record_is_bounded_and_averages_each_minute() {
        let record = record((0..30 * HOUR).map(|step| (step % 4) as f64));
        assert_eq!(record.0.len(), 24 * 60);
        assert!(
            record.0.iter().all(|sample| sample.readings == 4 && (sample.loads[0] - 1.5).abs() < 0.01),
            "{:?}",
            record.0[5]
        );
        assert!(record.0.iter().all(|sample| sample.loads[1].is_nan()));
    }

    #[test]
    fn missing_records_are_explained() {
        let error = |record: &LoadRecord, metric| {
            let targets = vec![Target { metric, value: 1.0, whole: None }];
            replay(&Scale { targets, ..settings(1.0) }, record).expect_err("no record")
        };
        assert!(error(&LoadRecord::default(), Metric::Cpu).contains("no load was recorded yet"));
        assert!(error(&record([1.0]), Metric::Connections).contains("no reading of connections was recorded"));
    }
}
