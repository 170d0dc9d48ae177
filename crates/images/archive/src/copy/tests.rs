//! Copies of trees with every type of file. Owners and devices need root.

use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, lchown, symlink};

use rustix::fs::{CWD, makedev};

use super::*;
use crate::Fingerprint;
use crate::choice::Choice;
use crate::root::open_root;

/// Two directories that are removed at the end of the test.
struct Trees(PathBuf);

impl Trees {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("skep-copy-{name}-{}", std::process::id()));
        let _ = fs::remove_dir_all(&path);
        for dir in ["from/d/e", "to"] {
            fs::create_dir_all(path.join(dir)).expect("a directory");
        }
        Self(path)
    }

    fn write(&self, path: &str, text: &str) {
        fs::write(self.0.join(path), text).expect("written");
    }

    fn read(&self, path: &str) -> String {
        fs::read_to_string(self.0.join(path)).expect(path)
    }

    fn at(&self, path: &str) -> fs::Metadata {
        fs::symlink_metadata(self.0.join(path)).expect(path)
    }

    fn open(&self, path: &str) -> OwnedFd {
        open_root(&self.0.join(path)).expect(path)
    }

    fn copy(&self, options: &TreeCopyOptions, select: Select<'_>) -> Result<(), String> {
        copy_contents(self.open("from"), self.open("to"), options, select).map_err(|e| e.to_string())
    }

    fn digest(&self, path: &str) -> String {
        let mut all = Fingerprint::default();
        all.contents(self.open(path), &|_, _| Choice::Take).expect("readable");
        all.finish()
    }
}

