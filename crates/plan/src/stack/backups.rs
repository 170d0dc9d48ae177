//! Compares the volumes of a plan with the targets of their backups.

use std::collections::BTreeSet;

use skep_options::ServiceOptions;
use skep_options::backup::{self, Backup};
use skep_state::Store;
use skep_types::backup::NODE;
use skep_types::spec::ServiceSpec;
use skep_types::stack_plan::{Notice, ServiceAction, ServicePlan, StackPlan};
use skep_types::volume_record::slot_name;

use crate::standby::is_keeper;
use crate::volume::has_files;

/// The volumes of a service that no node has. Their backups may be all that is left of an earlier swarm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewVolumes {
    /// Name of the service.
    pub service: String,
    /// The settings of its backups.
    pub settings: Backup,
    /// Names of the volumes.
    pub names: Vec<String>,
}

/// Returns the volumes in the backups of a service's first task.
fn volumes(spec: &ServiceSpec) -> BTreeSet<String> {
    backup::volumes(&spec.task.container).filter_map(|name| slot_name(spec, "", name, 1, "")).collect()
}

/// Returns the volumes with backups that a plan creates, or gives a directory without files.
#[must_use]
pub fn new_volumes(store: &Store, plan: &StackPlan) -> Vec<NewVolumes> {
    let is_new =
        |name: &String| store.volume(name).is_none() && !store.nodes_with_volume(name).any(|(_, volume)| has_files(&volume));
    let starts_empty = |name: &String| {
        let directory = plan.directories.iter().find(|directory| directory.volume == *name);
        directory.map_or_else(|| is_new(name), |directory| !directory.has_files)
    };
    let mut all = Vec::new();
    let is_affected = |service: &&ServicePlan| service.action != ServiceAction::Keep || !plan.directories.is_empty();
    for spec in plan.services.iter().filter(is_affected).map(|service| &service.spec) {
        let Some(settings) = ServiceOptions::parse(spec).backup().cloned() else { continue };
        let names: Vec<String> = volumes(spec).into_iter().filter(starts_empty).collect();
        // The backups on a node end with its swarm.
        if !names.is_empty() && settings.dump.is_none() && !settings.to.starts_with(NODE) {
            all.push(NewVolumes { service: spec.name.clone(), settings, names });
        }
    }
    all
}

/// Warns about the services whose volumes are on the node that should keep their backups.
pub(super) fn check_keepers(store: &Store, plan: &mut StackPlan) {
    for spec in plan.services.iter().map(|service| &service.spec).filter(|spec| spec.labels.contains_key(backup::TO)) {
        let mut holders = volumes(spec).into_iter().filter_map(|name| store.node(store.volume(&name)?.holder));
        if let Some(node) = holders.find(|node| is_keeper(spec, node)) {
            plan.notices.push((spec.name.clone(), Notice::BackupsOnHolder(node.description.hostname.clone())));
        }
    }
}
