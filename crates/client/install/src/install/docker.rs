//! `install --as-docker`: Docker's command, unit and socket on a host without Docker.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use skep_cli::app::Failure;
use skep_cli::output::human::cause;

use super::{Changes, SOCKET, unit};

/// Places of Docker's daemon.
const DAEMONS: [&str; 4] = ["/usr/bin/dockerd", "/usr/sbin/dockerd", "/usr/local/bin/dockerd", "/snap/bin/dockerd"];
/// Places of Docker's client.
const CLIENTS: [&str; 3] = ["/usr/bin/docker", "/bin/docker", "/snap/bin/docker"];
/// Places of Docker's unit.
const UNITS: [&str; 2] = ["/usr/lib/systemd/system/docker.service", "/lib/systemd/system/docker.service"];
/// Directories of drop-ins, which change Docker's unit and stay when Docker is removed.
const DROP_INS: [&str; 3] = [
    "/etc/systemd/system/docker.service.d",
    "/run/systemd/system/docker.service.d",
    "/usr/lib/systemd/system/docker.service.d",
];
/// Configuration of the daemon.
const CONFIGURATION: &str = "/etc/docker/daemon.json";
/// Links that `install --as-docker` creates, with their targets.
pub(super) const LINKS: [(&str, &str); 2] =
    [("/usr/local/bin/docker", "skep"), ("/etc/systemd/system/docker.service", "skep.service")];

/// Returns the first of these files that is not Skep under another name.
fn other<'a>(places: &[&'a str]) -> Option<&'a str> {
    let is_other = |path: &&&str| fs::canonicalize(path).is_ok_and(|path| path.file_name().is_some_and(|name| name != "skep"));
    places.iter().find(is_other).copied()
}

/// Returns the first drop-in of Docker's unit that starts another program. It would apply to Skep, because `docker.service` becomes a name
/// of its unit.
fn foreign_drop_in(places: &[&Path]) -> Option<PathBuf> {
    let starts_other = |path: &PathBuf| {
        let text = fs::read_to_string(path).unwrap_or_default();
        let commands = text.lines().filter_map(|line| line.trim().strip_prefix("ExecStart=")?.split_whitespace().next());
        let mut programs =
            commands.filter_map(|program| Path::new(program.trim_start_matches(['-', '@', ':', '+', '!'])).file_name());
        programs.any(|name| name != "skep")
    };
    let files = places.iter().flat_map(|place| fs::read_dir(place).into_iter().flatten().flatten().map(|entry| entry.path()));
    let mut files: Vec<PathBuf> = files.filter(|path| path.extension().is_some_and(|end| end == "conf")).collect();
    files.sort();
    files.into_iter().find(starts_other)
}

/// Fails if this host has Docker's daemon, or settings of its unit with which Skep could not start.
pub(super) fn check() -> Result<(), Failure> {
    if let Some(path) = foreign_drop_in(&DROP_INS.map(Path::new)) {
        return Err(Failure::new(format!(
            "--as-docker: {} replaces the command of docker.service, so Skep could not start under this name: remove the file, then run \
             this command again. Skep reads its settings from {CONFIGURATION}",
            path.display()
        )));
    }
    match other(&DAEMONS) {
        None => Ok(()),
        Some(path) => Err(Failure::new(format!(
            "--as-docker: this host has Docker ({path}), which Skep does not replace: remove Docker first, or install without --as-docker"
        ))),
    }
}

/// Returns the options with which the daemon also listens on Docker's socket. A configuration with `hosts` has precedence,
/// because the daemon does not accept both.
pub(super) fn hosts() -> Vec<(&'static str, String)> {
    let text = fs::File::open(CONFIGURATION).and_then(skep_cli::options::read_text).unwrap_or_default();
    let configuration: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
    if !configuration["hosts"].is_null() {
        return Vec::new();
    }
    [SOCKET, "/var/run/docker.sock"].map(|socket| ("--host", format!("unix://{socket}"))).into()
}

/// Creates the links. Existing programs and units that Skep did not create are kept.
pub(super) fn link(changes: &mut Changes) -> Result<(), Failure> {
    for (path, target) in LINKS {
        let others: &[&str] = if path.ends_with(".service") { &UNITS } else { &CLIENTS };
        if Path::new(path).symlink_metadata().is_ok() || other(others).is_some() {
            continue;
        }
        if path == LINKS[1].0 && !Path::new(unit::UNIT).exists() {
            continue;
        }
        symlink(target, path).map_err(|e| Failure::new(format!("link {path}: {}: create it with 'ln -s'", cause(&e))))?;
        changes.add(&format!("Linked {path} to {target}"))?;
    }
    Ok(())
}

/// True if the path is a link that Skep created.
pub(super) fn is_own_link(path: &str, target: &str) -> bool {
    fs::read_link(path).is_ok_and(|found| found == Path::new(target))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_drop_ins_with_another_program_are_in_the_way() {
        let dir = tempfile::tempdir().unwrap();
        let found = || foreign_drop_in(&[dir.path(), Path::new("/does/not/exist")]);
        let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).unwrap();
        write("proxy.conf", "[Service]\nEnvironment=HTTP_PROXY=http://proxy:3128\nExecStart=\n");
        write("own.conf", "[Service]\nExecStart=\nExecStart=/usr/bin/skep daemon\n");
        write("other.txt", "ExecStart=/usr/bin/dockerd\n");
        assert_eq!(found(), None);
        write("override.conf", "[Service]\nExecStart=\nExecStart=-/usr/bin/dockerd -H fd://\n");
        assert_eq!(found(), Some(dir.path().join("override.conf")));
    }
}
