//! Compares the backup of a swarm with the tables, and plans what is missing. Existing objects and files are never replaced.

use std::collections::BTreeSet;
use std::path::Path;

use skep_options::migrations;
use skep_state::Store;
use skep_types::history::STACK_LABEL;
use skep_types::path::is_system;
use skep_types::recovery::{
    Difference, END_REHEARSAL, RecoveredObject, RecoveredVolume, RecoveryPlan, RecoveryRequest, RecoveryStep, SavedService,
    SavedStack, SwarmBackup, VolumeBackups,
};
use skep_types::spec::{Labels, MountKind, ServiceSpec};
use skep_types::stack::LOOPBACK_LABEL;
use skep_types::stamp::VolumeFiles;
use skep_types::stored_backup::StoredBackup;
use skep_types::{NetworkId, NodeId, OriginId};

use super::confine::is_elsewhere;
use super::nodes::{Successors, node_with};
use crate::{protection, stack, volume};

/// Returns the work that is left. `backup` describes `saved`, and `here` is the manager that has the request.
///
/// # Errors
/// The reason why the stacks cannot come back on this swarm.
pub fn plan(
    store: &Store,
    saved: &SwarmBackup,
    backup: StoredBackup,
    request: &RecoveryRequest,
    here: NodeId,
) -> Result<RecoveryPlan, String> {
    if let Some(name) = request.stacks.iter().find(|name| !saved.stacks.contains_key(*name)) {
        let all: Vec<&str> = saved.stacks.keys().map(String::as_str).collect();
        return Err(format!("the backup has no stack {name}, only: {}. For an earlier backup, add --at", all.join(", ")));
    }
    if let Some(name) = request.volume_origins.keys().find(|name| !saved.volumes.contains_key(*name)) {
        return Err(format!("--origin names {name}, which is not a volume in the backup: correct the name"));
    }
    let stacks: Vec<(&String, &SavedStack)> =
        saved.stacks.iter().filter(|(name, _)| request.stacks.is_empty() || request.stacks.contains(*name)).collect();
    let mut planner = Planner { store, saved, nodes: Successors::choose(store, saved, here), plan: RecoveryPlan::default() };
    planner.plan.objects.extend(rehearsal(store, backup.origin, request.replaces)?);
    planner.plan.backup = backup;
    planner.add_objects(&stacks);
    let services = stacks.iter().flat_map(|(_, stack)| &stack.services);
    // Later, the recovery itself may have started a service with an empty volume.
    let has_begun = request.step != RecoveryStep::Plan || super::is_rehearsal(store);
    for name in services.flat_map(|service| &service.volumes).collect::<BTreeSet<_>>() {
        if request.replaces && !has_begun {
            refuse_rehearsed(store, saved, name)?;
        }
        planner.add_volume(name, has_begun)?;
    }
    if !request.replaces {
        // Its files would stay on the host, and be in the way of the real ones.
        planner.plan.volumes.values_mut().for_each(|volume| volume.directory = None);
    }
    for (name, stack) in &stacks {
        planner.add_stack(name, stack, !request.replaces);
    }
    let Planner { mut plan, .. } = planner;
    let incomplete = stacks.iter().filter(|(name, _)| plan.stacks.get(*name).is_some_and(|missing| !missing.is_empty()));
    plan.images = super::images(incomplete.map(|(_, stack)| *stack));
    let others = saved.others.iter().filter(|name| request.stacks.is_empty() && store.service_by_name(name).is_none());
    plan.differences.extend(others.map(|name| (name.clone(), Difference::NoStack)));
    let left =
        saved.stacks.keys().filter(|name| !plan.stacks.contains_key(*name) && store.services_of_stack(name).next().is_none());
    let left: Vec<_> = left.filter(|_name| request.replaces).map(|name| (name.clone(), Difference::NotChosen)).collect();
    plan.differences.extend(left);
    Ok(plan)
}

/// Returns the object that makes a swarm a rehearsal. One with services of its own keeps their backups, certificates and schedules.
fn rehearsal(store: &Store, origin: OriginId, replaces: bool) -> Result<Option<RecoveredObject>, String> {
    let state = super::state(store);
    match store.visible_services().next() {
        Some(_) if replaces && state.is_trial => {
            Err(format!("this swarm is a rehearsal, with the versions and data of its tests. {END_REHEARSAL}"))
        }
        service if service.is_none() || state.rehearses.is_some() => {
            Ok(Some(RecoveredObject::Rehearsal { origin, is_trial: !replaces }))
        }
        Some(service) if !replaces => Err(format!(
            "a rehearsal would stop the backups and schedules of this swarm, which runs {}: use a host without services",
            service.spec.name
        )),
        _ => Ok(None),
    }
}

