//! `import docker --replace`: stops Docker for the copy, and lets Skep use its ports and addresses afterwards.

use std::process::Command;

use futures_util::future::join_all;
use skep_cli::app::Failure;
use skep_cli::client::Client;
use skep_cli::output::warn;

use super::inventory::text;
use super::plan::{ImportKind, ImportPlan};
use super::report::bridge;

const UNITS: [&str; 2] = ["docker.socket", "docker"];

/// Stops the running containers, except for the tasks of services, which Docker would replace. Returns their IDs.
pub(super) async fn stop_containers(docker: &Client, plan: &ImportPlan) -> Result<Vec<String>, Failure> {
    let containers = plan.items.iter().filter(|item| item.kind == ImportKind::Container);
    let running = containers.filter(|item| item.original["State"]["Running"] == true);
    let ids: Vec<String> = running.map(|item| text(&item.original["Id"]).to_owned()).collect();
    if !ids.is_empty() {
        warn(&format!("Stopping {} in Docker", super::report::count(ids.len(), ImportKind::Container)));
    }
    let stops = join_all(ids.iter().map(async |id| docker.call("POST", &format!("/containers/{id}/stop"), None).await)).await;
    if let Some(error) = stops.into_iter().find_map(Result::err) {
        return Err(Failure::new(format!("stop a container in Docker: {error}\n{}", start_containers(docker, &ids).await)));
    }
    Ok(ids)
}

/// Starts containers in Docker again after a failure, and describes the result.
async fn start_containers(docker: &Client, ids: &[String]) -> String {
    let mut errors = String::new();
    for id in ids {
        if let Err(e) = docker.call("POST", &format!("/containers/{id}/start"), None).await {
            errors += &format!("\nstart container {id} in Docker again: {e}");
        }
    }
    if errors.is_empty() {
        return "Docker was not replaced: its containers run again".to_owned();
    }
    format!("Docker was not replaced, but some of its containers do not run:{errors}")
}

fn systemctl(verb: &str, units: &[&str]) -> Result<(), String> {
    let error = match Command::new("systemctl").arg(verb).args(units).output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(e) => e.to_string(),
    };
    Err(format!("systemctl {verb} {}: {error}", units.join(" ")))
}

/// Stops Docker. Docker still starts at the next boot, so that an interruption does not leave the host without containers.
pub(super) fn stop_docker() -> Result<(), Failure> {
    let next = "stop it, then run this command again";
    systemctl("stop", &UNITS).map_err(|error| Failure::new(format!("stop Docker: {error}: {next}")))
}

/// Starts Docker and its containers again after a failure, and describes the result.
pub(super) async fn undo(docker: &Client, containers: &[String], is_running: bool) -> String {
    let started = if is_running { Ok(()) } else { systemctl("start", &UNITS) };
    if let Err(e) = docker.ping().await {
        let cause = started.err().unwrap_or_else(|| e.to_string());
        return format!("Docker was not replaced, but it does not run. Start it again: {cause}");
    }
    start_containers(docker, containers).await
}

/// Keeps Docker from starting at boot, and removes the bridges that have the same addresses as those of the migrated networks.
/// Returns a problem if Docker would start again: its containers would take their ports, and continue with their old files.
pub(super) fn disable_docker(plan: &ImportPlan) -> Option<String> {
    for bridge in plan.items.iter().filter(|item| item.kind == ImportKind::Network).filter_map(|item| bridge(&item.original)) {
        // Missing if Docker has removed it, or if the network was never used.
        let _ = Command::new("ip").args(["link", "delete", &bridge]).output();
    }
    disable(systemctl)
}

fn disable(systemctl: impl Fn(&str, &[&str]) -> Result<(), String>) -> Option<String> {
    let Err(error) = systemctl("disable", &UNITS) else {
        warn("Stopped Docker. To go back: systemctl enable --now docker.socket docker");
        return None;
    };
    let enabled: Vec<&str> = UNITS.into_iter().filter(|unit| systemctl("is-enabled", &[unit]).is_ok()).collect();
    if enabled.is_empty() {
        // Docker was uninstalled, or another init system starts it.
        warn(&format!("{error}: see that Docker does not start at boot"));
        return None;
    }
    Some(format!(
        "{error}\nDocker would start with its old files at the next boot: run systemctl disable {}",
        enabled.join(" ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn docker_that_stays_enabled_is_a_problem() {
        let with_enabled = |unit: &str| {
            disable(|verb, units| if verb == "is-enabled" && units == [unit] { Ok(()) } else { Err("no such unit".to_owned()) })
        };
        assert!(with_enabled("docker").is_some_and(|problem| problem.ends_with("run systemctl disable docker")));
        assert_eq!(with_enabled("other"), None);
        assert_eq!(disable(|_, _| Ok(())), None);
    }
}
