//! Keeps tasks with the files of their volumes.
//!
//! The record of a volume names its holder and its files ([`records`]). All services that mount it run there ([`ties`]). A name under
//! which several tasks have their own files has no record: such a task returns to the node of its slot's earlier tasks, its home.
//! `placement::home` decides what happens while the node cannot run the task.
//!
//! Two tasks of a slot never use the same volume at the same time, unless the service requests that with `start-first`: many databases
//! destroy their files in that case.

mod locate;
mod migrations;
mod records;
mod restored;
mod returned;
mod ties;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use skep_options::volume::slot_volumes;
use skep_state::Store;
use skep_types::object::{Node, Service, SlotKey, Task, TaskState, VolumeHome};
use skep_types::spec::Availability;
use skep_types::volume::on_node;
use skep_types::volume_record::MAX_SLOT;
use skep_types::{NodeId, Time};

use crate::draft::Draft;
use crate::{group, moving};
pub(crate) use locate::{Location, generation, has_intact, has_unrelated_files, locate, starts_empty, starts_empty_on};
pub use locate::{first_disputed, has_files, is_disputed, is_missing};
pub(crate) use migrations::adopt_stopped;
pub use records::is_displaced;
pub use records::record_at;
pub(crate) use records::{adopt, claim, disputed_by, follow_reports, forget_left, record_found, separate_namesakes};
pub(crate) use restored::{absent_nodes, has_newest, is_absent, is_unconfirmed};
pub use restored::{moved_since_backup, open_choices, open_choices_for_previous, restored_at};
pub(crate) use returned::follow_return;
pub use ties::{Ties, User, is_namesake, needed_on, tied, users};
pub(crate) use ties::{is_held, names_of, wait, with_group};

pub(crate) fn has_volumes(service: &Service) -> bool {
    on_node(&service.spec.task.container).next().is_some()
}

/// Whether the service's tasks wait for the nodes with the files of their volumes.
pub(crate) fn waits(service: &Service) -> bool {
    has_volumes(service) && skep_options::volume_wait(&service.spec.labels) != Some(Duration::ZERO)
}

/// Returns the holders of the volumes that all tasks of a service mount under the same name.
pub(crate) fn holders(store: &Store, service: &Service) -> BTreeSet<NodeId> {
    let records = on_node(&service.spec.task.container).filter_map(|name| store.volume(name));
    records.filter(|record| !record.apart.contains(&service.id)).map(|record| record.holder).collect()
}

/// True if each slot has its own volume, in a service or in another one of its group.
pub(crate) fn is_numbered(store: &Store, service: &Service) -> bool {
    let differ = |one: &Service| slot_volumes(one, 1) != slot_volumes(one, 2);
    differ(service) || group::partners(store, service).into_iter().any(|other| differ(other))
}

/// Whether an operator has drained the node for a short time.
pub(crate) fn is_returning(node: &Node) -> bool {
    node.spec.availability == Availability::Drain && skep_options::returns_after_drain(&node.spec.labels)
}

/// Returns the node with the files for a new task.
pub(crate) fn home(draft: &Draft<'_>, service: &Service, task: &Task) -> Option<VolumeHome> {
    if !has_volumes(service) {
        return None;
    }
    let earlier = latest_home(draft, service, task.slot_key());
    let task = Task { home: earlier.map(Box::new), ..task.clone() };
    match locate(&draft.tables, &task, &names_of(&draft.tables, &task)) {
        Location::At(node) if earlier.is_none_or(|home| home.node != node) => Some(VolumeHome::new(node, draft.now)),
        _ => earlier,
    }
}

/// Lets a task that is assigned to its home name the node with the newest other files of its volumes, so that users find them.
pub(crate) fn note_left(draft: &mut Draft<'_>, task: &Task) {
    let store = &draft.tables;
    let left = |name: &String| {
        let record = locate::expected(store, name).filter(|record| record.apart.is_empty())?;
        let is_left = |node: &Node| node.id != record.holder && !moving::retires(store, name, node.id);
        let others = store.nodes_with_volume(name).filter(|(node, _)| is_left(node));
        let newest = others.filter_map(|(node, volume)| Some((volume.files?.stamp.generation, node.id))).max();
        let (_, node) = newest.filter(|(generation, _)| *generation > 0)?;
        Some((node, record.left_at(node)))
    };
    if let Some(left) = names_of(store, task).iter().find_map(left) {
        let is_known = |home: &VolumeHome| home.left.is_some_and(|(node, _)| node == left.0);
        draft.edit(task.id, |task| task.home.iter_mut().filter(|home| !is_known(home)).for_each(|home| home.left = Some(left)));
    }
}

