//! Checks of healthy hosts while other hosts are faulty: the managers must have the correct state of a host that has
//! had no fault for a while. Checks at the end of a simulation are not sufficient, because the end of the faults
//! repairs many problems. Faults in progress never count as violations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use skep_agent::ObservedState;
use skep_manager::Manager;
use skep_state::Store;
use skep_types::clock::Clock;
use skep_types::object::{Node, NodeState, TaskState};
use skep_types::spec::Role;
use skep_types::sync::lock;
use skep_types::{NodeId, ServiceId, TaskId};
use tokio::time::Instant;

use super::runs;
use crate::host::Host;
use crate::schedule::{Event, TOLERATED_STALL};
use crate::world::World;

/// Minimum time without a fault. Within this time an agent can find a manager among seven, even if some do not respond.
const CALM: Duration = Duration::from_secs(20);
/// Maximum duration of a difference.
const SOON: Duration = Duration::from_secs(12);

/// The state of a fault, and when it last changed.
#[derive(Debug, Clone, Copy)]
struct Trouble {
    is_on: bool,
    last: Instant,
}

impl Trouble {
    fn was_calm(&self, at: Instant) -> bool {
        !self.is_on && self.last + CALM <= at
    }
}

/// A difference between two views of the same object.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Difference {
    /// The state of a container differs from the tables.
    Task(usize, TaskId),
    /// A node is a raft member but not a manager in the tables, or the reverse.
    Member(NodeId),
    /// A manager considers itself the leader although there is one in a later term.
    Leads(usize),
    /// A job is due, but the leader has not decided on its run.
    Overdue(ServiceId),
}

#[derive(Debug)]
struct Inner {
    start: Instant,
    /// The faults of each host by kind.
    hosts: BTreeMap<(usize, &'static str), Trouble>,
    links: BTreeMap<(usize, usize), Trouble>,
    weather: Trouble,
    /// The leader, its term, and since when it has been known.
    leader: Option<(usize, u64, Instant)>,
    /// Roles and raft id of each node, and since when they are unchanged.
    roles: BTreeMap<NodeId, ((Role, Role, u64), Instant)>,
    since: BTreeMap<Difference, Instant>,
}

/// Tracks faults and differences.
#[derive(Debug)]
pub(crate) struct HealthTracker(Mutex<Inner>);

impl HealthTracker {
    pub(crate) fn new(start: Instant) -> Self {
        let inner = Inner {
            start,
            hosts: BTreeMap::new(),
            links: BTreeMap::new(),
            weather: Trouble { is_on: false, last: start },
            leader: None,
            roles: BTreeMap::new(),
            since: BTreeMap::new(),
        };
        Self(Mutex::new(inner))
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        lock(&self.0)
    }

    /// Records the start or end of a fault.
    pub(crate) fn note(&self, event: &Event, hosts: usize) {
        let last = Instant::now();
        let mut s = self.lock();
        let mut host = |i: usize, kind, is_on| s.hosts.insert((i, kind), Trouble { is_on, last });
        match event {
            Event::Kill(i) | Event::PowerOff(i) | Event::Destroy(i) => host(*i, "down", true),
            Event::Start(i) => host(*i, "down", false),
            Event::Delay(i, ms) => host(*i, "held", *ms > 0),
            Event::SlowDisk(i, ms) => host(*i, "slow disk", *ms > 0),
            Event::Slow(i, factor) => host(*i, "slow", *factor > 0),
            Event::Stall(i, ms) => {
                let kind = if *ms > TOLERATED_STALL { "stopped" } else { "stalled" };
                let end = Trouble { is_on: false, last: last + Duration::from_millis(*ms) };
                s.hosts.insert((*i, kind), end)
            }
            Event::FullDisk(i, full) => host(*i, "full", *full),
            Event::FailSync(i) | Event::UnknownContainer(i, _) => host(*i, "sick", false),
            Event::Cut(a, b, is_on) => s.links.insert((*a, *b), Trouble { is_on: *is_on, last }),
            Event::Isolate(i, is_on) => {
                for other in (0..hosts).filter(|o| o != i) {
                    s.links.insert((*i, other), Trouble { is_on: *is_on, last });
                    s.links.insert((other, *i), Trouble { is_on: *is_on, last });
                }
                None
            }
            Event::Network(delay, loss, _) => {
                s.weather = Trouble { is_on: delay.1 > 1 || *loss > 0, last };
                None
            }
            Event::Skew(..)
            | Event::Exit(..)
            | Event::Failures(_)
            | Event::Silent(..)
            | Event::OldReadings(_)
            | Event::Operate(..)
            | Event::ForgedReport(_) => None,
        };
    }
}

/// Faults that are only load. No node may be down because of them.
const LOAD: [&str; 3] = ["slow disk", "slow", "stalled"];

impl HealthTracker {
    /// Whether a fault of any host or connection can be the reason why a node seems to be down.
    pub(crate) fn has_failures(&self) -> bool {
        let (at, s) = (Instant::now(), self.lock());
        let hosts = s.hosts.iter().filter(|((_, kind), _)| !LOAD.contains(kind)).map(|(_, t)| t);
        !hosts.chain(s.links.values()).chain([&s.weather]).all(|t| t.was_calm(at))
    }
}

impl Inner {
    fn is_calm(&self, host: usize, at: Instant) -> bool {
        self.hosts.range((host, "")..(host + 1, "")).all(|(_, t)| t.was_calm(at))
    }

