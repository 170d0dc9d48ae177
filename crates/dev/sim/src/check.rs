//! Checks the [`Invariant`]s at every step and keeps the first violation. Checks never change the simulation.

mod end;
mod entries;
mod healthy;
mod history;
mod invariant;
mod liveness;
mod planes;
mod runs;
mod scale;
mod tables;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use skep_manager::Observer;
use skep_state::{Change, Rejection, Store, Transaction, Unreadable};
use skep_types::NodeId;
use skep_types::digest::Fnv;
use skep_types::sync::lock;
use tokio::time::Instant;

pub(crate) use end::converged;
pub(crate) use healthy::check_healthy;
pub(crate) use history::History;
pub use invariant::Invariant;
pub(crate) use planes::{SessionPlane, as_sent_by, planes_are_complete};

use crate::demand::Demand;

/// All tables are checked after this number of transactions. The objects that a transaction changes are always checked.
const WHOLE_EVERY: u64 = 64;
/// Number of stored snapshots for comparing hosts. A host that is further behind receives a raft snapshot.
const STATES: usize = 64;

/// A broken invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The invariant.
    pub invariant: Invariant,
    /// Simulated time since the start, in milliseconds.
    pub at_ms: u64,
    /// Description of the violation.
    pub what: String,
}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (seconds, invariant) = (self.at_ms as f64 / 1000.0, self.invariant);
        write!(f, "invariant {invariant:?} broken after {seconds:.3} s: {} ({})", self.what, invariant.description())
    }
}

#[derive(Debug, Default)]
struct Inner {
    violation: Option<Violation>,
    /// Digest of each applied log entry, by index.
    log: BTreeMap<u64, u64>,
    /// Snapshots of the tables at some indexes, from the first host that reached them.
    states: BTreeMap<u64, Store>,
    leaders: BTreeMap<u64, usize>,
    /// The highest term in which each host was the leader.
    terms: BTreeMap<usize, u64>,
    /// The last index applied by each host.
    applied: BTreeMap<usize, u64>,
    /// The highest index whose changes were checked.
    checked: u64,
    transactions: u64,
    /// Digest of all transactions, for comparing two runs.
    trace: u64,
}

/// Collects the violations of one simulation.
pub(crate) struct Checker {
    start: Instant,
    inner: Mutex<Inner>,
    pub(crate) history: History,
    pub(crate) healthy: healthy::HealthTracker,
    runs: runs::Runs,
    entries: entries::Entries,
    demand: Arc<Demand>,
    /// A node that may report any state of its own tasks.
    pub(crate) liar: OnceLock<NodeId>,
}

/// Calculates a digest that is the same on all machines.
fn digest(parts: &[&[u8]]) -> u64 {
    let mut h = Fnv::default();
    parts.iter().for_each(|p| p.hash(&mut h));
    h.finish()
}

impl Checker {
    pub(crate) fn new(start: Instant, demand: Arc<Demand>) -> Self {
        let healthy = healthy::HealthTracker::new(start);
        let (history, runs, entries) = Default::default();
        Self { start, inner: Mutex::default(), history, healthy, runs, entries, demand, liar: OnceLock::new() }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        lock(&self.inner)
    }

    pub(crate) fn violation(&self) -> Option<Violation> {
        self.lock().violation.clone()
    }

    /// Returns the number of checked transactions and the digest of the run.
    pub(crate) fn summary(&self) -> (u64, u64) {
        let i = self.lock();
        (i.transactions, i.trace)
    }

    pub(crate) fn broken(&self, invariant: Invariant, what: String) {
        // The duration in milliseconds fits into 64 bits.
        let at_ms = self.start.elapsed().as_millis() as u64;
        self.lock().violation.get_or_insert(Violation { invariant, at_ms, what });
    }

    pub(crate) fn check<T>(&self, invariant: Invariant, found: Result<T, String>) {
        if let Err(what) = found {
            self.broken(invariant, what);
        }
    }

    /// Creates the observer for the manager on a host.
    pub(crate) fn observe(self: Arc<Self>, host: usize) -> Arc<dyn Observer> {
        Arc::new(OfHost { host, check: self })
    }

