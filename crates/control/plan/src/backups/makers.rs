//! Decides which of the services that share volumes makes their backups. The choice never weakens them.

use std::cmp::Reverse;
use std::collections::BTreeMap;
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

/// True for a service whose task shows when the files are complete.
fn is_writer(service: &Service) -> bool {
    !service.spec.mode.is_job()
        && service.spec.task.container.mounts.iter().any(|mount| mount.kind == MountKind::Volume && !mount.read_only)
}

/// Returns a key that is lowest for the best service.
fn rank(service: &Service) -> impl Ord + use<> {
    (has_only_given(service), service.spec.mode.is_job(), Reverse(is_writer(service)), service.spec.name.clone())
}

/// Returns the other services whose volumes are tied to those of a service.
pub(super) fn partners(store: &Store, service: &Service) -> Vec<Arc<Service>> {
    let names = store.all_volume_names(service);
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
    better.sort_by_cached_key(|other| rank(other));
    // Only a service that writes the files can give them another target in the place of the swarm's.
    let is_enough = |other: &Service, own: &Backup| if own.to == settings.to { own.covers(settings) } else { is_writer(other) };
    let mut lacking = None;
    for other in &better {
        let Some(own) = store.options(other.id).backup().filter(|own| is_enough(other, own)) else { continue };
        let lacking = lacking.get_or_insert_with(|| sources(store, service, settings));
        let saved = sources(store, other, own);
        lacking.retain(|name, _| !saved.contains_key(name));
        if lacking.is_empty() {
            return false;
        }
    }
    true
}
