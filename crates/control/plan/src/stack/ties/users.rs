//! Finds the services of a stack that use the same files of one node.

use std::collections::BTreeSet;
use std::path::Path;

use skep_options::volume::has_many_tasks;
use skep_options::{VOLUME_SHARED, is_shared, main_service};
use skep_types::spec::{Mount, MountKind, ServiceSpec};
use skep_types::stack_plan::{NodeFiles, StackService};

/// Services that must run on the same node, by their position in the stack, and the files that they use there.
#[derive(Debug)]
pub(super) struct FileUsers {
    pub(super) services: BTreeSet<usize>,
    pub(super) files: BTreeSet<NodeFiles>,
}

impl FileUsers {
    pub(super) fn contains(&self, mount: &Mount) -> bool {
        self.files.iter().any(|files| match files {
            NodeFiles::Path(path) => path_of(mount).starts_with(path),
            NodeFiles::Volume(name) => mount.source == *name,
        })
    }

    pub(super) fn is_written_by(&self, spec: &ServiceSpec) -> bool {
        spec.task.container.mounts.iter().any(|mount| self.contains(mount) && !mount.read_only)
    }

    pub(super) fn list(&self) -> Vec<NodeFiles> {
        self.files.iter().cloned().collect()
    }
}

/// Returns the source of a bind mount, or the path that the options of a volume name.
pub(super) fn path_of(mount: &Mount) -> &Path {
    Path::new(mount.bound_path().unwrap_or(&mount.source))
}

/// Returns the named volumes of a service that are in the data root of one node.
pub(super) fn local_volumes(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    let is_local = |mount: &&Mount| {
        mount.kind == MountKind::Volume
            && mount.volume_options.is_empty()
            && matches!(mount.volume_driver.as_deref(), None | Some("" | "local"))
    };
    let names = spec.task.container.mounts.iter().filter(is_local).map(|mount| mount.source.as_str());
    names.filter(|name| !name.is_empty() && !name.contains("{{"))
}

/// True if several tasks of a service mount a volume under one name, and the files do not give each node its own.
pub(super) fn shares_volume(spec: &ServiceSpec) -> bool {
    let is_permitted = spec.labels.get(VOLUME_SHARED).is_none_or(|value| is_shared(value));
    has_many_tasks(spec) && is_permitted && local_volumes(spec).next().is_some()
}

/// Returns a service with those that must run on its node, because a chain of shared volumes or groups leads to them.
pub(super) fn companions<'a>(services: &'a [StackService], first: &'a StackService) -> Vec<&'a StackService> {
    let group = |spec: &'a ServiceSpec| main_service(spec).unwrap_or(&spec.name);
    let mut others: Vec<_> = services.iter().filter(|other| other.spec.name != first.spec.name).collect();
    let mut found = vec![first];
    let mut next = 0;
    while let Some(StackService { spec, .. }) = found.get(next).copied() {
        let shares = |other: &ServiceSpec| local_volumes(other).any(|name| local_volumes(spec).any(|own| own == name));
        found.extend(others.extract_if(.., |other| shares(&other.spec) || group(&other.spec) == group(spec)));
        next += 1;
    }
    found
}

/// Returns the position of the service that chooses the node for this one: the main service of its group, or itself.
fn main_of(services: &[StackService], position: usize) -> usize {
    let main = main_service(&services[position].spec);
    main.and_then(|main| services.iter().position(|service| service.spec.name == main)).unwrap_or(position)
}

pub(super) fn find(services: &[StackService]) -> Vec<FileUsers> {
    let crowded: BTreeSet<&str> =
        services.iter().map(|service| &service.spec).filter(|spec| shares_volume(spec)).flat_map(local_volumes).collect();
    let mut all: Vec<FileUsers> = Vec::new();
    for (position, service) in services.iter().enumerate().filter(|(_, service)| !service.spec.mode.is_global()) {
        let volumes = local_volumes(&service.spec).filter(|name| crowded.contains(name)).map(str::to_owned);
        let files: BTreeSet<_> =
            service.paths.iter().cloned().map(NodeFiles::Path).chain(volumes.map(NodeFiles::Volume)).collect();
        if files.is_empty() {
            continue;
        }
        let mut users = FileUsers { services: [position, main_of(services, position)].into(), files };
        let related: Vec<FileUsers> = all
            .extract_if(.., |other| !other.files.is_disjoint(&users.files) || !other.services.is_disjoint(&users.services))
            .collect();
        for other in related {
            users.services.extend(other.services);
            users.files.extend(other.files);
        }
        all.push(users);
    }
    all
}
