//! Turns the observations of a host into findings, each with its cause and a remedy. Reports only what was observed.

mod commands;
mod denied;
mod firewall;
mod tunnel;

pub use denied::DenialCheck;
pub use firewall::{
    ConnectionState, FirewallCheck, FirewallFault, FirewallHost, FirewallProgram, NeededTraffic, Obstacle, TracedPacket,
};
pub use tunnel::{TunnelCheck, TunnelProbes};

use std::net::Ipv4Addr;

use skep_types::NodeId;
use skep_types::gossip;
use skep_types::netreport::{Finding, Severity};

/// Optional kernel features that Skep uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Features {
    /// nftables chains at the egress hook of a device (Linux 5.16).
    pub egress: bool,
    /// VXLAN devices.
    pub vxlan: bool,
    /// WireGuard devices.
    pub wireguard: bool,
    /// SCTP sockets.
    pub sctp: bool,
    /// IPv6, with nftables support.
    pub ipv6: bool,
    /// macvlan devices.
    pub macvlan: bool,
}

impl Features {
    /// Features with their names and availability.
    #[must_use]
    pub fn named(&self) -> [(&'static str, bool); 6] {
        [
            ("nftables egress hook", self.egress),
            ("VXLAN", self.vxlan),
            ("WireGuard", self.wireguard),
            ("SCTP", self.sctp),
            ("IPv6", self.ipv6),
            ("macvlan", self.macvlan),
        ]
    }
}

/// Packets that a chain filters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FilteredTraffic {
    /// Packets addressed to this host.
    Input,
    /// Packets forwarded by this host.
    Forward,
}

/// A base chain of another program that drops or rejects packets by default.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignChain {
    /// `family table chain`.
    pub name: String,
    /// The packets that it filters.
    pub traffic: FilteredTraffic,
}

/// Result of the connectivity checks for one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerReach {
    /// The node.
    pub node: NodeId,
    /// Its underlay address.
    pub addr: Ipv4Addr,
    /// The connection error if its underlay address does not respond.
    pub silent: Option<String>,
    /// The largest VXLAN payload that it answered; `Some(None)` if it answered none. `None` without an ingress network
    /// to test.
    pub vxlan: Option<Option<u32>>,
    /// The connection error if its gossip port is unreachable although the node responds.
    pub deaf: Option<String>,
}

/// Everything observed on a host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Observations {
    /// True if the host is in a swarm.
    pub member: bool,
    /// True if the ingress network has no free address for this node.
    pub unaddressed: bool,
    /// UDP port of the ingress network between nodes: the VXLAN port, or the port of its encrypted tunnel.
    pub mesh_port: u16,
    /// MTU of the ingress network, and the bytes of overhead for each packet.
    pub mesh: (u32, u32),
    /// MTU of the underlay as planned, and as its link has it; `None` if no link has the node's address.
    pub mtu: (u32, Option<u32>),
    /// Number of network namespaces that were compared.
    pub spaces: usize,
    /// Differences from the desired state, each prefixed with the name of its namespace.
    pub differences: Vec<String>,
    /// Containers whose DNS resolver is missing or has outdated records.
    pub resolvers: Vec<String>,
    /// Available kernel features.
    pub features: Features,
    /// Results for the host's own firewall.
    pub firewall: FirewallCheck,
    /// Managers by address, with the connection error if there was one.
    pub managers: Vec<(NodeId, String, Option<String>)>,
    /// Results for the other nodes.
    pub peers: Vec<PeerReach>,
    /// Results for encrypted networks.
    pub tunnels: TunnelCheck,
}

struct Out(Vec<Finding>);

impl Out {
    fn add(&mut self, level: Severity, about: &'static str, text: impl Into<String>) {
        self.0.push(Finding { level, about, peer: None, text: text.into(), commands: Vec::new() });
    }

    fn of(&mut self, peer: NodeId, level: Severity, about: &'static str, text: impl Into<String>) {
        self.0.push(Finding { level, about, peer: Some(peer), text: text.into(), commands: Vec::new() });
    }
}

/// Derives all findings from the observations.
#[must_use]
pub fn findings(seen: &Observations) -> Vec<Finding> {
    let mut out = Out(Vec::new());
    tables(seen, &mut out);
    features(seen, &mut out);
    if seen.member {
        if seen.unaddressed {
            let text = "all addresses of the ingress network are in use, and this node has none: published ports and host \
                        names do not work here. Create the ingress network again with a larger subnet";
            out.add(Severity::Fault, "underlay", text);
        }
        mtu(seen, &mut out);
        managers(seen, &mut out);
        peers(seen, &mut out);
        seen.tunnels.report(&mut out);
    }
    seen.firewall.report(&mut out);
    out.0
}

