//! Settings of the network manager. They correspond to dockerd's flags and keys of the same names.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::str::FromStr;

use skep_netplan::facts::Managed;
use skep_types::{IpNet, Ipv4Net, Ipv6Net};

/// Addresses for networks that are created without a subnet (`--default-address-pool`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AddressPool {
    /// Network that is divided into subnets.
    pub base: IpNet,
    /// Prefix length of the subnets.
    pub size: u8,
}

impl AddressPool {
    /// Creates a pool.
    ///
    /// # Errors
    /// The size does not fit the base. The text names both.
    pub fn new(base: IpNet, size: u8) -> Result<Self, String> {
        // A bridge network needs addresses for its gateway and at least one container.
        let smallest = if base.addr.is_ipv4() { 30 } else { 126 };
        if !(base.prefix..=smallest).contains(&size) {
            return Err(format!("invalid size {size} for the address pool {base}: use {} to {smallest}", base.prefix));
        }
        Ok(Self { base: base.network(), size })
    }
}

impl FromStr for AddressPool {
    type Err = String;

    /// Parses the form of the flag: `base=172.30.0.0/16,size=24`.
    fn from_str(text: &str) -> Result<Self, String> {
        let (mut base, mut size) = (None, None);
        for field in text.split(',') {
            let (key, value) =
                field.split_once('=').ok_or_else(|| format!("invalid field '{field}' must be a key=value pair"))?;
            match key.trim().to_ascii_lowercase().as_str() {
                "base" => base = Some(value.parse::<IpNet>().map_err(|e| format!("invalid base prefix {value:?}: {e}"))?),
                "size" => {
                    size = Some(value.parse::<u8>().map_err(|_| format!("invalid size value: {value:?} (must be integer)"))?);
                }
                _ => return Err(format!("unexpected key '{key}' in '{field}'")),
            }
        }
        match (base, size) {
            (Some(base), Some(size)) => Self::new(base, size),
            _ => Err(format!("invalid address pool {text:?}: expected base=NETWORK,size=PREFIX")),
        }
    }
}

/// Settings of the network manager.
#[derive(Debug, Clone)]
pub struct NetConfig {
    /// The daemon's data root. The state is stored in its directory `network/`.
    pub data_root: PathBuf,
    /// File with the upstream name servers: the host's `/etc/resolv.conf`.
    pub resolv_conf: PathBuf,
    /// Default MTU of bridges and of the underlay (`--mtu`).
    pub mtu: u32,
    /// True to create the default bridge. False for `--bridge none`: then containers without `--network` have only the
    /// loopback device.
    pub default_bridge: bool,
    /// Existing link of the host that the default bridge network uses (`--bridge NAME`). The network takes its subnet
    /// from the link's address.
    pub bridge_link: Option<String>,
    /// Address of the default bridge, with the prefix of its network (`--bip`).
    pub bip: Option<Ipv4Net>,
    /// The same for IPv6 (`--bip6`).
    pub bip6: Option<Ipv6Net>,
    /// Part of the default bridge's subnet for automatically assigned addresses (`--fixed-cidr`). Without `bip`, it is
    /// also the subnet.
    pub fixed_cidr: Option<Ipv4Net>,
    /// The same for IPv6 (`--fixed-cidr-v6`). Without any setting, the subnet is derived from the network ID.
    pub fixed_cidr6: Option<Ipv6Net>,
    /// Default gateway of containers on the default bridge, if it is not the bridge itself (`--default-gateway`).
    pub gateway: Option<Ipv4Addr>,
    /// The same for IPv6 (`--default-gateway-v6`).
    pub gateway6: Option<Ipv6Addr>,
    /// True if containers on the default bridge can reach each other (`--icc`).
    pub icc: bool,
    /// True to enable IPv6 on the default bridge (`--ipv6`).
    pub ipv6: bool,
    /// True if packets from the default bridge to other networks get the host's address (`--ip-masq`).
    pub masquerade: bool,
    /// Host address for published ports of the default bridge that do not specify one (`--ip`).
    pub binding: Option<IpAddr>,
    /// Addresses for the host name `host-gateway`, at most one of each family (`--host-gateway-ip`). Without any, those
    /// of the default bridge.
    pub host_gateways: Vec<IpAddr>,
    /// Pools for new networks of both families, in the order of their use (`--default-address-pool`). A family without a
    /// pool has Docker's.
    pub pools: Vec<AddressPool>,
    /// Options of new networks by driver, unless the request contains them (`--default-network-opt`).
    pub network_options: BTreeMap<String, BTreeMap<String, String>>,
    /// Parts of the host's configuration that Skep manages (`--iptables`, `--ip6tables`, `--ip-forward`).
    pub managed: Managed,
    /// True if other machines reach published ports also at the addresses of containers (`--allow-direct-routing`).
    pub direct_routing: bool,
    /// Packets with this mark reach all ports of containers on bridge networks (`--bridge-accept-fwmark`).
    pub accept_mark: Option<skep_netplan::facts::MarkMatch>,
}

