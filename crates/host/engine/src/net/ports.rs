//! Selects and reserves host ports.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;

use skep_netplan::Ns;
use skep_netplan::facts::{GatewayMode, OpenPort};
use skep_netplan::version::IpVersion;
use skep_types::spec::Protocol;

use super::core::Core;
use super::{NetError, PublishedPort, Sandbox, options};

/// Range for automatically assigned ports. It is the default range of Linux for dynamic ports, as in Docker.
const DYNAMIC: RangeInclusive<u16> = 32_768..=60_999;

/// Returns the host addresses of a published port.
pub(super) fn host_addresses(map: &PublishedPort) -> impl Iterator<Item = IpAddr> + use<> {
    [map.host_ip].into_iter().chain(map.both.then_some(Ipv6Addr::UNSPECIFIED.into()))
}

/// Returns the entry of a port that is reachable without translation.
fn without_host_port(map: &PublishedPort) -> PublishedPort {
    PublishedPort { both: false, host_port: 0, host_port_end: 0, routed: true, ..*map }
}

fn clash(a: &PublishedPort, b: &PublishedPort) -> bool {
    let meet = |a: IpAddr, b: IpAddr| a.is_ipv4() == b.is_ipv4() && (a == b || a.is_unspecified() || b.is_unspecified());
    let same = a.protocol == b.protocol && a.host_port == b.host_port && !a.routed && !b.routed;
    same && host_addresses(a).any(|a| host_addresses(b).any(|b| meet(a, b)))
}

/// Published ports by protocol and host port. A container may publish thousands.
struct Taken(HashMap<(Protocol, u16), Vec<PublishedPort>>);

impl Taken {
    fn add(&mut self, map: PublishedPort) {
        self.0.entry((map.protocol, map.host_port)).or_default().push(map);
    }

    /// True if another port conflicts with this one.
    fn clashes(&self, map: &PublishedPort) -> bool {
        self.0.get(&(map.protocol, map.host_port)).is_some_and(|others| others.iter().any(|other| clash(map, other)))
    }
}

impl FromIterator<PublishedPort> for Taken {
    fn from_iter<T: IntoIterator<Item = PublishedPort>>(all: T) -> Self {
        let mut taken = Self(HashMap::new());
        all.into_iter().for_each(|map| taken.add(map));
        taken
    }
}

impl Core {
    /// Reserves the host ports of a container with its first bridge network that is not internal, and releases them with its last one.
    pub(super) fn update_ports(&self, sandbox: &mut Sandbox) -> Result<(), NetError> {
        let is_internal = |id: &String| self.networks.get(id).is_none_or(|network| network.spec.internal);
        if sandbox.endpoints.iter().all(|e| e.bridge.is_empty() || is_internal(&e.network_id)) {
            sandbox.ports.clear();
        } else if sandbox.ports.is_empty() && !sandbox.request.ports.is_empty() {
            let ports = self.bound(sandbox);
            self.check_translation(&ports)?;
            sandbox.ports = self.reserve(&ports)?;
        }
        Ok(())
    }

    /// Assigns a host port to each published port.
    fn reserve(&self, requested: &[PublishedPort]) -> Result<Vec<PublishedPort>, NetError> {
        let of_containers = self.sandboxes.values().flat_map(|s| s.ports.iter().copied());
        assign(requested, of_containers.chain(self.mesh_ports()).collect(), &|map| self.busy(map))
    }

    /// Returns the container's published ports, with the default address of its network if they do not specify one. A container without
    /// IPv6 is still reachable by IPv6 clients, through [`super::proxy`].
    fn bound(&self, sandbox: &Sandbox) -> Vec<PublishedPort> {
        let way = sandbox.endpoints.iter().find(|e| e.default_route).and_then(|e| self.networks.get(&e.network_id));
        let settings = way.map(|network| &network.spec.options);
        let binding = settings.and_then(options::binding);
        let is_routed = |ip: IpAddr| {
            settings.is_some_and(|settings| options::connection(settings, IpVersion::of(ip)) == GatewayMode::Routed)
        };
        let one = |map: &PublishedPort| -> Vec<PublishedPort> {
            let map = match binding {
                // `both` is set if the request contains no host address.
                Some(host_ip) if map.both => PublishedPort { host_ip, both: false, ..*map },
                _ => PublishedPort { both: map.both && self.ipv6, ..*map },
            };
            if !host_addresses(&map).any(is_routed) {
                return vec![map];
            }
            // Only one family has a host port.
            let of_family = |ip: IpAddr| match (is_routed(ip), ip) {
                (false, host_ip) => PublishedPort { host_ip, both: false, ..map },
                (true, IpAddr::V4(_)) => PublishedPort { host_ip: Ipv4Addr::UNSPECIFIED.into(), ..without_host_port(&map) },
                (true, IpAddr::V6(_)) => PublishedPort { host_ip: Ipv6Addr::UNSPECIFIED.into(), ..without_host_port(&map) },
            };
            let mut ports: Vec<PublishedPort> = host_addresses(&map).map(of_family).collect();
            // Clients take the host port from the first entry.
            ports.sort_by_key(|port| port.routed);
            ports
        };
        sandbox.request.ports.iter().flat_map(one).collect()
    }

