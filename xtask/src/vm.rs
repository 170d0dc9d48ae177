//! `cargo xtask vm`: runs network or host tests in an emulated machine on a Debian kernel, with systemd and cgroup v2.
//! This shows differences that the host's own kernel hides. The root file system is created once and kept in the target
//! folder.

mod arm64;
mod install;
mod machine;
mod native;
mod systemd;
mod unpacked;

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use crate::build::{BuildProfile, build, compile};
use crate::packages;
use crate::workspace::{Workspace, exit_code, read, succeed};

/// Usage text of `cargo xtask vm`.
pub(crate) const USAGE: &str = "  vm [--kernel SUITE] [--hosts] [FILTER…]
                         run the network tests (crates/host/linux/tests/net) on a Debian kernel in an emulated machine: all, or
                         those whose names contain a FILTER. Takes some minutes and needs root. SUITE is a Debian release:
                         bullseye (Linux 5.10), bookworm (6.1, the default) or trixie (6.12). With --hosts, run the tests of
                         crates/dev/e2e; without a FILTER, those whose results depend on cgroup v2 or systemd
  vm --bench             measure an encrypted overlay in that machine, with the kernel's WireGuard and without it
  vm --cuts              ten rounds of `bench volumes cuts` in that machine
  vm --systemd [--binary FILE]
                         check the debug build, or FILE, on one machine with systemd, cgroup v2, AppArmor and a firewall: limits,
                         confinement, a reboot, a move, a standby and power-off
  vm --install [--binary FILE] [--continue]
                         install the package on two Debian machines with systemd, SSH and Docker: migration, reboot, a second
                         node, upgrade and removal. Packages the debug build, or FILE. With --continue, begin with the step at
                         which the last run has failed, with the machines in their state before it
  vm --arch arm64 [--binary FILE]…
                         install the package on an arm64 machine, run containers, and join the swarm of an x86-64 machine.
                         Packages the debug builds, or a FILE for each architecture
";

const SUITE: &str = "bookworm";
const KERNEL: &str = "linux-image-cloud-amd64";
/// Kernel options of all machines. On a busy host, the first interrupts are too late for the check of the timer. The others turn off work
/// that is slow to emulate, and that no check depends on.
const EMULATED: &str = "no_timer_check mitigations=off cryptomgr.notests init_on_alloc=0";
/// The processor of x86-64 machines. With all features of the emulator, programs take four times as long to start.
const PROCESSOR: &str = "Westmere";
/// Time limit in seconds: an emulator is 10 to 20 times slower than its host.
const LIMIT: &str = "3600";
/// Kernel modules that the tests need and that nothing else loads in the machine.
const MODULES: &str = "vxlan macvlan ipvlan 8021q bridge nf_tables sctp";
/// Contents of a root file system, except for its kernel.
struct RootContents {
    /// Debian packages.
    packages: &'static str,
    /// Names and texts of units that start with the machine.
    units: &'static [(&'static str, &'static str)],
}
const TESTS: RootContents = RootContents {
    packages: "systemd,systemd-sysv,kmod,iproute2,nftables,procps,tcpdump",
    units: &[(
        "tests.service",
        "[Unit]\nAfter=multi-user.target\n[Service]\nType=oneshot\nExecStart=/root/run\n[Install]\nWantedBy=multi-user.target\n",
    )],
};
const DATABASES: RootContents = RootContents {
    packages: "systemd,systemd-sysv,kmod,iproute2,nftables,procps,busybox-static,xfsprogs,postgresql,mariadb-server-core,\
               mariadb-client-core,sqlite3,redis-server",
    ..TESTS
};
/// Tests whose results depend on the cgroup version or on systemd.
const OF_CGROUPS: [&str; 7] = [
    "container_lifecycle",
    "killed_daemon_adopts",
    "killed_daemons_resume",
    "devices::",
    "top_stats_pause",
    "limits::",
    "unit::",
];
/// Those of them that run once more through `.config/isolate`, whose code for cgroup v2 a machine with v1 never runs.
const ISOLATED: &str = "container_lifecycle top_stats_pause limits::";
/// The integration tests of one package.
struct TestSet {
    package: &'static str,
    /// True if the tests start daemons and use the `docker` client.
    daemon: bool,
}
const NETWORKS: TestSet = TestSet { package: "skep-linux", daemon: false };
const HOSTS: TestSet = TestSet { package: crate::test::E2E, daemon: true };
/// Start of the machine's last line of output, followed by the exit code.
const DONE: &str = "skep: the tests ended with ";

