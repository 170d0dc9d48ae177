//! Errors and findings about a Dockerfile.

use serde::Serialize;

use crate::answer::LineRange;
use crate::excerpt::excerpt;

/// An error in a Dockerfile or in the options of a build.
#[derive(Debug, Clone, Default, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Fault {
    /// Docker's text.
    pub message: String,
    /// First and last line in the Dockerfile, starting with 1.
    pub lines: Option<(u32, u32)>,
}

impl Fault {
    /// Creates an error without a position.
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), lines: None }
    }

    /// Sets the lines, unless the error has a more exact position.
    pub(crate) fn at(mut self, lines: (u32, u32)) -> Self {
        self.lines = self.lines.or(Some(lines));
        self
    }
}

/// A problem that does not stop the build (`docker build --check`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Warning {
    /// Name of the rule, such as `StageNameCasing`.
    #[serde(rename = "ruleName")]
    pub rule: &'static str,
    /// Purpose of the rule.
    pub description: &'static str,
    /// Page that explains the rule; may be empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub url: String,
    /// The problem in this Dockerfile.
    #[serde(rename = "detail")]
    pub message: String,
    /// First and last line in the Dockerfile, starting with 1.
    #[serde(rename = "location", serialize_with = "location")]
    pub lines: (u32, u32),
}

impl Warning {
    /// Returns the problem with an excerpt from the Dockerfile, as Docker's clients show it.
    #[must_use]
    pub fn text(&self, dockerfile: &[u8], name: &str) -> String {
        let url = if self.url.is_empty() { String::new() } else { format!(" - {}", self.url) };
        format!("WARNING: {}{url}\n{}\n{}", self.rule, self.message, excerpt(dockerfile, name, &[self.lines]))
    }
}

fn location<S: serde::Serializer>(lines: &(u32, u32), serializer: S) -> Result<S::Ok, S::Error> {
    LineRange::from(*lines).serialize(serializer)
}
