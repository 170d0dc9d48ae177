//! Turns the writable directories and files of a node into volumes. Their services then need no tie, and everything else about volumes applies.

use std::collections::BTreeSet;
use std::path::Path;

use skep_options::volume::has_many_tasks;
use skep_options::{EXPIRES, VOLUME_SHARED, backup, protect, standby};
use skep_state::{Op, Store, VolumeChanges};
use skep_types::directory::{HostDirectory, MAX_DIRECTORIES, Unfit, file_volume, is_file_volume};
use skep_types::history::STACK_LABEL;
use skep_types::object::{Node, NodeState};
use skep_types::spec::{BindOptions, Labels, Mount, MountKind, ServiceSpec};
use skep_types::stack_plan::{Notice, PathFact, PlacementCause, PlannedDirectory, Question, StackService};
use skep_types::stamp::ClaimedFiles;
use skep_types::{NodeId, Time};

use super::NodeFinder;
use super::users::{local_volumes, path_of};
use crate::protection::has_previous_manager;
use crate::volume::{generation, has_files, is_missing, is_unconfirmed, record_at, users};

/// Returns the operations after which the tables are as if a node had adopted a directory. For forecasts.
#[must_use]
pub fn simulate_adoption(store: &Store, volume: &str, node: NodeId, now: Time) -> Vec<Op> {
    let mut record = record_at(store, volume, node, now);
    record.claim.files = ClaimedFiles::Any;
    let mut changes = VolumeChanges::new(store);
    changes.put(record);
    changes.into_writes().into_iter().map(|(_, _, op)| op).collect()
}

/// True if the swarm or a label requests a standby or backups for one of some services.
pub(super) fn needs_protection<'a>(store: &Store, mut specs: impl Iterator<Item = &'a ServiceSpec>) -> bool {
    protect::Settings::of(store.cluster().map(|cluster| &cluster.spec.labels)).is_some()
        || specs.any(|spec| standby::is_requested(&spec.labels) || backup::first_label(&spec.labels).is_some())
}

/// Returns the bind mounts of a path, and of those below it.
fn binds<'a>(spec: &'a ServiceSpec, path: &'a str) -> impl Iterator<Item = &'a Mount> {
    spec.task
        .container
        .mounts
        .iter()
        .filter(move |mount| mount.kind == MountKind::Bind && Path::new(&mount.source).starts_with(path))
}

/// Lets the users of a path mount a volume instead, as they do when another computer deploys them. `root` is the path of the whole volume.
fn convert(services: &mut [StackService], path: &str, volume: &str, root: &str) {
    let root = Path::new(root).parent().filter(|_parent| is_file_volume(volume)).unwrap_or(Path::new(root));
    for StackService { spec, paths, .. } in services.iter_mut().filter(|service| service.paths.contains(path)) {
        paths.remove(path);
        let volume_labels: Labels =
            spec.labels.get_key_value(STACK_LABEL).map(|(key, stack)| (key.clone(), stack.clone())).into_iter().collect();
        for mount in spec.task.container.mounts.iter_mut().filter(|mount| mount.bound_path() == Some(path)) {
            let part = Path::new(path).strip_prefix(root).unwrap_or(Path::new("")).join(&mount.subpath);
            part.to_string_lossy().trim_end_matches('/').clone_into(&mut mount.subpath);
            volume.clone_into(&mut mount.source);
            mount.volume_options.clear();
        }
        for mount in spec.task.container.mounts.iter_mut().filter(|mount| mount.kind == MountKind::Bind) {
            let source = Path::new(&mount.source);
            if !source.starts_with(path) {
                continue;
            }
            let Ok(part) = source.strip_prefix(root) else { continue };
            *mount = Mount {
                kind: MountKind::Volume,
                source: volume.to_owned(),
                subpath: part.to_string_lossy().into_owned(),
                target: std::mem::take(&mut mount.target),
                read_only: mount.read_only,
                no_copy: true,
                volume_labels: volume_labels.clone(),
                ..Mount::default()
            };
        }
        if has_many_tasks(spec) {
            spec.labels.insert(VOLUME_SHARED.to_owned(), "true".to_owned());
        }
    }
}

