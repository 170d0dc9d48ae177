//! Reads tar archives entry by entry. Only extension headers, such as those of long names, are kept in memory, and their size
//! is limited. All archives from other programs are read here.

use std::io::{self, Read};

use tar::{EntryType, GnuExtSparseHeader, GnuSparseHeader, Header};

use crate::sparse::{MAX_PARTS, Sparse};

/// Size of an archive's blocks.
const BLOCK: usize = 512;
/// Max size in bytes of an extension header. Paths have at most 4 KiB, and the kernel limits an extended attribute to 64 KiB.
const MAX_EXTENSION: u64 = 1 << 20;

/// PAX records of an entry, as they are in the archive.
#[derive(Debug, Default)]
pub(crate) struct Records(Vec<u8>);

impl Records {
    /// Returns the next record, as key and value, and removes it from `rest`. Values may contain any bytes, including line
    /// breaks.
    fn split<'a>(rest: &mut &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
        let space = rest.iter().take(20).position(|byte| *byte == b' ')?;
        let length: usize = std::str::from_utf8(&rest[..space]).ok()?.parse().ok()?;
        let (record, after) = rest.split_at_checked(length)?;
        let record = record.get(space + 1..)?.strip_suffix(b"\n")?;
        let equals = record.iter().position(|byte| *byte == b'=')?;
        *rest = after;
        Some((&record[..equals], &record[equals + 1..]))
    }

    /// Checks the form of all records.
    fn parse(bytes: Vec<u8>) -> io::Result<Self> {
        let mut rest = bytes.as_slice();
        // Some programs fill the rest of the block with zeros.
        while rest.first().is_some_and(|byte| *byte != 0) {
            Self::split(&mut rest).ok_or_else(|| invalid("malformed PAX record"))?;
        }
        Ok(Self(bytes))
    }

    /// Returns keys and values in their order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut rest = self.0.as_slice();
        std::iter::from_fn(move || Self::split(&mut rest))
    }

    /// Returns the last value of a key.
    pub(crate) fn get(&self, name: &str) -> Option<&[u8]> {
        self.iter().filter(|(key, _)| *key == name.as_bytes()).last().map(|(_, value)| value)
    }

    /// Returns the last value of a key as a number.
    pub(crate) fn number(&self, name: &str) -> io::Result<Option<u64>> {
        let parse = |value: &[u8]| std::str::from_utf8(value).ok().and_then(|text| text.parse().ok());
        self.get(name).map(|value| parse(value).ok_or_else(|| invalid("malformed number in a PAX record"))).transpose()
    }
}

/// Metadata of an entry.
#[derive(Debug)]
pub struct ArchiveEntry {
    pub(crate) header: Header,
    pub(crate) records: Records,
    pub(crate) sparse: Option<Sparse>,
    path: Vec<u8>,
    link: Vec<u8>,
    size: u64,
}

impl ArchiveEntry {
    /// Returns the type.
    #[must_use]
    pub fn kind(&self) -> EntryType {
        self.header.entry_type()
    }

    /// Returns the path exactly as in the archive.
    #[must_use]
    pub fn path(&self) -> &[u8] {
        self.sparse.as_ref().and_then(|sparse| sparse.path.as_deref()).unwrap_or(&self.path)
    }

    /// Returns the target of a link; empty for other types.
    #[must_use]
    pub fn link(&self) -> &[u8] {
        &self.link
    }

    /// Returns the number of bytes that the entry has in the archive. A sparse file is larger.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.size
    }
}

/// Reads an archive. As a reader, it returns the content of the last entry.
#[derive(Debug)]
pub struct ArchiveReader<R> {
    inner: R,
    /// Bytes of the last entry that have not been read.
    left: u64,
    /// Bytes that follow them up to the next block.
    padding: u64,
}

/// Returns the value of a numeric header field. A blank field means zero: some archivers leave fields blank that have
/// no meaning for them.
pub(crate) fn number<T: Default>(field: &[u8], value: io::Result<T>) -> io::Result<T> {
    if field.iter().all(|b| matches!(b, 0 | b' ')) { Ok(T::default()) } else { value }
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

fn cut() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the archive is not complete")
}

/// True for types that have no content, regardless of the size in their header.
fn is_empty(kind: EntryType) -> bool {
    use EntryType::{Block, Char, Directory, Fifo, Link, Symlink};
    matches!(kind, Block | Char | Directory | Fifo | Link | Symlink)
}

