//! Inspects all namespaces for the exported report and for `skep network doctor`. Must not change anything.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use skep_host_api::net::{KernelError, NetHost};
use skep_netplan::doctor::{FirewallCheck, FirewallHost, Observations, PeerReach, TunnelCheck, findings};
use skep_netplan::facts::{SwarmMember, overhead};
use skep_netplan::host;
use skep_netplan::{Instance, Mac, Ns, report};
use skep_types::netreport::{Finding, NamesReport, NamespaceReport, NetworkReport, Severity};
use skep_types::underlay::Nat;
use skep_types::{NodeId, gossip, hostport};

use super::core::Core;
use super::guard::link_mtu;
use super::manager::blocking;
use super::{NetError, NetworkManager};

/// Timeout for connections to other nodes.
const CONNECT: Duration = Duration::from_secs(2);
/// A difference is a fault only if it still exists after this time.
const CONFIRM: Duration = Duration::from_millis(500);
/// Maximum number of simultaneous connection attempts.
const AT_ONCE: usize = 32;
/// Payload sizes to test if the full size fails: those of common underlay MTUs, minus the overhead of VXLAN.
const SIZES: [u32; 12] = [8950, 1450, 1442, 1430, 1400, 1350, 1330, 1230, 1170, 1000, 460, 64];
/// Default port of managers.
const MANAGER_PORT: u16 = 2377;
/// Max wait for a change in progress. Operators run the doctor when something hangs.
const STUCK: Duration = Duration::from_secs(15);

fn fault(text: String) -> Vec<Finding> {
    vec![Finding { level: Severity::Fault, about: "kernel", peer: None, text, commands: Vec::new() }]
}

impl NetworkManager {
    /// Reports the observed and desired state of all Skep's namespaces. With `probe`, also checks the connections to other
    /// nodes and to the given managers, and adds findings.
    #[boxed]
    pub async fn report(&self, probe: bool, managers: Vec<(NodeId, String)>) -> NetworkReport {
        let (report, probed) = self.inspect(probe, managers.clone()).await;
        let size = || self.with(|core| Ok(core.member.as_ref().map(SwarmMember::mesh_mtu)));
        // A new swarm may begin to encrypt during the probes. The tunnel then drops the packets of the former size.
        if probed.is_some() && size().await.is_ok_and(|size| size != probed) {
            return self.inspect(probe, managers).await.0;
        }
        report
    }

