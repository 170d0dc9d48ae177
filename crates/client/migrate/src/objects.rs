//! Networks, volumes, configs and services: the bodies of the requests that create them again, from the output of
//! `inspect`. Pure functions.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde_json::{Map, Value, json};

use super::container::{is_empty, normalized};
use super::inventory::{Inventory, text};

/// Option in the output of `inspect` that the swarm assigns.
const VXLAN_ID: &str = "com.docker.network.driver.overlay.vxlanid_list";
/// Networks that every daemon creates for itself.
const PREDEFINED: [&str; 4] = ["bridge", "docker_gwbridge", "host", "none"];

/// True if the daemon or the swarm creates the network on its own.
pub(super) fn is_predefined(network: &Value) -> bool {
    PREDEFINED.contains(&text(&network["Name"])) || network["Ingress"] == true
}

/// Returns the request body that creates a network again, with the same subnets even if Docker chose them.
pub(super) fn network(network: &Value) -> Value {
    let mut body = Map::new();
    for key in ["Name", "Driver", "Internal", "Attachable", "EnableIPv6", "Labels", "ConfigOnly"] {
        if !is_empty(&network[key]) {
            body.insert(key.to_owned(), network[key].clone());
        }
    }
    if network["EnableIPv4"] == false {
        body.insert("EnableIPv4".to_owned(), json!(false));
    }
    if !is_empty(&network["ConfigFrom"]["Network"]) {
        // The other network contains the addresses and options.
        body.insert("ConfigFrom".to_owned(), network["ConfigFrom"].clone());
        return Value::Object(body);
    }
    let mut options = network["Options"].as_object().cloned().unwrap_or_default();
    options.remove(VXLAN_ID);
    if !options.is_empty() {
        body.insert("Options".to_owned(), Value::Object(options));
    }
    let ipam = normalized(&network["IPAM"]);
    if !is_empty(&ipam["Config"]) || !matches!(text(&ipam["Driver"]), "" | "default") {
        body.insert("IPAM".to_owned(), ipam);
    }
    Value::Object(body)
}

/// Returns the request body of an existing network for a comparison. Docker does not show automatic gateways, Skep does.
pub(super) fn network_like(existing: &Value, expected: &Value) -> Value {
    let mut body = network(existing);
    for pool in body.pointer_mut("/IPAM/Config").and_then(Value::as_array_mut).into_iter().flatten() {
        let same = expected["IPAM"]["Config"].as_array().into_iter().flatten().find(|other| other["Subnet"] == pool["Subnet"]);
        if same.is_some_and(|other| other["Gateway"].is_null())
            && let Some(pool) = pool.as_object_mut()
        {
            pool.remove("Gateway");
        }
    }
    body
}

/// Returns the reason why a network cannot be created in Skep.
pub(super) fn network_obstacle(network: &Value, skep: &Inventory) -> Option<String> {
    let driver = text(&network["Driver"]);
    if network["Scope"] == "swarm" && !skep.is_manager() {
        return Some("needs a swarm: run `skep swarm init`, then this command again".to_owned());
    }
    let is_known = matches!(driver, "bridge" | "macvlan" | "ipvlan" | "overlay") || network["ConfigOnly"] == true;
    (!is_known && !skep.has_driver("Network", driver)).then(|| format!("its driver {driver} is a plugin"))
}

/// Returns the first and the last address of a subnet.
fn range(subnet: &str) -> Option<(IpAddr, IpAddr)> {
    let (address, length) = subnet.split_once('/')?;
    let length: u32 = length.parse().ok()?;
    Some(match address.parse().ok()? {
        IpAddr::V4(address) => {
            let rest = u32::MAX.checked_shr(length).unwrap_or(0);
            ((address & Ipv4Addr::from(!rest)).into(), (address | Ipv4Addr::from(rest)).into())
        }
        IpAddr::V6(address) => {
            let rest = u128::MAX.checked_shr(length).unwrap_or(0);
            ((address & Ipv6Addr::from(!rest)).into(), (address | Ipv6Addr::from(rest)).into())
        }
    })
}

