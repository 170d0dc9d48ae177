//! Replacements that are completed, cancelled and interrupted, on the disk of the data root and on another one.

#![allow(clippy::unwrap_used)]

use std::os::unix::fs::{MetadataExt, PermissionsExt};

use tempfile::TempDir;

use super::*;

const MOVE: MoveId = MoveId(7);

/// A volume `v` whose directory has the file `old`, and received files with `new`.
struct Host {
    root: TempDir,
    dir: TempDir,
    volumes: VolumeStore,
}

impl Host {
    fn both() -> [Self; 2] {
        let on = |parent| Self::of(tempfile::tempdir().unwrap(), tempfile::tempdir_in(parent).unwrap());
        [std::env::temp_dir(), "/dev/shm".into()].map(on)
    }

    fn of(root: TempDir, dir: TempDir) -> Self {
        let volumes = VolumeStore::open(root.path()).unwrap();
        fs::write(dir.path().join("old"), "1").unwrap();
        volumes.adopt_directory("v", dir.path().to_str().unwrap()).unwrap();
        let received = volumes.received(MOVE, "v");
        fs::create_dir_all(received.join("new")).and_then(|()| fs::write(received.join("new/rows"), "2")).unwrap();
        fs::set_permissions(received, PermissionsExt::from_mode(0o750)).unwrap();
        Self { root, dir, volumes }
    }

