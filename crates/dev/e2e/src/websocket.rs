//! A WebSocket client for a daemon's API, as in a browser: masked messages, and JSON lines that may span several messages.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use crate::testbed::{LONG, Testbed};
use serde_json::Value;

/// Frame types.
const TEXT: u8 = 1;
const CLOSE: u8 = 8;
/// The client's mask. Servers must accept any value.
const MASK: [u8; 4] = [7, 1, 9, 4];

/// An open WebSocket.
#[derive(Debug)]
pub struct WebSocket {
    stream: UnixStream,
    /// Received bytes that are not part of a complete line yet.
    rest: Vec<u8>,
    is_closed: bool,
}

impl WebSocket {
    /// Opens a WebSocket to a host's daemon.
    ///
    /// # Panics
    /// If the daemon rejects it.
    pub fn open(bed: &Testbed, host: &str, path: &str) -> Self {
        Self::try_open(bed, host, path).unwrap_or_else(|head| panic!("open {path} on {host}: {head}"))
    }

    /// Like [`WebSocket::open`]. The daemon may reject it.
    ///
    /// # Errors
    /// The daemon's response.
    ///
    /// # Panics
    /// If the daemon cannot be reached.
    pub fn try_open(bed: &Testbed, host: &str, path: &str) -> Result<Self, String> {
        let socket = bed.host(host).socket(&bed.playground.place);
        let mut stream = UnixStream::connect(&socket).unwrap_or_else(|e| panic!("connect to {}: {e}", socket.display()));
        let head = "Host: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==";
        write!(stream, "GET {path} HTTP/1.1\r\n{head}\r\nSec-WebSocket-Protocol: skep\r\n\r\n").expect("request sent");
        stream.set_read_timeout(Some(LONG)).expect("a valid time limit");
        let mut answer = Vec::new();
        while !answer.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            stream.read_exact(&mut byte).unwrap_or_else(|e| panic!("response to {path}: {e}"));
            answer.extend(byte);
        }
        let answer = String::from_utf8_lossy(&answer).into_owned();
        if answer.starts_with("HTTP/1.1 101") {
            return Ok(Self { stream, rest: Vec::new(), is_closed: false });
        }
        let length = answer.lines().find_map(|line| line.to_ascii_lowercase().strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or_default()];
        stream.read_exact(&mut body).unwrap_or_else(|e| panic!("body of the response to {path}: {e}"));
        Err(answer + &String::from_utf8_lossy(&body))
    }

    /// Sends a message of at most 125 bytes.
    ///
    /// # Panics
    /// If the connection is closed.
    pub fn send(&mut self, kind: u8, payload: &[u8]) {
        let size = u8::try_from(payload.len()).expect("a short message");
        let masked = payload.iter().zip(MASK.iter().cycle()).map(|(byte, mask)| byte ^ mask);
        let frame: Vec<u8> = [0x80 | kind, 0x80 | size].into_iter().chain(MASK).chain(masked).collect();
        self.stream.write_all(&frame).unwrap_or_else(|e| panic!("send a message: {e}"));
    }

    /// Sends a text message.
    ///
    /// # Panics
    /// If the connection is closed.
    pub fn send_text(&mut self, text: &str) {
        self.send(TEXT, text.as_bytes());
    }

    /// Receives the next message. Returns `None` if there is none within the time limit.
    ///
    /// The server closes the connection after its last message, which then is empty.
    ///
    /// # Panics
    /// If the connection ends within a message.
    pub fn receive(&mut self, limit: Duration) -> Option<Vec<u8>> {
        if self.is_closed {
            return Some(Vec::new());
        }
        self.stream.set_read_timeout(Some(limit.max(Duration::from_millis(1)))).expect("a valid time limit");
        let mut head = [0; 2];
        if self.stream.read_exact(&mut head).is_err() {
            return None;
        }
        // The rest of a message follows at once.
        self.stream.set_read_timeout(Some(LONG)).expect("a valid time limit");
        let mut number = |bytes: usize| {
            let mut size = [0; 8];
            self.stream.read_exact(&mut size[8 - bytes..]).expect("the size of a message");
            usize::try_from(u64::from_be_bytes(size)).expect("fits in memory")
        };
        let size = match head[1] {
            126 => number(2),
            127 => number(8),
            short => short.into(),
        };
        let mut payload = vec![0; size];
        self.stream.read_exact(&mut payload).expect("the whole message");
        self.is_closed = head[0] & 0x0f == CLOSE;
        Some(if self.is_closed { Vec::new() } else { payload })
    }

    /// Returns the next line of a stream of JSON lines, or `None` at its end.
    ///
    /// # Errors
    /// If there is no line within the time limit, or if it is not JSON.
    pub fn line(&mut self, limit: Duration) -> Result<Option<Value>, String> {
        let begin = Instant::now();
        loop {
            if let Some(end) = self.rest.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.rest.drain(..=end).collect();
                let text = String::from_utf8_lossy(&line);
                return serde_json::from_slice(&line).map(Some).map_err(|e| format!("{text:?}: {e}"));
            }
            match self.receive(limit.saturating_sub(begin.elapsed())) {
                Some(message) if message.is_empty() && self.is_closed => return Ok(None),
                Some(message) => self.rest.extend(message),
                None => return Err(format!("no line within {limit:?}")),
            }
        }
    }

    /// Reads lines until one fits.
    ///
    /// # Panics
    /// After a minute, or at the end of the stream, with the last line.
    pub fn until(&mut self, what: &str, mut fits: impl FnMut(&Value) -> bool) -> Value {
        let begin = Instant::now();
        let mut last = Value::Null;
        while begin.elapsed() < LONG {
            match self.line(LONG) {
                Ok(Some(line)) if fits(&line) => return line,
                Ok(Some(line)) => last = line,
                Ok(None) => panic!("waited for {what}, but the stream ended; last line: {last}"),
                Err(e) => panic!("waited for {what}: {e}; last line: {last}"),
            }
        }
        panic!("waited {LONG:?} for {what}; last line: {last}")
    }
}
