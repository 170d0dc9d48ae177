//! Resource usage and freezer of a container's control group. Supports v1 (pure or hybrid) and v2.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{SystemTime, UNIX_EPOCH};

use skep_types::Time;
use skep_types::usage::{CpuUsage, DiskUsage, LoadCounters, MemoryUsage, NetworkUsage, TcpCounters, Usage};

use crate::cgroup::{self, dir, file};

/// Nanoseconds per tick in /proc/stat and in cpuacct.stat of cgroup v1. The kernel reports hundredths of a second.
const TICK: u64 = 10_000_000;

/// Converts ticks to nanoseconds.
pub(crate) fn ticks(count: u64) -> u64 {
    count.saturating_mul(TICK)
}

/// Max size of a file of the kernel. The longest ones have a line for each process of a container.
const MAX_FILE: u64 = 1 << 20;
/// Size of the first buffer. Most files fit.
const BUFFER: usize = 4096;

/// Reads a file of the kernel, or returns an empty text if it does not exist. Needs a third of the system calls of
/// [`fs::read_to_string`], which relies on the size of the file. For these files, the size is always 0.
pub(crate) fn read_file(path: impl AsRef<Path>) -> String {
    let mut text = String::with_capacity(BUFFER);
    let read = File::open(path).and_then(|file| file.take(MAX_FILE).read_to_string(&mut text));
    if read.is_ok() { text } else { String::new() }
}

/// Reads a file of a group's controller. Returns an empty text if the kernel does not have it.
pub(crate) fn read(path: &str, controller: &str, name: &str) -> String {
    file(path, is_v2(), controller, name).map(read_file).unwrap_or_default()
}

/// Version of the hierarchy. It no longer changes once there are containers, and the check would take a third of the time of a scrape.
pub(crate) fn is_v2() -> bool {
    static IS_V2: OnceLock<bool> = OnceLock::new();
    *IS_V2.get_or_init(cgroup::is_v2)
}

pub(crate) fn number(text: &str) -> Option<u64> {
    text.trim().parse().ok()
}

/// Parses lines of the form `key value`.
fn pairs(text: &str) -> BTreeMap<String, u64> {
    let pair = |l: &str| l.split_once(' ').and_then(|(k, v)| Some((k.to_owned(), number(v)?)));
    text.lines().filter_map(pair).collect()
}

/// Returns the CPU time of the whole host from the first line of /proc/stat. The time of guests is already included in
/// user time.
fn host_time(stat: &str) -> u64 {
    let line = stat.lines().next().unwrap_or_default();
    line.split_whitespace().skip(1).take(8).filter_map(number).map(ticks).sum()
}

/// Parses lines of the form `major:minor Read bytes` (v1).
fn disks_v1(text: &str) -> Vec<DiskUsage> {
    let mut all: BTreeMap<(u64, u64), DiskUsage> = BTreeMap::new();
    for line in text.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [device, operation, bytes] = words[..] else { continue };
        let Some((major, minor)) = device.split_once(':').and_then(|(a, b)| Some((number(a)?, number(b)?))) else { continue };
        let disk = all.entry((major, minor)).or_insert(DiskUsage { major, minor, ..DiskUsage::default() });
        match operation {
            "Read" => disk.read = number(bytes).unwrap_or(0),
            "Write" => disk.write = number(bytes).unwrap_or(0),
            _ => {}
        }
    }
    all.into_values().collect()
}

/// Parses lines of the form `major:minor rbytes=N wbytes=N …` (v2).
fn disks_v2(text: &str) -> Vec<DiskUsage> {
    let one = |line: &str| {
        let mut words = line.split_whitespace();
        let (major, minor) = words.next()?.split_once(':')?;
        let mut disk = DiskUsage { major: number(major)?, minor: number(minor)?, ..DiskUsage::default() };
        for (key, value) in words.filter_map(|w| w.split_once('=')) {
            match key {
                "rbytes" => disk.read = number(value)?,
                "wbytes" => disk.write = number(value)?,
                _ => {}
            }
        }
        Some(disk)
    };
    text.lines().filter_map(one).collect()
}

/// Parses the table of /proc/PID/net/dev, without the loopback interface.
pub(crate) fn networks(text: &str) -> BTreeMap<String, NetworkUsage> {
    let one = |line: &str| {
        let (name, rest) = line.split_once(':')?;
        let n: Vec<u64> = rest.split_whitespace().filter_map(number).collect();
        let usage = NetworkUsage { received: n.get(..4)?.try_into().ok()?, sent: n.get(8..12)?.try_into().ok()? };
        Some((name.trim().to_owned(), usage)).filter(|(name, _)| name != "lo")
    };
    text.lines().filter_map(one).collect()
}