    /// Makes a report. Also returns the size of the probes for other nodes, if it has sent any.
    #[boxed]
    async fn inspect(&self, probe: bool, managers: Vec<(NodeId, String)>) -> (NetworkReport, Option<u32>) {
        let mut out = NetworkReport::default();
        let mut seen = Observations { features: self.host().features(), ..Observations::default() };
        out.features = seen.features.named().into_iter().map(|(name, there)| (name.to_owned(), there)).collect();
        let all = self.with(|core| Ok((core.spaces(), core.member.clone(), core.instance)));
        let Ok(all) = tokio::time::timeout(if probe { STUCK } else { Duration::MAX }, all).await else {
            let seconds = STUCK.as_secs();
            out.findings = fault(format!(
                "a change of the networks has not ended within {seconds} s, so nothing was checked. Check whether the disk of the data \
                 root accepts writes, and read `dmesg`"
            ));
            return (out, None);
        };
        let (spaces, member, instance) = all.unwrap_or_default();
        if let Some(member) = &member {
            (out.node, out.addr, out.mtu) = (Some(member.node), Some(member.addr), member.mtu);
        }
        // Lock the state for one namespace at a time, so that network updates need not wait for thousands of
        // containers.
        for ns in spaces {
            let (mut space, link) = self.space_report(ns.clone()).await;
            if let Some(link) = link {
                seen.mtu.1 = Some(link);
            }
            if probe && !space.differences.is_empty() {
                // A container or network may just be starting or ending.
                tokio::time::sleep(CONFIRM).await;
                let (again, _) = self.space_report(ns).await;
                space.differences.retain(|difference| again.differences.contains(difference));
            }
            seen.differences.extend(space.differences.iter().map(|d| format!("{}: {d}", space.name)));
            out.spaces.push(space);
        }
        seen.spaces = out.spaces.len();
        let names = self.with(|core| Ok(core.names_report())).await.unwrap_or_default();
        (out.names, seen.resolvers) = names;
        if !probe {
            return (out, None);
        }
        seen.member = member.is_some();
        let probed = member.as_ref().map(SwarmMember::mesh_mtu);
        seen.tunnels = self.with(|core| Ok(TunnelCheck::plan(&core.facts()))).await.unwrap_or_default();
        let own = managers.iter().find(|(node, _)| Some(*node) == out.node);
        let manager_port = own.and_then(|(_, addr)| hostport::split(addr).1?.parse().ok());
        let firewall = self.with(move |core| core.firewall_check(manager_port)).await;
        let host = Arc::clone(self.host());
        let asked = blocking(move || {
            if let Some(member) = &member {
                seen.unaddressed = member.plane.ingress.is_some() && member.plane.ingress_addr.is_none();
                seen.mesh_port = host::mesh_port(member);
                seen.mesh = (member.mesh_mtu(), overhead(member.seals_mesh()));
                seen.mtu.0 = member.mtu;
                let mut managers = managers;
                // Its router may not send this host's packets back to it.
                managers.retain(|(node, _)| *node != member.node || member.plane.underlay.path.nat == Nat::None);
                seen.managers = reach(&managers);
                seen.peers = peers(&*host, instance, member);
                tunnels(&*host, &mut seen);
            }
            seen.firewall = trace(&*host, firewall?)?;
            Ok(findings(&seen))
        });
        out.findings = match asked.await {
            Ok(found) => found,
            Err(error) => fault(format!("some checks failed: {error}. Check the daemon's log, and run the command again")),
        };
        (out, probed)
    }
}

impl NetworkManager {
    /// Reports one namespace, and the MTU of the underlay's link for the host's namespace.
    async fn space_report(&self, ns: Ns) -> (NamespaceReport, Option<u32>) {
        self.with(move |core| Ok(core.space_report(&ns))).await.unwrap_or_default()
    }
}

impl Core {
    /// Returns the namespaces that exist or should exist.
    fn spaces(&self) -> BTreeSet<Ns> {
        let facts = self.facts();
        self.desired(&facts, &|_| true).into_keys().chain(self.applied.keys().cloned()).collect()
    }

    /// Chooses the packets to trace through the host's firewall. Only a manager has a `manager_port`.
    pub(super) fn firewall_check(&self, manager_port: Option<u16>) -> Result<FirewallCheck, NetError> {
        let found = self.host.found(&Ns::Host)?;
        let own =
            self.member.as_ref().and_then(|member| found.addresses.iter().find(|address| address.net.addr == member.addr));
        let underlay = own.map(|address| address.dev.clone());
        // Without a default route, any name will do that no rule mentions.
        let uplink = found.uplink.or_else(|| underlay.clone()).unwrap_or_else(|| "none".to_owned());
        let host = FirewallHost {
            underlay: underlay.unwrap_or_else(|| uplink.clone()),
            uplink,
            foreign_links: found.links.into_keys().filter(|link| !found.own.contains(link)).collect(),
            manager_port: manager_port.unwrap_or(MANAGER_PORT),
            is_manager: manager_port.is_some(),
        };
        Ok(FirewallCheck::plan(&self.facts(), &host))
    }

