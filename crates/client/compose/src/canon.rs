//! Converts short forms to long forms, so that files can be merged by meaning and later steps handle only one form.
//!
//! Lists of `KEY=value` become mappings, command lines become lists of words, ports and mounts get their long forms,
//! and relative paths become absolute. Values of a wrong type are skipped, because `check` has already reported them.

use crate::node::{Map, MappingEntry, Merge, Value, YamlNode, mapping};
use crate::report::ProblemReport;
use crate::volumes::Paths;
use crate::yaml::Budget;
use crate::{ports, volumes, words};

/// Keys of a service with lists of commands.
pub(crate) const HOOKS: [&str; 3] = ["pre_start", "post_start", "pre_stop"];

/// Converts a file.
pub(crate) fn canonical(file: &mut YamlNode, paths: Paths<'_>, budget: &mut Budget, report: &mut ProblemReport) {
    for (section, is_service) in
        [("services", true), ("networks", false), ("volumes", false), ("secrets", false), ("configs", false)]
    {
        let Some(entry) = file.map_mut().and_then(|m| m.get_mut(section)) else { continue };
        for (name, entry) in entry.node.map_mut().into_iter().flatten() {
            let path = format!("{section}.{name}");
            if is_service {
                service(&mut entry.node, &path, paths, report);
                if entry.node.get("ports").is_some_and(|ports| !budget.allows(ports, report)) {
                    return;
                }
            } else {
                object(&mut entry.node, section, &path, paths, report);
            }
        }
    }
}

/// Returns the value of a key, unless it has the tag `!reset`.
fn field<'a>(node: &'a mut YamlNode, key: &str) -> Option<&'a mut YamlNode> {
    node.map_mut()?.get_mut(key).map(|e| &mut e.node).filter(|n| n.merge != Merge::Reset)
}

/// Converts a network, volume, secret or config.
fn object(node: &mut YamlNode, section: &str, path: &str, paths: Paths<'_>, report: &mut ProblemReport) {
    for key in ["labels", "driver_opts"] {
        if let Some(dict) = field(node, key) {
            dictionary(dict, key == "labels");
        }
    }
    if let Some(file) = field(node, "file")
        && let Value::Str(text) = &file.value
    {
        file.value = Value::Str(paths.absolute_text(text));
    }
    if let Some(options) = field(node, "driver_opts")
        && options.get("o").and_then(YamlNode::str).is_some_and(|flags| flags.split(',').any(|flag| flag.trim() == "bind"))
        && let Some(device) = options.get_mut("device")
        && let Value::Str(text) = &device.value
        && section == "volumes"
        && !(paths.raw && text.contains('$'))
    {
        device.value = Value::Str(paths.absolute_text(text));
    }
    external(node, section, path, report);
}

