//! Backups of this host's volumes. `skep_backup` defines their format.

mod command;
mod dump;
mod frozen;
mod locked;
mod node;
mod ordered;
mod restore;
mod s3;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use skep_archive::pass::TreeSender;
use skep_backup::{BackupWriter, Counters, DirectoryStorage, Keep, Repository, Storage, Writer};
use skep_engine_api::{BackupInfo, BackupTarget};
use skep_types::Time;
use skep_types::backup::ContainerCommand;
use skep_types::container::VolumeInfo;
use skep_types::host::Progress;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use crate::Engine;
use crate::error::{EngineError, Result, conflict, internal, invalid, not_found};
use crate::moving::{MAX_PASSES, is_short_enough};
use frozen::Frozen;
use locked::Locked;
pub(crate) use node::HostedBackups;
pub(crate) use ordered::OrderedBackups;
pub(crate) use restore::restore;
use s3::S3Storage;

/// Interval at which clients get the progress.
const INTERVAL: Duration = Duration::from_millis(300);

/// Converts an error of a backup. `operation` names the volume and the target.
fn failure(operation: &str, error: &io::Error) -> EngineError {
    let text = format!("{operation}: {error}");
    match error.kind() {
        io::ErrorKind::NotFound => not_found(text),
        io::ErrorKind::InvalidInput => invalid(text),
        io::ErrorKind::ResourceBusy | io::ErrorKind::DirectoryNotEmpty => conflict(text),
        _ => internal(operation, error),
    }
}

/// Opens the target of backups. Blocks.
fn open(target: &BackupTarget, runtime: Handle) -> io::Result<Arc<dyn Storage>> {
    let at = &target.location;
    if at.starts_with("s3://") {
        return Ok(Arc::new(S3Storage::open(at, &target.s3, runtime)?));
    }
    if let Some(node) = at.strip_prefix(skep_types::backup::NODE) {
        let text = format!(
            "only scheduled backups are written to nodes. To read them, run the command on {node} with the directory backups/SERVICE of its \
             data root, by default below /var/lib/skep"
        );
        return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
    }
    if !at.starts_with('/') {
        let text = format!("unsupported target {at:?}: use the absolute path of a directory, or s3://BUCKET/PREFIX");
        return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
    }
    let fail =
        |e: io::Error| io::Error::new(e.kind(), format!("open {at}: {e}: mount its file system, or create the directory"));
    Ok(Arc::new(DirectoryStorage::open(Path::new(at)).map_err(fail)?))
}

/// Identifies this daemon in the locks of targets.
fn writer(engine: &Engine) -> Result<Writer> {
    static PROCESS: OnceLock<String> = OnceLock::new();
    let new = crate::random_hex::<16>()?;
    Ok(Writer { host: engine.facts().hostname, process: PROCESS.get_or_init(|| new).clone() })
}

/// Returns a volume whose files are in its own directory.
fn find(engine: &Engine, name: &str) -> Result<VolumeInfo> {
    let info = engine.volumes.get(name)?;
    if info.is_plain() {
        return Ok(info);
    }
    Err(invalid(format!(
        "the files of volume {name} are not in its directory, because of its driver or options: back them up where they are"
    )))
}

/// Runs work that blocks, and reports its progress until it ends. If the client disconnects, the work is cancelled. `work` returns the
/// numbers of the last report.
fn run(
    operation: String,
    status: &'static str,
    counters: Arc<Counters>,
    total: Arc<OnceLock<u64>>,
    work: impl FnOnce() -> io::Result<(u64, u64)> + Send + 'static,
) -> mpsc::Receiver<Progress> {
    // The client gets the newest numbers, so there is no queue.
    let (sender, receiver) = mpsc::channel(1);
    let mut work = skep_spawn::blocking(work);
    skep_spawn::future(async move {
        let ended = loop {
            tokio::select! {
                ended = &mut work => break ended,
                () = sender.closed(), if !counters.is_cancelled.load(Ordering::Relaxed) => {
                    counters.is_cancelled.store(true, Ordering::Relaxed);
                }
                () = tokio::time::sleep(INTERVAL) => {
                    let bytes = total.get().map(|total| (counters.read.load(Ordering::Relaxed).min(*total), *total));
                    // Otherwise the client is slow, or it has disconnected.
                    let _ = sender.try_send(Progress { status: status.to_owned(), bytes, ..Progress::default() });
                }
            }
        };
        let last = match ended.unwrap_or_else(|panic| Err(io::Error::other(panic))) {
            Ok(bytes) => Progress { status: "done".to_owned(), bytes: Some(bytes), ..Progress::default() },
            Err(e) => {
                let error = failure(&operation, &e).message;
                tracing::warn!(error, "volumes: no success with a backup");
                Progress { error: Some(error), ..Progress::default() }
            }
        };
        // Fails if the client has disconnected.
        let _ = sender.send(last).await;
    });
    receiver
}

/// Begins a backup of a volume.
///
/// # Errors
/// 404 if there is no such volume, 400 if its files are elsewhere or `keep` is malformed.
pub(crate) fn back_up(engine: &Arc<Engine>, name: &str, target: BackupTarget, keep: &str) -> Result<mpsc::Receiver<Progress>> {
    back_up_volume(engine, name, BackupWay { target, node: None, lock: None }, keep)
}

/// Where and how a backup is made.
struct BackupWay {
    target: BackupTarget,
    /// The command that locks the database during the last pass.
    lock: Option<ContainerCommand>,
    /// The storage, if the target is another node.
    node: Option<Arc<dyn Storage>>,
}

