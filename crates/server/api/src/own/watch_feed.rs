//! Collects the changes of the swarm for all open pages. Each change is converted to JSON once, regardless of the number of pages.
//!
//! ```text
//! tables ──changed──► gather 50 ms ──► one line ──► ring (4 MiB) ──► page, at its own position
//!                                                               └──► page
//! ```
//!
//! The ring is the only buffer. A page whose position has left it starts again from a snapshot. The collection runs while at least
//! one page is open.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use serde_json::json;
use skep_types::Time;
use skep_types::clock::now;
use skep_types::control::SwarmInfo;
use skep_types::sync::lock;
use skep_types::watch::{ManagerGroup, SwarmMoment, SwarmObjects};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;

use super::watch_rows::{ObjectRows, gone};

/// Changes are collected for this long. Users do not notice such a delay, and an update of many tasks takes only a few lines.
const GATHER: Duration = Duration::from_millis(50);
/// Max bytes of lines that are kept for slow pages: about 20,000 changed tasks.
const MAX_RING: usize = 4 << 20;
/// Max bytes of a line. Instead of a longer one, pages fetch a compressed snapshot of all objects, which is smaller.
pub(crate) const MAX_LINE: usize = 1 << 20;
/// Max open pages of a host: enough for a team, and far below the number of connections that the API accepts.
pub(crate) const MAX_PAGES: usize = 100;
/// The line after which a page must fetch all objects again.
const RESTART: &[u8] = b"{\"Restart\":true}\n";

/// Source of the swarm's objects.
#[async_trait]
pub trait ObjectSource: Send + Sync + 'static {
    /// Returns this host's state in the swarm.
    async fn info(&self) -> SwarmInfo;
    /// Returns the current state of the swarm as this host sees it.
    fn moment(&self) -> SwarmMoment;
    /// Waits until [`ObjectSource::moment`] differs from `seen`.
    async fn changed(&self, seen: &SwarmMoment);
    /// Returns the objects that have changed since `since`, or all of them, with the state that they belong to. `None` means that the
    /// changes are no longer known.
    fn objects(&self, since: Option<&SwarmMoment>) -> Option<(SwarmMoment, SwarmObjects)>;
}

/// The pages that follow the swarm through this host.
#[derive(Debug)]
pub struct Pages {
    feed: Mutex<Weak<Feed>>,
    /// Limits the number of open pages.
    pub(crate) places: Arc<Semaphore>,
}

impl Default for Pages {
    fn default() -> Self {
        Self { feed: Mutex::default(), places: Arc::new(Semaphore::new(MAX_PAGES)) }
    }
}

impl Pages {
    /// Returns the changes from now on. Starts their collection for the first page.
    /// `measure` starts the task that sends the load.
    pub(crate) fn feed(&self, source: &Arc<dyn ObjectSource>, measure: impl FnOnce(LoadSender) -> JoinHandle<()>) -> Arc<Feed> {
        let mut feed = lock(&self.feed);
        feed.upgrade().unwrap_or_else(|| {
            let started = Arc::new(Feed::start(Arc::clone(source), measure));
            *feed = Arc::downgrade(&started);
            started
        })
    }
}

/// The lines for all pages. The collection ends when the value is dropped.
#[derive(Debug)]
pub(crate) struct Feed {
    ring: Arc<Ring>,
    gathering: JoinHandle<()>,
    measuring: JoinHandle<()>,
}

impl Drop for Feed {
    fn drop(&mut self) {
        self.gathering.abort();
        self.measuring.abort();
    }
}

impl Feed {
    fn start(source: Arc<dyn ObjectSource>, measure: impl FnOnce(LoadSender) -> JoinHandle<()>) -> Self {
        let ring = Arc::new(Ring::default());
        // Read before the first page catches up, so that no change is missed in between.
        let seen = source.moment();
        let gathering = tokio::spawn(gather(source, Arc::clone(&ring), seen));
        Self { gathering, measuring: measure(LoadSender(Arc::clone(&ring))), ring }
    }

