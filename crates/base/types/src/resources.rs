//! Limits of a container's cgroup: checks with Docker's texts, and the limits that a kernel may lack.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::container::HostConfig;

/// Min memory limit in bytes. Docker rejects smaller limits, because the kernel cannot start a container with them.
const MIN_MEMORY: u64 = 6 << 20;
/// Highest CPU or memory node that a set may name. No kernel supports more.
const MAX_INDEX: u32 = 8192;

/// Limits of a container's cgroup, in addition to those that [`HostConfig`] contains itself. 0 or empty means none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(default)]
pub struct Limits {
    /// Memory in bytes that the container keeps when the host runs short of it.
    pub memory_reservation: u64,
    /// Processes wait for memory instead of being killed when the limit is reached.
    pub oom_kill_disable: bool,
    /// Length of a scheduling period in microseconds.
    pub cpu_period: u64,
    /// CPU time per scheduling period in microseconds. -1 means unlimited.
    pub cpu_quota: i64,
    /// Length of a period of the real-time scheduler in microseconds.
    pub cpu_realtime_period: u64,
    /// Real-time CPU time per period in microseconds.
    pub cpu_realtime_runtime: u64,
    /// CPUs that the container may use, such as `0-2,4`.
    pub cpuset_cpus: String,
    /// Memory nodes that the container may use.
    pub cpuset_mems: String,
    /// Relative weight of disk access, from 10 to 1000.
    pub blkio_weight: u16,
    /// The same for single disks.
    pub blkio_weight_devices: Vec<DeviceLimit>,
    /// Bytes per second that the container may read from a disk.
    pub read_bps: Vec<DeviceLimit>,
    /// Bytes per second that the container may write to a disk.
    pub write_bps: Vec<DeviceLimit>,
    /// Operations per second with which the container may read from a disk.
    pub read_iops: Vec<DeviceLimit>,
    /// Operations per second with which the container may write to a disk.
    pub write_iops: Vec<DeviceLimit>,
}

/// A limit for one disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct DeviceLimit {
    /// Path of the disk on the host, such as `/dev/sda`.
    pub path: String,
    /// Rate or weight.
    pub value: u64,
}

impl Limits {
    /// Returns the lists of limits for single disks.
    #[must_use]
    pub fn devices(&self) -> [&Vec<DeviceLimit>; 5] {
        [&self.blkio_weight_devices, &self.read_bps, &self.write_bps, &self.read_iops, &self.write_iops]
    }

    /// Applies a change. Values that are 0 or empty keep the current ones. For a single disk, 0 removes the limit.
    pub fn change(&mut self, new: Self) {
        for (field, value) in [
            (&mut self.memory_reservation, new.memory_reservation),
            (&mut self.cpu_period, new.cpu_period),
            (&mut self.cpu_realtime_period, new.cpu_realtime_period),
            (&mut self.cpu_realtime_runtime, new.cpu_realtime_runtime),
        ] {
            if value != 0 {
                *field = value;
            }
        }
        if new.cpu_quota != 0 {
            self.cpu_quota = new.cpu_quota;
        }
        if new.blkio_weight != 0 {
            self.blkio_weight = new.blkio_weight;
        }
        for (field, value) in [(&mut self.cpuset_cpus, new.cpuset_cpus), (&mut self.cpuset_mems, new.cpuset_mems)] {
            if !value.is_empty() {
                *field = value;
            }
        }
        for (list, new) in [
            (&mut self.blkio_weight_devices, new.blkio_weight_devices),
            (&mut self.read_bps, new.read_bps),
            (&mut self.write_bps, new.write_bps),
            (&mut self.read_iops, new.read_iops),
            (&mut self.write_iops, new.write_iops),
        ] {
            list.retain(|old| !new.iter().any(|n| n.path == old.path));
            list.extend(new.into_iter().filter(|n| n.value > 0));
        }
    }
}

/// A kind of limit that a kernel may lack.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LimitKind {
    /// Memory.
    Memory,
    /// Swap.
    Swap,
    /// Memory reservation.
    MemoryReservation,
    /// Tendency to swap. cgroup v2 does not have it.
    Swappiness,
    /// Waiting for memory instead of being killed. cgroup v2 does not have it.
    OomKillDisable,
    /// Number of processes.
    Pids,
    /// CPU weight.
    CpuShares,
    /// CPU time per period.
    CpuQuota,
    /// Real-time CPU time. cgroup v2 does not have it.
    CpuRealtime,
    /// Set of CPUs and memory nodes.
    Cpuset,
    /// Weight of disk access.
    BlkioWeight,
    /// Weight of disk access for single disks.
    BlkioWeightDevice,
    /// Read rate of single disks.
    ReadBps,
    /// Write rate of single disks.
    WriteBps,
    /// Read operations of single disks.
    ReadIops,
    /// Write operations of single disks.
    WriteIops,
}

