//! Load of the tasks: on each manager the readings of its agents until the leader has them, and on the leader those of all
//! tasks. A new leader begins without readings and has all of them after one interval of the agents.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_plan::Dirty;
use skep_state::{ServiceTag, Store};
use skep_types::load::{LoadReadings, LoadReport, MAX_REPORTED, SourceReading, TaskLoad};
use skep_types::object::TaskState;
use skep_types::spec::Protocol;
use skep_types::sync::lock;
use skep_types::{NodeId, ServiceId, TaskId, Time};

use crate::shared::Shared;

/// Max readings that wait for the leader. This is what it accepts within the ten seconds after which agents send new ones. Older
/// readings are dropped first.
const MAX_WAITING: usize = 20 * MAX_REPORTED;
/// Beyond this number of readings, the leader adds only those that autoscaling needs. All are copied if one arrives during a plan.
const MAX_KEPT: usize = 100_000;
/// Interval for dropping the readings of tasks that have ended. In between, there are at most as many as tasks that ran.
const TIDY: Duration = Duration::from_secs(10);
/// Approximate max readings that are checked each time, which takes some milliseconds.
const TIDIED_AT_ONCE: usize = 5000;

#[derive(Debug, Default)]
struct LeaderReadings {
    all: Arc<LoadReadings>,
    tidied: Time,
    /// The part of the readings that was checked then.
    part: u128,
}

/// The readings that a manager has.
#[derive(Debug, Default)]
pub(crate) struct Loads {
    /// Readings from this manager's agents for the leader.
    waiting: Mutex<VecDeque<(NodeId, TaskId, TaskLoad)>>,
    /// The same for tasks whose services follow their load. They are sent first.
    waiting_scaled: Mutex<VecDeque<(NodeId, TaskId, TaskLoad)>>,
    /// Published ports with new connections, for the leader.
    waiting_ports: Mutex<BTreeSet<u16>>,
    /// Services without tasks for which requests wait, for the leader.
    waiting_services: Mutex<BTreeSet<ServiceId>>,
    leader: Mutex<LeaderReadings>,
}

/// True if a task may use resources.
fn runs(store: &Store, task: TaskId, node: Option<NodeId>) -> bool {
    store.task(task).is_some_and(|t| t.status.state <= TaskState::Running && node.is_none_or(|node| t.node == Some(node)))
}

/// True if the service of a task follows its load.
fn is_scaled(store: &Store, task: TaskId) -> bool {
    store.task(task).and_then(|task| store.service(task.service)).is_some_and(|service| service.scale.is_some())
}

/// Returns the tasks of a node whose services follow their load. Reads these services or the reported tasks, whichever are fewer.
fn scaled_tasks(store: &Store, node: NodeId, report: &LoadReport) -> BTreeSet<TaskId> {
    let services = || store.services_with(ServiceTag::Scaled);
    if services().nth(report.tasks.len()).is_none() {
        return services().flat_map(|service| store.tasks_of_service_on(service.id, node)).map(|task| task.id).collect();
    }
    report
        .tasks
        .iter()
        .map(|(task, _)| *task)
        .filter(|task| runs(store, *task, Some(node)) && is_scaled(store, *task))
        .collect()
}

impl Loads {
    /// Adds the readings of an agent. Those of tasks on other nodes are ignored.
    pub(crate) fn receive(&self, store: &Store, node: NodeId, report: LoadReport, now: Time) {
        lock(&self.waiting_ports).extend(report.ports.iter().take(MAX_REPORTED));
        let services = report.services.iter().take(MAX_REPORTED).filter(|id| store.service(**id).is_some());
        lock(&self.waiting_services).extend(services);
        let scaled = scaled_tasks(store, node, &report);
        let readings = report.received(now).map(|(task, load)| (node, task, load));
        let (scaled, others): (Vec<_>, Vec<_>) = readings.partition(|(_, task, _)| scaled.contains(task));
        for (queue, readings) in [(&self.waiting_scaled, scaled), (&self.waiting, others)] {
            let mut waiting = lock(queue);
            waiting.extend(readings);
            let excess = waiting.len().saturating_sub(MAX_WAITING);
            waiting.drain(..excess);
        }
    }

