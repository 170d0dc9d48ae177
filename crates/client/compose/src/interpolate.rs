//! Substitutes variables in values: `$VAR`, `${VAR}`, `${VAR:-default}`, `${VAR-default}`, `${VAR:?error}`, `${VAR?error}`,
//! `${VAR:+other}` and `${VAR+other}`. `$$` stands for a dollar sign. Defaults can contain variables. Any other dollar sign is
//! literal, as in `grep "^ok$"`.
//!
//! A word that has other dollar signs and unset variables is probably a password hash, such as `$2a$14$abc`. It is never
//! changed: compose files with it are rejected, and defaults and `.env` files keep it as it is.
//!
//! Keys are not changed. A value that contained a variable is a string until `check` converts it to the type of its
//! key.

use std::collections::{BTreeMap, BTreeSet};

use crate::limits;
use crate::node::{Value, YamlNode};
use crate::report::{ComposeWarning, ProblemReport, SourcePosition, WarningKind};
use crate::yaml::{Budget, TOO_LARGE};

/// Variables: values by name.
pub(crate) type Variables = BTreeMap<String, String>;

/// A text after substitution, and the variables in it that have neither a value nor a default.
pub(crate) type Substituted = (String, BTreeSet<String>);

/// Substitutes the variables in all strings of a tree.
pub(crate) fn interpolate(
    node: &mut YamlNode,
    path: &str,
    variables: &Variables,
    budget: &mut Budget,
    report: &mut ProblemReport,
) {
    match &mut node.value {
        Value::Str(text) if text.contains('$') => match substitute(text, variables) {
            Ok((new, unset)) => {
                unset.iter().for_each(|name| warn_unset(report, &node.at, path, name));
                if budget.spend(0, new.len()) {
                    *text = new;
                } else {
                    report.error(&node.at, TOO_LARGE);
                }
            }
            Err(template) => report.error(
                &node.at,
                format!("invalid interpolation format for {path}: {template:?}; you may need to escape any $ with another $"),
            ),
        },
        Value::List(items) => {
            for (n, item) in items.iter_mut().enumerate() {
                interpolate(item, &format!("{path}.{n}"), variables, budget, report);
            }
        }
        Value::Map(map) => {
            for (key, entry) in map {
                let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
                interpolate(&mut entry.node, &path, variables, budget, report);
            }
        }
        _ => {}
    }
}

/// Adds a warning about an unset variable, which becomes an empty text.
pub(crate) fn warn_unset(report: &mut ProblemReport, position: &SourcePosition, path: &str, name: &str) {
    report.warn(ComposeWarning {
        position: position.clone(),
        kind: WarningKind::Unset,
        key: name.to_owned(),
        path: path.to_owned(),
        text: format!("the variable {name} is not set, so it is replaced by an empty text; for a dollar sign, write $$"),
    });
}

/// Doubles the dollar signs in all strings of a tree, so that [`interpolate`] gives the same tree.
pub(crate) fn escape(node: &mut YamlNode) {
    match &mut node.value {
        Value::Str(text) => *text = text.replace('$', "$$"),
        Value::List(items) => items.iter_mut().for_each(escape),
        Value::Map(map) => map.values_mut().for_each(|entry| escape(&mut entry.node)),
        _ => {}
    }
}

/// Substitutes the variables in a text.
///
/// # Errors
/// Returns the text to show after `invalid interpolation format`, as in Docker: the template if its syntax is invalid,
/// or the message for a missing required variable.
pub(crate) fn substitute(template: &str, variables: &Variables) -> Result<Substituted, String> {
    let mut out = Expansion::default();
    match out.expand(template, variables, 0) {
        Ok(()) if !out.is_hash() => Ok((out.text, out.unset)),
        Ok(()) | Err(TemplateError::Invalid) => Err(template.to_owned()),
        Err(TemplateError::Message(text)) => Err(text),
    }
}

/// Substitutes the variables in a text. Returns the text unchanged, apart from `$$`, if it is a password hash or has an invalid syntax.
///
/// # Errors
/// Returns the message for a missing required variable.
pub(crate) fn substitute_valid(text: &str, variables: &Variables) -> Result<Substituted, String> {
    let mut out = Expansion::default();
    match out.expand(text, variables, 0) {
        Ok(()) if !out.is_hash() => Ok((out.text, out.unset)),
        Ok(()) | Err(TemplateError::Invalid) => Ok((text.replace("$$", "$"), BTreeSet::new())),
        Err(TemplateError::Message(message)) => Err(message),
    }
}

/// Reason why a template cannot be expanded.
#[derive(Debug)]
enum TemplateError {
    Invalid,
    Message(String),
}

/// Maximum size of a value in bytes. The kernel limits environment variables to 128 KiB, so this is enough for values
/// that contain several of them.
const VALUE_BYTES: usize = 4 << 20;
/// Names of hash functions that could be names of variables: `$apr1$salt$hash`.
const HASHES: [&str; 7] = ["apr1", "argon2d", "argon2i", "argon2id", "scrypt", "sha1", "y"];