    fn are_linked(&self, a: usize, b: usize, at: Instant) -> bool {
        [(a, b), (b, a)].iter().all(|l| self.links.get(l).is_none_or(|t| t.was_calm(at)))
    }

    /// Whether a host has been off for long enough to be detected.
    fn is_off(&self, host: usize, at: Instant) -> bool {
        self.hosts.get(&(host, "down")).is_some_and(|t| t.is_on && t.last + SOON <= at)
    }

    /// Whether a host has been cut off from all others for long enough to be detected.
    fn is_cut_off(&self, host: usize, hosts: usize, at: Instant) -> bool {
        let cut = |o: usize| self.links.get(&(host, o)).is_some_and(|t| t.is_on && t.last + SOON <= at);
        (0..hosts).all(|o| o == host || cut(o))
    }

    /// Returns the leader if it has been stable for a while.
    fn leader(&mut self, world: &World, at: Instant) -> Option<(usize, Arc<Manager>)> {
        let all = world.hosts.iter().enumerate().filter_map(|(i, h)| Some((i, h.manager()?)));
        let leading: Vec<(usize, u64, Arc<Manager>)> = all.filter_map(|(i, m)| Some((i, m.leads_in()?, m))).collect();
        let newest = leading.iter().max_by_key(|(_, term, _)| *term);
        let others = leading.iter().filter(|(i, ..)| newest.is_some_and(|n| n.0 != *i));
        let others: BTreeSet<Difference> = others.map(|(i, ..)| Difference::Leads(*i)).collect();
        self.differ(|d| matches!(d, Difference::Leads(_)), &others, at);
        let Some((host, term, manager)) = newest else {
            self.leader = None;
            return None;
        };
        if self.leader.is_none_or(|(h, t, _)| (h, t) != (*host, *term)) {
            self.leader = Some((*host, *term, at));
        }
        let lasts = self.leader.is_some_and(|(.., since)| since + CALM <= at);
        lasts.then(|| (*host, manager.clone()))
    }

    /// Records the current differences of one kind.
    fn differ(&mut self, kind: impl Fn(&Difference) -> bool, now: &BTreeSet<Difference>, at: Instant) {
        self.since.retain(|d, _| !kind(d) || now.contains(d));
        for d in now {
            self.since.entry(d.clone()).or_insert(at);
        }
    }

    fn lasts(&self, d: &Difference, at: Instant) -> bool {
        self.since.get(d).is_some_and(|since| *since + SOON <= at)
    }

