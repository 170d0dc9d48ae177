//! The history of random calls leads to the files that the volume had at each time: all of them, their list, and any selection.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use skep_archive::pass::{FileList, Kind, TreeReceiver, TreeSender, is_within};
use skep_journal::control::{Request, Response};
use skep_journal::{Playback, Preview, Selection, base_names, spool};
use skep_testkit::has_root;
use skep_types::volume_history::HistoryMark;
use skep_types::{JournalId, Time};

use crate::model::call;
use crate::pair::{PROGRAM, Pair, list, same};

/// A copy of a volume at a position of its history.
struct Base {
    files: PathBuf,
    list: FileList,
    mark: HistoryMark,
    names: Vec<Vec<u8>>,
}

fn copy(from: &Path, to: &Path) -> TreeSender {
    let mut pass = Vec::new();
    let sent = TreeSender::new(8192).pass(from, &mut pass).unwrap();
    TreeReceiver::new(to.to_owned()).apply(&mut pass.as_slice(), u64::MAX).unwrap();
    sent
}

impl Base {
    fn new(pair: &Pair, number: u64) -> Self {
        let (client, files) = (pair.connect().unwrap(), pair.dir.path().join(format!("base{number}")));
        client.call(&Request::Hold(vec!["v".to_owned()], Duration::from_secs(120))).unwrap();
        let sent = copy(&pair.below(), &files);
        let recording = client.call(&Request::Record(JournalId(number.into()), pair.dir.path().join("spools"))).unwrap();
        let Response::Recording(_, marks) = recording else { panic!("{recording:?}") };
        Self { files, list: sent.files().clone(), mark: marks["v"], names: base_names(0, "v", &sent).unwrap() }
    }

    fn follow(&self, pair: &Pair, mut apply: impl FnMut(&[u8]) -> bool) {
        let all = spool::waiting(&pair.dir.path().join("spools/v")).unwrap();
        assert!(all.iter().filter(|file| file.start >= self.mark).any(|file| !apply(&file.read().unwrap().unwrap().0)));
    }

    fn restore(&self, pair: &Pair, time: Time, selection: Option<&Selection>) -> FileList {
        let at = pair.dir.path().join("restored/v");
        copy(&self.files, &at);
        for path in self.list.entries.keys().filter(|path| selection.is_some_and(|selection| !selection.has(path))) {
            fs::remove_file(at.join(str::from_utf8(path).unwrap())).unwrap();
        }
        let mut playback = Playback::new(&at, (self.mark, &self.names), time, selection).unwrap();
        self.follow(pair, |segment| playback.apply(segment).unwrap());
        playback.finish().unwrap();
        list(&at)
    }

    fn preview(&self, pair: &Pair, time: Time) -> Preview {
        let mut preview = Preview::new(&self.list, Some((self.mark, &self.names)), time).unwrap();
        self.follow(pair, |segment| preview.apply(segment).unwrap());
        preview
    }
}

/// Returns the files below a path. Each has its own description, whichever other names it has. Directories lack their times.
fn part(all: &FileList, top: &[u8]) -> FileList {
    let mut part = FileList::new(all.block);
    for (path, entry) in all.entries.iter().filter(|(path, _)| is_within(path, top)) {
        let mut entry = if let Kind::Link(first) = &entry.kind { &all.entries[first] } else { entry }.clone();
        entry.time = if entry.kind == Kind::Directory { (0, 0) } else { entry.time };
        part.entries.insert(path.clone(), entry);
    }
    part
}

fn check_list(preview: &Preview, expected: &FileList) {
    let all = part(expected, b"");
    for (path, entry) in all.entries.iter().filter(|(_, entry)| entry.kind != Kind::Directory) {
        let size = if let Kind::File { size, .. } = entry.kind { size } else { 0 };
        let listed = Vec::from_iter(preview.list(path).unwrap().iter().map(|file| (file.size, file.modified.unix_seconds())));
        assert_eq!(listed, [(size, entry.time.0)], "{}", String::from_utf8_lossy(path));
    }
    let directories = all.entries.iter().filter(|(_, entry)| entry.kind == Kind::Directory);
    assert_eq!(directories.map(|(path, _)| preview.list(path).unwrap().len()).sum::<usize>(), all.entries.len() - 1);
}

