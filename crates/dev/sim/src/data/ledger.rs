//! The writers and their acknowledged rows. Each running container appends a row to each of its volumes at every tick, unless it is
//! frozen. Before that, its files must be the newest ones, or their use must have a reason that Skep promises or reports.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use skep_options::VOLUME_WAIT;
use skep_plan::constraint::fits_all;
use skep_state::Store;
use skep_types::moving::MoveStep;
use skep_types::object::NodeState;
use skep_types::spec::{Availability, Labels, ServiceSpec, UpdateOrder};
use skep_types::standby::Failover;
use skep_types::{MoveId, OriginId, ServiceId, TaskId, Time};

use super::{DATABASE, REBOOT_WAIT, TICK, VOLUMES};
use crate::check::Invariant;
use crate::disks::{AllDisks, Container, Files};
use crate::world::World;

/// An outage of this length may outlast [`REBOOT_WAIT`].
const LONG: Duration = Duration::from_secs(100);
/// Time after an outage in which the managers may still act on it.
const AFTERMATH: Duration = Duration::from_secs(30);
/// Time in which the old task of a start-first update stops after the new one has begun to run.
const STOP: Duration = Duration::from_secs(15);

pub(super) type Finding = (Invariant, String);

#[derive(Debug)]
struct Row {
    previous: Option<usize>,
    time: Time,
}

/// The newest files of a volume.
#[derive(Debug, Clone, Copy)]
pub(super) struct Newest {
    pub(super) files: Files,
    /// The host that wrote them, and the one before it.
    pub(super) host: usize,
    pub(super) former: Option<usize>,
    /// Creation of the task with which that host began to write them.
    since: Time,
    /// Time of the last change to other files without a lease. Tasks from before may not know about it.
    abandoned_at: Time,
}

/// The numbers of events in a simulation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Acknowledged rows.
    pub rows: u64,
    /// Continuations on another host with all rows, for each volume.
    pub moves: u64,
    /// Continuations with the loss that a failover reports, for each volume.
    pub failovers: u64,
    /// Continuations with a loss that a user has accepted, for each volume.
    pub accepted: u64,
    /// Backups that were compared with the rows.
    pub backups: u64,
    /// Restores that have replaced the files.
    pub restores: u64,
    /// Advice that was followed.
    pub remedies: u64,
}

