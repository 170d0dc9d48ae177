//! Deletes trees that containers, images or builds have made.
//!
//! Such trees can have any depth, so nothing here recurses, and only one directory is open at a time. Symlinks are not followed, and
//! mounted file systems are not entered.

use std::ffi::OsStr;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, ResolveFlags, fstat, openat, openat2, unlinkat};
use rustix::io::Errno;

use crate::root::{open_root, os};

/// Max number of subdirectories that are remembered for each level. The directory is read again for the others.
const MAX_LISTED: usize = 1_000;

/// A directory on the way to the current one.
struct Level {
    /// Device and inode, by which the directory is recognised on the way back.
    id: (u64, u64),
    name: Vec<u8>,
    /// Subdirectories that must be deleted first.
    below: Vec<Vec<u8>>,
    /// There are more entries.
    is_partial: bool,
}

impl Level {
    fn new(dir: &OwnedFd, name: &[u8]) -> io::Result<Self> {
        let mut level = Self { id: id(dir)?, name: name.to_vec(), below: Vec::new(), is_partial: false };
        level.list(dir)?;
        Ok(level)
    }

    /// Deletes the files of the directory, and lists its subdirectories.
    fn list(&mut self, dir: &OwnedFd) -> io::Result<()> {
        self.is_partial = false;
        for entry in Dir::read_from(dir)? {
            let entry = entry?;
            let name = entry.file_name().to_bytes();
            if name == b"." || name == b".." {
                continue;
            }
            if entry.file_type() != FileType::Directory {
                match unlinkat(dir, os(name), AtFlags::empty()) {
                    Ok(()) | Err(Errno::NOENT) => continue,
                    // Some file systems do not report the type.
                    Err(Errno::ISDIR) => {}
                    Err(e) => return Err(e.into()),
                }
            }
            if self.below.len() == MAX_LISTED {
                self.is_partial = true;
                break;
            }
            self.below.push(name.to_vec());
        }
        Ok(())
    }
}

fn id(dir: &OwnedFd) -> io::Result<(u64, u64)> {
    let stat = fstat(dir)?;
    Ok((stat.st_dev, stat.st_ino))
}

fn enter(dir: &OwnedFd, name: &OsStr) -> io::Result<OwnedFd> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    openat2(dir, name, flags, Mode::empty(), ResolveFlags::NO_XDEV).map_err(|e| match e {
        Errno::XDEV => {
            let why = format!("{}: a file system is mounted here: unmount it first", name.display());
            io::Error::new(io::ErrorKind::ResourceBusy, why)
        }
        e => e.into(),
    })
}

/// Deletes a file, a symlink, or a directory with everything in it.
///
/// # Errors
/// The path does not exist, something is mounted in the tree, or other processes still change it.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    let name = path.file_name().ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "a path without a name"))?;
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    remove_entry(&open_root(parent)?, name)
}

/// Like [`remove_tree`], for an entry of a directory.
///
/// # Errors
/// As [`remove_tree`].
pub fn remove_entry(at: &OwnedFd, name: &OsStr) -> io::Result<()> {
    match unlinkat(at, name, AtFlags::empty()) {
        Err(Errno::ISDIR) => {}
        done => return Ok(done?),
    }
    let mut removal = Removal::begin(at, name)?;
    while removal.step()? {}
    Ok(unlinkat(at, name, AtFlags::REMOVEDIR)?)
}

/// A directory that is being emptied. Other processes may change it between the steps.
struct Removal {
    dir: OwnedFd,
    /// The way to `dir`, which is the last one.
    levels: Vec<Level>,
}

impl Removal {
    fn begin(at: &OwnedFd, name: &OsStr) -> io::Result<Self> {
        let dir = enter(at, name)?;
        let top = Level::new(&dir, name.as_encoded_bytes())?;
        Ok(Self { dir, levels: vec![top] })
    }

