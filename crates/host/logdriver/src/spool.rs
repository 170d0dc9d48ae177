//! Reads a container's log file from a stored position and across rotations. Each record is returned exactly once while
//! its file exists.

use std::fs::{File, Metadata};
use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use serde::{Deserialize, Serialize};

use super::{LogLine, RecordPart};

/// Maximum number of rotated files.
const MAX_FILES: u32 = 1000;

/// Identifies a file across renames. Inode numbers are reused, so the creation time is part of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct FileId {
    ino: u64,
    born: u64,
}

impl FileId {
    fn of(meta: &Metadata) -> Self {
        let born = meta.created().ok().and_then(|t| t.duration_since(UNIX_EPOCH).ok());
        Self { ino: meta.ino(), born: born.and_then(|d| u64::try_from(d.as_nanos()).ok()).unwrap_or(0) }
    }
}

/// Position up to which records were sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SpoolPosition {
    file: FileId,
    offset: u64,
    /// [`fingerprint`] of the file. It identifies a copy of the file, for example on another disk. 0 in positions of older releases.
    #[serde(default)]
    start: u64,
}

/// Number of bytes at the beginning of a file that identify it. They contain the time of the first record in nanoseconds.
const START: u64 = 256;

/// Returns a hash of the first bytes before `offset`.
fn fingerprint(file: &File, offset: u64) -> io::Result<u64> {
    let mut bytes = vec![0; usize::try_from(offset.min(START)).unwrap_or_default()];
    file.read_exact_at(&mut bytes, 0)?;
    // FNV-1a. The value is stored, so it must not depend on the standard library.
    Ok(bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)))
}

#[derive(Deserialize)]
struct RawRecord {
    log: String,
    stream: String,
    time: String,
}

/// Reads the log of one container.
#[derive(Debug)]
pub(super) struct Spool {
    path: PathBuf,
    reader: Option<(BufReader<File>, FileId)>,
    offset: u64,
    /// Unfinished long lines of standard output and standard error: ID and number of the parts so far.
    unfinished: [Option<(String, u32)>; 2],
    /// Number of files that were deleted before they were read completely.
    pub(super) gaps: u64,
}

impl Spool {
    /// Opens the log at a position, or at the oldest record.
    pub(super) fn open(path: &Path, position: Option<SpoolPosition>) -> Self {
        let mut spool = Self { path: path.to_owned(), reader: None, offset: 0, unfinished: [None, None], gaps: 0 };
        if let Some(p) = position {
            let files: Vec<_> = spool.files().into_iter().filter(|(.., len)| *len >= p.offset).collect();
            let is_copy =
                |path: &Path| File::open(path).and_then(|f| fingerprint(&f, p.offset)).is_ok_and(|start| start == p.start);
            let same = files.iter().find(|(_, id, _)| *id == p.file);
            let found = same.or_else(|| files.iter().find(|(path, ..)| p.start != 0 && p.offset > 0 && is_copy(path)));
            let begun = found.is_some_and(|(path, ..)| File::open(path).and_then(|f| spool.begin(f, p.offset)).is_ok());
            spool.gaps += u64::from(!begun);
        }
        spool
    }

    /// Lists the existing files with their lengths, the oldest first.
    fn files(&self) -> Vec<(PathBuf, FileId, u64)> {
        let numbered = |n: u32| PathBuf::from(format!("{}.{n}", self.path.display()));
        let mut paths: Vec<PathBuf> = (1..MAX_FILES).map(numbered).take_while(|p| p.exists()).collect();
        paths.reverse();
        paths.push(self.path.clone());
        paths.into_iter().filter_map(|p| p.metadata().ok().map(|m| (p, FileId::of(&m), m.len()))).collect()
    }

    fn begin(&mut self, mut file: File, offset: u64) -> io::Result<()> {
        let meta = file.metadata()?;
        file.seek(SeekFrom::Start(offset))?;
        self.reader = Some((BufReader::new(file), FileId::of(&meta)));
        self.offset = offset;
        Ok(())
    }

    /// Returns the current position.
    pub(super) fn position(&self) -> Option<SpoolPosition> {
        let (reader, file) = self.reader.as_ref()?;
        // Without it, the position is valid only for this very file.
        let start = fingerprint(reader.get_ref(), self.offset).unwrap_or_default();
        Some(SpoolPosition { file: *file, offset: self.offset, start })
    }

    /// Returns the number of unread bytes.
    pub(super) fn behind(&self) -> u64 {
        let files = self.files();
        let own = self.reader.as_ref().and_then(|(_, id)| files.iter().position(|(_, other, _)| other == id));
        let rest: u64 = files.iter().skip(own.unwrap_or(0)).map(|(.., len)| len).sum();
        rest.saturating_sub(if own.is_some() { self.offset } else { 0 })
    }

