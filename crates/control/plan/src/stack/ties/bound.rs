//! Named volumes whose options only bind a directory of their node. Where their files need protection, they become volumes in that directory.

use std::collections::BTreeMap;

use skep_state::Store;
use skep_types::stack_plan::{FileFacts, StackService};

use super::directories::needs_protection;

/// Returns the writable paths with the names of their volumes. A bound volume keeps its own name, unless a node has it with its options,
/// which cannot change.
pub(super) fn names(store: &Store, facts: &FileFacts, services: &[StackService]) -> BTreeMap<String, String> {
    let mut volumes = facts.volumes.clone();
    volumes.retain(|path, name| {
        let mut mounts = services.iter().flat_map(|service| &service.spec.task.container.mounts);
        let Some(own) = mounts.find(|mount| mount.bound_path() == Some(path)).map(|mount| &mount.source) else { return true };
        let is_directory = |name: &str| store.nodes_with_volume(name).any(|(node, _)| node.directory(name).is_some());
        // A node keeps the files of the directory after a failover.
        let exists = |name: &str| is_directory(name) || store.volume(name).is_some();
        if !exists(name) && store.nodes_with_volume(own).all(|(_, volume)| !volume.has_options) {
            name.clone_from(own);
        }
        let users = services.iter().filter(|service| service.paths.contains(path)).map(|service| &service.spec);
        exists(name) || needs_protection(store, users)
    });
    volumes
}
