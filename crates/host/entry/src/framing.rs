//! Finds faults in the bytes of an HTTP/1.1 connection that hyper would hide.
//!
//! hyper rejects a request with two different lengths. If a request has a length and `Transfer-Encoding`, it ignores the length
//! and removes it. Servers that disagree about this let clients smuggle requests (RFC 9112, 11.2), so such a request must be
//! rejected, too. This scanner follows the same bytes, because the length is gone when hyper passes the request on.
//!
//! hyper also rejects some characters in an address without naming them. The scanner replaces them, so that the entry can answer.

use std::fmt;

/// Bytes of a line that are kept. The longest text that matters is `Transfer-Encoding: chunked`, or a length with 20 digits.
const KEPT: usize = 64;

/// The reason for which a request and the rest of its connection are rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The request has a length and `Transfer-Encoding`.
    TwoLengths,
    /// A length, the size of a chunk or the end of its line is invalid or too long.
    Length,
    /// The address contains this character.
    Character(u8),
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::TwoLengths => write!(f, "The request has both Content-Length and Transfer-Encoding."),
            Self::Length => write!(f, "The request has an invalid Content-Length or an invalid chunk."),
            Self::Character(byte) => {
                write!(f, "The address contains the character {}. Write it as %{byte:02X}.", char::from(byte))
            }
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    /// Request line and headers.
    Head,
    /// Rest of a body with a known length.
    Body(u64),
    /// Line with the size of a chunk.
    ChunkSize,
    /// Rest of a chunk, including the end of its line.
    Chunk(u64),
    /// Headers after the last chunk.
    Trailers,
    /// Anything after a fault.
    Invalid,
}

/// Follows the requests of a connection.
#[derive(Debug)]
pub(crate) struct HeadScanner {
    part: Part,
    /// Number of complete requests.
    complete: u64,
    /// Start of the current line.
    line: Vec<u8>,
    /// The current line has more bytes than [`KEPT`].
    is_cut: bool,
    /// The last byte of the current line is a carriage return.
    has_return: bool,
    /// The request line is complete.
    has_begun: bool,
    /// The request line has reached its query.
    is_in_query: bool,
    length: Option<u64>,
    is_chunked: bool,
    /// The first fault, with the number of requests before it.
    fault: Option<(u64, Fault)>,
}

impl HeadScanner {
    pub(crate) fn new() -> Self {
        Self {
            part: Part::Head,
            complete: 0,
            line: Vec::new(),
            is_cut: false,
            has_return: false,
            has_begun: false,
            is_in_query: false,
            length: None,
            is_chunked: false,
            fault: None,
        }
    }

    /// Returns the number of complete requests.
    pub(crate) fn complete(&self) -> u64 {
        self.complete
    }

    /// True if the headers of a request have arrived only in part.
    pub(crate) fn is_in_head(&self) -> bool {
        self.part == Part::Head && (self.has_begun || !self.line.is_empty())
    }

    /// Reads the next bytes of the connection. Returns the first fault until now, with the number of requests before it.
    pub(crate) fn read(&mut self, mut bytes: &mut [u8]) -> Option<(u64, Fault)> {
        while !bytes.is_empty() {
            let count = match self.part {
                Part::Invalid => break,
                Part::Body(left) | Part::Chunk(left) => self.skip(left, bytes.len()),
                Part::Head | Part::ChunkSize | Part::Trailers => self.read_line(bytes),
            };
            bytes = &mut bytes[count..];
        }
        self.fault
    }

    /// Skips data of a body. Returns the number of bytes.
    fn skip(&mut self, left: u64, available: usize) -> usize {
        let count = available.min(usize::try_from(left).unwrap_or(usize::MAX));
        match (self.part, left - count as u64) {
            (Part::Chunk(_), 0) => self.part = Part::ChunkSize,
            (Part::Chunk(_), left) => self.part = Part::Chunk(left),
            (_, 0) => self.end_request(),
            (_, left) => self.part = Part::Body(left),
        }
        count
    }

    /// Reads up to the end of a line. Returns the number of bytes.
    fn read_line(&mut self, bytes: &mut [u8]) -> usize {
        let end = bytes.iter().position(|b| *b == b'\n');
        let length = end.unwrap_or(bytes.len());
        let text = &mut bytes[..length];
        if self.part == Part::Head && !self.has_begun {
            self.check_address(text);
        }
        let free = KEPT.saturating_sub(self.line.len());
        self.line.extend_from_slice(&text[..length.min(free)]);
        self.is_cut |= length > free;
        self.has_return = text.last().map_or(self.has_return, |last| *last == b'\r');
        if end.is_none() {
            return length;
        }
        let mut line = std::mem::take(&mut self.line);
        if let Err(fault) = self.end_line(line.strip_suffix(b"\r").unwrap_or(&line)) {
            self.fault.get_or_insert((self.complete, fault));
            self.part = Part::Invalid;
        }
        // Keeps the allocation for the next line.
        line.clear();
        (self.line, self.is_cut, self.has_return, self.is_in_query) = (line, false, false, false);
        length + 1
    }

    /// Replaces the printable characters that hyper rejects in a request line.
    fn check_address(&mut self, text: &mut [u8]) {
        for byte in text {
            self.is_in_query |= *byte == b'?';
            if matches!((*byte, self.is_in_query), (b'<' | b'>', _) | (b'"', true) | (b'`', false)) {
                self.fault.get_or_insert((self.complete, Fault::Character(*byte)));
                *byte = b'_';
            }
        }
    }

