//! Finds plugins as described in Docker's "Plugin discovery": `NAME.sock` in the socket directory, `NAME.spec` (an
//! address) or `NAME.json` (an address with TLS settings) in the specification directories.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use skep_http::tls::TlsSettings;
use skep_http::{HttpClient, Url};

/// Maximum number of plugins; a host has a handful.
const MAX_PLUGINS: usize = 100;

/// Directories with plugins.
#[derive(Debug, Clone)]
pub struct PluginDirs {
    /// Directory of sockets.
    pub sockets: PathBuf,
    /// Directories of specifications; the first one with a name takes precedence.
    pub specs: Vec<PathBuf>,
}

impl Default for PluginDirs {
    fn default() -> Self {
        Self {
            sockets: "/run/docker/plugins".into(),
            specs: vec!["/etc/docker/plugins".into(), "/usr/lib/docker/plugins".into()],
        }
    }
}

/// Address of a plugin.
#[derive(Debug, Clone, PartialEq, Eq)]
enum PluginAddress {
    Unix(PathBuf),
    Tcp(Url, TlsSettings),
}

/// Location of a plugin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PluginLocation {
    address: PluginAddress,
    /// Identifies the file that contains the address. If it changes, the plugin may be another one.
    file: (u64, i64, i64),
}

impl PluginLocation {
    pub(super) fn client(&self) -> HttpClient {
        match &self.address {
            PluginAddress::Unix(path) => HttpClient::unix(path.clone()),
            PluginAddress::Tcp(url, tls) => HttpClient::new(url.clone(), tls.clone()),
        }
    }

    /// Returns the address for messages.
    pub(super) fn shown(&self) -> String {
        match &self.address {
            PluginAddress::Unix(path) => path.display().to_string(),
            PluginAddress::Tcp(url, _) => url.to_string(),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Json {
    addr: String,
    #[serde(rename = "TLSConfig")]
    tls: Option<JsonTls>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct JsonTls {
    insecure_skip_verify: bool,
    #[serde(rename = "CAFile")]
    ca: String,
    #[serde(rename = "CertFile")]
    cert: String,
    #[serde(rename = "KeyFile")]
    key: String,
}

/// True if the text is a valid plugin name. Names become part of paths.
pub(super) fn is_name(name: &str) -> bool {
    name.len() <= 128
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-' | ':'))
}

fn address(text: &str, tls: Option<JsonTls>) -> Result<PluginAddress, String> {
    let text = text.trim();
    if let Some(path) = text.strip_prefix("unix://") {
        return if path.starts_with('/') {
            Ok(PluginAddress::Unix(path.into()))
        } else {
            Err(format!("{text:?} is not an absolute path"))
        };
    }
    let rest = text.strip_prefix("tcp://").map(|rest| format!("{}://{rest}", if tls.is_some() { "https" } else { "http" }));
    let url = Url::read(rest.as_deref().unwrap_or(text))?;
    let path = |p: String| (!p.is_empty()).then(|| PathBuf::from(p));
    let tls = tls.unwrap_or_default();
    let own = path(tls.cert).zip(path(tls.key));
    Ok(PluginAddress::Tcp(
        url,
        TlsSettings { ca: path(tls.ca), own, skip_verify: tls.insecure_skip_verify, ..TlsSettings::default() },
    ))
}

impl PluginDirs {
    /// Finds a plugin by name; `None` if it does not exist.
    ///
    /// # Errors
    /// The cause, if its specification is invalid.
    pub(super) fn find(&self, name: &str) -> Result<Option<PluginLocation>, String> {
        if !is_name(name) {
            return Ok(None);
        }
        let file = |path: &Path| path.metadata().ok().map(|m| (m.ino(), m.mtime(), m.mtime_nsec()));
        for socket in [self.sockets.join(format!("{name}.sock")), self.sockets.join(name).join(format!("{name}.sock"))] {
            if let Some(file) = file(&socket) {
                return Ok(Some(PluginLocation { address: PluginAddress::Unix(socket), file }));
            }
        }
        for (dir, end) in self.specs.iter().flat_map(|d| [(d, "spec"), (d, "json")]) {
            let path = dir.join(format!("{name}.{end}"));
            let Some(file) = file(&path) else { continue };
            let bad = |why: String| format!("read {}: {why}", path.display());
            let text = std::fs::read_to_string(&path).map_err(|e| bad(e.to_string()))?;
            let address = if end == "spec" {
                address(&text, None)
            } else {
                serde_json::from_str::<Json>(&text).map_err(|e| e.to_string()).and_then(|j| address(&j.addr, j.tls))
            };
            return Ok(Some(PluginLocation { address: address.map_err(bad)?, file }));
        }
        Ok(None)
    }

    /// Lists the names of all plugins. Files that do not belong to a plugin are detected later, when it is activated.
    pub(super) fn names(&self) -> Vec<String> {
        let entries = |dir: &Path| -> io::Result<Vec<String>> {
            let all = std::fs::read_dir(dir)?.flatten();
            Ok(all.filter_map(|e| e.file_name().into_string().ok()).collect())
        };
        // A missing directory is empty.
        let mut out: Vec<String> = entries(&self.sockets)
            .unwrap_or_default()
            .into_iter()
            .filter_map(|n| match n.strip_suffix(".sock") {
                Some(name) => Some(name.to_owned()),
                None => self.sockets.join(&n).join(format!("{n}.sock")).exists().then_some(n),
            })
            .collect();
        for dir in &self.specs {
            let names = entries(dir).unwrap_or_default();
            out.extend(names.iter().filter_map(|n| n.strip_suffix(".spec").or(n.strip_suffix(".json"))).map(str::to_owned));
        }
        out.retain(|n| is_name(n));
        out.sort();
        out.dedup();
        out.truncate(MAX_PLUGINS);
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plugins_are_found_in_dockers_directories() {
        let root = std::env::temp_dir().join(format!("skep-plugins-{}", std::process::id()));
        let dirs = PluginDirs { sockets: root.join("run"), specs: vec![root.join("etc"), root.join("lib")] };
        assert_eq!((dirs.names(), dirs.find("a")), (vec![], Ok(None)));
        for dir in ["run/nested", "etc", "lib"] {
            std::fs::create_dir_all(root.join(dir)).expect("made");
        }
        let write = |at: &str, text: &str| std::fs::write(root.join(at), text).expect("written");
        write("run/plain.sock", "");
        write("run/nested/nested.sock", "");
        write("etc/plain.spec", "tcp://h:1");
        write("etc/remote.spec", "tcp://h:8080\n");
        write("lib/secure.json", r#"{"Name":"x","Addr":"tcp://h:1","TLSConfig":{"CAFile":"/ca","InsecureSkipVerify":false}}"#);
        write("lib/odd.spec", "what");
        write("lib/.hidden.spec", "tcp://h:1");
        assert_eq!(dirs.names(), ["nested", "odd", "plain", "remote", "secure"]);
        let shown = |name: &str| dirs.find(name).map(|p| p.expect("found").shown());
        assert_eq!(shown("plain"), Ok(root.join("run/plain.sock").display().to_string()));
        assert_eq!(shown("nested"), Ok(root.join("run/nested/nested.sock").display().to_string()));
        assert_eq!((shown("remote").as_deref(), shown("secure").as_deref()), (Ok("http://h:8080/"), Ok("https://h:1/")));
        assert!(dirs.find("odd").expect_err("no address").contains("odd.spec"));
        assert_eq!((dirs.find("../etc/plain"), dirs.find("")), (Ok(None), Ok(None)));
        std::fs::remove_dir_all(&root).expect("removed");
    }
}
