//! Keeps recovered services from starting without their files. A database would accept writes as if it were new.

use std::collections::BTreeMap;

use skep_options::{backup, main_service, volume_wait};
use skep_types::recovery::{Difference, RecoveryPlan, SwarmBackup};
use skep_types::spec::ServiceMode;

/// Stops the missing services whose volumes start empty, as `stack stop` does, unless their labels say that the files do not matter.
pub fn stop_empty(saved: &SwarmBackup, plan: &mut RecoveryPlan) {
    // Without a node, each replica had its own files.
    let had_files = |name: &String| saved.volumes.get(name).is_some_and(|volume| volume.node.is_some());
    let is_lost =
        |(name, one): &&(String, Difference)| matches!(one, Difference::Empty | Difference::OnlyDumps(_)) && had_files(name);
    let lost: Vec<String> = plan.differences.iter().filter(is_lost).map(|(name, _)| name.clone()).collect();
    let mut lacking = BTreeMap::new();
    for service in plan.stacks.values().flatten() {
        let spec = &service.spec;
        let matters = |name: &&String| lost.contains(name) && !backup::leaves_out(&spec.task.container, name);
        let is_declined = backup::is_off(&spec.labels) || volume_wait(&spec.labels).is_some();
        if let Some(volume) = service.volumes.iter().find(matters).filter(|_| !is_declined) {
            // Members of a group follow their main service.
            lacking.entry(main_service(spec).unwrap_or(&spec.name).to_owned()).or_insert_with(|| volume.clone());
        }
    }
    for spec in plan.stacks.values_mut().flatten().map(|service| &mut service.spec) {
        if let Some(volume) = lacking.remove(&spec.name)
            && matches!(spec.mode, ServiceMode::Replicated { .. })
            && let Some(stopped) = crate::stack::stopped(spec, false)
        {
            *spec = stopped;
            plan.differences.push((spec.name.clone(), Difference::Stopped(volume)));
        }
    }
}
