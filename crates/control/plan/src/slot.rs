//! Read-only view of the tasks in one slot of a service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use skep_state::Store;
use skep_types::ServiceId;
use skep_types::object::{Service, SlotKey, Task, TaskState};
use skep_types::volume_record::slot_numbers;

/// The tasks in one slot, oldest first, without those marked for removal.
#[derive(Debug, Default)]
pub(crate) struct Slot {
    pub(crate) tasks: Vec<Arc<Task>>,
    /// True if the slot also contains tasks marked for removal.
    pub(crate) has_removed: bool,
}

impl Slot {
    fn of<'a>(tasks: impl Iterator<Item = &'a Arc<Task>>) -> Self {
        let mut has_removed = false;
        let stays = |t: &&Arc<Task>| {
            has_removed |= t.desired >= TaskState::Remove;
            t.desired < TaskState::Remove
        };
        let mut tasks: Vec<_> = tasks.filter(stays).cloned().collect();
        tasks.sort_by_key(|t| (t.meta.created_at, t.id));
        Self { tasks, has_removed }
    }

    /// Tasks that should be running.
    pub(crate) fn desired_tasks(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks.iter().filter(|t| t.is_desired())
    }

    /// If several tasks of old revisions are running in this slot, returns all except the one of the newest revision.
    /// Returns nothing if a task of the `current` revision is running. Creation times are not used, because the clocks
    /// of successive leaders can differ.
    pub(crate) fn superseded(&self, current: u64) -> Vec<Arc<Task>> {
        let mut running: Vec<_> = self.desired_tasks().filter(|t| t.status.state == TaskState::Running).cloned().collect();
        running.sort_by_key(|t| (t.revision, t.id));
        let serves = running.pop();
        if serves.is_none() || running.iter().chain(&serves).any(|t| t.revision == current) { vec![] } else { running }
    }

    pub(crate) fn newest(&self) -> Option<&Arc<Task>> {
        self.tasks.last()
    }
}

/// True if the task ended on its own, not because it was told to stop.
pub(crate) fn ended_on_its_own(t: &Task) -> bool {
    matches!(t.status.state, TaskState::Complete | TaskState::Failed | TaskState::Rejected)
}

/// Reads one slot of a service.
pub(crate) fn read_slot(store: &Store, service: ServiceId, key: SlotKey) -> Slot {
    Slot::of(store.tasks_of_slot(service, key))
}

/// Reads all slots of a service that contain tasks.
pub(crate) fn read_slots(store: &Store, service: ServiceId) -> BTreeMap<SlotKey, Slot> {
    let mut out: BTreeMap<SlotKey, Vec<&Arc<Task>>> = BTreeMap::new();
    for t in store.tasks_of_service(service) {
        out.entry(t.slot_key()).or_default().push(t);
    }
    let all = out.into_iter().map(|(k, v)| (k, Slot::of(v.into_iter())));
    all.filter(|(_, s)| !s.tasks.is_empty()).collect()
}

/// Returns the slots of a replicated service that have a task or get one, also with the next client of a sleeping service.
pub(crate) fn numbers(store: &Store, service: &Service) -> BTreeSet<u64> {
    let replicas = service.spec.mode.replicas().max(service.is_asleep().into());
    let (live, ended): (Vec<_>, Vec<_>) =
        read_slots(store, service.id).into_iter().partition(|(_, slot)| slot.desired_tasks().next().is_some());
    let missing = usize::try_from(replicas).unwrap_or(usize::MAX).saturating_sub(live.len());
    let filled = live.iter().chain(ended.iter().take(missing));
    slot_numbers(replicas, filled.filter_map(|(key, _)| u64::try_from(key.0).ok()))
}
