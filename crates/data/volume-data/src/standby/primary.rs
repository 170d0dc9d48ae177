//! The node that runs a task with a standby: passes the lease on to the containers, and sends copies.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_engine::error::{Code, EngineError, Result};
use skep_engine_api::VolumeLink;
use skep_task::lease::{HEARTBEAT, LEASE, PrimaryLease};
use skep_types::MoveId;
use skep_types::backoff::Backoff;
use skep_types::standby::{LeaseAnswer, StandbyDuty, StandbyReport, StandbyStep};
use skep_types::sync::lock;
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;

use super::rounds::{Freeze, Rounds};
use super::{Peer, StoredDuty, Surroundings};

/// The shims get a newer lease when less than this is left of theirs, which is every two seconds. It covers the three seconds of silence
/// after which a node counts as down.
const RENEWAL: Duration = Duration::from_millis(3250);
/// Delay after the first failed copy. It doubles up to the interval of the copies, because each attempt freezes the containers.
const RETRY: Duration = Duration::from_secs(2);
/// Number of failures in a row from which users see the error. A single one is normal while the other daemon restarts.
const REPORTED_FAILURES: u32 = 2;
/// A copy is due this long before the end of the interval, in case it takes longer than the previous one.
const MARGIN: Duration = Duration::from_secs(5);
/// Interval at which a last copy is sent again. A standby that restarts forgets that it has one.
const AGAIN: Duration = Duration::from_secs(10);
/// Interval at which the start and the end of a daemon check the lease. Containers may be frozen meanwhile.
const POLL: Duration = Duration::from_millis(20);

/// The last copy of a daemon that stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Handover {
    Unrequested,
    Requested,
    Complete,
    Failed,
}

struct State {
    stored: StoredDuty,
    lease: PrimaryLease,
    /// Each container has a lease.
    is_enforced: bool,
    /// The reasons why containers get no lease, and why copies fail.
    errors: [Option<String>; 2],
    link: Option<(Peer, Arc<dyn VolumeLink>)>,
    tasks: Vec<AbortHandle>,
    has_ended: bool,
}

pub(super) struct Primary {
    around: Arc<Surroundings>,
    pub(super) id: MoveId,
    volumes: Vec<String>,
    /// The files that the standby copies.
    generations: Vec<(String, u64)>,
    state: Mutex<State>,
    /// Held while the state is written to disk.
    writing: Mutex<()>,
    /// Wakes the task that sends the lease to the containers.
    renewed: Notify,
    handover: watch::Sender<Handover>,
    /// The standby has ended, and no container depends on its lease any more.
    is_finished: watch::Sender<bool>,
}

impl Primary {
    pub(super) fn start(around: Arc<Surroundings>, stored: StoredDuty) -> Arc<Self> {
        let id = stored.duty.standby.id;
        let volumes = stored.duty.standby.volumes.clone();
        let generations = volumes.iter().filter_map(|name| Some((name.clone(), around.engine.generation(name)?))).collect();
        let lease = stored.primary_lease(around.engine.uptime());
        let (errors, tasks) = ([None, None], Vec::new());
        let state = State { stored, lease, is_enforced: false, errors, link: None, tasks, has_ended: false };
        let state = Mutex::new(state);
        let writing = Mutex::default();
        let renewed = Notify::new();
        let handover = watch::Sender::new(Handover::Unrequested);
        let is_finished = watch::Sender::new(false);
        let primary = Arc::new(Self { around, id, volumes, generations, state, writing, renewed, handover, is_finished });
        let tasks = [tokio::spawn(Arc::clone(&primary).enforce()), tokio::spawn(Arc::clone(&primary).send_copies())];
        primary.change(|state| state.tasks = tasks.map(|task| task.abort_handle()).into());
        primary
    }

    fn now(&self) -> Duration {
        self.around.engine.uptime()
    }

