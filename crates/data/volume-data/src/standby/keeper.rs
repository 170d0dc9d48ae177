//! The node that keeps a standby: grants the lease, receives copies, and turns the last one into volumes when it takes over.

use std::io::{self, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_engine::error::{Result, conflict, internal};
use skep_journal::JournalCopy;
use skep_task::lease::{FAREWELL, FORMER_LEASE, LEASE, StandbyLease};
use skep_types::container::TASK_LABEL;
use skep_types::host::RESERVE;
use skep_types::moving::{ImageOrder, OrderState};
use skep_types::standby::{CopyAge, LeaseAnswer, StandbyDuty, StandbyReport, StandbyStep, StepRequest};
use skep_types::sync::lock;
use skep_types::volume_call::{VolumeAnswer, VolumeRequest};
use skep_types::{JournalId, MoveId, NodeId, Time};
use tokio::sync::{mpsc, watch};

use super::copy::{Journals, VolumeCopies};
use super::{StoredDuty, Surroundings};
use crate::moving::{ImageFetch, PieceReader, blocking, reason_of};

/// Interval at which the image is checked, and fetched again after a failure. Unused images are deleted after a day.
const IMAGE_CHECK: Duration = Duration::from_secs(60);

/// Time by which this node's clock may be ahead of the leader's. With more, the last write of a task can prevent the return of its volume.
const CLOCK_ERROR: Duration = Duration::from_millis(100);

/// Max time for which a daemon that stops waits until its standbys are outdated. The leader asks for reports once a second.
const WITHDRAWAL: Duration = Duration::from_secs(3);
/// Interval for checking that, and the time that the primary gets to learn it, too.
const POLL: Duration = Duration::from_millis(50);

/// Progress of turning the copy into volumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Installation {
    Waiting,
    Working,
    Complete,
}

struct State {
    stored: StoredDuty,
    lease: StandbyLease,
    /// Time of the complete copy.
    time: Option<Time>,
    size: Option<u64>,
    lacks_space: bool,
    installation: Installation,
    error: Option<String>,
    /// The reason why the volumes must not return to their directories. It does not prevent a takeover from a lost primary.
    changed: Option<String>,
    /// The reason why the copy does not fit into a directory.
    misfit: Option<String>,
    /// The image of the task, and the time of the last attempt to get it.
    image: Option<(ImageOrder, Arc<ImageFetch>, Duration)>,
    has_changes: bool,
    /// The daemon is about to end.
    is_withdrawn: bool,
    has_ended: bool,
}

pub(super) struct Keeper {
    around: Arc<Surroundings>,
    id: MoveId,
    /// The only node that may call.
    pub(super) primary: NodeId,
    volumes: Vec<String>,
    /// Never locked while the disk works, because heartbeats need it.
    state: Mutex<State>,
    /// Held while the state is written to disk.
    writing: Mutex<()>,
    copies: Mutex<VolumeCopies>,
    journals: Journals,
    /// Changes when a pass that is being received must end. Its sender may have lost its power.
    turn: watch::Sender<()>,
}

impl Keeper {
    pub(super) fn start(around: Arc<Surroundings>, stored: StoredDuty) -> Arc<Self> {
        let standby = stored.duty.standby.clone();
        let dir = around.engine.volumes.standby_dir(standby.id);
        let mut lease = StandbyLease::new(standby.step, standby.version, around.engine.uptime());
        stored.farewell.into_iter().for_each(|granted| lease.inherit_farewell(granted));
        let copies = VolumeCopies::open(dir, &standby.volumes);
        let (time, installation, journals) = (copies.time(), Installation::Waiting, copies.journals());
        let state = Mutex::new(State {
            stored,
            lease,
            time,
            size: None,
            lacks_space: false,
            installation,
            error: None,
            changed: None,
            misfit: None,
            image: None,
            has_changes: copies.has_changes(),
            is_withdrawn: false,
            has_ended: false,
        });
        let (copies, turn) = (Mutex::new(copies), watch::Sender::new(()));
        let (id, primary, volumes) = (standby.id, standby.primary, standby.volumes);
        let keeper = Arc::new(Self { around, id, primary, volumes, state, writing: Mutex::default(), copies, journals, turn });
        let resuming = Arc::clone(&keeper);
        // An error shows again in the next commit.
        tokio::spawn(async move { resuming.run(|_, copies| Ok(copies.apply())).await });
        keeper
    }

