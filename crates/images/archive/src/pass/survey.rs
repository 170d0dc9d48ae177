//! Finds the paths of a tree that may differ from a list. Containers may be frozen meanwhile, so an unchanged path costs only one `stat`, on
//! one of several threads, and an unchanged directory is not read.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::num::NonZero;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::fs::{AtFlags, FileType, OFlags, Stat, fstat, fstatfs, statat};
use rustix::io::Errno;

use super::list::{Digest, Entry, FileList, Kind, MAX_FILES};
use super::scan::{describe, named, open_path, split, too_many};
use super::written::{Inode, Layout, Written};
use crate::directory::Directory;
use crate::pack::is;
use crate::root::{names, open_entry, os};
use crate::walk::MAX_DEPTH;

/// The kernel rounds the times of files down, at most by 10 ms.
const ROUNDING: Duration = Duration::from_millis(20);
/// The same for a time without nanoseconds. Some file systems store only seconds, and FAT only even ones.
const COARSE_ROUNDING: Duration = Duration::from_millis(2020);
/// Min paths for each thread, so that starting it costs less than it saves.
const PER_THREAD: usize = 4096;
/// Max threads. More would mostly wait for the kernel's locks.
const MAX_THREADS: usize = 8;
/// File systems on which each new name changes the `ctime` of its directory: ext4, XFS, btrfs, ZFS and tmpfs. Network and FUSE file systems
/// may not do that.
const LOCAL: [u32; 5] = [0xef53, 0x5846_5342, 0x9123_683e, 0x2fc1_2fc1, TMPFS];
pub(super) const TMPFS: u32 = 0x0102_1994;

/// Identifies the content and the metadata of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stamp {
    size: i64,
    /// Time of the last change in nanoseconds (`ctime`), which programs cannot set.
    changed: i64,
}

impl Stamp {
    fn of(stat: &Stat) -> Self {
        let nanos = i64::try_from(stat.st_ctime_nsec).unwrap_or(0);
        Self { size: stat.st_size, changed: stat.st_ctime.saturating_mul(1_000_000_000).saturating_add(nanos) }
    }

    /// True if the last change began before this time.
    pub(super) fn is_before(self, time: SystemTime) -> bool {
        let rounding = if self.changed % 1_000_000_000 == 0 { COARSE_ROUNDING } else { ROUNDING };
        let limit = time.duration_since(UNIX_EPOCH).unwrap_or_default().saturating_sub(rounding).as_nanos();
        i128::from(self.changed) < i128::try_from(limit).unwrap_or(0)
    }
}

/// The state of a path on this host when it was sent.
#[derive(Debug, Clone, Default)]
pub(super) struct Source {
    pub(super) inode: Inode,
    /// The file has several names.
    is_linked: bool,
    /// The path need not be read again as long as this stays the same. `None` if the next pass must read it.
    pub(super) stamp: Option<Stamp>,
    /// The position of a large file, if its disk is watched.
    pub(super) layout: Option<Arc<Layout>>,
}

impl Source {
    /// Describes a file in a pass that began at this time.
    pub(super) fn new(stat: &Stat, began: SystemTime) -> Self {
        Self {
            inode: (stat.st_dev, stat.st_ino),
            is_linked: stat.st_nlink > 1 && is(stat.st_mode, FileType::RegularFile),
            // A page that was written after the sync of the pass can change again without another sign of it.
            stamp: Some(Stamp::of(stat)).filter(|stamp| stamp.is_before(began)),
            layout: None,
        }
    }

    /// Returns the state of a path that was not sent.
    pub(super) fn unread(&self) -> Self {
        Self { stamp: None, layout: None, ..*self }
    }
}

/// The state of the files of a list when they were read: its digest, and the numbers of each path. Only valid until the host boots again,
/// because a crash can keep a change and lose its time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stamps(pub Vec<u8>);

impl Stamps {
    /// Bytes of each path.
    const EACH: usize = 5 * size_of::<u64>();

    pub(super) fn of(digest: Digest, sources: &[Source]) -> Self {
        let numbers = sources.iter().flat_map(|Source { inode, is_linked, stamp, .. }| {
            let Stamp { size, changed } = stamp.unwrap_or(Stamp { size: -1, changed: 0 });
            [inode.0, inode.1, u64::from(*is_linked), size.cast_unsigned(), changed.cast_unsigned()]
        });
        Self(digest.into_iter().chain(numbers.flat_map(u64::to_le_bytes)).collect())
    }

