//! Contexts: named daemon endpoints, in the storage format of `docker context`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{ClientConfig, change, pretty, read_json, replace};

/// The context that always exists: the daemon from the environment variables, or the local one.
pub const DEFAULT: &str = "default";
/// File names of TLS material.
pub const TLS_FILES: [&str; 3] = ["ca.pem", "cert.pem", "key.pem"];
/// Maximum size of a file with TLS material.
const MAX_TLS: u64 = 10 << 20;

/// Endpoint that a context defines.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Context {
    /// Daemon address.
    pub host: String,
    /// True if the daemon's certificate is not verified.
    pub skip_verify: bool,
    /// Directory of the TLS files, if there are any.
    pub tls: Option<PathBuf>,
}

/// Directory name of a context: the SHA-256 digest of its name.
fn digest(name: &str) -> String {
    hex::encode(Sha256::digest(name.as_bytes()))
}

/// Returns the directories of a context's metadata and of its TLS files.
#[must_use]
pub fn directories(config: &ClientConfig, name: &str) -> (PathBuf, PathBuf) {
    let (id, all) = (digest(name), config.dir.join("contexts"));
    (all.join("meta").join(&id), all.join("tls").join(&id))
}

/// Reads the metadata of a context.
///
/// # Errors
/// Fails if the context does not exist or its file is invalid.
pub fn meta(config: &ClientConfig, name: &str) -> Result<Value, String> {
    let path = directories(config, name).0.join("meta.json");
    let meta = read_json(&path)?;
    if meta["Endpoints"]["docker"]["Host"].is_string() {
        Ok(meta)
    } else {
        Err(format!("context {name:?}: context not found: open {}: no such file or directory", path.display()))
    }
}

/// Returns the error for a context that does not exist, with the names of the existing ones. Returns `None` if the context
/// exists.
#[must_use]
pub fn missing(config: &ClientConfig, name: &str) -> Option<String> {
    let names = names(config).ok()?;
    if names.iter().any(|existing| existing == name) {
        return None;
    }
    let existing: Vec<&str> = std::iter::once(DEFAULT).chain(names.iter().map(String::as_str)).collect();
    Some(format!("context {name:?} does not exist; available contexts: {}", existing.join(", ")))
}

/// Returns the sorted names of all stored contexts.
///
/// # Errors
/// Fails if a context cannot be read.
pub fn names(config: &ClientConfig) -> Result<Vec<String>, String> {
    let dir = config.dir.join("contexts/meta");
    let entries = match std::fs::read_dir(&dir) {
        Ok(entries) => entries,
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(e) => return Err(format!("read {}: {e}", dir.display())),
    };
    let mut names = Vec::new();
    for entry in entries.flatten() {
        names.extend(read_json(&entry.path().join("meta.json"))?["Name"].as_str().map(str::to_owned));
    }
    names.sort();
    Ok(names)
}

/// Reads the TLS files of a context, keyed by file name.
///
/// # Errors
/// Fails if a file cannot be read.
pub fn tls_files(config: &ClientConfig, name: &str) -> Result<BTreeMap<String, Vec<u8>>, String> {
    let dir = directories(config, name).1.join("docker");
    let mut files = BTreeMap::new();
    for file in TLS_FILES.iter().filter(|f| dir.join(f).exists()) {
        files.insert((*file).to_owned(), read_tls(&dir.join(file))?);
    }
    Ok(files)
}

/// Reads a file with TLS material.
///
/// # Errors
/// Fails if the file cannot be read or is too large.
pub fn read_tls(path: &std::path::Path) -> Result<Vec<u8>, String> {
    let fail = |e: &dyn std::fmt::Display| format!("read {}: {e}", path.display());
    let meta = std::fs::metadata(path).map_err(|e| fail(&e))?;
    if !meta.is_file() || meta.len() > MAX_TLS {
        return Err(fail(&format!("not a regular file or larger than {} MiB", MAX_TLS >> 20)));
    }
    std::fs::read(path).map_err(|e| fail(&e))
}

/// Stores a context and replaces an existing one with the same name.
///
/// # Errors
/// Fails if a file cannot be written or removed.
pub fn write(config: &ClientConfig, meta: &Value, tls: &BTreeMap<String, Vec<u8>>) -> Result<(), String> {
    let name = meta["Name"].as_str().unwrap_or_default();
    let (meta_dir, tls_dir) = directories(config, name);
    if tls_dir.exists() {
        std::fs::remove_dir_all(&tls_dir).map_err(|e| format!("remove {}: {e}", tls_dir.display()))?;
    }
    for (file, bytes) in tls {
        replace(&tls_dir.join("docker").join(file), bytes)?;
    }
    replace(&meta_dir.join("meta.json"), &pretty(meta))
}

