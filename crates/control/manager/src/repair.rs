//! Creates a swarm with a single manager from the survivor of a failed one, or from a backup. All services, networks
//! and nodes are kept. The other managers become workers, because their raft group no longer exists.

use std::sync::Arc;
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use skep_plan::sets::migrations::for_previous;
use skep_plan::volume::{open_choices, open_choices_for_previous};
use skep_raft::{MemberAddress, OpenError};
use skep_state::{Dump, Op, Store, Transaction};
use skep_types::control::{Code, ControlError};
use skep_types::object::{Cluster, ManagerStatus, Node, NodeState};
use skep_types::spec::{Availability, Role};
use skep_types::{NodeId, Time};

use crate::error::rpc;
use crate::tables::Tables;
use crate::{Manager, ManagerConfig, ManagerError};

/// An election with a single member takes about a second.
const ELECTED: Duration = Duration::from_secs(10);

fn me(c: &ManagerConfig) -> MemberAddress {
    MemberAddress { id: c.raft_id, node_id: c.node.to_string(), addr: c.addr.clone() }
}

/// Returns the operations that make `node` the only manager. If the tables do not contain the node, it is added with
/// `availability`.
fn alone(store: &Store, node: NodeId, status: &ManagerStatus, availability: Availability) -> Vec<Op> {
    let others = store.nodes().filter(|n| n.id != node).filter_map(|n| {
        let mut new = (**n).clone();
        if n.role == Role::Manager || n.spec.role == Role::Manager {
            (new.role, new.spec.role, new.manager) = (Role::Worker, Role::Worker, None);
            new.spec.observer = false;
        }
        // Observers have no part in the lost quorum. Like workers, they keep their tasks if they reach this manager in time.
        if n.is_voter() || n.spec.is_voter() {
            new.state = NodeState::Down;
            new.message = "a new swarm was created without this manager".into();
        }
        (new != **n).then(|| Op::PutNode(Box::new(new)))
    });
    let own = store.node(node).map(|n| (**n).clone()).unwrap_or_else(|| Node::new(node, Role::Manager, availability));
    let mut own = Node { role: Role::Manager, manager: Some(status.clone()), ..own };
    own.spec.role = Role::Manager;
    own.spec.observer = false;
    others.chain([Op::PutNode(Box::new(own))]).collect()
}

/// The tables from a backup.
pub struct Restored(Store);

impl std::fmt::Debug for Restored {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Restored")
    }
}

impl Restored {
    /// Reads the output of [`Manager::dump`].
    ///
    /// # Errors
    /// [`ControlError`] if the data is invalid.
    pub fn read(dump: &[u8]) -> Result<Self, ControlError> {
        let bad =
            |e: &dyn std::fmt::Display| rpc(Code::InvalidArgument, format!("the tables in the backup cannot be read: {e}"));
        let dump = Dump::read(&mut &*dump).map_err(|e| bad(&e))?;
        let store = Store::restore(dump).map_err(|e| bad(&e))?;
        if store.cluster().is_none() {
            return Err(bad(&"they contain no swarm"));
        }
        Ok(Self(store))
    }

    /// The cluster object, including its keys.
    ///
    /// # Errors
    /// Never fails in practice: [`Restored::read`] has checked it.
    pub fn cluster(&self) -> Result<Arc<Cluster>, ControlError> {
        self.0.cluster().cloned().ok_or_else(|| rpc(Code::Internal, "the backup contains no swarm"))
    }

    /// Returns the node that a host has been in this swarm.
    #[must_use]
    pub fn node_of(&self, key: skep_types::underlay::HostKey, hostname: &str) -> Option<NodeId> {
        let mut nodes = self.0.nodes_with(skep_state::NodeTag::Host(key));
        nodes.find(|node| node.description.hostname == hostname).map(|node| node.id)
    }

    /// Writes the storage of a manager that is the only one of a swarm with these tables. All other nodes are down
    /// until they connect, and volumes wait for a user's choice.
    ///
    /// # Errors
    /// [`ManagerError`] if the storage cannot be written or already contains a log.
    pub fn found(mut self, c: &ManagerConfig, availability: Availability) -> Result<(), ManagerError> {
        let fail = |e: &dyn std::fmt::Display| ManagerError::Bootstrap(e.to_string());
        let status = ManagerStatus { raft_id: c.raft_id, addr: c.addr.clone() };
        let ops = self
            .0
            .nodes()
            .filter(|n| n.state != NodeState::Down)
            .map(|n| Op::NodeState {
                node: n.id,
                state: NodeState::Down,
                message: "the swarm was restored from a backup".into(),
            })
            .collect();
        let index = self.0.applied() + 1;
        let mut t = Transaction::new(c.clock.now(), vec![], ops);
        self.0.apply(index, &t).map_err(|e| fail(&e))?;
        t.ops = alone(&self.0, c.node, &status, availability);
        self.0.apply(index + 1, &t).map_err(|e| fail(&e))?;
        self.0.apply(index + 2, &open_choices(&self.0, t.time)).map_err(|e| fail(&e))?;
        let bytes = self.0.dump().to_vec().map_err(|e| fail(&e))?;
        Ok(skep_raft::repair::create_from_backup(&c.storage, &c.keys, &me(c), index + 2, &mut bytes.as_slice())?)
    }
}

