//! The `stack` commands: groups of services that are defined in Compose files. `skep-compose` reads the files; the
//! daemon identifies stacks only by labels.

pub mod compare;
mod convert;
pub mod deploy;
pub mod diff;
pub mod fetch;
pub mod history;
pub mod host_port;
pub mod image;
mod key;
pub(crate) mod managed;
pub mod plan;
pub mod remove;
pub(crate) mod request;
pub(super) mod restore;
mod scale;
pub mod source;
pub(crate) mod split;
pub(crate) mod stop;
mod versions;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::tasks::{self, Show};
use super::{FILTER, FORMAT, service};
use crate::app::{App, Failure};
use crate::client::query;
use crate::grammar::{Arity, Command, Matches};
use crate::options;
use crate::output::list::{self, List};
use crate::output::{natural, print, warn};
use plan::NAMESPACE;

const FILES: &str = "-c --compose-file strings* Path to a Compose file, or '-' to read from stdin; several are merged in order";
const DEPLOY: &str = "
    -d --detach bool Exit immediately instead of waiting for the stack services to converge (default true)
    --prune bool Prune services that are no longer referenced
    -q --quiet bool Suppress progress output
    --resolve-image string Query the registry to resolve image digest and supported platforms: always, changed, never
    --wait bool Wait until all services have converged (same as --detach=false)
    --with-registry-auth bool Send registry authentication details to Swarm agents";
const DIFF: &str = "
    --prune bool Show services that stack deploy --prune would remove
    --resolve-image string Query the registry to resolve image digest and supported platforms: always, changed, never
    --with-registry-auth bool Send registry authentication details to Swarm agents";
const RM: &str = "
    -d --detach bool Do not wait for stack removal (default true)
    --wait bool Wait until all tasks have stopped (same as --detach=false)";
const PS: &str = "
    --no-resolve bool Do not map IDs to Names
    --no-trunc bool Do not truncate output
    -q --quiet bool Only display task IDs";
const SERVICES: &str = "-q --quiet bool Only display IDs";
const LOGS: &str = "
    -f --follow bool Follow log output
    --since string Show logs since a timestamp or a relative time, such as 42m
    -n --tail string Number of lines to show from the end of each service's log (default all)
    -t --timestamps bool Show timestamps";
/// Max services whose logs are followed. Each needs a connection of its own.
const MAX_FOLLOWED: usize = 100;
const HISTORY: &str = "-q --quiet bool Only display deploy numbers";
const ROLLBACK: &str = "
    -d --detach bool Exit immediately instead of waiting for the stack services to converge (default true)
    --prune bool Remove services that the earlier deploy did not have
    -q --quiet bool Suppress progress output
    --wait bool Wait until all services have converged (same as --detach=false)
    --with-data bool Also return the volumes to the moment before the undone deploy, and remove its new services
    -y --yes bool Do not ask before protections are removed, or services get other volumes or files";
const RESTORE: &str = "
    --at string Restore the files and the version of this time, such as '10 minutes ago'
    --origin list* Choose the backups of a volume that has several origins, with VOLUME=ORIGIN
    -y --yes bool Do not prompt for confirmation";
const START: &str = "-y --yes bool Do not ask before a volume with backups starts empty";
const CONFIG: &str = "--skip-interpolation bool Skip interpolation and output only merged config";

