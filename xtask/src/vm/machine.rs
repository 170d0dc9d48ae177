//! Emulated machines that run until they are dropped, each with a root shell for the commands of a scenario.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::native::{NativeNode, TAP};
use super::{EMULATED, PROCESSOR, first, succeed};
use crate::architecture::Architecture;

/// Name of the serial port that leads to the shell.
const PORT: &str = "skep";
/// Starts the shell when the machine boots. The port can be opened only once, so all three descriptors share it.
pub(super) const CONSOLE: (&str, &str) = (
    "console.service",
    "[Unit]
Description=Shell of the scenario
After=dev-virtio\\x2dports-skep.device
Wants=dev-virtio\\x2dports-skep.device
[Service]
Environment=HOME=/root LANG=C.UTF-8
WorkingDirectory=/root
ExecStart=/bin/bash -c 'exec bash 0<>/dev/virtio-ports/skep 1>&0 2>&0'
",
);
/// Sets the address of the machine, which the kernel's command line contains.
pub(super) const NETWORK: (&str, &str) = (
    "lan.service",
    "[Unit]
Description=Address of this machine
After=sys-subsystem-net-devices-eth0.device
Wants=sys-subsystem-net-devices-eth0.device
Before=network-online.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c 'ip address add $$(sed \"s/.*lan=//; s/ .*//\" /proc/cmdline) dev eth0 && ip link set eth0 up && ip route add default via 192.0.2.1'
",
);
/// Time for a machine to boot, or to reboot. It takes a minute on an idle host, and ten on a busy one.
const BOOT_LIMIT: Duration = Duration::from_secs(1800);
/// Time for a machine to shut down. systemd waits 90 seconds for each unit that does not stop.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(300);
/// Time limit of a command. Emulation is 10 to 20 times slower than the host.
const LIMIT: Duration = Duration::from_secs(1800);
/// Interval between attempts to reach the shell of a machine that boots.
const RETRY: Duration = Duration::from_secs(5);

/// Mounts the disk with the package.
const MOUNT: &str = "mount --options ro /dev/vdb /mnt";
/// Name of the saved state in a machine's disk. Each state replaces the previous one, as it is as large as the used memory.
const STATE: &str = "skep";

/// Name, address and options of a machine.
pub(super) struct Place {
    pub(super) name: &'static str,
    pub(super) architecture: Architecture,
    /// Subdirectory with its root file system `root` and the disk `disk.img`.
    pub(super) system: &'static str,
    /// Last part of its address, 192.0.2.`number`.
    pub(super) number: u8,
    /// Name of the other machine in the network.
    pub(super) peer: &'static str,
    /// Kernel options.
    pub(super) options: &'static str,
}

/// A running machine. It ends when it is dropped.
pub(super) struct VirtualMachine {
    name: &'static str,
    /// Directory of the disks and sockets.
    dir: PathBuf,
    emulator: Child,
    console: UnixStream,
    /// Number of commands so far, which distinguishes their results.
    commands: u32,
}

impl VirtualMachine {
    /// Starts a machine with two disks: the system, and files below /mnt. With `is_saved`, it continues in the state of the last
    /// [`save`].
    pub(super) fn start(dir: &Path, place: &Place, is_saved: bool) -> Result<Self, String> {
        Self::launch(dir, place, is_saved, None)
    }

    /// Starts a machine whose peer is not emulated.
    pub(super) fn start_beside(dir: &Path, place: &Place, peer: &NativeNode) -> Result<Self, String> {
        Self::launch(dir, place, false, Some(peer))
    }

