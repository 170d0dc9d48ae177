//! Checks what a worker says about itself where that would affect the tasks of other nodes: its host name, address and key, and the
//! generations of its volumes. A claim that cannot be true is ignored, and the rest of the description is used.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use skep_plan::volume::restored_at;
use skep_state::{NodeTag, Store};
use skep_types::NodeId;
use skep_types::object::{Node, NodeDescription, NodeState};
use skep_types::stamp::NodeVolumes;
use skep_types::sync::lock;
use tokio::time::Instant;

use crate::callers::is_manager;

/// Highest generation of a volume that is believed. Each change of a holder adds one, and there must be room for that.
const MAX_GENERATION: u64 = 1 << 48;
/// Time with one leader after which each node that is ready has a session. Silent nodes are down after a few seconds.
const SETTLING: Duration = Duration::from_secs(30);

/// The nodes that have described themselves to the swarm since this manager was started.
///
/// Generations come from the managers, so a node has a higher one than the tables only if these were restored from a backup. All managers
/// were started after that, and so only the first description can reveal it.
#[derive(Debug, Default)]
pub(crate) struct KnownNodes(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    nodes: BTreeSet<NodeId>,
    /// The term whose leader this manager follows, and the start of the current period of [`SETTLING`].
    following: Option<(u64, Instant)>,
}

impl KnownNodes {
    fn lock(&self) -> MutexGuard<'_, Known> {
        // Each operation leaves the set consistent, so a poisoned lock can be used.
        lock(&self.0)
    }

    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.lock().nodes.contains(&node)
    }

    /// Adds nodes that have a session.
    pub(crate) fn add(&self, nodes: impl IntoIterator<Item = NodeId>) {
        self.lock().nodes.extend(nodes);
    }

    /// Adds the nodes whose sessions only the leader sees, and forgets removed ones. `term` is `None` without contact to a leader.
    pub(crate) fn follow(&self, store: &Store, term: Option<u64>, now: Instant) {
        let mut known = self.lock();
        match known.following {
            Some((followed, since)) if Some(followed) == term => {
                if now.saturating_duration_since(since) < SETTLING {
                    return;
                }
                known.nodes.retain(|node| store.node(*node).is_some());
                known.nodes.extend(store.nodes().filter(|node| node.state == NodeState::Ready).map(|node| node.id));
            }
            _ => {}
        }
        known.following = term.map(|term| (term, now));
    }
}

/// Returns the IPv4 address from which a connection comes.
pub(super) fn source(peer: IpAddr) -> Option<Ipv4Addr> {
    match peer.to_canonical() {
        IpAddr::V4(ip) => Some(ip),
        IpAddr::V6(_) => None,
    }
}

/// Returns the address that a node gets for a session from `peer`. `None` leaves it unchanged.
pub(super) fn address(store: &Store, node: NodeId, claimed: Option<Ipv4Addr>, peer: IpAddr) -> Option<Ipv4Addr> {
    let source = source(peer);
    let Some(addr) = claimed else { return source };
    let is_change = store.node(node).and_then(|own| own.addr).is_some_and(|old| old != addr);
    let is_taken = || store.nodes_with(NodeTag::Address(addr)).any(|other| other.id != node && other.state == NodeState::Ready);
    if is_change && claimed != source && !is_manager(store, node) && is_taken() {
        tracing::warn!(%node, %addr, "session: ignored the new address of a node, because another node has it");
        return None;
    }
    claimed
}

