//! Tests with ordinary layers, and with layers that an attacker would build. Devices and owners need root.

use std::fs;
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, PermissionsExt};

use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};

use super::*;
use crate::remove::remove_tree;

/// A directory that is removed at the end of the test.
struct Scratch(PathBuf);

impl Scratch {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("skep-unpack-{name}-{}", std::process::id()));
        let _ = remove_tree(&path);
        fs::create_dir_all(path.join("layer")).expect("made");
        Self(path)
    }

    fn layer(&self) -> PathBuf {
        self.0.join("layer")
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = remove_tree(&self.0);
    }
}

/// Builds an archive of (type, path, link target or content).
fn archive(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
    let mut out = tar::Builder::new(Vec::new());
    for (kind, path, text) in entries {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(*kind);
        header.set_mode(0o4755);
        header.set_uid(7);
        header.set_gid(8);
        header.set_mtime(1_000);
        // The library refuses malicious names, so they are written into the raw header.
        let raw = path.as_bytes();
        header.as_old_mut().name[..raw.len()].copy_from_slice(raw);
        let data = if matches!(kind, EntryType::Link | EntryType::Symlink) {
            header.as_old_mut().linkname[..text.len()].copy_from_slice(text.as_bytes());
            ""
        } else {
            text
        };
        if matches!(kind, EntryType::Char) {
            header.set_device_major(1).expect("set");
            header.set_device_minor(3).expect("set");
        }
        header.set_size(data.len() as u64);
        header.set_cksum();
        out.append(&header, data.as_bytes()).expect("appended");
    }
    out.into_inner().expect("finished")
}

#[test]
fn archive_may_end_with_the_content_of_its_last_file() {
    if !skep_testkit::has_root() {
        return;
    }
    let whole = archive(&[(EntryType::Regular, "first", "1"), (EntryType::Regular, "last", "content")]);
    let end = 3 * 512 + "content".len();
    for (size, fits) in [(end, true), (end + 1, true), (end - 1, false), (512 + 1, true), (512, false), (2 * 512 + 9, false)] {
        let scratch = Scratch::new("cut");
        let unpacked = unpack(&whole[..size], &scratch.layer());
        assert_eq!(unpacked.is_ok(), fits, "{size} bytes: {unpacked:?}");
        if !fits {
            // A partial file could have filled the disk.
            assert!(!scratch.layer().join("last").exists(), "{size} bytes");
        }
        if size >= end {
            assert_eq!(fs::read_to_string(scratch.layer().join("last")).expect("a file"), "content");
        }
    }
}

#[test]
fn unpack_creates_every_entry_type() {
    if !skep_testkit::has_root() {
        return;
    }
    let scratch = Scratch::new("kinds");
    let bytes = archive(&[
        (EntryType::Directory, "d/", ""),
        (EntryType::Regular, "d/f", "hello"),
        (EntryType::Link, "d/hard", "d/f"),
        (EntryType::Symlink, "d/soft", "f"),
        (EntryType::Fifo, "d/fifo", ""),
        (EntryType::Char, "d/null", ""),
        (EntryType::Regular, "d/.wh.gone", ""),
        (EntryType::Directory, "o/", ""),
        (EntryType::Regular, "o/.wh..wh..opq", ""),
        (EntryType::Regular, "made/on/the/way", "x"),
    ]);
    assert_eq!(unpack(bytes.as_slice(), &scratch.layer()).expect("unpacks"), 6);
    let at = |path: &str| fs::symlink_metadata(scratch.layer().join(path)).expect(path);
    assert_eq!(at("d/f").permissions().mode() & 0o7777, 0o4755);
    assert_eq!((at("d/f").uid(), at("d/f").gid(), at("d/f").mtime(), at("d").mtime()), (7, 8, 1_000, 1_000));
    assert_eq!(at("d/hard").ino(), at("d/f").ino());
    assert!(at("d/soft").file_type().is_symlink());
    assert!(at("d/fifo").file_type().is_fifo());
    assert_eq!(at("d/null").rdev(), makedev(1, 3));
    assert!(at("d/gone").file_type().is_char_device());
    assert_eq!(at("d/gone").rdev(), 0);
    let mut value = [0u8; 4];
    let len = rustix::fs::getxattr(scratch.layer().join("o"), "trusted.overlay.opaque", &mut value[..]).expect("set");
    assert_eq!(&value[..len], b"y");
}

