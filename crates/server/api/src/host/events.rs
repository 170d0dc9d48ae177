//! The event stream, `/events`.

use axum::Extension;
use axum::extract::State;
use futures_util::StreamExt;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_types::Time;
use skep_types::clock::now;
use skep_types::container::Event;
use tokio::sync::{broadcast, mpsc};
use tokio_stream::wrappers::ReceiverStream;

use crate::ApiState;
use crate::body::json_lines;
use crate::error::{ApiError, Handled};
use crate::filters::Filters;
use crate::query::QueryFields;
use crate::time::bound;
use crate::version::ApiVersion;

/// Max events buffered for one client.
pub(crate) const QUEUE: usize = 64;
const FILTERS: [&str; 14] = [
    "config",
    "container",
    "daemon",
    "event",
    "image",
    "label",
    "network",
    "node",
    "plugin",
    "scope",
    "secret",
    "service",
    "type",
    "volume",
];
/// Filter keys that name an object of that type, except for images.
const KINDS: [&str; 9] = ["config", "container", "daemon", "network", "node", "plugin", "secret", "service", "volume"];
/// Actions that continue with a colon and details. A filter without a colon matches all of them.
const DETAILED: [&str; 3] = ["health_status", "exec_create", "exec_start"];

/// Returns the scope of an event as Docker names it.
fn scope(event: &Event) -> &'static str {
    if event.swarm { "swarm" } else { "local" }
}

#[derive(Deserialize)]
pub(crate) struct EventsQuery {
    /// Time of the first event: seconds since 1970, a date, or an age such as `24h`.
    since: Option<String>,
    /// Time at which the stream ends, in the same forms.
    until: Option<String>,
    /// Docker's filters of events, as JSON.
    filters: Option<String>,
}

fn matches(event: &Event, filters: &Filters) -> bool {
    let attribute = |key: &str| event.attributes.get(key).map(String::as_str).unwrap_or_default();
    let names_object = |kind: &&str| {
        // Failures of tasks and backups have the names of their service and node.
        let has_names = event.kind == "task" || event.action.starts_with("backup_");
        let is_named = |v: &str| event.id.starts_with(v) || attribute("name").starts_with(v);
        filters.any(kind, |v| event.kind == *kind && is_named(v) || has_names && attribute(kind).starts_with(v))
    };
    let image = if event.kind == "image" { attribute("name") } else { attribute("image") };
    let names_image = |v: &str| [&event.id, image].iter().any(|name| *name == v || without_tag(name) == v);
    let has_action = |v: &str| event.action == v || DETAILED.contains(&v) && event.action.starts_with(v);
    filters.exact("type", &event.kind)
        && filters.any("event", has_action)
        && filters.exact("scope", scope(event))
        && filters.any("image", names_image)
        && KINDS.iter().all(names_object)
        && filters.labels("label", &event.attributes)
}

/// Removes the tag or digest from an image name.
fn without_tag(name: &str) -> &str {
    let name = name.split('@').next().unwrap_or_default();
    match name.rsplit_once(':') {
        Some((repository, tag)) if !tag.contains('/') => repository,
        _ => name,
    }
}

/// Returns an event as JSON. Up to API version 1.51, events of containers and images repeat some fields under their old names.
pub(crate) fn shown(event: &Event, version: ApiVersion) -> Value {
    let mut out = json!({
        "Type": event.kind, "Action": event.action, "Actor": {"ID": event.id, "Attributes": event.attributes},
        "scope": scope(event), "time": event.time.unix_seconds(), "timeNano": event.time.0,
    });
    if matches!(event.kind.as_str(), "container" | "image") && version < ApiVersion(1, 52) {
        out["status"] = json!(event.action);
        out["id"] = json!(event.id);
        if event.kind == "container" {
            out["from"] = json!(event.attributes.get("image"));
        }
    }
    out
}

pub(crate) async fn events(
    State(app): State<ApiState>,
    Extension(version): Extension<ApiVersion>,
    QueryFields(query): QueryFields<EventsQuery>,
) -> Handled {
    let selection = Selection::read(&query)?;
    let (history, live) = app.events.subscribe();
    let (sender, receiver) = mpsc::channel(QUEUE);
    tokio::spawn(async move { send_all(history, live, selection, sender).await });
    Ok(json_lines(ReceiverStream::new(receiver).map(move |e| shown(&e, version))))
}

