//! Compares the volumes of a plan with the targets of their backups.

use std::collections::BTreeSet;

use skep_options::backup::{self, Backup};
use skep_state::Store;
use skep_types::backup::NODE;
use skep_types::history::STACK_LABEL;
use skep_types::spec::ServiceSpec;
use skep_types::stack_plan::{Notice, ServiceAction, ServicePlan, StackPlan};
use skep_types::volume_record::{MAX_SLOT, slot_name, slot_numbers};

use crate::protection;
use crate::standby::is_keeper;
use crate::volume;

/// The volumes of a service that no node has. Their backups may be all that is left of an earlier swarm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewVolumes {
    /// Name of the service.
    pub service: String,
    /// The settings of its backups.
    pub settings: Backup,
    /// Names of the volumes.
    pub names: Vec<String>,
    /// Name of the node with the other volumes of the services that share them. A task needs all of them on one node.
    pub node: Option<String>,
}

/// Returns the volumes in the backups of the tasks that a service gets with this spec.
fn volumes(store: &Store, spec: &ServiceSpec) -> BTreeSet<String> {
    let tasks = store.service_by_name(&spec.name).into_iter().flat_map(|old| store.tasks_of_service(old.id));
    let filled =
        tasks.filter(|task| task.is_desired() && (1..=MAX_SLOT).contains(&task.slot) && !task.pinned).map(|task| task.slot);
    let slots = slot_numbers(spec.mode.replicas().clamp(1, MAX_SLOT), filled);
    let of = |slot| backup::saved(&spec.task.container).filter_map(move |name| slot_name(spec, "", name, slot, ""));
    slots.into_iter().flat_map(of).collect()
}

/// Returns the specs of a plan, followed by those of the services of their stack that it leaves as they are.
fn specs_after<'a>(store: &'a Store, plan: &'a StackPlan) -> Vec<&'a ServiceSpec> {
    let planned = plan.services.iter().map(|service| &service.spec);
    let stack = planned.clone().find_map(|spec| spec.labels.get(STACK_LABEL));
    let changed: BTreeSet<&String> = planned.clone().map(|spec| &spec.name).chain(&plan.removals).collect();
    let deployed = stack.into_iter().flat_map(|stack| store.services_of_stack(stack)).map(|service| &service.spec);
    planned.chain(deployed.filter(|spec| !changed.contains(&spec.name))).collect()
}

/// Returns the positions of the specs that share volumes.
fn groups<'a>(specs: impl Iterator<Item = &'a ServiceSpec>) -> Vec<BTreeSet<usize>> {
    let mut all: Vec<(BTreeSet<usize>, BTreeSet<&str>)> = Vec::new();
    for (position, spec) in specs.enumerate() {
        let mut members = BTreeSet::from([position]);
        let mut names: BTreeSet<&str> = backup::volumes(&spec.task.container).collect();
        let related: Vec<_> = all.extract_if(.., |(_, other)| !other.is_disjoint(&names)).collect();
        for (other_members, other_names) in related {
            members.extend(other_members);
            names.extend(other_names);
        }
        all.push((members, names));
    }
    all.into_iter().filter(|(_, names)| !names.is_empty()).map(|(members, _)| members).collect()
}

/// Returns the volumes with backups that a plan creates, or gives a directory without files.
#[must_use]
pub fn new_volumes(store: &Store, plan: &StackPlan) -> Vec<NewVolumes> {
    let starts_empty = |name: &String| {
        let directory = plan.directories.iter().find(|directory| directory.volume == *name);
        directory.map_or_else(|| volume::starts_empty(store, name), |directory| !directory.has_files)
    };
    let is_affected = |service: &&ServicePlan| service.action != ServiceAction::Keep || !plan.directories.is_empty();
    let backups = |spec: &ServiceSpec| {
        let settings = protection::options(store, spec).backup().cloned();
        // The backups on a node end with its swarm.
        settings.filter(|settings| settings.dump.is_none() && !settings.to.starts_with(NODE))
    };
    let specs = specs_after(store, plan);
    let mut all = Vec::new();
    let mut named = BTreeSet::new();
    for group in groups(specs.iter().copied()) {
        let affected = group.iter().filter_map(|position| plan.services.get(*position)).filter(is_affected);
        for spec in affected.map(|service| &service.spec) {
            // One service makes the backups of all that share its volumes.
            let Some(settings) = backups(spec).or_else(|| group.iter().find_map(|position| backups(specs[*position]))) else {
                continue;
            };
            let is_first = |name: &String| named.insert((name.clone(), settings.to.clone()));
            let names: Vec<String> = volumes(store, spec).into_iter().filter(starts_empty).filter(is_first).collect();
            if !names.is_empty() {
                // Names with placeholders have no record, and their slots may be on different nodes.
                let plain = group.iter().flat_map(|position| backup::volumes(&specs[*position].task.container));
                let holder = plain
                    .filter(|other| names.iter().all(|name| name != other))
                    .find_map(|name| store.node(store.volume(name)?.holder));
                let node = holder.filter(|node| node.accepts_tasks()).map(|node| node.name().to_owned());
                all.push(NewVolumes { service: spec.name.clone(), settings, names, node });
            }
        }
    }
    all
}

/// Warns about the services whose volumes are on the node that should keep their backups.
pub(super) fn check_keepers(store: &Store, plan: &mut StackPlan) {
    for spec in plan.services.iter().map(|service| &service.spec).filter(|spec| spec.labels.contains_key(backup::TO)) {
        let mut holders = volumes(store, spec).into_iter().filter_map(|name| store.node(store.volume(&name)?.holder));
        if let Some(node) = holders.find(|node| is_keeper(spec, node)) {
            plan.notices.push((spec.name.clone(), Notice::BackupsOnHolder(node.description.hostname.clone())));
        }
    }
}
