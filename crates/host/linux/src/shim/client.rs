//! Connection of a client to the shim. Frames are sent and received without blocking.

use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use skep_host_api::shim::{FrameKind, MAX_FRAME, Response, ShimRequest};

/// Max output in bytes that waits for a slow client. Beyond it, the container's output is not read, so that nothing is
/// lost.
pub(crate) const MAX_PENDING: usize = 1 << 20;
/// The same limit after the end of a process. The rest in its two pipes must fit, and programs can enlarge each to 1 MiB.
const MAX_PENDING_AFTER_EXIT: usize = 4 * MAX_PENDING;
/// Timeout after which a client that reads nothing is disconnected, so that the container can continue.
const STALLED: Duration = Duration::from_secs(10);

/// Purpose of a client's connection.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ClientRole {
    /// Sends requests and receives answers.
    Control,
    /// Waits for the container to exit.
    Waiting,
    /// Streams a process. `exec` is `None` for the container's first process.
    Attached { exec: Option<String>, stdin: bool, stdout: bool, stderr: bool },
}

#[derive(Debug)]
pub(crate) struct ShimClient {
    stream: UnixStream,
    input: Vec<u8>,
    output: Vec<u8>,
    /// Last time at which output was sent or the buffer was empty.
    moved: Instant,
    pub(crate) role: ClientRole,
    pub(crate) dead: bool,
    /// Nothing more will be written. The connection closes once the buffered output has been sent.
    pub(crate) finished: bool,
    /// No time limit applies to this client.
    pub(crate) may_stall: bool,
}

/// A frame from a client.
#[derive(Debug)]
pub(crate) enum ClientFrame {
    Request(ShimRequest),
    Stdin(Vec<u8>),
    StdinEnd,
}

impl ShimClient {
    pub(crate) fn new(stream: UnixStream) -> std::io::Result<Self> {
        stream.set_nonblocking(true)?;
        Ok(Self {
            stream,
            input: Vec::new(),
            output: Vec::new(),
            moved: Instant::now(),
            role: ClientRole::Control,
            dead: false,
            finished: false,
            may_stall: false,
        })
    }

    pub(crate) fn stream(&self) -> &UnixStream {
        &self.stream
    }

    pub(crate) fn wants_write(&self) -> bool {
        !self.output.is_empty()
    }

    /// True if the client can get more output of a process. That of an ended process cannot wait, because its pipes are closed soon.
    pub(crate) fn has_room(&self, has_exited: bool) -> bool {
        self.output.len() <= if has_exited { MAX_PENDING_AFTER_EXIT } else { MAX_PENDING }
    }

    pub(crate) fn is_done(&self) -> bool {
        let is_stalled = !self.may_stall && !self.has_room(false) && self.moved.elapsed() > STALLED;
        self.dead || (self.finished && self.output.is_empty()) || is_stalled
    }

    pub(crate) fn answer(&mut self, response: &Response) {
        // Responses can always be serialised.
        let body = serde_json::to_vec(response).unwrap_or_default();
        self.send(FrameKind::Message, &body);
    }

    pub(crate) fn send(&mut self, kind: FrameKind, body: &[u8]) {
        if self.output.is_empty() {
            self.moved = Instant::now();
        }
        let len = u32::try_from(body.len()).unwrap_or(0);
        self.output.extend_from_slice(&len.to_le_bytes());
        self.output.push(kind as u8);
        self.output.extend_from_slice(body);
        self.flush();
    }

    pub(crate) fn flush(&mut self) {
        while !self.output.is_empty() {
            match self.stream.write(&self.output) {
                Ok(0) => break,
                Ok(n) => {
                    self.output.drain(..n);
                    self.moved = Instant::now();
                }
                Err(e) if e.kind() == ErrorKind::WouldBlock => return,
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(_) => {
                    self.dead = true;
                    self.output.clear();
                }
            }
        }
        if self.output.capacity() > MAX_PENDING {
            self.output.shrink_to_fit();
        }
    }

    /// Reads all available input into the buffer.
    pub(crate) fn fill(&mut self) {
        let mut chunk = [0u8; 16 << 10];
        while self.input.len() <= MAX_FRAME {
            match self.stream.read(&mut chunk) {
                Ok(0) => {
                    self.dead = true;
                    return;
                }
                Ok(n) => self.input.extend_from_slice(&chunk[..n]),
                Err(e) if e.kind() == ErrorKind::WouldBlock => return,
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(_) => {
                    self.dead = true;
                    return;
                }
            }
        }
    }

    pub(crate) fn take_frame(&mut self) -> Option<ClientFrame> {
        let head: [u8; 5] = self.input.get(..5)?.try_into().ok()?;
        let len = u32::from_le_bytes([head[0], head[1], head[2], head[3]]) as usize;
        if len > MAX_FRAME {
            self.dead = true;
            return None;
        }
        let body = self.input.get(5..5 + len)?.to_vec();
        self.input.drain(..5 + len);
        if self.input.is_empty() {
            self.input.shrink_to_fit();
        }
        match FrameKind::of(head[4]) {
            Some(FrameKind::Message) => match serde_json::from_slice(&body) {
                Ok(request) => Some(ClientFrame::Request(request)),
                Err(e) => {
                    self.answer(&Response::Failed { message: format!("unknown request of a shim: {e}"), reason: None });
                    self.finished = true;
                    None
                }
            },
            Some(FrameKind::Stdin) => Some(ClientFrame::Stdin(body)),
            Some(FrameKind::StdinEnd) => Some(ClientFrame::StdinEnd),
            _ => {
                self.dead = true;
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_client_gets_the_last_output_and_is_dropped_unless_it_may_stall() {
        let (own, _reader) = UnixStream::pair().expect("sockets");
        let mut client = ShimClient::new(own).expect("a client");
        while client.has_room(false) {
            client.send(FrameKind::Stdout, &[0; 4096]);
        }
        assert!(client.has_room(true) && !client.is_done());
        client.moved = Instant::now().checked_sub(STALLED * 2).expect("an earlier time");
        assert!(client.is_done());
        client.may_stall = true;
        assert!(!client.is_done());
    }
}
