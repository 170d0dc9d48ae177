//! Load of the host and its containers in the last 24 hours, in memory.
//!
//! Every minute, the counters of all running containers are read once. A container with figures for 24 hours takes 12 KB. The
//! figures are lost when the daemon restarts.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use skep_types::container::TASK_LABEL;
use skep_types::usage::{HostLoad, Load, LoadCounters, LoadFilter, LoadHistory, LoadSeries};

use crate::error::{Result, internal};
use crate::{Engine, lock};

/// Seconds between two samples. The load of a sample is the average since the previous one.
const STEP: u64 = 60;
/// Samples of 24 hours.
const SAMPLES: u64 = 1440;
/// Max containers with figures, so that they take at most 12 MB. The ones that ended first are forgotten.
const MAX_SERIES: usize = 1000;
/// Min time between two readings for the current load. More frequent requests get the same figures.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Key of the host among the containers.
const HOST: &str = "";

/// The counters of a container or of the host at one moment.
#[derive(Debug, Clone, Default)]
struct Reading {
    /// ID of the task, or of a container that does not belong to a task. [`HOST`] for the host.
    id: String,
    /// ID of the service. Empty for other containers.
    service: String,
    name: String,
    counters: LoadCounters,
    /// Time since the container started.
    age: Duration,
}

/// A sample in a compact form.
#[derive(Debug, Clone, Copy)]
struct Sample {
    /// CPU usage in cores. Not a number if it is unknown.
    cores: f32,
    /// Memory in KiB.
    memory: u32,
}

impl Sample {
    const UNKNOWN: Self = Self { cores: f32::NAN, memory: 0 };

    fn load(self) -> Option<Load> {
        (!self.cores.is_nan()).then(|| Load { cores: self.cores, memory: u64::from(self.memory) << 10 })
    }
}

/// The figures of a container or of the host.
#[derive(Debug, Default)]
struct Series {
    service: String,
    name: String,
    samples: VecDeque<Sample>,
    /// Number of the step after the last sample. Steps are counted from 1970.
    next: u64,
    /// Time and CPU time of the last sample.
    sampled: Option<(Instant, u64)>,
    /// Time and CPU time of the last reading for the current load, and its result.
    latest: Option<(Instant, u64, Load)>,
}

/// Returns the average CPU usage in cores since an earlier reading, or since the start of a container that is younger than `limit`.
fn cores(before: Option<(Instant, u64)>, at: Instant, reading: &Reading, limit: Duration) -> Option<f32> {
    let (time, used) = match before {
        Some((time, cpu)) => (at.saturating_duration_since(time), reading.counters.cpu.checked_sub(cpu)?),
        None if reading.age <= limit => (reading.age, reading.counters.cpu),
        None => return None,
    };
    (!time.is_zero()).then(|| (used as f64 / time.as_nanos() as f64) as f32)
}

/// The figures of all containers and of the host.
#[derive(Debug, Default)]
struct LoadFigures {
    series: BTreeMap<String, Series>,
}

impl LoadFigures {
    fn of(&mut self, reading: &Reading) -> &mut Series {
        let new = || Series { service: reading.service.clone(), name: reading.name.clone(), ..Series::default() };
        self.series.entry(reading.id.clone()).or_insert_with(new)
    }

    /// Adds the samples of a step.
    fn record(&mut self, step: u64, at: Instant, readings: &[Reading]) {
        for reading in readings {
            let series = self.of(reading);
            let missed = match step.checked_sub(series.next) {
                _ if series.samples.is_empty() => 0,
                Some(missed) => missed.min(SAMPLES),
                // The clock was set back.
                None => continue,
            };
            let latest = series.latest.map(|(time, cpu, _)| (time, cpu));
            let load = cores(series.sampled.or(latest), at, reading, Duration::from_secs(STEP));
            let memory = u32::try_from(reading.counters.memory >> 10).unwrap_or(u32::MAX);
            series.samples.extend((0..missed).map(|_| Sample::UNKNOWN));
            series.samples.push_back(load.map_or(Sample::UNKNOWN, |cores| Sample { cores, memory }));
            while series.samples.len() as u64 > SAMPLES {
                series.samples.pop_front();
            }
            series.next = step + 1;
            series.sampled = Some((at, reading.counters.cpu));
        }
        self.series.retain(|_, series| series.next + SAMPLES > step);
        while self.series.len() > MAX_SERIES {
            let first = self.series.iter().filter(|(id, _)| *id != HOST).min_by_key(|(_, series)| series.next);
            let Some(id) = first.map(|(id, _)| id.clone()) else { break };
            self.series.remove(&id);
        }
    }

