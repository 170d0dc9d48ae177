//! `up`: from a Compose file to running services. Builds images, shows what will change, deploys, and prints the addresses.
//!
//! Every step can be repeated: after an error or an interruption, the same command completes the rest.

pub(super) mod address;
mod build;
mod down;
mod files;
mod losses;
mod plan;
mod preview;
mod sources;
mod start;

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::path::Path;

use serde_json::Value;
use skep_compose::Stack;

use self::address::CheckedAddress;
use self::plan::StackChange;
use self::preview::PreviewRequest;
use super::stack::deploy::{self, DeployOptions};
use super::stack::diff;
use super::stack::host_port::add_host_ports;
use super::stack::image::Resolve;
use super::stack::source;
use crate::app::{App, Failure};
use crate::client::{ANSWER_LOST, NO_LEADER};
use crate::grammar::{Arity, Command, Matches};
use crate::output::{print, warn};
use crate::progress;
use crate::terminal::confirm;

const FLAGS: &str = "
    --build-here bool Build with Docker or Skep on this computer, and send the missing layers
    --down bool Remove the stack. Its volumes stay, except for those of a preview
    --dry-run bool Only show the changes. Exit code 2 if there is something to change
    -f --file strings* Path to a Compose file (default: compose.yaml here or in a parent directory)
    --for string Time after which the preview ends, such as 12h (default 3d, at most 30d)
    --from string Address of the engine for --build-here
    --no-build bool Use the images of the last build
    --preview string Deploy a second stack with this name, which ends on its own
    --with-external bool Let the preview use external secrets, configs, networks and volumes
    --with-registry-auth bool Send registry authentication details to Swarm agents
    -y --yes bool Do not ask before services are removed or tasks would have to wait";

/// `up`.
pub(super) const UP: Command = Command::new(
    "up",
    "[OPTIONS] [STACK]",
    "Build the images of a Compose file and deploy it as a stack",
    Arity::AtMost(1),
    &[FLAGS],
    |a, m| Box::pin(up(a, m)),
)
.with_examples(&[
    "up",
    "up -f compose.yaml -f production.yaml shop",
    "up --preview pr-42 --for 3d",
    "up --build-here",
    "up --dry-run",
    "up --down",
]);

/// Exit code of `--dry-run` if there is something to change.
const HAS_CHANGES: u8 = 2;
/// Lines of the log to show if a service fails.
const LOG_LINES: &str = "20";
/// Max attempts to apply a stack. Each further one follows the loss of a leader, which rarely happens twice within seconds.
const ATTEMPTS: usize = 3;

async fn up(app: &App, matches: &Matches) -> Result<u8, Failure> {
    down::check_options(matches)?;
    build::check_options(matches)?;
    let preview = PreviewRequest::read(matches)?;
    let mut files = files::find(matches.list("file"), |path| path.is_file())?;
    if preview.is_some() {
        preview::add_file(&mut files, Path::is_file);
    }
    let (mut project, directory) = source::read_files(files, true)?;
    let main = files::stack_name(matches.args().first().map(String::as_str), project.name(), &directory)?;
    let name = preview.as_ref().map_or_else(|| main.clone(), |preview| preview.stack(&main));
    let info = check_manager(app).await?;
    let existing = address::services(app.client().await?, &name).await?;
    if preview.is_some() {
        preview::check_stack(&name, &existing)?;
    } else if !matches.on("down") {
        preview::check_ordinary(&name, &existing)?;
    }
    match (matches.on("down"), matches.on("dry-run")) {
        (true, true) => return down::dry_run(app, &name, preview.is_some()).await,
        (true, false) => return down::remove(app, &name, preview.is_some()).await,
        (false, _) => {}
    }
    let shared = preview.as_ref().map(|preview| preview.change(&mut project, &main)).transpose()?.unwrap_or_default();
    let builds = project.take_builds(&name, &directory)?;
    let mut stack = source::convert(&app.program, &project, &name)?;
    plan::prefer_rollback(&mut stack);
    plan::protect_volumes(&mut stack);
    for object in shared {
        print(&format!("{name} shares {object} with others\n"))?;
    }
    let outdated = build::all(app, matches, &builds).await?;
    add_host_ports(app, &mut stack).await?;
    let mut end = None;
    if let Some(preview) = &preview {
        // The time begins after the build, which can take long.
        let later = preview.end(app).await?;
        preview::add_labels(&mut stack, later);
        end = Some(later);
    }
    if let Some(result) = deploy(app, matches, &stack, outdated).await? {
        return Ok(result);
    }
    show_addresses(app, &name, preview.as_ref(), text(&info["Swarm"]["NodeAddr"])).await?;
    if let (Some(preview), Some(end)) = (preview, end) {
        print(&preview.summary(&name, end, &program(app)))?;
    }
    Ok(0)
}

