//! `/skep/v1/logs`: the logs of several services and tasks as one stream for web pages, sorted by time.
//!
//! The logs are read as fast as they are written, so the page always shows the newest lines. If the browser is too slow, the
//! oldest waiting lines are dropped, and a line in the stream contains their number.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use axum::extract::{Request, State};
use serde::Deserialize;
use serde_json::json;
use skep_engine_api::AgentConnection;
use skep_types::control::Code;
use skep_types::host::LogOptions;
use skep_types::logs::{LogItem, LogTarget};
use skep_types::sync::lock;
use tokio::io::{AsyncWriteExt, WriteHalf};
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::time::Instant;

use super::why;
use crate::ApiState;
use crate::error::{ApiError, Handled};
use crate::host::containers::log_time;
use crate::query::{QueryFields, truth};
use crate::server::websocket::{self, HEARTBEAT, STALLED, closed};
use crate::swarm::service_logs::join_lines;

/// Max views at the same time. Each node also limits the number of its readers.
const MAX_VIEWS: usize = 32;
/// Max services and tasks in a view.
const MAX_TARGETS: usize = 64;
/// Max bytes of lines that wait for a browser. With [`MAX_VIEWS`], this limits the memory of the daemon.
const MAX_WAITING: usize = 2 << 20;
/// Max bytes that are written at once.
const BATCH: usize = 128 << 10;
/// Earlier lines of each task that are sent first unless the page requests another number.
const TAIL: usize = 200;
/// Time for which lines are collected before they are sorted, because nodes send them with different delays.
const GATHER: Duration = Duration::from_millis(100);
/// The same for the earlier lines, which arrive in several parts.
const GATHER_FIRST: Duration = Duration::from_secs(1);

/// The current views.
static VIEWS: Semaphore = Semaphore::const_new(MAX_VIEWS);

#[derive(Deserialize)]
pub(crate) struct ViewQuery {
    /// IDs or names of 1 to [`MAX_TARGETS`] services and tasks, separated by commas.
    of: Option<String>,
    /// Number of earlier lines, or `all`. By default [`TAIL`], and all with `since`.
    tail: Option<String>,
    /// Time of the first line, as for `GET /services/ID/logs`.
    since: Option<String>,
    /// With `1`, the stream continues with new lines.
    follow: Option<String>,
}

/// Lines that wait for the browser, sorted by time.
#[derive(Default)]
struct WaitingLines {
    /// The key also contains the order of arrival.
    lines: BTreeMap<(String, u64), String>,
    bytes: usize,
    arrived: u64,
    /// Lines that were dropped since the last batch.
    dropped: u64,
    /// No more lines will arrive.
    is_over: bool,
}

impl WaitingLines {
    fn push(&mut self, time: String, line: String) {
        self.arrived += 1;
        self.bytes += line.len();
        self.lines.insert((time, self.arrived), line);
    }

    fn is_full(&self) -> bool {
        self.bytes > MAX_WAITING
    }

    fn drop_oldest(&mut self) {
        while self.is_full()
            && let Some((_, line)) = self.lines.pop_first()
        {
            self.bytes -= line.len();
            self.dropped += 1;
        }
    }

    /// Removes the oldest lines and returns them as text.
    fn take(&mut self) -> String {
        let mut out = String::new();
        if self.dropped > 0 {
            out = format!("{}\n", json!({"Dropped": std::mem::take(&mut self.dropped)}));
        }
        while out.len() < BATCH
            && let Some((_, line)) = self.lines.pop_first()
        {
            self.bytes -= line.len();
            out += &line;
        }
        out
    }
}

#[derive(Default)]
struct LogView {
    waiting: Mutex<WaitingLines>,
    arrived: Notify,
    taken: Notify,
}

fn encode(item: LogItem) -> (String, String) {
    match item {
        LogItem::Record { node, service, task, record } => {
            let stream = if record.stderr { "stderr" } else { "stdout" };
            let text = record.line.strip_suffix('\n').unwrap_or(&record.line);
            let line = json!({
                "Time": record.time, "Service": service, "Task": task, "Node": node, "Stream": stream, "Line": text,
            });
            (record.time, format!("{line}\n"))
        }
        // The last line of the stream.
        LogItem::Incomplete(why) => ("~".to_owned(), format!("{}\n", json!({"Error": why}))),
    }
}

impl LogView {
    fn lock(&self) -> MutexGuard<'_, WaitingLines> {
        // Each operation leaves the lines consistent, so a poisoned lock can be used.
        lock(&self.waiting)
    }

    /// Receives the lines of the nodes. While following, this never waits for the browser.
    async fn collect(&self, mut items: mpsc::Receiver<LogItem>, follow: bool) {
        while let Some(item) = items.recv().await {
            let (time, line) = encode(item);
            let is_full = {
                let mut waiting = self.lock();
                waiting.push(time, line);
                if follow {
                    waiting.drop_oldest();
                }
                waiting.is_full()
            };
            self.arrived.notify_one();
            if is_full {
                self.taken.notified().await;
            }
        }
        self.lock().is_over = true;
        self.arrived.notify_one();
    }

    /// Waits until the lines of all nodes for the same moment have probably arrived.
    async fn gather(&self, is_first: bool) {
        let limit = Instant::now() + if is_first { GATHER_FIRST } else { GATHER };
        loop {
            let before = self.lock().arrived;
            tokio::time::sleep(GATHER).await;
            let waiting = self.lock();
            if waiting.arrived == before || waiting.is_over || waiting.is_full() || Instant::now() >= limit {
                return;
            }
        }
    }

    /// Sends the lines to the browser until there are no more.
    async fn send(&self, out: &mut WriteHalf<Box<dyn AgentConnection>>) -> std::io::Result<()> {
        let mut is_first = true;
        loop {
            let has_lines = {
                let waiting = self.lock();
                if waiting.is_over && waiting.lines.is_empty() {
                    return Ok(());
                }
                !waiting.lines.is_empty()
            };
            let text = if has_lines {
                self.gather(is_first).await;
                is_first = false;
                self.lock().take()
            } else if tokio::time::timeout(HEARTBEAT, self.arrived.notified()).await.is_ok() {
                continue;
            } else {
                "{}\n".to_owned()
            };
            tokio::time::timeout(STALLED, out.write_all(text.as_bytes())).await??;
            self.taken.notify_one();
        }
    }
}

