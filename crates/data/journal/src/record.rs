//! The format of a journal, which is the same on the connection and on the standby's disk.
//!
//! ```text
//! frame = head, record (MessagePack), data        barrier = head without a length
//! ```
//!
//! Records name files by their inode on the primary, because replaying a rename by its paths twice gives another result.

use std::io;

use serde::{Deserialize, Serialize};
use skep_archive::pass::{BlockHash, Entry, Frame, Inode};
use skep_types::file::Bytes;
use skep_types::{JournalId, Time};
use zerocopy::little_endian::{U32, U64, U128};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

use crate::invalid;

/// Max bytes of a frame: a write of 1 MiB, or the extended attributes of a file.
pub const MAX_FRAME: usize = 4 << 20;
/// Length of a [`Head`] in bytes.
pub const HEAD: usize = size_of::<Head>();

/// A file on the primary: the position of its volume in the journal's list, its device and its inode. Another file may get the same key
/// after this one has lost its last name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FileKey(pub u16, pub u64, pub u64);

impl FileKey {
    /// The directory whose entries are the volumes. It exists only on the standby.
    pub const TOP: Self = Self(u16::MAX, 0, 0);

    /// Returns the key of a file in a volume.
    #[must_use]
    pub fn new(volume: u16, (device, number): Inode) -> Self {
        Self(volume, device, number)
    }
}

/// A directory, one of its names, and the file to which the name now leads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Naming(pub FileKey, pub Bytes, pub Option<FileKey>);

/// A change of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// None. The first record, whose acknowledgement shows that the standby receives the journal. In a history, it shows that no earlier
    /// change is missing.
    Begin,
    /// A new file with its first name. The data describe it.
    Create(Naming),
    /// A link, a removal or a rename.
    Names(Vec<Naming>),
    /// The owner, mode and attributes of a file, which the data describe.
    Describe(FileKey),
    /// The data, at this offset.
    Write(FileKey, u64),
    /// A new size, after a range has become zeros.
    Resize {
        /// The file.
        file: FileKey,
        /// Its size in bytes.
        size: u64,
        /// Offset and length of the range.
        hole: Option<(u64, u64)>,
    },
    /// None. A part of a file has this hash, if the copy is right.
    CompareData {
        /// The file.
        file: FileKey,
        /// Start of the part.
        offset: u64,
        /// Its length, unless the file ends earlier.
        length: u32,
        /// Its [hash](hash_data).
        hash: BlockHash,
    },
    /// None. A directory has names with this [hash](hash_names), if the copy is right.
    CompareNames(FileKey, BlockHash),
}

/// The seconds and nanoseconds of a file's last modification.
pub type Modified = (i64, u32);

/// A change with its circumstances.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// Time of the change on the primary.
    pub time: Time,
    /// The change.
    pub change: Change,
    /// The times that files have after it.
    pub modified: Vec<(FileKey, Modified)>,
}

impl Record {
    /// Returns the record for a journal with only its volume.
    pub(crate) fn alone(mut self) -> Self {
        let keys = match &mut self.change {
            Change::Begin => Vec::new(),
            Change::Create(Naming(dir, _, file)) => std::iter::once(dir).chain(file).collect(),
            Change::Names(all) => all.iter_mut().flat_map(|Naming(dir, _, file)| std::iter::once(dir).chain(file)).collect(),
            Change::Describe(file)
            | Change::Write(file, _)
            | Change::Resize { file, .. }
            | Change::CompareData { file, .. }
            | Change::CompareNames(file, _) => vec![file],
        };
        keys.into_iter().chain(self.modified.iter_mut().map(|(file, _)| file)).for_each(|key| key.0 = 0);
        self
    }
}

/// Returns the hash of a directory's names, which must be in byte order.
pub fn hash_names<'a>(names: impl Iterator<Item = &'a [u8]>) -> BlockHash {
    skep_archive::pass::hash(&Vec::from_iter(names).join(&b'/'))
}

/// Returns the hash of a part of a file.
#[must_use]
pub fn hash_data(part: &[u8]) -> BlockHash {
    // All parts with only zeros have the same hash, whatever their length.
    (u128::from_le_bytes(skep_archive::pass::hash(part)) ^ part.len() as u128).to_le_bytes()
}

/// Returns the data of a record that describes a file.
///
/// # Errors
/// None in practice: it writes to memory.
pub fn description(entry: Entry) -> io::Result<Vec<u8>> {
    let mut data = Vec::new();
    Frame::Put(Vec::new(), entry).write(&mut data).map(|()| data)
}

/// The opposite of [`description`].
pub(crate) fn described(mut data: &[u8]) -> io::Result<Entry> {
    match Frame::read(&mut data)? {
        Frame::Put(_, entry) => Ok(entry),
        _ => Err(invalid("a record lacks the description of its file")),
    }
}

/// The start of a frame.
#[derive(Debug, Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout)]
#[repr(C)]
pub struct Head {
    /// CRC-32 of the record and the data, followed by the rest of the head.
    check: U32,
    record: U32,
    data: U32,
    journal: U128,
    position: U64,
}