    /// Returns the digest of their list.
    #[must_use]
    pub fn digest(&self) -> Option<&Digest> {
        self.0.first_chunk()
    }

    pub(super) fn sources(&self) -> Vec<Source> {
        let source = |bytes: &[u8; Self::EACH]| {
            let [device, inode, links, size, changed] = std::array::from_fn(|at| u64::from_le_bytes(bytes.as_chunks().0[at]));
            let stamp =
                Some(Stamp { size: size.cast_signed(), changed: changed.cast_signed() }).filter(|stamp| stamp.size >= 0);
            Source { inode: (device, inode), is_linked: links > 0, stamp, layout: None }
        };
        self.0.get(size_of::<Digest>()..).unwrap_or_default().as_chunks().0.iter().map(source).collect()
    }
}

/// The paths that may have changed. `None` for one that no longer exists.
pub(super) type Changes = BTreeMap<Vec<u8>, Option<(Entry, Source)>>;

/// The paths that a receiver has, in their order.
pub(super) struct Sent<'a>(Vec<(&'a [u8], &'a Source)>);

impl<'a> Sent<'a> {
    pub(super) fn new(list: &'a FileList, sources: &'a [Source]) -> Self {
        Self(list.entries.keys().map(Vec::as_slice).zip(sources).collect())
    }

    pub(super) fn get(&self, path: &[u8]) -> Option<&'a Source> {
        self.0.binary_search_by_key(&path, |(path, _)| path).ok().map(|index| self.0[index].1)
    }

    /// Returns the paths below a directory.
    fn below(&self, dir: &[u8]) -> impl Iterator<Item = &'a [u8]> {
        let start = [dir, b"/"].concat();
        let first = self.0.partition_point(|(path, _)| **path < *start);
        self.0[first..].iter().map(|(path, _)| *path).take_while(move |path| path.starts_with(&start))
    }

    /// Returns the paths that must be read again.
    fn stale(&self, root: &OwnedFd, written: Option<&Written>) -> io::Result<Vec<&'a [u8]>> {
        let threads = std::thread::available_parallelism().map_or(1, NonZero::get).min(MAX_THREADS);
        let mut parts = self.0.chunks(self.0.len().div_ceil(threads).max(PER_THREAD));
        std::thread::scope(|scope| {
            let own = parts.next().unwrap_or_default();
            let others = parts.map(|part| std::thread::Builder::new().spawn_scoped(scope, move || stale(root, part, written)));
            let others = others.collect::<io::Result<Vec<_>>>()?;
            let mut all = stale(root, own, written);
            for other in others {
                all.extend(other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
            }
            Ok(all)
        })
    }
}

fn stale<'a>(root: &OwnedFd, paths: &[(&'a [u8], &Source)], written: Option<&Written>) -> Vec<&'a [u8]> {
    let mut open: Option<(&[u8], OwnedFd)> = None;
    let mut stat = |path: &'a [u8]| {
        let (parent, name) = split(path);
        if open.as_ref().is_none_or(|(known, _)| *known != parent) {
            open = Some((parent, open_path(root, parent, OFlags::PATH | OFlags::DIRECTORY).ok()?));
        }
        statat(&open.as_ref()?.1, name, AtFlags::SYMLINK_NOFOLLOW | AtFlags::EMPTY_PATH).ok()
    };
    let mut is_same = |path, source: &Source| {
        // A write sets the time of its file when it begins, and may reach the disk much later.
        let is_written = source.layout.as_ref().zip(written).is_some_and(|(layout, written)| layout.is_in(written));
        let found = stat(path).map(|stat| ((stat.st_dev, stat.st_ino), Some(Stamp::of(&stat))));
        !is_written && found == Some((source.inode, source.stamp))
    };
    paths.iter().filter(|(path, source)| !is_same(path, source)).map(|(path, _)| *path).collect()
}

