//! The stream of a pass. All numbers have 8 bytes, the lowest first. Texts begin with their length.

use std::io::{self, Read, Write};

use super::list::{Digest, Entry, FileList, HOLE, Kind, MAX_BLOCKS, MAX_FILES, count};

/// Max length of a symlink's target, as in the kernel, and of an attribute's name.
const MAX_TEXT: u64 = 4096;
/// Max length of a path. The kernel limits only each name: to 255 bytes, or 1024 with FUSE.
const MAX_PATH: u64 = crate::walk::MAX_DEPTH as u64 * 1025;
/// Max length of an extended attribute's value, as in the kernel.
pub(super) const MAX_VALUE: usize = 64 << 10;
/// Max number of extended attributes of a file: the kernel limits the length of the list of their names.
const MAX_ATTRIBUTES: u64 = 16 << 10;
/// Max size of a block: that of a tree with 64 TiB.
pub(super) const MAX_BLOCK: u64 = 16 << 20;

/// A part of a pass.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Frame {
    /// The first part: the digest of the receiver's files that the sender expects, and the size of the blocks. With
    /// [`NOTHING`], the receiver begins with an empty directory.
    Begin {
        /// Digest of the receiver's files.
        base: Digest,
        /// Size of the blocks in bytes.
        block: u64,
    },
    /// Remove a path with everything below it.
    Remove(Vec<u8>),
    /// Create or change a path. The hashes of a file's blocks are not sent.
    Put(Vec<u8>, Entry),
    /// Content of a block of the last file.
    Data {
        /// Number of the block in the file.
        index: u64,
        /// Its content.
        bytes: Vec<u8>,
    },
    /// A block of the last file contains only zeros now.
    Hole {
        /// Number of the block in the file.
        index: u64,
    },
    /// The last part: the digest of the sender's files.
    End(Digest),
}

/// Stands for the digest of a receiver that has no files yet.
pub const NOTHING: Digest = [0; 32];

pub(super) fn put_number(out: &mut Vec<u8>, number: u64) {
    out.extend(number.to_le_bytes());
}

pub(super) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len() as u64);
    out.extend(bytes);
}

fn invalid(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("copy of a volume: {text}"))
}

fn number(input: &mut impl Read) -> io::Result<u64> {
    let mut bytes = [0; 8];
    input.read_exact(&mut bytes)?;
    Ok(u64::from_le_bytes(bytes))
}

fn small(input: &mut impl Read) -> io::Result<u32> {
    u32::try_from(number(input)?).map_err(|_| invalid("number out of range"))
}

fn bytes(input: &mut impl Read, max: u64) -> io::Result<Vec<u8>> {
    let length = number(input)?;
    if length > max {
        return Err(invalid("text too long"));
    }
    let mut bytes = Vec::new();
    input.take(length).read_to_end(&mut bytes)?;
    if bytes.len() as u64 == length { Ok(bytes) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

fn digest(input: &mut impl Read) -> io::Result<Digest> {
    let mut digest = NOTHING;
    input.read_exact(&mut digest)?;
    Ok(digest)
}

/// Reads a path. It must not leave the tree.
fn path(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let path = bytes(input, MAX_PATH)?;
    let is_name = |part: &[u8]| !matches!(part, b"" | b"." | b"..") && !part.contains(&0);
    if path.is_empty() || path.split(|byte| *byte == b'/').all(is_name) { Ok(path) } else { Err(invalid("malformed path")) }
}

impl Entry {
    /// Appends everything except the hashes of the blocks.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match &self.kind {
            Kind::Directory => out.push(0),
            Kind::File { size, .. } => {
                out.push(1);
                put_number(out, *size);
            }
            Kind::Link(first) => {
                out.push(2);
                put_bytes(out, first);
            }
            Kind::Symlink(target) => {
                out.push(3);
                put_bytes(out, target);
            }
            Kind::Special { kind, device } => {
                out.push(4);
                put_number(out, u64::from(*kind));
                put_number(out, *device);
            }
        }
        for number in [self.mode, self.owner.0, self.owner.1, self.time.1] {
            put_number(out, u64::from(number));
        }
        out.extend(self.time.0.to_le_bytes());
        put_number(out, self.attributes.len() as u64);
        for (name, value) in &self.attributes {
            put_bytes(out, name);
            put_bytes(out, value);
        }
    }

    fn decode(input: &mut impl Read) -> io::Result<Self> {
        let mut kind = [0];
        input.read_exact(&mut kind)?;
        let kind = match kind[0] {
            0 => Kind::Directory,
            1 => Kind::File { size: number(input)?, blocks: Vec::new() },
            2 => Kind::Link(path(input)?),
            3 => Kind::Symlink(bytes(input, MAX_TEXT)?),
            4 => Kind::Special { kind: small(input)?, device: number(input)? },
            _ => return Err(invalid("unknown type of file")),
        };
        let mode = small(input)?;
        let owner = (small(input)?, small(input)?);
        let nanos = small(input)?;
        // These values mean "unchanged" or "now" to the kernel.
        if owner.0 == u32::MAX || owner.1 == u32::MAX || nanos >= 1_000_000_000 {
            return Err(invalid("owner or time out of range"));
        }
        let time = (number(input)?.cast_signed(), nanos);
        let count = number(input)?;
        if count > MAX_ATTRIBUTES {
            return Err(invalid("too many extended attributes"));
        }
        let mut attributes = Vec::new();
        for _ in 0..count {
            attributes.push((bytes(input, MAX_TEXT)?, bytes(input, MAX_VALUE as u64)?));
        }
        Ok(Self { kind, mode, owner, time, attributes })
    }
}

