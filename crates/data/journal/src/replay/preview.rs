//! Follows a history without any file, to list the files at a time, or to find those of the backup from which some of them come. Pure.

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::Arc;

use skep_archive::pass::{FileList, Kind, split};
use skep_types::stored_backup::ListedFile;
use skep_types::volume_history::HistoryMark;
use skep_types::{JournalId, Time};

use super::plan::{Plan, subject};
use super::playback::{Cursor, unless_different};
use crate::invalid;
use crate::names::{Names, Target};
use crate::record::{Change, FileKey, Modified, Naming};

/// Name of the volume's directory.
const TOP: &[u8] = b"files";

/// The names, sizes and times of a volume's files.
#[derive(Debug)]
pub struct Preview {
    cursor: Cursor,
    names: Names,
    /// The file at each path of the backup.
    base: HashMap<Vec<u8>, FileKey>,
    /// All that have been directories at some time.
    directories: HashSet<FileKey>,
    files: HashMap<FileKey, (u64, Modified)>,
}

/// Some files of a volume, and all directories, because any of them may have had one of these.
#[derive(Debug)]
pub struct Selection {
    files: HashSet<FileKey>,
    base: HashMap<Vec<u8>, FileKey>,
}

fn find(names: &Names, path: &[u8]) -> Option<Target> {
    let mut parts = [TOP].into_iter().chain(path.split(|byte| *byte == b'/').filter(|part| !part.is_empty()));
    parts.try_fold(Target(FileKey::TOP, true), |dir, name| names.get(&(dir.0, name.into())))
}

/// Returns names for the files of a backup that has none.
fn numbered(list: &FileList) -> Names {
    let mut names = Names::default();
    for (number, (path, entry)) in (0..).zip(&list.entries) {
        let (parent, name) = split(path);
        let place = if path.is_empty() {
            Some((FileKey::TOP, TOP))
        } else {
            find(&names, parent).map(|dir| (dir.0, name.as_encoded_bytes()))
        };
        let first = if let Kind::Link(first) = &entry.kind { find(&names, first) } else { None };
        if let Some((dir, name)) = place {
            names.set((dir, name.into()), first.or(Some(Target(FileKey(0, 0, number), entry.kind == Kind::Directory))));
        }
    }
    names
}

impl Preview {
    /// Begins with the files of a backup and, if it has a history, with the same values as a [`crate::Playback`].
    ///
    /// # Errors
    /// The names are malformed.
    pub fn new(list: &FileList, history: Option<(HistoryMark, &[Vec<u8>])>, until: Time) -> io::Result<Self> {
        let names = history.map_or_else(|| Ok(numbered(list)), |(_, names)| Names::of_volume(names, TOP, |_| true))?;
        let next = history.map_or(HistoryMark { id: JournalId::default(), position: 0 }, |(mark, _)| mark);
        let (mut base, mut directories, mut files) = (HashMap::new(), HashSet::new(), HashMap::new());
        for (path, entry) in &list.entries {
            let Target(file, is_directory) = find(&names, path).ok_or_else(|| invalid("a file of the backup has no name"))?;
            base.insert(path.clone(), file);
            directories.extend(is_directory.then_some(file));
            // The first name of a file has its description.
            files.entry(file).or_insert((if let Kind::File { size, .. } = entry.kind { size } else { 0 }, entry.time));
        }
        Ok(Self { cursor: Cursor { next, until }, names, base, directories, files })
    }

    /// Like [`crate::Playback::apply`].
    ///
    /// # Errors
    /// `InvalidData` if the segment is not the next one, or does not suit the files.
    pub fn apply(&mut self, segment: &[u8]) -> io::Result<bool> {
        let (records, continues) = self.cursor.read(segment)?;
        unless_different(Plan::new(&mut self.names, &records)?.difference)?;
        for (record, data) in &records {
            if let Some(file) = subject(&record.change) {
                let size = &mut self.files.entry(file).or_default().0;
                match record.change {
                    Change::Create(_) => {
                        *size = 0;
                        self.directories.extend((crate::record::described(data)?.kind == Kind::Directory).then_some(file));
                    }
                    Change::Write(_, offset) => *size = (*size).max(offset.saturating_add(data.len() as u64)),
                    Change::Resize { size: new, .. } => *size = new,
                    _ => {}
                }
            }
            record.modified.iter().for_each(|(file, time)| self.files.entry(*file).or_default().1 = *time);
        }
        Ok(continues)
    }

    fn existing(&self, path: &[u8]) -> io::Result<Target> {
        let missing = || io::Error::new(io::ErrorKind::NotFound, format!("there is no {:?}", String::from_utf8_lossy(path)));
        find(&self.names, path).ok_or_else(missing)
    }

    fn entries(&self, dir: FileKey) -> impl Iterator<Item = (&[u8], Target)> {
        self.names.list(dir).filter_map(move |name| Some((name, self.names.get(&(dir, Arc::from(name)))?)))
    }

    /// Returns the entries of a directory in the order of their names, or else the file at the path.
    ///
    /// # Errors
    /// `NotFound`.
    pub fn list(&self, path: &[u8]) -> io::Result<Vec<ListedFile>> {
        let describe = |(name, Target(file, is_directory)): (&[u8], Target)| {
            let (size, (seconds, _)) = self.files.get(&file).copied().unwrap_or_default();
            let modified = Time::from_unix_seconds(u64::try_from(seconds).unwrap_or(0));
            ListedFile { name: String::from_utf8_lossy(name).into_owned(), is_directory, size, modified }
        };
        Ok(match self.existing(path)? {
            Target(dir, true) => self.entries(dir).map(describe).collect(),
            file => vec![describe((path.rsplit(|byte| *byte == b'/').next().unwrap_or(path), file))],
        })
    }

    /// Returns the files at these paths and below them.
    ///
    /// # Errors
    /// `NotFound`.
    pub fn select(self, paths: &[Vec<u8>]) -> io::Result<Selection> {
        let (mut open, mut files) =
            (paths.iter().map(|path| self.existing(path)).collect::<io::Result<Vec<_>>>()?, HashSet::new());
        while let Some(Target(file, _)) = open.pop() {
            if files.insert(file) {
                open.extend(self.entries(file).map(|(_, target)| target));
            }
        }
        files.extend(self.directories);
        Ok(Selection { files, base: self.base })
    }
}

impl Selection {
    /// True if a path of the backup must be restored.
    #[must_use]
    pub fn has(&self, path: &[u8]) -> bool {
        self.base.get(path).is_some_and(|file| self.has_file(*file))
    }

    pub(super) fn has_file(&self, file: FileKey) -> bool {
        self.files.contains(&file)
    }

    /// Turns a change into the one that it would be without the other files.
    pub(super) fn narrow(&self, change: &mut Change) {
        match change {
            Change::Names(all) => all.iter_mut().for_each(|Naming(.., file)| *file = file.filter(|file| self.has_file(*file))),
            other if subject(other).is_some_and(|file| !self.has_file(file)) => *other = Change::Begin,
            _ => {}
        }
    }
}
