//! Reports to other nodes while no manager is reachable: this node's tasks that have ended or are unhealthy. Only the nodes that
//! may send requests to these tasks get the report.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream;
use skep_types::NodeId;
use skep_types::dataplane::Peer;
use skep_types::gossip::{Gossip, PORT};
use tokio::time::Instant;

use crate::Uplink;
use crate::plane::Plane;

/// Interval for repeating the report, for nodes that were not reachable or have started since.
const REPEAT: Duration = Duration::from_secs(3);
/// Timeout for reporting to one node.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Max nodes contacted at the same time.
const MAX_CONCURRENT: usize = 32;
/// Max nodes that get a repeated report in one interval. More of them take turns.
const MAX_REPEATED: usize = 256;

/// Runs until it is dropped.
pub(crate) async fn run(uplink: Arc<dyn Uplink>, plane: Plane) {
    let mut announced = Gossip::default();
    let (mut due, mut turn) = (Instant::now(), 0);
    loop {
        let changes = plane.changes();
        match plane.report() {
            Some((gossip, known)) if gossip != announced => {
                let users = known.users_of(gossip.ended.symmetric_difference(&announced.ended));
                send(&*uplink, &gossip, &users).await;
                plane.set_announced(&gossip);
                if announced.ended.is_empty() {
                    due = Instant::now() + REPEAT;
                }
                announced = gossip;
            }
            Some((gossip, known)) if !gossip.ended.is_empty() => {
                // The report of another node is also a change, but no reason to repeat this one.
                if tokio::time::timeout_at(due, changes).await.is_err() {
                    let users = known.users_of(gossip.ended.iter());
                    turn = (turn + 1) % users.len().div_ceil(MAX_REPEATED).max(1);
                    send(&*uplink, &gossip, users.chunks(MAX_REPEATED).nth(turn).unwrap_or_default()).await;
                    due = Instant::now() + REPEAT;
                }
            }
            Some(_) => changes.await,
            None => {
                announced = Gossip::default();
                changes.await;
            }
        }
    }
}

async fn send(uplink: &dyn Uplink, gossip: &Gossip, peers: &[&Peer]) {
    let targets: Vec<_> =
        peers.iter().map(|peer| (peer.node, SocketAddr::from((peer.path.dial(peer.addr), PORT)).to_string())).collect();
    let to_node = |(node, addr): (NodeId, String)| async move {
        if let Err(e) = uplink.gossip(&addr, node, gossip.clone(), TIMEOUT).await {
            tracing::debug!(%node, error = %e, "agent: cannot report ended tasks to a node");
        }
    };
    stream::iter(targets).for_each_concurrent(MAX_CONCURRENT, to_node).await;
}