    /// Returns the last line with the load, if there is one.
    pub(crate) fn load(&self) -> Option<Bytes> {
        self.ring.lock().load.clone()
    }

    /// Returns the position of the next line.
    pub(crate) fn end(&self) -> u64 {
        self.ring.lock().end
    }

    /// Waits for lines from `position` on, and moves `position` behind them. If the position has left the ring, returns the
    /// request to start again.
    pub(crate) async fn next(&self, position: &mut u64) -> Vec<Bytes> {
        let mut written = self.ring.written.subscribe();
        loop {
            if let Some(lines) = self.ring.lock().from(position) {
                return lines;
            }
            // The sender lives as long as the ring.
            let _ = written.changed().await;
        }
    }
}

/// Sends load figures to all pages.
pub(crate) struct LoadSender(Arc<Ring>);

impl LoadSender {
    pub(crate) fn send_load(&self, line: Bytes) {
        self.0.lock().load = Some(line.clone());
        self.0.push(line);
    }
}

/// True for the last line of a stream.
pub(crate) fn ends_stream(line: &[u8]) -> bool {
    line == RESTART
}

/// Returns the request to fetch all objects again.
pub(crate) fn restart() -> Bytes {
    Bytes::from_static(RESTART)
}

#[derive(Debug, Default)]
struct Ring {
    lines: Mutex<FeedLines>,
    written: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct FeedLines {
    kept: VecDeque<Bytes>,
    bytes: usize,
    /// Position of the next line.
    end: u64,
    /// The last load figures, for pages that are opened before the next ones.
    load: Option<Bytes>,
}

impl FeedLines {
    fn push(&mut self, line: Bytes) {
        self.bytes += line.len();
        self.kept.push_back(line);
        self.end += 1;
        while self.bytes > MAX_RING
            && let Some(oldest) = self.kept.pop_front()
        {
            self.bytes -= oldest.len();
        }
    }

    /// Returns the lines from `position` on. `None` if there are none yet.
    fn from(&self, position: &mut u64) -> Option<Vec<Bytes>> {
        let missing = usize::try_from(self.end - *position).unwrap_or(usize::MAX);
        *position = self.end;
        match self.kept.len().checked_sub(missing) {
            _ if missing == 0 => None,
            Some(first) => Some(self.kept.range(first..).cloned().collect()),
            None => Some(vec![restart()]),
        }
    }
}

impl Ring {
    fn lock(&self) -> MutexGuard<'_, FeedLines> {
        // Each operation leaves the lines consistent, so a poisoned lock can be used.
        lock(&self.lines)
    }

    fn push(&self, line: Bytes) {
        self.lock().push(line);
        self.written.send_replace(());
    }
}

/// Writes a line for each period with changes.
async fn gather(source: Arc<dyn ObjectSource>, ring: Arc<Ring>, mut seen: SwarmMoment) {
    let mut swarm = swarm(&source.info().await);
    loop {
        source.changed(&seen).await;
        tokio::time::sleep(GATHER).await;
        let membership = source.moment().membership;
        if membership != seen.membership {
            let now = self::swarm(&source.info().await);
            if std::mem::replace(&mut swarm, now.clone()) != now {
                seen = source.moment();
                ring.push(restart());
                continue;
            }
        }
        match source.objects(Some(&seen)) {
            Some((now, objects)) => {
                let line = changes(&seen.managers, &now, &objects);
                seen = SwarmMoment { membership, ..now };
                if let Some(line) = line {
                    ring.push(if line.len() > MAX_LINE { restart() } else { line });
                }
            }
            None => {
                seen = source.moment();
                ring.push(restart());
            }
        }
    }
}

/// A line of the stream.
struct ChangeLine<'a> {
    seen: &'a ManagerGroup,
    now: &'a SwarmMoment,
    objects: &'a SwarmObjects,
    time: Time,
}

