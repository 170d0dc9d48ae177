//! Driver options of local networks and of single interfaces, with Docker's names, defaults and error texts.
//!
//! | Driver | Option | Value |
//! |---|---|---|
//! | all | `com.docker.network.driver.mtu` | MTU, 68 to 65535 |
//! | all | `com.docker.network.advertise_addr_nmsgs`, `…_ms` | number (0 to 3) and interval (100 to 2000 ms) of address announcements |
//! | bridge | `com.docker.network.bridge.name` | name of the link |
//! | bridge | `….bridge.enable_icc`, `….bridge.enable_ip_masquerade`, `….bridge.default_bridge`, `….bridge.inhibit_ipv4` | Boolean |
//! | bridge | `….bridge.gateway_mode_ipv4`, `….bridge.gateway_mode_ipv6` | `nat`, `nat-unprotected`, `routed`, `isolated` |
//! | bridge | `….bridge.host_binding_ipv4` | default host address for published ports |
//! | bridge | `….bridge.trusted_host_interfaces` | links of the host, separated by colons |
//! | bridge | `com.docker.network.host_ipv4`, `com.docker.network.host_ipv6` | source address of outgoing packets |
//! | bridge | `com.docker.network.container_iface_prefix` | first part of the names of interfaces, instead of `eth` |
//! | macvlan | `parent`, `macvlan_mode` | a link of the host or `LINK.TAG`; `bridge`, `private`, `vepa`, `passthru` |
//! | ipvlan | `parent`, `ipvlan_mode`, `ipvlan_flag` | the same; `l2`, `l3`, `l3s`; `bridge`, `private`, `vepa` |
//! | interface | `com.docker.network.endpoint.ifname` | name in the container |
//! | interface | `com.docker.network.endpoint.sysctls` | `net.X.Y.IFNAME.Z=VALUE`, separated by commas |

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use skep_netplan::Ns;
use skep_netplan::facts::{self, Parent};
use skep_netplan::state::{ChildKind, IpvlanFlag, IpvlanMode, MacvlanMode};
use skep_netplan::version::IpVersion;

use super::core::Core;
use super::{LocalNetworkSpec, NetError, NetworkRequest, SharedLink};

const BRIDGE: &str = "com.docker.network.bridge.";
/// Option for the MTU.
pub(super) const MTU: &str = "com.docker.network.driver.mtu";
/// Option for the name of a bridge's link.
pub(super) const BRIDGE_NAME: &str = "com.docker.network.bridge.name";
/// Option for the default host address of published ports. It may be an IPv6 address.
pub(super) const BINDING: &str = "com.docker.network.bridge.host_binding_ipv4";
const IFACE_PREFIX: &str = "com.docker.network.container_iface_prefix";
const ANNOUNCEMENTS: &str = "com.docker.network.advertise_addr_nmsgs";
const ANNOUNCEMENT_INTERVAL: &str = "com.docker.network.advertise_addr_ms";
const IFNAME: &str = "com.docker.network.endpoint.ifname";
const SYSCTLS: &str = "com.docker.network.endpoint.sysctls";
/// Maximum length of a link's name.
const MAX_NAME: usize = 15;

type NetworkOptions = BTreeMap<String, String>;

/// How a bridge network is connected to other networks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum GatewayOption {
    /// A mode in which the bridge has an address.
    Connected(facts::GatewayMode),
    /// The bridge has no address: only the containers on it reach each other.
    Isolated,
}

/// Parses a Boolean like Go's `strconv.ParseBool`.
pub(crate) fn truth(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

fn bridge<'a>(options: &'a NetworkOptions, key: &str) -> Option<&'a str> {
    options.get(&format!("{BRIDGE}{key}")).map(String::as_str)
}

/// Returns a Boolean bridge option.
pub(super) fn flag(options: &NetworkOptions, key: &str) -> Option<bool> {
    truth(bridge(options, key)?)
}

/// Returns the configured MTU.
pub(super) fn mtu(options: &NetworkOptions) -> Option<u32> {
    options.get(MTU)?.parse().ok()
}

/// Returns the host address for published ports that do not specify one.
pub(super) fn binding(options: &NetworkOptions) -> Option<IpAddr> {
    options.get(BINDING)?.parse().ok().filter(|ip: &IpAddr| !(ip.is_ipv4() && ip.is_unspecified()))
}