impl LimitKind {
    /// Docker's warning for a limit that the kernel does not support, or its error for [`LimitKind::CpuRealtime`].
    #[must_use]
    pub fn warning(self) -> &'static str {
        match self {
            Self::Memory => {
                "Your kernel does not support memory limit capabilities or the cgroup is not mounted. Limitation discarded."
            }
            Self::Swap => {
                "Your kernel does not support swap limit capabilities or the cgroup is not mounted. Memory limited without swap."
            }
            Self::MemoryReservation => {
                "Your kernel does not support memory soft limit capabilities or the cgroup is not mounted. Limitation discarded."
            }
            Self::Swappiness => {
                "Your kernel does not support memory swappiness capabilities or the cgroup is not mounted. Memory swappiness discarded."
            }
            Self::OomKillDisable => "Your kernel does not support OomKillDisable. OomKillDisable discarded.",
            Self::Pids => {
                "Your kernel does not support PIDs limit capabilities or the cgroup is not mounted. PIDs limit discarded."
            }
            Self::CpuShares => "Your kernel does not support CPU shares or the cgroup is not mounted. Shares discarded.",
            Self::CpuQuota => "Your kernel does not support CPU CFS scheduler. CPU period/quota discarded.",
            Self::CpuRealtime => "Your kernel does not support CPU real-time scheduler",
            Self::Cpuset => "Your kernel does not support cpuset or the cgroup is not mounted. Cpuset discarded.",
            Self::BlkioWeight => {
                "Your kernel does not support Block I/O weight or the cgroup is not mounted. Weight discarded."
            }
            Self::BlkioWeightDevice => {
                "Your kernel does not support Block I/O weight_device or the cgroup is not mounted. Weight-device discarded."
            }
            Self::ReadBps => {
                "Your kernel does not support BPS Block I/O read limit or the cgroup is not mounted. Block I/O BPS read limit \
                 discarded."
            }
            Self::WriteBps => {
                "Your kernel does not support BPS Block I/O write limit or the cgroup is not mounted. Block I/O BPS write limit \
                 discarded."
            }
            Self::ReadIops => {
                "Your kernel does not support IOPS Block read limit or the cgroup is not mounted. Block I/O IOPS read limit \
                 discarded."
            }
            Self::WriteIops => {
                "Your kernel does not support IOPS Block write limit or the cgroup is not mounted. Block I/O IOPS write limit \
                 discarded."
            }
        }
    }
}

/// The limits that a host supports. The default value supports everything.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LimitSupport {
    /// Limits that the kernel lacks.
    pub missing: BTreeSet<LimitKind>,
    /// CPUs that containers may use, such as `0-3`. Empty if unknown.
    pub cpus: String,
    /// Memory nodes that containers may use. Empty if unknown.
    pub mems: String,
}

/// Removes the limits that the host lacks, as Docker does, and checks the others. Returns warnings for the user.
///
/// # Errors
/// Returns Docker's error text for the first invalid limit.
pub fn fit(host: &mut HostConfig, support: &LimitSupport) -> Result<Vec<&'static str>, String> {
    let mut warnings = Vec::new();
    let mut discard = |kind: LimitKind, is_set: bool| {
        let discarded = is_set && support.missing.contains(&kind);
        if discarded {
            warnings.push(kind.warning());
        }
        discarded
    };
    if discard(LimitKind::Memory, host.memory > 0) {
        (host.memory, host.memory_swap) = (0, -1);
    }
    if discard(LimitKind::Swap, host.memory > 0 && host.memory_swap != -1) {
        host.memory_swap = -1;
    }
    if discard(LimitKind::Swappiness, host.memory_swappiness.is_some()) {
        host.memory_swappiness = None;
    }
    if discard(LimitKind::Pids, host.pids_limit > 0) {
        host.pids_limit = 0;
    }
    if discard(LimitKind::CpuShares, host.cpu_shares > 0) {
        host.cpu_shares = 0;
    }
    let limits = &mut host.limits;
    if discard(LimitKind::MemoryReservation, limits.memory_reservation > 0) {
        limits.memory_reservation = 0;
    }
    if discard(LimitKind::OomKillDisable, limits.oom_kill_disable) {
        limits.oom_kill_disable = false;
    }
    if discard(LimitKind::CpuQuota, limits.cpu_period > 0 || limits.cpu_quota != 0) {
        (limits.cpu_period, limits.cpu_quota) = (0, 0);
    }
    if discard(LimitKind::Cpuset, !limits.cpuset_cpus.is_empty() || !limits.cpuset_mems.is_empty()) {
        limits.cpuset_cpus.clear();
        limits.cpuset_mems.clear();
    }
    if discard(LimitKind::BlkioWeight, limits.blkio_weight > 0) {
        limits.blkio_weight = 0;
    }
    for (kind, list) in [
        (LimitKind::BlkioWeightDevice, &mut limits.blkio_weight_devices),
        (LimitKind::ReadBps, &mut limits.read_bps),
        (LimitKind::WriteBps, &mut limits.write_bps),
        (LimitKind::ReadIops, &mut limits.read_iops),
        (LimitKind::WriteIops, &mut limits.write_iops),
    ] {
        if discard(kind, !list.is_empty()) {
            list.clear();
        }
    }
    check(host, support)?;
    if host.limits.oom_kill_disable && host.memory == 0 {
        warnings.push(
            "OOM killer is disabled for the container, but no memory limit is set, this can result in the system running out of \
             resources.",
        );
    }
    Ok(warnings)
}

