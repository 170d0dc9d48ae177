//! Restores backups: into a volume, whose previous files are kept for a day, or into an empty directory.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use skep_archive::Directory;
use skep_archive::pass::{SimilarTree, TreeReceiver};
use skep_backup::{Backup, BackupTree, Counters, Losses, Storage};
use skep_engine::Engine;
use skep_engine::error::{Result, conflict, invalid};
use skep_engine::volumes::replaced::copy_tree;
use skep_engine_api::{BackupTarget, RestoreOrder};
use skep_journal::Selection;
use skep_types::container::VolumeInfo;
use skep_types::host::{MIN_FREE_SPACE, Progress};
use skep_types::stored_backup::StoredBackup;
use skep_types::{MoveId, OriginId, Time};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::choose::{Candidates, choose};
use super::history::Moment;
use super::{NAMED, Outcome, find, open, run, time_text};

/// Fails if a running container uses a volume. It would keep the previous files.
fn must_be_unused(engine: &Engine, volume: &str) -> Result<()> {
    require_unused(engine, "restore", volume)
}

pub(super) fn require_unused(engine: &Engine, operation: &str, volume: &str) -> Result<()> {
    let runs = |id: &String| engine.find(id).ok().filter(|container| container.is_running());
    let users: Vec<String> =
        engine.volume_users(volume).iter().filter_map(runs).map(|container| container.record().info.name).collect();
    if users.is_empty() {
        return Ok(());
    }
    Err(conflict(format!("{operation} volume {volume}: it is in use by {}: stop that first", users.join(", "))))
}

/// Begins to restore a backup.
///
/// # Errors
/// 400 for an invalid name or directory, 409 if the volume is in use.
pub(crate) fn restore(engine: &Arc<Engine>, order: RestoreOrder) -> Result<mpsc::Receiver<Progress>> {
    if !order.source.is_empty() {
        return super::copy::copy(engine, order);
    }
    let RestoreOrder { volume, directory, .. } = &order;
    // The name is a part of paths below the target, too.
    if directory.is_empty() || !volume.is_empty() {
        skep_engine::volumes::check_name(volume)?;
    }
    if directory.is_empty() {
        if engine.volumes.get(volume).is_ok() {
            find(engine, volume)?;
        }
        must_be_unused(engine, volume)?;
    } else if !directory.starts_with('/') {
        return Err(invalid(format!("restore to {directory}: it is not an absolute path")));
    }
    let what = if volume.is_empty() { directory } else { volume };
    if !order.kept.is_empty() && !directory.is_empty() {
        return Err(invalid("replaced files can only be restored into their volume"));
    }
    let operation = format!("restore {what} from {}", source(&order.target.location, &order.kept));
    let RestoreOrder { volume, directory, until, origin, kept, target, .. } = order;
    let mut download = Download::new(engine, Vec::new(), target, Arc::default());
    (download.until, download.kept) = (until, kept);
    let counters = Arc::clone(&download.counters);
    let total = Arc::clone(&download.total);
    let work = move || {
        let volume = if volume.is_empty() { only_volume(&*download.storage()?)? } else { volume };
        download.origins.extend(origin.map(|origin| (volume.clone(), origin)));
        download.names.push(volume);
        let size = match directory.as_str() {
            "" => download.to_volumes()?.iter().map(|backup| backup.size).sum(),
            path => download.to_directory(Path::new(path))?.size,
        };
        Ok(Outcome { bytes: (size, size), warning: None })
    };
    Ok(run(operation, "restoring", counters, total, work))
}

/// The files of a backup that are restored, and their selection unless they are all.
type Part<'a> = (BackupTree, Option<&'a Selection>);