/// Returns the gateway mode of a bridge network, if it is configured.
pub(super) fn gateway_mode(options: &NetworkOptions, version: IpVersion) -> Option<GatewayOption> {
    let key = match version {
        IpVersion::V4 => "gateway_mode_ipv4",
        IpVersion::V6 => "gateway_mode_ipv6",
    };
    mode(bridge(options, key)?)
}

/// Returns how a bridge network with an address is connected to other networks.
pub(super) fn connection(options: &NetworkOptions, version: IpVersion) -> facts::GatewayMode {
    match gateway_mode(options, version) {
        Some(GatewayOption::Connected(mode)) => mode,
        Some(GatewayOption::Isolated) | None => facts::GatewayMode::Nat,
    }
}

fn mode(text: &str) -> Option<GatewayOption> {
    Some(match text {
        "nat" => GatewayOption::Connected(facts::GatewayMode::Nat),
        "nat-unprotected" => GatewayOption::Connected(facts::GatewayMode::Unprotected),
        "routed" => GatewayOption::Connected(facts::GatewayMode::Routed),
        "isolated" => GatewayOption::Isolated,
        _ => return None,
    })
}

/// Returns the source address of outgoing packets, if it is configured.
pub(super) fn source(options: &NetworkOptions, version: IpVersion) -> Option<IpAddr> {
    let key = match version {
        IpVersion::V4 => "com.docker.network.host_ipv4",
        IpVersion::V6 => "com.docker.network.host_ipv6",
    };
    options.get(key)?.parse().ok().filter(|ip| IpVersion::of(*ip) == version)
}

/// Returns the links of the host from which all ports of a network are reachable.
pub(super) fn trusted(options: &NetworkOptions) -> Vec<String> {
    let links = bridge(options, "trusted_host_interfaces").unwrap_or_default();
    links.split(':').filter(|link| !link.is_empty()).map(str::to_owned).collect()
}

/// Returns the first part of the names of interfaces in containers.
pub(super) fn interface_prefix(options: &NetworkOptions) -> &str {
    options.get(IFACE_PREFIX).map(String::as_str).filter(|prefix| !prefix.is_empty()).unwrap_or("eth")
}

/// Returns the number of announcements for a new address, if it is configured, and the interval between them.
pub(super) fn announcements(options: &NetworkOptions) -> (Option<u32>, Duration) {
    let interval = options.get(ANNOUNCEMENT_INTERVAL).and_then(|text| text.parse().ok()).unwrap_or(1000);
    (options.get(ANNOUNCEMENTS).and_then(|text| text.parse().ok()), Duration::from_millis(interval))
}

fn invalid(text: String) -> NetError {
    NetError::Invalid(text)
}

fn unreadable(key: &str, value: &str, why: &str) -> NetError {
    invalid(format!("failed to parse {key} value: {value} ({why})"))
}

/// True if a link can have this name.
pub(super) fn is_link_name(name: &str) -> bool {
    let is_forbidden = |c: char| c == '/' || c == ':' || c.is_whitespace() || c.is_control();
    !name.is_empty() && name.len() <= MAX_NAME && !matches!(name, "." | "..") && !name.contains(is_forbidden)
}

