//! The simulated hosts and their connections. Locks are never held across an await point.

use std::sync::Arc;

use skep_types::{NodeId, Time};
use tokio::time::Instant;

use crate::alerts::Inbox;
use crate::certificates::Authority;
use crate::check::Checker;
use crate::demand::Demand;
use crate::disks::Disks;
use crate::host::Host;
use crate::liar::Liar;
use crate::net::Net;
use crate::rng::Rng;
use crate::schedule::Size;

/// The state of one simulation.
pub(crate) struct World {
    pub(crate) net: Net,
    pub(crate) hosts: Vec<Host>,
    pub(crate) check: Arc<Checker>,
    pub(crate) demand: Arc<Demand>,
    pub(crate) disks: Arc<Disks>,
    start: Instant,
    pub(crate) inbox: Inbox,
    pub(crate) authority: Authority,
    pub(crate) liar: Liar,
}

impl World {
    /// Creates hosts that are not in a swarm yet.
    pub(crate) fn new(seed: u64, size: Size, start: Instant) -> Arc<Self> {
        let mut rng = Rng::new(seed ^ 0xd1ce);
        let demand = Arc::new(Demand::new(start, seed));
        let disks = Arc::new(Disks::new(size.hosts));
        let hosts: Vec<Host> = (0..size.hosts).map(|i| Host::new(i, start, &mut rng, &demand, &disks)).collect();
        let check = Arc::new(Checker::new(start, demand.clone()));
        Arc::new(Self {
            net: Net::new(rng.fork(), size.hosts),
            hosts,
            check,
            demand,
            disks,
            start,
            inbox: Inbox::default(),
            authority: Authority::default(),
            liar: Liar::default(),
        })
    }

    /// Returns the true time.
    pub(crate) fn now(&self) -> Time {
        crate::clock::true_time(self.start)
    }

    /// Returns the host of a node.
    pub(crate) fn host_of(&self, node: NodeId) -> Option<usize> {
        self.hosts.iter().position(|host| host.node() == Some(node))
    }

    /// True if the daemon of `to` runs, and both hosts reach each other.
    pub(crate) fn can_talk(&self, from: usize, to: usize) -> bool {
        self.hosts[to].is_up() && !self.net.is_cut(from, to) && !self.net.is_cut(to, from)
    }

    /// Cuts a host off from all others, or reconnects it.
    pub(crate) fn isolate(&self, host: usize, cut: bool) {
        for other in (0..self.hosts.len()).filter(|o| *o != host) {
            self.net.cut(host, other, cut);
            self.net.cut(other, host, cut);
        }
    }

    /// Returns a running manager, selected by `which`.
    pub(crate) fn some_manager(&self, which: u64) -> Option<(usize, Arc<skep_manager::Manager>)> {
        let up: Vec<_> = self.hosts.iter().enumerate().filter_map(|(i, h)| Some((i, h.manager()?))).collect();
        // The remainder is smaller than the length, so the cast is safe.
        (!up.is_empty()).then(|| up[(which % up.len() as u64) as usize].clone())
    }

    /// Returns the index of the leader's host, if there is a leader.
    pub(crate) fn leading_host(&self) -> Option<usize> {
        self.hosts.iter().position(|host| host.manager().is_some_and(|m| m.is_leading()))
    }

    /// Returns the leader, if there is one.
    pub(crate) fn leader(&self) -> Option<Arc<skep_manager::Manager>> {
        self.hosts.iter().filter_map(Host::manager).find(|m| m.is_leading())
    }
}