impl Serialize for ChangeLine<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (managers, objects) = (&self.now.managers, self.objects);
        let mut out = serializer.serialize_map(None)?;
        out.serialize_entry("Index", &self.now.index)?;
        out.serialize_entry("Time", &self.time.rfc3339())?;
        let is_removal = SwarmObjects { removed: objects.removed.clone(), ..SwarmObjects::default() } == *objects;
        if !is_removal {
            out.serialize_entry("Set", &ObjectRows { objects, managers, only_filled: true })?;
        }
        if !objects.removed.is_empty() {
            out.serialize_entry("Gone", &gone(&objects.removed))?;
        }
        if self.seen != managers {
            let reachable = managers.reachable.values().filter(|reachable| **reachable).count();
            let mut shown = json!({"Quorum": managers.has_quorum, "Reachable": reachable, "Total": managers.reachable.len()});
            if let Some(leader) = managers.leader {
                shown["Leader"] = json!(leader);
            }
            out.serialize_entry("Managers", &shown)?;
        }
        out.end()
    }
}

/// Returns the line that describes changes, or `None` if there are none. `seen` is the previous state of the managers.
pub(crate) fn changes(seen: &ManagerGroup, now: &SwarmMoment, objects: &SwarmObjects) -> Option<Bytes> {
    if *seen == now.managers && *objects == SwarmObjects::default() {
        return None;
    }
    let line = ChangeLine { seen, now, objects, time: self::now() };
    let mut out = serde_json::to_vec(&line).ok()?;
    out.push(b'\n');
    Some(out.into())
}

/// Returns this host's membership in a swarm.
pub(crate) fn swarm(info: &SwarmInfo) -> serde_json::Value {
    let mut out = json!({"State": crate::host::system::state_word(info)});
    if let Some(id) = info.node_id {
        out["Role"] = json!(info.role.as_str());
        out["NodeID"] = json!(id);
    }
    if let Some(cluster) = &info.cluster {
        out["ClusterID"] = json!(cluster.id);
        out["Name"] = json!("default");
    } else if !info.managers.is_empty() {
        // Workers do not know the names of the managers.
        out["Managers"] = info.managers.iter().map(|(_, address)| address.as_str()).collect();
    }
    if !info.error.is_empty() {
        out["Error"] = json!(info.error);
    }
    out
}

#[cfg(test)]
mod tests {
    use skep_types::NodeId;
    use skep_types::object::Node;
    use skep_types::spec::{Availability, Role};
    use skep_types::watch::ObjectId;

    use super::*;

    /// Nodes 1 to `index` exist.
    #[derive(Debug)]
    struct Counter(watch::Sender<SwarmMoment>);

    #[async_trait]
    impl ObjectSource for Counter {
        async fn info(&self) -> SwarmInfo {
            SwarmInfo { node_id: Some(NodeId(self.moment().membership.into())), ..SwarmInfo::default() }
        }

        fn moment(&self) -> SwarmMoment {
            self.0.borrow().clone()
        }

        async fn changed(&self, seen: &SwarmMoment) {
            let _ = self.0.subscribe().wait_for(|now| now != seen).await;
        }

        fn objects(&self, since: Option<&SwarmMoment>) -> Option<(SwarmMoment, SwarmObjects)> {
            let now = self.moment();
            let first = since.map_or(0, |since| since.index) + 1;
            let node = |id: u64| Arc::new(Node::new(NodeId(id.into()), Role::Worker, Availability::Active));
            let nodes = (first..=now.index).map(node).collect();
            (first <= now.index + 1).then_some((now, SwarmObjects { nodes, ..SwarmObjects::default() }))
        }
    }

    fn source() -> (Arc<Counter>, Arc<dyn ObjectSource>) {
        let counter = Arc::new(Counter(watch::channel(SwarmMoment { index: 1, ..SwarmMoment::default() }).0));
        (Arc::clone(&counter), counter)
    }

