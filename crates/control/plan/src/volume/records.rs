//! Writes the records of volumes. A record begins with the first task that uses the volume, and ends when a user removes its files.
//!
//! A report of a node never takes files from a node of the swarm. Only the managers do that: here when a task starts without its files,
//! and in moves, failovers and `volume use`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use skep_options::volume::{is_required, recorded_names};
use skep_options::volume_wait;
use skep_state::{Store, VolumeChanges};
use skep_types::object::{Node, Service, SlotKey, Task, TaskState};
use skep_types::stamp::{Admission, ClaimedFiles, NodeVolume, Stamp, VolumeClaim};
use skep_types::volume::on_node;
use skep_types::volume_record::{FilesLeft, TaskVolumes, VolumeRecord};
use skep_types::{NodeId, ServiceId, TaskId, Time};

use super::locate::{Location, expected, generation, is_disputed, is_missing, locate};
use super::migrations::adopt_choice;
use super::ties::{is_namesake, names_of, other_users};
use crate::constraint::{admits, preselect};
use crate::draft::Draft;
use crate::moving;

/// Returns the record with which the swarm continues with the files that a node has, or with an empty directory there.
#[must_use]
pub fn record_at(store: &Store, name: &str, node: NodeId, now: Time) -> VolumeRecord {
    let old = store.volume(name);
    let reported = store.nodes_with_volume(name).map(|(_, volume)| generation(&volume));
    let generation = reported.chain(old.map(|old| old.claim.generation)).max().unwrap_or(0).saturating_add(1);
    let files = store.node(node).and_then(|node| node.volume(name)?.files);
    let files = files.map_or(ClaimedFiles::Any, |files| ClaimedFiles::Stamped(files.stamp));
    let apart = old.iter().flat_map(|old| &old.apart).filter(|id| store.service(**id).is_some()).copied().collect();
    let left = old.map(|old| old.left_for(node, now)).unwrap_or_default();
    VolumeRecord { apart, left, ..VolumeRecord::new(VolumeClaim { name: name.to_owned(), generation, files }, node, now) }
}

/// Writes or deletes records. Returns the result of `change`.
fn edit<T>(draft: &mut Draft<'_>, change: impl FnOnce(&mut VolumeChanges<'_>) -> T) -> T {
    let mut changes = VolumeChanges::new(&draft.tables);
    let result = change(&mut changes);
    for (key, _, op) in changes.into_writes() {
        draft.put(key, &op);
    }
    result
}

/// Writes a record. Returns its claim, or `None` if its holder has too many: the task then only returns to its node.
pub(super) fn put(draft: &mut Draft<'_>, record: VolumeRecord) -> Option<VolumeClaim> {
    let claim = record.claim.clone();
    edit(draft, |changes| changes.put(record)).then_some(claim)
}

/// Binds a service to the present files of a volume, or notes that it has its own.
fn set_apart(draft: &mut Draft<'_>, record: &VolumeRecord, service: ServiceId, is_apart: bool) {
    if record.apart.contains(&service) != is_apart {
        let others = record.apart.iter().filter(|id| **id != service && draft.tables.service(**id).is_some());
        let apart = others.copied().chain(is_apart.then_some(service)).collect();
        put(draft, VolumeRecord { apart, ..record.clone() });
    }
}

/// Gives the service of a task its own files under the names that it [only has in common](is_namesake) with other services.
pub(crate) fn separate_namesakes(draft: &mut Draft<'_>, task: &Task) {
    let Some(service) = draft.tables.service(task.service).filter(|service| service.volume_nodes.is_empty()).cloned() else {
        return;
    };
    for name in draft.tables.volume_names(&service, task.slot) {
        let store = &draft.tables;
        let is_excluded =
            |record: &&VolumeRecord| store.node(record.holder).is_some_and(|holder| !admits(&service.spec.task, holder));
        let Some(record) = store.volume(&name).filter(is_excluded).cloned() else { continue };
        let has_used = store.tasks_of_service(service.id).any(|task| task.claims().iter().any(|claim| claim.name == name));
        let users = other_users(store, &name, Some(service.id));
        let others: Vec<&Service> = users.iter().map(|user| &*user.service).collect();
        if !has_used && is_namesake(&service, &others, preselect(store, &service.spec.task).map(|node| &**node)) {
            set_apart(draft, &record, service.id, true);
            // Its home was the holder.
            draft.edit(task.id, |task| task.home = None);
        }
    }
}

