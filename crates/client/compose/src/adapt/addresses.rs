//! `ipv4_address`, which becomes the virtual address of its service.

use std::net::Ipv4Addr;

use skep_types::Ipv4Net;
use skep_types::spec::NetworkAttachmentSpec;

use super::{section, text};
use crate::node::YamlNode;
use crate::report::ProblemReport;

/// Start of the names under which a network reserves these addresses. A task that starts earlier would otherwise take them.
const RESERVED_ADDRESS: &str = skep_types::spec::NetworkSpec::SERVICE_ADDRESS;

pub(super) fn adapt(root: &mut YamlNode, report: &mut ProblemReport) {
    let mut chosen = Vec::new();
    for (name, service) in root.services_mut() {
        let has_virtual =
            service.get("deploy").is_none_or(|deploy| !text(deploy, "endpoint_mode").eq_ignore_ascii_case("dnsrr"));
        for (network, entry) in service.get_mut("networks").and_then(YamlNode::map_mut).into_iter().flatten() {
            let Some(address) = entry.node.take("ipv4_address").filter(|address| address.str() != Some("")) else { continue };
            section(&mut entry.node, "driver_opts").set(NetworkAttachmentSpec::ADDRESS, address.clone());
            chosen.push((name.clone(), network.clone(), address, has_virtual));
        }
    }
    for (name, key, address, has_virtual) in chosen {
        let network = root.get_mut("networks").and_then(|networks| networks.get_mut(&key));
        let result = if has_virtual {
            reserve(network, &name, &address)
        } else {
            Err("dnsrr has no virtual address: remove one of the keys")
        };
        if let Err(cause) = result {
            report.error(&address.at, format!("services.{name}.networks.{key}.ipv4_address: {cause}"));
        }
    }
}

fn reserve(network: Option<&mut YamlNode>, service: &str, written: &YamlNode) -> Result<(), &'static str> {
    const NO_SUBNET: &str = "no subnet of the network contains the address: add one to its ipam.config";
    let address: Ipv4Addr =
        written.str().and_then(|text| text.parse().ok()).ok_or("invalid address: write one such as 172.20.0.5")?;
    let network = network.ok_or(NO_SUBNET)?;
    if network.is_true("external") {
        return Ok(());
    }
    if !matches!(text(network, "driver"), "" | "bridge" | "overlay") {
        return Err("only networks that connect all nodes have fixed addresses: remove the key");
    }
    let mut pools = network.get_mut("ipam").into_iter().flat_map(|ipam| ipam.list_mut("config"));
    let pool = pools.find(|pool| text(pool, "subnet").parse::<Ipv4Net>().is_ok_and(|subnet| subnet.contains(address)));
    let reserved = section(pool.ok_or(NO_SUBNET)?, "aux_addresses");
    if reserved.entries().any(|(_, other)| other.node.same(written)) {
        return Err("the file uses the address twice: choose another one");
    }
    reserved.set(&format!("{RESERVED_ADDRESS}{service}"), written.clone());
    Ok(())
}
