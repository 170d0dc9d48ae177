//! Makes the backups of a group of volumes. Their containers are frozen once for all of them, so the backups are of one moment.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use skep_archive::Directory;
use skep_archive::pass::TreeSender;
use skep_backup::{Backup, BackupWriter, Counters, Keep, Recording, Repository, Source, Storage, VerifiedBackup, Writer};
use skep_engine::Engine;
use skep_engine::error::{EngineError, Result, invalid};
use skep_engine_api::BackupTarget;
use skep_journal::base_names;
use skep_journal::control::{Client, Request, Response};
use skep_types::backup::ContainerCommand;
use skep_types::stored_backup::StoredBackup;
use skep_types::volume_history::{History, HistoryMark};
use skep_types::{JournalId, OriginId, Time};
use tokio::runtime::Handle;

use super::frozen::{self, Frozen};
use super::locked::Locked;
use super::{find, open, origin_text, stored};
use crate::histories::has_unrecorded;
use crate::moving::{MAX_PASSES, is_short_enough};

/// A directory to back up.
pub(super) struct Tree {
    /// Name of the backup. The containers that use the volume with this name are frozen for the last changes.
    pub(super) name: String,
    pub(super) at: PathBuf,
    pub(super) origin: OriginId,
}

impl Tree {
    /// Returns the files of a volume.
    pub(super) fn of_volume(engine: &Engine, name: &str) -> Result<Self> {
        let info = find(engine, name)?;
        engine.require_copyable(name)?;
        Ok(Self { name: name.to_owned(), at: info.mountpoint.into(), origin: info.stamp.origin })
    }
}

/// Backups that are being made.
pub(super) struct Making {
    engine: Arc<Engine>,
    trees: Vec<Tree>,
    target: BackupTarget,
    /// The storage, if the target is another node.
    pub(super) node: Option<Arc<dyn Storage>>,
    /// The command that locks the database during the last pass.
    pub(super) lock: Option<ContainerCommand>,
    pub(super) keep: Option<Keep>,
    /// The text of `keep`, which the backups record.
    rules: String,
    /// A user has requested the backups.
    pub(super) is_manual: bool,
    /// Mounted volumes record their changes after the backup.
    pub(super) has_history: bool,
    /// Names of backups that the target must have.
    pub(super) expected: Vec<String>,
    writer: Writer,
    pub(super) counters: Arc<Counters>,
    /// Size of all files in bytes, once it is known.
    pub(super) total: Arc<OnceLock<u64>>,
    runtime: Handle,
}

/// The backup of one tree between its passes.
struct TreeCopy<'a> {
    tree: &'a Tree,
    files: skep_engine::volumes::FilesPath,
    sender: TreeSender,
    writer: BackupWriter<'a>,
    /// Its mount is held during the last pass, so that a history can continue exactly these files.
    is_held: bool,
}

impl TreeCopy<'_> {
    fn pass(&mut self) -> io::Result<()> {
        self.sender = self.sender.pass(&self.files, &mut self.writer)?;
        Ok(())
    }
}

/// Identifies this daemon in the locks of targets.
pub(super) fn writer(engine: &Engine) -> Result<Writer> {
    static PROCESS: OnceLock<String> = OnceLock::new();
    let new = skep_engine::random_hex::<16>()?;
    Ok(Writer { host: engine.facts().hostname, process: PROCESS.get_or_init(|| new).clone() })
}

impl Making {
    /// Prepares the backups.
    ///
    /// # Errors
    /// 400 if `keep` is malformed.
    pub(super) fn new(engine: &Arc<Engine>, trees: Vec<Tree>, target: BackupTarget, keep: &str) -> Result<Self> {
        Ok(Self {
            engine: Arc::clone(engine),
            trees,
            target,
            node: None,
            lock: None,
            keep: if keep.is_empty() { None } else { Some(keep.parse::<Keep>().map_err(|e| invalid(e.to_string()))?) },
            rules: keep.to_owned(),
            is_manual: false,
            has_history: false,
            expected: Vec::new(),
            writer: writer(engine)?,
            counters: Arc::default(),
            total: Arc::default(),
            runtime: Handle::current(),
        })
    }

    fn names(&self) -> Vec<String> {
        self.trees.iter().map(|tree| tree.name.clone()).collect()
    }

