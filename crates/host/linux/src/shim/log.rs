//! Container log in Docker's json-file format: one JSON object per line, rotated by size. It is written for every log
//! driver, and the daemon forwards its content.

use std::fs::{File, OpenOptions};
use std::io::{BufRead, Seek, SeekFrom, Write};

use skep_host_api::logfiles;
use skep_host_api::shim::LogConfig;
use skep_types::clock::now;
use skep_types::host::MAX_LOG_RECORD;

/// Log of one container. A log that cannot be written (disk full) never stops the container. A record with the
/// number of lost lines follows when there is space.
#[derive(Debug)]
pub(crate) struct ContainerLog {
    config: LogConfig,
    file: Option<File>,
    size: u64,
    /// Unfinished lines of standard output and standard error.
    partial: [Vec<u8>; 2],
    lost: usize,
    /// See [`logfiles::rotations`].
    rotations: u64,
}

impl ContainerLog {
    pub(crate) fn open(config: LogConfig) -> Self {
        let file = OpenOptions::new().create(true).append(true).open(&config.path).ok();
        let size = file.as_ref().and_then(|f| f.metadata().ok()).map_or(0, |m| m.len());
        let rotations = file.as_ref().map_or(0, logfiles::rotations);
        Self { config, file, size, partial: [Vec::new(), Vec::new()], lost: 0, rotations }
    }

    /// Writes output, which may end in the middle of a line.
    pub(crate) fn write(&mut self, stderr: bool, bytes: &[u8]) {
        let stamp = now().rfc3339();
        // Enough for lines of usual length, so that the records are not copied while they grow.
        let mut records = Vec::with_capacity(bytes.len() * 2 + 128);
        let partial = &mut self.partial[usize::from(stderr)];
        let mut rest = bytes;
        while !rest.is_empty() {
            let all = rest;
            // Finds the end of the line faster than an iterator over the bytes. Reading from memory never fails.
            let size = rest.skip_until(b'\n').unwrap_or(all.len());
            let mut piece = &all[..size];
            if partial.is_empty() && piece.len() <= MAX_LOG_RECORD && piece.ends_with(b"\n") {
                record(&mut records, piece, stderr, &stamp, &self.config.attrs);
                continue;
            }
            while !piece.is_empty() {
                let (part, more) = piece.split_at(piece.len().min(MAX_LOG_RECORD - partial.len()));
                partial.extend_from_slice(part);
                piece = more;
                if partial.ends_with(b"\n") || partial.len() == MAX_LOG_RECORD {
                    let size = whole_characters(partial);
                    record(&mut records, &partial[..size], stderr, &stamp, &self.config.attrs);
                    partial.drain(..size);
                }
            }
        }
        self.append(&records, &stamp);
    }

    /// Writes unfinished lines.
    pub(crate) fn finish(&mut self) {
        let stamp = now().rfc3339();
        for stderr in [false, true] {
            let partial = std::mem::take(&mut self.partial[usize::from(stderr)]);
            if !partial.is_empty() {
                let mut records = Vec::new();
                record(&mut records, &partial, stderr, &stamp, &self.config.attrs);
                self.append(&records, &stamp);
            }
        }
    }

    /// Appends complete records. A program may print more at once than one file may contain, so they are divided among files.
    fn append(&mut self, mut records: &[u8], stamp: &str) {
        while !records.is_empty() {
            let fitting = match self.config.max_size {
                0 => records.len(),
                max => fitting(records, max.saturating_sub(self.size)),
            };
            let count = match fitting {
                0 if self.size > 0 => {
                    if self.rotate() {
                        continue;
                    }
                    // The file grows until it can be renamed. The container must not wait for that.
                    records.len()
                }
                // A record that is larger than a file gets its own.
                0 => records.iter().position(|b| *b == b'\n').map_or(records.len(), |end| end + 1),
                count => count,
            };
            let (now, later) = records.split_at(count);
            match self.store(now, stamp) {
                Ok(()) => self.lost = 0,
                Err(_) => self.lost += now.split_inclusive(|byte| *byte == b'\n').count(),
            }
            records = later;
        }
    }

