//! The part of this host in standbys, as the managers order. `skep_plan::standby` decides about the steps, and `skep_task::lease` has the
//! rules of the lease.
//!
//! ```text
//! volumes/.standby/ID/duty.json       the last order, so that leases continue without managers
//! volumes/.standby/ID/copy.json       time of the complete copy
//! volumes/.standby/ID/files/NAME      the copy of a volume
//! volumes/.standby/ID/passes/N@INDEX  received passes that are not applied yet
//! volumes/.standby/ID/journals/ID     the journal that continues the copy
//! ```

mod copy;
mod heartbeats;
mod keeper;
mod primary;
mod rounds;

use std::collections::{BTreeMap, VecDeque};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use skep_engine::Engine;
use skep_engine::error::{Code, EngineError, Result};
use skep_engine::leases::duty::{StoredDuty, stored};
use skep_engine::volumes::{VolumeStore, check_name};
use skep_engine_api::{SwarmVolumes, TaskImages, VolumeLink};
use skep_task::lease::HEARTBEAT;
use skep_types::journal::JournalStream;
use skep_types::moving::PassHeader;
use skep_types::standby::{MAX_DUTIES, StandbyDuty, StandbyOrders, StandbyReport, StandbyStep, StandbyVolume};
use skep_types::sync::lock;
use skep_types::volume_call::{VolumeAnswer, VolumeCall, VolumeRequest};
use skep_types::{MoveId, NodeId};
use tokio::sync::{Notify, mpsc};

use crate::moving::FreeSpace;
use keeper::Keeper;
use primary::Primary;

/// Number of ended standbys that are remembered, so that a late order of a former leader does not begin them again.
const MAX_ENDED: usize = 256;
/// Max connections for journals. Each standby may have one, and a few whose other end is gone.
const MAX_CONNECTIONS: usize = 4 * MAX_DUTIES;
/// Max time for the last copies before the daemon ends. The managers then have time to mark a standby as outdated, before systemd kills the
/// daemon after 90 seconds.
const LAST_COPIES: Duration = Duration::from_secs(60);

/// Returns the copies that this host keeps for other nodes.
pub(crate) fn copies(volumes: &VolumeStore) -> Vec<StandbyVolume> {
    let of = |dir: &Path, duty: StandbyDuty| -> Vec<StandbyVolume> {
        let (StandbyDuty { service, standby, .. }, copied) = (duty, copy::time(dir));
        let volume = |name: &String| {
            let is_live = standby.step == StandbyStep::Current && standby.synchronous.contains(name);
            let time = copied.map(|time| if is_live { skep_types::clock::now() } else { time });
            StandbyVolume { path: copy::files(dir, name), name: name.clone(), service: service.clone(), time }
        };
        standby.volumes.iter().map(volume).collect()
    };
    stored(volumes).filter(|(_, stored)| !stored.duty.is_primary).flat_map(|(dir, stored)| of(&dir, stored.duty)).collect()
}

/// The parts of the daemon that both roles need.
struct Surroundings {
    engine: Arc<Engine>,
    images: Arc<dyn TaskImages>,
    free: FreeSpace,
    /// Set when the daemon knows the swarm.
    swarm: OnceLock<Arc<dyn SwarmVolumes>>,
    /// All primaries with the same peer share a link, because even idle connections exchange pings.
    links: Mutex<BTreeMap<Peer, Weak<dyn VolumeLink>>>,
}

/// A node that keeps standbys for this host.
type Peer = (NodeId, Ipv4Addr);

impl Surroundings {
    fn link(&self, peer: Peer) -> Result<Arc<dyn VolumeLink>> {
        let mut links = lock(&self.links);
        if let Some(link) = links.get(&peer).and_then(Weak::upgrade) {
            return Ok(link);
        }
        let swarm = self.swarm.get().ok_or_else(|| EngineError::new(Code::Unavailable, "this host is in no swarm"))?;
        let link = swarm.link(peer)?;
        links.retain(|_, link| link.strong_count() > 0);
        links.insert(peer, Arc::downgrade(&link));
        Ok(link)
    }

