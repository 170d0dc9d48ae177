//! Work that is left out: files that a backup need not read, and blocks that a restore need not download.

use std::sync::atomic::Ordering;

use skep_archive::pass::{SimilarTree, Stamps};

use super::*;

/// Makes a backup. Returns it with its stamps, and the bytes that its pass has delivered.
fn back_up(bed: &Bed, stamps: Option<&Stamps>) -> (Backup, Stamps, u64) {
    // Times of files that are younger than this do not count.
    std::thread::sleep(std::time::Duration::from_millis(30));
    let counters = Arc::<Counters>::default();
    let begun = BackupWriter::begin(&bed.storage, bed.volume, &bed.key, &writer("host1", "1"), Arc::clone(&counters));
    let mut writer = begun.expect("begun");
    let sender = writer.sender(0, stamps).and_then(|sender| sender.pass(&bed.at(""), &mut writer)).expect("a pass");
    (publish(writer, &sender, now()).expect("published"), sender.stamps(), counters.read.load(Ordering::Relaxed))
}

#[test]
fn backup_with_stamps_finds_each_change_and_stores_lost_blocks_again() {
    let bed = Bed::new();
    fs::create_dir(bed.at("dir")).expect("created");
    for (seed, name) in (0..).zip(["same", "changed", "dir/removed", "dir/renamed"]) {
        fs::write(bed.at(name), noise(seed, 5000)).expect("written");
    }
    let (_, first, read) = back_up(&bed, None);
    assert_eq!(read, 20_000);
    let time = fs::metadata(bed.at("changed")).and_then(|meta| meta.modified()).expect("a time");
    fs::write(bed.at("changed"), noise(9, 5000)).expect("written");
    fs::File::open(bed.at("changed")).and_then(|file| file.set_modified(time)).expect("set back");
    fs::remove_file(bed.at("dir/removed"))
        .and_then(|()| fs::rename(bed.at("dir/renamed"), bed.at("dir/new")))
        .expect("changed");
    fs::hard_link(bed.at("same"), bed.at("z")).expect("linked");
    let (backup, second, read) = back_up(&bed, Some(&first));
    assert_eq!(read, 10_000);
    assert_same(&bed.at(""), &bed.restore(&backup).expect("restored"));

    // The list of the second backup stays readable.
    bed.storage.delete(&format!("v/packs/{}", bed.packs()[0])).expect("deleted");
    let (backup, ..) = back_up(&bed, Some(&second));
    assert_same(&bed.at(""), &bed.restore(&backup).expect("restored"));
    fs::write(bed.at("changed"), noise(1, 5000)).expect("written");
    let (backup, _, read) = back_up(&bed, Some(&first));
    assert_eq!(read, 15_000, "these are the stamps of another backup");
    assert_same(&bed.at(""), &bed.restore(&backup).expect("restored"));
}

#[test]
fn restore_downloads_only_the_blocks_that_similar_files_lack() {
    let bed = Bed::new();
    let (first, second) = (noise(1, 20 << 20), noise(2, 20_000));
    fs::write(bed.at("a"), &first).and_then(|()| fs::write(bed.at("b"), &second)).expect("written");
    let backup = bed.back_up();
    // It has only blocks of the first file.
    bed.storage.delete(&format!("v/packs/{}", bed.packs()[0])).expect("deleted");
    fs::write(bed.at("b"), [&second[..10_000], b"other"].concat()).expect("written");
    let (mut tree, to) = (bed.repository().tree(&backup).expect("a tree"), bed.dir.path().join("restored"));
    tree.similar = SimilarTree::open(&bed.at("")).ok();
    let losses = tree.restore(&mut TreeReceiver::new(to.clone()), &Counters::default()).expect("restored");
    assert!(losses.paths.is_empty() && ["a", "b"].map(|name| fs::read(to.join(name)).expect("a file")) == [first, second]);
}