/// Builds the tests, boots a disk image that contains them, and prints their output.
pub(crate) fn run(words: &[&str]) -> Result<ExitCode, String> {
    match words {
        ["--bench"] => return bench(),
        ["--cuts"] => return cuts(),
        ["--systemd"] => return systemd::run(None),
        ["--systemd", "--binary", binary] => return systemd::run(Some(Path::new(binary))),
        ["--install"] => return install::run(None, false),
        ["--install", "--continue"] => return install::run(None, true),
        ["--install", "--binary", binary] => return install::run(Some(Path::new(binary)), false),
        ["--install", "--binary", binary, "--continue"] => return install::run(Some(Path::new(binary)), true),
        ["--arch", architecture, options @ ..] => return arm64::run(architecture, options),
        _ => {}
    }
    let (suite, filters) = match words {
        ["--kernel", suite, filters @ ..] => (*suite, filters),
        filters => (SUITE, filters),
    };
    let (set, filters) = match filters {
        ["--hosts"] => (&HOSTS, &OF_CGROUPS[..]),
        ["--hosts", filters @ ..] => (&HOSTS, filters),
        filters => (&NETWORKS, filters),
    };
    if filters.iter().any(|word| word.starts_with('-')) || !suite.bytes().all(|b| b.is_ascii_lowercase()) {
        return Err(format!("usage:\n{USAGE}"));
    }
    let workspace = Workspace::read()?;
    let root = test_root(&workspace, suite, suite, &TESTS)?;
    let programs = compile(&workspace, BuildProfile::Debug, &[set.package], &["--test=*"])?;
    strip(
        &programs.first().ok_or_else(|| format!("{} has no integration tests", set.package))?.path,
        &root.join("root/tests"),
    )?;
    if set.daemon {
        // The emulator is too slow for a debug build.
        strip(&build(&workspace, "skep", BuildProfile::Fast)?, &root.join("usr/local/bin/skep"))?;
        strip(&workspace.target.join("debug/demo"), &root.join("root/demo"))?;
        ["docker", "busybox"].into_iter().try_for_each(|name| copy_tool(name, &root))?;
    }
    place(&root.join("root/isolate"), &read(&workspace.root.join(".config/isolate"))?, 0o755)?;
    run_at_boot(&root, &test_commands(filters))
}

/// Compares both kinds of WireGuard with a plain overlay. Only the ratios mean anything in an emulator.
fn bench() -> Result<ExitCode, String> {
    let workspace = Workspace::read()?;
    let root = test_root(&workspace, SUITE, SUITE, &TESTS)?;
    strip(&build(&workspace, "skep-bench", BuildProfile::Fast)?, &root.join("root/tests"))?;
    let measure = "./tests net --rounds 3 --millis 2000 --only encrypted || code=1";
    let unload = "echo 'install wireguard /bin/false' > /etc/modprobe.d/without.conf; rmmod wireguard || code=1";
    run_at_boot(
        &root,
        &format!("modprobe wireguard || code=1\n{measure}\n{unload}\necho 'Without it in the kernel:'\n{measure}\n"),
    )
}

/// Cuts the power of hosts whose mounts and disks are those of Debian's kernel.
fn cuts() -> Result<ExitCode, String> {
    let workspace = Workspace::read()?;
    let root = test_root(&workspace, "databases", SUITE, &DATABASES)?;
    strip(&build(&workspace, "skep-bench", BuildProfile::Debug)?, &root.join("root/tests"))?;
    strip(&crate::bench::program(&workspace, BuildProfile::Fast)?, &root.join("usr/local/bin/skep"))?;
    copy_tool("docker", &root)?;
    run_at_boot(
        &root,
        "systemctl stop postgresql redis-server; modprobe -a fuse loop\n./tests journal cuts 10 1000 || code=1\n",
    )
}

