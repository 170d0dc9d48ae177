//! The receiving side of a pass. It writes below its own directory only, whatever the sender requests.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::num::NonZero;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use rustix::fs::{
    Advice, AtFlags, FallocateFlags, FileType, Gid, Mode, OFlags, RawMode, Stat, Timespec, Timestamps, Uid, XattrFlags,
    fadvise, fallocate, fchmod, fchown, fremovexattr, fsetxattr, futimens, linkat, mkdirat, mknodat, removexattr, symlinkat,
    syncfs, utimensat,
};
use rustix::io::Errno;

use super::frame::{Frame, MAX_BLOCK, NOTHING};
use super::list::{Digest, Entry, FileList, HOLE, Kind, MAX_BLOCKS, MAX_FILES, count, hash};
use super::scan::{attributes, named, open_path, scan, split};
use super::send::TreeSender;
use crate::directory::{Directory, create_file, move_of_daemon, open_to_write, open_typed, path_of, set_mode, set_owner};
use crate::remove::remove_tree;
use crate::root::{os, reopen};
use crate::unpack::clear;

/// Bytes of a large file that go to the disk while the next ones arrive.
const WRITTEN_AHEAD: u64 = 16 << 20;

/// Receives the files of a tree into a directory of its own.
#[derive(Debug)]
pub struct TreeReceiver {
    dir: PathBuf,
    list: FileList,
    /// Digest of the files. `None` if the last pass was interrupted.
    digest: Option<Digest>,
    /// A directory of the user, which must be empty and is never deleted. It stays open, because others may change its path.
    fixed: Option<Directory>,
}

fn invalid(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("copy of a volume: {text}"))
}

impl TreeReceiver {
    /// Creates a receiver. The first pass deletes whatever the directory contains.
    #[must_use]
    pub fn new(dir: PathBuf) -> Self {
        Self { dir, list: FileList::default(), digest: None, fixed: None }
    }

    /// Creates a receiver for an existing directory, which may be a mount point. The first pass fails unless it is empty.
    #[must_use]
    pub fn into_empty(dir: Directory) -> Self {
        let path = dir.path().to_owned();
        Self { fixed: Some(dir), ..Self::new(path) }
    }

    /// Creates a receiver for whatever a directory contains, or creates the directory. Reads all files.
    ///
    /// # Errors
    /// The size of the blocks is not supported, or a file cannot be read.
    pub fn reopen(dir: PathBuf, block: u64) -> io::Result<Self> {
        if !(1..=MAX_BLOCK).contains(&block) {
            return Err(invalid("unsupported size of blocks"));
        }
        Directory::create_of_daemon(&dir)?;
        let found = TreeSender::new(block).pass(&dir, &mut io::sink())?;
        Ok(Self { dir, list: found.files().clone(), digest: Some(found.digest()), fixed: None })
    }

    /// Returns the received files.
    #[must_use]
    pub fn files(&self) -> &FileList {
        &self.list
    }

    /// Returns the digest of the received files. `None` if the last pass was interrupted.
    #[must_use]
    pub fn digest(&self) -> Option<Digest> {
        self.digest
    }

    /// True if the next pass can continue with the received files.
    #[must_use]
    pub fn has_files(&self) -> bool {
        self.digest.is_some() && self.root().is_ok()
    }

    fn root(&self) -> io::Result<Directory> {
        self.fixed.as_ref().map_or_else(|| Directory::of_daemon(&self.dir), |dir| dir.below(""))
    }

    /// Moves the received files to another directory of the same file system.
    ///
    /// # Errors
    /// The disk reports an error. The files stay where they are.
    pub fn relocate(&mut self, dir: PathBuf) -> io::Result<()> {
        move_of_daemon(&self.dir, &dir)?;
        self.dir = dir;
        Ok(())
    }

