//! Applies the segments of a journal to the copied files. Each step can be repeated after a power cut, whichever of its changes have
//! reached the disk.
//!
//! ```text
//! gather: names that the segment removes ──► aside      sync, checkpoint
//! place:  names that it adds; data; times               sync, checkpoint      the directory `aside` is deleted
//! ```
//!
//! Only the names before and after a segment matter, so a file that lives shorter is never written.

mod plan;
pub(crate) mod playback;
pub(crate) mod preview;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{
    AtFlags, FallocateFlags, FileType, OFlags, Timespec, Timestamps, fallocate, fstat, linkat, renameat, syncfs, unlinkat,
    utimensat,
};
use rustix::io::Errno;
use skep_archive::pass::{create_entry, open_path, update_entry};
use skep_archive::{open_root, remove_tree};
use skep_types::JournalId;

use self::plan::{Addition, Plan, Removal, Source};
use crate::invalid;
use crate::log::segment_path;
use crate::names::{Checkpoints, Names, Place, Progress};
use crate::record::{Change, FileKey, MAX_FRAME, Modified, Record, chain, described, hash_data};

/// Start of the name of the directory for removed names. The position of its segment follows.
const ASIDE: &str = "aside-";
/// Max files that are synced one by one. Syncing the whole file system also waits for other programs, but costs only one commit.
const FEW: usize = 32;
/// Max files that are open for writing.
const MAX_OPEN: usize = 64;

/// The state of the replay between two segments.
#[derive(Debug)]
pub(crate) struct Replay {
    journal: JournalId,
    dir: PathBuf,
    files: OwnedFd,
    names: Names,
    checkpoints: Checkpoints,
    /// The files may contain a part of the next segment already.
    is_resumed: bool,
}

fn os(name: &[u8]) -> &OsStr {
    OsStr::from_bytes(name)
}

/// Treats one error as success, because an interrupted replay has made the change.
fn unless(kind: ErrorKind, result: Result<(), impl Into<io::Error>>) -> io::Result<()> {
    result.map_err(Into::into).or_else(|error| if error.kind() == kind { Ok(()) } else { Err(error) })
}

fn join(route: &[(FileKey, Arc<[u8]>)]) -> Vec<u8> {
    Vec::from_iter(route.iter().rev().map(|(_, name)| &**name)).join(&b'/')
}

fn open_directory(root: &OwnedFd, path: &[u8]) -> Result<OwnedFd, Errno> {
    open_path(root, path, OFlags::RDONLY | OFlags::DIRECTORY)
}

/// Returns the directory for the names that the segment at a position removes, if there are any.
fn open_aside(dir: &Path, start: u64, plan: &Plan) -> io::Result<Option<OwnedFd>> {
    let path = dir.join(format!("{ASIDE}{start}"));
    let open = || unless(ErrorKind::AlreadyExists, fs::create_dir(&path)).and_then(|()| Ok(open_root(&path)?));
    (!plan.removals.is_empty()).then(open).transpose()
}

impl Replay {
    pub(crate) fn open(journal: JournalId, dir: &Path, files: &Path, is_resumed: bool) -> io::Result<Self> {
        let (checkpoints, names) = Checkpoints::open(dir)?;
        Ok(Self { journal, dir: dir.to_owned(), files: open_root(files)?, names, checkpoints, is_resumed })
    }

    /// Deletes the removed names of all segments. Each must be replayed.
    pub(crate) fn tidy(dir: &Path) -> io::Result<()> {
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if entry.file_name().as_bytes().starts_with(ASIDE.as_bytes()) {
                remove_tree(&entry.path())?;
            }
        }
        Ok(())
    }

    /// Applies a segment. Returns a way in which the copy is not what the records expect. After an error, this state is invalid.
    pub(crate) fn apply(&mut self, segment: Range<u64>) -> io::Result<Option<String>> {
        let progress = self.checkpoints.progress;
        if segment.end <= progress.position {
            return Ok(None);
        }
        let bytes = fs::read(segment_path(&self.dir, segment.start))?;
        let frames = chain(&bytes, self.journal, segment.start).take_while(|(head, _)| head.position() < segment.end);
        let frames = Vec::from_iter(frames);
        let end = frames.last().map(|(head, frame)| head.position() + frame.len() as u64);
        if segment.start != progress.position || end != Some(segment.end) {
            return Err(invalid("a segment is damaged"));
        }
        let records = frames.iter().map(|(head, frame)| head.content(frame)).collect::<io::Result<Vec<_>>>()?;
        let plan = Plan::new(&mut self.names, &records)?;
        let moved = open_aside(&self.dir, segment.start, &plan)?;
        let mut step = Step::new(&self.files, &self.names, &plan);
        if let Some(moved) = moved.as_ref().filter(|_moved| !progress.is_gathered) {
            step.gather(moved, &self.dir)?;
            self.checkpoints.store(Progress { is_gathered: true, ..progress }, &self.names, [].iter())?;
        }
        let changed = step.place(moved.as_ref(), &records, self.is_resumed)?;
        step.sync_all(changed)?;
        let difference = step.into_difference();
        self.checkpoints.store(Progress { position: segment.end, is_gathered: false }, &self.names, plan.changed.iter())?;
        self.checkpoints.shrink(&self.names)?;
        self.is_resumed = false;
        Self::tidy(&self.dir).map(|()| difference)
    }
}

