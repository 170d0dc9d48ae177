//! Objects that are lost, shortened or changed after they were stored.

use super::*;

/// Changes a byte in the middle of an object.
pub(super) fn change(storage: &dyn Storage, name: &str) {
    let mut bytes = storage.read(name, Part::All).expect("read");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    storage.write(name, &bytes).expect("written");
}

fn check(bed: &Bed) -> Vec<CheckedBackup> {
    bed.repository().check(&Counters::default()).expect("checked").0
}

#[test]
fn backup_stores_the_blocks_of_a_changed_pack_again() {
    let bed = Bed::new();
    fs::write(bed.at("file"), noise(1, 2 << 20)).expect("written");
    let first = bed.back_up();
    let pack = bed.packs().remove(0);
    change(&*bed.storage, &format!("v/packs/{pack}"));
    assert!(bed.restore(&first).is_err());
    let second = bed.back_up();
    assert!(!second.packs.contains_key(&pack));
    assert_same(&bed.at(""), &bed.restore(&second).expect("restored"));
    let listed = bed.repository().backups().expect("listed");
    assert_eq!((&listed[0].damaged_packs, listed[1].is_intact()), (&vec![pack], true));
    // The new pack also has the blocks of the first backup.
    assert_same(&bed.at(""), &bed.restore(&first).expect("restored"));
    assert!(check(&bed).iter().all(|checked| checked.losses.is_empty()));
}

#[test]
fn packs_of_older_backups_are_read_within_a_month() {
    let bed = Bed::new();
    fs::write(bed.at("file"), noise(1, 100_000)).expect("written");
    bed.back_up();
    let old = bed.packs().remove(0);
    fs::write(bed.at("file"), noise(2, 100_000)).expect("written");
    let second = bed.back_up();
    change(&*bed.storage, &format!("v/packs/{old}"));
    let repository = bed.repository();
    let long_ago = Backup { checked: Some(now() - 28 * 86_400), ..second };
    repository.publish(&repository.new_backup_name().expect("a name"), &long_ago).expect("published");
    assert_eq!(Vec::from_iter(bed.begin().expect("begun").damaged_packs()), [&old]);
}

#[test]
fn restore_brings_back_the_intact_files_and_names_the_others() {
    type Damage = fn(&dyn Storage, &str);
    let lose: Damage = |storage, name| storage.delete(name).expect("deleted");
    let shorten: Damage = |storage, name| storage.write(name, b"the beginning").expect("written");
    for (damage, is_listed) in [(lose, true), (shorten, true), (change, false)] {
        let bed = Bed::new();
        fs::write(bed.at("b"), noise(1, 600_000)).expect("written");
        bed.back_up();
        let pack = bed.packs().remove(0);
        fs::hard_link(bed.at("b"), bed.at("c")).expect("linked");
        for (seed, name) in [(2, "a"), (3, "d")] {
            fs::write(bed.at(name), noise(seed, 50_000)).expect("written");
        }
        let backup = bed.back_up();
        damage(&*bed.storage, &format!("v/packs/{pack}"));
        assert_eq!(bed.repository().backups().expect("listed")[1].is_intact(), !is_listed);
        let error = bed.restore(&backup).expect_err("damaged").to_string();
        assert!(error.starts_with(&format!("v/packs/{pack} is")) && error.ends_with("2 files are lost: b, c"), "{error}");
        let checked = check(&bed).remove(1);
        assert_eq!((checked.backup.damaged_packs, checked.losses.paths), (vec![pack], vec!["b".to_owned(), "c".to_owned()]));
        assert!(!bed.repository().backups().expect("listed")[1].is_intact(), "the check has left no mark");
        ["b", "c"].iter().for_each(|name| fs::remove_file(bed.at(name)).expect("removed"));
        assert_same(&bed.at(""), &bed.dir.path().join("restored"));
    }
}

