//! The versions of a stack: the stored ones, and those that follow from later changes of its services.
//!
//! Docker's clients deploy a stack with one call for each service. So changes that are close in time count as one version, unless they
//! belong to a deploy of the managers. At the end of such a deploy, all versions are stored, and keep their numbers from then on.
//! In a stack of `skep up`, all changes between two deploys are one version, so they neither shift numbers nor displace deploys.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use skep_options::{EXPIRES, GROUP, SCALE_MAX};
use skep_state::Store;
use skep_types::Time;
use skep_types::deploy::{Deploy, DeployState, StepChange, StepDependency};
use skep_types::file::FileKind;
use skep_types::history::{COMPOSE_LABEL, ChangeKind, STACK_LABEL, StackChange};
use skep_types::spec::ServiceSpec;
use skep_types::stack::{FIRST_DEPLOY_LABEL, STOPPED_LABEL, Stack, StackNetwork, StackVersion, VersionChange};

use super::compare::{PROTECTION, REPLICAS, RESTARTS, SpecPart, differs_only_in, is_equivalent};

/// Max time between two changes of a version. Docker's client asks the registry for the digest of each image in between.
const GAP: Duration = Duration::from_secs(30);
/// Versions that are stored. Each keeps its images on two managers.
pub const MAX_VERSIONS: usize = 10;
/// Failed deploys among them. More would displace the versions that have worked.
const MAX_FAILED: usize = 3;

/// Returns the services after the version with this number, each with its last change. `None` if its spec of that time is not known.
#[must_use]
pub fn services(stack: &Stack, number: u64) -> BTreeMap<&str, Option<&VersionChange>> {
    let mut services = BTreeMap::new();
    // The first known change shows whether the service existed before.
    for change in stack.versions.iter().flat_map(|version| &version.changes).rev() {
        match change.kind {
            ChangeKind::Created => services.remove(change.spec.name.as_str()),
            ChangeKind::Updated | ChangeKind::Removed => services.insert(change.spec.name.as_str(), None),
        };
    }
    let until = stack.versions.iter().take_while(|version| version.number <= number);
    for change in until.flat_map(|version| &version.changes).filter(|change| !change.is_reverted) {
        match change.kind {
            ChangeKind::Removed => services.remove(change.spec.name.as_str()),
            ChangeKind::Created | ChangeKind::Updated => services.insert(change.spec.name.as_str(), Some(change)),
        };
    }
    services
}

/// Adds the versions that follow from the histories of the services. These have at least the current spec of each service. `latest` is the
/// latest deploy of the managers.
pub fn extend(stack: &mut Stack, recorded: Vec<StackChange>, latest: Option<&Deploy>) {
    let is_stored = !stack.versions.is_empty();
    let mut changes = if is_stored { not_stored(stack, recorded) } else { recorded };
    // A service that gets another mode is removed and created at the same time.
    changes.sort_by_cached_key(|change| (change.time, change.spec.name.clone(), change.kind != ChangeKind::Removed));
    drop_stops(stack, &mut changes);
    let first = stack.versions.last().map_or(1, |version| version.number + 1);
    for (number, changes) in (first..).zip(group(changes, is_stored)) {
        let mut version = version(number, changes);
        if let Some(deploy) = latest.filter(|deploy| deploy.record.started == version.started) {
            version.author.clone_from(if deploy.origin.author.is_empty() { &deploy.client } else { &deploy.origin.author });
            version.commit.clone_from(&deploy.origin.commit);
            version.restores = deploy.origin.restores;
        }
        if is_stored && version.state.is_none() {
            // The managers have rolled an update back, or the user has undone it.
            let before = services(stack, number);
            for change in version.changes.iter_mut().filter(|change| change.kind == ChangeKind::Updated) {
                change.is_reverted =
                    before.get(&*change.spec.name).copied().flatten().is_some_and(|old| old.spec == change.spec);
            }
        }
        // In a deploy, the files say how many replicas there are.
        let parts: &[SpecPart] = if version.state.is_none() { &[PROTECTION, RESTARTS, REPLICAS] } else { &[PROTECTION] };
        version.has_same_files = !version.has_failed() && changes_only(stack, &version, parts);
        if version.has_same_files && version.commit.is_empty() {
            version.commit = stack.current().map(|current| current.commit.clone()).unwrap_or_default();
        }
        stack.versions.push(version);
    }
}

/// True if a version has changed some of these parts of its services, and nothing else.
pub(super) fn changes_only(stack: &Stack, version: &StackVersion, parts: &[SpecPart]) -> bool {
    let before = services(stack, version.number.saturating_sub(1));
    let is_minor = |change: &VersionChange| {
        let old = before.get(change.spec.name.as_str()).copied().flatten();
        old.is_some_and(|old| differs_only_in(&old.spec, &change.spec, parts))
    };
    let mut changes = version.changes.iter().filter(|change| !change.is_inherited).peekable();
    changes.peek().is_some() && changes.all(is_minor)
}

