//! Parses files with variables: `.env`, `env_file` and `label_file`.
//!
//! | Form | Value |
//! |---|---|
//! | `KEY=value`, `KEY = value`, `KEY: value`, `export KEY=value` | `value`; variables in it are substituted |
//! | `KEY=a#b # comment` | `a#b`: a comment begins at the start of a line or after a space |
//! | `KEY='Let\'s go $HOME'` | literal, except for escaped quotes |
//! | `KEY="a\tb $HOME"` | with variables and the escape sequences `\a \b \f \n \r \t \v \\ \" \$` and `\0123` (octal) |
//! | `KEY` | that of the caller's variable |
//!
//! Quoted values can span several lines. In raw files, everything after the first `=` is the value.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::encoding::decode;
use crate::interpolate::{Substituted, Variables, substitute_valid, warn_unset};
use crate::limits;
use crate::report::{ComposeWarning, FileError, ProblemReport, SourcePosition, WarningKind};

/// Name and value. `None` if the file contains only the name, and the caller has no such variable.
pub(crate) type Variable = (String, Option<String>);

/// Parses a file. Values can refer to the caller's variables and to earlier variables of the file. With `raw`, values
/// are literal. Adds warnings to `report`.
///
/// # Errors
/// Returns the first error.
pub(crate) fn parse(
    file: &Arc<str>,
    bytes: &[u8],
    outer: &Variables,
    raw: bool,
    report: &mut ProblemReport,
) -> Result<Vec<Variable>, FileError> {
    parse_after(file, bytes, outer, Variables::new(), raw, report)
}

/// Parses a file that continues others. Their variables are in `known`.
pub(crate) fn parse_after(
    file: &Arc<str>,
    bytes: &[u8],
    outer: &Variables,
    mut known: Variables,
    raw: bool,
    report: &mut ProblemReport,
) -> Result<Vec<Variable>, FileError> {
    let text = decode(file, bytes)?;
    // Some editors end lines with a carriage return alone. The file would otherwise be a single line, often a comment.
    let text = if text.contains('\n') { text.replace("\r\n", "\n") } else { text.replace('\r', "\n") };
    let mut reader = DotenvReader { file, rest: &text, line: 1, column: 1 };
    known.extend(outer.clone());
    let mut found: Vec<Variable> = Vec::new();
    let mut spent = 0_usize;
    while reader.skip_to_variable() {
        let start = reader.position();
        let error = |text: String| FileError { position: start.clone(), text };
        let (key, has_value) = reader.key(raw);
        if key.is_empty() {
            return Err(error("no variable name before the =".to_owned()));
        }
        if key.contains(|c: char| c.is_whitespace() || c.is_control() || matches!(c, '"' | '\'')) {
            return Err(error(format!("variable {key:?} contains whitespaces or quotes")));
        }
        if !has_value {
            found.push((key.to_owned(), known.get(key).cloned()));
            continue;
        }
        let value = if raw {
            reader.line().to_owned()
        } else {
            let unclosed = || error(format!("missing closing quote in the value of {key}"));
            let (value, unset) = reader
                .value(&known)
                .ok_or_else(unclosed)?
                .map_err(|message| error(format!("invalid interpolation format for {key}: {message:?}")))?;
            unset.iter().for_each(|name| warn_unset(report, &start, key, name));
            // The text may be the rest of a password.
            if reader.ignored().is_some() {
                report.warn(ComposeWarning {
                    position: start.clone(),
                    kind: WarningKind::Note,
                    key: key.to_owned(),
                    path: key.to_owned(),
                    text: "the text after the closing quote is ignored".to_owned(),
                });
            }
            value
        };
        spent = spent.saturating_add(value.len());
        if spent > limits::TEXT_BYTES {
            return Err(error("the values exceed 32 MiB in total".to_owned()));
        }
        if !outer.contains_key(key) {
            known.insert(key.to_owned(), value.clone());
        }
        found.push((key.to_owned(), Some(value)));
    }
    Ok(found)
}

