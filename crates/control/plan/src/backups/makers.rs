//! Decides which of the services that share volumes makes their backups. The choice has no effect on what is backed up.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use skep_options::backup::{self, Backup};
use skep_state::Store;
use skep_types::object::Service;
use skep_types::spec::MountKind;

use super::sources;
use crate::volume;

/// True if a service has no label for backups but those of the swarm.
fn has_only_given(service: &Service) -> bool {
    service.spec.labels.keys().all(|label| !backup::is_label(label) || service.given(label).is_some())
}

/// Returns a key that is lowest for the best service. A task that writes the files shows when they are complete.
fn rank(service: &Service) -> impl Ord + use<> {
    let writes = service.spec.task.container.mounts.iter().any(|mount| mount.kind == MountKind::Volume && !mount.read_only);
    (has_only_given(service), service.spec.mode.is_job(), Reverse(writes), service.spec.name.clone())
}

/// Returns the other services whose volumes are tied to those of a service.
pub(super) fn partners(store: &Store, service: &Service) -> Vec<Arc<Service>> {
    let names = volume::slots(store, service).into_iter().flat_map(|slot| volume::names(store, service, slot));
    let others = volume::tied(store, names).users.into_iter().filter(|user| user.service.id != service.id);
    others.map(|user| (user.service.id, user.service)).collect::<BTreeMap<_, _>>().into_values().collect()
}

/// True unless better services back up all volumes of this one. A service that has the schedule keeps it until they have theirs.
pub(crate) fn is_maker(store: &Store, service: &Service, settings: &Backup) -> bool {
    if !has_only_given(service) {
        return true;
    }
    let mut better = partners(store, service);
    better.retain(|other| rank(other) < rank(service) && (other.backup.is_some() || service.backup.is_none()));
    let saved = |other: &Arc<Service>| Some(sources(store, other, store.options(other.id).backup()?).into_keys());
    let all: Vec<_> = better.iter().filter_map(saved).collect();
    if all.is_empty() {
        return true;
    }
    let covered: BTreeSet<String> = all.into_iter().flatten().collect();
    sources(store, service, settings).keys().any(|name| !covered.contains(name))
}