/// Result of an expansion.
#[derive(Debug, Default)]
struct Expansion {
    text: String,
    /// Variables without value and default.
    unset: BTreeSet<String>,
    /// One of them has no braces.
    has_unset_word: bool,
    /// There are dollar signs that do not belong to a variable.
    has_other_dollars: bool,
    /// There is the name of a hash function between two dollar signs.
    has_hash_name: bool,
}

impl Expansion {
    /// True if the text is probably a password hash, whose parts look like variables.
    fn is_hash(&self) -> bool {
        self.has_unset_word && self.has_other_dollars
    }

    fn push(&mut self, text: &str) -> Result<(), TemplateError> {
        if self.text.len() + text.len() > VALUE_BYTES {
            return Err(TemplateError::Message("the value is longer than 4 MiB after variable substitution".to_owned()));
        }
        self.text.push_str(text);
        Ok(())
    }

    fn expand(&mut self, template: &str, variables: &Variables, depth: usize) -> Result<(), TemplateError> {
        if depth > limits::DEFAULTS {
            let text = format!("default values are nested more than {} levels deep", limits::DEFAULTS);
            return Err(TemplateError::Message(text));
        }
        let mut rest = template;
        while let Some(dollar) = rest.find('$') {
            self.push(&rest[..dollar])?;
            if !self.is_hash() && rest[..dollar].contains(char::is_whitespace) {
                self.has_unset_word = false;
                self.has_other_dollars = false;
            }
            rest = &rest[dollar + 1..];
            if let Some(after) = rest.strip_prefix('$') {
                self.push("$")?;
                rest = after;
            } else if let Some(inside) = rest.strip_prefix('{') {
                let end = closing(inside).ok_or(TemplateError::Invalid)?;
                self.braced(&inside[..end], variables, depth)?;
                rest = &inside[end + 1..];
            } else if let Some(name) = name_of(rest) {
                rest = &rest[name.len()..];
                match variables.get(name) {
                    Some(value) => self.push(value)?,
                    None => {
                        self.unset.insert(name.to_owned());
                        self.has_unset_word = true;
                        self.has_hash_name |= HASHES.contains(&name) && rest.starts_with('$');
                    }
                }
            } else {
                self.push("$")?;
                self.has_other_dollars = true;
            }
        }
        self.push(rest)
    }

    /// Expands a variable in braces. `inside` is the text between them.
    fn braced(&mut self, inside: &str, variables: &Variables, depth: usize) -> Result<(), TemplateError> {
        let name = name_of(inside).ok_or(TemplateError::Invalid)?;
        let value = variables.get(name).map(String::as_str);
        let rest = &inside[name.len()..];
        if rest.is_empty() {
            if value.is_none() {
                self.unset.insert(name.to_owned());
            }
            return self.push(value.unwrap_or_default());
        }
        let (colon, rest) = rest.strip_prefix(':').map_or((false, rest), |r| (true, r));
        let set = value.filter(|v| !(colon && v.is_empty()));
        let mut chars = rest.chars();
        let operator = chars.next().ok_or(TemplateError::Invalid)?;
        let word = chars.as_str();
        match (operator, set) {
            ('-' | '?', Some(value)) => self.push(value),
            ('-', None) | ('+', Some(_)) => self.expand_default(word, variables, depth + 1),
            ('+', None) => Ok(()),
            ('?', None) => {
                let mut message = Self::default();
                message.expand_default(word, variables, depth + 1)?;
                Err(TemplateError::Message(format!("required variable {name} is missing a value: {}", message.text)))
            }
            _ => Err(TemplateError::Invalid),
        }
    }

    /// Expands a default value. Docker's client inserts defaults unchanged, so some of them are password hashes, which must stay as they
    /// are.
    fn expand_default(&mut self, word: &str, variables: &Variables, depth: usize) -> Result<(), TemplateError> {
        let mut value = Self::default();
        match value.expand(word, variables, depth) {
            Ok(()) if !value.is_hash() && !value.has_hash_name => {
                self.unset.extend(value.unset);
                self.push(&value.text)
            }
            Ok(()) | Err(TemplateError::Invalid) => self.push(word),
            Err(error) => Err(error),
        }
    }
}

/// Returns the variable name at the beginning of a text.
fn name_of(text: &str) -> Option<&str> {
    if !text.starts_with(|c: char| c == '_' || c.is_ascii_alphabetic()) {
        return None;
    }
    let end = text.find(|c: char| !(c == '_' || c.is_ascii_alphanumeric())).unwrap_or(text.len());
    Some(&text[..end])
}

/// Returns the position of the brace that closes a variable. `text` begins after the opening brace. Braces in defaults such as
/// `{"a": 1}` belong to these. If they are unbalanced, only the braces of variables count.
fn closing(text: &str) -> Option<usize> {
    matching(text, |_| true).or_else(|| matching(text, |is_variable| is_variable))
}

