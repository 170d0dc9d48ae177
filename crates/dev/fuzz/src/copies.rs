//! Fuzz targets for passes and backups. Whatever another node sends or a target contains, nothing outside of the directory may change.
//!
//! Random bytes would hardly get beyond the first frame, so the input is a script, with one frame or one damage on each line:
//!
//! ```text
//! dir PATH | pipe PATH | symlink PATH TARGET | link PATH FIRST | file PATH SIZE | data INDEX TEXT | hole INDEX | remove PATH
//! again                       the frames so far are applied, and the next ones continue with their files
//! byte OFFSET VALUE [OBJECT]  changes a byte of the stream, or of an object of the backup
//! cut LENGTH [OBJECT]         shortens the stream, or an object
//! delete OBJECT               deletes an object
//! field NAME JSON             changes the description of the backup, with the right key
//! ```

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use rustix::fs::FileType;
use rustix::process::{getegid, geteuid};
use skep_archive::pass::{Entry, FileList, Frame, FrameOutput, HOLE, Kind, NOTHING, TreeReceiver, hash};
use skep_backup::{BackupWriter, Counters, Part, Repository, Source, Storage, VerifiedBackup, Writer};
use skep_types::sync::lock;

use crate::trees::Place;

/// Small blocks, so that small files have several.
const BLOCK: u16 = 16;
const KEY: &str = "0123456789abcdef0123456789abcdef";
/// Tokens of the scripts.
pub(crate) const WORDS: &[&str] = &[
    "dir ", "pipe ", "symlink ", "link ", "file ", "data ", "hole ", "remove ", "again\n", "byte ", "cut ", "delete ",
    "field ", "\n", " ", "/", "a", "l", "..", "/outside", "/kept", "0", "16", "255", "-",
];

/// Returns the words of each line, filled up to four.
fn lines(text: &str) -> impl Iterator<Item = [&str; 4]> {
    text.lines().map(|line| {
        let mut words = line.splitn(4, ' ');
        std::array::from_fn(|_| words.next().unwrap_or_default())
    })
}

/// Numbers are small, so that an input takes little time.
fn number(word: &str) -> u16 {
    word.parse().unwrap_or(0)
}

fn entry(kind: Kind) -> Entry {
    Entry { kind, mode: 0o4777, owner: (geteuid().as_raw(), getegid().as_raw()), time: (1, 0), attributes: Vec::new() }
}

/// Returns the frame of a line. Symlinks lead at most to the files of `place`, so that a fault damages nothing else.
fn frame([command, first, second, _]: [&str; 4], place: &Place) -> Option<Frame> {
    let kind = match command {
        "dir" => Kind::Directory,
        "pipe" => Kind::Special { kind: FileType::Fifo.as_raw_mode(), device: 0 },
        "symlink" => Kind::Symlink(place.target(second).into_os_string().into_encoded_bytes()),
        "link" => Kind::Link(second.into()),
        "file" => Kind::File { size: number(second).into(), blocks: vec![HOLE; number(second).div_ceil(BLOCK).into()] },
        "data" => return Some(Frame::Data { index: number(first).into(), bytes: second.into() }),
        "hole" => return Some(Frame::Hole { index: number(first).into() }),
        "remove" => return Some(Frame::Remove(first.into())),
        _ => return None,
    };
    Some(Frame::Put(first.into(), entry(kind)))
}

fn damage([command, first, second, _]: [&str; 4], bytes: &mut Vec<u8>) {
    let at = usize::from(number(first)) % bytes.len().max(1);
    match (command, bytes.get_mut(at)) {
        ("byte", Some(byte)) => *byte = number(second).to_le_bytes()[0],
        ("cut", _) => bytes.truncate(at),
        _ => {}
    }
}

pub(crate) fn pass(bytes: &[u8]) {
    let (text, place) = (String::from_utf8_lossy(bytes), Place::in_memory());
    let mut receiver = TreeReceiver::new(place.inside());
    for (index, script) in text.split("again\n").enumerate() {
        let mut stream = Vec::new();
        let frames = lines(script).filter_map(|line| frame(line, &place));
        for frame in
            [Frame::Begin { base: NOTHING, block: BLOCK.into() }].into_iter().chain(frames).chain([Frame::End(NOTHING)])
        {
            frame.write(&mut stream).expect("memory accepts all bytes");
        }
        lines(script).for_each(|line| damage(line, &mut stream));
        let mut input = stream.as_slice();
        let is_accepted = if index == 0 {
            matches!(receiver.apply(&mut input, 1 << 20), Ok(Some(_)))
        } else {
            receiver.apply_again(&mut input).is_ok()
        };
        assert!(!is_accepted, "the pass has a wrong digest");
        place.check();
    }
    let _ = FileList::read(&mut &*bytes);
}

