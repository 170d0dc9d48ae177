//! Chooses links and subnets for the predefined bridges that other programs on the host do not use.
//!
//! Docker has the same names for its bridges. If it runs on the same host, Skep's networks keep their names, but use other links. The
//! choice is stored with the network, so it does not change when Docker starts later than Skep.

use std::net::IpAddr;

use skep_host_api::net::FoundObjects;
use skep_netplan::instance::{ALTERNATIVE_BRIDGES, DEFAULT_BRIDGES, needs_bridge_filter};
use skep_netplan::version::IpVersion;
use skep_netplan::{Ns, state::LinkKind};
use skep_types::{IpNet, Ipv4Net};

use super::core::{BRIDGE, Core, GWBRIDGE};
use super::{AddressPool, LocalNetwork, NetError, ipam, options};

/// Networks with a predefined link, in the order of [`DEFAULT_BRIDGES`].
const NETWORKS: [&str; 2] = [BRIDGE, GWBRIDGE];

/// True if another program created the link.
fn is_foreign(found: &FoundObjects, link: &str) -> bool {
    found.links.contains_key(link) && !found.own.contains(link)
}

/// Returns the first usable link name for a predefined network. `is_used` returns true for names of other networks.
fn free_link(found: &FoundObjects, network: &str, is_used: impl Fn(&str) -> bool) -> Option<String> {
    let index = NETWORKS.iter().position(|name| *name == network)?;
    // Link names have at most 15 characters.
    let alternatives = (0..100).map(|n| format!("{}{n}", ALTERNATIVE_BRIDGES[index]));
    let mut names = std::iter::once(DEFAULT_BRIDGES[index].to_owned()).chain(alternatives);
    names.find(|name| !is_foreign(found, name) && !is_used(name))
}

/// True if another engine on the host needs its IP rules for bridged packets.
pub(super) fn has_foreign_filter(found: &FoundObjects) -> bool {
    let mut bridges = found.links.iter().filter(|(_, (kind, _))| *kind == LinkKind::Bridge);
    bridges.any(|(name, _)| !found.own.contains(name) && needs_bridge_filter(name))
}

/// Changes a network whose link or subnet is used by another program. Returns true if it was changed.
fn avoid(
    network: &mut LocalNetwork,
    found: &FoundObjects,
    others: &[LocalNetwork],
    pools: &[AddressPool],
) -> Result<bool, NetError> {
    // The user has chosen the link.
    if network.user_link.is_some() {
        return Ok(false);
    }
    let mut changed = false;
    if is_foreign(found, &network.link) {
        let used = |name: &str| others.iter().any(|other| other.link == name);
        let Some(link) = free_link(found, &network.name, used) else { return Ok(false) };
        tracing::warn!(network = network.name, link, "network: link {} belongs to another program; using {link}", network.link);
        network.spec.options.insert(options::BRIDGE_NAME.to_owned(), link.clone());
        network.link = link;
        changed = true;
    }
    let overlaps = |subnet: Ipv4Net| found.nets.iter().any(|net| net.overlaps(&subnet));
    // A subnet chosen by the user is kept.
    if network.spec.subnet.is_none() && network.subnet.is_some_and(overlaps) {
        let ours = others.iter().filter_map(|other| other.subnet);
        let used: Vec<IpNet> = ours.chain(found.nets.iter().copied()).map(IpNet::from).collect();
        let IpNet { addr: IpAddr::V4(addr), prefix } = ipam::free_subnet(pools, IpVersion::V4, None, &used, &network.id)?
        else {
            return Ok(changed);
        };
        let subnet = Ipv4Net::new(addr, prefix);
        tracing::warn!(network = network.name, %subnet, "network: the subnet is used by another program; using {subnet}");
        (network.subnet, network.gateway) = (Some(subnet), subnet.nth(1));
        changed = true;
    }
    Ok(changed)
}

impl Core {
    /// Returns the link for a new predefined network.
    pub(super) fn predefined_link(&self, network: &str) -> Result<String, NetError> {
        let found = self.host.found(&Ns::Host)?;
        let used = |name: &str| self.networks.values().any(|other| other.link == name);
        let link = free_link(&found, network, used);
        link.ok_or_else(|| NetError::Invalid(format!("no link name is free for the network {network}")))
    }