    /// Reports one namespace. For the host's namespace, also returns the MTU of the underlay's link.
    fn space_report(&self, ns: &Ns) -> (NamespaceReport, Option<u32>) {
        let facts = self.facts();
        let desired = self.desired(&facts, &|other| other == ns).remove(ns);
        let failed =
            |text: String| NamespaceReport { name: ns.to_string(), differences: vec![text], ..NamespaceReport::default() };
        let Some(desired) = desired else {
            return match self.applied.contains_key(ns) {
                true => (failed("no longer needed; Skep removes it within seconds".to_owned()), None),
                // The namespace was removed after it was listed.
                false => (NamespaceReport { name: ns.to_string(), ..NamespaceReport::default() }, None),
            };
        };
        match self.compare(ns, &desired) {
            Ok((seen, found)) => {
                let underlay = self.member.as_ref().filter(|_| *ns == Ns::Host).and_then(|m| link_mtu(&seen, m.addr));
                (report::space(ns, &desired, &seen, &found), underlay)
            }
            Err(error) => {
                let cause = std::error::Error::source(&error).map(|c| format!(": {c}")).unwrap_or_default();
                (failed(format!("{error}{cause}")), None)
            }
        }
    }

    /// Returns the DNS records of all containers, and the containers whose resolver is missing or outdated.
    fn names_report(&self) -> (Vec<NamesReport>, Vec<String>) {
        let (mut out, mut wrong) = (Vec::new(), Vec::new());
        for (id, sandbox) in self.sandboxes.iter().filter(|(_, s)| s.resolver.is_some()) {
            let short = || id.chars().take(12).collect::<String>();
            let Some(table) = self.resolvers.get(id).map(crate::dns::Resolver::table) else {
                wrong.push(short());
                continue;
            };
            if *table != self.table(sandbox) {
                wrong.push(short());
            }
            out.extend(table.networks.iter().map(|net| NamesReport {
                container: id.clone(),
                network: net.network.clone(),
                names: net.names.iter().map(|(name, all)| (name.clone(), all.iter().copied().collect())).collect(),
            }));
        }
        (out, wrong)
    }
}

/// Sends the packets of a check through the host's firewall.
pub(super) fn trace(host: &dyn NetHost, mut check: FirewallCheck) -> Result<FirewallCheck, NetError> {
    let packets: Vec<_> = check.needs.iter().map(|need| need.packet.clone()).collect();
    for (need, obstacles) in check.needs.iter_mut().zip(host.trace(&packets)?) {
        need.obstacles = obstacles;
    }
    Ok(check)
}

fn connects(addr: SocketAddr) -> Option<String> {
    match TcpStream::connect_timeout(&addr, CONNECT) {
        Ok(_) => None,
        Err(e) => Some(e.to_string()),
    }
}

/// Runs a check for each item in parallel, with a limited number of threads.
fn each<T: Sync, O: Send>(items: &[T], ask: impl Fn(&T) -> O + Sync) -> Vec<O> {
    let mut out = Vec::with_capacity(items.len());
    for chunk in items.chunks(AT_ONCE) {
        out.extend(std::thread::scope(|scope| {
            let threads: Vec<_> = chunk.iter().map(|item| scope.spawn(|| ask(item))).collect();
            threads.into_iter().filter_map(|t| t.join().ok()).collect::<Vec<_>>()
        }));
    }
    out
}

fn reach(managers: &[(NodeId, String)]) -> Vec<(NodeId, String, Option<String>)> {
    each(managers, |(node, text)| {
        let addr = text.to_socket_addrs().and_then(|mut all| all.next().ok_or_else(|| io::ErrorKind::AddrNotAvailable.into()));
        let fault = addr.map_or_else(|e| Some(e.to_string()), connects);
        (*node, text.clone(), fault)
    })
}

fn peers(host: &dyn NetHost, instance: Instance, member: &SwarmMember) -> Vec<PeerReach> {
    let largest = mesh(host, instance, member);
    let others: Vec<_> = member.plane.peers.iter().collect();
    each(&others, |peer| {
        let addr = peer.path.dial(peer.addr);
        // A refused connection is also a response from the host.
        let silent = match TcpStream::connect_timeout(&(addr, MANAGER_PORT).into(), CONNECT) {
            Ok(_) => None,
            Err(e) if e.kind() == io::ErrorKind::ConnectionRefused => None,
            Err(e) => Some(e.to_string()),
        };
        let vxlan = largest.as_ref().zip(peer.on_ingress()).map(|(sizes, addr)| sizes.get(&addr).copied());
        let deaf = if silent.is_none() { connects((addr, gossip::PORT).into()) } else { None };
        PeerReach { node: peer.node, addr: peer.addr, silent, vxlan, deaf }
    })
}

