//! The backups of a volume.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use skep_archive::Access;
use skep_types::{JournalId, Time};

use crate::history::HistoryBase;
use crate::keep::Keep;
use crate::lock::{Lock, Writer};
use crate::seal::MasterKey;
use crate::storage::{Part, Storage};
use crate::{damaged, new_name, now, time_of};

/// Max size in bytes of an object below `backups`. The longest part are the names and sizes of the packs, for 64 TiB 230 MiB.
const MAX_BACKUP: usize = 256 << 20;
/// Time in seconds after which a pack that no backup needs is deleted.
const UNUSED: i64 = 7 * 86_400;
/// Number of backups from which retention runs only once an hour, because it reads all of them. One each minute gives thousands.
const MANY: usize = 200;

/// A backup.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Backup {
    /// Time in seconds since 1970 at which the files had this content.
    pub time: i64,
    /// Name of the host that made the backup.
    pub host: String,
    /// Identifies the files: a volume that has started empty has another origin. Empty for volumes and backups of earlier releases.
    pub origin: String,
    /// The other volumes that were read at the same moment.
    pub group: Vec<String>,
    /// The origins of these other volumes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub partners: BTreeMap<String, String>,
    /// The labels of the volume.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The retention under which it was made, such as `7d 4w`. Empty if there was none, and in backups of earlier releases.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub keep: String,
    /// A user has requested it.
    #[serde(rename = "Manual", skip_serializing_if = "std::ops::Not::not")]
    pub is_manual: bool,
    /// The time of the newest backup before it. If that is later, one of the two was made with a wrong clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) follows: Option<i64>,
    /// For the files of a user's directory: the access to the directories above it, by their paths.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub parents: BTreeMap<String, Access>,
    /// Number of files and directories.
    pub files: u64,
    /// Size of all files in bytes.
    pub size: u64,
    /// Bytes that were sent for this backup.
    pub sent: u64,
    /// Size of the blocks in bytes.
    pub(crate) block: u64,
    /// Digest of the file list in hexadecimal.
    pub(crate) digest: String,
    /// Hashes of the blocks with the file list in hexadecimal.
    pub(crate) list: String,
    /// Names of the packs that the backup needs. The numbers are the percentages of their blocks that it uses.
    pub(crate) packs: BTreeMap<String, u8>,
    /// Sizes of these packs in bytes, in the order of their names. Empty in backups of earlier releases.
    pub(crate) sizes: Vec<u64>,
    /// Time in seconds since 1970 until which the packs have had their turn to be read; see [`crate::check`].
    pub(crate) checked: Option<i64>,
    /// Its place in the history of the volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) history: Option<HistoryBase>,
    /// True if the backup cannot be read. Then only its time is known.
    #[serde(skip)]
    pub is_damaged: bool,
    /// The packs that it needs and that are missing, have another size, or were found damaged.
    #[serde(skip)]
    pub damaged_packs: Vec<String>,
}

impl Backup {
    /// True unless the backup is known to be damaged.
    #[must_use]
    pub fn is_intact(&self) -> bool {
        !self.is_damaged && self.damaged_packs.is_empty()
    }

    /// True if a release has made it that did not record origins.
    #[must_use]
    pub fn is_of_earlier_release(&self) -> bool {
        self.checked.is_none()
    }

    /// Returns the packs with their sizes, where known.
    pub(crate) fn sized_packs(&self) -> impl Iterator<Item = (&String, Option<u64>)> {
        self.packs.keys().enumerate().map(|(number, name)| (name, self.sizes.get(number).copied()))
    }
}

/// The result of deleting backups.
#[derive(Debug)]
pub struct Remaining {
    /// Number of deleted backups.
    pub deleted: usize,
    /// For each journal, the time from which its history stays.
    pub continued: BTreeMap<JournalId, Time>,
}

/// The backups of a volume in a target.
#[derive(Clone)]
pub struct Repository {
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) volume: String,
    pub(crate) key: MasterKey,
    /// Salt of the key in hexadecimal.
    pub(crate) salt: String,
}

impl std::fmt::Debug for Repository {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Repository").field("volume", &self.volume).finish_non_exhaustive()
    }
}

