//! Network of the playground: a bridge with the machine's own address, and a namespace with a veth pair for each host.

use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use rustix::mount::{MountPropagationFlags, mount_bind_recursive, mount_change};
use skep_engine::dns::host_dns;
use skep_host_api::net::NetHost;
use skep_linux::net::LinuxNet;
use skep_netplan::nft::{
    Chain, ChainKind, Expr, Family, Hook, HookPoint, LoadedProperty, NftOp, Table, Verdict, delta, if_name,
};
use skep_netplan::state::{Link, LinkAddress, LinkKind, PortMode, Route};
use skep_netplan::version::IpVersion;
use skep_netplan::{Mac, NetworkStep, Ns};
use skep_types::{Ipv4Net, Ipv6Net};

use crate::host::PlaygroundHost;
use crate::{PlaygroundConfig, PlaygroundError};

/// Directory to which namespaces are pinned, so that `ip netns` also lists them.
const NETNS_DIR: &str = "/run/netns";
/// The main routing table.
pub(crate) const MAIN: u32 = 254;
/// The routing table with a host's own addresses.
const LOCAL: u32 = 255;
/// Name of a host's interface on the LAN.
pub(crate) const INTERFACE: &str = "eth0";
/// Address families of the traffic that [`Lan::cut`] drops.
const FAMILIES: [Family; 2] = [Family::Ip, Family::Ip6];
/// Sysctl that switches on the forwarding of packets.
pub(crate) const FORWARDING: &str = "net/ipv4/ip_forward";
/// Table that drops a host's traffic.
const CUT: &str = "skep-cut";

/// Access to the machine's network.
#[derive(Debug)]
pub struct Lan {
    pub(crate) net: LinuxNet,
}

pub(crate) fn link(kind: LinkKind, mac: Option<Mac>, master: Option<&str>) -> Link {
    Link { kind, mtu: None, mac, master: master.map(str::to_owned), mode: PortMode::Usual }
}

/// Returns the steps that give the interface of a host or router its address and its default route.
pub(crate) fn address_steps(address: Ipv4Addr, gateway: Ipv4Addr) -> [NetworkStep; 4] {
    let dev = || INTERFACE.to_owned();
    [
        NetworkStep::SetLink("lo".to_owned(), link(LinkKind::Given, None, None)),
        NetworkStep::SetLink(dev(), link(LinkKind::Given, None, None)),
        NetworkStep::AddAddress(LinkAddress { dev: dev(), net: Ipv4Net::new(address, 24).into() }),
        NetworkStep::AddRoute(Route {
            table: MAIN,
            dest: IpVersion::V4.everything(),
            gateway: Some(gateway.into()),
            dev: dev(),
            onlink: false,
        }),
    ]
}

pub(crate) fn ns(config: &PlaygroundConfig, host: &str) -> Ns {
    Ns::Named(format!("{}{host}", config.prefix))
}

/// Returns the file to which a host's namespace is pinned.
#[must_use]
pub fn netns_path(config: &PlaygroundConfig, host: &str) -> PathBuf {
    Path::new(NETNS_DIR).join(format!("{}{host}", config.prefix))
}

/// Checks that a host has its network, which it loses with its power.
pub(crate) fn check_on(config: &PlaygroundConfig, host: &PlaygroundHost) -> Result<(), PlaygroundError> {
    let name = &host.name;
    let cause = format!("it is off. To start it, use: skep playground start {name}");
    if netns_path(config, name).exists() {
        Ok(())
    } else {
        Err(PlaygroundError::host(format!("change the network of {name}"), cause))
    }
}

/// Turns the directory of namespaces into a mount point, as iproute2 does before it pins its first namespace there. If
/// iproute2 did so later, its mount would hide the hosts' namespaces, and they could no longer be removed by path.
fn share_netns_dir() -> std::io::Result<()> {
    let dir = std::fs::File::open(NETNS_DIR)?;
    // iproute2 holds the same lock for this. It is released with the file.
    flock(&dir, FlockOperation::LockExclusive)?;
    let share = || mount_change(NETNS_DIR, MountPropagationFlags::SHARED | MountPropagationFlags::REC);
    // The kernel returns this error for a directory that is not a mount point.
    if share() == Err(Errno::INVAL) {
        mount_bind_recursive(NETNS_DIR, NETNS_DIR)?;
        share()?;
    }
    Ok(())
}

/// Returns the name of the machine's end of a host's veth pair.
fn link_name(config: &PlaygroundConfig, host: &PlaygroundHost) -> String {
    let [_, b, c] = config.lan;
    format!("skp{b}-{c}-{}", host.number)
}

