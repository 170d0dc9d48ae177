//! Fields of `GET /networks/{id}` about the current use of a network: addresses, nodes and services.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use serde_json::{Value, json};
use skep_types::container::ContainerInfo;
use skep_types::dataplane::{DataPlane, OverlayView};
use skep_types::net::Subnet;
use skep_types::object::Network;
use skep_types::{IpNet, Ipv4Net, NodeId};

use super::create_json::automatic_mac;

/// Returns the addresses of the running containers on a network.
pub(crate) fn addresses_on(id: &str, containers: &[ContainerInfo]) -> BTreeSet<IpAddr> {
    let running = containers.iter().filter(|c| c.pid != 0).flat_map(|c| &c.endpoints).filter(|e| e.network_id == id);
    running.flat_map(|e| e.address.map(IpAddr::from).into_iter().chain(e.address6.map(|net| net.addr.into()))).collect()
}

/// Returns the number of addresses, at most 2⁶⁴ - 1 like Docker.
fn count(net: &IpNet) -> u64 {
    let length: u32 = if net.addr.is_ipv4() { 32 } else { 128 };
    let bits = length.saturating_sub(net.prefix.into());
    1u64.checked_shl(bits).unwrap_or(u64::MAX)
}

/// Returns how many addresses of the subnets are in use or reserved, and how many are left for automatic allocation.
pub(crate) fn status(subnets: &[Subnet], used: &BTreeSet<IpAddr>) -> Value {
    let one = |subnet: &Subnet| {
        let net = subnet.net;
        // The subnet's own address and, for IPv4, the broadcast address cannot be assigned to hosts.
        let is_pair = net.addr.is_ipv4() && net.prefix >= 31;
        let own = (!is_pair).then_some(net.network().addr);
        let broadcast = (!is_pair && net.addr.is_ipv4()).then(|| net.last());
        let reserved = own.into_iter().chain(broadcast).chain(subnet.gateway).chain(subnet.auxiliary.values().copied());
        let taken: BTreeSet<IpAddr> = reserved.chain(used.iter().copied()).filter(|addr| net.contains(*addr)).collect();
        let range = subnet.range.unwrap_or(net);
        let in_range = taken.iter().filter(|addr| range.contains(**addr)).count() as u64;
        let left = match count(&range) {
            u64::MAX => u64::MAX,
            all => all.saturating_sub(in_range),
        };
        (net.to_string(), json!({"IPsInUse": taken.len(), "DynamicIPsAvailable": left}))
    };
    json!({"IPAM": {"Subnets": subnets.iter().map(one).collect::<BTreeMap<_, _>>()}})
}

/// Adds what this host knows about a network of the swarm that it uses: the nodes with containers on the network and, with
/// `verbose`, the services.
pub(crate) fn add_swarm(out: &mut Value, network: &Network, plane: &DataPlane, verbose: bool) {
    let Some((own, address)) = plane.node.zip(plane.addr) else { return };
    let others = plane.peers.iter().map(|peer| (peer.node, peer.addr));
    let nodes: BTreeMap<NodeId, Ipv4Addr> = others.chain([(own, address)]).collect();
    let mut members: BTreeSet<NodeId> = BTreeSet::new();
    if network.spec.ingress {
        members.extend(nodes.keys());
        if let Some(address) = plane.ingress_addr {
            // Docker's names for this node's end of the routing mesh.
            out["Containers"]["ingress-sbox"] = mesh_endpoint(network, own, address);
        }
    } else if let Some(view) = plane.networks.iter().find(|view| view.id == network.id) {
        members.extend(view.endpoints.iter().map(|endpoint| endpoint.node).chain([own]));
        if verbose {
            out["Services"] = services(view, &nodes);
        }
    }
    let peer = |node: NodeId| Some(json!({"Name": node.short(), "IP": nodes.get(&node)?}));
    out["Peers"] = members.into_iter().filter_map(peer).collect();
}

fn mesh_endpoint(network: &Network, node: NodeId, address: Ipv4Addr) -> Value {
    let addresses = network.with_v6(Ipv4Net::new(address, network.subnet.prefix));
    let (network_id, node_id) = (network.id.0, node.0);
    json!({
        "Name": "ingress-endpoint", "EndpointID": format!("{network_id:032x}{node_id:032x}"), "MacAddress": automatic_mac(address),
        "IPv4Address": addresses.first().map(ToString::to_string), "IPv6Address": addresses.get(1).map(ToString::to_string).unwrap_or_default(),
    })
}

/// Returns the services on an overlay network with their running tasks.
fn services(view: &OverlayView, nodes: &BTreeMap<NodeId, Ipv4Addr>) -> Value {
    let task = |address: &Ipv4Addr| {
        let endpoint = view.endpoints.get(address)?;
        let host = nodes.get(&endpoint.node)?;
        Some(json!({
            "Name": endpoint.task_name, "EndpointID": endpoint.container, "EndpointIP": address, "Info": {"Host IP": host},
        }))
    };
    let services = view.services.iter().map(|service| {
        let tasks: Vec<Value> = service.backends.iter().filter_map(task).collect();
        let vip = service.vip.map(|vip| vip.to_string()).unwrap_or_default();
        (service.name.clone(), json!({"VIP": vip, "Ports": [], "LocalLBIndex": 0, "Tasks": tasks}))
    });
    services.collect::<serde_json::Map<_, _>>().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_counted_like_in_docker() {
        let subnet =
            |net: &str, gateway: &str| Subnet { gateway: gateway.parse().ok(), ..Subnet::new(net.parse().expect("valid")) };
        let range = "172.17.1.0/24".parse().ok();
        let subnets = [
            subnet("172.16.0.0/16", "172.16.0.1"),
            Subnet { range, ..subnet("172.17.0.0/16", "172.17.0.1") },
            subnet("2001:db8::/96", "2001:db8::1"),
            subnet("fd00::/64", "fd00::1"),
            subnet("10.0.0.0/31", ""),
        ];
        let used = ["172.17.1.0", "172.17.2.0", "2001:db8::2"].iter().map(|text| text.parse().expect("valid")).collect();
        let found = status(&subnets, &used);
        for (net, in_use, left) in [
            ("172.16.0.0/16", 3, 65533),
            ("172.17.0.0/16", 5, 255),
            ("2001:db8::/96", 3, (1 << 32) - 3),
            ("fd00::/64", 2, u64::MAX),
            ("10.0.0.0/31", 0, 2),
        ] {
            let expected = json!({"IPsInUse": in_use, "DynamicIPsAvailable": left});
            assert_eq!(found["IPAM"]["Subnets"][net], expected, "{net}");
        }
    }
}
