//! Merges files as the Compose Specification defines it: mappings are merged, scalars replaced, and lists appended.
//! Items that have an identity, such as the target of a mount, replace the earlier item with the same identity. Both
//! trees must be in long form.

use crate::node::{MappingEntry, Merge, Value, YamlNode};

/// Merges a file into `base`.
pub(crate) fn merge(base: &mut YamlNode, over: YamlNode) {
    merge_at(base, over, &mut Vec::new());
}

/// Merges a service into the service that it extends.
pub(crate) fn merge_service(base: &mut YamlNode, over: YamlNode) {
    merge_at(base, over, &mut vec!["services".to_owned(), String::new()]);
}

/// Removes values with the tag `!reset` that had no earlier value to remove.
pub(crate) fn without_resets(node: &mut YamlNode) {
    match &mut node.value {
        Value::Map(map) => {
            map.retain(|_, e| e.node.merge != Merge::Reset);
            map.values_mut().for_each(|e| without_resets(&mut e.node));
        }
        Value::List(items) => {
            items.retain(|n| n.merge != Merge::Reset);
            items.iter_mut().for_each(without_resets);
        }
        _ => {}
    }
}

fn merge_at(base: &mut YamlNode, over: YamlNode, path: &mut Vec<String>) {
    let names: Vec<&str> = path.iter().map(String::as_str).collect();
    // An earlier `!reset` that had nothing to remove must not remove this value.
    if over.merge != Merge::Default || base.merge == Merge::Reset || replaces(&names, base, &over) {
        *base = over;
        return;
    }
    let identity = identity(&names);
    match (&mut base.value, over.value) {
        (Value::Map(below), Value::Map(above)) => {
            base.was_list |= matches!(names[..], ["services", _, "environment"]);
            for (key, entry) in above {
                match below.get_mut(&key) {
                    _ if entry.node.merge == Merge::Reset => {
                        below.remove(&key);
                    }
                    Some(old) => {
                        path.push(key);
                        let MappingEntry { key_at, node } = entry;
                        old.key_at = key_at;
                        merge_at(&mut old.node, node, path);
                        path.pop();
                    }
                    None => {
                        below.insert(key, entry);
                    }
                }
            }
        }
        (Value::List(below), Value::List(above)) => {
            append(below, above, identity);
            if let Some(key) = sort_key(&names) {
                below.sort_by_key(|item| order(item, key));
            }
        }
        // A network or service without settings keeps the earlier ones.
        (Value::Map(_), Value::Null) => {}
        (_, value) => *base = YamlNode::new(&over.at, value),
    }
}

/// Function that returns the identity of a list item.
type ItemIdentity = fn(&YamlNode) -> Option<String>;

/// Returns true if the later value replaces the earlier one completely.
fn replaces(path: &[&str], base: &YamlNode, over: &YamlNode) -> bool {
    match path {
        ["services", _, "command" | "entrypoint"] | ["services", _, "healthcheck", "test"] => true,
        // The options are only valid for their own driver.
        ["services", _, "logging"] => over.get("driver").is_some_and(|d| base.get("driver").is_some_and(|b| !b.same(d))),
        ["services", _, "ulimits", _] => true,
        _ => false,
    }
}

/// Returns the function for the identity of list items. `None` if items are identified by their value.
fn identity(path: &[&str]) -> Option<ItemIdentity> {
    match path {
        // A published port can lead to only one target port.
        ["services", _, "ports"] => Some(|n| {
            let part = |key| n.get(key).and_then(YamlNode::scalar).unwrap_or_default();
            let target = if n.get("published").is_some() { String::new() } else { part("target") };
            Some([part("host_ip"), part("published"), target, part("protocol")].join("|"))
        }),
        ["services", _, "volumes"] => Some(|n| Some(n.get("target")?.str()?.trim_end_matches('/').to_owned())),
        ["services", _, "tmpfs"] => Some(|n| Some(n.str()?.split(':').next()?.trim_end_matches('/').to_owned())),
        ["services", _, "devices"] => Some(|n| Some(crate::convert::device(n).1.to_owned())),
        ["services", _, "secrets"] => Some(|n| file_target("secrets", n)),
        ["services", _, "configs"] => Some(|n| file_target("configs", n)),
        ["services", _, "env_file"] => Some(|n| n.get("path").and_then(YamlNode::scalar)),
        _ => None,
    }
}

/// Returns the key by which Docker's client sorts a list after merging it. `None` if the list keeps its order.
fn sort_key(path: &[&str]) -> Option<&'static str> {
    match path {
        ["services", _, "ports"] => Some("published"),
        ["services", _, "volumes"] => Some("target"),
        ["services", _, "secrets" | "configs"] => Some("source"),
        _ => None,
    }
}

/// Returns the value of a key for sorting: numbers first, in numerical order.
fn order(item: &YamlNode, key: &str) -> (i64, String) {
    match item.get(key).map(|n| &n.value) {
        Some(Value::Int(number)) => (*number, String::new()),
        Some(Value::Str(text)) => (i64::MAX, text.clone()),
        _ => (0, String::new()),
    }
}

/// Appends items to a list. Items that are already in the list are omitted; an item with the same identity as an
/// earlier one replaces it.
fn append(below: &mut Vec<YamlNode>, above: Vec<YamlNode>, identity: Option<ItemIdentity>) {
    use std::collections::BTreeMap;
    let key = |n: &YamlNode| identity.map_or_else(|| n.scalar(), |of| of(n));
    let mut known: BTreeMap<String, usize> = BTreeMap::new();
    for (at, node) in below.iter().enumerate() {
        if let Some(key) = key(node) {
            known.entry(key).or_insert(at);
        }
    }
    for node in above {
        match key(&node).map(|k| (known.get(&k).copied(), k)) {
            Some((Some(at), _)) => {
                if let Some(slot) = below.get_mut(at) {
                    *slot = node;
                }
            }
            Some((None, key)) => {
                known.insert(key, below.len());
                below.push(node);
            }
            None => {
                // Mappings without identity (placement preferences, generic resources): there are few, so search the
                // end of the list for equal ones.
                let near = below.len().saturating_sub(64);
                if !below[near..].iter().any(|b| b.same(&node)) {
                    below.push(node);
                }
            }
        }
    }
}

/// Returns the path of a secret or config in its container.
pub(crate) fn file_target(kind: &str, reference: &YamlNode) -> Option<String> {
    let target = reference.get("target").or_else(|| reference.get("source"))?.str()?;
    let directory = if kind == "secrets" { "/run/secrets" } else { "" };
    Some(if target.starts_with('/') { target.to_owned() } else { format!("{directory}/{target}") })
}

/// Keeps the last of several mounts with the same target in one service.
pub(crate) fn drop_repetitions(service: &mut YamlNode) {
    for key in ["volumes", "tmpfs", "devices", "secrets", "configs"] {
        if let Some(Value::List(items)) = service.get_mut(key).map(|list| &mut list.value) {
            let all = std::mem::take(items);
            append(items, all, identity(&["services", "", key]));
        }
    }
}
