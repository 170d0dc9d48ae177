//! Tests that a copy equals its original after each pass.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use proptest::prelude::*;
use rustix::fs::{CWD, FileType, Mode, XattrFlags, mknodat, setxattr};

use super::*;
use crate::remove::remove_tree;

/// Small blocks, so that small files have several.
const BLOCK: u64 = 16;

struct Pair {
    dir: PathBuf,
    sender: TreeSender,
    receiver: TreeReceiver,
}

impl Drop for Pair {
    fn drop(&mut self) {
        let _ = remove_tree(&self.dir);
    }
}

impl Pair {
    fn new(name: &str) -> Self {
        let dir = std::env::temp_dir().join(format!("skep-pass-{name}-{}", std::process::id()));
        let _ = remove_tree(&dir);
        fs::create_dir_all(dir.join("from")).unwrap();
        let receiver = TreeReceiver::new(dir.join("to"));
        Self { dir, sender: TreeSender::new(BLOCK), receiver }
    }

    fn at(&self, path: &str) -> PathBuf {
        self.dir.join("from").join(path)
    }

    /// Runs a pass. Returns the size of its stream in bytes.
    fn pass(&mut self) -> usize {
        let length = self.part(u32::MAX - 2);
        assert_eq!(tree(&self.dir.join("from")), tree(&self.dir.join("to")));
        length
    }

    /// Waits until the next pass can remember the files as unchanged.
    fn settle() {
        std::thread::sleep(std::time::Duration::from_millis(25));
    }

    /// Runs a pass that ends after some files and blocks. Returns the size of its stream in bytes.
    fn part(&mut self, steps: u32) -> usize {
        // The first step is the top directory.
        let left = Cell::new(steps + 2);
        let is_over = || {
            left.set(left.get().saturating_sub(1));
            left.get() == 0
        };
        let mut stream = Vec::new();
        let next = self.sender.pass_until(&self.dir.join("from"), &is_over, &mut stream).unwrap();
        let digest = self.receiver.apply(&mut stream.as_slice(), u64::MAX).unwrap();
        assert_eq!(digest, Some(next.digest()));
        self.sender = next;
        stream.len()
    }
}

/// Returns everything that a program can see of each file: content or target, mode, owner, time, size, and the first name of the
/// same file.
fn tree(top: &Path) -> BTreeMap<PathBuf, String> {
    fn walk(top: &Path, dir: &Path, first: &mut BTreeMap<u64, PathBuf>, out: &mut BTreeMap<PathBuf, String>) {
        let mut names: Vec<_> = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
        names.sort();
        for path in names {
            let found = path.symlink_metadata().unwrap();
            let name = path.strip_prefix(top).unwrap().to_owned();
            let content = match () {
                () if found.is_file() => blake3::hash(&fs::read(&path).unwrap()).to_string(),
                () if found.is_symlink() => format!("{:?}", fs::read_link(&path).unwrap()),
                () => String::new(),
            };
            let same =
                if found.is_file() { first.entry(found.ino()).or_insert_with(|| name.clone()).clone() } else { PathBuf::new() };
            let (mode, owner, time) = (found.mode(), (found.uid(), found.gid()), (found.mtime(), found.mtime_nsec()));
            out.insert(name, format!("{mode:o} {owner:?} {time:?} {same:?} {content}"));
            if found.is_dir() {
                walk(top, &path, first, out);
            }
        }
    }
    let mut out = BTreeMap::new();
    walk(top, top, &mut BTreeMap::new(), &mut out);
    out
}