    /// Returns the standby with whose copy this one begins.
    pub(super) fn continues(&self) -> Option<MoveId> {
        lock(&self.state).stored.duty.continues
    }

    /// Returns a journal that the primary may write.
    pub(super) fn journal(&self, id: JournalId) -> Option<Arc<JournalCopy>> {
        self.journals.find(id)
    }

    /// Requests that the standby becomes outdated if sync calls wait for it, and waits for that.
    pub(super) async fn withdraw(&self) {
        let limit = self.now() + WITHDRAWAL;
        let is_awaited = || {
            let state = lock(&self.state);
            let standby = &state.stored.duty.standby;
            standby.step == StandbyStep::Current && !standby.synchronous.is_empty() && state.lease.is_in_use(self.now())
        };
        if is_awaited() {
            lock(&self.state).is_withdrawn = true;
            while is_awaited() && self.now() < limit {
                tokio::time::sleep(POLL).await;
            }
            tokio::time::sleep(POLL).await;
        }
    }

    fn now(&self) -> Duration {
        self.around.engine.uptime()
    }

    /// Changes the stored values, and writes them to disk.
    fn store(&self, change: impl FnOnce(&mut State)) -> Result<()> {
        self.around.store(&self.writing, || {
            let mut state = lock(&self.state);
            change(&mut state);
            (!state.has_ended).then(|| state.stored.clone())
        })
    }

    /// Follows an order of the leader.
    pub(super) fn follow(self: &Arc<Self>, duty: StandbyDuty) {
        let (step, version) = (duty.standby.step, duty.standby.version);
        let is_new = {
            let state = lock(&self.state);
            // An order that could not be written is tried again.
            version > state.lease.step().1 && version >= state.stored.duty.standby.version
        };
        if is_new {
            let written = self.store(|state| {
                state.stored.farewell.take_if(|granted| self.now() >= *granted + 2 * FAREWELL);
                state.stored.duty = duty;
            });
            let mut state = lock(&self.state);
            state.error = written.err().map(|error| error.message);
            if state.error.is_none() {
                state.lease.follow(step, version);
            }
        }
        let mut state = lock(&self.state);
        if state.lease.step().0 == StandbyStep::Installing && state.installation == Installation::Waiting {
            state.installation = Installation::Working;
            let keeper = Arc::clone(self);
            tokio::spawn(async move {
                let result = keeper.work(|keeper, copies| keeper.install(copies)).await;
                if let Err(error) = &result {
                    tracing::warn!(volumes = keeper.volumes.join(", "), %error, "standbys: the copy cannot take over");
                }
                let mut state = lock(&keeper.state);
                state.installation = if result.is_ok() { Installation::Complete } else { Installation::Waiting };
                state.error = result.err().map(|error| error.message);
            });
        }
    }

    /// Gets the image of the task, so that it starts at once after a takeover.
    pub(super) fn fetch(&self, order: ImageOrder) {
        let (mut state, now) = (lock(&self.state), self.now());
        if state
            .image
            .as_ref()
            .is_some_and(|(known, fetch, at)| *known == order && (fetch.is_loading() || now < *at + IMAGE_CHECK))
        {
            return;
        }
        if let Some(OrderState::Failed(error)) = state.image.as_ref().map(|(_, fetch, _)| fetch.state()) {
            tracing::warn!(image = order.image, error, "standbys: the image of the task is missing; trying again");
        }
        let fetch = Arc::new(ImageFetch::default());
        fetch.work(&self.around.images, order.clone());
        state.image = Some((order, fetch, now));
    }

