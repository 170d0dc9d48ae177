//! Finds the nodes that have files before any task has used them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use skep_types::NodeId;
use skep_types::object::NodeState;
use skep_types::spec::Mount;
use skep_types::stack_plan::{NodeFiles, Obstacle, PathFact, StackService};

use super::NodeFinder;
use super::users::{FileUsers, path_of};

/// The result of a search.
pub(super) struct FoundFiles {
    /// The nodes that have some of the files.
    pub(super) nodes: BTreeSet<NodeId>,
    /// Each node has files at all paths, or none has.
    pub(super) is_everywhere: bool,
}

impl<'a> NodeFinder<'a> {
    /// Returns `None` if the nodes must describe a path first.
    pub(super) fn search(&mut self, users: &FileUsers, members: &[&StackService]) -> Result<Option<FoundFiles>, Obstacle> {
        let facts = self.facts;
        let mut found = FoundFiles { nodes: BTreeSet::new(), is_everywhere: true };
        let mut is_complete = true;
        for files in &users.files {
            let nodes = match files {
                NodeFiles::Volume(name) if facts.filled.contains(name) => vec![facts.manager],
                NodeFiles::Volume(name) => self.volume_nodes(name),
                NodeFiles::Path(path) if facts.project.as_ref().is_some_and(|project| Path::new(path).starts_with(project)) => {
                    vec![facts.manager]
                }
                NodeFiles::Path(path) => {
                    if let Some(answers) = self.answers(path)? {
                        // An empty directory beside a filled one is probably a mount point.
                        let is_filled = |(_, fact): &(NodeId, &PathFact)| matches!(fact, PathFact::Filled { .. });
                        found.is_everywhere &=
                            answers.iter().all(is_filled) || answers.iter().all(|(_, fact)| **fact == PathFact::Empty);
                        found.nodes.extend(self.path_nodes(path, &answers, members));
                    } else {
                        self.plan.unknown_paths.insert(path.clone());
                        is_complete = false;
                    }
                    continue;
                }
            };
            found.is_everywhere = false;
            found.nodes.extend(nodes);
        }
        Ok(is_complete.then_some(found))
    }

    /// Returns the holder of a volume, or without a record all nodes that report files of it.
    pub(super) fn volume_nodes(&self, name: &str) -> Vec<NodeId> {
        if let Some(directory) = self.plan.directories.iter().find(|directory| directory.volume == name) {
            return vec![directory.node];
        }
        if let Some(holder) = self.store.volume(name).and_then(|record| self.store.node(record.holder)) {
            return vec![holder.id];
        }
        let reports = self.store.nodes_with_volume(name);
        reports.filter(|(_, volume)| volume.files.is_some() && !volume.is_empty).map(|(node, _)| node.id).collect()
    }

    /// Returns the answers of all nodes about a path, that of the manager first. `None` if one is missing.
    fn answers(&self, path: &str) -> Result<Option<Vec<(NodeId, &'a PathFact)>>, Obstacle> {
        let unknown = |node, cause| Obstacle::PathUnknown { path: path.to_owned(), node: self.hostname(node), cause };
        if let Some(node) = self.store.nodes().find(|node| node.state != NodeState::Ready) {
            return Err(unknown(node.id, None));
        }
        let mut answers = Vec::new();
        for node in self.store.nodes() {
            match self.facts.paths.get(path).and_then(|answers| answers.get(&node.id)) {
                Some(PathFact::Failed(cause)) => return Err(unknown(node.id, Some(cause.clone()))),
                Some(fact) => answers.push((node.id, fact)),
                None => return Ok(None),
            }
        }
        answers.sort_by_key(|(node, _)| *node != self.facts.manager);
        Ok(Some(answers))
    }

    /// Returns the nodes with different files at a path.
    fn path_nodes(&self, path: &str, answers: &[(NodeId, &PathFact)], members: &[&StackService]) -> Vec<NodeId> {
        let identity = |(node, fact): &(NodeId, &PathFact)| match fact {
            PathFact::Filled { inode, changed, .. } => Some(((*inode, *changed), *node)),
            _ => None,
        };
        let filled: Vec<_> = answers.iter().filter_map(identity).collect();
        let mounts = || members.iter().flat_map(|one| &one.spec.task.container.mounts);
        if filled.is_empty() && mounts().any(|mount| mount.bound_path() == Some(path)) {
            // No node creates the directory of such a volume.
            let mut nodes = answers.iter().filter(|(_, fact)| **fact == PathFact::Empty).map(|(node, _)| *node);
            return nodes.find(|node| self.fits(members, *node)).into_iter().collect();
        }
        let writes = |mount: &Mount| !mount.read_only && path_of(mount).starts_with(path);
        if filled.len() == answers.len() && !mounts().any(writes) {
            // Any node can provide it, so the other paths decide.
            return Vec::new();
        }
        // Nodes with the same directory, for example of a file server, count as one: the first that can run the tasks.
        let mut distinct = BTreeMap::new();
        for (identity, node) in filled {
            let chosen = distinct.entry(identity).or_insert(node);
            if !self.fits(members, *chosen) {
                *chosen = node;
            }
        }
        distinct.into_values().collect()
    }
}