    /// Moves the predefined networks to other links or subnets if other programs use theirs. Networks with running containers are kept.
    pub(super) fn avoid_foreign_bridges(&mut self) -> Result<(), NetError> {
        let found = self.host.found(&Ns::Host)?;
        self.foreign_bridge_filter = has_foreign_filter(&found);
        let mut changed = false;
        for name in NETWORKS {
            let Some(mut network) = self.by_name(name).cloned() else { continue };
            let in_use = self.sandboxes.values().flat_map(|s| &s.endpoints).any(|e| e.network_id == network.id);
            let others: Vec<LocalNetwork> = self.networks.values().filter(|other| other.id != network.id).cloned().collect();
            if !in_use && avoid(&mut network, &found, &others, &self.config.pools)? {
                self.networks.insert(network.id.clone(), network);
                changed = true;
            }
        }
        if changed { self.save_networks() } else { Ok(()) }
    }

    /// Describes default bridges that do not have their usual link, for `docker info`.
    pub(super) fn bridge_warnings(&self) -> Vec<String> {
        let moved = |index: usize| {
            let (name, usual) = (NETWORKS[index], DEFAULT_BRIDGES[index]);
            let network = self.by_name(name).filter(|n| n.link != usual && n.link.starts_with(ALTERNATIVE_BRIDGES[index]))?;
            let subnet = network.subnet.map(|s| format!(" ({s})")).unwrap_or_default();
            Some(format!("WARNING: Link {usual} belongs to another engine: network {name} uses {}{subnet}", network.link))
        };
        (0..NETWORKS.len()).filter_map(moved).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::LocalNetworkSpec;

    fn net(text: &str) -> Ipv4Net {
        text.parse().expect("valid")
    }

    /// The default network of a daemon that ran before.
    fn network(subnet: &str) -> LocalNetwork {
        let spec = LocalNetworkSpec { name: BRIDGE.to_owned(), ..LocalNetworkSpec::default() };
        LocalNetwork {
            id: "1".to_owned(),
            name: BRIDGE.to_owned(),
            driver: "bridge".to_owned(),
            created: 0,
            subnet: Some(net(subnet)),
            gateway: net(subnet).nth(1),
            link: "docker0".to_owned(),
            shared: None,
            spec,
            v6: None,
            more: Vec::new(),
            user_link: None,
        }
    }

    /// A host on which another engine has `docker0`.
    fn docker() -> FoundObjects {
        let links = [("docker0".to_owned(), (LinkKind::Bridge, None))].into();
        FoundObjects { links, nets: vec![net("172.17.0.0/16")], ..FoundObjects::default() }
    }

    #[test]
    fn bridge_of_another_engine_is_left_alone() {
        let mut own = network("172.17.0.0/16");
        assert!(avoid(&mut own, &docker(), &[], &[]).expect("free names"));
        assert_eq!(
            (own.link.as_str(), own.subnet, own.gateway),
            ("skep0", Some(net("172.18.0.0/16")), net("172.18.0.0/16").nth(1))
        );
        assert!(!avoid(&mut own, &docker(), &[], &[]).expect("unchanged"), "the choice is kept");
        assert!(has_foreign_filter(&docker()));
    }

    #[test]
    fn own_bridge_keeps_its_name_and_subnet() {
        let found = FoundObjects { own: ["docker0".to_owned()].into(), nets: Vec::new(), ..docker() };
        let mut own = network("172.17.0.0/16");
        assert!(!avoid(&mut own, &found, &[], &[]).expect("unchanged"));
        assert!(!has_foreign_filter(&found));
        assert_eq!(free_link(&found, BRIDGE, |_| false).as_deref(), Some("docker0"));
    }

    #[test]
    fn subnet_chosen_by_the_user_is_kept() {
        let mut own = network("172.17.0.0/16");
        own.spec.subnet = own.subnet;
        assert!(avoid(&mut own, &docker(), &[], &[]).expect("free names"));
        assert_eq!((own.link.as_str(), own.subnet), ("skep0", Some(net("172.17.0.0/16"))));
    }
}
