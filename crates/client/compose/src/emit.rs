//! Prints a merged file in the form of `docker stack config`: with the same order of keys, omitted defaults, units and quotes.

mod order;
mod scalar;

use std::borrow::Cow;
use std::fmt::Write as _;

use skep_units::{duration, size};

use order::fields;

use crate::interpolate::Variables;
use crate::node::{Map, Value, YamlNode};

/// Version that Docker's client prints for every file.
const VERSION: &str = "3.13";

/// Returns the text of a merged file. `variables` are those of the caller.
pub(crate) fn yaml(root: &YamlNode, variables: &Variables) -> String {
    let mut out = String::new();
    if root.get("version").is_some() || !would_change(root, variables) {
        let _ = writeln!(out, "version: \"{VERSION}\"");
    }
    match root.get("services") {
        Some(services) if !is_empty(&services.value) => {
            out.push_str("services:\n");
            mapping(services, &mut vec!["services"], 2, &mut out);
        }
        _ => out.push_str("services: {}\n"),
    }
    for (key, entry) in fields(root, &[]) {
        if !matches!(key.as_str(), "version" | "services") {
            field(key, &entry.node, &mut Vec::new(), 0, &mut out);
        }
    }
    out
}

/// Returns the text of a file in the format of the Compose Specification, with its name first.
pub(crate) fn without_version(root: &YamlNode) -> String {
    let mut out = String::new();
    let mut sections: Vec<_> = root.entries().collect();
    sections.sort_by_key(|(key, _)| !matches!(key.as_str(), "name" | "services"));
    for (key, entry) in sections {
        field(key, &entry.node, &mut Vec::new(), 0, &mut out);
    }
    out
}

/// True if a version would change the meaning of the file: an empty variable of a service then has the value of the caller's variable.
fn would_change(root: &YamlNode, variables: &Variables) -> bool {
    let services = root.get("services").into_iter().flat_map(YamlNode::entries);
    let mut environment = services.filter_map(|(_, entry)| entry.node.get("environment")).flat_map(YamlNode::entries);
    let is_set = |name: &String| variables.get(name).is_some_and(|value| !value.is_empty());
    environment.any(|(name, entry)| matches!(&entry.node.value, Value::Str(text) if text.is_empty()) && is_set(name))
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Str(text) => text.is_empty(),
        Value::List(items) => items.is_empty(),
        Value::Map(map) => map.is_empty(),
        Value::Bool(_) | Value::Int(_) | Value::Float(_) => false,
    }
}

/// Returns true if Docker omits the field because it has its default value. A mapping is only passed if it has no fields to print.
fn is_omitted(path: &[&str], value: &Value) -> bool {
    let Some((key, parent)) = path.split_last() else { return false };
    // The keys of these mappings are names, not fields.
    let is_named =
        matches!(parent, [_] | [_, _, "networks" | "ulimits" | "environment" | "labels" | "sysctls" | "annotations"])
            || matches!(parent.last(), Some(&("options" | "driver_opts" | "labels" | "args")));
    if is_named || path.iter().any(|key| key.starts_with("x-")) {
        return false;
    }
    match value {
        Value::Map(_) => !matches!(
            *key,
            "healthcheck"
                | "logging"
                | "update_config"
                | "rollback_config"
                | "restart_policy"
                | "limits"
                | "reservations"
                | "bind"
                | "volume"
                | "tmpfs"
        ),
        Value::Bool(false) => matches!(
            *key,
            "privileged" | "read_only" | "stdin_open" | "tty" | "disable" | "external" | "internal" | "attachable" | "nocopy"
        ),
        Value::Int(0) => matches!(*key, "pids" | "max_replicas_per_node" | "size" | "published"),
        Value::Float(ratio) => *key == "max_failure_ratio" && *ratio == 0.0,
        Value::Str(text) if text == "0s" => matches!(parent.last(), Some(&("update_config" | "rollback_config"))),
        value => is_empty(value),
    }
}

/// Converts a value to the form that Docker prints: durations as in Go, sizes in bytes, and numbers in text fields as strings.
/// Values that contain variables are not changed.
fn printed<'a>(path: &[&str], value: &'a Value) -> Cow<'a, Value> {
    let text = match value {
        Value::Str(text) => text.clone(),
        Value::Int(number) => number.to_string(),
        Value::Float(number) => number.to_string(),
        // Docker prints networks and volumes without settings as empty mappings.
        Value::Null if matches!(path, ["networks" | "volumes", _]) => return Cow::Owned(Value::Map(Map::new())),
        _ => return Cow::Borrowed(value),
    };
    let new = match path {
        ["services", _, "stop_grace_period"]
        | ["services", _, "healthcheck", "interval" | "timeout" | "start_period" | "start_interval"]
        | ["services", _, "deploy", "update_config" | "rollback_config", "delay" | "monitor"]
        | ["services", _, "deploy", "restart_policy", "delay" | "window"] => {
            duration::parse(&text).ok().map(|nanos| Value::Str(duration::format(nanos)))
        }
        ["services", _, "deploy", "resources", _, "memory"] => {
            size::parse(&text).ok().map(|bytes| Value::Str(bytes.to_string()))
        }
        ["services", _, "volumes", _, "tmpfs", "size"] => size::parse(&text).ok().map(Value::Int),
        ["services", _, "deploy", "resources", _, "cpus"] | ["services", _, "expose", _] => Some(Value::Str(text)),
        _ => None,
    };
    new.map_or(Cow::Borrowed(value), Cow::Owned)
}

fn mapping<'a>(node: &'a YamlNode, path: &mut Vec<&'a str>, indent: usize, out: &mut String) {
    for (key, entry) in fields(node, path) {
        field(key, &entry.node, path, indent, out);
    }
}

/// Prints a key with its value, unless Docker omits it.
fn field<'a>(key: &'a str, node: &'a YamlNode, path: &mut Vec<&'a str>, indent: usize, out: &mut String) {
    path.push(key);
    let nested = collection(node, path, indent + 2);
    let value = printed(path, &node.value);
    if !nested.is_empty() {
        let _ = write!(out, "{:indent$}{}:\n{nested}", "", scalar::key(key));
    } else if !is_omitted(path, &value) {
        let _ = writeln!(out, "{:indent$}{}: {}", "", scalar::key(key), scalar::value(&value, indent));
    }
    path.pop();
}

/// Returns the lines of a list or mapping. They are empty for scalars, and if all fields are omitted.
fn collection<'a>(node: &'a YamlNode, path: &mut Vec<&'a str>, indent: usize) -> String {
    let mut out = String::new();
    mapping(node, path, indent, &mut out);
    path.push("[]");
    for item in node.items() {
        // The first line of a nested list or mapping is on the same line as the dash.
        let nested = collection(item, path, indent + 2);
        let text = if nested.is_empty() { scalar::value(&printed(path, &item.value), indent) + "\n" } else { nested };
        let _ = write!(out, "{:indent$}- {}", "", text.trim_start_matches(' '));
    }
    path.pop();
    out
}
