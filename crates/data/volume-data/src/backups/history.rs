//! Moments: a backup together with its history up to a time.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use skep_backup::{Backup, BackupTree, Counters, HistorySegment, Repository, Storage, is_damage};
use skep_engine_api::{BackupInfo, BackupTarget};
use skep_journal::{Playback, Preview, Selection};
use skep_types::Time;
use skep_types::stored_backup::StoredBackup;
use skep_types::volume_history::{HistoryMark, HistoryOrder};
use tokio::runtime::Handle;

/// The target of a group's changes. It is opened when the first ones are sent.
pub(crate) struct HistoryTarget {
    target: BackupTarget,
    runtime: Handle,
    storage: Option<Arc<dyn Storage>>,
    /// The backups of each volume, and the bytes that its history may add.
    repositories: BTreeMap<String, (Repository, u64)>,
}

impl HistoryTarget {
    pub(crate) fn new(order: &HistoryOrder, runtime: Handle) -> Self {
        Self { target: super::ordered::target(&order.to, &order.access), runtime, storage: None, repositories: BTreeMap::new() }
    }

    /// Stores a segment. This fails if the target has lost the backups, so nothing is written below a missing mount. Blocks.
    pub(crate) fn add(&mut self, volume: &str, start: HistoryMark, changes: &[u8], time: Time) -> io::Result<()> {
        let storage = self.storage.take().map_or_else(|| super::open(&self.target, self.runtime.clone()), Ok)?;
        let storage = self.storage.insert(storage);
        let (repository, room) = match self.repositories.entry(volume.to_owned()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(free) => {
                let repository = super::repository(storage, volume, &self.target)?;
                super::claim(&**storage, &self.target)?;
                let room = repository.history_room()?;
                free.insert((repository, room))
            }
        };
        if *room == 0 {
            return Err(io::Error::new(ErrorKind::StorageFull, "the target has too little free space"));
        }
        repository.add_segment(start, changes, time).map(|size| *room = room.saturating_sub(size))
    }
}

/// How far the history of a backup leads.
#[derive(Debug, Default)]
pub(super) struct Reach {
    until: Option<Time>,
    /// The reason why it ends early.
    damage: Option<String>,
}

impl Reach {
    pub(super) fn add_to(self, info: BackupInfo) -> BackupInfo {
        let damage = self.damage.filter(|_text| info.damage.is_empty()).unwrap_or(info.damage);
        BackupInfo { history_until: self.until, damage, ..info }
    }
}

/// Returns the reach of each backup of a volume. With `check`, all segments are read.
pub(super) fn reaches(repository: &Repository, backups: &[&Backup], check: Option<&Counters>) -> io::Result<Vec<Reach>> {
    let segments =
        if backups.iter().any(|backup| backup.mark().is_some()) { repository.segments()? } else { Default::default() };
    let reach = |own: Vec<&HistorySegment>| {
        let mut reach = Reach::default();
        for segment in own {
            if check.is_some_and(|counters| counters.is_cancelled.load(Ordering::Relaxed)) {
                return Err(io::Error::other("the check was cancelled"));
            }
            match check.map(|_counters| repository.read_segment(segment)) {
                // Retention may have deleted it meanwhile.
                Some(Err(error)) if error.kind() == ErrorKind::NotFound => break,
                Some(Err(error)) if is_damage(&error) => return Ok(Reach { damage: Some(error.to_string()), ..reach }),
                Some(Err(error)) => return Err(error),
                Some(Ok(_)) | None => reach.until = Some(segment.time),
            }
        }
        Ok(reach)
    };
    segments.between(backups).into_iter().map(reach).collect()
}

/// The files that a volume had at a time.
pub(super) struct Moment {
    pub(super) repository: Repository,
    pub(super) backup: Backup,
    pub(super) time: Time,
    /// The changes from the backup to that time.
    segments: Vec<HistorySegment>,
}

impl Moment {
    /// Returns the last moment until a time for which all of these backups have a history. One that has none stays as it is.
    pub(super) fn of_group(group: Vec<(Repository, Backup)>, until: Option<Time>) -> io::Result<Vec<Self>> {
        let mut all = Vec::new();
        for (repository, backup) in group {
            let is_later = backup.mark().is_some() && until.is_some_and(|until| until > backup.moment());
            let segments = if is_later { repository.segments()?.after(&backup).cloned().collect() } else { Vec::new() };
            all.push(Self { repository, time: backup.moment(), backup, segments });
        }
        let end = |moment: &Self| moment.segments.last().map_or(moment.time, |last| last.time);
        let reached =
            all.iter().filter(|moment| moment.backup.mark().is_some()).map(end).chain(until).min().unwrap_or_default();
        for moment in &mut all {
            if reached <= moment.time {
                moment.segments.clear();
            } else if !moment.segments.is_empty() {
                // Whole seconds would stand for all of that second.
                moment.time = Time(reached.0 + i64::from(!reached.is_exact()));
            }
        }
        Ok(all)
    }

    /// True if the files are those of the backup.
    pub(super) fn is_backup(&self) -> bool {
        self.segments.is_empty()
    }

    pub(super) fn stored(&self, volume: &str) -> StoredBackup {
        StoredBackup { time: self.time, ..super::stored(volume, &self.backup) }
    }

    /// Returns the position and the names with which the changes begin, if there are any.
    fn base(&self) -> io::Result<Option<(HistoryMark, Vec<Vec<u8>>)>> {
        let mark = self.backup.mark().filter(|_mark| !self.is_backup());
        mark.map(|mark| Ok((mark, self.repository.history_names(&self.backup)?))).transpose()
    }

    /// Passes the segments to a function, until that returns false. Blocks.
    fn follow(&self, counters: &Counters, mut apply: impl FnMut(&[u8]) -> io::Result<bool>) -> io::Result<()> {
        let mut reached = self.backup.moment();
        for segment in &self.segments {
            if counters.is_cancelled.load(Ordering::Relaxed) {
                return Err(io::Error::other("the restore was cancelled"));
            }
            match self.repository.read_segment(segment).and_then(|changes| apply(&changes)) {
                Ok(true) if segment.time < self.time => reached = segment.time,
                Ok(_) => break,
                Err(error) if is_damage(&error) => {
                    let earlier = jiff::Timestamp::from_second(reached.unix_seconds()).unwrap_or_default();
                    let text = format!("its history is unusable after {earlier} ({error}): choose that time with --at");
                    return Err(io::Error::new(ErrorKind::InvalidData, text));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns the names of the files at this moment. `tree` has those of the backup. Blocks.
    pub(super) fn preview(&self, tree: &BackupTree, counters: &Counters) -> io::Result<Preview> {
        let base = self.base()?;
        let mut preview = Preview::new(tree.files(), base.as_ref().map(|(mark, names)| (*mark, names.as_slice())), self.time)?;
        self.follow(counters, |changes| preview.apply(changes)).map(|()| preview)
    }

    /// Brings the restored files of the backup to this moment. Blocks.
    pub(super) fn advance(&self, files: &Path, selection: Option<&Selection>, counters: &Counters) -> io::Result<()> {
        let Some((mark, names)) = self.base()? else { return Ok(()) };
        let mut playback = Playback::new(files, (mark, &names), self.time, selection)?;
        self.follow(counters, |changes| playback.apply(changes))?;
        playback.finish()
    }
}
