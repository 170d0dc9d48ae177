//! Entry point for the fuzzer (`crates/dev/fuzz`).

use std::path::Path;

use crate::run::write_inline;
use crate::scratch::Scratches;

/// Stores the text of a heredoc in a directory, as a build does before it copies the text. Returns the name of the copy, or `None` if
/// the name is rejected.
#[must_use]
pub fn heredoc(dir: &Path, name: &str, text: &[u8]) -> Option<String> {
    let scratch = Scratches::open(dir.to_owned()).ok()?.make().ok()?;
    write_inline(&scratch, name, text).ok().map(|selection| selection.name)
}
