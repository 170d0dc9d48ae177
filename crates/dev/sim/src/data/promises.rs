//! Checks that the volumes keep their standby and backups whatever happens to their services, and that their status is not better than
//! the truth.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use skep_options::{backup, protect};
use skep_plan::backups::sources;
use skep_plan::standby::of_volume;
use skep_plan::status::{VolumeStatus, status};
use skep_state::Store;
use skep_types::object::{NodeState, Service};
use skep_types::standby::Standby;
use skep_types::volume::on_node;
use skep_types::{NodeId, OriginId, Time};

use super::ledger::Finding;
use super::{DATABASE, VOLUMES};
use crate::check::Invariant;
use crate::world::World;

/// Time for which a promise may be broken while the managers catch up, and after an outage.
const GRACE: Duration = Duration::from_secs(30);
/// Time between two comparisons of the status, which takes long to compute.
const INTERVAL: Duration = Duration::from_secs(5);

/// The holder and the generation of each volume.
type Places = [Option<(NodeId, u64)>; VOLUMES.len()];

/// The state of the checks between two ticks.
#[derive(Debug, Default)]
pub(super) struct Promises {
    /// The database has requested a standby when it last existed.
    is_requested: bool,
    /// The node of the latest standby, the files that it had, and when it was last seen.
    standby: Option<(NodeId, Places, Time)>,
    /// The origin of each volume when the managers last knew a backup of it.
    backed_up: BTreeMap<&'static str, OriginId>,
    /// The last times at which the status was compared, at which it was true, and at which no backups were lost.
    compared_at: Time,
    true_at: Time,
    saved_at: Time,
}

impl Promises {
    /// Checks the tables of the leader. `calm_from` is the end of the last outage.
    pub(super) fn check(&mut self, world: &World, store: &Store, calm_from: Time) -> Result<(), Finding> {
        let now = world.now();
        let is_calm = now > calm_from.after(GRACE);
        self.check_standby(store, is_calm, now)?;
        if now.since(self.compared_at) < INTERVAL {
            return Ok(());
        }
        self.compared_at = now;
        match VOLUMES.into_iter().find_map(|name| self.lost_backups(world, store, name)).filter(|_| is_calm) {
            Some(text) if now.since(self.saved_at) > GRACE => return Err((Invariant::KeptProtection, text)),
            Some(_) => {}
            None => self.saved_at = now,
        }
        let volumes = if is_calm { status(store, now).volumes } else { Vec::new() };
        match volumes.iter().find_map(|volume| untruth(world, store, volume)) {
            Some(text) if now.since(self.true_at) > GRACE => return Err((Invariant::TrueStatus, text)),
            Some(_) => {}
            None => self.true_at = now,
        }
        Ok(())
    }

    /// Describes the loss of a volume's last backup, or of a schedule that the swarm or a label of one of its services requests.
    fn lost_backups(&mut self, world: &World, store: &Store, name: &'static str) -> Option<String> {
        let Some((record, origin)) = store.volume(name).and_then(|record| Some((record, record.claim.files.origin()?))) else {
            self.backed_up.remove(name);
            return None;
        };
        if store.recorded_backup(name).is_some() && world.disks.lock().backups.of(name).next().is_some() {
            self.backed_up.insert(name, origin);
        } else if self.backed_up.get(name) == Some(&origin) {
            return Some(format!("the last backup of {name} is lost or forgotten"));
        }
        let is_protected = store.cluster().is_some_and(|cluster| cluster.spec.labels.contains_key(protect::TO));
        let requests = |service: &&Arc<Service>| {
            let mounts = || on_node(&service.spec.task.container);
            let has_own_files = |name: &str| store.volume(name).is_some_and(|record| record.apart.contains(&service.id));
            mounts().any(|mounted| mounted == record.claim.name)
                && !mounts().any(has_own_files)
                && (is_protected || service.spec.labels.contains_key(backup::BACKUP))
        };
        let saves = |service: &Arc<Service>| {
            let settings = service.backup.as_ref().and(store.options(service.id).backup());
            settings.is_some_and(|settings| sources(store, service, settings).contains_key(name))
        };
        let service = store.services().find(requests)?;
        (!store.services().any(saves)).then(|| format!("{} has no scheduled backups of {name}", service.spec.name))
    }

    fn check_standby(&mut self, store: &Store, is_calm: bool, now: Time) -> Result<(), Finding> {
        if let Some(database) = store.service_by_name(DATABASE) {
            self.is_requested = store.options(database.id).standby().is_some();
        }
        let places = VOLUMES.map(|name| store.volume(name).map(|record| (record.holder, record.claim.generation)));
        // A standby outlasts the removal or the change of its files by a moment, and is no promise for the next ones.
        let has_database = store.service_by_name(DATABASE).is_some();
        let copies = |standby: &&Standby| {
            let is_there = |name: &String| store.volume(name).map_or(has_database, |record| record.holder == standby.primary);
            standby.volumes.iter().all(is_there)
        };
        if let Some(standby) = of_volume(store, VOLUMES[0]).filter(copies) {
            self.standby = Some((standby.node, places, now));
        }
        // Other files need another copy, for which there may be no node.
        let is_possible = |node: NodeId, before: &Places| *before == places && store.node(node).is_some();
        self.standby = self.standby.filter(|(node, before, _)| self.is_requested && is_calm && is_possible(*node, before));
        match self.standby {
            Some((node, _, seen)) if now.since(seen) > GRACE => Err((
                Invariant::KeptProtection,
                format!("the standby on {} has ended without a request", store.node_name(node)),
            )),
            _ => Ok(()),
        }
    }
}

/// Describes a copy or a backup that the status of a volume promises, although it does not exist.
fn untruth(world: &World, store: &Store, status: &VolumeStatus) -> Option<String> {
    let (name, disks) = (&status.name, world.disks.lock());
    let has_backup = status.backup.as_ref().is_some_and(|backup| backup.item.last.is_some() && backup.problems.is_empty());
    if has_backup && disks.backups.of(name).next().is_none() {
        return Some(format!("the last backup of {name} does not exist"));
    }
    let standby = status.standby.as_ref().filter(|slot| slot.is_current() && slot.problems.is_empty())?.standby.as_ref()?;
    // The status of the volume names a holder that is away.
    let holder =
        store.node(status.holder).filter(|node| node.state == NodeState::Ready).and_then(|node| world.host_of(node.id))?;
    let files = disks.hosts[holder].volumes.get(name)?.files;
    let copy = world.host_of(standby.node).and_then(|host| disks.hosts[host].recent_copy(standby.id, name, world.now()));
    copy.is_none_or(|copy| copy.birth != files.birth)
        .then(|| format!("{name} has no recent copy on {}", store.node_name(standby.node)))
}
