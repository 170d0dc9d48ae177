//! Work on backups that a user has requested through the managers, and restores of replaced files.

use std::io;
use std::path::Path;
use std::sync::atomic::Ordering;

use skep_archive::pass::TreeReceiver;
use skep_backup::Counters;
use skep_engine::volumes::replaced::{content_time, copy_kept};
use skep_types::moving::{OrderState, VolumeReport};
use skep_types::stored_backup::{BackupInfo, Reading, StoredBackup};
use skep_types::volume::KeptFiles;
use skep_types::{MoveId, OriginId};

use super::restore::Download;
use super::{NAMED, checked, listed, repository};

/// Max backups in a report: the newest ones. Messages between nodes have at most 4 MiB.
const MAX_LISTED: usize = 2000;

fn shortened(mut backup: BackupInfo) -> BackupInfo {
    backup.damaged_packs.truncate(NAMED);
    backup.lost_files.truncate(NAMED);
    backup
}

/// Describes replaced files like a backup. Without their stamp, they get an origin of their own, so that their backups displace no others.
fn describe(kept: &KeptFiles, size: u64) -> StoredBackup {
    let time = content_time(kept);
    let origin = kept.stamp.map_or(OriginId(kept.id.0), |stamp| stamp.origin);
    StoredBackup { volume: kept.name.clone(), time, origin, size, ..StoredBackup::default() }
}

impl Download {
    fn kept_files(&self) -> io::Result<Vec<KeptFiles>> {
        let find = |name: &String| self.engine.volumes.kept_files(name, &self.kept);
        self.names.iter().map(|name| find(name).map_err(|e| io::Error::new(io::ErrorKind::NotFound, e.message))).collect()
    }

    /// Copies replaced files as the received files of an order. Blocks.
    pub(super) fn copy_kept(&self, id: MoveId) -> io::Result<Vec<StoredBackup>> {
        let is_cancelled = || self.counters.is_cancelled.load(Ordering::Relaxed);
        let copy = |kept: &KeptFiles| {
            let size = copy_kept(kept, TreeReceiver::new(self.engine.volumes.received(id, &kept.name)), &is_cancelled)?;
            self.counters.read.fetch_add(size, Ordering::Relaxed);
            Ok(describe(kept, size))
        };
        self.kept_files()?.iter().map(copy).collect()
    }

    /// Returns the backups that a restore would use.
    fn described(&self) -> io::Result<Vec<StoredBackup>> {
        if self.kept.is_empty() {
            return Ok(self.names.iter().zip(self.chosen()?).map(|(name, moment)| moment.stored(name)).collect());
        }
        self.kept_files()?.iter().map(|kept| Ok(describe(kept, skep_archive::size(&kept.path)?))).collect()
    }

    fn listed(&self, check: Option<&Counters>) -> io::Result<Vec<BackupInfo>> {
        let (storage, mut found) = (self.storage()?, Vec::new());
        for name in &self.names {
            let repository = repository(&storage, name, &self.target)?;
            match check {
                Some(counters) => {
                    found.extend(checked(name, &repository, counters)?);
                    // The managers would take a backup that was made during the check for lost.
                    let newest = found.iter().filter(|backup| backup.volume == *name).map(|backup| backup.time).max();
                    found.extend(listed(name, &repository)?.into_iter().filter(|backup| Some(backup.time) > newest));
                }
                None => found.extend(listed(name, &repository)?),
            }
        }
        Ok(found)
    }

    /// Returns the newest backup of each volume that has any.
    fn newest(&self) -> io::Result<Vec<BackupInfo>> {
        let storage = self.storage()?;
        let mut found = Vec::new();
        for name in &self.names {
            match repository(&storage, name, &self.target) {
                Err(e) if e.kind() == io::ErrorKind::NotFound => {}
                opened => found.extend(listed(name, &opened?)?.pop()),
            }
        }
        Ok(found)
    }

    /// Does the work that the managers have ordered. Blocks.
    pub(super) fn read(&self, reading: &Reading) -> io::Result<VolumeReport> {
        let mut report = VolumeReport::from(OrderState::Complete);
        match reading {
            Reading::List | Reading::Check | Reading::Find | Reading::Prune => {
                let all = match reading {
                    Reading::Check => self.listed(Some(&self.counters))?,
                    Reading::Find => self.newest()?,
                    Reading::Prune => self.prune()?,
                    _ => self.listed(None)?,
                };
                let omitted = all.len().saturating_sub(MAX_LISTED);
                (report.listed, report.omitted) = (all.into_iter().skip(omitted).map(shortened).collect(), omitted as u64);
            }
            Reading::Choose => report.backups = self.described()?,
            Reading::ToVolume => report.backups = self.to_volumes()?,
            Reading::ToDirectory(path) if path.starts_with('/') && self.kept.is_empty() => {
                report.backups = vec![self.to_directory(Path::new(path))?];
            }
            Reading::Files(path) if self.kept.is_empty() => report = self.list_files(path)?,
            Reading::Paths { paths, directory } if self.kept.is_empty() => {
                report.backups = vec![self.restore_paths(paths, directory.as_deref().map(Path::new))?];
            }
            Reading::Copy(order) if self.kept.is_empty() => report.backups = self.to_copies(order)?,
            Reading::ToDirectory(_) => {
                return Err(io::Error::new(io::ErrorKind::InvalidInput, "a directory needs a backup and an absolute path"));
            }
            Reading::Files(_) | Reading::Paths { .. } | Reading::Copy(_) => {
                return Err(io::Error::new(io::ErrorKind::InvalidInput, "single files and copies come only from a backup"));
            }
        }
        Ok(report)
    }
}
