//! The volumes of all simulated hosts, and the containers that use them. Files are reduced to their last row. The hosts follow the real
//! orders of the managers, as `volume_data::moving` and `volume_data::standby` do.

mod backups;
mod moves;
mod stamps;
mod standby;

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use skep_types::control::Assignment;
use skep_types::moving::{OrderState, VolumeAction, VolumeOrder, VolumeReport};
use skep_types::stamp::{NodeVolumes, Stamp, VolumeFiles};
use skep_types::stored_backup::Reading;
use skep_types::sync::lock;
use skep_types::volume::on_node;
use skep_types::{MoveId, TaskId, Time};
use tokio::sync::watch;

pub(crate) use backups::BackupStore;

use crate::world::World;

/// The files of a volume, as only the simulator knows them. Decisions of Skep depend on stamps instead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Files {
    /// Number of the empty directory with which they began.
    pub(crate) birth: u64,
    /// The last row. Each row has one predecessor, so it stands for all of them.
    pub(crate) last: Option<usize>,
}

/// A volume of a host, or a copy of it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Volume {
    pub(crate) files: Files,
    pub(crate) stamp: Stamp,
    /// The move or standby that has brought the files.
    installed: Option<MoveId>,
}

/// Volumes by their name.
pub(crate) type Volumes = BTreeMap<String, Volume>;

/// A running container with volumes.
#[derive(Debug, Clone)]
pub(crate) struct Container {
    pub(crate) name: String,
    /// Creation time of its task.
    pub(crate) created: Time,
    pub(crate) volumes: Vec<String>,
    /// The time at which its shim freezes it.
    lease: Option<Duration>,
}

impl Container {
    fn uses_any(&self, volumes: &[String]) -> bool {
        self.volumes.iter().any(|name| volumes.contains(name))
    }

    pub(crate) fn is_frozen(&self, now: Time) -> bool {
        self.lease.is_some_and(|until| until <= uptime(now))
    }
}

/// The state that a daemon loses when it ends.
#[derive(Debug, Default)]
struct Memory {
    moves: moves::Moves,
    standbys: standby::Roles,
    backups: BTreeMap<MoveId, backups::Ordered>,
}

/// The volumes of one host.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    pub(crate) volumes: Volumes,
    /// The volume that is a directory of the user. Its files stay when it moves away.
    directory: Option<String>,
    /// Replaced files, by the move that replaced them.
    kept: BTreeMap<(MoveId, String), Volume>,
    duties: BTreeMap<MoveId, standby::StoredDuty>,
    pub(crate) containers: BTreeMap<TaskId, Container>,
    memory: Memory,
    /// Files that a user has removed or replaced.
    discarded: BTreeMap<String, VolumeFiles>,
    /// The latest report for the managers.
    pub(crate) reports: watch::Sender<Option<NodeVolumes>>,
    /// Number of the last empty directory. Each host has its own range.
    births: u64,
    /// Each access returns an error.
    pub(crate) is_failing: bool,
    /// The daemon has noticed that.
    pub(crate) is_noticed: bool,
    /// Number of programs that fill the disk, and that keep it busy.
    pub(crate) fillers: usize,
    pub(crate) loads: usize,
    /// The daemon creates volumes without stamps, as version 0.1.0 did.
    pub(crate) is_earlier_release: bool,
}

