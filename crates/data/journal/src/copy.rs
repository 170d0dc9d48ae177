//! A journal on the standby: stores the frames that arrive, and replays them in the background.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use skep_types::JournalId;
use skep_types::sync::lock;

use crate::log::Log;
use crate::names::{add_base, sync_base};
use crate::record::Head;
use crate::replay::Replay;

/// Age at which a segment is replayed although it is not full. Each replay costs several syncs.
const MAX_AGE: Duration = Duration::from_secs(5);
/// Max segments that wait for their replay. Further frames wait, which slows the writers on the primary.
const MAX_WAITING: usize = 4;
/// Max time for which a frame waits for that. The frames of other journals wait behind it.
const PATIENCE: Duration = Duration::from_millis(200);
/// Name of the file with the first difference from the primary's files. A restart must not make the copy count again.
const DIFFERENCE: &str = "difference";

#[derive(Debug)]
struct State {
    log: Log,
    /// The reason why no more frames are accepted.
    refusal: Option<Refusal>,
    /// A thread replays the segments.
    is_followed: bool,
    /// A replay may have been interrupted.
    is_resumed: bool,
}

#[derive(Debug)]
enum Refusal {
    /// The journal has ended as planned.
    Ended,
    /// The log cannot continue. The copy has everything that was acknowledged.
    Interrupted(io::Error),
    /// The files are not those of the primary.
    Differs(String),
}

/// The copy of a journal.
#[derive(Debug)]
pub struct JournalCopy {
    id: JournalId,
    dir: PathBuf,
    /// The directory that has the copy of each volume.
    files: PathBuf,
    state: Mutex<State>,
    /// Signals a closed or replayed segment, the first frame of a segment, and a refusal.
    changed: Condvar,
    /// `None` until the first replay, and after an error.
    replay: Mutex<Option<Replay>>,
}

impl JournalCopy {
    /// Opens the journal in a directory, or creates it. It changes the files only after [`follow`](Self::follow).
    ///
    /// # Errors
    /// Those of the disk.
    pub fn open(id: JournalId, dir: PathBuf, files: PathBuf) -> io::Result<Arc<Self>> {
        fs::create_dir_all(&dir)?;
        let log = Log::open(&dir, id)?;
        let refusal = fs::read_to_string(dir.join(DIFFERENCE)).ok().map(Refusal::Differs);
        let state = Mutex::new(State { is_resumed: log.synced() > 0, log, refusal, is_followed: false });
        Ok(Arc::new(Self { id, dir, files, state, changed: Condvar::new(), replay: Mutex::default() }))
    }

    /// Returns its id.
    #[must_use]
    pub fn id(&self) -> JournalId {
        self.id
    }

    /// Stores a piece of [`crate::base_names`]. It may name only these volumes.
    ///
    /// # Errors
    /// The piece is malformed, or the disk reports an error.
    pub fn add_names(&self, piece: &[u8], volumes: &[String]) -> io::Result<()> {
        add_base(&self.dir, piece, volumes)
    }

