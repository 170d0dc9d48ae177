//! Reads `daemon.json`: its syntax, and the names and kinds of its keys.

use serde_json::{Map, Value};

use super::table::{self, ConfigOption, SETTINGS, ValueForm};
use super::values::shown;

/// Key whose object contains other keys.
const PROXIES: &str = "proxies";

/// Returns the reason for a syntax error, with a hint for common mistakes.
fn syntax_error(text: &str, error: &serde_json::Error) -> String {
    let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
    let found = line.get(error.column().saturating_sub(1)..).and_then(|rest| rest.chars().next());
    let hint = match found {
        Some('/' | '#') => "JSON has no comments: remove this one",
        Some('“' | '”' | '„' | '‘' | '’' | '\'') => "names and texts need straight double quotes (\")",
        Some('\u{a0}') => "there is a no-break space: replace it with a normal one",
        _ => return format!("invalid JSON: {error}"),
    };
    format!("line {}, column {}: {hint}", error.line(), error.column())
}

/// Returns the key that a user probably meant: other clients of the file spell it in another way.
fn meant(key: &str) -> Option<&'static str> {
    let plain = |name: &str| name.trim_start_matches('-').replace('_', "-").trim_end_matches('s').to_ascii_lowercase();
    let key = plain(key);
    SETTINGS.iter().find(|s| !s.key.is_empty() && (plain(s.key) == key || plain(s.flag) == key)).map(|s| s.key)
}

/// Describes a value for an error text.
fn found(value: &Value) -> String {
    let kind = match value {
        Value::Null => return "null".to_owned(),
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(text) => return format!("the string {text:?}"),
        Value::Array(_) => "a list",
        Value::Object(_) => "an object",
    };
    format!("{kind} ({})", shown(value))
}

/// Checks the kind of a value. Returns the value in the form of [`super::values::from_flag`].
fn checked(key: &str, kind: ValueForm, value: Value) -> Result<Value, String> {
    let wrong = |name: &str, expected: &str, value: &Value| Err(format!("{name} must be {expected}, not {}", found(value)));
    let inner = |name: &str| format!("{key}.{name}");
    match (kind, &value) {
        (_, Value::Null)
        | (ValueForm::Switch, Value::Bool(_))
        | (ValueForm::Text, Value::String(_))
        | (ValueForm::Object, Value::Object(_)) => Ok(value),
        (ValueForm::Number, Value::Number(n)) if n.is_i64() => Ok(value),
        (ValueForm::Size, Value::Number(n)) if n.is_u64() => Ok(value),
        (ValueForm::Size, Value::String(text)) if text.is_empty() => Ok(value),
        (ValueForm::Size, Value::String(text)) => {
            skep_units::size::parse(text).map(Value::from).map_err(|why| format!("{key}: {why}"))
        }
        (ValueForm::List, Value::Array(list)) => match list.iter().find(|v| !v.is_string()) {
            Some(other) => wrong(key, "a list of strings", other),
            None => Ok(value),
        },
        (ValueForm::Objects, Value::Array(list)) => match list.iter().find(|v| !v.is_object()) {
            Some(other) => wrong(key, "a list of objects", other),
            None => Ok(value),
        },
        (ValueForm::Pairs, Value::Object(map)) => match map.iter().find(|(_, v)| !v.is_string()) {
            Some((name, other)) => wrong(&inner(name), "a string", other),
            None => Ok(value),
        },
        (ValueForm::Switches, Value::Object(map)) => match map.iter().find(|(_, v)| !v.is_boolean()) {
            Some((name, other)) => wrong(&inner(name), "true or false", other),
            None => Ok(value),
        },
        (kind, other) => {
            let expected = match kind {
                ValueForm::Switch => "true or false",
                ValueForm::Number => "a whole number",
                ValueForm::Size => "a size such as \"64m\"",
                ValueForm::Text => "a string",
                ValueForm::List => "a list of strings",
                ValueForm::Objects => "a list of objects",
                ValueForm::Pairs | ValueForm::Switches | ValueForm::Object => "an object",
            };
            wrong(key, expected, other)
        }
    }
}

