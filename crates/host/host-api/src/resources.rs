//! Limits and device rules of a container's cgroup, in the form of `linux.resources` in the OCI configuration.
//!
//! The serialized names are those of the OCI runtime specification, because other runtimes than the built-in one read the same
//! configuration. A limit that is not set has no name there.

use serde::{Deserialize, Serialize};

/// Limits and device rules of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct CgroupResources {
    /// The limits.
    #[serde(flatten)]
    pub limits: CgroupLimits,
    /// The devices that the container may use. Later rules override earlier ones. `None` if the kernel cannot restrict access.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub devices: Option<Vec<DeviceRule>>,
}

/// Limits of a cgroup. They can change while the container runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(default)]
pub struct CgroupLimits {
    /// Memory.
    #[serde(skip_serializing_if = "is_default")]
    pub memory: MemoryLimits,
    /// CPU time, and the CPUs to use.
    #[serde(skip_serializing_if = "is_default")]
    pub cpu: CpuLimits,
    /// Access to disks.
    #[serde(rename = "blockIO", skip_serializing_if = "is_default")]
    pub disk: DiskLimits,
    /// Processes.
    #[serde(skip_serializing_if = "is_default")]
    pub pids: PidsLimit,
}

/// Limits for memory, in bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
pub struct MemoryLimits {
    /// Memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<u64>,
    /// Sum of memory and swap.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub swap: Option<u64>,
    /// Memory that the container keeps when the host runs short of it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reservation: Option<u64>,
    /// Tendency to swap, in percent. Only cgroup v1 has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub swappiness: Option<u8>,
    /// Processes wait for memory instead of being killed. Only cgroup v1 has it.
    #[serde(rename = "disableOOMKiller", skip_serializing_if = "is_default")]
    pub disable_oom_killer: bool,
}

/// Limits for CPUs. Times are in microseconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
pub struct CpuLimits {
    /// Length of a scheduling period.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub period: Option<u64>,
    /// CPU time per period. -1 means unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota: Option<i64>,
    /// Relative weight, 1024 by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shares: Option<u64>,
    /// Length of a period of the real-time scheduler. Only cgroup v1 has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub realtime_period: Option<u64>,
    /// Real-time CPU time per period. Only cgroup v1 has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub realtime_runtime: Option<u64>,
    /// CPUs to use, such as `0-2,4`. Empty means all.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cpus: String,
    /// Memory nodes to use. Empty means all.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub mems: String,
}

/// Limits for disks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
pub struct DiskLimits {
    /// Relative weight of disk access, from 10 to 1000.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weight: Option<u64>,
    /// The same for single disks.
    #[serde(rename = "weightDevice", skip_serializing_if = "Vec::is_empty")]
    pub weights: Vec<DiskWeight>,
    /// Bytes per second to read.
    #[serde(rename = "throttleReadBpsDevice", skip_serializing_if = "Vec::is_empty")]
    pub read_bps: Vec<DiskRate>,
    /// Bytes per second to write.
    #[serde(rename = "throttleWriteBpsDevice", skip_serializing_if = "Vec::is_empty")]
    pub write_bps: Vec<DiskRate>,
    /// Read operations per second.
    #[serde(rename = "throttleReadIOPSDevice", skip_serializing_if = "Vec::is_empty")]
    pub read_iops: Vec<DiskRate>,
    /// Write operations per second.
    #[serde(rename = "throttleWriteIOPSDevice", skip_serializing_if = "Vec::is_empty")]
    pub write_iops: Vec<DiskRate>,
}

/// Weight of access to one disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskWeight {
    /// Major device number.
    pub major: i64,
    /// Minor device number.
    pub minor: i64,
    /// The weight, from 10 to 1000.
    pub weight: u64,
}

/// Max rate of access to one disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskRate {
    /// Major device number.
    pub major: i64,
    /// Minor device number.
    pub minor: i64,
    /// Bytes or operations per second.
    pub rate: u64,
}

/// Limit for processes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(default)]
pub struct PidsLimit {
    /// Number of processes and threads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<u64>,
}

