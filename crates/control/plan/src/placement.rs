//! The scheduler: applies Docker's filters, then spreads the tasks. All tasks of one service revision are placed
//! together. Only as many nodes are examined as the tasks need, so placing a task in a large cluster is cheap. A task
//! that has a node is never moved.

mod arrivals;
mod beside;
mod filter;
mod generic;
mod home;
mod missing;
mod moves;
mod needs;
mod remedy;
mod room;
mod spread;
mod stay;
mod together;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;
use std::time::Duration;

use skep_options::hosts;
use skep_state::{NodeTag, ObjectKey, Store};
use skep_types::object::{Node, Service, Task, TaskState};
use skep_types::reason::Wait;
use skep_types::{NodeId, ServiceId, TaskId};

use crate::Dirty;
use crate::draft::Draft;
pub use arrivals::lack_of_room;
pub(crate) use arrivals::unfit_user;
pub(crate) use beside::must_make_room;
use filter::Group;
pub use missing::by_reason;
pub(crate) use missing::{lasting_refusal, missing};
pub(crate) use moves::{Move, next_move};
use needs::NodeNeeds;
pub use needs::{Needs, Occupants};
pub(crate) use remedy::may_have_files;
pub(crate) use room::is_taken_by_others;
use spread::SpreadTree;

/// Only failures within this period count against a node.
const FAILURE_WINDOW: Duration = Duration::from_secs(5 * 60);
/// Number of failures from which a node is avoided, if the history of a slot can hold as many.
const MIN_FAILURES: u32 = 5;
/// Max nodes among which a container of the swarm socket chooses. Each of them is examined.
const EQUAL_NODES: usize = 16;
/// Up to this many nodes, each event examines all of them for the waiting tasks, which keeps the numbers in their messages current.
pub(crate) const FEW_NODES: usize = 64;

/// The only nodes that can have more room than in the previous plan. `None` if any node can.
type Changed<'a> = Option<&'a BTreeSet<NodeId>>;

/// Ranks a node for a group: recent failures of this revision, tasks of the same service, all tasks. Lower is better. A node that is cut
/// off, or cannot write to its disk, has the most failures.
type Rank = (u32, u32, u32, NodeId);

/// Schedules the waiting tasks of the planned services, or of all services if resources may have become free.
pub(crate) fn run(draft: &mut Draft<'_>, dirty: &Dirty, services: &BTreeSet<ServiceId>) {
    let changed: BTreeSet<NodeId> = &dirty.nodes | &dirty.relieved;
    let is_anywhere = dirty.all || dirty.capacity_freed;
    let mut groups: Vec<(ServiceId, u64)> = if is_anywhere || !changed.is_empty() {
        draft.tables.unplaced_groups(None)
    } else {
        services.iter().flat_map(|s| draft.tables.unplaced_groups(Some(*s))).collect()
    };
    if draft.tables.has_groups() {
        // Members come right after their main service, so that no other task takes their room.
        groups.sort_by_cached_key(|(id, _)| {
            let main = draft.tables.service(*id).and_then(|service| crate::group::main_of(&draft.tables, service));
            (main.map_or(*id, |main| main.id), main.is_some())
        });
    }
    let mut pools = Pools::default();
    for (service, revision) in groups {
        let examines_all = is_anywhere || dirty.services.contains(&service) || draft.tables.node_counts().1 <= FEW_NODES;
        place_revision(draft, service, revision, (!examines_all).then_some(&changed), &mut pools);
    }
}

/// Schedules the waiting tasks of one revision.
fn place_revision(draft: &mut Draft<'_>, service: ServiceId, revision: u64, changed: Changed<'_>, pools: &mut Pools) {
    let mut tasks: Vec<Arc<Task>> = draft.tables.unplaced_of(service, revision).cloned().collect();
    tasks.sort_by_key(|t| (t.slot_key(), t.id));
    address(draft, &mut tasks);
    let Some(group) = Group::of(&draft.tables, service, revision) else { return };
    let service = draft.tables.service(service).cloned();
    let member = service.as_ref().filter(|service| skep_options::main_service(&service.spec).is_some());
    let shares_volumes = service.as_ref().is_some_and(|service| skep_options::shares_volumes(&service.spec.labels));
    let mut free = Vec::new();
    for task in tasks {
        if !draft.takes(&task) {
            continue;
        }
        match member {
            Some(member) => beside::place(draft, &group, member, task, pools),
            None if task.pinned => confirm(draft, &group, &task, pools),
            // The first task that gets a node makes it the holder, and the others follow.
            None if shares_volumes => place_free(draft, &group, vec![task], changed, pools),
            None => free.push(task),
        }
    }
    place_free(draft, &group, free, changed, pools);
}

