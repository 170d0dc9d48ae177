//! Digests of file trees. Equal trees have equal digests, regardless of the times of their files.

use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;

use rustix::fs::{FileType, RawMode, Stat, fgetxattr, fstat, readlinkat};
use sha2::{Digest, Sha256};

use crate::choice::Select;
use crate::pack::is;
use crate::root::reopen;
use crate::walk::{Sink, TreeEntry, walk};

/// Size of the buffer for file contents in bytes.
const BUFFER: usize = 128 << 10;

/// A digest over files: names, types, modes, owners, contents, and targets of symlinks.
pub struct Fingerprint {
    hash: Sha256,
    buffer: Vec<u8>,
}

impl std::fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Fingerprint")
    }
}

impl Default for Fingerprint {
    fn default() -> Self {
        Self { hash: Sha256::new(), buffer: vec![0; BUFFER] }
    }
}

impl Fingerprint {
    /// Adds a text, such as the name under which a file is copied.
    pub fn text(&mut self, text: &[u8]) {
        self.number(text.len() as u64);
        self.hash.update(text);
    }

    fn number(&mut self, number: u64) {
        self.hash.update(number.to_le_bytes());
    }

    /// Adds the contents of a directory.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn contents(&mut self, dir: OwnedFd, select: Select<'_>) -> io::Result<()> {
        walk(self, (), dir, select)
    }

    /// Adds a single file; of a directory, only its metadata.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn file(&mut self, item: &OwnedFd) -> io::Result<()> {
        let stat = fstat(item)?;
        self.entry(item, &stat)
    }

    fn entry(&mut self, item: &OwnedFd, stat: &Stat) -> io::Result<()> {
        let kind = FileType::from_raw_mode(stat.st_mode as RawMode);
        for number in [stat.st_mode, stat.st_uid, stat.st_gid] {
            self.number(u64::from(number));
        }
        match kind {
            FileType::RegularFile => self.bytes(item),
            FileType::Symlink => {
                let target = readlinkat(item, "", Vec::new())?;
                self.text(target.as_bytes());
                Ok(())
            }
            FileType::CharacterDevice | FileType::BlockDevice => {
                self.number(stat.st_rdev);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn bytes(&mut self, item: &OwnedFd) -> io::Result<()> {
        let mut file = reopen(item)?;
        let mut capability = [0u8; 256];
        let length = fgetxattr(&file, "security.capability", &mut capability[..]).unwrap_or(0);
        self.text(&capability[..length]);
        let mut size = 0;
        loop {
            let read = match file.read(&mut self.buffer) {
                Ok(0) => break,
                Ok(read) => read,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
                Err(e) => return Err(e),
            };
            self.hash.update(&self.buffer[..read]);
            size += read as u64;
        }
        // The length comes last, because the file may change while it is read.
        self.number(size);
        Ok(())
    }

    /// Returns the digest as hexadecimal digits.
    #[must_use]
    pub fn finish(self) -> String {
        hex::encode(self.hash.finalize())
    }
}

impl Sink for Fingerprint {
    type Dir = ();

    fn dir(&mut self, (): &(), entry: &TreeEntry<'_>) -> io::Result<()> {
        self.other(&(), entry)
    }

    fn other(&mut self, (): &(), entry: &TreeEntry<'_>) -> io::Result<()> {
        if is(entry.stat.st_mode, FileType::Socket) {
            return Ok(());
        }
        self.text(entry.path.as_os_str().as_bytes());
        let named = |e: io::Error| io::Error::new(e.kind(), format!("{}: {e}", entry.path.display()));
        self.entry(entry.item, entry.stat).map_err(named)
    }

    fn leave(&mut self, (): (), _: &TreeEntry<'_>) -> io::Result<()> {
        Ok(())
    }
}
