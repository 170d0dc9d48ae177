//! Derives the standbys and backups that the settings of the swarm give a service, whichever client has created it.
//!
//! Each service gets its own, whatever the others that share its volumes say. So the strongest request wins, and no write to one service
//! takes anything from another. [`crate::standby`] and [`crate::backups`] avoid doing the work twice.

#[cfg(test)]
mod tests;

use std::path::Path;

use skep_options::protect::Settings;
use skep_options::standby::{COPIES, SETTINGS, is_requested};
use skep_options::{EXPIRES, ServiceOptions, backup, migrations};
use skep_state::Store;
use skep_types::Time;
use skep_types::history::COMPOSE_LABEL;
use skep_types::migrations::PREVIOUS;
use skep_types::object::Service;
use skep_types::path::is_system;
use skep_types::protection::SwarmProtection;
use skep_types::spec::{Labels, MountKind, ServiceSpec};
use skep_types::volume::on_node;

use crate::backups;
use crate::stack::host_need;

/// Returns the protection of a service with this spec. `stored` is the service as it is now.
fn resolve(store: &Store, spec: &ServiceSpec, stored: Option<&Service>) -> SwarmProtection {
    let mut given = SwarmProtection::default();
    let has_volumes = on_node(&spec.task.container).next().is_some();
    let has_own_backups = backup::first_label(&spec.labels).is_some();
    // A preview may be a stranger's, and must not write to the target.
    if !has_volumes && !has_own_backups || spec.labels.contains_key(EXPIRES) || spec.is_hidden() {
        return given;
    }
    let settings = Settings::of(store.cluster().map(|cluster| &cluster.spec.labels));
    let namesake = stored.and_then(|service| namesake(store, service));
    match settings.and_then(|settings| settings.target) {
        _ if backup::is_off(&spec.labels) => {}
        // The errors of its own labels are for the user to correct.
        Some(target) if has_own_backups => given.labels = target.missing(&spec.labels),
        Some(_) if backup::are_all_left_out(&spec.task.container) => {}
        Some(target) => {
            let labels = target.missing(&spec.labels);
            given.no_backups = namesake.clone().or_else(|| cause(ServiceOptions::with(spec, &labels).backup.err()));
            given.labels.extend(labels.into_iter().filter(|_| given.no_backups.is_none()));
        }
        // Backups that a label requests continue in the last target of the swarm.
        None if spec.labels.contains_key(backup::BACKUP) => {
            let former = stored.and_then(|service| service.protection.as_ref()).map(|former| former.labels.clone());
            given.labels = former.unwrap_or_default();
            given.labels.retain(|label, _| label != COPIES && !spec.labels.contains_key(label));
            if spec.labels.contains_key(backup::TO) && spec.labels.contains_key(backup::SECRET) {
                given.labels.clear();
            }
        }
        None => {}
    }
    if settings.is_some() && has_volumes && !spec.mode.is_job() && !spec.labels.contains_key(COPIES) {
        let copies = Labels::from([(COPIES.to_owned(), "2".to_owned())]);
        let has_own_times = SETTINGS.iter().any(|label| spec.labels.contains_key(*label));
        let error = || cause(ServiceOptions::with(spec, &copies).standby.err()).filter(|_| !has_own_times);
        let mut tie = need_of_node(spec);
        given.no_standby = namesake.or_else(|| tie.take_if(|_cause| has_previous_manager(store))).or_else(error);
        if given.no_standby.is_none() {
            given.labels.extend(copies);
            given.tie = tie;
        }
    } else if is_requested(&spec.labels) && spec.task.placement.pin().is_some() && !has_previous_manager(store) {
        given.tie = need_of_node(spec);
    }
    given
}

/// Returns the options that a service would have with this spec.
pub(crate) fn options(store: &Store, spec: &ServiceSpec) -> ServiceOptions {
    ServiceOptions::with(spec, &planned(store, spec).labels)
}

/// Returns the protection that a new or existing service would have with this spec.
pub(crate) fn planned(store: &Store, spec: &ServiceSpec) -> SwarmProtection {
    resolve(store, spec, store.service_by_name(&spec.name).map(|stored| &**stored))
}

/// Returns the cause in the error of a label that the user has not written.
fn cause(error: Option<String>) -> Option<String> {
    error.map(|error| error.split_once(": ").map_or_else(|| error.clone(), |(_label, cause)| cause.to_owned()))
}