    /// Applies a pass and writes the files to disk. `max` limits the received data in bytes. Returns the digest of the files, or
    /// `None` if the sender must begin with all files, because this receiver has missed a pass.
    ///
    /// # Errors
    /// The connection is lost, the disk reports an error, or the copy differs from the original.
    pub fn apply(&mut self, input: &mut impl Read, max: u64) -> io::Result<Option<Digest>> {
        self.apply_frames(&mut || Frame::read(input), max)
    }

    /// Like [`apply`](Self::apply), for frames that have passed the checks of [`Frame::read`].
    ///
    /// # Errors
    /// Those of [`apply`](Self::apply).
    pub fn apply_frames(&mut self, next: &mut dyn FnMut() -> io::Result<Frame>, max: u64) -> io::Result<Option<Digest>> {
        let Frame::Begin { base, block } = next()? else { return Err(invalid("it has no beginning")) };
        if base == NOTHING {
            if let Some(dir) = &self.fixed {
                if !dir.names()?.is_empty() {
                    return Err(io::Error::new(io::ErrorKind::DirectoryNotEmpty, "the directory is not empty"));
                }
            } else {
                match remove_tree(&self.dir) {
                    Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
                    _ => {}
                }
                Directory::create_of_daemon(&self.dir)?;
            }
            self.list = FileList::new(block);
        } else if self.digest != Some(base) || self.list.block != block {
            return Ok(None);
        }
        self.write(next, max).map(Some)
    }

    /// Applies a pass of which the files may contain a part already, because it was interrupted. Returns the digest of the files.
    ///
    /// # Errors
    /// Those of [`apply`](Self::apply). The copy differs from the original if the pass was based on other files.
    pub fn apply_again(&mut self, input: &mut impl Read) -> io::Result<Digest> {
        match Frame::read(input)? {
            Frame::Begin { block, .. } if block == self.list.block => self.write(&mut || Frame::read(input), u64::MAX),
            _ => Err(invalid("its first frame is missing or has a different block size")),
        }
    }

    /// Applies the parts of a pass after its beginning.
    fn write(&mut self, next: &mut dyn FnMut() -> io::Result<Frame>, max: u64) -> io::Result<Digest> {
        self.digest = None;
        let root = self.root()?;
        let blocks = self.list.blocks();
        let mut copy =
            ReceivedPass { root: root.fd(), list: &mut self.list, open: None, changed: BTreeSet::new(), left: max, blocks };
        let expected = loop {
            match next()? {
                Frame::End(digest) => break digest,
                frame => copy.apply(frame)?,
            }
        };
        copy.finish()?;
        syncfs(reopen(root.fd())?)?;
        self.check(root)?;
        let digest = self.list.digest();
        if digest != expected {
            return Err(invalid("its content differs from the original"));
        }
        self.digest = Some(digest);
        Ok(digest)
    }

    /// Compares the files on the disk with the list. A file system may not support everything that the original has.
    fn check(&self, root: Directory) -> io::Result<()> {
        let known = |path: &[u8], _: &Stat| match self.list.entries.get(path) {
            Some(Entry { kind: Kind::File { blocks, .. }, .. }) => Some(blocks.clone()),
            _ => None,
        };
        let found = scan(root.into_fd(), self.list.block, &known)?;
        // Some file systems store whole seconds.
        let plain = |entry: &Entry| Entry { time: (entry.time.0, 0), ..entry.clone() };
        let differs = |(path, entry): &(&Vec<u8>, &Entry)| found.entries.get(*path).map(plain) != Some(plain(entry));
        let odd = self.list.entries.iter().find(differs).map(|(path, _)| path);
        let odd = odd.or_else(|| found.entries.keys().find(|path| !self.list.entries.contains_key(*path)));
        match odd {
            Some(path) => Err(named(path, &invalid("owner, mode, time or attributes differ from the original"))),
            None => Ok(()),
        }
    }
}

/// A file whose content is being received.
struct OpenFile {
    path: Vec<u8>,
    file: File,
    entry: Entry,
}

