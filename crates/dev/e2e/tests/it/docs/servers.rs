//! Servers for the commands of a page: network namespaces with their own files, in which every default path and port is
//! free.
//!
//! Everything is in one process namespace. It disappears when the first process in it is killed, so nothing can remain.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use skep_e2e::testbed::{self, LONG};
use skep_playground::network::NetworkKind;

use super::page::{Step, missing};

/// Time limit of one command. The longest one packs the release, which takes minutes on a slow machine.
const LIMIT: Duration = Duration::from_secs(600);
/// Commands that only show the state of the swarm. They are repeated until the output matches, as a reader would do.
const QUERIES: [&str; 5] = [" node ls", " swarm status", " why ", " service ps ", " redis-cli get "];
/// Lines of output that may wait to be read.
const LINES: usize = 1024;
/// The join token that pages show. It stands for the last one that was printed.
const TOKEN: &str = "SWMTKN-1-…";

/// Number of such sets of servers that this process has created.
static WORLDS: AtomicUsize = AtomicUsize::new(0);

/// Creates namespaces, cgroups and network, then waits until it is killed.
const WORLD: &str = include_str!("world.sh");
/// Gives a host its own files, then becomes its shell.
const HOST: &str = include_str!("host.sh");
/// Ends all processes of a host, and gives it a network without the state of the old one.
const POWER_OFF: &str = include_str!("power-off.sh");
/// Programs that the namespaces lack.
const STAND_INS: [(&str, &str); 4] = [
    ("cargo", include_str!("cargo.sh")),
    ("journalctl", "#!/bin/sh\ncat /run/journal\n"),
    // As sudo does, with a new environment.
    ("sudo", "#!/bin/sh\nexec env -i PATH=\"$PATH\" HOME=\"$HOME\" USER=root LOGNAME=root \"$@\"\n"),
    ("systemctl", include_str!("systemctl.sh")),
];

/// Servers without Skep, and what their commands have printed.
pub(crate) struct Testbed {
    page: &'static str,
    /// Files of the hosts and of the test.
    pub(crate) dir: PathBuf,
    /// `unshare`, whose child is the first process of the namespaces.
    holder: Child,
    first: u32,
    shells: BTreeMap<String, Shell>,
    token: String,
}

/// The shell of a host. It keeps directory and variables from one command to the next.
struct Shell {
    process: Child,
    input: ChildStdin,
    output: Receiver<String>,
}

/// Returns the program that writes the packages. It is built with the tests.
fn xtask() -> PathBuf {
    // The path must not lead through this directory: Cargo creates it only while it compiles a test, so a restored cache may lack it.
    Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("debug").join("xtask")
}

fn write_program(path: &Path, text: &str) {
    use std::os::unix::fs::PermissionsExt;
    std::fs::write(path, text).unwrap_or_else(|e| panic!("write {}: {e}", path.display()));
    std::fs::set_permissions(path, PermissionsExt::from_mode(0o755)).expect("a program");
}

/// Returns a command that enters the mount and process namespaces of a process. Further options and the program follow.
fn nsenter(pid: u32) -> Command {
    let mut command = Command::new("nsenter");
    command.args(["--target", &pid.to_string(), "--mount", "--pid"]);
    command
}

/// Starts a program and sends the lines of its output.
fn start(command: &mut Command) -> (Child, ChildStdin, Receiver<String>) {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap_or_else(|e| panic!("{command:?}: {e}"));
    let (input, output) = (child.stdin.take().expect("a pipe"), child.stdout.take().expect("a pipe"));
    let (sender, receiver) = sync_channel(LINES);
    std::thread::spawn(move || {
        let mut lines = BufReader::new(output).split(b'\n').map_while(Result::ok);
        while let Some(line) = lines.next()
            && sender.send(String::from_utf8_lossy(&line).into_owned()).is_ok()
        {}
    });
    (child, input, receiver)
}

impl Testbed {
    /// Creates hosts `node1`, `node2` and so on with the addresses 192.0.2.11, 192.0.2.12 and so on.
    pub(crate) fn new(page: &'static str, hosts: u8) -> Self {
        Self::on(NetworkKind::Public, page, hosts)
    }

