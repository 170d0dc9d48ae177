//! Decides when a primary sends a copy. For volumes with a journal, a copy only confirms that the standby has it.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use skep_engine::error::Result;
use skep_engine_api::VolumeLink;
use skep_task::lease::{HEARTBEAT, LastCopy};
use skep_types::Time;
use skep_types::backoff::Backoff;
use skep_types::standby::{CopyTimes, StandbyStep};
use skep_types::sync::lock;

use super::{Handover, POLL, Primary};
use crate::moving::blocking;
use crate::standby::rounds::{Freeze, Rounds};

/// Delay after the first failed copy. It doubles up to the interval of the copies, because each attempt freezes the containers.
const RETRY: Duration = Duration::from_secs(2);
/// Number of failures in a row from which users see the error. A single one is normal while the other daemon restarts.
const REPORTED_FAILURES: u32 = 2;
/// A copy is due this long before the end of the interval, in case it takes longer than the previous one.
const MARGIN: Duration = Duration::from_secs(5);
/// Interval at which a last copy is sent again. A standby that restarts forgets that it has one.
const AGAIN: Duration = Duration::from_secs(10);

/// The search for a first change takes at most this fraction of the time.
const SEARCH_SHARE: u32 = 200;
/// Pause of that search after it has caused a copy. Times can change again and again while the contents stay.
const SEARCH_PAUSE: Duration = Duration::from_secs(5);

/// The circumstances whose beginning makes a copy due at once.
#[derive(Debug, Clone, Copy, Default)]
struct Occasions {
    /// The standby has returned.
    is_answered: bool,
    /// It has become outdated.
    is_needed: bool,
    /// A volume lacks its journal.
    lacks_journal: bool,
    /// It takes over.
    last: Option<LastCopy>,
}

impl Occasions {
    fn has_new(self, known: Self) -> bool {
        (self.is_answered && !known.is_answered)
            || (self.is_needed && !known.is_needed)
            || (self.lacks_journal && !known.lacks_journal)
            || (self.last.is_some() && self.last != known.last)
    }
}

impl Primary {
    /// Sends a copy at each interval, and whenever the standby needs one.
    pub(super) async fn send_copies(self: Arc<Self>) {
        let mut rounds = Rounds::new(Arc::clone(&self.around.engine), self.id, &self.volumes);
        self.change(|state| state.journal = rounds.journal().cloned());
        while !lock(&self.state).lease.may_resume(self.now()) {
            tokio::time::sleep(POLL).await;
        }
        self.around.engine.end_holds(&self.volumes).await;
        let (mut due, mut failures, mut known) = (Duration::ZERO, 0u32, Occasions::default());
        let (mut handover, mut copied, mut search) = (self.handover.subscribe(), skep_types::clock::now(), Duration::ZERO);
        loop {
            let request = async { handover.wait_for(|state| *state == Handover::Requested).await.is_ok() };
            tokio::select! {
                biased;
                _ = request => {
                    self.handover.send_replace(self.send_last_copy(&mut rounds).await);
                    return;
                }
                () = self.is_copy_due.notified() => {}
                () = tokio::time::sleep(self.around.until_next(HEARTBEAT / 2)) => {}
            }
            let (began, version) = (self.now(), lock(&self.state).lease.version());
            let Some((times, now)) = self.occasions(&rounds, began) else { continue };
            let is_new = now.has_new(std::mem::replace(&mut known, now));
            // The interval may have become shorter.
            due = due.min(began + times.interval);
            if began < due && !is_new {
                if began < search {
                    continue;
                }
                let has_changed = self.has_first_change(copied).await;
                search = self.now() + if has_changed { SEARCH_PAUSE } else { (self.now() - began) * SEARCH_SHARE };
                if !has_changed {
                    continue;
                }
            }
            copied = skep_types::clock::now();
            let error = match self.send_copy(&mut rounds, now.last.map_or(Freeze::Briefly(times), Freeze::ForGood)).await {
                Ok(frozen) => {
                    // The next copy arrives before this one is too old. The first ones take much longer than later ones.
                    let lead = (self.now() - began + MARGIN).min(times.interval / 3);
                    (due, failures, known.is_needed) = (frozen + times.interval - lead, 0, false);
                    if now.last.is_some() {
                        due = due.min(self.now() + AGAIN);
                    }
                    self.note_copy(version).await;
                    None
                }
                Err(error) => {
                    let doublings = if now.last.is_some() { 0 } else { failures };
                    due = self.now() + Backoff { first: RETRY, max: times.interval }.nth(doublings);
                    failures = failures.saturating_add(1);
                    if failures.is_power_of_two() {
                        let (volumes, error) = (self.volumes.join(", "), &error.message);
                        tracing::warn!(volumes, error, failures, "standbys: a copy failed; trying again");
                    }
                    (failures >= REPORTED_FAILURES).then_some(error.message)
                }
            };
            lock(&self.state).errors[1] = error;
        }
    }

