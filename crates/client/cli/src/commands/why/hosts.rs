//! The parts of `why` that only a host knows: the results of health checks, and its own state while the swarm has no leader.

use serde_json::Value;
use skep_types::mask::{HIDDEN, Mask};
use skep_units::text::{brief, printable};

use super::{NODE_LIMIT, list, text};
use crate::app::{App, Failure};
use crate::client::Client;
use crate::output::print;

/// Max characters of a health check's output.
const MAX_OUTPUT: usize = 300;

/// Returns a line with the latest probe of a starting task, if it has failed. The managers learn of it only after all retries.
pub(super) async fn failed_probe(app: &App, tasks: &[Value]) -> Option<String> {
    let task = tasks.iter().find(|task| task["Status"]["State"] == "starting" && task["DesiredState"] == "running")?;
    let remote = app.at_task(text(&task["ID"]));
    let container =
        tokio::time::timeout(NODE_LIMIT, remote.unversioned().call("GET", "/containers/task/json", None)).await.ok()?.ok()?;
    let probe = container["State"]["Health"]["Log"].as_array()?.last().filter(|probe| probe["ExitCode"] != 0)?;
    let name = text(&container["Name"]).trim_start_matches('/').trim_end_matches(text(&task["ID"])).trim_end_matches('.');
    let output = Some(text(&probe["Output"]).trim()).filter(|output| !output.is_empty()).unwrap_or("no output");
    // Only the agent has the contents of secrets. It reports the output without them when the task has failed.
    let has_secrets = task["Spec"]["ContainerSpec"]["Secrets"][0].is_object();
    let output = if has_secrets { HIDDEN.to_owned() } else { brief(&mask(&container["Config"]).apply(output), MAX_OUTPUT) };
    Some(format!("The latest health check of {name} failed with code {}: {output}\n", probe["ExitCode"]))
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
    let containers = list(client, "/containers/json").await?;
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
