//! Cancelled moves. If the same volumes move again soon, the source sends only what the target has not received yet.
//!
//! Both sides only remember. Whether the target still has what the source believes is decided by the digest at the start of each pass.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_engine::volumes::VolumeStore;
use skep_types::sync::lock;
use skep_types::{MoveId, NodeId};
use tokio::time::Instant;

use super::receive::Incoming;
use super::send::Outgoing;

/// Time for which a cancelled move is remembered. Its files take space on the target.
const REMEMBERED: Duration = Duration::from_secs(3600);
/// Max cancelled moves to remember, from this host and to it. Each has the hashes of its blocks in memory.
const MAX_MOVES: usize = 4;

/// A cancelled move with its time.
struct Ended<T> {
    id: MoveId,
    volumes: Vec<String>,
    /// The other node.
    peer: NodeId,
    at: Instant,
    work: Arc<T>,
}

/// The cancelled moves of this host.
#[derive(Default)]
pub(super) struct CancelledMoves {
    incoming: Mutex<Vec<Ended<Incoming>>>,
    outgoing: Mutex<Vec<Ended<Outgoing>>>,
}

/// Removes the moves that are too old, or too many, and returns their ids.
fn expire<T>(all: &mut Vec<Ended<T>>, max: usize) -> Vec<MoveId> {
    let excess = all.len().saturating_sub(max);
    let mut position = 0;
    let is_over = |ended: &mut Ended<T>| {
        position += 1;
        position <= excess || ended.at.elapsed() > REMEMBERED
    };
    all.extract_if(.., is_over).map(|ended| ended.id).collect()
}

fn find<T>(all: &[Ended<T>], volumes: &[String]) -> Option<usize> {
    all.iter().position(|ended| ended.volumes == volumes)
}

impl CancelledMoves {
    /// Remembers a move to this host. Returns the moves whose files must be deleted instead.
    pub(super) fn keep_incoming(&self, id: MoveId, volumes: &[String], work: Arc<Incoming>) -> Vec<MoveId> {
        let mut all = lock(&self.incoming);
        let peer = work.from;
        let replaced = find(&all, volumes).map(|at| all.remove(at).id);
        all.push(Ended { id, volumes: volumes.to_vec(), peer, at: Instant::now(), work });
        expire(&mut all, MAX_MOVES).into_iter().chain(replaced).collect()
    }

    /// Remembers a move from this host.
    pub(super) fn keep_outgoing(&self, id: MoveId, work: Arc<Outgoing>) {
        let mut all = lock(&self.outgoing);
        let (volumes, peer) = (work.volumes.clone(), work.to.0);
        all.retain(|ended| ended.volumes != volumes);
        all.push(Ended { id, volumes, peer, at: Instant::now(), work });
        expire(&mut all, MAX_MOVES);
    }

    /// True if the files of a cancelled move are kept.
    pub(super) fn has_incoming(&self, id: MoveId) -> bool {
        lock(&self.incoming).iter().any(|ended| ended.id == id)
    }

    /// Returns the cancelled move whose files another attempt with these volumes would use again.
    pub(super) fn find_incoming(&self, volumes: &[String]) -> Option<MoveId> {
        lock(&self.incoming).iter().find(|ended| ended.volumes == volumes).map(|ended| ended.id)
    }

    /// Lets a new move to this host continue with the files of a cancelled one. Returns `None` as long as the last pass of that one has
    /// not ended.
    pub(super) fn continue_incoming(
        &self,
        store: &VolumeStore,
        id: MoveId,
        volumes: &[String],
        new: Incoming,
    ) -> Option<Incoming> {
        let mut all = lock(&self.incoming);
        let Some(at) = find(&all, volumes) else { return Some(new) };
        if all[at].work.is_busy() {
            return None;
        }
        let old = all.remove(at);
        drop(all);
        if old.peer == new.from {
            new.adopt(&old.work, |name| store.received(id, name));
        }
        // Files that were not adopted.
        if let Err(error) = store.forget_received(old.id) {
            tracing::warn!(%error, "volumes: files of a cancelled move stay until the next start");
        }
        Some(new)
    }

    /// Lets a new move from this host continue with what a cancelled one has sent. Returns `None` as long as the last pass of that one
    /// has not ended.
    pub(super) fn continue_outgoing(&self, new: Outgoing) -> Option<Outgoing> {
        let mut all = lock(&self.outgoing);
        let Some(at) = find(&all, &new.volumes) else { return Some(new) };
        if all[at].work.is_busy() {
            return None;
        }
        let old = all.remove(at);
        if old.peer == new.to.0 {
            new.adopt(&old.work);
        }
        Some(new)
    }

    /// Forgets old moves. Returns those to this host, whose files must be deleted.
    pub(super) fn expire(&self) -> Vec<MoveId> {
        expire(&mut lock(&self.outgoing), MAX_MOVES);
        expire(&mut lock(&self.incoming), MAX_MOVES)
    }
}
