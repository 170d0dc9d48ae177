//! Measures what the managers send for a single change.

use std::sync::atomic::Ordering::Relaxed;

use skep_types::control::ControlRequest;
use skep_types::spec::ServiceMode;

use crate::Result;
use crate::report::Report;
use crate::swarm::Swarm;

/// Max replicas of the services that change. A smaller swarm has one for each node.
const REPLICAS: usize = 1000;
/// Limit for a change that concerns all nodes: bytes for each of them.
const BYTES_PER_NODE: u64 = 200;
/// Limit for a change that concerns one node.
const LOCAL_BYTES: u64 = 10_000;

pub(crate) async fn run(swarm: &mut Swarm, report: &mut Report) -> Result {
    let nodes = swarm.store().node_counts().0;
    let replicas = nodes.min(REPLICAS);
    let everywhere = LOCAL_BYTES + BYTES_PER_NODE * nodes as u64;
    let bytes = sent(swarm, async |swarm| swarm.join(1).await).await?;
    report.limited("bytes for one more node", bytes, everywhere);
    let mut services = Vec::new();
    for (name, port, limit) in [("unpublished", None, LOCAL_BYTES), ("published", Some(8000), everywhere)] {
        let id = swarm.create(swarm.spec(name, replicas, port)).await?;
        services.push(id);
        swarm.wait_for_tasks(&[id], replicas).await?;
        swarm.settle().await?;
        let scale = async |swarm: &mut Swarm| {
            swarm.update(name, |spec| spec.mode = ServiceMode::Replicated { replicas: replicas as u64 + 1 }).await?;
            swarm.wait_for_tasks(&[id], replicas + 1).await
        };
        report.limited(&format!("bytes for one more replica after {replicas}, {name}"), sent(swarm, scale).await?, limit);
    }
    let bytes = sent(swarm, async |swarm| swarm.join(1).await).await?;
    report.limited("bytes for one more node beside the published service", bytes, 2 * everywhere);
    for id in &services {
        swarm.call(ControlRequest::RemoveService { target: id.to_string() }).await?;
    }
    swarm.wait_for_tasks(&services, 0).await?;
    swarm.settle().await
}

/// Returns the bytes that all agents receive for a change of a quiet swarm.
async fn sent(swarm: &mut Swarm, change: impl AsyncFnOnce(&mut Swarm) -> Result) -> Result<u64> {
    swarm.network.counts_bytes.store(true, Relaxed);
    change(swarm).await?;
    swarm.settle().await?;
    swarm.network.counts_bytes.store(false, Relaxed);
    Ok(swarm.network.bytes.swap(0, Relaxed))
}
