//! Finds what the backups of a service contain, which volumes are read at one moment, and on which node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use skep_options::backup::{self, Backup};
use skep_state::Store;
use skep_types::NodeId;
use skep_types::object::{Service, Task, TaskState};
use skep_types::spec::ServiceSpec;
use skep_types::stamp::VolumeClaim;
use skep_types::template::{TemplateContext, expand};
use skep_types::volume_record::slot_name;

use crate::volume::{self, Ties, User};

/// The files of a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// The task of the service that uses the files or tied ones, or runs the command. `None` while the service is stopped, and for a removed slot.
    pub task: Option<Arc<Task>>,
    /// The node with the files.
    pub node: Option<NodeId>,
    /// The files that the managers have recorded.
    pub claim: Option<VolumeClaim>,
    /// The backups that are made at the same moment, with this one.
    pub group: BTreeSet<String>,
}

/// A slot of the service, with or without a task.
struct Slot<'a> {
    number: u64,
    task: Option<&'a Arc<Task>>,
    node: Option<NodeId>,
}

impl Slot<'_> {
    /// Returns the name of a volume without placeholders, as the node of the task sees it.
    fn volume_name(&self, store: &Store, service: &Service, name: &str) -> Option<String> {
        if !name.contains("{{") {
            return Some(name.to_owned());
        }
        let mut context = TemplateContext {
            service_id: service.id.to_string(),
            service_name: service.spec.name.clone(),
            service_labels: service.spec.labels.clone(),
            task_slot: self.number.to_string(),
            ..TemplateContext::default()
        };
        match self.node.and_then(|id| store.node(id)) {
            Some(node) => {
                context.node_id = node.id.to_string();
                context.node_hostname.clone_from(&node.description.hostname);
                context.architecture.clone_from(&node.description.architecture);
                context.os.clone_from(&node.description.os);
            }
            None if name.contains(".Node.") => return None,
            None => {}
        }
        match self.task {
            Some(task) if task.pinned => {
                (context.task_id, context.task_name, context.task_slot) =
                    (task.id.to_string(), task.container_name(), context.node_id.clone());
            }
            Some(task) => (context.task_id, context.task_name) = (task.id.to_string(), task.container_name()),
            None if name.contains(".Task.ID") || name.contains(".Task.Name") => return None,
            None => {}
        }
        expand(name, &context).ok()
    }
}

/// Returns the slots with a task, running ones first, and then those whose files the service has left.
fn slots<'a>(store: &'a Store, service: &Service) -> Vec<Slot<'a>> {
    let mut tasks: Vec<&Arc<Task>> = store.tasks_of_service(service.id).filter(|task| task.is_desired()).collect();
    // During an update with `start-first`, a slot has two tasks.
    tasks.sort_by_key(|task| (task.status.state != TaskState::Running, task.slot, task.id));
    if tasks.is_empty() {
        let left = service.volume_nodes.iter().map(|(slot, node)| Slot { number: *slot, task: None, node: Some(*node) });
        return left.chain([Slot { number: 1, task: None, node: None }]).collect();
    }
    let node = |task: &Task| task.node.or(task.home.as_ref().map(|home| home.node));
    let mut slots: Vec<Slot<'_>> =
        tasks.iter().map(|task| Slot { number: task.slot, task: Some(task), node: node(task) }).collect();
    if volume::is_numbered(store, service) {
        let removed =
            service.volume_nodes.iter().map(|(slot, _)| *slot).filter(|slot| tasks.iter().all(|task| task.slot != *slot));
        let kept = removed.filter(|slot| has_its_files(store, service, *slot));
        // The records name the nodes.
        slots.extend(kept.map(|number| Slot { number, task: None, node: None }));
    }
    slots
}

/// True if the recorded files of a slot still exist. Users delete those of a removed slot, or its node, and need no alert about that.
fn has_its_files(store: &Store, service: &Service, slot: u64) -> bool {
    store.volume_names(service, slot).iter().filter_map(|name| store.volume(name)).all(|record| {
        record.claim.files.origin().is_some() && store.node(record.holder).is_some() && !volume::is_missing(store, record)
    })
}

