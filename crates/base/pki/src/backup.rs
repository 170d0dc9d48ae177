//! The format of a backup: a header line, followed by the content, which is encrypted if there is a key. The checksum
//! distinguishes damage from a wrong key.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::UnlockKey;
use crate::keyfile::{open, seal};

const MAGIC: &str = "SKEP-BACKUP";
const FORMAT: u32 = 1;
/// Max length of the header line.
const MAX_HEAD: usize = 4096;
const PLACE: &str = "backup";

/// The header line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupHead {
    /// Time of the backup in RFC 3339.
    pub time: String,
    /// ID of the swarm.
    pub cluster: String,
    /// Version of Skep that created the backup.
    pub version: String,
    /// True if the content is encrypted.
    pub sealed: bool,
    /// Size of the stored content in bytes.
    pub length: u64,
    /// SHA-256 in hexadecimal over this line, with an empty checksum, and the stored content.
    pub sha256: String,
}

/// Reason why a backup cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// The file is not a backup.
    #[error("not a backup of a swarm: the first line does not start with {MAGIC}")]
    Foreign,
    /// The backup was created by a newer release.
    #[error("the backup has format {0}, but this version of Skep supports only {FORMAT}: use a newer version")]
    Newer(String),
    /// The header line is damaged.
    #[error("the backup is damaged: invalid header: {0}")]
    Head(String),
    /// The content has the wrong size.
    #[error("the backup is damaged: expected {expected} bytes of content, found {found}")]
    Length {
        /// Size according to the header.
        expected: u64,
        /// Actual size.
        found: u64,
    },
    /// The checksum does not match.
    #[error("the backup is damaged: expected checksum {expected}, found {found}")]
    Checksum {
        /// Checksum in the header.
        expected: String,
        /// Actual checksum.
        found: String,
    },
    /// The backup is encrypted and no key was given.
    #[error(
        "the backup is encrypted: specify the key file of swarm backup or of skep protect (--key), or the unlock key that the swarm \
         had at the time of the backup (--unlock-key)"
    )]
    Locked,
    /// The backup is encrypted with another key.
    #[error("wrong key for this backup: use the key that the swarm had at the time of the backup")]
    WrongKey,
}

fn line(head: &BackupHead) -> String {
    // Cannot fail for strings and numbers. An empty header would be rejected as damaged.
    serde_json::to_string(head).unwrap_or_default()
}

fn digest(head: &BackupHead, body: &[u8]) -> String {
    let mut hash = Sha256::new_with_prefix(line(&BackupHead { sha256: String::new(), ..head.clone() }));
    hash.update(body);
    hex::encode(hash.finalize())
}

/// Creates a backup. The time, swarm and version are taken from `head`. `nonce` must be random.
#[must_use]
pub fn write_backup(head: BackupHead, content: &[u8], kek: Option<&UnlockKey>, nonce: [u8; 24]) -> Vec<u8> {
    let body = match kek {
        Some(kek) => seal(kek, nonce, PLACE, content),
        None => content.to_vec(),
    };
    let mut head = BackupHead { sealed: kek.is_some(), length: body.len() as u64, ..head };
    head.sha256 = digest(&head, &body);
    [format!("{MAGIC} {FORMAT} {}\n", line(&head)).as_bytes(), &body].concat()
}

/// Checks a backup and returns its header and content.
///
/// # Errors
/// Returns [`BackupError`] if the backup cannot be read.
pub fn read_backup(bytes: &[u8], kek: Option<&UnlockKey>) -> Result<(BackupHead, Vec<u8>), BackupError> {
    let rest = bytes.strip_prefix(MAGIC.as_bytes()).and_then(|r| r.strip_prefix(b" ")).ok_or(BackupError::Foreign)?;
    let bad = |e: &dyn std::fmt::Display| BackupError::Head(e.to_string());
    let end = rest.iter().take(MAX_HEAD).position(|b| *b == b'\n').ok_or_else(|| bad(&"missing line break"))?;
    let line = std::str::from_utf8(&rest[..end]).map_err(|e| bad(&e))?;
    let (format, line) = line.split_once(' ').ok_or_else(|| bad(&"too short"))?;
    if format != FORMAT.to_string() {
        return Err(BackupError::Newer(format.to_owned()));
    }
    let head: BackupHead = serde_json::from_str(line).map_err(|e| bad(&e))?;
    let body = &rest[end + 1..];
    if body.len() as u64 != head.length {
        return Err(BackupError::Length { expected: head.length, found: body.len() as u64 });
    }
    let found = digest(&head, body);
    if found != head.sha256 {
        return Err(BackupError::Checksum { expected: head.sha256, found });
    }
    let content = match (head.sealed, kek) {
        (false, _) => body.to_vec(),
        (true, None) => return Err(BackupError::Locked),
        (true, Some(kek)) => open(kek, PLACE, body).map_err(|_| BackupError::WrongKey)?,
    };
    Ok((head, content))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use proptest::prelude::*;

    fn head() -> BackupHead {
        let text = |t: &str| t.to_owned();
        BackupHead { time: text("2026"), cluster: text("c"), version: text("0"), sealed: false, length: 0, sha256: text("") }
    }

    #[test]
    fn backup_round_trips_and_reports_damage() {
        let kek = UnlockKey::new([1; 32]);
        for key in [None, Some(&kek)] {
            let bytes = write_backup(head(), b"the tables", key, [7; 24]);
            let (h, content) = read_backup(&bytes, Some(&kek)).unwrap();
            assert_eq!((h.sealed, content.as_slice()), (key.is_some(), b"the tables".as_slice()));
            assert_eq!(bytes.windows(10).any(|w| w == b"the tables"), key.is_none());
            let n = bytes.len();
            assert!(matches!(read_backup(&bytes[..n - 1], key), Err(BackupError::Length { .. })));
            let mut longer = bytes.clone();
            longer.push(0);
            assert!(matches!(read_backup(&longer, key), Err(BackupError::Length { .. })));
            for at in 0..n {
                let mut flipped = bytes.clone();
                flipped[at] ^= 1;
                let read = read_backup(&flipped, key);
                assert!(read.is_err(), "a flipped bit at {at} went unnoticed");
            }
            for short in 0..n {
                assert!(read_backup(&bytes[..short], key).is_err());
            }
        }
        let sealed = write_backup(head(), b"x", Some(&kek), [7; 24]);
        assert_eq!(read_backup(&sealed, None).unwrap_err(), BackupError::Locked);
        assert_eq!(read_backup(&sealed, Some(&UnlockKey::new([2; 32]))).unwrap_err(), BackupError::WrongKey);
        assert_eq!(read_backup(b"PK\x03\x04", None).unwrap_err(), BackupError::Foreign);
        assert_eq!(read_backup(b"SKEP-BACKUP 2 {}\n", None).unwrap_err(), BackupError::Newer("2".into()));
    }

    proptest! {
        #[test]
        fn garbage_never_panics(bytes in any::<Vec<u8>>(), line in ".*") {
            let _ = read_backup(&bytes, None);
            let _ = read_backup(format!("SKEP-BACKUP 1 {line}\n").as_bytes(), None);
        }
    }
}
