//! The next step of one standby. `skep_task::lease` has the rules for its two nodes.
//!
//! ```text
//!             the primary has         the managers lose         the last lease        the copy is used
//!             returned to the lease   the primary               has ended             as the volumes
//! Outdated ─────────────────► Current ───────────► TakingOver ───────────► Installing ───────────► failover
//!    ▲                           │  ▲                  │
//!    └─ the primary gets no lease┘  └─ it has returned ┘
//! ```
//!
//! A [manual](super::manual) standby is current while it has a copy. It enters or leaves that mode only while it is outdated, so no
//! takeover relies on a lease that the primary did not need.

use std::time::Duration;

use skep_types::standby::{CopyAge, Standby, StandbyReport, StandbyStep, StepRequest};

/// Time for which a standby that was down together with its primary waits for it. After a power failure, hosts boot at different speeds.
pub(super) const COMMON_START: Duration = Duration::from_secs(90);

/// The state of a primary as the managers see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PrimaryState {
    /// It has a session with a manager.
    Ready,
    /// It has a session, but is drained, cut off or about to go, constraints exclude it, or the volumes return to their directories.
    /// The standby takes over with all changes, or not at all.
    Leaving,
    /// It or its files are lost, so its task must run elsewhere.
    Lost,
    /// Neither, for example after a change of the leader, or during an announced reboot.
    Away,
}

/// Everything on which the next step depends.
#[derive(Debug, Clone, Copy)]
pub struct StandbyFacts<'a> {
    /// State of the primary.
    pub primary: PrimaryState,
    /// True if the primary is leaving, and its tasks have not ended yet.
    pub has_tasks: bool,
    /// True if the node with the copy can run the task now.
    pub can_run: bool,
    /// True if the standby should take over only on request.
    pub is_manual: bool,
    /// True if the node with the copy is down.
    pub is_down: bool,
    /// Time since the start of the step.
    pub elapsed: Duration,
    /// The latest report of the primary.
    pub of_primary: Option<&'a StandbyReport>,
    /// The latest report of the node with the copy.
    pub of_standby: Option<&'a StandbyReport>,
    /// Max age of a copy for a takeover that no user has ordered.
    pub max_age: Duration,
    /// True if a copy that is not the last one may lack commits, and no user has accepted that.
    pub needs_consent: bool,
}

/// Decision about a standby.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StandbyVerdict {
    /// Nothing changes.
    Stay,
    /// The standby could take over, but the primary is probably still booting, with all changes.
    AwaitsBoot,
    /// The standby could take over, but its copy is too old.
    TooOld,
    /// The standby could take over, but its copy may lack commits.
    NeedsConsent,
    /// The standby becomes current. The sync calls of these volumes wait for it.
    Promised(Vec<String>),
    /// A step begins, with a new version.
    Enter(StandbyStep),
    /// The task runs on the node with the copy from now on.
    Switch(CopyAge),
    /// The standby is removed.
    End,
}