    fn no_load(_: LoadSender) -> JoinHandle<()> {
        tokio::spawn(async {})
    }

    fn text(lines: &[Bytes]) -> String {
        lines.iter().map(|line| String::from_utf8_lossy(line)).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn changes_within_a_short_time_become_one_line_for_all_pages() {
        let (counter, source) = source();
        let pages = Pages::default();
        let feeds = [pages.feed(&source, no_load), pages.feed(&source, no_load)];
        assert!(Arc::ptr_eq(&feeds[0], &feeds[1]));
        let mut at = [feeds[0].end(); 2];
        counter.0.send_modify(|now| now.index = 2);
        tokio::time::sleep(GATHER / 2).await;
        counter.0.send_modify(|now| now.index = 3);
        for (feed, at) in feeds.iter().zip(&mut at) {
            let lines = feed.next(at).await;
            assert_eq!((lines.len(), text(&lines).matches("\"ID\"").count()), (1, 2), "{}", text(&lines));
            assert!(text(&lines).starts_with("{\"Index\":3,"));
        }
        assert!(tokio::time::timeout(GATHER * 10, feeds[0].next(&mut at[0])).await.is_err(), "nothing has changed since");
    }

    #[tokio::test(start_paused = true)]
    async fn change_of_the_managers_is_reported_without_objects() {
        let (counter, source) = source();
        let feed = Pages::default().feed(&source, no_load);
        let reachable = [(NodeId(1), true), (NodeId(2), false), (NodeId(3), false)].into();
        let managers = ManagerGroup { has_quorum: false, leader: None, reachable };
        counter.0.send_modify(|now| now.managers = managers);
        let line = text(&feed.next(&mut 0).await);
        assert!(line.ends_with("\"Managers\":{\"Quorum\":false,\"Reachable\":1,\"Total\":3}}\n"), "{line}");
        assert!(!line.contains("Set"), "{line}");
    }

    #[tokio::test(start_paused = true)]
    async fn page_starts_again_after_a_change_of_membership() {
        let (counter, source) = source();
        let feed = Pages::default().feed(&source, no_load);
        // The first run of the collection reads the membership.
        tokio::time::sleep(GATHER).await;
        counter.0.send_modify(|now| now.membership += 1);
        assert_eq!(feed.next(&mut 0).await, [restart()]);
    }

    #[test]
    fn ring_is_limited_and_slow_pages_start_again() {
        let mut lines = FeedLines::default();
        let line = Bytes::from(vec![b'x'; MAX_LINE]);
        let mut slow = 0;
        for _ in 0..MAX_RING / MAX_LINE {
            lines.push(line.clone());
        }
        assert_eq!(lines.from(&mut { slow }).map(|found| found.len()), Some(MAX_RING / MAX_LINE));
        lines.push(line.clone());
        assert!(lines.bytes <= MAX_RING);
        assert_eq!(lines.from(&mut slow), Some(vec![restart()]));
        assert_eq!(lines.from(&mut slow), None, "the page is up to date");
        lines.push("a".into());
        assert_eq!(lines.from(&mut slow), Some(vec!["a".into()]));
    }

    #[test]
    fn removed_objects_are_named_by_table() {
        let removed = vec![ObjectId::Node(NodeId(1))];
        let objects = SwarmObjects { removed, ..SwarmObjects::default() };
        let moment = SwarmMoment { index: 5, ..SwarmMoment::default() };
        let line = changes(&ManagerGroup::default(), &moment, &objects).expect("a line");
        let gone = format!("\"Gone\":{{\"Nodes\":[\"{}\"]}}}}\n", NodeId(1));
        assert!(text(std::slice::from_ref(&line)).ends_with(&gone), "{line:?}");
        assert_eq!(changes(&ManagerGroup::default(), &moment, &SwarmObjects::default()), None);
    }
}
