//! `stack rm`: removes the services, secrets, configs and networks of stacks, in this order.
//!
//! The command returns when the networks have been removed, so that the same stack can be deployed again immediately.
//! With `--detach=false`, it also waits until all tasks have stopped.

use std::time::{Duration, Instant};

use serde_json::Value;

use super::deploy::of_stack;
use super::fetch;
use crate::app::{App, Failure};
use crate::client::{Client, ClientError, RequestRefusal, escape};
use crate::commands::service::run::jobs_of_stack;
use crate::grammar::Matches;
use crate::output::{print, warn};

/// Interval between two attempts to remove a network that is in use.
const POLL: Duration = Duration::from_millis(200);
/// Time for which a network may remain in use after all tasks of the stack have stopped. After that, another user of
/// the network is the cause.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum time to wait for a network. Containers usually stop within ten seconds; configured grace periods can be some
/// minutes.
const NETWORK_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs `stack rm`.
///
/// # Errors
/// Fails if an object could not be removed. All stacks are processed before that.
pub async fn rm(app: &App, matches: &Matches) -> Result<u8, Failure> {
    for name in matches.args() {
        skep_compose::check_name(name)?;
    }
    let client = app.client().await?;
    let mut failures = Vec::new();
    for name in matches.args() {
        if let Err(e) = remove_stack(client, name, !super::should_wait(matches)).await {
            failures.push(e.unless_interrupted()?);
        }
    }
    Failure::all(failures)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

async fn remove_stack(client: &Client, stack: &str, detach: bool) -> Result<(), Failure> {
    let filter = of_stack(stack);
    let (mut services, secrets, configs, networks) = tokio::try_join!(
        fetch::all(client, "/services", &filter),
        fetch::all(client, "/secrets", &filter),
        fetch::all(client, "/configs", &filter),
        fetch::all(client, "/networks", &filter),
    )?;
    // They use the networks, secrets and configs of the stack.
    services.extend(fetch::all(client, "/services", &jobs_of_stack(stack)).await?);
    services.sort_by(|a, b| text(&a["Spec"]["Name"]).cmp(text(&b["Spec"]["Name"])));
    if services.is_empty() && secrets.is_empty() && configs.is_empty() && networks.is_empty() {
        // The key of another stack sees nothing either.
        let state = client.call("GET", &format!("/skep/v1/stacks/{}/deploy", escape(stack)), None).await;
        if let Err(refusal @ ClientError::Refused { status: 403, .. }) = state {
            return Err(refusal.into());
        }
        warn(&format!("Nothing found in stack: {stack}"));
        return Ok(());
    }
    let mut failed = false;
    for (word, path, list) in
        [("service", "/services", &services), ("secret", "/secrets", &secrets), ("config", "/configs", &configs)]
    {
        let work = list.iter().map(|object| async move {
            print(&format!("Removing {word} {}\n", text(&object["Spec"]["Name"])))?;
            let id = text(&object["ID"]);
            match client.call("DELETE", &format!("{path}/{}", escape(id)), None).await {
                Ok(_) => Ok(false),
                Err(e) => {
                    warn(&format!("Failed to remove {word} {id}: {}", Failure::from(e).message));
                    Ok(true)
                }
            }
        });
        failed |= fetch::run_concurrently(fetch::WRITES, work).await?.contains(&true);
    }
    for network in &networks {
        print(&format!("Removing network {}\n", text(&network["Name"])))?;
        let id = text(&network["Id"]);
        if let Err(e) = remove_network(client, id, &services).await {
            warn(&format!("Failed to remove network {id}: {}", e.message));
            failed = true;
        }
    }
    if failed {
        return Err(Failure::new(format!("failed to remove some resources from stack: {stack}")));
    }
    if !detach {
        wait_until_stopped(client, &services).await?;
    }
    Ok(())
}

/// Removes a network as soon as the tasks of the removed services no longer use it.
async fn remove_network(client: &Client, id: &str, services: &[Value]) -> Result<(), Failure> {
    let path = format!("/networks/{}", escape(id));
    let begin = Instant::now();
    let mut ended: Option<Instant> = None;
    loop {
        match client.call("DELETE", &path, None).await {
            Ok(_) | Err(ClientError::Refused { status: 404, .. }) => return Ok(()),
            Err(e) if e.refusal() == Some(RequestRefusal::InUse) && begin.elapsed() < NETWORK_TIMEOUT => {
                if count_active(client, services).await? > 0 {
                    ended = None;
                } else if ended.get_or_insert_with(Instant::now).elapsed() > IDLE_TIMEOUT {
                    return Err(e.into());
                }
                tokio::time::sleep(POLL).await;
            }
            Err(e) => return Err(e.into()),
        }
    }
}

/// Counts the active tasks of removed services.
async fn count_active(client: &Client, services: &[Value]) -> Result<usize, Failure> {
    let tasks = fetch::all(client, "/tasks?only=removed", "").await?;
    Ok(tasks.iter().filter(|t| is_active(t, services)).count())
}

fn is_active(task: &Value, services: &[Value]) -> bool {
    let ended = ["complete", "shutdown", "failed", "rejected", "remove", "orphaned"];
    services.iter().any(|s| s["ID"] == task["ServiceID"]) && !ended.contains(&text(&task["Status"]["State"]))
}

/// Waits until all tasks of removed services have ended.
pub(crate) async fn wait_until_stopped(client: &Client, services: &[Value]) -> Result<(), Failure> {
    // Created before the loop, so that Ctrl-C is also noticed during a query.
    let mut interrupted = std::pin::pin!(tokio::signal::ctrl_c());
    while count_active(client, services).await? > 0 {
        tokio::select! {
            () = tokio::time::sleep(POLL) => {}
            _ = &mut interrupted => return Err(Failure::interrupted("The services are removed, but their tasks are still stopping")),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_active_tasks_of_removed_services_count() {
        let services = [json!({"ID": "a"}), json!({"ID": "b"})];
        let task = |service: &str, state: &str| json!({"ServiceID": service, "Status": {"State": state}});
        for (service, state, counts) in [
            ("a", "running", true),
            ("b", "starting", true),
            ("b", "shutdown", false),
            ("a", "failed", false),
            ("c", "running", false),
        ] {
            assert_eq!(is_active(&task(service, state), &services), counts, "{service} {state}");
        }
    }
}
