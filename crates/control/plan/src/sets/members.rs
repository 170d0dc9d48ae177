//! Decides which volumes belong to a set. Sets join and split only while they have no standby, because a standby never changes its volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use skep_options::volume::slot_volumes;
use skep_state::{Store, Transaction};
use skep_types::object::{NodeState, Task, TaskState};
use skep_types::volume_set::VolumeSet;
use skep_types::{NodeId, SetId};

use super::Users;
use crate::moving::{desired_task, in_progress};
use crate::volume::{self, Ties, User};
use crate::{backups, needs_no_update};

/// A node from which the files of a set can be copied now.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Source<'a> {
    pub(crate) node: NodeId,
    /// The user that a standby must suit.
    pub(crate) user: Option<&'a User>,
    /// Its task runs there. Otherwise, all users are stopped or removed.
    runs: bool,
}

impl<'a> Source<'a> {
    /// Returns the user whose task runs there.
    pub(crate) fn running(&self) -> Option<&'a User> {
        self.user.filter(|_user| self.runs)
    }
}

/// Returns the nodes of the users whose tasks run, or the holder if none is active.
pub(crate) fn sources<'a>(store: &Store, set: &VolumeSet, users: &'a Users) -> Vec<Source<'a>> {
    let running = |user: &'a User| {
        let is_current = |task: &Task| task.revision == user.service.revision || needs_no_update(store, task);
        let runs = |task: &&Arc<Task>| {
            task.status.state == TaskState::Running && is_current(task) && !volume::is_displaced(store, task)
        };
        Some(Source { node: desired_task(store, &user.service, user.slot).filter(runs)?.node?, user: Some(user), runs: true })
    };
    let mut all: Vec<Source<'a>> = if users.is_idle() {
        Vec::from_iter(idle_holder(store, set).map(|node| Source { node, user: users.first(), runs: false }))
    } else {
        // A slot with some files of its own has a set of its own.
        users.active().filter(|user| store.own_files(&user.service, user.slot) == set.slot).filter_map(running).collect()
    };
    all.retain(|source| store.node(source.node).is_some_and(|node| node.state == NodeState::Ready));
    all
}

/// True if the holder of a volume has files that a task has used.
fn is_written(store: &Store, name: &str) -> bool {
    volume::has_intact(store, name) && store.volume(name).is_some_and(|record| record.claim.files.origin().is_some())
}

/// Returns the node with the files of a set without running users, unless they are about to be replaced.
fn idle_holder(store: &Store, set: &VolumeSet) -> Option<NodeId> {
    let is_changing = |name: &String| in_progress(store, name).is_some() || backups::is_being_replaced(store, name);
    if set.slot.is_some() || set.volumes.iter().any(is_changing) || volume::first_disputed(store, &set.volumes).is_some() {
        return None;
    }
    Some(store.volume(set.volumes.iter().find(|name| is_written(store, name))?)?.holder)
}

/// Returns the volumes of a set that have lost their users, and whose files a node holds.
pub fn unused_on(store: &Store, set: &VolumeSet, node: NodeId) -> impl Iterator<Item = String> {
    let is_unused = move |name: &&String| {
        volume::is_held(store, name, node) && is_written(store, name) && store.volume_users(name, None).is_empty()
    };
    set.volumes.iter().filter(is_unused).cloned()
}

/// Returns the volumes on a source that belong to a set, with their users. Volumes that have lost their users stay.
pub(crate) fn members(store: &Store, set: &VolumeSet, source: &Source<'_>) -> (BTreeSet<String>, Ties) {
    let Some(user) = source.running() else {
        let ties = volume::tied(store, set.volumes.iter().cloned());
        return (ties.held_by(store, source.node).into_iter().filter(|name| volume::has_intact(store, name)).collect(), ties);
    };
    let ties = volume::tied(store, store.volume_names(&user.service, user.slot));
    let mut names = slot_volumes(&user.service, user.slot);
    names.extend(ties.held_by(store, source.node));
    names.extend(unused_on(store, set, source.node));
    (names, ties)
}

/// Gives a set its members, and adds the changes of other sets to a transaction. Returns false if one of those still has a standby.
pub(super) fn regroup(
    store: &Store,
    set: &mut VolumeSet,
    source: &Source<'_>,
    transaction: &mut Transaction,
    ids: &mut dyn FnMut() -> u128,
) -> bool {
    let (names, _) = members(store, set, source);
    let others =
        names.iter().flat_map(|name| store.sets_with(name)).filter(|other| other.id != set.id && other.slot == set.slot);
    let others: BTreeMap<SetId, &Arc<VolumeSet>> = others.map(|other| (other.id, other)).collect();
    if others.values().any(|other| other.standby.is_some()) {
        return false;
    }
    let mut rest = &set.volumes - &names;
    rest.retain(|name| set.slot.is_none() && store.volume(name).is_some());
    let (policy, failovers) = (set.policy.clone(), set.failovers.clone());
    for other in others.into_values() {
        transaction.put_set(VolumeSet { volumes: &other.volumes - &names, ..VolumeSet::clone(other) });
        set.failovers.retain(|own| other.failovers.iter().all(|failover| failover.id != own.id));
        set.failovers.extend(other.failovers.iter().cloned());
    }
    set.failovers.sort_by_key(|failover| failover.at);
    set.volumes = names;
    if !rest.is_empty() {
        // A volume is never in two sets, so this one gives them up first.
        transaction.put_set(set.clone());
        transaction.put_set(VolumeSet { id: SetId(ids()), volumes: rest, policy, failovers, ..VolumeSet::default() });
    }
    true
}
