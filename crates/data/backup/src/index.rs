//! Finds and reads the blocks of a backup. A block whose pack is damaged is looked for in all other packs of the volume, because a
//! later backup may have stored it again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;

use skep_archive::pass::{BlockHash, MAX_BLOCKS};

use crate::pack::{Blocks, Segment, directory};
use crate::repository::{Backup, Repository};
use crate::seal::ObjectKey;
use crate::storage::Part;
use crate::{damaged, is_damage};

/// Max number of blocks in the packs of a backup. Each takes 35 bytes of memory.
const MAX_INDEX: usize = 2 * MAX_BLOCKS as usize;
/// Max size of decrypted segments in memory, in bytes. A file that changed a little each day has neighbouring blocks in hundreds of packs.
const CACHE: usize = 128 << 20;
/// Max number of segments that are read at once: a pack of 16 MiB.
const MAX_AHEAD: usize = 64;
/// Max number of segments between two that are needed, for which one request is faster than two.
const NEAR: u32 = 8;

/// A pack with its segments.
struct Pack {
    name: String,
    key: ObjectKey,
    segments: Vec<Segment>,
}

/// Position of a segment: the numbers of the pack and of the segment.
type Place = (u32, u32);

/// The blocks of a backup.
pub(crate) struct BlockIndex {
    repository: Repository,
    packs: Vec<Pack>,
    /// The blocks with their segments. A block may be in several.
    index: BTreeSet<(BlockHash, Place)>,
    /// The packs that were tried so far.
    opened: BTreeSet<String>,
    /// The packs of other backups need not be added, or have been.
    is_final: bool,
    /// Segments that cannot be read.
    bad: BTreeSet<Place>,
    /// The first damage that was found.
    pub(crate) damage: Option<String>,
    cache: BTreeMap<Place, Blocks>,
    /// Cached segments in the order in which they were read.
    order: VecDeque<Place>,
    cached: usize,
    /// The segment after the last one that was read, and how many were read at once.
    next: (Place, usize),
}

fn number(count: usize) -> io::Result<u32> {
    u32::try_from(count).map_err(|_| io::Error::other("the backup has too many packs"))
}

impl BlockIndex {
    /// Reads the directories of a backup's packs. Damaged ones are skipped.
    pub(crate) fn open(repository: &Repository, backup: &Backup) -> io::Result<Self> {
        let mut blocks = Self {
            repository: repository.clone(),
            packs: Vec::new(),
            index: BTreeSet::new(),
            opened: BTreeSet::new(),
            is_final: false,
            bad: BTreeSet::new(),
            damage: None,
            cache: BTreeMap::new(),
            order: VecDeque::new(),
            cached: 0,
            next: ((0, 0), 0),
        };
        for name in backup.packs.keys() {
            blocks.add(name)?;
            if blocks.index.len() > MAX_INDEX {
                return Err(io::Error::other("the backup has too many blocks"));
            }
        }
        Ok(blocks)
    }

    /// Uses only the backup's own packs. Others may be deleted at any time.
    pub(crate) fn without_other_packs(self) -> Self {
        Self { is_final: true, ..self }
    }

    fn add(&mut self, name: &str) -> io::Result<()> {
        if !self.opened.insert(name.to_owned()) {
            return Ok(());
        }
        let object = self.repository.pack(name);
        let key = self.repository.key.object(&object)?;
        let found = match directory(&*self.repository.storage, &object, &key) {
            Ok(found) => found,
            Err(e) => return self.note(&object, e),
        };
        let mut segments = Vec::new();
        for (segment, hashes) in found.segments {
            let place = (number(self.packs.len())?, number(segments.len())?);
            self.index.extend(hashes.into_iter().map(|hash| (hash, place)));
            segments.push(segment);
        }
        self.packs.push(Pack { name: name.to_owned(), key, segments });
        Ok(())
    }

    /// Remembers damage of an object. Any other error is returned, because it says nothing about the content.
    fn note(&mut self, object: &str, error: io::Error) -> io::Result<()> {
        if !is_damage(&error) {
            return Err(error);
        }
        let is_missing = error.kind() == io::ErrorKind::NotFound;
        self.damage.get_or_insert_with(|| if is_missing { format!("{object} is missing") } else { error.to_string() });
        Ok(())
    }

