//! Reduces the records of a segment to the names that it removes and adds. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::sync::Arc;

use skep_archive::pass::Kind;

use crate::invalid;
use crate::names::{Names, Place, Target, is_name};
use crate::record::{Change, FileKey, Naming, Record, described, hash_names};

/// A name from before the segment that does not last.
#[derive(Debug)]
pub(super) struct Removal {
    pub(super) place: Place,
    /// The way to its directory before the segment; see [`Names::route`].
    pub(super) route: Vec<(FileKey, Arc<[u8]>)>,
    /// Its name in the directory for removed names. `None` if it is deleted at once.
    pub(super) kept: Option<String>,
}

/// The origin of the file that gets a new name.
#[derive(Debug, Clone)]
pub(super) enum Source {
    /// The record at this position describes it.
    Record(usize),
    /// See [`Removal::kept`].
    MovedDirectory(String),
    /// See [`Removal::kept`].
    MovedFile(String),
    /// It has this other name.
    Name(Place),
}

/// A new name.
#[derive(Debug)]
pub(super) struct Addition {
    pub(super) place: Place,
    pub(super) source: Source,
}

/// The effect of a segment on the names. It is the same whenever it is computed.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) removals: Vec<Removal>,
    /// Directories come first, each after its parent.
    pub(super) additions: Vec<Addition>,
    /// The [kept](Removal::kept) names of directories.
    pub(super) moved_directories: HashMap<FileKey, String>,
    /// The places whose file may have changed.
    pub(super) changed: BTreeSet<Place>,
    /// A record that does not suit the names.
    pub(super) difference: Option<String>,
    /// The position of the last record that has created a file with this key.
    created: HashMap<FileKey, usize>,
}

fn namings(change: &Change) -> &[Naming] {
    match change {
        Change::Create(naming) => std::slice::from_ref(naming),
        Change::Names(namings) => namings,
        _ => &[],
    }
}

/// Returns the file whose content or description a change concerns.
pub(super) fn subject(change: &Change) -> Option<FileKey> {
    match *change {
        Change::Create(Naming(_, _, file)) => file,
        Change::Describe(file) | Change::Write(file, _) | Change::Resize { file, .. } | Change::CompareData { file, .. } => {
            Some(file)
        }
        Change::Begin | Change::Names(_) | Change::CompareNames(..) => None,
    }
}

impl Plan {
    /// Applies the records to the names.
    pub(super) fn new(names: &mut Names, records: &[(Record, &[u8])]) -> io::Result<Self> {
        let mut before = BTreeMap::new();
        for Naming(dir, name, _) in records.iter().flat_map(|(record, _)| namings(&record.change)) {
            if !is_name(&name.0) || *dir == FileKey::TOP {
                return Err(invalid("malformed name"));
            }
            let place = (*dir, Arc::clone(&name.0));
            let old = names.get(&place).and_then(|target| Some((target, names.route(*dir)?)));
            before.insert(place, old);
        }
        let mut plan = Self { changed: before.keys().cloned().collect(), ..Self::default() };
        for (index, (record, data)) in records.iter().enumerate() {
            plan.follow(names, index, &record.change, data)?;
        }
        let mut sources = HashMap::new();
        let mut added = Vec::new();
        for (place, old) in before {
            let new = names.get(&place);
            let is_old = |file: FileKey| !plan.created.contains_key(&file);
            if old.as_ref().is_some_and(|(old, _)| Some(*old) == new && is_old(old.0) && is_old(place.0)) {
                continue;
            }
            added.extend(new.map(|new| (place.clone(), new)));
            let Some((old, route)) = old else { continue };
            let lasts = is_old(old.0) && names.find(old.0).is_some();
            let kept = (lasts || old.is_directory()).then(|| plan.removals.len().to_string());
            if let Some(kept) = kept.clone() {
                let source = if old.is_directory() { Source::MovedDirectory } else { Source::MovedFile };
                plan.moved_directories.extend(old.is_directory().then(|| (old.0, kept.clone())));
                sources.extend(lasts.then(|| (old.0, source(kept))));
            }
            plan.removals.push(Removal { place, route, kept });
        }
        plan.add(names, added, sources);
        Ok(plan)
    }

    /// Applies one record to the names. Files that the primary has changed below its mount are unknown, and are left out.
    fn follow(&mut self, names: &mut Names, index: usize, change: &Change, data: &[u8]) -> io::Result<()> {
        let mut new = None;
        match change {
            Change::Create(Naming(_, _, Some(file))) if names.find(*file).is_none() => {
                self.created.insert(*file, index);
                new = Some(Target(*file, described(data)?.kind == Kind::Directory));
            }
            Change::Create(Naming(_, name, _)) => {
                self.differs("a new file exists already", &name.0);
                return Ok(());
            }
            Change::CompareNames(dir, hash) if hash_names(names.list(*dir)) != *hash => {
                self.differs("a directory has other entries", names.places(*dir).first().map_or(&[], |(_, name)| name));
            }
            _ if subject(change).is_some_and(|file| names.find(file).is_none()) => self.differs("a file is missing", b""),
            _ => {}
        }
        // A rename removes the old name first, so all files are looked up before.
        let targets = Vec::from_iter(namings(change).iter().map(|Naming(.., file)| new.or_else(|| names.find((*file)?))));
        let mut replaced = Vec::new();
        for (Naming(dir, name, file), target) in namings(change).iter().zip(targets) {
            let has_directory = names.find(*dir).is_some_and(Target::is_directory);
            if !has_directory || target.is_some() != file.is_some() {
                self.differs("a file is missing", &name.0);
            }
            if has_directory {
                replaced.extend(names.set((*dir, Arc::clone(&name.0)), target));
            }
        }
        if replaced.iter().any(|old| names.find(old.0).is_none() && names.list(old.0).next().is_some()) {
            self.differs("a removed directory has entries", b"");
        }
        Ok(())
    }

    fn differs(&mut self, text: &str, name: &[u8]) {
        let separator = if name.is_empty() { "" } else { ": " };
        self.difference.get_or_insert_with(|| format!("{text}{separator}{}", String::from_utf8_lossy(name)));
    }

    /// Orders the new names, and finds their files. `sources` has those that were moved aside.
    fn add(&mut self, names: &Names, mut added: Vec<(Place, Target)>, mut sources: HashMap<FileKey, Source>) {
        let depth = |target: Target| names.route(target.0).map_or(0, |route| route.len());
        added.sort_by_cached_key(|(_, target)| if target.is_directory() { depth(*target) } else { usize::MAX });
        let new: BTreeSet<&Place> = added.iter().map(|(place, _)| place).collect();
        for (place, Target(file, _)) in &added {
            let lasting = || names.places(*file).iter().find(|other| !new.contains(other)).cloned().map(Source::Name);
            let created = || self.created.get(file).copied().map(Source::Record);
            match sources.get(file).cloned().or_else(created).or_else(lasting) {
                Some(source) => {
                    sources.extend(matches!(source, Source::Record(_)).then(|| (*file, Source::Name(place.clone()))));
                    self.additions.push(Addition { place: place.clone(), source });
                }
                None => self.differs("a file is missing", &place.1),
            }
        }
    }

    /// True if the file that had a key at the record with this position exists after the segment.
    pub(super) fn lasts(&self, names: &Names, file: FileKey, index: usize) -> bool {
        self.created.get(&file).is_none_or(|created| *created <= index) && !names.places(file).is_empty()
    }
}
