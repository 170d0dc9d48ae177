//! Handles nodes that are down or deleted. Their tasks become orphaned when the node is deleted, or after it was down
//! for a day. Addresses that the node holds for containers outside of services are then released. Other modules replace
//! the tasks. Nodes that are up are never changed.

use std::time::Duration;

use skep_state::{ObjectKey, Op};
use skep_types::NodeId;
use skep_types::object::{NodeState, TaskState};

use crate::Due;
use crate::draft::Draft;

/// A node that is down for this long is not expected to come back with its tasks.
const ORPHAN_AFTER: Duration = Duration::from_secs(24 * 3600);

pub(crate) fn run(draft: &mut Draft<'_>, nodes: &[NodeId]) {
    let now = draft.now;
    for id in nodes.iter().copied() {
        let err = match draft.tables.node(id) {
            None => "Task belonged to a node that has been deleted",
            Some(n) if n.state == NodeState::Down => {
                let due = n.meta.updated_at.after(ORPHAN_AFTER);
                if now < due {
                    let (holds, replace_at) = (!n.attached.held.is_empty(), n.replace_at);
                    if let Some(at) = replace_at.filter(|at| *at > now) {
                        draft.wake(at, Due::Node(id));
                    }
                    if holds || draft.tables.tasks_of_node(id).any(|t| !t.status.state.is_terminal()) {
                        draft.wake(due, Due::Node(id));
                    }
                    continue;
                }
                "Task belonged to a node that was down for too long"
            }
            Some(_) => continue,
        };
        let live: Vec<_> =
            draft.tables.tasks_of_node(id).filter(|t| t.status.state < TaskState::Complete).map(|t| t.id).collect();
        for t in live {
            if draft.is_full() {
                draft.rest.nodes.insert(id);
                return;
            }
            draft.edit(t, |t| {
                t.status.state = TaskState::Orphaned;
                t.status.err = Some(err.into());
                t.status.timestamp = now;
            });
        }
        // Do this last: the day is counted from the node's last write.
        if let Some(n) = draft.tables.node(id).filter(|n| !n.attached.held.is_empty()).cloned() {
            let mut n = (*n).clone();
            n.attached.held.clear();
            draft.put(ObjectKey::Node(id), &Op::PutNode(Box::new(n)));
        }
    }
}