/// Names a volume under whose name another service has other files. Their copies and backups would replace each other.
fn namesake(store: &Store, service: &Service) -> Option<String> {
    let is_apart = |name: &&str| store.volume(name).is_some_and(|record| record.apart.contains(&service.id));
    let name = on_node(&service.spec.task.container).find(is_apart)?;
    Some(format!("another service has other files under the name {name}: copy these to a volume with a name of its own"))
}

/// True if a service has devices of its node, such as a GPU.
pub(crate) fn has_devices(spec: &ServiceSpec) -> bool {
    let host = spec.task.container.settings.as_ref().map(|settings| &settings.host);
    host.is_some_and(|host| !host.devices.is_empty() || !host.runtime.requests.is_empty())
}

/// Returns the reason why a service cannot continue on another node.
fn need_of_node(spec: &ServiceSpec) -> Option<String> {
    let container = &spec.task.container;
    let constraint = spec.task.placement.pin();
    // `skep up` adds a constraint unless all nodes have the path. Other clients do not check that.
    let is_checked = constraint.is_none() && container.labels.contains_key(COMPOSE_LABEL);
    let mut binds = container.mounts.iter().filter(|mount| mount.kind == MountKind::Bind && !is_checked);
    let need = host_need(spec)
        .or_else(|| has_devices(spec).then(|| "a device".to_owned()))
        .or_else(|| binds.find(|mount| !is_system(Path::new(&mount.source))).map(|mount| mount.source.clone()));
    match (need, constraint) {
        (Some(need), _) => Some(format!("it uses {need} of its node")),
        (None, Some(constraint)) => Some(format!("the constraint {constraint} keeps it on its node")),
        (None, None) => None,
    }
}

/// Gives a new or changed service its protection. `stored` is the service as it is now.
pub fn apply(store: &Store, stored: Option<&Service>, service: &mut Service) {
    let added = migrations::take_added(&mut service.spec.labels);
    let mut given = resolve(store, &service.spec, stored);
    let mut own = migrations::changed(added, &given.labels);
    // The swarm has given these, and no longer does.
    own.retain(|label, value| stored.and_then(|stored| stored.given(label)) != Some(value));
    if !own.is_empty() {
        service.spec.labels.extend(own);
        given = resolve(store, &service.spec, stored);
    }
    if let Some(previous) = &mut service.previous_spec {
        migrations::take_added(&mut previous.labels);
    }
    mirror(store, &mut service.spec, &given);
    service.protection = (given != SwarmProtection::default()).then(|| Box::new(given));
}

/// True while a manager runs the previous release. It may become the leader, and knows neither derived options nor sets. Once
/// sets are stored, no such manager can join.
#[must_use]
pub fn has_previous_manager(store: &Store) -> bool {
    !store.has_stored_sets() && store.managers().any(|node| node.description.form == PREVIOUS.objects)
}

/// Adds the options to the labels for a manager of the previous release, which would end what the labels do not request. It would also
/// refuse a job that has them.
pub(crate) fn mirror(store: &Store, spec: &mut ServiceSpec, given: &SwarmProtection) {
    if !spec.mode.is_job() && has_previous_manager(store) {
        migrations::add(&mut spec.labels, &given.labels);
    }
}

/// Returns a service with the protection and the schedule of backups that it should have now. `None` if it has them.
#[must_use]
pub fn reconcile(store: &Store, service: &Service, now: Time) -> Option<Service> {
    let is_concerned =
        on_node(&service.spec.task.container).next().is_some() || backup::first_label(&service.spec.labels).is_some();
    if !is_concerned && service.protection.is_none() {
        return None;
    }
    let mut next = service.clone();
    apply(store, Some(service), &mut next);
    let known = store.options(service.id);
    let changed = (next.protection != service.protection).then(|| ServiceOptions::of(&next));
    // Labels that this release cannot read leave the state as it is.
    if let Ok(settings) = &changed.as_ref().unwrap_or(known).backup {
        let is_maker = settings.as_ref().is_some_and(|settings| backups::is_maker(store, &next, settings));
        if settings.as_ref() != known.backup() || is_maker != service.backup.is_some() {
            backups::follow(store, settings.as_ref(), service, &mut next, now);
        }
    }
    (next != *service).then_some(next)
}
