//! The names that the primary's files have in the standby's copy, and the file that keeps them.
//!
//! The file is a list of checkpoints, each with a length and a checksum. One that a crash has cut off counts as not written.

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use skep_archive::pass::{Kind, TreeSender};
use skep_types::file::Bytes;

use crate::invalid;
use crate::record::FileKey;

const FILE: &str = "names";
/// Max directories above a file. Passes accept fewer, so this only ends a loop.
const MAX_DEPTH: usize = 4096;
/// Max names in a checkpoint of the whole table. With the longest ones, it has 1 MiB.
const PIECE: usize = 3000;
/// Max bytes of the first names: those of the most files that a pass accepts.
const MAX_BASE: u64 = 1 << 30;
/// The file is written again when it has this many outdated names more than current ones.
const SLACK: usize = 10_000;

/// A directory and a name in it.
pub(crate) type Place = (FileKey, Arc<[u8]>);

/// The file at a place.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Target(pub(crate) FileKey, pub(crate) bool);

impl Target {
    pub(crate) fn is_directory(self) -> bool {
        self.1
    }
}

/// A step of the replay that is complete on the disk.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Checkpoint {
    progress: Progress,
    /// The names that have changed since the previous one.
    names: Vec<(FileKey, Bytes, Option<Target>)>,
}

/// The state of the copied files.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// They contain the journal up to this position.
    pub(crate) position: u64,
    /// The names that the next segment removes are gone.
    pub(crate) is_gathered: bool,
}

/// True for a text that can only be an entry of its directory.
pub(crate) fn is_name(name: &[u8]) -> bool {
    !matches!(name, b"" | b"." | b"..") && !name.contains(&b'/') && !name.contains(&0)
}

/// Returns the names in a volume after the last pass before its journal, in pieces for [`crate::JournalCopy::add_names`].
///
/// # Errors
/// None in practice: it writes to memory.
pub fn base_names(index: u16, volume: &str, sent: &TreeSender) -> io::Result<Vec<Vec<u8>>> {
    let mut directories = HashMap::new();
    let mut names = Vec::new();
    for (path, entry, inode) in sent.inodes() {
        let target = Target(FileKey::new(index, inode), entry.kind == Kind::Directory);
        if target.is_directory() {
            directories.insert(path, target.0);
        }
        let (parent, name) =
            path.iter().rposition(|byte| *byte == b'/').map_or((&[][..], path), |at| (&path[..at], &path[at + 1..]));
        let (dir, name) = match directories.get(parent) {
            _ if path.is_empty() => (FileKey::TOP, volume.as_bytes()),
            Some(dir) => (*dir, name),
            None => return Err(invalid("a file has no directory")),
        };
        names.push((dir, Bytes(name.into()), Some(target)));
    }
    names.chunks(PIECE).map(|names| encode(&Checkpoint { names: names.to_vec(), ..Checkpoint::default() })).collect()
}

fn encode(checkpoint: &Checkpoint) -> io::Result<Vec<u8>> {
    let body = skep_msgpack::to_vec(checkpoint).map_err(io::Error::other)?;
    let length = u32::try_from(body.len()).map_err(io::Error::other)?;
    Ok([&length.to_le_bytes()[..], &crc32fast::hash(&body).to_le_bytes(), &body].concat())
}

/// Takes the next checkpoint from some bytes. `None` if they have no complete one.
fn decode(bytes: &mut &[u8]) -> Option<Checkpoint> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (check, rest) = rest.split_first_chunk()?;
    let (body, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    let checkpoint = skep_msgpack::from_slice(body).ok().filter(|_read| crc32fast::hash(body) == u32::from_le_bytes(*check))?;
    *bytes = rest;
    Some(checkpoint)
}

/// Stores a piece of [`base_names`] for the journal in a directory. It may name only these volumes.
pub(crate) fn add_base(dir: &Path, piece: &[u8], volumes: &[String]) -> io::Result<()> {
    let mut rest = piece;
    let checkpoint = decode(&mut rest).filter(|read| rest.is_empty() && read.progress == Progress::default());
    let is_valid = |(dir, name, _): &(FileKey, Bytes, _)| {
        is_name(&name.0) && (*dir != FileKey::TOP || volumes.iter().any(|volume| volume.as_bytes() == &*name.0))
    };
    if !checkpoint.is_some_and(|checkpoint| checkpoint.names.iter().all(is_valid)) {
        return Err(invalid("malformed names"));
    }
    let mut file = File::options().create(true).append(true).open(dir.join(FILE))?;
    if file.metadata()?.len() > MAX_BASE { Err(invalid("too many names")) } else { file.write_all(piece) }
}

/// Writes the pieces of [`add_base`] to the disk.
pub(crate) fn sync_base(dir: &Path) -> io::Result<()> {
    File::open(dir.join(FILE))?.sync_all()
}

/// The names of all files.
#[derive(Debug, Default)]
pub(crate) struct Names {
    targets: BTreeMap<Place, Target>,
    places: HashMap<FileKey, Vec<Place>>,
}

