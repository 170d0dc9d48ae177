//! `cargo xtask package`: writes a Debian package and an archive for other distributions.
//!
//! The released binary is linked statically, so that it runs with every C library and with none.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use crate::architecture::Architecture;
use crate::build::{BuildProfile, build, stripped};
use crate::workspace::{Workspace, call};
use crate::{cross, packages};

/// Part of the usage of `cargo xtask`.
pub(crate) const USAGE: &str = "  package [--debug] [--target ARCH]
                         write packages to target/package; --debug packages the debug build. ARCH is x86_64 or aarch64, by default
                         that of this machine
  package --binary FILE --output DIR
                         package an existing binary
";

/// Shells with the places of their completions in the Debian package.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "usr/share/bash-completion/completions/skep"),
    ("zsh", "usr/share/zsh/vendor-completions/_skep"),
    ("fish", "usr/share/fish/vendor_completions.d/skep.fish"),
];
/// Scripts that dpkg runs.
const SCRIPTS: [&str; 3] = ["postinst", "prerm", "postrm"];

/// Compression of the packages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PackageCompression {
    /// For tests.
    Fast,
    /// For releases.
    Small,
}

/// A binary to package.
struct PackagedBinary<'a> {
    path: &'a Path,
    architecture: Architecture,
    version: String,
}

impl<'a> PackagedBinary<'a> {
    /// Reads the architecture and the version of a binary.
    fn read(path: &'a Path) -> Result<Self, String> {
        let architecture = Architecture::of(path)?;
        packages::for_programs(architecture)?;
        let line = call(architecture.command(path).arg("--version"))?;
        // "skep version 0.1.0, commands …"
        let version = line.split([' ', ',']).nth(2).ok_or_else(|| format!("{}: unknown version {line:?}", path.display()))?;
        Ok(Self { path, architecture, version: version.to_owned() })
    }

    /// Returns a command that runs the binary.
    fn command(&self) -> Command {
        self.architecture.command(self.path)
    }

    /// Returns the end of the name of its Debian package.
    fn debian_suffix(&self) -> String {
        format!("_{}.deb", self.architecture.debian())
    }
}

/// Builds the binary and writes the packages.
pub(crate) fn run(options: &[&str]) -> Result<ExitCode, String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap_or(Path::new("."));
    let (profile, architecture) = match options {
        [] => (BuildProfile::Release, Architecture::HOST),
        ["--debug"] => (BuildProfile::Debug, Architecture::HOST),
        ["--target", name] => (BuildProfile::Release, Architecture::parse(name)?),
        ["--debug", "--target", name] | ["--target", name, "--debug"] => (BuildProfile::Debug, Architecture::parse(name)?),
        ["--binary", binary, "--output", output] => {
            return write(root, Path::new(binary), Path::new(output), PackageCompression::Fast);
        }
        _ => return Err(format!("usage: cargo xtask TASK\n\n{USAGE}")),
    };
    let workspace = Workspace::read()?;
    let (binary, compression) = match profile {
        BuildProfile::Debug => (debug_binary(&workspace, architecture)?, PackageCompression::Fast),
        BuildProfile::Fast | BuildProfile::Release => {
            report("compiling Skep: the first time, this takes about half an hour on two cores");
            (cross::build(&workspace, architecture, profile)?, PackageCompression::Small)
        }
    };
    write(root, &binary, &workspace.target.join("package"), compression)
}

/// Builds the debug binary.
pub(crate) fn debug_binary(workspace: &Workspace, architecture: Architecture) -> Result<PathBuf, String> {
    if architecture != Architecture::HOST {
        return cross::build(workspace, architecture, BuildProfile::Debug);
    }
    stripped(&build(workspace, "skep", BuildProfile::Debug)?)
}

/// Writes the Debian package of a binary to a directory, for tests. Returns its path.
pub(crate) fn write_debian(workspace: &Workspace, binary: &Path, output: &Path) -> Result<PathBuf, String> {
    let work = output.join("work");
    let (package, _) = debian(&workspace.root, &PackagedBinary::read(binary)?, &work, output, PackageCompression::Fast)?;
    fs::remove_dir_all(&work).map_err(|e| format!("remove {}: {e}", work.display()))?;
    Ok(package)
}

/// Prints the current step. Packing takes long enough to look like a hang.
fn report(step: &str) {
    eprintln!("==> {step}");
}

/// Writes a file below a new directory.
fn put(path: &Path, contents: impl AsRef<[u8]>, mode: u32) -> Result<(), String> {
    let fail = |e: std::io::Error| format!("write {}: {e}", path.display());
    fs::create_dir_all(path.parent().unwrap_or(path)).map_err(fail)?;
    fs::write(path, contents).map_err(fail)?;
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).map_err(fail)
}

/// Copies a file into a new directory.
fn copy(from: &Path, to: &Path, mode: u32) -> Result<(), String> {
    let fail = |e: std::io::Error| format!("copy {} to {}: {e}", from.display(), to.display());
    fs::create_dir_all(to.parent().unwrap_or(to)).map_err(fail)?;
    fs::copy(from, to).map_err(fail)?;
    fs::set_permissions(to, fs::Permissions::from_mode(mode)).map_err(fail)
}

