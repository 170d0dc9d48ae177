//! The benchmark's handle of a member process, which ends with the handle.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};

/// Capacity for unread lines. Members respond with one line per command, so more never accumulate.
const LINES: usize = 256;
/// Time limit for every response.
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// A line of a member's output and the time of its arrival.
pub(crate) struct OutputLine {
    pub(crate) line: String,
    pub(crate) at: Instant,
}

/// A running member.
pub(crate) struct Member {
    pub(crate) id: u64,
    process: Child,
    input: ChildStdin,
    lines: Receiver<OutputLine>,
}

fn read(from: impl std::io::Read, to: &SyncSender<OutputLine>) {
    for line in BufReader::new(from).lines().map_while(Result::ok) {
        if to.send(OutputLine { line, at: Instant::now() }).is_err() {
            return;
        }
    }
}

impl Member {
    /// Starts member `id` and waits until it is ready.
    pub(crate) fn start(dir: &Path, id: u64) -> Result<Self, String> {
        let own = std::env::current_exe().map_err(|e| format!("find this program: {e}"))?;
        let mut process = Command::new(own)
            .arg("member")
            .arg(dir)
            .arg(id.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|e| format!("start member {id}: {e}"))?;
        let (Some(input), Some(output)) = (process.stdin.take(), process.stdout.take()) else {
            return Err(format!("start member {id}: no pipes"));
        };
        let (tx, lines) = sync_channel(LINES);
        std::thread::spawn(move || read(output, &tx));
        let mut m = Self { id, process, input, lines };
        match m.next(TIME_LIMIT)? {
            Some(s) if s.line == "ready" => Ok(m),
            _ => Err(format!("member {id} did not get ready")),
        }
    }

    /// Sends a command.
    pub(crate) fn tell(&mut self, line: &str) -> Result<(), String> {
        writeln!(self.input, "{line}").map_err(|e| format!("tell member {}: {e}", self.id))
    }

    /// Returns the next line of output, or `None` if there is none within the given time.
    pub(crate) fn next(&mut self, within: Duration) -> Result<Option<OutputLine>, String> {
        match self.lines.recv_timeout(within) {
            Ok(s) => Ok(Some(s)),
            Err(RecvTimeoutError::Timeout) => Ok(None),
            Err(RecvTimeoutError::Disconnected) => Err(format!("member {} is gone", self.id)),
        }
    }

    /// Sends a command and waits for the response.
    pub(crate) fn ask(&mut self, line: &str) -> Result<String, String> {
        self.tell(line)?;
        let s = self.next(TIME_LIMIT)?.ok_or_else(|| format!("member {} does not answer to {line}", self.id))?;
        if let Some(e) = s.line.strip_prefix("error ") {
            return Err(format!("member {}: {line}: {e}", self.id));
        }
        Ok(s.line)
    }

    /// Returns whether the member is the leader, and the last index that it has applied.
    pub(crate) fn status(&mut self) -> Result<(bool, u64), String> {
        let text = self.ask("status")?;
        let mut words = text.split(' ').skip(1);
        let leads = words.next() == Some("1");
        Ok((leads, words.next().and_then(|n| n.parse().ok()).unwrap_or(0)))
    }

    /// Sends SIGKILL and returns the time of the signal.
    pub(crate) fn kill(mut self) -> Instant {
        let at = Instant::now();
        // The process may have ended already.
        drop(self.process.kill());
        drop(self.process.wait());
        at
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}
