//! The lease that keeps a primary and its standby from running the same task together.
//!
//! The standby grants the lease, so a database keeps running when the managers lose their quorum.
//!
//! ```text
//!  primary                          standby                     managers
//!     ├── heartbeat ──────────────────►│
//!     │◄── granted: run for 4 s ───────┤
//!     ✕                                │◄── take over ─────────────┤ the primary is down
//!  frozen after 4 s                    ├── when the last has ended ►│ only if the version is still the same
//! ```
//!
//! A primary without an answer requests that the managers mark the standby as outdated, and then runs without a lease. Each request
//! names a version of the standby's record, so only one of two contradicting requests succeeds.
//!
//! A daemon that stops gets a [last lease](FAREWELL) if its volumes have a journal. Otherwise it gives up its lease, and sends a copy of the
//! frozen files. That copy contains every write until the next grant.
//!
//! The same steps guard a journal: sync calls wait for the standby exactly while the containers need a lease. So none returns alone before
//! the managers have stored that the standby is outdated.
//!
//! Times are readings of a clock of the own host that never jumps. The clocks of the two hosts may differ in speed by up to 5 %.

use std::time::Duration;

use skep_types::standby::{LeaseAnswer, StandbyStep, StepRequest};

/// Interval between heartbeats.
pub const HEARTBEAT: Duration = Duration::from_millis(500);
/// Time for which a primary may run after it has sent a heartbeat that was granted.
pub const LEASE: Duration = Duration::from_secs(4);
/// The same for a primary of version 0.3.0.
pub const FORMER_LEASE: Duration = Duration::from_secs(5);
/// The lease of a daemon that stops. Its containers get their stop signal after half of it, unless the next daemon has started.
pub const FAREWELL: Duration = Duration::from_secs(20);
/// Time for a shim to freeze its container.
const FREEZING: Duration = Duration::from_millis(500);
/// Time without a grant after which a primary gives up its standby. The managers then have two seconds to confirm that.
const SILENCE: Duration = Duration::from_secs(2);
/// Max time for which a standby waits for the last changes of a primary that still sends heartbeats. The task does not run meanwhile.
const LAST_COPY: Duration = Duration::from_secs(30);

/// Returns the time after which a lease has ended on any clock, and its containers are frozen.
fn wait_for(lease: Duration) -> Duration {
    lease + lease / 20 + FREEZING
}

/// The state of a primary's journal. A standby that needs none counts as working.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JournalHealth {
    /// The standby has acknowledged every change from before sync calls began to wait.
    Works,
    /// The standby receives the journal, and may lack such changes.
    Unconfirmed,
    /// The journal has ended or stalls, or it lacks a volume.
    Fails,
}

/// The primary's side.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrimaryLease {
    step: StandbyStep,
    version: u64,
    /// The last version for which this node may have requested [`StepRequest::MarkCurrent`].
    promised: u64,
    /// End of the lease.
    until: Duration,
    /// Time of the last grant.
    granted: Option<Duration>,
    started: Duration,
    /// End of the lease that the previous daemon may have given to containers.
    inherited: Duration,
    /// No container may start until the next grant.
    is_closed: bool,
    journal: JournalHealth,
    /// The version in the last answer, if that was a refusal.
    refused: Option<u64>,
    /// Time of the last heartbeat that was answered.
    asked: Duration,
    /// The standby has confirmed a copy since it became outdated.
    has_copied: bool,
    /// Time of the last answer of any kind.
    heard: Option<Duration>,
    /// This daemon stops, and uses no more grants.
    is_released: bool,
    /// This daemon stops, and the standby lacks changes.
    has_given_up: bool,
}

/// The circumstances of a copy that contains every write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastCopy {
    /// The version in which the standby refuses the lease.
    pub refused: Option<u64>,
    /// The primary has given up its lease.
    pub is_released: bool,
    /// End of the last lease that a container can have. The containers must be held frozen until then.
    pub until: Duration,
}

impl PrimaryLease {
    /// Creates the state from the values on disk, without a lease.
    #[must_use]
    pub fn new(step: StandbyStep, version: u64, promised: u64, now: Duration) -> Self {
        Self {
            step,
            version,
            promised,
            until: Duration::ZERO,
            granted: None,
            started: now,
            inherited: now + FORMER_LEASE,
            is_closed: false,
            journal: JournalHealth::Unconfirmed,
            refused: None,
            asked: now,
            has_copied: false,
            heard: None,
            is_released: false,
            has_given_up: false,
        }
    }

