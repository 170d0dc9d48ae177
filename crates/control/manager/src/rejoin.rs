//! A host that joins again takes the place of its former node, with its labels, volumes and the constraints on its ID. Pure.

use skep_state::{NodeTag, Store};
use skep_types::control::{Code, ControlError};
use skep_types::object::{Node, NodeState};
use skep_types::spec::{Availability, Role};
use skep_types::underlay::HostKey;

use crate::error::rpc;

/// Looks for the former node of a host. A copy of another machine has its key, but no node.
///
/// # Errors
/// [`Code::Conflict`] if that node is up. Its host may have left without a connection, so the answer can change within seconds.
pub(crate) fn former<'a>(store: &'a Store, key: HostKey, hostname: &str) -> Result<Option<&'a Node>, ControlError> {
    let Some(node) = store.nodes_with(NodeTag::Host(key)).next() else { return Ok(None) };
    let has_same_name = node.description.hostname == hostname;
    match node.state {
        NodeState::Down if has_same_name || node.has_left() => Ok(Some(node)),
        _ if has_same_name => Err(rpc(Code::Conflict, format!("node {} has the key of this host, and is up", node.id))),
        _ => Ok(None),
    }
}

/// Returns a node whose host has joined again. The host has neither its log nor its containers any more.
pub(crate) fn returned(former: &Node, role: Role, availability: Availability) -> Node {
    let mut node = Node { role, state: NodeState::Unknown, manager: None, ..former.clone() };
    node.retired_raft_id = former.manager.as_ref().map_or(former.retired_raft_id, |status| status.raft_id);
    node.message.clear();
    node.attached = Default::default();
    node.replace_at = None;
    node.spec.role = role;
    node.spec.observer = false;
    node.spec.availability = availability;
    node
}

#[cfg(test)]
mod tests {
    use skep_state::{Op, Transaction};
    use skep_types::{NodeId, Time};

    use super::*;

    #[test]
    fn only_a_node_that_is_down_and_has_the_name_or_has_left_is_taken_over() {
        let judge = |state, message: &str, key, hostname| {
            let mut node = Node { state, message: message.into(), ..Node::new(NodeId(1), Role::Worker, Availability::Active) };
            node.description.hostname = "w1".into();
            node.description.host_key = Some(HostKey([1; 32]));
            let mut store = Store::default();
            store.apply(1, &Transaction::new(Time(1), vec![], vec![Op::PutNode(Box::new(node))])).expect("applied");
            match former(&store, HostKey([key; 32]), hostname) {
                Ok(None) => "new",
                Ok(Some(_)) => "same",
                Err(_) => "wait",
            }
        };
        assert_eq!(judge(NodeState::Down, "", 1, "w1"), "same");
        assert_eq!(judge(NodeState::Down, Node::LEFT, 1, "renamed"), "same");
        assert_eq!(judge(NodeState::Down, "", 1, "w2"), "new");
        assert_eq!(judge(NodeState::Ready, "", 1, "w2"), "new");
        assert_eq!(judge(NodeState::Ready, "", 1, "w1"), "wait");
        assert_eq!(judge(NodeState::Down, Node::LEFT, 2, "w1"), "new");
    }
}
