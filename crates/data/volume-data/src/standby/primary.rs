//! The node that runs a task with a standby: passes the lease on to the containers, and sends copies.

mod copies;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_engine::error::{Code, EngineError, Result};
use skep_engine::volumes::MountDuty;
use skep_engine_api::VolumeLink;
use skep_task::lease::{FAREWELL, HEARTBEAT, JournalHealth, LEASE, PrimaryLease};
use skep_types::MoveId;
use skep_types::journal::{JournalMark, SyncRule};
use skep_types::standby::{LeaseAnswer, StandbyDuty, StandbyReport, StandbyStep};
use skep_types::sync::lock;
use skep_types::volume_call::{VolumeAnswer, VolumeCall, VolumeRequest};
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;

use super::{Peer, StoredDuty, Surroundings};

/// Time for a standby to grant the last lease.
const ANSWER: Duration = Duration::from_secs(2);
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
    /// The journal of the last commit.
    journal: Option<JournalMark>,
    /// The volumes that containers may have changed without a mount since the last copy began.
    uncopied: BTreeSet<String>,
    /// The standby is idle, and its copy has the last changes. So the volumes need no mounts.
    is_at_rest: bool,
    /// Until then, the host is about to go. The time is extended while the leader is seen to work on the handover.
    leaving_until: Duration,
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
    /// Wakes the task that sends copies.
    is_copy_due: Notify,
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
        let (journal, is_at_rest) = (None, false);
        let uncopied = volumes.iter().filter(|_name| lease.limit().is_some()).cloned().collect();
        let state = State {
            stored,
            lease,
            journal,
            uncopied,
            is_at_rest,
            leaving_until: Duration::ZERO,
            is_enforced: false,
            errors,
            link: None,
            tasks,
            has_ended: false,
        };
        let state = Mutex::new(state);
        let writing = Mutex::default();
        let (renewed, is_copy_due) = Default::default();
        let handover = watch::Sender::new(Handover::Unrequested);
        let is_finished = watch::Sender::new(false);
        let primary =
            Arc::new(Self { around, id, volumes, generations, state, writing, renewed, is_copy_due, handover, is_finished });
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
            let duty = if state.is_at_rest && limit.is_none() {
                MountDuty::default()
            } else {
                state.stored.mount_duty(limit.is_some())
            };
            self.around.engine.volumes.mounts.set_duty(self.id, duty);
        }
        self.renewed.notify_one();
    }

    /// Returns the volumes that should have a journal now.
    fn mounted(&self, state: &State) -> Vec<String> {
        let is_mounted = |name: &&String| self.around.engine.volumes.is_mounted(name);
        self.volumes.iter().filter(|_name| state.stored.duty.journal_group.is_some()).filter(is_mounted).cloned().collect()
    }

    /// Gives the lease the state of the journal that was promised, or else of the one that would be.
    fn check_journal(&self, state: &mut State) {
        let journal = if state.lease.limit().is_some() { &state.stored.journal } else { &state.journal };
        let (id, volumes) = journal.as_ref().map_or((None, &[][..]), |mark| (Some(mark.id), &mark.volumes[..]));
        let running =
            |name: &String| self.around.engine.volumes.mounts.state(name)?.journal.filter(|journal| Some(journal.id) == id);
        let health = match volumes.iter().map(running).collect::<Option<Vec<_>>>() {
            Some(all) if volumes != self.mounted(state) || all.iter().any(|journal| journal.is_stalled) => JournalHealth::Fails,
            Some(all) if all.iter().all(|journal| journal.is_confirmed) => JournalHealth::Works,
            Some(_) => JournalHealth::Unconfirmed,
            None => JournalHealth::Fails,
        };
        state.lease.note_journal(health);
    }

    /// True if every volume has a journal for which sync calls wait.
    fn is_synchronous(&self) -> bool {
        let state = lock(&self.state);
        state.lease.limit().is_some() && state.stored.journal.as_ref().is_some_and(|mark| mark.volumes == self.volumes)
    }

    /// True if the standby is about to refuse the lease, and this node has not heard that yet.
    pub(super) fn awaits_refusal(&self) -> bool {
        let state = lock(&self.state);
        state.stored.duty.standby.step == StandbyStep::TakingOver
            && state.lease.is_answered(self.now())
            && !state.lease.was_refused()
    }

    /// Changes the stored values, and writes them to disk.
    fn store(&self, change: impl FnOnce(&mut StoredDuty)) -> Result<()> {
        self.around.store(&self.writing, || {
            let mut state = lock(&self.state);
            change(&mut state.stored);
            (!state.has_ended).then(|| state.stored.clone())
        })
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
        self.change(|state| state.is_at_rest &= state.stored.duty.standby.is_idle);
        self.is_copy_due.notify_one();
    }

    fn is_used(&self, volume: &String) -> bool {
        !self.around.engine.writers(std::slice::from_ref(volume)).is_empty()
    }

    fn is_leaving(&self, state: &State) -> bool {
        self.now() < state.leaving_until
    }

    pub(super) fn report(&self) -> StandbyReport {
        let mut state = lock(&self.state);
        self.check_journal(&mut state);
        let is_leaving = self.is_leaving(&state);
        if is_leaving && state.stored.duty.standby.handover.is_some() && state.stored.duty.standby.error.is_none() {
            state.leaving_until = self.now() + LEASE;
        }
        let (version, volumes) = (state.lease.version(), &self.around.engine.volumes);
        let is_unmounted = |name: &&String| state.stored.duty.journal_group.is_some() && !volumes.is_mounted(name);
        let unmounted = Vec::from_iter(self.volumes.iter().filter(is_unmounted));
        state.uncopied.extend(unmounted.iter().filter(|name| self.is_used(name)).map(|name| (*name).clone()));
        let periodic = |name: &String| Some((name.clone(), volumes.unmounted_cause(name, state.uncopied.contains(name))?));
        let request = state.lease.request(state.is_enforced, self.now());
        StandbyReport {
            id: self.id,
            version,
            request,
            is_leaving,
            synchronous: state.stored.journal.as_ref().map(|mark| mark.volumes.clone()).unwrap_or_default(),
            periodic: unmounted.into_iter().filter_map(periodic).collect(),
            frozen: if state.lease.has_expired(self.now()) { self.volumes.clone() } else { Vec::new() },
            error: state.errors.iter().flatten().next().cloned(),
            ..StandbyReport::default()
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
        loop {
            self.vacate().await;
            engine.volumes.mounts.refresh().await;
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
            if known.is_none() || is_bound {
                let renewed = if known.is_none() {
                    engine.renew_leases(&self.volumes).await
                } else {
                    engine.extend_leases(&self.volumes).await
                };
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

    /// Ends a refused lease early if no container runs, so that a planned handover does not wait for it.
    async fn vacate(&self) {
        let is_unused = || self.around.engine.writers(&self.volumes).is_empty();
        let is_due =
            |lease: &PrimaryLease| lease.was_refused() && lease.limit().is_some() && lease.last_copy(self.now()).is_none();
        if is_due(&lock(&self.state).lease) && is_unused() {
            self.change(|state| state.lease.close());
            self.around.engine.leases.wait_for_starts().await;
            if is_unused() {
                self.change(|state| state.lease.vacate());
                self.is_copy_due.notify_one();
            }
        }
    }

    /// Returns to the lease if the standby can become current. Sync calls then wait for the journal.
    fn promise(&self) -> Result<()> {
        let (version, journal) = {
            let mut state = lock(&self.state);
            self.check_journal(&mut state);
            (state.lease.next_promise(state.stored.duty.standby.is_manual, self.now()), state.journal.clone())
        };
        let Some(version) = version else { return Ok(()) };
        self.store(|stored| (stored.promised, stored.journal) = (version, journal))?;
        self.change(|state| state.lease.promise(version));
        Ok(())
    }

    /// Requests a planned handover, and waits while the managers work on it. Once they see the host go, its lease would end before its
    /// containers have saved their state.
    pub(super) async fn step_down(&self) {
        if !self.volumes.iter().any(|name| self.is_used(name)) {
            return;
        }
        let may_go_on = |state: &State| {
            !state.has_ended && state.stored.duty.standby.step != StandbyStep::Outdated && self.is_leaving(state)
        };
        lock(&self.state).leaving_until = self.now() + LEASE;
        while may_go_on(&lock(&self.state)) {
            tokio::time::sleep(POLL).await;
        }
    }

    /// Prepares the end of the daemon. The leader may end the standby meanwhile, after which no copy is sent and no request is answered.
    pub(super) async fn stop(&self, limit: Duration, has_containers: bool) {
        if has_containers && self.is_synchronous() {
            // The journal continues without a daemon.
            let asked = tokio::time::timeout(ANSWER, self.ask_for_farewell()).await;
            if !matches!(asked, Ok(Ok(()))) {
                tracing::warn!(
                    volumes = self.volumes.join(", "),
                    ?asked,
                    "standbys: no last lease; the containers freeze until the next daemon starts"
                );
            }
            return;
        }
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

    /// Lets the containers run while the daemon restarts. If it does not, they stop properly before the standby takes over.
    async fn ask_for_farewell(&self) -> Result<()> {
        let (engine, sent) = (&self.around.engine, self.now());
        let answer = self.link()?.call(VolumeCall { id: self.id, request: VolumeRequest::Farewell }).await?;
        if answer != VolumeAnswer::Lease(LeaseAnswer::Granted) {
            return Err(EngineError::new(Code::Unavailable, "the standby takes over"));
        }
        self.change(|state| state.lease.farewell(sent));
        engine.extend_leases(&self.volumes).await?;
        engine.stop_later(&self.volumes, sent + FAREWELL / 2).await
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
            // A program that waits in a sync call cannot be killed.
            let (kept, synchronous) = (self.volumes.clone(), self.volumes.clone());
            engine.volumes.mounts.set_duty(self.id, MountDuty { kept, synchronous, rule: SyncRule::Fail });
            engine.volumes.mounts.refresh().await;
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
                engine.volumes.mounts.set_duty(self.id, MountDuty::default());
                engine.volumes.mounts.refresh().await;
                engine.leases.wait_for_starts().await;
                if engine.renew_leases(&self.volumes).await.is_ok() {
                    let journal = lock(&self.state).journal.take();
                    super::rounds::end_journal(engine, journal).await;
                    engine.unmount_unused().await;
                    self.is_finished.send_replace(true);
                    return;
                }
            }
            tokio::time::sleep(HEARTBEAT).await;
        }
    }
}
