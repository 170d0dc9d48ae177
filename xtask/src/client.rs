//! `cargo xtask client`: builds the client for macOS and Windows on Linux, and tests the one for Windows under Wine.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use crate::workspace::{Workspace, call, cargo, read, succeed, write};
use crate::{cache, packages, test};

/// Part of the usage of `cargo xtask`.
pub(crate) const USAGE: &str = "  client macos           build the client for macOS on arm64, without running it
  client windows         build the client for Windows, and test it under Wine
";

const MACOS: &str = "aarch64-apple-darwin";
/// MinGW can link this target. The usual one, `msvc`, needs Microsoft's libraries.
const WINDOWS: &str = "x86_64-pc-windows-gnu";
/// The crates with code for other systems.
const CRATES: [&str; 5] = ["skep", "skep-archive", "skep-cli", "skep-compose", "skep-install"];
/// The tests that need no daemon, as arguments of `cargo test`. The release workflow runs the same ones on the real systems.
const TESTS: [&str; 2] = ["--package skep --test client", "--package skep-archive --lib local::"];
/// Zig's own package on PyPI. It is a C compiler that includes the interface of the C library of macOS.
const ZIG: &str = "ziglang==0.13.0";
/// Calls Zig, which has its own option for the target.
const COMPILER: &str = r#"#!/bin/bash
arguments=()
while [ $# -gt 0 ]; do
    case $1 in
        -arch) shift ;;
        --target=*) ;;
        *) arguments+=("$1") ;;
    esac
    shift
done
exec "$(dirname "$0")/ziglang/zig" cc -target aarch64-macos -mcpu=apple_m1 -fno-sanitize=undefined "${arguments[@]}"
"#;

/// The one function of `bcryptprimitives.dll` that Rust's standard library calls. Wine 8.0 of Debian 12 lacks this library.
const RANDOM: &str = "#include <windows.h>
#include <ntsecapi.h>
__declspec(dllexport) BOOL WINAPI ProcessPrng(PBYTE data, SIZE_T size) { return RtlGenRandom(data, size); }
";

/// Builds and checks the client for a system.
pub(crate) fn run(options: &[&str]) -> Result<ExitCode, String> {
    match options {
        ["macos"] => macos(&Workspace::read()?),
        ["windows"] => windows(&Workspace::read()?),
        _ => Err(format!("usage: cargo xtask TASK\n\n{USAGE}")),
    }
}

fn cargo_for(workspace: &Workspace, subcommand: &str, target: &str) -> Command {
    let mut command = cargo();
    command.args([subcommand, "--locked", "--target", target]).current_dir(&workspace.root);
    command
}

/// Runs Clippy and builds the program. `tools` are variables that select the C compiler.
fn build(workspace: &Workspace, target: &str, tools: &[(&str, PathBuf)]) -> Result<(), String> {
    call(Command::new("rustup").args(["target", "add", target]))?;
    let mut clippy = cargo_for(workspace, "clippy", target);
    clippy.args(CRATES.iter().flat_map(|name| ["--package", name])).args(["--no-deps", "--", "-D", "warnings"]);
    succeed(clippy.envs(tools.to_vec()))?;
    succeed(cargo_for(workspace, "build", target).args(["--package", "skep"]).envs(tools.to_vec()))
}

fn macos(workspace: &Workspace) -> Result<ExitCode, String> {
    let zig = provide_zig()?;
    let tools = [
        ("CC_aarch64_apple_darwin", zig.join("cc")),
        ("AR_aarch64_apple_darwin", zig.join("ar")),
        ("CARGO_TARGET_AARCH64_APPLE_DARWIN_LINKER", "rust-lld".into()),
        // The linker looks for libraries below it.
        ("SDKROOT", zig.clone()),
        ("ZIG_GLOBAL_CACHE_DIR", zig.join("cache")),
    ];
    build(workspace, MACOS, &tools).map(|()| ExitCode::SUCCESS)
}

/// Downloads Zig. Returns a directory with the programs `cc` and `ar`, and the libraries in `usr/lib`.
fn provide_zig() -> Result<PathBuf, String> {
    let _lock = cache::lock("zig")?;
    let folder = cache::path(&format!("zig-{}", cache::key((ZIG, COMPILER))))?;
    if folder.join("cc").exists() {
        return Ok(folder);
    }
    packages::for_macos()?;
    cache::empty(&folder)?;
    call(Command::new("python3").args(["-m", "pip", "install", "--quiet", ZIG, "--target"]).arg(&folder))?;
    let system = read(&folder.join("ziglang/lib/libc/darwin/libSystem.tbd"))?;
    // On macOS, the first three are one library. The crate `libc` names the last one, but nothing calls it.
    for name in ["System", "c", "m", "iconv"] {
        write(&folder.join(format!("usr/lib/lib{name}.tbd")), &system)?;
    }
    for (name, script) in [("ar", "#!/bin/sh\nexec \"$(dirname \"$0\")/ziglang/zig\" ar \"$@\"\n"), ("cc", COMPILER)] {
        let path = folder.join(name);
        write(&path, script)?;
        std::fs::set_permissions(&path, PermissionsExt::from_mode(0o755))
            .map_err(|e| format!("write {}: {e}", path.display()))?;
    }
    Ok(folder)
}

fn windows(workspace: &Workspace) -> Result<ExitCode, String> {
    packages::for_windows()?;
    build(workspace, WINDOWS, &[])?;
    let output = workspace.target.join(WINDOWS);
    let prefix = output.join("wine");
    let libraries = output.join("debug");
    write(&output.join("random.c"), RANDOM)?;
    let mut compiler = Command::new("x86_64-w64-mingw32-gcc");
    call(compiler.args(["-shared", "random.c", "-o"]).arg(libraries.join("bcryptprimitives.dll")).current_dir(&output))?;
    let tested = TESTS.iter().try_for_each(|arguments| {
        let mut test = cargo_for(workspace, "test", WINDOWS);
        test.args(arguments.split(' ')).env("CARGO_TARGET_X86_64_PC_WINDOWS_GNU_RUNNER", "wine");
        succeed(test.env("WINEPREFIX", &prefix).env("WINEPATH", &libraries).env("WINEDEBUG", "-all"))
    });
    // The server of this prefix outlives its last program by some seconds.
    call(Command::new("wineserver").arg("--wait").env("WINEPREFIX", &prefix))?;
    cache::empty(&prefix)?;
    tested?;
    let client = output.join("debug/skep.exe").display().to_string();
    test::run_with(&["-p", test::E2E, "--run-ignored=only", "windows::"], &[("SKEP_WINDOWS_CLIENT", &client)])
}
