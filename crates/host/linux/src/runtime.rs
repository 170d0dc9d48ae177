//! Implements [`Runtime`] of the crate `host-api`: starts shims, compiles system call filters and reports facts about the
//! host.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use skep_archive::pass::{DiskWrites, Inode};
use skep_host_api::resources::CgroupLimits;
use skep_host_api::runtime::{HostFacts, OomWatch, Runtime};
use skep_host_api::shim::Launch;
use skep_types::file::Bytes;
use skep_types::metrics::ResourceCounters;
use skep_types::sync::lock;
use skep_types::usage::{LoadCounters, Process, TcpCounters, Usage};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::pipe;

use crate::disk_writes::WatchedDisk;
use crate::shim::spawner::{SpawnRequest, Spawner};
use crate::{apparmor, bpf, cgroup, clock, counters, limits, processes, seccomp, usage, userns};

/// Max length in bytes of the line in which a shim reports its start.
const MAX_LAUNCH: u64 = 64 << 10;
/// Time limit for a shim to create its container. A disk that is slower than this is considered broken.
const LAUNCH_LIMIT: Duration = Duration::from_secs(120);
/// Max age of the numbers of processors and memory, which providers change while a server runs. Each start of a container needs them.
const CAPACITY_AGE: Duration = Duration::from_secs(10);
/// Time limit for `ps`, which lists a hundred thousand processes within a few seconds.
const PS_LIMIT: Duration = Duration::from_secs(30);

/// Runtime of this host.
#[derive(Debug)]
pub struct LinuxRuntime {
    exec_root: PathBuf,
    /// Files of compiled filters by capability set.
    filters: Mutex<BTreeMap<BTreeSet<String>, PathBuf>>,
    /// With the time at which the capacity was read.
    facts: Mutex<(HostFacts, Instant)>,
    spawner: Arc<Spawner>,
}

impl LinuxRuntime {
    /// Creates the runtime and examines the host.
    ///
    /// # Errors
    /// The exec root cannot be created.
    pub fn new(exec_root: &Path) -> std::io::Result<Self> {
        std::fs::create_dir_all(exec_root.join("seccomp"))?;
        Ok(Self {
            exec_root: exec_root.to_owned(),
            filters: Mutex::default(),
            facts: Mutex::new((facts(), Instant::now())),
            spawner: Arc::default(),
        })
    }

    /// Stores a compiled filter where shims find it. The file is named after its content, because containers of an
    /// earlier daemon load their own filter again at each exec.
    fn keep_filter(&self, program: &[seccomp::Insn]) -> std::io::Result<PathBuf> {
        let bytes = seccomp::to_bytes(program);
        let hash = bytes.iter().fold(0xcbf2_9ce4_8422_2325_u64, |h, b| (h ^ u64::from(*b)).wrapping_mul(0x0100_0000_01b3));
        let path = self.exec_root.join("seccomp").join(format!("{hash:016x}.bpf"));
        std::fs::create_dir_all(self.exec_root.join("seccomp"))?;
        std::fs::write(&path, bytes)?;
        Ok(path)
    }
}

fn facts() -> HostFacts {
    let uname = rustix::system::uname();
    let (cpus, memory) = capacity();
    let release = std::fs::read_to_string("/etc/os-release").unwrap_or_default();
    let pretty = release.lines().find_map(|l| l.strip_prefix("PRETTY_NAME=")).unwrap_or("Linux").trim_matches('"');
    HostFacts {
        hostname: uname.nodename().to_string_lossy().into_owned(),
        kernel: uname.release().to_string_lossy().into_owned(),
        architecture: uname.machine().to_string_lossy().into_owned(),
        os: pretty.to_owned(),
        cpus,
        memory,
        cgroup_version: if cgroup::is_v2() { 2 } else { 1 },
        max_processes: ["pid_max", "threads-max"].into_iter().filter_map(kernel_number).min().unwrap_or(0),
        limits: cgroup::limit_support(),
        no_device_filter: if cgroup::is_v2() { bpf::probe().err().map(|e| e.to_string()) } else { None },
        selinux: std::fs::read_to_string("/sys/fs/selinux/enforce").is_ok_and(|t| t.trim() == "1"),
        apparmor: apparmor::prepare(),
    }
}

/// Returns the number of processors and the bytes of memory.
fn capacity() -> (u64, u64) {
    let info = rustix::system::sysinfo();
    (std::thread::available_parallelism().map_or(1, |n| n.get() as u64), info.totalram.saturating_mul(u64::from(info.mem_unit)))
}

/// Reads a setting of the kernel.
fn kernel_number(name: &str) -> Option<u64> {
    std::fs::read_to_string(format!("/proc/sys/kernel/{name}")).ok()?.trim().parse().ok()
}

