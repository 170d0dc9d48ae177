//! Follows the standbys of all sets: sends orders to their nodes, and stores each step. `skep_plan::sets` decides. A new leader
//! continues from the tables, because nodes can get each order several times.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use skep_plan::sets;
use skep_plan::standby::{StandbyReports, add_ends, is_calm, orders, unanswered};
use skep_state::{NodeTag, Op, Store};
use skep_types::moving::{VolumeAction, VolumeOrder};
use skep_types::object::NodeState;
use skep_types::spec::Availability;
use skep_types::standby::{CopyAge, Standby, StandbyOrders, StandbyReport, StandbyStep};
use skep_types::sync::lock;
use skep_types::volume_set::VolumeSet;
use skep_types::{MoveId, NodeId};
use tokio::time::Instant;

use crate::error::WriteError;
use crate::links::VolumeClient;
use crate::moving::{client, send};
use crate::shared::Shared;
use crate::topics::Topic;

/// Interval without any standby. Nodes may still have the files of earlier ones.
const IDLE: Duration = Duration::from_secs(2);
/// Interval between two orders. A primary that loses its standby needs the answer within three seconds.
const INTERVAL: Duration = Duration::from_secs(1);
/// Interval during a takeover, while the task does not run.
const URGENT: Duration = Duration::from_millis(50);
/// Interval for orders and decisions while all standbys are calm and the tables stay the same. In between, nodes only send reports.
const CALM: Duration = Duration::from_secs(10);
/// Time without an answer after which a node that is ready is reported. The loss of its host is noticed earlier.
const UNANSWERED: Duration = Duration::from_secs(10);
/// A takeover that lasts longer waits for a user.
pub(crate) const TAKEOVER: Duration = Duration::from_secs(60);

/// The latest reports, in the memory of the leader.
#[derive(Debug, Default)]
pub(crate) struct ReportedStandbys(Mutex<StandbyReports>);

impl ReportedStandbys {
    fn lock(&self) -> MutexGuard<'_, StandbyReports> {
        // Each change is a single insertion or removal.
        lock(&self.0)
    }

    /// Returns the complete copy of a standby. `None` if it has none, or its node does not answer.
    pub(crate) fn copy(&self, standby: &Standby) -> Option<CopyAge> {
        self.lock().get(&standby.node)?.iter().find(|report| report.id == standby.id)?.copy
    }
}

/// The result of an order: the node, its connection, and its reports. `None` if it did not answer.
type Answer = (NodeId, Option<(VolumeClient, Vec<StandbyReport>)>);

/// Follows all standbys while this manager is the leader.
pub(crate) async fn run(shared: &Arc<Shared>) {
    shared.standbys.lock().clear();
    let (mut calls, mut busy) = (FuturesUnordered::new(), BTreeSet::new());
    let mut clients: BTreeMap<NodeId, VolumeClient> = BTreeMap::new();
    // The time of the first missing answer of each node.
    let mut silent: BTreeMap<NodeId, Instant> = BTreeMap::new();
    let mut due = Instant::now();
    // The tables of the last orders, and the time until which these are recent.
    let mut ordered = (0, due);
    let mut nodes = shared.tables.topics.watch(Topic::Nodes);
    loop {
        tokio::select! {
            biased;
            Some((node, answer)) = calls.next() => {
                busy.remove(&node);
                // The other node needs the new step at once.
                if note(shared, &mut clients, &mut silent, (node, answer)) && decide(shared).await {
                    due = Instant::now();
                }
            }
            () = tokio::time::sleep_until(due) => {
                let store = shared.store();
                if ordered.0 == store.applied() && due < ordered.1 && is_calm(&store, &shared.standbys.lock()) {
                    for (node, client) in clients.iter().filter(|(node, _)| busy.insert(**node)) {
                        calls.push(ask(shared, *node, Some(client.clone()), None));
                    }
                    due = next_time(shared);
                    continue;
                }
                // A node that has not answered yet misses these orders.
                ordered = (store.applied(), if busy.is_empty() { due + CALM } else { due });
                let all = all_orders(shared);
                clients.retain(|node, _| all.contains_key(node));
                silent.retain(|node, _| all.contains_key(node));
                shared.standbys.lock().retain(|node, _| all.contains_key(node));
                for (node, orders) in all.into_iter().filter(|(node, _)| busy.insert(*node)) {
                    calls.push(ask(shared, node, clients.get(&node).cloned(), Some(orders)));
                }
                due = if decide(shared).await { Instant::now() } else { next_time(shared) };
            }
            Ok(()) = nodes.changed() => {
                if is_drain_waiting(&shared.store()) {
                    due = due.min(Instant::now() + URGENT);
                }
            }
        }
    }
}

