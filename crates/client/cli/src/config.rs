//! The client configuration, `~/.docker/config.json`, and the contexts next to it: daemon address, output formats and
//! credentials. Only `login`, `logout` and `context use` write the file; they keep all other settings.

pub mod auth;
pub mod context;

use std::io::Write;
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde_json::{Map, Value};

use crate::platform;

/// Maximum size of a configuration file; typical files have a few hundred entries at most.
const MAX_FILE: u64 = 16 << 20;

/// Client configuration.
#[derive(Debug, Clone, Default)]
pub struct ClientConfig {
    /// Configuration directory.
    pub dir: PathBuf,
    /// Content of `config.json`; null if the file does not exist.
    pub file: Value,
}

/// Returns the configuration directory that is used without `--config`.
#[must_use]
pub fn default_dir() -> PathBuf {
    let given = std::env::var_os("DOCKER_CONFIG").filter(|d| !d.is_empty()).map(PathBuf::from);
    given.unwrap_or_else(|| platform::home().unwrap_or_else(|| "/".into()).join(".docker"))
}

/// Reads a JSON file; returns null if it does not exist.
pub(crate) fn read_json(path: &Path) -> Result<Value, String> {
    let fail = |e: &dyn std::fmt::Display| format!("read {}: {e}", path.display());
    let meta = match std::fs::metadata(path) {
        Ok(meta) => meta,
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(Value::Null),
        Err(e) => return Err(fail(&e)),
    };
    if !meta.is_file() || meta.len() > MAX_FILE {
        return Err(fail(&format!("not a regular file or larger than {} MiB", MAX_FILE >> 20)));
    }
    // Like Docker's client, replace invalid UTF-8 instead of ignoring all settings because of one character.
    let bytes = std::fs::read(path).map_err(|e| fail(&e))?;
    let (text, _) = skep_units::encoding::decode_lossy(&bytes);
    if text.trim().is_empty() {
        return Ok(Value::Null);
    }
    serde_json::from_str(&text).map_err(|e| fail(&e))
}

/// Replaces a file atomically. New files are readable only by their owner, existing ones keep their mode. Symbolic
/// links are followed.
///
/// # Errors
/// Fails if the file cannot be written; the old content is then unchanged.
pub fn replace(path: &Path, bytes: &[u8]) -> Result<(), String> {
    let path = std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let fail = |e: std::io::Error| format!("write {}: {e}", path.display());
    let dir = path.parent().unwrap_or(Path::new("."));
    std::fs::create_dir_all(dir).map_err(fail)?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let temporary = dir.join(format!(".{name}.{}", std::process::id()));
    let write = || {
        let mut file = platform::replacement_for(&path).open(&temporary)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        std::fs::rename(&temporary, &path)
    };
    write().map_err(|e| {
        // Remove the incomplete file.
        let _ = std::fs::remove_file(&temporary);
        fail(e)
    })
}

/// Formats JSON as Docker's client does in its files.
pub(crate) fn pretty(value: &Value) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = serde_json::Serializer::with_formatter(&mut out, serde_json::ser::PrettyFormatter::with_indent(b"\t"));
    // Writing to memory cannot fail.
    let _ = value.serialize(&mut writer);
    out
}

/// Changes the current configuration of a directory.
///
/// # Errors
/// Fails if the file cannot be read or written; an invalid file is left unchanged.
pub fn change(dir: &Path, change: impl FnOnce(&mut Map<String, Value>)) -> Result<(), String> {
    let path = dir.join("config.json");
    let mut all = match read_json(&path)? {
        Value::Null => Map::new(),
        Value::Object(all) => all,
        _ => return Err(format!("read {}: not a JSON object", path.display())),
    };
    change(&mut all);
    replace(&path, &pretty(&Value::Object(all)))
}

impl ClientConfig {
    /// Reads the configuration of a directory. If that fails, returns an empty configuration and a warning.
    #[must_use]
    pub fn load(dir: PathBuf) -> (Self, Option<String>) {
        let path = dir.join("config.json");
        match read_json(&path) {
            Ok(file) => (Self { dir, file }, None),
            Err(why) => (Self { dir, file: Value::Null }, Some(format!("WARNING: Error loading config file: {why}"))),
        }
    }

    /// Returns a string setting, such as an output format or the current context.
    #[must_use]
    pub fn text(&self, key: &str) -> Option<&str> {
        self.file[key].as_str().filter(|t| !t.is_empty())
    }

