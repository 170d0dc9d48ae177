//! Unpacks archives: image layers into directories for overlay mounts, where whiteouts take the form that overlayfs
//! expects, and copied files into containers, where names like `.wh.x` have no special meaning.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;

use rustix::fs::{
    AtFlags, CWD, FileType, Mode, OFlags, RawMode, Timestamps, XattrFlags, fsetxattr, fstat, futimens, linkat, makedev,
    mkdirat, mknodat, openat, readlinkat, statat, symlinkat, unlinkat,
};
use rustix::io::Errno;
use tar::EntryType;

use crate::compression::decompress;
use crate::metadata::Metadata;
use crate::pack::is;
use crate::reader::{ArchiveEntry, ArchiveReader};
use crate::remove::remove_entry;
use crate::root::{open_in, open_root, os, reopen};

/// Max number of entries in an archive. The largest images in use have several hundred thousand files.
const MAX_ENTRIES: u64 = 4_000_000;
/// Max number of components in a path, more than PATH_MAX allows.
const MAX_DEPTH: usize = 2_048;
/// Bytes that are copied at once. Larger pieces measured no faster.
const PIECE: usize = 128 << 10;
/// Max size of a layer in bytes: of its archive, and of its files. No layer in use comes close; the limit protects the disk.
pub const MAX_LAYER: u64 = 128 << 30;
/// Max size in bytes of the names of directories whose times are set later.
const MAX_TIMES: usize = 4 << 20;
const OPAQUE: &str = ".wh..wh..opq";
const WHITEOUT: &str = ".wh.";

/// Options of an extraction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Extract {
    /// Names that begin with `.wh.` hide files of the layers below.
    pub whiteouts: bool,
    /// Reject entries that would replace a directory with another file type or vice versa.
    pub keep_kinds: bool,
    /// Owner (user, group) of all created files, regardless of the archive.
    pub owner: Option<(u32, u32)>,
    /// Omit everything that gives privileges to users of a file: set-user-ID and set-group-ID bits, file capabilities, and
    /// access to devices for anyone but the owner.
    pub drop_privileges: bool,
    /// Max size in bytes of all files together, with the holes of sparse files. `None` means no limit.
    pub max_size: Option<u64>,
}

/// Unpacks the archive of a layer into an empty directory and returns the size of its files in bytes.
///
/// # Errors
/// The archive is damaged or leaves the directory, or the disk reports an error.
pub fn unpack(archive: impl Read, dir: &Path) -> io::Result<u64> {
    let how = Extract { whiteouts: true, max_size: Some(MAX_LAYER), ..Extract::default() };
    extract(archive, &open_root(dir)?, Path::new(""), how)
}

/// True if a file is an archive, compressed or not, that has at least one entry. Its name does not matter.
///
/// # Errors
/// The file cannot be opened.
pub fn is_archive(file: &OwnedFd) -> io::Result<bool> {
    if !is(fstat(file)?.st_mode, FileType::RegularFile) {
        return Ok(false);
    }
    // Any other file is not a valid compressed stream, or its first block has no valid checksum.
    let Ok(reader) = decompress(reopen(file)?) else { return Ok(false) };
    Ok(matches!(ArchiveReader::new(reader).next_entry(), Ok(Some(_))))
}

/// Unpacks an archive into a directory below a root and returns the size of its files in bytes.
///
/// # Errors
/// The archive is damaged or leaves the directory, it would replace a file type that must stay, or the disk reports an
/// error.
pub fn extract(archive: impl Read, root: &OwnedFd, at: &Path, how: Extract) -> io::Result<u64> {
    extract_as(archive, root, at, how, None)
}

/// Like [`extract`], but renames the top-level entry. `rename` holds its name in the archive and its new name, which
/// may be empty.
///
/// # Errors
/// As [`extract`].
pub fn extract_as(
    archive: impl Read,
    root: &OwnedFd,
    at: &Path,
    how: Extract,
    rename: Option<(&Path, &Path)>,
) -> io::Result<u64> {
    let mut target = Extraction { root, at, how, rename, piece: Vec::new(), parent: None, size: 0 };
    let mut archive = ArchiveReader::new(archive);
    let (mut count, mut times) = (0u64, Times::default());
    while let Some(entry) = archive.next_entry()? {
        count += 1;
        if count > MAX_ENTRIES {
            return Err(io::Error::other("too many entries in an archive"));
        }
        let name = target.name(Path::new(os(entry.path())))?;
        let named = |e: io::Error| io::Error::new(e.kind(), format!("{}: {e}", at.join(&name).display()));
        let metadata = target.extract(&entry, &mut archive, &name).map_err(named)?;
        if let Some(metadata) = metadata
            && entry.kind() == EntryType::Directory
            && !target.is_untouched(&name)
        {
            times.add(root, at.join(name), metadata.times)?;
        }
    }
    times.apply(root, |_| true)?;
    Ok(target.size)
}

