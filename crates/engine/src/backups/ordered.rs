//! Backups that the managers order. Orders can be repeated: each returns the state of its backup.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_engine_api::{BackupTarget, S3Access, SwarmVolumes};
use skep_types::MoveId;
use skep_types::backup::{BackupAccess, BackupOrder};
use skep_types::host::Progress;
use skep_types::moving::{OrderState, VolumeReport};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::BackupWay;
use super::dump::Dump;
use super::node::NodeStorage;
use crate::Engine;
use crate::error::{Code, EngineError, Result};

/// Max backups of this host at the same time, with those whose result no manager has fetched yet.
const MAX_BACKUPS: usize = 8;
/// Time without an order after which a backup is abandoned. Until then, it continues without managers.
const ABANDONED: Duration = Duration::from_secs(3600);

/// A backup with its state.
struct Ordered {
    report: Arc<Mutex<VolumeReport>>,
    /// Ends with the backup. Aborting it cancels the backup.
    work: JoinHandle<()>,
    /// Time of the last order.
    asked: Instant,
}

/// The backups that managers have ordered.
#[derive(Default)]
pub(crate) struct OrderedBackups(Mutex<BTreeMap<MoveId, Ordered>>);

fn target(order: &BackupOrder) -> BackupTarget {
    let BackupAccess { key, former_keys, endpoint, region, id, secret, token } = order.access.clone();
    BackupTarget { location: order.to.clone(), key, former_keys, s3: S3Access { endpoint, region, id, secret, token } }
}

impl OrderedBackups {
    /// Begins a backup, or returns its state.
    ///
    /// # Errors
    /// 503 if there are too many.
    pub(crate) fn order(
        &self,
        engine: &Arc<Engine>,
        swarm: &dyn SwarmVolumes,
        id: MoveId,
        name: &str,
        order: BackupOrder,
    ) -> Result<VolumeReport> {
        let mut all = crate::lock(&self.0);
        if let Some(known) = all.get_mut(&id) {
            known.asked = Instant::now();
            return Ok(crate::lock(&known.report).clone());
        }
        all.retain(|_, ordered| {
            let is_abandoned = ordered.asked.elapsed() > ABANDONED;
            if is_abandoned {
                ordered.work.abort();
            }
            !is_abandoned
        });
        if all.len() >= MAX_BACKUPS {
            let text = format!("{MAX_BACKUPS} backups are in progress on this node");
            return Err(EngineError::new(Code::Unavailable, text));
        }
        let node = order.node.map(|node| swarm.link(node)).transpose()?.map(|link| Arc::new(NodeStorage::new(link, id)) as _);
        let way = BackupWay { target: target(&order), node, lock: order.lock.clone() };
        let report = Arc::new(Mutex::new(VolumeReport::default()));
        let (result, engine, name) = (Arc::clone(&report), Arc::clone(engine), name.to_owned());
        let work = skep_spawn::future(async move {
            let ended = make(&engine, &name, order, way).await;
            *crate::lock(&result) = ended;
        });
        all.insert(id, Ordered { report, work, asked: Instant::now() });
        Ok(VolumeReport::default())
    }

    /// Forgets a backup. One that has not ended is cancelled.
    pub(crate) fn forget(&self, id: MoveId) {
        if let Some(ordered) = crate::lock(&self.0).remove(&id) {
            ordered.work.abort();
        }
    }
}

fn ended(state: OrderState) -> VolumeReport {
    VolumeReport { state, ..VolumeReport::default() }
}

/// Makes a backup. Dropping the future cancels it.
async fn make(engine: &Arc<Engine>, name: &str, order: BackupOrder, way: BackupWay) -> VolumeReport {
    // The files of a dump are deleted at the end.
    let (begun, _dump) = match &order.dump {
        None => (super::back_up_volume(engine, name, way, &order.keep), None),
        Some(dump) => match Dump::run(engine, dump).await {
            Ok(dump) => {
                if !dump.errors.is_empty() {
                    tracing::warn!(name, output = dump.errors, "backups: the command of a dump has printed errors");
                }
                let operation = format!("back up {name} to {}", order.to);
                (super::back_up_files(engine, operation, (name, dump.path()), way, &order.keep), Some(dump))
            }
            Err(error) => return ended(OrderState::Failed(error.message)),
        },
    };
    match begun {
        Ok(progress) => result(progress).await,
        // Names and settings do not get valid by waiting.
        Err(error) => ended(OrderState::Impossible(error.message)),
    }
}

/// Waits for the result of a backup.
async fn result(mut progress: mpsc::Receiver<Progress>) -> VolumeReport {
    while let Some(Progress { status, bytes, error, .. }) = progress.recv().await {
        if let Some(error) = error {
            return ended(OrderState::Failed(error));
        }
        if status == "done" {
            let (sent, size) = bytes.unwrap_or_default();
            return VolumeReport { state: OrderState::Complete, sent, size, ..VolumeReport::default() };
        }
    }
    ended(OrderState::Failed("the backup ended without a result".to_owned()))
}
