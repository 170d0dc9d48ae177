//! The part of a simulated host in standbys, with the real rules of the lease. Heartbeats and copies arrive at once or not at all;
//! `sim::lease` has late ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use skep_task::lease::{HEARTBEAT, LEASE, PrimaryLease, StandbyLease};
use skep_types::standby::{CopyAge, StandbyDuty, StandbyOrders, StandbyReport, StandbyStep, StepRequest};
use skep_types::{MoveId, Time};

use super::{AllDisks, Disk, Files, Volumes, uptime};
use crate::world::World;

/// Time that must remain of a lease for the start of a container.
pub(super) const START_MARGIN: Duration = Duration::from_secs(1);
/// Time for a copy from or to a slow disk.
const SLOW_COPY: Duration = Duration::from_secs(150);

/// The part of a host in a standby, on its disk.
#[derive(Debug)]
pub(super) struct StoredDuty {
    duty: StandbyDuty,
    promised: u64,
    /// The complete copy, and the time at which the primary had these files.
    copy: Option<(Volumes, Time)>,
}

#[derive(Debug)]
struct Primary {
    lease: PrimaryLease,
    next_copy: Time,
    error: Option<String>,
}

#[derive(Debug)]
struct Keeper {
    lease: StandbyLease,
    has_installed: bool,
    error: Option<String>,
}

/// The standbys in the memory of a daemon.
#[derive(Debug, Default)]
pub(super) struct Roles {
    primaries: BTreeMap<MoveId, Primary>,
    keepers: BTreeMap<MoveId, Keeper>,
    ended: BTreeSet<MoveId>,
}

impl Disk {
    pub(crate) fn has_standbys(&self) -> bool {
        !self.duties.is_empty()
    }

    /// Returns the files of a volume in the copy of a standby, unless that has missed its interval.
    pub(crate) fn recent_copy(&self, id: MoveId, name: &str, now: Time) -> Option<Files> {
        let stored = self.duties.get(&id)?;
        let (volumes, _) = stored.copy.as_ref().filter(|(_, time)| now.since(*time) <= stored.duty.times.interval + LEASE)?;
        Some(volumes.get(name)?.files)
    }

    /// Begins the work for the stored duties that this daemon does not know yet.
    pub(super) fn resume_standbys(&mut self, now: Time) {
        let roles = &mut self.memory.standbys;
        for (id, stored) in &self.duties {
            let (step, version) = (stored.duty.standby.step, stored.duty.standby.version);
            if stored.duty.is_primary {
                let lease = PrimaryLease::new(step, version, stored.promised, uptime(now));
                roles.primaries.entry(*id).or_insert(Primary { lease, next_copy: now, error: None });
            } else {
                let lease = StandbyLease::new(step, version, uptime(now));
                roles.keepers.entry(*id).or_insert(Keeper { lease, has_installed: false, error: None });
            }
        }
    }

    /// Returns the end of the lease for a container with these volumes. `None` if it needs none.
    pub(super) fn lease(&self, volumes: &[String]) -> Option<Duration> {
        let applies = |id: &MoveId| self.duties[id].duty.standby.volumes.iter().any(|name| volumes.contains(name));
        self.memory
            .standbys
            .primaries
            .iter()
            .filter(|(id, _)| applies(id))
            .filter_map(|(_, primary)| primary.lease.limit())
            .min()
    }

    /// Sends the leases to the shims. A shim keeps a longer lease of the previous daemon.
    fn renew_leases(&mut self) {
        let leases: Vec<Option<Duration>> = self.containers.values().map(|container| self.lease(&container.volumes)).collect();
        for (container, lease) in self.containers.values_mut().zip(leases) {
            container.lease = lease.map(|until| until.max(container.lease.unwrap_or_default()));
        }
    }

    /// Ends the part of this host in a standby. A complete copy is kept.
    fn end_standby(&mut self, id: MoveId) {
        let roles = &mut self.memory.standbys;
        roles.ended.insert(id);
        roles.primaries.remove(&id);
        roles.keepers.remove(&id);
        for (name, volume) in self.duties.remove(&id).and_then(|stored| stored.copy).into_iter().flat_map(|(copy, _)| copy) {
            if !self.has_installed(id, &name) {
                self.kept.insert((id, name), volume);
            }
        }
    }

    /// Ends all standbys, because the host has left its swarm.
    pub(crate) fn leave(&mut self) {
        self.duties.keys().copied().collect::<Vec<_>>().into_iter().for_each(|id| self.end_standby(id));
    }

