//! Finds the nodes with the paths of services. Writable directories become volumes, and the users of other paths are tied to their node
//! with a constraint. Placement itself keeps groups and the replicas that share a volume together: for these, only their constraints are
//! checked.

mod bound;
mod copies;
mod directories;
mod host;
mod loopback;
mod search;
mod users;

use std::collections::{BTreeMap, BTreeSet};

use skep_options::volume::has_one_copy;
use skep_options::{GROUP, VOLUME_SHARED};
use skep_state::Store;
use skep_types::NodeId;
use skep_types::object::{Service, TaskState};
use skep_types::spec::{Placement, ServiceSpec};
use skep_types::stack_plan::{FileFacts, NodeFiles, Notice, Obstacle, PlacementCause, StackPlan, StackService};

pub use self::directories::simulate_adoption;
pub(crate) use self::host::host_need;
use self::search::FoundFiles;
use self::users::{FileUsers, local_volumes, shares_volume};
use crate::constraint::admits;

/// Adds the volumes and constraints to the services, and their causes to the plan. The first `selected` services are deployed.
pub(super) fn plan(store: &Store, facts: &FileFacts, services: &mut [StackService], selected: usize, plan: &mut StackPlan) {
    let volumes = &bound::names(store, facts, services);
    let preferred = services.iter().any(|service| host::uses_engine(&service.spec)).then_some(facts.manager);
    let mut finder = NodeFinder { store, facts, volumes, selected, preferred, plan };
    finder.use_existing(services);
    finder.forward_loopback(services);
    finder.copy_files(services);
    finder.check_groups(services);
    finder.check_new_volumes(services);
    for users in users::find(services) {
        finder.tie(&users, services);
    }
    finder.follow_addresses(services);
    finder.share_host(services);
    follow_volumes(services);
    finder.prefer_managers(services);
}

pub(super) fn names_node(spec: &ServiceSpec) -> bool {
    spec.task.placement.pin().is_some()
}

/// Ties a service to a node, unless the files or its group choose one. Returns whether it did.
fn add_tie(spec: &mut ServiceSpec, node: NodeId) -> bool {
    let is_free = !names_node(spec) && !spec.labels.contains_key(GROUP);
    if is_free {
        spec.task.placement.constraints.push(Placement::tie_to(node));
    }
    is_free
}

/// Passes ties on to the services with the same volumes. One that starts first would otherwise create them on another node.
fn follow_volumes(services: &mut [StackService]) {
    let mut specs: Vec<&mut ServiceSpec> =
        services.iter_mut().map(|service| &mut service.spec).filter(|spec| has_one_copy(spec)).collect();
    let mut open: Vec<usize> = (0..specs.len()).collect();
    while let Some(position) = open.pop() {
        let Some(node) = specs[position].task.placement.tie() else { continue };
        let volumes: BTreeSet<String> = local_volumes(specs[position]).map(str::to_owned).collect();
        for (other, spec) in specs.iter_mut().enumerate() {
            if local_volumes(spec).any(|volume| volumes.contains(volume)) && add_tie(spec, node) {
                open.push(other);
            }
        }
    }
}

fn keys(services: &[&StackService]) -> Vec<String> {
    services.iter().map(|service| service.key.clone()).collect()
}

/// Chooses the nodes for the services of a stack.
struct NodeFinder<'a> {
    store: &'a Store,
    facts: &'a FileFacts,
    /// The paths that may become volumes, each with its name.
    volumes: &'a BTreeMap<String, String>,
    /// Number of the services that are deployed. The others follow them.
    selected: usize,
    /// The node for new files. A user of the engine's socket stays on managers, and others may share its volumes.
    preferred: Option<NodeId>,
    plan: &'a mut StackPlan,
}

impl<'a> NodeFinder<'a> {
    /// Refuses a main service whose constraints no node meets. They include those of its members.
    fn check_groups(&mut self, services: &[StackService]) {
        let members: Vec<_> = services.iter().filter_map(|one| Some((one.spec.labels.get(GROUP)?, one))).collect();
        for main in services {
            let name = &main.spec.name;
            let members: Vec<_> = members.iter().filter(|(group, _)| *group == name).map(|(_, member)| *member).collect();
            let constraints = &main.spec.task.placement.constraints;
            if !members.is_empty() && constraints.len() > 1 && self.choose(&[main]).is_none() {
                let obstacle = Obstacle::NoNodeForGroup { members: keys(&members), constraints: constraints.clone() };
                self.plan.obstacles.push((name.clone(), obstacle));
            }
            let causes = members.iter().map(|member| (member.spec.name.clone(), PlacementCause::Group(name.clone())));
            self.plan.placements.extend(causes);
        }
    }

    /// Refuses a service that cannot run where its volume gets its first files.
    fn check_new_volumes(&mut self, services: &[StackService]) {
        let FileFacts { manager, filled, .. } = self.facts;
        for service in services.iter().filter(|service| !service.spec.mode.is_global()) {
            if let Some(volume) = local_volumes(&service.spec).find(|name| filled.contains(*name))
                && !self.fits(&[service], *manager)
            {
                let obstacle = Obstacle::ExcludesNewVolume { node: self.hostname(*manager), volume: volume.to_owned() };
                self.plan.obstacles.push((service.spec.name.clone(), obstacle));
            }
        }
    }