/// Opens the logs. A task is followed by its replacements, also on other nodes.
async fn open(app: &ApiState, query: &ViewQuery) -> Handled<mpsc::Receiver<LogItem>> {
    let tail = match query.tail.as_deref().unwrap_or_default() {
        // With `since`, the page continues a stream, so no line may be missing.
        "" => query.since.is_none().then_some(TAIL),
        "all" => None,
        text => Some(text.parse().map_err(|_| ApiError::invalid(format!("invalid tail {text:?}: give a number, or \"all\"")))?),
    };
    let follow = truth(query.follow.as_ref());
    let since = log_time(query.since.as_ref())?;
    let options = LogOptions { stdout: true, stderr: true, follow, since, until: None, tail };
    let of: Vec<&str> = query.of.as_deref().unwrap_or_default().split(',').filter(|id| !id.is_empty()).collect();
    if of.is_empty() || of.len() > MAX_TARGETS {
        return Err(ApiError::invalid(format!("give 1 to {MAX_TARGETS} services or tasks (of=ID,ID), not {}", of.len())));
    }
    let mut targets = Vec::with_capacity(of.len());
    for target in of {
        targets.push(match why::find(app, target).await? {
            (_, Some(view)) => LogTarget::Slot(view.task.id.to_string()),
            (Some(service), None) => LogTarget::Service(service.id.to_string()),
            (None, None) => return Err(ApiError::new(Code::NotFound, format!("no such task or service: {target}"))),
        });
    }
    let items = app.cluster.logs(&LogTarget::Several(targets), options).await?;
    let (sender, lines) = mpsc::channel(1);
    tokio::spawn(join_lines(items, sender));
    Ok(lines)
}

/// Streams the logs of several services and tasks. A manager serves [`MAX_VIEWS`] such streams.
///
/// - Request: a WebSocket handshake
/// - Response: JSON lines in binary messages: `{Time, Service, Task, Node, Stream, Line}`; `{Dropped}` with a number of lines
///   if the client was too slow; `{Error}`
///
/// Errors are sent as a line, because pages cannot read the response to a failed handshake.
pub(crate) async fn logs(
    State(app): State<ApiState>,
    QueryFields(query): QueryFields<ViewQuery>,
    mut request: Request,
) -> Handled {
    let (response, opening) = websocket::accept(&mut request)?;
    tokio::spawn(async move {
        let Some(connection) = opening.await else { return };
        let (read, mut write) = tokio::io::split(connection);
        let serve = async {
            let busy = || ApiError::new(Code::Unavailable, format!("{MAX_VIEWS} pages already show logs: close one"));
            let _view = VIEWS.try_acquire().map_err(|_| busy())?;
            let items = open(&app, &query).await?;
            let view = LogView::default();
            let collect = async {
                view.collect(items, truth(query.follow.as_ref())).await;
                std::future::pending::<()>().await;
            };
            tokio::select! {
                // Ends after the last line. An error means that the browser has disconnected.
                _ = view.send(&mut write) => {}
                () = collect => {}
            }
            Handled::Ok(())
        };
        let result = tokio::select! {
            result = serve => result,
            () = closed(read) => Ok(()),
        };
        if let Err(e) = result {
            let line = format!("{}\n", json!({"Error": e.plain()}));
            let _ = write.write_all(line.as_bytes()).await;
        }
        let _ = write.shutdown().await;
    });
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_sorted_by_time() {
        let mut waiting = WaitingLines::default();
        for (time, line) in [("2", "c\n"), ("1", "a\n"), ("1", "b\n")] {
            waiting.push(time.to_owned(), line.to_owned());
        }
        assert_eq!((waiting.take().as_str(), waiting.bytes), ("a\nb\nc\n", 0));
    }

    #[test]
    fn slow_browser_loses_the_oldest_lines() {
        let mut waiting = WaitingLines::default();
        let line = format!("{}\n", "x".repeat(1023));
        for i in 0..(MAX_WAITING >> 10) + 5 {
            waiting.push(format!("{i:09}"), line.clone());
            waiting.drop_oldest();
        }
        assert!(waiting.bytes <= MAX_WAITING);
        assert_eq!(waiting.lines.first_key_value().map(|((time, _), _)| time.as_str()), Some("000000005"));
        assert!(waiting.take().starts_with("{\"Dropped\":5}\nxxx"));
        assert!(!waiting.take().contains("Dropped"));
    }
}
