//! Tests of the leader's decisions about nodes.

#![allow(clippy::unwrap_used)]

use skep_types::object::Task;
use skep_types::spec::{Availability, Role};
use skep_types::{ServiceId, TaskId};

use super::*;

const OWN: NodeId = NodeId(1);
/// Time on the clock of the leader at the start.
const START: Time = Time(1_000_000_000_000);

/// The leader of a swarm of several nodes, with a clock that only moves on request.
struct Testbed {
    store: Store,
    heard: LastHeard,
    data: LastHeard,
    steady: SteadyNodes,
    checks: Checks,
    begin: Instant,
    now: Instant,
}

impl Testbed {
    /// All nodes have just sent a message.
    fn new(nodes: u128) -> Self {
        let now = Instant::now();
        let mut bed = Self {
            store: Store::default(),
            heard: LastHeard::default(),
            data: LastHeard::default(),
            steady: SteadyNodes::default(),
            checks: Checks::default(),
            begin: now,
            now,
        };
        let new = |id| Node { state: NodeState::Ready, ..Node::new(NodeId(id), Role::Worker, Availability::Active) };
        bed.write((1..=nodes).map(new).collect());
        // Every node has a task, because nodes without tasks are not replaced.
        let task = |id: u128| {
            let task = Task::new(TaskId(id), ServiceId(1), "web");
            Op::PutTask(Box::new(Task { node: Some(NodeId(id)), ..task }))
        };
        let index = bed.store.applied() + 1;
        bed.store.apply(index, &Transaction::new(START, vec![], (1..=nodes).map(task).collect())).unwrap();
        (1..=nodes).for_each(|id| bed.heard.note_at(NodeId(id), now));
        bed.checks = Checks::new(&bed.store, now);
        bed
    }

    fn write(&mut self, nodes: Vec<Node>) {
        let ops = nodes.into_iter().map(|n| Op::PutNode(Box::new(n))).collect();
        let (index, time) = (self.store.applied() + 1, self.time());
        self.store.apply(index, &Transaction::new(time, vec![], ops)).unwrap();
    }

    fn time(&self) -> Time {
        START.after(self.now - self.begin)
    }

    fn view(&self) -> LivenessView<'_> {
        let (store, heard, data) = (&self.store, &self.heard, &self.data);
        LivenessView { store, heard, data, own: OWN, steady: &self.steady, checks: &self.checks, now: self.now }
    }

    /// Advances the clock. The nodes in `alive` send heartbeats, and those in `busy` only answer pings. Stores and returns the
    /// changed nodes, each with the seconds since the start.
    fn run(&mut self, seconds: u64, alive: &[u128], busy: &[u128]) -> Vec<(u64, u128, NodeState, bool)> {
        let end = self.now + Duration::from_secs(seconds);
        let mut log = Vec::new();
        while self.now < end {
            alive.iter().for_each(|id| self.heard.note_at(NodeId(*id), self.now));
            busy.iter().for_each(|id| self.data.note_at(NodeId(*id), self.now));
            self.now += self.view().pause();
            let changed = self.view().changes(self.time());
            log.extend(changed.iter().map(|n| ((self.now - self.begin).as_secs(), n.id.0, n.state, n.busy)));
            self.write(changed);
            assert!(self.view().changes(self.time()).is_empty(), "a repeated check changes nothing");
        }
        log
    }

    /// The delays until the tasks of the nodes are replaced, in seconds from the start.
    fn replaced_at(&self) -> Vec<Option<u64>> {
        let at = |n: &Arc<Node>| n.replace_at.map(|at| at.since(START).as_secs());
        self.store.nodes().map(at).collect()
    }
}

#[test]
fn longer_heartbeat_periods_tolerate_more_silence() {
    let limits = [1, 5, 60].map(|seconds| silence_limit(Duration::from_secs(seconds)));
    assert_eq!(limits, [SILENCE, SILENCE, 12 * SILENCE]);
}

#[test]
fn announced_stop_decides_when_tasks_are_replaced() {
    let mut bed = Testbed::new(5);
    for (id, stop) in [(2, DaemonStop::KeepsContainers), (3, DaemonStop::WithContainers)] {
        let mut node = (**bed.store.node(NodeId(id)).unwrap()).clone();
        node.description.stop = Some(stop);
        bed.write(vec![node]);
    }
    assert_eq!(bed.run(20, &[1, 4, 5], &[]), [(1, 3, NodeState::Down, false), (3, 2, NodeState::Down, false)]);
    assert_eq!(bed.replaced_at(), [None, Some(63), None, None, None]);
}