    /// Returns the packs with segments that could not be read.
    pub(crate) fn damaged_packs(&self) -> impl Iterator<Item = &str> {
        self.bad.iter().map(|place| self.packs[place.0 as usize].name.as_str()).collect::<BTreeSet<_>>().into_iter()
    }

    fn add_other_packs(&mut self) -> io::Result<()> {
        self.is_final = true;
        // The newest packs most likely have a block again.
        for name in self.repository.packs()?.keys().rev() {
            if self.index.len() > MAX_INDEX {
                break;
            }
            self.add(name)?;
        }
        Ok(())
    }

    fn places(&self, hash: &BlockHash) -> impl Iterator<Item = Place> {
        self.index.range((*hash, (0, 0))..=(*hash, (u32::MAX, u32::MAX))).map(|(_, place)| *place)
    }

    /// True if a block is in one of the `intact` packs, or else can be read.
    pub(crate) fn has(&mut self, hash: &BlockHash, intact: &BTreeSet<String>) -> io::Result<bool> {
        let is_trusted = self.places(hash).any(|place| intact.contains(&self.packs[place.0 as usize].name));
        Ok(is_trusted || self.get(hash)?.is_some())
    }

    /// Returns a block, or `None` if it is lost.
    pub(crate) fn get(&mut self, hash: &BlockHash) -> io::Result<Option<&[u8]>> {
        let place = loop {
            let next = self.places(hash).find(|place| !self.bad.contains(place));
            match next {
                Some(place) if self.cache.contains_key(&place) => break place,
                Some(place) => self.load(place)?,
                None if self.is_final => return Ok(None),
                None => self.add_other_packs()?,
            }
        };
        Ok(self.cache.get(&place).and_then(|blocks| blocks.get(hash)))
    }

    /// Reads a segment, which then is cached or bad. If one shortly before it was the last, reads more of the pack at once.
    fn load(&mut self, place: Place) -> io::Result<()> {
        let pack = &self.packs[place.0 as usize];
        let object = self.repository.pack(&pack.name);
        let ((last, next), (number_of_pack, first)) = (self.next.0, place);
        let gap = if number_of_pack == last { first.checked_sub(next) } else { (number_of_pack == last + 1).then_some(first) };
        let ahead = if gap.is_some_and(|gap| gap <= NEAR) { (self.next.1 * 2).clamp(1, MAX_AHEAD) } else { 1 };
        let segments: Vec<Segment> = pack.segments.iter().skip(place.1 as usize).take(ahead).copied().collect();
        let length = segments.iter().map(|segment| u64::from(segment.length)).sum();
        let bytes = match self.repository.storage.read(&object, Part::Range { start: segments[0].start, length }) {
            Ok(bytes) => bytes,
            // One bad sector fails the whole range, so the segment is read again alone.
            Err(e) if is_damage(&e) && segments.len() > 1 => {
                self.next = (place, 0);
                return Ok(());
            }
            Err(e) => {
                self.bad.insert(place);
                return self.note(&object, e);
            }
        };
        let mut rest = bytes.as_slice();
        for (number, segment) in (place.1..).zip(&segments) {
            let at = (place.0, number);
            let sealed = rest.split_off(..segment.length as usize);
            if self.cache.contains_key(&at) {
                continue;
            }
            let sealed = sealed.ok_or_else(|| damaged(&object, "it is incomplete"));
            match sealed.and_then(|sealed| Blocks::open(&self.packs[place.0 as usize].key, number, sealed, &object)) {
                Ok(blocks) => {
                    self.cached += blocks.size();
                    self.cache.insert(at, blocks);
                    self.order.push_back(at);
                }
                Err(e) => {
                    self.bad.insert(at);
                    self.note(&object, e)?;
                }
            }
        }
        self.next = ((place.0, place.1 + number(segments.len())?), segments.len());
        // The new segments stay.
        while self.cached > CACHE && self.order.len() > segments.len() {
            let Some(old) = self.order.pop_front() else { break };
            self.cached -= self.cache.remove(&old).map_or(0, |blocks| blocks.size());
        }
        Ok(())
    }
}