/// The work on the disk for one segment.
struct Step<'a> {
    files: &'a OwnedFd,
    /// The names after the segment.
    names: &'a Names,
    plan: &'a Plan,
    /// The directory that was used last.
    dir: Option<(FileKey, Arc<OwnedFd>)>,
    open: BTreeMap<FileKey, File>,
    difference: Option<String>,
}

impl<'a> Step<'a> {
    fn new(files: &'a OwnedFd, names: &'a Names, plan: &'a Plan) -> Self {
        Self { files, names, plan, dir: None, open: BTreeMap::new(), difference: None }
    }

    fn into_difference(self) -> Option<String> {
        self.difference.or_else(|| self.plan.difference.clone())
    }

    /// Makes a change. If a file is missing or has another type, the rest of the copy is still brought up to date.
    fn attempt(&mut self, change: impl FnOnce(&mut Self) -> io::Result<()>) -> io::Result<()> {
        let kinds = [ErrorKind::NotFound, ErrorKind::NotADirectory, ErrorKind::IsADirectory, ErrorKind::InvalidData];
        #[cfg(test)]
        if tests::is_lost() {
            return Ok(());
        }
        match change(self) {
            Err(error) if kinds.contains(&error.kind()) => {
                self.difference.get_or_insert_with(|| error.to_string());
                Ok(())
            }
            result => result,
        }
    }

    /// Removes the names that the segment ends, and keeps the files that get other ones.
    fn gather(&mut self, aside: &OwnedFd, journal: &Path) -> io::Result<()> {
        let mut changed = BTreeMap::new();
        for Removal { place: (parent, name), route, kept } in &self.plan.removals {
            // A directory on the way may have been moved aside already.
            let moved = |(depth, (dir, _)): (usize, &(FileKey, _))| {
                let name = self.plan.moved_directories.get(dir)?;
                Some((open_directory(aside, name.as_bytes()).ok()?, &route[..depth]))
            };
            let dir = match route.iter().enumerate().find_map(moved) {
                Some((start, rest)) => open_directory(&start, &join(rest)),
                None => open_directory(self.files, &join(route)),
            };
            self.attempt(|_| {
                let dir = dir?;
                let removed = match kept {
                    Some(kept) => renameat(&dir, os(name), aside, kept.as_str()),
                    None => unlinkat(&dir, os(name), AtFlags::empty()),
                };
                if changed.len() <= FEW {
                    changed.insert(*parent, dir);
                }
                unless(ErrorKind::NotFound, removed)
            })?;
        }
        let aside = open_directory(aside, b"")?;
        if changed.len() > FEW {
            return Ok(syncfs(aside)?);
        }
        changed.into_values().chain([aside]).map(File::from).chain([File::open(journal)?]).try_for_each(|dir| dir.sync_all())
    }

    fn directory(&mut self, key: FileKey) -> io::Result<Arc<OwnedFd>> {
        if let Some((_, dir)) = self.dir.as_ref().filter(|(known, _)| *known == key) {
            return Ok(Arc::clone(dir));
        }
        let route = self.names.route(key).ok_or_else(|| invalid("a directory has no name"))?;
        let dir = Arc::new(open_directory(self.files, &join(&route))?);
        self.dir = Some((key, Arc::clone(&dir)));
        Ok(dir)
    }

    /// Returns a directory that contains a file, and its name there.
    fn locate(&mut self, file: FileKey) -> io::Result<(Arc<OwnedFd>, &'a OsStr)> {
        let (dir, name): &'a Place = self.names.places(file).first().ok_or_else(|| invalid("a file has no name"))?;
        Ok((self.directory(*dir)?, os(name)))
    }

    fn add(&mut self, addition: &Addition, aside: Option<&OwnedFd>, records: &[(Record, &[u8])]) -> io::Result<()> {
        let (dir, name) = (self.directory(addition.place.0)?, os(&addition.place.1));
        let aside = || aside.ok_or_else(|| invalid("a file has no name"));
        let link = |from: &OwnedFd, old: &OsStr| {
            // An interrupted replay may have linked a file whose first name has not reached the disk.
            unless(ErrorKind::NotFound, unlinkat(&*dir, name, AtFlags::empty()))?;
            Ok(linkat(from, old, &*dir, name, AtFlags::empty())?)
        };
        match &addition.source {
            Source::Record(index) => unless(ErrorKind::AlreadyExists, create_entry(&dir, name, &described(records[*index].1)?)),
            Source::MovedDirectory(kept) => unless(ErrorKind::NotFound, renameat(aside()?, kept.as_str(), &*dir, name)),
            Source::MovedFile(kept) => link(aside()?, OsStr::new(kept)),
            Source::Name((other, old)) => link(&*self.directory(*other)?, os(old)),
        }
    }

