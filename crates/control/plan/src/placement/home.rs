//! Assigns tasks to the nodes with the files of their volumes. If such a node cannot run its task now, the task waits for it without a
//! limit, and names the [remedies](super::remedy). If its constraints exclude the node, the files follow it.
//!
//! A task whose volumes are not [required](skep_options::volume::wait) starts elsewhere with empty ones instead: after a time, or in
//! the second case at once, as with Docker.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use skep_state::Store;
use skep_types::object::{Node, NodeState, Service, Task, TaskState, VolumeHome};
use skep_types::reason::Wait;
use skep_types::spec::Availability;
use skep_types::volume::on_node;
use skep_types::volume_record::TaskVolumes;
use skep_types::{NodeId, Time};
use skep_units::date;

use super::filter::Group;
use super::remedy::remedies;
use super::{Pools, assign_counted, explain};
use crate::draft::Draft;
use crate::moving;
use crate::volume::{self, Location, is_absent, is_returning, is_unconfirmed};

/// Reason of a task that could meet an earlier one; see [`may_meet_earlier`].
const STOPPING: &str = "waiting until the earlier task has stopped";
/// Max volumes or nodes to name in a reason.
const MAX_NAMES: usize = 3;

/// Where a task may run.
pub(super) enum Destination {
    /// On the node with its volumes, which has room for it.
    Home(Arc<Node>),
    /// Only there, but not now.
    Wait {
        /// The node with its volumes.
        node: NodeId,
        /// Time from which it may run on any node. `None` means never.
        until: Option<Time>,
        cause: Cause,
    },
    /// On any node.
    Any,
}

/// Why a task does not run on the node with its volumes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Cause {
    /// The node is down, drained or full.
    Unavailable,
    /// The constraints of the task exclude it.
    Excluded,
    /// It has lost the files of this volume.
    Missing(String),
    /// The files are being copied.
    Moving,
    /// See [`Location::Split`].
    Split([(String, NodeId); 2]),
    /// See [`Location::Unclear`].
    Unclear(String, Vec<NodeId>),
    /// The restored tables lack this volume, and the node has not reported since whether it has one.
    Unreported(String),
    /// See [`volume::moved_since_backup`].
    Left(String),
}