    fn follow_duty(&mut self, duty: StandbyDuty, now: Time) {
        let id = duty.standby.id;
        let step = duty.standby.step;
        let version = duty.standby.version;
        // A later version means that this host has lost its state, and with it its promise.
        let new = StoredDuty { duty: duty.clone(), promised: if version > 1 { version } else { 0 }, copy: None };
        let stored = self.duties.entry(id).or_insert(new);
        if version >= stored.duty.standby.version {
            stored.duty = duty;
        }
        self.resume_standbys(now);
        let roles = &mut self.memory.standbys;
        roles.primaries.get_mut(&id).into_iter().for_each(|primary| primary.lease.follow(step, version));
        roles.keepers.get_mut(&id).into_iter().for_each(|keeper| keeper.lease.follow(step, version));
    }

    /// Uses the copy of a standby as the volumes. Returns them.
    fn take_over(&mut self, id: MoveId) -> Result<Volumes, String> {
        self.access()?;
        let stored = &self.duties[&id];
        if let Some((_, user)) = self.users(&stored.duty.standby.volumes).next() {
            return Err(format!("the container {} uses a volume of the same name: stop it", user.name));
        }
        let (copy, _) = stored.copy.clone().ok_or("the copy is not complete")?;
        self.install(id, &copy);
        Ok(copy)
    }

    fn standby_reports(&self, now: Time) -> Vec<StandbyReport> {
        let (roles, clock) = (&self.memory.standbys, uptime(now));
        let primaries = roles.primaries.iter().map(|(id, primary)| StandbyReport {
            id: *id,
            version: primary.lease.version(),
            request: primary.lease.request(true, clock),
            frozen: if primary.lease.has_expired(clock) { self.duties[id].duty.standby.volumes.clone() } else { Vec::new() },
            error: primary.error.clone(),
            ..StandbyReport::default()
        });
        let keepers = roles.keepers.iter().map(|(id, keeper)| {
            let age = self.duties[id].copy.as_ref().map(|(_, time)| now.since(*time));
            let copy = age.map(|age| CopyAge { age, missing: keeper.lease.missing(age, clock), size: Some(1) });
            let request =
                if keeper.has_installed { Some(StepRequest::Switch) } else { keeper.lease.request(copy.is_some(), clock) };
            StandbyReport {
                id: *id,
                version: keeper.lease.step().1,
                request,
                copy,
                unheard: keeper.lease.unheard(clock),
                lacks_space: self.is_full(),
                error: keeper.error.clone(),
                ..StandbyReport::default()
            }
        });
        primaries.chain(keepers).collect()
    }
}

/// Follows the orders of the leader. Returns the state of all standbys in which the host has a part.
pub(super) fn follow(world: &World, host: usize, orders: StandbyOrders) -> Vec<StandbyReport> {
    let replaced: Vec<_> = {
        let disk = &world.disks.lock().hosts[host];
        let duties = orders.replaced.iter().filter_map(|id| disk.duties.get(id)).filter(|stored| stored.duty.is_primary);
        duties.flat_map(|stored| disk.users(&stored.duty.standby.volumes)).map(|(task, _)| task).collect()
    };
    replaced.into_iter().for_each(|task| world.hosts[host].executor.end(task, 137));
    let (all, now) = (&mut *world.disks.lock(), world.now());
    let disk = &mut all.hosts[host];
    disk.resume_standbys(now);
    orders.ended.iter().chain(&orders.replaced).for_each(|id| disk.end_standby(*id));
    for duty in orders.duties {
        if !disk.memory.standbys.ended.contains(&duty.standby.id) {
            disk.follow_duty(duty, now);
        }
    }
    let is_due = |keeper: &Keeper| keeper.lease.step().0 == StandbyStep::Installing && !keeper.has_installed;
    let due: Vec<MoveId> =
        disk.memory.standbys.keepers.iter().filter(|(_, keeper)| is_due(keeper)).map(|(id, _)| *id).collect();
    for id in due {
        let error = disk.take_over(id).map(|files| all.takeovers.insert(id, files)).err();
        if let Some(keeper) = disk.memory.standbys.keepers.get_mut(&id) {
            (keeper.has_installed, keeper.error) = (error.is_none(), error);
        }
    }
    disk.renew_leases();
    disk.standby_reports(now)
}