    /// Writes all of the records or none, because a part would also make the next record unreadable.
    fn store(&mut self, records: &[u8], stamp: &str) -> std::io::Result<()> {
        let mut notice = Vec::new();
        if self.lost > 0 {
            let text = format!("skep: lines are missing here: the disk has not accepted {}\n", self.lost);
            record(&mut notice, text.as_bytes(), true, stamp, &self.config.attrs);
        }
        let file = match &mut self.file {
            Some(file) => file,
            None => {
                let file = OpenOptions::new().create(true).append(true).open(&self.config.path)?;
                logfiles::set_rotations(&file, self.rotations);
                self.file.insert(file)
            }
        };
        // Not `size`: operators empty logs to free space.
        let end = file.seek(SeekFrom::End(0))?;
        if let Err(error) = file.write_all(&notice).and_then(|()| file.write_all(records)) {
            return file.set_len(end).and(Err(error));
        }
        self.size = end + (notice.len() + records.len()) as u64;
        Ok(())
    }

    /// Continues in a new file. Returns false if the current one cannot be renamed.
    fn rotate(&mut self) -> bool {
        let c = &self.config;
        let moved = logfiles::rotate(&c.path, c.max_files, c.packs);
        if moved.is_err() && c.path.exists() {
            return false;
        }
        self.file = None;
        self.rotations += 1;
        // Readers must never see the file without its number. After an error, the next write creates it.
        let new = c.path.with_extension("new");
        let _ = File::create(&new)
            .inspect(|file| logfiles::set_rotations(file, self.rotations))
            .and_then(|_| std::fs::rename(&new, &c.path));
        self.size = 0;
        true
    }
}

/// Returns the size in bytes of the records at the beginning that fit into `room`.
fn fitting(records: &[u8], room: u64) -> usize {
    match usize::try_from(room) {
        Ok(room) if room < records.len() => records[..room].iter().rposition(|b| *b == b'\n').map_or(0, |end| end + 1),
        _ => records.len(),
    }
}

/// Returns the size of a text in bytes without an incomplete character at its end.
fn whole_characters(text: &[u8]) -> usize {
    for (index, byte) in text.iter().enumerate().rev().take(3) {
        let size = match byte {
            0x80..=0xbf => continue,
            0xc0..=0xdf => 2,
            0xe0..=0xef => 3,
            0xf0..=0xf7 => 4,
            _ => 1,
        };
        return if index + size > text.len() { index } else { text.len() };
    }
    text.len()
}

/// Appends a text as a JSON string.
fn quote(out: &mut Vec<u8>, line: &[u8]) {
    let (text, end) = line.strip_suffix(b"\n").map_or((line, "\""), |text| (text, "\\n\""));
    // Most lines contain only characters that stay as they are. The loop has no exit, so that it checks many bytes at once.
    if text.iter().fold(true, |plain, b| plain & (*b >= b' ') & (*b <= b'~') & (*b != b'"') & (*b != b'\\')) {
        out.push(b'"');
        out.extend_from_slice(text);
        out.extend_from_slice(end.as_bytes());
    } else {
        // Text can always be serialised.
        let _ = serde_json::to_writer(out, &String::from_utf8_lossy(line));
    }
}

fn record(out: &mut Vec<u8>, line: &[u8], stderr: bool, stamp: &str, attrs: &str) {
    out.extend_from_slice(b"{\"log\":");
    quote(out, line);
    out.extend_from_slice(if stderr { b",\"stream\":\"stderr\"" } else { b",\"stream\":\"stdout\"" });
    if !attrs.is_empty() {
        out.extend_from_slice(b",\"attrs\":");
        out.extend_from_slice(attrs.as_bytes());
    }
    out.extend_from_slice(b",\"time\":\"");
    out.extend_from_slice(stamp.as_bytes());
    out.extend_from_slice(b"\"}\n");
}