/// Decides how a standby continues.
#[must_use]
pub fn judge_standby(standby: &Standby, facts: &StandbyFacts<'_>) -> StandbyVerdict {
    if [facts.of_primary, facts.of_standby].into_iter().flatten().any(|report| report.version > standby.version) {
        // The tables were restored from a backup. The nodes would ignore their versions.
        return StandbyVerdict::End;
    }
    let current = [facts.of_primary, facts.of_standby].map(|report| report.filter(|report| report.version == standby.version));
    let [of_primary, of_standby] = current.map(|report| report?.request);
    let copy = facts.of_standby.and_then(|report| report.copy);
    let has_new_copy = current[1].and(copy).is_some_and(|copy| copy.age <= facts.elapsed);
    let is_back = facts.primary == PrimaryState::Ready;
    let is_leaving = facts.primary == PrimaryState::Leaving && standby.accepted_age.is_none();
    let is_promised = |name: &String| current[0].is_none_or(|report| report.synchronous.contains(name));
    match standby.step {
        StandbyStep::Installing => match copy {
            Some(copy) if of_standby == Some(StepRequest::Switch) => StandbyVerdict::Switch(copy),
            // The task has not started there, so the files of the primary are still the newest ones.
            _ if (is_back || is_leaving) && facts.of_standby.is_none_or(|report| report.error.is_some()) => StandbyVerdict::End,
            _ => StandbyVerdict::Stay,
        },
        _ if [of_primary, of_standby].contains(&Some(StepRequest::MarkOutdated)) => {
            StandbyVerdict::Enter(StandbyStep::Outdated)
        }
        StandbyStep::Outdated if of_primary == Some(StepRequest::MarkCurrent) => {
            // The primary of a manual standby is about to run without a lease.
            let kept = standby.volumes.iter().filter(|name| is_promised(name) && !standby.is_manual);
            StandbyVerdict::Promised(kept.cloned().collect())
        }
        // The primary has lost its state.
        StandbyStep::Current if !standby.synchronous.iter().all(is_promised) => StandbyVerdict::Enter(StandbyStep::Outdated),
        StandbyStep::Outdated if standby.is_manual && facts.is_manual && has_new_copy && !facts.is_down => {
            StandbyVerdict::Enter(StandbyStep::Current)
        }
        StandbyStep::Current if standby.is_manual != facts.is_manual => StandbyVerdict::Enter(StandbyStep::Outdated),
        StandbyStep::Current if standby.is_manual => {
            let has_lost_copy = facts.is_down || (facts.of_standby.is_some() && copy.is_none());
            if has_lost_copy { StandbyVerdict::Enter(StandbyStep::Outdated) } else { StandbyVerdict::Stay }
        }
        StandbyStep::Current if facts.has_tasks => StandbyVerdict::Stay,
        StandbyStep::Current if matches!(facts.primary, PrimaryState::Lost | PrimaryState::Leaving) && facts.can_run => {
            StandbyVerdict::Enter(StandbyStep::TakingOver)
        }
        // If a user has ordered the takeover, the primary may have run without a lease.
        StandbyStep::TakingOver if is_back && standby.accepted_age.is_some() => StandbyVerdict::Enter(StandbyStep::Outdated),
        StandbyStep::TakingOver if facts.is_manual && standby.accepted_age.is_none() => {
            StandbyVerdict::Enter(StandbyStep::Outdated)
        }
        StandbyStep::TakingOver if is_back => StandbyVerdict::Enter(StandbyStep::Current),
        StandbyStep::TakingOver if is_leaving && !facts.can_run => StandbyVerdict::Enter(StandbyStep::Current),
        StandbyStep::TakingOver if is_leaving && copy.is_none_or(|copy| !copy.missing.is_zero()) => StandbyVerdict::Stay,
        // Its disk has every commit, so neither its age nor a primary that is still booting matters.
        StandbyStep::TakingOver if of_standby == Some(StepRequest::TakeOver) && standby.is_in_sync() => {
            StandbyVerdict::Enter(StandbyStep::Installing)
        }
        StandbyStep::TakingOver if of_standby == Some(StepRequest::TakeOver) => {
            if facts.needs_consent && standby.accepted_age.is_none() && copy.is_some_and(|copy| !copy.missing.is_zero()) {
                return StandbyVerdict::NeedsConsent;
            }
            let limit = standby.accepted_age.unwrap_or(facts.max_age);
            let has_just_started = facts.of_standby.and_then(|report| report.unheard).is_some_and(|time| time < COMMON_START);
            match copy.is_some_and(|copy| copy.age <= limit) {
                true if has_just_started && standby.accepted_age.is_none() => StandbyVerdict::AwaitsBoot,
                true => StandbyVerdict::Enter(StandbyStep::Installing),
                false => StandbyVerdict::TooOld,
            }
        }
        _ => StandbyVerdict::Stay,
    }
}
