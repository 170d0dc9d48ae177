//! The log stream of one client: requests logs from the nodes, repeats requests after a lost connection, and finally
//! reports what is missing. Buffers only a few messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use skep_state::Store;
use skep_types::control::ControlError;
use skep_types::host::LogOptions;
use skep_types::logs::{LogItem, LogRequest, LogTarget, requests_of};
use skep_types::object::{NodeState, Task, TaskState, TaskStatus};
use skep_types::task::SlotKey;
use skep_types::{NodeId, ServiceId, StreamId, TaskId, Time};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::{OpenRequest, QUEUE, StreamEvent, ask};
use crate::shared::Shared;
use crate::{control, reads};

/// Maximum time until a connected agent opens its stream.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before a lost stream is requested again while following a log.
const RETRY: Duration = Duration::from_millis(500);

/// The source of a log stream.
#[derive(Debug, Clone, Copy)]
enum LogSource {
    Service(ServiceId),
    Task(TaskId),
    /// The tasks of a slot that were created at or after this time.
    Slot(ServiceId, SlotKey, Time),
    /// The requests that all nodes have accepted.
    Requests,
}

impl LogSource {
    /// Finds the objects that a client has specified.
    fn find(store: &Store, target: &LogTarget) -> Result<Vec<Self>, ControlError> {
        Ok(match target {
            LogTarget::Service(target) => vec![Self::Service(control::find_service(store, target)?.id)],
            LogTarget::Task(target) => vec![Self::Task(control::find_task(store, target)?.id)],
            LogTarget::Slot(target) => {
                let task = control::find_task(store, target)?;
                vec![Self::Slot(task.service, task.slot_key(), task.meta.created_at)]
            }
            LogTarget::Several(targets) => {
                let found: Result<Vec<_>, _> = targets.iter().map(|target| Self::find(store, target)).collect();
                found?.into_iter().flatten().collect()
            }
            LogTarget::Requests(_) => vec![Self::Requests],
        })
    }

    fn tasks(self, store: &Store) -> Vec<Arc<Task>> {
        match self {
            Self::Service(id) => store.tasks_of_service(id).cloned().collect(),
            Self::Task(id) => store.task(id).cloned().into_iter().collect(),
            Self::Slot(service, slot, since) => {
                store.tasks_of_slot(service, slot).filter(|t| t.meta.created_at >= since).cloned().collect()
            }
            Self::Requests => store.nodes().map(|node| Arc::new(log_of(node.id))).collect(),
        }
    }
}

/// Returns a task that stands for the requests of a node.
fn log_of(node: NodeId) -> Task {
    let status = TaskStatus { state: TaskState::Running, ..TaskStatus::default() };
    Task { node: Some(node), status, ..Task::new(requests_of(node), ServiceId(0), "") }
}

/// Returns the tasks of all sources, each one once.
fn tasks_of(sources: &[LogSource], store: &Store) -> Vec<Arc<Task>> {
    let all = sources.iter().flat_map(|source| source.tasks(store)).map(|task| (task.id, task));
    all.collect::<BTreeMap<_, _>>().into_values().collect()
}

/// Opens a log stream for a client.
///
/// # Errors
/// [`ControlError`] if the service or task does not exist, or if there is no quorum.
pub(crate) async fn open(
    shared: &Arc<Shared>,
    target: &LogTarget,
    options: LogOptions,
) -> Result<mpsc::Receiver<LogItem>, ControlError> {
    let store = reads::best_store(shared).await?;
    let sources = LogSource::find(&store, target)?;
    let (out, items) = mpsc::channel(QUEUE);
    let requests = if let LogTarget::Requests(host) = target { Some(host.clone()) } else { None };
    tokio::spawn(run(shared.clone(), sources, options, requests, out));
    Ok(items)
}

/// The progress of one task's log.
#[derive(Default)]
struct LogProgress {
    /// The timestamp of the last forwarded record, and the number of forwarded records with that timestamp.
    last: Option<(String, usize)>,
    /// Number of records that will be received again.
    again: usize,
    /// The log is complete.
    done: bool,
    /// The task had not started when the client connected. All its records are new, so `tail` does not apply.
    is_new: bool,
}