impl FileList {
    /// Writes the list with all hashes.
    ///
    /// # Errors
    /// Fails if the stream does.
    pub fn write(&self, out: &mut impl Write) -> io::Result<()> {
        out.put(Frame::Begin { base: NOTHING, block: self.block })?;
        for (path, entry) in &self.entries {
            let mut text = Vec::new();
            put_bytes(&mut text, path);
            entry.encode(&mut text);
            out.write_all(&text)?;
            if let Kind::File { blocks, .. } = &entry.kind {
                out.write_all(blocks.as_flattened())?;
            }
        }
        Ok(())
    }

    /// Reads a list that [`write`](Self::write) has written.
    ///
    /// # Errors
    /// The list is incomplete, malformed or too long.
    pub fn read(input: &mut &[u8]) -> io::Result<Self> {
        let Frame::Begin { block, .. } = Frame::read(input)? else { return Err(invalid("the list has no beginning")) };
        let (mut list, mut all) = (Self::new(block), 0);
        while !input.is_empty() {
            let (path, mut entry) = (path(input)?, Entry::decode(input)?);
            if let Kind::File { size, blocks } = &mut entry.kind {
                let count = count(*size, block)?;
                let hashes = input.split_off(..count * HOLE.len()).ok_or_else(|| invalid("the list is incomplete"))?;
                *blocks = hashes.as_chunks().0.to_vec();
                all += count as u64;
            }
            list.entries.insert(path, entry);
            if all > MAX_BLOCKS || list.entries.len() > MAX_FILES {
                return Err(invalid("the list is too long"));
            }
        }
        Ok(list)
    }
}

/// Receives the parts of a pass from its sender.
pub trait FrameOutput {
    /// Accepts the next part.
    ///
    /// # Errors
    /// The connection is lost, or the part cannot be stored. The pass then ends with this error.
    fn put(&mut self, frame: Frame) -> io::Result<()>;

    /// Accepts a [`Frame::Data`], with the hash of its bytes.
    ///
    /// # Errors
    /// Those of [`put`](Self::put).
    fn put_block(&mut self, index: u64, _hash: super::BlockHash, bytes: &[u8]) -> io::Result<()> {
        self.put(Frame::Data { index, bytes: bytes.to_vec() })
    }
}

impl<W: Write> FrameOutput for W {
    fn put(&mut self, frame: Frame) -> io::Result<()> {
        frame.write(self)?;
        if matches!(frame, Frame::End(_)) { self.flush() } else { Ok(()) }
    }
}

impl Frame {
    /// Writes the frame to a stream.
    ///
    /// # Errors
    /// Fails if the stream does.
    pub fn write(&self, out: &mut impl Write) -> io::Result<()> {
        let mut text = Vec::new();
        match self {
            Self::Begin { base, block } => {
                text.push(0);
                text.extend(base);
                put_number(&mut text, *block);
            }
            Self::Remove(path) => {
                text.push(1);
                put_bytes(&mut text, path);
            }
            Self::Put(path, entry) => {
                text.push(2);
                put_bytes(&mut text, path);
                entry.encode(&mut text);
            }
            Self::Data { index, bytes } => {
                text.push(3);
                put_number(&mut text, *index);
                put_bytes(&mut text, bytes);
            }
            Self::Hole { index } => {
                text.push(4);
                put_number(&mut text, *index);
            }
            Self::End(digest) => {
                text.push(5);
                text.extend(digest);
            }
        }
        out.write_all(&text)
    }

    /// Reads the next frame from a stream. Files have no hashes.
    ///
    /// # Errors
    /// Fails if the stream does, and with `InvalidData` for a malformed frame.
    pub fn read(input: &mut impl Read) -> io::Result<Self> {
        let mut kind = [0];
        input.read_exact(&mut kind)?;
        Ok(match kind[0] {
            0 => {
                let (base, block) = (digest(input)?, number(input)?);
                if !(1..=MAX_BLOCK).contains(&block) {
                    return Err(invalid("unsupported size of blocks"));
                }
                Self::Begin { base, block }
            }
            1 => Self::Remove(path(input)?),
            2 => Self::Put(path(input)?, Entry::decode(input)?),
            3 => Self::Data { index: number(input)?, bytes: bytes(input, MAX_BLOCK)? },
            4 => Self::Hole { index: number(input)? },
            5 => Self::End(digest(input)?),
            _ => return Err(invalid("unknown part")),
        })
    }
}
