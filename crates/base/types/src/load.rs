//! Load of the running tasks, on its way from the agents to the leader. Readings stay in memory and are never written to the log.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{ServiceId, TaskId, Time};

/// Max tasks in a report. A report must not delay the heartbeats that share its connection: it takes about 80 KB.
pub const MAX_REPORTED: usize = 1000;

/// Load of a running task.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
pub struct TaskLoad {
    /// CPU usage in cores, as an average since the previous reading.
    pub cores: f32,
    /// Memory in bytes, without the page cache.
    pub memory: u64,
    /// Open TCP connections, both accepted and outgoing ones. `None` if the task uses the host's own network.
    #[serde(default)]
    pub connections: Option<u64>,
    /// Accepted TCP connections per second since the previous reading. `None` also for the first reading of a task.
    #[serde(default)]
    pub accepts: Option<f32>,
    /// Time of the measurement. In a report, it is a time of the sender's clock.
    pub at: Time,
}

impl TaskLoad {
    /// True if all numbers are possible. A number from another node may be anything.
    fn is_valid(&self) -> bool {
        [Some(self.cores), self.accepts].into_iter().flatten().all(|number| number.is_finite() && number >= 0.0)
    }
}

/// Readings that a node sends to a manager, or a manager to the leader.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct LoadReport {
    /// Time at which the report was sent, by the sender's clock.
    pub sent: Time,
    /// At most [`MAX_REPORTED`] tasks.
    pub tasks: Vec<(TaskId, TaskLoad)>,
    /// Published TCP ports with new connections, if they are counted ([`crate::dataplane::IngressPort::counted`]). At most
    /// [`MAX_REPORTED`].
    #[serde(default)]
    pub ports: Vec<u16>,
    /// Services for which requests to their host names wait, because they have no task. At most [`MAX_REPORTED`].
    #[serde(default)]
    pub services: Vec<ServiceId>,
}

impl LoadReport {
    /// Returns the readings with times of the receiver's clock, which shows `now`. Clocks of nodes may differ by minutes. Impossible
    /// readings are left out.
    pub fn received(self, now: Time) -> impl Iterator<Item = (TaskId, TaskLoad)> {
        let sent = self.sent;
        let valid = self.tasks.into_iter().take(MAX_REPORTED).filter(|(_, load)| load.is_valid());
        valid.map(move |(task, load)| {
            let age = i64::try_from(sent.since(load.at).as_nanos()).unwrap_or(i64::MAX);
            (task, TaskLoad { at: Time(now.0.saturating_sub(age)), ..load })
        })
    }
}

/// The latest answer of a service's own source of a number, such as the length of a queue.
#[derive(Debug, Clone, PartialEq)]
pub struct SourceReading {
    /// The URL or command that has answered. The service may have another one by now.
    pub source: String,
    /// The number, which is finite and not negative, or the reason why there is none.
    pub number: Result<f64, String>,
    /// Time of the answer.
    pub at: Time,
}

/// The latest reading of each task, and of the sources of services.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct LoadReadings {
    tasks: BTreeMap<TaskId, TaskLoad>,
    sources: BTreeMap<ServiceId, SourceReading>,
    /// Time of the last new connection to published TCP ports.
    connected: BTreeMap<u16, Time>,
    /// Time of the last request that waited for a task of the service.
    requested: BTreeMap<ServiceId, Time>,
}

impl LoadReadings {
    /// Returns the number of tasks with a reading.
    #[must_use]
    pub fn task_count(&self) -> usize {
        self.tasks.len()
    }

    /// Returns the latest reading of a task. `None` if there is none yet, or if the task's node does not report load. The caller
    /// decides from [`TaskLoad::at`] whether the reading is too old.
    #[must_use]
    pub fn get(&self, task: TaskId) -> Option<&TaskLoad> {
        self.tasks.get(&task)
    }

    /// Returns all readings, ordered by task.
    pub fn iter(&self) -> impl Iterator<Item = (TaskId, &TaskLoad)> {
        self.tasks.iter().map(|(task, load)| (*task, load))
    }

    /// Adds a reading unless a later one is known.
    pub fn put(&mut self, task: TaskId, load: TaskLoad) {
        let latest = self.tasks.entry(task).or_insert(load);
        if latest.at <= load.at {
            *latest = load;
        }
    }

