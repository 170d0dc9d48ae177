//! Reports the state of the managers, and creates backups of the tables. The state is available without a leader.

use std::time::Duration;

use async_recursion::async_recursion as boxed;
use skep_types::NodeId;
use skep_types::control::{Code, ControlError, ControlRequest, ControlResponse, ManagerPosition, SwarmStatus};

use crate::Manager;
use crate::error::rpc;
use crate::shared::Shared;

/// Maximum time to catch up with the leader before a backup.
const CATCH_UP: Duration = Duration::from_secs(10);

impl Shared {
    /// The state as seen by this manager.
    pub(crate) fn status(&self) -> SwarmStatus {
        let (m, store) = (self.raft.metrics(), self.store());
        let leading = self.is_leading();
        let position = |p: &skep_raft::Member| {
            let node: NodeId = p.peer.node_id.parse().unwrap_or_default();
            ManagerPosition {
                node,
                hostname: store.node(node).map(|n| n.description.hostname.clone()).unwrap_or_default(),
                addr: p.peer.addr.clone(),
                raft_id: p.peer.id,
                // Raft still names a leader that has lost its quorum.
                leader: leading && p.leader,
                voter: p.voter,
                observer: store.node(node).is_some_and(|n| n.spec.is_observer()),
                reachable: if leading { p.reachable } else { self.hears(p.peer.id) },
                matched: if p.peer.id == self.config.raft_id { Some(m.last_log) } else { p.matched },
            }
        };
        let certificates = store
            .nodes()
            .filter_map(|n| n.description.certificate.map(|(from, until)| (n.id, n.description.hostname.clone(), from, until)));
        SwarmStatus {
            cluster: store.cluster().map(|c| c.id).unwrap_or_default(),
            by: self.config.node,
            by_leader: leading,
            term: m.term,
            last_log: m.last_log,
            committed: m.committed,
            snapshot: m.snapshot,
            snapshot_age: m.snapshot_age,
            snapshot_bytes: m.snapshot_bytes,
            log_bytes: m.log_bytes,
            time: self.clock.now(),
            managers: m.members.iter().map(position).collect(),
            certificates: certificates.collect(),
            tunnel: store.cluster().map(|cluster| cluster.tunnel).unwrap_or_default(),
        }
    }
}

impl Manager {
    /// Returns the state of the managers as seen by the leader, or by this manager if there is no leader.
    #[boxed]
    pub async fn status(&self) -> SwarmStatus {
        match self.call(ControlRequest::GetStatus).await {
            Ok(ControlResponse::Status(s)) => *s,
            _ => self.shared.status(),
        }
    }

    /// Returns the serialized tables (MessagePack of [`skep_state::Dump`]) including the keys. They contain everything
    /// that was acknowledged before this call.
    ///
    /// # Errors
    /// [`ControlError`] if there is no leader, or if this manager is too far behind.
    #[boxed]
    pub async fn dump(&self) -> Result<Vec<u8>, ControlError> {
        let internal = |e: &dyn std::fmt::Display| rpc(Code::Internal, e);
        let applied = match self.call(ControlRequest::GetApplied).await? {
            ControlResponse::Applied(index) => index,
            other => return Err(internal(&format!("unexpected answer from the leader: {other:?}"))),
        };
        if tokio::time::timeout(CATCH_UP, self.shared.tables.reached(applied)).await.is_err() {
            return Err(rpc(Code::Unavailable, "this manager is too far behind the leader: create the backup on another one"));
        }
        let dump = self.store().dump();
        tokio::task::spawn_blocking(move || dump.to_vec()).await.map_err(|e| internal(&e))?.map_err(|e| internal(&e))
    }
}