    /// Returns the current load.
    fn now(&mut self, step: u64, at: Instant, readings: &[Reading]) -> HostLoad {
        let mut out = HostLoad::default();
        for reading in readings {
            let series = self.of(reading);
            if series.samples.is_empty() {
                // The series is kept for as long as if it had a sample.
                series.next = step;
            }
            let load = match series.latest {
                Some((time, _, load)) if at.saturating_duration_since(time) < MIN_INTERVAL => load,
                latest => {
                    let before = latest.map(|(time, cpu, _)| (time, cpu)).max(series.sampled);
                    let cores = cores(before, at, reading, Duration::MAX).unwrap_or(0.0);
                    let load = Load { cores, memory: reading.counters.memory };
                    series.latest = Some((at, reading.counters.cpu, load));
                    load
                }
            };
            if reading.id == HOST {
                out.host = load;
            } else {
                out.containers.insert(reading.id.clone(), load);
            }
        }
        out
    }

    /// Returns the figures up to a step, aligned with each other.
    fn history(&self, step: u64, filter: &LoadFilter) -> LoadHistory {
        let matches = |id: &str, series: &Series| match filter {
            LoadFilter::Host => id == HOST,
            LoadFilter::Task(task) => id == task,
            LoadFilter::Service(service) => id != HOST && series.service == *service,
        };
        let found: Vec<_> =
            self.series.iter().filter(|(id, series)| matches(id, series) && !series.samples.is_empty()).collect();
        let begin = |series: &Series| series.next - series.samples.len() as u64;
        let first = found.iter().map(|(_, series)| begin(series)).min().unwrap_or(step).max((step + 1).saturating_sub(SAMPLES));
        let values = |series: &Series| {
            let at = |step: u64| series.samples.get(usize::try_from(step.checked_sub(begin(series))?).ok()?)?.load();
            (first..=step).map(at).collect()
        };
        let series = found.into_iter().map(|(id, series)| LoadSeries {
            id: id.clone(),
            name: series.name.clone(),
            values: values(series),
        });
        LoadHistory { step: STEP, start: first * STEP, series: series.collect() }
    }
}

/// The load of this host.
#[derive(Debug, Default)]
pub(crate) struct LoadTable(std::sync::Mutex<LoadFigures>);

fn since_1970() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// The last step that has ended.
fn last_step() -> u64 {
    (since_1970().as_secs() / STEP).saturating_sub(1)
}

impl Engine {
    /// Records the load once in each step. All hosts do this at the same time, so that their figures can be compared.
    pub(crate) async fn record_load(engine: Weak<Self>) {
        if let Some(engine) = engine.upgrade() {
            // The figures of the host, and of containers that kept running, need a first reading. An error appears again below.
            let _ = engine.load_now().await;
        }
        loop {
            let now = since_1970();
            let next = Duration::from_secs((now.as_secs() / STEP + 1) * STEP);
            tokio::time::sleep(next - now).await;
            let Some(engine) = engine.upgrade() else { return };
            match engine.read_load().await {
                Ok((at, readings)) => lock(&engine.load.0).record(last_step(), at, &readings),
                Err(e) => tracing::warn!(error = %e, "the load of the containers was not recorded"),
            }
        }
    }

    /// Reads the counters of the host and of all running containers.
    async fn read_load(&self) -> Result<(Instant, Vec<Reading>)> {
        let runtime = Arc::clone(&self.runtime);
        let now = crate::now();
        let running = self.containers().into_iter().filter(|container| container.is_running());
        let all: Vec<(String, Reading)> = running
            .map(|container| {
                let info = container.info();
                let label = |key: &str| info.config.labels.get(key).cloned().unwrap_or_default();
                let (task, service) = (label(TASK_LABEL), label("com.docker.swarm.service.id"));
                // The name of a task's container ends with the ID of the task.
                let name = info.name.strip_suffix(&format!(".{task}")).unwrap_or(&info.name).to_owned();
                let id = if task.is_empty() { container.id.clone() } else { task };
                let age = now.since(info.started_at);
                (self.cgroup(&container), Reading { id, service, name, age, ..Reading::default() })
            })
            .collect();
        let read = tokio::task::spawn_blocking(move || {
            let host = Reading { id: HOST.to_owned(), counters: runtime.host_load(), age: Duration::MAX, ..Reading::default() };
            let containers = all.into_iter().map(|(cgroup, r)| Reading { counters: runtime.load(&cgroup), ..r });
            (Instant::now(), std::iter::once(host).chain(containers).collect())
        });
        read.await.map_err(|e| internal("read the load of the containers", e))
    }