/// Fails if files would leave less than `spare` bytes on a disk. A full one stops the services that use it.
fn require_space(dir: &Directory, tree: &BackupTree, spare: u64) -> io::Result<()> {
    let needed = tree.space().saturating_add(spare);
    let Some(free) = dir.free()?.filter(|free| *free < needed) else { return Ok(()) };
    let (at, [needed, free]) = (dir.path().display(), [needed, free].map(|bytes| bytes / 1_000_000));
    let text = format!(
        "the files need {needed} MB in {at}, where {free} MB are free: free space, or restore single files with skep volume restore --path"
    );
    Err(io::Error::new(io::ErrorKind::InvalidInput, text))
}

pub(super) fn damaged(name: &str, moment: &Moment, losses: &Losses) -> io::Error {
    let (time, advice) = (time_text(&moment.backup), if moment.is_backup() { "" } else { "that time and " });
    let text = format!(
        "the backup of {name} of {time} is damaged: {}. No volume was changed: choose an earlier backup with --at, or get the \
         intact files with {advice}--to DIRECTORY",
        losses.describe(NAMED)
    );
    io::Error::new(io::ErrorKind::InvalidData, text)
}

pub(super) fn new_id() -> io::Result<MoveId> {
    Ok(MoveId(u128::from_ne_bytes(skep_engine::random().map_err(io::Error::other)?)))
}

/// Names the source of a restore in errors.
pub(super) fn source<'a>(location: &'a str, kept: &str) -> &'a str {
    if kept.is_empty() { location } else { "its replaced files" }
}

/// Returns the only volume with backups in a target.
fn only_volume(storage: &dyn Storage) -> io::Result<String> {
    match super::volumes(storage)?.as_slice() {
        [] => Err(io::Error::new(io::ErrorKind::NotFound, "there are no backups")),
        [one] => Ok(one.clone()),
        all => {
            let text = format!("there are backups of {}: name the volume", all.join(", "));
            Err(io::Error::new(io::ErrorKind::InvalidInput, text))
        }
    }
}

/// Backups that are being restored. The public fields are those of [`FetchOrder`](skep_types::stored_backup::FetchOrder).
pub(super) struct Download {
    pub(super) engine: Arc<Engine>,
    pub(super) names: Vec<String>,
    pub(super) target: BackupTarget,
    pub(super) node: Option<Arc<dyn Storage>>,
    pub(super) until: Option<Time>,
    pub(super) origins: BTreeMap<String, OriginId>,
    pub(super) preferred: BTreeMap<String, OriginId>,
    pub(super) kept: String,
    pub(super) directories: BTreeMap<String, String>,
    pub(super) counters: Arc<Counters>,
    total: Arc<OnceLock<u64>>,
    pub(super) runtime: Handle,
}

impl Download {
    pub(super) fn new(engine: &Arc<Engine>, names: Vec<String>, target: BackupTarget, counters: Arc<Counters>) -> Self {
        Self {
            engine: Arc::clone(engine),
            names,
            target,
            node: None,
            until: None,
            origins: BTreeMap::new(),
            preferred: BTreeMap::new(),
            kept: String::new(),
            directories: BTreeMap::new(),
            counters,
            total: Arc::default(),
            runtime: Handle::current(),
        }
    }

    pub(super) fn storage(&self) -> io::Result<Arc<dyn Storage>> {
        self.node.clone().map_or_else(|| open(&self.target, self.runtime.clone()), Ok)
    }

    /// Returns the origin that the managers have recorded for a volume, or else that of this host's files.
    pub(super) fn origin_in_use(&self, volume: &str) -> Option<OriginId> {
        let local = || self.engine.volumes.get(volume).ok().map(|info| info.stamp.origin);
        self.preferred.get(volume).copied().or_else(local)
    }

