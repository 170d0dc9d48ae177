//! Moves volumes between this host and other nodes, and backs them up, as the managers order. `skep_plan::moving` decides about the steps.
//!
//! Orders can be repeated: each returns the state of its work. Work that was lost with the daemon begins again.

mod cancelled;
mod channel;
mod file;
mod image;
mod receive;
mod send;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use skep_engine::Engine;
use skep_engine::error::{Code, EngineError, Result, internal, invalid};
use skep_engine_api::{SwarmVolumes, TaskImages};
use skep_types::moving::{FoundVolume, OrderState, PassHeader, VolumeAction, VolumeOrder, VolumeReport};
use skep_types::sync::lock;
use skep_types::volume_call::{VolumeAnswer, VolumeCall, VolumeRequest};
use skep_types::{MoveId, NodeId};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::backups::{HostedBackups, OrderedBackups};
use crate::histories::Histories;
use crate::standby::Standbys;
use cancelled::CancelledMoves;
pub(crate) use channel::{PieceReader, reason_of, send_pass};
pub(crate) use image::ImageFetch;
use receive::Incoming;
use send::Outgoing;

/// Max moves from this host, and to it, at the same time. Each needs memory for the hashes of its blocks.
const MAX_MOVES: usize = 8;
/// Time for measuring the volumes of a move. The user waits for the result.
const MEASURING: Duration = Duration::from_secs(4);
/// Time without an order after which a move is abandoned, for example because its service was removed.
const ABANDONED: Duration = Duration::from_secs(3600);
/// Interval for deleting replaced files.
const EXPIRY: Duration = Duration::from_secs(10 * 60);

/// A pass with fewer bytes is short enough for stopping or freezing containers next: it takes less than a second.
const SHORT: u64 = 16 << 20;
/// Max passes while the containers run. If they write faster than the target, passes never get shorter.
pub(crate) const MAX_PASSES: u32 = 10;

/// Returns the free space of the file system with a directory, in bytes.
pub type FreeSpace = fn(&Path) -> std::io::Result<u64>;

/// The volumes of this host that are moving.
pub struct VolumeMoves {
    engine: Arc<Engine>,
    images: Arc<dyn TaskImages>,
    free: FreeSpace,
    /// Set when the daemon knows the swarm.
    swarm: OnceLock<Arc<dyn SwarmVolumes>>,
    incoming: Mutex<BTreeMap<MoveId, Arc<Incoming>>>,
    outgoing: Mutex<BTreeMap<MoveId, Arc<Outgoing>>>,
    cancelled: CancelledMoves,
    backups: OrderedBackups,
    hosted: HostedBackups,
    histories: Histories,
    /// The standbys in which this host has a part. Their orders and passes arrive here, too.
    pub standbys: Arc<Standbys>,
}

impl std::fmt::Debug for VolumeMoves {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("VolumeMoves")
    }
}

/// Returns an order's entry. Creates it unless there are too many, or `new` has to wait.
fn entry<T>(all: &Mutex<BTreeMap<MoveId, Arc<T>>>, id: MoveId, new: impl FnOnce() -> Option<T>) -> Result<Option<Arc<T>>> {
    let mut all = lock(all);
    if let Some(known) = all.get(&id) {
        return Ok(Some(Arc::clone(known)));
    }
    if all.len() >= MAX_MOVES {
        return Err(EngineError::new(
            Code::Unavailable,
            format!("{MAX_MOVES} moves are in progress on this node: wait for one of them"),
        ));
    }
    let new = new().map(Arc::new);
    all.extend(new.iter().map(|new| (id, Arc::clone(new))));
    Ok(new)
}

/// True if another pass while the containers run would gain little, after passes with these numbers of bytes.
pub(crate) fn is_short_enough(previous: u64, latest: u64) -> bool {
    latest < SHORT || latest > previous / 2
}

/// Runs work that blocks on the disk.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|panic| Err(internal("copy a volume", panic)))
}