/// Places tasks with their volumes, the members of their group or their writable layer, or else on the best nodes.
fn place_free(draft: &mut Draft<'_>, group: &Group, tasks: Vec<Arc<Task>>, changed: Changed<'_>, pools: &mut Pools) {
    let tasks = home::place(draft, group, tasks, pools);
    let tasks = beside::rejoin(draft, group, tasks, pools);
    let tasks = together::place(draft, group, tasks, pools);
    let tasks = stay::place(draft, group, tasks, pools);
    if tasks.is_empty() {
        return;
    }
    let was_rejected = |task: &Arc<Task>| matches!(task.status.waits_for(), Some(Wait::Node | Wait::Resources));
    match changed {
        Some(nodes) if group.members.is_empty() && tasks.iter().all(was_rejected) => retry(draft, group, &tasks, nodes, pools),
        _ => place(draft, group, &tasks, pools),
    }
}

/// Assigns a task, and updates the position of its node in the pools.
fn assign_counted(draft: &mut Draft<'_>, group: &Group, task: &Task, node: &Node, pools: &mut Pools) {
    let before = draft.tables.load(node.id).tasks;
    assign(draft, group, task, node, "scheduler assigned task to node");
    pools.note(node.id, before, draft.tables.load(node.id).tasks);
}

/// Retries the address allocation of tasks that have no address yet, and drops those that still get none.
fn address(draft: &mut Draft<'_>, tasks: &mut Vec<Arc<Task>>) {
    for t in tasks.iter_mut().filter(|t| t.status.state < TaskState::Pending) {
        let Some(service) = draft.tables.service(t.service).cloned() else { continue };
        let Some(spec) = draft.tables.revision(t.service, t.revision).cloned() else { continue };
        let ingress = hosts::joins_ingress(&service.spec, &service.ports);
        let mut next = (**t).clone();
        if draft.takes(t) && crate::allocate::task(draft, ingress, &spec, &mut next).is_ok() {
            next.status.state = TaskState::Pending;
            next.status.message = "pending task scheduling".into();
            next.status.err = None;
            next.status.timestamp = draft.now;
            draft.put_task(next);
            if let Some(now) = draft.tables.task(t.id) {
                *t = now.clone();
            }
        }
    }
    tasks.retain(|t| t.status.state >= TaskState::Pending);
}

/// Checks whether the node of a global task can run it.
fn confirm(draft: &mut Draft<'_>, group: &Group, task: &Arc<Task>, pools: &mut Pools) {
    let Some(node) = task.node.and_then(|n| draft.tables.node(n)).cloned() else { return };
    let refused = if node.accepts_tasks() { group.first_failing(&draft.tables, &node) } else { Some(filter::Filter::Ready) };
    match refused {
        Some(f) => explain(draft, task, Wait::Other, f.explain(1)),
        None => {
            let before = draft.tables.load(node.id).tasks;
            assign(draft, group, task, &node, "scheduler confirmed task can run on preassigned node");
            pools.note(node.id, before, draft.tables.load(node.id).tasks);
        }
    }
}

fn explain(draft: &mut Draft<'_>, task: &Task, wait: Wait, err: String) {
    if task.status.err.as_deref() != Some(&err) && (!draft.is_full() || draft.writes_task(task.id)) {
        let now = draft.now;
        draft.edit(task.id, |task| {
            task.status.err = Some(err);
            task.status.wait = Some(wait);
            task.status.timestamp = now;
        });
    }
}

