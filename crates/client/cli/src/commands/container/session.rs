//! Interactive session with a process in a container: forwards input, output and changes of the terminal size until the
//! output ends or the user presses the detach keys.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::output::copy_raw;
use crate::app::Failure;
use crate::client::{Client, RawConnection};
use crate::platform::{self, Signal};
use crate::terminal::{self, ModeGuard};

/// Reason for the end of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SessionEnd {
    /// The process closed its output.
    Output,
    /// The user pressed the detach keys.
    Detached,
}

/// Detects the detach keys in the user's input.
#[derive(Debug)]
pub(crate) struct DetachDetector {
    sequence: Vec<u8>,
    matched: usize,
}

impl DetachDetector {
    /// Parses a key sequence such as `ctrl-p,ctrl-q`. Keys are single characters, or `ctrl-` with a letter or one of
    /// `@[\]^_`.
    ///
    /// # Errors
    /// Fails if a key is invalid.
    pub(crate) fn parse(text: &str) -> Result<Self, Failure> {
        let text = if text.is_empty() { "ctrl-p,ctrl-q" } else { text };
        let one = |key: &str| match (key.strip_prefix("ctrl-").map(str::as_bytes), key.as_bytes()) {
            (Some([c @ b'a'..=b'z']), _) => Some(c - b'a' + 1),
            (Some([c @ (b'@' | b'[' | b'\\' | b']' | b'^' | b'_')]), _) => Some(c - b'@'),
            (None, [c]) => Some(*c),
            _ => None,
        };
        let sequence: Option<Vec<u8>> = text.split(',').map(one).collect();
        let sequence = sequence.ok_or_else(|| Failure::new(format!("invalid detach keys ({text}): unknown character")))?;
        Ok(Self { sequence, matched: 0 })
    }

    /// Returns the input to forward, and true if the key sequence is complete. A partial sequence is held back.
    pub(crate) fn feed(&mut self, typed: &[u8]) -> (Vec<u8>, bool) {
        let mut out = Vec::with_capacity(typed.len());
        for byte in typed {
            if *byte != self.sequence[self.matched] && self.matched > 0 {
                out.extend_from_slice(&self.sequence[..self.matched]);
                self.matched = 0;
            }
            if *byte == self.sequence[self.matched] {
                self.matched += 1;
                if self.matched == self.sequence.len() {
                    return (out, true);
                }
            } else {
                out.push(*byte);
            }
        }
        (out, false)
    }
}

/// Settings of a session.
#[derive(Debug)]
pub(crate) struct AttachSession<'a> {
    /// Client of the daemon.
    pub(crate) client: &'a Client,
    /// True if input is forwarded.
    pub(crate) input: bool,
    /// True if the process has a terminal.
    pub(crate) tty: bool,
    /// API path for changes of the terminal size: `/containers/ID/resize` or `/exec/ID/resize`.
    pub(crate) resize: String,
    /// Detach keys.
    pub(crate) keys: DetachDetector,
}

/// Sends the terminal size to the daemon. Errors are ignored because the process may have exited.
pub(crate) async fn resize(client: &Client, path: &str) {
    if let Some((rows, columns)) = terminal::size() {
        let _ = client.call("POST", &format!("{path}?h={rows}&w={columns}"), None).await;
    }
}

impl AttachSession<'_> {
    /// Switches the terminal to raw mode if input is forwarded to another terminal. The returned guard must be kept
    /// until the session ends.
    ///
    /// # Errors
    /// Fails if the process has a terminal, but standard input is not one.
    pub(crate) fn raw_mode(&self) -> Result<Option<ModeGuard>, Failure> {
        if !(self.input && self.tty) {
            return Ok(None);
        }
        ModeGuard::raw()
            .map(Some)
            .map_err(|_| Failure::new("cannot attach stdin to a TTY-enabled container because stdin is not a terminal"))
    }

    /// Forwards data until the output ends or the user detaches.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub(crate) async fn run(mut self, raw: RawConnection) -> Result<SessionEnd, Failure> {
        let multiplexed = raw.multiplexed || !self.tty;
        let (mut from, mut to) = tokio::io::split(raw.io);
        let (client, tty, path) = (self.client, self.tty, self.resize.clone());
        let sizes = async {
            if tty && let Ok(mut changed) = platform::listen(Signal::WindowChange) {
                while changed.recv().await.is_some() {
                    resize(client, &path).await;
                }
            }
            std::future::pending::<()>().await;
        };
        let input = async {
            if !self.input {
                return std::future::pending().await;
            }
            let mut stdin = tokio::io::stdin();
            let mut chunk = vec![0u8; 32 << 10];
            loop {
                let n = stdin.read(&mut chunk).await.unwrap_or(0);
                if n == 0 {
                    // End of the input. The process may still produce output, so only the write side is closed.
                    let _ = to.shutdown().await;
                    return std::future::pending().await;
                }
                let (bytes, detached) = if tty { self.keys.feed(&chunk[..n]) } else { (chunk[..n].to_vec(), false) };
                if !bytes.is_empty() && to.write_all(&bytes).await.is_err() {
                    return std::future::pending().await;
                }
                if detached {
                    return SessionEnd::Detached;
                }
            }
        };
        tokio::select! {
            done = copy_raw(&mut from, multiplexed) => done.map(|()| SessionEnd::Output),
            ended = input => Ok(ended),
            () = sizes => Ok(SessionEnd::Output),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DetachDetector;

    #[test]
    fn detach_keys_are_not_forwarded() {
        let mut keys = DetachDetector::parse("").unwrap();
        assert_eq!(keys.feed(b"a\x10b"), (b"a\x10b".to_vec(), false));
        assert_eq!(keys.feed(b"x\x10"), (b"x".to_vec(), false));
        assert_eq!(keys.feed(b"\x10\x11y"), (b"\x10".to_vec(), true));
        let mut own = DetachDetector::parse("ctrl-],q").unwrap();
        assert_eq!(own.feed(b"\x1dq"), (Vec::new(), true));
        assert!(DetachDetector::parse("ctrl-1").is_err() && DetachDetector::parse("ab").is_err());
    }
}
