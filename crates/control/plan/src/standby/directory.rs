//! Brings volumes back to their directories after a failover: their node becomes the standby, and takes over with all changes.

use std::time::Duration;

use skep_state::Store;
use skep_types::object::{Node, TaskState};
use skep_types::spec::Availability;
use skep_types::standby::{Failover, Standby, StandbyStep};
use skep_types::volume_record::VolumeRecord;
use skep_types::volume_set::VolumeSet;
use skep_types::{NodeId, Time};

use crate::status::NEXT_REPORT;
use crate::volume::{self, User, has_unrelated_files};

/// Time for which a node must be ready before it replaces another standby. One that has just booted may fail again.
pub(super) const SETTLING: Duration = Duration::from_secs(60);
/// Max time for the last copy, during which the task is stopped. It then continues where it is.
const LAST_COPY: Duration = Duration::from_secs(30);
/// Max bytes that return to a directory on another disk without a command. The task is stopped while they and the replaced ones are
/// copied, which takes a slow disk 20 seconds.
const MAX_COPIED: u64 = 1_000_000_000;

/// Returns the failover that has made a node the holder of a volume, unless a user has done that.
fn failover(store: &Store, name: &str, primary: NodeId) -> Option<Failover> {
    let since = store.volume(name).filter(|record| record.holder == primary).map(|record| record.since);
    let is_it = |failover: &&Failover| failover.to == primary && Some(failover.at) == since;
    store.set_of(name)?.failovers.iter().find(is_it).filter(|failover| !failover.stays).cloned()
}

/// Returns the node to whose directories some volumes return.
pub(super) fn home<'a>(store: &'a Store, volumes: &'a [String], primary: NodeId) -> Option<&'a Node> {
    if volumes.iter().any(|name| store.node(primary).is_some_and(|node| node.directory(name).is_some())) {
        return None;
    }
    let (name, node) = volumes.iter().find_map(|name| {
        store.nodes_with_volume(name).find(|(node, _)| node.directory(name).is_some()).map(|(node, _)| (name, &**node))
    })?;
    let is_small = failover(store, name, primary)?.copy.size.is_some_and(|size| size <= MAX_COPIED);
    let is_ready = |name: &String| {
        let is_mounted = node.volume(name).is_some_and(|volume| volume.files.is_some_and(|files| files.stamp.generation > 0));
        node.directory(name).is_none_or(|directory| is_mounted && (is_small || !directory.is_on_other_disk))
            && !has_unrelated_files(store, node, name)
    };
    (!node.underlay.is_cut_off && volumes.iter().all(is_ready)).then_some(node)
}

/// Returns the time at which the volumes of a standby have left its node, if they return there.
pub(super) fn left_at(store: &Store, standby: &Standby) -> Option<Time> {
    let node = home(store, &standby.volumes, standby.primary).filter(|node| node.id == standby.node)?;
    let directories = super::records(store, standby).filter(|record| node.directory(&record.claim.name).is_some());
    directories.map(|record| record.left_at(node.id)).min()
}

/// True if a task runs with the directory of a volume. It keeps writing to it after a user has renamed it, and no copy has those changes.
pub(crate) fn is_in_use(store: &Store, record: &VolumeRecord) -> bool {
    let name = &record.claim.name;
    let runs = |user: &User| user.tasks(store).any(|task| task.status.state == TaskState::Running);
    let has_directory =
        store.node(record.holder).is_some_and(|node| node.directory(name).is_some() && node.has_working_disks([name]));
    has_directory && volume::users(store, name).iter().any(runs)
}

/// Returns the error of a standby whose task writes to a directory that is no longer at its path. Only the next copy would notice that.
pub(super) fn loss(store: &Store, standby: &Standby, now: Time) -> Option<String> {
    let is_lost = |record: &&VolumeRecord| {
        volume::is_missing(store, record) && is_in_use(store, record) && now.since(record.since) >= NEXT_REPORT
    };
    let node = store.node(standby.primary)?;
    let path = &node.directory(&super::records(store, standby).find(is_lost)?.claim.name)?.path;
    Some(format!("{path} on {} was moved or deleted while a task writes to it: put it back, or stop the service", node.name()))
}

/// True if a takeover by a node would have to copy files into a directory on another disk.
pub(super) fn is_slow(node: &Node, volumes: &[String]) -> bool {
    volumes.iter().any(|name| node.directory(name).is_some_and(|directory| directory.is_on_other_disk))
}

/// True if a standby takes over because it has the directories of its volumes.
pub(super) fn returns(store: &Store, standby: &Standby, now: Time) -> bool {
    // After a failed return, a paused node would not start the task again.
    let may_stop = standby.handover.is_some()
        || store.node(standby.primary).is_none_or(|node| node.spec.availability != Availability::Pause);
    let is_prepared = match standby.step {
        StandbyStep::Outdated => false,
        StandbyStep::Current => may_stop && standby.error.is_none() && standby.changed.is_none(),
        StandbyStep::TakingOver => now.since(standby.since) < LAST_COPY && standby.changed.is_none(),
        StandbyStep::Installing => true,
    };
    let fits = |node: &Node| node.id == standby.node && volume::tied(store, standby.volumes.iter().cloned()).fit(node);
    is_prepared && home(store, &standby.volumes, standby.primary).is_some_and(fits)
}

/// Returns the standby through which the volumes of a set are going to return to their directories. It may not have begun yet.
pub(crate) fn expected_return(store: &Store, set: &VolumeSet, now: Time) -> Option<Standby> {
    set.policy.as_ref()?;
    let next = super::begin(store, set, now, &mut || set.id.0)?;
    let present = set.standby.as_ref().filter(|present| present.node == next.node).unwrap_or(&next);
    let (error, changed) = (present.error.clone(), present.changed.clone());
    Some(Standby { step: StandbyStep::Current, error, changed, ..next }).filter(|standby| returns(store, standby, now))
}

/// Notes that a takeover has not happened. If it was a return, there is no other one.
pub(super) fn note_failure(store: &Store, set: &mut VolumeSet, standby: &Standby) {
    if home(store, &standby.volumes, standby.primary).is_some_and(|node| node.id == standby.node) {
        set.failovers.iter_mut().filter(|failover| failover.to == standby.primary).for_each(|failover| failover.stays = true);
    }
}
