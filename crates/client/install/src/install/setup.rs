//! `install`: binary, group, unit and links. Each step is skipped if it is already done.

use std::path::Path;
use std::time::Duration;

use skep_cli::app::{App, Failure};
use skep_cli::client::Client;
use skep_cli::grammar::Matches;
use skep_cli::output::{human::cause, print, warn};

use super::join::Join;
use super::unit::UnitOutcome;
use super::{Changes, PACKAGED, PROGRAM, SOCKET, daemon, docker, files, is_packaged, require_root, systemd, unit, wait};
use crate::release::FormerDaemon;

/// Time limit for a daemon that systemd has started.
const START_LIMIT: Duration = Duration::from_secs(120);
/// The former binary, which `host upgrade` installs again on a host whose upgrade has failed.
const KEPT: &str = "/usr/local/bin/skep.before";
/// Group whose members may use the daemon unless another one is specified.
const GROUP: &str = "docker";

pub(super) async fn install(_: &App, matches: &Matches) -> Result<u8, Failure> {
    require_root()?;
    let join = Join::read(matches)?;
    if matches.on("as-docker") {
        docker::check()?;
    }
    let hosts = if matches.on("as-docker") { docker::hosts() } else { Vec::new() };
    let mut options = Vec::from_iter(matches.text("group").map(|group| ("--group", group)));
    options.extend(hosts.iter().map(|(name, host)| (*name, host.as_str())));
    let has_systemd = systemd::is_running();
    if has_systemd {
        unit::check(Path::new(unit::UNIT), &options)?;
    }
    let client = daemon();
    let was_running = client.ping().await.is_ok();
    // An installation must be able to replace a daemon that does not work.
    let former = FormerDaemon::read(&client).await.ok();
    if !std::env::current_exe().is_ok_and(|own| own == Path::new(KEPT)) {
        former.iter().try_for_each(FormerDaemon::check)?;
    }
    let mut changes = Changes::default();
    let program = install_program(&mut changes)?;
    let group = matches.text("group").unwrap_or(GROUP);
    if files::create_group(group)? {
        changes.add(&format!("Created the group {group}"))?;
    }
    // A new binary or unit takes effect with a restart.
    let mut is_outdated = changes.0 > 0;
    if has_systemd {
        is_outdated |= install_unit(program, &options, &mut changes)?;
    }
    if matches.on("as-docker") {
        docker::link(&mut changes)?;
    }
    if !has_systemd && !was_running {
        let next = if join.is_some() { "\nThen run this command again to join the swarm." } else { "" };
        print(&format!("This host has no systemd. Start the daemon from your init system, as root: {program} daemon{next}\n"))?;
        return Ok(u8::from(join.is_some()));
    }
    if has_systemd {
        start(was_running, is_outdated, &mut changes).await?;
        if is_outdated
            && let Some(former) = former
            && let Some(backup) = former.backup(&client).await?
        {
            changes.add(&backup)?;
        }
    } else if is_outdated {
        print("This host has no systemd. Restart the daemon to apply the changes; containers keep running.\n")?;
    }
    let is_first = !was_running && join.is_none();
    if let Some(join) = join {
        join.run(&client, &mut changes).await?;
    }
    finish(&client, changes.0).await?;
    if is_first {
        print("To run services, start a swarm: sudo skep swarm init\n")?;
    }
    Ok(0)
}

/// Copies this program, unless the package manager has installed it. Returns the path of the daemon's binary.
fn install_program(changes: &mut Changes) -> Result<&'static str, Failure> {
    let own = std::env::current_exe().map_err(|e| Failure::new(format!("find this program: {}", cause(&e))))?;
    if is_packaged() {
        if own != Path::new(PACKAGED) {
            let text = "is installed from a package: update or remove it with the package manager";
            return Err(Failure::new(format!("{PACKAGED} {text}, or run '{PACKAGED} install' to change the settings")));
        }
        return Ok(PACKAGED);
    }
    // Also works if the file has been removed since this process started.
    if files::install_program(Path::new("/proc/self/exe"), Path::new(PROGRAM))? {
        changes.add(&format!("Installed {PROGRAM}"))?;
    }
    Ok(PROGRAM)
}

/// Writes the unit. Returns true if it has changed.
fn install_unit(program: &str, options: &[(&str, &str)], changes: &mut Changes) -> Result<bool, Failure> {
    if program == PACKAGED && options.is_empty() && !Path::new(unit::UNIT).exists() {
        // The unit of the package is complete.
        return Ok(false);
    }
    match unit::install(Path::new(unit::UNIT), program, options)? {
        UnitOutcome::Unchanged => return Ok(false),
        UnitOutcome::Foreign => {
            warn(&format!("{} is not from Skep and stays as it is", unit::UNIT));
            return Ok(false);
        }
        UnitOutcome::Written => changes.add(&format!("Installed {}", unit::UNIT))?,
    }
    systemd::systemctl(&["daemon-reload"])?;
    Ok(true)
}

/// Starts the service, also at each boot. Restarts a running daemon if its binary or unit has changed.
async fn start(was_running: bool, is_outdated: bool, changes: &mut Changes) -> Result<(), Failure> {
    systemd::systemctl(&["enable", "--now", systemd::SERVICE])?;
    if was_running && is_outdated {
        systemd::systemctl(&["restart", systemd::SERVICE])?;
        changes.add("Restarted the daemon. Containers keep running")?;
    } else if !was_running {
        changes.add("Started the daemon, now and at each boot")?;
    }
    let client = daemon();
    if wait(START_LIMIT, async || client.ping().await.is_ok()).await {
        return Ok(());
    }
    let log = format!("see 'journalctl --unit {}' for the cause", systemd::SERVICE);
    Err(Failure::new(format!("start the daemon: it does not answer on {SOCKET}: {log}")))
}

/// Prints the result.
async fn finish(client: &Client, changes: usize) -> Result<(), Failure> {
    let version = client.call("GET", "/version", None).await?;
    let version = version["Platform"]["Name"].as_str().unwrap_or("Skep").to_owned();
    let result = if changes == 0 { " was already installed: nothing has changed" } else { "" };
    print(&format!("{version} is running{result}\n"))
}
