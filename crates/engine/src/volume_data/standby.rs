//! The part of this host in standbys, as the managers order. `skep_plan::standby` decides about the steps, and `skep_task::lease` has the
//! rules of the lease.
//!
//! ```text
//! volumes/.standby/ID/duty.json       the last order, so that leases continue without managers
//! volumes/.standby/ID/copy.json       time of the complete copy
//! volumes/.standby/ID/files/NAME      the copy of a volume
//! volumes/.standby/ID/passes/N@INDEX  received passes that are not applied yet
//! ```

mod copy;
mod keeper;
mod leases;
mod primary;
mod rounds;

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use skep_engine_api::{SwarmVolumes, TaskImages};
use skep_task::lease::PrimaryLease;
use skep_types::moving::PassHeader;
use skep_types::standby::{StandbyDuty, StandbyOrders, StandbyReport, StandbyVolume};
use skep_types::volume_call::{VolumeAnswer, VolumeCall};
use skep_types::{MoveId, NodeId};
use tokio::sync::mpsc;

use crate::Engine;
use crate::container::Container;
use crate::error::{Code, EngineError, Result, internal};
use crate::files::{read_json, write_json};
use crate::volume_data::moving::FreeSpace;
use crate::volumes::{VolumeStore, check_name};
use keeper::Keeper;
pub(crate) use leases::Leases;
use primary::Primary;

const DUTY_FILE: &str = "duty.json";
/// Max standbys in which this host has a part. Each needs memory for the hashes of its blocks, and the kernel runs at most 64 programs
/// that watch disks.
const MAX_DUTIES: usize = 60;
/// Number of ended standbys that are remembered, so that a late order of a former leader does not begin them again.
const MAX_ENDED: usize = 256;
/// Max time for the last copies before the daemon ends. The managers then have time to mark a standby as outdated, before systemd kills the
/// daemon after 90 seconds.
const LAST_COPIES: Duration = Duration::from_secs(60);

/// The content of [`DUTY_FILE`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct StoredDuty {
    duty: StandbyDuty,
    /// For a primary: see [`PrimaryLease::promise`].
    #[serde(default)]
    promised: u64,
}

impl StoredDuty {
    fn write(&self, volumes: &VolumeStore) -> Result<()> {
        let dir = volumes.standby_dir(self.duty.standby.id);
        let write = || {
            std::fs::create_dir_all(&dir)?;
            write_json(&dir.join(DUTY_FILE), self, true)
        };
        write().map_err(|e| internal("store the state of a standby", e))
    }

    fn primary_lease(&self, now: Duration) -> PrimaryLease {
        PrimaryLease::new(self.duty.standby.step, self.duty.standby.version, self.promised, now)
    }
}

/// Returns the stored duties with their directories.
fn stored(volumes: &VolumeStore) -> impl Iterator<Item = (PathBuf, StoredDuty)> {
    let read = |dir: PathBuf| {
        let duty = read_json(&dir.join(DUTY_FILE));
        let report = |error: &std::io::Error| {
            tracing::warn!(dir = %dir.display(), %error, "standbys: the state cannot be read; waiting for the managers");
        };
        duty.inspect_err(report).ok().map(|duty| (dir, duty))
    };
    volumes.standby_dirs().into_iter().filter_map(read)
}

/// Returns the leases that the previous daemon has enforced. None of them is valid until its standby answers.
pub(crate) fn stored_leases(volumes: &VolumeStore) -> Leases {
    let leases = Leases::default();
    for (_, stored) in stored(volumes).filter(|(_, stored)| stored.duty.is_primary) {
        leases.set(stored.duty.standby.id, &stored.duty.standby.volumes, stored.primary_lease(Duration::ZERO).limit());
    }
    leases
}

/// True if a container uses a volume that has a standby.
pub(crate) fn is_primary_of(volumes: &VolumeStore, container: &Container) -> bool {
    stored(volumes).any(|(_, stored)| stored.duty.is_primary && container.uses_any(&stored.duty.standby.volumes))
}