/// Removes a context.
///
/// # Errors
/// Fails if a file cannot be removed.
pub fn remove(config: &ClientConfig, name: &str) -> Result<(), String> {
    let (meta_dir, tls_dir) = directories(config, name);
    for dir in [meta_dir, tls_dir].into_iter().filter(|d| d.exists()) {
        std::fs::remove_dir_all(&dir).map_err(|e| format!("remove {}: {e}", dir.display()))?;
    }
    Ok(())
}

/// Checks the name of a new context.
///
/// # Errors
/// Fails if Docker would reject it.
pub fn check_name(name: &str) -> Result<(), String> {
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '+' | '-');
    if name == DEFAULT {
        return Err("\"default\" is a reserved context name".to_owned());
    }
    if name.len() < 2 || !name.starts_with(|c: char| c.is_ascii_alphanumeric()) || !name.chars().all(good) {
        let pattern = "\"^[a-zA-Z0-9][a-zA-Z0-9_.+-]+$\"";
        return Err(format!("context name {name:?} is invalid, names are validated against regexp {pattern}"));
    }
    Ok(())
}

/// Makes a context the current one.
///
/// # Errors
/// Fails if the configuration cannot be written.
pub fn select(config: &ClientConfig, name: &str) -> Result<(), String> {
    change(&config.dir, |all| {
        if name == DEFAULT {
            all.remove("currentContext");
        } else {
            all.insert("currentContext".to_owned(), name.into());
        }
    })
}

/// Returns the metadata of a new context.
#[must_use]
pub fn new_meta(name: &str, description: &str, host: &str, skip_verify: bool) -> Value {
    let metadata = if description.is_empty() { json!({}) } else { json!({"Description": description}) };
    json!({"Name": name, "Metadata": metadata, "Endpoints": {"docker": {"Host": host, "SkipTLSVerify": skip_verify}}})
}

/// Finds the endpoint of a context.
///
/// # Errors
/// Fails as [`meta`] does.
pub fn find(config: &ClientConfig, name: &str) -> Result<Context, String> {
    let meta = meta(config, name)?;
    let endpoint = &meta["Endpoints"]["docker"];
    let host = endpoint["Host"].as_str().unwrap_or_default();
    let tls = directories(config, name).1.join("docker");
    Ok(Context {
        host: host.to_owned(),
        skip_verify: endpoint["SkipTLSVerify"].as_bool().unwrap_or(false),
        tls: tls.is_dir().then_some(tls),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contexts_are_stored_listed_and_removed() {
        let dir = tempfile::tempdir().unwrap();
        let config = ClientConfig { dir: dir.path().to_owned(), file: Value::Null };
        assert_eq!(names(&config), Ok(Vec::new()));
        let tls = BTreeMap::from([("ca.pem".to_owned(), b"ca".to_vec())]);
        write(&config, &new_meta("far", "away", "tcp://far:2376", false), &tls).unwrap();
        write(&config, &new_meta("a.b", "", "ssh://a", true), &BTreeMap::new()).unwrap();
        assert_eq!(names(&config).unwrap(), ["a.b", "far"]);
        assert_eq!(tls_files(&config, "far").unwrap(), tls);
        let found = find(&config, "far").unwrap();
        assert_eq!((found.host.as_str(), found.tls.is_some()), ("tcp://far:2376", true));
        assert_eq!(meta(&config, "far").unwrap()["Metadata"]["Description"], "away");
        // Storing a context again without TLS files removes the old ones.
        write(&config, &new_meta("far", "", "tcp://far:2375", false), &BTreeMap::new()).unwrap();
        assert_eq!(find(&config, "far").unwrap().tls, None);
        remove(&config, "far").unwrap();
        assert_eq!(names(&config).unwrap(), ["a.b"]);
    }

    #[test]
    fn context_is_read_from_docker_storage_format() {
        let dir = tempfile::tempdir().unwrap();
        let config = ClientConfig { dir: dir.path().to_owned(), file: serde_json::Value::Null };
        let meta = dir.path().join("contexts/meta").join(digest("far"));
        std::fs::create_dir_all(&meta).unwrap();
        std::fs::write(
            meta.join("meta.json"),
            r#"{"Name":"far","Endpoints":{"docker":{"Host":"tcp://far:2376","SkipTLSVerify":true}}}"#,
        )
        .unwrap();
        assert_eq!(find(&config, "far"), Ok(Context { host: "tcp://far:2376".to_owned(), skip_verify: true, tls: None }));
        assert!(find(&config, "near").unwrap_err().contains("context not found"));
        let message = missing(&config, "near").unwrap();
        assert_eq!(message, "context \"near\" does not exist; available contexts: default, far");
        assert_eq!(missing(&config, "far"), None);
        std::fs::write(meta.join("meta.json"), "{").unwrap();
        assert!(find(&config, "far").unwrap_err().contains("meta.json"));
    }
}
