//! Checks of the host's own firewall: a typical packet for each kind of traffic is traced through the rules of other programs.
//! Probes between nodes show that a packet is lost. A trace also shows where, and covers clients outside the swarm.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use skep_types::gossip;
use skep_types::netreport::{Finding, Severity};
use skep_types::spec::Protocol;
use skep_types::underlay::{Nat, TunnelStage};

use super::Out;
use super::commands::{self, Opening};
use crate::facts::{DeniedPort, EndpointNetwork, Facts, SwarmMember};
use crate::host::{tunnel, vxlan_port};
use crate::instance::DEFAULT_BRIDGES;
use crate::version::IpVersion;

/// Max nodes whose addresses are traced. Swarms with more nodes have rules for subnets, not for single addresses.
const SOURCES: usize = 32;
/// Ports of the proxy for host names.
const ENTRY_PORTS: [u16; 2] = [80, 443];
/// Start of the names of bridges for user-defined networks.
const BRIDGE_PREFIX: &str = "br-";

/// State of a packet's connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectionState {
    /// The first packet.
    New,
    /// The first packet, with a translated destination.
    Translated,
    /// A reply.
    Established,
    /// The kernel does not track the packet.
    Untracked,
}

/// A packet to trace. `None` stands for any value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TracedPacket {
    /// IP version.
    pub version: IpVersion,
    /// Link on which it arrives.
    pub from: String,
    /// Link to which it is forwarded. Empty for a packet to this host.
    pub to: String,
    /// Source address.
    pub source: Option<IpAddr>,
    /// Destination address.
    pub destination: Option<IpAddr>,
    /// Transport protocol.
    pub protocol: Protocol,
    /// Destination port.
    pub port: Option<u16>,
    /// State of its connection.
    pub state: ConnectionState,
}

impl TracedPacket {
    /// Returns the first packet of a client on another host.
    pub(super) fn incoming(version: IpVersion, link: &str) -> Self {
        Self {
            version,
            from: link.to_owned(),
            to: String::new(),
            source: None,
            destination: None,
            protocol: Protocol::Tcp,
            port: None,
            state: ConnectionState::New,
        }
    }
}

/// The program that manages a chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FirewallProgram {
    /// ufw.
    Ufw,
    /// firewalld.
    Firewalld,
    /// iptables, in a table that Docker also changes.
    Docker,
    /// iptables.
    Iptables,
    /// nft.
    Nftables,
}

impl FirewallProgram {
    /// Recognizes the program by the names of a table, of a base chain, and of all chains in the table.
    #[must_use]
    pub fn of(family: &str, table: &str, chain: &str, chains: &[&str]) -> Self {
        let has = |names: &[&str]| names.iter().any(|name| chains.contains(name));
        if table == "firewalld" {
            Self::Firewalld
        } else if family == "inet" || table != "filter" || !matches!(chain, "INPUT" | "FORWARD") {
            Self::Nftables
        } else if has(&["ufw-user-input", "ufw6-user-input"]) {
            Self::Ufw
        } else if has(&["INPUT_ZONES"]) {
            Self::Firewalld
        } else if has(&["DOCKER"]) {
            Self::Docker
        } else {
            Self::Iptables
        }
    }
}

/// A base chain that drops a packet.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Obstacle {
    /// The program that manages it.
    pub program: FirewallProgram,
    /// `family table`.
    pub table: String,
    /// Name of the base chain.
    pub chain: String,
    /// The chain whose rule drops the packet; `None` if the policy does.
    pub rule_in: Option<String>,
    /// That rule selects the packet's port, and not all ports or all but some.
    pub names_port: bool,
    /// False if rules may accept some packets of this kind, for example those of certain clients.
    pub is_certain: bool,
}

impl Obstacle {
    /// Returns the chain with the rule if it is one for administrators. These come before the rules that the commands add.
    fn own_chain(&self) -> Option<&str> {
        self.rule_in.as_deref().filter(|chain| *chain == "DOCKER-USER" || chain.contains("-user-"))
    }
}

/// A kind of traffic that the firewall must accept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NeededTraffic {
    /// A typical packet.
    pub packet: TracedPacket,
    /// The chains that drop it.
    pub obstacles: Vec<Obstacle>,
    opening: Opening,
    /// False if the host needs it only after a change, such as its promotion or a new network.
    is_used: bool,
}