fn assign(draft: &mut Draft<'_>, group: &Group, task: &Task, node: &Node, message: &str) {
    let now = draft.now;
    let generic = group.claim(&draft.tables, node);
    let volumes = crate::volume::claim(draft, task, node);
    draft.depend_on(ObjectKey::Node(node.id));
    let mut joins = Box::default();
    if draft.tables.has_groups()
        && draft.tables.service(task.service).is_some_and(|own| crate::group::is_grouped(&draft.tables, own))
    {
        // The node refuses a task that lacks a lender.
        joins = crate::group::lenders(&draft.tables, task, node.id).unwrap_or_default();
        // The other tasks of the group follow this one.
        draft.rest.slots.insert((task.service, task.slot_key()));
    }
    draft.edit(task.id, |task| {
        task.volumes = volumes;
        task.joins = joins;
        task.node = Some(node.id);
        task.generic = generic;
        task.status.state = TaskState::Assigned;
        task.status.message = message.into();
        task.status.err = None;
        task.status.wait = None;
        task.status.timestamp = now;
    });
    crate::volume::forget_left(draft, task.id);
}

/// True if a node has everything that the next task of a service needs. The caller checks that it accepts tasks.
pub(crate) fn can_run(store: &Store, service: &Service, node: &Node) -> bool {
    let group = Group::with_ports(store, service.id, service.revision, &service.ports);
    group.is_some_and(|group| group.first_failing(store, node).is_none())
}

/// Places a new task on a node that [`next_move`] has chosen.
pub(crate) fn place_on(draft: &mut Draft<'_>, task: TaskId, node: NodeId) {
    let Some((task, node)) = draft.tables.task(task).cloned().zip(draft.tables.node(node).cloned()) else { return };
    let group = Group::with_ports(&draft.tables, task.service, task.revision, &task.host_ports);
    // A task without addresses is placed when there are free ones, on any node.
    if let Some(group) =
        group.filter(|group| task.status.state == TaskState::Pending && group.first_failing(&draft.tables, &node).is_none())
    {
        assign(draft, &group, &task, &node, "scheduler moved task to node with fewer tasks");
    }
}

/// The part of a node's rank that does not depend on its total load.
struct Ranking {
    service: ServiceId,
    failures: BTreeMap<NodeId, u32>,
}

impl Ranking {
    fn of(draft: &Draft<'_>, group: &Group) -> Self {
        let mut ranking = Self::counting(draft, group, &[TaskState::Failed, TaskState::Rejected]);
        ranking.failures.extend(draft.tables.nodes_with(NodeTag::Unwritable).map(|node| (node.id, u32::MAX)));
        ranking
    }

    /// Counts the tasks that have ended in one of these states as failures of their nodes.
    fn counting(draft: &Draft<'_>, group: &Group, states: &[TaskState]) -> Self {
        let mut failures: BTreeMap<NodeId, u32> = BTreeMap::new();
        for t in draft.tables.ended(group.service, group.revision) {
            if states.contains(&t.status.state) && draft.now.since(t.status.timestamp) < FAILURE_WINDOW {
                t.node.into_iter().for_each(|n| *failures.entry(n).or_default() += 1);
            }
        }
        // The history of a slot includes the task that is being placed. A negative limit means none.
        let history = draft.tables.cluster().and_then(|cluster| u32::try_from(cluster.spec.task_history_limit).ok());
        let min = history.map_or(MIN_FAILURES, |history| history.saturating_sub(1).clamp(1, MIN_FAILURES));
        failures.retain(|_, n| *n >= min);
        failures.extend(draft.tables.nodes_with(NodeTag::CutOff).map(|node| (node.id, u32::MAX)));
        Self { service: group.service, failures }
    }

    fn rank(&self, draft: &Draft<'_>, active: u32, n: NodeId) -> Rank {
        (self.failures.get(&n).copied().unwrap_or(0), draft.tables.live_on(self.service, n), active, n)
    }
}

/// The rank of a node after it got one more task of the service.
fn after(r: Rank) -> Rank {
    (r.0, r.1 + 1, r.2 + 1, r.3)
}

/// The usable nodes of each group, sorted like the store's own ranking. Without them, nodes that a constraint excludes
/// would stay the emptiest ones and be examined first by every group with that constraint.
#[derive(Default)]
struct Pools(BTreeMap<NodeNeeds, BTreeSet<(u32, NodeId)>>);

/// Maximum number of pools per plan. Each of them must be updated for every placed task.
const MAX_POOLS: usize = 16;
/// Number of unsuitable nodes, besides one for each task, that are examined before a pool is built.
const MAX_SKIPPED: usize = 64;

