//! Permits one writer for each volume of a target.
//!
//! A lock cannot be certain: not all stores can create an object only if it is missing. It only prevents wasted work. A writer that has
//! lost its lock does not publish its backup, and packs are deleted only a week after their last use.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::storage::{Part, Storage};
use crate::{now, random};

/// Interval at which a writer renews its lock.
const RENEWAL: Duration = Duration::from_secs(60);
/// Age in seconds at which a lock is replaced. Clocks of different hosts may differ by some minutes.
const STALE: i64 = 15 * 60;

/// Returns the ids of the locks that this process holds. Its other locks were left because the target could not be reached.
fn held() -> MutexGuard<'static, BTreeSet<String>> {
    static HELD: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    HELD.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The daemon that makes a backup.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Writer {
    /// Name of the host.
    pub host: String,
    /// Random text of this process. A lock of an earlier process on the same host is replaced at once.
    pub process: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Content {
    id: String,
    writer: Writer,
    /// Time of the last renewal in seconds since 1970.
    renewed: i64,
}

/// The lock of a volume. It is released on drop.
pub(crate) struct Lock<'a> {
    storage: &'a dyn Storage,
    name: String,
    content: Content,
    renewed: Instant,
}

impl<'a> Lock<'a> {
    /// Takes the lock.
    ///
    /// # Errors
    /// `ResourceBusy` if there is another writer.
    pub(crate) fn take(storage: &'a dyn Storage, volume: &str, writer: &Writer) -> io::Result<Self> {
        let name = format!("{volume}/lock");
        if let Some(Content { id, writer: other, renewed }) = read(storage, &name)? {
            let is_fresh = now().abs_diff(renewed) < STALE.unsigned_abs();
            if is_fresh && (other.host != writer.host || (other.process == writer.process && held().contains(&id))) {
                let text = format!("{} makes a backup of {volume} to this target at present: wait for its end", other.host);
                return Err(io::Error::new(io::ErrorKind::ResourceBusy, text));
            }
        }
        let content = Content { id: hex::encode(random::<16>()?), writer: writer.clone(), renewed: now() };
        held().insert(content.id.clone());
        let mut lock = Self { storage, name, content, renewed: Instant::now() };
        lock.write()?;
        lock.check()?;
        Ok(lock)
    }

    fn write(&mut self) -> io::Result<()> {
        self.content.renewed = now();
        self.renewed = Instant::now();
        self.storage.write(&self.name, &serde_json::to_vec(&self.content)?)
    }

    /// Fails if another writer has replaced the lock.
    pub(crate) fn check(&self) -> io::Result<()> {
        match read(self.storage, &self.name)? {
            Some(content) if content.id == self.content.id => Ok(()),
            Some(other) => {
                let text = format!("{} has begun another backup to this target", other.writer.host);
                Err(io::Error::new(io::ErrorKind::ResourceBusy, text))
            }
            None => {
                let text =
                    format!("{} is gone: another host has made a backup meanwhile, or the target loses objects", self.name);
                Err(io::Error::new(io::ErrorKind::ResourceBusy, text))
            }
        }
    }

    /// Renews the lock if it is time.
    pub(crate) fn renew(&mut self) -> io::Result<()> {
        if self.renewed.elapsed() < RENEWAL {
            return Ok(());
        }
        self.check()?;
        self.write()
    }
}

impl Drop for Lock<'_> {
    fn drop(&mut self) {
        if self.check().is_ok() && self.storage.delete(&self.name).is_err() {
            // Access keys may lack the right to delete. If this fails, too, the lock becomes stale.
            let released = Content { renewed: 0, ..self.content.clone() };
            let _ = serde_json::to_vec(&released).map(|bytes| self.storage.write(&self.name, &bytes));
        }
        held().remove(&self.content.id);
    }
}

/// Reads a lock. A damaged one counts as missing.
fn read(storage: &dyn Storage, name: &str) -> io::Result<Option<Content>> {
    match storage.read(name, Part::All) {
        Ok(bytes) => Ok(serde_json::from_slice(&bytes).ok()),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}
