//! Gives services the standbys and backups of the swarm's settings. Their own labels have priority.

use std::collections::BTreeSet;
use std::sync::Arc;

use skep_options::protect::{self, Settings, Target};
use skep_options::{EXPIRES, ServiceOptions, backup, standby};
use skep_state::Store;
use skep_types::history::COMPOSE_LABEL;
use skep_types::object::Service;
use skep_types::spec::{Labels, MountKind, ServiceSpec};
use skep_types::stack_plan::{PlacementCause, StackPlan, StackService};

use super::ties::{names_node, needs_host};

/// True if `skep up` has deployed a service.
pub(super) fn is_of_up(store: &Store, spec: &ServiceSpec) -> bool {
    let is_marked =
        |spec: &ServiceSpec| spec.task.container.labels.contains_key(COMPOSE_LABEL) || spec.labels.contains_key(protect::ADDED);
    is_marked(spec) || store.service_by_name(&spec.name).is_some_and(|current| is_marked(&current.spec))
}

fn volumes(spec: &ServiceSpec) -> BTreeSet<String> {
    backup::volumes(&spec.task.container).map(str::to_owned).collect()
}

/// True if a service cannot continue on another node.
fn needs_node(spec: &ServiceSpec) -> bool {
    let host = spec.task.container.settings.as_ref().map(|settings| &settings.host);
    names_node(spec)
        || needs_host(spec)
        || host.is_some_and(|host| !host.devices.is_empty() || !host.runtime.requests.is_empty())
}

/// Returns the positions of the services that share volumes, which are copied together.
pub(super) fn groups<'a>(specs: impl Iterator<Item = &'a ServiceSpec>) -> Vec<BTreeSet<usize>> {
    let mut all: Vec<(BTreeSet<usize>, BTreeSet<String>)> = Vec::new();
    for (position, spec) in specs.enumerate() {
        let mut members = BTreeSet::from([position]);
        let mut names = volumes(spec);
        let related: Vec<_> = all.extract_if(.., |(_, other)| !other.is_disjoint(&names)).collect();
        for (other_members, other_names) in related {
            members.extend(other_members);
            names.extend(other_names);
        }
        all.push((members, names));
    }
    all.into_iter().filter(|(_, names)| !names.is_empty()).map(|(members, _)| members).collect()
}

/// Adds labels to a service if they are valid there. Returns their error otherwise.
fn try_labels(spec: &mut ServiceSpec, labels: &[(&str, &str)], error: fn(ServiceOptions) -> Option<String>) -> Option<String> {
    let mut next = spec.clone();
    labels.iter().for_each(|(label, value)| protect::add(&mut next.labels, label, value));
    error(ServiceOptions::parse(&next)).or_else(|| {
        *spec = next;
        None
    })
}

/// Replaces the labels that the settings of the swarm give the services to which they apply.
pub(super) fn plan(store: &Store, services: &mut [StackService], applies: &dyn Fn(&ServiceSpec) -> bool, plan: &mut StackPlan) {
    let is_covered = |spec: &ServiceSpec| applies(spec) && !spec.labels.contains_key(EXPIRES);
    let is_candidate = |spec: &ServiceSpec| is_covered(spec) && !spec.mode.is_job();
    let candidates: Vec<bool> = services.iter().map(|service| is_candidate(&service.spec)).collect();
    let settings = Settings::of(store.cluster().map(|cluster| &cluster.spec.labels));
    for labels in services.iter_mut().map(|service| &mut service.spec.labels) {
        // Backups that a label requests continue in the last target of the swarm.
        let has_times = labels.contains_key(backup::BACKUP) && !protect::has_added(labels, backup::BACKUP);
        let keeps_target = has_times && settings.is_none_or(|settings| settings.target.is_none());
        protect::remove(labels, |label| !keeps_target || label == standby::COPIES);
    }
    let Some(settings) = settings else { return };
    for group in groups(services.iter().map(|service| &service.spec)) {
        let specs = || group.iter().map(|position| &services[*position].spec);
        let is_tied = specs().any(needs_node);
        let has_standby_label = specs().any(|spec| spec.labels.contains_key(standby::COPIES));
        let mut members: Vec<usize> = group.iter().copied().filter(|position| candidates[*position]).collect();
        if members.is_empty() && settings.target.is_some() && specs().all(|spec| backup::first_label(&spec.labels).is_none()) {
            let cause = || PlacementCause::NoBackups("only jobs use its volumes".to_owned());
            plan.placements.extend(specs().filter(|spec| is_covered(spec)).map(|spec| (spec.name.clone(), cause())));
        }
        // One service makes the backups of all. The order of the files changes with their dependencies, so the names decide.
        let writes = |spec: &ServiceSpec| {
            spec.task.container.mounts.iter().any(|mount| mount.kind == MountKind::Volume && !mount.read_only)
        };
        members.sort_by_cached_key(|position| (!writes(&services[*position].spec), services[*position].spec.name.clone()));
        let has_backup_label = |position: &usize| backup::first_label(&services[*position].spec.labels).is_some();
        let mut with_backups: Vec<usize> = members.iter().copied().filter(has_backup_label).collect();
        if with_backups.is_empty() {
            with_backups.extend(members.first());
        }
        for spec in members.iter().map(|position| &services[*position].spec) {
            let makers = with_backups.iter().map(|position| &services[*position].spec);
            let backups = settings.target.and_then(|_| backups_ended_by(makers, spec)).map(PlacementCause::NoBackups);
            let standby = standby_ended_by(specs(), spec).map(|cause| PlacementCause::NoStandby(Some(cause)));
            plan.placements.extend(backups.into_iter().chain(standby).map(|cause| (spec.name.clone(), cause)));
        }
        for position in members {
            let spec = &mut services[position].spec;
            let name = spec.name.clone();
            if with_backups.contains(&position) && !backup::is_off(&spec.labels) {
                let error = match settings.target {
                    Some(target) => try_labels(spec, &backup_labels(spec, target), |options| options.backup.err()),
                    None if backup::first_label(&spec.labels).is_some() => None,
                    None => Some("the swarm has no target: name one with skep protect --to".to_owned()),
                };
                plan.placements.extend(error.map(|error| (name.clone(), PlacementCause::NoBackups(error))));
            }
            if has_standby_label {
                continue;
            }
            let cause = if is_tied {
                Some(None)
            } else {
                try_labels(spec, &[(standby::COPIES, "2")], |options| options.standby.err()).map(Some)
            };
            plan.placements.extend(cause.map(|cause| (name, PlacementCause::NoStandby(cause))));
        }
    }
}

