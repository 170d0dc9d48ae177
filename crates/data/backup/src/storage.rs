//! Where backups are stored: a directory, or any other store of objects with names.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::Path;

use rustix::io::Errno;
use skep_archive::Directory;

/// Max size in bytes of an object that is read at once. The largest are the descriptions of backups of 64 TiB.
pub const MAX_OBJECT: usize = 256 << 20;
/// Suffix of files that are not complete.
const PARTIAL: &str = ".partial";

/// The part of an object that is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The whole object.
    All,
    /// Its last bytes, or the whole object if it is shorter.
    Last(u64),
    /// Bytes from a position.
    Range {
        /// Number of the first byte.
        start: u64,
        /// Number of bytes, at least 1.
        length: u64,
    },
}

/// A store of objects. Names are paths without special characters. All calls block.
pub trait Storage: Send + Sync {
    /// Reads an object or a part of it.
    ///
    /// # Errors
    /// `NotFound` only if the store itself reports that the object does not exist, `InvalidData` if its content is lost.
    fn read(&self, name: &str, part: Part) -> io::Result<Vec<u8>>;
    /// Creates or replaces an object. Readers see it completely or not at all.
    ///
    /// # Errors
    /// Those of the disk or the server.
    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()>;
    /// Creates an object that was found missing. A store whose answers can be wrong refuses to replace it.
    ///
    /// # Errors
    /// `AlreadyExists`, and those of the disk or the server.
    fn create(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.write(name, bytes)
    }
    /// Returns the same names as [`list`](Self::list), with the sizes in bytes where the store reports them.
    ///
    /// # Errors
    /// Those of the disk or the server.
    fn sizes(&self, path: &str) -> io::Result<BTreeMap<String, Option<u64>>> {
        Ok(self.list(path)?.into_iter().map(|name| (name, None)).collect())
    }
    /// Returns the names directly below a path, sorted. The path may be empty, and need not exist.
    ///
    /// # Errors
    /// Those of the disk or the server.
    fn list(&self, path: &str) -> io::Result<Vec<String>>;
    /// Deletes an object. It need not exist.
    ///
    /// # Errors
    /// Those of the disk or the server.
    fn delete(&self, name: &str) -> io::Result<()>;
    /// Deletes what interrupted writers have left below a path. There must be no other writer.
    ///
    /// # Errors
    /// Those of the disk or the server.
    fn clean(&self, path: &str) -> io::Result<()>;
    /// Returns the free space in bytes, if the store has a limit and reports it.
    fn free(&self) -> Option<u64> {
        None
    }
}

/// A directory of this host, which may be on a file server. Its other users may replace any entry by anything, so no symlink below it is
/// followed.
#[derive(Debug)]
pub struct DirectoryStorage {
    root: Directory,
}

/// Returns the kind of an error. A path that leads through a regular file counts as missing.
fn kind(error: &io::Error) -> io::ErrorKind {
    if error.kind() == io::ErrorKind::NotADirectory { io::ErrorKind::NotFound } else { error.kind() }
}

fn unless_missing<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(e) if kind(&e) == io::ErrorKind::NotFound => Ok(T::default()),
        result => result,
    }
}

/// Splits the name of an object into its directory and its file.
fn split(name: &str) -> (&str, &str) {
    name.rsplit_once('/').unwrap_or(("", name))
}

impl From<Directory> for DirectoryStorage {
    fn from(root: Directory) -> Self {
        Self { root }
    }
}

impl DirectoryStorage {
    /// Uses an existing directory. A missing one is an error, because its file system may not be mounted.
    ///
    /// # Errors
    /// The path is not a directory, or contains a symlink that another user may have made.
    pub fn open(root: &Path) -> io::Result<Self> {
        Directory::open(root).map(Self::from)
    }

    fn names(&self, path: &str) -> io::Result<Vec<String>> {
        let names = unless_missing(self.root.below(path).and_then(|dir| dir.names()))?;
        // Other names were not written by a backup.
        Ok(names.into_iter().filter_map(|name| String::from_utf8(name).ok()).collect())
    }

    fn write_file(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let (parent, name) = split(name);
        let dir = self.root.create_below(parent)?;
        // Two hosts may write the lock at the same time, and other users cannot occupy a name that they do not know.
        let partial = format!("{name}.{}{PARTIAL}", hex::encode(crate::random::<8>()?));
        let mut file = dir.create_file(&partial)?;
        let written = file.write_all(bytes).and_then(|()| file.sync_all()).and_then(|()| dir.rename(&partial, name));
        if written.is_err() {
            // Otherwise a full disk would stay full. If this fails, `clean` deletes the file.
            let _ = dir.remove_file(&partial);
        }
        written.and_then(|()| dir.sync())
    }
}

impl Storage for DirectoryStorage {
    fn read(&self, name: &str, part: Part) -> io::Result<Vec<u8>> {
        let (parent, file) = split(name);
        let mut file = self.root.below(parent).and_then(|dir| dir.open_file(file)).map_err(|e| io::Error::new(kind(&e), e))?;
        let size = file.metadata()?.len();
        let (start, length) = match part {
            Part::All => (0, size),
            Part::Last(count) => (size.saturating_sub(count), count.min(size)),
            Part::Range { start, length } => (start, length.min(size.saturating_sub(start))),
        };
        if length > MAX_OBJECT as u64 {
            let text = format!("{} is larger than {} MiB", self.root.path().join(name).display(), MAX_OBJECT >> 20);
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        file.seek(SeekFrom::Start(start))?;
        let mut bytes = Vec::new();
        file.take(length).read_to_end(&mut bytes).map_err(|e| match Errno::from_io_error(&e) {
            // A bad sector, or a wrong checksum of the file system.
            Some(Errno::IO) => crate::damaged(name, e),
            _ => e,
        })?;
        Ok(bytes)
    }

    fn sizes(&self, path: &str) -> io::Result<BTreeMap<String, Option<u64>>> {
        let mut sizes = BTreeMap::new();
        let Some(dir) = unless_missing(self.root.below(path).map(Some))? else { return Ok(sizes) };
        for name in self.list(path)? {
            if let Some(size) = unless_missing(dir.size(&name).map(Some))? {
                sizes.insert(name, Some(size));
            }
        }
        Ok(sizes)
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.write_file(name, bytes).map_err(|e| match e.kind() {
            io::ErrorKind::StorageFull => {
                let text = format!(
                    "the target is full: free space in {}, for example with skep volume backups --prune, or use another target",
                    self.root.path().display()
                );
                io::Error::new(e.kind(), text)
            }
            _ => e,
        })
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        let mut names = self.names(path)?;
        names.retain(|name| !name.ends_with(PARTIAL));
        Ok(names)
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        let (parent, file) = split(name);
        unless_missing(self.root.below(parent).and_then(|dir| dir.remove_file(file)))
    }

    fn free(&self) -> Option<u64> {
        self.root.free().ok().flatten()
    }

    fn clean(&self, path: &str) -> io::Result<()> {
        let names = self.names(path)?;
        names.iter().filter(|name| name.ends_with(PARTIAL)).try_for_each(|name| self.delete(&format!("{path}/{name}")))
    }
}