/// The acknowledged rows, and everything that can excuse their loss.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    rows: Vec<Row>,
    pub(super) newest: BTreeMap<&'static str, Newest>,
    /// Containers that have written, and those among them that write to files that were given up.
    known: BTreeSet<(TaskId, &'static str)>,
    abandoned: BTreeSet<(TaskId, &'static str)>,
    /// The time of the last row of each task.
    pub(super) written: BTreeMap<TaskId, Time>,
    failovers: BTreeMap<MoveId, Failover>,
    /// The tasks that the managers have reported as starting with other files, the time of the last report, and the creation of its task.
    reported: BTreeSet<TaskId>,
    /// Time at which each task was first seen with a node.
    assigned: BTreeMap<TaskId, Time>,
    reported_at: Time,
    decided_at: Time,
    /// Unprotected services and their tasks that have their own files under a name, as with Docker. Their rows are not followed.
    apart_services: BTreeSet<(ServiceId, &'static str)>,
    apart: BTreeSet<(TaskId, &'static str)>,
    /// The tasks of unprotected services with `start-first`. As with Docker, they run until their successor does, also one with other files.
    overlapping: BTreeSet<TaskId>,
    /// The volumes for which a command of the user has accepted a loss.
    pub(super) accepted: BTreeSet<&'static str>,
    /// A restore has not replaced the files yet.
    is_restoring: bool,
    /// The last time at which the volumes were not protected.
    unprotected_at: Time,
    /// The last time at which no host with the newest files of both volumes could run the database.
    displaced_at: Time,
    /// The start and the end of each host's last outages, as far as they followed each other closely.
    outages: BTreeMap<usize, (Time, Time)>,
    /// The time until which a disk is full or slow. That is a fault, but excuses neither an unreported loss nor a wrong status.
    strained_until: Time,
    /// The restores that have switched.
    restores: BTreeSet<MoveId>,
    /// The end of the last outage that was not planned.
    failed_until: Time,
    pub(super) counts: Counts,
}

/// True if the labels of a service promise that its tasks never start with other files.
pub(super) fn protects(labels: &Labels) -> bool {
    labels.get(VOLUME_WAIT).is_none_or(|wait| wait == "forever")
}

impl Ledger {
    /// Notes that a host is lost until a time.
    pub(super) fn note_outage(&mut self, host: usize, (now, until): (Time, Time), is_planned: bool) {
        let previous = self.outages.get(&host).filter(|(_, end)| end.after(AFTERMATH) > now);
        self.outages.insert(host, previous.map_or((now, until), |(start, end)| (*start, until.max(*end))));
        if !is_planned {
            self.failed_until = self.failed_until.max(until);
        }
    }

    /// Notes that a disk is full or slow until a time.
    pub(super) fn note_strain(&mut self, until: Time) {
        self.strained_until = self.strained_until.max(until);
        // A host that shuts down does not wait for a slow copy.
        self.failed_until = self.failed_until.max(until);
    }

    /// Returns the time from which all hosts and disks work.
    pub(super) fn sound_from(&self) -> Time {
        self.calm_from().max(self.strained_until)
    }

    /// True during an outage of a host.
    pub(super) fn is_out(&self, host: usize, now: Time) -> bool {
        self.outages.get(&host).is_some_and(|(_, end)| *end >= now)
    }

    /// Ends the consent to a loss for the volumes that are written again. A database with its own files does not write the others.
    pub(super) fn forget_acceptance(&mut self, now: Time) {
        let last_row = |name: &&str| Some(self.rows[self.newest.get(name)?.files.last?].time);
        self.accepted.retain(|name| last_row(name).is_some_and(|time| now.since(time) > TICK));
    }

    /// Returns the end of the last outage of any host.
    pub(super) fn calm_from(&self) -> Time {
        self.outages.values().map(|(_, end)| *end).max().unwrap_or_default()
    }

    /// Notes what the managers report, and whether they may give up the newest files.
    pub(super) fn observe(&mut self, world: &World, store: &Store) -> Result<(), Finding> {
        let now = world.now();
        self.failovers.extend(store.sets().flat_map(|set| &set.failovers).map(|found| (found.id, found.clone())));
        let mut moves = store.moves().map(|(_, state)| state);
        self.is_restoring = moves.any(|state| state.restore.is_some() && state.step < MoveStep::Switched);
        let latest = store.sets().filter_map(|set| set.volume_move.as_ref());
        self.restores.extend(latest.filter(|state| state.restore.is_some() && state.has_switched).map(|state| state.id));
        self.counts.restores = self.restores.len() as u64;
        let spec = store.service_by_name(DATABASE).map(|service| &service.spec);
        if !spec.is_some_and(|spec| protects(&spec.labels)) {
            self.unprotected_at = now;
        }
        let has_short_wait = spec.and_then(|spec| spec.labels.get(VOLUME_WAIT)).is_some_and(|wait| wait != REBOOT_WAIT);
        for (name, newest) in &self.newest {
            let node = world.hosts[newest.host].node().and_then(|node| store.node(node));
            let is_suitable = node.is_some_and(|node| {
                // The managers may be the ones that are cut off.
                let is_down = node.state != NodeState::Ready && (has_short_wait || now.since(node.state_since) >= LONG);
                !is_down
                    && node.spec.availability == Availability::Active
                    && spec.is_none_or(|spec| fits_all(&spec.task.placement.constraints, node))
            });
            let is_away = self.outages.get(&newest.host).is_some_and(|(start, end)| {
                end.after(AFTERMATH) > now && (has_short_wait || now.min(*end).since(*start) >= LONG)
            });
            let has_files = world.disks.lock().hosts[newest.host].volumes.get(*name).is_some_and(|v| v.files == newest.files);
            // While no service ties the volumes, `volume use` can choose another node for one of them.
            let holders: BTreeSet<_> = VOLUMES.iter().filter_map(|name| Some(store.volume(name)?.holder)).collect();
            let is_split = self.newest.values().any(|other| other.host != newest.host) || (spec.is_none() && holders.len() > 1);
            if !is_suitable || is_away || !has_files || is_split {
                self.displaced_at = now;
            }
        }
        // Of the replicas that share a volume, only the first one reports the loss.
        for task in store.tasks().filter(|task| task.node.is_some()) {
            self.assigned.entry(task.id).or_insert(now);
            if task.volumes.as_ref().is_some_and(|volumes| volumes.loss.is_some()) && self.reported.insert(task.id) {
                (self.reported_at, self.decided_at) = (now, task.meta.created_at);
            }
        }
        for task in store.tasks().filter(|task| task.node.is_some()) {
            let starts_first =
                |spec: &ServiceSpec| spec.update.as_ref().is_some_and(|update| update.order == UpdateOrder::StartFirst);
            if self.unprotected_at == now && store.service(task.service).is_some_and(|service| starts_first(&service.spec)) {
                self.overlapping.insert(task.id);
            }
            for name in VOLUMES {
                let has_claim = task.claims().iter().any(|claim| claim.name == name);
                if !has_claim && store.volume(name).is_some_and(|record| record.apart.contains(&task.service)) {
                    self.apart.insert((task.id, name));
                    if !self.apart_services.contains(&(task.service, name)) {
                        self.judge_unprotected(name, task.meta.created_at, &format!("{} has its own {name}", task.name()))?;
                        self.apart_services.insert((task.service, name));
                    }
                }
            }
        }
        Ok(())
    }

    /// Judges that a task gets other files without a command or a failover. `text` describes that.
    fn judge_unprotected(&self, name: &str, created: Time, text: &str) -> Result<(), Finding> {
        let Some(newest) = self.newest.get(name) else { return Ok(()) };
        // An earlier task may have got the node, and never started.
        let since = if self.reported_at >= newest.since { created.min(self.decided_at) } else { created };
        // A database with its own files does not protect those of the other services.
        let is_shared = self.apart_services.iter().all(|(_, apart)| *apart != name);
        if is_shared && self.unprotected_at.after(TICK) < since {
            return Err((Invariant::NewestFiles, format!("{text}, although the volume is protected")));
        }
        if self.displaced_at.after(TICK) < since {
            return Err((Invariant::PlannedActions, format!("{text}, although host{} was away briefly at most", newest.host)));
        }
        if self.reported_at < newest.since {
            return Err((Invariant::ReportedLoss, format!("{text}, without an event")));
        }
        Ok(())
    }

    /// Returns the rows of some files, the last one first.
    fn rows_of(&self, files: Files) -> impl Iterator<Item = usize> {
        std::iter::successors(files.last, |row| self.rows[*row].previous)
    }

    /// Returns the times of the rows in `newest` that `files` lack, the last one first.
    fn missing(&self, newest: Files, files: Files) -> Vec<Time> {
        let present: BTreeSet<usize> = self.rows_of(files).collect();
        self.rows_of(newest).take_while(|row| !present.contains(row)).map(|row| self.rows[row].time).collect()
    }

    /// Compares the rows that a failover has lost with its record.
    fn judge_failover(&self, failover: &Failover, lost: &[Time]) -> Result<(), Finding> {
        // Several containers can write at the same time.
        let ticks = lost.iter().collect::<BTreeSet<_>>().len();
        let time = TICK * u32::try_from(ticks).unwrap_or(u32::MAX);
        let missing = failover.copy.missing;
        if missing.is_zero() || time > missing + TICK {
            return Err((
                Invariant::ReportedLoss,
                format!("a failover has lost the rows of {time:?}, but reports {missing:?}"),
            ));
        }
        if lost.last().is_some_and(|first| self.failed_until.after(AFTERMATH) < *first) {
            return Err((Invariant::PlannedActions, format!("a failover without any fault has lost the rows of {time:?}")));
        }
        Ok(())
    }

    /// Judges the first write of a container to other files than the newest ones. Returns true if earlier containers may not know that.
    fn judge_start(
        &mut self,
        all: &AllDisks,
        container: &Container,
        name: &'static str,
        files: Files,
    ) -> Result<bool, Finding> {
        let newest = self.newest[name];
        let lost = self.missing(newest.files, files);
        if self.accepted.remove(name) || lost.is_empty() {
            self.counts.accepted += 1;
            return Ok(true);
        }
        let has_files = |failover: &&Failover| {
            all.takeovers.get(&failover.id).and_then(|volumes| volumes.get(name)).is_some_and(|volume| volume.files == files)
        };
        let is_later = |failover: &&Failover| lost.first().is_some_and(|last| *last <= failover.at);
        // If nothing was written in between, later failovers have the same files, and have lost nothing.
        if let Some(failover) = self.failovers.values().filter(is_later).filter(has_files).min_by_key(|failover| failover.at) {
            self.judge_failover(failover, &lost)?;
            self.counts.failovers += 1;
            return Ok(false);
        }
        let kind = if files.last.is_none() { "empty" } else { "older" };
        let text = format!(
            "{} has started with {kind} files in {name}, without {} rows of host{}",
            container.name,
            lost.len(),
            newest.host
        );
        self.judge_unprotected(name, container.created, &text)?;
        self.counts.accepted += 1;
        Ok(true)
    }

    /// Lets a container append a row to its files.
    fn write(
        &mut self,
        all: &mut AllDisks,
        (host, task): (usize, TaskId),
        name: &'static str,
        now: Time,
    ) -> Result<(), Finding> {
        if self.apart.contains(&(task, name)) {
            self.written.insert(task, now);
            return Ok(());
        }
        let container = &all.hosts[host].containers[&task];
        let Some(files) = all.hosts[host].volumes.get(name).map(|volume| volume.files) else {
            return Err((
                Invariant::NewestFiles,
                format!("{name} was removed from host{host} while {} uses it", container.name),
            ));
        };
        let first = Newest { files, host, former: None, since: Time(0), abandoned_at: Time(0) };
        let mut newest = *self.newest.entry(name).or_insert(first);
        let is_first = self.known.insert((task, name));
        if files != newest.files || self.abandoned.contains(&(task, name)) {
            // Without a lease, nothing stops a container on a host that the managers do not reach.
            let is_unreached = self.calm_from().after(AFTERMATH) > now;
            let is_replaced = self.overlapping.contains(&task) && now.since(newest.abandoned_at) <= STOP;
            // A task that has waited for its node is older than its container.
            let was_assigned = self.assigned.get(&task).is_some_and(|time| *time <= newest.abandoned_at);
            let was_running = !is_first || (was_assigned && self.is_out(host, now));
            if (is_unreached || is_replaced) && was_running && container.created < newest.abandoned_at && host != newest.host {
                self.abandoned.insert((task, name));
                return Ok(());
            }
            if !is_first {
                let text = format!(
                    "{} writes to {name} on host{host}, but the newest files are on host{}",
                    container.name, newest.host
                );
                return Err((Invariant::OneWriter, text));
            }
            if self.judge_start(all, container, name, files)? {
                newest.abandoned_at = now;
            }
        } else if host != newest.host {
            self.counts.moves += 1;
            // The consent to a restore is for the start after it.
            let is_accepted = if self.is_restoring { self.accepted.contains(name) } else { self.accepted.remove(name) };
            if is_accepted || self.unprotected_at.after(TICK) >= container.created {
                newest.abandoned_at = now;
            }
        }
        if host != newest.host {
            (newest.former, newest.host, newest.since) = (Some(newest.host), host, container.created);
        }
        self.rows.push(Row { previous: files.last, time: now });
        newest.files = Files { last: Some(self.rows.len() - 1), ..files };
        all.hosts[host].volumes.entry(name.to_owned()).and_modify(|volume| volume.files = newest.files);
        self.newest.insert(name, newest);
        self.written.insert(task, now);
        self.counts.rows += 1;
        Ok(())
    }

    /// Lets all containers write that are not frozen.
    pub(super) fn tick(&mut self, all: &mut AllDisks, now: Time) -> Result<(), Finding> {
        let mut writes = Vec::new();
        for (host, disk) in all.hosts.iter().enumerate().filter(|(_, disk)| disk.accept().is_ok()) {
            for (task, container) in disk.containers.iter().filter(|(_, container)| !container.is_frozen(now)) {
                let names = VOLUMES.into_iter().filter(|name| container.volumes.iter().any(|used| used == name));
                writes.extend(names.map(|name| ((host, *task), name)));
            }
        }
        writes.into_iter().try_for_each(|(container, name)| self.write(all, container, name, now))
    }

    /// Compares the backups since the last call with the rows. Each must have the newest files of its time, and must not displace the last
    /// backup of other files.
    pub(super) fn check_backups(&mut self, all: &AllDisks) -> Result<(), Finding> {
        for backup in all.backups.all.iter().skip(usize::try_from(self.counts.backups).unwrap_or(usize::MAX)) {
            self.counts.backups += 1;
            let name = backup.name.as_str();
            let host = backup.host;
            let files = backup.volume.files;
            let is_left = |birth: u64| all.backups.of(name).any(|other| other.volume.files.birth == birth);
            let mut deleted = all.backups.all.iter().filter(|other| other.name == name && other.is_deleted);
            // Nodes of an earlier release give all volumes the same origin.
            let has_origin = backup.volume.stamp.origin != OriginId::default();
            if has_origin && deleted.any(|other| other.volume.files.last.is_some() && !is_left(other.volume.files.birth)) {
                return Err((Invariant::Backups, format!("a backup of {name} has displaced the last one of other files")));
            }
            let Some(newest) = self.newest.get(name) else { continue };
            let lost = self.missing(newest.files, files).into_iter().filter(|time| *time < backup.time).count();
            let is_copy = |volumes: &crate::disks::Volumes| volumes.get(name).is_some_and(|volume| volume.files == files);
            let is_excused = self.accepted.contains(name)
                || self.apart_services.iter().any(|(_, apart)| *apart == name)
                || all.takeovers.values().any(is_copy)
                || self.displaced_at.after(AFTERMATH).min(self.unprotected_at.after(AFTERMATH)) > backup.time;
            if lost > 0 && !is_excused {
                return Err((Invariant::Backups, format!("the backup of {name} on host{host} lacks {lost} earlier rows")));
            }
        }
        Ok(())
    }
}
