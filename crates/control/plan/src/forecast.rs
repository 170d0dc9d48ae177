//! Predicts the effect of a change: runs the planner on a copy of the tables, with simulated nodes that bring every task to its
//! desired state.
//!
//! The simulation assumes that all tasks start and keep running, and that no node fails. Time passes from one deadline to the next, so
//! an update that takes hours is simulated within milliseconds.

mod idle;
mod standbys;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use skep_state::{Change, Op, Rejection, Store, Transaction};
use skep_types::control::StatusReport;
use skep_types::forecast::{ForecastOutcome, TaskForecast};
use skep_types::load::LoadReadings;
use skep_types::object::{NodeState, SlotKey, Task, TaskState, TaskStatus};
use skep_types::reason::Wait;
use skep_types::standby::Standby;
use skep_types::volume_record::Remedy;
use skep_types::{NodeId, ServiceId, SetId, TaskId, Time};

use crate::{Dirty, Due, placement, plan, standby};
pub use idle::idle_slots;
pub use standbys::standbys_of;

/// Simulated time. Nearly all updates are shorter. For longer ones, the forecast shows the beginning.
const MAX_TIME: Duration = Duration::from_secs(12 * 3600);
/// Max steps of a simulation. An update of 1,000 tasks, one after the other, needs about 5,000.
const MAX_STEPS: usize = 20_000;

/// Returns the slots that a change affects. Tasks that would also move, start or stop without the change are not included. `ids` returns
/// random bits for new ids.
///
/// # Errors
/// [`Rejection`] if the tables do not accept the change.
pub fn forecast(
    store: &Store,
    change: &[Op],
    now: Time,
    ids: &mut dyn FnMut() -> u128,
) -> Result<Vec<TaskForecast>, Rejection> {
    Baseline::new(store, now, ids).forecast(change, now, ids)
}

/// The tasks without a change, with which the effects of several alternative changes can be compared.
#[derive(Debug)]
pub struct Baseline<'a> {
    store: &'a Store,
    /// The simulation after everything that is due at once. The loss of a node begins here, so that its cost depends only on the tasks
    /// of this node.
    settled: Simulation,
    anyway: BTreeMap<Slot, SlotEffect>,
}

impl<'a> Baseline<'a> {
    /// Simulates these tables without a change.
    pub fn new(store: &'a Store, now: Time, ids: &mut dyn FnMut() -> u128) -> Self {
        let mut unchanged = Simulation::new(store, now);
        unchanged.run(now, ids);
        let settled = unchanged.clone();
        unchanged.run(now.after(MAX_TIME), ids);
        Self { store, settled, anyway: unchanged.effects(store) }
    }

    /// Returns the slots that a change affects, as [`forecast`] does.
    ///
    /// # Errors
    /// [`Rejection`] if the tables do not accept the change.
    pub fn forecast(&self, change: &[Op], now: Time, ids: &mut dyn FnMut() -> u128) -> Result<Vec<TaskForecast>, Rejection> {
        let mut effects = self.simulate(change, now, ids)?.effects(self.store);
        effects.retain(|slot, effect| self.anyway.get(slot).is_none_or(|other| effect.differs(other)));
        Ok(effects.into_values().map(|effect| effect.task).collect())
    }

    /// Returns the state after a change and its consequences.
    pub(crate) fn simulate(&self, change: &[Op], now: Time, ids: &mut dyn FnMut() -> u128) -> Result<Simulation, Rejection> {
        // Other operations contain whole objects, and would undo what the planner has changed in them.
        let is_loss = change.iter().all(|op| matches!(op, Op::NodeState { .. }));
        let mut changed = if is_loss { self.settled.clone() } else { Simulation::new(self.store, now) };
        changed.write(change.to_vec())?;
        if let [Op::PutNode(node)] = change {
            // Other tasks are placed while the standbys get the last changes.
            changed.run(now, ids);
            for (set, standby) in standbys::handovers(&changed.tables, node, now) {
                let takeover = changed.take_over(set, &standby);
                takeover.map_or(Ok(()), |transaction| changed.apply(&transaction))?;
            }
        }
        changed.run(now.after(MAX_TIME), ids);
        Ok(changed)
    }
}

/// The difference between two states of a slot.
#[derive(Debug)]
struct SlotEffect {
    task: TaskForecast,
    /// Revision of the last task.
    revision: u64,
}