/// Times of directories. Each new entry changes the time of its directory, so these are set when no entry is expected any more.
#[derive(Default)]
struct Times {
    waiting: Vec<(PathBuf, Timestamps)>,
    /// Size of the names in bytes.
    size: usize,
}

impl Times {
    /// Adds a directory. When there are too many, sets the times of those that do not contain it: archives list the content of
    /// a directory together.
    fn add(&mut self, root: &OwnedFd, path: PathBuf, time: Timestamps) -> io::Result<()> {
        // The numbers and the allocation also take memory.
        self.size += path.as_os_str().len() + 64;
        if self.size > MAX_TIMES {
            self.apply(root, |other| !path.starts_with(other))?;
        }
        self.waiting.push((path, time));
        Ok(())
    }

    fn apply(&mut self, root: &OwnedFd, is_complete: impl Fn(&Path) -> bool) -> io::Result<()> {
        for (name, time) in self.waiting.extract_if(.., |(name, _)| is_complete(name)) {
            // A later entry may have replaced the directory; then there is no time to set.
            if let Ok(dir) = open_in(root, &name, OFlags::RDONLY | OFlags::DIRECTORY) {
                futimens(&dir, &time)?;
            }
        }
        self.size = self.waiting.iter().map(|(name, _)| name.as_os_str().len() + 64).sum();
        Ok(())
    }
}

/// Returns the path without `/`, `.` and `..` components. Rejects paths that lead outside.
fn clean(path: &Path) -> io::Result<PathBuf> {
    let mut out = PathBuf::new();
    for part in path.components() {
        match part {
            Component::Normal(name) => out.push(name),
            Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
            Component::ParentDir => {
                if !out.pop() {
                    return Err(io::Error::other(format!("{}: path leaves the layer", path.display())));
                }
            }
        }
    }
    if out.components().count() > MAX_DEPTH {
        return Err(io::Error::other("path is too deep"));
    }
    Ok(out)
}

/// Opens a directory and creates the missing parts of its path.
fn parent(root: &OwnedFd, path: &Path) -> io::Result<OwnedFd> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY;
    match open_in(root, path, flags) {
        Err(Errno::NOENT) => {}
        other => return Ok(other?),
    }
    let mut so_far = PathBuf::new();
    let mut at = open_in(root, &so_far, flags)?;
    for part in path.components() {
        match mkdirat(&at, part.as_os_str(), Mode::from_raw_mode(0o755)) {
            Ok(()) | Err(Errno::EXIST) => {}
            Err(e) => return Err(e.into()),
        }
        so_far.push(part);
        at = open_in(root, &so_far, flags)?;
    }
    Ok(at)
}

/// Rejects a directory whose path is longer than programs can use. Otherwise, the symlinks of an archive could create
/// directories at any depth.
fn check_depth(dir: &OwnedFd) -> io::Result<()> {
    match readlinkat(CWD, format!("/proc/self/fd/{}", dir.as_raw_fd()), Vec::new()) {
        Err(Errno::NAMETOOLONG) => Err(io::Error::other("directories are nested too deeply")),
        _ => Ok(()),
    }
}

/// Target and options of a running extraction.
struct Extraction<'a> {
    root: &'a OwnedFd,
    at: &'a Path,
    how: Extract,
    rename: Option<(&'a Path, &'a Path)>,
    /// Buffer for the content of files.
    piece: Vec<u8>,
    /// Directory of the last entry and its path. Most entries follow another one of the same directory.
    parent: Option<(PathBuf, Rc<OwnedFd>)>,
    /// Size in bytes of the files so far.
    size: u64,
}

