//! Finds what the services of a project use from outside of their stack. Settings that are not known to be harmless count as such.
//!
//! This names the usual cases with their position, before anything is built. The managers check all settings that reach a node.

use std::collections::BTreeSet;

use skep_types::host_access::is_default_capability;

use crate::node::{MappingEntry, Value, YamlNode};
use crate::report::SourcePosition;

/// Mount options that only describe a new tmpfs. With others, such as `bind`, the kernel ignores the type and mounts the device.
const TMPFS_OPTIONS: [&str; 12] =
    ["size", "nr_inodes", "mode", "uid", "gid", "ro", "rw", "exec", "noexec", "nosuid", "nodev", "noatime"];
/// Keys that give a container access to its host.
const HOST_KEYS: [&str; 6] = ["privileged", "devices", "device_cgroup_rules", "gpus", "runtime", "cgroup_parent"];

/// Descriptions of objects outside of the stack, each with the position of its definition.
type SharedObjects = BTreeSet<(SourcePosition, String)>;

pub(super) fn shared_objects(root: &YamlNode) -> SharedObjects {
    let mut shared = SharedObjects::new();
    for (_, service) in root.get("services").into_iter().flat_map(YamlNode::entries) {
        mounts(root, &service.node, &mut shared);
        files(root, &service.node, &mut shared);
        networks(root, &service.node, &mut shared);
        privileges(&service.node, &mut shared);
    }
    shared
}

fn defined<'a>(root: &'a YamlNode, section: &str, key: &str) -> Option<&'a MappingEntry> {
    root.get(section)?.map()?.get(key)
}

fn items<'a>(node: &'a YamlNode, key: &str) -> &'a [YamlNode] {
    node.get(key).map(YamlNode::items).unwrap_or_default()
}

/// Returns a scalar field, or an empty text.
fn text(node: &YamlNode, key: &str) -> String {
    node.get(key).and_then(YamlNode::scalar).unwrap_or_default()
}

fn mounts(root: &YamlNode, service: &YamlNode, shared: &mut SharedObjects) {
    for mount in items(service, "volumes") {
        let source = text(mount, "source");
        shared.extend(match text(mount, "type").as_str() {
            // The deploy sends a copy of these.
            "bind" if mount.get("source").is_some_and(|source| source.was_relative) => None,
            "bind" if source == "/dev/null" => None,
            "bind" => Some((mount.at.clone(), format!("the directory {source} of its node"))),
            "cluster" => Some((mount.at.clone(), format!("the volume {source}"))),
            "image" if source.starts_with("sha256:") => {
                Some((mount.at.clone(), format!("the files {source} of another stack")))
            }
            "tmpfs" | "image" => None,
            _ => defined(root, "volumes", &source)
                .filter(|volume| has_files(&volume.node))
                .map(|volume| (volume.key_at.clone(), format!("the files of volume {source}"))),
        });
    }
}

/// True if a new volume with this definition can contain files: those of an existing volume, a server or a directory. Any option of a plugin
/// can name them.
fn has_files(volume: &YamlNode) -> bool {
    let is_new_tmpfs = |options: &YamlNode| {
        let is_harmless = |option: &str| TMPFS_OPTIONS.contains(&option.split_once('=').map_or(option, |(name, _)| name));
        matches!(text(volume, "driver").as_str(), "" | "local")
            && text(options, "type") == "tmpfs"
            && text(options, "o").split_terminator(',').all(is_harmless)
    };
    let options = volume.get("driver_opts").filter(|options| options.entries().next().is_some());
    volume.is_true("external") || options.is_some_and(|options| !is_new_tmpfs(options))
}

fn files(root: &YamlNode, service: &YamlNode, shared: &mut SharedObjects) {
    for (section, word) in [("secrets", "secret"), ("configs", "config")] {
        for item in items(service, section) {
            let source = text(item, "source");
            // A driver reads the content from another server.
            let object = defined(root, section, &source)
                .filter(|object| object.node.is_true("external") || object.node.get("driver").is_some());
            shared.extend(object.map(|object| (object.key_at.clone(), format!("the external {word} {source}"))));
        }
    }
}

fn networks(root: &YamlNode, service: &YamlNode, shared: &mut SharedObjects) {
    let mut keys: Vec<&str> = service.get("networks").into_iter().flat_map(YamlNode::entries).map(|(key, _)| &**key).collect();
    if keys.is_empty() {
        keys.push("default");
    }
    for key in keys {
        let Some(network) = defined(root, "networks", key) else { continue };
        let driver = text(&network.node, "driver");
        if network.node.is_true("external") {
            shared.insert((network.key_at.clone(), format!("the external network {}", key.trim_matches(['(', ')']))));
        } else if !matches!(driver.as_str(), "" | "overlay" | "bridge") {
            shared.insert((network.key_at.clone(), format!("the network {key} of the driver {driver}")));
        }
    }
}

/// Finds rights that reach beyond the container, also during its build.
fn privileges(service: &YamlNode, shared: &mut SharedObjects) {
    for capability in items(service, "cap_add") {
        let name = capability.scalar().unwrap_or_default().to_ascii_uppercase();
        let name = name.strip_prefix("CAP_").unwrap_or(&name);
        if !is_default_capability(name) {
            shared.insert((capability.at.clone(), format!("the capability {name}")));
        }
    }
    if let Some(image) = service.get("image").filter(|image| image.str().is_some_and(skep_types::program::reaches_host)) {
        shared.insert((image.at.clone(), "a program of its node".to_owned()));
    }
    for key in HOST_KEYS {
        let value = service.get(key).filter(|value| !matches!(value.value, Value::Bool(false)));
        shared.extend(value.map(|value| (value.at.clone(), format!("the setting {key}"))));
    }
    for key in ["pid", "ipc", "uts", "cgroup", "cgroupns_mode", "userns_mode"] {
        let value = service.get(key).filter(|value| value.str() == Some("host"));
        shared.extend(value.map(|value| (value.at.clone(), format!("the setting {key}: host"))));
    }
    let Some(build) = service.get("build") else { return };
    let network = text(build, "network");
    if !matches!(network.as_str(), "" | "default" | "none") {
        shared.insert((build.at.clone(), format!("the network {network} for its build")));
    }
    for entitlement in items(build, "entitlements") {
        let name = entitlement.scalar().unwrap_or_default();
        shared.insert((entitlement.at.clone(), format!("the entitlement {name} for its build")));
    }
}