fn tables(seen: &Observations, out: &mut Out) {
    if seen.differences.is_empty() {
        let count = match seen.spaces {
            1 => "1 network namespace".to_owned(),
            n => format!("{n} network namespaces"),
        };
        out.add(Severity::Good, "tables", format!("no differences from the expected state in {count}"));
    }
    for difference in &seen.differences {
        let text = format!(
            "{difference}: changed by another program. Skep restores it within seconds; if the fault returns, find the program \
             that changes the network"
        );
        out.add(Severity::Fault, "tables", text);
    }
    for container in &seen.resolvers {
        let text = format!(
            "the DNS resolver of container {container} is missing or has outdated records. Skep retries; if the fault remains, \
             restart the container"
        );
        out.add(Severity::Fault, "tables", text);
    }
}

fn features(seen: &Observations, out: &mut Out) {
    let found = &seen.features;
    let lacks = |what: &str, effect: &str| format!("the kernel has no {what}: {effect}");
    if !found.vxlan {
        let effect = "overlay networks and published ports of services do not work. Load the module vxlan (CONFIG_VXLAN)";
        out.add(Severity::Fault, "kernel", lacks("VXLAN devices", effect));
    }
    if !found.egress {
        let effect = "replies of published ports need one routing rule for each node, which costs some performance in large \
                      swarms. Linux 5.16 with CONFIG_NETFILTER_EGRESS has it";
        out.add(Severity::Note, "kernel", lacks("nftables egress hook", effect));
    }
    if !found.wireguard {
        let effect =
            "Skep encrypts the traffic between nodes in a process of its own, which is much slower. Load the module wireguard";
        out.add(Severity::Note, "kernel", lacks("WireGuard", effect));
    }
    if !found.sctp {
        let effect = "containers cannot use SCTP. Load the module sctp (CONFIG_IP_SCTP), or keep services that need it away \
                      with a constraint";
        out.add(Severity::Note, "kernel", lacks("SCTP", effect));
    }
    if !found.ipv6 {
        let effect = "containers have only IPv4 addresses, and published ports respond only to IPv4";
        out.add(Severity::Note, "kernel", lacks("IPv6, or no nftables for IPv6", effect));
    }
    if !found.macvlan {
        let effect = "overlay networks use a bridge, which is about 10 % slower, and networks with the driver macvlan do not \
                      work. Load the module macvlan (CONFIG_MACVLAN)";
        out.add(Severity::Note, "kernel", lacks("macvlan devices", effect));
    }
    if found.named().iter().all(|(_, there)| *there) {
        out.add(Severity::Good, "kernel", "the kernel has all features that Skep uses");
    }
}

fn mtu(seen: &Observations, out: &mut Out) {
    match seen.mtu {
        (planned, None) => out.add(
            Severity::Note,
            "underlay",
            format!(
                "no link has this node's address, as with the public address of a cloud. The MTU of its default route is used: \
                 {planned} bytes"
            ),
        ),
        (planned, Some(link)) if planned != link => {
            let text = format!("overlay networks are set up for an MTU of {planned} bytes, but the underlay's link has {link}");
            out.add(Severity::Fault, "underlay", format!("{text}. Skep adapts them within seconds"));
        }
        _ => {}
    }
}

fn managers(seen: &Observations, out: &mut Out) {
    let mut reachable = true;
    for (node, addr, fault) in &seen.managers {
        if let Some(cause) = fault {
            reachable = false;
            let text = format!("manager {addr} is unreachable ({cause}). Allow TCP connections to {addr} from all nodes");
            out.of(*node, Severity::Fault, "managers", text);
        }
    }
    if reachable && !seen.managers.is_empty() {
        let addresses: Vec<&str> = seen.managers.iter().map(|m| m.1.as_str()).collect();
        out.add(Severity::Good, "managers", format!("all managers are reachable: {}", addresses.join(", ")));
    }
}

/// A smaller result points to a filter rather than to the MTU of a link.
const MIN_MTU: u32 = 500;