impl VolumeMoves {
    /// Prepares moves of this host's volumes. Received files of an earlier daemon are deleted.
    pub fn new(engine: Arc<Engine>, images: Arc<dyn TaskImages>, free: FreeSpace) -> Arc<Self> {
        let (incoming, outgoing) = (Mutex::default(), Mutex::default());
        let cancelled = CancelledMoves::default();
        let backups = OrderedBackups::default();
        let hosted = HostedBackups::default();
        let histories = Histories::new(Arc::clone(&engine));
        let standbys = Standbys::new(Arc::clone(&engine), Arc::clone(&images), free);
        Arc::new(Self {
            engine,
            images,
            free,
            swarm: OnceLock::new(),
            incoming,
            outgoing,
            cancelled,
            backups,
            hosted,
            histories,
            standbys,
        })
    }

    /// Sets the connection to the other nodes.
    pub fn connect(&self, swarm: Arc<dyn SwarmVolumes>) {
        self.standbys.connect(Arc::clone(&swarm));
        // Cannot fail: it is set only once.
        let _ = self.swarm.set(swarm);
    }

    /// Deletes replaced files whose time is over, and the files of abandoned moves and histories, as long as the daemon runs.
    pub async fn expire(self: Arc<Self>) {
        tokio::join!(self.expire_files(), self.histories.expire());
    }

    async fn expire_files(&self) {
        loop {
            let abandoned = {
                let mut incoming = lock(&self.incoming);
                let is_abandoned = |incoming: &Arc<Incoming>| lock(&incoming.ordered).elapsed() > ABANDONED;
                incoming.extract_if(.., |_, incoming| is_abandoned(incoming)).map(|(id, _)| id).collect::<Vec<_>>()
            };
            let abandoned: Vec<MoveId> =
                abandoned.into_iter().chain(self.cancelled.expire()).chain(self.backups.expire()).collect();
            lock(&self.outgoing).retain(|_, outgoing| lock(&outgoing.ordered).elapsed() <= ABANDONED);
            let volumes = Arc::clone(&self.engine.volumes);
            let delete = move || {
                volumes.expire();
                abandoned.into_iter().try_for_each(|id| volumes.forget_received(id))
            };
            if let Err(error) = blocking(delete).await {
                tracing::warn!(%error, "volumes: files of an abandoned move stay until the next start");
            }
            tokio::time::sleep(EXPIRY).await;
        }
    }

