//! The files of a standby. A complete copy always has the files of a single moment, also after a crash.
//!
//! Passes while the containers run are a mixture of moments, so they wait in files. A commit decides to use them: it is one write of
//! `copy.json`. They are then applied one after the other, and the one that a crash has interrupted is applied again. Only the first copy
//! is written directly, because there is nothing to protect yet. A commit can name a journal, which then continues some of the volumes.

mod journals;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Seek};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use skep_archive::pass::{BlockHash, Digest, Entry, Frame, FrameOutput, Kind, TreeReceiver, block_size, hash};
use skep_engine::files::{read_json, write_json};
use skep_types::Time;
use skep_types::journal::JournalMark;
use skep_types::volume_call::MAX_PIECE;

pub(super) use self::journals::Journals;

const RECORD_FILE: &str = "copy.json";
const PASSES: &str = "passes";
/// Max passes of a volume without a commit. If copies fail repeatedly, the primary then sends only their sum.
const MAX_WAITING: usize = 32;

/// The content of [`RECORD_FILE`], which exists while the copy is complete.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct CopyRecord {
    /// Time at which the primary had these files.
    time: Time,
    /// Passes with a lower number belong to the copy.
    committed: u64,
    /// The journal that continues the copy.
    #[serde(default)]
    journal: Option<JournalMark>,
    /// The hashes of the contents in the first periodic copy of each volume.
    #[serde(default)]
    first: BTreeMap<String, BlockHash>,
    /// The volumes in which a later one has differed.
    #[serde(default)]
    changed: BTreeSet<String>,
}

/// Returns the time of the complete copy in the directory of a standby.
pub(super) fn time(dir: &Path) -> Option<Time> {
    read_json::<CopyRecord>(&dir.join(RECORD_FILE)).ok().map(|record| record.time)
}

/// Returns the directory with the copy of a volume.
pub(super) fn files(dir: &Path, name: &str) -> PathBuf {
    dir.join("files").join(name)
}

fn refused(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, text)
}

fn full() -> io::Error {
    io::Error::new(io::ErrorKind::StorageFull, "the disk has too little free space")
}

/// True if the same change of the files can succeed later.
fn can_pass(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::ReadOnlyFilesystem)
}

/// The copy of one volume.
#[derive(Debug, Default)]
struct CopiedTree {
    /// `None` until the files have been read.
    receiver: Option<TreeReceiver>,
    /// Digest of the files together with the waiting passes. `None` if the primary must request the list.
    head: Option<Digest>,
    /// The list while the primary reads it.
    list: Vec<u8>,
    /// Bytes in its files when its journal began, or when they were last measured.
    size: Option<u64>,
}

/// The copies of a task's volumes.
#[derive(Debug)]
pub(super) struct VolumeCopies {
    dir: PathBuf,
    names: Vec<String>,
    trees: BTreeMap<String, CopiedTree>,
    record: Option<CopyRecord>,
    /// Number of the next pass.
    next: u64,
    journals: Journals,
}

impl VolumeCopies {
    /// Opens the directory of a standby without reading the copies.
    pub(super) fn open(dir: PathBuf, names: &[String]) -> Self {
        let record: Option<CopyRecord> = read_json(&dir.join(RECORD_FILE)).ok();
        let trees = names.iter().map(|name| (name.clone(), CopiedTree::default())).collect();
        let next = record.as_ref().map_or(0, |record| record.committed);
        let copies = Self { dir, names: names.to_vec(), trees, record, next, journals: Journals::default() };
        // The primary may send to it at once. After an error, `apply` tries again.
        let _ = copies.committed_journal();
        copies
    }

    /// Returns the time of the complete copy.
    pub(super) fn time(&self) -> Option<Time> {
        self.record.as_ref().map(|record| record.time)
    }

    /// Returns the bytes in the files of all volumes. `None` until they have been read.
    pub(super) fn size(&self) -> Option<u64> {
        let size = |tree: &CopiedTree| tree.receiver.as_ref().map(|receiver| receiver.files().size()).or(tree.size);
        self.trees.values().try_fold(0u64, |sum, tree| Some(sum.saturating_add(size(tree)?)))
    }

    /// True if the content of a volume without a journal has changed since its first copy.
    pub(super) fn has_changes(&self) -> bool {
        self.record.iter().flat_map(|record| &record.changed).any(|name| !self.is_journaled(name))
    }

