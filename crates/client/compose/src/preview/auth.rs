//! Changes the addresses of forward auth and of settings that name a service of the project, so that a preview neither uses that of the
//! first stack nor sends its visitors there.

use std::collections::BTreeMap;

use skep_options::hosts;

use super::traefik::routes;
use crate::node::{Map, Value, YamlNode};

/// End of the labels of Traefik that have such an address, in lower case.
const TRAEFIK_ADDRESS: &str = ".forwardauth.address";

fn is_in_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_')
}

/// The names under which the first stack has the services of the project.
pub(super) struct AuthNames<'a> {
    prefix: &'a str,
    /// Full names in the preview, by those in the first stack in lower case.
    services: BTreeMap<String, String>,
    /// Host names in lower case, each with the start of its paths.
    routes: Vec<(String, String)>,
}

impl<'a> AuthNames<'a> {
    /// `labels` are those of all services, before any change.
    pub(super) fn new(prefix: &'a str, services: BTreeMap<String, String>, labels: &[&mut Map]) -> Self {
        let mut all = Vec::new();
        for (key, entry) in labels.iter().flat_map(|labels| labels.iter()) {
            let Some(value) = entry.node.str() else { continue };
            if key == hosts::HOST {
                let names = value.split(',').map(str::trim).map(|name| name.split_at(name.find('/').unwrap_or(name.len())));
                all.extend(names.map(|(host, path)| (host.trim_end_matches('.').to_ascii_lowercase(), path.to_owned())));
            } else {
                all.extend(routes(key, value));
            }
        }
        Self { prefix, services, routes: all }
    }

    /// Changes the labels of a service.
    pub(super) fn change(&self, labels: &mut Map) {
        for (key, entry) in labels {
            let lower = key.to_ascii_lowercase();
            let has_address = key == hosts::AUTH || lower.starts_with("traefik.") && lower.ends_with(TRAEFIK_ADDRESS);
            if has_address && let Some(address) = entry.node.str().and_then(|address| self.address(address.trim())) {
                entry.node.value = Value::Str(address);
            }
        }
    }

    /// Returns the address for the preview. `None` if it stays: it names another stack, or has a short name, which each stack resolves.
    fn address(&self, address: &str) -> Option<String> {
        let (scheme, rest) = address.split_once("://")?;
        let (name, rest) = rest.split_at(rest.find([':', '/', '?']).unwrap_or(rest.len()));
        let name = name.to_ascii_lowercase();
        if let Some(own) = self.services.get(&name) {
            return Some(format!("{scheme}://{own}{rest}"));
        }
        self.is_own(&name, rest).then(|| format!("{scheme}://{}.{name}{rest}", self.prefix))
    }

    /// True if a host name and the text after it lead to a service of the project.
    fn is_own(&self, name: &str, rest: &str) -> bool {
        let includes =
            |path: &str| rest.strip_prefix(path.trim_end_matches('/')).is_some_and(|below| !below.starts_with(is_in_name));
        self.routes.iter().any(|(host, path)| host.eq_ignore_ascii_case(name) && includes(path))
    }

    /// Changes the host names in the variables and arguments of a service, from which applications make their links and redirects.
    pub(super) fn change_settings(&self, service: &mut YamlNode, is_for_preview: &dyn Fn(&YamlNode) -> bool) {
        let change = |node: &mut YamlNode| {
            if let Some(text) = node.str().filter(|_| !is_for_preview(node)).map(|text| self.with_own_hosts(text)) {
                node.value = Value::Str(text);
            }
        };
        let change_all = |node: Option<&mut YamlNode>| {
            node.and_then(YamlNode::map_mut).into_iter().flatten().for_each(|(_, entry)| change(&mut entry.node));
        };
        change_all(service.get_mut("environment"));
        change_all(service.get_mut("build").and_then(|build| build.get_mut("args")));
        service.list_mut("command").for_each(change);
    }

    fn with_own_hosts(&self, text: &str) -> String {
        let mut changed = String::new();
        let mut rest = text;
        while let Some(start) = rest.find(is_in_name) {
            let (before, word) = rest.split_at(start);
            let (name, after) = word.split_at(word.find(|c| !is_in_name(c)).unwrap_or(word.len()));
            changed += before;
            // The name is otherwise a part of a mail address or of a path. One without a dot is often also that of a service or user.
            let is_host = !before.ends_with(['@', '/']) || before.ends_with("://");
            if is_host && name.contains('.') && self.is_own(name, after) {
                changed += self.prefix;
                changed.push('.');
            }
            changed += name;
            rest = after;
        }
        changed + rest
    }
}
