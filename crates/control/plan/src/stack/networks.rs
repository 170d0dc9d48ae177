//! The networks of a stack. Missing ones are created; existing ones keep the settings of their creation.

use std::collections::BTreeMap;

use skep_options::EXPIRES;
use skep_state::Store;
use skep_types::history::STACK_LABEL;
use skep_types::object::Network;
use skep_types::spec::{FurtherSubnet, NetworkSpec};
use skep_types::stack::StackNetwork;
use skep_types::stack_plan::{FixedSetting, StackPlan, StackService};

/// Adds the networks to a plan, and gives the services the IDs of those that exist.
pub(super) fn plan(store: &Store, networks: &[StackNetwork], services: &mut [StackService], plan: &mut StackPlan) {
    let mut ids = BTreeMap::new();
    for network in networks {
        let Some(existing) = store.network_by_name(&network.spec.name) else {
            plan.networks.push(network.clone());
            continue;
        };
        ids.insert(network.id, existing.id);
        let fixed =
            |(setting, affects_tasks)| FixedSetting { kind: None, name: network.spec.name.clone(), setting, affects_tasks };
        plan.fixed.extend(differences(existing, &network.spec).into_iter().map(fixed));
    }
    for attachment in services.iter_mut().flat_map(|service| &mut service.spec.task.networks) {
        attachment.target = ids.get(&attachment.target).copied().unwrap_or(attachment.target);
    }
}

/// Returns the keys in which a network differs from a spec, and whether they affect tasks.
fn differences(network: &Network, desired: &NetworkSpec) -> Vec<(&'static str, bool)> {
    let existing = &network.spec;
    let is_overlay = existing.each_host.is_none();
    // Earlier releases have created a bridge on each node where `skep up` now creates an overlay.
    let is_bridge = existing.each_host.as_ref().is_some_and(|local| local.driver == "bridge");
    let has_lost_subnet =
        existing.subnet.is_some() && desired.subnet.is_none() || existing.subnet6.is_some() && desired.subnet6.is_none();
    let own_labels = |spec: &NetworkSpec| {
        let mut labels = spec.labels.clone();
        labels.retain(|label, _| label != STACK_LABEL && label != EXPIRES);
        labels
    };
    let keys = [
        ("driver", existing.each_host != desired.each_host, !is_bridge),
        ("internal", existing.internal != desired.internal, true),
        ("attachable", existing.attachable != desired.attachable, desired.attachable),
        ("enable_ipv6", existing.ipv6 != desired.ipv6, desired.ipv6),
        ("ipam", !has_addresses(network, desired), is_overlay),
        ("ipam", has_lost_subnet, false),
        ("driver_opts", !contains(&existing.options, &desired.options), is_overlay),
        ("driver_opts", existing.options != desired.options, false),
        ("labels", own_labels(existing) != own_labels(desired), false),
    ];
    let mut found: Vec<_> =
        keys.into_iter().filter(|(_, differs, _)| *differs).map(|(key, _, affects)| (key, affects)).collect();
    found.dedup_by_key(|(key, _)| *key);
    found
}

fn contains<V: PartialEq>(all: &BTreeMap<String, V>, part: &BTreeMap<String, V>) -> bool {
    // A service can get a fixed address without its reservation.
    part.iter().all(|(name, value)| all.get(name) == Some(value) || name.starts_with(NetworkSpec::SERVICE_ADDRESS))
}

/// True if a network has all subnets, gateways, ranges and reserved addresses of a spec.
fn has_addresses(network: &Network, desired: &NetworkSpec) -> bool {
    let first = desired.subnet.map(|subnet| FurtherSubnet {
        subnet,
        gateway: desired.gateway,
        ip_range: desired.ip_range,
        auxiliary: desired.auxiliary.clone(),
    });
    let has_v4 = first.iter().chain(&desired.more_subnets).all(|wanted| {
        network.subnets().any(|subnet| {
            subnet.net.network() == wanted.subnet.network()
                && wanted.gateway.is_none_or(|gateway| gateway == subnet.gateway)
                && (wanted.ip_range.is_none() || wanted.ip_range == subnet.range)
                && contains(subnet.auxiliary, &wanted.auxiliary)
        })
    });
    let has_v6 = desired.subnet6.is_none_or(|wanted| {
        network.v6.as_ref().is_some_and(|v6| {
            v6.subnet.network() == wanted.network()
                && desired.gateway6.is_none_or(|gateway| gateway == v6.gateway)
                && (desired.ip_range6.is_none() || desired.ip_range6 == network.spec.ip_range6)
                && contains(&network.spec.auxiliary6, &desired.auxiliary6)
        })
    });
    has_v4 && has_v6
}