/// Checks that a manager that belongs to a swarm still has its log. Must be called before the manager is started.
///
/// # Errors
/// [`ManagerError::Open`] with instructions.
pub fn check_log(c: &ManagerConfig) -> Result<(), ManagerError> {
    Ok(skep_raft::repair::check_log(&*c.storage).map_err(OpenError::from)?)
}

/// Reads the tables from the storage of a manager that is not running.
///
/// # Errors
/// [`ManagerError::Open`] if the storage cannot be read.
pub fn stored_tables(c: &ManagerConfig) -> Result<Arc<Store>, ManagerError> {
    let tables = Tables::new(None, None);
    skep_raft::repair::replay(&c.storage, &c.keys, &tables)?;
    Ok(tables.snapshot())
}

/// Returns the content of a backup that the previous release restores. That release would trust its records of volumes.
///
/// # Errors
/// [`ManagerError::Bootstrap`] if the tables reject the change, or cannot be written.
pub fn dump_for_previous(store: &Store, now: Time) -> Result<Vec<u8>, ManagerError> {
    let fail = |e: &dyn std::fmt::Display| ManagerError::Bootstrap(e.to_string());
    let mut tables = store.clone();
    let choices = for_previous(store, open_choices_for_previous(store, now)).map_err(|e| fail(&e))?;
    tables.apply(store.applied() + 1, &choices).map_err(|e| fail(&e))?;
    tables.dump().to_vec().map_err(|e| fail(&e))
}

/// Turns the storage of this manager into that of the only manager of its swarm. The manager must not be running, and
/// its raft id must be new. Call [`Manager::start`] and [`Manager::stand_alone`] afterwards.
///
/// # Errors
/// [`ManagerError`] if the storage cannot be read or written.
pub fn force_single(c: &ManagerConfig) -> Result<(), ManagerError> {
    Ok(skep_raft::repair::force_single(&c.storage, &c.keys, &me(c))?)
}

impl Manager {
    /// Waits until this manager is the leader.
    ///
    /// # Errors
    /// [`ManagerError::Bootstrap`] after 10 s.
    #[boxed]
    pub async fn leads(&self) -> Result<(), ManagerError> {
        let mut leading = self.shared.leading.subscribe();
        match tokio::time::timeout(ELECTED, leading.wait_for(Option::is_some)).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(ManagerError::Bootstrap("this manager did not become the leader within 10 s".into())),
        }
    }

    /// Waits until this manager is the leader, and records that it is the only one. Must be called after
    /// [`force_single`].
    ///
    /// # Errors
    /// [`ManagerError::Bootstrap`].
    #[boxed]
    pub async fn stand_alone(&self) -> Result<(), ManagerError> {
        self.leads().await?;
        let c = &self.shared.config;
        let status = ManagerStatus { raft_id: c.raft_id, addr: c.addr.clone() };
        let ops = alone(&self.shared.store(), c.node, &status, Availability::Active);
        self.shared.write_ops(ops).await.map_err(|e| ManagerError::Bootstrap(e.to_string()))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use skep_types::Time;

    use super::*;

    #[test]
    fn surviving_observer_gets_the_vote_and_other_observers_stay_ready() {
        let node = |id, observer| {
            let mut node = Node { state: NodeState::Ready, ..Node::new(NodeId(id), Role::Manager, Availability::Active) };
            node.spec.observer = observer;
            Op::PutNode(Box::new(node))
        };
        let mut store = Store::default();
        store.apply(1, &Transaction::new(Time(1), vec![], vec![node(1, false), node(2, true), node(3, true)])).unwrap();
        let ops = alone(&store, NodeId(2), &ManagerStatus { raft_id: 1, addr: String::new() }, Availability::Active);
        store.apply(2, &Transaction::new(Time(2), vec![], ops)).unwrap();
        let nodes: Vec<_> = store.nodes().map(|node| (node.role_name(), node.state)).collect();
        assert_eq!(nodes, [("worker", NodeState::Down), ("manager", NodeState::Ready), ("worker", NodeState::Ready)]);
    }
}
