//! Begins and ends the journal of a standby's mounted volumes.
//!
//! The standby stores its records from the start, and uses them after the commit of the pass that they continue.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use skep_engine::Engine;
use skep_engine::error::{Result, internal};
use skep_engine_api::VolumeLink;
use skep_journal::base_names;
use skep_journal::control::{Request, Response};
use skep_types::JournalId;
use skep_types::journal::JournalMark;
use skep_types::volume_call::{VolumeCall, VolumeRequest};

use super::{Freeze, LastPass, Rounds, read_last, too_slow, unexpected};
use crate::moving::blocking;

/// Max time between two acknowledgements of the changes so far. A slow link may take much longer for all of them.
const FLUSH: Duration = Duration::from_secs(10);
/// Max time of a hold for volumes whose containers are frozen anyway.
const UNUSED_HOLD: Duration = Duration::from_secs(25);

/// Returns the journal that the mounts of some volumes have. The previous daemon may have begun it.
pub(super) fn running(engine: &Engine, volumes: &[String]) -> Option<JournalMark> {
    let of = |name: &String| Some(engine.volumes.mounts.state(name)?.journal?.id);
    let id = volumes.iter().find_map(of)?;
    Some(JournalMark { id, volumes: volumes.iter().filter(|name| of(name) == Some(id)).cloned().collect(), position: 0 })
}

/// Sends a request to the server of the mounts, on a connection of its own.
async fn call(engine: &Arc<Engine>, operation: &'static str, request: Request) -> Result<Response> {
    let engine = Arc::clone(engine);
    blocking(move || {
        engine.volumes.mounts.connect().and_then(|client| client.call(&request)).map_err(|e| internal(operation, e))
    })
    .await
}

pub(in crate::standby) async fn end_journal(engine: &Arc<Engine>, journal: Option<JournalMark>) {
    if let Some(mark) = journal {
        // Without a server, it has ended already.
        let _ = call(engine, "end a journal", Request::End(mark.id)).await;
    }
}

/// A journal without a commit. It ends when this is dropped, because the standby would keep all of its records.
pub(super) struct NewJournal {
    mark: JournalMark,
    engine: Option<Arc<Engine>>,
}

impl Drop for NewJournal {
    fn drop(&mut self) {
        if let (Some(engine), mark) = (self.engine.take(), self.mark.clone()) {
            tokio::spawn(async move { end_journal(&engine, Some(mark)).await });
        }
    }
}

impl Rounds {
    /// Returns the journal that continues the copy.
    pub(in crate::standby) fn journal(&self) -> Option<&JournalMark> {
        self.journal.as_ref()
    }

    /// True if the journal runs and has exactly these volumes, or if there is neither.
    pub(in crate::standby) fn has_journal_for(&self, volumes: &[String]) -> bool {
        let all = Vec::from_iter(self.trees.iter().map(|tree| tree.name.clone()));
        let same =
            |mark: &JournalMark| running(&self.engine, &all).is_some_and(|now| (now.id, &*now.volumes) == (mark.id, volumes));
        self.journal.as_ref().map_or(volumes.is_empty(), same)
    }

    /// Decides which volumes have a journal after the next commit. One with other volumes ends.
    pub(in crate::standby) async fn choose_journal(&mut self, group: String, volumes: &[String]) {
        if !self.has_journal_for(volumes) {
            self.end_journal().await;
        }
        self.group = group;
        for tree in self.trees.iter_mut().filter(|tree| tree.is_journaled != volumes.contains(&tree.name)) {
            (tree.is_journaled, tree.sender) = (!tree.is_journaled, None);
        }
    }

    pub(in crate::standby) async fn end_journal(&mut self) {
        end_journal(&self.engine, self.journal.take()).await;
    }

