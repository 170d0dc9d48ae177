//! Nodes: update, demote, remove and leave. A request is rejected if the swarm would lose its last manager or its
//! quorum.

use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::control::{Code, ControlError, ControlResponse};
use skep_types::migrations::PREVIOUS;
use skep_types::object::{Node, NodeDescription, NodeState, Version};
use skep_types::spec::{NodeSpec, Role};
use skep_types::{NodeId, Time};

use super::lookup;
use super::service::{DecisionError, check_version};
use crate::ca;
use crate::error::{invalid, rpc};
use crate::quorum::remains_without;
use crate::shared::Shared;

/// Checks whether a manager can give up its vote.
fn may_lose_vote(shared: &Shared, store: &Store, node: NodeId) -> Result<(), ControlError> {
    let refuse = |text: &str| rpc(Code::FailedPrecondition, text);
    if store.managers().filter(|n| n.spec.is_voter()).count() <= 1 {
        return Err(refuse("attempting to demote the last manager of the swarm"));
    }
    let members = shared.raft.members();
    let id = node.to_string();
    // Docker refuses to demote a node that was promoted but cannot join raft, which leaves no way back.
    if members.iter().any(|m| m.peer.node_id == id) && !remains_without(&members, node) {
        return Err(refuse("can't remove member from the raft: this would result in a loss of quorum"));
    }
    Ok(())
}

/// Refuses a further manager with the previous release, unless that can still read the log.
pub(crate) fn check_old_manager(store: &Store, name: &str) -> Result<(), ControlError> {
    if !store.has_stored_sets() {
        return Ok(());
    }
    let text = format!("{name} runs {}, which cannot read the state of the managers: upgrade it first", PREVIOUS.version);
    Err(rpc(Code::FailedPrecondition, text))
}

pub(crate) async fn update(
    shared: &Shared,
    target: &str,
    version: Version,
    spec: &NodeSpec,
) -> Result<ControlResponse, ControlError> {
    shared
        .decide(|store| -> Result<_, DecisionError> {
            let old = lookup::node(store, target)?;
            skep_options::check_node(&skep_options::without_kept(&spec.labels, &old.spec.labels)).map_err(invalid)?;
            check_version(shared, ObjectKey::Node(old.id), old.meta.version, version)?;
            if old.spec.is_voter() && !spec.is_voter() {
                may_lose_vote(shared, store, old.id)?;
            }
            if old.underlay.is_behind_router && spec.role == Role::Manager {
                let name = store.node_name(old.id);
                let text = format!(
                    "promote {name}: it is behind a router, so other nodes cannot connect to it. If it has a public address, run \
                     `skep swarm renew --advertise-addr ADDRESS` on it first"
                );
                return Err(rpc(Code::FailedPrecondition, text).into());
            }
            if old.spec.role == Role::Worker && spec.role == Role::Manager && old.description.form == PREVIOUS.objects {
                check_old_manager(store, old.name())?;
            }
            let mut n = (*old).clone();
            n.spec = spec.clone();
            if spec.role == Role::Worker {
                // An observer must not count as a voter until its demotion is complete.
                n.spec.observer = old.spec.observer && old.role == Role::Manager;
            }
            let reads = vec![(ObjectKey::Node(old.id), old.meta.version)];
            Ok((Transaction::new(shared.clock.now(), reads, vec![Op::PutNode(Box::new(n))]), ()))
        })
        .await?;
    Ok(ControlResponse::Done)
}

pub(crate) async fn remove(shared: &Shared, target: &str, force: bool) -> Result<ControlResponse, ControlError> {
    shared.decide(|store| -> Result<_, DecisionError> {
        let n = lookup::node(store, target)?;
        let refuse = |text: String| DecisionError::from(rpc(Code::FailedPrecondition, text));
        let id = n.id.to_string();
        let member = shared.raft.members().iter().any(|m| m.peer.node_id == id);
        if n.spec.role == Role::Manager && member {
            return Err(refuse(format!(
                "node {id} is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal"
            )));
        }
        if !force && n.state == NodeState::Ready {
            return Err(refuse(format!("node {id} is not down and can't be removed")));
        }
        Ok((removal(store, &n, shared.clock.now()), ()))
    })
    .await?;
    Ok(ControlResponse::Done)
}

/// Deletes a node and blocks its certificate. The planner marks its tasks as orphaned.
pub(crate) fn removal(store: &Store, n: &Node, now: Time) -> Transaction {
    let mut reads = vec![(ObjectKey::Node(n.id), n.meta.version)];
    let mut ops = vec![Op::DeleteNode(n.id)];
    if let Some(c) = store.cluster() {
        reads.push((ObjectKey::Cluster, c.meta.version));
        let mut c = (**c).clone();
        ca::blacklist(&mut c, n.id, now);
        skep_state::keep_lost_volumes(&mut c, n, now);
        ops.push(Op::PutCluster(Box::new(c)));
    }
    Transaction::new(now, reads, ops)
}

pub(crate) async fn leaves(shared: &Shared, node: NodeId) -> Result<ControlResponse, ControlError> {
    shared
        .decide(|store| -> Result<_, DecisionError> {
            let now = shared.clock.now();
            let t = match store.node(node) {
                // The node got a certificate but never connected, so delete it.
                Some(n) if n.description == NodeDescription::default() => removal(store, n, now),
                found => {
                    let mut t = Transaction::new(now, vec![], vec![]);
                    // The host has failed to join again as a manager.
                    if let Some(n) = found.filter(|n| n.role == Role::Manager && n.manager.is_none()) {
                        t.reads.push((ObjectKey::Node(node), n.meta.version));
                        let spec = NodeSpec { role: Role::Worker, ..n.spec.clone() };
                        t.ops.push(Op::PutNode(Box::new(Node { role: Role::Worker, spec, ..Node::clone(n) })));
                    }
                    t.ops.push(Op::NodeState { node, state: NodeState::Down, message: Node::LEFT.into() });
                    t
                }
            };
            Ok((t, ()))
        })
        .await?;
    Ok(ControlResponse::Done)
}
