//! Distribution packages that the tests need; installs them on Debian and its derivatives.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::architecture::Architecture;

/// A tool for the tests. It is present if all `programs` are in PATH; otherwise the first available one of `packages`
/// provides it.
struct Need {
    programs: &'static [&'static str],
    packages: &'static [&'static str],
    why: &'static str,
}

/// Tools for `cargo xtask test`.
const NEEDS: &[Need] = &[
    Need { programs: &["docker"], packages: &["docker-cli", "docker.io"], why: "the docker client" },
    Need { programs: &[], packages: &["busybox-static"], why: "a small image" },
    Need { programs: &[], packages: &["nginx-light"], why: "an image of a web server" },
    Need { programs: &["redis-server"], packages: &["redis-server"], why: "an image of a data store" },
    Need { programs: &[], packages: &["postgresql"], why: "a database whose files move" },
    Need { programs: &["docker-registry"], packages: &["docker-registry"], why: "a registry to pull from" },
    Need { programs: &["skopeo"], packages: &["skopeo"], why: "another reader of archives and registries" },
    Need { programs: &["ip"], packages: &["iproute2"], why: "inspecting networks" },
    Need { programs: &["nft"], packages: &["nftables"], why: "inspecting firewall rules" },
    Need { programs: &["tcpdump"], packages: &["tcpdump"], why: "capturing packets" },
    Need { programs: &[], packages: &["libfaketime"], why: "hosts with wrong clocks" },
    Need { programs: &["mkfs.ext4"], packages: &["e2fsprogs"], why: "slow disks" },
    Need { programs: &["systemd-socket-activate"], packages: &["systemd"], why: "sockets from systemd" },
    Need { programs: &["xz"], packages: &["xz-utils"], why: "data of earlier releases" },
    Need { programs: &["script"], packages: &["bsdutils"], why: "a terminal" },
    Need { programs: &["fish"], packages: &["fish"], why: "completion in fish" },
    Need { programs: &["zsh"], packages: &["zsh"], why: "completion in zsh" },
    Need { programs: &["ssh-agent", "ssh-add"], packages: &["openssh-client"], why: "builds with SSH keys" },
    Need { programs: &["curl"], packages: &["curl"], why: "requests to services" },
    Need { programs: &["openssl"], packages: &["openssl"], why: "certificates of test servers" },
    Need { programs: &["haproxy"], packages: &["haproxy"], why: "a load balancer in front of the routing mesh" },
    Need { programs: &["pebble", "pebble-challtestsrv"], packages: &["pebble"], why: "a certificate authority" },
    Need { programs: &["mariadbd"], packages: &["mariadb-server-core"], why: "an image of a database" },
    Need { programs: &[], packages: &["wordpress"], why: "an image of a site with a database, Apache and PHP" },
    Need { programs: &[], packages: &["wordpress-theme-twentytwentythree"], why: "the theme of that site" },
    Need { programs: &["prometheus"], packages: &["prometheus"], why: "service discovery by a monitoring system" },
    Need { programs: &["runc"], packages: &["runc"], why: "another OCI runtime" },
    Need { programs: &["chromium"], packages: &["chromium"], why: "a browser for the web page" },
    Need {
        programs: &["chromium-headless-shell"],
        packages: &["chromium-headless-shell", "chromium"],
        why: "faster tests of it",
    },
];

/// Tools of `.config/isolate`.
const ISOLATION_NEEDS: &[Need] = &[Need { programs: &["ip"], packages: &["iproute2"], why: "a network for each test" }];

/// Additional tools for `cargo xtask bench entry`.
const PROXY_NEEDS: &[Need] = &[
    Need { programs: &["caddy"], packages: &["caddy"], why: "a proxy to compare with" },
    Need { programs: &["h2load"], packages: &["nghttp2-client"], why: "many HTTPS requests" },
];

/// Additional tools for `cargo xtask bench volumes`.
const VOLUME_NEEDS: &[Need] = &[
    Need { programs: &["mariadb"], packages: &["mariadb-client-core"], why: "the client of a database" },
    Need { programs: &["sqlite3"], packages: &["sqlite3"], why: "a database in one file" },
    Need { programs: &["xfs_io"], packages: &["xfsprogs"], why: "power cuts that discard caches" },
];

/// Tools for building the web page.
const PAGE_NEEDS: &[Need] = &[Need { programs: &["npm"], packages: &["npm"], why: "building and testing the web page" }];

