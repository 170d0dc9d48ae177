//! The agent's work on the network between the hosts: it probes the peers, and holds the floating address.

mod prober;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use skep_types::NodeId;
use skep_types::dataplane::DataPlane;
use skep_types::underlay::{FloatingClaim, FloatingReport, HostKey, HostNetwork, Probe, ProbeRound};
use tokio::time::Instant;

use self::prober::Prober;
use crate::agent::AgentState;
use crate::plane::Plane;

/// Time between two rounds of probes in a small swarm, and between two renewals of the floating address.
const INTERVAL: Duration = Duration::from_secs(1);

/// The network between the hosts.
#[async_trait]
pub trait Underlay: Send + Sync + 'static {
    /// Returns the probes of the previous round that were answered, and sends the next ones. It does not wait.
    ///
    /// # Errors
    /// This host cannot probe, which says nothing about its peers.
    fn probe(&self, round: &ProbeRound) -> Result<Vec<Probe>, String>;
    /// Follows a claim to the floating address. The address expires unless the call is repeated each second.
    async fn float(&self, claim: FloatingClaim) -> Result<(), String>;
    /// Returns the addresses and routes of the host.
    async fn network(&self) -> Result<HostNetwork, String>;
    /// Returns the addresses that the host could advertise, with their interfaces.
    fn interfaces(&self) -> Vec<(String, Ipv4Addr)>;
}

/// The facts of an agent about its host, apart from its containers.
#[derive(Clone, Default)]
pub struct HostFacts {
    /// Identifies the host when it joins again.
    pub key: Option<HostKey>,
    /// See [`HostNetwork::is_translated`].
    pub is_translated: bool,
    /// Without it, the agent sends no probes.
    pub underlay: Option<Arc<dyn Underlay>>,
}

/// Runs until it is dropped.
pub(crate) async fn run(inner: Arc<AgentState>, plane: Plane) {
    if let Some(underlay) = &inner.config.host.underlay {
        tokio::join!(biased; probe(&inner, &plane, &**underlay), float(&inner, &plane, &**underlay));
    }
}

async fn probe(inner: &AgentState, plane: &Plane, underlay: &dyn Underlay) {
    let mut prober = Prober::default();
    let mut applied = plane.applied_plane();
    loop {
        let current = applied.borrow_and_update().clone();
        let round = prober.next(&current.plane);
        match round.as_ref().map(|round| underlay.probe(round)) {
            Some(Ok(answers)) => prober.take(&current.plane, &answers),
            Some(Err(error)) => {
                tracing::debug!(error, "agent: cannot probe other nodes");
                prober = Prober::default();
            }
            None => prober = Prober::default(),
        }
        plane.avoid(Avoided { silent: prober.silent(), blocked: blocked(&current.plane) });
        let reach = prober.report(&current.plane, current.stage);
        inner.description.report(|own| own.reach = reach);
        if round.is_some() {
            tokio::time::sleep(inner.pace().stretch(INTERVAL)).await;
        } else if applied.changed().await.is_err() {
            return;
        }
    }
}

/// The peers whose tasks get no requests.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Avoided {
    /// They do not answer probes.
    silent: BTreeSet<NodeId>,
    /// Their firewall drops packets of their containers.
    blocked: BTreeSet<NodeId>,
}

/// If the firewall of this host does the same, its own tasks are no better, and the rule may be intended.
fn blocked(plane: &DataPlane) -> BTreeSet<NodeId> {
    if plane.underlay.path.blocks_containers {
        return BTreeSet::new();
    }
    plane.peers.iter().filter(|peer| peer.path.blocks_containers).map(|peer| peer.node).collect()
}

/// Returns the data plane that avoids peers. If no host name has a task on a peer that answers, visitors should use other nodes. One is
/// enough to stay: this node cannot tell whether it is cut off, or the last one that runs.
pub(crate) fn avoiding(plane: DataPlane, Avoided { silent, blocked }: &Avoided) -> DataPlane {
    let mut plane = plane.avoiding(silent).avoiding(blocked);
    let serves_nothing = plane.entry.as_ref().is_some_and(|view| {
        let mut backends = view.routes.iter().flat_map(|route| route.backends.iter()).peekable();
        backends.peek().is_some() && backends.all(|backend| silent.contains(&backend.node))
    });
    plane.underlay.is_withdrawn |= serves_nothing;
    plane
}

/// Without managers, the holder cannot know whether they have chosen another one.
fn claim(floating: Option<Ipv4Addr>, is_current: bool, misses_most: bool) -> FloatingClaim {
    match floating {
        Some(addr) if is_current => FloatingClaim::Take(addr),
        Some(addr) if !misses_most => FloatingClaim::Keep(addr),
        _ => FloatingClaim::None,
    }
}

async fn float(inner: &AgentState, plane: &Plane, underlay: &dyn Underlay) {
    let mut last = FloatingClaim::None;
    let mut due = Instant::now();
    loop {
        let changes = plane.changes();
        let floating = plane.floating();
        let claim = claim(floating, plane.is_current(), inner.description.misses_most());
        if claim != last || (claim != FloatingClaim::None && Instant::now() >= due) {
            last = claim;
            due = Instant::now() + INTERVAL;
            let error = underlay.float(claim).await.err();
            // A claim to keep the address also succeeds on a host that lacks it.
            if !matches!(claim, FloatingClaim::Keep(_)) || error.is_some() {
                inner.description.report(|own| own.floating = floating.map(|addr| FloatingReport { addr, error }));
            }
        }
        if last == FloatingClaim::None {
            changes.await;
        } else {
            // Either way, the claim is compared again.
            let _ = tokio::time::timeout_at(due, changes).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holder_without_managers_keeps_the_address_only_among_its_peers() {
        let addr = Ipv4Addr::new(192, 0, 2, 1);
        assert_eq!(claim(Some(addr), true, true), FloatingClaim::Take(addr));
        assert_eq!(claim(Some(addr), false, false), FloatingClaim::Keep(addr));
        assert_eq!(claim(Some(addr), false, true), FloatingClaim::None);
        assert_eq!(claim(None, true, false), FloatingClaim::None);
    }
}
