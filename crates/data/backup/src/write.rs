//! Makes a backup: stores the blocks of passes that are not in the target yet, then the file list. It is published only after
//! it was read back.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use skep_archive::Access;
use skep_archive::pass::{BlockHash, FileList, Frame, FrameOutput, HOLE, Kind, Stamps, TreeSender, block_size, hash};
use skep_types::Time;
use skep_types::volume_history::HistoryMark;

use crate::check::SAMPLE;
use crate::history::HistoryBase;
use crate::index::BlockIndex;
use crate::lock::{Lock, Writer};
use crate::pack::{self, PackWriter};
use crate::repository::{Backup, Repository};
use crate::reuse::{Known, KnownPack};
use crate::storage::Storage;
use crate::upload::Uploads;
use crate::{blocks, new_name, read};

/// Max number of blocks of a tree before it gets larger ones. Then all files are stored again.
const MAX_TREE: u64 = 8 << 20;

/// Progress of a backup, and its end on request.
#[derive(Debug, Default)]
pub struct Counters {
    /// Bytes of changed files that were read.
    pub read: AtomicU64,
    /// Bytes that were sent to the target.
    pub sent: AtomicU64,
    /// Set to end the backup with an error.
    pub is_cancelled: AtomicBool,
}

impl Counters {
    /// Fails if the work was cancelled.
    pub(crate) fn continues(&self) -> io::Result<()> {
        match self.is_cancelled.load(Ordering::Relaxed) {
            true => Err(io::Error::new(io::ErrorKind::Interrupted, "the backup was cancelled")),
            false => Ok(()),
        }
    }
}

/// Identifies the files of a backup; see the fields of [`Backup`].
#[derive(Debug, Clone, Default)]
pub struct Source {
    /// Time in seconds since 1970 at which the last pass began.
    pub time: i64,
    /// Origin of the files.
    pub origin: String,
    /// The other volumes that were read at the same moment, with their origins.
    pub partners: BTreeMap<String, String>,
    /// The labels of the volume.
    pub labels: BTreeMap<String, String>,
    /// The retention under which the backup is made.
    pub keep: String,
    /// A user has requested it.
    pub is_manual: bool,
    /// The access to the directories above the files.
    pub parents: BTreeMap<String, Access>,
    /// The history that continues the files.
    pub recording: Option<Recording>,
}

/// The place of a backup in the history of its volume.
#[derive(Debug, Clone)]
pub struct Recording {
    /// The position of the next change.
    pub mark: HistoryMark,
    /// The time of the files.
    pub time: Time,
    /// The pieces of the table with which changes name files.
    pub names: Vec<Vec<u8>>,
}

/// A pack that is compressed and encrypted.
struct Sealed {
    /// Its position among the known ones.
    index: usize,
    size: u64,
    /// Its content, unless that is in the target.
    unsent: Option<Vec<u8>>,
}

/// Packs that wait in a file, because containers are frozen.
struct Held {
    file: File,
    /// Their positions among the known ones, and their sizes.
    packs: Vec<(usize, u64)>,
}

/// A backup in progress. It receives the frames of passes.
pub struct BackupWriter<'a> {
    repository: Repository,
    /// Dropped before the lock.
    uploads: Uploads<Sealed>,
    lock: Lock<'a>,
    writer: Writer,
    counters: Arc<Counters>,
    known: Known,
    pack: Option<PackWriter>,
    held: Option<Held>,
    /// Packs that this backup has begun to send.
    stored: Vec<String>,
    /// Bytes that this backup has sent. The counters may be shared with other backups.
    sent: u64,
}

impl std::fmt::Debug for BackupWriter<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackupWriter").field("repository", &self.repository).finish_non_exhaustive()
    }
}

impl<'a> BackupWriter<'a> {
    /// Begins a backup of a volume.
    ///
    /// # Errors
    /// `ResourceBusy` if there is another writer, `InvalidInput` for another key, and those of the storage.
    pub fn begin(
        storage: &'a Arc<dyn Storage>,
        volume: &str,
        key: &str,
        writer: &Writer,
        counters: Arc<Counters>,
    ) -> io::Result<Self> {
        let mut lock = Lock::take(&**storage, volume, writer)?;
        let repository = Repository::create(storage, volume, key)?;
        // Segments are written without the lock. One that is lost here fails, and stays in its spool for the next round.
        for path in ["", "/packs", "/backups", "/damaged", "/history"] {
            storage.clean(&format!("{volume}{path}"))?;
        }
        let known = Known::find(&repository, || counters.continues().and_then(|()| lock.renew()))?;
        let writer = writer.clone();
        Ok(Self {
            repository,
            uploads: Uploads::new(),
            lock,
            writer,
            counters,
            known,
            pack: None,
            held: None,
            stored: Vec::new(),
            sent: 0,
        })
    }