impl Destination {
    pub(super) fn of(store: &Store, now: Time, group: &Group, task: &Task) -> Self {
        let Some(service) = store.service(task.service) else { return Self::Any };
        let names = volume::names_of(store, task);
        if names.is_empty() && task.home.is_none() {
            return Self::Any;
        }
        let can_run = |node: &&Arc<Node>| {
            node.accepts_tasks() && node.has_working_disks([]) && group.first_failing(store, node).is_none()
        };
        let usable = |id| store.node(id).filter(can_run);
        let wait = || volume::wait(service, &names);
        let forever = |node, cause| Self::Wait { node, until: None, cause };
        let location = volume::locate(store, task, &names);
        // Files that were found have a record by now, so the task would start empty.
        if matches!(location, Location::Nowhere | Location::At(_))
            && names.iter().all(|name| store.volume(name).is_none())
            && let Some(name) = names.first()
            && let Some(&absent) = volume::absent_nodes(store).first()
            && wait().is_none()
        {
            return forever(absent, Cause::Unreported(name.clone()));
        }
        let id = match location {
            Location::Nowhere => return Self::Any,
            Location::Prepared(id) => return usable(id).cloned().map_or(Self::Any, Self::Home),
            Location::At(id) => id,
            Location::Split(places) if wait().is_none() => {
                // Lost files cannot move.
                return match names.iter().filter_map(|name| store.volume(name)).find(|r| volume::is_missing(store, r)) {
                    Some(lost) => forever(lost.holder, Cause::Missing(lost.claim.name.clone())),
                    None => forever(places[0].1, Cause::Split(places)),
                };
            }
            Location::Split(places) => task.home.as_ref().map_or(places[0].1, |home| home.node),
            Location::Unclear(name, nodes) => {
                let Some(&last) = nodes.last() else { return Self::Any };
                if wait().is_none() || is_unconfirmed(store, &name) {
                    return forever(last, Cause::Unclear(name, nodes));
                }
                let Some(record) = store.volume(&name) else { return Self::Any };
                record.holder
            }
        };
        if moving::holds(store, task) && task.desired > TaskState::Ready {
            // It would start at once.
            return forever(id, Cause::Moving);
        }
        let is_bound = moving::binds(store, task);
        let is_lost = |name: &&String| store.volume(name).is_some_and(|r| r.holder == id && volume::is_missing(store, r));
        let meets_constraints = |node: &Node| group.meets_constraints(node);
        if store.node(id).is_none_or(|node| meets_constraints(node))
            && let Some(name) = volume::moved_since_backup(store, task)
        {
            return forever(id, Cause::Left(name));
        }
        let lost = names.iter().find(is_lost).filter(|name| !is_bound || moving::has_stalled(store, name));
        let cause = match (lost, store.node(id), usable(id)) {
            (Some(name), _, _) => Cause::Missing(name.clone()),
            (None, _, Some(_)) if crate::standby::holds(store, task) => return forever(id, Cause::Moving),
            (None, _, Some(node)) => return Self::Home(Arc::clone(node)),
            (None, Some(node), None) if !meets_constraints(node) => Cause::Excluded,
            _ => Cause::Unavailable,
        };
        let wait = wait();
        // A node that is refused for its release seems down, but runs the earlier task. A replacement would be a second writer.
        let is_outdated = store.node(id).is_some_and(|node| node.description.is_outdated());
        // The move may be a user's answer to this wait, whose limit has passed already.
        let is_moving = names.iter().any(|name| moving::in_progress(store, name).is_some());
        if is_bound
            || is_moving
            || is_outdated
            || has_unrecorded_files(store, id, &cause)
            || (wait.is_none() && !names.is_empty())
        {
            return forever(id, cause);
        }
        // A task that is bound to its node needs no other reason to wait.
        let is_only = || !group.preselect(store).any(|other| other.id != id && meets_constraints(other));
        // A task that gives up some files keeps the others.
        let without_files = || {
            let mut intact = names.iter().filter(|name| volume::has_intact(store, name)).filter_map(|name| store.volume(name));
            intact.find_map(|record| usable(record.holder)).cloned().map_or(Self::Any, Self::Home)
        };
        if cause == Cause::Excluded || wait == Some(Duration::ZERO) || (cause == Cause::Unavailable && is_only()) {
            return without_files();
        }
        let since = task.home.as_ref().map_or(task.meta.created_at, |home| home.since);
        let until = match (wait, store.node(id)) {
            (None, _) => None,
            // A removed node does not return.
            (Some(_), None) => return without_files(),
            (Some(_), Some(node)) if is_returning(node) || is_absent(store, node) || serves(store, task, id) => None,
            // Time in which the task waited for a running node, such as for its upgrade, must not shorten the time for a restart.
            (Some(wait), Some(node)) if node.state != NodeState::Ready => Some(since.max(node.state_since).after(wait)),
            (Some(wait), Some(_)) => Some(since.after(wait)),
        };
        if until.is_some_and(|until| until <= now) { without_files() } else { Self::Wait { node: id, until, cause } }
    }
}

/// Whether the node may have the missing files after all, because only their record was lost. A user must decide.
fn has_unrecorded_files(store: &Store, node: NodeId, cause: &Cause) -> bool {
    let Cause::Missing(name) = cause else { return false };
    let volume = store.node(node).and_then(|node| node.volume(name));
    volume.is_some_and(|volume| !volume.is_empty && volume.files.is_some_and(|files| files.stamp.generation == 0))
}

/// Whether the previous task still serves requests with these volumes. Its replacement must not start with empty ones.
fn serves(store: &Store, task: &Task, home: NodeId) -> bool {
    let mut others = store.tasks_of_slot(task.service, task.slot_key()).filter(|other| other.id != task.id);
    others.any(|other| other.is_desired() && other.status.state == TaskState::Running && other.node == Some(home))
}

