//! Settings of a container for the runtime that creates it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Driver of devices that are requested by their CDI name.
const CDI: &str = "cdi";
/// Drivers of GPUs, with the kind of their CDI devices.
const GPUS: [(&str, &str); 2] = [("nvidia", "nvidia.com/gpu"), ("amd", "amd.com/gpu")];

/// Docker's default capabilities.
pub const DEFAULT_CAPABILITIES: [&str; 14] = [
    "CAP_CHOWN",
    "CAP_DAC_OVERRIDE",
    "CAP_FSETID",
    "CAP_FOWNER",
    "CAP_MKNOD",
    "CAP_NET_RAW",
    "CAP_SETGID",
    "CAP_SETUID",
    "CAP_SETFCAP",
    "CAP_SETPCAP",
    "CAP_NET_BIND_SERVICE",
    "CAP_SYS_CHROOT",
    "CAP_KILL",
    "CAP_AUDIT_WRITE",
];

/// Settings that concern only the runtime.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(default)]
pub struct RuntimeOptions {
    /// Name of the runtime. Empty means the built-in one.
    pub name: String,
    /// Annotations of the OCI configuration. The built-in runtime ignores them.
    pub annotations: BTreeMap<String, String>,
    /// AppArmor profile. Without effect on hosts without AppArmor.
    pub apparmor: String,
    /// Whether the container can change its cgroups. `None` permits it to privileged containers.
    pub writable_cgroups: Option<bool>,
    /// Devices that a driver provides.
    pub requests: Vec<DeviceRequest>,
}

impl RuntimeOptions {
    /// Names of the built-in runtime. Docker's clients use them for runc.
    pub const BUILTIN: [&str; 3] = ["", "runc", "io.containerd.runc.v2"];

    /// Returns the name of the runtime, unless it is one that every host has.
    #[must_use]
    pub fn other_name(&self) -> Option<&str> {
        Some(self.name.as_str()).filter(|name| !Self::BUILTIN.contains(name))
    }
}

/// A request for devices: `--gpus`, or `--device` with a CDI name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(default)]
pub struct DeviceRequest {
    /// Driver: `cdi`, `nvidia`, `amd`, or empty for the first one with the capabilities.
    pub driver: String,
    /// Number of devices. -1 means all.
    pub count: i64,
    /// Names or numbers of devices, instead of a number of them. For the driver `cdi`, these are names such as `nvidia.com/gpu=0`.
    pub ids: Vec<String>,
    /// Sets of capabilities, one of which the devices must have.
    pub capabilities: Vec<Vec<String>>,
    /// Options of the driver. Stored only for `inspect`.
    pub options: BTreeMap<String, String>,
}

impl DeviceRequest {
    /// Returns the CDI names of the requested devices. `has_kind` is true for the kinds that the host has, such as `nvidia.com/gpu`.
    ///
    /// # Errors
    /// Returns Docker's text if the host has no such driver, or the request contradicts itself.
    pub fn select(&self, has_kind: impl Fn(&str) -> bool) -> Result<Vec<String>, String> {
        if self.driver == CDI {
            return Ok(self.ids.clone());
        }
        let is_gpu = self.capabilities.iter().flatten().any(|c| c == "gpu" || c == "nvidia");
        let mut drivers = GPUS.iter().filter(|(driver, _)| self.driver.is_empty() || self.driver == *driver);
        let Some((_, kind)) = drivers.find(|(_, kind)| is_gpu && has_kind(kind)) else {
            let all: Vec<String> = self.capabilities.iter().map(|set| format!("[{}]", set.join(" "))).collect();
            return Err(format!("could not select device driver {:?} with capabilities: [{}]", self.driver, all.join(" ")));
        };
        let ids = match self.count {
            0 => self.ids.clone(),
            _ if !self.ids.is_empty() => return Err("cannot set both Count and DeviceIDs on device request".to_owned()),
            // A negative number means all.
            ..0 => vec!["all".to_owned()],
            // No host has that many, so a higher number fails in the same way.
            count => (0..count).take(crate::devices::MAX_DEVICES).map(|n| n.to_string()).collect(),
        };
        Ok(ids.into_iter().map(|id| format!("{kind}={id}")).collect())
    }
}