fn check(host: &HostConfig, support: &LimitSupport) -> Result<(), String> {
    let limits = &host.limits;
    if host.memory > 0 && host.memory < MIN_MEMORY {
        return Err("Minimum memory limit allowed is 6MB".to_owned());
    }
    match u64::try_from(host.memory_swap) {
        Err(_) if host.memory_swap < -1 => return Err("invalid memory swap limit".to_owned()),
        Ok(1..) if host.memory == 0 => {
            return Err("You should always set the Memory limit when using Memoryswap limit, see usage".to_owned());
        }
        Ok(swap @ 1..) if swap < host.memory => {
            return Err("Minimum memoryswap limit should be larger than memory limit, see usage".to_owned());
        }
        _ => {}
    }
    if limits.memory_reservation > 0 && limits.memory_reservation < MIN_MEMORY {
        return Err("Minimum memory reservation allowed is 6MB".to_owned());
    }
    if host.memory > 0 && host.memory < limits.memory_reservation {
        return Err("Minimum memory limit can not be less than memory reservation limit, see usage".to_owned());
    }
    for (is_set, name) in [(limits.cpu_period > 0, "Period"), (limits.cpu_quota > 0, "Quota")] {
        if host.nano_cpus > 0 && is_set {
            return Err(format!("Conflicting options: Nano CPUs and CPU {name} cannot both be set"));
        }
    }
    // Docker does not discard this limit: a program that needs it would not work.
    if limits.cpu_realtime_period.max(limits.cpu_realtime_runtime) > 0 && support.missing.contains(&LimitKind::CpuRealtime) {
        return Err(LimitKind::CpuRealtime.warning().to_owned());
    }
    if limits.cpu_realtime_period != 0 && limits.cpu_realtime_runtime > limits.cpu_realtime_period {
        return Err("cpu real-time runtime cannot be higher than cpu real-time period".to_owned());
    }
    if limits.cpu_period != 0 && !(1000..=1_000_000).contains(&limits.cpu_period) {
        return Err("CPU cfs period can not be less than 1ms (i.e. 1000) or larger than 1s (i.e. 1000000)".to_owned());
    }
    if (1..1000).contains(&limits.cpu_quota) {
        return Err("CPU cfs quota can not be less than 1ms (i.e. 1000)".to_owned());
    }
    check_set(&limits.cpuset_cpus, &support.cpus, "cpus", "CPUs")?;
    check_set(&limits.cpuset_mems, &support.mems, "mems", "memory nodes")?;
    if limits.blkio_weight != 0 && !(10..=1000).contains(&limits.blkio_weight) {
        return Err("Range of blkio weight is from 10 to 1000".to_owned());
    }
    if let Some(disk) = limits.blkio_weight_devices.iter().find(|d| !(10..=1000).contains(&d.value)) {
        return Err(format!("invalid weight for device: {}:{}", disk.path, disk.value));
    }
    if let Some(disk) = limits.devices().into_iter().flatten().find(|d| !d.path.starts_with("/dev/")) {
        return Err(format!("bad format for device path: {}", disk.path));
    }
    Ok(())
}

fn check_set(requested: &str, available: &str, name: &str, title: &str) -> Result<(), String> {
    let set = parse_set(requested)
        .ok_or_else(|| format!("Invalid value {requested} for cpuset {name}: invalid format: {requested}"))?;
    let known = parse_set(available).unwrap_or_default();
    if known.is_empty() || set.is_subset(&known) {
        return Ok(());
    }
    Err(format!("Requested {title} are not available - requested {requested}, available: {available}"))
}