    /// Returns the current load of the host and its running containers.
    ///
    /// # Errors
    /// 500 if the counters cannot be read.
    pub async fn load_now(&self) -> Result<HostLoad> {
        let (at, readings) = self.read_load().await?;
        Ok(lock(&self.load.0).now(last_step() + 1, at, &readings))
    }

    /// Returns the load of the last 24 hours.
    pub fn load_history(&self, filter: &LoadFilter) -> LoadHistory {
        lock(&self.load.0).history(last_step(), filter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(STEP);

    fn reading(id: &str, cpu_seconds: u64, age: Duration) -> Reading {
        let counters = LoadCounters { cpu: cpu_seconds * 1_000_000_000, memory: 1 << 20 };
        Reading { id: id.to_owned(), service: "s".to_owned(), name: format!("name-{id}"), counters, age }
    }

    fn cpu(history: &LoadHistory) -> Vec<Vec<Option<f32>>> {
        history.series.iter().map(|s| s.values.iter().map(|v| v.map(|v| v.cores)).collect()).collect()
    }

    #[test]
    fn samples_are_averages_of_a_step() {
        let (mut table, start) = (LoadFigures::default(), Instant::now());
        let old = Duration::from_secs(9999);
        table.record(100, start, &[reading("a", 500, old), reading("b", 15, MINUTE / 2)]);
        table.record(101, start + MINUTE, &[reading("a", 530, old)]);
        // Step 102 is missing: the host was suspended.
        table.record(103, start + 3 * MINUTE, &[reading("a", 650, old)]);
        let history = table.history(103, &LoadFilter::Service("s".to_owned()));
        assert_eq!((history.start, history.step), (100 * STEP, STEP));
        let expected = [vec![None, Some(0.5), None, Some(1.0)], vec![Some(0.5), None, None, None]];
        assert_eq!(cpu(&history), expected);
        assert_eq!(history.series[0].values[1].map(|load| load.memory), Some(1 << 20));
        assert!(table.history(103, &LoadFilter::Task("c".to_owned())).series.is_empty());
    }

    #[test]
    fn memory_is_bounded() {
        let (mut table, start) = (LoadFigures::default(), Instant::now());
        for i in 0..MAX_SERIES as u64 + 5 {
            table.record(i, start + MINUTE * i as u32, &[reading(HOST, i, MINUTE), reading(&format!("{i:05}"), 1, MINUTE)]);
        }
        assert_eq!(table.series.len(), MAX_SERIES);
        assert!(table.series.contains_key(HOST) && !table.series.contains_key("00005"));
        for i in 2000..2000 + SAMPLES + 9 {
            table.record(i, start + MINUTE * i as u32, &[reading(HOST, i, MINUTE)]);
        }
        assert_eq!((table.series.len(), table.series[HOST].samples.len() as u64), (1, SAMPLES));
        let history = table.history(2000 + SAMPLES + 8, &LoadFilter::Host);
        assert_eq!(history.series[0].values.len() as u64, SAMPLES);
    }

    #[test]
    fn current_load_is_measured_between_readings() {
        let (mut table, start) = (LoadFigures::default(), Instant::now());
        let mut now = |seconds: u64, cpu| {
            let at = start + Duration::from_secs(seconds);
            table.now(7, at, &[reading("a", cpu, Duration::from_secs(10))]).containers["a"].cores
        };
        // The first reading covers the time since the start.
        assert_eq!((now(0, 5), now(0, 9), now(10, 25)), (0.5, 0.5, 2.0));
        // Figures that were only requested do not appear in the history.
        assert!(table.history(7, &LoadFilter::Task("a".to_owned())).series.is_empty());
    }
}