    pub(super) fn report(&self) -> StandbyReport {
        let unrelated = self.check_names().err().map(|error| error.message);
        let failure = self.journals.failure();
        let (state, now) = (lock(&self.state), self.now());
        // The check may have taken the files that are being installed for foreign ones.
        let unrelated = unrelated.filter(|_error| state.installation == Installation::Waiting);
        let standby = &state.stored.duty.standby;
        // A primary whose journal does not arrive gives up its standby, so the copy is as new as the last sign of that primary.
        let heard = state.lease.since_heartbeat(now).filter(|_time| standby.is_in_sync());
        let age = state.time.map(|time| skep_types::clock::now().since(time).min(heard.unwrap_or(Duration::MAX)));
        let copy = age.map(|age| CopyAge { age, missing: state.lease.missing(age, now), size: state.size });
        let differs = failure.as_ref().is_some_and(|(_, differs)| *differs);
        let is_unfit = match standby.step {
            StandbyStep::Current => differs || (state.is_withdrawn && state.lease.is_in_use(now)),
            StandbyStep::TakingOver => differs && standby.accepted_age.is_none(),
            StandbyStep::Outdated | StandbyStep::Installing => false,
        };
        let request = match state.installation {
            Installation::Complete => Some(StepRequest::Switch),
            _ if is_unfit => Some(StepRequest::MarkOutdated),
            _ => state.lease.request(copy.is_some(), now),
        };
        StandbyReport {
            id: self.id,
            version: state.lease.step().1,
            request,
            copy,
            unheard: state.lease.unheard(now),
            lacks_space: state.lacks_space || failure.is_some_and(|(error, _)| error.kind() == io::ErrorKind::StorageFull),
            has_changes: state.has_changes,
            changed: state.changed.clone(),
            error: state.error.clone().or(unrelated).or_else(|| state.misfit.clone()),
            ..StandbyReport::default()
        }
    }

    /// Fails if a takeover would replace a volume that has nothing to do with the task. Files that a move or a failover has left have a
    /// generation. Those of earlier releases have no origin, so only their containers identify them.
    fn check_names(&self) -> Result<()> {
        let engine = &self.around.engine;
        for name in self.volumes.iter().filter(|name| !engine.volumes.has_installed(self.id, name)) {
            let Ok(volume) = engine.volumes.get(name) else { continue };
            let users = engine.containers().into_iter().filter(|container| container.uses_any(std::slice::from_ref(name)));
            if let Some(user) = users.map(|user| user.info()).find(|user| !user.config.labels.contains_key(TASK_LABEL)) {
                let user = user.name.trim_start_matches('/');
                return Err(conflict(format!(
                    "a takeover would replace its own volume {name}, which the container {user} uses: remove both there, or exclude \
                     the node with a constraint"
                )));
            }
            let is_unrecorded = volume.stamp.generation == 0 && volume.stamp.origin.0 != 0;
            if (is_unrecorded || engine.volumes.has_other_directory(name)) && engine.volumes.has_content(&volume) == Some(true)
            {
                return Err(conflict(format!(
                    "a takeover would replace its own volume {name}: remove that volume there, or exclude the node with a constraint"
                )));
            }
        }
        Ok(())
    }

    /// Names a file that a user has changed in a directory since the failover. The return of its volume would take it away.
    fn find_change(&self) -> Option<String> {
        let after = lock(&self.state).stored.duty.left_at?.after(CLOCK_ERROR).0;
        let mut paths = self.volumes.iter().filter_map(|name| self.around.engine.volumes.directory_path(name));
        paths.find_map(|path| Some(skep_archive::changed_after(&path, after).ok()??.display().to_string()))
    }

    /// Names a directory that contains a mount, or is on another disk and lacks space. A takeover would fail while it replaces the files.
    fn find_misfit(&self, copies: &VolumeCopies) -> Option<String> {
        let device = |path: &Path| std::fs::metadata(path).ok().map(|found| found.dev());
        let inner = self.volumes.iter().find_map(|name| self.around.engine.volumes.inner_mount(name));
        inner.or_else(|| {
            self.volumes.iter().find_map(|name| {
                let (path, files) = (self.around.engine.volumes.directory_path(name)?, copies.files(name));
                (device(&path)? != device(&files)?).then_some(())?;
                let room = (self.around.free)(&path).ok()?.saturating_add(skep_archive::size(&path).ok()?);
                let text = || format!("the disk of {} lacks the space for volume {name}: free some there", path.display());
                (skep_archive::size(&files).ok()? > room).then(text)
            })
        })
    }

