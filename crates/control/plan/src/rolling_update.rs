//! Rolling updates and rollbacks. All state is read from the tables: which tasks run an old revision, which tasks this
//! update created, and since when they run. The cost of one step depends on the number of tasks in flight, not on the
//! size of the service. Never replaces more slots at once than the parallelism allows.
//!
//! ```text
//!                       every slot replaced and
//!                       monitor period over
//! (none) ──► Updating ───────────────────────────► Completed
//!               │ too many failures, or no progress within the deadline
//!               ├─ action `pause` ───────────────► Paused
//!               └─ action `rollback` ─► RollbackStarted ─────────────────► RollbackCompleted
//!                                          └─ too many failures ─────────► RollbackPaused
//! ```
//!
//! An update starts when tasks of an old revision exist. A changed spec resets the state to none, and `service rollback`
//! sets it to `RollbackStarted`; both are possible in every state. Nothing else leaves the paused states.
//!
//! Failures are handled before another slot is started. Slots without a running task are updated first, so that
//! changing the spec during an update does not stop additional tasks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use skep_state::Store;
use skep_types::object::{Service, SlotKey, Task, TaskState, UpdateState, UpdateStatus};
use skep_types::reference::is_same_image;
use skep_types::spec::{EndpointSpec, PublishMode, TaskSpec, UpdateConfig, UpdateOrder};
use skep_types::{ServiceId, Time};

use crate::constraint::{Constraint, fits_all};
use crate::create::{TaskSlot, create};
use crate::draft::Draft;
use crate::slot::{Slot, ended_on_its_own, read_slot, read_slots};
use crate::{reaper, restart};

mod failure;
pub(crate) mod spare;

/// Sort key of tasks that are not running yet: later than any time.
pub(crate) const NOT_YET: Time = Time(i64::MAX);
const EVER: Time = Time(i64::MIN);

/// Advances an update by one step. With `whole`, which is set for a new spec and for periodic scans, slots are also
/// searched whose tasks have ended or differ only in their placement.
pub(crate) fn run(draft: &mut Draft<'_>, id: ServiceId, whole: bool) {
    let Some(service) = draft.tables.service(id).cloned() else { return };
    if service.spec.mode.is_job() {
        return;
    }
    match service.update_status.as_ref().map(|u| u.state) {
        Some(UpdateState::Paused | UpdateState::RollbackPaused) => stop_replaced(draft, &service),
        Some(UpdateState::Updating | UpdateState::RollbackStarted) => advance(draft, &service),
        None | Some(UpdateState::Completed | UpdateState::RollbackCompleted) => {
            if is_outdated(draft, &service, whole) {
                start(draft, &service);
                run(draft, id, whole);
            }
        }
    }
}

/// Whether the service has tasks that an update must replace.
fn is_outdated(draft: &Draft<'_>, service: &Service, whole: bool) -> bool {
    let old_tasks = OldTasks::of(&draft.tables, service, whole);
    old_tasks.all(&draft.tables).next().is_some() || (whole && !ended(draft, service).is_empty())
}

/// Advances a running update or rollback.
fn advance(draft: &mut Draft<'_>, service: &Service) {
    let Some(status) = service.update_status.as_ref() else { return };
    let rollback = status.state == UpdateState::RollbackStarted;
    let mut slots = status.slots;
    if slots == 0 {
        // An operator requested this rollback, so its slots have not been counted yet.
        slots = count(draft, service, rollback);
        let mut counted = service.clone();
        counted.update_status = Some(UpdateStatus { slots, ..status.clone() });
        draft.put_service(counted);
    }
    let Some(service) = draft.tables.service(service.id).cloned() else { return };
    let config = if rollback { &service.spec.rollback } else { &service.spec.update };
    let mut config = config.clone().unwrap_or_default();
    config.order = crate::deploy::overlap::order(&draft.tables, &service, config.order);
    let deadline = skep_options::deadline(&service.spec.labels);
    let update = Update { since: status.started_at, slots, config, deadline, rollback };
    update.adopt(draft, &service);
    update.extend_time(draft, &service);
    if !update.handle_failures(draft, &service) {
        update.replace_tasks(draft, &service);
    }
}