/// Additional tools for running dockerd in benchmarks.
const PEER_NEEDS: &[Need] = &[
    Need { programs: &["iptables"], packages: &["iptables"], why: "firewall rules of dockerd" },
    Need { programs: &["nsenter", "unshare"], packages: &["util-linux"], why: "namespaces for dockerd" },
];

/// Tools for `cargo xtask vm`.
const MACHINE_NEEDS: &[Need] = &[
    Need { programs: &["qemu-system-x86_64"], packages: &["qemu-system-x86"], why: "the emulator" },
    Need { programs: &["qemu-img"], packages: &["qemu-utils"], why: "disks of machines that can be saved" },
    Need { programs: &["mmdebstrap"], packages: &["mmdebstrap"], why: "a root file system" },
    Need { programs: &["mke2fs"], packages: &["e2fsprogs"], why: "its disk" },
    Need { programs: &["strip"], packages: &["binutils"], why: "smaller test binaries" },
    Need { programs: &["depmod"], packages: &["kmod"], why: "the index of kernel modules" },
    Need { programs: &["cpio"], packages: &["cpio"], why: "the initial file system" },
    Need { programs: &["ip"], packages: &["iproute2"], why: "the link to a native node" },
];

/// Additional tools for `cargo xtask vm --arch arm64`.
const ARM64_MACHINE_NEEDS: &[Need] =
    &[Need { programs: &["qemu-system-aarch64"], packages: &["qemu-system-arm"], why: "the emulator of arm64" }];

/// Tools for running programs of the other architecture.
const EMULATOR_NEEDS: &[Need] =
    &[Need { programs: &["qemu-aarch64", "qemu-x86_64"], packages: &["qemu-user"], why: "programs of another architecture" }];

/// Tools for building for arm64 on x86-64.
const ARM64_NEEDS: &[Need] = &[
    Need { programs: &["aarch64-linux-gnu-gcc"], packages: &["gcc-aarch64-linux-gnu"], why: "a C compiler for arm64" },
    Need { programs: &[], packages: &["libc6-dev-arm64-cross"], why: "the C library of arm64" },
];

/// Tools for building the client for Windows, and for running it.
const WINDOWS_NEEDS: &[Need] = &[
    Need { programs: &["x86_64-w64-mingw32-gcc"], packages: &["gcc-mingw-w64-x86-64-win32"], why: "a C compiler for Windows" },
    Need { programs: &["nasm"], packages: &["nasm"], why: "the assembly code of aws-lc for Windows" },
    Need { programs: &[], packages: &["wine64"], why: "the libraries of Windows" },
    Need { programs: &["wine", "wineserver"], packages: &["wine"], why: "running programs for Windows" },
];

/// Tools for building the client for macOS.
const MACOS_NEEDS: &[Need] = &[Need { programs: &["pip3"], packages: &["python3-pip"], why: "downloading Zig" }];

/// Tools for building for x86-64 on arm64.
const AMD64_NEEDS: &[Need] = &[
    Need { programs: &["x86_64-linux-gnu-gcc"], packages: &["gcc-x86-64-linux-gnu"], why: "a C compiler for x86-64" },
    Need { programs: &[], packages: &["libc6-dev-amd64-cross"], why: "the C library of x86-64" },
];

/// The Debian release whose clients decide about each change. Older releases have no `docker buildx`.
pub(crate) const STABLE_CLIENTS: &str = "trixie";

/// Keys of Debian's releases.
const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

/// The packages of these clients.
const CLIENT_PACKAGES: [&str; 3] = ["docker-cli", "docker-buildx", "docker-compose"];

/// Finds a program in PATH and in the directories that only root's PATH contains.
pub(crate) fn program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let usual = ["/usr/local/sbin", "/usr/sbin", "/sbin"].map(PathBuf::from);
    let runs = |p: &PathBuf| p.metadata().is_ok_and(|m| m.is_file() && m.permissions().mode() & 0o111 != 0);
    std::env::split_paths(&path).chain(usual).map(|dir| dir.join(name)).find(runs)
}

/// True if this process runs as root.
pub(crate) fn is_root() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ids = status.lines().find_map(|l| l.strip_prefix("Uid:")).unwrap_or_default();
    ids.split_whitespace().nth(1) == Some("0")
}

