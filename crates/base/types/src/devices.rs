//! The devices that a node reports, so that tasks go to nodes that have theirs.

use std::collections::BTreeSet;
use std::path::{Component, Path};

use serde::{Deserialize, Serialize};

use crate::container::HostConfig;

/// Max names in a report, which all managers store. A server has about 100.
pub const MAX_DEVICES: usize = 1000;
/// Max levels below `/dev`, enough for `/dev/bus/usb/001/002`.
const MAX_DEPTH: usize = 4;
/// Directories in `/dev` whose entries are many, or change often.
const SKIPPED: [&str; 9] = ["block", "char", "cpu", "disk", "fd", "hugepages", "mqueue", "pts", "shm"];
/// Numbered devices that every host has, or creates on demand.
const NUMBERED: [&str; 9] = ["dm-", "loop", "nbd", "ram", "tty", "ttyS", "vcs", "vcsa", "vcsu"];

/// Paths in `/dev`, and CDI names such as `nvidia.com/gpu=0`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(transparent)]
pub struct NodeDevices(pub BTreeSet<String>);

/// True if a node that has this path reports it.
#[must_use]
pub fn is_reported(path: &Path) -> bool {
    let Ok(inner) = path.strip_prefix("/dev") else { return false };
    let Some(first) = inner.iter().next().and_then(|first| first.to_str()) else { return false };
    inner.components().all(|part| matches!(part, Component::Normal(_)))
        && inner.components().count() <= MAX_DEPTH
        && !SKIPPED.contains(&first)
        && !NUMBERED.contains(&first.trim_end_matches(|c: char| c.is_ascii_digit()))
}

impl NodeDevices {
    /// Returns the first device of a container that the node is known to lack, such as `device /dev/dri`.
    #[must_use]
    pub fn lacks(&self, host: &HostConfig) -> Option<String> {
        let mut paths = host.devices.iter().map(|device| Path::new(&device.host)).filter(|path| is_reported(path));
        if let Some(path) = paths.find(|path| self.0.iter().all(|known| Path::new(known) != *path)) {
            return Some(format!("device {}", path.display()));
        }
        host.runtime.requests.iter().find_map(|request| {
            match request.select(|kind| self.0.iter().any(|name| name.split('=').next() == Some(kind))) {
                Ok(names) => names.iter().find(|name| !self.0.contains(*name)).map(|name| format!("device {name}")),
                Err(cause) => Some(format!("such GPU ({cause})")),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::DeviceMap;
    use crate::runtime::DeviceRequest;

    #[test]
    fn only_reported_kinds_of_devices_can_be_missing() {
        let node = NodeDevices(["/dev/dri", "nvidia.com/gpu=0"].map(str::to_owned).into());
        let lacks = |path: &str, count| {
            let device = DeviceMap { host: path.into(), container: path.into(), permissions: "rwm".into() };
            let mut host = HostConfig { devices: vec![device], ..HostConfig::default() };
            host.runtime.requests.push(DeviceRequest { count, capabilities: vec![vec!["gpu".into()]], ..Default::default() });
            node.lacks(&host)
        };
        for path in ["/dev/dri/", "/dev/loop3", "/dev/disk/by-id/a", "/srv/device", "/dev"] {
            assert_eq!(lacks(path, 1), None, "{path}");
        }
        assert_eq!(lacks("/dev/ttyUSB0", 1).as_deref(), Some("device /dev/ttyUSB0"));
        assert_eq!(lacks("/dev/dri", i64::MAX).as_deref(), Some("device nvidia.com/gpu=1"));
    }
}