/// The command group.
pub const GROUP: Command = Command::group(
    "stack",
    "Manage Swarm stacks",
    &[
        Command::new(
            "deploy",
            "[OPTIONS] STACK",
            "Deploy a new stack or update an existing stack",
            Arity::Exactly(1),
            &[FILES, DEPLOY],
            |a, m| Box::pin(deploy::deploy(a, m)),
        )
        .alias(&["up"])
        .with_examples(&[
            "stack deploy -c compose.yml app",
            "stack deploy -c compose.yml -c production.yml --prune app",
            "stack deploy --detach=false -c - app",
        ]),
        Command::new(
            "diff",
            "[OPTIONS] STACK",
            "Show the changes that a deploy would make",
            Arity::Exactly(1),
            &[FILES, DIFF],
            |a, m| Box::pin(diff::diff(a, m)),
        )
        .with_examples(&["stack diff -c compose.yml app"]),
        Command::new(
            "history",
            "[OPTIONS] STACK",
            "List the deploys of a stack that can be rolled back to",
            Arity::Exactly(1),
            &[FORMAT, HISTORY],
            |a, m| Box::pin(history::history(a, m)),
        ),
        Command::new(
            "rollback",
            "[OPTIONS] STACK [DEPLOY]",
            "Restore the services of an earlier deploy (default: the previous one)",
            Arity::Between(1, 2),
            &[ROLLBACK],
            |a, m| Box::pin(history::rollback(a, m)),
        )
        .with_examples(&["stack history app", "stack rollback --detach=false app 3", "stack rollback --with-data app"]),
        Command::new(
            "logs",
            "[OPTIONS] STACK",
            "Fetch the logs of all services in the stack",
            Arity::Exactly(1),
            &[LOGS],
            |a, m| Box::pin(logs(a, m)),
        )
        .with_examples(&["stack logs --tail 20 --follow app"]),
        Command::new(
            "stop",
            "STACK",
            "Stop all tasks of a stack. Its services and volumes stay",
            Arity::Exactly(1),
            &[],
            |a, m| Box::pin(stop::stop(a, m)),
        ),
        Command::new(
            "restore",
            "[OPTIONS] STACK",
            "Return a stack to the backups of its volumes, and to the version of that time",
            Arity::Exactly(1),
            &[RESTORE],
            |a, m| Box::pin(restore::restore(a, m)),
        )
        .with_examples(&["stack restore shop", "stack restore --at '10 minutes ago' shop"]),
        key::GROUP,
        Command::new("start", "STACK", "Start a stopped stack", Arity::Exactly(1), &[START], |a, m| {
            Box::pin(stop::start(a, m))
        }),
        Command::new("ls", "[OPTIONS]", "List stacks", Arity::None, &[FORMAT], |a, m| Box::pin(ls(a, m))).alias(&["list"]),
        Command::new(
            "ps",
            "[OPTIONS] STACK",
            "List the tasks in the stack",
            Arity::Exactly(1),
            &[FILTER, FORMAT, PS],
            |a, m| Box::pin(ps(a, m)),
        ),
        Command::new(
            "services",
            "[OPTIONS] STACK",
            "List the services in the stack",
            Arity::Exactly(1),
            &[FILTER, FORMAT, SERVICES],
            |a, m| Box::pin(services(a, m)),
        ),
        Command::new("rm", "[OPTIONS] STACK [STACK...]", "Remove one or more stacks", Arity::AtLeast(1), &[RM], |a, m| {
            Box::pin(remove::rm(a, m))
        })
        .alias(&["remove", "down"]),
        Command::new(
            "config",
            "[OPTIONS]",
            "Outputs the final config file, after doing merges and interpolations",
            Arity::None,
            &[FILES, CONFIG],
            |a, m| Box::pin(config(a, m)),
        )
        .with_examples(&["stack config -c compose.yml -c production.yml"]),
        convert::COMMAND,
    ],
);

/// True if the command waits until the stack has reached its new state. Unlike `service` commands, `stack` commands do
/// not wait by default.
fn should_wait(matches: &Matches) -> bool {
    matches.switch("wait").unwrap_or_else(|| matches.switch("detach") == Some(false))
}

/// Runs `service logs` for each service of a stack: one after the other, or all at once to follow them.
async fn logs(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let stack = matches.arg(0);
    let services = fetch::services(app.client().await?, stack).await?;
    let mut names: Vec<&str> = services.iter().filter_map(|service| service["Spec"]["Name"].as_str()).collect();
    names.sort_unstable();
    if names.is_empty() {
        return Err(Failure::new(format!("nothing found in stack: {stack}")));
    }
    if matches.on("follow") && names.len() > MAX_FOLLOWED {
        return Err(Failure::new(format!("follow {stack}: it has more than {MAX_FOLLOWED} services: use service logs")));
    }
    let switches = ["follow", "timestamps"].into_iter().filter(|flag| matches.on(flag)).map(|flag| format!("--{flag}"));
    let values = ["since", "tail"].into_iter().filter_map(|flag| Some(format!("--{flag}={}", matches.text(flag)?)));
    let options: Vec<String> = switches.chain(values).collect();
    let show = async |name: &str| {
        let words: Vec<&str> =
            ["service", "logs"].into_iter().chain(options.iter().map(String::as_str)).chain([name]).collect();
        super::up::run(app, &words).await
    };
    let codes =
        fetch::run_concurrently(if matches.on("follow") { MAX_FOLLOWED } else { 1 }, names.into_iter().map(show)).await?;
    Ok(codes.into_iter().max().unwrap_or(0))
}

/// Returns the rows of `stack ls`.
fn rows(services: &[Value]) -> Vec<Value> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for service in services {
        if let Some(stack) = service["Spec"]["Labels"][NAMESPACE].as_str() {
            *counts.entry(stack).or_default() += 1;
        }
    }
    let mut rows: Vec<(&str, usize)> = counts.into_iter().collect();
    rows.sort_by(|a, b| natural::compare(a.0, b.0));
    rows.into_iter().map(|(name, count)| json!({"Name": name, "Services": count.to_string()})).collect()
}