    /// Leaves out the changes of the liar's tasks.
    fn without_liar<'a>(&self, changes: &'a [Change]) -> Cow<'a, [Change]> {
        let Some(liar) = self.liar.get() else { return Cow::Borrowed(changes) };
        let is_own = |change: &Change| matches!(change, Change::Task { old: Some(old), .. } if old.node == Some(*liar));
        Cow::Owned(changes.iter().filter(|change| !is_own(change)).cloned().collect())
    }

    /// Checks all tables.
    pub(crate) fn whole(&self, store: &Store) {
        self.check(Invariant::UniqueAllocation, tables::unique_allocation(store));
        self.check(Invariant::Placement, tables::resources(store));
        self.check(Invariant::BoundedHistory, tables::bounded(store));
    }

    /// The host restarted and may apply log entries again.
    pub(crate) fn restarted(&self, host: usize) {
        self.lock().applied.remove(&host);
    }
}

struct OfHost {
    host: usize,
    check: Arc<Checker>,
}

impl Observer for OfHost {
    fn decode(&self, index: u64, bytes: &[u8]) -> Result<Arc<Transaction>, Unreadable> {
        self.check.entries.decode(index, bytes)
    }

    fn applied(&self, index: u64, bytes: &[u8], t: &Transaction, outcome: Result<&[Change], &Rejection>, store: &Store) {
        let refused = [u8::from(outcome.is_err())];
        let d = digest(&[bytes, &refused]);
        let (first, whole) = {
            let mut i = self.check.lock();
            let last = i.applied.insert(self.host, index).unwrap_or(0);
            if last >= index {
                drop(i);
                self.check.broken(Invariant::Consensus, format!("host {} applied index {index} after {last}", self.host));
                return;
            }
            let known = *i.log.entry(index).or_insert(d);
            if known != d {
                drop(i);
                self.check.broken(
                    Invariant::Consensus,
                    format!("host {} applied a different entry at index {index} than another host", self.host),
                );
                return;
            }
            let first = index > i.checked;
            if first {
                i.checked = index;
                i.transactions += 1;
                i.trace = digest(&[&i.trace.to_le_bytes(), &d.to_le_bytes(), &index.to_le_bytes()]);
            }
            (first, first && i.transactions.is_multiple_of(WHOLE_EVERY))
        };
        if let (true, Ok(changes)) = (first, outcome) {
            for c in changes {
                if let Change::Service { new: Some(service), .. } = c {
                    self.check.check(Invariant::Durability, self.check.history.written(service));
                }
            }
            let leader = self.check.lock().leaders.last_key_value().map(|(_, host)| *host);
            let lost = liveness::lost_nodes(changes, store, leader, || self.check.healthy.has_failures());
            self.check.check(Invariant::Liveness, lost);
            self.check.check(Invariant::TaskStates, tables::moves_forward(t, &self.check.without_liar(changes)));
            self.check.check(Invariant::UpdateLimits, tables::parallelism(changes, store));
            self.check.check(Invariant::UpdateLimits, tables::drains_in_order(t, changes, store));
            self.check.check(Invariant::Placement, tables::placed(changes, store));
            self.check.check(Invariant::Placement, tables::volumes(changes, store));
            self.check.check(Invariant::Schedules, self.check.runs.check(changes));
            self.check.check(Invariant::Autoscaling, scale::check(changes, t.time, &self.check.demand));
        }
        if whole {
            self.check.whole(store);
        }
        if index.is_multiple_of(WHOLE_EVERY) {
            self.same_state(index, store);
        }
    }

    fn restored(&self, store: &Store) {
        let index = store.applied();
        self.check.lock().applied.insert(self.host, index);
        if index.is_multiple_of(WHOLE_EVERY) {
            self.same_state(index, store);
        }
        self.check.check(Invariant::UniqueAllocation, tables::unique_allocation(store));
    }

    fn leads(&self, term: u64) {
        let mut i = self.check.lock();
        let other = *i.leaders.entry(term).or_insert(self.host);
        let before = i.terms.insert(self.host, term).unwrap_or(0);
        drop(i);
        if other != self.host {
            self.check.broken(Invariant::Consensus, format!("hosts {other} and {} are both leaders in term {term}", self.host));
        }
        if before > term {
            self.check
                .broken(Invariant::Consensus, format!("host {} was the leader in term {before} and then in {term}", self.host));
        }
    }
}

impl OfHost {
    /// Checks that hosts that applied the same entries have identical tables.
    fn same_state(&self, index: u64, store: &Store) {
        let known = {
            let mut i = self.check.lock();
            let known = i.states.entry(index).or_insert_with(|| store.clone()).clone();
            if i.states.len() > STATES {
                i.states.pop_first();
            }
            known
        };
        if !known.is_same(store) {
            self.check.broken(
                Invariant::Consensus,
                format!("host {} has different tables at index {index} than another host", self.host),
            );
        }
    }
}