impl Head {
    /// Returns the request to sync a journal up to a position.
    #[must_use]
    pub fn barrier(journal: JournalId, position: u64) -> Self {
        Self { check: 0.into(), record: 0.into(), data: 0.into(), journal: journal.0.into(), position: position.into() }
    }

    /// Reads the head at the start of some bytes.
    pub(crate) fn of(bytes: &[u8]) -> Option<Self> {
        Self::read_from_prefix(bytes).ok().map(|(head, _)| head)
    }

    pub(crate) fn journal(&self) -> JournalId {
        JournalId(self.journal.get())
    }

    pub(crate) fn position(&self) -> u64 {
        self.position.get()
    }

    /// Returns the length of the whole frame.
    pub(crate) fn length(&self) -> usize {
        HEAD.saturating_add(self.record.get() as usize).saturating_add(self.data.get() as usize)
    }

    pub(crate) fn is_barrier(&self) -> bool {
        self.length() == HEAD
    }

    fn checksum(&self, mut body: crc32fast::Hasher) -> u32 {
        body.update(&self.as_bytes()[size_of::<U32>()..]);
        body.finalize()
    }

    /// True if these are the bytes of this frame.
    pub(crate) fn is_intact(&self, frame: &[u8]) -> bool {
        let mut body = crc32fast::Hasher::new();
        body.update(&frame[HEAD..]);
        self.checksum(body) == self.check.get()
    }

    /// Returns the record and the data of this frame.
    pub(crate) fn content<'a>(&self, frame: &'a [u8]) -> io::Result<(Record, &'a [u8])> {
        let (record, data) = frame[HEAD..].split_at(self.record.get() as usize);
        Ok((skep_msgpack::from_slice(record).map_err(|e| invalid(&e.to_string()))?, data))
    }
}

/// A frame that lacks only its position. Most of its cost is then outside of the lock that orders the frames.
#[derive(Debug)]
pub struct Draft {
    bytes: Vec<u8>,
    record: usize,
    body: crc32fast::Hasher,
}

impl Draft {
    /// Encodes a record.
    ///
    /// # Errors
    /// The frame is larger than [`MAX_FRAME`].
    pub fn new(record: &Record, data: &[u8]) -> io::Result<Self> {
        let mut bytes = Vec::with_capacity(HEAD + 160 + data.len());
        bytes.resize(HEAD, 0);
        skep_msgpack::write(&mut bytes, record)?;
        let record = bytes.len() - HEAD;
        bytes.extend_from_slice(data);
        let mut body = crc32fast::Hasher::new();
        body.update(&bytes[HEAD..]);
        if bytes.len() > MAX_FRAME { Err(invalid("a change is too large")) } else { Ok(Self { bytes, record, body }) }
    }

    /// Returns the length of the frame.
    #[must_use]
    pub fn length(&self) -> u64 {
        self.bytes.len() as u64
    }

    /// Returns the frame for a position in a journal.
    #[must_use]
    pub fn place(mut self, journal: JournalId, position: u64) -> Vec<u8> {
        self.at(journal, position);
        self.bytes
    }

    /// Like [`place`](Self::place), for a change that another journal gets, too.
    pub(crate) fn at(&mut self, journal: JournalId, position: u64) -> &[u8] {
        // Both fit, because the frame has at most `MAX_FRAME` bytes.
        let (record, data) = ((self.record as u32).into(), ((self.bytes.len() - HEAD - self.record) as u32).into());
        let mut head = Head { record, data, ..Head::barrier(journal, position) };
        head.check = head.checksum(self.body.clone()).into();
        self.bytes[..HEAD].copy_from_slice(head.as_bytes());
        &self.bytes
    }
}

/// Returns the intact frames at the start of some bytes, as long as they continue a journal at a position.
pub(crate) fn chain(mut bytes: &[u8], journal: JournalId, mut position: u64) -> impl Iterator<Item = (Head, &[u8])> {
    std::iter::from_fn(move || {
        let head = Head::of(bytes).filter(|head| head.journal() == journal && head.position() == position)?;
        let frame = bytes.split_off(..head.length()).filter(|frame| !head.is_barrier() && head.is_intact(frame))?;
        position += frame.len() as u64;
        Some((head, frame))
    })
}

/// The standby's answer to a barrier.
#[derive(Debug, Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout)]
#[repr(C)]
pub struct Answer {
    journal: U128,
    position: U64,
}

impl Answer {
    /// Stands for the position of a journal that the standby refuses.
    const REFUSED: u64 = u64::MAX;

    pub(crate) fn new(journal: JournalId, synced: Option<u64>) -> Self {
        Self { journal: journal.0.into(), position: synced.unwrap_or(Self::REFUSED).into() }
    }

    /// Returns the journal.
    #[must_use]
    pub fn journal(&self) -> JournalId {
        JournalId(self.journal.get())
    }

    /// Returns the position up to which the journal is on the standby's disk. `None` if the standby accepts no more of it.
    #[must_use]
    pub fn synced(&self) -> Option<u64> {
        Some(self.position.get()).filter(|position| *position != Self::REFUSED)
    }
}
