//! The same random calls on a mount and on a plain directory, also while the server is killed or upgraded.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, lchown, symlink};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rustix::fs::{CWD, FallocateFlags, FileType, Mode, OFlags, RenameFlags, XattrFlags};
use skep_archive::pass::FileList;
use skep_journal::control::Request;
use skep_testkit::{has_root, wait};
use skep_types::journal::SyncRule;

use crate::pair::{PROGRAM, Pair, list, same};

/// Makes one call that follows from a seed. Returns what a program would see.
pub(crate) fn call(root: &Path, open: &mut Vec<File>, seed: u64) -> io::Result<String> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut path =
        || (0..rng.random_range(1..4)).fold(root.to_owned(), |dir, _| dir.join(["a", "b", "c"][rng.random_range(0..3)]));
    let (path, other) = (path(), path());
    let longest = 2u64 << rng.random_range(0..18);
    let (offset, length) = (rng.random_range(0..300_000u64), rng.random_range(1..longest));
    let file = open.get(rng.random_range(0..8)).ok_or(io::Error::from(io::ErrorKind::NotFound));
    let is_plain = fs::symlink_metadata(&path).map_or(true, |found| found.is_file() || found.is_dir());
    match rng.random_range(0..26) {
        0..=2 => fs::create_dir(path)?,
        3..=5 if is_plain => {
            let flags = OFlags::RDWR
                | OFlags::CREATE
                | [OFlags::TRUNC, OFlags::EXCL, OFlags::DSYNC, OFlags::empty()][offset as usize % 4];
            open.insert(0, rustix::fs::open(path, flags, Mode::from_raw_mode(0o640))?.into());
            open.truncate(8);
        }
        6..=9 => file?.write_all_at(&vec![seed as u8; length as usize], offset)?,
        10 => file?.set_len(offset)?,
        11 => {
            let flags = [FallocateFlags::empty(), FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE][offset as usize % 2];
            rustix::fs::fallocate(file?, flags, offset, length)?;
        }
        12 => file?.sync_all()?,
        13 => {
            let mut bytes = vec![0; length as usize];
            let length = file?.read_at(&mut bytes, offset)?;
            return Ok(format!("{length} {:?}", skep_archive::pass::hash(&bytes)));
        }
        14 => fs::remove_file(path)?,
        15 => fs::remove_dir(path)?,
        16 | 17 => fs::rename(path, other)?,
        18 => rustix::fs::renameat_with(CWD, path, CWD, other, RenameFlags::EXCHANGE)?,
        19 if is_plain => fs::hard_link(path, other)?,
        20 if offset % 3 == 0 => symlink("missing", path)?,
        20 if offset % 3 == 1 => rustix::fs::mknodat(CWD, path, FileType::Fifo, Mode::RUSR, 0)?,
        20 => drop(UnixListener::bind(path)?),
        21 if is_plain => fs::set_permissions(path, Permissions::from_mode(offset as u32 % 0o10000))?,
        22 => lchown(path, Some(offset as u32 % 3), Some(length as u32 % 3))?,
        23 if offset % 3 == 0 => rustix::fs::lremovexattr(path, "user.a")?,
        23 => rustix::fs::lsetxattr(
            path,
            "user.a",
            &seed.to_le_bytes(),
            [XattrFlags::CREATE, XattrFlags::empty()][length as usize % 2],
        )?,
        24 => return Ok(fs::read_dir(path)?.count().to_string()),
        _ => {
            let found = file?.metadata()?;
            return Ok(format!("{:?}", (found.len(), found.mode(), found.nlink(), found.uid(), found.gid())));
        }
    }
    Ok(String::new())
}

fn without_times(mut list: FileList) -> FileList {
    list.entries.values_mut().for_each(|entry| entry.time = (0, 0));
    list
}

/// Runs three programs, each in its own directory, while `disturb` is called again and again.
fn compare_calls(pair: &Pair, calls: u64, mut disturb: impl FnMut() + Send) {
    let (plain, is_done) = (pair.dir.path().join("plain"), AtomicBool::new(false));
    let program = |number: u64| {
        let roots = [&pair.volume, &plain].map(|dir| dir.join(number.to_string()));
        roots.iter().for_each(|root| fs::create_dir_all(root).unwrap());
        let mut open = [Vec::new(), Vec::new()];
        for seed in number * calls..(number + 1) * calls {
            let [mounted, expected] =
                [0, 1].map(|side| call(&roots[side], &mut open[side], seed).map_err(|error| error.kind()));
            assert_eq!(mounted, expected, "call {seed}");
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                std::thread::sleep(Duration::from_millis(30));
                disturb();
            }
        });
        let results = [0, 1, 2].map(|number| scope.spawn(move || program(number))).map(|thread| thread.join());
        is_done.store(true, Ordering::Relaxed);
        assert!(results.iter().all(Result::is_ok));
    });
    for number in ["0", "1", "2"] {
        same(without_times(list(&pair.below().join(number))), without_times(list(&plain.join(number))));
    }
    same(list(&pair.volume), list(&pair.below()));
}

#[test]
fn calls_have_the_results_of_a_plain_directory_and_reach_the_standby() {
    if !has_root() {
        return;
    }
    let pair = Pair::new(|dir| {
        fs::create_dir(dir.join("old")).unwrap();
        fs::write(dir.join("old/file"), "old").and_then(|()| fs::hard_link(dir.join("old/file"), dir.join("link"))).unwrap();
    });
    fs::rename(pair.volume.join("old"), pair.volume.join("new"))
        .and_then(|()| fs::write(pair.volume.join("link"), "new"))
        .unwrap();
    compare_calls(&pair, 3000, || pair.cut_connections());
    pair.check_copy();
}

