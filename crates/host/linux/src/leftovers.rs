//! `skep leftovers EXEC_ROOT DATA_ROOT`: removes the objects that a stopped daemon has left in the kernel, for `skep
//! uninstall`: processes, cgroups, links, nftables tables, namespaces and mounts. Objects of other programs stay.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::fs::{FlockOperation, flock};
use skep_host_api::net::{KernelError, NetHost};
use skep_netplan::host::USER_TABLE;
use skep_netplan::nft::Family;
use skep_netplan::{NetworkStep, Ns};

use crate::net::{LinuxNet, docker_user};
use crate::{cgroup, host, processes, share};

/// Time limit for the kernel to delete the links of namespaces that have just ended.
const LINKS_LIMIT: Duration = Duration::from_secs(5);
/// The cgroup of the daemon's unit. systemd leaves it behind if a process, such as the spawner, ends only after the daemon.
const UNIT_CGROUP: &str = "/system.slice/skep.service";

/// Runs the command. Prints everything that remains to standard error, and returns the exit code.
#[must_use]
pub fn main(args: &[String]) -> i32 {
    let [exec_root, data_root] = args else {
        eprintln!("skep: this command is for internal use by `skep uninstall`");
        return 1;
    };
    let remaining = remove(Path::new(exec_root), Path::new(data_root));
    for line in &remaining {
        eprintln!("{line}");
    }
    i32::from(!remaining.is_empty())
}

/// Removes everything and returns a description of each object that remains.
fn remove(exec_root: &Path, data_root: &Path) -> Vec<String> {
    let lock = File::open(exec_root.join("daemon.lock"));
    if lock.is_ok_and(|lock| flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err()) {
        return vec![format!("the daemon of {} is still running", exec_root.display())];
    }
    processes::kill_entry(exec_root);
    end_containers(exec_root);
    processes::kill_file_server(exec_root);
    host::unmount_volumes_of(exec_root);
    cgroup::remove(UNIT_CGROUP);
    // Without the profile, the containers of another daemon would be unconfined.
    if !crate::apparmor::is_default_in_use() {
        crate::apparmor::unload_default();
    }
    let mut remaining = remove_networks(exec_root).unwrap_or_else(|e| vec![e.to_string()]);
    for root in [exec_root, data_root] {
        // The directory itself may be a disk of its own, which stays mounted.
        for entry in fs::read_dir(root).into_iter().flatten().flatten() {
            host::unmount_below(&entry.path());
        }
        let mounts = host::mounts_below(root).into_iter().filter(|point| point != root);
        remaining.extend(mounts.map(|point| format!("{} is still mounted", point.display())));
    }
    remaining
}

/// Kills the containers that the daemon could not remove, with their shims.
fn end_containers(exec_root: &Path) {
    let parent = fs::read_to_string(exec_root.join("cgroup-parent")).unwrap_or_else(|_| "/skep".to_owned());
    for bundle in fs::read_dir(exec_root.join("c")).into_iter().flatten().flatten() {
        processes::kill_shim(&bundle.path());
        cgroup::clear(&format!("{parent}/{}", bundle.file_name().to_string_lossy()));
    }
    // Another engine may use the same parent: then it has processes and stays.
    cgroup::remove(&parent);
    [parent.as_str(), "/skep"].into_iter().for_each(share::remove);
}

/// Removes the namespaces, and the daemon's objects in the host's own namespace.
fn remove_networks(exec_root: &Path) -> Result<Vec<String>, KernelError> {
    if !exec_root.join("network-instance").exists() {
        // The daemon has not run since the host started.
        return Ok(Vec::new());
    }
    let net = LinuxNet::open(exec_root.join("netns"))?;
    let mut remaining = Vec::new();
    for ns in net.list_ns()? {
        remaining.extend(net.delete_ns(&ns).err().map(|e| e.to_string()));
    }
    let instance = net.claim()?;
    // Fails only if the kernel does not have such tables.
    let _ = net.apply(&Ns::Host, &[NetworkStep::DelTable(Family::Netdev, instance.table())]);
    let mut names = vec![instance.table()];
    if daemons() <= 1 {
        names.push(USER_TABLE.to_owned());
        let errors = [Family::Ip, Family::Ip6].into_iter().filter_map(|family| docker_user::remove(family).err());
        remaining.extend(errors.map(|error| format!("remove the chain DOCKER-USER: {error}")));
    }
    let tables =
        names.into_iter().flat_map(|name| [Family::Ip, Family::Ip6].map(|family| NetworkStep::DelTable(family, name.clone())));
    let tables: Vec<NetworkStep> = tables.collect();
    remaining.extend(net.apply(&Ns::Host, &tables).into_iter().filter_map(|done| Some(done.err()?.to_string())));
    let deadline = Instant::now() + LINKS_LIMIT;
    loop {
        let found = net.found(&Ns::Host)?;
        if found.own.is_empty() && found.rules.is_empty() {
            return Ok(remaining);
        }
        if Instant::now() > deadline {
            remaining.extend(found.own.iter().map(|link| format!("network link {link} still exists")));
            remaining.extend(found.rules.iter().map(|rule| format!("routing rule {rule:?} still exists")));
            return Ok(remaining);
        }
        // The kernel deletes some links at the same time. Errors do not matter: the next pass shows what is left.
        let rules = found.rules.iter().cloned().map(NetworkStep::DelRule);
        let steps: Vec<NetworkStep> = rules.chain(found.own.iter().cloned().map(NetworkStep::DelLink)).collect();
        let _ = net.apply(&Ns::Host, &steps);
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Returns the number of Skep daemons that use this network namespace, including this process after its claim.
fn daemons() -> usize {
    fs::read_to_string("/proc/thread-self/net/unix").unwrap_or_default().matches("@skep-network-").count()
}