/// True if dpkg has the package installed; `None` on systems without dpkg.
fn installed(package: &str) -> Option<bool> {
    let output = Command::new("dpkg-query").args(["-W", "-f", "${Status}", package]).stderr(Stdio::null()).output().ok()?;
    Some(output.stdout.ends_with(b" installed"))
}

fn satisfied(need: &Need) -> bool {
    if need.programs.is_empty() {
        return need.packages.iter().any(|p| installed(p) != Some(false));
    }
    need.programs.iter().all(|p| program(p).is_some())
}

/// Installs missing tools for the tests. Without root or apt it only reports them, and the tests that need them are
/// skipped.
pub(crate) fn for_tests() -> Result<(), String> {
    provide(NEEDS)
}

/// Installs missing tools for the namespaces of tests, which only root creates.
pub(crate) fn for_isolation() -> Result<(), String> {
    if is_root() { require(ISOLATION_NEEDS.iter()) } else { Ok(()) }
}

/// Installs missing tools for comparing proxies.
pub(crate) fn for_proxies() -> Result<(), String> {
    provide(PROXY_NEEDS)
}

/// Installs missing tools for measuring volumes.
pub(crate) fn for_volume_bench() -> Result<(), String> {
    provide(NEEDS).and_then(|()| provide(VOLUME_NEEDS))
}

/// Installs missing tools for building the web page.
pub(crate) fn for_page() -> Result<(), String> {
    provide(PAGE_NEEDS)
}

/// Installs missing tools for running dockerd in benchmarks.
pub(crate) fn for_peer() -> Result<(), String> {
    provide(PEER_NEEDS)
}

/// Installs missing tools for `cargo xtask vm`.
pub(crate) fn for_machines() -> Result<(), String> {
    provide(MACHINE_NEEDS)?;
    // For the emulator, apt removes a `qemu-img` of another version.
    require(MACHINE_NEEDS.iter())
}

/// Installs missing tools for `cargo xtask vm --arch arm64`.
pub(crate) fn for_arm64_machines() -> Result<(), String> {
    require(ARM64_MACHINE_NEEDS.iter())
}

/// Installs missing tools for running a program of an architecture.
pub(crate) fn for_programs(architecture: Architecture) -> Result<(), String> {
    if architecture == Architecture::HOST { Ok(()) } else { require(EMULATOR_NEEDS.iter()) }
}

/// Installs missing tools for building and running a program of the other architecture.
pub(crate) fn for_cross_builds(architecture: Architecture) -> Result<(), String> {
    let compiler = match architecture {
        Architecture::Amd64 => AMD64_NEEDS,
        Architecture::Arm64 => ARM64_NEEDS,
    };
    require(compiler.iter().chain(EMULATOR_NEEDS))
}

/// Installs missing tools for `cargo xtask client windows`.
pub(crate) fn for_windows() -> Result<(), String> {
    require(WINDOWS_NEEDS.iter())
}

/// Installs missing tools for `cargo xtask client macos`.
pub(crate) fn for_macos() -> Result<(), String> {
    require(MACOS_NEEDS.iter())
}