    /// Reads complete records, about `limit` bytes in total. Returns nothing if there are no more.
    pub(super) fn read(&mut self, limit: u64) -> io::Result<Vec<LogLine>> {
        let mut out = Vec::new();
        let begun = self.offset;
        loop {
            if self.reader.is_none() {
                let Some((path, ..)) = self.files().into_iter().next() else { return Ok(out) };
                self.begin(File::open(path)?, 0)?;
            }
            self.read_file(limit, begun, &mut out)?;
            if !out.is_empty() || !self.step()? {
                return Ok(out);
            }
        }
    }

    fn read_file(&mut self, limit: u64, begun: u64, out: &mut Vec<LogLine>) -> io::Result<()> {
        let Some((reader, _)) = &mut self.reader else { return Ok(()) };
        let mut bytes = Vec::new();
        while self.offset.saturating_sub(begun) < limit {
            bytes.clear();
            let n = reader.read_until(b'\n', &mut bytes)?;
            if !bytes.ends_with(b"\n") {
                // The record is incomplete; read it again later.
                reader.seek_relative(-i64::try_from(n).unwrap_or(0))?;
                return Ok(());
            }
            self.offset += n as u64;
            // Skip records damaged by a power loss.
            let Ok(raw) = serde_json::from_slice::<RawRecord>(&bytes) else { continue };
            let stderr = raw.stream == "stderr";
            let part = part(&mut self.unfinished[usize::from(stderr)], raw.log.ends_with('\n'));
            let text = raw.log.trim_end_matches('\n').trim_end_matches('\r').to_owned();
            out.push(LogLine { stderr, time: raw.time, text, part });
        }
        Ok(())
    }

    /// Continues with the next file. Returns false if there is none.
    fn step(&mut self) -> io::Result<bool> {
        let Some((_, id)) = self.reader.as_ref() else { return Ok(false) };
        let id = *id;
        let files = self.files();
        let next = match files.iter().position(|(_, other, _)| *other == id) {
            Some(at) => at + 1,
            None => 0,
        };
        let Some((path, ..)) = files.get(next) else { return Ok(false) };
        // Check for records written between the last read and the rotation.
        let Some((reader, _)) = &mut self.reader else { return Ok(false) };
        let mut rest = Vec::new();
        let n = reader.read_until(b'\n', &mut rest)?;
        if rest.ends_with(b"\n") {
            reader.seek_relative(-i64::try_from(n).unwrap_or(0))?;
            return Ok(true);
        }
        let file = File::open(path)?;
        if next == 0 {
            self.gaps += 1;
        }
        self.begin(file, 0)?;
        Ok(true)
    }

    /// Skips the oldest records until about `keep` bytes remain. Returns the number of skipped bytes.
    pub(super) fn skip(&mut self, keep: u64) -> io::Result<u64> {
        let mut skipped = 0;
        loop {
            let behind = self.behind();
            if behind <= keep {
                return Ok(skipped);
            }
            // Skip complete records only.
            let before = self.behind();
            if self.read((behind - keep).min(64 << 10))?.is_empty() {
                return Ok(skipped);
            }
            skipped += before.saturating_sub(self.behind());
        }
    }
}

/// Returns the position of the next record in a long line. `last` is true if the record ends the line.
fn part(unfinished: &mut Option<(String, u32)>, last: bool) -> Option<RecordPart> {
    let (id, before) = match unfinished.take() {
        Some(line) => line,
        None if last => return None,
        None => (line_id(), 0),
    };
    let ordinal = before + 1;
    if !last {
        *unfinished = Some((id.clone(), ordinal));
    }
    Some(RecordPart { id, ordinal, last })
}