/// Rejects invalid option values.
pub(super) fn check(driver: &str, options: &NetworkOptions, is_internal: bool) -> Result<(), NetError> {
    for (key, range) in [(MTU, 68..=65_535), (ANNOUNCEMENTS, 0..=3), (ANNOUNCEMENT_INTERVAL, 100..=2000)] {
        let Some(text) = options.get(key) else { continue };
        if !text.parse::<u32>().is_ok_and(|n| range.contains(&n)) {
            return Err(unreadable(key, text, &format!("must be in the range {} to {}", range.start(), range.end())));
        }
    }
    if driver != "bridge" {
        return Ok(());
    }
    for key in ["enable_icc", "enable_ip_masquerade", "default_bridge", "inhibit_ipv4"] {
        if let Some(text) = bridge(options, key).filter(|t| truth(t).is_none()) {
            let why = format!("strconv.ParseBool: parsing {text:?}: invalid syntax");
            return Err(unreadable(&format!("{BRIDGE}{key}"), text, &why));
        }
    }
    if let Some(text) = options.get(BINDING).filter(|t| t.parse::<IpAddr>().is_err()) {
        return Err(unreadable(BINDING, text, "nil ip"));
    }
    for (key, version) in [("com.docker.network.host_ipv4", IpVersion::V4), ("com.docker.network.host_ipv6", IpVersion::V6)] {
        if let Some(text) = options.get(key).filter(|_| source(options, version).is_none()) {
            return Err(unreadable(key, text, "nil ip"));
        }
    }
    for key in ["gateway_mode_ipv4", "gateway_mode_ipv6"] {
        let Some(text) = bridge(options, key) else { continue };
        match mode(text) {
            None => return Err(unreadable(&format!("{BRIDGE}{key}"), text, &format!("unknown gateway mode {text}"))),
            Some(GatewayOption::Isolated) if !is_internal => {
                return Err(invalid("gateway mode 'isolated' can only be used for an internal network".to_owned()));
            }
            Some(_) => {}
        }
    }
    if let Some(text) = options.get(IFACE_PREFIX).filter(|text| !text.is_empty() && !is_link_name(&format!("{text}99"))) {
        return Err(unreadable(IFACE_PREFIX, text, "not a valid start of an interface name with at most 15 characters"));
    }
    Ok(())
}

/// Returns the requested name of an interface.
pub(super) fn interface_name(request: &NetworkRequest) -> Option<&String> {
    request.driver_opts.get(IFNAME)
}

/// Settings of one interface of a container.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct InterfaceOptions {
    /// Name in the container.
    pub(super) name: Option<String>,
    /// Paths below `/proc/sys`, in which `IFNAME` stands for the name, and their values.
    sysctls: Vec<(String, String)>,
}

impl InterfaceOptions {
    /// Reads the driver options of an endpoint. Other options have no effect, as in Docker.
    pub(super) fn read(options: &NetworkOptions) -> Result<Self, NetError> {
        let name = options.get(IFNAME).filter(|name| !name.is_empty()).cloned();
        if let Some(name) = name.as_ref().filter(|name| !is_link_name(name) || *name == "lo") {
            return Err(invalid(format!(
                "invalid interface name {name:?}: use at most 15 characters without spaces, ':' and '/'"
            )));
        }
        let all = options.get(SYSCTLS).map(String::as_str).unwrap_or_default();
        let sysctls = all.split(',').filter(|text| !text.is_empty()).map(sysctl).collect::<Result<_, _>>()?;
        Ok(Self { name, sysctls })
    }

    /// Returns the sysctls for the interface with the given name.
    pub(super) fn sysctls(&self, name: &str) -> Vec<(String, String)> {
        self.sysctls.iter().map(|(path, value)| (path.replace("IFNAME", name), value.clone())).collect()
    }
}

/// Parses a sysctl of an interface, `net.X.Y.IFNAME.Z=VALUE`.
fn sysctl(text: &str) -> Result<(String, String), NetError> {
    let (key, value) =
        text.split_once('=').ok_or_else(|| invalid(format!("expected sysctl '{text}' to have format name=value")))?;
    let parts: Vec<&str> = key.split('.').collect();
    let is_part = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_' || b == b'-');
    let format = || invalid(format!("expected sysctl '{text}' to have format net.X.Y.IFNAME.Z"));
    let ["net", family @ ("ipv4" | "ipv6" | "mpls"), group, interface, name] = parts[..] else {
        return Err(format());
    };
    // Some versions of Docker's client send options in lower case.
    if !interface.eq_ignore_ascii_case("IFNAME") {
        return Err(format());
    }
    // Not `default`: only the first network namespace has `neigh/default`.
    let like = Path::new("/proc/sys/net").join(family).join(group).join("lo").join(name);
    if !is_part(group) || !is_part(name) || family != "mpls" && !like.is_file() {
        return Err(invalid(format!("{key} is not a sysctl of an interface")));
    }
    Ok((format!("net/{family}/{group}/IFNAME/{name}"), value.to_owned()))
}