#[test]
fn unpack_never_writes_outside_the_layer() {
    let scratch = Scratch::new("escape");
    fs::write(scratch.0.join("secret"), "kept").expect("written");
    fs::create_dir(scratch.0.join("outside")).expect("made");
    let outside = scratch.0.join("outside").display().to_string();
    let cases: [&[(EntryType, &str, &str)]; 8] = [
        &[(EntryType::Regular, "../secret", "stolen")],
        &[(EntryType::Regular, "a/../../secret", "stolen")],
        &[(EntryType::Symlink, "up", "../.."), (EntryType::Regular, "up/outside/x", "stolen")],
        &[(EntryType::Symlink, "abs", &outside), (EntryType::Regular, "abs/x", "stolen")],
        &[(EntryType::Symlink, "abs", &outside), (EntryType::Link, "hard", "abs/../secret")],
        &[(EntryType::Link, "hard", "../secret")],
        &[(EntryType::Symlink, "f", "../secret"), (EntryType::Regular, "f", "stolen")],
        &[(EntryType::Symlink, "d", &outside), (EntryType::Regular, "d/.wh.x", "")],
    ];
    for case in cases {
        // An error and a file inside the layer are both correct.
        let _ = unpack(archive(case).as_slice(), &scratch.layer());
        assert_eq!(fs::read_to_string(scratch.0.join("secret")).expect("there"), "kept", "{case:?}");
        assert_eq!(fs::read_dir(scratch.0.join("outside")).expect("there").count(), 0, "{case:?}");
        assert_eq!(fs::metadata(scratch.0.join("secret")).expect("there").nlink(), 1, "{case:?}");
    }
}

#[test]
fn later_entries_replace_earlier_ones() {
    if !skep_testkit::has_root() {
        return;
    }
    let scratch = Scratch::new("replace");
    let bytes = archive(&[
        (EntryType::Regular, "x/deep/f", "1"),
        (EntryType::Regular, "x", "file now"),
        (EntryType::Regular, "y", "1"),
        (EntryType::Directory, "y/", ""),
        (EntryType::Symlink, "z", "nowhere"),
        (EntryType::Regular, "z", "2"),
    ]);
    unpack(bytes.as_slice(), &scratch.layer()).expect("unpacks");
    assert_eq!(fs::read_to_string(scratch.layer().join("x")).expect("file"), "file now");
    assert!(scratch.layer().join("y").is_dir());
    assert_eq!(fs::read_to_string(scratch.layer().join("z")).expect("file"), "2");
}

/// An archive with the file `f`, whose header `edit` changes.
fn with_header(edit: impl Fn(&mut tar::OldHeader)) -> Vec<u8> {
    let mut header = tar::Header::new_ustar();
    header.set_path("f").expect("short");
    header.set_size(3);
    edit(header.as_old_mut());
    header.set_cksum();
    let mut out = tar::Builder::new(Vec::new());
    out.append(&header, &b"new"[..]).expect("appended");
    out.into_inner().expect("finished")
}

#[test]
fn blank_header_fields_mean_zero() {
    if !skep_testkit::has_root() {
        return;
    }
    let scratch = Scratch::new("blank");
    let bytes = with_header(|header| {
        for field in [&mut header.mode, &mut header.uid, &mut header.gid] {
            field.fill(b' ');
        }
        header.mtime.fill(0);
    });
    unpack(bytes.as_slice(), &scratch.layer()).expect("unpacks");
    let file = fs::metadata(scratch.layer().join("f")).expect("there");
    assert_eq!((file.permissions().mode() & 0o7777, file.uid(), file.gid(), file.mtime()), (0, 0, 0, 0));
}

#[test]
fn malformed_header_changes_nothing() {
    let scratch = Scratch::new("malformed");
    fs::write(scratch.layer().join("f"), "old").expect("written");
    unpack(with_header(|header| header.mode = *b"mode 644").as_slice(), &scratch.layer()).expect_err("no mode");
    assert_eq!(fs::read_to_string(scratch.layer().join("f")).expect("kept"), "old");
}

#[test]
fn unpack_survives_random_bytes() {
    let scratch = Scratch::new("noise");
    for len in [1usize, 511, 512, 513, 4_000] {
        let noise: Vec<u8> = (0..len).map(|i| (i * 131 % 251) as u8).collect();
        let _ = unpack(noise.as_slice(), &scratch.layer());
    }
}

#[test]
fn paths_may_go_back_inside_the_archive() {
    if !skep_testkit::has_root() {
        return;
    }
    let scratch = Scratch::new("back");
    let bytes = archive(&[(EntryType::Regular, "dir/../foo", "1"), (EntryType::Regular, "./a/b/../../bar", "2")]);
    unpack(bytes.as_slice(), &scratch.layer()).expect("unpacks");
    assert_eq!(fs::read_to_string(scratch.layer().join("foo")).expect("there"), "1");
    assert_eq!(fs::read_to_string(scratch.layer().join("bar")).expect("there"), "2");
    let error = unpack(archive(&[(EntryType::Regular, "a/../../x", "")]).as_slice(), &scratch.layer()).expect_err("outside");
    assert!(error.to_string().contains("path leaves the layer"), "{error}");
}

