//! Containers whose node is down, but may return within [`NODE_GRACE`].

use std::sync::Arc;

use skep_engine_api::{Result, WaitCondition, Waited};
use skep_state::Store;
use skep_types::NodeId;
use skep_types::container::ContainerState;
use skep_types::object::NodeState;
use skep_types::swarm_host::NODE_GRACE;

use crate::SwarmHost;
use crate::channel::Receiver;
use crate::events::KILLED;
use crate::jobs::{self, Job, REPORTED};
use crate::links::{Link, REPEAT};
use crate::protocol::{Call, ContainerCall};

pub(crate) fn is_down(store: &Store, node: NodeId) -> bool {
    store.node(node).is_none_or(|node| node.state == NodeState::Down)
}

impl SwarmHost {
    /// Waits while the node of a job is down. Fails if the managers have given up the container.
    pub(crate) async fn await_return(&self, job: &Job) -> Result<()> {
        let is_deleted = |store: &Store| store.service(job.service.id).is_none();
        let decided = self.until(|store| (is_deleted(store) || !is_down(store, job.node)).then_some(()));
        // A node can get more time, for example during a mass failure. The caller's next step then names it.
        let _ = tokio::time::timeout(NODE_GRACE + REPORTED, decided).await;
        if is_deleted(&*self.store()?) { Err(jobs::no_container(&job.container())) } else { Ok(()) }
    }

    /// Returns the answer to a `wait`. If the tunnel breaks, the call is made again, because the container may still run.
    pub(crate) async fn await_exit(self, job: Job, condition: WaitCondition, mut from: Receiver) -> Waited {
        loop {
            let lost = match from.answer().await {
                Ok(waited) => return waited,
                Err(lost) => lost,
            };
            // The node must not be flooded if its answers are unreadable.
            tokio::time::sleep(REPEAT).await;
            match self.wait_again(&job, condition).await {
                Ok(next) => from = next,
                Err(_) => return Waited { code: KILLED, error: lost.message },
            }
        }
    }

    async fn wait_again(&self, job: &Job, mut condition: WaitCondition) -> Result<Receiver> {
        // The exit may have happened in the meantime.
        if condition == WaitCondition::NextExit
            && self.container_of(job).await?.is_some_and(|info| info.state != ContainerState::Created)
        {
            condition = WaitCondition::NotRunning;
        }
        Ok(self.stream(&job.container(), ContainerCall::Wait(condition)).await?.1)
    }

    /// Lets the node of a new tunnel apply the restart policies that its daemon has held back. Only current tables show which
    /// containers were not given up.
    pub(crate) async fn resume(self, node: NodeId, link: Arc<Link>) {
        while link.channel.is_open() && self.node.manager().is_ok() {
            let Ok(store) = self.current_store().await else {
                tokio::time::sleep(REPEAT).await;
                continue;
            };
            // Another container may have taken the ports of a stopped one.
            let has_ports = |job: &Job| job.service.ports.iter().all(|port| port.published != 0);
            let own = jobs::all(&store).filter(|job| job.node == node).filter(has_ports);
            let call = Call::Resume(own.map(|job| job.container()).collect());
            drop(store);
            if let Err(error) = link.call::<()>(call).await {
                tracing::debug!(%node, %error, "swarm socket: the node has not applied restart policies");
            }
            return;
        }
    }
}