impl SlotEffect {
    /// True if this is more than a different choice of the node.
    fn differs(&self, other: &Self) -> bool {
        let runs = |effect: &Self| matches!(effect.task.outcome, ForecastOutcome::Runs(_));
        !(self.revision == other.revision && runs(self) && runs(other)) && self.task != other.task
    }
}

type Slot = (ServiceId, SlotKey);

/// The task of a slot.
#[derive(Debug)]
struct SlotTask {
    number: u64,
    node: Option<NodeId>,
    revision: u64,
    /// The reason why the task waits.
    waits: Option<String>,
    move_to: Option<NodeId>,
    follows: bool,
    needs_files: bool,
}

/// The tasks that should be running.
#[derive(Debug)]
struct Places(BTreeMap<Slot, SlotTask>);

impl Places {
    fn of(store: &Store, slots: &BTreeSet<Slot>) -> Self {
        let mut places = BTreeMap::new();
        let tasks = slots.iter().flat_map(|(service, slot)| store.tasks_of_slot(*service, *slot));
        for task in tasks.filter(|task| task.is_desired() && !task.status.state.is_terminal()) {
            let is_placed = task.status.state >= TaskState::Assigned;
            let place = SlotTask {
                number: task.slot,
                node: task.node.filter(|_| is_placed),
                revision: task.revision,
                waits: (!is_placed).then(String::new),
                follows: task.remedies().iter().any(|remedy| matches!(remedy, Remedy::Follow { .. })),
                needs_files: task.status.waits_for().is_some_and(Wait::is_for_volumes),
                move_to: task.remedies().iter().find_map(|remedy| match remedy {
                    Remedy::Move { node, .. } | Remedy::Follow { node, .. } => Some(*node),
                    _ => None,
                }),
            };
            let slot = (task.service, task.slot_key());
            // During an update that starts the new task first, a slot has two.
            if is_placed || !places.contains_key(&slot) {
                places.insert(slot, place);
            }
        }
        Self(places)
    }

    /// Returns the slots whose tasks differ.
    fn compare(&self, after: &Self) -> BTreeMap<Slot, SlotEffect> {
        let slots: BTreeSet<&Slot> = self.0.keys().chain(after.0.keys()).collect();
        let effect = |slot: &Slot| {
            let (old, new) = (self.0.get(slot), after.0.get(slot));
            let from = old.and_then(|place| place.node);
            let outcome = match new {
                Some(SlotTask { waits: Some(_), .. }) if old.is_some_and(|old| old.waits.is_some()) => return None,
                Some(SlotTask { waits: Some(reason), .. }) => ForecastOutcome::Waits(reason.clone()),
                Some(place) if old.is_some_and(|old| (old.node, old.revision) == (place.node, place.revision)) => return None,
                Some(place) => ForecastOutcome::Runs(place.node?),
                // A waiting task that is no longer needed.
                None if from.is_none() => return None,
                None => ForecastOutcome::Stops,
            };
            let last = new.or(old)?;
            let task = TaskForecast {
                service: slot.0,
                slot: last.number,
                from,
                outcome,
                move_to: last.move_to,
                follows: last.follows,
                needs_files: last.needs_files,
                fails_over: false,
            };
            Some((*slot, SlotEffect { task, revision: last.revision }))
        };
        slots.into_iter().filter_map(effect).collect()
    }
}

/// A copy of the tables with a planner and nodes.
#[derive(Debug, Clone)]
pub(crate) struct Simulation {
    tables: Store,
    now: Time,
    dirty: Dirty,
    due: BTreeSet<(Time, Due)>,
    /// Tasks that their nodes may have to start or stop.
    orders: BTreeSet<TaskId>,
    /// Slots whose tasks have changed.
    pub(crate) changed: BTreeSet<Slot>,
    /// Volumes whose standbys have taken over.
    saved: BTreeSet<String>,
}

impl Simulation {
    fn new(store: &Store, now: Time) -> Self {
        // The deadlines of existing objects are only known after planning them.
        let dirty = Dirty::unsettled(store);
        let orders = dirty.services.iter().flat_map(|id| store.tasks_of_service(*id)).map(|task| task.id).collect();
        Self {
            tables: store.clone(),
            now,
            dirty,
            due: BTreeSet::new(),
            orders,
            changed: BTreeSet::new(),
            saved: BTreeSet::new(),
        }
    }

    fn write(&mut self, ops: Vec<Op>) -> Result<(), Rejection> {
        self.apply(&Transaction::new(self.now, vec![], ops))
    }

