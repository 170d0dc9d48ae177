//! Format of a frame, which contains the records of one group commit: `magic | length | crc32 | nonce | encrypted
//! records`. Numbers are little-endian. The checksum covers the length and everything after the checksum, so damage can
//! be detected without a key. [`super::replay`] decides how to handle invalid frames.

use std::io;

use serde::{Deserialize, Serialize};

use crate::config::{Entry, LogId, Vote};
use crate::keys::{LogKey, NONCE, TAG};
use crate::runtime::random;

const MAGIC: [u8; 4] = *b"SKf1";
const HEAD: usize = 12;
/// Maximum size of a frame's content. The writer closes a frame after 8 MiB, and a single record can add a proposal.
const MAX_PAYLOAD: usize = 32 * 1024 * 1024;

/// A change that must survive a crash.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum LogChange {
    /// A log entry.
    Entry(Entry),
    /// Removes all entries after this one, or all entries if `None`.
    Truncate(Option<LogId>),
    /// Entries up to and including this one are no longer needed.
    Purge(LogId),
    /// Vote of this member.
    Vote(Vote),
    /// All entries up to this one are known to be committed.
    Committed(Option<LogId>),
}

/// Position of a frame in the log. It is authenticated, so that frames cannot be moved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FramePosition {
    pub(crate) segment: u64,
    pub(crate) offset: u64,
}

impl FramePosition {
    fn bytes(self) -> [u8; 24] {
        let mut out = *b"skep log................";
        out[8..16].copy_from_slice(&self.segment.to_le_bytes());
        out[16..].copy_from_slice(&self.offset.to_le_bytes());
        out
    }
}

/// Encodes the records as one frame and appends it to `out`.
pub(crate) fn encode(records: &[LogChange], key: &LogKey, position: FramePosition, out: &mut Vec<u8>) -> io::Result<()> {
    let start = out.len();
    let nonce: [u8; NONCE] = random();
    out.extend_from_slice(&[0; HEAD]);
    out.extend_from_slice(&nonce);
    skep_msgpack::write(&mut *out, records)?;
    key.seal(&nonce, &position.bytes(), out, start + HEAD + NONCE)?;
    let len = out.len() - start - HEAD;
    if len > MAX_PAYLOAD {
        return Err(io::Error::other(format!("log frame of {len} bytes is too long")));
    }
    // The cast cannot truncate because of the check above.
    let len32 = (len as u32).to_le_bytes();
    let crc = checksum(&len32, &out[start + HEAD..]).to_le_bytes();
    out[start..start + 4].copy_from_slice(&MAGIC);
    out[start + 4..start + 8].copy_from_slice(&len32);
    out[start + 8..start + 12].copy_from_slice(&crc);
    Ok(())
}

/// Returns the content of the frame at `offset` (nonce and encrypted records) after checking its length and checksum.
fn content(bytes: &[u8], offset: usize) -> Result<&[u8], String> {
    let rest = bytes.get(offset..).unwrap_or_default();
    let (Some(magic), Some(len), Some(crc)) = (array(rest, 0), array(rest, 4), array(rest, 8)) else {
        return Err(format!("{} bytes are too short for a frame", rest.len()));
    };
    if magic != MAGIC {
        return Err("there is no frame at this position".into());
    }
    let n = u32::from_le_bytes(len) as usize;
    if !(NONCE + TAG..=MAX_PAYLOAD).contains(&n) {
        return Err(format!("invalid frame length {n}"));
    }
    let Some(payload) = rest.get(HEAD..HEAD + n) else {
        return Err(format!("frame of {n} bytes is incomplete"));
    };
    if checksum(&len, payload) != u32::from_le_bytes(crc) {
        return Err("checksum does not match".into());
    }
    Ok(payload)
}

/// Decrypts the frame at `position`. Returns its records and the offset of the next frame.
pub(crate) fn decode(bytes: &[u8], key: &LogKey, position: FramePosition) -> Result<(Vec<LogChange>, usize), String> {
    let offset = usize::try_from(position.offset).map_err(|e| e.to_string())?;
    let payload = content(bytes, offset)?;
    let (nonce, sealed) = payload.split_first_chunk::<NONCE>().ok_or("frame is incomplete")?;
    let plain = key.open(nonce, &position.bytes(), sealed).ok_or("frame cannot be decrypted")?;
    let records = skep_msgpack::from_slice(&plain).map_err(|e| format!("records cannot be decoded: {e}"))?;
    Ok((records, offset + HEAD + payload.len()))
}

/// Returns true if there is a valid frame anywhere at or after `offset`.
pub(crate) fn any_after(bytes: &[u8], offset: usize) -> bool {
    let tail = bytes.get(offset..).unwrap_or_default();
    tail.windows(4).enumerate().any(|(i, w)| w == MAGIC && content(tail, i).is_ok())
}

/// Returns `N` bytes at a position. `None` if there are not enough.
pub(super) fn array<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..at + N)?.try_into().ok()
}

fn checksum(len: &[u8], payload: &[u8]) -> u32 {
    let mut h = crc32fast::Hasher::new();
    h.update(len);
    h.update(payload);
    h.finalize()
}