fn latest_home(draft: &Draft<'_>, service: &Service, key: SlotKey) -> Option<VolumeHome> {
    let mut earlier: Vec<&Arc<Task>> =
        draft.tables.tasks_of_slot(service.id, key).filter(|t| has_same_volumes(&draft.tables, service, t)).collect();
    earlier.sort_by_key(|t| Reverse((t.meta.created_at, t.id)));
    let of_removed = || {
        let (_, node) = service.volume_nodes.iter().find(|(slot, _)| SlotKey::number(*slot) == key)?;
        Some(VolumeHome::new(*node, draft.now))
    };
    earlier.into_iter().find_map(|t| home_after(&draft.tables, t, draft.now)).or_else(of_removed)
}

/// Whether a task uses one of the service's current volumes.
fn has_same_volumes(store: &Store, service: &Service, task: &Task) -> bool {
    if task.revision == service.revision {
        return true;
    }
    let current: BTreeSet<&str> = on_node(&service.spec.task.container).collect();
    store.revision(service.id, task.revision).is_none_or(|spec| on_node(&spec.container).any(|name| current.contains(name)))
}

/// Returns the home of a task's successor.
fn home_after(store: &Store, task: &Task, now: Time) -> Option<VolumeHome> {
    let home = task.home.as_deref();
    match task.node {
        Some(node) if task.must_move() => {
            // A task that never ran has left no files.
            let left = task.running_since.map(|_| (node, now));
            home.map(|home| VolumeHome { left, ..VolumeHome::new(home.node, now) })
        }
        Some(node) if task.running_since.is_some() => {
            let is_unconfirmed = task.running_since < restored_at(store);
            Some(VolumeHome { left: task.left_files(), is_unconfirmed, ..VolumeHome::new(node, now) })
        }
        // The task was about to run at home.
        Some(node) if home.is_some_and(|home| home.node == node) => home.map(|home| VolumeHome { since: now, ..*home }),
        // It has created new volumes, and there are no older ones.
        Some(node) if home.is_none() && task.status.container.is_some() => Some(VolumeHome::new(node, now)),
        // It has waited for its node, so its successor only waits for the remaining time.
        _ => home.copied(),
    }
}

/// Records where the volumes of a slot are before its tasks are removed, so that a service that was scaled to 0 finds its files again.
pub(crate) fn remember(draft: &mut Draft<'_>, service: &Service, key: SlotKey) {
    let Ok(slot) = u64::try_from(key.0) else { return };
    if !has_volumes(service) || slot > MAX_SLOT {
        return;
    }
    let Some(home) = latest_home(draft, service, key) else { return };
    let Some(service) = draft.tables.service(service.id) else { return };
    if service.volume_nodes.contains(&(slot, home.node)) {
        return;
    }
    let mut service = (**service).clone();
    service.volume_nodes.retain(|(other, _)| *other != slot);
    service.volume_nodes.push((slot, home.node));
    draft.put_service(service);
}

/// Whether a task that is being stopped may still use the volumes that `task` needs: an earlier one of its slot, or one of a service that
/// was removed or scaled down. A node that is down may still run it.
pub(crate) fn is_in_use(store: &Store, task: &Task) -> bool {
    let Some(home) = &task.home else { return false };
    let node = task.node.unwrap_or(home.node);
    let is_stopping = |other: &Arc<Task>| {
        other.id != task.id && !other.is_desired() && !other.status.state.is_terminal() && other.node == Some(node)
    };
    if store.tasks_of_slot(task.service, task.slot_key()).any(is_stopping) {
        return true;
    }
    let names = names_of(store, task);
    let is_removed = |other: &Task| other.desired == TaskState::Remove || store.service(other.service).is_none();
    let uses = |other: &Arc<Task>| {
        !other.status.state.is_terminal() && other.claims().iter().any(|claim| names.contains(&claim.name)) && is_removed(other)
    };
    !names.is_empty() && store.tasks_of_node(node).any(uses)
}