/// True if the label of a volume declines backups, or those of all its services do.
#[must_use]
pub fn is_left_out(store: &Store, name: &str) -> bool {
    let users = volume::users(store, name);
    let has_label = |User { service, slot }: &User| {
        let mut names = backup::left_out(&service.spec.task.container);
        names.any(|own| slot_name(&service.spec, &service.id.to_string(), own, *slot, "").is_some_and(|own| own == name))
    };
    // A job, such as a migration, has a say about the volume of a service only through a label of its own.
    let has_service = users.iter().any(|user| !user.service.spec.mode.is_job());
    let has_say = |spec: &&ServiceSpec| !has_service || !spec.mode.is_job() || spec.labels.contains_key(backup::BACKUP);
    let mut specs = users.iter().map(|user| &user.service.spec).filter(has_say);
    users.iter().any(has_label) || !users.is_empty() && specs.all(|spec| backup::is_off(&spec.labels))
}

/// Returns the tied volumes that a node holds in directories of Skep, except those that are left out. They are backed up and restored together.
#[must_use]
pub fn held_with(store: &Store, ties: &Ties, holder: NodeId) -> BTreeSet<String> {
    let mut names = ties.held_by(store, holder);
    names.retain(|name| {
        let reported = store.node(holder).and_then(|node| node.volume(name));
        // A job that has never run has not created its volume.
        let is_new = |name| store.volume(name).is_some_and(|record| record.claim.files.origin().is_none());
        !reported.is_some_and(|volume| volume.has_options || (volume.files.is_none() && is_new(name)))
            && !is_left_out(store, name)
    });
    names
}

/// Returns the backups of a service at present, by their name in the target.
#[must_use]
pub fn sources(store: &Store, service: &Service, settings: &Backup) -> BTreeMap<String, Source> {
    let slots = slots(store, service);
    if settings.dump.is_some() {
        // The command needs a container.
        let task = slots.first().and_then(|slot| slot.task).cloned();
        let node = task.as_ref().filter(|task| task.status.state == TaskState::Running).and_then(|task| task.node);
        let name = backup::dump_name(&service.spec.name);
        return [(name.clone(), Source { task, node, claim: None, group: [name].into() })].into();
    }
    let mut found: BTreeMap<String, Source> = BTreeMap::new();
    for slot in slots {
        let spec = slot.task.and_then(|task| store.revision(service.id, task.revision));
        let container = spec.map_or(&service.spec.task.container, |spec| &spec.container);
        let is_pinned = slot.task.is_some_and(|task| task.pinned);
        let recorded = if is_pinned { BTreeSet::new() } else { store.volume_names(service, slot.number) };
        let mut own = BTreeMap::new();
        for name in backup::saved(container).filter_map(|name| slot.volume_name(store, service, name)) {
            match store.volume(&name).filter(|_| recorded.contains(&name)) {
                Some(record) => {
                    let tied = held_with(store, &volume::tied(store, [name.clone()]), record.holder);
                    let is_saved = tied.contains(&name) || !is_left_out(store, &name);
                    for name in tied.into_iter().chain(is_saved.then_some(name)) {
                        let claim = store.volume(&name).map(|record| record.claim.clone());
                        own.insert(name, (Some(record.holder), claim));
                    }
                }
                // The service has never had a task.
                None if slot.task.is_none() && slot.node.is_none() => {}
                None => drop(own.entry(name).or_insert((slot.node, None))),
            }
        }
        let names: Vec<String> = own.keys().cloned().collect();
        for (name, (node, claim)) in own {
            found.entry(name).or_insert_with(|| Source { task: slot.task.cloned(), node, claim, group: BTreeSet::new() });
        }
        join(&mut found, &names);
    }
    found
}

/// Puts volumes that one task uses, and all that share a group with them, into one group for each node.
fn join(found: &mut BTreeMap<String, Source>, names: &[String]) {
    let others = names.iter().filter_map(|name| found.get(name)).flat_map(|source| &source.group);
    let all: BTreeSet<String> = others.chain(names).cloned().collect();
    let nodes: BTreeMap<&String, Option<NodeId>> = all.iter().filter_map(|name| Some((name, found.get(name)?.node))).collect();
    for (name, node) in &nodes {
        let group = nodes.iter().filter(|(_, other)| *other == node).map(|(name, _)| (*name).clone()).collect();
        found.entry((*name).clone()).and_modify(|source| source.group = group);
    }
}
