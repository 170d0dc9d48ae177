//! Keys whose effect in Docker Compose a swarm cannot provide.

use super::text;
use crate::limits::{DEPLOYED_PORTS, DEPLOYED_SERVICES};
use crate::node::{Value, YamlNode};
use crate::report::{FileErrors, ProblemReport};
use crate::stack::PullPolicy;

const MODELS: &str = "a swarm does not run models: run the model's server as a service";
const ADDRESS: &str = "the swarm assigns the addresses of tasks: remove the key, and use the name of the service";
/// Keys of a service, each with its cause and remedy.
const SERVICE: [(&str, &str); 6] = [
    ("external_links", "attach both services to an external network, on which they reach each other by name"),
    ("mac_address", ADDRESS),
    ("models", MODELS),
    ("provider", "a swarm runs containers only: create the resource before the deploy"),
    ("storage_opt", "the engine has no disk quotas: remove the key"),
    ("use_api_socket", "mount /var/run/docker.sock with volumes instead"),
];
/// Keys of a service's network.
const NETWORK: [(&str, &str); 6] = [
    ("ipv6_address", ADDRESS),
    ("link_local_ips", ADDRESS),
    ("mac_address", ADDRESS),
    ("interface_name", "the swarm names the interfaces of tasks: remove the key"),
    ("priority", "the swarm orders the networks of tasks: remove the key"),
    ("gw_priority", "the default route of a task leads through its node: remove the key"),
];

/// Reports all keys that would be ignored.
pub(super) fn check(root: &YamlNode, report: &mut ProblemReport) {
    for (name, entry) in root.get("services").into_iter().flat_map(YamlNode::entries) {
        let (service, path) = (&entry.node, format!("services.{name}"));
        keys(service, &SERVICE, &path, report);
        for (network, entry) in service.get("networks").into_iter().flat_map(YamlNode::entries) {
            keys(&entry.node, &NETWORK, &format!("{path}.networks.{network}"), report);
        }
        if let Some(policy) = service.get("pull_policy").filter(|_| PullPolicy::parse(text(service, "pull_policy")).is_none()) {
            report.error(&policy.at, format!("{path}.pull_policy is not valid: write always, missing, never or build"));
        }
    }
}

fn keys(node: &YamlNode, table: &[(&str, &str)], path: &str, report: &mut ProblemReport) {
    for (key, remedy) in table {
        let Some(entry) = node.map().and_then(|map| map.get(*key)) else { continue };
        let has_effect = match &entry.node.value {
            Value::Null | Value::Bool(false) => false,
            Value::List(items) => !items.is_empty(),
            _ => true,
        };
        if has_effect {
            report.error(&entry.key_at, format!("{path}.{key} is not supported: {remedy}"));
        }
    }
}

/// Refuses a project that no deploy can hold, before any work grows with it.
pub(super) fn check_size(root: &YamlNode) -> Result<(), FileErrors> {
    let mut report = ProblemReport::default();
    let mut count = 0;
    for (name, entry) in root.get("services").into_iter().flat_map(YamlNode::entries) {
        if let Some(port) = entry.node.list("ports").get(DEPLOYED_PORTS)
            && text(&entry.node, "network_mode") != "host"
        {
            let remedy = "use a smaller range, or network_mode: host";
            report.error(&port.at, format!("services.{name}.ports: a service can publish {DEPLOYED_PORTS} ports: {remedy}"));
        }
        count += 1 + entry.node.list("pre_start").len();
        if count > DEPLOYED_SERVICES {
            let text = format!("a stack can have {DEPLOYED_SERVICES} services and steps of pre_start: split it");
            report.error(&entry.key_at, format!("services.{name}: {text}"));
            break;
        }
    }
    report.finish().map(drop)
}
