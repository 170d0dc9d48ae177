//! Resolves `include`: each included file has its own directory and variables, and its objects are added to those of
//! the including file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{ComposeSource, Loader};
use crate::interpolate::Variables;
use crate::node::{Map, MappingEntry, Value, YamlNode};
use crate::volumes::Paths;
use crate::{dotenv, limits, merge};

impl Loader<'_> {
    pub(super) fn include_all(&mut self, file: &mut YamlNode, source: &ComposeSource<'_>, chain: &mut Vec<PathBuf>) {
        let Some(MappingEntry { node, .. }) = file.map_mut().and_then(|m| m.remove("include")) else { return };
        let this = source.path.to_owned();
        chain.push(this);
        let mut all = YamlNode::new(&file.at, Value::Map(Map::new()));
        for item in node.items() {
            if let Some(included) = self.include(item, source, chain) {
                self.import(if self.is_compose { &mut all } else { &mut *file }, included);
            }
        }
        // In Compose, the including file overrides the included ones.
        if all.entries().next().is_some() {
            let own = std::mem::replace(file, all);
            merge::merge(file, own);
        }
        chain.pop();
    }

    fn include(&mut self, item: &YamlNode, source: &ComposeSource<'_>, chain: &mut Vec<PathBuf>) -> Option<YamlNode> {
        let texts = |node: Option<&YamlNode>| -> Vec<String> {
            let one = node.and_then(YamlNode::str).map(str::to_owned);
            one.into_iter()
                .chain(node.into_iter().flat_map(YamlNode::items).filter_map(|n| n.str().map(str::to_owned)))
                .collect()
        };
        let paths = Paths { base: source.base, home: self.home, raw: false };
        let files = if item.map().is_some() { texts(item.get("path")) } else { texts(Some(item)) };
        let files: Vec<PathBuf> = files.iter().map(|f| paths.absolute(f)).collect();
        let Some(first) = files.first() else {
            self.report.error(&item.at, "include: path is required");
            return None;
        };
        let directory = match item.get("project_directory").and_then(YamlNode::str) {
            Some(text) => paths.absolute(text),
            None => first.parent().map_or_else(PathBuf::new, Path::to_owned),
        };
        let named = texts(item.get("env_file"));
        let env_files: Vec<(PathBuf, bool)> = if named.is_empty() {
            vec![(directory.join(".env"), false)]
        } else {
            named.iter().map(|f| (paths.absolute(f), true)).collect()
        };
        let outer = self.readable(source.variables);
        let mut variables = Variables::new();
        for (path, needed) in env_files {
            let shown = self.shown(&path);
            let bytes = if needed { self.bytes(&path, &item.at, &shown) } else { self.optional(&path, &item.at, &shown) };
            let Some(bytes) = bytes.flatten() else { continue };
            match dotenv::parse_after(&shown, &bytes, &outer, variables.clone(), false, &mut self.report) {
                Ok(found) => {
                    self.note_variables(&path, &item.at, &found);
                    variables.extend(found.into_iter().filter_map(|(name, value)| Some((name, value?))));
                }
                Err(error) => self.report.error(&error.position, error.text),
            }
        }
        variables.extend(source.variables.clone());
        let mut whole: Option<YamlNode> = None;
        for path in &files {
            let shown = self.shown(path);
            if chain.contains(path) {
                let names: Vec<String> = chain.iter().chain([path]).map(|p| self.shown(p).to_string()).collect();
                self.report.error(&item.at, format!("include cycle detected: {}", names.join(" includes ")));
                return None;
            }
            if chain.len() >= limits::CHAIN {
                self.report.error(&item.at, format!("include: nested more than {} levels deep", limits::CHAIN));
                return None;
            }
            let inner = ComposeSource { path, base: &directory, variables: &variables, from: Some(&item.at) };
            let node = self.file(&inner, &shown, chain)?;
            match &mut whole {
                None => whole = Some(node),
                Some(whole) => merge::merge(whole, node),
            }
        }
        let mut whole = whole?;
        if self.is_compose {
            self.keep_surroundings(&mut whole, &directory, &Arc::new(variables), source.variables);
        }
        Some(whole)
    }

    /// Ties the objects of an included project to its directory and its variables. `outer` are those of the including project.
    fn keep_surroundings(&mut self, project: &mut YamlNode, directory: &Path, variables: &Arc<Variables>, outer: &Variables) {
        for (name, service) in project.services_mut() {
            self.included.entry(name.clone()).or_insert_with(|| Arc::clone(variables));
            // Compose leaves the open variables of a mapping to the including project.
            if service.get("environment").is_some_and(|environment| environment.was_list) {
                super::finish::inherit(service, "environment", variables, false);
            }
            if let Some(build) = service.get_mut("build") {
                build.child("context", Value::Str(directory.display().to_string()));
            }
        }
        for kind in ["secrets", "configs"] {
            for (_, object) in project.get_mut(kind).and_then(YamlNode::map_mut).into_iter().flatten() {
                let name = object.node.get("environment").and_then(YamlNode::str).filter(|name| !outer.contains_key(*name));
                if let Some(value) = name.and_then(|name| variables.get(name)) {
                    object.node.take("environment");
                    object.node.child("content", Value::Str(value.clone()));
                }
            }
        }
    }

    /// Adds the objects of an included file. Different definitions with the same name are an error.
    fn import(&mut self, file: &mut YamlNode, mut included: YamlNode) {
        for section in ["services", "networks", "volumes", "secrets", "configs", "models"] {
            let Some(MappingEntry { key_at, node }) = included.map_mut().and_then(|m| m.remove(section)) else { continue };
            let Value::Map(objects) = node.value else { continue };
            let Some(map) = file.map_mut() else { continue };
            let own = map.entry(section.to_owned()).or_insert_with(|| MappingEntry {
                node: YamlNode::new(&key_at, Value::Map(Map::new())),
                key_at: key_at.clone(),
            });
            let Some(own) = own.node.map_mut() else { continue };
            for (name, entry) in objects {
                match own.get(&name) {
                    None => {
                        own.insert(name, entry);
                    }
                    Some(here) if here.node.same(&entry.node) => {}
                    Some(here) => {
                        let text = format!("{section}.{name} conflicts with imported resource at {}", entry.key_at);
                        self.report.error(&here.key_at, text);
                    }
                }
            }
        }
    }
}
