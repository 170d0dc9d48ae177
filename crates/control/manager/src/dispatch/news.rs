//! Sorts changes of the tables by the nodes that they concern. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use skep_options::hosts;
use skep_state::{Change, ServiceTag, Store};
use skep_types::object::{Task, TaskState};
use skep_types::{NodeId, ServiceId, TaskId};

use super::views::{Concerned, Views};
use super::{assignments, entry, progress};
use crate::tables::TableUpdate;

/// If an update has news for more nodes than this, new tasks wait for the next heartbeats. Otherwise, raft and requests would queue behind
/// all the sessions that are woken together.
const MANY_NODES: usize = 250;

/// The changes for one node since its session last read them. The data plane, the role, the certificates and the list of managers are
/// compared each time, so they are not listed.
#[derive(Debug, Clone, Default)]
pub(super) struct News {
    /// Tasks whose assignments or files may have changed.
    pub(super) tasks: BTreeSet<TaskId>,
    /// Any task may have changed.
    pub(super) all_tasks: bool,
    /// The agent must confirm its data plane.
    pub(super) confirms: bool,
    /// A task of this node waits for the confirmations of the others.
    pub(super) drains: bool,
}

impl News {
    pub(super) fn add(&mut self, later: &Self) {
        self.tasks.extend(&later.tasks);
        self.all_tasks |= later.all_tasks;
        self.confirms |= later.confirms;
        self.drains |= later.drains;
    }
}

/// The news from one update of the tables.
#[derive(Debug, Default)]
pub(super) struct SortedNews {
    pub(super) for_all: Option<News>,
    pub(super) by_node: BTreeMap<NodeId, News>,
    /// The nodes with other news than new tasks of services.
    prompt: BTreeSet<NodeId>,
    /// A task or an order of a certificate waits for confirmations.
    pub(super) is_awaited: bool,
}

/// The version of the tables that all sessions of a manager send, with what they derive from it.
#[derive(Default)]
pub(super) struct Dispatched {
    pub(super) views: Views,
    pub(super) managers: Arc<[(NodeId, String)]>,
}

/// The fields of a task on which its assignment and its files depend. Most status reports change none of them.
fn assigned(t: &Task) -> impl PartialEq + '_ {
    (t.node, t.desired, t.revision, &t.host_ports, assignments::is_assigned(t), t.status.state.is_terminal())
}

/// Returns the node and the task if the change assigns a task of a service.
fn new_task(change: &Change) -> Option<(NodeId, TaskId)> {
    let Change::Task { old, new: Some(task), .. } = change else { return None };
    let is_new = task.status.state == TaskState::Assigned && !old.as_deref().is_some_and(assignments::is_assigned);
    (is_new && !task.is_container()).then_some((task.node?, task.id))
}

/// The ports of a service, which are part of its tasks' assignments.
fn ports(store: &Store, id: ServiceId) -> impl PartialEq + '_ {
    store.service(id).map(|service| (&service.ports, hosts::routed_ports(store.options(id).hosts(), &service.spec)))
}

impl Dispatched {
    /// Advances to newer tables, and returns the changes for each node.
    pub(super) fn update(&mut self, update: &TableUpdate, store: &Arc<Store>) -> SortedNews {
        let mut sorted = SortedNews::default();
        let managers: Arc<[_]> = store.managers().filter_map(|n| Some((n.id, n.manager.as_ref()?.addr.clone()))).collect();
        if self.managers != managers {
            self.managers = managers;
            sorted.for_all = Some(News::default());
        }
        let TableUpdate::Changes(transactions) = update else {
            self.views = Views::new(store.clone());
            let everything = News { all_tasks: true, confirms: true, drains: true, ..News::default() };
            return SortedNews { for_all: Some(everything), is_awaited: true, ..sorted };
        };
        let changes = || transactions.iter().flat_map(|changes| changes.iter());
        changes().for_each(|change| sorted.add(change, &self.views.store, store));
        // Nodes whose data plane stays the same send no requests to the tasks that wait.
        let confirms = sorted.is_awaited;
        match self.views.update(store.clone(), changes()) {
            Concerned::All => sorted.for_all.get_or_insert_default().confirms = confirms,
            Concerned::Nodes(nodes) => nodes.into_iter().for_each(|node| sorted.of(node).confirms |= confirms),
        }
        sorted
    }
}

impl SortedNews {
    /// True if the news in `by_node` can wait for the next heartbeat of this node.
    pub(super) fn can_wait(&self, node: NodeId) -> bool {
        self.by_node.len() > MANY_NODES && !self.prompt.contains(&node)
    }

    fn of(&mut self, node: NodeId) -> &mut News {
        self.prompt.insert(node);
        self.by_node.entry(node).or_default()
    }

    fn add(&mut self, change: &Change, before: &Store, store: &Store) {
        if let Some(node) = progress::drained_node(change) {
            self.of(node).add(&News { confirms: true, drains: true, ..News::default() });
            self.is_awaited = true;
        }
        self.is_awaited |= entry::is_awaited(change);
        if let Some((node, task)) = new_task(change) {
            self.by_node.entry(node).or_default().tasks.insert(task);
            return;
        }
        match change {
            Change::Task { old, new, .. } if old.as_deref().map(assigned) != new.as_deref().map(assigned) => {
                old.iter().chain(new).for_each(|task| self.add_task(task));
            }
            Change::Service { id, .. } if ports(before, *id) != ports(store, *id) => {
                store.tasks_of_service(*id).for_each(|task| self.add_task(task));
            }
            Change::File { new: Some(file), .. } if file.as_copy().is_some() => {
                let readers = store.services_with(ServiceTag::CopiedFiles);
                readers.flat_map(|service| store.tasks_of_service(service.id)).for_each(|task| self.add_task(task));
            }
            Change::Node { id, .. } => _ = self.of(*id),
            Change::Cluster { .. } => _ = self.for_all.get_or_insert_default(),
            _ => {}
        }
    }

    fn add_task(&mut self, task: &Task) {
        if let Some(node) = task.node {
            self.of(node).tasks.insert(task.id);
        }
    }
}