/// The part of a file that has not been read yet.
struct DotenvReader<'a> {
    file: &'a Arc<str>,
    rest: &'a str,
    line: u32,
    column: u32,
}

impl<'a> DotenvReader<'a> {
    fn position(&self) -> SourcePosition {
        SourcePosition { file: Arc::clone(self.file), line: self.line, column: self.column }
    }

    /// Returns the next `length` bytes and continues after them.
    fn take(&mut self, length: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(length);
        for c in taken.chars() {
            if c == '\n' {
                (self.line, self.column) = (self.line.saturating_add(1), 1);
            } else {
                self.column = self.column.saturating_add(1);
            }
        }
        self.rest = rest;
        taken
    }

    /// Returns the rest of the line and continues after it.
    fn line(&mut self) -> &'a str {
        self.take(self.rest.find('\n').unwrap_or(self.rest.len()))
    }

    /// Skips empty lines and comments. Returns false at the end of the file.
    fn skip_to_variable(&mut self) -> bool {
        loop {
            self.take(self.rest.len() - self.rest.trim_start().len());
            if !self.rest.starts_with('#') {
                return !self.rest.is_empty();
            }
            self.line();
        }
    }

    /// Reads a name and the separator after it. Returns false if there is none.
    fn key(&mut self, raw: bool) -> (&'a str, bool) {
        let exported = self.rest.strip_prefix("export").map_or(0, |after| {
            let space = after.len() - after.trim_start_matches([' ', '\t']).len();
            if space > 0 { "export".len() + space } else { 0 }
        });
        self.take(exported);
        let line = self.rest.split('\n').next().unwrap_or_default();
        let equals = line.find('=');
        // In `Logging:Level=x`, the colon belongs to the name.
        let is_separator = |at: &usize| equals.is_none() || line[at + 1..].starts_with([' ', '\t']);
        let colon = line.find(':').filter(|at| !raw && equals.is_none_or(|equals| *at < equals)).filter(is_separator);
        let Some(end) = colon.or(equals) else { return (self.line().trim_end(), false) };
        let key = self.take(end).trim_end();
        self.take(1);
        (key, true)
    }

    /// Reads a value. Returns `None` if its closing quote is missing, and an error if a required variable is not set.
    fn value(&mut self, known: &Variables) -> Option<Result<Substituted, String>> {
        let line = self.rest.split('\n').next().unwrap_or_default();
        let trimmed = line.trim_start();
        let Some(quote) = trimmed.chars().next().filter(|c| matches!(c, '"' | '\'')) else {
            return Some(substitute_valid(uncommented(self.line()), known));
        };
        self.take(line.len() - trimmed.len() + 1);
        let quoted = self.take(closing(self.rest, quote)?);
        self.take(1);
        Some(match quote {
            '"' => substitute_valid(&unescape(quoted), known),
            _ => Ok((quoted.replace("\\'", "'"), BTreeSet::new())),
        })
    }

    /// Skips the line after a closing quote, and returns its text unless it is a comment.
    fn ignored(&mut self) -> Option<&'a str> {
        Some(self.line().trim()).filter(|text| !text.is_empty() && !text.starts_with('#'))
    }
}

/// Returns the position of the closing quote. A backslash escapes the next character.
fn closing(text: &str, quote: char) -> Option<usize> {
    let mut escaped = false;
    text.char_indices().find_map(|(at, c)| {
        let is_closing = c == quote && !escaped;
        escaped = c == '\\' && !escaped;
        is_closing.then_some(at)
    })
}

