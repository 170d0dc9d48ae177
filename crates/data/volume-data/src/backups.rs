//! Backups of this host's volumes. `skep_backup` defines their format.

mod choose;
mod command;
mod copy;
mod dump;
mod files;
mod frozen;
mod history;
mod locked;
mod make;
mod node;
mod ordered;
mod previews;
mod prune;
mod reading;
mod restore;
mod s3;
pub mod trees;

use std::io;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use skep_backup::{Backup, CheckedBackup, Counters, DirectoryStorage, Keep, Repository, Storage};
use skep_engine::Engine;
use skep_engine::error::{EngineError, Result, conflict, internal, invalid, not_found};
use skep_engine_api::{BackupInfo, BackupTarget};
use skep_types::OriginId;
use skep_types::container::VolumeInfo;
use skep_types::host::Progress;
use skep_types::stored_backup::StoredBackup;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

pub(crate) use history::HistoryTarget;
use make::{Making, Tree};
pub(crate) use node::HostedBackups;
pub(crate) use ordered::OrderedBackups;
pub(crate) use previews::end_preview;
pub(crate) use prune::prune;
pub(crate) use restore::{install, restore};
use s3::S3Storage;

/// Interval at which clients get the progress.
const INTERVAL: Duration = Duration::from_millis(300);
/// Max number of lost files that a short message names. Managers store such messages.
const NAMED: usize = 10;

/// Returns an origin as backups name it.
fn origin_text(origin: OriginId) -> String {
    if origin == OriginId::default() { String::new() } else { origin.to_string() }
}

fn origin_of(backup: &Backup) -> OriginId {
    backup.origin.parse().unwrap_or_default()
}

/// Returns the time of a backup as `--at` accepts it.
fn time_text(backup: &Backup) -> String {
    jiff::Timestamp::from_second(backup.time).unwrap_or_default().to_string()
}

/// Describes a backup for the managers.
fn stored(volume: &str, backup: &Backup) -> StoredBackup {
    StoredBackup {
        volume: volume.to_owned(),
        time: backup.moment(),
        origin: origin_of(backup),
        size: backup.size,
        sent: backup.sent,
        ..StoredBackup::default()
    }
}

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
    let fail = |e: io::Error| match e.kind() {
        io::ErrorKind::PermissionDenied => io::Error::new(e.kind(), format!("open {at}: {e}")),
        kind => io::Error::new(kind, format!("open {at}: {e}: mount its file system, or create the directory")),
    };
    Ok(Arc::new(DirectoryStorage::open(Path::new(at)).map_err(fail)?))
}

/// Fails if the swarm that wants to change a target was replaced. Another node keeps only the backups of its own swarm. Blocks.
fn claim(storage: &dyn Storage, target: &BackupTarget) -> io::Result<()> {
    let swarm = target.swarm.filter(|_swarm| !target.location.starts_with(skep_types::backup::NODE));
    swarm.map_or(Ok(()), |swarm| skep_backup::claim_target(storage, swarm))
}

/// Returns the key of a volume's backups. An earlier release may have made them with another reading of the same key file.
fn key<'a>(storage: &Arc<dyn Storage>, volume: &str, target: &'a BackupTarget) -> io::Result<&'a str> {
    for former in &target.former_keys {
        match Repository::open(Arc::clone(storage), volume, former) {
            Ok(_) => return Ok(former),
            Err(e) if matches!(e.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::NotFound) => {}
            Err(e) => return Err(e),
        }
    }
    Ok(&target.key)
}

/// Opens the backups of a volume for reading.
fn repository(storage: &Arc<dyn Storage>, volume: &str, target: &BackupTarget) -> io::Result<Repository> {
    Repository::open(Arc::clone(storage), volume, key(storage, volume, target)?)
}