/// Installs missing tools. Without root or apt it fails, and names them.
fn require<'a>(needs: impl Iterator<Item = &'a Need>) -> Result<(), String> {
    let missing: Vec<&Need> = needs.filter(|n| !satisfied(n)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let names: Vec<String> = missing.iter().map(|need| format!("{} ({})", need.packages.join(" or "), need.why)).collect();
    if program("apt-get").is_none() || !is_root() {
        return Err(format!("tools are missing: install these Debian packages or their equivalents: {}", names.join(", ")));
    }
    println!("missing: {}", names.join(", "));
    install(&missing)
}

fn provide(needs: &[Need]) -> Result<(), String> {
    let missing: Vec<&Need> = needs.iter().filter(|n| !satisfied(n)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    for need in &missing {
        println!("missing: {} ({})", need.packages.join(" or "), need.why);
    }
    if program("apt-get").is_none() {
        println!("no apt-get here: tests that need these will be skipped");
        return Ok(());
    }
    if !is_root() {
        println!("not root: tests that need these will be skipped; install them, or run this as root");
        return Ok(());
    }
    install(&missing)
}

fn install(missing: &[&Need]) -> Result<(), String> {
    let _quiet = NoServices::begin()?;
    apt(&["update", "-qq"])?;
    let mut names = Vec::new();
    for need in missing {
        let found = need.packages.iter().find(|p| available(p));
        names.push(
            *found.ok_or_else(|| format!("install {}: the distribution has no such package", need.packages.join(" or ")))?,
        );
    }
    let mut args = vec!["install", "-y", "-qq", "--no-install-recommends"];
    args.extend(names);
    apt(&args)
}

fn available(package: &str) -> bool {
    let quiet = Command::new("apt-cache").args(["show", package]).stdout(Stdio::null()).stderr(Stdio::null()).status();
    quiet.is_ok_and(|s| s.success())
}

/// Unpacks the clients of a newer Debian release into `directory/RELEASE`. They are not installed: their dependencies would
/// replace packages of this machine, and the programs run without them.
pub(crate) fn unpack_docker(directory: &Path, release: &str) -> Result<(), String> {
    let what = format!("docker, buildx and compose of Debian {release}");
    unpack_release(&directory.join(release), release, &CLIENT_PACKAGES, &what)
}

/// Unpacks QEMU, and a busybox for the other architecture, into `root`. QEMU is not installed, because it would register for all programs of
/// this machine.
pub(crate) fn unpack_emulator(root: &Path) -> Result<(), String> {
    let other = if Architecture::HOST == Architecture::Amd64 { Architecture::Arm64 } else { Architecture::Amd64 };
    // In this release, `qemu-user-static` has only links to the programs of `qemu-user`.
    let packages = ["qemu-user", "qemu-user-static", &format!("busybox-static:{}", other.debian())];
    unpack_release(root, "trixie", &packages, &format!("QEMU and a busybox for {}", other.debian()))?;
    // The emulators of all other processors take 400 MB.
    let needed = format!("qemu-{}", other.kernel());
    for file in std::fs::read_dir(root.join("usr/bin")).into_iter().flatten().flatten() {
        if file.file_name().to_str().is_some_and(|name| name != "busybox" && !name.starts_with(&needed)) {
            std::fs::remove_file(file.path()).map_err(|e| format!("remove {}: {e}", file.path().display()))?;
        }
    }
    Ok(())
}

/// Unpacks packages of a Debian release into `root`, unless it exists. A package may name its architecture after a colon.
fn unpack_release(root: &Path, release: &str, packages: &[&str], what: &str) -> Result<(), String> {
    if root.exists() {
        return Ok(());
    }
    if program("apt-get").is_none() || !Path::new(KEYRING).exists() {
        println!("no apt-get with Debian's keys here: tests with {what} will be skipped");
        return Ok(());
    }
    println!("missing: {what}");
    let fail = |e: std::io::Error| format!("unpack {what} into {}: {e}", root.display());
    // The folder gets its name when it is complete.
    let work = root.with_extension("new");
    if work.exists() {
        std::fs::remove_dir_all(&work).map_err(fail)?;
    }
    std::fs::create_dir_all(work.join("lists/partial")).map_err(fail)?;
    let source = format!("deb [signed-by={KEYRING}] http://deb.debian.org/debian {release} main\n");
    std::fs::write(work.join("sources.list"), source).map_err(fail)?;
    // These options keep apt away from the machine's own lists.
    let at = |name: &str, path: &str| format!("-o{name}={}", work.join(path).display());
    let mut options =
        vec![at("Dir::Etc::SourceList", "sources.list"), at("Dir::State::Lists", "lists"), at("Dir::Cache", "cache")];
    let foreign = packages.iter().filter_map(|package| package.split_once(':'));
    options.extend(foreign.map(|(_, architecture)| format!("-oAPT::Architectures::={architecture}")));
    let mut common: Vec<&str> = options.iter().map(String::as_str).collect();
    common.extend(["-oDir::Etc::SourceParts=/dev/null", "-oAcquire::Languages=none", "-oAPT::Sandbox::User=root"]);
    apt_in(&work, &[&common[..], &["update", "-qq"]].concat())?;
    apt_in(&work, &[&common[..], &["download", "-qq"], packages].concat())?;
    unpack(&work, &work, root)
}

/// Unpacks an SSH server into `root`.
pub(crate) fn unpack_ssh_server(root: &Path) -> Result<(), String> {
    unpack_server(root, "sshd", "openssh-server", "hosts that are set up over SSH")
}

/// Unpacks dockerd into `root`.
pub(crate) fn unpack_dockerd(root: &Path) -> Result<(), String> {
    unpack_server(root, "dockerd", "docker.io", "a Docker to migrate from")
}

/// Unpacks ufw and firewalld into `root`. They are not installed, because they would filter the packets of this machine.
pub(crate) fn unpack_firewalls(root: &Path) -> Result<(), String> {
    unpack_packages(root, &["ufw", "firewalld"], "hosts with a firewall")
}

/// Unpacks a server into `root`, unless this machine has its program. It is not installed, because it would start on this machine.
fn unpack_server(root: &Path, server: &str, package: &str, why: &str) -> Result<(), String> {
    if program(server).is_some() { Ok(()) } else { unpack_packages(root, &[package], why) }
}

/// Unpacks packages into `root`, unless it exists.
fn unpack_packages(root: &Path, packages: &[&str], why: &str) -> Result<(), String> {
    let package = packages.join(", ");
    if root.exists() {
        return Ok(());
    }
    if program("apt-get").is_none() || !is_root() {
        println!("not root, or no apt-get here: tests that need {package} will be skipped");
        return Ok(());
    }
    println!("missing: {package} ({why})");
    let work = root.with_extension("new");
    let fail = |e: std::io::Error| format!("unpack {package} into {}: {e}", root.display());
    if work.exists() {
        std::fs::remove_dir_all(&work).map_err(fail)?;
    }
    std::fs::create_dir_all(work.join("archives/partial")).map_err(fail)?;
    let cache = format!("-oDir::Cache={}", work.display());
    // Libraries that this machine lacks are also downloaded.
    let install = ["install", "-y", "-qq", "--no-install-recommends", "--download-only", "--reinstall"];
    apt(&["update", "-qq"])?;
    apt(&[&[cache.as_str(), "-oAPT::Sandbox::User=root"], &install[..], packages].concat())?;
    unpack(&work.join("archives"), &work, root)
}

/// Unpacks all packages in a directory into `root`, which gets its name when it is complete. Then removes `work`.
fn unpack(packages: &Path, work: &Path, root: &Path) -> Result<(), String> {
    let fail = |e: std::io::Error| format!("unpack packages into {}: {e}", root.display());
    for file in std::fs::read_dir(packages).map_err(fail)?.flatten() {
        if file.path().extension().is_some_and(|e| e == "deb") {
            let status = Command::new("dpkg").arg("-x").arg(file.path()).arg(work.join("root")).status().map_err(fail)?;
            if !status.success() {
                return Err(format!("dpkg -x {}: {status}", file.path().display()));
            }
        }
    }
    std::fs::rename(work.join("root"), root).and_then(|()| std::fs::remove_dir_all(work)).map_err(fail)
}

fn apt(args: &[&str]) -> Result<(), String> {
    apt_in(Path::new("/"), args)
}

/// Runs `apt-get` in a directory, into which it downloads packages.
fn apt_in(directory: &Path, args: &[&str]) -> Result<(), String> {
    let status = Command::new("apt-get")
        .current_dir(directory)
        // Mirrors are sometimes busy for a moment.
        .args(["-o", "Acquire::Retries=5"])
        .args(args)
        .env("RUNLEVEL", "1")
        .env("DEBIAN_FRONTEND", "noninteractive")
        .status()
        .map_err(|e| format!("run apt-get: {e}"))?;
    if status.success() { Ok(()) } else { Err(format!("apt-get {}: {status}", args.join(" "))) }
}

/// Keeps installed packages from starting their services for as long as this value exists.
struct NoServices {
    made: bool,
}

impl NoServices {
    const FILE: &str = "/usr/sbin/policy-rc.d";

    fn begin() -> Result<Self, String> {
        let fail = |e: std::io::Error| format!("write {}: {e}", Self::FILE);
        // An existing file belongs to the machine's administrator and stays.
        if Path::new(Self::FILE).exists() {
            return Ok(Self { made: false });
        }
        std::fs::write(Self::FILE, "#!/bin/sh\nexit 101\n").map_err(fail)?;
        std::fs::set_permissions(Self::FILE, std::fs::Permissions::from_mode(0o755)).map_err(fail)?;
        Ok(Self { made: true })
    }
}

impl Drop for NoServices {
    fn drop(&mut self) {
        if self.made {
            // There is no better way to handle a failure here; a file that stays behind is visible.
            let _ = std::fs::remove_file(Self::FILE);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_found_by_name() {
        assert!(program("sh").is_some_and(|p| p.is_absolute()));
        assert_eq!(program("no-such-program-anywhere"), None);
    }
}
