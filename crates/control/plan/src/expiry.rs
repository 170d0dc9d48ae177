//! Decides when previews end. Each of their objects has the label `skep.expires` with the time, so a new leader continues.
//!
//! ```text
//! time of the stack is over ──► 10 min without a jump of the clock ──► services ──► networks, secrets and configs that nothing uses
//! ```
//!
//! The services of a stack end together, at the latest of their times. So an interrupted `skep up`, which has extended only some of
//! them, ends nothing early.

use std::collections::BTreeMap;
use std::time::Duration;

use skep_options::uses_file;
use skep_options::{EXPIRES, expires};
use skep_state::{ObjectKey, ServiceTag, Store};
use skep_types::file::{FileKind, StoredFile};
use skep_types::history::STACK_LABEL;
use skep_types::object::{Meta, NodeState, Task};
use skep_types::spec::Labels;
use skep_types::{NetworkId, Time};

/// Max lifetime of an object with an end. A forgotten preview then does not stay for long.
pub const MAX_LIFETIME: Duration = Duration::from_secs(30 * 24 * 3600);
/// The end must be over for this time, during which the clock has not jumped. A wrong clock is usually corrected within minutes.
/// Previews that are planned for a shorter time wait only as long.
const CONFIRMATION: Duration = Duration::from_secs(600);
/// Larger differences between the time of day and the time that has passed are jumps.
const TOLERANCE: Duration = Duration::from_secs(2);
/// Max objects that end at the same time, which keeps the transaction far below its size limit.
const MAX_OBJECTS: usize = 100;

/// The leader's time of day, and for how long it has not jumped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SteadyClock {
    now: Time,
    steady: Duration,
}

impl SteadyClock {
    /// Starts at a time of day that may be wrong.
    #[must_use]
    pub fn new(now: Time) -> Self {
        Self { now, steady: Duration::ZERO }
    }

    /// Continues to a later time of day. `passed` is the time since the last call on a clock that does not jump.
    pub fn advance(&mut self, now: Time, passed: Duration) {
        let expected = self.now.after(passed);
        let has_jumped = now.since(expected).max(expected.since(now)) > TOLERANCE;
        self.steady = if has_jumped { Duration::ZERO } else { self.steady.saturating_add(passed) };
        self.now = now;
    }
}

/// The lifetime of one or more objects.
#[derive(Debug, Clone, Copy)]
struct Lifetime {
    created: Time,
    end: Time,
}

impl Lifetime {
    fn of(labels: &Labels, meta: &Meta) -> Option<Self> {
        Some(Self { created: meta.created_at, end: expires(labels)? })
    }

    fn join(self, other: Self) -> Self {
        Self { created: self.created.min(other.created), end: self.end.max(other.end) }
    }

    fn is_over(self, clock: &SteadyClock) -> bool {
        let wait = CONFIRMATION.min(self.end.since(self.created));
        self.end <= clock.now && clock.now.since(self.end) >= wait && clock.steady >= wait
    }
}

/// True if an object has an end, so that [`expired`] must be called regularly.
#[must_use]
pub fn is_needed(store: &Store) -> bool {
    let has_end = |labels: &Labels| labels.contains_key(EXPIRES);
    store.services_with(ServiceTag::Expiring).next().is_some()
        || store.networks().any(|network| has_end(&network.spec.labels))
        || files(store).any(|file| has_end(&file.spec.labels))
}

fn files(store: &Store) -> impl Iterator<Item = &StoredFile> {
    [FileKind::Secret, FileKind::Config].into_iter().flat_map(move |kind| store.files(kind)).map(|file| &**file)
}

/// Returns the objects to remove now.
#[must_use]
pub fn expired(store: &Store, clock: &SteadyClock) -> Vec<ObjectKey> {
    let mut stacks: BTreeMap<&str, Lifetime> = BTreeMap::new();
    let mut services = Vec::new();
    for service in store.services_with(ServiceTag::Expiring) {
        let Some(own) = Lifetime::of(&service.spec.labels, &service.meta) else { continue };
        let stack = service.spec.labels.get(STACK_LABEL).map(String::as_str);
        if let Some(stack) = stack {
            stacks.entry(stack).and_modify(|all| *all = all.join(own)).or_insert(own);
        }
        services.push((service.id, stack, own));
    }
    let mut ended: Vec<ObjectKey> = services
        .into_iter()
        .filter(|(_, stack, own)| stack.and_then(|stack| stacks.get(stack)).unwrap_or(own).is_over(clock))
        .map(|(id, ..)| ObjectKey::Service(id))
        .collect();
    // Objects without an end of their own are not removed. The labels of a network cannot change, so its end may be too early while the
    // stack has services.
    let is_over = |labels: &Labels, meta: &Meta| {
        let has_services = labels.get(STACK_LABEL).is_some_and(|stack| stacks.contains_key(stack.as_str()));
        !has_services && Lifetime::of(labels, meta).is_some_and(|own| own.is_over(clock))
    };
    let networks = store.networks().filter(|network| is_over(&network.spec.labels, &network.meta));
    ended.extend(networks.filter(|network| !is_network_used(store, network.id)).map(|network| ObjectKey::Network(network.id)));
    let files = files(store).filter(|file| is_over(&file.spec.labels, &file.meta) && !is_file_used(store, file));
    ended.extend(files.map(|file| ObjectKey::File(file.id)));
    ended.truncate(MAX_OBJECTS);
    ended
}

fn is_network_used(store: &Store, id: NetworkId) -> bool {
    // A node that is down does not report the end of its tasks, and they become orphaned only after a day.
    let is_lost = |task: &Task| task.node.and_then(|id| store.node(id)).is_some_and(|node| node.state == NodeState::Down);
    store
        .services_with(ServiceTag::Network(id))
        .any(|service| service.spec.task.networks.iter().any(|network| network.target == id))
        || store.tasks_of_network(id).any(|task| !is_lost(task))
        || store.attached(id).next().is_some()
}

fn is_file_used(store: &Store, file: &StoredFile) -> bool {
    store.services_naming(file).any(|service| uses_file(service, file))
}

#[cfg(test)]
mod tests;
