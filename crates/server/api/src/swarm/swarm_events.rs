//! `/skep/v1/events`: the events of all nodes as one stream, each with the name of its node. A node reports only its own containers,
//! images and volumes, so `/events` of a manager says nothing about a task that fails on a worker.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use futures_util::StreamExt;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_types::control::{Code, ControlRequest};
use skep_types::object::NodeState;
use skep_types::{NodeId, Time};
use tokio::io::DuplexStream;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;

use super::nodes;
use super::remote::RemoteApi;
use crate::ApiState;
use crate::body::json_lines;
use crate::error::{ApiError, Handled};
use crate::own::watch_feed::MAX_LINE;
use crate::query::QueryFields;
use crate::server::authorize::ClientIdentity;
use crate::server::scope::serve_network_to;
use crate::time::bound;

/// Max clients at the same time. Each needs a connection to every node.
const MAX_CLIENTS: usize = 16;
/// Max nodes whose events a client gets. With [`MAX_CLIENTS`], this limits the number of connections.
const MAX_NODES: usize = 200;
/// Max events buffered for a client. When the buffer is full, the nodes wait.
const QUEUE: usize = 64;
/// Interval for finding new nodes, and for reconnecting to nodes whose stream has ended.
const LOOK: Duration = Duration::from_secs(5);
/// Buffer of the connection to this host.
const BUFFER: usize = 32 << 10;

/// The current clients.
static CLIENTS: Semaphore = Semaphore::const_new(MAX_CLIENTS);

#[derive(Deserialize)]
pub(crate) struct EventsQuery {
    /// Time of the first event: seconds since 1970, a date, or an age such as `24h`.
    since: Option<String>,
}

/// A node, and the time since which its events are missing.
#[derive(Debug, Clone)]
struct EventSource {
    id: NodeId,
    name: String,
    /// True for this host. Its stream also contains the events of the swarm's objects, which all managers report.
    is_own: bool,
    since: Option<Time>,
}

impl EventSource {
    /// Path of the call on the node.
    fn path(&self) -> String {
        let since = self.since.map(|t| format!("since={}.{:09}", t.0 / 1_000_000_000, t.0 % 1_000_000_000));
        // {"scope":["local"]}
        let filters = (!self.is_own).then(|| "filters=%7B%22scope%22%3A%5B%22local%22%5D%7D".to_owned());
        let query: Vec<String> = since.into_iter().chain(filters).collect();
        format!("/events?{}", query.join("&"))
    }

    /// Adds the node's name to an event, and remembers its time. Returns `None` for an invalid line.
    fn event(&mut self, line: &[u8]) -> Option<Value> {
        let mut event: Value = serde_json::from_slice(line).ok().filter(Value::is_object)?;
        if let Some(nanoseconds) = event["timeNano"].as_i64() {
            self.since = Some(Time(nanoseconds + 1));
        }
        event["Node"] = json!(self.name);
        Some(event)
    }
}

/// Splits a stream into lines.
#[derive(Default)]
struct LineSplitter(Vec<u8>);

impl LineSplitter {
    /// Adds bytes and returns the lines that are complete, without empty ones. Fails if a line is too long.
    fn push(&mut self, bytes: &[u8]) -> Result<Vec<Vec<u8>>, ()> {
        self.0.extend_from_slice(bytes);
        let mut lines = Vec::new();
        while let Some(end) = self.0.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = self.0.drain(..=end).collect();
            lines.push(line.trim_ascii().to_vec());
        }
        lines.retain(|line| !line.is_empty());
        if self.0.len() > MAX_LINE { Err(()) } else { Ok(lines) }
    }
}

async fn connect(app: &ApiState, client: &ClientIdentity, source: &EventSource) -> Handled<RemoteApi> {
    if !source.is_own {
        return RemoteApi::new(app.cluster.network_tunnel(&source.id.to_string()).await?).await;
    }
    let (near, far): (DuplexStream, DuplexStream) = tokio::io::duplex(BUFFER);
    tokio::spawn(serve_network_to(client.clone(), app.clone(), far));
    RemoteApi::new(near).await
}

