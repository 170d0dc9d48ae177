//! Resource limits of a control group: from [`CgroupLimits`] to the kernel's files, for cgroup v1 (pure or hybrid) and v2.
//!
//! The runtime library is not used for them, because a limit must also change while the container runs, and because the
//! errors name the limit.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use skep_host_api::resources::{CgroupLimits, CpuLimits, DiskLimits, MemoryLimits};

use crate::cgroup::{dir, is_v2};

/// A file of a control group. Files with a line for each device also have a prefix: the device and the name of the limit.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct LimitFile {
    controller: &'static str,
    file: &'static str,
    prefix: String,
}

type LimitSettings = BTreeMap<LimitFile, String>;

/// Period of the CPU quota in microseconds, the kernel's default.
const PERIOD: u64 = 100_000;

/// Converts Docker's CPU shares to a weight of cgroup v2, like runc. The curve passes through (2, 1), (1024, 100) and
/// (262144, 10000): the minimum, default and maximum of both.
fn cpu_weight(shares: u64) -> u64 {
    // The value is below 2^18, so the conversion is exact.
    let log = f64::from(u32::try_from(shares.clamp(2, 262_144)).unwrap_or(1024)).log2();
    let weight = 10f64.powf((log * log + 125.0 * log) / 612.0 - 7.0 / 34.0).ceil();
    (1..=10_000u32).find(|w| f64::from(*w) >= weight).map_or(10_000, u64::from)
}

fn text(value: Option<impl ToString>) -> Option<String> {
    value.map(|value| value.to_string())
}

/// Returns a set of CPUs or memory nodes, or `None` if all may be used.
fn set(list: &str) -> Option<String> {
    Some(list.to_owned()).filter(|list| !list.is_empty())
}

fn disk(major: i64, minor: i64) -> String {
    format!("{major}:{minor}")
}

/// Returns the files to write for cgroup v1. `bfq` is true if the weight of disk access belongs to the scheduler BFQ.
fn settings_v1(limits: &CgroupLimits, bfq: bool) -> LimitSettings {
    let CgroupLimits { memory, cpu, disk: io, pids } = limits;
    let MemoryLimits { limit, swap, reservation, swappiness, disable_oom_killer } = memory;
    let CpuLimits { period, quota, shares, realtime_period, realtime_runtime, cpus, mems } = cpu;
    let DiskLimits { weight, weights, read_bps, write_bps, read_iops, write_iops } = io;
    let (weight_file, weights_file) =
        if bfq { ("blkio.bfq.weight", "blkio.bfq.weight_device") } else { ("blkio.weight", "blkio.weight_device") };
    let plain = [
        ("memory", "memory.limit_in_bytes", text(*limit)),
        ("memory", "memory.memsw.limit_in_bytes", text(*swap)),
        ("memory", "memory.soft_limit_in_bytes", text(*reservation)),
        ("memory", "memory.swappiness", text(*swappiness)),
        ("memory", "memory.oom_control", disable_oom_killer.then(|| "1".to_owned())),
        ("cpu", "cpu.shares", text(*shares)),
        ("cpu", "cpu.cfs_period_us", text(*period)),
        ("cpu", "cpu.cfs_quota_us", text(*quota)),
        ("cpu", "cpu.rt_period_us", text(*realtime_period)),
        ("cpu", "cpu.rt_runtime_us", text(*realtime_runtime)),
        ("cpuset", "cpuset.cpus", set(cpus)),
        ("cpuset", "cpuset.mems", set(mems)),
        ("pids", "pids.max", text(pids.limit)),
        ("blkio", weight_file, text(*weight)),
    ];
    let entry = |controller, file, prefix| LimitFile { controller, file, prefix };
    let plain =
        plain.into_iter().filter_map(|(controller, file, value)| Some((entry(controller, file, String::new()), value?)));
    let mut out: LimitSettings = plain.collect();
    for w in weights {
        out.insert(entry("blkio", weights_file, format!("{} ", disk(w.major, w.minor))), w.weight.to_string());
    }
    for (file, rates) in [
        ("blkio.throttle.read_bps_device", read_bps),
        ("blkio.throttle.write_bps_device", write_bps),
        ("blkio.throttle.read_iops_device", read_iops),
        ("blkio.throttle.write_iops_device", write_iops),
    ] {
        for r in rates {
            out.insert(entry("blkio", file, format!("{} ", disk(r.major, r.minor))), r.rate.to_string());
        }
    }
    out
}

