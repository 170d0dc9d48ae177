//! `GET /skep/v1/load/services`: the current load of all services, from the readings that agents send to the leader.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use skep_own_api::load::{BusiestTask, ServiceLoad};
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::load::TaskLoad;
use skep_types::object::{Node, Service, Task, TaskState};
use skep_types::spec::ServiceMode;
use skep_types::watch::SwarmObjects;
use skep_types::{ServiceId, TaskId, Time};

use crate::ApiState;
use crate::error::Handled;
use crate::swarm::cluster::unexpected;

/// Readings that are older than this do not count. Agents send one every ten seconds, and two may be lost.
const MAX_AGE: Duration = Duration::from_secs(35);

/// Rounds to thousandths.
fn rounded(number: f32) -> f64 {
    (f64::from(number) * 1e3).round() / 1e3
}

/// Returns the name of a task as users know it: with its slot or, for global services, with its node.
fn name(service: &str, task: &Task, nodes: &BTreeMap<skep_types::NodeId, &Node>) -> String {
    if task.slot != 0 {
        return format!("{service}.{}", task.slot);
    }
    let node = task.node.map(|id| nodes.get(&id).map_or_else(|| id.to_string(), |node| node.description.hostname.clone()));
    format!("{service}.{}", node.unwrap_or_default())
}

/// Adds the load of a service's tasks, of which `tasks` contains those that should be running.
fn sum(
    service: &Service,
    tasks: &[&Task],
    loads: &BTreeMap<TaskId, TaskLoad>,
    nodes: &BTreeMap<skep_types::NodeId, &Node>,
) -> ServiceLoad {
    let running: Vec<&Task> = tasks.iter().copied().filter(|task| task.status.state == TaskState::Running).collect();
    let known: Vec<(&Task, &TaskLoad)> = running.iter().filter_map(|task| Some((*task, loads.get(&task.id)?))).collect();
    let busiest = known.iter().max_by(|(_, a), (_, b)| a.cores.total_cmp(&b.cores));
    let accepts = known.iter().filter_map(|(_, load)| load.accepts).reduce(|a, b| a + b);
    ServiceLoad {
        id: service.id.to_string(),
        name: service.spec.name.clone(),
        running: running.len() as u64,
        desired: match service.spec.mode {
            ServiceMode::Replicated { replicas } => replicas,
            _ => tasks.len() as u64,
        },
        measured: known.len() as u64,
        cpu: rounded(known.iter().map(|(_, load)| load.cores).sum()),
        memory: known.iter().map(|(_, load)| load.memory).sum(),
        connections: known.iter().filter_map(|(_, load)| load.connections).reduce(|a, b| a + b),
        accepts: accepts.map(rounded),
        busiest: busiest.map(|(task, load)| BusiestTask {
            id: task.id.to_string(),
            name: name(&service.spec.name, task, nodes),
            cpu: rounded(load.cores),
        }),
    }
}

/// Returns the load of all services, the busiest first. `loads` are the readings at the leader's time `now`.
fn by_load(objects: &SwarmObjects, loads: Vec<(TaskId, TaskLoad)>, now: Time) -> Vec<ServiceLoad> {
    let loads: BTreeMap<_, _> = loads.into_iter().filter(|(_, load)| now.since(load.at) <= MAX_AGE).collect();
    let nodes = objects.nodes.iter().map(|node| (node.id, &**node)).collect();
    let mut tasks: BTreeMap<ServiceId, Vec<&Task>> = BTreeMap::new();
    for listed in &objects.tasks {
        let task = &*listed.task;
        if task.is_desired() && !task.status.state.is_terminal() {
            tasks.entry(task.service).or_default().push(task);
        }
    }
    let of = |service: &Service| sum(service, tasks.get(&service.id).map_or(&[], Vec::as_slice), &loads, &nodes);
    let mut all: Vec<ServiceLoad> = objects.services.iter().map(|service| of(service)).collect();
    all.sort_by(|a, b| b.cpu.total_cmp(&a.cpu).then(b.memory.cmp(&a.memory)).then(a.name.cmp(&b.name)));
    all
}

/// Returns the current load of all services.
///
/// - Response: an array of [`ServiceLoad`], the busiest first
pub(crate) async fn services(State(app): State<ApiState>) -> Handled {
    let (now, loads) = match app.cluster.call(ControlRequest::GetLoads).await? {
        ControlResponse::Loads { now, tasks } => (now, tasks),
        other => return Err(unexpected(&other)),
    };
    // Only managers answer the call above, and each of them has the tables.
    let objects = app.cluster.objects(None).map(|(_, objects)| objects).unwrap_or_default();
    Ok(Json(by_load(&objects, loads, now)).into_response())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use skep_types::spec::ServiceSpec;
    use skep_types::watch::ListedTask;

    use super::*;

    const NOW: Time = Time(100_000_000_000);

    fn service(id: u128, name: &str) -> Arc<Service> {
        let mode = ServiceMode::Replicated { replicas: 3 };
        Arc::new(Service::new(ServiceId(id), ServiceSpec { name: name.to_owned(), mode, ..ServiceSpec::default() }, Time(1)))
    }

    fn task(id: u128, service: u128, state: TaskState) -> ListedTask {
        let mut task = Task { slot: id as u64, ..Task::new(TaskId(id), ServiceId(service), "web") };
        task.status.state = state;
        ListedTask { task: Arc::new(task), own_image: None }
    }

    fn load(id: u128, cores: f32, connections: Option<u64>, age: i64) -> (TaskId, TaskLoad) {
        let at = Time(NOW.0 - age * 1_000_000_000);
        (TaskId(id), TaskLoad { cores, memory: 10, connections, accepts: connections.map(|c| c as f32 / 4.0), at })
    }

    #[test]
    fn services_are_sorted_by_the_load_of_their_running_tasks() {
        let objects = SwarmObjects {
            services: vec![service(1, "idle"), service(2, "web")],
            tasks: vec![
                task(1, 1, TaskState::Running),
                task(2, 2, TaskState::Running),
                task(3, 2, TaskState::Running),
                task(4, 2, TaskState::Failed),
            ],
            ..SwarmObjects::default()
        };
        // The reading of task 1 is too old.
        let loads = vec![load(1, 9.0, None, 60), load(2, 0.25, Some(6), 5), load(3, 0.5, Some(4), 5), load(4, 7.0, None, 5)];
        let all = by_load(&objects, loads, NOW);
        let shown: Vec<_> = all.iter().map(|s| (s.name.as_str(), s.running, s.desired, s.measured, s.cpu)).collect();
        assert_eq!(shown, [("web", 2, 3, 2, 0.75), ("idle", 1, 3, 0, 0.0)]);
        assert_eq!((all[0].memory, all[0].connections, all[0].accepts), (20, Some(10), Some(2.5)));
        assert_eq!(all[0].busiest, Some(BusiestTask { id: TaskId(3).to_string(), name: "web.3".to_owned(), cpu: 0.5 }));
        assert_eq!((all[1].connections, &all[1].busiest), (None, &None));
    }
}
