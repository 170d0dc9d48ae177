//! The networks that exist on every host: `bridge`, `host` and `none`, and `docker_gwbridge` for overlay networks. The
//! settings of the default bridge come from the daemon's flags, which may change between two starts.

use std::net::IpAddr;

use skep_netplan::version::IpVersion;
use skep_types::{Ipv4Net, Ipv6Net};

use super::core::{BRIDGE, Core, GWBRIDGE};
use super::endpoint::GATEWAY_NAMES;
use super::{LocalNetwork, LocalNetworkSpec, NetError, ipam, options};

/// Returns the option of a bridge network with this name.
fn option(name: &str) -> String {
    format!("com.docker.network.bridge.{name}")
}

impl Core {
    /// Creates the predefined networks, and applies changed settings of the default bridge.
    pub(super) fn predefined(&mut self) -> Result<(), NetError> {
        for (name, driver) in [("host", "host"), ("none", "null")] {
            if self.by_name(name).is_none() {
                let spec = LocalNetworkSpec { name: name.to_owned(), driver: driver.to_owned(), ..Default::default() };
                self.insert_bare(spec, driver)?;
            }
        }
        if self.config.ipv6 && !self.ipv6 {
            tracing::warn!("network: the kernel has no IPv6; the default bridge uses only IPv4");
        }
        let former = self.by_name(BRIDGE).cloned();
        if !self.config.default_bridge {
            return match former {
                Some(network) if !self.is_in_use(&network) => {
                    self.networks.remove(&network.id);
                    self.save_networks()
                }
                _ => Ok(()),
            };
        }
        let Some(former) = former else {
            let spec = self.default_spec(None)?;
            return self.create(spec).map(|_| ());
        };
        let spec = self.default_spec(Some(&former))?;
        if spec == former.spec {
            return Ok(());
        }
        // The old network must not conflict with its replacement.
        self.networks.remove(&former.id);
        let made = self.design(spec, Some(&former));
        let made = match made {
            Ok(network) if self.is_in_use(&former) && moves(&former, &network) => {
                tracing::warn!(
                    "network: containers are running on the default bridge. Its new addresses take effect when the daemon starts without \
                     running containers on it"
                );
                Ok(former)
            }
            Ok(network) => Ok(network),
            Err(error) => {
                self.networks.insert(former.id.clone(), former);
                Err(error)
            }
        };
        self.insert(made?)
    }

    fn is_in_use(&self, network: &LocalNetwork) -> bool {
        self.sandboxes.values().flat_map(|s| &s.endpoints).any(|e| e.network_id == network.id)
    }

    /// Returns the specification of the default bridge according to the daemon's settings. `former` is the existing network.
    fn default_spec(&self, former: Option<&LocalNetwork>) -> Result<LocalNetworkSpec, NetError> {
        let config = &self.config;
        let link = match (&config.bridge_link, former) {
            (Some(link), _) => link.clone(),
            // The name may have been chosen because another engine uses the usual one.
            (None, Some(former)) if former.user_link.is_none() => former.link.clone(),
            (None, _) => self.predefined_link(BRIDGE)?,
        };
        let binding = config.binding.map_or_else(|| "0.0.0.0".to_owned(), |ip| ip.to_string());
        let options = [
            (option("default_bridge"), "true".to_owned()),
            (option("enable_icc"), config.icc.to_string()),
            (option("enable_ip_masquerade"), (config.masquerade && config.managed.rules).to_string()),
            (options::BINDING.to_owned(), binding),
            (options::BRIDGE_NAME.to_owned(), link),
            (options::MTU.to_owned(), config.mtu.to_string()),
        ];
        let gateway = config.gateway.filter(|gateway| config.bip.is_none_or(|bip| bip.addr != *gateway));
        let gateway6 = config.gateway6.filter(|gateway| config.bip6.is_none_or(|bip| bip.addr != *gateway));
        let [name, name6] = GATEWAY_NAMES.map(str::to_owned);
        let ipv6 = config.ipv6 && self.ipv6;
        Ok(LocalNetworkSpec {
            name: BRIDGE.to_owned(),
            subnet: config.bip.map(|bip| bip.network()),
            gateway: config.bip.map(|bip| bip.addr),
            ip_range: config.fixed_cidr.map(|range| range.network()),
            auxiliary: gateway.map(|gateway| (name, gateway)).into_iter().collect(),
            ipv6,
            subnet6: config.bip6.filter(|_| ipv6).map(|bip| bip.network()),
            gateway6: config.bip6.filter(|_| ipv6).map(|bip| bip.addr),
            ip_range6: config.fixed_cidr6.filter(|_| ipv6).map(|range| range.network()),
            auxiliary6: gateway6.filter(|_| ipv6).map(|gateway| (name6, gateway)).into_iter().collect(),
            options: options.into(),
            ..LocalNetworkSpec::default()
        })
    }

    /// Returns `docker_gwbridge`, which is created when it is first needed.
    pub(super) fn gwbridge(&mut self) -> Result<LocalNetwork, NetError> {
        if let Some(network) = self.by_name(GWBRIDGE).cloned() {
            // Published ports need IPv6 on this network. Old releases created it without, and users may have created it
            // with their own settings.
            if network.v6.is_some() || !self.ipv6 {
                return Ok(network);
            }
            let subnet = ipam::unique_local(&network.id);
            let gateway = subnet.nth(1).ok_or_else(|| NetError::Invalid(format!("invalid subnet {subnet}: too small")))?;
            let network = LocalNetwork { v6: Some(skep_types::net::V6Range { subnet, gateway }), ..network };
            self.insert(network.clone())?;
            return Ok(network);
        }
        let options = [
            (options::BRIDGE_NAME.to_owned(), self.predefined_link(GWBRIDGE)?),
            (option("enable_icc"), "false".to_owned()),
            (option("enable_ip_masquerade"), "true".to_owned()),
        ];
        let name = GWBRIDGE.to_owned();
        self.create(LocalNetworkSpec { name, ipv6: self.ipv6, options: options.into(), ..Default::default() })
    }

    /// Returns the addresses that `host-gateway` stands for: those of the configuration, or the host's on the default bridge.
    pub(super) fn host_gateways(&self) -> Vec<IpAddr> {
        if !self.config.host_gateways.is_empty() {
            return self.config.host_gateways.clone();
        }
        let Some(network) = self.by_name(BRIDGE) else { return Vec::new() };
        let six = if self.ipv6 { network.subnets(IpVersion::V6) } else { Vec::new() };
        network.subnets(IpVersion::V4).into_iter().chain(six).filter_map(|subnet| subnet.gateway).collect()
    }
}

/// True if running containers would lose their connection when `new` replaces the network `old`.
fn moves(old: &LocalNetwork, new: &LocalNetwork) -> bool {
    let four = |n: &LocalNetwork| n.subnet.zip(n.gateway).map(|(subnet, gateway)| Ipv4Net::new(gateway, subnet.prefix));
    let six = |n: &LocalNetwork| n.v6.map(|v6| Ipv6Net::new(v6.gateway, v6.subnet.prefix));
    // Containers get IPv6 when they start again.
    old.link != new.link || four(old) != four(new) || old.v6.is_some() && six(old) != six(new)
}
