//! Backs up file trees into a directory and restores them.

mod damage;
mod faults;
mod released;
mod shortcuts;

use std::fs;
use std::os::unix::fs::{FileExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use skep_archive::pass::{TreeReceiver, TreeSender};
use tempfile::TempDir;

use super::*;

const KEY: &str = "0123456789abcdef0123456789abcdef";

struct Bed {
    dir: TempDir,
    storage: Arc<dyn Storage>,
    volume: &'static str,
    key: String,
}

fn writer(host: &str, process: &str) -> Writer {
    Writer { host: host.to_owned(), process: process.to_owned() }
}

/// Bytes that cannot be compressed, and differ for each seed.
fn noise(seed: u64, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof().fill(&mut bytes);
    bytes
}

fn publish(writer: BackupWriter<'_>, sender: &TreeSender, time: i64) -> io::Result<Backup> {
    let verified = writer.finish(sender.files(), Source { time, ..Source::default() })?;
    Ok(VerifiedBackup::publish(vec![verified])?.remove(0).1)
}

impl Bed {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        for name in ["files", "target"] {
            fs::create_dir(dir.path().join(name)).expect("created");
        }
        let storage = Arc::new(DirectoryStorage::open(&dir.path().join("target")).expect("opened"));
        Self { dir, storage, volume: "v", key: KEY.to_owned() }
    }

    fn at(&self, path: &str) -> PathBuf {
        self.dir.path().join("files").join(path)
    }

    fn begin(&self) -> io::Result<BackupWriter<'_>> {
        BackupWriter::begin(&self.storage, self.volume, &self.key, &writer("host1", "1"), Arc::default())
    }

    /// Makes a backup with a pass that is held, like that of a frozen container.
    fn back_up(&self) -> Backup {
        let mut writer = self.begin().expect("begun");
        let sender = TreeSender::new(writer.block_size(0)).pass(&self.at(""), &mut writer).expect("first pass");
        writer.hold(tempfile::tempfile().expect("a file"));
        let sender = sender.pass(&self.at(""), &mut writer).expect("second pass");
        publish(writer, &sender, now()).expect("finished")
    }

    fn repository(&self) -> Repository {
        Repository::open(Arc::clone(&self.storage), self.volume, &self.key).expect("opened")
    }

    fn restore(&self, backup: &Backup) -> io::Result<PathBuf> {
        let to = self.dir.path().join("restored");
        let losses = self
            .repository()
            .tree(backup)
            .and_then(|tree| tree.restore(&mut TreeReceiver::new(to.clone()), &Counters::default()))?;
        if losses.is_empty() { Ok(to) } else { Err(io::Error::other(losses.describe(10))) }
    }

    fn packs(&self) -> Vec<String> {
        self.storage.list("v/packs").expect("listed")
    }
}

/// Returns the relative paths of all files with their contents or targets.
fn tree(top: &Path, dir: &Path, out: &mut Vec<(PathBuf, Vec<u8>)>) {
    let mut paths: Vec<_> = fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").path()).collect();
    paths.sort();
    for path in paths {
        let name = path.strip_prefix(top).expect("below").to_owned();
        if path.is_symlink() {
            out.push((name, fs::read_link(&path).expect("a link").into_os_string().into_encoded_bytes()));
        } else if path.is_dir() {
            out.push((name, Vec::new()));
            tree(top, &path, out);
        } else {
            out.push((name, fs::read(&path).expect("a file")));
        }
    }
}

fn assert_same(a: &Path, b: &Path) {
    let (mut left, mut right) = (Vec::new(), Vec::new());
    tree(a, a, &mut left);
    tree(b, b, &mut right);
    assert!(left == right, "the trees differ");
}

#[test]
fn every_backup_restores_its_own_files() {
    let bed = Bed::new();
    fs::create_dir_all(bed.at("a/b")).expect("created");
    fs::write(bed.at("a/b/large"), noise(1, 6 << 20)).expect("written");
    fs::write(bed.at("empty"), "").expect("written");
    symlink("../outside", bed.at("link")).expect("linked");
    for number in 0..1000 {
        fs::write(bed.at(&format!("a/{number}")), number.to_string()).expect("written");
    }
    let sparse = fs::File::create(bed.at("sparse")).expect("created");
    sparse.set_len(1 << 30).expect("set");
    sparse.write_all_at(b"end", 900 << 20).expect("written");
    let first = bed.back_up();
    assert_eq!((first.host.as_str(), first.files), ("host1", 1007));
    sparse.set_len(0).expect("set");
    fs::remove_file(bed.at("a/7")).expect("removed");
    let large = fs::File::options().write(true).open(bed.at("a/b/large")).expect("opened");
    large.write_all_at(b"changed", 5 << 20).expect("written");
    let second = bed.back_up();
    assert!(second.sent < 200 << 10, "{}", second.sent);
    let restored = bed.restore(&second).expect("restored");
    assert_same(&bed.at(""), &restored);
    let restored = bed.restore(&first).expect("restored");
    assert_eq!(fs::read(restored.join("a/7")).expect("a file"), b"7");
    assert_eq!(fs::metadata(restored.join("sparse")).expect("a file").len(), 1 << 30);
    let large = fs::read(restored.join("a/b/large")).expect("a file");
    assert!(large == noise(1, 6 << 20));
}

