//! Follows the HTTP/1 requests on a connection and removes query parameters that no route reads.
//!
//! dockerode and other clients also send the fields of a JSON body as query parameters. The request line of a service update
//! can therefore have several hundred kilobytes, which Docker accepts and `hyper` does not. The names of these fields begin
//! with an upper-case letter, and those of the API's parameters with a lower-case one.
//!
//! ```text
//!   Method ─► Path ─► Parameter… ─► Version ─► Header… ─┬─► Body ─────────────────┬─► Method …
//!                                                       ├─► ChunkSize ⇄ ChunkData │
//!                                                       │     └─► Trailer… ───────┤
//!                                                       └─────────────────────────┴─► Upgrade ─► Method … or Raw
//! ```

/// Max size in bytes of a request's head as received, as in Docker.
const MAX_HEAD: u64 = (1 << 20) + (4 << 10);
/// Max size of what remains of a request line. `hyper` accepts paths of up to 65,534 bytes.
const MAX_LINE: u64 = 65_000;
/// Max size of what remains of a head. `hyper` accepts 408 KiB.
const MAX_REST: u64 = 400 << 10;
/// Max size of a rejected head. It is read to its end, because a client that is still sending would miss the response.
const MAX_REFUSED: u64 = 64 << 20;
/// Number of bytes of a header line that are examined. The headers that matter here are shorter.
const EXAMINED: usize = 256;
/// Header that marks a request whose head is too large. Its value is the status of the response.
pub(crate) const REFUSED: &str = "x-skep-refused";

/// Length of a request's body.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Length {
    #[default]
    None,
    Bytes(u64),
    Chunked,
}

/// Part of a request to which the next byte belongs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum RequestPart {
    #[default]
    Method,
    Path,
    /// First byte of a query parameter.
    Name,
    /// Rest of a query parameter.
    Parameter {
        is_dropped: bool,
    },
    /// Rest of the request line.
    Version,
    Header,
    /// Remaining bytes of the body.
    Body(u64),
    ChunkSize {
        size: u64,
        has_ended: bool,
    },
    /// Remaining bytes of a chunk and its line end.
    ChunkData(u64),
    Trailer {
        is_empty: bool,
    },
    /// The client has requested another protocol. The response decides what follows.
    Upgrade,
    /// Another protocol.
    Raw,
}

/// A request whose head is too large.
#[derive(Debug, Clone, Copy)]
struct OversizedHead {
    status: u16,
    /// The last line that was passed on has no end.
    is_open: bool,
}

/// Result of [`Framing::filter`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Filtered {
    /// Number of bytes that were read. The caller must pass the others again.
    pub(crate) read: usize,
    /// Number of bytes that remain, at the start of the buffer.
    pub(crate) kept: usize,
}

/// Position in the requests of a connection.
#[derive(Debug, Default)]
pub(crate) struct Framing {
    part: RequestPart,
    /// Number of bytes of the current head.
    received: u64,
    /// Number of these that were passed on.
    passed: u64,
    /// Start of a header line of which a part has arrived.
    line: Vec<u8>,
    length: Length,
    /// Length of the body according to the headers that were passed on.
    passed_length: Length,
    is_upgrade: bool,
    refusal: Option<OversizedHead>,
    /// Replaces the end of a refused head.
    ending: Vec<u8>,
}

/// Returns the number of bytes up to and including the first one that matches, and that byte.
fn until(bytes: &[u8], matches: impl Fn(u8) -> bool) -> (usize, Option<u8>) {
    match bytes.iter().position(|b| matches(*b)) {
        Some(at) => (at + 1, Some(bytes[at])),
        None => (bytes.len(), None),
    }
}

impl Framing {
    /// True if the response to the last request determines how the connection continues. [`Framing::resume`] reports the
    /// response.
    pub(crate) fn is_waiting(&self) -> bool {
        self.part == RequestPart::Upgrade
    }

    /// Continues after the response to a request for another protocol.
    pub(crate) fn resume(&mut self, is_upgraded: bool) {
        self.part = if is_upgraded { RequestPart::Raw } else { RequestPart::Method };
    }

