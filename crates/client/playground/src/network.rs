//! Kinds of networks between the hosts. The bridge then stands for the Internet, and a router is a namespace between it and a host.
//!
//! The public addresses are those for documentation. The machine has routes that keep all packets between hosts on the bridge.

use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};
use skep_host_api::net::NetHost;
use skep_netplan::nft::rule::{base, iif, join, oif};
use skep_netplan::nft::{ChainKind, Expr, Family, HookPoint, Table, delta};
use skep_netplan::state::{Link, LinkAddress, LinkKind, Route};
use skep_netplan::{Mac, NetworkStep, Ns};
use skep_types::Ipv4Net;

use crate::host::PlaygroundHost;
use crate::lan::{FORWARDING, INTERFACE, Lan, MAIN, address_steps, check_on, link, ns};
use crate::{PlaygroundConfig, PlaygroundError};

/// The first bytes of public addresses (RFC 5737).
const PUBLIC: [u8; 3] = [203, 0, 113];
/// The addresses behind routers.
const BEHIND: Ipv4Net = Ipv4Net { addr: Ipv4Addr::new(10, 87, 0, 0), prefix: 16 };
/// A router's link to its host. Its other one is called like that of a host.
const INSIDE: &str = "inside";
/// Distance of a host's second address from its first one.
const MOVED: u8 = 100;

/// The network between the hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NetworkKind {
    /// One link with private addresses.
    #[default]
    Private,
    /// One link with public addresses.
    Public,
    /// Each host is behind one-to-one NAT.
    Cloud,
    /// The first host has its public address. The others are behind one-to-one NAT, on links with an MTU of 1460 bytes.
    Providers,
    /// The first host has its public address. The others are behind routers, all with the same address.
    Home,
    /// Like [`Self::Cloud`], but the path between the routers has an MTU of 1400 bytes.
    SmallMtu,
}

impl std::str::FromStr for NetworkKind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        serde_json::from_value(text.into())
            .map_err(|_| "must be private, public, cloud, providers, home or small-mtu".to_owned())
    }
}

impl NetworkKind {
    /// True if other hosts cannot connect to this one.
    #[must_use]
    pub fn is_at_home(self, host: &PlaygroundHost) -> bool {
        self == Self::Home && host.number > 1
    }

    /// True if a host is not directly on the bridge.
    #[must_use]
    pub fn has_router(self, host: &PlaygroundHost) -> bool {
        match self {
            Self::Private | Self::Public => false,
            Self::Cloud | Self::SmallMtu => true,
            Self::Providers | Self::Home => host.number > 1,
        }
    }

    /// Returns the MTU of the links to the bridge, unless it is the usual one.
    pub(crate) fn mtu(self) -> Option<u32> {
        (self == Self::SmallMtu).then_some(1400)
    }
}

impl PlaygroundConfig {
    /// Returns the configuration with another kind of network.
    #[must_use]
    pub fn on(self, network: NetworkKind) -> Self {
        Self { network, lan: if network == NetworkKind::Private { self.lan } else { PUBLIC }, ..self }
    }

    /// Returns the namespace that has a host's address on the bridge: its own, or that of its router.
    pub(crate) fn edge(&self, host: &PlaygroundHost) -> Ns {
        if self.network.has_router(host) { ns(self, &format!("{}-router", host.name)) } else { ns(self, &host.name) }
    }
}

impl Lan {
    /// Keeps packets for the addresses behind routers from leaving the machine.
    pub(crate) fn contain(&self, config: &PlaygroundConfig) -> Result<(), PlaygroundError> {
        if matches!(config.network, NetworkKind::Private | NetworkKind::Public) {
            return Ok(());
        }
        let route = Route { table: MAIN, dest: BEHIND.into(), gateway: None, dev: config.bridge.clone(), onlink: false };
        self.apply(&Ns::Host, &[NetworkStep::AddRoute(route)])
    }

    /// Connects a host to its router, which is on the bridge.
    pub(crate) fn plug_behind_router(&self, config: &PlaygroundConfig, host: &PlaygroundHost) -> Result<(), PlaygroundError> {
        let is_at_home = config.network.is_at_home(host);
        let [gateway, own] = [1, 2].map(|last| Ipv4Addr::new(10, 87, if is_at_home { 0 } else { host.number }, last));
        let inner = ns(config, &host.name);
        let kind = LinkKind::Veth { peer_ns: inner.clone(), peer_name: INTERFACE.to_owned(), peer_mac: Mac::of(own) };
        let mtu = (config.network == NetworkKind::Providers).then_some(1460);
        let mut table = Table::default();
        let leaving = vec![join(vec![oif(INTERFACE), vec![Expr::Masquerade]])];
        table.chains.insert("out".to_owned(), base(ChainKind::Nat, HookPoint::Postrouting, 100, leaving));
        let forward = join(vec![iif(INTERFACE), vec![Expr::Imm(8, own.octets().to_vec()), Expr::Dnat { addr: 8, port: None }]]);
        let arriving = if is_at_home { Vec::new() } else { vec![forward] };
        table.chains.insert("in".to_owned(), base(ChainKind::Nat, HookPoint::Prerouting, -100, arriving));
        let steps = [
            NetworkStep::AddLink(INSIDE.to_owned(), Link { mtu, ..link(kind, None, None) }),
            NetworkStep::AddAddress(LinkAddress { dev: INSIDE.to_owned(), net: Ipv4Net::new(gateway, 24).into() }),
            NetworkStep::Sysctl(FORWARDING.to_owned(), "1".to_owned()),
            NetworkStep::Nft(Family::Ip, "router".to_owned(), delta::delta(None, &table)),
        ];
        self.apply(&config.edge(host), &steps)?;
        self.apply(&inner, &address_steps(own, gateway))
    }

    /// Returns the address that a host or its router has on the bridge now.
    ///
    /// # Errors
    /// The host is off, or the kernel rejects an operation.
    pub fn present_address(&self, config: &PlaygroundConfig, host: &PlaygroundHost) -> Result<Ipv4Addr, PlaygroundError> {
        check_on(config, host)?;
        let failed = |e| PlaygroundError::host(format!("read the addresses of {}", host.name), e);
        let second = second_address(config, host);
        Ok(if self.net.found(&config.edge(host)).map_err(failed)?.mtus.contains_key(&second) { second } else { host.address })
    }

    /// Gives a host or its router another address on the bridge, or its first one again. Returns that address.
    ///
    /// # Errors
    /// The host is off, or the kernel rejects an operation.
    pub fn readdress(&self, config: &PlaygroundConfig, host: &PlaygroundHost) -> Result<Ipv4Addr, PlaygroundError> {
        let old = self.present_address(config, host)?;
        let new = if old == host.address { second_address(config, host) } else { host.address };
        let edge = config.edge(host);
        self.apply(
            &edge,
            &[NetworkStep::DelAddress(LinkAddress { dev: INTERFACE.to_owned(), net: Ipv4Net::new(old, 24).into() })],
        )?;
        self.apply(&edge, &address_steps(new, config.machine())).map(|()| new)
    }
}

fn second_address(config: &PlaygroundConfig, host: &PlaygroundHost) -> Ipv4Addr {
    config.address(host.address.octets()[3] + MOVED)
}
