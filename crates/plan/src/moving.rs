//! Moves the volumes of a task to another node, together with the task.
//!
//! ```text
//! Copying ─► Preparing ─► Stopping ─► LastPass ─► Switched ─► Done
//!    └───────────┴────────────┴───────────┴─► Cancelled: the task runs on the source again
//! ```
//!
//! The leader sends [`source_order`] and [`target_order`] to the two nodes, and gives their reports to [`judge`]. [`change`]
//! turns the result into a transaction. Everything that a new leader needs is in the tables, and nodes can get each order several
//! times.

use std::sync::Arc;
use std::time::Duration;

use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::moving::{ImageOrder, MoveStep, OrderState, PassGoal, VolumeAction, VolumeMove, VolumeReport};
use skep_types::object::{Node, NodeState, Service, SlotKey, Task, VolumeHome};
use skep_types::spec::ServiceSpec;
use skep_types::volume::on_node;
use skep_types::{NodeId, Time};

use crate::constraint::{fits_all, repinned};

/// Max duration of the last pass. Meanwhile, the service does not run.
pub const MAX_LAST_PASS: Duration = Duration::from_secs(30);
/// Number of failures in one step after which a move is cancelled.
const MAX_FAILURES: u32 = 3;
/// Time for the nodes to confirm the end of a move. Afterwards, the source has deleted its copy anyway.
const MAX_CONFIRMATION: Duration = Duration::from_secs(86_400);

/// The latest reports about a move. `None` stands for a node that did not answer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reports {
    /// Report of the source.
    pub source: Option<VolumeReport>,
    /// Report of the target.
    pub target: Option<VolumeReport>,
    /// Result of the service's command. `None` as long as it has not run.
    pub command: Option<Result<(), String>>,
}

/// Decision about a move.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Nothing changes.
    Wait,
    /// The next step begins.
    Enter(MoveStep),
    /// The step failed and is repeated.
    Repeat(String),
    /// The move is cancelled for this reason.
    Cancel(String),
    /// Both nodes have confirmed the end.
    Confirm,
}

/// Returns the order for the source. `target` is the latest report of the target, which must accept the files first.
#[must_use]
pub fn source_order(store: &Store, state: &VolumeMove, reports: &Reports) -> Option<VolumeAction> {
    let addr = || store.node(state.to)?.addr;
    let send = |goal| Some(VolumeAction::Send { to: state.to, addr: addr()?, goal });
    match state.step {
        MoveStep::Copying => reports.target.as_ref().and_then(|_| send(PassGoal::Copy)),
        MoveStep::Preparing => reports.command.as_ref().and_then(|_| send(PassGoal::Command)),
        MoveStep::Stopping | MoveStep::Switched => None,
        MoveStep::LastPass => send(PassGoal::Last),
        MoveStep::Done => Some(VolumeAction::Retire),
        MoveStep::Cancelled => Some(VolumeAction::Release),
    }
}

/// Returns the order for the target.
#[must_use]
pub fn target_order(store: &Store, service: &Service, state: &VolumeMove, reports: &Reports) -> Option<VolumeAction> {
    let receive = || {
        let image = Box::new(image_order(store, service)?);
        Some(VolumeAction::Receive { from: state.from, max_bytes: state.free, image })
    };
    match state.step {
        MoveStep::LastPass if is_complete(reports.source.as_ref()) => Some(VolumeAction::Install),
        MoveStep::Copying | MoveStep::Preparing | MoveStep::LastPass => receive(),
        MoveStep::Stopping | MoveStep::Switched => None,
        MoveStep::Done => Some(VolumeAction::Release),
        MoveStep::Cancelled if state.has_switched => Some(VolumeAction::Release),
        MoveStep::Cancelled => Some(VolumeAction::Discard),
    }
}

/// Returns the image that the next task of a service needs.
pub(crate) fn image_order(store: &Store, service: &Service) -> Option<ImageOrder> {
    let spec = store.revision(service.id, service.revision)?;
    let (image, pin, registry_auth) = (spec.container.image.clone(), spec.image_pin.clone(), spec.registry_auth.clone());
    Some(ImageOrder { image, pin, registry_auth })
}

fn is_complete(report: Option<&VolumeReport>) -> bool {
    report.is_some_and(|report| report.state == OrderState::Complete)
}

pub(crate) fn name(store: &Store, node: NodeId) -> String {
    store.node(node).map_or_else(|| node.to_string(), |node| node.description.hostname.clone())
}

