//! Applies the history of a volume to the files of a backup, up to a time. After an error, the caller deletes the files, so no step needs
//! a checkpoint.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use skep_archive::open_root;
use skep_types::Time;
use skep_types::volume_history::HistoryMark;

use super::plan::Plan;
use super::preview::Selection;
use super::{Replay, Step, open_aside, open_directory};
use crate::invalid;
use crate::names::Names;
use crate::record::{Record, chain};

/// Name of the directory for removed names, beside the files. No volume has it.
const WORK: &str = ".playback";

/// A position in a history, on the way to a time.
#[derive(Debug)]
pub(super) struct Cursor {
    pub(super) next: HistoryMark,
    pub(super) until: Time,
}

/// Changes with their data.
pub(super) type Records<'a> = Vec<(Record, &'a [u8])>;

impl Cursor {
    /// Returns the records of the next segment up to the time, and whether these are all.
    pub(super) fn read<'a>(&mut self, segment: &'a [u8]) -> io::Result<(Records<'a>, bool)> {
        let frames = Vec::from_iter(chain(segment, self.next.id, self.next.position));
        if frames.iter().map(|(_, frame)| frame.len()).sum::<usize>() != segment.len() {
            return Err(invalid("a change is missing or damaged"));
        }
        self.next.position += segment.len() as u64;
        let records = frames.iter().map(|(head, frame)| head.content(frame).map(|(record, data)| (record.alone(), data)));
        let mut records = records.collect::<io::Result<Vec<_>>>()?;
        // Times of concurrent changes are not in order. Only a beginning of the journal is a state that the files have had.
        let later = records.iter().position(|(record, _)| record.time > self.until);
        records.truncate(later.unwrap_or(records.len()));
        Ok((records, later.is_none()))
    }
}

pub(super) fn unless_different(difference: Option<String>) -> io::Result<()> {
    difference.map_or(Ok(()), |text| Err(invalid(&format!("the changes do not suit the files: {text}"))))
}

/// Files on their way from a backup to a later time.
#[derive(Debug)]
pub struct Playback<'a> {
    cursor: Cursor,
    /// The directory above the files.
    parent: OwnedFd,
    work: PathBuf,
    names: Names,
    selection: Option<&'a Selection>,
}

impl<'a> Playback<'a> {
    /// Begins with the restored files of a backup, its position, and the pieces of its [names](crate::base_names). With a selection, only
    /// these files are there. No other user may reach the directory above them.
    ///
    /// # Errors
    /// The names are malformed, or the disk reports an error.
    pub fn new(
        files: &Path,
        (next, names): (HistoryMark, &[Vec<u8>]),
        until: Time,
        selection: Option<&'a Selection>,
    ) -> io::Result<Self> {
        let (parent, name) = files.parent().zip(files.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
        let names =
            Names::of_volume(names, name.as_bytes(), |file| selection.is_none_or(|selection| selection.has_file(file)))?;
        let work = parent.join(WORK);
        std::fs::create_dir(&work)?;
        Ok(Self { cursor: Cursor { next, until }, parent: open_root(parent)?, work, names, selection })
    }

    /// Applies the next segment. Returns false if it has a change after the time, from which on nothing is applied.
    ///
    /// # Errors
    /// `InvalidData` if it is not the next one, or does not suit the files. Those of the disk.
    pub fn apply(&mut self, segment: &[u8]) -> io::Result<bool> {
        let (mut records, continues) = self.cursor.read(segment)?;
        if let Some(selection) = self.selection {
            records.iter_mut().for_each(|(record, _)| selection.narrow(&mut record.change));
        }
        let plan = Plan::new(&mut self.names, &records)?;
        let moved = open_aside(&self.work, 0, &plan)?;
        let mut step = Step::new(&self.parent, &self.names, &plan);
        moved.iter().try_for_each(|moved| step.gather(moved, &self.work))?;
        step.place(moved.as_ref(), &records, false)?;
        unless_different(step.into_difference())?;
        Replay::tidy(&self.work).map(|()| continues)
    }

    /// Writes the files to the disk.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn finish(self) -> io::Result<()> {
        std::fs::remove_dir(&self.work)?;
        Ok(rustix::fs::syncfs(open_directory(&self.parent, b"")?)?)
    }
}
