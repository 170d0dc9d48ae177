//! `cargo xtask vm --arch arm64`: an arm64 machine installs the package, runs containers, and joins the swarm of an x86-64 machine.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use super::machine::{CONSOLE, NETWORK, Place, VirtualMachine, write_files};
use super::{RootContents, USAGE, prepare, unpacked};
use crate::architecture::Architecture;
use crate::workspace::Workspace;
use crate::{package, packages};

const DEBIAN: RootContents =
    RootContents { packages: "iproute2,procps,curl,openssh-server,openssh-client", units: &[CONSOLE, NETWORK] };
/// The x86-64 machine builds for the other one.
const BUILDER: RootContents = RootContents { packages: "iproute2,procps,curl,openssh-client,qemu-user-static", ..DEBIAN };
const PLACES: [Place; 2] = [
    Place { name: "amd64", architecture: Architecture::Amd64, system: "system-amd64", number: 11, peer: "arm64", options: "" },
    Place { name: "arm64", architecture: Architecture::Arm64, system: "system-arm64", number: 12, peer: "amd64", options: "" },
];
/// Writes the contents of an image for the machine's architecture to standard output. Its page names the architecture.
const IMAGE: &str = "mkdir -p /tmp/image/bin /tmp/image/www && cp /bin/busybox /tmp/image/bin && \
                     chroot /tmp/image /bin/busybox --install -s /bin && uname -m > /tmp/image/www/index.html && \
                     tar --directory /tmp/image --create .";
const SERVER: &str = "httpd -f -h /www";
/// For `printf`.
const DOCKERFILE: &str =
    r"FROM scratch\nARG TARGETARCH\nADD $TARGETARCH.tar /\nRUN echo built on $(uname -m) > /www/index.html\n";
const COMPOSE_FILE: &str = "services: {web: {build: ., command: httpd -f -h /www, deploy: {mode: global}, \
                            ports: [{target: 80, published: 8004, mode: host}]}}";
const CURL: &str = "curl --silent --fail --max-time 5";
/// Starts an SSH server, for which the scripts of its package have prepared nothing.
const SSH_SERVER: &str = "useradd --system sshd && mkdir -p /run/sshd ~/.ssh && ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/key && \
                          /usr/sbin/sshd -f /dev/null -h /etc/ssh/key";

/// Prepares the disks and runs the scenario. `options` may name a binary for each architecture; the default is its debug build.
pub(super) fn run(architecture: &str, options: &[&str]) -> Result<ExitCode, String> {
    if Architecture::parse(architecture)? != Architecture::Arm64 {
        return Err(format!("there is no scenario for --arch {architecture}: use --arch arm64, or --install for x86-64"));
    }
    let given = given_binaries(options)?;
    prepare()?;
    packages::for_arm64_machines()?;
    let workspace = Workspace::read()?;
    let dir = workspace.target.join("vm/arm64");
    let mut binaries = Vec::new();
    for place in &PLACES {
        let contents = if place.architecture == Architecture::Amd64 { &BUILDER } else { &DEBIAN };
        unpacked::make(&dir.join(place.system), place.architecture, contents)?;
        binaries.push(match given.iter().find(|(architecture, _)| *architecture == place.architecture) {
            Some((_, binary)) => binary.clone(),
            None => package::debug_binary(&workspace, place.architecture)?,
        });
    }
    write_files(&dir, |files| {
        binaries.iter().try_for_each(|binary| package::write_debian(&workspace, binary, files).map(drop))
    })?;
    println!("Starting the machines. The scenario takes some minutes.");
    let [amd64, arm64] = PLACES.each_ref().map(|place| VirtualMachine::start(&dir, place, false));
    let (mut amd64, mut arm64) = (amd64?, arm64?);
    amd64.ready()?;
    arm64.ready()?;
    start_manager(&mut amd64, &mut arm64)?;
    run_containers(&mut amd64, &mut arm64)?;
    confine_containers(&mut arm64)?;
    join(&mut amd64)?;
    run_services(&mut amd64, &mut arm64)?;
    reject_foreign_image(&mut amd64)?;
    build_for_both(&mut amd64)?;
    manage(&mut arm64)?;
    println!("The scenario has succeeded.");
    Ok(ExitCode::SUCCESS)
}

/// Returns the binaries of the `--binary` options with their architectures.
fn given_binaries(options: &[&str]) -> Result<Vec<(Architecture, PathBuf)>, String> {
    let mut given = Vec::new();
    for option in options.chunks(2) {
        let ["--binary", file] = option else { return Err(format!("usage:\n{USAGE}")) };
        let architecture = Architecture::of(Path::new(file))?;
        if given.iter().any(|(other, _)| *other == architecture) {
            return Err(format!("{file} is the second binary for {}: name one for each architecture", architecture.debian()));
        }
        given.push((architecture, PathBuf::from(file)));
    }
    Ok(given)
}

/// Starts the swarm on x86-64. Its manager must not send its own binary to the arm64 machine.
fn start_manager(amd64: &mut VirtualMachine, arm64: &mut VirtualMachine) -> Result<(), String> {
    amd64.ok("dpkg --install /mnt/skep_*_amd64.deb")?;
    // An emulated node may be silent for seconds. It must not be considered down.
    amd64.ok("skep swarm init --advertise-addr 192.0.2.11 --dispatcher-heartbeat 2m")?;
    amd64.ok(&format!("{IMAGE} | skep import - busybox:amd64"))?;
    let key = amd64.ok("ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519 && cat ~/.ssh/id_ed25519.pub")?;
    arm64.ok(&format!("{SSH_SERVER} && echo '{}' > ~/.ssh/authorized_keys", key.trim()))?;
    amd64.until("ssh-keyscan -T 60 -t ed25519 192.0.2.12 > ~/.ssh/known_hosts")?;
    amd64.ok("skep host add root@192.0.2.12 2>&1 | tee /dev/stderr | grep 'install Skep for aarch64 there first'").map(drop)
}

