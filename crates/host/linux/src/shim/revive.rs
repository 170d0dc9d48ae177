//! Restores the shim's socket and files after they were deleted from the exec root. The daemon requests this with SIGHUP.
//!
//! The shim keeps the files open that execs need. Their content exists for as long as a descriptor refers to them, so this takes no
//! memory.

use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};

/// Set by the signal.
static REQUESTED: AtomicBool = AtomicBool::new(false);

extern "C" fn note(_: i32) {
    REQUESTED.store(true, Ordering::Relaxed);
}

/// Handles the signal from now on. It interrupts a poll. Programs that the shim executes do not inherit the handler.
#[allow(unsafe_code)]
pub(super) fn listen_for_requests() {
    let action = SigAction::new(SigHandler::Handler(note), SaFlags::empty(), SigSet::empty());
    // SAFETY: the handler only stores an atomic value. If this fails, the daemon sees that there is no handler.
    let _ = unsafe { sigaction(Signal::SIGHUP, &action) };
}

/// Returns true once after each signal.
pub(super) fn is_requested() -> bool {
    REQUESTED.swap(false, Ordering::Relaxed)
}

/// Files that can be restored.
#[derive(Debug, Default)]
pub(super) struct Kept(Vec<(PathBuf, File)>);

impl Kept {
    /// Opens the regular files in these directories, and a further file.
    pub(super) fn open(dirs: &[&Path], file: Option<&Path>) -> Self {
        let entries = dirs.iter().flat_map(|dir| fs::read_dir(dir).into_iter().flatten().flatten());
        let regular = entries.filter(|entry| entry.file_type().is_ok_and(|t| t.is_file())).map(|entry| entry.path());
        let all = regular.chain(file.map(Path::to_owned));
        Self(all.filter_map(|path| Some((path.clone(), File::open(path).ok()?))).collect())
    }

    /// Creates the missing ones again. Continues past errors, and returns the first one.
    pub(super) fn restore(&mut self) -> io::Result<()> {
        let mut result = Ok(());
        for (path, file) in self.0.iter_mut().filter(|(path, _)| !path.exists()) {
            let done = copy(file, path);
            result = result.and(done);
        }
        result
    }
}

fn copy(file: &mut File, path: &Path) -> io::Result<()> {
    make_dir(path.parent().unwrap_or(path))?;
    let mut content = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut content)?;
    let mut new = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    io::Write::write_all(&mut new, &content)
}

/// Creates a directory that only the daemon may access.
pub(super) fn make_dir(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_files_are_restored() {
        let root = tempfile::tempdir().expect("a directory");
        let dir = root.path().join("c/one");
        fs::create_dir_all(&dir).expect("made");
        let further = root.path().join("filter");
        for (path, text) in [(dir.join("a"), "old"), (dir.join("b"), "beta"), (further.clone(), "gamma")] {
            fs::write(path, text).expect("written");
        }
        let mut kept = Kept::open(&[&dir], Some(&further));
        // Written in place after it was opened.
        fs::write(dir.join("a"), "alpha").expect("written");
        fs::remove_dir_all(root.path().join("c")).expect("deleted");
        fs::write(&further, "other").expect("written");
        kept.restore().expect("restored");
        let read = |path: &Path| fs::read_to_string(path).expect("a file");
        assert_eq!([read(&dir.join("a")), read(&dir.join("b")), read(&further)], ["alpha", "beta", "other"]);
    }
}