#[test]
fn links_holes_attributes_and_special_files_are_copied() {
    let mut pair = Pair::new("kinds");
    fs::create_dir_all(pair.at("a/b")).unwrap();
    fs::write(pair.at("a/b/file"), "content of more than one block").unwrap();
    // In the order of paths, the second name is before the first one.
    fs::hard_link(pair.at("a/b/file"), pair.at("a-link")).unwrap();
    symlink("../outside", pair.at("a/symlink")).unwrap();
    mknodat(CWD, pair.at("pipe"), FileType::Fifo, Mode::RWXU, 0).unwrap();
    let sparse = fs::File::create(pair.at("sparse")).unwrap();
    sparse.set_len(1 << 20).unwrap();
    sparse.write_all_at(b"end", 512 << 10).unwrap();
    fs::set_permissions(pair.at("a/b"), fs::Permissions::from_mode(0o2750)).unwrap();
    let has_attributes = setxattr(pair.at("a/b/file"), "user.note", b"x", XattrFlags::empty()).is_ok();
    assert!(pair.pass() < 4096);
    let copy = pair.dir.join("to");
    let blocks = copy.join("sparse").metadata().unwrap().blocks();
    assert!(blocks < 256, "a hole was filled: {blocks}");
    if has_attributes {
        let mut value = [0u8; 8];
        assert_eq!(rustix::fs::getxattr(copy.join("a-link"), "user.note", &mut value[..]), Ok(1));
    }
    // Zeros that replace data become holes, and links can become files of their own.
    sparse.write_all_at(&[0; 3], 512 << 10).unwrap();
    fs::remove_file(pair.at("a-link")).unwrap();
    fs::write(pair.at("a-link"), "its own").unwrap();
    fs::remove_file(pair.at("a/symlink")).unwrap();
    fs::create_dir(pair.at("a/symlink")).unwrap();
    pair.pass();
}

#[test]
fn file_replaced_with_equal_size_and_time_is_sent() {
    let mut pair = Pair::new("replaced");
    fs::write(pair.at("file"), "one").unwrap();
    // A file that was just written is read again.
    while pair.pass() > 0 && !pair.sender.remembers(b"file") {}
    let time = pair.at("file").metadata().unwrap().modified().unwrap();
    fs::write(pair.at("new"), "two").unwrap();
    fs::File::options().write(true).open(pair.at("new")).unwrap().set_modified(time).unwrap();
    fs::rename(pair.at("new"), pair.at("file")).unwrap();
    pair.pass();
    assert_eq!(fs::read(pair.dir.join("to/file")).unwrap(), b"two");
}

#[test]
fn unchanged_paths_are_not_read_again() {
    let mut pair = Pair::new("unchanged");
    for dir in 0..10 {
        fs::create_dir(pair.at(&format!("{dir}"))).unwrap();
        (0..500).for_each(|file| fs::write(pair.at(&format!("{dir}/{file}")), "").unwrap());
    }
    fs::hard_link(pair.at("1/0"), pair.at("2/link")).unwrap();
    Pair::settle();
    pair.pass();
    fs::write(pair.at("9/499"), "new").unwrap();
    let steps = Cell::new(0);
    pair.sender.begin_pass(&pair.at(""), &|| steps.replace(steps.get() + 1) > 99, &mut Vec::new()).unwrap();
    assert!(steps.get() < 20, "{} paths and blocks were read", steps.get());
    // The other name becomes the first one, although its file has not changed.
    fs::rename(pair.at("1"), pair.at("z")).unwrap();
    pair.pass();
}

/// Stands for the kernel. The file is in one extent, and a set bit means that its start was written.
#[derive(Debug, Clone, Default)]
struct Kernel(std::sync::Arc<std::sync::atomic::AtomicU64>);

impl DiskWrites for Kernel {
    fn take(&self) -> Vec<u64> {
        let mut words = vec![0; WORDS];
        words[0] = self.0.swap(0, std::sync::atomic::Ordering::Relaxed);
        words
    }

    fn extents(&self, file: &fs::File) -> Vec<Extent> {
        vec![Extent { start: 0, position: 0, length: file.metadata().unwrap().len() }]
    }
}

#[derive(Debug)]
struct Open(Inode);

impl DirectWriters for Open {
    fn files(&self) -> std::collections::BTreeSet<Inode> {
        [self.0].into()
    }
}

#[test]
fn file_is_read_again_while_a_write_may_arrive_without_changing_its_time() {
    let (mut pair, kernel) = (Pair::new("late"), Kernel::default());
    fs::write(pair.at("large"), vec![1; 256 << 10]).unwrap();
    fs::write(pair.at("direct"), "one").unwrap();
    let direct = pair.at("direct").metadata().unwrap();
    let writers = std::sync::Arc::new(Open((direct.dev(), direct.ino())));
    pair.sender = TreeSender::new(4096).watching(Box::new(kernel.clone())).written_by(writers);
    Pair::settle();
    pair.pass();
    let read = || {
        let mut stream = Vec::new();
        pair.sender.pass(&pair.at(""), &mut stream).unwrap();
        ["large", "direct"].map(|name| String::from_utf8_lossy(&stream).contains(name))
    };
    assert_eq!(read(), [false, true]);
    kernel.0.store(1, std::sync::atomic::Ordering::Relaxed);
    assert_eq!(read(), [true, true]);
}