impl Extraction<'_> {
    /// Returns the name under which an entry is created.
    fn name(&self, given: &Path) -> io::Result<PathBuf> {
        let name = clean(given)?;
        let Some((from, to)) = self.rename else { return Ok(name) };
        // Archives of a root or of `DIR/.` have no top-level name that could be replaced.
        let below = name.strip_prefix(clean(from)?).unwrap_or(&name);
        Ok(to.components().chain(below.components()).collect())
    }

    /// True for the target directory itself, whose owner, mode and time stay as they are. Only a layer may set them.
    fn is_untouched(&self, name: &Path) -> bool {
        name.as_os_str().is_empty() && !self.how.whiteouts
    }

    /// Opens the directory at a path and creates the missing parts of the path.
    fn parent(&mut self, path: &Path) -> io::Result<Rc<OwnedFd>> {
        if let Some((known, dir)) = &self.parent
            && known == path
        {
            return Ok(Rc::clone(dir));
        }
        let dir = Rc::new(parent(self.root, path)?);
        check_depth(&dir)?;
        // Other processes may move the directories of a container meanwhile, but not those of a new layer.
        self.parent = self.how.whiteouts.then(|| (path.to_owned(), Rc::clone(&dir)));
        Ok(dir)
    }

    /// Creates an entry. Returns its metadata, or `None` if it is not a file.
    fn extract(&mut self, entry: &ArchiveEntry, data: &mut impl Read, path: &Path) -> io::Result<Option<Metadata>> {
        let kind = entry.kind();
        if !is_file_type(kind) {
            return Ok(None);
        }
        // Read first, so that a malformed header changes nothing.
        let metadata = Metadata::read(entry, &self.how)?;
        self.place(entry, data, path, &metadata)?;
        Ok(Some(metadata))
    }

    fn place(&mut self, entry: &ArchiveEntry, data: &mut impl Read, path: &Path, metadata: &Metadata) -> io::Result<()> {
        let kind = entry.kind();
        let Some(name) = path.file_name() else {
            // This is the target directory itself: only its metadata matters.
            if kind == EntryType::Directory && !self.is_untouched(path) {
                metadata.apply(open_in(self.root, self.at, OFlags::RDONLY | OFlags::DIRECTORY)?.as_fd())?;
            }
            return Ok(());
        };
        let at = self.parent(&self.at.join(path.parent().unwrap_or(Path::new(""))))?;
        if self.how.whiteouts && name == OPAQUE {
            return Ok(fsetxattr(&at, "trusted.overlay.opaque", b"y", XattrFlags::empty())?);
        }
        if self.how.whiteouts
            && let Some(hidden) = name.as_bytes().strip_prefix(WHITEOUT.as_bytes())
        {
            return whiteout(&at, OsStr::from_bytes(hidden));
        }
        if !self.how.keep_kinds {
            match self.create(&at, entry, data, name, metadata) {
                Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {}
                // Usually, the name is new.
                created => return created,
            }
        }
        let (was_dir, is_dir) = (is_dir(&at, name), kind == EntryType::Directory);
        if self.how.keep_kinds && was_dir != is_dir && (was_dir || exists(&at, name)) {
            let (old, new) = if was_dir { ("directory", "non-directory") } else { ("non-directory", "directory") };
            let path = self.at.join(path);
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!(
                    "cannot overwrite {old} {:?} with {new} {:?}",
                    path.display().to_string(),
                    self.at.display().to_string()
                ),
            ));
        }
        if is_dir && was_dir {
            return metadata.apply(open_dir(&at, name)?.as_fd());
        }
        // The entry may replace the cached directory.
        self.parent = None;
        clear(&at, name)?;
        self.create(&at, entry, data, name, metadata)
    }

    fn create(
        &mut self,
        at: &OwnedFd,
        entry: &ArchiveEntry,
        data: &mut impl Read,
        name: &OsStr,
        metadata: &Metadata,
    ) -> io::Result<()> {
        match entry.kind() {
            EntryType::Directory => {
                mkdirat(at, name, Mode::from_raw_mode(0o755))?;
                metadata.apply(open_dir(at, name)?.as_fd())?;
            }
            EntryType::Symlink => {
                symlinkat(target_of(entry)?, at, name)?;
                metadata.apply_nofollow(at, name)?;
            }
            EntryType::Link => {
                let target = self.at.join(self.name(Path::new(target_of(entry)?))?);
                let last = target.file_name().ok_or_else(|| io::Error::other("hard link to nothing"))?;
                let from = open_in(self.root, target.parent().unwrap_or(Path::new("")), OFlags::PATH | OFlags::DIRECTORY)?;
                linkat(&from, last, at, name, AtFlags::empty())?;
            }
            kind @ (EntryType::Char | EntryType::Block | EntryType::Fifo) => {
                let (file, device) = match kind {
                    EntryType::Char => (FileType::CharacterDevice, metadata.device),
                    EntryType::Block => (FileType::BlockDevice, metadata.device),
                    _ => (FileType::Fifo, 0),
                };
                mknodat(at, name, file, metadata.mode, device)?;
                metadata.apply_nofollow(at, name)?;
                // `mknod` has applied the umask of this process.
                rustix::fs::chmodat(at, name, metadata.mode, AtFlags::empty())?;
            }
            _ => {
                let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                let mut file = File::from(openat(at, name, flags, Mode::from_raw_mode(0o600))?);
                let filled = self.fill(entry, data, &mut file).and_then(|()| metadata.apply(file.as_fd()));
                if let Err(e) = filled {
                    // A partial file is useless, and it may have filled the disk.
                    let _ = unlinkat(at, name, AtFlags::empty());
                    return Err(e);
                }
                futimens(&file, &metadata.times)?;
            }
        }
        Ok(())
    }

    /// Writes the content of an entry. Sparse files keep their holes.
    fn fill(&mut self, entry: &ArchiveEntry, data: &mut impl Read, file: &mut File) -> io::Result<()> {
        let size = entry.sparse.as_ref().map_or(entry.size(), |sparse| sparse.size);
        self.size = self.size.saturating_add(size);
        if let Some(max) = self.how.max_size.filter(|max| self.size > *max) {
            return Err(io::Error::other(format!("the files have more than {max} bytes")));
        }
        let Some(sparse) = &entry.sparse else { return self.copy(data, size, file) };
        for (offset, length) in sparse.parts(data)? {
            file.seek(SeekFrom::Start(offset))?;
            self.copy(data, length, file)?;
        }
        file.set_len(size)
    }

    /// Copies a number of bytes.
    fn copy(&mut self, data: &mut impl Read, mut left: u64, file: &mut File) -> io::Result<()> {
        self.piece.resize(PIECE, 0);
        while left > 0 {
            let room = usize::try_from(left).map_or(PIECE, |left| left.min(PIECE));
            match data.read(&mut self.piece[..room]) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => {
                    file.write_all(&self.piece[..count])?;
                    left -= count as u64;
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }
}

/// True for entries that create a file. All others are extension headers, which were already applied to the next entry.
fn is_file_type(kind: EntryType) -> bool {
    use EntryType::{Block, Char, Continuous, Directory, Fifo, GNUSparse, Link, Regular, Symlink};
    matches!(kind, Block | Char | Continuous | Directory | Fifo | GNUSparse | Link | Regular | Symlink)
}

fn open_dir(at: &OwnedFd, name: &OsStr) -> io::Result<OwnedFd> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(openat(at, name, flags, Mode::empty())?)
}

