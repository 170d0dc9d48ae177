//! Validates a file against the schema, and converts strings to the type of their key.
//!
//! Error texts equal those of Docker's client, where it has one: `services.web.ports must be a list`.

use skep_units::typos;

use crate::mode;
use crate::node::{Merge, Value, YamlNode};
use crate::report::ProblemReport;
use crate::schema::{FILE, ValueKind, is_service_key};
use crate::yaml::integer;

/// Hint for the key of a service at the top level of a file.
pub(crate) const UNINDENTED: &str = "; it belongs to a service: check the indentation";

/// Validates a file. With `raw`, strings that contain variables are not checked.
pub(crate) fn check(node: &mut YamlNode, raw: bool, report: &mut ProblemReport) {
    if node.map().is_none() {
        report.error(&node.at, "Top-level object must be a mapping");
        return;
    }
    walk(node, &FILE, "", raw, report);
}

fn join(path: &str, key: &str) -> String {
    if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") }
}

/// Validates a value and everything below it.
fn walk(node: &mut YamlNode, kind: &ValueKind, path: &str, raw: bool, report: &mut ProblemReport) {
    if node.merge == Merge::Reset || raw && node.str().is_some_and(|t| t.contains('$')) {
        return;
    }
    match kind {
        ValueKind::Any => {}
        ValueKind::Or(one, other) => {
            let chosen = if shape(one, node) { one } else { other };
            if shape(chosen, node) { walk(node, chosen, path, raw, report) } else { wrong(node, kind, path, report) }
        }
        ValueKind::Int | ValueKind::Num | ValueKind::Bool => cast(node, kind, path, report),
        ValueKind::Mode => file_mode(node, path, report),
        ValueKind::Word(words) => match node.str() {
            Some(text) if words.contains(&text) => {}
            Some(text) => report.error(&node.at, format!("{path} must be one of {}, not {text:?}", words.join(", "))),
            None => wrong(node, kind, path, report),
        },
        _ if !shape(kind, node) => wrong(node, kind, path, report),
        ValueKind::List(inner) => {
            if let Value::List(items) = &mut node.value {
                for (n, item) in items.iter_mut().enumerate() {
                    walk(item, inner, &format!("{path}.{n}"), raw, report);
                }
            }
        }
        ValueKind::Map(inner) => {
            for (key, entry) in node.map_mut().into_iter().flatten() {
                walk(&mut entry.node, inner, &join(path, key), raw, report);
            }
        }
        ValueKind::Named(inner) => {
            for (key, entry) in node.map_mut().into_iter().flatten() {
                if key.is_empty() || !key.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-')) {
                    report.error(&entry.key_at, format!("{} Additional property {key} is not allowed", or_root(path)));
                    continue;
                }
                walk(&mut entry.node, inner, &join(path, key), raw, report);
            }
        }
        ValueKind::Object(fields, required) => object(node, fields, required, path, raw, report),
        ValueKind::Null | ValueKind::Str | ValueKind::Scalar | ValueKind::AnyScalar | ValueKind::MaybeScalar => {}
    }
}

/// Returns the path as Docker prints it: the top level is `(root)`.
fn or_root(path: &str) -> &str {
    if path.is_empty() { "(root)" } else { path }
}

/// Validates a mapping with fixed keys.
fn object(
    node: &mut YamlNode,
    fields: &[(&str, ValueKind)],
    required: &[&str],
    path: &str,
    raw: bool,
    report: &mut ProblemReport,
) {
    for name in required {
        if node.map().is_some_and(|m| !m.contains_key(*name)) {
            report.error(&node.at, format!("{} {name} is required", or_root(path)));
        }
    }
    for (key, entry) in node.map_mut().into_iter().flatten() {
        if key.starts_with("x-") {
            continue;
        }
        match fields.iter().find(|(name, _)| name == key) {
            Some((_, kind)) => walk(&mut entry.node, kind, &join(path, key), raw, report),
            None => {
                let near = fields.iter().map(|(name, _)| *name).find(|name| near(name, key));
                let hint = match near {
                    _ if path.is_empty() && is_service_key(key) => UNINDENTED.to_owned(),
                    Some(name) => format!(" (did you mean {name}?)"),
                    None => String::new(),
                };
                report.error(&entry.key_at, format!("{} Additional property {key} is not allowed{hint}", or_root(path)));
            }
        }
    }
}

/// Returns true if `typed` is probably a misspelling of `name`. Case and the difference between `-` and `_` are ignored; otherwise long
/// words may have one error.
fn near(name: &str, typed: &str) -> bool {
    let (name, typed) = (name.replace('-', "_"), typed.replace('-', "_"));
    typos(&name, &typed) <= usize::from(name.len().min(typed.len()) >= 4)
}