    /// Makes the backups, then deletes old ones. Blocks.
    pub(super) fn run(self) -> io::Result<Vec<StoredBackup>> {
        if let Ok(target) = Path::new(&self.target.location).canonicalize()
            && self.trees.iter().any(|tree| target.starts_with(&tree.at))
        {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the target is inside the volume"));
        }
        let storage = self.node.clone().map_or_else(|| open(&self.target, self.runtime.clone()), Ok)?;
        self.require_expected(&*storage)?;
        super::claim(&*storage, &self.target)?;
        let mut copies = self.begin(&storage)?;
        self.early_passes(&mut copies)?;
        let (exact, marks) = self.last_pass(&mut copies)?;
        let time = exact.unix_seconds();
        let is_own = self.trees.iter().try_for_each(|tree| self.engine.require_copyable(&tree.name));
        is_own.map_err(|error| io::Error::other(error.message))?;
        let (mut verified, mut damaged) = (Vec::new(), Vec::new());
        for TreeCopy { tree, sender, writer, .. } in copies {
            let others = self.trees.iter().filter(|other| other.name != tree.name);
            let partners = others.map(|other| (other.name.clone(), origin_text(other.origin))).collect();
            damaged.push(writer.damaged_packs().len() as u64);
            // With the label of a preview, restored files would be deleted after a day.
            let volume = self.engine.volumes.get(&tree.name).ok().filter(|volume| volume.preview().is_none());
            let labels = volume.map(|volume| volume.labels).unwrap_or_default();
            let recording = |mark| base_names(0, &tree.name, &sender).map(|names| Recording { mark, time: exact, names });
            let source = Source {
                time,
                origin: origin_text(tree.origin),
                partners,
                labels,
                keep: self.rules.clone(),
                is_manual: self.is_manual,
                parents: self.engine.volumes.parents(&tree.name),
                recording: marks.get(&tree.name).copied().map(recording).transpose()?,
            };
            verified.push(writer.finish(sender.files(), source)?);
            self.engine.volumes.keep_stamps(&tree.name, &sender.stamps());
        }
        let published = VerifiedBackup::publish(verified)?;
        let results = self.trees.iter().zip(published).zip(damaged);
        let complete = |((tree, (repository, backup)), damaged_packs): ((&Tree, (Repository, Backup)), u64)| {
            Ok(StoredBackup { damaged_packs, history: self.prune(&repository, &backup)?, ..stored(&tree.name, &backup) })
        };
        let fail =
            |e: io::Error| io::Error::new(e.kind(), format!("the backup is complete, but old ones were not deleted: {e}"));
        results.map(complete).collect::<io::Result<_>>().map_err(fail)
    }

    /// Deletes what a new backup has made needless. Returns its history.
    fn prune(&self, repository: &Repository, new: &Backup) -> io::Result<Option<History>> {
        let remaining = match &self.keep {
            Some(keep) => repository.prune(keep, &self.writer)?,
            None => self.has_history.then(|| repository.prune_history(&self.writer)).transpose()?,
        };
        // If nothing was deleted, the start that the leader knows stays.
        let since = |id| remaining.map_or(Time::default(), |remaining| *remaining.continued.get(&id).unwrap_or(&new.moment()));
        Ok(new.mark().map(|mark| History { mark, since: since(mark.id) }))
    }

    /// Fails if the target has lost what the swarm has written there. Nothing must be written before this check.
    fn require_expected(&self, storage: &dyn Storage) -> io::Result<()> {
        for name in &self.expected {
            if !Repository::exists(storage, name)? {
                return Err(io::Error::other(format!(
                    "the target has lost the backups of {name}: mount its file system. To start again without them, repeat skep \
                     protect --to, or change skep.backup.to"
                )));
            }
        }
        Ok(())
    }

