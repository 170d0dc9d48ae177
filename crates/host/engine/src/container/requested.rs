//! Devices that containers request from a driver: by their CDI name, or with `--gpus`.

use std::path::Path;

use serde_json::json;
use skep_types::container::HostConfig;
use skep_types::runtime::DeviceRequest;

use super::devices::look_up;
use crate::Engine;
use crate::cdi::{DeviceNode, Devices, Edits};
use crate::error::{Result, invalid};
use crate::oci::{Additions, Device, mount};

/// Points in the life of a container at which hooks run.
const HOOKS: [&str; 6] = ["prestart", "createRuntime", "createContainer", "startContainer", "poststart", "poststop"];

impl Engine {
    /// Returns what the requested devices add to a container. Their files are read at each start, as in Docker, because they change with
    /// the hardware and its drivers.
    ///
    /// # Errors
    /// 400 if a device or its driver does not exist.
    pub(super) fn requested(&self, host: &HostConfig) -> Result<Additions> {
        let requests = &host.runtime.requests;
        if requests.is_empty() {
            return Ok(Additions::default());
        }
        let devices = Devices::load(&self.config.cdi_dirs);
        let mut names = Vec::new();
        for request in requests {
            names.extend(selected(request, &devices).map_err(invalid)?);
        }
        let edits = devices.edits(&names).map_err(invalid)?;
        combine(&edits).map_err(|why| invalid(format!("CDI device injection failed: {why}")))
    }

    /// Returns the names of all devices that CDI files on this host describe.
    pub fn cdi_devices(&self) -> Vec<String> {
        Devices::load(&self.config.cdi_dirs).names().map(str::to_owned).collect()
    }
}

/// Returns the CDI names of the devices for a request.
fn selected(request: &DeviceRequest, devices: &Devices) -> std::result::Result<Vec<String>, String> {
    request.select(|kind| devices.names().any(|name| name.split('=').next() == Some(kind)))
}

/// Combines the changes for several devices.
fn combine(edits: &[&Edits]) -> std::result::Result<Additions, String> {
    let mut out = Additions::default();
    for edits in edits {
        if !edits.intel_rdt.is_null() || !edits.net_devices.is_null() {
            return Err("intelRdt and netDevices are not built yet in Skep".to_owned());
        }
        out.env.extend(edits.env.iter().cloned());
        out.groups.extend(edits.groups.iter().map(u32::to_string));
        for node in &edits.device_nodes {
            let device = device(node)?;
            out.devices.retain(|other| other.path != device.path);
            out.devices.push(device);
        }
        for m in &edits.mounts {
            let kind = if m.kind.is_empty() { "bind" } else { &m.kind };
            let mut options: Vec<&str> = m.options.iter().map(String::as_str).collect();
            if kind == "bind" && !options.iter().any(|o| matches!(*o, "bind" | "rbind")) {
                options.push("rbind");
            }
            out.mounts.push(mount(&m.container_path, kind, &m.host_path, &options));
        }
        for hook in &edits.hooks {
            if !HOOKS.contains(&hook.hook_name.as_str()) {
                return Err(format!("unknown hook {:?}", hook.hook_name));
            }
            let mut value = json!({"path": hook.path});
            for (key, list) in [("args", &hook.args), ("env", &hook.env)] {
                if !list.is_empty() {
                    value[key] = json!(list);
                }
            }
            if let Some(timeout) = hook.timeout {
                value["timeout"] = json!(timeout);
            }
            out.hooks.entry(hook.hook_name.clone()).or_default().push(value);
        }
    }
    Ok(out)
}

/// Returns a device file. The host's file provides the values that are missing.
fn device(node: &DeviceNode) -> std::result::Result<Device, String> {
    let host = if node.host_path.is_empty() { &node.path } else { &node.host_path };
    let access = if node.permissions.is_empty() { "rwm" } else { &node.permissions };
    let is_described = matches!(node.kind.as_str(), "b" | "c" | "u") && node.major != 0;
    let found = match look_up(Path::new(host), Path::new(&node.path), access) {
        Some(found) if is_described => Device { block: node.kind == "b", major: node.major, minor: node.minor, ..found },
        Some(found) => found,
        None if is_described => Device {
            host: host.clone(),
            path: node.path.clone(),
            block: node.kind == "b",
            major: node.major,
            minor: node.minor,
            mode: 0o666,
            uid: 0,
            gid: 0,
            access: access.to_owned(),
        },
        None => return Err(format!("{host} is not a device on this host")),
    };
    let mode = node.file_mode.unwrap_or(found.mode);
    let uid = node.uid.unwrap_or(found.uid);
    let gid = node.gid.unwrap_or(found.gid);
    Ok(Device { mode, uid, gid, ..found })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cdi::{CdiHook, CdiMount};

    #[test]
    fn missing_drivers_are_reported_like_in_docker() {
        let request = |driver: &str, capability: &str| DeviceRequest {
            driver: driver.to_owned(),
            count: -1,
            capabilities: vec![vec![capability.to_owned()]],
            ..DeviceRequest::default()
        };
        let error = selected(&request("", "gpu"), &Devices::default());
        assert_eq!(error, Err("could not select device driver \"\" with capabilities: [[gpu]]".to_owned()));
        assert!(selected(&request("tpu", "gpu"), &Devices::default()).is_err());
    }

    #[test]
    fn edits_become_parts_of_the_configuration() {
        let node = |path: &str, file_mode| DeviceNode { path: path.to_owned(), file_mode, ..DeviceNode::default() };
        let zero = DeviceNode { host_path: "/dev/zero".to_owned(), ..node("/dev/gpu", Some(0o600)) };
        let lib = CdiMount {
            host_path: "/usr/lib/gpu.so".to_owned(),
            container_path: "/lib/gpu.so".to_owned(),
            ..CdiMount::default()
        };
        let hook = CdiHook { hook_name: "createContainer".to_owned(), path: "/bin/hook".to_owned(), ..CdiHook::default() };
        let edits =
            Edits { device_nodes: vec![zero], mounts: vec![lib], hooks: vec![hook], groups: vec![44], ..Edits::default() };
        let out = combine(&[&edits, &edits]).expect("valid");
        let device = &out.devices[0];
        assert_eq!(
            (out.devices.len(), device.path.as_str(), device.major, device.minor, device.mode),
            (1, "/dev/gpu", 1, 5, 0o600)
        );
        assert_eq!(out.mounts[0]["options"], json!(["rbind"]));
        assert_eq!((out.hooks["createContainer"][1]["path"].as_str(), &out.groups[0][..]), (Some("/bin/hook"), "44"));
        let missing = Edits { device_nodes: vec![node("/dev/no-such", None)], ..Edits::default() };
        assert_eq!(combine(&[&missing]).map(drop), Err("/dev/no-such is not a device on this host".to_owned()));
    }
}
