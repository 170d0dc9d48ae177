//! Text in UTF-16, in which some Windows programs save files.

/// Reads a code unit from its two bytes.
type ReadUnit = fn([u8; 2]) -> u16;

/// Returns the code units of a text in UTF-16, without its byte-order mark, or `None` for any other text. Without a mark, the text must
/// begin with an ASCII character: one of its two bytes is zero, and other text contains no zeros.
#[must_use]
pub fn utf16_units(bytes: &[u8]) -> Option<Vec<u16>> {
    let (text, unit): (&[u8], ReadUnit) = match bytes {
        [0xff, 0xfe, text @ ..] => (text, u16::from_le_bytes),
        [0xfe, 0xff, text @ ..] => (text, u16::from_be_bytes),
        [1..=127, 0, ..] => (bytes, u16::from_le_bytes),
        [0, 1..=127, ..] => (bytes, u16::from_be_bytes),
        _ => return None,
    };
    Some(text.chunks(2).map(|pair| unit([pair[0], pair.get(1).copied().unwrap_or_default()])).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_byte_orders_are_recognised() {
        let expected: Vec<u16> = "A=ä".encode_utf16().collect();
        for bytes in [&b"\xff\xfeA\0=\0\xe4\0"[..], b"\xfe\xff\0A\0=\0\xe4", b"A\0=\0\xe4\0", b"\0A\0=\0\xe4"] {
            assert_eq!(utf16_units(bytes).as_ref(), Some(&expected), "{bytes:?}");
        }
        for other in [&b""[..], b"A", b"A=\xe4", b"\xef\xbb\xbfA=1", b"\0\0"] {
            assert_eq!(utf16_units(other), None, "{other:?}");
        }
    }
}
