//! Counters of the host and of all its containers for monitoring systems. They are read in one go, so that files about the whole host
//! are read only once.

use std::collections::BTreeMap;
use std::fs;

use skep_types::metrics::{DiskCounters, ProcessStates, ResourceCounters};
use skep_types::usage::{CpuUsage, MemoryUsage};

use crate::cgroup;
use crate::runtime::made_by_engines;
use crate::usage::{busy_time, is_v2, kilobytes, networks, number, own_cpu, read, read_file, ticks, used_by};

/// Size of the sectors in /proc/diskstats, which does not depend on the disk.
const SECTOR: u64 = 512;

/// A line of /proc/diskstats.
struct Disk {
    /// Device number as `major:minor`.
    number: String,
    counters: DiskCounters,
}

/// Parses /proc/diskstats. The fields after the name: reads, merged reads, sectors read, time, then the same for writes.
fn disks(text: &str) -> Vec<Disk> {
    let one = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [major, minor, name, reads, _, read, _, writes, _, written, ..] = words[..] else { return None };
        let counters = DiskCounters {
            device: format!("/dev/{name}"),
            reads: number(reads)?,
            writes: number(writes)?,
            read_bytes: number(read)?.saturating_mul(SECTOR),
            written_bytes: number(written)?.saturating_mul(SECTOR),
        };
        Some(Disk { number: format!("{major}:{minor}"), counters })
    };
    text.lines().filter_map(one).collect()
}

/// Sets a counter of a device. Devices that no longer exist are left out.
fn count(all: &mut BTreeMap<String, DiskCounters>, disks: &[Disk], number: &str, set: impl FnOnce(&mut DiskCounters)) {
    let Some(disk) = disks.iter().find(|disk| disk.number == number) else { return };
    let new = || DiskCounters { device: disk.counters.device.clone(), ..DiskCounters::default() };
    set(all.entry(number.to_owned()).or_insert_with(new));
}

/// Parses `io.stat` of cgroup v2, whose lines have the form `major:minor rbytes=N wbytes=N rios=N wios=N …`.
fn disks_v2(text: &str, disks: &[Disk]) -> Vec<DiskCounters> {
    let mut all = BTreeMap::new();
    for line in text.lines() {
        let mut words = line.split_whitespace();
        let Some(device) = words.next() else { continue };
        for (key, value) in words.filter_map(|word| word.split_once('=')) {
            let Some(value) = number(value) else { continue };
            count(&mut all, disks, device, |disk| match key {
                "rbytes" => disk.read_bytes = value,
                "wbytes" => disk.written_bytes = value,
                "rios" => disk.reads = value,
                "wios" => disk.writes = value,
                _ => {}
            });
        }
    }
    all.into_values().collect()
}

/// Parses the statistics of cgroup v1: the number of bytes and of operations, in lines of the form `major:minor Read N`.
fn disks_v1(bytes: &str, operations: &str, disks: &[Disk]) -> Vec<DiskCounters> {
    let mut all = BTreeMap::new();
    for (text, is_bytes) in [(bytes, true), (operations, false)] {
        for line in text.lines() {
            let words: Vec<&str> = line.split_whitespace().collect();
            let [device, operation, value] = words[..] else { continue };
            let Some(value) = number(value) else { continue };
            count(&mut all, disks, device, |disk| match (operation, is_bytes) {
                ("Read", true) => disk.read_bytes = value,
                ("Write", true) => disk.written_bytes = value,
                ("Read", false) => disk.reads = value,
                ("Write", false) => disk.writes = value,
                _ => {}
            });
        }
    }
    all.into_values().collect()
}

/// Counts the processes by the state in their /proc/PID/stat.
fn states(stats: impl Iterator<Item = String>) -> ProcessStates {
    let mut all = ProcessStates::default();
    for stat in stats {
        // The name of the program may contain spaces and parentheses.
        match stat.rsplit_once(") ").and_then(|(_, rest)| rest.chars().next()) {
            Some('R') => all.running += 1,
            Some('S' | 'I') => all.sleeping += 1,
            Some('D') => all.uninterruptible += 1,
            Some('T' | 't') => all.stopped += 1,
            _ => {}
        }
    }
    all
}

/// Returns the counters of a container. `pid` is its first process if it has its own network namespace.
fn container(path: &str, pid: Option<i32>, disks: &[Disk]) -> ResourceCounters {
    let disks = if is_v2() {
        disks_v2(&read(path, "", "io.stat"), disks)
    } else {
        let file = |name: &str| read(path, "blkio", &format!("blkio.throttle.{name}_recursive"));
        disks_v1(&file("io_service_bytes"), &file("io_serviced"), disks)
    };
    let dev = pid.map(|pid| read_file(format!("/proc/{pid}/net/dev"))).unwrap_or_default();
    let processes = cgroup::processes_of_one_hierarchy(path, is_v2()).into_iter();
    ResourceCounters {
        cpu: own_cpu(path),
        memory: used_by(path),
        disks,
        networks: networks(&dev),
        processes: states(processes.map(|pid| read_file(format!("/proc/{pid}/stat")))),
    }
}