/// An archive with the file `sparse`, which has `size` bytes, of which only the last three are data.
fn sparse(size: u64) -> Vec<u8> {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(EntryType::GNUSparse);
    header.set_path("sparse").expect("short");
    header.set_size(3);
    header.set_mode(0o644);
    let octal = |field: &mut [u8], value: u64| field.copy_from_slice(format!("{value:011o}\0").as_bytes());
    let gnu = header.as_gnu_mut().expect("this format");
    octal(&mut gnu.realsize, size);
    octal(&mut gnu.sparse[0].offset, size - 3);
    octal(&mut gnu.sparse[0].numbytes, 3);
    header.set_cksum();
    let mut out = tar::Builder::new(Vec::new());
    out.append(&header, &b"end"[..]).expect("appended");
    out.into_inner().expect("finished")
}

#[test]
fn sparse_files_keep_their_holes_and_count_as_a_whole() {
    if !skep_testkit::has_root() {
        return;
    }
    let scratch = Scratch::new("sparse");
    let size = 4 << 30;
    assert_eq!(unpack(sparse(size).as_slice(), &scratch.layer()).expect("unpacks"), size);
    let file = File::open(scratch.layer().join("sparse")).expect("there");
    let stat = file.metadata().expect("open");
    assert_eq!(stat.len(), size);
    assert!(stat.blocks() * 512 < 1 << 20, "{} blocks", stat.blocks());
    let mut end = [0; 4];
    file.read_exact_at(&mut end, size - 4).expect("readable");
    assert_eq!(&end, b"\0end");
    let root = open_root(&scratch.layer()).expect("a directory");
    for (max, fits) in [(size, true), (size - 1, false)] {
        let how = Extract { max_size: Some(max), ..Extract::default() };
        assert_eq!(extract(sparse(size).as_slice(), &root, Path::new(""), how).is_ok(), fits, "{max}");
    }
}

/// An archive with the set-user-ID program `f`, which has extended attributes.
fn with_attributes(keys: &[&str]) -> Vec<u8> {
    let mut out = tar::Builder::new(Vec::new());
    // Version 2 of file capabilities; the value has a line break.
    let value = [&[0, 0, 0, 2, 10][..], &[0; 15]].concat();
    let keys: Vec<String> = keys.iter().map(|key| format!("SCHILY.xattr.{key}")).collect();
    out.append_pax_extensions(keys.iter().map(|key| (key.as_str(), value.as_slice()))).expect("appended");
    let mut header = tar::Header::new_ustar();
    header.set_path("f").expect("short");
    header.set_size(0);
    header.set_mode(0o6755);
    header.set_cksum();
    out.append(&header, io::empty()).expect("appended");
    out.into_inner().expect("finished")
}

fn has_attribute(path: &Path, key: &str) -> bool {
    rustix::fs::getxattr(path, key, &mut [0u8; 64][..]).is_ok()
}

#[test]
fn archives_cannot_set_attributes_of_overlayfs() {
    if !skep_testkit::has_root() {
        return;
    }
    let scratch = Scratch::new("overlay");
    let bytes =
        with_attributes(&["trusted.overlay.redirect", "trusted.overlay.opaque", "trusted.other", "security.capability"]);
    unpack(bytes.as_slice(), &scratch.layer()).expect("unpacks");
    let file = scratch.layer().join("f");
    assert!(has_attribute(&file, "trusted.other") && has_attribute(&file, "security.capability"));
    assert!(!has_attribute(&file, "trusted.overlay.redirect") && !has_attribute(&file, "trusted.overlay.opaque"));
}

#[test]
fn privileges_can_be_dropped() {
    if !skep_testkit::has_root() {
        return;
    }
    let scratch = Scratch::new("privileges");
    let root = open_root(&scratch.layer()).expect("a directory");
    let bytes = [with_attributes(&["security.capability"]), archive(&[(EntryType::Char, "device", "")])];
    for (drop_privileges, program, device) in [(false, 0o6755, 0o4755), (true, 0o755, 0o600)] {
        let how = Extract { drop_privileges, owner: Some((0, 0)), ..Extract::default() };
        for bytes in &bytes {
            extract(bytes.as_slice(), &root, Path::new(""), how).expect("unpacks");
        }
        let mode = |name: &str| fs::metadata(scratch.layer().join(name)).expect("there").permissions().mode() & 0o7777;
        assert_eq!((mode("f"), mode("device")), (program, device));
        assert_eq!(has_attribute(&scratch.layer().join("f"), "security.capability"), !drop_privileges);
    }
}