/// The tasks of a service that an update must replace. Tasks that are not running come first.
struct OldTasks {
    service: ServiceId,
    current: u64,
    revisions: Vec<(u64, Option<Vec<Constraint>>)>,
}

impl OldTasks {
    /// With `whole`, also includes tasks that differ only in their constraints and run on nodes that the new
    /// constraints exclude.
    fn of(store: &Store, s: &Service, whole: bool) -> Self {
        let current = store.revision(s.id, s.revision);
        let others = store.revisions(s.id).filter(|(r, _)| *r != s.revision);
        let revisions = others
            .map(|(r, spec)| {
                let same = current.is_some_and(|c| differ_in_constraints_only(spec, c));
                let constraints = &s.spec.task.placement.constraints;
                (r, same.then(|| constraints.iter().filter_map(|c| Constraint::parse(c).ok()).collect()))
            })
            .filter(|(_, same): &(u64, Option<Vec<Constraint>>)| whole || same.is_none())
            .collect();
        Self { service: s.id, current: s.revision, revisions }
    }

    fn all<'a>(&'a self, store: &'a Store) -> impl Iterator<Item = &'a Arc<Task>> {
        let spans = [NOT_YET..=NOT_YET, EVER..=Time(i64::MAX - 1)];
        spans.into_iter().flat_map(move |span| {
            self.revisions.iter().flat_map(move |(r, same)| {
                store.desired_tasks(self.service, *r, span.clone()).filter(move |t| {
                    let node = || t.node.and_then(|n| store.node(n));
                    // If the node of a global task accepts no tasks now, the task is replaced later, unless its
                    // replacement already runs.
                    let replaced = || is_renewed(store, self.service, self.current, t.slot_key());
                    let possible = !t.pinned || node().is_some_and(|n| n.accepts_tasks()) || replaced();
                    let fits = |all: &Vec<Constraint>| node().is_some_and(|n| all.iter().all(|c| c.fits(n)));
                    // A start-first update may have started its replacement before the constraints changed again.
                    let stays = || store.service(self.service).is_some_and(|service| has_ports(store, service, t));
                    possible && (!(same.as_ref().is_some_and(fits) && stays()) || replaced())
                })
            })
        })
    }
}

/// Whether a task of the current revision is running in the slot.
fn is_renewed(store: &Store, service: ServiceId, current: u64, key: SlotKey) -> bool {
    store.tasks_of_slot(service, key).any(|t| t.is_desired() && t.revision == current && t.status.state == TaskState::Running)
}

/// Stops the old task in slots where a paused start-first update has already started the new one. A paused update
/// starts no new tasks.
fn stop_replaced(draft: &mut Draft<'_>, service: &Service) {
    let old = OldTasks::of(&draft.tables, service, true);
    let is_surplus = |t: &&Arc<Task>| is_renewed(&draft.tables, service.id, service.revision, t.slot_key());
    let surplus: Vec<_> = old.all(&draft.tables).filter(is_surplus).map(|t| t.id).collect();
    for t in surplus {
        draft.edit(t, |t| t.desired = TaskState::Shutdown);
    }
}

/// If several tasks of old revisions are running in a slot, stops all except the newest. This happens when a
/// start-first update was superseded, and the next update is paused before it reaches the slot or skips its node.
/// Returns whether any task was stopped.
pub(crate) fn keep_newest(draft: &mut Draft<'_>, service: &Service, key: SlotKey) -> bool {
    let superseded = read_slot(&draft.tables, service.id, key).superseded(service.revision);
    for t in &superseded {
        draft.edit(t.id, |t| t.desired = TaskState::Shutdown);
    }
    !superseded.is_empty()
}

/// True if two task specs differ only in constraints. Such a change does not replace tasks whose nodes satisfy the new
/// ones.
fn differ_in_constraints_only(a: &TaskSpec, b: &TaskSpec) -> bool {
    let strip = |t: &TaskSpec| {
        let mut t = t.clone();
        t.placement.constraints.clear();
        t.registry_auth = None;
        t.container.image.clear();
        t
    };
    a.placement.constraints != b.placement.constraints
        && is_same_image(&a.container.image, &b.container.image)
        && strip(a) == strip(b)
}

