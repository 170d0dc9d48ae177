//! `node update --availability drain --wait`: waits until a drained node has no active tasks, and its standbys have their last changes.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;
use skep_explain::{blocked_standby, listed};
use skep_options::DRAIN;
use skep_own_api::forecast::Forecast;

use super::show::Screen;
use crate::app::{App, Failure};
use crate::client::query;
use crate::commands::node::volumes::{Policy, forecast};
use crate::options::filter;
use crate::output::warn;

/// Interval between two queries of the node's tasks.
const POLL: Duration = Duration::from_millis(200);
/// Interval between two forecasts, which cost the manager more.
const FORECAST_POLL: Duration = Duration::from_millis(500);

/// Counts the tasks that have not ended.
pub fn active_tasks(tasks: &[Value]) -> usize {
    let ended = ["complete", "shutdown", "failed", "rejected", "remove", "orphaned"];
    tasks.iter().filter(|t| !ended.iter().any(|e| t["Status"]["State"] == *e)).count()
}

/// Returns the last line for a node whose remaining tasks are containers of the swarm socket.
fn drained(tasks: &[Value]) -> String {
    match active_tasks(tasks) {
        0 => "drained: no task is left on the node".to_owned(),
        count => format!("drained, but containers of the swarm socket stay ({count}): they are removed if the node goes down"),
    }
}

/// Waits until a node can be switched off. Ctrl-C stops the wait, but the node is still drained.
///
/// # Errors
/// Fails if the daemon cannot be reached, after Ctrl-C, and if services still need the files of the node: a script must not go on to
/// switch it off, or to reinstall it.
pub async fn wait(app: &App, node: &Value, policy: Policy) -> Result<u8, Failure> {
    let client = app.client().await?;
    let path = query("/tasks", &[("filters", &filter("node", &[node["ID"].as_str().unwrap_or_default()]))]);
    let mut screen = Screen::new(false);
    // Created before the loop, so that Ctrl-C is also noticed during a query.
    let mut interrupted = std::pin::pin!(tokio::signal::ctrl_c());
    loop {
        let active_tasks = active_tasks(&client.get_as::<Vec<Value>>(&path).await?);
        let (row, pause) = if active_tasks > 0 {
            (format!("draining: {active_tasks} tasks left"), POLL)
        } else {
            let forecast = forecast(app.unversioned(), node, false).await?.unwrap_or_default();
            match forecast.takeovers().count() {
                0 => {
                    // Only the containers of the swarm socket are hidden without this parameter.
                    screen.rows(&[drained(&client.get_as::<Vec<Value>>(&format!("{path}&all=1")).await?)])?;
                    if node["Spec"]["Labels"][DRAIN] == "return" {
                        return Ok(0);
                    }
                    warn_about_standbys(&forecast);
                    return if policy == Policy::Leave { Ok(0) } else { check_files(node, &forecast) };
                }
                count => (format!("draining: {count} standbys get the last changes"), FORECAST_POLL),
            }
        };
        screen.rows(&[row])?;
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            _ = &mut interrupted => {
                screen.end()?;
                return Err(Failure::interrupted("The node is still draining. To wait for the end, repeat the command"));
            }
        }
    }
}

/// Names the standbys that have not taken over.
fn warn_about_standbys(forecast: &Forecast) {
    for text in forecast.standbys.iter().flatten().filter(|row| row.to.is_some()).filter_map(blocked_standby) {
        warn(&format!("WARNING: {text}. Its services wait until you remove that cause, or run skep volume move VOLUME NODE"));
    }
}

/// Fails if a drained node has the only current files of services.
fn check_files(node: &Value, forecast: &Forecast) -> Result<u8, Failure> {
    let needed = forecast.idle.iter().filter(|row| row.needs_files && !row.fails_over);
    let volumes = Vec::from_iter(needed.flat_map(|row| row.volumes.clone()).collect::<BTreeSet<_>>());
    let Some(first) = volumes.first() else { return Ok(0) };
    let host = node["Description"]["Hostname"].as_str().unwrap_or_default();
    Err(Failure::new(format!(
        "drain {host}: it still has the current files of {}, and their services wait for it: run skep volume move {first} NODE. \
         If {host} will return, add --label-add {DRAIN}=return",
        listed(&volumes)
    )))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Forecast, active_tasks};

    #[test]
    fn node_is_needed_until_its_standbys_have_taken_over() {
        let count = |standby| serde_json::from_value::<Forecast>(json!({"Standbys": [standby]})).unwrap().takeovers().count();
        assert_eq!([json!({"FailsOver": true}), json!({}), json!({"Reason": "n3: down"})].map(count), [1, 1, 0]);
    }

    #[test]
    fn ended_tasks_are_not_active() {
        let task = |s: &str| json!({"Status": {"State": s}});
        assert_eq!(active_tasks(&[task("running"), task("shutdown"), task("failed"), task("preparing")]), 2);
    }
}
