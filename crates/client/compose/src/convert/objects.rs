//! Converts networks, secrets and configs.

use serde_json::Value as JsonValue;
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::{JsonObject, StackBuilder, flag, pairs, text};
use crate::limits;
use crate::node::YamlNode;
use crate::stack::{Data, Object, Stack, StackNetwork};

/// Number of hash iterations for the digest of a secret. The digest is part of names and labels, which more users can
/// see than the secret itself, so finding weak passwords by trial must be expensive. The cost is one or two
/// milliseconds per secret and deploy.
const ROUNDS: usize = 10_000;
/// Number of digits of the digest in the name of a version.
const SHORT: usize = 8;
/// Maximum length of the name of a secret or config in bytes, as in Docker.
const NAME_LENGTH: usize = 64;

/// Returns the name for a version of a secret or config: `<name>_<first 8 digits of the digest>`. The name is shortened
/// if necessary.
///
/// The first version has the plain name, as with Docker's client. The content of a secret or config cannot be changed.
/// If the file changes, the caller therefore creates a new object with this name, updates the services to use it, and
/// removes old versions that are no longer in use.
#[must_use]
pub fn version_name(name: &str, digest: &str) -> String {
    let short: String = digest.chars().take(SHORT).collect();
    let kept: String = name.chars().take(NAME_LENGTH - SHORT - 1).collect();
    format!("{kept}_{short}")
}

/// Returns the name in the swarm for the key of a service or network. Compose accepts any key, but this name is a label in DNS.
#[must_use]
pub fn swarm_name(stack: &str, key: &str) -> String {
    let plain = key.replace('.', "-");
    let room = super::NAME_LENGTH.saturating_sub(stack.len() + 1);
    if plain.len() <= room && plain.ends_with(|c: char| c.is_ascii_alphanumeric()) {
        return format!("{stack}_{plain}");
    }
    let start: String = plain.chars().take(room.saturating_sub(SHORT + 1)).collect();
    format!("{stack}_{start}-{}", &digest("", key.as_bytes(), 1)[..SHORT])
}

pub(crate) fn secret_digest(name: &str, bytes: &[u8]) -> String {
    digest(name, bytes, ROUNDS)
}

/// Returns a digest that identifies the content. It depends on the name, too, so that equal secrets with different
/// names have different digests.
fn digest(name: &str, bytes: &[u8], rounds: usize) -> String {
    let mut hash = Sha256::new();
    hash.update((name.len() as u64).to_be_bytes());
    hash.update(name.as_bytes());
    hash.update(bytes);
    let mut state = hash.finalize();
    for _ in 1..rounds {
        let mut hash = Sha256::new();
        hash.update(state);
        state = hash.finalize();
    }
    hex::encode(state)
}