async fn ls(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let services = fetch::all(client, "/services", &options::filter("label", &[NAMESPACE])).await?;
    let columns: &[list::Column] = &[("Name", "NAME"), ("Services", "SERVICES")];
    let table = "{{.Name}}\t{{.Services}}";
    List { table, quiet: "{{.Name}}", columns, rows: rows(&services) }.show(matches.text_or_empty("format"), false)?;
    Ok(0)
}

/// Returns the user's filters combined with the filter for the stack.
fn stack_filters(matches: &Matches) -> Result<String, Failure> {
    skep_compose::check_name(matches.arg(0))?;
    options::filters_and(matches.list("filter"), "label", &[format!("{NAMESPACE}={}", matches.arg(0))])
}

async fn ps(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let filters = stack_filters(matches)?;
    let client = app.client().await?;
    let tasks = fetch::all(client, "/tasks", &filters).await?;
    if tasks.is_empty() {
        return Err(Failure::new(format!("nothing found in stack: {}", matches.arg(0))));
    }
    let quiet = matches.on("quiet");
    let format = app.format(matches.text("format"), "tasksFormat", quiet);
    let no_trunc = matches.on("no-trunc");
    // Unlike `service ps`, Docker's client truncates IDs here.
    let show = if quiet && !no_trunc && format.is_empty() {
        Show { format: "{{.ID}}", quiet: false, no_trunc, no_resolve: true }
    } else {
        Show { format, quiet, no_trunc, no_resolve: matches.on("no-resolve") }
    };
    tasks::print(client, &tasks, show).await?;
    Ok(0)
}

async fn services(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let filters = stack_filters(matches)?;
    let client = app.client().await?;
    let quiet = matches.on("quiet");
    let status = if quiet { "" } else { "true" };
    let found = client.call("GET", &query("/services", &[("filters", &filters), ("status", status)]), None).await?;
    let found = found.as_array().map(Vec::as_slice).unwrap_or_default();
    if found.is_empty() {
        warn(&format!("Nothing found in stack: {}", matches.arg(0)));
        return Ok(0);
    }
    service::print_list(found, app.format(matches.text("format"), "servicesFormat", quiet), quiet)?;
    Ok(0)
}

async fn config(_: &App, matches: &Matches) -> Result<u8, Failure> {
    let project = source::project(matches, !matches.on("skip-interpolation"))?;
    print(&project.yaml())?;
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compose_files_can_be_repeated_or_comma_separated() {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            let path = dir.path().join(name);
            std::fs::write(&path, text).unwrap();
            path.display().to_string()
        };
        let a = file("a.yml", "services: {web: {image: 'i:${FROM_DOTENV}'}}");
        let b = file("b.yml", "services: {web: {user: u}}");
        file(".env", "FROM_DOTENV=7\n");
        for line in [
            format!("stack deploy -c {a} -c {b} app"),
            format!("stack deploy app --compose-file={a},{b}"),
            format!("stack up --compose-file {a} app -c{b}"),
        ] {
            let m = crate::commands::tests::read(&line);
            let stack = source::stack("skep", &m, m.arg(0)).unwrap();
            assert_eq!((stack.name.as_str(), stack.services[0].image.as_str()), ("app", "i:7"), "{line}");
            assert_eq!(stack.services[0].body["TaskTemplate"]["ContainerSpec"]["User"], "u");
        }
        for (flags, expected) in [("", false), ("-d", false), ("--detach=false", true), ("--wait", true), ("-d --wait", true)] {
            let m = crate::commands::tests::read(&format!("stack deploy {flags} app"));
            assert_eq!(should_wait(&m), expected, "{flags}");
        }
        let m = crate::commands::tests::read("stack deploy app");
        assert_eq!(source::stack("skep", &m, "app").unwrap_err().message, "Specify a Compose file (with --compose-file)");
        let broken = file("broken.yml", "services: {web: {image: 5}}");
        let m = crate::commands::tests::read(&format!("stack config -c {broken}"));
        let message = source::project(&m, true).unwrap_err().message;
        assert_eq!(message, format!("{broken}:1:25: services.web.image must be a string"));
    }

    #[test]
    fn stack_ls_counts_services() {
        let service = |stack: &str| json!({"Spec": {"Labels": {NAMESPACE: stack}}});
        let rows = rows(&[service("app10"), service("app2"), service("app10"), json!({"Spec": {}})]);
        assert_eq!(rows, [json!({"Name": "app2", "Services": "1"}), json!({"Name": "app10", "Services": "2"})]);
    }
}