struct LogStreamer<'a> {
    shared: &'a Arc<Shared>,
    options: LogOptions,
    /// See [`LogRequest::requests`].
    requests: Option<String>,
    arrive: mpsc::Sender<(StreamId, StreamEvent)>,
    /// Open requests, each with the deadline for its stream to begin.
    asked: BTreeMap<StreamId, (OpenRequest<'a>, Option<Instant>)>,
    seen: BTreeMap<TaskId, LogProgress>,
    service: BTreeMap<TaskId, ServiceId>,
    missing: BTreeSet<String>,
    /// The first requests have been sent.
    has_begun: bool,
}

async fn run(
    shared: Arc<Shared>,
    sources: Vec<LogSource>,
    options: LogOptions,
    requests: Option<String>,
    out: mpsc::Sender<LogItem>,
) {
    let (arrive, mut arrived) = mpsc::channel(QUEUE);
    let mut stream = LogStreamer {
        shared: &shared,
        options,
        requests,
        arrive,
        asked: BTreeMap::new(),
        seen: BTreeMap::new(),
        service: BTreeMap::new(),
        missing: BTreeSet::new(),
        has_begun: false,
    };
    let has_end = sources.iter().all(|source| matches!(source, LogSource::Task(_)));
    let mut changed = shared.tables.watch();
    let mut stop = shared.stop.subscribe();
    stream.request_missing(&sources);
    while stream.options.follow || !stream.asked.is_empty() {
        let deadline = stream.asked.values().filter_map(|(_, until)| *until).min();
        let again = deadline.unwrap_or_else(|| Instant::now() + RETRY);
        tokio::select! {
            biased;
            () = out.closed() => return,
            () = async { drop(stop.wait_for(|stopped| *stopped).await) } => {
                stream.missing.insert("this manager is stopping".to_owned());
                break;
            }
            Some((id, what)) = arrived.recv() => {
                for item in stream.handle(id, what) {
                    if out.send(item).await.is_err() {
                        return;
                    }
                }
            }
            () = tokio::time::sleep_until(again) => {
                stream.drop_timed_out();
                if stream.options.follow {
                    stream.request_missing(&sources);
                }
            }
            _ = changed.changed() => {
                stream.drop_lost_nodes();
                if stream.options.follow {
                    stream.request_missing(&sources);
                }
            }
        }
        if stream.options.follow && stream.asked.is_empty() && has_end && stream.is_over(&sources) {
            break;
        }
    }
    if !stream.missing.is_empty() {
        let reasons: Vec<String> = std::mem::take(&mut stream.missing).into_iter().collect();
        let text = "warning: incomplete log stream. some logs could not be retrieved for the following reasons";
        // The client may have disconnected.
        let _ = out.send(LogItem::Incomplete(format!("{text}: {}", reasons.join(", ")))).await;
    }
}

