//! Decodes files as editors and other systems save them.

use std::collections::BTreeSet;

use skep_units::encoding::{NotText, decode_lossy};

use crate::fault::Fault;

/// Larger files are rejected before they are read. The longest known Dockerfiles embed data and have a few hundred KiB.
const MAX_SIZE: usize = 4 << 20;

/// The text of a file, with `\n` as its line break.
#[derive(Debug, Default)]
pub(crate) struct Text {
    text: String,
    /// Lines that are not text.
    damaged: BTreeSet<u32>,
}

impl Text {
    /// Returns the lines with their numbers, which start with 1.
    pub(crate) fn lines(&self) -> impl Iterator<Item = (u32, &str)> {
        (1..).zip(self.text.split_inclusive('\n').map(|line| line.strip_suffix('\n').unwrap_or(line)))
    }

    /// Fails if a line cannot be used because it is not text. Comments need no check: Docker accepts any bytes in them.
    pub(crate) fn check(&self, line: u32) -> Result<(), Fault> {
        if self.damaged.contains(&line) {
            return Err(Fault::new(NotText::CAUSE).at((line, line)));
        }
        Ok(())
    }
}

/// Decodes a file with the line breaks of any system.
pub(crate) fn decode(bytes: &[u8]) -> Result<Text, Fault> {
    if bytes.len() > MAX_SIZE {
        return Err(Fault::new(format!("the file has {} bytes, the maximum is {MAX_SIZE}", bytes.len())));
    }
    let (text, damage) = decode_lossy(bytes);
    // Convert line breaks only if the whole file has those of another system. A single `\r\n` may be intended, as in a heredoc.
    let text = match text.find('\n') {
        Some(at) if text[..at].ends_with('\r') => text.replace("\r\n", "\n"),
        None => text.replace('\r', "\n"),
        _ => text.into_owned(),
    };
    let damaged = (1..).zip(text.split('\n')).filter(|(_, line)| line.contains(damage)).map(|(number, _)| number).collect();
    Ok(Text { text, damaged })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(bytes: &[u8]) -> Vec<String> {
        decode(bytes).expect("decodes").lines().map(|(_, line)| line.to_owned()).collect()
    }

    #[test]
    fn encodings_and_line_breaks_make_no_difference() {
        let text = "FROM é\nRUN x\n";
        let wide = |text: &str, write: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(write).collect::<Vec<u8>>();
        let variants = [
            text.into(),
            format!("\u{feff}{text}").into_bytes(),
            text.replace('\n', "\r\n").into_bytes(),
            text.replace('\n', "\r").into_bytes(),
            wide(&format!("\u{feff}{text}"), u16::to_le_bytes),
            wide(&format!("\u{feff}{text}"), u16::to_be_bytes),
        ];
        for variant in variants {
            assert_eq!(lines(&variant), ["FROM é", "RUN x"], "{variant:x?}");
        }
        assert_eq!(lines(b"a\nb\r\nc\n"), ["a", "b\r", "c"]);
    }

    #[test]
    fn lines_in_another_encoding_are_reported() {
        let text = decode(b"# caf\xe9\nRUN \xe9\n").expect("decodes");
        assert_eq!(text.check(1).expect_err("damaged").lines, Some((1, 1)));
        assert!(text.check(3).is_ok());
        assert_eq!(text.check(2).expect_err("damaged").message, "the file is not UTF-8 text: save it as UTF-8");
        assert!(decode(b"F\0R\0O\0M\0").expect("decodes").check(1).is_err(), "UTF-16 without a byte order mark");
    }

    #[test]
    fn large_files_are_rejected() {
        assert!(decode(&vec![b'#'; MAX_SIZE + 1]).expect_err("too large").message.contains("the maximum is 4194304"));
    }
}
