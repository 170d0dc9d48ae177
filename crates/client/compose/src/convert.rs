//! Converts a merged tree to request bodies of the Engine API.
//!
//! Lists are sorted if their order has no meaning, so that deploying the same files again changes nothing.

mod deploy;
mod mounts;
mod objects;
mod service;
mod settings;

use std::collections::BTreeMap;

use serde_json::{Map as Json, Value as JsonValue};

pub(crate) use objects::secret_digest;
pub use objects::{swarm_name, version_name};
pub(crate) use settings::device;

use crate::load::{FileReader, Project};
use crate::node::{Value, YamlNode};
use crate::report::{FileErrors, ProblemReport, SourcePosition};
use crate::stack::{PullPolicy, Stack, StackService};
use crate::{adapt, dependencies};

/// Label with the name of the stack that an object belongs to.
const NAMESPACE: &str = "com.docker.stack.namespace";
/// Label of a service with its image reference, as written in the file.
const IMAGE: &str = "com.docker.stack.image";
/// Maximum length of service and network names, which are DNS labels.
const NAME_LENGTH: usize = 63;

impl Project {
    /// Creates the stack with the given name. Reads the files of secrets and configs.
    ///
    /// # Errors
    /// Returns all errors. An invalid stack name is reported at the beginning of the first file.
    pub fn stack(&self, name: &str, files: &dyn FileReader) -> Result<Stack, FileErrors> {
        let mut builder =
            StackBuilder { project: self, stack: name, files, report: ProblemReport::default(), networks: BTreeMap::new() };
        if let Err(text) = check_name(name) {
            builder.report.error(&self.root.at, text);
        }
        if !self.interpolated {
            builder.report.error(&self.root.at, "cannot create a stack without variable substitution");
        }
        self.warnings.iter().for_each(|w| builder.report.warn(w.clone()));
        let mut stack = Stack {
            name: name.to_owned(),
            networks: Vec::new(),
            external_networks: Vec::new(),
            external_volumes: builder.external_volumes(),
            secrets: builder.objects("secrets"),
            configs: builder.objects("configs"),
            services: builder.services(),
            warnings: Vec::new(),
        };
        builder.finish_networks(&mut stack);
        stack.warnings = builder.report.finish()?;
        Ok(stack)
    }
}

/// Validates the name of a stack.
///
/// # Errors
/// Returns Docker's error text.
pub fn check_name(name: &str) -> Result<(), String> {
    let blank = name.trim_matches(|c: char| c.is_whitespace() || matches!(c, '"' | '\'')).is_empty();
    if blank { Err(format!("invalid stack name: {name:?}")) } else { Ok(()) }
}

/// Converts a project to a stack.
struct StackBuilder<'a> {
    project: &'a Project,
    stack: &'a str,
    files: &'a dyn FileReader,
    report: ProblemReport,
    /// Networks that services use: key in the file, and position where it is first used.
    networks: BTreeMap<String, SourcePosition>,
}

/// Builds a JSON object without absent fields.
#[derive(Default)]
struct JsonObject(Json<String, JsonValue>);

impl JsonObject {
    fn put(&mut self, key: &str, value: impl Into<JsonValue>) -> &mut Self {
        self.0.insert(key.to_owned(), value.into());
        self
    }

    /// Adds a field if it has a value.
    fn maybe(&mut self, key: &str, value: Option<impl Into<JsonValue>>) -> &mut Self {
        if let Some(value) = value {
            self.put(key, value);
        }
        self
    }

    /// Adds a field unless it is absent or has the default value of its type: false, 0 or an empty string.
    fn non_default(&mut self, key: &str, value: Option<impl Into<JsonValue>>) -> &mut Self {
        let value = value.map(Into::into).filter(|value: &JsonValue| {
            *value != JsonValue::Bool(false) && value.as_f64() != Some(0.0) && value.as_str() != Some("")
        });
        self.maybe(key, value)
    }

    /// Adds a list or an object unless it is empty.
    fn filled(&mut self, key: &str, value: impl Into<JsonValue>) -> &mut Self {
        let value = value.into();
        let empty = value.as_array().is_some_and(Vec::is_empty) || value.as_object().is_some_and(Json::is_empty);
        if !empty {
            self.put(key, value);
        }
        self
    }

    fn done(self) -> JsonValue {
        JsonValue::Object(self.0)
    }
}

/// Returns a string field.
fn text<'a>(node: &'a YamlNode, key: &str) -> Option<&'a str> {
    node.get(key)?.str()
}

/// Returns a boolean field.
fn flag(node: &YamlNode, key: &str) -> Option<bool> {
    match node.get(key)?.value {
        Value::Bool(value) => Some(value),
        _ => None,
    }
}

/// Returns the file mode.
fn mode(node: &YamlNode) -> Option<u32> {
    match node.get("mode")?.value {
        Value::Int(mode) => u32::try_from(mode).ok(),
        _ => None,
    }
}

/// Returns the scalars of a list as strings.
fn texts(node: &YamlNode, key: &str) -> Vec<String> {
    node.get(key).map(YamlNode::items).unwrap_or_default().iter().filter_map(YamlNode::scalar).collect()
}

/// Returns the scalars of a mapping as strings.
fn pairs(node: &YamlNode, key: &str) -> Json<String, JsonValue> {
    let entries = node.get(key).into_iter().flat_map(YamlNode::entries);
    entries.map(|(k, e)| (k.clone(), JsonValue::String(e.node.scalar().unwrap_or_default()))).collect()
}