/// Returns the paths that may differ from those that were sent. Regular files have neither blocks nor attributes yet.
pub(super) fn survey(tree: &Directory, sent: &Sent<'_>, began: SystemTime, written: Option<&Written>) -> io::Result<Changes> {
    let root = tree.fd();
    let is_local = LOCAL.contains(&(fstatfs(root)?.f_type as u32));
    let local = is_local.then_some(fstat(root)?.st_dev);
    let mut survey = Survey { tree, sent, began, local, changes: Changes::new(), count: sent.0.len() };
    if sent.get(b"").is_none() {
        survey.look(b"")?;
    }
    for path in sent.stale(root, written)? {
        survey.look(path)?;
    }
    survey.link()?;
    let gone = survey.changes.values().filter(|found| found.is_none()).count();
    if survey.count - gone > MAX_FILES { Err(too_many()) } else { Ok(survey.changes) }
}

struct Survey<'a> {
    tree: &'a Directory,
    sent: &'a Sent<'a>,
    began: SystemTime,
    /// The device of the tree, if its file system is one of [`LOCAL`].
    local: Option<u64>,
    changes: Changes,
    /// Number of the sent paths and the new ones.
    count: usize,
}

impl Survey<'_> {
    /// Looks at a path, unless that has happened already.
    fn look(&mut self, path: &[u8]) -> io::Result<()> {
        if self.changes.contains_key(path) {
            return Ok(());
        }
        self.visit(path, open_path(self.tree.fd(), path, OFlags::PATH | OFlags::NOFOLLOW))
    }

    /// Describes a path, and the new paths below it.
    fn visit(&mut self, path: &[u8], item: Result<OwnedFd, Errno>) -> io::Result<()> {
        let fail = |e: io::Error| named(path, &e);
        let found = match item.and_then(|item| Ok((fstat(&item)?, item))) {
            // Sockets are useless without the process that listens.
            Ok(found) => Some(found).filter(|(stat, _)| !is(stat.st_mode, FileType::Socket)),
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => None,
            Err(e) => return Err(fail(e.into())),
        };
        let is_new = self.sent.get(path).is_none();
        if !is_new && !found.as_ref().is_some_and(|(stat, _)| is(stat.st_mode, FileType::Directory)) {
            self.changes.insert(path.to_vec(), None);
            self.changes.extend(self.sent.below(path).map(|path| (path.to_vec(), None)));
        }
        let Some((stat, item)) = found else { return Ok(()) };
        self.count += usize::from(is_new);
        // All sent paths may have been replaced.
        if self.count > self.sent.0.len() + MAX_FILES {
            return Err(too_many());
        }
        let mut source = Source::new(&stat, self.began);
        let entry = match is(stat.st_mode, FileType::RegularFile) {
            true => Entry::of_kind(Kind::File { size: 0, blocks: Vec::new() }),
            false => describe(&item, &stat, Vec::new()).map_err(fail)?,
        };
        if entry.kind == Kind::Directory {
            if path.split(|byte| *byte == b'/').count() >= MAX_DEPTH {
                return Err(fail(io::Error::other("directories are nested too deeply")));
            }
            source.stamp.take_if(|_| self.local != Some(stat.st_dev));
            for name in names(&item).map_err(fail)? {
                let child = if path.is_empty() { name.clone() } else { [path, b"/", &name].concat() };
                if self.sent.get(&child).is_none() && self.tree.shows(&child) {
                    self.visit(&child, open_entry(&item, os(&name)))?;
                }
            }
        }
        self.changes.insert(path.to_vec(), Some((entry, source)));
        Ok(())
    }

    /// Lets all names of a changed file refer to the first one. That can be another one after a directory was renamed, although the file has
    /// not changed.
    fn link(&mut self) -> io::Result<()> {
        let sent = self.sent;
        let sources = self.changes.iter().flat_map(|(path, found)| [sent.get(path), found.as_ref().map(|(_, source)| source)]);
        let linked: BTreeSet<Inode> = sources.flatten().filter(|source| source.is_linked).map(|source| source.inode).collect();
        for (path, _) in sent.0.iter().filter(|(_, source)| linked.contains(&source.inode)) {
            self.look(path)?;
        }
        let mut firsts: BTreeMap<Inode, &[u8]> = BTreeMap::new();
        for (path, found) in &mut self.changes {
            if let Some((entry, source)) = found.as_mut().filter(|(_, source)| source.is_linked) {
                let first = *firsts.entry(source.inode).or_insert(path);
                if first != path {
                    *entry = Entry::of_kind(Kind::Link(first.to_vec()));
                }
            }
        }
        Ok(())
    }
}