/// Converts `external: {name: x}` to `external: true` and `name: x`. Without a name, the key is the name.
fn external(node: &mut YamlNode, section: &str, path: &str, report: &mut ProblemReport) {
    let Some(external) = node.get("external").cloned() else { return };
    if external.map().is_some() {
        if let Some(name) = external.get("name") {
            if node.get("name").is_some() {
                let text = format!("{path}: {path}.external.name and {path}.name conflict; only use {path}.name");
                report.error(&name.at, text);
            }
            node.set("name", name.clone());
        }
        node.set("external", YamlNode::new(&external.at, Value::Bool(true)));
    } else if !matches!(external.value, Value::Bool(true)) {
        return;
    }
    let name = path.split_once('.').map_or(path, |(_, key)| key).to_owned();
    if section == "volumes" {
        for (key, entry) in node.entries() {
            let is_set = !matches!(&entry.node.value, Value::Str(text) if text.is_empty())
                && !matches!(&entry.node.value, Value::Map(map) if map.is_empty());
            if is_set && matches!(key.as_str(), "driver" | "driver_opts" | "labels") {
                let text = format!(r#"{path}: conflicting parameters "external" and "{key}" specified for volume "{name}""#);
                report.error(&entry.key_at, text);
            }
        }
    }
    if node.get("name").is_none() {
        node.set("name", YamlNode::text(&external.at, name));
    }
}

/// Converts the commands and variables of hooks, which have the same forms as those of their service.
fn hooks(node: &mut YamlNode, path: &str, paths: Paths<'_>, report: &mut ProblemReport) {
    for key in HOOKS {
        let Some(Value::List(hooks)) = field(node, key).map(|hooks| &mut hooks.value) else { continue };
        hooks.iter_mut().for_each(|hook| service(hook, &format!("{path}.{key}"), paths, report));
    }
}

/// Converts a service.
fn service(node: &mut YamlNode, path: &str, paths: Paths<'_>, report: &mut ProblemReport) {
    for key in ["environment", "labels", "sysctls", "annotations"] {
        if let Some(dict) = field(node, key) {
            dictionary(dict, key != "environment");
        }
    }
    for key in ["dns", "dns_search", "tmpfs", "label_file", "env_file"] {
        if let Some(list) = field(node, key) {
            listed(list);
        }
    }
    for key in ["command", "entrypoint"] {
        if let Some(line) = field(node, key)
            && let Value::Str(text) = &line.value
        {
            match words::split(text) {
                Ok(words) => line.value = Value::List(words.into_iter().map(|w| YamlNode::text(&line.at, w)).collect()),
                Err(cause) => report.error(&line.at.clone(), format!("{path}.{key}: invalid command line: {cause}")),
            }
        }
    }
    for (key, of_paths) in [("env_file", true), ("label_file", false)] {
        if let Some(list) = field(node, key)
            && let Value::List(items) = &mut list.value
        {
            items.iter_mut().for_each(|item| file_item(item, of_paths, paths));
        }
    }
    hooks(node, path, paths, report);
    if let Some(hosts) = field(node, "extra_hosts") {
        extra_hosts(hosts);
    }
    if let Some(build) = field(node, "build") {
        if let Value::Str(context) = &build.value {
            build.value = mapping(&build.at, [("context".to_owned(), YamlNode::text(&build.at, context.clone()))]).value;
        }
        field(build, "no_cache_filter").into_iter().for_each(listed);
        for (key, filled) in [("args", false), ("labels", true)] {
            if let Some(dict) = field(build, key) {
                dictionary(dict, filled);
            }
        }
    }
    for key in ["networks", "depends_on"] {
        if let Some(list) = field(node, key)
            && let Value::List(items) = &list.value
        {
            let named = items.iter().filter_map(|n| Some((n.str()?.to_owned(), YamlNode::new(&n.at, Value::Null))));
            list.value = mapping(&list.at.clone(), named.collect::<Vec<_>>()).value;
        }
    }
    if let Some(list) = field(node, "ports") {
        list.value = Value::List(ports::expand(list.items(), &format!("{path}.ports"), paths.raw, report));
    }
    if let Some(list) = field(node, "volumes") {
        list.value = Value::List(volumes::expand(list.items(), &format!("{path}.volumes"), paths, report));
    }
    for key in ["secrets", "configs"] {
        if let Some(list) = field(node, key)
            && let Value::List(items) = &mut list.value
        {
            for (n, item) in items.iter_mut().enumerate() {
                if let Value::Str(source) = &item.value {
                    item.value = mapping(&item.at, [("source".to_owned(), YamlNode::text(&item.at, source.clone()))]).value;
                }
                if item.get("source").is_none() {
                    report.error(&item.at, format!("{path}.{key}.{n} source is required"));
                }
            }
        }
    }
    if let Some(test) = field(node, "healthcheck").and_then(|h| field(h, "test"))
        && let Value::Str(text) = &test.value
    {
        let items = ["CMD-SHELL", text].map(|t| YamlNode::text(&test.at, t)).into();
        test.value = Value::List(items);
    }
    if let Some(options) = field(node, "logging").and_then(|l| field(l, "options")) {
        dictionary(options, true);
    }
    if let Some(labels) = field(node, "deploy").and_then(|d| field(d, "labels")) {
        dictionary(labels, true);
    }
    if let Some(networks) = field(node, "networks") {
        for (_, entry) in networks.map_mut().into_iter().flatten() {
            if let Some(options) = field(&mut entry.node, "driver_opts") {
                dictionary(options, true);
            }
        }
    }
    if let Some(extends) = field(node, "extends")
        && let Value::Str(name) = &extends.value
    {
        extends.value = mapping(&extends.at, [("service".to_owned(), YamlNode::text(&extends.at, name.clone()))]).value;
    }
}

/// Converts `depends_on` to the form that every client reads: a list, unless a dependency has a condition. `files` are the names of the
/// files in merge order.
pub(crate) fn plain_dependencies(service: &mut YamlNode, files: &[String]) {
    let Some(node) = field(service, "depends_on") else { return };
    let at = node.at.clone();
    let Some(map) = node.map_mut() else { return };
    if map.values().all(|e| matches!(e.node.value, Value::Null)) {
        let mut names: Vec<YamlNode> = map.iter().map(|(name, e)| YamlNode::text(&e.key_at, name.clone())).collect();
        names.sort_by_key(|n| (files.iter().position(|f| **f == *n.at.file), n.at.line, n.at.column));
        node.value = Value::List(names);
        return;
    }
    for entry in map.values_mut().filter(|e| matches!(e.node.value, Value::Null)) {
        let condition = YamlNode::text(&at, "service_started");
        entry.node.value = mapping(&at, [("condition".to_owned(), condition)]).value;
    }
}

/// Converts a list of `KEY=value` to a mapping, and all values to strings. Missing values become empty strings if
/// `filled` is set, and null otherwise.
fn dictionary(node: &mut YamlNode, filled: bool) {
    let none = || if filled { Value::Str(String::new()) } else { Value::Null };
    match &mut node.value {
        Value::Map(map) => {
            for entry in map.values_mut() {
                entry.node.value = entry.node.scalar().map_or_else(none, Value::Str);
            }
        }
        Value::List(items) => {
            let mut map = Map::new();
            for item in items {
                let Some(text) = item.str() else { continue };
                let (key, value) = text.split_once('=').map_or((text, none()), |(k, v)| (k, Value::Str(v.to_owned())));
                let key = key.trim().to_owned();
                map.insert(key, MappingEntry { key_at: item.at.clone(), node: YamlNode::new(&item.at, value) });
            }
            node.value = Value::Map(map);
            node.was_list = true;
        }
        _ => {}
    }
}

/// Converts a single string to a list with one item.
fn listed(node: &mut YamlNode) {
    if let Value::Str(text) = &node.value {
        node.value = Value::List(vec![YamlNode::text(&node.at, text.clone())]);
    }
}

/// Converts an item of `env_file` or `label_file`. Its path becomes absolute; `as_mapping` selects the form `{path:
/// …}`.
fn file_item(item: &mut YamlNode, as_mapping: bool, paths: Paths<'_>) {
    if let Value::Str(text) = &item.value {
        let path = YamlNode::text(&item.at, paths.absolute_text(text));
        item.value = if as_mapping { mapping(&item.at, [("path".to_owned(), path)]).value } else { path.value };
    } else if let Some(path) = field(item, "path")
        && let Value::Str(text) = &path.value
    {
        path.value = Value::Str(paths.absolute_text(text));
    }
}

/// Converts a mapping from names to addresses to a list of `name:address`.
fn extra_hosts(node: &mut YamlNode) {
    let mut made = Vec::new();
    match &node.value {
        Value::Map(map) => {
            for (name, entry) in map {
                let of = |n: &YamlNode| Some(YamlNode::text(&n.at, format!("{name}:{}", n.str()?)));
                made.extend(of(&entry.node));
                made.extend(entry.node.items().iter().filter_map(of));
            }
        }
        Value::List(items) => {
            for item in items {
                let text = item.str().unwrap_or_default();
                // `name=address` is the newer form. It avoids ambiguity with IPv6 addresses.
                let text = match (text.find('='), text.find(':')) {
                    (Some(equal), colon) if colon.is_none_or(|c| equal < c) => text.replacen('=', ":", 1),
                    _ => text.to_owned(),
                };
                made.push(YamlNode::text(&item.at, text));
            }
        }
        _ => return,
    }
    node.value = Value::List(made);
}