    /// Whether the roles of a node have been stable for a while.
    fn keeps_role(&mut self, n: &Node, at: Instant) -> bool {
        let now = (n.role, n.spec.role, n.manager.as_ref().map_or(0, |m| m.raft_id));
        let known = self.roles.entry(n.id).or_insert((now, at));
        if known.0 != now {
            *known = (now, at);
        }
        known.1 + CALM <= at && n.role == n.spec.role
    }
}

/// Checks all hosts without recent faults.
pub(crate) fn check_healthy(world: &World) -> Result<(), String> {
    let at = Instant::now();
    let mut s = world.check.healthy.lock();
    let leader = s.leader(world, at);
    if let Some(Difference::Leads(i)) = s.since.keys().find(|d| matches!(d, Difference::Leads(_)) && s.lasts(d, at)) {
        return Err(format!("host {i} considers itself the leader, but another one leads in a later term"));
    }
    let store = leader.as_ref().map(|(_, m)| m.store());
    // Track roles even while there is no stable leader.
    let any = store.clone().or_else(|| Some(world.leader()?.store()));
    let settled: BTreeSet<NodeId> = any.iter().flat_map(|s| s.nodes()).filter(|n| s.keeps_role(n, at)).map(|n| n.id).collect();
    let Some(((lead, manager), store)) = leader.zip(store) else { return Ok(()) };
    let managers: Vec<usize> = host_of(world, |h| h.manager().is_some()).collect();
    // Writes require a quorum that the leader can reach, with working disks.
    let voters: Vec<NodeId> =
        manager.members().iter().filter(|m| m.voter).filter_map(|m| m.peer.node_id.parse().ok()).collect();
    let votes = |host: usize| world.hosts[host].node().is_some_and(|node| voters.contains(&node));
    let well = managers.iter().filter(|m| votes(**m) && s.is_calm(**m, at) && s.are_linked(**m, lead, at)).count();
    if !s.weather.was_calm(at) || s.start + CALM > at || !s.is_calm(lead, at) || well * 2 <= voters.len() {
        return Ok(());
    }
    let mut wrong: BTreeSet<Difference> =
        runs::overdue(&store, world.hosts[lead].clock.now()).map(Difference::Overdue).collect();
    for (i, h) in world.hosts.iter().enumerate() {
        let Some(n) = h.node().and_then(|id| store.node(id)) else { continue };
        let is_silent = (s.is_off(i, at) && !h.is_up()) || (i != lead && s.is_cut_off(i, world.hosts.len(), at));
        if is_silent && n.state == NodeState::Ready {
            return Err(format!("host {i} has been silent for {SOON:?}, but the leader considers its node {} ready", n.id));
        }
        let well = h.is_up() && s.is_calm(i, at) && s.are_linked(i, lead, at) && settled.contains(&n.id) && !h.is_removed();
        if !well {
            continue;
        }
        if n.state != NodeState::Ready {
            return Err(format!(
                "host {i} has been connected to the leader, host {lead}, for {CALM:?}, but its node {} is {:?} ({})",
                n.id, n.state, n.message
            ));
        }
        wrong.extend(differing_tasks(&store, h, n.id).map(|t| Difference::Task(i, t)));
    }
    if managers.iter().all(|m| s.is_calm(*m, at) && managers.iter().all(|o| s.are_linked(*m, *o, at))) {
        let members: BTreeSet<NodeId> = manager.members().iter().filter_map(|m| m.peer.node_id.parse().ok()).collect();
        let is_manager = |id: NodeId| store.node(id).is_some_and(|n| n.role == Role::Manager);
        let strangers = members.iter().filter(|id| !is_manager(**id));
        let all = store.nodes().filter(|n| settled.contains(&n.id) && n.role == Role::Manager && !members.contains(&n.id));
        let runs = |id: NodeId| host_of(world, |h| h.node() == Some(id) && h.is_up()).any(|i| s.are_linked(i, lead, at));
        wrong.extend(strangers.copied().map(Difference::Member));
        wrong.extend(all.filter(|n| runs(n.id)).map(|n| Difference::Member(n.id)));
    }
    s.differ(|d| !matches!(d, Difference::Leads(_)), &wrong, at);
    match s.since.keys().find(|d| s.lasts(d, at)) {
        Some(Difference::Task(i, t)) => {
            let seen = world.hosts[*i].executor.state(*t);
            let told = store.task(*t).map(|t| (t.status.state, t.desired, t.node, &t.status.err));
            let applied: Vec<_> =
                world.hosts.iter().enumerate().filter_map(|(i, h)| Some((i, h.manager()?.store().applied()))).collect();
            Err(format!(
                "the container of task {t} on host {i} has been {seen:?} for {SOON:?}, but the tables of the leader, host {lead}, say {told:?}; managers have applied {applied:?}"
            ))
        }
        Some(Difference::Member(n)) => {
            let told = store.node(*n).map(|n| (n.role, n.spec.role, n.manager.clone(), n.state));
            Err(format!(
                "for {SOON:?} the tables have said {told:?} about node {n}, but the members of raft are {:?}",
                manager.members()
            ))
        }
        Some(Difference::Overdue(job)) => {
            let schedule = store.service(*job).and_then(|service| service.schedule.clone());
            Err(format!("job {job} has been due for {SOON:?}, but the leader, host {lead}, has not decided: {schedule:?}"))
        }
        _ => Ok(()),
    }
}

fn host_of(world: &World, is: impl Fn(&Host) -> bool) -> impl Iterator<Item = usize> {
    world.hosts.iter().enumerate().filter(move |(_, h)| is(h)).map(|(i, _)| i)
}

/// Returns the tasks of a host whose containers differ from the tables.
fn differing_tasks(store: &Store, h: &Host, node: NodeId) -> impl Iterator<Item = TaskId> {
    h.executor
        .states()
        .into_iter()
        .filter(move |(id, state)| match store.task(*id).filter(|t| t.node == Some(node)) {
            None => true,
            Some(t) => match state {
                ObservedState::Exited { .. } => t.is_desired() && t.status.state == TaskState::Running,
                ObservedState::Running => t.status.state < TaskState::Running || !t.is_desired(),
                _ => false,
            },
        })
        .map(|(id, _)| id)
}