/// Returns the task that should be running in a slot.
#[must_use]
pub fn desired_task<'a>(store: &'a Store, service: &Service, slot: u64) -> Option<&'a Arc<Task>> {
    let tasks = store.tasks_of_slot(service.id, SlotKey::number(slot)).filter(|task| task.is_desired());
    tasks.max_by_key(|task| (task.meta.created_at, task.id))
}

/// Returns the reason why a move cannot continue.
fn obstacle(store: &Store, service: &Service, state: &VolumeMove) -> Option<String> {
    let (from, to) = (name(store, state.from), name(store, state.to));
    let container = &service.spec.task.container;
    let is_used = |volume: &String| on_node(container).any(|name| name == volume);
    if let Some(volume) = state.volumes.iter().find(|volume| !is_used(volume)) {
        return Some(format!("{} no longer uses the volume {volume}", service.spec.name));
    }
    let Some(target) = store.node(state.to).filter(|node| node.accepts_tasks()) else {
        return Some(format!("{to} no longer accepts tasks"));
    };
    let constraints = &service.spec.task.placement.constraints;
    let moved = store.node(state.from).filter(|_| state.repin).map(|source| repinned(constraints, source, target));
    if !fits_all(moved.as_ref().unwrap_or(constraints), target) {
        return Some(format!("the constraints of {} exclude {to}", service.spec.name));
    }
    if store.node(state.from).is_none_or(|node: &Arc<Node>| node.state == NodeState::Down) {
        return Some(format!("{from} is down"));
    }
    let Some(task) = desired_task(store, service, state.slot) else {
        return Some(format!("{}.{} was removed", service.spec.name, state.slot));
    };
    let place = task.node.or(task.home.as_ref().map(|home| home.node));
    (!state.step.holds_task() && place != Some(state.from)).then(|| format!("{} no longer runs on {from}", task.name()))
}

/// True if no task of the slot runs on the source any more.
fn has_stopped(store: &Store, service: &Service, state: &VolumeMove) -> bool {
    let mut tasks = store.tasks_of_slot(service.id, SlotKey::number(state.slot));
    tasks.all(|task| task.node != Some(state.from) || task.status.state.is_terminal())
}

/// Decides how a move continues.
#[must_use]
pub fn judge(store: &Store, service: &Service, state: &VolumeMove, reports: &Reports, now: Time) -> Verdict {
    let both = is_complete(reports.source.as_ref()) && is_complete(reports.target.as_ref());
    let age = now.since(state.since);
    match state.step {
        MoveStep::Done | MoveStep::Cancelled => {
            let is_over = both || age > MAX_CONFIRMATION;
            return if is_over { Verdict::Confirm } else { Verdict::Wait };
        }
        MoveStep::Switched => {
            // Until then, an operator can return to the files of the source.
            let runs = |task: &Arc<Task>| task.node == Some(state.to) && task.running_since.is_some();
            let has_run = desired_task(store, service, state.slot).is_some_and(runs);
            return if has_run { Verdict::Enter(MoveStep::Done) } else { Verdict::Wait };
        }
        _ => {}
    }
    if let Some(reason) = obstacle(store, service, state) {
        return Verdict::Cancel(reason);
    }
    for (report, node) in [(&reports.source, state.from), (&reports.target, state.to)] {
        match report.as_ref().map(|report| &report.state) {
            Some(OrderState::Impossible(text)) => return Verdict::Cancel(format!("{}: {text}", name(store, node))),
            Some(OrderState::Failed(text)) => return failure(state, format!("{}: {text}", name(store, node))),
            _ => {}
        }
    }
    match state.step {
        MoveStep::Copying if both => Verdict::Enter(MoveStep::Preparing),
        MoveStep::Preparing => match &reports.command {
            Some(Err(text)) => Verdict::Cancel(format!("the command of skep.volume.before failed: {text}")),
            Some(Ok(())) if both => Verdict::Enter(MoveStep::Stopping),
            _ => Verdict::Wait,
        },
        MoveStep::Stopping if has_stopped(store, service, state) => Verdict::Enter(MoveStep::LastPass),
        MoveStep::LastPass => {
            let next = desired_task(store, service, state.slot);
            let is_there = next.is_some_and(|task| task.node == Some(state.to) && !task.status.state.is_terminal());
            match (both, is_there) {
                (true, true) => Verdict::Enter(MoveStep::Switched),
                _ if age <= MAX_LAST_PASS => Verdict::Wait,
                (false, _) => Verdict::Cancel(format!("the last pass took longer than {} s", MAX_LAST_PASS.as_secs())),
                (true, false) => {
                    let cause = next.and_then(|task| task.status.err.clone()).unwrap_or_else(|| "it has no room".to_owned());
                    Verdict::Cancel(format!("{} cannot run the task: {cause}", name(store, state.to)))
                }
            }
        }
        _ => Verdict::Wait,
    }
}