    /// Opens a regular file for reading and writing.
    fn file(&mut self, key: FileKey) -> io::Result<&File> {
        if !self.open.contains_key(&key) {
            let (dir, name) = self.locate(key)?;
            let item = open_path(&dir, name.as_bytes(), OFlags::PATH | OFlags::NOFOLLOW)?;
            // Opening a device or a pipe can have any effect.
            if FileType::from_raw_mode(fstat(&item)?.st_mode) != FileType::RegularFile {
                return Err(invalid(&format!("{} is not a file", name.display())));
            }
            if self.open.len() >= MAX_OPEN {
                self.open.clear();
            }
            self.open.insert(key, File::options().read(true).write(true).open(format!("/proc/self/fd/{}", item.as_raw_fd()))?);
        }
        Ok(&self.open[&key])
    }

    /// Adds the new names, and applies everything else. Returns the changed files.
    fn place(
        &mut self,
        aside: Option<&OwnedFd>,
        records: &[(Record, &[u8])],
        is_resumed: bool,
    ) -> io::Result<BTreeSet<FileKey>> {
        self.plan.additions.iter().try_for_each(|addition| self.attempt(|step| step.add(addition, aside, records)))?;
        let mut times: BTreeMap<FileKey, Modified> = BTreeMap::new();
        let mut changed: BTreeSet<FileKey> = self.plan.additions.iter().map(|addition| addition.place.0).collect();
        for (index, (record, data)) in records.iter().enumerate() {
            let (plan, names) = (self.plan, self.names);
            let counts = |file: FileKey| plan.lasts(names, file, index);
            times.extend(record.modified.iter().copied().filter(|(file, _)| counts(*file)));
            let is_comparison = matches!(record.change, Change::CompareData { .. });
            // The file of a comparison may have later changes already.
            if let Some(file) = plan::subject(&record.change).filter(|file| counts(*file) && !(is_comparison && is_resumed)) {
                changed.extend((!is_comparison).then_some(file));
                self.attempt(|step| step.change_file(file, &record.change, data))?;
            }
        }
        for (file, (seconds, nanoseconds)) in times {
            let time = Timespec { tv_sec: seconds, tv_nsec: nanoseconds.into() };
            let times = Timestamps { last_access: time, last_modification: time };
            self.attempt(|step| {
                let (dir, name) = step.locate(file)?;
                Ok(utimensat(&*dir, name, &times, AtFlags::SYMLINK_NOFOLLOW)?)
            })?;
            changed.insert(file);
        }
        Ok(changed)
    }

    fn sync_all(&mut self, changed: BTreeSet<FileKey>) -> io::Result<()> {
        if changed.len() > FEW {
            return Ok(syncfs(open_directory(self.files, b"")?)?);
        }
        changed.into_iter().try_for_each(|file| self.attempt(|step| step.sync(file)))
    }

    fn sync(&mut self, file: FileKey) -> io::Result<()> {
        if self.names.find(file).is_some_and(|target| target.is_directory()) {
            return Ok(rustix::fs::fsync(self.directory(file)?)?);
        }
        match self.file(file).map(File::sync_all) {
            // Symlinks, pipes and devices cannot be synced alone.
            Err(error) if error.kind() == ErrorKind::InvalidData => Ok(syncfs(open_directory(self.files, b"")?)?),
            result => result?,
        }
    }

    fn change_file(&mut self, key: FileKey, change: &Change, data: &[u8]) -> io::Result<()> {
        match *change {
            Change::Create(_) | Change::Describe(_) => {
                let (dir, name) = self.locate(key)?;
                update_entry(&dir, name, &described(data)?)
            }
            Change::Write(_, offset) => self.file(key)?.write_all_at(data, offset),
            Change::Resize { size, hole, .. } => {
                let file = self.file(key)?;
                if let Some((offset, length)) = hole {
                    match fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, offset, length) {
                        // The copy must not count with the old bytes. A pass writes the zeros.
                        Err(Errno::NOTSUP) => return Err(invalid("its file system has no holes")),
                        result => result?,
                    }
                }
                file.set_len(size)
            }
            Change::CompareData { offset, length, hash: expected, .. } => {
                let file = self.file(key)?;
                let length = file.metadata()?.len().saturating_sub(offset).min(length.into()).min(MAX_FRAME as u64);
                let mut part = vec![0; length as usize];
                file.read_exact_at(&mut part, offset)?;
                if hash_data(&part) == expected {
                    return Ok(());
                }
                Err(invalid(&format!("{} has another content", self.locate(key)?.1.display())))
            }
            Change::Begin | Change::Names(_) | Change::CompareNames(..) => Ok(()),
        }
    }
}
