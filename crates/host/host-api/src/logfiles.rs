//! Files of a container's log: the current file, rotated files with ascending numbers (1 is the newest), and compressed
//! ones (`….2.gz`).
//!
//! The shim rotates the files; the daemon compresses rotated ones. A lock file prevents both from renaming files at the
//! same time. A crash never loses a record: a compressed file gets its final name only after it is complete and synced,
//! and the original is deleted after that.

use std::fs::{self, File, TryLockError};
use std::io::{self, BufReader, BufWriter, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use rustix::fs::{XattrFlags, fgetxattr, fsetxattr};

/// Max number of rotated files that are searched.
const MAX_ROTATED: u32 = 1000;
/// Max time, in milliseconds, that a rotation waits for the lock. The container's output is blocked meanwhile.
const LOCK_LIMIT_MS: u32 = 20;

/// Extended attribute with the result of [`rotations`]. The names and contents of the files are Docker's.
const ROTATIONS: &str = "user.skep.rotations";

/// Returns the number of rotations before a file was begun, from which a reader sees that it has missed files. 0 if it is unknown.
#[must_use]
pub fn rotations(file: &File) -> u64 {
    let mut bytes = [0; 8];
    fgetxattr(file, ROTATIONS, &mut bytes[..]).map_or(0, |_| u64::from_le_bytes(bytes))
}

/// Stores the result of [`rotations`], if the file system has extended attributes.
pub fn set_rotations(file: &File, count: u64) {
    let _ = fsetxattr(file, ROTATIONS, &count.to_le_bytes(), XattrFlags::empty());
}

fn with(path: &Path, end: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(end);
    PathBuf::from(name)
}

/// Returns the path of the rotated file with a number, starting at 1.
#[must_use]
pub fn numbered(path: &Path, n: u32) -> PathBuf {
    with(path, &format!(".{n}"))
}

/// Returns the path of the compressed file with a number.
#[must_use]
pub fn packed(path: &Path, n: u32) -> PathBuf {
    with(path, &format!(".{n}.gz"))
}

/// Returns the path of a compressed file that is still being written. Readers ignore it.
fn unfinished(path: &Path) -> PathBuf {
    with(path, ".gz.tmp")
}

fn lock_file(path: &Path) -> PathBuf {
    with(path, ".lock")
}

fn lock(path: &Path) -> io::Result<File> {
    let file = File::options().create(true).append(true).open(lock_file(path))?;
    file.lock()?;
    Ok(file)
}

/// Renames each file to the next number and keeps `keep` files, including the current one. Set `packs` if the daemon
/// compresses the files of this log, so that the lock is needed.
///
/// # Errors
/// When another process holds the lock for too long. The current file then continues to grow, and the next call tries
/// again.
pub fn rotate(path: &Path, keep: u32, packs: bool) -> io::Result<()> {
    let _lock = if packs { Some(lock_soon(path)?) } else { None };
    if keep <= 1 {
        return fs::remove_file(path);
    }
    let top = keep - 1;
    // Missing files are fine: there may be fewer than `keep`.
    let _ = fs::remove_file(numbered(path, top));
    let _ = fs::remove_file(packed(path, top));
    for n in (1..top).rev() {
        let _ = fs::rename(numbered(path, n), numbered(path, n + 1));
        let _ = fs::rename(packed(path, n), packed(path, n + 1));
    }
    fs::rename(path, numbered(path, 1))
}

fn lock_soon(path: &Path) -> io::Result<File> {
    let file = File::options().create(true).append(true).open(lock_file(path))?;
    for _ in 0..LOCK_LIMIT_MS {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) => std::thread::sleep(Duration::from_millis(1)),
            Err(TryLockError::Error(e)) => return Err(e),
        }
    }
    Err(io::Error::new(io::ErrorKind::WouldBlock, "the log's files are being renamed by another process"))
}

/// A rotated file.
#[derive(Debug)]
pub enum Old {
    /// Uncompressed.
    Plain(File),
    /// Compressed with gzip.
    Packed(File),
}