impl Lan {
    /// Opens the machine's network namespace.
    ///
    /// # Errors
    /// The directory of namespaces cannot be created.
    pub fn open() -> Result<Self, PlaygroundError> {
        let net = LinuxNet::open(NETNS_DIR.into()).map_err(|e| PlaygroundError::host("open the machine's network", e))?;
        Ok(Self { net })
    }

    pub(crate) fn apply(&self, ns: &Ns, steps: &[NetworkStep]) -> Result<(), PlaygroundError> {
        for result in self.net.apply(ns, steps) {
            result.map_err(|e| {
                let cause = std::error::Error::source(&e).map(|c| format!("{e}: {c}")).unwrap_or_else(|| e.to_string());
                PlaygroundError::host("wire the playground", cause)
            })?;
        }
        Ok(())
    }

    /// Creates the bridge with the machine's address and prepares the directory of namespaces.
    ///
    /// # Errors
    /// The kernel rejects an operation.
    pub fn make_bridge(&self, config: &PlaygroundConfig) -> Result<(), PlaygroundError> {
        share_netns_dir().map_err(|e| PlaygroundError::host(format!("make {NETNS_DIR} a mount"), e))?;
        if config.outside {
            self.open_way_out(config)?;
        }
        let dev = config.bridge.clone();
        let ipv6 = LinkAddress { dev: dev.clone(), net: Ipv6Net::new(PlaygroundConfig::address6(config.machine()), 64).into() };
        self.apply(
            &Ns::Host,
            &[
                NetworkStep::AddLink(config.bridge.clone(), link(LinkKind::Bridge, Some(Mac::of(config.machine())), None)),
                NetworkStep::AddAddress(LinkAddress { dev, net: Ipv4Net::new(config.machine(), 24).into() }),
                NetworkStep::Sysctl(FORWARDING.to_owned(), "1".to_owned()),
            ],
        )?;
        self.add_ipv6(&Ns::Host, ipv6);
        self.contain(config)
    }

    /// Adds an IPv6 address, unless the machine does not support IPv6.
    fn add_ipv6(&self, ns: &Ns, address: LinkAddress) {
        // The kernel rejects the address only if it does not support IPv6.
        let _ = self.net.apply(ns, &[NetworkStep::AddAddress(address)]);
    }

    /// Creates a host's namespace and connects it to the bridge.
    ///
    /// # Errors
    /// The kernel rejects an operation.
    pub fn plug(&self, config: &PlaygroundConfig, host: &PlaygroundHost) -> Result<(), PlaygroundError> {
        let ns = ns(config, &host.name);
        let edge = config.edge(host);
        for ns in [&ns, &edge] {
            self.net.create_ns(ns).map_err(|e| PlaygroundError::host(format!("make the namespace of {}", host.name), e))?;
        }
        let kind = LinkKind::Veth { peer_ns: edge.clone(), peer_name: INTERFACE.to_owned(), peer_mac: Mac::of(host.address) };
        let port = Link { mtu: config.network.mtu(), ..link(kind, None, Some(&config.bridge)) };
        self.apply(&Ns::Host, &[NetworkStep::AddLink(link_name(config, host), port)])?;
        self.apply(&edge, &address_steps(host.address, config.machine()))?;
        if edge == ns {
            let net = Ipv6Net::new(PlaygroundConfig::address6(host.address), 64).into();
            self.add_ipv6(&ns, LinkAddress { dev: INTERFACE.to_owned(), net });
        } else {
            self.plug_behind_router(config, host)?;
        }
        if config.outside { Ok(()) } else { self.hide_name_servers(&ns) }
    }

    /// Makes the addresses of the machine's name servers local to a host, where nothing listens. No query leaves the host, so its daemon
    /// finds no public registry, and fails at once instead of after a timeout.
    fn hide_name_servers(&self, ns: &Ns) -> Result<(), PlaygroundError> {
        let route = |server| match server {
            IpAddr::V4(address) if !address.is_loopback() => {
                let dest = Ipv4Net::new(address, 32).into();
                Some(NetworkStep::AddRoute(Route { table: LOCAL, dest, gateway: None, dev: "lo".to_owned(), onlink: false }))
            }
            // Hosts have no default route for IPv6.
            _ => None,
        };
        self.apply(ns, &host_dns().servers.into_iter().filter_map(route).collect::<Vec<_>>())
    }

    /// Removes a link of the machine, but only if Skep created it. Continues past errors; a missing link is fine.
    fn remove_link(&self, name: String) {
        if self.net.found(&Ns::Host).is_ok_and(|found| found.own.contains(&name)) {
            let _ = self.apply(&Ns::Host, &[NetworkStep::DelLink(name)]);
        }
    }