/// Compares the checksum of a header. Old programs added the bytes as signed numbers.
fn has_valid_checksum(header: &Header) -> io::Result<bool> {
    let expected = i64::from(header.cksum()?);
    let sum = |value: fn(u8) -> i64| {
        let bytes = header.as_bytes().iter().enumerate();
        bytes.map(|(at, byte)| value(if (148..156).contains(&at) { b' ' } else { *byte })).sum::<i64>()
    };
    Ok(sum(i64::from) == expected || sum(|byte| i64::from(byte.cast_signed())) == expected)
}

impl<R: Read> ArchiveReader<R> {
    /// Starts reading at the beginning of an archive.
    pub fn new(inner: R) -> Self {
        Self { inner, left: 0, padding: 0 }
    }

    /// Returns the source for direct access.
    pub(crate) fn source(&mut self) -> &mut R {
        &mut self.inner
    }

    /// Returns the source, from which everything up to the end of the last entry or of the archive has been read.
    pub fn into_inner(self) -> R {
        self.inner
    }

    /// Returns the next entry, or `None` at the end of the archive. It may end with the content of its last file: `docker build -f -`
    /// sends such archives.
    ///
    /// # Errors
    /// The archive is damaged or not complete, or it cannot be read.
    pub fn next_entry(&mut self) -> io::Result<Option<ArchiveEntry>> {
        self.skip()?;
        let (mut path, mut link, mut records) = (None, None, Records::default());
        let mut is_described = false;
        loop {
            let Some(header) = self.header()? else { return if is_described { Err(cut()) } else { Ok(None) } };
            match header.entry_type() {
                EntryType::GNULongName => path = Some(self.name(&header)?),
                EntryType::GNULongLink => link = Some(self.name(&header)?),
                EntryType::XHeader => records = Records::parse(self.extension(&header)?)?,
                _ => return self.entry(header, path, link, records).map(Some),
            }
            is_described = true;
        }
    }

    /// Skips the rest of the last entry.
    fn skip(&mut self) -> io::Result<()> {
        let left = std::mem::take(&mut self.left);
        if io::copy(&mut (&mut self.inner).take(left), &mut io::sink())? < left {
            return Err(cut());
        }
        // The archive may end here.
        io::copy(&mut (&mut self.inner).take(std::mem::take(&mut self.padding)), &mut io::sink()).map(drop)
    }

