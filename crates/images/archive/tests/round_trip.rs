//! Round trips between file trees and archives, compared with GNU tar. Owners and devices need root; without it those
//! parts are skipped.

#![cfg(target_os = "linux")]

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use skep_archive::{
    Extract, TreeChangeKind, changes, extract, extract_as, open_root, pack, pack_all, pack_as, pack_layer, seal_layer, size,
    stat, unpack,
};

/// A directory that is removed at the end of the test.
struct Scratch(PathBuf);

impl Scratch {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("skep-archive-{name}-{}", std::process::id()));
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(&path).expect("made");
        Self(path)
    }

    fn dir(&self, name: &str) -> PathBuf {
        let dir = self.0.join(name);
        fs::create_dir_all(&dir).expect("made");
        dir
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Maps every path below a directory to its type, permissions and link target or content.
fn list(dir: &Path) -> BTreeMap<String, String> {
    let mut out = BTreeMap::new();
    let mut todo = vec![dir.to_owned()];
    while let Some(at) = todo.pop() {
        for entry in fs::read_dir(&at).expect("read").flatten() {
            let (path, meta) = (entry.path(), entry.path().symlink_metadata().expect("there"));
            let what = match meta.file_type() {
                t if t.is_symlink() => format!("-> {}", fs::read_link(&path).expect("a link").display()),
                t if t.is_dir() => format!("d{:o}", meta.permissions().mode() & 0o7777),
                t if t.is_file() => format!(
                    "f{:o} {} {}",
                    meta.permissions().mode() & 0o7777,
                    meta.mtime(),
                    fs::read_to_string(&path).expect("text")
                ),
                _ => "other".to_owned(),
            };
            out.insert(path.strip_prefix(dir).expect("below").display().to_string(), what);
            if meta.is_dir() {
                todo.push(path);
            }
        }
    }
    out
}

fn make_tree(dir: &Path) {
    let long = "n".repeat(120);
    fs::create_dir_all(dir.join(&long).join(&long)).expect("made");
    fs::write(dir.join(&long).join(&long).join("deep"), "deep\n").expect("written");
    fs::write(dir.join("plain"), "one\n").expect("written");
    fs::set_permissions(dir.join("plain"), fs::Permissions::from_mode(0o4750)).expect("set");
    fs::hard_link(dir.join("plain"), dir.join("second")).expect("linked");
    symlink("plain", dir.join("link")).expect("linked");
    symlink(format!("/{long}/{long}"), dir.join("far")).expect("linked");
    fs::create_dir(dir.join("empty")).expect("made");
    fs::write(dir.join("ünï"), "").expect("written");
}

#[test]
fn a_packed_tree_is_restored_and_matches_gnu_tar() {
    let scratch = Scratch::new("trip");
    let (from, to, other) = (scratch.dir("a/tree"), scratch.dir("to"), scratch.dir("other"));
    make_tree(&from);
    let root = open_root(&scratch.0).expect("a root");
    let mut archive = Vec::new();
    pack(&root, Path::new("/a/tree"), &mut archive).expect("packed");
    extract(&archive[..], &open_root(&to).expect("a root"), Path::new(""), Extract::default()).expect("unpacked");
    assert_eq!(list(&to.join("tree")), list(&from));
    assert_eq!(fs::metadata(to.join("tree/plain")).expect("there").nlink(), 2);
    let file = scratch.0.join("archive.tar");
    fs::write(&file, &archive).expect("written");
    let done = Command::new("tar").arg("-xpf").arg(&file).arg("-C").arg(&other).status().expect("GNU tar runs");
    assert!(done.success());
    assert_eq!(list(&other), list(&to));
    // The other direction: archives of GNU tar in each of its formats.
    for form in ["gnu", "pax", "ustar"] {
        let back = scratch.dir(&format!("back-{form}"));
        let made = Command::new("tar")
            .args([&format!("--format={form}"), "-cf"])
            .arg(&file)
            .arg("-C")
            .arg(scratch.0.join("a"))
            .arg("tree")
            .stderr(std::process::Stdio::null())
            .status()
            .expect("GNU tar runs");
        if form == "ustar" && !made.success() {
            // The format does not support names of this length.
            continue;
        }
        let bytes = fs::read(&file).expect("read");
        extract(&bytes[..], &open_root(&back).expect("a root"), Path::new(""), Extract::default()).expect("unpacked");
        assert_eq!(list(&back.join("tree")), list(&from), "{form}");
    }
}

/// Appends a header, records for the next entry if there are any, and content.
fn entry(out: &mut Vec<u8>, name: &str, size: u64, records: &str, content: &[u8]) {
    if !records.is_empty() {
        entry_of(out, tar::EntryType::XHeader, "records", records.len() as u64, records.as_bytes());
    }
    entry_of(out, tar::EntryType::Regular, name, size, content);
}

fn entry_of(out: &mut Vec<u8>, kind: tar::EntryType, name: &str, size: u64, content: &[u8]) {
    let mut header = tar::Header::new_ustar();
    header.set_entry_type(kind);
    header.set_path(name).expect("short");
    header.set_mode(0o644);
    header.set_mtime(7);
    header.set_size(size);
    header.set_cksum();
    out.extend_from_slice(header.as_bytes());
    out.extend_from_slice(content);
    out.resize(out.len().next_multiple_of(512), 0);
}

/// An archive inside a file must never be read as a part of the outer archive, regardless of the sizes in the headers.
#[test]
fn contradictory_sizes_mean_the_same_as_for_gnu_tar() {
    if !skep_testkit::has_root() {
        return;
    }
    let mut inner = Vec::new();
    entry(&mut inner, "hidden", 3, "", b"bad");
    let record = |size: usize| {
        let text = format!(" size={size}\n");
        // The length counts its own digits.
        let length = (1..).find(|n: &usize| n.to_string().len() + text.len() == *n).expect("a length");
        format!("{length}{text}")
    };
    let scratch = Scratch::new("sizes");
    for (case, size, records) in [
        ("the record is right", 0, record(inner.len())),
        ("the header is right", inner.len(), String::new()),
        ("the record hides nothing", inner.len(), record(0)),
    ] {
        let mut archive = Vec::new();
        entry(&mut archive, "outer", size as u64, &records, &inner);
        entry(&mut archive, "last", 4, "", b"good");
        archive.resize(archive.len() + 1024, 0);
        let (ours, theirs) = (scratch.dir(&format!("ours-{case}")), scratch.dir(&format!("theirs-{case}")));
        let file = scratch.0.join("archive.tar");
        fs::write(&file, &archive).expect("written");
        unpack(&archive[..], &ours).expect("unpacked");
        assert!(Command::new("tar").arg("-xpf").arg(&file).arg("-C").arg(&theirs).status().expect("GNU tar runs").success());
        assert_eq!(list(&ours), list(&theirs), "{case}");
    }
}

#[test]
fn sparse_files_of_gnu_tar_are_restored() {
    let scratch = Scratch::new("sparse");
    let from = scratch.dir("from");
    let file = fs::File::create(from.join("disk")).expect("created");
    file.set_len(3 << 20).expect("a hole");
    std::os::unix::fs::FileExt::write_all_at(&file, b"begin", 0).expect("written");
    std::os::unix::fs::FileExt::write_all_at(&file, b"middle", 1_500_000).expect("written");
    for version in ["", "0.0", "0.1", "1.0"] {
        let (archive, to) = (scratch.0.join("archive.tar"), scratch.dir(&format!("to{version}")));
        let mut tar = Command::new("tar");
        match version {
            "" => tar.arg("--format=gnu"),
            version => tar.arg("--format=pax").arg(format!("--sparse-version={version}")),
        };
        assert!(tar.arg("-Scf").arg(&archive).arg("-C").arg(&from).arg("disk").status().expect("GNU tar runs").success());
        let packed = fs::read(&archive).expect("read");
        assert!(packed.len() < 1 << 20, "{version}: the archive has the holes");
        unpack(&packed[..], &to).expect("unpacked");
        assert!(fs::read(to.join("disk")).expect(version) == fs::read(from.join("disk")).expect("read"), "{version}");
        assert_eq!(fs::read_dir(&to).expect("read").count(), 1, "{version}");
    }
}

#[test]
fn extract_as_renames_the_top_level_entry() {
    let scratch = Scratch::new("names");
    let from = scratch.dir("tree");
    make_tree(&from);
    let root = open_root(&scratch.0).expect("a root");
    for (packed, from_name, new_name) in
        [("/tree", "tree", "new"), ("/tree/.", ".", "new"), ("/tree", "tree", ""), ("/tree/.", ".", "")]
    {
        let to = scratch.dir("to");
        let mut archive = Vec::new();
        pack(&root, Path::new(packed), &mut archive).expect("packed");
        let rename = Some((Path::new(from_name), Path::new(new_name)));
        extract_as(&archive[..], &open_root(&to).expect("a root"), Path::new(""), Extract::default(), rename)
            .expect("unpacked");
        assert_eq!(list(&to.join(new_name)), list(&from), "{packed} {new_name}");
        fs::remove_dir_all(&to).expect("removed");
    }
    let mut archive = Vec::new();
    pack_as(&root, Path::new("/tree/plain"), b"called", &mut archive).expect("packed");
    let to = scratch.dir("to");
    extract(&archive[..], &open_root(&to).expect("a root"), Path::new(""), Extract::default()).expect("unpacked");
    assert_eq!(fs::read_to_string(to.join("called")).expect("there"), "one\n");
    let mut archive = Vec::new();
    pack_all(&open_root(&from).expect("a root"), &mut archive).expect("packed");
    let to = scratch.dir("all");
    extract(&archive[..], &open_root(&to).expect("a root"), Path::new(""), Extract::default()).expect("unpacked");
    assert_eq!(list(&to), list(&from));
}

#[test]
fn symlinks_stay_inside_the_root_and_file_types_are_kept() {
    let scratch = Scratch::new("inside");
    let (inside, outside) = (scratch.dir("root"), scratch.dir("outside"));
    fs::write(outside.join("secret"), "secret").expect("written");
    fs::create_dir(inside.join("dir")).expect("made");
    symlink(&outside, inside.join("out")).expect("linked");
    symlink("../../../outside", inside.join("dir/up")).expect("linked");
    symlink("dir", inside.join("in")).expect("linked");
    let root = open_root(&inside).expect("a root");
    for path in ["/out/secret", "/dir/up/secret", "/../outside/secret"] {
        assert!(pack(&root, Path::new(path), std::io::sink()).is_err(), "{path}");
    }
    assert_eq!(stat(&root, Path::new("/in")).expect("there").link, "/dir");
    assert_eq!(stat(&root, Path::new("/dir/up")).expect("there").link, "/outside");
    for (path, name) in [("/", "/"), ("/./", "."), ("/dir", "dir"), ("/dir/", "dir"), ("/dir/.", "."), ("/dir/.//", ".")] {
        assert_eq!(stat(&root, Path::new(path)).expect("there").name, name, "{path}");
    }
    // A file over a directory, and a directory over a file.
    let (files, dirs) = (scratch.dir("files"), scratch.dir("dirs/x"));
    fs::write(files.join("dir"), "").expect("written");
    let keep = Extract { keep_kinds: true, ..Extract::default() };
    let mut archive = Vec::new();
    pack_all(&open_root(&files).expect("a root"), &mut archive).expect("packed");
    let refused = extract(&archive[..], &root, Path::new("/"), keep).expect_err("a directory is there");
    assert!(refused.to_string().contains("cannot overwrite directory"), "{refused}");
    fs::write(inside.join("x"), "").expect("written");
    let mut archive = Vec::new();
    pack_all(&open_root(dirs.parent().expect("it has one")).expect("a root"), &mut archive).expect("packed");
    let refused = extract(&archive[..], &root, Path::new("/"), keep).expect_err("a file is there");
    assert!(refused.to_string().contains("cannot overwrite non-directory"), "{refused}");
}

#[test]
fn files_of_the_engine_do_not_change_their_directory() {
    let scratch = Scratch::new("engine");
    let (upper, lower) = (scratch.dir("upper"), scratch.dir("lower"));
    let etc = fs::File::open(scratch.dir("lower/etc")).expect("opened");
    etc.set_modified(std::time::UNIX_EPOCH).expect("a time in the past");
    let changed = || changes(&upper, std::slice::from_ref(&lower)).expect("read").len();
    fs::write(scratch.dir("upper/etc").join("hosts"), "").expect("written");
    assert_eq!(changed(), 0);
    fs::write(upper.join("etc/motd"), "").expect("written");
    assert_eq!(changed(), 2, "the file and its directory");
}

#[test]
fn a_writable_layer_lists_and_packs_its_changes() {
    let scratch = Scratch::new("layer");
    let (upper, lower) = (scratch.dir("upper"), scratch.dir("lower"));
    for (dir, files) in
        [(&lower, &["etc/passwd", "etc/hosts", "bin/a", "bin/b"][..]), (&upper, &["etc/passwd", "root/new", "etc/resolv.conf"])]
    {
        for f in files {
            fs::create_dir_all(dir.join(f).parent().expect("it has one")).expect("made");
            fs::write(dir.join(f), if f.ends_with("conf") { "" } else { "text" }).expect("written");
        }
    }
    let listed = || -> Vec<String> {
        let letter = |k| match k {
            TreeChangeKind::Modified => 'C',
            TreeChangeKind::Added => 'A',
            TreeChangeKind::Deleted => 'D',
        };
        let all = changes(&upper, std::slice::from_ref(&lower)).expect("read");
        all.iter().map(|c| format!("{} {}", letter(c.kind), c.path.display())).collect()
    };
    let all = listed();
    for line in ["C /etc/passwd", "A /root", "A /root/new"] {
        assert!(all.iter().any(|l| l == line), "{line}: {all:?}");
    }
    assert!(!all.iter().any(|l| l.contains("resolv")), "{all:?}");
    // An image without /etc gets this directory from the engine.
    fs::create_dir_all(upper.join("empty/etc")).expect("made");
    fs::write(upper.join("empty/etc/hosts"), "").expect("written");
    assert!(changes(&upper.join("empty"), &[]).expect("read").is_empty());
    fs::remove_dir_all(upper.join("empty")).expect("removed");
    assert_eq!(size(&upper).expect("read"), 8);
    if !skep_testkit::has_root() {
        return;
    }
    fs::create_dir(upper.join("bin")).expect("made");
    let mode = rustix::fs::Mode::empty();
    rustix::fs::mknodat(rustix::fs::CWD, upper.join("bin/a"), rustix::fs::FileType::CharacterDevice, mode, 0).expect("made");
    assert!(listed().iter().any(|l| l == "D /bin/a"), "{:?}", listed());
    assert!(!listed().iter().any(|l| l == "D /bin/b"), "{:?}", listed());
    // A directory that was deleted and created again hides everything in the old one.
    let opaque = rustix::fs::XattrFlags::empty();
    rustix::fs::setxattr(upper.join("bin"), "trusted.overlay.opaque", b"y", opaque).expect("marked");
    assert!(listed().iter().any(|l| l == "D /bin/b"), "{:?}", listed());
    // Packed as an image layer, it still hides the file after unpacking.
    let mut archive = Vec::new();
    pack_layer(&upper, &mut archive).expect("packed");
    let back = scratch.dir("back");
    unpack(&archive[..], &back).expect("unpacked");
    assert!(list(&back).get("bin/a").is_some_and(|w| w == "other") && !back.join("etc/resolv.conf").exists());
    assert_eq!(fs::read_to_string(back.join("root/new")).expect("there"), "text");
}

#[test]
fn a_sealed_layer_equals_its_unpacked_archive() {
    let scratch = Scratch::new("seal");
    let (upper, to) = (scratch.dir("upper"), scratch.dir("to"));
    make_tree(&upper);
    for dir in ["dev/pts", "dev/shm", "proc", "etc/app", "srv"] {
        fs::create_dir_all(upper.join(dir)).expect("made");
    }
    fs::write(upper.join("etc/hosts"), "").expect("written");
    fs::write(upper.join("etc/hostname"), "own").expect("written");
    let _socket = std::os::unix::net::UnixListener::bind(upper.join("srv/socket")).expect("bound");
    let time = fs::metadata(upper.join("srv")).expect("there").modified().expect("known");
    let mut archive = Vec::new();
    let packed = seal_layer(&upper, &mut archive).expect("packed");
    assert_eq!(unpack(&archive[..], &to).expect("unpacked"), packed);
    let all = list(&upper);
    assert_eq!(all, list(&to));
    assert!(all.contains_key("etc/hostname") && all.contains_key("etc/app") && all.contains_key("srv"), "{all:?}");
    assert!(!all.contains_key("dev") && !all.contains_key("etc/hosts") && !all.contains_key("srv/socket"), "{all:?}");
    assert_eq!(fs::metadata(upper.join("srv")).expect("there").modified().expect("known"), time);
}

#[test]
fn directory_with_several_new_files_is_listed_once() {
    let scratch = Scratch::new("many");
    let (upper, lower) = (scratch.dir("upper"), scratch.dir("lower"));
    let dirs = [scratch.dir("lower/d"), scratch.dir("upper/d")].map(|dir| fs::File::open(dir).expect("opened"));
    for number in 0..3 {
        fs::write(upper.join(format!("d/{number}")), "").expect("written");
        fs::create_dir_all(upper.join(format!("new/{number}"))).expect("made");
    }
    dirs.iter().for_each(|dir| dir.set_modified(std::time::UNIX_EPOCH).expect("the same time"));
    let all = changes(&upper, std::slice::from_ref(&lower)).expect("read");
    let all: Vec<String> = all.iter().map(|c| format!("{:?} {}", c.kind, c.path.display())).collect();
    let expected =
        ["Modified /d", "Added /d/0", "Added /d/1", "Added /d/2", "Added /new", "Added /new/0", "Added /new/1", "Added /new/2"];
    assert_eq!(all, expected);
}

#[test]
fn deep_trees_are_packed_with_a_small_stack() {
    let scratch = Scratch::new("stack");
    let at = |name: &str| scratch.0.join(name);
    // From the bottom to the top, because the whole path would be too long for the kernel.
    fs::create_dir(at("tree")).expect("made");
    for _ in 0..600 {
        fs::create_dir(at("above")).expect("made");
        fs::rename(at("tree"), at("above/directory")).expect("moved");
        fs::rename(at("above"), at("tree")).expect("moved");
    }
    let tree = at("tree");
    let pack = move || {
        pack_all(&open_root(&tree).expect("opened"), std::io::sink()).expect("packed");
        seal_layer(&tree, std::io::sink()).expect("packed")
    };
    let thread = std::thread::Builder::new().stack_size(256 << 10).spawn(pack).expect("started");
    assert_eq!(thread.join().expect("the stack suffices"), 0);
    skep_archive::remove_tree(&at("tree")).expect("deleted");
}
