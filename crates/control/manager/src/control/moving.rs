//! Requests about volumes that move to another node with their task. The checks name the next step for each mistake;
//! `crate::moving` then carries out the move.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use skep_options::volume::slot_volumes;
use skep_plan::constraint::{fits_all, repinned};
use skep_plan::moving::{Verdict, blocking, change, moved_users, service};
use skep_plan::protection::has_previous_manager;
use skep_plan::sets::unused_on;
use skep_plan::volume::{User, first_disputed, has_files, tied};
use skep_state::{Store, Transaction};
use skep_types::control::{Code, ControlError, ControlResponse};
use skep_types::moving::{FoundVolume, MoveRequest, MoveStep, MoveView, VolumeAction, VolumeMove, VolumeOrder, VolumeReport};
use skep_types::object::{Node, NodeState, Service, SlotKey, Task, TaskState};
use skep_types::reason::Reason;
use skep_types::spec::MountKind;
use skep_types::volume::on_node;
use skep_types::volume_set::VolumeSet;
use skep_types::{MoveId, NodeId, ServiceId, Time};
use tokio::time::Instant;

use super::lookup;
use super::service::DecisionError;
use crate::error::{invalid, refused, rpc};
use crate::moving;
use crate::shared::Shared;

/// Time for the nodes to confirm the end of the previous move, and the interval at which that is checked.
const CONFIRMATION: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(50);

/// Waits until the nodes have confirmed the end of the previous moves of some volumes, because the next move or restore replaces the orders
/// to clean up. Nodes that are down cannot confirm it.
pub(super) async fn await_previous(shared: &Shared, volumes: &[String]) {
    let is_ending = |store: &Store| {
        store.moves().any(|(set, state)| {
            state.step.is_final() && set.volumes.iter().chain(&state.volumes).any(|name| volumes.contains(name))
        })
    };
    let until = Instant::now() + CONFIRMATION;
    while is_ending(&shared.store()) && Instant::now() < until {
        tokio::time::sleep(POLL).await;
    }
}

/// Answers a request.
pub(super) async fn answer(shared: &Shared, request: MoveRequest) -> Result<ControlResponse, ControlError> {
    let volume = match request {
        MoveRequest::Begin { volume, node, from, replace, repin } => {
            begin(shared, &volume, (&from, &node), Changes { replace, repin, is_automatic: false }).await?;
            volume
        }
        MoveRequest::Cancel { volume } => {
            cancel(shared, &volume).await?;
            volume
        }
        MoveRequest::Get { volume } => volume,
    };
    let store = shared.store();
    let (_, state) = latest(&store, &volume)?;
    let service = service(&store, state);
    Ok(ControlResponse::VolumeMove(Box::new(MoveView {
        state: state.clone(),
        service: state.service.unwrap_or_default(),
        service_name: service.map(|service| service.spec.name.clone()).unwrap_or_default(),
        sent: shared.moves.sent(state.id),
        is_idle: service.is_none_or(|service| service.spec.mode.is_job() || service.spec.mode.is_stopped()),
    })))
}

fn latest<'a>(store: &'a Store, volume: &str) -> Result<(&'a Arc<VolumeSet>, &'a VolumeMove), ControlError> {
    store.latest_move(volume).ok_or_else(|| rpc(Code::NotFound, format!("the volume {volume} has not moved")))
}

async fn cancel(shared: &Shared, volume: &str) -> Result<(), ControlError> {
    shared
        .decide(|store| -> Result<_, DecisionError> {
            let (set, state) = latest(store, volume)?;
            let to = store.node_name(state.to);
            if state.step >= MoveStep::Switched {
                let text = match state.step {
                    MoveStep::Cancelled => format!("the move of {volume} was cancelled before"),
                    _ if state.restore.is_some() => {
                        format!("{volume} is restored already: skep volume ls --swarm --all lists the replaced files, which --kept restores")
                    }
                    _ => format!("{volume} is on {to} already: move it back with skep volume move {volume} NODE"),
                };
                return Err(rpc(Code::FailedPrecondition, text).into());
            }
            let now = shared.clock.now();
            let cancelled = change(store, set, Verdict::Cancel("a user cancelled it".to_owned()), now);
            Ok((cancelled.unwrap_or_else(|| Transaction::new(now, vec![], vec![])), ()))
        })
        .await?;
    shared.moves.wake();
    Ok(())
}