    /// Notes that the previous daemon may have got a [`FAREWELL`].
    pub fn inherit_farewell(&mut self) {
        self.inherited = self.started + FAREWELL;
    }

    /// Notes that the standby has granted a [`FAREWELL`] that was requested at `sent`.
    pub fn farewell(&mut self, sent: Duration) {
        self.until = self.until.max(sent + FAREWELL);
    }

    /// Takes over the state of the managers, unless it is older than the known one.
    pub fn follow(&mut self, step: StandbyStep, version: u64) {
        if version > self.version {
            (self.step, self.version, self.has_copied) = (step, version, false);
        }
    }

    /// Returns the newest known version.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the time at which containers must be frozen. `None` if they need no lease.
    #[must_use]
    pub fn limit(&self) -> Option<Duration> {
        let is_free = self.step == StandbyStep::Outdated && self.version > self.promised;
        (!is_free).then_some(if self.is_released || self.is_closed { Duration::ZERO } else { self.until })
    }

    /// True if containers need a lease, and this daemon has none for them.
    #[must_use]
    pub fn has_expired(&self, now: Duration) -> bool {
        self.limit().is_some_and(|until| until <= now)
    }

    /// Notes the answer to a heartbeat that was sent at `sent`. An answer can be late, so the lease counts from that time.
    pub fn answer(&mut self, answer: LeaseAnswer, sent: Duration, now: Duration) {
        if sent < self.asked {
            return;
        }
        (self.asked, self.heard) = (sent, Some(now));
        match answer {
            LeaseAnswer::Granted if self.is_released => {}
            LeaseAnswer::Granted => {
                (self.until, self.granted) = (self.until.max(sent + LEASE), Some(now));
                (self.refused, self.is_closed) = (None, false);
            }
            LeaseAnswer::Refused(version) => self.refused = Some(version),
        }
    }

    /// Notes the state of the journal. It must have been read after the last [`promise`](Self::promise).
    pub fn note_journal(&mut self, health: JournalHealth) {
        self.journal = health;
    }

    /// True if the last answer was a refusal.
    #[must_use]
    pub fn was_refused(&self) -> bool {
        self.refused.is_some()
    }

    /// Lets no further container start, if the standby refuses the lease.
    pub fn close(&mut self) {
        self.is_closed = self.was_refused() && self.limit().is_some();
    }

    /// Ends the lease early, because no container has used the volumes since [`close`](Self::close).
    pub fn vacate(&mut self) {
        if self.is_closed {
            (self.until, self.inherited) = (Duration::ZERO, Duration::ZERO);
        }
    }

    /// Gives up the lease for as long as this daemon runs.
    pub fn release(&mut self) {
        self.is_released = true;
    }

    /// True after [`release`](Self::release).
    #[must_use]
    pub fn is_released(&self) -> bool {
        self.is_released
    }

    /// Gives up the standby, because this daemon stops without a last copy. A takeover would lose changes.
    pub fn give_up(&mut self) {
        self.has_given_up = true;
    }

    /// True if the hold with which the previous daemon has given up its lease may end. Before a grant, the standby would not know that the
    /// containers continue.
    #[must_use]
    pub fn may_resume(&self, now: Duration) -> bool {
        self.granted.is_some() || self.limit().is_none() || now >= self.started + FORMER_LEASE
    }

    /// Notes that the standby has confirmed a copy.
    pub fn copied(&mut self) {
        self.has_copied = true;
    }

    /// True if the standby has granted a lease recently.
    #[must_use]
    pub fn is_answered(&self, now: Duration) -> bool {
        self.granted.is_some_and(|granted| now.saturating_sub(granted) < SILENCE)
    }

    /// True if the standby answers, and only lacks a copy to become current.
    #[must_use]
    pub fn needs_copy(&self, now: Duration) -> bool {
        self.limit().is_none() && !self.has_copied && self.is_answered(now)
    }

    /// Returns the version for [`promise`](Self::promise) if the standby can become current. A manual one needs no promise.
    #[must_use]
    pub fn next_promise(&self, is_manual: bool, now: Duration) -> Option<u64> {
        let stays_free = is_manual || self.is_released || self.has_given_up || self.journal == JournalHealth::Fails;
        (self.limit().is_none() && self.has_copied && self.is_answered(now) && !stays_free).then_some(self.version)
    }

