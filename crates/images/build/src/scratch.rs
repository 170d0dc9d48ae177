//! Directories for the files of running builds. They are removed when nothing uses them any more.

use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use skep_archive::remove_tree;

use crate::order::BuildFailure;

/// Attempts to remove a directory. A process that was killed with the build may write a last file meanwhile.
const ATTEMPTS: u32 = 10;

/// The directory in which the others are created.
#[derive(Debug)]
pub(crate) struct Scratches {
    root: PathBuf,
    next: AtomicU64,
}

/// A directory that is removed when this value is dropped.
#[derive(Debug)]
pub struct Scratch(PathBuf);

impl Scratches {
    /// Removes the files that a killed daemon has left, and creates the directory.
    pub(crate) fn open(root: PathBuf) -> io::Result<Self> {
        match remove_tree(&root) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
            _ => {}
        }
        std::fs::create_dir_all(&root)?;
        // Contexts may contain files that only their owner may read.
        std::fs::set_permissions(&root, std::fs::Permissions::from_mode(0o700))?;
        Ok(Self { root, next: AtomicU64::new(0) })
    }

    /// Creates an empty directory.
    pub(crate) fn make(&self) -> Result<Scratch, BuildFailure> {
        let path = self.root.join(self.next.fetch_add(1, Ordering::Relaxed).to_string());
        std::fs::create_dir(&path).map_err(|e| BuildFailure::new(format!("create {}: {e}", path.display())))?;
        Ok(Scratch(path))
    }
}

impl Scratch {
    /// Returns the path of the directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Creates an empty subdirectory.
    pub(crate) fn sub(&self, name: &str) -> Result<PathBuf, BuildFailure> {
        let path = self.0.join(name);
        std::fs::create_dir(&path).map_err(|e| BuildFailure::new(format!("create {}: {e}", path.display())))?;
        Ok(path)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let path = std::mem::take(&mut self.0);
        let remove = move || {
            for attempt in 1..=ATTEMPTS {
                match remove_tree(&path) {
                    Ok(()) => return,
                    Err(e) if e.kind() == io::ErrorKind::NotFound => return,
                    Err(e) if attempt == ATTEMPTS => {
                        tracing::warn!(path = %path.display(), error = %e, "files of a build were not removed; the next start removes them");
                    }
                    Err(_) => std::thread::sleep(Duration::from_millis(20) * attempt),
                }
            }
        };
        // A context can have many files, and this thread may have to serve requests.
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(remove)),
            Err(_) => remove(),
        }
    }
}