/// Fails if a swarm that has never made backups has only restored files of a volume. The tests of a rehearsal may have changed them.
fn refuse_rehearsed(store: &Store, saved: &SwarmBackup, name: &str) -> Result<(), String> {
    let Some(own) = saved.volumes.get(name).and_then(|volume| volume.origin) else { return Ok(()) };
    let origins = || store.nodes_with_volume(name).filter_map(|(node, volume)| Some((node.id, volume.files?.stamp.origin)));
    let is_new = super::state(store).stacks.is_none() && store.visible_services().next().is_none();
    match origins().find(|(_, origin)| own.is_related(*origin)) {
        Some((node, _)) if is_new && origins().all(|(_, origin)| origin != own) => {
            let node = store.node_name(node);
            Err(format!(
                "{node} has files of {name} that a rehearsal or another restore has left. Remove them with skep volume rm --node \
                 {node} {name}, and try again"
            ))
        }
        _ => Ok(()),
    }
}

struct Planner<'a> {
    store: &'a Store,
    saved: &'a SwarmBackup,
    nodes: Successors,
    plan: RecoveryPlan,
}

impl Planner<'_> {
    fn add_objects(&mut self, stacks: &[(&String, &SavedStack)]) {
        let Self { store, saved, nodes, plan } = self;
        let specs = || stacks.iter().flat_map(|(_, stack)| &stack.services).map(|service| &service.spec);
        let is_selected =
            |labels: &Labels| labels.get(STACK_LABEL).is_none_or(|own| stacks.iter().any(|(name, _)| *name == own));
        plan.objects.extend(nodes.labels(store).map(|(node, labels)| RecoveredObject::Labels(node, labels)));
        let used: BTreeSet<_> = specs().flat_map(|spec| &spec.task.networks).map(|network| network.target).collect();
        for network in saved.networks.iter().filter(|one| is_selected(&one.spec.labels) || used.contains(&one.id)) {
            if store.network_by_name(&network.spec.name).is_none() {
                plan.objects.push(RecoveredObject::Network(network.clone()));
            }
        }
        let used: BTreeSet<_> = specs().flat_map(stack::named_by).collect();
        for file in
            saved.files.iter().filter(|one| is_selected(&one.spec.labels) || used.contains(&(one.spec.kind, &one.spec.name)))
        {
            match store.file_by_name(file.spec.kind, &file.spec.name) {
                None => plan.objects.push(RecoveredObject::File(file.clone())),
                Some(own) if own.spec.data == file.spec.data || own.is_managed() => {}
                Some(_) => plan.differences.push((file.spec.name.clone(), Difference::OtherContent(file.spec.kind))),
            }
        }
        plan.objects.push(RecoveredObject::Entry(saved.issuer.clone(), saved.trusted_proxies.clone()));
        plan.objects.extend(saved.sites.iter().cloned().map(RecoveredObject::Site));
        plan.objects.extend(stacks.iter().filter_map(|(_, stack)| stack.versions.clone()).map(RecoveredObject::Versions));
    }

    fn add_volume(&mut self, name: &str, has_begun: bool) -> Result<(), String> {
        let store = self.store;
        let Some(saved) = self.saved.volumes.get(name) else { return Ok(()) };
        let has_backups = matches!(saved.backups, VolumeBackups::OfSwarm | VolumeBackups::Own { .. });
        // The origin is missing if the stacks were saved before the node had reported the new volume.
        let is_restored =
            |files: VolumeFiles| saved.origin.map_or(files.installed.is_some(), |own| own.is_related(files.stamp.origin));
        // A backup can be empty.
        if let Some((node, _)) = store.nodes_with_volume(name).find(|(_, volume)| volume.files.is_some_and(is_restored)) {
            // They may be the newest files, from a disk that has survived, or those of an earlier rehearsal.
            let state = super::state(store);
            if (state.rehearses.is_none() || state.is_trial) && volume::users(store, name).is_empty() {
                self.plan.differences.push((
                    name.to_owned(),
                    Difference::OtherFiles(store.node_name(node_with(store, name).unwrap_or(node.id))),
                ));
            }
            return Ok(());
        }
        // A user has deleted the directory of a removed stack.
        let is_gone = |node: &NodeId| {
            let reported = store.node(*node).and_then(|node| node.volume(name));
            reported.is_some_and(|found| !volume::has_files(&found))
                && store.volume(name).is_some_and(|record| volume::is_missing(store, record))
                && volume::users(store, name).is_empty()
        };
        let difference = match (node_with(store, name).filter(|node| !is_gone(node)), &saved.backups) {
            (Some(_), _) if !has_backups || saved.origin.is_none() => return Ok(()),
            (Some(node), _) if has_begun || volume::users(store, name).is_empty() => {
                Difference::OtherFiles(store.node_name(node))
            }
            (Some(node), _) => {
                return Err(format!(
                    "services use other files under the name {name} on {}. Remove them with skep stack rm --wait STACK and skep volume rm \
                     {name}, and try again",
                    store.node_name(node)
                ));
            }
            (None, VolumeBackups::None) => Difference::Empty,
            (None, VolumeBackups::Dumps(dumps)) => Difference::OnlyDumps(dumps.clone()),
            (None, VolumeBackups::OfSwarm | VolumeBackups::Own { .. }) => {
                let beside = saved.group.iter().find_map(|other| self.nodes.get(node_with(store, other)?));
                let node = beside.or(self.nodes.of(saved.node)).ok_or("no node accepts tasks: see skep node ls")?;
                let hostname = node.description.hostname.clone();
                let volume = RecoveredVolume { node: node.id, hostname, directory: saved.directory.clone(), backup: None };
                self.plan.volumes.insert(name.to_owned(), volume);
                return Ok(());
            }
        };
        self.plan.differences.push((name.to_owned(), difference));
        Ok(())
    }

    /// Returns a network of a service whose packets bypass the rules that confine a rehearsal.
    fn unconfined_network(&self, spec: &ServiceSpec) -> Option<String> {
        spec.task.networks.iter().find_map(|attachment| {
            if attachment.target == NetworkId::HOST {
                return attachment.target.predefined_name().map(str::to_owned);
            }
            let network = &self.saved.networks.iter().find(|network| network.id == attachment.target)?.spec;
            network.each_host.as_ref().is_some_and(|local| local.driver != "bridge").then(|| network.name.clone())
        })
    }

    fn add_stack(&mut self, name: &str, saved: &SavedStack, is_trial: bool) {
        let store = self.store;
        let mut left_out = BTreeSet::new();
        for service in &saved.services {
            if is_trial && let Some(network) = self.unconfined_network(&service.spec) {
                left_out.insert(service.spec.name.as_str());
                self.plan.differences.push((service.spec.name.clone(), Difference::Unconfined(network)));
            } else if is_trial {
                for mount in service.spec.task.container.mounts.iter().filter(|mount| is_elsewhere(mount)) {
                    let empty = (mount.source.clone(), Difference::Empty);
                    if !mount.source.is_empty() && !self.plan.differences.contains(&empty) {
                        self.plan.differences.push(empty);
                    }
                }
            }
        }
        let is_missing = |name: &str| store.service_by_name(name).is_none() && !left_out.contains(name);
        let mut missing = Vec::new();
        for old in saved.services.iter().filter(|old| is_missing(&old.spec.name)) {
            let mut spec = old.spec.clone();
            migrations::take_added(&mut spec.labels);
            // A label of its own can depend on those of the lost swarm's settings, which a rehearsal does not have.
            if protection::options(store, &spec).errors().next().is_some() {
                spec.labels.clone_from(&old.spec.labels);
            }
            self.use_own_objects(&mut spec);
            self.place(old, &mut spec);
            // A failed deploy keeps its services only if it has created all of them, so the existing ones are no part of it.
            let after = old.after.iter().filter(|other| is_missing(&other.service)).cloned().collect();
            missing.push(SavedService { spec, after, ..old.clone() });
        }
        self.plan.stacks.insert(name.to_owned(), missing);
    }

    /// Gives a spec the IDs of objects that this swarm has created under the same names.
    fn use_own_objects(&self, spec: &mut ServiceSpec) {
        for attachment in &mut spec.task.networks {
            let saved = self.saved.networks.iter().find(|network| network.id == attachment.target);
            attachment.target =
                saved.and_then(|one| self.store.network_by_name(&one.spec.name)).map_or(attachment.target, |own| own.id);
        }
        for file in &mut spec.task.container.files {
            file.id = self.store.file_by_name(file.kind, &file.name).map_or(file.id, |own| own.id);
        }
    }

    fn place(&mut self, old: &SavedService, spec: &mut ServiceSpec) {
        let Self { store, nodes, plan, .. } = self;
        if !old.is_excluded {
            let with_files = |name: &String| node_with(store, name).or(plan.volumes.get(name).map(|volume| volume.node));
            let node = old.volumes.iter().find_map(|name| nodes.get(with_files(name)?));
            let node = node.or(old.node.and_then(|former| nodes.of(Some(former))));
            let removed = nodes.fit(&mut spec.task.placement.constraints, node);
            plan.differences.extend(removed.into_iter().map(|one| (spec.name.clone(), Difference::Constraint(one))));
        }
        if let Some(node) = spec.loopback_node().and_then(|former| nodes.of(Some(former))) {
            spec.labels.insert(LOOPBACK_LABEL.to_owned(), node.id.to_string());
        }
        let copied: Vec<String> = spec.task.container.copied_files().map(|file| file.path).collect();
        let binds = spec.task.container.mounts.iter_mut().filter(|mount| mount.kind == MountKind::Bind);
        for mount in binds.filter(|mount| !is_system(Path::new(&mount.source)) && !copied.contains(&mount.source)) {
            // The task must not start with an empty directory.
            mount.bind.create_source = false;
            plan.differences.push((spec.name.clone(), Difference::Path(mount.source.clone())));
        }
    }
}