    fn begin<'a>(&'a self, storage: &'a Arc<dyn Storage>) -> io::Result<Vec<TreeCopy<'a>>> {
        let paths = Vec::from_iter(self.trees.iter().map(|tree| self.engine.volumes.mounts.files(&tree.at)));
        let sizes = paths.iter().map(|files| skep_archive::size(files)).collect::<io::Result<Vec<_>>>()?;
        let _ = self.total.set(sizes.iter().sum());
        let mut copies = Vec::new();
        for ((tree, files), size) in self.trees.iter().zip(paths).zip(sizes) {
            let key = super::key(storage, &tree.name, &self.target)?;
            let writer = BackupWriter::begin(storage, &tree.name, key, &self.writer, Arc::clone(&self.counters))?;
            for pack in writer.damaged_packs() {
                tracing::warn!(volume = tree.name, pack, "backups: a pack is damaged or missing; storing its blocks again");
            }
            let mut sender = writer.sender(size, self.engine.volumes.stamps(&tree.name).as_ref())?;
            // A pass that writes mapped pages would wait for the end of the hold.
            let watched =
                files.mounted().filter(|_volume| self.has_history).map(|volume| self.engine.watch_mount(volume, None));
            let is_held = matches!(watched, Some(Ok(_)));
            sender = match watched {
                Some(Ok(writes)) => sender.watching(writes),
                // Other trees do not change.
                _ if self.engine.volumes.get(&tree.name).is_ok() => self.engine.watch_writes(sender, &files),
                _ => sender,
            };
            copies.push(TreeCopy { tree, files, sender, writer, is_held });
        }
        Ok(copies)
    }

    /// Copies the files while the containers run, until few changes are left.
    fn early_passes(&self, copies: &mut [TreeCopy<'_>]) -> io::Result<()> {
        let mut last = u64::MAX;
        for _ in 0..MAX_PASSES {
            let before = self.counters.read.load(Ordering::Relaxed);
            copies.iter_mut().try_for_each(TreeCopy::pass)?;
            let read = self.counters.read.load(Ordering::Relaxed) - before;
            if is_short_enough(last, read) {
                break;
            }
            last = read;
        }
        Ok(())
    }

    /// Copies the last changes while the containers are frozen. Nothing is sent meanwhile. Returns the time of the files, and the
    /// positions of the volumes with a history.
    fn last_pass(&self, copies: &mut [TreeCopy<'_>]) -> io::Result<(Time, BTreeMap<String, HistoryMark>)> {
        for copy in copies.iter_mut() {
            copy.writer.hold(self.engine.volumes.scratch()?);
        }
        let failed = |error: EngineError| io::Error::other(error.message);
        let locked = self.lock.as_ref().map(|lock| self.runtime.block_on(Locked::take(&self.engine, lock)));
        let locked = locked.transpose().map_err(failed)?;
        let frozen = Frozen::freeze(&self.engine, self.names(), &self.counters, &self.runtime)?;
        let result = self.read_frozen(copies);
        frozen.thaw()?;
        locked.map_or(Ok(()), |locked| self.runtime.block_on(locked.release())).map_err(failed)?;
        result
    }

    fn read_frozen(&self, copies: &mut [TreeCopy<'_>]) -> io::Result<(Time, BTreeMap<String, HistoryMark>)> {
        let (time, volumes) = (skep_types::clock::now(), &self.engine.volumes);
        let mut held = Vec::new();
        let is_whole = !has_unrecorded(&self.engine, &self.names());
        for copy in copies.iter().filter(|copy| copy.is_held) {
            // Programs may have mapped pages.
            Directory::of_daemon(&copy.tree.at)?.flush()?;
            held.extend((*volumes.mounts.files(&copy.tree.at) == *copy.files).then(|| copy.tree.name.clone()));
        }
        if !is_whole || held.len() < self.trees.iter().filter(|tree| volumes.mounts.state(&tree.name).is_some()).count() {
            held.clear();
        }
        // If the server has ended, the backup is still right, and the leader orders another one for the history.
        let hold = |client: Client| client.call(&Request::Hold(held.clone(), frozen::LIMIT)).map(|_done| client);
        let client = (!held.is_empty()).then(|| volumes.mounts.connect().and_then(hold).ok()).flatten();
        copies.iter_mut().try_for_each(TreeCopy::pass)?;
        let record =
            Request::Record(JournalId(u128::from_le_bytes(skep_engine::random().map_err(io::Error::other)?)), volumes.spools());
        let (time, marks) = match client.map(|client| client.call(&record)) {
            Some(Ok(Response::Recording(time, marks))) if marks.len() == held.len() => (time, marks),
            _ => return Ok((time, BTreeMap::new())),
        };
        // The leader would take an earlier state for the end of the history.
        volumes.mounts.refresh_now().map(|()| (time, marks))
    }
}
