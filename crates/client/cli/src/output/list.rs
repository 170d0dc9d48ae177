//! Output of list commands according to `--format` and `-q`: a table, or one template result or JSON object per row.

use serde_json::{Map, Value};

use super::typed::Typed;
use super::{print, table};
use crate::app::Failure;
use crate::template::{self, FormatError, Template, Types};

/// A column: its field name in templates, and its heading.
pub type Column = (&'static str, &'static str);

/// Rows to print. Each row is an object with a string or a list for every field.
#[derive(Debug)]
pub struct List<'a> {
    /// Default template of the table.
    pub table: &'a str,
    /// Template of each row with `-q`.
    pub quiet: &'a str,
    /// Heading of each field.
    pub columns: &'a [Column],
    /// The rows.
    pub rows: Vec<Value>,
}

/// Kind of output that `--format` selects.
#[derive(Debug)]
enum Style {
    Table(Template),
    Lines(Template),
    Json,
}

/// Replaces `\t` and `\n` in the text of a list's format by the characters that they stand for; shells pass them on
/// unchanged. Actions are not changed, because their strings have their own escapes.
#[must_use]
pub fn unescape(format: &str) -> String {
    let replace = |text: &str| text.replace("\\t", "\t").replace("\\n", "\n");
    let mut out = String::with_capacity(format.len());
    let mut rest = format;
    while let Some(start) = rest.find("{{") {
        let (text, action) = rest.split_at(start);
        let length = action_length(action);
        out += &replace(text);
        out += &action[..length];
        rest = &action[length..];
    }
    out + &replace(rest)
}

/// Returns the length of the action at the start of `text`, including its delimiters.
fn action_length(text: &str) -> usize {
    let mut at = 2;
    while let Some(c) = text[at..].chars().next() {
        let rest = &text[at..];
        let skipped = match c {
            '}' if rest.starts_with("}}") => return at + 2,
            '/' if rest.starts_with("/*") => rest[2..].find("*/").map(|end| end + 4),
            '`' => rest[1..].find('`').map(|end| end + 2),
            '"' | '\'' => quoted_length(rest, c),
            c => Some(c.len_utf8()),
        };
        match skipped {
            Some(length) => at += length,
            None => break,
        }
    }
    text.len()
}

/// Returns the length of the string at the start of `text`, including its quotation marks.
fn quoted_length(text: &str, quote: char) -> Option<usize> {
    let mut chars = text.char_indices().skip(1);
    while let Some((i, c)) = chars.next() {
        match c {
            '\\' => drop(chars.next()),
            c if c == quote => return Some(i + 1),
            _ => {}
        }
    }
    None
}

/// True if the format produces a table.
#[must_use]
pub fn is_table(format: &str) -> bool {
    let format = format.trim();
    format.is_empty() || format == "table" || format.starts_with("table ") || format.starts_with("table\t")
}

/// Expands the format `raw` to `of_id` with `-q`, otherwise to `all`, which prints a line for each field.
#[must_use]
pub fn raw<'a>(format: &'a str, quiet: bool, of_id: &'a str, all: &'a str) -> &'a str {
    match format.trim() {
        "raw" if quiet => of_id,
        "raw" => all,
        _ => format,
    }
}

/// Returns a row whose texts cannot break a table or send commands to the terminal. The user's own format may contain colours.
fn without_controls(value: &Value) -> Value {
    match value {
        Value::String(text) => skep_units::text::printable(text).into(),
        Value::Array(items) => items.iter().map(without_controls).collect(),
        Value::Object(fields) => fields.iter().map(|(key, field)| (key.clone(), without_controls(field))).collect(),
        other => other.clone(),
    }
}

impl List<'_> {
    fn style(&self, format: &str, quiet: bool) -> Result<Style, Failure> {
        // Trim spaces only: a line break at the end is part of the user's format.
        let format = format.trim_matches(' ');
        Ok(match format {
            "" | "table" if quiet => Style::Lines(parse(self.quiet)?),
            "" | "table" => Style::Table(parse(self.table)?),
            "json" => Style::Json,
            _ => match format.strip_prefix("table").filter(|_| is_table(format)) {
                Some(own) => Style::Table(parse(&unescape(own.trim_start()))?),
                None => Style::Lines(parse(&unescape(format))?),
            },
        })
    }

    /// Formats the list.
    ///
    /// # Errors
    /// Fails if the template is invalid or uses an unknown field.
    pub fn render(&self, format: &str, quiet: bool) -> Result<String, Failure> {
        let run = |t: &Template, row: &Value| t.run_typed(row, &methods(row), &RowTypes).map_err(template_error);
        let mut out = String::new();
        match self.style(format, quiet)? {
            Style::Json => {
                for row in &self.rows {
                    out += &format!("{}\n", go_json(row));
                }
                return Ok(out);
            }
            Style::Lines(template) => {
                for row in &self.rows {
                    out += &run(&template, row)?;
                    out.push('\n');
                }
                return Ok(out);
            }
            Style::Table(template) => {
                let heads: Map<String, Value> = self.columns.iter().map(|(f, h)| ((*f).to_owned(), (*h).into())).collect();
                out += &heading(&template, &Value::Object(heads))?;
                out.push('\n');
                for row in &self.rows {
                    out += &run(&template, &without_controls(row))?;
                    out.push('\n');
                }
            }
        }
        Ok(table::columns(&out))
    }

    /// Prints the list.
    ///
    /// # Errors
    /// Fails as [`List::render`] does, or if standard output cannot be written.
    pub fn show(&self, format: &str, quiet: bool) -> Result<(), Failure> {
        print(&self.render(format, quiet)?)
    }
}