    /// Returns the size of the blocks for a tree with files of this size in bytes.
    #[must_use]
    pub fn block_size(&self, bytes: u64) -> u64 {
        let previous = self.known.previous.as_ref().map(|backup| backup.block);
        previous.filter(|block| *block > 0 && bytes / block <= MAX_TREE).unwrap_or_else(|| block_size(bytes))
    }

    /// Returns the sender for a tree with files of this size. With the `stamps` of the previous backup, it reads only changed files.
    ///
    /// # Errors
    /// Those of the storage.
    pub fn sender(&self, bytes: u64, stamps: Option<&Stamps>) -> io::Result<TreeSender> {
        let new = TreeSender::new(self.block_size(bytes));
        let fits = |(backup, stamps): &(&Backup, &Stamps)| {
            backup.block == new.files().block && stamps.digest().is_some_and(|digest| hex::encode(digest) == backup.digest)
        };
        let Some((previous, stamps)) = self.known.previous.as_ref().zip(stamps).filter(fits) else { return Ok(new) };
        let list = match self.repository.tree(previous) {
            Err(error) if crate::is_damage(&error) => return Ok(new),
            tree => tree?.into_files(),
        };
        Ok(TreeSender::remembering(list, stamps, |hash| self.known.blocks.contains_key(hash)).unwrap_or(new))
    }

    /// Returns the packs of earlier backups that have turned out to be damaged or missing. This backup does not need them.
    #[must_use]
    pub fn damaged_packs(&self) -> &BTreeSet<String> {
        &self.known.damaged
    }

    /// Keeps packs in a file instead of sending them, until [`send`](Self::send) is called. No pass may be under way.
    pub fn hold(&mut self, file: File) {
        self.held = Some(Held { file, packs: Vec::new() });
    }

    /// Sends the packs that were held.
    ///
    /// # Errors
    /// Those of the storage.
    pub fn send(&mut self) -> io::Result<()> {
        self.complete_all()?;
        let Some(Held { mut file, packs }) = self.held.take() else { return Ok(()) };
        file.seek(SeekFrom::Start(0))?;
        for (index, length) in packs {
            let mut bytes = Vec::new();
            (&mut file).take(length).read_to_end(&mut bytes)?;
            self.store(index, || Ok(bytes))?;
        }
        Ok(())
    }

    /// Lets another thread compute the content of a pack, and send it unless packs are held.
    fn store(&mut self, index: usize, content: impl FnOnce() -> io::Result<Vec<u8>> + Send + 'static) -> io::Result<()> {
        self.continues()?;
        if let Some(earlier) = self.uploads.make_room() {
            self.complete(earlier)?;
        }
        let name = &self.known.packs[index].name;
        let target = self.held.is_none().then(|| (Arc::clone(&self.repository.storage), self.repository.pack(name)));
        self.stored.extend(target.is_some().then(|| name.clone()));
        self.uploads.begin(move || {
            let bytes = content()?;
            target.iter().try_for_each(|(storage, object)| storage.write(object, &bytes))?;
            Ok(Sealed { index, size: bytes.len() as u64, unsent: target.is_none().then_some(bytes) })
        })
    }

    fn complete(&mut self, result: io::Result<Sealed>) -> io::Result<()> {
        let Sealed { index, size, unsent } = self.unless_full(result)?;
        self.known.packs[index].size = size;
        if let Some((Held { file, packs }, bytes)) = self.held.as_mut().zip(unsent) {
            packs.push((index, size));
            return file.write_all(&bytes);
        }
        self.sent += size;
        self.counters.sent.fetch_add(size, Ordering::Relaxed);
        Ok(())
    }

    fn complete_all(&mut self) -> io::Result<()> {
        while let Some(result) = self.uploads.next() {
            self.complete(result)?;
        }
        Ok(())
    }