fn copy_tool(name: &str, root: &Path) -> Result<(), String> {
    let tool = packages::program(name).ok_or_else(|| format!("{name} is missing: `cargo xtask test` installs it"))?;
    let to = root.join("usr/local/bin").join(name);
    fs::copy(&tool, &to).map(drop).map_err(|e| format!("copy {} to {}: {e}", tool.display(), to.display()))
}

/// Returns a root file system for tests, which is created at its first use.
fn test_root(workspace: &Workspace, name: &str, suite: &str, contents: &RootContents) -> Result<PathBuf, String> {
    prepare()?;
    let dir = workspace.target.join("vm");
    let root = dir.join(name);
    if !root.join("etc").exists() {
        make_root(&dir, &root, suite, contents)?;
    }
    Ok(root)
}

/// Boots a machine that runs `commands`, which set `code` if they fail.
fn run_at_boot(root: &Path, commands: &str) -> Result<ExitCode, String> {
    let script = format!(
        "#!/bin/sh\nexec > /dev/ttyS0 2>&1\ndmesg -n 1\nuname -r\nfor m in {MODULES}; do modprobe $m; done\n\
         cd /root; export SKEP_BIN=/usr/local/bin/skep; code=0\n{commands}echo \"{DONE}$code\"\npoweroff -f\n"
    );
    place(&root.join("root/run"), &script, 0o755)?;
    let disk = root.with_file_name("disk.img");
    let _ = fs::remove_file(&disk);
    succeed(Command::new("mke2fs").args(["-q", "-t", "ext4", "-d"]).arg(root).arg(&disk).arg("8G"))?;
    boot(root, &disk)
}

/// Installs the emulator.
fn prepare() -> Result<(), String> {
    if !packages::is_root() {
        return Err("cargo xtask vm creates a root file system: run it as root".to_owned());
    }
    packages::for_machines()
}

/// Returns the files with the host's package sources. For another `suite`, copies that name it are written to `dir`.
fn sources(dir: &Path, suite: &str) -> Result<Vec<PathBuf>, String> {
    let mut sources = Vec::new();
    for path in ["/etc/apt/sources.list.d/debian.sources", "/etc/apt/sources.list"].map(PathBuf::from) {
        let Some(text) = path
            .exists()
            .then(|| fs::read_to_string(&path))
            .transpose()
            .map_err(|e| format!("read {}: {e}", path.display()))?
        else {
            continue;
        };
        if suite != SUITE {
            let other = dir.join(format!("{suite}-{}", path.file_name().unwrap_or_default().display()));
            fs::write(&other, text.replace(SUITE, suite)).map_err(|e| format!("write {}: {e}", other.display()))?;
            sources.push(other);
        }
        sources.push(path);
    }
    Ok(sources)
}

/// Writes the host's proxy and other settings that apt needs for downloads to `dir`. Returns the option of mmdebstrap for them.
fn apt_settings(dir: &Path) -> Result<String, String> {
    let options = Command::new("apt-config").args(["dump", "Acquire"]).output().map_err(|e| format!("run apt-config: {e}"))?;
    let ours = dir.join("apt.conf");
    fs::write(&ours, options.stdout).map_err(|e| format!("write {}: {e}", ours.display()))?;
    Ok(format!("--aptopt={}", ours.display()))
}

/// Creates a root file system from the host's package sources, with the kernel of `suite`.
fn make_root(dir: &Path, root: &Path, suite: &str, contents: &RootContents) -> Result<(), String> {
    fs::create_dir_all(dir).map_err(|e| format!("create {}: {e}", dir.display()))?;
    let mut command = Command::new("mmdebstrap");
    command.args(["--variant=minbase", "--format=directory", &format!("--include={},{KERNEL}/{suite}", contents.packages)]);
    command.arg(format!("--aptopt=APT::Default-Release \"{SUITE}\"")).arg(apt_settings(dir)?);
    command.arg(SUITE).arg(root).args(sources(dir, suite)?);
    succeed(&mut command).and_then(|()| add_units(root, contents)).inspect_err(|_| {
        // The next run must start from scratch. The first error is the one to report.
        let _ = fs::remove_dir_all(root);
    })
}