fn cpu(path: &str) -> CpuUsage {
    let host = host_time(&read_file("/proc/stat"));
    let online = std::thread::available_parallelism().map_or(1, |n| n.get() as u64);
    let each = if is_v2() { String::new() } else { read(path, "cpuacct", "cpuacct.usage_percpu") };
    CpuUsage { host, online, each: each.split_whitespace().filter_map(number).collect(), ..own_cpu(path) }
}

/// Returns the CPU usage without single CPUs and the fields about the host.
pub(crate) fn own_cpu(path: &str) -> CpuUsage {
    if is_v2() {
        let stat = pairs(&read(path, "", "cpu.stat"));
        let of = |key: &str| stat.get(key).copied().unwrap_or(0);
        return CpuUsage {
            total: of("usage_usec") * 1000,
            user: of("user_usec") * 1000,
            system: of("system_usec") * 1000,
            periods: of("nr_periods"),
            throttled: of("nr_throttled"),
            throttled_time: of("throttled_usec") * 1000,
            ..CpuUsage::default()
        };
    }
    let times = pairs(&read(path, "cpuacct", "cpuacct.stat"));
    let stat = pairs(&read(path, "cpu", "cpu.stat"));
    let of = |map: &BTreeMap<String, u64>, key: &str| map.get(key).copied().unwrap_or(0);
    CpuUsage {
        total: total_v1(path),
        user: ticks(of(&times, "user")),
        system: ticks(of(&times, "system")),
        periods: of(&stat, "nr_periods"),
        throttled: of(&stat, "nr_throttled"),
        throttled_time: of(&stat, "throttled_time"),
        ..CpuUsage::default()
    }
}

/// Returns the CPU time of a group (v1) in nanoseconds.
fn total_v1(path: &str) -> u64 {
    number(&read(path, "cpuacct", "cpuacct.usage")).unwrap_or(0)
}

fn memory(path: &str) -> MemoryUsage {
    let info = rustix::system::sysinfo();
    let host = info.totalram.saturating_mul(u64::from(info.mem_unit));
    let v1 = |name: &str| if is_v2() { None } else { number(&read(path, "memory", name)) };
    let limit = if is_v2() { "memory.max" } else { "memory.limit_in_bytes" };
    MemoryUsage {
        peak: v1("memory.max_usage_in_bytes"),
        // `max`, or a number above the host's memory, means that there is no limit.
        limit: number(&read(path, "memory", limit)).unwrap_or(host).min(host),
        failures: v1("memory.failcnt"),
        ..used_by(path)
    }
}

/// Returns the memory usage without limits and their effects.
pub(crate) fn used_by(path: &str) -> MemoryUsage {
    let used = if is_v2() { "memory.current" } else { "memory.usage_in_bytes" };
    MemoryUsage {
        used: number(&read(path, "memory", used)).unwrap_or(0),
        stats: pairs(&read(path, "memory", "memory.stat")),
        ..MemoryUsage::default()
    }
}

/// Returns the counters from which the load of a container follows.
pub(crate) fn load(path: &str) -> LoadCounters {
    let cpu = if is_v2() { own_cpu(path).total } else { total_v1(path) };
    LoadCounters { cpu, memory: used_by(path).without_cache() }
}

/// Parses the TCP counters of /proc/PID/net/snmp: a line with their names, then one with their values. They include IPv6.
fn tcp_counters(text: &str) -> Option<TcpCounters> {
    let mut lines = text.lines().filter_map(|line| line.strip_prefix("Tcp:")).map(str::split_whitespace);
    let (names, values) = (lines.next()?, lines.next()?);
    let all: BTreeMap<&str, &str> = names.zip(values).collect();
    Some(TcpCounters { open: number(all.get("CurrEstab")?)?, accepted: number(all.get("PassiveOpens")?)? })
}

/// Returns the TCP connections in the network namespace of a process.
pub(crate) fn tcp(pid: i32) -> Option<TcpCounters> {
    tcp_counters(&read_file(format!("/proc/{pid}/net/snmp")))
}

/// Returns the counters of the host.
pub(crate) fn host_load() -> LoadCounters {
    LoadCounters { cpu: busy_time(&read_file("/proc/stat")), memory: used_memory(&read_file("/proc/meminfo")) }
}

/// Returns the CPU time of the host in which it was not idle. Waiting for disks counts as idle.
pub(crate) fn busy_time(stat: &str) -> u64 {
    let line = stat.lines().next().unwrap_or_default();
    let idle = line.split_whitespace().skip(4).take(2).filter_map(number).map(ticks).sum();
    host_time(stat).saturating_sub(idle)
}