/// The same for cgroup v2.
fn settings_v2(limits: &CgroupLimits, bfq: bool) -> LimitSettings {
    let CgroupLimits { memory, cpu, disk: io, pids } = limits;
    // The engine discards what cgroup v2 lacks, with a warning for the user.
    let MemoryLimits { limit, swap, reservation, swappiness: _, disable_oom_killer: _ } = memory;
    let CpuLimits { period, quota, shares, realtime_period: _, realtime_runtime: _, cpus, mems } = cpu;
    let DiskLimits { weight, weights, read_bps, write_bps, read_iops, write_iops } = io;
    // v1 limits memory and swap together, v2 each of them.
    let swap = limit.zip(*swap).map(|(memory, both)| both.saturating_sub(memory));
    let max = (quota.is_some() || period.is_some()).then(|| {
        let quota = quota.filter(|quota| *quota > 0).map_or_else(|| "max".to_owned(), |quota| quota.to_string());
        format!("{quota} {}", period.unwrap_or(PERIOD))
    });
    // The scale of `io.weight` is from 1 to 10000, that of BFQ from 1 to 1000.
    let scaled = |weight: u64| if bfq { weight } else { 1 + weight.saturating_sub(10) * 9999 / 990 };
    let weight_file = if bfq { "io.bfq.weight" } else { "io.weight" };
    let plain = [
        ("memory.max", text(*limit)),
        ("memory.swap.max", text(swap)),
        ("memory.low", text(*reservation)),
        ("cpu.weight", text(shares.map(cpu_weight))),
        ("cpu.max", max),
        ("cpuset.cpus", set(cpus)),
        ("cpuset.mems", set(mems)),
        ("pids.max", text(pids.limit)),
        (weight_file, text(weight.map(scaled))),
    ];
    let entry = |file, prefix| LimitFile { controller: "", file, prefix };
    let plain = plain.into_iter().filter_map(|(file, value)| Some((entry(file, String::new()), value?)));
    let mut out: LimitSettings = plain.collect();
    for w in weights {
        out.insert(entry(weight_file, format!("{} ", disk(w.major, w.minor))), scaled(w.weight).to_string());
    }
    for (name, rates) in [("rbps", read_bps), ("wbps", write_bps), ("riops", read_iops), ("wiops", write_iops)] {
        for r in rates {
            out.insert(entry("io.max", format!("{} {name}=", disk(r.major, r.minor))), r.rate.to_string());
        }
    }
    out
}

/// Returns the value that removes a limit, or `None` if nothing removes it.
fn unset(entry: &LimitFile) -> Option<&'static str> {
    Some(match entry.file {
        "memory.limit_in_bytes" | "memory.memsw.limit_in_bytes" | "memory.soft_limit_in_bytes" | "cpu.cfs_quota_us" => "-1",
        "memory.max" | "memory.swap.max" | "pids.max" | "io.max" => "max",
        "memory.low" => "0",
        "cpu.max" => "max 100000",
        "io.weight" | "io.bfq.weight" if !entry.prefix.is_empty() => "default",
        file if file.ends_with("_device") => "0",
        _ => return None,
    })
}

/// Changes the limits of a control group from `before` to `after`. If the kernel rejects a limit, the limits that were changed
/// before it are restored.
pub(crate) fn apply(path: &str, before: &CgroupLimits, after: &CgroupLimits) -> io::Result<()> {
    let bfq = |controller: &str, file: &str| dir(path, controller).is_some_and(|d| d.join(file).exists());
    let settings = |limits: &CgroupLimits| {
        if is_v2() {
            settings_v2(limits, bfq("", "io.bfq.weight"))
        } else {
            settings_v1(limits, bfq("blkio", "blkio.bfq.weight"))
        }
    };
    let (before, after) = (settings(before), settings(after));
    write_all(&before, &after, |entry, value| write(path, entry, value))
}