#[test]
fn files_in_the_intact_parts_of_the_list_are_restored() {
    let bed = Bed::new();
    fs::create_dir_all(bed.at("a/b")).expect("created");
    for number in 0..1000 {
        fs::write(bed.at(&format!("a/b/{number}")), number.to_string()).expect("written");
    }
    bed.back_up();
    // Only the first part of the list changes, which describes the directories.
    fs::write(bed.at("a/0"), "new").expect("written");
    let backup = bed.back_up();
    bed.storage.delete(&format!("v/packs/{}", bed.packs()[1])).expect("deleted");
    let error = bed.restore(&backup).expect_err("damaged").to_string();
    assert!(error.contains("the list of files is damaged"), "{error}");
    assert_eq!(fs::read(bed.dir.path().join("restored/a/b/999")).expect("a file"), b"999");
}

#[test]
fn check_removes_the_mark_of_a_pack_that_was_brought_back() {
    let bed = Bed::new();
    fs::write(bed.at("file"), noise(1, 100_000)).expect("written");
    bed.back_up();
    for is_intact in [false, true] {
        change(&*bed.storage, &format!("v/packs/{}", bed.packs()[0]));
        assert_eq!(check(&bed)[0].losses.is_empty(), is_intact);
        assert_eq!(bed.repository().backups().expect("listed")[0].is_intact(), is_intact);
    }
}

#[test]
fn format_is_repaired_from_a_backup() {
    let bed = Bed::new();
    fs::write(bed.at("file"), "text").expect("written");
    let first = bed.back_up();
    let format = bed.storage.read("v/format", Part::All).expect("read");
    let damages: [&dyn Fn(); 3] = [
        &|| bed.storage.delete("v/format").expect("deleted"),
        &|| bed.storage.write("v/format", b"").expect("written"),
        &|| change(&*bed.storage, "v/format"),
    ];
    for damage in damages {
        damage();
        assert_eq!(Repository::volumes(&*bed.storage).expect("listed"), ["v"]);
        assert_same(&bed.at(""), &bed.restore(&first).expect("restored"));
        let other = BackupWriter::begin(&bed.storage, "v", &"x".repeat(32), &writer("host1", "1"), Arc::default());
        assert!(other.is_err_and(|e| e.to_string().contains("another key")));
        bed.back_up();
        assert_eq!(bed.storage.read("v/format", Part::All).expect("read"), format);
    }
}

#[test]
fn empty_volume_does_not_displace_the_backups_of_another_origin() {
    let bed = Bed::new();
    for (time, origin) in [(1, "first"), (2, "first"), (3, "empty"), (300_000, "empty")] {
        let mut writer = bed.begin().expect("begun");
        let sender = TreeSender::new(8 << 10).pass(&bed.at(""), &mut writer).expect("passed");
        let verified = writer.finish(sender.files(), Source { time, origin: origin.to_owned(), ..Source::default() });
        VerifiedBackup::publish(vec![verified.expect("finished")]).expect("published");
    }
    let remaining = bed.repository().prune(&"1d".parse().expect("valid"), &writer("host1", "1")).expect("pruned");
    assert_eq!(remaining.map(|rest| rest.deleted), Some(2));
    assert_eq!(bed.repository().backups().expect("listed").iter().map(|backup| backup.time).collect::<Vec<_>>(), [2, 300_000]);
}

#[test]
fn list_that_a_restore_would_reject_is_not_published() {
    let bed = Bed::new();
    let mut writer = bed.begin().expect("begun");
    let mut list = TreeSender::new(8 << 10).pass(&bed.at(""), &mut writer).expect("passed").files().clone();
    let top = list.entries[&b""[..]].clone();
    list.entries.insert(b"d".repeat(2 << 20), top);
    let error = writer.finish(&list, Source::default()).expect_err("the path is too long");
    assert!(error.to_string().contains("ddd\" could not be restored"), "{error}");
}