    fn names(&self) -> Vec<String> {
        fs::read_dir(self.dir.path()).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    fn has_files(&self) -> bool {
        self.volumes.report().by_name["v"].files.is_some()
    }

    /// Leaves the state of a daemon that was killed after some steps.
    fn interrupt(&mut self, steps: usize) {
        let incoming = self.root.path().join("volumes/v").join(INCOMING);
        let aside = self.volumes.kept(MOVE, "v").join("_data");
        let replacement =
            Replacement { id: MOVE, source: Some(incoming.clone()), aside: Some(aside.clone()), is_emptied: steps > 2 };
        self.volumes.record_step("v", Some(replacement)).unwrap();
        if steps > 0 {
            fs::rename(self.volumes.received(MOVE, "v"), incoming).unwrap();
        }
        if steps > 1 {
            fs::create_dir_all(&aside).and_then(|()| fs::write(aside.join("old"), "1")).unwrap();
            if !self.volumes.directory("v").unwrap().directory.is_on_other_disk {
                fs::remove_file(self.dir.path().join("old")).unwrap();
            }
        }
        self.volumes = VolumeStore::open(self.root.path()).unwrap();
        assert!(!self.has_files());
    }
}

#[test]
fn replaced_files_of_a_user_do_not_expire() {
    for host in Host::both() {
        host.volumes.install(MOVE, "v").unwrap();
        let kept = host.volumes.find_kept(MOVE, "v").unwrap();
        fs::rename(&kept, kept.with_file_name(format!("v@1@{MOVE}"))).unwrap();
        host.volumes.expire();
        assert!(host.volumes.all_kept().iter().any(|kept| kept.is_lasting && kept.path.join("old").exists()));
    }
}

#[test]
fn received_files_arrive_in_the_same_directory_until_the_move_is_cancelled() {
    for host in Host::both() {
        let before = fs::metadata(host.dir.path()).unwrap();
        for _ in 0..2 {
            host.volumes.install(MOVE, "v").unwrap();
        }
        let after = fs::metadata(host.dir.path()).unwrap();
        assert_eq!((host.names(), after.ino(), after.mode() & 0o777), (vec!["new".to_owned()], before.ino(), 0o750));
        assert!(host.volumes.all_kept()[0].path.join("old").exists());
        assert_eq!(host.volumes.report().by_name["v"].files.unwrap().installed, Some(MOVE));
        for _ in 0..2 {
            host.volumes.uninstall(MOVE, "v").unwrap();
        }
        assert_eq!((host.names(), fs::metadata(host.dir.path()).unwrap().mode()), (vec!["old".to_owned()], before.mode()));
        assert_eq!(host.volumes.report().by_name["v"].files.unwrap().installed, None);
    }
}

#[test]
fn interrupted_replacement_is_completed_or_taken_back() {
    for (steps, is_cancelled) in (0..4).flat_map(|steps| [(steps, false), (steps, true)]) {
        for mut host in Host::both() {
            host.interrupt(steps);
            if is_cancelled {
                host.volumes.uninstall(MOVE, "v").unwrap();
            }
            host.volumes.complete_replacements();
            let is_new = steps > 0 && !is_cancelled;
            assert_eq!(host.names(), [if is_new { "new" } else { "old" }], "{steps} {is_cancelled}");
            assert!(host.has_files() && host.volumes.has_installed(MOVE, "v") == is_new, "{steps} {is_cancelled}");
            assert!(!is_new || host.volumes.all_kept()[0].path.join("old").exists());
        }
    }
}

#[test]
fn deleted_directory_is_created_for_received_files() {
    for host in Host::both() {
        fs::remove_dir_all(host.dir.path()).unwrap();
        host.volumes.install(MOVE, "v").unwrap();
        assert!(host.names() == ["new"] && host.volumes.require_own_directory("v").is_ok());
    }
}

#[test]
fn single_file_is_replaced_and_nothing_beside_it() {
    const NAME: &str = "db-0123abcd.file";
    for host in Host::both() {
        let file = host.dir.path().join("db");
        fs::write(&file, "1").unwrap();
        host.volumes.adopt_directory(NAME, file.to_str().unwrap()).unwrap();
        let mode = || fs::metadata(host.dir.path()).unwrap().mode();
        let state = || (fs::read_to_string(&file).unwrap(), host.names().len(), mode());
        let (before, received) = (mode(), host.volumes.received(MOVE, NAME));
        fs::create_dir(&received).and_then(|()| fs::write(received.join(".env"), "")).unwrap();
        fs::set_permissions(&received, PermissionsExt::from_mode(0o777)).unwrap();
        assert!(host.volumes.install(MOVE, NAME).is_err(), "the copy lacks the file");
        fs::write(received.join("db"), "2").unwrap();
        host.volumes.install(MOVE, NAME).unwrap();
        assert_eq!(state(), ("2".to_owned(), 2, before));
        let kept = &host.volumes.all_kept()[0].path;
        assert_eq!((fs::read_to_string(kept.join("db")).unwrap().as_str(), fs::read_dir(kept).unwrap().count()), ("1", 1));
        host.volumes.uninstall(MOVE, NAME).unwrap();
        assert_eq!(state(), ("1".to_owned(), 2, before));

        let origin = || host.volumes.report().by_name[NAME].files.map(|files| files.stamp.origin);
        let first = origin();
        fs::rename(host.dir.path().join("old"), &file).unwrap();
        assert_eq!(origin(), first, "editors replace files");
        fs::remove_file(&file).and_then(|()| std::os::unix::fs::symlink("/etc/passwd", &file)).unwrap();
        assert!(origin().is_none() && host.volumes.adopt_directory(NAME, file.to_str().unwrap()).is_err());
        fs::remove_file(&file).unwrap();
        host.volumes.adopt_directory(NAME, file.to_str().unwrap()).unwrap();
        assert!(origin().is_some() && origin() != first, "an empty file must not displace the backups");
    }
}

#[test]
fn directory_keeps_its_files_if_the_new_ones_do_not_fit() {
    use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};

    let (root, dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    if mount("small", dir.path(), "tmpfs", MountFlags::empty(), c"size=1m").is_err() {
        return skep_testkit::skip("needs root");
    }
    let host = Host::of(root, dir);
    let received = host.volumes.received(MOVE, "v");
    fs::write(received.join("large"), vec![1; 2 << 20]).unwrap();
    let result = (host.volumes.install(MOVE, "v").is_err(), host.names(), host.has_files());
    let removed = host.volumes.remove("v", false, &[]);
    unmount(host.dir.path(), UnmountFlags::DETACH).unwrap();
    assert_eq!(result, (true, vec!["old".to_owned()], true));
    assert!(removed.is_ok() && received.join("large").exists());
}
