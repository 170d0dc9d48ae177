//! Connects the volumes of this host with the other nodes in the swarm, so that they can move.

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use rustix::fs::statvfs;
use skep_agent::MovingVolumes;
use skep_engine::volumes::VolumeStore;
use skep_engine_api::{Result, SwarmVolumes, VolumeLink};
use skep_node::{NodeVolumeLink, SwarmNode};
use skep_types::NodeId;
use skep_types::journal::{JournalPeer, JournalStream};
use skep_types::moving::{PassHeader, VolumeOrder, VolumeReport};
use skep_types::volume_call::{VolumeAnswer, VolumeCall};
use skep_volume_data::moving::VolumeMoves;
use tokio::sync::{mpsc, watch};

/// Min time between two reports of the volumes. The managers write each of them to their log.
const REPORT_PAUSE: Duration = Duration::from_millis(100);
/// Interval for looking at the directories of volumes. Tasks wait for a disk that is mounted late.
const DIRECTORIES: Duration = Duration::from_secs(2);

/// The volumes of this host, for the managers and other nodes.
pub(super) struct HostedVolumes(pub(super) Arc<VolumeMoves>);

#[async_trait]
impl MovingVolumes for HostedVolumes {
    async fn order(&self, order: VolumeOrder) -> Result<VolumeReport> {
        self.0.order(order).await
    }

    async fn receive(&self, from: NodeId, header: PassHeader, bytes: mpsc::Receiver<Vec<u8>>) -> Result<Option<Vec<u8>>> {
        self.0.receive(from, header, bytes).await
    }

    async fn call(&self, from: NodeId, call: VolumeCall) -> Result<VolumeAnswer> {
        self.0.answer(from, call).await
    }

    fn receive_journals(&self, from: NodeId, stream: Box<dyn JournalStream>) {
        self.0.standbys.receive_journals(from, stream);
    }

    fn has_standbys(&self) -> bool {
        !self.0.standbys.is_empty()
    }

    async fn step_down(&self) {
        self.0.standbys.step_down().await;
    }

    async fn hand_over(&self) {
        self.0.standbys.hand_over(false).await;
    }

    async fn leave(&self) {
        self.0.standbys.leave().await;
    }
}

/// The volumes of other nodes, for this host.
pub(super) struct NodeVolumes(pub(super) SwarmNode);

impl std::fmt::Debug for NodeVolumes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("NodeVolumes")
    }
}

impl SwarmVolumes for NodeVolumes {
    fn link(&self, to: (NodeId, Ipv4Addr)) -> Result<Arc<dyn VolumeLink>> {
        Ok(Arc::new(LinkedVolumes(self.0.volume_link(to)?)))
    }
}

/// The volumes of one other node.
struct LinkedVolumes(NodeVolumeLink);

#[async_trait]
impl VolumeLink for LinkedVolumes {
    async fn send(&self, header: PassHeader, bytes: mpsc::Receiver<Vec<u8>>) -> Result<Option<Vec<u8>>> {
        self.0.send(header, bytes).await
    }

    async fn call(&self, call: VolumeCall) -> Result<VolumeAnswer> {
        self.0.call(call).await
    }

    fn journal_peer(&self) -> JournalPeer {
        self.0.journal_peer()
    }
}

/// Lets the node send its description whenever its volumes change, as long as the engine runs.
pub(super) async fn report_changes(node: SwarmNode, mut changes: watch::Receiver<()>) {
    while changes.changed().await.is_ok() {
        node.describe().await;
        tokio::time::sleep(REPORT_PAUSE).await;
    }
}

/// Notices directories of volumes that are mounted, deleted or replaced on the host, as long as the daemon runs.
pub(super) async fn watch_directories(volumes: Arc<VolumeStore>) {
    loop {
        tokio::time::sleep(DIRECTORIES).await;
        let volumes = Arc::clone(&volumes);
        if let Err(error) = tokio::task::spawn_blocking(move || volumes.check_directories()).await {
            tracing::warn!(%error, "volumes: the directories were not checked; trying again");
        }
    }
}

/// Returns the free space of the file system with a directory, in bytes.
pub(super) fn free_space(dir: &Path) -> std::io::Result<u64> {
    let disk = statvfs(dir)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}