impl Names {
    /// Reads the pieces of [`base_names`] for one volume, whose directory now has another name. Files may be left out.
    pub(crate) fn of_volume(pieces: &[Vec<u8>], top: &[u8], has: impl Fn(FileKey) -> bool) -> io::Result<Self> {
        let mut names = Self::default();
        for piece in pieces {
            let checkpoint =
                decode(&mut piece.as_slice()).filter(|read| read.names.iter().all(|(_, name, _)| is_name(&name.0)));
            for (dir, name, target) in checkpoint.ok_or_else(|| invalid("malformed names"))?.names {
                names.set((dir, if dir == FileKey::TOP { top.into() } else { name.0 }), target.filter(|target| has(target.0)));
            }
        }
        Ok(names)
    }

    pub(crate) fn get(&self, place: &Place) -> Option<Target> {
        self.targets.get(place).copied()
    }

    /// Returns a file if it has a name.
    pub(crate) fn find(&self, file: FileKey) -> Option<Target> {
        self.get(self.places(file).first()?)
    }

    pub(crate) fn places(&self, file: FileKey) -> &[Place] {
        self.places.get(&file).map_or(&[], Vec::as_slice)
    }

    /// Returns the names in a directory, in byte order.
    pub(crate) fn list(&self, dir: FileKey) -> impl Iterator<Item = &[u8]> {
        let all = self.targets.range((dir, Arc::from([]))..).map(|(place, _)| place);
        all.take_while(move |(parent, _)| *parent == dir).map(|(_, name)| &**name)
    }

    /// Changes a name. Returns its previous file.
    pub(crate) fn set(&mut self, place: Place, target: Option<Target>) -> Option<Target> {
        let old = self.targets.remove(&place);
        if let Some(Target(file, _)) = old
            && let Some(places) = self.places.get_mut(&file)
        {
            places.retain(|other| *other != place);
            if places.is_empty() {
                self.places.remove(&file);
            }
        }
        if let Some(target) = target {
            self.places.entry(target.0).or_insert_with(|| Vec::with_capacity(1)).push(place.clone());
            self.targets.insert(place, target);
        }
        old
    }

    /// Returns a directory and those above it, each with its name, the innermost one first. `None` if they do not lead to the top.
    pub(crate) fn route(&self, mut dir: FileKey) -> Option<Vec<(FileKey, Arc<[u8]>)>> {
        let mut route = Vec::new();
        while dir != FileKey::TOP {
            let (parent, name) = self.places(dir).first().filter(|_place| route.len() < MAX_DEPTH)?;
            route.push((std::mem::replace(&mut dir, *parent), Arc::clone(name)));
        }
        Some(route)
    }
}

/// The file with the checkpoints.
#[derive(Debug)]
pub(crate) struct Checkpoints {
    dir: PathBuf,
    file: File,
    length: u64,
    /// Number of the names in it.
    count: usize,
    pub(crate) progress: Progress,
}

impl Checkpoints {
    /// Reads the file of the journal in a directory.
    pub(crate) fn open(dir: &Path) -> io::Result<(Self, Names)> {
        let bytes = fs::read(dir.join(FILE))?;
        let (mut rest, mut names, mut count, mut progress) = (bytes.as_slice(), Names::default(), 0, Progress::default());
        while let Some(checkpoint) = decode(&mut rest) {
            (count, progress) = (count + checkpoint.names.len(), checkpoint.progress);
            for (dir, name, target) in checkpoint.names {
                names.set((dir, name.0), target);
            }
        }
        let (file, length) = (File::options().write(true).open(dir.join(FILE))?, (bytes.len() - rest.len()) as u64);
        // The last checkpoint may be only in the cache, if a daemon was killed before its sync.
        file.set_len(length).and_then(|()| file.sync_all())?;
        Ok((Self { dir: dir.to_owned(), file, length, count, progress }, names))
    }

    /// Stores a step, with the present files of the places that it has changed.
    pub(crate) fn store<'a>(
        &mut self,
        progress: Progress,
        names: &Names,
        changed: impl Iterator<Item = &'a Place>,
    ) -> io::Result<()> {
        #[cfg(test)]
        crate::replay::tests::check_power()?;
        let describe = |place: &Place| (place.0, Bytes(Arc::clone(&place.1)), names.get(place));
        let checkpoint = Checkpoint { progress, names: changed.map(describe).collect() };
        let bytes = encode(&checkpoint)?;
        self.file.write_all_at(&bytes, self.length)?;
        self.file.sync_data()?;
        self.length += bytes.len() as u64;
        self.count += checkpoint.names.len() + 1;
        self.progress = progress;
        Ok(())
    }

    /// Writes the file again if most of it is outdated. `names` must be those of the last checkpoint.
    pub(crate) fn shrink(&mut self, names: &Names) -> io::Result<()> {
        if self.count < 2 * names.targets.len() + SLACK {
            return Ok(());
        }
        let next = self.dir.join("names.new");
        let mut file = File::create(&next)?;
        let mut all =
            names.targets.iter().map(|((dir, name), target)| (*dir, Bytes(Arc::clone(name)), Some(*target))).peekable();
        while all.peek().is_some() {
            file.write_all(&encode(&Checkpoint { progress: self.progress, names: all.by_ref().take(PIECE).collect() })?)?;
        }
        file.sync_all()?;
        fs::rename(next, self.dir.join(FILE))?;
        (self.length, self.count, self.file) = (file.metadata()?.len(), names.targets.len(), file);
        File::open(&self.dir)?.sync_all()
    }
}