/// Traffic that a node needs, and that its firewall drops.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirewallFault {
    /// Description for users.
    pub text: String,
    /// Some of it is that of containers, and not only that of the host's ports.
    pub blocks_containers: bool,
}

/// Facts about the host that are not a part of the plan for its network.
#[derive(Debug, Clone, Default)]
pub struct FirewallHost {
    /// The link to other nodes.
    pub underlay: String,
    /// The link to clients and to the internet.
    pub uplink: String,
    /// Links of other programs.
    pub foreign_links: Vec<String>,
    /// The port on which this node listens as a manager.
    pub manager_port: u16,
    /// True if it is a manager now.
    pub is_manager: bool,
}

/// The traffic of a host, and the results of its traces.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FirewallCheck {
    uplink: String,
    denied: BTreeSet<DeniedPort>,
    /// All kinds of traffic.
    pub needs: Vec<NeededTraffic>,
}

impl FirewallCheck {
    /// Chooses the packets.
    #[must_use]
    pub fn plan(facts: &Facts, host: &FirewallHost) -> Self {
        let mut check = Self { uplink: host.uplink.clone(), denied: facts.denied.clone(), needs: Vec::new() };
        if let Some(member) = &facts.member {
            check.add_node_ports(facts, member, host);
        }
        for &version in facts.versions() {
            if let Some(member) = &facts.member {
                check.add_services(facts, member, version);
            }
            // The commands rely on Skep's own rules to protect unpublished ports.
            if facts.managed.has_rules(version) {
                check.add_bridges(facts, host, version);
            }
        }
        check
    }

    fn add(&mut self, packet: TracedPacket, opening: Opening, is_used: bool) {
        self.needs.push(NeededTraffic { packet, obstacles: Vec::new(), opening, is_used });
    }

    fn incoming(&self, version: IpVersion) -> TracedPacket {
        TracedPacket::incoming(version, &self.uplink)
    }

    /// Adds the connections to the ports of containers behind a link.
    fn add_published(
        &mut self,
        version: IpVersion,
        (link, name): (&str, &str),
        ports: BTreeSet<(Protocol, u16)>,
        is_used: bool,
    ) {
        for (protocol, port) in ports {
            let state = ConnectionState::Translated;
            let packet = TracedPacket { to: link.to_owned(), protocol, port: Some(port), state, ..self.incoming(version) };
            self.add(packet, Opening::Published { protocol, port, link: name.to_owned() }, is_used);
        }
    }

    /// True if no rule is needed for a published port: the administrator has closed it, or it has no clients on other hosts.
    fn is_private(&self, version: IpVersion, address: Option<IpAddr>, protocol: Protocol, port: u16) -> bool {
        address.is_some_and(|address| address.is_loopback())
            || self.denied.contains(&DeniedPort { protocol, port, version, link: self.uplink.clone(), address: None })
    }

    /// Returns the ports of the tasks behind the routing mesh.
    fn mesh_targets(&self, facts: &Facts, version: IpVersion) -> BTreeSet<(Protocol, u16)> {
        let ports = facts.member.iter().filter_map(|member| member.plane.ingress.as_ref()).flat_map(|view| &view.ports);
        let public =
            ports.filter(|port| !self.is_private(version, port.host_ip.map(IpAddr::from), port.protocol, port.published));
        public.map(|port| (port.protocol, port.target)).collect()
    }

    /// Returns the ports of the containers on a bridge to which published ports lead.
    fn bridge_targets(&self, facts: &Facts, link: &str, version: IpVersion) -> BTreeSet<(Protocol, u16)> {
        let network = EndpointNetwork::Bridge(link.to_owned());
        let mut targets = BTreeSet::new();
        for (container, endpoint) in facts.attached(&network) {
            let addr = match version {
                IpVersion::V4 => endpoint.net.map(|net| IpAddr::from(net.addr)),
                IpVersion::V6 => endpoint.net6.map(|net| IpAddr::from(net.addr)),
            };
            let own = container.ports.iter().filter(|port| Some(port.addr) == addr);
            let public = own.filter(|port| !self.is_private(version, Some(port.host_ip), port.protocol, port.host_port));
            targets.extend(public.map(|port| (port.protocol, port.port)));
        }
        targets
    }