/// A pass that is being applied.
struct ReceivedPass<'a> {
    root: &'a OwnedFd,
    list: &'a mut FileList,
    open: Option<OpenFile>,
    /// Directories whose times are set at the end, because each new entry changes them.
    changed: BTreeSet<Vec<u8>>,
    /// Number of bytes that may still be received.
    left: u64,
    /// Number of blocks of all files, at least.
    blocks: u64,
}

pub(super) fn times(entry: &Entry) -> Timestamps {
    let time = Timespec { tv_sec: entry.time.0, tv_nsec: entry.time.1.into() };
    Timestamps { last_access: time, last_modification: time }
}

fn owner(entry: &Entry) -> (Option<Uid>, Option<Gid>) {
    (Some(Uid::from_raw(entry.owner.0)), Some(Gid::from_raw(entry.owner.1)))
}

/// Sets everything except the time.
fn set_metadata(file: BorrowedFd<'_>, item: &OwnedFd, entry: &Entry) -> io::Result<()> {
    let (uid, gid) = owner(entry);
    // A change of the owner clears the set-user-ID bits and the capabilities, so they are set later.
    fchown(file, uid, gid)?;
    for (name, _) in attributes(item)? {
        if !entry.attributes.iter().any(|(kept, _)| *kept == name) {
            fremovexattr(file, name.as_slice())?;
        }
    }
    for (name, value) in &entry.attributes {
        fsetxattr(file, name.as_slice(), value, XattrFlags::empty()).map_err(|e| {
            let name = String::from_utf8_lossy(name);
            io::Error::new(io::Error::from(e).kind(), format!("set the extended attribute {name}: {e}"))
        })?;
    }
    Ok(fchmod(file, Mode::from_raw_mode(entry.mode as RawMode))?)
}