    /// Reads the last pass over the volumes that lack their journal, and begins it at that moment.
    pub(super) async fn begin_journal(
        &mut self,
        link: &dyn VolumeLink,
        freeze: Freeze,
        passes: &mut Vec<LastPass>,
    ) -> Result<Option<NewJournal>> {
        let work = self.unread(true)?;
        if work.is_empty() {
            return Ok(None);
        }
        let id = JournalId(u128::from_le_bytes(skep_engine::random()?));
        link.call(VolumeCall { id: self.id, request: VolumeRequest::OpenJournal(id) }).await?;
        let volumes = Vec::from_iter(work.iter().map(|tree| self.trees[tree.index].name.clone()));
        let limit = if let Freeze::Briefly(times) = freeze { self.hold_limit.of(times) } else { UNUSED_HOLD };
        let begin = Request::Begin { journal: id, group: self.group.clone(), peer: Box::new(link.journal_peer()) };
        let (engine, hold, began) = (Arc::clone(&self.engine), Request::Hold(volumes.clone(), limit), self.engine.uptime());
        let new = NewJournal { mark: JournalMark { id, volumes, position: 0 }, engine: Some(Arc::clone(&engine)) };
        let read = move || {
            let client = engine.volumes.mounts.connect()?;
            client.call(&hold)?;
            let passes = read_last(work, &|| engine.uptime() > began + limit)?;
            // This fails if the hold has ended meanwhile.
            client.call(&begin)?;
            engine.volumes.mounts.refresh_now().map(|()| passes)
        };
        let read: io::Result<_> = blocking(move || Ok(read())).await?;
        let took = self.engine.uptime() - began;
        self.hold_limit.note(limit, took);
        passes.extend(read.map_err(|e| if took >= limit { too_slow(limit) } else { internal("begin a journal", e) })?);
        Ok(Some(new))
    }

    /// Waits until the standby has all changes so far. Returns the journal with that position. A last copy includes mapped pages.
    pub(super) async fn flush_journal(
        &self,
        link: &dyn VolumeLink,
        new: Option<&NewJournal>,
        is_last: bool,
    ) -> Result<Option<JournalMark>> {
        let Some(mark) = new.map(|new| &new.mark).or(self.journal.as_ref()) else { return Ok(None) };
        for name in mark.volumes.iter().filter(|_name| is_last) {
            let path = self.engine.volumes.get(name)?.mountpoint;
            // On a disk that fails, these pages are lost in any case.
            let _ = blocking(move || Ok(File::open(path).map(rustix::fs::syncfs))).await;
        }
        // The address or the certificate may have changed.
        call(&self.engine, "send the journal", Request::Redirect(mark.id, Box::new(link.journal_peer()))).await?;
        loop {
            match call(&self.engine, "send the journal", Request::Flush(mark.id, FLUSH)).await? {
                Response::Synced(position) => return Ok(Some(JournalMark { position, ..mark.clone() })),
                Response::Done => {}
                _ => return Err(unexpected()),
            }
        }
    }

    /// Tells the standby which files of the last pass the records mean.
    pub(super) async fn send_names(&self, link: &dyn VolumeLink, new: &NewJournal) -> Result<()> {
        for (index, tree) in (0..).zip(self.trees.iter().filter(|tree| tree.is_journaled)) {
            let (name, sent) = (tree.name.clone(), tree.sender.clone().ok_or_else(unexpected)?);
            for piece in
                blocking(move || base_names(index, &name, &sent).map_err(|e| internal("list the files of a journal", e)))
                    .await?
            {
                link.call(VolumeCall { id: self.id, request: VolumeRequest::JournalNames(new.mark.id, piece.into()) }).await?;
            }
        }
        Ok(())
    }

    /// Notes a commit. The lists of the journal's volumes are outdated from now on.
    pub(super) fn keep_journal(&mut self, journal: Option<JournalMark>, new: Option<NewJournal>) {
        new.into_iter().for_each(|mut new| new.engine = None);
        self.journal = journal;
        self.trees.iter_mut().filter(|tree| tree.is_journaled).for_each(|tree| tree.sender = None);
    }
}