#[test]
fn history_leads_to_the_files_of_each_time_through_backups_and_upgrades() {
    if !has_root() {
        return;
    }
    let pair = Pair::new(|_| {});
    let mut programs = [pair.dir.path().join("next"), PROGRAM.into()];
    assert!(Command::new("cp").arg(PROGRAM).arg(&programs[0]).status().unwrap().success());
    let (mut bases, mut states, mut open) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..24 {
        // New directories, because the calls fill the few names with files that are rarely removed.
        let root = pair.volume.join((round / 4).to_string());
        fs::create_dir_all(&root).unwrap();
        (round * 150..(round + 1) * 150).for_each(|seed| drop(call(&root, &mut open, seed)));
        states.push((bases.len(), skep_types::clock::now(), list(&pair.below())));
        match round % 5 {
            0 => bases.push(Base::new(&pair, round + 1)),
            1 => drop(pair.connect().unwrap().call(&Request::Cut(vec!["v".to_owned()])).unwrap()),
            2 => {
                pair.connect().unwrap().call(&Request::Upgrade(programs[0].clone())).unwrap_err();
                programs.swap(0, 1);
            }
            _ => {}
        }
    }
    let last_record = |request| {
        pair.connect().unwrap().call(&request).unwrap();
        spool::waiting(&pair.dir.path().join("spools/v")).unwrap().pop().unwrap().read().unwrap().unwrap().1
    };
    // Without a confirmation, another node may have later files.
    let idle = skep_types::clock::now();
    assert!(last_record(Request::Cut(vec!["v".to_owned()])) < idle);
    pair.connect().unwrap().call(&Request::Confirm(vec!["v".to_owned()])).unwrap();
    assert!(last_record(Request::EndHistory("v".to_owned())) > idle);
    assert!(bases.iter().all(|base| base.mark.id == JournalId(1)) && pair.state(None).history.is_none());
    for (round, (known, time, expected)) in states.iter().enumerate().skip(1) {
        for base in [&bases[0], &bases[known - 1]] {
            same(base.restore(&pair, *time, None), expected.clone());
            check_list(&base.preview(&pair, *time), expected);
            let newest =
                Vec::from_iter(expected.entries.keys().filter(|path| is_within(path, (round / 4).to_string().as_bytes())));
            let top = newest[round % newest.len()];
            let selection = base.preview(&pair, *time).select(std::slice::from_ref(top)).unwrap();
            same(part(&base.restore(&pair, *time, Some(&selection)), top), part(expected, top));
        }
        check_list(&Preview::new(expected, None, *time).unwrap(), expected);
    }
}

#[test]
fn history_ends_with_a_crash_and_before_the_disk_is_full() {
    if !has_root() {
        return;
    }
    let pair = Pair::new(|_| {});
    let spools = pair.dir.path().join("spools");
    fs::create_dir(&spools).unwrap();
    rustix::mount::mount("none", &spools, "tmpfs", rustix::mount::MountFlags::empty(), c"size=240m").unwrap();
    Base::new(&pair, 1);
    pair.kill(&["start", "resume"]);
    assert_eq!(pair.state(Some(skep_types::journal::SyncRule::Alone)).history, None);
    assert_eq!(Base::new(&pair, 2).mark.id, JournalId(2));
    (0..30).for_each(|_| fs::write(pair.volume.join("file"), vec![1; 8 << 20]).unwrap());
    let used: u64 = spool::waiting(&spools.join("v")).unwrap().iter().map(|file| file.size).sum();
    rustix::mount::unmount(&spools, rustix::mount::UnmountFlags::DETACH).unwrap();
    assert!(pair.state(None).history.is_none() && (32 << 20..120 << 20).contains(&used), "{used}");
}