/// Corrects the new description of a node. `is_known` is true if the node is among the [`KnownNodes`]. Returns a message for the status of
/// the node, or an empty text.
pub(super) fn correct(store: &Store, node: &Node, new: &mut NodeDescription, is_known: bool) -> String {
    let is_worker = !is_manager(store, node.id);
    if let Some(volumes) = &mut new.volumes {
        correct_generations(store, node, volumes, is_worker && is_known);
    }
    let old = &node.description;
    // The key of a host permits taking the place of its node.
    if new.host_key.is_some_and(|key| store.nodes_with(NodeTag::Host(key)).any(|other| other.id != node.id)) {
        new.host_key = old.host_key;
    }
    // A host that joins as a new node has the name of its former one, and the same key for the tunnel.
    if !is_worker || *old == NodeDescription::default() {
        return String::new();
    }
    let others = |tag| store.nodes_with(tag).filter(|other| other.id != node.id);
    let is_taken = |key| others(NodeTag::Key(key)).any(|other| other.state != NodeState::Down);
    if new.wireguard != old.wireguard && new.wireguard.is_some_and(is_taken) {
        tracing::warn!(node = %node.id, "session: ignored the new key of a node, because another node has it");
        new.wireguard = old.wireguard;
    }
    if new.hostname.is_empty() {
        // Otherwise the next description could count as the first one.
        new.hostname.clone_from(&old.hostname);
    }
    if new.hostname == old.hostname {
        return String::new();
    }
    // Names and ids select nodes in constraints, which ignore the case of letters.
    let name = new.hostname.to_lowercase();
    let by_id = name.parse().ok().and_then(|id| store.node(id)).filter(|other| other.id != node.id);
    let Some(owner) = others(NodeTag::Name(name)).next().or(by_id) else { return String::new() };
    let claimed = std::mem::replace(&mut new.hostname, old.hostname.clone());
    format!(
        "its new host name {claimed} is ignored, because node {} has it: remove that node, then restart the daemon",
        owner.id
    )
}

/// Treats files with a generation that the managers cannot have issued as files that no swarm has recorded. Otherwise the tasks on the
/// holder would wait for a user's choice.
fn correct_generations(store: &Store, node: &Node, volumes: &mut NodeVolumes, is_bound_by_records: bool) {
    let mut ignored = None;
    for (name, volume) in &mut volumes.by_name {
        let recorded = store.volume(name).filter(|_| is_bound_by_records).map(|record| {
            // After a restore, other files with the generation of the holder make its tasks wait, too.
            let is_rival = record.holder != node.id && restored_at(store).is_some();
            record.claim.generation.saturating_sub(is_rival.into())
        });
        let is_possible = |generation: u64| {
            let was_accepted = || {
                let old = node.volume(name).unwrap_or_default();
                old.files.iter().chain(&old.discarded).any(|files| files.stamp.generation >= generation)
            };
            // The claims of a task that moves are ahead of the record.
            let claims = || store.tasks_of_node(node.id).flat_map(|task| task.claims());
            let is_claimed = || claims().any(|claim| claim.name == *name && claim.generation >= generation);
            generation <= MAX_GENERATION && (recorded.is_none_or(|max| generation <= max) || was_accepted() || is_claimed())
        };
        for files in volume.files.iter_mut().chain(&mut volume.discarded) {
            if !is_possible(files.stamp.generation) {
                ignored = Some((name, std::mem::take(&mut files.stamp.generation)));
            }
        }
    }
    if let Some((volume, generation)) = ignored {
        tracing::warn!(node = %node.id, volume, generation, "volumes: ignored a generation that no manager has issued");
    }
}

#[cfg(test)]
mod tests {
    use skep_state::{Op, Transaction};
    use skep_types::Time;
    use skep_types::spec::{Availability, Role};
    use skep_types::stamp::{ClaimedFiles, NodeVolume, Stamp, VolumeClaim, VolumeFiles};
    use skep_types::volume_record::VolumeRecord;
    use skep_types::wireguard::PublicKey;

    use super::*;

    const MANAGER: NodeId = NodeId(1);
    const WORKER: NodeId = NodeId(2);

    /// The manager holds generation 3 of the volume `pg`. The worker has reported this generation of it.
    fn tables(reported: u64) -> Store {
        let node = |id: u8, role| {
            let mut node = Node::new(NodeId(id.into()), role, Availability::Active);
            (node.state, node.addr) = (NodeState::Ready, Some(Ipv4Addr::new(10, 0, 0, id)));
            (node.description.hostname, node.description.wireguard) = (format!("node{id}"), Some(PublicKey([id; 32])));
            node
        };
        let (mut manager, mut worker) = (node(1, Role::Manager), node(2, Role::Worker));
        let claim = VolumeClaim { name: "pg".to_owned(), generation: 3, files: ClaimedFiles::Any };
        manager.volumes.insert("pg".to_owned(), VolumeRecord::new(claim, MANAGER, Time(1)));
        worker.description.volumes = Some(volumes(reported));
        let mut store = Store::default();
        let ops = [manager, worker].map(|node| Op::PutNode(Box::new(node)));
        store.apply(1, &Transaction::new(Time(1), vec![], ops.into())).expect("applied");
        store
    }