    /// If the target is full, deletes what this backup has sent. Otherwise the target would stay full until the next backup that
    /// succeeds, and those of other volumes would fail, too.
    fn unless_full<T>(&mut self, result: io::Result<T>) -> io::Result<T> {
        if result.as_ref().is_err_and(|e| e.kind() == io::ErrorKind::StorageFull) {
            // Blocks that are known by now are gone, so this backup must not continue.
            self.counters.is_cancelled.store(true, Ordering::Relaxed);
            self.uploads.abandon();
            for name in self.stored.drain(..) {
                // The error about the full target matters more. Packs that no backup needs are deleted after a week.
                let _ = self.repository.storage.delete(&self.repository.pack(&name));
            }
        }
        result
    }

    /// Fails if the backup was cancelled or has lost its lock.
    fn continues(&mut self) -> io::Result<()> {
        self.counters.continues()?;
        // While containers are frozen, nothing waits for the target.
        if self.held.is_some() { Ok(()) } else { self.lock.renew() }
    }

    fn add(&mut self, bytes: &[u8]) -> io::Result<BlockHash> {
        self.add_hashed(hash(bytes), bytes)
    }

    fn add_hashed(&mut self, hash: BlockHash, bytes: &[u8]) -> io::Result<BlockHash> {
        if hash == HOLE || self.known.blocks.contains_key(&hash) {
            return Ok(hash);
        }
        if self.pack.as_ref().is_some_and(|pack| pack.is_full(bytes.len())) {
            self.end_pack()?;
        }
        if self.pack.is_none() {
            let name = new_name()?;
            let key = self.repository.key.object(&self.repository.pack(&name))?;
            self.known.packs.push(KnownPack { name, blocks: 0, size: 0 });
            self.pack = Some(PackWriter::new(key));
        }
        let last = self.known.next_number()? - 1;
        if let Some(pack) = &mut self.pack {
            pack.add(hash, bytes)?;
        }
        self.known.packs[last as usize].blocks += 1;
        self.known.blocks.insert(hash, last);
        Ok(hash)
    }

    fn end_pack(&mut self) -> io::Result<()> {
        let Some(pack) = self.pack.take() else { return Ok(()) };
        self.store(self.known.packs.len() - 1, || pack.finish())
    }