/// Sends a container's files to its shim, each after its length.
async fn send_files(mut shim: pipe::Sender, files: &[Bytes]) -> std::io::Result<()> {
    for f in files {
        let length = u32::try_from(f.0.len()).map_err(std::io::Error::other)?;
        shim.write_all(&length.to_le_bytes()).await?;
        shim.write_all(&f.0).await?;
    }
    shim.shutdown().await
}

#[async_trait]
impl Runtime for LinuxRuntime {
    async fn launch(&self, bundle: &Path, files: &[Bytes]) -> std::io::Result<Launch> {
        let errors = std::fs::File::create(bundle.join("shim.err"))?;
        let ((stdin, input), (output, stdout)) = (std::io::pipe()?, std::io::pipe()?);
        let input = pipe::Sender::from_owned_fd(input.into())?;
        let output = pipe::Receiver::from_owned_fd(output.into())?;
        let request = SpawnRequest { bundle: bundle.to_owned(), streams: [stdin.into(), stdout.into(), errors.into()] };
        let spawner = Arc::clone(&self.spawner);
        tokio::task::spawn_blocking(move || spawner.spawn(&request)).await??;
        let mut line = Vec::new();
        let read = async {
            // A shim that does not read them reports the reason on its standard output.
            let _ = send_files(input, files).await;
            BufReader::new(output.take(MAX_LAUNCH)).read_until(b'\n', &mut line).await
        };
        match tokio::time::timeout(LAUNCH_LIMIT, read).await {
            Ok(done) => done.map(drop)?,
            Err(_) => return Err(std::io::Error::new(std::io::ErrorKind::TimedOut, "the shim did not create its container")),
        }
        serde_json::from_slice(&line).map_err(|_| {
            let output = std::fs::read_to_string(bundle.join("shim.err")).unwrap_or_default();
            let output: String = output.chars().take(400).collect();
            std::io::Error::other(format!("the shim exited without reporting a result: {output}"))
        })
    }

    fn seccomp(&self, capabilities: &[String], profile: Option<&str>) -> std::io::Result<PathBuf> {
        let set: BTreeSet<String> = capabilities.iter().cloned().collect();
        let malformed = |e| std::io::Error::new(std::io::ErrorKind::InvalidInput, e);
        if let Some(profile) = profile {
            return self.keep_filter(&seccomp::compile(profile, &set).map_err(malformed)?);
        }
        // The map is consistent even after a panic.
        let mut filters = lock(&self.filters);
        // The file may have been deleted.
        if let Some(path) = filters.get(&set).filter(|path| path.exists()) {
            return Ok(path.clone());
        }
        let path = self.keep_filter(&seccomp::compile(seccomp::DEFAULT_PROFILE, &set).map_err(malformed)?)?;
        filters.insert(set, path.clone());
        Ok(path)
    }

    fn seccomp_rules(&self, capabilities: &[String], profile: Option<&str>) -> std::io::Result<serde_json::Value> {
        let set: BTreeSet<String> = capabilities.iter().cloned().collect();
        seccomp::for_runtimes(profile.unwrap_or(seccomp::DEFAULT_PROFILE), &set)
            .map_err(|e| std::io::Error::new(std::io::ErrorKind::InvalidInput, e))
    }

    fn provide_apparmor(&self, profile: &str) -> std::io::Result<bool> {
        apparmor::provide(profile)
    }

    fn probe_userns(&self, dir: &Path) -> Result<(), String> {
        userns::probe(&self.facts().kernel, dir)
    }

    fn readonly_cgroups(&self) -> Vec<String> {
        if cgroup::is_v2() {
            return Vec::new();
        }
        // With cgroup v1, the option `ro` of the mount itself has no effect, and a container could raise its limits. So
        // each hierarchy is remounted.
        let entries = std::fs::read_dir("/sys/fs/cgroup").into_iter().flatten().flatten();
        let hierarchies = entries.filter(|e| e.file_type().is_ok_and(|t| t.is_dir())).map(|e| e.path().display().to_string());
        hierarchies.chain(["/sys/fs/cgroup".to_owned()]).collect()
    }

    fn facts(&self) -> HostFacts {
        let (facts, read) = &mut *lock(&self.facts);
        if read.elapsed() >= CAPACITY_AGE {
            (facts.cpus, facts.memory) = capacity();
            *read = Instant::now();
        }
        facts.clone()
    }

    fn clear(&self, bundle: &Path, cgroup: &str) {
        // First the shim, so that it does not report the end of its container.
        processes::kill_shim(bundle);
        cgroup::clear(cgroup);
    }