impl NetConfig {
    /// Returns the default settings.
    #[must_use]
    pub fn new(data_root: PathBuf) -> Self {
        Self {
            data_root,
            resolv_conf: PathBuf::from("/etc/resolv.conf"),
            mtu: 1500,
            default_bridge: true,
            bridge_link: None,
            bip: None,
            bip6: None,
            fixed_cidr: None,
            fixed_cidr6: None,
            gateway: None,
            gateway6: None,
            icc: true,
            ipv6: false,
            masquerade: true,
            binding: None,
            host_gateways: Vec::new(),
            pools: Vec::new(),
            network_options: BTreeMap::new(),
            managed: Managed::default(),
            direct_routing: false,
            accept_mark: None,
        }
    }

    /// Checks the combination of the settings.
    ///
    /// # Errors
    /// Settings contradict each other. The text is dockerd's.
    pub fn check(&self) -> Result<(), &'static str> {
        if self.bridge_link.is_some() && self.bip.is_some() {
            return Err("You specified -b & --bip, mutually exclusive options. Please specify only one");
        }
        if self.bridge_link.is_some() && self.bip6.is_some() {
            return Err("You specified -b & --bip6, mutually exclusive options. Please specify only one");
        }
        if !self.icc && !self.managed.rules {
            return Err(
                "You specified --iptables=false with --icc=false. ICC=false uses iptables to function. Please set --icc or \
                 --iptables to true",
            );
        }
        if !self.icc && self.ipv6 && !self.managed.rules6 {
            return Err(
                "You specified --ip6tables=false with --icc=false. ICC=false uses ip6tables to function. Please set --icc or \
                 --ip6tables to true",
            );
        }
        Ok(())
    }
}

impl Default for NetConfig {
    fn default() -> Self {
        Self::new(PathBuf::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_pool_is_parsed_like_the_flag_of_dockerd() {
        let pool: AddressPool = "base=172.30.5.0/16,size=24".parse().expect("valid");
        assert_eq!((pool.base.to_string().as_str(), pool.size), ("172.30.0.0/16", 24));
        assert_eq!("size=64,Base=fd00::/48".parse::<AddressPool>().expect("valid").base.prefix, 48);
        for (text, why) in [
            ("172.30.0.0/16", "must be a key=value pair"),
            ("base=172.30.0.0/16", "expected base=NETWORK,size=PREFIX"),
            ("base=172.30.0.0,size=24", "invalid base prefix"),
            ("base=172.30.0.0/16,size=x", "must be integer"),
            ("base=172.30.0.0/16,size=15", "use 16 to 30"),
            ("base=172.30.0.0/16,size=31", "use 16 to 30"),
            ("base=172.30.0.0/16,length=24", "unexpected key 'length'"),
        ] {
            let error = text.parse::<AddressPool>().expect_err(text);
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn contradicting_settings_are_rejected_with_the_text_of_dockerd() {
        let usual = NetConfig::default();
        assert_eq!(usual.check(), Ok(()));
        let managed = Managed { rules: false, ..Managed::default() };
        let bip = "10.0.0.1/24".parse().ok();
        let both = NetConfig { bridge_link: Some("br0".to_owned()), bip, ..usual.clone() };
        assert!(both.check().is_err_and(|text| text.starts_with("You specified -b & --bip")));
        let closed = NetConfig { icc: false, managed, ..usual };
        assert!(closed.check().is_err_and(|text| text.starts_with("You specified --iptables=false with --icc=false")));
    }
}
