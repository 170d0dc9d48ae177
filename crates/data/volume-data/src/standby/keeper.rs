//! The node that keeps a standby: grants the lease, receives copies, and turns the last one into volumes when it takes over.

use std::io::{self, BufReader};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_engine::error::{Result, conflict, internal};
use skep_task::lease::StandbyLease;
use skep_types::container::TASK_LABEL;
use skep_types::moving::{ImageOrder, OrderState};
use skep_types::standby::{CopyAge, LeaseAnswer, StandbyDuty, StandbyReport, StandbyStep, StepRequest};
use skep_types::sync::lock;
use skep_types::volume_call::{VolumeAnswer, VolumeRequest};
use skep_types::{MoveId, NodeId, Time};
use tokio::sync::{mpsc, watch};

use super::copy::{self, VolumeCopies};
use super::{StoredDuty, Surroundings};
use crate::moving::{ImageFetch, PieceReader, RESERVE, blocking, reason_of};

/// Interval at which the image is checked, and fetched again after a failure. Unused images are deleted after a day.
const IMAGE_CHECK: Duration = Duration::from_secs(60);

/// Time by which this node's clock may be ahead of the leader's. With more, the last write of a task can prevent the return of its volume.
const CLOCK_ERROR: Duration = Duration::from_millis(100);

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
    /// The image of the task, and the time of the last attempt to get it.
    image: Option<(ImageOrder, Arc<ImageFetch>, Duration)>,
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
    copies: Mutex<VolumeCopies>,
    /// Changes when a pass that is being received must end. Its sender may have lost its power.
    turn: watch::Sender<()>,
}

impl Keeper {
    pub(super) fn start(around: Arc<Surroundings>, stored: StoredDuty) -> Arc<Self> {
        let standby = stored.duty.standby.clone();
        let dir = around.engine.volumes.standby_dir(standby.id);
        let lease = StandbyLease::new(standby.step, standby.version, around.engine.uptime());
        let (time, installation) = (copy::time(&dir), Installation::Waiting);
        let state = Mutex::new(State {
            stored,
            lease,
            time,
            size: None,
            lacks_space: false,
            installation,
            error: None,
            changed: None,
            image: None,
            has_ended: false,
        });
        let copies = Mutex::new(VolumeCopies::open(dir, &standby.volumes));
        let turn = watch::Sender::new(());
        Arc::new(Self { around, id: standby.id, primary: standby.primary, volumes: standby.volumes, state, copies, turn })
    }

    fn now(&self) -> Duration {
        self.around.engine.uptime()
    }

