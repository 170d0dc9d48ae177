//! The only reader of the tables for all sessions of a manager. It leaves the news for each node in the mailbox of its session, and
//! wakes only these sessions. A slow session finds several updates merged into one.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_state::{Change, Store};
use skep_types::NodeId;
use skep_types::object::TaskState;
use skep_types::session::ManagerMessage;
use skep_types::sync::lock;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::agent_view::{AgentView, Current};
use super::news::{Dispatched, News};
use super::progress::{NetworkProgress, SessionProgress};
use crate::tables::{TableUpdate, Tables, Watcher};

/// Changes are collected for this long before sessions are woken.
const GATHER: Duration = Duration::from_millis(20);
/// Min time until the next update, for each session that was woken. A large swarm thus gets fewer, larger messages.
const PER_SESSION: Duration = Duration::from_micros(30);
/// Limit of that time. Tasks that are being stopped wait only two seconds for all nodes.
const MAX_PAUSE: Duration = Duration::from_millis(400);
/// Max unread requests for logs and tunnels of one session. Further ones are dropped, and their senders repeat them or time out.
const MAX_REQUESTS: usize = 256;

/// The news and requests that a session has not read yet.
#[derive(Default)]
struct Unread {
    news: News,
    requests: Vec<ManagerMessage>,
    wake: Arc<Notify>,
    has_news: Arc<AtomicBool>,
}

#[derive(Default)]
struct MailboxState {
    dispatched: Dispatched,
    /// By node and number of the session. A node has two sessions while it replaces one.
    sessions: BTreeMap<(NodeId, u64), Unread>,
}

/// The mailboxes of all sessions.
#[derive(Default)]
pub(crate) struct Mailboxes {
    state: Mutex<MailboxState>,
    /// Index of the last transaction that was sorted.
    index: watch::Sender<u64>,
}

impl Mailboxes {
    /// Follows the tables. Never completes.
    pub(crate) async fn run(&self, tables: &Tables, progress: &NetworkProgress) {
        let mut watcher = tables.follow();
        let (mut update, mut store) = (TableUpdate::Restart, watcher.take(tables).1);
        loop {
            let woken = self.deliver(&update, &store, progress);
            let earliest = Instant::now() + (PER_SESSION * woken).min(MAX_PAUSE);
            watcher.changed().await;
            (update, store) = gather(&mut watcher, tables, earliest).await;
        }
    }

    /// Returns the number of times that a session was woken.
    fn deliver(&self, update: &TableUpdate, store: &Arc<Store>, progress: &NetworkProgress) -> u32 {
        let mut state = lock(&self.state);
        let previous = state.dispatched.views.store.clone();
        let sorted = state.dispatched.update(update, store);
        let (mut woken, mut confirming) = (0, Vec::new());
        let mut leave = |(key, unread): (&(NodeId, u64), &mut Unread), news: &News, can_wait: bool| {
            unread.news.add(news);
            unread.has_news.store(true, Ordering::Relaxed);
            confirming.extend(news.confirms.then_some(key.1));
            if !can_wait {
                unread.wake.notify_one();
                woken += 1;
            }
        };
        if let Some(news) = &sorted.for_all {
            state.sessions.iter_mut().for_each(|session| leave(session, news, false));
        }
        for (node, news) in &sorted.by_node {
            state
                .sessions
                .range_mut((*node, 0)..=(*node, u64::MAX))
                .for_each(|session| leave(session, news, sorted.can_wait(*node)));
        }
        // Still under the lock, so that no confirmation arrives before it is expected.
        progress.dispatched(store.applied(), sorted.is_awaited.then_some(&confirming[..]));
        self.index.send_replace(store.applied());
        // Freeing old tables can take milliseconds, for which no session should wait.
        drop((state, previous));
        woken
    }

    /// Waits until new sessions get the transaction at `index`.
    pub(super) async fn reached(&self, index: u64) {
        // The sender lives as long as `self`.
        let _ = self.index.subscribe().wait_for(|sorted| *sorted >= index).await;
    }

    /// Creates the mailbox of a new session.
    pub(super) fn open<'a>(&'a self, node: NodeId, progress: &'a NetworkProgress) -> Mailbox<'a> {
        let mut state = lock(&self.state);
        let progress = progress.session();
        let key = (node, progress.number);
        let unread = state.sessions.entry(key).or_default();
        Mailbox { all: self, key, wake: unread.wake.clone(), has_news: unread.has_news.clone(), progress }
    }

    /// Passes a request to the sessions of a node, if this manager has any.
    pub(crate) fn pass_on(&self, node: NodeId, request: &ManagerMessage) {
        for (_, unread) in lock(&self.state).sessions.range_mut((node, 0)..=(node, u64::MAX)) {
            if unread.requests.len() < MAX_REQUESTS {
                unread.requests.push(request.clone());
                unread.wake.notify_one();
            }
        }
    }
}

/// True if a client of the swarm socket waits for the node to receive this change.
fn is_urgent(change: &Change) -> bool {
    matches!(change, Change::Task { new: Some(task), .. } if task.is_container() && task.status.state == TaskState::Assigned)
}