    fn add_node_ports(&mut self, facts: &Facts, member: &SwarmMember, host: &FirewallHost) {
        let own = &member.plane.underlay;
        let has_tunnel = own.stage != TunnelStage::Off;
        let is_encrypted = member.plane.ingress.as_ref().is_some_and(|view| view.encrypted)
            || member.plane.networks.iter().any(|network| network.encrypted);
        let routers = member.plane.peers.iter().filter(|peer| peer.path.nat == Nat::Router).count();
        let is_at_home = own.path.nat == Nat::Router;
        let inside = || Some(facts.instance.tunnel());
        if routers > 1 && host.is_manager {
            let link = facts.instance.tunnel();
            let packet = TracedPacket { from: link.clone(), to: link.clone(), ..self.incoming(IpVersion::V4) };
            self.add(packet, Opening::Outgoing(link), true);
        }
        let ports = [
            (Protocol::Tcp, host.manager_port, None, ConnectionState::New, host.is_manager),
            (Protocol::Tcp, gossip::PORT, None, ConnectionState::New, !is_at_home),
            (Protocol::Udp, vxlan_port(member), None, ConnectionState::Untracked, !member.seals_all()),
            (Protocol::Udp, tunnel::port(member), None, ConnectionState::New, (is_encrypted || has_tunnel) && !is_at_home),
            (Protocol::Udp, tunnel::inner_port(member), inside(), ConnectionState::Untracked, is_encrypted),
            (Protocol::Udp, vxlan_port(member), inside(), ConnectionState::Untracked, has_tunnel),
            (Protocol::Tcp, gossip::PORT, inside(), ConnectionState::New, is_at_home || routers > 0),
        ];
        let mut sources: Vec<Option<IpAddr>> =
            member.plane.peers.iter().take(SOURCES).map(|peer| Some(peer.addr.into())).collect();
        if sources.is_empty() {
            sources.push(None);
        }
        for (protocol, port, link, state, is_used) in ports {
            let link = link.unwrap_or_else(|| host.underlay.clone());
            for &source in &sources {
                let packet = TracedPacket {
                    from: link.clone(),
                    source,
                    destination: Some(member.addr.into()),
                    protocol,
                    port: Some(port),
                    state,
                    ..self.incoming(IpVersion::V4)
                };
                self.add(packet, Opening::Port { protocol, port, link: Some(link.clone()) }, is_used && source.is_some());
            }
        }
    }

    fn add_services(&mut self, facts: &Facts, member: &SwarmMember, version: IpVersion) {
        // Many hosts have no IPv6 clients, and drop all such packets on purpose.
        let has_clients = version == IpVersion::V4;
        if member.plane.entry.as_ref().is_some_and(|entry| !entry.routes.is_empty()) {
            for port in ENTRY_PORTS {
                let packet = TracedPacket { port: Some(port), ..self.incoming(version) };
                self.add(packet, Opening::Port { protocol: Protocol::Tcp, port, link: None }, has_clients);
            }
        }
        if let Some(ingress) = &member.plane.ingress {
            let mesh = facts.instance.mesh();
            let gwbridge =
                facts.bridges.iter().find(|bridge| bridge.gwbridge).map_or(DEFAULT_BRIDGES[1], |bridge| &bridge.link);
            for link in [mesh.as_str(), gwbridge] {
                self.add_published(version, (link, link), self.mesh_targets(facts, version), has_clients);
            }
            let has_routes = member.plane.entry.as_ref().is_some_and(|entry| !entry.routes.is_empty());
            let state = ConnectionState::Translated;
            let packet = TracedPacket { to: gwbridge.to_owned(), state, ..TracedPacket::incoming(version, &mesh) };
            self.add(packet, Opening::Mesh(mesh), has_clients && (has_routes || !ingress.ports.is_empty()));
        }
    }