/// Permission or prohibition to use some devices.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceRule {
    /// True if the rule permits access.
    pub allow: bool,
    /// Kind of the devices.
    #[serde(rename = "type", default, skip_serializing_if = "is_default")]
    pub kind: DeviceKind,
    /// Major device number. `None` matches all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub major: Option<i64>,
    /// Minor device number. `None` matches all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub minor: Option<i64>,
    /// Operations: any of the letters `r`, `w` and `m`.
    pub access: String,
}

/// Kind of a device.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
pub enum DeviceKind {
    /// Any kind.
    #[default]
    #[serde(rename = "a")]
    Any,
    /// Block device.
    #[serde(rename = "b")]
    Block,
    /// Character device.
    #[serde(rename = "c")]
    Char,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read(value: &Value) -> CgroupResources {
        CgroupResources::deserialize(value).expect("valid")
    }

    #[test]
    fn every_limit_keeps_its_name() {
        // As written by releases that had no types for it.
        let stored = json!({
            "memory": {"limit": 100, "swap": 200, "reservation": 50, "swappiness": 0, "disableOOMKiller": true},
            "cpu": {
                "period": 100_000, "quota": -1, "shares": 512, "realtimePeriod": 1000, "realtimeRuntime": 500, "cpus": "0-1",
                "mems": "0",
            },
            "blockIO": {
                "weight": 20, "weightDevice": [{"major": 8, "minor": 0, "weight": 10}],
                "throttleReadBpsDevice": [{"major": 8, "minor": 0, "rate": 1}],
                "throttleWriteBpsDevice": [{"major": 8, "minor": 0, "rate": 2}],
                "throttleReadIOPSDevice": [{"major": 8, "minor": 0, "rate": 3}],
                "throttleWriteIOPSDevice": [{"major": 8, "minor": 0, "rate": 4}],
            },
            "pids": {"limit": 7},
            "devices": [{"allow": false, "access": "rwm"}, {"allow": true, "type": "c", "major": 1, "minor": 3, "access": "rwm"}],
        });
        let resources = read(&stored);
        let rate = |rate| vec![DiskRate { major: 8, minor: 0, rate }];
        let expected = CgroupLimits {
            memory: MemoryLimits {
                limit: Some(100),
                swap: Some(200),
                reservation: Some(50),
                swappiness: Some(0),
                disable_oom_killer: true,
            },
            cpu: CpuLimits {
                period: Some(100_000),
                quota: Some(-1),
                shares: Some(512),
                realtime_period: Some(1000),
                realtime_runtime: Some(500),
                cpus: "0-1".to_owned(),
                mems: "0".to_owned(),
            },
            disk: DiskLimits {
                weight: Some(20),
                weights: vec![DiskWeight { major: 8, minor: 0, weight: 10 }],
                read_bps: rate(1),
                write_bps: rate(2),
                read_iops: rate(3),
                write_iops: rate(4),
            },
            pids: PidsLimit { limit: Some(7) },
        };
        assert_eq!(resources.limits, expected);
        assert_eq!(json!(resources), stored);
    }

    #[test]
    fn limits_that_are_not_set_have_no_name() {
        assert_eq!(json!(CgroupResources::default()), json!({}));
        assert_eq!(read(&json!({})), CgroupResources::default());
        assert!(CgroupResources::deserialize(&Value::Null).is_err(), "a missing configuration is not one without limits");
    }

    #[test]
    fn device_rule_without_numbers_matches_all() {
        let rule = |value: Value| serde_json::from_value::<DeviceRule>(value);
        let stored = rule(json!({"allow": true, "type": "c", "major": null, "minor": null, "access": "m"})).expect("valid");
        let expected = DeviceRule { allow: true, kind: DeviceKind::Char, major: None, minor: None, access: "m".to_owned() };
        assert_eq!(stored, expected);
        assert_eq!(rule(json!(stored)).expect("valid"), stored);
        assert_eq!(rule(json!({"allow": true, "type": "a", "access": "r"})).expect("valid").kind, DeviceKind::Any);
        rule(json!({"allow": true, "type": "x", "access": "r"})).expect_err("unknown kind");
        rule(json!({"access": "r"})).expect_err("neither permitted nor prohibited");
    }
}