    fn launch(dir: &Path, place: &Place, is_saved: bool, native: Option<&NativeNode>) -> Result<Self, String> {
        let (name, root) = (place.name, dir.join(place.system).join("root"));
        let kernel = first(&root.join("boot"), "vmlinuz-")?;
        let initrd = first(&root.join("boot"), "initrd.img-")?;
        let file = |suffix: &str| dir.join(format!("{name}.{suffix}"));
        let (console, disk) = (file("console"), file("qcow2"));
        for socket in [&console, &file("control"), &file("lan")] {
            // Left by an earlier run.
            let _ = fs::remove_file(socket);
        }
        if !is_saved {
            // Contains only the changes, so that both machines can share the system.
            let mut create = Command::new("qemu-img");
            create.args(["create", "-q", "-f", "qcow2", "-F", "raw", "-b", &format!("{}/disk.img", place.system)]).arg(&disk);
            succeed(&mut create)?;
        }
        let (board, processor, terminal) = match place.architecture {
            Architecture::Amd64 => ("q35", PROCESSOR, "ttyS0"),
            // The processor of a Raspberry Pi 4. Later ones sign pointers, which is slow to emulate.
            Architecture::Arm64 => ("virt", "cortex-a72", "ttyAMA0"),
        };
        let (wrapper, option) = match native {
            Some(node) => ("nsenter", node.network()),
            // Other processes have priority, but do not stop the machine.
            None => ("nice", "-n5".to_owned()),
        };
        let mut command = Command::new(wrapper);
        command.args([option, format!("qemu-system-{}", place.architecture.kernel())]);
        command.args(["-machine", &format!("{board},accel=tcg"), "-cpu", processor, "-m", "2560", "-smp", "1"]);
        command.args(["-display", "none", "-serial"]).arg(format!("file:{}", dir.join(name).display()));
        command.arg("-append").arg(format!(
            "root=/dev/vda rw console={terminal} {EMULATED} net.ifnames=0 systemd.hostname={name} lan=192.0.2.{}/24 {}",
            place.number, place.options
        ));
        command.arg("-kernel").arg(kernel).arg("-initrd").arg(initrd);
        command.arg("-drive").arg(format!("file={},if=virtio,format=qcow2,cache=unsafe", disk.display()));
        command.arg("-drive").arg(format!("file={},if=virtio,format=raw,readonly=on", dir.join("files.img").display()));
        command.arg("-netdev").arg(match native {
            Some(_) => format!("tap,id=lan,ifname={TAP},script=no,downscript=no"),
            None => format!(
                "dgram,id=lan,local.type=unix,local.path={0}/{name}.lan,remote.type=unix,remote.path={0}/{1}.lan",
                dir.display(),
                place.peer
            ),
        });
        command.arg("-device").arg(format!("virtio-net-pci,netdev=lan,mac=52:54:00:00:00:{:02x}", place.number));
        command.arg("-qmp").arg(format!("unix:{},server=on,wait=off", file("control").display()));
        command.args(["-device", "virtio-serial-pci", "-chardev"]);
        // A saved shell would end without a connection.
        let wait = if is_saved { "on" } else { "off" };
        command.arg(format!("socket,id=console,path={},server=on,wait={wait}", console.display()));
        command.args(["-device", &format!("virtserialport,chardev=console,name={PORT}")]);
        if is_saved {
            command.args(["-loadvm", STATE]);
        }
        command.stdin(Stdio::null()).stdout(Stdio::null());
        let mut emulator = command.spawn().map_err(|e| format!("run the emulator: {e}"))?;
        let begin = Instant::now();
        let console = loop {
            match UnixStream::connect(&console) {
                Ok(console) => break console,
                Err(e) if begin.elapsed() > BOOT_LIMIT || !matches!(emulator.try_wait(), Ok(None)) => {
                    let _ = emulator.kill();
                    return Err(format!("start {name}: {e}"));
                }
                Err(_) => std::thread::sleep(Duration::from_millis(50)),
            }
        };
        console.set_read_timeout(Some(RETRY)).map_err(|e| format!("connect to {name}: {e}"))?;
        Ok(Self { name, dir: dir.to_owned(), emulator, console, commands: 0 })
    }

    pub(super) fn name(&self) -> &str {
        self.name
    }

    /// Returns the directory with the files below /mnt.
    pub(super) fn files(&self) -> PathBuf {
        self.dir.join("files")
    }

    /// Waits until the machine has started.
    pub(super) fn ready(&mut self) -> Result<(), String> {
        self.await_boot("")?;
        self.ok(MOUNT).map(drop)
    }

