//! Answers to queries about a Dockerfile (`docker build --call`). They serialize to BuildKit's JSON, and are displayed as its
//! tables.

use std::fmt::{self, Display, Formatter};

use serde::{Serialize, Serializer};

use crate::fault::{Fault, Warning};

/// Position of an instruction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LineRange {
    /// First line, starting with 1.
    pub first: u32,
    /// Last line.
    pub last: u32,
}

impl From<(u32, u32)> for LineRange {
    fn from((first, last): (u32, u32)) -> Self {
        Self { first, last }
    }
}

impl Serialize for LineRange {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Position {
            line: u32,
        }
        #[derive(Serialize)]
        struct Range {
            start: Position,
            end: Position,
        }
        #[derive(Serialize)]
        struct Location {
            ranges: Vec<Range>,
        }
        // BuildKit lists each line of an instruction.
        let range = |line| Range { start: Position { line }, end: Position { line } };
        Location { ranges: (self.first..=self.last).map(range).collect() }.serialize(serializer)
    }
}

/// A file that the answer refers to. The data is in base64.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SourceFile {
    /// Name of the Dockerfile.
    #[serde(rename = "fileName")]
    pub name: String,
    /// Always `Dockerfile`.
    pub language: &'static str,
    /// Content.
    pub data: String,
}

/// A stage that can be built (`--target`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TargetStage {
    /// Name of the stage in lower case; may be empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// True for the last stage, which is built without `--target`.
    #[serde(rename = "default", skip_serializing_if = "is_false")]
    pub is_default: bool,
    /// The comment above the stage.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// Image or stage that it starts from, as written.
    pub base: String,
    /// Platform, as written; may be empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub platform: String,
    /// The `FROM` instruction.
    #[serde(rename = "location")]
    pub lines: LineRange,
}

/// All stages of a Dockerfile (`--call=targets`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct TargetStages {
    /// The stages, in their order.
    pub targets: Vec<TargetStage>,
    /// The Dockerfile in base64, which [`Dockerfile::targets`](crate::Dockerfile::targets) does not have.
    pub sources: Vec<String>,
}

/// A build argument.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Parameter {
    /// Name of the argument.
    pub name: String,
    /// The comment above it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// Value in this build.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub value: String,
    /// The instruction that declares it.
    #[serde(rename = "location")]
    pub lines: LineRange,
}

/// A secret or an SSH agent that the client should offer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Offer {
    /// Its ID.
    pub name: String,
    /// The build fails without it.
    #[serde(skip_serializing_if = "is_false")]
    pub required: bool,
    /// The instruction that uses it.
    #[serde(rename = "location")]
    pub lines: LineRange,
}

/// Settings of a target (`--call=outline`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Outline {
    /// Name of the target in lower case; may be empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The comment above the target.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// Arguments that the target or one of the stages below it uses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub args: Vec<Parameter>,
    /// Secrets.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<Offer>,
    /// SSH agents.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ssh: Vec<Offer>,
    /// The Dockerfile in base64, which [`Dockerfile::outline`](crate::Dockerfile::outline) does not have.
    pub sources: Vec<String>,
}

/// Why a Dockerfile cannot be built.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BuildError {
    /// Docker's text.
    pub message: String,
    /// The instruction, if the error belongs to one.
    #[serde(rename = "location", skip_serializing_if = "Option::is_none")]
    pub lines: Option<LineRange>,
}

/// The findings in a Dockerfile (`--check`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Findings {
    /// Problems that do not stop the build.
    pub warnings: Vec<Warning>,
    /// The Dockerfile.
    pub sources: Vec<SourceFile>,
    /// The first problem that does.
    #[serde(rename = "buildError", skip_serializing_if = "Option::is_none")]
    pub error: Option<BuildError>,
}

impl Findings {
    /// Combines the result of [`Dockerfile::check`](crate::Dockerfile::check) with its Dockerfile.
    #[must_use]
    pub fn new(checked: Result<Vec<Warning>, Fault>, source: SourceFile) -> Self {
        let (warnings, error) = match checked {
            Ok(warnings) => (warnings, None),
            Err(Fault { message, lines }) => (Vec::new(), Some(BuildError { message, lines: lines.map(LineRange::from) })),
        };
        Self { warnings, sources: vec![source], error }
    }

    /// True if there is nothing to correct.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.warnings.is_empty() && self.error.is_none()
    }
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes references")]
fn is_false(value: &bool) -> bool {
    !value
}

/// Writes a table whose columns are as wide as their content.
fn table<const N: usize>(f: &mut Formatter<'_>, gap: usize, rows: &[[&str; N]]) -> fmt::Result {
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or_default() + gap;
    let widths: [usize; N] = std::array::from_fn(width);
    for row in rows {
        let line: String = row.iter().zip(widths).map(|(text, width)| format!("{text:width$}")).collect();
        writeln!(f, "{}", line.trim_end())?;
    }
    Ok(())
}

impl Display for TargetStages {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let name = |target: &TargetStage| match (target.name.as_str(), target.is_default) {
            ("", true) => "(default)".to_owned(),
            (name, true) => format!("{name} (default)"),
            (name, false) => name.to_owned(),
        };
        let names: Vec<String> = self.targets.iter().map(name).collect();
        let rows = names.iter().zip(&self.targets).map(|(name, target)| [name.as_str(), &target.description]);
        table(f, 1, &[["TARGET", "DESCRIPTION"]].into_iter().chain(rows).collect::<Vec<_>>())
    }
}

impl Display for Outline {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let facts = [("TARGET:", &self.name), ("DESCRIPTION:", &self.description)];
        let facts: Vec<_> = facts.into_iter().filter(|(_, text)| !text.is_empty()).map(|(key, text)| [key, text]).collect();
        table(f, 1, &facts)?;
        if !facts.is_empty() {
            writeln!(f)?;
        }
        if !self.args.is_empty() {
            let rows = self.args.iter().map(|arg| [arg.name.as_str(), &arg.value, &arg.description]);
            table(f, 3, &[["BUILD ARG", "VALUE", "DESCRIPTION"]].into_iter().chain(rows).collect::<Vec<_>>())?;
            writeln!(f)?;
        }
        for (kind, offers) in [("SECRET", &self.secrets), ("SSH", &self.ssh)] {
            if !offers.is_empty() {
                let rows = offers.iter().map(|offer| [offer.name.as_str(), if offer.required { "true" } else { "" }]);
                table(f, 3, &[[kind, "REQUIRED"]].into_iter().chain(rows).collect::<Vec<_>>())?;
                writeln!(f)?;
            }
        }
        Ok(())
    }
}