    /// Stores the rest of the backup, and reads it back. `list` are the files of the last pass.
    ///
    /// # Errors
    /// Those of the storage, and a backup that could not be restored.
    pub fn finish(mut self, list: &FileList, source: Source) -> io::Result<VerifiedBackup<'a>> {
        self.send()?;
        let hashes = blocks::write(list, |block| self.add(block))?;
        let names = source.recording.iter().flat_map(|recording| &recording.names);
        let names = names.map(|piece| self.add(piece)).collect::<io::Result<Vec<_>>>()?;
        self.end_pack()?;
        self.complete_all()?;
        let packs = self.needed(blocks::references(list).chain(hashes.iter().chain(&names).copied()))?;
        let history = |Recording { mark, time, .. }| HistoryBase { mark, time, names: hex::encode(names.as_flattened()) };
        let size = |kind: &Kind| if let Kind::File { size, .. } = kind { *size } else { 0 };
        let backup = Backup {
            time: source.time,
            host: self.writer.host.clone(),
            origin: source.origin,
            group: source.partners.keys().cloned().collect(),
            partners: source.partners,
            labels: source.labels,
            keep: source.keep,
            is_manual: source.is_manual,
            follows: self.known.previous.as_ref().map(|previous| previous.time),
            parents: source.parents,
            files: list.entries.len() as u64,
            size: list.entries.values().map(|entry| size(&entry.kind)).sum(),
            sent: self.sent,
            block: list.block,
            digest: hex::encode(list.digest()),
            list: hex::encode(hashes.as_flattened()),
            sizes: packs.values().map(|(_, size)| *size).collect(),
            packs: packs.into_iter().map(|(name, (share, _))| (name, share)).collect(),
            checked: Some(self.known.checked),
            history: source.recording.map(history),
            ..Backup::default()
        };
        // The reader needs as much memory.
        self.known = Known::default();
        self.verify(&backup)?;
        Ok(VerifiedBackup { writer: self, backup })
    }

    /// Returns the packs with these blocks, with the percentage of their blocks that is used, and their sizes.
    fn needed(&self, hashes: impl Iterator<Item = BlockHash>) -> io::Result<BTreeMap<String, (u8, u64)>> {
        let mut used = vec![0_u64; self.known.packs.len()];
        for hash in hashes.filter(|hash| *hash != HOLE) {
            let pack =
                self.known.blocks.get(&hash).ok_or_else(|| io::Error::other("a block of the last pass was not stored"))?;
            used[*pack as usize] += 1;
        }
        let share = |(pack, used): (&KnownPack, u64)| {
            let percent = (used * 100).div_ceil(u64::from(pack.blocks).max(1)).min(100);
            (pack.name.clone(), (u8::try_from(percent).unwrap_or(100), pack.size))
        };
        Ok(self.known.packs.iter().zip(used).filter(|(_, used)| *used > 0).map(share).collect())
    }

    /// Does everything that a restore does, except reading the contents of all files.
    fn verify(&mut self, backup: &Backup) -> io::Result<()> {
        let failed = |cause: String| io::Error::other(format!("the new backup cannot be read back: {cause}: try again"));
        let (repository, new) = (self.repository.clone(), self.stored.iter().cloned().collect::<BTreeSet<_>>());
        let (listed, mut read) = (repository.packs()?, 0);
        for (name, size) in backup.packs.keys().zip(backup.sizes.iter().copied()) {
            self.continues()?;
            let object = repository.pack(name);
            let Some(found) = listed.get(name) else { return Err(failed(format!("the target does not list {object}"))) };
            let is_intact = match found {
                _ if new.contains(name) && read + size <= SAMPLE => {
                    read += size;
                    repository.read_pack(name)? == Some(size)
                }
                Some(found) => *found == size,
                None => pack::has_size(&*repository.storage, &object, size)?,
            };
            if !is_intact {
                repository.set_mark(name)?;
                return Err(failed(format!("{object} is damaged")));
            }
        }
        let mut index = BlockIndex::open(&repository, backup)?.without_other_packs();
        let losses = read::losses(&mut index, backup, &backup.packs.keys().cloned().collect())?;
        if losses.is_empty() && losses.cause.is_empty() {
            return Ok(());
        }
        // Otherwise the next backup would use the same blocks.
        index.damaged_packs().try_for_each(|name| repository.set_mark(name))?;
        Err(failed(losses.describe(3)))
    }
}

/// A backup that is stored and was read back, but that no restore finds yet.
#[derive(Debug)]
pub struct VerifiedBackup<'a> {
    writer: BackupWriter<'a>,
    backup: Backup,
}

impl VerifiedBackup<'_> {
    /// Publishes the backups of a group of volumes: all of them, or none. A part would displace older, complete groups.
    ///
    /// # Errors
    /// `ResourceBusy` if another writer has replaced a lock, and those of the storage.
    pub fn publish(mut group: Vec<Self>) -> io::Result<Vec<(Repository, Backup)>> {
        let mut names = Vec::new();
        let published = group.iter_mut().try_for_each(|Self { writer, backup }| {
            writer.continues()?;
            writer.lock.check()?;
            let name = writer.repository.new_backup_name()?;
            let sent = writer.repository.publish(&name, backup);
            names.push(name);
            backup.sent += writer.unless_full(sent)?;
            Ok(())
        });
        if let Err(error) = published {
            for (Self { writer, .. }, name) in group.iter().zip(names) {
                // The first error matters more.
                let _ = writer.repository.storage.delete(&writer.repository.backup(&name));
            }
            return Err(error);
        }
        Ok(group.into_iter().map(|Self { writer, backup }| (writer.repository.clone(), backup)).collect())
    }
}

impl FrameOutput for BackupWriter<'_> {
    fn put(&mut self, frame: Frame) -> io::Result<()> {
        match frame {
            Frame::Data { index, bytes } => self.put_block(index, hash(&bytes), &bytes),
            // The next pass may freeze containers, which must not wait for the target.
            Frame::End(_) if self.held.is_none() => self.complete_all(),
            // The file list of the last pass has everything else.
            _ => Ok(()),
        }
    }

    fn put_block(&mut self, _index: u64, hash: BlockHash, bytes: &[u8]) -> io::Result<()> {
        self.counters.read.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        self.continues()?;
        self.add_hashed(hash, bytes).map(drop)
    }
}