impl StackBuilder<'_> {
    /// Returns the name of an object in the swarm: `<stack>_<key>`.
    fn scoped(&self, key: &str) -> String {
        format!("{}_{key}", self.stack)
    }

    /// Returns the name of a service or network in the swarm.
    fn scoped_label(&self, key: &str) -> String {
        if self.project.is_compose { swarm_name(self.stack, key) } else { self.scoped(key) }
    }

    /// Returns the labels from the file and the label of the stack.
    fn labels(&self, node: &YamlNode) -> Json<String, JsonValue> {
        let mut labels = pairs(node, "labels");
        labels.insert(NAMESPACE.to_owned(), JsonValue::String(self.stack.to_owned()));
        labels
    }

    /// Returns a non-negative integer.
    fn number(&mut self, node: &YamlNode, key: &str, path: &str) -> Option<u64> {
        let node = node.get(key)?;
        let Value::Int(number) = node.value else { return None };
        let positive = u64::try_from(number).ok();
        if positive.is_none() {
            self.report.error(&node.at, format!("{path}.{key} must be 0 or more, not {number}"));
        }
        positive
    }

    /// Returns a duration in nanoseconds.
    fn duration(&mut self, node: &YamlNode, key: &str, path: &str) -> Option<i64> {
        let node = node.get(key)?;
        let text = node.str()?;
        let read = skep_units::duration::parse(text).ok().filter(|nanos| *nanos >= 0);
        if read.is_none() {
            let cause = format!("time: invalid duration {text:?} (write 30s, 1m30s or 2h)");
            self.report.error(&node.at, format!("{path}.{key} must be a duration: {cause}"));
        }
        read
    }

    /// Returns a size in bytes.
    fn bytes(&mut self, node: &YamlNode, key: &str, path: &str) -> Option<i64> {
        let node = node.get(key)?;
        let text = node.scalar()?;
        let read = skep_units::size::parse(&text).ok();
        if read.is_none() {
            self.report.error(&node.at, format!("{path}.{key}: invalid size: '{text}' (write 512M or 2G)"));
        }
        read
    }

    /// Returns a number of CPUs in nano-CPUs.
    fn cpus(&mut self, node: &YamlNode, key: &str, path: &str) -> Option<i64> {
        let node = node.get(key)?;
        let text = node.scalar()?;
        let read = skep_units::parse_cpus(&text).ok();
        if read.is_none() {
            self.report.error(&node.at, format!("{path}.{key}: failed to parse {text:?} as a number of CPUs"));
        }
        read
    }

    /// Returns one of several keywords, ignoring case.
    fn word(&mut self, node: &YamlNode, key: &str, path: &str, words: &[&str]) -> Option<String> {
        let node = node.get(key)?;
        let word = node.str()?.to_ascii_lowercase();
        if words.contains(&word.as_str()) {
            return Some(word);
        }
        self.report.error(&node.at, format!("{path}.{key} must be one of {}, not {word:?}", words.join(", ")));
        None
    }

    /// Checks that a name is valid for a service or network.
    fn dns_name(&mut self, name: &str, what: &str, at: &SourcePosition) {
        let parts = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
        let ends = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
        if name.chars().count() > NAME_LENGTH {
            self.report.error(at, format!("{what}: name must be 63 characters or fewer: {name}"));
        } else if !(name.chars().all(parts) && ends(name.chars().next()) && ends(name.chars().next_back())) {
            self.report.error(at, format!("{what}: name must be valid as a DNS name component: {name}"));
        }
    }

    fn services(&mut self) -> Vec<StackService> {
        let Some(services) = self.project.root.get("services") else { return Vec::new() };
        let is_compose = self.project.is_compose;
        let mut graph = if is_compose { dependencies::graph(&self.project.root, &mut self.report) } else { BTreeMap::new() };
        let stages = dependencies::stages(&graph, &mut self.report);
        let mut made = Vec::new();
        for (key, entry) in services.entries() {
            let name = self.scoped_label(key);
            self.dns_name(&name, &format!("services.{key}"), &entry.key_at);
            let body = self.service(key, &name, &entry.node);
            let image = text(&entry.node, "image").unwrap_or_default().to_owned();
            let replicas = entry.node.get("deploy").and_then(|deploy| deploy.get("replicas"));
            let has_replicas = replicas.or_else(|| entry.node.get("scale")).is_some();
            let mut dependencies = graph.remove(key).unwrap_or_default();
            dependencies.iter_mut().for_each(|dependency| dependency.service = self.scoped_label(&dependency.service));
            let sources = entry.node.list("volumes").iter().filter_map(|mount| mount.get("source"));
            made.push(StackService {
                name,
                key: key.clone(),
                image,
                position: entry.key_at.clone(),
                has_replicas,
                dependencies,
                stage: stages.get(key).copied().unwrap_or(0),
                written_paths: sources.clone().filter(|source| source.was_writable).filter_map(YamlNode::scalar).collect(),
                relative_paths: sources.filter(|source| source.was_relative).filter_map(YamlNode::scalar).collect(),
                pull: if is_compose { adapt::pull_policy(&entry.node) } else { PullPolicy::Always },
                body,
            });
        }
        made.sort_by(|a, b| a.name.cmp(&b.name));
        for [one, other] in made.array_windows().filter(|[one, other]| one.name == other.name) {
            self.report.error(
                &other.position,
                format!("services {} and {} would both be {}: rename one", one.key, other.key, one.name),
            );
        }
        made
    }
}