/// Creates a whiteout. A layer may contain both a file and its whiteout, in either order. As in Docker, the whiteout
/// then applies only to the layers below.
fn whiteout(at: &OwnedFd, hidden: &OsStr) -> io::Result<()> {
    if hidden.is_empty() || hidden == "." || hidden == ".." {
        return Err(io::Error::other("whiteout without a name"));
    }
    match mknodat(at, hidden, FileType::CharacterDevice, Mode::empty(), makedev(0, 0)) {
        Ok(()) | Err(Errno::EXIST) => Ok(()),
        Err(e) => Err(e.into()),
    }
}

fn exists(at: &OwnedFd, name: &OsStr) -> bool {
    statat(at, name, AtFlags::SYMLINK_NOFOLLOW).is_ok()
}

fn is_dir(at: &OwnedFd, name: &OsStr) -> bool {
    let stat = statat(at, name, AtFlags::SYMLINK_NOFOLLOW);
    stat.is_ok_and(|s| FileType::from_raw_mode(s.st_mode as RawMode) == FileType::Directory)
}

/// Removes a file or a directory tree that an entry replaces.
pub(crate) fn clear(at: &OwnedFd, name: &OsStr) -> io::Result<()> {
    remove_entry(at, name).or_else(|e| if e.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(e) })
}

/// Returns the target of a link.
fn target_of(entry: &ArchiveEntry) -> io::Result<&OsStr> {
    if entry.link().is_empty() { Err(io::Error::other("link to nothing")) } else { Ok(os(entry.link())) }
}

#[cfg(test)]
mod tests;
