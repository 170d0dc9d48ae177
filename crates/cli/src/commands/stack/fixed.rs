//! Finds settings of a file that its existing networks, secrets and configs lack. These objects keep the settings of their creation. Pure.

use serde_json::{Value, json};
use skep_compose::{RESERVED_ADDRESS, Stack};

use super::plan::{self, ContentKind, Current, EXPIRES, NAMESPACE, ObjectStep};

/// The option of overlays that the managers add.
const VNI: &str = "com.docker.network.driver.overlay.vxlanid_list";

/// A key of the file that a deploy cannot apply.
#[derive(Debug, PartialEq, Eq)]
pub struct FixedSetting {
    /// The key, the object and the remedy.
    pub text: String,
    /// Tasks would behave differently with it.
    pub affects_tasks: bool,
}

/// True if a mapping lacks an entry of another one.
fn lacks(mapping: &Value, other: &Value, is_ignored: impl Fn(&str) -> bool) -> bool {
    other.as_object().into_iter().flatten().any(|(key, value)| !is_ignored(key) && mapping[key] != *value)
}

fn pools(network: &Value) -> impl Iterator<Item = &Value> {
    network["IPAM"]["Config"].as_array().into_iter().flatten()
}

/// Returns an address or subnet in the spelling of the API.
fn spelled(value: &Value) -> Value {
    let text = value.as_str().unwrap_or_default();
    let v4 = text.parse::<skep_types::Ipv4Net>().map(|net| net.network().to_string()).ok();
    let v6 = text.parse::<skep_types::Ipv6Net>().map(|net| net.network().to_string()).ok();
    json!(text.parse::<std::net::IpAddr>().map(|address| address.to_string()).ok().or(v4).or(v6))
}

/// Returns the keys in which a network differs from the file, and whether they affect tasks.
fn of_network(existing: &Value, desired: &Value) -> Vec<(&'static str, bool)> {
    let differs = |flag: &str| (existing[flag] == true) != (desired[flag] == true);
    let has_pool = |pool: &Value| {
        pools(existing).any(|other| {
            ["Subnet", "Gateway", "IPRange"]
                .iter()
                .all(|key| pool[key].is_null() || spelled(&pool[key]) == spelled(&other[key]))
                && !lacks(&other["AuxiliaryAddresses"], &pool["AuxiliaryAddresses"], |name| name.starts_with(RESERVED_ADDRESS))
        })
    };
    let is_own_label = |label: &str| [NAMESPACE, EXPIRES].contains(&label);
    let keys = [
        // Earlier releases have created a bridge on each node where `skep up` now creates an overlay.
        ("driver", existing["Driver"] != desired["Driver"], existing["Driver"] != "bridge"),
        ("internal", differs("Internal"), true),
        ("attachable", differs("Attachable"), desired["Attachable"] == true),
        ("enable_ipv6", differs("EnableIPv6"), desired["EnableIPv6"] == true),
        ("ipam", !pools(desired).all(has_pool), existing["Driver"] == "overlay"),
        ("driver_opts", lacks(&existing["Options"], &desired["Options"], |_| false), existing["Driver"] == "overlay"),
        // The defaults of the daemon may have added these.
        ("driver_opts", lacks(&desired["Options"], &existing["Options"], |option| option == VNI), false),
        ("labels", lacks(&existing["Labels"], &desired["Labels"], is_own_label), false),
        ("labels", lacks(&desired["Labels"], &existing["Labels"], is_own_label), false),
    ];
    let mut found: Vec<_> =
        keys.into_iter().filter(|(_, differs, _)| *differs).map(|(key, _, affects)| (key, affects)).collect();
    found.dedup_by_key(|(key, _)| *key);
    found
}

/// Compares the objects of a stack with those of the swarm.
#[must_use]
pub fn differences(stack: &Stack, current: &Current) -> Vec<FixedSetting> {
    let mut all = Vec::new();
    let mut add = |kind: &str, key: &str, field: &str, name: &str, affects_tasks| {
        let remedy = "give it another key or name in the file, or run skep down first (volumes stay)";
        let text = format!("{kind}s.{key}.{field} differs from the {kind} {name}, which cannot be changed: {remedy}");
        all.push(FixedSetting { text, affects_tasks });
    };
    for network in &stack.networks {
        let existing = current.networks.iter().find(|one| one["Scope"] == "swarm" && one["Name"] == network.name.as_str());
        for (field, affects_tasks) in existing.into_iter().flat_map(|existing| of_network(existing, &network.body)) {
            add("network", &network.key, field, &network.name, affects_tasks);
        }
    }
    for (kind, objects, existing) in
        [(ContentKind::Secret, &stack.secrets, &current.secrets), (ContentKind::Config, &stack.configs, &current.configs)]
    {
        for object in objects {
            let ObjectStep::Keep { name, id } = plan::object_step(kind, object, &stack.name, existing) else { continue };
            let Some(kept) = existing.iter().find(|one| one["ID"] == id.as_str()) else { continue };
            for (field, key) in [("Templating", "template_driver"), ("Driver", "driver")] {
                let [old, new] = [&kept["Spec"][field], &object.body[field]];
                if old["Name"] != new["Name"] || lacks(&old["Options"], &new["Options"], |_| false) {
                    add(kind.name(), &object.key, key, &name, true);
                }
            }
        }
    }
    all
}