/// Changes that a user permits for a move.
#[derive(Debug, Clone, Copy)]
struct Changes {
    /// Put a volume of the target aside.
    replace: bool,
    /// Change constraints that bind the service to the source.
    repin: bool,
    /// No user has requested the move.
    is_automatic: bool,
}

/// Begins the move of a volume whose holder the constraints of a user exclude. If that is impossible, the reason is stored like that of a
/// cancelled move, so that `skep why` shows it.
pub(crate) async fn follow_constraints(shared: &Shared, volume: &str, to: NodeId) {
    // The planner has checked that the files which the target has reported are an earlier copy.
    let store = shared.store();
    let has_copy = |name: &String| store.node(to).and_then(|node| node.volume(name)).is_some_and(|copy| has_files(&copy));
    let replace = tied(&store, [volume.to_owned()]).volumes.iter().any(has_copy);
    let changes = Changes { replace, repin: false, is_automatic: true };
    let Err(error) = begin(shared, volume, ("", &to.to_string()), changes).await else { return };
    tracing::warn!(volume, error = error.message, "volumes: a volume cannot follow the constraints of its service");
    if error.code == Code::Unavailable {
        return;
    }
    let stored = shared.decide(|store| -> Result<_, DecisionError> {
        let (found, now) = (find(store, volume, None, &*lookup::node(store, &to.to_string())?, false)?, shared.clock.now());
        let state = VolumeMove {
            step: MoveStep::Cancelled,
            error: Some(error.message.clone()),
            is_confirmed: true,
            ..started(MoveId(shared.clock.new_id()), &found, to, (None, 0), changes, now)
        };
        Ok((skep_plan::moving::begin(store, state, now), ()))
    });
    if let Err(error) = stored.await {
        tracing::debug!(
            volume,
            error = ControlError::from(error).message,
            "volumes: the reason for a refused move was not stored"
        );
    }
}

async fn begin(shared: &Shared, volume: &str, (from, to): (&str, &str), changes: Changes) -> Result<(), ControlError> {
    let store = shared.store();
    let target = lookup::node(&store, to)?;
    let source = if from.is_empty() { None } else { Some(lookup::node(&store, from)?.id) };
    let found = find(&store, volume, source, &target, changes.repin)?;
    let source = Arc::clone(store.node(found.from).ok_or_else(|| invalid("the node of the task was removed"))?);
    if source.state != NodeState::Ready {
        let (name, state) = (&source.description.hostname, source.state.as_str());
        let next = found.next_step();
        return Err(refused(format!("{name} has the files of {volume} and is {state}: {next}")));
    }
    await_previous(shared, &found.volumes).await;
    // Not in `find`, which must succeed to store the reason for the refusal of an automatic move.
    if let Some(lack) = skep_plan::lack_of_room(&shared.store(), &found.users, &target) {
        return Err(refused(format!("{lack}: make room there, or choose another node")));
    }
    let id = MoveId(shared.clock.new_id());
    let order = || VolumeOrder { id, volumes: found.volumes.clone(), action: VolumeAction::Inspect };
    let (here, there) = tokio::join!(moving::order(shared, source.id, order()), moving::order(shared, target.id, order()));
    let explain = |node: &Node, e: ControlError| rpc(e.code, format!("{}: {}", node.description.hostname, e.message));
    let here = here.map_err(|e| explain(&source, e))?;
    let there = there.map_err(|e| explain(&target, e))?;
    let size = check(&found, (&source, &here), (&target, &there), changes.replace)?;
    shared
        .decide(|store| -> Result<_, DecisionError> {
            // The task may have changed meanwhile.
            let found = find(store, volume, Some(source.id), &target, changes.repin)?;
            let now = shared.clock.now();
            let state = started(id, &found, target.id, (size, there.free), changes, now);
            Ok((skep_plan::moving::begin(store, state, now), ()))
        })
        .await?;
    shared.moves.wake();
    Ok(())
}

