//! Backups that a released program has written. `backups.tar.gz` is its target, and `backup.key` a key only for this test.
//!
//! The target of 7901d73e is that of `skep protect`, without `skep.images` (2.4 MB). `backups.jsonl` is that program's list of it.

use aws_lc_rs::digest::{SHA256, digest};
use skep_units::key_file::KeyFile;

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

/// Returns the output of `seq LAST`.
fn seq(last: u32) -> String {
    (1..=last).map(|row| row.to_string() + "\n").collect()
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

/// The volumes of the protected swarm. The only file of each is as from `seq` with this number.
const PROTECTED: [(&str, u32); 13] = [
    ("gone_data", 900),
    ("moving_data", 600),
    ("shop-queue-1", 401),
    ("shop-queue-2", 402),
    ("shop-queue-3", 403),
    ("shop_db", 1000),
    ("shop_shared", 200),
    ("stopped_data", 800),
    ("tuned_dumped.dump", 530),
    ("tuned_fast", 540),
    ("tuned_hourly", 510),
    ("tuned_restored", 550),
    ("wiki_data-f3ad5daf", 300),
];

/// Returns the target of the protected swarm, and its recovery key.
fn protected() -> (Bed, KeyFile) {
    let mut bed = released("7901d73e");
    let keys = KeyFile::read(bed.key.as_bytes()).expect("a key file");
    bed.key.clone_from(&keys.key);
    (bed, keys)
}

/// Reads all backups of the current volume completely, and returns them.
fn intact_backups(bed: &Bed) -> Vec<Backup> {
    let (checked, error) = bed.repository().check(&Counters::default()).expect("checked");
    let is_intact = checked.iter().all(|checked| checked.backup.is_intact() && checked.losses.is_empty());
    assert!(is_intact && error.is_none(), "{}: {error:?}", bed.volume);
    checked.into_iter().map(|checked| checked.backup).collect()
}

#[test]
fn protected_volumes_are_listed_as_by_their_release() {
    let (mut bed, _) = protected();
    let mut names = Repository::volumes(&*bed.storage).expect("listed");
    names.retain(|name| name != "skep.swarm");
    assert_eq!(names, PROTECTED.map(|(volume, _)| volume));
    let mut found = Vec::new();
    for (volume, _) in PROTECTED {
        bed.volume = volume;
        for backup in intact_backups(&bed) {
            let time = jiff::Timestamp::from_second(backup.time).expect("a time").to_string();
            found.push([volume.to_owned(), time, backup.host, backup.origin, backup.files.to_string()]);
        }
    }
    let row = |line: &str| {
        let row: serde_json::Value = serde_json::from_str(line).expect("JSON");
        ["Volume", "Time", "Host", "Origin", "Files"].map(|field| row[field].as_str().expect("a text").to_owned())
    };
    let listed = fs::read_to_string(format!("{RELEASED}/7901d73e/backups.jsonl")).expect("the list");
    assert_eq!(found, listed.lines().map(row).collect::<Vec<_>>());
}

#[test]
fn protected_volumes_are_restored_and_continued() {
    // The files belong to root.
    if !skep_testkit::has_root() {
        return;
    }
    let (mut bed, _) = protected();
    for (volume, count) in PROTECTED {
        bed.volume = volume;
        let file = if volume == "tuned_dumped.dump" { "dump" } else { "rows" };
        fs::remove_dir_all(bed.at("")).expect("removed");
        let restored = bed.restore(&intact_backups(&bed)[0]).expect("restored");
        fs::rename(restored, bed.at("")).expect("renamed");
        fs::write(bed.at(file), seq(count + 7)).expect("written");
        bed.back_up();
        let content = |backup: &Backup| fs::read_to_string(bed.restore(backup).expect("restored").join(file)).expect("a file");
        let mut contents: Vec<String> = intact_backups(&bed).iter().map(content).collect();
        // The order of the backups depends on the clock of this machine.
        contents.sort();
        assert_eq!(contents, [seq(count), seq(count + 7)], "{volume}");
    }
}

#[test]
fn protected_stacks_open_only_with_their_own_key() {
    let (mut bed, keys) = protected();
    bed.volume = "skep.swarm";
    assert!(Repository::open(Arc::clone(&bed.storage), bed.volume, &keys.key).is_err());
    bed.key = keys.stacks_key;
    let backups = intact_backups(&bed);
    assert_eq!(backups.len(), 10);
    if skep_testkit::has_root() {
        let stacks = fs::read(bed.restore(&backups[9]).expect("restored").join("swarm")).expect("a file");
        assert!(String::from_utf8_lossy(&stacks).contains("shop_db"));
    }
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
