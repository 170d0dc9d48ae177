//! `/skep/v1/entry/logs`: the requests for host names of services that all nodes have accepted, as JSON lines. Earlier requests are sorted
//! by time, and later ones as well as possible while they arrive.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use futures_util::StreamExt;
use serde::Deserialize;
use serde_json::json;
use skep_own_api::entry::RequestLine;
use skep_types::NodeId;
use skep_types::control::{ControlRequest, ControlResponse};
use skep_types::host::{LogOptions, LogRecord};
use skep_types::logs::{LogItem, LogTarget};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use tokio_stream::wrappers::ReceiverStream;

use crate::ApiState;
use crate::error::{ApiError, Handled};
use crate::query::{QueryFields, truth};

/// Earlier requests that are sent unless the client wants another number.
const TAIL: usize = 100;
/// Max earlier requests. They are collected before the first one is sent.
const MAX_TAIL: usize = 10_000;
/// Time for which earlier requests are collected if the client also wants later ones. Nodes answer within milliseconds.
const GATHER_FIRST: Duration = Duration::from_secs(1);
/// The same for later requests.
const GATHER: Duration = Duration::from_millis(200);
/// Max later requests that are sorted together.
const MAX_BATCH: usize = 1000;
/// Max lines that wait for the client. The nodes keep the others.
const QUEUE: usize = 64;
/// Max names of tasks that are kept.
const MAX_NAMES: usize = 1000;

#[derive(Deserialize)]
pub(crate) struct RequestsQuery {
    /// Host name. All if it is missing.
    host: Option<String>,
    /// With `1`, the stream continues with new requests.
    follow: Option<String>,
    /// Number of earlier requests, [`TAIL`] by default. `all` means the limit, [`MAX_TAIL`].
    tail: Option<String>,
}

/// Names of the nodes and tasks in the lines.
#[derive(Default)]
struct Names {
    nodes: BTreeMap<NodeId, String>,
    tasks: BTreeMap<String, String>,
}

impl Names {
    async fn node(&mut self, app: &ApiState, id: NodeId) -> String {
        if !self.nodes.contains_key(&id)
            && let Ok(ControlResponse::Nodes(all)) = app.cluster.call(ControlRequest::ListNodes).await
        {
            self.nodes = all.into_iter().map(|view| (view.node.id, view.node.description.hostname.clone())).collect();
        }
        self.nodes.entry(id).or_insert_with(|| id.to_string()).clone()
    }

    /// Returns the name of a task, such as `web.2`, or its ID if it no longer exists.
    async fn task(&mut self, app: &ApiState, id: &str, node: &str) -> String {
        if let Some(known) = self.tasks.get(id) {
            return known.clone();
        }
        let name = match app.cluster.call(ControlRequest::GetTask { target: id.to_owned() }).await {
            Ok(ControlResponse::Tasks(found)) => found.first().map(|view| match view.task.slot {
                0 => format!("{}.{node}", view.task.service_name),
                slot => format!("{}.{slot}", view.task.service_name),
            }),
            _ => None,
        };
        if self.tasks.len() >= MAX_NAMES {
            self.tasks.clear();
        }
        self.tasks.entry(id.to_owned()).or_insert(name.unwrap_or_else(|| id.to_owned())).clone()
    }
}

/// Returns the fields of a request. The numbers are texts in the log.
fn shown(record: &LogRecord) -> RequestLine {
    let text = |key: &str| record.attrs.get(key).cloned();
    let number = |key: &str| record.attrs.get(key)?.parse().ok();
    RequestLine {
        time: Some(record.time.clone()),
        client: text("Client"),
        method: text("Method"),
        host: text("Host"),
        path: text("Path"),
        status: number("Status"),
        duration: number("Duration"),
        ..RequestLine::default()
    }
}

async fn encode(app: &ApiState, names: &mut Names, item: LogItem) -> String {
    let line = match item {
        LogItem::Record { node, record, .. } => {
            let mut line = shown(&record);
            let node = names.node(app, node).await;
            if let Some(task) = record.attrs.get("Task") {
                line.task = Some(names.task(app, task, &node).await);
            }
            line.node = Some(node);
            line
        }
        LogItem::Incomplete(why) => RequestLine { error: Some(why), ..RequestLine::default() },
    };
    format!("{}\n", json!(line))
}

/// Requests that are sorted by time. The key also contains the order of arrival.
#[derive(Default)]
struct Batch {
    items: BTreeMap<(String, u64), LogItem>,
    arrived: u64,
}

