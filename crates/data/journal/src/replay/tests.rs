//! Random changes of a tree in memory, whose records are replayed with power cuts.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use proptest::prelude::*;
use skep_archive::pass::{Entry, Kind, TreeSender};
use skep_types::file::Bytes;
use skep_types::{JournalId, Time};

use crate::record::{Change, Draft, FileKey, Head, Naming, Record, description, hash_data};
use crate::{JournalCopy, base_names};

const ID: JournalId = JournalId(7);

thread_local! {
    /// The checkpoints until the next power cut, and a bit for each change before it that does not reach the disk.
    static CUT: Cell<Option<(u8, u64)>> = const { Cell::new(None) };
}

pub(super) fn is_lost() -> bool {
    let Some((0, bits)) = CUT.get() else { return false };
    CUT.set(Some((0, bits.rotate_right(1))));
    bits & 1 == 1
}

pub(crate) fn check_power() -> io::Result<()> {
    let Some((left, bits)) = CUT.take() else { return Ok(()) };
    CUT.set(left.checked_sub(1).map(|left| (left, bits)));
    if left == 0 { Err(io::Error::other("power cut")) } else { Ok(()) }
}

#[derive(Debug, Clone, PartialEq)]
enum Content {
    Directory,
    File(Vec<u8>),
}

/// A volume on a primary, with its standby.
struct Pair {
    dir: tempfile::TempDir,
    root: FileKey,
    files: BTreeMap<FileKey, Content>,
    names: BTreeMap<(FileKey, u8), FileKey>,
    position: u64,
    copy: Arc<JournalCopy>,
}

fn open(dir: &Path) -> Arc<JournalCopy> {
    JournalCopy::open(ID, dir.join("journal"), dir.join("files")).unwrap()
}

fn naming(dir: FileKey, name: u8, file: Option<FileKey>) -> Naming {
    Naming(dir, Bytes([b'a' + name].into()), file)
}

impl Pair {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let volume = dir.path().join("files/v");
        fs::create_dir_all(&volume).unwrap();
        let sent = TreeSender::new(8192).pass(&volume, &mut io::sink()).unwrap();
        let (root, copy) = (FileKey::new(0, sent.inodes().next().unwrap().2), open(dir.path()));
        base_names(0, "v", &sent).unwrap().iter().for_each(|piece| copy.add_names(piece, &["v".to_owned()]).unwrap());
        Self { dir, root, files: [(root, Content::Directory)].into(), names: BTreeMap::new(), position: 0, copy }
    }

    fn frame(&self, change: Change, data: &[u8]) -> Vec<u8> {
        Draft::new(&Record { time: Time(0), change, modified: Vec::new() }, data).unwrap().place(ID, self.position)
    }

    fn log(&mut self, change: Change, data: &[u8]) {
        let frame = self.frame(change, data);
        self.copy.append(&Head::of(&frame).unwrap(), &frame);
        self.position += frame.len() as u64;
    }

    fn pick(&self, number: u8, is_directory: bool) -> Option<FileKey> {
        let all = Vec::from_iter(self.files.iter().filter(|(_, content)| (**content == Content::Directory) == is_directory));
        all.get(usize::from(number) % all.len().max(1)).map(|(key, _)| **key)
    }

    fn is_above(&self, dir: FileKey, inner: FileKey) -> bool {
        dir == inner || self.names.iter().any(|((parent, _), file)| *file == inner && self.is_above(dir, *parent))
    }

    fn is_removable(&self, file: Option<FileKey>) -> bool {
        self.names.keys().all(|(dir, _)| Some(*dir) != file)
    }

    fn rename(&mut self, names: &[((FileKey, u8), Option<FileKey>)]) {
        for (place, file) in names {
            self.names.remove(place);
            self.names.extend(file.map(|file| (*place, file)));
        }
        self.files.retain(|key, _| *key == self.root || self.names.values().any(|file| file == key));
        self.log(Change::Names(names.iter().map(|((dir, name), file)| naming(*dir, *name, *file)).collect()), &[]);
    }

    fn create(&mut self, place: (FileKey, u8), content: Content) {
        // As on ext4, a new file gets the inode that was freed.
        let key = (1..).map(|number| FileKey(0, 0, number)).find(|key| !self.files.contains_key(key)).unwrap();
        let kind = if content == Content::Directory { Kind::Directory } else { Kind::File { size: 0, blocks: Vec::new() } };
        let own = fs::metadata(self.dir.path()).unwrap();
        let entry = Entry { kind, mode: 0o700, owner: (own.uid(), own.gid()), time: (0, 0), attributes: Vec::new() };
        self.files.insert(key, content);
        self.names.insert(place, key);
        self.log(Change::Create(naming(place.0, place.1, Some(key))), &description(entry).unwrap());
    }

    /// Makes a change, if the tree permits it.
    fn change(&mut self, [kind, a, b, c, d]: [u8; 5]) -> Option<()> {
        let (from, to) = ((self.pick(a, true)?, b % 3), (self.pick(c, true)?, d % 3));
        let (source, target) = (self.names.get(&from).copied(), self.names.get(&to).copied());
        let can_move = |file: Option<FileKey>, dir| file.is_some_and(|file| !self.is_above(file, dir)) && source != target;
        match kind % 9 {
            0 if source.is_none() => self.create(from, Content::Directory),
            1 if source.is_none() => self.create(from, Content::File(Vec::new())),
            2 if source.is_none() => self.rename(&[(from, Some(self.pick(c, false)?))]),
            3 if self.is_removable(Some(source?)) => self.rename(&[(from, None)]),
            4 | 5 if can_move(source, to.0) && self.is_removable(target) => self.rename(&[(from, None), (to, source)]),
            6 if can_move(source, to.0) && can_move(target, from.0) => self.rename(&[(from, target), (to, source)]),
            7 | 8 => {
                let file = self.pick(a, false)?;
                let Content::File(bytes) = self.files.get_mut(&file)? else { return None };
                if kind % 9 == 7 {
                    bytes.resize(bytes.len().max(usize::from(b) + 2), 0);
                    bytes[usize::from(b)..][..2].copy_from_slice(&[c, d]);
                    let hash = hash_data(bytes);
                    self.log(Change::Write(file, b.into()), &[c, d]);
                    self.log(Change::CompareData { file, offset: 0, length: 999, hash }, &[]);
                } else {
                    bytes.resize(b.into(), 0);
                    self.log(Change::Resize { file, size: b.into(), hole: None }, &[]);
                }
            }
            _ => {}
        }
        Some(())
    }

    /// Replays what has arrived, as a daemon does that starts.
    fn replay(&mut self) -> io::Result<()> {
        self.copy.write();
        self.copy = open(self.dir.path());
        let result = self.copy.finish();
        assert!(result.is_err() || self.copy.failure().is_none(), "{:?}", self.copy.failure());
        self.copy = open(self.dir.path());
        result
    }

    fn check(&self, dir: FileKey, path: &Path, inodes: &mut BTreeMap<FileKey, u64>) {
        let expected = Vec::from_iter(self.names.iter().filter(|((parent, _), _)| *parent == dir));
        assert_eq!(fs::read_dir(path).unwrap().count(), expected.len(), "{path:?}");
        for ((_, name), file) in expected {
            let path = path.join(char::from(b'a' + name).to_string());
            let Content::File(bytes) = &self.files[file] else {
                self.check(*file, &path, inodes);
                continue;
            };
            let found = fs::metadata(&path).unwrap();
            assert_eq!(&fs::read(&path).unwrap(), bytes, "{path:?}");
            assert_eq!(*inodes.entry(*file).or_insert(found.ino()), found.ino(), "{path:?}");
            assert_eq!(found.nlink() as usize, self.names.values().filter(|other| *other == file).count(), "{path:?}");
        }
    }

    fn volume(&self) -> PathBuf {
        self.dir.path().join("files/v")
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn replay_gives_the_same_tree_whatever_a_power_cut_has_lost(
        segments in prop::collection::vec(
            (prop::collection::vec(any::<[u8; 5]>(), 0..90), prop::collection::vec((0u8..2, any::<u64>()), 0..3)),
            1..5,
        ),
    ) {
        let mut pair = Pair::new();
        for (changes, cuts) in segments {
            for change in changes {
                pair.change(change);
            }
            for cut in cuts {
                CUT.set(Some(cut));
                let _ = pair.replay();
            }
            CUT.set(None);
            pair.replay().unwrap();
            pair.check(pair.root, &pair.volume(), &mut BTreeMap::new());
        }
    }
}

