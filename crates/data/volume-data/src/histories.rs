//! Sends the changes that mounts have recorded to the targets of their backups. No container waits for that.
//!
//! A backup begins a history, the server of the mounts writes it to a [spool](skep_journal::spool), and the leader repeats the orders with
//! the targets. They are only in memory, because they have keys.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_engine::Engine;
use skep_engine::volumes::MountDuty;
use skep_journal::control::Request;
use skep_journal::spool::{self, Waiting};
use skep_types::backup::BackupFailure;
use skep_types::clock::now;
use skep_types::journal::PeriodicCause;
use skep_types::sync::lock;
use skep_types::volume_history::{HistoryOrder, HistoryReport};
use skep_types::{MoveId, Time};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;
use tokio::time::Instant;

/// Interval at which changes are sent. With the time for that, the loss of all hosts costs at most a minute.
const INTERVAL: Duration = Duration::from_secs(30);
/// Interval at which the target learns that nothing has changed.
const IDLE: Duration = Duration::from_hours(1);
/// Age of the oldest change outside of the target from which users hear about it.
const LATE: Duration = Duration::from_secs(90);
/// Times without an order after which volumes are no longer kept mounted, and after which nothing is sent. The host may have left the swarm.
const ABANDONED: (Duration, Duration) = (Duration::from_secs(60), Duration::from_hours(24));
/// Time for which the last changes of a history that ends wait for their target.
const LAST_ATTEMPT: Duration = Duration::from_hours(1);
/// Max groups that are sent at once. Each has a segment in memory.
const AT_ONCE: usize = 4;
/// Names the duty for the mounts of all histories. No standby has this id.
const DUTY: MoveId = MoveId(0);

/// True if a container writes to one of these volumes without a mount. A history of the others would then be restored beside its older
/// files. Single files and projects do not count: most are settings or code, and their services would never have a history.
pub(crate) fn has_unrecorded(engine: &Engine, volumes: &[String]) -> bool {
    volumes.iter().filter_map(|name| obstacle(engine, name)).any(|cause| !cause.is_static())
}

/// Returns the reason why the containers of a volume use it without a mount.
fn obstacle(engine: &Engine, name: &String) -> Option<PeriodicCause> {
    if engine.volumes.mounts.state(name).is_some() {
        return None;
    }
    let is_used = !engine.writers(std::slice::from_ref(name)).is_empty();
    engine.volumes.unmounted_cause(name, is_used).filter(|cause| is_used || cause.is_static())
}

/// Sends a request to the server of the mounts. Without one, there are no histories. Blocks.
fn call(engine: &Engine, request: &Request) -> io::Result<()> {
    match engine.volumes.mounts.connect() {
        Err(error) if error.kind() == ErrorKind::NotConnected => Ok(()),
        client => client?.call(request).map(drop),
    }
}

/// The progress of a group.
#[derive(Debug, Default)]
struct Progress {
    /// Time of the last cut that has reached the target.
    sent: Time,
    error: Option<String>,
}

/// The histories of volumes that are restored together.
struct Group {
    engine: Arc<Engine>,
    /// Without a target, the changes are deleted.
    order: HistoryOrder,
    progress: Mutex<Progress>,
    /// Held during a round.
    turn: Arc<tokio::sync::Mutex<()>>,
}

/// A group with the task that sends its changes.
struct Running {
    group: Arc<Group>,
    task: AbortHandle,
    is_ending: bool,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The histories of this host.
pub(crate) struct Histories {
    engine: Arc<Engine>,
    /// The groups, and the time of the last order.
    state: Mutex<(Vec<Running>, Option<Instant>)>,
    senders: Arc<Semaphore>,
}

impl Group {
    fn end_histories(&self) -> io::Result<()> {
        self.order.volumes.iter().try_for_each(|name| call(&self.engine, &Request::EndHistory(name.clone())))
    }

    fn waiting(&self) -> io::Result<Vec<(&String, Waiting)>> {
        let mut all = Vec::new();
        for name in &self.order.volumes {
            all.extend(spool::waiting(&self.engine.volumes.spools().join(name))?.into_iter().map(|file| (name, file)));
        }
        // The volumes of a group can be restored only as far as all of them have arrived.
        all.sort_by_key(|(name, file)| (file.since, *name, file.start));
        Ok(all)
    }

