//! Creates records from the homes that version 0.1.0 has stored; see [`skep_types::migrations`].

use std::collections::BTreeSet;
use std::sync::Arc;

use skep_state::Store;
use skep_types::NodeId;
use skep_types::object::{Service, SlotKey, Task};
use skep_types::stamp::ClaimedFiles;

use super::locate::{Location, has_unrelated_files, restored_slots, search};
use super::records::{is_displaced, is_live, put, record_at, record_files};
use super::ties::names_of;
use crate::draft::Draft;
use crate::moving;

/// Records the volumes of a service's slots that were scaled down or restored without records. The homes of such slots follow their records.
pub(crate) fn adopt_stopped(draft: &mut Draft<'_>, service: &Service) {
    let mut homes = service.volume_nodes.clone();
    homes.extend(restored_slots(&draft.tables, service));
    let is_only = service.spec.mode.replicas() == 0 && homes.len() == 1;
    for (slot, home) in &mut homes {
        if draft.tables.tasks_of_slot(service.id, SlotKey::number(*slot)).next().is_some() {
            continue;
        }
        // Several slots have had their own files under a name that they share.
        let shared = if is_only { BTreeSet::new() } else { draft.tables.volume_names(service, slot.saturating_add(1)) };
        for name in &draft.tables.volume_names(service, *slot) - &shared {
            if draft.tables.volume(&name).is_none()
                && let Location::At(node) = search(&draft.tables, &name, Some(*home), &[])
            {
                record_files(draft, &name, node);
            }
            if !has_own_files(&draft.tables, service, (*slot, *home), &name) {
                *home = draft.tables.volume(&name).map_or(*home, |record| record.holder);
            }
        }
    }
    if let Some(stored) = draft.tables.service(service.id).filter(|_| homes != service.volume_nodes) {
        draft.put_service(Service { volume_nodes: homes, ..Service::clone(stored) });
    }
}

/// True if a further replica has left its own files, while the record is that of a first one which was never seen running.
fn has_own_files(store: &Store, service: &Service, (slot, home): (u64, NodeId), name: &str) -> bool {
    let is_further = slot > 1 && store.volume_names(service, 1).contains(name);
    let is_unused = store.volume(name).is_some_and(|record| record.claim.files == ClaimedFiles::Any);
    is_further && (is_unused || store.node(home).is_some_and(|node| has_unrelated_files(store, node, name)))
}

/// Follows a failover or a user's choice for which version 0.1.0 has only changed the home of a task.
pub(super) fn adopt_choice(draft: &mut Draft<'_>, service: &Service, key: SlotKey) {
    let chosen =
        |task: &Arc<Task>| Some((Arc::clone(task), *task.home.as_deref().filter(|home| home.is_chosen && is_live(task))?));
    let Some((task, home)) = draft.tables.tasks_of_slot(service.id, key).find_map(chosen) else { return };
    // The swarm has made a later choice if the task is displaced.
    if moving::holds(&draft.tables, &task) || is_displaced(&draft.tables, &task) {
        return;
    }
    for name in names_of(&draft.tables, &task) {
        if draft.tables.volume(&name).is_some_and(|record| record.holder != home.node && record.since <= home.since) {
            put(draft, record_at(&draft.tables, &name, home.node, draft.now));
        }
    }
}