/// The events that a client has requested.
#[derive(Debug)]
pub(crate) struct Selection {
    since: Option<Time>,
    until: Option<Time>,
    filters: Filters,
}

impl Selection {
    pub(crate) fn read(query: &EventsQuery) -> Handled<Self> {
        let filters = Filters::parse(query.filters.as_deref(), &FILTERS)?;
        let since = bound(query.since.as_ref())?;
        let until = bound(query.until.as_ref())?;
        if let (Some(since), Some(until)) = (since, until)
            && since > until
        {
            return Err(ApiError::invalid(format!(
                "`since` time ({}) cannot be after `until` time ({})",
                since.rfc3339(),
                until.rfc3339()
            )));
        }
        Ok(Self { since, until, filters })
    }

    pub(crate) fn contains(&self, event: &Event) -> bool {
        let is_in_range = self.since.is_none_or(|t| event.time >= t) && self.until.is_none_or(|t| event.time <= t);
        is_in_range && matches(event, &self.filters)
    }

    /// Returns the time until the end of the stream. `None` if it has none.
    pub(crate) fn time_left(&self, now: Time) -> Option<std::time::Duration> {
        self.until.map(|until| until.since(now))
    }
}

async fn send_all(
    history: Vec<Event>,
    mut live: broadcast::Receiver<Event>,
    selection: Selection,
    sender: mpsc::Sender<Event>,
) {
    // Past events are sent only if `since` or `until` is given.
    if selection.since.is_some() || selection.until.is_some() {
        for event in history {
            if selection.contains(&event) && sender.send(event).await.is_err() {
                return;
            }
        }
    }
    let follow = async {
        loop {
            match live.recv().await {
                Ok(event) if matches(&event, &selection.filters) => {
                    if sender.send(event).await.is_err() {
                        return;
                    }
                }
                // A client that reads too slowly misses events, so that it does not delay others.
                Ok(_) | Err(broadcast::error::RecvError::Lagged(_)) => {}
                Err(broadcast::error::RecvError::Closed) => return,
            }
        }
    };
    let time_left = selection.time_left(now());
    tokio::select! {
        () = follow => {}
        () = sender.closed() => {}
        () = tokio::time::sleep(time_left.unwrap_or_default()), if time_left.is_some() => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: &str, action: &str, id: &str, attributes: &[(&str, &str)]) -> Event {
        let attributes = attributes.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        Event { kind: kind.to_owned(), action: action.to_owned(), id: id.to_owned(), attributes, ..Event::default() }
    }

    #[test]
    fn event_filters_match_as_in_docker() {
        let start = event("container", "start", "abc", &[("name", "web"), ("image", "localhost:5000/app:1")]);
        let exec = event("container", "exec_create: ls", "abc", &[("name", "web")]);
        let pull = event("image", "pull", "app:1", &[("name", "app:1")]);
        for (filters, expected) in [
            (r#"{"image":["localhost:5000/app"]}"#, [true, false, false]),
            (r#"{"image":["app"]}"#, [false, false, true]),
            (r#"{"event":["exec_create"]}"#, [false, true, false]),
            (r#"{"event":["start","pull"]}"#, [true, false, true]),
            (r#"{"container":["ab"]}"#, [true, true, false]),
            (r#"{"type":["image"]}"#, [false, false, true]),
        ] {
            let filters = Filters::parse(Some(filters), &FILTERS).expect("valid filters");
            assert_eq!([&start, &exec, &pull].map(|e| matches(e, &filters)), expected, "{filters:?}");
        }
    }

    #[test]
    fn old_field_names_end_with_api_1_51() {
        let start = event("container", "start", "abc", &[("image", "app")]);
        assert_eq!(shown(&start, ApiVersion(1, 51))["status"], "start");
        assert!(shown(&start, ApiVersion(1, 52)).get("status").is_none());
        let of_image = shown(&Event { kind: "image".to_owned(), ..start.clone() }, ApiVersion(1, 51));
        assert_eq!((&of_image["status"], of_image.get("from")), (&json!("start"), None));
    }
}