    /// The same, on a network where routers may have these addresses.
    pub(crate) fn on(network: NetworkKind, page: &'static str, hosts: u8) -> Self {
        // `cargo test` runs several tests in one process.
        let name = format!("skep-docs-{}-{}", std::process::id(), WORLDS.fetch_add(1, Ordering::Relaxed));
        let dir = skep_e2e::data_dir().join(&name);
        std::fs::create_dir_all(dir.join("bin")).expect("a directory");
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").canonicalize().expect("the repository");
        for (program, text) in STAND_INS {
            let text = text.replace("@BINARY@", &testbed::binary().to_string_lossy());
            let text = text.replace("@XTASK@", &xtask().to_string_lossy());
            write_program(&dir.join("bin").join(program), &text.replace("@ROOT@", &root.to_string_lossy()));
        }
        write_program(&dir.join("host.sh"), HOST);
        write_program(&dir.join("world.sh"), WORLD);
        let mut unshare = Command::new("unshare");
        unshare.args([
            "--net",
            "--mount",
            "--uts",
            "--pid",
            "--fork",
            "--kill-child",
            "--mount-proc",
            "--propagation",
            "private",
        ]);
        unshare.arg("bash").arg(dir.join("world.sh")).arg(&name).arg(hosts.to_string()).env("NETWORK", format!("{network:?}"));
        let (holder, _input, output) = start(&mut unshare);
        let ready = output.recv_timeout(LIMIT);
        assert_eq!(ready.as_deref(), Ok("ready"), "the hosts for {page} were not created");
        let children = format!("/proc/{0}/task/{0}/children", holder.id());
        let first = std::fs::read_to_string(&children).expect("its child").trim().parse().expect("a process");
        Self { page, dir, holder, first, shells: BTreeMap::new(), token: String::new() }
    }

    /// Keeps `/var/lib` of these hosts in memory, for a page that needs the same leader throughout. All tests share one disk, and a
    /// leader hands over if its disk stalls for a second. Call this before the first command.
    pub(crate) fn without_disks(self, hosts: &[&str]) -> Self {
        assert!(self.shells.is_empty(), "{}: a host already uses its disk", self.page);
        for host in hosts {
            let mut mount = nsenter(self.first);
            mount.args(["mount", "-t", "tmpfs", "-o", "X-mount.mkdir,mode=755,size=4g", "tmpfs"]);
            let _ = skep_e2e::Run::of(mount.arg(self.dir.join(host).join("lib"))).ok();
        }
        self
    }

    fn shell(&mut self, host: &str) -> &mut Shell {
        let (dir, first) = (self.dir.clone(), self.first);
        self.shells.entry(host.to_owned()).or_insert_with(|| {
            let mut enter = nsenter(first);
            enter.args(["--uts", "--cgroup"]);
            enter.arg("bash").arg(dir.join("host.sh")).arg(host).env_clear();
            enter.env(
                "PATH",
                format!("{}:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", dir.join("bin").display()),
            );
            // The home directory of the user who runs the test must not change.
            enter.env("HOME", &dir).env("USER", "root").env("DIR", &dir);
            // `cargo xtask mutants` enables its bugs with this variable.
            enter.envs(std::env::var_os("SKEP_BUG").map(|bug| ("SKEP_BUG", bug)));
            let (process, input, output) = start(&mut enter);
            Shell { process, input, output }
        })
    }