    /// True if files that have never changed have done so after a time. Until a copy shows that, the standby takes over without consent.
    async fn has_first_change(&self, after: Time) -> bool {
        let paths = {
            let standby = &lock(&self.state).stored.duty.standby;
            let watched = standby.periodic.iter().filter(|(_, cause)| cause.is_static() && !standby.has_changes);
            Vec::from_iter(watched.filter_map(|(name, _)| self.around.engine.volumes.directory_path(name)))
        };
        // The kernel rounds the times of files down.
        let after = after.0 - 20_000_000;
        let has_changed = move |path: &PathBuf| skep_archive::changed_after(path, after).is_ok_and(|found| found.is_some());
        !paths.is_empty() && blocking(move || Ok(paths.iter().any(has_changed))).await.unwrap_or(false)
    }

    /// Returns the times of the copies and the present occasions. `None` if no copy may be sent now.
    fn occasions(&self, rounds: &Rounds, now: Duration) -> Option<(CopyTimes, Occasions)> {
        let state = lock(&self.state);
        let (lease, duty) = (&state.lease, &state.stored.duty);
        let (last, lacks_journal) = (lease.last_copy(now), !rounds.has_journal_for(&self.mounted(&state)));
        // Another journal needs another promise, for which the standby is about to become outdated.
        let must_wait = lacks_journal && lease.limit().is_some() && last.is_none();
        let occasions =
            Occasions { is_answered: lease.is_answered(now), is_needed: lease.needs_copy(now), lacks_journal, last };
        (duty.standby.step != StandbyStep::Installing && !must_wait).then_some((duty.times, occasions))
    }

    /// Notes a copy that has begun in this version of the standby.
    async fn note_copy(&self, version: u64) {
        let mut is_at_rest = false;
        self.change(|state| {
            state.lease.copied();
            let standby = &state.stored.duty.standby;
            is_at_rest = standby.is_idle && standby.version == version;
            state.is_at_rest = is_at_rest;
        });
        if is_at_rest {
            self.around.engine.unmount_unused().await;
        }
    }

    /// Sends the passes that leave few changes.
    async fn catch_up(&self, rounds: &mut Rounds, is_frozen: bool) -> Result<Arc<dyn VolumeLink>> {
        let (group, mounted) = {
            let state = lock(&self.state);
            (state.stored.duty.journal_group.clone().unwrap_or_default(), self.mounted(&state))
        };
        rounds.choose_journal(group, &mounted).await;
        let link = self.link()?;
        rounds.catch_up(&*link, is_frozen).await.map(|()| link)
    }

    async fn send_copy(&self, rounds: &mut Rounds, freeze: Freeze) -> Result<Duration> {
        let link = self.catch_up(rounds, matches!(freeze, Freeze::ForGood(_))).await?;
        self.commit(rounds, &*link, freeze).await
    }

    async fn commit(&self, rounds: &mut Rounds, link: &dyn VolumeLink, freeze: Freeze) -> Result<Duration> {
        let unused = Vec::from_iter(self.volumes.iter().filter(|name| !self.is_used(name)));
        let result = rounds.commit(link, freeze, |last| lock(&self.state).lease.has_stayed_frozen(last)).await;
        let mut state = lock(&self.state);
        state.journal = rounds.journal().cloned();
        state.uncopied.retain(|name| result.is_err() || !unused.contains(&name));
        result
    }

    /// Gives up the lease when few changes are left, and sends those.
    async fn send_last_copy(&self, rounds: &mut Rounds) -> Handover {
        for _ in 0..REPORTED_FAILURES {
            let attempt = async {
                let is_frozen = lock(&self.state).lease.last_copy(self.now()).is_some();
                let link = self.catch_up(rounds, is_frozen).await?;
                self.change(|state| state.lease.release());
                let last = lock(&self.state).lease.last_copy(self.now());
                // Otherwise the standby has become outdated, and does not take over.
                let Some(last) = last else { return Ok(()) };
                self.commit(rounds, &*link, Freeze::ForGood(last)).await.map(drop)
            };
            match attempt.await {
                Ok(()) => return Handover::Complete,
                Err(error) => tracing::warn!(volumes = self.volumes.join(", "), %error, "standbys: the last copy failed"),
            }
        }
        Handover::Failed
    }
}