/// Sends a heartbeat to a standby, and a copy if one is due. Returns `None` if the standby does not answer.
fn contact(world: &World, all: &mut AllDisks, host: usize, id: MoveId) -> Option<()> {
    let (now, duty) = (world.now(), &all.hosts[host].duties.get(&id)?.duty);
    let clock = uptime(now);
    let (interval, is_manual) = (duty.times.interval, duty.standby.is_manual);
    let files = all.hosts[host].read(&duty.standby.volumes);
    let other = world.host_of(duty.standby.node).filter(|other| world.can_talk(host, *other))?;
    let [own, other] = all.hosts.get_disjoint_mut([host, other]).ok()?;
    let files = files.and_then(|files| other.accept().map(|()| files));
    let is_slow = own.is_slow() || other.is_slow();
    let primary = own.memory.standbys.primaries.get_mut(&id)?;
    if own.is_noticed && primary.error.is_some() && primary.lease.is_refused(clock) {
        return None;
    }
    let keeper = other.memory.standbys.keepers.get_mut(&id)?;
    let released = primary.lease.is_released().then(|| keeper.lease.release(clock));
    if released.is_none() {
        primary.lease.answer(keeper.lease.heartbeat(LEASE, clock), clock, clock);
    }
    let last = primary.lease.last_copy(clock);
    let is_due = now >= primary.next_copy || last.is_some() || primary.lease.needs_copy(clock);
    let is_delayed = is_slow && now < primary.next_copy.after(SLOW_COPY);
    if is_due && !is_delayed && keeper.lease.step().0 != StandbyStep::Installing {
        primary.error = files.as_ref().err().cloned();
        other.duties.get_mut(&id)?.copy = Some((files.ok()?, now));
        keeper.lease.copied(last.and_then(|last| last.refused), released);
        primary.lease.copied();
        primary.next_copy = now.after(interval);
    }
    if let Some(version) = primary.lease.next_promise(is_manual, clock) {
        own.duties.get_mut(&id)?.promised = version;
        primary.lease.promise(version);
    }
    // These hosts make periodic copies. `crate::lease` has journals.
    primary.lease.note_journal(skep_task::lease::JournalHealth::Works);
    Some(())
}

/// Does the periodic work of a host's daemon for its standbys.
pub(crate) fn work(world: &World, host: usize) {
    let all = &mut *world.disks.lock();
    all.hosts[host].resume_standbys(world.now());
    for id in all.hosts[host].memory.standbys.primaries.keys().copied().collect::<Vec<_>>() {
        contact(world, all, host, id);
    }
    all.hosts[host].renew_leases();
}

/// Sends all changes to each standby before the daemon ends. Containers stay frozen until the next daemon gets a lease. If a standby does
/// not answer, they keep running instead, and the managers have to mark it as outdated.
pub(crate) async fn hand_over(world: &World, host: usize) {
    let limit = world.now().after(LEASE);
    let ids: Vec<MoveId> = world.disks.lock().hosts[host].memory.standbys.primaries.keys().copied().collect();
    for id in ids {
        if send_last_copy(world, &mut world.disks.lock(), host, id).is_some() {
            continue;
        }
        let give_up = |disk: &mut Disk| {
            let has_containers =
                disk.duties.get(&id).is_some_and(|stored| disk.users(&stored.duty.standby.volumes).count() > 0);
            let primary = disk.memory.standbys.primaries.get_mut(&id).filter(|_| has_containers)?;
            primary.lease.give_up();
            primary.lease.limit()
        };
        while world.hosts[host].executor.with_disk(give_up).is_some() && world.now() < limit {
            tokio::time::sleep(HEARTBEAT).await;
        }
    }
}

/// Gives up a lease, and sends the frozen files. Returns `None` if the standby is outdated or does not answer.
fn send_last_copy(world: &World, all: &mut AllDisks, host: usize, id: MoveId) -> Option<()> {
    let standby = all.hosts[host].duties.get(&id)?.duty.standby.clone();
    if standby.step == StandbyStep::Outdated {
        return None;
    }
    contact(world, all, host, id)?;
    let disk = &mut all.hosts[host];
    disk.memory.standbys.primaries.get_mut(&id)?.lease.release();
    for container in disk.containers.values_mut().filter(|container| container.uses_any(&standby.volumes)) {
        container.lease = Some(Duration::ZERO);
    }
    contact(world, all, host, id)
}
