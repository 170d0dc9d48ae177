//! Reads segment files and reconstructs the state of the log. Data that cannot be read is either the damaged end of the
//! last segment, which is dropped, or an error.

use std::collections::BTreeMap;
use std::path::Path;

use openraft::EntryPayload;

use super::LogError;
use super::frame::{self, FramePosition, LogChange};
use super::header::{HEAD, Header, VERSION};
use crate::config::{Entry, LogId, Vote};
use crate::keys::{KeyId, KeyRing};

/// State of the log after applying all records.
#[derive(Debug, Default, Clone)]
pub(crate) struct ReplayedLog {
    /// Entries after `purged`, without gaps.
    pub(crate) entries: BTreeMap<u64, Entry>,
    /// Last entry that was purged.
    pub(crate) purged: Option<LogId>,
    /// Vote of this member.
    pub(crate) vote: Option<Vote>,
    /// Last entry that is known to be committed.
    pub(crate) committed: Option<LogId>,
    /// Approximate size of the entries in bytes.
    pub(crate) bytes: u64,
}

/// Returns the approximate size of an entry in memory and on disk, in bytes.
pub(crate) fn entry_size(e: &Entry) -> usize {
    match &e.payload {
        EntryPayload::Normal(b) => b.0.len() + 64,
        _ => 512,
    }
}

fn size_of_all(entries: &BTreeMap<u64, Entry>) -> u64 {
    entries.values().map(|e| entry_size(e) as u64).sum()
}

impl ReplayedLog {
    /// Removes all entries before `index`.
    fn drop_before(&mut self, index: u64) {
        let kept = self.entries.split_off(&index);
        self.bytes -= size_of_all(&std::mem::replace(&mut self.entries, kept));
    }

    /// Applies a record. Returns an error text if it contradicts the current state.
    pub(crate) fn apply(&mut self, record: LogChange) -> Result<(), String> {
        match record {
            LogChange::Entry(e) => {
                let index = e.log_id.index;
                if let Some((&last, _)) = self.entries.last_key_value()
                    && index != last + 1
                {
                    return Err(format!("entry {index} follows entry {last}"));
                }
                self.bytes += entry_size(&e) as u64;
                self.entries.insert(index, e);
            }
            LogChange::Truncate(after) => {
                let keep = after.map_or(0, |id| id.index + 1);
                let gone = self.entries.split_off(&keep);
                self.bytes -= size_of_all(&gone);
            }
            LogChange::Purge(id) => {
                if self.purged.is_none_or(|p| p.index < id.index) {
                    self.purged = Some(id);
                }
                self.drop_before(id.index + 1);
            }
            LogChange::Vote(v) => self.vote = Some(v),
            LogChange::Committed(c) => self.committed = c,
        }
        Ok(())
    }

    /// Returns the id of the last entry, or of the last purged one if there are no entries.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.entries.last_key_value().map(|(_, e)| e.log_id).or(self.purged)
    }

    /// Checks the state after the last record, and removes purged entries.
    pub(crate) fn finish(&mut self) -> Result<(), String> {
        if let Some(p) = self.purged {
            self.drop_before(p.index + 1);
        }
        let expected = self.purged.map_or(0, |p| p.index + 1);
        if let Some((&first, _)) = self.entries.first_key_value()
            && first != expected
        {
            return Err(format!("the log begins with entry {first} instead of {expected}"));
        }
        // The committed index is written without a sync of its own. It may therefore refer to an entry that was lost.
        if self.committed.map(|c| c.index) > self.last().map(|l| l.index) {
            self.committed = None;
        }
        Ok(())
    }
}

/// Result of reading a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Segment {
    /// Length of the valid part. 0 if there is no valid frame.
    pub(crate) good: u64,
    /// Highest index of an entry in the segment. 0 if it contains none.
    pub(crate) highest: u64,
    /// Id of the key that the segment is encrypted with.
    pub(crate) key: KeyId,
}

/// Reads a segment and applies its records to `content`.
///
/// # Errors
/// Returns [`LogError::Damaged`] if a frame is invalid, unless it is the last one of the log; [`LogError::MissingKey`];
/// [`LogError::Newer`].
pub(crate) fn segment(
    path: &Path,
    number: u64,
    bytes: &[u8],
    is_last: bool,
    keys: &KeyRing,
    content: &mut ReplayedLog,
) -> Result<Segment, LogError> {
    let damaged = |offset: usize, what: String| LogError::Damaged { path: path.to_path_buf(), offset: offset as u64, what };
    let torn = |offset: usize, what: String| {
        if !is_last {
            return Err(damaged(offset, what));
        }
        if frame::any_after(bytes, offset + 1) {
            return Err(damaged(offset, format!("{what}, and valid records come after it")));
        }
        if offset < bytes.len() {
            tracing::warn!(path = %path.display(), offset, what, "raft log: incomplete end of the log dropped");
        }
        Ok(offset as u64)
    };
    let Some(header) = Header::decode(bytes) else {
        let good = torn(0, "it does not begin like a segment of the log".into())?;
        return Ok(Segment { good, highest: 0, key: keys.current.id() });
    };
    if header.number != number {
        return Err(damaged(0, format!("it is segment {}", header.number)));
    }
    if header.version > VERSION {
        return Err(LogError::Newer { path: path.to_path_buf(), version: header.version });
    }
    let Some(key) = keys.get(header.key) else {
        return Err(LogError::MissingKey { path: path.to_path_buf(), key: header.key });
    };
    let mut out = Segment { good: 0, highest: 0, key: header.key };
    let mut offset = HEAD;
    while offset < bytes.len() {
        match frame::decode(bytes, key, FramePosition { segment: number, offset: offset as u64 }) {
            Ok((records, next)) => {
                for r in records {
                    if let LogChange::Entry(e) = &r {
                        out.highest = out.highest.max(e.log_id.index);
                    }
                    content.apply(r).map_err(|what| damaged(offset, what))?;
                }
                offset = next;
            }
            Err(what) => {
                torn(offset, what)?;
                break;
            }
        }
    }
    // Without a frame, nothing in this segment was acknowledged. It will be replaced.
    out.good = if offset > HEAD { offset as u64 } else { 0 };
    Ok(out)
}
