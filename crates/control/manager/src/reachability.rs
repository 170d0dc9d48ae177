//! Publishes events when the leader or the reachability of a manager changes, and the state of the managers for clients that
//! follow the swarm. The tables contain neither: every manager reports the leader that it follows, and only the leader knows
//! which managers are reachable.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use skep_types::NodeId;
use skep_types::container::Event;
use tokio::sync::broadcast;

use crate::events::{ManagerState, manager_event};
use crate::shared::Shared;

/// Interval at which the leader checks which managers are reachable. A manager that fails sends no notification.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Publishes events until the manager stops.
pub(crate) async fn run(shared: Arc<Shared>, out: broadcast::Sender<Event>) {
    let mut leadership = shared.raft.leadership();
    let mut stop = shared.stop.subscribe();
    let mut leading = shared.leading.subscribe();
    let mut attached = shared.attached.subscribe();
    let mut known: BTreeMap<NodeId, ManagerState> = BTreeMap::new();
    loop {
        let group = shared.group();
        shared.group.send_if_modified(|known| {
            *known != group && {
                *known = group;
                true
            }
        });
        let members = shared.raft.members();
        // Without a leader, the state of the managers is unknown.
        if members.iter().any(|m| m.leader) {
            let state_of = |m: &skep_raft::Member| {
                (m.peer.node_id.parse().ok(), ManagerState { leader: m.leader, reachable: m.reachable })
            };
            let now = members.iter().map(state_of).filter_map(|(id, state)| Some((id?, state))).collect();
            let before = std::mem::replace(&mut known, now);
            let (store, time) = (shared.store(), shared.clock.now());
            for (id, new) in &known {
                let old = before.get(id).filter(|old| *old != new);
                if let Some((old, node)) = old.zip(store.node(*id)) {
                    // There may be no subscriber.
                    let _ = out.send(manager_event(node, *old, *new, time));
                }
            }
        }
        tokio::select! {
            biased;
            _ = stop.wait_for(|stopped| *stopped) => return,
            r = leadership.changed() => {
                if r.is_err() {
                    return;
                }
            }
            // The senders live as long as `shared`.
            _ = leading.changed() => {}
            _ = attached.changed() => {}
            () = tokio::time::sleep_until(shared.next_turn(CHECK_INTERVAL)) => {}
        }
    }
}