/// Draws the ID of a long line.
fn line_id() -> String {
    hex::encode(crate::random_id::<32>())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    struct Files(PathBuf);

    impl Drop for Files {
        fn drop(&mut self) {
            // Ignore errors: they do not affect the result of the test.
            let _ = self.0.parent().map(std::fs::remove_dir_all);
        }
    }

    impl Files {
        fn new(name: &str) -> Self {
            let dir = std::env::temp_dir().join(format!("skep-spool-{name}-{}", std::process::id()));
            let _ = std::fs::remove_dir_all(&dir);
            std::fs::create_dir_all(&dir).expect("temporary directory");
            Self(dir.join("x-json.log"))
        }

        fn write(&self, lines: std::ops::Range<u32>) {
            let mut file = File::options().create(true).append(true).open(&self.0).expect("opened");
            for n in lines {
                let time = format!("2026-01-01T00:00:{n:02}Z");
                writeln!(file, "{{\"log\":\"line {n}\\n\",\"stream\":\"stdout\",\"time\":\"{time}\"}}").expect("written");
            }
        }

        /// Rotates the log like the shim, keeping the given number of files.
        fn rotate(&self, keep: u32) {
            let name = |n: u32| PathBuf::from(format!("{}.{n}", self.0.display()));
            for n in (1..keep - 1).rev() {
                let _ = std::fs::rename(name(n), name(n + 1));
            }
            std::fs::rename(&self.0, name(1)).expect("rotated");
        }
    }

    fn all(spool: &mut Spool) -> Vec<String> {
        let mut out = Vec::new();
        loop {
            let lines = spool.read(150).expect("read");
            if lines.is_empty() {
                return out;
            }
            out.extend(lines.into_iter().map(|l| l.text.trim_start_matches("line ").to_owned()));
        }
    }

    #[test]
    fn each_record_is_read_once_across_rotations_and_restarts() {
        let files = Files::new("once");
        let mut spool = Spool::open(&files.0, None);
        assert!(all(&mut spool).is_empty());
        files.write(0..3);
        assert_eq!(all(&mut spool), ["0", "1", "2"]);
        files.write(3..5);
        files.rotate(4);
        files.write(5..7);
        files.rotate(4);
        assert_eq!(all(&mut spool), ["3", "4", "5", "6"]);
        let kept = spool.position();
        files.write(7..9);
        files.rotate(4);
        files.write(9..10);
        let mut again = Spool::open(&files.0, kept);
        assert_eq!((all(&mut again), again.gaps), (["7", "8", "9"].map(str::to_owned).to_vec(), 0));
        assert_eq!(all(&mut spool), ["7", "8", "9"]);
        // An incomplete record is returned after its end was written.
        let mut file = File::options().append(true).open(&files.0).expect("opened");
        file.write_all(b"{\"log\":\"line 10\\n\",").expect("written");
        assert!(all(&mut spool).is_empty());
        file.write_all(b"\"stream\":\"stderr\",\"time\":\"t\"}\n").expect("written");
        assert_eq!(all(&mut spool), ["10"]);
    }

    #[test]
    fn copied_log_continues_at_its_position() {
        let files = Files::new("copy");
        files.write(0..3);
        let mut spool = Spool::open(&files.0, None);
        assert_eq!(all(&mut spool).len(), 3);
        let kept = spool.position();
        files.write(3..4);
        files.rotate(4);
        files.write(4..5);
        for file in [files.0.clone(), PathBuf::from(format!("{}.1", files.0.display()))] {
            let copy = file.with_extension("copy");
            std::fs::copy(&file, &copy).expect("copied");
            std::fs::rename(&copy, &file).expect("renamed");
        }
        let mut again = Spool::open(&files.0, kept);
        assert_eq!((all(&mut again), again.gaps), (["3", "4"].map(str::to_owned).to_vec(), 0));
    }

    #[test]
    fn parts_of_a_long_line_share_an_id_and_are_numbered() {
        let files = Files::new("parts");
        let mut file = File::options().create(true).append(true).open(&files.0).expect("opened");
        for (stream, text) in [("stdout", "a"), ("stderr", "x"), ("stdout", "b"), ("stdout", "c\\n"), ("stdout", "d\\n")] {
            writeln!(file, "{{\"log\":\"{text}\",\"stream\":\"{stream}\",\"time\":\"t\"}}").expect("written");
        }
        let lines = Spool::open(&files.0, None).read(u64::MAX).expect("read");
        let parts: Vec<_> = lines.iter().map(|l| l.part.as_ref().map(|p| (p.ordinal, p.last))).collect();
        assert_eq!(parts, [Some((1, false)), Some((1, false)), Some((2, false)), Some((3, true)), None]);
        let id = |n: usize| lines[n].part.as_ref().map(|p| p.id.clone());
        assert!(id(0) == id(2) && id(0) == id(3) && id(0) != id(1));
    }

    #[test]
    fn deleted_files_are_counted_and_skip_drops_the_oldest_records() {
        let files = Files::new("gap");
        files.write(0..2);
        let mut spool = Spool::open(&files.0, None);
        assert_eq!(spool.read(1).expect("read").len(), 1);
        let kept = spool.position();
        drop(spool);
        for n in 1..4 {
            files.rotate(2);
            files.write(n * 2..n * 2 + 2);
        }
        let mut spool = Spool::open(&files.0, kept);
        assert_eq!((all(&mut spool), spool.gaps), (["4", "5", "6", "7"].map(str::to_owned).to_vec(), 1));
        files.write(8..18);
        let behind = spool.behind();
        assert!(spool.skip(behind / 2).expect("skipped") >= behind / 2 - 80);
        let left = all(&mut spool);
        assert!(left.len() >= 4 && left.len() <= 5 && left.last().is_some_and(|l| l == "17"), "{left:?}");
    }
}
