//! Lists, deletes and copies the files that [`super::kept`] has put aside.

use std::fs;
use std::io::{self, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};

use skep_archive::pass::{TreeReceiver, TreeSender, block_size};
use skep_types::volume::{KeptFiles, VolumeInfo};
use skep_types::{MoveId, Time};

use super::VolumeStore;
use super::kept::{KEEP, KEPT, LASTING};
use crate::error::{Result, internal, invalid, not_found};
use crate::files::{read_json, write_json};

/// Name of the file that marks the copy of a standby that has ended. It contains the time of the copy.
const COPY: &str = "standby";
/// Stands for all replaced files of a volume.
const ALL: &str = "all";

/// Reads a directory with replaced files. Without files, it was left by a daemon that was killed.
fn read(dir: &Path) -> Option<KeptFiles> {
    let mut parts = dir.file_name()?.to_str()?.split('@');
    let name = parts.next()?.to_owned();
    let until = parts.next()?.parse().ok()?;
    let id = parts.next()?.parse().ok()?;
    let stamp = read_json::<VolumeInfo>(&dir.join(super::RECORD_FILE)).ok().map(|info| info.stamp);
    let until = Time::from_unix_seconds(until);
    let is_lasting = dir.join(LASTING).exists();
    Some(KeptFiles { name, id, until, is_lasting, stamp, path: dir.join("_data") }).filter(|kept| kept.path.is_dir())
}

/// Returns the time of the last change that replaced files contain, in whole seconds. A standby can end long after its last copy.
pub fn content_time(kept: &KeptFiles) -> Time {
    let copied = read_json::<Time>(&directory(kept).join(COPY)).map(Time::unix_seconds);
    Time::from_unix_seconds(u64::try_from(copied.unwrap_or(kept.until.unix_seconds() - KEEP)).unwrap_or(0))
}

fn directory(kept: &KeptFiles) -> PathBuf {
    kept.path.parent().unwrap_or(&kept.path).to_owned()
}

impl VolumeStore {
    /// Returns the replaced files of all volumes, oldest first.
    pub(crate) fn all_kept(&self) -> Vec<KeptFiles> {
        let entries = fs::read_dir(self.root.join(KEPT)).into_iter().flatten().flatten();
        let mut all: Vec<KeptFiles> = entries.filter_map(|entry| read(&entry.path())).collect();
        // The names have whole seconds.
        all.sort_by_cached_key(|kept| (kept.until, fs::metadata(directory(kept)).and_then(|dir| dir.modified()).ok()));
        all
    }

    /// Finds replaced files of a volume by the start of their id.
    ///
    /// # Errors
    /// 404 if there are none, 400 if the id fits several.
    pub fn kept_files(&self, name: &str, id: &str) -> Result<KeptFiles> {
        let mut found = self.all_kept();
        found.retain(|kept| kept.name == name && !id.is_empty() && kept.id.to_string().starts_with(id));
        match found.pop() {
            Some(last) if found.iter().all(|other| other.id == last.id) => Ok(last),
            Some(_) => {
                Err(invalid(format!("several replaced files of {name} have an ID that begins with {id}: give all of it")))
            }
            None => Err(not_found(format!("{name} has no replaced files with the ID {id}: see skep volume ls --swarm --all"))),
        }
    }

    /// Deletes replaced files of a volume: those with an id, or `all`.
    ///
    /// # Errors
    /// Those of [`kept_files`](Self::kept_files), and 500 when the disk reports an error.
    pub(crate) fn remove_kept(&self, name: &str, id: &str) -> Result<()> {
        let mut found: Vec<KeptFiles> = self.all_kept().into_iter().filter(|kept| id == ALL && kept.name == name).collect();
        if found.is_empty() {
            found.push(self.kept_files(name, id)?);
        }
        let removed = found.iter().try_for_each(|kept| self.discard(&directory(kept)));
        removed.map_err(|e| internal(&format!("delete the replaced files of volume {name}"), e))
    }

    /// Returns the copy that a standby has left when it ended.
    pub fn kept_copy(&self, id: MoveId, name: &str) -> Option<PathBuf> {
        self.find_kept(id, name).filter(|dir| dir.join(COPY).exists()).map(|dir| dir.join("_data"))
    }