    /// Returns to the lease. The version must be on disk, because the managers may act on the request after this node has restarted.
    pub fn promise(&mut self, version: u64) {
        (self.promised, self.journal) = (self.promised.max(version), JournalHealth::Unconfirmed);
    }

    /// Returns a value if the containers get no further lease. A copy that begins now contains all changes.
    #[must_use]
    pub fn last_copy(&self, now: Duration) -> Option<LastCopy> {
        self.limit()?;
        let until = self.until.max(self.inherited);
        let is_last = self.is_released || (self.refused.is_some() && until <= now);
        is_last.then_some(LastCopy { refused: self.refused, is_released: self.is_released, until })
    }

    /// True if the lease has ended, and the standby refuses another one.
    #[must_use]
    pub fn is_refused(&self, now: Duration) -> bool {
        self.last_copy(now).is_some_and(|last| last.refused.is_some())
    }

    /// True if the containers have had no lease since [`last_copy`](Self::last_copy) returned `last`.
    #[must_use]
    pub fn has_stayed_frozen(&self, last: LastCopy) -> bool {
        self.limit().is_some() && self.until <= last.until
    }

    /// Returns the request for the managers. `is_enforced` means that each container has received the limit.
    #[must_use]
    pub fn request(&self, is_enforced: bool, now: Duration) -> Option<StepRequest> {
        self.limit()?;
        // In a planned handover, this node reaches both the managers and the standby that refuses its lease.
        let is_handing_over =
            self.refused >= Some(self.version) && self.heard.is_some_and(|heard| now.saturating_sub(heard) < LEASE);
        let is_silent = now.saturating_sub(self.granted.unwrap_or(self.started)) >= SILENCE;
        let has_failed = self.has_given_up || self.journal == JournalHealth::Fails;
        if has_failed || (is_silent && !is_handing_over && !self.is_released) {
            return Some(StepRequest::MarkOutdated);
        }
        let is_prepared = is_enforced && self.journal == JournalHealth::Works;
        (self.step == StandbyStep::Outdated && is_prepared && self.is_answered(now)).then_some(StepRequest::MarkCurrent)
    }
}

/// The standby's side.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StandbyLease {
    step: StandbyStep,
    version: u64,
    /// Time of the last grant. After a restart, the previous daemon may have granted one just before.
    granted: Duration,
    /// Time at which all granted leases have ended.
    expires: Duration,
    /// The last grant is one of this daemon.
    has_granted: bool,
    /// Time of the last heartbeat.
    heard: Option<Duration>,
    /// The primary has sent a copy after the end of its lease, and has got no other one.
    has_last_copy: bool,
    /// The primary is known to run only with a lease.
    is_bound: bool,
}

impl StandbyLease {
    /// Creates the state from the values on disk.
    #[must_use]
    pub fn new(step: StandbyStep, version: u64, now: Duration) -> Self {
        Self {
            step,
            version,
            granted: now,
            expires: now + wait_for(FORMER_LEASE),
            has_granted: false,
            heard: None,
            has_last_copy: false,
            is_bound: step == StandbyStep::Current,
        }
    }

    /// Takes over the state of the managers, unless it is older than the known one. It must be on disk, so that a restarted daemon
    /// refuses leases, too.
    pub fn follow(&mut self, step: StandbyStep, version: u64) {
        if version > self.version {
            // A version that this node has missed may have been `Outdated`.
            let stays_bound = version == self.version + 1 && step != StandbyStep::Outdated;
            self.has_last_copy &= stays_bound;
            self.is_bound = step == StandbyStep::Current || (self.is_bound && stays_bound);
            (self.step, self.version) = (step, version);
        }
    }

    /// Returns the newest known step with its version.
    #[must_use]
    pub fn step(&self) -> (StandbyStep, u64) {
        (self.step, self.version)
    }

    /// Returns the time since the start of this daemon, unless it has heard from the primary.
    #[must_use]
    pub fn unheard(&self, now: Duration) -> Option<Duration> {
        self.heard.is_none().then(|| now.saturating_sub(self.granted))
    }

    /// Returns the time since the last heartbeat that this daemon has granted.
    #[must_use]
    pub fn since_heartbeat(&self, now: Duration) -> Option<Duration> {
        self.has_granted.then(|| now.saturating_sub(self.granted))
    }

