//! Backups and downloads that the managers order. Orders can be repeated: each returns the state of its work.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_backup::{Counters, Storage};
use skep_engine::Engine;
use skep_engine::error::{Code, EngineError, Result, invalid};
use skep_engine_api::{BackupTarget, S3Access, SwarmVolumes};
use skep_types::backup::{BackupAccess, BackupOrder};
use skep_types::moving::{OrderState, VolumeReport};
use skep_types::stored_backup::{FetchOrder, Reading, StoredBackup};
use skep_types::sync::lock;
use skep_types::{MoveId, NodeId, OriginId};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::dump::Dump;
use super::make::{Making, Tree};
use super::node::NodeStorage;
use super::restore::{Download, source};
use super::{failure, until_dropped};

/// Max orders of this host at the same time, with those whose result no manager has fetched yet.
const MAX_BACKUPS: usize = 8;
/// Time without an order after which the work is abandoned. Until then, it continues without managers.
const ABANDONED: Duration = Duration::from_secs(3600);

/// An order with its state.
struct Ordered {
    report: Arc<Mutex<VolumeReport>>,
    /// Progress, if the order is a download.
    download: Option<Arc<Counters>>,
    /// Ends with the work. Aborting it cancels the work.
    work: JoinHandle<()>,
    /// Time of the last order.
    asked: Instant,
}

impl Drop for Ordered {
    fn drop(&mut self) {
        self.work.abort();
    }
}

/// The backups and downloads that managers have ordered.
#[derive(Default)]
pub(crate) struct OrderedBackups(Mutex<BTreeMap<MoveId, Ordered>>);

pub(super) fn target(location: &str, access: &BackupAccess) -> BackupTarget {
    let BackupAccess { key, former_keys, endpoint, region, id, secret, token, ca_bundle, swarm } = access.clone();
    BackupTarget {
        location: location.to_owned(),
        key,
        former_keys,
        s3: S3Access { endpoint, region, id, secret, token, ca_bundle },
        swarm,
    }
}

fn node_storage(
    swarm: &dyn SwarmVolumes,
    id: MoveId,
    node: Option<(NodeId, std::net::Ipv4Addr)>,
) -> Result<Option<Arc<dyn Storage>>> {
    Ok(node.map(|node| swarm.link(node)).transpose()?.map(|link| Arc::new(NodeStorage::new(link, id)) as _))
}

fn download(
    engine: &Arc<Engine>,
    swarm: &dyn SwarmVolumes,
    id: MoveId,
    names: Vec<String>,
    order: FetchOrder,
    counters: &Arc<Counters>,
) -> Result<Download> {
    let mut download = Download::new(engine, names, target(&order.from, &order.access), Arc::clone(counters));
    download.node = node_storage(swarm, id, order.node)?;
    download.until = order.until;
    download.origins = order.origins;
    download.preferred = order.preferred;
    download.kept = order.kept;
    download.directories = order.directories;
    Ok(download)
}

fn check_names(names: &[String]) -> Result<()> {
    if names.is_empty() || names.iter().collect::<BTreeSet<_>>().len() < names.len() {
        return Err(invalid("an order for backups names at least one volume, and each only once"));
    }
    Ok(())
}

impl OrderedBackups {
    /// Begins the backups of volumes, or returns their state.
    ///
    /// # Errors
    /// 400 for invalid names, 503 if there are too many orders.
    pub(crate) fn back_up(
        &self,
        engine: &Arc<Engine>,
        swarm: &dyn SwarmVolumes,
        id: MoveId,
        names: Vec<String>,
        order: BackupOrder,
    ) -> Result<VolumeReport> {
        check_names(&names)?;
        if order.dump.is_some() && names.len() > 1 {
            return Err(invalid("the backup of a command's output has one name"));
        }
        self.follow(id, None, || Ok(make(Arc::clone(engine), names, node_storage(swarm, id, order.node)?, order)))
    }