    /// Compares the volumes without a journal with their first copies.
    pub(super) fn compare(&mut self) -> io::Result<()> {
        let Some(mut record) = self.record.clone() else { return Ok(()) };
        let add = |sum: BlockHash, (path, entry): (&Vec<u8>, &Entry)| match &entry.kind {
            Kind::File { blocks, .. } => hash(&[&sum[..], path, &hash(blocks.as_flattened())].concat()),
            _ => sum,
        };
        for (name, tree) in self.trees.iter().filter(|(name, _)| !self.is_journaled(name)) {
            let Some(receiver) = tree.receiver.as_ref().filter(|_receiver| !record.changed.contains(name)) else { continue };
            let content = receiver.files().entries.iter().fold(BlockHash::default(), add);
            if *record.first.entry(name.clone()).or_insert(content) != content {
                record.changed.insert(name.clone());
            }
        }
        if self.record.as_ref() == Some(&record) { Ok(()) } else { self.store_record(record) }
    }

    fn store_record(&mut self, record: CopyRecord) -> io::Result<()> {
        write_json(&self.dir.join(RECORD_FILE), &record, true)?;
        self.record = Some(record);
        Ok(())
    }

    /// Begins the first copy of a volume with these files, unless it has any.
    pub(super) fn adopt(&mut self, name: &str, former: &Path) -> io::Result<()> {
        if self.tree(name)?.receiver.is_some() || self.files(name).exists() {
            return Ok(());
        }
        fs::create_dir_all(self.dir.join("files")).and_then(|()| fs::rename(former, self.files(name)))
    }

    /// Notes that the copy is no longer complete.
    fn invalidate(&mut self) -> io::Result<()> {
        fs::remove_file(self.dir.join(RECORD_FILE))?;
        File::open(&self.dir)?.sync_all()?;
        self.journals.end_all();
        *self = Self { journals: self.journals(), ..Self::open(self.dir.clone(), &self.names) };
        Ok(())
    }

    pub(super) fn files(&self, name: &str) -> PathBuf {
        files(&self.dir, name)
    }

    fn tree(&mut self, name: &str) -> io::Result<&mut CopiedTree> {
        self.trees.get_mut(name).ok_or_else(|| refused("the volume is not part of the standby"))
    }

