//! Backups that a released program has written. `backups.tar.gz` is its target, and `backup.key` a key only for this test.

use aws_lc_rs::digest::{SHA256, digest};

use super::*;

const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/released");

fn released(commit: &str) -> Bed {
    let mut bed = Bed::new();
    let mut tar = std::process::Command::new("tar");
    tar.arg("xzf").arg(format!("{RELEASED}/{commit}/backups.tar.gz")).arg("--strip-components=1").arg("-C");
    assert!(tar.arg(bed.dir.path().join("target")).status().expect("tar").success());
    bed.key = fs::read_to_string(format!("{RELEASED}/{commit}/backup.key")).expect("the key");
    bed.volume = "saved";
    bed
}

#[test]
fn released_backups_are_restored_and_continued() {
    let bed = released("ef26a38");
    assert_eq!(Repository::volumes(&*bed.storage).expect("listed"), ["dbdata", "dumped.dump", "saved"]);
    restore_and_continue(&bed);
    assert!(bed.repository().backups().expect("listed").iter().all(|backup| backup.origin.is_empty()));
    restore_and_continue(&released("549df71"));
}

#[test]
fn released_groups_and_origins_are_restored() {
    // The files belong to root.
    if !skep_testkit::has_root() {
        return;
    }
    let mut bed = released("549df71");
    let rows =
        |bed: &Bed, backup: &Backup| fs::read_to_string(bed.restore(backup).expect("restored").join("rows")).expect("a file");
    let seq = |last: u32| (1..=last).map(|row| row.to_string() + "\n").collect::<String>();
    for (volume, count) in [("store_data", 1000), ("store_wal", 100)] {
        bed.volume = volume;
        let backup = bed.repository().backups().expect("listed").pop().expect("a backup");
        assert_eq!((rows(&bed, &backup), backup.group.len()), (seq(count), 2));
    }
    bed.volume = "twice";
    let backups = bed.repository().backups().expect("listed");
    assert_eq!(backups.iter().map(|backup| rows(&bed, backup)).collect::<Vec<_>>(), [seq(10), seq(20)]);
    assert_ne!(backups[0].origin, backups[1].origin);
}

fn restore_and_continue(bed: &Bed) {
    let (checked, _) = bed.repository().check(&Counters::default()).expect("checked");
    assert!(checked.len() == 2 && checked.iter().all(|checked| checked.backup.is_intact() && checked.losses.is_empty()));
    // The backups contain a device, which only root can create.
    if !skep_testkit::has_root() {
        return;
    }
    let large = |backup: &Backup| {
        let restored = bed.restore(backup).expect("restored");
        hex::encode(digest(&SHA256, &fs::read(restored.join("large")).expect("a file")).as_ref())
    };
    let expected = [
        "b2bc7d3f8b652d2ec96865b68ad8f80e22cca174abe1aed7889e242a747d590f",
        "f8a4c5d0a1853ca79e6266aae3d6a187e05a9949c3185fa38577cf76b5cf85e0",
    ];
    assert_eq!(checked.iter().map(|checked| large(&checked.backup)).collect::<Vec<_>>(), expected);
    fs::rename(bed.dir.path().join("restored"), bed.dir.path().join("files")).expect("renamed");
    fs::write(bed.at("added"), "text").expect("written");
    let new = bed.back_up();
    assert!(new.sent < 10_000, "the released packs are not used: {}", new.sent);
    let backups = bed.repository().backups().expect("listed");
    assert_eq!(backups.iter().map(large).collect::<Vec<_>>(), [expected[0], expected[1], expected[1]]);
    assert_eq!(fs::read(bed.dir.path().join("restored/added")).expect("a file"), b"text");
}

#[test]
fn format_is_never_written_beside_released_backups() {
    let bed = released("ef26a38");
    bed.storage.delete("saved/format").expect("deleted");
    let error = bed.begin().expect_err("the salt is lost");
    assert!(error.to_string().starts_with("saved/format is missing"), "{error}");
    assert_eq!(bed.storage.list("saved").expect("listed"), ["backups", "packs"]);
}