    /// Returns the published ports that other machines reach at the container's own addresses.
    pub(super) fn open_ports(&self, sandbox: &Sandbox) -> Vec<OpenPort> {
        let mut out = Vec::new();
        for endpoint in sandbox.endpoints.iter().filter(|e| !e.bridge.is_empty()) {
            let Some(network) = self.networks.get(&endpoint.network_id) else { continue };
            for addr in endpoint.addresses() {
                let is_routed = options::connection(&network.spec.options, IpVersion::of(addr)) == GatewayMode::Routed;
                if is_routed || self.config.direct_routing {
                    let open = |map: &PublishedPort| OpenPort { protocol: map.protocol, addr, port: map.container_port };
                    out.extend(sandbox.request.ports.iter().map(open));
                }
            }
        }
        out
    }

    /// Rejects published ports that need address translation if the daemon may not write rules for it.
    fn check_translation(&self, ports: &[PublishedPort]) -> Result<(), NetError> {
        // The daemon itself forwards TCP and UDP.
        let needs_rules = |map: &&PublishedPort| map.protocol == Protocol::Sctp && !map.routed && !self.config.managed.rules;
        match ports.iter().find(needs_rules) {
            Some(map) => Err(NetError::Invalid(format!(
                "cannot publish port {}/sctp: SCTP needs firewall rules, which the daemon's option --iptables=false disables",
                map.container_port
            ))),
            None => Ok(()),
        }
    }

    fn mesh_ports(&self) -> impl Iterator<Item = PublishedPort> {
        let view = self.member.as_ref().and_then(|m| m.plane.ingress.as_ref());
        let both = self.ipv6 && view.is_some_and(|v| v.pairing.is_some());
        view.into_iter().flat_map(|v| &v.ports).map(move |p| PublishedPort {
            protocol: p.protocol,
            host_ip: p.host_ip.unwrap_or(Ipv4Addr::UNSPECIFIED).into(),
            both: both && p.host_ip.is_none(),
            host_port: p.published,
            host_port_end: 0,
            container_port: p.target,
            routed: false,
        })
    }

    /// True if a process on the host uses the port. Address translation would silently divert its traffic.
    fn busy(&self, map: &PublishedPort) -> bool {
        host_addresses(map).any(|host_ip| {
            let addr = SocketAddr::new(host_ip, map.host_port);
            let refused = match map.protocol {
                Protocol::Tcp => self.host.tcp_listener(&Ns::Host, addr).err(),
                Protocol::Udp => self.host.udp_socket(&Ns::Host, addr).err(),
                Protocol::Sctp => self.host.try_sctp(&Ns::Host, addr).err(),
            };
            // Other errors do not prevent publishing, for example an address that the host does not have yet, or missing SCTP support.
            refused.is_some_and(|e| e.cause.kind() == std::io::ErrorKind::AddrInUse)
        })
    }
}

