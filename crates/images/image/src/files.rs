//! File operations by which content appears in the store and disappears from it.
//!
//! All files are complete when they get their final names. So the store is consistent before and after each rename, which
//! is where the tests look at it.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::Serialize;
pub(crate) use skep_archive::remove_tree as remove;

use crate::error::{ImageError, Result};

/// Renames a file or directory.
pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    #[cfg(test)]
    crash::look(to);
    fs::rename(from, to)
}

/// Stores a value as JSON with a copy, which lets a full disk take a smaller version. `replace` writes it through `NAME.tmp`.
pub(crate) fn write_record(path: &Path, value: &impl Serialize, replace: impl FnOnce(&[u8]) -> io::Result<()>) -> Result<()> {
    let failed = |e| ImageError::io("write", path.display(), e);
    let bytes = serde_json::to_vec(value).map_err(|e| failed(e.into()))?;
    // A partial file would waste space on a full disk.
    let replace = || replace(&bytes).inspect_err(|_| _ = fs::remove_file(path.with_extension("tmp")));
    skep_archive::record::write(path, &bytes, replace).map_err(failed)
}

/// Renames a file or directory that is no longer needed. Returns its new path, or `None` if it does not exist.
pub(crate) fn take_out(from: &Path, to: PathBuf) -> Option<PathBuf> {
    match rename(from, &to) {
        Ok(()) => Some(to),
        Err(error) => {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(path = %from.display(), %error, "unused image data cannot be deleted");
            }
            None
        }
    }
}

/// Copies stores at each point at which the daemon could be killed.
#[cfg(test)]
pub(crate) mod crash {
    use std::path::{Path, PathBuf};
    use std::process::Command;
    use std::sync::Mutex;

    use skep_types::sync::lock;

    /// Watched stores, each with the directory for the copies and their number.
    static WATCHED: Mutex<Vec<(PathBuf, PathBuf, usize)>> = Mutex::new(Vec::new());

    /// Copies a data root to a new directory below `copies` before each rename in it.
    pub(crate) fn watch(root: &Path, copies: &Path) {
        lock(&WATCHED).push((root.to_owned(), copies.to_owned(), 0));
    }

    /// Ends the copies. The last one is complete when this returns.
    pub(crate) fn stop(root: &Path) {
        lock(&WATCHED).retain(|(watched, ..)| watched != root);
    }

    pub(super) fn look(changed: &Path) {
        let mut all = lock(&WATCHED);
        for (root, copies, count) in all.iter_mut().filter(|(root, ..)| changed.starts_with(root)) {
            *count += 1;
            // Other threads may delete temporary files meanwhile, so the copy may fail for some of them.
            let _ = Command::new("cp").arg("-a").arg(&*root).arg(copies.join(count.to_string())).output();
        }
    }
}
