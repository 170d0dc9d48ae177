//! Networks, names in DNS, and ports on one address.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::{section, text};
use crate::node::{Value, YamlNode, mapping};
use crate::report::ProblemReport;
use crate::yaml::Budget;

/// Key of the network for `network_mode: host`. It is not valid in files, so it cannot be in use.
const HOST: &str = "(host)";

pub(super) fn adapt(root: &mut YamlNode, budget: &mut Budget, report: &mut ProblemReport) {
    let networks = root.get("networks").into_iter().flat_map(YamlNode::entries);
    let internal: BTreeSet<String> =
        networks.filter(|(_, one)| one.node.is_true("internal")).map(|(key, _)| key.clone()).collect();
    let (mut aliases, mut modes) = (Vec::new(), Vec::new());
    for (key, service) in root.services_mut() {
        modes.extend(network_mode(key, service, report));
        keep_inside(key, service, &internal, report);
        ports(key, service, report);
        aliases.extend(["container_name", "hostname"].map(|name| (key.clone(), text(service, name).to_owned())));
        let links = service.list("links").iter().filter_map(|link| link.str()?.split_once(':'));
        aliases.extend(links.map(|(other, alias)| (other.to_owned(), alias.to_owned())));
    }
    let at = root.at.clone();
    for key in modes {
        let network = section(section(root, "networks"), key);
        if key == HOST {
            network.set("external", YamlNode::new(&at, Value::Bool(true)));
            network.set("name", YamlNode::text(&at, "host"));
        }
    }
    // A template gives each task another name.
    for (key, alias) in aliases.into_iter().filter(|(key, alias)| !alias.is_empty() && alias != key && !alias.contains("{{")) {
        let Some(service) = root.get_mut("services").and_then(|services| services.get_mut(&key)) else { continue };
        let networks = section(service, "networks");
        if networks.entries().next().is_none() {
            networks.set("default", mapping(&at, []));
        }
        for (_, network) in networks.map_mut().into_iter().flatten() {
            let alias = YamlNode::text(&at, alias.clone());
            if !budget.allows(&alias, report) {
                return;
            }
            network.node.push("aliases", alias);
        }
    }
}

/// Replaces `network_mode` by a network, and returns its key.
fn network_mode(key: &str, service: &mut YamlNode, report: &mut ProblemReport) -> Option<&'static str> {
    let at = service.get("network_mode")?.at.clone();
    let mode = text(service, "network_mode").to_owned();
    if mode.is_empty() || mode.starts_with("service:") || mode.starts_with("container:") {
        return None;
    }
    if service.get("networks").is_some_and(|networks| networks.entries().next().is_some()) {
        report.error(&at, format!("services.{key}: network_mode and networks are mutually exclusive: remove one of them"));
    }
    let network = match mode.as_str() {
        "host" => Some(HOST),
        "bridge" | "default" => Some("bridge"),
        "none" => None,
        _ => {
            report.error(&at, format!("services.{key}.network_mode: {mode} is not supported: name the network in networks"));
            None
        }
    };
    if network != Some("bridge") {
        // The engine discards them for these modes.
        service.take("ports");
    }
    section(service, "networks").set(network?, mapping(&at, []));
    network
}

/// Publishes ports with an address only on the node of the task.
fn ports(key: &str, service: &mut YamlNode, report: &mut ProblemReport) {
    let Some(Value::List(ports)) = service.get_mut("ports").map(|ports| &mut ports.value) else { return };
    for port in ports {
        let (at, address) = (port.at.clone(), text(port, "host_ip").to_owned());
        if matches!(address.as_str(), "" | "0.0.0.0" | "::") {
            port.take("host_ip");
        } else if address.parse::<IpAddr>().is_ok() {
            port.set("mode", YamlNode::text(&at, "host"));
        } else {
            report.error(&at, format!("services.{key}.ports: invalid address {address}: write one such as 127.0.0.1"));
        }
    }
}

/// Removes the ports of a service that has only internal networks. They would give it a route to the outside, too.
fn keep_inside(key: &str, service: &mut YamlNode, internal: &BTreeSet<String>, report: &mut ProblemReport) {
    let is_inside = match service.get("networks").and_then(YamlNode::map).filter(|networks| !networks.is_empty()) {
        Some(networks) => networks.keys().all(|network| internal.contains(network)),
        None => internal.contains("default"),
    };
    if is_inside && let Some(ports) = service.take("ports").filter(|ports| !ports.items().is_empty()) {
        let text =
            "not published, as in Compose: all networks of the service are internal. To publish them, add another network";
        report.note(&ports.at, &format!("services.{key}.ports"), text);
    }
}
