//! The journals of a standby: the one that continues its copy, and a new one that waits for its commit.

use std::fs;
use std::io;
use std::sync::{Arc, Mutex};

use skep_archive::remove_tree;
use skep_journal::JournalCopy;
use skep_types::JournalId;
use skep_types::journal::JournalMark;
use skep_types::sync::lock;

use super::{CopiedTree, CopyRecord, VolumeCopies, can_pass, refused};

const JOURNALS: &str = "journals";

#[derive(Debug, Default)]
struct Open {
    committed: Option<Arc<JournalCopy>>,
    new: Option<Arc<JournalCopy>>,
}

/// The open journals. Their frames arrive while other work has locked the copies.
#[derive(Debug, Clone, Default)]
pub(in crate::standby) struct Journals(Arc<Mutex<Open>>);

impl Journals {
    pub(in crate::standby) fn find(&self, id: JournalId) -> Option<Arc<JournalCopy>> {
        let open = lock(&self.0);
        [&open.committed, &open.new].into_iter().flatten().find(|journal| journal.id() == id).cloned()
    }

    /// Returns the [failure](JournalCopy::failure) of the journal that continues the copy.
    pub(in crate::standby) fn failure(&self) -> Option<(io::Error, bool)> {
        let committed = lock(&self.0).committed.clone();
        committed?.failure()
    }

    /// Prepares the commit of the new journal, if a mark names it.
    pub(super) fn complete_new(&self, mark: Option<&JournalMark>) -> io::Result<Option<Arc<JournalCopy>>> {
        let new = lock(&self.0).new.clone().filter(|new| mark.is_some_and(|mark| mark.id == new.id()));
        new.iter().try_for_each(|new| new.complete_names()).map(|()| new)
    }

    /// Notes a commit with the result of [`complete_new`](Self::complete_new).
    pub(super) fn commit(&self, new: Option<Arc<JournalCopy>>) {
        if new.is_some() {
            *lock(&self.0) = Open { committed: new, new: None };
        }
    }

    pub(super) fn end_all(&self) {
        let Open { committed, new } = std::mem::take(&mut *lock(&self.0));
        committed.iter().chain(&new).for_each(|journal| journal.end());
    }
}

impl VolumeCopies {
    pub(in crate::standby) fn journals(&self) -> Journals {
        self.journals.clone()
    }

    fn mark(&self) -> Option<&JournalMark> {
        self.record.as_ref()?.journal.as_ref()
    }

    pub(super) fn is_journaled(&self, name: &str) -> bool {
        self.mark().is_some_and(|mark| mark.volumes.iter().any(|volume| volume == name))
    }

    fn open_copy(&self, id: JournalId) -> io::Result<Arc<JournalCopy>> {
        JournalCopy::open(id, self.dir.join(JOURNALS).join(id.to_string()), self.dir.join("files"))
    }

    /// Returns the journal that continues the copy.
    pub(super) fn committed_journal(&self) -> io::Result<Option<Arc<JournalCopy>>> {
        let Some(mark) = self.mark() else { return Ok(None) };
        let journal = self.journals.find(mark.id).map_or_else(|| self.open_copy(mark.id), Ok)?;
        Ok(Some(Arc::clone(lock(&self.journals.0).committed.insert(journal))))
    }

    /// Accepts the frames of a new journal. An earlier one without a commit is deleted.
    pub(in crate::standby) fn open_journal(&mut self, id: JournalId) -> io::Result<()> {
        if self.mark().is_some() {
            return Err(refused("another journal continues the copy"));
        }
        self.remove_journals()?;
        let new = self.open_copy(id)?;
        lock(&self.journals.0).new = Some(new);
        Ok(())
    }

    pub(in crate::standby) fn add_names(&self, id: JournalId, piece: &[u8]) -> io::Result<()> {
        let new = lock(&self.journals.0).new.clone().filter(|new| new.id() == id);
        new.ok_or_else(|| refused("the journal is not new"))?.add_names(piece, &self.names)
    }

    /// True if a journal works, is on the disk up to a mark, and has files to continue after a commit with this many digests. A primary
    /// whose daemon was killed before the first commit does not know that.
    pub(in crate::standby) fn has_journal(&self, mark: &JournalMark, digests: usize) -> bool {
        let works = |journal: Arc<JournalCopy>| journal.failure().is_none() && journal.synced() >= mark.position;
        let has_files = self.mark().is_some_and(|known| known.id == mark.id) || digests == self.names.len();
        has_files && self.journals.find(mark.id).is_some_and(works)
    }

    /// Lets the journal change the files. The passes before it must be applied.
    pub(super) fn follow_journal(&mut self) -> io::Result<()> {
        let Some(journal) = self.committed_journal()? else { return Ok(()) };
        for name in self.mark().map(|mark| mark.volumes.clone()).unwrap_or_default() {
            let tree = self.tree(&name)?;
            let size = tree.receiver.as_ref().map(|receiver| receiver.files().size()).or(tree.size);
            *tree = CopiedTree { size, ..CopiedTree::default() };
        }
        journal.follow()
    }

    /// Applies everything that belongs to the copy, and ends its journal.
    pub(in crate::standby) fn finish(&mut self) -> io::Result<()> {
        self.apply()?;
        if let Some((journal, record)) = self.committed_journal()?.zip(self.record.clone()) {
            match journal.finish() {
                Ok(()) => self.store_record(CopyRecord { journal: None, ..record })?,
                Err(e) if e.kind() == io::ErrorKind::InvalidData => return self.invalidate().and(Err(e)),
                Err(e) => return Err(e),
            }
        }
        self.remove_journals()
    }

    /// Like [`finish`](Self::finish), for a primary that can send all files again. An error that would last ends the copy.
    pub(super) fn finish_or_begin_again(&mut self) -> io::Result<()> {
        match self.finish() {
            Err(e) if self.record.is_some() && !can_pass(&e) => self.invalidate().and(Err(e)),
            result => result,
        }
    }

    fn remove_journals(&self) -> io::Result<()> {
        self.journals.end_all();
        let dir = self.dir.join(JOURNALS);
        if fs::exists(&dir)? { remove_tree(&dir) } else { Ok(()) }
    }
}
