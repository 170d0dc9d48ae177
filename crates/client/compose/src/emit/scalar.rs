//! Prints scalars like Docker's YAML library, which quotes strings only if necessary.

use std::fmt::Write as _;

use crate::node::Value;
use crate::yaml::resolve;

/// Returns the text of a mapping key.
pub(super) fn key(text: &str) -> String {
    if text.contains('\n') { double_quoted(text) } else { string(text) }
}

/// Returns the text of a scalar, or of an empty list or mapping. `indent` is the indentation of the line that contains it.
pub(super) fn value(value: &Value, indent: usize) -> String {
    match value {
        Value::Null => "null".to_owned(),
        Value::Bool(b) => b.to_string(),
        Value::Int(n) => n.to_string(),
        Value::Float(f) => float(*f),
        Value::Str(text) if text.contains('\n') => block(text, indent).unwrap_or_else(|| double_quoted(text)),
        Value::Str(text) => string(text),
        Value::List(_) => "[]".to_owned(),
        Value::Map(_) => "{}".to_owned(),
    }
}

/// Formats a number like Go: with an exponent below 0.0001 and from 1,000,000 on, unless it has more digits.
fn float(number: f64) -> String {
    let text = format!("{number:e}");
    let Some((digits, exponent)) = text.split_once('e') else { return text };
    let exponent: i32 = exponent.parse().unwrap_or(0);
    if (-4..6).contains(&exponent) {
        return number.to_string();
    }
    let sign = if exponent < 0 { '-' } else { '+' };
    format!("{digits}e{sign}{:02}", exponent.abs())
}

/// Returns true if an unquoted scalar would not be read as a string.
fn is_ambiguous(text: &str) -> bool {
    // Words that older YAML versions read as booleans.
    let old_boolean = ["y", "yes", "on", "n", "no", "off"].iter().any(|word| {
        let capitalized = word[..1].to_uppercase() + &word[1..];
        text == *word || text == capitalized || text == word.to_uppercase()
    });
    old_boolean || is_base_60(text) || is_date(text) || !matches!(resolve(text), Value::Str(_)) || is_special_number(text)
}

/// Infinity and "not a number".
fn is_special_number(text: &str) -> bool {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    matches!(unsigned, ".inf" | ".Inf" | ".INF") || matches!(text, ".nan" | ".NaN" | ".NAN")
}

/// Numbers in base 60, such as `12:30:45`, which older YAML versions support.
fn is_base_60(text: &str) -> bool {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let mut parts = unsigned.split(':');
    let is_number =
        |part: &str| part.starts_with(|c: char| c.is_ascii_digit()) && part.chars().all(|c| c.is_ascii_digit() || c == '_');
    let is_below_60 = |part: &str| part.len() <= 2 && part.parse::<u8>().is_ok_and(|n| n < 60);
    let is_first = parts.next().is_some_and(is_number);
    let rest: Vec<&str> = parts.collect();
    let Some((last, middle)) = rest.split_last() else { return false };
    let (last, fraction) = last.split_once('.').unwrap_or((last, ""));
    is_first
        && middle.iter().all(|part| is_below_60(part))
        && is_below_60(last)
        && fraction.chars().all(|c| c.is_ascii_digit() || c == '_')
}

/// Dates such as `2024-01-01`, optionally with a time.
fn is_date(text: &str) -> bool {
    let (date, time) = match text.find(['T', 't', ' ']) {
        Some(end) => (&text[..end], Some(&text[end + 1..])),
        None => (text, None),
    };
    let parts: Vec<&str> = date.split('-').collect();
    let [year, month, day] = parts[..] else { return false };
    let within = |part: &str, min: u8, max: u8| part.len() <= 2 && part.parse::<u8>().is_ok_and(|n| (min..=max).contains(&n));
    let is_time = |time: &str| time.split(':').count() >= 3 && time.starts_with(|c: char| c.is_ascii_digit());
    year.len() == 4
        && year.chars().all(|c| c.is_ascii_digit())
        && within(month, 1, 12)
        && within(day, 1, 31)
        && time.is_none_or(is_time)
}

/// Returns a string in a single line, with the simplest quotes that are possible.
fn string(text: &str) -> String {
    if text.is_empty() || is_ambiguous(text) || !text.chars().all(is_printable) {
        return double_quoted(text);
    }
    let is_indicator = text.starts_with(['-', '?', ':']) && matches!(text[1..].chars().next(), None | Some(' '));
    let needs_quotes = is_indicator
        || text.starts_with([' ', '#', ',', '[', ']', '{', '}', '&', '*', '!', '|', '>', '\'', '"', '%', '@', '`'])
        || text.starts_with("---")
        || text.starts_with("...")
        || text.contains(": ")
        || text.contains(" #")
        || text.ends_with([' ', ':']);
    if needs_quotes { format!("'{}'", text.replace('\'', "''")) } else { text.to_owned() }
}

/// Returns true if the character can be printed without an escape sequence.
fn is_printable(c: char) -> bool {
    matches!(c, ' '..='~' | '\u{a0}'..='\u{2027}' | '\u{202a}'..='\u{fefe}' | '\u{ff00}'..='\u{fffd}')
}

/// Returns a string with several lines as a literal block. `None` if the block could not be read back.
fn block(text: &str, indent: usize) -> Option<String> {
    let is_readable =
        text.chars().all(|c| matches!(c, '\n' | '\t') || is_printable(c)) && !text.contains(" \n") && !text.ends_with(' ');
    if !is_readable {
        return None;
    }
    let mut out = "|".to_owned();
    if text.starts_with([' ', '\n']) {
        out.push('2');
    }
    let content = text.trim_end_matches('\n');
    match text.len() - content.len() {
        0 => out.push('-'),
        1 if !content.is_empty() => {}
        _ => out.push('+'),
    }
    for line in text.strip_suffix('\n').unwrap_or(text).split('\n') {
        out.push('\n');
        if !line.is_empty() {
            let _ = write!(out, "{:width$}{line}", "", width = indent + 2);
        }
    }
    Some(out)
}

fn double_quoted(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\0' => out.push_str("\\0"),
            '\u{7}' => out.push_str("\\a"),
            '\u{8}' => out.push_str("\\b"),
            '\t' => out.push_str("\\t"),
            '\n' => out.push_str("\\n"),
            '\u{b}' => out.push_str("\\v"),
            '\u{c}' => out.push_str("\\f"),
            '\r' => out.push_str("\\r"),
            '\u{1b}' => out.push_str("\\e"),
            '\u{85}' => out.push_str("\\N"),
            '\u{2028}' => out.push_str("\\L"),
            '\u{2029}' => out.push_str("\\P"),
            c if is_printable(c) => out.push(c),
            c if u32::from(c) <= 0xff => {
                let _ = write!(out, "\\x{:02X}", u32::from(c));
            }
            c if u32::from(c) <= 0xffff => {
                let _ = write!(out, "\\u{:04X}", u32::from(c));
            }
            c => {
                let _ = write!(out, "\\U{:08X}", u32::from(c));
            }
        }
    }
    out.push('"');
    out
}