    /// Returns the next readings for the leader. They are not repeated if they do not arrive: new ones follow within seconds.
    pub(crate) fn next_report(&self, store: &Store, now: Time) -> LoadReport {
        let mut tasks = Vec::new();
        for queue in [&self.waiting_scaled, &self.waiting] {
            let mut waiting = lock(queue);
            let count = waiting.len().min(MAX_REPORTED - tasks.len());
            // Checked only now, because a large swarm drops most readings before.
            let own = waiting.drain(..count).filter(|(node, task, _)| runs(store, *task, Some(*node)));
            tasks.extend(own.map(|(_, task, load)| (task, load)));
        }
        let ports = std::mem::take(&mut *lock(&self.waiting_ports)).into_iter().collect();
        let services = std::mem::take(&mut *lock(&self.waiting_services)).into_iter().collect();
        LoadReport { sent: now, tasks, ports, services }
    }

    /// Adds the readings of a manager on the leader. Returns services without tasks to which clients have connected.
    pub(crate) fn take(&self, store: &Store, report: LoadReport, now: Time) -> BTreeSet<ServiceId> {
        if report.tasks.is_empty() && report.ports.is_empty() && report.services.is_empty() {
            return BTreeSet::new();
        }
        let mut guard = lock(&self.leader);
        let leader = &mut *guard;
        let is_due = now < leader.tidied || now.since(leader.tidied) >= TIDY;
        // Copies the readings only if a plan is using them.
        let all = Arc::make_mut(&mut leader.all);
        report.ports.iter().for_each(|port| all.put_connected(*port, now));
        let requested: Vec<ServiceId> = report.services.iter().filter(|id| store.service(**id).is_some()).copied().collect();
        requested.iter().for_each(|id| all.put_requested(*id, now));
        let owners = report.ports.iter().filter_map(|port| store.port_owner(Protocol::Tcp, *port)).chain(requested);
        let is_asleep = |id: &ServiceId| store.service(*id).is_some_and(|service| service.is_asleep());
        let woken = owners.filter(is_asleep).collect();
        for (task, load) in report.received(now).filter(|(task, _)| runs(store, *task, None)) {
            if all.task_count() < MAX_KEPT || all.get(task).is_some() || is_scaled(store, task) {
                all.put(task, load);
            }
        }
        if is_due {
            let parts = (all.task_count() / TIDIED_AT_ONCE + 1) as u128;
            let part = (leader.part + 1) % parts;
            // The first half of a task's id is random.
            all.retain(|task| (task.0 >> 64) % parts != part || runs(store, task, None));
            leader.part = part;
            all.retain_requested(|id| store.service(id).is_some());
            leader.tidied = now;
        }
        woken
    }

    /// Replaces the number from a service's own source.
    pub(crate) fn put_source(&self, service: ServiceId, reading: SourceReading) {
        Arc::make_mut(&mut lock(&self.leader).all).put_source(service, reading);
    }

    /// Forgets the numbers of all other services.
    pub(crate) fn retain_sources(&self, keep: impl Fn(ServiceId) -> bool) {
        Arc::make_mut(&mut lock(&self.leader).all).retain_sources(keep);
    }

    /// Forgets the readings of an earlier term.
    pub(crate) fn clear(&self) {
        *lock(&self.leader) = LeaderReadings::default();
    }

    /// Returns the latest reading of each task. Empty unless this manager is the leader.
    pub(crate) fn readings(&self) -> Arc<LoadReadings> {
        lock(&self.leader).all.clone()
    }
}