/// Sends the probes through the tunnels of encrypted networks.
fn tunnels(host: &dyn NetHost, seen: &mut Observations) {
    // Nodes that answer nothing have a fault already, and would only delay the report.
    let is_gone = |peer: &PeerReach| peer.silent.is_some() && !matches!(peer.vxlan, Some(Some(_)));
    seen.tunnels.peers.retain(|node, _| seen.peers.iter().any(|peer| peer.node == *node && !is_gone(peer)));
    let paths = seen.tunnels.peers.iter().flat_map(|(node, probes)| probes.paths.iter().map(move |path| (*node, path)));
    let results = each(&paths.collect::<Vec<_>>(), |(node, (ns, addr))| (*node, host.reaches(ns, *addr)));
    for (node, probes) in &mut seen.tunnels.peers {
        // After an error, the local container has probably just ended. That says nothing about the tunnel.
        probes.is_silent = results.iter().filter(|(other, _)| other == node).all(|(_, result)| matches!(result, Ok(false)));
    }
}

/// Returns the largest payload that each peer answered over the ingress network; `None` if there is no such network.
fn mesh(host: &dyn NetHost, instance: Instance, member: &SwarmMember) -> Option<BTreeMap<Ipv4Addr, u32>> {
    let own = member.plane.ingress.as_ref().and(member.plane.ingress_addr)?;
    let (link, full) = (instance.mesh(), member.mesh_mtu());
    let ask = |left: &BTreeSet<Ipv4Addr>, size: u32| {
        let asked: Vec<(Mac, Ipv4Addr)> = left.iter().map(|a| (Mac::of(*a), *a)).collect();
        host.answers(&link, (Mac::of(own), own), &asked, size).unwrap_or_else(|error: KernelError| {
            tracing::warn!(error = &error as &dyn std::error::Error, "network doctor: VXLAN probe failed");
            BTreeSet::new()
        })
    };
    Some(largest(member.plane.peers.iter().filter_map(|peer| peer.on_ingress()).collect(), full, ask))
}

/// Searches the largest size up to `full` that each peer answers. `ask` sends probes of one size.
fn largest(
    peers: BTreeSet<Ipv4Addr>,
    full: u32,
    mut ask: impl FnMut(&BTreeSet<Ipv4Addr>, u32) -> BTreeSet<Ipv4Addr>,
) -> BTreeMap<Ipv4Addr, u32> {
    let mut found = BTreeMap::new();
    let mut ask = |peers: &BTreeSet<Ipv4Addr>, size| if peers.is_empty() { BTreeSet::new() } else { ask(peers, size) };
    let mut left = peers;
    found.extend(ask(&left, full).into_iter().map(|addr| (addr, full)));
    left.retain(|addr| !found.contains_key(addr));
    // Peers that do not answer the smallest size are unreachable.
    left = ask(&left, SIZES[SIZES.len() - 1]);
    let limited = left.clone();
    for size in SIZES.into_iter().filter(|size| *size < full) {
        found.extend(ask(&left, size).into_iter().map(|addr| (addr, size)));
        left.retain(|addr| !found.contains_key(addr));
    }
    // A busy host also loses probes, whatever their size. It has just answered, so a limit is real only if it shows again.
    found.extend(ask(&limited, full).into_iter().map(|addr| (addr, full)));
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_probes_are_not_taken_for_a_smaller_mtu() {
        let [busy, narrow, gone] = [1, 2, 3].map(Ipv4Addr::from_bits);
        let mut calls = 0;
        let ask = |peers: &BTreeSet<Ipv4Addr>, size| {
            calls += 1;
            peers.iter().copied().filter(|peer| (*peer == busy && calls > 1) || (*peer == narrow && size <= 1330)).collect()
        };
        assert_eq!(largest([busy, narrow, gone].into(), 1390, ask), [(busy, 1390), (narrow, 1330)].into());
    }
}