/// Writes both packages to a directory and prints their sizes.
fn write(root: &Path, binary: &Path, output: &Path, compression: PackageCompression) -> Result<ExitCode, String> {
    let binary = &PackagedBinary::read(binary)?;
    let machine = binary.architecture.kernel();
    let work = output.join("work");
    let fail = |e: std::io::Error| format!("prepare {}: {e}", output.display());
    if work.exists() {
        // Left by an interrupted run.
        fs::remove_dir_all(&work).map_err(fail)?;
    }
    fs::create_dir_all(&work).map_err(fail)?;
    for entry in fs::read_dir(output).map_err(fail)?.flatten() {
        // Packages of earlier versions would be installed by mistake. Those of the other architecture stay.
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with("skep")
            && (name.ends_with(&binary.debian_suffix()) || name.ends_with(&format!("-{machine}.tar.xz")))
        {
            fs::remove_file(entry.path()).map_err(fail)?;
        }
    }
    report(&format!("packing skep {} ({machine}) for Debian and for other distributions", binary.version));
    // Compression keeps one core busy for each package.
    let packages = std::thread::scope(|scope| {
        let debian = scope.spawn(|| debian(root, binary, &work, output, compression));
        let archive = archive(root, binary, &work, output, compression);
        let debian = debian.join().map_err(|_| "write the Debian package: the thread panicked".to_owned())?;
        Ok::<_, String>([debian?, archive?])
    })?;
    fs::remove_dir_all(&work).map_err(fail)?;
    for (package, installed) in packages {
        let size = package.metadata().map_err(fail)?.len();
        println!("{}: {:.1} MB, installs {:.1} MB", package.display(), size as f64 / 1e6, installed as f64 / 1e6);
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the total size of the files in a directory.
fn size(dir: &Path) -> Result<u64, String> {
    let fail = |e: std::io::Error| format!("measure {}: {e}", dir.display());
    let mut total = 0;
    for entry in fs::read_dir(dir).map_err(fail)? {
        let entry = entry.map_err(fail)?;
        let meta = entry.metadata().map_err(fail)?;
        total += if meta.is_dir() { size(&entry.path())? } else { meta.len() };
    }
    Ok(total)
}

/// Writes the Debian package. Returns its path and the size of what it installs.
fn debian(
    root: &Path,
    binary: &PackagedBinary<'_>,
    work: &Path,
    output: &Path,
    compression: PackageCompression,
) -> Result<(PathBuf, u64), String> {
    let (tree, version) = (work.join("debian"), &binary.version);
    copy(binary.path, &tree.join("usr/bin/skep"), 0o755)?;
    let unit = root.join("packaging/skep.service");
    let unit = fs::read_to_string(&unit).map_err(|e| format!("read {}: {e}", unit.display()))?;
    put(&tree.join("usr/lib/systemd/system/skep.service"), unit.replace("/usr/local/bin/skep", "/usr/bin/skep"), 0o644)?;
    for (shell, place) in COMPLETIONS {
        put(&tree.join(place), call(binary.command().args(["completion", shell]))?, 0o644)?;
    }
    let pages = tree.join("usr/share/man/man1");
    call(binary.command().arg("man").arg(&pages))?;
    call(Command::new("gzip").args(["--best", "--no-name", "--recursive"]).arg(&pages))?;
    copy(&root.join("LICENSE"), &tree.join("usr/share/doc/skep/copyright"), 0o644)?;
    let installed = size(&tree)?;
    let control = format!(
        "Package: skep\nVersion: {version}\nArchitecture: {}\nMaintainer: The Skep maintainers\nSection: admin\n\
         Priority: optional\nRecommends: ca-certificates, tzdata\nInstalled-Size: {}\nDescription: Docker Swarm and its container engine in one binary\n \
         Serves the Docker Engine API. Can be installed next to Docker.\n",
        binary.architecture.debian(),
        installed.div_ceil(1024)
    );
    put(&tree.join("DEBIAN/control"), control, 0o644)?;
    for script in SCRIPTS {
        copy(&root.join("packaging/debian").join(script), &tree.join("DEBIAN").join(script), 0o755)?;
    }
    let package = output.join(format!("skep_{version}{}", binary.debian_suffix()));
    let method = if compression == PackageCompression::Small { "-Zxz" } else { "-Znone" };
    call(Command::new("dpkg-deb").args([method, "--root-owner-group", "--build"]).args([&tree, &package]))?;
    Ok((package, installed))
}

/// Writes the archive for other distributions. Returns its path and the size of its files.
fn archive(
    root: &Path,
    binary: &PackagedBinary<'_>,
    work: &Path,
    output: &Path,
    compression: PackageCompression,
) -> Result<(PathBuf, u64), String> {
    let name = format!("skep-{}-linux-{}", binary.version, binary.architecture.kernel());
    let tree = work.join(&name);
    copy(binary.path, &tree.join("skep"), 0o755)?;
    copy(&root.join("packaging/skep.service"), &tree.join("skep.service"), 0o644)?;
    copy(&root.join("LICENSE"), &tree.join("LICENSE"), 0o644)?;
    for (shell, _) in COMPLETIONS {
        put(&tree.join("completions").join(shell), call(binary.command().args(["completion", shell]))?, 0o644)?;
    }
    call(binary.command().arg("man").arg(tree.join("man/man1")))?;
    let package = output.join(format!("{name}.tar.xz"));
    let level = if compression == PackageCompression::Small { "-6" } else { "-0" };
    let mut tar = Command::new("tar");
    tar.args(["--owner=0", "--group=0", "--numeric-owner", "--xz", "--create", "--file"]).arg(&package);
    call(tar.arg("--directory").arg(work).arg(&name).env("XZ_OPT", format!("{level} --threads=2")))?;
    Ok((package, size(&tree)?))
}