    /// Writes the names and the directory to the disk.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn complete_names(&self) -> io::Result<()> {
        sync_base(&self.dir)?;
        self.dir.ancestors().take(3).try_for_each(|dir| File::open(dir)?.sync_all())
    }

    /// Returns the position up to which the journal is on the disk.
    #[must_use]
    pub fn synced(&self) -> u64 {
        lock(&self.state).log.synced()
    }

    /// Returns the reason why the journal cannot continue, and whether the files are wrong.
    #[must_use]
    pub fn failure(&self) -> Option<(io::Error, bool)> {
        match lock(&self.state).refusal.as_ref()? {
            Refusal::Ended => None,
            Refusal::Interrupted(error) => Some((io::Error::new(error.kind(), error.to_string()), false)),
            Refusal::Differs(text) => Some((io::Error::other(format!("the copy differs from the original: {text}")), true)),
        }
    }

    fn refuse(&self, state: &mut State, refusal: Refusal) {
        if state.refusal.is_none() || matches!(refusal, Refusal::Differs(_)) {
            state.refusal = Some(refusal);
        }
        self.changed.notify_all();
    }

    /// Works on the log. An error ends the journal.
    fn change(&self, state: &mut State, work: impl FnOnce(&mut Log) -> io::Result<()>) {
        let before = (state.log.closed().len(), state.log.open_since());
        if let Err(error) = work(&mut state.log) {
            self.refuse(state, Refusal::Interrupted(error));
        }
        if before != (state.log.closed().len(), state.log.open_since()) {
            self.changed.notify_all();
        }
    }

    /// Adds a frame, unless the journal is refused.
    pub(crate) fn append(&self, head: &Head, frame: &[u8]) {
        let is_behind =
            |state: &mut State| state.is_followed && state.refusal.is_none() && state.log.closed().len() > MAX_WAITING;
        let waited = self.changed.wait_timeout_while(lock(&self.state), PATIENCE, is_behind);
        let mut state = waited.unwrap_or_else(PoisonError::into_inner).0;
        if state.refusal.is_none() {
            self.change(&mut state, |log| log.append(head, frame));
        }
    }

    /// Passes the frames to the kernel, so that they outlive this process.
    pub(crate) fn write(&self) {
        self.change(&mut lock(&self.state), Log::write);
    }

    /// Writes the frames to the disk. Returns their end, or `None` if the journal is refused.
    pub(crate) fn sync(&self) -> Option<u64> {
        let mut state = lock(&self.state);
        self.change(&mut state, Log::sync);
        state.refusal.is_none().then(|| state.log.synced())
    }

    /// Replays the journal from now on. The files must be those of its start, or the result of an earlier replay.
    ///
    /// # Errors
    /// No thread can be started.
    pub fn follow(self: &Arc<Self>) -> io::Result<()> {
        let mut state = lock(&self.state);
        if !state.is_followed && state.refusal.is_none() {
            let copy = Arc::clone(self);
            std::thread::Builder::new().name("journal-replay".to_owned()).spawn(move || copy.keep_up())?;
            state.is_followed = true;
        }
        Ok(())
    }

    fn keep_up(&self) {
        while self.await_segment() {
            if let Err(error) = self.replay_next() {
                tracing::warn!(%error, "standbys: the journal cannot be replayed; its volumes are copied again");
                return self.refuse(&mut lock(&self.state), Refusal::Interrupted(error));
            }
        }
    }

    /// Waits for a closed segment. Returns false if the journal is refused.
    fn await_segment(&self) -> bool {
        let mut state: MutexGuard<'_, State> = lock(&self.state);
        while state.refusal.is_none() && state.log.closed().is_empty() {
            state = match state.log.open_since().map(|since| MAX_AGE.saturating_sub(since.elapsed())) {
                None => self.changed.wait(state).unwrap_or_else(PoisonError::into_inner),
                Some(Duration::ZERO) => {
                    self.change(&mut state, Log::close_segment);
                    state
                }
                Some(left) => self.changed.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0,
            };
        }
        state.refusal.is_none()
    }

    /// Replays the first closed segment. Returns false if there is none.
    fn replay_next(&self) -> io::Result<bool> {
        let mut known = lock(&self.replay);
        let Some(segment) = lock(&self.state).log.closed().front().cloned() else { return Ok(false) };
        let is_resumed = std::mem::replace(&mut lock(&self.state).is_resumed, true);
        let mut replay = known.take().map_or_else(|| Replay::open(self.id, &self.dir, &self.files, is_resumed), Ok)?;
        let difference = replay.apply(segment)?;
        *known = Some(replay);
        let mut state = lock(&self.state);
        self.change(&mut state, Log::recycle);
        if let Some(text) = difference {
            tracing::warn!(difference = text, "standbys: the copy differs from the original; its volumes are copied again");
            self.refuse(&mut state, Refusal::Differs(text.clone()));
            drop(state);
            fs::write(self.dir.join(DIFFERENCE), text).and_then(|()| File::open(&self.dir)?.sync_all())?;
        }
        Ok(true)
    }

    /// Accepts no more frames.
    pub fn end(&self) {
        self.refuse(&mut lock(&self.state), Refusal::Ended);
    }

    /// Accepts no more frames, and replays all that have arrived. Can be repeated. The files must be as for [`follow`](Self::follow).
    ///
    /// # Errors
    /// Those of the disk, and `InvalidData` if the journal is damaged.
    pub fn finish(&self) -> io::Result<()> {
        self.end();
        {
            let mut state = lock(&self.state);
            self.change(&mut state, Log::sync);
            state.log.close_segment()?;
        }
        while self.replay_next()? {}
        // Links that an interrupted replay has left would count as further names of their files.
        let _replay = lock(&self.replay);
        Replay::tidy(&self.dir)
    }
}