/// True if a task that should be running mounts a volume of this name, with or without its record.
fn is_mounted(store: &Store, volume: &str) -> bool {
    let mounts = |task: &Task| store.service(task.service).is_some_and(|own| slot_volumes(own, task.slot).contains(volume));
    store.tasks_near_volume(volume).any(|task| task.is_desired() && mounts(task))
}

fn started(id: MoveId, found: &Found, to: NodeId, (size, free): (Option<u64>, u64), changes: Changes, now: Time) -> VolumeMove {
    let state = VolumeMove::new(id, found.volumes.clone(), found.first.as_ref().map(slot_of), (found.from, to), now);
    VolumeMove { size, free, repin: changes.repin, is_automatic: changes.is_automatic, ..state }
}

/// Volumes that can move together.
struct Found {
    /// The slot whose task the move awaits. `None` if no service mounts the volumes.
    first: Option<User>,
    from: NodeId,
    volumes: Vec<String>,
    users: Vec<User>,
    /// The containers of the tasks that use them, which the move stops.
    containers: BTreeSet<String>,
}

impl Found {
    /// Returns the advice if the source cannot send the files.
    fn next_step(&self) -> String {
        let why = |user: &User| format!("skep why {} names the next step", user.service.spec.name);
        self.first.as_ref().map_or_else(|| "wait for it, or restore a backup".to_owned(), why)
    }
}

fn slot_of(user: &User) -> (ServiceId, u64) {
    (user.service.id, user.slot)
}

/// Finds a volume with everything that is tied to it, and checks that all of its users can run on the target.
fn find(store: &Store, volume: &str, from: Option<NodeId>, target: &Node, repin: bool) -> Result<Found, ControlError> {
    let holder = store.volume(volume).map(|record| record.holder).filter(|holder| from.is_none_or(|from| from == *holder));
    let ties = tied(store, [volume.to_owned()]);
    let runs = |user: &User| user.tasks(store).any(|task| task.status.state == TaskState::Running);
    // The other volumes of the users may be on another node.
    let mounts = |user: &&User| store.volume_names(&user.service, user.slot).contains(volume);
    let first = ties.users.iter().filter(mounts).min_by_key(|user| (user.service.spec.mode.is_job(), !runs(user)));
    let (first, from) = match (first, holder) {
        (Some(first), Some(holder)) => (Some(first.clone()), holder),
        (None, Some(holder)) if !is_mounted(store, volume) => (None, holder),
        _ => running(store, volume, from).map(|(first, from)| (Some(first), from))?,
    };
    let mut volumes = match &first {
        Some(first) => tied(store, store.volume_names(&first.service, first.slot)).held_by(store, from),
        // The next deploy would find the other volumes of the set apart.
        None => {
            store.set_of(volume).into_iter().flat_map(|set| unused_on(store, set, from)).chain([volume.to_owned()]).collect()
        }
    };
    // A running task also has the volumes without a record on its node.
    volumes.extend(first.iter().filter(|first| runs(first)).flat_map(|first| slot_volumes(&first.service, first.slot)));
    let volumes = Vec::from_iter(volumes);
    let users = first.as_ref().map(|first| moved_users(store, &first.service, first.slot)).unwrap_or_default();
    let host = &target.description.hostname;
    if from == target.id {
        return Err(refused(format!("{volume} is on {host} already")));
    }
    if let Some(name) = first_disputed(store, &volumes) {
        return Err(refused(format!(
            "another node may have newer files of {name}: choose them first, with skep volume use {name} NODE"
        )));
    }
    if first.is_none() && has_previous_manager(store) {
        return Err(refused(format!("no service uses {volume}, so it can move only after the upgrade of all managers")));
    }
    if let Some(state) = blocking(store, first.as_ref().map(slot_of), &volumes) {
        let to = store.node_name(state.to);
        let volume = state.volumes.first().map_or(volume, String::as_str);
        return Err(refused(format!("{volume} is moving to {to}: wait, or use skep volume move --cancel {volume}")));
    }
    if !target.accepts_tasks() {
        return Err(refused(format!("{host} accepts no tasks: it must be ready and active")));
    }
    for user in &users {
        if user.service.is_hidden() && user.tasks(store).any(|task| task.node == Some(from)) {
            let job = &user.service.spec.name;
            return Err(refused(format!(
                "{volume} is tied to {job} of the swarm socket, which cannot move: remove the container first"
            )));
        }
        check_constraints(store, &user.service, from, target, repin)?;
    }
    let tasks = users.iter().flat_map(|user| store.tasks_of_slot(user.service.id, SlotKey::number(user.slot)));
    // The service of these may have been removed a moment ago.
    let is_ending = |task: &&Arc<Task>| !task.is_desired() && task.claims().iter().any(|claim| volumes.contains(&claim.name));
    let containers = tasks.chain(store.tasks_of_node(from).filter(is_ending)).map(|task| task.container_name()).collect();
    Ok(Found { first, from, volumes, users, containers })
}