/// Opens all files under the lock, so that a concurrent rename neither hides a file nor shows it twice. Returns the
/// rotated files, oldest first, and the current file.
///
/// # Errors
/// When the log does not exist.
pub fn open_all(path: &Path) -> io::Result<(Vec<Old>, File)> {
    // Logs that are never compressed have no lock file.
    let guard = File::open(lock_file(path)).ok();
    if let Some(guard) = &guard {
        guard.lock_shared()?;
    }
    let one = |n: u32| {
        let plain = File::open(numbered(path, n)).map(Old::Plain);
        plain.or_else(|_| File::open(packed(path, n)).map(Old::Packed)).ok()
    };
    let mut old: Vec<Old> = (1..MAX_ROTATED).map_while(one).collect();
    old.reverse();
    Ok((old, File::open(path)?))
}

/// Compresses the oldest uncompressed rotated file. Returns `false` if there is none. Must not be called concurrently
/// for the same log.
///
/// # Errors
/// When the disk reports an error. No record is lost.
pub fn pack_one(path: &Path, keep: u32) -> io::Result<bool> {
    let Some((from, ino)) = (1..keep.min(MAX_ROTATED)).rev().find_map(|n| inode(&numbered(path, n)).map(|ino| (n, ino))) else {
        // Remove the partial file of a daemon that was killed; its source has been rotated away since.
        return fs::remove_file(unfinished(path)).map(|()| false).or(Ok(false));
    };
    let temporary = unfinished(path);
    if !packed(path, from).exists() {
        let source = match File::open(numbered(path, from)) {
            Ok(source) if source.metadata()?.ino() == ino => source,
            // The file was rotated meanwhile; the next call finds it.
            _ => return Ok(true),
        };
        write_packed(source, &temporary)?;
        let _lock = lock(path)?;
        match find(path, ino, keep) {
            Some(n) => fs::rename(&temporary, packed(path, n))?,
            // The source was deleted by a rotation, so the compressed copy is not needed either.
            None => return fs::remove_file(&temporary).map(|()| true),
        }
    }
    if let Some(dir) = path.parent() {
        // Sync the new name before deleting the source, so that a power failure cannot remove both.
        File::open(dir)?.sync_all()?;
    }
    let _lock = lock(path)?;
    match find(path, ino, keep) {
        Some(n) if packed(path, n).exists() => fs::remove_file(numbered(path, n)).map(|()| true),
        _ => Ok(true),
    }
}

fn write_packed(source: File, to: &Path) -> io::Result<()> {
    let mut target = File::options();
    let target = target.create(true).write(true).truncate(true).open(to)?;
    target.set_permissions(source.metadata()?.permissions())?;
    set_rotations(&target, rotations(&source));
    let mut encoder = GzEncoder::new(BufWriter::new(target), Compression::default());
    io::copy(&mut BufReader::new(source), &mut encoder)?;
    let mut buffered = encoder.finish()?;
    buffered.flush()?;
    buffered.get_ref().sync_all()
}

fn inode(path: &Path) -> Option<u64> {
    path.metadata().ok().map(|m| m.ino())
}