#[test]
fn paths_longer_than_the_limit_of_the_kernel_are_copied() {
    use rustix::fs::{OFlags, mkdirat, openat};
    let (mut pair, name) = (Pair::new("long"), "d".repeat(250));
    let mut dir = crate::open_root(&pair.at("")).unwrap();
    for _ in 0..40 {
        mkdirat(&dir, &name, Mode::RWXU).unwrap();
        dir = crate::open_below(&dir, Path::new(&name), OFlags::PATH).unwrap();
    }
    let file = fs::File::from(openat(&dir, "file", OFlags::CREATE | OFlags::WRONLY, Mode::RWXU).unwrap());
    for content in ["one", "two"] {
        file.write_all_at(content.as_bytes(), 0).unwrap();
        pair.part(1000);
        let path = format!("{name}/").repeat(40) + "file";
        let copy = super::scan::open_path(&crate::open_root(&pair.dir.join("to")).unwrap(), path.as_bytes(), OFlags::RDONLY);
        assert_eq!(std::io::read_to_string(fs::File::from(copy.unwrap())).unwrap(), content);
    }
}

#[test]
fn pipe_does_not_inherit_the_default_acl_of_its_directory() {
    let mut pair = Pair::new("acl");
    mknodat(CWD, pair.at("pipe"), FileType::Fifo, Mode::RWXU, 0).unwrap();
    // Version 2, then the owner, user 7, the group, the mask and all others, each with all permissions.
    let entries = [1u8, 2, 4, 0x10, 0x20].map(|tag| [tag, 0, 7, 0, 7, 0, 0, 0]);
    let acl = [&[2, 0, 0, 0], entries.as_flattened()].concat();
    setxattr(pair.at(""), "system.posix_acl_default", &acl, XattrFlags::empty()).unwrap();
    pair.pass();
    let found = rustix::fs::getxattr(pair.dir.join("to/pipe"), "system.posix_acl_access", &mut [0u8; 64][..]);
    assert_eq!(found, Err(rustix::io::Errno::NODATA));
}

#[test]
fn holes_need_no_space_in_a_copy() {
    let pair = Pair::new("holes");
    let sparse = fs::File::create(pair.at("sparse")).unwrap();
    sparse.set_len(1 << 40).unwrap();
    sparse.write_all_at(b"data", 1 << 30).unwrap();
    assert_eq!(crate::data_size(&pair.at("")).unwrap(), block_size(1 << 40));
}

#[test]
fn only_changed_blocks_are_sent() {
    let mut pair = Pair::new("blocks");
    fs::write(pair.at("file"), vec![7; 100_000]).unwrap();
    assert!(pair.pass() > 100_000);
    fs::File::options().write(true).open(pair.at("file")).unwrap().write_all_at(b"x", 50_000).unwrap();
    assert!(pair.pass() < 1000);
}

#[test]
fn interrupted_pass_is_followed_by_a_complete_one() {
    let mut pair = Pair::new("interrupted");
    fs::write(pair.at("file"), "one").unwrap();
    pair.pass();
    fs::write(pair.at("other"), "two").unwrap();
    let (mut stream, from) = (Vec::new(), pair.dir.join("from"));
    pair.sender.pass(&from, &mut stream).unwrap();
    assert!(pair.receiver.apply(&mut &stream[..stream.len() - 40], u64::MAX).is_err());
    assert_eq!(pair.receiver.apply(&mut stream.as_slice(), u64::MAX).unwrap(), None);
    pair.sender = TreeSender::new(BLOCK);
    pair.pass();
}

#[test]
fn pass_that_ended_early_is_continued() {
    let mut pair = Pair::new("early");
    for name in ["a", "b", "c"] {
        fs::write(pair.at(name), [name.as_bytes(), &[1; 16_000]].concat()).unwrap();
    }
    // The second file is incomplete.
    let mut stream = Vec::new();
    pair.sender.pass(&pair.dir.join("from"), &mut stream).unwrap();
    let all = stream.len();
    let first = pair.part(1500);
    assert!((all / 3..all * 2 / 3).contains(&first), "{first} of {all}");
    pair.receiver.relocate(pair.dir.join("elsewhere")).unwrap();
    assert!(pair.receiver.has_files());
    pair.receiver.relocate(pair.dir.join("to")).unwrap();
    let second = pair.pass();
    assert!(first + second < all + all / 50, "{first} and {second} of {all}");
}

