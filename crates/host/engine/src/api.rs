//! Implements the traits of `skep-engine-api`, through which the Engine API and the tasks of a swarm use the objects of this host.

mod containers;
mod execs;
mod host;
mod networks;
mod steps;
mod tasks;
mod volumes;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use skep_engine_api::{EventPublisher, Events, Stdio};
use skep_types::container::Event;
use tokio::sync::broadcast;

use crate::Engine;
use crate::container::AttachStream;

pub use host::LocalHost;

/// The containers, execs, volumes, networks and events of this host.
#[derive(Debug, Clone)]
pub struct LocalObjects(pub Arc<Engine>);

impl Events for LocalObjects {
    fn subscribe(&self) -> (Vec<Event>, broadcast::Receiver<Event>) {
        self.0.events.subscribe()
    }

    fn pruned(&self, kind: &str, reclaimed: u64) {
        self.0.events.emit(kind, "prune", "", [("reclaimed".to_owned(), reclaimed.to_string())]);
    }
}

impl EventPublisher for LocalObjects {
    fn emit(&self, kind: &str, action: &str, id: &str, attributes: BTreeMap<String, String>) {
        self.0.events.emit(kind, action, id, attributes);
    }

    fn committed(&self, container: &str, image: &str, reference: &str, comment: &str, took: Duration) {
        self.0.metrics.add_container("commit", took);
        // The container may have been removed in the meantime.
        if let Ok(container) = self.0.find(container) {
            let attributes = [("comment", comment), ("imageID", image), ("imageRef", reference)];
            self.0.container_event(&container, "commit", attributes.map(|(key, value)| (key.to_owned(), value.to_owned())));
        }
    }
}

fn stdio(stream: AttachStream) -> Stdio {
    Stdio { input: stream.input, output: stream.output }
}
