//! Files of a client on Linux.

use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::process::{getegid, geteuid};

use super::Owner;
pub use crate::Bundle;
use crate::{Extract, extract_as, open_root};

/// Packs an absolute path. The names in the archive begin with `name`.
///
/// # Errors
/// The path does not exist or cannot be read, or the writer fails.
pub fn pack_as(path: &Path, name: &str, out: impl Write) -> io::Result<()> {
    crate::pack_as(&open_root(Path::new("/"))?, path, name.as_bytes(), out)
}

/// A directory that receives files of containers and images.
#[derive(Debug)]
pub struct Destination {
    root: OwnedFd,
    how: Extract,
}

impl Destination {
    /// Opens a directory.
    ///
    /// # Errors
    /// The path does not exist or is not a directory.
    pub fn open(directory: &Path, owner: Owner) -> io::Result<Self> {
        let owner = (owner == Owner::Caller).then(|| (geteuid().as_raw(), getegid().as_raw()));
        let how = Extract { owner, keep_kinds: true, drop_privileges: owner.is_some(), ..Extract::default() };
        Ok(Self { root: open_root(directory)?, how })
    }

    /// Unpacks an archive. `rename` holds the name of its top-level entry and the new name, which may be empty.
    ///
    /// # Errors
    /// The archive is damaged or leaves the directory, it would replace a directory with a file or vice versa, or the disk reports an error.
    pub fn extract(&self, archive: impl Read, rename: Option<(&Path, &Path)>) -> io::Result<()> {
        extract_as(archive, &self.root, Path::new(""), self.how, rename).map(drop)
    }
}
