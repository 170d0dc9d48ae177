//! Carries out moves of volumes: sends orders to the two nodes, and stores each step. `skep_plan::moving` decides. A new leader
//! continues from the tables, because nodes can get each order several times.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use skep_options::VOLUME_BEFORE;
use skep_plan::moving::{Reports, Verdict, change, judge, service, source_order, target_order, wanted};
use skep_plan::volume::{User, tied};
use skep_state::{Store, Transaction};
use skep_types::control::{Code, ControlError};
use skep_types::moving::{MoveStep, OrderState, VolumeAction, VolumeMove, VolumeOrder, VolumeReport};
use skep_types::object::{Task, TaskState};
use skep_types::sync::lock;
use skep_types::{MoveId, NodeId};
use skep_wire::WireError;
use tokio::sync::Notify;

use crate::control::follow_constraints;
use crate::error::WriteError;
use crate::links::VolumeClient;
use crate::restore::{self, Orders};
use crate::shared::Shared;
use crate::task_command;

/// Max moves that the leader carries out at the same time. Others wait.
const MAX_MOVES: usize = 32;
/// Time for a node to answer. An order to use received files includes their names on disk, and one to describe volumes measures
/// them.
const ANSWER: Duration = Duration::from_secs(8);
/// Interval between two orders while the service runs, and while it does not.
const INTERVAL: (Duration, Duration) = (Duration::from_millis(500), Duration::from_millis(50));
/// Delay after a failure. A connection may need a moment to recover.
const RETRY: Duration = Duration::from_secs(2);
/// Interval for nodes that have not confirmed the end of a move. They may be down for hours.
const CONFIRMATION: Duration = Duration::from_secs(5);
/// Interval at which the leader looks for volumes that must follow constraints.
const WANTED: Duration = Duration::from_secs(2);
/// Time for the command of a service.
const COMMAND: Duration = Duration::from_secs(60);
/// Max size of the command's output, which is not used.
const OUTPUT: usize = 64 << 10;

/// The moves in the memory of the leader.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    changed: Notify,
    /// Bytes that the source has sent in the current pass.
    sent: Mutex<BTreeMap<MoveId, u64>>,
}

impl Moves {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<MoveId, u64>> {
        // Each change is a single insertion or removal.
        lock(&self.sent)
    }

    /// Lets the leader look for new moves.
    pub(crate) fn wake(&self) {
        self.changed.notify_one();
    }

    /// Returns the progress of a move.
    pub(crate) fn sent(&self, id: MoveId) -> u64 {
        self.lock().get(&id).copied().unwrap_or(0)
    }
}

/// Carries out all moves while this manager is the leader.
pub(crate) async fn run(shared: &Arc<Shared>) {
    tokio::join!(follow_all(shared), begin_wanted(shared));
}

/// Begins the moves of volumes whose holders the constraints of their users exclude.
async fn begin_wanted(shared: &Shared) {
    loop {
        for (volume, node) in wanted(&shared.store()) {
            // It may be tied to the previous one.
            if wanted(&shared.store()).contains_key(&volume) {
                follow_constraints(shared, &volume, node).await;
            }
        }
        tokio::time::sleep_until(shared.next_turn(WANTED)).await;
    }
}

async fn follow_all(shared: &Arc<Shared>) {
    let (mut running, mut known) = (FuturesUnordered::new(), BTreeSet::new());
    loop {
        for id in shared.store().moves().map(|(_, state)| state.id) {
            if known.len() < MAX_MOVES && known.insert(id) {
                running.push(follow(shared, id));
            }
        }
        tokio::select! {
            Some(id) = running.next() => {
                known.remove(&id);
                shared.moves.lock().remove(&id);
            }
            () = shared.moves.changed.notified() => {}
        }
    }
}

/// Returns a client for the volumes of a node.
pub(crate) fn client(shared: &Shared, node: NodeId) -> Result<VolumeClient, ControlError> {
    let unavailable = |text: &str| ControlError::new(Code::Unavailable, text);
    let addr =
        shared.store().node(node).and_then(|node| node.dial_addr()).ok_or_else(|| unavailable("its address is not known"))?;
    let client = shared.links.volumes(node, addr).map_err(|e| unavailable(&e.to_string()))?;
    client.ok_or_else(|| unavailable("this manager cannot move volumes"))
}

/// Sends an order through a connection that stays open.
pub(crate) async fn send(client: &VolumeClient, order: VolumeOrder) -> Result<VolumeReport, ControlError> {
    let mut answer = client.order(order, ANSWER).await;
    answer.iter_mut().for_each(crate::dispatch::limit_answer);
    answer.map_err(|error| match error {
        WireError::Denied { mut message, .. } | WireError::Failed { mut message, .. } => {
            crate::dispatch::limit_text(&mut message);
            ControlError::new(Code::FailedPrecondition, message)
        }
        other => ControlError::new(Code::Unavailable, other.to_string()),
    })
}

/// Sends a single order.
pub(crate) async fn order(shared: &Shared, node: NodeId, order: VolumeOrder) -> Result<VolumeReport, ControlError> {
    send(&client(shared, node)?, order).await
}

/// Returns the current state of a move. `None` if it is complete.
fn find(store: &Store, id: MoveId) -> Option<VolumeMove> {
    store.open_move(id).map(|(_, state)| state.clone())
}