    /// Removes the readings of all other tasks.
    pub fn retain(&mut self, keep: impl Fn(TaskId) -> bool) {
        self.tasks.retain(|task, _| keep(*task));
    }

    /// Returns the time of the last new connection to a published TCP port whose connections are counted.
    #[must_use]
    pub fn connected(&self, port: u16) -> Option<Time> {
        self.connected.get(&port).copied()
    }

    /// Records a new connection to a published TCP port. There are at most as many records as ports.
    pub fn put_connected(&mut self, port: u16, at: Time) {
        self.connected.insert(port, at);
    }

    /// Returns the time of the last request to a host name of a service that had no task.
    #[must_use]
    pub fn requested(&self, service: ServiceId) -> Option<Time> {
        self.requested.get(&service).copied()
    }

    /// Records a request to a host name of a service without tasks.
    pub fn put_requested(&mut self, service: ServiceId, at: Time) {
        self.requested.insert(service, at);
    }

    /// Removes the requests to all other services.
    pub fn retain_requested(&mut self, keep: impl Fn(ServiceId) -> bool) {
        self.requested.retain(|service, _| keep(*service));
    }

    /// Returns the latest answer of a service's own source.
    #[must_use]
    pub fn source(&self, service: ServiceId) -> Option<&SourceReading> {
        self.sources.get(&service)
    }

    /// Replaces the answer of a service's own source.
    pub fn put_source(&mut self, service: ServiceId, reading: SourceReading) {
        self.sources.insert(service, reading);
    }

    /// Removes the answers of all other services.
    pub fn retain_sources(&mut self, keep: impl Fn(ServiceId) -> bool) {
        self.sources.retain(|service, _| keep(*service));
    }
}

impl FromIterator<(TaskId, TaskLoad)> for LoadReadings {
    fn from_iter<I: IntoIterator<Item = (TaskId, TaskLoad)>>(readings: I) -> Self {
        let mut all = Self::default();
        readings.into_iter().for_each(|(task, load)| all.put(task, load));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000_000;

    fn load(cores: f32, at: i64) -> TaskLoad {
        TaskLoad { cores, at: Time(at * SECOND), ..TaskLoad::default() }
    }

    #[test]
    fn report_is_received_with_times_of_the_receiver() {
        // The sender's clock is far ahead. The last time is after the report.
        let tasks = vec![(TaskId(1), load(0.5, 9000)), (TaskId(2), load(1.0, 9007)), (TaskId(3), load(2.0, 9999))];
        let report = LoadReport { sent: Time(9010 * SECOND), tasks, ..LoadReport::default() };
        let received: Vec<_> = report.received(Time(100 * SECOND)).map(|(task, load)| (task.0, load.at.0 / SECOND)).collect();
        assert_eq!(received, [(1, 90), (2, 97), (3, 100)]);
    }

    #[test]
    fn impossible_readings_are_ignored() {
        let accepts = |accepts| TaskLoad { accepts: Some(accepts), ..load(1.0, 1) };
        let invalid = [load(f32::NAN, 1), load(f32::INFINITY, 1), load(-1.0, 1), accepts(f32::NAN), accepts(-0.5)];
        let tasks = invalid.into_iter().chain([accepts(0.0)]).zip(1..).map(|(load, id)| (TaskId(id), load)).collect();
        let received = LoadReport { sent: Time(SECOND), tasks, ..LoadReport::default() }.received(Time(SECOND));
        assert_eq!(received.map(|(task, _)| task.0).collect::<Vec<_>>(), [6]);
    }

    #[test]
    fn latest_reading_of_a_task_is_kept() {
        let mut all: LoadReadings = [(TaskId(1), load(1.0, 5)), (TaskId(2), load(2.0, 5))].into_iter().collect();
        all.put(TaskId(1), load(3.0, 6));
        all.put(TaskId(1), load(4.0, 4));
        assert_eq!(all.get(TaskId(1)), Some(&load(3.0, 6)));
        all.retain(|task| task == TaskId(2));
        assert_eq!(all.iter().collect::<Vec<_>>(), [(TaskId(2), &load(2.0, 5))]);
    }
}