fn peers(seen: &Observations, out: &mut Out) {
    let ((full, overhead), port) = (seen.mesh, seen.mesh_port);
    let mut good = 0;
    for peer in &seen.peers {
        let addr = peer.addr;
        if let Some(cause) = &peer.deaf {
            let text = format!(
                "TCP port {} of {addr} is unreachable ({cause}). While no manager is reachable, that node does not learn which \
                 tasks have ended, and sends requests to them. Allow this port between all nodes",
                gossip::PORT,
            );
            out.of(peer.node, Severity::Note, "underlay", text);
        }
        match (&peer.silent, peer.vxlan) {
            (Some(cause), None | Some(None)) => {
                let text = format!(
                    "no response from {addr} ({cause}). Check whether the node is running, and the network between the nodes"
                );
                out.of(peer.node, Severity::Fault, "underlay", text);
            }
            (None, Some(None)) => {
                let text = format!(
                    "{addr} responds, but not to the packets of containers. Allow UDP port {port} between the nodes in the firewalls of \
                     both hosts and of the network"
                );
                out.of(peer.node, Severity::Fault, "underlay", text);
            }
            (_, Some(Some(size))) if size < full.min(MIN_MTU - overhead) => {
                let text = format!(
                    "packets of {full} bytes to {addr} are lost, and only very small ones arrive. Check the firewalls and the MTU of \
                     the links between the nodes"
                );
                out.of(peer.node, Severity::Fault, "underlay", text);
            }
            (_, Some(Some(size))) if size < full => {
                let carried = size + overhead;
                let text = format!(
                    "packets of {full} bytes to {addr} are lost, packets of {size} bytes arrive: the network between the \
                     nodes has an MTU of {carried} bytes, not the {} of the link. Set the correct MTU on the links of both \
                     nodes, or create networks with --opt com.docker.network.driver.mtu={carried}",
                    seen.mtu.0,
                );
                out.of(peer.node, Severity::Fault, "underlay", text);
            }
            (_, Some(Some(_))) | (None, None) => good += 1,
        }
    }
    if good == seen.peers.len() && good > 0 {
        let others = if good == 1 { "the other node is".to_owned() } else { format!("all {good} other nodes are") };
        let result = if seen.peers.iter().all(|p| p.vxlan.is_some()) {
            format!("reachable through UDP port {port}, with packets of {full} bytes")
        } else {
            format!("reachable; UDP port {port} was not tested because there is no ingress network")
        };
        out.add(Severity::Good, "underlay", format!("{others} {result}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn healthy() -> Observations {
        let peer = |n: u8| PeerReach {
            node: NodeId(u128::from(n)),
            addr: Ipv4Addr::new(10, 0, 0, n),
            silent: None,
            vxlan: Some(Some(1450)),
            deaf: None,
        };
        Observations {
            member: true,
            mesh_port: 4789,
            mesh: (1450, 50),
            mtu: (1500, Some(1500)),
            spaces: 3,
            features: Features { egress: true, vxlan: true, wireguard: true, sctp: true, ipv6: true, macvlan: true },
            managers: vec![(NodeId(1), "10.0.0.1:2377".to_owned(), None)],
            peers: vec![peer(1), peer(2)],
            ..Observations::default()
        }
    }

    fn faults(change: impl FnOnce(&mut Observations)) -> Vec<Finding> {
        let mut seen = healthy();
        change(&mut seen);
        findings(&seen).into_iter().filter(|f| f.level == Severity::Fault).collect()
    }

    #[track_caller]
    fn one(change: impl FnOnce(&mut Observations), words: &[&str]) {
        let found = faults(change);
        let [fault] = &found[..] else { panic!("{found:?}") };
        assert!(words.iter().all(|w| fault.text.contains(w)), "{}", fault.text);
    }

    #[test]
    fn healthy_host_has_no_faults() {
        assert_eq!(faults(|_| {}), []);
        let good = findings(&healthy());
        assert!(good.iter().all(|f| f.level == Severity::Good) && good.len() == 4, "{good:?}");
        // Outside a swarm, only the host's own tables and features are reported.
        let alone = Observations { spaces: 1, features: healthy().features, ..Observations::default() };
        assert_eq!(findings(&alone).len(), 2);
    }

    #[test]
    fn each_fault_names_its_object_and_remedy() {
        one(|l| l.differences = vec!["ov-x: link vx0 is missing".to_owned()], &["ov-x: link vx0 is missing"]);
        one(|l| l.resolvers = vec!["abc".to_owned()], &["DNS resolver of container abc"]);
        one(|l| l.unaddressed = true, &["addresses of the ingress network", "larger subnet"]);
        one(|l| l.features.vxlan = false, &["VXLAN"]);
        one(|l| l.mtu.1 = Some(1400), &["1400", "1500"]);
        one(|l| l.managers[0].2 = Some("timed out".to_owned()), &["10.0.0.1:2377", "timed out"]);
        one(|l| l.peers[1].vxlan = Some(None), &["UDP port 4789", "10.0.0.2"]);
        one(|l| l.peers[1].vxlan = Some(Some(1350)), &["1450", "1350", "1400", "driver.mtu=1400"]);
        one(|l| l.peers[1].vxlan = Some(Some(64)), &["only very small ones"]);
        let gone = |l: &mut Observations| {
            l.peers[1].silent = Some("no route".to_owned());
            l.peers[1].vxlan = Some(None);
        };
        let deaf = Observations {
            peers: vec![PeerReach { deaf: Some("refused".to_owned()), ..healthy().peers[0].clone() }],
            ..healthy()
        };
        let notes: Vec<Finding> = findings(&deaf).into_iter().filter(|f| f.level == Severity::Note).collect();
        assert!(notes.len() == 1 && notes[0].text.contains("TCP port 7946 of 10.0.0.1"), "{notes:?}");
        one(gone, &["no response from 10.0.0.2", "no route"]);
        // Missing features with a fallback are not faults.
        assert_eq!(faults(|l| l.features = Features { vxlan: true, ..Features::default() }), []);
    }
}
