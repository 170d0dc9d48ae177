//! The log of a member on disk: entries, votes and other data that must survive a crash.
//!
//! Everything is written as a sequence of records: entries, votes, truncations, purges and the committed index. A
//! writer collects waiting records, writes them as one encrypted frame with a checksum, syncs the file, and only then
//! acknowledges them (group commit). Frames are appended to segment files. A frame is started only after the previous
//! one is on disk, so a crash can only damage the last frame of the log. Acknowledged data is never overwritten.

mod disk;
mod end;
mod frame;
mod header;
mod replay;
mod status;
mod store;
mod writer;

#[cfg(test)]
mod crash_tests;

use std::path::PathBuf;

pub(crate) use disk::{DIR, LogSegments};
pub(crate) use frame::LogChange;
pub(crate) use replay::ReplayedLog;
pub(crate) use status::DiskStatus;
pub(crate) use store::{LogStore, WeakLog};

use crate::KeyId;

/// Advice for a member that has lost acknowledged data.
const REMEDY: &str = "If the swarm has other managers, run `docker swarm leave --force` here and join as a manager again; they have \
                      all data. Otherwise leave the swarm and restore a backup (`skep swarm restore`)";

/// Reason why the log or the snapshot on disk cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The file system reported an error.
    #[error("{op} {path}: {source}")]
    Io {
        /// Operation that failed.
        op: &'static str,
        /// File or directory.
        path: PathBuf,
        /// Cause.
        source: std::io::Error,
    },
    /// The file is encrypted with a key that is not available.
    #[error(
        "{path} is encrypted with key {key}, which is not available. Unlock this manager with the unlock key that was in use, \
         or restore its key file. Otherwise remove this manager from the swarm and join it again"
    )]
    MissingKey {
        /// Encrypted file.
        path: PathBuf,
        /// Id of the missing key.
        key: KeyId,
    },
    /// The file was written by a newer release.
    #[error(
        "{path} has format version {version}, which this release cannot read. Install the release that wrote it, or a newer one"
    )]
    Newer {
        /// File with the newer format.
        path: PathBuf,
        /// Version of the format.
        version: u32,
    },
    /// Acknowledged data is damaged. The member must be removed and join again.
    #[error("{path} is damaged at byte {offset}: {what}. Acknowledged changes cannot be read. {REMEDY}")]
    Damaged {
        /// Damaged file.
        path: PathBuf,
        /// Offset of the damaged frame.
        offset: u64,
        /// Description of the damage.
        what: String,
    },
    /// The log ends before a change that was acknowledged.
    #[error(
        "{path} is damaged: it has lost changes that this manager has acknowledged. {REMEDY}, or delete {note} and restart the \
             daemon to continue without these changes"
    )]
    Shortened {
        /// Segment with the last acknowledged change.
        path: PathBuf,
        /// The file that records the end of the log.
        note: PathBuf,
    },
    /// The log or snapshot of this member is missing. Without it, the member could vote twice in the same term.
    #[error("{path} is missing, and with it changes that this manager has acknowledged. {REMEDY}")]
    Gone {
        /// Expected path.
        path: PathBuf,
    },
}
