//! `/skep/v1/why`: the explanations of `skep why` and of the web page. This module fetches the objects, and `skep_explain` has the texts.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::{Path, State};
use skep_explain::{Summary, Swarm, listed};
use skep_own_api::why::{Explained, Explanation};
use skep_types::control::{Code, ControlRequest, ControlResponse, NodeView, TaskSelection, TaskSubset, TaskView};
use skep_types::history::STACK_LABEL;
use skep_types::object::{NodeState, Service, TaskState};
use skep_types::swarm_host::job_name;
use skep_types::volume_record::VolumeRecord;
use skep_types::{ServiceId, clock};

use crate::error::{ApiError, Handled, for_client};
use crate::swarm::cluster::unexpected;
use crate::swarm::{nodes, services, tasks};
use crate::{ApiState, DataStatus, body};

/// Max services that are explained at once. Each needs its tasks, and some lines on the screen.
const MAX_SERVICES: usize = 20;

/// Returns the service or task that `target` identifies. A task comes with its service unless that has been removed.
pub(crate) async fn find(app: &ApiState, target: &str) -> Handled<(Option<Arc<Service>>, Option<TaskView>)> {
    let service = match app.cluster.call(ControlRequest::GetService { target: target.to_owned() }).await {
        Ok(ControlResponse::Services(found)) => found.into_iter().next(),
        Ok(other) => return Err(unexpected(&other)),
        Err(e) if e.code == Code::NotFound => None,
        Err(e) => return Err(e.into()),
    };
    if service.is_some() {
        return Ok((service, None));
    }
    let missing = || ApiError::new(Code::NotFound, format!("no such task or service: {target}"));
    let task = match app.cluster.call(ControlRequest::GetTask { target: target.to_owned() }).await {
        Ok(ControlResponse::Tasks(found)) => found.into_iter().next().ok_or_else(missing)?,
        Ok(other) => return Err(unexpected(&other)),
        Err(e) if e.code == Code::NotFound => return Err(missing()),
        Err(e) => return Err(e.into()),
    };
    let service = services::fetch(app, ControlRequest::GetService { target: task.task.service.to_string() }).await;
    Ok((service.ok().and_then(|found| found.into_iter().next()), Some(task)))
}

/// Returns `None` for an object that does not exist.
fn existing<T>(result: Handled<T>) -> Handled<Option<T>> {
    match result {
        Err(error) if error.0.code == Code::NotFound => Ok(None),
        result => result.map(Some),
    }
}

async fn service_named(app: &ApiState, target: String) -> Handled<Option<Arc<Service>>> {
    Ok(existing(services::fetch(app, ControlRequest::GetService { target }).await)?.and_then(|mut found| found.pop()))
}

async fn sorted_services(app: &ApiState) -> Handled<Vec<Arc<Service>>> {
    let mut all = services::fetch(app, ControlRequest::ListServices).await?;
    all.sort_by(|a, b| skep_units::natural::compare(&a.spec.name, &b.spec.name));
    Ok(all)
}

async fn subset(app: &ApiState, only: TaskSubset) -> Handled<Vec<TaskView>> {
    tasks::fetch(app, ControlRequest::SelectTasks(TaskSelection { only: Some(only), ..TaskSelection::default() })).await
}

/// Gives tasks the states and errors that `service ps` shows.
async fn as_listed(app: &ApiState, views: Vec<TaskView>) -> Handled<Vec<TaskView>> {
    let mut views = tasks::with_orphans(app, views).await?;
    for view in &mut views {
        if let Some(error) = view.task.status.err.as_deref().map(for_client) {
            Arc::make_mut(&mut view.task).status.err = Some(error);
        }
    }
    Ok(views)
}

/// The objects that explanations refer to.
struct Facts {
    nodes: Vec<NodeView>,
    data: DataStatus,
    lost_volumes: Vec<VolumeRecord>,
    /// The tasks of the services that are explained.
    tasks: Vec<TaskView>,
    occupants: Vec<TaskView>,
}