impl LogStreamer<'_> {
    /// Requests the logs of all tasks that are neither complete nor being read.
    fn request_missing(&mut self, sources: &[LogSource]) {
        let store = self.shared.store();
        let tasks = tasks_of(sources, &store);
        let has_begun = std::mem::replace(&mut self.has_begun, true);
        let open: BTreeSet<TaskId> = self.asked.values().flat_map(|(a, _)| a.tasks.iter().copied()).collect();
        // Forget tasks that no longer exist in the tables.
        self.seen.retain(|id, _| open.contains(id) || tasks.iter().any(|t| t.id == *id));
        self.service.retain(|id, _| self.seen.contains_key(id));
        let mut groups: BTreeMap<(NodeId, bool, bool, Option<String>), Vec<TaskId>> = BTreeMap::new();
        for t in tasks {
            let is_new = has_begun || t.status.state < TaskState::Starting;
            let seen = self.seen.entry(t.id).or_insert_with(|| LogProgress { is_new, ..LogProgress::default() });
            if seen.done || open.contains(&t.id) {
                continue;
            }
            let assigned = if t.status.state >= TaskState::Assigned { t.node } else { None };
            let Some(node) = assigned else {
                if !self.options.follow {
                    self.missing.insert(format!("task {} has not been scheduled", t.id));
                }
                continue;
            };
            if store.node(node).is_none_or(|n| n.state != NodeState::Ready) {
                if !self.options.follow {
                    self.missing.insert(format!("node {node} is not available"));
                }
                continue;
            }
            self.service.insert(t.id, t.service);
            let follow = self.options.follow && !t.status.state.is_terminal();
            seen.again = seen.last.as_ref().map_or(0, |(_, n)| *n);
            let last = seen.last.as_ref().map(|(time, _)| time.clone());
            groups.entry((node, follow, seen.is_new, last)).or_default().push(t.id);
        }
        for ((node, follow, is_new, last), tasks) in groups {
            let mut options = LogOptions { follow, ..self.options.clone() };
            if is_new {
                options.tail = None;
            }
            if last.is_some() {
                // Request the remaining records. Those with the same timestamp are received again.
                (options.since, options.tail) = (last, None);
            }
            let id = StreamId(self.shared.clock.new_id());
            let manager = self.shared.config.addr.clone();
            let requests = self.requests.clone();
            let wish = LogRequest { id, manager, tasks, options, requests };
            let asked = ask(self.shared, node, wish, &self.arrive);
            self.asked.insert(id, (asked, Some(Instant::now() + ANSWER_TIMEOUT)));
        }
    }

    fn handle(&mut self, id: StreamId, what: StreamEvent) -> Vec<LogItem> {
        match what {
            StreamEvent::Started => {
                if let Some((_, until)) = self.asked.get_mut(&id) {
                    *until = None;
                }
                Vec::new()
            }
            StreamEvent::Records(records) => {
                let Some((asked, _)) = self.asked.get(&id) else { return Vec::new() };
                let node = asked.node;
                let mut items = Vec::with_capacity(records.len());
                for (task, record) in records {
                    let (Some(seen), Some(service)) = (self.seen.get_mut(&task), self.service.get(&task)) else { continue };
                    match &mut seen.last {
                        Some((time, _)) if *time == record.time && seen.again > 0 => {
                            seen.again -= 1;
                            continue;
                        }
                        Some((time, n)) if *time == record.time => *n += 1,
                        last => *last = Some((record.time.clone(), 1)),
                    }
                    items.push(LogItem::Record { node, service: *service, task, record });
                }
                items
            }
            StreamEvent::Ended { whole } => {
                let Some((asked, _)) = self.asked.remove(&id) else { return Vec::new() };
                if whole {
                    for task in &asked.tasks {
                        self.seen.entry(*task).or_default().done = true;
                    }
                } else if !self.options.follow {
                    self.missing.insert(format!("node {} disconnected unexpectedly", asked.node));
                }
                Vec::new()
            }
        }
    }

    /// Gives up requests that no agent has answered in time.
    fn drop_timed_out(&mut self) {
        let now = Instant::now();
        self.give_up(|_, until| until.is_some_and(|u| u <= now));
    }

    /// Gives up requests to nodes that are down. The tables show that earlier than the connections, which have a long
    /// timeout.
    fn drop_lost_nodes(&mut self) {
        let store = self.shared.store();
        self.give_up(|node, _| store.node(node).is_none_or(|n| n.state != NodeState::Ready));
    }

    fn give_up(&mut self, which: impl Fn(NodeId, Option<Instant>) -> bool) {
        let these: Vec<StreamId> =
            self.asked.iter().filter(|(_, (asked, until))| which(asked.node, *until)).map(|(id, _)| *id).collect();
        for id in these {
            if let Some((asked, _)) = self.asked.remove(&id)
                && !self.options.follow
            {
                self.missing.insert(format!("node {} is not available", asked.node));
            }
        }
    }

    /// Whether all tasks have ended and their logs are complete.
    fn is_over(&self, sources: &[LogSource]) -> bool {
        tasks_of(sources, &self.shared.store())
            .iter()
            .all(|t| t.status.state.is_terminal() && self.seen.get(&t.id).is_some_and(|s| s.done))
    }
}
