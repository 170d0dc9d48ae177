//! Load of the tasks on this host since the previous reading, for the managers.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use skep_types::TaskId;
use skep_types::container::TASK_LABEL;
use skep_types::load::TaskLoad;
use skep_types::usage::{LoadCounters, TcpCounters};

use crate::error::{Result, internal};
use crate::{Engine, lock};

/// The first reading of a younger task covers the time since its start. For an older task, for example after a restart of the daemon,
/// such an average would hide its current load.
const YOUNG: Duration = Duration::from_secs(30);

/// The counters of a task at one moment.
#[derive(Debug, Clone)]
struct TaskReading {
    task: TaskId,
    /// Time since the container started.
    age: Duration,
    counters: LoadCounters,
    /// `None` on the host's own network.
    tcp: Option<TcpCounters>,
}

/// The counters of the running tasks at the previous reading.
#[derive(Debug, Default)]
struct PreviousCounters(BTreeMap<TaskId, (Instant, LoadCounters, Option<TcpCounters>)>);

impl PreviousCounters {
    /// Replaces the counters and returns the load since then.
    fn replace(&mut self, at: Instant, readings: &[TaskReading]) -> Vec<(TaskId, TaskLoad)> {
        let load = |reading: &TaskReading| {
            let (time, cpu, accepted) = match self.0.get(&reading.task) {
                Some((before, counters, tcp)) => (at.saturating_duration_since(*before), counters.cpu, tcp.map(|t| t.accepted)),
                // All counters begin at zero.
                None if reading.age <= YOUNG => (reading.age, 0, Some(0)),
                None => return None,
            };
            let per_second = |now: u64, before: u64| now.checked_sub(before).map(|count| count as f64 / time.as_secs_f64());
            let load = TaskLoad {
                cores: (per_second(reading.counters.cpu, cpu)? / 1e9) as f32,
                memory: reading.counters.memory,
                connections: reading.tcp.map(|tcp| tcp.open),
                accepts: reading.tcp.zip(accepted).and_then(|(tcp, before)| Some(per_second(tcp.accepted, before)? as f32)),
                ..TaskLoad::default()
            };
            (!time.is_zero()).then_some((reading.task, load))
        };
        let loads = readings.iter().filter_map(load).collect();
        self.0 = readings.iter().map(|r| (r.task, (at, r.counters, r.tcp))).collect();
        loads
    }
}

/// The previous counters of this host's tasks.
#[derive(Debug, Default)]
pub(crate) struct TaskCounters(Mutex<PreviousCounters>);

impl Engine {
    /// Returns the load of the running tasks since the previous call. Their time is not set. Tasks without an earlier reading are left
    /// out, unless they have just started.
    ///
    /// # Errors
    /// 500 if the counters cannot be read.
    pub async fn task_loads(&self) -> Result<Vec<(TaskId, TaskLoad)>> {
        let (runtime, now) = (Arc::clone(&self.runtime), crate::now());
        let tasks: Vec<_> = self
            .containers()
            .into_iter()
            .filter(|container| container.is_running())
            .filter_map(|container| {
                let info = container.info();
                let task: TaskId = info.config.labels.get(TASK_LABEL)?.parse().ok()?;
                let pid = (!info.netns.is_empty()).then_some(info.pid);
                Some((task, now.since(info.started_at), self.cgroup(&container), pid))
            })
            .collect();
        let read = tokio::task::spawn_blocking(move || {
            let reading = |(task, age, cgroup, pid): (_, _, String, Option<i32>)| {
                let tcp = pid.and_then(|pid| runtime.tcp(pid));
                TaskReading { task, age, counters: runtime.load(&cgroup), tcp }
            };
            (Instant::now(), tasks.into_iter().map(reading).collect::<Vec<_>>())
        });
        let (at, readings) = read.await.map_err(|e| internal("read the load of the tasks", e))?;
        Ok(lock(&self.task_counters.0).replace(at, &readings))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(task: u128, age: u64, cpu: u64, accepted: u64) -> TaskReading {
        let counters = LoadCounters { cpu: cpu * 1_000_000_000, memory: 7 };
        let tcp = (task != 3).then_some(TcpCounters { open: 5, accepted });
        TaskReading { task: TaskId(task), age: Duration::from_secs(age), counters, tcp }
    }

    fn load(cores: f32, accepts: f32) -> TaskLoad {
        TaskLoad { cores, memory: 7, connections: Some(5), accepts: Some(accepts), ..TaskLoad::default() }
    }

    #[test]
    fn load_covers_the_time_since_the_previous_reading() {
        let (mut counters, start) = (PreviousCounters::default(), Instant::now());
        // The first task is young, the second has run for a long time.
        let first = counters.replace(start, &[reading(1, 10, 5, 20), reading(2, 9999, 700, 80)]);
        assert_eq!(first, [(TaskId(1), load(0.5, 2.0))]);
        let later = start + Duration::from_secs(10);
        let second = counters.replace(later, &[reading(1, 20, 25, 20), reading(2, 9999, 701, 100)]);
        assert_eq!(second, [(TaskId(1), load(2.0, 0.0)), (TaskId(2), load(0.1, 2.0))]);
        // Ended tasks are forgotten.
        assert!(counters.replace(later, &[]).is_empty() && counters.0.is_empty());
    }

    #[test]
    fn tasks_on_the_network_of_the_host_have_no_connections() {
        let loads = PreviousCounters::default().replace(Instant::now(), &[reading(3, 10, 5, 0)]);
        assert_eq!((loads[0].1.connections, loads[0].1.accepts), (None, None));
    }
}
