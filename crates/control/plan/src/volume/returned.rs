//! Gives the records of a node that has left or was removed to the node as which its host has joined again.

use std::sync::Arc;

use skep_state::Store;
use skep_types::object::{Node, NodeState};
use skep_types::stamp::{ClaimedFiles, Stamp};
use skep_types::standby::StandbyStep;
use skep_types::volume_record::VolumeRecord;
use skep_types::{NodeId, Time};

use super::locate::is_disputed;
use super::records::put;
use crate::draft::Draft;

/// Returns the time since which a holder is no part of the swarm.
fn gone_since(store: &Store, holder: NodeId) -> Option<Time> {
    match store.node(holder) {
        Some(node) => node.has_left().then_some(node.state_since),
        None => store.lost_holder(holder).map(|holder| holder.since),
    }
}

/// True if a standby or a move is about to make another node the holder. Until then, the returned files are the newest ones.
fn is_on_its_way(store: &Store, name: &str) -> bool {
    let is_it = |volumes: &[String]| volumes.iter().any(|volume| volume == name);
    store.moves().any(|(_, state)| !state.step.is_final() && is_it(&state.volumes))
        || store.standbys().any(|(_, standby)| standby.step == StandbyStep::Installing && is_it(&standby.volumes))
}

/// True if a node has the very files of a record. A node that has joined earlier would be a copy of the holder, with old files.
fn has_returned(store: &Store, record: &VolumeRecord, node: &Node) -> bool {
    let name = &record.claim.name;
    let ClaimedFiles::Stamped(Stamp { origin, .. }) = record.claim.files else { return false };
    let stamp = node.volume(name).and_then(|volume| volume.files).map(|files| files.stamp);
    gone_since(store, record.holder).is_some_and(|since| since <= node.meta.created_at)
        && stamp == Some(Stamp { origin, generation: record.claim.generation })
        && !is_disputed(store, record)
        && !is_on_its_way(store, name)
}

/// Makes a node the holder of the volumes that its host has had as another node.
pub(crate) fn follow_return(draft: &mut Draft<'_>, id: NodeId) {
    let Some(node) = draft.tables.node(id).filter(|node| node.state == NodeState::Ready).map(Arc::clone) else { return };
    for name in node.description.volumes.iter().flat_map(|volumes| volumes.by_name.keys()) {
        let record = draft.tables.volume(name).filter(|record| has_returned(&draft.tables, record, &node));
        if let Some(next) = record.map(|record| record.next(id, record.claim.files, draft.now)) {
            put(draft, next);
        }
    }
}