    /// Sends the changes so far. If there are any, or with `is_forced`, the target also learns that there are no others. Blocks.
    fn round(&self, is_forced: bool, runtime: &Handle) -> io::Result<()> {
        let (began, mounts, earlier) = (now(), &self.engine.volumes.mounts, self.waiting()?);
        let is_recorded = |name: &String| mounts.state(name).is_some_and(|state| state.history.is_some());
        let is_due = is_forced || began.since(lock(&self.progress).sent) >= IDLE;
        if self.order.volumes.iter().any(is_recorded) && has_unrecorded(&self.engine, &self.order.volumes) {
            self.end_histories()?;
        }
        if earlier.is_empty() && !(is_due && self.order.volumes.iter().any(is_recorded)) {
            return Ok(());
        }
        call(&self.engine, &Request::Cut(self.order.volumes.clone()))?;
        let mut files = self.waiting()?;
        // A journal that has a file, and is missing afterwards, has ended.
        mounts.refresh_now()?;
        files.retain(|(name, file)| file.is_closed(mounts.state(name).and_then(|state| state.history)));
        let mut target = crate::backups::HistoryTarget::new(&self.order, runtime.clone());
        for (name, file) in files {
            if let Some((changes, time)) = file.read()?.filter(|_changes| !self.order.to.is_empty()) {
                target.add(name, file.start, &changes, time)?;
            }
            std::fs::remove_file(&file.path)?;
        }
        *lock(&self.progress) = Progress { sent: began, error: None };
        Ok(())
    }

    /// Makes a round. Returns whether it has succeeded.
    async fn send(self: &Arc<Self>, senders: &Arc<Semaphore>, is_forced: bool) -> bool {
        let turn = (Arc::clone(&self.turn).lock_owned().await, Arc::clone(senders).acquire_owned().await);
        let (group, runtime) = (Arc::clone(self), Handle::current());
        let round = move || {
            let error = group.round(is_forced, &runtime).err().map(|error| error.to_string());
            let earlier = std::mem::replace(&mut lock(&group.progress).error, error.clone());
            if let Some(error) = error.as_ref().filter(|_error| earlier.is_none()) {
                let (volumes, to) = (group.order.volumes.join(", "), &group.order.to);
                tracing::warn!(volumes, to, error, "backups: changes do not reach their target; trying again");
            }
            drop(turn);
            error.is_none()
        };
        tokio::task::spawn_blocking(round).await.unwrap_or(false)
    }

    async fn keep_sending(self: Arc<Self>, senders: Arc<Semaphore>) {
        let mut tick = tokio::time::interval(INTERVAL);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tick.tick().await;
            self.send(&senders, false).await;
        }
    }

    /// Ends the histories, and sends their last changes.
    async fn end(self: Arc<Self>, senders: Arc<Semaphore>) {
        let group = Arc::clone(&self);
        // After an error, the directory stays, and the next order ends them again.
        let Ok(Ok(())) = tokio::task::spawn_blocking(move || group.end_histories()).await else { return };
        self.engine.unmount_unused().await;
        let limit = Instant::now() + LAST_ATTEMPT;
        while !self.send(&senders, false).await && Instant::now() < limit {
            tokio::time::sleep(INTERVAL).await;
        }
        for name in &self.order.volumes {
            // It fails if changes are left, which the next order deletes.
            let _ = std::fs::remove_dir(self.engine.volumes.spools().join(name));
        }
    }

    fn report(&self, name: &String) -> HistoryReport {
        let mount = self.engine.volumes.mounts.state(name);
        let end = mount.as_ref().and_then(|state| Some(state.history?.end));
        let dir = self.engine.volumes.spools().join(name);
        let is_possible = mount.is_some() && (end.is_some() || !has_unrecorded(&self.engine, &self.order.volumes));
        let can_record = is_possible && (end.is_some() || spool::has_space(&dir));
        let (oldest, progress) =
            (spool::waiting(&dir).into_iter().flatten().map(|file| file.since).min(), lock(&self.progress));
        let failure = match oldest.filter(|oldest| now().since(*oldest) > LATE) {
            Some(at) => Some((at, progress.error.as_deref().unwrap_or("the target is slower than the changes"))),
            None => (is_possible && !can_record).then(|| (now(), "its node has too little free space")),
        };
        HistoryReport {
            end,
            can_record,
            obstacle: obstacle(&self.engine, name),
            failure: failure.map(|(at, text)| BackupFailure { at, text: text.to_owned() }),
        }
    }
}

impl Histories {
    pub(crate) fn new(engine: Arc<Engine>) -> Self {
        Self { engine, state: Mutex::default(), senders: Arc::new(Semaphore::new(AT_ONCE)) }
    }