    /// Writes the order that `latest` returns, if any. It is called with the lock, so an earlier order never replaces a later one.
    fn store(&self, writing: &Mutex<()>, latest: impl FnOnce() -> Option<StoredDuty>) -> Result<()> {
        let _writing = lock(writing);
        latest().map_or(Ok(()), |stored| stored.write(&self.engine.volumes))
    }

    /// Returns the time until the next multiple of a period. All standbys of a host then share their wake-ups.
    fn until_next(&self, period: Duration) -> Duration {
        let passed = self.engine.uptime().as_nanos() % period.as_nanos();
        period.saturating_sub(Duration::from_nanos(u64::try_from(passed).unwrap_or(0)))
    }
}

/// The part of this host in one standby.
#[derive(Clone)]
enum Role {
    Primary(Arc<Primary>),
    Keeper(Arc<Keeper>),
}

/// The standbys in which this host has a part.
pub struct Standbys {
    around: Arc<Surroundings>,
    roles: Mutex<BTreeMap<MoveId, Role>>,
    /// Wakes the task that sends heartbeats.
    has_new_primary: Notify,
    /// Each thread that receives journals has a copy.
    connections: Arc<()>,
    /// The standbys that have ended last. Locked during an order.
    ended: tokio::sync::Mutex<VecDeque<MoveId>>,
}

impl std::fmt::Debug for Standbys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Standbys")
    }
}

impl Standbys {
    /// Continues the work of the previous daemon.
    pub fn new(engine: Arc<Engine>, images: Arc<dyn TaskImages>, free: FreeSpace) -> Arc<Self> {
        let around = Arc::new(Surroundings { engine, images, free, swarm: OnceLock::new(), links: Mutex::default() });
        let ended = tokio::sync::Mutex::default();
        let standbys = Arc::new(Self {
            around,
            roles: Mutex::default(),
            has_new_primary: Notify::new(),
            connections: Arc::default(),
            ended,
        });
        tokio::spawn(heartbeats::send(Arc::clone(&standbys)));
        stored(&standbys.around.engine.volumes).for_each(|(_, stored)| standbys.begin(stored));
        standbys
    }

    /// Sets the connection to the other nodes.
    pub fn connect(&self, swarm: Arc<dyn SwarmVolumes>) {
        // Cannot fail: it is set only once.
        let _ = self.around.swarm.set(swarm);
        self.has_new_primary.notify_one();
    }

    /// True if this host has no part in any standby.
    pub fn is_empty(&self) -> bool {
        lock(&self.roles).is_empty()
    }

    fn begin(&self, stored: StoredDuty) {
        let (id, around) = (stored.duty.standby.id, Arc::clone(&self.around));
        let role = match stored.duty.is_primary {
            true => Role::Primary(Primary::start(around, stored)),
            false => Role::Keeper(Keeper::start(around, stored)),
        };
        lock(&self.roles).insert(id, role);
        self.has_new_primary.notify_one();
    }

    fn primaries(&self) -> Vec<Arc<Primary>> {
        let primary = |role: &Role| if let Role::Primary(primary) = role { Some(Arc::clone(primary)) } else { None };
        lock(&self.roles).values().filter_map(primary).collect()
    }

    fn role(&self, id: MoveId) -> Option<Role> {
        lock(&self.roles).get(&id).cloned()
    }

    /// Follows the orders of the leader. Returns the state of all standbys in which this host has a part.
    pub async fn order(self: &Arc<Self>, orders: StandbyOrders) -> Result<Vec<StandbyReport>> {
        let standbys = Arc::clone(self);
        skep_engine::uninterrupted(async move { Ok(standbys.follow(orders).await) }).await
    }

