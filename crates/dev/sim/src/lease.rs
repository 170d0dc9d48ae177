//! A primary, its standby and the managers, with the real rules of the lease and of the steps. Disks, containers and the network are
//! models, and the managers are one record that can lose its quorum. This is fast enough for a thousand hours in a test.
//!
//! A volume is the time of its last write. Faults: broken links, lost and late messages, loss of power, daemons that crash or stall while
//! their containers run, daemons that stop on purpose, and clocks that differ by up to 2 %. At times, the standby is manual.
//!
//! In every other simulation, the volume has a [journal], whose server also crashes. A power cut then discards what a host has not synced.
//! No sync call may return alone while the managers count on the standby, and no failover may lose one that has returned.

mod journal;

use std::time::Duration;

use skep_plan::standby::{PrimaryState, StandbyFacts, StandbyVerdict, enter, for_nodes, judge_standby, set_manual};
use skep_task::lease::{FAREWELL, HEARTBEAT, JournalHealth, LEASE, PrimaryLease, StandbyLease};
use skep_types::standby::{CopyAge, LeaseAnswer, Standby, StandbyReport, StandbyStep, StepRequest};
use skep_types::{MoveId, NodeId, Time};

use self::journal::{Frames, Log, Server};
use crate::rng::Rng;

const TICK: Duration = Duration::from_millis(100);
/// Duration of the faults in one simulation, and of the calm time after them.
const FAULTS: Duration = Duration::from_secs(1680);
const CALM: Duration = Duration::from_secs(120);
/// Silence after which the managers declare a node down.
const DOWN: Duration = Duration::from_secs(3);
const COPY_INTERVAL: Duration = Duration::from_secs(10);
const MAX_AGE: Duration = Duration::from_secs(300);
/// The seconds of each period in which the standby should be manual.
const MANUAL: std::ops::Range<u64> = 150..170;
const VOLUME: &str = "data";
/// Index of the managers among the senders of messages.
const MANAGERS: usize = 2;

/// The result of simulations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LeaseOutcome {
    /// Simulated time.
    pub time: Duration,
    /// Number of failovers.
    pub failovers: u64,
    /// Number of failovers without any loss.
    pub lossless: u64,
    /// Number of failovers from a standby that was in sync.
    pub synchronous: u64,
}

#[derive(Debug, Clone)]
enum Message {
    Heartbeat {
        id: MoveId,
        sent: Duration,
    },
    Answer {
        id: MoveId,
        sent: Duration,
        answer: LeaseAnswer,
    },
    /// The request for a last lease and its grant, with the time of the request.
    Farewell(MoveId, Duration),
    Release(MoveId),
    Released(MoveId, Duration),
    /// The files, and the real time at which they were read.
    Copy {
        id: MoveId,
        written: Duration,
        at: Duration,
        is_last_of: Option<u64>,
        released: Option<Duration>,
        /// The journal that continues the files, with the time of those at its start.
        journal: Option<(u64, Duration)>,
    },
    Copied(MoveId),
    Frames(Frames),
    Synced(u64, Option<u64>),
    Order(Standby),
    Report(Option<StandbyReport>),
}

/// The memory of a daemon.
enum Role {
    Primary(PrimaryLease),
    Standby(StandbyLease),
}