/// Returns the settings of a file.
///
/// # Errors
/// The reason names the line of a syntax error, or the key.
pub(super) fn parse(bytes: &[u8]) -> Result<Vec<(&'static ConfigOption, Value)>, String> {
    let text = skep_units::encoding::decode(bytes).map_err(|e| e.to_string())?;
    if text.trim().is_empty() {
        return Ok(Vec::new());
    }
    let mut keys: Map<String, Value> = match serde_json::from_str(&text) {
        Ok(Value::Object(keys)) => keys,
        Ok(other) => return Err(format!("the file must contain an object, not {}", found(&other))),
        Err(e) => return Err(syntax_error(&text, &e)),
    };
    match keys.remove(PROXIES) {
        None | Some(Value::Null) => {}
        Some(Value::Object(proxies)) => keys.extend(proxies),
        Some(other) => return Err(format!("{PROXIES} must be an object, not {}", found(&other))),
    }
    let (mut settings, mut unknown) = (Vec::new(), Vec::new());
    for (key, value) in keys {
        match table::by_key(&key) {
            Some(setting) => settings.push((setting, checked(&key, setting.kind, value)?)),
            None => unknown.push(match meant(&key) {
                Some(other) => format!("{key} (use {other})"),
                None => key,
            }),
        }
    }
    if unknown.is_empty() {
        return Ok(settings);
    }
    Err(format!("the following directives don't match any configuration option: {}", unknown.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_read_in_the_encodings_of_common_editors() {
        let text = "{\r\n  \"labels\": [\"ort=Köln\"]\r\n}\r\n";
        let wide = |mark: &[u8], bytes: fn(u16) -> [u8; 2]| {
            mark.iter().copied().chain(text.encode_utf16().flat_map(bytes)).collect::<Vec<u8>>()
        };
        for bytes in [
            text.as_bytes().to_vec(),
            [&b"\xef\xbb\xbf"[..], text.as_bytes()].concat(),
            wide(b"\xff\xfe", u16::to_le_bytes),
            wide(b"\xfe\xff", u16::to_be_bytes),
        ] {
            let settings = parse(&bytes).expect("read");
            assert_eq!(settings[0].1, serde_json::json!(["ort=Köln"]), "{bytes:?}");
        }
        assert!(
            parse(b"{\n\"labels\": [\"ort=K\xf6ln\"]}").expect_err("Latin-1").starts_with("line 2: the file is not UTF-8 text")
        );
        for empty in ["", " \n", "\u{feff}"] {
            assert_eq!(parse(empty.as_bytes()).expect("an empty file").len(), 0);
        }
    }

    #[test]
    fn errors_name_the_line_or_the_key() {
        for (text, expected) in [
            ("{\n  // no debugging\n  \"debug\": false\n}", "line 2, column 3: JSON has no comments"),
            ("{\n  \"debug\": false # off\n}", "line 2, column 18: JSON has no comments"),
            ("{“debug”: false}", "straight double quotes"),
            ("{\"debug\": false,}", "invalid JSON: trailing comma at line 1"),
            ("[]", "the file must contain an object, not a list"),
            ("{\"debug\": \"true\"}", "debug must be true or false, not the string \"true\""),
            ("{\"mtu\": 1450.5}", "mtu must be a whole number, not a number (1450.5)"),
            ("{\"hosts\": \"unix:///a\"}", "hosts must be a list of strings, not the string \"unix:///a\""),
            ("{\"log-opts\": {\"max-file\": 3}}", "log-opts.max-file must be a string, not a number (3)"),
            ("{\"default-shm-size\": \"64x\"}", "default-shm-size: invalid suffix: 'x'"),
            ("{\"proxies\": {\"http-proxy\": 1}}", "http-proxy must be a string"),
            ("{\"registry_mirror\": []}", "any configuration option: registry_mirror (use registry-mirrors)"),
            ("{\"frobnicate\": []}", "any configuration option: frobnicate"),
        ] {
            let error = parse(text.as_bytes()).expect_err(text);
            assert!(error.contains(expected), "{error}");
        }
    }
}
