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
        start_containers(docker, &ids).await;
        return Err(Failure::new(format!("stop a container in Docker: {error}: nothing was replaced")));
    }
    Ok(ids)
}

/// Starts containers in Docker again after a failure.
pub(super) async fn start_containers(docker: &Client, ids: &[String]) {
    for id in ids {
        if let Err(e) = docker.call("POST", &format!("/containers/{id}/start"), None).await {
            warn(&format!("start container {id} in Docker again: {e}"));
        }
    }
}

fn systemctl(verb: &str) -> Result<(), String> {
    let error = match Command::new("systemctl").arg(verb).args(UNITS).output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(e) => e.to_string(),
    };
    Err(format!("systemctl {verb} {}: {error}", UNITS.join(" ")))
}

/// Stops Docker. Docker still starts at the next boot, so that an interruption does not leave the host without containers.
pub(super) fn stop_docker() -> Result<(), Failure> {
    let next = "stop it, then run this command again";
    systemctl("stop").map_err(|error| Failure::new(format!("stop Docker: {error}: {next}")))
}

/// Starts Docker and its containers again after a failure, and describes the result.
pub(super) async fn undo(docker: &Client, containers: &[String], is_running: bool) -> String {
    let started = if is_running { Ok(()) } else { systemctl("start") };
    if let Err(e) = docker.ping().await {
        let cause = started.err().unwrap_or_else(|| e.to_string());
        return format!("Docker was not replaced, but it does not run. Start it again: {cause}");
    }
    start_containers(docker, containers).await;
    "Docker was not replaced: its containers run again".to_owned()
}

/// Keeps Docker from starting at boot, and removes the bridges that have the same addresses as those of the migrated networks.
pub(super) fn disable_docker(plan: &ImportPlan) {
    match systemctl("disable") {
        Ok(()) => warn("Stopped Docker. To go back: systemctl enable --now docker.socket docker"),
        Err(error) => warn(&format!("{error}: see that Docker does not start at boot")),
    }
    for bridge in plan.items.iter().filter(|item| item.kind == ImportKind::Network).filter_map(|item| bridge(&item.original)) {
        // Missing if Docker has removed it, or if the network was never used.
        let _ = Command::new("ip").args(["link", "delete", &bridge]).output();
    }
}