/// Objects in memory.
#[derive(Default)]
struct Objects(Mutex<BTreeMap<String, Vec<u8>>>);

impl Objects {
    fn all(&self) -> MutexGuard<'_, BTreeMap<String, Vec<u8>>> {
        lock(&self.0)
    }
}

impl Storage for Objects {
    fn read(&self, name: &str, part: Part) -> io::Result<Vec<u8>> {
        let bytes = self.all().get(name).cloned().ok_or(io::ErrorKind::NotFound)?;
        let size = bytes.len() as u64;
        let (start, end) = match part {
            Part::All => (0, size),
            Part::Last(count) => (size.saturating_sub(count), size),
            Part::Range { start, length } => (start.min(size), start.saturating_add(length).min(size)),
        };
        Ok(bytes[start as usize..end as usize].to_vec())
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.all().insert(name.to_owned(), bytes.to_vec());
        Ok(())
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        let start = if path.is_empty() { String::new() } else { format!("{path}/") };
        let below = |name: &String| Some(name.strip_prefix(&start)?.split('/').next()?.to_owned());
        let mut names: Vec<String> = self.all().keys().filter_map(below).collect();
        names.dedup();
        Ok(names)
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        self.all().remove(name);
        Ok(())
    }

    fn clean(&self, _: &str) -> io::Result<()> {
        Ok(())
    }
}

fn writer() -> Writer {
    Writer { host: "host".to_owned(), process: "1".to_owned() }
}

/// Makes a backup of the files in a script, which need not form a tree.
fn back_up(storage: &Arc<dyn Storage>, script: &str, place: &Place) -> io::Result<(Repository, FileList)> {
    let mut out = BackupWriter::begin(storage, "v", KEY, &writer(), Arc::default())?;
    let (mut list, mut last) = (FileList::new(BLOCK.into()), Vec::new());
    list.entries.insert(Vec::new(), entry(Kind::Directory));
    for frame in lines(script).filter_map(|line| frame(line, place)) {
        match &frame {
            Frame::Put(path, entry) => {
                list.entries.insert(path.clone(), entry.clone());
                last.clone_from(path);
            }
            Frame::Data { index, bytes } => {
                if let Some(Entry { kind: Kind::File { blocks, .. }, .. }) = list.entries.get_mut(&last)
                    && let Some(block) = blocks.get_mut(*index as usize)
                {
                    *block = hash(bytes);
                }
            }
            _ => {}
        }
        out.put(frame)?;
    }
    let (repository, _) = VerifiedBackup::publish(vec![out.finish(&list, Source::default())?])?.remove(0);
    Ok((repository, list))
}

pub(crate) fn backup(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let place = Place::in_memory();
    let objects = Arc::new(Objects::default());
    let storage: Arc<dyn Storage> = objects.clone();
    let Ok((repository, list)) = back_up(&storage, &text, &place) else { return };
    let mut has_key = false;
    for line @ [command, first, second, third] in lines(&text) {
        if let ("field", Ok(value)) = (command, serde_json::from_str(second)) {
            has_key |= skep_backup::fuzz::set_field(&repository, first, &value).is_ok();
        }
        let which = if command == "byte" {
            third
        } else if command == "cut" {
            second
        } else {
            first
        };
        let mut all = objects.all();
        let Some(name) = all.keys().cycle().nth(usize::from(number(which)) % 8).cloned() else { continue };
        if command == "delete" {
            all.remove(&name);
        }
        all.get_mut(&name).into_iter().for_each(|object| damage(line, object));
    }
    let Ok(repository) = Repository::open(Arc::clone(&storage), "v", KEY) else { return };
    for backup in repository.backups().unwrap_or_default() {
        let mut files = TreeReceiver::new(place.inside());
        if repository
            .tree(&backup)
            .and_then(|tree| tree.restore(&mut files, &Counters::default()))
            .is_ok_and(|losses| losses.is_empty())
            && !has_key
        {
            assert_eq!(files.digest(), Some(list.digest()), "a restore without losses has other files");
        }
        place.check();
    }
    let _ = repository.check(&Counters::default());
    let _ = back_up(&storage, &text, &place);
    let _ = repository.prune(&"1d".parse().expect("a rule"), &writer());
}

pub(crate) fn pack(bytes: &[u8]) {
    skep_backup::fuzz::pack(&Objects::default(), bytes).expect("memory accepts all bytes");
}