#[test]
fn links_do_not_lead_to_deeper_trees_than_paths() {
    if !skep_testkit::has_root() {
        return;
    }
    let scratch = Scratch::new("deep");
    let mut out = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(0);
    header.set_mode(0o755);
    // 1,000 bytes each.
    let (below, mut top) = (vec!["d".repeat(199); 5].join("/"), String::new());
    for hop in 0..6 {
        let directory = format!("{top}{below}");
        header.set_entry_type(EntryType::Directory);
        out.append_data(&mut header, &directory, io::empty()).expect("appended");
        header.set_entry_type(EntryType::Symlink);
        out.append_link(&mut header, format!("link{hop}"), &directory).expect("appended");
        top = format!("link{hop}/");
    }
    let bytes = out.into_inner().expect("finished");
    let error = unpack(bytes.as_slice(), &scratch.layer()).expect_err("too deep").to_string();
    assert!(error.contains("nested too deeply"), "{error}");
}

#[test]
fn directories_get_their_times_when_their_content_is_complete() {
    let scratch = Scratch::new("times");
    let root = open_root(&scratch.layer()).expect("a directory");
    for dir in ["a/b", "c"] {
        fs::create_dir_all(scratch.layer().join(dir)).expect("made");
    }
    let time = rustix::fs::Timespec { tv_sec: 7, tv_nsec: 0 };
    let time = Timestamps { last_access: time, last_modification: time };
    let mut times = Times::default();
    times.add(&root, "a".into(), time.clone()).expect("added");
    times.add(&root, "c".into(), time.clone()).expect("added");
    times.size = MAX_TIMES;
    times.add(&root, "a/b".into(), time).expect("added");
    let modified = |dir: &str| fs::metadata(scratch.layer().join(dir)).expect("there").mtime() == 7;
    assert_eq!((modified("a"), modified("c"), modified("a/b")), (false, true, false));
    times.apply(&root, |_| true).expect("set");
    assert!(modified("a") && modified("a/b"));
}

/// Names and link targets that lead to each other, outside, and nowhere.
fn path() -> impl Strategy<Value = String> {
    let part = prop::sample::select(vec!["a", "b", "c", "..", ".", "", ".wh.a", ".wh..wh..opq", "outside"]);
    (any::<bool>(), prop::collection::vec(part, 1..5))
        .prop_map(|(is_absolute, parts)| format!("{}{}", if is_absolute { "/" } else { "" }, parts.join("/")))
}

#[test]
fn random_archives_stay_inside_the_layer() {
    use EntryType::{Char, Directory, Fifo, Link, Regular, Symlink};
    let kind = prop::sample::select(vec![Regular, Directory, Symlink, Symlink, Link, Fifo, Char]);
    let entries = prop::collection::vec((kind, path(), path()), 1..12);
    let config = ProptestConfig { cases: 500, failure_persistence: None, ..ProptestConfig::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::from_seed(RngAlgorithm::ChaCha, &[7; 32]));
    let scratch = Scratch::new("random");
    fs::create_dir(scratch.0.join("outside")).expect("made");
    fs::write(scratch.0.join("outside/a"), "kept").expect("written");
    let state = || {
        let names = |dir: &Path| fs::read_dir(dir).expect("there").count();
        let file = fs::metadata(scratch.0.join("outside/a")).expect("there");
        (names(&scratch.0), names(&scratch.0.join("outside")), file.mode(), file.nlink(), file.len(), file.uid())
    };
    let before = state();
    let result = runner.run(&entries, |entries| {
        let entries: Vec<_> = entries.iter().map(|(kind, path, text)| (*kind, path.as_str(), text.as_str())).collect();
        for how in [true, false] {
            let root = open_root(&scratch.layer()).expect("a directory");
            // An error and a file inside the layer are both correct.
            let how = Extract { whiteouts: how, keep_kinds: !how, ..Extract::default() };
            let _ = extract(archive(&entries).as_slice(), &root, Path::new(""), how);
            prop_assert_eq!(state(), before);
            remove_tree(&scratch.layer()).expect("deleted");
            prop_assert_eq!(state().1, before.1);
            fs::create_dir(scratch.layer()).expect("made");
        }
        Ok(())
    });
    result.expect("nothing outside has changed");
}