/// Updates the swarm to match the stack. Returns the exit code of `--dry-run`.
async fn deploy(app: &App, matches: &Matches, stack: &Stack, outdated: Vec<String>) -> Result<Option<u8>, Failure> {
    let sends_credentials = matches.on("with-registry-auth");
    let differences = diff::preview(app, stack, Resolve::Always, sends_credentials).await?;
    let warnings = differences.warnings.clone();
    let change = StackChange::of(app, differences, outdated).await?;
    print(&change.text(&stack.name))?;
    // A deploy shows them itself.
    if matches.on("dry-run") || change.is_empty() {
        warnings.iter().for_each(|warning| warn(warning));
    }
    if matches.on("dry-run") {
        return Ok(Some(if change.is_empty() { 0 } else { HAS_CHANGES }));
    }
    if !matches.on("yes") {
        ask(&change)?;
    }
    let client = app.client().await?;
    let before = address::services(client, &stack.name).await?;
    let known_losses = if change.is_empty() { None } else { losses::read(app).await };
    let options = DeployOptions { resolve: Resolve::Always, sends_credentials, prunes: true };
    let mut awaited = if change.is_empty() { Vec::new() } else { apply(app, stack, options).await? };
    // An earlier command or attempt may have ended before its services ran.
    awaited.extend(start::unfinished(client, &stack.name).await?);
    awaited.sort();
    awaited.dedup();
    if !awaited.is_empty() {
        wait(app, &stack.name, awaited).await?;
        check_rollbacks(app, &stack.name, &before).await?;
    }
    if let Some(known) = known_losses {
        losses::warn_about_new(app, stack, &known).await;
    }
    Ok(None)
}

/// Applies the stack. If the leader is lost, a change may or may not have been made, so the next attempt reads the swarm again.
async fn apply(app: &App, stack: &Stack, options: DeployOptions) -> Result<Vec<(String, String)>, Failure> {
    for _ in 1..ATTEMPTS {
        match deploy::apply_stack(app, stack, options).await {
            Err(failure) if [ANSWER_LOST, NO_LEADER].iter().any(|text| failure.message.contains(text)) => {
                warn("The leader of the managers was lost. Reading the stack again");
            }
            result => return result,
        }
    }
    deploy::apply_stack(app, stack, options).await
}

/// Runs another command.
async fn run(app: &App, words: &[&str]) -> Result<u8, Failure> {
    let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
    let (command, matches) = super::parse(&words)?;
    match command.body {
        crate::grammar::Body::Run(handler) => handler(app, &matches).await,
        _ => Err(Failure::new(format!("{} is not a command", words.join(" ")))),
    }
}

/// Returns the command with its context.
fn program(app: &App) -> String {
    if app.context == "default" { app.program.clone() } else { format!("{} --context {}", app.program, app.context) }
}

