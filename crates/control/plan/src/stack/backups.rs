//! Compares the volumes of a plan with the targets of their backups.

use std::collections::BTreeSet;

use skep_options::backup::{self, Backup};
use skep_state::Store;
use skep_types::backup::NODE;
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

/// Returns the volumes with backups that a plan creates, or gives a directory without files. `after` are the tables with its changes.
#[must_use]
pub fn new_volumes(store: &Store, after: &Store, plan: &StackPlan) -> Vec<NewVolumes> {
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
    let mut named = BTreeSet::new();
    let find = |ServicePlan { spec, .. }: &ServicePlan| {
        let own = volumes(store, spec);
        // One service makes the backups of all that share its volumes.
        let shared = || volume::tied(after, own.clone()).users.iter().find_map(|user| backups(&user.service.spec));
        let settings = backups(spec).or_else(shared)?;
        let is_first = |name: &String| named.insert((name.clone(), settings.to.clone()));
        let names: Vec<String> = own.into_iter().filter(starts_empty).filter(is_first).collect();
        let others = volume::tied(after, [names.first()?.clone()]).volumes;
        let holder =
            others.iter().filter(|other| !names.contains(other)).find_map(|name| store.node(store.volume(name)?.holder));
        let node = holder.filter(|node| node.accepts_tasks()).map(|node| node.name().to_owned());
        Some(NewVolumes { service: spec.name.clone(), settings, names, node })
    };
    plan.services.iter().filter(is_affected).filter_map(find).collect()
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