impl Repository {
    /// Returns the names of the volumes that a target has backups of. It may contain other things.
    ///
    /// # Errors
    /// Those of the storage.
    pub fn volumes(storage: &dyn Storage) -> io::Result<Vec<String>> {
        let mut found = Vec::new();
        for name in storage.list("")? {
            let objects = match storage.list(&name) {
                // A directory of another user, such as `lost+found`.
                Err(e) if e.kind() == io::ErrorKind::PermissionDenied => continue,
                objects => objects?,
            };
            let has = |wanted: &str| objects.iter().any(|object| object == wanted);
            if has("format") || (has("backups") && has("packs")) {
                found.push(name);
            }
        }
        Ok(found)
    }

    /// True if a target has any backup of a volume. This needs no key.
    ///
    /// # Errors
    /// Those of the storage.
    pub fn exists(storage: &dyn Storage, volume: &str) -> io::Result<bool> {
        Ok(!storage.list(&format!("{volume}/backups"))?.is_empty())
    }

    pub(crate) fn pack(&self, name: &str) -> String {
        format!("{}/packs/{name}", self.volume)
    }

    pub(crate) fn backup(&self, name: &str) -> String {
        format!("{}/backups/{name}", self.volume)
    }

    /// Returns the names of all packs, with their sizes if the storage lists them.
    pub(crate) fn packs(&self) -> io::Result<BTreeMap<String, Option<u64>>> {
        self.storage.sizes(&format!("{}/packs", self.volume))
    }

    pub(crate) fn names(&self) -> io::Result<Vec<String>> {
        self.storage.list(&format!("{}/backups", self.volume))
    }

    /// Returns all backups, oldest first, with the damage that is known without reading packs. Damaged ones do not hide the others.
    ///
    /// # Errors
    /// Those of the storage.
    pub fn backups(&self) -> io::Result<Vec<Backup>> {
        Ok(self.named()?.into_iter().map(|(_, backup)| backup).collect())
    }

    fn named(&self) -> io::Result<Vec<(String, Backup)>> {
        // A backup that is published meanwhile would have packs that are not listed, so the backups are listed first.
        let names = self.names()?;
        let (stored, marked) = (self.packs()?, self.marked()?);
        let is_bad = |(name, size): &(&String, Option<u64>)| match stored.get(*name) {
            Some(found) => marked.contains(*name) || found.zip(*size).is_some_and(|(found, size)| found != size),
            None => true,
        };
        let mut backups = Vec::new();
        for name in names {
            let mut backup = self.read_or_mark(&name)?;
            backup.damaged_packs = backup.sized_packs().filter(is_bad).map(|(name, _)| name.clone()).collect();
            backups.push((name, backup));
        }
        Ok(backups)
    }

    pub(crate) fn read_or_mark(&self, name: &str) -> io::Result<Backup> {
        match self.read(name) {
            Err(e) if crate::is_damage(&e) => Ok(Backup { time: time_of(name), is_damaged: true, ..Backup::default() }),
            read => read,
        }
    }

    fn read(&self, name: &str) -> io::Result<Backup> {
        let object = self.backup(name);
        let plain = self.key.object(&object)?.open(0, &self.storage.read(&object, Part::All)?, MAX_BACKUP, &object)?;
        serde_json::from_slice(&plain).map_err(|e| damaged(&object, e))
    }

    /// Returns the newest backup that can be read, with its name.
    pub(crate) fn newest(&self) -> io::Result<Option<(String, Backup)>> {
        for name in self.names()?.into_iter().rev() {
            let backup = self.read_or_mark(&name)?;
            if !backup.is_damaged {
                return Ok(Some((name, backup)));
            }
        }
        Ok(None)
    }

    /// Returns the name of a new backup.
    pub(crate) fn new_backup_name(&self) -> io::Result<String> {
        Ok(format!("{}-{}", new_name()?, self.salt))
    }

    /// Makes a backup visible, and finds it as a restore would. Everything that it needs is stored already. Returns the sent bytes.
    pub(crate) fn publish(&self, name: &str, backup: &Backup) -> io::Result<u64> {
        let object = self.backup(name);
        let sealed = self.key.object(&object)?.seal(0, &serde_json::to_vec(backup)?)?;
        self.storage.write(&object, &sealed)?;
        if !self.names()?.iter().any(|listed| listed == name) {
            return Err(io::Error::other(format!("the target accepted {object}, but does not list it: check its address")));
        }
        if self.read_or_mark(name)? != *backup {
            return Err(io::Error::other(format!("the target accepted {object}, but does not return it unchanged")));
        }
        Ok(sealed.len() as u64)
    }