/// Returns the changes of the next [`GATHER`], unless one is urgent, and at least all until `earliest`.
/// They are taken as they come, because the tables keep only a limited number.
async fn gather(watcher: &mut Watcher, tables: &Tables, earliest: Instant) -> (TableUpdate, Arc<Store>) {
    let mut until = earliest.max(Instant::now() + GATHER);
    let mut gathered = TableUpdate::Changes(Vec::new());
    loop {
        let (update, store) = watcher.take(tables);
        match (&mut gathered, update) {
            (TableUpdate::Changes(all), TableUpdate::Changes(more)) => {
                if more.iter().flat_map(|changes| changes.iter()).any(is_urgent) {
                    until = earliest;
                }
                all.extend(more);
            }
            _ => gathered = TableUpdate::Restart,
        }
        if Instant::now() >= until {
            return (gathered, store);
        }
        drop(store);
        let _ = tokio::time::timeout_at(until, watcher.changed()).await;
    }
}

/// The mailbox of one session. Removed when dropped.
pub(super) struct Mailbox<'a> {
    all: &'a Mailboxes,
    key: (NodeId, u64),
    /// Notified when there is something to take before the next heartbeat.
    pub(super) wake: Arc<Notify>,
    has_news: Arc<AtomicBool>,
    pub(super) progress: SessionProgress<'a>,
}

impl Mailbox<'_> {
    /// True if news are waiting. Needs no lock, because it is called for each heartbeat.
    pub(super) fn has_news(&self) -> bool {
        self.has_news.load(Ordering::Relaxed)
    }

    /// Empties the mailbox. Returns the state that includes its news, the news, and the requests.
    pub(super) fn take(&self, agent: &mut AgentView) -> (Current, News, Vec<ManagerMessage>) {
        let mut state = lock(&self.all.state);
        self.has_news.store(false, Ordering::Relaxed);
        let current = agent.read(&mut state.dispatched);
        let unread = state.sessions.entry(self.key).or_default();
        (current, std::mem::take(&mut unread.news), std::mem::take(&mut unread.requests))
    }
}

impl Drop for Mailbox<'_> {
    fn drop(&mut self) {
        lock(&self.all.state).sessions.remove(&self.key);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use skep_raft::StateMachine;
    use skep_state::{Op, Transaction};
    use skep_types::object::{Node, Task};
    use skep_types::spec::{Availability, Role};
    use skep_types::{ServiceId, TaskId, Time};

    use super::*;

    #[test]
    fn only_new_tasks_for_many_nodes_wait_for_a_heartbeat() {
        let (mailboxes, progress, mut store) = (Mailboxes::default(), NetworkProgress::default(), Store::default());
        let session = mailboxes.open(NodeId(1), &progress);
        let steps =
            [(1, 250, TaskState::Running, true), (2, 251, TaskState::Running, false), (2, 251, TaskState::Shutdown, true)];
        for (service, nodes, desired, is_woken) in steps {
            let put = |node| {
                let mut task = Task::new(TaskId(1000 * service + node), ServiceId(service), "web");
                (task.node, task.desired, task.status.state) = (Some(NodeId(node)), desired, TaskState::Assigned);
                Op::PutTask(Box::new(task))
            };
            let transaction = Transaction::new(Time(1), vec![], (1..=nodes).map(put).collect());
            let changes = store.apply(store.applied() + 1, &transaction).unwrap();
            mailboxes.deliver(&TableUpdate::Changes(vec![Arc::new(changes)]), &Arc::new(store.clone()), &progress);
            assert_eq!((session.wake.notified().now_or_never().is_some(), session.has_news()), (is_woken, true));
            let (_, news, _) = session.take(&mut AgentView::new(NodeId(1), Role::Worker, vec![], 0, vec![]));
            assert_eq!((news.tasks, session.has_news()), ([TaskId(1000 * service + 1)].into(), false));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn gathered_changes_wake_only_the_sessions_concerned_and_only_once() {
        let (tables, mailboxes, progress) = (Tables::default(), Mailboxes::default(), NetworkProgress::default());
        let check = async {
            let sessions = [1, 2, 3].map(|node| mailboxes.open(NodeId(node), &progress));
            let woken = || sessions.each_ref().map(|session| session.wake.notified().now_or_never().is_some());
            for (nodes, expected) in [(1..=2u64, [true, true, false]), (3..=5, [false, false, true])] {
                for index in nodes.clone() {
                    let node = Node::new(NodeId(index.into()), Role::Worker, Availability::Active);
                    let t = Transaction::new(Time(1), vec![], vec![Op::PutNode(Box::new(node))]);
                    tables.apply(index, &skep_msgpack::to_vec(&t).unwrap());
                    tokio::task::yield_now().await;
                }
                mailboxes.reached(*nodes.start()).await;
                assert_eq!((*mailboxes.index.borrow(), woken()), (*nodes.end(), expected));
                tokio::time::sleep(Duration::from_secs(1)).await;
                assert_eq!(woken(), [false; 3]);
            }
            mailboxes.pass_on(NodeId(2), &ManagerMessage::Heartbeat);
            assert_eq!(woken(), [false, true, false]);
        };
        tokio::select! {
            biased;
            () = mailboxes.run(&tables, &progress) => unreachable!("it never completes"),
            () = check => {}
        }
    }
}
