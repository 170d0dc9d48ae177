//! Settings of a container for the runtime that creates it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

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
