//! `import docker`: migrates images, networks, volumes, containers and services from a Docker on the same host.
//!
//! 1. [`source`] opens Docker: through its API, or its data directory if it is stopped ([`stopped`]).
//! 2. [`inventory`] contains the objects of one engine.
//! 3. [`plan`] decides what is missing, equal, different or impossible. It is pure, as are [`container`] and [`objects`],
//!    which turn the output of `inspect` into request bodies.
//! 4. [`run`] carries out the plan: it creates the missing objects ([`steps`]) and copies their files ([`images`], [`layer`],
//!    [`volumes`]). Then it plans again: every migrated object must be equal now.
//!
//! Docker is only read, except by `--move`. Every object appears under its name when it is complete, so an interrupted run can be
//! repeated.

#![forbid(unsafe_code)]
#![deny(clippy::print_stdout, reason = "it panics when the reader closes the pipe (`| head`)")]

mod container;
mod copy;
mod firewall;
mod images;
mod inventory;
mod layer;
mod objects;
mod plan;
mod replace;
mod report;
mod run;
mod secrets;
mod source;
mod steps;
mod stopped;
#[cfg(test)]
mod tests;
mod tree;
mod volumes;

use inventory::container_name;
use plan::{ImportPlan, Status};
use run::Run;
use skep_cli::app::{App, Failure};
use skep_cli::grammar::{Arity, Command, Matches};
use skep_cli::output::print;
use skep_cli::terminal::confirm;
use source::Docker;
use steps::Steps;

const FLAGS: &str = "
    --from string Socket of Docker, or its data directory if it is stopped (default unix:///var/run/docker.sock)
    --move bool Move the files of volumes instead of copying them. Docker then lacks them
    --replace bool Stop Docker for the copy, also at each boot, and start the containers and services in Skep
    --plan bool Only show what would be migrated and what cannot be
    --secrets bool Copy the secrets that containers on this host use
    --start bool Start the containers that run in Docker or have the restart policy always or unless-stopped, and create services
    -y --yes bool Do not prompt for confirmation";

/// `import docker`.
pub const DOCKER: Command = Command::new(
    "import docker",
    "[OPTIONS]",
    "Migrate images, volumes, networks, containers and services from Docker",
    Arity::None,
    &[FLAGS],
    |a, m| Box::pin(migrate(a, m)),
)
.with_examples(&["import docker --plan", "import docker", "import docker --yes --start"]);

async fn migrate(app: &App, matches: &Matches) -> Result<u8, Failure> {
    if !rustix::process::geteuid().is_root() {
        return Err(Failure::new("the files of volumes can only be copied by root: run this command with sudo"));
    }
    let (is_moved, is_replaced) = (matches.on("move"), matches.on("replace"));
    let start = matches.on("start") || is_replaced;
    let skep = source::skep(app).await?;
    let steps = Steps { docker: Docker::open(app, matches.text("from")).await?, skep, with_secrets: matches.on("secrets") };
    let is_stopped = matches!(steps.docker, Docker::Stopped(_));
    if is_moved && !is_replaced && !is_stopped {
        return Err(Failure::new(
            "--move takes the volumes away from Docker, which must not run: add --replace, or stop Docker",
        ));
    }
    let (docker, skep) = steps.read().await?;
    if is_stopped
        && (is_moved || is_replaced)
        && let Some(running) = docker.containers.iter().find(|container| container["State"]["Running"] == true)
    {
        let name = container_name(running);
        return Err(Failure::new(format!("container {name} runs without Docker: start Docker, then run this command again")));
    }
    let mut plan = ImportPlan::new(&docker, &skep, start);
    if is_replaced {
        plan.leave_out_temporary();
    }
    steps.compare_files(&mut plan, &skep).await?;
    let moved = if is_moved { volumes::movable(&plan, &skep) } else { Vec::new() };
    print(&report::plan(&plan, &moved, is_replaced && !is_stopped))?;
    print(&volumes::space(&plan, &moved, &skep).unwrap_or_default())?;
    if matches.on("plan") {
        return Ok(0);
    }
    let is_complete = plan.items.iter().all(|item| item.status != Status::Missing);
    let is_different = plan.items.iter().any(|item| matches!(item.status, Status::Different(_)));
    let text = "some objects in Skep differ from those in Docker and were not changed: see the list";
    let check = || if is_different { Err(Failure::new(text)) } else { Ok(0) };
    if is_replaced && !is_stopped {
        // Docker would stop although Skep does not have all of its objects.
        check()?;
    }
    if (!is_complete || is_replaced) && !confirm(matches.on("yes"), &report::warning(is_replaced, &moved))? {
        return Ok(1);
    }
    if is_complete {
        print("Nothing to copy.\n")?;
    }
    let problems = Run { steps: &steps, plan: &plan, moved: &moved, start, is_replaced }.carry_out(&skep).await;
    if !problems.is_empty() {
        return Err(Failure::new(problems.join("\n")));
    }
    if !is_complete {
        print(&report::done(&plan, start, is_stopped))?;
    }
    print(&report::way_back(&moved, &docker, &skep))?;
    check()
}