    fn tie(&mut self, users: &FileUsers, services: &mut [StackService]) {
        let members: Vec<&StackService> = users.services.iter().map(|position| &services[*position]).collect();
        let has_paths = users.files.iter().any(|files| matches!(files, NodeFiles::Path(_)));
        // The files of such a volume follow new constraints.
        let has_record = |old: &&Service| shares_volume(&old.spec) && old.spec.labels.contains_key(VOLUME_SHARED);
        let is_recorded = self.deployed(users, &members).iter().any(has_record);
        let found = if is_recorded && !has_paths { Ok(None) } else { self.node_of(users, &members) };
        let node = match found {
            Ok(node) => node,
            Err(obstacle) => return self.plan.obstacles.push((members[0].spec.name.clone(), obstacle)),
        };
        let mut files = users.list();
        files.retain(|files| !matches!((files, node), (NodeFiles::Path(path), Some(node)) if self.adopt(path, node, services)));
        let has_paths = files.iter().any(|files| matches!(files, NodeFiles::Path(_)));
        for position in &users.services {
            let spec = &mut services[*position].spec;
            if shares_volume(spec) && (is_recorded || node.is_some()) {
                spec.labels.insert(VOLUME_SHARED.to_owned(), "true".to_owned());
                self.plan.placements.push((spec.name.clone(), PlacementCause::SharedVolume));
                if (1..spec.mode.replicas()).contains(&spec.task.placement.max_replicas) {
                    let volume = local_volumes(spec).next().unwrap_or_default().to_owned();
                    self.plan.obstacles.push((spec.name.clone(), Obstacle::CrowdedVolume(volume)));
                }
            }
            if let Some(node) = node.filter(|_| has_paths) {
                add_tie(spec, node);
                let cause = PlacementCause::Files(self.hostname(node), files.clone());
                self.plan.placements.push((spec.name.clone(), cause));
            }
        }
    }

    /// Returns the node for the users of some files. `None` if their tasks use the files of several nodes already, or only read what all
    /// nodes have.
    fn node_of(&mut self, users: &FileUsers, members: &[&StackService]) -> Result<Option<NodeId>, Obstacle> {
        let no_node = || Obstacle::NoCommonNode(keys(members), users.list());
        if members.iter().any(|service| names_node(&service.spec)) {
            let node = self.choose(members);
            // The plan names the tasks of a single service that will wait.
            return if node.is_none() && members.len() > 1 { Err(no_node()) } else { Ok(node) };
        }
        let is_written = members.iter().any(|service| users.is_written_by(&service.spec));
        let deployed = self.deployed(users, members);
        let mut known: BTreeSet<NodeId> = deployed.iter().filter_map(|old| old.spec.task.placement.tie()).collect();
        let copied = deployed.iter().flat_map(|old| old.spec.task.container.copied_files());
        known.extend(copied.filter(|file| users.files.contains(&NodeFiles::Path(file.path.clone()))).map(|file| file.node));
        if known.is_empty() && !deployed.is_empty() {
            if !is_written {
                return Ok(None);
            }
            known = deployed.iter().flat_map(|old| self.running_on(old)).collect();
        }
        if known.len() > 1 {
            let notice = Notice::SplitFiles(self.hostnames(&known), users.list());
            self.plan.notices.push((members[0].spec.name.clone(), notice));
            return Ok(None);
        }
        if known.is_empty() {
            let Some(FoundFiles { nodes, is_everywhere }) = self.search(users, members)? else { return Ok(None) };
            if is_everywhere && !is_written {
                return Ok(None);
            }
            known = nodes;
        }
        let fitting: BTreeSet<NodeId> = known.iter().copied().filter(|node| self.fits(members, *node)).collect();
        match (known.len(), fitting.len()) {
            (0, _) => self.choose(members).map(Some).ok_or_else(no_node),
            (_, 1) => Ok(fitting.first().copied()),
            // A node that is down or drained fits no task, but still has the files.
            (1, _) if !known.iter().any(|node| self.is_usable(*node)) => Ok(known.first().copied()),
            (_, 0) => Err(Obstacle::ExcludesFiles(self.hostnames(&known), users.list())),
            _ => Err(Obstacle::AmbiguousFiles(self.hostnames(&fitting), users.list())),
        }
    }

    /// Returns the members that use the files already.
    fn deployed(&self, users: &FileUsers, members: &[&StackService]) -> Vec<&'a Service> {
        let store = self.store;
        let all = members.iter().filter_map(|service| store.service_by_name(&service.spec.name)).map(|old| &**old);
        all.filter(|old| old.spec.task.container.mounts.iter().any(|mount| users.contains(mount))).collect()
    }

    fn running_on(&self, service: &Service) -> Vec<NodeId> {
        let tasks = self.store.tasks_of_service(service.id).filter(|task| task.revision == service.revision);
        tasks.filter(|task| task.status.state == TaskState::Running).filter_map(|task| task.node).collect()
    }

    fn is_usable(&self, node: NodeId) -> bool {
        self.store.node(node).is_some_and(|node| node.accepts_tasks())
    }

    /// True if a node can run all of these services.
    fn fits(&self, members: &[&StackService], node: NodeId) -> bool {
        let node = self.store.node(node).filter(|node| node.accepts_tasks());
        node.is_some_and(|node| members.iter().all(|service| admits(&service.spec.task, node)))
    }

    /// Returns a node for services without files: the one that the user has seen, the preferred one, or else the one with the fewest tasks.
    fn choose(&self, members: &[&StackService]) -> Option<NodeId> {
        let shown = members.iter().filter_map(|service| service.shown_node);
        shown.chain(self.preferred).chain(self.store.ranked().map(|(_, node)| node)).find(|node| self.fits(members, *node))
    }

    fn hostname(&self, id: NodeId) -> String {
        self.store.node(id).map_or_else(|| id.to_string(), |node| node.description.hostname.clone())
    }

    fn hostnames(&self, nodes: &BTreeSet<NodeId>) -> Vec<String> {
        let mut names: Vec<String> = nodes.iter().map(|node| self.hostname(*node)).collect();
        names.sort_unstable();
        names
    }
}