/// Whether a task of an old revision does not need to be replaced: only constraints differ, and its node satisfies the
/// new ones.
#[must_use]
pub fn needs_no_update(store: &Store, task: &Task) -> bool {
    let Some(service) = store.service(task.service).filter(|service| task.is_desired() && service.revision != task.revision)
    else {
        return false;
    };
    let Some((old, new)) = store.revision(service.id, task.revision).zip(store.revision(service.id, service.revision)) else {
        return false;
    };
    let Some(node) = task.node.and_then(|n| store.node(n)) else { return false };
    differ_in_constraints_only(old, new) && fits_all(&new.placement.constraints, node) && has_ports(store, service, task)
}

/// True if a task can serve the current ports of its service. Revisions do not contain ports, which can change with the constraints.
fn has_ports(store: &Store, service: &Service, task: &Task) -> bool {
    let has_ingress = || store.ingress().is_none_or(|ingress| task.networks.iter().any(|one| one.network == ingress.id));
    task.host_ports.iter().eq(service.ports.iter().filter(|port| port.mode == PublishMode::Host))
        && (!skep_options::hosts::joins_ingress(&service.spec, &service.ports) || has_ingress())
}

/// Returns the slots that contain only ended tasks of old revisions.
fn ended(draft: &Draft<'_>, service: &Service) -> Vec<(SlotKey, Slot)> {
    let mut others = draft.tables.revisions(service.id).map(|(r, _)| r).filter(|r| *r != service.revision);
    if !others.any(|r| draft.tables.ended(service.id, r).next().is_some()) {
        return vec![];
    }
    read_slots(&draft.tables, service.id).into_iter().filter(|(_, s)| is_ended(service, s)).collect()
}

/// Whether the slot contains only ended tasks of old revisions. False if a task of the current revision was ever
/// created and stopped here; after a leader change its timestamp may be older than those of earlier tasks.
pub(crate) fn is_ended(service: &Service, slot: &Slot) -> bool {
    let was_started = slot.tasks.iter().any(|t| t.revision == service.revision);
    !was_started && slot.desired_tasks().next().is_none() && slot.newest().is_some_and(|t| ended_on_its_own(t))
}

/// Counts the slots that the update has to replace.
fn count(draft: &Draft<'_>, service: &Service, rollback: bool) -> u64 {
    let old: BTreeSet<SlotKey> = OldTasks::of(&draft.tables, service, true).all(&draft.tables).map(|t| t.slot_key()).collect();
    let ended = if rollback { 0 } else { ended(draft, service).len() };
    ((old.len() + ended) as u64).max(1)
}

fn start(draft: &mut Draft<'_>, service: &Service) {
    let mut s = service.clone();
    s.update_status = Some(UpdateStatus {
        state: UpdateState::Updating,
        started_at: draft.now,
        completed_at: None,
        message: "update in progress".into(),
        slots: count(draft, service, false),
    });
    draft.put_service(s);
}

/// Returns the tasks of earlier revisions that should be running in a slot.
fn old_of_slot<'a>(draft: &'a Draft<'_>, service: &'a Service, key: SlotKey) -> impl Iterator<Item = &'a Arc<Task>> {
    draft.tables.tasks_of_slot(service.id, key).filter(|t| t.is_desired() && t.revision != service.revision)
}