impl Disk {
    /// Returns the running containers that use one of the volumes.
    fn users<'a>(&'a self, volumes: &'a [String]) -> impl Iterator<Item = (TaskId, &'a Container)> {
        self.containers.iter().filter(|(_, container)| container.uses_any(volumes)).map(|(task, container)| (*task, container))
    }

    fn access(&self) -> Result<(), String> {
        if self.is_failing { Err("Input/output error".to_owned()) } else { Ok(()) }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.fillers > 0
    }

    fn is_slow(&self) -> bool {
        self.loads > 0
    }

    /// Fails if the disk cannot store further rows or files.
    pub(crate) fn accept(&self) -> Result<(), String> {
        if self.is_full() { Err("No space left on device".to_owned()) } else { self.access() }
    }

    /// Copies volumes at one moment.
    fn read(&self, names: &[String]) -> Result<Volumes, String> {
        self.access()?;
        let read =
            |name: &String| Ok((name.clone(), *self.volumes.get(name).ok_or_else(|| format!("no such volume: {name}"))?));
        names.iter().map(read).collect()
    }

    fn has_installed(&self, id: MoveId, name: &str) -> bool {
        self.volumes.get(name).is_some_and(|volume| volume.installed == Some(id))
    }

    /// Takes a volume away, unless a container uses it.
    fn take_unused(&mut self, name: &str) -> Option<Volume> {
        if self.users(&[name.to_owned()]).next().is_some() { None } else { self.volumes.remove(name) }
    }

    /// Forgets the work of a daemon that has ended.
    pub(crate) fn end_daemon(&mut self) {
        self.memory = Memory::default();
    }

    /// Loses everything, as with a new disk.
    pub(crate) fn wipe(&mut self) {
        *self = Self { births: self.births, ..Self::default() };
    }

    /// Lets a container use its volumes. Returns false if it has to wait for a lease.
    pub(crate) fn start(&mut self, assignment: &Assignment, now: Time) -> bool {
        let volumes: Vec<String> = on_node(&assignment.spec.container).map(str::to_owned).collect();
        if volumes.is_empty() {
            return true;
        }
        self.resume_standbys(now);
        let (lease, task) = (self.lease(&volumes), &assignment.task);
        if lease.is_some_and(|until| until <= uptime(now) + standby::START_MARGIN) {
            return false;
        }
        self.create_all(assignment);
        self.containers
            .insert(task.id, Container { name: task.container_name(), created: task.meta.created_at, volumes, lease });
        true
    }
}

/// The volumes of all hosts, and the target of their backups.
#[derive(Debug)]
pub(crate) struct AllDisks {
    pub(crate) hosts: Vec<Disk>,
    pub(crate) backups: BackupStore,
    /// The files with which each standby has taken over.
    pub(crate) takeovers: BTreeMap<MoveId, Volumes>,
}

/// Shares the volumes among the hosts.
#[derive(Debug)]
pub(crate) struct Disks(Mutex<AllDisks>);

impl Disks {
    pub(crate) fn new(hosts: usize) -> Self {
        let hosts = (0..hosts as u64).map(|host| Disk { births: host << 32, ..Disk::default() }).collect();
        Self(Mutex::new(AllDisks { hosts, backups: BackupStore::default(), takeovers: BTreeMap::new() }))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, AllDisks> {
        lock(&self.0)
    }
}

/// Converts a time for the rules of the lease. `sim::lease` has clocks of different speeds.
fn uptime(now: Time) -> Duration {
    now.since(Time(0))
}

fn complete() -> VolumeReport {
    VolumeReport::from(OrderState::Complete)
}

/// Follows an order of a manager on a host, or returns the state of its work.
pub(crate) fn follow(world: &World, host: usize, order: VolumeOrder) -> Result<VolumeReport, String> {
    let report = carry_out(world, host, order);
    world.disks.lock().hosts[host].announce();
    report
}

fn carry_out(world: &World, host: usize, order: VolumeOrder) -> Result<VolumeReport, String> {
    let VolumeOrder { id, volumes, action } = order;
    if let VolumeAction::Standbys(orders) = action {
        return Ok(VolumeReport { standbys: standby::follow(world, host, *orders), ..complete() });
    }
    let mut all = world.disks.lock();
    let state = match action {
        // Simulated volumes have no history.
        VolumeAction::Histories(_) | VolumeAction::FlushHistory => OrderState::Complete,
        VolumeAction::Inspect => return Ok(all.hosts[host].inspect(&volumes)),
        VolumeAction::Send { to, goal, .. } => moves::send(world, &mut all, (host, to), id, &volumes, goal),
        VolumeAction::BackUp(order) => return Ok(all.back_up((host, id), &volumes, &order, world.now())),
        VolumeAction::Fetch(order) => return Ok(all.fetch((host, id), &volumes, &order, true)),
        VolumeAction::Read(order, Reading::Choose) => return Ok(all.fetch((host, id), &volumes, &order, false)),
        action => all.hosts[host].follow_move(id, &volumes, &action).map(|()| OrderState::Complete)?,
    };
    Ok(state.into())
}

pub(crate) use standby::{hand_over, work};