/// Returns the copies that this host keeps for other nodes.
pub(crate) fn copies(volumes: &VolumeStore) -> Vec<StandbyVolume> {
    let of = |dir: &Path, duty: StandbyDuty| -> Vec<StandbyVolume> {
        let (service, time) = (duty.service, copy::time(dir));
        let volume = |name: String| StandbyVolume { path: copy::files(dir, &name), name, service: service.clone(), time };
        duty.standby.volumes.into_iter().map(volume).collect()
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
        let around = Arc::new(Surroundings { engine, images, free, swarm: OnceLock::new() });
        let standbys = Arc::new(Self { around, roles: Mutex::default(), ended: tokio::sync::Mutex::default() });
        stored(&standbys.around.engine.volumes).for_each(|(_, stored)| standbys.begin(stored));
        standbys
    }

    /// Sets the connection to the other nodes.
    pub fn connect(&self, swarm: Arc<dyn SwarmVolumes>) {
        // Cannot fail: it is set only once.
        let _ = self.around.swarm.set(swarm);
    }

    /// True if this host has no part in any standby.
    pub fn is_empty(&self) -> bool {
        crate::lock(&self.roles).is_empty()
    }

    fn begin(&self, stored: StoredDuty) {
        let (id, around) = (stored.duty.standby.id, Arc::clone(&self.around));
        let role = match stored.duty.is_primary {
            true => Role::Primary(Primary::start(around, stored)),
            false => Role::Keeper(Keeper::start(around, stored)),
        };
        crate::lock(&self.roles).insert(id, role);
    }

    fn role(&self, id: MoveId) -> Option<Role> {
        crate::lock(&self.roles).get(&id).cloned()
    }

    /// Follows the orders of the leader. Returns the state of all standbys in which this host has a part.
    pub async fn order(self: &Arc<Self>, orders: StandbyOrders) -> Result<Vec<StandbyReport>> {
        let standbys = Arc::clone(self);
        crate::uninterrupted(async move { Ok(standbys.follow(orders).await) }).await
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
        let mut reports = Vec::new();
        for duty in orders.duties.into_iter().filter(|duty| !ended.contains(&duty.standby.id)) {
            let id = duty.standby.id;
            match self.role(id) {
                Some(Role::Primary(primary)) => primary.follow(duty),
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
        let roles: Vec<Role> = crate::lock(&self.roles).values().cloned().collect();
        reports.extend(roles.iter().map(|role| match role {
            Role::Primary(primary) => primary.report(),
            Role::Keeper(keeper) => keeper.report(),
        }));
        reports
    }

    fn accept(&self, duty: StandbyDuty) -> Result<()> {
        duty.standby.volumes.iter().try_for_each(|name| check_name(name))?;
        if crate::lock(&self.roles).len() >= MAX_DUTIES {
            let text =
                format!("the node has a part in {MAX_DUTIES} standbys, which is the limit: use constraints to choose others");
            return Err(EngineError::new(Code::Unavailable, text));
        }
        // A later version means that this host has lost its state, and with it its promise.
        let promised = if duty.standby.version > 1 { duty.standby.version } else { 0 };
        let stored = StoredDuty { duty, promised };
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
        crate::lock(&self.roles).remove(&id);
    }

    /// Ends all standbys, because this host has left its swarm.
    pub async fn leave(self: &Arc<Self>) {
        let ended = crate::lock(&self.roles).keys().copied().collect();
        self.follow(StandbyOrders { ended, ..StandbyOrders::default() }).await;
    }

    /// Sends all changes to each standby before the daemon ends, so that a takeover loses nothing. Containers that still run are frozen
    /// until the next daemon gets a lease. If their copy fails, they keep running, and their standby does not take over: that needs the
    /// connection to the managers.
    pub async fn hand_over(&self, has_containers: bool) {
        let primary = |role: &Role| if let Role::Primary(primary) = role { Some(Arc::clone(primary)) } else { None };
        let all: Vec<Arc<Primary>> = crate::lock(&self.roles).values().filter_map(primary).collect();
        join_all(all.iter().map(|primary| primary.stop(LAST_COPIES, has_containers))).await;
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
        self.ordered(call.id, caller)?.answer(call.request).await
    }

    /// Receives a pass of a primary. Returns the digest of the copy, or `None` if the primary has to request its list first.
    ///
    /// # Errors
    /// Those of [`answer`](Self::answer).
    pub async fn receive(&self, caller: NodeId, header: PassHeader, bytes: mpsc::Receiver<Vec<u8>>) -> Result<Option<Vec<u8>>> {
        self.ordered(header.id, caller)?.receive(header.volume, bytes).await
    }
}