/// Whether a task that may start at once could be assigned to a node on which an earlier task is still being stopped. That happens when
/// a node returns that was down. Both would use the same volume there.
fn may_meet_earlier(store: &Store, task: &Task) -> bool {
    let is_stopping = |other: &Arc<Task>| {
        let node = other.node.and_then(|id| store.node(id));
        other.id != task.id
            && !other.is_desired()
            && !other.status.state.is_terminal()
            && node.is_some_and(|node| node.accepts_tasks())
    };
    task.home.is_some()
        && task.desired > TaskState::Ready
        && store.tasks_of_slot(task.service, task.slot_key()).any(is_stopping)
}

/// Records the files of a task, and lets its home follow them. Returns the task after that.
fn follow_files(draft: &mut Draft<'_>, task: Arc<Task>) -> Arc<Task> {
    let names = volume::names_of(&draft.tables, &task);
    if names.is_empty() {
        return task;
    }
    volume::record_found(draft, &task, &names);
    volume::separate_namesakes(draft, &task);
    let task = draft.tables.task(task.id).cloned().unwrap_or(task);
    let names = volume::names_of(&draft.tables, &task);
    // The target of a move does not have the files yet.
    let is_early = task.desired > TaskState::Ready && moving::holds(&draft.tables, &task);
    match volume::locate(&draft.tables, &task, &names) {
        Location::At(node) if !is_early && task.home.as_ref().is_none_or(|home| home.node != node) => {
            let home = VolumeHome::new(node, draft.now);
            draft.edit(task.id, |task| task.home = Some(Box::new(home)));
            draft.tables.task(task.id).cloned().unwrap_or(task)
        }
        _ => task,
    }
}

/// Assigns tasks to the nodes with their volumes. Returns those that may run on any node.
pub(super) fn place(draft: &mut Draft<'_>, group: &Group, tasks: Vec<Arc<Task>>, pools: &mut Pools) -> Vec<Arc<Task>> {
    if group.with_members().all(|one| on_node(&one.needs.spec.container).next().is_none()) {
        return tasks;
    }
    let mut others = Vec::with_capacity(tasks.len());
    for task in tasks {
        if !draft.takes(&task) {
            continue;
        }
        let task = follow_files(draft, task);
        let mut advice = None;
        match Destination::of(&draft.tables, draft.now, group, &task) {
            // The end of the earlier task wakes the planner.
            Destination::Any if may_meet_earlier(&draft.tables, &task) => {
                explain(draft, &task, Wait::Other, STOPPING.to_owned())
            }
            Destination::Home(_) if task.desired > TaskState::Ready && volume::is_in_use(&draft.tables, &task) => {
                explain(draft, &task, Wait::Other, STOPPING.to_owned());
            }
            Destination::Any => others.push(Arc::clone(&task)),
            Destination::Home(node) => {
                assign_counted(draft, group, &task, &node, pools);
                volume::note_left(draft, &task);
                continue;
            }
            Destination::Wait { node, until, cause } => {
                let names = volume::names_of(&draft.tables, &task);
                let reason = reason(&draft.tables, group, &names, node, &cause, until);
                until.iter().for_each(|until| draft.wake_slot(*until, task.service, task.slot_key()));
                // Other tasks need only another label.
                let is_required = |service: &Arc<Service>| volume::wait(service, &names).is_none();
                let must_stay = draft.tables.service(task.service).is_some_and(is_required)
                    || matches!(cause, Cause::Unclear(..))
                    || moving::binds(&draft.tables, &task)
                    || has_unrecorded_files(&draft.tables, node, &cause)
                    || (until.is_none() && serves(&draft.tables, &task, node));
                if (must_stay && !names.is_empty()) || matches!(cause, Cause::Left(_)) {
                    let remedies = remedies(&draft.tables, group, &names, node, &cause);
                    advice = Some(Box::new(TaskVolumes { remedies, ..TaskVolumes::default() }));
                }
                explain(draft, &task, if until.is_some() { Wait::VolumesOrTimeout } else { Wait::Volumes }, reason);
            }
        }
        if task.volumes != advice {
            draft.edit(task.id, |task| task.volumes = advice);
        }
    }
    others
}