/// Adds the units that start with the machine to a root file system.
fn add_units(root: &Path, contents: &RootContents) -> Result<(), String> {
    let units = root.join("etc/systemd/system");
    let wants = units.join("multi-user.target.wants");
    fs::create_dir_all(&wants).map_err(|e| format!("create {}: {e}", wants.display()))?;
    let link = |to: &str, at: PathBuf| symlink(to, &at).map_err(|e| format!("link {}: {e}", at.display()));
    for (name, text) in contents.units {
        place(&units.join(name), text, 0o644)?;
        link(&format!("../{name}"), wants.join(name))?;
    }
    // A login prompt would hang up the serial line that the tests write to.
    link("/dev/null", units.join("serial-getty@ttyS0.service"))
}

fn strip(program: &Path, to: &Path) -> Result<(), String> {
    succeed(Command::new("strip").arg("-o").arg(to).arg(program))
}

/// Returns the commands that run tests. They include those that are ignored elsewhere because they need such a machine,
/// but no long ones.
fn test_commands(filters: &[&str]) -> String {
    let tests = "./tests --test-threads=1 --nocapture --color=never --skip long::";
    let isolated = if filters == OF_CGROUPS { format!("./isolate {tests} {ISOLATED} || code=1\n") } else { String::new() };
    // Swarms on other kinds of networks exist only in those namespaces.
    let wrapper = if filters.iter().any(|filter| filter.starts_with("swarm::")) { "./isolate " } else { "" };
    let filters = filters.join(" ");
    format!("{wrapper}{tests} --include-ignored {filters} || code=1\n{isolated}")
}

fn place(path: &Path, text: &str, mode: u32) -> Result<(), String> {
    let fail = |e: std::io::Error| format!("write {}: {e}", path.display());
    fs::write(path, text).map_err(fail)?;
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).map_err(fail)
}

/// Boots the machine, and prints its output until it powers itself off.
fn boot(root: &Path, disk: &Path) -> Result<ExitCode, String> {
    let kernel = first(&root.join("boot"), "vmlinuz-")?;
    let initrd = first(&root.join("boot"), "initrd.img-")?;
    let mut command = Command::new("timeout");
    command.args([LIMIT, "qemu-system-x86_64", "-machine", "q35,accel=tcg", "-cpu", PROCESSOR, "-m", "3072", "-smp", "1"]);
    command.args([
        "-nographic",
        "-nic",
        "none",
        "-no-reboot",
        "-append",
        &format!("root=/dev/vda rw console=ttyS0 quiet {EMULATED}"),
    ]);
    command.arg("-kernel").arg(kernel).arg("-initrd").arg(initrd);
    command.arg("-drive").arg(format!("file={},if=virtio,format=raw", disk.display()));
    let fail = |e: std::io::Error| format!("run the emulator: {e}");
    let mut emulator = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().map_err(fail)?;
    let mut has_passed = None;
    for line in emulator.stdout.take().into_iter().flat_map(|output| BufReader::new(output).split(b'\n')).map_while(Result::ok)
    {
        let line = String::from_utf8_lossy(line.trim_ascii_end());
        println!("{line}");
        has_passed = has_passed.or(line.strip_prefix(DONE).map(|code| code == "0"));
    }
    let status = emulator.wait().map_err(fail)?;
    has_passed.map(exit_code).ok_or_else(|| format!("the machine ended before the tests did, or ran for {LIMIT} s: {status}"))
}

fn first(dir: &Path, prefix: &str) -> Result<PathBuf, String> {
    let fail = |e: std::io::Error| format!("read {}: {e}", dir.display());
    let mut names = fs::read_dir(dir).map_err(fail)?.filter_map(Result::ok).map(|entry| entry.path());
    let named = |path: &PathBuf| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix));
    names.find(named).ok_or_else(|| format!("there is no {prefix}* in {}", dir.display()))
}
