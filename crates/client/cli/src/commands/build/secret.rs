//! Secrets of a build: files and environment variables of the client.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::app::Failure;
use crate::options::words;
use crate::output::human::cause;

/// Max size of all secrets in bytes. They are sent in a header, so that they never reach a disk.
const MAX_TOTAL: usize = 128 << 10;

/// Source of a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
enum SecretSource {
    File(String),
    Variable(String),
}

/// Parses `id=ID[,src=FILE]` or `id=ID,env=VARIABLE`. Without a source, the ID is the name of a variable or of a file.
fn parse(text: &str, is_variable: impl Fn(&str) -> bool) -> Result<(String, SecretSource), String> {
    let mut id = String::new();
    let mut file = String::new();
    let mut variable = String::new();
    let mut kind = String::new();
    for field in words::fields(text)? {
        let (key, value) = field.split_once('=').ok_or_else(|| format!("invalid field '{field}' must be a key=value pair"))?;
        let target = match key.to_ascii_lowercase().as_str() {
            "id" => &mut id,
            "source" | "src" => &mut file,
            "env" => &mut variable,
            "type" if matches!(value, "file" | "env") => &mut kind,
            "type" => return Err(format!("unsupported secret type {value:?}")),
            _ => return Err(format!("unexpected key '{key}' in '{field}'")),
        };
        value.clone_into(target);
    }
    if id.is_empty() {
        return Err("secret missing ID".to_owned());
    }
    if kind == "env" && variable.is_empty() {
        variable = std::mem::take(&mut file);
    }
    let source = match (variable.is_empty(), file.is_empty()) {
        (false, _) => SecretSource::Variable(variable),
        (true, false) => SecretSource::File(file),
        (true, true) if kind != "file" && is_variable(&id) => SecretSource::Variable(id.clone()),
        (true, true) => SecretSource::File(id.clone()),
    };
    Ok((id, source))
}

/// Reads the secrets and returns the value of the header for the daemon, or `None` if there are none.
pub(super) fn header(given: &[String]) -> Result<Option<String>, Failure> {
    let mut all = BTreeMap::new();
    let mut total = 0;
    for text in given {
        let invalid = |why: String| Failure::invalid_flag("--secret", text, &why);
        let (id, source) = parse(text, |name| std::env::var_os(name).is_some()).map_err(invalid)?;
        let value = match source {
            SecretSource::File(path) => std::fs::read(&path)
                .map_err(|e| Failure::new(format!("ERROR: read secret {id}: open {path}: {}", cause(&e))))?,
            SecretSource::Variable(name) => {
                let value = std::env::var_os(&name);
                let missing = || Failure::new(format!("ERROR: secret {id}: the environment variable {name} is not set"));
                value.ok_or_else(missing)?.into_encoded_bytes()
            }
        };
        total += value.len();
        all.insert(id, STANDARD.encode(value));
    }
    if total > MAX_TOTAL {
        return Err(Failure::new(format!("the secrets have {total} bytes, the maximum is {MAX_TOTAL}")));
    }
    Ok(if all.is_empty() { None } else { Some(STANDARD.encode(serde_json::json!(all).to_string())) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_come_from_files_and_variables() {
        let of = |text: &str| parse(text, |name| name == "SET");
        let file = |id: &str, path: &str| Ok((id.to_owned(), SecretSource::File(path.to_owned())));
        let variable = |id: &str, name: &str| Ok((id.to_owned(), SecretSource::Variable(name.to_owned())));
        assert_eq!(of("id=a,src=/x"), file("a", "/x"));
        assert_eq!(of("type=file,source=y,id=a"), file("a", "y"));
        assert_eq!(of("id=a"), file("a", "a"));
        assert_eq!(of("id=SET"), variable("SET", "SET"));
        assert_eq!(of("id=a,env=B"), variable("a", "B"));
        assert_eq!(of("id=a,type=env,src=B"), variable("a", "B"));
        for (text, error) in [
            ("src=x", "secret missing ID"),
            ("id", "invalid field 'id' must be a key=value pair"),
            ("id=a,x=y", "unexpected key 'x' in 'x=y'"),
            ("id=a,type=x", "unsupported secret type \"x\""),
        ] {
            assert_eq!(of(text), Err(error.to_owned()));
        }
    }

    #[test]
    fn header_contains_the_values() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("s").display().to_string();
        std::fs::write(&path, b"\x00\x01").expect("writes");
        let header = super::header(&[format!("id=a,src={path}")]).expect("reads").expect("a header");
        assert_eq!(STANDARD.decode(header).expect("base64"), br#"{"a":"AAE="}"#);
        assert_eq!(super::header(&[]), Ok(None));
        std::fs::write(&path, vec![0; MAX_TOTAL + 1]).expect("writes");
        assert!(super::header(&[format!("id=a,src={path}")]).expect_err("too large").message.contains("the maximum is"));
        assert!(super::header(&["id=none".to_owned()]).expect_err("missing").message.contains("open none: no such file"));
    }
}
