//! Resource limits in the request bodies of `create` and `update`, and in `inspect`.

use serde_json::{Value, json};
use skep_types::resources::{DeviceLimit, Limits};
use skep_types::spec::Ulimit;

use crate::error::{ApiError, Handled};
use crate::fields::JsonFields;

/// Docker's text for a negative limit of memory.
pub(crate) const TOO_LITTLE_MEMORY: &str = "Minimum memory limit allowed is 6MB";

/// Reads the limits for single disks. `key` is the name of the value.
fn disks(f: &mut JsonFields, list: &str, key: &str) -> Handled<Vec<DeviceLimit>> {
    f.objects(list)?.into_iter().map(|mut d| Ok(DeviceLimit { path: d.get("Path")?, value: d.number(key)? })).collect()
}

/// Reads a limit that has a minimum. -1 means none. `too_small` is Docker's text for other negative values.
fn with_minimum(f: &mut JsonFields, key: &str, too_small: &str) -> Handled<u64> {
    match f.get::<i64>(key)? {
        -1 => Ok(0),
        limit => u64::try_from(limit).map_err(|_| ApiError::invalid(too_small)),
    }
}

/// Reads the limit of memory of a new container.
pub(crate) fn memory(f: &mut JsonFields) -> Handled<u64> {
    with_minimum(f, "Memory", TOO_LITTLE_MEMORY)
}

/// Reads the limit of processes. As in Docker, each negative value counts as 0.
pub(crate) fn pids(f: &mut JsonFields) -> Handled<Option<u64>> {
    Ok(f.option::<i64>("PidsLimit")?.map(|limit| u64::try_from(limit).unwrap_or(0)))
}

/// Rejects a gap in the sets of CPUs and memory nodes that a client sends for a container. The engine skips gaps, because stored
/// containers and services may have them.
pub(crate) fn check_sets(limits: &Limits) -> Handled<()> {
    match [("cpus", &limits.cpuset_cpus), ("mems", &limits.cpuset_mems)].into_iter().find(|(_, set)| set.contains(",,")) {
        Some((name, set)) => Err(ApiError::invalid(format!("Invalid value {set} for cpuset {name}: invalid format: {set}"))),
        None => Ok(()),
    }
}

/// Reads the limits that [`Limits`] contains.
pub(crate) fn read(f: &mut JsonFields) -> Handled<Limits> {
    Ok(Limits {
        memory_reservation: f.number("MemoryReservation")?,
        // Docker's `update` cannot change it.
        oom_kill_disable: false,
        cpu_period: with_minimum(
            f,
            "CpuPeriod",
            "CPU cfs period can not be less than 1ms (i.e. 1000) or larger than 1s (i.e. 1000000)",
        )?,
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

/// Names of the lists of limits for single disks, in the order of [`Limits::devices`].
pub(crate) const DISK_LISTS: [&str; 5] =
    ["BlkioWeightDevice", "BlkioDeviceReadBps", "BlkioDeviceWriteBps", "BlkioDeviceReadIOps", "BlkioDeviceWriteIOps"];

/// Makes the lists of a change replace the `current` ones, by removing the limits of all other disks. `sent` says which of
/// [`DISK_LISTS`] the request has.
pub(crate) fn replace_disks(change: &mut Limits, current: &Limits, sent: [bool; 5]) {
    let Limits { blkio_weight_devices, read_bps, write_bps, read_iops, write_iops, .. } = change;
    let lists = [blkio_weight_devices, read_bps, write_bps, read_iops, write_iops];
    for ((list, current), is_sent) in lists.into_iter().zip(current.devices()).zip(sent) {
        for disk in current {
            if is_sent && list.iter().all(|new| new.path != disk.path) {
                list.push(DeviceLimit { path: disk.path.clone(), value: 0 });
            }
        }
    }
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
