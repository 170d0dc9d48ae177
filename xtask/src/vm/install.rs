//! `cargo xtask vm --install`: tests that need real systemd, cgroup v2, AppArmor and Debian's Docker. Two machines install the
//! package, migrate from Docker, reboot, and form a swarm. When Skep is removed, they are in their previous state.

use std::fs;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use super::machine::{CONSOLE, NETWORK, Place, VirtualMachine, save, write_files};
use super::{RootContents, SUITE, make_root, prepare, succeed};
use crate::architecture::Architecture;
use crate::workspace::Workspace;
use crate::{package, packages};

const DEBIAN: RootContents = RootContents {
    packages: "systemd,systemd-sysv,dbus,udev,kmod,iproute2,nftables,procps,apparmor,openssh-server,openssh-client,sudo,curl,docker.io",
    units: &[CONSOLE, NETWORK],
};
/// The second machine has no Docker.
const PLACES: [Place; 2] = [
    Place { name: "node1", architecture: Architecture::Amd64, system: ".", number: 11, peer: "node2", options: "" },
    Place {
        name: "node2",
        architecture: Architecture::Amd64,
        system: ".",
        number: 12,
        peer: "node1",
        options: "systemd.mask=docker.service systemd.mask=docker.socket systemd.mask=containerd.service",
    },
];
/// Without them, sudo waits for the name server of the host that created the disk.
const NAMES: &str = "printf '192.0.2.11 node1\\n192.0.2.12 node2\\n' >> /etc/hosts; : > /etc/resolv.conf";
/// Part of the scenario. It continues in the state after the previous part.
type ScenarioStep = fn(&mut VirtualMachine, &mut VirtualMachine) -> Result<(), String>;
const STEPS: [(&str, ScenarioStep); 7] = [
    ("docker", fill),
    ("package", package_alone),
    ("migration", migrate),
    ("second node", add),
    ("tutorials", follow_tutorials),
    ("upgrade", upgrade),
    ("removal", remove),
];
/// File with the name of the step at which the machines were saved.
const SAVED: &str = "step";
/// Installs the current build where an earlier one is installed.
const RENEW: &str =
    "if [ -e /usr/bin/skep ]; then dpkg --install /mnt/skep_*.deb; elif [ -e /usr/local/bin/skep ]; then /mnt/skep install; fi";

/// Writes the contents of an image to standard output.
const IMAGE: &str = "mkdir -p /tmp/image/bin && cp /mnt/busybox /tmp/image/bin && \
                     for name in $(/mnt/busybox --list); do [ -e /tmp/image/bin/$name ] || ln -s busybox /tmp/image/bin/$name; done; \
                     tar --directory /tmp/image --create .";
/// Fills Docker with volumes with files, a container that starts with the host, and a stack.
const FILL: &str = r#"set -e
mkdir -p /root/shop
docker volume create data
docker run --detach --name keeper --restart always --volume data:/data --publish 8081:80 busybox:1 httpd -f -h /data
docker exec keeper sh -c 'echo kept > /data/file; chown 70:71 /data/file'
docker swarm init --advertise-addr 192.0.2.11
cd /root/shop
echo hello > page
cat > stack.yml <<'END'
version: "3.8"
services:
  web:
    image: busybox:1
    command: httpd -f -h /www
    ports: ["8080:80"]
    configs: [{source: page, target: /www/index.html}]
    volumes: ["files:/files"]
    deploy: {replicas: 2}
volumes: {files: {}}
configs: {page: {file: ./page}}
END
docker stack deploy --compose-file stack.yml shop
set +e"#;
/// Creates a user with an SSH directory.
const USER: &str = "useradd --create-home --shell /bin/sh admin; echo 'admin ALL=(ALL) NOPASSWD:ALL' > /etc/sudoers.d/admin; \
                    mkdir -p -m 700 ~admin/.ssh";
/// Serves the name of the container.
const SERVER: &str = "sh -c 'mkdir /www; hostname > /www/index.html; exec httpd -f -h /www'";
const PAGES: &str = "curl -sf --max-time 5 http://192.0.2.11:8080 | grep hello && \
                     curl -sf --max-time 5 http://192.0.2.11:8081/file | grep kept";