#[test]
fn programs_notice_no_crash_of_the_server_or_its_keeper() {
    if !has_root() {
        return;
    }
    let pair = Pair::new(|_| {});
    pair.state(Some(SyncRule::Alone));
    let mut kills = 0;
    compare_calls(&pair, 3000, || {
        kills += 1;
        if kills % 10 == 0 {
            let old = pair.processes(&["keep"]);
            pair.kill(&["keep"]);
            wait("a keeper", || {
                (![old.clone(), Vec::new()].contains(&pair.processes(&["keep"]))).then_some(()).ok_or_else(String::new)
            });
        } else {
            pair.kill(&["start", "resume"]);
        }
        // Its answer shows that both processes have all descriptors.
        pair.state(None);
    });
    assert!(kills > 3 && pair.state(None).journal.is_none(), "a journal cannot continue after a crash");
}

#[test]
fn journal_continues_through_upgrades() {
    if !has_root() {
        return;
    }
    let pair = Pair::new(|_| {});
    let other = pair.dir.path().join("next");
    assert!(Command::new("cp").arg(PROGRAM).arg(&other).status().unwrap().success());
    let (mut programs, mut upgrades) = ([other.clone(), PROGRAM.into()], 0);
    compare_calls(&pair, 3000, || {
        upgrades += usize::from(pair.connect().unwrap().call(&Request::Upgrade(programs[0].clone())).is_err());
        programs.swap(0, 1);
        assert!(pair.state(None).journal.is_some());
    });
    assert!(upgrades > 3);
    pair.check_copy();
}

#[test]
fn users_have_the_rights_of_a_plain_directory() {
    if !has_root() {
        return;
    }
    let pair = Pair::new(|_| {});
    fs::set_permissions(pair.dir.path(), Permissions::from_mode(0o755)).unwrap();
    let script = r#"
        as() { setpriv --reuid 1000 --regid 1000 --groups 2000 sh -c "$1" 2>/dev/null; echo "$1: $?"; }
        acl() { python3 -c 'import os, struct, sys
os.setxattr(sys.argv[1], "system.posix_acl_" + sys.argv[2], struct.pack("<I" + "HHi" * 5, 2, 1, 7, -1, 2, int(sys.argv[3]), 1000, 4, 7, -1, 16, 7, -1, 32, 7, -1))' "$@"; }
        mkdir -m 777 open; mkdir -m 755 closed; mkdir -m 2777 group; chgrp 3000 group; mkdir -m 777 inherits; acl inherits default 5
        touch denied written cut foreign; acl denied access 0; chmod 6777 written cut; chown 1000:3000 foreign
        as 'touch closed/a'; as 'umask 077; touch open/a group/a inherits/a; mkdir group/b inherits/b'; as 'cat denied'
        as 'echo a >> written'; as ': > cut'; as 'chmod 2755 foreign'; as 'chgrp 2000 open/a'; as 'chown 0 open/a'; as 'rm denied'
        find . -mindepth 1 -printf '%p %m %U %G\n' | sort"#;
    let plain = pair.dir.path().join("plain");
    fs::create_dir(&plain).unwrap();
    let [mounted, expected] =
        [&pair.volume, &plain].map(|dir| Command::new("sh").args(["-c", script]).current_dir(dir).output().unwrap());
    let [mounted, expected] =
        [mounted, expected].map(|output| String::from_utf8([output.stdout, output.stderr].concat()).unwrap());
    assert_eq!(mounted, expected);
    assert!(
        expected.contains("cat denied: 1")
            && expected.contains("./written 777")
            && expected.contains("./group/a 600 1000 3000")
    );
    pair.check_copy();
}

#[test]
fn change_below_the_mount_ends_the_journal() {
    if !has_root() {
        return;
    }
    let pair = Pair::new(|dir| fs::write(dir.join("file"), "old").unwrap());
    fs::write(pair.below().join("file"), "new").unwrap();
    wait("the difference", || pair.copy.failure().filter(|(_, differs)| *differs).ok_or_else(String::new));
    fs::write(pair.volume.join("other"), "new").unwrap();
    wait("the end", || pair.state(None).journal.map_or(Ok(()), |journal| Err(format!("{journal:?}"))));
}

#[test]
fn mount_is_refused_where_it_would_miss_changes_and_stays_while_it_is_used() {
    if !has_root() {
        return;
    }
    let pair = Pair::new(|_| {});
    let (client, path) = (pair.connect().unwrap(), pair.dir.path().join("second"));
    fs::create_dir(&path).unwrap();
    let mount = Request::Mount { volume: "w".to_owned(), path: path.clone(), rule: SyncRule::Alone, needs_id_maps: false };
    let writer = File::create(path.join("file")).unwrap();
    assert!(client.call(&mount).unwrap_err().to_string().contains(&format!("process {}", std::process::id())));
    drop(writer);
    let unnamed = tempfile::tempfile_in(&path).unwrap();
    client.call(&mount).unwrap();
    drop(unnamed);
    assert!(rustix::mount::unmount(&path, rustix::mount::UnmountFlags::empty()).is_err());
    let (reader, unmount) =
        (File::open(path.join("file")).unwrap(), Request::Unmount { volume: "w".to_owned(), is_forced: false });
    assert!(client.call(&unmount).is_err());
    drop(reader);
    client.call(&unmount).unwrap();
    fs::remove_file(path.join("file")).and_then(|()| fs::remove_dir(path)).unwrap();
}
