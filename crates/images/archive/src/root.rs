//! Path lookups below a root that other processes may change at the same time.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{CWD, Dir, FileType, Mode, OFlags, ResolveFlags, fstat, openat, openat2};
use rustix::io::Errno;

/// Max attempts to look up a path while other processes rename directories on its way.
const TRIES: usize = 64;

/// Opens a directory in which paths are resolved.
///
/// # Errors
/// The path does not exist or is not a directory.
pub fn open_root(dir: &Path) -> rustix::io::Result<OwnedFd> {
    openat(CWD, dir, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())
}

/// Opens a path as a process with this root would see it, never outside the root.
///
/// # Errors
/// Any error of `openat2`.
pub fn open_in(root: impl AsFd, path: &Path, flags: OFlags) -> rustix::io::Result<OwnedFd> {
    open(root, path, flags, ResolveFlags::IN_ROOT)
}

/// Opens a path below a directory. Unlike in [`open_in`], a symlink that leads out of the directory is an error (`EXDEV`).
///
/// # Errors
/// Any error of `openat2`.
pub fn open_below(dir: impl AsFd, path: &Path, flags: OFlags) -> rustix::io::Result<OwnedFd> {
    open(dir, path, flags, ResolveFlags::BENEATH)
}

/// Opens a path below a directory without following any symlink.
pub(crate) fn open_plain(dir: impl AsFd, path: &Path, flags: OFlags) -> rustix::io::Result<OwnedFd> {
    open(dir, path, flags, ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS)
}

fn open(root: impl AsFd, path: &Path, flags: OFlags, limits: ResolveFlags) -> rustix::io::Result<OwnedFd> {
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    let mut last = Errno::AGAIN;
    for _ in 0..TRIES {
        match openat2(&root, path, flags | OFlags::CLOEXEC, Mode::empty(), limits | ResolveFlags::NO_MAGICLINKS) {
            Err(e) if e == Errno::AGAIN => last = e,
            other => return other,
        }
    }
    Err(last)
}

/// Reads a file as a process with this root would see it, never outside the root. Returns `None` if it does not exist.
///
/// # Errors
/// The path is not a regular file, or the file has more than `max` bytes.
pub fn read_in(root: impl AsFd, path: &Path, max: usize) -> io::Result<Option<Vec<u8>>> {
    let found = match open_in(root, path, OFlags::PATH) {
        Ok(found) => found,
        Err(Errno::NOENT | Errno::NOTDIR) => return Ok(None),
        Err(e) => return Err(e.into()),
    };
    let stat = fstat(&found)?;
    // Opening a pipe would wait for its other end, and opening a device can have any effect.
    if FileType::from_raw_mode(stat.st_mode) != FileType::RegularFile || u64::try_from(stat.st_size).unwrap_or(0) > max as u64 {
        return Err(io::Error::other(format!("it is not a file with at most {} MiB", max >> 20)));
    }
    let mut data = Vec::new();
    // The file may grow meanwhile.
    reopen(&found)?.take(max as u64).read_to_end(&mut data)?;
    Ok(Some(data))
}

/// Opens an entry of a directory as `O_PATH`, without following a symlink and without side effects on devices and
/// pipes.
pub(crate) fn open_entry(dir: impl AsFd, name: &OsStr) -> rustix::io::Result<OwnedFd> {
    openat(dir, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
}

/// Opens an `O_PATH` descriptor for reading. The result is the same file, even if it has been renamed meanwhile.
pub(crate) fn reopen(fd: &OwnedFd) -> std::io::Result<File> {
    File::open(format!("/proc/self/fd/{}", fd.as_raw_fd()))
}

/// Returns the names in a directory in byte order.
pub(crate) fn names(dir: &OwnedFd) -> std::io::Result<Vec<Vec<u8>>> {
    let mut names = Vec::new();
    for entry in Dir::read_from(reopen(dir)?)? {
        let name = entry?.file_name().to_bytes().to_vec();
        if name != b"." && name != b".." {
            names.push(name);
        }
    }
    names.sort();
    Ok(names)
}

/// Converts a name from a directory or an archive for use in system calls.
pub(crate) fn os(name: &[u8]) -> &OsStr {
    OsStr::from_bytes(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pipes_are_not_opened() {
        let dir = std::env::temp_dir().join(format!("skep-pipe-{}", std::process::id()));
        std::fs::create_dir_all(&dir).expect("created");
        rustix::fs::mknodat(CWD, dir.join("pipe"), FileType::Fifo, Mode::RWXU, 0).expect("a pipe");
        // A reader that opens the pipe would be seen by this writer.
        let writes = || openat(CWD, dir.join("pipe"), OFlags::WRONLY | OFlags::NONBLOCK, Mode::empty());
        let error = read_in(open_root(&dir).expect("a directory"), Path::new("pipe"), 4).expect_err("a pipe");
        assert!(error.to_string().contains("it is not a file"), "{error}");
        assert_eq!(writes().expect_err("no reader"), Errno::NXIO);
        std::fs::remove_dir_all(dir).expect("removed");
    }

    #[test]
    fn links_out_of_a_directory_are_errors_below_it() {
        let dir = std::env::temp_dir().join(format!("skep-below-{}", std::process::id()));
        std::fs::create_dir_all(dir.join("d")).expect("created");
        for (target, name) in [("d", "in"), ("/d", "absolute"), ("../..", "up")] {
            std::os::unix::fs::symlink(target, dir.join(name)).expect("linked");
        }
        let root = open_root(&dir).expect("a directory");
        let open = |path: &str| open_below(&root, Path::new(path), OFlags::PATH | OFlags::DIRECTORY).map(drop);
        assert_eq!([open("in"), open("absolute"), open("up")], [Ok(()), Err(Errno::XDEV), Err(Errno::XDEV)]);
        std::fs::remove_dir_all(dir).expect("removed");
    }

    #[test]
    fn files_are_read_inside_the_root_only() {
        let dir = std::env::temp_dir().join(format!("skep-root-{}", std::process::id()));
        let at = |name: &str| dir.join(name);
        std::fs::create_dir_all(at("d")).expect("created");
        std::fs::write(at("d/file"), "text").expect("written");
        for (target, name) in [("/d/file", "link"), ("../../etc/passwd", "out")] {
            std::os::unix::fs::symlink(target, at(name)).expect("linked");
        }
        let root = open_root(&dir).expect("a directory");
        let read = |path: &str, max| read_in(&root, Path::new(path), max);
        assert_eq!(read("link", 4).expect("read"), Some(b"text".to_vec()));
        assert_eq!(read("out", 4).expect("looked up"), None);
        assert!(read("d", 4).is_err() && read("d/file", 3).is_err());
        std::fs::remove_dir_all(dir).expect("removed");
    }
}