/// Removes the changes of `stack stop` and `stack start`. A rollback to a stopped version would take the application offline.
fn drop_stops(stack: &Stack, changes: &mut Vec<StackChange>) {
    let is_stop = |change: &StackChange| change.kind == ChangeKind::Updated && change.spec.labels.contains_key(STOPPED_LABEL);
    if !changes.iter().any(is_stop) {
        return;
    }
    let stored = services(stack, u64::MAX).into_values().flatten();
    let mut running: BTreeMap<String, ServiceSpec> = stored.map(|one| (one.spec.name.clone(), (*one.spec).clone())).collect();
    let mut stopped = BTreeSet::new();
    changes.retain(|change| {
        let name = &change.spec.name;
        if is_stop(change) && running.contains_key(name) {
            stopped.insert(name.clone());
            return false;
        }
        let before = running.insert(name.clone(), (*change.spec).clone());
        let is_start = stopped.remove(name) && change.kind == ChangeKind::Updated;
        !(is_start && before.is_some_and(|before| is_same_version(&before, &change.spec)))
    });
}

/// Returns the changes that the stored versions do not contain.
fn not_stored(stack: &Stack, recorded: Vec<StackChange>) -> Vec<StackChange> {
    let mut stored = services(stack, u64::MAX);
    let mut by_name: BTreeMap<String, Vec<StackChange>> = BTreeMap::new();
    for change in recorded {
        by_name.entry(change.spec.name.clone()).or_default().push(change);
    }
    let mut all = Vec::new();
    for (name, mut changes) in by_name {
        changes.sort_by_key(|change| (change.time, change.kind != ChangeKind::Removed));
        // A history begins with the spec that its first change has replaced.
        changes.drain(..changes.partition_point(|change| change.time <= stack.stored).saturating_sub(1));
        let is_stored = match (changes.first(), stored.remove(name.as_str()).flatten()) {
            (Some(first), Some(known)) => first.kind != ChangeKind::Removed && is_same_version(&known.spec, &first.spec),
            (first, None) => first.is_some_and(|first| first.kind == ChangeKind::Removed),
            (None, _) => false,
        };
        all.extend(changes.into_iter().skip(usize::from(is_stored)));
    }
    let next = Time(stack.stored.0.saturating_add(1));
    for change in all.iter_mut().filter(|change| change.time < next) {
        (change.time, change.deploy) = (next, None);
    }
    // The history of a removed service is dropped if it was the last one of the stack, or one of very many.
    let (time, deploy) = all.iter().max_by_key(|change| change.time).map_or((next, None), |last| (last.time, last.deploy));
    let removal = |known: &VersionChange| StackChange {
        service: known.service,
        time,
        kind: ChangeKind::Removed,
        spec: known.spec.clone(),
        deploy,
    };
    all.extend(stored.into_values().flatten().map(removal));
    all
}

/// True if two specs differ only in values that the managers change on their own.
fn is_same_version(stored: &ServiceSpec, current: &ServiceSpec) -> bool {
    let mut current = current.clone();
    if stored.labels.contains_key(EXPIRES) {
        skep_options::keep_end(&stored.labels, &mut current.labels);
    }
    if [SCALE_MAX, GROUP].iter().any(|label| stored.labels.contains_key(*label)) {
        current.mode.clone_from(&stored.mode);
    }
    is_equivalent(stored, &current)
}

/// Groups sorted changes into versions. A client changes each service only once in a deploy.
fn group(changes: Vec<StackChange>, is_stored: bool) -> Vec<Vec<StackChange>> {
    // `docker stack deploy` removes this label, and `service update` keeps it.
    let is_adjustment = |change: &StackChange| is_stored && change.spec.task.container.labels.contains_key(COMPOSE_LABEL);
    let mut groups: Vec<Vec<StackChange>> = Vec::new();
    for change in changes {
        let continues = |group: &[StackChange]| {
            let Some(last) = group.last().filter(|last| last.deploy == change.deploy) else { return false };
            last.deploy.is_some()
                || is_adjustment(last) && is_adjustment(&change)
                || change.time.since(last.time) <= GAP && group.iter().all(|other| other.spec.name != change.spec.name)
        };
        match groups.last_mut() {
            Some(group) if continues(group) => group.push(change),
            _ => groups.push(vec![change]),
        }
    }
    groups
}