/// Returns how a driver's containers share a link; `None` for drivers that use no shared link.
pub(super) fn child(driver: &str, options: &NetworkOptions) -> Result<Option<ChildKind>, NetError> {
    let value = |key: &str| options.get(key).map(String::as_str).unwrap_or_default();
    Ok(Some(match driver {
        "macvlan" => ChildKind::Macvlan(match value("macvlan_mode") {
            "" | "bridge" => MacvlanMode::Bridge,
            "private" => MacvlanMode::Private,
            "vepa" => MacvlanMode::Vepa,
            "passthru" => MacvlanMode::Passthru,
            other => {
                let text = "is not valid, 'bridge' mode is the macvlan driver default";
                return Err(invalid(format!("requested macvlan mode '{other}' {text}")));
            }
        }),
        "ipvlan" => {
            let mode = match value("ipvlan_mode") {
                "" | "l2" => IpvlanMode::L2,
                "l3" => IpvlanMode::L3,
                "l3s" => IpvlanMode::L3s,
                other => {
                    let text = "is not valid, 'l2' mode is the ipvlan driver default";
                    return Err(invalid(format!("requested ipvlan mode '{other}' {text}")));
                }
            };
            let flag = match value("ipvlan_flag") {
                "" | "bridge" => IpvlanFlag::Bridge,
                "private" => IpvlanFlag::Private,
                "vepa" => IpvlanFlag::Vepa,
                other => {
                    let text = "is not valid, 'bridge' is the ipvlan driver default";
                    return Err(invalid(format!("requested ipvlan flag '{other}' {text}")));
                }
            };
            ChildKind::Ipvlan(mode, flag)
        }
        _ => return Ok(None),
    }))
}

/// Parses a VLAN link name of the form `LINK.TAG`.
fn vlan(name: &str) -> Result<(String, u16), NetError> {
    let bad = || invalid(format!("invalid subinterface vlan name {name}, example formatting is eth0.10"));
    let (of, tag) = name.rsplit_once('.').filter(|(of, _)| !of.is_empty()).ok_or_else(bad)?;
    let id: u16 = tag.parse().map_err(|_| bad())?;
    if !(1..=4094).contains(&id) {
        return Err(invalid(format!("vlan id must be between 1-4094, received: {id}")));
    }
    Ok((of.to_owned(), id))
}