impl Shared {
    /// Adds the readings of a manager on the leader, and starts services to which clients have connected.
    pub(crate) fn take_loads(&self, report: LoadReport) {
        let loads = self.loads.take(&self.store(), report, self.clock.now());
        if !loads.is_empty() {
            self.tables.more_dirty(Dirty { loads, ..Dirty::default() });
            self.tables.planner.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use skep_state::{Op, Transaction};
    use skep_types::ServiceId;
    use skep_types::object::{Service, Task};
    use skep_types::scale::ScaleStatus;
    use skep_types::spec::ServiceSpec;

    use super::*;

    const NODE: NodeId = NodeId(1);

    /// Tables with the tasks 1 to `count` on [`NODE`].
    fn tables(count: u128) -> Store {
        let task = |id| {
            let task = Task { node: Some(NODE), ..Task::new(TaskId(id), ServiceId(1), "web") };
            Op::PutTask(Box::new(task))
        };
        let mut store = Store::default();
        store.apply(1, &Transaction::new(Time(1), vec![], (1..=count).map(task).collect())).unwrap();
        store
    }

    fn report(tasks: impl Iterator<Item = u128>, at: i64) -> LoadReport {
        let load = TaskLoad { cores: 1.0, at: Time(at), ..TaskLoad::default() };
        LoadReport { sent: Time(at), tasks: tasks.map(|id| (TaskId(id), load)).collect(), ..LoadReport::default() }
    }

    fn ids(readings: &LoadReadings) -> Vec<u128> {
        readings.iter().map(|(task, _)| task.0).collect()
    }

    #[test]
    fn agents_report_only_their_own_tasks() {
        let (store, loads) = (tables(2), Loads::default());
        loads.receive(&store, NodeId(2), report(1..=2, 5), Time(5));
        assert_eq!(loads.next_report(&store, Time(5)).tasks, []);
        loads.receive(&store, NODE, report(1..=3, 5), Time(5));
        loads.take(&store, loads.next_report(&store, Time(5)), Time(5));
        assert_eq!(ids(&loads.readings()), [1, 2]);
    }

    #[test]
    fn readings_for_autoscaling_survive_a_flood_of_others() {
        let count = 2 * MAX_WAITING as u128;
        let (mut store, loads) = (tables(count), Loads::default());
        let service = Service { scale: Some(Box::default()), ..Service::new(ServiceId(2), ServiceSpec::default(), Time(1)) };
        let task = Task { node: Some(NODE), ..Task::new(TaskId(0), service.id, "scaled") };
        store
            .apply(2, &Transaction::new(Time(1), vec![], vec![Op::PutService(Box::new(service)), Op::PutTask(Box::new(task))]))
            .unwrap();
        for first in (0..count).step_by(100) {
            loads.receive(&store, NODE, report(first..first + 100, 5), Time(5));
        }
        let sent = loads.next_report(&store, Time(5)).tasks;
        assert_eq!((sent[0].0, sent.len()), (TaskId(0), MAX_REPORTED));
    }

    #[test]
    fn requests_wake_only_sleeping_services() {
        let (mut store, loads) = (Store::default(), Loads::default());
        let service = |id: u128| {
            let mut service =
                Service::new(ServiceId(id), ServiceSpec { name: format!("s{id}"), ..ServiceSpec::default() }, Time(1));
            service.scale = Some(Box::new(ScaleStatus { is_asleep: id == 1, ..ScaleStatus::default() }));
            Op::PutService(Box::new(service))
        };
        store.apply(1, &Transaction::new(Time(1), vec![], vec![service(1), service(2)])).unwrap();
        let services = vec![ServiceId(1), ServiceId(2), ServiceId(3)];
        loads.receive(&store, NODE, LoadReport { services, ..LoadReport::default() }, Time(5));
        let report = loads.next_report(&store, Time(5));
        assert_eq!(report.services, [ServiceId(1), ServiceId(2)], "there is no third service");
        assert_eq!(loads.take(&store, report, Time(6)), [ServiceId(1)].into());
        let requested = [1, 2, 3].map(|id| loads.readings().requested(ServiceId(id)));
        assert_eq!(requested, [Some(Time(6)), Some(Time(6)), None]);
        assert_eq!(loads.next_report(&store, Time(7)).services, []);
    }

    #[test]
    fn readings_of_ended_tasks_are_dropped() {
        let loads = Loads::default();
        loads.take(&tables(3), report(1..=3, 5), Time(5));
        let later = Time(5).after(TIDY);
        loads.take(&tables(2), report(1..=1, later.0), later);
        assert_eq!(ids(&loads.readings()), [1, 2]);
        loads.clear();
        assert_eq!(ids(&loads.readings()), [0; 0]);
    }

    #[test]
    fn number_of_waiting_readings_is_bounded() {
        let (store, loads) = (tables(2), Loads::default());
        let half = MAX_REPORTED / 2;
        for at in 1..=50 {
            loads.receive(&store, NODE, report((1..=2).cycle().take(2 * half), at), Time(at));
        }
        let (mut sent, mut first) = (0, None);
        loop {
            let tasks = loads.next_report(&store, Time(60)).tasks;
            assert!(tasks.len() <= MAX_REPORTED);
            let Some((_, oldest)) = tasks.first() else { break };
            first = first.or(Some(oldest.at));
            sent += tasks.len();
        }
        assert_eq!((sent, first), (MAX_WAITING, Some(Time(31))));
    }
}