    /// Deletes old backups, old history, and packs that no backup has needed for a week. Returns `None` if retention is
    /// not due yet.
    ///
    /// # Errors
    /// Those of the storage, and `InvalidData` for a damaged backup. Nothing that another backup needs is deleted then.
    pub fn prune(&self, keep: &Keep, writer: &Writer) -> io::Result<Option<Remaining>> {
        let (names, now) = (self.names()?, now());
        if names.len() > MANY && names.iter().filter(|name| time_of(name) / 3600 == now / 3600).count() > 1 {
            return Ok(None);
        }
        self.delete(writer, UNUSED, |backups| {
            let kept = keep.among(backups, now);
            backups.iter().map(|backup| !kept.contains(&(backup.origin.clone(), backup.time))).collect()
        })
        .map(Some)
    }

    /// Like [`prune`](Self::prune), for a volume whose backups all stay.
    ///
    /// # Errors
    /// Those of [`prune`](Self::prune).
    pub fn prune_history(&self, writer: &Writer) -> io::Result<Remaining> {
        self.delete(writer, UNUSED, |backups| vec![false; backups.len()])
    }

    /// Deletes the backups that a user has selected, and at once all packs that the others do not need. Returns the number of these backups.
    ///
    /// # Errors
    /// Those of [`prune`](Self::prune).
    pub fn remove(&self, writer: &Writer, is_selected: impl Fn(&Backup) -> bool) -> io::Result<usize> {
        self.delete(writer, 0, |backups| backups.iter().map(|backup| is_selected(backup)).collect())
            .map(|remaining| remaining.deleted)
    }

    /// `select` returns for each backup whether to delete it. Packs are deleted when none has needed them for `patience` seconds.
    fn delete(&self, writer: &Writer, patience: i64, select: impl FnOnce(&[&Backup]) -> Vec<bool>) -> io::Result<Remaining> {
        let mut lock = Lock::take(&*self.storage, &self.volume, writer)?;
        let backups = self.named()?;
        if let Some((name, _)) = backups.iter().find(|(_, backup)| backup.is_damaged) {
            // Its packs are unknown, and the disk may only have failed to read it this time.
            return Err(damaged(&self.backup(name), "delete it if this does not change"));
        }
        let selected = select(&backups.iter().map(|(_, backup)| backup).collect::<Vec<_>>());
        let (old, kept): (Vec<_>, Vec<_>) = backups.iter().zip(selected).partition(|(_, is_old)| *is_old);
        for ((name, _), _) in &old {
            self.storage.delete(&self.backup(name))?;
        }
        let needed = kept.iter().flat_map(|((_, backup), _)| backup.packs.keys()).collect();
        self.delete_unused(&needed, patience, &mut lock)?;
        let backups = Vec::from_iter(kept.iter().map(|((_, backup), _)| backup));
        let continued = self.trim_history(&backups, &mut lock)?;
        Ok(Remaining { deleted: old.len(), continued })
    }

    fn delete_unused(&self, needed: &BTreeSet<&String>, patience: i64, lock: &mut Lock<'_>) -> io::Result<()> {
        let (record, now) = (format!("{}/unused", self.volume), now());
        let before: BTreeMap<String, i64> = match self.storage.read(&record, Part::All) {
            // Without the record, the week begins again.
            Ok(bytes) => serde_json::from_slice(&bytes).unwrap_or_default(),
            Err(e) if e.kind() == io::ErrorKind::NotFound => BTreeMap::new(),
            Err(e) => return Err(e),
        };
        let mut unused = BTreeMap::new();
        let packs = self.packs()?;
        if patience == 0 {
            // The list must not contain the new packs of another writer.
            lock.check()?;
        }
        for name in packs.into_keys().filter(|name| !needed.contains(name)) {
            let since = before.get(&name).copied().unwrap_or(now).min(now);
            if now - since >= patience {
                lock.renew()?;
                self.storage.delete(&self.pack(&name))?;
            } else {
                unused.insert(name, since);
            }
        }
        if unused != before {
            self.storage.write(&record, &serde_json::to_vec(&unused)?)?;
        }
        let is_gone = |name: &&String| !needed.contains(name) && !unused.contains_key(*name);
        self.marked()?.iter().filter(is_gone).try_for_each(|name| self.storage.delete(&self.mark(name)))
    }
}