/// True if other services keep using the files of the holder when a task of `service` runs on another node.
fn stays_for_others(store: &Store, record: &VolumeRecord, service: ServiceId, node: &Node) -> bool {
    let is_usable = store.node(record.holder).is_some_and(|holder| holder.accepts_tasks());
    let others = other_users(store, &record.claim.name, Some(service));
    record.holder != node.id
        && others.iter().any(|user| {
            let runs = user.tasks(store).any(|task| task.node == Some(record.holder));
            is_usable || runs || is_required(&user.service) || user.excludes(node).is_some()
        })
}

/// Gives a task that is being assigned to a node its claims, and writes the records that this needs.
pub(crate) fn claim(draft: &mut Draft<'_>, task: &Task, node: &Node) -> Option<Box<TaskVolumes>> {
    let service = Arc::clone(draft.tables.service(task.service).filter(|_| !task.pinned)?);
    let spec = Arc::clone(draft.tables.revision(task.service, task.revision)?);
    let first = on_node(&spec.container).next()?;
    let is_accepted = volume_wait(&service.spec.labels) == Some(Duration::ZERO);
    let left = |volume: &str, node| FilesLeft { volume: volume.to_owned(), node, is_accepted };
    let applying = names_of(&draft.tables, task);
    let mut loss = match locate(&draft.tables, task, &applying) {
        Location::At(home) if home != node.id => Some(left(applying.first().map_or(first, String::as_str), home)),
        _ => None,
    };
    let mut claims = Vec::new();
    for name in recorded_names(&service, &spec.container, task.slot) {
        let Some(record) = expected(&draft.tables, &name) else {
            claims.extend(put(draft, record_at(&draft.tables, &name, node.id, draft.now)));
            continue;
        };
        let is_arriving = moving::binds(&draft.tables, task);
        // A task with its own files under this name needs the recorded ones only if its move brings them.
        let is_expected = is_arriving && (applying.contains(&name) || moving::brings(&draft.tables, &name));
        if record.holder == node.id && (is_expected || !is_missing(&draft.tables, &record)) {
            if !is_arriving {
                set_apart(draft, &record, service.id, false);
            }
            claims.push(record.claim);
        } else if applying.contains(&name) {
            loss = Some(left(&name, record.holder));
            if stays_for_others(&draft.tables, &record, service.id, node) {
                set_apart(draft, &record, service.id, true);
            } else {
                claims.extend(put(draft, record_at(&draft.tables, &name, node.id, draft.now)));
            }
        } else if task.home.is_none() && record.apart.contains(&service.id) {
            // The first task of a namesake. Its user may have expected the recorded files.
            loss = Some(left(&name, record.holder));
        }
    }
    (!claims.is_empty() || loss.is_some()).then(|| Box::new(TaskVolumes { claims, remedies: Vec::new(), loss }))
}

/// Records the files that a node has for a task without a node, so that they can move if the task must run elsewhere.
pub(crate) fn record_found(draft: &mut Draft<'_>, task: &Task, names: &BTreeSet<String>) {
    let Location::At(node) = locate(&draft.tables, task, names) else { return };
    for name in names {
        record_files(draft, name, node);
    }
}

/// Creates the record of a volume that has none, if a node reports files of it.
pub(super) fn record_files(draft: &mut Draft<'_>, name: &str, node: NodeId) {
    let has_files = draft.tables.node(node).and_then(|node| node.volume(name)?.files).is_some();
    if has_files && draft.tables.volume(name).is_none() {
        put(draft, record_at(&draft.tables, name, node, draft.now));
    }
}

