//! Positions in files, and the errors and warnings that refer to them.

use std::fmt;
use std::sync::Arc;

use crate::limits;

/// Position in a file.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourcePosition {
    /// Name of the file, as the user wrote it.
    pub file: Arc<str>,
    /// Line, from 1.
    pub line: u32,
    /// Column in characters, from 1.
    pub column: u32,
}

impl fmt::Display for SourcePosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.file, self.line, self.column)
    }
}

/// An error in a file.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileError {
    /// Position of the error.
    pub position: SourcePosition,
    /// Description. It begins with the path of the key, if there is one: `services.web.deploy.replicas …`.
    pub text: String,
}

impl fmt::Display for FileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.position, self.text)
    }
}

/// The errors of all files, sorted by file and position. There is at least one. `Display` prints one error per line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileErrors {
    /// The first [`limits::ERRORS`] errors.
    pub list: Vec<FileError>,
    /// Number of further errors.
    pub more: usize,
}

impl fmt::Display for FileErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (n, error) in self.list.iter().enumerate() {
            if n > 0 {
                writeln!(f)?;
            }
            write!(f, "{error}")?;
        }
        if self.more > 0 {
            write!(f, "\n({} more)", self.more)?;
        }
        Ok(())
    }
}

impl std::error::Error for FileErrors {}

/// Category of a warning.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum WarningKind {
    /// Listed by Docker after `Ignoring unsupported options:`.
    Unsupported,
    /// Listed by Docker after `Ignoring deprecated options:`.
    Deprecated,
    /// Docker ignores the key without a warning, or does not know it.
    Note,
    /// The value has a variable that is not set. The key of the warning is the name of this variable.
    Unset,
}

/// A key that a swarm ignores or treats differently.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ComposeWarning {
    /// Position of the key.
    pub position: SourcePosition,
    /// Category.
    pub kind: WarningKind,
    /// Name of the key: `build`.
    pub key: String,
    /// Full path of the key: `services.web.build`.
    pub path: String,
    /// Reason, and what to use instead.
    pub text: String,
}

impl fmt::Display for ComposeWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}: {}", self.position, self.path, self.text)
    }
}

/// Escapes control characters, which keys and values may contain, so that the text is safe to print on one line of a
/// terminal.
pub(crate) fn one_line(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() { out.extend(c.escape_default()) } else { out.push(c) }
    }
    out
}

/// Collects errors and warnings.
#[derive(Debug, Default)]
pub(crate) struct ProblemReport {
    errors: Vec<FileError>,
    more: usize,
    warnings: Vec<ComposeWarning>,
}

impl ProblemReport {
    pub(crate) fn error(&mut self, position: &SourcePosition, text: impl Into<String>) {
        let error = FileError { position: position.clone(), text: one_line(&text.into()) };
        if self.errors.contains(&error) {
            return;
        }
        if self.errors.len() < limits::ERRORS {
            self.errors.push(error);
        } else {
            self.more = self.more.saturating_add(1);
        }
    }

    pub(crate) fn warn(&mut self, mut warning: ComposeWarning) {
        warning.path = one_line(&warning.path);
        warning.text = one_line(&warning.text);
        if self.warnings.len() < limits::WARNINGS && !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// Adds a warning about the key with this path.
    pub(crate) fn note(&mut self, position: &SourcePosition, path: &str, text: impl Into<String>) {
        let key = path.rsplit('.').next().unwrap_or(path).to_owned();
        self.warn(ComposeWarning {
            position: position.clone(),
            kind: WarningKind::Note,
            key,
            path: path.to_owned(),
            text: text.into(),
        });
    }

    /// Adds the contents of another report, except for errors at positions that already have one.
    pub(crate) fn add(&mut self, other: Self) {
        let known: Vec<SourcePosition> = self.errors.iter().map(|f| f.position.clone()).collect();
        for error in other.errors.into_iter().filter(|f| !known.contains(&f.position)) {
            self.error(&error.position, error.text);
        }
        self.more = self.more.saturating_add(other.more);
        other.warnings.into_iter().for_each(|w| self.warn(w));
    }

    pub(crate) fn failed(&self) -> bool {
        !self.errors.is_empty()
    }

    /// Returns the number of errors so far. A step has succeeded if it did not change this number.
    pub(crate) fn count(&self) -> usize {
        self.errors.len() + self.more
    }

    /// Returns the sorted warnings, or all errors if there are any.
    pub(crate) fn finish(mut self) -> Result<Vec<ComposeWarning>, FileErrors> {
        if self.errors.is_empty() {
            self.warnings.sort();
            return Ok(self.warnings);
        }
        self.errors.sort();
        Err(FileErrors { list: self.errors, more: self.more })
    }
}