struct Host {
    /// Speed of its clock in thousandths.
    rate: u32,
    has_power: bool,
    /// Real time until which its daemon does nothing.
    stalled: Duration,
    /// `None` while the daemon does not run, or has no duty.
    role: Option<Role>,
    has_daemon: bool,
    /// On disk: the last order and the promise.
    stored: Option<(Standby, u64)>,
    /// On disk: the time at which it has granted a last lease.
    farewell: Option<Duration>,
    /// On disk: the copy, and the real time of its files.
    copy: Option<(Duration, Duration)>,
    /// On disk: the volume.
    written: Duration,
    /// The part of the volume that survives a power cut, if it has a journal.
    synced: Duration,
    /// The last write whose sync call has returned.
    committed: Duration,
    server: Server,
    /// The journal that this host has begun last, with the time of the files at its start.
    begun: Option<(u64, Duration)>,
    /// On disk: the journal of the promise.
    promised_journal: Option<u64>,
    /// On disk: the journal that continues the copy.
    log: Option<Log>,
    /// The container, with the end of the lease that its shim knows.
    container: Option<Option<Duration>>,
    /// End of the time for which its shim holds the container frozen.
    hold: Duration,
    /// The standby's answer to a daemon that has given up its lease.
    released: Option<Duration>,
    next_heartbeat: Duration,
    next_copy: Duration,
}

impl Host {
    fn clock(&self, now: Duration) -> Duration {
        now * self.rate / 1000
    }

    fn writes(&self, now: Duration) -> bool {
        self.clock(now) >= self.hold && self.container.is_some_and(|lease| lease.is_none_or(|until| self.clock(now) < until))
    }

    fn start_daemon(&mut self, own: usize, now: Duration) {
        let clock = self.clock(now);
        (self.has_power, self.has_daemon, self.released) = (true, true, None);
        self.role = self.stored.as_ref().map(|(record, promised)| match record.primary == NodeId(own as u128) {
            true => Role::Primary(PrimaryLease::new(record.step, record.version, *promised, clock)),
            false => Role::Standby(StandbyLease::new(record.step, record.version, clock)),
        });
        match (&mut self.role, self.farewell) {
            (Some(Role::Primary(lease)), _) if self.promised_journal.is_some() => lease.inherit_farewell(),
            (Some(Role::Standby(lease)), Some(granted)) => lease.inherit_farewell(granted),
            _ => {}
        }
    }

    fn is_stopping(&self) -> bool {
        matches!(&self.role, Some(Role::Primary(lease)) if lease.is_released())
    }

    fn id(&self) -> Option<MoveId> {
        self.stored.as_ref().map(|(record, _)| record.id)
    }

    fn follow(&mut self, own: usize, record: Standby, now: Duration) {
        match &mut self.stored {
            // An outdated standby changes its mode without a new version.
            Some((known, _)) if (known.id, known.version) > (record.id, record.version) => {}
            Some((known, _)) if known.id == record.id => {
                match &mut self.role {
                    Some(Role::Primary(lease)) => lease.follow(record.step, record.version),
                    Some(Role::Standby(lease)) => lease.follow(record.step, record.version),
                    None => {}
                }
                *known = record;
            }
            _ => {
                if record.primary != NodeId(own as u128) {
                    self.container = None;
                }
                let promised = if record.version > 1 { record.version } else { 0 };
                (self.stored, self.copy) = (Some((record, promised)), None);
                (self.server, self.promised_journal, self.log) = Default::default();
                self.start_daemon(own, now);
            }
        }
    }

    fn report(&self, now: Duration) -> Option<StandbyReport> {
        let (id, clock) = (self.id()?, self.clock(now));
        Some(match self.role.as_ref()? {
            Role::Primary(lease) => {
                let request = lease.request(self.container.is_none_or(|lease| lease.is_some()), clock);
                let synchronous = Vec::from_iter(self.promised_journal.map(|_journal| VOLUME.to_owned()));
                StandbyReport { id, version: lease.version(), request, synchronous, ..StandbyReport::default() }
            }
            Role::Standby(lease) => {
                // In real time, for the comparison with the loss.
                let missing = |at| lease.missing(clock - self.clock(at), clock) * 1000 / self.rate;
                let copy = self.copy.map(|(_, at)| CopyAge { age: now - at, missing: missing(at), size: None });
                let (step, version) = lease.step();
                let is_installed = step == StandbyStep::Installing;
                let request = if is_installed { Some(StepRequest::Switch) } else { lease.request(copy.is_some(), clock) };
                StandbyReport { id, version, request, copy, ..StandbyReport::default() }
            }
        })
    }
}