    /// Enters a subdirectory and deletes its files, or deletes an empty one. Returns false when the top directory is empty.
    fn step(&mut self) -> io::Result<bool> {
        let Some(level) = self.levels.last_mut() else { return Ok(false) };
        if let Some(below) = level.below.pop() {
            match enter(&self.dir, os(&below)) {
                Ok(inner) => self.dir = inner,
                Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(true),
                Err(e) => return Err(e),
            }
            self.levels.push(Level::new(&self.dir, &below)?);
        } else if level.is_partial {
            level.list(&self.dir)?;
        } else if let Some(empty) = self.levels.pop()
            && let Some(above) = self.levels.last()
        {
            let parent = openat(&self.dir, "..", OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
            if id(&parent)? != above.id {
                return Err(io::Error::other(format!("{}: was moved while it was deleted", os(&empty.name).display())));
            }
            self.dir = parent;
            unlinkat(&self.dir, os(&empty.name), AtFlags::REMOVEDIR)?;
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::PathBuf;

    use rustix::fs::mkdirat;

    use super::*;

    fn scratch(name: &str) -> PathBuf {
        let path = std::env::temp_dir().join(format!("skep-remove-{name}-{}", std::process::id()));
        let _ = remove_tree(&path);
        fs::create_dir_all(path.join("tree")).expect("made");
        path
    }

    #[test]
    fn trees_of_any_depth_are_deleted() {
        let path = scratch("deep");
        let mut dir = open_root(&path.join("tree")).expect("opened");
        for _ in 0..20_000 {
            mkdirat(&dir, "d", Mode::RWXU).expect("made");
            mkdirat(&dir, "e", Mode::RWXU).expect("made");
            dir = openat(&dir, "d", OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).expect("opened");
        }
        drop(dir);
        remove_tree(&path).expect("deleted");
        assert!(!path.exists());
    }

    #[test]
    fn links_are_deleted_and_not_followed() {
        let path = scratch("links");
        fs::create_dir(path.join("kept")).expect("made");
        fs::write(path.join("kept/file"), "x").expect("written");
        for (target, link) in [("../kept", "tree/relative"), ("..", "tree/up"), ("kept", "top")] {
            std::os::unix::fs::symlink(target, path.join(link)).expect("linked");
        }
        remove_tree(&path.join("top")).expect("deleted");
        remove_tree(&path.join("tree")).expect("deleted");
        assert_eq!(fs::read_dir(&path).expect("there").count(), 1);
        assert!(path.join("kept/file").exists());
        let missing = remove_tree(&path.join("tree")).expect_err("missing");
        assert_eq!(missing.kind(), io::ErrorKind::NotFound);
        remove_tree(&path).expect("deleted");
    }

    #[test]
    fn directory_that_becomes_a_link_is_not_entered() {
        let path = scratch("swapped");
        fs::create_dir_all(path.join("tree/inner")).expect("made");
        fs::create_dir(path.join("kept")).expect("made");
        fs::write(path.join("kept/file"), "x").expect("written");
        let mut removal = Removal::begin(&open_root(&path).expect("opened"), OsStr::new("tree")).expect("listed");
        // As a container would do it while its files are deleted.
        fs::remove_dir(path.join("tree/inner")).expect("deleted");
        std::os::unix::fs::symlink("../kept", path.join("tree/inner")).expect("linked");
        let refused = removal.step().expect_err("a link");
        assert_eq!(refused.kind(), io::ErrorKind::NotADirectory, "{refused}");
        assert!(path.join("kept/file").exists());
        remove_tree(&path).expect("deleted");
    }

    #[test]
    fn directories_with_many_subdirectories_are_deleted() {
        let path = scratch("wide");
        for number in 0..2 * MAX_LISTED + 1 {
            fs::create_dir(path.join(format!("tree/{number}"))).expect("made");
        }
        remove_tree(&path).expect("deleted");
        assert!(!path.exists());
    }
}
