//! Puts the hashes of all files into their journal, slowly and again and again. A standby whose copy differs then requests a resync. This
//! finds changes below the mount, and damage on either disk.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use rustix::fs::{Dir, FileType, Mode, OFlags, fstat, openat};
use skep_journal::record::{Change, hash_data, hash_names};
use skep_types::JournalId;

use crate::changes::draft;
use crate::mount::Mount;
use crate::nodes::path_of;
use crate::server::Server;

/// Interval between two turns. Each has one volume.
const INTERVAL: Duration = Duration::from_secs(10);
/// Bytes of a turn: 70 GB a day for each host.
const TURN: u64 = 8 << 20;
/// Bytes that a file counts for at least. Finding it on a disk takes as long as reading them.
const FILE: u64 = 32 << 10;
/// Bytes with one hash. Changes of the volume wait while they are read from the cache.
const PART: usize = 256 << 10;
/// Pause after all files of a volume.
const REST: Duration = Duration::from_secs(600);

/// The progress in one volume.
struct Comparison {
    journal: JournalId,
    /// The open directories, each with the names that are left.
    directories: Vec<(OwnedFd, Vec<CString>)>,
    /// The open file, with the offset of its next part.
    file: Option<(File, u64)>,
    /// The time of its next turn.
    due: Instant,
}

/// Runs as long as the server.
pub(crate) fn run(server: &Server) {
    let mut all: BTreeMap<u64, Comparison> = BTreeMap::new();
    loop {
        std::thread::sleep(INTERVAL);
        let now = Instant::now();
        let journals: BTreeMap<_, _> =
            server.mounts().iter().filter_map(|mount| Some((mount.id, mount.journal()?.id))).collect();
        all.retain(|mount, comparison| journals.get(mount) == Some(&comparison.journal));
        for (mount, journal) in journals {
            all.entry(mount).or_insert(Comparison { journal, directories: Vec::new(), file: None, due: now });
        }
        if let Some((id, next)) = all.iter_mut().filter(|(_, next)| next.due <= now).min_by_key(|(_, next)| next.due)
            && let Some(mount) = server.mount(*id)
        {
            let is_complete = next.turn(&mount);
            next.due = if is_complete { now + REST } else { now };
        }
    }
}

impl Comparison {
    /// Compares some files. Returns true after the last one.
    fn turn(&mut self, mount: &Mount) -> bool {
        let mut spent = 0;
        // Files that cannot be read are skipped: most were deleted meanwhile.
        if self.directories.is_empty() && self.visit(mount, &mount.below).is_err() {
            return true;
        }
        while spent < TURN {
            spent += FILE;
            if let Some((file, offset)) = self.file.take() {
                let length = compare_part(mount, &file, offset).unwrap_or(0);
                spent += length as u64;
                self.file = (length == PART).then_some((file, offset + PART as u64));
                continue;
            }
            let Some((dir, names)) = self.directories.last_mut() else { return true };
            match names.pop().map(|name| openat(&*dir, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()))
            {
                Some(item) => drop(item.map(|item| self.visit(mount, &item))),
                None => drop(self.directories.pop()),
            }
        }
        false
    }

    /// Records the description of a file, and begins with its content.
    fn visit(&mut self, mount: &Mount, item: &OwnedFd) -> io::Result<()> {
        let open = || rustix::fs::open(path_of(item), OFlags::RDONLY | OFlags::NOATIME | OFlags::CLOEXEC, Mode::empty());
        let kind = FileType::from_raw_mode(fstat(item)?.st_mode);
        if kind == FileType::RegularFile {
            self.file = Some((open()?.into(), 0));
        }
        // The first reading fills the cache, while changes continue.
        let dir = (kind == FileType::Directory).then(open).transpose()?;
        dir.as_ref().map(list).transpose()?;
        let _exclusive = mount.changes.write().unwrap_or_else(PoisonError::into_inner);
        mount.record_comparison(|keys| keys.describe(item));
        let Some(dir) = dir else { return Ok(()) };
        let (stat, names) = (fstat(&dir)?, list(&dir)?);
        let hash = hash_names(names.iter().map(|name| name.as_bytes()));
        mount.record_comparison(|keys| {
            keys.of(&stat).map(|key| draft(Change::CompareNames(key, hash), Vec::new(), &[])).transpose()
        });
        self.directories.push((dir, names));
        Ok(())
    }
}

/// Returns the names in a directory that the standby should have, in byte order.
fn list(dir: &OwnedFd) -> io::Result<Vec<CString>> {
    let mut names = Vec::new();
    for entry in Dir::read_from(dir)? {
        let entry = entry?;
        if entry.file_type() != FileType::Socket && ![c".", c".."].contains(&entry.file_name()) {
            names.push(entry.file_name().to_owned());
        }
    }
    names.sort_unstable();
    Ok(names)
}

/// Records the hash of a part of a file. Returns its length.
fn compare_part(mount: &Mount, file: &File, offset: u64) -> io::Result<usize> {
    let mut part = vec![0; PART];
    // The first reading fills the cache, while changes continue.
    file.read_at(&mut part, offset)?;
    let _exclusive = mount.changes.write().unwrap_or_else(PoisonError::into_inner);
    let stat = fstat(file)?;
    part.truncate(usize::try_from(stat.st_size.cast_unsigned().saturating_sub(offset)).unwrap_or(PART));
    file.read_exact_at(&mut part, offset)?;
    let change = |file| Change::CompareData { file, offset, length: PART as u32, hash: hash_data(&part) };
    mount.record_comparison(|keys| keys.of(&stat).map(|key| draft(change(key), Vec::new(), &[])).transpose());
    Ok(part.len())
}
