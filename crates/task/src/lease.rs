//! The lease that keeps a primary and its standby from running the same task together.
//!
//! The standby grants the lease, so a database keeps running when the managers lose their quorum.
//!
//! ```text
//!  primary                          standby                     managers
//!     ├── heartbeat ──────────────────►│
//!     │◄── granted: run for 5 s ───────┤
//!     ✕                                │◄── take over ─────────────┤ the primary is down
//!  frozen after 5 s                    ├── 6 s after the last ────►│ only if the version is still the same
//! ```
//!
//! A primary without an answer requests that the managers mark the standby as outdated, and then runs without a lease. Each request
//! names a version of the standby's record, so only one of two contradicting requests succeeds.
//!
//! Times are readings of a clock of the own host that never jumps. The clocks of the two hosts may differ in speed by up to 20 %.

use std::time::Duration;

use skep_types::standby::{LeaseAnswer, StandbyStep, StepRequest};

/// Interval between heartbeats.
pub const HEARTBEAT: Duration = Duration::from_millis(500);
/// Time for which a primary may run after it has sent a heartbeat that was granted.
pub const LEASE: Duration = Duration::from_secs(5);
/// Time that a standby waits after its last grant. The additional second covers different clocks, and the freezing itself.
const WAIT: Duration = Duration::from_secs(6);
/// Time without a grant after which a primary gives up its standby. The managers then have three seconds to confirm that.
const SILENCE: Duration = Duration::from_secs(2);
/// Max time for which a standby waits for the last changes of a primary that still sends heartbeats. The task does not run meanwhile.
pub const LAST_COPY: Duration = Duration::from_secs(30);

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
    /// The version in the last answer, if that was a refusal.
    refused: Option<u64>,
    /// Time of the last heartbeat that was answered.
    asked: Duration,
    /// The standby has confirmed a copy since it became outdated.
    has_copied: bool,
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
            refused: None,
            asked: now,
            has_copied: false,
        }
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
        (!is_free).then_some(self.until)
    }

    /// Notes the answer to a heartbeat that was sent at `sent`. An answer can be late, so the lease counts from that time.
    pub fn answer(&mut self, answer: LeaseAnswer, sent: Duration, now: Duration) {
        if sent < self.asked {
            return;
        }
        self.asked = sent;
        match answer {
            LeaseAnswer::Granted => (self.until, self.granted, self.refused) = (self.until.max(sent + LEASE), Some(now), None),
            LeaseAnswer::Refused(version) => self.refused = Some(version),
        }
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

    /// Returns the version for [`promise`](Self::promise) if the standby can become current.
    #[must_use]
    pub fn next_promise(&self, now: Duration) -> Option<u64> {
        (self.limit().is_none() && self.has_copied && self.is_answered(now)).then_some(self.version)
    }

    /// Returns to the lease. The version must be on disk, because the managers may act on the request after this node has restarted.
    pub fn promise(&mut self, version: u64) {
        self.promised = self.promised.max(version);
    }

    /// Returns the version in which the standby takes over, if the lease has ended. A copy that begins now contains all changes.
    #[must_use]
    pub fn last_copy(&self, now: Duration) -> Option<u64> {
        // The containers may still have a lease of the previous daemon.
        let has_ended = self.limit().is_some_and(|until| until.max(self.started + LEASE) <= now);
        self.refused.filter(|_| has_ended)
    }

    /// Returns the request for the managers. `is_enforced` means that each container has received the limit.
    #[must_use]
    pub fn request(&self, is_enforced: bool, now: Duration) -> Option<StepRequest> {
        self.limit()?;
        if now.saturating_sub(self.granted.unwrap_or(self.started)) >= SILENCE {
            return Some(StepRequest::MarkOutdated);
        }
        (self.step == StandbyStep::Outdated && is_enforced && self.is_answered(now)).then_some(StepRequest::MarkCurrent)
    }
}

/// The standby's side.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StandbyLease {
    step: StandbyStep,
    version: u64,
    /// Time of the last grant. After a restart, the previous daemon may have granted one just before.
    granted: Duration,
    /// Time of the last heartbeat.
    heard: Option<Duration>,
    /// The primary has sent a copy after the end of its lease.
    has_last_copy: bool,
}

impl StandbyLease {
    /// Creates the state from the values on disk.
    #[must_use]
    pub fn new(step: StandbyStep, version: u64, now: Duration) -> Self {
        Self { step, version, granted: now, heard: None, has_last_copy: false }
    }