    fn revive(&self, bundle: &Path, pid: i32) -> bool {
        processes::revive_shim(bundle, pid)
    }

    fn reach(&self) -> std::io::Result<tokio::process::Child> {
        tokio::process::Command::new("/proc/self/exe")
            .arg("container-files")
            .env_clear()
            .envs(crate::environment::libraries())
            .current_dir("/")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
    }

    fn usage(&self, cgroup: &str, pid: i32, own_network: bool) -> Usage {
        usage::usage(cgroup, pid, own_network)
    }

    fn load(&self, cgroup: &str) -> LoadCounters {
        usage::load(cgroup)
    }

    fn counters(&self, containers: &[(String, Option<i32>)]) -> (ResourceCounters, Vec<ResourceCounters>) {
        counters::all(containers)
    }

    fn tcp(&self, pid: i32) -> Option<TcpCounters> {
        usage::tcp(pid)
    }

    fn host_load(&self) -> LoadCounters {
        usage::host_load()
    }

    fn processes(&self, cgroup: &str) -> Vec<Process> {
        processes::list(cgroup)
    }

    async fn ps(&self, arguments: &[&str]) -> std::io::Result<std::process::Output> {
        let mut command = tokio::process::Command::new("ps");
        command.args(arguments).stdin(Stdio::null()).kill_on_drop(true);
        tokio::time::timeout(PS_LIMIT, command.output()).await?
    }

    fn freeze(&self, cgroup: &str, frozen: bool) -> std::io::Result<()> {
        usage::freeze(cgroup, frozen)
    }

    fn uptime(&self) -> Duration {
        clock::uptime()
    }

    fn watch_writes(&self, dir: &Path) -> std::io::Result<Box<dyn DiskWrites>> {
        Ok(Box::new(WatchedDisk::open(dir)?))
    }

    fn direct_files(&self, cgroup: &str) -> Vec<Inode> {
        crate::cgroup::processes(cgroup).into_iter().flat_map(crate::disk_writes::direct_files).collect()
    }

    fn watch_oom(&self, cgroup: &str) -> std::io::Result<Box<dyn OomWatch>> {
        crate::oom::watch(cgroup)
    }

    fn is_frozen(&self, cgroup: &str) -> bool {
        usage::is_frozen(cgroup)
    }

    fn limit(&self, cgroup: &str, before: &CgroupLimits, after: &CgroupLimits) -> std::io::Result<()> {
        limits::apply(cgroup, before, after)
    }
}

/// Returns the IPv4 addresses of this host's interfaces that are up, as (interface, address). Bridges and links of
/// container engines are left out, because other hosts cannot reach them.
#[must_use]
pub fn interface_addresses() -> Vec<(String, std::net::Ipv4Addr)> {
    let Ok(all) = nix::ifaddrs::getifaddrs() else { return Vec::new() };
    all.filter(|i| i.flags.contains(nix::net::if_::InterfaceFlags::IFF_UP) && !made_by_engines(&i.interface_name))
        .filter_map(|i| {
            let address = i.address?.as_sockaddr_in()?.ip();
            Some((i.interface_name, address))
        })
        .collect()
}

/// True for links that container engines create, and for the label of the floating address.
pub(crate) fn made_by_engines(name: &str) -> bool {
    skep_netplan::instance::is_daemon_link(name)
        || name.starts_with("br-")
        || name.starts_with("veth")
        || name == crate::underlay::LABEL
}

/// Returns up to `max` IPv6 addresses of this host that others may see as the source of its packets, lowest first.
/// Loopback and link-local addresses and the links of container engines are left out.
#[must_use]
pub fn addresses6(max: usize) -> Vec<std::net::Ipv6Addr> {
    let Ok(all) = nix::ifaddrs::getifaddrs() else { return Vec::new() };
    let own = |i: nix::ifaddrs::InterfaceAddress| {
        let address = i.address?.as_sockaddr_in6()?.ip();
        let seen = !address.is_loopback() && !address.is_unicast_link_local();
        (seen && !made_by_engines(&i.interface_name)).then_some(address)
    };
    let found: std::collections::BTreeSet<std::net::Ipv6Addr> = all.filter_map(own).collect();
    found.into_iter().take(max).collect()
}

#[cfg(test)]
mod tests {
    use super::made_by_engines;

    #[test]
    fn bridges_beside_docker_are_not_advertised() {
        for name in ["skep0", "skep_gwbridge0", "docker0", "docker_gwbridge", "sking", "br-0123456789ab", "veth12"] {
            assert!(made_by_engines(name), "{name}");
        }
        assert!(!made_by_engines("eth0") && !made_by_engines("enp3s0") && !made_by_engines("br0"));
    }
}