    fn apply(&mut self, transaction: &Transaction) -> Result<(), Rejection> {
        for change in self.tables.apply(self.tables.applied() + 1, transaction)? {
            self.dirty.note(&change);
            if let Change::Task { old, new, .. } = change {
                self.orders.extend(new.as_ref().map(|task| task.id));
                self.changed.extend(old.iter().chain(&new).map(|task| (task.service, task.slot_key())));
            }
        }
        Ok(())
    }

    /// Runs the simulation until there is nothing left to do before `end`.
    fn run(&mut self, end: Time, ids: &mut dyn FnMut() -> u128) {
        for _ in 0..MAX_STEPS {
            let now = self.now;
            for (_, due) in self.due.extract_if(.., |(at, _)| *at <= now) {
                self.dirty.due(due);
            }
            let is_planned = self.dirty.is_empty();
            let transaction = if is_planned { self.work().or_else(|| self.fail_over()) } else { self.plan(ids) };
            if let Some(transaction) = &transaction {
                if self.apply(transaction).is_err() {
                    // The same transaction would be planned again.
                    return;
                }
            } else if is_planned {
                match self.due.first() {
                    Some((at, _)) if *at <= end => self.now = *at,
                    _ => return,
                }
            }
        }
    }

    fn plan(&mut self, ids: &mut dyn FnMut() -> u128) -> Option<Transaction> {
        let plan = plan(&self.tables, &std::mem::take(&mut self.dirty), &LoadReadings::default(), self.now, ids);
        // It is unknown how long jobs run and how the load changes, and frequent events would use up the steps.
        self.due.extend(plan.due.into_iter().filter(|(_, due)| !matches!(due, Due::Run(_) | Due::Load(_))));
        self.dirty.merge(plan.rest);
        plan.transaction
    }

    fn fail_over(&mut self) -> Option<Transaction> {
        let (set, standby) = standbys::next_failover(&self.tables)?;
        self.take_over(set, &standby)
    }

    fn take_over(&mut self, set: SetId, standby: &Standby) -> Option<Transaction> {
        self.saved.extend(standby.volumes.iter().cloned());
        Some(standby::expected_takeover(&self.tables, self.tables.set(set)?, standby, self.now))
    }

    /// Brings the tasks of all nodes to their desired states.
    fn work(&mut self) -> Option<Transaction> {
        let tasks = std::mem::take(&mut self.orders);
        let reports: Vec<Op> = tasks.into_iter().filter_map(|id| self.report(self.tables.task(id)?)).collect();
        (!reports.is_empty()).then(|| Transaction::new(self.now, vec![], reports))
    }

    /// Returns the status that a node reports when a task has reached its desired state.
    fn report(&self, task: &Task) -> Option<Op> {
        let node = self.tables.node(task.node?).filter(|node| node.state == NodeState::Ready)?;
        let (state, desired) = (task.status.state, task.desired);
        // It is unknown when the tasks of a job will complete, so they keep running.
        let state_after = if task.is_desired() { desired.min(TaskState::Running) } else { TaskState::Shutdown };
        if state < TaskState::Assigned || state.is_terminal() || state_after <= state {
            return None;
        }
        let status = TaskStatus { state: state_after, timestamp: self.now, err: None, ..task.status.clone() };
        Some(Op::Status { node: node.id, report: StatusReport { task: task.id, status } })
    }

    /// Returns the differences to the tables at the start, with the reasons of the tasks that wait.
    fn effects(&self, start: &Store) -> BTreeMap<Slot, SlotEffect> {
        let mut places = Places::of(&self.tables, &self.changed);
        // A reason examines all nodes, and most tasks of a service have the same one.
        let mut reasons = BTreeMap::new();
        for ((service, slot), place) in places.0.iter_mut().filter(|(_, place)| place.waits.is_some()) {
            let task =
                self.tables.tasks_of_slot(*service, *slot).find(|task| task.is_desired() && !task.status.state.is_terminal());
            place.waits = task.map(|task| {
                let missing = || placement::missing(&self.tables, task);
                if !task.remedies().is_empty() {
                    return missing();
                }
                let key = (task.service, task.revision, task.node, task.status.state, &task.status.err);
                reasons.entry(key).or_insert_with(missing).clone()
            });
        }
        let mut effects = Places::of(start, &self.changed).compare(&places);
        for SlotEffect { task, .. } in effects.values_mut() {
            let names = self
                .tables
                .service(task.service)
                .map(|service| self.tables.volume_names(service, task.slot))
                .unwrap_or_default();
            task.fails_over = !names.is_empty() && names.is_subset(&self.saved);
        }
        effects
    }
}