/// Resolves the escape sequences of a double-quoted value. `\$` becomes `$$`, which variable substitution turns into `$`.
fn unescape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('\\') {
        out.push_str(&rest[..at]);
        rest = &rest[at + 1..];
        let Some(c) = rest.chars().next() else {
            out.push('\\');
            break;
        };
        let octal = rest
            .get(1..4)
            .filter(|digits| c == '0' && !digits.starts_with('+'))
            .and_then(|digits| u8::from_str_radix(digits, 8).ok());
        if let Some(code) = octal {
            out.push(char::from(code));
            rest = &rest[4..];
            continue;
        }
        rest = &rest[c.len_utf8()..];
        match c {
            'a' => out.push('\u{7}'),
            'b' => out.push('\u{8}'),
            'f' => out.push('\u{c}'),
            'n' => out.push('\n'),
            'r' => out.push('\r'),
            't' => out.push('\t'),
            'v' => out.push('\u{b}'),
            '$' => out.push_str("$$"),
            '"' | '\\' => out.push(c),
            other => out.extend(['\\', other]),
        }
    }
    out + rest
}

/// Removes the comment and surrounding spaces from an unquoted value.
fn uncommented(value: &str) -> &str {
    let mut before = '=';
    for (at, c) in value.char_indices() {
        if c == '#' && before.is_whitespace() {
            return value[..at].trim();
        }
        before = c;
    }
    value.trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, raw: bool) -> (Result<Vec<Variable>, String>, Vec<ComposeWarning>) {
        let outer = Variables::from([("HOME".to_owned(), "/root".to_owned())]);
        let mut report = ProblemReport::default();
        let found = parse(&Arc::from(".env"), text.as_bytes(), &outer, raw, &mut report).map_err(|e| e.to_string());
        (found, report.finish().unwrap())
    }

    fn of(text: &str) -> Result<Vec<Variable>, String> {
        read(text, false).0
    }

    /// Returns the value in a file with a single variable.
    fn value(text: &str) -> String {
        let found = of(text).unwrap();
        assert_eq!(found.len(), 1, "{text}");
        found.into_iter().next().and_then(|(_, value)| value).unwrap()
    }

    #[test]
    fn all_forms_are_parsed() {
        let text = "# c\n\nA=1\n export B = two words  # c\nC='$A # \\n'\nD=\"a\\tb\\\"$A\\$\"\nE=\nF=$A$HOME\nHOME\nNONE\nG=a#b\nH=\"two\n\
                    lines\"\r\nI=x=y\n";
        let some = |k: &str, v: &str| (k.to_owned(), Some(v.to_owned()));
        let expected = vec![
            some("A", "1"),
            some("B", "two words"),
            some("C", "$A # \\n"),
            some("D", "a\tb\"1$"),
            some("E", ""),
            some("F", "1/root"),
            some("HOME", "/root"),
            ("NONE".to_owned(), None),
            some("G", "a#b"),
            some("H", "two\nlines"),
            some("I", "x=y"),
        ];
        assert_eq!(of(text), Ok(expected));
    }

    /// The examples of the Compose Specification, and the forms that its parser tests.
    #[test]
    fn values_are_those_of_the_specification() {
        for (text, expected) in [
            ("V=#ff0000", "#ff0000"),
            ("V=VAL# not a comment", "VAL# not a comment"),
            ("V= # comment", ""),
            ("V=\"VAL # not a comment\"", "VAL # not a comment"),
            ("V=\"VAL\" # comment", "VAL"),
            ("V='VAL'#", "VAL"),
            ("V='${OTHER}'", "${OTHER}"),
            ("V='Let\\'s go!'", "Let's go!"),
            ("V='some\\tvalue'", "some\\tvalue"),
            ("V=some\\tvalue", "some\\tvalue"),
            ("V=\"{\\\"hello\\\": \\\"json\\\"}\"", "{\"hello\": \"json\"}"),
            ("V=\"a\\\\\"", "a\\"),
            ("V=\"\\a\\b\\f\\v\\0123\\x07\\09\\c\"", "\u{7}\u{8}\u{c}\u{b}S\\x07\\09\\c"),
            ("V=\"\\${HOME} ${HOME}\"", "${HOME} /root"),
            ("V: yaml", "yaml"),
            ("V:yaml", "yaml"),
            ("V: a=b", "a=b"),
            ("\texport\tV=2", "2"),
            ("exportV=2", "2"),
            ("V='a' ", "a"),
            ("V='ü\\ü'", "ü\\ü"),
            ("V=\"\\0ü\"", "\\0ü"),
            ("V='two\nlines\n'", "two\nlines\n"),
        ] {
            assert_eq!(value(text), expected, "{text}");
        }
        assert_eq!(of("Logging:Level=x").unwrap()[0].0, "Logging:Level");
    }

    #[test]
    fn all_line_ends_are_accepted() {
        for end in ["\n", "\r\n", "\r"] {
            let found = of(&["# c", "A=1", "B='2'", ""].join(end)).unwrap();
            assert_eq!(found, [("A".to_owned(), Some("1".to_owned())), ("B".to_owned(), Some("2".to_owned()))], "{end:?}");
        }
    }

    #[test]
    fn errors_have_positions() {
        assert_eq!(of("A=1\n  =x").unwrap_err(), ".env:2:3: no variable name before the =");
        assert_eq!(of("A B=1").unwrap_err(), ".env:1:1: variable \"A B\" contains whitespaces or quotes");
        assert_eq!(of("A='x\n\n").unwrap_err(), ".env:1:1: missing closing quote in the value of A");
        assert_eq!(
            of("A=${B:?x}").unwrap_err(),
            ".env:1:1: invalid interpolation format for A: \"required variable B is missing a value: x\""
        );
        let error =
            parse(&Arc::from("f"), b"# c\nA=\xff", &Variables::new(), false, &mut ProblemReport::default()).unwrap_err();
        assert!(error.to_string().starts_with("f:2:3: the file is not UTF-8 text"), "{error}");
    }

    #[test]
    fn lost_text_is_reported() {
        let warnings = |text| read(text, false).1.iter().map(ComposeWarning::to_string).collect::<Vec<_>>();
        assert_eq!(warnings("\nA=\"x\"; \nB=1"), [".env:2:1: A: the text after the closing quote is ignored"]);
        assert!(warnings("A='x' B=1")[0].ends_with("is ignored"));
        assert!(warnings("A=$apr1$x")[0].contains("the variable apr1 is not set"));
        assert_eq!(warnings("A=$HOME # c\nB='x' # c\nC=\"x\"#c"), Vec::<String>::new());
    }

    #[test]
    fn password_hashes_and_other_dollar_signs_are_kept() {
        for (text, expected) in [
            ("A=$2a$14$abc", "$2a$14$abc"),
            ("A=a$", "a$"),
            ("A=\"\\$1 \\\"x\\\"\"", "$1 \"x\""),
            ("A=5$ in $HOME", "5$ in /root"),
        ] {
            assert_eq!(value(text), expected, "{text}");
        }
    }

    proptest::proptest! {
        #![proptest_config(proptest::prelude::ProptestConfig {
            failure_persistence: None,
            ..Default::default()
        })]

        #[test]
        fn quoted_text_is_read_unchanged(text in "([$]{1,2}|[{}]|HOME|[-:#'\"\\\\ a0\n\tü]){0,12}") {
            let double = text.replace('\\', "\\\\").replace('"', "\\\"").replace('$', "\\$");
            assert_eq!(value(&format!("V=\"{double}\" # c\n")), text);
            if !text.contains('\\') {
                assert_eq!(value(&format!("V='{}'\n", text.replace('\'', "\\'"))), text);
            }
        }
    }

    #[test]
    fn raw_values_are_literal() {
        assert_eq!(read("A='$X' # c\n", true).0, Ok(vec![("A".to_owned(), Some("'$X' # c".to_owned()))]));
        assert_eq!(read("a:b=#c", true).0, Ok(vec![("a:b".to_owned(), Some("#c".to_owned()))]));
    }
}
