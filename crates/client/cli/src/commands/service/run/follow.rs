//! Follows the job of `service run` to its end.
//!
//! The node holds the container back until this client has attached. Nodes of Docker do not, so their output is
//! read from the log.

use std::io::IsTerminal;
use std::time::Duration;

use serde_json::Value;

use super::{tasks, text};
use crate::app::{App, Failure};
use crate::client::{Client, ClientError, ResponseStream};
use crate::commands::container::output::copy_frames;
use crate::commands::container::session::{AttachSession, DetachDetector, SessionEnd, resize};
use crate::output::warn;

/// Interval between two queries.
const POLL: Duration = Duration::from_millis(200);
/// Interval for checking whether a container has its terminal yet.
const TERMINAL_POLL: Duration = Duration::from_millis(20);
/// Exit code if the command could not run, as with `docker run`.
const NOT_RUN: u8 = 125;
/// Paths in the tunnel to a task.
const INSPECT: &str = "/containers/task/json";
const RESIZE: &str = "/containers/task/resize";

/// The streams of the command besides its output.
#[derive(Debug, Clone, Copy)]
pub(super) struct Streams {
    pub(super) has_input: bool,
    pub(super) has_terminal: bool,
}

fn unfinished(cause: &str) -> Failure {
    Failure::with_code(NOT_RUN, format!("the command did not run to its end: {cause}"))
}

/// Returns the task of the job. It is replaced if its volumes move before it starts, but not once the client has `attached` to it.
async fn current_task(client: &Client, job: &str, attached: Option<&str>) -> Result<Value, Failure> {
    let all = match tasks(client, job).await {
        Err(ClientError::Refused { status: 404, .. }) => return Err(unfinished(&format!("its job {job} was removed"))),
        answer => answer?,
    };
    let rank = |task: &Value| (attached == Some(text(&task["ID"])), task["DesiredState"] != "shutdown");
    Ok(all.into_iter().max_by_key(rank).unwrap_or_default())
}

/// Shows a log. Returns true if standard output had bytes that logs cannot store, and replace by U+FFFD.
async fn show(log: ResponseStream) -> Result<bool, Failure> {
    let mut is_damaged = false;
    copy_frames(log, |stream, bytes| {
        is_damaged |= stream == 1 && String::from_utf8_lossy(bytes).contains(char::REPLACEMENT_CHARACTER);
    })
    .await?;
    Ok(is_damaged)
}

/// Sends the size of the terminal as soon as the container runs.
async fn size_terminal(node: &Client) {
    while node.call("GET", INSPECT, None).await.is_ok_and(|container| container["State"]["Status"] == "created") {
        tokio::time::sleep(TERMINAL_POLL).await;
    }
    resize(node, RESIZE).await;
}

/// Attaches to a container that waits for this client, and forwards its streams to their end. Returns false if it does not wait, or
/// cannot be reached yet.
async fn attach(at_task: &App, streams: Streams) -> Result<bool, Failure> {
    let Ok(node) = at_task.client().await else { return Ok(false) };
    let waits = |container: Value| container["Config"]["StdinOnce"] == true && container["State"]["Status"] == "created";
    if !node.call("GET", INSPECT, None).await.is_ok_and(waits) {
        return Ok(false);
    }
    let path = format!("/containers/task/attach?stream=1&stdout=1&stderr=1&stdin={}", u8::from(streams.has_input));
    let Ok(connection) = node.hijack(&path, None).await else { return Ok(false) };
    let input = streams.has_input;
    let tty = streams.has_terminal;
    let keys = DetachDetector::parse("")?;
    let session = AttachSession { client: node, input, tty, resize: RESIZE.to_owned(), keys };
    let _mode = session.raw_mode()?;
    let sized = async {
        if tty {
            size_terminal(node).await;
        }
        std::future::pending().await
    };
    let end = tokio::select! {
        end = session.run(connection) => end?,
        end = sized => end,
    };
    match end {
        SessionEnd::Output => Ok(true),
        SessionEnd::Detached => Err(unfinished("the detach keys were pressed")),
    }
}

/// Fails if the output of a task has ended before its container. A node records the exit before it closes the output.
async fn check_connection(at_task: &App, client: &Client, job: &str, task: &str) -> Result<(), Failure> {
    let is_lost = match at_task.client().await {
        Ok(node) if let Ok(container) = node.call("GET", INSPECT, None).await => container["State"]["Running"] == true,
        // A task that has ended has no tunnel.
        _ => matches!(text(&current_task(client, job, Some(task)).await?["Status"]["State"]), "starting" | "running"),
    };
    if is_lost { Err(unfinished("the connection to its node was lost")) } else { Ok(()) }
}

/// Returns the result of a command that has ended.
fn exit_code(code: u8, is_damaged: bool) -> Result<u8, Failure> {
    if is_damaged && !std::io::stdout().is_terminal() {
        let cause = "its output is damaged, because its node sends only UTF-8 text: use service exec";
        return Err(Failure::with_code(NOT_RUN, format!("the command ended with {code}, but {cause}")));
    }
    Ok(code)
}

/// Shows the output of the job, and returns its exit code.
pub(super) async fn follow(app: &App, client: &Client, job: &str, streams: Streams) -> Result<u8, Failure> {
    let (mut is_shown, mut is_damaged, mut reason) = (false, false, String::new());
    let mut attached: Option<String> = None;
    loop {
        let task = current_task(client, job, attached.as_deref()).await?;
        let id = text(&task["ID"]);
        let state = text(&task["Status"]["State"]);
        let error = text(&task["Status"]["Err"]);
        let code = task["Status"]["ContainerStatus"]["ExitCode"].as_u64().and_then(|code| u8::try_from(code).ok());
        let at_task = app.at_task(id);
        match (state, code) {
            ("running" | "complete", _) | ("failed", Some(1..)) if !is_shown && (streams.has_input || streams.has_terminal) => {
                let cause = "its node does not support -i and -t, and has started it without them";
                return Err(Failure::with_code(NOT_RUN, format!("attach to the command: {cause}: use service exec")));
            }
            ("complete", _) | ("failed", Some(1..)) => {
                if !is_shown {
                    is_damaged = show(client.open("GET", &format!("/tasks/{id}/logs?stdout=1&stderr=1"), &[]).await?).await?;
                }
                return exit_code(code.unwrap_or(0), is_damaged);
            }
            _ if matches!(state, "failed" | "rejected" | "shutdown" | "orphaned") || task["DesiredState"] == "shutdown" => {
                return Err(unfinished(if error.is_empty() { "its node is down or drained" } else { error }));
            }
            ("starting", _) if !is_shown && attach(&at_task, streams).await? => {
                check_connection(&at_task, client, job, id).await?;
                is_shown = true;
                attached = Some(id.to_owned());
            }
            ("running", _) if !is_shown => {
                // This log ends with the container. If it has ended already, the next round shows the log of the task.
                let path = "/containers/task/logs?stdout=1&stderr=1&follow=1";
                if let Ok(node) = at_task.client().await
                    && let Ok(stream) = node.open("GET", path, &[]).await
                {
                    is_damaged = show(stream).await?;
                    is_shown = true;
                }
            }
            _ if !error.is_empty() && error != reason => {
                warn(&format!("{job}: {error}"));
                error.clone_into(&mut reason);
            }
            _ => {}
        }
        tokio::time::sleep(POLL).await;
    }
}
