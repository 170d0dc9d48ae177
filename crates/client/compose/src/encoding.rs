//! Decodes the bytes of a file to text.

use std::borrow::Cow;
use std::sync::Arc;

use crate::report::{FileError, SourcePosition};

/// Decodes UTF-8, or UTF-16, in which some Windows programs save files.
///
/// # Errors
/// Returns the position of the first byte that cannot be decoded.
pub(crate) fn decode<'a>(file: &Arc<str>, bytes: &'a [u8]) -> Result<Cow<'a, str>, FileError> {
    if let Some(units) = skep_units::utf16_units(bytes) {
        return decode_utf16(file, units).map(Cow::Owned);
    }
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    std::str::from_utf8(bytes).map(Cow::Borrowed).map_err(|e| {
        let (valid, invalid) = bytes.split_at(e.valid_up_to());
        let byte = invalid.first().copied().unwrap_or_default();
        let text = format!("the file is not UTF-8 text: invalid byte 0x{byte:02x}; save the file as UTF-8");
        FileError { position: end_of(file, &String::from_utf8_lossy(valid)), text }
    })
}

fn decode_utf16(file: &Arc<str>, units: Vec<u16>) -> Result<String, FileError> {
    let mut text = String::with_capacity(units.len());
    for c in char::decode_utf16(units) {
        match c {
            Ok(c) => text.push(c),
            Err(_) => {
                let position = end_of(file, &text);
                return Err(FileError {
                    position,
                    text: "the file is not valid UTF-16 text; save the file as UTF-8".to_owned(),
                });
            }
        }
    }
    Ok(text)
}

/// Returns the position after a text at the beginning of a file.
fn end_of(file: &Arc<str>, text: &str) -> SourcePosition {
    let line = text.matches('\n').count() + 1;
    let column = text.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    let number = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    SourcePosition { file: Arc::clone(file), line: number(line), column: number(column) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(bytes: &[u8]) -> Result<String, String> {
        decode(&Arc::from("f"), bytes).map(Cow::into_owned).map_err(|e| e.to_string())
    }

    #[test]
    fn byte_order_marks_select_the_encoding() {
        for bytes in [&b"a: \xc3\xa4"[..], b"\xef\xbb\xbfa: \xc3\xa4", b"\xff\xfea\0:\0 \0\xe4\0", b"\xfe\xff\0a\0:\0 \0\xe4"] {
            assert_eq!(decoded(bytes).as_deref(), Ok("a: ä"));
        }
    }

    #[test]
    fn errors_name_the_line_and_the_character() {
        let expected = "f:2:4: the file is not UTF-8 text: invalid byte 0xe4; save the file as UTF-8";
        assert_eq!(decoded(b"a\n\xc3\xa4=b\xe4"), Err(expected.to_owned()));
        let error = decoded(b"\xff\xfea\0\n\0\0\xd8b\0").unwrap_err();
        assert!(error.starts_with("f:2:1: the file is not valid UTF-16"), "{error}");
    }
}