#[cfg(test)]
mod tests {
    use std::fs;

    use skep_host_api::logfiles::numbered;

    use super::*;

    #[test]
    fn long_lines_are_split_between_characters() {
        let path = std::env::temp_dir().join(format!("skep-log-split-{}", std::process::id()));
        let config = LogConfig { path: path.clone(), max_size: 0, max_files: 1, attrs: String::new(), packs: false };
        let mut log = ContainerLog::open(config);
        // The character begins one byte before the limit, and its bytes arrive separately.
        let text = format!("{}€ and more\n", "x".repeat(MAX_LOG_RECORD - 1));
        for chunk in text.as_bytes().chunks(MAX_LOG_RECORD) {
            log.write(false, chunk);
        }
        let written = fs::read_to_string(&path).expect("written");
        fs::remove_file(&path).expect("removed");
        let lines = written.lines().map(|l| serde_json::from_str::<serde_json::Value>(l).expect("JSON"));
        let lines: Vec<String> = lines.map(|record| record["log"].as_str().expect("text").to_owned()).collect();
        assert_eq!((lines.len(), lines.concat()), (2, text));
        assert_eq!(
            (whole_characters(b"a\xe2\x82"), whole_characters(b"\xff"), whole_characters(b"\x80\x80\x80\x80")),
            (1, 1, 4)
        );
    }

    #[test]
    fn quoted_lines_are_equal_to_those_of_serde() {
        for line in
            ["plain\n", "no end", "", "\n", "say \"hi\"\n", "a\\b\n", "tab\t\n", "two\nlines\n", "ä €\n", "\u{7f}\n", "~ }\r\n"]
        {
            let mut quoted = Vec::new();
            quote(&mut quoted, line.as_bytes());
            assert_eq!(String::from_utf8(quoted).expect("UTF-8"), serde_json::to_string(line).expect("JSON"));
        }
    }

    #[test]
    fn log_splits_lines_and_rotates_files() {
        let dir = std::env::temp_dir().join(format!("skep-log-{}", std::process::id()));
        fs::create_dir_all(&dir).expect("temporary directory");
        let path = dir.join("c-json.log");
        let mut log = ContainerLog::open(LogConfig {
            path: path.clone(),
            max_size: 400,
            max_files: 2,
            attrs: String::new(),
            packs: false,
        });
        log.write(false, b"one\ntw");
        log.write(true, b"oops\n");
        log.write(false, b"o\nlast");
        log.finish();
        let text = fs::read_to_string(&path).expect("written");
        let logs: Vec<String> = text
            .lines()
            .map(|l| serde_json::from_str::<serde_json::Value>(l).expect("JSON")["log"].as_str().expect("text").to_owned())
            .collect();
        assert_eq!(logs, ["one\n", "oops\n", "two\n", "last"]);
        for _ in 0..20 {
            log.write(false, b"0123456789012345678901234567890123456789\n");
        }
        assert!(fs::metadata(&path).expect("current").len() <= 400);
        // A large number of lines in one write is also divided among the files.
        log.write(false, "0123456789\n".repeat(100).as_bytes());
        for file in [path.clone(), numbered(&path, 1)] {
            let text = fs::read_to_string(&file).expect("a file");
            assert!(text.len() <= 400 && text.ends_with('\n') && text.len() > 100, "{text}");
        }
        assert!(numbered(&path, 1).exists() && !numbered(&path, 2).exists());
        let mut output = Vec::new();
        super::record(&mut output, b"x\n", true, "t", r#"{"tag":"web"}"#);
        assert_eq!(output, b"{\"log\":\"x\\n\",\"stream\":\"stderr\",\"attrs\":{\"tag\":\"web\"},\"time\":\"t\"}\n");
        fs::remove_dir_all(&dir).expect("removed");
    }
}
