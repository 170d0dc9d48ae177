//! Sends one consistent copy of a task's volumes to its standby.
//!
//! ```text
//! passes while containers run ──► standby
//! freeze ──► last pass ──► file ──► thaw ──► file ──► standby ──► commit
//! ```
//!
//! Mounted volumes need that only once. Their calls are held instead of a freeze, and their [journal] begins where the last pass ends.

mod journal;

use std::fs::File;
use std::io::{self, BufWriter, Seek, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use skep_archive::pass::{FileList, OpenPass, SETTLING, TreeSender, block_size};
use skep_engine::Engine;
use skep_engine::container::Container;
use skep_engine::error::{Code, EngineError, Result, conflict, internal};
use skep_engine::volumes::FilesPath;
use skep_engine_api::VolumeLink;
use skep_options::standby::FREEZE;
use skep_task::freeze::FreezeLimit;
use skep_task::lease::LastCopy;
use skep_types::MoveId;
use skep_types::journal::JournalMark;
use skep_types::moving::PassHeader;
use skep_types::reason::Reason;
use skep_types::standby::CopyTimes;
use skep_types::volume_call::{VolumeAnswer, VolumeCall, VolumeRequest};

pub(super) use self::journal::end_journal;
use crate::moving::{MAX_PASSES, blocking, is_short_enough, send_pass};

/// Max size of a list of files in bytes: that of the most files and blocks that a copy can have, with short names.
const MAX_LIST: usize = 1 << 30;
/// Time for the containers to freeze before a last copy. Their lease keeps them frozen afterwards.
const FREEZING: Duration = Duration::from_secs(2);

/// How the containers are frozen for a copy.
#[derive(Debug, Clone, Copy)]
pub(super) enum Freeze {
    /// For at most the limit that follows from these times.
    Briefly(CopyTimes),
    /// Until they get another lease.
    ForGood(LastCopy),
}

/// A volume and what its standby has of it.
struct Tree {
    name: String,
    /// `None` until the standby has sent its list.
    sender: Option<Arc<TreeSender>>,
    /// It has a journal, or gets one with the next commit.
    is_journaled: bool,
}

/// The last pass over a tree, in a file.
struct LastPass {
    index: usize,
    sender: Arc<TreeSender>,
    open: OpenPass,
    file: File,
}

/// A tree whose last pass is not read yet.
struct Unread {
    index: usize,
    sender: Arc<TreeSender>,
    dir: FilesPath,
    file: File,
}

/// Reads the last changes of some trees. Fails with `TimedOut` if `is_over` has returned true.
fn read_last(trees: Vec<Unread>, is_over: &dyn Fn() -> bool) -> io::Result<Vec<LastPass>> {
    let pass = |Unread { index, sender, dir, file }| {
        let mut out = BufWriter::new(file);
        let open = sender.begin_pass(&dir, is_over, &mut out)?;
        Ok(LastPass { index, sender, open, file: out.into_inner()? })
    };
    let passes = trees.into_iter().map(pass).collect::<io::Result<Vec<_>>>()?;
    if is_over() { Err(io::ErrorKind::TimedOut.into()) } else { Ok(passes) }
}

fn too_slow(limit: Duration) -> EngineError {
    conflict(format!(
        "reading the last changes takes longer than {} ms: permit more with the label {FREEZE}",
        limit.as_millis()
    ))
}

pub(super) struct Rounds {
    engine: Arc<Engine>,
    id: MoveId,
    trees: Vec<Tree>,
    /// Bytes of the current pass.
    sent: Arc<AtomicU64>,
    limit: FreezeLimit,
    /// The same for the hold before a journal.
    hold_limit: FreezeLimit,
    /// The group of the next journal.
    group: String,
    /// The journal that continues the copy.
    journal: Option<JournalMark>,
}

fn unexpected() -> EngineError {
    internal("call the standby", "it sent an unexpected response")
}

impl Rounds {
    pub(super) fn new(engine: Arc<Engine>, id: MoveId, volumes: &[String]) -> Self {
        let trees = volumes.iter().map(|name| Tree { name: name.clone(), sender: None, is_journaled: false }).collect();
        let (sent, limit, hold_limit, group) = Default::default();
        let journal = journal::running(&engine, volumes);
        Self { engine, id, trees, sent, limit, hold_limit, group, journal }
    }

    /// Returns the positions of the trees that the next commit needs passes for.
    fn passed(&self) -> Vec<usize> {
        (0..self.trees.len()).filter(|index| !self.trees[*index].is_journaled || self.journal.is_none()).collect()
    }

    /// Prepares the last pass over the trees with or without a journal.
    fn unread(&self, is_journaled: bool) -> Result<Vec<Unread>> {
        let prepare = |index: usize| {
            let Tree { name, sender, .. } = &self.trees[index];
            let file = self.engine.volumes.scratch().map_err(|e| internal("create a file for the last changes", e))?;
            Ok(Unread { index, sender: sender.clone().ok_or_else(unexpected)?, dir: self.dir(name)?, file })
        };
        self.passed().into_iter().filter(|index| self.trees[*index].is_journaled == is_journaled).map(prepare).collect()
    }

    /// Sends passes until few changes are left.
    pub(super) async fn catch_up(&mut self, link: &dyn VolumeLink, is_frozen: bool) -> Result<()> {
        let mut last = u64::MAX;
        for _ in 0..MAX_PASSES {
            let began = tokio::time::Instant::now();
            self.sent.store(0, Ordering::Relaxed);
            for index in self.passed() {
                self.pass(link, index).await?;
            }
            let sent = self.sent.load(Ordering::Relaxed);
            if is_frozen || is_short_enough(last, sent) {
                break;
            }
            last = sent;
            // Otherwise the last pass would read these blocks again.
            tokio::time::sleep_until(began + SETTLING + SETTLING / 4).await;
        }
        Ok(())
    }

    /// Sends the last changes after [`catch_up`](Self::catch_up), and completes the copy. `has_stayed_frozen` checks the lease after they
    /// were read. Returns the time of the copied files.
    pub(super) async fn commit(
        &mut self,
        link: &dyn VolumeLink,
        freeze: Freeze,
        has_stayed_frozen: impl FnOnce(LastCopy) -> bool,
    ) -> Result<Duration> {
        let (time, mut passes) = self.frozen_passes(freeze).await?;
        let last = if let Freeze::ForGood(last) = freeze { Some(last) } else { None };
        let new = self.begin_journal(link, freeze, &mut passes).await?;
        let journal = self.flush_journal(link, new.as_ref(), last.is_some()).await?;
        if !last.is_none_or(has_stayed_frozen) {
            return Err(conflict("the containers have continued during the copy"));
        }
        self.trees.iter().try_for_each(|tree| self.engine.require_copyable(&tree.name))?;
        let mut digests = Vec::new();
        passes.sort_by_key(|pass| pass.index);
        for LastPass { index, sender, open, mut file } in passes {
            let forward = move |mut out: &mut dyn Write| {
                file.rewind()?;
                io::copy(&mut file, out)?;
                sender.end_pass(open, &mut out)
            };
            if !self.forward(link, index, forward).await? {
                return Err(EngineError::new(Code::Unavailable, "the standby has lost a pass"));
            }
            digests.extend(self.trees[index].sender.as_ref().map(|next| next.digest()));
        }
        if let Some(new) = &new {
            self.send_names(link, new).await?;
        }
        let mut released = None;
        // If this call fails, the standby uses the copy as any other one.
        if last.is_some_and(|last| last.is_released)
            && let Ok(VolumeAnswer::Released(grant)) =
                link.call(VolumeCall { id: self.id, request: VolumeRequest::Release }).await
        {
            released = Some(grant);
        }
        let age = self.engine.uptime().saturating_sub(time);
        let is_last_of = last.and_then(|last| last.refused);
        let request = VolumeRequest::Commit { age, digests, is_last_of, released, journal: journal.clone() };
        if link.call(VolumeCall { id: self.id, request }).await? == VolumeAnswer::Missing {
            self.end_journal().await;
            return Err(EngineError::new(Code::Unavailable, "the standby has lost its journal"));
        }
        self.keep_journal(journal, new);
        Ok(time)
    }

    /// Returns the directory of a volume.
    fn dir(&self, name: &str) -> Result<FilesPath> {
        let info = self.engine.volumes.get(name)?;
        if !info.is_plain() {
            return Err(conflict(format!(
                "the driver or options of volume {name} place its files outside of Skep's directory"
            )));
        }
        self.engine.require_copyable(name)?;
        Ok(self.engine.volumes.files_of(&info))
    }

    /// Sends a pass over a volume while its containers run.
    async fn pass(&mut self, link: &dyn VolumeLink, index: usize) -> Result<()> {
        let name = self.trees[index].name.clone();
        for _ in 0..2 {
            let dir = self.dir(&name)?;
            let sender = match self.trees[index].sender.clone() {
                Some(sender) => sender,
                None => self.resume(link, &self.trees[index], dir.clone()).await?,
            };
            if self.forward(link, index, move |mut out| sender.pass(&dir, &mut out)).await? {
                return Ok(());
            }
        }
        Err(EngineError::new(Code::Unavailable, format!("the standby has lost its copy of {name} twice")))
    }

    /// Sends the pass that `write` produces. Returns false if the standby has other files than the pass expects.
    async fn forward(
        &mut self,
        link: &dyn VolumeLink,
        index: usize,
        write: impl FnOnce(&mut dyn Write) -> io::Result<TreeSender> + Send + 'static,
    ) -> Result<bool> {
        let tree = &mut self.trees[index];
        let header = PassHeader { id: self.id, volume: tree.name.clone(), ..PassHeader::default() };
        let result = send_pass(link, header, Arc::clone(&self.sent), write).await;
        // The list of the standby also gives a volume that has grown larger blocks.
        let next = result.inspect_err(|error| drop(tree.sender.take_if(|_| error.reason() == Some(Reason::Outgrown))))?;
        tree.sender = next.map(Arc::new);
        Ok(tree.sender.is_some())
    }

    /// Returns a sender for the files that the standby has. After a restart of either daemon, only the differences are sent.
    async fn resume(&self, link: &dyn VolumeLink, tree: &Tree, dir: FilesPath) -> Result<Arc<TreeSender>> {
        let name = &tree.name;
        let (operation, measured) = (format!("measure volume {name}"), dir.clone());
        let block =
            blocking(move || skep_archive::size(&measured).map(block_size).map_err(|e| internal(&operation, e))).await?;
        let mut list = Vec::new();
        loop {
            let request = VolumeRequest::List { volume: name.to_owned(), block, offset: list.len() as u64 };
            let VolumeAnswer::Piece(piece) = link.call(VolumeCall { id: self.id, request }).await? else {
                return Err(unexpected());
            };
            if piece.0.is_empty() {
                break;
            }
            if list.len() > MAX_LIST {
                return Err(unexpected());
            }
            list.extend_from_slice(&piece.0);
        }
        let (engine, journaled) = (Arc::clone(&self.engine), tree.is_journaled.then(|| name.clone()));
        let read = move || {
            let list = FileList::read(&mut list.as_slice()).map_err(|e| internal("read the list of the standby's files", e))?;
            let sender = TreeSender::resume(list);
            Ok(Arc::new(match journaled {
                // Mapped pages arrive with the journal. Writing them would also wait for the end of the hold.
                Some(name) => sender.watching(engine.watch_mount(&name, None).map_err(|e| internal("watch a mount", e))?),
                None => engine.watch_writes(sender, &dir),
            }))
        };
        blocking(read).await
    }

    /// Reads the last changes of the volumes without a journal into files while the containers are frozen. Returns the time of this state.
    async fn frozen_passes(&mut self, freeze: Freeze) -> Result<(Duration, Vec<LastPass>)> {
        let (work, is_last) = (self.unread(false)?, matches!(freeze, Freeze::ForGood(_)));
        let names =
            Vec::from_iter(self.trees.iter().filter(|tree| is_last || !tree.is_journaled).map(|tree| tree.name.clone()));
        if names.is_empty() {
            return Ok((self.engine.uptime(), Vec::new()));
        }
        if is_last {
            // Only a container that has got its lease stays frozen.
            self.engine.leases.wait_for_starts().await;
            self.engine.renew_leases(&names).await?;
        }
        let containers = self.engine.writers(&names);
        let _operations = join_all(containers.iter().map(|container| container.exclude_operations())).await;
        let running: Vec<&Arc<Container>> = containers.iter().filter(|container| !container.is_paused()).collect();
        let tell_all = async |until| {
            let all = running.iter().map(|container| container.hold(until));
            join_all(all).await.into_iter().collect::<io::Result<()>>()
        };
        let engine = Arc::clone(&self.engine);
        let time = engine.uptime();
        let (until, has_limit) = match freeze {
            Freeze::Briefly(times) => (time + self.limit.of(times), !running.is_empty()),
            Freeze::ForGood(last) => (last.until.max(time + FREEZING), false),
        };
        let frozen = tell_all(Some(until)).await;
        let read = move || Ok(frozen.and_then(|()| read_last(work, &|| has_limit && engine.uptime() > until)));
        let passes = blocking(read).await;
        let thawed = if matches!(freeze, Freeze::Briefly(_)) { tell_all(None).await } else { Ok(()) };
        let took = self.engine.uptime() - time;
        if has_limit {
            self.limit.note(until - time, took);
        }
        tracing::debug!(
            volumes = names.join(", "),
            milliseconds = took.as_millis(),
            "standbys: containers were frozen for a copy"
        );
        self.engine.leases.wait_for_starts().await;
        if self.engine.writers(&names).iter().any(|new| containers.iter().all(|known| known.id != new.id)) {
            return Err(conflict("a container has begun to use the volumes during the copy"));
        }
        match passes?.and_then(|passes| thawed.map(|()| passes)) {
            Ok(passes) => Ok((time, passes)),
            Err(e) if e.kind() == io::ErrorKind::TimedOut => Err(match freeze {
                Freeze::Briefly(_) => too_slow(until - time),
                Freeze::ForGood(_) => conflict("a container is not frozen yet: it may be waiting for its disk"),
            }),
            Err(e) => Err(internal("read the last changes while the container is frozen", e)),
        }
    }
}
