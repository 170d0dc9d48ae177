//! Access to files for the log and the snapshots. This is the only place where file operations leave the async tasks.
//!
//! Operations are synchronous. In production, they run on the log's own thread, on tokio's blocking threads
//! ([`blocking`]) or on a low-priority thread ([`background`]). A simulated disk executes them immediately on the
//! calling task; [`Storage::pause`] then waits for the time that they would have taken.

use std::fmt::Debug;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;

/// Files below a directory. Names are relative to it, use `/` as separator and do not contain `..`.
#[async_trait]
pub trait Storage: Debug + Send + Sync + 'static {
    /// Returns the path of a file for messages.
    fn locate(&self, name: &str) -> PathBuf;

    /// Creates a directory and its parents durably. Does nothing if it exists. The empty name stands for the root.
    ///
    /// # Errors
    /// Returns the error of the file system.
    fn create_dir(&self, dir: &str) -> io::Result<()>;

    /// Returns the names in a directory, in no particular order.
    ///
    /// # Errors
    /// Returns the error of the file system; `NotFound` if the directory does not exist.
    fn list(&self, dir: &str) -> io::Result<Vec<String>>;

    /// Creates an empty file. Replaces an existing file; open handles keep the old contents. The name is durable after
    /// [`Storage::sync_dir`].
    ///
    /// # Errors
    /// Returns the error of the file system.
    fn create(&self, name: &str) -> io::Result<Box<dyn StorageFile>>;

    /// Opens a file for reading and writing.
    ///
    /// # Errors
    /// Returns the error of the file system; `NotFound` if the file does not exist.
    fn open(&self, name: &str) -> io::Result<Box<dyn StorageFile>>;

    /// Renames a file. Replaces an existing file with the new name. Durable after [`Storage::sync_dir`]; after a crash,
    /// the name refers to either the old or the new file.
    ///
    /// # Errors
    /// Returns the error of the file system.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Adds a second name to a file. Replaces an existing file with this name. Durable after [`Storage::sync_dir`].
    ///
    /// # Errors
    /// Returns the error of the file system; `NotFound` if the file does not exist.
    fn link(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file. Durable after [`Storage::sync_dir`].
    ///
    /// # Errors
    /// Returns the error of the file system; `NotFound` if the file does not exist.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Makes changes to the names in a directory durable.
    ///
    /// # Errors
    /// Returns the error of the file system.
    fn sync_dir(&self, dir: &str) -> io::Result<()>;

    /// Locks the directory for this process. The lock is released when the returned value is dropped or the process
    /// ends.
    ///
    /// # Errors
    /// Returns `WouldBlock` if the directory is locked, or the error of the file system.
    fn lock(&self) -> io::Result<Box<dyn Send + Sync>>;

    /// Returns true for a simulated disk. No threads are started then, and operations run on the calling task.
    fn is_simulated(&self) -> bool {
        false
    }

    /// Returns true if this storage will never work again because the simulated host lost power. Retries are then
    /// useless.
    fn is_dead(&self) -> bool {
        false
    }

    /// Waits for the time that the operations since the last pause would have taken. Does nothing on a real disk.
    async fn pause(&self) {}
}

/// An open file.
pub trait StorageFile: Debug + Send + Sync {
    /// Returns the length in bytes.
    ///
    /// # Errors
    /// Returns the error of the file system.
    fn size(&self) -> io::Result<u64>;

    /// Reads at `offset` until `out` is full or the file ends. Returns the number of bytes read.
    ///
    /// # Errors
    /// Returns the error of the file system.
    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<usize>;

    /// Writes all of `bytes` at `offset`. After an error, any part of them may have been written.
    ///
    /// # Errors
    /// Returns the error of the file system.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Allocates blocks beyond the end of the file, so that later writes need no free space. [`StorageFile::truncate`] frees them.
    ///
    /// # Errors
    /// Returns the error of the file system, which need not support this.
    fn reserve(&self, _offset: u64, _bytes: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Shortens the file to `size` bytes. Durable after [`StorageFile::sync`].
    ///
    /// # Errors
    /// Returns the error of the file system.
    fn truncate(&self, size: u64) -> io::Result<()>;

    /// Makes the contents durable. After an error, the state of the data on disk is unknown, and a later success does
    /// not include the data that was written before the error.
    ///
    /// # Errors
    /// Returns the error of the file system.
    fn sync(&self) -> io::Result<()>;
}

/// Runs file operations on a thread that may block.
pub(crate) async fn blocking<T: Send + 'static>(
    storage: &Arc<dyn Storage>,
    f: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    if storage.is_simulated() {
        let r = f();
        storage.pause().await;
        return r;
    }
    tokio::task::spawn_blocking(f).await.map_err(io::Error::other)?
}

/// Nice value for the threads of [`background`]; the maximum is 19.
const NICE: i32 = 10;

/// Like [`blocking`], for operations that take seconds and are not urgent. They run on a separate thread with low
/// priority, so that they do not delay other work, in particular the log.
pub(crate) async fn background<T: Send + 'static>(
    storage: &Arc<dyn Storage>,
    f: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    if storage.is_simulated() {
        return blocking(storage, f).await;
    }
    let (tx, rx) = tokio::sync::oneshot::channel();
    std::thread::Builder::new().name("background".to_owned()).spawn(move || {
        // On Linux, this affects only the current thread. An error does not matter.
        let _ = rustix::process::setpriority_process(None, NICE);
        // The receiver may have been dropped.
        drop(tx.send(f()));
    })?;
    rx.await.map_err(io::Error::other)?
}

/// Reads a complete file.
pub(crate) fn read_all(file: &dyn StorageFile) -> io::Result<Vec<u8>> {
    let size = usize::try_from(file.size()?).map_err(io::Error::other)?;
    let mut out = vec![0; size];
    let n = file.read_at(0, &mut out)?;
    out.truncate(n);
    Ok(out)
}
