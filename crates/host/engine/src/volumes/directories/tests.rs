//! Directories that are adopted, lost and replaced.

#![allow(clippy::unwrap_used)]

use skep_types::MoveId;
use skep_types::stamp::{Admission, ClaimedFiles};

use super::*;

/// Returns the claim for the files that a store reports.
fn claim_of(volumes: &VolumeStore, generation: u64) -> VolumeClaim {
    let stamp = volumes.report().by_name["v"].files.unwrap().stamp;
    VolumeClaim { name: "v".to_owned(), generation, files: ClaimedFiles::Stamped(stamp) }
}

#[test]
fn only_the_adopted_directory_has_the_files_of_its_volume() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("shop/data");
    let away = root.path().join("away");
    let volumes = VolumeStore::open(root.path()).unwrap();
    volumes.adopt_directory("v", path.to_str().unwrap()).unwrap();
    fs::write(path.join("rows"), "orders").unwrap();
    let claim = claim_of(&volumes, 1);
    volumes.claim(&claim).unwrap();
    assert_eq!(fs::read_to_string(root.path().join("volumes/v/_data/rows")).unwrap(), "orders");

    fs::rename(&path, &away).unwrap();
    let volumes = VolumeStore::open(root.path()).unwrap();
    assert_eq!((volumes.report().by_name["v"].files, Path::new(&volumes.get("v").unwrap().mountpoint)), (None, &*path));
    assert!(volumes.claim(&claim).is_err() && !path.exists());
    fs::create_dir(&path).unwrap();
    assert!(
        volumes.claim(&claim).is_err() && volumes.require_own_directory("v").is_err() && volumes.report().by_name["v"].is_empty
    );
    fs::rename(&away, &path).unwrap();
    volumes.claim(&claim).unwrap();

    // A user chooses a new directory.
    fs::rename(&path, &away).and_then(|()| fs::create_dir(&path)).unwrap();
    let next = claim_of(&volumes, 2);
    volumes.claim(&next).unwrap();
    assert!(volumes.require_own_directory("v").is_ok() && volumes.claim(&claim).is_err() && volumes.claim(&next).is_ok());
}

#[test]
fn missing_parents_of_restored_files_get_their_former_access_or_are_private() {
    let root = tempfile::tempdir().unwrap();
    let [home, shop, data] = ["home", "home/shop", "home/shop/data"].map(|path| root.path().join(path));
    let access = |path: &Path| Directory::open(path).and_then(|dir| dir.access()).unwrap();
    let lost = VolumeStore::open(&root.path().join("lost")).unwrap();
    lost.adopt_directory("v", data.to_str().unwrap()).unwrap();
    let (uid, gid, _) = access(&shop);
    let former = (if uid == 0 { 1500 } else { uid }, gid, 0o750);
    Directory::open(&shop).unwrap().set_access(former).unwrap();
    let mut parents = lost.parents("v");
    parents.remove(home.to_str().unwrap()).unwrap();
    fs::remove_dir_all(&home).unwrap();

    let volumes = VolumeStore::open(&root.path().join("new")).unwrap();
    volumes.adopt_if_free("v", data.to_str().unwrap(), &parents).unwrap();
    assert_eq!((access(&home), access(&shop)), ((uid, gid, 0o700), former));
}

#[test]
fn restore_does_not_offer_another_directory_or_none_as_the_files() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("data");
    let volumes = VolumeStore::open(root.path()).unwrap();
    volumes.adopt_directory("v", path.to_str().unwrap()).unwrap();
    volumes.claim(&claim_of(&volumes, 1)).unwrap();
    let claim = claim_of(&volumes, 1);
    let origin = claim.files.origin().unwrap();
    // The managers change their record for `Discarded`.
    let as_reported = || claim.admit(&volumes.report().by_name["v"]);
    let replace = |away: &str| {
        fs::rename(&path, root.path().join(away)).unwrap();
        assert_eq!(as_reported(), Admission::Refused, "no directory, {away}");
        fs::create_dir(&path).unwrap();
        assert_eq!(as_reported(), Admission::Refused, "another directory, {away}");
    };

    // The first step of a restore.
    volumes.discard_stamp("v", volumes.get("v").ok().as_ref()).unwrap();
    replace("during the restore");
    fs::create_dir_all(volumes.received(MoveId(1), "v")).unwrap();
    volumes.install_restored(MoveId(1), "v", origin).unwrap();
    assert_eq!(as_reported(), Admission::Granted(Some(origin)));
    // As when the host starts without its disk, before a task has used the restored files.
    replace("after the restore");
}

#[test]
fn moved_directory_keeps_its_stamp_and_outlives_its_volume() {
    let root = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| root.path().join(name));
    let volumes = VolumeStore::open(root.path()).unwrap();
    volumes.adopt_directory("v", old.to_str().unwrap()).unwrap();
    fs::write(old.join("rows"), "orders").unwrap();
    let claim = claim_of(&volumes, 1);
    fs::rename(&old, &new).unwrap();
    volumes.adopt_directory("v", new.to_str().unwrap()).unwrap();
    volumes.claim(&claim).unwrap();
    volumes.retire(MoveId(1), "v").unwrap();
    volumes.remove("v", false, &[]).unwrap();
    assert!(new.join("rows").exists() && volumes.report().directories.is_empty());
}

#[test]
fn volume_with_files_in_the_data_root_gets_no_directory() {
    let root = tempfile::tempdir().unwrap();
    let volumes = VolumeStore::open(root.path()).unwrap();
    let (info, _) = volumes.create(VolumeParameters { name: "v".to_owned(), ..VolumeParameters::default() }).unwrap();
    fs::write(Path::new(&info.mountpoint).join("rows"), "orders").unwrap();
    let error = volumes.adopt_directory("v", root.path().join("data").to_str().unwrap()).unwrap_err();
    assert!(error.message.contains("has other files") && volumes.get("v").unwrap() == info, "{error}");
}