#[test]
fn log_continues_after_its_last_intact_frame() {
    let mut pair = Pair::new();
    pair.create((pair.root, 0), Content::File(Vec::new()));
    let (file, intact) = (pair.pick(0, false).unwrap(), pair.position);
    let frame = pair.frame(Change::Write(file, 0), b"torn");
    pair.log(Change::Write(file, 0), b"torn");
    assert_eq!(pair.copy.sync(), Some(pair.position));
    let segment = crate::log::segment_path(&pair.dir.path().join("journal"), 0);
    let mut bytes = fs::read(&segment).unwrap();
    bytes[pair.position as usize - 1] = 0;
    fs::write(segment, bytes).unwrap();
    pair.copy = open(pair.dir.path());
    assert_eq!(pair.copy.sync(), Some(intact));
    // The primary sends it again, and perhaps twice.
    (0..2).for_each(|_| pair.copy.append(&Head::of(&frame).unwrap(), &frame));
    assert_eq!(pair.copy.sync(), Some(pair.position));
    pair.position += 1;
    pair.log(Change::Write(file, 0), b"gap!");
    assert_eq!(pair.copy.sync(), None);
    pair.replay().unwrap();
    assert_eq!(fs::read(pair.volume().join("a")).unwrap(), b"torn");
}

#[test]
fn records_cannot_reach_files_outside_of_their_volume() {
    for name in [&b".."[..], b"../x", b""] {
        let mut pair = Pair::new();
        pair.log(Change::Names(vec![Naming(pair.root, Bytes(name.into()), None)]), &[]);
        assert_eq!(pair.replay().map_err(|error| error.kind()), Err(io::ErrorKind::InvalidData));
    }
    let mut pair = Pair::new();
    let (outside, link) = (pair.dir.path().join("outside"), FileKey(0, 0, 1));
    fs::write(&outside, "kept").unwrap();
    let (own, kind) = (fs::metadata(&outside).unwrap(), Kind::Symlink(outside.as_os_str().as_encoded_bytes().to_vec()));
    let entry = Entry { kind, mode: 0o777, owner: (own.uid(), own.gid()), time: (0, 0), attributes: Vec::new() };
    pair.log(Change::Create(naming(pair.root, 0, Some(link))), &description(entry).unwrap());
    pair.log(Change::Write(link, 0), b"lost");
    pair.copy.finish().unwrap();
    assert!(pair.copy.failure().is_some_and(|(_, differs)| differs));
    assert_eq!(fs::read(outside).unwrap(), b"kept");
}