    /// Follows an order of a manager, or returns the state of its work.
    ///
    /// # Errors
    /// 503 if too many volumes are moving, 400 for invalid names, 500 if the disk reports an error.
    pub async fn order(self: &Arc<Self>, order: VolumeOrder) -> Result<VolumeReport> {
        for name in &order.volumes {
            skep_engine::volumes::check_name(name)?;
        }
        let VolumeOrder { id, volumes, action } = order;
        let complete = VolumeReport::from(OrderState::Complete);
        match action {
            VolumeAction::Inspect => self.inspect(&volumes).await,
            VolumeAction::Adopt(path) => {
                let [name] = <[String; 1]>::try_from(volumes).map_err(|_| invalid("a directory is that of one volume"))?;
                let store = Arc::clone(&self.engine.volumes);
                Ok(VolumeReport { directory: Some(blocking(move || store.adopt_directory(&name, &path)).await?), ..complete })
            }
            VolumeAction::ReadFile(path) => {
                Ok(VolumeReport { file: Some(blocking(move || file::read(&path)).await?), ..complete })
            }
            VolumeAction::Receive { from, max_bytes, image } => {
                let (store, host) = (&self.engine.volumes, self.engine.facts().hostname);
                let new = || {
                    let new = Incoming::new(store, id, &volumes, from, max_bytes, host);
                    self.cancelled.continue_incoming(store, id, &volumes, new)
                };
                let Some(incoming) = entry(&self.incoming, id, new)? else { return Ok(VolumeReport::default()) };
                *lock(&incoming.ordered) = Instant::now();
                Ok(VolumeReport { state: incoming.image.work(&self.images, *image), ..VolumeReport::default() })
            }
            VolumeAction::Send { to, addr, goal } => {
                let swarm = self.swarm()?;
                let new = || self.cancelled.continue_outgoing(Outgoing::new(id, volumes, (to, addr)));
                let Some(outgoing) = entry(&self.outgoing, id, new)? else { return Ok(VolumeReport::default()) };
                *lock(&outgoing.ordered) = Instant::now();
                Ok(outgoing.work(&self.engine, swarm, goal))
            }
            VolumeAction::Install => self.install(id, volumes).await.map(|()| complete),
            VolumeAction::Discard => self.discard(id, volumes).await.map(|()| complete),
            VolumeAction::Retire => {
                self.stop_sending(id);
                for name in volumes {
                    let users = self.users(&name);
                    if users.is_empty() {
                        self.engine.volumes.retire(id, &name)?;
                    } else {
                        tracing::warn!(
                            volume = name,
                            users = users.join(", "),
                            "volumes: files that moved stay, because they are in use"
                        );
                    }
                }
                Ok(complete)
            }
            VolumeAction::BackUp(order) => self.backups.back_up(&self.engine, &**self.swarm()?, id, volumes, *order),
            VolumeAction::Fetch(order) => self.backups.fetch(&self.engine, &**self.swarm()?, id, volumes, *order),
            VolumeAction::Read(order, reading) => {
                self.backups.read(&self.engine, &**self.swarm()?, id, volumes, (*order, reading))
            }
            VolumeAction::KeepBackup { from, service } => {
                self.hosted.accept(&self.engine.config().data_root, id, (&service, volumes), from).map(|()| complete)
            }
            VolumeAction::Standbys(orders) => Ok(VolumeReport { standbys: self.standbys.order(*orders).await?, ..complete }),
            VolumeAction::Histories(orders) => {
                orders.iter().flat_map(|order| &order.volumes).try_for_each(|name| skep_engine::volumes::check_name(name))?;
                Ok(VolumeReport { histories: self.histories.order(orders).await.into_iter().collect(), ..complete })
            }
            VolumeAction::FlushHistory => {
                self.histories.flush(&volumes).await;
                Ok(complete)
            }
            VolumeAction::EndPreview(stack) => Ok(crate::backups::end_preview(&self.engine, &stack).await?.into()),
            VolumeAction::Release => {
                self.backups.forget(id);
                self.hosted.forget(id);
                if let Some(outgoing) = self.stop_sending(id) {
                    self.cancelled.keep_outgoing(id, outgoing);
                }
                lock(&self.incoming).remove(&id);
                let store = Arc::clone(&self.engine.volumes);
                blocking(move || store.forget_received(id)).await.map(|()| complete)
            }
        }
    }

    fn swarm(&self) -> Result<&Arc<dyn SwarmVolumes>> {
        self.swarm.get().ok_or_else(|| invalid("this host is in no swarm"))
    }

    /// Answers a call of another node for a standby or a backup.
    ///
    /// # Errors
    /// 403 if no manager has ordered to accept it from this node, 500 if the disk reports an error.
    pub async fn answer(&self, from: NodeId, call: VolumeCall) -> Result<VolumeAnswer> {
        match call.request {
            VolumeRequest::Storage(request) => self.hosted.answer(from, call.id, request, self.free).await,
            _ => self.standbys.answer(from, call).await,
        }
    }

    /// Returns to the previous files after a cancellation. What was received is kept for the next attempt.
    async fn discard(&self, id: MoveId, volumes: Vec<String>) -> Result<()> {
        self.backups.forget(id);
        let incoming = lock(&self.incoming).remove(&id);
        let (store, names) = (Arc::clone(&self.engine.volumes), volumes.clone());
        blocking(move || names.iter().try_for_each(|name| store.uninstall(id, name))).await?;
        let mut unused = match incoming.filter(|incoming| incoming.is_usable()) {
            Some(incoming) => self.cancelled.keep_incoming(id, &volumes, incoming),
            None => Vec::new(),
        };
        if !self.cancelled.has_incoming(id) {
            unused.push(id);
        }
        let store = Arc::clone(&self.engine.volumes);
        blocking(move || unused.into_iter().try_for_each(|id| store.forget_received(id))).await
    }