fn failure(state: &VolumeMove, text: String) -> Verdict {
    if state.failures + 1 < MAX_FAILURES { Verdict::Repeat(text) } else { Verdict::Cancel(text) }
}

/// Binds a service that is bound to the node `from` to `to` instead, also after a rollback. Its revision stays the same, so the planner
/// replaces no other task.
fn repin(store: &Store, service: &mut Service, from: NodeId, to: NodeId) -> Option<Op> {
    let (from, to) = (store.node(from)?, store.node(to)?);
    let edit = |spec: &mut ServiceSpec| {
        let constraints = &mut spec.task.placement.constraints;
        *constraints = repinned(constraints, from, to);
    };
    edit(&mut service.spec);
    service.previous_spec.as_deref_mut().into_iter().for_each(edit);
    let spec = Arc::new(service.spec.task.clone());
    Some(Op::PutRevision { service: service.id, revision: service.revision, spec })
}

/// Returns the transaction for a verdict. `None` if nothing changes.
///
/// When the task stops, and when a move is cancelled after that, the task gets another home. The planner then replaces it there.
#[must_use]
pub fn change(store: &Store, service: &Service, state: &VolumeMove, verdict: Verdict, now: Time) -> Option<Transaction> {
    let mut next = state.clone();
    let step = match verdict {
        Verdict::Wait => return None,
        Verdict::Confirm => {
            next.is_confirmed = true;
            state.step
        }
        Verdict::Repeat(text) => {
            next.failures += 1;
            next.error = Some(text);
            state.step
        }
        Verdict::Cancel(reason) => {
            next.error = Some(reason);
            MoveStep::Cancelled
        }
        Verdict::Enter(step) => {
            next.error = None;
            step
        }
    };
    if step != state.step {
        (next.step, next.since, next.failures) = (step, now, 0);
        next.has_switched |= step == MoveStep::Switched;
    }
    let home = |node| VolumeHome { node, since: now, left: None, is_chosen: true };
    let edit = |task: &Arc<Task>| -> Option<VolumeHome> {
        match step {
            _ if step == state.step => None,
            MoveStep::Stopping => Some(home(state.to)),
            MoveStep::Cancelled if state.step.holds_task() => Some(home(state.from)),
            // The files on the source are no alternative for users.
            MoveStep::Switched => task.home.as_deref().map(|home| VolumeHome { left: None, ..*home }),
            _ => None,
        }
    };
    let mut reads = vec![(ObjectKey::Service(service.id), service.meta.version)];
    let returns_to_volumes = service.returns_to_volumes || step == MoveStep::Stopping;
    let mut service = Service { volume_move: Some(Box::new(next)), returns_to_volumes, ..service.clone() };
    let mut ops = Vec::new();
    if state.repin && step != state.step {
        ops.extend(match step {
            MoveStep::Stopping => repin(store, &mut service, state.from, state.to),
            MoveStep::Cancelled if state.step.holds_task() => repin(store, &mut service, state.to, state.from),
            _ => None,
        });
    }
    if let Some((task, home)) = desired_task(store, &service, state.slot).and_then(|task| Some((task, edit(task)?))) {
        reads.push((ObjectKey::Task(task.id), task.meta.version));
        ops.push(Op::PutTask(Box::new(Task { home: Some(Box::new(home)), ..(**task).clone() })));
    }
    ops.push(Op::PutService(Box::new(service)));
    Some(Transaction::new(now, reads, ops))
}

/// The step of the move that concerns a slot.
fn step_of(service: &Service, key: SlotKey) -> Option<MoveStep> {
    service.volume_move.as_deref().filter(|state| SlotKey::number(state.slot) == key).map(|state| state.step)
}

/// True if no task of the slot may start, because its files are between two nodes.
pub(crate) fn holds(service: &Service, key: SlotKey) -> bool {
    step_of(service, key).is_some_and(MoveStep::holds_task)
}

/// True if the next task of the slot may run on the node with its files only.
pub(crate) fn binds(service: &Service, key: SlotKey) -> bool {
    step_of(service, key).is_some_and(|step| step.holds_task() || step == MoveStep::Switched)
}