    /// Notes that the files just put aside are the copy of a standby, and deletes all such copies but the oldest and the newest. Each
    /// scaling to 0 leaves one. The oldest may be the only one from before a mistake.
    pub(super) fn limit_copies(&self, id: MoveId, name: &str, time: Time) -> io::Result<()> {
        let mut copies: Vec<KeptFiles> = self.all_kept().into_iter().filter(|kept| kept.name == name).collect();
        let Some(new) = copies.iter().rposition(|kept| kept.id == id) else { return Ok(()) };
        write_json(&directory(&copies.remove(new)).join(COPY), &time, true)?;
        let older = copies.iter().map(directory).filter(|dir| dir.join(COPY).exists());
        older.skip(1).try_for_each(|dir| self.discard(&dir))
    }
}

/// Copies replaced files and returns their size. They stay where they are, so that a restore that is cancelled cannot lose them. Blocks.
///
/// # Errors
/// The disk reports an error, or `is_cancelled` returns true.
pub fn copy_kept(kept: &KeptFiles, to: TreeReceiver, is_cancelled: &(dyn Fn() -> bool + Sync)) -> io::Result<u64> {
    let size = copy_tree(&kept.path, to, is_cancelled)?;
    // Files that expire or are deleted meanwhile would give a copy with only a part of them.
    match kept.path.is_dir() && (kept.is_lasting || kept.until > crate::now()) {
        true => Ok(size),
        false => Err(io::Error::other("the replaced files were deleted meanwhile")),
    }
}

/// Copies the files of a directory as a move does, and returns their size. Blocks.
pub fn copy_tree(from: &Path, mut to: TreeReceiver, is_cancelled: &(dyn Fn() -> bool + Sync)) -> io::Result<u64> {
    let size = skep_archive::size(from)?;
    let (reader, writer) = io::pipe()?;
    std::thread::scope(|scope| {
        let sending = scope.spawn(move || {
            let mut out = BufWriter::new(writer);
            TreeSender::new(block_size(size)).pass_until(from, is_cancelled, &mut out)?;
            out.flush()
        });
        // Each side fails when the other one has dropped its end of the pipe.
        let received = to.apply(&mut BufReader::new(reader), u64::MAX);
        match sending.join().unwrap_or_else(|_| Err(io::Error::other("reading the files failed"))) {
            Err(e) if e.kind() != io::ErrorKind::BrokenPipe => Err(e),
            _ => received.map(drop),
        }
    })?;
    Ok(size)
}

#[cfg(test)]
mod tests {
    use super::super::VolumeParameters;
    use super::*;

    fn contents(volumes: &VolumeStore) -> Vec<String> {
        volumes.all_kept().iter().map(|kept| fs::read_to_string(kept.path.join("file")).expect("a file")).collect()
    }

    #[test]
    fn copies_of_ended_standbys_do_not_pile_up() {
        let root = tempfile::tempdir().expect("a directory");
        let volumes = VolumeStore::open(root.path()).expect("opened");
        let (info, _) = volumes.create(VolumeParameters { name: "v".to_owned(), ..Default::default() }).expect("created");
        fs::write(Path::new(&info.mountpoint).join("file"), "moved away").expect("written");
        volumes.retire(MoveId(9), "v").expect("put aside");
        for number in 1..=5 {
            let copy = root.path().join("copy");
            fs::create_dir(&copy).expect("created");
            fs::write(copy.join("file"), number.to_string()).expect("written");
            volumes.keep(MoveId(number), "v", &copy, Time::from_unix_seconds(1000)).expect("put aside");
            // Times of directories have the resolution of a timer tick.
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
        let mut left = contents(&volumes);
        left.sort();
        assert_eq!(left, ["1", "5", "moved away"]);

        let first = volumes.kept_files("v", &MoveId(1).to_string()).expect("found");
        assert_eq!(content_time(&first), Time::from_unix_seconds(1000));
        let back = root.path().join("back");
        copy_kept(&first, TreeReceiver::new(back.clone()), &|| false).expect("copied");
        assert_eq!(fs::read_to_string(back.join("file")).expect("a file"), "1");
        assert_eq!(volumes.kept_files("v", &MoveId(9).to_string()).expect("found").stamp, Some(info.stamp));

        assert!(volumes.remove_kept("v", "0").is_err() && volumes.remove_kept("v", "").is_err());
        assert!(volumes.remove_kept("other", ALL).is_err());
        volumes.remove_kept("v", &MoveId(1).to_string()).expect("deleted");
        assert_eq!(contents(&volumes).len(), 2);
        volumes.remove_kept("v", ALL).expect("deleted");
        assert_eq!(contents(&volumes), [""; 0]);
    }
}
