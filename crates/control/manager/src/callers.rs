//! Checks which node sends a call between managers. A certificate remains valid after its node was demoted, and the caller
//! chooses the ids in its message. So both are compared with the tables and with the members of the raft group.

use skep_state::Store;
use skep_types::NodeId;
use skep_types::spec::Role;
use skep_wire::ControlCall;

use crate::ca;
use crate::links::REMOVED;

/// True if the tables list the node as a manager. Tables of a manager that does not lead may be outdated.
pub(crate) fn is_manager(store: &Store, node: NodeId) -> bool {
    !ca::is_removed(store, node) && store.node(node).is_some_and(|n| n.role == Role::Manager)
}

/// True unless the call is one that a manager makes only for itself, and names another node.
pub(crate) fn speaks_for_itself(caller: NodeId, call: &ControlCall) -> bool {
    match call {
        ControlCall::JoinRaft { node, .. } => *node == caller,
        ControlCall::Presence { manager, .. } => *manager == caller,
        _ => true,
    }
}

/// Checks that the raft id `from` belongs to the node that sent a raft message. `member` is the node id of the member with this raft id.
///
/// The message may come from a new leader whose promotion these tables do not contain yet. An unknown id is therefore accepted,
/// except from a former manager while this one is in contact with a leader: `has_leader`. Otherwise, a former manager could invent an id.
///
/// # Errors
/// Returns the text for the sender. [`REMOVED`] makes it leave raft for good, so it is used only for permanent facts: the id of a removed
/// node and the raft id of a demoted manager are never used again.
pub(crate) fn check_raft_id(
    store: &Store,
    member: Option<&str>,
    has_leader: impl FnOnce() -> bool,
    caller: NodeId,
    from: u64,
) -> Result<(), &'static str> {
    let retired = store.node(caller).is_some_and(|n| n.retired_raft_id != 0 && n.retired_raft_id == from);
    if retired || ca::is_removed(store, caller) {
        return Err(REMOVED);
    }
    let is_former = || store.node(caller).is_some_and(|n| n.retired_raft_id != 0 && n.role != Role::Manager);
    match member {
        Some(node) if node != caller.to_string() => Err("the raft id of the message belongs to another node"),
        None if is_former() && has_leader() => Err("the sender is no longer a manager"),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use skep_state::{Op, Transaction};
    use skep_types::Time;
    use skep_types::load::LoadReport;
    use skep_types::object::Node;
    use skep_types::spec::Availability;

    use super::*;

    const LEADER: NodeId = NodeId(1);
    const FORMER: NodeId = NodeId(2);
    const WORKER: NodeId = NodeId(3);
    const UNKNOWN: NodeId = NodeId(4);

    /// A swarm with a leader (raft id 10), a former manager (raft id 20) and a worker.
    fn tables() -> Store {
        let node = |id, role, retired| {
            let mut node = Node::new(id, role, Availability::Active);
            node.retired_raft_id = retired;
            Op::PutNode(Box::new(node))
        };
        let nodes = vec![node(LEADER, Role::Manager, 0), node(FORMER, Role::Worker, 20), node(WORKER, Role::Worker, 0)];
        let mut store = Store::default();
        store.apply(1, &Transaction::new(Time(1), vec![], nodes)).unwrap();
        store
    }

    /// The node of the member with a raft id. The leader is the only member.
    fn member(raft_id: u64) -> Option<String> {
        (raft_id == 10).then(|| LEADER.to_string())
    }

    #[test]
    fn raft_ids_of_other_nodes_are_refused() {
        let store = tables();
        let check = |has_leader, caller, from| check_raft_id(&store, member(from).as_deref(), || has_leader, caller, from);
        assert_eq!(check(true, LEADER, 10), Ok(()));
        for caller in [FORMER, WORKER, UNKNOWN] {
            assert!(check(false, caller, 10).unwrap_err().contains("belongs to another node"), "{caller}");
        }
        assert_eq!(check(false, FORMER, 20), Err(REMOVED));
    }

    #[test]
    fn unknown_raft_id_is_refused_from_a_former_manager_while_there_is_a_leader() {
        let store = tables();
        let check = |has_leader, caller| check_raft_id(&store, member(30).as_deref(), || has_leader, caller, 30);
        assert!(check(true, FORMER).is_err());
        // It may have been promoted again, and lead a swarm whose log this manager has not received.
        assert_eq!(check(false, FORMER), Ok(()));
        for new in [WORKER, UNKNOWN] {
            assert_eq!(check(true, new), Ok(()), "{new} may have been promoted a moment ago");
        }
    }

    #[test]
    fn managers_join_and_report_only_for_themselves() {
        let join = |node| ControlCall::JoinRaft { node, raft_id: 1, addr: String::new(), format: 0 };
        let presence = |manager| {
            let loads = LoadReport::default();
            ControlCall::Presence { manager, nodes: vec![], steady: None, busy: vec![], follows: 0, loads, images: vec![] }
        };
        assert!(speaks_for_itself(LEADER, &join(LEADER)) && speaks_for_itself(LEADER, &presence(LEADER)));
        assert!(!speaks_for_itself(LEADER, &join(WORKER)) && !speaks_for_itself(LEADER, &presence(WORKER)));
    }

    #[test]
    fn workers_and_former_managers_are_no_managers() {
        let store = tables();
        assert_eq!([LEADER, FORMER, WORKER, UNKNOWN].map(|node| is_manager(&store, node)), [true, false, false, false]);
    }
}