/// Describes the network of Skep that has addresses of this network, if there is one.
pub(super) fn network_overlap(network: &Value, skep: &Inventory) -> Option<String> {
    let subnets = |network: &Value| -> Vec<String> {
        let pools = network["IPAM"]["Config"].as_array().into_iter().flatten();
        pools.map(|pool| text(&pool["Subnet"]).to_owned()).collect()
    };
    let overlaps = |one: &str, other: &str| {
        let (Some(one), Some(other)) = (range(one), range(other)) else { return false };
        one.0.is_ipv4() == other.0.is_ipv4() && one.0 <= other.1 && other.0 <= one.1
    };
    let is_local = network["Scope"] == "local" && network["Driver"] == "bridge";
    let existing = skep.networks.iter().filter(|other| is_local && other["Driver"] == "bridge");
    let mut pairs = existing.flat_map(|other| subnets(other).into_iter().map(move |subnet| (text(&other["Name"]), subnet)));
    let own = subnets(network);
    let (name, subnet) = pairs.find(|(_, subnet)| own.iter().any(|own| overlaps(own, subnet)))?;
    let next = if name == "bridge" { "give that one others with the daemon's option --bip" } else { "remove that one first" };
    Some(format!("its addresses are those of the network {name} in Skep ({subnet}): {next}"))
}

/// Returns the request body that creates a volume again.
pub(super) fn volume(volume: &Value) -> Value {
    let mut body = json!({"Name": volume["Name"], "Driver": "local"});
    for (key, from) in [("DriverOpts", "Options"), ("Labels", "Labels")] {
        if !is_empty(&volume[from]) {
            body[key] = volume[from].clone();
        }
    }
    body
}

/// Returns the reason why a volume cannot be created in Skep.
pub(super) fn volume_obstacle(volume: &Value) -> Option<String> {
    let driver = text(&volume["Driver"]);
    if volume["ClusterVolume"].is_object() {
        return Some("cluster volumes are not supported".to_owned());
    }
    (driver != "local")
        .then(|| format!("its files belong to the plugin {driver}: create it with `skep volume create --driver {driver}`"))
}

/// True if the volume's files are in its own directory, not in a file system that its options name.
pub(super) fn has_own_files(volume: &Value) -> bool {
    is_empty(&volume["Options"]["device"]) && is_empty(&volume["Options"]["type"])
}

/// Returns the request body that creates a config again.
pub(super) fn config(config: &Value) -> Value {
    config["Spec"].clone()
}

/// Returns the names of the secrets that a service uses.
pub(super) fn secrets_of(service: &Value) -> Vec<&str> {
    let secrets = &service["Spec"]["TaskTemplate"]["ContainerSpec"]["Secrets"];
    secrets.as_array().into_iter().flatten().map(|secret| text(&secret["SecretName"])).collect()
}

/// Returns the spec of a service in which names replace the IDs of networks, configs and secrets.
pub(super) fn service(service: &Value, networks: &BTreeMap<String, String>) -> Value {
    let mut spec = service["Spec"].clone();
    for path in ["/Networks", "/TaskTemplate/Networks"] {
        for network in spec.pointer_mut(path).and_then(Value::as_array_mut).into_iter().flatten() {
            if let Some(name) = networks.get(text(&network["Target"])) {
                network["Target"] = name.as_str().into();
            }
        }
    }
    for (list, id, name) in [("Configs", "ConfigID", "ConfigName"), ("Secrets", "SecretID", "SecretName")] {
        let path = format!("/TaskTemplate/ContainerSpec/{list}");
        for file in spec.pointer_mut(&path).and_then(Value::as_array_mut).into_iter().flatten() {
            file[id] = file[name].clone();
        }
    }
    spec
}

/// Replaces the names of configs and secrets in a service's spec by their IDs in Skep.
pub(super) fn with_ids(spec: &mut Value, skep: &Inventory) {
    for (list, id, known) in [("Configs", "ConfigID", &skep.configs), ("Secrets", "SecretID", &skep.secrets)] {
        let path = format!("/TaskTemplate/ContainerSpec/{list}");
        for file in spec.pointer_mut(&path).and_then(Value::as_array_mut).into_iter().flatten() {
            if let Some(found) = known.iter().find(|object| object["Spec"]["Name"] == file[id]) {
                file[id] = found["ID"].clone();
            }
        }
    }
}