/// Returns up to `max` slots to work on, and whether there are more. Each slot is represented by an old task and a
/// flag: true if a new task is already running there. Slots whose new task is still starting are skipped, because it
/// may wait for a node for a long time and must not hold up the others. The order is stable, so that slots with a
/// running new task are found again first. A slot that a drain or a rebalancing had moved to the front loses that place, so the planned
/// slots with a running new task are added.
fn next_slots(draft: &Draft<'_>, service: &Service, old_tasks: &OldTasks, max: usize) -> (Vec<(Arc<Task>, bool)>, bool) {
    let stays = |t: &Arc<Task>| !t.status.state.is_terminal() || restart::held_until(draft, service, t).is_some();
    let planned = draft.overlapping.range((service.id, SlotKey(0))..=(service.id, SlotKey(u128::MAX)));
    let renewed = planned.filter(|(id, key)| is_renewed(&draft.tables, *id, service.revision, *key));
    let replaced = renewed.filter_map(|(_, key)| old_of_slot(draft, service, *key).next());
    let mut found: Vec<_> = replaced.map(|t| (t.clone(), true)).collect();
    let mut seen: BTreeSet<SlotKey> = found.iter().map(|(t, _)| t.slot_key()).collect();
    let max = max.saturating_add(found.len());
    let mut more = false;
    for t in old_tasks.all(&draft.tables) {
        let key = t.slot_key();
        let new_tasks = draft
            .tables
            .tasks_of_slot(service.id, key)
            .filter(|t| t.is_desired() && t.revision == service.revision && stays(t));
        let new_runs = new_tasks.map(|t| t.status.state == TaskState::Running).max();
        if new_runs == Some(false) {
            more = true;
        } else if seen.contains(&key) {
            // Another old task in the same slot.
        } else if found.len() < max {
            seen.insert(key);
            found.push((t.clone(), new_runs.is_some()));
        } else {
            return (found, true);
        }
    }
    (found, more)
}

/// An update or rollback in progress.
struct Update {
    since: Time,
    slots: u64,
    config: UpdateConfig,
    /// The update fails if it makes no progress for this long.
    deadline: Option<Duration>,
    rollback: bool,
}

impl Update {
    fn created(&self, t: &Task) -> bool {
        t.update == Some(self.since)
    }

    /// Returns the tasks created by this update that should be running but are not yet.
    fn unsettled(&self, draft: &Draft<'_>, service: &Service) -> Vec<Arc<Task>> {
        let all = draft.tables.desired_tasks(service.id, service.revision, NOT_YET..=NOT_YET);
        all.filter(|t| self.created(t) && !t.status.state.is_terminal()).cloned().collect()
    }

    /// Returns the [`unsettled`](Self::unsettled) tasks that have not failed.
    fn under_way(&self, draft: &mut Draft<'_>, service: &Service) -> Vec<Arc<Task>> {
        let mut all = self.unsettled(draft, service);
        all.retain(|t| !self.has_failed(draft, service, t));
        all
    }

    /// Returns the tasks created by this update that started running at or after `from`, or that have ended.
    fn settled(&self, draft: &Draft<'_>, service: &Service, from: Time) -> Vec<Arc<Task>> {
        let runs = draft
            .tables
            .desired_tasks(service.id, service.revision, from..=Time(i64::MAX - 1))
            .filter(|t| !t.status.state.is_terminal());
        runs.chain(draft.tables.ended(service.id, service.revision)).filter(|t| self.created(t)).cloned().collect()
    }

    /// The time at which a task started running or ended.
    fn settled_at(t: &Task) -> Time {
        t.running_since.unwrap_or(t.status.timestamp)
    }

    /// Takes over tasks that a superseded start-first update has left starting beside an old task. They count as
    /// created by this update, now.
    fn adopt(&self, draft: &mut Draft<'_>, service: &Service) {
        let not_yet = draft.tables.desired_tasks(service.id, service.revision, NOT_YET..=NOT_YET);
        let abandoned = not_yet.filter(|t| !self.created(t) && !t.takes_over && !t.status.state.is_terminal());
        let abandoned = abandoned.filter(|t| old_of_slot(draft, service, t.slot_key()).next().is_some());
        for id in abandoned.map(|t| t.id).collect::<Vec<_>>() {
            let now = draft.now;
            draft.edit(id, |t| {
                t.update = Some(self.since);
                if t.desired != TaskState::Ready {
                    t.not_before = Some(now);
                }
            });
        }
    }