/// Sends the events of a node until its stream ends.
async fn follow(app: &ApiState, client: &ClientIdentity, source: &mut EventSource, out: &mpsc::Sender<Value>) -> Handled<()> {
    let mut body = Body::new(connect(app, client, source).await?.stream(&source.path()).await?).into_data_stream();
    let mut lines = LineSplitter::default();
    while let Some(Ok(bytes)) = body.next().await {
        let long = |()| ApiError::new(Code::Internal, "an event is too long");
        for line in lines.push(&bytes).map_err(long)? {
            if let Some(event) = source.event(&line)
                && out.send(event).await.is_err()
            {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Returns the nodes that can report events, this host first.
async fn sources(app: &ApiState, since: Option<Time>) -> Handled<Vec<EventSource>> {
    let own = app.cluster.info().await.node_id;
    let mut found: Vec<EventSource> = nodes::fetch(app, ControlRequest::ListNodes)
        .await?
        .iter()
        .filter(|view| view.node.state == NodeState::Ready)
        .map(|view| {
            let (id, spec) = (view.node.id, &view.node.spec);
            let name = spec.name.clone().unwrap_or_else(|| view.node.description.hostname.clone());
            EventSource { id, name, is_own: own == Some(id), since }
        })
        .collect();
    found.sort_by_key(|source| !source.is_own);
    Ok(found)
}

/// Follows all nodes until the client disconnects. A line with `Missing` names a node whose events cannot be read.
async fn run(app: ApiState, client: ClientIdentity, since: Option<Time>, out: mpsc::Sender<Value>) {
    let (mut streams, mut known) = (JoinSet::new(), BTreeMap::<NodeId, EventSource>::new());
    let (mut running, mut reported) = (BTreeSet::new(), BTreeSet::new());
    loop {
        // Without a leader, keep the known nodes.
        for source in sources(&app, since).await.unwrap_or_default() {
            let missing = |why: &str| json!({"Node": source.name, "Missing": why});
            if running.len() >= MAX_NODES && !running.contains(&source.id) {
                if reported.insert(source.id) && out.send(missing("too many nodes")).await.is_err() {
                    return;
                }
                continue;
            }
            if !running.insert(source.id) {
                continue;
            }
            let (app, client, out) = (app.clone(), client.clone(), out.clone());
            let mut source = known.get(&source.id).cloned().unwrap_or(source);
            streams.spawn(async move {
                let result = follow(&app, &client, &mut source, &out).await;
                (source, result)
            });
        }
        let pause = tokio::time::sleep(LOOK);
        tokio::pin!(pause);
        loop {
            tokio::select! {
                () = out.closed() => return,
                () = &mut pause => break,
                Some(Ok((source, result))) = streams.join_next() => {
                    running.remove(&source.id);
                    if let Err(e) = result
                        && reported.insert(source.id)
                    {
                        let line = json!({"Node": source.name, "Missing": e.plain()});
                        if out.send(line).await.is_err() {
                            return;
                        }
                    }
                    known.insert(source.id, source);
                }
            }
        }
    }
}

/// Streams the events of all nodes, including those of their containers. A manager serves [`MAX_CLIENTS`] clients, each with up
/// to [`MAX_NODES`] nodes.
///
/// - Response: JSON lines as for `GET /events`, each with the name of its node in `Node`; `{Node, Missing}` with the reason if
///   a node's events are not available
pub(crate) async fn events(
    State(app): State<ApiState>,
    Extension(client): Extension<ClientIdentity>,
    QueryFields(query): QueryFields<EventsQuery>,
) -> Handled {
    let since = bound(query.since.as_ref())?;
    // Fails if this host is not a manager, or if there is no leader.
    sources(&app, since).await?;
    let busy = |_| ApiError::new(Code::Unavailable, format!("{MAX_CLIENTS} pages already show events: close one"));
    let permit = CLIENTS.try_acquire().map_err(busy)?;
    let (sender, receiver) = mpsc::channel(QUEUE);
    tokio::spawn(async move {
        run(app, client, since, sender).await;
        drop(permit);
    });
    Ok(json_lines(ReceiverStream::new(receiver)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_continues_after_the_last_event() {
        let mut source = EventSource { id: NodeId(1), name: "m2".to_owned(), is_own: false, since: None };
        assert!(source.path().starts_with("/events?filters="));
        let event = source.event(br#"{"Type":"container","timeNano":1700000000000000009}"#).expect("an event");
        assert_eq!((&event["Node"], &event["Type"]), (&json!("m2"), &json!("container")));
        assert!(source.path().starts_with("/events?since=1700000000.000000010&filters="), "{}", source.path());
        assert!(source.event(b"nonsense").is_none() && source.event(b"[]").is_none());
        assert_eq!(EventSource { is_own: true, since: None, ..source }.path(), "/events?");
    }

    #[test]
    fn lines_may_span_several_parts() {
        let mut lines = LineSplitter::default();
        assert_eq!(lines.push(b"{\"a\":"), Ok(vec![]));
        assert_eq!(lines.push(b"1}\r\n\r\n{}\n{"), Ok(vec![b"{\"a\":1}".to_vec(), b"{}".to_vec()]));
        assert!(lines.push(&vec![b'x'; MAX_LINE + 1]).is_err());
    }
}