/// Finds the running task that has its own files under the name of a volume, and its node.
fn running(store: &Store, volume: &str, from: Option<NodeId>) -> Result<(User, NodeId), ControlError> {
    let uses = |task: &&Arc<Task>| {
        let has_it = |service: &Arc<Service>| slot_volumes(service, task.slot).contains(volume);
        task.is_desired() && task.status.state == TaskState::Running && store.service(task.service).is_some_and(has_it)
    };
    let all: Vec<&Arc<Task>> = store.tasks_near_volume(volume).filter(uses).collect();
    let nodes: BTreeSet<String> = all.iter().filter_map(|task| Some(store.node_name(task.node?))).collect();
    let tasks: Vec<&Arc<Task>> = all.into_iter().filter(|task| from.is_none() || task.node == from).collect();
    let task = match tasks[..] {
        [task] => task,
        [] => return Err(unused(store, volume, &nodes)),
        _ if from.is_none() && nodes.len() > 1 => {
            let nodes: Vec<String> = nodes.into_iter().collect();
            return Err(invalid(format!("{volume} is on {}: choose one with --from", nodes.join(", "))));
        }
        _ => {
            let names: Vec<String> = tasks.iter().map(|task| task.name()).collect();
            return Err(refused(format!(
                "{} tasks on one node use the volume {volume} ({}): scale their services to one task each, or to 0, then move it",
                tasks.len(),
                names.join(", ")
            )));
        }
    };
    let (Some(service), Some(from)) = (store.service(task.service), task.node) else {
        return Err(refused(format!("the service of {} was removed", task.name())));
    };
    let service_name = &service.spec.name;
    if task.pinned {
        return Err(refused(format!("{service_name} has a task with its own volume {volume} on each node")));
    }
    if service.spec.mode.is_job() {
        return Err(refused(format!("{service_name} is a job: move its volume when it has ended")));
    }
    Ok((User { service: Arc::clone(service), slot: task.slot }, from))
}

/// Checks that the constraints of a service permit the target of a move.
fn check_constraints(store: &Store, service: &Service, from: NodeId, target: &Node, repin: bool) -> Result<(), ControlError> {
    let (service_name, host) = (&service.spec.name, &target.description.hostname);
    if let Some(why) = target.description.program_refusal(&service.spec.task.container) {
        return Err(refused(format!("{service_name} cannot run on {host}, which {why}: see host-programs in its daemon.json")));
    }
    let constraints = &service.spec.task.placement.constraints;
    let excludes = |constraint: &&String| !fits_all(std::slice::from_ref(*constraint), target);
    let moved = store.node(from).map(|source| repinned(constraints, source, target)).unwrap_or_default();
    if !repin
        && fits_all(&moved, target)
        && let Some(constraint) = constraints.iter().find(excludes)
    {
        let source = store.node_name(from);
        return Err(refused(format!(
            "{service_name} is bound to {source} by {constraint}: add --repin to bind it to {host}, and change the stack file"
        )));
    }
    if let Some(constraint) = if repin { &moved } else { constraints }.iter().find(excludes) {
        return Err(refused(format!(
            "{service_name} cannot run on {host} because of its constraint {constraint}. Remove it first, also from the stack \
             file: \
             skep service update --constraint-rm '{constraint}' {service_name}"
        )));
    }
    Ok(())
}

