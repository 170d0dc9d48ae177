//! Renews the leases of this host's primaries, with one call for each node that keeps their standbys.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use skep_engine_api::VolumeLink;
use skep_task::lease::HEARTBEAT;
use skep_types::MoveId;
use skep_types::standby::LeaseAnswer;
use skep_types::volume_call::{VolumeAnswer, VolumeCall, VolumeRequest};
use tokio::task::JoinHandle;

use super::primary::Primary;
use super::{Peer, Standbys};

/// Time for a node to answer.
const ANSWER: Duration = Duration::from_millis(1500);
/// Interval at the start of a planned handover, during which the task does not run.
const URGENT: Duration = Duration::from_millis(20);

/// Sends heartbeats as long as the daemon runs. A slow node delays only its own.
pub(super) async fn send(standbys: Arc<Standbys>) {
    let mut calls: BTreeMap<Peer, JoinHandle<()>> = BTreeMap::new();
    loop {
        let primaries = standbys.primaries();
        let has_any = !primaries.is_empty();
        let period = if primaries.iter().any(|primary| primary.awaits_refusal()) { URGENT } else { HEARTBEAT };
        let mut by_peer = BTreeMap::new();
        for primary in primaries.into_iter().filter(|primary| !primary.has_ended() && !primary.lacks_last_copy()) {
            if let Ok((peer, link)) = primary.peer() {
                by_peer.entry(peer).or_insert((link, Vec::new())).1.push(primary);
            }
        }
        calls.retain(|_, call| !call.is_finished());
        for (peer, (link, primaries)) in by_peer {
            let sent = standbys.around.engine.uptime();
            calls.entry(peer).or_insert_with(|| tokio::spawn(beat(link, primaries, sent)));
        }
        tokio::select! {
            () = standbys.has_new_primary.notified() => {}
            () = tokio::time::sleep(standbys.around.until_next(period)), if has_any => {}
        }
    }
}

/// Sends one heartbeat for primaries of the same peer. `sent` must precede the check whether they have given up their leases.
async fn beat(link: Arc<dyn VolumeLink>, primaries: Vec<Arc<Primary>>, sent: Duration) {
    let (released, bound): (Vec<_>, Vec<_>) = primaries.iter().partition(|primary| primary.is_released());
    let release = released.iter().map(|primary| link.call(VolumeCall { id: primary.id, request: VolumeRequest::Release }));
    let renew = async {
        let answers = ask(&*link, bound.iter().map(|primary| primary.id).collect()).await;
        for primary in &bound {
            answers.get(&primary.id).into_iter().for_each(|answer| primary.note(*answer, sent));
        }
    };
    // Without an answer, the leases end.
    let _ = tokio::time::timeout(ANSWER, async { tokio::join!(join_all(release), renew) }).await;
}

/// Returns the answers of a node to the heartbeats of some standbys.
async fn ask(link: &dyn VolumeLink, ids: Vec<MoveId>) -> BTreeMap<MoveId, LeaseAnswer> {
    if ids.is_empty() {
        return BTreeMap::new();
    }
    match link.call(VolumeCall { id: MoveId::default(), request: VolumeRequest::Heartbeats(ids) }).await {
        Ok(VolumeAnswer::Leases(answers)) => answers,
        Ok(_) | Err(_) => BTreeMap::new(),
    }
}
