//! Finds the small files of a node that services only read. Other nodes get copies, so the services need no tie; see
//! [`skep_types::file_copy`].

use std::path::Path;

use skep_types::NodeId;
use skep_types::file_copy::{CopiedFile, MAX_BYTES, SMALL};
use skep_types::migrations::PREVIOUS;
use skep_types::object::Service;
use skep_types::spec::{Mount, MountKind, ServiceSpec};
use skep_types::stack_plan::{PathFact, PlacementCause, StackService};

use super::directories::needs_protection;
use super::host::needs_host;
use super::users::path_of;
use super::{NodeFinder, names_node};
use crate::protection::has_devices;

fn is_small(fact: &PathFact) -> bool {
    matches!(fact, PathFact::Filled { size: Some(size), .. } if *size <= SMALL)
}

/// True for the usual paths of logs. They are small only at first, and change all the time.
fn is_log(path: &Path) -> bool {
    path.starts_with("/var/log") || path.extension().is_some_and(|end| end == "log")
}

/// True if a service needs more of a node than files. Its files are then the only sign of the right node.
fn needs_node(spec: &ServiceSpec) -> bool {
    let is_device = |mount: &Mount| mount.kind == MountKind::Bind && Path::new(&mount.source).starts_with("/dev");
    names_node(spec) || needs_host(spec) || has_devices(spec) || spec.task.container.mounts.iter().any(is_device)
}

impl NodeFinder<'_> {
    /// Takes these files from the paths that tie services.
    pub(super) fn copy_files(&mut self, services: &mut [StackService]) {
        for StackService { spec, paths, .. } in services.iter_mut().filter(|service| !needs_node(&service.spec)) {
            let read_only = paths.iter().filter(|path| !self.volumes.contains_key(*path));
            let found = |path: &String| Some(CopiedFile { node: self.source_of(spec, path)?, path: path.clone() });
            let files: Vec<CopiedFile> = read_only.filter_map(found).collect();
            for file in files {
                paths.remove(&file.path);
                let container = &mut spec.task.container;
                container.labels.extend([file.label()]);
                // A directory must not take the place of the file.
                container
                    .mounts
                    .iter_mut()
                    .filter(|one| one.source == file.path)
                    .for_each(|one| one.bind.create_source = false);
                let cause = PlacementCause::CopiedFile { node: self.hostname(file.node), path: file.path };
                self.plan.placements.push((spec.name.clone(), cause));
            }
        }
    }

    pub(super) fn answer(&self, path: &str, node: NodeId) -> Option<&PathFact> {
        self.facts.paths.get(path)?.get(&node)
    }

    /// Returns the node whose file a service reads. `None` if the path cannot be copied.
    fn source_of(&self, spec: &ServiceSpec, path: &str) -> Option<NodeId> {
        let is_plain = |mount: &Mount| mount.kind == MountKind::Bind && mount.read_only;
        let mut mounts = spec.task.container.mounts.iter().filter(|mount| path_of(mount).starts_with(path));
        if !mounts.all(is_plain) || is_log(Path::new(path)) {
            return None;
        }
        let has_path = |old: &&std::sync::Arc<Service>| old.spec.task.container.mounts.iter().any(|mount| mount.source == path);
        let old = self.store.service_by_name(&spec.name).filter(has_path).map(|old| &old.spec);
        let known = old.and_then(|old| old.task.container.copied_files().find(|file| file.path == path));
        let node = match (known, old) {
            // The copy outlives its node, until another one has the file.
            (Some(file), _) if self.store.node(file.node).is_none() => self.only_node_with(path).unwrap_or(file.node),
            (Some(file), _) => file.node,
            _ if self.store.nodes().any(|node| node.description.form == PREVIOUS.objects) => return None,
            // The change replaces the tasks.
            (None, Some(_)) if !needs_protection(self.store, [spec].into_iter()) => return None,
            (None, Some(old)) => old.task.placement.tie().filter(|node| self.answer(path, *node).is_some_and(is_small))?,
            (None, None) => self.only_node_with(path)?,
        };
        let has_outgrown =
            matches!(self.answer(path, node), Some(PathFact::Filled { size, .. }) if size.is_none_or(|size| size > MAX_BYTES));
        (!has_outgrown).then_some(node)
    }

    /// Returns the node that has files at a path, if all others are known to have none.
    fn only_node_with(&self, path: &str) -> Option<NodeId> {
        let has_none = |node: &NodeId| matches!(self.answer(path, *node), Some(PathFact::Missing | PathFact::Empty));
        let others: Vec<NodeId> = self.store.nodes().map(|node| node.id).filter(|node| !has_none(node)).collect();
        match others[..] {
            [node] if self.answer(path, node).is_some_and(is_small) => Some(node),
            _ => None,
        }
    }
}