/// Returns the description of the daemon. Fails if it cannot deploy a stack, before anything is built.
async fn check_manager(app: &App) -> Result<Value, Failure> {
    let info = app.client().await?.call("GET", "/info", None).await?;
    let host = info["Name"].as_str().unwrap_or_default();
    let program = program(app);
    match (info["Swarm"]["LocalNodeState"].as_str(), info["Swarm"]["ControlAvailable"] == true) {
        (_, true) => Ok(info.clone()),
        (Some("active"), _) => Err(Failure::new(format!(
            "{host} is a worker: use a manager, for example `{program} --host ssh://root@MANAGER up`"
        ))),
        _ => Err(Failure::new(format!("{host} is not in a swarm: run `{program} swarm init`"))),
    }
}

/// Asks before a change that takes something away. Without a terminal, there is no one to ask.
fn ask(change: &StackChange) -> Result<(), Failure> {
    let risks = change.risks();
    if risks.is_empty() {
        return Ok(());
    }
    if !std::io::stdin().is_terminal() {
        return Err(Failure::new(format!("{}\nNothing was changed. To deploy anyway, use --yes", risks.join("\n"))));
    }
    match confirm(false, &risks.join("\n"))? {
        true => Ok(()),
        false => Err(Failure::new("Nothing was changed")),
    }
}

/// Waits until the services run, or until they no longer make progress. Shows the end of the log of those that do not run.
async fn wait(app: &App, stack: &str, services: Vec<(String, String)>) -> Result<(), Failure> {
    let names: Vec<String> = services.iter().map(|(name, _)| name.clone()).collect();
    let (client, program) = (app.client().await?, program(app));
    let result = tokio::select! {
        result = deploy::wait(app, client, services, false) => result.map(drop),
        result = start::watch(client, stack, &names, &program) => result,
    };
    let Err(failure) = result else { return Ok(()) };
    for name in names.iter().filter(|name| names.len() == 1 || failure.message.contains(name.as_str())) {
        show_log(app, name).await;
    }
    Err(failure)
}

/// Fails if services have returned to their previous version since they were in the state `before`. They run, so waiting for them succeeds.
async fn check_rollbacks(app: &App, stack: &str, before: &[Value]) -> Result<u8, Failure> {
    let client = app.client().await?;
    let mut failures = Vec::new();
    for service in address::services(client, stack).await? {
        let (name, status) = (text(&service["Spec"]["Name"]), &service["UpdateStatus"]);
        let is_old = before.iter().any(|old| old["ID"] == service["ID"] && old["UpdateStatus"] == *status);
        if status["State"] != "rollback_completed" || is_old {
            continue;
        }
        show_log(app, name).await;
        let tasks = progress::tasks_of(client, name).await?;
        let cause = progress::state::latest_error(&tasks).unwrap_or("its new tasks have failed");
        failures.push(Failure::new(format!("{name} was rolled back and runs its previous version: {cause}")));
    }
    Failure::all(failures)
}

/// Requests the addresses of the stack once, and shows the results. A service that does not answer is no error of the deploy.
async fn show_addresses(app: &App, stack: &str, preview: Option<&PreviewRequest>, node: &str) -> Result<(), Failure> {
    let mut services = address::services(app.client().await?, stack).await?;
    address::add_traefik_hosts(app, &mut services).await;
    let checked = address::check_all(app, address::addresses(&services, node)).await;
    print(&address::report(&checked, node, preview.map(|preview| preview.name.as_str())))?;
    let uncertified: BTreeSet<&str> = checked.iter().filter_map(CheckedAddress::uncertified_service).collect();
    for service in services.iter().filter(|service| uncertified.contains(text(&service["Spec"]["Name"]))) {
        print(&super::entry::problems_of(app, service).await)?;
    }
    let failed: BTreeSet<&str> = checked.iter().filter_map(CheckedAddress::failed_service).collect();
    for service in failed {
        show_log(app, service).await;
    }
    Ok(())
}

/// Shows the end of a service's log.
async fn show_log(app: &App, service: &str) {
    warn(&format!("Last lines of {service}:"));
    // The failure of the service is more important than that of its log.
    let _ = run(app, &["service", "logs", "--tail", LOG_LINES, service]).await;
}

/// Returns a string of a JSON value.
fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
