//! Packs a writable layer as the archive of an image layer. Deleted files become entries named `.wh.NAME`.
//!
//! Some files of a writable layer do not belong to the image: empty files and directories that the engine creates in every
//! container, and sockets, which are useless without the process that listens.

use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::{FileType, Timespec, Timestamps, fstat, futimens};
use rustix::io::Errno;
use tar::{EntryType, Header};

use crate::changes::{is_engine_path, is_opaque, is_whiteout};
use crate::pack::{Level, Packer, is};
use crate::root::{open_entry, open_root, os, reopen};
use crate::unpack::clear;

/// Max depth of directories: each open level costs a file descriptor.
const MAX_DEPTH: usize = 900;

/// Writes the archive of a writable layer.
///
/// # Errors
/// The layer cannot be read, or the writer fails.
pub fn pack_layer(upper: &Path, out: impl Write) -> io::Result<()> {
    pack(upper, out, false).map(drop)
}

/// Writes the archive of a writable layer that no container uses any more, and removes what is not in the archive from the
/// directory. The directory then equals the unpacked archive. Returns the size of its files in bytes.
///
/// # Errors
/// The layer cannot be read or changed, or the writer fails.
pub fn seal_layer(upper: &Path, out: impl Write) -> io::Result<u64> {
    pack(upper, out, true)
}

fn pack(upper: &Path, out: impl Write, seal: bool) -> io::Result<u64> {
    let mut walk = Walk { packer: Packer::new(out), seal };
    walk.contents(open_root(upper)?)?;
    let size = walk.packer.content;
    walk.packer.finish()?;
    Ok(size)
}

fn empty_file() -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(EntryType::Regular);
    header.set_mode(0o644);
    header.set_size(0);
    header
}

/// Removes an entry of a directory, whose time stays the same.
fn remove(dir: &OwnedFd, name: &[u8]) -> io::Result<()> {
    let dir = OwnedFd::from(reopen(dir)?);
    let s = fstat(&dir)?;
    clear(&dir, os(name))?;
    let time = |seconds, nanos| Timespec { tv_sec: seconds, tv_nsec: i64::try_from(nanos).unwrap_or(0) };
    let last_access = time(s.st_atime, s.st_atime_nsec);
    let last_modification = time(s.st_mtime, s.st_mtime_nsec);
    Ok(futimens(&dir, &Timestamps { last_access, last_modification })?)
}

/// A walk through a writable layer.
struct Walk<W: Write> {
    packer: Packer<W>,
    /// Removes what is not packed.
    seal: bool,
}

impl<W: Write> Walk<W> {
    /// Packs the contents of a directory. The tree can be deep, and this thread may have a small stack.
    fn contents(&mut self, dir: OwnedFd) -> io::Result<()> {
        let mut levels = vec![Level::new(dir, Vec::new())?];
        while let Some(level) = levels.last_mut() {
            let Some(name) = level.names.next() else {
                levels.pop();
                continue;
            };
            let full = level.join(&name);
            let below = self.entry(level, &name, &full).map_err(|e| named(&full, e))?;
            levels.extend(below);
            if levels.len() > MAX_DEPTH {
                return Err(named(&full, io::Error::other("directories are nested too deeply")));
            }
        }
        Ok(())
    }

    /// Packs an entry. Returns a directory, whose contents must follow.
    fn entry(&mut self, level: &Level, name: &[u8], full: &[u8]) -> io::Result<Option<Level>> {
        let item = match open_entry(&level.dir, os(name)) {
            Ok(item) => item,
            // Removed since the directory was read.
            Err(Errno::NOENT) => return Ok(None),
            Err(e) => return Err(e.into()),
        };
        let s = fstat(&item)?;
        if is(s.st_mode, FileType::Socket) || is_engine_path(&Path::new("/").join(os(full)), &item, &s) {
            return if self.seal { remove(&level.dir, name).map(|()| None) } else { Ok(None) };
        }
        if is_whiteout(&s) {
            let hidden = level.join(&[b".wh.", name].concat());
            return self.packer.entry(empty_file(), &hidden, &[], &[]).map(|()| None);
        }
        self.packer.one(&item, full)?;
        if !is(s.st_mode, FileType::Directory) {
            return Ok(None);
        }
        if is_opaque(&item) {
            self.packer.entry(empty_file(), &[full, b"/.wh..wh..opq"].concat(), &[], &[])?;
        }
        Level::new(item, full.to_vec()).map(Some)
    }
}

fn named(path: &[u8], e: io::Error) -> io::Error {
    io::Error::new(e.kind(), format!("/{}: {e}", String::from_utf8_lossy(path)))
}