    /// Runs a command on a host. Returns its exit code and its output, errors included.
    pub(crate) fn run(&mut self, host: &str, command: &str) -> (i32, String) {
        let command = command.replace(TOKEN, &self.token);
        let end = format!("end-of-command-{}", std::process::id());
        let file = self.dir.join(format!("{host}.command"));
        std::fs::write(&file, command + "\n").expect("written");
        let shell = self.shell(host);
        // Read from a file, so that the command cannot read the next one as its input.
        writeln!(shell.input, ". {} < /dev/null 2>&1; printf '\\n%s %s\\n' {end} $?", file.display()).expect("a shell");
        let (deadline, mut text) = (Instant::now() + LIMIT, String::new());
        let code = loop {
            match shell.output.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(line) => match line.strip_prefix(&end) {
                    Some(code) => break code.trim().parse().unwrap_or(-1),
                    None => text += &format!("{line}\n"),
                },
                Err(RecvTimeoutError::Timeout) => break -1,
                Err(RecvTimeoutError::Disconnected) => panic!("{}: the shell of {host} ended: {text}", self.page),
            }
        };
        if let Some(token) = text.split_whitespace().find(|word| word.starts_with("SWMTKN-1-")) {
            token.clone_into(&mut self.token);
        }
        (code, text)
    }

    /// Simulates a loss of power of a host with a public address. Its next command finds only its files, and no running daemon.
    pub(crate) fn power_off(&mut self, host: &str) {
        let (_, namespace) = self.run(host, "stat --dereference --format %i /proc/self/ns/uts");
        let mut enter = nsenter(self.first);
        enter.args(["--net", "bash", "-c", POWER_OFF, "power-off"]);
        let _ = skep_e2e::Run::of(enter.args([host, namespace.trim()])).ok();
        self.shells.remove(host).expect("it has just run a command").process.wait().expect("the end of its shell");
    }

    /// Connects a host without power, and starts its daemon.
    pub(crate) fn power_on(&mut self, host: &str) {
        let (code, output) =
            self.run(host, "ip link set eth0 up && ip route add default via 192.0.2.1 && systemctl start skep");
        assert_eq!(code, 0, "start {host}: {output}");
    }

    /// Runs the commands of the page as a reader types them, and compares their output.
    pub(crate) fn follow(&mut self, steps: &[Step]) {
        assert!(!steps.is_empty(), "{} shows no commands", self.page);
        for step in steps {
            let host = if step.host.is_empty() { "node1" } else { &step.host };
            let at = format!("{}: {}", step.place, step.command);
            let begin = Instant::now();
            let (mut code, mut output) = self.run(host, &step.command);
            let is_query = QUERIES.iter().any(|query| step.command.contains(query));
            // A node removes a container after it has reported the end of the task.
            let is_in_use = |output: &str| step.command.contains(" volume rm ") && output.contains("volume is in use");
            while (is_in_use(&output) || is_query && missing(&step.output, &output).is_some()) && begin.elapsed() < LONG {
                std::thread::sleep(Duration::from_millis(200));
                (code, output) = self.run(host, &step.command);
            }
            println!("{:6.1} s  {at}\n{}", begin.elapsed().as_secs_f64(), output.trim_end());
            let log = || self.log(host);
            // The command comes last, because CI often keeps only the end of the output.
            assert_eq!(code, 0, "{}\n{at}\nfailed on {host} with exit code {code}:\n{output}", log());
            let missing = missing(&step.output, &output);
            assert_eq!(missing, None, "{}\n{at}\nthe output lacks a line that the page shows:\n{output}", log());
        }
    }

    /// Returns the end of a daemon's log.
    pub(crate) fn log(&self, host: &str) -> String {
        let text = std::fs::read_to_string(self.dir.join(host).join("journal")).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        format!("--- log of {host}:\n{}", lines[lines.len().saturating_sub(30)..].join("\n"))
    }
}

impl Drop for Testbed {
    fn drop(&mut self) {
        for process in self.shells.values_mut().map(|shell| &mut shell.process).chain([&mut self.holder]) {
            // Errors do not matter: the process may have ended already.
            let _ = process.kill();
            let _ = process.wait();
        }
        let name = self.dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let find = format!("find /sys/fs/cgroup -depth -type d -path '*/{name}*'");
        // With cgroup v1, a frozen container does not end at a signal.
        let thaw = format!("echo THAWED | tee $(find /sys/fs/cgroup -path '*/{name}*' -name freezer.state) > /dev/null");
        let cgroups = format!("{thaw}; {find} -exec rmdir {{}} +; [ -z \"$({find})\" ]");
        for _ in 0..50 {
            let removed = Command::new("sh").args(["-c", &cgroups]).stderr(Stdio::null()).status();
            if removed.is_ok_and(|status| status.success()) && std::fs::remove_dir_all(&self.dir).is_ok() {
                return;
            }
            // The last processes are still ending.
            std::thread::sleep(Duration::from_millis(100));
        }
        eprintln!("clean up: {} remains", self.dir.display());
    }
}
