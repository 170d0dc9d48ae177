//! The objects of the swarm for web pages: all of them at one moment (`/skep/v1/watch/all`), then every change
//! (`/skep/v1/watch`). Any manager serves them from its own tables, even without a quorum.

use std::io::Write;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Request, header};
use axum::response::IntoResponse;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;
use skep_engine_api::AgentConnection;
use skep_types::clock::now;
use skep_types::control::Code;
use skep_types::watch::{ManagerGroup, SwarmMoment, SwarmObjects};
use tokio::io::{AsyncWriteExt, WriteHalf};

use super::watch_feed::{Feed, MAX_PAGES, ObjectSource, changes, ends_stream, restart, swarm};
use super::watch_load;
use super::watch_rows::ObjectRows;
use crate::ApiState;
use crate::error::{ApiError, Handled};
use crate::query::QueryFields;
use crate::server::websocket::{self, HEARTBEAT, STALLED, closed};

/// The response to `GET /skep/v1/watch/all`.
struct WatchSnapshot {
    now: SwarmMoment,
    objects: SwarmObjects,
    swarm: Value,
}

impl Serialize for WatchSnapshot {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut out = serializer.serialize_map(None)?;
        out.serialize_entry("Index", &self.now.index)?;
        out.serialize_entry("Time", &now().rfc3339())?;
        out.serialize_entry("Swarm", &self.swarm)?;
        ObjectRows { objects: &self.objects, managers: &self.now.managers, only_filled: false }.write(&mut out)?;
        out.end()
    }
}

impl WatchSnapshot {
    /// Writes the JSON. With `compress`, the uncompressed text never exists as a whole.
    fn encode(&self, compress: bool) -> std::io::Result<Vec<u8>> {
        if !compress {
            return Ok(serde_json::to_vec(self)?);
        }
        // The buffer saves a call of the compressor for each token.
        let mut out = std::io::BufWriter::with_capacity(64 << 10, GzEncoder::new(Vec::new(), Compression::new(LEVEL)));
        serde_json::to_writer(&mut out, self)?;
        out.flush()?;
        out.into_inner().map_err(std::io::IntoInnerError::into_error)?.finish()
    }
}

/// Compression level: higher levels take several times as long and save less than a tenth.
const LEVEL: u32 = 6;

/// Returns a row for each object of the swarm, for the web page. Any manager answers from its own tables, even without a
/// quorum.
///
/// - Response: `{Index, Time, Swarm, Services, Tasks, Nodes, Networks, Secrets, Configs}`. `Index` is the position in the
///   managers' log, and `Swarm` the state of this host in the swarm. The rows have what the lists of the page show, without
///   empty fields, and with times in seconds since 1970. With `Accept-Encoding: gzip`, the response is compressed
pub(crate) async fn all(State(app): State<ApiState>, headers: HeaderMap) -> Handled {
    let accepted = headers.get(header::ACCEPT_ENCODING).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let compress = accepted.split(',').any(|coding| coding.split(';').next().is_some_and(|name| name.trim() == "gzip"));
    let swarm = swarm(&app.cluster.info().await);
    let (now, objects) = app.cluster.objects(None).unwrap_or_default();
    // Tens of thousands of rows take longer than other requests should wait for this thread.
    let encoded = tokio::task::spawn_blocking(move || WatchSnapshot { now, objects, swarm }.encode(compress)).await;
    let failed = |e: &dyn std::fmt::Display| ApiError::new(Code::Internal, format!("list the swarm's objects: {e}"));
    let body = encoded.map_err(|e| failed(&e))?.map_err(|e| failed(&e))?;
    let mut response = ([(header::CONTENT_TYPE, "application/json")], body).into_response();
    if compress {
        response.headers_mut().insert(header::CONTENT_ENCODING, header::HeaderValue::from_static("gzip"));
    }
    Ok(response)
}

#[derive(Deserialize)]
pub(crate) struct WatchQuery {
    /// `Index` of the rows that the client has. By default the current one.
    since: Option<u64>,
}

/// Streams the changes of the rows of `watch/all`. A host serves [`MAX_PAGES`] such streams.
///
/// - Request: a WebSocket handshake
/// - Response: JSON lines in binary messages: `{Index, Time, Set, Gone, Managers}` with changed rows, removed IDs and the state
///   of the managers, each only if it has changed; `{Load: {Tasks, Nodes}}` with `[cores, bytes]` by ID; `{}` as a heartbeat.
///   After `{"Restart": true}`, the stream ends and the client must fetch `watch/all` again
pub(crate) async fn follow(
    State(app): State<ApiState>,
    QueryFields(query): QueryFields<WatchQuery>,
    mut request: Request<Body>,
) -> Handled {
    let place = Arc::clone(&app.pages.places).try_acquire_owned().map_err(|_| {
        let text = format!("{MAX_PAGES} pages already follow the swarm through this host: close one, or use another manager");
        ApiError::new(Code::Unavailable, text)
    })?;
    let (response, opening) = websocket::accept(&mut request)?;
    tokio::spawn(async move {
        if let Some(connection) = opening.await {
            let (read, mut write) = tokio::io::split(connection);
            let (pages, source): (_, Arc<dyn ObjectSource>) = (Arc::clone(&app.pages), Arc::clone(&app.cluster) as _);
            let feed = pages.feed(&source, |output| tokio::spawn(watch_load::run(app.clone(), output)));
            tokio::select! {
                // An error means that the page is gone.
                _ = send_all(&source, &feed, query.since, &mut write) => {}
                () = closed(read) => {}
            }
            let _ = write.shutdown().await;
        }
        drop(place);
    });
    Ok(response)
}

/// Sends the changes that the page has missed, then all further ones, until the page must start again.
async fn send_all(
    source: &Arc<dyn ObjectSource>,
    feed: &Feed,
    since: Option<u64>,
    out: &mut WriteHalf<Box<dyn AgentConnection>>,
) -> std::io::Result<()> {
    // Lines from here on may repeat changes of the first line, but none is missing.
    let mut position = feed.end();
    let index = since.unwrap_or_else(|| source.moment().index);
    // The state of the managers that the page has seen is unknown, so all of it is sent.
    let seen = SwarmMoment { index, managers: ManagerGroup::default(), membership: 0 };
    let missed = match source.objects(Some(&seen)) {
        Some((now, objects)) => changes(&seen.managers, &now, &objects),
        None => Some(restart()),
    };
    let mut lines: Vec<_> = missed.into_iter().chain(feed.load()).collect();
    loop {
        for line in lines {
            tokio::time::timeout(STALLED, out.write_all(&line)).await??;
            if ends_stream(&line) {
                return Ok(());
            }
        }
        lines = tokio::time::timeout(HEARTBEAT, feed.next(&mut position)).await.unwrap_or_else(|_| vec!["{}\n".into()]);
    }
}