    /// Returns the moment of each volume.
    pub(super) fn chosen(&self) -> io::Result<Vec<Moment>> {
        let storage = self.storage()?;
        let mut repositories = Vec::new();
        let mut all = Vec::new();
        for volume in &self.names {
            let repository = super::repository(&storage, volume, &self.target)?;
            let preferred = self.origin_in_use(volume);
            all.push(Candidates {
                volume,
                backups: repository.backups()?,
                origin: self.origins.get(volume).copied(),
                preferred,
            });
            repositories.push(repository);
        }
        let moments = |backups| Moment::of_group(repositories.iter().cloned().zip::<Vec<_>>(backups).collect(), self.until);
        let mut chosen = moments(choose(all.clone(), self.until)?)?;
        if self.until.is_some() && chosen.iter().all(|moment| moment.backup.mark().is_none()) {
            // A backup that a user has written to the same target has no history, but that of an earlier one may lead further.
            let backups = all.iter().flat_map(|candidates| &candidates.backups);
            let times: BTreeSet<i64> = backups.filter(|backup| backup.mark().is_some()).map(|backup| backup.time).collect();
            for (candidates, moment) in all.iter_mut().zip(&chosen) {
                candidates.backups.retain(|backup| times.contains(&backup.time) && backup.origin == moment.backup.origin);
            }
            let latest = |moments: &[Moment]| moments.iter().map(|moment| moment.time.last_instant()).max();
            let other = choose(all, self.until).ok().map(moments).transpose()?;
            chosen = other.filter(|other| latest(other) > latest(&chosen)).unwrap_or(chosen);
        }
        let _ = self.total.set(chosen.iter().map(|moment| moment.backup.size).sum());
        Ok(chosen)
    }

    /// Fails if files would leave less than `spare` bytes on the disk of the volumes.
    pub(super) fn require_space(&self, tree: &BackupTree, spare: u64) -> io::Result<()> {
        require_space(&Directory::of_daemon(&self.engine.config().data_root.join("volumes"))?, tree, spare)
    }

    /// Lets a restore take the blocks that a volume of this host still has, instead of downloading them.
    pub(super) fn offer_own_files(&self, name: &str, tree: &mut BackupTree) {
        let open =
            |volume: VolumeInfo| SimilarTree::open(&self.engine.volumes.mounts.files(Path::new(&volume.mountpoint))).ok();
        tree.similar = find(&self.engine, name).ok().and_then(open);
    }

    /// Creates the files of a moment, or a selection of them, in a directory of the daemon.
    pub(super) fn build(&self, name: &str, moment: &Moment, (tree, selection): Part<'_>, at: &Path) -> io::Result<()> {
        self.require_space(&tree, MIN_FREE_SPACE)?;
        let losses = tree.restore(&mut TreeReceiver::new(at.to_owned()), &self.counters)?;
        if losses.is_empty() {
            return moment.advance(at, selection, &self.counters).map_err(|e| io::Error::new(e.kind(), format!("{name}: {e}")));
        }
        Err(damaged(name, moment, &losses))
    }

    /// Does some work with a path for files of the daemon, and deletes them afterwards.
    pub(super) fn with_scratch<T>(&self, name: &str, work: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
        let id = new_id()?;
        let result = work(&self.engine.volumes.received(id, name));
        let removed = self.engine.volumes.forget_received(id).map_err(io::Error::other);
        result.and_then(|value| removed.map(|()| value))
    }

    /// Downloads the backups as the received files of an order. Leaves nothing unless all are complete. Blocks.
    pub(super) fn to_received(&self, id: MoveId) -> io::Result<Vec<StoredBackup>> {
        self.receive(id, &mut BTreeMap::new())
    }

    /// Like [`to_received`](Self::to_received). Also collects the backup of each volume.
    fn receive(&self, id: MoveId, used: &mut BTreeMap<String, Backup>) -> io::Result<Vec<StoredBackup>> {
        let receive = |(name, moment): (&String, Moment)| {
            let mut tree = moment.repository.tree(&moment.backup)?;
            self.offer_own_files(name, &mut tree);
            self.build(name, &moment, (tree, None), &self.engine.volumes.received(id, name))?;
            used.insert(name.clone(), moment.backup.clone());
            Ok(moment.stored(name))
        };
        let received: io::Result<Vec<_>> = match self.kept.is_empty() {
            true => self.chosen().and_then(|chosen| self.names.iter().zip(chosen).map(receive).collect()),
            false => self.copy_kept(id),
        };
        if received.is_ok() && !self.counters.is_cancelled.load(Ordering::Relaxed) {
            return received;
        }
        let removed = self.engine.volumes.forget_received(id).map_err(io::Error::other);
        received.and(removed).and(Err(io::Error::other("the restore was cancelled")))
    }