    fn volumes(generation: u64) -> NodeVolumes {
        let files = Some(VolumeFiles { stamp: Stamp { generation, ..Stamp::default() }, installed: None });
        let volume = NodeVolume { files, discarded: files, ..NodeVolume::default() };
        NodeVolumes { by_name: [("pg".to_owned(), volume)].into(), ..NodeVolumes::default() }
    }

    fn corrected(store: &Store, is_known: bool, edit: impl Fn(&mut NodeDescription)) -> (NodeDescription, String) {
        let node = store.node(WORKER).expect("a node");
        let mut description = node.description.clone();
        edit(&mut description);
        let message = correct(store, node, &mut description, is_known);
        (description, message)
    }

    #[test]
    fn only_the_first_description_may_rival_the_holder_after_a_restore() {
        let mut store = tables(1);
        let cluster = skep_types::object::Cluster { restored_at: Some(Time(1)), ..crate::rotation::tests::cluster() };
        store.apply(2, &Transaction::new(Time(2), vec![], vec![Op::PutCluster(Box::new(cluster))])).expect("applied");
        for (is_known, reported, expected) in [(false, 3, 3), (true, 3, 0), (true, 2, 2)] {
            let (description, _) = corrected(&store, is_known, |new| new.volumes = Some(volumes(reported)));
            assert_eq!(description.volumes, Some(volumes(expected)), "{is_known} {reported}");
        }
    }

    #[test]
    fn only_the_first_description_may_have_a_higher_generation_than_the_record() {
        let cases =
            [(1, true, 3, 3), (1, true, 4, 0), (1, false, 4, 4), (4, true, 4, 4), (4, true, 5, 0), (1, false, u64::MAX, 0)];
        for (before, is_known, reported, expected) in cases {
            let (description, _) = corrected(&tables(before), is_known, |new| new.volumes = Some(volumes(reported)));
            assert_eq!(description.volumes, Some(volumes(expected)), "{before} {is_known} {reported}");
        }
    }

    #[test]
    fn worker_cannot_take_the_name_key_or_address_of_another_node() {
        let store = tables(1);
        for name in ["node1", "NODE1", &MANAGER.to_string()] {
            let (description, message) = corrected(&store, true, |new| name.clone_into(&mut new.hostname));
            assert!(description.hostname == "node2" && message.contains(&format!("{name} is ignored")), "{name}: {message}");
        }
        assert_eq!(corrected(&store, true, |new| *new = NodeDescription::default()).0.hostname, "node2");
        assert_eq!(corrected(&store, true, |new| "free".clone_into(&mut new.hostname)).0.hostname, "free");
        let key = |byte| corrected(&store, true, |new| new.wireguard = Some(PublicKey([byte; 32]))).0.wireguard;
        assert_eq!([key(1), key(9)], [2, 9].map(|byte| Some(PublicKey([byte; 32]))));
        let ip = |last| Ipv4Addr::new(10, 0, 0, last);
        let given = |claimed, source| address(&store, WORKER, Some(ip(claimed)), ip(source).into());
        assert_eq!([given(1, 2), given(1, 1), given(9, 2)], [None, Some(ip(1)), Some(ip(9))]);
    }

    #[test]
    fn follower_knows_the_ready_nodes_after_a_while_with_one_leader() {
        let (store, known, start) = (tables(1), KnownNodes::default(), Instant::now());
        for (term, periods, expected) in
            [(None, 0, false), (None, 1, false), (Some(1), 2, false), (Some(2), 3, false), (Some(2), 4, true)]
        {
            known.follow(&store, term, start + periods * SETTLING);
            assert_eq!(known.contains(WORKER), expected, "{term:?} {periods}");
        }
    }
}
