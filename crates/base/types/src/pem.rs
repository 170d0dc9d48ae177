//! Repairs PEM texts that users have put together. The parser skips a block whose first line has anything before it, without an error.

/// Returns the text with each marker at the start of a line, and without byte order marks and indentation. `cat` leaves two markers in one
/// line if a file lacks its last line break, and editors on Windows begin each file with a byte order mark.
#[must_use]
pub fn normalize(file: impl AsRef<[u8]>) -> String {
    // The parser ignores text between the blocks, and refuses a damaged block.
    let (text, _) = skep_units::encoding::decode_lossy(file.as_ref());
    let text = text.replace('\u{feff}', "").replace("-----BEGIN ", "\n-----BEGIN ").replace("-----END ", "\n-----END ");
    text.split(['\n', '\r']).map(str::trim).filter(|line| !line.is_empty()).flat_map(|line| [line, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markers_get_lines_of_their_own() {
        let block = "-----BEGIN A-----\nYQ==\n-----END A-----\n";
        let both = block.repeat(2);
        for text in [
            both.clone(),
            format!("{}{block}", block.trim_end()),
            format!("\u{feff}{block}\u{feff}{block}"),
            both.replace('\n', "\r\n  "),
        ] {
            assert_eq!(normalize(&text), both, "{text:?}");
        }
        assert_eq!(normalize(Vec::from_iter(format!("\u{feff}{both}").encode_utf16().flat_map(u16::to_le_bytes))), both);
    }
}
