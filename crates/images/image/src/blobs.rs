//! Content-addressed blobs in `blobs/sha256/<hex>`. A new blob is written to a temporary file and renamed when its digest is
//! known, so a file under its final name always has the right content.
//!
//! A blob can be read while it is being written. The file is then the buffer between the writer and its readers, so a slow
//! reader needs no memory.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::SystemTime;

use crate::collect::Lease;
use crate::digest::digest_of;
use crate::error::{ImageError, Result};
use crate::files::{remove, rename};
use skep_archive::Compression;
use skep_types::Time;
use skep_types::reference::valid_digest;
use skep_types::sync::lock;

/// Blobs of an image store.
#[derive(Debug)]
pub(crate) struct Blobs {
    dir: PathBuf,
    tmp: PathBuf,
    next: AtomicU64,
}

impl Blobs {
    /// Opens the directory and deletes partial files that an earlier daemon left.
    pub(crate) fn open(root: &Path) -> Result<Self> {
        let (dir, tmp) = (root.join("blobs/sha256"), root.join("tmp"));
        // Does not exist at the first start.
        let _ = remove(&tmp);
        for path in [&dir, &tmp] {
            fs::create_dir_all(path).map_err(|e| ImageError::io("create directory", path.display(), e))?;
        }
        Ok(Self { dir, tmp, next: AtomicU64::new(0) })
    }

    /// Returns the path of a blob. Fails if the digest is malformed.
    pub(crate) fn path(&self, digest: &str) -> Result<PathBuf> {
        if !valid_digest(digest) {
            return Err(unsupported(digest));
        }
        Ok(self.dir.join(digest.trim_start_matches("sha256:")))
    }

    pub(crate) fn has(&self, digest: &str) -> bool {
        self.path(digest).is_ok_and(|path| path.exists())
    }

    pub(crate) fn open_blob(&self, digest: &str) -> Result<File> {
        let path = self.path(digest)?;
        File::open(&path).map_err(|e| ImageError::io("open blob", digest, e))
    }

    /// Opens a blob at an offset.
    pub(crate) fn open_at(&self, digest: &str, offset: u64) -> Result<File> {
        let mut file = self.open_blob(digest)?;
        file.seek(SeekFrom::Start(offset)).map_err(|e| ImageError::io("read blob", digest, e))?;
        Ok(file)
    }

    /// Reads a small blob into memory.
    pub(crate) fn read(&self, digest: &str) -> Result<Vec<u8>> {
        let path = self.path(digest)?;
        fs::read(&path).map_err(|e| ImageError::io("read blob", digest, e))
    }

    /// True if a blob exists and matches its digest.
    pub(crate) fn is_intact(&self, digest: &str) -> bool {
        self.matches(digest) == Some(true)
    }

    /// Compares a blob with its digest. `None` if it cannot be read.
    pub(crate) fn matches(&self, digest: &str) -> Option<bool> {
        Some(crate::digest::digest_stream(self.open_blob(digest).ok()?).ok()?.0 == digest)
    }

    /// Returns the compression format of a blob.
    pub(crate) fn compression(&self, digest: &str) -> Result<Compression> {
        let mut head = Vec::new();
        let start = self.open_blob(digest)?.take(Compression::MAX_MAGIC).read_to_end(&mut head);
        start.map_err(|e| ImageError::io("read blob", digest, e))?;
        Ok(Compression::of(&head))
    }

    pub(crate) fn size(&self, digest: &str) -> u64 {
        self.path(digest).and_then(|p| p.metadata().map_err(|e| ImageError::io("stat", digest, e))).map_or(0, |m| m.len())
    }

    /// Returns the time at which a blob was stored.
    pub(crate) fn modified(&self, digest: &str) -> Time {
        let time = self.path(digest).ok().and_then(|path| path.metadata().ok()?.modified().ok());
        let since = time.and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok()).unwrap_or_default();
        Time(i64::try_from(since.as_nanos()).unwrap_or(i64::MAX))
    }

    /// Returns an unused path for a temporary file.
    pub(crate) fn scratch(&self) -> PathBuf {
        self.tmp.join(self.next.fetch_add(1, Ordering::Relaxed).to_string())
    }

    /// Starts a blob whose digest is not known yet.
    pub(crate) fn writer(&self) -> Result<BlobWriter> {
        let path = self.scratch();
        let file = File::create_new(&path).map_err(|e| ImageError::io("create", path.display(), e))?;
        Ok(BlobWriter { path, file, growth: Arc::default(), size: 0 })
    }

    /// Stores bytes and returns their digest.
    pub(crate) fn put(&self, bytes: &[u8], lease: &Lease) -> Result<String> {
        let digest = digest_of(bytes);
        lease.hold(&digest);
        if !self.has(&digest) {
            let mut writer = self.writer()?;
            writer.append(bytes)?;
            self.commit(writer, &digest, lease)?;
        }
        Ok(digest)
    }

    /// Completes a blob. The caller has computed its digest.
    pub(crate) fn commit(&self, writer: BlobWriter, digest: &str, lease: &Lease) -> Result<()> {
        let to = self.path(digest)?;
        lease.hold(digest);
        rename(&writer.path, &to).map_err(|e| ImageError::io("keep blob", digest, e))?;
        lease.written(digest);
        Ok(())
    }

    /// Returns the digests of all blobs.
    pub(crate) fn list(&self) -> Result<Vec<String>> {
        digests(&self.dir)
    }
}