/// Lists the first of some names.
fn list(names: &[impl AsRef<str>]) -> String {
    let named = names.iter().take(MAX_NAMES).map(AsRef::as_ref).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(MAX_NAMES) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// Returns a text such as `waiting for node1, which has its volume pgdata and is down, until 14:04:05 UTC`.
fn reason(store: &Store, group: &Group, recorded: &BTreeSet<String>, id: NodeId, cause: &Cause, until: Option<Time>) -> String {
    let name = store.node_name(id);
    let mounted: BTreeSet<&str> = on_node(&group.needs.spec.container).collect();
    let names: Vec<&str> =
        if recorded.is_empty() { mounted.into_iter().collect() } else { recorded.iter().map(String::as_str).collect() };
    let volumes = format!(" its volume{} {}", if names.len() == 1 { "" } else { "s" }, list(&names));
    let until = until.map(|until| {
        let (_, time, _) = date::split(until.0.into());
        format!(", until {} UTC", time.get(..8).unwrap_or(&time))
    });
    let node = store.node(id);
    let what = match cause {
        Cause::Excluded if node.is_some_and(|node| node.state == NodeState::Ready) => {
            format!("{name}, which has{volumes} and does not meet its constraints")
        }
        Cause::Unavailable | Cause::Excluded => format!("{name}, which has{volumes} and {}", condition(node)),
        Cause::Missing(volume) if node.is_some_and(|node| !node.has_working_disks([volume])) => {
            format!("the files of its volume {volume}, whose disk on {name} fails")
        }
        Cause::Missing(volume) => match node.and_then(|node| node.directory(volume)) {
            Some(directory) => format!(
                "the files of its volume {volume}, which are no longer in {} on {name}: its disk may not be mounted",
                directory.path
            ),
            None => format!("the files of its volume {volume}, which {name} no longer has"),
        },
        Cause::Moving => format!("the last changes of{volumes} on {name}"),
        Cause::Split([(first, here), (second, there)]) => {
            let (here, there) = (store.node_name(*here), store.node_name(*there));
            format!("a node with all of its volumes: {first} is on {here}, and {second} is on {there}")
        }
        Cause::Unclear(volume, _) if is_unconfirmed(store, volume) => choice_after_restore(store, volume),
        Cause::Left(volume) => choice_after_restore(store, volume),
        Cause::Unreported(volume) => {
            format!(
                "all nodes, because its volume {volume} may have been created after the backup of the swarm{}",
                absence(store)
            )
        }
        Cause::Unclear(volume, nodes) => {
            let nodes: Vec<String> = nodes.iter().map(|id| store.node_name(*id)).collect();
            format!("a choice between the files of its volume {volume} on {}", list(&nodes))
        }
    };
    format!("waiting for {what}{}", until.unwrap_or_default())
}

fn choice_after_restore(store: &Store, volume: &str) -> String {
    format!(
        "a choice of the files of its volume {volume}, which may have moved since the backup of the swarm{}",
        absence(store)
    )
}

/// Returns a sentence about the nodes that have not returned since the tables were restored, or an empty text.
fn absence(store: &Store) -> String {
    let nodes: Vec<String> = volume::absent_nodes(store).into_iter().map(|id| store.node_name(id)).collect();
    if nodes.is_empty() {
        return String::new();
    }
    format!(". Not back since the restore: {}. Start these nodes, or remove them with skep host rm --lost NODE", list(&nodes))
}

/// Returns the reason why a node cannot run a task now.
fn condition(node: Option<&Arc<Node>>) -> String {
    let Some(node) = node else { return "was removed from the swarm".to_owned() };
    match node.spec.availability {
        _ if node.description.is_outdated() => "needs an upgrade".to_owned(),
        _ if node.state != NodeState::Ready => format!("is {}", node.state.as_str()),
        _ if node.busy => "is overloaded".to_owned(),
        _ if !node.has_working_disks([]) => "has a failing disk".to_owned(),
        Availability::Drain => "is drained".to_owned(),
        Availability::Pause => "is paused".to_owned(),
        Availability::Active => "has no room for it".to_owned(),
    }
}