impl StackBuilder<'_> {
    /// Returns the name of a secret or config in the swarm. `None` if the file does not define it.
    pub(super) fn object_name(&self, kind: &str, key: &str) -> Option<String> {
        let node = &self.project.root.get(kind)?.map()?.get(key)?.node;
        let given = text(node, "name").map(str::to_owned);
        Some(given.unwrap_or_else(|| if external(node) { key.to_owned() } else { self.scoped(key) }))
    }

    /// Returns the secrets or configs that belong to the stack. External ones are omitted.
    pub(super) fn objects(&mut self, kind: &str) -> Vec<Object> {
        let mut made: Vec<Object> = Vec::new();
        let Some(section) = self.project.root.get(kind) else { return made };
        for (key, entry) in section.entries() {
            let node = &entry.node;
            if external(node) {
                continue;
            }
            let path = format!("{kind}.{key}");
            let Some(name) = self.object_name(kind, key) else { continue };
            self.check_object_name(&name, &path, &entry.key_at);
            let mut body = JsonObject::default();
            body.put("Name", name.clone()).put("Labels", self.labels(node));
            body.maybe("Templating", text(node, "template_driver").map(|driver| json!({"Name": driver})));
            let data = match text(node, "driver") {
                Some(driver) => {
                    let mut settings = JsonObject::default();
                    settings.put("Name", driver).filled("Options", pairs(node, "driver_opts"));
                    body.put("Driver", settings.done());
                    None
                }
                None => self.data(kind, &name, key, node),
            };
            made.push(Object { name, key: key.clone(), position: entry.key_at.clone(), body: body.done(), data });
        }
        made.sort_by(|a, b| a.name.cmp(&b.name));
        made
    }

    fn check_object_name(&mut self, name: &str, path: &str, at: &crate::report::SourcePosition) {
        let inner = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        let ends = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
        let good =
            name.len() <= NAME_LENGTH && name.chars().all(inner) && ends(name.chars().next()) && ends(name.chars().next_back());
        if !good {
            let text = "only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]";
            self.report.error(at, format!("{path}: invalid name {name:?}, {text}"));
        }
    }

    /// Reads the content of a secret or config.
    fn data(&mut self, kind: &str, name: &str, key: &str, node: &YamlNode) -> Option<Data> {
        let path = format!("{kind}.{key}");
        let what = kind.trim_end_matches('s');
        let (most, rounds) = if kind == "secrets" { (limits::SECRET_BYTES, ROUNDS) } else { (limits::CONFIG_BYTES, 1) };
        let sources = ["file", "environment", "content"].map(|k| node.get(k));
        let (bytes, at) = match sources {
            [Some(file), None, None] => {
                let shown = file.str().unwrap_or_default();
                let read = self.files.read(std::path::Path::new(shown), most);
                let cause = match read {
                    Ok(Some(bytes)) => Ok(bytes),
                    Ok(None) => Err(format!("{path}.file: open {shown}: no such file or directory")),
                    Err(cause) => Err(format!("{path}.file: read {shown}: {cause}")),
                };
                match cause {
                    Ok(bytes) => (bytes, &file.at),
                    Err(text) => {
                        self.report.error(&file.at, text);
                        return None;
                    }
                }
            }
            [None, Some(variable), None] => {
                let variable_name = variable.str().unwrap_or_default();
                match self.project.variables.get(variable_name) {
                    Some(value) => (value.clone().into_bytes(), &variable.at),
                    None => {
                        let text = format!("{path}.environment: environment variable {variable_name:?} is not set");
                        self.report.error(&variable.at, text);
                        return None;
                    }
                }
            }
            [None, None, Some(content)] => (content.scalar().unwrap_or_default().into_bytes(), &content.at),
            [None, None, None] => {
                let text = format!("{path}: no content: set file, environment or external");
                self.report.error(&node.at, text);
                return None;
            }
            _ => {
                self.report.error(&node.at, format!("{path}: file, environment and content are mutually exclusive"));
                return None;
            }
        };
        if bytes.is_empty() || bytes.len() > most {
            let text = format!("{what} data must be larger than 0 and less than {} bytes", most + 1);
            self.report.error(at, format!("{path}: {text}"));
            return None;
        }
        let digest = digest(name, &bytes, rounds);
        Some(Data { bytes, digest })
    }

    pub(super) fn external_volumes(&self) -> Vec<(String, crate::report::SourcePosition)> {
        let all =
            self.project.root.get("volumes").into_iter().flat_map(YamlNode::entries).filter(|(_, one)| external(&one.node));
        all.map(|(key, one)| (text(&one.node, "name").unwrap_or(key).to_owned(), one.key_at.clone())).collect()
    }

    /// Returns the name of a network in the swarm. `None` if the file does not define it.
    pub(super) fn network_name(&self, key: &str) -> Option<String> {
        let Some(entry) = self.project.root.get("networks").and_then(|n| n.map()?.get(key)) else {
            return (key == "default").then(|| self.scoped(key));
        };
        let given = text(&entry.node, "name").map(str::to_owned);
        Some(given.unwrap_or_else(|| if external(&entry.node) { key.to_owned() } else { self.scoped_label(key) }))
    }

    /// Adds the networks that services use to the stack.
    pub(super) fn finish_networks(&mut self, stack: &mut Stack) {
        let used = std::mem::take(&mut self.networks);
        for (key, position) in used {
            let Some(name) = self.network_name(&key) else { continue };
            let entry = self.project.root.get("networks").and_then(|n| n.map()?.get(&key));
            let none = YamlNode::new(&position, crate::node::Value::Null);
            let node = entry.map_or(&none, |e| &e.node);
            let position = entry.map_or(&position, |e| &e.key_at);
            if external(node) {
                stack.external_networks.push((name, position.clone()));
                continue;
            }
            self.dns_name(&name, &format!("networks.{key}"), position);
            let body = self.network(&name, node);
            stack.networks.push(StackNetwork { name, key, body });
        }
        stack.networks.sort_by(|a, b| a.name.cmp(&b.name));
        stack.external_networks.sort();
        stack.external_networks.dedup_by(|a, b| a.0 == b.0);
    }

    fn network(&mut self, name: &str, node: &YamlNode) -> JsonValue {
        let mut body = JsonObject::default();
        body.put("Name", name).put("Driver", text(node, "driver").filter(|d| !d.is_empty()).unwrap_or("overlay"));
        body.put("Labels", self.labels(node)).filled("Options", pairs(node, "driver_opts"));
        body.non_default("Internal", flag(node, "internal")).non_default("Attachable", flag(node, "attachable"));
        body.maybe("EnableIPv4", flag(node, "enable_ipv4")).maybe("EnableIPv6", flag(node, "enable_ipv6"));
        if let Some(ipam) = node.get("ipam") {
            let mut settings = JsonObject::default();
            settings.maybe("Driver", text(ipam, "driver")).filled("Options", pairs(ipam, "options"));
            let mut pools = Vec::new();
            for pool in ipam.get("config").map(YamlNode::items).unwrap_or_default() {
                let mut made = JsonObject::default();
                made.maybe("Subnet", text(pool, "subnet")).maybe("IPRange", text(pool, "ip_range"));
                made.maybe("Gateway", text(pool, "gateway")).filled("AuxiliaryAddresses", pairs(pool, "aux_addresses"));
                pools.push(made.done());
            }
            settings.filled("Config", pools);
            body.filled("IPAM", settings.done());
        }
        body.done()
    }
}

fn external(node: &YamlNode) -> bool {
    flag(node, "external") == Some(true)
}