/// Brings the records in line with the latest task of a slot that has used its files. That task has no claims, or newer ones than the
/// records, if version 0.1.0 has placed or moved it, or if its service had several tasks. Returns true if the task
/// has changed.
pub(crate) fn adopt(draft: &mut Draft<'_>, service: &Service, key: SlotKey) -> bool {
    if !super::has_volumes(service) || service.spec.mode.is_global() {
        return false;
    }
    adopt_choice(draft, service, key);
    let has_run = |task: &&Arc<Task>| {
        let is_released = !task.claims().is_empty() && task.is_desired() && task.desired > TaskState::Ready;
        task.running_since.is_some() || task.status.state == TaskState::Complete || is_released
    };
    let latest = draft.tables.tasks_of_slot(service.id, key).filter(has_run).max_by_key(|task| (task.meta.created_at, task.id));
    let Some(task) = latest.cloned() else { return false };
    let node = task.node.and_then(|id| draft.tables.node(id)).cloned();
    let Some((node, spec)) = node.zip(draft.tables.revision(task.service, task.revision).cloned()) else { return false };
    let mut adopted = Vec::new();
    for name in recorded_names(service, &spec.container, task.slot) {
        let record = draft.tables.volume(&name).cloned();
        match (task.claims().iter().find(|claim| claim.name == name), record) {
            (Some(claim), Some(record)) if claim.generation > record.claim.generation => {
                put(draft, VolumeRecord { claim: claim.clone(), holder: node.id, since: draft.now, ..record });
            }
            (Some(_), Some(_)) => {}
            // A user has removed the files a moment before the task started.
            (Some(_), None) if !is_live(&task) => {}
            (_, record) => adopted.extend(adopt_volume(draft, &task, &node, &name, record)),
        }
    }
    if adopted.is_empty() {
        return false;
    }
    draft.edit(task.id, |task| {
        let claims = &mut task.volumes.get_or_insert_default().claims;
        claims.retain(|claim| adopted.iter().all(|new| new.name != claim.name));
        claims.extend(adopted);
    });
    true
}

pub(super) fn is_live(task: &Task) -> bool {
    task.is_desired() && !task.status.state.is_terminal()
}

/// Returns the claim for a task that has used a volume without one. `None` if the files of the task are not the recorded ones.
fn adopt_volume(
    draft: &mut Draft<'_>,
    task: &Task,
    node: &Node,
    name: &str,
    record: Option<VolumeRecord>,
) -> Option<VolumeClaim> {
    let is_live = is_live(task);
    let Some(record) = record else {
        let is_removed = node.volume(name).is_some_and(|volume| volume.files.is_none());
        return if is_removed && !is_live { None } else { put(draft, record_at(&draft.tables, name, node.id, draft.now)) };
    };
    if record.apart.contains(&task.service) || !(is_live || task.running_since > Some(record.since)) {
        return None;
    }
    if record.holder == node.id && !is_missing(&draft.tables, &record) {
        return Some(record.claim);
    }
    if record.holder != node.id && is_further_replica(&draft.tables, task, record.holder) {
        return None;
    }
    // The other users have moved, too, unless one of them still has a claim for the files of the holder.
    let has_claim = |other: &Arc<Task>| other.node == Some(record.holder) && other.claims().iter().any(|c| c.name == name);
    let others = other_users(&draft.tables, name, Some(task.service));
    let stays = |service: ServiceId| draft.tables.tasks_of_service_on(service, record.holder).any(has_claim);
    if record.holder != node.id && others.iter().any(|user| stays(user.service.id)) {
        set_apart(draft, &record, task.service, true);
        return None;
    }
    put(draft, record_at(&draft.tables, name, node.id, draft.now))
}

/// True if another slot of a task's service has used the files of the holder. The task got its own while the service had several tasks.
fn is_further_replica(store: &Store, task: &Task, holder: NodeId) -> bool {
    let Some(service) = store.service(task.service).filter(|service| !service.spec.mode.is_job()) else { return false };
    // The tasks of a slot that was scaled down may be deleted already.
    let was_there = || service.volume_nodes.iter().any(|(slot, node)| *slot != task.slot && *node == holder);
    store.tasks_of_service(task.service).any(|other| other.slot != task.slot && other.node == Some(holder))
        || (task.desired == TaskState::Remove && was_there())
}