impl Facts {
    async fn read(app: &ApiState) -> Handled<Self> {
        let nodes = nodes::fetch(app, ControlRequest::ListNodes).await?;
        let lost_volumes = app.cluster.info().await.cluster.map(|cluster| cluster.lost_volumes.clone()).unwrap_or_default();
        Ok(Self { nodes, data: app.cluster.data_status().await?, lost_volumes, tasks: Vec::new(), occupants: Vec::new() })
    }

    /// Reads the tasks of some services, and those that may occupy the nodes for which they wait.
    async fn with_tasks(mut self, app: &ApiState, of: &[Arc<Service>]) -> Handled<Self> {
        // An empty selection has all tasks.
        if !of.is_empty() {
            let selection =
                TaskSelection { services: of.iter().map(|service| service.id).collect(), ..TaskSelection::default() };
            self.tasks = as_listed(app, tasks::fetch(app, ControlRequest::SelectTasks(selection)).await?).await?;
        }
        if self.tasks.iter().any(|view| view.task.is_desired() && view.task.status.state == TaskState::Pending) {
            self.occupants = subset(app, TaskSubset::Exclusive).await?;
        }
        Ok(self)
    }

    fn swarm(&self) -> Swarm<'_> {
        let mut swarm = Swarm::new(&self.nodes, &self.data, clock::now());
        (swarm.occupants, swarm.lost_volumes) = (&self.occupants, &self.lost_volumes);
        swarm
    }
}

/// Keeps the first services. Returns a line that names the others, if there are any.
fn cut(services: &mut Vec<Arc<Service>>) -> Option<String> {
    let names: Vec<String> =
        services.drain(MAX_SERVICES.min(services.len())..).map(|service| service.spec.name.clone()).collect();
    (!names.is_empty()).then(|| format!("Further services with problems: {}. For details: skep why SERVICE", listed(&names)))
}

/// Lists the present problems of the swarm, as `skep why` does. It explains at most [`MAX_SERVICES`] services.
///
/// - Response: [`Explanation`]
pub(crate) async fn swarm(State(app): State<ApiState>) -> Handled {
    let (facts, all, counts) = (Facts::read(&app).await?, sorted_services(&app).await?, services::counts(&app).await?);
    let unsettled = subset(&app, TaskSubset::Troubled).await?;
    let mut troubled = skep_explain::troubled(&all, &unsettled, &counts, &facts.swarm());
    let further = cut(&mut troubled);
    let facts = facts.with_tasks(&app, &troubled).await?;
    let explain = move || {
        let swarm = facts.swarm();
        let Summary { all_clear, notes } = Summary::of(&all, &counts, &swarm);
        let parts = skep_explain::problems(&troubled, &facts.tasks, &swarm);
        let notes: Vec<String> = further.into_iter().chain(notes).collect();
        let lines = Vec::from_iter((parts.is_empty() && notes.is_empty()).then_some(all_clear));
        let starting = skep_explain::starting(&unsettled);
        Explanation { kind: Explained::Swarm, lines, parts, notes, starting, ..Explanation::default() }
    };
    body::computed(explain).await
}

/// Explains why a service or task does not run, as `skep why` does. The target can also be a stack, a node, or a container of the swarm
/// socket.
///
/// - Response: [`Explanation`]
pub(crate) async fn why(State(app): State<ApiState>, Path(target): Path<String>) -> Handled {
    let named = service_named(&app, target.clone()).await;
    let is_exact = |service: &Arc<Service>| service.spec.name == target || service.id.to_string() == target;
    // A short name of a stack is often the start of some ID.
    if !matches!(&named, Ok(Some(service)) if is_exact(service)) {
        let mut members = sorted_services(&app).await?;
        members.retain(|service| service.spec.labels.get(STACK_LABEL) == Some(&target));
        if !members.is_empty() {
            return group(&app, Explanation { kind: Explained::Stack, name: target, ..Explanation::default() }, members).await;
        }
    }
    if let Some(service) = named? {
        let facts = Facts::read(&app).await?.with_tasks(&app, std::slice::from_ref(&service)).await?;
        return body::computed(move || skep_explain::service(&service, &facts.tasks, &facts.swarm())).await;
    }
    if let Some((service, Some(found))) = existing(find(&app, &target).await)? {
        return task(&app, found, service).await;
    }
    if let Some(job) = service_named(&app, job_name(&target)).await?
        && let Some(found) = tasks::of_service(&app, job.id).await?.pop()
    {
        return task(&app, found, Some(job)).await;
    }
    let nodes = nodes::fetch(&app, ControlRequest::ListNodes).await?;
    match nodes.iter().find(|view| view.node.description.hostname == target || view.node.id.to_string() == target) {
        Some(view) => node(&app, view, target).await,
        None => lost_container(&app, &nodes, target).await,
    }
}

