//! Go text templates for `--format`, applied to JSON values: actions, pipelines, variables, `if`, `else`, `with`,
//! `range`, trim markers and Docker's functions. Implemented here because no crate supports this syntax.
//!
//! Templates come from users: length, depth, steps and output are limited, and no template causes a panic. `define`,
//! `template` and `block` are rejected.

mod eval;
mod funcs;
mod lex;
mod parse;
mod print;

use serde_json::Value;

/// Maximum length of a template, far above that of any command line.
const MAX_LENGTH: usize = 64 << 10;

/// Error in a template, in Go's wording.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FormatError(pub(crate) String);

/// Methods with arguments that templates can call on the top-level value. Returns `None` if the method does not exist.
pub type Methods<'a> = dyn Fn(&str, &[Value]) -> Option<Value> + 'a;

/// Provides no methods.
#[must_use]
pub fn no_methods(_: &str, _: &[Value]) -> Option<Value> {
    None
}

/// Type information for a value, which JSON alone does not contain.
pub trait Types {
    /// Formats a value for the function `json`.
    fn json(&self, value: &Value) -> String;

    /// Returns the printed form of a field, or `None` if the value is printed unchanged.
    fn printed(&self, field: &str, value: &Value) -> Option<Value>;
}

/// Parsed template.
#[derive(Debug, Clone)]
pub struct Template {
    nodes: Vec<parse::SyntaxNode>,
    text: String,
}

impl Template {
    /// Parses a template.
    ///
    /// # Errors
    /// Returns Go's error text, such as `template: :1: unclosed action`.
    pub fn parse(text: &str) -> Result<Self, FormatError> {
        if text.len() > MAX_LENGTH {
            return Err(FormatError(format!("template: longer than {MAX_LENGTH} bytes")));
        }
        Ok(Self { nodes: parse::parse(text)?, text: text.to_owned() })
    }

    /// Runs the template on a value.
    ///
    /// # Errors
    /// Returns Go's error text, such as `template: :1:2: executing "" at <.X>: can't evaluate field X …`.
    pub fn run(&self, value: &Value, methods: &Methods<'_>) -> Result<String, FormatError> {
        eval::run(&self.nodes, &self.text, value, methods, None, false)
    }

    /// Runs the template on a value with type information.
    ///
    /// # Errors
    /// Fails as [`Template::run`] does.
    pub fn run_typed(&self, value: &Value, methods: &Methods<'_>, types: &dyn Types) -> Result<String, FormatError> {
        eval::run(&self.nodes, &self.text, value, methods, Some(types), false)
    }

    /// Runs the template on the headings of a table. All fields are strings, and `range` over a field has no items.
    ///
    /// # Errors
    /// Fails as [`Template::run`] does.
    pub fn run_heading(&self, heads: &Value, methods: &Methods<'_>) -> Result<String, FormatError> {
        eval::run(&self.nodes, &self.text, heads, methods, None, true)
    }
}

#[cfg(test)]
mod tests;