impl Batch {
    fn push(&mut self, item: LogItem) {
        self.arrived += 1;
        let time = match &item {
            LogItem::Record { record, .. } => record.time.clone(),
            // The last line of the stream.
            LogItem::Incomplete(_) => "~".to_owned(),
        };
        self.items.insert((time, self.arrived), item);
    }

    /// Collects requests until `end`, or until the nodes have sent all. Keeps the latest `tail` ones. Returns false if there are no more.
    async fn collect(&mut self, items: &mut mpsc::Receiver<LogItem>, end: Option<Instant>, tail: usize) -> bool {
        loop {
            let item = match end {
                Some(end) => match timeout_at(end, items.recv()).await {
                    Ok(item) => item,
                    Err(_) => return true,
                },
                None => items.recv().await,
            };
            let Some(item) = item else { return false };
            self.push(item);
            while self.items.len() > tail {
                self.items.pop_first();
            }
        }
    }
}

/// Sends the lines until the client disconnects, or there are no more.
async fn send(app: ApiState, mut items: mpsc::Receiver<LogItem>, tail: usize, follow: bool, out: mpsc::Sender<String>) {
    let mut names = Names::default();
    let mut batch = Batch::default();
    let end = follow.then(|| Instant::now() + GATHER_FIRST);
    let mut continues = batch.collect(&mut items, end, tail).await;
    loop {
        for item in std::mem::take(&mut batch.items).into_values() {
            if out.send(encode(&app, &mut names, item).await).await.is_err() {
                return;
            }
        }
        if !continues {
            return;
        }
        let first = tokio::select! {
            first = items.recv() => first,
            () = out.closed() => return,
        };
        let Some(first) = first else { return };
        batch.push(first);
        let end = Instant::now() + GATHER;
        while continues && batch.items.len() < MAX_BATCH {
            match timeout_at(end, items.recv()).await {
                Ok(Some(item)) => batch.push(item),
                Ok(None) => continues = false,
                Err(_) => break,
            }
        }
    }
}

/// Streams the logged requests for host names from all nodes.
///
/// - Response: a [`RequestLine`] in each line
pub(crate) async fn logs(State(app): State<ApiState>, QueryFields(query): QueryFields<RequestsQuery>) -> Handled {
    let tail = match query.tail.as_deref().unwrap_or_default() {
        "" => TAIL,
        "all" => MAX_TAIL,
        text => text
            .parse()
            .map(|tail: usize| tail.min(MAX_TAIL))
            .map_err(|_| ApiError::invalid(format!("invalid tail {text:?}: give a number, or \"all\"")))?,
    };
    let follow = truth(query.follow.as_ref());
    let options = LogOptions { stdout: true, stderr: true, follow, tail: Some(tail), ..LogOptions::default() };
    let host = query.host.unwrap_or_default().to_ascii_lowercase();
    let items = app.cluster.logs(&LogTarget::Requests(host), options).await?;
    let (sender, lines) = mpsc::channel(QUEUE);
    tokio::spawn(send(app, items, tail, follow, sender));
    let body = Body::from_stream(ReceiverStream::new(lines).map(Ok::<_, Infallible>));
    Ok(([(CONTENT_TYPE, "application/x-ndjson")], body).into_response())
}

#[cfg(test)]
mod tests {
    use skep_types::{ServiceId, TaskId};

    use super::*;

    fn item(time: &str) -> LogItem {
        let attrs = [("Status", "502"), ("Path", "/x")].map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let record = LogRecord { stderr: false, time: time.to_owned(), line: String::new(), attrs };
        LogItem::Record { node: NodeId(1), service: ServiceId(0), task: TaskId(1), record }
    }

    #[tokio::test]
    async fn latest_requests_of_all_nodes_are_sorted() {
        let (sender, mut items) = mpsc::channel(9);
        for time in ["3", "1", "4", "2"] {
            sender.send(item(time)).await.expect("room");
        }
        sender.send(LogItem::Incomplete("node n2".to_owned())).await.expect("room");
        drop(sender);
        let mut batch = Batch::default();
        assert!(!batch.collect(&mut items, None, 4).await);
        let times: Vec<&str> = batch.items.keys().map(|(time, _)| time.as_str()).collect();
        assert_eq!(times, ["2", "3", "4", "~"]);
    }

    #[test]
    fn numbers_are_shown_as_numbers() {
        let LogItem::Record { record, .. } = item("1") else { panic!("a record") };
        assert_eq!(json!(shown(&record)), json!({"Time": "1", "Status": 502, "Path": "/x"}));
    }
}
