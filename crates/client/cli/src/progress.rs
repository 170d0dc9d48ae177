//! Progress of a service until it has converged. On a terminal, rows are updated in place; otherwise, changed rows are
//! printed. The content of the rows is computed by pure functions in [`state`]; this module queries the daemon and
//! waits.

pub mod build;
pub mod drain;
mod interrupt;
pub mod show;
pub mod state;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::app::Failure;
use crate::client::{Client, ClientError, escape, query};
use crate::options::filter;
use crate::output::{print, warn};
use show::Screen;

/// Interval between two queries.
const POLL: Duration = Duration::from_millis(200);
/// Time for which tasks must be stable, unless the service defines it.
const MONITOR: Duration = Duration::from_secs(5);

/// Max different errors that are printed for a service. Some errors contain times or addresses that change with each attempt.
const MAX_ERRORS: usize = 20;

/// Result of following a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FollowResult {
    /// The service has reached its desired state.
    Converged,
    /// The user has pressed Ctrl-C. The service continues to update.
    Interrupted,
}

/// Amount of output of [`follow`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProgressOutput {
    /// The progress of all tasks.
    Rows,
    /// Only errors of tasks, each once and with the name of the service.
    Errors,
    /// Nothing.
    Nothing,
}

/// State that is kept between queries.
#[derive(Debug, Default)]
struct FollowState {
    /// Show errors of tasks. The output of `docker` is exactly that of Docker's client.
    has_errors: bool,
    /// Print only errors.
    only_errors: bool,
    /// Errors that were printed, at most [`MAX_ERRORS`].
    errors: BTreeSet<String>,
    converged_at: Option<Instant>,
    rolling_back: bool,
    rollback_row: Option<String>,
}

/// Shows the progress of a service until it has converged or the user presses Ctrl-C. `id` is a name or an ID and
/// appears in the output. Lost connections and leader changes do not end the command: the query is repeated.
///
/// # Errors
/// Fails if the update is paused, a job has failed, or the service has been removed.
pub async fn follow(client: &Client, program: &str, id: &str, output: ProgressOutput) -> Result<FollowResult, Failure> {
    let quiet = output != ProgressOutput::Rows;
    let mut screen = Screen::new(quiet);
    let mut state = FollowState {
        has_errors: program != "docker",
        only_errors: output == ProgressOutput::Errors,
        ..FollowState::default()
    };
    // Created before the loop, so that Ctrl-C is also noticed between two queries.
    let interrupted = tokio::signal::ctrl_c();
    tokio::pin!(interrupted);
    let result = loop {
        tokio::select! {
            converged = poll(client, id, &mut screen, &mut state) => {
                if converged? {
                    break FollowResult::Converged;
                }
            }
            _ = &mut interrupted => break FollowResult::Interrupted,
        }
        tokio::select! {
            () = tokio::time::sleep(POLL) => {}
            _ = &mut interrupted => break FollowResult::Interrupted,
        }
    };
    if result == FollowResult::Interrupted && !quiet {
        screen.end()?;
        print(&format!("Operation continuing in background.\nUse `{program} service ps {id}` to check progress.\n"))?;
    }
    Ok(result)
}

/// Queries the service and updates the rows. Returns true if the service has converged and is stable.
async fn poll(client: &Client, id: &str, screen: &mut Screen, state: &mut FollowState) -> Result<bool, Failure> {
    let Some((service, tasks, nodes)) = fetch(client, id).await? else { return Ok(false) };
    let name = service["Spec"]["Name"].as_str().unwrap_or(id);
    let failure = |what: String| Failure::new(format!("{what}\nFor details: skep why {name}"));
    if service["Schedule"].is_object() {
        match crate::objects::requested_run(&service) {
            Some("running") => {}
            None | Some("succeeded") => return Ok(true),
            Some(outcome) => return Err(failure(format!("the run of job {name} has {outcome}"))),
        }
    }
    let error = state::latest_error(&tasks).filter(|_| state.has_errors);
    if let Some(error) = error.filter(|_| state.only_errors) {
        state.report(&service, error);
    }
    let has_converged = step(id, (&service, &tasks, &nodes), error, screen, state)?;
    match state::job_failure(&service, &tasks) {
        Some(cause) if !has_converged => Err(failure(format!("job {name} has failed, and is not restarted: {cause}"))),
        _ => Ok(has_converged),
    }
}