    /// Stops tasks that were replaced, and starts replacements for as many slots as the parallelism allows.
    fn replace_tasks(&self, draft: &mut Draft<'_>, service: &Service) {
        let old_tasks = OldTasks::of(&draft.tables, service, true);
        let mut in_flight = self.in_flight(draft, service);
        let is_refused = |t: &&Arc<Task>| t.node.is_none() && t.status.err.is_some();
        let refused = draft.tables.desired_tasks(service.id, service.revision, NOT_YET..=NOT_YET).find(is_refused);
        let refused = refused.map(|t| (service.id, t.slot_key()));
        let limit = match usize::try_from(self.config.parallelism) {
            Ok(0) | Err(_) => usize::MAX,
            Ok(n) => n,
        };
        // Slots that are already in flight are found as well, so they are added to the limit.
        let max = limit.saturating_add(in_flight).saturating_add(1);
        let (mut found, mut unfinished) = next_slots(draft, service, &old_tasks, max);
        if let Some(until) = self.spares_until(draft, service) {
            for (old, _) in found.extract_if(.., |(_, new_runs)| *new_runs) {
                spare::keep(draft, service, &old, until);
                in_flight += 1;
                unfinished = true;
            }
        }
        for (t, new_runs) in found {
            let key = t.slot_key();
            if new_runs {
                // Start-first: stop the old task as soon as the new one runs.
                self.stop_old(draft, service, key, false);
                continue;
            }
            unfinished = true;
            if in_flight >= limit {
                continue;
            }
            if draft.is_full() {
                draft.rest.slots.insert((service.id, key));
                return;
            }
            in_flight += 1;
            // The new task may take the room for which another one waits. That one then no longer counts as in flight.
            draft.rest.slots.extend(refused);
            match self.config.order {
                UpdateOrder::StartFirst => {
                    self.stop_old(draft, service, key, true);
                    let retry_at = self.retry_at(draft, service, key);
                    self.create(
                        draft,
                        service,
                        TaskSlot::of(&t),
                        if retry_at.is_some() { TaskState::Ready } else { service.desired_state() },
                        retry_at,
                    );
                    restart::release(draft, service, key);
                }
                UpdateOrder::StopFirst => {
                    self.create(draft, service, TaskSlot::of(&t), TaskState::Ready, None);
                    self.stop_old(draft, service, key, false);
                    restart::release(draft, service, key);
                }
            }
        }
        if unfinished || !self.under_way(draft, service).is_empty() {
            return;
        }
        // A rollback does not restart ended tasks, so that it always terminates.
        let ended = if self.rollback { vec![] } else { ended(draft, service) };
        if ended.is_empty() {
            self.finish(draft, service);
            return;
        }
        for (key, _) in ended {
            if in_flight >= limit || draft.is_full() {
                break;
            }
            in_flight += 1;
            self.create(draft, service, TaskSlot::at(service, key), service.desired_state(), None);
        }
    }

    /// Returns when a slot may be retried after its new task has ended while the old one is still running: after the
    /// restart delay.
    fn retry_at(&self, draft: &Draft<'_>, service: &Service, key: SlotKey) -> Option<Time> {
        let failed = draft.tables.tasks_of_slot(service.id, key).filter(|t| self.created(t) && ended_on_its_own(t));
        let last = failed.max_by_key(|t| t.status.timestamp)?;
        Some(last.status.timestamp.after(restart::policy(draft, service, last).delay)).filter(|due| *due > draft.now)
    }

    fn create(&self, draft: &mut Draft<'_>, service: &Service, slot: TaskSlot, desired: TaskState, not_before: Option<Time>) {
        if let Some(id) = create(draft, service, slot, desired, not_before) {
            draft.edit(id, |t| t.update = Some(self.since));
            if let (Some(t), Some(deadline)) = (draft.tables.task(id), self.deadline) {
                let key = t.slot_key();
                draft.wake_slot(draft.now.after(deadline), service.id, key);
            }
            // The new task may exceed the history limit of its slot.
            if let Some(key) = draft.tables.task(id).map(|t| t.slot_key()) {
                reaper::run(draft, service.id, key);
            }
        }
    }

    /// Stops the tasks of old revisions in a slot. With `keep_running`, one running task is kept.
    fn stop_old(&self, draft: &mut Draft<'_>, service: &Service, key: SlotKey, keep_running: bool) {
        let mut all: Vec<Arc<Task>> = old_of_slot(draft, service, key).cloned().collect();
        all.sort_by_key(|t| (t.status.state != TaskState::Running, t.meta.created_at));
        let kept = usize::from(keep_running && all.first().is_some_and(|t| t.status.state == TaskState::Running));
        for t in all.split_off(kept).into_iter().map(|t| t.id) {
            draft.edit(t, |t| t.desired = TaskState::Shutdown);
        }
        spare::recall(draft, service, key);
    }

