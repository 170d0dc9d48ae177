//! `cargo xtask vm --systemd`: a short scenario on a host like those of users, with systemd, cgroup v2, AppArmor and a firewall. Only
//! this host is emulated. Its manager runs natively, and its packages are only unpacked.

use std::fs;
use std::path::Path;
use std::process::ExitCode;
use std::time::Instant;

use super::machine::{CONSOLE, NETWORK, Place, VirtualMachine, write_files};
use super::native::NativeNode;
use super::{RootContents, prepare, unpacked};
use crate::architecture::Architecture;
use crate::package;
use crate::workspace::Workspace;

const DEBIAN: RootContents = RootContents { packages: "iproute2,procps,nftables,apparmor", units: &[CONSOLE, NETWORK] };
const PLACE: Place = Place {
    name: "debian",
    architecture: Architecture::Amd64,
    system: "system",
    number: 11,
    peer: "native",
    options: "quiet systemd.mask=getty.target",
};
/// Checks on one host, each a function of [`CHECKS`].
const ALONE: [&str; 8] =
    ["install", "limits", "sidecar", "nested_groups", "apparmor", "user_namespaces", "restart", "firewall"];
const CHECKS: &str = "xtask/src/vm/systemd/checks.sh";
const IMAGE: &str = "mkdir -p image/bin image/tmp; cp busybox image/bin; chroot image /bin/busybox --install -s /bin
tar --directory image --create . | skep import - busybox";
/// Serves a volume, and writes to it when it is stopped.
const STORE: &str = "sh -c 'httpd -h /data; trap \"echo $NODE > /data/stopped; exit\" TERM; sleep 9999 & wait'";

/// Prepares the disks and runs the scenario with `binary`, by default the debug build.
pub(super) fn run(binary: Option<&Path>) -> Result<ExitCode, String> {
    let begin = Instant::now();
    prepare()?;
    let workspace = Workspace::read()?;
    let dir = workspace.target.join("vm/systemd");
    unpacked::make(&dir.join(PLACE.system), PLACE.architecture, &DEBIAN)?;
    let binary = match binary {
        Some(binary) => binary.to_owned(),
        None => package::debug_binary(&workspace, PLACE.architecture)?,
    };
    write_files(&dir, |files| {
        fs::copy(&binary, files.join("skep"))
            .and_then(|_| fs::copy(dir.join(PLACE.system).join("root/bin/busybox"), files.join("busybox")))
            .and_then(|_| fs::copy(workspace.root.join(CHECKS), files.join("checks.sh")))
            .map(drop)
            .map_err(|e| format!("write {}: {e}", files.display()))
    })?;
    println!("{:6.1} s  the disks are ready", begin.elapsed().as_secs_f64());
    let native = NativeNode::start(&dir.join("files"))?;
    let mut debian = VirtualMachine::start_beside(&dir, &PLACE, &native)?;
    debian.ready()?;
    for name in ALONE {
        check(&mut debian, name)?;
    }
    join(&native, &mut debian)?;
    reboot(&native, &mut debian)?;
    move_volume(&native, &mut debian)?;
    power_off(&native, &mut debian)?;
    println!("The scenario has succeeded after {} s.", begin.elapsed().as_secs());
    Ok(ExitCode::SUCCESS)
}

fn check(debian: &mut VirtualMachine, name: &str) -> Result<(), String> {
    debian.ok(&format!("timeout 400 bash /mnt/checks.sh {name}")).map(drop)
}

/// Forms the swarm, and sends each kind of traffic through the firewall.
fn join(native: &NativeNode, debian: &mut VirtualMachine) -> Result<(), String> {
    native.ok(IMAGE)?;
    // On a busy host, the emulator stands still for seconds.
    native.ok("skep swarm init --advertise-addr 192.0.2.1 --dispatcher-heartbeat 10s")?;
    let token = native.ok("skep swarm join-token --quiet worker")?;
    check(debian, &format!("join {token}"))?;
    native.ok("skep network create --driver overlay --opt encrypted --attachable private")?;
    native.ok("skep run --detach --name client --network private busybox sleep 9999")?;
    native.ok(&format!(
        "skep service create --detach --no-resolve-image --name store --label skep.userns=auto --constraint node.hostname==debian \
         --network private --publish 8080:80 --mount src=data,dst=/data --env 'NODE={{{{.Node.Hostname}}}}' --stop-grace-period 1m \
         busybox {STORE}"
    ))?;
    await_store(native, "debian")?;
    check(debian, "task")?;
    native.ok("! timeout 2 busybox wget -qO- 192.0.2.11:8080/file")?;
    check(debian, "follow_doctor")?;
    await_traffic(native)
}

/// The firewall, the doctor's rules, the profile and the task must all return.
fn reboot(native: &NativeNode, debian: &mut VirtualMachine) -> Result<(), String> {
    debian.reboot()?;
    await_traffic(native)?;
    check(debian, "rebooted")
}

/// Waits for answers of the task through the encrypted network, and through the routing mesh of both nodes.
fn await_traffic(native: &NativeNode) -> Result<(), String> {
    native.until("skep exec client timeout 5 wget -qO- store/file | grep kept")?;
    native.until("for node in 1 11; do timeout 5 busybox wget -qO- 192.0.2.$node:8080/file | grep kept; done").map(drop)
}

fn await_store(native: &NativeNode, node: &str) -> Result<(), String> {
    let tasks = "skep service ps --no-trunc --filter desired-state=running store";
    native.until(&format!("{tasks} | tee /dev/stderr | grep '{node} *Running *Running'")).map(drop)
}

/// Moves a volume from the machine and back.
fn move_volume(native: &NativeNode, debian: &mut VirtualMachine) -> Result<(), String> {
    native.ok("skep service update --detach --constraint-rm node.hostname==debian store")?;
    for node in ["native", "debian"] {
        // On a busy host, the emulator can miss the time limit of a TLS handshake.
        native.until(&format!("skep volume move data {node}"))?;
        await_store(native, node)?;
    }
    check(debian, "moved")
}

/// Shuts the machine down. Its task stops cleanly, and continues on the standby with its last write.
fn power_off(native: &NativeNode, debian: &mut VirtualMachine) -> Result<(), String> {
    native.ok("skep service update --detach --label-add skep.volume.copies=2 --label-add skep.volume.freeze=5s store")?;
    native.until("skep why store || true; skep service inspect store | grep '\"State\": \"current\"'")?;
    debian.power_off()?;
    await_store(native, "native")?;
    native.until("skep exec client timeout 5 wget -qO- store/file | grep kept")?;
    native.ok("skep exec client wget -qO- store/stopped | grep debian").map(drop)
}
