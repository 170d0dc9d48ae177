//! Finds the stored blocks that a new backup can use. A part of their packs is read first, so that damaged blocks are stored again.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use skep_archive::pass::BlockHash;

use crate::check::{SAMPLE, is_due};
use crate::pack::{PACK, directory};
use crate::repository::{Backup, Repository};
use crate::{is_damage, now, random};

/// Max number of stored blocks that are remembered, 30 bytes each. Other blocks are stored again when a file has them.
const MAX_KNOWN: usize = 12 << 20;
/// Percentage of used blocks below which a pack is a waste of space. Its blocks are stored again, so that it can be deleted.
const WASTE: u8 = 25;
/// Max bytes that a backup stores again for this reason.
const MAX_AGAIN: u64 = 8 << 20;

/// A pack that a backup may refer to.
#[derive(Debug)]
pub(crate) struct KnownPack {
    pub(crate) name: String,
    /// Number of its blocks.
    pub(crate) blocks: u32,
    /// Size in bytes. 0 while it is being filled.
    pub(crate) size: u64,
}

/// The blocks that need not be stored.
#[derive(Debug, Default)]
pub(crate) struct Known {
    /// The blocks with the numbers of their packs.
    pub(crate) blocks: BTreeMap<BlockHash, u32>,
    pub(crate) packs: Vec<KnownPack>,
    /// The previous backup.
    pub(crate) previous: Option<Backup>,
    /// Time until which the packs have had their turn to be read.
    pub(crate) checked: i64,
    /// Packs that have turned out to be damaged or missing.
    pub(crate) damaged: BTreeSet<String>,
}

impl Known {
    /// Reads what the target has. `continues` is called before each pack.
    pub(crate) fn find(repository: &Repository, mut continues: impl FnMut() -> io::Result<()>) -> io::Result<Self> {
        let (newest, previous) = repository.newest()?.unzip();
        let (stored, marked) = (repository.packs()?, repository.marked()?);
        let mut usable = previous.as_ref().map(useful).unwrap_or_default();
        // Packs of interrupted backups. Their names begin with a time, as those of backups do.
        usable.extend(stored.keys().filter(|name| Some(*name) > newest.as_ref()).cloned());
        usable.retain(|name| !marked.contains(name));
        let mut known = Self { previous, checked: now(), ..Self::default() };
        known.damaged.extend(usable.extract_if(.., |name| !stored.contains_key(name)));
        let mut read = 0;
        for (is_optional, name) in known.reading_order(stored.keys().filter(|name| !marked.contains(*name)), &usable)? {
            if is_optional && read >= SAMPLE {
                break;
            }
            continues()?;
            match repository.read_pack(name)? {
                Some(size) => read += size,
                None => known.reject(repository, name)?,
            }
        }
        for name in usable {
            continues()?;
            if known.blocks.len() < MAX_KNOWN && !known.damaged.contains(&name) {
                known.add(repository, name, &stored)?;
            }
        }
        Ok(known)
    }

    /// Returns the packs whose turn it is, then the other usable ones in a random order. Those are optional.
    fn reading_order<'a>(
        &self,
        stored: impl Iterator<Item = &'a String>,
        usable: &BTreeSet<String>,
    ) -> io::Result<Vec<(bool, &'a String)>> {
        let since = self.previous.as_ref().map_or(self.checked, |backup| backup.checked.unwrap_or(backup.time));
        let mut order: Vec<_> = stored.map(|name| (!is_due(name, since, self.checked), name)).collect();
        order.retain(|(is_optional, name)| !is_optional || usable.contains(*name));
        let seed = random::<32>()?;
        order.sort_by_cached_key(|(is_optional, name)| (*is_optional, *blake3::keyed_hash(&seed, name.as_bytes()).as_bytes()));
        Ok(order)
    }

    fn reject(&mut self, repository: &Repository, name: &str) -> io::Result<()> {
        self.damaged.insert(name.to_owned());
        repository.set_mark(name)
    }

    fn add(&mut self, repository: &Repository, name: String, stored: &BTreeMap<String, Option<u64>>) -> io::Result<()> {
        let object = repository.pack(&name);
        let found = match directory(&*repository.storage, &object, &repository.key.object(&object)?) {
            Err(e) if is_damage(&e) => return self.reject(repository, &name),
            found => found?,
        };
        if stored.get(&name).copied().flatten().is_some_and(|size| size != found.size) {
            return self.reject(repository, &name);
        }
        let (number, mut blocks) = (self.next_number()?, 0);
        for hash in found.segments.into_iter().flat_map(|(_, hashes)| hashes) {
            self.blocks.entry(hash).or_insert(number);
            blocks += 1;
        }
        self.packs.push(KnownPack { name, blocks, size: found.size });
        Ok(())
    }

    /// Returns the number that the next pack gets.
    pub(crate) fn next_number(&self) -> io::Result<u32> {
        u32::try_from(self.packs.len()).map_err(|_| io::Error::other("there are too many packs"))
    }
}

/// Returns the packs of a backup whose blocks are not stored again.
fn useful(backup: &Backup) -> BTreeSet<String> {
    let mut packs: Vec<(&String, u8)> = backup.packs.iter().map(|(name, share)| (name, *share)).collect();
    packs.sort_by_key(|(_, share)| *share);
    let mut again = 0;
    packs.retain(|(_, share)| {
        let size = PACK as u64 * u64::from(*share) / 100;
        let is_waste = *share < WASTE && again + size <= MAX_AGAIN;
        again += if is_waste { size } else { 0 };
        !is_waste
    });
    packs.into_iter().map(|(name, _)| name.clone()).collect()
}
