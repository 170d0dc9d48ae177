//! The table of volumes for deploys, and for the commands of a node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use skep_plan::volume::{is_displaced, is_missing, users};
use skep_state::Store;
use skep_types::control::{Code, ControlError, ControlRequest};
use skep_types::moving::{VolumeAction, VolumeOrder};
use skep_types::object::Node;
use skep_types::stack_plan::PlannedDirectory;
use skep_types::{MoveId, NodeId};
use tokio::time::Instant;

use crate::error::rpc;
use crate::shared::Shared;
use crate::{Manager, moving, reads};

/// Time for the report of a node after a change of its volumes. It includes an election.
const REPORT: Duration = Duration::from_secs(30);
/// Interval at which the tables are read meanwhile.
const POLL: Duration = Duration::from_millis(10);

/// Returns tables in which a node has reported a change of its volumes, so that the next command knows of it.
pub(crate) async fn await_report(
    shared: &Shared,
    node: NodeId,
    object: &str,
    is_reported: impl Fn(&Store, &Node) -> bool,
) -> Result<Arc<Store>, ControlError> {
    let deadline = Instant::now() + REPORT;
    loop {
        let store = shared.store();
        if store.node(node).is_some_and(|node| is_reported(&store, node)) {
            return Ok(store);
        }
        if Instant::now() > deadline {
            let text = format!("{} has not reported {object}: check skep node ls, and try again", store.node_name(node));
            return Err(rpc(Code::FailedPrecondition, text));
        }
        tokio::time::sleep(POLL).await;
    }
}

impl Manager {
    /// Lets a node use one of its directories for a volume, and makes it the holder. Can be repeated.
    ///
    /// # Errors
    /// [`ControlError`] if the node fails, or there is no quorum.
    pub async fn adopt_directory(
        &self,
        PlannedDirectory { volume, node, path, .. }: &PlannedDirectory,
    ) -> Result<(), ControlError> {
        let shared = &*self.shared;
        let host = shared.store().node_name(*node);
        let order =
            VolumeOrder { id: MoveId::default(), volumes: vec![volume.clone()], action: VolumeAction::Adopt(path.clone()) };
        let report = moving::order(shared, *node, order).await.map_err(|e| rpc(e.code, format!("{host}: {}", e.message)))?;
        let is_reported = |_: &Store, node: &Node| {
            node.directory(volume).is_some_and(|found| found.path == *path && Some(found.id) == report.directory)
                && node.volume(volume).is_some_and(|found| found.files.is_some())
        };
        let store = await_report(shared, *node, path, is_reported).await?;
        let is_used =
            |store: &Store| store.volume(volume).is_some_and(|record| record.holder == *node && !is_missing(store, record));
        if !is_used(&store) {
            self.call(ControlRequest::UseVolume {
                volume: volume.clone(),
                node: node.to_string(),
                accept_age: None,
                empty: false,
            })
            .await?;
        }
        // The deploy would otherwise take a task with the former directory for a success.
        let is_followed = |store: &Store, _: &Node| {
            is_used(store)
                && users(store, volume).iter().flat_map(|user| user.tasks(store)).all(|task| !is_displaced(store, task))
        };
        await_report(shared, *node, path, is_followed).await.map(drop)
    }

    /// Returns the volumes of a node that a prune must keep, each with a service that would wait for it, if there is one.
    ///
    /// # Errors
    /// [`ControlError`] if there is no quorum, and this manager has no tables either.
    pub async fn needed_volumes(&self, node: NodeId) -> Result<BTreeMap<String, Option<String>>, ControlError> {
        // A full disk can be the reason why there is no quorum, so the local tables must suffice then.
        let local = |error| Some(self.shared.store()).filter(|store| store.applied() > 0).ok_or(error);
        let store = reads::current_store(&self.shared).await.or_else(local)?;
        Ok(skep_plan::volume::needed_on(&store, node))
    }
}