    /// Returns the proxy variables for containers that `proxies` defines for a daemon, or for all daemons without their own
    /// settings. Programs read either the upper-case or the lower-case names.
    #[must_use]
    pub fn proxy_variables(&self, daemon: &str) -> Vec<(String, String)> {
        let proxies = &self.file["proxies"];
        let settings = proxies.get(daemon).unwrap_or(&proxies["default"]);
        let keys = ["httpProxy", "httpsProxy", "noProxy", "ftpProxy", "allProxy"];
        let names = ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "FTP_PROXY", "ALL_PROXY"];
        let mut variables = Vec::new();
        for (key, name) in keys.into_iter().zip(names) {
            if let Some(value) = settings[key].as_str().filter(|v| !v.is_empty()) {
                variables.push((name.to_owned(), value.to_owned()));
                variables.push((name.to_ascii_lowercase(), value.to_owned()));
            }
        }
        variables
    }

    /// Returns the HTTP headers that the user has configured for every request.
    #[must_use]
    pub fn headers(&self) -> Vec<(String, String)> {
        let all = self.file["HttpHeaders"].as_object();
        let one = |(k, v): (&String, &Value)| v.as_str().map(|v| (k.clone(), v.to_owned()));
        all.map(|m| m.iter().filter_map(one).filter(|(k, _)| !k.eq_ignore_ascii_case("user-agent")).collect())
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn config_with_invalid_utf8_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("config.json");
        std::fs::write(&path, b"{\"psFormat\": \"{{.Names}}\", \"owner\": \"Ren\xe9\"}").unwrap();
        let (config, warning) = ClientConfig::load(dir.path().to_owned());
        assert_eq!((config.text("psFormat"), config.text("owner"), warning), (Some("{{.Names}}"), Some("Ren\u{fffd}"), None));
        std::fs::write(&path, "\u{feff}{\"psFormat\": \"x\"}").unwrap();
        assert_eq!(ClientConfig::load(dir.path().to_owned()).0.text("psFormat"), Some("x"));
    }

    #[test]
    fn proxy_variables_depend_on_the_daemon() {
        let file = serde_json::json!({"proxies": {
            "default": {"httpProxy": "http://a:1", "noProxy": "localhost"}, "tcp://far:2375": {"httpsProxy": "http://b:2"}
        }});
        let config = ClientConfig { file, ..ClientConfig::default() };
        let variables = |daemon: &str| {
            let all = config.proxy_variables(daemon);
            all.into_iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
        };
        let default = "HTTP_PROXY=http://a:1 http_proxy=http://a:1 NO_PROXY=localhost no_proxy=localhost";
        assert_eq!(variables("unix:///run/skep/docker.sock"), default);
        assert_eq!(variables("tcp://far:2375"), "HTTPS_PROXY=http://b:2 https_proxy=http://b:2");
        assert_eq!(ClientConfig::default().proxy_variables("x"), []);
    }

    #[test]
    fn changing_config_keeps_other_settings_mode_and_link() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("config.json");
        change(dir.path(), |all| drop(all.insert("currentContext".into(), "far".into()))).unwrap();
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(
            (std::fs::read_to_string(&path).unwrap().as_str(), mode(&path)),
            ("{\n\t\"currentContext\": \"far\"\n}", 0o600)
        );
        // Through a symbolic link, with a custom mode and an unknown key.
        let real = dir.path().join("real.json");
        std::fs::write(&real, r#"{"psFormat":"x"}"#).unwrap();
        std::fs::set_permissions(&real, std::fs::Permissions::from_mode(0o640)).unwrap();
        std::fs::remove_file(&path).unwrap();
        std::os::unix::fs::symlink(&real, &path).unwrap();
        change(dir.path(), |all| drop(all.insert("a".into(), 1.into()))).unwrap();
        assert!(std::fs::symlink_metadata(&path).unwrap().is_symlink());
        assert_eq!((read_json(&real).unwrap(), mode(&real)), (serde_json::json!({"psFormat": "x", "a": 1}), 0o640));
        // An invalid file is left for the user to repair.
        std::fs::write(&real, "{").unwrap();
        assert!(change(dir.path(), |_| {}).unwrap_err().contains("config.json"));
        assert_eq!(std::fs::read_to_string(&real).unwrap(), "{");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 2);
    }
}