    async fn follow(self: &Arc<Self>, orders: StandbyOrders) -> Vec<StandbyReport> {
        let mut ended = self.ended.lock().await;
        for (id, is_replaced) in orders.ended.iter().map(|id| (*id, false)).chain(orders.replaced.iter().map(|id| (*id, true)))
        {
            if !ended.contains(&id) {
                ended.truncate(MAX_ENDED - 1);
                ended.push_front(id);
                tokio::spawn(Arc::clone(self).end(id, is_replaced));
            }
        }
        let (over, duties): (Vec<_>, Vec<_>) = orders.duties.into_iter().partition(|duty| ended.contains(&duty.standby.id));
        // The managers still count on those that have ended when this host left. A later version makes them begin another one.
        let outdate = |StandbyDuty { standby, .. }| StandbyReport {
            id: standby.id,
            version: standby.version.saturating_add(1),
            ..StandbyReport::default()
        };
        let mut reports: Vec<StandbyReport> = over.into_iter().map(outdate).collect();
        for duty in duties {
            let id = duty.standby.id;
            match self.role(id) {
                Some(Role::Primary(primary)) => {
                    primary.follow(duty);
                    if primary.awaits_refusal() {
                        self.has_new_primary.notify_one();
                    }
                }
                Some(Role::Keeper(keeper)) => keeper.follow(duty),
                None => {
                    let error = self.accept(duty).err().map(|error| error.message);
                    reports.extend(error.is_some().then(|| StandbyReport { id, error, ..StandbyReport::default() }));
                }
            }
        }
        for (id, image) in orders.images {
            if let Some(Role::Keeper(keeper)) = self.role(id) {
                keeper.fetch(image);
            }
        }
        // A server that hangs must not keep the reports back.
        let _ = tokio::time::timeout(HEARTBEAT, self.around.engine.volumes.mounts.refresh()).await;
        let roles: Vec<Role> = lock(&self.roles).values().cloned().collect();
        reports.extend(roles.iter().map(|role| match role {
            Role::Primary(primary) => primary.report(),
            Role::Keeper(keeper) => keeper.report(),
        }));
        reports
    }

    fn accept(&self, duty: StandbyDuty) -> Result<()> {
        duty.standby.volumes.iter().try_for_each(|name| check_name(name))?;
        if lock(&self.roles).len() >= MAX_DUTIES {
            let text =
                format!("the node has a part in {MAX_DUTIES} standbys, which is the limit: use constraints to choose others");
            return Err(EngineError::new(Code::Unavailable, text));
        }
        // A later version means that this host has lost its state, and with it its promise.
        let promised = if duty.standby.version > 1 { duty.standby.version } else { 0 };
        let stored = StoredDuty { duty, promised, journal: None, farewell: None };
        stored.write(&self.around.engine.volumes)?;
        self.begin(stored);
        Ok(())
    }

    /// Ends the part of this host in a standby. If the daemon is killed meanwhile, the next one gets the order again.
    async fn end(self: Arc<Self>, id: MoveId, is_replaced: bool) {
        match self.role(id) {
            Some(Role::Primary(primary)) => primary.end(is_replaced).await,
            Some(Role::Keeper(keeper)) => keeper.end().await,
            None => return,
        }
        if let Err(error) = self.around.engine.volumes.forget_standby(id) {
            tracing::warn!(%error, "standbys: the files of an ended standby stay until the next start");
        }
        lock(&self.roles).remove(&id);
    }

    /// Ends all standbys, because this host has left its swarm.
    pub async fn leave(self: &Arc<Self>) {
        let ended = lock(&self.roles).keys().copied().collect();
        self.follow(StandbyOrders { ended, ..StandbyOrders::default() }).await;
    }

    /// Lets the standbys take over as in a drain, if they can, because this host is about to stop its containers.
    pub async fn step_down(&self) {
        let all = self.primaries();
        join_all(all.iter().map(|primary| primary.step_down())).await;
    }

