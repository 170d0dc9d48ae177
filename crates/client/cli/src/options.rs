//! Flag values with their own syntax (environment variables, labels, ports, mounts, filters), converted to the API's
//! JSON. The only I/O is reading the files that flags name.

pub mod mount;
pub mod port;
pub mod refs;
pub mod words;

use std::io::{self, Read};

use serde_json::{Map, Value, json};
use skep_units::encoding::decode;

use crate::app::Failure;
use crate::output::human::cause;

/// Maximum size of a file with environment variables or labels.
const MAX_FILE: u64 = 1 << 20;

/// Reads a user's text file, or standard input.
///
/// # Errors
/// Fails if the source cannot be read, or is not text.
pub fn read_text(mut source: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    source.read_to_end(&mut bytes)?;
    Ok(decode(&bytes)?)
}

/// Converts `key=value` filters to the API's format: `{"label":{"a=b":true}}`. Returns an empty string if there are
/// none.
///
/// # Errors
/// Fails if a filter has no `=`.
pub fn filters(given: &[String]) -> Result<String, Failure> {
    let mut all: Map<String, Value> = Map::new();
    for one in given.iter().filter(|f| !f.is_empty()) {
        let (key, value) = one
            .split_once('=')
            .ok_or_else(|| Failure::invalid_flag("-f, --filter", one, "bad format of filter (expected name=value)"))?;
        add(&mut all, key.trim().to_lowercase().as_str(), value.trim());
    }
    Ok(to_json(all))
}

/// Returns a filter on a single key.
#[must_use]
pub fn filter(key: &str, values: &[&str]) -> String {
    let mut all = Map::new();
    for value in values {
        add(&mut all, key, value);
    }
    to_json(all)
}

fn add(all: &mut Map<String, Value>, key: &str, value: &str) {
    all.entry(key.to_owned()).or_insert_with(|| json!({}))[value] = Value::Bool(true);
}

fn to_json(all: Map<String, Value>) -> String {
    if all.is_empty() { String::new() } else { Value::Object(all).to_string() }
}

/// Converts the user's filters and adds filters on `key`.
///
/// # Errors
/// Fails as [`filters`] does.
pub fn filters_and(given: &[String], key: &str, values: &[String]) -> Result<String, Failure> {
    let text = filters(given)?;
    let mut all: Map<String, Value> = serde_json::from_str(&text).unwrap_or_default();
    for value in values {
        add(&mut all, key, value);
    }
    Ok(to_json(all))
}

/// Converts `key=value` pairs to an object; a key without `=` gets an empty value.
#[must_use]
pub fn map(given: &[String]) -> Value {
    let one = |pair: &String| pair.split_once('=').map_or((pair.clone(), Value::from("")), |(k, v)| (k.to_owned(), v.into()));
    Value::Object(given.iter().map(one).collect())
}

/// Reads the lines of files with `KEY=value` entries, without comments and empty lines.
///
/// # Errors
/// Fails if a file cannot be read, or if a key is empty or contains whitespace.
pub fn file_lines(paths: &[String]) -> Result<Vec<String>, String> {
    let mut out = Vec::new();
    for path in paths {
        let meta = std::fs::metadata(path).map_err(|e| format!("open {path}: {}", cause(&e)))?;
        if meta.is_file() && meta.len() > MAX_FILE {
            return Err(format!("{path}: longer than {} MiB", MAX_FILE >> 20));
        }
        let bytes = std::fs::read(path).map_err(|e| format!("open {path}: {}", cause(&e)))?;
        // The error begins as Docker's.
        let text = decode(&bytes)
            .map_err(|e| format!("invalid env file ({path}): invalid utf8 bytes at line {}: save the file as UTF-8", e.line))?;
        // Some editors end lines with a carriage return alone.
        let end = if text.contains('\n') { '\n' } else { '\r' };
        for line in text.split(end) {
            let line = line.strip_suffix('\r').unwrap_or(line);
            let line = line.trim_start();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let key = line.split_once('=').map_or(line, |(k, _)| k);
            if key.is_empty() {
                return Err(format!("invalid env file ({path}): no variable name on line '{line}'"));
            }
            if key.trim_end().contains(char::is_whitespace) || key.ends_with(char::is_whitespace) && line.contains('=') {
                return Err(format!("invalid env file ({path}): variable '{key}' contains whitespaces"));
            }
            out.push(line.to_owned());
        }
    }
    Ok(out)
}