    /// Runs a command of the emulator.
    fn control(&self, command: &str) -> Result<(), String> {
        let fail = |e: std::io::Error| format!("{}: {command}: {e}", self.name);
        let mut socket = UnixStream::connect(self.dir.join(format!("{}.control", self.name))).map_err(fail)?;
        let request = json!({"execute": "human-monitor-command", "arguments": {"command-line": command}});
        socket.write_all(format!("{{\"execute\": \"qmp_capabilities\"}}\n{request}\n").as_bytes()).map_err(fail)?;
        for line in BufReader::new(socket).lines() {
            let answer: Value = serde_json::from_str(&line.map_err(fail)?).unwrap_or_default();
            match (answer["return"].as_str(), &answer["error"]) {
                (Some(""), _) => return Ok(()),
                (Some(error), _) => return Err(format!("{}: {command}: {}", self.name, error.trim())),
                (None, Value::Null) => {}
                (None, error) => return Err(format!("{}: {command}: {error}", self.name)),
            }
        }
        Err(format!("{}: {command}: the emulator has ended", self.name))
    }

    /// Waits until the shell answers in another boot than `previous`. Returns the ID of the boot.
    fn await_boot(&mut self, previous: &str) -> Result<String, String> {
        let begin = Instant::now();
        while begin.elapsed() < BOOT_LIMIT {
            let (code, id) = self.run_within("cat /proc/sys/kernel/random/boot_id", RETRY)?;
            if code == Some(0) && id.trim() != previous {
                // Fails if a unit has failed. The scenario shows whether that matters.
                let _ = self.run_within("systemctl is-system-running --wait", BOOT_LIMIT)?;
                println!("{:6.1} s  {} has booted", begin.elapsed().as_secs_f64(), self.name);
                return Ok(id.trim().to_owned());
            }
            std::thread::sleep(Duration::from_secs(1));
        }
        Err(format!("{} does not boot", self.name))
    }

    /// Restarts the machine as an administrator does.
    pub(super) fn reboot(&mut self) -> Result<(), String> {
        let boot = self.ok("cat /proc/sys/kernel/random/boot_id")?;
        // The shell may end before it could answer.
        self.run_within("systemctl start --no-block reboot.target", RETRY)?;
        self.await_boot(boot.trim())?;
        self.ok(MOUNT).map(drop)
    }

    /// Shuts the machine down as an administrator does, and waits for the end of the emulator.
    pub(super) fn power_off(&mut self) -> Result<(), String> {
        let fail = |e: std::io::Error| format!("power off: {e}");
        // The shell may end before it could answer.
        self.console.write_all(b"systemctl start --no-block poweroff.target\n").map_err(fail)?;
        let begin = Instant::now();
        while self.emulator.try_wait().map_err(fail)?.is_none() {
            if begin.elapsed() > SHUTDOWN_LIMIT {
                return Err(format!("{} does not power off", self.name));
            }
            std::thread::sleep(Duration::from_millis(200));
        }
        println!("{:6.1} s  {} is off", begin.elapsed().as_secs_f64(), self.name);
        Ok(())
    }

    /// Saves a text for a later step, which may belong to another run.
    pub(super) fn note(&self, text: &str) -> Result<(), String> {
        let file = self.dir.join(format!("{}.note", self.name));
        fs::write(&file, text).map_err(|e| format!("write {}: {e}", file.display()))
    }

    /// Returns the text of the last [`note`](Self::note).
    pub(super) fn noted(&self) -> Result<String, String> {
        let file = self.dir.join(format!("{}.note", self.name));
        fs::read_to_string(&file).map_err(|e| format!("read {}: {e}", file.display()))
    }