/// Assigns a host port to each published port, and returns them in the same order. `busy` returns true for ports that a process uses.
///
/// Fixed ports come first: otherwise an automatic one could take a port that the same container needs.
fn assign(
    requested: &[PublishedPort],
    mut taken: Taken,
    busy: &dyn Fn(&PublishedPort) -> bool,
) -> Result<Vec<PublishedPort>, NetError> {
    let freedom = |map: &PublishedPort| match map.host_port {
        0 => u16::MAX,
        first => map.host_port_end.saturating_sub(first),
    };
    let mut order: Vec<usize> = (0..requested.len()).collect();
    order.sort_by_key(|index| freedom(&requested[*index]));
    let mut out = requested.to_vec();
    let mut last: Option<PublishedPort> = None;
    for index in order.into_iter().filter(|index| !requested[*index].routed) {
        let map = &requested[index];
        let range = map.host_port..=map.host_port_end;
        let assigned = match map.host_port {
            0 => {
                // Ports that were not free for an equal one are skipped.
                let is_equal =
                    |last: &PublishedPort| (last.protocol, last.host_ip, last.both) == (map.protocol, map.host_ip, map.both);
                let first = last.filter(is_equal).map_or(*DYNAMIC.start(), |last| last.host_port + 1);
                let chosen = choose(map, first..=*DYNAMIC.end(), &taken, busy);
                last = chosen;
                chosen.ok_or_else(|| NetError::Invalid("all dynamic host ports are in use".to_owned()))?
            }
            _ if range.is_empty() => check(map, &taken, busy)?,
            // All ports of the range are in use. Return the error for the first one.
            _ => choose(map, range, &taken, busy).map_or_else(|| check(map, &taken, busy), Ok)?,
        };
        taken.add(assigned);
        out[index] = assigned;
    }
    Ok(out)
}

fn check(map: &PublishedPort, taken: &Taken, busy: &dyn Fn(&PublishedPort) -> bool) -> Result<PublishedPort, NetError> {
    if taken.clashes(map) {
        return Err(NetError::PortTaken { ip: map.host_ip, port: map.host_port });
    }
    if busy(map) {
        let proto = map.protocol.as_str();
        return Err(NetError::PortBusy { ip: map.host_ip, port: map.host_port, proto });
    }
    Ok(*map)
}

/// Returns the first free port of a range.
fn choose(
    map: &PublishedPort,
    mut range: RangeInclusive<u16>,
    taken: &Taken,
    busy: &dyn Fn(&PublishedPort) -> bool,
) -> Option<PublishedPort> {
    let with = |host_port| PublishedPort { host_port, host_port_end: 0, ..*map };
    let free = |map: &PublishedPort| !taken.clashes(map) && !busy(map);
    range.by_ref().map(with).find(free)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn port(host_port: u16, host_port_end: u16, container_port: u16) -> PublishedPort {
        let host_ip = Ipv4Addr::UNSPECIFIED.into();
        PublishedPort { protocol: Protocol::Tcp, host_ip, both: true, host_port, host_port_end, container_port, routed: false }
    }

    fn taken(ports: &[PublishedPort]) -> Taken {
        ports.iter().copied().collect()
    }

    #[test]
    fn container_may_publish_all_dynamic_ports() {
        // With a search through all ports for each candidate, this would take hours.
        let requested: Vec<PublishedPort> = DYNAMIC.map(|n| port(0, 0, n)).collect();
        let assigned = assign(&requested, taken(&[]), &|_| false).expect("enough ports");
        assert!(assigned.iter().all(|map| map.host_port == map.container_port));
        assert!(assign(&[port(0, 0, 80)], taken(&assigned), &|_| false).is_err());
    }

    #[test]
    fn fixed_ports_are_assigned_before_automatic_ones() {
        let first = *DYNAMIC.start();
        let requested = [port(0, 0, 80), port(first, first + 1, 81), port(first, 0, 8080)];
        let assigned = assign(&requested, taken(&[]), &|_| false).expect("enough ports");
        let ports: Vec<(u16, u16)> = assigned.iter().map(|map| (map.container_port, map.host_port)).collect();
        assert_eq!(ports, [(80, first + 2), (81, first + 1), (8080, first)]);
    }

    #[test]
    fn routed_port_needs_no_host_port() {
        let routed = without_host_port(&port(80, 0, 80));
        let assigned = assign(&[routed, routed], taken(&[port(0, 0, 80)]), &|_| true).expect("nothing to assign");
        assert_eq!(assigned, [routed, routed]);
    }

    #[test]
    fn used_port_is_rejected_with_its_owner_kind() {
        let requested = [port(8080, 0, 80)];
        let used = assign(&requested, taken(&[port(8080, 0, 81)]), &|_| false);
        assert!(matches!(used, Err(NetError::PortTaken { port: 8080, .. })), "{used:?}");
        let busy = assign(&requested, taken(&[]), &|_| true);
        assert!(matches!(busy, Err(NetError::PortBusy { port: 8080, .. })), "{busy:?}");
    }
}