impl ReceivedPass<'_> {
    fn apply(&mut self, frame: Frame) -> io::Result<()> {
        match frame {
            Frame::Remove(path) => {
                self.close()?;
                self.remove(&path).map_err(|e| named(&path, &e))
            }
            Frame::Put(path, entry) => {
                self.close()?;
                self.put(&path, entry).map_err(|e| named(&path, &e))
            }
            Frame::Data { index, bytes } => self.data(index, &bytes),
            Frame::Hole { index } => self.data(index, &[]),
            Frame::Begin { .. } | Frame::End(_) => Err(invalid("unexpected part")),
        }
    }

    fn parent(&self, path: &[u8]) -> Result<OwnedFd, Errno> {
        open_path(self.root, path, OFlags::RDONLY | OFlags::DIRECTORY)
    }

    fn remove(&mut self, path: &[u8]) -> io::Result<()> {
        let (parent, name) = split(path);
        if path.is_empty() {
            return Err(invalid("the volume itself cannot be removed"));
        }
        match self.parent(parent) {
            Ok(dir) => clear(&dir, name)?,
            // Its directory was removed before.
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => {}
            Err(e) => return Err(e.into()),
        }
        self.changed.insert(parent.to_vec());
        self.list.entries.remove(path);
        let below = [path, b"/"].concat();
        let inside: Vec<Vec<u8>> = self
            .list
            .entries
            .range(below.clone()..)
            .map(|(path, _)| path)
            .take_while(|p| p.starts_with(&below))
            .cloned()
            .collect();
        for path in inside {
            self.list.entries.remove(&path);
        }
        Ok(())
    }

    fn put(&mut self, path: &[u8], mut entry: Entry) -> io::Result<()> {
        let old = self.list.entries.get(path);
        // If a pass is applied again, an existing link may refer to a file that has been replaced.
        let is_new = !old.is_some_and(|old| entry.continues(old)) || matches!(entry.kind, Kind::Link(_));
        if is_new && old.is_some() {
            self.remove(path)?;
        }
        let (parent, name) = split(path);
        if path.is_empty() {
            let Kind::Directory = entry.kind else { return Err(invalid("the volume is not a directory")) };
            set_metadata(self.parent(b"")?.as_fd(), self.root, &entry)?;
        } else {
            let dir = self.parent(parent)?;
            if is_new {
                self.changed.insert(parent.to_vec());
            }
            match &mut entry.kind {
                Kind::Directory => {
                    if is_new {
                        mkdirat(&dir, name, Mode::RWXU)?;
                    }
                    let made = OwnedFd::from(reopen(&open_typed(&dir, name, FileType::Directory)?)?);
                    set_metadata(made.as_fd(), &made, &entry)?;
                }
                Kind::File { size, blocks } => {
                    if let Some(Entry { kind: Kind::File { blocks: old, .. }, .. }) = self.list.entries.get_mut(path) {
                        *blocks = std::mem::take(old);
                    }
                    let file = if is_new { create_file(&dir, name)? } else { open_to_write(&dir, name)? };
                    file.set_len(*size)?;
                    let count = count(*size, self.list.block)?;
                    self.blocks += count.saturating_sub(blocks.len()) as u64;
                    if self.blocks > MAX_BLOCKS {
                        return Err(io::Error::new(
                            io::ErrorKind::FileTooLarge,
                            "copy of a volume: it has grown too much since its first pass",
                        ));
                    }
                    blocks.truncate(count);
                    self.open = Some(OpenFile { path: path.to_vec(), file, entry });
                    return Ok(());
                }
                Kind::Link(first) => {
                    let (first_parent, first_name) = split(first);
                    linkat(self.parent(first_parent)?, first_name, &dir, name, AtFlags::empty())?;
                }
                Kind::Symlink(_) | Kind::Special { .. } => special(&dir, name, &entry, is_new)?,
            }
        }
        if entry.kind == Kind::Directory {
            self.changed.insert(path.to_vec());
        }
        self.list.entries.insert(path.to_vec(), entry);
        if self.list.entries.len() > MAX_FILES { Err(invalid("it has too many files")) } else { Ok(()) }
    }

    /// Writes a block of the open file. An empty slice means a block of zeros.
    fn data(&mut self, index: u64, bytes: &[u8]) -> io::Result<()> {
        let block = self.list.block;
        let Some(OpenFile { path, file, entry }) = &mut self.open else { return Err(invalid("data without a file")) };
        let Kind::File { size, blocks } = &mut entry.kind else { return Err(invalid("data without a file")) };
        let start =
            index.checked_mul(block).filter(|start| *start < *size).ok_or_else(|| invalid("data after the end of a file"))?;
        let length = block.min(*size - start);
        let at = usize::try_from(index).map_err(|_| invalid("file too large"))?;
        if blocks.len() <= at {
            blocks.resize(at + 1, HOLE);
        }
        let fail = |e: io::Error| named(path, &e);
        if bytes.is_empty() {
            blocks[at] = HOLE;
            let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            return match fallocate(&*file, flags, start, length) {
                Err(Errno::NOTSUP) => {
                    let zeros = vec![0; usize::try_from(length).unwrap_or(0)];
                    file.write_all_at(&zeros, start).map_err(fail)
                }
                result => result.map_err(|e| fail(e.into())),
            };
        }
        if bytes.len() as u64 != length {
            return Err(invalid("a block has the wrong length"));
        }
        self.left = self
            .left
            .checked_sub(length)
            .ok_or_else(|| io::Error::new(io::ErrorKind::QuotaExceeded, "it is larger than its node announced"))?;
        file.write_all_at(bytes, start).map_err(fail)?;
        if (start + length).is_multiple_of(WRITTEN_AHEAD) {
            // This makes the disk begin, so that the sync at the end has less to wait for. Without it, nothing is lost.
            let _ = fadvise(&*file, start + length - WRITTEN_AHEAD, NonZero::new(WRITTEN_AHEAD), Advice::DontNeed);
        }
        blocks[at] = hash(bytes);
        Ok(())
    }

    /// Completes the open file.
    fn close(&mut self) -> io::Result<()> {
        let Some(OpenFile { path, file, mut entry }) = self.open.take() else { return Ok(()) };
        if let Kind::File { size, blocks } = &mut entry.kind {
            blocks.resize(count(*size, self.list.block)?, HOLE);
        }
        let fail = |e: io::Error| named(&path, &e);
        let item = OwnedFd::from(file);
        set_metadata(item.as_fd(), &item, &entry).map_err(fail)?;
        futimens(&item, &times(&entry)).map_err(|e| fail(e.into()))?;
        self.list.entries.insert(path, entry);
        Ok(())
    }

    fn finish(mut self) -> io::Result<()> {
        self.close()?;
        for path in &self.changed {
            if let Some(entry) = self.list.entries.get(path).filter(|entry| entry.kind == Kind::Directory) {
                futimens(self.parent(path)?, &times(entry)).map_err(|e| named(path, &e.into()))?;
            }
        }
        Ok(())
    }
}

