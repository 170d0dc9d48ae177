//! The limits of a container's cgroup. Pure functions.

use skep_host_api::resources::{CgroupLimits, CpuLimits, DiskLimits, DiskRate, DiskWeight, MemoryLimits, PidsLimit};
use skep_types::container::HostConfig;
use skep_types::resources::DeviceLimit;

/// Period of the CPU quota, in microseconds.
const CPU_PERIOD: u64 = 100_000;

/// Device numbers of the disks that limits name, by path.
pub(crate) type Disks = std::collections::BTreeMap<String, (i64, i64)>;

/// Returns the limits of a container. `disks` contains every disk that they name.
pub(crate) fn limits(host: &HostConfig, disks: &Disks) -> CgroupLimits {
    let limits = &host.limits;
    let memory = MemoryLimits {
        limit: positive(host.memory),
        // By default, Docker permits as much swap as memory. A negative value means unlimited, which is the kernel's default.
        swap: match u64::try_from(host.memory_swap) {
            Ok(0) => positive(host.memory.saturating_mul(2)),
            given => given.ok(),
        },
        reservation: positive(limits.memory_reservation),
        swappiness: host.memory_swappiness,
        disable_oom_killer: limits.oom_kill_disable,
    };
    let (period, quota) = match host.nano_cpus {
        0 => (positive(limits.cpu_period), Some(limits.cpu_quota).filter(|quota| *quota != 0)),
        cpus => (Some(CPU_PERIOD), i64::try_from(cpus.saturating_mul(CPU_PERIOD) / 1_000_000_000).ok()),
    };
    let cpu = CpuLimits {
        period,
        quota,
        shares: positive(host.cpu_shares),
        realtime_period: positive(limits.cpu_realtime_period),
        realtime_runtime: positive(limits.cpu_realtime_runtime),
        cpus: limits.cpuset_cpus.clone(),
        mems: limits.cpuset_mems.clone(),
    };
    let weight = |d: &DeviceLimit| disks.get(&d.path).map(|&(major, minor)| DiskWeight { major, minor, weight: d.value });
    let rate = |d: &DeviceLimit| disks.get(&d.path).map(|&(major, minor)| DiskRate { major, minor, rate: d.value });
    let rates = |limits: &[DeviceLimit]| limits.iter().filter_map(rate).collect();
    let disk = DiskLimits {
        weight: positive(limits.blkio_weight.into()),
        weights: limits.blkio_weight_devices.iter().filter_map(weight).collect(),
        read_bps: rates(&limits.read_bps),
        write_bps: rates(&limits.write_bps),
        read_iops: rates(&limits.read_iops),
        write_iops: rates(&limits.write_iops),
    };
    CgroupLimits { memory, cpu, disk, pids: PidsLimit { limit: positive(host.pids_limit) } }
}

fn positive(n: u64) -> Option<u64> {
    Some(n).filter(|n| *n > 0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_types::resources::Limits;

    use super::*;

    #[test]
    fn only_limits_that_are_set_are_in_the_configuration() {
        let limits = |host: &HostConfig, disks: &Disks| json!(limits(host, disks));
        assert_eq!(limits(&HostConfig::default(), &Disks::new()), json!({}));
        let sda = |value| vec![DeviceLimit { path: "/dev/sda".to_owned(), value }];
        let host = HostConfig {
            memory: 100,
            nano_cpus: 500_000_000,
            limits: Limits { read_bps: sda(7), blkio_weight: 20, cpuset_cpus: "0".to_owned(), ..Limits::default() },
            ..HostConfig::default()
        };
        let disks = Disks::from([("/dev/sda".to_owned(), (8, 0))]);
        assert_eq!(
            limits(&host, &disks),
            json!({
                "memory": {"limit": 100, "swap": 200}, "cpu": {"period": 100_000, "quota": 50_000, "cpus": "0"},
                "blockIO": {"weight": 20, "throttleReadBpsDevice": [{"major": 8, "minor": 0, "rate": 7}]},
            })
        );
        let unlimited = HostConfig { memory: 100, memory_swap: -1, ..HostConfig::default() };
        assert_eq!(limits(&unlimited, &disks), json!({"memory": {"limit": 100}}));
    }
}
