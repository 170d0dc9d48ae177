//! The keys that earlier versions took from a key file; see `skep_types::migrations`.

use super::{KEY, KeyFile, MIN_KEY, unquoted};

/// Number of bytes of a file that version 0.1.0 used as the key.
const FORMER_LENGTH: usize = 4096;

impl KeyFile {
    /// Returns the other keys that version 0.1.0 took from the same file. They open the backups that it has made.
    #[must_use]
    pub fn former_keys(&self, content: &[u8]) -> Vec<String> {
        let mut keys: Vec<String> = former_secret_key(content).into_iter().chain(former_file_key(content)).collect();
        keys.dedup();
        keys.retain(|key| *key != self.key);
        keys
    }
}

/// Adds the byte order mark that versions up to 0.3.0 did not require of UTF-16. The secret with such a key cannot be changed, and its
/// scheduled backups must continue.
pub(super) fn marked(content: &[u8]) -> Vec<u8> {
    let mark: &[u8] = match content {
        [1..=127, 0, ..] => b"\xff\xfe",
        [0, 1..=127, ..] => b"\xfe\xff",
        _ => b"",
    };
    [mark, content].concat()
}

/// Returns the key that `--key` of version 0.1.0 took from a file: all of its text.
#[must_use]
pub fn former_file_key(content: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(&content[..content.len().min(FORMER_LENGTH)]).ok()?.trim();
    (text.len() >= MIN_KEY).then(|| text.to_owned())
}

/// Returns the key that version 0.1.0 took from a secret. Quotes around a single line, `export`, a byte order mark and comments
/// after the key were a part of it.
fn former_secret_key(content: &[u8]) -> Option<String> {
    let lines = std::str::from_utf8(content).ok()?.lines().map(str::trim);
    let lines: Vec<&str> = lines.filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    let named = lines.iter().rev().filter_map(|line| line.split_once('=')).find(|(name, _)| name.trim() == KEY);
    let key = match (named, &lines[..]) {
        (Some((_, value)), _) => unquoted(value.trim()),
        (None, [line]) => line,
        (None, _) => return None,
    };
    (key.len() >= MIN_KEY).then(|| key.to_owned())
}
