//! The changes of a volume that wait for the target of its backups: files with the frames of a journal, named by their first position.
//!
//! The server of the mount writes them, and the daemon sends and deletes those that are closed. They are never synced: a power cut ends the
//! journal anyway, and the checksums show how much of it is left.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use serde::{Deserialize, Serialize};
use skep_archive::Directory;
use skep_types::host::RESERVE;
use skep_types::volume_history::HistoryMark;
use skep_types::{JournalId, Time};

use crate::control::HistoryState;
use crate::record::{Change, Draft, Record, chain};

/// Bytes after which a file is closed. Each becomes one object, which is in memory as a whole.
const SEGMENT: u64 = 32 << 20;
/// Bytes that are passed to the kernel at once.
const BUFFER: usize = 64 << 10;

/// The journal that a mount records for the target.
#[derive(Debug, Serialize, Deserialize)]
pub struct Spool {
    dir: PathBuf,
    state: HistoryState,
    /// Shared by the volumes of the last backup.
    pub group: JournalId,
    /// The last time at which these were known to be the files in use: that of a change, or of a confirmation by the managers.
    pub current: Time,
    /// The file that begins at `state.closed`.
    #[serde(skip)]
    open: Option<BufWriter<File>>,
}

/// A file of a spool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Waiting {
    /// Its path.
    pub path: PathBuf,
    /// The position of its first frame.
    pub start: HistoryMark,
    /// Its size in bytes.
    pub size: u64,
    /// The time at which it was created, or else last changed.
    pub since: Time,
}

/// Returns the files of the spool in a directory, which need not exist. Those of each journal are in order.
///
/// # Errors
/// Those of the disk.
pub fn waiting(dir: &Path) -> io::Result<Vec<Waiting>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?.collect::<io::Result<Vec<_>>>()?,
    };
    let describe = |entry: fs::DirEntry| {
        let name = entry.file_name();
        let (id, position) = name.to_str()?.split_once('-')?;
        let start = HistoryMark { id: id.parse().ok()?, position: position.parse().ok()? };
        // The daemon may have deleted it meanwhile.
        let found = entry.metadata().ok()?;
        let since = found.created().or_else(|_| found.modified()).ok()?.duration_since(UNIX_EPOCH).ok()?;
        Some(Waiting { path: entry.path(), start, size: found.len(), since: Time::default().after(since) })
    };
    let mut all = Vec::from_iter(entries.into_iter().filter_map(describe));
    all.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(all)
}

/// True if the spool in a directory may grow: with those beside it, it leaves more space free than it takes.
#[must_use]
pub fn has_space(dir: &Path) -> bool {
    let free = dir.ancestors().find_map(|path| Directory::of_daemon(path).and_then(|disk| disk.free()).ok()).flatten();
    let spools = dir.parent().into_iter().flat_map(fs::read_dir).flatten().flatten();
    let used: u64 = spools.flat_map(|spool| waiting(&spool.path())).flatten().map(|file| file.size).sum();
    free.is_some_and(|free| free > RESERVE + SEGMENT + used)
}

impl Waiting {
    /// True unless the server, whose journal has this state, still writes to it.
    #[must_use]
    pub fn is_closed(&self, state: Option<HistoryState>) -> bool {
        state.is_none_or(|state| state.end.id != self.start.id || self.start.position < state.closed)
    }

    /// Returns its intact frames, with the time of the last one. `None` if it has none.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn read(&self) -> io::Result<Option<(Vec<u8>, Time)>> {
        let mut bytes = fs::read(&self.path)?;
        let Some((head, frame)) = chain(&bytes, self.start.id, self.start.position).last() else { return Ok(None) };
        let (time, length) = (head.content(frame)?.0.time, (head.position() - self.start.position) as usize + frame.len());
        bytes.truncate(length);
        Ok(Some((bytes, time)))
    }
}

impl Spool {
    /// Begins a journal. Its directory is created with the first file.
    #[must_use]
    pub fn new(dir: PathBuf, id: JournalId) -> Self {
        Self {
            dir,
            state: HistoryState { end: HistoryMark { id, position: 0 }, closed: 0 },
            group: id,
            current: Time::default(),
            open: None,
        }
    }

    /// Returns its positions.
    #[must_use]
    pub fn state(&self) -> HistoryState {
        self.state
    }

    fn create_file(&self) -> io::Result<BufWriter<File>> {
        if !has_space(&self.dir) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
        let HistoryMark { id, position } = self.state.end;
        Ok(BufWriter::with_capacity(BUFFER, File::create_new(self.dir.join(format!("{id}-{position:020}")))?))
    }

    /// Adds a change.
    ///
    /// # Errors
    /// The disk is short of space, or reports an error. The journal must end then.
    pub fn append(&mut self, draft: &mut Draft) -> io::Result<()> {
        self.current = skep_types::clock::now();
        self.write(draft)
    }

    fn write(&mut self, draft: &mut Draft) -> io::Result<()> {
        let file = self.open.take().map_or_else(|| self.create_file(), Ok)?;
        self.open.insert(file).write_all(draft.at(self.state.end.id, self.state.end.position))?;
        self.state.end.position += draft.length();
        if self.state.end.position - self.state.closed >= SEGMENT { self.close() } else { Ok(()) }
    }

    /// Lets the daemon have all changes so far, with a record of the time until which there are no others.
    ///
    /// # Errors
    /// Those of [`append`](Self::append).
    pub fn cut(&mut self, time: Time) -> io::Result<HistoryMark> {
        self.current = self.current.max(time);
        self.write(&mut Draft::new(&Record { time, change: Change::Begin, modified: Vec::new() }, &[])?)?;
        self.close().map(|()| self.state.end)
    }

    fn close(&mut self) -> io::Result<()> {
        self.open.take().map_or(Ok(()), |mut file| file.flush())?;
        self.state.closed = self.state.end.position;
        Ok(())
    }
}