impl Drop for Trees {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn all(_: &Path, _: bool) -> Choice {
    Choice::Take
}

#[test]
fn copy_equals_the_original() {
    if !skep_testkit::has_root() {
        return;
    }
    let trees = Trees::new("equal");
    trees.write("from/d/file", "content");
    fs::hard_link(trees.0.join("from/d/file"), trees.0.join("from/d/second")).expect("linked");
    symlink("/etc/passwd", trees.0.join("from/link")).expect("linked");
    mknodat(CWD, trees.0.join("from/null"), FileType::CharacterDevice, Mode::from_raw_mode(0o666), makedev(1, 3))
        .expect("a device");
    fs::set_permissions(trees.0.join("from/d/file"), fs::Permissions::from_mode(0o4750)).expect("changed");
    for path in ["from/d/file", "from/link", "from/d"] {
        lchown(trees.0.join(path), Some(7), Some(8)).expect("changed");
    }
    // A change of the owner has cleared this bit.
    fs::set_permissions(trees.0.join("from/d/file"), fs::Permissions::from_mode(0o4750)).expect("changed");
    trees.write("to/link", "old");
    trees.copy(&TreeCopyOptions::default(), &all).expect("copied");
    let (old, new) = (trees.at("from/d/file"), trees.at("to/d/file"));
    assert_eq!((new.mode(), new.uid(), new.gid(), new.mtime_nsec()), (old.mode(), 7, 8, old.mtime_nsec()));
    assert_eq!(trees.at("to/d/second").ino(), new.ino());
    assert_eq!(fs::read_link(trees.0.join("to/link")).expect("a link"), Path::new("/etc/passwd"));
    assert_eq!(
        (trees.at("to/link").uid(), trees.at("to/d").gid(), trees.at("to/d").mtime()),
        (7, 8, trees.at("from/d").mtime())
    );
    assert!(trees.at("to/null").file_type().is_char_device());
    assert_eq!(trees.digest("to"), trees.digest("from"));
}

#[test]
fn fingerprint_changes_with_name_mode_and_content_only() {
    let trees = Trees::new("digest");
    trees.write("from/file", "1");
    let first = trees.digest("from");
    trees.write("from/file", "1");
    assert_eq!(trees.digest("from"), first, "only the time has changed");
    trees.write("from/file", "2");
    let second = trees.digest("from");
    assert_ne!(second, first);
    fs::set_permissions(trees.0.join("from/file"), fs::Permissions::from_mode(0o700)).expect("changed");
    let third = trees.digest("from");
    assert_ne!(third, second);
    fs::rename(trees.0.join("from/file"), trees.0.join("from/other")).expect("renamed");
    assert_ne!(trees.digest("from"), third);
}

#[test]
fn selection_keeps_only_the_directories_that_it_needs() {
    if !skep_testkit::has_root() {
        return;
    }
    let trees = Trees::new("select");
    for path in ["from/d/keep", "from/d/drop", "from/d/e/drop", "from/top"] {
        trees.write(path, "x");
    }
    let select = |path: &Path, is_dir: bool| match path.to_str() {
        Some("d/keep") => Choice::Take,
        _ if is_dir => Choice::Enter,
        _ => Choice::Skip,
    };
    let change: ChangeMode = Box::new(|mode, is_dir| if is_dir { mode } else { mode & 0o700 | 0o040 });
    trees.copy(&TreeCopyOptions { owner: Some((5, 6)), mode: Some(change) }, &select).expect("copied");
    let copied = trees.at("to/d/keep");
    assert_eq!((copied.uid(), copied.gid(), copied.mode() & 0o7777), (5, 6, 0o640));
    for path in ["to/d/drop", "to/d/e", "to/top"] {
        assert!(!trees.0.join(path).exists(), "{path}");
    }
    lchown(trees.0.join("to/d"), Some(9), None).expect("changed");
    trees.copy(&TreeCopyOptions::default(), &select).expect("copied");
    assert_eq!((trees.at("to/d").uid(), trees.at("to/d/keep").uid()), (9, 0), "an existing directory stays as it is");
}

#[test]
fn files_never_replace_directories() {
    let trees = Trees::new("kinds");
    trees.write("from/x", "file");
    fs::create_dir(trees.0.join("to/x")).expect("made");
    let error = trees.copy(&TreeCopyOptions::default(), &all).expect_err("a directory is in the way");
    assert!(error.contains("cannot replace to directory x with file"), "{error}");
    fs::remove_dir(trees.0.join("to/x")).expect("removed");
    fs::remove_dir_all(trees.0.join("to/d")).expect("removed");
    symlink("/tmp", trees.0.join("to/d")).expect("linked");
    let error = trees.copy(&TreeCopyOptions::default(), &all).expect_err("a symlink is in the way");
    assert!(error.contains("cannot copy to non-directory: d"), "{error}");
}

#[test]
fn missing_directories_are_made_inside_the_root() {
    if !skep_testkit::has_root() {
        return;
    }
    let trees = Trees::new("dirs");
    let root = trees.open("to");
    symlink("/real/deep", trees.0.join("to/link")).expect("linked");
    symlink("../../../real", trees.0.join("to/up")).expect("linked");
    symlink("loop", trees.0.join("to/loop")).expect("linked");
    let made = make_dirs(&root, Path::new("/link/more"), (3, 4)).expect("made");
    assert_eq!(fstat(&made).expect("open").st_uid, 3);
    assert_eq!((trees.at("to/real/deep/more").gid(), trees.at("to/real").mode() & 0o7777), (4, 0o755));
    assert_eq!(resolve(&root, Path::new("up/./deep/../x/y")).expect("resolved"), Path::new("real/x/y"));
    assert!(resolve(&root, Path::new("loop/x")).is_err());
    trees.write("to/file", "old");
    assert!(make_dirs(&root, Path::new("file/x"), (0, 0)).expect_err("a file").to_string().contains("is not a directory"));
    trees.write("from/new", "new");
    let item = open_in(trees.open("from"), Path::new("new"), OFlags::PATH).expect("there");
    copy_file(&item, &root, OsStr::new("file"), &TreeCopyOptions::default()).expect("copied");
    assert_eq!(trees.read("to/file"), "new");
}

#[test]
fn copies_of_sparse_files_keep_their_holes() {
    use std::os::unix::fs::FileExt;

    let trees = Trees::new("sparse");
    let size = 1 << 30;
    for (name, parts) in [("middle", &[(size / 2, "data")][..]), ("end", &[(0, "first"), (size - 3, "end")]), ("none", &[])] {
        let file = File::create(trees.0.join("from").join(name)).expect("created");
        file.set_len(size).expect("grown");
        for (offset, text) in parts {
            file.write_all_at(text.as_bytes(), *offset).expect("written");
        }
    }
    trees.copy(&TreeCopyOptions::default(), &all).expect("copied");
    for (name, offset, expected) in [("middle", size / 2 - 1, "\0data\0"), ("end", size - 4, "\0end"), ("none", size - 1, "\0")]
    {
        let copy = File::open(trees.0.join("to").join(name)).expect("copied");
        let (stat, mut text) = (copy.metadata().expect("open"), vec![0; expected.len()]);
        copy.read_exact_at(&mut text, offset).expect("readable");
        assert_eq!((stat.len(), text.as_slice()), (size, expected.as_bytes()), "{name}");
        assert!(stat.blocks() * 512 < 1 << 20, "{name}: {} blocks", stat.blocks());
    }
}