    /// Runs a command. Returns its exit code, or `None` at the time limit, and its output with errors.
    fn run_within(&mut self, command: &str, limit: Duration) -> Result<(Option<i32>, String), String> {
        self.commands += 1;
        let end = format!("end-of-command-{}", self.commands);
        // Read from a file, so that the command cannot read the next one as its input. Its output passes through a pipe, because `ssh`
        // changes the mode of its descriptors, which would end the shell.
        let text = format!(
            "cat > /run/command <<'{end}'\n{command}\n{end}\n(. /run/command) < /dev/null 2>&1 | cat; printf '\\n%s %s\\n' {end} ${{PIPESTATUS[0]}}\n"
        );
        let fail = |e: std::io::Error| format!("console: {e}");
        self.console.write_all(text.as_bytes()).map_err(fail)?;
        let (begin, mut output, mut block) = (Instant::now(), Vec::new(), [0; 4096]);
        let mark = format!("\n{end} ");
        while begin.elapsed() < limit {
            match self.console.read(&mut block) {
                Ok(0) => return Err(format!("{}: the emulator has ended", self.name)),
                Ok(length) => output.extend_from_slice(&block[..length]),
                Err(e) if matches!(e.kind(), std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut) => {}
                Err(e) => return Err(fail(e)),
            }
            let text = String::from_utf8_lossy(&output);
            if let Some((before, code)) = text.split_once(&mark)
                && let Some((code, _)) = code.split_once('\n')
            {
                // Skip the results of earlier commands that reached their time limit.
                let own = before
                    .rfind("\nend-of-command-")
                    .map_or(before, |at| before[at + 1..].split_once('\n').unwrap_or_default().1);
                return Ok((code.trim().parse().ok(), own.to_owned()));
            }
        }
        Ok((None, String::from_utf8_lossy(&output).into_owned()))
    }

    /// Runs a command that must succeed and returns its output.
    pub(super) fn ok(&mut self, command: &str) -> Result<String, String> {
        let begin = Instant::now();
        let (code, output) = self.run_within(command, LIMIT)?;
        let first = command.trim().lines().next().unwrap_or_default();
        println!("{:6.1} s  {}# {first}", begin.elapsed().as_secs_f64(), self.name);
        if code == Some(0) {
            return Ok(output);
        }
        let (_, log) = self.run_within("journalctl --no-pager --lines 40 --unit skep", LIMIT)?;
        let code = code.map_or("no end".to_owned(), |code| format!("exit code {code}"));
        Err(format!("{}# {command}\n{code}\n{output}\n--- log of skep\n{log}", self.name))
    }

    /// Runs a command until it succeeds, and returns its output.
    pub(super) fn until(&mut self, command: &str) -> Result<String, String> {
        self.ok(&format!("for attempt in $(seq 200); do ! {{ {command}\n}} || break; sleep 1; [ $attempt != 200 ]; done"))
    }
}

/// Writes the disk that the machines in `dir` mount at /mnt. `fill` writes its files to an empty directory.
pub(super) fn write_files(dir: &Path, fill: impl FnOnce(&Path) -> Result<(), String>) -> Result<(), String> {
    let files = dir.join("files");
    let fail = |e: std::io::Error| format!("write {}: {e}", files.display());
    if files.exists() {
        fs::remove_dir_all(&files).map_err(fail)?;
    }
    fs::create_dir_all(&files).map_err(fail)?;
    fill(&files)?;
    let disk = dir.join("files.img");
    // mke2fs asks before it replaces a file system.
    let _ = fs::remove_file(&disk);
    succeed(Command::new("mke2fs").args(["-q", "-t", "ext4", "-d"]).arg(&files).arg(&disk).arg("1G"))
}

/// Saves the state of the machines at one moment, so that their clocks and connections fit together.
pub(super) fn save(machines: &mut [VirtualMachine]) -> Result<(), String> {
    for machine in &mut *machines {
        // The next run has another disk there. A step may have restarted the machine.
        machine.ok("! mountpoint --quiet /mnt || umount /mnt")?;
    }
    for command in ["stop", &format!("savevm {STATE}"), "cont"] {
        machines.iter().try_for_each(|machine| machine.control(command))?;
    }
    machines.iter_mut().try_for_each(|machine| machine.ok(MOUNT).map(drop))
}

impl Drop for VirtualMachine {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.emulator.kill();
        let _ = self.emulator.wait();
    }
}
