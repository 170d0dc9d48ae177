//! Walks the entries of a tree that a selection includes. A directory may be excluded although entries below it are included.
//! It is then reported together with the first of them.

use std::ffi::OsStr;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, Stat, fstat};
use rustix::io::Errno;

use crate::choice::{Choice, Select};
use crate::pack::is;
use crate::root::{names, open_entry, os};

/// Max depth of directories: each open level costs two file descriptors, and a process may open at least 1024.
pub(crate) const MAX_DEPTH: usize = 400;

/// An entry of a tree.
pub(crate) struct TreeEntry<'a> {
    /// Path relative to the top of the tree.
    pub(crate) path: &'a Path,
    /// The entry itself, opened as `O_PATH`.
    pub(crate) item: &'a OwnedFd,
    /// Its metadata.
    pub(crate) stat: &'a Stat,
    /// False for a directory that is used only because of an entry below it.
    pub(crate) is_taken: bool,
}

impl TreeEntry<'_> {
    pub(crate) fn name(&self) -> &OsStr {
        self.path.file_name().unwrap_or_default()
    }
}

/// Receives the entries. A directory comes before its contents.
pub(crate) trait Sink {
    /// The counterpart of a directory.
    type Dir;
    /// Receives a directory.
    fn dir(&mut self, parent: &Self::Dir, entry: &TreeEntry<'_>) -> io::Result<Self::Dir>;
    /// Receives any other entry.
    fn other(&mut self, parent: &Self::Dir, entry: &TreeEntry<'_>) -> io::Result<()>;
    /// Called after the last entry of a directory.
    fn leave(&mut self, dir: Self::Dir, entry: &TreeEntry<'_>) -> io::Result<()>;
}

/// A directory on the way to the current entry.
struct Level<D> {
    path: PathBuf,
    item: OwnedFd,
    stat: Stat,
    is_taken: bool,
    /// `None` until an entry in the directory is used.
    made: Option<D>,
}

impl<D> Level<D> {
    fn entry(&self) -> TreeEntry<'_> {
        TreeEntry { path: &self.path, item: &self.item, stat: &self.stat, is_taken: self.is_taken }
    }
}

/// Walks the contents of a directory, whose counterpart is `top`.
pub(crate) fn walk<S: Sink>(sink: &mut S, top: S::Dir, dir: OwnedFd, select: Select<'_>) -> io::Result<()> {
    let stat = fstat(&dir)?;
    contents(sink, &mut vec![Level { path: PathBuf::new(), item: dir, stat, is_taken: true, made: Some(top) }], select)
}

/// Walks the contents of the last directory in `levels`.
fn contents<S: Sink>(sink: &mut S, levels: &mut Vec<Level<S::Dir>>, select: Select<'_>) -> io::Result<()> {
    let Some(last) = levels.last() else { return Ok(()) };
    let parent = last.path.clone();
    let named = |path: &Path, e: io::Error| io::Error::new(e.kind(), format!("{}: {e}", path.display()));
    if levels.len() > MAX_DEPTH {
        return Err(named(&parent, io::Error::other("directories are nested too deeply")));
    }
    for name in names(&last.item).map_err(|e| named(&parent, e))? {
        let path = parent.join(os(&name));
        let Some(last) = levels.last() else { return Ok(()) };
        let item = match open_entry(&last.item, os(&name)) {
            Ok(item) => item,
            // Removed since the directory was read.
            Err(Errno::NOENT) => continue,
            Err(e) => return Err(named(&path, e.into())),
        };
        let stat = fstat(&item)?;
        let is_dir = is(stat.st_mode, FileType::Directory);
        match select(&path, is_dir) {
            Choice::Skip => continue,
            Choice::Enter if !is_dir => continue,
            choice if is_dir => {
                let is_taken = choice == Choice::Take;
                levels.push(Level { path, item, stat, is_taken, made: None });
                if is_taken {
                    make(sink, levels)?;
                }
                contents(sink, levels, select)?;
                if let Some(mut level) = levels.pop()
                    && let Some(made) = level.made.take()
                {
                    sink.leave(made, &level.entry())?;
                }
            }
            _ => {
                make(sink, levels)?;
                if let Some(parent) = levels.last().and_then(|l| l.made.as_ref()) {
                    sink.other(parent, &TreeEntry { path: &path, item: &item, stat: &stat, is_taken: true })?;
                }
            }
        }
    }
    Ok(())
}

/// Reports the directories on the way that were not reported yet.
fn make<S: Sink>(sink: &mut S, levels: &mut [Level<S::Dir>]) -> io::Result<()> {
    for at in 1..levels.len() {
        let (above, rest) = levels.split_at_mut(at);
        if let (Some(parent), Some(level)) = (above.last().and_then(|l| l.made.as_ref()), rest.first_mut())
            && level.made.is_none()
        {
            let made = sink.dir(parent, &level.entry())?;
            level.made = Some(made);
        }
    }
    Ok(())
}