/// Returns a version with one change for each service. For a failed deploy, that is the one which it has tried.
fn version(number: u64, changes: Vec<StackChange>) -> StackVersion {
    let record = changes.first().and_then(|change| change.deploy);
    let started = record.map(|record| record.started).or(changes.first().map(|change| change.time)).unwrap_or_default();
    let mut version = StackVersion { number, started, state: record.map(|record| record.state), ..StackVersion::default() };
    let has_failed = version.has_failed();
    let mut first_times = BTreeMap::new();
    for StackChange { service, time, kind, spec, .. } in changes {
        let (position, first) = *first_times.entry(spec.name.clone()).or_insert((version.changes.len(), time));
        let change = VersionChange { service, kind, spec, is_reverted: false, is_inherited: false };
        match version.changes.get_mut(position) {
            Some(tried) if has_failed && first != time => {
                // A service gets the new spec again if the previous one no longer runs.
                tried.is_reverted = tried.kind != change.kind || tried.spec != change.spec;
            }
            // A restore creates a service, and starts it later.
            Some(earlier) if (earlier.kind, kind) == (ChangeKind::Created, ChangeKind::Updated) => earlier.spec = change.spec,
            Some(earlier) => *earlier = change,
            None => version.changes.push(change),
        }
    }
    version
}

/// True if the versions of a stack are stored at the end of this deploy. Those of a stack that only Docker's clients deploy are not.
#[must_use]
pub fn should_store(store: &Store, deploy: &Deploy) -> bool {
    let stack = &deploy.stack;
    let has_files = !deploy.is_rollback && deploy.steps.iter().any(|step| step.change != StepChange::Keep);
    let is_of_first_release = store.files(FileKind::Config).any(|config| {
        config.spec.labels.contains_key(FIRST_DEPLOY_LABEL)
            && config.spec.labels.get(STACK_LABEL).is_some_and(|name| name == stack)
    });
    deploy.makes_version() && (has_files || store.stack(stack).is_some()) && !is_of_first_release
}

/// Returns the dependencies of a stack's services after a deploy. Rollbacks and unchanged services have none, and keep the known ones.
#[must_use]
pub fn dependencies(store: &Store, deploy: &Deploy) -> BTreeMap<String, Vec<StepDependency>> {
    let mut all = store.stack(&deploy.stack).map(|row| row.after.clone()).unwrap_or_default();
    // A recovery names only the services that were missing.
    let steps = deploy.steps.iter().filter(|step| !step.after.is_empty() && !deploy.is_rollback);
    all.extend(steps.map(|step| (step.service.clone(), step.after.clone())));
    // It creates the others later.
    all.retain(|name, _| deploy.is_rollback || store.service_by_name(name).is_some());
    all
}

/// Prepares the versions of a stack for the tables: limits their number, and notes their networks.
pub fn close(stack: &mut Stack, store: &Store, now: Time) {
    while stack.versions.len() > MAX_VERSIONS && drop_one(stack) {}
    let used: BTreeSet<_> = stack.specs().flat_map(|spec| &spec.task.networks).map(|network| network.target).collect();
    let known = |id| {
        let current = store.network(id).map(|network| StackNetwork { id, spec: network.spec.clone() });
        current.or_else(|| stack.networks.iter().find(|network| network.id == id).cloned())
    };
    stack.networks = used.into_iter().filter_map(known).collect();
    stack.stored = now;
}

/// Removes the version that is least useful. The next one inherits its changes, so it stays complete. Returns false if only one is left.
pub fn drop_one(stack: &mut Stack) -> bool {
    if stack.versions.len() < 2 {
        return false;
    }
    let failed = stack.versions.iter().enumerate().filter(|(_, version)| version.state == Some(DeployState::Failed));
    let position = if failed.clone().count() > MAX_FAILED { failed.map(|(position, _)| position).min() } else { None };
    let position = position.unwrap_or(0);
    let dropped = stack.versions.remove(position);
    let next = &mut stack.versions[position].changes;
    for change in dropped.changes.into_iter().rev().filter(|change| !change.is_reverted) {
        match next.iter().position(|later| later.spec.name == change.spec.name && !later.is_reverted) {
            Some(later) if change.kind == ChangeKind::Created && position > 0 && next[later].kind == ChangeKind::Removed => {
                next.remove(later);
            }
            // Earlier versions must still see whether they had the service.
            Some(later) if position > 0 && next[later].kind != ChangeKind::Removed => {
                next[later].kind = if change.kind == ChangeKind::Created { ChangeKind::Created } else { ChangeKind::Updated };
            }
            Some(_) => {}
            None if position == 0 && change.kind == ChangeKind::Removed => {}
            None => next.insert(0, VersionChange { is_inherited: true, ..change }),
        }
    }
    true
}