/// Combines environment variables from files and flags, with those from flags last. A name without a value takes its
/// value from the client's environment. If the client does not have the variable, a name from a flag is sent without a
/// value, which removes the variable from the image's environment.
///
/// # Errors
/// Fails as [`file_lines`] does, or if a flag has no variable name.
pub fn environment(files: &[String], given: &[String]) -> Result<Vec<String>, Failure> {
    let mut out: Vec<String> = Vec::new();
    for line in file_lines(files)? {
        match (line.contains('='), std::env::var(line.trim_end())) {
            (true, _) => out.push(line),
            (false, Ok(value)) => out.push(format!("{}={value}", line.trim_end())),
            // Like Docker's client, omit names from files that have no value.
            (false, Err(_)) => {}
        }
    }
    for one in given {
        let name = one.split_once('=').map_or(one.as_str(), |(k, _)| k);
        if name.is_empty() {
            return Err(Failure::invalid_flag("-e, --env", one, &format!("invalid environment variable: {one}")));
        }
        match (one.contains('='), std::env::var(one)) {
            (false, Ok(value)) => out.push(format!("{one}={value}")),
            _ => out.push(one.clone()),
        }
    }
    Ok(out)
}

/// Sets a value in nested objects and creates missing ones: `put(v, &["A", "B"], x)`.
pub fn put(target: &mut Value, path: &[&str], value: impl Into<Value>) {
    let mut at = target;
    for key in path {
        if !at.is_object() {
            *at = json!({});
        }
        at = &mut at[*key];
    }
    *at = value.into();
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(all: &[&str]) -> Vec<String> {
        all.iter().map(|s| (*s).to_owned()).collect()
    }

    #[test]
    fn filters_become_json() {
        assert_eq!(
            filters(&texts(&["label=a=b", "label=c", "name=x"])).unwrap(),
            r#"{"label":{"a=b":true,"c":true},"name":{"x":true}}"#
        );
        assert_eq!(filters(&[]).unwrap(), "");
        assert!(filters(&texts(&["x"])).unwrap_err().message.contains("bad format of filter"));
    }

    #[test]
    fn environment_combines_files_and_flags() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("env").display().to_string();
        std::fs::write(&path, "# c\n\nA=1\n  B=two words\nSKEP_NO_SUCH_VARIABLE\n").unwrap();
        let env = environment(std::slice::from_ref(&path), &texts(&["C=3", "SKEP_NO_SUCH_VARIABLE"])).unwrap();
        assert_eq!(env, ["A=1", "B=two words", "C=3", "SKEP_NO_SUCH_VARIABLE"]);
        std::fs::write(&path, "a b=1\n").unwrap();
        assert!(environment(&[path], &[]).unwrap_err().message.contains("contains whitespaces"));
        assert!(environment(&[], &texts(&["=x"])).is_err());
    }

    #[test]
    fn invalid_utf8_in_env_file_names_the_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("env").display().to_string();
        let error = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            file_lines(std::slice::from_ref(&path)).unwrap_err()
        };
        // Windows-1252, and the half of a character in UTF-16.
        assert_eq!(
            error(b"A=1\r\nB=\xe9\r\n"),
            format!("invalid env file ({path}): invalid utf8 bytes at line 2: save the file as UTF-8")
        );
        assert!(error(b"\xff\xfeA\0=\0\0\xd8").ends_with("line 1: save the file as UTF-8"));
    }

    #[test]
    fn env_files_may_come_from_other_systems() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("env").display().to_string();
        let wide = |text: &str, unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        let windows = "\u{feff}A=1\r\nB=2";
        for bytes in [
            windows.as_bytes().to_vec(),
            b"# c\rA=1\rB=2\r".to_vec(),
            wide(windows, u16::to_le_bytes),
            wide(windows, u16::to_be_bytes),
        ] {
            std::fs::write(&path, bytes).unwrap();
            assert_eq!(file_lines(std::slice::from_ref(&path)).unwrap(), ["A=1", "B=2"]);
        }
    }
}
