//! Changes the addresses of forward auth that name a service of the project, so that a preview does not use that of the first stack.

use std::collections::BTreeMap;

use skep_options::hosts;

use super::traefik::routes;
use crate::node::{Map, Value};

/// End of the labels of Traefik that have such an address, in lower case.
const TRAEFIK_ADDRESS: &str = ".forwardauth.address";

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
        let includes = |path: &str| {
            rest.strip_prefix(path.trim_end_matches('/')).is_some_and(|below| below.is_empty() || below.starts_with(['/', '?']))
        };
        let is_own = self.routes.iter().any(|(host, path)| *host == name && includes(path));
        is_own.then(|| format!("{scheme}://{}.{name}{rest}", self.prefix))
    }
}
