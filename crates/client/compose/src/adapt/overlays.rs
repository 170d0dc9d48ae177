//! Makes overlays of bridges, which would only connect the tasks of each node. Their options keep their effect, or are refused.

use std::collections::BTreeSet;

use skep_types::{Ipv6Net, wireguard};

use super::text;
use crate::node::{Value, YamlNode};
use crate::report::ProblemReport;

/// Options of overlays. The managers replace the VXLAN ID, which files copy from `network inspect`.
const SUPPORTED: [&str; 3] =
    ["com.docker.network.driver.mtu", "com.docker.network.driver.overlay.vxlanid_list", wireguard::OPTION];
/// Options that are older spellings of keys. The key takes precedence.
const FAMILIES: [(&str, &str); 2] =
    [("com.docker.network.enable_ipv4", "enable_ipv4"), ("com.docker.network.enable_ipv6", "enable_ipv6")];

pub(super) fn adapt(root: &mut YamlNode, report: &mut ProblemReport) {
    let mut used = BTreeSet::from(["default".to_owned()]);
    for (_, service) in root.services_mut() {
        used.extend(service.get("networks").into_iter().flat_map(YamlNode::entries).map(|(key, _)| key.clone()));
    }
    for (key, entry) in root.get_mut("networks").and_then(YamlNode::map_mut).into_iter().flatten() {
        let network = &mut entry.node;
        if text(network, "driver") == "bridge" {
            network.take("driver");
        }
        // Other networks are not created, or their options belong to another driver.
        if used.contains(key) && !network.is_true("external") && matches!(text(network, "driver"), "" | "overlay") {
            families(key, network, report);
            options(key, network, report);
        }
    }
}

/// Reads a boolean of a driver option.
fn truth(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}

/// Decides between IPv4 and IPv6.
fn families(key: &str, network: &mut YamlNode, report: &mut ProblemReport) {
    for (option, field) in FAMILIES {
        let written = network.get_mut("driver_opts").and_then(|options| options.take(option));
        let Some(written) = written else { continue };
        match written.str().and_then(truth) {
            _ if network.get(field).is_some() => {}
            Some(is_enabled) => network.set(field, YamlNode::new(&written.at, Value::Bool(is_enabled))),
            None => {
                report.error(&written.at, format!("networks.{key}.driver_opts.{option}: invalid value: write true or false"))
            }
        }
    }
    if let Some(ipv4) = network.get("enable_ipv4").filter(|ipv4| matches!(ipv4.value, Value::Bool(false))) {
        let cause = "a network that spans all nodes needs IPv4: remove the setting";
        report.error(&ipv4.at, format!("networks.{key}: IPv4 cannot be disabled: {cause}"));
    }
    // Files keep their IPv6 subnet when a variable turns IPv6 off.
    if !network.is_true("enable_ipv6")
        && let Some(Value::List(pools)) =
            network.get_mut("ipam").and_then(|ipam| ipam.get_mut("config")).map(|all| &mut all.value)
    {
        for pool in pools.extract_if(.., |pool| text(pool, "subnet").parse::<Ipv6Net>().is_ok()) {
            report.note(&pool.at, &format!("networks.{key}.ipam"), "the IPv6 subnet is not used without enable_ipv6: true");
        }
    }
}

/// True if an option of bridges requests the behaviour that each overlay has.
fn is_default(option: &str, value: &str) -> bool {
    match option.strip_prefix("com.docker.network.bridge.") {
        Some("enable_icc" | "enable_ip_masquerade") => truth(value) == Some(true),
        Some("default_bridge" | "inhibit_ipv4") => truth(value) == Some(false),
        Some("gateway_mode_ipv4" | "gateway_mode_ipv6") => value == "nat",
        Some("host_binding_ipv4") => value == "0.0.0.0",
        _ => false,
    }
}

/// Leaves only the options of overlays. The managers would refuse others after the deploy has created earlier networks.
fn options(key: &str, network: &mut YamlNode, report: &mut ProblemReport) {
    let Some(options) = network.get_mut("driver_opts").and_then(YamlNode::map_mut) else { return };
    let path = format!("networks.{key}.driver_opts");
    if let Some(name) = options.remove("com.docker.network.bridge.name") {
        report.note(
            &name.node.at,
            &path,
            "the nodes have no bridge with this name, so firewall rules that name it do not apply",
        );
    }
    options.retain(|option, entry| !is_default(option, entry.node.str().unwrap_or_default()));
    for (option, entry) in options.iter().filter(|(option, _)| !SUPPORTED.contains(&option.as_str())) {
        let cause = "the network spans all nodes, and is not a bridge: remove the option";
        report.error(&entry.key_at, format!("{path}.{option} is not supported: {cause}"));
    }
}
