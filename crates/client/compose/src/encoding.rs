//! Decodes the bytes of a file to text, with the position of an error.

use std::sync::Arc;

use skep_units::encoding::{self, NotText};

use crate::report::{FileError, SourcePosition};

pub(crate) fn decode(file: &Arc<str>, bytes: &[u8]) -> Result<String, FileError> {
    let number = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    encoding::decode(bytes).map_err(|NotText { line, column }| FileError {
        position: SourcePosition { file: Arc::clone(file), line: number(line), column: number(column) },
        text: NotText::CAUSE.to_owned(),
    })
}