/// Formats the heading row by running the template on the headings. Functions that need other values than headings
/// (`json`, `Label`) return the heading unchanged.
fn heading(template: &Template, heads: &Value) -> Result<String, Failure> {
    let label = |name: &str, args: &[Value]| match (name, args.first()) {
        ("Label", Some(Value::String(key))) => {
            Some(Value::String(key.rsplit('.').next().unwrap_or(key).replace(['-', '_'], " ")))
        }
        _ => None,
    };
    template.run_heading(heads, &label).map_err(template_error)
}

/// Returns the methods that templates can call on a row: `.Label "key"`.
fn methods(row: &Value) -> impl Fn(&str, &[Value]) -> Option<Value> + '_ {
    move |name, args| match (name, args) {
        ("Label", [Value::String(key)]) => {
            let labels = row["Labels"].as_str().unwrap_or_default();
            let found = labels.split(',').find_map(|l| l.split_once('=').filter(|(k, _)| k == key).map(|(_, v)| v.to_owned()));
            Some(Value::String(found.unwrap_or_default()))
        }
        _ => None,
    }
}

/// The types of the fields of rows.
struct RowTypes;

impl Types for RowTypes {
    fn json(&self, value: &Value) -> String {
        go_json(value)
    }

    fn printed(&self, field: &str, value: &Value) -> Option<Value> {
        let parts = ["os", "architecture", "variant"].iter().filter_map(|part| value[part].as_str());
        (field == "Platform" && value.is_object()).then(|| Vec::from_iter(parts).join("/").into())
    }
}

/// Formats JSON on one line like Go's encoder, which escapes characters with a meaning in HTML.
#[must_use]
pub fn go_json(value: &Value) -> String {
    // These characters occur only inside JSON strings.
    let text = value.to_string();
    text.replace('<', "\\u003c")
        .replace('>', "\\u003e")
        .replace('&', "\\u0026")
        .replace('\u{2028}', "\\u2028")
        .replace('\u{2029}', "\\u2029")
}

/// Formats labels for a row: `a=1,b=2`, sorted.
#[must_use]
pub fn labels(labels: &Value) -> String {
    let one = |(key, value): (&String, &Value)| format!("{key}={}", value.as_str().unwrap_or_default());
    let mut all: Vec<String> = labels.as_object().into_iter().flatten().map(one).collect();
    // Sort the complete entries: `a.b=1` comes before `a=1`.
    all.sort_unstable();
    all.join(",")
}

/// Formats a value with a template, for commands such as `info` and `version`.
///
/// # Errors
/// Fails with exit code 64 if the template is invalid, as Docker's client does, or if the value does not have a field
/// that the template uses.
pub fn apply(format: &str, value: &Value) -> Result<String, Failure> {
    let template = parse(format).map_err(|e| Failure::with_code(64, e.message))?;
    template.run(value, &template::no_methods).map_err(template_error)
}

/// Formats an object whose field types are known.
///
/// # Errors
/// Fails if the object does not have a field that the template uses.
pub fn apply_typed(template: &Template, value: &Value, types: &Typed) -> Result<String, Failure> {
    template.run_typed(value, &template::no_methods, types).map_err(template_error)
}

/// Parses a template.
///
/// # Errors
/// Returns Docker's error text if the template is invalid.
pub fn parse(format: &str) -> Result<Template, Failure> {
    parse_template(format).map_err(template_error)
}

/// Parses a template and returns the unmodified error.
pub(crate) fn parse_template(format: &str) -> Result<Template, FormatError> {
    Template::parse(if format == "json" { "{{json .}}" } else { format })
}

fn template_error(e: FormatError) -> Failure {
    Failure::new(format!("template parsing error: {e}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn list() -> List<'static> {
        List {
            table: "{{.ID}}\t{{.Name}}",
            quiet: "{{.ID}}",
            columns: &[("ID", "ID"), ("Name", "NAME"), ("Labels", "LABELS")],
            rows: vec![json!({"ID": "abc", "Name": "web", "Labels": "com.x.role=db,b=2"})],
        }
    }

    #[test]
    fn platform_is_printed_as_its_name() {
        let list = List { rows: vec![json!({"Platform": {"architecture": "arm", "os": "linux", "variant": "v7"}})], ..list() };
        assert_eq!(list.render("{{.Platform}}", false).unwrap(), "linux/arm/v7\n");
        assert!(list.render("{{json .Platform}}", false).unwrap().starts_with("{\"architecture\""));
    }

    #[test]
    fn lists_support_table_template_json_and_quiet() {
        let show = |f: &str, q: bool| list().render(f, q).unwrap();
        assert_eq!(show("", false), "ID        NAME\nabc       web\n");
        assert_eq!(show("", true), "abc\n");
        assert_eq!(show("table {{.Name}}", false), "NAME\nweb\n");
        assert_eq!(show("{{.Name}}\\t{{upper .ID}}", false), "web\tABC\n");
        assert_eq!(show("{{.Name}}{{\"\\n\"}}\\n{{/* it's */}}\\t{{`}}\\n`}}", false), "web\n\n\t}}\\n\n");
        assert_eq!(show("json", false), "{\"ID\":\"abc\",\"Labels\":\"com.x.role=db,b=2\",\"Name\":\"web\"}\n");
        assert_eq!(show("{{.Label \"b\"}}", false), "2\n");
        assert_eq!(show("table {{.Name}}\\t{{.Label \"com.x.role\"}}", false), "NAME      role\nweb       db\n");
        let wrong = list().render("{{.Nme}}", false).unwrap_err();
        assert!(wrong.message.contains("can't evaluate field Nme"), "{}", wrong.message);
        assert!(list().render("{{.Name", false).unwrap_err().message.starts_with("template parsing error: template: :1:"));
    }
}
