//! `uninstall`: removes everything that Skep has created on this host, and its data only on request.

use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use futures_util::StreamExt;
use rustix::fs::{FlockOperation, flock};
use serde_json::Value;
use skep_cli::app::{App, Failure};
use skep_cli::client::{Client, escape};
use skep_cli::grammar::Matches;
use skep_cli::output::{human::cause, print};
use skep_cli::terminal::require_yes;

use super::swarm::Membership;
use super::{
    Changes, DATA_ROOT, EXEC_ROOT, PROGRAM, SOCKET, daemon, docker, files, is_packaged, require_root, systemd, unit, wait,
};

/// Number of containers that are removed at the same time.
const PARALLEL: usize = 16;
/// Time limit for the daemon to end.
const STOP_LIMIT: Duration = Duration::from_secs(120);

pub(super) async fn uninstall(_: &App, matches: &Matches) -> Result<u8, Failure> {
    require_root()?;
    let keep_data = crate::keeps_data(matches)?;
    let client = daemon();
    let info = client.call("GET", "/info", None).await.ok();
    let places = [PROGRAM, unit::UNIT, EXEC_ROOT, DATA_ROOT];
    if info.is_none() && !is_packaged() && !places.iter().any(|path| Path::new(path).exists()) {
        print("Skep is not installed on this host\n")?;
        return Ok(0);
    }
    require_yes(matches.on("force"), &warning(info.as_ref(), keep_data))?;
    let mut changes = Changes::default();
    if let Some(info) = &info {
        if let Some(membership) = Membership::of(info) {
            membership.leave(&client, &mut changes).await?;
        }
        remove_containers(&client, keep_data, &mut changes).await?;
    }
    stop(&mut changes).await?;
    // Does nothing if there is no playground. Later, the program that could remove it would be gone.
    run_own(&["playground", "down"], "remove the playground")?;
    run_own(&["leftovers", EXEC_ROOT, DATA_ROOT], "remove networks and mounts")?;
    changes.add("Removed networks, firewall tables and mounts")?;
    remove_files(keep_data, &mut changes)?;
    let root = info.as_ref().and_then(|info| info["DockerRootDir"].as_str()).unwrap_or(DATA_ROOT);
    finish(root, keep_data)
}

fn containers(number: u64) -> String {
    format!("{number} container{}", if number == 1 { "" } else { "s" })
}

/// Describes what is removed.
fn warning(info: Option<&Value>, keep_data: bool) -> String {
    let mut text = "WARNING! This removes from this host:\n  - the program and its service\n".to_owned();
    if let Some(info) = info {
        let count = |key: &str| info[key].as_u64().unwrap_or(0);
        text += &format!("  - {}, {} of them running\n", containers(count("Containers")), count("ContainersRunning"));
        text += &Membership::of(info).map_or_else(String::new, |membership| format!("  - {}\n", membership.warning()));
    }
    if !keep_data {
        text += &format!("  - all images, volumes and other data in {DATA_ROOT}\n");
    }
    text
}

/// Removes all containers. If the data is kept, they are stopped gracefully, so that they can save their state.
async fn remove_containers(client: &Client, keep_data: bool, changes: &mut Changes) -> Result<(), Failure> {
    let listed = client.call("GET", "/containers/json?all=1", None).await?;
    let ids: Vec<&str> = listed.as_array().into_iter().flatten().filter_map(|c| c["Id"].as_str()).collect();
    let remove = async |id: &str| {
        let path = format!("/containers/{}", escape(id));
        // The next step kills containers that cannot be removed.
        if keep_data {
            let _ = client.call("POST", &format!("{path}/stop"), None).await;
        }
        let _ = client.call("DELETE", &format!("{path}?force=1&v={}", u8::from(!keep_data)), None).await;
    };
    futures_util::stream::iter(&ids).for_each_concurrent(PARALLEL, |id| remove(id)).await;
    if ids.is_empty() { Ok(()) } else { changes.add(&format!("Removed {}", containers(ids.len() as u64))) }
}

/// True if no daemon uses the host's files.
fn has_ended() -> bool {
    let lock = std::fs::File::open(Path::new(EXEC_ROOT).join("daemon.lock"));
    !lock.is_ok_and(|lock| flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err())
}

/// Stops the service, or a daemon that another program has started.
async fn stop(changes: &mut Changes) -> Result<(), Failure> {
    let was_running = !has_ended();
    let own = std::fs::read_to_string(unit::UNIT).is_ok_and(|text| unit::is_own(&text));
    if systemd::is_running() && (own || is_packaged()) {
        systemd::systemctl(&["disable", "--now", systemd::SERVICE])?;
    }
    if !has_ended() {
        let process =
            UnixStream::connect(SOCKET).ok().and_then(|s| rustix::net::sockopt::socket_peercred(&s).ok()).map(|c| c.pid);
        // Process 1 is systemd, if it has opened the socket.
        if let Some(process) = process.filter(|process| !process.is_init()) {
            // The process may have ended in the meantime.
            let _ = rustix::process::kill_process(process, rustix::process::Signal::TERM);
        }
        if !wait(STOP_LIMIT, async || has_ended()).await {
            let next = "stop it, then run this command again";
            return Err(Failure::new(format!("stop the daemon of {EXEC_ROOT}: it is still running: {next}")));
        }
    }
    if was_running { changes.add("Stopped the daemon") } else { Ok(()) }
}

/// Runs another command of this program, which has parts that the client lacks.
fn run_own(args: &[&str], operation: &str) -> Result<(), Failure> {
    let output = Command::new("/proc/self/exe").args(args).output();
    let output = output.map_err(|e| Failure::new(format!("{operation}: {}", cause(&e))))?;
    if output.status.success() {
        return Ok(());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    let next = "No data was deleted. Restart the host, then run this command again";
    Err(Failure::new(format!("{operation}:\n{}\n{next}", errors.trim())))
}

fn remove_files(keep_data: bool, changes: &mut Changes) -> Result<(), Failure> {
    let mut paths: Vec<&str> =
        docker::LINKS.iter().filter(|(path, to)| docker::is_own_link(path, to)).map(|(path, _)| *path).collect();
    if std::fs::read_to_string(unit::UNIT).is_ok_and(|text| unit::is_own(&text)) {
        paths.push(unit::UNIT);
    }
    paths.push(EXEC_ROOT);
    if !keep_data {
        paths.push(DATA_ROOT);
    }
    // The program is last, so that it can be run again after a failure.
    paths.push(PROGRAM);
    let mut removed = Vec::new();
    for path in paths {
        if files::remove(Path::new(path))? {
            removed.push(path);
        }
    }
    if systemd::is_running() {
        systemd::systemctl(&["daemon-reload"])?;
    }
    if removed.is_empty() { Ok(()) } else { changes.add(&format!("Removed {}", removed.join(", "))) }
}

/// Names everything that stays.
fn finish(data_root: &str, keep_data: bool) -> Result<u8, Failure> {
    if keep_data || data_root != DATA_ROOT {
        print(&format!("Images, volumes and other data remain in {data_root}. To remove them: rm -r {data_root}\n"))?;
    }
    if Path::new(unit::UNIT).exists() {
        print(&format!("{} remains: it is not from Skep\n", unit::UNIT))?;
    }
    if is_packaged() {
        print("The package remains. To remove it: apt-get purge skep\n")?;
    } else {
        print("Skep is uninstalled\n")?;
    }
    Ok(0)
}
