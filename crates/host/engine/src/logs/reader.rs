//! A position in the files of a log, which stays valid when they are rotated.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use flate2::read::MultiGzDecoder;
use serde::Deserialize;
use skep_host_api::logfiles::{self, Old};
use skep_types::host::LogRecord;

/// Bytes of a batch, which is the memory that a stalled client holds beside its queue.
const BATCH: usize = 256 << 10;

const GAP: &str =
    "skep: lines are missing here: the log was rotated faster than it was read. The log option max-size keeps more\n";

#[derive(Deserialize)]
struct StoredLine {
    log: String,
    stream: String,
    time: String,
    #[serde(default)]
    attrs: BTreeMap<String, String>,
}

/// Returns `None` for a line that was only partly written, for example when the power failed.
pub(super) fn parse(line: &[u8]) -> Option<LogRecord> {
    let raw: StoredLine = serde_json::from_slice(line.strip_suffix(b"\n")?).ok()?;
    Some(LogRecord { stderr: raw.stream == "stderr", time: raw.time, line: raw.log, attrs: raw.attrs })
}

fn lines(file: Old) -> Box<dyn BufRead + Send> {
    match file {
        Old::Plain(file) => Box::new(BufReader::new(file)),
        Old::Packed(file) => Box::new(BufReader::new(MultiGzDecoder::new(file))),
    }
}

/// Reads a log from its oldest record on. All methods block.
pub(super) struct LogReader {
    path: PathBuf,
    /// Files that no longer grow, oldest first.
    rotated: VecDeque<Box<dyn BufRead + Send>>,
    current: BufReader<File>,
    /// The start of a line whose end has not been written yet.
    line: Vec<u8>,
    /// Time of the last record.
    time: String,
    /// Records up to `time` have been returned from another copy of their file.
    is_repeating: bool,
}

impl LogReader {
    pub(super) fn open(path: PathBuf) -> io::Result<Self> {
        let (rotated, current) = logfiles::open_all(&path)?;
        let rotated = rotated.into_iter().map(lines).collect();
        Ok(Self { path, rotated, current: BufReader::new(current), line: Vec::new(), time: String::new(), is_repeating: false })
    }

    /// Returns the next records, or none at the end. With `follows`, this includes files that were begun after the log was opened.
    pub(super) fn batch(&mut self, follows: bool) -> io::Result<Vec<LogRecord>> {
        loop {
            // Checked first, because the file may get its last records just before its rotation.
            let inode = self.current.get_ref().metadata()?.ino();
            let is_rotated = follows && self.path.metadata().is_ok_and(|file| file.ino() != inode);
            let records = self.read()?;
            if !records.is_empty() || !is_rotated {
                return Ok(records);
            }
            match self.continue_after(inode) {
                // The next rotation is in progress.
                Err(e) if e.kind() == io::ErrorKind::NotFound => {}
                result => result?,
            }
        }
    }

    fn read(&mut self) -> io::Result<Vec<LogRecord>> {
        let mut records = Vec::new();
        let mut bytes = 0;
        while bytes < BATCH && self.complete_line()? {
            if let Some(record) = parse(&self.line).filter(|record| !self.is_repeating || record.time > self.time) {
                self.is_repeating = false;
                self.time.clone_from(&record.time);
                bytes += self.line.len();
                records.push(record);
            }
            self.line.clear();
        }
        Ok(records)
    }

    /// Returns false if the files have no further complete line.
    fn complete_line(&mut self) -> io::Result<bool> {
        while let Some(file) = self.rotated.front_mut() {
            match file.read_until(b'\n', &mut self.line) {
                Ok(_) if self.line.ends_with(b"\n") => return Ok(true),
                Ok(_) => {}
                Err(error) => {
                    tracing::warn!(log = %self.path.display(), %error, "rotated log file is damaged; skipping the rest of it")
                }
            }
            self.line.clear();
            self.rotated.pop_front();
        }
        self.current.read_until(b'\n', &mut self.line)?;
        Ok(self.line.ends_with(b"\n"))
    }

    /// Queues a record for the client if files between these two numbers of rotations are gone.
    fn note_gap(&mut self, last: u64, next: u64) {
        if next.saturating_sub(last) > 1 {
            let line = serde_json::json!({"log": GAP, "stream": "stderr", "time": self.time});
            self.rotated.push_back(Box::new(io::Cursor::new(format!("{line}\n"))));
        }
    }

    /// Opens the files that are newer than the one with this inode. A slow client can be several rotations behind.
    fn continue_after(&mut self, inode: u64) -> io::Result<()> {
        let (rotated, current) = logfiles::open_all(&self.path)?;
        let is_read = |file: &Old| matches!(file, Old::Plain(file) if file.metadata().is_ok_and(|file| file.ino() == inode));
        let position = rotated.iter().position(is_read);
        let number = |(Old::Plain(file) | Old::Packed(file)): &Old| logfiles::rotations(file);
        let mut last = logfiles::rotations(self.current.get_ref());
        self.is_repeating =
            position.is_none() && rotated.iter().any(|file| matches!(file, Old::Packed(_)) && number(file) <= last);
        for file in rotated.into_iter().skip(position.map_or(0, |read| read + 1)) {
            self.note_gap(last, number(&file));
            last = last.max(number(&file));
            self.rotated.push_back(lines(file));
        }
        self.note_gap(last, logfiles::rotations(&current));
        self.current = BufReader::new(current);
        self.line.clear();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the lines that a reader gets after three rotations.
    fn read_late(keep: u32, packs: bool, counts: bool) -> String {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let write = |n: u64| {
            let line = serde_json::json!({"log": n.to_string(), "stream": "stdout", "time": n.to_string()});
            std::fs::write(&path, format!("{line}\n")).unwrap();
            logfiles::set_rotations(&File::open(&path).unwrap(), if counts { n } else { 0 });
        };
        write(0);
        let mut reader = LogReader::open(path.clone()).unwrap();
        for n in 1..4 {
            logfiles::rotate(&path, keep, packs).unwrap();
            write(n);
            assert!(!packs || logfiles::pack_one(&path, keep).unwrap());
        }
        (0..9).flat_map(|_| reader.batch(true).unwrap()).map(|record| record.line).collect()
    }

    #[test]
    fn slow_reader_gets_each_record_once_after_several_rotations() {
        for (packs, counts) in [(false, false), (false, true), (true, false), (true, true)] {
            assert_eq!([3, 9].map(|keep| read_late(keep, packs, counts)), ["0123"; 2]);
        }
    }

    #[test]
    fn deleted_files_are_reported_to_a_slow_reader() {
        assert_eq!(read_late(1, false, true), format!("0{GAP}3"));
        for packs in [false, true] {
            assert_eq!(read_late(2, packs, true), format!("0{GAP}23"));
        }
    }
}
