//! Replicated services: keeps the requested number of slots and removes the others. Never creates a second task in a
//! slot that has a live one; only a rolling update may do that.

use std::collections::{BTreeMap, BTreeSet};

use skep_types::NodeId;
use skep_types::object::{Service, SlotKey, TaskState};

use crate::create::{TaskSlot, create};
use crate::draft::Draft;
use crate::slot::{Slot, read_slots};
use crate::{group, maintain_slot, reaper, remove_slot, restart, volume};

/// Adjusts the number of slots to the spec.
pub(crate) fn run(draft: &mut Draft<'_>, service: &Service, desired: u64) {
    let id = service.id;
    // Find the filled slots before any task is stopped, so that surplus tasks are not replaced first.
    let all = read_slots(&draft.tables, id);
    let filled: BTreeMap<SlotKey, Slot> = all.into_iter().filter(|(_, s)| is_filled(draft, service, s)).collect();
    let surplus = filled.len().saturating_sub(usize::try_from(desired).unwrap_or(usize::MAX));
    let of_main = group::slots(draft, service);
    let victims: BTreeSet<SlotKey> = if let Some(of_main) = &of_main {
        filled.keys().filter(|key| !of_main.contains(key)).copied().collect()
    } else if surplus > 0 {
        let is_numbered = volume::is_numbered(&draft.tables, service);
        victims(&filled, surplus, &volume::holders(&draft.tables, service), is_numbered).into_iter().collect()
    } else {
        BTreeSet::new()
    };
    let keys: BTreeSet<SlotKey> = draft.tables.slots_of_service(id).collect();
    for key in keys.iter().copied() {
        if draft.is_full() {
            draft.rest.services.insert(id);
            return;
        }
        if victims.contains(&key) {
            volume::remember(draft, service, key);
            remove_slot(draft, id, key);
        } else if let Some(s) = filled.get(&key) {
            maintain_slot(draft, service, key, s);
        } else {
            reaper::run(draft, id, key);
        }
    }
    let mut missing =
        of_main.as_ref().map_or(desired, |slots| slots.len() as u64).saturating_sub((filled.len() - victims.len()) as u64);
    let mut number = 1;
    while missing > 0 {
        if draft.is_full() {
            draft.rest.services.insert(id);
            return;
        }
        if !filled.contains_key(&SlotKey::number(number))
            && of_main.as_ref().is_none_or(|slots| slots.contains(&SlotKey::number(number)))
        {
            create(draft, service, TaskSlot::Number(number), TaskState::Running, None);
            if keys.contains(&SlotKey::number(number)) {
                reaper::run(draft, id, SlotKey::number(number));
            }
            missing -= 1;
        }
        number += 1;
    }
}

/// A slot is filled if it has a task that should be running, or if its last task ended and may not be replaced.
pub(crate) fn is_filled(draft: &Draft<'_>, service: &Service, slot: &Slot) -> bool {
    slot.desired_tasks().next().is_some()
        || slot.newest().is_some_and(|t| !restart::allowed(&restart::policy(draft, service, t), slot, t))
}

/// Selects the slots to remove. Tasks without a node go first, then tasks on the nodes with the most replicas, then
/// tasks that are not running, then the highest slot numbers. One slot stays on each of the `holders` for as long as possible: the other
/// replicas have their own files under the name of a volume, which began empty. Apart from that, busy tasks go last.
///
/// If each slot has its own volume (`is_numbered`), nodes and states do not count. A service that is stopped or recovered starts with the
/// lowest slots again, so a gap would then exchange its files.
fn victims(filled: &BTreeMap<SlotKey, Slot>, count: usize, holders: &BTreeSet<NodeId>, is_numbered: bool) -> Vec<SlotKey> {
    let best = |s: &Slot| s.desired_tasks().max_by_key(|t| t.status.state == TaskState::Running).cloned();
    let mut order: Vec<(SlotKey, Option<NodeId>, bool)> = filled
        .iter()
        .map(|(n, s)| {
            let t = best(s);
            let running = t.as_ref().is_some_and(|t| t.status.state == TaskState::Running);
            (*n, t.and_then(|t| t.node), running)
        })
        .collect();
    let is_busy = |key: &SlotKey| filled[key].desired_tasks().any(|task| task.status.is_busy());
    // Count busy tasks, running tasks and low slot numbers first, so that the other replicas on a node are removed first.
    order.sort_by_cached_key(|(n, _, running)| (!is_busy(n), !running && !is_numbered, *n));
    let mut copies: BTreeMap<NodeId, u64> = BTreeMap::new();
    let mut unused = holders.clone();
    let mut ranked: Vec<_> = order
        .into_iter()
        .map(|(number, node, running)| {
            let nth = node.map_or(u64::MAX, |n| {
                let c = copies.entry(n).or_default();
                *c += 1;
                *c
            });
            let home = || best(&filled[&number])?.home.as_ref().map(|home| home.node);
            let has_files = node.or_else(home).is_some_and(|node| unused.remove(&node));
            (!has_files, !is_busy(&number), (!is_numbered).then_some((nth, !running)), number)
        })
        .collect();
    ranked.sort_unstable();
    ranked.into_iter().rev().take(count).map(|(.., n)| n).collect()
}