/// Follows the reports of a holder: notes the stamp that files have got, and ends the records of files that a user has removed.
pub(crate) fn follow_reports(draft: &mut Draft<'_>, node: NodeId) {
    let Some(node) = draft.tables.node(node).cloned() else { return };
    for task in users_of_removed(&draft.tables, &node) {
        forget_left(draft, task);
    }
    let (mut stamped, mut ended) = (Vec::new(), Vec::new());
    // A former holder has discarded its copy, not the volume.
    for (name, record) in node.volumes.iter().filter(|(_, record)| !record.is_unconfirmed) {
        let Some(volume) = node.volume(name) else { continue };
        let stamp = match (record.claim.admit(&volume), volume.files) {
            (Admission::Granted(_), Some(files)) if files.stamp.generation == record.claim.generation => files.stamp,
            // The task has started on a release without stamps, and its node was upgraded since.
            (Admission::Granted(None), Some(files)) if !volume.is_empty && files.stamp == Stamp::default() => files.stamp,
            (Admission::Discarded, Some(files)) if files.stamp.generation <= record.claim.generation => files.stamp,
            (Admission::Discarded, None) => {
                ended.push(name);
                continue;
            }
            // No task has created the files.
            (Admission::Granted(_), None) if !has_user(&draft.tables, &node, name) => {
                ended.push(name);
                continue;
            }
            _ => continue,
        };
        let claim = VolumeClaim { files: ClaimedFiles::Stamped(stamp), ..record.claim.clone() };
        if claim != record.claim {
            stamped.push(VolumeRecord { claim, ..record.clone() });
        }
    }
    edit(draft, |changes| {
        ended.into_iter().for_each(|name| changes.remove(name));
        for record in stamped {
            changes.put(record);
        }
    });
}

/// Returns the tasks that use the volumes which a user has removed from a node.
fn users_of_removed(store: &Store, node: &Node) -> Vec<TaskId> {
    let reported = node.description.volumes.iter().flat_map(|volumes| &volumes.by_name);
    let users = reported.filter(|(_, volume)| is_removed(volume)).flat_map(|(name, _)| other_users(store, name, None));
    users.flat_map(|user| user.tasks(store)).map(|task| task.id).collect()
}

fn is_removed(volume: &NodeVolume) -> bool {
    volume.files.is_none() && volume.discarded.is_some()
}

/// Stops offering the other files of an assigned task when a user has removed all of them.
pub(crate) fn forget_left(draft: &mut Draft<'_>, id: TaskId) {
    let store = &draft.tables;
    let Some(task) = store.task(id).filter(|task| !task.must_move()) else { return };
    let Some((node, left)) = task.node.zip(task.left_files().and_then(|(left, _)| store.node(left))) else { return };
    let names = names_of(store, task);
    let is_gone = |name: &String| left.volume(name).is_some_and(|volume| is_removed(&volume));
    // A directory stays for the return of its volume.
    if names.iter().any(is_gone) && names.iter().all(|name| is_gone(name) || left.directory(name).is_some()) {
        draft.edit(id, |task| task.home.iter_mut().for_each(|home| (home.node, home.left) = (node, None)));
    }
}

/// True if a service mounts a volume, or a task of a removed one may have created it a moment ago.
fn has_user(store: &Store, node: &Node, name: &str) -> bool {
    store.tasks_of_node(node.id).any(|task| task.claims().iter().any(|claim| claim.name == name))
        || !other_users(store, name, None).is_empty()
}

/// True if the swarm has decided to continue with other files than those of an assigned task, or may have done so before its tables
/// were restored.
#[must_use]
pub fn is_displaced(store: &Store, task: &Task) -> bool {
    let is_required = || store.service(task.service).is_some_and(|service| is_required(service));
    task.claims().iter().any(|claim| {
        expected(store, &claim.name).is_some_and(|record| {
            Some(record.holder) != task.node
                || record.claim.generation != claim.generation
                || record.is_unconfirmed
                || (is_disputed(store, &record) && is_required())
        })
    })
}

/// Returns the holders of the volumes of which a node reports newer files.
pub(crate) fn disputed_by(store: &Store, node: NodeId) -> BTreeSet<NodeId> {
    let reported = store.node(node).into_iter().flat_map(|node| &node.description.volumes).flat_map(|all| all.by_name.keys());
    let records = reported.filter_map(|name| store.volume(name)).filter(|record| record.holder != node);
    records.filter(|record| is_disputed(store, record)).map(|record| record.holder).collect()
}
