//! Resolves `extends`: merges a service into another one, from the same or another file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{ComposeSource, Loader};
use crate::node::YamlNode;
use crate::report::SourcePosition;
use crate::volumes::Paths;
use crate::yaml::TOO_LARGE;
use crate::{limits, merge};

impl Loader<'_> {
    pub(super) fn extend_all(&mut self, file: &mut YamlNode, source: &ComposeSource<'_>) {
        let names: Vec<String> = file.get("services").into_iter().flat_map(YamlNode::entries).map(|(k, _)| k.clone()).collect();
        let extending = |name: &String| file.get("services").and_then(|s| s.get(name)?.get("extends")).is_some();
        if !names.iter().any(extending) {
            return;
        }
        if !self.budget.allows(file, &mut self.report) {
            return;
        }
        let unextended = Arc::new(file.clone());
        for name in names {
            if let Some(done) = self.extended(&unextended, source, &name, &mut Vec::new())
                && let Some(services) = file.map_mut().and_then(|m| m.get_mut("services"))
                && let Some(entry) = services.node.map_mut().and_then(|m| m.get_mut(&name))
            {
                entry.node = done;
            }
        }
    }

    /// Returns a service merged with the services that it extends.
    fn extended(
        &mut self,
        file: &Arc<YamlNode>,
        source: &ComposeSource<'_>,
        name: &str,
        chain: &mut Vec<(PathBuf, String)>,
    ) -> Option<YamlNode> {
        let service = file.get("services").and_then(|s| s.get(name))?;
        let Some(extends) = service.get("extends") else {
            if !chain.is_empty() && !self.budget.allows(service, &mut self.report) {
                return None;
            }
            return Some(service.clone());
        };
        let path = format!("services.{name}.extends");
        let at = &extends.at;
        let base = extends.get("service").and_then(YamlNode::str).unwrap_or_default();
        let link = (source.path.to_owned(), name.to_owned());
        if chain.contains(&link) {
            let names: Vec<&str> = chain.iter().map(|(_, n)| n.as_str()).chain([name]).collect();
            self.report.error(at, format!("{path}: circular reference: {}", names.join(" extends ")));
            return None;
        }
        if chain.len() >= limits::CHAIN {
            self.report.error(at, format!("{path}: chain of more than {} services", limits::CHAIN));
            return None;
        }
        chain.push(link);
        let below = match extends.get("file") {
            None => self.base_service(file, source, base, &path, at, chain),
            Some(other) => {
                let paths = Paths { base: source.base, home: self.home, raw: false };
                let other_path = paths.absolute(other.str().unwrap_or_default());
                let directory = other_path.parent().map_or_else(PathBuf::new, Path::to_owned);
                let inner =
                    ComposeSource { path: &other_path, base: &directory, variables: source.variables, from: Some(&other.at) };
                let loaded = match self.known.get(&other_path) {
                    Some(known) => known.clone(),
                    None => {
                        let shown = self.shown(&other_path);
                        let loaded = self.canonical(&inner, &shown).map(Arc::new);
                        self.known.insert(other_path.clone(), loaded.clone());
                        loaded
                    }
                };
                loaded.and_then(|loaded| self.base_service(&loaded, &inner, base, &path, at, chain))
            }
        };
        chain.pop();
        let mut below = below?;
        let mut own = service.clone();
        if let Some(map) = own.map_mut() {
            map.remove("extends");
        }
        if !self.budget.spend_tree(&own) {
            self.report.error(at, TOO_LARGE);
            return None;
        }
        below.at = own.at.clone();
        merge::merge_service(&mut below, own);
        Some(below)
    }

    fn base_service(
        &mut self,
        file: &Arc<YamlNode>,
        source: &ComposeSource<'_>,
        base: &str,
        path: &str,
        at: &SourcePosition,
        chain: &mut Vec<(PathBuf, String)>,
    ) -> Option<YamlNode> {
        if file.get("services").and_then(|s| s.get(base)).is_none() {
            let shown = self.shown(source.path);
            self.report.error(at, format!("{path}: cannot extend service {base:?} in {shown}: service not found"));
            return None;
        }
        self.extended(file, source, base, chain)
    }
}