    fn add_bridges(&mut self, facts: &Facts, host: &FirewallHost, version: IpVersion) {
        // Packets within an internal network pass the host's rules only beside another engine.
        let bridges = facts.bridges.iter().filter(|bridge| !bridge.internal || facts.foreign_bridge_filter);
        let mut links: Vec<(String, bool)> = bridges
            .filter(|bridge| bridge.side(version).is_some())
            // `docker_gwbridge` has IPv6 without a request for it.
            .map(|bridge| (bridge.link.clone(), version == IpVersion::V4 || !bridge.gwbridge))
            .collect();
        let is_free = |prefix: &str| !host.foreign_links.iter().any(|link| link.starts_with(prefix));
        let [_, gwbridge] = DEFAULT_BRIDGES;
        if facts.member.is_some() && !facts.bridges.iter().any(|bridge| bridge.gwbridge) && is_free(gwbridge) {
            links.push((gwbridge.to_owned(), false));
        }
        // A pattern also covers later networks, but must not open the bridges of other programs.
        let has_pattern = is_free(BRIDGE_PREFIX) && !facts.foreign_bridge_filter;
        if has_pattern {
            links.push((format!("{BRIDGE_PREFIX}000000000000"), false));
        }
        for (link, is_used) in links {
            let name = if has_pattern && link.starts_with(BRIDGE_PREFIX) { format!("{BRIDGE_PREFIX}*") } else { link.clone() };
            self.add_published(version, (&link, &name), self.bridge_targets(facts, &link, version), is_used);
            let inward = TracedPacket { to: link.clone(), ..self.incoming(version) };
            let outward = TracedPacket { from: link, to: self.uplink.clone(), ..inward.clone() };
            self.add(outward, Opening::Outgoing(name.clone()), is_used);
            self.add(TracedPacket { state: ConnectionState::Established, ..inward }, Opening::Replies(name), is_used);
        }
    }

    /// Describes the dropped traffic that a node needs, and that no probe shows. Rules that may be intended do not count: those in the
    /// chains for administrators, and those against clients of published ports.
    #[must_use]
    pub fn node_fault(&self) -> Option<FirewallFault> {
        let is_fault = |need: &&NeededTraffic| {
            need.is_used
                && !matches!(
                    need.opening,
                    Opening::Published { .. } | Opening::Mesh(_) | Opening::Port { protocol: Protocol::Udp, .. }
                )
                && need.obstacles.iter().any(|obstacle| obstacle.is_certain && obstacle.own_chain().is_none())
        };
        let blocked = || self.needs.iter().filter(is_fault);
        blocked().next()?;
        let traffic = commands::describe(blocked().map(|need| &need.opening));
        // Packets that leave on the link on which they came are those of a relay.
        let is_of_containers =
            |need: &NeededTraffic| !matches!(need.opening, Opening::Port { .. }) && need.packet.from != need.packet.to;
        Some(FirewallFault {
            text: format!("its firewall drops {traffic}: `skep network doctor` prints the commands"),
            blocks_containers: blocked().any(is_of_containers),
        })
    }