/// Returns the CPU time of the host from /proc/stat, whose first line begins with user, nice and system.
fn host_cpu(stat: &str) -> CpuUsage {
    let line = stat.lines().next().unwrap_or_default();
    let times: Vec<u64> = line.split_whitespace().skip(1).filter_map(number).map(ticks).collect();
    let at = |i: usize| times.get(i).copied().unwrap_or(0);
    CpuUsage { total: busy_time(stat), user: at(0) + at(1), system: at(2), ..CpuUsage::default() }
}

/// Returns the memory of the host from /proc/meminfo, with the names of the counters that control groups have.
fn host_memory(info: &str) -> MemoryUsage {
    let of = |key: &str| kilobytes(info, key);
    let stats = [("file", "Cached:"), ("anon", "AnonPages:"), ("inactive_file", "Inactive(file):")];
    MemoryUsage {
        used: of("MemTotal:").saturating_sub(of("MemFree:")),
        limit: of("MemTotal:"),
        stats: stats.into_iter().map(|(name, key)| (name.to_owned(), of(key))).collect(),
        ..MemoryUsage::default()
    }
}

/// Returns the counters of the host without the links and partitions that would count twice.
fn host(disks: Vec<Disk>) -> ResourceCounters {
    let mut networks = networks(&read_file("/proc/self/net/dev"));
    networks.retain(|name, _| !made_by_engines(name) && !name.starts_with("docker"));
    let is_disk = |disk: &Disk| {
        let name = disk.counters.device.trim_start_matches("/dev/").replace('/', "!");
        disk.counters != DiskCounters { device: disk.counters.device.clone(), ..DiskCounters::default() }
            && fs::exists(format!("/sys/block/{name}")).unwrap_or(false)
    };
    ResourceCounters {
        cpu: host_cpu(&read_file("/proc/stat")),
        memory: host_memory(&read_file("/proc/meminfo")),
        disks: disks.into_iter().filter(is_disk).map(|disk| disk.counters).collect(),
        networks,
        processes: ProcessStates::default(),
    }
}

/// Returns the counters of the host, and of containers with these groups and first processes.
pub(crate) fn all(containers: &[(String, Option<i32>)]) -> (ResourceCounters, Vec<ResourceCounters>) {
    let disks = disks(&read_file("/proc/diskstats"));
    let containers = containers.iter().map(|(path, pid)| container(path, *pid, &disks)).collect();
    (host(disks), containers)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DISKSTATS: &str = "   8       0 sda 5 1 16 9 7 2 32 9 0 1 1\n 8 1 sda1 5 1 16 9 7 2 32 9 0 1 1\n odd\n";

    #[test]
    fn disks_of_both_cgroup_versions_have_the_same_counters() {
        let disks = disks(DISKSTATS);
        let sda = |reads, writes, read_bytes, written_bytes| DiskCounters {
            device: "/dev/sda".to_owned(),
            reads,
            writes,
            read_bytes,
            written_bytes,
        };
        assert_eq!((disks.len(), &disks[0].counters), (2, &sda(5, 7, 8192, 16_384)));
        let v2 = disks_v2("8:0 rbytes=10 wbytes=20 rios=1 wios=2 dbytes=0\n9:9 rbytes=1\nodd\n", &disks);
        let bytes = "8:0 Read 10\n8:0 Write 20\n8:0 Total 30\nTotal 30\n";
        let v1 = disks_v1(bytes, "8:0 Read 1\n8:0 Write 2\n9:9 Read 5\n", &disks);
        assert_eq!((v2, v1), (vec![sda(1, 2, 10, 20)], vec![sda(1, 2, 10, 20)]));
    }

    #[test]
    fn processes_are_counted_by_state() {
        let stats = ["1 (a) S 1", "2 (b ) R) R 1", "3 (c) D 1", "4 (d) T 1", "5 (e) Z 1", "odd"];
        let expected = ProcessStates { sleeping: 1, running: 1, stopped: 1, uninterruptible: 1 };
        assert_eq!(states(stats.into_iter().map(str::to_owned)), expected);
    }

    #[test]
    fn host_has_counters_under_the_names_of_control_groups() {
        let cpu = host_cpu("cpu  1 2 3 4 5 6 7 8 9 10\ncpu0 1 2\n");
        assert_eq!((cpu.user, cpu.system, cpu.total), (ticks(3), ticks(3), ticks(27)));
        let memory = host_memory("MemTotal: 10 kB\nMemFree: 4 kB\nCached: 3 kB\nInactive(file): 2 kB\n");
        assert_eq!((memory.used, memory.without_cache(), memory.stats["file"]), (6 << 10, 4 << 10, 3 << 10));
    }
}