    /// Reads a block. Returns false at the end of the stream.
    fn block(&mut self, block: &mut [u8; BLOCK]) -> io::Result<bool> {
        let mut filled = 0;
        while filled < BLOCK {
            match self.inner.read(&mut block[filled..]) {
                Ok(0) if filled == 0 => return Ok(false),
                Ok(0) => return Err(cut()),
                Ok(count) => filled += count,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(true)
    }

    fn header(&mut self) -> io::Result<Option<Header>> {
        let mut header = Header::new_old();
        if !self.block(header.as_mut_bytes())? {
            return Ok(None);
        }
        if header.as_bytes().iter().all(|byte| *byte == 0) {
            // A second empty block follows, except at the end of the stream.
            self.block(header.as_mut_bytes())?;
            return Ok(None);
        }
        if !has_valid_checksum(&header)? {
            return Err(invalid("archive header checksum mismatch"));
        }
        Ok(Some(header))
    }

    /// Sets the size of the content that follows.
    fn begin(&mut self, size: u64) {
        self.left = size;
        self.padding = (BLOCK as u64 - size % BLOCK as u64) % BLOCK as u64;
    }

    /// Reads the content of an extension header. Its size is checked before anything is read.
    fn extension(&mut self, header: &Header) -> io::Result<Vec<u8>> {
        let size = header.entry_size()?;
        if size > MAX_EXTENSION {
            return Err(invalid(&format!("a name or its attributes have {size} bytes, at most {MAX_EXTENSION} are supported")));
        }
        self.begin(size);
        let mut bytes = Vec::new();
        self.read_to_end(&mut bytes)?;
        self.skip()?;
        Ok(bytes)
    }

    /// Reads a long name, which ends with a zero byte.
    fn name(&mut self, header: &Header) -> io::Result<Vec<u8>> {
        let mut name = self.extension(header)?;
        name.truncate(name.iter().position(|byte| *byte == 0).unwrap_or(name.len()));
        Ok(name)
    }

    fn entry(
        &mut self,
        header: Header,
        path: Option<Vec<u8>>,
        link: Option<Vec<u8>>,
        records: Records,
    ) -> io::Result<ArchiveEntry> {
        let given = |key: &str| records.get(key).map(<[u8]>::to_vec);
        let path = path.or_else(|| given("path")).unwrap_or_else(|| header.path_bytes().into_owned());
        let link = link.or_else(|| given("linkpath"));
        let link = link.unwrap_or_else(|| header.link_name_bytes().unwrap_or_default().into_owned());
        let size = match records.number("size")? {
            Some(size) => size,
            None => number(&header.as_old().size, header.entry_size())?,
        };
        let size = if is_empty(header.entry_type()) { 0 } else { size };
        let sparse = match header.entry_type() {
            EntryType::GNUSparse => Some(self.old_sparse(&header)?),
            _ => Sparse::of(&records)?,
        };
        self.begin(size);
        Ok(ArchiveEntry { header, records, sparse, path, link, size })
    }

    /// Reads the map of a sparse file in the older format of GNU tar. It is in the header and in the blocks after it.
    fn old_sparse(&mut self, header: &Header) -> io::Result<Sparse> {
        let gnu = header.as_gnu().ok_or_else(|| invalid("sparse file in an archive of another format"))?;
        let mut map = Vec::new();
        let mut add = |parts: &[GnuSparseHeader]| {
            for part in parts.iter().filter(|part| !part.is_empty()) {
                map.extend([part.offset()?, part.length()?]);
            }
            if map.len() / 2 > MAX_PARTS { Err(invalid("sparse file: too many parts")) } else { Ok(()) }
        };
        add(&gnu.sparse)?;
        let mut is_extended = gnu.is_extended();
        while is_extended {
            let mut more = GnuExtSparseHeader::new();
            if !self.block(more.as_mut_bytes())? {
                return Err(cut());
            }
            add(&more.sparse)?;
            is_extended = more.is_extended();
        }
        Ok(Sparse { path: None, size: gnu.real_size()?, map: Some(map) })
    }
}

impl<R: Read> Read for ArchiveReader<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let room = usize::try_from(self.left).map_or(buf.len(), |left| left.min(buf.len()));
        if room == 0 {
            return Ok(0);
        }
        match self.inner.read(&mut buf[..room])? {
            0 => Err(cut()),
            count => {
                self.left -= count as u64;
                Ok(count)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An archive with an extension header of this type and content, and with the file `f`.
    fn extended(kind: EntryType, size: u64, content: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (kind, size, content) in [(kind, size, content), (EntryType::Regular, 1, &b"x"[..])] {
            let mut header = Header::new_gnu();
            header.set_entry_type(kind);
            header.as_old_mut().name[0] = b'f';
            header.set_size(size);
            header.set_cksum();
            bytes.extend_from_slice(header.as_bytes());
            bytes.extend_from_slice(content);
            bytes.resize(bytes.len().next_multiple_of(BLOCK), 0);
        }
        bytes
    }

    fn first(bytes: &[u8]) -> io::Result<ArchiveEntry> {
        ArchiveReader::new(bytes).next_entry().map(|entry| entry.expect("an entry"))
    }

    #[test]
    fn extension_headers_are_limited_before_they_are_read() {
        for kind in [EntryType::GNULongName, EntryType::GNULongLink, EntryType::XHeader] {
            // The stream never ends, like the output of a decompression bomb.
            let start = extended(kind, 8 << 30, b"");
            let mut reader = ArchiveReader::new(start[..BLOCK].chain(io::repeat(b'a').take(64 << 20)));
            let error = reader.next_entry().expect_err("too large").to_string();
            assert!(error.contains("8589934592 bytes, at most 1048576"), "{error}");
            let mut rest = reader.into_inner();
            assert_eq!(io::copy(&mut rest, &mut io::sink()).expect("readable"), 64 << 20, "nothing was read");
        }
        let name = [b'a'; 5_000];
        assert_eq!(first(&extended(EntryType::GNULongName, 5_000, &name)).expect("a long name").path(), name);
    }

    #[test]
    fn records_may_contain_line_breaks() {
        let entry = first(&extended(EntryType::XHeader, 13, b"13 path=a\nb\n\n"));
        assert_eq!(entry.expect("a record").path(), b"a\nb\n");
        for bad in [&b"99 path=a\n"[..], b"10 path:a\n", b"path=a\n", b"8 path=a\n"] {
            assert!(first(&extended(EntryType::XHeader, bad.len() as u64, bad)).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn archive_cut_in_its_end_is_not_complete() {
        let mut bytes = extended(EntryType::Regular, 1, b"y");
        bytes.resize(bytes.len() + 2 * BLOCK, 0);
        let names = |bytes: &[u8]| {
            let mut reader = ArchiveReader::new(bytes);
            let mut count = 0;
            while reader.next_entry()?.is_some() {
                count += 1;
            }
            Ok::<_, io::Error>(count)
        };
        for (missing, fits) in [(0, true), (1, false), (BLOCK, true), (BLOCK + 1, false), (2 * BLOCK, true)] {
            assert_eq!(names(&bytes[..bytes.len() - missing]).ok(), fits.then_some(2), "{missing} bytes are missing");
        }
    }
}