    /// Changes the state, and publishes the lease for containers that start.
    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = lock(&self.state);
        change(&mut state);
        let limit = state.lease.limit();
        state.is_enforced &= limit.is_some();
        if !state.has_ended {
            self.around.engine.leases.set(self.id, &self.volumes, limit);
        }
        self.renewed.notify_one();
    }

    /// Changes the stored values, and writes them to disk.
    fn store(&self, change: impl FnOnce(&mut StoredDuty)) -> Result<()> {
        let _writing = lock(&self.writing);
        let stored = {
            let mut state = lock(&self.state);
            change(&mut state.stored);
            (!state.has_ended).then(|| state.stored.clone())
        };
        stored.map_or(Ok(()), |stored| stored.write(&self.around.engine.volumes))
    }

    /// Follows an order of the leader.
    pub(super) fn follow(&self, duty: StandbyDuty) {
        let known = lock(&self.state).stored.duty.clone();
        if duty.standby.version < known.standby.version || duty == known {
            return;
        }
        // Without waiting for the disk: after a restart with the earlier state, containers need a lease as before.
        self.change(|state| state.lease.follow(duty.standby.step, duty.standby.version));
        if let Err(error) = self.store(|stored| stored.duty = duty) {
            tracing::warn!(%error, service = known.service, "standbys: the next daemon needs a manager to continue");
        }
    }

    pub(super) fn report(&self) -> StandbyReport {
        let state = lock(&self.state);
        let version = state.lease.version();
        let request = state.lease.request(state.is_enforced, self.now());
        StandbyReport {
            id: self.id,
            version,
            request,
            copy: None,
            unheard: None,
            lacks_space: false,
            changed: None,
            frozen: if state.lease.has_expired(self.now()) { self.volumes.clone() } else { Vec::new() },
            error: state.errors.iter().flatten().next().cloned(),
        }
    }

    /// Returns the node of the standby with the connection to it, which stays usable while the daemon ends.
    pub(super) fn peer(&self) -> Result<(Peer, Arc<dyn VolumeLink>)> {
        let mut state = lock(&self.state);
        let missing = || EngineError::new(Code::Unavailable, "the address of the standby is not known");
        let peer = (state.stored.duty.standby.node, state.stored.duty.addr.ok_or_else(missing)?);
        match state.link.clone().filter(|(known, _)| *known == peer) {
            Some(known) => Ok(known),
            None => Ok(state.link.insert((peer, self.around.link(peer)?)).clone()),
        }
    }

    fn link(&self) -> Result<Arc<dyn VolumeLink>> {
        self.peer().map(|(_, link)| link)
    }

    pub(super) fn has_ended(&self) -> bool {
        lock(&self.state).has_ended
    }

    /// True if the standby waits for a last copy that the disk cannot give. It stops waiting when the heartbeats end.
    pub(super) fn lacks_last_copy(&self) -> bool {
        let has_failed = self.volumes.iter().any(|name| self.around.engine.volumes.disk_error(name).is_some());
        let state = lock(&self.state);
        has_failed && state.errors[1].is_some() && state.lease.is_refused(self.now())
    }

    pub(super) fn is_released(&self) -> bool {
        lock(&self.state).lease.is_released()
    }

    /// Notes the answer to a heartbeat that was sent at this time.
    pub(super) fn note(&self, answer: LeaseAnswer, sent: Duration) {
        self.change(|state| state.lease.answer(answer, sent, self.now()));
    }

    /// Sends the lease to the containers.
    async fn enforce(self: Arc<Self>) {
        let engine = &self.around.engine;
        // Whether all containers need a lease, as far as they know.
        let mut known = None;
        // The end of the lease that they have.
        let mut told = Duration::ZERO;
        loop {
            let mut result = self.promise();
            let (version, limit) = {
                let lease = &lock(&self.state).lease;
                (lease.version(), lease.limit())
            };
            let is_bound = limit.is_some();
            if known != Some(is_bound) {
                known = None;
                engine.leases.wait_for_starts().await;
            }
            if known.is_none() || (is_bound && told < self.now() + RENEWAL) {
                let renewed = engine.renew_leases(&self.volumes).await;
                told = limit.filter(|_limit| renewed.is_ok()).unwrap_or_default();
                known = renewed.is_ok().then_some(is_bound).or(known);
                result = result.and(renewed);
            }
            // After an error, this is the time of the next attempt. Otherwise the next answer comes first.
            let pause = if result.is_ok() && is_bound { 2 * HEARTBEAT } else { HEARTBEAT };
            {
                let mut state = lock(&self.state);
                state.is_enforced = known == Some(true) && state.lease.version() == version;
                state.errors[0] = result.err().map(|error| error.message);
            }
            let _ = tokio::time::timeout(pause, self.renewed.notified()).await;
        }
    }

    /// Returns to the lease if the standby can become current.
    fn promise(&self) -> Result<()> {
        let version = {
            let state = lock(&self.state);
            state.lease.next_promise(state.stored.duty.standby.is_manual, self.now())
        };
        let Some(version) = version else { return Ok(()) };
        self.store(|stored| stored.promised = version)?;
        self.change(|state| state.lease.promise(version));
        Ok(())
    }

    /// Sends a copy at each interval, and whenever the standby needs one.
    async fn send_copies(self: Arc<Self>) {
        let mut rounds = Rounds::new(Arc::clone(&self.around.engine), self.id, &self.volumes);
        while !lock(&self.state).lease.may_resume(self.now()) {
            tokio::time::sleep(POLL).await;
        }
        self.around.engine.end_holds(&self.volumes).await;
        let mut due = Duration::ZERO;
        let mut failures = 0u32;
        let mut known = (false, false, None);
        let mut handover = self.handover.subscribe();
        loop {
            let request = async { handover.wait_for(|state| *state == Handover::Requested).await.is_ok() };
            if tokio::time::timeout(self.around.until_next(HEARTBEAT / 2), request).await.is_ok() {
                self.handover.send_replace(self.send_last_copy(&mut rounds).await);
                return;
            }
            let began = self.now();
            let (times, step, lease) = {
                let state = lock(&self.state);
                (state.stored.duty.times, state.stored.duty.standby.step, state.lease.clone())
            };
            let is_answered = lease.is_answered(began);
            let is_needed = lease.needs_copy(began);
            let last = lease.last_copy(began);
            // The standby has returned, has become outdated, or takes over.
            let is_new = (is_answered && !known.0) || (is_needed && !known.1) || (last.is_some() && last != known.2);
            known = (is_answered, is_needed, last);
            // The interval may have become shorter.
            due = due.min(began + times.interval);
            if (began < due && !is_new) || step == StandbyStep::Installing {
                continue;
            }
            let result = async {
                let link = self.link()?;
                rounds.catch_up(&*link, last.is_some()).await?;
                self.commit(&mut rounds, &*link, last.map_or(Freeze::Briefly(times), Freeze::ForGood)).await
            };
            let result = result.await;
            let error = match result {
                Ok(frozen) => {
                    // The next copy arrives before this one is too old. The first ones take much longer than later ones.
                    let lead = (self.now() - began + MARGIN).min(times.interval / 3);
                    (due, failures, known.1) = (frozen + times.interval - lead, 0, false);
                    if last.is_some() {
                        due = due.min(self.now() + AGAIN);
                    }
                    self.change(|state| state.lease.copied());
                    None
                }
                Err(error) => {
                    let error = error.message;
                    let doublings = if last.is_some() { 0 } else { failures };
                    due = self.now() + Backoff { first: RETRY, max: times.interval }.nth(doublings);
                    failures = failures.saturating_add(1);
                    if failures.is_power_of_two() {
                        tracing::warn!(
                            volumes = self.volumes.join(", "),
                            error,
                            failures,
                            "standbys: a copy failed; trying again"
                        );
                    }
                    (failures >= REPORTED_FAILURES).then_some(error)
                }
            };
            lock(&self.state).errors[1] = error;
        }
    }

    async fn commit(&self, rounds: &mut Rounds, link: &dyn VolumeLink, freeze: Freeze) -> Result<Duration> {
        rounds.commit(link, freeze, |last| lock(&self.state).lease.has_stayed_frozen(last)).await
    }

    /// Gives up the lease when few changes are left, and sends those.
    async fn send_last_copy(&self, rounds: &mut Rounds) -> Handover {
        for _ in 0..REPORTED_FAILURES {
            let attempt = async {
                let link = self.link()?;
                let is_frozen = lock(&self.state).lease.last_copy(self.now()).is_some();
                rounds.catch_up(&*link, is_frozen).await?;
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

    /// Prepares the end of the daemon. The leader may end the standby meanwhile, after which no copy is sent and no request is answered.
    pub(super) async fn stop(&self, limit: Duration, has_containers: bool) {
        let hand_over = async {
            if !self.hand_over(limit).await && has_containers {
                self.give_up().await;
            }
        };
        let mut is_finished = self.is_finished.subscribe();
        tokio::select! {
            () = hand_over => {}
            _ = is_finished.wait_for(|is_finished| *is_finished) => {}
        }
    }

    /// Freezes the containers until the next daemon gets a lease, and sends their last changes within `limit`. Returns true if a takeover
    /// would lose nothing.
    async fn hand_over(&self, limit: Duration) -> bool {
        let limit = self.now() + limit;
        // An outdated standby does not take over, so the containers would stay frozen for nothing.
        while lock(&self.state).stored.duty.standby.step != StandbyStep::Outdated && self.now() < limit {
            let handover = *self.handover.borrow();
            match handover {
                Handover::Unrequested => drop(self.handover.send_replace(Handover::Requested)),
                Handover::Requested => tokio::time::sleep(POLL).await,
                Handover::Complete => return true,
                Handover::Failed => break,
            }
        }
        false
    }

    /// Requests that the standby does not take over, and lets the containers run without a lease.
    async fn give_up(&self) {
        self.change(|state| state.lease.give_up());
        let (engine, limit) = (&self.around.engine, self.now() + LEASE);
        while lock(&self.state).lease.limit().is_some() {
            if self.now() >= limit {
                let volumes = self.volumes.join(", ");
                return tracing::warn!(volumes, "standbys: no manager answers; a takeover would lose the last changes");
            }
            tokio::time::sleep(POLL).await;
        }
        if let Err(error) = engine.renew_leases(&self.volumes).await {
            tracing::warn!(%error, "standbys: a container stays frozen until the next daemon starts");
        }
    }

    /// Lets the containers run without a lease. If the standby has taken over, they are killed instead.
    pub(super) async fn end(&self, is_replaced: bool) {
        let engine = &self.around.engine;
        self.change(|state| {
            state.has_ended = true;
            state.tasks.iter().for_each(AbortHandle::abort);
        });
        if is_replaced {
            self.generations.iter().for_each(|(volume, generation)| engine.note_takeover(volume, *generation));
            engine.leases.wait_for_starts().await;
        }
        // Repeated until it succeeds: a container must neither continue with old files nor stay frozen. Each failure needs a shim that
        // lives and does not answer.
        loop {
            let mut result = Ok(());
            for container in engine.writers(&self.volumes).iter().filter(|_| is_replaced) {
                tracing::warn!(container = container.id, "standbys: killing a container whose standby has taken over");
                result = result.and(engine.kill(&container.id, None).await);
            }
            if result.is_ok() {
                engine.leases.set(self.id, &self.volumes, None);
                engine.leases.wait_for_starts().await;
                if engine.renew_leases(&self.volumes).await.is_ok() {
                    self.is_finished.send_replace(true);
                    return;
                }
            }
            tokio::time::sleep(HEARTBEAT).await;
        }
    }
}
