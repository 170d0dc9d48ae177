//! Backups of file trees in a directory or an object store: only new blocks are stored, compressed and encrypted.
//!
//! ```text
//! VOLUME/format         version of the format, and the salt of the key
//! VOLUME/lock           the daemon that writes at present
//! VOLUME/packs/NAME     blocks, up to 16 MiB in one object
//! VOLUME/backups/NAME   a backup: its time, the blocks of its file list, and the packs that it needs
//! VOLUME/history/NAME   the changes after a backup, in segments
//! VOLUME/damaged/NAME   mark of a pack that was found damaged
//! VOLUME/unused         packs that no backup needs, with the time since when
//! ```
//!
//! Objects are written once, except for `lock` and `unused`. The object below `backups` is written last. An interrupted backup
//! therefore leaves only packs, which the next one uses. `docs/internals/backups.md` specifies the format.
//!
//! The list of files consists of the frames of a pass ([`skep_archive::pass`]), so a backup is restored like a volume that moves. The
//! list is stored as blocks, too: directories and parts of large files that did not change are not stored again.

#![forbid(unsafe_code)]

mod blocks;
mod check;
mod format;
#[doc(hidden)]
pub mod fuzz;
mod history;
mod index;
mod keep;
mod lock;
mod lost;
mod pack;
mod read;
mod repository;
mod reuse;
mod seal;
mod storage;
mod swarm;
mod upload;
mod write;

pub use check::CheckedBackup;
pub use history::{HistorySegment, Segments};
pub use keep::Keep;
pub use lock::Writer;
pub use lost::Losses;
pub use read::BackupTree;
pub use repository::{Backup, Remaining, Repository};
pub use storage::{DirectoryStorage, MAX_OBJECT, Part, Storage};
pub use swarm::claim_target;
pub use write::{BackupWriter, Counters, Recording, Source, VerifiedBackup};

use std::io;
use std::time::{SystemTime, UNIX_EPOCH};

#[cfg(test)]
mod tests;

/// Returns the current time in seconds since 1970.
fn now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}

/// Returns the error for an object that this program did not write, or that has changed since.
fn damaged(name: &str, cause: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{name} is damaged: {cause}"))
}

/// True if an error shows that an object is lost. Other errors, such as those of the network, say nothing about it.
#[must_use]
pub fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidData)
}

/// Decodes hexadecimal text. Returns `None` for any other text.
fn unhex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: u8| char::from(byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
    let (pairs, rest) = text.as_bytes().as_chunks::<2>();
    if rest.is_empty() { pairs.iter().map(|[high, low]| Some(digit(*high)? << 4 | digit(*low)?)).collect() } else { None }
}

/// Returns the name of a new object. Names are in the order of their times.
fn new_name() -> io::Result<String> {
    let time = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%.6fZ");
    Ok(format!("{time}-{}", hex::encode(random::<8>()?)))
}

/// Returns the time in the name of an object in seconds since 1970, or 0 if it has none.
fn time_of(name: &str) -> i64 {
    let time = name.split('-').next().unwrap_or_default().parse::<jiff::Timestamp>();
    time.map_or(0, jiff::Timestamp::as_second)
}

fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(io::Error::other)?;
    Ok(bytes)
}