    /// Follows an order of the leader.
    pub(super) fn follow(self: &Arc<Self>, duty: StandbyDuty) {
        let (step, version) = (duty.standby.step, duty.standby.version);
        if version > lock(&self.state).stored.duty.standby.version {
            let stored = StoredDuty { duty, promised: 0 };
            let written = stored.write(&self.around.engine.volumes);
            let mut state = lock(&self.state);
            state.error = written.as_ref().err().map(|error| error.message.clone());
            if written.is_ok() {
                state.stored = stored;
                state.lease.follow(step, version);
            }
        }
        let mut state = lock(&self.state);
        if state.lease.step().0 == StandbyStep::Installing && state.installation == Installation::Waiting {
            state.installation = Installation::Working;
            let keeper = Arc::clone(self);
            tokio::spawn(async move {
                let result = keeper.work(|keeper, copies| keeper.install(copies)).await;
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
        let (state, now) = (lock(&self.state), self.now());
        let copy = state.time.map(|time| skep_types::clock::now().since(time)).map(|age| CopyAge {
            age,
            missing: state.lease.missing(age, now),
            size: state.size,
        });
        let request = match state.installation {
            Installation::Complete => Some(StepRequest::Switch),
            _ => state.lease.request(copy.is_some(), now),
        };
        StandbyReport {
            id: self.id,
            version: state.lease.step().1,
            request,
            copy,
            unheard: state.lease.unheard(now),
            frozen: Vec::new(),
            lacks_space: state.lacks_space,
            changed: state.changed.clone(),
            error: state.error.clone().or(unrelated),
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
            lock(&keeper.state).time = copies.time();
            result
        };
        blocking(locked).await
    }

    /// Rejects changes of copies that are about to be used or removed.
    fn accept_changes(&self) -> Result<()> {
        let state = lock(&self.state);
        match state.has_ended || state.lease.step().0 == StandbyStep::Installing {
            true => Err(conflict("the standby accepts no more copies")),
            false => Ok(()),
        }
    }

    fn failure(&self, operation: &str, error: io::Error) -> skep_engine::error::EngineError {
        internal(&format!("{operation} on {}", self.around.engine.facts().hostname), error)
    }

    /// Grants or refuses the lease.
    pub(super) fn heartbeat(&self) -> LeaseAnswer {
        lock(&self.state).lease.heartbeat(self.now())
    }

    /// Answers a call of the primary.
    pub(super) async fn answer(self: &Arc<Self>, request: VolumeRequest) -> Result<VolumeAnswer> {
        match request {
            // Only primaries of 0.3.0 send this.
            VolumeRequest::Heartbeat => Ok(VolumeAnswer::Lease(self.heartbeat())),
            VolumeRequest::Release => Ok(VolumeAnswer::Released(lock(&self.state).lease.release(self.now()))),
            VolumeRequest::Heartbeats(_) | VolumeRequest::Storage(_) | VolumeRequest::Needed => {
                Err(conflict("the call is not one for a single standby"))
            }
            VolumeRequest::List { volume, block, offset } => {
                self.accept_changes()?;
                let list = move |keeper: &Self, copies: &mut VolumeCopies| {
                    keeper.accept_changes()?;
                    let piece = copies.list(&volume, block, offset);
                    piece.map_err(|e| keeper.failure(&format!("read the copy of volume {volume}"), e))
                };
                Ok(VolumeAnswer::Piece(self.work(list).await?.into()))
            }
            VolumeRequest::Commit { age, digests, is_last_of, released } => {
                self.accept_changes()?;
                let time = Time(skep_types::clock::now().0.saturating_sub(i64::try_from(age.as_nanos()).unwrap_or(i64::MAX)));
                let commit = move |keeper: &Self, copies: &mut VolumeCopies| {
                    keeper.accept_changes()?;
                    copies.commit(time, &digests).map_err(|e| keeper.failure("store the copy", e))?;
                    let changed = keeper.find_change();
                    {
                        // The passes are on disk, so the copy counts from now on.
                        let mut state = lock(&keeper.state);
                        (state.time, state.changed) = (copies.time(), changed);
                        state.lease.copied(is_last_of, released);
                    }
                    copies.apply().map_err(|e| keeper.failure("update the copy", e))?;
                    let size = copies.size();
                    lock(&keeper.state).size = size;
                    Ok(())
                };
                self.work(commit).await.map(|()| VolumeAnswer::Done)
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
        copies.apply().map_err(|e| self.failure("update the copy", e))?;
        if copies.time().is_none() {
            return Err(conflict("the copy is not complete"));
        }
        self.volumes.iter().try_for_each(|name| engine.volumes.install_from(self.id, name, &copies.files(name)))
    }

    /// Keeps a complete copy for a day. It may be the last one.
    pub(super) async fn end(self: &Arc<Self>) {
        lock(&self.state).has_ended = true;
        let keep = |keeper: &Self, copies: &mut VolumeCopies| {
            copies.apply().map_err(|e| keeper.failure("update the copy", e))?;
            let Some(time) = copies.time() else { return Ok(()) };
            let volumes = &keeper.around.engine.volumes;
            keeper.volumes.iter().try_for_each(|name| volumes.keep(keeper.id, name, &copies.files(name), time))
        };
        if let Err(error) = self.work(keep).await {
            tracing::warn!(%error, "standbys: the copy of an ended standby is deleted at once");
        }
    }
}