#[test]
fn changed_hundredth_sends_little_more() {
    // The same proportions as 100 MB of 10 GB, in many places.
    let bed = Bed::new();
    let size: usize = 32 << 20;
    fs::write(bed.at("file"), noise(1, size)).expect("written");
    let first = bed.back_up();
    assert!(first.sent < size as u64 * 101 / 100, "{}", first.sent);
    let file = fs::File::options().write(true).open(bed.at("file")).expect("opened");
    let blocks = size / (8 << 10);
    for number in 0..blocks / 100 {
        file.write_all_at(&noise(number as u64 + 2, 8 << 10), (number * 100 * (8 << 10)) as u64).expect("written");
    }
    let second = bed.back_up();
    assert!(second.sent < size as u64 / 100 * 120 / 100, "{}", second.sent);
    assert_same(&bed.at(""), &bed.restore(&second).expect("restored"));
}

#[test]
fn packs_of_an_interrupted_backup_are_used() {
    let bed = Bed::new();
    fs::write(bed.at("file"), noise(1, 18 << 20)).expect("written");
    let mut writer = bed.begin().expect("begun");
    TreeSender::new(8 << 10).pass(&bed.at(""), &mut writer).expect("passed");
    drop(writer);
    assert_eq!(bed.packs().len(), 1);
    assert!(bed.storage.list("v/backups").expect("listed").is_empty());
    let backup = bed.back_up();
    assert!(backup.sent < 4 << 20, "{}", backup.sent);
    assert_same(&bed.at(""), &bed.restore(&backup).expect("restored"));
}

#[test]
fn cancelled_backup_ends() {
    let bed = Bed::new();
    fs::write(bed.at("file"), "text").expect("written");
    let counters = Arc::new(Counters::default());
    let begun = BackupWriter::begin(&bed.storage, "v", KEY, &writer("host1", "1"), Arc::clone(&counters));
    let mut writer = begun.expect("begun");
    counters.is_cancelled.store(true, Ordering::Relaxed);
    let error = TreeSender::new(8 << 10).pass(&bed.at(""), &mut writer).expect_err("cancelled");
    assert_eq!(error.kind(), io::ErrorKind::Interrupted);
}

#[test]
fn damaged_packs_are_recognised() {
    let bed = Bed::new();
    fs::write(bed.at("file"), noise(1, 100_000)).expect("written");
    let backup = bed.back_up();
    let name = format!("v/packs/{}", bed.packs()[0]);
    let good = bed.storage.read(&name, Part::All).expect("read");
    let mut bad = good.clone();
    bad[5000] ^= 1;
    let cases = [bad, good[..good.len() - 1].to_vec(), good[..3].to_vec(), vec![0xff; 100], Vec::new()];
    for bytes in cases {
        bed.storage.write(&name, &bytes).expect("written");
        let error = bed.restore(&backup).expect_err("damaged");
        assert!(error.to_string().contains("is damaged"), "{error}");
    }
    // The next backup stores the blocks again.
    let again = bed.back_up();
    assert_same(&bed.at(""), &bed.restore(&again).expect("restored"));
}

#[test]
fn damaged_backup_does_not_affect_others() {
    let bed = Bed::new();
    fs::write(bed.at("file"), noise(1, 100_000)).expect("written");
    let first = bed.back_up();
    let newest = bed.back_up();
    let name = bed.storage.list("v/backups").expect("listed").pop().expect("a backup");
    bed.storage.write(&format!("v/backups/{name}"), b"cut").expect("written");
    let repository = Repository::open(Arc::clone(&bed.storage), "v", KEY).expect("opened");
    let backups = repository.backups().expect("listed");
    assert_eq!((&backups[0].digest, backups[0].time, backups[1].is_damaged), (&first.digest, first.time, true));
    assert!((newest.time..newest.time + 60).contains(&backups[1].time), "{backups:?}");
    assert_same(&bed.at(""), &bed.restore(&backups[0]).expect("restored"));
    let next = bed.back_up();
    assert!(next.sent < 10_000, "the blocks of the previous backup are stored again: {}", next.sent);
    let error = repository.prune(&"1d".parse().expect("valid"), &writer("host1", "1")).expect_err("the packs are unknown");
    assert!(error.to_string().contains(&name), "{error}");
    assert_eq!(repository.backups().expect("listed").len(), 3);
}