/// Parses a set of numbers such as `0-2,4`.
fn parse_set(text: &str) -> Option<BTreeSet<u32>> {
    let mut out = BTreeSet::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let (first, last): (u32, u32) = (first.parse().ok()?, last.parse().ok()?);
        if first > last || last > MAX_INDEX {
            return None;
        }
        out.extend(first..=last);
    }
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(change: impl FnOnce(&mut HostConfig)) -> HostConfig {
        let mut host = HostConfig::default();
        change(&mut host);
        host
    }

    #[test]
    fn limits_that_the_kernel_lacks_are_discarded_with_a_warning() {
        let missing = [LimitKind::Swap, LimitKind::OomKillDisable, LimitKind::BlkioWeight, LimitKind::ReadBps].into();
        let support = LimitSupport { missing, ..LimitSupport::default() };
        let mut given = host(|h| {
            h.memory = 64 << 20;
            h.limits.oom_kill_disable = true;
            h.limits.blkio_weight = 5;
            h.limits.read_bps = vec![DeviceLimit { path: "/dev/sda".to_owned(), value: 1 }];
            h.limits.cpu_quota = 5000;
        });
        let warnings = fit(&mut given, &support).expect("the invalid weight is discarded before the check");
        assert_eq!(warnings.len(), 4);
        assert_eq!((given.memory, given.memory_swap), (64 << 20, -1));
        assert_eq!(given.limits, Limits { cpu_quota: 5000, ..Limits::default() });
        assert_eq!(fit(&mut given, &support), Ok(Vec::new()), "a second call changes nothing");
    }

    #[test]
    fn invalid_limits_have_texts_of_docker() {
        let support =
            LimitSupport { cpus: "0-1".to_owned(), missing: [LimitKind::CpuRealtime].into(), ..LimitSupport::default() };
        let disk = |path: &str, value| vec![DeviceLimit { path: path.to_owned(), value }];
        let cases: [(HostConfig, &str); 13] = [
            (host(|h| h.memory = 5 << 20), "Minimum memory limit allowed is 6MB"),
            (host(|h| h.memory_swap = 7), "You should always set the Memory limit"),
            (host(|h| (h.memory, h.memory_swap) = (8 << 20, 7 << 20)), "Minimum memoryswap limit should be larger"),
            (host(|h| h.limits.memory_reservation = 1), "Minimum memory reservation allowed is 6MB"),
            (host(|h| (h.memory, h.limits.memory_reservation) = (7 << 20, 8 << 20)), "Minimum memory limit can not be less"),
            (host(|h| (h.nano_cpus, h.limits.cpu_period) = (1, 5000)), "Conflicting options: Nano CPUs and CPU Period"),
            (host(|h| h.limits.cpu_period = 999), "CPU cfs period can not be less than 1ms"),
            (host(|h| h.limits.cpu_realtime_runtime = 1), "Your kernel does not support CPU real-time scheduler"),
            (host(|h| h.limits.cpu_quota = 999), "CPU cfs quota can not be less than 1ms"),
            (
                host(|h| h.limits.cpuset_cpus = "0-2".to_owned()),
                "Requested CPUs are not available - requested 0-2, available: 0-1",
            ),
            (host(|h| h.limits.cpuset_cpus = "1-0".to_owned()), "Invalid value 1-0 for cpuset cpus"),
            (host(|h| h.limits.blkio_weight = 1001), "Range of blkio weight is from 10 to 1000"),
            (host(|h| h.limits.write_bps = disk("sda", 1)), "bad format for device path: sda"),
        ];
        for (mut given, text) in cases {
            let error = fit(&mut given, &support).expect_err(text);
            assert!(error.starts_with(text), "{error}");
        }
        let mut valid = host(|h| {
            h.memory = 8 << 20;
            h.limits.cpuset_cpus = "0,1".to_owned();
            h.limits.cpu_quota = -1;
        });
        assert_eq!(fit(&mut valid, &support), Ok(Vec::new()));
    }

    #[test]
    fn change_keeps_values_that_are_not_given() {
        let disk = |path: &str, value| DeviceLimit { path: path.to_owned(), value };
        let mut limits = Limits {
            cpu_quota: 5000,
            cpuset_cpus: "0".to_owned(),
            read_bps: vec![disk("/dev/sda", 1), disk("/dev/sdb", 2), disk("/dev/sdc", 3)],
            ..Limits::default()
        };
        let read_bps = vec![disk("/dev/sda", 0), disk("/dev/sdb", 9)];
        limits.change(Limits { cpu_period: 20_000, read_bps, ..Limits::default() });
        assert_eq!((limits.cpu_period, limits.cpu_quota, limits.cpuset_cpus.as_str()), (20_000, 5000, "0"));
        assert_eq!(limits.read_bps, [disk("/dev/sdc", 3), disk("/dev/sdb", 9)]);
    }
}