impl Pools {
    /// Iterates over the nodes that the group can use, those with the fewest tasks first.
    fn of<'a>(&'a mut self, draft: &'a Draft<'_>, group: &Group) -> Box<dyn Iterator<Item = (u32, NodeId)> + 'a> {
        let store = &draft.tables;
        let Some(key) = group.needs.of_nodes() else { return Box::new(store.ranked()) };
        if self.0.len() == MAX_POOLS && !self.0.contains_key(&key) {
            self.0.pop_last();
        }
        let usable = || by_load(store, group.preselect(store).filter(|node| group.needs.can_use(node)));
        Box::new(self.0.entry(key).or_insert_with(usable).iter().copied())
    }

    /// Moves a node to its new position after its number of tasks changed from `before` to `now`.
    fn note(&mut self, node: NodeId, before: u32, now: u32) {
        for pool in self.0.values_mut() {
            if pool.remove(&(before, node)) {
                pool.insert((now, node));
            }
        }
    }
}

/// Returns the nodes that accept tasks, each with its number of tasks.
fn by_load<'a>(store: &Store, nodes: impl Iterator<Item = &'a Arc<Node>>) -> BTreeSet<(u32, NodeId)> {
    nodes.filter(|node| node.accepts_tasks()).map(|node| (store.load(node.id).tasks, node.id)).collect()
}

fn place(draft: &mut Draft<'_>, group: &Group, tasks: &[Arc<Task>], pools: &mut Pools) {
    let ranking = Ranking::of(draft, group);
    let choice = if follows_preferences(draft, group, tasks) {
        NodeChoice::Tree(tree(draft, group, &ranking, pools.of(draft, group)))
    } else if group.needs.spec.is_container {
        NodeChoice::Heap(any_best(heap(draft, group, &ranking, EQUAL_NODES, pools), group.service))
    } else {
        NodeChoice::Heap(heap(draft, group, &ranking, tasks.len(), pools))
    };
    let rejected = fill(draft, group, tasks, choice, pools);
    if !rejected.is_empty() {
        explain_all(draft, group, rejected);
    }
}

/// Places tasks that all nodes have rejected before, so that only a changed node can take them. The others keep their message until the
/// next scan, because it counts all nodes.
fn retry(draft: &mut Draft<'_>, group: &Group, tasks: &[Arc<Task>], changed: &BTreeSet<NodeId>, pools: &mut Pools) {
    let store = &draft.tables;
    let nodes = changed.iter().filter_map(|id| store.node(*id));
    let nodes = by_load(store, nodes.filter(|node| group.first_failing(store, node).is_none()));
    if nodes.is_empty() {
        return;
    }
    let ranking = Ranking::of(draft, group);
    let choice = if follows_preferences(draft, group, tasks) {
        NodeChoice::Tree(tree(draft, group, &ranking, nodes.into_iter()))
    } else {
        NodeChoice::Heap(nodes.into_iter().map(|(active, node)| Reverse(ranking.rank(draft, active, node))).collect())
    };
    fill(draft, group, tasks, choice, pools);
}

/// True if labels decide where these tasks run. The first task of a service can use any branch.
fn follows_preferences(draft: &Draft<'_>, group: &Group, tasks: &[Arc<Task>]) -> bool {
    group.has_preferences() && (tasks.len() > 1 || draft.tables.spread_of(group.service).next().is_some())
}

/// Assigns tasks to the best nodes. Returns the tasks for which no node is left.
fn fill<'a>(
    draft: &mut Draft<'_>,
    group: &Group,
    tasks: &'a [Arc<Task>],
    mut choice: NodeChoice,
    pools: &mut Pools,
) -> &'a [Arc<Task>] {
    for (done, task) in tasks.iter().enumerate() {
        let Some(rank) = choice.best() else { return &tasks[done..] };
        if draft.takes(task)
            && let Some(node) = draft.tables.node(rank.3).cloned()
        {
            assign_counted(draft, group, task, &node, pools);
            let again = group.first_failing(&draft.tables, &node).is_none().then(|| after(rank));
            choice.used(rank, again);
        }
    }
    &[]
}

/// The candidate nodes, best first.
enum NodeChoice {
    Heap(BinaryHeap<Reverse<Rank>>),
    Tree(SpreadTree),
}

impl NodeChoice {
    fn best(&self) -> Option<Rank> {
        match self {
            Self::Heap(h) => h.peek().map(|r| r.0),
            Self::Tree(t) => t.best(),
        }
    }