/// A target that is full after a number of packs.
struct FullStorage(Arc<dyn Storage>, usize);

impl Storage for FullStorage {
    fn read(&self, name: &str, part: Part) -> io::Result<Vec<u8>> {
        self.0.read(name, part)
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        // Packs are written in parallel.
        static TURN: std::sync::Mutex<()> = std::sync::Mutex::new(());
        let _turn = TURN.lock();
        let is_full = name.starts_with("v/packs/") && self.list("v/packs")?.len() >= self.1;
        if is_full { Err(io::ErrorKind::StorageFull.into()) } else { self.0.write(name, bytes) }
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        self.0.list(path)
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        self.0.delete(name)
    }

    fn clean(&self, path: &str) -> io::Result<()> {
        self.0.clean(path)
    }
}

#[test]
fn backup_that_fills_its_target_gives_the_space_back() {
    let bed = Bed::new();
    fs::write(bed.at("small"), noise(1, 100_000)).expect("written");
    let small = bed.back_up();
    let before = bed.packs();
    fs::write(bed.at("large"), noise(2, 50 << 20)).expect("written");
    let full: Arc<dyn Storage> = Arc::new(FullStorage(Arc::clone(&bed.storage), before.len() + 2));
    let mut backup = BackupWriter::begin(&full, "v", KEY, &writer("host1", "1"), Arc::default()).expect("begun");
    let error = TreeSender::new(8 << 10).pass(&bed.at(""), &mut backup).expect_err("the target is full");
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    drop(backup);
    assert_eq!(bed.packs(), before);
    fs::remove_file(bed.at("large")).expect("removed");
    assert_same(&bed.at(""), &bed.restore(&small).expect("restored"));
}

#[test]
fn failed_write_leaves_no_file() {
    let bed = Bed::new();
    // The object cannot replace a directory.
    fs::create_dir_all(bed.dir.path().join("target/v/object/below")).expect("created");
    bed.storage.write("v/object", b"text").expect_err("it is a directory");
    let names: Vec<_> =
        fs::read_dir(bed.dir.path().join("target/v")).expect("listed").flatten().map(|e| e.file_name()).collect();
    assert_eq!(names, ["object"]);
}

#[test]
fn another_key_is_rejected() {
    let bed = Bed::new();
    bed.back_up();
    let open = |key: &str| Repository::open(Arc::clone(&bed.storage), "v", key).map(drop).expect_err("rejected").to_string();
    assert!(open("another key of more than 32 characters").contains("another key"));
    assert!(open("short").contains("openssl rand"));
    assert!(Repository::open(Arc::clone(&bed.storage), "w", KEY).is_err_and(|e| e.kind() == io::ErrorKind::NotFound));
}

#[test]
fn there_is_one_writer_and_a_stale_lock_is_replaced() {
    let bed = Bed::new();
    let begin = |host: &str, process: &str| {
        BackupWriter::begin(&bed.storage, "v", KEY, &writer(host, process), Arc::default()).map_err(|e| e.kind())
    };
    let first = begin("host1", "1").expect("begun");
    assert_eq!(begin("host2", "2").expect_err("locked"), io::ErrorKind::ResourceBusy);
    assert_eq!(begin("host1", "1").expect_err("locked"), io::ErrorKind::ResourceBusy);
    // The daemon of the host has restarted.
    let second = begin("host1", "3").expect("begun");
    let sender = TreeSender::new(8 << 10);
    let error = publish(first, &sender, 0).expect_err("it has lost its lock");
    assert_eq!(error.kind(), io::ErrorKind::ResourceBusy);
    assert!(begin("host2", "2").is_err(), "the first writer has deleted the lock of the second");
    // A host that was switched off leaves its lock.
    std::mem::forget(second);
    let lock = bed.storage.read("v/lock", Part::All).expect("read");
    let mut lock: serde_json::Value = serde_json::from_slice(&lock).expect("JSON");
    lock["Renewed"] = (now() - 3600).into();
    bed.storage.write("v/lock", lock.to_string().as_bytes()).expect("written");
    drop(begin("host2", "2").expect("begun"));
    assert!(!bed.storage.list("v").expect("listed").contains(&"lock".to_owned()));
}