/// Returns the digests whose hexadecimal digits are names in a directory.
pub(crate) fn digests(dir: &Path) -> Result<Vec<String>> {
    let name = |entry: fs::DirEntry| format!("sha256:{}", entry.file_name().to_string_lossy());
    let all = fs::read_dir(dir).and_then(|entries| entries.map(|entry| entry.map(name)).collect());
    all.map_err(|e| ImageError::io("read directory", dir.display(), e))
}

/// Returns the error for a digest that is malformed or of another algorithm than SHA-256.
pub(crate) fn unsupported(digest: &str) -> ImageError {
    match digest.split_once(':') {
        Some((algorithm, _)) if algorithm != "sha256" => {
            ImageError::invalid("digest", format!("unsupported algorithm {algorithm}: only sha256 is supported"))
        }
        _ => ImageError::invalid("digest", digest),
    }
}

/// Progress of a growing file, for its readers.
#[derive(Debug, Default)]
struct Growth {
    /// Number of bytes written, and whether the file is complete. `None` after a failure of the writer.
    state: Mutex<Option<(u64, bool)>>,
    changed: Condvar,
}

impl Growth {
    fn set(&self, state: Option<(u64, bool)>) {
        *lock(&self.state) = state;
        self.changed.notify_all();
    }
}

/// A blob that is being written. Its file is deleted unless it is committed.
#[derive(Debug)]
pub(crate) struct BlobWriter {
    path: PathBuf,
    file: File,
    growth: Arc<Growth>,
    pub(crate) size: u64,
}

impl BlobWriter {
    /// Appends bytes.
    pub(crate) fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.write_all(bytes).map_err(|e| ImageError::io("write", self.path.display(), e))
    }

    /// Returns a reader from the start of the blob. It waits for more bytes until [`BlobWriter::complete`] is called, and fails
    /// if the writer is dropped before.
    pub(crate) fn reader(&self) -> Result<BlobReader> {
        self.growth.set(Some((self.size, false)));
        let file = File::open(&self.path).map_err(|e| ImageError::io("open", self.path.display(), e))?;
        Ok(BlobReader { file, growth: Arc::clone(&self.growth), at: 0, written: 0 })
    }

    /// Returns access to the growing file for other threads.
    pub(crate) fn growing(&self) -> GrowingBlob {
        GrowingBlob { path: self.path.clone(), growth: Arc::clone(&self.growth) }
    }

    /// Tells the readers that nothing follows.
    pub(crate) fn complete(&self) {
        self.growth.set(Some((self.size, true)));
    }
}

impl Write for BlobWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = self.file.write(bytes)?;
        self.size += len as u64;
        self.growth.set(Some((self.size, false)));
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for BlobWriter {
    fn drop(&mut self) {
        // Ends the readers if the blob is not complete. Those of a complete one have its file open.
        let is_complete = lock(&self.growth.state).is_some_and(|(_, complete)| complete);
        if !is_complete {
            self.growth.set(None);
        }
        // After a commit the file no longer exists.
        let _ = fs::remove_file(&self.path);
    }
}

/// A blob that is being written by another thread.
#[derive(Debug, Clone)]
pub(crate) struct GrowingBlob {
    path: PathBuf,
    growth: Arc<Growth>,
}

impl GrowingBlob {
    /// Returns a reader that begins at an offset, which may not be written yet. Fails if the blob has got its final name.
    pub(crate) fn reader_at(&self, offset: u64) -> io::Result<BlobReader> {
        let mut file = File::open(&self.path)?;
        file.seek(SeekFrom::Start(offset))?;
        Ok(BlobReader { file, growth: Arc::clone(&self.growth), at: offset, written: offset })
    }
}

/// Reads a blob that may still be growing.
#[derive(Debug)]
pub(crate) struct BlobReader {
    file: File,
    growth: Arc<Growth>,
    at: u64,
    /// Number of bytes that are known to be written.
    written: u64,
}

impl BlobReader {
    /// Waits until there is more to read. Returns false at the end of the blob.
    fn wait(&mut self) -> io::Result<bool> {
        let state = lock(&self.growth.state);
        let ready = |state: &mut Option<(u64, bool)>| state.is_some_and(|(written, complete)| written <= self.at && !complete);
        let state = self.growth.changed.wait_while(state, ready).unwrap_or_else(PoisonError::into_inner);
        match *state {
            Some((written, _)) => {
                self.written = written;
                Ok(written > self.at)
            }
            None => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the transfer was interrupted")),
        }
    }
}

impl Read for BlobReader {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        if buf.is_empty() || (self.at == self.written && !self.wait()?) {
            return Ok(0);
        }
        let room = usize::try_from(self.written - self.at).map_or(buf.len(), |left| left.min(buf.len()));
        let len = self.file.read(&mut buf[..room])?;
        self.at += len as u64;
        Ok(len)
    }
}