    /// Removes the best node after a task was placed on it, or inserts it again with its new rank.
    fn used(&mut self, r: Rank, again: Option<Rank>) {
        match self {
            Self::Heap(h) => {
                h.pop();
                h.extend(again.map(Reverse));
            }
            Self::Tree(t) => t.used(r, again),
        }
    }
}

/// Returns the best nodes, as many as there are tasks. If enough nodes have the minimum number of the service's tasks,
/// only those are examined; otherwise all suitable nodes are returned.
fn heap(draft: &Draft<'_>, group: &Group, ranking: &Ranking, count: usize, pools: &mut Pools) -> BinaryHeap<Reverse<Rank>> {
    // A new pool can examine all nodes. Most constraints exclude so few that this is not needed.
    if group.needs.of_nodes().is_some_and(|needs| !pools.0.contains_key(&needs))
        && let Ok(best) = candidates(draft, group, ranking, count, draft.tables.ranked().take(2 * count + MAX_SKIPPED))
    {
        return best.into();
    }
    let (Ok(nodes) | Err(nodes)) = candidates(draft, group, ranking, count, pools.of(draft, group));
    nodes.into()
}

/// Returns the first `count` suitable nodes that have the minimum number of the service's tasks.
///
/// # Errors
/// All suitable nodes, if there are fewer of those.
fn candidates(
    draft: &Draft<'_>,
    group: &Group,
    ranking: &Ranking,
    count: usize,
    nodes: impl Iterator<Item = (u32, NodeId)>,
) -> Result<Vec<Reverse<Rank>>, Vec<Reverse<Rank>>> {
    let best = (0, draft.tables.min_live_per_node(group.service));
    let (mut first, mut others) = (Vec::new(), Vec::new());
    for (active, n) in nodes {
        let Some(node) = draft.tables.node(n) else { continue };
        if group.first_failing(&draft.tables, node).is_some() {
            continue;
        }
        let r = ranking.rank(draft, active, n);
        if (r.0, r.1) == best {
            first.push(Reverse(r));
            if first.len() == count {
                return Ok(first);
            }
        } else {
            others.push(Reverse(r));
        }
    }
    first.extend(others);
    Err(first)
}

/// Keeps one of the nodes with the fewest tasks, chosen by the random ID of a job. Otherwise, containers that run one after the other would all
/// get the same node.
fn any_best(nodes: BinaryHeap<Reverse<Rank>>, job: ServiceId) -> BinaryHeap<Reverse<Rank>> {
    let fewest = nodes.peek().map(|Reverse(rank)| rank.2);
    let best: Vec<_> = nodes.into_sorted_vec().into_iter().filter(|Reverse(rank)| Some(rank.2) == fewest).collect();
    job.0.checked_rem(best.len() as u128).map(|index| best[index as usize]).into_iter().collect()
}

/// Groups all suitable nodes by the values of their labels.
fn tree(draft: &Draft<'_>, group: &Group, ranking: &Ranking, nodes: impl Iterator<Item = (u32, NodeId)>) -> SpreadTree {
    let mut tree = SpreadTree::default();
    // Running tasks count for their branch even if their node accepts no more tasks.
    for (n, own) in draft.tables.spread_of(group.service) {
        if let Some(node) = draft.tables.node(n) {
            tree.count(&group.branch(node), u64::from(own));
        }
    }
    for (active, n) in nodes {
        let Some(node) = draft.tables.node(n) else { continue };
        if group.first_failing(&draft.tables, node).is_none() {
            tree.add(&group.branch(node), ranking.rank(draft, active, n));
        }
    }
    tree
}

/// Records in each waiting task why no node was found.
fn explain_all(draft: &mut Draft<'_>, group: &Group, tasks: &[Arc<Task>]) {
    let mut refused: BTreeMap<filter::Filter, usize> = BTreeMap::new();
    let (ready, all) = draft.tables.node_counts();
    if all > ready {
        refused.insert(filter::Filter::Ready, all - ready);
    }
    for (_, n) in draft.tables.ranked() {
        if let Some(f) = draft.tables.node(n).and_then(|node| group.first_failing(&draft.tables, node)) {
            *refused.entry(f).or_default() += 1;
        }
    }
    let text = filter::explanation(&refused);
    let wait = if refused.contains_key(&filter::Filter::Resource) { Wait::Resources } else { Wait::Node };
    for t in tasks {
        explain(draft, t, wait, text.clone());
    }
}