    fn end_line(&mut self, text: &[u8]) -> Result<(), Fault> {
        match self.part {
            Part::Head if !text.is_empty() => self.read_header(text)?,
            Part::Head if self.has_begun => self.end_head()?,
            // Empty lines before a request are permitted (RFC 9112, 2.2).
            Part::Head => {}
            // Programs disagree about whether a single line feed ends these lines.
            _ if !self.has_return => return Err(Fault::Length),
            Part::ChunkSize => {
                let digits = text.split(|b| matches!(b, b';' | b' ' | b'\t')).next().unwrap_or_default();
                if self.is_cut && digits.len() == text.len() {
                    return Err(Fault::Length);
                }
                let size = number(digits, 16)?;
                self.part = if size == 0 { Part::Trailers } else { Part::Chunk(size.saturating_add(2)) };
            }
            Part::Trailers if text.is_empty() => self.end_request(),
            _ => {}
        }
        Ok(())
    }

    fn read_header(&mut self, text: &[u8]) -> Result<(), Fault> {
        if !std::mem::replace(&mut self.has_begun, true) {
            return Ok(());
        }
        let Some(colon) = text.iter().position(|b| *b == b':') else { return Ok(()) };
        let (name, value) = (&text[..colon], text[colon + 1..].trim_ascii());
        if name.eq_ignore_ascii_case(b"transfer-encoding") {
            self.is_chunked = true;
        } else if name.eq_ignore_ascii_case(b"content-length") {
            if self.is_cut {
                return Err(Fault::Length);
            }
            self.length = Some(number(value, 10)?);
        }
        Ok(())
    }

    fn end_head(&mut self) -> Result<(), Fault> {
        self.has_begun = false;
        match (self.length.take(), std::mem::take(&mut self.is_chunked)) {
            (Some(_), true) => return Err(Fault::TwoLengths),
            (None, true) => self.part = Part::ChunkSize,
            (None | Some(0), false) => self.end_request(),
            (Some(length), false) => self.part = Part::Body(length),
        }
        Ok(())
    }

    fn end_request(&mut self) {
        self.part = Part::Head;
        self.complete += 1;
    }
}

fn number(digits: &[u8], radix: u32) -> Result<u64, Fault> {
    std::str::from_utf8(digits).ok().and_then(|digits| u64::from_str_radix(digits, radix).ok()).ok_or(Fault::Length)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the fault of a text, independent of the pieces in which it arrives.
    fn fault(text: &str) -> Option<(u64, Fault)> {
        let [whole, others @ ..] = [usize::MAX, 1, 2, 3, 7].map(|size| {
            let mut scanner = HeadScanner::new();
            text.as_bytes().to_vec().chunks_mut(size).fold(None, |_, piece| scanner.read(piece))
        });
        assert!(others.iter().all(|other| *other == whole), "{text:?}: {whole:?}, {others:?}");
        whole
    }

    fn is_ambiguous(text: &str) -> bool {
        fault(text).is_some()
    }

    #[test]
    fn length_that_does_not_fit_is_a_fault_of_its_own_request() {
        let (zeros, chunked) = ("0".repeat(KEPT), "Transfer-Encoding: chunked\r\n\r\n");
        let first = format!("PUT / HTTP/1.1\r\n{chunked}1;{zeros}\r\na\r\n0\r\n\r\nPUT / HTTP/1.1\r\n");
        for rest in [
            format!("Content-Length: {zeros}5\r\n\r\n"),
            format!("{chunked}{zeros}5\r\n"),
            format!("{chunked}0x3\r\n"),
            format!("{chunked}0\r\n\n"),
        ] {
            assert_eq!(fault(&format!("{first}{rest}")), Some((1, Fault::Length)), "{rest:?}");
        }
    }

    const BOTH: &str = "POST / HTTP/1.1\r\nHost: a\r\ncontent-LENGTH: 4\r\ntransfer-encoding: chunked\r\n\r\n";

    #[test]
    fn length_beside_transfer_encoding_is_ambiguous() {
        assert!(is_ambiguous(BOTH));
        assert!(is_ambiguous("POST / HTTP/1.1\nTransfer-Encoding: chunked\nContent-Length: 4\n\n"));
        assert!(!is_ambiguous("POST / HTTP/1.1\r\nContent-Length: 4\r\n\r\nabcd"));
        assert!(!is_ambiguous("POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"));
    }

    #[test]
    fn bodies_are_skipped_and_later_requests_are_found() {
        let sized = format!("POST / HTTP/1.1\r\nContent-Length: {}\r\n\r\n{BOTH}", BOTH.len());
        assert!(!is_ambiguous(&sized), "the body only looks like a request");
        assert!(is_ambiguous(&format!("{sized}\r\n{BOTH}")));
        let size = BOTH.len();
        let chunked = format!(
            "PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n{size:x};a=b\r\n{BOTH}\r\n0\r\nContent-Length: 1\r\n\r\n"
        );
        assert!(!is_ambiguous(&chunked));
        assert!(is_ambiguous(&format!("{chunked}{BOTH}")));
    }

    #[test]
    fn partial_headers_are_recognized() {
        let mut scanner = HeadScanner::new();
        assert!(!scanner.is_in_head());
        for (text, is_in_head) in [("GET", true), (" / HTTP/1.1\r\n", true), ("Host: a\r\n", true), ("\r\n", false)] {
            scanner.read(&mut text.as_bytes().to_vec());
            assert_eq!(scanner.is_in_head(), is_in_head, "{text:?}");
        }
    }
}