    /// Uses the received files. A copy that is not complete is never used.
    async fn install(&self, id: MoveId, volumes: Vec<String>) -> Result<()> {
        if let Some(backups) = self.backups.fetched(id) {
            let engine = Arc::clone(&self.engine);
            return blocking(move || crate::backups::install(&engine, id, &backups)).await;
        }
        let incoming = lock(&self.incoming).get(&id).cloned();
        let store = Arc::clone(&self.engine.volumes);
        let install = move || {
            let is_repeated = volumes.iter().all(|name| store.has_installed(id, name));
            if !is_repeated && !incoming.as_ref().is_some_and(|incoming| incoming.is_complete()) {
                return Err(EngineError::new(Code::FailedPrecondition, "the last pass is missing"));
            }
            volumes.iter().try_for_each(|name| {
                store.install_moved(id, name)?;
                store.inherit_labels(name, incoming.as_ref().map(|incoming| incoming.labels(name)).unwrap_or_default())
            })
        };
        blocking(install).await
    }

    /// Receives a pass of another node. Returns the digest of the copy, or `None` if the node has to send all files again.
    ///
    /// # Errors
    /// 403 if no manager has ordered to accept it from this node, 500 if the pass is incomplete or the disk reports an error.
    pub async fn receive(&self, from: NodeId, header: PassHeader, bytes: mpsc::Receiver<Vec<u8>>) -> Result<Option<Vec<u8>>> {
        if self.standbys.keeps(header.id, from) {
            return self.standbys.receive(from, header, bytes).await;
        }
        let incoming = lock(&self.incoming).get(&header.id).filter(|incoming| incoming.from == from).cloned();
        let Some(incoming) = incoming else {
            tracing::warn!(node = %from, volume = header.volume, "volumes: rejected files that no manager has ordered");
            return Err(EngineError::new(Code::PermissionDenied, "no manager has ordered this node to accept the volume"));
        };
        blocking(move || incoming.pass(&header, bytes)).await
    }

    /// Ends the current pass of a move, which may have gigabytes left.
    fn stop_sending(&self, id: MoveId) -> Option<Arc<Outgoing>> {
        lock(&self.outgoing).remove(&id).inspect(|outgoing| outgoing.stop())
    }

    /// Returns the names of the running containers that use a volume.
    fn users(&self, name: &str) -> Vec<String> {
        users(&self.engine, name)
    }

    async fn inspect(&self, names: &[String]) -> Result<VolumeReport> {
        let root = self.engine.config().data_root.clone();
        let (free, store) = (self.free, Arc::clone(&self.engine.volumes));
        let received = self.cancelled.find_incoming(names).map(|id| (id, names.to_vec()));
        let measure = move || -> Result<u64> {
            let size = |id: MoveId, name: &String| skep_archive::data_size(&store.received(id, name)).unwrap_or(0);
            // Files of a cancelled move are used again, or deleted.
            let received = received.map_or(0, |(id, names)| names.iter().map(|name| size(id, name)).sum::<u64>());
            let free = free(&root).map_err(|e| internal("get the free space for volumes", e))?;
            Ok(free.saturating_add(received))
        };
        let free = blocking(measure).await?;
        let mut volumes = Vec::new();
        let deadline = Instant::now() + MEASURING;
        for name in names {
            let Ok(info) = self.engine.volumes.get(name) else { continue };
            let is_plain = info.is_plain();
            let store = Arc::clone(&self.engine.volumes);
            let measure = tokio::task::spawn_blocking(move || skep_archive::data_size(&store.files_of(&info)).ok());
            let size = tokio::time::timeout_at(deadline, measure).await.ok().and_then(|size| size.ok()?);
            volumes.push(FoundVolume { name: name.clone(), size, is_plain, users: self.users(name) });
        }
        Ok(VolumeReport { state: OrderState::Complete, free, volumes, ..VolumeReport::default() })
    }
}

/// Returns the names of the running containers that use a volume.
fn users(engine: &Engine, name: &str) -> Vec<String> {
    let uses = |id: &String| engine.find(id).ok().filter(|container| container.is_running());
    engine.volume_users(name).iter().filter_map(uses).map(|container| container.record().info.name).collect()
}