async fn task(app: &ApiState, view: TaskView, service: Option<Arc<Service>>) -> Handled {
    // Other tasks matter only if the nodes have no room for this one.
    let waiting = service.as_slice().iter().filter(|_| view.task.status.state == TaskState::Pending);
    let facts = Facts::read(app).await?.with_tasks(app, &Vec::from_iter(waiting.cloned())).await?;
    let shown = as_listed(app, vec![view.clone()]).await?.pop().unwrap_or(view);
    body::computed(move || skep_explain::task(&shown, service.as_deref().map(|own| (own, &facts.tasks[..])), &facts.swarm()))
        .await
}

async fn node(app: &ApiState, view: &NodeView, name: String) -> Handled {
    let node = &view.node;
    let health = view.health.filter(|_| node.manager.is_some());
    let reachability = health.map_or("", |health| if health.reachable { "reachable" } else { "unreachable" });
    let facts = [node.state.as_str(), node.spec.availability.as_str(), reachability, &node.message];
    let facts: Vec<&str> = facts.into_iter().filter(|fact| !fact.is_empty()).collect();
    let lines = vec![format!("Node {name}: {}.", facts.join(", "))];
    let selection = TaskSelection { nodes: [node.id].into(), ..TaskSelection::default() };
    let on_node = tasks::fetch(app, ControlRequest::SelectTasks(selection)).await?;
    let own: BTreeSet<ServiceId> = on_node.iter().map(|view| view.task.service).collect();
    let mut members = sorted_services(app).await?;
    members.retain(|service| own.contains(&service.id));
    group(app, Explanation { kind: Explained::Node, name, lines, ..Explanation::default() }, members).await
}

/// Adds the explanations of its services to that of a stack or node.
async fn group(app: &ApiState, mut whole: Explanation, mut members: Vec<Arc<Service>>) -> Handled {
    let facts = Facts::read(app).await?;
    let count = members.len();
    if count > MAX_SERVICES {
        let (unsettled, counts) = (subset(app, TaskSubset::Troubled).await?, services::counts(app).await?);
        members = skep_explain::troubled(&members, &unsettled, &counts, &facts.swarm());
        whole.lines.push(format!("{} of its {count} services have no problems.", count - members.len()));
    }
    whole.notes.extend(cut(&mut members));
    let facts = facts.with_tasks(app, &members).await?;
    let explain = move || {
        let swarm = facts.swarm();
        for service in &members {
            let own: Vec<TaskView> = facts.tasks.iter().filter(|view| view.task.service == service.id).cloned().collect();
            whole.parts.push(skep_explain::service(service, &own, &swarm));
        }
        whole
    };
    body::computed(explain).await
}

/// Explains a container of the swarm socket that was on a lost node. Its task stays until the node returns, or for a day.
async fn lost_container(app: &ApiState, nodes: &[NodeView], name: String) -> Handled {
    let (mut removed, job) = (subset(app, TaskSubset::Removed).await?, job_name(&name));
    removed.retain(|view| view.task.service_name == job);
    let had_it = |host: &&NodeView| {
        host.node.state == NodeState::Down && removed.iter().any(|view| view.task.node == Some(host.node.id))
    };
    let missing = || ApiError::new(Code::NotFound, format!("no such task or service: {name}"));
    let node = &nodes.iter().find(had_it).ok_or_else(missing)?.node.description.hostname;
    let lines =
        vec![format!("Container {name} was lost with node {node}, which is down. It is not restarted: create it again.")];
    body::computed(move || Explanation { kind: Explained::Task, name, lines, ..Explanation::default() }).await
}
