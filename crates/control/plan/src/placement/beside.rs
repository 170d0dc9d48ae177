//! Places the tasks of [groups](crate::group): the main task where all members fit, and the members beside it.

use std::collections::BTreeSet;
use std::sync::Arc;

use skep_options::main_service;
use skep_state::Store;
use skep_types::Time;
use skep_types::object::{Node, Service, Task};
use skep_types::reason::Wait;
use skep_types::spec::TaskSpec;

use super::filter::Group;
use super::home::{self, Cause, Destination};
use super::needs::Needs;
use super::{Pools, assign_counted, explain};
use crate::draft::Draft;
use crate::{group, volume};

/// Returns what a node lacks for the members beside another main task.
pub(super) fn lacks(store: &Store, main: &Group, node: &Node) -> Vec<String> {
    if main.members.is_empty() {
        return Vec::new();
    }
    let (mut reasons, mut sum) = (Vec::new(), main.needs.spec.resources.clone());
    let mut ports: BTreeSet<_> = main.needs.host_ports.iter().collect();
    for member in &main.members {
        let name = store.service(member.service).map_or("", |service| &service.spec.name);
        // Members stay while their main task restarts, and are placed a moment after a new one.
        let missing =
            u64::from((store.live_on(main.service, node.id) + 1).saturating_sub(store.live_on(member.service, node.id)));
        if missing > 0 || !member.needs.can_use(node) {
            reasons.extend(member.lacks(store, node).into_iter().map(|reason| format!("{reason} (for {name})")));
        }
        if let Some((_, port)) = member.needs.host_ports.iter().find(|port| !ports.insert(*port)) {
            reasons.push(format!("port {port} is published twice in the group (for {name})"));
        }
        let add = |sum: &mut u64, each: u64| *sum = sum.saturating_add(each.saturating_mul(missing));
        let reserved = &member.needs.spec.resources;
        add(&mut sum.reserve_nano_cpus, reserved.reserve_nano_cpus);
        add(&mut sum.reserve_memory, reserved.reserve_memory);
        for (kind, count) in &reserved.reserve_generic {
            add(sum.reserve_generic.entry(kind.clone()).or_default(), *count);
        }
    }
    if reasons.is_empty() && sum != main.needs.spec.resources {
        let together = Needs::new(Arc::new(TaskSpec { resources: sum, ..TaskSpec::default() }), Vec::new());
        reasons.extend(together.lacks(node, &main.occupants(store, node)).iter().map(|reason| format!("the group {reason}")));
    }
    reasons
}

/// True if a member cannot run beside this main task, and a new one would find a node for the whole group.
pub(crate) fn must_make_room(store: &Store, now: Time, main: &Task) -> bool {
    let Some((service, node)) = store.service(main.service).zip(main.node.and_then(|id| store.node(id))) else { return false };
    // Other tasks of the slot still serve, or are about to free their resources.
    let alive = |service: &Service| {
        store.tasks_of_slot(service.id, main.slot_key()).filter(|task| !crate::has_stopped(store, task)).count()
    };
    let waits = |member: &Service| {
        let mut tasks = store.tasks_of_slot(member.id, main.slot_key());
        alive(member) == 0 && tasks.any(|task| task.is_desired() && task.node.is_none() && task.revision == member.revision)
    };
    let waiting: Vec<_> = group::partners(store, service).into_iter().filter(|member| waits(member)).collect();
    if main.pinned || waiting.is_empty() || alive(service) > 1 {
        return false;
    }
    let Some(all) = Group::with_ports(store, service.id, service.revision, &service.ports) else { return false };
    let is_stuck = || waiting.iter().any(|member| !super::can_run(store, member, node));
    let fits = |other: &Arc<Node>| other.id != node.id && other.accepts_tasks() && all.first_failing(store, other).is_none();
    match Destination::of(store, now, &all, main) {
        Destination::Home(home) => home.id != node.id,
        Destination::Wait { node: target, cause: Cause::Moving, .. } => target != node.id,
        // Protected files follow constraints. Other files are never left for a member.
        Destination::Wait { cause: Cause::Excluded, .. } => is_stuck() && all.preselect(store).any(fits),
        Destination::Any => !volume::has_volumes(service) && is_stuck() && all.preselect(store).any(fits),
        Destination::Wait { .. } => false,
    }
}

/// Assigns main tasks to the nodes on which their members still run. Returns the other tasks.
pub(super) fn rejoin(draft: &mut Draft<'_>, main: &Group, mut tasks: Vec<Arc<Task>>, pools: &mut Pools) -> Vec<Arc<Task>> {
    tasks.retain(|task| {
        if !draft.takes(task) {
            return false;
        }
        let store = &draft.tables;
        let members = main.members.iter().filter_map(|member| store.service(member.service));
        let mut nodes = members.flat_map(|member| group::beside(store, member, task)).filter_map(|one| store.node(one.node?));
        let found = nodes.find(|node| node.accepts_tasks() && main.first_failing(store, node).is_none()).cloned();
        if let Some(node) = &found {
            assign_counted(draft, main, task, node, pools);
        }
        found.is_none()
    });
    tasks
}

/// Assigns a task of a member to the node of its main task, or records why it waits.
pub(super) fn place(draft: &mut Draft<'_>, group: &Group, member: &Service, task: Arc<Task>, pools: &mut Pools) {
    let store = &draft.tables;
    let main = group::main_of(store, member).and_then(|main| group::beside(store, main, &task).first().copied()).cloned();
    if let Some(main) = main.as_ref().filter(|main| must_make_room(store, draft.now, main)) {
        draft.rest.slots.insert((main.service, main.slot_key()));
    }
    let found = node_for(store, group, member, &task, main.as_deref());
    let has_files = volume::has_volumes(member) && !task.pinned;
    let destination = if has_files { Destination::of(store, draft.now, group, &task) } else { Destination::Any };
    match (found, destination) {
        (Err(reason), Destination::Any | Destination::Home(_)) => explain(draft, &task, Wait::Other, reason),
        (Ok(node), Destination::Home(home)) if home.id != node.id => {
            let (here, there) = (&node.description.hostname, &home.description.hostname);
            let volume = store.volume_names(member, task.slot).pop_first().unwrap_or_else(|| "NAME".to_owned());
            explain(
                draft,
                &task,
                Wait::Other,
                format!("its group is on {here}, and its files are on {there}: run skep volume move {volume} {here}"),
            );
        }
        (found, _) => {
            let free = if has_files { home::place(draft, group, vec![task], pools) } else { vec![task] };
            if let (Ok(node), Some(task)) = (found, free.first()) {
                assign_counted(draft, group, task, &node, pools);
            }
        }
    }
}

/// Returns the node of the main task, or the reason why the member cannot start there.
fn node_for(store: &Store, group: &Group, member: &Service, task: &Task, main: Option<&Task>) -> Result<Arc<Node>, String> {
    let absent = |name: &str| match store.service_by_name(name) {
        Some(_) => format!("waiting for a task of {name}, beside which it runs"),
        None => format!("waiting for the service {name} of its group, which does not exist"),
    };
    let name = main_service(&member.spec).unwrap_or_default();
    let node = main.and_then(|main| store.node(main.node?)).ok_or_else(|| absent(name))?;
    group::lenders(store, task, node.id).map_err(|name| absent(&name))?;
    let lacks = if node.accepts_tasks() { group.lacks(store, node) } else { vec!["accepts no tasks".to_owned()] };
    match lacks.is_empty() {
        true => Ok(Arc::clone(node)),
        false => Err(format!("cannot run beside {name} on {}: {}", node.description.hostname, lacks.join(", "))),
    }
}