    /// Works on the copies, after the previous work has ended.
    async fn work<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self, &mut VolumeCopies) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.turn.send_replace(());
        self.run(work).await
    }

    async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self, &mut VolumeCopies) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let keeper = Arc::clone(self);
        let locked = move || {
            let mut copies = lock(&keeper.copies);
            let result = work(&keeper, &mut copies);
            let mut state = lock(&keeper.state);
            (state.time, state.has_changes) = (copies.time(), copies.has_changes());
            result
        };
        blocking(locked).await
    }

    /// Rejects changes of copies that are about to be used or removed.
    fn accept_changes(&self) -> Result<()> {
        let state = lock(&self.state);
        match state.has_ended || state.is_withdrawn || state.lease.step().0 == StandbyStep::Installing {
            true => Err(conflict("the standby accepts no more copies")),
            false => Ok(()),
        }
    }

    fn failure(&self, operation: &str, error: io::Error) -> skep_engine::error::EngineError {
        internal(&format!("{operation} on {}", self.around.engine.facts().hostname), error)
    }

    /// Grants or refuses the lease.
    pub(super) fn heartbeat(&self) -> LeaseAnswer {
        let mut state = lock(&self.state);
        // No primary of 0.3.0 gets a journal.
        let lease = if state.stored.duty.journal_group.is_some() { LEASE } else { FORMER_LEASE };
        state.lease.heartbeat(lease, self.now())
    }

    /// Grants or refuses the last lease of a daemon. Blocks.
    fn farewell(&self) -> Result<LeaseAnswer> {
        let now = self.now();
        let answer = lock(&self.state).lease.heartbeat(FAREWELL, now);
        self.store(|state| state.stored.farewell = state.stored.farewell.max(Some(now))).map(|()| answer)
    }

    /// Answers a call of the primary.
    pub(super) async fn answer(self: &Arc<Self>, request: VolumeRequest) -> Result<VolumeAnswer> {
        match request {
            VolumeRequest::Heartbeat => Ok(VolumeAnswer::Lease(self.heartbeat())),
            VolumeRequest::Farewell => {
                let keeper = Arc::clone(self);
                blocking(move || keeper.farewell()).await.map(VolumeAnswer::Lease)
            }
            VolumeRequest::Release => Ok(VolumeAnswer::Released(lock(&self.state).lease.release(self.now()))),
            VolumeRequest::Heartbeats(_) | VolumeRequest::Storage(_) | VolumeRequest::Needed => {
                Err(conflict("the call is not one for a single standby"))
            }
            VolumeRequest::List { volume, block, offset } => {
                self.accept_changes()?;
                let list = move |keeper: &Self, copies: &mut VolumeCopies| {
                    keeper.accept_changes()?;
                    if let Some(former) = keeper.continues().and_then(|id| keeper.around.engine.volumes.kept_copy(id, &volume))
                    {
                        copies.adopt(&volume, &former).map_err(|e| keeper.failure("use the copy of the former standby", e))?;
                    }
                    let piece = copies.list(&volume, block, offset);
                    piece.map_err(|e| keeper.failure(&format!("read the copy of volume {volume}"), e))
                };
                Ok(VolumeAnswer::Piece(self.work(list).await?.into()))
            }
            VolumeRequest::OpenJournal(id) => {
                let open = move |keeper: &Self, copies: &mut VolumeCopies| {
                    keeper.accept_changes()?;
                    copies.open_journal(id).map_err(|e| keeper.failure("begin a journal", e))
                };
                self.work(open).await.map(|()| VolumeAnswer::Done)
            }
            VolumeRequest::JournalNames(id, piece) => {
                let add = move |keeper: &Self, copies: &mut VolumeCopies| {
                    copies.add_names(id, &piece.0).map_err(|e| keeper.failure("store the names of a journal", e))
                };
                self.work(add).await.map(|()| VolumeAnswer::Done)
            }
            VolumeRequest::Commit { age, digests, is_last_of, released, journal } => {
                self.accept_changes()?;
                let time = Time(skep_types::clock::now().0.saturating_sub(i64::try_from(age.as_nanos()).unwrap_or(i64::MAX)));
                let commit = move |keeper: &Self, copies: &mut VolumeCopies| {
                    keeper.accept_changes()?;
                    if journal.as_ref().is_some_and(|mark| !copies.has_journal(mark, digests.len())) {
                        return Ok(VolumeAnswer::Missing);
                    }
                    copies.commit(time, &digests, journal).map_err(|e| keeper.failure("store the copy", e))?;
                    let changed = keeper.find_change();
                    {
                        // The passes are on disk, so the copy counts from now on.
                        let mut state = lock(&keeper.state);
                        (state.time, state.changed) = (copies.time(), changed);
                        state.lease.copied(is_last_of, released);
                    }
                    copies.apply().and_then(|()| copies.compare()).map_err(|e| keeper.failure("update the copy", e))?;
                    let (size, misfit) = (copies.size(), keeper.find_misfit(copies));
                    let mut state = lock(&keeper.state);
                    (state.size, state.misfit) = (size, misfit);
                    Ok(VolumeAnswer::Done)
                };
                self.work(commit).await
            }
        }
    }

    /// Receives a pass.
    pub(super) async fn receive(
        self: &Arc<Self>,
        volume: String,
        mut bytes: mpsc::Receiver<Vec<u8>>,
    ) -> Result<Option<Vec<u8>>> {
        self.accept_changes()?;
        self.turn.send_replace(());
        let (mut turn, (sender, pieces)) = (self.turn.subscribe(), mpsc::channel(1));
        let forward = async move {
            let all = async {
                while let Some(piece) = bytes.recv().await
                    && sender.send(piece).await.is_ok()
                {}
            };
            tokio::select! {
                () = all => {}
                _ = turn.changed() => {}
            }
        };
        let store = move |keeper: &Self, copies: &mut VolumeCopies| {
            keeper.accept_changes()?;
            let free = (keeper.around.free)(&keeper.around.engine.config().data_root);
            let mut input = BufReader::new(PieceReader::new(pieces));
            let digest = free.and_then(|free| copies.receive(&volume, &mut input, free.saturating_sub(RESERVE)));
            lock(&keeper.state).lacks_space = digest.as_ref().is_err_and(|e| e.kind() == io::ErrorKind::StorageFull);
            digest.map_err(|e| {
                let reason = reason_of(&e);
                keeper.failure(&format!("receive volume {volume}"), e).because(reason)
            })
        };
        Ok(tokio::join!(forward, self.run(store)).1?.map(Vec::from))
    }

    /// Uses the copies as volumes. Can be repeated.
    fn install(&self, copies: &mut VolumeCopies) -> Result<()> {
        let engine = &self.around.engine;
        if let Some(user) = engine.writers(&self.volumes).first() {
            return Err(conflict(format!("the container {} uses a volume of the same name: stop it", user.info().name)));
        }
        self.check_names()?;
        copies.finish().map_err(|e| self.failure("update the copy", e))?;
        if copies.time().is_none() {
            return Err(conflict("the copy is not complete"));
        }
        self.volumes.iter().try_for_each(|name| engine.volumes.install_from(self.id, name, &copies.files(name)))
    }

    /// Keeps a complete copy for a day. It may be the last one.
    pub(super) async fn end(self: &Arc<Self>) {
        lock(&self.state).has_ended = true;
        let keep = |keeper: &Self, copies: &mut VolumeCopies| {
            copies.finish().map_err(|e| keeper.failure("update the copy", e))?;
            let Some(time) = copies.time() else { return Ok(()) };
            let volumes = &keeper.around.engine.volumes;
            keeper.volumes.iter().try_for_each(|name| volumes.keep(keeper.id, name, &copies.files(name), time))
        };
        if let Err(error) = self.work(keep).await {
            tracing::warn!(%error, "standbys: the copy of an ended standby is deleted at once");
        }
    }
}