impl Core {
    /// Chooses the shared link for a new network, and how to create it if it does not exist.
    pub(super) fn shared_link(&self, id: &str, kind: ChildKind, spec: &LocalNetworkSpec) -> Result<SharedLink, NetError> {
        let driver = spec.driver.as_str();
        let alone = format!("dm-{}", id.chars().take(12).collect::<String>());
        let link = spec.options.get("parent").filter(|p| !p.is_empty()).cloned().unwrap_or_else(|| alone.clone());
        if link == "lo" {
            return Err(invalid(format!("loopback interface is not a valid {driver} parent link")));
        }
        if !is_link_name(&link) {
            return Err(invalid(format!("invalid parent interface name: {link}")));
        }
        for other in self.networks.values() {
            let Some(theirs) = other.shared.as_ref().filter(|s| s.link == link) else { continue };
            let short: String = other.id.chars().take(12).collect();
            let whole = |kind| kind == ChildKind::Macvlan(MacvlanMode::Passthru);
            let both = matches!((kind, theirs.kind), (ChildKind::Macvlan(_), ChildKind::Macvlan(_)));
            if !both || whole(kind) || whole(theirs.kind) {
                return Err(invalid(format!("network dm-{short} is already using parent interface {link}")));
            }
        }
        if link == alone {
            return Ok(SharedLink { link, kind, made: Some(Parent::Alone(alone)) });
        }
        // Networks with the same VLAN link share it.
        let known = self.networks.values().filter_map(|n| n.shared.as_ref()).find(|s| s.link == link);
        if let Some(other) = known {
            return Ok(SharedLink { link, kind, made: other.made.clone() });
        }
        let found = self.host.found(&Ns::Host)?.links;
        if found.contains_key(&link) {
            return Ok(SharedLink { link, kind, made: None });
        }
        let (of, tag) = vlan(&link)?;
        if !found.contains_key(&of) {
            return Err(invalid(format!("failed to find master interface {of} on the Docker host: Link not found")));
        }
        Ok(SharedLink { link: link.clone(), kind, made: Some(Parent::Vlan { link, of, id: tag }) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(pairs: &[(&str, &str)]) -> NetworkOptions {
        pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect()
    }

    #[test]
    fn invalid_option_values_are_rejected_with_the_option_name() {
        let good = options(&[(MTU, "1400"), ("com.docker.network.bridge.enable_icc", "F")]);
        check("bridge", &good, false).expect("good");
        assert_eq!((mtu(&good), flag(&good, "enable_icc")), (Some(1400), Some(false)));
        for (key, value) in [
            (MTU, "67"),
            (MTU, "big"),
            ("com.docker.network.bridge.enable_icc", "no"),
            ("com.docker.network.bridge.inhibit_ipv4", "no"),
            (BINDING, "localhost"),
            ("com.docker.network.host_ipv4", "::1"),
            ("com.docker.network.bridge.gateway_mode_ipv6", "open"),
            (ANNOUNCEMENTS, "4"),
            (IFACE_PREFIX, "a/b"),
        ] {
            let refused = check("bridge", &options(&[(key, value)]), false).expect_err(value).to_string();
            assert!(refused.contains(key) && refused.contains(value), "{refused}");
        }
        let bound = |ip| binding(&options(&[(BINDING, ip)]));
        assert_eq!((bound("127.0.0.1"), bound("0.0.0.0")), (Some(IpAddr::from([127, 0, 0, 1])), None));
        let isolated = options(&[("com.docker.network.bridge.gateway_mode_ipv4", "isolated")]);
        assert!(check("bridge", &isolated, true).is_ok() && check("bridge", &isolated, false).is_err());
        assert_eq!(gateway_mode(&isolated, IpVersion::V4), Some(GatewayOption::Isolated));
    }

    #[test]
    fn interface_options_are_read_like_in_docker() {
        let read = |key: &str, value: &str| InterfaceOptions::read(&options(&[(key, value)]));
        assert_eq!(read("anything", "else").expect("no effect"), InterfaceOptions::default());
        let found = read(SYSCTLS, "net.ipv4.conf.IFNAME.forwarding=0,net.ipv4.neigh.IFNAME.mcast_solicit=2").expect("valid");
        let expected = [("net/ipv4/conf/eth7/forwarding", "0"), ("net/ipv4/neigh/eth7/mcast_solicit", "2")];
        assert_eq!(found.sysctls("eth7"), expected.map(|(path, value)| (path.to_owned(), value.to_owned())));
        assert_eq!(
            read(SYSCTLS, "net.ipv4.conf.ifname.forwarding=0").expect("valid").sysctls("a")[0].0,
            "net/ipv4/conf/a/forwarding"
        );
        for (key, value) in [
            (SYSCTLS, "net.ipv4.conf.IFNAME.forwarding"),
            (SYSCTLS, "net.ipv4.conf.eth0.forwarding=0"),
            (SYSCTLS, "net.ipv4.conf.IFNAME.nosuch=0"),
            (SYSCTLS, "kernel.conf.x.IFNAME.y=0"),
            (IFNAME, "lo"),
            (IFNAME, "a b"),
            (IFNAME, "0123456789abcdef"),
        ] {
            assert!(read(key, value).is_err(), "{value}");
        }
    }

    #[test]
    fn macvlan_and_ipvlan_modes_follow_docker() {
        let macvlan = |mode| child("macvlan", &options(&[("macvlan_mode", mode)]));
        assert_eq!(macvlan("").expect("default"), Some(ChildKind::Macvlan(MacvlanMode::Bridge)));
        assert_eq!(macvlan("passthru").expect("known"), Some(ChildKind::Macvlan(MacvlanMode::Passthru)));
        let refused = macvlan("x").expect_err("unknown").to_string();
        assert_eq!(refused, "requested macvlan mode 'x' is not valid, 'bridge' mode is the macvlan driver default");
        let ipvlan = child("ipvlan", &options(&[("ipvlan_mode", "l3"), ("ipvlan_flag", "vepa")])).expect("known");
        assert_eq!(ipvlan, Some(ChildKind::Ipvlan(IpvlanMode::L3, IpvlanFlag::Vepa)));
        assert_eq!(child("bridge", &NetworkOptions::new()).expect("none"), None);
    }

    #[test]
    fn vlan_tag_is_parsed_from_the_link_name() {
        assert_eq!(vlan("eth0.10").expect("good"), ("eth0".to_owned(), 10));
        assert_eq!(vlan("a.b.7").expect("good"), ("a.b".to_owned(), 7));
        for bad in ["eth0", "eth0.", ".5", "eth0.x", "eth0.0", "eth0.4095"] {
            assert!(vlan(bad).is_err(), "{bad}");
        }
    }
}
