//! The events of the swarm socket: those of its containers on all nodes, and those of this manager's images.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};

use skep_api::ApiState;
use skep_engine_api::{Events, Result};
use skep_state::Store;
use skep_types::clock::now;
use skep_types::container::{Event, TASK_LABEL};
use skep_types::swarm_host::is_swarm_container;
use skep_types::swarm_host::{IMAGE_OWNER, OWNER_ATTRIBUTE};
use skep_types::sync::lock;
use skep_types::{NodeId, Time};
use tokio::sync::broadcast::{self, error::RecvError};

use crate::channel::Sender;
use crate::links::{Link, MAX_CONTAINERS, is_ready};
use crate::protocol::Call;
use crate::{execs, jobs};

/// Events that are kept for `--since`, and by which a slow client may lag behind: those of about a hundred containers.
const KEPT: usize = 1024;
/// Exit code of containers whose node is lost, as after SIGKILL.
pub(crate) const KILLED: i32 = 137;

/// Returns the next event. Those that were missed are skipped, as for any slow client.
async fn next(live: &mut broadcast::Receiver<Event>) -> Option<Event> {
    loop {
        match live.recv().await {
            Err(RecvError::Lagged(missed)) => tracing::warn!(missed, "swarm socket: events were dropped: too many at once"),
            received => return received.ok(),
        }
    }
}

/// True if an event of a node concerns the swarm socket. `own` are its containers: events of their networks and volumes have no labels.
pub(crate) fn is_visible(own: &mut BTreeSet<String>, event: &Event) -> bool {
    if event.kind != "container" || !is_swarm_container(&event.id, &event.attributes) {
        return event.kind != "container" && event.attributes.get("container").is_some_and(|id| own.contains(id));
    }
    match event.action.as_str() {
        "create" => _ = own.insert(event.id.clone()),
        "destroy" => _ = own.remove(&event.id),
        _ => {}
    }
    true
}

/// Sends the events of this node to a manager.
pub(crate) async fn send(local: &ApiState, after: Time, to: &mut Sender) -> Result<()> {
    let (history, mut live) = local.events.subscribe();
    let all = to.confirm(local.containers.list()).await?.into_iter();
    let mut own = all.filter(|info| is_swarm_container(&info.id, &info.config.labels)).map(|info| info.id).collect();
    for event in history {
        if is_visible(&mut own, &event) && event.time > after {
            to.send(event).await?;
        }
    }
    while let Some(event) = to.while_open(next(&mut live)).await? {
        if is_visible(&mut own, &event) {
            to.send(event).await?;
        }
    }
    Ok(())
}

#[derive(Default)]
struct NodeEvents {
    /// Time of the latest event, from which the next tunnel continues.
    last: Time,
    /// The latest `create`, `start` or `die` of each container.
    containers: BTreeMap<String, Event>,
}

pub(crate) struct EventLog {
    history: Mutex<VecDeque<Event>>,
    live: broadcast::Sender<Event>,
    nodes: Mutex<BTreeMap<NodeId, NodeEvents>>,
}

impl Default for EventLog {
    fn default() -> Self {
        Self { history: Mutex::default(), live: broadcast::channel(KEPT).0, nodes: Mutex::default() }
    }
}

impl EventLog {
    fn publish(&self, event: Event) {
        let mut history = lock(&self.history);
        if history.len() == KEPT {
            history.pop_front();
        }
        history.push_back(event.clone());
        // There may be no clients. Under the lock, so that a new one gets each event once.
        let _ = self.live.send(event);
    }

    pub(crate) fn emit(&self, kind: &str, action: &str, id: &str, attributes: &[(&str, &str)]) {
        let attributes = attributes.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        self.publish(Event {
            kind: kind.to_owned(),
            action: action.to_owned(),
            id: id.to_owned(),
            attributes,
            time: now(),
            swarm: false,
        });
    }

    pub(crate) async fn follow_images(self: Arc<Self>, mut local: broadcast::Receiver<Event>) {
        while let Some(mut event) = next(&mut local).await {
            if event.kind == "image" && event.attributes.remove(OWNER_ATTRIBUTE).is_some_and(|owner| owner == IMAGE_OWNER) {
                self.publish(event);
            }
        }
    }

    /// Publishes the events of a node until its tunnel ends.
    pub(crate) async fn follow_node(self: Arc<Self>, node: NodeId, link: Arc<Link>) -> Result<()> {
        let after = lock(&self.nodes).entry(node).or_default().last;
        let (_, mut from) = link.stream(Call::Events { after }).await?;
        drop(link);
        loop {
            let mut event: Event = from.receive().await?;
            event.attributes.remove(TASK_LABEL);
            if let Some(exec) = event.attributes.get_mut("execID") {
                *exec = execs::public_id(&event.id, exec);
            }
            self.note(node, &event);
            self.publish(event);
        }
    }

    fn note(&self, node: NodeId, event: &Event) {
        let mut nodes = lock(&self.nodes);
        let NodeEvents { last, containers } = nodes.entry(node).or_default();
        *last = event.time;
        match event.action.as_str() {
            "create" | "start" | "die" if containers.len() < MAX_CONTAINERS => {
                _ = containers.insert(event.id.clone(), event.clone())
            }
            "destroy" => _ = containers.remove(&event.id),
            _ => {}
        }
    }

    /// Publishes the end of the containers that were given up with their nodes. Compose waits for these events.
    pub(crate) fn report_lost(&self, store: &Store) {
        let mut nodes = lock(&self.nodes);
        for (_, node) in nodes.iter_mut().filter(|(id, _)| !is_ready(store, **id)) {
            for (_, last) in node.containers.extract_if(.., |id, _| jobs::by_id(store, id).is_none()) {
                let following = |action: &str| Event { action: action.to_owned(), time: now(), ..last.clone() };
                if last.action == "start" {
                    let mut died = following("die");
                    died.attributes.insert("exitCode".to_owned(), KILLED.to_string());
                    self.publish(died);
                }
                self.publish(following("destroy"));
            }
        }
        nodes.retain(|id, node| store.node(*id).is_some() || !node.containers.is_empty());
    }
}

impl Events for EventLog {
    fn subscribe(&self) -> (Vec<Event>, broadcast::Receiver<Event>) {
        let history = lock(&self.history);
        let mut past = Vec::from(history.clone());
        past.sort_by_key(|event| event.time);
        (past, self.live.subscribe())
    }

    fn pruned(&self, kind: &str, reclaimed: u64) {
        self.emit(kind, "prune", "", &[("reclaimed", &reclaimed.to_string())]);
    }
}