#[test]
fn silent_node_is_down_in_time() {
    let mut bed = Testbed::new(3);
    assert_eq!(bed.view().pause(), PAUSE.1, "checks are rare while all nodes respond");
    let begin = bed.now;
    while bed.view().changes(START).is_empty() {
        [1, 2].into_iter().for_each(|id| bed.heard.note_at(NodeId(id), bed.now));
        bed.now += bed.view().pause();
    }
    assert!(bed.now - begin <= SILENCE + PAUSE.0, "noticed after {:?}", bed.now - begin);
}

#[test]
fn large_swarm_waits_longer_and_twice_as_long_after_an_election() {
    let mut bed = Testbed::new(300);
    let alive: Vec<u128> = (1..300).collect();
    assert_eq!(bed.run(20, &alive, &[]), [(12, 300, NodeState::Down, false)]);
    assert_eq!(bed.run(20, &alive[..298], &[]), [(25, 299, NodeState::Down, false)]);
}

#[test]
fn thousands_of_lost_nodes_are_stored_in_several_transactions() {
    let mut bed = Testbed::new(2_000);
    bed.now += Duration::from_secs(60);
    for _ in 0..2_000 / MAX_CHANGES {
        let changed = bed.view().changes(bed.time());
        assert_eq!(changed.len(), MAX_CHANGES);
        bed.write(changed);
    }
    assert_eq!(bed.store.nodes().filter(|n| n.state == NodeState::Down).count(), 1_999);
    assert_eq!(bed.replaced_at().iter().flatten().count(), 1_998, "only the first one is replaced at once");
}

#[test]
fn connected_node_is_busy_and_later_down() {
    let mut bed = Testbed::new(3);
    assert_eq!(bed.run(29, &[1, 2], &[3]), [(3, 3, NodeState::Ready, true)]);
    assert!(!bed.store.node(NodeId(3)).unwrap().accepts_tasks());
    assert_eq!(bed.run(5, &[1, 2], &[3]), [(30, 3, NodeState::Down, false)]);
    assert_eq!(bed.run(1, &[1, 2, 3], &[]).len(), 1);
    assert!(bed.store.node(NodeId(3)).unwrap().accepts_tasks());
}

#[test]
fn leader_never_marks_its_own_node_as_down() {
    let mut bed = Testbed::new(2);
    assert_eq!(bed.run(60, &[2], &[]), [(3, OWN.0, NodeState::Ready, true)]);
}

#[test]
fn lost_nodes_are_replaced_one_after_another_if_most_are_silent() {
    let mut bed = Testbed::new(5);
    bed.run(5, &[1, 2], &[]);
    assert_eq!(bed.replaced_at(), [None, None, None, Some(13), Some(23)]);
    // Most nodes are alive again, so there is no reason to wait.
    bed.run(2, &[1, 2, 3], &[]);
    assert_eq!(bed.replaced_at(), [None; 5]);
}

#[test]
fn lost_nodes_are_replaced_at_once_if_most_are_alive() {
    let mut bed = Testbed::new(5);
    bed.run(5, &[1, 2, 3], &[]);
    assert_eq!(bed.replaced_at(), [None; 5]);
    assert_eq!(bed.store.nodes().filter(|n| n.state == NodeState::Down).count(), 2);
}

#[test]
fn paused_leader_keeps_every_node_in_its_state() {
    let mut bed = Testbed::new(3);
    bed.run(5, &[1, 2], &[]);
    let pause = Duration::from_secs(60);
    bed.now += pause;
    bed.heard.excuse(&bed.store, pause, bed.now);
    assert_eq!(bed.view().changes(bed.time()), []);
    assert_eq!(bed.run(1, &[1, 2, 3], &[]).len(), 1, "the node is heard again");
}

#[test]
fn pause_does_not_hide_a_lost_node() {
    let mut bed = Testbed::new(3);
    bed.run(2, &[1, 2], &[]);
    bed.now += Duration::from_secs(2);
    bed.heard.excuse(&bed.store, Duration::from_secs(2), bed.now);
    // Two seconds of silence have passed before the pause, so one more is enough.
    assert_eq!(bed.run(2, &[1, 2], &[]), [(5, 3, NodeState::Down, false)]);
}

#[test]
fn new_leader_gives_every_node_time_and_keeps_down_and_busy_ones() {
    let mut bed = Testbed::new(4);
    bed.run(5, &[1, 2], &[3]);
    bed.heard.replace(initial(&bed.store, |_| None, bed.now));
    bed.data.replace(BTreeMap::new());
    assert_eq!(bed.view().changes(bed.time()), []);
    let log = bed.run(5, &[1], &[3]);
    assert_eq!(log, [(8, 2, NodeState::Down, false)]);
}
