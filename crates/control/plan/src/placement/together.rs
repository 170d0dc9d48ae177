//! Chooses the node for the new volumes of a Compose file. It must suit all services that are tied to them, also those that the deploy
//! has not reached yet. Otherwise the volumes go to one node: without standbys, the application stops when any node with one of them fails.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use skep_options::volume::max_tasks;
use skep_options::{main_service, shares_volumes};
use skep_state::Store;
use skep_types::deploy::DeployState;
use skep_types::history::{COMPOSE_LABEL, STACK_LABEL};
use skep_types::object::{Node, Service, Task};
use skep_types::spec::{ServiceMode, ServiceSpec};
use skep_types::volume::on_node;
use skep_types::volume_record::slot_name;

use super::filter::Group;
use super::{Pools, assign_counted};
use crate::constraint::admits;
use crate::draft::Draft;
use crate::volume::{self, Location};

/// A reason for services to share a node.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Link<'a> {
    Volume(String),
    /// The name of a main service.
    Group(&'a str),
}

/// Returns the links of the first slot of a service.
fn links(spec: &ServiceSpec) -> Vec<Link<'_>> {
    let mut links = vec![Link::Group(main_service(spec).unwrap_or(&spec.name))];
    if max_tasks(spec).is_some_and(|tasks| tasks <= 1 || shares_volumes(&spec.labels)) {
        // The name of the service replaces values that are not known yet, so that they link no other service.
        let names = on_node(&spec.task.container).filter_map(|name| slot_name(spec, &spec.name, name, 1, &spec.name));
        links.extend(names.map(Link::Volume));
    }
    links
}

/// Returns the specs that the services of a stack have at the end of its deploy.
fn final_specs<'a>(store: &'a Store, stack: &str) -> Vec<&'a ServiceSpec> {
    let current = store.services_of_stack(stack).map(|service| &service.spec);
    let deploy = store.deploy(stack).filter(|deploy| deploy.record.state == DeployState::Running);
    let waiting = deploy.into_iter().flat_map(|deploy| &deploy.steps).filter_map(|step| step.spec.as_deref());
    let by_name: BTreeMap<&str, &ServiceSpec> = current.chain(waiting).map(|spec| (spec.name.as_str(), spec)).collect();
    by_name.into_values().collect()
}

/// The volumes and services that share the node of a task at the end of the deploy.
#[derive(Default)]
struct FinalTies<'a> {
    volumes: BTreeSet<String>,
    /// Without the service of the task.
    others: Vec<&'a ServiceSpec>,
}

impl<'a> FinalTies<'a> {
    /// Returns `None` unless the task creates the volumes of a Compose file.
    fn of(store: &'a Store, task: &Task) -> Option<Self> {
        let own = &store.service(task.service)?.spec;
        let stack = own.labels.get(STACK_LABEL).filter(|_| own.task.container.labels.contains_key(COMPOSE_LABEL))?;
        let names = volume::names_of(store, task);
        if names.is_empty() || volume::locate(store, task, &names) != Location::Nowhere {
            return None;
        }
        let mut users: BTreeMap<Link<'_>, Vec<&ServiceSpec>> = BTreeMap::new();
        for spec in final_specs(store, stack) {
            links(spec).into_iter().for_each(|link| users.entry(link).or_default().push(spec));
        }
        let mut ties = Self::default();
        let mut seen = BTreeSet::new();
        let mut open: Vec<Link<'_>> = names.into_iter().map(Link::Volume).collect();
        while let Some(link) = open.pop() {
            for spec in users.remove(&link).into_iter().flatten().filter(|spec| seen.insert(spec.name.as_str())) {
                open.extend(links(spec));
                if spec.name != own.name {
                    ties.others.push(spec);
                }
            }
            if let Link::Volume(name) = link {
                ties.volumes.insert(name);
            }
        }
        Some(ties)
    }

    /// Returns the node that has some of the volumes already.
    fn holder<'s>(&self, store: &'s Store, task: &Task) -> Option<&'s Arc<Node>> {
        match volume::locate(store, task, &self.volumes) {
            Location::At(node) | Location::Prepared(node) | Location::Split([(_, node), _]) => store.node(node),
            Location::Nowhere | Location::Unclear(..) => None,
        }
    }
}

/// True if a service cannot run without the node of this task.
fn needs_its_node(store: &Store, service: &Service, task: &Task) -> bool {
    service.spec.task.container.labels.contains_key(COMPOSE_LABEL)
        && service.spec.mode == ServiceMode::Replicated { replicas: 1 }
        && !skep_options::standby::fails_over(service)
        && !volume::names_of(store, task).is_empty()
}

/// Returns a suitable node on which the stack of a new task depends already.
fn node_of_stack<'a>(store: &'a Store, group: &Group, task: &Task, suits: impl Fn(&Node) -> bool) -> Option<&'a Arc<Node>> {
    let service = store.service(task.service).filter(|service| needs_its_node(store, service, task))?;
    // That node may have rejected the first task.
    if group.has_preferences() || store.tasks_of_service(service.id).any(|other| other.status.state.is_terminal()) {
        return None;
    }
    let others = store.services_of_stack(service.spec.labels.get(STACK_LABEL)?);
    let tasks = others.filter_map(|other| {
        store.tasks_of_service(other.id).find(|task| task.is_desired()).filter(|task| needs_its_node(store, other, task))
    });
    tasks.filter_map(|task| store.node(task.node?)).find(|node| suits(node))
}

/// Returns the node for the new volumes of a task. `None` if any node will do.
fn choose(store: &Store, group: &Group, task: &Task) -> Option<Arc<Node>> {
    let ties = FinalTies::of(store, task).unwrap_or_default();
    let suits = |node: &Node| {
        node.accepts_tasks()
            && node.description.disk().is_writable()
            && group.first_failing(store, node).is_none()
            && ties.others.iter().all(|other| admits(&other.task, node))
    };
    if !ties.volumes.is_empty()
        && let Some(holder) = ties.holder(store, task).filter(|node| suits(node))
    {
        return Some(Arc::clone(holder));
    }
    let node = node_of_stack(store, group, task, suits);
    if node.is_none() && ties.others.iter().any(|other| !other.task.placement.constraints.is_empty()) {
        return store.ranked().filter_map(|(_, id)| store.node(id)).find(|node| suits(node)).cloned();
    }
    node.cloned()
}

/// Assigns a task whose volumes do not exist yet. Returns the tasks that may run on any node.
pub(super) fn place(draft: &mut Draft<'_>, group: &Group, tasks: Vec<Arc<Task>>, pools: &mut Pools) -> Vec<Arc<Task>> {
    if let [task] = &tasks[..]
        && let Some(node) = choose(&draft.tables, group, task)
        && draft.takes(task)
    {
        assign_counted(draft, group, task, &node, pools);
        return Vec::new();
    }
    tasks
}
