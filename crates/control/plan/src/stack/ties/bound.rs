//! Named volumes whose options only bind a directory of their node. Where their files need protection, they become volumes in that directory.

use skep_state::Store;
use skep_types::spec::{Mount, MountKind};
use skep_types::stack_plan::{FileFacts, StackService};

use super::directories::needs_protection;
use super::users::path_of;

/// True for a volume that has this directory as its content.
pub(super) fn is_bound_to(mount: &Mount, path: &str) -> bool {
    mount.kind == MountKind::Volume
        && mount.volume_options.contains_key("device")
        && path_of(mount) == std::path::Path::new(path)
}

/// Returns the facts with the names that these volumes get. Each keeps its own, unless a node has it with its options, which cannot change.
pub(super) fn with_names(store: &Store, facts: &FileFacts, services: &[StackService]) -> FileFacts {
    let mut facts = facts.clone();
    facts.volumes.retain(|path, name| {
        let mut mounts = services.iter().flat_map(|service| &service.spec.task.container.mounts);
        let Some(own) = mounts.find(|mount| is_bound_to(mount, path)).map(|mount| &mount.source) else { return true };
        let is_directory = |name: &str| store.nodes_with_volume(name).any(|(node, _)| node.directory(name).is_some());
        // A node keeps the files of the directory after a failover.
        let exists = |name: &str| is_directory(name) || store.volume(name).is_some();
        if !exists(name) && store.nodes_with_volume(own).all(|(_, volume)| !volume.has_options) {
            name.clone_from(own);
        }
        let users = services.iter().filter(|service| service.paths.contains(path)).map(|service| &service.spec);
        exists(name) || needs_protection(store, users)
    });
    facts
}