#[test]
fn receiver_writes_only_below_its_directory() {
    use super::frame::{Frame, NOTHING};
    let pair = Pair::new("outside");
    let entry = |kind| Entry { kind, mode: 0o777, owner: (0, 0), time: (0, 0), attributes: Vec::new() };
    let file = || entry(Kind::File { size: 1, blocks: Vec::new() });
    let link = |target: &str| Frame::Put(b"l".to_vec(), entry(Kind::Symlink(target.into())));
    let cases = [
        vec![Frame::Put(b"../x".to_vec(), file())],
        vec![Frame::Put(b"/x".to_vec(), file())],
        vec![link(".."), Frame::Put(b"l/x".to_vec(), file())],
        vec![link(pair.dir.to_str().unwrap()), Frame::Remove(b"l/from".to_vec())],
        vec![Frame::Put(b"x".to_vec(), entry(Kind::Link(b"../from".to_vec())))],
        vec![Frame::Put(b"x".to_vec(), file()), Frame::Data { index: 1, bytes: vec![1] }],
        vec![Frame::Data { index: 0, bytes: vec![1] }],
        vec![Frame::Remove(Vec::new())],
    ];
    for frames in cases {
        let mut stream = Vec::new();
        Frame::Begin { base: NOTHING, block: BLOCK }.write(&mut stream).unwrap();
        frames.iter().for_each(|frame| frame.write(&mut stream).unwrap());
        Frame::End(NOTHING).write(&mut stream).unwrap();
        let error = TreeReceiver::new(pair.dir.join("to")).apply(&mut stream.as_slice(), u64::MAX).unwrap_err();
        assert!(!error.to_string().contains("differs from the original"), "{frames:?}: {error}");
        assert!(!pair.dir.join("x").exists() && pair.dir.join("from").exists());
    }
}

/// Returns a pass that fails at its end at the latest.
fn stream(base: Digest, frames: Vec<Frame>) -> Vec<u8> {
    let mut stream = Vec::new();
    for frame in [vec![Frame::Begin { base, block: BLOCK }], frames, vec![Frame::End(NOTHING)]].concat() {
        frame.write(&mut stream).unwrap();
    }
    stream
}

fn put(path: &str, kind: Kind) -> Frame {
    let owner = (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw());
    Frame::Put(path.into(), Entry { kind, mode: 0o4777, owner, time: (0, 0), attributes: Vec::new() })
}

#[test]
fn file_outside_keeps_its_mode_if_a_link_takes_the_place_of_a_pipe() {
    let mut pair = Pair::new("mode");
    let outside = pair.dir.join("outside");
    fs::write(&outside, "x").unwrap();
    fs::set_permissions(&outside, fs::Permissions::from_mode(0o600)).unwrap();
    let pipe = || Kind::Special { kind: FileType::Fifo.as_raw_mode(), device: 0 };
    // The sender gives the pipe a second name.
    let frames = vec![
        put("a", Kind::Directory),
        put("l", Kind::Symlink("a".into())),
        put("l/x", pipe()),
        Frame::Remove("a/x".into()),
        put("a/x", Kind::Symlink("../../outside".into())),
        put("l/x", pipe()),
    ];
    pair.receiver.apply(&mut stream(NOTHING, frames).as_slice(), u64::MAX).unwrap_err();
    assert_eq!(outside.metadata().unwrap().mode() & 0o7777, 0o600);
    // The owner of the directory replaces it.
    mknodat(CWD, pair.at("x"), FileType::Fifo, Mode::RUSR, 0).unwrap();
    pair.pass();
    fs::remove_file(pair.dir.join("to/x")).unwrap();
    symlink(&outside, pair.dir.join("to/x")).unwrap();
    let next = stream(pair.receiver.digest().unwrap(), vec![put("x", pipe())]);
    let error = pair.receiver.apply(&mut next.as_slice(), u64::MAX).unwrap_err();
    assert_eq!(outside.metadata().unwrap().mode() & 0o7777, 0o600);
    assert!(error.to_string().contains("x: it was replaced by another type of file"), "{error}");
}