struct Model {
    rng: Rng,
    now: Duration,
    hosts: [Host; 2],
    /// The link without the party of this index works.
    links: [bool; 3],
    has_quorum: bool,
    record: Standby,
    heard: [Duration; 2],
    reports: [Option<StandbyReport>; 2],
    /// Messages with their arrival, sender and receiver.
    messages: Vec<(Duration, usize, usize, Message)>,
    outcome: LeaseOutcome,
    /// The number of the last journal. `None` if the volume has periodic copies.
    journals: Option<u64>,
}

/// Returns a new standby. Later ones have higher ids.
fn record(number: u128, primary: usize) -> Standby {
    let (primary, node) = (NodeId(primary as u128), NodeId(1 - primary as u128));
    Standby::new(MoveId(number), vec![VOLUME.to_owned()], primary, node, Time(0))
}

impl Model {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let zero = Duration::ZERO;
        let hosts = [(); 2].map(|()| Host {
            rate: 990 + rng.range(0..21) as u32,
            has_power: true,
            stalled: zero,
            role: None,
            has_daemon: true,
            stored: None,
            farewell: None,
            copy: None,
            written: zero,
            synced: zero,
            committed: zero,
            server: Server::default(),
            begun: None,
            promised_journal: None,
            log: None,
            container: None,
            hold: zero,
            released: None,
            next_heartbeat: zero,
            next_copy: zero,
        });
        let links = [true; 3];
        let reports = [None, None];
        let outcome = LeaseOutcome::default();
        Self {
            rng,
            now: zero,
            hosts,
            links,
            has_quorum: true,
            record: record(1, 0),
            heard: [zero; 2],
            reports,
            messages: Vec::new(),
            outcome,
            journals: (seed % 2 == 1).then_some(0),
        }
    }

    fn primary(&self) -> usize {
        self.record.primary.0 as usize
    }

    fn send(&mut self, from: usize, to: usize, message: Message) {
        let is_calm = self.now > FAULTS;
        if self.links[3 - from - to] && (is_calm || !self.rng.chance(20)) {
            let is_late = !is_calm && self.rng.chance(20);
            let delay = self.rng.range(0..if is_late { 4000 } else { 100 });
            self.messages.push((self.now + Duration::from_millis(delay), from, to, message));
        }
    }

    fn fault(&mut self) {
        let (index, now) = (self.rng.below(2), self.now);
        let host = &mut self.hosts[index];
        match self.rng.below(14) {
            0..=3 => self.links[self.rng.below(3)] ^= true,
            4 => self.has_quorum ^= true,
            5 => {
                (host.has_power, host.has_daemon, host.role, host.container) = (false, false, None, None);
                host.server = Server::default();
                host.log.iter_mut().for_each(Log::lose_power);
                host.written = self.journals.map_or(host.written, |_last| host.synced);
            }
            10 => host.server.end(),
            11 if matches!(host.role, Some(Role::Primary(_))) && host.promised_journal.is_some() => {
                let request = host.id().map(|id| Message::Farewell(id, host.clock(now)));
                request.into_iter().for_each(|request| self.send(index, 1 - index, request));
            }
            6 => (host.has_daemon, host.role) = (false, None),
            7 if host.has_power => host.start_daemon(index, now),
            8 => host.stalled = now + Duration::from_millis(self.rng.range(0..12_000)),
            9 => {
                if let Some(Role::Primary(lease)) = &mut host.role {
                    lease.release();
                }
            }
            _ => self.heal(),
        }
    }

    fn heal(&mut self) {
        (self.links, self.has_quorum) = ([true; 3], true);
        for (index, host) in self.hosts.iter_mut().enumerate().filter(|(_, host)| !host.has_daemon || host.is_stopping()) {
            host.start_daemon(index, self.now);
        }
    }

    /// Does the work of a primary's daemon.
    fn work(&mut self, own: usize) {
        let (now, host) = (self.now, &mut self.hosts[own]);
        let (clock, is_stalled) = (host.clock(now), host.stalled > now);
        let (Some(Role::Primary(lease)), Some((record, promised)), false) = (&mut host.role, &mut host.stored, is_stalled)
        else {
            return;
        };
        let health =
            |server: &Server, journal| self.journals.map_or(JournalHealth::Works, |_last| server.health(journal, clock));
        let journal = if lease.limit().is_some() { host.promised_journal } else { host.server.journal() };
        lease.note_journal(health(&host.server, journal));
        if let Some(version) = lease.next_promise(record.is_manual, clock) {
            (*promised, host.promised_journal) = (version, journal);
            lease.promise(version);
        }
        let returned = host.server.set_rule(lease.limit().is_some() && host.promised_journal.is_some());
        host.committed = returned.unwrap_or(host.committed);
        // The agent starts the task of its last order, also without managers.
        match (&mut host.container, lease.limit()) {
            (Some(known), limit) => *known = limit.map(|until| until.max(known.unwrap_or_default())),
            (container, limit) if limit.is_none_or(|until| until > clock) => *container = Some(limit),
            _ => {}
        }
        let last = lease.last_copy(clock);
        match last {
            Some(last) => host.hold = last.until,
            None if lease.may_resume(clock) => host.hold = Duration::ZERO,
            None => {}
        }
        if clock < host.next_heartbeat {
            return;
        }
        host.next_heartbeat = clock + HEARTBEAT;
        let id = record.id;
        let written = host.written;
        let is_last_of = last.and_then(|last| last.refused);
        let released = host.released.filter(|_| last.is_some());
        if let Some(last) = self.journals.as_mut().filter(|_last| host.server.journal().is_none() && lease.limit().is_none()) {
            *last += 1;
            (host.begun, host.next_copy) = (Some((*last, written)), clock);
            host.server.begin(*last, written, clock);
        }
        let journal = host.begun.filter(|(id, _)| Some(*id) == host.server.journal());
        if lease.is_released() {
            let Some(_) = host.released else { return self.send(own, 1 - own, Message::Release(id)) };
            // The daemon ends without an answer, so the copy can arrive after the next one has started.
            (host.has_daemon, host.role) = (false, None);
            return self.send(own, 1 - own, Message::Copy { id, written, at: now, is_last_of, released, journal });
        }
        if clock >= host.next_copy || is_last_of.is_some() || lease.needs_copy(clock) {
            host.next_copy = clock + COPY_INTERVAL;
            self.send(own, 1 - own, Message::Copy { id, written, at: now, is_last_of, released, journal });
        }
        self.send(own, 1 - own, Message::Heartbeat { id, sent: clock });
    }

    fn deliver(&mut self, from: usize, to: usize, message: Message) {
        let now = self.now;
        if to == MANAGERS {
            if let (Message::Report(report), true) = (message, self.has_quorum) {
                (self.heard[from], self.reports[from]) = (now, report);
            }
            return;
        }
        let host = &mut self.hosts[to];
        let (clock, own) = (host.clock(now), host.id());
        let answer = match (message, &mut host.role) {
            (Message::Order(record), _) if host.has_daemon => {
                host.follow(to, record, now);
                Message::Report(host.report(now))
            }
            (Message::Heartbeat { id, sent }, Some(Role::Standby(lease))) if own == Some(id) => {
                Message::Answer { id, sent, answer: lease.heartbeat(LEASE, clock) }
            }
            (Message::Farewell(id, sent), Some(Role::Standby(lease))) if own == Some(id) => {
                host.farewell = Some(clock);
                let LeaseAnswer::Granted = lease.heartbeat(FAREWELL, clock) else { return };
                Message::Farewell(id, sent)
            }
            (Message::Farewell(id, sent), Some(Role::Primary(lease))) if own == Some(id) => {
                lease.farewell(sent);
                if let (Some(Some(known)), Some(until)) = (&mut host.container, lease.limit()) {
                    *known = until.max(*known);
                }
                (host.has_daemon, host.role) = (false, None);
                return;
            }
            (Message::Release(id), Some(Role::Standby(lease))) if own == Some(id) => {
                Message::Released(id, lease.release(clock))
            }
            (Message::Released(id, grant), Some(Role::Primary(lease))) if own == Some(id) && lease.is_released() => {
                host.released = Some(grant);
                return;
            }
            (Message::Copy { id, written, at, is_last_of, released, journal }, Some(Role::Standby(lease)))
                if own == Some(id)
                    && lease.step().0 != StandbyStep::Installing
                    && host.copy.is_none_or(|(_, known)| known < at) =>
            {
                host.copy = Some((written, at));
                if host.log.map(|log| log.id) < journal.map(|(id, _)| id) {
                    host.log = journal.map(|(id, start)| Log::new(id, start));
                }
                lease.copied(is_last_of, released);
                Message::Copied(id)
            }
            (Message::Answer { id, sent, answer }, Some(Role::Primary(lease))) if own == Some(id) => {
                return lease.answer(answer, sent, clock);
            }
            (Message::Copied(id), Some(Role::Primary(lease))) if own == Some(id) => return lease.copied(),
            (Message::Frames(frames), Some(Role::Standby(lease))) if lease.step().0 != StandbyStep::Installing => {
                let Some((journal, synced)) = Log::receive(host.log.as_mut(), frames) else { return };
                Message::Synced(journal, synced)
            }
            (Message::Synced(journal, synced), _) => {
                host.committed = host.server.acknowledge(journal, synced, clock).unwrap_or(host.committed);
                return;
            }
            _ => return,
        };
        self.send(to, from, answer);
    }

    /// Does the work of the leader.
    fn decide(&mut self) -> Result<(), String> {
        let (primary, standby) = (self.primary(), 1 - self.primary());
        let is_ready = |index: usize| self.now - self.heard[index] <= DOWN;
        let report =
            |index: usize| self.reports[index].as_ref().filter(|report| report.id == self.record.id && is_ready(index));
        let is_manual = self.now < FAULTS && self.now.as_secs() % MANUAL.end >= MANUAL.start;
        let facts = StandbyFacts {
            is_manual,
            is_down: !is_ready(standby),
            elapsed: COPY_INTERVAL,
            primary: if is_ready(primary) { PrimaryState::Ready } else { PrimaryState::Lost },
            has_tasks: false,
            can_run: is_ready(standby),
            of_primary: report(primary),
            of_standby: report(standby),
            max_age: MAX_AGE,
            needs_consent: false,
        };
        match judge_standby(&self.record, &facts) {
            StandbyVerdict::Stay | StandbyVerdict::AwaitsBoot | StandbyVerdict::TooOld | StandbyVerdict::NeedsConsent => {}
            StandbyVerdict::Promised(synchronous) => {
                enter(&mut self.record, StandbyStep::Current, Time(0));
                self.record.synchronous = synchronous;
            }
            StandbyVerdict::Enter(step) => enter(&mut self.record, step, Time(0)),
            StandbyVerdict::End => self.record = record(self.record.id.0 + 1, primary),
            StandbyVerdict::Switch(shown) => {
                let (written, at) = self.hosts[standby].copy.ok_or("a standby without a copy has taken over")?;
                let written = self.hosts[standby].log.map_or(written, |log| written.max(log.cached.1));
                if self.journals.is_some() && (!self.record.is_in_sync() || written < self.hosts[primary].committed) {
                    return Err(format!(
                        "the failover has lost the commit at {:?}: {:?}",
                        self.hosts[primary].committed, self.record
                    ));
                }
                self.outcome.synchronous += u64::from(self.journals.is_some());
                let lost = self.hosts[primary].written.saturating_sub(written.max(at));
                if lost > shown.missing + Duration::from_micros(1) {
                    return Err(format!("the failover has lost {lost:?}, but it shows {shown:?}"));
                }
                self.outcome.failovers += 1;
                self.outcome.lossless += u64::from(shown.missing.is_zero());
                // In the worst case, the task starts at once.
                let host = &mut self.hosts[standby];
                (host.written, host.container) = (written, host.has_power.then_some(None));
                (host.synced, host.committed, host.server) = (written, written, Server::default());
                self.record = record(self.record.id.0 + 1, standby);
            }
        }
        set_manual(&mut self.record, is_manual);
        (0..2).for_each(|index| self.send(MANAGERS, index, Message::Order(for_nodes(&self.record))));
        Ok(())
    }

    /// Does the work of a container and of its file server.
    fn write(&mut self, own: usize) -> Result<(), String> {
        let (now, host) = (self.now, &mut self.hosts[own]);
        let (clock, is_synced) = (host.clock(now), now.subsec_millis() == 0);
        if host.writes(now) {
            (host.written, host.synced) = (now, if is_synced { now } else { host.synced });
            if host.server.write(now, is_synced, clock) {
                host.committed = now;
                if self.record.is_in_sync() {
                    return Err(format!("a sync call has returned alone: {:?}", self.record));
                }
            }
        }
        if let Some(frames) = now.subsec_millis().is_multiple_of(300).then(|| host.server.frames(clock)).flatten() {
            self.send(own, 1 - own, Message::Frames(frames));
        }
        Ok(())
    }

    fn tick(&mut self) -> Result<(), String> {
        self.now += TICK;
        let now = self.now;
        (0..2).for_each(|index| self.work(index));
        while let Some(index) = {
            let is_due = |at: Duration, to: usize| at <= now && self.hosts.get(to).is_none_or(|host| host.stalled <= now);
            self.messages.iter().position(|(at, _, to, _)| is_due(*at, *to))
        } {
            let (_, from, to, message) = self.messages.swap_remove(index);
            self.deliver(from, to, message);
        }
        if self.has_quorum && now.subsec_millis().is_multiple_of(500) {
            self.decide()?;
        }
        (0..2).try_for_each(|index| self.write(index))?;
        match self.hosts.iter().all(|host| host.writes(now)) {
            true => Err(format!("two writers: {:?}", self.record)),
            false => Ok(()),
        }
    }

    fn run(&mut self) -> Result<(), String> {
        let mut next_fault = Duration::from_secs(20);
        while self.now < FAULTS {
            if self.now >= next_fault {
                next_fault = self.now + Duration::from_millis(100 + self.rng.range(0..5000) * self.rng.range(0..5000) / 1000);
                self.fault();
            }
            self.tick()?;
        }
        while self.now < FAULTS + CALM {
            // A daemon may still end when the grant of its last lease arrives.
            self.heal();
            self.tick()?;
        }
        match self.hosts[self.primary()].writes(self.now) && self.record.step == StandbyStep::Current {
            true => Ok(()),
            false => Err(format!("without faults, the task does not run with a current standby: {:?}", self.record)),
        }
    }
}

/// Simulates half an hour for each seed.
///
/// # Errors
/// The first seed with two writers, with a lost commit, with a larger loss than users see, or without recovery.
pub fn standby_under_faults(seeds: std::ops::Range<u64>) -> Result<LeaseOutcome, String> {
    let mut outcome = LeaseOutcome::default();
    for seed in seeds {
        let mut model = Model { outcome, ..Model::new(seed) };
        model.run().map_err(|e| format!("seed {seed}, at {:?}: {e}", model.now))?;
        outcome = LeaseOutcome { time: outcome.time + model.now, ..model.outcome };
    }
    Ok(outcome)
}
