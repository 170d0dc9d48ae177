//! Labels of Skep and Traefik, which Compose files have on containers and a swarm reads from services.

use std::collections::BTreeMap;

use skep_options::hosts;

use super::{section, text};
use crate::node::{Value, YamlNode};
use crate::report::{ComposeWarning, ProblemReport, WarningKind};
use crate::stack::file_labels;

pub(super) fn adapt(root: &mut YamlNode, stack: &str, report: &mut ProblemReport) {
    let mut names = BTreeMap::new();
    for kind in ["secrets", "configs"] {
        for (key, object) in root.get(kind).into_iter().flat_map(YamlNode::entries) {
            // External objects always have a name.
            let given = object.node.get("name").and_then(YamlNode::scalar);
            names.insert((kind, key.clone()), given.unwrap_or_else(|| format!("{stack}_{key}")));
        }
    }
    for (key, service) in root.services_mut() {
        copy(key, service, report);
        other_proxies(key, service, report);
        let Some(labels) = service.get_mut("deploy").and_then(|deploy| deploy.get_mut("labels")) else { continue };
        for (label, kind) in file_labels() {
            if let Some(name) = names.get(&(kind, text(labels, label).trim().to_owned()))
                && let Some(value) = labels.get_mut(label)
            {
                value.value = Value::Str(name.clone());
            }
        }
    }
}

/// Moves Skep's labels to the service, and copies those of Traefik, which may read either place.
fn copy(key: &str, service: &mut YamlNode, report: &mut ProblemReport) {
    let Some(labels) = service.get_mut("labels").and_then(YamlNode::map_mut) else { return };
    let is_read = |label: &str| label.starts_with("skep.") || label.starts_with("traefik.");
    let found: Vec<_> =
        labels.iter().filter(|(label, _)| is_read(label)).map(|(label, entry)| (label.clone(), entry.node.clone())).collect();
    labels.retain(|label, _| !label.starts_with("skep."));
    for (label, value) in found {
        let labels = section(section(service, "deploy"), "labels");
        match labels.get(&label) {
            Some(other) if !other.same(&value) => {
                report.error(
                    &value.at,
                    format!("services.{key}.labels.{label} has another value in deploy.labels: remove one of them"),
                );
            }
            _ => labels.set(&label, value),
        }
    }
}

/// Warns about host names for other proxies. These watch the containers of their own host, and miss the tasks on other nodes.
fn other_proxies(key: &str, service: &YamlNode, report: &mut ProblemReport) {
    if service.get("deploy").and_then(|deploy| deploy.get("labels")?.get(hosts::HOST)).is_some() {
        return;
    }
    for (below, name) in [("labels", "caddy"), ("environment", "VIRTUAL_HOST")] {
        let Some(value) = service.get(below).and_then(|node| node.get(name)) else { continue };
        let host = value.scalar().unwrap_or_default();
        report.warn(ComposeWarning {
            position: value.at.clone(),
            kind: WarningKind::Note,
            key: name.to_owned(),
            path: format!("services.{key}.{below}.{name}"),
            text: format!(
                "a proxy that reads this finds only the tasks on its own node; for all nodes, add the label skep.host: {host}"
            ),
        });
    }
}