/// Names the label of another service because of which some volumes of a service get no backups. `makers` are those with such labels.
fn backups_ended_by<'a>(makers: impl Iterator<Item = &'a ServiceSpec>, spec: &ServiceSpec) -> Option<String> {
    let (mut rest, mut cause) = (volumes(spec), None);
    for maker in makers {
        let label = if backup::is_off(&maker.labels) {
            format!("{}=off", backup::BACKUP)
        } else if maker.labels.contains_key(backup::DUMP) {
            rest = &rest - &volumes(maker);
            backup::DUMP.to_owned()
        } else {
            return None;
        };
        cause
            .get_or_insert_with(|| format!("{label} of {} also applies to it. Give it its own {}", maker.name, backup::BACKUP));
    }
    cause.filter(|_cause| !rest.is_empty() && backup::first_label(&spec.labels).is_none())
}

/// Names the label of another service of its group because of which a service gets no standby.
fn standby_ended_by<'a>(group: impl Iterator<Item = &'a ServiceSpec>, spec: &ServiceSpec) -> Option<String> {
    let labelled: Vec<&ServiceSpec> = group.filter(|other| other.labels.contains_key(standby::COPIES)).collect();
    if spec.labels.contains_key(standby::COPIES) || labelled.iter().any(|other| standby::is_requested(&other.labels)) {
        return None;
    }
    let label = standby::COPIES;
    labelled.first().map(|other| format!("{label} of {} also applies to it. Give it {label}=2", other.name))
}

/// Plans the labels of some services of a stack together with its `others`, which stay as they are deployed. Returns those of the others
/// that need further labels: the service that has made their backups may no longer share a volume with them.
pub(super) fn plan_beside(
    store: &Store,
    services: &mut Vec<StackService>,
    others: &[&Arc<Service>],
    stack_plan: &mut StackPlan,
) -> Vec<StackService> {
    let is_other = |spec: &ServiceSpec| others.iter().any(|other| other.spec.name == spec.name);
    let count = services.len();
    services.extend(others.iter().map(|other| StackService { spec: other.spec.clone(), ..StackService::default() }));
    plan(store, services, &|spec| !is_other(spec) || is_of_up(store, spec), stack_plan);
    let completed = services.drain(count..).zip(others).filter_map(|(planned, other)| completed(&other.spec, &planned.spec));
    completed.map(|spec| StackService { spec, ..StackService::default() }).collect()
}

/// Returns a spec with the labels of the swarm that `planned` has and it lacks, if there are any.
pub(crate) fn completed(spec: &ServiceSpec, planned: &ServiceSpec) -> Option<ServiceSpec> {
    let mut labels = spec.labels.clone();
    for (label, value) in planned.labels.iter().filter(|(label, _)| protect::has_added(&planned.labels, label)) {
        protect::add(&mut labels, label, value);
    }
    // Another order of the added labels would count as a change in the next plan.
    let labels = if labels != spec.labels && is_same(&labels, &planned.labels) { planned.labels.clone() } else { labels };
    (labels != spec.labels).then(|| ServiceSpec { labels, ..spec.clone() })
}

/// True if labels differ at most in the order of the added ones.
fn is_same(one: &Labels, other: &Labels) -> bool {
    let is_equal = |(label, value): (&String, &String)| {
        label == protect::ADDED
            || (other.get(label) == Some(value) && protect::has_added(one, label) == protect::has_added(other, label))
    };
    one.len() == other.len() && one.iter().all(is_equal)
}

/// True if a new spec differs from the old one, but only in the labels of the swarm's settings.
#[must_use]
pub fn only_protects(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let own = |spec: &ServiceSpec| {
        let mut spec = spec.clone();
        protect::remove(&mut spec.labels, |_label| true);
        spec
    };
    old.labels.get(protect::ADDED) != new.labels.get(protect::ADDED) && own(old) == own(new)
}

fn backup_labels<'a>(spec: &ServiceSpec, target: Target<'a>) -> Vec<(&'static str, &'a str)> {
    [(backup::BACKUP, protect::TIMES)].into_iter().chain(target.labels(&spec.labels)).collect()
}