    /// True if the primary has just renewed its lease.
    #[must_use]
    pub fn is_in_use(&self, now: Duration) -> bool {
        self.since_heartbeat(now).is_some_and(|time| time < 2 * HEARTBEAT)
    }

    /// Notes that the previous daemon may have granted a [`FAREWELL`] at this time.
    pub fn inherit_farewell(&mut self, granted: Duration) {
        // A later time is from before a reboot.
        self.expires = self.expires.max(granted.min(self.granted) + wait_for(FAREWELL));
    }

    /// Answers a heartbeat for a lease of this length. The time of a [`FAREWELL`] must be on disk before the answer is sent.
    pub fn heartbeat(&mut self, lease: Duration, now: Duration) -> LeaseAnswer {
        self.heard = Some(now);
        if matches!(self.step, StandbyStep::TakingOver | StandbyStep::Installing) {
            return LeaseAnswer::Refused(self.version);
        }
        // Each grant has another time, because that identifies it.
        (self.granted, self.has_last_copy) = (now.max(self.granted + Duration::from_nanos(1)), false);
        (self.has_granted, self.expires) = (true, self.expires.max(now + wait_for(lease)));
        LeaseAnswer::Granted
    }

    /// Answers a primary that has given up its lease. Returns the time of the last grant.
    pub fn release(&mut self, now: Duration) -> Duration {
        self.heard = Some(now);
        self.granted
    }

    /// Notes a complete copy. `refused` is from [`PrimaryLease::last_copy`], and `released` from [`release`](Self::release): the copy may
    /// arrive after the next daemon has got a lease.
    pub fn copied(&mut self, refused: Option<u64>, released: Option<Duration>) {
        self.has_last_copy |= self.step == StandbyStep::TakingOver && refused == Some(self.version);
        self.has_last_copy |= self.step != StandbyStep::Outdated && released == Some(self.granted);
    }

    /// Returns the max time for which the primary has run since it made a copy of this age. Zero only if the copy contains every write.
    #[must_use]
    pub fn missing(&self, age: Duration, now: Duration) -> Duration {
        if self.has_last_copy {
            return Duration::ZERO;
        }
        // A primary that is silent may still have used all of its lease.
        let frozen = if self.is_bound { now.saturating_sub(self.expires) } else { Duration::ZERO };
        age.saturating_sub(frozen).max(HEARTBEAT)
    }