/// Returns a value of /proc/meminfo in bytes.
pub(crate) fn kilobytes(info: &str, key: &str) -> u64 {
    let line = info.lines().find_map(|line| line.strip_prefix(key));
    line.and_then(|rest| number(rest.trim_end_matches("kB"))).unwrap_or(0).saturating_mul(1024)
}

/// Returns the memory that programs cannot get, in bytes.
fn used_memory(info: &str) -> u64 {
    kilobytes(info, "MemTotal:").saturating_sub(kilobytes(info, "MemAvailable:"))
}

/// Returns the resource usage of a container. `pid` is its first process.
pub(crate) fn usage(path: &str, pid: i32, own_network: bool) -> Usage {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let disks = if is_v2() {
        disks_v2(&read(path, "", "io.stat"))
    } else {
        disks_v1(&read(path, "blkio", "blkio.throttle.io_service_bytes_recursive"))
    };
    let dev = if own_network { read_file(format!("/proc/{pid}/net/dev")) } else { String::new() };
    Usage {
        read: Time::default().after(since),
        cpu: cpu(path),
        memory: memory(path),
        pids: number(&read(path, "pids", "pids.current")).unwrap_or(0),
        pids_limit: number(&read(path, "pids", "pids.max")).unwrap_or(0),
        disks,
        networks: networks(&dev),
    }
}

fn write(path: &str, controller: &str, name: &str, value: &str) -> io::Result<()> {
    let dir: PathBuf = dir(path, controller)
        .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, format!("the container has no control group for {name}")))?;
    fs::write(dir.join(name), value).map_err(|e| io::Error::new(e.kind(), format!("set {name} to {value}: {e}")))
}

/// Freezes all processes of a group, or resumes them.
pub(crate) fn freeze(path: &str, frozen: bool) -> io::Result<()> {
    if is_v2() {
        return write(path, "", "cgroup.freeze", if frozen { "1" } else { "0" });
    }
    write(path, "freezer", "freezer.state", if frozen { "FROZEN" } else { "THAWED" })
}

/// True if all processes of a group have stopped.
pub(crate) fn has_frozen(path: &str) -> bool {
    if is_v2() {
        read(path, "", "cgroup.events").lines().any(|line| line == "frozen 1")
    } else {
        read(path, "freezer", "freezer.state").trim() == "FROZEN"
    }
}

/// True if a group is frozen or about to be.
pub(crate) fn is_frozen(path: &str) -> bool {
    if is_v2() {
        read(path, "", "cgroup.freeze").trim() == "1"
    } else {
        matches!(read(path, "freezer", "freezer.state").trim(), "FROZEN" | "FREEZING")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kernel_tables_are_parsed() {
        assert_eq!(host_time("cpu  1 2 3 4 5 6 7 8 9 10\ncpu0 1 2\n"), 36 * TICK);
        assert_eq!(busy_time("cpu  1 2 3 4 5 6 7 8 9 10\ncpu0 1 2\n"), 27 * TICK);
        assert_eq!(used_memory("MemTotal:  10 kB\nMemFree: 1 kB\nMemAvailable:   4 kB\n"), 6 * 1024);
        let snmp =
            "Ip: Forwarding\nIp: 1\nTcp: RtoMin MaxConn ActiveOpens PassiveOpens CurrEstab\nTcp: 200 -1 3 40 5\nUdp: A\n";
        assert_eq!(tcp_counters(snmp), Some(TcpCounters { open: 5, accepted: 40 }));
        assert_eq!(tcp_counters("Tcp: CurrEstab\n"), None);
        let v1 = disks_v1("8:0 Read 4096\n8:0 Write 512\n8:0 Sync 1\n8:16 Read 7\nTotal 4608\n");
        assert_eq!(v1[0], DiskUsage { major: 8, minor: 0, read: 4096, write: 512 });
        assert_eq!(v1[1].read, 7);
        assert_eq!(
            disks_v2("254:0 rbytes=10 wbytes=20 rios=1 wios=2\nodd\n"),
            [DiskUsage { major: 254, minor: 0, read: 10, write: 20 }]
        );
        let dev = "Inter-|   Receive\n face |bytes\n    lo: 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16\n  eth0: 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16\n";
        let networks = networks(dev);
        assert_eq!(networks.len(), 1);
        assert_eq!(networks["eth0"], NetworkUsage { received: [1, 2, 3, 4], sent: [9, 10, 11, 12] });
        assert_eq!(pairs("a 1\nb x\nc 2\n"), BTreeMap::from([("a".to_owned(), 1), ("c".to_owned(), 2)]));
    }
}