/// Returns true if a node has the right structure for its type. The contents of lists and mappings are not examined.
fn shape(kind: &ValueKind, node: &YamlNode) -> bool {
    let scalar = !matches!(node.value, Value::Null | Value::List(_) | Value::Map(_));
    match kind {
        ValueKind::Any => true,
        ValueKind::Null => matches!(node.value, Value::Null),
        ValueKind::Str | ValueKind::Word(_) => matches!(node.value, Value::Str(_)),
        ValueKind::Int => match node.value {
            Value::Str(_) | Value::Int(_) => true,
            Value::Float(number) => whole(number).is_some(),
            _ => false,
        },
        ValueKind::Num | ValueKind::Scalar | ValueKind::Mode => scalar && !matches!(node.value, Value::Bool(_)),
        ValueKind::Bool => matches!(node.value, Value::Str(_) | Value::Bool(_)),
        ValueKind::AnyScalar => scalar,
        ValueKind::MaybeScalar => scalar || matches!(node.value, Value::Null),
        ValueKind::List(_) => matches!(node.value, Value::List(_)),
        ValueKind::Map(_) | ValueKind::Named(_) | ValueKind::Object(..) => matches!(node.value, Value::Map(_)),
        ValueKind::Or(one, other) => shape(one, node) || shape(other, node),
    }
}

/// Reports a value of the wrong type.
fn wrong(node: &YamlNode, kind: &ValueKind, path: &str, report: &mut ProblemReport) {
    let mut words = Vec::new();
    human(kind, &mut words);
    report.error(&node.at, format!("{} must be a {}", or_root(path), words.join(" or ")));
}

/// Collects the names of a type, as Docker's client prints them.
fn human(kind: &ValueKind, words: &mut Vec<&'static str>) {
    let own: &[&'static str] = match kind {
        ValueKind::Any => &["value"],
        ValueKind::Null => &["null"],
        ValueKind::Str | ValueKind::Word(_) => &["string"],
        ValueKind::Int => &["integer"],
        ValueKind::Num => &["number"],
        ValueKind::Bool => &["boolean"],
        ValueKind::Scalar | ValueKind::Mode => &["string", "number"],
        ValueKind::AnyScalar => &["string", "number", "boolean"],
        ValueKind::MaybeScalar => &["string", "number", "boolean", "null"],
        ValueKind::List(_) => &["list"],
        ValueKind::Map(_) | ValueKind::Named(_) | ValueKind::Object(..) => &["mapping"],
        ValueKind::Or(one, other) => {
            human(one, words);
            human(other, words);
            return;
        }
    };
    for word in own {
        // Omit null: suggesting it would not help anyone.
        if !words.contains(word) && *word != "null" {
            words.push(word);
        }
    }
}

/// Converts a file mode to a number.
fn file_mode(node: &mut YamlNode, path: &str, report: &mut ProblemReport) {
    let read = match &node.value {
        Value::Int(number) if node.has_prefix => Ok(*number),
        Value::Int(number) => mode::from_decimal(*number),
        Value::Str(text) => i64::from_str_radix(text.trim_start_matches("0o"), 8).map_err(|_| mode::INVALID.to_owned()),
        _ => return wrong(node, &ValueKind::Mode, path, report),
    };
    match read {
        Ok(number) if (0..=mode::MAX).contains(&number) => {
            node.value = Value::Int(number);
        }
        Ok(_) => report.error(&node.at, format!("{path}: {}", mode::INVALID)),
        Err(text) => report.error(&node.at, format!("{path}: {text}")),
    }
}

/// Converts a string to the number or boolean that its key requires.
fn cast(node: &mut YamlNode, kind: &ValueKind, path: &str, report: &mut ProblemReport) {
    let done = match (&node.value, kind) {
        (Value::Int(_), ValueKind::Int | ValueKind::Num)
        | (Value::Float(_), ValueKind::Num)
        | (Value::Bool(_), ValueKind::Bool) => return,
        (Value::Str(text), ValueKind::Int) => integer(text).map(Value::Int),
        (Value::Float(number), ValueKind::Int) if whole(*number).is_some() => whole(*number).map(Value::Int),
        (Value::Str(text), ValueKind::Num) => number(text),
        (Value::Str(text), ValueKind::Bool) => truth(text).map(Value::Bool),
        _ => return wrong(node, kind, path, report),
    };
    match done {
        Some(value) => node.value = value,
        None => {
            let mut words = Vec::new();
            human(kind, &mut words);
            let text = node.scalar().unwrap_or_default();
            let cause = format!("{text:?} is not a valid {}", words.join(" or "));
            report.error(&node.at, format!("error while interpolating {path}: failed to cast to expected type: {cause}"));
        }
    }
}

/// Returns the integer that a number such as `3.0` stands for.
#[allow(clippy::cast_possible_truncation)] // checked
fn whole(number: f64) -> Option<i64> {
    (number.fract() == 0.0 && number.abs() < 1e15).then_some(number as i64)
}

fn number(text: &str) -> Option<Value> {
    match crate::yaml::resolve(text) {
        value @ (Value::Int(_) | Value::Float(_)) => Some(value),
        _ => None,
    }
}

fn truth(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "y" | "yes" | "on" => Some(true),
        "false" | "n" | "no" | "off" => Some(false),
        _ => None,
    }
}