    /// Adds the findings: one for each program, and others for the restrictions that an administrator has made.
    pub(super) fn report(&self, out: &mut Out) {
        let denied: BTreeSet<_> = self.denied.iter().map(|denied| (denied.protocol, denied.port)).collect();
        for (protocol, port) in denied {
            let text = format!(
                "the published port {port}/{} is closed, because a rule of the firewall denies it. To admit some clients, replace that \
                 rule by one in the chain SKEP-USER",
                protocol.as_str()
            );
            out.add(Severity::Note, "firewall", text);
        }
        let mut groups: BTreeMap<_, Vec<(&NeededTraffic, &Obstacle)>> = BTreeMap::new();
        for need in &self.needs {
            for obstacle in &need.obstacles {
                groups.entry((obstacle.program, obstacle.own_chain(), obstacle.is_certain)).or_default().push((need, obstacle));
            }
        }
        for ((program, own, is_certain), blocked) in groups {
            let chains: BTreeSet<String> = blocked.iter().map(|(_, at)| format!("chain {} {}", at.table, at.chain)).collect();
            let firewall = match program {
                FirewallProgram::Ufw => "ufw".to_owned(),
                FirewallProgram::Firewalld => "firewalld".to_owned(),
                _ => format!("the firewall ({})", Vec::from_iter(chains).join(", ")),
            };
            let traffic = commands::describe(blocked.iter().map(|(need, _)| &need.opening));
            let is_fault = is_certain && blocked.iter().any(|(need, _)| need.is_used);
            let extent = match (is_certain, is_fault) {
                (false, _) => ", except for what its rules select",
                (true, false) => ", which this host may need later",
                (true, true) => "",
            };
            let openings: BTreeSet<_> = blocked.iter().map(|(need, obstacle)| (*obstacle, &need.opening)).collect();
            let (remedy, commands) = match own {
                Some(chain) => (format!("If that is not intended, change your rules in the chain {chain}"), Vec::new()),
                None => (
                    "To accept this traffic, also after a reboot, run as root on this host:".to_owned(),
                    commands::accept(&openings, &self.uplink),
                ),
            };
            let level = if is_fault { Severity::Fault } else { Severity::Note };
            let text = format!("{firewall} drops {traffic}{extent}. {remedy}");
            out.0.push(Finding { level, about: "firewall", peer: None, text, commands });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the commands for a host without networks whose chain drops everything.
    fn commands(program: FirewallProgram, rule_in: Option<&str>, foreign: &str) -> Vec<String> {
        let host = FirewallHost { foreign_links: vec![foreign.to_owned()], ..FirewallHost::default() };
        let mut check = FirewallCheck::plan(&Facts::default(), &host);
        let rule_in = rule_in.map(str::to_owned);
        let obstacle = Obstacle {
            program,
            table: "ip filter".into(),
            chain: "FORWARD".into(),
            rule_in,
            names_port: false,
            is_certain: true,
        };
        check.needs.iter_mut().for_each(|need| need.obstacles = vec![obstacle.clone()]);
        let mut out = Out(Vec::new());
        check.report(&mut out);
        assert!(out.0.iter().all(|finding| finding.level == Severity::Note), "nothing uses the traffic yet");
        out.0.into_iter().flat_map(|finding| finding.commands).collect()
    }

    #[test]
    fn pattern_for_later_bridges_spares_those_of_other_programs() {
        assert_eq!(commands(FirewallProgram::Ufw, None, "eth0"), ["ufw route allow in on br-+", "ufw route allow out on br-+"]);
        assert!(commands(FirewallProgram::Ufw, None, "br-lan").is_empty());
    }

    #[test]
    fn commands_keep_the_restrictions_of_the_administrator() {
        let first = |rule_in| commands(FirewallProgram::Iptables, rule_in, "eth0").into_iter().next();
        assert_eq!(first(None).as_deref(), Some("iptables -A FORWARD -i br-+ -j ACCEPT"));
        assert_eq!(first(Some("FORWARD")).as_deref(), Some("iptables -I FORWARD 2 -i br-+ -j ACCEPT"));
        assert_eq!(first(Some("DOCKER-USER")), None);
    }

    #[test]
    fn commands_open_single_ports_and_none_that_is_denied() {
        use skep_types::dataplane::{DataPlane, IngressPort, IngressView, SharedPart};

        let protocol = Protocol::Tcp;
        let port = |(published, target)| IngressPort {
            protocol,
            published,
            target,
            backends: [].into(),
            host_ip: None,
            prefer_local: false,
            counted: false,
        };
        let ports = [(8080, 80), (5432, 5432)].map(port).into();
        let subnet = skep_types::Ipv4Net::new([10, 0, 0, 0].into(), 24);
        let ingress = IngressView { vni: 4096, subnet, ports, pairing: None, encrypted: false, mtu: None };
        let plane = DataPlane { ingress: Some(SharedPart::new(ingress)), ..DataPlane::default() };
        let member = Some(SwarmMember::new(skep_types::NodeId(1), [10, 9, 0, 1].into(), 1500, plane));
        let denied = [DeniedPort { protocol, port: 5432, version: IpVersion::V4, link: String::new(), address: None }].into();
        let check = FirewallCheck::plan(&Facts { member, denied, ..Facts::default() }, &FirewallHost::default());
        let (program, table, chain) = (FirewallProgram::Ufw, "ip filter".into(), "FORWARD".into());
        let obstacle = Obstacle { program, table, chain, rule_in: None, names_port: false, is_certain: true };
        let translated = check.needs.iter().filter(|need| need.packet.state == ConnectionState::Translated);
        let expected = [
            "ufw route allow in on sking",
            "ufw route allow out on docker_gwbridge to any port 80 proto tcp",
            "ufw route allow out on sking to any port 80 proto tcp",
        ];
        assert_eq!(commands::accept(&translated.map(|need| (&obstacle, &need.opening)).collect(), ""), expected);
    }

    #[test]
    fn rules_of_docker_are_not_saved() {
        let script = commands(FirewallProgram::Docker, None, "eth0").join("\n");
        assert!(script.contains("ExecStartPre") && !script.contains("iptables-save"), "{script}");
    }
}