    /// Returns the stored passes in their order: number, volume and path.
    fn passes(&self) -> io::Result<Vec<(u64, String, PathBuf)>> {
        let mut all = Vec::new();
        let entries = match fs::read_dir(self.dir.join(PASSES)) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(all),
            entries => entries?,
        };
        for entry in entries {
            let path = entry?.path();
            let parts = path.file_name().and_then(|name| name.to_str()?.split_once('@'));
            let parts =
                parts.and_then(|(number, index)| Some((number.parse().ok()?, self.names.get(index.parse::<usize>().ok()?)?)));
            all.extend(parts.map(|(number, name)| (number, name.clone(), path.clone())));
        }
        all.sort();
        Ok(all)
    }

    /// Returns a piece of the list of a volume's files. The first one drops the passes that wait for a commit, and reads the files unless
    /// they are known with blocks of at least this size.
    pub(super) fn list(&mut self, name: &str, block: u64, offset: u64) -> io::Result<Vec<u8>> {
        if offset == 0 {
            if self.is_journaled(name) { self.finish_or_begin_again() } else { self.apply() }?;
            self.tree(name)?.head = None;
            self.passes()?.iter().filter(|(_, of, _)| of == name).try_for_each(|(.., path)| fs::remove_file(path))?;
            // The hashes of smaller blocks could fill the memory.
            let (dir, block) = (self.files(name), block.max(block_size(0)));
            let tree = self.tree(name)?;
            let known = tree.receiver.take().filter(|known| known.has_files() && known.files().block >= block);
            let receiver = tree.receiver.insert(known.map_or_else(|| TreeReceiver::reopen(dir, block), Ok)?);
            tree.list.clear();
            receiver.files().write(&mut tree.list)?;
            tree.head = receiver.digest();
        }
        let tree = self.tree(name)?;
        let rest = usize::try_from(offset).ok().and_then(|offset| tree.list.get(offset..));
        let piece = rest.map(|rest| rest[..rest.len().min(MAX_PIECE)].to_vec()).ok_or_else(|| refused("the list has ended"))?;
        if piece.is_empty() {
            tree.list = Vec::new();
        }
        Ok(piece)
    }

    /// Receives a pass with at most `room` bytes of data. Returns the digest of the files with this pass, or `None` if it is based on
    /// other ones.
    pub(super) fn receive(&mut self, name: &str, input: &mut impl Read, room: u64) -> io::Result<Option<Digest>> {
        self.apply()?;
        let begin = Frame::read(input)?;
        let Frame::Begin { base, .. } = begin else { return Err(refused("the pass has no beginning")) };
        let waiting = self.passes()?.iter().filter(|(_, of, _)| of == name).count();
        if self.tree(name)?.head != Some(base) || waiting >= MAX_WAITING {
            return Ok(None);
        }
        let digest = if self.record.is_some() {
            Some(self.store(name, begin, input, room)?)
        } else {
            let tree = self.tree(name)?;
            tree.head = None;
            let mut first = Vec::new();
            begin.write(&mut first)?;
            let applied = tree.receiver.as_mut().map(|receiver| receiver.apply(&mut first.as_slice().chain(input), room));
            applied.transpose().map_err(|e| if e.kind() == io::ErrorKind::QuotaExceeded { full() } else { e })?.flatten()
        };
        self.tree(name)?.head = digest;
        Ok(digest)
    }

    /// Writes a pass to a file. Returns the digest at its end.
    fn store(&mut self, name: &str, begin: Frame, input: &mut impl Read, room: u64) -> io::Result<Digest> {
        let index = self.names.iter().position(|known| known == name).unwrap_or_default();
        let path = self.dir.join(PASSES).join(format!("{}@{index}", self.next));
        fs::create_dir_all(self.dir.join(PASSES))?;
        let file = File::create(&path)?;
        let write = || {
            // Applying the pass may need as much space again.
            let (mut out, mut input) = (BufWriter::new(&file), input.take(room / 2));
            out.put(begin)?;
            loop {
                let frame = Frame::read(&mut input).map_err(|e| if input.limit() == 0 { full() } else { e })?;
                let end = if let Frame::End(digest) = frame { Some(digest) } else { None };
                out.put(frame)?;
                if let Some(digest) = end {
                    return file.sync_all().map(|()| digest);
                }
            }
        };
        self.next += 1;
        write().inspect_err(|_| {
            // A pass without its end must never be committed. The next list removes it.
            if fs::remove_file(&path).is_err() {
                self.trees.values_mut().for_each(|tree| tree.head = None);
            }
        })
    }

    /// Decides to use the received passes. `digests` are those of the volumes at `time`, except those that the journal has continued so
    /// far. The caller has checked [`has_journal`](Self::has_journal).
    pub(super) fn commit(&mut self, time: Time, digests: &[Digest], journal: Option<JournalMark>) -> io::Result<()> {
        let known = self.record.as_ref().and_then(|record| record.journal.as_ref());
        if known.is_some_and(|known| journal.as_ref().is_none_or(|mark| (mark.id, &mark.volumes) != (known.id, &known.volumes)))
        {
            return Err(refused("another journal continues the copy"));
        }
        let passed = self.names.iter().filter(|name| !self.is_journaled(name));
        let heads = passed.map(|name| self.trees.get(name).and_then(|tree| tree.head));
        if !heads.eq(digests.iter().copied().map(Some)) {
            return Err(refused("a pass is missing"));
        }
        if self.record.is_some() && !digests.is_empty() {
            self.sync_passes()?;
        }
        let new = self.journals.complete_new(journal.as_ref())?;
        self.store_record(CopyRecord { time, committed: self.next, journal, ..self.record.clone().unwrap_or_default() })?;
        self.journals.commit(new);
        Ok(())
    }

    fn sync_passes(&self) -> io::Result<()> {
        File::open(self.dir.join(PASSES))?.sync_all()
    }

    /// Applies the committed passes. If the result differs from the primary's files, the copy is no longer complete.
    pub(super) fn apply(&mut self) -> io::Result<()> {
        let committed = self.record.as_ref().map_or(0, |record| record.committed);
        for (_, name, path) in self.passes()?.into_iter().filter(|(number, ..)| *number < committed) {
            match self.apply_one(&name, &path) {
                Ok(()) => fs::remove_file(&path).and_then(|()| self.sync_passes())?,
                Err(e) if can_pass(&e) => return Err(e),
                Err(e) => return self.invalidate().and(Err(e)),
            }
        }
        self.follow_journal()
    }

    fn apply_one(&mut self, name: &str, path: &Path) -> io::Result<()> {
        let mut input = BufReader::new(File::open(path)?);
        let Frame::Begin { base, block } = Frame::read(&mut input)? else { return Err(refused("the pass has no beginning")) };
        input.rewind()?;
        let dir = self.files(name);
        let tree = self.tree(name)?;
        let known = tree.receiver.take().filter(|known| known.digest() == Some(base));
        tree.receiver.insert(known.map_or_else(|| TreeReceiver::reopen(dir, block), Ok)?).apply_again(&mut input).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use skep_archive::pass::{FileList, TreeSender};

    use super::*;

    const NAME: &str = "v";

    /// A primary with one volume, and its standby.
    struct Pair {
        root: tempfile::TempDir,
        sender: TreeSender,
        copies: VolumeCopies,
    }

    impl Pair {
        fn new() -> Self {
            let root = tempfile::tempdir().expect("a directory");
            fs::create_dir(root.path().join("source")).expect("created");
            let copies = VolumeCopies::open(root.path().join("standby"), &[NAME.to_owned()]);
            let mut pair = Self { root, sender: TreeSender::new(8192), copies };
            pair.resume();
            pair
        }

        fn restart(&mut self) {
            self.copies = VolumeCopies::open(self.root.path().join("standby"), &[NAME.to_owned()]);
        }

        fn resume(&mut self) {
            let list = self.copies.list(NAME, 8192, 0).expect("listed");
            self.sender = TreeSender::resume(FileList::read(&mut list.as_slice()).expect("valid"));
        }

        /// Gives the source the files of a version: their contents, names, types and links differ.
        fn write(&self, version: u8) {
            let at = |name: &str| self.root.path().join("source").join(name);
            for name in ["a", "link", "odd"] {
                let _ = fs::remove_file(at(name)).or_else(|_| skep_archive::remove_tree(&at(name)));
            }
            fs::write(at("a"), vec![version; 20_000 + usize::from(version)]).expect("written");
            fs::write(at("large"), [vec![9; 1 << 20], vec![version]].concat()).expect("written");
            fs::write(at(&format!("new{version}")), [version]).expect("written");
            fs::hard_link(at(&format!("new{version}")), at("link")).expect("linked");
            match version % 2 {
                0 => fs::create_dir(at("odd")).and_then(|()| fs::write(at("odd/file"), [version])),
                _ => std::os::unix::fs::symlink("a", at("odd")),
            }
            .expect("created");
        }

        fn stream(&self) -> (TreeSender, Vec<u8>) {
            let mut stream = Vec::new();
            (self.sender.pass(&self.root.path().join("source"), &mut stream).expect("sent"), stream)
        }

        /// Sends a pass, and returns its length.
        fn pass(&mut self) -> usize {
            let (next, stream) = self.stream();
            assert_eq!(self.copies.receive(NAME, &mut stream.as_slice(), u64::MAX).expect("received"), Some(next.digest()));
            self.sender = next;
            stream.len()
        }

        fn commit(&mut self, time: i64) {
            self.copies.commit(Time(time), &[self.sender.digest()], None).expect("committed");
        }

        /// Returns the time and the digest of the files with which the standby would take over after a restart.
        fn takeover(&mut self) -> (Option<Time>, Option<Digest>) {
            self.restart();
            self.copies.apply().expect("applied");
            (self.copies.time(), TreeReceiver::reopen(self.copies.files(NAME), 8192).expect("read").digest())
        }
    }

    #[test]
    fn passes_without_a_commit_do_not_change_the_copy() {
        let mut pair = Pair::new();
        pair.write(1);
        pair.pass();
        assert_eq!(pair.copies.time(), None);
        pair.commit(1);
        let first = pair.sender.digest();
        pair.write(2);
        pair.pass();
        pair.write(3);
        let (_, stream) = pair.stream();
        assert!(pair.copies.receive(NAME, &mut &stream[..stream.len() / 2], u64::MAX).is_err());
        assert_eq!(pair.copies.receive(NAME, &mut stream.as_slice(), 1000).map_err(|e| e.kind()), Err(full().kind()));
        assert!(pair.copies.commit(Time(3), &[first], None).is_err());
        assert_eq!(pair.takeover(), (Some(Time(1)), Some(first)));
        assert_eq!(pair.copies.receive(NAME, &mut stream.as_slice(), u64::MAX).expect("answered"), None);
        pair.resume();
        assert!(pair.pass() < 100_000, "the large file was sent again");
        pair.commit(3);
        assert_eq!(pair.takeover(), (Some(Time(3)), Some(pair.sender.digest())));
    }

    #[test]
    fn pass_that_a_crash_has_interrupted_is_completed() {
        for tenths in 0..=10 {
            let mut pair = Pair::new();
            for version in 1..=2 {
                pair.write(version);
                pair.pass();
                if version == 1 {
                    pair.commit(1);
                }
            }
            let (_, _, path) = pair.copies.passes().expect("listed").remove(0);
            pair.write(3);
            pair.pass();
            pair.commit(3);
            let stream = fs::read(path).expect("stored");
            let mut receiver = TreeReceiver::reopen(pair.copies.files(NAME), 8192).expect("read");
            let applied = receiver.apply(&mut &stream[..stream.len() * tenths / 10], u64::MAX);
            assert_eq!(applied.is_ok(), tenths == 10);
            assert_eq!(pair.takeover(), (Some(Time(3)), Some(pair.sender.digest())), "after {tenths} tenths");
        }
    }
}
