//! Lets the standby after a move or a restore continue with the copy of the one before, instead of getting all files again.
//!
//! That copy is overwritten, so this happens only if another node keeps the same files.

use skep_state::Store;
use skep_types::moving::{MoveStep, VolumeMove};
use skep_types::volume_set::VolumeSet;
use skep_types::{MoveId, NodeId, Time};

use super::{PrimaryState, primary_state};
use crate::volume;

/// Returns the standby that is going to end with a move, if its copy has nothing that the source lacks.
pub(crate) fn of_move(store: &Store, set: &VolumeSet, state: &VolumeMove, now: Time) -> Option<(MoveId, NodeId)> {
    let standby = set.standby.as_ref().filter(|standby| standby.primary == state.from)?;
    // The reason for a restore may be damage that an older copy has escaped.
    let is_equal = state.restore.is_none() || standby.is_in_sync();
    let is_there = matches!(primary_state(store, standby, now), PrimaryState::Ready | PrimaryState::Leaving);
    let has_files =
        standby.volumes.iter().all(|name| store.volume(name).is_some_and(|record| !volume::is_missing(store, record)));
    (is_equal && is_there && has_files).then_some((standby.id, standby.node))
}

/// Returns that standby, as long as a primary has the files that the move has brought.
pub(super) fn of_set(store: &Store, set: &VolumeSet, primary: NodeId) -> Option<(MoveId, NodeId)> {
    let state = set
        .volume_move
        .as_ref()
        .filter(|state| state.to == primary && matches!(state.step, MoveStep::Switched | MoveStep::Done))?;
    let is_unchanged = |name: &String| store.volume(name).is_some_and(|record| record.since <= state.since);
    state.former_standby.filter(|_standby| set.volumes.iter().all(is_unchanged))
}