    /// Begins to download the backups of volumes, or returns the state of that.
    ///
    /// # Errors
    /// 400 for invalid names, 503 if there are too many orders.
    pub(crate) fn fetch(
        &self,
        engine: &Arc<Engine>,
        swarm: &dyn SwarmVolumes,
        id: MoveId,
        names: Vec<String>,
        order: FetchOrder,
    ) -> Result<VolumeReport> {
        check_names(&names)?;
        let counters = Arc::new(Counters::default());
        self.follow(id, Some(Arc::clone(&counters)), || {
            let operation = format!("restore {} from {}", names.join(", "), source(&order.from, &order.kept));
            let download = download(engine, swarm, id, names, order, &counters)?;
            Ok(async move {
                match until_dropped(counters, move || download.to_received(id)).await {
                    // The backups do not change by waiting.
                    Err(e)
                        if matches!(
                            e.kind(),
                            io::ErrorKind::InvalidInput | io::ErrorKind::InvalidData | io::ErrorKind::NotFound
                        ) =>
                    {
                        VolumeReport::from(OrderState::Impossible(failure(&operation, &e).message))
                    }
                    result => report(&operation, result),
                }
            })
        })
    }

    /// Begins other work on the backups of volumes, or returns its state.
    ///
    /// # Errors
    /// Those of [`fetch`](Self::fetch).
    pub(crate) fn read(
        &self,
        engine: &Arc<Engine>,
        swarm: &dyn SwarmVolumes,
        id: MoveId,
        names: Vec<String>,
        (order, reading): (FetchOrder, Reading),
    ) -> Result<VolumeReport> {
        check_names(&names)?;
        self.follow(id, None, || {
            let what = match reading {
                Reading::List | Reading::Check | Reading::Find | Reading::Files(_) => "read the backups of",
                Reading::Prune => "delete backups of",
                Reading::Copy(_) => "copy",
                Reading::Choose | Reading::ToVolume | Reading::ToDirectory(_) | Reading::Paths { .. } => "restore",
            };
            let operation = format!("{what} {} from {}", names.join(", "), source(&order.from, &order.kept));
            let counters = Arc::default();
            let download = download(engine, swarm, id, names, order, &counters)?;
            Ok(async move {
                let read = until_dropped(counters, move || download.read(&reading)).await;
                read.unwrap_or_else(|e| {
                    let state = if skep_backup::is_damage(&e) { OrderState::Impossible } else { OrderState::Failed };
                    state(failure(&operation, &e).message).into()
                })
            })
        })
    }

    /// Returns the state of an order. The first time, starts the work that `begin` returns.
    fn follow<F>(&self, id: MoveId, download: Option<Arc<Counters>>, begin: impl FnOnce() -> Result<F>) -> Result<VolumeReport>
    where
        F: Future<Output = VolumeReport> + Send + 'static,
    {
        let mut all = lock(&self.0);
        if let Some(known) = all.get_mut(&id) {
            known.asked = Instant::now();
            let mut report = lock(&known.report).clone();
            if let (OrderState::Working, Some(counters)) = (&report.state, &known.download) {
                report.sent = counters.read.load(Ordering::Relaxed);
            }
            return Ok(report);
        }
        if all.len() >= MAX_BACKUPS {
            return Err(EngineError::new(Code::Unavailable, format!("{MAX_BACKUPS} backups are in progress on this node")));
        }
        let (report, work) = (Arc::new(Mutex::new(VolumeReport::default())), begin()?);
        let result = Arc::clone(&report);
        let work = tokio::spawn(async move {
            let ended = work.await;
            *lock(&result) = ended;
        });
        all.insert(id, Ordered { report, download, work, asked: Instant::now() });
        Ok(VolumeReport::default())
    }

    /// Returns the backups whose files a complete download has received.
    pub(crate) fn fetched(&self, id: MoveId) -> Option<Vec<StoredBackup>> {
        let all = lock(&self.0);
        let report = lock(&all.get(&id).filter(|ordered| ordered.download.is_some())?.report);
        (report.state == OrderState::Complete).then(|| report.backups.clone())
    }