    fn start(&self, order: HistoryOrder, earlier: &[Running], is_ending: bool) -> Running {
        let shares = |other: &&Running| other.group.order.volumes.iter().any(|name| order.volumes.contains(name));
        let turn = earlier.iter().find(shares).map(|other| Arc::clone(&other.group.turn)).unwrap_or_default();
        let group = Arc::new(Group { engine: Arc::clone(&self.engine), order, progress: Mutex::default(), turn });
        let (own, senders) = (Arc::clone(&group), Arc::clone(&self.senders));
        let task = if is_ending { tokio::spawn(own.end(senders)) } else { tokio::spawn(own.keep_sending(senders)) };
        Running { group, task: task.abort_handle(), is_ending }
    }

    /// Returns the volumes that have a spool.
    fn spooled(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.engine.volumes.spools()).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
    }

    /// Deletes the changes of some volumes, except those that a group has.
    fn discard(&self, groups: &mut Vec<Running>, mut volumes: Vec<String>) {
        groups.retain(|running| !running.task.is_finished());
        volumes.retain(|name| groups.iter().all(|running| !running.group.order.volumes.contains(name)));
        if !volumes.is_empty() {
            groups.push(self.start(HistoryOrder { volumes, ..HistoryOrder::default() }, &[], true));
        }
    }

    /// Notes that the leader takes this host for the holder of some volumes. If that fails, their histories only end earlier.
    async fn confirm(&self, volumes: Vec<String>) {
        let engine = Arc::clone(&self.engine);
        if volumes.iter().any(|name| engine.volumes.mounts.state(name).is_some()) {
            let _ = tokio::task::spawn_blocking(move || call(&engine, &Request::Confirm(volumes))).await;
        }
    }

    /// Keeps exactly these histories. Returns the state of each volume.
    pub(crate) async fn order(&self, orders: Vec<HistoryOrder>) -> Vec<(String, HistoryReport)> {
        self.confirm(orders.iter().flat_map(|order| order.volumes.clone()).collect()).await;
        // The leader must not take a history for ended that the last backup has begun.
        self.engine.volumes.mounts.refresh().await;
        let (ordered, spooled) = (BTreeSet::from_iter(orders.iter().flat_map(|order| order.volumes.clone())), self.spooled());
        let is_recorded = |name: &String| self.engine.volumes.mounts.state(name).is_some_and(|state| state.history.is_some());
        let kept = orders.iter().filter(|order| order.keeps_mounts).flat_map(|order| order.volumes.clone()).filter(is_recorded);
        self.engine.volumes.mounts.set_duty(DUTY, MountDuty { kept: kept.collect(), ..MountDuty::default() });
        let mut state = lock(&self.state);
        let (mut earlier, mut groups) = (std::mem::take(&mut state.0), Vec::new());
        for order in orders {
            let same = earlier.iter().position(|running| !running.is_ending && running.group.order == order);
            groups.push(same.map(|index| earlier.swap_remove(index)).unwrap_or_else(|| self.start(order, &earlier, false)));
        }
        let reports = groups
            .iter()
            .flat_map(|Running { group, .. }| group.order.volumes.iter().map(|name| (name.clone(), group.report(name))));
        let reports = reports.collect();
        for running in earlier {
            let mut order = running.group.order.clone();
            order.volumes.retain(|name| !ordered.contains(name));
            if running.is_ending && order == running.group.order {
                groups.push(running);
            } else if !order.volumes.is_empty() {
                groups.push(self.start(order, &[running], true));
            }
        }
        self.discard(&mut groups, spooled);
        *state = (groups, Some(Instant::now()));
        reports
    }

    /// Sends the changes of some volumes so far. The target shows how far that has succeeded.
    pub(crate) async fn flush(&self, volumes: &[String]) {
        let has_any = |group: &Arc<Group>| group.order.volumes.iter().any(|name| volumes.contains(name));
        let groups = Vec::from_iter(lock(&self.state).0.iter().map(|running| Arc::clone(&running.group)).filter(has_any));
        self.confirm(volumes.to_vec()).await;
        for group in groups {
            group.send(&self.senders, true).await;
        }
    }

    /// Gives up what no manager orders any more, as long as the daemon runs.
    pub(crate) async fn expire(&self) {
        loop {
            tokio::time::sleep(ABANDONED.0).await;
            let silence = lock(&self.state).1.map(|ordered| ordered.elapsed());
            if silence >= Some(ABANDONED.1) {
                self.order(Vec::new()).await;
            } else if silence.is_none_or(|silence| silence >= ABANDONED.0) {
                self.engine.volumes.mounts.set_duty(DUTY, MountDuty::default());
                let removed = self.spooled().into_iter().filter(|name| self.engine.volumes.get(name).is_err()).collect();
                self.discard(&mut lock(&self.state).0, removed);
            }
        }
    }
}