/// Stores an answer. Returns true if the node requests a step.
fn note(
    shared: &Shared,
    clients: &mut BTreeMap<NodeId, VolumeClient>,
    silent: &mut BTreeMap<NodeId, Instant>,
    (node, answer): Answer,
) -> bool {
    let Some((client, reports)) = answer else {
        clients.remove(&node);
        let store = shared.store();
        let is_lasting = silent.entry(node).or_insert_with(Instant::now).elapsed() >= shared.pace().stretch(UNANSWERED);
        if is_lasting && store.node(node).is_some_and(|node| node.state == NodeState::Ready) {
            shared.standbys.lock().insert(node, unanswered(&store, node));
        } else {
            shared.standbys.lock().remove(&node);
        }
        return false;
    };
    silent.remove(&node);
    let has_request = reports.iter().any(StandbyReport::needs_decision);
    clients.insert(node, client);
    shared.standbys.lock().insert(node, reports);
    has_request
}

/// True if a drain stops a task whose handover has not begun.
fn is_drain_waiting(store: &Store) -> bool {
    let is_drained = |node| store.node(node).is_some_and(|node| node.spec.availability == Availability::Drain);
    store.standbys().any(|(_, standby)| standby.handover.is_none() && is_drained(standby.primary))
}

fn next_time(shared: &Shared) -> Instant {
    let (store, now) = (shared.store(), shared.clock.now());
    let is_urgent = |standby: &Standby| {
        let takeover = matches!(standby.step, StandbyStep::TakingOver | StandbyStep::Installing).then_some(standby.since);
        takeover.or(standby.handover).is_some_and(|began| now.since(began) < TAKEOVER)
    };
    if store.standbys().any(|(_, standby)| is_urgent(standby)) {
        return Instant::now() + URGENT;
    }
    shared.next_turn(if store.with_standbys().next().is_some() || store.standbys().next().is_some() { INTERVAL } else { IDLE })
}

/// Returns the orders for all nodes that are not down and have a part in a standby, or had one.
fn all_orders(shared: &Shared) -> BTreeMap<NodeId, StandbyOrders> {
    let store = shared.store();
    let mut all = orders(&store);
    let reported: Vec<NodeId> =
        shared.standbys.lock().iter().filter(|(_, all)| !all.is_empty()).map(|(node, _)| *node).collect();
    for node in store.nodes_with(NodeTag::Standbys).map(|node| node.id).chain(reported) {
        all.entry(node).or_default();
    }
    all.retain(|node, _| store.node(*node).is_some_and(|node| matches!(node.state, NodeState::Ready | NodeState::Unknown)));
    all
}

/// Adds the end of the standbys that a node has reported, although the tables lack them.
async fn with_ends(shared: &Shared, node: NodeId, mut orders: StandbyOrders) -> StandbyOrders {
    let reports = shared.standbys.lock().get(&node).cloned().unwrap_or_default();
    let is_unknown = |report: &StandbyReport| orders.duties.iter().all(|duty| duty.standby.id != report.id);
    // The write proves that this manager still leads. The tables of a former leader may lack a standby that exists.
    if reports.iter().any(is_unknown) && shared.write_ops(Vec::new()).await.is_ok() {
        add_ends(&shared.store(), node, &reports, &mut orders);
    }
    orders
}

/// Sends the orders of a node. Without any, it only gets the reports.
async fn ask(shared: &Shared, node: NodeId, known: Option<VolumeClient>, orders: Option<StandbyOrders>) -> Answer {
    let orders = match orders {
        Some(orders) => with_ends(shared, node, orders).await,
        None => StandbyOrders::default(),
    };
    let order = VolumeOrder { id: MoveId(0), volumes: Vec::new(), action: VolumeAction::Standbys(Box::new(orders)) };
    let answer = async {
        let client = known.map_or_else(|| client(shared, node), Ok)?;
        send(&client, order).await.map(|report| (client, report.standbys))
    };
    (node, answer.await.inspect_err(|error| tracing::debug!(%node, %error, "standbys: no answer to an order")).ok())
}

/// Stores the next steps of all sets. Returns true if one has changed.
async fn decide(shared: &Shared) -> bool {
    let (mut has_changed, all) = (false, sets::all(&shared.store()));
    for old in all {
        let next = |store: &Store| -> Result<_, WriteError> {
            let (now, reports) = (shared.clock.now(), shared.standbys.lock());
            let next = sets::reconcile(store, &old, &reports, now, &mut || shared.clock.new_id());
            let ops = next.as_ref().map(|next| next.ops.clone());
            Ok((next.unwrap_or_default(), ops))
        };
        match shared.decide(next).await {
            Ok(None) => {}
            Ok(Some(ops)) => {
                has_changed = true;
                ops.iter().for_each(|op| log(&old, op));
            }
            Err(error) => tracing::warn!(%error, volumes = ?old.volumes, "standbys: cannot store the next step; trying again"),
        }
    }
    has_changed
}

fn log(old: &VolumeSet, op: &Op) {
    let Op::PutSet(new) = op else { return };
    let volumes = &new.volumes;
    if let Some(Standby { node, step, error, .. }) = new.standby.as_ref().filter(|_standby| old.standby != new.standby) {
        tracing::info!(?volumes, %node, step = step.as_str(), error, "standbys: new state");
    }
    if let Some(failover) =
        new.failovers.last().filter(|last| old.standby.as_ref().is_some_and(|standby| standby.id == last.id))
    {
        let (node, missing_seconds) = (failover.to, failover.lost().as_secs());
        tracing::warn!(?volumes, %node, missing_seconds, "standbys: a standby has taken over");
    }
}
