//! The parts of `why` that only a host knows: the results of health checks, its disk, and its own state while the swarm has no leader.

use std::time::Duration;

use futures_util::future::join_all;
use serde_json::Value;
use skep_own_api::why::StartingTask;
use skep_types::mask::{HIDDEN, Mask};
use skep_units::text::{brief, printable};

use super::full_disk;
use crate::app::{App, Failure};
use crate::client::Client;
use crate::output::print;

/// Time for a node to answer. Its connection may be the problem.
const NODE_LIMIT: Duration = Duration::from_secs(2);
/// Max characters of a health check's output.
const MAX_OUTPUT: usize = 300;

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns a line with the latest probe of a starting task, if it has failed. The managers learn of it only after all retries.
pub(super) async fn failed_probe(app: &App, tasks: &[StartingTask]) -> Option<String> {
    let task = tasks.iter().find(|task| task.is_probed)?;
    let remote = app.at_task(&task.id);
    let container =
        tokio::time::timeout(NODE_LIMIT, remote.unversioned().call("GET", "/containers/task/json", None)).await.ok()?.ok()?;
    let probe = container["State"]["Health"]["Log"].as_array()?.last().filter(|probe| probe["ExitCode"] != 0)?;
    let name = text(&container["Name"]).trim_start_matches('/').trim_end_matches(&task.id).trim_end_matches('.');
    let output = Some(text(&probe["Output"]).trim()).filter(|output| !output.is_empty()).unwrap_or("no output");
    // Only the agent has the contents of secrets. It reports the output without them when the task has failed.
    let output =
        if task.has_secrets { HIDDEN.to_owned() } else { brief(&mask(&container["Config"]).apply(output), MAX_OUTPUT) };
    Some(format!("The latest health check of {name} failed with code {}: {output}", probe["ExitCode"]))
}

/// Returns the warnings about full disks of the nodes on which tasks should start. These nodes cannot report why the tasks do not start.
pub(super) async fn full_disks(app: &App, tasks: &[StartingTask]) -> Vec<String> {
    let ask = async |task: &StartingTask| {
        let remote = app.at_node(&task.node_id);
        let info = tokio::time::timeout(NODE_LIMIT, remote.unversioned().call("GET", "/info", None)).await.ok()?.ok()?;
        full_disk(&info)
    };
    join_all(tasks.iter().map(ask)).await.into_iter().flatten().collect()
}

/// Returns a line if the only manager has a full disk and no reserve left. It cannot store that in the swarm.
pub(super) async fn standstill(client: &Client) -> Result<Option<String>, Failure> {
    let info = client.call("GET", "/info", None).await?;
    let error = text(&info["Swarm"]["Error"]);
    Ok((!error.is_empty() && info["Swarm"]["Managers"] == 1 && full_disk(&info).is_some()).then(|| {
        format!("The swarm stands still: {error}. Meanwhile, tasks are not replaced, and their states may be outdated.")
    }))
}

/// Returns the values that the health check of a container may repeat.
fn mask(config: &Value) -> Mask {
    let words = |list: &Value| serde_json::from_value::<Vec<String>>(list.clone()).unwrap_or_default();
    let mut mask = Mask::default();
    mask.add_variables(&words(&config["Env"]));
    mask.add_command(&words(&config["Healthcheck"]["Test"]).join(" "));
    mask
}

/// Prints what a manager knows while the swarm has no leader. Prints nothing on other hosts, or if there is one.
pub(super) async fn print_without_leader(client: &Client) -> Result<(), Failure> {
    let Ok(status) = client.call("GET", "/skep/v1/swarm/status", None).await else { return Ok(()) };
    let status: skep_own_api::swarm::Status = crate::response::typed("the status", status)?;
    if status.quorum.may_fail.is_some() {
        return Ok(());
    }
    print("This manager has no leader. Without one, tasks keep running, but none is replaced or changed. On this host:\n")?;
    let containers: Vec<Value> = client.get_as("/containers/json").await?;
    if containers.is_empty() {
        print("  no container runs\n")?;
    }
    for container in containers {
        print(&format!("  {}: {}\n", text(&container["Names"][0]).trim_start_matches('/'), text(&container["Status"])))?;
    }
    let info = client.call("GET", "/info", None).await?;
    // It names an address that the host has lost, which also looks like the loss of the other managers.
    let own = Some(&info["Swarm"]["Error"]).filter(|error| !text(error).is_empty());
    let mut warnings = info["Warnings"].as_array().into_iter().flatten().chain(own);
    warnings.try_for_each(|warning| print(&(printable(text(warning)) + "\n")))
}