/// Prints everything that Skep creates on a host, except for the group. Mount points of systemd differ between boots.
const TRACES: &str = "ip -oneline link | cut -d : -f 2 | cut -d @ -f 1 | sort; ip rule; nft list tables; ip netns
grep skep /proc/mounts; ls -d /sys/fs/cgroup/*/ /sys/fs/cgroup/system.slice/skep*
pgrep -a '^skep'; systemctl list-units --all --plain --no-legend 'skep*' | cut -d ' ' -f 1,2,3; systemctl --failed --no-legend
find /etc /usr/bin /usr/local /usr/lib/systemd /var/lib /run -xdev -name '*skep*' | sort; true";

/// Prepares the disks and runs the scenario with a package of `binary`, by default of the debug build. With `is_saved`, begins with
/// the step that the last run has not finished.
pub(super) fn run(binary: Option<&Path>, is_saved: bool) -> Result<ExitCode, String> {
    prepare()?;
    let workspace = Workspace::read()?;
    let dir = workspace.target.join("vm/install");
    let root = dir.join("root");
    if !root.join("etc").exists() {
        make_root(&dir, &root, SUITE, &DEBIAN)?;
    }
    let disk = dir.join("disk.img");
    if !disk.exists() {
        succeed(Command::new("mke2fs").args(["-q", "-t", "ext4", "-d"]).arg(&root).arg(&disk).arg("6G"))?;
    }
    let binary = match binary {
        Some(binary) => binary.to_owned(),
        None => package::debug_binary(&workspace, Architecture::Amd64)?,
    };
    write_files(&dir, |files| add_files(&workspace, files, &binary))?;
    println!("Starting the machines. The scenario takes more than half an hour.");
    scenario(&dir, is_saved)?;
    println!("The scenario has succeeded.");
    Ok(ExitCode::SUCCESS)
}

/// Writes the package and the contents of an image to a directory.
fn add_files(workspace: &Workspace, files: &Path, binary: &Path) -> Result<(), String> {
    let fail = |e: std::io::Error| format!("write {}: {e}", files.display());
    package::write_debian(workspace, binary, files)?;
    let busybox = packages::program("busybox").ok_or("busybox is missing: `cargo xtask test` installs it")?;
    fs::copy(busybox, files.join("busybox")).map_err(fail)?;
    fs::copy(binary, files.join("skep")).map(drop).map_err(fail)
}

fn scenario(dir: &Path, is_saved: bool) -> Result<(), String> {
    let saved = dir.join(SAVED);
    let first = if is_saved {
        let name = fs::read_to_string(&saved).map_err(|e| format!("no earlier run to continue: {}: {e}", saved.display()))?;
        STEPS.iter().position(|(step, _)| *step == name).ok_or_else(|| format!("{}: unknown step {name}", saved.display()))?
    } else {
        0
    };
    let machines: Result<Vec<VirtualMachine>, String> =
        PLACES.iter().map(|place| VirtualMachine::start(dir, place, is_saved)).collect();
    let mut machines = machines?;
    for machine in &mut machines {
        machine.ready()?;
        if is_saved {
            machine.ok(RENEW)?;
        } else {
            machine.ok(NAMES)?;
            let traces = machine.ok(TRACES)?;
            machine.note(&traces)?;
        }
    }
    for (name, step) in &STEPS[first..] {
        save(&mut machines)?;
        fs::write(&saved, name).map_err(|e| format!("write {}: {e}", saved.display()))?;
        println!("Step: {name}");
        if let [one, two] = &mut machines[..] {
            step(one, two).map_err(|e| format!("{e}\nTo repeat this step with a new build, add --continue"))?;
        }
    }
    Ok(())
}

/// Prepares a Docker to migrate from.
fn fill(one: &mut VirtualMachine, _: &mut VirtualMachine) -> Result<(), String> {
    one.ok(&format!("{IMAGE} | docker import - busybox:1"))?;
    one.ok(FILL)?;
    one.until(PAGES).map(drop)
}

/// Installs the package on a host without Docker, runs a service there, and removes everything.
fn package_alone(_: &mut VirtualMachine, two: &mut VirtualMachine) -> Result<(), String> {
    let begin = Instant::now();
    two.ok("dpkg --install /mnt/skep_*.deb")?;
    two.ok("skep swarm init --advertise-addr 192.0.2.12")?;
    let installed = begin.elapsed();
    two.ok(&format!("{IMAGE} | skep import - busybox:1"))?;
    let begin = Instant::now();
    two.ok(&format!("skep service create --detach --quiet --name web --publish 8080:80 busybox:1 {SERVER}"))?;
    two.until("curl --silent --fail --max-time 5 http://localhost:8080")?;
    let time = installed + begin.elapsed();
    let factor = emulation(two)?;
    println!(
        "Package installation until the first service responds, image present: {:.1} s. The emulator is {factor:.0} times slower \
         than this machine, where this would be {:.1} s.",
        time.as_secs_f64(),
        time.as_secs_f64() / factor
    );
    two.ok("skep uninstall --force --delete-data && dpkg --purge skep")?;
    compare(two)
}

/// Returns how many times longer a computation takes in the machine than here.
fn emulation(machine: &mut VirtualMachine) -> Result<f64, String> {
    const WORK: &str = "head --bytes 20M /mnt/skep | gzip -1 > /dev/null";
    let begin = Instant::now();
    machine.ok(WORK)?;
    let emulated = begin.elapsed();
    let files = machine.files().display().to_string();
    let begin = Instant::now();
    succeed(Command::new("sh").arg("-c").arg(WORK.replace("/mnt", &files)))?;
    Ok(emulated.as_secs_f64() / begin.elapsed().max(Duration::from_millis(1)).as_secs_f64())
}

/// Moves everything from Docker to Skep on the same host, and restarts it.
fn migrate(one: &mut VirtualMachine, two: &mut VirtualMachine) -> Result<(), String> {
    one.ok("dpkg --install /mnt/skep_*.deb && systemctl is-active skep")?;
    // Docker uses the default ports.
    one.ok("skep swarm init --advertise-addr 192.0.2.11 --listen-addr 0.0.0.0:2378 --data-path-port 4799")?;
    one.ok("skep import docker --yes")?;
    one.ok("skep import docker --yes --replace && ! systemctl is-active docker")?;
    // The rules of Docker's firewall are still there.
    two.until(PAGES)?;
    one.reboot()?;
    two.until(PAGES)?;
    // The rules are gone, and Docker's links with them.
    one.until("skep network doctor").map(drop)
}

/// Adds the second machine over SSH, as a user with sudo, and restarts it.
fn add(one: &mut VirtualMachine, two: &mut VirtualMachine) -> Result<(), String> {
    let key = one.ok("ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519 && cat ~/.ssh/id_ed25519.pub")?;
    two.ok(&format!("{USER}; echo '{}' > ~admin/.ssh/authorized_keys; chown -R admin ~admin/.ssh", key.trim()))?;
    one.until("ssh-keyscan -T 60 192.0.2.12 > ~/.ssh/known_hosts")?;
    one.ok("skep host add admin@192.0.2.12")?;
    two.reboot()?;
    one.until("skep node ls --filter name=node2 --format '{{.Status}}' | grep Ready")?;
    one.ok("skep save busybox:1 | ssh admin@192.0.2.12 sudo skep load").map(drop)
}

/// Runs commands of well-known tutorials, with Docker's client.
fn follow_tutorials(one: &mut VirtualMachine, two: &mut VirtualMachine) -> Result<(), String> {
    let pages = "curl -sf --max-time 5 http://192.0.2.11 && curl -sf --max-time 5 http://192.0.2.12";
    for machine in [&mut *one, &mut *two] {
        machine.ok("docker context create skep --docker host=unix:///run/skep/docker.sock && docker context use skep")?;
        machine.ok("docker info | grep 'Swarm: active'")?;
    }
    one.ok(&format!("docker service create --quiet --replicas 5 --name ws --publish 80:80 busybox:1 {SERVER}"))?;
    one.until(pages)?;
    one.ok("docker service inspect --pretty ws; docker service ps ws; docker service logs ws")?;
    one.ok("docker kill $(docker ps --quiet --filter name=ws | head -n 1)")?;
    one.until("docker service ps ws | grep Failed && docker service ls | grep 5/5")?;
    one.ok("docker service scale ws=6")?;
    one.ok("docker service update --quiet --publish-rm 80:80 --publish-add 81:80 ws && curl -sf http://192.0.2.12:81")?;
    one.ok("docker service update --quiet --rollback ws")?;
    one.until(pages)?;

    one.ok("docker network create -d overlay --subnet 192.168.22.0/24 --gateway 192.168.22.1 --attachable my_net1")?;
    one.ok("docker run -tid --network my_net1 --name test1 busybox:1 sh")?;
    two.until("docker run -tid --rm --network my_net1 --name test2 busybox:1 sh")?;
    two.until("docker exec test2 ping -c 1 test1")?;
    one.ok("echo adminadmin | docker secret create my-pw2 -")?;
    let client = "--secret my-pw2 --network my_net1 --constraint node.hostname==node1";
    one.ok(&format!("docker service create --quiet --name client {client} busybox:1 sleep 10000"))?;
    let exec = "docker exec $(docker ps --quiet --filter name=client)";
    one.ok(&format!("{exec} cat /run/secrets/my-pw2 | grep adminadmin && ! docker secret rm my-pw2"))?;
    one.until(&format!("{exec} nslookup client && {exec} nslookup tasks.client"))?;

    one.ok(
        "cd shop && sed -i 's/replicas: 2/replicas: 3/' stack.yml && docker stack deploy --compose-file stack.yml shop; cd",
    )?;
    one.ok("docker node update --label-add mem=max node2")?;
    one.ok("docker service create --quiet --name here --constraint node.labels.mem==max busybox:1 sleep 10000")?;
    one.ok("docker service ps here | grep node2 && docker node update --availability drain node2")?;
    one.until("docker service ls | grep ws | grep 6/6 && ! docker node ps node2 | grep 'Running  *Running'")?;
    one.until(pages)?;
    one.ok("docker node update --availability active node2")?;
    two.ok("docker rm -f test2")?;
    one.ok("docker rm -f test1 && docker service rm ws client here && docker secret rm my-pw2")?;
    one.until("docker network rm my_net1").map(drop)
}

/// Upgrades the second machine while it runs a task.
fn upgrade(one: &mut VirtualMachine, two: &mut VirtualMachine) -> Result<(), String> {
    // The restart of a daemon takes seconds here. The node must not be considered down meanwhile.
    one.ok("skep swarm update --dispatcher-heartbeat 2m")?;
    one.ok("skep service create --quiet --name task --constraint node.hostname==node2 busybox:1 sleep 10000")?;
    // Other containers may end because their services were removed.
    let running = "skep ps --quiet --no-trunc --filter name=task | xargs skep inspect --format '{{.Id}} {{.State.Pid}} {{.State.StartedAt}}'";
    let task = two.ok(running)?;
    // A different binary with the same version.
    one.ok("install /mnt/skep new && echo new >> new && ./new host upgrade node2")?;
    let upgraded = two.ok(running)?;
    if upgraded != task {
        return Err(format!("the upgrade has restarted the task: {task} {upgraded}"));
    }
    let boot = two.ok("cat /proc/sys/kernel/random/boot_id")?;
    one.ok("skep host upgrade --reboot node2")?;
    two.ok(&format!("! grep {} /proc/sys/kernel/random/boot_id", boot.trim()))?;
    one.until("skep service ps --filter desired-state=running task | grep node2 | grep Running").map(drop)
}

/// Removes Skep from both machines. The first one returns to Docker.
fn remove(one: &mut VirtualMachine, two: &mut VirtualMachine) -> Result<(), String> {
    one.ok("skep host rm --force --delete-data node2")?;
    compare(two)?;
    one.ok("skep uninstall --force --delete-data && dpkg --purge skep")?;
    one.reboot()?;
    compare(one)?;
    // Docker still has its data, because the migration only reads it.
    one.ok("systemctl enable --now docker.socket docker")?;
    one.until(PAGES).map(drop)
}

/// Fails if a machine has traces of Skep.
fn compare(machine: &mut VirtualMachine) -> Result<(), String> {
    let lines = |text: &str| text.lines().map(str::to_owned).collect::<Vec<_>>();
    let (before, after) = (lines(&machine.noted()?), lines(&machine.ok(TRACES)?));
    let new: Vec<&String> = after.iter().filter(|line| !before.contains(line)).collect();
    if new.is_empty() { Ok(()) } else { Err(format!("{} is not as before the installation: {new:#?}", machine.name())) }
}