    /// Returns the request for the managers. `has_copy` means that there is a complete copy.
    #[must_use]
    pub fn request(&self, has_copy: bool, now: Duration) -> Option<StepRequest> {
        match self.step {
            StandbyStep::Current | StandbyStep::TakingOver if !has_copy => Some(StepRequest::MarkOutdated),
            // The primary sends its last copy only when no container can continue without another grant.
            StandbyStep::TakingOver if self.has_last_copy => Some(StepRequest::TakeOver),
            StandbyStep::TakingOver => {
                let is_silent = self.heard.is_none_or(|heard| now.saturating_sub(heard) >= SILENCE);
                let wait = if is_silent { Duration::ZERO } else { LAST_COPY };
                (now >= self.expires + wait).then_some(StepRequest::TakeOver)
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(100 + seconds)
    }

    #[test]
    fn primary_returns_to_the_lease_before_its_standby_becomes_current() {
        let mut primary = PrimaryLease::new(StandbyStep::Outdated, 1, 0, at(0));
        primary.answer(LeaseAnswer::Granted, at(1), at(2));
        assert_eq!((primary.limit(), primary.needs_copy(at(2)), primary.next_promise(false, at(2))), (None, true, None));
        primary.copied();
        assert_eq!(primary.next_promise(true, at(2)), None);
        assert_eq!((primary.next_promise(false, at(2)), primary.request(true, at(2))), (Some(1), None));
        primary.promise(1);
        assert_eq!(primary.limit(), Some(at(5)), "the lease counts from the heartbeat");
        assert_eq!(primary.request(true, at(2)), None, "the journal may lack changes from before the promise");
        primary.note_journal(JournalHealth::Fails);
        assert_eq!(primary.request(true, at(2)), Some(StepRequest::MarkOutdated));
        primary.note_journal(JournalHealth::Works);
        assert_eq!((primary.request(false, at(2)), primary.request(true, at(2))), (None, Some(StepRequest::MarkCurrent)));
        assert_eq!(primary.request(true, at(4)), Some(StepRequest::MarkOutdated));
        // The managers may still act on the first request.
        primary.follow(StandbyStep::Outdated, 1);
        assert!(primary.limit().is_some());
        primary.follow(StandbyStep::Outdated, 2);
        assert_eq!((primary.limit(), primary.next_promise(false, at(2))), (None, None));
    }

    #[test]
    fn primary_that_is_refused_sends_a_last_copy_and_keeps_its_standby() {
        let mut primary = PrimaryLease::new(StandbyStep::Current, 2, 1, at(0));
        primary.answer(LeaseAnswer::Granted, at(1), at(1));
        primary.follow(StandbyStep::TakingOver, 3);
        primary.answer(LeaseAnswer::Refused(3), at(4), at(4));
        assert_eq!((primary.request(true, at(4)), primary.last_copy(at(4))), (None, None));
        let last = primary.last_copy(at(5)).expect("the lease has ended");
        assert_eq!((last.refused, primary.has_stayed_frozen(last)), (Some(3), true));
        assert_eq!(primary.request(true, at(10)), Some(StepRequest::MarkOutdated), "the standby is silent");
        primary.answer(LeaseAnswer::Granted, at(11), at(11));
        assert!(!primary.has_stayed_frozen(last));
    }

    #[test]
    fn copy_of_a_stopped_daemon_is_complete_until_the_next_grant() {
        let (mut primary, mut standby) =
            (PrimaryLease::new(StandbyStep::Current, 2, 1, at(0)), StandbyLease::new(StandbyStep::Current, 2, at(0)));
        primary.answer(standby.heartbeat(LEASE, at(10)), at(10), at(10));
        primary.release();
        assert_eq!((primary.limit(), primary.request(true, at(20))), (Some(Duration::ZERO), None));
        assert_eq!(primary.last_copy(at(10)).map(|last| last.until), Some(at(14)));
        let is_complete = |standby: &StandbyLease| standby.missing(Duration::from_secs(1), at(12)).is_zero();
        let released = Some(standby.release(at(11)));
        standby.copied(None, released);
        let follow = |step, version| {
            let mut standby = standby.clone();
            standby.follow(step, version);
            is_complete(&standby)
        };
        assert!(follow(StandbyStep::TakingOver, 3) && !follow(StandbyStep::TakingOver, 4) && !follow(StandbyStep::Outdated, 3));
        standby.heartbeat(LEASE, at(12));
        standby.copied(None, released);
        assert!(!is_complete(&standby), "the next daemon has resumed the containers");
        primary.give_up();
        assert_eq!(primary.request(true, at(12)), Some(StepRequest::MarkOutdated));
    }

    #[test]
    fn standby_waits_for_the_last_copy_only_while_the_primary_lives() {
        let mut standby = StandbyLease::new(StandbyStep::Current, 2, at(0));
        assert_eq!(standby.heartbeat(LEASE, at(1)), LeaseAnswer::Granted);
        standby.follow(StandbyStep::TakingOver, 3);
        assert_eq!((standby.request(true, at(5)), standby.request(true, at(6))), (None, Some(StepRequest::TakeOver)));
        assert_eq!(standby.missing(Duration::from_secs(40), at(9)), Duration::from_millis(36_750), "it includes the lease");
        assert_eq!(standby.heartbeat(LEASE, at(7)), LeaseAnswer::Refused(3));
        standby.copied(Some(2), None);
        assert_eq!(standby.request(true, at(7)), None);
        standby.copied(Some(3), None);
        assert_eq!(standby.request(true, at(7)), Some(StepRequest::TakeOver));
        assert_eq!(standby.missing(Duration::from_secs(1), at(7)), Duration::ZERO);
        assert_eq!(standby.request(false, at(7)), Some(StepRequest::MarkOutdated));
    }

    #[test]
    fn last_lease_outlasts_later_heartbeats_and_a_restart_of_the_standby() {
        let mut running = StandbyLease::new(StandbyStep::Current, 2, at(0));
        running.heartbeat(FAREWELL, at(1));
        running.heartbeat(LEASE, at(2));
        let mut restarted = StandbyLease::new(StandbyStep::Current, 2, at(3));
        restarted.inherit_farewell(at(1));
        for mut standby in [running, restarted] {
            standby.follow(StandbyStep::TakingOver, 3);
            assert_eq!((standby.request(true, at(22)), standby.request(true, at(23))), (None, Some(StepRequest::TakeOver)));
        }
    }
}
