//! Where backups are stored: a directory, or any other store of objects with names.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;
use rustix::io::Errno;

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
}

/// A directory of this host, which may be on a file server.
#[derive(Debug)]
pub struct DirectoryStorage {
    root: PathBuf,
}

/// Returns the kind of an error. Below a file, nothing exists.
fn kind(error: &io::Error) -> io::ErrorKind {
    if error.kind() == io::ErrorKind::NotADirectory { io::ErrorKind::NotFound } else { error.kind() }
}

fn unless_missing<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(e) if kind(&e) == io::ErrorKind::NotFound => Ok(T::default()),
        result => result,
    }
}

fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

impl DirectoryStorage {
    /// Uses an existing directory. A missing one is an error, because its file system may not be mounted.
    ///
    /// # Errors
    /// The path is not a directory.
    pub fn open(root: &Path) -> io::Result<Self> {
        if !fs::metadata(root)?.is_dir() {
            return Err(io::Error::new(io::ErrorKind::NotADirectory, "it is not a directory"));
        }
        Ok(Self { root: root.to_owned() })
    }

    fn names(&self, path: &str) -> io::Result<Vec<String>> {
        let Some(entries) = unless_missing(fs::read_dir(self.root.join(path)).map(Some))? else { return Ok(Vec::new()) };
        let mut names = Vec::new();
        for entry in entries {
            // Other names were not written by a backup.
            names.extend(entry?.file_name().into_string());
        }
        names.sort_unstable();
        Ok(names)
    }

    fn write_file(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let path = self.root.join(name);
        let parent = path.parent().unwrap_or(&self.root);
        fs::create_dir_all(parent)?;
        let partial = self.root.join(format!("{name}{PARTIAL}"));
        let written = write_synced(&partial, bytes).and_then(|()| fs::rename(&partial, &path));
        if written.is_err() {
            // Otherwise a full disk would stay full. If this fails, `clean` deletes the file.
            let _ = fs::remove_file(&partial);
        }
        written?;
        // The directories between the root and the file may be new, too.
        parent.ancestors().take_while(|dir| dir.starts_with(&self.root)).try_for_each(|dir| File::open(dir)?.sync_all())
    }
}

/// Opens a file that other users of the directory may have replaced by anything. Opening a pipe would wait for its other end.
fn open_file(path: &Path) -> io::Result<File> {
    let flags = (OFlags::NONBLOCK | OFlags::NOCTTY).bits().cast_signed();
    let file = OpenOptions::new().read(true).custom_flags(flags).open(path).map_err(|e| io::Error::new(kind(&e), e))?;
    if file.metadata()?.is_file() {
        return Ok(file);
    }
    Err(io::Error::new(io::ErrorKind::InvalidData, format!("{} is not a file", path.display())))
}

impl Storage for DirectoryStorage {
    fn read(&self, name: &str, part: Part) -> io::Result<Vec<u8>> {
        let path = self.root.join(name);
        let mut file = open_file(&path)?;
        let size = file.metadata()?.len();
        let (start, length) = match part {
            Part::All => (0, size),
            Part::Last(count) => (size.saturating_sub(count), count.min(size)),
            Part::Range { start, length } => (start, length.min(size.saturating_sub(start))),
        };
        if length > MAX_OBJECT as u64 {
            let text = format!("{} is larger than {} MiB", path.display(), MAX_OBJECT >> 20);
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
        for name in self.list(path)? {
            if let Some(file) = unless_missing(fs::metadata(self.root.join(path).join(&name)).map(Some))? {
                sizes.insert(name, Some(file.len()));
            }
        }
        Ok(sizes)
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.write_file(name, bytes).map_err(|e| match e.kind() {
            io::ErrorKind::StorageFull => {
                let text = format!("the target is full: free space in {}, or use another target", self.root.display());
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
        unless_missing(fs::remove_file(self.root.join(name)))
    }

    fn clean(&self, path: &str) -> io::Result<()> {
        let names = self.names(path)?;
        names.iter().filter(|name| name.ends_with(PARTIAL)).try_for_each(|name| self.delete(&format!("{path}/{name}")))
    }
}
