//! The users of a volume. Services that share a volume are tied: they run on its holder, and move and fail over together.
//! So do the other services of their [groups](crate::group).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use skep_options::volume::{is_required, requests_protection};
use skep_options::{VOLUME_WAIT, main_service};
use skep_state::Store;
use skep_types::object::{Node, Service, SlotKey, Task};
use skep_types::{NodeId, ServiceId};

use crate::constraint::fits_all;
use crate::group;

/// A slot of a service that mounts a volume, or is in a group with one that does. It may have no task at present.
#[derive(Debug, Clone)]
pub struct User {
    /// The service.
    pub service: Arc<Service>,
    /// The slot.
    pub slot: u64,
}

impl User {
    /// Returns the first constraint of the service that excludes a node.
    #[must_use]
    pub fn excludes(&self, node: &Node) -> Option<&String> {
        let mut constraints = self.service.spec.task.placement.constraints.iter();
        constraints.find(|constraint| !fits_all(std::slice::from_ref(*constraint), node))
    }

    /// The tasks of the slot that should be running and have not ended.
    pub fn tasks<'a>(&self, store: &'a Store) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        let tasks = store.tasks_of_slot(self.service.id, SlotKey::number(self.slot));
        tasks.filter(|task| task.is_desired() && !task.status.state.is_terminal())
    }
}

/// Volumes that stay together, with their users.
#[derive(Debug, Clone, Default)]
pub struct Ties {
    /// Names of the volumes. Some may have no record yet.
    pub volumes: BTreeSet<String>,
    /// The users, ordered by service.
    pub users: Vec<User>,
}

impl Ties {
    /// Returns the volumes that a node holds.
    #[must_use]
    pub fn held_by(&self, store: &Store, node: NodeId) -> BTreeSet<String> {
        self.volumes.iter().filter(|name| is_held(store, name, node)).cloned().collect()
    }

    /// True if the constraints of all users permit a node.
    #[must_use]
    pub fn fit(&self, node: &Node) -> bool {
        self.users.iter().all(|user| user.excludes(node).is_none())
    }
}

/// Returns the volumes whose records apply to a task, including those of its group. A member without volumes only follows its main task.
pub(crate) fn names_of(store: &Store, task: &Task) -> BTreeSet<String> {
    match store.service(task.service).zip(store.revision(task.service, task.revision)) {
        Some((service, spec)) if !task.pinned => {
            let mut all = store.names_in(service, &spec.container, task.slot);
            if !all.is_empty() || main_service(&service.spec).is_none() {
                all.extend(group::partners(store, service).into_iter().flat_map(|other| store.volume_names(other, task.slot)));
            }
            all
        }
        _ => BTreeSet::new(),
    }
}

/// Returns the users of a volume, except for one service.
pub(crate) fn other_users(store: &Store, name: &str, except: Option<ServiceId>) -> Vec<User> {
    store.volume_users(name, except).into_iter().map(|(service, slot)| User { service: Arc::clone(service), slot }).collect()
}

/// Returns the users of a volume.
#[must_use]
pub fn users(store: &Store, name: &str) -> Vec<User> {
    other_users(store, name, None)
}

/// Returns a user, and the same slot of the other services of its group.
pub(crate) fn with_group(store: &Store, user: User) -> Vec<User> {
    let (partners, slot) = (group::partners(store, &user.service), user.slot);
    partners.into_iter().map(|other| User { service: Arc::clone(other), slot }).chain([user]).collect()
}

/// Returns some volumes with their users, the other volumes of these users, and so on.
#[must_use]
pub fn tied(store: &Store, volumes: impl IntoIterator<Item = String>) -> Ties {
    let mut open: Vec<String> = volumes.into_iter().collect();
    let (mut volumes, mut found) = (BTreeSet::new(), BTreeMap::new());
    while let Some(name) = open.pop() {
        if !volumes.insert(name.clone()) {
            continue;
        }
        for user in users(store, &name).into_iter().flat_map(|user| with_group(store, user)) {
            found.entry((user.service.id, user.slot)).or_insert_with(|| {
                open.extend(store.volume_names(&user.service, user.slot));
                user
            });
        }
    }
    Ties { volumes, users: found.into_values().collect() }
}

/// True if a node is the holder of a volume.
pub(crate) fn is_held(store: &Store, volume: &str, node: NodeId) -> bool {
    store.volume(volume).is_some_and(|record| record.holder == node)
}

/// Returns how long a task with these volumes waits for their holder. `None` means without limit. The volumes may be those of its group.
pub(crate) fn wait(service: &Service, volumes: &BTreeSet<String>) -> Option<Duration> {
    let own = skep_options::volume::wait(service)?;
    (service.spec.labels.contains_key(VOLUME_WAIT) || volumes.is_empty()).then_some(own)
}

/// True if a new service has only the name of a volume in common with its `others` users, as the members of a database cluster that are
/// bound to different nodes: none of `nodes` suits all of them, and none has requested a protection. After an update, the files may be its own.
pub fn is_namesake<'a>(service: &Service, others: &[&Service], mut nodes: impl Iterator<Item = &'a Node>) -> bool {
    let users = || others.iter().copied().chain([service]);
    service.revision == 1
        && !others.is_empty()
        && !users().any(|user| requests_protection(&user.spec.labels))
        && !nodes.any(|node| users().all(|user| fits_all(&user.spec.task.placement.constraints, node)))
}

/// Returns the volumes of a node for which a service would wait, each with the name of one. It need not have a task at present.
/// Those without a service have the current files of a directory on another node.
#[must_use]
pub fn needed_on(store: &Store, node: NodeId) -> BTreeMap<String, Option<String>> {
    // The files on a disk that fails may still be readable.
    let is_needed = |name: &&String| {
        super::has_intact(store, name) || store.node(node).is_some_and(|node| !node.has_working_disks([*name]))
    };
    let intact = store.node(node).into_iter().flat_map(|node| node.volumes.keys()).filter(is_needed);
    let with_user = |name: &String| {
        let user = users(store, name).into_iter().find(|user| is_required(&user.service) && !user.service.is_hidden());
        let is_directory = store.nodes_with_volume(name).any(|(node, _)| node.directory(name).is_some());
        (user.is_some() || is_directory).then(|| (name.clone(), user.map(|user| user.service.spec.name.clone())))
    };
    // Files that were restored for a stopped service get their record with its next task.
    let reported = store.node(node).into_iter().flat_map(|node| &node.description.volumes).flat_map(|volumes| &volumes.by_name);
    let restored = reported.clone().filter(|(name, volume)| super::locate::is_restored(volume) && store.volume(name).is_none());
    // Any of these may be the newest ones.
    let undecided = reported.filter(|(name, volume)| super::has_files(volume) && super::is_unconfirmed(store, name));
    intact.chain(restored.chain(undecided).map(|(name, _)| name)).filter_map(with_user).collect()
}