    /// Forgets an order. Work that has not ended is cancelled.
    pub(crate) fn forget(&self, id: MoveId) {
        lock(&self.0).remove(&id);
    }

    /// Forgets the orders that no manager repeats any more, and returns them.
    pub(crate) fn expire(&self) -> Vec<MoveId> {
        lock(&self.0).extract_if(.., |_, ordered| ordered.asked.elapsed() > ABANDONED).map(|(id, _)| id).collect()
    }
}

fn report(operation: &str, result: io::Result<Vec<StoredBackup>>) -> VolumeReport {
    match result {
        Ok(backups) => {
            let sum = |field: fn(&StoredBackup) -> u64| backups.iter().map(field).sum();
            VolumeReport {
                sent: sum(|backup| backup.sent),
                size: sum(|backup| backup.size),
                backups,
                ..VolumeReport::from(OrderState::Complete)
            }
        }
        Err(error) => {
            let error = failure(operation, &error).message;
            tracing::warn!(error, "volumes: no success with a backup");
            VolumeReport::from(OrderState::Failed(error))
        }
    }
}

/// Returns the origin of a command's output. It combines those of the container's volumes, so that dumps of a database that has
/// started empty do not displace earlier ones.
fn dump_origin(engine: &Engine, container: &str) -> OriginId {
    let mounts = engine.find(container).map(|container| container.info().mounts).unwrap_or_default();
    let volumes = mounts.iter().filter(|mount| mount.kind == "volume").filter_map(|mount| engine.volumes.get(&mount.name).ok());
    // Each task has new anonymous volumes, and each node its own record of a volume on a file server.
    let origins: BTreeSet<u128> =
        volumes.filter(|info| !info.anonymous && info.is_plain()).map(|info| info.stamp.origin.0).collect();
    OriginId(origins.into_iter().fold(0, |all, origin| all ^ origin))
}

/// Makes the backups. Dropping the future cancels them.
async fn make(engine: Arc<Engine>, names: Vec<String>, node: Option<Arc<dyn Storage>>, order: BackupOrder) -> VolumeReport {
    // The claim also gives files that a move or a restore has just put in place their origin.
    if let Err(error) = order.claims.iter().try_for_each(|claim| engine.volumes.claim(claim)) {
        return VolumeReport::from(OrderState::Failed(error.message));
    }
    // The files of a dump are deleted at the end.
    let (trees, dump) = match &order.dump {
        None => (names.iter().map(|name| Tree::of_volume(&engine, name)).collect(), None),
        Some(command) => {
            let origin = dump_origin(&engine, &command.container);
            match Dump::run(&engine, command).await {
                Ok(dump) => (Ok(vec![Tree { name: names[0].clone(), at: dump.path().to_owned(), origin }]), Some(dump)),
                Err(error) => return VolumeReport::from(OrderState::Failed(error.message)),
            }
        }
    };
    let mut making = match trees.and_then(|trees| Making::new(&engine, trees, target(&order.to, &order.access), &order.keep)) {
        Ok(making) => making,
        // Names and settings do not get valid by waiting.
        Err(error) => return VolumeReport::from(OrderState::Impossible(error.message)),
    };
    making.node = node;
    making.lock = order.lock;
    making.is_manual = order.is_manual;
    making.expected = order.expected;
    making.has_history = order.has_history;
    let what = match (&order.dump, names.len()) {
        (Some(_), _) => "",
        (None, 1) => "volume ",
        (None, _) => "volumes ",
    };
    let operation = format!("back up {what}{} to {}", names.join(", "), order.to);
    let mut report = report(&operation, until_dropped(Arc::clone(&making.counters), move || making.run()).await);
    if let Some((backup, dump)) = report.backups.first_mut().zip(dump) {
        backup.errors.clone_from(&dump.errors);
    }
    report
}
