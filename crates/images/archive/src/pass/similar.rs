//! A tree that probably has most blocks of another one at the same places. It may change at any time, because each block is checked.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::fs::{FileType, OFlags, fstat};

use super::list::{BlockHash, hash};
use super::scan::open_path;
use crate::directory::Directory;
use crate::pack::is;
use crate::root::reopen;

/// A source of blocks.
#[derive(Debug)]
pub struct SimilarTree {
    root: Directory,
    /// The latest path, with its file if that is a regular one.
    open: Option<(Vec<u8>, Option<File>)>,
}

impl SimilarTree {
    /// Uses the files of a volume.
    ///
    /// # Errors
    /// They are missing.
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { root: Directory::tree(path)?, open: None })
    }

    fn file(&self, path: &[u8]) -> Option<File> {
        let item = open_path(self.root.fd(), path, OFlags::PATH | OFlags::NOFOLLOW).ok()?;
        is(fstat(&item).ok()?.st_mode, FileType::RegularFile).then(|| reopen(&item).ok())?
    }

    /// Returns the bytes at a place of a file, if they have this hash.
    pub fn block(&mut self, path: &[u8], start: u64, length: u64, expected: &BlockHash) -> Option<Vec<u8>> {
        if self.open.as_ref().is_none_or(|(open, _)| open != path) {
            self.open = Some((path.to_vec(), self.file(path)));
        }
        let (file, mut bytes) = (self.open.as_ref()?.1.as_ref()?, vec![0; usize::try_from(length).ok()?]);
        file.read_exact_at(&mut bytes, start).ok()?;
        (hash(&bytes) == *expected).then_some(bytes)
    }
}