/// Installs the package on arm64 and runs a container with a published port.
fn run_containers(amd64: &mut VirtualMachine, arm64: &mut VirtualMachine) -> Result<(), String> {
    arm64.ok("dpkg --install /mnt/skep_*_arm64.deb")?;
    arm64.ok("skep version --format '{{.Server.Arch}}' | grep -x arm64")?;
    arm64.ok(&format!("{IMAGE} | skep import - busybox:arm64"))?;
    arm64.ok("skep image inspect --format '{{.Architecture}}' busybox:arm64 | grep -x arm64")?;
    arm64.ok(&format!("skep run --detach --name web --publish 8081:80 --memory 64m --pids-limit 20 busybox:arm64 {SERVER}"))?;
    amd64.until(&format!("{CURL} http://192.0.2.12:8081 | grep aarch64")).map(drop)
}

/// Checks limits, the filter of system calls, whose numbers differ between architectures, and the filter of devices.
fn confine_containers(arm64: &mut VirtualMachine) -> Result<(), String> {
    arm64
        .ok("skep exec web cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/pids.max | paste -s -d ' ' | grep -x '67108864 20'")?;
    arm64.ok("skep exec web unshare --user true 2>&1 | grep 'not permitted'")?;
    arm64.ok("skep run --rm --security-opt seccomp=unconfined busybox:arm64 unshare --user true")?;
    // 1:11 is the log of the kernel. Containers may create its device file, but not open it.
    arm64.ok("skep exec web sh -c 'mknod /dev/log1 c 1 11 && echo created && : > /dev/log1' 2>&1 | paste -s | grep 'created.*not permitted'")?;
    arm64.ok("skep rm --force web").map(drop)
}

/// Adds the arm64 machine to the swarm, now that it has Skep.
fn join(amd64: &mut VirtualMachine) -> Result<(), String> {
    amd64.ok("skep host add root@192.0.2.12")?;
    amd64.ok(
        "skep node inspect --format '{{.Status.State}} {{.Description.Platform.Architecture}}' arm64 | grep 'ready aarch64'",
    )?;
    amd64.ok("skep host upgrade arm64 2>&1 | tee /dev/stderr | grep 'this binary is for x86_64'").map(drop)
}

/// Runs a service on each machine, and reaches it from the other one through the routing mesh and an encrypted overlay.
fn run_services(amd64: &mut VirtualMachine, arm64: &mut VirtualMachine) -> Result<(), String> {
    amd64.ok("skep network create --driver overlay --opt encrypted both")?;
    for (name, port) in [("amd64", 8001), ("arm64", 8002)] {
        let options = format!("--name {name} --constraint node.platform.arch=={name} --network both --publish {port}:80");
        amd64.ok(&format!("skep service create --detach --no-resolve-image {options} busybox:{name} {SERVER}"))?;
    }
    for (machine, own, other, port) in [(amd64, 11, Architecture::Arm64, 8002), (arm64, 12, Architecture::Amd64, 8001)] {
        let (service, page) = (other.debian(), other.kernel());
        machine.until(&format!("{CURL} http://192.0.2.{own}:{port} | grep {page}"))?;
        machine.until(&format!("skep exec $(skep ps --quiet) timeout 20 wget -q -O - http://{service} | grep {page}"))?;
    }
    Ok(())
}

/// Checks that an image for x86-64, which no registry describes, gets no task on arm64.
fn reject_foreign_image(amd64: &mut VirtualMachine) -> Result<(), String> {
    amd64
        .ok(&format!("skep service create --detach --name foreign --constraint node.hostname==arm64 busybox:amd64 {SERVER}"))?;
    amd64.until("skep why foreign | grep 'the image does not support linux/arm64'").map(drop)
}

/// Checks that one `skep up` runs a build on both machines. The manager emulates the `RUN` for the worker.
fn build_for_both(amd64: &mut VirtualMachine) -> Result<(), String> {
    amd64.ok("mkdir /tmp/shop && tar --directory /tmp/image --create --file /tmp/shop/amd64.tar .")?;
    amd64.ok("ssh -n root@192.0.2.12 tar --directory /tmp/image --create . > /tmp/shop/arm64.tar")?;
    amd64.ok(&format!("printf '{DOCKERFILE}' > /tmp/shop/Dockerfile && echo '{COMPOSE_FILE}' > /tmp/shop/compose.yaml"))?;
    amd64.ok("(cd /tmp/shop && skep up --yes)")?;
    for (number, architecture) in [(11, Architecture::Amd64), (12, Architecture::Arm64)] {
        amd64.until(&format!("{CURL} http://192.0.2.{number}:8004 | grep -x 'built on {}'", architecture.kernel()))?;
    }
    Ok(())
}

/// Makes the arm64 machine the manager of its own swarm, which it reads from disk after a restart. As a second manager, an unoptimised
/// binary in an emulator does not keep the quorum.
fn manage(arm64: &mut VirtualMachine) -> Result<(), String> {
    arm64.ok("skep swarm leave && skep swarm init --advertise-addr 192.0.2.12 --dispatcher-heartbeat 2m")?;
    arm64.ok(&format!("skep service create --detach --name own --publish 8003:80 busybox:arm64 {SERVER}"))?;
    arm64.until(&format!("{CURL} http://192.0.2.12:8003 | grep aarch64"))?;
    arm64.ok("systemctl restart skep")?;
    arm64.until("skep service ls | grep 'own.* 1/1'").map(drop)
}
