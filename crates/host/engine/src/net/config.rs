//! Configuration-only networks (`network create --config-only`), and networks based on them (`--config-from`). A
//! configuration has no link and reserves no subnet. It cannot be removed while networks are based on it. Error texts
//! are those of Docker.

use super::core::Core;
use super::{LocalNetwork, LocalNetworkSpec, NetError, NetworkRequest, options};

/// Driver name shown for configurations.
const NONE: &str = "null";

fn forbidden(text: &str) -> NetError {
    NetError::Forbidden(text.to_owned())
}

/// Rejects options that are invalid for a configuration, or for a network based on one.
fn check(spec: &LocalNetworkSpec) -> Result<(), NetError> {
    if spec.config_only && (spec.internal || spec.attachable) {
        return Err(forbidden(
            "configuration network can only contain network specific fields. Network operator fields like \
             [ ingress | internal | attachable | scope ] are not supported.",
        ));
    }
    if spec.config_from.is_empty() {
        return Ok(());
    }
    if spec.config_only {
        return Err(forbidden("a configuration network cannot depend on another configuration network"));
    }
    let pools = spec.subnet.is_some() || spec.gateway.is_some() || spec.ip_range.is_some() || !spec.auxiliary.is_empty();
    let pools6 = spec.ipv6 || spec.subnet6.is_some() || spec.gateway6.is_some() || spec.ip_range6.is_some();
    let others = spec.no_ipv4 || !spec.auxiliary6.is_empty() || !spec.more.is_empty() || !spec.ipam_driver.is_empty();
    if pools || pools6 || others || !spec.ipam_options.is_empty() || !spec.labels.is_empty() {
        return Err(forbidden(
            "user specified configurations are not supported if the network depends on a configuration network",
        ));
    }
    if !spec.options.is_empty() {
        return Err(forbidden("network driver options are not supported if the network depends on a configuration network"));
    }
    Ok(())
}

impl Core {
    /// Merges the settings of the network's configuration, if it has one, into the specification.
    pub(super) fn configured(&self, spec: LocalNetworkSpec) -> Result<LocalNetworkSpec, NetError> {
        check(&spec)?;
        if spec.config_from.is_empty() {
            return Ok(spec);
        }
        let from = self.by_name(&spec.config_from).filter(|n| n.spec.config_only);
        let from = from.ok_or_else(|| NetError::NoConfiguration(spec.config_from.clone()))?;
        let given = from.spec.clone();
        let LocalNetworkSpec { name, driver, internal, attachable, config_from, swarm_id, plugin, .. } = spec;
        Ok(LocalNetworkSpec { name, driver, internal, attachable, config_from, swarm_id, plugin, config_only: false, ..given })
    }

    /// Stores a configuration.
    pub(super) fn configuration(&mut self, spec: LocalNetworkSpec) -> Result<LocalNetwork, NetError> {
        // Whether a network is internal is decided when it is created.
        options::check("bridge", &spec.options, true)?;
        self.insert_bare(spec, NONE)
    }

    /// Rejects the removal of a configuration that is in use.
    pub(super) fn unused(&self, network: &LocalNetwork) -> Result<(), NetError> {
        let used = network.spec.config_only && self.networks.values().any(|n| n.spec.config_from == network.name);
        if used { Err(NetError::Forbidden(format!("configuration network {:?} is in use", network.name))) } else { Ok(()) }
    }
}

impl LocalNetwork {
    /// Returns an error if a plugin must be called before a container can join.
    pub(super) fn needs_plugin(&self, requested: &NetworkRequest) -> Result<(), NetError> {
        let is_prepared = !self.spec.plugin && (self.spec.pools.is_empty() || requested.reserved);
        if is_prepared { Ok(()) } else { Err(NetError::ByPlugin(self.name.clone())) }
    }

    /// Rejects containers on a configuration-only network.
    ///
    /// # Errors
    /// [`NetError::Forbidden`] with Docker's text.
    pub fn takes_containers(&self) -> Result<(), NetError> {
        if self.spec.config_only { Err(forbidden("cannot create endpoint on configuration-only network")) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn config_only_networks_reject_conflicting_options() {
        let from = LocalNetworkSpec { config_from: "c".to_owned(), ..LocalNetworkSpec::default() };
        let only = LocalNetworkSpec { config_only: true, ..LocalNetworkSpec::default() };
        let pairs = [("a".to_owned(), "b".to_owned())];
        for (spec, text) in [
            (LocalNetworkSpec { internal: true, ..only.clone() }, "Network operator fields like"),
            (LocalNetworkSpec { attachable: true, ..only.clone() }, "Network operator fields like"),
            (LocalNetworkSpec { config_from: "c".to_owned(), ..only.clone() }, "cannot depend on another"),
            (LocalNetworkSpec { subnet: "10.1.0.0/24".parse().ok(), ..from.clone() }, "user specified configurations"),
            (LocalNetworkSpec { ipv6: true, ..from.clone() }, "user specified configurations"),
            (LocalNetworkSpec { labels: pairs.clone().into(), ..from.clone() }, "user specified configurations"),
            (LocalNetworkSpec { options: pairs.clone().into(), ..from.clone() }, "network driver options are not supported"),
        ] {
            let error = check(&spec).unwrap_err().to_string();
            assert!(error.contains(text), "{spec:?}: {error}");
        }
        let given = LocalNetworkSpec { subnet: "10.1.0.0/24".parse().ok(), labels: pairs.into(), ..only };
        assert!(check(&given).is_ok() && check(&LocalNetworkSpec { internal: true, ..from }).is_ok());
    }
}
