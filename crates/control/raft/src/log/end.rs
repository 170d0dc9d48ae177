//! A note of where the log ends. Without it, a log that a failing disk has cut short would look like one with an interrupted last write.
//!
//! The note is written after each sync of the log, and is never synced itself. It can therefore be behind the log, but never ahead.

use crate::{Storage, StorageFile};

/// Name of the file.
pub(super) const FILE: &str = "log-end";

/// The number of the last segment, and its size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogEnd {
    pub(super) segment: u64,
    pub(super) size: u64,
}

impl LogEnd {
    fn encode(self) -> [[u8; 8]; 3] {
        let [segment, size] = [self.segment, self.size].map(u64::to_le_bytes);
        [segment, size, u64::from(crc32fast::hash([segment, size].as_flattened())).to_le_bytes()]
    }
}

/// The open file. The log works without it, so its errors are ignored.
#[derive(Debug)]
pub(super) struct EndNote(Option<Box<dyn StorageFile>>);

impl EndNote {
    pub(super) fn open(storage: &dyn Storage) -> Self {
        Self(storage.open(FILE).or_else(|_| storage.create(FILE)).ok())
    }

    /// Returns `None` if the note is new or damaged.
    pub(super) fn read(&self) -> Option<LogEnd> {
        let mut words = [[0; 8]; 3];
        self.0.as_ref()?.read_at(0, words.as_flattened_mut()).ok()?;
        let end = LogEnd { segment: u64::from_le_bytes(words[0]), size: u64::from_le_bytes(words[1]) };
        (end.encode() == words).then_some(end)
    }

    pub(super) fn write(&self, end: LogEnd) {
        if let Some(file) = &self.0 {
            let _ = file.write_at(0, end.encode().as_flattened());
        }
    }
}