#[test]
fn unused_packs_are_deleted_after_a_week() {
    let bed = Bed::new();
    fs::write(bed.at("old"), noise(1, 1 << 20)).expect("written");
    bed.back_up();
    fs::remove_file(bed.at("old")).expect("removed");
    fs::write(bed.at("new"), noise(2, 1 << 20)).expect("written");
    let repository = Repository::open(Arc::clone(&bed.storage), "v", KEY).expect("opened");
    let before = bed.packs();
    let newest = bed.back_up();
    let (host, keep) = (writer("host1", "1"), "1d".parse().expect("valid"));
    // Retention keeps both backups, because they are young.
    let first = &bed.storage.list("v/backups").expect("listed")[0];
    bed.storage.delete(&format!("v/backups/{first}")).expect("deleted");
    assert_eq!(repository.prune(&keep, &host).expect("pruned").map(|rest| rest.deleted), Some(0));
    assert!(before.iter().all(|pack| bed.packs().contains(pack)), "packs are deleted too early");
    let unused = bed.storage.read("v/unused", Part::All).expect("read");
    let mut unused: std::collections::BTreeMap<String, i64> = serde_json::from_slice(&unused).expect("JSON");
    assert_eq!(unused.keys().collect::<Vec<_>>(), before.iter().collect::<Vec<_>>());
    unused.values_mut().for_each(|since| *since -= 8 * 86_400);
    bed.storage.write("v/unused", &serde_json::to_vec(&unused).expect("JSON")).expect("written");
    repository.prune(&keep, &host).expect("pruned");
    assert!(before.iter().all(|pack| !bed.packs().contains(pack)), "packs are never deleted");
    assert_same(&bed.at(""), &bed.restore(&newest).expect("restored"));
}

#[test]
fn files_that_others_put_into_the_target_neither_block_nor_fill_the_memory() {
    let bed = Bed::new();
    let target = bed.dir.path().join("target");
    let open = |volume: &str| Repository::open(Arc::clone(&bed.storage), volume, KEY).map(drop).expect_err("no backups");
    for volume in ["pipe", "large", "directory"] {
        fs::create_dir(target.join(volume)).expect("created");
    }
    let pipe = target.join("pipe/format");
    rustix::fs::mknodat(rustix::fs::CWD, &pipe, rustix::fs::FileType::Fifo, rustix::fs::Mode::RWXU, 0).expect("a pipe");
    fs::File::create(target.join("large/format")).expect("created").set_len(MAX_OBJECT as u64 + 1).expect("a sparse file");
    fs::create_dir(target.join("directory/format")).expect("created");
    for (volume, text) in [("pipe", "is not a file"), ("large", "is larger than 256 MiB"), ("directory", "is not a file")] {
        let error = open(volume);
        assert!(error.to_string().contains(text), "{volume}: {error}");
    }
}

#[test]
fn links_that_others_put_into_the_target_are_not_followed() {
    let bed = Bed::new();
    let at = |path: &str| bed.dir.path().join(path);
    for path in ["outside", "target/v"] {
        fs::create_dir(at(path)).expect("created");
    }
    for path in ["outside/file", "outside/other.partial", "files/a"] {
        fs::write(at(path), "kept").expect("written");
    }
    let assert_untouched = || {
        let mut found = Vec::new();
        tree(&at("outside"), &at("outside"), &mut found);
        assert_eq!(found, ["file", "other.partial"].map(|name| (PathBuf::from(name), b"kept".to_vec())));
    };
    symlink(at("outside/file"), at("target/v/lock.partial")).expect("linked");
    fs::hard_link(at("outside/file"), at("target/v/format.partial")).expect("linked");
    bed.back_up();
    assert_untouched();
    symlink(at("outside/file"), at("target/v/link")).expect("linked");
    assert_eq!(bed.storage.read("v/link", Part::All).map_err(|e| e.kind()), Err(io::ErrorKind::InvalidData));
    bed.storage.write("v/link", b"new").expect("the link is replaced");
    fs::rename(at("target/v/packs"), at("packs")).expect("renamed");
    for path in ["target/v/packs", "target/w"] {
        symlink(at("outside"), at(path)).expect("linked");
    }
    let error = bed.begin().map(drop).expect_err("a link");
    assert!(error.to_string().contains("v/packs leads through a symlink"), "{error}");
    for name in ["v/packs/file", "w/file"] {
        assert!(bed.storage.read(name, Part::All).is_err() && bed.storage.write(name, b"x").is_err(), "{name}");
        assert!(bed.storage.delete(name).is_err(), "{name}");
    }
    assert_untouched();
    assert_eq!(Repository::volumes(&*bed.storage).expect("listed"), ["v"]);
}