/// Finds the current number of a rotated file by its inode.
fn find(path: &Path, ino: u64, keep: u32) -> Option<u32> {
    (1..keep.min(MAX_ROTATED)).find(|n| inode(&numbered(path, *n)) == Some(ino))
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::read::MultiGzDecoder;

    use super::*;

    struct Dir(PathBuf);

    impl Dir {
        fn new(name: &str) -> Self {
            let dir = std::env::temp_dir().join(format!("skep-logfiles-{name}-{}", std::process::id()));
            let _ = fs::remove_dir_all(&dir);
            fs::create_dir_all(&dir).expect("temporary directory");
            Self(dir)
        }

        fn log(&self) -> PathBuf {
            self.0.join("x-json.log")
        }

        fn write(&self, text: &str) {
            let mut file = File::options().create(true).append(true).open(self.log()).expect("opened");
            file.write_all(text.as_bytes()).expect("written");
        }

        fn read(&self) -> String {
            let (old, current) = open_all(&self.log()).expect("opened");
            let mut out = String::new();
            for file in old {
                match file {
                    Old::Plain(mut f) => f.read_to_string(&mut out),
                    Old::Packed(f) => MultiGzDecoder::new(f).read_to_string(&mut out),
                }
                .expect("read");
            }
            { current }.read_to_string(&mut out).expect("read");
            out
        }

        fn names(&self) -> Vec<String> {
            let entries = fs::read_dir(&self.0).expect("listed").flatten();
            let mut all: Vec<String> =
                entries.map(|e| e.file_name().to_string_lossy().trim_start_matches("x-json.log").to_owned()).collect();
            all.sort();
            all
        }
    }

    impl Drop for Dir {
        fn drop(&mut self) {
            let _ = fs::remove_dir_all(&self.0);
        }
    }

    #[test]
    fn rotated_files_are_compressed_and_renumbered() {
        let dir = Dir::new("pack");
        for text in ["a", "b", "c", "d"] {
            dir.write(text);
            rotate(&dir.log(), 4, true).expect("rotated");
            if text == "b" {
                while pack_one(&dir.log(), 4).expect("packed") {}
                assert_eq!(dir.names(), [".1.gz", ".2.gz", ".lock"]);
            }
        }
        dir.write("e");
        assert_eq!(dir.names(), ["", ".1", ".2", ".3.gz", ".lock"]);
        assert_eq!(dir.read(), "bcde");
        assert!(pack_one(&dir.log(), 4).expect("packed"));
        assert_eq!(dir.names(), ["", ".1", ".2.gz", ".3.gz", ".lock"]);
        assert_eq!(dir.read(), "bcde");
    }

    #[test]
    fn interrupted_compression_loses_and_repeats_no_record() {
        let dir = Dir::new("kill");
        for text in ["a", "b"] {
            dir.write(text);
            rotate(&dir.log(), 3, true).expect("rotated");
        }
        dir.write("c");
        // Killed while compressing.
        fs::write(unfinished(&dir.log()), b"\x1f\x8b half").expect("written");
        assert_eq!(dir.read(), "abc");
        // Killed after renaming the compressed file, before deleting its source.
        write_packed(File::open(numbered(&dir.log(), 2)).expect("opened"), &packed(&dir.log(), 2)).expect("packed");
        assert_eq!(dir.read(), "abc");
        rotate(&dir.log(), 4, true).expect("rotated");
        dir.write("d");
        assert_eq!(dir.read(), "abcd");
        while pack_one(&dir.log(), 4).expect("packed") {}
        assert_eq!(dir.names(), ["", ".1.gz", ".2.gz", ".3.gz", ".lock"]);
        assert_eq!(dir.read(), "abcd");
        fs::write(unfinished(&dir.log()), b"x").expect("written");
        assert!(!pack_one(&dir.log(), 4).expect("nothing to do"));
        assert!(!unfinished(&dir.log()).exists());
    }

    #[test]
    fn concurrent_rotation_and_compression_lose_no_record() {
        let dir = Dir::new("race");
        let (log, keep) = (dir.log(), 400);
        let writer = std::thread::spawn({
            let log = log.clone();
            move || {
                for n in 0..300 {
                    let mut file = File::options().create(true).append(true).open(&log).expect("opened");
                    file.write_all(format!("{n}\n").repeat(200).as_bytes()).expect("written");
                    // A rotation that cannot get the lock is repeated with the next record, as in the shim.
                    let _ = rotate(&log, keep, true);
                }
            }
        });
        let mut packed = 0;
        while !writer.is_finished() {
            packed += u32::from(pack_one(&log, keep).expect("packed"));
        }
        writer.join().expect("written");
        assert!(packed > 0);
        File::options().create(true).append(true).open(&log).expect("a current one");
        let all: String = (0..300).map(|n| format!("{n}\n").repeat(200)).collect();
        assert!(dir.read() == all, "as it was written");
    }

    #[test]
    fn rotation_gives_up_if_the_lock_is_held() {
        let dir = Dir::new("lock");
        dir.write("a");
        let _held = lock(&dir.log()).expect("locked");
        assert!(rotate(&dir.log(), 3, true).is_err());
        dir.write("b");
        assert_eq!(fs::read_to_string(dir.log()).expect("read"), "ab");
    }
}