/// Creates an entry of a directory. A file or directory is empty and private until [`update_entry`].
///
/// # Errors
/// `AlreadyExists` if the name is taken, and those of the disk.
pub fn create_entry(dir: &OwnedFd, name: &OsStr, entry: &Entry) -> io::Result<()> {
    match entry.kind {
        Kind::Directory => Ok(mkdirat(dir, name, Mode::RWXU)?),
        Kind::File { .. } => create_file(dir, name).map(drop),
        Kind::Symlink(_) | Kind::Special { .. } => special(dir, name, entry, true),
        Kind::Link(_) => Err(invalid("unknown type of file")),
    }
}

/// Gives an entry of a directory the owner, mode and attributes of a description.
///
/// # Errors
/// The entry is missing or has another type, or the disk reports an error.
pub fn update_entry(dir: &OwnedFd, name: &OsStr, entry: &Entry) -> io::Result<()> {
    let kind = match entry.kind {
        Kind::Directory => FileType::Directory,
        Kind::File { .. } => FileType::RegularFile,
        Kind::Symlink(_) | Kind::Special { .. } => return special(dir, name, entry, false),
        Kind::Link(_) => return Err(invalid("unknown type of file")),
    };
    let item = OwnedFd::from(reopen(&open_typed(dir, name, kind)?)?);
    set_metadata(item.as_fd(), &item, entry)
}

/// Creates or changes a symlink, a pipe or a device.
fn special(dir: &OwnedFd, name: &OsStr, entry: &Entry, is_new: bool) -> io::Result<()> {
    if let Kind::Special { kind, device } = entry.kind {
        let kind = FileType::from_raw_mode(kind as RawMode);
        if !matches!(kind, FileType::Fifo | FileType::CharacterDevice | FileType::BlockDevice) {
            return Err(invalid("unknown type of file"));
        }
        if is_new {
            mknodat(dir, name, kind, Mode::empty(), device)?;
        }
        // The owner of the directory can replace the entry by a symlink at any time, and a change of the mode would follow it.
        let item = open_typed(dir, name, kind)?;
        // A new one has inherited the default ACL of its directory.
        match removexattr(path_of(&item), "system.posix_acl_access") {
            Ok(()) | Err(Errno::NODATA | Errno::NOTSUP) => {}
            Err(e) => return Err(e.into()),
        }
        set_owner(&item, owner(entry))?;
        set_mode(&item, Mode::from_raw_mode(entry.mode as RawMode))?;
    } else if let Kind::Symlink(target) = &entry.kind {
        if is_new {
            symlinkat(os(target), dir, name)?;
        }
        set_owner(&open_typed(dir, name, FileType::Symlink)?, owner(entry))?;
    }
    Ok(utimensat(dir, name, &times(entry), AtFlags::SYMLINK_NOFOLLOW)?)
}