fn back_up_volume(engine: &Arc<Engine>, name: &str, way: BackupWay, keep: &str) -> Result<mpsc::Receiver<Progress>> {
    let at = PathBuf::from(find(engine, name)?.mountpoint);
    let operation = format!("back up volume {name} to {}", way.target.location);
    back_up_files(engine, operation, (name, &at), way, keep)
}

/// Begins a backup of a directory. `operation` describes it in errors. The containers that use the volume with this name are frozen for the last changes.
fn back_up_files(
    engine: &Arc<Engine>,
    operation: String,
    (name, at): (&str, &Path),
    BackupWay { target, node, lock }: BackupWay,
    keep: &str,
) -> Result<mpsc::Receiver<Progress>> {
    let keep = if keep.is_empty() { None } else { Some(keep.parse::<Keep>().map_err(|e| invalid(e.to_string()))?) };
    let (counters, total) = (Arc::new(Counters::default()), Arc::new(OnceLock::new()));
    let work = Work {
        engine: Arc::clone(engine),
        name: name.to_owned(),
        at: at.to_owned(),
        target,
        node,
        lock,
        keep,
        writer: writer(engine)?,
        counters: Arc::clone(&counters),
        total: Arc::clone(&total),
        runtime: Handle::current(),
    };
    Ok(run(operation, "copying", counters, total, move || work.run()))
}

/// A backup that is being made.
struct Work {
    engine: Arc<Engine>,
    name: String,
    /// Directory with the files.
    at: PathBuf,
    target: BackupTarget,
    node: Option<Arc<dyn Storage>>,
    lock: Option<ContainerCommand>,
    keep: Option<Keep>,
    writer: Writer,
    counters: Arc<Counters>,
    total: Arc<OnceLock<u64>>,
    runtime: Handle,
}

impl Work {
    fn run(self) -> io::Result<(u64, u64)> {
        if Path::new(&self.target.location).canonicalize().is_ok_and(|target| target.starts_with(&self.at)) {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the target is inside the volume"));
        }
        let storage = self.node.clone().map_or_else(|| open(&self.target, self.runtime.clone()), Ok)?;
        let size = skep_archive::size(&self.at)?;
        let _ = self.total.set(size);
        let mut writer = BackupWriter::begin(&storage, &self.name, &self.target.key, &self.writer, Arc::clone(&self.counters))?;
        let mut sender = self.engine.watch_writes(TreeSender::new(writer.block_size(size)), &self.at);
        let mut last = u64::MAX;
        for _ in 0..MAX_PASSES {
            let before = self.counters.read.load(Ordering::Relaxed);
            sender = sender.pass(&self.at, &mut writer)?;
            let read = self.counters.read.load(Ordering::Relaxed) - before;
            if is_short_enough(last, read) {
                break;
            }
            last = read;
        }
        let (sender, time) = self.last_pass(&sender, &mut writer)?;
        let (repository, backup) = writer.finish(sender.files(), time.unix_seconds())?;
        if let Some(keep) = &self.keep {
            let fail =
                |e: io::Error| io::Error::new(e.kind(), format!("the backup is complete, but old ones were not deleted: {e}"));
            repository.prune(keep, &self.writer).map_err(fail)?;
        }
        Ok((backup.sent, backup.size))
    }

    /// Copies the last changes while the containers are frozen. Nothing is sent meanwhile.
    fn last_pass(&self, sender: &TreeSender, writer: &mut BackupWriter<'_>) -> io::Result<(TreeSender, Time)> {
        writer.hold(self.engine.volumes.scratch()?);
        let failed = |error: EngineError| io::Error::other(error.message);
        let locked = self
            .lock
            .as_ref()
            .map(|lock| self.runtime.block_on(Locked::take(&self.engine, lock)))
            .transpose()
            .map_err(failed)?;
        let frozen = Frozen::freeze(&self.engine, &self.name, &self.counters, &self.runtime)?;
        let time = crate::now();
        let result = sender.pass(&self.at, writer);
        frozen.thaw()?;
        locked.map_or(Ok(()), |locked| self.runtime.block_on(locked.release())).map_err(failed)?;
        Ok((result?, time))
    }
}

/// Returns the backups in a target.
///
/// # Errors
/// 404 if there are none of the volume, 400 for an invalid name or another key, 500 if the target reports an error.
pub(crate) async fn list(volume: String, target: BackupTarget) -> Result<Vec<BackupInfo>> {
    if !volume.is_empty() {
        crate::volumes::check_name(&volume)?;
    }
    let operation = format!("list the backups in {}", target.location);
    let runtime = Handle::current();
    let work = move || {
        let storage = open(&target, runtime)?;
        let all = if volume.is_empty() { Repository::volumes(&*storage)? } else { vec![volume.clone()] };
        let mut found = Vec::new();
        for name in all {
            let repository = match Repository::open(Arc::clone(&storage), &name, &target.key) {
                // Something else in the directory.
                Err(e) if e.kind() == io::ErrorKind::NotFound && volume.is_empty() => continue,
                opened => opened?,
            };
            found.extend(repository.backups()?.into_iter().map(|backup| BackupInfo {
                volume: name.clone(),
                time: Time::default().after(Duration::from_secs(u64::try_from(backup.time).unwrap_or(0))),
                host: backup.host,
                files: backup.files,
                size: backup.size,
                sent: backup.sent,
                is_damaged: backup.is_damaged,
            }));
        }
        Ok(found)
    };
    let found = skep_spawn::blocking(work).await.unwrap_or_else(|panic| Err(io::Error::other(panic)));
    found.map_err(|e| failure(&operation, &e))
}