    /// Sends all changes to each standby before the daemon ends, so that a takeover loses nothing. Containers that still run are frozen
    /// until the next daemon gets a lease. If their copy fails, they keep running, and their standby does not take over: that needs the
    /// connection to the managers.
    pub async fn hand_over(&self, has_containers: bool) {
        let all = self.primaries();
        join_all(all.iter().map(|primary| primary.stop(LAST_COPIES, has_containers))).await;
    }

    fn keepers(&self) -> Vec<Arc<Keeper>> {
        let keeper = |role: &Role| if let Role::Keeper(keeper) = role { Some(Arc::clone(keeper)) } else { None };
        lock(&self.roles).values().filter_map(keeper).collect()
    }

    /// Lets the standbys on this host become outdated before the daemon ends, so that no sync call waits for them in vain.
    pub async fn withdraw(&self) {
        join_all(self.keepers().iter().map(|keeper| keeper.withdraw())).await;
    }

    /// Receives the journals of a primary in a thread of their own, until the connection ends.
    pub fn receive_journals(self: &Arc<Self>, caller: NodeId, mut stream: Box<dyn JournalStream>) {
        let of_caller = move |standbys: &Self| standbys.keepers().into_iter().filter(move |keeper| keeper.primary == caller);
        let (standbys, counted) = (Arc::clone(self), Arc::clone(&self.connections));
        if of_caller(self).next().is_none() || Arc::strong_count(&counted) > MAX_CONNECTIONS {
            return;
        }
        let receive = move || {
            let ended = skep_journal::receive(&mut *stream, &|id| of_caller(&standbys).find_map(|keeper| keeper.journal(id)));
            tracing::debug!(node = %caller, ?ended, "standbys: a connection for journals has ended");
            drop(counted);
        };
        if let Err(error) = std::thread::Builder::new().name("journal".to_owned()).spawn(receive) {
            tracing::warn!(%error, "standbys: cannot receive a journal; its primary tries again");
        }
    }

    /// Returns the standby that this host keeps for a node.
    fn keeper(&self, id: MoveId, caller: NodeId) -> Option<Arc<Keeper>> {
        match self.role(id)? {
            Role::Keeper(keeper) if keeper.primary == caller => Some(keeper),
            _ => None,
        }
    }

    /// True if a manager has ordered this host to keep a standby with this id for a node.
    pub fn keeps(&self, id: MoveId, caller: NodeId) -> bool {
        self.keeper(id, caller).is_some()
    }

    fn ordered(&self, id: MoveId, caller: NodeId) -> Result<Arc<Keeper>> {
        let refuse = || EngineError::new(Code::PermissionDenied, "no manager has ordered this node to keep the standby");
        self.keeper(id, caller).ok_or_else(refuse)
    }

    /// Answers a call of a primary.
    ///
    /// # Errors
    /// 403 if no manager has ordered this host to keep a standby for the caller, 500 if the disk reports an error.
    pub async fn answer(&self, caller: NodeId, call: VolumeCall) -> Result<VolumeAnswer> {
        match call.request {
            VolumeRequest::Heartbeats(ids) => {
                let answer = |id: MoveId| Some((id, self.keeper(id, caller)?.heartbeat()));
                Ok(VolumeAnswer::Leases(ids.into_iter().filter_map(answer).collect()))
            }
            request => {
                let keeper = self.ordered(call.id, caller)?;
                if matches!(request, VolumeRequest::List { .. }) && keeper.continues().is_some_and(|id| self.role(id).is_some())
                {
                    return Err(EngineError::new(Code::Unavailable, "the former standby has not ended yet"));
                }
                keeper.answer(request).await
            }
        }
    }

    /// Receives a pass of a primary. Returns the digest of the copy, or `None` if the primary has to request its list first.
    ///
    /// # Errors
    /// Those of [`answer`](Self::answer).
    pub async fn receive(&self, caller: NodeId, header: PassHeader, bytes: mpsc::Receiver<Vec<u8>>) -> Result<Option<Vec<u8>>> {
        self.ordered(header.id, caller)?.receive(header.volume, bytes).await
    }
}
