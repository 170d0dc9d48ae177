//! Provides the programs that tests run beside Skep.

use std::ffi::OsString;
use std::time::Duration;

use super::{E2E, Selection};
use crate::ui::Page;
use crate::workspace::{Workspace, call, cargo};
use crate::{cache, clients, packages};

/// The release of nextest that is installed if there is none. The newest one may need a newer compiler.
const NEXTEST: &str = "cargo-nextest@0.9.143";
/// Programs of long tests that Debian lacks. Compose is the release whose rules for files Skep follows.
const CONDA: [&str; 5] = ["docker-compose=5.5", "gitea=1.25", "postgresql=18", "rclone=1.73", "restic=0.18"];
/// Age after which the clients of sid are downloaded again. Its packages change daily.
const SID_AGE: Duration = Duration::from_secs(24 * 3600);

/// Installs nextest if the machine lacks it.
pub(super) fn provide_nextest() -> Result<(), String> {
    // Cargo also finds it in its own folder, which need not be in PATH.
    if call(cargo().args(["nextest", "--version"])).is_ok() {
        return Ok(());
    }
    eprintln!("==> installing cargo-nextest, which runs the tests");
    // Without optimisation and updates of itself, it is built in a third of the time.
    let options = ["install", "--locked", "--debug", "--no-default-features", "--features", "default-no-update", NEXTEST];
    call(cargo().args(options)).map(drop)
}

/// Refuses a disk that daemons report as almost full, because tests of hosts would wait for "No problems" until their time limit.
pub(super) fn check_space() -> Result<(), String> {
    // `.config/isolate` creates the directories of tests there.
    let dir = "/var/tmp";
    let table = call(std::process::Command::new("df").args(["--block-size=1M", "--output=used,avail"]).arg(dir))?;
    let numbers: Vec<u64> = table.split_whitespace().filter_map(|word| word.parse().ok()).collect();
    let [used, free] = numbers[..] else { return Err(format!("read the free space of {dir}: df printed {table:?}")) };
    // The limit of `skep_types::host::low_space`, with room for the files of the tests.
    let needed = ((used + free) / 10).min(20 << 10) + 1024;
    if free < needed && packages::is_root() {
        return Err(format!("test hosts: {dir} has {free} MiB free, and needs {needed}: run cargo clean, or remove the cache"));
    }
    Ok(())
}

/// Installs packages and downloads clients. Returns the variables by which the tests find them.
pub(super) fn provide(workspace: &Workspace, selection: &Selection<'_>) -> Result<Vec<(&'static str, OsString)>, String> {
    let _lock = cache::lock("tools")?;
    packages::for_isolation()?;
    if [E2E, "skep-image", "skep-linux", "skep-testkit"].iter().any(|name| selection.includes(name)) {
        packages::for_tests()?;
    }
    let mut variables = Vec::new();
    if selection.is_long && packages::program("micromamba").is_some() {
        let folder = provide_conda()?;
        if std::env::var_os("SKEP_COMPOSE").is_none() {
            variables.push(("SKEP_COMPOSE", folder.join("bin/docker-compose").into()));
        }
        variables.push(("SKEP_CONDA", folder.into()));
    }
    if !selection.includes(E2E) {
        return Ok(variables);
    }
    variables.extend(Page::install(workspace)?.map(|page| ("SKEP_NODE", page.node.into())));
    // The others are for tests of hosts.
    if !packages::is_root() {
        return Ok(variables);
    }
    variables.extend(clients::provide()?.map(|folder| ("SKEP_CLIENTS", folder.into())));
    let mut folder = |variable, name| cache::path(name).inspect(|path| variables.push((variable, path.into())));
    packages::unpack_ssh_server(&folder("SKEP_SSHD", "sshd")?)?;
    packages::unpack_dockerd(&folder("SKEP_DOCKERD", "dockerd")?)?;
    packages::unpack_firewalls(&folder("SKEP_FIREWALLS", "firewalls")?)?;
    packages::unpack_emulator(&folder("SKEP_EMULATOR", "emulator")?)?;
    let docker = folder("SKEP_DOCKER", "docker")?;
    packages::unpack_docker(&docker, packages::STABLE_CLIENTS)?;
    if selection.uses_sid {
        let sid = docker.join("sid");
        let age = sid.metadata().and_then(|folder| folder.created()).ok().and_then(|created| created.elapsed().ok());
        if sid.exists() && age.is_none_or(|age| age > SID_AGE) {
            std::fs::remove_dir_all(&sid).map_err(|e| format!("remove {}: {e}", sid.display()))?;
        }
        packages::unpack_docker(&docker, "sid")?;
    }
    Ok(variables)
}

/// Downloads the programs of conda-forge, and returns their folder.
pub(crate) fn provide_conda() -> Result<std::path::PathBuf, String> {
    let folder = cache::path(&format!("conda-{}", cache::key(CONDA)))?;
    let done = folder.join("installed");
    if !done.exists() {
        let mut download = std::process::Command::new("micromamba");
        call(download.args(["create", "--quiet", "--yes", "--channel", "conda-forge", "--prefix"]).arg(&folder).args(CONDA))?;
        std::fs::write(&done, "").map_err(|e| format!("write {}: {e}", done.display()))?;
    }
    Ok(folder)
}