impl<'a> NodeFinder<'a> {
    fn planned(&self, volume: &str, node: NodeId, path: &str) -> PlannedDirectory {
        let has_files = matches!(self.answer(path, node), Some(PathFact::Filled { size, .. }) if *size != Some(0));
        PlannedDirectory { volume: volume.to_owned(), node, path: path.to_owned(), has_files }
    }

    /// True if a node has a regular file at a path, and false if it has anything else.
    fn is_file(&self, path: &str, node: NodeId) -> Option<bool> {
        match self.answer(path, node)? {
            PathFact::Filled { size, .. } => Some(size.is_some()),
            PathFact::Empty => Some(false),
            PathFact::Missing | PathFact::Failed(_) => None,
        }
    }

    fn is_in_project(&self, path: &str) -> bool {
        self.facts.project.as_ref().is_some_and(|project| Path::new(path).starts_with(project))
    }

    /// Returns the nodes that have a directory for a volume.
    fn directories_of<'b>(&self, volume: &'b str) -> impl Iterator<Item = (&'b Node, &'b HostDirectory)> + use<'b>
    where
        'a: 'b,
    {
        let store: &'b Store = self.store;
        store.nodes_with_volume(volume).filter_map(move |(node, _)| Some((&**node, node.directory(volume)?)))
    }

    /// Returns the volume that has the files of a path already, and the path of all of it.
    fn existing(&self, path: &'a str, name: &str, services: &[StackService]) -> Option<(String, &'a str)> {
        let store = self.store;
        let exists = |name: &String| {
            store.volume(name).is_some()
                || store.nodes_with_volume(name).any(|(node, volume)| has_files(&volume) || node.directory(name).is_some())
        };
        // A user may have put a file in the place of the directory that was created for its mount.
        let is_file = self.is_file(path, self.facts.manager).filter(|_is_file| self.is_in_project(path));
        let suits = |name: &String| is_file.is_none_or(|is_file| is_file == is_file_volume(name));
        let own = [name.to_owned(), file_volume(name)].into_iter().filter(suits).filter(exists);
        if let Some(name) = own.min_by_key(|name| users(store, name).is_empty()) {
            return Some((name, path));
        }
        // It may be that of another stack, or of an outer directory.
        let deployed = services.iter().filter_map(|service| store.service_by_name(&service.spec.name));
        deployed.flat_map(|service| local_volumes(&service.spec)).find_map(|volume| {
            let (_, directory) =
                self.directories_of(volume).find(|(_, directory)| Path::new(path).starts_with(&directory.path))?;
            Some((volume.to_owned(), directory.path.as_str())).filter(|(name, root)| *root != path || suits(name))
        })
    }

    /// Converts the paths that are volumes already.
    pub(super) fn use_existing(&mut self, services: &mut [StackService]) {
        for (path, name) in self.volumes {
            let Some(user) = services.iter().find(|service| service.paths.contains(path)) else { continue };
            let Some((volume, root)) = self.existing(path, name, services) else { continue };
            self.compare(&user.spec, &volume, root);
            self.explain(services, path, &volume);
            convert(services, path, &volume, root);
        }
    }

    /// Compares the directory at a path with the files that the swarm uses for its volume.
    fn compare(&mut self, spec: &ServiceSpec, volume: &str, path: &str) {
        let service = spec.name.as_str();
        let store = self.store;
        let manager = self.facts.manager;
        let Some(record) = store.volume(volume) else {
            if is_unconfirmed(store, volume) {
                // An adoption would choose the files for the user.
                return;
            }
            // An earlier deploy was interrupted, or the tables were restored from before it. The volume may have moved since.
            let with_files = store.nodes_with_volume(volume).filter(|(_, found)| has_files(found));
            let restored = with_files.max_by_key(|(_, found)| generation(found));
            let newest = restored.map_or(0, |(_, found)| generation(&found));
            let is_current = |node: &Node| node.volume(volume).is_some_and(|found| generation(&found) >= newest);
            let adopted = self.directories_of(volume).find(|(node, _)| node.state == NodeState::Ready && is_current(node));
            let again = adopted.map(|(node, _)| self.planned(volume, node.id, path));
            if let (None, Some((node, _))) = (&again, restored) {
                let node = self.hostname(node.id);
                let notice = Notice::DirectoryUnused { path: path.to_owned(), volume: volume.to_owned(), node };
                self.plan.notices.push((service.to_owned(), notice));
            }
            return self.plan.directories.extend(again);
        };
        let holder = store.node(record.holder);
        if holder.and_then(|holder| holder.volume(volume)).is_some_and(|found| found.has_failed) {
            // Nothing is known about the directory until its disk works again.
            return;
        }
        let own = holder.and_then(|holder| holder.directory(volume));
        // The answer of the manager is newer than its report.
        let answer = self.facts.directories.get(&(path.to_owned(), manager)).and_then(|seen| seen.ok());
        let seen = if self.is_in_project(path) && record.holder == manager { answer } else { None };
        let is_outdated = is_missing(store, record) && users(store, volume).is_empty();
        // The backups of a planned directory are searched before a service starts without its files.
        let is_emptied = holder.and_then(|holder| holder.backups.get(volume)).is_some_and(|backup| backup.last.size > 0)
            && !self.planned(volume, record.holder, path).has_files
            && !spec.mode.is_stopped()
            && users(store, volume).iter().all(|user| user.service.spec.mode.is_stopped());
        let is_replaced = match (own, seen) {
            (Some(own), Some(seen)) if seen == Some(own.id) && own.path == path && !is_outdated && !is_emptied => return,
            // The project has moved, or the directory was emptied, or restored a moment ago.
            (Some(own), Some(seen)) if seen == Some(own.id) => false,
            (Some(own), Some(_)) if own.path == path || is_missing(store, record) => true,
            // A path without files may be a mount point, so its tasks wait.
            (Some(own), None) if own.path == path => {
                let has_others = holder.is_some_and(|holder| {
                    holder.state == NodeState::Ready && holder.volume(volume).is_some_and(|found| has_files(&found))
                });
                if !is_missing(store, record) || !has_others {
                    return;
                }
                true
            }
            (Some(own), _) => {
                let node = self.hostname(record.holder);
                let question = Question::EarlierDirectory { path: path.to_owned(), used: own.path.clone(), node };
                return self.plan.questions.push((service.to_owned(), question));
            }
            (None, _) => {
                let node = self.hostname(record.holder);
                let notice = Notice::DirectoryUnused { path: path.to_owned(), volume: volume.to_owned(), node };
                return self.plan.notices.push((service.to_owned(), notice));
            }
        };
        if is_replaced && users(store, volume).is_empty() {
            self.plan.notices.push((service.to_owned(), Notice::OtherDirectory(path.to_owned())));
        } else if is_replaced {
            self.plan.questions.push((service.to_owned(), Question::OtherDirectory(path.to_owned())));
        }
        self.plan.directories.push(self.planned(volume, record.holder, path));
    }

    /// Adds the place of a volume to the plan of its users, if that is its directory.
    fn explain(&mut self, services: &[StackService], path: &str, volume: &str) {
        let planned = self.plan.directories.iter().find(|directory| directory.volume == volume).cloned();
        let held = || {
            let holder = self.store.node(self.store.volume(volume)?.holder)?;
            Some(self.planned(volume, holder.id, &holder.directory(volume)?.path))
        };
        let Some(directory) = planned.or_else(held) else { return };
        let cause = PlacementCause::Directory(self.hostname(directory.node), directory);
        let users = services.iter().filter(|service| service.paths.contains(path));
        self.plan.placements.extend(users.map(|service| (service.spec.name.clone(), cause.clone())));
    }

    /// Converts a path of a node, if it can be a volume. Returns whether it did.
    pub(super) fn adopt(&mut self, path: &str, node: NodeId, services: &mut [StackService]) -> bool {
        let store = self.store;
        let Some((name, node)) = self.volumes.get(path).zip(store.node(node)) else { return false };
        let members: Vec<&ServiceSpec> = services.iter().filter(|one| one.paths.contains(path)).map(|one| &one.spec).collect();
        let is_wanted = needs_protection(store, members.iter().copied());
        let is_bound =
            |spec: &&ServiceSpec| store.service_by_name(&spec.name).is_some_and(|old| binds(&old.spec, path).next().is_some());
        // Another mount would replace the tasks. The volumes of a preview are deleted with it.
        if !is_wanted && members.iter().any(is_bound) || members.iter().any(|spec| spec.labels.contains_key(EXPIRES)) {
            return false;
        }
        let unfit = self.unfit(path, node, &members, services);
        let is_file = self.is_file(path, node.id) == Some(true);
        let name = &if is_file { file_volume(name) } else { name.clone() };
        let outer = node.directories().find(|(volume, directory)| {
            Path::new(path).starts_with(&directory.path) && (directory.path != path || is_file == is_file_volume(volume))
        });
        let (volume, root) = match (unfit, outer) {
            (Some(Unfit::Separated) | None, Some((volume, directory))) => (volume.as_str(), directory.path.as_str()),
            (None, None) => {
                self.plan.directories.push(self.planned(name, node.id, path));
                (name.as_str(), path)
            }
            (Some(unfit), _) => {
                let cause = PlacementCause::Bind(path.to_owned(), unfit);
                self.plan.placements.extend(members.iter().map(|spec| (spec.name.clone(), cause.clone())));
                return false;
            }
        };
        self.explain(services, path, volume);
        convert(services, path, volume, root);
        true
    }

    /// Returns the reason why a path cannot be a volume. Requests the answer of its node if that is missing.
    fn unfit(&mut self, path: &str, node: &Node, members: &[&ServiceSpec], services: &[StackService]) -> Option<Unfit> {
        let store = self.store;
        if node.state != NodeState::Ready {
            return Some(Unfit::Node);
        }
        if node.directories().count() + self.plan.directories.len() >= MAX_DIRECTORIES {
            return Some(Unfit::TooMany);
        }
        let protection = protect::Settings::of(store.cluster().map(|cluster| &cluster.spec.labels));
        // Each backup would contain the earlier ones.
        if protection.and_then(|settings| settings.target).is_some_and(|target| Path::new(&target.to).starts_with(path)) {
            return Some(Unfit::OfHost);
        }
        let found = match self.facts.directories.get(&(path.to_owned(), node.id)) {
            Some(Ok(found)) => found,
            Some(Err(unfit)) => return Some(*unfit),
            None => {
                self.plan.unknown_paths.insert(path.to_owned());
                return Some(Unfit::Node);
            }
        };
        let is_plain = |mount: &Mount| {
            BindOptions { create_source: false, ..mount.bind.clone() } == BindOptions::default()
                && (mount.bind.create_source || found.is_some())
                && !mount.source.contains("{{")
        };
        // As under Docker, the directory of such a volume is not created.
        let is_file = self.is_file(path, node.id) == Some(true);
        let is_bound =
            members.iter().flat_map(|spec| &spec.task.container.mounts).any(|mount| mount.bound_path() == Some(path));
        // A manager of the previous release would mount the file again, wherever the volume is.
        if is_bound && (found.is_none() || is_file) || is_file && has_previous_manager(store) {
            return Some(Unfit::NoDirectory);
        }
        let is_bound_volume = |mount: &Mount| {
            mount.kind == MountKind::Volume && path_of(mount).starts_with(path) && mount.bound_path() != Some(path)
        };
        let selected: BTreeSet<&String> =
            services[..self.selected].iter().filter(|one| one.paths.contains(path)).map(|one| &one.spec.name).collect();
        let is_planned = |name: &String| services[..self.selected].iter().any(|one| one.spec.name == *name);
        let deployed = store.services().map(|service| &service.spec).filter(|spec| !is_planned(&spec.name));
        let mut others =
            services[..self.selected].iter().map(|one| &one.spec).filter(|spec| !selected.contains(&spec.name)).chain(deployed);
        let uses_path = |spec: &ServiceSpec| {
            binds(spec, path).next().is_some()
                || spec.task.container.mounts.iter().any(|mount| mount.bound_path() == Some(path))
        };
        let is_elsewhere = |volume: &str| self.volume_nodes(volume).first().is_some_and(|holder| *holder != node.id);
        let reasons = [
            (!members.iter().flat_map(|spec| binds(spec, path)).all(is_plain), Unfit::MountOptions),
            (members.iter().flat_map(|spec| &spec.task.container.mounts).any(is_bound_volume), Unfit::MountOptions),
            (selected.is_empty() || others.any(uses_path), Unfit::OtherUser),
            (
                node.directories().any(|(_, inner)| inner.path != path && Path::new(&inner.path).starts_with(path)),
                Unfit::HasVolume,
            ),
            (members.iter().flat_map(|spec| local_volumes(spec)).any(is_elsewhere), Unfit::Separated),
        ];
        reasons.into_iter().find_map(|(applies, unfit)| applies.then_some(unfit))
    }
}