    /// Checks that the machine has no link or namespace with a name that the playground needs.
    ///
    /// # Errors
    /// Names the object that is in the way.
    pub fn check_names(&self, config: &PlaygroundConfig, hosts: &[PlaygroundHost]) -> Result<(), PlaygroundError> {
        let taken =
            |what: String| PlaygroundError::host("create the playground", format!("{what} already exists; remove it first"));
        let found = self.net.found(&Ns::Host).map_err(|e| PlaygroundError::host("list the machine's links", e))?;
        let mut links = hosts.iter().map(|host| link_name(config, host)).chain([config.bridge.clone()]);
        if let Some(link) = links.find(|link| found.links.contains_key(link)) {
            return Err(taken(format!("the link {link}")));
        }
        match hosts.iter().map(|host| netns_path(config, &host.name)).find(|path| path.exists()) {
            Some(path) => Err(taken(format!("the network namespace {}", path.display()))),
            None => Ok(()),
        }
    }

    /// Removes a host's veth pair and namespace. Continues past errors; missing parts are fine.
    pub fn unplug(&self, config: &PlaygroundConfig, host: &PlaygroundHost) {
        self.remove_link(link_name(config, host));
        for ns in [ns(config, &host.name), config.edge(host)] {
            let _ = self.net.delete_ns(&ns);
        }
    }

    /// Removes the bridge.
    pub fn remove_bridge(&self, config: &PlaygroundConfig) {
        self.remove_link(config.bridge.clone());
    }

    /// Isolates a host: drops its traffic in both directions while its link stays up.
    ///
    /// # Errors
    /// The kernel rejects an operation.
    pub fn cut(&self, config: &PlaygroundConfig, host: &PlaygroundHost) -> Result<(), PlaygroundError> {
        check_on(config, host)?;
        let chain = |point, load| Chain {
            // Runs before all other chains.
            hook: Some(Hook { kind: ChainKind::Filter, point, priority: -450, device: None }),
            rules: vec![vec![
                Expr::Load(load, 1),
                Expr::Cmp { reg: 1, negate: false, value: if_name(INTERFACE) },
                Expr::Verdict(Verdict::Drop),
            ]],
        };
        let table = Table {
            chains: [
                ("in".to_owned(), chain(HookPoint::Prerouting, LoadedProperty::IifName)),
                ("out".to_owned(), chain(HookPoint::Postrouting, LoadedProperty::OifName)),
            ]
            .into(),
            ..Table::default()
        };
        let ops: Vec<NftOp> = delta::delta(None, &table);
        let both = FAMILIES.map(|family| NetworkStep::Nft(family, CUT.to_owned(), ops.clone()));
        self.apply(&ns(config, &host.name), &both)
    }

    /// Drops the traffic between two hosts in both directions. Both still reach all other hosts.
    ///
    /// # Errors
    /// The kernel rejects an operation.
    pub fn cut_pair(
        &self,
        config: &PlaygroundConfig,
        one: &PlaygroundHost,
        other: &PlaygroundHost,
    ) -> Result<(), PlaygroundError> {
        for (here, there) in [(one, other), (other, one)] {
            let chain = |point, load| Chain {
                hook: Some(Hook { kind: ChainKind::Filter, point, priority: -450, device: None }),
                rules: vec![vec![
                    Expr::Load(load, 1),
                    Expr::Cmp { reg: 1, negate: false, value: there.address.octets().to_vec() },
                    Expr::Verdict(Verdict::Drop),
                ]],
            };
            let table = Table {
                chains: [
                    ("in".to_owned(), chain(HookPoint::Prerouting, LoadedProperty::IpSaddr)),
                    ("out".to_owned(), chain(HookPoint::Postrouting, LoadedProperty::IpDaddr)),
                ]
                .into(),
                ..Table::default()
            };
            let ops: Vec<NftOp> = delta::delta(None, &table);
            self.apply(&ns(config, &here.name), &[NetworkStep::Nft(Family::Ip, format!("{CUT}-{}", there.number), ops)])?;
        }
        Ok(())
    }

    /// Restores the traffic between two hosts.
    ///
    /// # Errors
    /// The kernel rejects an operation.
    pub fn heal_pair(
        &self,
        config: &PlaygroundConfig,
        one: &PlaygroundHost,
        other: &PlaygroundHost,
    ) -> Result<(), PlaygroundError> {
        for (here, there) in [(one, other), (other, one)] {
            let table = format!("{CUT}-{}", there.number);
            self.apply(&ns(config, &here.name), &[NetworkStep::DelTable(Family::Ip, table)])?;
        }
        Ok(())
    }

    /// Restores the traffic of an isolated host.
    ///
    /// # Errors
    /// The kernel rejects an operation.
    pub fn heal(&self, config: &PlaygroundConfig, host: &PlaygroundHost) -> Result<(), PlaygroundError> {
        check_on(config, host)?;
        self.apply(&ns(config, &host.name), &FAMILIES.map(|family| NetworkStep::DelTable(family, CUT.to_owned())))
    }
}