/// Writes the differences between two configurations.
///
/// The kernel checks some values against each other, such as memory against memory and swap together. The right order
/// depends on the old values, so refused values are tried again after the others.
fn write_all(
    before: &LimitSettings,
    after: &LimitSettings,
    write: impl Fn(&LimitFile, &str) -> io::Result<()>,
) -> io::Result<()> {
    let old = |entry: &LimitFile| before.get(entry).map(String::as_str).or_else(|| unset(entry));
    let changed = after.iter().filter(|(entry, value)| before.get(*entry) != Some(*value));
    let removed = before.keys().filter(|entry| !after.contains_key(*entry)).filter_map(|entry| Some((entry, unset(entry)?)));
    let mut pending: Vec<(&LimitFile, &str)> = changed.map(|(entry, value)| (entry, value.as_str())).chain(removed).collect();
    let mut done = Vec::new();
    while !pending.is_empty() {
        let (mut refused, mut error) = (Vec::new(), None);
        for (entry, value) in &pending {
            match write(entry, value) {
                Ok(()) => done.push(*entry),
                Err(e) => {
                    error = error.or(Some(e));
                    refused.push((*entry, *value));
                }
            }
        }
        if let Some(error) = error.filter(|_| refused.len() == pending.len()) {
            for entry in done.into_iter().rev() {
                // Report the first error.
                let _ = old(entry).map(|value| write(entry, value));
            }
            return Err(error);
        }
        pending = refused;
    }
    Ok(())
}

fn write(path: &str, entry: &LimitFile, value: &str) -> io::Result<()> {
    let value = format!("{}{value}", entry.prefix);
    let fail = |kind: ErrorKind, why: &dyn std::fmt::Display| {
        io::Error::new(kind, format!("failed to write {value:?} to {}: {why}", entry.file))
    };
    let Some(dir) = dir(path, entry.controller) else {
        return Err(fail(ErrorKind::NotFound, &"this host has no such cgroup controller"));
    };
    if entry.file == "cpu.rt_runtime_us" {
        grant_realtime(&dir, &value);
    }
    let file = dir.join(entry.file);
    fs::write(&file, &value).map_err(|e| match e.kind() {
        _ if !file.exists() => fail(ErrorKind::NotFound, &"the kernel of this host lacks this limit"),
        ErrorKind::ResourceBusy if entry.controller == "memory" => fail(e.kind(), &"the container uses more memory than that"),
        _ => fail(e.kind(), &e),
    })
}

