//! Resource limits in the request bodies of `create` and `update`, and in `inspect`.

use serde_json::{Value, json};
use skep_types::resources::{DeviceLimit, Limits};
use skep_types::spec::Ulimit;

use crate::error::Handled;
use crate::fields::JsonFields;

/// Reads the limits for single disks. `key` is the name of the value.
fn disks(f: &mut JsonFields, list: &str, key: &str) -> Handled<Vec<DeviceLimit>> {
    f.objects(list)?.into_iter().map(|mut d| Ok(DeviceLimit { path: d.get("Path")?, value: d.number(key)? })).collect()
}

/// Reads the limits that [`Limits`] contains.
pub(crate) fn read(f: &mut JsonFields) -> Handled<Limits> {
    Ok(Limits {
        memory_reservation: f.number("MemoryReservation")?,
        // Docker's `update` cannot change it.
        oom_kill_disable: false,
        cpu_period: f.number("CpuPeriod")?,
        cpu_quota: f.get("CpuQuota")?,
        cpu_realtime_period: f.number("CpuRealtimePeriod")?,
        cpu_realtime_runtime: f.number("CpuRealtimeRuntime")?,
        cpuset_cpus: f.get("CpusetCpus")?,
        cpuset_mems: f.get("CpusetMems")?,
        blkio_weight: f.get("BlkioWeight")?,
        blkio_weight_devices: disks(f, "BlkioWeightDevice", "Weight")?,
        read_bps: disks(f, "BlkioDeviceReadBps", "Rate")?,
        write_bps: disks(f, "BlkioDeviceWriteBps", "Rate")?,
        read_iops: disks(f, "BlkioDeviceReadIOps", "Rate")?,
        write_iops: disks(f, "BlkioDeviceWriteIOps", "Rate")?,
    })
}

/// Returns the limits as `inspect` shows them.
pub(crate) fn shown(limits: &Limits) -> Value {
    let disks = |list: &[DeviceLimit], key: &str| list.iter().map(|d| json!({"Path": d.path, key: d.value})).collect::<Value>();
    json!({
        "MemoryReservation": limits.memory_reservation, "OomKillDisable": limits.oom_kill_disable, "CpuPeriod": limits.cpu_period,
        "CpuQuota": limits.cpu_quota, "CpuRealtimePeriod": limits.cpu_realtime_period,
        "CpuRealtimeRuntime": limits.cpu_realtime_runtime, "CpusetCpus": limits.cpuset_cpus, "CpusetMems": limits.cpuset_mems,
        "BlkioWeight": limits.blkio_weight, "BlkioWeightDevice": disks(&limits.blkio_weight_devices, "Weight"),
        "BlkioDeviceReadBps": disks(&limits.read_bps, "Rate"), "BlkioDeviceWriteBps": disks(&limits.write_bps, "Rate"),
        "BlkioDeviceReadIOps": disks(&limits.read_iops, "Rate"), "BlkioDeviceWriteIOps": disks(&limits.write_iops, "Rate"),
    })
}

/// Returns the ulimits of a container.
pub(crate) fn ulimits(all: &[Ulimit]) -> Value {
    all.iter().map(|u| json!({"Name": u.name, "Soft": u.soft, "Hard": u.hard})).collect()
}