/// Returns the position of the closing brace. `counts` decides whether another opening brace counts; its argument is true if
/// the brace follows a dollar sign.
fn matching(text: &str, counts: impl Fn(bool) -> bool) -> Option<usize> {
    let mut open = 1_usize;
    let mut dollar = false;
    for (at, c) in text.char_indices() {
        match c {
            '{' if counts(dollar) => open += 1,
            '}' => {
                open -= 1;
                if open == 0 {
                    return Some(at);
                }
            }
            _ => {}
        }
        // The second dollar sign of `$$` does not start a variable.
        dollar = c == '$' && !dollar;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(template: &str) -> Result<String, String> {
        let variables = [("A", "a"), ("EMPTY", ""), ("_x1", "x")].map(|(k, v)| (k.to_owned(), v.to_owned()));
        substitute(template, &Variables::from(variables)).map(|(text, _)| text)
    }

    #[test]
    fn all_forms_are_substituted() {
        for (template, expected) in [
            ("plain", "plain"),
            ("$A", "a"),
            ("${A}", "a"),
            ("$A$A.$_x1-", "aa.x-"),
            ("$Ab", ""),
            ("$NONE${NONE}", ""),
            ("$$A $${A} $$$A", "$A ${A} $a"),
            ("${NONE:-d}${EMPTY:-d}${A:-d}", "dda"),
            ("${NONE-d}${EMPTY-d}${A-d}", "da"),
            ("${NONE:-}", ""),
            ("${A:?e}${A?e}${EMPTY?e}", "aa"),
            ("${A:+s}${EMPTY:+s}${NONE:+s}", "s"),
            ("${A+s}${EMPTY+s}${NONE+s}", "ss"),
            ("${NONE:-${A}}", "a"),
            ("${NONE:-${EMPTY:-${NONE-$A and more}}}", "a and more"),
            ("${NONE:-a:b-c?d}", "a:b-c?d"),
            ("${NONE:-{}}${A:-{}}", "{}a"),
            ("${NONE:-{\"a\": {\"b\": 1}}}!", "{\"a\": {\"b\": 1}}!"),
            ("${NONE:-{}-${A:-{}", "{-a"),
            ("${NONE:-$${A}}", "${A}"),
            ("ü${A}ü", "üaü"),
            // Password hashes and other defaults with dollar signs are kept.
            ("${NONE:-$2a$14$abc}", "$2a$14$abc"),
            ("${NONE:-$apr1$x$y}", "$apr1$x$y"),
            ("${NONE:-$$2a$$14}", "$2a$14"),
            ("${NONE:-/x/${1}}", "/x/${1}"),
            ("${NONE-$}", "$"),
            ("${A:+$1}", "$1"),
            // Without a hash, unset variables in defaults are empty.
            ("<${NONE:-$B}>", "<>"),
            ("<${NONE:-$B-$A}>", "<-a>"),
            // Other dollar signs stand for themselves.
            ("$", "$"),
            ("grep \"^ok$\" $A", "grep \"^ok$\" a"),
            ("$1 $-$ }$}", "$1 $-$ }$}"),
        ] {
            assert_eq!(of(template).as_deref(), Ok(expected), "{template}");
        }
    }

    #[test]
    fn invalid_templates_are_returned_unchanged() {
        for template in ["${", "${}", "${A", "${1}", "${A!}", "${A:}", "${ A}", "${A b}", "${A/a/b}", "${A:-${}", "$2a$14$abc"]
        {
            assert_eq!(of(template), Err(template.to_owned()), "{template}");
        }
        let deep = format!("{}x{}", "${N:-".repeat(100), "}".repeat(100));
        assert_eq!(of(&deep), Err("default values are nested more than 16 levels deep".to_owned()));
    }

    #[test]
    fn variables_without_value_and_default_are_listed() {
        let unset = |template: &str| substitute(template, &Variables::from([("A".to_owned(), String::new())])).unwrap().1;
        assert_eq!(unset("$A ${B} $C ${D:-$E} ${F:-x} ${G:+x} $$H"), ["B", "C", "E"].map(str::to_owned).into());
    }

    #[test]
    fn escaped_text_is_substituted_to_itself() {
        for text in ["$", "$$", "a$b${c}", "${", "$2a$14$abc"] {
            assert_eq!(of(&text.replace('$', "$$")).as_deref(), Ok(text));
        }
    }

    #[test]
    fn missing_required_variables_are_reported() {
        assert_eq!(of("${NONE:?set it}"), Err("required variable NONE is missing a value: set it".to_owned()));
        assert_eq!(of("${EMPTY:?}"), Err("required variable EMPTY is missing a value: ".to_owned()));
        assert_eq!(of("${NONE?ask $A}"), Err("required variable NONE is missing a value: ask a".to_owned()));
    }
}
