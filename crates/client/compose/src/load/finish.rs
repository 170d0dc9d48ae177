//! Steps after merging: profiles, `env_file` and `label_file`.

use std::path::Path;

use super::Loader;
use crate::dotenv;
use crate::interpolate::Variables;
use crate::node::{Map, MappingEntry, Value, YamlNode};
use crate::report::FileError;
use crate::yaml::TOO_LARGE;

/// Gives the variables of a service or hook that have no value the caller's.
pub(super) fn inherit(node: &mut YamlNode, key: &str, variables: &Variables, literal: bool) {
    let Some(environment) = node.map_mut().and_then(|m| m.get_mut(key)) else { return };
    for (key, entry) in environment.node.map_mut().into_iter().flatten() {
        let open = match &entry.node.value {
            Value::Null => true,
            Value::Str(text) => literal && text.is_empty(),
            _ => false,
        };
        if open && let Some(value) = variables.get(key) {
            entry.node.value = Value::Str(value.clone());
        }
    }
}

impl Loader<'_> {
    /// Removes services whose profiles are not active.
    pub(super) fn profiles(&mut self, root: &mut YamlNode, variables: &Variables) {
        let active: Vec<&str> =
            variables.get("COMPOSE_PROFILES").map(|p| p.split(',').map(str::trim).collect()).unwrap_or_default();
        let Some(services) = root.map_mut().and_then(|m| m.get_mut("services")) else { return };
        for (name, entry) in services.node.map_mut().into_iter().flatten() {
            if let Some(list) = entry.node.get("profiles") {
                let on = |n: &YamlNode| n.str().is_some_and(|p| active.contains(&p) || active.contains(&"*"));
                let keep = list.items().is_empty() || list.items().iter().any(on);
                if !keep {
                    self.inactive
                        .insert(name.clone(), list.items().iter().filter_map(YamlNode::str).map(str::to_owned).collect());
                    entry.node.value = Value::Null;
                }
                // The output of `stack config` contains only active services, which must stay active when it is loaded.
                if let Some(service) = entry.node.map_mut() {
                    service.remove("profiles");
                }
            }
        }
        if let Some(map) = services.node.map_mut() {
            map.retain(|_, e| !matches!(e.node.value, Value::Null));
        }
    }

    /// Adds the contents of `env_file` and `label_file` to `environment` and `labels`. Variables without a value get
    /// the caller's. As in Compose, the variables of included projects count for neither.
    pub(super) fn surroundings(&mut self, root: &mut YamlNode, variables: &Variables) {
        if !self.options.interpolate {
            return;
        }
        // Docker reads these files literally. The Compose Specification also allows quotes and variables.
        let literal = root.get("version").is_some();
        let Some(services) = root.map_mut().and_then(|m| m.get_mut("services")) else { return };
        for (name, entry) in services.node.map_mut().into_iter().flatten() {
            for (key, target) in [("env_file", "environment"), ("label_file", "labels")] {
                let found = self.named_files(&entry.node, name, key, literal, variables);
                let Some(map) = entry.node.map_mut() else { continue };
                let Some(listed) = map.remove(key) else { continue };
                let own = map.entry(target.to_owned()).or_insert_with(|| MappingEntry {
                    node: YamlNode::new(&listed.node.at, Value::Map(Map::new())),
                    key_at: listed.key_at.clone(),
                });
                if let Some(own) = own.node.map_mut() {
                    for (key, entry) in found {
                        own.entry(key).or_insert(entry);
                    }
                }
            }
            inherit(&mut entry.node, "environment", variables, literal);
            self.note_unset(name, "environment", entry.node.get("environment"));
            if self.is_compose
                && let Some(build) = entry.node.get_mut("build")
            {
                inherit(build, "args", variables, literal);
                self.note_unset(name, "build.args", build.get("args"));
                build
                    .get_mut("args")
                    .and_then(YamlNode::map_mut)
                    .into_iter()
                    .for_each(|all| all.retain(|_, one| one.node.str().is_some()));
            }
            for key in crate::canon::HOOKS {
                let Some(Value::List(hooks)) = entry.node.get_mut(key).map(|hooks| &mut hooks.value) else { continue };
                hooks.iter_mut().for_each(|hook| inherit(hook, "environment", variables, literal));
            }
        }
    }

    /// Warns about variables that stay without a value, although the included project of their service has one.
    fn note_unset(&mut self, service: &str, key: &str, variables: Option<&YamlNode>) {
        let Some(included) = self.included.get(service) else { return };
        for (name, entry) in variables.into_iter().flat_map(YamlNode::entries) {
            if matches!(entry.node.value, Value::Null) && included.contains_key(name) {
                let text =
                    format!("unset, as in Compose: only the included project has it. Write {name}: ${{{name}}} in its file");
                self.report.note(&entry.key_at, &format!("services.{service}.{key}.{name}"), text);
            }
        }
    }

    /// Reads the files that a service names in `env_file` or `label_file`.
    fn named_files(&mut self, service: &YamlNode, name: &str, key: &str, literal: bool, variables: &Variables) -> Map {
        let mut found = Map::new();
        // After an error, such as an exceeded budget, further files would only take time.
        if service.get(key).is_none() || !self.budget.spend(1, 0) && self.report.failed() {
            return found;
        }
        // In Compose, a file also sees `environment` and the files before it.
        let is_compose = self.is_compose;
        let seen = |map: Option<&Map>| -> Variables {
            let all = if is_compose { map } else { None };
            all.into_iter().flatten().filter_map(|(name, entry)| Some((name.clone(), entry.node.scalar()?))).collect()
        };
        let mut outer = seen(service.get("environment").and_then(YamlNode::map));
        outer.extend(self.readable(variables));
        for item in service.get(key).map(YamlNode::items).unwrap_or_default() {
            let path = item.get("path").unwrap_or(item).str().unwrap_or_default();
            let needed = !matches!(item.get("required").map(|n| &n.value), Some(Value::Bool(false)));
            let raw = item.get("format").and_then(YamlNode::str).map_or(literal, |f| f == "raw");
            let path = Path::new(path);
            let shown = self.shown(path);
            let bytes = match self.optional(path, &item.at, &shown) {
                None => continue,
                Some(None) if !needed => continue,
                Some(None) => {
                    self.report.error(&item.at, format!("services.{name}.{key}: open {shown}: no such file or directory"));
                    continue;
                }
                Some(Some(bytes)) => bytes,
            };
            match dotenv::parse_after(&shown, &bytes, &outer, seen(Some(&found)), raw, &mut self.report) {
                Ok(variables) => {
                    let (count, size) = variables
                        .iter()
                        .fold((0, 0), |(n, s), (k, v)| (n + 1, s + k.len() + v.as_ref().map_or(0, String::len)));
                    if !self.budget.spend(count, size) {
                        self.report.error(&item.at, TOO_LARGE);
                        break;
                    }
                    self.note_variables(path, &item.at, &variables);
                    for (key, value) in variables {
                        if let Some(value) = value {
                            found.insert(key, MappingEntry { key_at: item.at.clone(), node: YamlNode::text(&item.at, value) });
                        }
                    }
                }
                Err(FileError { position, text }) => self.report.error(&position, text),
            }
        }
        found
    }
}
