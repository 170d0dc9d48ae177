//! Counts the processes, kernel objects, files and objects of the API. The hosts must have namespaces of their own.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;
use std::process::Command;

use super::HOSTS;
use crate::Run;
use crate::testbed::Testbed;

/// Figures by name.
pub(super) type Sample = BTreeMap<String, u64>;

/// Commands that print a line for each object in a network namespace.
const NETWORK: [(&str, &str); 7] = [
    ("links", "ip -o link"),
    ("routes", "ip route show table all"),
    ("rules", "ip rule"),
    ("neighbours", "ip neigh show nud permanent"),
    ("forwarding entries", "bridge fdb"),
    ("nftables lines", "nft list ruleset"),
    ("sockets", "ss -Han state connected exclude time-wait"),
];

/// Returns the number of files and directories, without those of other file systems.
fn files(dir: &Path, options: &str) -> u64 {
    // Some vanish meanwhile, so the exit code says nothing.
    Run::of(Command::new("find").arg(dir).args(options.split(' '))).out.lines().count() as u64
}

/// Returns the figures of the process with this directory.
fn of_process(dir: &Path) -> io::Result<[(&'static str, u64); 4]> {
    let status = fs::read_to_string(dir.join("status"))?;
    let field = |name: &str| {
        let value = status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok());
        value.ok_or_else(|| io::Error::other(format!("{} has no {name}", dir.display())))
    };
    Ok([
        ("KiB", field("RssAnon:")?),
        ("threads", field("Threads:")?),
        ("descriptors", fs::read_dir(dir.join("fd"))?.count() as u64),
        ("mappings", fs::read_to_string(dir.join("maps"))?.lines().count() as u64),
    ])
}

pub(super) fn take(bed: &Testbed) -> io::Result<Sample> {
    let mut sample = Sample::new();
    let mut add = |name: &str, value: u64| *sample.entry(name.to_owned()).or_default() += value;
    let count = |host, path: &str| {
        let answer = bed.api(host, "GET", path, None).map_err(io::Error::other)?;
        io::Result::Ok(answer.get("Volumes").unwrap_or(&answer).as_array().map_or(0, Vec::len) as u64)
    };
    let place = &bed.playground.place;
    for name in HOSTS {
        let host = bed.host(name);
        let pid = host.daemon(place).ok_or_else(|| io::Error::other(format!("the daemon of {name} has ended")))?.to_string();
        of_process(&Path::new("/proc").join(&pid))?.into_iter().for_each(|(what, value)| add(&format!("{name} {what}"), value));
        // Tasks move between the hosts, so only these sums are level.
        for (what, command) in NETWORK {
            add(
                what,
                Run::of(Command::new("nsenter").args(["-n", "-t", &pid]).args(command.split(' '))).ok().lines().count() as u64,
            );
        }
        for path in ["/images/json", "/containers/json?all=1", "/networks", "/volumes"] {
            add(path, count(name, path)?);
        }
        add("files in data roots", files(&host.data_root(place), "-xdev"));
        add("files in exec roots", files(&host.exec_root(place), "-xdev"));
    }
    for path in ["/tasks", "/services", "/configs", "/secrets", "/nodes"] {
        add(path, count("manager", path)?);
    }
    for dir in fs::read_dir("/proc")?.flatten().map(|entry| entry.path()) {
        let Ok(name) = fs::read_to_string(dir.join("comm")) else { continue };
        add("processes", 1);
        if let ("skep-shim" | "skep-entry", Ok(figures)) = (name.trim(), of_process(&dir)) {
            figures.into_iter().for_each(|(what, value)| add(&format!("{} {what}", name.trim()), value));
        }
    }
    add("mounts", fs::read_to_string("/proc/self/mountinfo")?.lines().count() as u64);
    add("cgroups", files(Path::new("/sys/fs/cgroup"), "-type d"));
    add("files of backups", files(&super::work::directory(bed).join("backups"), "-type f"));
    Ok(sample)
}