    /// Replaces the files of the volumes.
    pub(super) fn to_volumes(&self) -> io::Result<Vec<StoredBackup>> {
        let (id, mut used) = (new_id()?, BTreeMap::new());
        let backups = self.receive(id, &mut used)?;
        let replace = |backup: &StoredBackup| {
            let (labels, parents) = used.remove(&backup.volume).map(|used| (used.labels, used.parents)).unwrap_or_default();
            if let Some(path) = self.directories.get(&backup.volume) {
                self.engine.volumes.adopt_if_free(&backup.volume, path, &parents)?;
            }
            self.engine.volumes.install_restored(id, &backup.volume, backup.origin)?;
            self.engine.volumes.inherit_labels(&backup.volume, labels)
        };
        let is_unused = backups.iter().try_for_each(|backup| must_be_unused(&self.engine, &backup.volume));
        let installed = is_unused.and_then(|()| backups.iter().try_for_each(replace));
        installed.and(self.engine.volumes.forget_received(id)).map_err(io::Error::other)?;
        Ok(backups)
    }

    /// Creates the intact files of the only volume in a directory.
    pub(super) fn to_directory(&self, to: &Path) -> io::Result<StoredBackup> {
        let (name, moment) = (&self.names[0], self.chosen()?.swap_remove(0));
        let dir = Directory::create(to).map_err(|e| io::Error::new(e.kind(), format!("create {}: {e}", to.display())))?;
        let fail = |e: io::Error| match e.kind() {
            io::ErrorKind::DirectoryNotEmpty => {
                io::Error::new(e.kind(), format!("{} is not empty: choose another directory", to.display()))
            }
            _ => io::Error::new(e.kind(), format!("{e}: the files in {} are incomplete: delete them", to.display())),
        };
        let tree = moment.repository.tree(&moment.backup)?;
        if !dir.names()?.is_empty() {
            return Err(fail(io::ErrorKind::DirectoryNotEmpty.into()));
        }
        require_space(&dir, &tree, MIN_FREE_SPACE)?;
        let mut files = TreeReceiver::into_empty(dir);
        if !moment.is_backup() {
            // Other users may change the directory, so the history is applied elsewhere.
            let size = self.with_scratch(name, |at| {
                self.build(name, &moment, (tree, None), at)?;
                copy_tree(at, files, &|| self.counters.is_cancelled.load(Ordering::Relaxed)).map_err(fail)
            })?;
            return Ok(StoredBackup { size, ..moment.stored(name) });
        }
        let losses = tree.restore(&mut files, &self.counters).map_err(fail)?;
        if losses.is_empty() {
            return Ok(moment.stored(name));
        }
        let text = format!(
            "the backup of {} is damaged: {}. The intact files are in {}. An earlier backup may have the others: choose it with --at",
            time_text(&moment.backup),
            losses.describe(usize::MAX),
            to.display()
        );
        Err(io::Error::new(io::ErrorKind::InvalidData, text))
    }
}

/// Uses downloaded backups as the files of their volumes. Can be repeated. Blocks.
///
/// # Errors
/// 409 if a volume is in use, 500 if the disk reports an error.
pub(crate) fn install(engine: &Engine, id: MoveId, backups: &[StoredBackup]) -> Result<()> {
    let mut waiting = backups.iter().filter(|backup| !engine.volumes.has_installed(id, &backup.volume));
    waiting.try_for_each(|backup| must_be_unused(engine, &backup.volume))?;
    for backup in backups {
        engine.volumes.install(id, &backup.volume)?;
    }
    Ok(())
}