/// Returns the volumes with backups in a target. The backups of the stacks have another key.
fn volumes(storage: &dyn Storage) -> io::Result<Vec<String>> {
    Ok(Repository::volumes(storage)?.into_iter().filter(|name| !skep_types::recovery::is_of_swarm(name)).collect())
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

/// Runs work that blocks. Dropping the future cancels it through its counters.
async fn until_dropped<T: Send + 'static>(
    counters: Arc<Counters>,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    struct Cancel(Arc<Counters>);
    impl Drop for Cancel {
        fn drop(&mut self) {
            self.0.is_cancelled.store(true, Ordering::Relaxed);
        }
    }
    let _cancel = Cancel(counters);
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|panic| Err(io::Error::other(panic)))
}

/// The last report about work that has succeeded.
struct Outcome {
    bytes: (u64, u64),
    /// A line for the user.
    warning: Option<String>,
}

/// Runs work that blocks, and reports its progress until it ends. If the client disconnects, the work is cancelled.
fn run(
    operation: String,
    status: &'static str,
    counters: Arc<Counters>,
    total: Arc<OnceLock<u64>>,
    work: impl FnOnce() -> io::Result<Outcome> + Send + 'static,
) -> mpsc::Receiver<Progress> {
    // The client gets the newest numbers, so there is no queue.
    let (sender, receiver) = mpsc::channel(1);
    let mut work = tokio::task::spawn_blocking(work);
    tokio::spawn(async move {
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
            Ok(Outcome { bytes, warning }) => {
                if warning.is_some() {
                    // Fails if the client has disconnected.
                    let _ = sender.send(Progress { stream: warning, ..Progress::default() }).await;
                }
                Progress { status: "done".to_owned(), bytes: Some(bytes), ..Progress::default() }
            }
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
    let operation = format!("back up volume {name} to {}", target.location);
    let mut making = Making::new(engine, vec![Tree::of_volume(engine, name)?], target, keep)?;
    // Only an administrator can make this call.
    making.keep = making.keep.map(Keep::overruling);
    making.is_manual = true;
    let counters = Arc::clone(&making.counters);
    let total = Arc::clone(&making.total);
    let work = move || {
        let StoredBackup { sent, size, damaged_packs, .. } = making.run()?.swap_remove(0);
        let warning = format!(
            "WARNING: the target has lost or changed {damaged_packs} of its packs. This backup does not need them, but earlier ones \
             may: check them with 'skep volume backups --check'\n"
        );
        Ok(Outcome { bytes: (sent, size), warning: (damaged_packs > 0).then_some(warning) })
    };
    Ok(run(operation, "copying", counters, total, work))
}

fn info(volume: &str, backup: Backup) -> BackupInfo {
    let damage = match backup.damaged_packs.as_slice() {
        _ if backup.is_damaged => "its description cannot be read".to_owned(),
        [] => String::new(),
        [pack] => format!("packs/{pack} is missing or damaged"),
        [pack, more @ ..] => format!("packs/{pack} and {} more are missing or damaged", more.len()),
    };
    BackupInfo {
        volume: volume.to_owned(),
        time: backup.moment(),
        history_until: None,
        origin: origin_of(&backup),
        host: backup.host,
        files: backup.files,
        size: backup.size,
        sent: backup.sent,
        is_damaged: backup.is_damaged,
        group: backup.group,
        damaged_packs: backup.damaged_packs,
        damage,
        lost_files: Vec::new(),
    }
}

fn checked_info(volume: &str, CheckedBackup { backup, losses }: CheckedBackup) -> BackupInfo {
    let mut info = info(volume, backup);
    if !losses.is_empty() && !info.is_damaged {
        info.damage = losses.describe(0);
        info.lost_files = losses.paths;
    } else if !info.damaged_packs.is_empty() {
        info.damage += ", but all files can be restored at present";
    }
    info
}

/// Describes the backups of a volume, or of all volumes if the name is empty.
async fn describe(
    operation: String,
    (volume, target): (String, BackupTarget),
    each: fn(&str, &Repository, &Counters) -> io::Result<Vec<BackupInfo>>,
) -> Result<Vec<BackupInfo>> {
    if !volume.is_empty() {
        skep_engine::volumes::check_name(&volume)?;
    }
    let (runtime, counters) = (Handle::current(), Arc::new(Counters::default()));
    let cancel = Arc::clone(&counters);
    let work = move || {
        let storage = open(&target, runtime)?;
        let all = if volume.is_empty() { volumes(&*storage)? } else { vec![volume.clone()] };
        let mut found = Vec::new();
        for name in all {
            let repository = match repository(&storage, &name, &target) {
                // Something else in the directory.
                Err(e) if e.kind() == io::ErrorKind::NotFound && volume.is_empty() => continue,
                opened => opened?,
            };
            found.extend(each(&name, &repository, &counters)?);
        }
        Ok(found)
    };
    until_dropped(cancel, work).await.map_err(|e| failure(&operation, &e))
}

/// Returns the backups in a target.
///
/// # Errors
/// 404 if there are none of the volume, 400 for an invalid name or another key, 500 if the target reports an error.
pub(crate) async fn list(volume: String, target: BackupTarget) -> Result<Vec<BackupInfo>> {
    let operation = format!("list the backups in {}", target.location);
    describe(operation, (volume, target), |volume, repository, _| listed(volume, repository)).await
}

/// Reads all packs of the backups in a target, and returns the backups with their damage.
///
/// # Errors
/// Those of [`list`].
pub(crate) async fn check(volume: String, target: BackupTarget) -> Result<Vec<BackupInfo>> {
    let operation = format!("check the backups in {}", target.location);
    describe(operation, (volume, target), checked).await
}

fn listed(volume: &str, repository: &Repository) -> io::Result<Vec<BackupInfo>> {
    let backups = repository.backups()?;
    let reaches = history::reaches(repository, &Vec::from_iter(&backups), None)?;
    Ok(backups.into_iter().zip(reaches).map(|(backup, reach)| reach.add_to(info(volume, backup))).collect())
}

fn checked(volume: &str, repository: &Repository, counters: &Counters) -> io::Result<Vec<BackupInfo>> {
    let (checked, unmarked) = repository.check(counters)?;
    let reaches = history::reaches(repository, &Vec::from_iter(checked.iter().map(|checked| &checked.backup)), Some(counters))?;
    let mut found =
        Vec::from_iter(checked.into_iter().zip(reaches).map(|(checked, reach)| reach.add_to(checked_info(volume, checked))));
    if let Some(error) = unmarked {
        for info in found.iter_mut().filter(|info| !info.damaged_packs.is_empty()) {
            info.damage += &format!("; the next backup may use the same packs, because they were not marked: {error}");
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "0123456789abcdef0123456789abcdef";

    #[tokio::test]
    async fn names_of_volumes_cannot_lead_out_of_the_target() {
        let dir = tempfile::tempdir().expect("a directory");
        let location = dir.path().join("nas").display().to_string();
        std::fs::create_dir(&location).expect("created");
        std::fs::write(dir.path().join("format"), "{}").expect("written");
        let target = BackupTarget { location, key: KEY.to_owned().into(), ..BackupTarget::default() };
        let error = list("..".to_owned(), target).await.expect_err("rejected");
        assert!(error.message.contains("invalid characters"), "{error:?}");
    }

    #[test]
    fn former_key_opens_only_the_backups_that_were_made_with_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let storage: Arc<dyn Storage> = Arc::new(DirectoryStorage::open(dir.path()).expect("opened"));
        let former = format!("\"{KEY}\"");
        for (volume, key) in [("earlier", former.as_str()), ("later", KEY)] {
            skep_backup::BackupWriter::begin(&storage, volume, key, &skep_backup::Writer::default(), Arc::default())
                .expect("begun");
        }
        let target =
            BackupTarget { key: KEY.to_owned().into(), former_keys: vec![former.clone().into()], ..BackupTarget::default() };
        let keys = ["earlier", "later", "new"].map(|volume| key(&storage, volume, &target).expect("a key"));
        assert_eq!(keys, [former.as_str(), KEY, KEY]);
    }
}