/// Gives the parents of a control group the real-time CPU time that the group is about to get. By default they have none, and
/// the kernel then refuses.
fn grant_realtime(group: &Path, runtime: &str) {
    const FILE: &str = "cpu.rt_runtime_us";
    let number = |dir: &Path| fs::read_to_string(dir.join(FILE)).ok().and_then(|t| t.trim().parse::<u64>().ok()).unwrap_or(0);
    let Ok(mut needed) = runtime.parse::<u64>() else { return };
    let mut plan = Vec::new();
    let mut own = group;
    // The last directory with this file is the root, which owns all of the time.
    while let Some(parent) = own.parent().filter(|dir| dir.parent().is_some_and(|above| above.join(FILE).exists())) {
        let children = fs::read_dir(parent).into_iter().flatten().flatten().map(|entry| entry.path());
        let others: u64 = children.filter(|child| child != own).map(|child| number(&child)).sum();
        needed = needed.saturating_add(others).max(number(parent));
        plan.push((parent, needed));
        own = parent;
    }
    for (parent, needed) in plan.into_iter().rev() {
        // If the kernel refuses this, it also refuses the limit of the group and gives the reason there.
        let _ = fs::write(parent.join(FILE), needed.to_string());
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use serde_json::{Value, json};

    use super::*;

    fn lines(settings: &LimitSettings) -> Vec<String> {
        settings.iter().map(|(entry, value)| format!("{} {}{value}", entry.file, entry.prefix)).collect()
    }

    fn limits(value: Value) -> CgroupLimits {
        serde_json::from_value(value).expect("limits")
    }

    fn example() -> CgroupLimits {
        limits(json!({
            "memory": {"limit": 67_108_864, "swap": 100_000_000, "reservation": 10_000_000, "swappiness": 0, "disableOOMKiller": true},
            "cpu": {"shares": 512, "period": 20_000, "quota": 5000, "cpus": "0-1", "mems": ""},
            "pids": {"limit": 70},
            "blockIO": {
                "weight": 505, "weightDevice": [{"major": 8, "minor": 0, "weight": 10}],
                "throttleReadBpsDevice": [{"major": 8, "minor": 0, "rate": 1_048_576}],
                "throttleWriteIOPSDevice": [{"major": 8, "minor": 16, "rate": 50}],
            },
        }))
    }

    #[test]
    fn limits_become_files_of_cgroup_v1() {
        assert_eq!(
            lines(&settings_v1(&example(), true)),
            [
                "blkio.bfq.weight 505",
                "blkio.bfq.weight_device 8:0 10",
                "blkio.throttle.read_bps_device 8:0 1048576",
                "blkio.throttle.write_iops_device 8:16 50",
                "cpu.cfs_period_us 20000",
                "cpu.cfs_quota_us 5000",
                "cpu.shares 512",
                "cpuset.cpus 0-1",
                "memory.limit_in_bytes 67108864",
                "memory.memsw.limit_in_bytes 100000000",
                "memory.oom_control 1",
                "memory.soft_limit_in_bytes 10000000",
                "memory.swappiness 0",
                "pids.max 70",
            ]
        );
    }

    #[test]
    fn limits_become_files_of_cgroup_v2() {
        assert_eq!(
            lines(&settings_v2(&example(), false)),
            [
                "cpu.max 5000 20000",
                "cpu.weight 59",
                "cpuset.cpus 0-1",
                "io.max 8:0 rbps=1048576",
                "io.max 8:16 wiops=50",
                "io.weight 5000",
                "io.weight 8:0 1",
                "memory.low 10000000",
                "memory.max 67108864",
                "memory.swap.max 32891136",
                "pids.max 70",
            ]
        );
        let quota = |cpu: Value| lines(&settings_v2(&limits(json!({"cpu": cpu})), false));
        assert_eq!(quota(json!({"quota": -1})), ["cpu.max max 100000"]);
        assert_eq!(quota(json!({"period": 5000})), ["cpu.max max 5000"]);
    }

    #[test]
    fn refused_limits_are_tried_again_and_changes_undone_after_an_error() {
        let settings = |memory: u64, both: u64, shares: u64| {
            settings_v1(&limits(json!({"memory": {"limit": memory, "swap": both}, "cpu": {"shares": shares}})), false)
        };
        let kernel = RefCell::new(BTreeMap::from([("memory.limit_in_bytes", 10), ("memory.memsw.limit_in_bytes", 20)]));
        let write = |entry: &LimitFile, value: &str| -> io::Result<()> {
            let mut kernel = kernel.borrow_mut();
            let old = kernel.insert(entry.file, value.parse::<u64>().expect("a number"));
            if kernel["memory.limit_in_bytes"] <= kernel["memory.memsw.limit_in_bytes"] && value != "13" {
                return Ok(());
            }
            if let Some(old) = old {
                kernel.insert(entry.file, old);
            }
            Err(ErrorKind::InvalidInput.into())
        };
        write_all(&settings(10, 20, 1), &settings(30, 40, 1), write).expect("raised");
        assert_eq!(kernel.borrow()["memory.limit_in_bytes"], 30);
        write_all(&settings(30, 40, 1), &settings(5, 6, 1), write).expect("lowered");
        assert_eq!(kernel.borrow()["memory.memsw.limit_in_bytes"], 6);
        write_all(&settings(5, 6, 7), &settings(4, 6, 13), write).expect_err("refused");
        assert_eq!(kernel.borrow()["memory.limit_in_bytes"], 5, "changed back");
    }

    #[test]
    fn cpu_shares_convert_to_weights() {
        assert_eq!([2, 512, 1024, 2048, 262_144].map(cpu_weight), [1, 59, 100, 174, 10_000]);
    }
}
