//! Turns an earlier version of a stack into the services to deploy.

use std::collections::BTreeSet;

use skep_state::Store;
use skep_types::deploy::DeployState;
use skep_types::history::STACK_LABEL;
use skep_types::spec::ServiceSpec;
use skep_types::stack::{Stack, StackNetwork, StackVersion};
use skep_types::stack_plan::{Notice, Question, StackPlan, StackService};

use super::compare::{self, PROTECTION, RESTARTS};
use super::versions;
use crate::deploy::{is_rolled_back, runs_at_each_update};

/// True if the managers have deployed the stack. Its services then belong to one version, and its jobs are migrations.
pub(super) fn is_managed(history: &Stack) -> bool {
    history.versions.iter().any(|version| version.state.is_some())
}

/// Returns the services of the version with the number or ID `target`, or else of the previous one. Adds the rest to the plan.
pub(super) fn select(
    store: &Store,
    stack: &str,
    history: &Stack,
    target: &str,
    prunes: bool,
    plan: &mut StackPlan,
) -> Result<Vec<StackService>, String> {
    let number = find(store, stack, history, target)?.number;
    plan.version = Some(number);
    let specs = versions::services(history, number);
    let current: BTreeSet<&String> = store.services_of_stack(stack).map(|service| &service.spec.name).collect();
    for name in current.into_iter().filter(|name| !specs.contains_key(name.as_str())) {
        if prunes {
            plan.removals.push(name.clone());
        } else {
            plan.notices.push((name.clone(), Notice::AddedLater));
        }
    }
    let mut services = Vec::new();
    for (name, change) in specs {
        let current = store.service_by_name(name).map(|service| &service.spec);
        let spec = change.map(|change| &*change.spec);
        if is_managed(history) && spec.or(current).is_some_and(runs_at_each_update) {
            if !spec.zip(current).is_some_and(|(spec, current)| compare::is_equivalent(spec, current)) {
                plan.notices.push((name.to_owned(), Notice::Migration));
            }
        } else if let Some(spec) = spec {
            check_files(store, spec).map_err(|cause| format!("stack {stack} cannot return to deploy {number}: {cause}"))?;
            let mut spec = spec.clone();
            if let Some(current) = current {
                skep_options::keep_end(&current.labels, &mut spec.labels);
            }
            services.push(StackService { spec, ..StackService::default() });
        } else if is_managed(history) {
            return Err(format!(
                "stack {stack} cannot return to deploy {number}: the settings of {name} at that time are no longer known. Choose a later \
                 deploy, or run `skep up` with the files of that version"
            ));
        } else {
            plan.questions.push((name.to_owned(), Question::UnknownSpec));
        }
    }
    Ok(services)
}

/// Fails if a user has removed a secret or config of the spec. Another one with its name may have any content.
fn check_files(store: &Store, spec: &ServiceSpec) -> Result<(), String> {
    let Some(file) = spec.task.container.files.iter().find(|file| store.file(file.id).is_none()) else { return Ok(()) };
    let remedy = "Choose another deploy, or deploy the files of that version";
    Err(format!("{} needs the {} {}, which was removed. {remedy}", spec.name, file.kind.as_str(), file.name))
}

/// True for a version whose rollback would only restart tasks, if anything. A rollback keeps the settings of the swarm.
fn has_nothing_to_undo(history: &Stack, version: &StackVersion) -> bool {
    let is_forced = is_managed(history) && version.state.is_none();
    versions::changes_only(history, version, if is_forced { &[PROTECTION, RESTARTS] } else { &[PROTECTION] })
}

fn find<'a>(store: &Store, stack: &str, history: &'a Stack, target: &str) -> Result<&'a StackVersion, String> {
    let versions = &history.versions;
    let has_not_failed = |version: &&StackVersion| version.state != Some(DeployState::Failed);
    let previous =
        || versions.iter().rev().skip_while(|version| has_nothing_to_undo(history, version)).skip(1).find(has_not_failed);
    if !target.is_empty() {
        return history.target(stack, target);
    }
    let none = || format!("stack {stack} has no deploy before the current one; see `stack history {stack}`");
    before_failure(store, versions).filter(has_not_failed).or_else(previous).ok_or_else(none)?.unless_failed(stack)
}

/// Returns the last version before one that has failed, if the newest versions only took that one back, service by service.
fn before_failure<'a>(store: &Store, versions: &'a [StackVersion]) -> Option<&'a StackVersion> {
    let changed = |version: &'a StackVersion| {
        version
            .changes
            .iter()
            .filter(|change| !change.is_inherited && !change.is_reverted)
            .map(|change| change.spec.name.as_str())
    };
    let mut returned: BTreeSet<&str> = BTreeSet::new();
    for version in versions.iter().rev() {
        let is_return = |name| store.service_by_name(name).is_some_and(|one| is_rolled_back(one)) && !returned.contains(name);
        if version.state.is_some() || !changed(version).all(is_return) {
            break;
        }
        returned.extend(changed(version));
    }
    // The newest change of each of them is its return, and the one before has failed.
    let failed = |name: &&str| {
        let changes = versions.iter().enumerate().filter(|(_, version)| changed(version).any(|other| other == *name));
        changes.map(|(position, _)| position).nth_back(1)
    };
    versions.get(returned.iter().filter_map(failed).min()?.checked_sub(1)?)
}

/// Returns the networks of these services that were removed, and that exist again or belong to the stack.
pub(super) fn lost_networks(store: &Store, stack: &str, history: &Stack, services: &[StackService]) -> Vec<StackNetwork> {
    let used: BTreeSet<_> = services.iter().flat_map(|service| &service.spec.task.networks).map(|one| one.target).collect();
    let is_lost = |network: &&StackNetwork| {
        let is_own = network.spec.labels.get(STACK_LABEL).is_some_and(|name| name == stack);
        used.contains(&network.id)
            && store.network(network.id).is_none()
            && (is_own || store.network_by_name(&network.spec.name).is_some())
    };
    history.networks.iter().filter(is_lost).cloned().collect()
}
