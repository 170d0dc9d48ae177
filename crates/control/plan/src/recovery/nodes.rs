//! Gives the part of each former node to a node of this swarm, and fits the constraints of services to the result.

use std::collections::BTreeMap;

use skep_state::Store;
use skep_types::NodeId;
use skep_types::object::Node;
use skep_types::recovery::SwarmBackup;
use skep_types::spec::{Labels, Placement, Role};

use crate::constraint::fits_all;
use crate::volume::has_files;

/// The nodes that accept tasks, with the labels that they inherit.
pub(super) struct Successors {
    nodes: BTreeMap<NodeId, Node>,
    by_former: BTreeMap<NodeId, NodeId>,
}

/// Returns the node with the files of a volume.
pub(super) fn node_with(store: &Store, volume: &str) -> Option<NodeId> {
    let reported = || store.nodes_with_volume(volume).find(|(_, found)| has_files(found)).map(|(node, _)| node.id);
    store.volume(volume).map(|record| record.holder).or_else(reported)
}

impl Successors {
    /// `here` is the manager on which the user works. It gets the directories, because the projects will probably be there.
    pub(super) fn choose(store: &Store, saved: &SwarmBackup, here: NodeId) -> Self {
        let usable = store.nodes().filter(|node| node.accepts_tasks());
        let mut nodes: BTreeMap<NodeId, Node> = usable.map(|node| (node.id, Node::clone(node))).collect();
        let volumes = |id: NodeId| saved.volumes.iter().filter(move |(_, volume)| volume.node == Some(id));
        let mut by_former = BTreeMap::new();
        for (id, former) in &saved.nodes {
            // An earlier attempt has chosen it.
            let restored = volumes(*id).filter_map(|(name, _)| node_with(store, name)).find(|node| nodes.contains_key(node));
            let namesake = nodes.values().find(|node| node.description.hostname == former.hostname).map(|node| node.id);
            by_former.extend(restored.or(namesake).map(|node| (*id, node)));
        }
        let has_directory = |id: NodeId| volumes(id).any(|(_, volume)| volume.directory.is_some());
        let mut others: Vec<_> = saved.nodes.iter().filter(|(id, _)| !by_former.contains_key(*id)).collect();
        others.sort_by_key(|(id, _)| !has_directory(**id));
        for (id, former) in others {
            let rank = |node: &&Node| {
                let taken = by_former.values().filter(|other| **other == node.id).count();
                (taken, (node.role == Role::Manager) != former.is_manager, node.id != here, node.id)
            };
            let chosen = nodes.values().min_by_key(rank).map(|node| (*id, node.id));
            by_former.extend(chosen);
        }
        for (former, id) in &by_former {
            let Some(node) = nodes.get_mut(id) else { continue };
            for (label, value) in &saved.nodes[former].labels {
                node.spec.labels.entry(label.clone()).or_insert_with(|| value.clone());
            }
        }
        Self { nodes, by_former }
    }

    /// Returns the successor of a node, or any node for files that had none.
    pub(super) fn of(&self, former: Option<NodeId>) -> Option<&Node> {
        let chosen = former.and_then(|former| self.nodes.get(self.by_former.get(&former)?));
        chosen.or_else(|| self.nodes.values().next())
    }

    pub(super) fn get(&self, id: NodeId) -> Option<&Node> {
        self.nodes.get(&id)
    }

    /// Returns the nodes that inherit labels, with all that they have then.
    pub(super) fn labels<'a>(&'a self, store: &'a Store) -> impl Iterator<Item = (NodeId, Labels)> + 'a {
        let differs = |node: &&Node| store.node(node.id).is_some_and(|old| old.spec.labels != node.spec.labels);
        self.nodes.values().filter(differs).map(|node| (node.id, node.spec.labels.clone()))
    }

    /// Changes constraints so that a node meets them, by default the one that meets most. Returns those that are removed.
    pub(super) fn fit(&self, constraints: &mut Vec<String>, node: Option<&Node>) -> Vec<String> {
        let meets = |node: &Node, constraint: &String| fits_all(std::slice::from_ref(constraint), node);
        let best = || self.nodes.values().max_by_key(|node| constraints.iter().filter(|one| meets(node, one)).count());
        let Some(node) = node.or_else(best) else { return Vec::new() };
        for constraint in constraints.iter_mut().filter(|one| Placement::names_node(one) && !meets(node, one)) {
            let names_host = constraint.to_ascii_lowercase().contains("hostname");
            *constraint =
                if names_host { format!("node.hostname=={}", node.description.hostname) } else { Placement::tie_to(node.id) };
        }
        constraints.extract_if(.., |one| !meets(node, one)).collect()
    }
}
