//! Reads `json-file` logs across rotated files, with the options tail, since, until and follow.

mod reader;

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use skep_types::host::{LogOptions, LogRecord};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use self::reader::LogReader;

/// Records buffered for a client. Reading pauses while the buffer is full.
const QUEUE: usize = 256;
/// Interval at which a followed log is checked for new records.
const POLL: Duration = Duration::from_millis(50);
/// Upper limit for `--tail`, which bounds the memory that a request can use.
const MAX_TAIL: usize = 1_000_000;
/// Max records of one line, which together have 1 MiB. The rest of a longer line counts as another line.
const MAX_PARTS: usize = 64;

/// The last lines of a log. A long line consists of several records.
struct Tail {
    lines: VecDeque<Vec<LogRecord>>,
    limit: usize,
    /// True if the last line of standard output, or of standard error, continues.
    continues: [bool; 2],
}

impl Tail {
    fn new(limit: usize) -> Self {
        Self { lines: VecDeque::new(), limit, continues: [false; 2] }
    }

    fn push(&mut self, record: LogRecord) {
        let continues = std::mem::replace(&mut self.continues[usize::from(record.stderr)], record.continues());
        let is_same_stream = |line: &&mut Vec<LogRecord>| line.first().is_some_and(|first| first.stderr == record.stderr);
        if continues
            && let Some(line) = self.lines.iter_mut().rev().find(is_same_stream)
            && line.len() < MAX_PARTS
        {
            line.push(record);
            return;
        }
        if self.lines.len() == self.limit {
            self.lines.pop_front();
        }
        if self.limit > 0 {
            self.lines.push_back(vec![record]);
        }
    }
}

fn is_selected(options: &LogOptions, record: &LogRecord) -> bool {
    // All timestamps have the same format and time zone, so they can be compared as text.
    let stream = if record.stderr { options.stderr } else { options.stdout };
    stream
        && options.since.as_ref().is_none_or(|s| record.time.as_str() >= s.as_str())
        && options.until.as_ref().is_none_or(|u| record.time.as_str() <= u.as_str())
}

/// Streams the records of the log at `path`. When following, the stream ends after `running` returns false and all
/// records have been read, or when the receiver is dropped.
#[must_use]
pub fn stream(
    path: PathBuf,
    options: LogOptions,
    running: impl Fn() -> bool + Send + Sync + 'static,
) -> mpsc::Receiver<LogRecord> {
    let (sender, receiver) = mpsc::channel(QUEUE);
    tokio::spawn(async move {
        tokio::select! {
            // Treat an unreadable log as empty: the container may never have started.
            _ = send_all(path, &options, &running, &sender) => {}
            () = sender.closed() => {}
        }
    });
    receiver
}

/// Takes a thread only for each batch, so that clients which are slow or wait for output occupy none.
async fn send_all(
    path: PathBuf,
    options: &LogOptions,
    running: &(dyn Fn() -> bool + Sync),
    sender: &mpsc::Sender<LogRecord>,
) -> io::Result<()> {
    let mut tail = options.tail.map(|n| Tail::new(n.min(MAX_TAIL)));
    let mut reader = spawn_blocking(move || LogReader::open(path)).await??;
    loop {
        // Check before reading: a record written before the container ended must still be sent.
        let is_last = !(options.follow && running());
        let follows = options.follow && tail.is_none();
        let batch;
        (batch, reader) = spawn_blocking(move || (reader.batch(follows), reader)).await?;
        let mut batch = batch?;
        let is_at_end = batch.is_empty();
        batch.retain(|record| is_selected(options, record));
        if is_at_end {
            batch.extend(tail.take().into_iter().flat_map(|tail| tail.lines).flatten());
        }
        for record in batch {
            match &mut tail {
                Some(tail) => tail.push(record),
                None => sender.send(record).await.map_err(io::Error::other)?,
            }
        }
        if is_at_end && follows == options.follow {
            if is_last {
                return Ok(());
            }
            tokio::time::sleep(POLL).await;
        }
    }
}

/// Parses a log in memory, for tests and the fuzzer.
#[doc(hidden)]
#[must_use]
pub fn records(log: &[u8], options: &LogOptions) -> Vec<LogRecord> {
    log.split_inclusive(|byte| *byte == b'\n').filter_map(reader::parse).filter(|record| is_selected(options, record)).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn tail_counts_lines_instead_of_records() {
        let record =
            |stderr, line: &str| LogRecord { stderr, time: String::new(), line: line.to_owned(), attrs: BTreeMap::new() };
        let long = "x".repeat(skep_types::host::MAX_LOG_RECORD);
        let mut tail = Tail::new(2);
        for record in [record(false, "first\n"), record(false, &long), record(true, "error\n"), record(false, "end\n")] {
            tail.push(record);
        }
        let lines: Vec<String> = tail.lines.iter().map(|line| line.iter().map(|r| r.line.as_str()).collect()).collect();
        assert_eq!(lines, [format!("{long}end\n"), "error\n".to_owned()]);
        let mut none = Tail::new(0);
        none.push(record(false, "a\n"));
        assert!(none.lines.is_empty());
    }

    #[tokio::test]
    async fn tail_since_and_streams_select_records() {
        let dir = std::env::temp_dir().join(format!("skep-logs-{}", std::process::id()));
        std::fs::create_dir_all(&dir).expect("temporary directory");
        let path = dir.join("x-json.log");
        let mut text = String::new();
        for n in 0..5 {
            let stream = if n == 3 { "stderr" } else { "stdout" };
            text +=
                &format!("{{\"log\":\"line {n}\\n\",\"stream\":\"{stream}\",\"time\":\"2026-01-01T00:00:0{n}.000000000Z\"}}\n");
        }
        std::fs::write(format!("{}.1", path.display()), text.lines().take(2).collect::<Vec<_>>().join("\n") + "\n")
            .expect("old");
        std::fs::write(&path, text.lines().skip(2).collect::<Vec<_>>().join("\n") + "\n{\"torn").expect("new");
        let read = async |options: LogOptions| {
            let mut lines = Vec::new();
            let mut stream = stream(path.clone(), options, || false);
            while let Some(r) = stream.recv().await {
                lines.push(r.line);
            }
            lines
        };
        let both = LogOptions { stdout: true, stderr: true, ..Default::default() };
        assert_eq!(read(both.clone()).await.len(), 5);
        assert_eq!(read(LogOptions { tail: Some(2), ..both.clone() }).await, ["line 3\n", "line 4\n"]);
        assert_eq!(read(LogOptions { stderr: false, follow: true, ..both.clone() }).await.len(), 4);
        let since = Some("2026-01-01T00:00:03".to_owned());
        assert_eq!(read(LogOptions { since, ..both }).await, ["line 3\n", "line 4\n"]);
        std::fs::remove_dir_all(&dir).expect("removed");
    }
}
