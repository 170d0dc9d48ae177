//! Builds the static binary for an architecture. `cargo xtask cross` checks that the one for the other architecture runs in an emulator.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use crate::architecture::Architecture;
use crate::build::BuildProfile;
use crate::workspace::{Workspace, call, cargo, exit_code, passes};
use crate::{package, packages};

/// Part of the usage of `cargo xtask`.
pub(crate) const USAGE: &str =
    "  cross ARCH [--check]   package an unoptimised binary for another architecture, and run its `skep version` in an emulator
                         --check     only check that the code compiles
";

/// Options for the shortest build. Unlike a profile, they do not apply to macros and build scripts, which therefore remain those of
/// `cargo build`.
const UNOPTIMISED: [&str; 4] = ["-Copt-level=0", "-Cdebuginfo=0", "-Cdebug-assertions=off", "-Cstrip=symbols"];

/// Option for a program that contains the C library. It is position-independent where Rust supports both together, as on x86-64.
const STATIC: &str = "-Ctarget-feature=+crt-static";

/// Builds the binary and runs it.
pub(crate) fn run(options: &[&str]) -> Result<ExitCode, String> {
    let ([name] | [name, "--check"]) = options else { return Err(format!("usage: cargo xtask TASK\n\n{USAGE}")) };
    let architecture = Architecture::parse(name)?;
    if architecture == Architecture::HOST {
        return Err(format!("cross-compile for {name}: this machine has that architecture: use `cargo build`"));
    }
    let workspace = Workspace::read()?;
    if options.contains(&"--check") {
        return check(&workspace, architecture);
    }
    let binary = build(&workspace, architecture, BuildProfile::Debug)?;
    let binary = unpack_package(&workspace, &binary)?;
    // The daemon needs a kernel of its architecture. Without a daemon, the command describes the client and then fails.
    let socket = format!("unix://{}", binary.with_file_name("absent.sock").display());
    let mut command = architecture.command(&binary);
    let output = command.args(["--host", &socket, "version"]).output().map_err(|e| format!("run {command:?}: {e}"))?;
    let client = String::from_utf8_lossy(&output.stdout);
    let error = String::from_utf8_lossy(&output.stderr);
    print!("{client}");
    let platform = format!("linux/{}", architecture.debian());
    if output.status.code() == Some(1) && client.contains(&platform) && error.contains(&socket) {
        return Ok(ExitCode::SUCCESS);
    }
    Err(format!("{command:?}: expected a client for {platform} and no daemon, but it ended with {}: {error}", output.status))
}

/// Writes the Debian package of a binary and unpacks it. Returns the path of the program that it would install.
fn unpack_package(workspace: &Workspace, binary: &Path) -> Result<PathBuf, String> {
    let output = binary.with_file_name("package");
    if output.exists() {
        fs::remove_dir_all(&output).map_err(|e| format!("remove {}: {e}", output.display()))?;
    }
    let package = package::write_debian(workspace, binary, &output)?;
    call(Command::new("dpkg-deb").arg("--extract").arg(package).arg(&output))?;
    Ok(output.join("usr/bin/skep"))
}

/// Checks the types of the program for an architecture, without generating code.
fn check(workspace: &Workspace, architecture: Architecture) -> Result<ExitCode, String> {
    let flags = provide_tools(architecture)?;
    let mut command = cargo_for("check", architecture);
    command.args(["--package", "skep"]).current_dir(&workspace.root).env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
    passes(&mut command).map(exit_code)
}

/// Installs the C compiler and the standard library for another architecture. Returns the options for rustc.
fn provide_tools(architecture: Architecture) -> Result<Vec<String>, String> {
    packages::for_cross_builds(architecture)?;
    call(Command::new("rustup").args(["target", "add", architecture.target()]))?;
    let mut flags: Vec<String> = std::env::var("RUSTFLAGS").unwrap_or_default().split_whitespace().map(str::to_owned).collect();
    // These flags replace those of .cargo/config.toml.
    flags.push("--cfg=tokio_unstable".to_owned());
    Ok(flags)
}

/// Builds a statically linked binary, and returns its path.
pub(crate) fn build(workspace: &Workspace, architecture: Architecture, profile: BuildProfile) -> Result<PathBuf, String> {
    let target = architecture.target();
    let mut command = cargo_for("rustc", architecture);
    command.args(["--package", "skep", "--bin", "skep", "--profile", profile.name()]).current_dir(&workspace.root);
    let mut output = workspace.target.clone();
    // For this machine, only the last step differs from `cargo build`, so both use the same compiled crates.
    if architecture != Architecture::HOST {
        let mut flags = provide_tools(architecture)?;
        if profile == BuildProfile::Debug {
            flags.extend(UNOPTIMISED.map(str::to_owned));
        }
        command.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
        output.push(target);
    }
    if !passes(command.arg("--").args(link_options(architecture)?))? {
        let remedy = "check that the static C library is installed (Debian: libc6-dev)";
        return Err(format!("build skep for {target}: cargo rustc has failed: {remedy}"));
    }
    let binary = output.join(profile.directory()).join("skep");
    let dynamic = call(Command::new("readelf").arg("--dynamic").arg(&binary))?;
    match dynamic.lines().find(|line| line.contains("(NEEDED)")) {
        Some(line) => Err(format!("build skep for {target}: it needs a shared library: link that statically:\n{line}")),
        None => Ok(binary),
    }
}

/// Returns the options for the last step of a build, which link the C library into the binary.
fn link_options(architecture: Architecture) -> Result<Vec<String>, String> {
    let mut options = vec![STATIC.to_owned()];
    // The toolchain's own linker is faster than the GNU linker, but the default only on x86-64.
    let linker = toolchain()?.join("lib/rustlib").join(Architecture::HOST.target()).join("bin/gcc-ld");
    options.extend(["-fuse-ld=lld", &format!("-B{}", linker.display())].map(|a| format!("-Clink-arg={a}")));
    if architecture == Architecture::Arm64 {
        // The code of glibc reaches only the first 32 KiB of the global offset table, and the linker truncates larger offsets without an
        // error: the binary crashes before `main`. Entries are in the order of the libraries, so glibc must come before the crates.
        options.extend(["-lstatic=c", "-lstatic=m"].map(str::to_owned));
    }
    Ok(options)
}

/// Returns the directory of the Rust toolchain.
fn toolchain() -> Result<PathBuf, String> {
    Ok(PathBuf::from(call(Command::new("rustc").args(["--print", "sysroot"]))?.trim()))
}

/// Returns a command of cargo that compiles and links for an architecture.
fn cargo_for(subcommand: &str, architecture: Architecture) -> Command {
    let mut command = cargo();
    let (target, machine) = (architecture.target(), architecture.kernel());
    command.arg(subcommand);
    if architecture != Architecture::HOST {
        // With a target, options in `RUSTFLAGS` do not apply to macros and build scripts.
        command.args(["--target", target]);
        command.args(["--config", &format!("target.{target}.linker='{machine}-linux-gnu-gcc'")]);
    }
    command
}