    /// Whether the task is the first one in a slot that the same spec change has added. Until such slots are running
    /// they count as in flight: if a service with parallelism 3 grows from 3 to 6 replicas, its old tasks keep running
    /// until the new slots do.
    fn is_added(&self, store: &Store, t: &Task) -> bool {
        !self.created(t) && t.meta.created_at >= self.since && store.tasks_of_slot(t.service, t.slot_key()).nth(1).is_none()
    }

    /// Counts the slots in flight: those whose new task is not running yet, or whose update delay has not passed.
    fn in_flight(&self, draft: &mut Draft<'_>, service: &Service) -> usize {
        let mut count = self.under_way(draft, service).len();
        let not_yet = draft
            .tables
            .desired_tasks(service.id, service.revision, NOT_YET..=NOT_YET)
            .filter(|t| !t.status.state.is_terminal());
        let added: Vec<Arc<Task>> = not_yet.filter(|t| self.is_added(&draft.tables, t)).cloned().collect();
        count += added.iter().filter(|t| !self.has_failed(draft, service, t)).count();
        let delay = self.config.delay;
        if delay.is_zero() {
            return count;
        }
        let from = Time(draft.now.0.saturating_sub(i64::try_from(delay.as_nanos()).unwrap_or(i64::MAX)));
        let runs = draft.tables.desired_tasks(service.id, service.revision, from..=Time(i64::MAX - 1));
        let added: Vec<Arc<Task>> = runs.filter(|t| self.is_added(&draft.tables, t)).cloned().collect();
        for t in self.settled(draft, service, from).into_iter().chain(added) {
            let due = Self::settled_at(&t).after(delay);
            if draft.now < due {
                draft.wake_slot(due, service.id, t.slot_key());
                count += 1;
            }
        }
        count
    }

    /// Completes the update when every slot is replaced and the monitor period of the last task is over.
    fn finish(&self, draft: &mut Draft<'_>, service: &Service) {
        let config = &self.config;
        let monitored = if config.delay >= config.monitor { config.delay + Duration::from_secs(1) } else { config.monitor };
        let from = Time(draft.now.0.saturating_sub(i64::try_from(monitored.as_nanos()).unwrap_or(i64::MAX)));
        let last = self
            .settled(draft, service, from)
            .into_iter()
            .filter(|t| !t.status.state.is_terminal())
            .max_by_key(|t| Self::settled_at(t));
        if let Some(t) = last {
            let due = Self::settled_at(&t).after(monitored);
            if draft.now < due {
                draft.wake_slot(due, service.id, t.slot_key());
                return;
            }
        }
        let mut next = service.clone();
        if let Some(u) = next.update_status.as_mut() {
            u.completed_at = Some(draft.now);
            (u.state, u.message) = if self.rollback {
                (UpdateState::RollbackCompleted, "rollback completed".into())
            } else {
                (UpdateState::Completed, "update completed".into())
            };
        }
        draft.put_service(next);
    }
}

/// Whether tasks created for one endpoint spec can serve the other one unchanged. Ingress ports may differ, but a task
/// has an ingress address only if the service publishes at least one of them.
pub fn endpoints_compatible(one: &EndpointSpec, other: &EndpointSpec) -> bool {
    let [(host, meshed), (other_host, other_meshed)] = [one, other].map(|e| {
        let of = |mode| e.ports.iter().filter(move |p| p.mode == mode);
        (of(PublishMode::Host), of(PublishMode::Ingress).next().is_some())
    });
    one.mode == other.mode && host.eq(other_host) && meshed == other_meshed
}

/// Returns the revision number for a changed spec: `known` if existing tasks can serve the new endpoint, otherwise a
/// new number.
pub fn next_revision(store: &skep_state::Store, service: &Service, same_endpoint: bool, known: Option<u64>) -> u64 {
    let highest = store.revisions(service.id).map(|(r, _)| r).max().unwrap_or(0).max(service.revision);
    match known {
        Some(revision) if same_endpoint => revision,
        _ => highest + 1,
    }
}
