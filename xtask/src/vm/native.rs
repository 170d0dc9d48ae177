//! A node without emulation, as the peer of one emulated machine. It has its own network, mounts and processes, and the machine is
//! attached to its only link.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Name of the tap device for the machine.
pub(super) const TAP: &str = "lan";
/// Time after which a condition is given up. Most depend on the emulated machine.
const LIMIT: Duration = Duration::from_secs(240);
/// The first process of the node. It ends, and with it all others, when its input is closed.
const INIT: &str = r#"
echo native > /proc/sys/kernel/hostname
mount -t tmpfs run /run
ip link set lo up
ip tuntap add "$TAP" mode tap
ip address add 192.0.2.1/24 dev "$TAP"
ip link set "$TAP" up
echo '{}' > daemon.json
./skep daemon --config-file daemon.json --data-root "$PWD/data" --exec-root /run/skep --cgroup-parent "/${PWD##*/}" \
    --host "unix://$PWD/api" >&2 &
echo started
read -r _
"#;

/// A running node with the name `native` and the address 192.0.2.1. It is removed when it is dropped.
pub(super) struct NativeNode {
    dir: PathBuf,
    process: Child,
}

impl NativeNode {
    /// Starts the daemon. `files` has the programs `skep` and `busybox`.
    pub(super) fn start(files: &Path) -> Result<Self, String> {
        // The path of a socket must be short.
        let dir = std::env::temp_dir().join(format!("skep-vm-{}", std::process::id()));
        let fail = |e: std::io::Error| format!("start the native node: {e}");
        fs::create_dir(&dir).map_err(fail)?;
        for name in ["skep", "busybox"] {
            std::os::unix::fs::symlink(files.join(name), dir.join(name)).map_err(fail)?;
        }
        let mut command = Command::new("unshare");
        command.args(["--net", "--uts", "--pid", "--mount-proc", "--kill-child", "bash", "-ec", INIT]).env("TAP", TAP);
        command.env("DOCKER_SERVICE_PREFER_OFFLINE_IMAGE", "1");
        command
            .current_dir(&dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(dir.join("log")).map_err(fail)?);
        let mut node = Self { process: command.spawn().map_err(fail)?, dir };
        // Before this line, the namespaces may not exist.
        match node.process.stdout.take().and_then(|output| BufReader::new(output).lines().next()) {
            Some(Ok(_)) => node.until("skep version").map(|_| node),
            _ => Err(format!("start the native node: {}", node.log())),
        }
    }

    /// Returns the option of `nsenter` for the node's network.
    pub(super) fn network(&self) -> String {
        format!("--net=/proc/{}/ns/net", self.process.id())
    }

    fn log(&self) -> String {
        let log = fs::read_to_string(self.dir.join("log")).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(40)..].join("\n")
    }

    /// Runs a command that must succeed and returns its output.
    pub(super) fn ok(&self, script: &str) -> Result<String, String> {
        self.repeat(script, Duration::ZERO)
    }

    /// Runs a command until it succeeds, and returns its output.
    pub(super) fn until(&self, script: &str) -> Result<String, String> {
        self.repeat(script, LIMIT)
    }

    fn repeat(&self, script: &str, limit: Duration) -> Result<String, String> {
        let mut command = Command::new("nsenter");
        command
            .arg(self.network())
            .args(["timeout", &LIMIT.as_secs().to_string(), "bash", "-ec", script])
            .current_dir(&self.dir);
        let dir = self.dir.display();
        command.env_clear().env("PATH", format!("{dir}:/usr/sbin:/usr/bin:/sbin:/bin")).env("HOME", &self.dir);
        command.env("DOCKER_HOST", format!("unix://{dir}/api"));
        let begin = Instant::now();
        loop {
            let output = command.output().map_err(|e| format!("run nsenter: {e}"))?;
            let [out, err] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
            if output.status.success() {
                println!("{:6.1} s  native# {}", begin.elapsed().as_secs_f64(), script.lines().next().unwrap_or_default());
                return Ok(out.trim().to_owned());
            }
            if begin.elapsed() >= limit {
                return Err(format!("native# {script}\n{}\n{out}{err}\n--- log of skep\n{}", output.status, self.log()));
            }
            std::thread::sleep(Duration::from_millis(500));
        }
    }
}

impl Drop for NativeNode {
    fn drop(&mut self) {
        // Closes the input first. Errors of the cleanup must not hide the result of the scenario.
        let _ = self.process.wait();
        let name = self.dir.file_name().unwrap_or_default().display();
        let mut groups = Command::new("find");
        groups.args(["/sys/fs/cgroup", "-type", "d", "-regex", &format!(".*/{name}\\([^0-9].*\\)?"), "-delete"]);
        let _ = groups.stderr(Stdio::null()).status();
        let _ = fs::remove_dir_all(&self.dir);
    }
}