/// Returns the reason why no running task has a volume that can move.
fn unused(store: &Store, volume: &str, nodes: &BTreeSet<String>) -> ControlError {
    if !nodes.is_empty() {
        let nodes: Vec<&str> = nodes.iter().map(String::as_str).collect();
        return invalid(format!("no running task uses {volume} on this node, but on {}", nodes.join(", ")));
    }
    let is_remote = |service: &&Arc<Service>| {
        let container = &service.spec.task.container;
        let mut mounts = container.mounts.iter().filter(|mount| mount.kind == MountKind::Volume && mount.source == volume);
        mounts.next().is_some() && !on_node(container).any(|name| name == volume)
    };
    match store.services().find(is_remote) {
        Some(service) => refused(format!(
            "{volume} is on a server that all nodes reach: move the service instead, with a constraint of {}",
            service.spec.name
        )),
        None if store.volume(volume).is_some() => invalid(format!(
            "no service with a single task for it uses the volume {volume}: deploy that service first, also with 0 replicas"
        )),
        None => invalid(format!("no running task of a service uses the volume {volume}")),
    }
}

/// Formats a size in bytes.
fn size(bytes: u64) -> String {
    let (mut value, mut unit) = (bytes as f64, "B");
    for next in ["kB", "MB", "GB", "TB"] {
        if value < 1000.0 {
            break;
        }
        (value, unit) = (value / 1000.0, next);
    }
    if value < 10.0 && unit != "B" { format!("{value:.1} {unit}") } else { format!("{value:.0} {unit}") }
}

/// Checks what the nodes have reported. Returns the size of the files.
fn check(
    found: &Found,
    (source, here): (&Node, &VolumeReport),
    (target, there): (&Node, &VolumeReport),
    replace: bool,
) -> Result<Option<u64>, ControlError> {
    let (from, to) = (&source.description.hostname, &target.description.hostname);
    let get = |report: &VolumeReport, name: &str| -> Option<FoundVolume> {
        report.volumes.iter().find(|volume| volume.name == name).cloned()
    };
    let mut sum = Some(0u64);
    for name in &found.volumes {
        let missing = || refused(format!("{from} has no volume {name}: {}", found.next_step())).because(Reason::VolumeMissing);
        let volume = get(here, name).ok_or_else(missing)?;
        if !volume.is_plain {
            let text = format!("the options of {name} place its files elsewhere on {from}: copy them, then use a constraint");
            return Err(refused(text));
        }
        if let Some(user) = volume.users.iter().find(|user| !found.containers.contains(*user)) {
            return Err(refused(format!("the container {user} on {from} uses {name}, too: stop it first")));
        }
        sum = sum.zip(volume.size).map(|(sum, size)| sum.saturating_add(size));
        let Some(other) = get(there, name).filter(|other| other.size != Some(0)) else { continue };
        if !other.is_plain {
            return Err(refused(format!("{to} has a volume {name} whose options place its files elsewhere: remove it first")));
        }
        if let Some(user) = other.users.first() {
            return Err(refused(format!("{to} has its own {name}, which {user} uses: choose another node")));
        }
        // The directory of a volume keeps the files that have left it.
        let returns = target.directory(name).is_some()
            && target.volume(name).and_then(|old| old.files).is_some_and(|old| old.stamp.generation > 0);
        if !replace && !returns {
            let size = other.size.map_or_else(|| "many files".to_owned(), size);
            let text = match target
                .directory(name)
                .filter(|_directory| target.volume(name).is_some_and(|old| old.files.is_none()))
            {
                Some(directory) => format!("{} is missing on {to}: mount its disk, or let --replace create it", directory.path),
                None => format!("{to} has its own {name} ({size}): --replace puts it aside for a day"),
            };
            return Err(refused(text).because(Reason::VolumeExists));
        }
    }
    if let Some(needed) = sum.filter(|needed| *needed >= there.free) {
        let names = found.volumes.join(" and ");
        let text = format!("{to} has {} free, {names} needs {}: choose another node", size(there.free), size(needed));
        return Err(refused(text));
    }
    Ok(sum)
}

#[cfg(test)]
mod tests;
