//! `/skep/v1/timeline`: what has happened in the swarm, from the tables of this manager. Then the stream continues with new events.

use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use futures_util::StreamExt;
use skep_types::clock::now;
use skep_types::container::Event;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::ApiState;
use crate::body::json_lines;
use crate::error::Handled;
use crate::host::events::{EventsQuery, QUEUE, Selection, shown};
use crate::query::QueryFields;
use crate::version::ApiVersion;

/// Changes of the tables are collected for this long.
const GATHER: Duration = Duration::from_millis(200);

/// Sends the events, which begin with `first`, until the requested time or until the client disconnects.
async fn send_all(app: ApiState, first: (u64, Vec<Event>), selection: Selection, sender: mpsc::Sender<Event>) {
    let (mut index, mut events) = first;
    let end = selection.time_left(now()).map(|left| tokio::time::Instant::now() + left);
    loop {
        for event in events.into_iter().filter(|event| selection.contains(event)) {
            if sender.send(event).await.is_err() {
                return;
            }
        }
        let next = async {
            let mut seen = app.cluster.moment();
            // Without a manager on this host, the index is 0.
            while seen.index != 0 && seen.index <= index {
                app.cluster.changed(&seen).await;
                tokio::time::sleep(GATHER).await;
                seen = app.cluster.moment();
            }
        };
        tokio::select! {
            () = next => {}
            () = sender.closed() => return,
            () = tokio::time::sleep_until(end.unwrap_or_else(tokio::time::Instant::now)), if end.is_some() => return,
        }
        // An error means that this host is no longer a manager.
        match app.cluster.timeline(index).await {
            Ok(news) => (index, events) = news,
            Err(_) => return,
        }
    }
}

/// Streams the recorded events of the swarm, then new ones. This is `skep events --swarm`.
///
/// - Response: JSON lines as for `GET /events`
pub(crate) async fn timeline(
    State(app): State<ApiState>,
    Extension(version): Extension<ApiVersion>,
    QueryFields(query): QueryFields<EventsQuery>,
) -> Handled {
    let selection = Selection::read(&query)?;
    let first = app.cluster.timeline(0).await?;
    let (sender, receiver) = mpsc::channel(QUEUE);
    tokio::spawn(send_all(app, first, selection, sender));
    Ok(json_lines(ReceiverStream::new(receiver).map(move |event| shown(&event, version))))
}
