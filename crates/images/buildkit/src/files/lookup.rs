//! Reads single files of a directory for the client. A path cannot leave the directory, not even through a symbolic link.

use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{Dir, OFlags, fstat};
use skep_archive::{open_in, open_root, read_in};
use skep_dockerfile::Pattern;

use super::{MAX_READ, mode};
use crate::message::{FileRange, FileStat};

/// Max entries of a directory that are listed.
const MAX_ENTRIES: usize = 10_000;

fn facts(name: &[u8], file: impl AsFd) -> io::Result<FileStat> {
    let stat = fstat(file)?;
    Ok(FileStat {
        path: name.to_vec(),
        mode: mode::from_kernel(stat.st_mode),
        uid: stat.st_uid,
        gid: stat.st_gid,
        size: stat.st_size,
        modified: stat
            .st_mtime
            .saturating_mul(1_000_000_000)
            .saturating_add(i64::try_from(stat.st_mtime_nsec).unwrap_or_default()),
        ..FileStat::default()
    })
}

/// Returns facts about a file. Symbolic links are followed.
pub(crate) fn stat(root: &Path, path: &Path) -> io::Result<FileStat> {
    let file = open_in(open_root(root)?, path, OFlags::PATH)?;
    facts(path.file_name().unwrap_or_default().as_bytes(), file)
}

/// Returns the contents of a regular file, or a part of them.
pub(crate) fn contents(root: &Path, path: &Path, range: Option<FileRange>) -> io::Result<Vec<u8>> {
    let mut data = read_in(open_root(root)?, path, MAX_READ)?.ok_or(io::ErrorKind::NotFound)?;
    if let Some(FileRange { offset, length }) = range {
        let start = usize::try_from(offset).unwrap_or_default().min(data.len());
        data.drain(..start);
        if let Ok(length) = usize::try_from(length)
            && length > 0
        {
            data.truncate(length);
        }
    }
    Ok(data)
}

/// Returns the entries of a directory, sorted by name. `pattern` selects names; empty means all.
pub(crate) fn entries(root: &Path, path: &Path, pattern: &str) -> io::Result<Vec<FileStat>> {
    let pattern = if pattern.is_empty() { None } else { Some(Pattern::new(pattern).map_err(|e| io::Error::other(e.message))?) };
    let directory = open_in(open_root(root)?, path, OFlags::RDONLY | OFlags::DIRECTORY)?;
    let mut out = Vec::new();
    for entry in Dir::read_from(&directory)? {
        let entry = entry?;
        let name = entry.file_name().to_bytes();
        let is_selected = pattern.as_ref().is_none_or(|pattern| pattern.matches(&String::from_utf8_lossy(name)));
        if matches!(name, b"." | b"..") || !is_selected {
            continue;
        }
        if out.len() >= MAX_ENTRIES {
            return Err(io::Error::other(format!("the directory has more than {MAX_ENTRIES} entries")));
        }
        let file = rustix::fs::openat(
            &directory,
            entry.file_name(),
            OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC,
            rustix::fs::Mode::empty(),
        )?;
        out.push(facts(name, file)?);
    }
    out.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(out)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn files_are_read_inside_the_root_only() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        std::fs::create_dir(root.join("sub")).unwrap();
        std::fs::write(root.join("sub/file"), "content").unwrap();
        symlink("sub/file", root.join("link")).unwrap();
        symlink("/etc/hostname", root.join("out")).unwrap();
        let path = Path::new;
        assert_eq!(stat(root, path("link")).unwrap().size, 7);
        assert_eq!(contents(root, path("/sub/file"), None).unwrap(), b"content");
        assert_eq!(contents(root, path("link"), Some(FileRange { offset: 3, length: 2 })).unwrap(), b"te");
        let names = |pattern| entries(root, path(""), pattern).unwrap().into_iter().map(|s| s.path).collect::<Vec<_>>();
        assert_eq!(names("").len(), 3);
        assert_eq!(names("l*"), [b"link"]);
        for missing in ["nothing", "out", "sub/x"] {
            assert_eq!(stat(root, path(missing)).unwrap_err().kind(), io::ErrorKind::NotFound, "{missing}");
            assert_eq!(contents(root, path(missing), None).unwrap_err().kind(), io::ErrorKind::NotFound, "{missing}");
        }
    }
}
