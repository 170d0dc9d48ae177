//! Notices the `Content-Length` of a task's HTTP/1.1 response. hyper hides it beside `Transfer-Encoding`, but a task that sends both may
//! disagree with the entry about where its next response begins.

const LENGTH: &[u8] = b"content-length:";
/// Position of the status in the first line.
const STATUS: usize = "HTTP/1.1 ".len();

/// Follows the bytes of a response until its headers end.
#[derive(Debug, Default)]
pub(crate) struct ResponseHead {
    /// The first `known` bytes of the present line.
    line: [u8; LENGTH.len()],
    known: usize,
    /// `None` until the first line is complete. An interim response is followed by another head.
    is_interim: Option<bool>,
    is_complete: bool,
    has_length: bool,
}

impl ResponseHead {
    /// Reads the next bytes of the connection.
    pub(crate) fn read(&mut self, mut bytes: &[u8]) {
        while !self.is_complete {
            let end = bytes.iter().position(|byte| *byte == b'\n');
            let count = end.unwrap_or(bytes.len()).min(LENGTH.len() - self.known);
            self.line[self.known..][..count].copy_from_slice(&bytes[..count]);
            self.known += count;
            let Some(end) = end else { return };
            self.end_line();
            bytes = &bytes[end + 1..];
        }
    }

    fn end_line(&mut self) {
        let line = &self.line[..std::mem::take(&mut self.known)];
        match (self.is_interim, line) {
            (None | Some(true), b"" | b"\r") => *self = Self::default(),
            (Some(false), b"" | b"\r") => self.is_complete = true,
            (None, _) => self.is_interim = Some(line.get(STATUS) == Some(&b'1')),
            (Some(_), _) => self.has_length |= line.eq_ignore_ascii_case(LENGTH),
        }
    }

    /// True if the final response has the header.
    pub(crate) fn has_length(&self) -> bool {
        self.has_length
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_final_head_counts_however_it_arrives() {
        for (response, expected) in [
            ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\ncontent-LENGTH:1\r\n\r\n", true),
            ("\r\nHTTP/1.1 103 Early Hints\nLink: x\n\nHTTP/1.1 200 OK\nContent-Length: 1\n\n", true),
            ("HTTP/1.1 100 Continue\r\nContent-Length: 0\r\n\r\nHTTP/1.1 200 OK\r\n\r\n", false),
            ("HTTP/1.1 200 OK\r\nX-Content-Length: 1\r\nContent-Lengths: 1\r\n\r\nContent-Length: 1\r\n", false),
        ] {
            for size in 1..=response.len() {
                let mut head = ResponseHead::default();
                response.as_bytes().chunks(size).for_each(|piece| head.read(piece));
                assert_eq!(head.has_length(), expected, "{response:?} in pieces of {size}");
            }
        }
    }
}