impl FollowState {
    /// Prints an error of a service's tasks if it is new.
    fn report(&mut self, service: &Value, error: &str) {
        if self.errors.len() < MAX_ERRORS && self.errors.insert(error.to_owned()) {
            let name = service["Spec"]["Name"].as_str().unwrap_or_default();
            warn(&format!("{name}: {error}\nFor details: skep why {name}"));
        }
    }
}

/// Fetches the service, its current tasks and at least the nodes that are down. Returns `None` if the daemon is temporarily unable to respond.
async fn fetch(client: &Client, id: &str) -> Result<Option<(Value, Vec<Value>, Vec<Value>)>, Failure> {
    let path = query(&format!("/services/{}", escape(id)), &[("insertDefaults", "true")]);
    let filters = format!("{{\"_up-to-date\":{{\"true\":true}},\"service\":{{{}:true}}}}", Value::from(id));
    let asked = async {
        let service = client.call("GET", &path, None).await?;
        let tasks = client.call("GET", &query("/tasks", &[("filters", &filters)]), None).await?;
        let nodes = client.call("GET", "/nodes?down=1", None).await?;
        Ok::<_, ClientError>((service, tasks, nodes))
    };
    let list = |v: Value| v.as_array().cloned().unwrap_or_default();
    match asked.await {
        Ok((service, tasks, nodes)) => Ok(Some((service, list(tasks), list(nodes)))),
        Err(ClientError::Refused { status: 500 | 503, .. }) => Ok(None),
        Err(e) => Err(e.into()),
    }
}

/// Updates the rows. Returns true if the service has converged and is stable. `error` is the latest one of its tasks.
fn step(
    name: &str,
    (service, tasks, nodes): (&Value, &[Value], &[Value]),
    error: Option<&str>,
    screen: &mut Screen,
    state: &mut FollowState,
) -> Result<bool, Failure> {
    let status = &service["UpdateStatus"];
    let message = status["Message"].as_str().unwrap_or_default();
    match status["State"].as_str().unwrap_or_default() {
        "paused" => return Err(Failure::new(format!("service update paused: {message}"))),
        "rollback_paused" => return Err(Failure::new(format!("service rollback paused: {message}"))),
        "rollback_started" => {
            if !state.rolling_back && !message.is_empty() {
                state.rollback_row = Some(format!("rollback: {message}"));
            }
            state.rolling_back = true;
        }
        "rollback_completed" => {
            // A rollback to spare tasks can begin and end between two queries.
            state.rollback_row = Some("rollback: rollback completed".to_owned());
            state.rolling_back = false;
        }
        _ => {}
    }
    let progress = state::state(service, tasks, nodes, state.rolling_back, screen.width());
    let mut rows = progress.rows;
    rows.extend(state.rollback_row.clone());
    if let Some(error) = error.filter(|_| !progress.converged) {
        rows.extend(state::error_rows(error, service["Spec"]["Name"].as_str().unwrap_or(name), screen.width()));
    }
    if progress.job {
        if progress.converged {
            rows.push("job complete".to_owned());
        }
        screen.rows(&rows)?;
        return Ok(progress.converged);
    }
    // During an update, the tasks that are running may still be the old ones. The update's own state shows when it has
    // finished.
    let updating = matches!(status["State"].as_str(), Some("updating" | "rollback_started"));
    let done = if progress.converged && !updating {
        let since = *state.converged_at.get_or_insert_with(Instant::now);
        let left = monitor(service).saturating_sub(since.elapsed());
        if left.is_zero() {
            rows.push(format!("verify: Service {name} converged"));
            true
        } else {
            rows.push(format!("verify: Waiting {} seconds to verify that tasks are stable...", left.as_secs() + 1));
            false
        }
    } else {
        if state.converged_at.take().is_some() {
            rows.push("verify: Detected task failure".to_owned());
        }
        false
    };
    screen.rows(&rows)?;
    Ok(done)
}

/// Returns the time for which the tasks of a service must be stable.
pub(crate) fn monitor(service: &Value) -> Duration {
    service["Spec"]["UpdateConfig"]["Monitor"].as_u64().filter(|m| *m > 0).map_or(MONITOR, Duration::from_nanos)
}

/// Returns the tasks of a service.
///
/// # Errors
/// Fails if the daemon cannot be reached.
pub async fn tasks_of(client: &Client, service: &str) -> Result<Vec<Value>, Failure> {
    let tasks = client.call("GET", &query("/tasks", &[("filters", &filter("service", &[service]))]), None).await?;
    Ok(tasks.as_array().cloned().unwrap_or_default())
}