    /// Returns text that follows the bytes of the last call of [`Framing::filter`].
    pub(crate) fn take_ending(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.ending)
    }

    /// True if the end of a rejected head was not found. The connection must be closed.
    pub(crate) fn is_endless(&self) -> bool {
        self.received > MAX_REFUSED
    }

    /// Removes the bytes that are not passed on. Stops early at the end of a refused head and before a response that determines
    /// how the connection continues.
    pub(crate) fn filter(&mut self, bytes: &mut [u8]) -> Filtered {
        let (mut read, mut kept) = (0, 0);
        while read < bytes.len() && self.ending.is_empty() && !self.is_waiting() {
            let (count, is_kept) = self.advance(&bytes[read..]);
            if is_kept {
                if kept != read {
                    bytes.copy_within(read..read + count, kept);
                }
                kept += count;
            }
            read += count;
        }
        Filtered { read, kept }
    }

    /// Reads bytes of one part. Returns their number, and whether they are passed on.
    fn advance(&mut self, bytes: &[u8]) -> (usize, bool) {
        match self.part {
            RequestPart::Method
            | RequestPart::Path
            | RequestPart::Name
            | RequestPart::Parameter { .. }
            | RequestPart::Version => self.request_line(bytes),
            RequestPart::Header => self.header(bytes),
            RequestPart::Body(left) => {
                let count = usize::try_from(left).map_or(bytes.len(), |left| left.min(bytes.len()));
                self.body(left - count as u64);
                (count, true)
            }
            RequestPart::ChunkSize { size, has_ended } => (self.chunk_size(bytes, size, has_ended), true),
            RequestPart::ChunkData(left) => {
                let count = usize::try_from(left).map_or(bytes.len(), |left| left.min(bytes.len()));
                let left = left - count as u64;
                self.part =
                    if left == 0 { RequestPart::ChunkSize { size: 0, has_ended: false } } else { RequestPart::ChunkData(left) };
                (count, true)
            }
            RequestPart::Trailer { is_empty } => {
                let (count, end) = until(bytes, |b| b == b'\n');
                let is_empty = is_empty && bytes[..count].iter().all(|b| matches!(b, b'\r' | b'\n'));
                match end {
                    Some(_) if is_empty => self.end(),
                    _ => self.part = RequestPart::Trailer { is_empty: is_empty || end.is_some() },
                }
                (count, true)
            }
            RequestPart::Upgrade => (0, true),
            RequestPart::Raw => (bytes.len(), true),
        }
    }

    fn request_line(&mut self, bytes: &[u8]) -> (usize, bool) {
        let (count, is_accepted) = match self.part {
            // Empty lines before a request have no effect.
            RequestPart::Method if self.received == 0 && matches!(bytes[0], b'\r' | b'\n') => return (1, true),
            RequestPart::Method => {
                let (count, end) = until(bytes, |b| matches!(b, b' ' | b'\n'));
                match end {
                    Some(b' ') => self.part = RequestPart::Path,
                    Some(_) => self.part = RequestPart::Header,
                    None => {}
                }
                (count, true)
            }
            RequestPart::Name => {
                self.part = RequestPart::Parameter { is_dropped: bytes[0].is_ascii_uppercase() };
                return (0, true);
            }
            RequestPart::Version => {
                let (count, end) = until(bytes, |b| b == b'\n');
                if end.is_some() {
                    self.part = RequestPart::Header;
                }
                self.received += count as u64;
                self.passed += count as u64;
                // Also needed for a rejected request: the response requires a complete head.
                return (count, true);
            }
            part => {
                let separator = if part == RequestPart::Path { b'?' } else { b'&' };
                let (count, end) = until(bytes, |b| b == separator || matches!(b, b' ' | b'\n'));
                match end {
                    Some(b' ' | b'\n') => self.part = RequestPart::Version,
                    Some(_) => self.part = RequestPart::Name,
                    None => {}
                }
                let is_dropped = matches!(part, RequestPart::Parameter { is_dropped: true });
                (if self.part == RequestPart::Version { count - 1 } else { count }, !is_dropped)
            }
        };
        (count, self.admit(count, is_accepted, (MAX_LINE, 414)))
    }

    /// Counts bytes of a head. Returns whether they are passed on. Refuses the request if more than `max` bytes remain.
    fn admit(&mut self, count: usize, is_accepted: bool, (max, status): (u64, u16)) -> bool {
        let is_accepted = is_accepted && self.refusal.is_none();
        self.received += count as u64;
        let passed = self.passed + if is_accepted { count as u64 } else { 0 };
        if self.refusal.is_none() && (passed > max || self.received > MAX_HEAD) {
            let status = if passed > max { status } else { 431 };
            self.refusal = Some(OversizedHead { status, is_open: !self.line.is_empty() });
            return false;
        }
        self.passed = passed;
        is_accepted
    }

    fn header(&mut self, bytes: &[u8]) -> (usize, bool) {
        let (count, end) = until(bytes, |b| b == b'\n');
        let is_kept = self.admit(count, true, (MAX_REST, 431));
        if end.is_none() || !self.line.is_empty() {
            let room = EXAMINED.saturating_sub(self.line.len()).min(count);
            self.line.extend_from_slice(&bytes[..room]);
        }
        if end.is_none() {
            return (count, is_kept);
        }
        let stored = std::mem::take(&mut self.line);
        let line = if stored.is_empty() { &bytes[..count] } else { &stored };
        if line.trim_ascii().is_empty() {
            self.end_head();
        } else {
            self.examine(line, is_kept);
        }
        (count, is_kept)
    }

    /// Reads the headers that decide where the request ends.
    fn examine(&mut self, line: &[u8], is_kept: bool) {
        let Some(colon) = line.iter().position(|b| *b == b':') else { return };
        let (name, value) = (&line[..colon], line[colon + 1..].trim_ascii());
        let length = if name.eq_ignore_ascii_case(b"content-length") {
            // `hyper` refuses an invalid number.
            str::from_utf8(value).ok().and_then(|text| text.parse().ok()).map(Length::Bytes)
        } else if name.eq_ignore_ascii_case(b"transfer-encoding") {
            value
                .rsplit(|b| *b == b',')
                .next()
                .filter(|last| last.trim_ascii().eq_ignore_ascii_case(b"chunked"))
                .map(|_| Length::Chunked)
        } else {
            self.is_upgrade |= is_kept && name.eq_ignore_ascii_case(b"upgrade");
            None
        };
        // Chunked encoding overrides `Content-Length`.
        if let Some(length) = length.filter(|_| self.length != Length::Chunked) {
            self.length = length;
            if is_kept {
                self.passed_length = length;
            }
        }
    }

    fn end_head(&mut self) {
        if let Some(OversizedHead { status, is_open }) = self.refusal {
            let open = if is_open { "\r\n" } else { "" };
            let length = match self.length {
                known if known == self.passed_length => String::new(),
                Length::None => String::new(),
                Length::Bytes(length) => format!("content-length: {length}\r\n"),
                Length::Chunked => "transfer-encoding: chunked\r\n".to_owned(),
            };
            self.ending = format!("{open}{length}{REFUSED}: {status}\r\n\r\n").into_bytes();
        }
        match self.length {
            Length::None => self.end(),
            Length::Bytes(length) => self.body(length),
            Length::Chunked => self.part = RequestPart::ChunkSize { size: 0, has_ended: false },
        }
    }

    fn body(&mut self, left: u64) {
        if left == 0 { self.end() } else { self.part = RequestPart::Body(left) }
    }

    fn chunk_size(&mut self, bytes: &[u8], mut size: u64, mut has_ended: bool) -> usize {
        let (count, end) = until(bytes, |b| b == b'\n');
        for byte in &bytes[..count] {
            match char::from(*byte).to_digit(16) {
                Some(digit) if !has_ended => size = size.saturating_mul(16).saturating_add(digit.into()),
                // An extension follows.
                _ => has_ended = true,
            }
        }
        self.part = match (end, size) {
            (None, _) => RequestPart::ChunkSize { size, has_ended },
            (Some(_), 0) => RequestPart::Trailer { is_empty: true },
            (Some(_), size) => RequestPart::ChunkData(size.saturating_add(2)),
        };
        count
    }

    /// Ends a request.
    fn end(&mut self) {
        let part = if self.is_upgrade { RequestPart::Upgrade } else { RequestPart::Method };
        *self = Self { part, ending: std::mem::take(&mut self.ending), ..Self::default() };
    }
}