    /// Takes over the state of the managers, unless it is older than the known one. It must be on disk, so that a restarted daemon
    /// refuses leases, too.
    pub fn follow(&mut self, step: StandbyStep, version: u64) {
        if version > self.version {
            self.has_last_copy &= step == StandbyStep::Installing;
            (self.step, self.version) = (step, version);
        }
    }

    /// Returns the newest known step with its version.
    #[must_use]
    pub fn step(&self) -> (StandbyStep, u64) {
        (self.step, self.version)
    }

    /// Answers a heartbeat.
    pub fn heartbeat(&mut self, now: Duration) -> LeaseAnswer {
        self.heard = Some(now);
        if matches!(self.step, StandbyStep::TakingOver | StandbyStep::Installing) {
            return LeaseAnswer::Refused(self.version);
        }
        self.granted = now;
        LeaseAnswer::Granted
    }

    /// Notes a complete copy; see [`PrimaryLease::last_copy`].
    pub fn copied(&mut self, is_last_of: Option<u64>) {
        self.has_last_copy |= self.step == StandbyStep::TakingOver && is_last_of == Some(self.version);
    }

    /// Returns the time for which the primary has run since it made a copy of this age.
    #[must_use]
    pub fn missing(&self, age: Duration, now: Duration) -> Duration {
        if self.has_last_copy {
            return Duration::ZERO;
        }
        // The primary failed before its next heartbeat.
        let silence = self.heard.map_or(Duration::ZERO, |heard| now.saturating_sub(heard + HEARTBEAT));
        age.saturating_sub(silence).max(HEARTBEAT)
    }

    /// Returns the request for the managers. `has_copy` means that there is a complete copy.
    #[must_use]
    pub fn request(&self, has_copy: bool, now: Duration) -> Option<StepRequest> {
        match self.step {
            StandbyStep::Current | StandbyStep::TakingOver if !has_copy => Some(StepRequest::MarkOutdated),
            StandbyStep::TakingOver => {
                let is_silent = self.heard.is_none_or(|heard| now.saturating_sub(heard) >= SILENCE);
                let wait = if self.has_last_copy || is_silent { WAIT } else { WAIT + LAST_COPY };
                (now >= self.granted + wait).then_some(StepRequest::TakeOver)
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
        assert_eq!((primary.limit(), primary.needs_copy(at(2)), primary.next_promise(at(2))), (None, true, None));
        primary.copied();
        assert_eq!((primary.next_promise(at(2)), primary.request(true, at(2))), (Some(1), None));
        primary.promise(1);
        assert_eq!(primary.limit(), Some(at(6)), "the lease counts from the heartbeat");
        assert_eq!((primary.request(false, at(2)), primary.request(true, at(2))), (None, Some(StepRequest::MarkCurrent)));
        assert_eq!(primary.request(true, at(4)), Some(StepRequest::MarkOutdated));
        // The managers may still act on the first request.
        primary.follow(StandbyStep::Outdated, 1);
        assert!(primary.limit().is_some());
        primary.follow(StandbyStep::Outdated, 2);
        assert_eq!((primary.limit(), primary.next_promise(at(2))), (None, None));
    }

    #[test]
    fn standby_waits_for_the_last_copy_only_while_the_primary_lives() {
        let mut standby = StandbyLease::new(StandbyStep::Current, 2, at(0));
        assert_eq!(standby.heartbeat(at(1)), LeaseAnswer::Granted);
        standby.follow(StandbyStep::TakingOver, 3);
        assert_eq!((standby.request(true, at(6)), standby.request(true, at(7))), (None, Some(StepRequest::TakeOver)));
        assert_eq!(standby.missing(Duration::from_secs(40), at(7)), Duration::from_millis(34_500));
        assert_eq!(standby.heartbeat(at(7)), LeaseAnswer::Refused(3));
        standby.copied(Some(2));
        assert_eq!(standby.request(true, at(7)), None);
        standby.copied(Some(3));
        assert_eq!(standby.request(true, at(7)), Some(StepRequest::TakeOver));
        assert_eq!(standby.missing(Duration::from_secs(1), at(7)), Duration::ZERO);
        assert_eq!(standby.request(false, at(7)), Some(StepRequest::MarkOutdated));
    }
}