/// Carries out a move to its end. Returns its id.
async fn follow(shared: &Arc<Shared>, id: MoveId) -> MoveId {
    // Connections stay open during a move only.
    let mut clients: BTreeMap<NodeId, VolumeClient> = BTreeMap::new();
    let (mut reports, mut last) = (Reports::default(), None::<VolumeMove>);
    while let Some(state) = find(&shared.store(), id) {
        if last.replace(state.clone()).is_none_or(|last| last.step != state.step) {
            reports = Reports::default();
        }
        if state.step == MoveStep::Preparing && reports.command.is_none() {
            reports.command = Some(prepare(shared, &state).await);
        }
        ask(shared, &mut clients, &state, &mut reports).await;
        if let Some(report) = &reports.source {
            shared.moves.lock().insert(id, report.sent);
        }
        let decided = shared.decide(|store| -> Result<_, WriteError> {
            let now = shared.clock.now();
            // A user may have cancelled the move meanwhile.
            let current = store.open_move(id).filter(|(_, current)| current.step == state.step);
            let next = current.and_then(|(set, current)| {
                let verdict = judge(store, current, &reports, now);
                log(current, &verdict);
                change(store, set, verdict, now)
            });
            Ok((next.unwrap_or_else(|| Transaction::new(now, vec![], vec![])), ()))
        });
        if let Err(error) = decided.await {
            tracing::warn!(%error, volumes = ?state.volumes, "volumes: cannot store the next step of a move; trying again");
        }
        let has_failed =
            |report: &Option<VolumeReport>| report.as_ref().is_some_and(|report| matches!(report.state, OrderState::Failed(_)));
        let is_cancelled = find(&shared.store(), id).is_some_and(|next| next.step == MoveStep::Cancelled);
        tokio::time::sleep(match state.step {
            // The target's disk may be full of what it has received.
            step if is_cancelled && step != MoveStep::Cancelled => INTERVAL.1,
            _ if has_failed(&reports.source) || has_failed(&reports.target) => RETRY,
            MoveStep::Copying | MoveStep::Preparing => INTERVAL.0,
            MoveStep::Stopping | MoveStep::LastPass | MoveStep::Switched => INTERVAL.1,
            // The first attempt follows soon, because a user waits for the next move.
            MoveStep::Done | MoveStep::Cancelled if reports.source.is_none() || reports.target.is_none() => CONFIRMATION,
            MoveStep::Done | MoveStep::Cancelled => INTERVAL.0,
        })
        .await;
    }
    // After a confirmed cancellation, the target keeps its files for the next attempt.
    if let Some(last) = last.filter(|last| !last.step.is_final() || reports.target.is_none()) {
        release(shared, &last).await;
    }
    id
}

/// Ends a move that was replaced by the next one. A node that misses this keeps the received files for
/// an hour.
async fn release(shared: &Shared, state: &VolumeMove) {
    for node in [state.to, state.from] {
        let release = VolumeOrder { id: state.id, volumes: state.volumes.clone(), action: VolumeAction::Release };
        if let Err(error) = order(shared, node, release).await {
            tracing::debug!(%node, %error, "volumes: no answer to the end of a move");
        }
    }
}

fn log(state: &VolumeMove, verdict: &Verdict) {
    let volumes = state.volumes.join(", ");
    match verdict {
        Verdict::Wait | Verdict::Confirm => {}
        Verdict::Enter(step) => tracing::info!(volumes, step = step.as_str(), "volumes: next step of a move"),
        Verdict::Repeat(error) => {
            tracing::warn!(volumes, error, "volumes: a step of a move failed; repeating it")
        }
        Verdict::Cancel(reason) => tracing::warn!(volumes, reason, "volumes: a move is cancelled"),
    }
}

/// Sends the orders of the current step. The target must accept files before the source sends them, and have the last pass before
/// it uses them.
async fn ask(shared: &Shared, clients: &mut BTreeMap<NodeId, VolumeClient>, state: &VolumeMove, reports: &mut Reports) {
    let mut orders = Orders { shared, clients, id: state.id, volumes: &state.volumes };
    if let Some(restore) = &state.restore {
        return restore::ask(orders, state, restore, reports).await;
    }
    let store = shared.store();
    let source_first = state.step == MoveStep::LastPass;
    for is_source in [source_first, !source_first] {
        if is_source {
            reports.source = orders.for_step(state.from, source_order(&store, state, reports)).await;
        } else {
            reports.target = orders.for_step(state.to, target_order(&store, state, reports)).await;
        }
    }
}

/// Runs the commands of the services that use the volumes, for example to let a database write its memory to disk. A task that does not
/// run has nothing to write.
async fn prepare(shared: &Arc<Shared>, state: &VolumeMove) -> Result<(), String> {
    let store = shared.store();
    let others =
        tied(&store, state.volumes.iter().cloned()).users.into_iter().filter(|user| Some(user.service.id) != state.service);
    let own = service(&store, state).map(|service| User { service: Arc::clone(service), slot: state.slot });
    for user in own.into_iter().chain(others) {
        let Some(command) = user.service.spec.labels.get(VOLUME_BEFORE) else { continue };
        let runs = |task: &&Arc<Task>| task.status.state == TaskState::Running && task.node == Some(state.from);
        let Some(task) = user.tasks(&store).find(runs) else { continue };
        match tokio::time::timeout(COMMAND, task_command::run(shared, task.id, command, OUTPUT)).await {
            Ok(result) => drop(result?),
            Err(_) => return Err(format!("it took longer than {} s", COMMAND.as_secs())),
        }
    }
    Ok(())
}
