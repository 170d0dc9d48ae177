//! Decodes the text files of users. A byte order mark selects UTF-8 or UTF-16, and a file without one is UTF-8.

use std::borrow::Cow;
use std::{fmt, io};

/// The first character of a file that is not text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NotText {
    /// Its line, from 1.
    pub line: usize,
    /// Its column in characters, from 1.
    pub column: usize,
}

impl NotText {
    /// The cause and the next step, for errors that have their own form of the position.
    pub const CAUSE: &str = "the file is not UTF-8 text: save it as UTF-8";
}

impl fmt::Display for NotText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, Self::CAUSE)
    }
}

impl std::error::Error for NotText {}

impl From<NotText> for io::Error {
    fn from(error: NotText) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Returns the text of a file, without its byte order mark.
///
/// # Errors
/// Fails if the file has malformed bytes or a zero character.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let (text, damage) = decode_lossy(bytes);
    let Some((before, _)) = text.split_once(damage) else { return Ok(text.into_owned()) };
    let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
    Err(NotText { line: before.matches('\n').count() + 1, column })
}

/// Like [`decode`], for formats that allow any bytes in comments. Also returns the characters that mark damage in this text.
#[must_use]
pub fn decode_lossy(bytes: &[u8]) -> (Cow<'_, str>, &'static [char]) {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    // UTF-16 without a byte order mark can be valid UTF-8, with a zero beside each letter.
    (text, if is_malformed { &['\0', char::REPLACEMENT_CHARACTER] } else { &['\0'] })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_mark_selects_the_encoding() {
        for bytes in [&b"A=\xc3\xa4"[..], b"\xef\xbb\xbfA=\xc3\xa4", b"\xff\xfeA\0=\0\xe4\0", b"\xfe\xff\0A\0=\0\xe4"] {
            assert_eq!(decode(bytes).as_deref(), Ok("A=ä"), "{bytes:?}");
        }
        for text in ["", "\u{fffd}"] {
            assert_eq!(decode(text.as_bytes()).as_deref(), Ok(text));
        }
    }

    #[test]
    fn other_bytes_are_refused_with_their_position() {
        for (bytes, line, column, what) in [
            (&b"a\n\xc3\xa4=b\xe4"[..], 2, 4, "Latin-1"),
            (b"\xff\xfea\0\n\0\0\xd8b\0", 2, 1, "half of a character"),
            (b"\xff\xfea\0\n", 1, 2, "half of a code unit"),
            (b"A\0=\0", 1, 2, "UTF-16 without a mark"),
            (b"\xff\xfe\0\0A\0\0\0", 1, 1, "UTF-32"),
        ] {
            assert_eq!(decode(bytes), Err(NotText { line, column }), "{what}");
        }
        assert_eq!(decode(b"\n\xe4").unwrap_err().to_string(), "line 2: the file is not UTF-8 text: save it as UTF-8");
    }
}