#[test]
fn directory_of_a_user_stays_the_same_if_a_link_takes_its_place() {
    let pair = Pair::new("swapped");
    fs::write(pair.at("file"), "x").unwrap();
    fs::create_dir(pair.dir.join("outside")).unwrap();
    let mut receiver = TreeReceiver::into_empty(crate::Directory::create(&pair.dir.join("to")).unwrap());
    fs::rename(pair.dir.join("to"), pair.dir.join("moved")).unwrap();
    symlink("outside", pair.dir.join("to")).unwrap();
    let mut stream = Vec::new();
    pair.sender.pass(&pair.dir.join("from"), &mut stream).unwrap();
    receiver.apply(&mut stream.as_slice(), u64::MAX).unwrap();
    assert!(pair.dir.join("moved/file").exists() && !pair.dir.join("outside/file").exists());
}

#[test]
fn more_data_than_announced_is_rejected() {
    let pair = Pair::new("limit");
    fs::write(pair.at("file"), [1; 100]).unwrap();
    let mut stream = Vec::new();
    pair.sender.pass(&pair.dir.join("from"), &mut stream).unwrap();
    let error = TreeReceiver::new(pair.dir.join("to")).apply(&mut stream.as_slice(), 99).unwrap_err();
    assert!(error.to_string().contains("larger than its node announced"), "{error}");
}

/// A change to the original, with the numbers of two paths.
#[derive(Debug, Clone)]
enum Edit {
    Write(usize, u64, u8, usize),
    Truncate(usize, u64),
    Remove(usize),
    Directory(usize),
    Link(usize, usize),
    Symlink(usize),
    Rename(usize, usize),
    Mode(usize, u32),
}

const PATHS: [&str; 8] = ["a", "a/x", "a/y", "a-b", "b", "b/x", "b/x/z", "c"];

fn edit() -> impl Strategy<Value = Edit> {
    let path = || 0..PATHS.len();
    prop_oneof![
        4 => (path(), 0..70u64, 0..3u8, 1..40usize).prop_map(|(path, at, byte, length)| Edit::Write(path, at, byte, length)),
        1 => (path(), 0..70u64).prop_map(|(path, size)| Edit::Truncate(path, size)),
        2 => path().prop_map(Edit::Remove),
        2 => path().prop_map(Edit::Directory),
        2 => (path(), path()).prop_map(|(from, to)| Edit::Link(from, to)),
        1 => path().prop_map(Edit::Symlink),
        2 => (path(), path()).prop_map(|(from, to)| Edit::Rename(from, to)),
        1 => (path(), 0..0o1000u32).prop_map(|(path, mode)| Edit::Mode(path, mode | 0o700)),
    ]
}

/// Applies a change if it is possible.
fn apply(pair: &Pair, edit: &Edit) {
    let at = |path: usize| pair.at(PATHS[path]);
    let is_link = |path: usize| at(path).symlink_metadata().is_ok_and(|found| found.is_symlink());
    let _ = match *edit {
        Edit::Write(path, ..) | Edit::Truncate(path, _) | Edit::Mode(path, _) if is_link(path) => Ok(()),
        Edit::Write(path, offset, byte, length) => fs::File::options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(at(path))
            .and_then(|file| file.write_all_at(&vec![byte; length], offset)),
        Edit::Truncate(path, size) => fs::File::options().write(true).open(at(path)).and_then(|file| file.set_len(size)),
        Edit::Remove(path) => remove_tree(&at(path)),
        Edit::Directory(path) => fs::create_dir(at(path)),
        Edit::Link(from, to) => fs::hard_link(at(from), at(to)),
        Edit::Symlink(path) => symlink("a/x", at(path)),
        Edit::Rename(from, to) => fs::rename(at(from), at(to)),
        Edit::Mode(path, mode) => fs::set_permissions(at(path), fs::Permissions::from_mode(mode)),
    };
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn copy_equals_the_original_after_any_changes(
        rounds in prop::collection::vec((prop::collection::vec(edit(), 0..12), prop::option::of(0..30u32)), 1..7)
    ) {
        let mut pair = Pair::new("random");
        for (edits, steps) in rounds {
            edits.iter().for_each(|edit| apply(&pair, edit));
            Pair::settle();
            match steps {
                Some(steps) => pair.part(steps),
                None => pair.pass(),
            };
        }
        pair.pass();
    }
}
